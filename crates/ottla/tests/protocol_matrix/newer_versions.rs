//! The newest versions of APIs, where they need other cases than the older versions.

use kafka_protocol::messages::{
    self as codec, AddRaftVoterRequest, ApiVersionsRequest, DeleteGroupsRequest, DescribeLogDirsRequest,
    ListOffsetsRequest, OffsetCommitRequest, OffsetFetchRequest, TxnOffsetCommitRequest,
    UnregisterControllerRequest, WriteTxnMarkersRequest, add_partitions_to_txn_request as add_partitions,
    add_raft_voter_request, list_offsets_request, offset_commit_request, offset_fetch_request,
    txn_offset_commit_request, write_txn_markers_request,
};
use protocol::{ApiKey, ErrorCode};
use uuid::Uuid;

use super::consumer_groups::Member;
use super::ground::{TIMEOUT_MS, produce, topic, wait_for};
use super::group_offsets::committed;
use super::groups::coordinator;
use super::transactions::{Writer, stable};
use super::{ADVERTISED, Case};
use harness::{Client, DevNode, batch, free_port, text, topic_name};

const NO_SUCH_ID: Uuid = Uuid::from_u128(404);

/// The case for a version that differs from the older versions of its API.
pub(crate) fn case_of(key: ApiKey, version: i16) -> Option<Case> {
    Some(match (key, version) {
        (ApiKey::ListOffsets, 11) => list_offsets,
        (ApiKey::OffsetCommit, 10) => offset_commit,
        (ApiKey::OffsetFetch, 10) => offset_fetch,
        (ApiKey::ApiVersions, 5) => api_versions,
        (ApiKey::AddPartitionsToTxn, 4..) => add_or_verify_partitions,
        (ApiKey::WriteTxnMarkers, 2) => write_markers,
        (ApiKey::TxnOffsetCommit, 6) => transactional_commit,
        (ApiKey::DescribeLogDirs, 5) => describe_log_dirs,
        (ApiKey::DeleteGroups, 3) => delete_groups,
        (ApiKey::AddRaftVoter, 1) => add_raft_voter,
        (ApiKey::UnregisterController, 0) => unregister_controller,
        _ => return None,
    })
}

fn error(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).unwrap()
}

/// Commits one offset for each topic id and partition, as a member with an epoch or as `("", -1)`.
fn commit(
    client: &mut Client,
    group: &str,
    member: (&str, i32),
    partitions: &[(Uuid, i32)],
) -> Vec<ErrorCode> {
    let topics = partitions.iter().map(|&(topic_id, partition_index)| {
        offset_commit_request::OffsetCommitRequestTopic::default()
            .with_topic_id(topic_id)
            .with_partitions(vec![
                offset_commit_request::OffsetCommitRequestPartition::default()
                    .with_partition_index(partition_index)
                    .with_committed_offset(7)
                    .with_committed_leader_epoch(3)
                    .with_committed_metadata(Some(text("note"))),
            ])
    });
    let request = OffsetCommitRequest::default()
        .with_group_id(text(group).into())
        .with_member_id(text(member.0))
        .with_generation_id_or_member_epoch(member.1)
        .with_topics(topics.collect());
    let topics = client.call(10, &request).topics;
    let answered = topics
        .iter()
        .map(|topic| (topic.topic_id, topic.partitions[0].partition_index));
    assert_eq!(answered.collect::<Vec<_>>(), partitions);
    topics
        .iter()
        .map(|topic| error(topic.partitions[0].error_code))
        .collect()
}

/// The topic id, offset and error of partition 0 of these topics, or of all topics.
fn fetch(client: &mut Client, group: &str, ids: Option<&[Uuid]>) -> Vec<(Uuid, i64, ErrorCode)> {
    let wanted = |&topic_id: &Uuid| {
        offset_fetch_request::OffsetFetchRequestTopics::default()
            .with_topic_id(topic_id)
            .with_partition_indexes(vec![0])
    };
    let request = OffsetFetchRequest::default()
        .with_groups(vec![
            offset_fetch_request::OffsetFetchRequestGroup::default()
                .with_group_id(text(group).into())
                .with_topics(ids.map(|ids| ids.iter().map(wanted).collect())),
        ])
        .with_require_stable(false);
    let fetched = client.call(10, &request).groups.remove(0);
    assert_eq!((fetched.group_id.as_str(), fetched.error_code), (group, 0));
    let offsets = fetched.topics.iter().map(|topic| {
        let partition = &topic.partitions[0];
        (
            topic.topic_id,
            partition.committed_offset,
            error(partition.error_code),
        )
    });
    offsets.collect()
}

