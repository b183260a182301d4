//! Lets a drain lower the replication factor of partitions for which nobody has chosen one.
//!
//! Such a partition has at most one replica per broker, so it must not keep the last few brokers from leaving. It gives up
//! only the replicas that have no other broker to go to, and those that it was still getting.

use metadata::configs::default_replication::{default_factor, policies_allow};
use metadata::configs::is_drained;
use protocol::{BrokerId, TopicPartition};

use super::DecisionContext;

/// The partition's shorter replica list for the brokers that remain if `broker` is drained. `None` if they suffice for its
/// present replicas, or if it may not shrink.
pub(super) fn shrunk_for_drain(
    view: DecisionContext<'_>,
    tp: TopicPartition,
    broker: BrokerId,
) -> Option<Vec<BrokerId>> {
    let image = view.image;
    let partition = image.partition(tp).filter(|_| image.has_default_factor(tp))?;
    let topic = &image.topics.get(&tp.topic_id)?.name;
    let mut target = partition.target();
    // A cordoned broker keeps its replicas, and takes no others.
    let remains = |id: &BrokerId| {
        *id != broker && !is_drained(image, *id) && (image.takes_replicas(*id) || target.contains(id))
    };
    let remaining: Vec<_> = image.brokers.keys().copied().filter(remains).collect();
    let (brokers, present) = (remaining.len(), partition.original().len());
    if !(1..target.len()).contains(&brokers) {
        return None;
    }
    let factor = default_factor(image, view.defaults, topic, brokers, brokers);
    if factor < present.min(brokers) || !policies_allow(image, view.defaults, topic, present, factor) {
        return None;
    }
    while target.len() > factor {
        let worth = |id: &BrokerId| {
            (
                remaining.contains(id),
                !partition.adding.contains(id),
                partition.isr.contains(id),
            )
        };
        let dropped = target.iter().copied().min_by_key(worth)?;
        target.retain(|&id| id != dropped);
    }
    Some(target)
}
