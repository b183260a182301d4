//! Scans the batches in one offset range for matching records.

use std::collections::VecDeque;
use std::time::Instant;

use bytes::Bytes;
use protocol::batch::{BatchHeader, BatchIterator};
use protocol::grpc::v1::{FetchedRecord, RecordOutcome};
use protocol::records::RecordView;
use replication::FetchedRecords;

use super::super::fetch::{BatchDecodeError, open_walk, timestamp};
use super::BUDGET;
use super::ranges::{OffsetRange, ResultOrder};
use crate::records::selection::{RecordSelection, SelectedBatch};
use broker::partitions::aborted::AbortedTransactionFilter;

/// The size limit of one read. A larger batch is still read.
const READ_BYTES: u64 = 1 << 20;

/// The filter, time range and truncation length of a record search.
#[derive(Debug)]
pub(super) struct SearchCriteria {
    pub(super) selection: RecordSelection,
    pub(super) order: ResultOrder,
    /// Milliseconds since the Unix epoch.
    pub(super) from_ms: i64,
    pub(super) until_ms: i64,
    /// The maximum number of bytes returned for each key and value of a matching record.
    pub(super) cut_to: usize,
    /// Whether the records of aborted and open transactions are marked instead of hidden.
    pub(super) includes_uncommitted: bool,
}

/// The matches collected from one offset range.
#[derive(Debug)]
pub(super) struct RangeMatches {
    order: ResultOrder,
    /// The range to scan. It grows to whole batches, so that the next round need not read them again, and shrinks if there
    /// are too many matches.
    part: OffsetRange,
    /// The range within which `part` may grow.
    bounds: OffsetRange,
    /// The maximum number of records and bytes to keep.
    limit: (usize, usize),
    /// The matches, in offset order.
    records: VecDeque<FetchedRecord>,
    bytes: usize,
    pub(super) cost: SearchScanCounters,
    /// Whether the next read names its aborted transactions, and has no open one.
    pub(super) knows_outcomes: bool,
}

/// The amount of data that a search has read while scanning for matches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct SearchScanCounters {
    pub(super) bytes: u64,
    /// The offsets that those bytes span, including the gaps that compaction has left.
    pub(super) offsets: u64,
    /// The number of batches that are corrupt or have an oversized record.
    pub(super) unreadable: u64,
    /// The number of offsets that were deleted before they were read.
    pub(super) deleted: u64,
}

impl RangeMatches {
    pub(super) fn new(
        order: ResultOrder,
        part: OffsetRange,
        bounds: OffsetRange,
        records: usize,
        bytes: usize,
    ) -> Self {
        Self {
            order,
            part,
            bounds,
            limit: (records.max(1), bytes),
            records: VecDeque::new(),
            bytes: 0,
            cost: SearchScanCounters::default(),
            knows_outcomes: true,
        }
    }

    /// The next offset to read, or `None` if the range is finished.
    pub(super) fn next(&self, reached: i64) -> Option<i64> {
        Some(reached.max(self.part.from)).filter(|&next| next < self.part.until)
    }

    /// The size of the read at `next` that reaches the end of the range, as far as the batches so far predict it. The first
    /// read takes one batch, because partitions can differ widely.
    pub(super) fn read_size(&self, next: i64) -> usize {
        let missing = OffsetRange {
            from: next,
            ..self.part
        }
        .offsets();
        let bytes = missing
            .saturating_mul(self.cost.bytes)
            .div_ceil(self.cost.offsets.max(1));
        bytes.clamp(1, READ_BYTES) as usize
    }

    /// Notes that the read at `next` has found the log to start at `first`. The range takes in all that is deleted.
    pub(super) fn skip_deleted(&mut self, mut next: i64, first: i64) {
        if self.cost.bytes + self.cost.deleted == 0 {
            (self.part.from, next) = (self.bounds.from, self.bounds.from);
        }
        let until = first.min(self.bounds.until);
        self.part.until = self.part.until.max(until);
        self.cost.deleted += until.abs_diff(next);
    }

    /// The scanned range and its matches, in the requested order.
    pub(super) fn into_found(self) -> (OffsetRange, VecDeque<FetchedRecord>) {
        let records = match self.order {
            ResultOrder::NewestFirst => self.records.into_iter().rev().collect(),
            ResultOrder::OldestFirst => self.records,
        };
        (self.part, records)
    }

    /// Adds a matching record. If that exceeds the record or byte limit, the matches that come last in the requested
    /// order are dropped, and the scanned offset range shrinks to exclude them.
    pub(super) fn keep(&mut self, record: FetchedRecord) {
        self.bytes += size_in_memory(&record);
        let offset = record.offset;
        self.records.push_back(record);
        let is_full = |this: &Self| this.records.len() >= this.limit.0 || this.bytes >= this.limit.1;
        match self.order {
            ResultOrder::OldestFirst if is_full(self) => {
                (self.part.until, self.bounds.until) = (offset + 1, offset + 1);
            }
            ResultOrder::OldestFirst => {}
            ResultOrder::NewestFirst => {
                while self.records.len() > 1
                    && (self.records.len() > self.limit.0 || self.bytes > self.limit.1)
                {
                    let dropped = self.records.pop_front();
                    self.bytes -= dropped.as_ref().map_or(0, size_in_memory);
                    self.part.from = self.records.front().map_or(self.part.from, |first| first.offset);
                }
            }
        }
    }