fn offset_commit(node: &DevNode, _: i16) {
    let group = "commit-by-id";
    let id = topic(node, group).id;
    let mut client = coordinator(node, group);
    assert_eq!(
        commit(&mut client, group, ("", -1), &[(NO_SUCH_ID, 0), (id, 0), (id, 9)]),
        [
            ErrorCode::UnknownTopicId,
            ErrorCode::None,
            ErrorCode::UnknownTopicOrPartition
        ]
    );
    assert_eq!(
        committed(&mut client, 9, group, Some(group)),
        Some((7, 3, "note".to_owned()))
    );

    // A commit for a deleted topic does not reach the next topic of that name.
    let delete = codec::DeleteTopicsRequest::default()
        .with_topic_names(vec![topic_name(group)])
        .with_timeout_ms(TIMEOUT_MS);
    assert_eq!(client.call(5, &delete).responses[0].error_code, 0);
    let successor = topic(node, group).id;
    assert_eq!(
        commit(&mut client, group, ("", -1), &[(id, 0)]),
        [ErrorCode::UnknownTopicId]
    );
    assert_eq!(
        fetch(&mut client, group, Some(&[successor])),
        [(successor, -1, ErrorCode::None)]
    );
}

fn offset_fetch(node: &DevNode, _: i16) {
    let group = "fetch-by-id";
    let id = topic(node, group).id;
    let mut client = coordinator(node, group);
    assert_eq!(fetch(&mut client, group, None), []);
    assert_eq!(
        commit(&mut client, group, ("", -1), &[(id, 0)]),
        [ErrorCode::None]
    );
    assert_eq!(fetch(&mut client, group, None), [(id, 7, ErrorCode::None)]);
    assert_eq!(
        fetch(&mut client, group, Some(&[NO_SUCH_ID, id])),
        [
            (id, 7, ErrorCode::None),
            (NO_SUCH_ID, -1, ErrorCode::UnknownTopicId)
        ]
    );
}

fn commit_in_transaction(writer: &mut Writer, group: &str, member: (&str, i32), topic_id: Uuid) -> ErrorCode {
    let request = TxnOffsetCommitRequest::default()
        .with_transactional_id(writer.id.clone())
        .with_group_id(text(group).into())
        .with_producer_id(writer.producer_id)
        .with_producer_epoch(writer.epoch)
        .with_member_id(text(member.0))
        .with_generation_id_or_member_epoch(member.1)
        .with_group_instance_id(None)
        .with_topics(vec![
            txn_offset_commit_request::TxnOffsetCommitRequestTopic::default()
                .with_topic_id(topic_id)
                .with_partitions(vec![
                    txn_offset_commit_request::TxnOffsetCommitRequestPartition::default()
                        .with_committed_offset(8),
                ]),
        ]);
    let topic = writer.client.call(6, &request).topics.remove(0);
    assert_eq!(topic.topic_id, topic_id);
    error(topic.partitions[0].error_code)
}

fn transactional_commit(node: &DevNode, _: i16) {
    let group = "transactional-commit-by-id";
    let id = topic(node, group).id;
    let mut client = coordinator(node, group);
    let mut writer = Writer::new(node, 4, group);
    let mut commit = |member, id| commit_in_transaction(&mut writer, group, member, id);
    assert_eq!(commit(("", -1), NO_SUCH_ID), ErrorCode::UnknownTopicId);
    assert_eq!(commit(("stranger", 4), id), ErrorCode::GroupIdNotFound);
    assert_eq!(commit(("", -1), id), ErrorCode::None);
    assert_eq!(fetch(&mut client, group, None), []);
    assert_eq!(writer.end(5, true), 0);
    wait_for("the offset", || {
        fetch(&mut client, group, None) == [(id, 8, ErrorCode::None)]
    });
}

