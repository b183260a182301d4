//! Tests for the decisions of a mirror link.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_client::{
    AclListing, ClusterMetadata, CommittedOffset, ConfigEntry, ConfigSource, GroupListing, GroupType,
    NamedPartition, PartitionMetadata, TopicMetadata, TransactionDescription,
};
use metadata::configs::PINNED_DEFAULTS_KEY;
use metadata::mirrors::{self, MirrorTopic};
use metadata::{ClusterImage, ConfigResource, PartitionRegistration, Topic, access, records};
use protocol::batch::BatchBuilder;
use protocol::grpc::v1::{
    Acl, DescribeMirrorLinksRequest, MirrorLinkSettings, MirrorPartitionReport, MirrorPromotionPoint,
    MirrorSyncReport, MirrorTopicState, RelayInspectMirrorReply, mirror_change::Change,
};
use protocol::{
    BrokerId, ClusterId, DirectoryId, LeaderEpoch, Offset, PartitionEpoch, PartitionIndex, ProducerEpoch,
    ProducerId, TopicId, TopicName, TopicPartition,
};
use security::acl::{AclBinding, NoAclPolicy};

mod failback;
mod settings;
mod users;

use super::access::plan_acls;
use super::copy::{CopyFailure, CopyProgress, has_compaction_gap};
use super::groups::{GroupOffsetPlanner, GroupSyncRound};
use super::promotion::{SourceState, check_topics, plan_transactional_ids, producer_id_conflict};
use super::reports::LinkReports;
use super::status::describe_link;
use super::topics::{TopicPlanner, topics_to_sync, uncopied_topics};
use super::{LinkSelection, NamePattern};

const EPOCH: i32 = 105;
const SINCE_MS: i64 = 1_000;

fn name(text: &str) -> TopicName {
    text.parse().unwrap()
}

fn orders_0() -> NamedPartition {
    NamedPartition {
        topic: name("orders"),
        partition: PartitionIndex(0),
    }
}

fn topic_id() -> TopicId {
    TopicId::from_slice(&[7; 16]).unwrap()
}

/// An image with the link `old` and its topic `orders` of one partition, which is promoted at `promoted_at` if that is set.
fn image(promoted_at: Option<i64>) -> ClusterImage {
    let partition = PartitionRegistration {
        replicas: vec![BrokerId(1)],
        directories: vec![DirectoryId::ZERO],
        isr: vec![BrokerId(1)],
        elr: Vec::new(),
        leader: Some(BrokerId(1)),
        leader_epoch: LeaderEpoch(EPOCH),
        partition_epoch: PartitionEpoch(0),
        adding: Vec::new(),
        removing: Vec::new(),
    };
    let mirror = MirrorTopic {
        link: "old".to_owned(),
        source_topic_id: topic_id(),
        state: promoted_at.map_or(MirrorTopicState::Mirroring, |_| MirrorTopicState::Promoted),
        since_ms: SINCE_MS,
        demoted: false,
        promotion: promoted_at.map(|offset| MirrorPromotionPoint {
            leader_epoch: EPOCH,
            offsets: vec![offset],
        }),
    };
    let resource = ConfigResource::Topic(name("orders"));
    let made = [
        mirrors::link_record(
            "old",
            &MirrorLinkSettings::default(),
            &ClusterId::new("source").unwrap(),
            false,
        ),
        records::topic_record(topic_id(), &name("orders")),
        records::partition_record(TopicPartition::new(topic_id(), PartitionIndex(0)), &partition),
        mirrors::topic_record(topic_id(), &mirror),
        records::config_record(&resource, "segment.ms", Some("1000")),
        records::config_record(&resource, "min.insync.replicas", Some("1")),
    ];
    ClusterImage::default().speculate(&made).unwrap()
}

fn topics(image: &ClusterImage) -> Vec<Arc<Topic>> {
    image.topics.values().cloned().collect()
}

fn source_topic(id: TopicId, partitions: usize) -> TopicMetadata {
    let partition = PartitionMetadata {
        leader: Some(BrokerId(0)),
        leader_epoch: Some(LeaderEpoch(5)),
        replicas: vec![BrokerId(0)],
        isr: vec![BrokerId(0)],
    };
    TopicMetadata {
        id,
        is_internal: false,
        partitions: vec![partition; partitions],
    }
}

