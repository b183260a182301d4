//! Tracks the first record after each position in a partition, and decides when the leader must search for it.
//!
//! A search reads from the leader's disk, so its result is kept. Until a position has been searched, every retained offset
//! after it counts as a record.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// When a search is repeated if it failed, stopped at its limit, or found a record that can still be aborted.
const RETRY_AFTER: Duration = Duration::from_secs(60);
/// When any other search is repeated, because compaction may have removed the record.
const RECHECK_AFTER: Duration = Duration::from_secs(3600);
/// The maximum lag, in offsets, at which the log is searched for the first consumable record after a committed offset
/// that advanced recently. A consumer with more lag is still reading, so the search is skipped unless the
/// record's timestamp is needed.
const MAX_LAG_TO_SEARCH: i64 = 100;

/// Searches run in this order. Unmoved positions come first, because only their lag keeps growing.
pub(super) type SearchPriority = (bool, Option<Instant>);

/// What is known about the first consumable record after each position. Groups at the same position share an entry.
#[derive(Debug, Default)]
pub(super) struct FirstUnreadRecords(BTreeMap<i64, FirstUnreadRecord>);

#[derive(Clone, Copy, Debug, Default)]
struct FirstUnreadRecord {
    /// The offset at which the search continues. No consumable record lies between the position and it.
    next: i64,
    /// The value of `next` when the log was last seen to retain the searched offsets. A search also passes deleted records.
    gap_end: i64,
    /// The timestamp of the record at `next`, once known.
    timestamp_ms: Option<i64>,
    /// Set if the last search ended before the partition's end.
    trusted_until: Option<Instant>,
    /// Whether the current measurement has a group at this position.
    is_used: bool,
}

impl FirstUnreadRecords {
    /// Notes that a group is at `position`, and returns a priority if the log must be searched. `end` is `None` if the
    /// leader did not respond.
    pub(super) fn plan(
        &mut self,
        now: Instant,
        position: i64,
        end: Option<i64>,
        needs_timestamp: impl FnOnce() -> bool,
    ) -> Option<SearchPriority> {
        let mut is_new = false;
        let known = self.0.entry(position).or_insert_with(|| {
            is_new = true;
            FirstUnreadRecord {
                next: position,
                ..FirstUnreadRecord::default()
            }
        });
        if std::mem::replace(&mut known.is_used, true) || Some(now) < known.trusted_until {
            return None;
        }
        let remaining = end? - known.next;
        (remaining > 0 && (!is_new || remaining <= MAX_LAG_TO_SEARCH || needs_timestamp()))
            .then_some((is_new, known.trusted_until))
    }

    /// Keeps what is known about a position below the log start offset, where no search is possible.
    pub(super) fn keep(&mut self, position: i64) {
        if let Some(known) = self.0.get_mut(&position) {
            known.is_used = true;
        }
    }

    /// Confirms the earlier searches that began at or above the current log start offset.
    pub(super) fn confirm_gaps(&mut self, log_start: i64) {
        let (first_retained, _) = self.get(log_start);
        for (&position, known) in &mut self.0 {
            if position >= log_start {
                known.gap_end = known.next;
            } else if known.gap_end >= log_start {
                known.gap_end = known.gap_end.max(first_retained);
            }
        }
    }

    /// The first offset at or after `position` that may have held a consumable record.
    pub(super) fn gap_end(&self, position: i64) -> i64 {
        self.0
            .get(&position)
            .map_or(position, |known| known.gap_end.max(position))
    }

    /// The deleted positions that were followed by a gap, each with its [`Self::gap_end`].
    pub(super) fn gaps_below(&self, log_start: i64) -> BTreeMap<i64, i64> {
        let ends = self
            .0
            .range(..log_start)
            .map(|(&position, known)| (position, known.gap_end));
        ends.filter(|(position, end)| end > position).collect()
    }

