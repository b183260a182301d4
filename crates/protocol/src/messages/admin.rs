//! Version negotiation and administration. The ApiVersions response is not declared, because version 5 did not change it.

use super::declare::message;

message! {
    mod api_versions_request: Request of ApiVersions, versions 0..=5, flexible from 3;

    struct ApiVersionsRequest {
        client_software_name: StrBytes [3..],
        client_software_version: StrBytes [3..],
        cluster_id: Option<StrBytes> [5..],
        node_id: i32 [5..] = -1,
    }
}

message! {
    mod write_txn_markers_request: Request of WriteTxnMarkers, versions 1..=2, flexible from 1;

    struct WriteTxnMarkersRequest {
        markers: Vec<WritableTxnMarker>,
    }

    struct WritableTxnMarker {
        producer_id: i64,
        producer_epoch: i16,
        transaction_result: bool,
        topics: Vec<WritableTxnMarkerTopic>,
        coordinator_epoch: i32,
        transaction_version: i8 [2..],
    }

    struct WritableTxnMarkerTopic {
        name: StrBytes,
        partition_indexes: Vec<i32>,
    }
}

message! {
    mod write_txn_markers_response: Response of WriteTxnMarkers, versions 1..=2, flexible from 1;

    struct WriteTxnMarkersResponse {
        markers: Vec<WritableTxnMarkerResult>,
    }

    struct WritableTxnMarkerResult {
        producer_id: i64,
        topics: Vec<WritableTxnMarkerTopicResult>,
    }

    struct WritableTxnMarkerTopicResult {
        name: StrBytes,
        partitions: Vec<WritableTxnMarkerPartitionResult>,
    }

    struct WritableTxnMarkerPartitionResult {
        partition_index: i32,
        error_code: i16,
    }
}

message! {
    mod describe_log_dirs_request: Request of DescribeLogDirs, versions 1..=5, flexible from 2;

    struct DescribeLogDirsRequest {
        topics: Option<Vec<DescribableLogDirTopic>> = Some(Vec::new()),
    }

    struct DescribableLogDirTopic {
        topic: StrBytes,
        partitions: Vec<i32>,
    }
}

message! {
    mod describe_log_dirs_response: Response of DescribeLogDirs, versions 1..=5, flexible from 2;

    struct DescribeLogDirsResponse {
        throttle_time_ms: i32,
        error_code: i16 [3..],
        results: Vec<DescribeLogDirsResult>,
    }

    struct DescribeLogDirsResult {
        error_code: i16,
        log_dir: StrBytes,
        topics: Vec<DescribeLogDirsTopic>,
        total_bytes: i64 [4..] = -1,
        usable_bytes: i64 [4..] = -1,
        is_cordoned: bool [5..],
    }

    struct DescribeLogDirsTopic {
        name: StrBytes,
        partitions: Vec<DescribeLogDirsPartition>,
    }

    struct DescribeLogDirsPartition {
        partition_index: i32,
        partition_size: i64,
        offset_lag: i64,
        is_future_key: bool,
    }
}

message! {
    mod delete_groups_request: Request of DeleteGroups, versions 0..=3, flexible from 2;

    struct DeleteGroupsRequest {
        groups_names: Vec<StrBytes>,
    }
}

message! {
    mod delete_groups_response: Response of DeleteGroups, versions 0..=3, flexible from 2;

    struct DeleteGroupsResponse {
        throttle_time_ms: i32,
        results: Vec<DeletableGroupResult>,
    }

    struct DeletableGroupResult {
        group_id: StrBytes,
        error_code: i16,
        error_message: Option<StrBytes> [3..],
    }
}

message! {
    mod add_raft_voter_request: Request of AddRaftVoter, versions 0..=1, flexible from 0;

    struct AddRaftVoterRequest {
        cluster_id: Option<StrBytes> = Some(StrBytes::new()),
        timeout_ms: i32,
        voter_id: i32,
        voter_directory_id: Uuid,
        listeners: Vec<Listener>,
        ack_when_committed: bool [1..] = true,
    }

    struct Listener {
        name: StrBytes,
        host: StrBytes,
        port: u16,
    }
}

message! {
    mod add_raft_voter_response: Response of AddRaftVoter, versions 0..=1, flexible from 0;

    struct AddRaftVoterResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes> = Some(StrBytes::new()),
    }
}

message! {
    mod unregister_controller_request: Request of UnregisterController, versions 0..=0, flexible from 0;

    struct UnregisterControllerRequest {
        controller_id: i32,
    }
}

message! {
    mod unregister_controller_response: Response of UnregisterController, versions 0..=0, flexible from 0;

    struct UnregisterControllerResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes> = Some(StrBytes::new()),
    }
}
