//! The requests of Kafka's admin tools: ACLs, reassignments, the quorum, broker registrations, features and
//! configuration resources.

use kafka_protocol::messages::{
    AddRaftVoterRequest, AlterPartitionReassignmentsRequest, BrokerId, CreateAclsRequest, DeleteAclsRequest,
    DescribeAclsRequest, DescribeQuorumRequest, ListConfigResourcesRequest,
    ListPartitionReassignmentsRequest, RemoveRaftVoterRequest, TopicName, UnregisterBrokerRequest,
    UpdateFeaturesRequest,
    add_raft_voter_request::Listener,
    alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
    create_acls_request::AclCreation,
    delete_acls_request::DeleteAclsFilter,
    describe_quorum_request::{PartitionData, TopicData},
    update_features_request::FeatureUpdateKey,
};
use protocol::ErrorCode;

use super::ground::topic;
use harness::{DevNode, free_port, text, topic_name};

pub(crate) fn describe_acls(node: &DevNode, version: i16) {
    let response = node.client().call(version, &DescribeAclsRequest::default());
    assert_eq!(response.error_code, ErrorCode::SecurityDisabled.code());
    assert!(response.resources.is_empty());
}

pub(crate) fn create_acls(node: &DevNode, version: i16) {
    let one = AclCreation::default()
        .with_resource_type(2)
        .with_resource_name(text("t"))
        .with_principal(text("User:a"))
        .with_host(text("*"))
        .with_operation(3)
        .with_permission_type(3);
    let request = CreateAclsRequest::default().with_creations(vec![one.clone(), one]);
    let codes: Vec<_> = node.client().call(version, &request).results;
    let codes: Vec<_> = codes.iter().map(|result| result.error_code).collect();
    assert_eq!(codes, [ErrorCode::SecurityDisabled.code(); 2]);
}

pub(crate) fn delete_acls(node: &DevNode, version: i16) {
    let request = DeleteAclsRequest::default().with_filters(vec![DeleteAclsFilter::default()]);
    let response = node.client().call(version, &request);
    assert_eq!(response.filter_results.len(), 1);
    assert_eq!(
        response.filter_results[0].error_code,
        ErrorCode::SecurityDisabled.code()
    );
}

/// Requests a reassignment of partition 0, and returns its error code.
fn reassign(node: &DevNode, version: i16, topic: TopicName, replicas: Option<&[i32]>) -> ErrorCode {
    let replicas = replicas.map(|ids| ids.iter().copied().map(BrokerId).collect());
    let partition = ReassignablePartition::default().with_replicas(replicas);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![
        ReassignableTopic::default()
            .with_name(topic)
            .with_partitions(vec![partition]),
    ]);
    let response = node.client().call(version, &request);
    assert_eq!(response.error_code, 0);
    ErrorCode::from_code(response.responses[0].partitions[0].error_code).unwrap()
}

pub(crate) fn alter_partition_reassignments(node: &DevNode, version: i16) {
    let name = topic(node, &format!("reassigned-{version}")).name;
    for (replicas, expected) in [
        (Some(&[1][..]), ErrorCode::None),
        (Some(&[2]), ErrorCode::InvalidReplicaAssignment),
        (None, ErrorCode::NoReassignmentInProgress),
    ] {
        assert_eq!(reassign(node, version, topic_name(&name), replicas), expected);
    }
    let nowhere = reassign(node, version, topic_name("not-there"), None);
    assert_eq!(nowhere, ErrorCode::UnknownTopicOrPartition);
}

pub(crate) fn list_partition_reassignments(node: &DevNode, version: i16) {
    let response = node.client().call(
        version,
        &ListPartitionReassignmentsRequest::default().with_topics(None),
    );
    assert_eq!((response.error_code, response.topics.len()), (0, 0));
}

pub(crate) fn describe_quorum(node: &DevNode, version: i16) {
    let request = DescribeQuorumRequest::default().with_topics(vec![
        TopicData::default()
            .with_topic_name(topic_name("__cluster_metadata"))
            .with_partitions(vec![PartitionData::default()]),
    ]);
    let response = node.client().call(version, &request);
    assert_eq!(response.error_code, 0);
    let log = &response.topics[0].partitions[0];
    assert_eq!((log.error_code, log.current_voters.len()), (0, 1));
    assert_eq!(log.leader_id, log.current_voters[0].replica_id);
    assert!(log.high_watermark > 0 && log.leader_epoch > 0);
    assert_eq!(response.nodes.len(), usize::from(version >= 2));
}

pub(crate) fn update_features(node: &DevNode, version: i16) {
    let update = FeatureUpdateKey::default()
        .with_feature(text("no.such.feature"))
        .with_max_version_level(1);
    let update = if version >= 1 {
        update.with_upgrade_type(1)
    } else {
        update
    };
    let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
    let response = node.client().call(version, &request);
    assert_eq!(response.error_code, ErrorCode::InvalidUpdateVersion.code());
}

pub(crate) fn unregister_broker(node: &DevNode, version: i16) {
    let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(77));
    let response = node.client().call(version, &request);
    assert_eq!(response.error_code, ErrorCode::BrokerIdNotRegistered.code());
}

/// Tests AddRaftVoter with an unreachable address, and with another cluster's id.
pub(crate) fn add_raft_voter(node: &DevNode, version: i16) {
    let listener = Listener::default()
        .with_name(text("CONTROLLER"))
        .with_host(text("127.0.0.1"))
        .with_port(free_port());
    let request = AddRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_voter_id(77)
        .with_timeout_ms(1_000)
        .with_listeners(vec![listener]);
    let response = node.client().call(version, &request);
    assert_eq!(
        response.error_code,
        ErrorCode::RequestTimedOut.code(),
        "{response:?}"
    );
    let elsewhere = request.with_cluster_id(Some(text("another")));
    let response = node.client().call(version, &elsewhere);
    assert_eq!(response.error_code, ErrorCode::InconsistentClusterId.code());
}

pub(crate) fn remove_raft_voter(node: &DevNode, version: i16) {
    let request = RemoveRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_voter_id(77);
    let response = node.client().call(version, &request);
    assert_eq!(
        response.error_code,
        ErrorCode::VoterNotFound.code(),
        "{response:?}"
    );
}

pub(crate) fn list_config_resources(node: &DevNode, version: i16) {
    const TOPIC: i8 = 2;
    const BROKER: i8 = 4;
    let name = topic(node, &format!("configured-{version}")).name;
    let mut client = node.client();
    let mut ask = |kinds: &[i8]| {
        let request = ListConfigResourcesRequest::default().with_resource_types(kinds.to_vec());
        let response = client.call(version, &request);
        let listed = response.config_resources.iter();
        let listed: Vec<_> = listed
            .map(|resource| (resource.resource_type, resource.resource_name.to_string()))
            .collect();
        (response.error_code, listed)
    };
    let (error, all) = ask(&[]);
    assert_eq!(error, 0);
    if version == 0 {
        assert!(
            all.is_empty(),
            "version 0 asks for client metrics, and there are none"
        );
        return;
    }
    assert!(all.contains(&(TOPIC, name)) && all.contains(&(BROKER, "1".to_owned())));
    assert_eq!(ask(&[BROKER]), (0, vec![(BROKER, "1".to_owned())]));
    assert_eq!(ask(&[99]).0, ErrorCode::UnsupportedVersion.code());
}
