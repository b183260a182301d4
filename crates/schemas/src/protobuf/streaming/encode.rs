//! Encodes JSON while it is parsed.

use std::fmt;
use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use prost::encoding::{WireType, encode_key, encode_varint};
use prost_reflect::{Kind, MessageDescriptor};
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::Value;

use super::{Content, FieldPlan, FieldShape, MAX_DEPTH, MessagePlans};
use crate::payload::write_zigzag;
use crate::protobuf::payload::encode_message;
use crate::streaming::{NextKey, give_up, put_in_order};

impl MessagePlans {
    /// Appends the message and returns true, or else leaves `out` unchanged.
    pub(in crate::protobuf) fn encode(
        &self,
        message: &MessageDescriptor,
        text: &str,
        out: &mut Vec<u8>,
    ) -> bool {
        let Some(&position) = self.positions.get(message.full_name()) else {
            return false;
        };
        let (start, mut parser) = (out.len(), serde_json::Deserializer::from_str(text));
        let encoder = StreamingEncoder {
            plans: self,
            out,
            depth: 0,
        };
        let fits = parser.deserialize_map(NextMessage { encoder, position }).is_ok() && parser.end().is_ok();
        if !fits {
            out.truncate(start);
        }
        fits
    }
}

struct StreamingEncoder<'a> {
    plans: &'a MessagePlans,
    out: &'a mut Vec<u8>,
    depth: usize,
}

impl StreamingEncoder<'_> {
    fn nested(&mut self, levels: usize) -> StreamingEncoder<'_> {
        StreamingEncoder {
            plans: self.plans,
            out: self.out,
            depth: self.depth + levels,
        }
    }

    fn with_length(&mut self, bytes: &[u8]) {
        encode_varint(bytes.len() as u64, self.out);
        self.out.extend_from_slice(bytes);
    }

    /// Inserts the length of the bytes from `start` on before them.
    fn insert_length(&mut self, start: usize) {
        let end = self.out.len();
        encode_varint((end - start) as u64, self.out);
        let length_bytes = self.out.len() - end;
        self.out[start..].rotate_right(length_bytes);
    }

    fn integer(&mut self, kind: &Kind, number: i128) -> Option<()> {
        let out = &mut *self.out;
        match kind {
            Kind::Int32 => encode_varint(i32::try_from(number).ok()? as u64, out),
            Kind::Int64 => encode_varint(i64::try_from(number).ok()? as u64, out),
            Kind::Uint32 => encode_varint(u32::try_from(number).ok()?.into(), out),
            Kind::Uint64 => encode_varint(u64::try_from(number).ok()?, out),
            Kind::Sint32 => write_zigzag(out, i32::try_from(number).ok()?.into()),
            Kind::Sint64 => write_zigzag(out, i64::try_from(number).ok()?),
            Kind::Fixed32 => out.extend(u32::try_from(number).ok()?.to_le_bytes()),
            Kind::Fixed64 => out.extend(u64::try_from(number).ok()?.to_le_bytes()),
            Kind::Sfixed32 => out.extend(i32::try_from(number).ok()?.to_le_bytes()),
            Kind::Sfixed64 => out.extend(i64::try_from(number).ok()?.to_le_bytes()),
            Kind::Float => out.extend((number as f32).to_le_bytes()),
            Kind::Double => out.extend((number as f64).to_le_bytes()),
            _ => return None,
        }
        Some(())
    }

    fn fraction(&mut self, kind: &Kind, number: f64) -> Option<()> {
        match kind {
            // The tree decides whether a negative zero is a default value.
            _ if number.is_sign_negative() && number as f32 == 0.0 => return None,
            Kind::Float if number.abs() <= f32::MAX.into() => self.out.extend((number as f32).to_le_bytes()),
            Kind::Double => self.out.extend(number.to_le_bytes()),
            _ => return None,
        }
        Some(())
    }

    fn text(&mut self, kind: &Kind, text: &str) -> Option<()> {
        match kind {
            Kind::String => self.with_length(text.as_bytes()),
            Kind::Bytes => self.with_length(&BASE64.decode(text).ok()?),
            Kind::Enum(values) => encode_varint(values.get_value_by_name(text)?.number() as u64, self.out),
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => {
                self.integer(kind, text.parse::<i64>().ok()?.into())?;
            }
            Kind::Uint64 | Kind::Fixed64 => self.integer(kind, text.parse::<u64>().ok()?.into())?,
            _ => return None,
        }
        Some(())
    }
}

/// The members of a message.
struct NextMessage<'a> {
    encoder: StreamingEncoder<'a>,
    position: usize,
}

