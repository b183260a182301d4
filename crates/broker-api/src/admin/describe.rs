//! Builds the admin API's descriptions of the cluster and its topics.

use std::collections::HashMap;

use metadata::{BrokerRegistration, ClusterImage, Topic};
use protocol::{
    BrokerId, ErrorCode, TopicName,
    grpc::v1::{
        BrokerNode, ControllerNode, DescribeClusterResponse, DescribeQuorumReply, KafkaError,
        ListTopicsResponse, MirrorLinkDescription, MirrorTopicState, PartitionDescription, TopicDescription,
        TopicSummary,
    },
};
use security::acl::Operation;

use broker::monitoring::stats::TopicStatsByName;
use broker::service::{AuthorizedMetadataView, ForwardingPolicy};

/// The time without contact after which a controller counts as unreachable. It gets several heartbeats per second.
const UNREACHABLE_AFTER_MS: i64 = 3_000;
const UNKNOWN_MIRROR_STATE: &str = "mirror";

pub(super) fn controllers(quorum: &DescribeQuorumReply) -> Vec<ControllerNode> {
    let voters = super::quorum::describe(quorum).voters.into_iter();
    let controllers = voters.map(|voter| ControllerNode {
        node_id: voter.node_id,
        active: voter.node_id == quorum.leader_id,
        log_end_offset: voter.log_end_offset,
        lag: voter.lag,
        unreachable: voter.node_id != quorum.leader_id
            && voter.last_seen_ago_ms.is_none_or(|ms| ms > UNREACHABLE_AFTER_MS),
        address: voter.address,
    });
    controllers.collect()
}

pub(super) fn cluster(image: &ClusterImage, quorum: &DescribeQuorumReply) -> DescribeClusterResponse {
    DescribeClusterResponse {
        cluster_id: image
            .cluster_id
            .as_ref()
            .map_or_else(String::new, ToString::to_string),
        active_controller: quorum.leader_id,
        controller_epoch: quorum.leader_epoch,
        metadata_committed_offset: quorum.committed_offset,
        controllers: controllers(quorum),
        brokers: brokers(image),
    }
}

pub(super) fn brokers(image: &ClusterImage) -> Vec<BrokerNode> {
    let mut leaders: HashMap<BrokerId, i32> = HashMap::new();
    for partition in image.topics.values().flat_map(|topic| topic.partitions.values()) {
        if let Some(leader) = partition.leader {
            *leaders.entry(leader).or_default() += 1;
        }
    }
    image
        .brokers
        .values()
        .map(|broker| BrokerNode {
            leaders: leaders.get(&broker.id).copied().unwrap_or_default(),
            replicas: image
                .partitions_by_broker
                .get(&broker.id)
                .map_or(0, |held| held.len() as i32),
            ..node(broker)
        })
        .collect()
}

fn node(broker: &BrokerRegistration) -> BrokerNode {
    // Scripts and the console take these as the addresses for clients, which often cannot reach the inter-broker listener.
    let is_listed = |endpoint: &&metadata::Endpoint| {
        let address = transport::HostPort::new(endpoint.host.as_str(), endpoint.port);
        broker.endpoints.len() == 1 || address.to_string() != broker.internal_address
    };
    let listeners = broker.endpoints.iter().filter(is_listed).map(|endpoint| {
        (
            endpoint.listener.clone(),
            format!("{}:{}", endpoint.host, endpoint.port),
        )
    });
    BrokerNode {
        broker_id: broker.id.get(),
        listeners: listeners.collect(),
        rack: broker.rack.clone().unwrap_or_default(),
        fenced: broker.fenced,
        in_controlled_shutdown: broker.in_controlled_shutdown,
        broker_epoch: broker.epoch.get(),
        version: broker.version.clone(),
        leaders: 0,
        replicas: 0,
    }
}

