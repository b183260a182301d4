//! Tests for the decisions about mirror links.

use controller::decisions::{self, MirrorDecisionInputs};
use metadata::mirrors::WriteAccess;
use metadata::{ConfigResource, SnapshotReader, access, snapshot_entries};
use protocol::grpc::v1::mirror_change::Change;
use protocol::grpc::v1::{
    Acl, AclRecord, AdvanceTruncationChange, AllocateProducerIdsRequest, AlterLinkChange, AlterMirrorRequest,
    BeginPromotionChange, BeginTruncationChange, ClientQuotaRecord, CompletePromotionChange, ConfigEntry,
    CreateLinkChange, CreatePartitionsRequest, DeleteLinkChange, DemoteTopicChange, MirrorChange,
    MirrorDifference, MirrorDifferences, MirrorLinkSettings, MirrorPromotionPoint, NewPartitions,
    QuotaEntity, RaiseEpochChange, ReadOnlyTopicRecord, SyncGroupChange, SyncTopicChange, TopicPromotion,
};
use protocol::{ErrorCode, PartitionIndex, TRANSACTION_STATE, TopicId, TopicPartition};

use super::cluster::{Cluster, code};

const SOURCE_ID: TopicId = TopicId(uuid::Uuid::from_u128(900));
const FIRST: TopicPartition = TopicPartition {
    topic_id: SOURCE_ID,
    partition: PartitionIndex(0),
};
const INPUTS: MirrorDecisionInputs = MirrorDecisionInputs {
    now_ms: 1_000,
    seed: 7,
    fresh_id: TopicId::random,
};

fn request(change: Change) -> AlterMirrorRequest {
    AlterMirrorRequest {
        link: "old".to_owned(),
        changes: vec![MirrorChange { change: Some(change) }],
        validate_only: false,
    }
}

/// Makes a change, and checks what every change must keep true.
fn change(cluster: &mut Cluster, change: Change) -> ErrorCode {
    let (before, request) = (cluster.image.clone(), request(change));
    let outcome = decisions::alter_mirror(cluster.view(), &request, INPUTS).expect("the level allows links");
    let result = code(cluster.commit(outcome).first());
    let image = &cluster.image;
    for topic in image.topics.values() {
        for (&index, partition) in &topic.partitions {
            let tp = TopicPartition::new(topic.id, index);
            let rules = |image: &metadata::ClusterImage| {
                (image.mirrors.write_access(tp), image.mirrors.truncation(tp))
            };
            let is_same_epoch = before
                .partition(tp)
                .is_some_and(|old| old.leader_epoch == partition.leader_epoch);
            assert!(
                !is_same_epoch || rules(&before) == rules(image),
                "{tp} changed within a leader epoch"
            );
        }
    }
    let (header, entries) = snapshot_entries(image);
    let mut reader = SnapshotReader::new(&header).expect("a valid header");
    entries.for_each(|entry| reader.entry(&entry).expect("a valid entry"));
    assert_eq!(reader.finish(), *image, "a snapshot restores the image");
    let repeated = decisions::alter_mirror(cluster.view(), &request, INPUTS).expect("the level allows links");
    assert_eq!(repeated.records, [], "a repeated change has no effect");
    result
}

fn create_link(source: &str, topics: &str, replace: bool) -> Change {
    Change::CreateLink(CreateLinkChange {
        settings: Some(MirrorLinkSettings {
            topics: topics.to_owned(),
            ..MirrorLinkSettings::default()
        }),
        source_cluster_id: source.to_owned(),
        replace,
        follow_retention: false,
    })
}

fn sync_orders(partitions: i32, retention_ms: &str) -> Change {
    Change::SyncTopic(SyncTopicChange {
        name: "orders".to_owned(),
        source_topic_id: SOURCE_ID.to_vec().into(),
        partitions,
        source_replication_factor: 3,
        source_leader_epoch: 5,
        start_offsets: Vec::new(),
        configs: vec![ConfigEntry {
            key: "retention.ms".to_owned(),
            value: Some(retention_ms.to_owned()),
        }],
    })
}

fn begin(failover: bool) -> Change {
    let topic_ids = vec![SOURCE_ID.to_vec().into()];
    Change::BeginPromotion(BeginPromotionChange { topic_ids, failover })
}

