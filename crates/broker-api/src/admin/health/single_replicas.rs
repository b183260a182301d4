//! The health check for topics with one replica, in a cluster that could hold more.

use std::collections::{BTreeMap, BTreeSet};

use metadata::configs::default_replication::{DEFAULT_REPLICAS, is_user_topic};
use metadata::{ClusterImage, Topic};
use protocol::TopicPartition;
use protocol::features::SAFE_DEFAULTS;
use protocol::grpc::v1::{FactorOrigin, HealthLevel, HealthProblem};

use super::{argument, named, problem};

/// Reports such topics, grouped by who chose their replication factor. It is a warning only if nobody may have, and the
/// cluster does not raise it either.
pub(super) fn problems(image: &ClusterImage) -> Vec<HealthProblem> {
    let possible = image.brokers_for_replicas().min(DEFAULT_REPLICAS);
    let mut by_origin: BTreeMap<_, BTreeSet<&str>> = BTreeMap::new();
    for topic in image
        .topics
        .values()
        .filter(|topic| possible > 1 && is_user_topic(&topic.name))
    {
        if let Some(origin) = origin_of_single_replica(image, topic) {
            by_origin.entry(origin).or_default().insert(topic.name.as_str());
        }
    }
    let found = by_origin.into_iter().map(|(origin, topics)| {
        let only = topics.first().filter(|_| topics.len() == 1);
        let name = only.map_or_else(|| "TOPIC".to_owned(), |name| argument(name));
        let command = |factor: usize| format!("`ottla topics set-replication-factor {name} {factor}`");
        let (raise, keep) = (command(possible), command(1));
        let (level, advice) = match origin {
            FactorOrigin::Cluster => (
                HealthLevel::Ok,
                format!(
                    "The cluster adds replicas while ottla.balance.enable is true, once more brokers are up than \
                     min.insync.replicas. `ottla balance status` shows what else blocks that. To add them now, run {raise}."
                ),
            ),
            // Before the upgrade is complete, a warning would block it.
            FactorOrigin::Unspecified if image.metadata_version() >= SAFE_DEFAULTS => (
                HealthLevel::Warning,
                format!("Run {raise}, or confirm the present factor with {keep}."),
            ),
            FactorOrigin::Unspecified | FactorOrigin::Operator => (HealthLevel::Ok, format!("Run {raise}.")),
        };
        let sentence = format!(
            "There is only one replica of {}, so the loss of one disk loses records.",
            named("topic", &topics)
        );
        HealthProblem {
            topic: only.map_or_default(|&name| name.to_owned()),
            ..problem(level, "single-replica", sentence, advice)
        }
    });
    found.collect()
}

/// Who chose the factor of the topic's first partition with one replica, if it has such a partition.
fn origin_of_single_replica(image: &ClusterImage, topic: &Topic) -> Option<FactorOrigin> {
    let mut partitions = topic.partitions.iter();
    let (&index, _) =
        partitions.find(|(_, partition)| partition.replicas.len() - partition.removing.len() == 1)?;
    Some(
        match image.partition_factor_origin(TopicPartition::new(topic.id, index)) {
            FactorOrigin::Cluster if !image.follows_default_factor(topic) => FactorOrigin::Operator,
            origin => origin,
        },
    )
}
