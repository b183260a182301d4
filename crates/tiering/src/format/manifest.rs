//! A partition's manifest and its pages, and the retention of the segments that they list.

use protocol::grpc::v1::{
    ManifestSummary, ReleasedObject, RemoteSegment, TierEpochStart, TierManifest, TierPage, TierPageSummary,
};
use protocol::{LeaderEpoch, Offset};
use replication::EpochEndOffset;

use super::{ObjectKind, ObjectName};

/// The time from which a segment's retention counts.
pub(crate) fn retention_timestamp(segment: &RemoteSegment) -> i64 {
    if segment.max_timestamp >= 0 {
        segment.max_timestamp
    } else {
        segment.uploaded_ms
    }
}

fn total(sizes: impl Iterator<Item = u64>) -> u64 {
    sizes.fold(0, u64::saturating_add)
}

/// Checks that the ranges are not empty and do not overlap, and that none ends after `limit`.
fn check_order(ranges: impl Iterator<Item = (i64, i64)>, limit: i64) -> Result<(), String> {
    let mut previous_end = 0;
    for (base, end) in ranges {
        if base < previous_end || end <= base || end > limit {
            return Err(format!("the offsets {base} to {end} are out of order"));
        }
        previous_end = end;
    }
    Ok(())
}

/// One pass of retention over a partition's segments, oldest first.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Expiry {
    /// The offset below which everything is deleted. It advances with each segment that expires.
    pub(crate) log_start: Offset,
    /// The timestamp below which segments have expired.
    cutoff_ms: Option<i64>,
    /// The number of bytes by which the partition exceeds its limit.
    surplus: Option<u64>,
    /// The timestamp from which segments are kept in spite of a surplus.
    kept_from_ms: Option<i64>,
    /// The offset from which records are kept for a table.
    held_from: Offset,
}

impl Expiry {
    /// Begins a pass over a partition of `bytes` bytes, which may have `limit` bytes.
    pub(crate) fn new(log_start: Offset, cutoff_ms: Option<i64>, limit: Option<u64>, bytes: u64) -> Self {
        Self {
            log_start,
            cutoff_ms,
            surplus: limit.and_then(|limit| bytes.checked_sub(limit)),
            kept_from_ms: None,
            held_from: Offset(i64::MAX),
        }
    }

    pub(crate) fn keeping_from(self, kept_from_ms: Option<i64>) -> Self {
        Self { kept_from_ms, ..self }
    }

    pub(crate) fn holding_from(self, held_from: Offset) -> Self {
        Self { held_from, ..self }
    }

    /// Whether the next records have expired by age or size. As in Kafka, size never takes a partition below its limit.
    pub(crate) fn is_expired(&self, bytes: u64, timestamp: i64) -> bool {
        self.cutoff_ms.is_some_and(|cutoff| timestamp < cutoff)
            || self.surplus.is_some_and(|surplus| bytes <= surplus)
                && self.kept_from_ms.is_none_or(|kept| timestamp < kept)
    }

    /// Passes the next records, which end at `end`, if they are deleted or have expired. Returns whether it did.
    pub(crate) fn take(&mut self, end: Offset, bytes: u64, timestamp: i64) -> bool {
        let is_taken = end <= self.log_start || end <= self.held_from && self.is_expired(bytes, timestamp);
        if is_taken {
            self.log_start = self.log_start.max(end);
            self.surplus = self.surplus.and_then(|surplus| surplus.checked_sub(bytes));
        }
        is_taken
    }

    /// Removes the expired segments from the front of `segments`, and returns them.
    pub(crate) fn take_segments(&mut self, segments: &mut Vec<RemoteSegment>) -> Vec<RemoteSegment> {
        let is_taken = |segment: &&RemoteSegment| {
            self.take(
                Offset(segment.end_offset),
                segment.batch_bytes,
                retention_timestamp(segment),
            )
        };
        let count = segments.iter().take_while(is_taken).count();
        segments.drain(..count).collect()
    }
}

/// A validated [`TierPage`], which has at least one segment.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Page(pub(crate) TierPage);

impl Page {
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let page: TierPage = super::decode(bytes)?;
        if page.segments.is_empty() {
            return Err("the page is empty".to_owned());
        }
        check_order(
            page.segments.iter().map(|s| (s.base_offset, s.end_offset)),
            i64::MAX,
        )?;
        Ok(Self(page))
    }

    /// The segments that `summary` still covers. The earlier ones have expired since the page was written.
    pub(crate) fn retained(&self, summary: &TierPageSummary) -> &[RemoteSegment] {
        let segments = &self.0.segments;
        &segments[segments.partition_point(|segment| segment.end_offset <= summary.base_offset)..]
    }

    /// The page's entry in a manifest.
    pub(crate) fn summary(&self, key: String, page_bytes: u64) -> TierPageSummary {
        let segments = &self.0.segments;
        let (first, last) = (&segments[0], &segments[segments.len() - 1]);
        TierPageSummary {
            key,
            page_bytes,
            base_offset: first.base_offset,
            end_offset: last.end_offset,
            segment_bytes: total(segments.iter().map(|segment| segment.batch_bytes)),
            max_timestamp: segments
                .iter()
                .map(|segment| segment.max_timestamp)
                .max()
                .unwrap_or(-1),
            oldest_bytes: first.batch_bytes,
            oldest_timestamp: retention_timestamp(first),
            newest_timestamp: segments.iter().map(retention_timestamp).max().unwrap_or(-1),
        }
    }
}

