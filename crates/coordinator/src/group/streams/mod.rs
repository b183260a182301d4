//! A streams group (KIP-1071): the coordinator assigns the tasks of a Kafka Streams application.
//!
//! The first member sends the application's [`topology`]. From it and the cluster's topics the coordinator derives the
//! tasks and the internal topics ([`layout`]). The group is NotReady, and assigns nothing, until all topics exist with
//! the right partition counts.
//!
//! Epochs work as in KIP-848. Each change to the members or topics bumps the group epoch, the [`assignor`] computes that
//! epoch's target assignment, and each member moves towards its target with its own heartbeats ([`reconcile`]). An
//! active task never has two holders, and a process never holds two copies of a task.
//!
//! A large event can span several batches, so a new coordinator may load only its first records. Events therefore bump
//! the group epoch first and write the target assignment's epoch last: after any prefix, the next heartbeat either finds
//! a complete target assignment or computes one.

mod assignor;
mod describe;
mod endpoints;
mod error;
mod heartbeat;
mod layout;
mod limits;
mod membership;
mod offsets;
mod reconcile;
pub(super) mod records;
mod requests;
mod store;
mod tasks;
#[cfg(test)]
mod tests;
mod topology;
mod validate;
mod warmup;

use std::{collections::BTreeMap, sync::Arc};

pub(super) use self::requests::{describe_error, heartbeat_error};
pub use self::{
    heartbeat::StreamsHeartbeatReply, layout::StreamsStatusCode, store::PersistedStreamsGroupState,
};

use self::{
    endpoints::EndpointDirectory, layout::TopologyLayout, records::StreamsGroupChange, tasks::TaskOffsets,
};
use super::{
    effects::GroupEventContext,
    ids::{GroupId, MemberId},
    records::GroupStateChange,
    timers::TimerKey,
};

/// The changelog positions that a member last reported. They are only hints, so they are not stored.
#[derive(Clone, Debug, Default)]
struct ReportedOffsets {
    offsets: TaskOffsets,
    end_offsets: TaskOffsets,
    /// When this coordinator first saw each of the member's warm-up tasks.
    warming_since_ms: BTreeMap<tasks::TaskId, u64>,
}

/// A streams group, its members and their tasks.
#[derive(Clone, Debug)]
pub(super) struct StreamsGroup {
    id: GroupId,
    store: PersistedStreamsGroupState,
    /// The topology's layout, and the version of the topic metadata snapshot from which it was derived.
    layout: Option<(u64, Arc<TopologyLayout>)>,
    /// The endpoints' partitions. It is `None` after a change, until a heartbeat needs it.
    endpoints: Option<EndpointDirectory>,
    reported: BTreeMap<MemberId, ReportedOffsets>,
    /// The earliest time for the next target assignment.
    assigns_not_before_ms: u64,
}

impl StreamsGroup {
    /// Creates a group without records.
    pub(super) fn new(id: GroupId) -> Self {
        Self {
            id,
            store: PersistedStreamsGroupState::default(),
            layout: None,
            endpoints: None,
            reported: BTreeMap::new(),
            assigns_not_before_ms: 0,
        }
    }

    /// Returns the group's persistent state.
    pub(super) fn records(&self) -> &PersistedStreamsGroupState {
        &self.store
    }

    pub(super) fn group_epoch(&self) -> i32 {
        self.store.epoch().0
    }

    /// Whether the group has no records, apart from any offsets.
    pub(super) fn is_vacant(&self) -> bool {
        self.store.tombstones().next().is_none()
    }

    /// Whether the group has no members and may be deleted.
    pub(super) fn is_empty(&self) -> bool {
        self.store.members.is_empty()
    }

    pub(super) fn member_ids(&self) -> Vec<MemberId> {
        self.store.members.keys().cloned().collect()
    }

    pub(super) fn members(&self) -> usize {
        self.store.members.len()
    }

    /// Returns Kafka's name for the group's state.
    pub(super) fn state_name(&self) -> &'static str {
        let store = &self.store;
        let is_reconciled = |id: &MemberId| store.current(id.as_str()).is_reconciled_to(store.target_epoch());
        if self.is_empty() {
            "Empty"
        } else if !store.metadata().is_ready {
            "NotReady"
        } else if store.epoch() != store.target_epoch() {
            "Assigning"
        } else if store.members.keys().all(is_reconciled) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    /// Applies a record.
    pub(super) fn apply(&mut self, change: StreamsGroupChange) {
        if matches!(change, StreamsGroupChange::Topology(_)) {
            self.layout = None;
        }
        self.endpoints = None;
        self.store.apply(change);
    }

    /// Applies a change and queues its record for appending.
    fn write(&mut self, change: StreamsGroupChange, fx: &mut GroupEventContext<'_>) {
        fx.record(&GroupStateChange::Streams(self.id.clone(), change.clone()));
        self.apply(change);
    }

    /// Returns the tombstones that delete this group.
    pub(super) fn deletion(&self) -> Vec<GroupStateChange> {
        let tombstones = self.store.tombstones();
        tombstones
            .map(|change| GroupStateChange::Streams(self.id.clone(), change))
            .collect()
    }

    /// Starts the members' timers after the group has been loaded from `__consumer_offsets`.
    pub(super) fn loaded(&self, fx: &mut GroupEventContext<'_>) {
        for id in self.store.members.keys() {
            self.start_session(id, fx);
            self.time_revocation(id, fx);
        }
    }

    fn start_session(&self, id: &MemberId, fx: &mut GroupEventContext<'_>) {
        let timeout_ms = fx.config.streams_groups.of(&self.id).session_timeout_ms;
        fx.start_session(&self.id, id, milliseconds(timeout_ms));
    }

    /// Starts the timer by which a member must revoke its tasks, or cancels it if there is nothing to revoke.
    fn time_revocation(&self, id: &MemberId, fx: &mut GroupEventContext<'_>) {
        let key = TimerKey::Revocation(self.id.clone(), id.clone());
        match self.store.members.get(id) {
            Some(member) if !self.store.current(id.as_str()).revoking.is_empty() => {
                fx.schedule(key, milliseconds(member.rebalance_timeout_ms));
            }
            _ => fx.cancel(&key),
        }
    }
}

/// Converts a duration from a record or the configuration. A negative duration becomes zero.
fn milliseconds(duration_ms: i32) -> u64 {
    u64::try_from(duration_ms).unwrap_or(0)
}
