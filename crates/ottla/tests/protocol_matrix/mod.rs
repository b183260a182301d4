//! Sends a valid request for every API version that the broker advertises. The response is
//! decoded in that version and checked. An API without a test case fails. The APIs that cannot succeed on one open
//! node also have cases in `secured` and `several_nodes`.

mod access;
mod admin;
mod cluster;
mod configs;
mod consumer_groups;
mod fetch_sessions;
mod fetch_waits;
pub(crate) mod ground;
mod group_administration;
mod group_lag;
mod group_offsets;
mod group_resets;
mod group_survival;
mod groups;
mod log_dirs;
mod newer_versions;
mod offsets;
mod open_files;
mod operators;
mod records;
mod secured;
mod several_nodes;
mod share_apis;
mod streams_groups;
mod tokens_and_telemetry;
mod transactions;
mod transactions_by_hand;

use std::panic::{AssertUnwindSafe, catch_unwind};

use harness::{DevNode, text};
use kafka_protocol::messages::ApiVersionsRequest;
use protocol::ApiKey;

/// The exact APIs and version ranges that must be advertised.
const ADVERTISED: [(ApiKey, i16, i16); 74] = [
    (ApiKey::Produce, 0, 13),
    (ApiKey::Fetch, 4, 18),
    (ApiKey::ListOffsets, 1, 11),
    (ApiKey::Metadata, 0, 13),
    (ApiKey::OffsetCommit, 2, 10),
    (ApiKey::OffsetFetch, 1, 10),
    (ApiKey::FindCoordinator, 0, 6),
    (ApiKey::JoinGroup, 0, 9),
    (ApiKey::Heartbeat, 0, 4),
    (ApiKey::LeaveGroup, 0, 5),
    (ApiKey::SyncGroup, 0, 5),
    (ApiKey::DescribeGroups, 0, 6),
    (ApiKey::ListGroups, 0, 5),
    (ApiKey::SaslHandshake, 0, 1),
    (ApiKey::ApiVersions, 0, 5),
    (ApiKey::CreateTopics, 2, 7),
    (ApiKey::DeleteTopics, 1, 6),
    (ApiKey::DeleteRecords, 0, 2),
    (ApiKey::InitProducerId, 0, 5),
    (ApiKey::OffsetForLeaderEpoch, 2, 4),
    (ApiKey::AddPartitionsToTxn, 0, 5),
    (ApiKey::AddOffsetsToTxn, 0, 4),
    (ApiKey::EndTxn, 0, 5),
    (ApiKey::WriteTxnMarkers, 1, 2),
    (ApiKey::TxnOffsetCommit, 0, 6),
    (ApiKey::DescribeAcls, 1, 3),
    (ApiKey::CreateAcls, 1, 3),
    (ApiKey::DeleteAcls, 1, 3),
    (ApiKey::DescribeConfigs, 1, 4),
    (ApiKey::AlterConfigs, 0, 2),
    (ApiKey::AlterReplicaLogDirs, 1, 2),
    (ApiKey::DescribeLogDirs, 1, 5),
    (ApiKey::SaslAuthenticate, 0, 2),
    (ApiKey::CreatePartitions, 0, 3),
    (ApiKey::CreateDelegationToken, 1, 3),
    (ApiKey::RenewDelegationToken, 1, 2),
    (ApiKey::ExpireDelegationToken, 1, 2),
    (ApiKey::DescribeDelegationToken, 1, 3),
    (ApiKey::DeleteGroups, 0, 3),
    (ApiKey::ElectLeaders, 0, 2),
    (ApiKey::IncrementalAlterConfigs, 0, 1),
    (ApiKey::AlterPartitionReassignments, 0, 1),
    (ApiKey::ListPartitionReassignments, 0, 0),
    (ApiKey::OffsetDelete, 0, 0),
    (ApiKey::DescribeClientQuotas, 0, 1),
    (ApiKey::AlterClientQuotas, 0, 1),
    (ApiKey::DescribeUserScramCredentials, 0, 0),
    (ApiKey::AlterUserScramCredentials, 0, 0),
    (ApiKey::DescribeQuorum, 0, 2),
    (ApiKey::UpdateFeatures, 0, 2),
    (ApiKey::DescribeCluster, 0, 2),
    (ApiKey::DescribeProducers, 0, 0),
    (ApiKey::UnregisterBroker, 0, 0),
    (ApiKey::DescribeTransactions, 0, 0),
    (ApiKey::ListTransactions, 0, 2),
    (ApiKey::ConsumerGroupHeartbeat, 0, 1),
    (ApiKey::ConsumerGroupDescribe, 0, 1),
    (ApiKey::GetTelemetrySubscriptions, 0, 0),
    (ApiKey::PushTelemetry, 0, 0),
    (ApiKey::ListConfigResources, 0, 1),
    (ApiKey::DescribeTopicPartitions, 0, 0),
    (ApiKey::ShareGroupHeartbeat, 1, 1),
    (ApiKey::ShareGroupDescribe, 1, 1),
    (ApiKey::ShareFetch, 1, 2),
    (ApiKey::ShareAcknowledge, 1, 2),
    (ApiKey::AddRaftVoter, 0, 1),
    (ApiKey::RemoveRaftVoter, 0, 0),
    (ApiKey::StreamsGroupHeartbeat, 0, 1),
    (ApiKey::StreamsGroupDescribe, 0, 1),
    (ApiKey::DescribeShareGroupOffsets, 0, 1),
    (ApiKey::AlterShareGroupOffsets, 0, 0),
    (ApiKey::DeleteShareGroupOffsets, 0, 0),
    (ApiKey::StreamsGroupTopologyDescriptionUpdate, 0, 0),
    (ApiKey::UnregisterController, 0, 0),
];

