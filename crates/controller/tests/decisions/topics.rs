//! Tests for creating, expanding and deleting topics, and for every way in which that is rejected.

use controller::decisions;
use protocol::{
    BrokerId, ErrorCode, TopicId,
    grpc::v1::{
        ConfigEntry, CreatePartitionsRequest, CreateTopicsRequest, CreatedTopic, DeleteTopicsRequest,
        NewPartitions, NewTopic, ReplicaAssignment, TopicRef,
    },
};

use super::cluster::{Cluster, code, dir};

fn requested_change(name: &str, partitions: i32, replication_factor: i32) -> NewTopic {
    NewTopic {
        name: name.to_owned(),
        partitions,
        replication_factor,
        ..NewTopic::default()
    }
}

fn assigned(name: &str, assignments: &[(i32, &[i32])]) -> NewTopic {
    NewTopic {
        assignments: assignments
            .iter()
            .map(|(partition, brokers)| ReplicaAssignment {
                partition: *partition,
                brokers: brokers.to_vec(),
            })
            .collect(),
        ..requested_change(name, -1, -1)
    }
}

fn configured(name: &str, key: &str, value: Option<&str>) -> NewTopic {
    NewTopic {
        configs: vec![ConfigEntry {
            key: key.to_owned(),
            value: value.map(str::to_owned),
        }],
        ..requested_change(name, 1, 1)
    }
}

fn create(cluster: &mut Cluster, topics: Vec<NewTopic>) -> Vec<CreatedTopic> {
    cluster.create_with(&CreateTopicsRequest {
        topics,
        ..CreateTopicsRequest::default()
    })
}

#[test]
fn inconsistent_topic_configs_are_rejected() {
    let mut cluster = Cluster::with_brokers(&[1], |_| "");
    let lags = |name: &str, least: &str, limit: &str| {
        let mut requested_change = configured(name, "min.compaction.lag.ms", Some(least));
        requested_change
            .configs
            .extend(configured(name, "max.compaction.lag.ms", Some(limit)).configs);
        requested_change
    };
    let created = create(&mut cluster, vec![lags("a", "6", "5"), lags("b", "5", "5")]);
    let codes: Vec<_> = created.iter().map(|topic| code(topic.error.as_ref())).collect();
    assert_eq!(codes, [ErrorCode::InvalidConfig, ErrorCode::None]);
    let message = created[0].error.as_ref().map(|error| error.message.as_str());
    assert_eq!(
        message,
        Some("conflict topic config setting min.compaction.lag.ms (6) > max.compaction.lag.ms (5)")
    );
}

#[test]
fn a_topic_is_created_atomically() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3], |_| "");
    let created = create(
        &mut cluster,
        vec![NewTopic {
            configs: configured("x", "retention.ms", Some("5")).configs,
            ..requested_change("t", 6, 3)
        }],
    )
    .remove(0);
    assert_eq!(code(created.error.as_ref()), ErrorCode::None);
    assert_eq!((created.partitions, created.replication_factor), (6, 3));
    let config = |key: &str| {
        let found = created.configs.iter().find(|config| config.key == key);
        found.and_then(|config| config.value.clone())
    };
    assert_eq!(config("retention.ms").as_deref(), Some("5"));
    assert_eq!(config("min.insync.replicas").as_deref(), Some("2"));
    let topic = cluster.image.topic("t").expect("created");
    assert_eq!(
        topic.id,
        TopicId::from_slice(&created.topic_id).expect("16 bytes")
    );
    let leaders = |id: i32| {
        let partitions = topic.partitions.values();
        partitions.filter(|p| p.leader == Some(BrokerId(id))).count()
    };
    assert_eq!([leaders(1), leaders(2), leaders(3)], [2, 2, 2]);
}

#[test]
fn topic_defaults_come_from_the_controller() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3], |_| "");
    cluster.defaults(&[("num.partitions", "4"), ("default.replication.factor", "2")]);
    let created = create(&mut cluster, vec![requested_change("t", -1, -1)]).remove(0);
    assert_eq!((created.partitions, created.replication_factor), (4, 2));
}

