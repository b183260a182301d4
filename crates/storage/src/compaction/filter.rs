//! Filters one batch, like Kafka's `MemoryRecords.filterTo` under the rules of its `Cleaner`.

use std::io::{self, Read};

use protocol::Offset;
use protocol::batch::{
    BatchError, BatchHeader, CompactedHeaderFields, Compression, HEADER_LEN, TimestampType, emptied, thin,
};
use protocol::records::{
    DecompressionLimits, RecompressError, RecordIterator, RecordIteratorError, RecordView,
    RequiredOffsetDeltaOrder, open, put_with_timestamp_delta, recompress,
};

use super::offset_map::OffsetMap;
use super::removal::TombstoneRemovalBounds;
use super::retained_offsets::RetainedOffsetSet;
use super::transactions::MarkerType;

/// The maximum size of a rewritten batch, in bytes.
const BATCH_MAX: usize = i32::MAX as usize;

/// Why a batch cannot be cleaned. The log is left as it is.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FilterError {
    /// The records do not match the batch header.
    #[error(transparent)]
    Records(#[from] RecordIteratorError),
    /// The batch header has an unknown compression codec.
    #[error(transparent)]
    Header(#[from] BatchError),
    /// The recompressed batch would exceed 2 GiB.
    #[error("the batch exceeds 2 GiB when it is recompressed")]
    TooLarge,
}

/// The filter settings for all batches of one compaction.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CompactionFilter<'a> {
    /// The map from each key to its newest offset.
    pub(crate) map: &'a OffsetMap,
    pub(crate) survivors: &'a RetainedOffsetSet,
    /// The time, ms since 1970.
    pub(crate) now_ms: i64,
    /// The delete horizon (the time after which they may be removed) to set for tombstones that compaction sees for the
    /// first time, in ms since 1970.
    pub(crate) horizon_ms: i64,
    pub(crate) removal: TombstoneRemovalBounds,
}

/// What compaction knows about a batch from its header and from transaction state, before it reads the records.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct BatchCompactionInputs {
    /// Whether all records are discarded, because they were aborted or belong to an expired transaction marker.
    pub(crate) discard_records: bool,
    /// Whether the batch header is retained even if no record remains.
    pub(crate) keep_empty: bool,
    /// Whether the batch is the marker of a transaction with no remaining data, so that it gets a delete horizon and is
    /// removed later.
    pub(crate) lone_marker: bool,
}

/// The result of filtering a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BatchDecision {
    /// The batch was removed.
    Dropped,
    /// The batch is retained unchanged.
    Untouched,
    /// The batch was rewritten with fewer records, no records, or a new delete horizon.
    Rewritten,
}

/// The result of applying the compaction filter to one batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FilteredBatch {
    pub(crate) disposition: BatchDecision,
    pub(crate) records_read: u64,
    pub(crate) records_kept: u64,
    /// Records that are not kept because they have no key.
    pub(crate) without_key: u64,
    /// The delete horizon of the tombstones that the batch still holds, or of its transaction marker if the transaction
    /// has no data left.
    pub(crate) horizon_ms: Option<i64>,
}

/// The result of compaction's first pass over a batch's records, which determines whether the batch is dropped, kept or
/// rewritten.
#[derive(Clone, Copy, Debug)]
struct BatchRetainedRecordCounts {
    read: u64,
    kept: u64,
    without_key: u64,
    tombstones: bool,
    max_timestamp: i64,
}

