//! Tests for restoring and purging deleted topics.

use controller::decisions::{self, PurgeReason};
use metadata::access::{acl_record, remove_acl_record};
use metadata::{SnapshotReader, mirrors, snapshot_entries};
use protocol::grpc::v1::alter_deleted_topic_request::Change;
use protocol::grpc::v1::metadata_record::Record;
use protocol::grpc::v1::{
    AlterDeletedTopicRequest, CheckDeletedReplicasResponse, DeletedReplica, DirectorySpace, Heartbeat,
    MirrorLinkSettings, MirrorTopicState, MissedMarkerRecord, PurgeChange, UndeleteChange,
};
use protocol::{ClusterId, TopicPartition};
use security::Principal;
use security::acl::{AclBinding, NoAclPolicy, Operation, PatternType, Permission, ResourceType};

use super::cluster::{Cluster, b};
use super::tiering::delete;

const HOUR_MS: i64 = 3_600_000;

pub(crate) fn enable(cluster: &mut Cluster) {
    cluster.commit_records(vec![metadata::undelete::by_default_record()]);
}

fn with_deleted_topic() -> (Cluster, TopicPartition) {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3], |_| "");
    enable(&mut cluster);
    let tp = cluster.create("t", &[1, 2, 3], &[("retention.ms", "7")]);
    delete(&mut cluster, "t");
    (cluster, tp)
}

fn alter(cluster: &mut Cluster, tp: TopicPartition, change: Change) -> Result<Vec<i32>, String> {
    let request = AlterDeletedTopicRequest {
        topic_id: tp.topic_id.to_vec().into(),
        change: Some(change),
        timeout_ms: 0,
    };
    let outcome = decisions::alter_deleted_topic(cluster.view(), &request).map_err(|error| error.message)?;
    Ok(cluster.commit(outcome))
}

/// Restores a topic from intact replicas with the given brokers and log end offsets.
pub(crate) fn undelete(
    cluster: &mut Cluster,
    tp: TopicPartition,
    ends: &[(i32, i64)],
    adjust: impl FnOnce(&mut UndeleteChange),
) -> Result<Vec<i32>, String> {
    let reports = ends
        .iter()
        .map(|&(broker_id, log_end_offset)| CheckDeletedReplicasResponse {
            broker_id,
            broker_epoch: cluster.epoch(broker_id).get(),
            next_leader_epoch: cluster.image.undelete.topics[&tp.topic_id]
                .next_leader_epoch()
                .get(),
            replicas: vec![DeletedReplica {
                directory_id: cluster.image.brokers[&b(broker_id)].log_dirs[0].to_vec().into(),
                log_end_offset,
                intact: true,
                was_serving: true,
                ..DeletedReplica::default()
            }],
            open_producer_ids: Vec::new(),
        });
    let mut change = UndeleteChange {
        reports: reports.collect(),
        ..UndeleteChange::default()
    };
    adjust(&mut change);
    alter(cluster, tp, Change::Undelete(change))
}

pub(crate) fn assert_survives_snapshot(cluster: &Cluster) {
    let (header, entries) = snapshot_entries(&cluster.image);
    let mut reader = SnapshotReader::new(&header).unwrap();
    for entry in entries {
        reader.entry(&entry).unwrap();
    }
    assert_eq!(reader.finish(), cluster.image);
}

fn expire(cluster: &mut Cluster, now_ms: Option<i64>) -> Vec<PurgeReason> {
    let outcome = decisions::expire_deleted_topics(cluster.view(), now_ms);
    cluster
        .commit(outcome)
        .into_iter()
        .map(|(_, reason)| reason)
        .collect()
}

#[test]
fn an_upgraded_cluster_deletes_permanently_until_the_period_is_set() {
    for (period, is_kept) in [("-1", false), ("5", true)] {
        let mut cluster = Cluster::with_brokers(&[1], |_| "");
        cluster.defaults(&[("ottla.topic.undelete.ms", period)]);
        let tp = cluster.create("t", &[1], &[]);
        delete(&mut cluster, "t");
        assert_eq!(cluster.image.is_topic_deleted(tp.topic_id), !is_kept);
    }
}

