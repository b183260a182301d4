//! Tracks the byte ranges of a log that this process recently wrote or read with checksum verification.
//!
//! Only these ranges are sent without verification. The kernel does not report whether a page was evicted and reread
//! from disk, where it may be corrupted. So the ranges expire, and are dropped immediately on a cache miss.

use std::{
    ops::Range,
    time::{Duration, Instant},
};

use super::Log;
use crate::segment::{Segment, SegmentId};

/// How long a byte range of a segment is trusted after its batches' checksums were verified. Until then, reads may send
/// it with zero-copy without checking it again.
const LIFETIME: Duration = Duration::from_secs(60);
/// How long a range of segment bytes with verified checksums may be extended with adjacent, newly verified bytes. This
/// is limited because the whole range must be verified again once its oldest byte's verification expires.
const GROWS_FOR: Duration = Duration::from_secs(20);
const RUNS_MAX: usize = 16;
/// The newest range grows within a block of this size whatever its age, which saves reading the clock for each small batch.
/// At worst, these bytes expire early.
const UNTIMED_BLOCK_BYTES: u64 = 64 << 10;

/// Identifies the contents of a segment: its id, and the number of times that the log has been truncated. While both stay
/// the same, the bytes at a position never change.
pub(super) type SegmentIdAndGeneration = (SegmentId, u64);

/// A cache of the byte ranges of whole batches whose checksums were recently verified, oldest first.
#[derive(Debug, Default)]
pub(super) struct ChecksumVerifiedRangeCache {
    older: Vec<ChecksumVerifiedRange>,
    /// Every append extends it, so it is not behind a pointer.
    newest: Option<ChecksumVerifiedRange>,
}

#[derive(Debug)]
struct ChecksumVerifiedRange {
    of: SegmentIdAndGeneration,
    bytes: Range<u64>,
    since: Instant,
}

impl ChecksumVerifiedRangeCache {
    /// Adds bytes that continue or overlap the newest range within its last block. Returns false for any others.
    fn extend_newest(&mut self, of: SegmentIdAndGeneration, bytes: &Range<u64>) -> bool {
        let newest = self.newest.as_mut().filter(|run| {
            run.of == of
                && (run.bytes.start..=run.bytes.end).contains(&bytes.start)
                && bytes.start / UNTIMED_BLOCK_BYTES == run.bytes.end / UNTIMED_BLOCK_BYTES
                && bytes.end / UNTIMED_BLOCK_BYTES == run.bytes.end / UNTIMED_BLOCK_BYTES
        });
        newest
            .map(|run| run.bytes.end = run.bytes.end.max(bytes.end))
            .is_some()
    }

    pub(super) fn note(&mut self, of: SegmentIdAndGeneration, bytes: Range<u64>, now: Instant) {
        let grows = |run: &&mut ChecksumVerifiedRange| {
            run.of == of
                && (run.bytes.start..=run.bytes.end).contains(&bytes.start)
                && now < run.since + GROWS_FOR
        };
        if let Some(run) = self.older.iter_mut().chain(&mut self.newest).find(grows) {
            run.bytes.end = run.bytes.end.max(bytes.end);
            return;
        }
        self.older.extend(self.newest.take());
        self.older.retain(|run| now < run.since + LIFETIME);
        if self.older.len() == RUNS_MAX {
            self.older.remove(0);
        }
        self.newest = Some(ChecksumVerifiedRange {
            of,
            bytes,
            since: now,
        });
    }

    /// The first byte position at or after `position` whose batch has not had its checksum verified recently.
    pub(super) fn end(&self, of: SegmentIdAndGeneration, mut position: u64, now: Instant) -> u64 {
        let live = || {
            self.older
                .iter()
                .chain(&self.newest)
                .filter(|run| run.of == of && now < run.since + LIFETIME)
        };
        while let Some(run) = live().find(|run| run.bytes.contains(&position)) {
            position = run.bytes.end;
        }
        position
    }

    pub(super) fn forget(&mut self, of: SegmentIdAndGeneration) {
        self.older.retain(|run| run.of != of);
        self.newest.take_if(|run| run.of == of);
    }
}

impl Log {
    /// Makes reads verify a segment's batches again.
    pub(super) fn forget_verified(&self, segment: &Segment) {
        let version = (segment.id(), self.generation());
        self.caches.lock().verified.forget(version);
    }

    /// Records that these bytes of a segment are whole batches with valid checksums in this log generation.
    pub(super) fn note_verified(&self, segment: &Segment, generation: u64, bytes: Range<u64>) {
        let of = (segment.id(), generation);
        self.caches.lock().verified.note(of, bytes, Instant::now());
    }

    /// Like [`Self::note_verified`], but mostly without reading the clock. If the bytes join an expired range, their first read
    /// verifies them.
    pub(super) fn note_verified_append(&self, segment: &Segment, generation: u64, bytes: Range<u64>) {
        let (of, verified) = ((segment.id(), generation), &mut self.caches.lock().verified);
        if !verified.extend_newest(of, &bytes) {
            verified.note(of, bytes, Instant::now());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::segment::LogFiles;

    fn segment() -> SegmentIdAndGeneration {
        (LogFiles::new("log".into()).new_id(), 0)
    }

    #[test]
    fn adjacent_ranges_merge_and_expire_with_their_oldest_byte() {
        let (mut verified, of, began) = (ChecksumVerifiedRangeCache::default(), segment(), Instant::now());
        let later = began + GROWS_FOR;
        verified.note(of, 0..10, began);
        verified.note(of, 10..20, began + GROWS_FOR / 2);
        verified.note(of, 20..30, later);
        verified.note(of, 31..40, later);
        assert_eq!(verified.end(of, 5, later), 30);
        assert_eq!(verified.end(of, 15, began + LIFETIME), 15);
        assert_eq!(verified.end(of, 20, began + LIFETIME), 30);
        assert_eq!(verified.end((of.0, 1), 5, later), 5);
    }

    #[test]
    fn a_range_that_grows_without_the_clock_still_expires_and_has_no_holes() {
        let (mut verified, of, began) = (ChecksumVerifiedRangeCache::default(), segment(), Instant::now());
        verified.note(of, 0..10, began);
        assert!(verified.extend_newest(of, &(10..20)));
        for other in [21..30, 20..UNTIMED_BLOCK_BYTES] {
            assert!(!verified.extend_newest(of, &other));
        }
        assert!(!verified.extend_newest((of.0, 1), &(20..30)));
        assert_eq!(verified.end(of, 0, began), 20);
        assert_eq!(verified.end(of, 10, began + LIFETIME), 10);
    }

    #[test]
    fn scattered_reads_take_bounded_memory() {
        let (mut verified, of, now) = (ChecksumVerifiedRangeCache::default(), segment(), Instant::now());
        for start in (0..1000).step_by(2) {
            verified.note(of, start..start + 1, now);
        }
        assert_eq!(verified.older.len() + 1, RUNS_MAX);
    }
}
