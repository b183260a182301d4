//! The `sticky` task assignor.
//!
//! Active tasks are balanced first: the members' counts differ by at most one, and no process gets more than its
//! members' share, rounded up. Within that balance a task goes to its previous owner, else to a member that has its
//! state, else to the least loaded process. Standby tasks follow by the same preferences, and a process never gets two
//! copies of a task. Before those preferences, a standby task goes where it shares the fewest client tags with the
//! task's other copies.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, HashMap},
};

use super::tasks::{TargetTasks, TaskId, TaskOffsets, TaskRole};

/// The assignor's name in StreamsGroupDescribe.
pub(super) const STICKY: &str = "sticky";

/// A member, as the assignor sees it.
#[derive(Clone, Copy, Debug)]
pub(super) struct AssignorMember<'a> {
    /// The id of the application instance. Each of its stream threads is a member.
    pub(super) process: &'a str,
    /// The member's value for each tag of `streams.rack.aware.assignment.tags`.
    pub(super) tags: &'a [Option<&'a str>],
    pub(super) previous: Option<&'a TargetTasks>,
    pub(super) offsets: Option<&'a TaskOffsets>,
}

/// A task to assign.
#[derive(Clone, Debug)]
pub(super) struct AssignorTask {
    pub(super) id: TaskId,
    /// Whether the task has a changelog. Only such tasks get standbys.
    pub(super) is_stateful: bool,
}

/// Why a member has a task's state. Earlier variants are preferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum LocalState {
    /// The task is moving to the member.
    Warming,
    Previous(TaskRole),
    /// The member reported this sum of changelog offsets.
    Reported(Reverse<i64>),
}

/// The number of tasks of each member and process, ordered so that the least loaded is found quickly.
#[derive(Debug)]
struct Loads {
    process_of: Vec<usize>,
    of_member: Vec<usize>,
    of_process: Vec<usize>,
    /// Each process's members, as (load, member).
    members: Vec<BTreeSet<(usize, usize)>>,
    /// The processes, as (load per member, process).
    processes: BTreeSet<(u64, usize)>,
}

impl Loads {
    fn new(members: &[AssignorMember<'_>]) -> Self {
        let mut by_id: BTreeMap<&str, BTreeSet<(usize, usize)>> = BTreeMap::new();
        for (index, member) in members.iter().enumerate() {
            by_id.entry(member.process).or_default().insert((0, index));
        }
        let mut process_of = vec![0; members.len()];
        for (process, members) in by_id.values().enumerate() {
            for &(_, member) in members {
                process_of[member] = process;
            }
        }
        Self {
            process_of,
            of_member: vec![0; members.len()],
            of_process: vec![0; by_id.len()],
            processes: (0..by_id.len()).map(|process| (0, process)).collect(),
            members: by_id.into_values().collect(),
        }
    }

    fn rank(&self, process: usize) -> (u64, usize) {
        let load = (self.of_process[process] as u64) << 32;
        (load / self.members[process].len() as u64, process)
    }

    fn add(&mut self, member: usize) {
        let process = self.process_of[member];
        self.processes.remove(&self.rank(process));
        self.members[process].remove(&(self.of_member[member], member));
        self.of_member[member] += 1;
        self.of_process[process] += 1;
        self.members[process].insert((self.of_member[member], member));
        self.processes.insert(self.rank(process));
    }

    /// Iterates over the least loaded member of each process, the least loaded process first.
    fn least_loaded(&self) -> impl Iterator<Item = usize> {
        let processes = self.processes.iter();
        processes.filter_map(|&(_, process)| Some(self.members[process].first()?.1))
    }
}

/// The number of active tasks that members may take: `base` each, and one more for `extra` of them.
#[derive(Debug)]
struct ActiveQuota {
    base: usize,
    extra: usize,
    /// How many of the extra tasks each process may still take.
    extra_of_process: Vec<usize>,
}

impl ActiveQuota {
    fn new(tasks: usize, loads: &Loads) -> Self {
        let members = loads.of_member.len();
        let extra = tasks % members;
        let shares = loads
            .members
            .iter()
            .map(|own| (extra * own.len()).div_ceil(members));
        Self {
            base: tasks / members,
            extra,
            extra_of_process: shares.collect(),
        }
    }

    fn has_room(&self, member: usize, loads: &Loads) -> bool {
        let load = loads.of_member[member];
        load < self.base
            || load == self.base && self.extra > 0 && self.extra_of_process[loads.process_of[member]] > 0
    }

