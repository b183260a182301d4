//! Tells a busy disk from a hung one, and describes each disk's work for the controller.

use std::time::Duration;

use protocol::DirectoryId;
use protocol::grpc::v1::{DirectorySyncs, VolumeSyncs};
use storage::{DirectoryTotals, VolumeTotals, WriteLimitStatus};

/// How long one read, write or sync may take before the broker gives up its leaderships.
const HANG_TIME: Duration = Duration::from_secs(20);
/// The same while a saturated or slow disk keeps finishing other syncs. An operation that never ends must not block its partition
/// for as long as an overload lasts.
const BUSY_HANG_TIME: Duration = Duration::from_secs(60);
/// A directory makes progress if it has finished a sync within this time.
const PROGRESS_TIME: Duration = Duration::from_secs(10);

/// Whether a disk hangs, given the age of the process's oldest unfinished disk operation, and the time since a slow
/// one finished.
pub(super) fn is_hung(
    pending: Duration,
    since_slow: Option<Duration>,
    directories: impl FnOnce() -> Vec<WriteLimitStatus>,
) -> bool {
    if pending < HANG_TIME {
        return false;
    }
    let directories = directories();
    let progresses = |status: &WriteLimitStatus| status.since_sync < PROGRESS_TIME;
    let is_busy = |status: &WriteLimitStatus| {
        progresses(status) && status.since_wait.is_some_and(|since| since < PROGRESS_TIME)
    };
    let has_stopped = |status: &WriteLimitStatus| status.unsynced > 0 && !progresses(status);
    let is_any_stopped = directories.iter().any(has_stopped);
    // A flush has several slow syncs, so it can take longer than `PROGRESS_TIME`. With several disks, they may be another's.
    let is_only_slow =
        since_slow.is_some_and(|since| since < PROGRESS_TIME) && (directories.len() == 1 || !is_any_stopped);
    let is_only_busy = !is_any_stopped && directories.iter().any(is_busy);
    pending >= BUSY_HANG_TIME || !(is_only_slow || is_only_busy)
}

pub(super) fn report((id, totals): (DirectoryId, DirectoryTotals)) -> DirectorySyncs {
    let volume = |totals: VolumeTotals| VolumeSyncs {
        count: totals.syncs,
        total_micros: totals.sync_time.as_micros() as u64,
        bytes: totals.written,
        read_bytes: totals.read,
        busy_micros: totals.busy.as_micros() as u64,
    };
    let (logs, journal) = (volume(totals.logs), totals.journal.map(volume));
    DirectorySyncs {
        directory_id: id.to_vec().into(),
        count: logs.count + journal.map_or(0, |journal| journal.count),
        total_micros: logs.total_micros + journal.map_or(0, |journal| journal.total_micros),
        logs: Some(logs),
        journal,
        write_wait_micros: totals.writes.waited.as_micros() as u64,
        copied_bytes: totals.writes.copied,
        replicated_bytes: totals.writes.replicated,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_disk_that_makes_progress_excuses_a_long_operation() {
        let directory = |unsynced, since_sync, since_wait: Option<u64>| WriteLimitStatus {
            unsynced,
            since_sync: Duration::from_secs(since_sync),
            since_wait: since_wait.map(Duration::from_secs),
            ..WriteLimitStatus::default()
        };
        let (busy, light) = (directory(9, 1, Some(0)), directory(0, 1, None));
        let (idle, stopped) = (directory(0, 500, None), directory(9, 20, Some(0)));
        let hung = |seconds, all: &[_]| is_hung(Duration::from_secs(seconds), None, || all.to_vec());
        assert!(!hung(19, &[stopped]));
        assert!(!hung(30, &[busy, idle]));
        assert!(hung(20, &[stopped]) && hung(20, &[light]) && hung(20, &[idle]));
        assert!(hung(20, &[busy, stopped]));
        assert!(hung(60, &[busy]));
        let slow = |since| {
            is_hung(Duration::from_secs(20), Some(Duration::from_secs(since)), || {
                vec![stopped]
            })
        };
        assert!(!slow(3) && slow(20));
        assert!(is_hung(HANG_TIME, Some(Duration::ZERO), || vec![busy, stopped]));
    }
}