impl CompactionFilter<'_> {
    /// Whether every record in the batch is known to be superseded by a newer record with the same key.
    pub(crate) fn is_superseded(&self, header: &BatchHeader) -> bool {
        !header.is_control()
            && header.record_count > 0
            && self.survivors.none_in(header.base_offset..header.next_offset())
    }

    /// Appends the retained part of `batch` to `out`. For a batch that [is superseded](Self::is_superseded), the header
    /// is sufficient input.
    pub(crate) fn apply(
        &self,
        batch: &[u8],
        header: &BatchHeader,
        status: BatchCompactionInputs,
        out: &mut Vec<u8>,
    ) -> Result<FilteredBatch, FilterError> {
        let survey = self.survey(batch, header, status)?;
        let old_horizon = header.delete_horizon();
        let horizon_ms = (survey.kept > 0 && (survey.tombstones || status.lone_marker))
            .then(|| old_horizon.unwrap_or(self.horizon_ms));
        let filtered = |disposition| FilteredBatch {
            disposition,
            records_read: survey.read,
            records_kept: survey.kept,
            without_key: survey.without_key,
            horizon_ms,
        };
        if survey.kept == 0 {
            if !status.keep_empty {
                return Ok(filtered(BatchDecision::Dropped));
            }
            if survey.read > 0 || header.record_count > 0 {
                out.extend_from_slice(&emptied(batch));
                return Ok(filtered(BatchDecision::Rewritten));
            }
            out.extend_from_slice(batch);
            return Ok(filtered(BatchDecision::Untouched));
        }
        let new_horizon = horizon_ms.filter(|_| old_horizon.is_none());
        if survey.kept == survey.read && new_horizon.is_none() {
            out.extend_from_slice(batch);
            return Ok(filtered(BatchDecision::Untouched));
        }
        let thinned = CompactedHeaderFields {
            record_count: survey.kept as i32,
            base_timestamp: new_horizon.unwrap_or(header.base_timestamp),
            delete_horizon: new_horizon.or(old_horizon).is_some(),
            max_timestamp: match header.timestamp_type() {
                TimestampType::CreateTime => survey.max_timestamp,
                TimestampType::LogAppendTime => header.max_timestamp,
            },
        };
        let kept = RetainedRecordsReader {
            filter: self,
            header,
            walk: walk(batch, header)?,
            new_base: new_horizon,
            pending: Vec::new(),
            at: 0,
        };
        let mut rewritten =
            recompress(batch, kept, header.compression()?, BATCH_MAX).map_err(|error| match error {
                RecompressError::TooLarge => FilterError::TooLarge,
                RecompressError::Open(error) => FilterError::Records(walk_error(error)),
            })?;
        thin(&mut rewritten, &thinned);
        out.extend_from_slice(&rewritten);
        Ok(filtered(BatchDecision::Rewritten))
    }

    fn survey(
        &self,
        batch: &[u8],
        header: &BatchHeader,
        status: BatchCompactionInputs,
    ) -> Result<BatchRetainedRecordCounts, FilterError> {
        let mut survey = BatchRetainedRecordCounts {
            read: 0,
            kept: 0,
            without_key: 0,
            tombstones: false,
            max_timestamp: -1,
        };
        if status.discard_records || self.is_superseded(header) {
            survey.read = header.record_count.max(0) as u64;
            return Ok(survey);
        }
        // A delete horizon may start only once the deleted records are gone, and nothing is removed beyond the offset
        // map.
        let has_deleted = header.next_offset() <= self.map.end() && !header.is_control();
        let mut walk = walk(batch, header)?;
        while let Some((record, bytes)) = walk.next_record()? {
            survey.read += 1;
            if self.keeps(header, &record, bytes) {
                survey.kept += 1;
                survey.tombstones |= record.value.is_none() && has_deleted;
                survey.max_timestamp = survey.max_timestamp.max(record.timestamp);
            } else if record.key.is_none() {
                survey.without_key += 1;
            }
        }
        Ok(survey)
    }

    fn keeps(&self, header: &BatchHeader, record: &RecordView, bytes: &[u8]) -> bool {
        if header.is_control() {
            return true;
        }
        let offset = Offset(header.base_offset.0 + i64::from(record.offset_delta));
        if offset >= self.map.end() {
            return true;
        }
        // Cheaper than hashing its key.
        if self.survivors.none_in(offset..offset.next()) {
            return false;
        }
        // A record without a key predates the topic's compaction, and is dropped.
        let Some(key) = record.key else { return false };
        let is_newest = self.survivors.contains(offset)
            || self.map.get(key.of(bytes)).is_none_or(|newest| offset >= newest);
        is_newest && !(record.value.is_none() && self.may_remove(header, offset))
    }

    /// Whether the marker or tombstone at `offset` has expired, and no replica needs it any more.
    pub(crate) fn may_remove(&self, header: &BatchHeader, offset: Offset) -> bool {
        let has_expired = header
            .delete_horizon()
            .is_some_and(|horizon| horizon <= self.now_ms);
        has_expired && self.removal.allows(offset)
    }
}

