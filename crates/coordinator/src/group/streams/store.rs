//! A streams group's persistent state, and the only function that changes it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    records::{FIRST_EPOCH, StreamsGroupChange, StreamsGroupMetadata, StreamsMemberMetadata},
    tasks::{CurrentTasks, TargetTasks, TaskId, TaskRole},
    topology::Topology,
};
use crate::group::ids::{GroupEpoch, MemberId};

/// A streams group's persistent state, which replaying its records reproduces.
///
/// Each field depends only on the last record of its key, so compaction, which changes the order in which keys first
/// appear, does not change the result.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PersistedStreamsGroupState {
    pub(super) group: Option<StreamsGroupMetadata>,
    pub(super) topology: Option<Arc<Topology>>,
    pub(super) members: BTreeMap<MemberId, Arc<StreamsMemberMetadata>>,
    target_epoch: Option<GroupEpoch>,
    pub(super) targets: BTreeMap<MemberId, Arc<TargetTasks>>,
    currents: BTreeMap<MemberId, Arc<CurrentTasks>>,
    /// An index of `currents` by task.
    holders: BTreeMap<TaskId, BTreeSet<(MemberId, TaskRole)>>,
}

fn set<T>(records: &mut BTreeMap<MemberId, T>, member: MemberId, value: Option<T>) -> Option<T> {
    match value {
        Some(value) => records.insert(member, value),
        None => records.remove(&member),
    }
}

impl PersistedStreamsGroupState {
    /// Applies a record, both when handling requests and when replaying the log.
    pub(super) fn apply(&mut self, change: StreamsGroupChange) {
        match change {
            StreamsGroupChange::Group(value) => self.group = value,
            StreamsGroupChange::Topology(value) => self.topology = value,
            StreamsGroupChange::TargetEpoch(value) => self.target_epoch = value,
            StreamsGroupChange::Member(member, value) => drop(set(&mut self.members, member, value)),
            StreamsGroupChange::Target(member, value) => drop(set(&mut self.targets, member, value)),
            StreamsGroupChange::Current(member, value) => {
                let before = set(&mut self.currents, member.clone(), value.clone());
                for (task, role) in before.iter().flat_map(|before| before.held()) {
                    if let Some(holders) = self.holders.get_mut(task) {
                        holders.remove(&(member.clone(), role));
                        if holders.is_empty() {
                            self.holders.remove(task);
                        }
                    }
                }
                for (task, role) in value.iter().flat_map(|value| value.held()) {
                    let holders = self.holders.entry(task.clone()).or_default();
                    holders.insert((member.clone(), role));
                }
            }
        }
    }

    /// Returns the tombstones of all records.
    pub(super) fn tombstones(&self) -> impl Iterator<Item = StreamsGroupChange> {
        let currents = self
            .currents
            .keys()
            .map(|id| StreamsGroupChange::Current(id.clone(), None));
        let targets = self
            .targets
            .keys()
            .map(|id| StreamsGroupChange::Target(id.clone(), None));
        let members = self
            .members
            .keys()
            .map(|id| StreamsGroupChange::Member(id.clone(), None));
        currents
            .chain(targets)
            .chain(members)
            .chain(self.target_epoch.map(|_| StreamsGroupChange::TargetEpoch(None)))
            .chain(self.group.as_ref().map(|_| StreamsGroupChange::Group(None)))
            .chain(self.topology.as_ref().map(|_| StreamsGroupChange::Topology(None)))
    }

    pub(super) fn metadata(&self) -> StreamsGroupMetadata {
        self.group.clone().unwrap_or_default()
    }

    pub(super) fn epoch(&self) -> GroupEpoch {
        self.group.as_ref().map_or(FIRST_EPOCH, |group| group.epoch)
    }

    pub(super) fn target_epoch(&self) -> GroupEpoch {
        self.target_epoch.unwrap_or(FIRST_EPOCH)
    }

    pub(super) fn current(&self, member: &str) -> Arc<CurrentTasks> {
        self.currents.get(member).cloned().unwrap_or_default()
    }

    /// Iterates over the members that hold a task. An assignment whose member record could not be read holds nothing,
    /// because no session timer would ever remove it.
    pub(super) fn holders(
        &self,
        task: &TaskId,
    ) -> impl Iterator<Item = (&MemberId, &StreamsMemberMetadata, TaskRole)> {
        let holders = self.holders.get(task).into_iter().flatten();
        holders.filter_map(|(id, role)| Some((id, &**self.members.get(id)?, *role)))
    }

    /// Returns the static member with this instance id.
    pub(super) fn static_member(&self, instance: &str) -> Option<&MemberId> {
        let mut members = self.members.iter();
        members.find_map(|(id, member)| (member.instance_id.as_ref()?.as_str() == instance).then_some(id))
    }
}
