//! Adds replicas to the topics that got fewer than the default only because there were too few brokers.
//!
//! Nobody has asked for these moves, so they give way to everything else. They leave no disk short of space, leave half of each
//! broker's concurrent copies to drains and rebuilds, and do not start while `ottla.balance.enable` is false.

use std::collections::BTreeSet;

use metadata::configs::default_replication::{DEFAULT_REPLICAS, default_factor};
use metadata::{ClusterImage, PartitionRegistration, Topic};
use protocol::{TopicId, TopicPartition};

use super::{BalancingRound, ReplicaMoveReason, destinations};

/// The topics that may have a partition with the default factor and fewer than three replicas.
#[derive(Debug, Default)]
pub(super) struct ShortTopics(BTreeSet<TopicId>);

impl ShortTopics {
    /// Notes a partition that has changed.
    pub(super) fn observe(
        &mut self,
        image: &ClusterImage,
        tp: TopicPartition,
        partition: &PartitionRegistration,
    ) {
        if is_short(partition) && image.has_default_factor(tp) {
            self.0.insert(tp.topic_id);
        }
    }

    /// Starts as many moves as the brokers have spare capacity for, and forgets the topics that need no more.
    pub(super) fn grow(&mut self, round: &mut BalancingRound<'_>) {
        let image = round.view.image;
        let usable = image.live_brokers().map(|broker| broker.id);
        let brokers = usable
            .filter(|&id| round.view.is_eligible(id) && image.takes_replicas(id))
            .count();
        if brokers < 2 {
            return;
        }
        self.0.retain(|id| {
            image.topics.get(id).is_some_and(|topic| {
                let is_kept = topic.partitions.values().any(|partition| is_short(partition));
                is_kept && grow_topic(round, topic, brokers)
            })
        });
    }
}

fn is_short(partition: &PartitionRegistration) -> bool {
    partition.replicas.len() - partition.removing.len() < DEFAULT_REPLICAS
}

/// Returns whether the topic may still grow.
fn grow_topic(round: &mut BalancingRound<'_>, topic: &Topic, brokers: usize) -> bool {
    if !round.has_spare_capacity() {
        return true;
    }
    let view = round.view;
    let factor_for = |brokers| default_factor(view.image, view.defaults, &topic.name, brokers, brokers);
    let factor = factor_for(brokers);
    let mut short = topic
        .partitions
        .iter()
        .filter(|(_, partition)| partition.replicas.len() < factor)
        .peekable();
    if short.peek().is_some() && !view.image.follows_default_factor(topic) {
        return false;
    }
    for (&index, partition) in short {
        if !round.has_spare_capacity() {
            break;
        }
        if partition.replicas.iter().any(|id| round.leaving.contains(id)) {
            continue;
        }
        let tp = TopicPartition::new(topic.id, index);
        if let Some(mut target) = destinations::with_more_replicas(round, tp, partition, factor) {
            target.truncate(factor_for(target.len()));
            if target.len() > partition.replicas.len() {
                round.reassign(tp, &target, ReplicaMoveReason::ReplicationFactor);
            }
        }
    }
    true
}
