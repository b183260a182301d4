//! The state machine of one replica. It is pure: it takes events and [`PartitionEventInputs`] and returns [`PartitionEffects`], and uses no
//! clock, file, socket, task or randomness. Its shell is [`crate::Partition`].

mod confirmation;
mod facts;
mod followers;
mod isr;
mod leader;
mod mirror;
mod progress;
mod removal;
#[cfg(test)]
mod tests;
mod truncation;

use std::time::Duration;

use metadata::PartitionRegistration;
use protocol::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionEpoch};
use storage::{CompactionProgress, TombstoneRemovalBounds};

pub use facts::{BrokerLookup, EpochLookup, LogView, PartitionEventInputs};
pub use isr::IsrState;
pub use leader::LeaderState;
pub use progress::FollowerProgress;
pub use truncation::TruncationDecision;
pub(crate) use truncation::{DivergedLog, TruncationPlan};

use crate::{
    AlterIsr, AlteredPartition, FollowerFetch, FollowerFetchDecision, IsrError,
    error::{FollowerFetchError, PartitionReadError, RoleError},
};

/// A partition's registration, with the broker state and topic configuration that are needed to apply it.
#[derive(Clone, Copy, Debug)]
pub struct PartitionAssignment<'a> {
    /// The partition's registration in the metadata.
    pub registration: &'a PartitionRegistration,
    /// The epoch of this broker's own registration.
    pub my_epoch: BrokerEpoch,
    /// Whether this process may lead if the partition registration names this broker as the leader. It is false if the
    /// metadata image predates this process's broker registration, because a process never resumes a leader epoch that
    /// an earlier process started. It is also false if the broker has resigned its leaderships since it received the
    /// image.
    pub may_lead: bool,
    /// The topic's `min.insync.replicas`.
    pub min_isr: usize,
}

/// The role change that results from applying a partition registration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoleTransition {
    /// The replica became the leader at offset `start`. The log records the epoch's start before anything is appended.
    BecameLeader {
        /// The new epoch.
        epoch: LeaderEpoch,
        /// The log end offset at which the epoch starts.
        start: Offset,
    },
    /// The replica became a follower.
    BecameFollower {
        /// The leader, or `None` if the partition has none.
        leader: Option<BrokerId>,
        /// The leader's epoch.
        epoch: LeaderEpoch,
    },
    /// The role and the leader epoch are unchanged. The ISR, the replicas or the configuration may have changed.
    Updated,
    /// The partition registration was ignored, because it is older than the replica's state, or was received before the
    /// broker resigned its leaderships.
    Stale,
    /// The replica's storage has failed. It takes no role until it is recreated.
    Failed,
}

/// The actions that the caller of the partition state machine must take after an event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionEffects {
    /// The new high watermark, if it has advanced.
    pub high_watermark: Option<Offset>,
    /// An ISR change to propose to the controller. Pass the outcome to [`PartitionState::on_alter_isr_result`].
    pub propose_isr: Option<AlterIsr>,
    /// Whether the committed ISR has just become too small for `acks=all`. Requests that wait for the high watermark
    /// would be stuck until it grows again.
    pub fell_under_min_isr: bool,
    /// Whether the offsets below which compaction may remove tombstones and transaction markers
    /// ([`PartitionState::removal_bounds`]) have changed, so that the leader must send them to its followers.
    pub removal_bounds_changed: bool,
}

/// The state of a follower replica, including one whose partition has no leader.
#[derive(Clone, Debug)]
pub struct FollowerState {
    leader: Option<BrokerId>,
    epoch: LeaderEpoch,
    partition_epoch: PartitionEpoch,
    in_sync: bool,
    leader_high_watermark: Offset,
    /// Whether `leader_high_watermark` comes from the leader of this epoch.
    has_heard_leader: bool,
}

impl FollowerState {
    /// Returns the high watermark of this epoch's leader, once it has sent one.
    pub fn leader_high_watermark(&self) -> Option<Offset> {
        self.has_heard_leader.then_some(self.leader_high_watermark)
    }