#[test]
fn only_the_longest_replicas_form_the_isr() {
    let (mut cluster, tp) = with_deleted_topic();
    let before = cluster.image.clone();
    assert_eq!(
        undelete(&mut cluster, tp, &[(1, 8), (2, 9), (3, 9)], |_| {}),
        Ok(vec![])
    );
    assert_eq!(cluster.state(tp), (Some(2), vec![2, 3], vec![]));
    assert!(cluster.image.continues(&before));
    assert!(
        alter(&mut cluster, tp, Change::Purge(PurgeChange {}))
            .unwrap_err()
            .contains("has been restored")
    );
}

#[test]
fn a_doubtful_replica_is_restored_only_if_the_loss_is_accepted() {
    let doubts: [fn(&mut CheckDeletedReplicasResponse); 5] = [
        |report| report.replicas.clear(),
        |report| report.replicas[0].intact = false,
        |report| report.replicas[0].was_serving = false,
        |report| report.broker_epoch -= 1,
        |report| report.next_leader_epoch -= 1,
    ];
    for doubt in doubts {
        let (mut cluster, tp) = with_deleted_topic();
        let mut attempt = |accept_data_loss| {
            undelete(&mut cluster, tp, &[(1, 5), (2, 9)], |change| {
                doubt(&mut change.reports[0]);
                change.reports[1].replicas[0].intact = false;
                change.accept_data_loss = accept_data_loss;
            })
        };
        assert!(
            attempt(false)
                .unwrap_err()
                .contains("broker 2 has lost records, broker 3 is down")
        );
        assert_eq!(attempt(true), Ok(vec![0]));
        assert_eq!(cluster.state(tp), (Some(2), vec![2], vec![]));
    }
}

#[test]
fn a_reused_name_is_taken_only_from_the_named_topic() {
    let (mut cluster, old) = with_deleted_topic();
    let new = cluster.create("t", &[1], &[("segment.ms", "99999")]);
    expire(&mut cluster, Some(1));
    assert_survives_snapshot(&cluster);
    assert!(
        undelete(&mut cluster, old, &[(1, 9)], |_| {})
            .unwrap_err()
            .contains("--replace")
    );
    undelete(&mut cluster, old, &[(1, 9)], |change| {
        change.replaced_topic_id = new.topic_id.to_vec().into();
    })
    .unwrap();
    let configs = &cluster.image.configs[&metadata::ConfigResource::Topic("t".parse().unwrap())];
    assert!(configs.keys().eq(["retention.ms"]));
    assert!(cluster.image.undelete.topics.keys().eq([&new.topic_id]));
}

#[test]
fn the_first_marker_of_each_open_transaction_is_kept() {
    let (mut cluster, tp) = with_deleted_topic();
    for (producer_id, committed) in [(7, false), (7, true), (8, true)] {
        let marker = MissedMarkerRecord {
            producer_id,
            committed,
            ..MissedMarkerRecord::default()
        };
        alter(&mut cluster, tp, Change::StoreMarker(marker)).unwrap();
    }
    undelete(&mut cluster, tp, &[(1, 9)], |change| {
        change.reports[0].open_producer_ids = vec![7];
    })
    .unwrap();
    let markers = cluster.image.undelete.markers[&tp.topic_id].values();
    assert!(
        markers
            .map(|marker| (marker.producer_id, marker.committed))
            .eq([(7, false)])
    );
    assert_survives_snapshot(&cluster);
}

