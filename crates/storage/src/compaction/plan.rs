//! Compaction planning: which part of a log is dirty, whether it is due, and which segments are cleaned together. These
//! are the rules of Kafka's `LogCleanerManager` and `Cleaner.groupSegmentsBySize`, without I/O.

use std::ops::Range;

use protocol::Offset;

use super::removal::TombstoneRemovalBounds;
use crate::{format::MAX_RELATIVE, log_config::LogConfig};

/// The maximum number of segments that are merged into one. Each holds an open file while it is replaced.
const GROUP_MAX: usize = 64;

/// The size, offsets and timestamps of a sealed segment, for planning a compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentInfo {
    pub(crate) base: Offset,
    /// Bytes of batches.
    pub(crate) size: u64,
    /// Bytes of the larger of its two index files.
    pub(crate) index_size: u64,
    /// Largest timestamp, or when it was last written, ms since 1970.
    pub(crate) newest_ms: i64,
    /// The first batch's timestamp in ms since 1970. `None` if the batch has none or the plan does not need it.
    pub(crate) first_ms: Option<i64>,
}

/// The offsets that limit which part of a log may be compacted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CleanableBounds {
    /// The number of times that the log had been truncated, read before the other fields so that a concurrent
    /// truncation is detected.
    pub(crate) generation: u64,
    pub(crate) log_start: Offset,
    pub(crate) log_end: Offset,
    /// The base offset of the active segment.
    pub(crate) active: Offset,
    /// The offset below which the log may be compacted. Records from here on are not committed, belong to an undecided
    /// transaction, or are not synced to disk.
    pub(crate) stable: Offset,
    /// The first dirty offset: the offset at which the last compaction ended.
    pub(crate) first_dirty: Option<Offset>,
}

impl CleanableBounds {
    /// The first dirty offset. A log that was truncated below its cleaned part, or restarted empty, is entirely dirty.
    fn first_dirty(&self) -> Offset {
        self.first_dirty
            .filter(|dirty| (self.log_start..=self.log_end).contains(dirty))
            .unwrap_or(self.log_start)
    }

    /// Returns the index range of the dirty sealed segments. Only their timestamps matter for the compaction lag
    /// settings.
    pub(crate) fn dirty(&self, sealed: &[SegmentInfo]) -> Range<usize> {
        floor(sealed, self.first_dirty())..sealed.len()
    }
}

/// How much of a log has not been compacted yet (is dirty), and how far the next compaction may go.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct DirtyStats {
    /// The number of times that the log had been truncated when these statistics were computed. A later truncation
    /// invalidates them.
    pub(crate) generation: u64,
    /// The first dirty offset. Below it, each key has at most one record.
    pub first_dirty: Offset,
    /// The first offset that may not be compacted yet. It is always a segment's base offset.
    pub first_uncleanable: Offset,
    /// The offset at which this compaction stops: `first_uncleanable`, or earlier if it only has to remove markers and
    /// tombstones.
    pub(crate) clean_to: Offset,
    /// Bytes of segments that begin below the first dirty offset.
    pub clean_bytes: u64,
    /// Bytes of dirty segments that may be cleaned.
    pub cleanable_bytes: u64,
    /// Whether a dirty record is older than `max.compaction.lag.ms`.
    pub overdue: bool,
    /// The offsets below which this compaction may remove expired transaction markers and tombstones.
    pub(crate) removal: TombstoneRemovalBounds,
    /// Whether this compaction is needed so that this or another replica can remove transaction markers or tombstones.
    pub(crate) is_needed_for_removal: bool,
}

impl DirtyStats {
    /// The dirty fraction of the cleanable bytes, from 0 to 1.
    pub fn ratio(&self) -> f64 {
        let total = self.clean_bytes + self.cleanable_bytes;
        if total == 0 {
            0.0
        } else {
            self.cleanable_bytes as f64 / total as f64
        }
    }

    /// Whether a compaction is due, because of `min.cleanable.dirty.ratio` or `max.compaction.lag.ms`, or to remove
    /// transaction markers or tombstones.
    pub fn is_due(&self, config: &LogConfig) -> bool {
        self.is_needed_for_removal
            || self.cleanable_bytes > 0 && (self.overdue || self.ratio() > config.min_cleanable_dirty_ratio)
    }

