//! Requests that would destroy internal topics, keep clients out or break the quorum, and recovery without any replica.

use std::collections::BTreeSet;

use controller::decisions::{self, FeatureSupportByNode, SupportedFeatureLevels, VotersInControlledShutdown};
use metadata::{
    ConfigResource, access,
    configs::{BrokerConnectionLimits, NodeDefaults, address_connection_rate, audit_topic},
    records,
};
use protocol::{
    CONSUMER_OFFSETS, ErrorCode, TRANSACTION_STATE, TopicPartition,
    features::{METADATA_FLOOR, METADATA_VERSION, SUPPORTED, SupportedFeatureRange, TRANSACTION_VERSION},
    grpc::v1::{
        AlterClientQuota, AlterClientQuotasRequest, AlterConfig, AlterConfigsRequest, AlterConfigsResource,
        AlterQuotaValue, ConfigEntry, ConfigOp, ConfigResourceType, CreateTopicsRequest, DeleteTopicsRequest,
        FeatureUpdate, FeatureUpgradeType, NewTopic, PartitionRecovery, RecoverPartitionsRequest, TopicRef,
        UpdateFeaturesRequest,
    },
};
use security::quota::{QuotaEntity, QuotaEntityName, QuotaKey};

use super::cluster::{Cluster, b, code};

type Resource<'a> = (ConfigResourceType, &'a str);

const ALL_BROKERS: Resource<'_> = (ConfigResourceType::Broker, "");
const BROKER_1: Resource<'_> = (ConfigResourceType::Broker, "1");

fn alter(
    cluster: &mut Cluster,
    (kind, name): Resource<'_>,
    op: ConfigOp,
    key: &str,
    value: &str,
) -> ErrorCode {
    let request = AlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: kind.into(),
            resource_name: name.to_owned(),
            configs: vec![AlterConfig {
                key: key.to_owned(),
                op: op.into(),
                value: Some(value.to_owned()),
            }],
        }],
        ..AlterConfigsRequest::default()
    };
    let outcome = decisions::alter_configs(cluster.view(), &request);
    code(cluster.commit(outcome)[0].error.as_ref())
}

#[test]
fn internal_topic_deletion_must_be_enabled() {
    let mut cluster = Cluster::with_brokers(&[1], |_| "");
    cluster.create(CONSUMER_OFFSETS, &[1], &[]);
    cluster.create("t", &[1], &[]);
    let by_id = TopicRef {
        topic_id: cluster
            .create(TRANSACTION_STATE, &[1], &[])
            .topic_id
            .to_vec()
            .into(),
        ..TopicRef::default()
    };
    let by_name = |name: &str| TopicRef {
        name: name.to_owned(),
        ..TopicRef::default()
    };
    let request = DeleteTopicsRequest {
        topics: vec![by_name(CONSUMER_OFFSETS), by_id, by_name("t")],
        ..DeleteTopicsRequest::default()
    };
    let delete = |cluster: &mut Cluster| -> Vec<_> {
        let outcome = decisions::delete_topics(cluster.view(), &request);
        cluster
            .commit(outcome)
            .iter()
            .map(|topic| code(topic.error.as_ref()))
            .collect()
    };
    let rejected = ErrorCode::PolicyViolation;
    assert_eq!(delete(&mut cluster), [rejected, rejected, ErrorCode::None]);
    assert_eq!(cluster.image.topics.len(), 2);
    let key = "ottla.internal.topic.deletion.enable";
    assert_eq!(
        alter(&mut cluster, ALL_BROKERS, ConfigOp::Set, key, "true"),
        ErrorCode::None
    );
    delete(&mut cluster);
    assert!(cluster.image.topics.is_empty());
}

