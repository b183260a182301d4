//! Constructors for common responses, mostly errors.

use kafka_protocol::{
    messages::{
        self, ConsumerGroupHeartbeatResponse, HeartbeatResponse, JoinGroupResponse, LeaveGroupResponse,
        OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteResponse, SyncGroupResponse,
        TxnOffsetCommitRequest, TxnOffsetCommitResponse,
        consumer_group_describe_response::DescribedGroup as DescribedConsumerGroup,
        delete_groups_response::DeletableGroupResult,
        describe_groups_response::DescribedGroup,
        offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic},
        offset_fetch_request::OffsetFetchRequestGroup,
        offset_fetch_response::OffsetFetchResponseGroup,
        txn_offset_commit_response::{TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic},
    },
    protocol::StrBytes,
};
use protocol::ErrorCode;

use super::request::GroupReply;

/// The state that is reported for a group that does not exist.
pub(super) const DEAD: &str = "Dead";

/// The first JoinGroup version whose response may have a null protocol name.
const JOIN_PROTOCOL_NULLABLE: i16 = 7;

/// Builds a JoinGroup error response.
pub(super) fn join_error(api_version: i16, member_id: StrBytes, error: ErrorCode) -> GroupReply {
    GroupReply::Join(
        JoinGroupResponse::default()
            .with_error_code(error.code())
            .with_generation_id(-1)
            .with_protocol_type(None)
            .with_protocol_name((api_version < JOIN_PROTOCOL_NULLABLE).then(StrBytes::new))
            .with_leader(StrBytes::new())
            .with_member_id(member_id),
    )
}

/// Builds a SyncGroup error response.
pub(super) fn sync_error(error: ErrorCode) -> GroupReply {
    GroupReply::Sync(
        SyncGroupResponse::default()
            .with_error_code(error.code())
            .with_protocol_type(None)
            .with_protocol_name(None),
    )
}

/// Builds a Heartbeat response.
pub(super) fn heartbeat(error: ErrorCode) -> GroupReply {
    GroupReply::Heartbeat(HeartbeatResponse::default().with_error_code(error.code()))
}

/// Builds a ConsumerGroupHeartbeat error response with an optional message.
pub(super) fn consumer_heartbeat_error(error: ErrorCode, why: Option<String>) -> GroupReply {
    GroupReply::ConsumerHeartbeat(
        ConsumerGroupHeartbeatResponse::default()
            .with_error_code(error.code())
            .with_error_message(why.map(StrBytes::from_string)),
    )
}

/// Builds one group's ConsumerGroupDescribe error with an optional message.
pub(super) fn describe_consumer_error(
    group: &messages::GroupId,
    error: ErrorCode,
    why: Option<String>,
) -> GroupReply {
    GroupReply::DescribeConsumer(
        DescribedConsumerGroup::default()
            .with_group_id(group.clone())
            .with_error_code(error.code())
            .with_error_message(why.map(StrBytes::from_string)),
    )
}

/// Builds a LeaveGroup response with a top-level error.
pub(super) fn leave_error(error: ErrorCode) -> GroupReply {
    GroupReply::Leave(LeaveGroupResponse::default().with_error_code(error.code()))
}

/// Builds an OffsetCommit error response. The response has no top-level error, so every partition gets the error.
pub(super) fn commit_error(body: &OffsetCommitRequest, error: ErrorCode) -> GroupReply {
    let topics = body.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            OffsetCommitResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(error.code())
        });
        OffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_topic_id(topic.topic_id)
            .with_partitions(partitions.collect())
    });
    GroupReply::CommitOffsets(OffsetCommitResponse::default().with_topics(topics.collect()))
}

/// Builds a TxnOffsetCommit error response. The response has no top-level error, so every partition gets the error.
pub(super) fn transactional_commit_error(body: &TxnOffsetCommitRequest, error: ErrorCode) -> GroupReply {
    let topics = body.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            TxnOffsetCommitResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(error.code())
        });
        TxnOffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    GroupReply::CommitInTransaction(TxnOffsetCommitResponse::default().with_topics(topics.collect()))
}

/// Builds one group's OffsetFetch error.
pub(super) fn fetch_error(group: &OffsetFetchRequestGroup, error: ErrorCode) -> GroupReply {
    GroupReply::FetchOffsets(
        OffsetFetchResponseGroup::default()
            .with_group_id(group.group_id.clone())
            .with_error_code(error.code()),
    )
}

/// Builds an OffsetDelete error response.
pub(super) fn delete_offsets_error(error: ErrorCode) -> GroupReply {
    GroupReply::DeleteOffsets(OffsetDeleteResponse::default().with_error_code(error.code()))
}

/// Builds one group's DescribeGroups error.
pub(super) fn describe_error(group: &messages::GroupId, error: ErrorCode) -> GroupReply {
    GroupReply::Describe(
        DescribedGroup::default()
            .with_group_id(group.clone())
            .with_error_code(error.code()),
    )
}

/// Builds one group's DeleteGroups result.
pub(super) fn delete(group: &messages::GroupId, error: ErrorCode) -> GroupReply {
    GroupReply::Delete(
        DeletableGroupResult::default()
            .with_group_id(group.clone())
            .with_error_code(error.code()),
    )
}
