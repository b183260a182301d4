//! Bounds-checked reading of the primitive types in Kafka's schemas, for messages and stored records, and writing of varints.

use bytes::BufMut;
use uuid::Uuid;

/// The maximum string length that every record encoding supports, in bytes.
pub const MAX_STRING_BYTES: usize = i16::MAX as usize;

/// Why bytes do not match a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// The input ends too early.
    #[error("the record ends in the middle of a field")]
    Truncated,
    /// A length is negative or too large.
    #[error("the record has an invalid length field")]
    Length,
    /// A non-nullable field is null.
    #[error("a non-nullable field in the record is null")]
    Null,
    /// A string is not valid UTF-8.
    #[error("a string in the record is not UTF-8")]
    Utf8,
    /// There are bytes after the last field.
    #[error("the record has trailing bytes after its last field")]
    LeftOver,
}

/// Appends an unsigned varint.
#[inline]
pub fn put_unsigned_varint(out: &mut impl BufMut, mut value: u64) {
    while value >= 0x80 {
        out.put_u8(value as u8 | 0x80);
        value >>= 7;
    }
    out.put_u8(value as u8);
}

/// Appends a zigzag varint.
pub fn put_varint(out: &mut Vec<u8>, value: i64) {
    put_unsigned_varint(out, ((value << 1) ^ (value >> 63)) as u64);
}

/// Reads an unsigned varint from the start of `bytes`, and returns its value and its length. It must fit 64 bits and
/// `max_bytes`, which is at most ten.
#[inline]
pub(crate) fn get_unsigned_varint(bytes: &[u8], max_bytes: usize) -> Result<(u64, usize), WireError> {
    let mut value = 0;
    for index in 0..max_bytes {
        let byte = *bytes.get(index).ok_or(WireError::Truncated)?;
        if index == 9 && byte > 1 {
            break;
        }
        value |= u64::from(byte & 0x7f) << (7 * index);
        if byte < 0x80 {
            return Ok((value, index + 1));
        }
    }
    Err(WireError::Length)
}

/// Reads a zigzag varint from the start of `bytes`. Returns the value and its encoded length, or `None` if it is
/// truncated or overflows 64 bits.
pub fn get_varint(bytes: &[u8]) -> Option<(i64, usize)> {
    let (raw, length) = get_unsigned_varint(bytes, 10).ok()?;
    Some(((raw >> 1) as i64 ^ -((raw & 1) as i64), length))
}

/// A reader for untrusted bytes. Every length is checked against the remaining input.
#[derive(Clone, Debug)]
pub struct WireReader<'a> {
    rest: &'a [u8],
    /// Whether strings, bytes and arrays have the compact form, and structures end in tagged fields.
    pub flexible: bool,
    is_lenient: bool,
}