impl<'de> Visitor<'de> for NextMessage<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a message")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        let Self {
            mut encoder,
            position,
        } = self;
        let fields = &encoder.plans.messages[position];
        if encoder.depth > MAX_DEPTH {
            return Err(give_up());
        }
        // Each field is appended when it comes, and moved to its place at the end.
        let mut written: Vec<Option<Range<usize>>> = vec![None; fields.len()];
        let (start, mut expected, mut oneofs) = (encoder.out.len(), 0, 0);
        let is_named = |field: &FieldPlan, key: &str| field.keys.iter().any(|own| own == key);
        while let Some(at) = members.next_key_seed(NextKey {
            fields,
            expected,
            is_named,
        })? {
            let (field, from) = (&fields[at], encoder.out.len());
            members.next_value_seed(NextValue {
                encoder: encoder.nested(0),
                field,
                is_element: false,
            })?;
            let range = from..encoder.out.len();
            let claims_twice = !range.is_empty() && field.claim_oneof(&mut oneofs).is_none();
            if claims_twice || written[at].replace(range).is_some() {
                return Err(give_up());
            }
            expected = at + 1;
        }
        let is_missing = |(field, range): (&FieldPlan, &Option<Range<usize>>)| {
            field.shape == FieldShape::Required && range.as_ref().is_none_or(Range::is_empty)
        };
        if fields.iter().zip(&written).any(is_missing) {
            return Err(give_up());
        }
        put_in_order(encoder.out, start, &written);
        Ok(())
    }
}

/// The value of a field, or one element of its list.
struct NextValue<'a> {
    encoder: StreamingEncoder<'a>,
    field: &'a FieldPlan,
    is_element: bool,
}

impl NextValue<'_> {
    /// Writes the key, and what `write` appends. A zero value is omitted if its absence means the same.
    fn with_key<E: Error>(
        mut self,
        write: impl FnOnce(&mut StreamingEncoder<'_>, &Kind) -> Option<()>,
    ) -> Result<(), E> {
        let (field, start) = (self.field, self.encoder.out.len());
        match field.shape {
            FieldShape::List { .. } if !self.is_element => return Err(give_up()),
            FieldShape::List { is_packed: true } => {}
            _ => encode_key(field.number, field.kind.wire_type(), self.encoder.out),
        }
        let after_key = self.encoder.out.len();
        write(&mut self.encoder, &field.kind).ok_or_else(give_up::<E>)?;
        if field.shape == FieldShape::Implicit && self.encoder.out[after_key..].iter().all(|&byte| byte == 0)
        {
            self.encoder.out.truncate(start);
        }
        Ok(())
    }

    /// Writes a scalar with `write`, unless the field has a well-known message, which the library encodes from `json`.
    fn scalar<E: Error>(
        self,
        json: impl FnOnce() -> Option<Value>,
        write: impl FnOnce(&mut StreamingEncoder<'_>, &Kind) -> Option<()>,
    ) -> Result<(), E> {
        let content = self.field.content;
        self.with_key(|encoder, kind| match (content, kind) {
            (Content::WellKnown, Kind::Message(inner)) => {
                encoder.with_length(&encode_message(inner.clone(), json()?, "").ok()?);
                Some(())
            }
            _ => write(encoder, kind),
        })
    }
}

impl<'de> DeserializeSeed<'de> for NextValue<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        if self.field.content == Content::Other {
            return Err(give_up());
        }
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for NextValue<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("the value of a field")
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        if self.is_element { Err(give_up()) } else { Ok(()) }
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<(), E> {
        self.scalar(
            || Some(value.into()),
            |encoder, kind| matches!(kind, Kind::Bool).then(|| encoder.out.push(value.into())),
        )
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<(), E> {
        self.scalar(
            || Some(number.into()),
            |encoder, kind| encoder.integer(kind, number.into()),
        )
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<(), E> {
        self.scalar(
            || Some(number.into()),
            |encoder, kind| encoder.integer(kind, number.into()),
        )
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<(), E> {
        // Only the whole text shows whether a wrapped integer was rounded.
        self.scalar(|| None, |encoder, kind| encoder.fraction(kind, number))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<(), E> {
        self.scalar(|| Some(text.into()), |encoder, kind| encoder.text(kind, text))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let Self {
            mut encoder,
            field,
            is_element,
        } = self;
        let (FieldShape::List { is_packed }, false) = (field.shape, is_element) else {
            return Err(give_up());
        };
        let start = encoder.out.len();
        if is_packed {
            encode_key(field.number, WireType::LengthDelimited, encoder.out);
        }
        let after_key = encoder.out.len();
        while let Some(()) = items.next_element_seed(NextValue {
            encoder: encoder.nested(0),
            field,
            is_element: true,
        })? {}
        if encoder.out.len() == after_key {
            encoder.out.truncate(start);
        } else if is_packed {
            encoder.insert_length(after_key);
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, members: A) -> Result<(), A::Error> {
        let Content::Message(position) = self.field.content else {
            return Err(give_up());
        };
        self.with_key(|encoder, _| {
            let start = encoder.out.len();
            let message = NextMessage {
                encoder: encoder.nested(1),
                position,
            };
            message.visit_map(members).ok()?;
            encoder.insert_length(start);
            Some(())
        })
    }
}
