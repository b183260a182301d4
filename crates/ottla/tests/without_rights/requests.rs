//! Builds one request for each API and version that refers to a resource with a given name.

use bytes::Bytes;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;
use protocol::ApiKey;
use protocol::ErrorCode::{
    self, ClusterAuthorizationFailed as OfCluster, GroupAuthorizationFailed as OfGroup,
    TopicAuthorizationFailed as OfTopic, TransactionalIdAuthorizationFailed as OfId,
};

use harness::{batch, frame, text, topic_name};

/// The name of a topic, a group and a transactional id that exist.
pub(crate) const EXISTS: &str = "hidden-things-a";
/// A name of the same length that no resource has.
pub(crate) const MISSING: &str = "hidden-things-b";

/// The expected response to an unauthorized client.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Answered {
    /// The response has this error.
    With(ErrorCode),
    /// The response has empty lists.
    WithNothing,
}

use Answered::{With, WithNothing};

fn id(name: &str) -> TransactionalId {
    TransactionalId(text(name))
}

fn group(name: &str) -> GroupId {
    GroupId(text(name))
}

/// The request and its expected response. `None` if the API needs no permission, or if this version refers to resources
/// only by id.
pub(crate) fn about(key: ApiKey, version: i16, name: &str) -> Option<(Bytes, Answered)> {
    if let Some(requested) = super::newer_requests::about(key, version, name) {
        return Some(requested);
    }
    let requested = match key {
        ApiKey::Produce | ApiKey::Fetch | ApiKey::ListOffsets | ApiKey::OffsetForLeaderEpoch => {
            return records(key, version, name);
        }
        ApiKey::Metadata | ApiKey::DescribeTopicPartitions | ApiKey::DescribeConfigs => {
            seen(key, version, name)
        }
        ApiKey::CreateTopics | ApiKey::DeleteTopics | ApiKey::CreatePartitions | ApiKey::DeleteRecords => {
            topics(key, version, name)
        }
        ApiKey::AlterConfigs | ApiKey::IncrementalAlterConfigs => configs(key, version, name),
        ApiKey::InitProducerId
        | ApiKey::AddPartitionsToTxn
        | ApiKey::AddOffsetsToTxn
        | ApiKey::EndTxn
        | ApiKey::TxnOffsetCommit
        | ApiKey::DescribeTransactions
        | ApiKey::ListTransactions
        | ApiKey::DescribeProducers
        | ApiKey::WriteTxnMarkers => transactions(key, version, name),
        ApiKey::OffsetCommit | ApiKey::OffsetFetch | ApiKey::OffsetDelete => offsets(key, version, name),
        ApiKey::FindCoordinator
        | ApiKey::JoinGroup
        | ApiKey::SyncGroup
        | ApiKey::Heartbeat
        | ApiKey::LeaveGroup
        | ApiKey::DescribeGroups
        | ApiKey::ListGroups
        | ApiKey::DeleteGroups
        | ApiKey::ConsumerGroupHeartbeat
        | ApiKey::ConsumerGroupDescribe => groups(key, version, name),
        ApiKey::CreateDelegationToken
        | ApiKey::RenewDelegationToken
        | ApiKey::ExpireDelegationToken
        | ApiKey::DescribeDelegationToken => tokens(key, version),
        // These APIs need no permission.
        ApiKey::GetTelemetrySubscriptions
        | ApiKey::PushTelemetry
        | ApiKey::ApiVersions
        | ApiKey::DescribeCluster
        | ApiKey::SaslHandshake
        | ApiKey::SaslAuthenticate => {
            return None;
        }
        _ => cluster(key, version, name),
    };
    Some(requested)
}

type Asked = (Bytes, Answered);

/// Token requests are rejected before any ACL is read, because the client is not authenticated.
fn tokens(key: ApiKey, version: i16) -> Asked {
    let request = match key {
        ApiKey::CreateDelegationToken => frame(version, 1, &CreateDelegationTokenRequest::default()),
        ApiKey::RenewDelegationToken => frame(version, 1, &RenewDelegationTokenRequest::default()),
        ApiKey::ExpireDelegationToken => frame(version, 1, &ExpireDelegationTokenRequest::default()),
        _ => frame(version, 1, &DescribeDelegationTokenRequest::default()),
    };
    (request, With(ErrorCode::DelegationTokenRequestNotAllowed))
}