#[test]
fn names_that_differ_in_case_are_rejected_only_if_the_storage_ignores_it() {
    for (ignores_case, expected) in [(false, ErrorCode::None), (true, ErrorCode::InvalidTopicException)] {
        let mut cluster = Cluster::with_brokers(&[1], |_| "");
        cluster.defaults.storage_ignores_case = ignores_case;
        let topics = ["orders", "Orders"].map(|name| requested_change(name, 1, 1));
        let created = create(&mut cluster, topics.into());
        let codes: Vec<_> = created.iter().map(|topic| code(topic.error.as_ref())).collect();
        assert_eq!(codes, [ErrorCode::None, expected]);
        let message = &created[1].error.as_ref().expect("an error field").message;
        let names_both = message.contains(r#""Orders""#) && message.contains(r#""orders""#);
        assert_eq!(names_both, ignores_case, "{message}");
    }
}

#[test]
fn each_rejection_has_the_kafka_error_code() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3], |_| "");
    cluster.fence(3);
    create(
        &mut cluster,
        vec![requested_change("taken", 1, 1), requested_change("a.b", 1, 1)],
    );
    let contradiction = NewTopic {
        replication_factor: 1,
        ..assigned("t", &[(0, &[1])])
    };
    let cases = vec![
        (requested_change("", 1, 1), ErrorCode::InvalidTopicException),
        (requested_change("..", 1, 1), ErrorCode::InvalidTopicException),
        (requested_change("a/b", 1, 1), ErrorCode::InvalidTopicException),
        (requested_change("a_b", 1, 1), ErrorCode::InvalidTopicException),
        (
            requested_change("__cluster_metadata", 1, 1),
            ErrorCode::InvalidRequest,
        ),
        (requested_change("taken", 1, 1), ErrorCode::TopicAlreadyExists),
        (requested_change("t", 0, 1), ErrorCode::InvalidPartitions),
        (requested_change("t", -2, 1), ErrorCode::InvalidPartitions),
        (requested_change("t", i32::MAX, 1), ErrorCode::InvalidPartitions),
        (requested_change("t", 1, 0), ErrorCode::InvalidReplicationFactor),
        (requested_change("t", 1, -2), ErrorCode::InvalidReplicationFactor),
        (requested_change("t", 1, 4), ErrorCode::InvalidReplicationFactor),
        (
            requested_change("t", 1, i32::MAX),
            ErrorCode::InvalidReplicationFactor,
        ),
        (configured("t", "nope", Some("1")), ErrorCode::InvalidConfig),
        (
            configured("t", "segment.bytes", Some("1")),
            ErrorCode::InvalidConfig,
        ),
        (configured("t", "segment.bytes", None), ErrorCode::InvalidConfig),
        (contradiction, ErrorCode::InvalidRequest),
        (assigned("t", &[(1, &[1])]), ErrorCode::InvalidReplicaAssignment),
        (assigned("t", &[(0, &[])]), ErrorCode::InvalidReplicaAssignment),
        (
            assigned("t", &[(0, &[1, 1])]),
            ErrorCode::InvalidReplicaAssignment,
        ),
        (
            assigned("t", &[(0, &[1, 9])]),
            ErrorCode::InvalidReplicaAssignment,
        ),
        (assigned("t", &[(0, &[3])]), ErrorCode::InvalidReplicaAssignment),
        (
            assigned("t", &[(0, &[1]), (1, &[1, 2])]),
            ErrorCode::InvalidReplicaAssignment,
        ),
    ];
    let before = cluster.image.clone();
    for (requested_change, expected) in cases {
        let created = create(&mut cluster, vec![requested_change.clone()]).remove(0);
        assert_eq!(code(created.error.as_ref()), expected, "{requested_change:?}");
    }
    assert_eq!(cluster.image, before);
}

#[test]
fn later_topics_in_a_request_see_the_earlier_ones() {
    let mut cluster = Cluster::with_brokers(&[1], |_| "");
    let requested_changes = vec![
        requested_change("x.y", 1, 1),
        requested_change("x_y", 1, 1),
        requested_change("twice", 1, 1),
        requested_change("twice", 1, 1),
        requested_change("big", 9_999, 1),
        requested_change("more", 2, 1),
    ];
    let codes: Vec<_> = create(&mut cluster, requested_changes)
        .iter()
        .map(|created| code(created.error.as_ref()))
        .collect();
    assert_eq!(
        codes,
        [
            ErrorCode::None,
            ErrorCode::InvalidTopicException,
            ErrorCode::InvalidRequest,
            ErrorCode::InvalidRequest,
            ErrorCode::None,
            ErrorCode::PolicyViolation,
        ]
    );
}

#[test]
fn only_live_assigned_replicas_start_in_the_isr() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3], |_| "");
    cluster.fence(1);
    let tp = cluster.create("t", &[1, 2, 3], &[]);
    assert_eq!(cluster.state(tp), (Some(2), vec![2, 3], vec![]));
}

