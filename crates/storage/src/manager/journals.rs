//! The manager's part in the [journals](crate::journal) of its log directories.

use std::{
    io,
    ops::RangeInclusive,
    path::{Path, PathBuf},
    sync::Arc,
};

use protocol::{TopicId, TopicPartition};

use super::directory::{CheckpointedOffsets, DataDirectory, DirectoryListing};
use super::names::DirectorySuffix;
use super::{
    LogManager, OpenError,
    describe::{absolute, space_of},
};
use crate::error::StorageError;
use crate::format::DELETED_SUFFIX;
use crate::fs::disk;
use crate::journal::{location, replay, waiting};
use crate::log::Log;

/// The divisor of a disk's size that gives the most that a journal may take of it.
const DISK_SHARE: u64 = 20;
/// The same for all journals together on a volume without logs. The rest leaves room for journals that a startup has kept.
const VOLUME_SHARE: u64 = 2;
/// The divisor of that share up to which journals grow beyond their configured size. Several brokers may share the volume.
const VOLUME_GROWTH_SHARE: u64 = 4;

/// How the last process left a log directory.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LastRun {
    /// Whether all logs were closed cleanly.
    pub(super) is_clean: bool,
    /// Whether its unsynced writes to files have survived.
    pub(super) has_page_cache: bool,
}

impl LogManager {
    /// The journal files that the startup could not replay completely, and that still exist. Blocks only if there are any.
    pub fn kept_journal_files(&self) -> Vec<PathBuf> {
        let online = self.directories.iter().filter(|home| !home.is_offline());
        online
            .flat_map(|home| home.kept_journal_files.lock().clone())
            .filter(|path| path.exists())
            .collect()
    }

    /// Whether the replica is offline because it waits for a journal that the disk could not read. Blocking.
    pub fn awaits_journal(&self, partition: TopicPartition) -> bool {
        let dir = self
            .replicas
            .read()
            .offline
            .get(&partition)
            .map(|offline| offline.dir.clone());
        dir.is_some_and(|dir| matches!(waiting::is_marked(&dir), Ok(true)))
    }

    /// Stops all journals if their volume has failed or gone for one of them. An idle one would not notice, and would still
    /// be needed after a crash.
    pub(super) fn check_journal_volume(&self) {
        let journals = || self.directories.iter().map(DataDirectory::journal);
        let reason = if journals().any(|journal| journal.has_failed_volume()) {
            "it has failed for another log directory"
        } else if journals()
            .filter_map(|journal| journal.used_volume())
            .any(|volume| !volume.is_in_place())
        {
            "a folder in ottla.journal.dir is inaccessible, was removed, or is hidden by another mount"
        } else {
            return;
        };
        journals().for_each(|journal| journal.stop_using_volume(&reason));
    }

    /// The most bytes that a directory's journal may take of its disk, if that disk's size is known.
    fn journal_limit(&self, home: &DataDirectory) -> Option<u64> {
        let Some(volume) = home.journal().used_volume() else {
            let disk = home.health().total_bytes();
            return Some(disk.or_else(|| Some(space_of(home).ok()?.total_bytes))? / DISK_SHARE);
        };
        let has_logs = self
            .directories
            .iter()
            .any(|other| other.device == Some(volume.device));
        let share = if has_logs { DISK_SHARE } else { VOLUME_SHARE };
        Some(volume.total_bytes / share / self.directories.len() as u64)
    }

    /// Limits the size of each log directory's journal, which also never takes more than a share of its disk. The limit rises
    /// within the range as far as the disk can replay in a few seconds. Journals are disabled until this is called, and 0 disables
    /// them again. Fails if a thread cannot be spawned.
    pub fn set_journal_bytes(&self, bytes: &RangeInclusive<u64>) -> io::Result<()> {
        for home in self.directories.iter().filter(|home| !home.is_offline()) {
            if *bytes.end() > 0 {
                home.journal_threads().start()?;
            }
            let limit = self
                .journal_limit(home)
                .filter(|&limit| limit > 0)
                .unwrap_or(u64::MAX);
            let is_on_volume = home.journal().used_volume().is_some();
            let growth_limit = limit / if is_on_volume { VOLUME_GROWTH_SHARE } else { 1 };
            let least = limit.min(*bytes.start());
            home.journal()
                .set_capacity_range(least..=growth_limit.min(*bytes.end()).max(least));
        }
        Ok(())
    }
}

