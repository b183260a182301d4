//! Opens a controller's log and snapshots, and validates that they are complete and match the directory's identity and
//! the configured voters.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Instant;

use openraft::storage::RaftLogStorage;
use openraft::{RaftLogReader, StorageHelper};
use protocol::{BrokerId, Offset, wall_ms};

use super::log_store::{self, LogStore, SnapshotSummary};
use super::recovery::finish_interrupted_exchange;
use super::snapshot::SnapshotDirectory;
use super::start_error::RaftStartError;
use super::state_machine::StateMachine;
use super::types::{LogId, StoredMembership, Vote, Voter, is_raft_id_of, raft_id_of};
use super::voters::VoterRegistry;
use crate::identity::NodeIdentity;
use crate::joins_quorum::BootstrapMode;
use crate::quorum_recovery::{QuorumRecoveryActivator, QuorumReplacementWatcher};
use crate::removal;

/// The storage and state that Raft starts with.
pub(super) struct OpenedRaftStorage {
    pub(super) store: LogStore,
    pub(super) machine: StateMachine,
    pub(super) voters: VoterRegistry,
    /// The members of the quorum according to the log.
    pub(super) members: Vec<BrokerId>,
    pub(super) bootstrap_mode: BootstrapMode,
    pub(super) activator: QuorumRecoveryActivator,
    pub(super) supersession: QuorumReplacementWatcher,
}

/// Opens `directory` for this controller. `configured` is its configured voter list, and `address` is where others
/// reach it.
pub(super) async fn open(
    identity: &NodeIdentity,
    directory: &Path,
    (configured, address): (&[(BrokerId, String)], &str),
) -> Result<OpenedRaftStorage, RaftStartError> {
    let log_dir = directory.parent().unwrap_or(directory).to_owned();
    let removed = tokio::task::spawn_blocking(move || {
        finish_interrupted_exchange(&log_dir)?;
        removal::load(&log_dir)
    })
    .await
    .map_err(|error| RaftStartError::Raft(error.to_string()))?
    .map_err(|error| RaftStartError::Storage(Box::new(error)))?;
    let (mut store, mut machine, bootstrap_mode) = tokio::task::spawn_blocking({
        let directory = directory.to_owned();
        move || open_files(&directory)
    })
    .await
    .map_err(|error| RaftStartError::Raft(error.to_string()))??;
    let checked = async {
        let members = StorageHelper::new(&mut store, &mut machine)
            .get_membership()
            .await
            .map_err(|error| RaftStartError::Storage(Box::new(error)))?;
        let members = members.effective();
        check_vote(identity, directory, &mut store, machine.last_applied(), members).await?;
        let raft_id = raft_id(identity, &store, &machine).await?;
        check_directory(identity, directory, raft_id, &store, members)?;
        check_list(directory, configured, members)?;
        let pinned = store.pinned().into_iter();
        let pinned = pinned.map(|voter| (voter.node_id, voter.directory_id));
        let voters = VoterRegistry::new(identity, (raft_id, address), configured, pinned.collect());
        if let Some(why) = &removed {
            tracing::warn!("{why}");
        }
        voters.set_removed(removed);
        let members = members.membership().nodes();
        let members = members.map(|(id, member)| voters.member(*id, member)).collect();
        let failed = |error| RaftStartError::Storage(Box::new(error));
        let recovered_at = machine
            .watch()
            .borrow()
            .recoveries
            .last()
            .map(|recovery| recovery.start);
        let last = store.pointers().0.map(|id| Offset(id.index as i64));
        let is_unused = recovered_at.is_some() && last <= recovered_at;
        let activator = QuorumRecoveryActivator::load(directory, identity, is_unused).map_err(failed)?;
        let supersession = QuorumReplacementWatcher::load(directory, identity).map_err(failed)?;
        Ok((voters, members, activator, supersession))
    };
    match checked.await {
        Ok((voters, members, activator, supersession)) => Ok(OpenedRaftStorage {
            store,
            machine,
            voters,
            members,
            bootstrap_mode,
            activator,
            supersession,
        }),
        Err(rejected) => {
            let _ = store.close().await;
            Err(rejected)
        }
    }
}

/// Handles a vote that is missing or older than the log, because the quorum state and its backup are lost. A sole voter
/// has only ever voted for itself, so its state is rebuilt. Any other controller could vote twice in a term.
async fn check_vote(
    identity: &NodeIdentity,
    directory: &Path,
    store: &mut LogStore,
    snapshot: Option<LogId>,
    members: &StoredMembership,
) -> Result<(), RaftStartError> {
    let failed = |error: std::io::Error| RaftStartError::Storage(Box::new(error));
    let voted = store
        .read_vote()
        .await
        .map_err(failed)?
        .map_or(0, |vote| vote.leader_id.term);
    // A received snapshot may reach the disk before the vote of its term does.
    let last = store
        .pointers()
        .0
        .or_else(|| snapshot.filter(|_| store.raft_id().is_none() && voted == 0));
    let Some(last) = last.filter(|last| last.leader_id.term > voted) else {
        return Ok(());
    };
    let is_own = |id: u64, voter: &Voter| {
        voter.node_id(id) == identity.node_id
            && (voter.directory_id.is_zero() || voter.directory_id == identity.directory_id)
    };
    let (id, is_derived) = match members.membership().nodes().collect::<Vec<_>>()[..] {
        [(&id, voter)] if is_own(id, voter) => (id, is_raft_id_of(id, identity.directory_id)),
        _ => {
            return Err(RaftStartError::VoteLost {
                directory: directory.to_owned(),
            });
        }
    };
    tracing::warn!("the only controller has lost its quorum-state, and rebuilds it from the metadata log");
    if is_derived {
        store.take_raft_id(id).await.map_err(failed)?;
    }
    if let Some(snapshot) = snapshot {
        store.purge(snapshot).await.map_err(failed)?;
    }
    store
        .save_vote(&Vote::new(last.leader_id.term, id))
        .await
        .map_err(failed)
}

