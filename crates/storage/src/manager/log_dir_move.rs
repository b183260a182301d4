//! Moving a log to another log directory (KIP-113). A *future* log is copied from the current log and replaces it once
//! it has caught up.
//!
//! The swap is two renames, and the first is durable before the second: the current directory releases its name, then
//! the future directory takes it. A crash in between leaves only the future log. The metadata then decides whether it
//! is the replica, so it must name the new directory before the first rename. As a result, two directories never both
//! claim to be the replica, and one always has all the data.
//!
//! The old log is kept as a stray until both renames are durable, in case the new directory loses the data.

use std::{collections::HashMap, fs, path::Path, sync::Arc, time::Instant};

use parking_lot::Mutex;
use protocol::{DirectoryId, PartitionIndex, TopicName, TopicPartition};

use super::delete::ReplicaDisposal;
use super::describe::absolute;
use super::duplicate_replicas::offsets_of;
use super::names::{DirectorySuffix, may_have_future, suffixed_dir};
use super::strays::{StrayReason, forget_reason, note_reason};
use super::{HostedLog, LogManager, create};
use crate::error::StorageError;
use crate::format::checkpoint::PartitionName;
use crate::format::partition_metadata;
use crate::fs::disk;
use crate::fs::name_collision::NameCollision;
use crate::log::Log;

/// The maximum number of remembered directory preferences. Clients set them, possibly for partitions that never exist.
const MAX_PREFERRED_DIRS: usize = 10_000;

/// The preferred log directories of partitions that are not on this broker yet. As in Kafka, they are not persisted.
#[derive(Debug, Default)]
pub(super) struct PreferredLogDirs(Mutex<HashMap<PartitionName, DirectoryId>>);

impl PreferredLogDirs {
    /// Removes and returns the partition's preferred directory.
    pub(super) fn take(&self, name: &PartitionName) -> Option<DirectoryId> {
        self.0.lock().remove(name)
    }

    pub(super) fn has(&self, name: &PartitionName) -> bool {
        self.0.lock().contains_key(name)
    }

    fn remember(&self, name: PartitionName, directory: DirectoryId) {
        let mut preferred_dirs = self.0.lock();
        if preferred_dirs.len() < MAX_PREFERRED_DIRS || preferred_dirs.contains_key(&name) {
            preferred_dirs.insert(name, directory);
        }
    }
}

/// The result of looking up a path in `log.dirs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogDirLookup {
    /// A directory that can be used.
    Online(DirectoryId),
    /// A configured directory that is offline.
    Offline,
    /// Not a configured directory.
    Unknown,
}

impl LogManager {
    /// Looks up the log directory at this absolute path, which must be spelled as in
    /// [`LogDirectory`](super::LogDirectory).
    pub fn directory_at(&self, path: &Path) -> LogDirLookup {
        let at = |configured: &Path| absolute(configured).as_os_str() == path.as_os_str();
        match self.directories.iter().find(|home| at(home.path())) {
            Some(home) if !home.is_offline() => LogDirLookup::Online(home.id()),
            Some(_) => LogDirLookup::Offline,
            None if self.unusable.iter().any(|(unusable, _)| at(unusable)) => LogDirLookup::Offline,
            None => LogDirLookup::Unknown,
        }
    }

    /// Looks up a log directory by its path in a configuration, which may be relative or have redundant slashes.
    pub fn configured_directory(&self, path: &Path) -> LogDirLookup {
        self.directory_at(&absolute(path))
    }

    /// Whether the partition's name is short enough for the future directory's suffix (KAFKA-4893).
    pub fn may_move(topic: &TopicName, partition: PartitionIndex) -> bool {
        may_have_future(&(topic.clone(), partition))
    }

    /// Sets the preferred directory of a partition that is not on this broker yet.
    pub fn prefer_directory(&self, topic: &TopicName, partition: PartitionIndex, directory: DirectoryId) {
        self.preferred_dirs
            .remember((topic.clone(), partition), directory);
    }

