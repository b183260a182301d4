//! A request frame as it comes from a client, without its length prefix.

use bytes::Bytes;
use kafka_protocol::{messages, protocol::Decodable};
use protocol::{ApiKey, guard};

/// The guard takes any bytes, and what it accepts decodes.
///
/// # Panics
/// When that is not so.
pub fn run(frame: &[u8]) {
    let Ok((header, body_at)) = guard::parse_header(frame) else {
        return;
    };
    let body = &frame[body_at..];
    let (key, version) = (header.api_key, header.api_version);
    if guard::check_body(key, version, body).is_err() {
        return;
    }
    decode(key, version, Bytes::copy_from_slice(body));
}

macro_rules! decoders {
    ($($key:ident => $request:ident,)*) => {
        fn decode(key: ApiKey, version: i16, mut body: Bytes) {
            match key {
                $(ApiKey::$key => {
                    messages::$request::decode(&mut body, version).expect("the guard accepted it");
                })*
                other => panic!("the guard knows {other:?}, this target does not"),
            }
        }
    };
}

decoders! {
    Produce => ProduceRequest,
    Fetch => FetchRequest,
    Metadata => MetadataRequest,
    OffsetCommit => OffsetCommitRequest,
    OffsetFetch => OffsetFetchRequest,
    FindCoordinator => FindCoordinatorRequest,
    JoinGroup => JoinGroupRequest,
    Heartbeat => HeartbeatRequest,
    LeaveGroup => LeaveGroupRequest,
    SyncGroup => SyncGroupRequest,
    DescribeGroups => DescribeGroupsRequest,
    ListGroups => ListGroupsRequest,
    CreateTopics => CreateTopicsRequest,
    DeleteTopics => DeleteTopicsRequest,
    DeleteRecords => DeleteRecordsRequest,
    InitProducerId => InitProducerIdRequest,
    OffsetForLeaderEpoch => OffsetForLeaderEpochRequest,
    DescribeConfigs => DescribeConfigsRequest,
    AlterConfigs => AlterConfigsRequest,
    AlterReplicaLogDirs => AlterReplicaLogDirsRequest,
    DescribeAcls => DescribeAclsRequest,
    CreateAcls => CreateAclsRequest,
    DeleteAcls => DeleteAclsRequest,
    CreatePartitions => CreatePartitionsRequest,
    ElectLeaders => ElectLeadersRequest,
    IncrementalAlterConfigs => IncrementalAlterConfigsRequest,
    OffsetDelete => OffsetDeleteRequest,
    UpdateFeatures => UpdateFeaturesRequest,
    AlterPartitionReassignments => AlterPartitionReassignmentsRequest,
    ListPartitionReassignments => ListPartitionReassignmentsRequest,
    DescribeQuorum => DescribeQuorumRequest,
    UnregisterBroker => UnregisterBrokerRequest,
    RemoveRaftVoter => RemoveRaftVoterRequest,
    ListConfigResources => ListConfigResourcesRequest,
    DescribeCluster => DescribeClusterRequest,
    ConsumerGroupHeartbeat => ConsumerGroupHeartbeatRequest,
    ConsumerGroupDescribe => ConsumerGroupDescribeRequest,
    DescribeTopicPartitions => DescribeTopicPartitionsRequest,
    AddPartitionsToTxn => AddPartitionsToTxnRequest,
    AddOffsetsToTxn => AddOffsetsToTxnRequest,
    EndTxn => EndTxnRequest,
    TxnOffsetCommit => TxnOffsetCommitRequest,
    DescribeProducers => DescribeProducersRequest,
    DescribeTransactions => DescribeTransactionsRequest,
    ListTransactions => ListTransactionsRequest,
    SaslHandshake => SaslHandshakeRequest,
    SaslAuthenticate => SaslAuthenticateRequest,
    DescribeUserScramCredentials => DescribeUserScramCredentialsRequest,
    AlterUserScramCredentials => AlterUserScramCredentialsRequest,
    DescribeClientQuotas => DescribeClientQuotasRequest,
    AlterClientQuotas => AlterClientQuotasRequest,
    CreateDelegationToken => CreateDelegationTokenRequest,
    RenewDelegationToken => RenewDelegationTokenRequest,
    ExpireDelegationToken => ExpireDelegationTokenRequest,
    DescribeDelegationToken => DescribeDelegationTokenRequest,
    GetTelemetrySubscriptions => GetTelemetrySubscriptionsRequest,
    PushTelemetry => PushTelemetryRequest,
    ShareGroupHeartbeat => ShareGroupHeartbeatRequest,
    ShareGroupDescribe => ShareGroupDescribeRequest,
    AlterShareGroupOffsets => AlterShareGroupOffsetsRequest,
    DeleteShareGroupOffsets => DeleteShareGroupOffsetsRequest,
    ShareFetch => ShareFetchRequest,
    ShareAcknowledge => ShareAcknowledgeRequest,
    DescribeShareGroupOffsets => DescribeShareGroupOffsetsRequest,
    StreamsGroupHeartbeat => StreamsGroupHeartbeatRequest,
    StreamsGroupDescribe => StreamsGroupDescribeRequest,
    StreamsGroupTopologyDescriptionUpdate => StreamsGroupTopologyDescriptionUpdateRequest,
    ListOffsets => ListOffsetsRequest,
    ApiVersions => ApiVersionsRequest,
    WriteTxnMarkers => WriteTxnMarkersRequest,
    DescribeLogDirs => DescribeLogDirsRequest,
    DeleteGroups => DeleteGroupsRequest,
    AddRaftVoter => AddRaftVoterRequest,
    UnregisterController => UnregisterControllerRequest,
}
