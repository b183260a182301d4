//! The pure state machine that compares two logs of one partition.
//!
//! Compaction removes whole batches, or records within a batch, but never changes a batch's first and last offset. The
//! batches of both logs are therefore merged by offset: each one has a counterpart with the same range, or none at all.

use bytes::Bytes;
use protocol::Offset;
use protocol::batch::{BatchError, BatchHeader, BatchIterator, verify_crc};

use super::ClusterSide::{self, Source, Target};
use super::records::{RecordMatch, compare_records};
use super::{Difference, PartitionReport};

/// The offsets of a log when the comparison begins.
#[derive(Clone, Copy, Debug)]
pub(super) struct LogBounds {
    pub(super) start: Offset,
    pub(super) end: Offset,
    pub(super) is_compacted: bool,
}

/// The result of reading a log at the offset that the comparison wanted.
#[derive(Debug)]
pub(super) enum LogRead {
    /// Complete batches.
    Batches(Bytes),
    /// Retention has moved the log start offset past the wanted offset.
    StartAdvanced(Offset),
    /// The leader reports that the batch at the wanted offset is corrupt.
    Corrupt,
    Failed(String),
}

type ParsedBatch = (BatchHeader, Bytes);

#[derive(Debug)]
struct LogCursor {
    bounds: LogBounds,
    /// The offset after `head`, or else the next offset to read.
    next: Offset,
    /// The next batch to compare.
    head: Option<ParsedBatch>,
    /// The fetched batches after `head`.
    rest: BatchIterator,
}

impl LogCursor {
    fn new(bounds: LogBounds, next: Offset) -> Self {
        Self {
            bounds,
            next,
            head: None,
            rest: BatchIterator::new(Bytes::new()),
        }
    }

    /// Moves the next fetched batch below `limit` to `head`, if that is empty.
    fn fill(&mut self, limit: Offset) -> Result<(), BatchError> {
        while self.head.is_none() && self.next < limit {
            let Some((header, bytes)) = self.rest.next().transpose()? else {
                break;
            };
            if header.base_offset >= limit {
                self.next = limit;
            } else if header.next_offset() > self.next {
                self.next = header.next_offset();
                self.head = Some((header, bytes));
            }
        }
        Ok(())
    }
}

/// Compares two logs from the source's start offset to the lower of their end offsets.
#[derive(Debug)]
pub(super) struct PartitionComparison {
    source: LogCursor,
    target: LogCursor,
    limit: Offset,
    report: PartitionReport,
}

impl PartitionComparison {
    pub(super) fn new(source: LogBounds, target: LogBounds) -> Self {
        let mut report = PartitionReport {
            lag: source.end.distance_from(target.end).unwrap_or(0),
            ..PartitionReport::default()
        };
        report
            .only_in_target
            .add(target.start, source.start.min(target.end));
        Self {
            source: LogCursor::new(source, source.start),
            target: LogCursor::new(target, source.start.max(target.start)),
            limit: source.end.min(target.end),
            report,
        }
    }

    fn cursor(&mut self, side: ClusterSide) -> &mut LogCursor {
        match side {
            Source => &mut self.source,
            Target => &mut self.target,
        }
    }

    fn has_failed(&self) -> bool {
        self.report.difference.is_some() || self.report.error.is_some()
    }

    /// The offset at which a log must be read before the comparison can continue.
    pub(super) fn wanted(&self, side: ClusterSide) -> Option<Offset> {
        let cursor = if side == Source {
            &self.source
        } else {
            &self.target
        };
        (!self.has_failed() && cursor.head.is_none() && cursor.next < self.limit).then_some(cursor.next)
    }

    pub(super) fn is_done(&self) -> bool {
        self.wanted(Source).is_none() && self.wanted(Target).is_none()
    }

    /// The number of offsets that are still to be compared.
    pub(super) fn remaining(&self) -> u64 {
        let position = self.source.next.min(self.target.next);
        self.limit
            .distance_from(position)
            .filter(|_| !self.is_done())
            .unwrap_or(0)
    }

    /// Takes the result of a read at [`PartitionComparison::wanted`], and compares as far as possible. A read that makes no
    /// progress is an error, so the comparison always ends.
    pub(super) fn on_read(&mut self, side: ClusterSide, read: LogRead) {
        let Some(wanted) = self.wanted(side) else {
            return;
        };
        match read {
            LogRead::Batches(batches) => {
                self.cursor(side).rest = BatchIterator::new(batches);
                self.fill(side);
            }
            LogRead::StartAdvanced(start) => {
                if side == Source {
                    self.report.only_in_target.add(wanted, start.min(self.limit));
                }
                let cursor = self.cursor(side);
                (cursor.bounds.start, cursor.next) = (start, start);
            }
            LogRead::Corrupt => {
                let reason = format!("the leader in {side} reports a corrupt batch");
                self.report.difference = Some(difference(wanted, reason));
                return;
            }
            LogRead::Failed(error) => self.report.fail(side, error),
        }
        if self.cursor(side).next <= wanted {
            self.report.fail(
                side,
                format_args!("the leader returned no batch at or after offset {wanted}"),
            );
        }
        while !self.has_failed() && self.wanted(Source).is_none() && self.wanted(Target).is_none() {
            match self.step() {
                Ok(true) => [Source, Target].into_iter().for_each(|side| self.fill(side)),
                Ok(false) => break,
                Err(difference) => self.report.difference = Some(difference),
            }
        }
    }