    fn take(&mut self, member: usize, loads: &mut Loads) {
        if loads.of_member[member] == self.base {
            self.extra -= 1;
            self.extra_of_process[loads.process_of[member]] -= 1;
        }
        loads.add(member);
    }
}

/// Returns each member's tasks, in the order of `members`. `tasks` must be ordered by id.
pub(super) fn assign(
    members: &[AssignorMember<'_>],
    tasks: &[AssignorTask],
    standbys: usize,
) -> Vec<TargetTasks> {
    if members.is_empty() {
        return Vec::new();
    }
    let candidates = candidates(members, tasks);
    let mut loads = Loads::new(members);
    // For each task, the member that runs it, followed by its standbys.
    let mut copies = vec![Vec::new(); tasks.len()];
    place_active(tasks, &candidates, &mut loads, &mut copies);
    place_standbys(members, tasks, standbys, &candidates, &mut loads, &mut copies);
    let mut targets = vec![TargetTasks::new(); members.len()];
    for (task, copies) in tasks.iter().zip(copies) {
        for (copy, member) in copies.into_iter().enumerate() {
            let role = if copy == 0 {
                TaskRole::Active
            } else {
                TaskRole::Standby
            };
            targets[member].insert(task.id.clone(), role);
        }
    }
    targets
}

/// For each task, the members that have its state, the best first.
type Candidates = Vec<Vec<(LocalState, usize)>>;

fn candidates(members: &[AssignorMember<'_>], tasks: &[AssignorTask]) -> Candidates {
    let indexes: HashMap<&TaskId, usize> = tasks.iter().map(|task| &task.id).zip(0..).collect();
    let mut candidates = vec![Vec::new(); tasks.len()];
    for (index, member) in members.iter().enumerate() {
        let previous = member.previous.into_iter().flatten();
        let previous = previous.map(|(task, role)| match role {
            TaskRole::Warmup => (task, LocalState::Warming),
            _ => (task, LocalState::Previous(*role)),
        });
        let reported = member.offsets.into_iter().flatten();
        let reported = reported.map(|(task, offset)| (task, LocalState::Reported(Reverse(*offset))));
        for (task, state) in previous.chain(reported) {
            if let Some(&task) = indexes.get(task) {
                candidates[task].push((state, index));
            }
        }
    }
    for members in &mut candidates {
        members.sort_unstable();
    }
    candidates
}

fn place_active(
    tasks: &[AssignorTask],
    candidates: &Candidates,
    loads: &mut Loads,
    copies: &mut [Vec<usize>],
) {
    let mut quota = ActiveQuota::new(tasks.len(), loads);
    // In this order, a member that must give up tasks loses some of each subtopology, not all of one.
    let mut by_partition: Vec<usize> = (0..tasks.len()).collect();
    by_partition.sort_by_key(|&task| tasks[task].id.partition);
    for only_owners in [true, false] {
        for &task in &by_partition {
            let found = candidates[task].iter().find(|&&(state, member)| {
                let is_owner = state <= LocalState::Previous(TaskRole::Active);
                (is_owner || !only_owners) && quota.has_room(member, loads)
            });
            if let Some(&(_, member)) = found.filter(|_| copies[task].is_empty()) {
                quota.take(member, loads);
                copies[task].push(member);
            }
        }
    }
    for copies in copies.iter_mut().filter(|copies| copies.is_empty()) {
        let found = loads.least_loaded().find(|&member| quota.has_room(member, loads));
        let member = found.expect("the quotas add up to at least the number of tasks");
        quota.take(member, loads);
        copies.push(member);
    }
}

fn place_standbys(
    members: &[AssignorMember<'_>],
    tasks: &[AssignorTask],
    standbys: usize,
    candidates: &Candidates,
    loads: &mut Loads,
    copies: &mut [Vec<usize>],
) {
    let standbys = standbys.min(loads.members.len() - 1);
    let stateful: Vec<usize> = (0..tasks.len()).filter(|&task| tasks[task].is_stateful).collect();
    let quota = (tasks.len() + stateful.len() * standbys).div_ceil(loads.of_member.len());
    let lacks = |member: usize, copies: &[usize], loads: &Loads| {
        let mut processes = copies.iter().map(|&other| loads.process_of[other]);
        processes.all(|process| process != loads.process_of[member])
    };
    let shared_tags = |member: usize, copies: &[usize]| {
        let pairs = copies
            .iter()
            .flat_map(|&other| members[member].tags.iter().zip(members[other].tags));
        pairs.filter(|(own, other)| own.is_none() || own == other).count()
    };
    // The least loaded of the members that share the fewest tags, as (shared tags, member).
    let most_distant = |copies: &[usize], loads: &Loads| {
        let mut best: Option<(usize, usize)> = None;
        for member in loads
            .least_loaded()
            .filter(|&member| lacks(member, copies, loads))
        {
            let shared = shared_tags(member, copies);
            if best.is_none_or(|(fewest, _)| shared < fewest) {
                best = Some((shared, member));
            }
            if shared == 0 {
                break;
            }
        }
        best.expect("a task has fewer copies than there are processes")
    };
    for only_standbys in [true, false] {
        for &task in &stateful {
            for &(state, member) in &candidates[task] {
                let is_standby = state == LocalState::Previous(TaskRole::Standby);
                let has_room = copies[task].len() <= standbys && loads.of_member[member] < quota;
                if (is_standby || !only_standbys)
                    && has_room
                    && lacks(member, &copies[task], loads)
                    && shared_tags(member, &copies[task]) <= most_distant(&copies[task], loads).0
                {
                    loads.add(member);
                    copies[task].push(member);
                }
            }
        }
    }
    for &task in &stateful {
        while copies[task].len() <= standbys {
            let (_, member) = most_distant(&copies[task], loads);
            loads.add(member);
            copies[task].push(member);
        }
    }
}