/// Every advertised version of an API.
fn versions(key: ApiKey) -> std::ops::RangeInclusive<i16> {
    let (_, from, to) = ADVERTISED.into_iter().find(|api| api.0 == key).unwrap();
    from..=to
}

/// A test case, which sends one API's requests in one version and checks the responses.
type Case = fn(&DevNode, i16);

fn case_of(key: ApiKey) -> Option<Case> {
    Some(match key {
        ApiKey::Produce => records::produce,
        ApiKey::Fetch => records::fetch,
        ApiKey::ListOffsets => offsets::list_offsets,
        ApiKey::OffsetForLeaderEpoch => offsets::offset_for_leader_epoch,
        ApiKey::DeleteRecords => offsets::delete_records,
        ApiKey::Metadata => cluster::metadata,
        ApiKey::FindCoordinator => groups::find_coordinator,
        ApiKey::ApiVersions => cluster::api_versions,
        ApiKey::InitProducerId => cluster::init_producer_id,
        ApiKey::DescribeCluster => cluster::describe_cluster,
        ApiKey::DescribeTopicPartitions => cluster::describe_topic_partitions,
        ApiKey::CreateTopics => admin::create_topics,
        ApiKey::DeleteTopics => admin::delete_topics,
        ApiKey::CreatePartitions => admin::create_partitions,
        ApiKey::ElectLeaders => admin::elect_leaders,
        ApiKey::DescribeConfigs => configs::describe_configs,
        ApiKey::AlterConfigs => configs::alter_configs,
        ApiKey::IncrementalAlterConfigs => configs::incremental_alter_configs,
        ApiKey::AlterReplicaLogDirs => log_dirs::alter_replica_log_dirs,
        ApiKey::DescribeLogDirs => log_dirs::describe_log_dirs,
        ApiKey::JoinGroup => groups::join_group,
        ApiKey::SyncGroup => groups::sync_group,
        ApiKey::Heartbeat => groups::heartbeat,
        ApiKey::LeaveGroup => groups::leave_group,
        ApiKey::DescribeGroups => groups::describe_groups,
        ApiKey::ListGroups => groups::list_groups,
        ApiKey::DeleteGroups => groups::delete_groups,
        ApiKey::ConsumerGroupHeartbeat => consumer_groups::heartbeat,
        ApiKey::ConsumerGroupDescribe => consumer_groups::describe,
        ApiKey::OffsetCommit => group_offsets::offset_commit,
        ApiKey::OffsetFetch => group_offsets::offset_fetch,
        ApiKey::OffsetDelete => group_offsets::offset_delete,
        ApiKey::DescribeAcls => operators::describe_acls,
        ApiKey::CreateAcls => operators::create_acls,
        ApiKey::DeleteAcls => operators::delete_acls,
        ApiKey::SaslHandshake => access::sasl_handshake,
        ApiKey::SaslAuthenticate => access::sasl_authenticate,
        ApiKey::DescribeClientQuotas => access::describe_client_quotas,
        ApiKey::AlterClientQuotas => access::alter_client_quotas,
        ApiKey::DescribeUserScramCredentials => access::describe_user_scram_credentials,
        ApiKey::AlterUserScramCredentials => access::alter_user_scram_credentials,
        ApiKey::AlterPartitionReassignments => operators::alter_partition_reassignments,
        ApiKey::ListPartitionReassignments => operators::list_partition_reassignments,
        ApiKey::DescribeQuorum => operators::describe_quorum,
        ApiKey::UpdateFeatures => operators::update_features,
        ApiKey::UnregisterBroker => operators::unregister_broker,
        ApiKey::AddRaftVoter => operators::add_raft_voter,
        ApiKey::RemoveRaftVoter => operators::remove_raft_voter,
        ApiKey::CreateDelegationToken => tokens_and_telemetry::create_token,
        ApiKey::RenewDelegationToken => tokens_and_telemetry::renew_token,
        ApiKey::ExpireDelegationToken => tokens_and_telemetry::expire_token,
        ApiKey::DescribeDelegationToken => tokens_and_telemetry::describe_tokens,
        ApiKey::GetTelemetrySubscriptions => tokens_and_telemetry::get_subscriptions,
        ApiKey::PushTelemetry => tokens_and_telemetry::push,
        ApiKey::ListConfigResources => operators::list_config_resources,
        ApiKey::AddPartitionsToTxn => transactions::add_partitions,
        ApiKey::AddOffsetsToTxn => transactions::add_offsets,
        ApiKey::EndTxn => transactions::end,
        ApiKey::WriteTxnMarkers => transactions::write_markers,
        ApiKey::TxnOffsetCommit => transactions::offset_commit,
        ApiKey::DescribeProducers => transactions::describe_producers,
        ApiKey::DescribeTransactions => transactions::describe,
        ApiKey::ListTransactions => transactions::list,
        ApiKey::ShareGroupHeartbeat => share_apis::heartbeat,
        ApiKey::ShareGroupDescribe => share_apis::describe,
        ApiKey::ShareFetch => share_apis::fetch,
        ApiKey::ShareAcknowledge => share_apis::acknowledge,
        ApiKey::DescribeShareGroupOffsets => share_apis::describe_offsets,
        ApiKey::AlterShareGroupOffsets => share_apis::alter_offsets,
        ApiKey::DeleteShareGroupOffsets => share_apis::delete_offsets,
        ApiKey::StreamsGroupHeartbeat => streams_groups::heartbeat,
        ApiKey::StreamsGroupDescribe => streams_groups::describe,
        ApiKey::StreamsGroupTopologyDescriptionUpdate => streams_groups::topology_description_update,
        _ => return None,
    })
}

