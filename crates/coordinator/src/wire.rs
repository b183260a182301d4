//! Bounds-checked reading and writing of the primitive types in Kafka's schemas.

use uuid::Uuid;

/// The maximum string length that every record encoding supports, in bytes.
pub(crate) const MAX_STRING_BYTES: usize = i16::MAX as usize;

/// Whether a string is short enough for every encoding of the coordinators' records.
pub(crate) fn fits(text: &str) -> bool {
    text.len() <= MAX_STRING_BYTES
}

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

/// A reader for untrusted bytes. Every length is checked against the remaining input.
#[derive(Debug)]
pub(crate) struct WireReader<'a> {
    rest: &'a [u8],
    /// Whether strings, bytes and arrays have the compact form, and structures end in tagged fields.
    pub(crate) flexible: bool,
}

impl<'a> WireReader<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self {
            rest: bytes,
            flexible: false,
        }
    }

    fn take(&mut self, len: usize) -> Result<&'a [u8], WireError> {
        let (taken, rest) = self.rest.split_at_checked(len).ok_or(WireError::Truncated)?;
        self.rest = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], WireError> {
        let (taken, rest) = self.rest.split_first_chunk().ok_or(WireError::Truncated)?;
        self.rest = rest;
        Ok(*taken)
    }

    pub(crate) fn i8(&mut self) -> Result<i8, WireError> {
        self.array().map(i8::from_be_bytes)
    }

    pub(crate) fn i16(&mut self) -> Result<i16, WireError> {
        self.array().map(i16::from_be_bytes)
    }

    pub(crate) fn i32(&mut self) -> Result<i32, WireError> {
        self.array().map(i32::from_be_bytes)
    }

    pub(crate) fn i64(&mut self) -> Result<i64, WireError> {
        self.array().map(i64::from_be_bytes)
    }

    pub(crate) fn uuid(&mut self) -> Result<Uuid, WireError> {
        self.array().map(Uuid::from_bytes)
    }

    /// Reads an unsigned varint of at most 32 bits.
    fn varint(&mut self) -> Result<u32, WireError> {
        let mut value = 0u64;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.array()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return u32::try_from(value).map_err(|_| WireError::Length);
            }
        }
        Err(WireError::Length)
    }

    /// Reads a non-negative varint of at most 63 bits.
    pub(crate) fn varlong(&mut self) -> Result<i64, WireError> {
        let mut value = 0;
        for shift in (0..63).step_by(7) {
            let [byte] = self.array()?;
            value |= i64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(WireError::Length)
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

    /// A string that may be null.
    pub(crate) fn nullable_string(&mut self) -> Result<Option<&'a str>, WireError> {
        let length = if self.flexible {
            self.compact_length()?
        } else {
            let length = self.i16()?;
            Self::length(length.into())?
        };
        let Some(length) = length else {
            return Ok(None);
        };
        let text = std::str::from_utf8(self.take(length)?).map_err(|_| WireError::Utf8)?;
        // The compact encoding allows longer strings, but they could not be written back.
        if fits(text) {
            Ok(Some(text))
        } else {
            Err(WireError::Length)
        }
    }

    pub(crate) fn string(&mut self) -> Result<&'a str, WireError> {
        self.nullable_string()?.ok_or(WireError::Null)
    }

    /// Bytes that may be null.
    pub(crate) fn nullable_bytes(&mut self) -> Result<Option<&'a [u8]>, WireError> {
        let length = self.nullable_count()?;
        length.map(|length| self.take(length)).transpose()
    }

    pub(crate) fn bytes(&mut self) -> Result<&'a [u8], WireError> {
        self.nullable_bytes()?.ok_or(WireError::Null)
    }

    /// Reads the element count of a nullable array. The count is not checked against the remaining input, so callers
    /// must not preallocate from it.
    pub(crate) fn nullable_count(&mut self) -> Result<Option<usize>, WireError> {
        if self.flexible {
            self.compact_length()
        } else {
            let count = self.i32()?;
            Self::length(count)
        }
    }

    /// Like [`WireReader::nullable_count`], for a non-nullable array.
    pub(crate) fn count(&mut self) -> Result<usize, WireError> {
        self.nullable_count()?.ok_or(WireError::Null)
    }

    /// Skips all tagged fields (KIP-482).
    pub(crate) fn tagged_fields(&mut self) -> Result<(), WireError> {
        self.known_tagged_fields(|_, _| Ok(()))
    }

    /// Calls `field` for each tagged field. It must ignore unknown tags.
    pub(crate) fn known_tagged_fields<E: From<WireError>>(
        &mut self,
        mut field: impl FnMut(u32, Self) -> Result<(), E>,
    ) -> Result<(), E> {
        if self.flexible {
            for _ in 0..self.varint()? {
                let tag = self.varint()?;
                let size = self.varint()? as usize;
                let content = WireReader {
                    rest: self.take(size)?,
                    flexible: true,
                };
                field(tag, content)?;
            }
        }
        Ok(())
    }

    /// Finishes reading. Fails if any bytes remain.
    pub(crate) fn end(self) -> Result<(), WireError> {
        if self.rest.is_empty() {
            Ok(())
        } else {
            Err(WireError::LeftOver)
        }
    }
}

