//! The APIs that need a follower, a dedicated controller or a second voter.

use harness::kafka_requests::{self, Producer, TOPIC};
use harness::{Client, Cluster, batch, free_port, text, topic_name, wait_until};
use kafka_protocol::messages::add_raft_voter_request::Listener;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{self as m, AddRaftVoterRequest, UnregisterControllerRequest};
use protocol::{ApiKey, ErrorCode};

use super::ground::TIMEOUT_MS;
use super::versions;

const BROKER: i8 = 4;

fn ids(ids: &[i32]) -> Vec<m::BrokerId> {
    ids.iter().copied().map(m::BrokerId).collect()
}

pub(crate) fn create_topic(client: &mut Client, name: &str, replicas: &[i32]) {
    let assignment = CreatableReplicaAssignment::default().with_broker_ids(ids(replicas));
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(vec![assignment]);
    let request = m::CreateTopicsRequest::default()
        .with_timeout_ms(TIMEOUT_MS)
        .with_topics(vec![topic]);
    assert_eq!(client.call(7, &request).topics[0].error_code, 0);
}

pub(crate) fn alter_config(client: &mut Client, (kind, name): (i8, &str), (key, value): (&str, &str)) -> i16 {
    let change = AlterableConfig::default()
        .with_name(text(key))
        .with_value(Some(text(value)));
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configs(vec![change]);
    client
        .call(
            1,
            &m::IncrementalAlterConfigsRequest::default().with_resources(vec![resource]),
        )
        .responses[0]
        .error_code
}

pub(crate) fn election(topic: &str) -> m::ElectLeadersRequest {
    let topic = m::elect_leaders_request::TopicPartitions::default()
        .with_topic(topic_name(topic))
        .with_partitions(vec![0]);
    m::ElectLeadersRequest::default().with_topic_partitions(Some(vec![topic]))
}

fn reassign(client: &mut Client, replicas: &[i32]) {
    let partition = ReassignablePartition::default().with_replicas(Some(ids(replicas)));
    let topic = ReassignableTopic::default()
        .with_name(topic_name(TOPIC))
        .with_partitions(vec![partition]);
    let response = client.call(
        0,
        &m::AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]),
    );
    assert_eq!(response.responses[0].partitions[0].error_code, 0);
}

/// Starts a controller and two brokers, which alone have `settings`. Returns a client of each broker.
fn start(settings: &[(&str, &str)]) -> (Cluster, [Client; 2]) {
    let mut cluster = Cluster::new(&[1, 2, 101])
        .with(settings)
        .with(&[("broker.session.timeout.ms", "60000")]);
    for (key, _) in settings {
        cluster.set_on(101, key, None);
    }
    let cluster = cluster.started();
    let clients = [1, 2].map(|id| Client::connect(cluster.address(id)));
    (cluster, clients)
}

#[test]
fn a_broker_creates_topics_with_its_own_defaults() {
    let (_cluster, [mut client, _]) = start(&[
        ("auto.create.topics.enable", "true"),
        ("num.partitions", "3"),
        ("default.replication.factor", "2"),
    ]);
    let topic = m::metadata_request::MetadataRequestTopic::default().with_name(Some(topic_name(TOPIC)));
    let request = m::MetadataRequest::default().with_topics(Some(vec![topic]));
    wait_until("the topic exists", || {
        client.call(12, &request).topics[0].error_code == 0
    });
    let partitions = client.call(12, &request).topics.remove(0).partitions;
    assert_eq!((partitions.len(), partitions[0].replica_nodes.len()), (3, 2));

    let grown = m::create_partitions_request::CreatePartitionsTopic::default()
        .with_name(topic_name(TOPIC))
        .with_count(4)
        .with_assignments(Some(Vec::new()));
    let request = m::CreatePartitionsRequest::default()
        .with_timeout_ms(TIMEOUT_MS)
        .with_topics(vec![grown]);
    assert_eq!(
        client.call(3, &request).results[0].error_code,
        ErrorCode::InvalidReplicaAssignment.code()
    );
}

#[test]
fn a_follower_describes_its_log_and_its_producers_until_they_expire() {
    let (cluster, [mut leader, mut follower]) = start(&[("producer.id.expiration.check.interval.ms", "50")]);
    create_topic(&mut leader, TOPIC, &[1, 2]);
    kafka_requests::produce(&cluster, 0, &Producer::new(&cluster, false).next_batch(b"a")).unwrap();
    for (replica_id, timestamp, expected) in [(-2, -2, 0), (-2, -1, 1), (-1, -1, -1)] {
        let topic = ListOffsetsTopic::default()
            .with_name(topic_name(TOPIC))
            .with_partitions(vec![ListOffsetsPartition::default().with_timestamp(timestamp)]);
        let request = m::ListOffsetsRequest::default()
            .with_replica_id(m::BrokerId(replica_id))
            .with_topics(vec![topic]);
        assert_eq!(
            follower.call(7, &request).topics[0].partitions[0].offset,
            expected
        );
    }
    for (epoch, expected) in [
        (0, ErrorCode::NotLeaderOrFollower),
        (1, ErrorCode::UnknownLeaderEpoch),
    ] {
        let topic = ListOffsetsTopic::default()
            .with_name(topic_name(TOPIC))
            .with_partitions(vec![
                ListOffsetsPartition::default().with_current_leader_epoch(epoch),
            ]);
        let request = m::ListOffsetsRequest::default()
            .with_replica_id(m::BrokerId(-1))
            .with_topics(vec![topic]);
        assert_eq!(
            follower.call(7, &request).topics[0].partitions[0].error_code,
            expected.code()
        );
    }
    let topic = m::describe_producers_request::TopicRequest::default()
        .with_name(topic_name(TOPIC))
        .with_partition_indexes(vec![0]);
    let request = m::DescribeProducersRequest::default().with_topics(vec![topic]);
    let mut producers = || {
        follower.call(0, &request).topics[0].partitions[0]
            .active_producers
            .len()
    };
    assert_eq!(producers(), 1);
    assert_eq!(
        alter_config(&mut leader, (BROKER, ""), ("producer.id.expiration.ms", "1")),
        0
    );
    wait_until("the producer expires", || producers() == 0);
}