    /// A partition's future log, and the log directory that contains it.
    pub fn future(&self, partition: TopicPartition) -> Option<(Arc<Log>, DirectoryId)> {
        let replicas = self.replicas.read();
        let future = replicas.futures.get(&partition)?;
        Some((Arc::clone(&future.log), self.directories[future.directory].id()))
    }

    /// Whether the log is being moved to another log directory. Compaction pauses meanwhile, because it could remove a
    /// tombstone before it is copied, and the copy would keep the deleted key.
    pub(super) fn is_moving(&self, partition: TopicPartition) -> bool {
        self.replicas.read().futures.contains_key(&partition)
    }

    /// Creates an empty future log for an open log in the directory `to`, or returns the one that already exists there.
    /// The caller copies the records.
    pub fn begin_move(&self, partition: TopicPartition, to: DirectoryId) -> Result<Arc<Log>, StorageError> {
        let Some(name) = self.name_of(partition) else {
            return Err(self.closed_error());
        };
        let _held = self.names.lock(&name);
        self.reject_when_closed()?;
        if let Some((future, directory)) = self.future(partition) {
            return if directory == to {
                Ok(future)
            } else {
                Err(self.closed_error())
            };
        }
        let current = self.usable(partition)?.ok_or_else(|| self.closed_error())?;
        let directory = self.online(to).ok_or(StorageError::Offline { directory: to })?;
        let home = &self.directories[directory];
        // Clear the name now. At the swap it would be too late, because the metadata already names the new directory.
        self.free_place(directory, &name)?;
        let dir = suffixed_dir(home.path(), &name, DirectorySuffix::Future);
        let options = create::options(None, Some(current.log_start_offset()));
        let made = disk::create_dir(&dir)
            .and_then(|()| {
                partition_metadata::store(&dir, partition.topic_id)
                    .map_err(StorageError::io("write the metadata of", &dir))
            })
            .and_then(|()| home.sync())
            .and_then(|()| Log::open(&dir, current.config().as_ref().clone(), options));
        let log = match made {
            Ok((log, _)) => Arc::new(log),
            Err(error) => {
                home.health().note(&error);
                // If this fails, the next startup removes the directory.
                let _ = fs::remove_dir_all(&dir);
                return Err(error);
            }
        };
        home.adopt(&log, partition.topic_id);
        tracing::info!(%partition, to = %dir.display(), "started moving the replica to another log directory");
        let future = HostedLog {
            log: Arc::clone(&log),
            name,
            directory,
        };
        self.replicas.write().futures.insert(partition, future);
        Ok(log)
    }

    /// Cancels a partition's log directory move, if any, and removes its future log.
    pub fn cancel_move(&self, partition: TopicPartition) -> Result<(), StorageError> {
        let Some(name) = self.name_of(partition) else {
            return Ok(());
        };
        let _held = self.names.lock(&name);
        self.drop_future(partition)
    }

    /// As [`LogManager::cancel_move`]; the caller holds the lock on the partition's name.
    pub(super) fn drop_future(&self, partition: TopicPartition) -> Result<(), StorageError> {
        self.end_future(partition, ReplicaDisposal::Deleted)
    }

    /// Renames and closes a future log, and then either removes it immediately or keeps its files.
    fn end_future(
        &self,
        partition: TopicPartition,
        disposition: ReplicaDisposal,
    ) -> Result<(), StorageError> {
        let Some(future) = self.replicas.write().futures.remove(&partition) else {
            return Ok(());
        };
        let home = &self.directories[future.directory];
        tracing::info!(%partition, dir = %future.log.dir().display(), "stopped the replica's log directory move");
        if !home.is_offline() {
            if let ReplicaDisposal::Aside(reason) = disposition {
                let offsets = offsets_of(partition, &future.log);
                note_reason(&future.log.dir(), &future.name, reason, offsets, None);
            }
            let to = suffixed_dir(home.path(), &future.name, disposition.suffix());
            if let Err(error) = future.log.rename_dir(&to) {
                home.health().note(&error);
                self.replicas.write().futures.insert(partition, future);
                return Err(error);
            }
            match disposition {
                ReplicaDisposal::Deleted => self.schedule_removal(to, Instant::now()),
                ReplicaDisposal::Aside(_) => self.record_stray(&to, future.directory),
            }
        }
        create::abandon(&future.log);
        Ok(())
    }