    /// Forgets the positions that were not planned since the last call.
    pub(super) fn forget_unused(&mut self) {
        self.0.retain(|_, known| std::mem::take(&mut known.is_used));
    }

    /// Records a search's offset and timestamp, or its failure. `last_stable` and `end` are from before the search.
    pub(super) fn record(
        &mut self,
        now: Instant,
        position: i64,
        found: Option<(i64, Option<i64>)>,
        last_stable: Option<i64>,
        end: i64,
    ) {
        let Some(known) = self.0.get_mut(&position) else {
            return;
        };
        let mut pause = RETRY_AFTER;
        if let Some((offset, timestamp_ms)) = found {
            // A search that stops at its limit has advanced, and has no timestamp.
            if (timestamp_ms.is_some() || offset == known.next) && Some(offset) < last_stable {
                pause = RECHECK_AFTER;
            }
            (known.next, known.timestamp_ms) = (known.next.max(offset), timestamp_ms);
        }
        known.trusted_until = (known.next < end).then_some(now + pause);
    }

    /// The offset of the first consumable record after `position`, and its timestamp once known.
    pub(super) fn get(&self, position: i64) -> (i64, Option<i64>) {
        self.0
            .get(&position)
            .map_or((position, None), |known| (known.next, known.timestamp_ms))
    }

    /// The timestamp of a record that was appended after the one at `position`, if a nearby position has one.
    pub(super) fn later_timestamp_ms(&self, position: i64) -> Option<i64> {
        const NEARBY: usize = 4;
        self.0
            .range(position..)
            .take(NEARBY)
            .find_map(|(_, known)| known.timestamp_ms)
    }

    /// A copy with only these positions, which count as unmoved.
    pub(super) fn only(&self, positions: [i64; 2]) -> Self {
        let copies = positions.map(|position| {
            let mut known = self.0.get(&position).copied().unwrap_or_default();
            known.next = known.next.max(position);
            (position, known)
        });
        Self(copies.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_that_were_deleted_before_a_search_are_no_gap() {
        for (log_start, gap_end) in [(0, 50), (50, 5)] {
            let (mut unread, now) = (FirstUnreadRecords::default(), Instant::now());
            unread.plan(now, 5, Some(50), || false);
            unread.record(now, 5, Some((50, None)), Some(50), 50);
            unread.confirm_gaps(log_start);
            assert_eq!(unread.gap_end(5), gap_end);
        }
    }

    #[test]
    fn a_search_is_repeated_only_when_its_result_may_have_changed() {
        let (mut unread, start) = (FirstUnreadRecords::default(), Instant::now());
        // Returns the offset from which the log was searched.
        let mut measure = |seconds, position, last_stable, end, found| {
            let now = start + Duration::from_secs(seconds);
            let due = unread.plan(now, position, Some(end), || false);
            unread.forget_unused();
            let from = due.map(|_| unread.get(position).0)?;
            unread.record(now, position, Some((found, None)), Some(last_stable), end);
            Some(from)
        };
        assert_eq!(measure(0, 5, 6, 6, 6), Some(5));
        assert_eq!(measure(0, 5, 6, 6, 6), None, "nothing was appended");
        assert_eq!(measure(0, 5, 6, 9, 6), Some(6));
        assert_eq!(measure(0, 5, 6, 10, 6), None, "a record was found");
        assert_eq!(measure(60, 5, 10, 10, 8), Some(6), "it may be aborted");
        assert_eq!(
            measure(120, 5, 10, 10, 8),
            Some(8),
            "the search stopped at its limit"
        );
        assert_eq!(measure(3000, 5, 20, 20, 8), None, "the record is stable");
        assert_eq!(measure(4000, 5, 20, 20, 8), Some(8), "it may be compacted");
        assert_eq!(measure(4000, 6, 900, 900, 6), None, "it is reading");
        assert_eq!(measure(4000, 6, 900, 900, 6), Some(6), "it has stopped");
    }
}
