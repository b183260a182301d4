//! Counts the syncs in each log directory and the time that they take, so that the controller can compare disks.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::long_syncs::LongSyncs;
use super::process_state;

/// The syncs in one log directory since they were first asked for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SyncTotals {
    /// How many have finished.
    pub count: u64,
    /// The sum of their durations.
    pub time: Duration,
}

/// The shares of about the last minute, from 0 to 1, in which writes queued behind a long sync.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct LongSyncShares {
    /// On the log directory's volume.
    pub logs: f64,
    /// On the journal's volume, if it has its own.
    pub journal: Option<f64>,
}

#[derive(Default)]
pub(super) struct SyncTimes(Mutex<Vec<(PathBuf, SyncTotals, LongSyncs)>>);

/// Runs `sync`, which makes `bytes` durable, and counts it for the log directory that contains `path`.
pub(crate) fn measure<T>(path: &Path, bytes: u64, sync: impl FnOnce() -> T) -> T {
    let began = Instant::now();
    let result = sync();
    let time = began.elapsed();
    let mut directories = process_state::current().sync_times.0.lock();
    if let Some((_, totals, long)) = directories.iter_mut().find(|(root, ..)| path.starts_with(root)) {
        totals.count += 1;
        totals.time += time;
        long.record(began, time, bytes);
    }
    result
}

/// Counts a time in which the volume of `path` is known to be the limit as a long sync.
pub(crate) fn record_at_limit(path: &Path, began: Instant, ended: Instant) {
    let mut directories = process_state::current().sync_times.0.lock();
    if let Some((.., long)) = directories.iter_mut().find(|(root, ..)| path.starts_with(root)) {
        long.record_long(began, ended);
    }
}

/// Returns the totals of a log directory. The first call starts the counting.
pub(crate) fn totals(directory: &Path) -> SyncTotals {
    let mut directories = process_state::current().sync_times.0.lock();
    if let Some((_, totals, _)) = directories.iter().find(|(root, ..)| root == directory) {
        return *totals;
    }
    directories.push((directory.to_owned(), SyncTotals::default(), LongSyncs::default()));
    SyncTotals::default()
}

/// The share of about the last minute in which a long sync below `directory` was running. [`totals`] starts the counting.
pub(crate) fn long_share(directory: &Path) -> f64 {
    let directories = process_state::current().sync_times.0.lock();
    let found = directories.iter().find(|(root, ..)| root == directory);
    found.map_or(0.0, |(.., long)| long.share(Instant::now()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sync_counts_only_for_the_directory_that_contains_its_file() {
        let counts = || ["/counted/1", "/counted/10"].map(|root| totals(Path::new(root)).count);
        assert_eq!(counts(), [0, 0]);
        measure(Path::new("/counted/10/orders-0/0.log"), 0, || ());
        measure(Path::new("/elsewhere/0.log"), 0, || ());
        assert_eq!(counts(), [0, 1]);
    }
}