fn records(key: ApiKey, version: i16, name: &str) -> Option<Asked> {
    let topic = topic_name(name);
    let request = match key {
        // The oldest versions are only advertised and close the connection. The newest use topic ids.
        ApiKey::Produce if !(3..13).contains(&version) => return None,
        ApiKey::Produce => {
            let partition =
                produce_request::PartitionProduceData::default().with_records(Some(batch(&[b"x"])));
            let data = produce_request::TopicProduceData::default()
                .with_name(topic)
                .with_partition_data(vec![partition]);
            let request = ProduceRequest::default()
                .with_acks(-1)
                .with_timeout_ms(1000)
                .with_topic_data(vec![data]);
            frame(version, 1, &request)
        }
        ApiKey::Fetch if version >= 13 => return None,
        ApiKey::Fetch => {
            let partition = fetch_request::FetchPartition::default().with_partition_max_bytes(1000);
            let topic = fetch_request::FetchTopic::default()
                .with_topic(topic)
                .with_partitions(vec![partition]);
            let request = FetchRequest::default()
                .with_max_bytes(1000)
                .with_topics(vec![topic]);
            frame(version, 1, &request)
        }
        ApiKey::ListOffsets => {
            let partition = list_offsets_request::ListOffsetsPartition::default().with_timestamp(-1);
            let topic = list_offsets_request::ListOffsetsTopic::default()
                .with_name(topic)
                .with_partitions(vec![partition]);
            frame(
                version,
                1,
                &ListOffsetsRequest::default().with_topics(vec![topic]),
            )
        }
        _ => {
            use offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
            let topic = OffsetForLeaderTopic::default()
                .with_topic(topic)
                .with_partitions(vec![OffsetForLeaderPartition::default()]);
            frame(
                version,
                1,
                &OffsetForLeaderEpochRequest::default().with_topics(vec![topic]),
            )
        }
    };
    Some((request, With(OfTopic)))
}

fn seen(key: ApiKey, version: i16, name: &str) -> Asked {
    let request = match key {
        ApiKey::Metadata => {
            let topic = metadata_request::MetadataRequestTopic::default().with_name(Some(topic_name(name)));
            frame(
                version,
                1,
                &MetadataRequest::default().with_topics(Some(vec![topic])),
            )
        }
        ApiKey::DescribeTopicPartitions => {
            let topic =
                describe_topic_partitions_request::TopicRequest::default().with_name(topic_name(name));
            frame(
                version,
                1,
                &DescribeTopicPartitionsRequest::default().with_topics(vec![topic]),
            )
        }
        _ => {
            let resource = describe_configs_request::DescribeConfigsResource::default()
                .with_resource_type(2)
                .with_resource_name(text(name));
            frame(
                version,
                1,
                &DescribeConfigsRequest::default().with_resources(vec![resource]),
            )
        }
    };
    (request, With(OfTopic))
}

fn topics(key: ApiKey, version: i16, name: &str) -> Asked {
    let topic = topic_name(name);
    let request = match key {
        ApiKey::CreateTopics => {
            let topic = create_topics_request::CreatableTopic::default()
                .with_name(topic)
                .with_num_partitions(1)
                .with_replication_factor(1);
            frame(
                version,
                1,
                &CreateTopicsRequest::default()
                    .with_timeout_ms(5000)
                    .with_topics(vec![topic]),
            )
        }
        ApiKey::DeleteTopics if version < 6 => frame(
            version,
            1,
            &DeleteTopicsRequest::default()
                .with_timeout_ms(5000)
                .with_topic_names(vec![topic]),
        ),
        ApiKey::DeleteTopics => {
            let topic = delete_topics_request::DeleteTopicState::default().with_name(Some(topic));
            frame(
                version,
                1,
                &DeleteTopicsRequest::default()
                    .with_timeout_ms(5000)
                    .with_topics(vec![topic]),
            )
        }
        ApiKey::CreatePartitions => {
            let topic = create_partitions_request::CreatePartitionsTopic::default()
                .with_name(topic)
                .with_count(9);
            frame(
                version,
                1,
                &CreatePartitionsRequest::default().with_topics(vec![topic]),
            )
        }
        _ => {
            let topic = delete_records_request::DeleteRecordsTopic::default()
                .with_name(topic)
                .with_partitions(vec![delete_records_request::DeleteRecordsPartition::default()]);
            frame(
                version,
                1,
                &DeleteRecordsRequest::default().with_topics(vec![topic]),
            )
        }
    };
    (request, With(OfTopic))
}