#[test]
fn a_down_broker_does_not_block_creating_topics_or_partitions() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3], |_| "");
    cluster.fence(3);
    let created = create(&mut cluster, vec![requested_change("t", 1, 3)]).remove(0);
    assert_eq!(code(created.error.as_ref()), ErrorCode::None);
    let request = CreatePartitionsRequest {
        topics: vec![NewPartitions {
            name: "t".to_owned(),
            count: 4,
            assignments: Vec::new(),
        }],
        ..CreatePartitionsRequest::default()
    };
    let outcome = decisions::create_partitions(cluster.view(), &request, 7);
    assert_eq!(code(cluster.commit(outcome)[0].error.as_ref()), ErrorCode::None);
    let partitions = &cluster.image.topic("t").expect("created").partitions;
    assert_eq!(partitions.len(), 4);
    for partition in partitions.values() {
        assert_eq!((partition.replicas.len(), partition.isr.len()), (3, 2));
        assert!(partition.leader.is_some() && partition.elr.is_empty());
    }
}

/// Found in simulation: such a partition lost its only candidate with that broker's disk and stayed without
/// a leader, although nothing had been acknowledged that the others lacked.
#[test]
fn down_replicas_start_in_the_elr_if_the_isr_is_below_the_minimum() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3], |_| "");
    cluster.fence(1);
    cluster.fence(2);
    let tp = cluster.create("t", &[1, 2, 3], &[]);
    let alone = cluster.create("alone", &[1, 2, 3], &[("min.insync.replicas", "1")]);
    assert_eq!(cluster.state(tp), (Some(3), vec![3], vec![1, 2]));
    assert_eq!(
        cluster.state(alone),
        (Some(3), vec![3], vec![]),
        "what 3 acknowledges alone the others lack"
    );
    let mut wiped = cluster.registration(3);
    wiped.log_dirs = vec![dir(33).to_vec().into()];
    cluster.register(&wiped);
    assert_eq!(
        cluster.state(tp),
        (None, vec![], vec![1, 2, 3]),
        "3 may find its disk"
    );
    assert_eq!(cluster.state(alone), (None, vec![], vec![3]));
    cluster.unfence(1);
    assert_eq!(cluster.state(tp), (Some(1), vec![1], vec![2, 3]));
    cluster.unfence(3);
    assert_eq!(
        cluster.state(tp),
        (Some(1), vec![1], vec![2]),
        "it restart the log"
    );
    assert_eq!(cluster.state(alone), (None, vec![], vec![3]));
}

#[test]
fn validate_only_and_auto_create_have_no_unwanted_effects() {
    let mut cluster = Cluster::with_brokers(&[1], |_| "");
    let validated = cluster.create_with(&CreateTopicsRequest {
        topics: vec![requested_change("t", 1, 1)],
        validate_only: true,
        ..CreateTopicsRequest::default()
    });
    assert_eq!(code(validated[0].error.as_ref()), ErrorCode::None);
    let auto = cluster.create_with(&CreateTopicsRequest {
        topics: vec![requested_change("__consumer_offsets", 1, 1)],
        auto_create: true,
        ..CreateTopicsRequest::default()
    });
    assert_eq!(code(auto[0].error.as_ref()), ErrorCode::InvalidTopicException);
    assert!(cluster.image.topics.is_empty());
}

#[test]
fn partitions_are_added() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3], |_| "");
    let offsets = "__consumer_offsets";
    create(
        &mut cluster,
        vec![
            requested_change("t", 2, 2),
            requested_change("u", 1, 2),
            requested_change(offsets, 1, 2),
        ],
    );
    let more = |name: &str, count: i32, assignments: &[&[i32]]| NewPartitions {
        name: name.to_owned(),
        count,
        assignments: assigned(name, &assignments.iter().map(|a| (0, *a)).collect::<Vec<_>>()).assignments,
    };
    let cases = vec![
        (more("nope", 3, &[]), ErrorCode::UnknownTopicOrPartition),
        (more("t", 2, &[]), ErrorCode::InvalidPartitions),
        (more("t", 1, &[]), ErrorCode::InvalidPartitions),
        (more("t", -5, &[]), ErrorCode::InvalidPartitions),
        (more("t", i32::MAX, &[]), ErrorCode::InvalidPartitions),
        (more(offsets, 2, &[]), ErrorCode::InvalidPartitions),
        (more("t", 4, &[&[1, 2]]), ErrorCode::InvalidReplicaAssignment),
        (more("t", 3, &[&[1]]), ErrorCode::InvalidReplicaAssignment),
        (more("t", 3, &[&[1, 7]]), ErrorCode::InvalidReplicaAssignment),
        (more("t", 4, &[]), ErrorCode::None),
        (more("u", 2, &[&[3, 1]]), ErrorCode::None),
    ];
    for (requested_change, expected) in cases {
        let request = CreatePartitionsRequest {
            topics: vec![requested_change.clone()],
            ..CreatePartitionsRequest::default()
        };
        let outcome = decisions::create_partitions(cluster.view(), &request, 1);
        let reply = cluster.commit(outcome);
        assert_eq!(code(reply[0].error.as_ref()), expected, "{requested_change:?}");
    }
    assert_eq!(cluster.image.topic("t").expect("there").partitions.len(), 4);
    let u = cluster.image.topic("u").expect("there");
    let last = u.partitions.values().next_back().expect("two");
    assert_eq!(last.replicas, [BrokerId(3), BrokerId(1)]);
}