fn source(topics: &[(&str, TopicMetadata)]) -> ClusterMetadata {
    ClusterMetadata {
        cluster_id: ClusterId::new("source").unwrap(),
        brokers: BTreeMap::new(),
        topics: topics
            .iter()
            .map(|(text, topic)| (name(text), Ok(topic.clone())))
            .collect(),
    }
}

/// The report of a leader that has copied and committed 80 offsets, after `change`.
fn reports(image: &ClusterImage, change: impl FnOnce(&mut MirrorPartitionReport)) -> LinkReports {
    let mut report = MirrorPartitionReport {
        topic_id: topic_id().to_vec().into(),
        leader_epoch: EPOCH,
        log_end: 80,
        high_watermark: 80,
        source_high_watermark: Some(80),
        ..MirrorPartitionReport::default()
    };
    change(&mut report);
    let reply = RelayInspectMirrorReply {
        partitions: vec![report],
        sync: Some(MirrorSyncReport::default()),
        ..RelayInspectMirrorReply::default()
    };
    let mut reports = LinkReports::default();
    reports.add(image, reply);
    reports
}

#[test]
fn patterns_match_whole_names_and_never_internal_topics() {
    let settings = MirrorLinkSettings {
        topics: "orders.*|_.*".to_owned(),
        exclude_topics: ".*-dlq".to_owned(),
        ..MirrorLinkSettings::default()
    };
    let selection = LinkSelection::new(&settings).unwrap();
    let names = [
        "orders",
        "_schemas",
        "my-orders",
        "orders-dlq",
        "__consumer_offsets",
    ];
    assert_eq!(
        names.map(|name| selection.has_topic(name)),
        [true, true, false, false, false]
    );
    assert!(NamePattern::new("topics", "a)|(b").is_err());
}

#[test]
fn a_stored_failure_ends_only_when_the_source_disproves_it() {
    let (offset, log_end) = (Offset(10), Offset(80));
    let lost = CopyFailure::RecordsLost {
        log_end,
        source_start: Offset(90),
    };
    for (failure, expected) in [
        (lost, [false, false]),
        (
            CopyFailure::Diverged {
                offset,
                log_start: Offset::ZERO,
                log_end,
            },
            [true, false],
        ),
        (CopyFailure::TombstonesMissed { log_end }, [true, true]),
        (
            CopyFailure::TruncationCancelled {
                offset,
                discard_all: true,
            },
            [true, true],
        ),
    ] {
        let mut leader = CopyProgress::default();
        leader.on_failure(failure);
        leader.on_failure(lost);
        let mut next = CopyProgress::default().restored(&leader.stored());
        next.on_copied(0, log_end, log_end);
        assert_eq!(next.failure(), Some(failure));
        let remains = [false, true].map(|has_equal_records| {
            next.on_logs_match(has_equal_records);
            next.failure().is_some()
        });
        assert_eq!(remains, expected, "{failure:?}");
    }
}

#[test]
fn a_deleted_promoted_topic_is_not_copied_again_after_a_snapshot() {
    let selection = LinkSelection::new(&MirrorLinkSettings::default()).unwrap();
    let source = source(&[("orders", source_topic(topic_id(), 1))]);
    for (promoted_at, copied) in [(None, 1), (Some(80), 0)] {
        let removal =
            protocol::grpc::v1::metadata_record::Record::RemoveTopic(protocol::grpc::v1::RemoveTopicRecord {
                topic_id: topic_id().to_vec().into(),
            });
        let image = image(promoted_at).speculate(&[records::record(removal)]).unwrap();
        let (header, entries) = metadata::snapshot_entries(&image);
        let mut reader = metadata::SnapshotReader::new(&header).unwrap();
        entries.for_each(|entry| reader.entry(&entry).unwrap());
        assert_eq!(
            topics_to_sync(&reader.finish(), "old", &selection, &source, true)
                .0
                .len(),
            copied
        );
    }
}

#[test]
fn each_failover_skips_the_schema_ids_of_the_last_one() {
    use super::reversal::{failover_epoch, schema_id_floor};
    for highest_id in [0, 999_999, 50_000_000] {
        let first = failover_epoch(EPOCH, highest_id).unwrap();
        let second = failover_epoch(first, highest_id).unwrap();
        assert!(schema_id_floor(first) > highest_id + 100_000 && schema_id_floor(second) > first + 100_000);
    }
    assert_eq!(
        (schema_id_floor(EPOCH), failover_epoch(EPOCH, i32::MAX)),
        (0, None)
    );
}

