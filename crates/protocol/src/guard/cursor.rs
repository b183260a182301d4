//! Walks a request by its schema, checking every length and count against the bytes left.

use super::{
    RequestValidationError,
    schema::{FieldType, Nullable, RequestSchema, SchemaField},
};
use crate::wire::{WireError, get_unsigned_varint};

/// The maximum number of elements in all arrays of one request. Fixed-size elements are not counted, because they are
/// no larger decoded than on the wire. An unknown tagged field counts as four elements. A decoded element takes at most
/// 360 bytes, so one request decodes into about 94 MB in addition to its frame.
pub const MAX_ELEMENTS: usize = 1 << 18;

/// The cost of an unknown tagged field, in elements. A struct's first such field makes the decoder allocate a map node
/// with eleven entries.
const TAG_COST: usize = 4;

/// Checks that `body` starts with a valid request, and returns its size. `api` must have a schema for `version`.
pub(super) fn check(api: &RequestSchema, version: i16, body: &[u8]) -> Result<usize, RequestValidationError> {
    check_fields(api.fields, version, version >= api.flexible, body, MAX_ELEMENTS)
}

pub(super) fn check_fields(
    fields: &[SchemaField],
    version: i16,
    flexible: bool,
    bytes: &[u8],
    max_elements: usize,
) -> Result<usize, RequestValidationError> {
    let mut walker = RequestCursor {
        budget: max_elements,
        ..RequestCursor::new(bytes)
    };
    walker.fields(fields, ApiVersionAndFlexibleFlag { version, flexible })?;
    Ok(walker.at())
}

/// Whether a request's API version uses the flexible encoding (compact lengths and tagged fields), together with the
/// version number, which determines the fields that are present.
#[derive(Clone, Copy)]
struct ApiVersionAndFlexibleFlag {
    version: i16,
    flexible: bool,
}

/// A bounds-checked cursor over untrusted bytes.
pub(super) struct RequestCursor<'a> {
    bytes: &'a [u8],
    at: usize,
    /// How many more array elements the request may contain.
    budget: usize,
}

