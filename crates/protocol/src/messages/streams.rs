//! Streams groups (KIP-1071) and their topology descriptions (KIP-1331).

use super::declare::message;

message! {
    mod streams_group_heartbeat_request: Request of StreamsGroupHeartbeat, versions 0..=1, flexible from 0;

    struct StreamsGroupHeartbeatRequest {
        group_id: StrBytes,
        member_id: StrBytes,
        member_epoch: i32,
        endpoint_information_epoch: i32,
        instance_id: Option<StrBytes>,
        rack_id: Option<StrBytes>,
        rebalance_timeout_ms: i32 = -1,
        topology: Option<Topology>,
        active_tasks: Option<Vec<TaskIds>>,
        standby_tasks: Option<Vec<TaskIds>>,
        warmup_tasks: Option<Vec<TaskIds>>,
        process_id: Option<StrBytes>,
        user_endpoint: Option<Endpoint>,
        client_tags: Option<Vec<KeyValue>>,
        task_offsets: Option<Vec<TaskOffset>>,
        task_end_offsets: Option<Vec<TaskOffset>>,
        shutdown_application: bool,
    }

    struct Topology {
        epoch: i32,
        subtopologies: Vec<Subtopology>,
    }

    struct Subtopology {
        subtopology_id: StrBytes,
        source_topics: Vec<StrBytes>,
        source_topic_regex: Vec<StrBytes>,
        state_changelog_topics: Vec<TopicInfo>,
        repartition_sink_topics: Vec<StrBytes>,
        repartition_source_topics: Vec<TopicInfo>,
        copartition_groups: Vec<CopartitionGroup>,
    }

    struct CopartitionGroup {
        source_topics: Vec<i16>,
        source_topic_regex: Vec<i16>,
        repartition_source_topics: Vec<i16>,
    }

    struct KeyValue {
        key: StrBytes,
        value: StrBytes,
    }

    struct TopicInfo {
        name: StrBytes,
        partitions: i32,
        replication_factor: i16,
        topic_configs: Vec<KeyValue>,
    }

    struct Endpoint {
        host: StrBytes,
        port: u16,
    }

    struct TaskOffset {
        subtopology_id: StrBytes,
        partition: i32,
        offset: i64,
    }

    struct TaskIds {
        subtopology_id: StrBytes,
        partitions: Vec<i32>,
    }
}

message! {
    mod streams_group_heartbeat_response: Response of StreamsGroupHeartbeat, versions 0..=1, flexible from 0;

    struct StreamsGroupHeartbeatResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        member_id: StrBytes,
        member_epoch: i32,
        heartbeat_interval_ms: i32,
        acceptable_recovery_lag_legacy: i32 [0..=0],
        task_offset_interval_ms: i32,
        acceptable_recovery_lag: i64 [1..] = -1,
        status: Option<Vec<Status>> = Some(Vec::new()),
        active_tasks: Option<Vec<TaskIds>>,
        standby_tasks: Option<Vec<TaskIds>>,
        warmup_tasks: Option<Vec<TaskIds>>,
        topology_description_required: bool [1..],
        endpoint_information_epoch: i32,
        partitions_by_user_endpoint: Option<Vec<EndpointToPartitions>>,
    }

    struct EndpointToPartitions {
        user_endpoint: Endpoint,
        active_partitions: Vec<TopicPartition>,
        standby_partitions: Vec<TopicPartition>,
    }

    struct Status {
        status_code: i8,
        status_detail: StrBytes,
    }

    struct TopicPartition {
        topic: StrBytes,
        partitions: Vec<i32>,
    }

    struct TaskIds {
        subtopology_id: StrBytes,
        partitions: Vec<i32>,
    }

    struct Endpoint {
        host: StrBytes,
        port: u16,
    }
}

message! {
    mod streams_group_describe_request: Request of StreamsGroupDescribe, versions 0..=1, flexible from 0;

    struct StreamsGroupDescribeRequest {
        group_ids: Vec<StrBytes>,
        include_authorized_operations: bool,
        include_topology_description: bool [1..],
    }
}

