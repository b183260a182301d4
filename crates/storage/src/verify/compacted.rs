//! The `.compacted` file, which describes the batches of a segment, at least up to its last gap. This module does no I/O.
//!
//! The order of the batches cannot reveal a base offset that moved inside a gap. Nor can it reveal a copy of the segment
//! from before the compaction, whose values would outlive their tombstones.
//!
//! ```text
//! (end offset i64 | end position u64 | records so far u64 | crc of the batches' crcs u32 | crc of their base offsets u32) × n
//! crc32c u32
//! ```

use std::ops::Range;

use protocol::checksum::crc32c_append;
use protocol::{Offset, batch::BatchHeader};

use super::SegmentDamage;
use crate::error::CorruptionKind;
use crate::format::framing::Framing;

/// A block ends once it has this fraction of the bytes so far. A segment of 1 GiB then has a few thousand blocks.
const BLOCK_FRACTION: u64 = 256;
const BLOCK_LEN: usize = 32;

/// A run of batches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Block {
    end: Offset,
    end_position: u64,
    /// The records from the start of the segment on.
    records: u64,
    contents_crc: u32,
    offsets_crc: u32,
}

impl Block {
    fn add(&mut self, header: &BatchHeader, position: u64) {
        self.end = header.next_offset();
        self.end_position = position + header.size as u64;
        self.records += u64::from(header.record_count.unsigned_abs());
        self.contents_crc = crc32c_append(self.contents_crc, &header.crc.to_be_bytes());
        self.offsets_crc = crc32c_append(self.offsets_crc, &header.base_offset.0.to_be_bytes());
    }

    /// Returns the block, and begins the next.
    fn finish(&mut self) -> Self {
        let finished = *self;
        (self.contents_crc, self.offsets_crc) = (0, 0);
        finished
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let field = |at: usize| Some(u64::from_be_bytes(*bytes.get(at..)?.first_chunk()?));
        Some(Self {
            end: Offset(field(0)? as i64),
            end_position: field(8)?,
            records: field(16)?,
            contents_crc: (field(24)? >> 32) as u32,
            offsets_crc: field(24)? as u32,
        })
    }
}

/// Builds a `.compacted` file.
#[derive(Debug, Default)]
pub(crate) struct CompactedLayoutWriter {
    bytes: Vec<u8>,
    block: Block,
    block_start: u64,
}

impl CompactedLayoutWriter {
    pub(crate) fn add(&mut self, header: &BatchHeader, position: u64) {
        if position - self.block_start > position / BLOCK_FRACTION {
            self.finish_block();
        }
        self.block.add(header, position);
    }

    /// Continues the file that `stored` was read from.
    pub(crate) fn extending(stored: &CompactedLayoutChecker) -> Self {
        let mut writer = Self::default();
        for (at, &block) in stored.blocks.iter().enumerate() {
            if at > 0 {
                writer.finish_block();
            }
            writer.block = block;
        }
        writer
    }

    fn finish_block(&mut self) {
        let block = self.block.finish();
        self.block_start = block.end_position;
        self.bytes.extend(
            [block.end.0 as u64, block.end_position, block.records]
                .map(u64::to_be_bytes)
                .as_flattened(),
        );
        self.bytes.extend(
            [block.contents_crc, block.offsets_crc]
                .map(u32::to_be_bytes)
                .as_flattened(),
        );
    }

    pub(crate) fn into_bytes(mut self) -> Vec<u8> {
        self.finish_block();
        Framing::Binary.encode(self.bytes)
    }
}

/// Compares a segment's batches with its `.compacted` file. A missing or damaged file finds nothing. Neither does one
/// from an earlier compaction, because compaction never adds records or moves batches to other offsets.
#[derive(Debug, Default)]
pub(crate) struct CompactedLayoutChecker {
    blocks: Vec<Block>,
    seen: Block,
    /// The indexes of the blocks that have the right batches at wrong offsets.
    shifted: Vec<usize>,
    has_other_batches: bool,
    has_more_records: bool,
}