#[test]
fn internal_topics_stay_compacted_and_writable() {
    let mut cluster = Cluster::with_brokers(&[1], |_| "");
    for name in [CONSUMER_OFFSETS, TRANSACTION_STATE] {
        let with_retention = NewTopic {
            name: name.to_owned(),
            partitions: 1,
            replication_factor: 1,
            configs: vec![ConfigEntry {
                key: "cleanup.policy".to_owned(),
                value: Some("delete".to_owned()),
            }],
            ..NewTopic::default()
        };
        let created = cluster.create_with(&CreateTopicsRequest {
            topics: vec![with_retention],
            ..CreateTopicsRequest::default()
        });
        assert_eq!(code(created[0].error.as_ref()), ErrorCode::InvalidConfig);
        cluster.create(name, &[1], &[]);
        let topic = (ConfigResourceType::Topic, name);
        for (op, key, value) in [
            (ConfigOp::Set, "cleanup.policy", "delete"),
            (ConfigOp::Append, "cleanup.policy", "delete"),
            (ConfigOp::Delete, "cleanup.policy", ""),
            (ConfigOp::Set, "cleanup.policy", ""),
            (ConfigOp::Subtract, "cleanup.policy", "compact"),
            (ConfigOp::Set, "max.message.bytes", "0"),
        ] {
            assert_eq!(
                alter(&mut cluster, topic, op, key, value),
                ErrorCode::InvalidConfig,
                "{op:?} {key}"
            );
        }
        // What an earlier version stored blocks nothing, and can be corrected.
        let resource = ConfigResource::Topic(name.parse().expect("valid"));
        cluster.commit_records(vec![records::config_record(
            &resource,
            "cleanup.policy",
            Some("delete"),
        )]);
        for (key, value) in [("flush.messages", "9"), ("cleanup.policy", "compact")] {
            assert_eq!(
                alter(&mut cluster, topic, ConfigOp::Set, key, value),
                ErrorCode::None
            );
        }
    }
}

#[test]
fn zero_connection_limits_are_rejected() {
    let mut cluster = Cluster::with_brokers(&[1], |_| "");
    for resource in [ALL_BROKERS, BROKER_1] {
        for key in [
            "max.connections",
            "max.connections.per.ip",
            "max.connection.creation.rate",
            "message.max.bytes",
        ] {
            for zero in ["0", " 00", "-0"] {
                let result = alter(&mut cluster, resource, ConfigOp::Set, key, zero);
                assert_eq!(result, ErrorCode::InvalidConfig, "{key}={zero}");
            }
            assert_eq!(
                alter(&mut cluster, resource, ConfigOp::Set, key, "100"),
                ErrorCode::None
            );
        }
        for key in [
            "listener.name.plaintext.max.connections",
            "socket.request.max.bytes",
            "max.connections.per.ip.overrides",
        ] {
            assert_eq!(
                alter(&mut cluster, resource, ConfigOp::Set, key, "0"),
                ErrorCode::InvalidConfig,
                "{key}"
            );
        }
    }
}

#[test]
fn connection_limit_overrides_can_be_set_at_runtime() {
    let mut cluster = Cluster::with_brokers(&[1], |_| "");
    let key = "max.connections.per.ip.overrides";
    for resource in [ALL_BROKERS, BROKER_1] {
        for value in ["", "10.0.0.7:500,[::1]:20"] {
            assert_eq!(
                alter(&mut cluster, resource, ConfigOp::Set, key, value),
                ErrorCode::None
            );
        }
    }
}

fn every_address() -> QuotaEntity {
    QuotaEntity {
        ip: Some(QuotaEntityName::Default),
        ..QuotaEntity::default()
    }
}

#[test]
fn a_connection_rate_that_rounds_to_zero_is_rejected() {
    let cluster = Cluster::new();
    for (rate, expected) in [(1e-9, ErrorCode::InvalidRequest), (1.0, ErrorCode::None)] {
        let request = AlterClientQuotasRequest {
            entries: vec![AlterClientQuota {
                entity: Some(access::entity_to_wire(&every_address())),
                values: vec![AlterQuotaValue {
                    key: "connection_creation_rate".to_owned(),
                    value: Some(rate),
                }],
            }],
            ..AlterClientQuotasRequest::default()
        };
        let reply = decisions::alter_client_quotas(cluster.view(), &request).reply;
        assert_eq!(code(reply.first()), expected);
    }
}

