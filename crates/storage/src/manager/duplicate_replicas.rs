//! Contested replicas: those found in several log directories, for example because an old disk was reattached after its
//! replacement had been filled. A replica is also contested if it is missing or unreadable in one directory and present
//! in another.
//!
//! All copies are opened, but none is used until the metadata names the replica's directory (KIP-858). That copy
//! becomes the replica even if it is shorter, and the others become strays. If the metadata names none of them, the
//! replica is offline and no copy is touched.

use std::{path::PathBuf, sync::Arc};

use protocol::{DirectoryId, Offset, TopicPartition};

use super::delete::ReplicaDisposal;
use super::directory::PartitionOffsets;
use super::strays::StrayReason;
use super::{HostedLog, LogManager, OfflineReplica, ReplicaRegistry};
use crate::error::StorageError;
use crate::format::checkpoint::PartitionName;
use crate::log::Log;
use crate::log_config::LogConfig;

/// One directory's copy of a replica: the open log, or the reason why it failed to open.
#[derive(Clone, Debug)]
pub(super) enum ReplicaCopy {
    Open(HostedLog),
    Closed(OfflineReplica),
}

impl ReplicaCopy {
    pub(super) fn name(&self) -> &PartitionName {
        match self {
            Self::Open(hosted) => &hosted.name,
            Self::Closed(offline) => &offline.name,
        }
    }

    /// Index into the manager's directories.
    pub(super) fn directory(&self) -> usize {
        match self {
            Self::Open(hosted) => hosted.directory,
            Self::Closed(offline) => offline.directory,
        }
    }

    /// The copy's directory.
    pub(super) fn dir(&self) -> PathBuf {
        match self {
            Self::Open(hosted) => hosted.log.dir(),
            Self::Closed(offline) => offline.dir.clone(),
        }
    }

    /// The log, if it opened.
    pub(super) fn open(&self) -> Option<&HostedLog> {
        match self {
            Self::Open(hosted) => Some(hosted),
            Self::Closed(_) => None,
        }
    }
}

impl ReplicaRegistry {
    /// Records a log directory's copy of a partition. If another directory has one too, no copy is used until the
    /// metadata says which is valid.
    pub(super) fn claim(&mut self, partition: TopicPartition, claim: ReplicaCopy) {
        if let Some(claims) = self.contested.get_mut(&partition) {
            claims.push(claim);
            return;
        }
        let earlier = self.hosted.remove(&partition).map(ReplicaCopy::Open);
        let earlier = earlier.or_else(|| self.offline.remove(&partition).map(ReplicaCopy::Closed));
        match (earlier, claim) {
            (Some(earlier), claim) => {
                self.contested.insert(partition, vec![earlier, claim]);
            }
            (None, ReplicaCopy::Open(hosted)) => {
                self.hosted.insert(partition, hosted);
            }
            (None, ReplicaCopy::Closed(offline)) => {
                self.offline.insert(partition, offline);
            }
        }
    }

    /// Puts back a copy that [`Self::take`] removed, for a partition that was found in several log directories. No copy
    /// is used yet, because the metadata may select one that is gone.
    pub(super) fn keep_contested(&mut self, partition: TopicPartition, claim: ReplicaCopy) {
        self.contested.entry(partition).or_default().push(claim);
    }

    /// Removes and returns the partition's copy, or one of its copies if several log directories have one.
    pub(super) fn take(&mut self, partition: TopicPartition) -> Option<ReplicaCopy> {
        if let Some(hosted) = self.hosted.remove(&partition) {
            return Some(ReplicaCopy::Open(hosted));
        }
        if let Some(offline) = self.offline.remove(&partition) {
            return Some(ReplicaCopy::Closed(offline));
        }
        let claims = self.contested.get_mut(&partition)?;
        let claim = claims.pop();
        if claims.is_empty() {
            self.contested.remove(&partition);
        }
        claim
    }

