//! Checkpoints, which sync the segments that have entries in the oldest journal files, so that those can be reused.

mod syncs;

use std::{
    collections::HashSet,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use super::Journal;
use super::mode::JournalEvent;
use crate::error::StorageError;
use crate::fs::disk;
use crate::log::Log;
use crate::metric_names;

/// The number of logs from which one `syncfs` replaces an fdatasync of each. It needs one cache flush and one commit of
/// the file system's journal in total, but cannot be paced and also writes other programs' data.
pub(super) const SYNCFS_FROM_LOGS: usize = 4096;
/// The default capacity grows to what a startup replays in this time.
const REPLAY_TIME: Duration = Duration::from_secs(5);
/// The most syncs that run at once.
pub(super) const MAX_THREADS: usize = 32;

impl Journal {
    /// Runs one checkpoint on this thread alone, where a test can observe all of its disk operations.
    #[cfg(test)]
    pub(crate) fn checkpoint(&self, spread: Duration) -> Result<(), StorageError> {
        self.checkpoint_with(spread, SYNCFS_FROM_LOGS, 1)
    }

    /// Runs one checkpoint, with pauses that spread it over `spread` unless the journal fills up. After an error the
    /// files stay in use, so it can be retried.
    pub(crate) fn checkpoint_with(
        &self,
        mut spread: Duration,
        syncfs_from_logs: usize,
        max_threads: usize,
    ) -> Result<(), StorageError> {
        let plan = {
            let _no_group_in_progress = self.exclude_groups();
            self.space.lock().begin_checkpoint()
        };
        let Some(mut plan) = plan else { return Ok(()) };
        let began = Instant::now();
        let mut seen = HashSet::new();
        plan.logs.retain(|log| seen.insert(log.as_ptr()));
        if self.policy().syncs_per_mib > 0 {
            spread /= 2;
            self.wait_for_direct_syncs(&mut plan.logs, began + spread);
        }
        let is_synced = plan.logs.len() >= syncfs_from_logs && self.sync_together(&plan.logs);
        if !is_synced && !self.sync_each(&plan.logs, spread, max_threads)? {
            return Ok(());
        }
        // After a failure, the plan may include a group that was never synced.
        if self.must_keep_files() || self.mode.get().has_failed() {
            return Ok(());
        }
        for &id in &plan.files {
            self.write_checkpoint_marker(id, plan.replay_from)?;
        }
        let replayable_bytes = self.replayable_bytes();
        {
            let mut space = self.space.lock();
            space.on_checkpointed(&plan);
            space.set_replayable_bytes(replayable_bytes);
        }
        self.space_changed.notify_all();
        metrics::histogram!(metric_names::JOURNAL_CHECKPOINT_SECONDS).record(began.elapsed());
        Ok(())
    }

    /// What the disks can replay in [`REPLAY_TIME`]. A replay reads each byte from the journal and writes it to a segment.
    fn replayable_bytes(&self) -> u64 {
        let limiter = self.write_limiter();
        let logs = limiter.logs_volume().model.lock().best_write_rate();
        let rate = match limiter.journal_volume() {
            Some(journal) => logs.min(journal.model.lock().best_write_rate()),
            None => logs / 2.0,
        };
        (rate * REPLAY_TIME.as_secs_f64()) as u64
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

    /// Syncs the logs with one `syncfs`, and returns whether that worked. If not, they must be synced one by one, which
    /// shows whether an error concerns one of them or another program's file.
    fn sync_together(&self, logs: &[Weak<Log>]) -> bool {
        let is_usable = !self.mode.get().has_syncfs_failed;
        let Some(dir) = self.file_system.as_ref().filter(|_| is_usable) else {
            return false;
        };
        let (open, began) = (logs.iter().filter_map(Weak::upgrade), Instant::now());
        let covered: Vec<_> = open
            .filter_map(|log| Some((log.sync_target()?, Arc::downgrade(&log))))
            .collect();
        if !self.write_back(covered.iter().filter_map(|(_, log)| log.upgrade())) {
            return false;
        }
        if let Err(error) = disk::sync_file_system(dir, &self.dir) {
            self.mode.apply(JournalEvent::SyncfsFailed);
            tracing::warn!(%error, "syncfs failed; journal checkpoints sync each log separately until the broker restarts");
            return false;
        }
        let mut bytes = 0;
        for (target, log) in covered {
            if let Some(log) = log.upgrade() {
                let journaled = log.journaled_bytes();
                log.publish_checkpointed(target);
                bytes += journaled.saturating_sub(log.journaled_bytes());
            }
        }
        // Its duration is not that of a sync, by which the controller compares disks.
        let model = &mut self.write_limiter().logs_volume().model.lock();
        model.on_written(bytes, began.elapsed(), Instant::now());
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
        while !space.is_nearly_full() && !self.mode.get().is_stopping {
            if self.space_changed.wait_until(&mut space, until).timed_out() {
                return;
            }
        }
    }
}