impl DataDirectory {
    /// Finds the last run's journal, and opens this run's folder in `journal_dir`. If the logs need a journal that is
    /// unavailable, this fails and changes nothing.
    pub(super) fn locate_journal(&self, journal_dir: Option<&Path>) -> Result<(), OpenError> {
        let folder = journal_dir.map(|root| absolute(root).join(self.id().to_string()));
        location::locate(self.path(), folder.as_deref())?;
        if let Some(folder) = folder {
            self.journal().open_volume(&folder);
        }
        Ok(())
    }

    /// Links a newly opened log to this directory's health and journal.
    pub(super) fn adopt(&self, log: &Log, topic_id: TopicId) {
        log.live_in(Arc::clone(self.health()), topic_id);
        log.use_journal(Arc::clone(self.journal()));
    }

    /// The directories of all logs that are not deleted.
    fn live_log_dirs<'a>(&'a self, listing: &'a DirectoryListing) -> impl Iterator<Item = PathBuf> + 'a {
        let current = listing.partitions.iter().map(|name| self.partition_dir(name));
        current
            .chain(with_suffix(listing, DirectorySuffix::Stray))
            .chain(with_suffix(listing, DirectorySuffix::Future))
    }

    /// See [`replay::remove_leftovers`]. A file that stays can cause a false report of a loss, but loses nothing.
    pub(super) fn remove_journal_leftovers(&self, listing: &DirectoryListing) {
        if let Err(error) = replay::remove_leftovers(self.path(), self.live_log_dirs(listing)) {
            tracing::warn!(%error, "cannot remove the files that an earlier journal left");
        }
    }

    /// Replays the journal that an earlier process left, and returns the number of bytes. It raises the recovery points
    /// in `checkpoints` over the replayed records, so that log recovery does not rewrite and sync them again.
    pub(super) fn replay_journal(
        &self,
        listing: &DirectoryListing,
        checkpoints: &mut CheckpointedOffsets,
        LastRun {
            is_clean,
            has_page_cache,
        }: LastRun,
    ) -> Result<u64, StorageError> {
        let current = || listing.partitions.iter().map(|name| self.partition_dir(name));
        let lacks_logs = checkpoints.recovery_points.keys().any(|name| {
            listing.partitions.binary_search(name).is_err()
                && !listing.was_released(name, checkpoints.of(name))
        });
        let inputs = replay::ReplayInputs {
            logs: &self.live_log_dirs(listing).collect::<Vec<_>>(),
            deleted_logs: &with_suffix(listing, DirectorySuffix::Delete).collect::<Vec<_>>(),
            has_page_cache,
            is_clean,
            lacks_logs,
        };
        let run = || replay::replay(self.path(), inputs);
        let report = match run() {
            Err(StorageError::NoSpace { .. }) => {
                // Free the space of deleted records now. A deleted directory itself remains as evidence of the deletion.
                self.sync()?;
                with_suffix(listing, DirectorySuffix::Delete)
                    .try_for_each(|dir| remove_files_ending(&dir, ".log"))?;
                current().try_for_each(|dir| remove_files_ending(&dir, DELETED_SUFFIX))?;
                run()?
            }
            replayed => replayed?,
        };
        if !report.synced_below.is_empty() {
            for (name, recovery_point) in &mut checkpoints.recovery_points {
                if let Some(&end) = report.synced_below.get(&self.partition_dir(name)) {
                    *recovery_point = end.max(*recovery_point);
                }
            }
        }
        let unknown = self.journal().unknown_files();
        if !unknown.is_empty() {
            tracing::warn!(
                files = ?unknown,
                "keeping journal files that the log directory does not know, because it or the journal's volume is an older \
                 copy; read them with `ottla dump-log`, and remove them if no records are missing"
            );
        }
        *self.kept_journal_files.lock() = [report.kept, unknown].concat();
        Ok(report.bytes)
    }
}

fn with_suffix(listing: &DirectoryListing, wanted: DirectorySuffix) -> impl Iterator<Item = PathBuf> {
    let found = listing
        .suffixed
        .iter()
        .filter(move |(suffix, _)| *suffix == wanted);
    found.map(|(_, path)| path.clone())
}

fn remove_files_ending(dir: &Path, suffix: &str) -> Result<(), StorageError> {
    let entries = disk::list(dir)?;
    let mut found = entries
        .iter()
        .filter(|entry| entry.file_name().to_string_lossy().ends_with(suffix));
    found.try_for_each(|entry| disk::remove(&entry.path()))
}