impl<'a> WireReader<'a> {
    /// A reader that starts in the non-flexible encoding.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self {
            rest: bytes,
            flexible: false,
            is_lenient: false,
        }
    }

    /// A reader that also accepts strings longer than [`MAX_STRING_BYTES`], and varints padded to up to ten bytes.
    pub fn lenient(bytes: &'a [u8], flexible: bool) -> Self {
        Self {
            rest: bytes,
            flexible,
            is_lenient: true,
        }
    }

    fn take(&mut self, len: usize) -> Result<&'a [u8], WireError> {
        let (taken, rest) = self.rest.split_at_checked(len).ok_or(WireError::Truncated)?;
        self.rest = rest;
        Ok(taken)
    }

    /// Reads the next `N` bytes.
    pub fn fixed<const N: usize>(&mut self) -> Result<[u8; N], WireError> {
        let (taken, rest) = self.rest.split_first_chunk().ok_or(WireError::Truncated)?;
        self.rest = rest;
        Ok(*taken)
    }

    /// Reads an `int8`.
    pub fn i8(&mut self) -> Result<i8, WireError> {
        self.fixed().map(i8::from_be_bytes)
    }

    /// Reads a big-endian `int16`.
    pub fn i16(&mut self) -> Result<i16, WireError> {
        self.fixed().map(i16::from_be_bytes)
    }

    /// Reads a big-endian `int32`.
    pub fn i32(&mut self) -> Result<i32, WireError> {
        self.fixed().map(i32::from_be_bytes)
    }

    /// Reads a big-endian `int64`.
    pub fn i64(&mut self) -> Result<i64, WireError> {
        self.fixed().map(i64::from_be_bytes)
    }

    /// Reads a UUID of 16 bytes.
    pub fn uuid(&mut self) -> Result<Uuid, WireError> {
        self.fixed().map(Uuid::from_bytes)
    }

    /// Reads an unsigned varint of at most 32 bits.
    pub fn varint(&mut self) -> Result<u32, WireError> {
        let value = self.unsigned_varint(if self.is_lenient { 10 } else { 5 })?;
        u32::try_from(value).map_err(|_| WireError::Length)
    }

    /// Reads a non-negative varint of at most 63 bits.
    pub fn varlong(&mut self) -> Result<i64, WireError> {
        self.unsigned_varint(9).map(u64::cast_signed)
    }

    #[inline]
    fn unsigned_varint(&mut self, max_bytes: usize) -> Result<u64, WireError> {
        let (value, length) = get_unsigned_varint(self.rest, max_bytes)?;
        self.rest = &self.rest[length..];
        Ok(value)
    }

    /// Reads a compact length, which is stored as the length plus one, or 0 for null.
    fn compact_length(&mut self) -> Result<Option<usize>, WireError> {
        Ok((self.varint()? as usize).checked_sub(1))
    }

    /// Reads a length. Returns `None` for a length of −1, which means null.
    fn length(length: i32) -> Result<Option<usize>, WireError> {
        match length {
            -1 => Ok(None),
            _ => usize::try_from(length).map(Some).map_err(|_| WireError::Length),
        }
    }

    /// Reads the length of a nullable string.
    fn string_length(&mut self) -> Result<Option<usize>, WireError> {
        if self.flexible {
            self.compact_length()
        } else {
            Self::length(self.i16()?.into())
        }
    }

    /// A string that may be null.
    pub fn nullable_string(&mut self) -> Result<Option<&'a str>, WireError> {
        let Some(length) = self.string_length()? else {
            return Ok(None);
        };
        let text = std::str::from_utf8(self.take(length)?).map_err(|_| WireError::Utf8)?;
        // The compact encoding allows longer strings, but they could not be written back.
        if self.is_lenient || length <= MAX_STRING_BYTES {
            Ok(Some(text))
        } else {
            Err(WireError::Length)
        }
    }

    /// A string that must not be null.
    pub fn string(&mut self) -> Result<&'a str, WireError> {
        self.nullable_string()?.ok_or(WireError::Null)
    }

    /// Bytes that may be null.
    pub fn nullable_bytes(&mut self) -> Result<Option<&'a [u8]>, WireError> {
        let length = self.nullable_count()?;
        length.map(|length| self.take(length)).transpose()
    }

    /// Bytes that must not be null.
    pub fn bytes(&mut self) -> Result<&'a [u8], WireError> {
        self.nullable_bytes()?.ok_or(WireError::Null)
    }

    /// Reads the element count of a nullable array. The count is not checked against the remaining input, so callers
    /// must not preallocate from it.
    pub fn nullable_count(&mut self) -> Result<Option<usize>, WireError> {
        if self.flexible {
            self.compact_length()
        } else {
            let count = self.i32()?;
            Self::length(count)
        }
    }

    /// Like [`WireReader::nullable_count`], for a non-nullable array.
    pub fn count(&mut self) -> Result<usize, WireError> {
        self.nullable_count()?.ok_or(WireError::Null)
    }

    /// Reads a nullable array. `element` must consume input, so that a false count fails at the end of the input.
    pub fn nullable_array<T>(
        &mut self,
        mut element: impl FnMut(&mut Self) -> Result<T, WireError>,
    ) -> Result<Option<Vec<T>>, WireError> {
        let count = self.nullable_count()?;
        count
            .map(|count| (0..count).map(|_| element(self)).collect())
            .transpose()
    }

    /// Like [`WireReader::nullable_array`], but reads null as an empty array.
    pub fn array<T>(
        &mut self,
        element: impl FnMut(&mut Self) -> Result<T, WireError>,
    ) -> Result<Vec<T>, WireError> {
        Ok(self.nullable_array(element)?.unwrap_or_default())
    }

    /// Skips all tagged fields (KIP-482).
    pub fn tagged_fields(&mut self) -> Result<(), WireError> {
        self.known_tagged_fields(|_, _| Ok(()))
    }

    /// Calls `field` for each tagged field. It must ignore unknown tags.
    pub fn known_tagged_fields<E: From<WireError>>(
        &mut self,
        mut field: impl FnMut(u32, Self) -> Result<(), E>,
    ) -> Result<(), E> {
        if self.flexible {
            for _ in 0..self.varint()? {
                let tag = self.varint()?;
                let size = self.varint()? as usize;
                let content = WireReader {
                    rest: self.take(size)?,
                    ..*self
                };
                field(tag, content)?;
            }
        }
        Ok(())
    }

    /// Finishes reading. Fails if any bytes remain.
    pub fn end(self) -> Result<(), WireError> {
        if self.rest.is_empty() {
            Ok(())
        } else {
            Err(WireError::LeftOver)
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn varints_round_trip(value: i64) {
            let mut bytes = Vec::new();
            put_varint(&mut bytes, value);
            prop_assert_eq!(get_varint(&bytes), Some((value, bytes.len())));
            prop_assert_eq!(get_varint(&bytes[..bytes.len() - 1]), None);
        }
    }

    #[test]
    fn a_varint_must_fit_its_type() {
        let ending_in = |last: u8, length: usize| [vec![0xff; length - 1], vec![last]].concat();
        assert_eq!(WireReader::new(&ending_in(0x0f, 5)).varint(), Ok(u32::MAX));
        assert_eq!(
            WireReader::new(&ending_in(0x10, 5)).varint(),
            Err(WireError::Length)
        );
        assert_eq!(WireReader::new(&ending_in(0x7f, 9)).varlong(), Ok(i64::MAX));
        assert_eq!(
            WireReader::new(&ending_in(0, 10)).varlong(),
            Err(WireError::Length)
        );
        assert_eq!(get_varint(&ending_in(1, 10)), Some((i64::MIN, 10)));
        assert_eq!(get_varint(&ending_in(2, 10)), None);
    }

    #[test]
    fn only_a_lenient_reader_accepts_long_strings_and_padded_varints() {
        let long = [vec![0x81, 0x80, 2], vec![b'a'; MAX_STRING_BYTES + 1]].concat();
        let padded = vec![0x82, 0x80, 0x80, 0x80, 0x80, 0, b'a'];
        for (bytes, length) in [(long, MAX_STRING_BYTES + 1), (padded, 1)] {
            let mut strict = WireReader::new(&bytes);
            strict.flexible = true;
            assert_eq!(strict.string(), Err(WireError::Length));
            assert_eq!(WireReader::lenient(&bytes, true).string().unwrap().len(), length);
        }
        let huge = [vec![0x80; 9], vec![2]].concat();
        assert_eq!(WireReader::lenient(&huge, true).varint(), Err(WireError::Length));
    }
}