/// A validated [`TierManifest`]. Its pages and segments are in offset order and do not overlap.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Manifest(pub(crate) TierManifest);

impl Manifest {
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let manifest: TierManifest = super::decode(bytes)?;
        let pages = manifest
            .pages
            .iter()
            .map(|page| (page.base_offset, page.end_offset));
        let segments = manifest.segments.iter().map(|s| (s.base_offset, s.end_offset));
        check_order(pages.chain(segments), manifest.end_offset)?;
        let is_ordered =
            |a: &TierEpochStart, b: &TierEpochStart| a.epoch < b.epoch && a.start_offset <= b.start_offset;
        if manifest.log_start_offset < 0
            || !(0..=manifest.end_offset).contains(&manifest.compacted_offset)
            || !manifest.epochs.is_sorted_by(is_ordered)
        {
            return Err("its offsets or leader epochs are invalid".to_owned());
        }
        Ok(Self(manifest))
    }

    /// The total size of the listed segments' batches.
    pub(crate) fn segment_bytes(&self) -> u64 {
        let pages = self.0.pages.iter().map(|page| page.segment_bytes);
        total(pages.chain(self.0.segments.iter().map(|segment| segment.batch_bytes)))
    }

    /// The part of the manifest that is committed to the metadata.
    pub(crate) fn summary(&self, key: String, manifest_bytes: u64, sequence: u64) -> ManifestSummary {
        let TierManifest { pages, segments, .. } = &self.0;
        let oldest = pages
            .first()
            .map(|page| (page.oldest_bytes, page.oldest_timestamp));
        let oldest = oldest.or_else(|| {
            segments
                .first()
                .map(|first| (first.batch_bytes, retention_timestamp(first)))
        });
        let (oldest_bytes, oldest_timestamp) = oldest.unwrap_or((0, -1));
        let newest = pages
            .iter()
            .map(|page| page.newest_timestamp)
            .chain(segments.iter().map(retention_timestamp));
        let has_records = |released: &&ReleasedObject| {
            released.with_segments
                || ObjectName::parse(&released.key).is_some_and(|name| name.kind == ObjectKind::Segment)
        };
        let released = self.0.released.iter().filter(has_records);
        ManifestSummary {
            key,
            manifest_bytes,
            sequence,
            log_start_offset: self.0.log_start_offset,
            end_offset: self.0.end_offset,
            end_epoch: self.0.epochs.last().map_or(-1, |last| last.epoch),
            segment_bytes: self.segment_bytes(),
            oldest_bytes,
            oldest_timestamp,
            newest_timestamp: newest.max().unwrap_or(-1),
            released_ms: released.map(|released| released.released_ms).max().unwrap_or(0),
            ..ManifestSummary::default()
        }
    }

    /// Adds a segment at the end. `epochs` has the first offset of each leader epoch in it.
    pub(crate) fn append(&mut self, segment: RemoteSegment, epochs: &[TierEpochStart]) {
        for start in epochs {
            if self.0.epochs.last().is_none_or(|last| last.epoch != start.epoch) {
                // A log's epochs only decrease if it replaces a log whose records are all deleted.
                self.0.epochs.retain(|earlier| earlier.epoch < start.epoch);
                self.0.epochs.push(*start);
            }
        }
        self.0.end_offset = segment.end_offset;
        self.0.segments.push(segment);
    }

    /// Adds the leader epochs of records that were uploaded again, as far as they fit between the known ones.
    pub(crate) fn merge_epochs(&mut self, epochs: &[TierEpochStart]) {
        let mut merged = [&self.0.epochs[..], epochs].concat();
        merged.sort_unstable_by_key(|start| (start.epoch, start.start_offset));
        merged.dedup_by_key(|start| start.epoch);
        if merged.is_sorted_by_key(|start| start.start_offset) {
            self.0.epochs = merged;
        }
    }

    /// Schedules an object for deletion.
    pub(crate) fn release(&mut self, key: String, released_ms: i64) {
        self.0.released.push(ReleasedObject {
            key,
            released_ms,
            with_segments: false,
        });
    }

    /// Releases the expired pages and, if no page remains, the expired segments. Returns whether some segments of the
    /// first remaining page may have expired too, which only that page can show.
    pub(crate) fn expire_whole(&mut self, expiry: &mut Expiry, now_ms: i64) -> bool {
        let is_taken = |page: &&TierPageSummary| {
            expiry.take(Offset(page.end_offset), page.segment_bytes, page.newest_timestamp)
        };
        let count = self.0.pages.iter().take_while(is_taken).count();
        self.0
            .released
            .extend(self.0.pages.drain(..count).map(|page| ReleasedObject {
                key: page.key,
                released_ms: now_ms,
                with_segments: true,
            }));
        if let Some(page) = self.0.pages.first() {
            return page.base_offset < expiry.log_start.get()
                || expiry.is_expired(page.oldest_bytes, page.oldest_timestamp);
        }
        for segment in expiry.take_segments(&mut self.0.segments) {
            self.release(segment.key, now_ms);
        }
        false
    }

    /// Sets the log start offset, and forgets the leader epochs that ended at or before it.
    pub(crate) fn set_log_start(&mut self, log_start: Offset) {
        self.0.log_start_offset = log_start.get();
        let begun = self
            .0
            .epochs
            .partition_point(|epoch| epoch.start_offset <= log_start.get());
        self.0.epochs.drain(..begun.saturating_sub(1));
    }

    /// The largest epoch that is at most `requested` and its end offset, if a later epoch is known.
    pub(crate) fn end_of_epoch(&self, requested: LeaderEpoch) -> Option<EpochEndOffset> {
        let epochs = &self.0.epochs;
        let later = epochs.partition_point(|start| start.epoch <= requested.get());
        Some(EpochEndOffset {
            epoch: later
                .checked_sub(1)
                .map_or(requested, |at| LeaderEpoch(epochs[at].epoch)),
            end_offset: Offset(epochs.get(later)?.start_offset.max(self.0.log_start_offset)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Segments of 10 offsets and 100 bytes with these timestamps. Segment `n` is in leader epoch `2 * n`.
    fn manifest(timestamps: &[i64]) -> Manifest {
        let mut manifest = Manifest::default();
        for (n, &max_timestamp) in (0..).zip(timestamps) {
            let segment = RemoteSegment {
                key: format!("s{n}"),
                base_offset: 10 * n,
                end_offset: 10 * n + 10,
                batch_bytes: 100,
                max_timestamp,
                uploaded_ms: 500,
                ..RemoteSegment::default()
            };
            manifest.append(
                segment,
                &[TierEpochStart {
                    epoch: 2 * n as i32,
                    start_offset: 10 * n,
                }],
            );
        }
        manifest
    }

    fn expired(timestamps: &[i64], log_start: i64, cutoff: Option<i64>, limit: Option<u64>) -> (i64, usize) {
        let mut manifest = manifest(timestamps);
        let mut expiry = Expiry::new(Offset(log_start), cutoff, limit, manifest.segment_bytes());
        manifest.expire_whole(&mut expiry, 0);
        (expiry.log_start.get(), manifest.0.released.len())
    }

    #[test]
    fn retention_releases_only_a_prefix() {
        assert_eq!(expired(&[1, 9, 1], 0, Some(5), None), (10, 1));
        assert_eq!(
            expired(&[-1, 1], 0, Some(5), None),
            (0, 0),
            "without timestamps, the upload time counts"
        );
        assert_eq!(expired(&[9, 9, 9], 0, None, Some(101)), (10, 1));
        assert_eq!(expired(&[9, 9, 9], 0, None, Some(100)), (20, 2));
        assert_eq!(expired(&[9, 9, 9], 15, None, None), (15, 1));
        assert_eq!(
            expired(&[9, 9, 9], 10, None, Some(200)),
            (10, 1),
            "deleted bytes do not count twice"
        );
    }

    #[test]
    fn epochs_end_where_the_next_one_begins() {
        let mut manifest = manifest(&[0, 0, 0]);
        manifest.set_log_start(Offset(12));
        let end = |epoch| {
            manifest
                .end_of_epoch(LeaderEpoch(epoch))
                .map(|end| (end.epoch.get(), end.end_offset.get()))
        };
        assert_eq!(
            [0, 2, 3, 4].map(end),
            [Some((0, 12)), Some((2, 20)), Some((2, 20)), None]
        );
    }

    #[test]
    fn overlapping_segments_are_rejected() {
        let mut manifest = manifest(&[0, 0]);
        assert_eq!(
            Manifest::decode(&super::super::encode(&manifest.0)).as_ref(),
            Ok(&manifest)
        );
        manifest.0.segments[1].base_offset = 9;
        assert!(Manifest::decode(&super::super::encode(&manifest.0)).is_err());
    }
}
