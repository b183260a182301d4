//! Counts the syncs in each log directory and the time that they take, so that the controller can compare disks.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::long_syncs::LongSyncs;
use super::process_state;

/// The syncs on one volume of a log directory since they were first asked for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SyncTotals {
    /// How many have finished.
    pub count: u64,
    /// The sum of their durations.
    pub time: Duration,
    /// The bytes of batches that they have stored.
    pub bytes: u64,
    /// The time in which at least one was running.
    pub busy: Duration,
}

/// The work of one log directory's volumes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DirectorySyncTotals {
    /// On the log directory's volume.
    pub logs: SyncTotals,
    /// On the journal's volume, if it has its own.
    pub journal: Option<SyncTotals>,
    /// How much the writers have waited for them.
    pub writes: crate::WriteLimitStatus,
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
pub(super) struct SyncTimes(Mutex<Vec<VolumeSyncs>>);

struct VolumeSyncs {
    root: PathBuf,
    totals: SyncTotals,
    long: LongSyncs,
    running: u32,
    /// The time up to which `totals.busy` is complete.
    counted_until: Instant,
}

impl VolumeSyncs {
    fn count_busy_time(&mut self) {
        let now = Instant::now();
        let since = std::mem::replace(&mut self.counted_until, now);
        if self.running > 0 {
            self.totals.busy += now - since;
        }
    }
}

fn with_volume<T>(path: &Path, action: impl FnOnce(&mut VolumeSyncs) -> T) -> Option<T> {
    let mut volumes = process_state::current().sync_times.0.lock();
    volumes
        .iter_mut()
        .find(|volume| path.starts_with(&volume.root))
        .map(action)
}

/// Runs `sync`, which makes `bytes` durable, and counts it for the log directory that contains `path`.
pub(crate) fn measure<T>(path: &Path, bytes: u64, sync: impl FnOnce() -> T) -> T {
    let volumes = &process_state::current().sync_times.0;
    let counted = {
        let mut volumes = volumes.lock();
        let found = volumes
            .iter_mut()
            .enumerate()
            .find(|(_, volume)| path.starts_with(&volume.root));
        found.map(|(index, volume)| {
            volume.count_busy_time();
            volume.running += 1;
            (index, volume.counted_until)
        })
    };
    let result = sync();
    if let Some((index, began)) = counted {
        let volume = &mut volumes.lock()[index];
        volume.count_busy_time();
        volume.running -= 1;
        let time = volume.counted_until - began;
        volume.totals.count += 1;
        volume.totals.time += time;
        volume.totals.bytes += bytes;
        volume.long.record(began, time, bytes);
    }
    result
}

/// Counts a time in which the volume of `path` is known to be the limit as a long sync.
pub(crate) fn record_at_limit(path: &Path, began: Instant, ended: Instant) {
    with_volume(path, |volume| volume.long.record_long(began, ended));
}

/// Returns the totals of a log directory. The first call starts the counting.
pub(crate) fn totals(directory: &Path) -> SyncTotals {
    let mut volumes = process_state::current().sync_times.0.lock();
    if let Some(volume) = volumes.iter().find(|volume| volume.root == directory) {
        return volume.totals;
    }
    volumes.push(VolumeSyncs {
        root: directory.to_owned(),
        totals: SyncTotals::default(),
        long: LongSyncs::default(),
        running: 0,
        counted_until: Instant::now(),
    });
    SyncTotals::default()
}

/// The share of about the last minute in which a long sync below `directory` was running. [`totals`] starts the counting.
pub(crate) fn long_share(directory: &Path) -> f64 {
    let volumes = process_state::current().sync_times.0.lock();
    let found = volumes.iter().find(|volume| volume.root == directory);
    found.map_or(0.0, |volume| volume.long.share(Instant::now()))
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
