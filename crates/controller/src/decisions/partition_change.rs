//! Builds the record for a change to one partition. It elects the leader, computes the ELR (KIP-966), completes a
//! reassignment (KIP-455), and detects when nothing changes.

use metadata::{
    AssignmentOrigin, BrokerRegistration, ElectionState, PartitionRegistration,
    configs::{min_insync_replicas, unclean_leader_election},
    records,
};
use protocol::{
    BrokerId, DirectoryId, TopicName, TopicPartition,
    grpc::v1::{MetadataRecord, PartitionChangeRecord, metadata_record::Record},
};

use super::{
    DecisionContext,
    absent::{is_placeholder_for, is_to_be_replaced},
    directories::moved_to,
};

/// Which replicas an election may choose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ElectionMode {
    /// Elect from the ISR, then from the ELR, and then any replica if the topic allows unclean elections.
    AsConfigured,
    /// Elect from the ISR, then from the ELR, and then any replica, because an operator requested an unclean election.
    Unclean,
    /// Elect from the ISR or ELR if possible. Otherwise elect only this replica, which an operator chose after
    /// comparing the replicas' logs.
    Chosen(BrokerId),
    /// The preferred leader if it is in the ISR; otherwise the current leader stays.
    Preferred,
    /// Elect this replica, which the controller chose after comparing the replicas' logs.
    Compared { leader: BrokerId, is_unclean: bool },
}

/// A builder for a change to one partition.
pub(super) struct PartitionChange<'a> {
    view: DecisionContext<'a>,
    topic: &'a TopicName,
    tp: TopicPartition,
    old: &'a PartitionRegistration,
    /// The new state so far. It still has the old epochs.
    new: PartitionRegistration,
    /// Replicas that may lack acknowledged records and so must not be in the ELR.
    lost: Vec<BrokerId>,
    /// The broker that is being removed from the ISR. The caller decides the directory of its replica.
    leaving: Option<BrokerId>,
    election: ElectionMode,
    state: ElectionState,
    /// Who chose the target replicas (an operator or the balancer), if this change records that.
    origin: Option<AssignmentOrigin>,
}

impl<'a> PartitionChange<'a> {
    /// Starts a change to a partition. Returns `None` if the partition is not in the metadata image.
    pub(super) fn of(view: DecisionContext<'a>, tp: TopicPartition) -> Option<Self> {
        let topic = view.image.topics.get(&tp.topic_id)?;
        let old = topic.partitions.get(&tp.partition)?;
        Some(Self {
            view,
            topic: &topic.name,
            tp,
            old,
            new: PartitionRegistration::clone(old),
            lost: Vec::new(),
            leaving: None,
            election: ElectionMode::AsConfigured,
            state: view.image.election(tp),
            origin: None,
        })
    }

