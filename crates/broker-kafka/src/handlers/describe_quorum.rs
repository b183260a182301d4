//! DescribeQuorum (key 55), versions 0–2: the controllers and their metadata log end offsets, from the active
//! controller.

use std::time::Duration;

use kafka_protocol::{
    messages::{
        ApiKey, BrokerId as WireBrokerId, DescribeQuorumRequest, DescribeQuorumResponse,
        describe_quorum_response::{Listener, Node, PartitionData, ReplicaState, TopicData},
    },
    protocol::StrBytes,
};
use protocol::{
    DirectoryId, ErrorCode,
    grpc::v1::{DescribeQuorumReply, QuorumMember},
};
use tokio::time::Instant;

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, admin, cluster_view};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::DescribeQuorum, 0, 2, |request, body| {
    run(request, body, handle)
});

/// Kafka's name for the metadata log, which has one partition.
const METADATA_TOPIC: &str = "__cluster_metadata";

/// The timeout for the controller call. The request has no timeout field, and clients wait 30 seconds by default
/// (`request.timeout.ms`).
const TIMEOUT: Duration = Duration::from_secs(20);

async fn handle(request: RequestContext, message: DescribeQuorumRequest) -> DescribeQuorumResponse {
    let deadline = Instant::now() + TIMEOUT;
    match request.service.describe_quorum(deadline).await {
        Ok(quorum) => response(
            request.version,
            message,
            &quorum,
            request.service.controller_listener(),
        ),
        Err(error) => {
            let (code, text) = admin::failure(&error);
            let response = DescribeQuorumResponse::default().with_error_code(code);
            if request.version >= 2 {
                response.with_error_message(text)
            } else {
                response
            }
        }
    }
}

fn response(
    version: i16,
    message: DescribeQuorumRequest,
    quorum: &DescribeQuorumReply,
    listener: &str,
) -> DescribeQuorumResponse {
    let topics = message.topics.into_iter().map(|topic| {
        let is_metadata = topic.topic_name.as_str() == METADATA_TOPIC;
        let partitions = topic.partitions.iter().map(|partition| {
            if is_metadata && partition.partition_index == 0 {
                return log(version, quorum);
            }
            PartitionData::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(ErrorCode::UnknownTopicOrPartition.code())
        });
        let partitions = partitions.collect();
        TopicData::default()
            .with_topic_name(topic.topic_name)
            .with_partitions(partitions)
    });
    let response = DescribeQuorumResponse::default().with_topics(topics.collect());
    if version >= 2 {
        response.with_nodes(
            quorum
                .voters
                .iter()
                .filter_map(|voter| node(voter, listener))
                .collect(),
        )
    } else {
        response
    }
}

fn log(version: i16, quorum: &DescribeQuorumReply) -> PartitionData {
    let states = |members: &[QuorumMember]| {
        members
            .iter()
            .map(|member| state(version, quorum, member))
            .collect()
    };
    PartitionData::default()
        .with_leader_id(WireBrokerId(quorum.leader_id))
        .with_leader_epoch(quorum.leader_epoch)
        .with_high_watermark(quorum.committed_offset + 1)
        .with_current_voters(states(&quorum.voters))
        .with_observers(states(&quorum.observers))
}

fn state(version: i16, quorum: &DescribeQuorumReply, member: &QuorumMember) -> ReplicaState {
    let has_all = member.log_end_offset >= quorum.log_end_offset;
    let mut state = ReplicaState::default()
        .with_replica_id(WireBrokerId(member.node_id))
        .with_log_end_offset(member.log_end_offset);
    if version >= 1 {
        state = state
            .with_last_fetch_timestamp(member.last_seen_ms)
            .with_last_caught_up_timestamp(if has_all {
                member.last_seen_ms
            } else {
                member
                    .last_caught_up_ms
                    .map_or(-1, |time| time.min(member.last_seen_ms))
            });
    }
    match DirectoryId::from_slice(&member.directory_id) {
        Some(directory) if version >= 2 => state.with_replica_directory_id(directory.0),
        _ => state,
    }
}

/// A controller's endpoint, or `None` if its address cannot be parsed.
fn node(member: &QuorumMember, listener: &str) -> Option<Node> {
    let (host, port) = cluster_view::split_address(&member.address)?;
    let listener = Listener::default()
        .with_name(StrBytes::from_string(listener.to_owned()))
        .with_host(StrBytes::from_string(host))
        .with_port(port);
    let node = Node::default().with_node_id(WireBrokerId(member.node_id));
    Some(node.with_listeners(vec![listener]))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::{
        TopicName,
        describe_quorum_request::{PartitionData as Asked, TopicData as AskedTopic},
    };

    use super::*;

    #[test]
    fn only_the_metadata_log_is_described() {
        let member = |node_id, log_end_offset| QuorumMember {
            node_id,
            directory_id: DirectoryId::ZERO.to_vec().into(),
            address: format!("[::1]:{}", 19000 + node_id),
            log_end_offset,
            last_seen_ms: 77,
            last_caught_up_ms: Some(50),
        };
        let quorum = DescribeQuorumReply {
            header: None,
            leader_id: 101,
            leader_epoch: 3,
            log_end_offset: 9,
            committed_offset: 8,
            voters: vec![member(101, 9), member(102, 7)],
            observers: Vec::new(),
            duplicate_brokers: Vec::new(),
        };
        let requested = |name: &'static str, indexes: &[i32]| {
            let partitions = indexes
                .iter()
                .map(|&index| Asked::default().with_partition_index(index));
            AskedTopic::default()
                .with_topic_name(TopicName(StrBytes::from_static_str(name)))
                .with_partitions(partitions.collect())
        };
        let message = DescribeQuorumRequest::default()
            .with_topics(vec![requested(METADATA_TOPIC, &[0, 1]), requested("t", &[0])]);
        let told = response(2, message.clone(), &quorum, "CONTROLLER");
        let codes: Vec<_> = told
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .map(|partition| partition.error_code)
            .collect();
        assert_eq!(codes, [0, 3, 3]);
        let log = &told.topics[0].partitions[0];
        assert_eq!(
            (log.leader_id.0, log.leader_epoch, log.high_watermark),
            (101, 3, 9)
        );
        let caught_up: Vec<_> = log
            .current_voters
            .iter()
            .map(|voter| voter.last_caught_up_timestamp)
            .collect();
        assert_eq!(caught_up, [77, 50]);
        assert_eq!(told.nodes[1].listeners[0].host.as_str(), "::1");
        assert_eq!(told.nodes[1].listeners[0].port, 19102);
        assert!(response(0, message, &quorum, "CONTROLLER").nodes.is_empty());
    }
}