fn completion(cluster: &Cluster, failover: bool) -> Change {
    Change::CompletePromotion(CompletePromotionChange {
        topics: vec![TopicPromotion {
            topic_id: SOURCE_ID.to_vec().into(),
            offsets: vec![80],
            source_leader_epoch: 500,
            leader_epochs: vec![epoch(cluster, FIRST)],
        }],
        failover,
        coordinator_epoch: 17,
    })
}

fn complete(cluster: &mut Cluster, failover: bool) -> ErrorCode {
    let completion = completion(cluster, failover);
    change(cluster, completion)
}

fn demote(leader_epoch: i32, require_read_only: bool) -> Change {
    Change::DemoteTopic(DemoteTopicChange {
        topic_id: SOURCE_ID.to_vec().into(),
        source_topic_id: SOURCE_ID.to_vec().into(),
        promotion: Some(MirrorPromotionPoint {
            leader_epoch,
            offsets: vec![90],
        }),
        require_read_only,
    })
}

fn epoch(cluster: &Cluster, tp: TopicPartition) -> i32 {
    cluster.partition(tp).leader_epoch.get()
}

fn truncate(cluster: &Cluster) -> Change {
    Change::BeginTruncation(BeginTruncationChange {
        topic_id: SOURCE_ID.to_vec().into(),
        leader_epoch: epoch(cluster, FIRST),
        offset: 10,
        ..BeginTruncationChange::default()
    })
}

fn advance(cluster: &Cluster, tp: TopicPartition) -> Change {
    Change::AdvanceTruncation(AdvanceTruncationChange {
        topic_id: tp.topic_id.to_vec().into(),
        leader_epoch: epoch(cluster, tp),
        ..AdvanceTruncationChange::default()
    })
}

/// Two brokers, the link `old`, and its topic `orders` with one partition.
fn mirroring() -> Cluster {
    let mut cluster = Cluster::with_brokers(&[1, 2], |_| "");
    assert_eq!(
        change(&mut cluster, create_link("source", "", false)),
        ErrorCode::None
    );
    assert_eq!(change(&mut cluster, sync_orders(1, "60000")), ErrorCode::None);
    cluster
}

#[test]
fn the_first_link_moves_the_producer_ids_and_a_link_keeps_its_source() {
    let mut cluster = mirroring();
    let start = cluster.image.producer_id_range_start;
    assert!(start.get() >= 1 << 41 && cluster.image.next_producer_id == start);
    assert_eq!(
        change(&mut cluster, create_link("source", "a", false)),
        ErrorCode::PolicyViolation
    );
    assert_eq!(
        change(&mut cluster, create_link("another", "", true)),
        ErrorCode::PolicyViolation
    );
    assert_eq!(
        change(&mut cluster, create_link("source", "a", true)),
        ErrorCode::None
    );
    assert_eq!(cluster.image.producer_id_range_start, start);
}

#[test]
fn a_mirror_topic_follows_its_source_and_only_its_source() {
    let mut cluster = mirroring();
    assert_eq!(
        (cluster.partition(FIRST).replicas.len(), epoch(&cluster, FIRST)),
        (2, 105)
    );
    assert_eq!(change(&mut cluster, sync_orders(2, "70000")), ErrorCode::None);
    let resource = ConfigResource::Topic("orders".parse().unwrap());
    assert_eq!(cluster.image.config(&resource, "retention.ms"), Some("70000"));
    assert_eq!(
        epoch(&cluster, TopicPartition::new(SOURCE_ID, PartitionIndex(1))),
        105
    );
    let more = CreatePartitionsRequest {
        topics: vec![NewPartitions {
            name: "orders".to_owned(),
            count: 3,
            assignments: Vec::new(),
        }],
        ..CreatePartitionsRequest::default()
    };
    let rejected = decisions::create_partitions(cluster.view(), &more, 0).reply;
    assert_eq!(code(rejected[0].error.as_ref()), ErrorCode::PolicyViolation);
    for (source_leader_epoch, result, raised) in [
        (104, ErrorCode::None, 105),
        (105, ErrorCode::None, 205),
        (i32::MAX, ErrorCode::InvalidRequest, 205),
    ] {
        let raise = RaiseEpochChange {
            topic_id: SOURCE_ID.to_vec().into(),
            partition: 0,
            source_leader_epoch,
        };
        assert_eq!(
            (
                change(&mut cluster, Change::RaiseEpoch(raise)),
                epoch(&cluster, FIRST)
            ),
            (result, raised)
        );
    }
}

