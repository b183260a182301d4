//! Compiles messages whose field names differ only in case or underscores. protoc accepts them, and prost-reflect does not.
//!
//! Each such field is compiled with a suffix that holds its number and its JSON name, and takes its own name in JSON. The suffix
//! is removed from every text and descriptor that leaves the module.

use std::collections::{BTreeMap, HashSet};
use std::sync::LazyLock;

use prost_reflect::prost_types::field_descriptor_proto::Type;
use prost_reflect::prost_types::{DescriptorProto, FieldDescriptorProto};
use prost_reflect::{DynamicMessage, Value};
use uuid::Uuid;

use super::print::default_json_name;

/// The start of a suffix. It is random, so no schema or record contains it.
static MARK: LazyLock<String> = LazyLock::new(|| format!("_{}", Uuid::new_v4().simple()));

/// The JSON name that the schema gives a field.
pub(super) fn json_name(field: &FieldDescriptorProto) -> String {
    match field.name().split_once(&*MARK) {
        Some((_, suffix)) => suffix
            .split('_')
            .skip(1)
            .filter_map(|code| char::from_u32(code.parse().ok()?))
            .collect(),
        None => field
            .json_name
            .clone()
            .unwrap_or_else(|| default_json_name(field.name())),
    }
}

/// Removes the suffixes from the names in a text.
pub(super) fn restore(text: String) -> String {
    let Some((start, rest)) = text.split_once(&*MARK) else {
        return text;
    };
    let is_in_suffix = |next: char| next.is_ascii_digit() || next == '_';
    let parts = rest
        .split(&*MARK)
        .map(|part| part.trim_start_matches(is_in_suffix));
    [start].into_iter().chain(parts).collect()
}

/// The fields that need a suffix. Conflicts that protoc rejects too are left for the compiler to report.
fn conflicting(message: &DescriptorProto, is_proto3: bool) -> Vec<&FieldDescriptorProto> {
    let mut groups = BTreeMap::<String, Vec<&FieldDescriptorProto>>::new();
    for field in message.field.iter().filter(|field| field.r#type() != Type::Group) {
        let key = if is_proto3 {
            field.name().replace('_', "").to_ascii_lowercase()
        } else {
            json_name(field)
        };
        groups.entry(key).or_default().push(field);
    }
    let is_allowed = |group: &Vec<&FieldDescriptorProto>| {
        let are_distinct = |name: fn(&FieldDescriptorProto) -> String| {
            group.iter().copied().map(name).collect::<HashSet<_>>().len() == group.len()
        };
        let is_reserved = |name: &String| group.iter().any(|field| field.name() == name);
        group.len() > 1
            && are_distinct(|field| field.name().to_owned())
            && (!is_proto3
                || are_distinct(json_name) && are_distinct(|field| default_json_name(field.name())))
            && !message.reserved_name.iter().any(is_reserved)
    };
    groups.into_values().filter(is_allowed).flatten().collect()
}

pub(super) fn has_conflict(messages: &[DescriptorProto], is_proto3: bool) -> bool {
    messages.iter().any(|message| {
        !conflicting(message, is_proto3).is_empty() || has_conflict(&message.nested_type, is_proto3)
    })
}

/// The new name and JSON name of some of a message's fields, by their numbers.
type Renames = BTreeMap<i32, [String; 2]>;

/// Renames fields in the dynamic form of a file or a message, which keeps custom options. `messages` are those in its `list`.
fn rename(
    parent: &mut DynamicMessage,
    list: &str,
    messages: &[DescriptorProto],
    renames: &dyn Fn(&DescriptorProto) -> Renames,
) {
    fn children<'a>(
        parent: &'a mut DynamicMessage,
        list: &str,
    ) -> impl Iterator<Item = &'a mut DynamicMessage> + use<'a> {
        let list = parent.get_field_by_name_mut(list).and_then(Value::as_list_mut);
        list.into_iter().flatten().filter_map(Value::as_message_mut)
    }
    for (dynamic, message) in children(parent, list).zip(messages) {
        rename(dynamic, "nested_type", &message.nested_type, renames);
        let mut renames = renames(message);
        for (dynamic, field) in children(dynamic, "field").zip(&message.field) {
            if let Some([name, json_name]) = renames.remove(&field.number()) {
                dynamic.set_field_by_name("name", Value::String(name));
                dynamic.set_field_by_name("json_name", Value::String(json_name));
            }
        }
    }
}

pub(super) fn add_suffixes(file: &mut DynamicMessage, messages: &[DescriptorProto], is_proto3: bool) {
    rename(file, "message_type", messages, &|message| {
        let renamed = conflicting(message, is_proto3).into_iter().map(|field| {
            let codes: Vec<String> = json_name(field)
                .chars()
                .map(|next| u32::from(next).to_string())
                .collect();
            let name = format!(
                "{}{}{}_{}",
                field.name(),
                *MARK,
                field.number().unsigned_abs(),
                codes.join("_")
            );
            (field.number(), [name, field.name().to_owned()])
        });
        renamed.collect()
    });
}

pub(super) fn remove_suffixes(file: &mut DynamicMessage, messages: &[DescriptorProto]) {
    rename(file, "message_type", messages, &|message| {
        let renamed = message.field.iter().filter(|field| field.name().contains(&*MARK));
        renamed
            .map(|field| {
                (
                    field.number(),
                    [restore(field.name().to_owned()), json_name(field)],
                )
            })
            .collect()
    });
}
