//! The pause of a classic group.
//!
//! The leader assigns all partitions as usual, and the coordinator removes the paused ones before it stores the assignment. Their
//! topics stay in it without partitions, so that a new coordinator can tell what was withheld.

use std::collections::BTreeMap;
use std::sync::Arc;

use metadata::configs::PausedTopics;

use super::{ClassicGroup, ClassicGroupState, member::ClassicMember};
use crate::group::{
    effects::GroupEventContext,
    embedded::{self, PartitionsByTopicName, Subscription},
    ids::MemberId,
};

/// The name of Kafka Streams' assignor. Its user data lists the tasks, which must match the partitions.
pub(in super::super) const STREAMS_PROTOCOL: &str = "stream";

/// The pause under which the current generation was assigned.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum AppliedPause {
    /// Another coordinator has stored the generation.
    #[default]
    Unknown,
    Known(Option<Arc<PausedTopics>>),
}

impl ClassicGroup {
    /// Whether a member is a thread of Kafka Streams.
    pub(in super::super) fn runs_streams(&self) -> bool {
        let mut protocols = self.members.values().flat_map(|member| &member.protocols);
        protocols.any(|protocol| &*protocol.name == STREAMS_PROTOCOL)
    }

    pub(in super::super) fn is_rebalancing(&self) -> bool {
        !matches!(self.state, ClassicGroupState::Stable | ClassicGroupState::Empty)
    }

    fn can_pause(&self) -> bool {
        self.has_consumer_protocol() && !self.runs_streams()
    }

    /// Removes the paused partitions from the assignments that the leader has just sent.
    pub(super) fn withhold_paused(&mut self, fx: &GroupEventContext<'_>) {
        let pause = fx.config.paused.get(&self.id);
        self.applied_pause = AppliedPause::Known(pause.cloned());
        let Some(pause) = pause.filter(|_| self.can_pause()) else {
            return;
        };
        for member in self.members.values_mut() {
            if let Some(rest) =
                embedded::without_partitions(&member.assignment, |topic| pause.contains(topic))
            {
                member.assignment = rest;
            }
        }
    }

    /// Starts a rebalance if the group was paused or resumed after its generation was assigned.
    pub(super) fn follow_pause(&mut self, fx: &mut GroupEventContext<'_>) {
        let pause = fx.config.paused.get(&self.id);
        let is_outdated = match &self.applied_pause {
            _ if self.state != ClassicGroupState::Stable => return,
            AppliedPause::Known(applied) if applied.as_ref() == pause => return,
            AppliedPause::Known(_) => true,
            AppliedPause::Unknown => self.assignment_contradicts(pause.map(AsRef::as_ref), fx),
        };
        self.applied_pause = AppliedPause::Known(pause.cloned());
        if is_outdated && self.can_pause() {
            self.prepare_rebalance(fx);
        }
    }

    /// Whether partitions of a paused topic are assigned, or those of another topic are withheld.
    fn assignment_contradicts(&self, pause: Option<&PausedTopics>, fx: &GroupEventContext<'_>) -> bool {
        let mut is_assigned = BTreeMap::<_, bool>::new();
        let assignments = self
            .members
            .values()
            .filter_map(|member| embedded::read_assignment(&member.assignment));
        for (topic, partitions) in assignments.flat_map(|assignment| assignment.partitions) {
            *is_assigned.entry(topic).or_default() |= !partitions.is_empty();
        }
        is_assigned.into_iter().any(|(topic, is_assigned)| {
            fx.topics.view.topic_by_name(&topic).is_some()
                && is_assigned == pause.is_some_and(|pause| pause.contains(&topic))
        })
    }

    /// The number of members that may still read a paused partition, or commit for one.
    pub(in super::super) fn members_reading(&self, pause: &PausedTopics) -> usize {
        if !self.can_pause() || self.state != ClassicGroupState::Stable {
            return self.members.len();
        }
        let has_paused = |partitions: &PartitionsByTopicName| {
            partitions
                .iter()
                .any(|(topic, partitions)| !partitions.is_empty() && pause.contains(topic))
        };
        let protocol = self.protocol.as_deref().unwrap_or_default();
        // A cooperative member revokes partitions only after its assignment has lost them, and then joins again.
        let reads = |member: &&ClassicMember| {
            embedded::read_assignment(&member.assignment)
                .is_none_or(|assigned| has_paused(&assigned.partitions))
                || Subscription::read(&member.metadata(protocol))
                    .is_some_and(|joined| has_paused(&joined.owned))
        };
        self.members.values().filter(reads).count()
    }

    /// Removes all members and pending members, which leaves the group empty.
    pub(in super::super) fn remove_all(&mut self, fx: &mut GroupEventContext<'_>) {
        let ids: Vec<MemberId> = self.members.keys().chain(&self.pending).cloned().collect();
        for id in &ids {
            self.remove(id, fx);
        }
        self.after_removal(fx);
    }
}
