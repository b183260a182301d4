//! Protobuf schemas, which Java clients send as `.proto` text and others as a `FileDescriptorProto` in Base64.
//!
//! Both forms are compiled to descriptors and stored as printed text, so they get the same id.

mod compatibility;
mod exact_json;
mod field_type;
mod imports;
mod leniency;
mod payload;
mod print;
mod rows;
mod similar_names;
mod streaming;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::OnceLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use prost::Message;
use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};
use prost_reflect::{
    Cardinality, DynamicMessage, FileDescriptor, Kind, MessageDescriptor, ReflectMessage, Value,
};
use protox::Compiler;
use protox::file::File;

use crate::limits::{PROTOBUF_DEPTH, PROTOBUF_NAME_BYTES};
use crate::source::ReferencedSchema;
use imports::ImportResolver;
pub(crate) use print::PrintStyle;
use streaming::MessagePlans;

/// The file name of the schema itself, as in Confluent's registry.
const ROOT_FILE: &str = "default";

/// The largest text in which an error other than a syntax error is reported with its line.
const LOCATED_ERRORS_BYTES: usize = 8 << 10;

const NO_EDITIONS: &str = "Protobuf editions are not supported; use the syntax proto2 or proto3";

/// A compiled Protobuf file.
#[derive(Clone, Debug)]
pub(crate) struct ProtobufSchema {
    file: FileDescriptor,
    /// The top-level messages. `file` would look each one up by its name, for every record.
    messages: Vec<MessageDescriptor>,
    /// Whether the client knows the entry messages of maps, and so counts them in its message indexes.
    counts_map_entries: bool,
    /// Whether the source is a descriptor, and not text.
    is_descriptor: bool,
    /// The full names of the entry messages that the text declares only through `map<,>`. Message indexes skip them.
    implicit_entries: HashSet<String>,
    /// Whether custom options were ignored, so that only the source has the whole schema.
    pub(crate) lacks_options: bool,
    plans: OnceLock<MessagePlans>,
}

/// Collects the entries of `map<,>` fields in parsed text. An explicit `map_entry` option is still uninterpreted there.
fn collect_implicit_entries(scope: &str, messages: &[DescriptorProto], found: &mut HashSet<String>) {
    for message in messages {
        let name = format!("{scope}.{}", message.name());
        collect_implicit_entries(&name, &message.nested_type, found);
        if message
            .options
            .as_ref()
            .is_some_and(|options| options.map_entry == Some(true))
        {
            found.insert(name.trim_start_matches('.').to_owned());
        }
    }
}

impl ProtobufSchema {
    pub(crate) fn parse(text: &str, references: &[ReferencedSchema]) -> Result<Self, String> {
        Self::compile(text, references, open).or_else(|reason| {
            let mut texts = references.iter().map(|reference| reference.text.as_str());
            if leniency::may_use_meta(text) || texts.any(leniency::may_use_meta) {
                return Self::compile(text, references, leniency::open_with_meta);
            }
            Err(reason)
        })
    }

    /// Like [`Self::parse`], but tolerates undeclared options, which other registries accept.
    pub(crate) fn parse_stored(text: &str, references: &[ReferencedSchema]) -> Result<Self, String> {
        Self::parse(text, references).or_else(|reason| {
            let schema =
                Self::compile(text, references, leniency::open_without_custom_options).map_err(|_| reason)?;
            Ok(Self {
                lacks_options: true,
                ..schema
            })
        })
    }

    /// Makes the printer use `map<,>` throughout, as a Java serializer that normalizes expects. Clients that send a
    /// descriptor always count the entries. Returns whether anything changed.
    pub(crate) fn fold_maps(&mut self) -> bool {
        !self.is_descriptor && std::mem::take(&mut self.counts_map_entries)
    }

    fn compile(
        text: &str,
        references: &[ReferencedSchema],
        open: fn(&str, &str) -> Result<File, String>,
    ) -> Result<Self, String> {
        let mut resolver = ImportResolver::default();
        for reference in references {
            let file = open(&reference.name, &reference.text);
            resolver.add(file.map_err(|reason| format!("reference {:?}: {reason}", reference.name))?);
        }
        let (root, is_descriptor) = (open(ROOT_FILE, text)?, serialized_descriptor(text).is_some());
        let mut implicit_entries = HashSet::new();
        if !is_descriptor {
            let parsed = root.file_descriptor_proto();
            collect_implicit_entries(parsed.package(), &parsed.message_type, &mut implicit_entries);
        }
        resolver.add(root);
        let mut compiler = Compiler::with_file_resolver(resolver);
        // prost-reflect indexes into descriptors that protoc would never produce without checking them.
        let compiled = catch_unwind(AssertUnwindSafe(|| compiler.open_file(ROOT_FILE).map(drop)));
        compiled
            .map_err(|_| "the descriptor is inconsistent")?
            .map_err(describe)?;
        let file = compiler.descriptor_pool().get_file_by_name(ROOT_FILE);
        let file = file.expect("the file has been compiled");
        for entry in file
            .parent_pool()
            .all_messages()
            .filter(MessageDescriptor::is_map_entry)
        {
            let [key, value] = [1, 2].map(|number| {
                entry
                    .get_field(number)
                    .filter(|field| field.cardinality() != Cardinality::Repeated)
            });
            let is_key = |kind| {
                !matches!(
                    kind,
                    Kind::Double | Kind::Float | Kind::Bytes | Kind::Message(_) | Kind::Enum(_)
                )
            };
            if value.is_none() || !key.is_some_and(|key| is_key(key.kind())) {
                return Err(format!(
                    "the map entry {} needs an integer or a string as field 1, and a field 2",
                    entry.full_name()
                ));
            }
        }
        Ok(Self {
            messages: file.messages().collect(),
            file,
            counts_map_entries: text.contains("map_entry") || is_descriptor,
            is_descriptor,
            implicit_entries,
            lacks_options: false,
            plans: OnceLock::new(),
        })
    }