    /// All logs that are open under their partition's name, including duplicates that are unused until the metadata
    /// selects one.
    pub(super) fn open_logs(&self) -> impl Iterator<Item = (TopicPartition, &HostedLog)> {
        let contested = self.contested_claims();
        let contested = contested.filter_map(|(partition, claim)| Some((partition, claim.open()?)));
        let used = self.hosted.iter().map(|(&partition, hosted)| (partition, hosted));
        used.chain(contested)
    }

    /// Every copy of every partition that was found in several log directories.
    pub(super) fn contested_claims(&self) -> impl Iterator<Item = (TopicPartition, &ReplicaCopy)> {
        let claims = self.contested.iter();
        claims.flat_map(|(&partition, claims)| claims.iter().map(move |claim| (partition, claim)))
    }

    /// The names of all replicas except future logs. A replica that was found in several log directories appears once
    /// per copy.
    pub(super) fn current(&self) -> impl Iterator<Item = (TopicPartition, &PartitionName)> {
        let hosted = self.hosted.iter().map(|(&id, hosted)| (id, &hosted.name));
        let offline = self.offline.iter().map(|(&id, offline)| (id, &offline.name));
        let contested = self.contested_claims().map(|(id, claim)| (id, claim.name()));
        hosted.chain(offline).chain(contested)
    }

    /// The logs in [`Self::current`] that have this partition name.
    pub(super) fn holders_of(&self, name: &PartitionName) -> impl Iterator<Item = TopicPartition> {
        let offline = self.offline.iter().map(|(&id, offline)| (id, &offline.name));
        let contested = self.contested_claims().map(|(id, claim)| (id, claim.name()));
        let others = offline.chain(contested).filter(move |(_, held)| *held == name);
        self.hosted.named(name).chain(others.map(|(id, _)| id))
    }

    /// Whether the partition has a current log here, as opposed to only a future log.
    pub(super) fn has_current(&self, partition: TopicPartition) -> bool {
        self.hosted.contains_key(&partition)
            || self.offline.contains_key(&partition)
            || self.contested.contains_key(&partition)
    }
}

impl LogManager {
    /// Logs the replicas that were found in several directories.
    pub(super) fn report_contested(&self) {
        for (partition, claims) in &self.replicas.read().contested {
            tracing::warn!(
                %partition,
                dirs = %listed(claims),
                "a replica is in several log directories; it is not used until the cluster metadata says which \
                 directory is the right one"
            );
        }
    }