    /// Extends the plan to remove markers and tombstones, which must also happen in an idle log. `expired_below` is the
    /// offset after the last of them, once all have expired.
    pub(crate) fn with_removal(
        mut self,
        removal: TombstoneRemovalBounds,
        expired_below: Option<Offset>,
        config: &LogConfig,
    ) -> Self {
        self.removal = removal;
        if self.is_due(config) {
            return self;
        }
        if self.first_dirty < removal.wanted && removal.wanted <= self.first_uncleanable {
            // Tombstones beyond `wanted` would in turn force the other replicas to roll and clean, without end.
            self.is_needed_for_removal = true;
            self.clean_to = removal.wanted;
        } else if expired_below.is_some_and(|end| end <= removal.removable_below)
            && self.first_dirty <= self.first_uncleanable
        {
            // The dirty part is left out: its tombstones would ask for the next cleaning, whatever the dirty ratio.
            self.is_needed_for_removal = true;
            self.clean_to = self.first_dirty;
            self.cleanable_bytes = 0;
        }
        self
    }
}

/// Computes how dirty a log is. `sealed` holds all its segments except the active one, in order.
pub(crate) fn assess(
    sealed: &[SegmentInfo],
    bounds: &CleanableBounds,
    config: &LogConfig,
    now_ms: i64,
) -> DirtyStats {
    let first_dirty = bounds.first_dirty();
    let dirty = || sealed[bounds.dirty(sealed)].iter();
    let mut limit = bounds.stable.min(bounds.active);
    let min_lag = config.min_compaction_lag_ms(now_ms);
    if min_lag > 0
        && let Some(young) = dirty().find(|segment| segment.newest_ms > now_ms.saturating_sub(min_lag))
    {
        limit = limit.min(young.base);
    }
    // Segments are cleaned whole: the one that holds the limit is out.
    let first_uncleanable = match sealed.get(floor(sealed, limit)) {
        Some(holder) if limit < bounds.active => holder.base,
        _ => limit.min(bounds.active),
    };
    let below = |segment: &&SegmentInfo| segment.base < first_uncleanable;
    let oldest = dirty().filter_map(|segment| segment.first_ms).min();
    let overdue = config
        .max_compaction_lag_ms(now_ms)
        .zip(oldest)
        .is_some_and(|(lag, oldest)| oldest < now_ms.saturating_sub(lag));
    DirtyStats {
        generation: bounds.generation,
        first_dirty,
        first_uncleanable,
        clean_to: first_uncleanable,
        clean_bytes: sealed
            .iter()
            .filter(|segment| segment.base < first_dirty)
            .map(|segment| segment.size)
            .sum(),
        cleanable_bytes: if first_dirty < first_uncleanable {
            dirty().filter(below).map(|segment| segment.size).sum()
        } else {
            0
        },
        overdue,
        removal: TombstoneRemovalBounds::default(),
        is_needed_for_removal: false,
    }
}

/// Returns the index of the segment that holds `offset`, or of the first segment if `offset` is below all of them.
fn floor(sealed: &[SegmentInfo], offset: Offset) -> usize {
    sealed
        .partition_point(|segment| segment.base <= offset)
        .saturating_sub(1)
}