    /// Returns the leader, if the partition has one.
    pub fn leader(&self) -> Option<BrokerId> {
        self.leader
    }
}

/// A replica's role, with the state that belongs to that role.
#[derive(Clone, Debug)]
pub enum Role {
    /// The replica has not been assigned a role.
    Unassigned,
    /// The replica is the leader.
    Leader(LeaderState),
    /// The replica was the leader until this broker resigned or suspended the leadership. It leads again if the
    /// metadata still names it when the broker is back.
    Resigned(LeaderState),
    /// The replica is a follower.
    Follower(FollowerState),
    /// The replica's storage has failed.
    Failed,
}

/// The state machine of one replica, which does no I/O: its role, its high watermark, and the offsets below which
/// compaction may remove tombstones.
#[derive(Clone, Debug)]
pub struct PartitionState {
    me: BrokerId,
    lag_max: Duration,
    role: Role,
    /// Whether a [`Role::Resigned`] leader may resume without new metadata.
    is_suspended: bool,
    high_watermark: Offset,
    compaction: CompactionProgress,
    removal: TombstoneRemovalBounds,
    mirror: mirror::MirrorReplicaState,
}

pub(crate) fn check_epoch(requested: Option<LeaderEpoch>, current: LeaderEpoch) -> Result<(), RoleError> {
    match requested {
        Some(requested) if requested < current => Err(RoleError::Fenced { requested, current }),
        Some(requested) if requested > current => Err(RoleError::UnknownEpoch { requested, current }),
        _ => Ok(()),
    }
}

impl PartitionState {
    /// Creates the state of a replica on broker `me` from its log's offsets and its saved high watermark. Followers are
    /// removed from the ISR after `lag_max` (`replica.lag.time.max.ms`).
    pub fn new(me: BrokerId, lag_max: Duration, log: LogView, remembered: Option<Offset>) -> Self {
        Self {
            me,
            lag_max,
            role: Role::Unassigned,
            is_suspended: false,
            high_watermark: remembered.unwrap_or(log.start).max(log.start).min(log.end),
            compaction: CompactionProgress::default(),
            removal: TombstoneRemovalBounds::default(),
            mirror: mirror::MirrorReplicaState::default(),
        }
    }

    /// Applies a new partition registration, or the same registration with new configuration.
    pub fn apply_registration(
        &mut self,
        assignment: &PartitionAssignment<'_>,
        facts: &PartitionEventInputs<'_>,
    ) -> (RoleTransition, PartitionEffects) {
        let record = assignment.registration;
        if matches!(self.role, Role::Failed) {
            return (RoleTransition::Failed, PartitionEffects::default());
        }
        if self
            .known_epochs()
            .is_some_and(|(leader_epoch, partition_epoch)| {
                record.leader_epoch < leader_epoch || record.partition_epoch < partition_epoch
            })
        {
            return (RoleTransition::Stale, PartitionEffects::default());
        }
        if !assignment.may_lead && self.led_in(record.leader_epoch) {
            // The broker has resigned or is about to. The next image decides whether it leads again.
            return (RoleTransition::Stale, PartitionEffects::default());
        }
        let was_under = self.is_under_min_isr();
        let transition = if record.leader == Some(self.me) && assignment.may_lead {
            self.lead(assignment, facts)
        } else {
            self.follow(record)
        };
        let mut effects = PartitionEffects::default();
        self.advance(facts, &mut effects);
        effects.fell_under_min_isr = !was_under && self.is_under_min_isr();
        (transition, effects)
    }