    /// The partition's state before the change.
    pub(super) fn old(&self) -> &'a PartitionRegistration {
        self.old
    }

    /// The topic's name.
    pub(super) fn topic(&self) -> &'a TopicName {
        self.topic
    }

    /// Sets the ISR.
    pub(super) fn with_isr(mut self, isr: Vec<BrokerId>) -> Self {
        self.new.isr = isr;
        self
    }

    /// Removes a broker from the ISR. It may enter the ELR.
    pub(super) fn without(mut self, broker: BrokerId) -> Self {
        self.new.isr.retain(|&id| id != broker);
        self.leaving = Some(broker);
        self
    }

    /// Removes a broker from both the ISR and the ELR, because it may lack acknowledged records.
    pub(super) fn without_lost(mut self, broker: BrokerId) -> Self {
        self.lost.push(broker);
        self.without(broker)
    }

    /// Assigns the partition's replicas to these log directories.
    pub(super) fn with_directories(mut self, directories: Vec<DirectoryId>) -> Self {
        self.new.directories = directories;
        self
    }

    /// Records who chose the target replicas. A different origin is a change even if the replicas stay the same.
    pub(super) fn with_origin(mut self, origin: AssignmentOrigin) -> Self {
        self.origin = Some(origin);
        self
    }

    /// Changes the partition's election state.
    pub(super) fn with_state(mut self, change: impl FnOnce(&mut ElectionState)) -> Self {
        change(&mut self.state);
        self
    }

    /// Leaves the partition without a leader until its replicas' logs have been compared.
    pub(super) fn comparing(mut self) -> Self {
        self.state.is_comparing = true;
        self.new.isr.clear();
        self
    }

    /// Records that the broker's replica has lost records.
    pub(super) fn with_incomplete(mut self, broker: BrokerId) -> Self {
        if !self.state.incomplete.contains(&broker) {
            self.state.incomplete.push(broker);
        }
        self
    }

    /// Sets which replicas an election may choose.
    pub(super) fn electing(mut self, election: ElectionMode) -> Self {
        self.election = election;
        self
    }

    /// Reassigns the partition to `target`, whose first broker becomes the preferred leader. Replicas that are neither
    /// in `target` nor in the original assignment are removed immediately, unless they are in the ISR or ELR; those are
    /// removed when the reassignment completes. `directory` chooses the log directory of each new replica.
    pub(super) fn reassigned_to(
        mut self,
        target: &[BrokerId],
        mut directory: impl FnMut(BrokerId) -> DirectoryId,
    ) -> Self {
        let old = self.old;
        let original = old.original();
        let counts = |id: &BrokerId| old.isr.contains(id) || old.elr.contains(id);
        let leftover = |id: &&BrokerId| !original.contains(id) && !target.contains(id) && counts(id);
        let leftovers: Vec<_> = old.adding.iter().filter(leftover).copied().collect();
        let but = |ids: &[BrokerId], others: &[BrokerId]| -> Vec<BrokerId> {
            let others = |id: &BrokerId| !others.contains(id);
            ids.iter().copied().filter(others).collect()
        };
        self.new.removing = [but(&original, target), leftovers.clone()].concat();
        self.new.adding = [but(target, &original), leftovers].concat();
        self.keep_replicas([target, &self.new.removing].concat(), &mut directory);
        self
    }

    /// Replaces all replicas at once with empty ones on `brokers`, and ends a reassignment. The brokers choose the
    /// directories.
    pub(super) fn replacing_all_with(mut self, brokers: Vec<BrokerId>) -> Self {
        self.keep_replicas(brokers, &mut |_| DirectoryId::ZERO);
        self.new.adding.clear();
        self.new.removing.clear();
        self
    }

    /// Restores the replica list that the partition had before the reassignment in progress.
    pub(super) fn with_original(mut self) -> Self {
        let mut original = self.old.original();
        // The reassignment has put the replicas that it removes last. If one of them still leads, it was the preferred leader.
        if let Some(leader) = self
            .old
            .leader
            .filter(|leader| self.old.removing.contains(leader))
            && original.first().is_some_and(|first| self.old.isr.contains(first))
        {
            original.sort_by_key(|id| *id != leader);
        }
        self.keep_replicas(original, &mut |_| DirectoryId::ZERO);
        self.new.adding.clear();
        self.new.removing.clear();
        self
    }

    /// Sets the replicas, and removes all other brokers from the ISR and ELR.
    fn keep_replicas(&mut self, replicas: Vec<BrokerId>, directory: &mut dyn FnMut(BrokerId) -> DirectoryId) {
        let known = |&id: &BrokerId| self.new.directory_of(id).unwrap_or_else(|| directory(id));
        let directories = replicas.iter().map(known).collect();
        self.new.directories = directories;
        self.new.isr.retain(|id| replicas.contains(id));
        self.new.elr.retain(|id| replicas.contains(id));
        self.new.replicas = replicas;
    }

    /// Builds the partition change record, or returns `None` if nothing changes. `eligible` says which brokers may
    /// lead, either in the current metadata image or after the request's other records are applied.
    pub(super) fn record(self, eligible: impl Fn(BrokerId) -> bool) -> Option<MetadataRecord> {
        self.decide(eligible).map(|(_, record)| record)
    }

    /// Like [`Self::record`], but also returns the partition's new state.
    pub(super) fn decide(
        mut self,
        eligible: impl Fn(BrokerId) -> bool,
    ) -> Option<(PartitionRegistration, MetadataRecord)> {
        // Without a member, only the logs show which replica is the best.
        self.state.is_comparing |= self.new.isr.is_empty() && self.eligible_leader_replicas().is_empty();
        let mut unclean = self.elect_leader_and_update_isr(&eligible);
        if self.complete_reassignment(&eligible) {
            unclean |= self.elect_leader_and_update_isr(&eligible);
        }
        self.new.elr = self.eligible_leader_replicas();
        if let Some(leader) = self.new.leader {
            debug_assert!(eligible(leader), "an ineligible leader: {:?}", self.new);
            debug_assert!(
                !unclean || (self.new.isr == [leader] && self.new.elr.is_empty()),
                "only the leader is electable after an unclean election: {:?}",
                self.new
            );
        }
        self.difference(unclean)
    }

    /// Elects the leader and updates the ISR and directories to match. Returns whether the election is unclean.
    fn elect_leader_and_update_isr(&mut self, eligible: &impl Fn(BrokerId) -> bool) -> bool {
        let (mut leader, mut unclean) = self.elect(|id| eligible(id) && self.is_directory_online(id));
        if leader.is_none() && matches!(self.election, ElectionMode::Unclean | ElectionMode::Chosen(_)) {
            leader = self.abandon_missing_directory(eligible);
            unclean = leader.is_some();
        }
        self.new.leader = leader;
        if let Some(leader) = leader {
            if unclean {
                // Records beyond this leader's log are lost. No other replica is in sync with it, so none may replace
                // it in a clean election.
                self.new.isr = vec![leader];
                self.lost.clone_from(&self.new.replicas);
            } else if !self.new.isr.contains(&leader) {
                self.new.isr.push(leader);
            }
            if self.awaits_any_directory() {
                self.rebuild_replicas(leader, eligible);
            }
        }
        unclean
    }

    /// Completes the reassignment if every new replica is in sync or, if the replication factor shrinks, every
    /// remaining replica is. An unrelated replica that is down does not block it. The target must also have
    /// `min.insync.replicas` in sync, including one that can lead. Returns whether it completed.
    fn complete_reassignment(&mut self, eligible: &impl Fn(BrokerId) -> bool) -> bool {
        let new = &self.new;
        if !new.is_reassigned() {
            return false;
        }
        let target = new.target();
        let in_sync = |id: &BrokerId| new.isr.contains(id);
        let stays = |id: &&BrokerId| !new.removing.contains(id);
        let awaited = if new.adding.len() < new.removing.len() {
            target.clone()
        } else {
            new.adding.iter().filter(stays).copied().collect()
        };
        let then = PartitionRegistration {
            isr: target.iter().copied().filter(in_sync).collect(),
            adding: Vec::new(),
            removing: Vec::new(),
            ..new.clone()
        };
        let then = PartitionRegistration {
            replicas: target.clone(),
            ..then
        };
        let enough = min_insync_replicas(self.view.image, self.topic, &then);
        let can_lead = |&id: &BrokerId| eligible(id) && self.is_directory_online(id);
        if !awaited.iter().all(in_sync) || then.isr.len() < enough || !then.isr.iter().any(can_lead) {
            return false;
        }
        self.keep_replicas(target, &mut |_| DirectoryId::ZERO);
        self.new.adding.clear();
        self.new.removing.clear();
        true
    }

    /// Whether the directory of the broker's replica is online (KIP-858).
    pub(super) fn is_directory_online(&self, id: BrokerId) -> bool {
        let directory = self.new.directory_of(id);
        self.view
            .image
            .brokers
            .get(&id)
            .is_some_and(|broker| directory.is_none_or(|directory| broker.has_online(directory)))
    }

    /// Elects a leader without waiting any longer for the replicas' missing log directories, at an operator's request.
    /// A live broker becomes the leader with whatever copy it has in another directory, or with an empty log. That
    /// broker chooses the log directory and reports it.
    fn abandon_missing_directory(&mut self, eligible: impl Fn(BrokerId) -> bool) -> Option<BrokerId> {
        let may_be_meant = |id: BrokerId| match self.election {
            ElectionMode::Chosen(chosen) => id == chosen,
            _ => true,
        };
        let replicas = self.new.replicas.iter().copied();
        let leader = { replicas }.find(|&id| may_be_meant(id) && eligible(id))?;
        self.new.directories = moved_to(&self.new, leader, DirectoryId::ZERO);
        Some(leader)
    }

    /// Whether any replica is waiting for its missing log directory to return.
    fn awaits_any_directory(&self) -> bool {
        self.new.directories.iter().copied().any(is_to_be_replaced)
    }

    /// Starts rebuilding the replicas on live brokers that were waiting for a missing log directory, now that there is
    /// a leader to copy from.
    fn rebuild_replicas(&mut self, leader: BrokerId, eligible: impl Fn(BrokerId) -> bool) {
        let mut directories = self.new.directories.clone();
        for (&id, directory) in self.new.replicas.iter().zip(&mut directories) {
            let is_waiting = is_to_be_replaced(*directory) && id != leader && self.leaving != Some(id);
            let is_live = eligible(id) || self.view.is_eligible(id);
            let broker = self.view.image.brokers.get(&id).filter(|_| is_waiting && is_live);
            if let Some(place) =
                broker.and_then(|broker| self.choose_replacement_directory(broker, *directory))
            {
                *directory = place;
                self.new.isr.retain(|&member| member != id);
                self.lost.push(id);
            }
        }
        self.new.directories = directories;
    }

    /// Chooses the log directory in which to rebuild a replica whose own directory is missing. It prefers a stale copy
    /// of the missing directory, such as a restored backup, if the broker has one.
    fn choose_replacement_directory(
        &self,
        broker: &BrokerRegistration,
        waited_for: DirectoryId,
    ) -> Option<DirectoryId> {
        let copy = broker
            .log_dirs
            .iter()
            .find(|&&id| is_placeholder_for(waited_for, id));
        // Spread by partition index, which is roughly even without counting replicas.
        let nth = usize::try_from(self.tp.partition.get()).unwrap_or(0);
        let any = || broker.log_dirs.get(nth.checked_rem(broker.log_dirs.len())?);
        copy.or_else(any).copied()
    }

    /// Whether a member of the ISR or ELR other than `broker` can lead now.
    pub(super) fn has_other_leader_candidate(&self, broker: BrokerId) -> bool {
        let members = self.old.isr.iter().chain(&self.old.elr);
        members
            .copied()
            .any(|id| id != broker && self.view.is_eligible(id) && self.is_directory_online(id))
    }

    /// Returns the elected leader, and whether the election is unclean.
    fn elect(&self, eligible: impl Fn(BrokerId) -> bool) -> (Option<BrokerId>, bool) {
        if self.state.is_comparing {
            return self.elect_while_comparing(eligible);
        }
        let in_sync = |id: BrokerId| self.new.isr.contains(&id) && eligible(id);
        if self.election == ElectionMode::Preferred
            && let Some(preferred) = self.new.preferred_leader().filter(|&id| in_sync(id))
        {
            return (Some(preferred), false);
        }
        if let Some(leader) = self.new.leader.filter(|&id| in_sync(id)) {
            return (Some(leader), false);
        }
        let first = |may: &dyn Fn(BrokerId) -> bool| self.new.replicas.iter().copied().find(|&id| may(id));
        let clean = first(&in_sync)
            .or_else(|| first(&|id| self.new.elr.contains(&id) && !self.lost.contains(&id) && eligible(id)));
        if clean.is_some() {
            return (clean, false);
        }
        if let ElectionMode::Chosen(chosen) = self.election {
            return (first(&|id| id == chosen && eligible(id)), true);
        }
        let beyond = self.election == ElectionMode::Unclean
            || unclean_leader_election(self.view.image, self.topic, self.view.defaults);
        if beyond {
            (first(&eligible), true)
        } else {
            (None, false)
        }
    }

    /// Only the comparison's result or an operator ends a comparison, because the ELR itself is in doubt.
    fn elect_while_comparing(&self, eligible: impl Fn(BrokerId) -> bool) -> (Option<BrokerId>, bool) {
        let mut candidates = self.new.replicas.iter().copied().filter(|&id| eligible(id));
        match self.election {
            ElectionMode::Compared { leader, is_unclean } => {
                (candidates.find(|&id| id == leader), is_unclean)
            }
            ElectionMode::Chosen(leader) => (candidates.find(|&id| id == leader), true),
            ElectionMode::Unclean => (
                candidates.min_by_key(|id| self.state.incomplete.contains(id)),
                true,
            ),
            ElectionMode::AsConfigured | ElectionMode::Preferred => (None, false),
        }
    }

    /// Returns the election state after this change, if it differs from the recorded one.
    fn changed_state(&self, unclean: bool) -> Option<ElectionState> {
        let mut state = self.state.clone();
        if unclean && self.new.leader.is_some() {
            state = ElectionState {
                unclean_epoch: Some(self.old.leader_epoch.next()),
                deletion: state.deletion,
                ..ElectionState::default()
            };
        } else if self.new.leader.is_some() {
            (state.is_comparing, state.has_conflict) = (false, false);
        }
        if self.old.leader.is_some() && self.new.leader != self.old.leader {
            state.compared.clear();
        }
        state.last_leader = self
            .old
            .leader
            .or(state.last_leader)
            .filter(|_| self.new.leader.is_none());
        state.incomplete.retain(|id| self.new.replicas.contains(id));
        if self.new.isr.len() == self.new.replicas.len() {
            state.compared.clear();
            state.deletion = None;
        }
        (state != self.view.image.election(self.tp)).then_some(state)
    }

    /// Computes the ELR (KIP-966). While the ISR is smaller than `min.insync.replicas`, the high watermark cannot
    /// advance, so former ISR and ELR members still have every acknowledged record. With a large enough ISR the high
    /// watermark advances, so the ELR is empty.
    fn eligible_leader_replicas(&self) -> Vec<BrokerId> {
        let enough = min_insync_replicas(self.view.image, self.topic, &self.new);
        if self.new.isr.len() >= enough {
            return Vec::new();
        }
        let has_committed_records = |id: &BrokerId| self.old.isr.contains(id) || self.old.elr.contains(id);
        let replicas = self.new.replicas.iter().copied();
        replicas
            .filter(|id| has_committed_records(id) && !self.new.isr.contains(id) && !self.lost.contains(id))
            .collect()
    }

    /// Returns the partition's new state and the metadata record for the change, or `None` if nothing changed. Removing
    /// a replica bumps the leader epoch to fence it.
    fn difference(self, unclean: bool) -> Option<(PartitionRegistration, MetadataRecord)> {
        let state = self.changed_state(unclean);
        let Self { old, mut new, tp, .. } = self;
        let recorded = self.view.image.assignment_origins.get(&tp);
        if new == *old
            && state.is_none()
            && self.origin.as_ref().is_none_or(|origin| Some(origin) == recorded)
        {
            return None;
        }
        let leaves = old.replicas.iter().any(|id| !new.replicas.contains(id));
        let bump_leader_epoch = new.leader != old.leader || leaves;
        if bump_leader_epoch {
            new.leader_epoch = new.leader_epoch.next();
        }
        new.partition_epoch = new.partition_epoch.next();
        new.assert_invariants();
        let changed =
            |new: &Vec<BrokerId>, old: &Vec<BrokerId>| (new != old).then(|| records::broker_ids(new));
        let directories = if new.directories == old.directories {
            &[][..]
        } else {
            &new.directories
        };
        let change = PartitionChangeRecord {
            topic_id: tp.topic_id.to_vec().into(),
            partition: tp.partition.get(),
            leader: (new.leader != old.leader).then(|| records::leader_to_record(new.leader)),
            bump_leader_epoch,
            isr: changed(&new.isr, &old.isr),
            elr: changed(&new.elr, &old.elr),
            replicas: changed(&new.replicas, &old.replicas),
            adding_replicas: changed(&new.adding, &old.adding),
            removing_replicas: changed(&new.removing, &old.removing),
            directories: directories.iter().map(|id| id.to_vec().into()).collect(),
            unclean,
            election: state.as_ref().map(ElectionState::to_record),
            origin: self.origin.as_ref().map(AssignmentOrigin::to_record),
        };
        Some((new, records::record(Record::PartitionChange(change))))
    }
}

/// Every partition that has a replica on the broker.
pub(super) fn partitions_of(
    view: DecisionContext<'_>,
    broker: BrokerId,
) -> impl Iterator<Item = TopicPartition> {
    view.image
        .partitions_by_broker
        .get(&broker)
        .into_iter()
        .flatten()
        .copied()
}