/// Groups the segments that are merged into one, so that no result exceeds `segment.bytes`, `segment.index.bytes` or
/// the range of a relative offset. `end` is the end offset of the last segment.
pub(crate) fn group(sealed: &[SegmentInfo], end: Offset, config: &LogConfig) -> Vec<Range<usize>> {
    let max_bytes = u64::from(config.segment_bytes).min(MAX_RELATIVE);
    let max_index = u64::from(config.segment_index_bytes);
    let ends_at = |at: usize| sealed.get(at + 1).map_or(end, |next| next.base);
    let mut groups = Vec::new();
    let mut at = 0;
    while at < sealed.len() {
        let (begin, first) = (at, &sealed[at]);
        let (mut size, mut index_size) = (first.size, first.index_size);
        at += 1;
        while let Some(next) = sealed.get(at) {
            size += next.size;
            index_size += next.index_size;
            let near = ends_at(at)
                .distance_from(first.base)
                .is_some_and(|distance| distance <= MAX_RELATIVE);
            if size > max_bytes || index_size > max_index || !near || at - begin == GROUP_MAX {
                break;
            }
            at += 1;
        }
        groups.push(begin..at);
    }
    groups
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn segments(bases: &[i64]) -> Vec<SegmentInfo> {
        let facts = |&base| SegmentInfo {
            base: Offset(base),
            size: 100,
            index_size: 8,
            newest_ms: base,
            first_ms: Some(base),
        };
        bases.iter().map(facts).collect()
    }

    fn bounds(stable: i64, first_dirty: Option<i64>) -> CleanableBounds {
        CleanableBounds {
            generation: 0,
            log_start: Offset(0),
            log_end: Offset(50),
            active: Offset(40),
            stable: Offset(stable),
            first_dirty: first_dirty.map(Offset),
        }
    }

    #[test]
    fn only_whole_committed_segments_are_cleanable() {
        let (sealed, config) = (segments(&[0, 10, 20, 30]), LogConfig::default());
        for (stable, first_uncleanable, cleanable) in [
            (0, 0, 0),
            (9, 0, 0),
            (10, 10, 100),
            (19, 10, 100),
            (39, 30, 300),
            (40, 40, 400),
            (50, 40, 400),
        ] {
            let dirtiness = assess(&sealed, &bounds(stable, None), &config, 0);
            assert_eq!(
                (dirtiness.first_uncleanable, dirtiness.cleanable_bytes),
                (Offset(first_uncleanable), cleanable),
                "{stable}"
            );
            assert_eq!(dirtiness.is_due(&config), cleanable > 0);
        }
    }

    #[test]
    fn the_dirty_ratio_triggers_compaction() {
        let sealed = segments(&[0, 10, 20, 30]);
        let config = LogConfig::default();
        let at = |dirty| assess(&sealed, &bounds(50, dirty), &config, 0);
        assert_eq!((at(Some(20)).ratio(), at(Some(20)).is_due(&config)), (0.5, false));
        assert!(at(Some(10)).is_due(&config));
        assert_eq!(
            at(Some(35)).cleanable_bytes,
            100,
            "a segment is dirty from its beginning"
        );
        assert_eq!(at(Some(40)).cleanable_bytes, 0);
        // A checkpointed offset outside the log is ignored.
        assert_eq!(at(Some(51)).first_dirty, Offset(0));
        let later = CleanableBounds {
            log_start: Offset(15),
            ..bounds(50, Some(5))
        };
        assert_eq!(assess(&sealed, &later, &config, 0).first_dirty, Offset(15));
    }

    #[test]
    fn min_and_max_compaction_lag_are_respected() {
        let sealed = segments(&[0, 10, 20, 30]);
        let with_min_lag = LogConfig {
            min_compaction_lag: Duration::from_millis(80),
            ..LogConfig::default()
        };
        let at = |now| assess(&sealed, &bounds(50, None), &with_min_lag, now).first_uncleanable;
        assert_eq!((at(95), at(90), at(110)), (Offset(20), Offset(20), Offset(40)));
        let with_max_lag = LogConfig {
            max_compaction_lag: Some(Duration::from_millis(100)),
            min_cleanable_dirty_ratio: 1.0,
            ..LogConfig::default()
        };
        let due = |now| assess(&sealed, &bounds(50, Some(30)), &with_max_lag, now).is_due(&with_max_lag);
        assert_eq!((due(130), due(131)), (false, true));
    }

    #[test]
    fn segment_groups_stay_within_all_limits() {
        let sealed = segments(&[0, 10, 20, 30]);
        let limits = |segment_bytes, segment_index_bytes| LogConfig {
            segment_bytes,
            segment_index_bytes,
            ..LogConfig::default()
        };
        let group = |config: &LogConfig| group(&sealed, Offset(40), config);
        assert_eq!(group(&limits(1000, 1000)), vec![Range { start: 0, end: 4 }]);
        assert_eq!(group(&limits(200, 1000)), [0..2, 2..4]);
        assert_eq!(group(&limits(1000, 24)), [0..3, 3..4]);
        assert_eq!(group(&limits(1, 1)), [0..1, 1..2, 2..3, 3..4]);
        let far = segments(&[0, 10, 10 + i64::from(i32::MAX)]);
        let end = Offset(20 + i64::from(i32::MAX));
        assert_eq!(super::group(&far, end, &limits(1000, 1000)), [0..1, 1..2, 2..3]);
        let many = segments(&(0..100).collect::<Vec<_>>());
        let groups = super::group(&many, Offset(100), &limits(1 << 20, 1 << 20));
        assert_eq!(groups, [0..GROUP_MAX, GROUP_MAX..100]);
    }
}