#[test]
fn settings_of_older_and_other_brokers_are_translated() {
    let configs = [
        ("message.timestamp.difference.max.ms", "7"),
        ("message.timestamp.before.max.ms", "5"),
        ("delete.retention.ms", "-1"),
    ];
    let configs = configs.map(|(name, value)| ConfigEntry {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        source: ConfigSource::Default,
    });
    let change = TopicPlanner::new(&image(None), false)
        .plan(&name("new"), &source_topic(topic_id(), 1), &configs)
        .unwrap();
    let values: Vec<_> = change
        .configs
        .into_iter()
        .filter(|config| config.key != PINNED_DEFAULTS_KEY)
        .filter_map(|config| config.value)
        .collect();
    assert_eq!(values, ["3155760000000", "7", "5"]);
}

#[test]
fn settings_are_pinned_copied_removed_or_left_alone() {
    let image = image(None);
    let configs = [
        ("retention.ms", "5", ConfigSource::Default),
        ("segment.ms", "604800000", ConfigSource::Default),
        ("min.insync.replicas", "2", ConfigSource::Topic),
        ("compression.type", "zstd", ConfigSource::Topic),
        ("max.message.bytes", "0", ConfigSource::Topic),
        ("confluent.placement", "x", ConfigSource::Topic),
        ("ottla.leader.racks", "east", ConfigSource::Topic),
        (
            "leader.replication.throttled.replicas",
            "0:1",
            ConfigSource::Topic,
        ),
    ];
    let configs = configs.map(|(name, value, source)| ConfigEntry {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        source,
    });
    let planned = |topic: &str, own_retention| {
        let mut planner = TopicPlanner::new(&image, own_retention);
        let change = planner
            .plan(&name(topic), &source_topic(topic_id(), 1), &configs)
            .unwrap();
        // Only a new topic gets the source's `min.insync.replicas`.
        let skipped = planner.into_differences().into_stored().entries;
        assert_eq!(skipped.len(), if topic == "new" { 3 } else { 4 });
        let shown = change
            .configs
            .iter()
            .filter(|config| config.key != PINNED_DEFAULTS_KEY)
            .map(|config| format!("{}={}", config.key, config.value.as_deref().unwrap_or("-")));
        shown.collect::<Vec<_>>().join(" ")
    };
    assert_eq!(
        planned("orders", false),
        "compression.type=zstd retention.ms=5 segment.ms=-"
    );
    assert_eq!(planned("orders", true), "compression.type=zstd segment.ms=-");
    assert_eq!(
        planned("new", true),
        "compression.type=zstd min.insync.replicas=2 retention.ms=5"
    );
}

#[test]
fn a_recreated_promoted_or_foreign_topic_is_never_synced() {
    let selection = LinkSelection::new(&MirrorLinkSettings::default()).unwrap();
    let plan = |image: &ClusterImage, link, topic, all| {
        topics_to_sync(image, link, &selection, &source(&[("orders", topic)]), all)
    };
    let same = || source_topic(topic_id(), 1);
    assert_eq!(plan(&image(None), "old", same(), false).0, []);
    assert_eq!(plan(&image(None), "old", same(), true).0, [name("orders")]);
    assert_eq!(
        plan(&image(None), "old", source_topic(topic_id(), 2), false).0,
        [name("orders")]
    );
    assert_eq!(
        plan(&image(None), "old", source_topic(TopicId::random(), 2), true).0,
        []
    );
    assert_eq!(
        plan(&image(Some(80)), "old", same(), true),
        (Vec::new(), Vec::new())
    );
    let (names, problems) = plan(&image(None), "another", same(), true);
    assert!(
        names.is_empty() && problems[0].contains("another topic with that name"),
        "{problems:?}"
    );
}