#[test]
fn a_deleted_mirror_is_copied_again_under_another_id() {
    let mut cluster = mirroring();
    let delete = |delete_topics| Change::DeleteLink(DeleteLinkChange { delete_topics });
    assert_eq!(change(&mut cluster, delete(false)), ErrorCode::PolicyViolation);
    assert_eq!(change(&mut cluster, delete(true)), ErrorCode::None);
    assert!(cluster.image.topics.is_empty() && cluster.image.mirrors.topics.is_empty());
    change(&mut cluster, create_link("source", "", false));
    change(&mut cluster, sync_orders(1, "60000"));
    let id = cluster.image.topic("orders").unwrap().id;
    assert!(id != SOURCE_ID && cluster.image.mirrors.topics[&id].source_topic_id == SOURCE_ID);
}

#[test]
fn a_promotion_raises_epochs_and_ends_every_influence_of_the_source() {
    let mut cluster = mirroring();
    let coordinator = cluster.create(TRANSACTION_STATE, &[1], &[]);
    assert_eq!(
        complete(&mut cluster, false),
        ErrorCode::PolicyViolation,
        "it has not begun"
    );
    assert_eq!(change(&mut cluster, begin(false)), ErrorCode::None);
    assert_eq!(cluster.image.mirrors.write_access(FIRST), WriteAccess::Mirror);
    assert_eq!(complete(&mut cluster, false), ErrorCode::None);
    assert_eq!(cluster.image.mirrors.write_access(FIRST), WriteAccess::Clients);
    assert_eq!(
        (epoch(&cluster, FIRST), epoch(&cluster, coordinator)),
        (10_500, 17)
    );
    for late in [sync_orders(1, "1"), truncate(&cluster)] {
        assert_eq!(change(&mut cluster, late), ErrorCode::PolicyViolation);
    }
    assert_eq!(
        change(
            &mut cluster,
            Change::DeleteLink(DeleteLinkChange { delete_topics: true })
        ),
        ErrorCode::None
    );
    assert!(cluster.image.topic("orders").is_some());
}

#[test]
fn deleting_a_link_does_not_end_a_kept_table_unasked() {
    let mut cluster = mirroring();
    let resource = ConfigResource::Topic("orders".parse().unwrap());
    let set = |key, value| vec![metadata::records::config_record(&resource, key, Some(value))];
    let delete = || Change::DeleteLink(DeleteLinkChange { delete_topics: true });
    cluster.commit_records(set("ottla.iceberg.delete", "false"));
    cluster.commit_records(set("ottla.iceberg.mode", "key_value"));
    assert_eq!(change(&mut cluster, delete()), ErrorCode::PolicyViolation);
    cluster.commit_records(set("ottla.iceberg.mode", "disabled"));
    assert_eq!(change(&mut cluster, delete()), ErrorCode::None);
    assert!(cluster.image.topic("orders").is_none());
}

#[test]
fn a_promotion_or_failover_admits_the_clients_that_were_turned_away() {
    use metadata::configs::{TURNED_AWAY_KEY, TurnedAway};

    for failover in [false, true] {
        let mut cluster = mirroring();
        let record =
            metadata::records::config_record(&ConfigResource::ClusterDefault, TURNED_AWAY_KEY, Some("true"));
        cluster.commit_records(vec![record]);
        change(&mut cluster, begin(failover));
        assert_eq!(cluster.image.turned_away(), TurnedAway::Everybody);
        assert_eq!(complete(&mut cluster, failover), ErrorCode::None);
        assert_eq!(cluster.image.turned_away(), TurnedAway::Nobody);
    }
}

#[test]
fn a_demotion_sends_only_waiting_clients_to_the_new_primary() {
    use metadata::configs::TURNED_AWAY_KEY;
    use metadata::configs::TurnedAway::{Everybody, Nobody, UntilPromoted};

    for (before, after) in [(UntilPromoted, Everybody), (Nobody, Nobody)] {
        let mut cluster = mirroring();
        change(&mut cluster, begin(false));
        complete(&mut cluster, false);
        let record = metadata::records::config_record(
            &ConfigResource::ClusterDefault,
            TURNED_AWAY_KEY,
            Some(before.value()),
        );
        cluster.commit_records(vec![record]);
        assert_eq!(cluster.image.link_to_new_primary(), None);
        assert_eq!(change(&mut cluster, demote(20_600, false)), ErrorCode::None);
        assert_eq!(cluster.image.turned_away(), after);
        assert!(cluster.image.link_to_new_primary().is_some());
    }
}

