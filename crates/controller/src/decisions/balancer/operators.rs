//! Tracks which replicas operators have placed explicitly, so that the balancer does not move them.

use std::collections::BTreeMap;

use metadata::ClusterImage;
use protocol::grpc::v1::MoveReason;
use protocol::{BrokerId, TopicPartition};

use super::{MonotonicTime, ReplicaMoveReason};

/// Why the balancer last moved the partition. `None` if an operator moved it, it was never moved, or the reason is
/// unknown.
pub(super) fn automatic_reason(image: &ClusterImage, tp: TopicPartition) -> Option<ReplicaMoveReason> {
    ReplicaMoveReason::from_record(image.assignment_origins.get(&tp)?.reason)
}

/// Whether a reassignment that an operator requested is in progress. A reassignment that an older controller version
/// started counts as requested by an operator.
pub(super) fn is_reassigning(image: &ClusterImage, tp: TopicPartition) -> bool {
    image.reassigned.contains(&tp) && automatic_reason(image, tp).is_none()
}

/// The brokers that an operator explicitly assigned to the partition. The balancer does not move their replicas to even
/// out load.
pub(super) fn pinned(image: &ClusterImage, tp: TopicPartition) -> Vec<BrokerId> {
    match image.assignment_origins.get(&tp) {
        Some(origin) => origin.pinned.clone(),
        None => {
            let in_progress = image.partition(tp).filter(|partition| partition.is_reassigned());
            in_progress.map_or_default(|partition| partition.target())
        }
    }
}

pub(super) fn is_pinned(image: &ClusterImage, tp: TopicPartition, broker: BrokerId) -> bool {
    pinned(image, tp).contains(&broker)
}

/// The brokers to which an operator assigned a replica of the partition even though they were marked as drained.
pub(super) fn named_while_drained(image: &ClusterImage, tp: TopicPartition) -> &[BrokerId] {
    let origin = image.assignment_origins.get(&tp);
    origin.map_or(&[], |origin| &origin.named_while_drained)
}

/// Tracks, per partition, the brokers that were already down when an operator assigned the partition to them. The
/// operator expects them to return, so the delay before their replicas are rebuilt elsewhere restarts for that
/// partition.
///
/// A new active controller does not know when a broker went down. If a broker is down and has a replica that an
/// operator assigned to it, the controller assumes that it was already down at that assignment.
#[derive(Debug, Default)]
pub(super) struct ManualAssignmentsToDownBrokers(BTreeMap<TopicPartition, DownBrokerGracePeriod>);

#[derive(Debug)]
struct DownBrokerGracePeriod {
    brokers: Vec<BrokerId>,
    ends: MonotonicTime,
}

impl ManualAssignmentsToDownBrokers {
    /// Updates the grace period of a partition that changed between the metadata images `before` and `image`. An
    /// operator's reassignment to brokers that are down starts a new grace period.
    pub(super) fn observe(
        &mut self,
        before: &ClusterImage,
        image: &ClusterImage,
        tp: TopicPartition,
        ends: MonotonicTime,
    ) {
        let origin = image.assignment_origins.get(&tp);
        let is_request = match origin {
            Some(new) => new.reason == MoveReason::Operator && origin != before.assignment_origins.get(&tp),
            None => image.reassigned.contains(&tp) && !before.reassigned.contains(&tp),
        };
        if !is_request {
            return;
        }
        let mut brokers = pinned(image, tp);
        brokers.retain(|id| image.brokers.get(id).is_some_and(|broker| broker.fenced));
        if brokers.is_empty() {
            self.0.remove(&tp);
        } else {
            self.0.insert(tp, DownBrokerGracePeriod { brokers, ends });
        }
    }

    pub(super) fn expire(&mut self, image: &ClusterImage, now: MonotonicTime) {
        self.0
            .retain(|&tp, grace| now < grace.ends || is_reassigning(image, tp));
    }

    /// The end of the grace period before the broker's replica is rebuilt elsewhere, if an operator assigned the
    /// replica while the broker was down.
    pub(super) fn grace_ends(&self, tp: TopicPartition, broker: BrokerId) -> Option<MonotonicTime> {
        let grace = self.0.get(&tp)?;
        grace.brokers.contains(&broker).then_some(grace.ends)
    }
}
