//! The types and helpers with which message schemas are written.

use std::ops::RangeInclusive;

use crate::ApiKey;

/// A version that no API reaches. It means "never flexible" or "not removed yet".
pub(super) const NEVER: i16 = i16::MAX;

/// A request's schema in all its versions.
#[derive(Debug)]
pub(super) struct RequestSchema {
    /// The API key.
    pub(super) key: ApiKey,
    /// Oldest version with a schema.
    pub(super) min: i16,
    /// Newest version with a schema.
    pub(super) max: i16,
    /// First version with compact lengths and tagged fields (KIP-482), or [`NEVER`].
    pub(super) flexible: i16,
    /// The body, in wire order.
    pub(super) fields: &'static [SchemaField],
}

impl RequestSchema {
    pub(super) const fn new(
        key: ApiKey,
        versions: RangeInclusive<i16>,
        flexible: i16,
        fields: &'static [SchemaField],
    ) -> Self {
        Self {
            key,
            min: *versions.start(),
            max: *versions.end(),
            flexible,
            fields,
        }
    }

    /// Whether there is a schema for `version`.
    pub(super) const fn has(&self, version: i16) -> bool {
        self.min <= version && version <= self.max
    }
}

/// One field, with the versions that have it.
#[derive(Debug)]
pub struct SchemaField {
    /// First version that has it.
    pub from: i16,
    /// Last version that has it.
    pub to: i16,
    /// The tag number, if it is a tagged field.
    pub tag: Option<u32>,
    /// The field's type.
    pub kind: FieldType,
}

/// The wire type of a field.
#[derive(Debug)]
pub enum FieldType {
    /// A fixed number of bytes, as for integers, booleans and UUIDs.
    Fixed(usize),
    /// A string.
    Str(Nullable),
    /// Bytes.
    Bytes(Nullable),
    /// A count followed by that many elements.
    Array(Nullable, &'static Self),
    /// A sequence of fields followed, in flexible versions, by a tagged section.
    Struct(&'static [SchemaField]),
    /// A nullable struct. Its first byte is 1 if the struct is present, and any other value for null.
    OptionalStruct(&'static [SchemaField]),
}

/// Whether a length of −1 (0 in compact form) is allowed and means null.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Nullable {
    /// Null is allowed.
    Yes,
    /// Null is not allowed.
    No,
}

/// A boolean.
pub const BOOL: FieldType = FieldType::Fixed(1);
/// An 8-bit integer.
pub const I8: FieldType = FieldType::Fixed(1);
/// A 16-bit integer.
pub const I16: FieldType = FieldType::Fixed(2);
/// An unsigned 16-bit integer.
pub const U16: FieldType = FieldType::Fixed(2);
/// A 32-bit integer.
pub const I32: FieldType = FieldType::Fixed(4);
/// A 64-bit integer.
pub const I64: FieldType = FieldType::Fixed(8);
/// A UUID.
pub const UUID: FieldType = FieldType::Fixed(16);
/// A string.
pub const STR: FieldType = FieldType::Str(Nullable::No);
/// A nullable string.
pub const NULL_STR: FieldType = FieldType::Str(Nullable::Yes);
/// A byte string.
pub const BYTES: FieldType = FieldType::Bytes(Nullable::No);
/// A nullable byte string.
pub const NULL_BYTES: FieldType = FieldType::Bytes(Nullable::Yes);
/// An array of 32-bit integers.
pub const I32S: FieldType = array(&I32);
/// An array of strings.
pub const STRS: FieldType = array(&STR);

/// An array that cannot be null.
pub const fn array(of: &'static FieldType) -> FieldType {
    FieldType::Array(Nullable::No, of)
}

/// An array that may be null.
pub const fn null_array(of: &'static FieldType) -> FieldType {
    FieldType::Array(Nullable::Yes, of)
}

/// A field of every version.
pub const fn all(kind: FieldType) -> SchemaField {
    between(0, NEVER, kind)
}

/// A field from version `from` on.
pub const fn since(from: i16, kind: FieldType) -> SchemaField {
    between(from, NEVER, kind)
}

/// A field up to and including version `to`.
pub const fn until(to: i16, kind: FieldType) -> SchemaField {
    between(0, to, kind)
}

/// A field of the versions `from` to `to`, both included.
pub const fn between(from: i16, to: i16, kind: FieldType) -> SchemaField {
    SchemaField {
        from,
        to,
        tag: None,
        kind,
    }
}

/// A tagged field from version `from` on.
pub const fn tagged(tag: u32, from: i16, kind: FieldType) -> SchemaField {
    SchemaField {
        from,
        to: NEVER,
        tag: Some(tag),
        kind,
    }
}