#[test]
fn a_stored_failure_blocks_a_promotion_but_not_a_failover() {
    use protocol::grpc::v1::{MirrorCopyState, MirrorFailure, StoreCopyStateChange};
    let mut cluster = mirroring();
    let store = |leader_epoch| {
        Change::StoreCopyState(StoreCopyStateChange {
            topic_id: SOURCE_ID.to_vec().into(),
            partition: 0,
            leader_epoch,
            state: Some(MirrorCopyState {
                failure: Some(MirrorFailure::default()),
                ..MirrorCopyState::default()
            }),
        })
    };
    let (current, issued) = (epoch(&cluster, FIRST), cluster.image.next_producer_id.get());
    assert_eq!(
        change(&mut cluster, store(current - 1)),
        ErrorCode::FencedLeaderEpoch
    );
    assert_eq!(change(&mut cluster, store(current)), ErrorCode::None);
    change(&mut cluster, begin(false));
    assert_eq!(complete(&mut cluster, false), ErrorCode::PolicyViolation);
    change(&mut cluster, begin(true));
    assert_eq!(complete(&mut cluster, true), ErrorCode::None);
    assert!(cluster.image.producer_id_range_start.get() >= issued + (1 << 32));
}

#[test]
fn resuming_cancels_a_failover() {
    let mut cluster = mirroring();
    change(&mut cluster, begin(true));
    assert_eq!(
        cluster.image.mirrors.write_access(FIRST),
        WriteAccess::FrozenMirror
    );
    assert_eq!(change(&mut cluster, begin(false)), ErrorCode::PolicyViolation);
    let resume = AlterLinkChange {
        paused: Some(false),
        bytes_per_second: None,
    };
    change(&mut cluster, Change::AlterLink(resume));
    assert_eq!(complete(&mut cluster, true), ErrorCode::PolicyViolation);
    assert_eq!(cluster.image.mirrors.write_access(FIRST), WriteAccess::Mirror);
}

#[test]
fn a_truncation_takes_two_reports_from_the_current_leader_and_blocks_promotion() {
    let mut cluster = mirroring();
    let begun = truncate(&cluster);
    assert_eq!(change(&mut cluster, begun), ErrorCode::None);
    let outdated = advance(&cluster, FIRST);
    change(&mut cluster, begin(true));
    assert_eq!(change(&mut cluster, outdated), ErrorCode::FencedLeaderEpoch);
    for saved in [false, true] {
        assert_eq!(
            cluster
                .image
                .mirrors
                .truncation(FIRST)
                .map(|truncation| truncation.saved),
            Some(saved)
        );
        assert_eq!(complete(&mut cluster, true), ErrorCode::PolicyViolation);
        let report = advance(&cluster, FIRST);
        assert_eq!(change(&mut cluster, report), ErrorCode::None);
    }
    assert_eq!(complete(&mut cluster, true), ErrorCode::None);
}

#[test]
fn a_topic_is_demoted_only_for_a_later_promotion_than_its_own() {
    let mut cluster = mirroring();
    change(&mut cluster, begin(false));
    complete(&mut cluster, false);
    assert_eq!(
        change(&mut cluster, demote(20_600, true)),
        ErrorCode::PolicyViolation,
        "it is writable"
    );
    let read_only = ReadOnlyTopicRecord {
        topic_id: SOURCE_ID.to_vec().into(),
        read_only: true,
    };
    change(&mut cluster, Change::SetReadOnly(read_only));
    assert_eq!(
        cluster.image.mirrors.write_access(FIRST),
        WriteAccess::MarkersOnly
    );
    assert_eq!(
        change(&mut cluster, demote(10_000, true)),
        ErrorCode::PolicyViolation
    );
    assert_eq!(change(&mut cluster, demote(20_600, true)), ErrorCode::None);
    let mirrors = &cluster.image.mirrors;
    assert_eq!(
        mirrors
            .truncation(FIRST)
            .map(|truncation| (truncation.offset, truncation.saved)),
        Some((90, false))
    );
    assert!(mirrors.read_only_topics.is_empty() && epoch(&cluster, FIRST) > 20_600);
}

