//! Drains brokers. A drained broker gets no new replicas, and the [balancer](super::Balancer) moves its replicas to
//! other brokers. The drained mark persists across the broker's registrations.

use std::sync::Arc;

use metadata::{
    BrokerRegistration, ClusterImage,
    configs::{drained_directories_record, drained_record, is_drained, is_drained_directory},
};
use protocol::{BrokerId, grpc::v1::MetadataRecord};

use super::{
    ControllerResult, DecisionContext, DrainError,
    default_factor::shrunk_for_drain,
    partition_change::{PartitionChange, partitions_of},
};

/// The maximum number of topics that an error lists.
const MAX_TOPICS_LISTED: usize = 5;

/// Marks a broker as drained. Fails if too few other brokers remain for its partitions, because the drain could never
/// finish. Partitions with the default replication factor shrink instead, if they can.
pub fn drain(view: DecisionContext<'_>, broker: BrokerId) -> Result<ControllerResult<()>, DrainError> {
    if !view.image.brokers.contains_key(&broker) {
        return Err(DrainError::NotRegistered(broker));
    }
    if is_drained(view.image, broker) {
        return Ok(ControllerResult::unchanged(()));
    }
    let can_take = |other: &&Arc<BrokerRegistration>| {
        other.id != broker && other.is_eligible() && !is_drained(view.image, other.id)
    };
    let others = view.image.brokers.values().filter(can_take).map(|other| other.id);
    let (cordoned, open): (Vec<_>, Vec<_>) =
        others.partition(|&id| metadata::configs::cordons::covers_broker(view.image, id));
    let left = open.len();
    let mut too_large: Vec<_> = partitions_of(view, broker)
        .filter(|&tp| {
            let partition = view.image.partition(tp);
            // A cordoned broker keeps its replicas, and takes no others.
            partition.is_some_and(|partition| {
                partition
                    .target()
                    .iter()
                    .filter(|id| !cordoned.contains(id))
                    .count()
                    > left
            })
        })
        .filter(|&tp| shrunk_for_drain(view, tp, broker).is_none_or(|_| left == 0))
        .filter_map(|tp| Some(view.image.topics.get(&tp.topic_id)?.name.to_string()))
        .collect();
    too_large.dedup();
    if !too_large.is_empty() {
        let more = too_large.len().saturating_sub(MAX_TOPICS_LISTED);
        too_large.truncate(MAX_TOPICS_LISTED);
        let more = if more > 0 {
            format!(" and {more} more")
        } else {
            String::new()
        };
        return Err(DrainError::TooFewLeft {
            broker,
            left,
            topics: format!("{}{more}", too_large.join(", ")),
        });
    }
    // This drain supersedes the reassignments that overrode an earlier drain.
    let end_override = |tp| {
        let origin = view.image.assignment_origins.get(&tp);
        let mut origin = origin
            .filter(|origin| origin.named_while_drained.contains(&broker))?
            .clone();
        origin.named_while_drained.retain(|&id| id != broker);
        let change = PartitionChange::of(view, tp)?.with_origin(origin);
        change.record(|id| view.is_eligible(id))
    };
    let mut records = vec![drained_record(broker, Some(()))];
    records.extend(partitions_of(view, broker).filter_map(end_override));
    Ok(ControllerResult { records, reply: () })
}

/// Ends a broker's drain. Replicas that have moved away stay where they are until the load is next balanced.
pub fn resume(view: DecisionContext<'_>, broker: BrokerId) -> ControllerResult<()> {
    if !is_drained(view.image, broker) {
        return ControllerResult::unchanged(());
    }
    ControllerResult {
        records: vec![drained_record(broker, None)],
        reply: (),
    }
}

/// Keeps a drain for the broker's log directories, because a supervisor may restart a decommissioned broker.
pub(super) fn marker_after_unregistration(
    image: &ClusterImage,
    broker: &BrokerRegistration,
) -> Option<MetadataRecord> {
    is_drained(image, broker.id).then(|| {
        if broker.log_dirs.is_empty() {
            drained_record(broker.id, None)
        } else {
            drained_directories_record(broker.id, &broker.log_dirs)
        }
    })
}

/// Ends the drain of an unregistered broker when a broker with other log directories takes its id.
pub(super) fn marker_after_registration(
    image: &ClusterImage,
    broker: &BrokerRegistration,
) -> Option<MetadataRecord> {
    let is_same = image.brokers.contains_key(&broker.id)
        || broker
            .log_dirs
            .iter()
            .any(|&directory| is_drained_directory(image, broker.id, directory));
    (is_drained(image, broker.id) && !is_same).then(|| drained_record(broker.id, None))
}