    /// Scans fetched batches and returns the next offset. Fails if the batch framing is corrupt, or decoding is given up.
    pub(super) fn scan_batches(
        &mut self,
        from: i64,
        read: FetchedRecords,
        wanted: &SearchCriteria,
    ) -> Result<i64, BatchDecodeError> {
        let (mut next, began) = (from, Instant::now());
        let mut aborted = AbortedTransactionFilter::new(read.aborted);
        for batch in BatchIterator::new(read.records) {
            let (header, batch) = batch?;
            if header.base_offset.get() >= self.part.until {
                return Ok(self.part.until);
            }
            let start = next.min(header.base_offset.get());
            next = header.next_offset().get();
            if self.cost.bytes == 0 {
                self.part.from = self.part.from.min(start.max(self.bounds.from));
            }
            self.part.until = self.part.until.max(next.min(self.bounds.until));
            self.cost.bytes += batch.len() as u64;
            self.cost.offsets += next.abs_diff(start);
            let outcome = match aborted.hides(&header) {
                true if !wanted.includes_uncommitted => continue,
                true => RecordOutcome::Aborted,
                false if header.is_transactional() && !self.knows_outcomes => RecordOutcome::Unknown,
                false => RecordOutcome::Committed,
            };
            match self.scan_batch(&header, &batch, outcome, wanted, began) {
                Err(error @ BatchDecodeError::Unfinished(_)) => return Err(error),
                scanned => self.cost.unreadable += u64::from(scanned.is_err()),
            }
        }
        Ok(next)
    }

    fn scan_batch(
        &mut self,
        header: &BatchHeader,
        batch: &Bytes,
        outcome: RecordOutcome,
        wanted: &SearchCriteria,
        began: Instant,
    ) -> Result<(), BatchDecodeError> {
        let (_, Some(mut walk)) = open_walk(batch)? else {
            return Ok(());
        };
        let batch = SelectedBatch {
            partition: self.part.partition,
            header,
            cut_to: Some(wanted.cut_to),
        };
        let (mut matches, mut reached) = (VecDeque::new(), i64::MIN);
        loop {
            let offsets = self.part.from..self.part.until;
            let is_wanted = |view: &RecordView, _: &[u8]| {
                reached = header.base_offset.get() + i64::from(view.offset_delta);
                Ok(offsets.contains(&reached)
                    && (wanted.from_ms..wanted.until_ms).contains(&timestamp(header, view)))
            };
            let has_more = wanted
                .selection
                .select_next(batch, &mut walk, is_wanted, &mut matches);
            while let Some(mut record) = matches
                .pop_front()
                .filter(|record| record.offset < self.part.until)
            {
                record.set_outcome(outcome);
                self.keep(record);
            }
            if wanted.selection.decodes() && began.elapsed() > BUDGET.1 {
                let why = format!(
                    "decoding these records takes more than {:?}; search fewer offsets, or without decoding",
                    BUDGET.1
                );
                return Err(BatchDecodeError::Unfinished(why));
            }
            if !has_more? || reached + 1 >= self.part.until {
                return Ok(());
            }
        }
    }
}

/// The approximate size of a match in memory, which exceeds its size in a response.
pub(super) fn size_in_memory(record: &FetchedRecord) -> usize {
    let of = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let headers = record
        .headers
        .iter()
        .map(|header| 64 + header.key.len() + of(&header.value));
    let decoded = [&record.decoded_key, &record.decoded_value].into_iter().flatten();
    size_of::<FetchedRecord>()
        + of(&record.key)
        + of(&record.value)
        + headers
            .chain(record.binary_header_keys.iter().map(Bytes::len))
            .sum::<usize>()
        + decoded.map(prost::Message::encoded_len).sum::<usize>()
        + record.display.as_ref().map_or(0, prost::Message::encoded_len)
}

#[cfg(test)]
mod tests {
    use protocol::batch::BatchBuilder;
    use protocol::{Offset, PartitionIndex};

    use super::*;

    fn part(from: i64, until: i64) -> OffsetRange {
        OffsetRange {
            partition: PartitionIndex(0),
            from,
            until,
        }
    }

