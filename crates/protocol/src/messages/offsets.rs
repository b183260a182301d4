//! Listing, committing and fetching offsets. Commits and fetches are declared only in the versions that use topic ids.
//! Their older versions use the types of `kafka-protocol`, as the coordinator does.

use super::declare::message;

message! {
    mod list_offsets_request: Request of ListOffsets, versions 1..=11, flexible from 6;

    struct ListOffsetsRequest {
        replica_id: i32,
        isolation_level: i8 [2..],
        topics: Vec<ListOffsetsTopic>,
        timeout_ms: i32 [10..],
    }

    struct ListOffsetsTopic {
        name: StrBytes,
        partitions: Vec<ListOffsetsPartition>,
    }

    struct ListOffsetsPartition {
        partition_index: i32,
        current_leader_epoch: i32 [4..] = -1,
        timestamp: i64,
    }
}

message! {
    mod list_offsets_response: Response of ListOffsets, versions 1..=11, flexible from 6;

    struct ListOffsetsResponse {
        throttle_time_ms: i32 [2..],
        topics: Vec<ListOffsetsTopicResponse>,
    }

    struct ListOffsetsTopicResponse {
        name: StrBytes,
        partitions: Vec<ListOffsetsPartitionResponse>,
    }

    struct ListOffsetsPartitionResponse {
        partition_index: i32,
        error_code: i16,
        timestamp: i64 = -1,
        offset: i64 = -1,
        leader_epoch: i32 [4..] = -1,
    }
}

message! {
    mod offset_commit_request: Request of OffsetCommit, versions 10..=10, flexible from 8;

    struct OffsetCommitRequest {
        group_id: StrBytes,
        generation_id_or_member_epoch: i32 = -1,
        member_id: StrBytes,
        group_instance_id: Option<StrBytes>,
        topics: Vec<OffsetCommitRequestTopic>,
    }

    struct OffsetCommitRequestTopic {
        topic_id: Uuid,
        partitions: Vec<OffsetCommitRequestPartition>,
    }

    struct OffsetCommitRequestPartition {
        partition_index: i32,
        committed_offset: i64,
        committed_leader_epoch: i32 = -1,
        committed_metadata: Option<StrBytes> = Some(StrBytes::new()),
    }
}

message! {
    mod offset_commit_response: Response of OffsetCommit, versions 10..=10, flexible from 8;

    struct OffsetCommitResponse {
        throttle_time_ms: i32,
        topics: Vec<OffsetCommitResponseTopic>,
    }

    struct OffsetCommitResponseTopic {
        topic_id: Uuid,
        partitions: Vec<OffsetCommitResponsePartition>,
    }

    struct OffsetCommitResponsePartition {
        partition_index: i32,
        error_code: i16,
    }
}

message! {
    mod offset_fetch_request: Request of OffsetFetch, versions 10..=10, flexible from 6;

    struct OffsetFetchRequest {
        groups: Vec<OffsetFetchRequestGroup>,
        require_stable: bool,
    }

    struct OffsetFetchRequestGroup {
        group_id: StrBytes,
        member_id: Option<StrBytes>,
        member_epoch: i32 = -1,
        topics: Option<Vec<OffsetFetchRequestTopics>> = Some(Vec::new()),
    }

    struct OffsetFetchRequestTopics {
        topic_id: Uuid,
        partition_indexes: Vec<i32>,
    }
}

message! {
    mod offset_fetch_response: Response of OffsetFetch, versions 10..=10, flexible from 6;

    struct OffsetFetchResponse {
        throttle_time_ms: i32,
        groups: Vec<OffsetFetchResponseGroup>,
    }

    struct OffsetFetchResponseGroup {
        group_id: StrBytes,
        topics: Vec<OffsetFetchResponseTopics>,
        error_code: i16,
    }

    struct OffsetFetchResponseTopics {
        topic_id: Uuid,
        partitions: Vec<OffsetFetchResponsePartitions>,
    }

    struct OffsetFetchResponsePartitions {
        partition_index: i32,
        committed_offset: i64,
        committed_leader_epoch: i32 = -1,
        metadata: Option<StrBytes> = Some(StrBytes::new()),
        error_code: i16,
    }
}

message! {
    mod txn_offset_commit_request: Request of TxnOffsetCommit, versions 6..=6, flexible from 3;

    struct TxnOffsetCommitRequest {
        transactional_id: StrBytes,
        group_id: StrBytes,
        producer_id: i64,
        producer_epoch: i16,
        generation_id_or_member_epoch: i32 = -1,
        member_id: StrBytes,
        group_instance_id: Option<StrBytes>,
        topics: Vec<TxnOffsetCommitRequestTopic>,
    }

    struct TxnOffsetCommitRequestTopic {
        topic_id: Uuid,
        partitions: Vec<TxnOffsetCommitRequestPartition>,
    }

    struct TxnOffsetCommitRequestPartition {
        partition_index: i32,
        committed_offset: i64,
        committed_leader_epoch: i32 = -1,
        committed_metadata: Option<StrBytes> = Some(StrBytes::new()),
    }
}

message! {
    mod txn_offset_commit_response: Response of TxnOffsetCommit, versions 6..=6, flexible from 3;

    struct TxnOffsetCommitResponse {
        throttle_time_ms: i32,
        topics: Vec<TxnOffsetCommitResponseTopic>,
    }

    struct TxnOffsetCommitResponseTopic {
        topic_id: Uuid,
        partitions: Vec<TxnOffsetCommitResponsePartition>,
    }

    struct TxnOffsetCommitResponsePartition {
        partition_index: i32,
        error_code: i16,
    }
}
