//! Checkpoints, which sync the segments that have entries in the oldest journal files, so that those can be reused.

use std::{
    collections::HashSet,
    sync::{Arc, Weak, atomic::Ordering},
    time::{Duration, Instant},
};

use super::Journal;
use crate::error::StorageError;
use crate::fs::disk;
use crate::log::Log;
use crate::metric_names;

/// The number of logs from which one `syncfs` replaces an fdatasync of each. It needs one cache flush and one commit of
/// the file system's journal in total, but cannot be paced and also writes other programs' data.
const SYNCFS_FROM_LOGS: usize = 4096;
/// The most logs that are synced without a pause in between. They are synced one at a time, so a group commit waits for at
/// most one. Bursts are long because on ext4 the first sync of each also commits every inode that has changed since the
/// previous one.
const BURST_LOGS: usize = 256;
/// The bytes after which a burst ends early.
const BURST_BYTES: u64 = 16 << 20;

/// The time that the separate syncs of one checkpoint may take in total. If they are slower, `syncfs` does the rest. That
/// happens on slow disks, and on ext4 with a journal if many logs are written.
const SEPARATE_SYNCS_BUDGET: Duration = Duration::from_secs(2);
/// The number of syncs after which their speed is known.
const SAMPLE_LOGS: usize = 16;

/// Decides whether most syncs of a checkpoint exceed their share of the budget. A single stall of the disk does not count.
#[derive(Debug, Default)]
struct SlowSyncDetector {
    syncs: usize,
    slow: usize,
}

impl SlowSyncDetector {
    /// Records the duration of one of `total` syncs, and returns whether the syncs are too slow.
    fn on_sync(&mut self, took: Duration, total: usize) -> bool {
        self.syncs += 1;
        self.slow += usize::from(took.mul_f64(total as f64) > SEPARATE_SYNCS_BUDGET);
        self.syncs >= SAMPLE_LOGS && self.slow * 2 > self.syncs
    }
}

impl Journal {
    /// Runs one checkpoint, with pauses that spread it over `spread` unless the journal fills up. After an error the
    /// files stay in use, so it can be retried.
    pub(crate) fn checkpoint(&self, spread: Duration) -> Result<(), StorageError> {
        self.checkpoint_with(spread, SYNCFS_FROM_LOGS)
    }

    pub(crate) fn checkpoint_with(
        &self,
        mut spread: Duration,
        syncfs_from_logs: usize,
    ) -> Result<(), StorageError> {
        let plan = {
            let _no_group_in_progress = self.writer.lock();
            self.space.lock().begin_checkpoint()
        };
        let Some(mut plan) = plan else { return Ok(()) };
        let began = Instant::now();
        let mut seen = HashSet::new();
        plan.logs.retain(|log| seen.insert(log.as_ptr()));
        if self.has_direct_syncs.load(Ordering::Relaxed) {
            spread /= 2;
            self.wait_for_direct_syncs(&mut plan.logs, began + spread);
        }
        let is_synced = plan.logs.len() >= syncfs_from_logs && self.sync_together(&plan.logs);
        if !is_synced && !self.sync_each(&plan.logs, spread)? {
            return Ok(());
        }
        if self.must_keep_files() {
            return Ok(());
        }
        for &id in &plan.files {
            self.write_checkpoint_marker(id, plan.replay_from)?;
        }
        self.space.lock().on_checkpointed(&plan);
        self.space_changed.notify_all();
        metrics::histogram!(metric_names::JOURNAL_CHECKPOINT_SECONDS).record(began.elapsed());
        Ok(())
    }

    /// Pauses, and then removes the logs that direct flushes have synced meanwhile.
    fn wait_for_direct_syncs(&self, logs: &mut Vec<Weak<Log>>, until: Instant) {
        let entries: Vec<_> = logs.iter().map(|log| log.upgrade()?.last_entry()).collect();
        self.pause_until(until);
        let mut entries = entries.into_iter();
        logs.retain(|log| {
            let found = log.upgrade().zip(entries.next().flatten());
            !found.is_some_and(|(log, entry)| log.has_synced(entry))
        });
    }

