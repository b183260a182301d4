//! The wire encoding of each field type.

use anyhow::{Context, Result};
use bytes::Bytes;
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::guard::schema::{self, FieldType, Nullable};
use crate::wire::WireReader;

/// A message's version, and whether that version has compact lengths and tagged fields.
#[derive(Clone, Copy)]
pub(super) struct Format {
    pub(super) version: i16,
    pub(super) flexible: bool,
}

impl Format {
    pub(super) fn is_between(self, (from, to): (i16, i16)) -> bool {
        (from..=to).contains(&self.version)
    }
}

/// A type that a declared field can have.
pub(super) trait Field: Sized {
    /// Its schema for the guard, which must describe exactly the bytes that [`Field::read`] consumes.
    const TYPE: FieldType;

    /// Passes the encoded value to `out`, piece by piece. Fails only if a length does not fit its prefix.
    fn write(&self, out: &mut impl FnMut(&[u8]), format: Format) -> Result<()>;

    /// Reads a value that the guard has accepted. Arrays are allocated for the count that they claim.
    fn read(reader: &mut Reader<'_>) -> Result<Self>;
}

/// A position in a message. Strings and bytes are read as slices of the message, without copying.
#[derive(Clone)]
pub(super) struct Reader<'a> {
    message: &'a Bytes,
    pub(super) wire: WireReader<'a>,
    pub(super) format: Format,
}

impl<'a> Reader<'a> {
    pub(super) fn new(message: &'a Bytes, format: Format) -> Self {
        Self {
            message,
            wire: WireReader::lenient(message, format.flexible),
            format,
        }
    }

    /// The length of a string, bytes or array; `None` for null.
    fn nullable_length(&mut self, kind: &FieldType) -> Result<Option<usize>> {
        Ok(match kind {
            FieldType::Str(_) => self.wire.string_length()?,
            _ => self.wire.nullable_count()?,
        })
    }

    fn length(&mut self, kind: &FieldType) -> Result<usize> {
        self.nullable_length(kind)?.context("a required field is null")
    }

    fn bytes(&mut self, kind: &FieldType) -> Result<Bytes> {
        let length = self.length(kind)?;
        Ok(self.message.slice_ref(self.wire.take(length)?))
    }
}

/// Writes the length of a string, bytes or array; `None` for null.
fn write_length(
    out: &mut impl FnMut(&[u8]),
    format: Format,
    kind: &FieldType,
    length: Option<usize>,
) -> Result<()> {
    let length = length.map_or(Ok(-1), i32::try_from)?;
    match kind {
        _ if format.flexible => {
            let mut rest = length.cast_unsigned().wrapping_add(1);
            while rest >= 0x80 {
                out(&[rest as u8 | 0x80]);
                rest >>= 7;
            }
            out(&[rest as u8]);
            Ok(())
        }
        FieldType::Str(_) => i16::try_from(length)
            .with_context(|| format!("a string of {length} bytes is too long for this version"))?
            .write(out, format),
        _ => length.write(out, format),
    }
}

macro_rules! integers {
    ($($type:ty),*) => {$(
        impl Field for $type {
            const TYPE: FieldType = FieldType::Fixed(size_of::<Self>());

            fn write(&self, out: &mut impl FnMut(&[u8]), _: Format) -> Result<()> {
                out(&self.to_be_bytes());
                Ok(())
            }

            fn read(reader: &mut Reader<'_>) -> Result<Self> {
                Ok(Self::from_be_bytes(reader.wire.fixed()?))
            }
        }
    )*};
}

integers!(i8, i16, u16, i32, i64);

impl Field for bool {
    const TYPE: FieldType = schema::BOOL;

    fn write(&self, out: &mut impl FnMut(&[u8]), format: Format) -> Result<()> {
        i8::from(*self).write(out, format)
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self> {
        Ok(i8::read(reader)? != 0)
    }
}

impl Field for Uuid {
    const TYPE: FieldType = schema::UUID;

    fn write(&self, out: &mut impl FnMut(&[u8]), _: Format) -> Result<()> {
        out(self.as_bytes());
        Ok(())
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self> {
        Ok(Self::from_bytes(reader.wire.fixed()?))
    }
}

impl Field for StrBytes {
    const TYPE: FieldType = schema::STR;

    fn write(&self, out: &mut impl FnMut(&[u8]), format: Format) -> Result<()> {
        write_length(out, format, &Self::TYPE, Some(self.len()))?;
        out(self.as_bytes());
        Ok(())
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self> {
        Ok(Self::from_utf8(reader.bytes(&Self::TYPE)?)?)
    }
}

impl Field for Bytes {
    const TYPE: FieldType = schema::BYTES;

    fn write(&self, out: &mut impl FnMut(&[u8]), format: Format) -> Result<()> {
        write_length(out, format, &Self::TYPE, Some(self.len()))?;
        out(self);
        Ok(())
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self> {
        reader.bytes(&Self::TYPE)
    }
}

impl<T: Field> Field for Vec<T> {
    const TYPE: FieldType = FieldType::Array(Nullable::No, &T::TYPE);

    fn write(&self, out: &mut impl FnMut(&[u8]), format: Format) -> Result<()> {
        write_length(out, format, &Self::TYPE, Some(self.len()))?;
        self.iter().try_for_each(|element| element.write(out, format))
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self> {
        let count = reader.length(&Self::TYPE)?;
        let mut elements = Self::with_capacity(count);
        for _ in 0..count {
            elements.push(T::read(reader)?);
        }
        Ok(elements)
    }
}

/// A nullable struct is preceded by 1, or replaced by −1. Other nullable types have the length −1.
impl<T: Field> Field for Option<T> {
    const TYPE: FieldType = match T::TYPE {
        FieldType::Str(_) => FieldType::Str(Nullable::Yes),
        FieldType::Bytes(_) => FieldType::Bytes(Nullable::Yes),
        FieldType::Array(_, element) => FieldType::Array(Nullable::Yes, element),
        FieldType::Struct(fields) => FieldType::OptionalStruct(fields),
        FieldType::Fixed(_) | FieldType::OptionalStruct(_) => panic!("this type cannot be nullable"),
    };

    fn write(&self, out: &mut impl FnMut(&[u8]), format: Format) -> Result<()> {
        match (self, T::TYPE) {
            (Some(value), FieldType::Struct(_)) => {
                1_i8.write(out, format)?;
                value.write(out, format)
            }
            (Some(value), _) => value.write(out, format),
            (None, FieldType::Struct(_)) => (-1_i8).write(out, format),
            (None, kind) => write_length(out, format, &kind, None),
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self> {
        if let FieldType::Struct(_) = T::TYPE {
            return (i8::read(reader)? == 1).then(|| T::read(reader)).transpose();
        }
        let mut ahead = reader.clone();
        if ahead.nullable_length(&T::TYPE)?.is_some() {
            return T::read(reader).map(Some);
        }
        *reader = ahead;
        Ok(None)
    }
}