#[test]
fn topics_are_deleted_by_name_and_by_id() {
    let mut cluster = Cluster::with_brokers(&[1], |_| "");
    let created = create(
        &mut cluster,
        vec![
            configured("t", "retention.ms", Some("1")),
            requested_change("u", 1, 1),
        ],
    );
    let by_name = |name: &str| TopicRef {
        name: name.to_owned(),
        ..TopicRef::default()
    };
    let by_id = |id: &[u8]| TopicRef {
        topic_id: id.to_vec().into(),
        ..TopicRef::default()
    };
    let request = DeleteTopicsRequest {
        topics: vec![
            by_name("t"),
            by_id(&created[1].topic_id),
            by_name("nope"),
            by_id(&[9; 16]),
            by_name("u"),
        ],
        timeout_ms: 0,
    };
    for value in ["false", "False"] {
        cluster.defaults(&[("delete.topic.enable", value)]);
        let refused = decisions::delete_topics(cluster.view(), &request);
        assert_eq!(
            code(refused.reply[0].error.as_ref()),
            ErrorCode::TopicDeletionDisabled
        );
    }
    cluster.defaults(&[]);
    let mut delete = |request: &DeleteTopicsRequest| {
        let outcome = decisions::delete_topics(cluster.view(), request);
        let deleted = cluster.commit(outcome);
        let codes = deleted.iter().map(|deleted| code(deleted.error.as_ref()));
        codes.collect::<Vec<_>>()
    };
    assert_eq!(
        delete(&request),
        [
            ErrorCode::None,
            // The topic is named twice, by id and by name, so it is not deleted.
            ErrorCode::InvalidRequest,
            ErrorCode::UnknownTopicOrPartition,
            ErrorCode::UnknownTopicId,
            ErrorCode::InvalidRequest,
        ]
    );
    let once = DeleteTopicsRequest {
        topics: vec![by_id(&created[1].topic_id)],
        timeout_ms: 0,
    };
    assert_eq!(delete(&once), [ErrorCode::None]);
    assert!(cluster.image.topics.is_empty() && cluster.image.configs.is_empty());
    assert!(cluster.image.partitions_by_broker.is_empty());
}

#[test]
fn replica_counts_stay_within_each_brokers_file_limit() {
    let mut cluster = Cluster::with_brokers(&[1, 2], |_| "");
    cluster.replica_limits.note(BrokerId(2), 10);
    let created = create(
        &mut cluster,
        vec![
            requested_change("fits", 7, 2),
            requested_change("large", 4, 2),
            requested_change("small", 3, 2),
        ],
    );
    let codes: Vec<_> = created.iter().map(|topic| code(topic.error.as_ref())).collect();
    assert_eq!(
        codes,
        [ErrorCode::None, ErrorCode::PolicyViolation, ErrorCode::None]
    );
    let why = &created[1].error.as_ref().expect("refused").message;
    assert!(
        why.contains("broker 2 has 7 replicas and would get 4 more, but its open file limit allows 10"),
        "{why}"
    );

    let elsewhere = create(&mut cluster, vec![assigned("elsewhere", &[(0, &[1])])]);
    assert_eq!(
        code(elsewhere[0].error.as_ref()),
        ErrorCode::None,
        "broker 1 has no limit"
    );
    let groups = create(&mut cluster, vec![requested_change("__consumer_offsets", 50, 2)]);
    assert_eq!(
        code(groups[0].error.as_ref()),
        ErrorCode::None,
        "groups need their topic"
    );

    let request = CreatePartitionsRequest {
        topics: vec![NewPartitions {
            name: "fits".to_owned(),
            count: 8,
            assignments: Vec::new(),
        }],
        ..CreatePartitionsRequest::default()
    };
    let outcome = decisions::create_partitions(cluster.view(), &request, 0);
    assert_eq!(code(outcome.reply[0].error.as_ref()), ErrorCode::PolicyViolation);
}
