//! Who wrote a group's position in a mirror topic. It is a tagged field, which Kafka and earlier releases skip.

use protocol::Offset;

use crate::wire::{WireError, WireReader, WireWriter};

/// What a mirror link knows about a position. A client's commit or reset writes none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PositionOrigin {
    /// Who wrote the position.
    pub writer: PositionWriter,
    /// The source's offset when a link last compared the two.
    pub source_offset: Option<Offset>,
    /// When that offset was read, in milliseconds since 1970.
    pub read_ms: i64,
    /// Whether the position was lowered to the end of the log.
    pub is_lowered: bool,
}

/// The writer of a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PositionWriter {
    /// A client of this cluster.
    Client = 0,
    /// A mirror link.
    Link = 1,
    /// Anybody, before a failback or reversal made the topic a mirror.
    FormerPrimary = 2,
}

impl PositionOrigin {
    /// Far above Kafka's own tags.
    pub(super) const TAG: u32 = 10_000;

    pub(super) fn read(reader: &mut WireReader<'_>) -> Result<Self, WireError> {
        Ok(Self {
            writer: match reader.i8()? {
                1 => PositionWriter::Link,
                2 => PositionWriter::FormerPrimary,
                _ => PositionWriter::Client,
            },
            source_offset: Some(reader.i64()?).filter(|&offset| offset >= 0).map(Offset),
            read_ms: reader.i64()?,
            is_lowered: reader.i8()? != 0,
        })
    }

    pub(super) fn write(&self, writer: &mut WireWriter) {
        writer.i8(self.writer as i8);
        writer.i64(self.source_offset.map_or(-1, Offset::get));
        writer.i64(self.read_ms);
        writer.i8(self.is_lowered.into());
    }
}
