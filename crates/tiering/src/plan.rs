//! The pure decisions of a tiered partition's leader: what to delete, what to evict and what to upload.

use std::ops::Range;

use metadata::configs::{RetentionLimits, TopicTierSettings, UploadPolicy};
use metadata::tiering::TierPointer;
use protocol::Offset;
use storage::SegmentSpan;

use crate::format::Expiry;
use crate::leader_log::LeaderPosition;

/// Expired records wait for the next upload for at most `retention.ms` divided by this.
const EXPIRY_SLACK_DIVISOR: i64 = 16;
/// How long consumers have to read delayed records before `retention.bytes` may delete them.
const DELIVERY_MARGIN_MS: i64 = 60_000;

/// The reasons to act before the topic's settings require it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Urgency {
    /// Records have waited too long or are too many, so those of the active segment are uploaded too.
    pub(crate) flush: bool,
    /// The disk is nearly full, so the oldest uploaded segment is evicted.
    pub(crate) low_space: bool,
}

/// The offsets of the next remote segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PlannedUpload {
    pub(crate) range: Range<Offset>,
    /// The size of the local segments that hold the range.
    pub(crate) max_bytes: u64,
    /// The last stable offset, up to which the upload may go if the range has no batch.
    pub(crate) stable: Offset,
}

/// A snapshot of everything that the decisions depend on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartitionPlanner<'a> {
    pub(crate) pointer: &'a TierPointer,
    pub(crate) position: LeaderPosition,
    /// The local segments with their retention timestamps. The last one is active.
    pub(crate) segments: &'a [(SegmentSpan, i64)],
    pub(crate) settings: TopicTierSettings,
    /// The time for deletions, if the cluster agrees on one.
    pub(crate) now_ms: Option<i64>,
    pub(crate) urgency: Urgency,
    /// How long records may wait for their upload.
    pub(crate) upload_interval_ms: i64,
}

fn size(segments: &[(SegmentSpan, i64)]) -> u64 {
    segments.iter().map(|(span, _)| span.bytes).sum()
}