#[test]
fn a_fetch_obeys_the_brokers_limit_and_learns_of_a_truncation() {
    let (cluster, [mut leader, _]) = start(&[("fetch.max.bytes", "1024")]);
    create_topic(&mut leader, TOPIC, &[1]);
    let large = batch(&[&[7; 600]]);
    for _ in 0..2 {
        kafka_requests::produce(&cluster, 0, &large).unwrap();
    }
    let mut fetch = |offset| {
        let partition = FetchPartition::default()
            .with_fetch_offset(offset)
            .with_last_fetched_epoch(0)
            .with_partition_max_bytes(1 << 20);
        let topic = FetchTopic::default()
            .with_topic(topic_name(TOPIC))
            .with_partitions(vec![partition]);
        leader
            .call(12, &m::FetchRequest::default().with_topics(vec![topic]))
            .responses[0]
            .partitions
            .remove(0)
    };
    assert_eq!(fetch(0).records.unwrap().len(), large.len());
    let past_end = fetch(5);
    assert_eq!((past_end.error_code, past_end.diverging_epoch.end_offset), (0, 2));
}

#[test]
fn reassignments_elections_and_unregistration_succeed() {
    const RATE: &str = "leader.replication.throttled.rate";
    let (mut cluster, [mut client, _]) = start(&[]);
    let described = |client: &mut Client, key| {
        let resource = m::describe_configs_request::DescribeConfigsResource::default()
            .with_resource_type(BROKER)
            .with_resource_name(text("1"))
            .with_configuration_keys(Some(vec![text(key)]));
        client
            .call(
                4,
                &m::DescribeConfigsRequest::default().with_resources(vec![resource]),
            )
            .results[0]
            .configs
            .pop()?
            .value
    };
    assert_eq!(described(&mut client, "broker.id"), Some(text("1")));
    assert_eq!(described(&mut client, RATE), None);
    create_topic(&mut client, TOPIC, &[1]);
    kafka_requests::produce(&cluster, 0, &batch(&[b"a"])).unwrap();
    assert_eq!(
        alter_config(
            &mut client,
            (2, TOPIC),
            ("leader.replication.throttled.replicas", "*")
        ),
        0
    );
    assert_eq!(alter_config(&mut client, (BROKER, "1"), (RATE, "1")), 0);
    assert_eq!(described(&mut client, RATE), Some(text("1")));
    reassign(&mut client, &[1, 2]);
    let list = m::ListPartitionReassignmentsRequest::default().with_topics(None);
    assert_eq!(
        client.call(0, &list).topics[0].partitions[0].adding_replicas,
        ids(&[2])
    );
    assert_eq!(alter_config(&mut client, (BROKER, "1"), (RATE, "1000000")), 0);
    wait_until("the replica is added", || client.call(0, &list).topics.is_empty());

    for (version, replicas) in versions(ApiKey::ElectLeaders).zip([[2, 1], [1, 2]].iter().cycle()) {
        reassign(&mut client, replicas);
        assert_eq!(
            client.call(version, &election(TOPIC)).replica_election_results[0].partition_result[0].error_code,
            0
        );
    }

    create_topic(&mut client, "alone", &[2]);
    cluster.kill(&[2]);
    let all = m::DescribeTopicPartitionsRequest::default();
    wait_until("the last leader is reported", || {
        client.call(0, &all).topics[0].partitions[0].last_known_elr == Some(ids(&[2]))
    });
    let response = client.call(
        0,
        &m::UnregisterBrokerRequest::default().with_broker_id(m::BrokerId(2)),
    );
    assert_eq!(response.error_code, 0, "{response:?}");
}