    fn plans(&self) -> &MessagePlans {
        self.plans
            .get_or_init(|| MessagePlans::new(self.file.parent_pool()))
    }

    /// The `FileDescriptorProto` in Base64, with custom options and without source positions.
    pub(crate) fn serialized(&self) -> String {
        let mut descriptor =
            dynamic_descriptor(&self.file.encode_to_vec()).expect("it has just been encoded");
        descriptor.clear_field_by_name("source_code_info");
        similar_names::remove_suffixes(&mut descriptor, &self.file.file_descriptor_proto().message_type);
        BASE64.encode(descriptor.encode_to_vec())
    }
}

fn describe(error: protox::Error) -> String {
    // Only the debug form has the line and column.
    let text = similar_names::restore(format!("{error:?}"));
    let text = match text
        .strip_prefix(ROOT_FILE)
        .and_then(|rest| rest.strip_prefix(':'))
    {
        Some(rest) if rest.starts_with(|first: char| first.is_ascii_digit()) => format!("line {rest}"),
        Some(rest) => rest.trim().to_owned(),
        None => text,
    };
    if error.is_file_not_found() {
        return format!("{text}; register that file, and add a reference with its path as the name");
    }
    text
}

/// The bytes of a schema in Base64. No `.proto` text is valid Base64, because its statements end in `;` or `}`.
fn serialized_descriptor(text: &str) -> Option<Vec<u8>> {
    BASE64.decode(text.trim()).ok()
}

fn dynamic_descriptor(bytes: &[u8]) -> Result<DynamicMessage, prost::DecodeError> {
    DynamicMessage::decode(FileDescriptorProto::default().descriptor(), bytes)
}

/// Parses either form of a schema as the file `name`.
fn open(name: &str, text: &str) -> Result<File, String> {
    fn longest_name(messages: &[DescriptorProto]) -> usize {
        let lengths = messages
            .iter()
            .map(|message| 1 + message.name().len() + longest_name(&message.nested_type));
        lengths.max().unwrap_or(0)
    }
    if name.len() > PROTOBUF_NAME_BYTES {
        return Err(format!(
            "the name of a reference has more than {PROTOBUF_NAME_BYTES} bytes"
        ));
    }
    let file = read(name, text)?;
    let descriptor = file.file_descriptor_proto();
    let services = descriptor.service.iter().map(|service| 1 + service.name().len());
    let longest =
        descriptor.package().len() + services.fold(longest_name(&descriptor.message_type), usize::max);
    if longest > PROTOBUF_NAME_BYTES {
        return Err(format!(
            "a full name has {longest} bytes, and the limit is {PROTOBUF_NAME_BYTES}"
        ));
    }
    check_top_level_names(descriptor)?;
    check_reserved(&descriptor.message_type, &descriptor.enum_type)?;
    let is_proto3 = descriptor.syntax() == "proto3";
    if similar_names::has_conflict(&descriptor.message_type, is_proto3) {
        let bytes = serialized_descriptor(text).unwrap_or_else(|| descriptor.encode_to_vec());
        let mut renamed = dynamic_descriptor(&bytes).map_err(|error| error.to_string())?;
        renamed.set_field_by_name("name", Value::String(name.to_owned()));
        renamed.clear_field_by_name("source_code_info");
        similar_names::add_suffixes(&mut renamed, &descriptor.message_type, is_proto3);
        return File::decode_file_descriptor_proto(renamed.encode_to_vec().as_slice())
            .map_err(|error| error.to_string());
    }
    // The compiler searches the whole text for the position of each error, and a large file can have thousands.
    if file.source().is_some() && text.len() > LOCATED_ERRORS_BYTES {
        let mut descriptor = descriptor.clone();
        descriptor.source_code_info = None;
        return Ok(File::from_file_descriptor_proto(descriptor));
    }
    Ok(file)
}