#[test]
fn stored_zero_connection_limits_are_ignored() {
    let mut cluster = Cluster::with_brokers(&[1], |_| "");
    let stored = |key, value| records::config_record(&ConfigResource::ClusterDefault, key, Some(value));
    cluster.commit_records(vec![
        stored("max.connections", "0"),
        stored("max.connection.creation.rate", "0"),
        stored("max.connections.per.ip", "1"),
        access::quota_record(&every_address(), QuotaKey::ConnectionCreationRate, Some(1e-9)),
    ]);
    let limits = |dynamic: &str| {
        let file = [
            ("max.connections", "50"),
            ("ottla.dynamic.connection.limits.enable", dynamic),
        ];
        let node = NodeDefaults::of_broker(
            b(1),
            file.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
        );
        let counts = BrokerConnectionLimits::resolve(&cluster.image, &node);
        let rate = address_connection_rate(&cluster.image, &node, "127.0.0.1");
        (counts.total, counts.per_address, counts.creation_rate, rate)
    };
    let unlimited = i32::MAX as u32;
    assert_eq!(limits("true"), (50, 1, unlimited, Some(1.0)));
    assert_eq!(limits("false"), (50, unlimited as usize, unlimited, None));
    assert_eq!(
        alter(&mut cluster, ALL_BROKERS, ConfigOp::Delete, "max.connections", ""),
        ErrorCode::None
    );
}

#[test]
fn a_stopping_voter_does_not_count_until_it_has_restarted() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3], |_| "");
    let all = BTreeSet::from([b(1), b(2), b(3)]);
    let mut stopping = VotersInControlledShutdown::default();
    stopping.insert(&cluster.image, b(1), 0);
    assert_eq!(stopping.missing_majority(&cluster.image, &all, &all, 0), []);
    let without_3 = BTreeSet::from([b(1), b(2)]);
    assert_eq!(
        stopping.missing_majority(&cluster.image, &all, &without_3, 0),
        [b(1), b(3)]
    );
    assert_eq!(
        stopping.missing_majority(&cluster.image, &without_3, &all, 0),
        [b(1)],
        "3 is removed"
    );
    stopping.insert(&cluster.image, b(2), 0);
    assert_eq!(
        stopping.missing_majority(&cluster.image, &all, &all, 0),
        [b(1), b(2)]
    );
    assert_eq!(
        stopping.missing_majority(&cluster.image, &all, &all, 3_600_000),
        [],
        "they never stopped"
    );
    cluster.restart(1);
    assert_eq!(stopping.missing_majority(&cluster.image, &all, &all, 0), []);
}

fn recover(cluster: &mut Cluster, tp: TopicPartition, leader: i32) -> ErrorCode {
    let request = RecoverPartitionsRequest {
        partitions: vec![PartitionRecovery {
            topic: "t".to_owned(),
            partition: 0,
            partition_epoch: cluster.partition(tp).partition_epoch.get(),
            leader,
        }],
    };
    let outcome = decisions::recover_partitions(cluster.view(), &request);
    code(cluster.commit(outcome).first())
}

#[test]
fn recovery_on_other_brokers_requires_all_replicas_to_be_unregistered() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3, 4, 5], |_| "");
    let tp = cluster.create_pinned("t", &[1, 2], &[]);
    assert_eq!(recover(&mut cluster, tp, 3), ErrorCode::ElectionNotNeeded);
    for id in [4, 2, 1] {
        cluster.fence(id);
    }
    let rejected = ErrorCode::EligibleLeadersNotAvailable;
    for id in [1, 2] {
        assert_eq!(recover(&mut cluster, tp, 3), rejected, "{id} is only stopped");
        let outcome = decisions::unregister(cluster.view(), b(id)).expect("registered");
        cluster.commit(outcome);
    }
    assert_eq!(recover(&mut cluster, tp, 4), rejected, "4 is fenced");
    assert!(cluster.image.log_resets.is_empty());
    assert_eq!(recover(&mut cluster, tp, 3), ErrorCode::None);
    assert_eq!(cluster.state(tp), (Some(3), vec![3], vec![]));
    assert_eq!(cluster.partition(tp).replicas, [b(3), b(5)]);
    let epoch = cluster.partition(tp).leader_epoch;
    assert_eq!(cluster.image.log_resets.get(&tp), Some(&epoch));

    // The log reset survives a snapshot.
    let (header, entries) = metadata::snapshot_entries(&cluster.image);
    let mut reader = metadata::SnapshotReader::new(&header).expect("a valid header");
    for entry in entries {
        reader.entry(&entry).expect("a valid entry");
    }
    assert_eq!(reader.finish().log_resets, cluster.image.log_resets);
}

