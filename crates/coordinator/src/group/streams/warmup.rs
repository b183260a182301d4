//! Warm-up tasks: a task with much state keeps running where it is until its next owner has restored that state.
//!
//! The assignor computes the final assignment, and this module takes back the moves that would stall a task. When a
//! warm-up task has caught up, the group epoch is bumped, and the next target assignment completes the move.

use std::collections::BTreeMap;

use protocol::PartitionIndex;

use super::{
    StreamsGroup, milliseconds,
    records::StreamsGroupChange,
    tasks::{TargetTasks, TaskId, TaskOffsets, TaskRole},
    topology::Topology,
};
use crate::group::{effects::GroupEventContext, ids::MemberId, offsets::GroupOffsets};

/// A move whose destination lacks the task's state.
struct ColdMove<'a> {
    task: TaskId,
    from: &'a MemberId,
    to: &'a MemberId,
    /// The destination's role in the previous target assignment.
    previous: Option<TaskRole>,
}

/// Clients report an unknown offset as a negative number or as the largest one.
fn known(offsets: &TaskOffsets, task: &TaskId) -> Option<i64> {
    offsets
        .get(task)
        .copied()
        .filter(|offset| (0..i64::MAX).contains(offset))
}

impl StreamsGroup {
    /// Leaves each task whose destination is cold with a member that has its state, and starts warm-up tasks for the
    /// first `streams.num.warmup.replicas` of them.
    pub(super) fn delay_cold_moves<'a>(
        &'a self,
        targets: &mut BTreeMap<&'a MemberId, TargetTasks>,
        topology: &Topology,
        committed: &GroupOffsets,
        fx: &GroupEventContext<'_>,
    ) {
        let limit = fx.config.streams_groups.of(&self.id).num_warmup_replicas;
        if limit == 0 {
            return;
        }
        let mut moves = Vec::new();
        let mut standbys: BTreeMap<TaskId, Vec<&MemberId>> = BTreeMap::new();
        for (&to, target) in &*targets {
            for (task, &role) in target {
                if role != TaskRole::Active {
                    standbys.entry(task.clone()).or_default().push(to);
                } else if let Some(from) = self.warm_holder(task, fx)
                    && self.process_of(from) != self.process_of(to)
                    && let Some(size) = self.state_size(task, topology, committed)
                    && self.is_cold(to, task, size, fx)
                {
                    moves.push(ColdMove {
                        task: task.clone(),
                        from,
                        to,
                        previous: self.target_role(to, task),
                    });
                }
            }
        }
        // Warm-up tasks that are running continue.
        moves.sort_by_key(|cold| cold.previous != Some(TaskRole::Warmup));
        for (
            index,
            ColdMove {
                task,
                from,
                to,
                previous,
            },
        ) in moves.into_iter().enumerate()
        {
            let mut role = previous.filter(|&role| role == TaskRole::Standby);
            // A process has one copy of a task, so a standby task beside the holder goes to the destination meanwhile.
            for &standby in standbys.get(&task).into_iter().flatten() {
                if self.process_of(standby) == self.process_of(from) {
                    targets.entry(standby).or_default().remove(&task);
                    role = Some(TaskRole::Standby);
                }
            }
            let destination = targets.entry(to).or_default();
            match (index < limit).then_some(TaskRole::Warmup).or(role) {
                Some(role) => destination.insert(task.clone(), role),
                None => destination.remove(&task),
            };
            targets.entry(from).or_default().insert(task, TaskRole::Active);
        }
    }

    /// Bumps the group epoch if one of the member's warm-up tasks is ready.
    pub(super) fn follow_warmups(&mut self, id: &MemberId, fx: &mut GroupEventContext<'_>) {
        let target = self.store.targets.get(id).cloned().unwrap_or_default();
        if let Some(reported) = self.reported.get_mut(id) {
            reported
                .warming_since_ms
                .retain(|task, _| target.get(task) == Some(&TaskRole::Warmup));
        }
        for (task, _) in target.iter().filter(|(_, role)| **role == TaskRole::Warmup) {
            let since = &mut self.reported.entry(id.clone()).or_default().warming_since_ms;
            since.entry(task.clone()).or_insert(fx.now.instant_ms);
            if self.store.epoch() == self.store.target_epoch() && !self.is_cold(id, task, 0, fx) {
                let mut group = self.store.metadata();
                group.epoch = group.epoch.next();
                self.write(StreamsGroupChange::Group(Some(group)), fx);
            }
        }
    }

    /// The running member that can process the task meanwhile: its owner, or else a standby that has caught up.
    fn warm_holder(&self, task: &TaskId, fx: &GroupEventContext<'_>) -> Option<&MemberId> {
        let holders = self.store.holders(task).filter_map(|(id, ..)| {
            let role = self.target_role(id, task)?;
            let is_warm = role == TaskRole::Active || !self.is_cold(id, task, 0, fx);
            (is_warm && !self.store.current(id.as_str()).is_away()).then_some((role, id))
        });
        holders.min().map(|(_, id)| id)
    }

    /// Estimates the number of records in a task's changelogs. Returns `None` for a stateless task. An owner need not
    /// report a running task, so the number of input records that it has processed counts too.
    fn state_size(&self, task: &TaskId, topology: &Topology, committed: &GroupOffsets) -> Option<i64> {
        let subtopology = topology
            .subtopologies
            .get(&task.subtopology)
            .filter(|found| !found.changelogs.is_empty())?;
        let inputs = subtopology
            .inputs()
            .filter_map(|topic| committed.get(topic, PartitionIndex(task.partition)));
        let processed = inputs
            .map(|value| value.offset.get().max(0))
            .fold(0, i64::saturating_add);
        let reports = self
            .store
            .holders(task)
            .filter_map(|(id, ..)| self.reported.get(id));
        let ends = reports
            .filter_map(|reported| known(&reported.end_offsets, task).max(known(&reported.offsets, task)));
        Some(ends.fold(processed, i64::max))
    }

    /// Whether a member must restore more than the acceptable lag before it can run the task. `size` estimates the
    /// task's state, and matters only if the member has no copy open.
    fn is_cold(&self, id: &MemberId, task: &TaskId, size: i64, fx: &GroupEventContext<'_>) -> bool {
        let settings = fx.config.streams_groups.of(&self.id);
        let role = self.target_role(id, task);
        // A client that reports no offsets could never end a warm-up. After a failover, reports are only late.
        let Some(reported) = self.reported.get(id) else {
            return role == Some(TaskRole::Warmup);
        };
        let restored = known(&reported.offsets, task).unwrap_or(0);
        match (role, known(&reported.end_offsets, task)) {
            (None, end) => end.unwrap_or(0).max(size) - restored > settings.acceptable_recovery_lag,
            (Some(_), Some(end)) => end - restored > settings.acceptable_recovery_lag,
            // A member that lets two reports pass without the task's lag must not block the move forever.
            (Some(TaskRole::Warmup), None) => {
                let timeout_ms = 2 * milliseconds(
                    settings
                        .task_offset_interval_ms
                        .max(settings.heartbeat_interval_ms),
                );
                reported
                    .warming_since_ms
                    .get(task)
                    .is_none_or(|since| fx.now.instant_ms < since + timeout_ms)
            }
            (Some(_), None) => false,
        }
    }

    fn target_role(&self, id: &MemberId, task: &TaskId) -> Option<TaskRole> {
        self.store.targets.get(id)?.get(task).copied()
    }

    fn process_of(&self, id: &MemberId) -> Option<&str> {
        self.store.members.get(id).map(|member| &*member.process_id)
    }
}
