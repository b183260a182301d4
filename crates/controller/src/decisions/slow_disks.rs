//! Moves replicas on slow disks out of leadership and the ISR, if enough faster replicas remain.

use metadata::{SlowDisks, configs::min_insync_replicas};
use protocol::{BrokerId, TopicPartition, grpc::v1::MetadataRecord};

use super::{
    ControllerResult, DecisionContext,
    partition_change::{PartitionChange, partitions_of},
};

/// Moves the leadership of the broker's slow replicas to much faster members, and removes them from each ISR that can
/// spare them. They keep replicating, and their leaders add them again.
pub fn demote_replicas_on_slow_disks(view: DecisionContext<'_>, broker: BrokerId) -> ControllerResult<()> {
    let records = partitions_of(view, broker).filter_map(|tp| demote_replica(view, tp, broker));
    ControllerResult {
        records: records.collect(),
        reply: (),
    }
}

fn demote_replica(view: DecisionContext<'_>, tp: TopicPartition, broker: BrokerId) -> Option<MetadataRecord> {
    let (partition, speeds) = (view.image.partition(tp)?, &view.disks.speeds);
    if !partition.isr.contains(&broker) || !speeds.slow().is_demoted(partition, broker) {
        return None;
    }
    let own = (broker, partition.directory_of(broker)?);
    // All replicas of one busy partition may be slow compared with the rest of the cluster.
    let can_take_over = |&id: &BrokerId| {
        view.is_eligible(id)
            && !view.disks.full.holds(partition, id)
            && partition
                .directory_of(id)
                .is_some_and(|directory| speeds.is_much_slower(own, (id, directory)))
    };
    let faster: Vec<_> = speeds
        .slow()
        .reliable_members(partition)
        .filter(can_take_over)
        .collect();
    let mut change = PartitionChange::of(view, tp)?;
    let min_isr = min_insync_replicas(view.image, change.topic(), partition);
    let leads = partition.leader == Some(broker);
    if faster.len() >= SlowDisks::needed_members(min_isr)
        && speeds.slow().excludes(view.image, partition, broker, min_isr)
    {
        change = change.without(broker);
    } else if !leads || faster.is_empty() {
        return None;
    }
    change.record(|id| view.is_eligible(id) && (!leads || faster.contains(&id)))
}
