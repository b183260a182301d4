//! Tests for the decisions about tiered storage.

use controller::decisions;
use protocol::grpc::v1::tiering_change::Change;
use protocol::grpc::v1::{
    AlterConfig, AlterConfigsRequest, AlterConfigsResource, AlterTieringRequest, ConfigEntry, ConfigOp,
    ConfigResourceType, DeleteTopicsRequest, ManifestSummary, NewTopic, RegisterTierStore,
    RestoreTieredTopic, TierPurgeRecord, TierPurgeState, TieringChange, TopicRef,
};
use protocol::{ErrorCode, PartitionIndex, TopicId, TopicPartition};

use super::cluster::{Cluster, code};

const ENABLE: (&str, &str) = ("remote.storage.enable", "true");

fn request(cluster: &Cluster, change: Change) -> AlterTieringRequest {
    AlterTieringRequest {
        broker_id: 1,
        broker_epoch: cluster.epoch(1).get(),
        changes: vec![TieringChange { change: Some(change) }],
    }
}

/// Makes a change, and checks that repeating it has no effect.
fn change(cluster: &mut Cluster, change: Change) -> ErrorCode {
    let request = request(cluster, change);
    let outcome = decisions::alter_tiering(cluster.view(), &request, 7, TopicId::random).unwrap();
    let result = code(cluster.commit(outcome).first());
    let repeated = decisions::alter_tiering(cluster.view(), &request, 7, TopicId::random).unwrap();
    assert_eq!(repeated.records, []);
    result
}

fn register(id: &str, previous_id: &str) -> Change {
    Change::RegisterStore(RegisterTierStore {
        id: id.to_owned(),
        previous_id: previous_id.to_owned(),
    })
}

fn with_store() -> Cluster {
    let mut cluster = Cluster::with_brokers(&[1], |_| "");
    assert_eq!(change(&mut cluster, register("store", "")), ErrorCode::None);
    cluster
}

/// Sets keys of topic `t`, or the brokers' defaults. Returns the error message, which is empty after a success.
fn set(cluster: &mut Cluster, kind: ConfigResourceType, values: &[(&str, &str)]) -> String {
    let configs = values.iter().map(|&(key, value)| AlterConfig {
        key: key.to_owned(),
        op: ConfigOp::Set.into(),
        value: Some(value.to_owned()),
    });
    let request = AlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: kind.into(),
            resource_name: if kind == ConfigResourceType::Topic {
                "t"
            } else {
                ""
            }
            .to_owned(),
            configs: configs.collect(),
        }],
        ..AlterConfigsRequest::default()
    };
    let outcome = decisions::alter_configs(cluster.view(), &request);
    cluster.commit(outcome).remove(0).error.unwrap().message
}

pub(crate) fn delete(cluster: &mut Cluster, name: &str) {
    let topics = vec![TopicRef {
        name: name.to_owned(),
        ..TopicRef::default()
    }];
    let outcome = decisions::delete_topics(
        cluster.view(),
        &DeleteTopicsRequest {
            topics,
            timeout_ms: 0,
        },
    );
    assert_eq!(code(cluster.commit(outcome)[0].error.as_ref()), ErrorCode::None);
}

fn restore(name: &str, directory: &str) -> Change {
    let manifest = ManifestSummary {
        key: format!("{directory}/0/manifest"),
        sequence: 9,
        end_offset: 100,
        end_epoch: 41,
        ..ManifestSummary::default()
    };
    Change::RestoreTopic(RestoreTieredTopic {
        topic: Some(NewTopic {
            name: name.to_owned(),
            partitions: 1,
            replication_factor: 1,
            assignments: Vec::new(),
            configs: vec![ConfigEntry {
                key: ENABLE.0.to_owned(),
                value: Some(ENABLE.1.to_owned()),
            }],
        }),
        directories: vec![directory.to_owned()],
        manifests: [(0, manifest)].into(),
        next_producer_id: 5000,
        is_audit_topic: false,
    })
}

fn purge(directory: &str, state: TierPurgeState) -> Change {
    Change::AdvancePurge(TierPurgeRecord {
        directory: directory.to_owned(),
        state: state.into(),
    })
}

