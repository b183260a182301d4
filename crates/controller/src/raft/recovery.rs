//! Replaces the metadata log of a stopped controller with one that has this controller as its only voter.
//!
//! The lost voters may have used any later offset or term, so the new log skips far ahead in both. The controller also
//! gets a new Raft id, so that no message from the old quorum is addressed to it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use metadata::{
    ClusterImage, MetadataLogPosition, QuorumRecoveryHistoryEntry, QuorumRecoveryImageError, recovered_image,
};
use openraft::RaftLogReader;
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use protocol::{BrokerId, DirectoryId, wall_ms};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;

use super::log_store::LogStore;
use super::node::LOG_NAME;
use super::opening::open_files;
use super::snapshot::SnapshotDirectory;
use super::start_error::RaftStartError;
use super::state_machine::position;
use super::types::{Membership, SnapshotMeta, StoredMembership, Vote, Voter, log_id, next_raft_id};
use crate::quorum_recovery::QuorumRecoveryActivator;
use crate::quorum_recovery::activation::PendingQuorumRecovery;
use crate::quorum_recovery::selection::ControllerMetadataImage;

/// The number of offsets that a recovered metadata log skips. It exceeds the number of entries that the lost voters can
/// have written unnoticed, or can write if they return, before they learn of the new quorum.
pub(super) const ENTRIES_AHEAD: u64 = 1 << 32;
/// The upper bound on a random number of additional offsets that a recovery skips, so that two recoveries do not share
/// offsets. Offsets stay exact in JSON and in metrics (below 2^53) for 500 recoveries.
const RANDOM_ENTRIES: u64 = 1 << 44;
/// The number of terms that the new log skips. It exceeds the number of elections that the lost voters can have held.
const TERMS_AHEAD: u64 = 1 << 20;

