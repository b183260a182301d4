//! Converts Protobuf payloads to [rows](crate::rows).

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use prost::Message;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, ReflectMessage, Value};
use serde_json::json;

use super::payload::to_json;
use super::{ProtobufSchema, similar_names};
use crate::JsonStyle;
use crate::rows::{FieldTag, Primitive, RowField, RowFormat, RowWriter, Shape, TreeBuilder};

type MessageTree = TreeBuilder<MessageDescriptor>;

/// The name of a message within `google.protobuf`.
fn well_known_name(message: &MessageDescriptor) -> Option<&str> {
    message.full_name().strip_prefix("google.protobuf.")
}

/// The field of a message such as `Int64Value`, which only makes a scalar optional.
fn wrapped_field(message: &MessageDescriptor) -> Option<FieldDescriptor> {
    let wrapped = well_known_name(message)?.strip_suffix("Value")?;
    let scalars = [
        "Bool", "Bytes", "Double", "Float", "Int32", "Int64", "String", "UInt32", "UInt64",
    ];
    // A schema may bring its own file with these names.
    let is_scalar = |field: &FieldDescriptor| !field.is_list() && field.kind().as_message().is_none();
    message
        .get_field(1)
        .filter(|field| scalars.contains(&wrapped) && message.fields().len() == 1 && is_scalar(field))
}

fn message_type(message: &MessageDescriptor, tree: &mut MessageTree) -> Result<RowField, String> {
    tree.nested(Shape::Struct, Some(message.clone()), |tree| {
        let members = message.fields().map(|field| {
            let tag = FieldTag {
                message: message.full_name().to_owned(),
                number: field.number(),
            };
            let member = field_type(&field, tree)?;
            let name = similar_names::restore(field.name().to_owned());
            tree.member(member, &name, &[""; 0], Some(tag))
        });
        members.collect()
    })
}

fn field_type(field: &FieldDescriptor, tree: &mut MessageTree) -> Result<RowField, String> {
    match field.kind() {
        Kind::Message(entry) if field.is_map() => tree.nested(Shape::Map, None, |tree| {
            let parts = [entry.map_entry_key_field(), entry.map_entry_value_field()];
            parts.iter().map(|part| single_type(&part.kind(), tree)).collect()
        }),
        kind if field.is_list() => tree.nested(Shape::List, None, |tree| Ok(vec![single_type(&kind, tree)?])),
        kind => single_type(&kind, tree),
    }
}

fn single_type(kind: &Kind, tree: &mut MessageTree) -> Result<RowField, String> {
    let primitive = match kind {
        Kind::Bool => Primitive::Boolean,
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Primitive::Int,
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 | Kind::Uint32 | Kind::Fixed32 => Primitive::Long,
        Kind::Uint64 | Kind::Fixed64 => Primitive::Decimal {
            precision: 20,
            scale: 0,
        },
        Kind::Float => Primitive::Float,
        Kind::Double => Primitive::Double,
        Kind::String | Kind::Enum(_) => Primitive::String,
        Kind::Bytes => Primitive::Binary,
        Kind::Message(message) => match (well_known_name(message), wrapped_field(message)) {
            (_, Some(field)) => return single_type(&field.kind(), tree),
            (Some("Timestamp"), _) if message.fields().len() == 2 => Primitive::TimestampTz,
            (Some("Any" | "Struct" | "Value" | "ListValue"), _) => Primitive::Json,
            _ => return message_type(message, tree),
        },
    };
    tree.primitive(primitive)
}

impl RowFormat for ProtobufSchema {
    type Root = MessageDescriptor;

    fn root_of(&self, body: &mut &[u8], is_framed: bool) -> Result<MessageDescriptor, String> {
        Ok(if is_framed {
            self.message_of(body)
                .ok_or("its message indexes name no message of the schema")?
        } else {
            self.file.messages().next().ok_or("the schema has no message")?
        })
    }

    fn tree(&self, root: &MessageDescriptor) -> Result<(RowField, bool), String> {
        Ok((message_type(root, &mut TreeBuilder::new())?, true))
    }

    fn write(
        &self,
        root: &MessageDescriptor,
        tree: &RowField,
        body: &[u8],
        row: &mut RowWriter,
    ) -> Result<(), String> {
        let message = DynamicMessage::decode(root.clone(), body).map_err(|error| error.to_string())?;
        write_message(&message, tree, row)
    }
}