    /// Resolves a replica that was found in several log directories to the copy in `home`, the directory that the
    /// metadata assigns, and returns its log with `config` applied. The other copies become stray logs. Returns `None`
    /// if the replica has no competing copies. Fails without changing anything if `home` has no copy or its copy does
    /// not open.
    ///
    /// The caller holds the lock on `name`.
    pub(super) fn decide_contest(
        &self,
        partition: TopicPartition,
        name: &PartitionName,
        home: Option<DirectoryId>,
        config: &LogConfig,
    ) -> Result<Option<Arc<Log>>, StorageError> {
        let Some(claims) = self.replicas.read().contested.get(&partition).cloned() else {
            return Ok(None);
        };
        // An offline directory may come back with another copy.
        self.home_for(home)?;
        let dirs = listed(&claims);
        let is_meant = |claim: &ReplicaCopy| {
            claim.name() == name && Some(self.directories[claim.directory()].id()) == home
        };
        let (mut meant, mut others): (Vec<ReplicaCopy>, Vec<ReplicaCopy>) =
            claims.into_iter().partition(is_meant);
        if meant.is_empty() {
            // If the operator has left only one copy, use it.
            let is_here = |claim: &ReplicaCopy| {
                let home = &self.directories[claim.directory()];
                home.is_offline() || claim.dir().try_exists().unwrap_or(true)
            };
            let (here, gone) = others.into_iter().partition(is_here);
            (meant, others) = (here, gone);
            if meant.len() != 1 || others.is_empty() {
                others.append(&mut meant);
            }
        }
        let meant = match <[ReplicaCopy; 1]>::try_from(meant) {
            Ok([meant]) => meant,
            Err(meant) => {
                let how_many = if meant.is_empty() { "none" } else { "several" };
                return Err(StorageError::Failed {
                    path: meant
                        .first()
                        .or_else(|| others.first())
                        .map_or_default(ReplicaCopy::dir),
                    reason: format!(
                        "the replica exists in {dirs}, and the metadata has it in {how_many} of these: move all \
                         but one out of the log directories and restart the broker"
                    ),
                });
            }
        };
        let log = match meant {
            ReplicaCopy::Open(hosted) => {
                let log = Arc::clone(&hosted.log);
                log.set_config(config.clone());
                let mut replicas = self.replicas.write();
                replicas.contested.remove(&partition);
                replicas.hosted.insert(partition, hosted);
                log
            }
            ReplicaCopy::Closed(offline) => {
                let opened = self.open_again(partition, offline, config.clone());
                let log = opened.map_err(|error| self.still_contested(partition, error, &dirs))?;
                self.replicas.write().contested.remove(&partition);
                log
            }
        };
        for claim in others {
            tracing::warn!(
                %partition,
                dir = %claim.dir().display(),
                used = %log.dir().display(),
                "the metadata assigns the replica to another log directory; marking this copy as stray"
            );
            if let Err(error) = self.mark_copy_stray(
                partition,
                &claim,
                ReplicaDisposal::Aside(StrayReason::InOtherDirectory),
            ) {
                self.leave_where_it_is(partition, &claim, &error);
            }
        }
        Ok(Some(log))
    }

    /// Handles the failure to open the copy of a duplicate replica that the metadata selected. The other copies are
    /// kept, because they may be the only readable data.
    fn still_contested(&self, partition: TopicPartition, error: StorageError, dirs: &str) -> StorageError {
        let mut replicas = self.replicas.write();
        // The log may be in a worse state than before.
        if let Some(offline) = replicas.offline.remove(&partition)
            && let Some(claims) = replicas.contested.get_mut(&partition)
            && let Some(claim) = claims.iter_mut().find(|claim| claim.dir() == offline.dir)
        {
            *claim = ReplicaCopy::Closed(offline);
        }
        match error {
            StorageError::Failed { path, reason } => StorageError::Failed {
                path,
                reason: format!("{reason}; the replica exists in {dirs}, and the metadata names this one"),
            },
            other => other,
        }
    }

    /// Keeps a duplicate copy of a replica in place after it could not be renamed to a stray log. The next startup
    /// resolves the duplicate again.
    fn leave_where_it_is(&self, partition: TopicPartition, claim: &ReplicaCopy, error: &StorageError) {
        tracing::error!(%partition, dir = %claim.dir().display(), %error, "failed to rename the duplicate replica; leaving it in place");
        let ReplicaCopy::Open(HostedLog { log, name, directory }) = claim else {
            return;
        };
        self.directories[*directory].keep_offline(name, offsets_of(partition, log));
        if let Err(error) = log.close(true) {
            tracing::debug!(%partition, %error, "cannot close a log that was opened but will not be used");
        }
    }
}

/// The offsets to checkpoint for an open log.
pub(super) fn offsets_of(partition: TopicPartition, log: &Log) -> PartitionOffsets {
    let start = log.log_start_offset();
    PartitionOffsets {
        topic_id: Some(partition.topic_id),
        recovery_point: Some(log.recovery_point()),
        log_start: Some(start).filter(|&start| start > Offset::ZERO),
        first_dirty: log.first_dirty_offset(),
    }
}

fn listed(claims: &[ReplicaCopy]) -> String {
    let dirs: Vec<String> = claims
        .iter()
        .map(|claim| claim.dir().display().to_string())
        .collect();
    dirs.join(" and ")
}