#[test]
fn features_and_voters_change_through_a_controller_listener() {
    let mut cluster = Cluster::new(&[101]).started();
    let mut client = Client::connect(cluster.address(101));
    for version in versions(ApiKey::UpdateFeatures) {
        let update =
            m::update_features_request::FeatureUpdateKey::default().with_feature(text("transaction.version"));
        let update = update
            .with_max_version_level(version)
            .with_allow_downgrade(version == 0);
        let response = client.call(
            version,
            &m::UpdateFeaturesRequest::default().with_feature_updates(vec![update]),
        );
        assert_eq!(
            (response.error_code, response.results.len()),
            (0, usize::from(version < 2)),
            "{response:?}"
        );
    }
    let first = cluster.address(101).to_string();
    for (version, voter_id) in versions(ApiKey::AddRaftVoter).zip(102..) {
        cluster.assign_port(voter_id, free_port());
        cluster.set_on(voter_id, "controller.quorum.voters", None);
        cluster.set_on(voter_id, "controller.quorum.bootstrap.servers", Some(&first));
        cluster.format(voter_id, &["--no-initial-controllers"]);
        cluster.start(&[voter_id]);
        let listeners = vec![
            Listener::default()
                .with_name(text("CONTROLLER"))
                .with_host(text("127.0.0.1"))
                .with_port(cluster.port(voter_id)),
        ];
        let request = AddRaftVoterRequest::default()
            .with_cluster_id(None)
            .with_timeout_ms(TIMEOUT_MS)
            .with_voter_id(voter_id)
            .with_listeners(listeners);
        let response = client.call(version, &request);
        assert_eq!(response.error_code, 0, "{response:?}");
    }
    let controllers = m::DescribeClusterRequest::default().with_endpoint_type(2);
    let (mut standbys, mut newest) = (Vec::new(), Client::connect(cluster.address(103)));
    wait_until("the newest voter knows the quorum", || {
        let quorum = newest.call(1, &controllers);
        standbys = quorum
            .brokers
            .iter()
            .map(|voter| voter.broker_id.0)
            .filter(|&id| id != quorum.controller_id.0)
            .collect();
        (quorum.brokers.len(), standbys.len()) == (3, 2)
    });
    // A standby forwards the requests.
    let mut client = Client::connect(cluster.address(standbys[1]));
    let response = client.call(
        0,
        &m::RemoveRaftVoterRequest::default()
            .with_cluster_id(None)
            .with_voter_id(standbys[0]),
    );
    assert_eq!(response.error_code, 0, "{response:?}");
    let active = client.call(1, &controllers).controller_id.0;
    let response = Client::connect(cluster.address(active)).call(
        0,
        &UnregisterControllerRequest::default().with_controller_id(standbys[1]),
    );
    assert_eq!(response.error_code, 0, "{response:?}");
}

#[test]
fn cordoned_directories_get_no_new_replicas() {
    const KEY: &str = "cordoned.log.dirs";
    let mut cluster = Cluster::new(&[1, 101]);
    let disks = ["a", "b"].map(|name| cluster.dir().join(name).display().to_string());
    cluster.set_on(1, "log.dirs", Some(&disks.join(",")));
    cluster.set_on(1, KEY, Some("*"));
    let cluster = cluster.started();
    let mut client = Client::connect(cluster.address(1));
    let directories = |client: &mut Client| -> Vec<_> {
        let described = client
            .call(5, &m::DescribeLogDirsRequest::default().with_topics(None))
            .results;
        described
            .iter()
            .map(|directory| (directory.is_cordoned, directory.topics.len()))
            .collect()
    };
    wait_until("the file's value is published", || {
        directories(&mut client) == [(true, 0); 2]
    });
    let topic = CreatableTopic::default()
        .with_name(topic_name(TOPIC))
        .with_num_partitions(4)
        .with_replication_factor(1);
    let create = m::CreateTopicsRequest::default()
        .with_timeout_ms(TIMEOUT_MS)
        .with_topics(vec![topic]);
    assert_eq!(
        client.call(7, &create).topics[0].error_code,
        ErrorCode::InvalidReplicationFactor.code()
    );
    assert_eq!(
        alter_config(&mut client, (BROKER, "1"), (KEY, "/elsewhere")),
        ErrorCode::InvalidRequest.code()
    );
    assert_eq!(alter_config(&mut client, (BROKER, "1"), (KEY, &disks[0])), 0);
    assert_eq!(client.call(7, &create).topics[0].error_code, 0);
    wait_until("the replicas exist", || {
        directories(&mut client) == [(true, 0), (false, 1)]
    });
}

#[test]
fn only_metadata_version_0_omits_the_replica_of_a_stopped_broker() {
    let (mut cluster, [mut client, _]) = start(&[]);
    create_topic(&mut client, TOPIC, &[1, 2]);
    cluster.stop(2);
    let topic = m::metadata_request::MetadataRequestTopic::default().with_name(Some(topic_name(TOPIC)));
    let request = m::MetadataRequest::default().with_topics(Some(vec![topic]));
    wait_until("broker 2 is fenced", || {
        client.call(1, &request).brokers.len() == 1
    });
    for (version, error, replicas) in [
        (0, ErrorCode::ReplicaNotAvailable, ids(&[1])),
        (1, ErrorCode::None, ids(&[1, 2])),
    ] {
        let partition = client
            .call(version, &request)
            .topics
            .remove(0)
            .partitions
            .remove(0);
        assert_eq!(
            (partition.error_code, partition.replica_nodes),
            (error.code(), replicas)
        );
    }
}