#[test]
fn a_link_removes_only_the_acls_and_quotas_that_it_created() {
    let mut cluster = mirroring();
    let acl = |resource_type, name: &str| Acl {
        resource_type,
        pattern_type: 3,
        resource_name: name.to_owned(),
        principal: "User:alice".to_owned(),
        host: "*".to_owned(),
        operation: 2,
        permission: 3,
    };
    let sync_acl = |acl, removed| {
        Change::SyncAcl(AclRecord {
            acl: Some(acl),
            removed,
        })
    };
    let entity = |user: &str| QuotaEntity {
        user: Some(user.to_owned()),
        ..QuotaEntity::default()
    };
    let sync_quota = |user, value| {
        let (entity, key) = (Some(entity(user)), "producer_byte_rate".to_owned());
        Change::SyncQuota(ClientQuotaRecord { entity, key, value })
    };
    let key = security::quota::QuotaKey::from_text("producer_byte_rate").unwrap();
    cluster.commit_records(vec![
        access::acl_record(&access::acl_from_wire(&acl(2, "own")).unwrap()),
        access::quota_record(&access::entity_from_wire(&entity("own")), key, Some(1.0)),
    ]);
    let own = (cluster.image.acls.clone(), cluster.image.client_quotas.clone());
    for removed in [false, true] {
        for name in ["own", "copied"] {
            assert_eq!(
                change(&mut cluster, sync_acl(acl(2, name), removed)),
                ErrorCode::None
            );
            assert_eq!(
                change(&mut cluster, sync_quota(name, (!removed).then_some(2.0))),
                ErrorCode::None
            );
        }
        let count = if removed { 1 } else { 2 };
        assert_eq!(
            (cluster.image.acls.len(), cluster.image.client_quotas.len()),
            (count, count)
        );
    }
    assert_eq!(
        (cluster.image.acls.clone(), cluster.image.client_quotas.clone()),
        own
    );
    assert_eq!(
        change(&mut cluster, sync_acl(acl(4, "kafka-cluster"), false)),
        ErrorCode::InvalidRequest
    );

    // After a failback, the source's ACLs and quotas are copies of this cluster's.
    change(&mut cluster, begin(false));
    complete(&mut cluster, false);
    assert_eq!(change(&mut cluster, demote(20_600, false)), ErrorCode::None);
    for removed in [false, true] {
        change(&mut cluster, sync_acl(acl(2, "own"), removed));
        change(&mut cluster, sync_quota("own", (!removed).then_some(1.0)));
    }
    assert_eq!(
        (cluster.image.acls.len(), cluster.image.client_quotas.len()),
        (0, 0)
    );
}

#[test]
fn an_upgraded_cluster_remembers_the_ids_that_it_issued_before_its_first_link() {
    let mut cluster = Cluster::with_brokers(&[1], |_| "");
    cluster.image.next_producer_id = protocol::ProducerId(1_000);
    change(&mut cluster, create_link("source", "", false));
    assert_eq!(cluster.image.shared_producer_ids_end.get(), 1_000);
}

#[test]
fn a_new_cluster_issues_producer_ids_only_from_its_own_range() {
    let mut cluster = Cluster::with_brokers(&[1], |_| "");
    let request = AllocateProducerIdsRequest {
        broker_id: 1,
        broker_epoch: cluster.epoch(1).get(),
    };
    for (seed, expected) in [(7, 7), (5_000, 1_007)] {
        let outcome = decisions::allocate_producer_ids(cluster.view(), &request, seed).unwrap();
        assert_eq!(cluster.commit(outcome).first.get(), (1 << 41) + expected);
    }
    change(&mut cluster, create_link("source", "", false));
    assert_eq!(cluster.image.next_producer_id.get(), (1 << 41) + 2_007);
    assert_eq!(cluster.image.shared_producer_ids_end.get(), 0);
}

#[test]
fn a_replacement_neither_drops_own_retention_by_accident_nor_selects_topics_in_vain() {
    let mut cluster = mirroring();
    let replace = |own_retention, follow_retention| {
        Change::CreateLink(CreateLinkChange {
            settings: Some(MirrorLinkSettings {
                own_retention,
                ..MirrorLinkSettings::default()
            }),
            source_cluster_id: "source".to_owned(),
            replace: true,
            follow_retention,
        })
    };
    let state = |cluster: &Cluster| {
        (
            cluster.image.mirrors.follows_source_retention(SOURCE_ID),
            epoch(cluster, FIRST),
        )
    };
    assert_eq!(change(&mut cluster, replace(true, false)), ErrorCode::None);
    assert_eq!(
        change(&mut cluster, replace(false, false)),
        ErrorCode::PolicyViolation
    );
    assert_eq!(state(&cluster), (false, 106));
    assert_eq!(change(&mut cluster, replace(false, true)), ErrorCode::None);
    assert_eq!(state(&cluster), (true, 107));

    change(&mut cluster, begin(false));
    complete(&mut cluster, false);
    assert!(!cluster.image.mirrors.follows_source_retention(SOURCE_ID));
    assert_eq!(
        change(&mut cluster, create_link("source", "more", true)),
        ErrorCode::PolicyViolation
    );
}