/// Determines this controller's Raft id. Logs written by the release at commit b4c8e7f use the `node.id`. A controller
/// with an empty metadata log gets an id derived from its directory id.
async fn raft_id(
    identity: &NodeIdentity,
    store: &LogStore,
    machine: &StateMachine,
) -> Result<u64, RaftStartError> {
    if !store.is_blank() || machine.last_applied().is_some() {
        return Ok(store.raft_id().unwrap_or_else(|| identity.node_id.get() as u64));
    }
    let id = raft_id_of(identity.directory_id);
    if store.raft_id() != Some(id) {
        let taken = store.take_raft_id(id).await;
        taken.map_err(|error| RaftStartError::Storage(Box::new(error)))?;
    }
    Ok(id)
}

/// Rejects a log whose `meta.properties` belongs to a different directory.
fn check_directory(
    identity: &NodeIdentity,
    directory: &Path,
    raft_id: u64,
    store: &LogStore,
    members: &StoredMembership,
) -> Result<(), RaftStartError> {
    let logged = members.membership().get_node(&raft_id);
    let logged = logged
        .map(|member| member.directory_id)
        .filter(|id| !id.is_zero());
    let pinned = store.pinned().into_iter();
    let mut pinned = pinned.filter(|voter| voter.node_id == identity.node_id);
    let pinned = || pinned.next().map(|voter| voter.directory_id);
    let is_known_by_directory = store.raft_id().is_some();
    let expected = match logged.or_else(pinned) {
        Some(expected) if expected != identity.directory_id => Some(expected),
        // The log does not list this controller yet, or no longer does.
        None if is_known_by_directory && !is_raft_id_of(raft_id, identity.directory_id) => None,
        _ => return Ok(()),
    };
    Err(RaftStartError::OtherDirectory {
        directory: directory.to_owned(),
        node: identity.node_id,
        expected,
        found: identity.directory_id,
    })
}

/// Rejects a configured voter list that differs from the initial membership, because editing the list cannot change the
/// quorum. After a membership change, the configured list is used only to locate controllers.
fn check_list(
    directory: &Path,
    configured: &[(BrokerId, String)],
    members: &StoredMembership,
) -> Result<(), RaftStartError> {
    // The first entry holds the initial membership.
    let is_from_bootstrap = members.log_id().is_some_and(|id| id.index == 0);
    let members = members.membership();
    let voters: BTreeSet<u64> = members.voter_ids().collect();
    let log: Vec<(BrokerId, &Voter)> = members
        .nodes()
        .filter(|(id, _)| voters.contains(id))
        .map(|(id, voter)| (voter.node_id(*id), voter))
        .collect();
    let ids: BTreeSet<BrokerId> = log.iter().map(|(id, _)| *id).collect();
    let file: BTreeSet<BrokerId> = configured.iter().map(|(id, _)| *id).collect();
    if !is_from_bootstrap || ids == file || file.is_empty() {
        return Ok(());
    }
    let address = |id: BrokerId, voter: &Voter| {
        let now = configured.iter().find(|(configured, _)| *configured == id);
        now.map_or_else(|| voter.address.clone(), |(_, address)| address.clone())
    };
    Err(RaftStartError::OtherVoters {
        directory: directory.to_owned(),
        log: log.iter().map(|(id, voter)| (*id, address(*id, voter))).collect(),
        file: file.into_iter().collect(),
    })
}

/// Opens the log and snapshots, and checks that together they have no gap. Blocking.
pub(super) fn open_files(
    directory: &Path,
) -> Result<(LogStore, StateMachine, BootstrapMode), RaftStartError> {
    let started = Instant::now();
    let bootstrap_mode = BootstrapMode::load(directory.parent().unwrap_or(directory))
        .map_err(|error| RaftStartError::Storage(Box::new(error)))?;
    let lock = log_store::lock(directory)?;
    let machine = StateMachine::open(SnapshotDirectory::new(directory.to_owned()))
        .map_err(|error| RaftStartError::Storage(Box::new(error)))?;
    let applied = machine.last_applied();
    let snapshot = SnapshotSummary {
        last: applied,
        metadata_version: machine.watch().borrow().metadata_version(),
    };
    let store = LogStore::open_locked(directory, lock, snapshot, machine.retry(), wall_ms())?;
    let (last, committed) = store.pointers();
    let index = |id: Option<LogId>| id.map(|id| id.index);
    let lost = |what: String| RaftStartError::Lost {
        directory: directory.to_owned(),
        what,
    };
    if index(store.purged()) > index(applied) {
        return Err(lost(format!(
            "the metadata log was purged up to {:?}, but the newest complete snapshot ends at {:?}",
            index(store.purged()),
            index(applied)
        )));
    }
    if index(committed) > index(last).max(index(applied)) {
        return Err(lost(format!(
            "entries up to {:?} were committed, but the log ends at {:?}",
            index(committed),
            index(last)
        )));
    }
    tracing::info!(
        directory = %directory.display(),
        snapshot = ?index(applied),
        last = ?index(last),
        elapsed_ms = started.elapsed().as_millis() as u64,
        "metadata log opened"
    );
    Ok((store, machine, bootstrap_mode))
}