    /// Replaces a partition's current log with its future log. The old log is removed after its `file.delete.delay.ms`.
    /// The caller must ensure that both have the same records, the future log is durable, nothing is appended
    /// concurrently, and the metadata names the new directory. Fails if the two are no longer the partition's current
    /// and future logs.
    ///
    /// After an error, either the current log is unchanged, or the replica has failed and its files are kept as a
    /// stray.
    pub fn complete_move(
        &self,
        partition: TopicPartition,
        (compared, copy): (&Arc<Log>, &Arc<Log>),
    ) -> Result<(), StorageError> {
        let Some(name) = self.name_of(partition) else {
            return Err(self.closed_error());
        };
        let _held = self.names.lock(&name);
        self.reject_when_closed()?;
        let (current, future) = {
            let replicas = self.replicas.read();
            let current = replicas.hosted.get(&partition).cloned();
            let future = replicas.futures.get(&partition).cloned();
            current.zip(future).ok_or_else(|| self.closed_error())?
        };
        let known = Arc::ptr_eq(&current.log, compared) && Arc::ptr_eq(&future.log, copy);
        if !known || copy.durable_offset() != compared.log_end_offset() {
            return Err(StorageError::NotTheSame { path: copy.dir() });
        }
        let (old_home, new_home) = (
            &self.directories[current.directory],
            &self.directories[future.directory],
        );
        self.prepare_place(&current.log, &future)
            .inspect_err(|error| new_home.health().note(error))?;
        let offsets = offsets_of(partition, &current.log);
        let end = current.log.log_end_offset();
        note_reason(
            &current.log.dir(),
            &name,
            StrayReason::MovedAway,
            offsets,
            Some(end),
        );
        let aside = suffixed_dir(old_home.path(), &name, DirectorySuffix::Stray);
        current
            .log
            .rename_dir(&aside)
            .inspect_err(|error| old_home.health().note(error))?;
        let place = new_home.partition_dir(&name);
        let swapped = old_home
            .sync()
            .inspect_err(|error| old_home.health().note(error))
            .and_then(|()| {
                future
                    .log
                    .rename_dir(&place)
                    .or_else(|error| NameCollision::reject(&place).and(Err(error)))
                    .inspect_err(|error| new_home.health().note(error))
            });
        if let Err(error) = swapped {
            let back = old_home.partition_dir(&name);
            if let Err(again) = current.log.rename_dir(&back).and_then(|()| old_home.sync()) {
                // A complete future log remains in the directory that the metadata names.
                old_home.health().fail(&again);
            } else {
                forget_reason(&back);
            }
            return Err(error);
        }
        // Without this sync the rename may not survive a power loss. The data would still be there as a future log in
        // the directory that the metadata names, and failing that, the old log still exists.
        let durable = new_home
            .sync()
            .inspect_err(|error| new_home.health().note(error))
            .is_ok();
        future.log.set_config(current.log.config().as_ref().clone());
        {
            let mut replicas = self.replicas.write();
            replicas.futures.remove(&partition);
            let moved = HostedLog {
                log: Arc::clone(&future.log),
                name: name.clone(),
                directory: future.directory,
            };
            replicas.hosted.insert(partition, moved);
        }
        // Retention may have gone on in the old one since the two were compared.
        if let Err(error) = future.log.advance_log_start(current.log.log_start_offset()) {
            tracing::warn!(%partition, %error, "cannot advance the start offset of a moved log; deleted records may reappear");
        }
        old_home.detach_renamed(&name);
        for directory in [future.directory, current.directory] {
            if let Err(error) = self.checkpoint_directory(directory) {
                tracing::warn!(%error, "failed to write the checkpoint files after a log directory move; the next \
                    periodic checkpoint will write them");
            }
        }
        self.discard_moved_away(&current, &aside, durable);
        tracing::info!(%partition, dir = %place.display(), "the replica has moved to another log directory");
        Ok(())
    }

