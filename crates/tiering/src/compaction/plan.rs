//! The pure decisions of compaction: when a pass is due, and which segments become one.

use metadata::configs::TopicCompaction;
use protocol::Offset;
use protocol::grpc::v1::RemoteSegment;

use crate::format::{Manifest, retention_timestamp};

/// The number of periods into which `retention.ms` is divided. Only segments of one period are merged, so merging
/// delays the deletion of a record by one period at most.
const RETENTION_PERIODS: i64 = 4;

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
    now_ms: i64,
) -> Assessment {
    let size = |segments: &[RemoteSegment]| segments.iter().map(|s| s.batch_bytes as f64).sum::<f64>();
    let cleanable_at = |segment: &RemoteSegment| match settings.min_lag_ms {
        0 => i64::MIN,
        lag => retention_timestamp(segment).saturating_add(lag),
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
        if overdue_at <= now_ms || ratio > settings.min_dirty_ratio {
            return Assessment::Due(Offset(last.end_offset));
        }
        not_before = not_before.min(overdue_at);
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
        assess(&manifest, &segments()[clean..], settings, 5000)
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
    fn groups_are_limited_by_size_and_do_not_postpone_retention_for_long() {
        assert_eq!(group_length(&segments(), 1, None), 1);
        assert_eq!(group_length(&segments(), 300, None), 3);
        assert_eq!(group_length(&segments(), 1000, Some(8000)), 2);
        assert_eq!(group_length(&[], 1000, Some(0)), 0);
    }
}