/// KIP-1251.
#[test]
fn an_older_epoch_may_commit_only_the_partitions_held_since_then() {
    let node = DevNode::shared();
    let group = "assignment-epochs";
    let mut member = Member::new(&node, 1, group, "held-first");
    let (first, later, foreign) = (
        member.topic.id,
        topic(&node, "held-later").id,
        topic(&node, "not-held").id,
    );
    let mut client = coordinator(&node, group);
    let old = member.join(&mut client);
    let mut new = old;
    wait_for("the second topic", || {
        let both = vec![topic_name("held-first"), topic_name("held-later")];
        let response = member.send(
            &mut client,
            &member.beat(new).with_subscribed_topic_names(Some(both)),
        );
        new = response.member_epoch;
        response
            .assignment
            .is_some_and(|assignment| assignment.topic_partitions.len() == 2)
    });
    let id = member.beat(new).member_id;
    let (ok, stale) = (ErrorCode::None, ErrorCode::StaleMemberEpoch);
    let mut writer = Writer::new(&node, 4, group);
    for (epoch, topic, expected) in [
        (old, first, ok),
        (old - 1, first, stale),
        (new + 1, first, stale),
        (old, later, stale),
        (new, later, ok),
        (old, foreign, stale),
        (new, foreign, ok),
    ] {
        assert_eq!(
            commit(&mut client, group, (&id, epoch), &[(topic, 0)]),
            [expected],
            "{epoch}"
        );
        assert_eq!(
            commit_in_transaction(&mut writer, group, (&id, epoch), topic),
            expected,
            "{epoch}"
        );
    }
    assert_eq!(
        commit(&mut client, group, (&id, old), &[(first, 0), (later, 0)]),
        [stale, stale]
    );
    assert_eq!(writer.end(5, false), 0);
}

fn api_versions(node: &DevNode, version: i16) {
    let cluster = node.client().call(0, &codec::DescribeClusterRequest::default());
    let (own_cluster, own_node) = (cluster.cluster_id.as_str(), cluster.brokers[0].broker_id.0);
    for (cluster_id, node_id, expected) in [
        (None, -1, ErrorCode::None),
        (Some(own_cluster), own_node, ErrorCode::None),
        (Some(own_cluster), own_node + 1, ErrorCode::RebootstrapRequired),
        (Some("another"), own_node, ErrorCode::RebootstrapRequired),
        (Some(own_cluster), -1, ErrorCode::InvalidRequest),
        (None, own_node, ErrorCode::InvalidRequest),
    ] {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(text("test"))
            .with_client_software_version(text("1.0"))
            .with_cluster_id(cluster_id.map(text))
            .with_node_id(node_id);
        let mut client = node.client();
        let response = client.call(version, &request);
        assert_eq!(error(response.error_code), expected, "{request:?}");
        if expected == ErrorCode::RebootstrapRequired {
            client.expect_silent_close("a client that expects another node");
        } else if expected.is_none() {
            assert_eq!(response.api_keys.len(), ADVERTISED.len());
            let levels = response.finalized_features.iter();
            let levels: Vec<_> = levels
                .map(|feature| (feature.name.as_str(), feature.max_version_level))
                .collect();
            for feature in [
                ("group.version", 1),
                ("eligible.leader.replicas.version", 1),
                ("share.version", 2),
                ("streams.version", 1),
            ] {
                assert!(levels.contains(&feature), "{levels:?}");
            }
        }
    }
}

#[test]
fn features_that_are_always_enabled_accept_only_their_level() {
    let node = DevNode::shared();
    for (level, expected) in [
        (1, ErrorCode::None),
        (0, ErrorCode::InvalidUpdateVersion),
        (2, ErrorCode::InvalidUpdateVersion),
    ] {
        let update = codec::update_features_request::FeatureUpdateKey::default()
            .with_feature(text("group.version"))
            .with_max_version_level(level);
        let request = codec::UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
        assert_eq!(error(node.client().call(2, &request).error_code), expected);
    }
}

fn list_offsets(node: &DevNode, version: i16) {
    let topic = topic(node, "list-offsets-11");
    let mut client = node.client();
    produce(&mut client, &topic, batch(&[b"a"]));
    let mut list = |version, timestamp| {
        let request = ListOffsetsRequest::default()
            .with_replica_id((-1).into())
            .with_topics(vec![
                list_offsets_request::ListOffsetsTopic::default()
                    .with_name(text(&topic.name).into())
                    .with_partitions(vec![
                        list_offsets_request::ListOffsetsPartition::default().with_timestamp(timestamp),
                    ]),
            ]);
        let found = client
            .call(version, &request)
            .topics
            .remove(0)
            .partitions
            .remove(0);
        (error(found.error_code), found.offset)
    };
    assert_eq!(list(version, -1), (ErrorCode::None, 1));
    assert_eq!(
        list(version, -6),
        (ErrorCode::None, -1),
        "the topic is not tiered"
    );
    assert_eq!(list(version - 1, -6), (ErrorCode::UnsupportedVersion, -1));
}

