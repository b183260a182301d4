//! Missing replicas: those that the checkpoint files list but the directory no longer contains, because the disk lost
//! them or they were moved. While the cluster may still depend on one, it is neither rebuilt nor silently replaced by a
//! copy from another directory.

use std::collections::BTreeSet;

use protocol::{DirectoryId, Offset, TopicPartition};

use super::directory::{CheckpointedOffsets, DataDirectory, DirectoryListing};
use super::duplicate_replicas::ReplicaCopy;
use super::{HostedLog, LogManager, OfflineReplica};
use crate::error::StorageError;
use crate::format::checkpoint::PartitionName;

impl DataDirectory {
    /// Records the partitions that are listed in the checkpoint files but whose directories are not in `listing`, and
    /// so have disappeared.
    pub(super) fn miss_what_vanished(&self, listing: &DirectoryListing, checkpoints: &CheckpointedOffsets) {
        for name in checkpoints.names() {
            if listing.partitions.binary_search(name).is_ok() {
                continue;
            }
            let offsets = checkpoints.of(name);
            if offsets.recovery_point.is_some() && !listing.was_released(name, offsets) {
                self.miss(name, offsets);
            } else {
                // The next partition with this name must not inherit its offsets.
                self.detach_renamed(name);
            }
        }
    }

    /// Whether a directory with the partition's name exists, or its existence cannot be checked.
    fn may_hold(&self, name: &PartitionName) -> bool {
        self.partition_dir(name).try_exists().unwrap_or(true)
    }
}

impl LogManager {
    /// Looks in the other log directories for copies of the replicas whose directories have disappeared. A copy that
    /// has all records that were durable in the original directory is accepted: it was moved manually or rebuilt there.
    /// Otherwise, or if the original is unreadable, the metadata must select the valid location, because the copy may
    /// be on an outdated disk.
    pub(super) fn compare_missing_with_others(&self) {
        let missing = self.directories.iter().flat_map(DataDirectory::missing);
        let missing: BTreeSet<PartitionName> = missing.collect();
        if missing.is_empty() {
            return;
        }
        let found: BTreeSet<(TopicPartition, PartitionName)> = {
            let replicas = self.replicas.read();
            // Only the metadata can determine whether a copy that failed to open is the replica.
            let is_copy = |id: &TopicPartition| {
                let offline = replicas.offline.get(id);
                offline.is_some_and(|offline| self.is_future(offline))
            };
            let current = replicas.current();
            let current = current.filter(|(id, name)| missing.contains(*name) && !is_copy(id));
            current.map(|(id, name)| (id, name.clone())).collect()
        };
        for (partition, name) in found {
            let longest = self.longest(partition);
            for (directory, home) in self.directories.iter().enumerate() {
                if !home.misses(&name, partition.topic_id) {
                    continue;
                }
                let durable = home.offline_offsets(&name).recovery_point;
                if longest >= durable && !home.may_hold(&name) {
                    home.detach_renamed(&name);
                    continue;
                }
                let missed = self.missed(directory, &name);
                self.replicas
                    .write()
                    .claim(partition, ReplicaCopy::Closed(missed));
            }
        }
    }

    /// Logs the missing replicas that were not found in another log directory, as they are after an interrupted move.
    pub(super) fn report_missing(&self) {
        for home in &self.directories {
            for name in home.missing() {
                if !self
                    .replicas
                    .read()
                    .futures
                    .values()
                    .any(|future| future.name == name)
                    && !home.may_hold(&name)
                {
                    tracing::error!(
                        dir = %home.partition_dir(&name).display(),
                        "the partition's directory is missing, although this broker did not delete it; the replica \
                         stays offline until it leaves the ISR and ELR"
                    );
                }
            }
        }
    }

    /// The highest log end offset among the partition's open logs.
    fn longest(&self, partition: TopicPartition) -> Option<Offset> {
        let replicas = self.replicas.read();
        let claims = replicas.contested.get(&partition).into_iter().flatten();
        let open = replicas.hosted.get(&partition).into_iter();
        let open = open.chain(claims.filter_map(ReplicaCopy::open));
        open.map(|HostedLog { log, .. }| log.log_end_offset()).max()
    }

    /// Fails a replica whose log has disappeared from its assigned directory, because an empty replacement would be
    /// mistaken for a complete replica. It stays offline until it is deleted or marked stray. A missing log that
    /// belonged to an earlier topic with the same name is ignored.
    pub(super) fn reject_what_vanished(
        &self,
        partition: TopicPartition,
        name: &PartitionName,
        home: Option<DirectoryId>,
    ) -> Result<(), StorageError> {
        for directory in &self.directories {
            if directory.misses_another(name, partition.topic_id) {
                tracing::info!(
                    dir = %directory.partition_dir(name).display(),
                    "the missing partition belonged to another topic with the same name"
                );
                directory.detach_renamed(name);
            }
        }
        let home = home.filter(|id| !id.is_zero());
        let misses = |directory: &DataDirectory| {
            !directory.is_offline()
                && home.is_none_or(|id| id == directory.id())
                && directory.misses(name, partition.topic_id)
        };
        let Some(directory) = self.directories.iter().position(misses) else {
            return Ok(());
        };
        let missed = self.missed(directory, name);
        let (path, reason) = (missed.dir.clone(), missed.reason.clone());
        self.replicas.write().offline.insert(partition, missed);
        Err(StorageError::Failed { path, reason })
    }

    /// Builds the offline replica entry for a partition whose directory has disappeared from this log directory.
    fn missed(&self, directory: usize, name: &PartitionName) -> OfflineReplica {
        let home = &self.directories[directory];
        let dir = home.partition_dir(name);
        let reason = if home.may_hold(name) {
            "its topic id cannot be read"
        } else {
            "its directory is gone, although this broker did not delete it"
        };
        OfflineReplica {
            name: name.clone(),
            directory,
            dir,
            reason: reason.to_owned(),
            may_open: false,
        }
    }

    /// Stops treating a replica's directory as having disappeared, because it is present again or no longer needed. An
    /// entry for another topic with the same name is kept.
    pub(super) fn miss_no_longer(&self, partition: TopicPartition, name: &PartitionName) {
        let misses = |home: &&DataDirectory| home.misses(name, partition.topic_id);
        for home in self.directories.iter().filter(misses) {
            home.detach_renamed(name);
        }
    }
}