#[test]
fn a_mirror_returns_only_to_a_link_with_its_source() {
    let (mut cluster, _) = with_deleted_topic();
    let tp = cluster.create("m", &[1], &[]);
    let link = |source| {
        mirrors::link_record(
            "east",
            &MirrorLinkSettings::default(),
            &ClusterId::new(source).unwrap(),
            false,
        )
    };
    let mirror = mirrors::MirrorTopic {
        link: "east".to_owned(),
        source_topic_id: tp.topic_id,
        state: MirrorTopicState::Mirroring,
        since_ms: 1,
        demoted: false,
        promotion: None,
    };
    cluster.commit_records(vec![link("source"), mirrors::topic_record(tp.topic_id, &mirror)]);
    let before = cluster.image.mirrors.clone();
    delete(&mut cluster, "m");
    cluster.commit_records(vec![mirrors::remove_link_record("east"), link("other")]);
    assert_survives_snapshot(&cluster);
    assert!(
        undelete(&mut cluster, tp, &[(1, 9)], |_| {})
            .unwrap_err()
            .contains("link east is gone")
    );
    cluster.commit_records(vec![mirrors::remove_link_record("east"), link("source")]);
    undelete(&mut cluster, tp, &[(1, 9)], |_| {}).unwrap();
    assert_eq!(cluster.image.mirrors, before);
}

#[test]
fn the_period_runs_on_the_cluster_time() {
    let (mut cluster, tp) = with_deleted_topic();
    for now_ms in [None, Some(HOUR_MS), None, Some(0), Some(2 * HOUR_MS - 1)] {
        assert_eq!(expire(&mut cluster, now_ms), []);
    }
    assert_eq!(expire(&mut cluster, Some(2 * HOUR_MS)), [PurgeReason::Expired]);
    assert!(cluster.image.is_topic_deleted(tp.topic_id));
}

#[test]
fn a_low_disk_loses_its_oldest_deleted_topic_and_a_full_one_all() {
    let (mut cluster, oldest) = with_deleted_topic();
    expire(&mut cluster, Some(1));
    for (name, broker) in [("a", 1), ("b", 1), ("elsewhere", 2)] {
        cluster.create(name, &[broker], &[]);
        delete(&mut cluster, name);
    }
    let directories = cluster.image.brokers[&b(1)].log_dirs.clone();
    let low = directories.iter().map(|id| DirectorySpace {
        directory_id: id.to_vec().into(),
        total_bytes: 1000,
        usable_bytes: 49,
        device: Some(1),
        ..DirectorySpace::default()
    });
    let heartbeat = Heartbeat {
        log_dir_space: low.collect(),
        ..Heartbeat::default()
    };
    cluster
        .disks
        .on_heartbeat(b(1), &heartbeat, decisions::MonotonicTime(0));
    assert_eq!(expire(&mut cluster, None), [PurgeReason::LowDisk(b(1))]);
    assert!(cluster.image.is_topic_deleted(oldest.topic_id));
    cluster.disks.full.notify(b(1), directories);
    assert_eq!(expire(&mut cluster, None).len(), 2);
    assert_eq!(cluster.image.undelete.named("elsewhere").count(), 1);
}

fn read_acl(permission: Permission, principal: &str, pattern_type: PatternType, name: &str) -> AclBinding {
    AclBinding {
        resource_type: ResourceType::Topic,
        pattern_type,
        resource_name: name.to_owned(),
        principal: Principal::parse(principal).unwrap(),
        host: "*".to_owned(),
        operation: Operation::Read,
        permission,
    }
}

fn new_readers(cluster: &Cluster, tp: TopicPartition) -> Vec<String> {
    assert_survives_snapshot(cluster);
    let deleted = &cluster.image.undelete.topics[&tp.topic_id];
    Vec::from_iter(deleted.new_readers(&cluster.image, NoAclPolicy::Reject))
}

#[test]
fn those_whom_later_acls_allow_are_new_readers() {
    use PatternType::{Literal, Prefixed};
    let mut cluster = Cluster::with_brokers(&[1], |_| "");
    enable(&mut cluster);
    let tp = cluster.create("pay", &[1], &[]);
    let denial = read_acl(Permission::Deny, "User:intern", Prefixed, "p");
    let allowed = ["User:intern", "User:clerk"].map(|user| read_acl(Permission::Allow, user, Literal, "*"));
    cluster.commit_records(allowed.iter().chain([&denial]).map(acl_record).collect());
    delete(&mut cluster, "pay");
    let unrelated = read_acl(Permission::Allow, "User:other", Literal, "p");
    cluster.commit_records(vec![
        remove_acl_record(&denial),
        acl_record(&unrelated),
        acl_record(&denial),
    ]);
    assert!(new_readers(&cluster, tp).is_empty());

    let granted = read_acl(Permission::Allow, "User:hire", Literal, "*");
    cluster.commit_records(vec![remove_acl_record(&denial), acl_record(&granted)]);
    assert_eq!(
        new_readers(&cluster, tp),
        ["User:hire from *", "User:intern from *"]
    );
}