/// An iterator over a stored batch's records and their raw bytes.
pub(crate) enum StoredRecordIterator<'a> {
    InPlace(RecordIterator<&'a [u8]>),
    Decompressing(RecordIterator<io::BufReader<Box<dyn Read + Send + 'a>>>),
}

impl StoredRecordIterator<'_> {
    pub(crate) fn next_record(&mut self) -> Result<Option<(RecordView, &[u8])>, RecordIteratorError> {
        match self {
            Self::InPlace(walk) => walk.next_in_place(),
            Self::Decompressing(walk) => Ok(walk.next_record()?.map(|record| (record, walk.record()))),
        }
    }
}

pub(crate) fn walk<'a>(
    batch: &'a [u8],
    header: &BatchHeader,
) -> Result<StoredRecordIterator<'a>, FilterError> {
    let records = &batch[HEADER_LEN..];
    Ok(match header.compression()? {
        Compression::None => StoredRecordIterator::InPlace(RecordIterator::new(
            records,
            header,
            RequiredOffsetDeltaOrder::Ascending,
        )),
        codec => {
            let opened =
                open(codec, records, DecompressionLimits::STORED).map_err(RecordIteratorError::from)?;
            StoredRecordIterator::Decompressing(RecordIterator::keeping(
                opened,
                header,
                RequiredOffsetDeltaOrder::Ascending,
            ))
        }
    })
}

/// Returns the marker type (such as commit or abort) of a control batch, or `None` if the batch has no records.
pub(crate) fn marker_of(batch: &[u8], header: &BatchHeader) -> Result<Option<MarkerType>, FilterError> {
    let mut walk = walk(batch, header)?;
    let record = walk.next_record()?;
    Ok(record.map(|(record, bytes)| MarkerType::of_key(record.key.map(|key| key.of(bytes)))))
}

/// Extracts a record parsing error (`RecordIteratorError`) that the compression codec passed through as an I/O error.
fn walk_error(error: io::Error) -> RecordIteratorError {
    match error
        .get_ref()
        .and_then(|inner| inner.downcast_ref::<RecordIteratorError>())
    {
        Some(&walk) => walk,
        None => error.into(),
    }
}

/// A reader that streams the retained records of a batch, holding only one in memory at a time.
struct RetainedRecordsReader<'a> {
    filter: &'a CompactionFilter<'a>,
    header: &'a BatchHeader,
    walk: StoredRecordIterator<'a>,
    /// The new base timestamp of the rewritten batch, if it changes.
    new_base: Option<i64>,
    pending: Vec<u8>,
    at: usize,
}

impl RetainedRecordsReader<'_> {
    /// Puts the next retained record into `pending`, or nothing if no record remains.
    fn advance(&mut self) -> Result<(), RecordIteratorError> {
        self.pending.clear();
        self.at = 0;
        while let Some((record, bytes)) = self.walk.next_record()? {
            if !self.filter.keeps(self.header, &record, bytes) {
                continue;
            }
            match self.new_base {
                None => self.pending.extend_from_slice(bytes),
                Some(base) => {
                    let delta = record.timestamp.wrapping_sub(base);
                    put_with_timestamp_delta(&mut self.pending, bytes, delta)
                        .expect("a record that was already parsed is valid");
                }
            }
            break;
        }
        Ok(())
    }
}

impl Read for RetainedRecordsReader<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.at == self.pending.len() {
            self.advance().map_err(io::Error::other)?;
        }
        let read = (&self.pending[self.at..]).read(out)?;
        self.at += read;
        Ok(read)
    }
}