/// The topics that the caller may describe, sorted by name.
pub(super) fn topics(view: &AuthorizedMetadataView, include_internal: bool) -> ListTopicsResponse {
    let mut seen: Vec<_> = view
        .topics()
        .filter(|topic| include_internal || !view.is_internal(topic))
        .collect();
    seen.sort_by(|one, other| one.name.cmp(&other.name));
    let topics = seen.into_iter().map(|topic| {
        let count = |test: fn(&metadata::PartitionRegistration) -> bool| {
            topic
                .partitions
                .values()
                .filter(|partition| test(partition))
                .count() as i32
        };
        TopicSummary {
            name: topic.name.to_string(),
            topic_id: topic.id.to_string(),
            partitions: topic.partitions.len() as i32,
            replication_factor: topic
                .partitions
                .values()
                .map(|partition| partition.replication_factor())
                .max()
                .unwrap_or(0) as i32,
            has_default_replication_factor: view.follows_default_factor(topic),
            under_replicated: count(|partition| {
                let original = partition.original();
                original.iter().any(|id| !partition.isr.contains(id))
            }),
            offline: count(|partition| partition.leader.is_none()),
            figures: None,
            mirror_state: if view.is_mirror(topic) {
                UNKNOWN_MIRROR_STATE
            } else {
                ""
            }
            .to_owned(),
        }
    });
    ListTopicsResponse {
        topics: topics.collect(),
        unavailable: Vec::new(),
    }
}

/// Adds each topic's statistics to a topic list. If another broker forwarded the request, only topics with a partition
/// led by this broker are kept, because that broker sums the results of all leaders.
pub(super) fn add_stats(
    listed: &mut ListTopicsResponse,
    known: &TopicStatsByName,
    forwarding: ForwardingPolicy,
) {
    for topic in &mut listed.topics {
        topic.figures = known.topics.get(&topic.name).copied();
        if forwarding == ForwardingPolicy::Cluster {
            topic.figures.get_or_insert_default();
        }
    }
    listed.topics.retain(|topic| topic.figures.is_some());
    listed.unavailable.clone_from(&known.unavailable);
}

/// Gives each mirror in a topic list the state that its link reports.
pub(super) fn add_mirror_states(listed: &mut ListTopicsResponse, links: &[MirrorLinkDescription]) {
    let mut states = HashMap::new();
    for link in links {
        for topic in &link.topics {
            let state = match topic.state() {
                MirrorTopicState::Promoted => "",
                _ if link.state == "paused" => "paused",
                _ if topic
                    .partitions
                    .iter()
                    .any(|partition| !partition.problem.is_empty()) =>
                {
                    "stalled"
                }
                MirrorTopicState::Promoting | MirrorTopicState::FailingOver => "promoting",
                MirrorTopicState::Mirroring if topic.lag.is_none() => UNKNOWN_MIRROR_STATE,
                MirrorTopicState::Mirroring => "mirroring",
            };
            states.insert(&topic.topic_id, state);
        }
    }
    for topic in &mut listed.topics {
        if let Some(&state) = states.get(&topic.topic_id) {
            state.clone_into(&mut topic.mirror_state);
        }
    }
}

pub(super) fn named_topic(view: &AuthorizedMetadataView, name: String) -> TopicDescription {
    let error = match TopicName::new(&name) {
        Err(error) => (ErrorCode::InvalidTopicException, error.to_string()),
        Ok(_) => match view.topic_named(&name, Operation::Describe) {
            Ok(found) => return topic(view, &found),
            Err(error @ ErrorCode::TopicAuthorizationFailed) => (error, view.denial()),
            Err(error) => (error, "the topic does not exist".to_owned()),
        },
    };
    let error = Some(KafkaError {
        code: error.0.code().into(),
        message: error.1,
    });
    TopicDescription {
        name,
        error,
        ..TopicDescription::default()
    }
}

pub(super) fn topic(view: &AuthorizedMetadataView, topic: &Topic) -> TopicDescription {
    let ids = |ids: &[BrokerId]| ids.iter().map(|id| id.get()).collect();
    let partitions = topic
        .partitions
        .iter()
        .map(|(index, partition)| PartitionDescription {
            partition: index.get(),
            leader: partition.leader.map_or(-1, BrokerId::get),
            leader_epoch: partition.leader_epoch.get(),
            replicas: ids(&partition.replicas),
            isr: ids(&partition.isr),
            elr: ids(&partition.elr),
            partition_epoch: partition.partition_epoch.get(),
            adding_replicas: ids(&partition.adding),
            removing_replicas: ids(&partition.removing),
            min_insync_replicas: view.min_insync_replicas(topic, partition) as i32,
        });
    let configs = view.configs_of(topic);
    let [key_schema, value_schema] = view.protobuf_schemas(topic.name.as_str());
    TopicDescription {
        key_schema,
        value_schema,
        audit_enabled: view.audit_enabled(topic),
        cannot_empty: String::new(),
        name: topic.name.to_string(),
        topic_id: topic.id.to_string(),
        error: None,
        partitions: partitions.collect(),
        configs: configs
            .into_iter()
            .flatten()
            .filter(|(key, _)| !metadata::configs::is_bookkeeping_key(key))
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect(),
    }
}