impl CompactedLayoutChecker {
    pub(crate) fn new(file: &[u8]) -> Self {
        let intact = Framing::Binary.decode(file);
        let blocks = intact.and_then(|blocks| blocks.chunks(BLOCK_LEN).map(Block::parse).collect());
        Self {
            blocks: blocks.unwrap_or_default(),
            ..Self::default()
        }
    }

    /// The bytes of the whole blocks that overlap `bytes`. A check of a part of the segment must cover them.
    pub(crate) fn blocks_around(&self, bytes: &Range<u64>) -> Range<u64> {
        let ends = || self.blocks.iter().map(|block| block.end_position);
        let start = ends().rfind(|&end| end <= bytes.start).unwrap_or(0);
        start..ends().find(|&end| end >= bytes.end).unwrap_or(bytes.end)
    }

    /// Drops the blocks that end beyond the first `size` bytes.
    pub(crate) fn truncate(&mut self, size: u64) {
        self.blocks.retain(|block| block.end_position <= size);
    }

    /// Whether the file was missing or damaged.
    pub(crate) fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    /// Takes the next intact batch.
    pub(crate) fn add(&mut self, header: &BatchHeader, position: u64) {
        if self.blocks.is_empty() {
            return;
        }
        self.seen.add(header, position);
        let by_offset = self.blocks.partition_point(|block| block.end < self.seen.end);
        self.has_more_records |= self
            .blocks
            .get(by_offset)
            .is_some_and(|block| self.seen.records > block.records);
        let by_position = self
            .blocks
            .partition_point(|block| block.end_position <= position);
        let block = self.blocks.get(by_position);
        if block.is_some_and(|block| block.end_position <= self.seen.end_position) {
            let seen = self.seen.finish();
            match block.filter(|block| {
                (block.end_position, block.contents_crc) == (seen.end_position, seen.contents_crc)
            }) {
                Some(block) if block.offsets_crc != seen.offsets_crc => self.shifted.push(by_position),
                Some(_) => {}
                None => self.has_other_batches = true,
            }
        }
    }

    /// Whether compaction wrote a segment of this size that ends at `end`.
    pub(crate) fn describes(&self, end: Offset, size: u64) -> bool {
        self.blocks
            .last()
            .is_some_and(|last| (last.end, last.end_position) == (end, size))
    }

    /// The number of bytes at the start of the segment that the file describes.
    pub(crate) fn described_bytes(&self) -> u64 {
        self.blocks.last().map_or(0, |last| last.end_position)
    }

    /// Whether the file may describe such a segment, or its first batches.
    pub(crate) fn fits(&self, end: Offset, size: u64) -> bool {
        self.describes(end, size)
            || self
                .blocks
                .last()
                .is_some_and(|last| last.end < end && last.end_position < size)
    }

    /// The damage in a segment of `size` bytes from `base` to `end`, once all its batches were added.
    pub(crate) fn damage(&self, (base, end): (Offset, Offset), size: u64) -> Vec<SegmentDamage> {
        let is_same_file = self.describes(end, size) || self.fits(end, size) && !self.has_other_batches;
        if self.has_more_records && (self.has_other_batches || !is_same_file) {
            let cause = CorruptionKind::OlderCopy;
            return vec![SegmentDamage {
                offsets: base..end,
                bytes: 0..size,
                cause,
            }];
        }
        if is_same_file {
            self.shifted_blocks(base)
        } else {
            Vec::new()
        }
    }

    /// The blocks so far that have the right batches at wrong offsets, in the segment at `base`.
    pub(crate) fn shifted_blocks(&self, base: Offset) -> Vec<SegmentDamage> {
        let damage = |&at: &usize| {
            let previous = at.checked_sub(1).map(|at| self.blocks[at]);
            let (start, position) = previous.map_or((base, 0), |block| (block.end, block.end_position));
            SegmentDamage {
                offsets: start..self.blocks[at].end,
                bytes: position..self.blocks[at].end_position,
                cause: CorruptionKind::Shifted,
            }
        };
        self.shifted.iter().map(damage).collect()
    }
}