fn configs(key: ApiKey, version: i16, name: &str) -> Asked {
    let (config, value) = (text("retention.ms"), Some(text("1")));
    let request = if key == ApiKey::AlterConfigs {
        let config = alter_configs_request::AlterableConfig::default()
            .with_name(config)
            .with_value(value);
        let resource = alter_configs_request::AlterConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(text(name))
            .with_configs(vec![config]);
        frame(
            version,
            1,
            &AlterConfigsRequest::default().with_resources(vec![resource]),
        )
    } else {
        let config = incremental_alter_configs_request::AlterableConfig::default()
            .with_name(config)
            .with_value(value);
        let resource = incremental_alter_configs_request::AlterConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(text(name))
            .with_configs(vec![config]);
        frame(
            version,
            1,
            &IncrementalAlterConfigsRequest::default().with_resources(vec![resource]),
        )
    };
    (request, With(OfTopic))
}

fn transactions(key: ApiKey, version: i16, name: &str) -> Asked {
    let (request, error) = match key {
        ApiKey::InitProducerId => {
            let request = InitProducerIdRequest::default()
                .with_transactional_id(Some(id(name)))
                .with_transaction_timeout_ms(1000);
            (frame(version, 1, &request), OfId)
        }
        ApiKey::AddPartitionsToTxn => {
            let topic = add_partitions_to_txn_request::AddPartitionsToTxnTopic::default()
                .with_name(topic_name(name))
                .with_partitions(vec![0]);
            let request = AddPartitionsToTxnRequest::default()
                .with_v3_and_below_transactional_id(id(name))
                .with_v3_and_below_topics(vec![topic]);
            (frame(version, 1, &request), OfId)
        }
        ApiKey::AddOffsetsToTxn => {
            let request = AddOffsetsToTxnRequest::default()
                .with_transactional_id(id(name))
                .with_group_id(group(name));
            (frame(version, 1, &request), OfId)
        }
        ApiKey::EndTxn => {
            let request = EndTxnRequest::default().with_transactional_id(id(name));
            (frame(version, 1, &request), OfId)
        }
        ApiKey::TxnOffsetCommit => {
            let partition = txn_offset_commit_request::TxnOffsetCommitRequestPartition::default();
            let topic = txn_offset_commit_request::TxnOffsetCommitRequestTopic::default()
                .with_name(topic_name(name))
                .with_partitions(vec![partition]);
            let request = TxnOffsetCommitRequest::default()
                .with_transactional_id(id(name))
                .with_group_id(group(name))
                .with_topics(vec![topic]);
            (frame(version, 1, &request), OfId)
        }
        ApiKey::DescribeTransactions => {
            let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![id(name)]);
            (frame(version, 1, &request), OfId)
        }
        ApiKey::ListTransactions => {
            return (
                frame(version, 1, &ListTransactionsRequest::default()),
                WithNothing,
            );
        }
        ApiKey::DescribeProducers => {
            let topic = describe_producers_request::TopicRequest::default()
                .with_name(topic_name(name))
                .with_partition_indexes(vec![0]);
            let request = DescribeProducersRequest::default().with_topics(vec![topic]);
            (frame(version, 1, &request), OfTopic)
        }
        _ => {
            let topic = write_txn_markers_request::WritableTxnMarkerTopic::default()
                .with_name(topic_name(name))
                .with_partition_indexes(vec![0]);
            let marker = write_txn_markers_request::WritableTxnMarker::default().with_topics(vec![topic]);
            let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
            (frame(version, 1, &request), OfCluster)
        }
    };
    (request, With(error))
}

