//! The health check for internal topics with too few replicas.

use metadata::configs::SCHEMAS_TOPIC;
use metadata::{ClusterImage, InternalTopicFactors};
use protocol::grpc::v1::{FactorOrigin, HealthLevel, HealthProblem};
use protocol::{CONSUMER_OFFSETS, TRANSACTION_STATE};

use super::problem;

/// The replication factor that is advised whatever is configured, if the cluster has that many brokers.
const ADVISED_FACTOR: usize = 3;

/// Reports internal topics that have fewer replicas than configured or advised, if there are enough brokers for more.
///
/// Only a topic that may have lost its replicas to the order in which nodes started, and that the controller leaves alone
/// because it cannot be sure of that, is a warning.
pub(super) fn problems(image: &ClusterImage, factors: InternalTopicFactors) -> Vec<HealthProblem> {
    let brokers = image
        .brokers
        .keys()
        .filter(|&&id| image.takes_replicas(id))
        .count();
    let topics = image.internal_topic_factors(factors).into_iter();
    let found = topics.filter_map(|(topic, configured)| {
        let name = topic.name.as_str();
        let counts = topic.partitions.values().map(|partition| partition.target().len());
        let factor = counts.min()?;
        let is_possible = |wanted: &usize| (factor + 1..=brokers).contains(wanted);
        let wanted = [configured, ADVISED_FACTOR].into_iter().find(is_possible)?;
        let command = |factor: usize| format!("`ottla topics set-replication-factor {name} {factor}`");
        let (raise, keep) = (command(wanted), command(factor));
        let (level, advice) = match image.factor_origin(topic) {
            FactorOrigin::Operator => (HealthLevel::Ok, format!("Run {raise}.")),
            _ if wanted != configured => (HealthLevel::Ok, format!("Run {raise}.")),
            FactorOrigin::Unspecified => (
                HealthLevel::Warning,
                format!(
                    "It is not raised automatically, because an operator may have chosen its replicas. Run {raise}, or \
                     confirm the present factor with {keep}."
                ),
            ),
            FactorOrigin::Cluster => (
                HealthLevel::Ok,
                "The cluster is raising it. `ottla balance status` shows the moves, or what blocks them.".to_owned(),
            ),
        };
        let sentence = format!(
            "Topic {name} has replication factor {factor}, which leaves {} with fewer than {wanted} copies.",
            contents(name)
        );
        Some(HealthProblem {
            topic: name.to_owned(),
            ..problem(level, "internal-topic-replicas", sentence, advice)
        })
    });
    found.collect()
}

fn contents(topic: &str) -> &'static str {
    match topic {
        CONSUMER_OFFSETS => "group offsets",
        TRANSACTION_STATE => "the state of transactions",
        SCHEMAS_TOPIC => "schemas",
        _ => "audit events",
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use metadata::{AssignmentOrigin, BrokerRegistration, ConfigResource, PartitionRegistration, records};
    use protocol::grpc::v1::MoveReason;
    use protocol::{
        BrokerEpoch, BrokerId, DirectoryId, IncarnationId, LeaderEpoch, PartitionEpoch, PartitionIndex,
        TopicId, TopicName, TopicPartition,
    };

    use super::*;

    /// The finding for an offsets topic with one replica, whose only partition last changed for `reason`.
    fn finding(brokers: i32, configured: u32, reason: MoveReason) -> Option<HealthProblem> {
        let name: TopicName = CONSUMER_OFFSETS.parse().expect("a topic's name");
        let tp = TopicPartition::new(TopicId::random(), PartitionIndex(0));
        let partition = PartitionRegistration {
            replicas: vec![BrokerId(1)],
            directories: vec![DirectoryId::ZERO],
            leader: Some(BrokerId(1)),
            isr: vec![BrokerId(1)],
            elr: Vec::new(),
            leader_epoch: LeaderEpoch(1),
            partition_epoch: PartitionEpoch(1),
            adding: Vec::new(),
            removing: Vec::new(),
        };
        let resource = ConfigResource::Topic(name.clone());
        let made = [
            records::topic_record(tp.topic_id, &name),
            records::partition_record(tp, &partition),
            records::config_record(&resource, "segment.bytes", Some("104857600")),
            records::config_record(&resource, "compression.type", Some("producer")),
        ];
        let mut image = ClusterImage::default().speculate(&made).expect("fits");
        let origin = AssignmentOrigin {
            reason,
            pinned: Vec::new(),
            named_while_drained: Vec::new(),
            factor: FactorOrigin::Unspecified,
        };
        image.assignment_origins.insert(tp, origin);
        for id in (1..=brokers).map(BrokerId) {
            let broker = BrokerRegistration {
                id,
                epoch: BrokerEpoch(1),
                incarnation: IncarnationId::random(),
                endpoints: Vec::new(),
                internal_address: String::new(),
                rack: None,
                log_dirs: Vec::new(),
                fenced: false,
                in_controlled_shutdown: false,
                version: String::new(),
            };
            image.brokers.insert(id, Arc::new(broker));
        }
        let factors = InternalTopicFactors {
            offsets: configured,
            transactions: configured,
        };
        problems(&image, factors).pop()
    }

    #[test]
    fn a_cluster_that_is_too_small_for_the_factor_has_no_finding() {
        for brokers in [1, 2] {
            assert_eq!(finding(brokers, 3, MoveReason::Drain), None);
        }
    }

    #[test]
    fn only_a_shortfall_of_unknown_origin_is_a_warning() {
        let command = "`ottla topics set-replication-factor __consumer_offsets 3`";
        for (configured, reason, expected, advice) in [
            (3, MoveReason::Drain, HealthLevel::Warning, command),
            (1, MoveReason::Drain, HealthLevel::Ok, command),
            (3, MoveReason::Operator, HealthLevel::Ok, command),
            (3, MoveReason::Created, HealthLevel::Ok, "is raising it"),
        ] {
            let found = finding(3, configured, reason).expect("a finding");
            assert_eq!(found.level(), expected, "{found:?}");
            assert!(found.advice.contains(advice), "{found:?}");
        }
    }
}
