//! Prints a compiled file as `.proto` text, without comments.
//!
//! A payload names its message by position, so the printer never changes the order of messages.

use std::collections::{HashMap, HashSet};

use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::{
    DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, FileDescriptor, Kind,
    MessageDescriptor, ServiceDescriptor, Syntax, Value,
};

use super::{ProtobufSchema, similar_names};

const MAX_FIELD_NUMBER: i64 = (1 << 29) - 1;
/// Words that cannot begin a type name.
const KEYWORDS: &str = "bool bytes double enum extend extensions fixed32 fixed64 float group int32 int64 map message oneof \
    option optional repeated required reserved sfixed32 sfixed64 sint32 sint64 stream string uint32 uint64";

/// The variants of the printed text.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum PrintStyle {
    Plain,
    /// Custom options have a leading dot, for a file in which another name shadows their package.
    AbsoluteOptions,
    /// Imports are sorted. Fields precede oneofs, and those precede nested messages. It is only compared, and never stored.
    Comparable,
}

struct ProtoPrinter<'a> {
    style: PrintStyle,
    file: &'a FileDescriptor,
    counts_map_entries: bool,
    /// Whether imports and fields are sorted.
    normalize: bool,
    /// The packages of all files, and their parents.
    packages: HashSet<String>,
    text: String,
    indent: usize,
}

impl ProtobufSchema {
    pub(crate) fn print(&self, normalize: bool) -> String {
        self.print_as(PrintStyle::Plain, normalize)
    }

    pub(crate) fn print_as(&self, style: PrintStyle, normalize: bool) -> String {
        let mut packages = HashSet::new();
        for file in self.file.parent_pool().files() {
            packages.extend(scopes(file.package_name()).map(str::to_owned));
        }
        let mut printer = ProtoPrinter {
            style,
            file: &self.file,
            counts_map_entries: self.counts_map_entries,
            normalize,
            packages,
            text: String::new(),
            indent: 0,
        };
        printer.file();
        similar_names::restore(printer.text)
    }
}

/// A scope and those that enclose it, innermost first. The last one is empty.
fn scopes(scope: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(scope), |scope| {
        (!scope.is_empty()).then(|| scope.rsplit_once('.').map_or("", |(outer, _)| outer))
    })
}

fn quoted(bytes: &[u8]) -> String {
    let mut text = String::from('"');
    let octal = |byte: &u8| format!("\\{byte:03o}");
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '"' | '\\' => text.extend(['\\', character]),
                _ if character.is_ascii_control() => text += &octal(&(character as u8)),
                _ => text.push(character),
            }
        }
        text.extend(chunk.invalid().iter().map(octal));
    }
    text + "\""
}

/// The set fields of a message as pairs of name and text. A repeated field has one pair per item.
fn assignments(message: &DynamicMessage, (open, close): (&str, char)) -> Vec<(String, String)> {
    let fields = message
        .fields()
        .map(|(field, value)| (field.name().to_owned(), field.kind(), value));
    let extensions = message
        .extensions()
        .map(|(field, value)| (format!("{open}{}{close}", field.full_name()), field.kind(), value));
    let mut pairs = Vec::new();
    for (name, kind, value) in fields.chain(extensions) {
        let items = match (value, &kind) {
            (Value::List(items), _) => items.iter().map(|item| constant(item, &kind)).collect(),
            (Value::Map(entries), Kind::Message(entry)) => {
                let (key_kind, value_kind) = (
                    entry.map_entry_key_field().kind(),
                    entry.map_entry_value_field().kind(),
                );
                let entries = entries.iter().map(|(key, value)| {
                    let (key, value) = (
                        constant(&key.clone().into(), &key_kind),
                        constant(value, &value_kind),
                    );
                    format!("{{ key: {key}, value: {value} }}")
                });
                let mut entries: Vec<String> = entries.collect();
                entries.sort();
                entries
            }
            _ => vec![constant(value, &kind)],
        };
        pairs.extend(items.into_iter().map(|item| (name.clone(), item)));
    }
    pairs
}

