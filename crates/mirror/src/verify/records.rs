//! Compares the records of two batches that cover the same offsets but have different bytes.

use std::io::{BufReader, Read};

use bytes::Bytes;
use protocol::Offset;
use protocol::batch::{BatchHeader, HEADER_LEN, TimestampType};
use protocol::records::{self, DecompressionLimits, RecordIterator, RecordView, RequiredOffsetDeltaOrder};

use super::ClusterSide::{self, Source, Target};
use super::{Difference, comparison::difference};

/// How the records at one offset relate, if they do not contradict each other.
#[derive(Clone, Copy, Debug)]
pub(super) enum RecordMatch {
    Equal,
    OnlyIn(ClusterSide),
}

/// The records of one batch, decompressed one at a time.
struct RecordCursor<'a> {
    side: ClusterSide,
    header: &'a BatchHeader,
    records: RecordIterator<BufReader<Box<dyn Read + Send + 'a>>>,
    current: Option<RecordView>,
}

fn undecodable(side: ClusterSide, header: &BatchHeader, error: impl std::fmt::Display) -> Difference {
    difference(
        header.base_offset,
        format!("the batches differ, and the one in {side} cannot be decoded: {error}"),
    )
}

impl<'a> RecordCursor<'a> {
    fn open(side: ClusterSide, (header, bytes): &'a (BatchHeader, Bytes)) -> Result<Self, Difference> {
        let compression = header
            .compression()
            .map_err(|error| undecodable(side, header, error))?;
        let input = records::open(compression, &bytes[HEADER_LEN..], DecompressionLimits::STORED);
        let input = input.map_err(|error| undecodable(side, header, error))?;
        let records = RecordIterator::keeping(input, header, RequiredOffsetDeltaOrder::Ascending);
        let mut cursor = Self {
            side,
            header,
            records,
            current: None,
        };
        cursor.advance()?;
        Ok(cursor)
    }

    fn advance(&mut self) -> Result<(), Difference> {
        self.current = self
            .records
            .next_record()
            .map_err(|error| undecodable(self.side, self.header, error))?;
        Ok(())
    }

    fn offset(&self) -> Option<Offset> {
        self.header
            .base_offset
            .checked_add(self.current?.offset_delta.into())
    }

    /// The timestamp that a consumer sees.
    fn timestamp(&self, record: &RecordView) -> i64 {
        match self.header.timestamp_type() {
            TimestampType::CreateTime => record.timestamp,
            TimestampType::LogAppendTime => self.header.max_timestamp,
        }
    }

    /// The first field in which the current records differ.
    fn differing_field(&self, other: &Self) -> Option<&'static str> {
        let (ours, theirs) = (self.current?, other.current?);
        let (our_bytes, their_bytes) = (self.records.record(), other.records.record());
        if ours.key.map(|key| key.of(our_bytes)) != theirs.key.map(|key| key.of(their_bytes)) {
            Some("keys")
        } else if ours.value.map(|value| value.of(our_bytes))
            != theirs.value.map(|value| value.of(their_bytes))
        {
            Some("values")
        } else if ours.headers(our_bytes) != theirs.headers(their_bytes) {
            Some("headers")
        } else {
            (self.timestamp(&ours) != other.timestamp(&theirs)).then_some("timestamps")
        }
    }
}

/// Calls `on_match` for each offset at which either batch has a record, until two records differ.
pub(super) fn compare_records(
    source: &(BatchHeader, Bytes),
    target: &(BatchHeader, Bytes),
    mut on_match: impl FnMut(Offset, RecordMatch) -> Result<(), Difference>,
) -> Result<(), Difference> {
    let (mut source, mut target) = (
        RecordCursor::open(Source, source)?,
        RecordCursor::open(Target, target)?,
    );
    while let Some(offset) = source.offset().into_iter().chain(target.offset()).min() {
        if target.offset() != Some(offset) {
            on_match(offset, RecordMatch::OnlyIn(Source))?;
            source.advance()?;
        } else if source.offset() != Some(offset) {
            on_match(offset, RecordMatch::OnlyIn(Target))?;
            target.advance()?;
        } else if let Some(field) = source.differing_field(&target) {
            return Err(difference(offset, format!("the records' {field} differ")));
        } else {
            on_match(offset, RecordMatch::Equal)?;
            source.advance()?;
            target.advance()?;
        }
    }
    Ok(())
}