impl PartitionPlanner<'_> {
    fn expiry(&self, log_start: Offset, limits: RetentionLimits, bytes: u64) -> Expiry {
        let cutoff_ms = limits
            .ms
            .zip(self.now_ms)
            .map(|(ms, now_ms)| now_ms.saturating_sub(ms));
        // Stricter local limits only move records to the store.
        let kept_from_ms = self.kept_from_ms().filter(|_| limits == self.settings.total);
        Expiry::new(log_start, cutoff_ms, limits.bytes, bytes).keeping_from(kept_from_ms)
    }

    /// The timestamp from which a delivery delay protects records from `retention.bytes`.
    pub(crate) fn kept_from_ms(&self) -> Option<i64> {
        let settings = &self.settings;
        let age_ms =
            settings
                .previous_delay
                .extend(DELIVERY_MARGIN_MS, settings.delivery_delay_ms, self.now_ms);
        (age_ms > DELIVERY_MARGIN_MS).then(|| self.now_ms.map_or(i64::MIN, |now_ms| now_ms - age_ms))
    }

    /// The segments that have records at or after `offset`.
    fn segments_from(&self, offset: Offset) -> &[(SegmentSpan, i64)] {
        &self.segments[self.segments.partition_point(|(span, _)| span.end <= offset)..]
    }

    /// The end of the last of `segments` that exceeds `limits` and ends at or below `upper`, or else `start`.
    fn expired_end(
        &self,
        segments: &[(SegmentSpan, i64)],
        start: Offset,
        limits: RetentionLimits,
        upper: Offset,
    ) -> Offset {
        let mut expiry = self.expiry(start, limits, size(segments));
        for &(span, timestamp) in segments {
            if span.bytes == 0 || span.end > upper || !expiry.take(span.end, span.bytes, timestamp) {
                break;
            }
        }
        expiry.log_start
    }

    /// Whether the local log begins after the records that are uploaded or deleted. That is so if tiering was turned on
    /// after retention had run, or if a quorum recovery has lost commits.
    pub(crate) fn has_gap(&self) -> bool {
        self.position.start > self.pointer.evictable_below()
    }

    /// Begins total retention's pass over `remote_bytes` of remote segments. A local segment that is partly uploaded is
    /// left out of the size, so no offset counts twice.
    pub(crate) fn remote_expiry(&self, remote_bytes: u64) -> Expiry {
        let end = self.pointer.evictable_below();
        let only_local = &self.segments[self.segments.partition_point(|(span, _)| span.base < end)..];
        self.expiry(
            self.pointer.log_start,
            self.settings.total,
            remote_bytes.saturating_add(size(only_local)),
        )
        .holding_from(self.position.held_from)
    }

    fn is_remote_held(&self) -> bool {
        self.position.held_from < self.pointer.end()
    }

    /// The new log start offset, if total retention has passed all remote records. This needs no manifest, so it bounds
    /// the local log during an outage of the store.
    pub(crate) fn expired_start(&self) -> Option<Offset> {
        if let Some(manifest) = self
            .pointer
            .manifest
            .as_ref()
            .filter(|_| self.pointer.has_remote_records())
        {
            let expiry = self.remote_expiry(manifest.segment_bytes);
            if self.is_remote_held() || !expiry.is_expired(manifest.segment_bytes, manifest.newest_timestamp)
            {
                return None;
            }
        }
        let start = self.pointer.evictable_below().max(self.position.start);
        let upper = self.position.high_watermark.min(self.position.held_from);
        let start = self.expired_end(self.segments_from(start), start, self.settings.total, upper);
        (start > self.pointer.log_start).then_some(start)
    }

    /// The offset below which local records are to be deleted. It never passes one that is only local and still retained.
    pub(crate) fn eviction(&self) -> Option<Offset> {
        let upper = self.pointer.evictable_below().min(self.position.high_watermark);
        let start = self.position.start;
        let local = self.segments_from(start);
        let mut offset = self
            .expired_end(local, start, self.settings.local, upper)
            .max(self.pointer.log_start);
        if self.position.lacks_room {
            offset = upper;
        } else if self.urgency.low_space
            && let Some((oldest, _)) = local.first().filter(|(oldest, _)| oldest.end <= upper)
        {
            offset = offset.max(oldest.end);
        }
        Some(offset.min(upper)).filter(|&offset| offset > start)
    }

    /// The next upload, of about `limit` bytes at most. Several small segments become one object.
    pub(crate) fn upload(&self, limit: u64) -> Option<PlannedUpload> {
        let LeaderPosition {
            start,
            stable,
            lacks_room,
            ..
        } = self.position;
        let from = self.pointer.evictable_below().max(start);
        let (&(active, _), pending) = (self.segments.last()?, self.segments_from(from));
        let sealed = stable.min(active.base);
        let upper = match self.settings.uploads {
            UploadPolicy::Disabled => return None,
            _ if lacks_room || self.has_gap() || self.urgency.flush => stable,
            UploadPolicy::Delayed(lag) => self.expired_end(pending, from, lag, stable),
            UploadPolicy::Prompt => {
                let ends = pending.iter().map(|(span, _)| span.end);
                ends.take_while(|&end| end <= sealed).last()?
            }
        };
        let mut upload = PlannedUpload {
            range: from..from,
            max_bytes: 0,
            stable,
        };
        for (span, _) in pending.iter().take_while(|(span, _)| span.base < upper) {
            if upload.max_bytes > 0 && upload.max_bytes + span.bytes > limit {
                break;
            }
            upload.range.end = span.end.min(upper);
            upload.max_bytes += span.bytes;
        }
        (upload.range.end > from).then_some(upload)
    }

    /// Whether the manifest lists records that are deleted or have expired. Expiry by age waits a little for the next upload,
    /// which writes a manifest anyway.
    pub(crate) fn manifest_is_outdated(&self) -> bool {
        let manifest = self
            .pointer
            .manifest
            .as_ref()
            .filter(|manifest| manifest.segment_bytes > 0);
        let slack_ms = self.settings.total.ms.map_or(0, |ms| ms / EXPIRY_SLACK_DIVISOR);
        let slack_ms = slack_ms.min(self.upload_interval_ms.saturating_mul(2));
        manifest.is_some_and(|manifest| {
            let expiry = self.remote_expiry(manifest.segment_bytes);
            manifest.log_start_offset < self.pointer.log_start.get()
                || !self.is_remote_held()
                    && expiry.is_expired(
                        manifest.oldest_bytes,
                        manifest.oldest_timestamp.saturating_add(slack_ms),
                    )
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use protocol::LeaderEpoch;
    use protocol::grpc::v1::ManifestSummary;

    use super::*;

    /// Four segments of 10 offsets and 100 bytes, with the timestamps 1000 to 4000. The time is 5000.
    static SEGMENTS: [(SegmentSpan, i64); 4] = {
        const fn segment(n: i64) -> (SegmentSpan, i64) {
            (
                SegmentSpan {
                    base: Offset(10 * n),
                    end: Offset(10 * n + 10),
                    bytes: 100,
                },
                1000 * (n + 1),
            )
        }
        [segment(0), segment(1), segment(2), segment(3)]
    };

    fn uploaded(end: i64) -> TierPointer {
        let manifest = ManifestSummary {
            end_offset: end,
            segment_bytes: 10 * end as u64,
            oldest_bytes: 100,
            oldest_timestamp: 1000,
            newest_timestamp: 100 * end,
            ..ManifestSummary::default()
        };
        TierPointer {
            log_start: Offset::ZERO,
            manifest: (end > 0).then(|| Arc::new(manifest)),
        }
    }

    fn planner(pointer: &TierPointer) -> PartitionPlanner<'_> {
        let end = Offset(40);
        PartitionPlanner {
            pointer,
            position: LeaderPosition {
                epoch: LeaderEpoch(0),
                start: Offset::ZERO,
                stable: end,
                high_watermark: end,
                end,
                lacks_room: false,
                held_from: Offset(i64::MAX),
            },
            segments: &SEGMENTS,
            settings: TopicTierSettings {
                total: RetentionLimits::default(),
                local: RetentionLimits::default(),
                uploads: UploadPolicy::Prompt,
                compaction: None,
                delivery_delay_ms: 0,
                previous_delay: protocol::PreviousDelay::default(),
            },
            now_ms: Some(5000),
            urgency: Urgency::default(),
            upload_interval_ms: 0,
        }
    }

    fn range(planner: &PartitionPlanner<'_>, limit: u64) -> Option<Range<i64>> {
        planner
            .upload(limit)
            .map(|upload| upload.range.start.get()..upload.range.end.get())
    }

    #[test]
    fn retention_keeps_records_until_their_delivery_delay_has_passed() {
        let pointer = uploaded(0);
        for (ms, bytes, now_ms) in [(Some(1), None, 5000), (None, Some(0), 5000 + DELIVERY_MARGIN_MS)] {
            let mut planner = planner(&pointer);
            planner.now_ms = Some(now_ms);
            for (current_ms, delay_ms, until_ms, start) in
                [(2500, 0, 0, 20), (0, 2500, 2500, 20), (0, 2500, 1500, 40)]
            {
                planner.settings.total = RetentionLimits { ms, bytes };
                planner.settings.delivery_delay_ms = current_ms;
                planner.settings.previous_delay = protocol::PreviousDelay { delay_ms, until_ms };
                planner.settings = planner.settings.after_delivery_delay(planner.now_ms);
                assert_eq!(planner.expired_start(), Some(Offset(start)));
            }
        }
    }

    #[test]
    fn total_retention_stops_at_a_table() {
        for (uploaded_end, held_from, start) in [
            (0, 25, Some(20)),
            (0, 5, None),
            (20, 15, None),
            (20, 30, Some(30)),
        ] {
            let pointer = uploaded(uploaded_end);
            let mut planner = planner(&pointer);
            planner.settings.total.ms = Some(1);
            planner.position.held_from = Offset(held_from);
            assert_eq!(planner.expired_start(), start.map(Offset));
        }
    }

    #[test]
    fn an_upload_begins_at_the_tiered_end_and_stops_at_the_last_stable_offset() {
        let pointer = uploaded(5);
        let mut planner = planner(&pointer);
        assert_eq!(range(&planner, 1000), Some(5..30));
        assert_eq!(range(&planner, 250), Some(5..20));
        assert_eq!(range(&planner, 1), Some(5..10));
        planner.position.stable = Offset(27);
        assert_eq!(range(&planner, 1000), Some(5..20));
        planner.settings.local.ms = Some(1);
        assert_eq!(
            range(&planner, 1000),
            Some(5..20),
            "old timestamps cause no upload"
        );
        planner.urgency.flush = true;
        assert_eq!(range(&planner, 1000), Some(5..27));
        planner.position.stable = Offset(5);
        assert_eq!(range(&planner, 1000), None);
    }

    #[test]
    fn the_copy_lag_delays_uploads_until_either_limit_is_reached() {
        let pointer = uploaded(0);
        let mut planner = planner(&pointer);
        for (ms, bytes, expected) in [
            (Some(3500), None, Some(0..10)),
            (Some(9000), Some(200), Some(0..20)),
            (Some(9000), None, None),
            (Some(500), None, Some(0..40)),
        ] {
            planner.settings.uploads = UploadPolicy::Delayed(RetentionLimits { ms, bytes });
            assert_eq!(range(&planner, 1000), expected);
        }
        planner.settings.uploads = UploadPolicy::Disabled;
        planner.position.lacks_room = true;
        assert_eq!(range(&planner, 1000), None);
    }

    #[test]
    fn nothing_is_evicted_before_it_is_uploaded() {
        let pointer = uploaded(25);
        let mut planner = planner(&pointer);
        assert_eq!(planner.eviction(), None);
        planner.urgency.low_space = true;
        assert_eq!(planner.eviction(), Some(Offset(10)));
        planner.settings.local = RetentionLimits {
            ms: Some(0),
            bytes: Some(0),
        };
        assert_eq!(planner.eviction(), Some(Offset(20)));
        planner.position.lacks_room = true;
        assert_eq!(planner.eviction(), Some(Offset(25)));
    }

    #[test]
    fn total_retention_counts_each_offset_once_and_needs_no_store_to_pass_the_tiered_end() {
        let pointer = uploaded(20);
        let mut planner = planner(&pointer);
        for (bytes, is_outdated, start) in [
            (301, false, None),
            (300, true, None),
            (200, true, Some(20)),
            (100, true, Some(30)),
        ] {
            planner.settings.total.bytes = Some(bytes);
            assert_eq!(
                (planner.manifest_is_outdated(), planner.expired_start()),
                (is_outdated, start.map(Offset)),
                "{bytes}"
            );
        }
        planner.settings.total = RetentionLimits {
            ms: Some(0),
            bytes: None,
        };
        planner.position.high_watermark = Offset(39);
        assert_eq!(planner.expired_start(), Some(Offset(30)));
        planner.now_ms = None;
        assert_eq!(
            (planner.manifest_is_outdated(), planner.expired_start()),
            (false, None)
        );
    }
}