    /// Ten batches of ten records, whose values are their offsets; the third is damaged.
    fn log() -> FetchedRecords {
        let mut bytes = Vec::new();
        for base in (0..100).step_by(10) {
            let values: Vec<String> = (base..base + 10).map(|offset| format!("v{offset:02}")).collect();
            let records: Vec<_> = values
                .iter()
                .map(|value| (None, Some(value.as_bytes())))
                .collect();
            let builder = BatchBuilder {
                base_offset: Offset(base),
                ..BatchBuilder::default()
            };
            let mut batch = builder.build_records(&records);
            if base == 20 {
                let last = batch.len() - 1;
                batch[last] = 0x7F;
            }
            bytes.extend(batch);
        }
        FetchedRecords {
            records: bytes.into(),
            high_watermark: Some(Offset(100)),
            last_stable_offset: Some(Offset(100)),
            aborted: Vec::new(),
            log_start_offset: Offset(0),
            diverging_epoch: None,
        }
    }

    fn criteria(filter: &str, order: ResultOrder) -> SearchCriteria {
        SearchCriteria {
            selection: RecordSelection::new(filter, None).expect("a filter"),
            order,
            from_ms: i64::MIN,
            until_ms: i64::MAX,
            cut_to: 2,
            includes_uncommitted: false,
        }
    }

    fn search(
        filter: &str,
        order: ResultOrder,
        within: OffsetRange,
        limit: usize,
    ) -> (OffsetRange, Vec<i64>, SearchScanCounters) {
        let wanted = criteria(filter, order);
        let mut gathered = RangeMatches::new(order, within, within, limit, 1 << 20);
        let reached = gathered
            .scan_batches(within.from, log(), &wanted)
            .expect("sound framing");
        assert_eq!(gathered.next(reached), None);
        let cost = gathered.cost;
        let (part, records) = gathered.into_found();
        for record in &records {
            assert_eq!(
                (record.value.as_deref().map(<[u8]>::len), record.value_bytes),
                (Some(2), Some(3))
            );
        }
        (part, records.iter().map(|record| record.offset).collect(), cost)
    }

    #[test]
    fn matches_are_ordered_and_the_scanned_range_is_reported() {
        let (newest, oldest) = (ResultOrder::NewestFirst, ResultOrder::OldestFirst);
        let found = |filter, order, within, limit| {
            let (part, offsets, _) = search(filter, order, within, limit);
            ((part.from, part.until), offsets)
        };
        assert_eq!(
            found("v4", newest, part(0, 100), 3),
            ((47, 100), vec![49, 48, 47])
        );
        assert_eq!(found("v4", oldest, part(0, 100), 3), ((0, 43), vec![40, 41, 42]));
        assert_eq!(
            found("v4", newest, part(0, 45), 9),
            ((0, 45), vec![44, 43, 42, 41, 40])
        );
        assert_eq!(
            found("v4", oldest, part(47, 100), 9),
            ((47, 100), vec![47, 48, 49])
        );
        assert_eq!(found("none", newest, part(0, 100), 3), ((0, 100), vec![]));
    }

    /// The batches of [`log`] that a leader returns for this offset and size limit.
    fn read(from: i64, max_bytes: usize) -> FetchedRecords {
        let whole = log();
        let size = whole.records.len() / 10;
        let start = from as usize / 10 * size;
        let end = whole.records.len().min(start + (max_bytes / size).max(1) * size);
        FetchedRecords {
            records: whole.records.slice(start..end),
            ..whole
        }
    }

    #[test]
    fn rounds_of_any_size_read_each_batch_once_and_find_each_match_once() {
        for order in [ResultOrder::NewestFirst, ResultOrder::OldestFirst] {
            for offsets_per_round in [1, 7, 10, 25, 1000] {
                let wanted = criteria("value ~ ^v.5$", order);
                let (mut left, mut bytes, mut found) = (part(6, 95), 0, Vec::new());
                while left.offsets() > 0 {
                    let next_part = left.next_part(order, offsets_per_round);
                    let mut gathered = RangeMatches::new(order, next_part, left, 100, 1 << 20);
                    let mut reached = i64::MIN;
                    while let Some(next) = gathered.next(reached) {
                        let read = read(next, gathered.read_size(next));
                        bytes += read.records.len();
                        reached = gathered.scan_batches(next, read, &wanted).unwrap();
                    }
                    let (scanned, records) = gathered.into_found();
                    found.extend(records.iter().map(|record| record.offset));
                    left = left.after(order, scanned);
                }
                if order == ResultOrder::NewestFirst {
                    found.reverse();
                }
                assert_eq!(
                    found,
                    [15, 25, 35, 45, 55, 65, 75, 85],
                    "{order:?} {offsets_per_round}"
                );
                assert_eq!(bytes, log().records.len(), "{order:?} {offsets_per_round}");
            }
        }
    }

    #[test]
    fn corrupt_batches_are_counted_and_skipped() {
        let (_, offsets, cost) = search("value ~ ^v.9$", ResultOrder::OldestFirst, part(0, 100), 100);
        assert_eq!(offsets, [9, 19, 39, 49, 59, 69, 79, 89, 99]);
        assert_eq!((cost.offsets, cost.unreadable), (100, 1));
    }
}