fn constant(value: &Value, kind: &Kind) -> String {
    match value {
        Value::String(text) => quoted(text.as_bytes()),
        Value::Bytes(bytes) => quoted(bytes),
        Value::F32(number) => format!("{number:?}").to_lowercase(),
        Value::F64(number) => format!("{number:?}").to_lowercase(),
        Value::EnumNumber(number) => {
            let known = kind.as_enum().and_then(|values| values.get_value(*number));
            known.map_or_else(|| number.to_string(), |known| known.name().to_owned())
        }
        Value::Message(message) => {
            let members = assignments(message, ("[", ']'))
                .into_iter()
                .map(|(name, value)| format!("{name}: {value}"));
            format!("{{ {} }}", members.collect::<Vec<_>>().join(", "))
        }
        other => other.to_string(),
    }
}

fn options(options: &DynamicMessage, style: PrintStyle) -> impl Iterator<Item = String> + use<> {
    let open = if style == PrintStyle::AbsoluteOptions {
        "(."
    } else {
        "("
    };
    assignments(options, (open, ')'))
        .into_iter()
        .map(|(name, value)| format!("{name} = {value}"))
}

fn bracketed(options: Vec<String>) -> String {
    if options.is_empty() {
        String::new()
    } else {
        format!(" [{}]", options.join(", "))
    }
}

fn range(first: i64, last: i64, max: i64) -> String {
    match last {
        _ if last == first => first.to_string(),
        _ if last >= max => format!("{first} to max"),
        _ => format!("{first} to {last}"),
    }
}

pub(super) fn default_json_name(name: &str) -> String {
    let mut words = name.split('_');
    let mut json_name = words.next().unwrap_or_default().to_owned();
    for mut characters in words.map(str::chars) {
        json_name.extend(characters.next().map(|first| first.to_ascii_uppercase()));
        json_name.extend(characters);
    }
    json_name
}

/// The message that a map or a group declares implicitly.
fn implicit_message(field: &FieldDescriptor) -> Option<MessageDescriptor> {
    field
        .kind()
        .as_message()
        .filter(|_| field.is_map() || field.is_group())
        .cloned()
}

/// The full names of the messages that group extensions declare.
fn extension_groups(extensions: impl Iterator<Item = ExtensionDescriptor>) -> HashSet<String> {
    let groups = extensions.filter(ExtensionDescriptor::is_group);
    groups
        .filter_map(|group| Some(group.kind().as_message()?.full_name().to_owned()))
        .collect()
}

