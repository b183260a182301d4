//! Converts between Protobuf payloads and the standard JSON mapping.
//!
//! A payload starts with the path of its message within the file: a count and that many indexes. A count of zero means the
//! first message.

use std::io::{self, Write};

use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, skip_field};
use prost_reflect::{Cardinality, DynamicMessage, MessageDescriptor, ReflectMessage, SerializeOptions};
use serde_json::Value;
use serde_json::ser::{CompactFormatter, Formatter, Serializer};

use super::{ProtobufSchema, exact_json, similar_names};
use crate::JsonStyle;
use crate::json::{Outline, parse_unambiguous};
use crate::limits::{JSON_DEPTH, PROTOBUF_DEPTH, decoded_bytes};
use crate::payload::{read_zigzag, write_zigzag};

/// A buffer of limited size.
struct LimitedJson {
    json: Vec<u8>,
    limit: usize,
}

impl Write for LimitedJson {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.json.len() + bytes.len() > self.limit {
            return Err(io::Error::other(format!("its JSON exceeds {} bytes", self.limit)));
        }
        self.json.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A compact formatter of limited depth. Each `Any` is decoded separately, so prost's own limit does not cover them.
struct DepthLimitedFormatter(usize);

impl Formatter for DepthLimitedFormatter {
    fn write_f32<W: ?Sized + Write>(&mut self, writer: &mut W, value: f32) -> io::Result<()> {
        // The shortest text of the largest float is a larger number, which the JSON mapping would not read back.
        if value.abs() >= f32::MAX {
            return CompactFormatter.write_f64(writer, value.into());
        }
        CompactFormatter.write_f32(writer, value)
    }

    fn begin_object<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0 += 1;
        if self.0 > JSON_DEPTH / 2 {
            return Err(io::Error::other(format!(
                "its messages are nested more than {} levels deep",
                JSON_DEPTH / 2
            )));
        }
        writer.write_all(b"{")
    }

    fn end_object<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0 -= 1;
        writer.write_all(b"}")
    }
}

/// Fails if a `required` field is missing at any depth. Other libraries refuse to read such a message.
fn check_required(message: &DynamicMessage) -> Result<(), String> {
    for field in message.descriptor().fields() {
        if field.cardinality() == Cardinality::Required && !message.has_field(&field) {
            return Err(format!("the required field {} is missing", field.full_name()));
        }
    }
    let extensions = message.extensions().map(|(_, value)| value);
    for value in message.fields().map(|(_, value)| value).chain(extensions) {
        let items = value.as_list().unwrap_or_else(|| std::slice::from_ref(value));
        let entries = value.as_map().into_iter().flatten().map(|(_, entry)| entry);
        items
            .iter()
            .chain(entries)
            .filter_map(prost_reflect::Value::as_message)
            .try_for_each(check_required)?;
    }
    Ok(())
}

/// The JSON of a message, if it has at most `limit` bytes.
pub(super) fn to_json(message: &DynamicMessage, style: JsonStyle, limit: usize) -> Result<String, String> {
    let options = SerializeOptions::new()
        .skip_default_fields(false)
        .use_proto_field_name(style == JsonStyle::Readable)
        .stringify_64_bit_integers(style == JsonStyle::Standard);
    let mut serializer = Serializer::with_formatter(
        LimitedJson {
            json: Vec::new(),
            limit,
        },
        DepthLimitedFormatter(0),
    );
    message
        .serialize_with_options(&mut serializer, &options)
        .map_err(|error| error.to_string())?;
    Ok(similar_names::restore(
        String::from_utf8(serializer.into_inner().json).expect("JSON is UTF-8"),
    ))
}

fn from_json(descriptor: MessageDescriptor, value: Value) -> Result<DynamicMessage, String> {
    let name = descriptor.full_name().to_owned();
    let message =
        DynamicMessage::deserialize(descriptor, value).map_err(|error| format!("{name}: {error}"))?;
    check_required(&message).map_err(similar_names::restore)?;
    Ok(message)
}

