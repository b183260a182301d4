//! The pure decisions of compaction: when a pass is due, and which segments become one.

use metadata::configs::TopicCompaction;
use protocol::Offset;
use protocol::grpc::v1::RemoteSegment;

use crate::format::{Manifest, retention_timestamp};

/// The number of periods into which `retention.ms` is divided. Only segments of one period are merged, so merging
/// delays the deletion of a record by one period at most.
const RETENTION_PERIODS: i64 = 4;

/// While uploads keep coming, the dirty ratio starts a pass only for this many bytes or segments. A slow partition would
/// otherwise be rewritten after every upload, which doubles its requests.
const WORTHWHILE_BYTES: f64 = 1_048_576.0;
const WORTHWHILE_SEGMENTS: usize = 32;

/// The reasons to delay a pass that Kafka does not have.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Restraints {
    /// The offset from which a restore would abort transactions. Their records must not replace older ones yet.
    pub(super) cut: Option<i64>,
    /// By how much the wait for a newer cut may exceed `max.compaction.lag.ms`.
    pub(super) cut_wait_ms: i64,
    pub(super) upload_interval_ms: i64,
    /// The offset from which a table has yet to read the uploaded records.
    pub(super) held_from: Option<i64>,
}

/// Whether a partition needs a pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Assessment {
    /// A pass is due, and may compact the records below this offset.
    Due(Offset),
    /// None is due before this time, unless the manifest or the settings change.
    NotBefore(i64),
}

/// Applies Kafka's rules. `dirty` are the segments that end after the manifest's compacted offset.
pub(super) fn assess(
    manifest: &Manifest,
    dirty: &[RemoteSegment],
    settings: TopicCompaction,
    restraints: Restraints,
    now_ms: i64,
) -> Assessment {
    let size = |segments: &[RemoteSegment]| segments.iter().map(|s| s.batch_bytes as f64).sum::<f64>();
    let cleanable_at = |segment: &RemoteSegment| {
        if restraints.held_from.is_some_and(|held| segment.end_offset > held) {
            return i64::MAX;
        }
        // A record arrives before its upload, whatever its timestamp says.
        let by_age = match settings.min_lag_ms {
            0 => i64::MIN,
            lag => retention_timestamp(segment)
                .min(segment.uploaded_ms)
                .saturating_add(lag),
        };
        if restraints.cut.is_none_or(|cut| segment.end_offset <= cut) {
            return by_age;
        }
        let wait_ms = settings
            .max_lag_ms
            .unwrap_or(i64::MAX)
            .saturating_add(restraints.cut_wait_ms);
        by_age.max(segment.uploaded_ms.saturating_add(wait_ms))
    };
    let count = dirty.iter().take_while(|s| cleanable_at(s) <= now_ms).count();
    let (cleanable, young) = dirty.split_at(count);
    let mut not_before = young.first().map_or(i64::MAX, cleanable_at);
    if let Some(last) = cleanable.last() {
        let first_timestamp = |segment: &RemoteSegment| match segment.first_timestamp {
            ..0 => segment.uploaded_ms,
            timestamp => timestamp.min(segment.uploaded_ms),
        };
        let oldest = dirty.iter().map(first_timestamp).min().unwrap_or(i64::MAX);
        let overdue_at = settings
            .max_lag_ms
            .map_or(i64::MAX, |lag| oldest.saturating_add(lag));
        let ratio = size(cleanable) / (manifest.segment_bytes() as f64 - size(young));
        let is_small = manifest.0.compacted_offset > 0
            && count < WORTHWHILE_SEGMENTS
            && size(cleanable) < WORTHWHILE_BYTES;
        let due_at = if ratio <= settings.min_dirty_ratio {
            overdue_at
        } else if is_small && last.uploaded_ms <= now_ms.saturating_add(restraints.upload_interval_ms) {
            overdue_at.min(
                last.uploaded_ms
                    .saturating_add(restraints.upload_interval_ms.saturating_mul(2)),
            )
        } else {
            now_ms
        };
        if due_at <= now_ms {
            return Assessment::Due(Offset(last.end_offset));
        }
        not_before = not_before.min(due_at);
    }
    match manifest.0.removal_due_ms {
        // The dirty records are left out. Their tombstones would cause another pass, whatever the dirty ratio.
        Some(due) if due <= now_ms => Assessment::Due(Offset(manifest.0.compacted_offset)),
        due => Assessment::NotBefore(not_before.min(due.unwrap_or(i64::MAX))),
    }
}

