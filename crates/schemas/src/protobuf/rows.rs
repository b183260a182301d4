//! Converts Protobuf payloads to [rows](crate::rows).

use std::collections::{HashMap, HashSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use prost::Message;
use prost_reflect::prost_types::Timestamp;
use prost_reflect::{
    DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage, Value,
};
use serde_json::json;
use serde_json::value::RawValue;

use super::payload::{fits, to_json};
use super::{ProtobufSchema, similar_names};
use crate::rows::{
    FieldTag, Mapping, Primitive, RowField, RowFormat, RowRequest, RowWriter, SECOND, Shape, TreeBuilder,
    Unfit, VARIABLE_DECIMAL,
};
use crate::{JsonStyle, RegistryError, RegistryErrorCode};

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
fn declared_decimal(field: &FieldDescriptor, mapping: Mapping) -> Option<Primitive> {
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
            .parse::<i32>()
            .ok()
    };
    let precision = param("precision").and_then(|precision| u64::try_from(precision).ok());
    let column = mapping.decimal_type(precision, param("scale")?.into());
    (precision.is_some() || mapping != Mapping::V1).then_some(column)
}

/// Whether a message is Debezium's decimal. Kafka Connect's converter drops the package from its name.
fn is_variable_decimal(message: &MessageDescriptor) -> bool {
    let fields = message
        .fields()
        .map(|field| (field.number(), field.kind(), field.is_list()));
    message.name() == "VariableScaleDecimal" && fields.eq([(1, Kind::Int32, false), (2, Kind::Bytes, false)])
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
            ("confluent.type.Decimal", 3, _) => {
                declared_decimal(field, tree.mapping).unwrap_or(match tree.mapping {
                    Mapping::V1 => Primitive::String,
                    Mapping::V2 => VARIABLE_DECIMAL,
                })
            }
            _ if tree.mapping != Mapping::V1 && is_variable_decimal(message) => VARIABLE_DECIMAL,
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

/// Adds the names of a message and of those within it. Returns whether it is new.
fn visit(root: &MessageDescriptor, seen: &mut HashSet<String>) -> bool {
    let (before, mut pending) = (seen.len(), vec![root.clone()]);
    while let Some(message) = pending.pop() {
        if seen.insert(message.full_name().to_owned()) {
            pending.extend(
                message
                    .fields()
                    .filter_map(|field| field.kind().as_message().cloned()),
            );
        }
    }
    seen.len() > before
}

impl ProtobufSchema {
    /// The top-level message that contains all others. It may only be a wrapper, such as a list of the first message, so it
    /// replaces that one only if it fits the `sample`.
    fn outermost_message(&self, sample: &[u8]) -> Option<MessageDescriptor> {
        // Only the last message that those before it do not contain can contain all.
        let (mut seen, mut within) = (HashSet::new(), HashSet::new());
        let found = self
            .file
            .messages()
            .filter(|message| visit(message, &mut seen))
            .last()?;
        visit(&found, &mut within);
        let is_plausible = self.file.messages().next()? == found
            || (!sample.is_empty()
                && fits(&found, sample)
                && DynamicMessage::decode(found.clone(), sample).is_ok());
        (within == seen && is_plausible).then_some(found)
    }

    /// Converts payloads. Without indexes, another message often reads them without an error, but into the wrong fields.
    pub(crate) fn rows(&self, request: &RowRequest, data: &[u8]) -> Result<Vec<u8>, RegistryError> {
        let options = &request.options;
        // No message starts with a zero. Such a payload has a schema id and indexes, and need not wait for a name.
        let bodies = request.bodies(data).filter(|body| !body.starts_with(&[0]));
        let sample = bodies.max_by_key(|body| body.len());
        let outermost = || self.outermost_message(sample.unwrap_or_default());
        let takes_first = !options.is_framed && options.message.is_none() && options.mapping == Mapping::V1;
        let unframed = (!options.is_framed).then(|| {
            if takes_first || options.message.is_some() {
                return self.message_named(options.message.as_deref());
            }
            let known = options
                .known_message
                .as_deref()
                .and_then(|name| self.message_named(Some(name)).ok());
            known
                .or_else(outermost)
                .ok_or_else(|| "the schema does not show which one they have".to_owned())
        });
        if let (Some(Err(reason)), Some(_), false) = (&unframed, sample, takes_first) {
            return Err(RegistryErrorCode::StoreFailure.error(format!(
                "the Protobuf message of the values is unknown, because {reason}. Set the topic's ottla.iceberg.mode to \
                 value_schema_latest:protobuf_name=MESSAGE"
            )));
        }
        let rows = MessageRows {
            schema: self,
            unframed,
            differs_in_v2: takes_first
                && outermost().is_some_and(|outer| Some(outer) != self.file.messages().next()),
        };
        Ok(request.execute(&rows, data))
    }
}

struct MessageRows<'a> {
    schema: &'a ProtobufSchema,
    /// The message of all payloads, unless they have indexes.
    unframed: Option<Result<MessageDescriptor, String>>,
    /// Whether [`Mapping::V2`] would choose another one.
    differs_in_v2: bool,
}

impl RowFormat for MessageRows<'_> {
    type Root = MessageDescriptor;

    fn root_of(&self, body: &mut &[u8]) -> Result<MessageDescriptor, String> {
        self.unframed.clone().unwrap_or_else(|| {
            let message = self.schema.message_of(body);
            message.ok_or_else(|| "its message indexes name no message of the schema".to_owned())
        })
    }

    fn tree(&self, root: &MessageDescriptor, mapping: Mapping) -> Result<(RowField, bool), String> {
        let mut tree = TreeBuilder::build(mapping, |tree| message_type(root, tree))?;
        for field in &mut tree.children {
            field.differs_in_v2 = self.differs_in_v2;
        }
        Ok((tree, true))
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
    let (value, scale) = match descriptor.name() {
        "Decimal" => (message.get_field_by_number(1), integer(message, 3)),
        "VariableScaleDecimal" => (message.get_field_by_number(2), integer(message, 1)),
        _ => {
            row.time(nanoseconds(message, field.shape), field.shape);
            return Ok(());
        }
    };
    match value.as_deref().and_then(Value::as_bytes).zip(scale) {
        Some((bytes, scale)) => row.decimal(bytes, scale, field.shape),
        None => row.unfit(Unfit::Number),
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
        Shape::Primitive(Primitive::Time | Primitive::String) => {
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
