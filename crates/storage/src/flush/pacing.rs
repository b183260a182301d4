//! Decides which flush requests go through the journal, and when a group commit may start.

use std::time::{Duration, Instant};

/// The minimum time between the starts of two group commits under load. It limits a directory to 400 writes and 400
/// cache flushes per second.
pub(super) const GROUP_INTERVAL: Duration = Duration::from_micros(2500);
/// The number of merged submissions that shows that waiting pays off.
const BUSY_SUBMISSIONS: usize = 3;
/// The load score after a busy group.
const FULL_LOAD: u8 = 8;
/// The number of consecutive requests for one log after which it counts as the only one that is written.
const LONE_AFTER: u32 = 32;

/// Delays group commits only while that merges requests. A client that waits for each acknowledgement gains nothing from
/// a delay, so its records are synced immediately.
#[derive(Debug, Default)]
pub(super) struct GroupCommitPacer {
    load: u8,
    not_before: Option<Instant>,
}

impl GroupCommitPacer {
    /// The time for which the next group has to wait, if that is after `now`.
    pub(super) fn wait_until(&self, now: Instant) -> Option<Instant> {
        self.not_before.filter(|&not_before| not_before > now)
    }

    /// Records the start of a group that merges this many submissions.
    pub(super) fn on_group(&mut self, submissions: usize, now: Instant) {
        self.load = match submissions {
            BUSY_SUBMISSIONS.. => FULL_LOAD,
            2 => self.load.saturating_sub(1),
            _ => self.load.saturating_sub(FULL_LOAD / 2),
        };
        self.not_before = (self.load > 0).then(|| now + GROUP_INTERVAL);
    }
}

/// Detects a sustained load, under which merging the writes to a segment saves CPU time. At other times, a record is in
/// its segment's file before it is acknowledged, so that the file can be inspected or copied at once.
#[derive(Debug, Default)]
pub(super) struct SustainedLoadDetector {
    last_group: Option<Instant>,
    groups_without_pause: u32,
}

impl SustainedLoadDetector {
    const GROUPS: u32 = 200;
    const PAUSE: Duration = Duration::from_millis(200);

    /// Records the start of a group commit, and returns whether the load is sustained.
    pub(super) fn on_group(&mut self, now: Instant) -> bool {
        let continues = self
            .last_group
            .replace(now)
            .is_some_and(|last| now < last + Self::PAUSE);
        self.groups_without_pause = if continues {
            self.groups_without_pause.saturating_add(1)
        } else {
            0
        };
        self.groups_without_pause >= Self::GROUPS
    }
}

/// Detects that only one log of a directory is being written. Syncing its segment then takes no more syncs than the
/// journal would, and writes the bytes once.
#[derive(Debug, Default)]
pub(super) struct SingleActiveLogDetector {
    last: Option<usize>,
    /// The number of further requests for `last` until it counts as lone.
    remaining: u32,
}

impl SingleActiveLogDetector {
    /// Records a request for the log with this id, and returns whether that log is the only one being written.
    pub(super) fn on_request(&mut self, log: usize) -> bool {
        self.remaining = match self.last.replace(log) {
            Some(last) if last != log => LONE_AFTER,
            _ => self.remaining.saturating_sub(1),
        };
        self.remaining == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_wait_only_while_they_merge_submissions() {
        let (mut pacer, now) = (GroupCommitPacer::default(), Instant::now());
        let mut waits_after = |submissions| {
            pacer.on_group(submissions, now);
            assert_eq!(pacer.wait_until(now + GROUP_INTERVAL), None);
            pacer.wait_until(now).is_some()
        };
        assert!(!waits_after(1) && !waits_after(2));
        assert!(waits_after(3) && waits_after(2) && waits_after(1) && waits_after(9));
        assert!(waits_after(1) && !waits_after(1));
    }

    #[test]
    fn a_log_is_lone_until_another_is_written_and_again_after_a_while() {
        let mut detector = SingleActiveLogDetector::default();
        assert!(detector.on_request(1) && detector.on_request(1));
        assert!(!detector.on_request(2));
        assert!((0..LONE_AFTER).all(|_| !detector.on_request(1)));
        assert!(detector.on_request(1));
    }
}
