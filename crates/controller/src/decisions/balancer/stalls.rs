//! Why reassignments in progress cannot complete, whoever started them.

use std::collections::BTreeSet;

use metadata::PartitionRegistration;
use protocol::{BrokerId, TopicPartition};

use super::report::StuckReassignmentList;
use super::{ReassignmentObstacle, StuckReassignment, operators};
use crate::decisions::{DecisionContext, free_space::copies_without_space};

/// Returns the reassignments that are blocked by something other than the time it takes to copy data, such as a broker
/// that is down.
pub fn stalled_reassignments(view: DecisionContext<'_>) -> Vec<StuckReassignment> {
    let without_space = copies_without_space(view);
    let mut stuck = StuckReassignmentList::default();
    for &tp in &view.image.reassigned {
        let Some(partition) = view.image.partition(tp) else {
            continue;
        };
        let Some((awaited, why)) = stall(view, tp, partition, &without_space) else {
            continue;
        };
        if partition.removing.is_empty() {
            stuck.push(tp, awaited, why);
        }
        for &leaving in &partition.removing {
            stuck.push(tp, leaving, why);
        }
    }
    stuck.into_vec()
}

/// The broker that the reassignment waits for, and why.
fn stall(
    view: DecisionContext<'_>,
    tp: TopicPartition,
    partition: &PartitionRegistration,
    without_space: &BTreeSet<(TopicPartition, BrokerId)>,
) -> Option<(BrokerId, ReassignmentObstacle)> {
    let mut lagging = partition.target();
    lagging.retain(|id| !partition.isr.contains(id));
    if partition.leader.is_none() {
        return Some((*lagging.first()?, ReassignmentObstacle::NoLeader));
    }
    // While new replicas are being copied, the reassignment may well complete without the other lagging ones.
    if lagging.iter().any(|id| partition.adding.contains(id)) {
        lagging.retain(|id| partition.adding.contains(id));
    }
    lagging.into_iter().find_map(|id| {
        let is_named_destination =
            partition.adding.contains(&id) && operators::is_reassigning(view.image, tp);
        let why = if !view.is_eligible(id) && is_named_destination {
            ReassignmentObstacle::DestinationGone(id)
        } else if !view.is_eligible(id) {
            ReassignmentObstacle::BrokerDown(id)
        } else if view.image.is_replica_offline(partition, id) {
            ReassignmentObstacle::DirectoryOffline(id)
        } else if without_space.contains(&(tp, id)) || view.disks.full.holds(partition, id) {
            ReassignmentObstacle::DestinationFull(id)
        } else {
            return None;
        };
        Some((id, why))
    })
}
