//! Computes the target assignment, and moves one member towards it.

use std::sync::Arc;

use super::{
    StreamsGroup,
    assignor::{self, AssignorMember, AssignorTask},
    layout::TopologyLayout,
    records::StreamsGroupChange,
    tasks::{CurrentTasks, HeldTask, HeldTasks, OwnedTasks, TaskId, TaskRole},
    topology::Topology,
};
use crate::group::{effects::GroupEventContext, ids::MemberId, offsets::GroupOffsets};

impl StreamsGroup {
    /// Computes the target assignment for the group epoch, and writes the entries that changed. It is empty while the
    /// group is not ready.
    pub(super) fn assign(
        &mut self,
        topology: &Topology,
        layout: &TopologyLayout,
        committed: &GroupOffsets,
        fx: &mut GroupEventContext<'_>,
    ) {
        let mut tasks = Vec::new();
        if layout.problem.is_none() {
            for ((id, subtopology), &count) in topology.subtopologies.iter().zip(layout.tasks.values()) {
                tasks.extend((0..count).map(|partition| AssignorTask {
                    id: TaskId::new(id, partition),
                    is_stateful: !subtopology.changelogs.is_empty(),
                }));
            }
        }
        let store = &self.store;
        let keys = super::heartbeat::rack_aware_tags(fx.config.streams_groups.of(&self.id));
        let tags: Vec<Vec<_>> = store
            .members
            .values()
            .map(|member| {
                keys.iter()
                    .map(|&key| member.tags.get(key).map(|value| &**value))
                    .collect()
            })
            .collect();
        let members = store
            .members
            .iter()
            .zip(&tags)
            .map(|((id, member), tags)| AssignorMember {
                tags,
                process: &member.process_id,
                previous: store.targets.get(id).map(AsRef::as_ref),
                offsets: self.reported.get(id).map(|reported| &reported.offsets),
            });
        let standbys = usize::try_from(store.metadata().standby_replicas).unwrap_or(0);
        let targets = assignor::assign(&members.collect::<Vec<_>>(), &tasks, standbys);
        let mut targets = store.members.keys().zip(targets).collect();
        self.delay_cold_moves(&mut targets, topology, committed, fx);
        let changes = targets.into_iter().filter_map(|(id, target)| {
            let target = (!target.is_empty()).then(|| Arc::new(target));
            (store.targets.get(id) != target.as_ref()).then(|| StreamsGroupChange::Target(id.clone(), target))
        });
        for change in changes.collect::<Vec<_>>() {
            self.write(change, fx);
        }
        self.write(StreamsGroupChange::TargetEpoch(Some(self.store.epoch())), fx);
    }

    /// Takes a member one step towards its target. `owned` is `None` if the member reported no change.
    pub(super) fn reconcile(
        &mut self,
        id: &MemberId,
        is_joining: bool,
        owned: Option<&OwnedTasks>,
        fx: &mut GroupEventContext<'_>,
    ) {
        let stored = self.store.current(id.as_str());
        // A joining member runs no task, whatever it held before.
        let current = if is_joining {
            Arc::default()
        } else {
            Arc::clone(&stored)
        };
        if let Some(next) = self.next_step(id, &current, owned)
            && next != *stored
        {
            self.write(StreamsGroupChange::Current(id.clone(), Some(Arc::new(next))), fx);
            self.time_revocation(id, fx);
        }
    }

    /// A member first revokes the tasks that it loses, and keeps its epoch meanwhile. It then moves to the target's
    /// epoch, and receives each new task as soon as it is free. Returns `None` if the member stays as it is.
    fn next_step(
        &self,
        id: &MemberId,
        current: &CurrentTasks,
        owned: Option<&OwnedTasks>,
    ) -> Option<CurrentTasks> {
        let target_epoch = self.store.target_epoch();
        let may_run = |revoking: &HeldTasks, assigned: &HeldTasks| {
            !revoking.is_empty() && owned.is_none_or(|owned| owned.runs_any(revoking, assigned))
        };
        if current.is_reconciled_to(target_epoch) || may_run(&current.revoking, &current.assigned) {
            return None;
        }
        let target = self.store.targets.get(id).cloned().unwrap_or_default();
        // A task that only changes its role stays assigned, because the client would otherwise close its state.
        let (mut assigned, mut revoking) = (HeldTasks::new(), HeldTasks::new());
        for (task, &held) in &current.assigned {
            let wanted = target.get(task).copied();
            if wanted.is_none_or(|role| held.role == TaskRole::Active && role != TaskRole::Active) {
                revoking.insert(task.clone(), held);
            }
            if let Some(role) = wanted {
                let role = if role == TaskRole::Active { held.role } else { role };
                assigned.insert(task.clone(), HeldTask { role, ..held });
            }
        }
        if may_run(&revoking, &assigned) {
            return Some(CurrentTasks {
                epoch: current.epoch,
                previous_epoch: current.previous_epoch,
                awaits_release: false,
                assigned,
                revoking,
            });
        }
        let mut awaits_release = false;
        for (task, &role) in target.iter() {
            if assigned.get(task).is_some_and(|held| held.role == role) {
                continue;
            }
            if self.is_free(id, task, role) {
                assigned.insert(
                    task.clone(),
                    HeldTask {
                        role,
                        since: target_epoch,
                    },
                );
            } else {
                awaits_release = true;
            }
        }
        Some(CurrentTasks {
            epoch: target_epoch,
            previous_epoch: if current.epoch == target_epoch {
                current.previous_epoch
            } else {
                current.epoch
            },
            awaits_release,
            assigned,
            revoking: HeldTasks::new(),
        })
    }

    /// Whether a member may start a task. The threads of a process share the task's state directory, so any copy in the
    /// member's own process must be closed first.
    fn is_free(&self, id: &MemberId, task: &TaskId, role: TaskRole) -> bool {
        let process = self.store.members.get(id).map(|member| &member.process_id);
        let mut others = self.store.holders(task).filter(|(holder, ..)| *holder != id);
        !others.any(|(_, holder, held)| {
            (role, held) == (TaskRole::Active, TaskRole::Active) || Some(&holder.process_id) == process
        })
    }
}