message! {
    mod streams_group_describe_response: Response of StreamsGroupDescribe, versions 0..=1, flexible from 0;

    struct StreamsGroupDescribeResponse {
        throttle_time_ms: i32,
        groups: Vec<DescribedGroup>,
    }

    struct DescribedGroup {
        error_code: i16,
        error_message: Option<StrBytes>,
        group_id: StrBytes,
        group_state: StrBytes,
        group_epoch: i32,
        assignment_epoch: i32,
        topology: Option<Topology>,
        members: Vec<Member>,
        authorized_operations: i32 = i32::MIN,
        topology_description: Option<TopologyDescription> [1..],
        topology_description_status: i8 [1..],
        assignor_name: Option<StrBytes> [1..],
    }

    struct Topology {
        epoch: i32,
        subtopologies: Option<Vec<Subtopology>>,
    }

    struct Subtopology {
        subtopology_id: StrBytes,
        source_topics: Vec<StrBytes>,
        repartition_sink_topics: Vec<StrBytes>,
        state_changelog_topics: Vec<TopicInfo>,
        repartition_source_topics: Vec<TopicInfo>,
    }

    struct Member {
        member_id: StrBytes,
        member_epoch: i32,
        instance_id: Option<StrBytes>,
        rack_id: Option<StrBytes>,
        client_id: StrBytes,
        client_host: StrBytes,
        topology_epoch: i32,
        process_id: StrBytes,
        user_endpoint: Option<Endpoint>,
        client_tags: Vec<KeyValue>,
        task_offsets: Vec<TaskOffset>,
        task_end_offsets: Vec<TaskOffset>,
        assignment: Assignment,
        target_assignment: Assignment,
        is_classic: bool,
    }

    struct Endpoint {
        host: StrBytes,
        port: u16,
    }

    struct TaskOffset {
        subtopology_id: StrBytes,
        partition: i32,
        offset: i64,
    }

    struct Assignment {
        active_tasks: Vec<TaskIds>,
        standby_tasks: Vec<TaskIds>,
        warmup_tasks: Vec<TaskIds>,
    }

    struct TaskIds {
        subtopology_id: StrBytes,
        partitions: Vec<i32>,
    }

    struct KeyValue {
        key: StrBytes,
        value: StrBytes,
    }

    struct TopicInfo {
        name: StrBytes,
        partitions: i32,
        replication_factor: i16,
        topic_configs: Vec<KeyValue>,
    }

    struct TopologyDescription {
        subtopologies: Vec<TopologyDescriptionSubtopology> [1..],
        global_stores: Vec<TopologyDescriptionGlobalStore> [1..],
    }

    struct TopologyDescriptionSubtopology {
        subtopology_id: StrBytes [1..],
        nodes: Vec<TopologyDescriptionNode> [1..],
    }

    struct TopologyDescriptionNode {
        name: StrBytes [1..],
        node_type: i8 [1..],
        source_topics: Vec<StrBytes> [1..],
        sink_topic: Option<StrBytes> [1..],
        stores: Vec<StrBytes> [1..],
        successors: Vec<StrBytes> [1..],
    }

    struct TopologyDescriptionGlobalStore {
        source: TopologyDescriptionNode [1..],
        processor: TopologyDescriptionNode [1..],
    }
}

message! {
    mod streams_group_topology_description_update_request: Request of StreamsGroupTopologyDescriptionUpdate, versions 0..=0, flexible from 0;

    struct StreamsGroupTopologyDescriptionUpdateRequest {
        group_id: StrBytes,
        member_id: StrBytes,
        topology_epoch: i32,
        topology_description: TopologyDescription,
    }

    struct TopologyDescription {
        subtopologies: Vec<TopologyDescriptionSubtopology>,
        global_stores: Vec<TopologyDescriptionGlobalStore>,
    }

    struct TopologyDescriptionSubtopology {
        subtopology_id: StrBytes,
        nodes: Vec<TopologyDescriptionNode>,
    }

    struct TopologyDescriptionNode {
        name: StrBytes,
        node_type: i8,
        source_topics: Vec<StrBytes>,
        sink_topic: Option<StrBytes>,
        stores: Vec<StrBytes>,
        successors: Vec<StrBytes>,
    }

    struct TopologyDescriptionGlobalStore {
        source: TopologyDescriptionNode,
        processor: TopologyDescriptionNode,
    }
}

message! {
    mod streams_group_topology_description_update_response: Response of StreamsGroupTopologyDescriptionUpdate, versions 0..=0, flexible from 0;

    struct StreamsGroupTopologyDescriptionUpdateResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
    }
}