fn offsets(key: ApiKey, version: i16, name: &str) -> Asked {
    let request = match key {
        ApiKey::OffsetCommit => {
            let partition = offset_commit_request::OffsetCommitRequestPartition::default();
            let topic = offset_commit_request::OffsetCommitRequestTopic::default()
                .with_name(topic_name(name))
                .with_partitions(vec![partition]);
            let request = OffsetCommitRequest::default()
                .with_group_id(group(name))
                .with_topics(vec![topic]);
            frame(version, 1, &request)
        }
        ApiKey::OffsetFetch if version < 8 => {
            let topic = offset_fetch_request::OffsetFetchRequestTopic::default()
                .with_name(topic_name(name))
                .with_partition_indexes(vec![0]);
            let request = OffsetFetchRequest::default()
                .with_group_id(group(name))
                .with_topics(Some(vec![topic]));
            frame(version, 1, &request)
        }
        ApiKey::OffsetFetch => {
            let requested = offset_fetch_request::OffsetFetchRequestGroup::default()
                .with_group_id(group(name))
                .with_topics(None);
            frame(
                version,
                1,
                &OffsetFetchRequest::default().with_groups(vec![requested]),
            )
        }
        _ => frame(
            version,
            1,
            &OffsetDeleteRequest::default().with_group_id(group(name)),
        ),
    };
    (request, With(OfGroup))
}

fn groups(key: ApiKey, version: i16, name: &str) -> Asked {
    let member = StrBytes::from_static_str("m");
    let request = match key {
        ApiKey::FindCoordinator if version < 4 => frame(
            version,
            1,
            &FindCoordinatorRequest::default().with_key(text(name)),
        ),
        ApiKey::FindCoordinator => frame(
            version,
            1,
            &FindCoordinatorRequest::default().with_coordinator_keys(vec![text(name)]),
        ),
        ApiKey::JoinGroup => {
            let protocol = join_group_request::JoinGroupRequestProtocol::default().with_name(text("range"));
            let request = JoinGroupRequest::default()
                .with_group_id(group(name))
                .with_session_timeout_ms(10_000)
                .with_protocol_type(text("consumer"))
                .with_protocols(vec![protocol]);
            frame(version, 1, &request)
        }
        ApiKey::SyncGroup => {
            let request = SyncGroupRequest::default()
                .with_group_id(group(name))
                .with_member_id(member);
            let request = if version >= 5 {
                request
                    .with_protocol_type(Some(text("consumer")))
                    .with_protocol_name(Some(text("range")))
            } else {
                request
            };
            frame(version, 1, &request)
        }
        ApiKey::Heartbeat => {
            let request = HeartbeatRequest::default()
                .with_group_id(group(name))
                .with_member_id(member);
            frame(version, 1, &request)
        }
        ApiKey::LeaveGroup if version < 3 => {
            let request = LeaveGroupRequest::default()
                .with_group_id(group(name))
                .with_member_id(member);
            frame(version, 1, &request)
        }
        ApiKey::LeaveGroup => {
            let member = leave_group_request::MemberIdentity::default().with_member_id(member);
            let request = LeaveGroupRequest::default()
                .with_group_id(group(name))
                .with_members(vec![member]);
            frame(version, 1, &request)
        }
        ApiKey::DescribeGroups => frame(
            version,
            1,
            &DescribeGroupsRequest::default().with_groups(vec![group(name)]),
        ),
        ApiKey::ListGroups => {
            return (frame(version, 1, &ListGroupsRequest::default()), WithNothing);
        }
        ApiKey::DeleteGroups => frame(
            version,
            1,
            &DeleteGroupsRequest::default().with_groups_names(vec![group(name)]),
        ),
        ApiKey::ConsumerGroupHeartbeat => {
            let request = ConsumerGroupHeartbeatRequest::default()
                .with_group_id(group(name))
                .with_member_id(member);
            frame(version, 1, &request)
        }
        _ => frame(
            version,
            1,
            &ConsumerGroupDescribeRequest::default().with_group_ids(vec![group(name)]),
        ),
    };
    (request, With(OfGroup))
}