    /// Prepares the destination log directory for replacing the current log with the future log.
    fn prepare_place(&self, current: &Log, future: &HostedLog) -> Result<(), StorageError> {
        self.free_place(future.directory, &future.name)?;
        if self.directories[future.directory].is_given_up(&future.name) {
            self.checkpoint_directory(future.directory)?;
        }
        // Records that were deleted since the two logs were compared must not reappear after a crash during the swap.
        future.log.advance_log_start(current.log_start_offset())?;
        future.log.checkpoint_log_start()
    }

    /// Disposes of the old log after a log directory move. If the new log is not `durable`, the old one is kept until a
    /// startup finds the new one intact.
    fn discard_moved_away(&self, moved_away: &HostedLog, aside: &Path, durable: bool) {
        let HostedLog { log, name, directory } = moved_away;
        let to = suffixed_dir(self.directories[*directory].path(), name, DirectorySuffix::Delete);
        let renamed = durable.then(|| log.rename_dir(&to));
        if !matches!(renamed, Some(Ok(()))) {
            log.leave_or_freeze_journal();
        }
        match renamed {
            Some(Ok(())) => self.schedule_removal_of(log),
            Some(Err(error)) => {
                tracing::warn!(dir = %aside.display(), %error, "postponed the removal of a moved log's old copy");
                self.record_stray(aside, *directory);
            }
            None => self.record_stray(aside, *directory),
        }
        create::abandon(log);
    }

    /// Whether this broker has a future log of the partition (the copy made by a log directory move) but no current
    /// log. After a crash while the two were being swapped, the future log is the only copy.
    pub(super) fn is_unpaired_future(&self, partition: TopicPartition) -> bool {
        let replicas = self.replicas.read();
        replicas.futures.contains_key(&partition) && !replicas.has_current(partition)
    }

    /// Marks a future log that has no current log as stray, and stops treating the current log as missing. The caller
    /// holds the lock on the partition's name.
    pub(super) fn mark_future_stray(
        &self,
        partition: TopicPartition,
        reason: StrayReason,
    ) -> Result<(), StorageError> {
        let name = self.name_of(partition);
        self.end_future(partition, ReplicaDisposal::Aside(reason))?;
        if let Some(name) = name {
            self.miss_no_longer(partition, &name);
        }
        Ok(())
    }

    /// Completes a log directory move that a crash interrupted, by making the future log the current log. The caller
    /// holds the lock on the partition's name, and the metadata assigns the replica to the future log's directory.
    pub(super) fn finish_swap(&self, partition: TopicPartition) -> Result<Arc<Log>, StorageError> {
        let future = self.replicas.read().futures.get(&partition).cloned();
        let future = future.ok_or_else(|| self.closed_error())?;
        let home = &self.directories[future.directory];
        if home.is_given_up(&future.name) {
            self.checkpoint_directory(future.directory)?;
        }
        // The current log may have lost records to DeleteRecords that the copy still had.
        let starts = self
            .directories
            .iter()
            .filter(|home| home.misses(&future.name, partition.topic_id));
        let starts = starts.filter_map(|home| home.offline_offsets(&future.name).log_start);
        if let Some(start) = starts.max() {
            future
                .log
                .advance_log_start(start.min(future.log.log_end_offset()))?;
        }
        let place = home.partition_dir(&future.name);
        NameCollision::reject(&place)?;
        future
            .log
            .rename_dir(&place)
            .and_then(|()| home.sync())
            .inspect_err(|error| home.health().note(error))?;
        tracing::info!(%partition, dir = %place.display(), "completed the replica's log directory move");
        self.miss_no_longer(partition, &future.name);
        let log = Arc::clone(&future.log);
        {
            let mut replicas = self.replicas.write();
            replicas.futures.remove(&partition);
            replicas.hosted.insert(partition, future);
        }
        self.discard_moved_away_copies();
        Ok(log)
    }
}