    pub(super) fn into_report(mut self) -> PartitionReport {
        let (source, target) = (self.source.bounds, self.target.bounds);
        self.report
            .only_in_target
            .add(source.end.max(target.start), target.end);
        self.report
    }

    fn fill(&mut self, side: ClusterSide) {
        let limit = self.limit;
        if let Err(error) = self.cursor(side).fill(limit) {
            let offset = self.cursor(side).next;
            self.report
                .fail(side, format_args!("at offset {offset}: {error}"));
        }
    }

    /// Consumes the lowest batch and its counterpart. Returns false if both logs have reached the limit.
    fn step(&mut self) -> Result<bool, Difference> {
        match (self.source.head.take(), self.target.head.take()) {
            (None, None) => return Ok(false),
            (Some(source), Some(target)) if source.0.next_offset() <= target.0.base_offset => {
                self.target.head = Some(target);
                self.on_unpaired_batch(Source, &source)?;
            }
            (Some(source), Some(target)) if target.0.next_offset() <= source.0.base_offset => {
                self.source.head = Some(source);
                self.on_unpaired_batch(Target, &target)?;
            }
            (Some(source), Some(target)) => self.on_batch_pair(&source, &target)?,
            (Some(source), None) => self.on_unpaired_batch(Source, &source)?,
            (None, Some(target)) => self.on_unpaired_batch(Target, &target)?,
        }
        Ok(true)
    }

    fn on_unpaired_batch(&mut self, side: ClusterSide, batch: &ParsedBatch) -> Result<(), Difference> {
        check_crc(side, batch)?;
        // Compaction keeps some batches without records, and Kafka and Ottla keep different ones.
        if batch.0.record_count == 0 {
            return Ok(());
        }
        self.on_unpaired_offsets(side, batch.0.base_offset, batch.0.next_offset())
    }

    /// Accounts for offsets at which only `side` has records.
    fn on_unpaired_offsets(
        &mut self,
        side: ClusterSide,
        start: Offset,
        end: Offset,
    ) -> Result<(), Difference> {
        let (source, target) = (self.source.bounds, self.target.bounds);
        // Offsets below the source's start have been reported already.
        let start = start.max(source.start);
        match side {
            _ if start >= end => {}
            Source if target.is_compacted && start >= target.start => {
                self.report.compacted_in_target.add(start, end);
            }
            Source => self.report.missing.add(start, end),
            Target if source.is_compacted => self.report.only_in_target.add(start, end),
            Target => {
                return Err(difference(
                    start,
                    "only the target has a record here, and the source is not compacted",
                ));
            }
        }
        Ok(())
    }

    fn on_batch_pair(&mut self, source: &ParsedBatch, target: &ParsedBatch) -> Result<(), Difference> {
        let (header, base) = (&source.0, source.0.base_offset);
        check_crc(Source, source)?;
        // The target's log may start inside this batch, which hides the first records from its consumers.
        let hidden_end = self.target.bounds.start.min(header.next_offset());
        if header.record_count > 0 {
            self.report
                .missing
                .add(base.max(self.source.bounds.start), hidden_end);
        }
        if source.1 == target.1 {
            self.report.verified_records += u64::try_from(header.record_count).unwrap_or(0);
            return Ok(());
        }
        check_crc(Target, target)?;
        compare_headers(header, &target.0)
            .map_err(|reason| difference(base.min(target.0.base_offset), reason))?;
        compare_records(source, target, |offset, found| match found {
            RecordMatch::Equal => {
                self.report.verified_records += 1;
                Ok(())
            }
            RecordMatch::OnlyIn(Source) if offset < hidden_end => Ok(()),
            RecordMatch::OnlyIn(side) => self.on_unpaired_offsets(side, offset, offset.next()),
        })?;
        if self.source.bounds.is_compacted || self.target.bounds.is_compacted {
            return Ok(());
        }
        Err(difference(
            base,
            "the batches' bytes differ, and neither topic is compacted",
        ))
    }
}

pub(super) fn difference(offset: Offset, reason: impl Into<String>) -> Difference {
    Difference {
        offset,
        reason: reason.into(),
    }
}

fn check_crc(side: ClusterSide, (header, bytes): &ParsedBatch) -> Result<(), Difference> {
    verify_crc(bytes).map_err(|error| {
        difference(
            header.base_offset,
            format!("the batch in {side} is corrupt: {error}"),
        )
    })
}

/// Compares the header fields that compaction preserves.
fn compare_headers(source: &BatchHeader, target: &BatchHeader) -> Result<(), String> {
    let fields = |header: &BatchHeader| {
        [
            ("base offset", header.base_offset.0),
            ("last offset", header.last_offset().0),
            ("leader epoch", header.leader_epoch.0.into()),
            ("producer id", header.producer_id.map_or(-1, |id| id.0)),
            ("producer epoch", header.producer_epoch.0.into()),
            ("base sequence", header.base_sequence.into()),
            ("transactional flag", header.is_transactional().into()),
            ("control flag", header.is_control().into()),
            ("timestamp type", header.timestamp_type() as i64),
        ]
    };
    match fields(source)
        .into_iter()
        .zip(fields(target))
        .find(|(ours, theirs)| ours != theirs)
    {
        Some(((name, source), (_, target))) => Err(format!(
            "the batch's {name} is {source} in the source and {target} in the target"
        )),
        None => Ok(()),
    }
}
