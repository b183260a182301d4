//! Checks that a Protobuf schema reads another one's messages. Fields are matched by number, and messages by name.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use prost_reflect::{Cardinality, FieldDescriptor, Kind, MessageDescriptor, Syntax};

use super::{ProtobufSchema, similar_names};
use crate::compatibility::{Incompatibilities, StepBudget, TooComplexError};

/// The name of a set of scalar types that can read each other's encoding, or `None` for a message.
fn wire_group(kind: &Kind) -> Option<&'static str> {
    Some(match kind {
        Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => "varint",
        Kind::Sint32 | Kind::Sint64 => "zigzag",
        Kind::Fixed32 | Kind::Sfixed32 => "fixed32",
        Kind::Fixed64 | Kind::Sfixed64 => "fixed64",
        Kind::String | Kind::Bytes => "bytes",
        Kind::Float => "float",
        Kind::Double => "double",
        Kind::Message(_) => return None,
    })
}

/// Whether `read` can hold every value of `written`, which is in the same [`wire_group`].
fn holds_all_values(read: &Kind, written: &Kind) -> bool {
    read == written
        || matches!(
            (read, written),
            (_, Kind::Bool)
                | (Kind::Bytes | Kind::Sint64, _)
                | (
                    Kind::Int32 | Kind::Int64 | Kind::Enum(_),
                    Kind::Int32 | Kind::Enum(_)
                )
                | (Kind::Int64 | Kind::Uint64, Kind::Uint32)
        )
}

/// Whether `read` is a proto2 enum without some value of `written`. Its readers take that value for a missing field.
fn lacks_enum_value(read: &Kind, written: &Kind) -> bool {
    let Some(closed) = read
        .as_enum()
        .filter(|values| values.parent_file().syntax() == Syntax::Proto2)
    else {
        return false;
    };
    written.as_enum().is_none_or(|source| {
        source
            .values()
            .any(|value| closed.get_value(value.number()).is_none())
    })
}

/// A field or an extension. They have the same encoding.
struct WireField {
    full_name: String,
    number: u32,
    kind: Kind,
    cardinality: Cardinality,
    is_group: bool,
}

impl WireField {
    fn is_repeated(&self) -> bool {
        self.cardinality == Cardinality::Repeated
    }

    fn is_map(&self) -> bool {
        self.kind
            .as_message()
            .is_some_and(MessageDescriptor::is_map_entry)
    }
}

fn wire_fields(message: &MessageDescriptor) -> BTreeMap<u32, WireField> {
    let fields = message.fields().map(|field| WireField {
        full_name: field.full_name().to_owned(),
        number: field.number(),
        kind: field.kind(),
        cardinality: field.cardinality(),
        is_group: field.is_group(),
    });
    let extensions = message.extensions().map(|extension| WireField {
        full_name: extension.full_name().to_owned(),
        number: extension.number(),
        kind: extension.kind(),
        cardinality: extension.cardinality(),
        is_group: extension.is_group(),
    });
    fields
        .chain(extensions)
        .map(|field| (field.number, field))
        .collect()
}

/// The name of the oneof that contains the field, unless that only marks it as optional.
fn oneof_of(field: &FieldDescriptor) -> Option<String> {
    let oneof = field
        .containing_oneof()
        .filter(|_| !field.field_descriptor_proto().proto3_optional())?;
    Some(oneof.name().to_owned())
}

fn is_required(field: &FieldDescriptor) -> bool {
    field.cardinality() == Cardinality::Required
}

/// The name of a message without the schema's own package, whose change is reported separately.
fn local_name<'a>(message: &'a MessageDescriptor, package: &str) -> &'a str {
    let name = message.full_name();
    name.strip_prefix(package)
        .and_then(|rest| rest.strip_prefix('.'))
        .unwrap_or(name)
}

struct ProtobufComparison<'a> {
    /// The packages of the reader and the writer.
    packages: (&'a str, &'a str),
    /// Pairs of a reader's and a writer's message.
    pending: Vec<(MessageDescriptor, MessageDescriptor)>,
    found: Incompatibilities,
}

impl ProtobufSchema {
    pub(crate) fn check_reads(
        &self,
        writer: &Self,
        budget: &mut StepBudget,
    ) -> Result<Incompatibilities, TooComplexError> {
        let packages = (self.file.package_name(), writer.file.package_name());
        let mut comparison = ProtobufComparison {
            packages,
            pending: Vec::new(),
            found: Incompatibilities::default(),
        };
        if packages.0 != packages.1 {
            let detail = format_args!(
                "the reader has {:?}, and the writer has {:?}",
                packages.0, packages.1
            );
            comparison.found.add("PACKAGE_CHANGED", "the package", detail);
        }
        let mut declared: Vec<MessageDescriptor> = writer.file.messages().collect();
        while let Some(written) = declared.pop() {
            let name = format!("{}.{}", packages.0, local_name(&written, packages.1));
            match self
                .file
                .parent_pool()
                .get_message_by_name(name.trim_start_matches('.'))
            {
                Some(read) => {
                    declared.extend(written.child_messages().filter(|nested| !nested.is_map_entry()));
                    comparison.pending.push((read, written));
                }
                None => comparison.found.add(
                    "MESSAGE_REMOVED",
                    written.full_name(),
                    "the reader lacks this message",
                ),
            }
        }
        let mut compared = HashSet::new();
        while let Some((read, written)) = comparison.pending.pop() {
            budget.spend(1)?;
            if compared.insert((read.full_name().to_owned(), written.full_name().to_owned())) {
                budget.spend(read.fields().len() + written.fields().len())?;
                comparison.messages(&read, &written);
                comparison.oneofs(&read, &written);
            }
        }
        for found in &mut comparison.found.0 {
            found.path = similar_names::restore(std::mem::take(&mut found.path));
        }
        Ok(comparison.found)
    }
}