#[test]
fn a_rejected_upgrade_names_the_blocking_node_for_every_feature() {
    let cluster = Cluster::with_brokers(&[1], |_| "");
    let known = SupportedFeatureLevels {
        incarnation: cluster.image.brokers[&b(1)].incarnation,
        features: SUPPORTED.iter().map(SupportedFeatureRange::to_wire).collect(),
    };
    let update = |name: &str, level| FeatureUpdate {
        name: name.to_owned(),
        level,
        upgrade_type: FeatureUpgradeType::Upgrade.into(),
    };
    let request = UpdateFeaturesRequest {
        // The first is at that level already.
        updates: vec![
            update(METADATA_VERSION, METADATA_FLOOR.into()),
            update(TRANSACTION_VERSION, 1),
        ],
        ..UpdateFeaturesRequest::default()
    };
    let survey = FeatureSupportByNode::from([(b(1), Some(known)), (b(103), None)]);
    let reply = decisions::update_features(cluster.view(), &request, &survey).reply;
    assert_eq!(reply.len(), 2);
    for feature in reply {
        let message = feature.error.expect("an error").message;
        assert!(message.contains("node 103"), "{message}");
    }
}

fn set_audit(cluster: &mut Cluster, value: &str) -> ErrorCode {
    let key = audit_topic::ENABLE_KEY;
    alter(cluster, ALL_BROKERS, ConfigOp::Set, key, value)
}

#[test]
fn the_audit_topic_never_adopts_a_topic() {
    let mut cluster = Cluster::with_brokers(&[1], |_| "");
    let id = cluster.create(audit_topic::NAME, &[1], &[]).topic_id.to_string();
    let marked = alter(&mut cluster, ALL_BROKERS, ConfigOp::Set, audit_topic::ID_KEY, &id);
    assert_ne!(marked, ErrorCode::None);
    assert_ne!(set_audit(&mut cluster, "true"), ErrorCode::None);
    assert!(audit_topic::find(&cluster.image).is_none());
}

#[test]
fn the_enabled_audit_topic_keeps_its_identity_and_its_records() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3, 4], |_| "");
    assert_eq!(set_audit(&mut cluster, "true"), ErrorCode::None);
    let id_key = audit_topic::ID_KEY;
    alter(&mut cluster, ALL_BROKERS, ConfigOp::Delete, id_key, "");
    assert!(audit_topic::find(&cluster.image).is_some());
    let topic = (ConfigResourceType::Topic, audit_topic::NAME);
    for (op, key, value, is_accepted) in [
        (ConfigOp::Set, "retention.ms", "1", false),
        (ConfigOp::Delete, "retention.ms", "", false),
        (ConfigOp::Set, "retention.bytes", "1", false),
        (ConfigOp::Set, "cleanup.policy", "compact", false),
        (ConfigOp::Set, "retention.ms", "-1", true),
        (ConfigOp::Set, "retention.ms", "99999999999", false),
    ] {
        let error = alter(&mut cluster, topic, op, key, value);
        assert_eq!(error == ErrorCode::None, is_accepted, "{key}={value}");
    }
    assert_eq!(set_audit(&mut cluster, "false"), ErrorCode::None);
    let shortened = alter(&mut cluster, topic, ConfigOp::Set, "retention.ms", "1");
    assert_eq!(shortened, ErrorCode::None);
    assert_eq!(set_audit(&mut cluster, "true"), ErrorCode::None);
}