    fn lead(
        &mut self,
        assignment: &PartitionAssignment<'_>,
        facts: &PartitionEventInputs<'_>,
    ) -> RoleTransition {
        let epoch = assignment.registration.leader_epoch;
        match std::mem::replace(&mut self.role, Role::Unassigned) {
            Role::Leader(mut leader) if leader.epoch() == epoch => {
                leader.update(assignment, facts);
                self.role = Role::Leader(leader);
                RoleTransition::Updated
            }
            // This is the same process and nothing was appended in between, so the same leadership continues.
            Role::Resigned(mut leader) if leader.epoch() == epoch => {
                leader.update(assignment, facts);
                let start = leader.start();
                self.role = Role::Leader(leader);
                RoleTransition::BecameLeader { epoch, start }
            }
            _ => {
                let leader = LeaderState::new(self.me, self.lag_max, assignment, facts);
                let start = leader.start();
                // After an unclean election, the offsets from here on get new records.
                self.removal.removed_below = self.removal.removed_below.min(start);
                self.role = Role::Leader(leader);
                RoleTransition::BecameLeader { epoch, start }
            }
        }
    }

    fn follow(&mut self, record: &PartitionRegistration) -> RoleTransition {
        // The named leader may be an earlier process of this broker, which cannot be followed.
        let leader = record.leader.filter(|&leader| leader != self.me);
        let in_sync = record.isr.contains(&self.me);
        if let Role::Follower(follower) = &mut self.role
            && follower.epoch == record.leader_epoch
            && follower.leader == leader
        {
            follower.partition_epoch = record.partition_epoch;
            follower.in_sync = in_sync;
            return RoleTransition::Updated;
        }
        self.clear_removal_bounds();
        self.role = Role::Follower(FollowerState {
            leader,
            epoch: record.leader_epoch,
            partition_epoch: record.partition_epoch,
            in_sync,
            leader_high_watermark: self.high_watermark,
            has_heard_leader: false,
        });
        RoleTransition::BecameFollower {
            leader,
            epoch: record.leader_epoch,
        }
    }

    /// Handles an advance of the log end offset or the durable offset.
    pub fn on_log_progress(&mut self, facts: &PartitionEventInputs<'_>) -> PartitionEffects {
        let mut effects = PartitionEffects::default();
        self.advance(facts, &mut effects);
        effects
    }

    /// Handles a follower's fetch.
    pub fn on_follower_fetch(
        &mut self,
        from: BrokerId,
        broker_epoch: BrokerEpoch,
        fetch: &FollowerFetch,
        epochs: &dyn EpochLookup,
        facts: &PartitionEventInputs<'_>,
    ) -> Result<(FollowerFetchDecision, PartitionEffects), FollowerFetchError> {
        let fetch = &match self.screen_mirror_fetch(from, broker_epoch, *fetch, facts.log) {
            Ok(fetch) => fetch,
            Err(diverged) => return Ok((diverged, PartitionEffects::default())),
        };
        let (high_watermark, removed_below) = (self.high_watermark, self.removal.removed_below);
        let leader = self.leader_mut()?;
        let verdict = leader.fetch(from, broker_epoch, fetch, removed_below, epochs, facts)?;
        let mut effects = PartitionEffects::default();
        if matches!(verdict, FollowerFetchDecision::Continue { .. }) {
            // Propose before advancing the high watermark, so that a joining follower already limits the advance.
            effects.propose_isr = leader.propose_expand(from, high_watermark, facts);
            self.advance(facts, &mut effects);
        }
        Ok((verdict, effects))
    }

    /// Handles a follower's status report. Call it before the fetch that carries the report.
    pub fn on_follower_condition(
        &mut self,
        from: BrokerId,
        leader_epoch: LeaderEpoch,
        lacks_room: bool,
        facts: &PartitionEventInputs<'_>,
    ) -> PartitionEffects {
        let mut effects = PartitionEffects::default();
        if let Ok(leader) = self.leader_mut()
            && leader.epoch() == leader_epoch
        {
            effects.propose_isr = leader.on_status(from, lacks_room, facts);
        }
        effects
    }

    /// Returns the lowest log start offset of all live replicas, as reported in this leader epoch.
    pub fn low_watermark(&self, facts: &PartitionEventInputs<'_>) -> Result<Offset, RoleError> {
        Ok(self.leader()?.low_watermark(facts))
    }

