//! Writes the primitive types in Kafka's schemas, which [`WireReader`] reads.

pub use protocol::wire::WireError;
pub(crate) use protocol::wire::{MAX_STRING_BYTES, WireReader};
use uuid::Uuid;

/// Whether a string is short enough for every encoding of the coordinators' records.
pub(crate) fn fits(text: &str) -> bool {
    text.len() <= MAX_STRING_BYTES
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
    pub(crate) fn varlong(&mut self, value: i64) {
        protocol::wire::put_unsigned_varint(&mut self.written, value as u64);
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