/// Rejects names with an empty part, which only a descriptor can have. prost-reflect panics when it looks them up.
fn check_top_level_names(file: &FileDescriptorProto) -> Result<(), String> {
    let package = (!file.package().is_empty()).then_some(&file.package);
    let names = package
        .into_iter()
        .chain(file.message_type.iter().map(|message| &message.name))
        .chain(file.enum_type.iter().map(|values| &values.name))
        .chain(file.extension.iter().map(|extension| &extension.name))
        .chain(file.service.iter().map(|service| &service.name));
    for name in names {
        let name = name.as_deref().unwrap_or_default();
        if name.split('.').any(str::is_empty) {
            return Err(format!(
                "{name:?} is not a valid name; send the descriptor that a compiler has produced"
            ));
        }
    }
    Ok(())
}

/// Rejects overlapping reserved ranges, as protoc does. The compiler would report each field once for every range.
fn check_reserved(messages: &[DescriptorProto], enums: &[EnumDescriptorProto]) -> Result<(), String> {
    let check = |name: &str, mut ranges: Vec<(i64, i64)>| {
        ranges.sort_unstable();
        match ranges.windows(2).find(|pair| pair[1].0 <= pair[0].1) {
            Some(pair) => Err(format!("{name} reserves the number {} twice", pair[1].0)),
            None => Ok(()),
        }
    };
    for values in enums {
        check(
            values.name(),
            values
                .reserved_range
                .iter()
                .map(|range| (range.start().into(), range.end().into()))
                .collect(),
        )?;
    }
    for message in messages {
        let ranges = message
            .reserved_range
            .iter()
            .map(|range| (range.start().into(), i64::from(range.end()) - 1));
        check(message.name(), ranges.collect())?;
        check_reserved(&message.nested_type, &message.enum_type)?;
    }
    Ok(())
}

fn read(name: &str, text: &str) -> Result<File, String> {
    let Some(bytes) = serialized_descriptor(text) else {
        check_depth(text)?;
        return File::from_source(name, text.trim_start_matches('\u{feff}')).map_err(|error| {
            let reason = describe(error);
            if reason.contains("found 'edition'") {
                NO_EDITIONS.to_owned()
            } else {
                reason
            }
        });
    };
    let not_a_descriptor =
        |error| format!("it is neither .proto text nor a FileDescriptorProto in Base64: {error}");
    let mut descriptor = dynamic_descriptor(&bytes).map_err(not_a_descriptor)?;
    if descriptor
        .get_field_by_name("syntax")
        .is_some_and(|syntax| syntax.as_str() == Some("editions"))
    {
        return Err(NO_EDITIONS.to_owned());
    }
    if has_uninterpreted_option(&descriptor) {
        return Err("the descriptor has an uninterpreted option".to_owned());
    }
    descriptor.set_field_by_name("name", Value::String(name.to_owned()));
    File::decode_file_descriptor_proto(descriptor.encode_to_vec().as_slice()).map_err(not_a_descriptor)
}

/// Whether a descriptor holds option text, which would bypass [`check_depth`]. Compilers never leave any.
fn has_uninterpreted_option(message: &DynamicMessage) -> bool {
    message.fields().any(|(field, value)| {
        let items = value.as_list().unwrap_or_else(|| std::slice::from_ref(value));
        field.name() == "uninterpreted_option"
            || items
                .iter()
                .filter_map(Value::as_message)
                .any(has_uninterpreted_option)
    })
}

/// Limits the nesting of brackets and the parts of a name, because the compiler recurses on both in options.
fn check_depth(text: &str) -> Result<(), String> {
    let (mut depth, mut dots) = (0_usize, 0);
    let mut rest = text;
    while let Some(character) = rest.chars().next() {
        rest = &rest[character.len_utf8()..];
        match character {
            '/' if rest.starts_with('*') => rest = rest[1..].split_once("*/").map_or("", |(_, after)| after),
            '/' if rest.starts_with('/') => rest = rest.split_once('\n').map_or("", |(_, after)| after),
            '#' => rest = rest.split_once('\n').map_or("", |(_, after)| after),
            '"' | '\'' => {
                let mut is_escaped = false;
                let end = rest.split_once(|next: char| {
                    let is_end = next == '\n' || (next == character && !is_escaped);
                    is_escaped = next == '\\' && !is_escaped;
                    is_end
                });
                rest = end.map_or("", |(_, after)| after);
            }
            '{' | '[' | '<' => depth += 1,
            '}' | ']' | '>' => depth = depth.saturating_sub(1),
            '.' => dots += 1,
            ';' | ',' | '=' | ':' => dots = 0,
            _ => {}
        }
        if depth > PROTOBUF_DEPTH || dots > PROTOBUF_DEPTH {
            let line = text[..text.len() - rest.len()].lines().count();
            return Err(format!(
                "line {line}: brackets and names may be nested at most {PROTOBUF_DEPTH} levels deep"
            ));
        }
    }
    Ok(())
}