/// A writer for the primitive types. Callers must reject oversized values when they receive them.
#[derive(Debug, Default)]
pub(crate) struct WireWriter {
    written: Vec<u8>,
    /// Whether the flexible encoding (compact lengths and tagged fields) is used. See [`WireReader::flexible`].
    pub(crate) flexible: bool,
}

impl WireWriter {
    pub(crate) fn i8(&mut self, value: i8) {
        self.written.extend(value.to_be_bytes());
    }

    pub(crate) fn i16(&mut self, value: i16) {
        self.written.extend(value.to_be_bytes());
    }

    pub(crate) fn i32(&mut self, value: i32) {
        self.written.extend(value.to_be_bytes());
    }

    pub(crate) fn i64(&mut self, value: i64) {
        self.written.extend(value.to_be_bytes());
    }

    pub(crate) fn uuid(&mut self, value: Uuid) {
        self.written.extend(value.as_bytes());
    }

    fn varint(&mut self, value: u32) {
        self.varlong(value.into());
    }

    /// Writes a non-negative number as a varint.
    pub(crate) fn varlong(&mut self, mut value: i64) {
        while value >= 0x80 {
            self.written.push((value & 0x7f) as u8 | 0x80);
            value >>= 7;
        }
        self.written.push(value as u8);
    }

    /// Writes a compact length, which is stored as the length plus one.
    fn compact_length(&mut self, length: usize) {
        self.varint(u32::try_from(length + 1).expect("lengths are bounded by the request size"));
    }

    pub(crate) fn string(&mut self, text: &str) {
        if self.flexible {
            self.compact_length(text.len());
        } else {
            self.i16(i16::try_from(text.len()).expect("longer strings are rejected when they are received"));
        }
        self.written.extend(text.as_bytes());
    }

    pub(crate) fn nullable_string(&mut self, text: Option<&str>) {
        match text {
            Some(text) => self.string(text),
            None if self.flexible => self.varint(0),
            None => self.i16(-1),
        }
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        self.count(bytes.len());
        self.written.extend(bytes);
    }

    /// Writes null bytes or a null array.
    pub(crate) fn null_bytes(&mut self) {
        if self.flexible {
            self.varint(0);
        } else {
            self.i32(-1);
        }
    }

    /// Writes the number of elements or bytes that follow.
    pub(crate) fn count(&mut self, count: usize) {
        if self.flexible {
            self.compact_length(count);
        } else {
            self.i32(i32::try_from(count).expect("lengths are bounded by the request size"));
        }
    }

    /// Ends a structure without tagged fields.
    pub(crate) fn no_tagged_fields(&mut self) {
        self.tagged_fields(0);
    }

    /// Ends a structure with one tagged field.
    pub(crate) fn tagged_field(&mut self, tag: u32, content: impl FnOnce(&mut Self)) {
        self.tagged_fields(1);
        self.next_tagged_field(tag, content);
    }

    /// Writes the number of tagged fields. The fields must follow in tag order.
    pub(crate) fn tagged_fields(&mut self, count: u32) {
        self.varint(count);
    }

    /// Writes one of the fields that [`WireWriter::tagged_fields`] announced.
    pub(crate) fn next_tagged_field(&mut self, tag: u32, content: impl FnOnce(&mut Self)) {
        let mut field = Self {
            written: Vec::new(),
            flexible: true,
        };
        content(&mut field);
        self.varint(tag);
        self.varint(u32::try_from(field.written.len()).expect("lengths are bounded by the request size"));
        self.written.extend(field.written);
    }

    pub(crate) fn finish(self) -> bytes::Bytes {
        self.written.into()
    }
}
