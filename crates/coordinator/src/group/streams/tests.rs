//! Tests of the assignor. The group's other parts are tested through requests, in `group::tests::streams`.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    assignor::{AssignorMember, AssignorTask, assign},
    tasks::{TargetTasks, TaskId, TaskOffsets, TaskRole},
};
use crate::random::SplitMix64;

/// Creates the tasks of subtopologies "0", "1" and so on, from each one's task count and whether it is stateful.
fn tasks(subtopologies: &[(i32, bool)]) -> Vec<AssignorTask> {
    let tasks = subtopologies
        .iter()
        .enumerate()
        .flat_map(|(id, &(count, is_stateful))| {
            let subtopology = Arc::from(id.to_string());
            (0..count).map(move |partition| AssignorTask {
                id: TaskId::new(&subtopology, partition),
                is_stateful,
            })
        });
    tasks.collect()
}

fn members<'a>(processes: &[&'a str], previous: &'a [TargetTasks]) -> Vec<AssignorMember<'a>> {
    let members = processes
        .iter()
        .enumerate()
        .map(|(index, process)| AssignorMember {
            process,
            previous: previous.get(index),
            offsets: None,
            tags: &[],
        });
    members.collect()
}

fn active(target: &TargetTasks) -> Vec<&TaskId> {
    let tasks = target.iter().filter(|(_, role)| **role == TaskRole::Active);
    tasks.map(|(task, _)| task).collect()
}

#[test]
fn a_new_member_takes_its_share_of_each_subtopology_and_nothing_else_moves() {
    let tasks = tasks(&[(6, true), (6, false)]);
    let before = assign(&members(&["a", "b"], &[]), &tasks, 0);
    let after = assign(&members(&["a", "b", "c"], &before), &tasks, 0);
    for (before, after) in before.iter().zip(&after) {
        assert!(after.len() == 4 && after.keys().all(|task| before.contains_key(task)));
    }
    assert_eq!(
        after[2].keys().filter(|task| &*task.subtopology == "0").count(),
        2
    );
}

#[test]
fn a_new_process_gets_tasks_although_the_old_one_has_a_thread_for_each() {
    let tasks = tasks(&[(4, true)]);
    let before = assign(&members(&["a"; 4], &[]), &tasks, 0);
    let after = assign(
        &members(&["a", "a", "a", "a", "b", "b", "b", "b"], &before),
        &tasks,
        0,
    );
    assert_eq!(after[4..].iter().map(BTreeMap::len).sum::<usize>(), 2);
}

#[test]
fn a_task_whose_owner_has_left_goes_to_its_standby() {
    let tasks = tasks(&[(3, true)]);
    let before = assign(&members(&["a", "b", "c"], &[]), &tasks, 1);
    let after = assign(&members(&["a", "b"], &before), &tasks, 1);
    let orphan = active(&before[2])[0];
    let heir = after
        .iter()
        .position(|target| active(target).contains(&orphan))
        .unwrap();
    assert_eq!(before[heir].get(orphan), Some(&TaskRole::Standby));
}

#[test]
fn a_task_goes_to_the_member_that_reports_the_newest_state() {
    let tasks = tasks(&[(1, true)]);
    let reports = [5, 90, 20].map(|offset| TaskOffsets::from([(tasks[0].id.clone(), offset)]));
    let mut members = members(&["a", "b", "c"], &[]);
    for (member, report) in members.iter_mut().zip(&reports) {
        member.offsets = Some(report);
    }
    let targets = assign(&members, &tasks, 1);
    let roles: Vec<_> = targets
        .iter()
        .map(|target| target.get(&tasks[0].id).copied())
        .collect();
    assert_eq!(roles, [None, Some(TaskRole::Active), Some(TaskRole::Standby)]);
}

#[test]
fn every_assignment_is_complete_balanced_and_sticky() {
    for seed in 0..300 {
        let mut random = SplitMix64(seed);
        let mut previous = Vec::new();
        for _ in 0..4 {
            let shape = [(); 3].map(|()| (random.below(9) as i32, random.once_in(2)));
            let (tasks, standbys) = (tasks(&shape), random.below(3));
            let processes: Vec<_> = (0..=random.below(8))
                .map(|_| ["a", "b", "c", "d"][random.below(4)])
                .collect();
            let distinct = processes.iter().collect::<std::collections::BTreeSet<_>>().len();
            let targets = assign(&members(&processes, &previous), &tasks, standbys);
            for task in &tasks {
                let copies = processes.iter().zip(&targets);
                let copies: Vec<_> = copies
                    .filter_map(|(process, target)| Some((process, target.get(&task.id)?)))
                    .collect();
                let expected = if task.is_stateful {
                    distinct.min(standbys + 1)
                } else {
                    1
                };
                assert_eq!(copies.len(), expected, "seed {seed}");
                assert_eq!(
                    copies
                        .iter()
                        .filter(|(_, role)| **role == TaskRole::Active)
                        .count(),
                    1,
                    "seed {seed}"
                );
                assert_eq!(
                    copies.into_iter().collect::<BTreeMap<_, _>>().len(),
                    expected,
                    "seed {seed}"
                );
            }
            let counts = || targets.iter().map(|target| active(target).len());
            assert!(
                counts().max().unwrap() - counts().min().unwrap() <= 1,
                "seed {seed}"
            );
            let again = assign(&members(&processes, &targets), &tasks, standbys);
            assert!(
                again.iter().map(active).eq(targets.iter().map(active)),
                "seed {seed}"
            );
            previous = targets;
        }
    }
}

#[test]
fn standbys_move_to_another_zone() {
    let (tasks, processes) = (tasks(&[(8, true)]), ["a", "b", "c", "d"]);
    let before = assign(&members(&processes, &[]), &tasks, 1);
    let mut members = members(&processes, &before);
    for (index, member) in members.iter_mut().enumerate() {
        member.tags = if index < 2 {
            &[Some("east")]
        } else {
            &[Some("west")]
        };
    }
    for zone in assign(&members, &tasks, 1).chunks(2) {
        assert!(
            tasks
                .iter()
                .all(|task| zone.iter().any(|target| target.contains_key(&task.id)))
        );
    }
}
