//! A remote segment: record batches exactly as in the log, followed by a footer.
//!
//! The footer divides the batches into blocks. A block holds whole batches and has its own checksum, so a read needs one
//! block and nothing around it.

use bytes::Bytes;
use prost::Message;
use prost::encoding::{WireType, decode_key, decode_varint};
use protocol::batch::BatchHeader;
use protocol::checksum::{crc32c, crc32c_append};
use protocol::grpc::v1::{
    RemoteAbortedTransaction, RemoteBlock, RemoteSegment, RemoteSegmentFooter, TierEpochStart,
};
use protocol::{Offset, ProducerId};
use replication::TieredOutcomes;
use storage::format::TransactionIndexEntry;
use storage::{AbortedTransaction, ProducerState};

/// The distance in bytes between two entries of a block's index in memory.
const INDEX_INTERVAL: usize = 8 << 10;
/// The number of producers without an open transaction whose last batches a footer lists.
const MAX_PRODUCERS: usize = 4096;

/// Collects a segment's footer while its batches are written.
#[derive(Debug)]
pub(crate) struct SegmentBuilder {
    block_bytes: usize,
    blocks: Vec<RemoteBlock>,
    base: Offset,
    first_timestamp: Option<i64>,
    /// The offset after the last batch.
    pub(crate) end: Offset,
    /// The size of the batches.
    pub(crate) bytes: u64,
    /// The first offset of each leader epoch.
    pub(crate) epochs: Vec<TierEpochStart>,
    /// The offset after the last transactional batch, or 0.
    pub(crate) transactional_end: Offset,
}

impl SegmentBuilder {
    /// Begins a segment at `base`. A block exceeds `block_bytes` only if it has a single batch.
    pub(crate) fn new(base: Offset, block_bytes: usize) -> Self {
        Self {
            block_bytes,
            blocks: Vec::new(),
            base,
            first_timestamp: None,
            end: base,
            bytes: 0,
            epochs: Vec::new(),
            transactional_end: Offset::ZERO,
        }
    }

    /// Adds whole batches that follow the earlier ones.
    pub(crate) fn add(&mut self, mut batches: &[u8]) -> Result<(), String> {
        while !batches.is_empty() {
            let header = BatchHeader::parse(batches).map_err(|error| error.to_string())?;
            if header.next_offset() <= self.end {
                return Err(format!(
                    "the batch at offset {} is out of order",
                    header.base_offset
                ));
            }
            let (batch, rest) = batches.split_at(header.size);
            if self
                .blocks
                .last()
                .is_none_or(|block| block.bytes as usize + batch.len() > self.block_bytes)
            {
                self.blocks.push(RemoteBlock {
                    position: self.bytes,
                    max_timestamp: -1,
                    ..RemoteBlock::default()
                });
            }
            let block = self.blocks.last_mut().expect("a block was added");
            block.end_offset = header.next_offset().get();
            block.bytes += batch.len() as u32;
            block.crc = crc32c_append(block.crc, batch);
            if header.record_count > 0 {
                self.first_timestamp.get_or_insert(header.max_timestamp);
                block.max_timestamp = block.max_timestamp.max(header.max_timestamp);
            }
            if self
                .epochs
                .last()
                .is_none_or(|last| last.epoch != header.leader_epoch.get())
            {
                self.epochs.push(TierEpochStart {
                    epoch: header.leader_epoch.get(),
                    start_offset: header.base_offset.max(self.end).get(),
                });
            }
            self.end = header.next_offset();
            if header.is_transactional() {
                self.transactional_end = self.end;
            }
            self.bytes += batch.len() as u64;
            batches = rest;
        }
        Ok(())
    }

    /// The segment's entry in a manifest.
    pub(crate) fn describe(&self, key: String, footer_bytes: u64, uploaded_ms: i64) -> RemoteSegment {
        let timestamps = self.blocks.iter().map(|block| block.max_timestamp);
        RemoteSegment {
            key,
            base_offset: self.base.get(),
            end_offset: self.end.get(),
            batch_bytes: self.bytes,
            footer_bytes,
            max_timestamp: timestamps.max().unwrap_or(-1),
            uploaded_ms,
            first_timestamp: self.first_timestamp.unwrap_or(-1),
        }
    }