/// The number of `segments`, from the first on, that are rewritten as one of at most `max_bytes`.
pub(super) fn group_length(segments: &[RemoteSegment], max_bytes: u64, retention_ms: Option<i64>) -> usize {
    let period = |segment: &RemoteSegment| {
        retention_ms.map(|ms| retention_timestamp(segment) / (ms / RETENTION_PERIODS).max(1))
    };
    let Some((first, later)) = segments.split_first() else {
        return 0;
    };
    let mut bytes = first.batch_bytes;
    let joins = |segment: &&RemoteSegment| {
        bytes = bytes.saturating_add(segment.batch_bytes);
        bytes <= max_bytes && period(segment) == period(first)
    };
    1 + later.iter().take_while(joins).count()
}

#[cfg(test)]
mod tests {
    use protocol::grpc::v1::TierManifest;

    use super::Assessment::{Due, NotBefore};
    use super::*;

    /// Four segments of 10 offsets and 100 bytes. Segment `n` has the timestamps `1000 * n` to `1000 * n + 900`.
    fn segments() -> Vec<RemoteSegment> {
        let segment = |n: i64| RemoteSegment {
            base_offset: 10 * n,
            end_offset: 10 * n + 10,
            batch_bytes: 100,
            first_timestamp: 1000 * n,
            max_timestamp: 1000 * n + 900,
            uploaded_ms: 4000,
            ..RemoteSegment::default()
        };
        (0..4).map(segment).collect()
    }

    /// Assesses the segments at time 5000, with a dirty ratio of one half.
    fn assessed(clean: usize, lags: (i64, Option<i64>), removal_due_ms: Option<i64>) -> Assessment {
        restrained(clean, lags, removal_due_ms, Restraints::default())
    }

    fn restrained(
        clean: usize,
        lags: (i64, Option<i64>),
        removal_due_ms: Option<i64>,
        restraints: Restraints,
    ) -> Assessment {
        let manifest = Manifest(TierManifest {
            segments: segments(),
            compacted_offset: 10 * clean as i64,
            removal_due_ms,
            ..TierManifest::default()
        });
        let settings = TopicCompaction {
            min_dirty_ratio: 0.5,
            min_lag_ms: lags.0,
            max_lag_ms: lags.1,
            delete_retention_ms: 0,
        };
        assess(&manifest, &segments()[clean..], settings, restraints, 5000)
    }

    #[test]
    fn a_pass_is_due_by_the_dirty_ratio_the_lags_or_expired_tombstones() {
        assert_eq!(assessed(1, (0, None), None), Due(Offset(40)));
        assert_eq!(assessed(2, (0, None), None), NotBefore(i64::MAX));
        assert_eq!(assessed(0, (3000, None), None), Due(Offset(20)));
        assert_eq!(assessed(1, (3000, None), None), NotBefore(5900));
        assert_eq!(assessed(2, (0, Some(3000)), None), Due(Offset(40)));
        assert_eq!(assessed(2, (0, Some(3001)), Some(9000)), NotBefore(5001));
        assert_eq!(assessed(2, (0, None), Some(5000)), Due(Offset(20)));
        assert_eq!(assessed(4, (0, Some(1)), Some(9000)), NotBefore(9000));
    }

    #[test]
    fn a_pass_stops_at_a_table_even_after_the_deadline() {
        let held = |offset| Restraints {
            held_from: Some(offset),
            ..Restraints::default()
        };
        assert_eq!(restrained(0, (0, Some(1)), None, held(25)), Due(Offset(20)));
        assert_eq!(restrained(2, (0, Some(1)), None, held(25)), NotBefore(i64::MAX));
    }

    #[test]
    fn a_pass_waits_for_the_cut_and_for_more_uploads_until_the_deadline() {
        let cut = Restraints {
            cut: Some(25),
            cut_wait_ms: 500,
            ..Restraints::default()
        };
        assert_eq!(restrained(0, (0, None), None, cut), Due(Offset(20)));
        assert_eq!(restrained(2, (0, Some(501)), None, cut), NotBefore(5001));
        assert_eq!(restrained(2, (0, Some(500)), None, cut), Due(Offset(40)));
        let slow = Restraints {
            upload_interval_ms: 900,
            ..Restraints::default()
        };
        assert_eq!(restrained(1, (0, None), None, slow), NotBefore(5800));
        assert_eq!(restrained(1, (0, Some(4000)), None, slow), Due(Offset(40)));
    }

    #[test]
    fn groups_are_limited_by_size_and_do_not_postpone_retention_for_long() {
        assert_eq!(group_length(&segments(), 1, None), 1);
        assert_eq!(group_length(&segments(), 300, None), 3);
        assert_eq!(group_length(&segments(), 1000, Some(8000)), 2);
        assert_eq!(group_length(&[], 1000, Some(0)), 0);
    }
}