    /// Handles the outcome of an ISR proposal. An accepted ISR takes effect only when it arrives in the metadata,
    /// together with the configuration that the controller used for its decision.
    pub fn on_alter_isr_result(
        &mut self,
        change: &AlterIsr,
        outcome: Result<AlteredPartition, IsrError>,
        facts: &PartitionEventInputs<'_>,
    ) -> PartitionEffects {
        let mut effects = PartitionEffects::default();
        let was_under = self.is_under_min_isr();
        if let Role::Leader(leader) | Role::Resigned(leader) = &mut self.role {
            leader.altered(change, outcome, facts);
        }
        self.advance(facts, &mut effects);
        effects.fell_under_min_isr = !was_under && self.is_under_min_isr();
        effects
    }

    /// Runs the periodic checks for follower lag and for proposals to retry.
    pub fn on_tick(&mut self, facts: &PartitionEventInputs<'_>) -> PartitionEffects {
        let mut effects = PartitionEffects::default();
        if let Role::Leader(leader) = &mut self.role {
            effects.propose_isr = leader.tick(facts);
        }
        self.advance(facts, &mut effects);
        effects
    }

    /// Handles the high watermark that a follower receives from its leader.
    pub fn on_leader_high_watermark(
        &mut self,
        high_watermark: Offset,
        facts: &PartitionEventInputs<'_>,
    ) -> PartitionEffects {
        if let Role::Follower(follower) = &mut self.role {
            follower.leader_high_watermark = follower.leader_high_watermark.max(high_watermark);
            follower.has_heard_leader = true;
        }
        self.on_log_progress(facts)
    }

    /// Handles a truncation or restart of a follower's log, and keeps the high watermark within the log.
    pub fn on_truncated(&mut self, log: LogView) {
        if let Role::Follower(follower) = &mut self.role {
            // The leader sends its high watermark again. Until then, limit the stored one to the truncated log.
            follower.leader_high_watermark = follower.leader_high_watermark.min(log.end).max(log.start);
        }
        self.high_watermark = self.high_watermark.min(log.end).max(log.start);
        self.truncate_compaction(log);
    }

    /// Returns the offset below which retention may delete records. Only the leader advances the log start offset,
    /// because a follower whose log starts later than its leader's cannot join the ISR. Other replicas only free the
    /// segments below their log start offset.
    pub fn retention_limit(&self, log: LogView) -> Offset {
        match self.role {
            Role::Leader(_) => self.high_watermark.max(log.start),
            Role::Unassigned | Role::Resigned(_) | Role::Follower(_) | Role::Failed => log.start,
        }
    }

    /// Handles an advance of the log start offset, by retention, DeleteRecords or the leader. Returns whether that has
    /// raised the high watermark.
    pub fn on_log_start(&mut self, start: Offset) -> bool {
        let moved = start > self.high_watermark;
        self.high_watermark = self.high_watermark.max(start);
        moved
    }

    /// Stops leading until the metadata confirms the leadership again, because this broker may have been fenced.
    pub fn resign(&mut self) -> bool {
        self.is_suspended = false;
        match std::mem::replace(&mut self.role, Role::Unassigned) {
            Role::Leader(leader) => {
                self.role = Role::Resigned(leader);
                self.clear_removal_bounds();
                true
            }
            other => {
                self.role = other;
                false
            }
        }
    }

    /// Marks the replica's storage as failed. The replica then rejects all requests.
    pub fn fail(&mut self) {
        self.role = Role::Failed;
    }

    /// Clears the role of a replica that is being deleted.
    pub fn retire(&mut self) {
        self.role = Role::Unassigned;
    }