    /// Encodes the footer of a compacted segment that ends where the one with the footer `last` did. It has no aborted
    /// records, so only the transactions that span its end are listed.
    pub(crate) fn footer_replacing(&self, last: &Footer) -> Bytes {
        let aborted = last.0.aborted.iter().copied();
        super::encode(&RemoteSegmentFooter {
            blocks: self.blocks.clone(),
            aborted: aborted
                .filter(|aborted| aborted.marker_offset >= self.end.get())
                .collect(),
            open_transactions: last.0.open_transactions.clone(),
        })
    }

    /// Encodes the footer. `aborted` are the transactions that overlap the segment, and `producers` is the state at its
    /// end.
    pub(crate) fn footer(&self, aborted: &[TransactionIndexEntry], mut producers: ProducerState) -> Bytes {
        let aborted = aborted.iter().map(|entry| RemoteAbortedTransaction {
            producer_id: entry.producer_id.get(),
            first_offset: entry.first_offset.get(),
            marker_offset: entry.last_offset.get(),
        });
        producers.retain_recent(MAX_PRODUCERS);
        super::encode(&RemoteSegmentFooter {
            blocks: self.blocks.clone(),
            aborted: aborted.collect(),
            open_transactions: producers.snapshot_bytes().into(),
        })
    }
}

/// A validated [`RemoteSegmentFooter`]. It has at least one block, and its blocks are adjacent and in offset order.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Footer(pub(crate) RemoteSegmentFooter);

impl Footer {
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        Self::validate(super::decode(bytes)?)
    }

    /// Decodes and verifies the blocks and the aborted transactions of a footer of `length` bytes, from its beginning
    /// `head` and its final `checksum`. The result has no producers. `None` means that the whole footer must be read.
    ///
    /// The producer snapshot comes last, and begins with the CRC of its other bytes. The CRC of a concatenation follows
    /// from the CRCs and the lengths of its parts, so the footer's checksum can be computed without those bytes.
    pub(crate) fn decode_index(head: &[u8], checksum: &[u8], length: usize) -> Option<Self> {
        const PRODUCERS_FIELD: u32 = 3;
        let message = head.strip_prefix(&[super::VERSION])?;
        let mut rest = message;
        let index = loop {
            let before = &message[..message.len() - rest.len()];
            let (field, WireType::LengthDelimited) = decode_key(&mut rest).ok()? else {
                return None;
            };
            let bytes = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
            if field == PRODUCERS_FIELD {
                break before;
            }
            rest = rest.get(bytes..)?;
        };
        let (_snapshot_version, rest) = rest.split_first_chunk::<2>()?;
        let (skipped_crc, rest) = rest.split_first_chunk()?;
        let read = &head[..head.len() - rest.len()];
        let zeros = vec![0; length.checked_sub(read.len() + checksum.len())?];
        let crc = crc32c_append(crc32c(read), &zeros) ^ crc32c(&zeros) ^ u32::from_be_bytes(*skipped_crc);
        if crc.to_be_bytes() != checksum {
            return None;
        }
        Self::validate(RemoteSegmentFooter::decode(index).ok()?).ok()
    }

    fn validate(footer: RemoteSegmentFooter) -> Result<Self, String> {
        let (mut position, mut end) = (0, 0);
        for block in &footer.blocks {
            if block.position != position || block.bytes == 0 || block.end_offset <= end {
                return Err(format!("its block at byte {} is out of order", block.position));
            }
            (position, end) = (position + u64::from(block.bytes), block.end_offset);
        }
        if footer.blocks.is_empty() {
            return Err("it has no blocks".to_owned());
        }
        Ok(Self(footer))
    }

    /// Searches the last bytes of a segment, which begin at the position `start`, for its footer. Also returns the footer's position.
    pub(crate) fn find(tail: &[u8], start: u64) -> Option<(u64, Self)> {
        /// The version, and the tag of the first block.
        const BEGINNING: [u8; 2] = [super::VERSION, 0x0a];
        /// Each attempt computes a checksum, and records may be full of those two bytes.
        const MAX_ATTEMPTS: usize = 1024;
        let candidates = (0..tail.len())
            .rev()
            .filter(|&at| tail[at..].starts_with(&BEGINNING));
        candidates.take(MAX_ATTEMPTS).find_map(|at| {
            let footer = Self::decode(&tail[at..]).ok()?;
            let position = footer
                .0
                .blocks
                .last()
                .map(|last| last.position + u64::from(last.bytes))?;
            (position == start + at as u64).then_some((position, footer))
        })
    }

    /// Whether the footer and the manifest's entry agree on the end offset.
    pub(crate) fn ends_like(&self, segment: &RemoteSegment) -> bool {
        self.0.blocks.last().map(|last| last.end_offset) == Some(segment.end_offset)
    }

    /// The index of the first block that ends after `offset`, or the number of blocks.
    pub(crate) fn block_with(&self, offset: Offset) -> usize {
        self.0
            .blocks
            .partition_point(|block| block.end_offset <= offset.get())
    }

    /// The aborted transactions that overlap `from..until`. One that ended before `from` must not be listed: a consumer
    /// would never see its marker, and would drop the producer's later transactions.
    pub(crate) fn aborted_within(&self, from: Offset, until: Offset) -> Vec<AbortedTransaction> {
        let begun = self
            .0
            .aborted
            .iter()
            .take_while(|aborted| aborted.first_offset < until.get());
        let overlapping = begun.filter(|aborted| aborted.marker_offset >= from.get());
        let listed = overlapping.map(|aborted| AbortedTransaction {
            producer_id: ProducerId(aborted.producer_id),
            first_offset: Offset(aborted.first_offset),
        });
        listed.collect()
    }

    /// The transactions that are open at `end`, the end of the segment, and how they ended.
    pub(crate) fn outcomes(&self, end: Offset) -> Result<TieredOutcomes, String> {
        let spanning = self
            .0
            .aborted
            .iter()
            .filter(|aborted| aborted.marker_offset >= end.get());
        Ok(TieredOutcomes {
            open: ProducerState::from_snapshot(&self.0.open_transactions)
                .map_err(|error| error.to_string())?,
            aborted: spanning.map(|aborted| ProducerId(aborted.producer_id)).collect(),
        })
    }
}

