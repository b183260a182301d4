//! Offset lookups by timestamp: the first record at or after a time, and the record with the largest timestamp.

use protocol::{
    LeaderEpoch, Offset,
    batch::{BatchHeader, TimestampType},
    records::{first_at_or_after, largest_timestamp},
};

use super::Log;
use crate::{
    error::StorageError,
    segment::{LOOKUP_BYTES, Segment},
    verify::{ScanItem, VerifyingScanner},
};

/// A record that was found by its timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampedOffset {
    /// The record's timestamp, ms since 1970.
    pub timestamp: i64,
    /// The record's offset.
    pub offset: Offset,
    /// The epoch of the leader that appended it.
    pub leader_epoch: LeaderEpoch,
}

impl Log {
    /// The first record whose timestamp is `timestamp` (ms since 1970) or later. If a batch cannot be decompressed, its
    /// first offset and maximum timestamp are returned instead.
    pub fn offset_for_timestamp(&self, timestamp: i64) -> Result<Option<TimestampedOffset>, StorageError> {
        self.retry_if_log_rewritten(|_| {
            let log_start = self.log_start_offset();
            for segment in self.segments.load().iter() {
                if segment.newest()?.is_some_and(|(newest, _)| newest >= timestamp)
                    && let Some(found) = self.search(segment, log_start, timestamp)?
                {
                    self.check_timestamps_known(log_start..found.offset)?;
                    return Ok(Some(found));
                }
            }
            self.check_timestamps_known(log_start..self.log_end_offset())?;
            Ok(None)
        })
    }

    /// The first of the records that have the largest timestamp of the log.
    pub fn max_timestamp(&self) -> Result<Option<TimestampedOffset>, StorageError> {
        loop {
            let log_start = self.log_start_offset();
            let largest = self.retry_if_log_rewritten(|_| {
                let mut largest = None;
                for segment in self.segments.load().iter() {
                    largest = largest.max(Self::largest_in(segment, log_start)?);
                }
                self.check_timestamps_known(log_start..self.log_end_offset())?;
                Ok(largest)
            })?;
            let Some(timestamp) = largest else { return Ok(None) };
            let found = self.offset_for_timestamp(timestamp)?;
            // The record that has it may be gone since.
            if found.is_some() || self.log_start_offset() == log_start {
                return Ok(found);
            }
        }
    }

    /// Fails if the time indexes were built without a damaged range among these offsets.
    fn check_timestamps_known(&self, offsets: std::ops::Range<Offset>) -> Result<(), StorageError> {
        let entries = self.files.damage.entries();
        let unknown = entries
            .iter()
            .find(|entry| entry.unapplied_from.is_some() && entry.blocks(&offsets));
        unknown.map_or(Ok(()), |entry| Err(self.damaged(entry)))
    }

    /// The largest timestamp of the records of `segment` that are not below `log_start`.
    fn largest_in(segment: &Segment, log_start: Offset) -> Result<Option<i64>, StorageError> {
        let newest = segment.newest()?.map(|(timestamp, _)| timestamp);
        if segment.base() >= log_start {
            return Ok(newest);
        }
        // The index does not show whether its newest record is below the log start offset.
        let file = segment.file()?;
        let mut scanner = segment.scanner_at(&file, log_start)?;
        let mut largest = None;
        while largest < newest
            && let Some(header) = next_with_records(segment, &mut scanner, log_start)?
        {
            let of_batch = if header.base_offset >= log_start {
                Some(header.max_timestamp)
            } else {
                largest_timestamp(scanner.batch(), log_start).unwrap_or(Some(header.max_timestamp))
            };
            largest = largest.max(of_batch.filter(|&timestamp| timestamp >= 0));
        }
        Ok(largest)
    }

    /// Returns the first record of `segment` whose offset is at least `log_start` and whose timestamp is at least
    /// `timestamp`.
    fn search(
        &self,
        segment: &Segment,
        log_start: Offset,
        timestamp: i64,
    ) -> Result<Option<TimestampedOffset>, StorageError> {
        let file = segment.file()?;
        let indexed = segment
            .time_entry_for(timestamp)?
            .filter(|&(_, offset)| offset > log_start);
        let mut indexed_time = indexed.map(|(time, _)| time);
        let mut from = indexed.map_or(log_start, |(_, offset)| offset);
        let mut scanner = segment.scanner_at(&file, from)?.reading(LOOKUP_BYTES);
        loop {
            let header = next_with_records(segment, &mut scanner, from)?;
            if indexed_time
                .take()
                .is_some_and(|time| header.is_none_or(|header| header.max_timestamp != time))
            {
                // The time index entry does not match its batch.
                from = log_start;
                scanner = segment.scanner_at(&file, from)?;
                continue;
            }
            let Some(header) = header else { return Ok(None) };
            if header.max_timestamp < timestamp {
                continue;
            }
            let found = if header.timestamp_type() == TimestampType::LogAppendTime {
                Some(whole_batch(&header, log_start))
            } else {
                first_at_or_after(scanner.batch(), timestamp, log_start)
                    .unwrap_or_else(|_unreadable| Some(whole_batch(&header, log_start)))
            };
            if let Some((timestamp, offset)) = found {
                let leader_epoch = self.epoch_at(offset).unwrap_or(header.leader_epoch);
                return Ok(Some(TimestampedOffset {
                    timestamp,
                    offset,
                    leader_epoch,
                }));
            }
        }
    }
}

/// The next batch that has records and does not end before `from`. Damage from there on is an error.
fn next_with_records(
    segment: &Segment,
    scanner: &mut VerifyingScanner<'_>,
    from: Offset,
) -> Result<Option<BatchHeader>, StorageError> {
    while let Some(item) = scanner.next_item().map_err(|error| segment.read_error(error))? {
        match item {
            ScanItem::Batch(header, _) if header.last_offset() >= from && header.record_count > 0 => {
                return Ok(Some(header));
            }
            ScanItem::Damage(damage) if damage.offsets.end > from => {
                return Err(segment.damaged(segment.stored_range(&damage)?));
            }
            ScanItem::Batch(..) | ScanItem::Damage(_) => {}
        }
    }
    Ok(None)
}

fn whole_batch(header: &BatchHeader, log_start: Offset) -> (i64, Offset) {
    (header.max_timestamp, header.base_offset.max(log_start))
}