#[test]
fn acls_are_copied_denials_first_and_without_the_write_block() {
    let acl = |resource_type, name: &str, principal: &str, permission| -> AclBinding {
        let acl = Acl {
            resource_type,
            pattern_type: 3,
            resource_name: name.to_owned(),
            principal: principal.to_owned(),
            host: "*".to_owned(),
            operation: 4,
            permission,
        };
        access::acl_from_wire(&acl).unwrap()
    };
    let (allow, deny, gone) = (
        acl(2, "a", "User:*", 3),
        acl(2, "a", "User:eve", 2),
        acl(2, "gone", "User:bob", 3),
    );
    let owned = [
        access::acl_record(&gone),
        mirrors::acl_ownership_record("old", &gone, false),
    ];
    let image = image(None).speculate(&owned).unwrap();
    let mut listing = AclListing {
        has_authorizer: true,
        bindings: vec![
            allow.clone(),
            deny.clone(),
            acl(2, "a", "User:*", 2),
            acl(2, "not-selected", "User:bob", 3),
            acl(3, "not-selected", "User:bob", 3),
            acl(4, "kafka-cluster", "User:root", 3),
        ],
        unsupported: Vec::new(),
    };
    let settings = MirrorLinkSettings {
        topics: "a".to_owned(),
        groups: "g".to_owned(),
        ..MirrorLinkSettings::default()
    };
    let selection = LinkSelection::new(&settings).unwrap();
    let plan = plan_acls(
        &image,
        "old",
        &selection,
        &source(&[]),
        &listing,
        NoAclPolicy::Reject,
    );
    let expected = [(deny, false), (allow, false), (gone, true)].map(|(acl, removed)| {
        let acl = Some(access::acl_to_wire(&acl));
        Change::SyncAcl(protocol::grpc::v1::AclRecord { acl, removed })
    });
    assert_eq!((plan.changes, plan.warnings.len()), (expected.to_vec(), 2));

    let own = image
        .speculate(&[records::topic_record(TopicId::random(), &name("a"))])
        .unwrap();
    listing.bindings = vec![
        acl(2, "a", "User:bob", 3),
        acl(2, "*", "User:bob", 3),
        acl(2, "gone", "User:eve", 3),
    ];
    let plan = plan_acls(
        &own,
        "old",
        &selection,
        &source(&[]),
        &listing,
        NoAclPolicy::Reject,
    );
    assert_eq!(
        plan.changes.len(),
        2,
        "the wildcard is added, and the link's own ACL is removed"
    );
    assert!(plan.warnings[0].contains("own topic a"), "{plan:?}");
    (listing.has_authorizer, listing.bindings) = (false, Vec::new());
    assert_eq!(
        plan_acls(
            &image,
            "old",
            &selection,
            &source(&[]),
            &listing,
            NoAclPolicy::Reject
        )
        .changes,
        []
    );
}

#[test]
fn copying_waits_until_what_is_unchecked_is_stored() {
    let (mut after_gap, mut resumed) = (CopyProgress::new(0), CopyProgress::new(0));
    let before = after_gap.stored();
    assert!(!after_gap.awaits_store(None));
    after_gap.on_unchecked_gap();
    resumed.on_end_unchecked(false);
    for progress in [after_gap, resumed] {
        assert!(progress.awaits_store(Some(before)));
        assert!(progress.awaits_store(None));
        assert!(!progress.awaits_store(Some(progress.stored())));
    }
}

#[test]
fn tombstones_are_safe_only_while_the_copy_reaches_earlier_high_watermarks() {
    let mut progress = CopyProgress::new(1_000);
    progress.on_copied(2_000, Offset(100), Offset(10));
    progress.on_copied(3_000, Offset(200), Offset(90));
    assert!(progress.may_miss_tombstones(3_000, 1_500));
    progress.on_copied(3_100, Offset(300), Offset(100));
    assert!(!progress.may_miss_tombstones(3_500, 1_500) && progress.may_miss_tombstones(3_501, 1_500));
    progress.on_copied(9_000, Offset(300), Offset(300));
    assert!(!progress.may_miss_tombstones(9_000, 0));
    assert!(!progress.is_source_end_stale(12_000) && progress.is_source_end_stale(12_001));

    let at = |offset| {
        BatchBuilder {
            base_offset: Offset(offset),
            ..BatchBuilder::default()
        }
        .build_records(&[(None, None); 2])
    };
    assert!(!has_compaction_gap(&[at(4), at(6)].concat(), Offset(4)));
    assert!(has_compaction_gap(&[at(4), at(7)].concat(), Offset(4)));
    assert!(has_compaction_gap(&protocol::batch::emptied(&at(4)), Offset(4)));
}