    fn advance(&mut self, facts: &PartitionEventInputs<'_>, effects: &mut PartitionEffects) {
        let reachable = match &self.role {
            Role::Leader(leader) => leader.committable(facts),
            Role::Follower(follower) => Some(follower.leader_high_watermark.min(facts.log.end)),
            Role::Unassigned | Role::Resigned(_) | Role::Failed => None,
        };
        if let Some(to) = reachable.filter(|&to| to > self.high_watermark) {
            debug_assert!(
                self.is_acknowledged(to),
                "high watermark {to} is not durable on the maximal ISR: {:?}",
                self.role
            );
            self.high_watermark = to;
            effects.high_watermark = Some(to);
        }
        effects.removal_bounds_changed |= self.update_removal_bounds();
        self.assert_invariants(facts.log);
    }

    /// On a leader, whether every follower in the maximal ISR has acknowledged `offset` in this leader epoch.
    fn is_acknowledged(&self, offset: Offset) -> bool {
        let Role::Leader(leader) = &self.role else {
            return true;
        };
        let has_it = |id| leader.follower(id).and_then(FollowerProgress::durable) >= Some(offset);
        leader.isr().maximal().all(|id| id == self.me || has_it(id))
    }

    /// Checks that a client may append in the requested epoch, and returns the current leader epoch.
    pub fn check_append(&self, requested: Option<LeaderEpoch>) -> Result<LeaderEpoch, RoleError> {
        let leader = self.leader()?;
        leader.check_epoch(requested)?;
        Ok(leader.epoch())
    }

    /// Checks that a client may look up offsets in the requested epoch, and returns the current leader epoch. As in
    /// Kafka, a follower reports a wrong epoch first, which tells the client whose metadata is stale (KIP-320).
    pub fn check_offset_lookup(&self, requested: Option<LeaderEpoch>) -> Result<LeaderEpoch, RoleError> {
        if let Role::Follower(follower) = &self.role {
            check_epoch(requested, follower.epoch)?;
        }
        self.check_append(requested)
    }

    /// Whether the committed ISR is too small for `acks=all`. It is false unless this replica is the leader.
    pub fn is_under_min_isr(&self) -> bool {
        match &self.role {
            Role::Leader(leader) => leader.is_under_min_isr(),
            Role::Unassigned | Role::Resigned(_) | Role::Follower(_) | Role::Failed => false,
        }
    }

    /// Validates a client's read at `from`, and returns the offset below which records are visible.
    ///
    /// A new leader serves the records that it knows to be committed, even before its high watermark has reached the
    /// start of its epoch, because those records cannot be lost. It must not report the latest offset yet: see
    /// [`PartitionState::settled_high_watermark`].
    ///
    /// A follower never reports an offset above its log as out of range. The leader may have more records, and the
    /// error would reset the consumer (KIP-392). Between its high watermark and its log end offset, it returns no
    /// records.
    pub fn check_read(
        &self,
        from: Offset,
        requested: Option<LeaderEpoch>,
        follower_ok: bool,
        log: LogView,
    ) -> Result<Offset, PartitionReadError> {
        let high_watermark = self.high_watermark;
        let out_of_range = |end| {
            Err(PartitionReadError::OutOfRange {
                from,
                log_start: log.start,
                end,
            })
        };
        match &self.role {
            Role::Leader(leader) => {
                leader.check_epoch(requested)?;
                if from < log.start || from > log.end {
                    return out_of_range(log.end);
                }
                Ok(high_watermark)
            }
            Role::Follower(follower) => {
                check_epoch(requested, follower.epoch)?;
                if !follower_ok {
                    return Err(RoleError::NotLeader.into());
                }
                if from < log.start {
                    return out_of_range(high_watermark);
                }
                if from > log.end {
                    return Err(PartitionReadError::NotAvailable);
                }
                Ok(high_watermark)
            }
            Role::Unassigned | Role::Resigned(_) => Err(RoleError::NotLeader.into()),
            Role::Failed => Err(RoleError::Failed.into()),
        }
    }

    /// Returns the high watermark that may be reported as the partition's latest offset. Fails unless this replica
    /// leads in the requested epoch and its high watermark has reached the start of that epoch.
    pub fn settled_high_watermark(
        &self,
        requested: Option<LeaderEpoch>,
    ) -> Result<Offset, PartitionReadError> {
        self.check_offset_lookup(requested)?;
        if self.high_watermark < self.leader()?.start() {
            return Err(PartitionReadError::NotAvailable);
        }
        Ok(self.high_watermark)
    }

