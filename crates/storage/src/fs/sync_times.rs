//! Counts the syncs in each log directory and the time that they take, so that the controller can compare disks.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::process_state;

/// The syncs in one log directory since they were first asked for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SyncTotals {
    /// How many have finished.
    pub count: u64,
    /// The sum of their durations.
    pub time: Duration,
}

#[derive(Default)]
pub(super) struct SyncTimes(Mutex<Vec<(PathBuf, SyncTotals)>>);

/// Runs `sync`, and counts it for the log directory that contains `path`.
pub(crate) fn measure<T>(path: &Path, sync: impl FnOnce() -> T) -> T {
    let began = Instant::now();
    let result = sync();
    let time = began.elapsed();
    let mut directories = process_state::current().sync_times.0.lock();
    if let Some((_, totals)) = directories.iter_mut().find(|(root, _)| path.starts_with(root)) {
        totals.count += 1;
        totals.time += time;
    }
    result
}

/// Returns the totals of a log directory. The first call starts the counting.
pub(crate) fn totals(directory: &Path) -> SyncTotals {
    let mut directories = process_state::current().sync_times.0.lock();
    if let Some((_, totals)) = directories.iter().find(|(root, _)| root == directory) {
        return *totals;
    }
    directories.push((directory.to_owned(), SyncTotals::default()));
    SyncTotals::default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sync_counts_only_for_the_directory_that_contains_its_file() {
        let counts = || ["/counted/1", "/counted/10"].map(|root| totals(Path::new(root)).count);
        assert_eq!(counts(), [0, 0]);
        measure(Path::new("/counted/10/orders-0/0.log"), || ());
        measure(Path::new("/elsewhere/0.log"), || ());
        assert_eq!(counts(), [0, 1]);
    }
}