#[test]
fn transient_errors_are_reported_late_and_failures_name_their_range() {
    let mut progress = CopyProgress::default();
    for now_ms in [0, 9_000] {
        progress.on_error(now_ms, "no leader".to_owned(), true);
    }
    assert_eq!(
        (progress.problem(9_999), progress.problem(10_000)),
        (None, Some("no leader".to_owned()))
    );
    let lost = CopyFailure::RecordsLost {
        log_end: Offset(80),
        source_start: Offset(100),
    };
    progress.on_failure(lost);
    assert!(progress.problem(0).unwrap().contains("offsets 80 to 99"));
    assert_eq!(
        [false, true].map(|own_retention| lost.repair(own_retention).offset),
        [80, 0]
    );
    progress.on_copied(0, Offset(80), Offset(80));
    assert_eq!(progress.failure(), Some(lost));
    progress.on_logs_match(false);
    assert_eq!(progress.problem(i64::MAX), None);
}

#[test]
fn offsets_are_limited_to_the_copy_and_created_after_a_promotion_only_for_running_consumers() {
    let mut planner = GroupOffsetPlanner::default();
    let mut plan = |image: &ClusterImage, state: &str, offset, now_ms| {
        let group = GroupListing {
            group_id: "g".to_owned(),
            group_type: GroupType::Classic,
            protocol_type: "consumer".to_owned(),
            state: state.to_owned(),
        };
        let committed = CommittedOffset {
            partition: orders_0(),
            offset: Offset(offset),
            leader_epoch: Some(LeaderEpoch(5)),
            metadata: String::new(),
            finished_until: None,
        };
        let reports = &reports(image, |_| {});
        let import = planner.plan(
            GroupSyncRound {
                image,
                link: "old",
                source: &source(&[("orders", source_topic(topic_id(), 1))]),
                reports,
                now_ms,
            },
            &group,
            &[committed],
        )?;
        let (copy, at_source) = (&import.offsets[0], import.offsets[0].source?);
        (!at_source.update_only).then_some((copy.offset, copy.leader_epoch, at_source.offset))
    };
    assert_eq!(plan(&image(None), "Empty", 20, 3_000), Some((20, 5, 20)));
    assert_eq!(plan(&image(None), "Stable", 90, 5_000), Some((80, -1, 90)));
    assert_eq!(plan(&image(Some(70)), "Empty", 10, 8_000), None);
    assert_eq!(plan(&image(Some(70)), "Empty", 75, 9_000), Some((70, -1, 75)));
}

#[test]
fn a_promotion_needs_every_record_committed_and_every_transaction_ended() {
    type Change = fn(&mut MirrorPartitionReport);
    let image = image(None);
    let state = |end, stable, topic| SourceState {
        metadata: source(&[("orders", topic)]),
        ends: [(orders_0(), Ok(Offset(end)))].into(),
        stable: [(orders_0(), Ok(Offset(stable)))].into(),
        log_ends: [(orders_0(), Ok(Offset(end)))].into(),
    };
    let same = || source_topic(topic_id(), 1);
    let (mut uncommitted, mut offline) = (state(80, 80, same()), state(80, 80, same()));
    uncommitted.log_ends.insert(orders_0(), Ok(Offset(81)));
    let mut offsets_topic = source_topic(TopicId::random(), 2);
    (offsets_topic.is_internal, offsets_topic.partitions[1].leader) = (true, None);
    offline
        .metadata
        .topics
        .insert(name("__consumer_offsets"), Ok(offsets_topic));
    let cases: [(SourceState, Change, &str); 11] = [
        (uncommitted, |_| {}, "has not committed"),
        (offline, |_| {}, "some groups or transactional ids cannot be read"),
        (state(81, 81, same()), |_| {}, "not all of the source's records"),
        (
            state(80, 80, same()),
            |report| report.high_watermark = 79,
            "not all of the source's records",
        ),
        (state(80, 81, same()), |_| {}, "still being written"),
        (
            state(80, 70, same()),
            |_| {},
            "open at the source since offset 70",
        ),
        (
            state(80, 80, same()),
            |report| report.source_high_watermark = None,
            "has not compared",
        ),
        (
            state(80, 80, same()),
            |report| report.leader_epoch -= 1,
            "has not reported",
        ),
        (
            state(80, 80, same()),
            |report| report.problem = "diverged".to_owned(),
            "diverged",
        ),
        (
            state(80, 80, source_topic(topic_id(), 2)),
            |_| {},
            "partitions that are not copied",
        ),
        (
            state(80, 80, source_topic(TopicId::random(), 1)),
            |_| {},
            "created again",
        ),
    ];
    for (source, change, expected) in cases {
        let blockers =
            check_topics(&image, &topics(&image), &reports(&image, change), Some(&source)).blockers;
        assert!(
            blockers.len() == 1 && blockers[0].contains(expected),
            "{expected}: {blockers:?}"
        );
    }
    // The audit topic is internal too, but a promotion does not need it.
    let (mut complete, mut audit) = (state(80, 80, same()), source_topic(TopicId::random(), 1));
    (audit.is_internal, audit.partitions[0].leader) = (true, None);
    complete.metadata.topics.insert(name("__ottla_audit"), Ok(audit));
    let ready = check_topics(&image, &topics(&image), &reports(&image, |_| {}), Some(&complete));
    assert_eq!(
        (
            ready.blockers.len(),
            &ready.topics[0].offsets,
            ready.topics[0].source_leader_epoch
        ),
        (0, &vec![80], 5)
    );
    let failover = check_topics(
        &image,
        &topics(&image),
        &reports(&image, |report| report.high_watermark = 0),
        None,
    );
    assert_eq!(
        (failover.blockers.len(), &failover.topics[0].offsets),
        (0, &vec![80])
    );
}

