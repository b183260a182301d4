//! Tasks, the unit that a streams group assigns, and the sets of them that members hold.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kafka_protocol::messages::streams_group_heartbeat_request::StreamsGroupHeartbeatRequest;

use crate::group::ids::GroupEpoch;

/// A task: one partition number of all input topics of a subtopology.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TaskId {
    pub(super) subtopology: Arc<str>,
    pub(super) partition: i32,
}

impl TaskId {
    pub(super) fn new(subtopology: &Arc<str>, partition: i32) -> Self {
        Self {
            subtopology: Arc::clone(subtopology),
            partition,
        }
    }
}

/// The role in which a member runs a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TaskRole {
    /// The member processes the task's input.
    Active,
    /// The member keeps a copy of the task's state.
    Standby,
    /// The member restores the task's state before it takes the task over. Older versions read this role as standby.
    Warmup,
}

/// The tasks that a member should run.
pub(super) type TargetTasks = BTreeMap<TaskId, TaskRole>;

/// The sums of changelog offsets that a member reports for tasks whose state it has.
pub(super) type TaskOffsets = BTreeMap<TaskId, i64>;

/// A member's hold on a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct HeldTask {
    pub(super) role: TaskRole,
    /// The member epoch in which the member received the task (KIP-1251).
    pub(super) since: GroupEpoch,
}

pub(super) type HeldTasks = BTreeMap<TaskId, HeldTask>;

/// A member's epoch and the tasks that it holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CurrentTasks {
    pub(super) epoch: GroupEpoch,
    pub(super) previous_epoch: GroupEpoch,
    /// Whether other members still hold tasks of this member's target.
    pub(super) awaits_release: bool,
    pub(super) assigned: HeldTasks,
    /// The tasks that the member must give up. It holds them until it reports that it has. An active task that becomes
    /// a standby task is here in its old role, and in `assigned` in its new one.
    pub(super) revoking: HeldTasks,
}

impl CurrentTasks {
    pub(super) fn held(&self) -> impl Iterator<Item = (&TaskId, TaskRole)> {
        roles(&self.assigned).chain(roles(&self.revoking))
    }

    pub(super) fn get(&self, task: &TaskId) -> Option<HeldTask> {
        let held = self.revoking.get(task).or_else(|| self.assigned.get(task));
        held.copied()
    }

    /// Whether the member is a static member that has left temporarily.
    pub(super) fn is_away(&self) -> bool {
        self.epoch == GroupEpoch::STATIC_LEAVING
    }

    /// Whether the member has exactly its tasks of the target assignment with this epoch.
    pub(super) fn is_reconciled_to(&self, target_epoch: GroupEpoch) -> bool {
        self.epoch == target_epoch && !self.awaits_release && self.revoking.is_empty()
    }
}

pub(super) fn roles(tasks: &HeldTasks) -> impl Iterator<Item = (&TaskId, TaskRole)> {
    tasks.iter().map(|(task, held)| (task, held.role))
}

/// The tasks that a member reports as running.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct OwnedTasks(pub(super) BTreeSet<(TaskId, TaskRole)>);

impl OwnedTasks {
    /// Returns `None` if the request reports no change.
    pub(super) fn of(body: &StreamsGroupHeartbeatRequest) -> Option<Self> {
        let lists = [
            (body.active_tasks.as_ref()?, TaskRole::Active),
            (body.standby_tasks.as_ref()?, TaskRole::Standby),
            (body.warmup_tasks.as_ref()?, TaskRole::Warmup),
        ];
        let mut owned = BTreeSet::new();
        for (list, role) in lists {
            for tasks in list {
                let subtopology = Arc::from(tasks.subtopology_id.as_str());
                let partitions = tasks.partitions.iter();
                owned.extend(partitions.map(|&partition| (TaskId::new(&subtopology, partition), role)));
            }
        }
        Some(Self(owned))
    }

    /// Whether the member still runs a task of `revoking`. It may keep the state of those that are also in `assigned`.
    pub(super) fn runs_any(&self, revoking: &HeldTasks, assigned: &HeldTasks) -> bool {
        self.0.iter().any(|(task, role)| {
            revoking.contains_key(task) && (*role == TaskRole::Active || !assigned.contains_key(task))
        })
    }

    pub(super) fn is_exactly(&self, tasks: &HeldTasks) -> bool {
        self.0.iter().map(|(task, role)| (task, *role)).eq(roles(tasks))
    }
}

/// Lists the partition numbers of the tasks with one role by subtopology, in ascending order.
pub(super) fn by_subtopology<'a>(
    tasks: impl Iterator<Item = (&'a TaskId, TaskRole)>,
    role: TaskRole,
) -> BTreeMap<&'a str, Vec<i32>> {
    let mut grouped: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (task, _) in tasks.filter(|(_, other)| *other == role) {
        grouped.entry(&task.subtopology).or_default().push(task.partition);
    }
    for partitions in grouped.values_mut() {
        partitions.sort_unstable();
    }
    grouped
}