/// A downloaded and verified block.
#[derive(Debug)]
pub(crate) struct Block {
    bytes: Bytes,
    /// The base offsets and positions of some batches, including the first.
    index: Vec<(Offset, usize)>,
}

impl Block {
    /// Verifies `bytes` against the footer's entry.
    pub(crate) fn new(bytes: Bytes, listed: &RemoteBlock) -> Result<Self, String> {
        let damaged = |what: &str| format!("the block at byte {} {what}", listed.position);
        if bytes.len() != listed.bytes as usize || crc32c(&bytes) != listed.crc {
            return Err(damaged("does not match its checksum"));
        }
        let (mut index, mut position, mut end) = (Vec::<(Offset, usize)>::new(), 0, Offset::ZERO);
        while position < bytes.len() {
            let header = BatchHeader::parse(&bytes[position..]).ok();
            let header = header
                .filter(|header| header.base_offset >= end)
                .ok_or_else(|| damaged("has an invalid batch"))?;
            if index
                .last()
                .is_none_or(|&(_, indexed)| position - indexed >= INDEX_INTERVAL)
            {
                index.push((header.base_offset, position));
            }
            (position, end) = (position + header.size, header.next_offset());
        }
        if end.get() != listed.end_offset {
            return Err(damaged("ends at another offset than its footer says"));
        }
        Ok(Self { bytes, index })
    }

    /// The batches that end after `from`.
    pub(crate) fn batches_from(&self, from: Offset) -> impl Iterator<Item = (BatchHeader, &[u8])> {
        let after = self.index.partition_point(|&(base, _)| base <= from);
        let mut rest = &self.bytes[after.checked_sub(1).map_or(0, |at| self.index[at].1)..];
        let batches = std::iter::from_fn(move || {
            let header = BatchHeader::parse(rest).ok()?;
            let batch;
            (batch, rest) = rest.split_at(header.size);
            Some((header, batch))
        });
        batches.skip_while(move |(header, _)| header.next_offset() <= from)
    }
}