#[test]
fn transactional_ids_move_with_the_topics_that_they_wrote_to() {
    let image = image(None);
    let mut reports = LinkReports::default();
    reports.transactional_producer_ids.insert(ProducerId(1));
    let described = |producer_id, state: &str, partitions| TransactionDescription {
        state: state.to_owned(),
        producer_id: ProducerId(producer_id),
        producer_epoch: ProducerEpoch(3),
        timeout_ms: 1,
        start_time_ms: None,
        partitions,
    };
    let plan = |other: TransactionDescription, is_last| {
        let all = [
            ("writer".to_owned(), described(1, "CompleteCommit", Vec::new())),
            ("other".to_owned(), other),
        ];
        let imports = plan_transactional_ids(all.into(), &topics(&image), &reports, is_last).ok()?;
        Some(
            imports
                .iter()
                .map(|import| (import.producer_id, import.replace))
                .collect::<Vec<_>>(),
        )
    };
    assert_eq!(
        plan(described(2, "Empty", Vec::new()), false),
        Some(vec![(1, true)])
    );
    assert_eq!(
        plan(described(2, "Empty", Vec::new()), true),
        Some(vec![(2, false), (1, true)])
    );
    assert_eq!(
        plan(described(2, "Ongoing", Vec::new()), true),
        Some(vec![(1, true)])
    );
    assert_eq!(plan(described(2, "Ongoing", vec![orders_0()]), false), None);

    reports.producer_ids.extend([ProducerId(1), ProducerId(2)]);
    reports.other_producer_ids.insert(ProducerId(3));
    assert_eq!(producer_id_conflict(&reports), None);
    reports.other_producer_ids.insert(ProducerId(2));
    assert!(
        producer_id_conflict(&reports)
            .unwrap()
            .starts_with("producer id 2 ")
    );
}

#[test]
fn a_link_has_no_lag_until_every_leader_has_fetched() {
    let describe = |image: &ClusterImage, change: fn(&mut MirrorPartitionReport)| {
        let link = ("old", &image.mirrors.links["old"]);
        let described = describe_link(
            image,
            link,
            &reports(image, change),
            &DescribeMirrorLinksRequest::default(),
        );
        format!("{} {:?}", described.state, described.lag)
    };
    assert_eq!(
        describe(&image(None), |report| report.source_high_watermark = Some(95)),
        "mirroring Some(15)"
    );
    assert_eq!(
        describe(&image(None), |report| report.source_high_watermark = None),
        "starting None"
    );
    assert_eq!(
        describe(&image(None), |report| report.problem = "denied".to_owned()),
        "stalled None"
    );
    assert_eq!(
        describe(&image(None), |report| {
            (report.source_high_watermark, report.is_source_end_stale) = (Some(0), true);
        }),
        "mirroring None"
    );
    assert_eq!(
        describe(&image(None), |report| {
            (report.source_high_watermark, report.is_source_end_stale) = (Some(95), true);
        }),
        "mirroring Some(15)"
    );
    assert_eq!(
        describe(&image(Some(80)), |report| report.source_high_watermark = None),
        "promoted Some(0)"
    );
}