fn cluster(key: ApiKey, version: i16, name: &str) -> Asked {
    let request = match key {
        ApiKey::DescribeAcls => {
            let request = DescribeAclsRequest::default()
                .with_resource_type_filter(2)
                .with_resource_name_filter(Some(text(name)))
                .with_pattern_type_filter(1)
                .with_operation(1)
                .with_permission_type(1);
            frame(version, 1, &request)
        }
        ApiKey::CreateAcls => {
            let acl = create_acls_request::AclCreation::default()
                .with_resource_type(2)
                .with_resource_name(text(name))
                .with_principal(text("User:x"))
                .with_host(text("*"))
                .with_operation(2)
                .with_permission_type(3);
            frame(
                version,
                1,
                &CreateAclsRequest::default().with_creations(vec![acl]),
            )
        }
        ApiKey::DeleteAcls => {
            let filter = delete_acls_request::DeleteAclsFilter::default()
                .with_resource_type_filter(2)
                .with_resource_name_filter(Some(text(name)))
                .with_pattern_type_filter(1)
                .with_operation(1)
                .with_permission_type(1);
            frame(
                version,
                1,
                &DeleteAclsRequest::default().with_filters(vec![filter]),
            )
        }
        ApiKey::AlterReplicaLogDirs => {
            let topic = alter_replica_log_dirs_request::AlterReplicaLogDirTopic::default()
                .with_name(topic_name(name))
                .with_partitions(vec![0]);
            let dir = alter_replica_log_dirs_request::AlterReplicaLogDir::default()
                .with_path(text("/nowhere"))
                .with_topics(vec![topic]);
            frame(
                version,
                1,
                &AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]),
            )
        }
        ApiKey::DescribeLogDirs => {
            let request = frame(version, 1, &DescribeLogDirsRequest::default().with_topics(None));
            // The oldest versions have no top-level error field.
            let responded = if version >= 3 {
                With(OfCluster)
            } else {
                WithNothing
            };
            return (request, responded);
        }
        ApiKey::ElectLeaders => {
            let topic = elect_leaders_request::TopicPartitions::default()
                .with_topic(topic_name(name))
                .with_partitions(vec![0]);
            let request = ElectLeadersRequest::default().with_topic_partitions(Some(vec![topic]));
            frame(version, 1, &request)
        }
        ApiKey::AlterPartitionReassignments => {
            frame(version, 1, &AlterPartitionReassignmentsRequest::default())
        }
        ApiKey::ListPartitionReassignments => frame(
            version,
            1,
            &ListPartitionReassignmentsRequest::default().with_topics(None),
        ),
        ApiKey::DescribeClientQuotas => frame(version, 1, &DescribeClientQuotasRequest::default()),
        ApiKey::AlterClientQuotas => {
            let entity = alter_client_quotas_request::EntityData::default()
                .with_entity_type(text("user"))
                .with_entity_name(Some(text(name)));
            let entry = alter_client_quotas_request::EntryData::default().with_entity(vec![entity]);
            frame(
                version,
                1,
                &AlterClientQuotasRequest::default().with_entries(vec![entry]),
            )
        }
        ApiKey::DescribeUserScramCredentials => frame(
            version,
            1,
            &DescribeUserScramCredentialsRequest::default().with_users(Some(Vec::new())),
        ),
        ApiKey::AlterUserScramCredentials => {
            let deletion = alter_user_scram_credentials_request::ScramCredentialDeletion::default()
                .with_name(text(name))
                .with_mechanism(1);
            let request = AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion]);
            frame(version, 1, &request)
        }
        ApiKey::DescribeQuorum => frame(version, 1, &DescribeQuorumRequest::default()),
        ApiKey::UpdateFeatures => {
            let update = update_features_request::FeatureUpdateKey::default()
                .with_feature(text("metadata.version"))
                .with_max_version_level(1);
            frame(
                version,
                1,
                &UpdateFeaturesRequest::default().with_feature_updates(vec![update]),
            )
        }
        ApiKey::UnregisterBroker => frame(
            version,
            1,
            &UnregisterBrokerRequest::default().with_broker_id(BrokerId(9)),
        ),
        ApiKey::ListConfigResources => frame(version, 1, &ListConfigResourcesRequest::default()),
        ApiKey::AddRaftVoter => {
            let listeners = vec![add_raft_voter_request::Listener::default()];
            let request = AddRaftVoterRequest::default().with_listeners(listeners);
            frame(version, 1, &request)
        }
        ApiKey::RemoveRaftVoter => frame(version, 1, &RemoveRaftVoterRequest::default()),
        other => panic!("{other:?} has no request here: what does somebody without rights learn by it?"),
    };
    (request, With(OfCluster))
}
