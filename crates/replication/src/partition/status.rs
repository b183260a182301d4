//! A replica's status, for metrics, the console and request handlers.

use protocol::{BrokerId, LeaderEpoch, Offset, TopicName, TopicPartition};

use super::{Partition, PartitionMutableState};
use crate::follower_waits::LateFollowers;
use crate::{RepairState, Role};

/// A consistent snapshot of a replica's offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionOffsets {
    /// The log start offset, which includes the records in tiered storage.
    pub log_start: Offset,
    /// The high watermark, as far as this replica knows it.
    pub high_watermark: Offset,
    /// The last stable offset, up to which `read_committed` consumers can read.
    pub last_stable: Offset,
    /// The log end offset.
    pub log_end: Offset,
    /// The offset below which all records on this replica meet the topic's flush guarantee (`flush.messages`).
    pub durable: Offset,
}

/// A replica's role, for reporting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaRole {
    /// The replica is the leader.
    Leader,
    /// The replica follows the leader on the given broker.
    Follower(BrokerId),
    /// The replica knows of no leader.
    Leaderless,
    /// Its storage has failed.
    Offline,
}

/// A replica's state for metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionStatus {
    /// The partition.
    pub tp: TopicPartition,
    /// The topic's name.
    pub topic: TopicName,
    /// The replica's role.
    pub role: ReplicaRole,
    /// The latest leader epoch that the replica knows.
    pub leader_epoch: Option<LeaderEpoch>,
    /// All assigned replicas. Empty unless this replica is the leader.
    pub replicas: Vec<BrokerId>,
    /// The committed ISR. Empty unless this replica is the leader.
    pub isr: Vec<BrokerId>,
    /// Leader only: whether a replica is outside the ISR. Replicas that a reassignment is adding do not count.
    pub under_replicated: bool,
    /// Leader only: whether the ISR is smaller than `min.insync.replicas`.
    pub under_min_isr: bool,
    /// Leader only: whether the ISR has exactly `min.insync.replicas` members.
    pub at_min_isr: bool,
    /// The replica's offsets.
    pub offsets: PartitionOffsets,
    /// Bytes of batches in the log.
    pub size_bytes: u64,
}

/// The numbers of this broker's replicas that are leaders, under-replicated, offline and so on, for the metrics gauges.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReplicaCounts {
    pub(crate) leading: usize,
    pub(crate) under_replicated: usize,
    pub(crate) under_min_isr: usize,
    pub(crate) at_min_isr: usize,
    pub(crate) offline: usize,
    pub(crate) damaged_ranges: usize,
    pub(crate) unrepairable_ranges: usize,
}

impl PartitionMutableState {
    fn count_in(&self, counts: &mut ReplicaCounts) {
        counts.offline += usize::from(matches!(self.state.role(), Role::Failed));
        let Ok(leader) = self.state.leader() else {
            return;
        };
        let isr = leader.isr().committed();
        let is_missing = |id: &BrokerId| !self.copying.adding.contains(id) && !isr.contains(id);
        counts.leading += 1;
        counts.under_replicated += usize::from(leader.replicas().iter().any(is_missing));
        counts.under_min_isr += usize::from(leader.is_under_min_isr());
        counts.at_min_isr += usize::from(isr.len() == leader.effective_min_isr());
    }
}

impl Partition {
    /// Adds the replica to `counts`. Unlike [`Partition::status`] it allocates nothing for an intact replica.
    pub(crate) fn count_in(&self, counts: &mut ReplicaCounts) {
        self.core.lock().count_in(counts);
        for damage in self.integrity().damaged {
            counts.damaged_ranges += usize::from(damage.state != RepairState::Skipped);
            counts.unrepairable_ranges += usize::from(damage.state == RepairState::NoIntactCopy);
        }
    }

    /// Adds the members of the ISR that delay this leader's commits to `late`.
    pub(crate) fn collect_late_followers(&self, late: &mut LateFollowers) {
        if let Ok(leader) = self.core.lock().state.leader() {
            let now = self.shared.now();
            late.members.extend(leader.late_members(now));
            late.singled_out
                .extend(leader.singled_out_followers(|id| self.is_on_slow_disk(id), now));
        }
    }

    /// Returns the high watermark to save to disk for use after a restart, if it has changed since the last call.
    pub(crate) fn take_hint(&self) -> Option<storage::hints::SavedHighWatermark> {
        let mut core = self.core.lock();
        let high_watermark = core.state.high_watermark();
        core.saved.take_change(high_watermark, &self.log.load())
    }

    /// The replica's offsets.
    pub fn offsets(&self) -> PartitionOffsets {
        let core = self.core.lock();
        let view = core.offsets.view();
        let high_watermark = core.state.high_watermark().max(view.start);
        PartitionOffsets {
            log_start: self.visible_start(view.start).min(high_watermark),
            high_watermark,
            last_stable: self.log.load().last_stable_offset(high_watermark),
            log_end: view.end,
            durable: view.durable,
        }
    }

    /// The leader epoch that the replica knows of.
    pub fn leader_epoch(&self) -> Option<LeaderEpoch> {
        self.core.lock().state.leader_epoch()
    }

    /// The leader's high watermark, if this replica follows a leader that has sent one.
    pub fn leader_high_watermark(&self) -> Option<Offset> {
        match self.core.lock().state.role() {
            Role::Follower(follower) => follower.leader_high_watermark(),
            Role::Unassigned | Role::Leader(_) | Role::Resigned(_) | Role::Failed => None,
        }
    }

    /// Whether the replica leads.
    pub fn is_leader(&self) -> bool {
        self.core.lock().state.leader().is_ok()
    }

    /// The replica's state.
    pub fn status(&self) -> PartitionStatus {
        let offsets = self.offsets();
        let core = self.core.lock();
        let mut counts = ReplicaCounts::default();
        core.count_in(&mut counts);
        let mut status = PartitionStatus {
            tp: self.tp,
            topic: self.topic.clone(),
            role: match core.state.role() {
                Role::Leader(_) => ReplicaRole::Leader,
                Role::Follower(follower) => follower
                    .leader()
                    .map_or(ReplicaRole::Leaderless, ReplicaRole::Follower),
                Role::Unassigned | Role::Resigned(_) => ReplicaRole::Leaderless,
                Role::Failed => ReplicaRole::Offline,
            },
            leader_epoch: core.state.leader_epoch(),
            replicas: Vec::new(),
            isr: Vec::new(),
            under_replicated: counts.under_replicated > 0,
            under_min_isr: counts.under_min_isr > 0,
            at_min_isr: counts.at_min_isr > 0,
            offsets,
            size_bytes: self.log.load().size_bytes(),
        };
        if let Ok(leader) = core.state.leader() {
            status.replicas = leader.replicas().to_vec();
            status.isr = leader.isr().committed().to_vec();
        }
        status
    }
}