#[test]
fn a_selected_topic_without_a_mirror_is_reported_before_and_after_the_promotion() {
    let selection = LinkSelection::new(&MirrorLinkSettings::default()).unwrap();
    let source = source(&[
        ("orders", source_topic(topic_id(), 1)),
        ("late", source_topic(TopicId::random(), 1)),
    ]);
    let uncopied = |image: &ClusterImage, link, pattern| {
        uncopied_topics(
            image,
            link,
            &selection,
            &NamePattern::new("topics", pattern).unwrap(),
            &source,
        )
        .concat()
    };
    assert_eq!(
        uncopied(&image(None), "old", ""),
        "topic late: it is not copied yet"
    );
    assert!(uncopied(&image(Some(80)), "old", "").ends_with("create another link for it"));
    assert_eq!(uncopied(&image(Some(80)), "another", "orders"), "");
}

#[test]
fn only_a_first_copy_that_follows_the_source_starts_again_when_it_is_overtaken() {
    let first_copy = || {
        CopyProgress::new(0).restored(&protocol::grpc::v1::MirrorCopyState {
            start_offset: Some(10),
            first_copy: true,
            ..Default::default()
        })
    };
    let mut empty = first_copy();
    assert!(empty.on_source_start(Offset::ZERO, Offset(30)));
    assert_eq!(empty.stored().start_offset, Some(30));

    let overtaken = |progress: &CopyProgress| {
        let mut next_leader = CopyProgress::new(0).restored(&progress.stored());
        assert!(!next_leader.on_source_start(Offset(50), Offset(60)));
        assert_eq!(next_leader.problem(0).is_none(), next_leader.restart().is_some());
        next_leader
            .restart()
            .map(|repair| (repair.offset, repair.discard_all))
    };
    let [mut behind, mut caught_up, mut archive, mut diverged] = [(); 4].map(|()| first_copy());
    behind.on_copied(0, Offset(90), Offset(50));
    assert_eq!(overtaken(&behind), Some((50, true)));
    caught_up.on_copied(0, Offset(40), Offset(40));
    caught_up.on_copied(0, Offset(90), Offset(50));
    archive.keep_own_records();
    diverged.on_failure(CopyFailure::Diverged {
        offset: Offset(45),
        log_start: Offset(10),
        log_end: Offset(50),
    });
    assert_eq!(
        [caught_up, archive, diverged].each_ref().map(overtaken),
        [None; 3]
    );
}

#[test]
fn an_allow_is_copied_with_the_denials_that_may_limit_it_through_a_group() {
    let read = |name: &str, principal: &str, permission| {
        let acl = Acl {
            resource_type: 2,
            pattern_type: 3,
            resource_name: name.to_owned(),
            principal: principal.to_owned(),
            host: "*".to_owned(),
            operation: 3,
            permission,
        };
        access::acl_from_wire(&acl).unwrap()
    };
    let settings = MirrorLinkSettings {
        topics: "orders".to_owned(),
        ..MirrorLinkSettings::default()
    };
    let selection = LinkSelection::new(&settings).unwrap();
    for (claim, allowed, denied, copies) in [
        (Some("groups"), "Group:staff", "User:eve", 2),
        (Some("groups"), "Group:staff", "Group:interns", 2),
        (Some("groups"), "User:eve", "Group:interns", 2),
        (Some("groups"), "User:bob", "User:eve", 1),
        (None, "User:eve", "Group:interns", 2),
        (None, "Group:staff", "User:eve", 2),
    ] {
        let setting =
            records::config_record(&ConfigResource::ClusterDefault, "ottla.acl.groups.claim", claim);
        let image = image(None).speculate(&[setting]).unwrap();
        let listing = AclListing {
            has_authorizer: true,
            bindings: vec![read("*", allowed, 3), read("not-selected", denied, 2)],
            unsupported: Vec::new(),
        };
        let plan = plan_acls(
            &image,
            "old",
            &selection,
            &source(&[]),
            &listing,
            NoAclPolicy::Reject,
        );
        let warns = plan.warnings.concat().contains(access::GROUP_ACLS_IGNORED);
        assert_eq!((plan.changes.len(), warns), (copies, claim.is_none()), "{plan:?}");
    }
}
