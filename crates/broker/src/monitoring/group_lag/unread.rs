//! Tracks the first record after each committed offset, and decides when to ask the leader to search for it.
//!
//! A search reads from the leader's disk, so results are kept and the searches per measurement are limited. Until a position
//! has been searched, every retained offset after it counts as a record.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::{CommittedPosition, TopicNameAndPartition};

/// The maximum number of partitions' logs that one lag measurement searches for the first consumable record after a
/// committed offset.
const MAX_SEARCHES: usize = 1000;
/// How long the offset of the first consumable record after a committed offset is cached. It must then be looked up
/// again, because the record can still be aborted or compacted away.
const RECHECK_AFTER: Duration = Duration::from_secs(60);
/// The maximum lag, in offsets, at which the log is searched for the first consumable record after a committed offset
/// that advanced recently. A consumer with more lag is still reading, so the search is skipped unless the
/// record's timestamp is needed.
const MAX_LAG_TO_SEARCH: i64 = 100;

#[derive(Debug, Default)]
pub(super) struct FirstUnconsumedOffsetCache(BTreeMap<CommittedPosition, FirstUnconsumedOffsetSearch>);

#[derive(Clone, Copy, Debug, Default)]
struct FirstUnconsumedOffsetSearch {
    /// The partition's log start offset, once known.
    start: Option<i64>,
    /// The partition's end offset at the last lag measurement.
    end: i64,
    /// The offset at which the search for the group's first consumable record continues. No such record lies below it.
    next: i64,
    /// The timestamp of the record at `next`, once known.
    timestamp_ms: Option<i64>,
    /// When the search last found a record that the group has not consumed, or reached its read limit before the
    /// partition's end.
    found_at: Option<Instant>,
}

impl FirstUnconsumedOffsetCache {
    /// Records the groups' current committed offsets and forgets all others. Returns those after which the log must be
    /// searched for the first consumable record, each with the offset to search from. `starts` and `ends` lack the
    /// partitions whose leaders did not respond.
    pub(super) fn plan(
        &mut self,
        now: Instant,
        positions: BTreeSet<CommittedPosition>,
        starts: &BTreeMap<TopicNameAndPartition, i64>,
        ends: &BTreeMap<TopicNameAndPartition, i64>,
        needs_timestamp: impl Fn(&TopicNameAndPartition, i64) -> bool,
    ) -> Vec<(CommittedPosition, i64)> {
        let mut before = std::mem::take(&mut self.0);
        let mut due = Vec::new();
        for position in positions {
            let (place, committed) = &position;
            let end = ends.get(place).copied();
            // An end that moves back means a new or truncated log.
            let known = before.remove(&position);
            let known = known.filter(|known| end.is_none_or(|end| end >= known.end));
            let mut progress = known.unwrap_or_default();
            progress.start = starts.get(place).copied().or(progress.start);
            progress.end = end.unwrap_or(progress.end);
            let lowest = (*committed).max(progress.start).unwrap_or(0);
            if lowest > progress.next {
                (progress.next, progress.timestamp_ms, progress.found_at) = (lowest, None, None);
            }
            let remaining = end.map_or(0, |end| end - progress.next);
            let is_trusted = progress.found_at.is_some_and(|at| now - at < RECHECK_AFTER);
            if remaining > 0
                && !is_trusted
                && (known.is_some()
                    || remaining <= MAX_LAG_TO_SEARCH
                    || needs_timestamp(place, progress.next))
            {
                // Unmoved positions first: only their lag keeps growing.
                due.push((
                    (known.is_none(), progress.found_at),
                    position.clone(),
                    progress.next,
                ));
            }
            self.0.insert(position, progress);
        }
        due.sort_by_key(|(priority, ..)| *priority);
        let due = due.into_iter().take(MAX_SEARCHES);
        due.map(|(_, position, from)| (position, from)).collect()
    }

    /// Records the result of a search for the first unread record, which is `None` if the search failed.
    pub(super) fn record(
        &mut self,
        now: Instant,
        position: &CommittedPosition,
        first_record: Option<i64>,
        timestamp_ms: Option<i64>,
    ) {
        if let Some(progress) = self.0.get_mut(position) {
            progress.next = progress.next.max(first_record.unwrap_or(0));
            if first_record.is_some() {
                progress.timestamp_ms = timestamp_ms;
            }
            progress.found_at = (progress.next < progress.end).then_some(now);
        }
    }

    /// The partition's log start offset, once known, and the offset of the first consumable record after the committed
    /// offset.
    pub(super) fn offsets(&self, position: &CommittedPosition) -> Option<(Option<i64>, i64)> {
        let progress = self.0.get(position)?;
        Some((progress.start, progress.next))
    }

    /// The timestamp of the first consumable record after the committed offset, once known.
    pub(super) fn timestamp_ms(&self, position: &CommittedPosition) -> Option<i64> {
        self.0.get(position)?.timestamp_ms
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    /// One measurement of a partition that starts at 0; returns the offsets that were searched from.
    fn measure(
        unread: &mut FirstUnconsumedOffsetCache,
        now: Instant,
        committed: i64,
        end: i64,
        result: i64,
    ) -> Vec<i64> {
        let place: TopicNameAndPartition = (Arc::from("orders"), 0);
        let at = |offset| BTreeMap::from([(place.clone(), offset)]);
        let positions = BTreeSet::from([(place.clone(), Some(committed))]);
        let searches = unread.plan(now, positions, &at(0), &at(end), |_, _| false);
        for (position, _) in &searches {
            unread.record(now, position, Some(result), None);
        }
        searches.into_iter().map(|(_, from)| from).collect()
    }

    #[test]
    fn a_search_is_repeated_only_when_its_result_may_have_changed() {
        let (mut unread, now) = (FirstUnconsumedOffsetCache::default(), Instant::now());
        let later = now + RECHECK_AFTER;
        assert_eq!(measure(&mut unread, now, 5, 6, 6), [5]);
        assert!(
            measure(&mut unread, now, 5, 6, 6).is_empty(),
            "nothing was appended"
        );
        assert_eq!(measure(&mut unread, now, 5, 9, 6), [6]);
        assert!(
            measure(&mut unread, now, 5, 10, 6).is_empty(),
            "a record was found"
        );
        assert_eq!(measure(&mut unread, later, 5, 10, 10), [6], "it may be aborted");
        assert_eq!(measure(&mut unread, later, 5, 7, 5), [5], "a new log");
        assert!(
            measure(&mut unread, later, 6, 9000, 6).is_empty(),
            "it is reading"
        );
        assert_eq!(measure(&mut unread, later, 6, 9000, 6), [6], "it has stopped");
    }

    #[test]
    fn searches_are_limited_and_rotate() {
        let (mut unread, now) = (FirstUnconsumedOffsetCache::default(), Instant::now());
        let places = (0..)
            .take(MAX_SEARCHES + 7)
            .map(|index| (Arc::from("orders"), index));
        let ends: BTreeMap<TopicNameAndPartition, i64> = places.map(|place| (place, 1)).collect();
        for expected in [MAX_SEARCHES, 7, 0] {
            let positions = ends.keys().map(|place| (place.clone(), Some(0))).collect();
            let searches = unread.plan(now, positions, &BTreeMap::new(), &ends, |_, _| false);
            assert_eq!(searches.len(), expected);
            for (position, from) in searches {
                unread.record(now, &position, Some(from), None);
            }
        }
    }
}
