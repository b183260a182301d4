//! The macro that turns a message's declaration into its structs, codec and schema.

use std::ops::RangeInclusive;

use anyhow::{Result, ensure};
use bytes::Bytes;
use kafka_protocol::protocol::buf::ByteBuf;
use kafka_protocol::protocol::{Decodable, Encodable};

use super::field::{Field, Format, Reader};
use crate::ApiKey;
use crate::guard::{self, MAX_ELEMENTS, RequestValidationError, schema::SchemaField};

/// Whether a message is sent by the client or by the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Sent by the client.
    Request,
    /// Sent by the broker.
    Response,
}

/// A declared message's API, versions and schema.
#[derive(Clone, Copy, Debug)]
pub struct Declaration {
    /// The message's API.
    pub key: ApiKey,
    /// Whether it is that API's request or response.
    pub direction: Direction,
    /// The oldest declared version.
    pub min: i16,
    /// The newest declared version.
    pub max: i16,
    /// The first version with compact lengths and tagged fields (KIP-482).
    pub flexible: i16,
    /// The body, in wire order.
    pub fields: &'static [SchemaField],
    /// Decodes a body in the given version and encodes it again. Tests and the fuzzer reach every message through this.
    pub recode: fn(i16, Bytes) -> Result<Vec<u8>>,
}

/// A request or response that has a declaration.
pub trait Declared: Encodable + Decodable {
    /// Its API, versions and schema.
    const DECLARATION: Declaration;
}

impl Declaration {
    /// The declared versions.
    pub const fn versions(&self) -> RangeInclusive<i16> {
        self.min..=self.max
    }

    /// Checks that `body` starts with this message, without allocating, and returns the message's size.
    pub fn check(&self, version: i16, body: &[u8]) -> Result<usize, RequestValidationError> {
        let Format { flexible, .. } = self.format(version)?;
        guard::check_fields(self.fields, version, flexible, body, MAX_ELEMENTS)
    }

    pub(super) fn format(&self, version: i16) -> Result<Format, RequestValidationError> {
        if !self.versions().contains(&version) {
            return Err(RequestValidationError::UnsupportedVersion {
                api_key: self.key as i16,
                version,
            });
        }
        Ok(Format {
            version,
            flexible: version >= self.flexible,
        })
    }

    pub(super) fn header_version(&self, version: i16) -> i16 {
        i16::from(self.direction == Direction::Request) + i16::from(version >= self.flexible)
    }
}

/// Decodes a message. Every count is validated before anything is allocated, so `buf` need not be trusted.
pub(super) fn decode<M: Declared + Field>(buf: &mut impl ByteBuf, version: i16) -> Result<M> {
    let bytes = buf.try_peek_bytes(0..buf.remaining())?;
    let size = M::DECLARATION.check(version, &bytes)?;
    buf.advance(size);
    M::read(&mut Reader::new(&bytes, M::DECLARATION.format(version)?))
}

pub(super) fn recode<M: Encodable + Decodable>(version: i16, mut body: Bytes) -> Result<Vec<u8>> {
    let message = M::decode(&mut body, version)?;
    let mut bytes = Vec::new();
    message.encode(&mut bytes, version)?;
    ensure!(
        message.compute_size(version)? == bytes.len(),
        "the computed size differs from the encoded size"
    );
    Ok(bytes)
}

/// Declares a message as a module of structs. The first struct is the message, and is also exported beside the module.
///
/// A field is written `name: Type [versions] = default`. Without versions, it is in every version. Without a default,
/// it is zero, empty or `None`. `Option` makes it nullable.
macro_rules! message {
    (
        mod $module:ident: $direction:ident of $key:ident, versions $min:literal..=$max:literal, flexible from $flexible:literal;
        struct $message:ident $fields:tt
        $(struct $part:ident $part_fields:tt)*
    ) => {
        pub use $module::$message;

        #[doc = concat!("The structs of `", stringify!($message), "`.")]
        pub mod $module {
            #[allow(unused_imports, reason = "no message has fields of every type")]
            use {bytes::Bytes, kafka_protocol::protocol::StrBytes, uuid::Uuid};

            use anyhow::Result;
            use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
            use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Message, VersionRange};
            use $crate::guard::schema::{FieldType, SchemaField, between};
            use $crate::messages::declare::{self, Declaration, Declared, Direction, message};
            use $crate::messages::field::{Field, Format, Reader};

            message!(@struct $message $fields);
            $(message!(@struct $part $part_fields);)*

            impl Declared for $message {
                const DECLARATION: Declaration = Declaration {
                    key: $crate::ApiKey::$key,
                    direction: Direction::$direction,
                    min: $min,
                    max: $max,
                    flexible: $flexible,
                    fields: Self::FIELDS,
                    recode: declare::recode::<Self>,
                };
            }

            impl Message for $message {
                const VERSIONS: VersionRange = VersionRange { min: $min, max: $max };
                const DEPRECATED_VERSIONS: Option<VersionRange> = None;
            }

            impl HeaderVersion for $message {
                fn header_version(version: i16) -> i16 {
                    Self::DECLARATION.header_version(version)
                }
            }

            impl Encodable for $message {
                fn encode<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> Result<()> {
                    self.write(&mut |bytes| buf.put_slice(bytes), Self::DECLARATION.format(version)?)
                }

                fn compute_size(&self, version: i16) -> Result<usize> {
                    let mut size = 0;
                    self.write(&mut |bytes| size += bytes.len(), Self::DECLARATION.format(version)?)?;
                    Ok(size)
                }
            }

            impl Decodable for $message {
                fn decode<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self> {
                    declare::decode(buf, version)
                }
            }
        }
    };
    (@struct $name:ident { $($field:ident: $type:ty $([$($versions:tt)+])? $(= $default:expr)?,)+ }) => {
        #[allow(missing_docs, clippy::struct_field_names, reason = "Kafka's protocol guide names and describes the fields")]
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct $name {
            $(pub $field: $type,)+
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $($field: message!(@default $type $(, $default)?),)+ }
            }
        }

        impl $name {
            const FIELDS: &[SchemaField] = &[$({
                let (from, to) = message!(@versions $($($versions)+)?);
                between(from, to, <$type>::TYPE)
            }),+];
        }

        impl Field for $name {
            const TYPE: FieldType = FieldType::Struct(Self::FIELDS);

            fn write(&self, out: &mut impl FnMut(&[u8]), format: Format) -> Result<()> {
                $(if format.is_between(message!(@versions $($($versions)+)?)) {
                    self.$field.write(out, format)?;
                })+
                if format.flexible {
                    // The number of tagged fields.
                    out(&[0]);
                }
                Ok(())
            }

            fn read(reader: &mut Reader<'_>) -> Result<Self> {
                let value = Self {
                    $($field: if reader.format.is_between(message!(@versions $($($versions)+)?)) {
                        Field::read(reader)?
                    } else {
                        message!(@default $type $(, $default)?)
                    },)+
                };
                reader.wire.tagged_fields()?;
                Ok(value)
            }
        }
    };
    (@versions) => { (0, i16::MAX) };
    (@versions $from:literal..) => { ($from, i16::MAX) };
    (@versions $from:literal..=$to:literal) => { ($from, $to) };
    (@default $type:ty) => { <$type>::default() };
    (@default $type:ty, $default:expr) => { $default };
}

pub(super) use message;