fn add_or_verify_partitions(node: &DevNode, version: i16) {
    let name = format!("add-for-leader-{version}");
    topic(node, &name);
    let mut writer = Writer::new(node, 4, &name);
    let mut ask = |verify_only, partitions| {
        let topic = add_partitions::AddPartitionsToTxnTopic::default()
            .with_name(topic_name(&name))
            .with_partitions(partitions);
        let transaction = add_partitions::AddPartitionsToTxnTransaction::default()
            .with_transactional_id(writer.id.clone())
            .with_producer_id(writer.producer_id)
            .with_producer_epoch(writer.epoch)
            .with_verify_only(verify_only)
            .with_topics(vec![topic]);
        let request = codec::AddPartitionsToTxnRequest::default().with_transactions(vec![transaction]);
        let response = writer.client.call(version, &request);
        let results = response.results_by_transaction[0].topic_results[0]
            .results_by_partition
            .iter();
        results
            .map(|result| error(result.partition_error_code))
            .collect::<Vec<_>>()
    };
    let absent = if version >= 5 {
        ErrorCode::TransactionAbortable
    } else {
        ErrorCode::InvalidTxnState
    };
    assert_eq!(
        ask(false, vec![0, 9]),
        [
            ErrorCode::OperationNotAttempted,
            ErrorCode::UnknownTopicOrPartition
        ]
    );
    assert_eq!(ask(true, vec![0]), [absent]);
    assert_eq!(ask(false, vec![0]), [ErrorCode::None]);
    assert_eq!(ask(true, vec![0]), [ErrorCode::None]);
    assert_eq!(writer.end(5, false), 0);
}

/// In transaction protocol V2, only a marker with a bumped epoch ends an open transaction.
fn write_markers(node: &DevNode, version: i16) {
    let topic = topic(node, "write-markers-2");
    let mut writer = Writer::new(node, 4, &topic.name);
    assert_eq!(writer.write(13, &topic), (0, 0));
    let abort = |producer_epoch| {
        let marker = write_txn_markers_request::WritableTxnMarker::default()
            .with_producer_id(writer.producer_id)
            .with_producer_epoch(producer_epoch)
            .with_transaction_version(2)
            .with_topics(vec![
                write_txn_markers_request::WritableTxnMarkerTopic::default()
                    .with_name(text(&topic.name).into())
                    .with_partition_indexes(vec![0]),
            ]);
        let response = node.client().call(
            version,
            &WriteTxnMarkersRequest::default().with_markers(vec![marker]),
        );
        error(response.markers[0].topics[0].partitions[0].error_code)
    };
    assert_eq!(abort(writer.epoch), ErrorCode::InvalidProducerEpoch);
    assert_eq!(abort(writer.epoch + 1), ErrorCode::None);
    assert_eq!(stable(node, 17, &topic), (2, Some(vec![0])));
    assert_eq!(writer.end(5, false), 0);
}

fn describe_log_dirs(node: &DevNode, version: i16) {
    let response = node
        .client()
        .call(version, &DescribeLogDirsRequest::default().with_topics(None));
    let directory = &response.results[0];
    assert_eq!(
        (response.error_code, directory.error_code, directory.is_cordoned),
        (0, 0, false)
    );
    assert!(directory.total_bytes > 0 && !directory.topics.is_empty());
}

fn delete_groups(node: &DevNode, version: i16) {
    let group = "delete-3";
    let id = topic(node, "delete-groups-3").id;
    let mut client = coordinator(node, group);
    assert_eq!(
        commit(&mut client, group, ("", -1), &[(id, 0)]),
        [ErrorCode::None]
    );
    let request = DeleteGroupsRequest::default().with_groups_names(vec![text(group).into()]);
    for expected in [ErrorCode::None, ErrorCode::GroupIdNotFound] {
        let result = client.call(version, &request).results.remove(0);
        assert_eq!(
            (result.group_id.as_str(), error(result.error_code)),
            (group, expected)
        );
    }
}

fn add_raft_voter(node: &DevNode, version: i16) {
    let request = AddRaftVoterRequest::default()
        .with_cluster_id(Some(text("another")))
        .with_voter_id(77)
        .with_listeners(vec![
            add_raft_voter_request::Listener::default()
                .with_name(text("CONTROLLER"))
                .with_host(text("127.0.0.1"))
                .with_port(free_port()),
        ]);
    assert_eq!(
        error(node.client().call(version, &request).error_code),
        ErrorCode::InconsistentClusterId
    );
}

fn unregister_controller(node: &DevNode, version: i16) {
    let mut client = node.client();
    // The only node is also the active controller.
    let active = client.call(0, &codec::DescribeClusterRequest::default()).brokers[0]
        .broker_id
        .0;
    for (controller_id, expected) in [
        (77, ErrorCode::ControllerIdNotRegistered),
        (active, ErrorCode::InvalidRequest),
    ] {
        let response = client.call(
            version,
            &UnregisterControllerRequest::default().with_controller_id(controller_id),
        );
        assert_eq!(error(response.error_code), expected, "{response:?}");
    }
}