#[test]
fn every_advertised_version_is_served() {
    let node = DevNode::shared();
    let request = ApiVersionsRequest::default()
        .with_client_software_name(text("test"))
        .with_client_software_version(text("1.0"));
    let advertised: Vec<(ApiKey, i16, i16)> = node
        .client()
        .call(4, &request)
        .api_keys
        .iter()
        .map(|api| {
            (
                ApiKey::try_from(api.api_key).unwrap(),
                api.min_version,
                api.max_version,
            )
        })
        .collect();
    assert_eq!(advertised, ADVERTISED);

    let mut failures = Vec::new();
    for (key, from, to) in advertised {
        for version in from..=to {
            let Some(case) = newer_versions::case_of(key, version).or_else(|| case_of(key)) else {
                failures.push(format!("{key:?} {version} is advertised and has no case"));
                continue;
            };
            // Collect every failure, because a handler's bug usually affects several versions.
            if let Err(panic) = catch_unwind(AssertUnwindSafe(|| case(&node, version))) {
                let why = panic
                    .downcast_ref::<String>()
                    .map(String::as_str)
                    .or_else(|| panic.downcast_ref::<&str>().copied())
                    .unwrap_or("it panicked");
                failures.push(format!("{key:?} {version}: {why}"));
            }
        }
    }
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
}
