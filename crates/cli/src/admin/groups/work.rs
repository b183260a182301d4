//! The tables that only one group type has: a share group's records in flight, and a streams group's tasks.

use protocol::grpc::v1::{AssignedTasks, DescribeGroupResponse};

use crate::admin::{or_none, output::OutputTable};

/// One row per partition in which a share group has unfinished records, with the oldest of them.
pub(super) fn in_flight(groups: &[DescribeGroupResponse]) -> OutputTable {
    let mut rows = OutputTable::new([
        "group",
        "topic",
        "partition",
        "acquired",
        "available",
        "waiting",
        "archiving",
        "full",
        "oldest offset",
        "state",
        "deliveries",
        "member",
        "lock remaining ms",
        "retry in ms",
        "dead letter error",
    ]);
    for group in groups {
        for offset in &group.offsets {
            let Some(delivery) = offset.delivery.clone() else {
                continue;
            };
            let is_locked = !delivery.oldest_member_id.is_empty();
            rows.push([
                group.group_id.clone().into(),
                offset.topic.clone().into(),
                offset.partition.into(),
                delivery.acquired.into(),
                delivery.available.into(),
                delivery.waiting.into(),
                delivery.archiving.into(),
                delivery.full.into(),
                delivery.oldest_offset.into(),
                delivery.oldest_state.into(),
                delivery.oldest_delivery_count.into(),
                or_none(delivery.oldest_member_id),
                is_locked.then_some(delivery.oldest_lock_remaining_ms).into(),
                Some(delivery.oldest_retry_in_ms).filter(|&ms| ms > 0).into(),
                or_none(delivery.dead_letter_error),
            ]);
        }
    }
    rows
}

/// One row per member of a streams group.
pub(super) fn tasks(groups: &[DescribeGroupResponse]) -> OutputTable {
    let mut rows = OutputTable::new(["group", "member", "process", "active tasks", "standby tasks"]);
    for group in groups.iter().filter(|group| group.group_type == "streams") {
        for member in &group.members {
            rows.push([
                group.group_id.clone().into(),
                member.member_id.clone().into(),
                member.process_id.clone().into(),
                or_none(task_ids(&member.active_tasks)),
                or_none(task_ids(&member.standby_tasks)),
            ]);
        }
    }
    rows
}

/// Formats tasks as Kafka Streams does in its logs, as in `0_1 0_2`.
fn task_ids(tasks: &[AssignedTasks]) -> String {
    let ids = tasks.iter().flat_map(|tasks| {
        let partitions = tasks.partitions.iter();
        partitions.map(|partition| format!("{}_{partition}", tasks.subtopology))
    });
    ids.collect::<Vec<_>>().join(" ")
}
