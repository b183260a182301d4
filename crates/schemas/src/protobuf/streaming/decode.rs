//! Writes the JSON of a message whose fields are in ascending order, as every serializer writes them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor};
use serde::Serialize;

use super::{Content, FieldPlan, FieldShape, MAX_DEPTH, MessagePlans};
use crate::JsonStyle;
use crate::limits::decoded_bytes;
use crate::payload::read_zigzag;
use crate::protobuf::payload::to_json;

impl MessagePlans {
    /// The JSON of a message, unless it needs the tree. With `only`, it has just the top-level fields with those names.
    pub(in crate::protobuf) fn decode(
        &self,
        message: &MessageDescriptor,
        body: &[u8],
        style: JsonStyle,
        only: Option<&[String]>,
    ) -> Option<String> {
        let mut decoder = StreamingDecoder {
            plans: self,
            style,
            json: Vec::with_capacity(128 + 2 * body.len()),
            limit: decoded_bytes(body.len()),
        };
        decoder.message(*self.positions.get(message.full_name())?, body, only, 0)?;
        String::from_utf8(decoder.json).ok()
    }
}

struct StreamingDecoder<'a> {
    plans: &'a MessagePlans,
    style: JsonStyle,
    json: Vec<u8>,
    /// The most bytes of JSON.
    limit: usize,
}

/// Takes the next key from `body`, if it is that of `field`.
fn take_key(field: &FieldPlan, body: &mut &[u8]) -> Option<WireType> {
    let mut rest = *body;
    if rest.is_empty() {
        return None;
    }
    let (_, wire_type) = decode_key(&mut rest)
        .ok()
        .filter(|&(number, _)| number == field.number)?;
    *body = rest;
    Some(wire_type)
}

fn take_delimited<'a>(body: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(decode_varint(body).ok()?).ok()?;
    body.split_off(..length)
}

fn take_array<const N: usize>(body: &mut &[u8]) -> Option<[u8; N]> {
    body.split_off(..N)?.try_into().ok()
}

impl StreamingDecoder<'_> {
    fn write(&mut self, value: impl Serialize) {
        serde_json::to_writer(&mut self.json, &value).expect("writing to memory does not fail");
    }

    fn write_wide(&mut self, number: impl Serialize) {
        let quote = (self.style == JsonStyle::Standard).then_some(b'"');
        self.json.extend(quote);
        self.write(number);
        self.json.extend(quote);
    }

    /// Replaces the comma after the last member, if any, with the closing bracket.
    fn close(&mut self, bracket: u8) -> Option<()> {
        self.json.pop_if(|last| *last == b',');
        self.json.push(bracket);
        (self.json.len() <= self.limit).then_some(())
    }

    fn message(
        &mut self,
        position: usize,
        mut body: &[u8],
        only: Option<&[String]>,
        depth: usize,
    ) -> Option<()> {
        if depth > MAX_DEPTH {
            return None;
        }
        self.json.push(b'{');
        let mut oneofs = 0;
        for field in &self.plans.messages[position] {
            let (start, key) = (self.json.len(), take_key(field, &mut body));
            if key.is_some() {
                field.claim_oneof(&mut oneofs)?;
            } else if matches!(field.shape, FieldShape::Optional | FieldShape::Required) {
                continue;
            }
            let is_wanted = only.is_none_or(|names| names.contains(&field.name));
            if !is_wanted
                && key == Some(WireType::LengthDelimited)
                && matches!((&field.kind, field.shape), (Kind::String, FieldShape::Implicit))
            {
                str::from_utf8(take_delimited(&mut body)?).ok()?;
                continue;
            }
            let prefix = &field.prefixes[usize::from(self.style == JsonStyle::Standard)];
            self.json.extend_from_slice(prefix.as_bytes());
            match (field.shape, key) {
                (FieldShape::List { .. }, _) => self.list(field, key, &mut body, depth)?,
                (FieldShape::Map, None) => self.json.extend_from_slice(b"{}"),
                (_, Some(wire_type)) if wire_type == field.kind.wire_type() => {
                    self.value(field, &mut body, depth)?;
                }
                (_, Some(_)) => return None,
                // Zero bytes are the zero value of every scalar type.
                (_, None) => self.value(field, &mut &[0; 8][..], depth)?,
            }
            self.json.push(b',');
            if !is_wanted {
                self.json.truncate(start);
            }
        }
        body.is_empty().then_some(())?;
        self.close(b'}')
    }

    /// `key` is that of the first element, or of the first packed ones.
    fn list(
        &mut self,
        field: &FieldPlan,
        mut key: Option<WireType>,
        body: &mut &[u8],
        depth: usize,
    ) -> Option<()> {
        self.json.push(b'[');
        while let Some(wire_type) = key {
            if wire_type == field.kind.wire_type() {
                self.value(field, body, depth)?;
                self.json.push(b',');
            } else {
                let mut packed = take_delimited(body).filter(|_| wire_type == WireType::LengthDelimited)?;
                while !packed.is_empty() {
                    self.value(field, &mut packed, depth)?;
                    self.json.push(b',');
                }
            }
            key = take_key(field, body);
        }
        self.close(b']')
    }

    fn value(&mut self, field: &FieldPlan, body: &mut &[u8], depth: usize) -> Option<()> {
        let varint = |body: &mut &[u8]| decode_varint(body).ok();
        match (field.content, &field.kind) {
            (Content::Other, _) => return None,
            (Content::Message(position), _) => {
                self.message(position, take_delimited(body)?, None, depth + 1)?;
            }
            (_, Kind::Message(inner)) => {
                let message = DynamicMessage::decode(inner.clone(), take_delimited(body)?).ok()?;
                let json = to_json(&message, self.style, self.limit).ok()?;
                self.json.extend_from_slice(json.as_bytes());
            }
            (_, Kind::Bool) => self.write(varint(body)? != 0),
            (_, Kind::Int32) => self.write(varint(body)? as i32),
            (_, Kind::Uint32) => self.write(varint(body)? as u32),
            (_, Kind::Sint32) => self.write(i32::try_from(read_zigzag(body)?).ok()?),
            (_, Kind::Fixed32) => self.write(u32::from_le_bytes(take_array(body)?)),
            (_, Kind::Sfixed32) => self.write(i32::from_le_bytes(take_array(body)?)),
            (_, Kind::Int64) => self.write_wide(varint(body)? as i64),
            (_, Kind::Uint64) => self.write_wide(varint(body)?),
            (_, Kind::Sint64) => self.write_wide(read_zigzag(body)?),
            (_, Kind::Fixed64) => self.write_wide(u64::from_le_bytes(take_array(body)?)),
            (_, Kind::Sfixed64) => self.write_wide(i64::from_le_bytes(take_array(body)?)),
            (_, Kind::Float) => {
                self.write(
                    Some(f32::from_le_bytes(take_array(body)?)).filter(|number| number.abs() < f32::MAX)?,
                );
            }
            (_, Kind::Double) => {
                self.write(Some(f64::from_le_bytes(take_array(body)?)).filter(|number| number.is_finite())?);
            }
            (_, Kind::String) => self.write(str::from_utf8(take_delimited(body)?).ok()?),
            (_, Kind::Bytes) => self.write(BASE64.encode(take_delimited(body)?)),
            (_, Kind::Enum(values)) => {
                let number = varint(body)? as i32;
                match values.get_value(number) {
                    Some(value) => self.write(value.name()),
                    None => self.write(number),
                }
            }
        }
        (self.json.len() <= self.limit).then_some(())
    }
}