    /// Returns the high watermark as far as this replica knows it. It never decreases while the replica is the leader.
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Returns the replica's role.
    pub fn role(&self) -> &Role {
        &self.role
    }

    /// Returns the leader state, or an error if this replica is not the leader.
    pub fn leader(&self) -> Result<&LeaderState, RoleError> {
        match &self.role {
            Role::Leader(leader) => Ok(leader),
            Role::Failed => Err(RoleError::Failed),
            Role::Unassigned | Role::Resigned(_) | Role::Follower(_) => Err(RoleError::NotLeader),
        }
    }

    fn leader_mut(&mut self) -> Result<&mut LeaderState, RoleError> {
        match &mut self.role {
            Role::Leader(leader) => Ok(leader),
            Role::Failed => Err(RoleError::Failed),
            Role::Unassigned | Role::Resigned(_) | Role::Follower(_) => Err(RoleError::NotLeader),
        }
    }

    /// The leader that this replica follows and its epoch.
    pub fn following(&self) -> Option<(BrokerId, LeaderEpoch)> {
        match &self.role {
            Role::Follower(follower) => Some((follower.leader?, follower.epoch)),
            Role::Unassigned | Role::Leader(_) | Role::Resigned(_) | Role::Failed => None,
        }
    }

    /// Whether the replica is a follower and the latest metadata has it in the ISR.
    pub fn is_in_sync_follower(&self) -> bool {
        matches!(&self.role, Role::Follower(follower) if follower.in_sync)
    }

    /// Checks that the replica follows a leader in this epoch. Data from any other epoch must be discarded.
    pub fn check_follows(&self, epoch: LeaderEpoch) -> Result<(), RoleError> {
        match &self.role {
            Role::Follower(follower) if follower.leader.is_some() => check_epoch(Some(epoch), follower.epoch),
            Role::Failed => Err(RoleError::Failed),
            Role::Unassigned | Role::Leader(_) | Role::Resigned(_) | Role::Follower(_) => {
                Err(RoleError::NotLeader)
            }
        }
    }

    /// The leader epoch that the replica knows of.
    pub fn leader_epoch(&self) -> Option<LeaderEpoch> {
        self.known_epochs().map(|(leader_epoch, _)| leader_epoch)
    }

    /// Whether this replica is the leader in exactly this epoch, or was until the broker resigned its leaderships.
    fn led_in(&self, epoch: LeaderEpoch) -> bool {
        matches!(&self.role, Role::Leader(leader) | Role::Resigned(leader) if leader.epoch() == epoch)
    }

    fn known_epochs(&self) -> Option<(LeaderEpoch, PartitionEpoch)> {
        match &self.role {
            Role::Unassigned | Role::Failed => None,
            Role::Leader(leader) | Role::Resigned(leader) => Some((leader.epoch(), leader.partition_epoch())),
            Role::Follower(follower) => Some((follower.epoch, follower.partition_epoch)),
        }
    }

    /// Checks the invariants in tests and debug builds: no offset exceeds the log end offset, a leader is a replica
    /// and a member of its own ISR, and its epoch starts within its log.
    pub fn assert_invariants(&self, log: LogView) {
        debug_assert!(log.start <= log.end && log.durable <= log.end, "{log:?}");
        debug_assert!(
            self.high_watermark <= log.end,
            "high watermark {} above {log:?}",
            self.high_watermark
        );
        if let Role::Leader(leader) = &self.role {
            debug_assert!(
                leader.start() <= log.end,
                "epoch start {} above {log:?}",
                leader.start()
            );
            debug_assert!(
                leader.isr().committed().contains(&self.me) && leader.replicas().contains(&self.me),
                "leader {} outside its ISR: {leader:?}",
                self.me
            );
        }
    }
}