/// Fails if encoding `json`, the decoded form of a message, would lose data.
fn check_copy(descriptor: MessageDescriptor, body: &[u8], json: Value) -> Result<(), String> {
    let original = DynamicMessage::decode(descriptor.clone(), body).map_err(|error| error.to_string())?;
    // Sizes do not depend on the order of map entries, and they cover the contents of an `Any`.
    if from_json(descriptor, json)?.encoded_len() < original.encoded_len() {
        return Err("it has fields that the schema lacks".to_owned());
    }
    Ok(())
}

pub(super) fn encode_message(
    descriptor: MessageDescriptor,
    value: Value,
    text: &str,
) -> Result<Vec<u8>, String> {
    exact_json::check(&descriptor, &value, &crate::json::rounded_numbers(text))?;
    Ok(from_json(descriptor, value)?.encode_to_vec())
}

/// Whether the message declares each top-level field of `data`, with that wire type. It decodes no values, because
/// schema validation calls it on the produce path.
pub(super) fn fits(message: &MessageDescriptor, mut data: &[u8]) -> bool {
    while !data.is_empty() {
        let Ok((number, wire_type)) = decode_key(&mut data) else {
            return false;
        };
        let is_declared = message.get_field(number).is_some_and(|field| match wire_type {
            WireType::StartGroup => field.is_group(),
            WireType::LengthDelimited if field.is_list() => true,
            _ => field.kind().wire_type() == wire_type,
        });
        if !is_declared || skip_field(wire_type, number, &mut data, DecodeContext::default()).is_err() {
            return false;
        }
    }
    true
}

impl ProtobufSchema {
    /// The nested messages that have an index. As in Java, they are those that the text spells out.
    fn indexed_children(&self, parent: &MessageDescriptor) -> impl Iterator<Item = MessageDescriptor> {
        parent
            .child_messages()
            .filter(|nested| !self.implicit_entries.contains(nested.full_name()))
    }

    /// Fails if encoding `json`, the decoded form of `body`, would lose data.
    pub(crate) fn check_copy(&self, mut body: &[u8], json: Value) -> Result<(), String> {
        let descriptor = self
            .message_of(&mut body)
            .ok_or("its message indexes name no message of the schema")?;
        check_copy(descriptor, body, json)
    }

    /// Reads the message indexes from the start of `body`.
    ///
    /// Go's and Python's serializers count the entries of `map<,>` fields, and Java's does not. Where the indexes can
    /// therefore name two messages, Java's reading applies unless the data fits only the other.
    pub(super) fn message_of(&self, body: &mut &[u8]) -> Option<MessageDescriptor> {
        let mut rest = *body;
        let counted = self.follow_indexes(&mut rest, true);
        let Some(skipped) = self.follow_indexes(body, false) else {
            *body = rest;
            return counted;
        };
        match counted {
            Some(counted) if counted != skipped && !fits(&skipped, rest) && fits(&counted, rest) => {
                Some(counted)
            }
            _ => Some(skipped),
        }
    }

    fn follow_indexes(&self, body: &mut &[u8], counts_all_entries: bool) -> Option<MessageDescriptor> {
        let count = usize::try_from(read_zigzag(body)?)
            .ok()
            .filter(|&count| count <= PROTOBUF_DEPTH)?;
        let mut index = || usize::try_from(read_zigzag(body)?).ok();
        let mut message = self.messages.get(if count == 0 { 0 } else { index()? })?.clone();
        for _ in 1..count {
            let index = index()?;
            let is_message = |nested: &MessageDescriptor| !nested.is_map_entry();
            // An index that is invalid for the text comes from a client that counts all map entries, or none.
            let nested = self
                .indexed_children(&message)
                .nth(index)
                .filter(|nested| !counts_all_entries && is_message(nested))
                .or_else(|| message.child_messages().nth(index).filter(is_message))
                .or_else(|| message.child_messages().filter(is_message).nth(index));
            message = nested?;
        }
        Some(message)
    }

    /// Whether the message indexes in `body` can name two messages, so that its data decides.
    pub(crate) fn is_ambiguous(&self, body: &[u8]) -> bool {
        let [counted, skipped] = [true, false].map(|counts| self.follow_indexes(&mut &*body, counts));
        counted
            .zip(skipped)
            .is_some_and(|(counted, skipped)| counted != skipped)
    }