#[test]
fn a_failover_does_not_use_the_log_end_of_an_earlier_leader() {
    let mut cluster = mirroring();
    let outdated = completion(&cluster, true);
    change(&mut cluster, begin(true));
    assert_eq!(change(&mut cluster, outdated), ErrorCode::PolicyViolation);
    assert_eq!(complete(&mut cluster, true), ErrorCode::None);
}

#[test]
fn only_a_link_to_the_same_source_revokes_the_acls_of_a_deleted_link() {
    let sync = |removed| {
        let acl = Acl {
            resource_type: 2,
            pattern_type: 3,
            resource_name: "orders".to_owned(),
            principal: "User:eve".to_owned(),
            host: "*".to_owned(),
            operation: 3,
            permission: 3,
        };
        Change::SyncAcl(AclRecord {
            acl: Some(acl),
            removed,
        })
    };
    let mut cluster = Cluster::with_brokers(&[1], |_| "");
    for (source, removed, left) in [("east", false, 1), ("north", true, 1), ("east", true, 0)] {
        let delete = Change::DeleteLink(DeleteLinkChange::default());
        for step in [create_link(source, "", false), sync(removed), delete] {
            assert_eq!(change(&mut cluster, step), ErrorCode::None);
        }
        assert_eq!(cluster.image.acls.len(), left, "{source}");
    }
}

#[test]
fn a_link_changes_only_the_group_settings_that_it_has_copied() {
    const KEY: &str = "share.delivery.count.limit";
    let (mut cluster, workers) = (mirroring(), ConfigResource::Group("workers".to_owned()));
    let sync = |cluster: &mut Cluster, value: Option<&str>| {
        let configs = vec![ConfigEntry {
            key: KEY.to_owned(),
            value: value.map(str::to_owned),
        }];
        let group_id = "workers".to_owned();
        let code = change(cluster, Change::SyncGroup(SyncGroupChange { group_id, configs }));
        let here = cluster.image.config(&workers, KEY).unwrap_or("none");
        format!("{code:?} {here}")
    };
    assert_eq!(sync(&mut cluster, Some("3")), "None 3");
    // This cluster's bounds apply.
    assert_eq!(sync(&mut cluster, Some("20")), "InvalidConfig 3");
    assert_eq!(sync(&mut cluster, None), "None none");
    assert_eq!(sync(&mut cluster, Some("4")), "None 4");
    cluster.commit_records(vec![metadata::records::config_record(&workers, KEY, Some("7"))]);
    for value in [Some("5"), Some("7"), None] {
        assert_eq!(sync(&mut cluster, value), "None 7");
    }
}

#[test]
fn the_differences_outlast_a_pause_and_a_replacement() {
    let mut cluster = mirroring();
    let differences = MirrorDifferences {
        entries: vec![MirrorDifference::default()],
        shared_users: vec!["app".to_owned()],
    };
    let pause = AlterLinkChange {
        paused: Some(true),
        bytes_per_second: None,
    };
    for step in [
        Change::StoreDifferences(differences.clone()),
        Change::AlterLink(pause),
        create_link("source", "orders", true),
    ] {
        assert_eq!(change(&mut cluster, step), ErrorCode::None);
        assert_eq!(*cluster.image.mirrors.links["old"].differences, differences);
    }
}

#[test]
fn a_finished_truncation_leaves_the_end_of_the_common_records() {
    let mut cluster = mirroring();
    let begin = truncate(&cluster);
    change(&mut cluster, begin);
    for _ in 0..2 {
        assert_eq!(cluster.image.mirrors.partitions[&FIRST].common_end, None);
        let step = advance(&cluster, FIRST);
        change(&mut cluster, step);
    }
    assert_eq!(cluster.image.mirrors.partitions[&FIRST].common_end, Some(10));
}