#[test]
fn tiering_needs_a_store_and_consistent_keys() {
    let mut cluster = Cluster::with_brokers(&[1], |_| "");
    let tp = cluster.create("t", &[1], &[("retention.ms", "1000")]);
    let rejects = |cluster: &mut Cluster, values: &[(&str, &str)], text: &str| {
        let message = set(cluster, ConfigResourceType::Topic, values);
        assert!(message.contains(text), "{values:?}: {message}");
    };
    rejects(&mut cluster, &[ENABLE], "ottla.tier.url");
    change(&mut cluster, register("store", ""));
    rejects(
        &mut cluster,
        &[ENABLE, ("local.retention.ms", "1001")],
        "must not exceed",
    );
    assert_eq!(set(&mut cluster, ConfigResourceType::Topic, &[ENABLE]), "");
    rejects(
        &mut cluster,
        &[
            ("cleanup.policy", "compact,delete"),
            ("remote.log.copy.disable", "true"),
        ],
        "compacted only in the object store",
    );
    rejects(
        &mut cluster,
        &[("remote.log.copy.disable", "true"), ("local.retention.ms", "5")],
        "must equal",
    );
    let compacted = [("cleanup.policy", "compact")];
    assert_eq!(set(&mut cluster, ConfigResourceType::Topic, &compacted), "");

    let first = cluster.image.tiering.topics[&tp.topic_id].directory.clone();
    let off = [(ENABLE.0, "false"), ("remote.log.delete.on.disable", "true")];
    rejects(&mut cluster, &off[..1], "deletes the remote records");
    assert_eq!(set(&mut cluster, ConfigResourceType::Topic, &off), "");
    assert_eq!(set(&mut cluster, ConfigResourceType::Topic, &[ENABLE]), "");
    assert!(cluster.image.tiering.purges.contains_key(&first));
    assert_ne!(
        cluster.image.tiering.topics[&tp.topic_id].directory, first,
        "a purge must not reach new uploads"
    );
}

#[test]
fn an_old_incarnation_of_a_broker_changes_nothing() {
    let mut cluster = with_store();
    let late = request(&cluster, register("other", "store"));
    cluster.fence(1);
    cluster.restart(1);
    let rejected = decisions::alter_tiering(cluster.view(), &late, 7, TopicId::random).unwrap_err();
    assert_eq!(code(Some(&rejected)), ErrorCode::StaleBrokerEpoch);
}

#[test]
fn a_restore_raises_epochs_and_producer_ids_and_pins_the_store() {
    let mut cluster = with_store();
    assert_eq!(change(&mut cluster, restore("t", "old/t")), ErrorCode::None);
    let tp = TopicPartition::new(cluster.image.topic("t").unwrap().id, PartitionIndex(0));
    assert!(cluster.partition(tp).leader_epoch.get() > 41);
    assert!(cluster.image.next_producer_id.get() > 5000);
    assert_eq!(cluster.image.tiering.pointer(tp).unwrap().end().get(), 100);
    assert_eq!(
        change(&mut cluster, register("other", "store")),
        ErrorCode::PolicyViolation
    );
}

#[test]
fn a_directory_has_at_most_one_owner() {
    let mut cluster = with_store();
    let adopt = || Change::AdoptTopic("a".to_owned());
    for name in ["a", "b"] {
        assert_eq!(change(&mut cluster, restore(name, "old/t")), ErrorCode::None);
    }
    assert_eq!(change(&mut cluster, adopt()), ErrorCode::PolicyViolation);
    delete(&mut cluster, "b");
    assert!(!cluster.image.tiering.purges.contains_key("old/t"));
    assert_eq!(change(&mut cluster, adopt()), ErrorCode::None);
    assert_eq!(
        change(&mut cluster, restore("b", "old/t")),
        ErrorCode::PolicyViolation
    );

    // A restore and a purge exclude each other, whichever comes first.
    let start = || purge("old/t", TierPurgeState::Started);
    delete(&mut cluster, "a");
    assert_eq!(change(&mut cluster, restore("c", "old/t")), ErrorCode::None);
    assert_eq!(change(&mut cluster, start()), ErrorCode::PolicyViolation);
    delete(&mut cluster, "c");
    assert_eq!(change(&mut cluster, start()), ErrorCode::None);
    assert_eq!(
        change(&mut cluster, restore("d", "old/t")),
        ErrorCode::PolicyViolation
    );
}

#[test]
fn a_restorable_topic_keeps_its_objects_from_purges_and_restores() {
    let mut cluster = with_store();
    super::undelete::enable(&mut cluster);
    let tp = cluster.create("t", &[1], &[ENABLE]);
    let before = cluster.image.tiering.clone();
    let directory = &before.topics[&tp.topic_id].directory;
    delete(&mut cluster, "t");
    super::undelete::assert_survives_snapshot(&cluster);
    assert_eq!(
        change(&mut cluster, purge(directory, TierPurgeState::Started)),
        ErrorCode::PolicyViolation
    );
    super::undelete::undelete(&mut cluster, tp, &[(1, 0)], |_| {}).unwrap();
    assert_eq!(cluster.image.tiering, before);

    delete(&mut cluster, "t");
    assert_eq!(
        change(&mut cluster, restore("copy", directory)),
        ErrorCode::PolicyViolation
    );
    assert!(!cluster.image.is_topic_deleted(tp.topic_id));
}