impl ProtobufComparison<'_> {
    fn messages(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        for written in writer.fields().filter(is_required) {
            if reader.get_field(written.number()).is_none() {
                let detail = "the writer requires this field, and the reader lacks it";
                self.found
                    .add("REQUIRED_FIELD_REMOVED", written.full_name(), detail);
            }
        }
        for read in reader.fields() {
            let written = writer.get_field(read.number());
            if is_required(&read) && !written.as_ref().is_some_and(is_required) {
                let detail = "the reader requires this field, and the writer may omit it";
                self.found.add("REQUIRED_FIELD_ADDED", read.full_name(), detail);
            }
        }
        let written_fields = wire_fields(writer);
        for (number, read) in wire_fields(reader) {
            if let Some(written) = written_fields.get(&number) {
                self.fields(&read, written);
            }
        }
    }

    fn fields(&mut self, reader: &WireField, writer: &WireField) {
        let (read, written) = (&reader.kind, &writer.kind);
        // A singular field keeps only the last value, or merges all messages into one.
        let drops_items = writer.is_repeated() && !reader.is_repeated();
        let rule = match (read, written) {
            (Kind::Message(_), Kind::Message(_)) if reader.is_group != writer.is_group => {
                "FIELD_KIND_CHANGED"
            }
            (Kind::Message(read), Kind::Message(written)) => {
                let is_same = local_name(read, self.packages.0) == local_name(written, self.packages.1)
                    || read.full_name() == written.full_name();
                if is_same || reader.is_map() || writer.is_map() {
                    self.pending.push((read.clone(), written.clone()));
                    if !drops_items {
                        return;
                    }
                    "FIELD_LABEL_NARROWED"
                } else {
                    "FIELD_NAMED_TYPE_CHANGED"
                }
            }
            (Kind::Message(_), _) | (_, Kind::Message(_)) => "FIELD_KIND_CHANGED",
            _ if wire_group(read) != wire_group(written) => "FIELD_SCALAR_KIND_CHANGED",
            // Repeated numbers are packed, which a singular field cannot read.
            _ if reader.is_repeated() != writer.is_repeated() && wire_group(read) != Some("bytes") => {
                "FIELD_NUMERIC_LABEL_CHANGED"
            }
            // The stricter rules come last, because an inherited violation of one must not hide another rule.
            _ if !holds_all_values(read, written) => "FIELD_TYPE_NARROWED",
            _ if drops_items => "FIELD_LABEL_NARROWED",
            _ if reader.cardinality == Cardinality::Required && lacks_enum_value(read, written) => {
                let detail =
                    "the reader requires this field, and its enum lacks a value that the writer allows";
                return self
                    .found
                    .add("REQUIRED_ENUM_NARROWED", &reader.full_name, detail);
            }
            _ if written.as_enum().is_none() && lacks_enum_value(read, written) => "FIELD_TYPE_NARROWED",
            _ => return,
        };
        let [read, written] = [reader, writer].map(|field| {
            let label = if field.is_repeated() { "repeated " } else { "" };
            format!("{label}{:?}", field.kind)
        });
        let detail = format_args!(
            "field {} is {read} in the reader, and {written} in the writer",
            reader.number
        );
        self.found.add(rule, &reader.full_name, detail);
    }

    fn oneofs(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        let names = |message: &MessageDescriptor| -> HashSet<String> {
            message.fields().filter_map(|field| oneof_of(&field)).collect()
        };
        let (read_oneofs, written_oneofs) = (names(reader), names(writer));
        // A renamed oneof is recognized by a member that it has kept.
        let renamed: HashMap<String, String> = writer
            .fields()
            .filter_map(|written| {
                Some((
                    oneof_of(&written)?,
                    oneof_of(&reader.get_field(written.number())?)?,
                ))
            })
            .collect();
        for written in writer.fields() {
            let successor = |name| read_oneofs.get(&name).or_else(|| renamed.get(&name)).cloned();
            let Some(oneof) = oneof_of(&written).and_then(successor) else {
                continue;
            };
            if reader
                .get_field(written.number())
                .and_then(|read| oneof_of(&read))
                .as_ref()
                != Some(&oneof)
            {
                let detail = format_args!("the reader's oneof {oneof} lacks this member");
                self.found.add("ONEOF_FIELD_REMOVED", written.full_name(), detail);
            }
        }
        for oneof in reader.oneofs().filter(|oneof| read_oneofs.contains(oneof.name())) {
            // The writer can set one member of each of its oneofs, and any of its other fields, at the same time.
            let mut sources = BTreeSet::new();
            for read in oneof.fields() {
                let Some(written) = writer.get_field(read.number()) else {
                    continue;
                };
                let source = oneof_of(&written).unwrap_or_else(|| written.number().to_string());
                if source == oneof.name() {
                    continue;
                }
                sources.insert(source);
                let rule = if written_oneofs.contains(oneof.name()) {
                    "FIELD_MOVED_TO_EXISTING_ONEOF"
                } else if sources.len() > 1 {
                    "MULTIPLE_FIELDS_MOVED_TO_ONEOF"
                } else {
                    continue;
                };
                self.found.add(
                    rule,
                    read.full_name(),
                    format_args!(
                        "the writer can set it together with another member of the oneof {}",
                        oneof.name()
                    ),
                );
            }
        }
    }
}