fn write_message(message: &DynamicMessage, field: &RowField, row: &mut RowWriter) -> Result<(), String> {
    let descriptor = message.descriptor();
    if field.shape == Shape::Primitive(Primitive::Json) {
        return write_json(message, row);
    }
    row.is_partial |= message.unknown_fields().next().is_some() || message.extensions().next().is_some();
    if field.shape == Shape::Struct {
        row.begin_struct();
        for (source, member) in descriptor.fields().zip(&field.children) {
            if source.supports_presence() && !message.has_field(&source) {
                row.null();
            } else {
                write_value(&message.get_field(&source), &source.kind(), member, row)
                    .map_err(|reason| format!("{}: {reason}", member.name))?;
            }
        }
        return Ok(());
    }
    if let Some(wrapped) = wrapped_field(&descriptor) {
        return write_value(&message.get_field(&wrapped), &wrapped.kind(), field, row);
    }
    let seconds = message.get_field_by_number(1).and_then(|value| value.as_i64());
    let nanos = message.get_field_by_number(2).and_then(|value| value.as_i32());
    let (seconds, nanos) = seconds
        .zip(nanos)
        .ok_or("its Timestamp is not the standard one")?;
    row.instant(seconds, nanos)
}

fn write_json(message: &DynamicMessage, row: &mut RowWriter) -> Result<(), String> {
    let descriptor = message.descriptor();
    let text = match to_json(message, JsonStyle::Readable, row.limit) {
        Ok(text) => text,
        // The schema need not import the type that an `Any` holds.
        Err(reason) => {
            let (url, value) = (message.get_field_by_number(1), message.get_field_by_number(2));
            match (well_known_name(&descriptor), url.as_deref(), value.as_deref()) {
                (Some("Any"), Some(Value::String(url)), Some(Value::Bytes(value))) => {
                    json!({"@type": url, "value": BASE64.encode(value)}).to_string()
                }
                _ => return Err(reason),
            }
        }
    };
    // The size covers unknown fields at any depth, also within an `Any`.
    let copy = DynamicMessage::deserialize(descriptor, &mut serde_json::Deserializer::from_str(&text));
    row.is_partial |= !copy.is_ok_and(|copy| copy.encoded_len() >= message.encoded_len());
    row.binary(text.as_bytes());
    Ok(())
}

fn write_value(value: &Value, kind: &Kind, field: &RowField, row: &mut RowWriter) -> Result<(), String> {
    match value {
        Value::Bool(value) => row.fixed([u8::from(*value)]),
        Value::I32(number) => row.fixed(number.to_le_bytes()),
        Value::I64(number) => row.fixed(number.to_le_bytes()),
        Value::U32(number) => row.fixed(i64::from(*number).to_le_bytes()),
        Value::U64(number) => row.fixed(i128::from(*number).to_le_bytes()),
        Value::F32(number) => row.fixed(number.to_le_bytes()),
        Value::F64(number) => row.fixed(number.to_le_bytes()),
        Value::String(text) => row.binary(text.as_bytes()),
        Value::Bytes(bytes) => row.binary(bytes),
        Value::EnumNumber(number) => match kind.as_enum().and_then(|symbols| symbols.get_value(*number)) {
            Some(symbol) => row.binary(symbol.name().as_bytes()),
            None => row.binary(number.to_string().as_bytes()),
        },
        Value::Message(message) => write_message(message, field, row)?,
        Value::List(items) => {
            let position = row.begin_entries();
            row.set_count(position, items.len());
            for item in items {
                write_value(item, kind, &field.children[0], row)?;
            }
        }
        Value::Map(entries) => {
            let position = row.begin_entries();
            row.set_count(position, entries.len());
            let entry = kind.as_message().expect("a map's kind is its entry");
            let (key_kind, value_kind) = (
                entry.map_entry_key_field().kind(),
                entry.map_entry_value_field().kind(),
            );
            // The decoder loses the order, and a row should not depend on a hash seed.
            let mut entries: Vec<_> = entries.iter().collect();
            entries.sort_unstable_by_key(|(key, _)| *key);
            for (key, value) in entries {
                write_value(&key.clone().into(), &key_kind, &field.children[0], row)?;
                write_value(value, &value_kind, &field.children[1], row)?;
            }
        }
    }
    row.check_size()
}