/// Why the metadata log could not be read or replaced.
#[derive(Debug, thiserror::Error)]
pub enum MetadataLogRecoveryError {
    /// The log cannot be opened.
    #[error(transparent)]
    Open(#[from] RaftStartError),
    /// The recovered metadata image cannot be built from the chosen metadata.
    #[error(transparent)]
    Metadata(#[from] QuorumRecoveryImageError),
    /// The new log cannot be written. The old one is unchanged.
    #[error("the new metadata log cannot be written: {0}")]
    Io(#[from] io::Error),
}

/// The log of a stopped controller, locked against other processes.
pub(crate) struct OfflineMetadataLog {
    store: LogStore,
    /// The highest term that this controller has seen.
    term: u64,
    members: BTreeMap<BrokerId, Voter>,
    image: Arc<ClusterImage>,
}

impl OfflineMetadataLog {
    /// Opens the log and applies all of it, because any entry may have been committed without this controller's
    /// knowledge. Returns `None` if the directory has no log.
    pub(crate) async fn open(log_dir: &Path) -> Result<Option<Self>, MetadataLogRecoveryError> {
        finish_interrupted_exchange(log_dir)?;
        let directory = log_dir.join(LOG_NAME);
        if !directory.is_dir() {
            return Ok(None);
        }
        let opened = tokio::task::spawn_blocking(move || open_files(&directory));
        let (mut store, mut machine, _) = opened.await.map_err(io::Error::other)??;
        let (last, _) = store.pointers();
        let next = machine.last_applied().map_or(0, |id| id.index + 1);
        let end = last.map_or(0, |id| id.index + 1);
        let images = machine.watch();
        for entry in store.read(next, end, usize::MAX).await? {
            machine.apply_entry(&entry)?;
        }
        let (_, members) = machine.applied_state().await?;
        let vote = store.read_vote().await?;
        let members = members.membership().nodes();
        let image = images.borrow().clone();
        Ok(Some(Self {
            term: vote.map_or(0, |vote| vote.leader_id.term),
            members: members
                .map(|(id, voter)| (voter.node_id(*id), voter.clone()))
                .collect(),
            image,
            store,
        }))
    }

    /// The members of the quorum, with their addresses.
    pub(crate) fn members(&self) -> impl Iterator<Item = (BrokerId, String)> {
        self.members
            .iter()
            .map(|(id, voter)| (*id, voter.address.clone()))
    }

    /// The metadata in the log of controller `id`.
    pub(crate) fn metadata(&self, id: BrokerId) -> ControllerMetadataImage {
        ControllerMetadataImage {
            id,
            image: Arc::clone(&self.image),
        }
    }

    pub(crate) async fn close(self) -> io::Result<()> {
        self.store.close().await
    }
}

/// The first state of a recovered quorum.
pub(crate) struct RecoveredLogState {
    pub(crate) node_id: BrokerId,
    pub(crate) directory_id: DirectoryId,
    pub(crate) address: String,
    /// The metadata image from which the recovered quorum starts.
    pub(crate) base: Arc<ClusterImage>,
    /// The position of the last metadata entry on every node that was queried. The recovered log begins beyond all of
    /// them.
    pub(crate) positions: Vec<MetadataLogPosition>,
    /// The earlier quorum recoveries that any node reported. The new recovery gets a later timestamp than all of them,
    /// regardless of this machine's clock.
    pub(crate) earlier: Vec<QuorumRecoveryHistoryEntry>,
    pub(crate) pending: PendingQuorumRecovery,
}

impl RecoveredLogState {
    /// Writes the recovered metadata log to disk in place of `old`. Returns the path at which the old log is kept.
    pub(crate) async fn write(
        self,
        log_dir: &Path,
        old: Option<OfflineMetadataLog>,
    ) -> Result<Option<PathBuf>, MetadataLogRecoveryError> {
        let raft_id = next_raft_id(
            old.as_ref().and_then(|old| old.store.raft_id()),
            self.directory_id,
        );
        let offsets = self.positions.iter().map(|at| at.offset.get().unsigned_abs());
        let index = offsets.max().unwrap_or(0) + ENTRIES_AHEAD + rand::random_range(0..RANDOM_ENTRIES);
        let terms = self
            .positions
            .iter()
            .map(|at| u64::from(at.epoch.get().unsigned_abs()));
        let term = terms.chain(old.as_ref().map(|old| old.term)).max().unwrap_or(0) + TERMS_AHEAD;
        let last = log_id(term, index);
        let (start, epoch) = position(last).map_err(|_| QuorumRecoveryImageError::Exhausted)?;
        let times = self
            .earlier
            .iter()
            .map(|earlier| earlier.time_ms.saturating_add(1));
        let recovery = QuorumRecoveryHistoryEntry {
            base: self.base.offset.unwrap_or_default(),
            base_epoch: self.base.epoch,
            start,
            time_ms: times.fold(wall_ms(), i64::max),
        };
        let image = recovered_image(&self.base, recovery, epoch)?;
        let voter = Voter {
            address: self.address,
            directory_id: self.directory_id,
            node_id: Some(self.node_id),
        };
        let voters = vec![BTreeSet::from([raft_id])];
        let members =
            Membership::new(voters, BTreeMap::from([(raft_id, voter)])).expect("the only voter is a node");
        let meta = SnapshotMeta {
            last_log_id: Some(last),
            last_membership: StoredMembership::new(Some(last), members),
        };
        let (current, new) = (log_dir.join(LOG_NAME), staging_directory(log_dir));
        if new.exists() {
            // An interrupted attempt left this directory. Keep it, because it may hold either the old or the new log.
            std::fs::rename(&new, free_name(log_dir))?;
        }
        let mut store = LogStore::open(&new, wall_ms()).map_err(RaftStartError::from)?;
        SnapshotDirectory::new(new.clone())
            .write(&meta, &image)
            .map_err(io::Error::from)?;
        store.take_raft_id(raft_id).await?;
        store.save_vote(&Vote::new(term, raft_id)).await?;
        store.purge(last).await?;
        store.save_committed(Some(last)).await?;
        store.close().await?;
        // Last, so that it also marks the new log as complete.
        QuorumRecoveryActivator::store(&new, self.pending)?;
        let Some(old) = old else {
            finish_interrupted_exchange(log_dir)?;
            return Ok(None);
        };
        // Close the old log before it is renamed, because it writes its state file by path.
        old.close().await?;
        Ok(Some(exchange(log_dir, &new, &current)?))
    }
}

fn staging_directory(log_dir: &Path) -> PathBuf {
    log_dir.join(format!("{LOG_NAME}.recovered"))
}

/// Replaces the metadata log directory `current` with `new`, and returns the path at which the old log is kept.
fn exchange(log_dir: &Path, new: &Path, current: &Path) -> io::Result<PathBuf> {
    let kept = free_name(log_dir);
    match renameat_with(CWD, new, CWD, current, RenameFlags::EXCHANGE) {
        Ok(()) => std::fs::rename(new, &kept)?,
        Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) => {
            std::fs::rename(current, &kept)?;
            std::fs::rename(new, current)?;
        }
        Err(error) => return Err(error.into()),
    }
    storage::sync_dir(log_dir)?;
    Ok(kept)
}

/// Moves a complete new log into place if there is no current one. On a file system that cannot exchange two names, a crash
/// between the two renames leaves this state. Blocking.
pub(super) fn finish_interrupted_exchange(log_dir: &Path) -> io::Result<()> {
    let (current, new) = (log_dir.join(LOG_NAME), staging_directory(log_dir));
    if QuorumRecoveryActivator::is_stored_in(&new) && !current.try_exists()? {
        std::fs::rename(new, current)?;
        storage::sync_dir(log_dir)?;
    }
    Ok(())
}

/// Returns an unused directory name under which a replaced metadata log is kept. A broker that shares the log directory
/// does not mistake this name for a partition.
fn free_name(log_dir: &Path) -> PathBuf {
    let names = (1..).map(|n| log_dir.join(format!("{LOG_NAME}.before-recovery.{n}")));
    { names }.find(|name| !name.exists()).expect("numbers do not end")
}

#[cfg(test)]
mod tests {
    use protocol::{LeaderEpoch, Offset};

    use super::*;

    #[tokio::test]
    async fn a_crash_between_the_two_renames_loses_no_log() {
        let dir = tempfile::tempdir().expect("temp dir");
        let base = ClusterImage::default()
            .apply(Offset(40), LeaderEpoch(3), None)
            .expect("an image");
        let new = RecoveredLogState {
            node_id: BrokerId(101),
            directory_id: DirectoryId::random(),
            address: "localhost:1".to_owned(),
            positions: MetadataLogPosition::of(&base).into_iter().collect(),
            base: Arc::new(base.clone()),
            earlier: Vec::new(),
            pending: PendingQuorumRecovery::default(),
        };
        assert_eq!(new.write(dir.path(), None).await.expect("written"), None);
        std::fs::rename(dir.path().join(LOG_NAME), staging_directory(dir.path())).expect("renamed");

        let log = OfflineMetadataLog::open(dir.path())
            .await
            .expect("it opens")
            .expect("the collection is not empty");
        assert!(log.image.continues(&base));
        assert_eq!(log.image.recoveries[0].base, Offset(40));
        log.close().await.expect("closed");
    }
}
