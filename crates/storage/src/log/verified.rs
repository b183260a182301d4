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

/// How long bytes count as verified, at most.
const LIFETIME: Duration = Duration::from_secs(60);
/// How long a run grows: it expires with its oldest byte.
const GROWS_FOR: Duration = Duration::from_secs(20);
const RUNS_MAX: usize = 16;

/// A segment between two truncations: a position in it always means the same byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SegmentVersion {
    pub(super) segment: SegmentId,
    pub(super) generation: u64,
}

/// Runs of whole batches, oldest first.
#[derive(Debug, Default)]
pub(super) struct VerifiedRangeCache(Vec<VerifiedRange>);

#[derive(Debug)]
struct VerifiedRange {
    of: SegmentVersion,
    bytes: Range<u64>,
    since: Instant,
}

impl VerifiedRangeCache {
    fn note(&mut self, of: SegmentVersion, bytes: Range<u64>, now: Instant) {
        let grows = |run: &&mut VerifiedRange| {
            run.of == of
                && (run.bytes.start..=run.bytes.end).contains(&bytes.start)
                && now < run.since + GROWS_FOR
        };
        if let Some(run) = self.0.iter_mut().find(grows) {
            run.bytes.end = run.bytes.end.max(bytes.end);
            return;
        }
        self.0.retain(|run| now < run.since + LIFETIME);
        if self.0.len() == RUNS_MAX {
            self.0.remove(0);
        }
        self.0.push(VerifiedRange {
            of,
            bytes,
            since: now,
        });
    }

    /// The first position from `position` on that is not verified.
    pub(super) fn end(&self, of: SegmentVersion, mut position: u64, now: Instant) -> u64 {
        let live = || {
            self.0
                .iter()
                .filter(|run| run.of == of && now < run.since + LIFETIME)
        };
        while let Some(run) = live().find(|run| run.bytes.contains(&position)) {
            position = run.bytes.end;
        }
        position
    }

    pub(super) fn forget(&mut self, of: SegmentVersion) {
        self.0.retain(|run| run.of != of);
    }
}

impl Log {
    /// These bytes of a segment were whole, sound batches in this generation.
    pub(super) fn note_verified(&self, segment: &Segment, generation: u64, bytes: Range<u64>) {
        let segment = segment.id();
        let of = SegmentVersion { segment, generation };
        self.verified.lock().note(of, bytes, Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::segment::LogFiles;

    fn segment() -> SegmentVersion {
        SegmentVersion {
            segment: LogFiles::new("log".into()).new_id(),
            generation: 0,
        }
    }

    #[test]
    fn runs_join_up_to_a_gap_and_expire_with_their_oldest_byte() {
        let (mut verified, of, began) = (VerifiedRangeCache::default(), segment(), Instant::now());
        let later = began + GROWS_FOR;
        verified.note(of, 0..10, began);
        verified.note(of, 10..20, began + GROWS_FOR / 2);
        verified.note(of, 20..30, later);
        verified.note(of, 31..40, later);
        assert_eq!(verified.end(of, 5, later), 30);
        assert_eq!(verified.end(of, 15, began + LIFETIME), 15);
        assert_eq!(verified.end(of, 20, began + LIFETIME), 30);
        assert_eq!(verified.end(SegmentVersion { generation: 1, ..of }, 5, later), 5);
    }

    #[test]
    fn scattered_reads_take_bounded_memory() {
        let (mut verified, of, now) = (VerifiedRangeCache::default(), segment(), Instant::now());
        for start in (0..1000).step_by(2) {
            verified.note(of, start..start + 1, now);
        }
        assert_eq!(verified.0.len(), RUNS_MAX);
    }
}