    /// Syncs the logs one by one, as long as that is fast enough. Returns `false` if a shutdown interrupted it.
    fn sync_each(&self, logs: &[Weak<Log>], spread: Duration) -> Result<bool, StorageError> {
        let began = Instant::now();
        let (mut burst_logs, mut burst_bytes, mut some_closed) = (0, 0, false);
        let mut speed = SlowSyncDetector::default();
        for (done, log) in logs.iter().enumerate() {
            if burst_logs >= BURST_LOGS || burst_bytes >= BURST_BYTES {
                self.pause_until(began + spread.mul_f64(done as f64 / logs.len() as f64));
                (burst_logs, burst_bytes) = (0, 0);
            }
            if self.is_stopping.load(Ordering::Acquire) {
                return Ok(false);
            }
            let Some(log) = log.upgrade() else {
                some_closed = true;
                continue;
            };
            burst_logs += 1;
            burst_bytes += log.journaled_bytes();
            let sync_began = Instant::now();
            log.sync_journaled()?;
            if speed.on_sync(sync_began.elapsed(), logs.len()) && self.sync_together(&logs[done..]) {
                return Ok(true);
            }
            some_closed |= log.is_closed();
        }
        if some_closed {
            // A deleted log is not synced, so a power loss must not undo the rename of its directory.
            disk::sync_dir(&self.dir).inspect_err(|error| self.fail_unless_out_of_descriptors(error))?;
        }
        Ok(true)
    }

    /// Syncs the logs with one `syncfs`, and returns whether that worked. If not, they must be synced one by one, which
    /// shows whether an error concerns one of them or another program's file.
    fn sync_together(&self, logs: &[Weak<Log>]) -> bool {
        let is_usable = !self.has_syncfs_failed.load(Ordering::Relaxed);
        let Some(dir) = self.file_system.as_ref().filter(|_| is_usable) else {
            return false;
        };
        let open = logs.iter().filter_map(Weak::upgrade);
        let covered: Vec<_> = open
            .filter_map(|log| Some((log.sync_target()?, Arc::downgrade(&log))))
            .collect();
        if !self.write_back(covered.iter().filter_map(|(_, log)| log.upgrade())) {
            return false;
        }
        if let Err(error) = disk::sync_file_system(dir, &self.dir) {
            self.has_syncfs_failed.store(true, Ordering::Relaxed);
            tracing::warn!(%error, "syncfs failed; journal checkpoints sync each log separately until the broker restarts");
            return false;
        }
        for (target, log) in covered {
            if let Some(log) = log.upgrade() {
                log.publish_checkpointed(target);
            }
        }
        true
    }

    /// Writes the logs to their files, and returns whether that worked. Large amounts also go to the disk, in steps, because
    /// every other sync would wait for a `syncfs` that finds them all in the page cache.
    fn write_back(&self, logs: impl Iterator<Item = Arc<Log>>) -> bool {
        let (mut step, mut bytes) = (Vec::new(), 0);
        for log in logs {
            if !log.write_buffered() {
                return false;
            }
            bytes += log.journaled_bytes();
            if bytes < self.write_limiter().limit() {
                step.push(log);
                continue;
            }
            for earlier in step.drain(..) {
                earlier.start_writeback();
            }
            // This sync queues behind the others' pages, so it ends at about the same time.
            if log.sync_journaled().is_err() {
                return false;
            }
            bytes = 0;
        }
        true
    }

    fn fail_unless_out_of_descriptors(&self, error: &StorageError) {
        if !matches!(error, StorageError::TooManyOpenFiles { .. }) {
            self.fail(error);
        }
    }

    /// Waits until `until`, unless the journal is nearly full or the broker shuts down.
    fn pause_until(&self, until: Instant) {
        let mut space = self.space.lock();
        while !space.is_nearly_full() && !self.is_stopping.load(Ordering::Acquire) {
            if self.space_changed.wait_until(&mut space, until).timed_out() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn syncs_are_too_slow_only_if_most_exceed_their_share() {
        let verdict = |millis: &dyn Fn(usize) -> u64, total| {
            let mut detector = SlowSyncDetector::default();
            (0..total).position(|at| detector.on_sync(Duration::from_millis(millis(at)), total))
        };
        assert_eq!(verdict(&|_| 5, 1000), Some(SAMPLE_LOGS - 1));
        assert_eq!(verdict(&|_| 5, 100), None);
        assert_eq!(verdict(&|at| if at < 5 { 900 } else { 1 }, 1000), None);
    }
}
