//! Delays a controlled shutdown while it would leave a partition below `min.insync.replicas`.
//!
//! Each broker decides from its own image, so two that are stopped at the same moment may both proceed. The delay
//! protects against a replica that is missing for another reason. Brokers must still be restarted one at a time.

use std::sync::Arc;
use std::time::Duration;

use metadata::{ClusterImage, SlowDisks, configs::min_insync_replicas};
use protocol::{BrokerId, TopicPartition};
use tokio::sync::watch;
use tracing::{info, warn};

use broker::context::BrokerContext;
use broker::control_plane::session::{LeaseState, SessionStatus};

/// How long a broker without a configured delay waits for replicas on slow disks to take its place. They left the ISR only
/// because this broker was in it.
const SLOW_REPLICA_WAIT: Duration = Duration::from_secs(8);

/// Delays a shutdown until no partition needs this broker to meet `min.insync.replicas`, or for at most
/// `shutdown_min_isr_wait`. The broker keeps serving meanwhile.
pub(super) async fn wait(broker: &BrokerContext, mut status: watch::Receiver<SessionStatus>) {
    let is_configured = !broker.config.shutdown_min_isr_wait.is_zero();
    let bound = if is_configured {
        broker.config.shutdown_min_isr_wait
    } else {
        SLOW_REPLICA_WAIT
    };
    let mut deadline = std::pin::pin!(tokio::time::sleep(bound));
    let lacks_controller = |status: &SessionStatus| status.lease == LeaseState::Expired { is_serving: true };
    if is_configured && lacks_controller(&status.borrow()) {
        warn!(
            "delaying shutdown, because no controller is active: this broker's partitions would stop without it"
        );
        tokio::select! {
            () = &mut deadline => return,
            _ = status.wait_for(|status| !lacks_controller(status)) => {}
        }
    }
    let needed = |image: &ClusterImage| {
        let (mut needed, slow) = (
            needed_by(image, broker.config.node_id),
            broker.replicas.slow_disks(),
        );
        needed.retain(|&tp| is_configured || has_demoted_replica(image, &slow, tp));
        summary(image, &needed)
    };
    let mut images = broker.images.subscribe();
    let Some(mut partitions) = needed(&broker.images.current()) else {
        return;
    };
    let at_most_ms = bound.as_millis() as u64;
    info!(%partitions, at_most_ms, "delaying shutdown, because partitions would fall below min.insync.replicas");
    loop {
        tokio::select! {
            () = &mut deadline => break,
            // The broker was fenced, or the controllers are stopping too.
            _ = status.wait_for(|status| !status.unfenced) => return,
            Ok(()) = images.changed() => {}
        }
        let image = Arc::clone(&images.borrow_and_update());
        match needed(&image) {
            Some(still) => partitions = still,
            None => return,
        }
    }
    warn!(%partitions, "shutting down without further delay: these partitions will reject acks=all");
}

/// Whether a running replica is outside the partition's ISR and on a slow disk.
fn has_demoted_replica(image: &ClusterImage, slow: &SlowDisks, tp: TopicPartition) -> bool {
    image.partition(tp).is_some_and(|partition| {
        let is_running = |id| image.brokers.get(id).is_some_and(|broker| broker.is_eligible());
        let mut outside = partition.replicas.iter().filter(|id| !partition.isr.contains(id));
        outside.any(|id| slow.is_demoted(partition, *id) && is_running(id))
    })
}

/// The partitions that would have too few in-sync replicas without `broker`, but would have enough once other replicas
/// catch up. Waiting does not help a partition that needs all of its replicas, such as one with a single replica.
fn needed_by(image: &ClusterImage, broker: BrokerId) -> Vec<TopicPartition> {
    let is_needed = |tp: &TopicPartition| {
        let (Some(topic), Some(partition)) = (image.topics.get(&tp.topic_id), image.partition(*tp)) else {
            return false;
        };
        let min_isr = min_insync_replicas(image, &topic.name, partition);
        partition.isr.contains(&broker)
            && partition.isr.len() <= min_isr
            && partition.replicas.len() > min_isr
            && !(image.is_growing_to_default(*tp) && partition.original().len() <= min_isr)
    };
    let replicas = image.partitions_by_broker.get(&broker).into_iter().flatten();
    replicas.copied().filter(is_needed).collect()
}

/// A summary for the log, such as `orders-0 and 11 more`. `None` if the list is empty.
fn summary(image: &ClusterImage, partitions: &[TopicPartition]) -> Option<String> {
    let (first, rest) = partitions.split_first()?;
    let first = format!("{}-{}", image.topics.get(&first.topic_id)?.name, first.partition);
    Some(match rest.len() {
        0 => first,
        more => format!("{first} and {more} more"),
    })
}

#[cfg(test)]
mod tests {
    use metadata::ConfigResource;

    use super::super::test_images::{ME, image, partition};
    use super::*;

    #[test]
    fn shutdown_waits_only_if_other_replicas_can_restore_min_isr() {
        let cases: [(&[i32], &[i32], usize, bool); 8] = [
            (&[1, 2, 3], &[1, 2, 3], 2, false),
            (&[1, 2, 3], &[2, 1], 2, true),
            // Below the minimum already, but still readable.
            (&[1, 2, 3], &[1], 2, true),
            (&[1, 2, 3], &[2, 3], 2, false),
            (&[1, 2, 3], &[1, 2], 1, false),
            (&[1, 2, 3], &[1, 2, 3], 3, false),
            (&[1, 2], &[1], 1, true),
            (&[1], &[1], 2, false),
        ];
        for (replicas, isr, min_isr, expected) in cases {
            let mut image = image([partition(replicas, isr)]);
            let defaults = image.configs.entry(ConfigResource::ClusterDefault).or_default();
            defaults.insert("min.insync.replicas".to_owned(), min_isr.to_string());
            let needed = !needed_by(&image, ME).is_empty();
            assert_eq!(needed, expected, "{isr:?} of {replicas:?}, at least {min_isr}");
        }
    }
}