    pub(crate) fn message_name(&self, mut body: &[u8]) -> Option<String> {
        Some(self.message_of(&mut body)?.full_name().to_owned())
    }

    pub(crate) fn decode(&self, mut body: &[u8], style: JsonStyle) -> Result<String, String> {
        let descriptor = self
            .message_of(&mut body)
            .ok_or("its message indexes name no message of the schema")?;
        if let Some(json) = self.plans().decode(&descriptor, body, style, None) {
            return Ok(json);
        }
        let message = DynamicMessage::decode(descriptor, body).map_err(|error| error.to_string())?;
        to_json(&message, style, decoded_bytes(body.len()))
    }

    /// The readable JSON of the top-level fields with these names, if that is cheaper than [`Self::decode`].
    pub(crate) fn excerpt(&self, mut body: &[u8], names: &[String]) -> Option<String> {
        let descriptor = self.message_of(&mut body)?;
        self.plans()
            .decode(&descriptor, body, JsonStyle::Readable, Some(names))
    }

    /// The message with this name, or else the first one.
    pub(super) fn message_named(&self, name: Option<&str>) -> Result<MessageDescriptor, String> {
        Ok(match name {
            None => self.messages.first().ok_or("the schema has no message")?.clone(),
            Some(name) => {
                let names = [format!("{}.{name}", self.file.package_name()), name.to_owned()];
                let found = names
                    .iter()
                    .find_map(|name| self.file.parent_pool().get_message_by_name(name));
                let found = found.filter(|message| message.parent_file() == self.file);
                found.ok_or_else(|| format!("the schema has no message {name:?}"))?
            }
        })
    }

    /// The full name and the JSON of a message without indexes.
    pub(crate) fn decode_unframed(
        &self,
        name: Option<&str>,
        body: &[u8],
        is_lossless: bool,
    ) -> Result<(String, String), String> {
        let descriptor = self.message_named(name)?;
        let full_name = descriptor.full_name().to_owned();
        let from_tree = || {
            let message =
                DynamicMessage::decode(descriptor.clone(), body).map_err(|error| error.to_string())?;
            // Much other data is valid Protobuf too, and would be shown as a message with default values.
            if message.unknown_fields().next().is_some() && message.fields().next().is_none() {
                return Err(format!("it has none of the fields of {full_name}"));
            }
            to_json(&message, JsonStyle::Readable, decoded_bytes(body.len()))
        };
        let streamed = self.plans().decode(&descriptor, body, JsonStyle::Readable, None);
        let json = streamed.map_or_else(from_tree, Ok)?;
        if is_lossless {
            check_copy(descriptor, body, crate::json::parse(&json)?)?;
        }
        Ok((full_name, json))
    }

    fn encode_body(
        &self,
        descriptor: MessageDescriptor,
        text: &str,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        if !self.plans().encode(&descriptor, text, out) {
            out.extend(encode_message(
                descriptor,
                parse_unambiguous(text, Outline::of(text))?,
                text,
            )?);
        }
        Ok(())
    }

    pub(crate) fn encode_unframed(&self, name: Option<&str>, text: &str) -> Result<Vec<u8>, String> {
        let mut payload = Vec::with_capacity(text.len());
        self.encode_body(self.message_named(name)?, text, &mut payload)?;
        Ok(payload)
    }

    pub(crate) fn encode(&self, name: Option<&str>, text: &str, out: &mut Vec<u8>) -> Result<(), String> {
        let descriptor = self.message_named(name)?;
        let lineage = std::iter::successors(Some(descriptor.clone()), MessageDescriptor::parent_message);
        let indexes = lineage.map(|message| match message.parent_message() {
            Some(parent) => self
                .indexed_children(&parent)
                .position(|nested| nested == message),
            None => self.messages.iter().position(|other| *other == message),
        });
        let mut indexes = indexes
            .collect::<Option<Vec<_>>>()
            .ok_or("a map entry cannot be a record")?;
        indexes.reverse();
        let indexes = if indexes == [0] { &[] } else { &indexes[..] };
        write_zigzag(out, indexes.len() as i64);
        for &index in indexes {
            write_zigzag(out, index as i64);
        }
        self.encode_body(descriptor, text, out)
    }
}
