//! The views of a log that uploading its records to tiered storage needs.

use protocol::Offset;

use super::Log;
use super::transactions::aborted_entries_within;
use crate::error::StorageError;
use crate::format::TransactionIndexEntry;
use crate::producers::ProducerState;

/// The offsets and the size of one segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentSpan {
    /// The base offset.
    pub base: Offset,
    /// The next segment's base offset, or the log end offset.
    pub end: Offset,
    /// The size of the batches.
    pub bytes: u64,
}

impl Log {
    /// The base offset of the active segment, below which all segments are sealed. Not blocking.
    pub fn active_base_offset(&self) -> Offset {
        self.active().base()
    }

    /// The approximate size of the batches in `from..until`. A segment that is partly inside counts in proportion to
    /// its offsets. Not blocking.
    pub fn bytes_between(&self, from: Offset, until: Offset) -> u64 {
        let (segments, mut end) = (self.segments.load(), self.log_end_offset());
        let mut bytes = 0;
        for segment in segments.iter().rev() {
            if end <= from {
                break;
            }
            let inside = end.min(until).0 - segment.base().max(from).0;
            if inside > 0 {
                let offsets = (end.0 - segment.base().0) as u128;
                bytes += (u128::from(segment.size()) * inside as u128 / offsets) as u64;
            }
            end = segment.base();
        }
        bytes
    }

    /// Every segment, oldest first, with the time from which its retention counts: its largest timestamp, or the time
    /// of its last write if it has none.
    pub fn segment_spans(&self) -> Result<Vec<(SegmentSpan, i64)>, StorageError> {
        self.retry_if_log_rewritten(|_| {
            // Read the end first. A segment's size and timestamp then cover at least the records of its span.
            let log_end = self.log_end_offset();
            let segments = self.segments.load_full();
            let spans = segments.iter().enumerate().map(|(index, segment)| {
                let next = segments.get(index + 1).map(|next| next.base());
                let span = SegmentSpan {
                    base: segment.base(),
                    end: next.unwrap_or_else(|| log_end.max(segment.base())),
                    bytes: segment.size(),
                };
                match segment.newest()? {
                    Some((timestamp, _)) => Ok((span, timestamp)),
                    None => Ok((span, segment.modified_ms()?)),
                }
            });
            spans.collect()
        })
    }

    /// The time of the last write to the segment with the base offset `base`, if it still exists.
    pub fn segment_written_ms(&self, base: Offset) -> Option<i64> {
        let segments = self.segments.load_full();
        let index = segments
            .binary_search_by_key(&base, |segment| segment.base())
            .ok()?;
        segments[index].modified_ms().ok()
    }

    /// See [`ProducerState::markers_end`]. Not blocking.
    pub fn markers_end(&self, limit: Offset) -> Offset {
        self.producers.lock().markers_end(limit)
    }

    /// The aborted transactions that overlap `from..until`, ordered by first offset. `until` must not exceed the last
    /// stable offset.
    pub fn aborted_overlapping(
        &self,
        from: Offset,
        until: Offset,
    ) -> Result<Vec<TransactionIndexEntry>, StorageError> {
        self.retry_if_log_rewritten(|_| {
            let segments = self.segments.load_full();
            if from < segments[0].base() {
                return Err(self.out_of_range(from));
            }
            let aborted = aborted_entries_within(&segments, from, until, |segment, look| {
                if segment.base() >= until && segment.stable_at_base() >= Some(until) {
                    return Ok(true);
                }
                segment.search_aborted(from, look)
            })?;
            self.first_undecided(from..until)?
                .map_or(Ok(aborted), |(_, error)| Err(error))
        })
    }

    /// The producers as of `offset`, which must be the boundary of a batch in this log.
    pub fn producers_at(&self, offset: Offset) -> Result<ProducerState, StorageError> {
        // Deleting segments also removes their snapshots, and a replay without one would miss producers.
        let structure = self.structure.lock();
        self.check_open()?;
        if offset < self.segments.load()[0].base() || offset > self.log_end_offset() {
            return Err(self.out_of_range(offset));
        }
        self.locating_damage(&structure, || self.producers_as_of(offset))
    }
}

#[cfg(test)]
mod tests {
    use protocol::ProducerId;

    use super::*;
    use crate::log::crash_tests::images;
    use crate::test_support::{TestLog, batch, lead, sequenced, small, unclean};

    #[test]
    fn sizes_between_offsets_add_up_to_the_log() {
        let test = TestLog::new(small());
        for _ in 0..40 {
            lead(&test.log, batch(2, 50), 0);
        }
        let spans = test.log.segment_spans().unwrap();
        assert!(spans.len() > 2);
        let (second, _) = spans[1];
        assert_eq!(test.log.bytes_between(second.base, second.end), second.bytes);
        assert_eq!(
            test.log.bytes_between(Offset(0), Offset(80)),
            test.log.size_bytes()
        );
        assert_eq!(test.log.bytes_between(Offset(80), Offset(90)), 0);
    }

    #[test]
    fn a_segment_that_is_rolled_after_its_eviction_is_deleted() {
        let test = TestLog::new(small());
        lead(&test.log, batch(2, 10), 0);
        test.log.advance_log_start(Offset(2)).unwrap();
        test.log.roll(0).unwrap();
        test.log.delete_expired(None, Offset(2)).unwrap();
        assert_eq!(test.log.size_bytes(), 0);
    }

    #[test]
    fn a_restarted_log_never_has_its_new_start_without_its_producers() {
        let source = TestLog::new(small());
        for sequence in 0..9 {
            lead(&source.log, sequenced(7, 0, sequence), 0);
        }
        let producers = source.log.producers_at(Offset(6)).unwrap();
        assert_eq!(producers.get(ProducerId(7)).unwrap().last_sequence(), Some(5));

        let test = TestLog::new(small());
        lead(&test.log, batch(1, 10), 0);
        let crashes = images(&test.log, || {
            test.log
                .restart_with_producers(Offset(6), producers.clone())
                .unwrap();
            test.log.flush().unwrap();
        });
        let mut restarted = 0;
        for crash in &crashes {
            let (log, _) = Log::open(&crash.dir.path().join("t-0"), small(), unclean()).unwrap();
            let is_restarted = log.log_start_offset() == Offset(6);
            assert_eq!(log.producer(ProducerId(7)).is_some(), is_restarted);
            restarted += usize::from(is_restarted);
        }
        assert!(0 < restarted && restarted < crashes.len());
    }
}