#[test]
fn the_readers_of_a_topic_that_an_older_version_deleted_are_unknown_only_after_its_snapshot() {
    let mut cluster = Cluster::with_brokers(&[1], |_| "");
    enable(&mut cluster);
    let tp = cluster.create("pay", &[1], &[]);
    let deletion = metadata::undelete::retain_record(&cluster.image, tp.topic_id);
    assert!(matches!(&deletion.record, Some(Record::RetainTopic(record)) if record.changed_acls.is_none()));
    let allowed = read_acl(Permission::Allow, "User:clerk", PatternType::Literal, "pay");
    cluster.commit_records(vec![acl_record(&allowed), deletion]);
    assert!(new_readers(&cluster, tp).is_empty());

    let (header, entries) = snapshot_entries(&cluster.image);
    let mut reader = SnapshotReader::new(&header).unwrap();
    for mut entry in entries {
        for record in &mut entry.records {
            if let Some(Record::RetainTopic(record)) = &mut record.record {
                record.changed_acls = None;
            }
        }
        reader.entry(&entry).unwrap();
    }
    let image = reader.finish();
    let readers = image.undelete.topics[&tp.topic_id].new_readers(&image, NoAclPolicy::Reject);
    assert_eq!(Vec::from_iter(readers), ["User:clerk from *"]);
}

#[test]
fn a_group_denial_that_ends_adds_readers_only_if_it_had_an_effect() {
    let claim = |value| {
        metadata::records::config_record(
            &metadata::ConfigResource::ClusterDefault,
            "ottla.acl.groups.claim",
            value,
        )
    };
    let denial = read_acl(Permission::Deny, "Group:interns", PatternType::Literal, "pay");
    let allowed = read_acl(Permission::Allow, "User:clerk", PatternType::Literal, "pay");
    for (at_deletion, change, expected) in [
        (None, remove_acl_record(&denial), ""),
        (Some("groups"), remove_acl_record(&denial), "Group:interns from *"),
        (Some("groups"), claim(Some("groups")), ""),
        (Some("groups"), claim(Some("roles")), "User:clerk from *"),
        (Some("groups"), claim(None), "User:clerk from *"),
    ] {
        let mut cluster = Cluster::with_brokers(&[1], |_| "");
        enable(&mut cluster);
        let tp = cluster.create("pay", &[1], &[]);
        cluster.commit_records(vec![
            claim(at_deletion),
            acl_record(&denial),
            acl_record(&allowed),
        ]);
        delete(&mut cluster, "pay");
        cluster.commit_records(vec![change]);
        assert_eq!(new_readers(&cluster, tp).concat(), expected);
    }
}

#[test]
fn only_an_administrator_restores_a_topic_beyond_the_partition_limit() {
    let (mut cluster, tp) = with_deleted_topic();
    cluster.create("t2", &[1], &[]);
    let policy = metadata::ConfigResource::TopicPolicy("t".to_owned());
    let limit = |value| {
        vec![metadata::records::config_record(
            &policy,
            "partitions.max",
            Some(value),
        )]
    };
    let restore = |cluster: &mut Cluster, limit_partitions| {
        undelete(cluster, tp, &[(1, 9), (2, 9), (3, 9)], |change| {
            change.limit_partitions = limit_partitions;
        })
    };
    cluster.commit_records(limit("1"));
    let error = restore(&mut cluster, true).unwrap_err();
    assert!(
        error.contains("partitions.max is 1") && error.contains("Alter on the cluster"),
        "{error}"
    );
    assert_eq!(restore(&mut cluster, false), Ok(vec![]));
    delete(&mut cluster, "t");
    cluster.commit_records(limit("2"));
    assert_eq!(restore(&mut cluster, true), Ok(vec![]));
}
