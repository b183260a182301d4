//! The quorum as its leader sees it.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::{Instant as _, RaftMetrics};
use protocol::{BrokerId, DirectoryId, LeaderEpoch, Offset};

use super::node::RaftNode;
use super::types::{TypeConfig, Voter};

/// The quorum as its leader sees it.
#[derive(Clone, Debug)]
pub(crate) struct QuorumView {
    pub(crate) leader: Option<BrokerId>,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) log_end: Offset,
    pub(crate) committed: Offset,
    pub(crate) members: Vec<ReplicaView>,
}

/// One member of the quorum.
#[derive(Clone, Debug)]
pub(crate) struct ReplicaView {
    pub(crate) node_id: BrokerId,
    pub(crate) address: String,
    pub(crate) directory_id: DirectoryId,
    pub(crate) voter: bool,
    pub(crate) log_end: Offset,
    /// The time since the member last responded to the leader.
    pub(crate) last_seen: Option<Duration>,
}

impl RaftNode {
    /// The status of the quorum and each of its members.
    pub(crate) fn quorum(&self) -> QuorumView {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let members = metrics.membership_config.membership();
        let voters: BTreeSet<u64> = members.voter_ids().collect();
        let mut views: Vec<ReplicaView> = members
            .nodes()
            .map(|(id, member)| self.replica(&metrics, *id, member, voters.contains(id)))
            .collect();
        views.sort_by_key(|view| view.node_id);
        QuorumView {
            leader: metrics.current_leader.and_then(|id| self.name(&metrics, id)),
            epoch: LeaderEpoch(i32::try_from(metrics.current_term).unwrap_or(i32::MAX)),
            log_end: Offset(metrics.last_log_index.map_or(0, |index| index as i64 + 1)),
            committed: Offset(metrics.local_committed.map_or(-1, |id| id.index as i64)),
            members: views,
        }
    }

    fn replica(
        &self,
        metrics: &RaftMetrics<TypeConfig>,
        id: u64,
        member: &Voter,
        voter: bool,
    ) -> ReplicaView {
        let is_self = id == self.voters.own_raft_id();
        let matched = metrics.replication.as_ref().and_then(|all| all.get(&id)).copied();
        let log_end = if is_self {
            metrics.last_log_index.map(|index| index as i64 + 1)
        } else {
            matched.flatten().map(|id| id.index as i64 + 1)
        };
        let received = metrics.heartbeat.as_ref().and_then(|all| all.get(&id)).copied();
        let node_id = member.node_id(id);
        let directories = self.voters.directories();
        ReplicaView {
            node_id,
            address: self.voters.address(node_id),
            directory_id: directories.get(&node_id).copied().unwrap_or_default(),
            voter,
            log_end: Offset(log_end.unwrap_or(-1)),
            last_seen: if is_self {
                Some(Duration::ZERO)
            } else {
                received.flatten().map(|at| at.elapsed())
            },
        }
    }
}
