//! Converts Protobuf payloads to [rows](crate::rows).

use std::collections::HashMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use prost::Message;
use prost_reflect::prost_types::Timestamp;
use prost_reflect::{
    DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage, Value,
};
use serde_json::json;
use serde_json::value::RawValue;

use super::payload::to_json;
use super::{ProtobufSchema, similar_names};
use crate::JsonStyle;
use crate::rows::{
    FieldTag, Primitive, RowField, RowFormat, RowWriter, SECOND, Shape, TreeBuilder, decimal_type,
};

/// A message is identified by its full name.
type MessageTree = TreeBuilder<String>;

/// The name of a message within `google.protobuf`.
pub(super) fn well_known_name(message: &MessageDescriptor) -> Option<&str> {
    message.full_name().strip_prefix("google.protobuf.")
}

/// The field of a message such as `Int64Value`, which only makes a scalar optional.
pub(super) fn wrapped_field(message: &MessageDescriptor) -> Option<FieldDescriptor> {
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
    tree.nested(Shape::Struct, Some(message.full_name().to_owned()), |tree| {
        let members = message.fields().map(|field| {
            let tag = FieldTag {
                message: message.full_name().to_owned(),
                number: Some(field.number()),
            };
            let member = field_type(&field, tree)?;
            let name = similar_names::restore(field.name().to_owned());
            tree.member(member, &name, &[""; 0], tag)
        });
        members.collect()
    })
}

fn field_type(field: &FieldDescriptor, tree: &mut MessageTree) -> Result<RowField, String> {
    match field.kind() {
        Kind::Message(entry) if field.is_map() => tree.nested(Shape::Map, None, |tree| {
            let parts = [entry.map_entry_key_field(), entry.map_entry_value_field()];
            parts
                .iter()
                .map(|part| single_type(&part.kind(), field, tree))
                .collect()
        }),
        kind if field.is_list() => tree.nested(Shape::List, None, |tree| {
            Ok(vec![single_type(&kind, field, tree)?])
        }),
        kind => single_type(&kind, field, tree),
    }
}

/// The column that the `field_meta` option of a `confluent.type.Decimal` describes.
fn declared_decimal(field: &FieldDescriptor) -> Option<Primitive> {
    let options = field.options();
    let (_, meta) = options
        .extensions()
        .find(|(option, _)| option.full_name() == "confluent.field_meta")?;
    let params = meta.as_message()?.get_field_by_name("params")?;
    let param = |name: &str| {
        params
            .as_map()?
            .get(&MapKey::String(name.to_owned()))?
            .as_str()?
            .parse::<u64>()
            .ok()
    };
    decimal_type(param("precision")?, param("scale")?)
}

fn single_type(kind: &Kind, field: &FieldDescriptor, tree: &mut MessageTree) -> Result<RowField, String> {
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
        Kind::Message(message) => match (
            message.full_name(),
            message.fields().len(),
            wrapped_field(message),
        ) {
            (_, _, Some(wrapped)) => return single_type(&wrapped.kind(), field, tree),
            ("google.protobuf.Timestamp", 2, _) => Primitive::TimestampTz,
            ("google.type.Date", 3, _) => Primitive::Date,
            ("google.type.TimeOfDay", 4, _) => Primitive::Time,
            ("confluent.type.Decimal", 3, _) => declared_decimal(field).unwrap_or(Primitive::String),
            _ if matches!(
                well_known_name(message),
                Some("Any" | "Struct" | "Value" | "ListValue")
            ) =>
            {
                Primitive::Json
            }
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
        Ok((TreeBuilder::build(|tree| message_type(root, tree))?, true))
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
        let text = json_text(message, row);
        row.text_or_unfit(text.as_deref());
        return Ok(());
    }
    row.is_partial |= message.unknown_fields().next().is_some() || message.extensions().next().is_some();
    if field.shape == Shape::Struct {
        row.begin_struct();
        for (source, member) in descriptor.fields().zip(&field.children) {
            if source.supports_presence() && !message.has_field(&source) {
                row.null();
            } else if member.shape == Shape::Primitive(Primitive::Json)
                && (source.is_list() || source.is_map())
            {
                // Only a message has a JSON form.
                let mut holder = DynamicMessage::new(descriptor.clone());
                holder.set_field(&source, message.get_field(&source).into_owned());
                let text = json_text(&holder, row).unwrap_or_default();
                let members: HashMap<&str, &RawValue> = serde_json::from_str(&text).unwrap_or_default();
                row.text_or_unfit(members.get(member.name.as_str()).copied().map(RawValue::get));
                row.check_size()?;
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
    if let Shape::Primitive(Primitive::Decimal { .. } | Primitive::String) = field.shape {
        let value = message.get_field_by_number(1);
        match value
            .as_deref()
            .and_then(Value::as_bytes)
            .zip(integer(message, 3))
        {
            Some((bytes, scale)) => row.decimal(bytes, scale, field.shape),
            None => row.unfit(),
        }
    } else {
        row.time(nanoseconds(message, field.shape), field.shape);
    }
    Ok(())
}

fn integer(message: &DynamicMessage, number: u32) -> Option<i64> {
    let value = message.get_field_by_number(number)?;
    value.as_i64().or_else(|| value.as_i32().map(i64::from))
}

/// The value of a `Date`, a `TimeOfDay` or a `Timestamp`, if it is valid. A date may lack its year, month or day.
fn nanoseconds(message: &DynamicMessage, shape: Shape) -> Option<i128> {
    let part = |number, end: i128| {
        integer(message, number)
            .map(i128::from)
            .filter(|part| (0..end).contains(part))
    };
    Some(match shape {
        Shape::Primitive(Primitive::Date) => {
            let year = integer(message, 1).filter(|&year| year > 0)?;
            let midnight = Timestamp::date(year, part(2, 13)? as u8, part(3, 32)? as u8).ok()?;
            i128::from(midnight.seconds) * SECOND
        }
        Shape::Primitive(Primitive::Time) => {
            (part(1, 24)? * 3600 + part(2, 60)? * 60 + part(3, 60)?) * SECOND + part(4, SECOND)?
        }
        _ => i128::from(integer(message, 1)?) * SECOND + part(2, SECOND)?,
    })
}

/// The JSON of a message, if it has one. The row becomes partial if that lacks some of the data.
fn json_text(message: &DynamicMessage, row: &mut RowWriter) -> Option<String> {
    let descriptor = message.descriptor();
    let text = match to_json(message, JsonStyle::Readable, row.limit) {
        Ok(text) => text,
        // The schema need not import the type that an `Any` holds.
        Err(_) => {
            let (url, value) = (message.get_field_by_number(1), message.get_field_by_number(2));
            match (well_known_name(&descriptor), url.as_deref(), value.as_deref()) {
                (Some("Any"), Some(Value::String(url)), Some(Value::Bytes(value))) => {
                    json!({"@type": url, "value": BASE64.encode(value)}).to_string()
                }
                _ => return None,
            }
        }
    };
    // The size covers unknown fields at any depth, also within an `Any`.
    let copy = DynamicMessage::deserialize(descriptor, &mut serde_json::Deserializer::from_str(&text));
    row.is_partial |= !copy.is_ok_and(|copy| copy.encoded_len() >= message.encoded_len());
    Some(text)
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