impl ProtoPrinter<'_> {
    fn line(&mut self, line: impl AsRef<str>) {
        self.text.extend(std::iter::repeat_n("  ", self.indent));
        self.text.extend([line.as_ref(), "\n"]);
    }

    fn blank_line(&mut self) {
        if !self.text.ends_with("\n\n") && !self.text.ends_with("{\n") {
            self.text.push('\n');
        }
    }

    fn block(&mut self, head: String, body: impl FnOnce(&mut Self)) {
        self.line(head + " {");
        self.indent += 1;
        body(self);
        self.indent -= 1;
        self.line("}");
    }

    fn option_lines(&mut self, set: &DynamicMessage) {
        for option in options(set, self.style) {
            self.line(format!("option {option};"));
        }
    }

    fn file(&mut self) {
        let (file, descriptor) = (self.file, self.file.file_descriptor_proto());
        let syntax = if file.syntax() == Syntax::Proto3 {
            "proto3"
        } else {
            "proto2"
        };
        self.line(format!("syntax = \"{syntax}\";"));
        if !file.package_name().is_empty() {
            self.line(format!("package {};", file.package_name()));
        }
        let mut imports: Vec<_> = descriptor.dependency.iter().zip(0..).collect();
        if self.normalize || self.style == PrintStyle::Comparable {
            imports.sort();
        }
        for (position, (path, index)) in imports.into_iter().enumerate() {
            if position == 0 {
                self.blank_line();
            }
            let public = if descriptor.public_dependency.contains(&index) {
                "public "
            } else {
                ""
            };
            self.line(format!("import {public}{};", quoted(path.as_bytes())));
        }
        if options(&file.options(), self.style).next().is_some() {
            self.blank_line();
            self.option_lines(&file.options());
        }
        let groups = extension_groups(file.extensions());
        for message in file
            .messages()
            .filter(|message| !groups.contains(message.full_name()))
        {
            self.message(&message);
        }
        file.enums().for_each(|values| self.enumeration(&values));
        file.extensions()
            .for_each(|extension| self.extension(&extension, file.package_name()));
        file.services().for_each(|service| self.service(&service));
    }

    /// The shortest name that means the type `full_name` within `scope`.
    fn type_name(&self, full_name: &str, scope: &str) -> String {
        let pool = self.file.parent_pool();
        let defines = |scope: &str, name: &str| {
            let path = if scope.is_empty() {
                name.to_owned()
            } else {
                format!("{scope}.{name}")
            };
            pool.get_message_by_name(&path).is_some()
                || pool.get_enum_by_name(&path).is_some()
                || pool.get_service_by_name(&path).is_some()
                || pool
                    .get_message_by_name(scope)
                    .is_some_and(|message| message.get_field_by_name(name).is_some())
                || self.packages.contains(&path)
        };
        for (depth, outer) in scopes(scope).enumerate() {
            let relative = match outer {
                "" => Some(full_name),
                // A type of another package keeps its whole package, which is what readers expect.
                _ if outer.len() < self.file.package_name().len() => None,
                _ => full_name
                    .strip_prefix(outer)
                    .and_then(|rest| rest.strip_prefix('.')),
            };
            let Some(relative) = relative else { continue };
            let first = relative.split_once('.').map_or(relative, |(first, _)| first);
            let is_shadowed = scopes(scope).take(depth).any(|inner| defines(inner, first));
            if !is_shadowed && !KEYWORDS.split(' ').any(|keyword| keyword == first) {
                return relative.to_owned();
            }
        }
        format!(".{full_name}")
    }

    fn kind_name(&self, kind: &Kind, scope: &str) -> String {
        match kind {
            Kind::Message(message) => self.type_name(message.full_name(), scope),
            Kind::Enum(values) => self.type_name(values.full_name(), scope),
            scalar => format!("{scalar:?}"),
        }
    }

    fn message(&mut self, message: &MessageDescriptor) {
        self.blank_line();
        self.block(format!("message {}", message.name()), |printer| {
            printer.message_body(message);
        });
    }

    fn message_body(&mut self, message: &MessageDescriptor) {
        self.option_lines(&message.options());
        let descriptor = message.descriptor_proto();
        for reserved in &descriptor.reserved_range {
            let reserved = range(
                reserved.start().into(),
                i64::from(reserved.end()) - 1,
                MAX_FIELD_NUMBER,
            );
            self.line(format!("reserved {reserved};"));
        }
        for name in &descriptor.reserved_name {
            self.line(format!("reserved {};", quoted(name.as_bytes())));
        }
        let declared = descriptor
            .field
            .iter()
            .filter_map(|field| message.get_field(field.number() as u32));
        let mut fields: Vec<FieldDescriptor> = declared.collect();
        let nested: Vec<MessageDescriptor> = message.child_messages().collect();
        let entries_shift_indexes = nested
            .windows(2)
            .any(|pair| pair[0].is_map_entry() && !pair[1].is_map_entry());
        // Java counts only the messages in the text, so entries are spelt out if a client has counted them.
        let spells_out_maps = self.counts_map_entries && entries_shift_indexes;
        // A group has a message index, so it keeps its place.
        let is_regrouped =
            self.style == PrintStyle::Comparable && !fields.iter().any(FieldDescriptor::is_group);
        if self.normalize && (is_regrouped || !entries_shift_indexes) {
            fields.sort_by_key(FieldDescriptor::number);
        }
        if is_regrouped {
            fields.sort_by_key(|field| {
                field.containing_oneof().is_some() && !field.field_descriptor_proto().proto3_optional()
            });
        }
        let is_inline = |field: &&FieldDescriptor| field.is_group() || !spells_out_maps;
        let mut inline = extension_groups(message.child_extensions());
        inline.extend(
            fields
                .iter()
                .filter(is_inline)
                .filter_map(implicit_message)
                .map(|inner| inner.full_name().to_owned()),
        );
        let positions: HashMap<&str, usize> =
            nested.iter().map(MessageDescriptor::full_name).zip(0..).collect();
        let explicit = nested
            .iter()
            .enumerate()
            .filter(|(_, inner)| !inline.contains(inner.full_name()));
        let mut explicit = explicit.peekable();
        let mut printed_oneofs = HashSet::new();
        for field in &fields {
            let implicit = Some(field).filter(is_inline).and_then(implicit_message);
            let position = implicit.and_then(|inner| positions.get(inner.full_name()).copied());
            while let Some((_, inner)) =
                explicit.next_if(|(earlier, _)| !is_regrouped && Some(*earlier) < position)
            {
                self.message(inner);
                self.blank_line();
            }
            match field
                .containing_oneof()
                .filter(|_| !field.field_descriptor_proto().proto3_optional())
            {
                None => self.field(field, spells_out_maps),
                Some(oneof) if printed_oneofs.insert(oneof.name().to_owned()) => {
                    let mut members: Vec<FieldDescriptor> = oneof.fields().collect();
                    if self.normalize {
                        members.sort_by_key(FieldDescriptor::number);
                    }
                    self.block(format!("oneof {}", oneof.name()), |printer| {
                        printer.option_lines(&oneof.options());
                        for member in &members {
                            printer.field(member, false);
                        }
                    });
                }
                Some(_) => {}
            }
        }
        for extensions in &descriptor.extension_range {
            let numbers = range(
                extensions.start().into(),
                i64::from(extensions.end()) - 1,
                MAX_FIELD_NUMBER,
            );
            self.line(format!("extensions {numbers};"));
        }
        explicit.for_each(|(_, inner)| self.message(inner));
        message.child_enums().for_each(|values| self.enumeration(&values));
        message
            .child_extensions()
            .for_each(|extension| self.extension(&extension, message.full_name()));
    }

    fn field(&mut self, field: &FieldDescriptor, spells_out_maps: bool) {
        let (kind, scope) = (field.kind(), field.parent_message().full_name());
        let type_name = match &kind {
            Kind::Message(entry) if field.is_map() && !spells_out_maps => {
                let [key, value] = [entry.map_entry_key_field(), entry.map_entry_value_field()]
                    .map(|part| self.kind_name(&part.kind(), entry.full_name()));
                format!("map<{key}, {value}>")
            }
            _ => self.kind_name(&kind, scope),
        };
        self.declaration(
            field.field_descriptor_proto(),
            &kind,
            &type_name,
            &field.options(),
        );
    }

    /// Prints a field or an extension.
    fn declaration(
        &mut self,
        field: &FieldDescriptorProto,
        kind: &Kind,
        type_name: &str,
        set: &DynamicMessage,
    ) {
        let label = match field.label() {
            _ if type_name.starts_with("map<") => "",
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if field.proto3_optional() => "optional ",
            Label::Optional if self.file.syntax() == Syntax::Proto2 && field.oneof_index.is_none() => {
                "optional "
            }
            Label::Optional => "",
        };
        let default = field.default_value.as_ref().map(|default| match kind {
            Kind::String => format!("default = {}", quoted(default.as_bytes())),
            // The descriptor holds the escaped form.
            Kind::Bytes => format!("default = \"{default}\""),
            _ => format!("default = {default}"),
        });
        let usual = default_json_name(&similar_names::restore(field.name().to_owned()));
        let json_name = Some(similar_names::json_name(field)).filter(|name| *name != usual);
        let json_name = json_name.map(|name| format!("json_name = {}", quoted(name.as_bytes())));
        let rest = format!(
            "= {}{}",
            field.number(),
            bracketed(
                default
                    .into_iter()
                    .chain(json_name)
                    .chain(options(set, self.style))
                    .collect()
            )
        );
        match kind {
            Kind::Message(group) if field.r#type() == Type::Group && self.declares(group, field) => {
                self.block(format!("{label}group {} {rest}", group.name()), |printer| {
                    printer.message_body(group);
                });
            }
            _ => self.line(format!("{label}{type_name} {} {rest};", field.name())),
        }
    }

    /// Whether `group` is declared by `field`. A hand-made descriptor can give a group any type, even its own parent.
    fn declares(&self, group: &MessageDescriptor, field: &FieldDescriptorProto) -> bool {
        let is_among =
            |siblings: &[FieldDescriptorProto]| siblings.as_ptr_range().contains(&std::ptr::from_ref(field));
        let is_sibling = match group.parent_message() {
            Some(parent) => {
                is_among(&parent.descriptor_proto().field) || is_among(&parent.descriptor_proto().extension)
            }
            None => is_among(&self.file.file_descriptor_proto().extension),
        };
        is_sibling && group.name().to_lowercase() == field.name()
    }

    fn extension(&mut self, extension: &ExtensionDescriptor, scope: &str) {
        self.blank_line();
        let (kind, extended) = (extension.kind(), extension.containing_message());
        let type_name = self.kind_name(&kind, scope);
        self.block(
            format!("extend {}", self.type_name(extended.full_name(), scope)),
            |printer| {
                printer.declaration(
                    extension.field_descriptor_proto(),
                    &kind,
                    &type_name,
                    &extension.options(),
                );
            },
        );
    }

    fn enumeration(&mut self, values: &EnumDescriptor) {
        self.blank_line();
        self.block(format!("enum {}", values.name()), |printer| {
            printer.option_lines(&values.options());
            for reserved in values.reserved_ranges() {
                let numbers = range(
                    (*reserved.start()).into(),
                    (*reserved.end()).into(),
                    i32::MAX.into(),
                );
                printer.line(format!("reserved {numbers};"));
            }
            for name in values.reserved_names() {
                printer.line(format!("reserved {};", quoted(name.as_bytes())));
            }
            // The first value is the default, so the order of declaration matters.
            let declared = values.enum_descriptor_proto().value.iter();
            for value in declared.filter_map(|value| values.get_value_by_name(value.name())) {
                let set = bracketed(options(&value.options(), printer.style).collect());
                printer.line(format!("{} = {}{set};", value.name(), value.number()));
            }
        });
    }

    fn service(&mut self, service: &ServiceDescriptor) {
        self.blank_line();
        self.block(format!("service {}", service.name()), |printer| {
            printer.option_lines(&service.options());
            for method in service.methods() {
                let sides = [
                    (method.is_client_streaming(), method.input()),
                    (method.is_server_streaming(), method.output()),
                ];
                let [input, output] = sides.map(|(is_stream, message)| {
                    // A method can have the name of a message, which would shadow it.
                    format!(
                        "{}.{}",
                        if is_stream { "stream " } else { "" },
                        message.full_name()
                    )
                });
                let head = format!("rpc {}({input}) returns ({output})", method.name());
                if options(&method.options(), printer.style).next().is_some() {
                    printer.block(head, |printer| printer.option_lines(&method.options()));
                } else {
                    printer.line(head + ";");
                }
            }
        });
    }
}