impl<'a> RequestCursor<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self {
            bytes,
            at: 0,
            budget: MAX_ELEMENTS,
        }
    }

    /// The number of bytes consumed.
    pub(super) fn at(&self) -> usize {
        self.at
    }

    fn left(&self) -> usize {
        self.bytes.len() - self.at
    }

    fn take(&mut self, needed: usize) -> Result<&'a [u8], RequestValidationError> {
        let left = self.left();
        if needed > left {
            return Err(RequestValidationError::Truncated {
                at: self.at,
                needed,
                left,
            });
        }
        let taken = &self.bytes[self.at..self.at + needed];
        self.at += needed;
        Ok(taken)
    }

    /// The next `N` bytes.
    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], RequestValidationError> {
        let mut out = [0; N];
        out.copy_from_slice(self.take(N)?);
        Ok(out)
    }

    /// A nullable string or bytes after a big-endian i16 length.
    pub(super) fn short_bytes(&mut self) -> Result<Option<&'a [u8]>, RequestValidationError> {
        let at = self.at;
        let length = i32::from(i16::from_be_bytes(self.array()?));
        self.sized(at, length)
    }

    fn sized(&mut self, at: usize, length: i32) -> Result<Option<&'a [u8]>, RequestValidationError> {
        match length {
            -1 => Ok(None),
            length => {
                let length =
                    usize::try_from(length).map_err(|_| RequestValidationError::Length { at, length })?;
                self.take(length).map(Some)
            }
        }
    }

    fn unsigned_varint(&mut self) -> Result<u32, RequestValidationError> {
        let at = self.at;
        let (value, length) = get_unsigned_varint(&self.bytes[at..], 5).map_err(|error| match error {
            WireError::Truncated => RequestValidationError::Truncated {
                at: self.bytes.len(),
                needed: 1,
                left: 0,
            },
            _ => RequestValidationError::Varint { at },
        })?;
        self.at += length;
        u32::try_from(value).map_err(|_| RequestValidationError::Varint { at })
    }

    /// Reads a compact length or count, which is encoded as the value plus one, or 0 for null.
    fn compact_length(&mut self) -> Result<Option<usize>, RequestValidationError> {
        Ok(self.unsigned_varint()?.checked_sub(1).map(|n| n as usize))
    }

    fn compact_bytes(&mut self) -> Result<Option<&'a [u8]>, RequestValidationError> {
        match self.compact_length()? {
            None => Ok(None),
            Some(length) => self.take(length).map(Some),
        }
    }

    /// A count of elements, each of which takes at least a byte.
    fn count(&mut self, flexible: bool) -> Result<Option<usize>, RequestValidationError> {
        let at = self.at;
        let count = if flexible {
            self.compact_length()?
        } else {
            match i32::from_be_bytes(self.array()?) {
                -1 => None,
                length => {
                    Some(usize::try_from(length).map_err(|_| RequestValidationError::Length { at, length })?)
                }
            }
        };
        match count {
            Some(needed) if needed > self.left() => Err(RequestValidationError::Truncated {
                at: self.at,
                needed,
                left: self.left(),
            }),
            count => Ok(count),
        }
    }

    fn spend(&mut self, elements: usize) -> Result<(), RequestValidationError> {
        match self.budget.checked_sub(elements) {
            Some(rest) => {
                self.budget = rest;
                Ok(())
            }
            None => Err(RequestValidationError::TooManyElements { at: self.at }),
        }
    }

    fn fields(
        &mut self,
        fields: &[SchemaField],
        encoding: ApiVersionAndFlexibleFlag,
    ) -> Result<(), RequestValidationError> {
        for field in fields {
            if field.tag.is_none() && (field.from..=field.to).contains(&encoding.version) {
                self.kind(&field.kind, encoding)?;
            }
        }
        if encoding.flexible {
            self.tags(fields, encoding)?;
        }
        Ok(())
    }

    fn kind(
        &mut self,
        kind: &FieldType,
        encoding: ApiVersionAndFlexibleFlag,
    ) -> Result<(), RequestValidationError> {
        let at = self.at;
        match *kind {
            FieldType::Fixed(size) => {
                self.take(size)?;
            }
            FieldType::Str(nullable) => {
                let bytes = if encoding.flexible {
                    self.compact_bytes()?
                } else {
                    self.short_bytes()?
                };
                match bytes {
                    None => reject_null(nullable, at)?,
                    Some(bytes) if std::str::from_utf8(bytes).is_err() => {
                        return Err(RequestValidationError::Utf8 {
                            at: self.at - bytes.len(),
                        });
                    }
                    Some(_) => {}
                }
            }
            FieldType::Bytes(nullable) => {
                let bytes = if encoding.flexible {
                    self.compact_bytes()?
                } else {
                    let length = i32::from_be_bytes(self.array()?);
                    self.sized(at, length)?
                };
                if bytes.is_none() {
                    reject_null(nullable, at)?;
                }
            }
            FieldType::Array(nullable, element) => match (self.count(encoding.flexible)?, element) {
                (None, _) => reject_null(nullable, at)?,
                (Some(count), FieldType::Fixed(size)) => {
                    self.take(count.saturating_mul(*size))?;
                }
                (Some(count), _) => {
                    self.spend(count)?;
                    for _ in 0..count {
                        self.kind(element, encoding)?;
                    }
                }
            },
            FieldType::Struct(fields) => self.fields(fields, encoding)?,
            FieldType::OptionalStruct(fields) => {
                if self.array()? == [1] {
                    self.fields(fields, encoding)?;
                }
            }
        }
        Ok(())
    }

    /// Checks the tagged section at the end of a struct. A known tag's contents must match its declared size, because
    /// the decoder ignores that size and would otherwise continue at a different position.
    fn tags(
        &mut self,
        fields: &[SchemaField],
        encoding: ApiVersionAndFlexibleFlag,
    ) -> Result<(), RequestValidationError> {
        for _ in 0..self.unsigned_varint()? {
            let tag_at = self.at;
            let tag = self.unsigned_varint()?;
            let size = self.unsigned_varint()? as usize;
            let Some(field) = fields.iter().find(|field| field.tag == Some(tag)) else {
                self.spend(TAG_COST)?;
                self.take(size)?;
                continue;
            };
            if !(field.from..=field.to).contains(&encoding.version) {
                return Err(RequestValidationError::Tag { at: tag_at, tag });
            }
            let at = self.at;
            self.kind(&field.kind, encoding)?;
            let taken = self.at - at;
            if taken != size {
                return Err(RequestValidationError::TagSize { at, tag, size, taken });
            }
        }
        Ok(())
    }

    /// Skips the tagged fields of a struct that defines none, such as a request header.
    pub(super) fn unknown_tags(&mut self) -> Result<(), RequestValidationError> {
        for _ in 0..self.unsigned_varint()? {
            self.spend(TAG_COST)?;
            self.unsigned_varint()?;
            let size = self.unsigned_varint()? as usize;
            self.take(size)?;
        }
        Ok(())
    }
}

fn reject_null(nullable: Nullable, at: usize) -> Result<(), RequestValidationError> {
    match nullable {
        Nullable::Yes => Ok(()),
        Nullable::No => Err(RequestValidationError::Null { at }),
    }
}
