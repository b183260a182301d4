//! Share groups: membership, stored windows, offsets and their interaction with other group types.

use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, ConsumerGroupHeartbeatRequest, DeleteShareGroupOffsetsRequest,
    ListGroupsRequest, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
    alter_share_group_offsets_request::{
        AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
    },
    delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic,
};
use proptest::prelude::*;
use protocol::{
    ErrorCode, Offset,
    grpc::v1::{
        ShareRange, ShareRecordState, ShareWindowOperation, ShareWindowResult, ShareWindowWrite,
        StoredShareWindow,
    },
};

use super::bench::{self, Bench, error_of, text, topic_id};
use super::import::{group_at, truncation};
use crate::group::{GroupConfig, GroupReply, GroupRequest, GroupShard};

fn bench_with(config: GroupConfig) -> Bench {
    let mut bench = Bench::with(config);
    bench.set_topics(&[("t", 3), ("u", 1)]);
    bench
}

fn beat(bench: &mut Bench, member: &str, epoch: i32, topics: Option<&[&str]>) -> ShareGroupHeartbeatResponse {
    let body = ShareGroupHeartbeatRequest::default()
        .with_group_id(text("g").into())
        .with_member_id(text(member))
        .with_member_epoch(epoch)
        .with_subscribed_topic_names(
            topics.map(|topics| topics.iter().map(|name| text(name).into()).collect()),
        );
    match bench.ask(1, GroupRequest::ShareHeartbeat(body)) {
        GroupReply::ShareHeartbeat(response) => response,
        other => panic!("{other:?}"),
    }
}

fn join(bench: &mut Bench, member: &str) -> ShareGroupHeartbeatResponse {
    beat(bench, member, 0, Some(&["t"]))
}

fn partitions(response: &ShareGroupHeartbeatResponse) -> Option<Vec<i32>> {
    let topics = response.assignment.as_ref()?.topic_partitions.iter();
    Some(topics.flat_map(|topic| topic.partitions.clone()).collect())
}

fn sync(bench: &mut Bench, leader_epoch: i32, write: Option<ShareWindowWrite>) -> ShareWindowResult {
    sync_partition(bench, 0, leader_epoch, write)
}

fn sync_partition(
    bench: &mut Bench,
    partition: i32,
    leader_epoch: i32,
    write: Option<ShareWindowWrite>,
) -> ShareWindowResult {
    let operations = vec![ShareWindowOperation {
        topic_id: topic_id("t").0.as_bytes().to_vec().into(),
        partition,
        leader_epoch,
        write,
    }];
    let group_id = text("g");
    match bench.ask(0, GroupRequest::SyncShareWindows { group_id, operations }) {
        GroupReply::SyncShareWindows(mut results) => results.remove(0),
        other => panic!("{other:?}"),
    }
}

fn code(code: impl Into<i32>) -> ErrorCode {
    ErrorCode::from_code(code.into().try_into().expect("a code")).expect("a known code")
}

/// A window in which the ten offsets after the first one are acknowledged.
fn window(start_offset: i64) -> StoredShareWindow {
    let ranges = vec![ShareRange {
        first_offset: start_offset + 1,
        last_offset: start_offset + 10,
        state: ShareRecordState::Acknowledged.into(),
        delivery_count: 1,
        retry_at_ms: 0,
    }];
    StoredShareWindow {
        start_offset,
        ranges,
        loss: crate::group::record_loss::add(None, 2, 3, 4),
        given_up: vec![crate::group::given_up::exact(start_offset + 2, start_offset + 4)],
    }
}

fn write(bench: &mut Bench, state_epoch: i64, sequence: i64, window: StoredShareWindow) -> ErrorCode {
    let write = ShareWindowWrite {
        state_epoch,
        sequence,
        window: Some(window),
    };
    code(sync(bench, i32::MAX, Some(write)).error_code)
}

fn alter(bench: &mut Bench, start_offset: i64) -> ErrorCode {
    let partition = AlterShareGroupOffsetsRequestPartition::default().with_start_offset(start_offset);
    let topic = AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(text("t").into())
        .with_partitions(vec![partition; 3]);
    let body = AlterShareGroupOffsetsRequest::default()
        .with_group_id(text("g").into())
        .with_topics(vec![topic]);
    match bench.ask(0, GroupRequest::AlterShareOffsets(body)) {
        GroupReply::AlterShareOffsets(reply) if reply.error_code == 0 => {
            code(reply.responses[0].partitions[0].error_code)
        }
        other => error_of(&other),
    }
}

fn delete_offsets(bench: &mut Bench) -> ErrorCode {
    let topic = DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(text("t").into());
    let body = DeleteShareGroupOffsetsRequest::default()
        .with_group_id(text("g").into())
        .with_topics(vec![topic]);
    match bench.ask(0, GroupRequest::DeleteShareOffsets(body)) {
        GroupReply::DeleteShareOffsets(reply) if reply.error_code == 0 => code(reply.responses[0].error_code),
        other => error_of(&other),
    }
}

fn delete_group(bench: &mut Bench) -> ErrorCode {
    error_of(&bench.ask(2, GroupRequest::Delete(text("g").into())))
}

/// Each start offset, with its lag if the log ends at 100.
fn offsets(bench: &mut Bench) -> Vec<(i64, i64)> {
    match bench.ask(0, GroupRequest::DescribeShareOffsets(text("g").into())) {
        GroupReply::DescribeShareOffsets(offsets) => {
            let offsets = offsets.unwrap_or_default().into_iter();
            offsets
                .map(|offset| (offset.start_offset.get(), offset.lag(100)))
                .collect()
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_first_heartbeat_carries_an_assignment() {
    let mut bench = bench_with(GroupConfig::default());
    let first = join(&mut bench, "a");
    assert_eq!((first.member_epoch, partitions(&first)), (1, Some(vec![0, 1, 2])));
    assert_eq!(partitions(&join(&mut bench, "b")), Some(vec![2]));
    assert_eq!(partitions(&beat(&mut bench, "a", 1, None)), Some(vec![0, 1]));

    bench.fail_over();
    let written = bench.log.len();
    let idle = beat(&mut bench, "a", 2, None);
    assert_eq!((idle.member_epoch, partitions(&idle)), (2, None));
    // The response with epoch 2 may have been lost.
    assert_eq!(partitions(&beat(&mut bench, "a", 1, None)), Some(vec![0, 1]));
    assert_eq!(bench.log.len(), written);
}

#[test]
fn departures_and_new_partitions_are_assigned_after_the_interval() {
    let mut bench = bench_with(GroupConfig::default());
    join(&mut bench, "a");
    join(&mut bench, "b");
    assert_eq!(beat(&mut bench, "a", -1, None).member_epoch, -1);
    assert_eq!(partitions(&beat(&mut bench, "b", 2, None)), None);
    bench.pass(1_000);
    assert_eq!(partitions(&beat(&mut bench, "b", 2, None)), Some(vec![0, 1, 2]));
    bench.set_topics(&[("t", 4)]);
    bench.pass(1_000);
    assert_eq!(
        partitions(&beat(&mut bench, "b", 3, None)),
        Some(vec![0, 1, 2, 3])
    );
}

#[test]
fn members_get_only_the_topics_that_they_subscribe_to() {
    let mut bench = bench_with(GroupConfig::default());
    join(&mut bench, "a");
    let other = beat(&mut bench, "b", 0, Some(&["u", "missing"]));
    let topics = other.assignment.expect("an assignment").topic_partitions;
    let topics: Vec<_> = topics.iter().map(|topic| topic.topic_id).collect();
    assert_eq!(topics, [topic_id("u").0]);
}

#[test]
fn invalid_heartbeats_are_rejected_and_leave_no_group() {
    let mut small = GroupConfig::default();
    small.share.max_size = 1;
    let mut bench = bench_with(small);
    let mut error = |member, epoch, topics| code(beat(&mut bench, member, epoch, topics).error_code);
    assert_eq!(error("", 0, Some(&["t"])), ErrorCode::InvalidRequest);
    assert_eq!(error("a", 0, Some(&[])), ErrorCode::InvalidRequest);
    assert_eq!(error("a", -2, None), ErrorCode::InvalidRequest);
    assert_eq!(error("a", 1, None), ErrorCode::GroupIdNotFound);
    assert_eq!(error("a", 0, Some(&["t"])), ErrorCode::None);
    assert_eq!(error("a", 5, None), ErrorCode::FencedMemberEpoch);
    assert_eq!(error("b", 1, None), ErrorCode::UnknownMemberId);
    assert_eq!(error("b", 0, Some(&["t"])), ErrorCode::GroupMaxSizeReached);

    let mut tight = bench_with(GroupConfig {
        max_records_bytes: 100,
        ..GroupConfig::default()
    });
    assert_eq!(
        code(join(&mut tight, "a").error_code),
        ErrorCode::UnknownServerError
    );
    assert_eq!((tight.state(), tight.log.len()), ("Dead", 0));
}

#[test]
fn members_expire_but_the_group_does_not() {
    let mut bench = bench_with(GroupConfig::default());
    join(&mut bench, "a");
    bench.fail_over();
    bench.pass(44_999);
    assert_eq!(bench.state(), "Stable");
    bench.pass(30 * 24 * 3_600_000);
    let filter = ListGroupsRequest::default().with_types_filter(vec![text("Share")]);
    let GroupReply::List(Ok(listed)) = bench.ask(5, GroupRequest::List(filter)) else {
        panic!("no list");
    };
    assert_eq!(
        (&*listed[0].group_state, &*listed[0].protocol_type),
        ("Empty", "share")
    );
}

#[test]
fn a_name_belongs_to_one_group_type() {
    let mut bench = bench_with(GroupConfig::default());
    let commit = || GroupRequest::CommitOffsets(bench::commit("", -1, "t", 5));
    assert_eq!(error_of(&bench.ask(9, commit())), ErrorCode::None);
    assert_eq!(code(join(&mut bench, "a").error_code), ErrorCode::GroupIdNotFound);
    assert_eq!(alter(&mut bench, 1), ErrorCode::GroupIdNotFound);
    assert_eq!(delete_group(&mut bench), ErrorCode::None);

    assert_eq!(alter(&mut bench, 1), ErrorCode::None);
    assert_eq!(error_of(&bench.ask(9, commit())), ErrorCode::GroupIdNotFound);
    let classic = bench.send_join(3, bench::join("", &["range"]));
    assert_eq!(bench.error(classic), Some(ErrorCode::InconsistentGroupProtocol));
    let consumer = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(text("g").into())
        .with_member_id(text("m"))
        .with_rebalance_timeout_ms(1)
        .with_subscribed_topic_names(Some(Vec::new()))
        .with_topic_partitions(Some(Vec::new()));
    assert_eq!(code(bench.beat(consumer).error_code), ErrorCode::GroupIdNotFound);
    bench.fail_over();
    assert_eq!(offsets(&mut bench), [(1, 99)]);
}

#[test]
fn stale_and_reordered_writes_never_move_progress_back() {
    let mut bench = bench_with(GroupConfig::default());
    assert_eq!(
        code(sync(&mut bench, 3, None).error_code),
        ErrorCode::GroupIdNotFound
    );
    join(&mut bench, "a");
    let first = sync(&mut bench, 3, None);
    assert_eq!((first.error_code, &first.window), (0, &None));
    assert_eq!(
        write(&mut bench, first.state_epoch, 2, window(20)),
        ErrorCode::None
    );

    bench.fail_over();
    let written = bench.log.len();
    for (sequence, start) in [(1, 10), (4, 20), (3, 15)] {
        assert_eq!(
            write(&mut bench, first.state_epoch, sequence, window(start)),
            ErrorCode::None
        );
    }
    let mut overlapping = window(30);
    overlapping.ranges.push(overlapping.ranges[0]);
    assert_eq!(
        write(&mut bench, first.state_epoch, 5, overlapping),
        ErrorCode::InvalidRequest
    );
    assert_eq!((bench.log.len(), offsets(&mut bench)), (written, vec![(20, 70)]));

    assert_eq!(
        code(sync(&mut bench, 2, None).error_code),
        ErrorCode::FencedLeaderEpoch
    );
    assert_eq!(sync(&mut bench, 4, None).window, Some(window(20)));
    assert_eq!(
        write(&mut bench, first.state_epoch, 9, window(50)),
        ErrorCode::FencedStateEpoch
    );
    let lag = bench.shard.lag_view().groups.remove(0);
    assert_eq!(
        (lag.offsets[0].2, lag.finished.into_values().sum()),
        (Offset(20), 10_i64)
    );
}

#[test]
fn offsets_change_only_in_an_empty_group_and_fence_the_leader() {
    let mut bench = bench_with(GroupConfig::default());
    join(&mut bench, "a");
    let loaded = sync(&mut bench, 7, None).state_epoch;
    for change in [|bench: &mut Bench| alter(bench, 1), delete_offsets, delete_group] {
        assert_eq!(change(&mut bench), ErrorCode::NonEmptyGroup);
    }
    beat(&mut bench, "a", -1, None);
    assert_eq!(alter(&mut bench, -2), ErrorCode::InvalidRequest);
    let written = bench.log.len();
    assert_eq!(alter(&mut bench, 40), ErrorCode::None);
    assert_eq!(bench.log.len(), written + 1, "the request repeats its partition");
    assert_eq!(
        write(&mut bench, loaded, 1, window(5)),
        ErrorCode::FencedStateEpoch
    );
    let reloaded = sync(&mut bench, 0, None);
    assert_eq!(reloaded.window.map(|window| window.start_offset), Some(40));
    assert_eq!(delete_offsets(&mut bench), ErrorCode::None);
    assert_eq!(delete_offsets(&mut bench), ErrorCode::UnknownTopicOrPartition);
    assert_eq!(
        write(&mut bench, reloaded.state_epoch, 1, window(5)),
        ErrorCode::FencedStateEpoch
    );
}

#[test]
fn a_partition_that_is_added_to_a_consumed_topic_starts_at_zero() {
    let mut bench = bench_with(GroupConfig::default());
    join(&mut bench, "a");
    sync_partition(&mut bench, 1, 0, None);
    bench.set_topics(&[("t", 4)]);
    bench.fail_over();
    assert_eq!(sync_partition(&mut bench, 2, 0, None).window, None);
    assert_eq!(
        sync_partition(&mut bench, 3, 0, None).window,
        Some(StoredShareWindow::default())
    );
}

#[test]
fn a_deleted_topic_loses_its_windows_but_its_successor_does_not() {
    let mut bench = bench_with(GroupConfig::default());
    alter(&mut bench, 40);
    assert_eq!(bench.shard.topics_deleted(bench.now, &["t"]).records, []);
    // A topic that is only missing from the metadata may come back.
    bench.set_topics(&[]);
    bench.pass(600_000);
    assert_eq!(
        code(sync(&mut bench, 0, None).error_code),
        ErrorCode::UnknownTopicOrPartition
    );
    let records = bench.shard.topics_deleted(bench.now, &["t"]).records;
    assert!(matches!(&records[..], [record] if record.value.is_none()));
}

#[test]
fn a_restorable_topic_keeps_its_windows_until_it_is_purged() {
    let mut bench = bench_with(GroupConfig::default());
    alter(&mut bench, 40);
    let topic = bench
        .shard
        .topics
        .view
        .topic_by_name("t")
        .expect("it exists")
        .clone();
    let successor =
        crate::group::TopicView::new(protocol::TopicId::random(), topic.name.clone(), topic.racks);
    let purged = crate::group::TopicsView::default().with(successor);
    let mut deleted = purged.clone();
    deleted.restorable.insert(topic.id, topic.name);
    bench.shard.topics_changed(deleted.into());
    bench.pass(600_000);
    assert_eq!(bench.shard.topics_deleted(bench.now, &["t"]).records, []);
    bench.shard.topics_changed(purged.into());
    let records = bench.shard.tick(bench.now).records;
    assert!(matches!(&records[..], [record] if record.value.is_none()));
}

#[test]
fn a_loaded_window_outlasts_its_deletion_at_the_source() {
    let mut bench = bench_with(GroupConfig::default());
    let mut group = group_at(30, Some(1));
    group.share_group = true;
    bench.ask(0, GroupRequest::Import(group.clone()));
    sync(&mut bench, 0, None);
    bench.fail_over();
    group.deleted_offsets = std::mem::take(&mut group.offsets);
    bench.ask(0, GroupRequest::Import(group));
    assert_eq!(offsets(&mut bench)[0].0, 30);
}

#[test]
fn a_loaded_window_follows_its_source_and_a_truncation() {
    let mut bench = bench_with(GroupConfig::default());
    let import = |bench: &mut Bench, share_group, offset, read_ms| {
        let mut group = group_at(offset, read_ms);
        group.share_group = share_group;
        (
            error_of(&bench.ask(0, GroupRequest::Import(group))),
            offsets(bench)[0].0,
        )
    };
    assert_eq!(import(&mut bench, true, 30, Some(1)), (ErrorCode::None, 30));
    assert_eq!(import(&mut bench, true, 20, None), (ErrorCode::None, 30));
    sync(&mut bench, 0, None);
    assert_eq!(import(&mut bench, true, 20, Some(2)), (ErrorCode::None, 20));
    bench.ask(0, truncation(10));
    assert_eq!(
        import(&mut bench, false, 50, Some(3)),
        (ErrorCode::InconsistentGroupProtocol, 10)
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// The bench also compares the state with a replay after every step, and with compacted logs at every failover.
    #[test]
    fn progress_survives_any_history_and_state_epochs_never_repeat(
        steps in prop::collection::vec((0_u8..11, 0_u8..3), 1..50),
        dropped in any::<u64>(),
    ) {
        let mut bench = bench_with(GroupConfig::default());
        let (mut newest_epoch, mut holder, mut start) = (0, None, None);
        for ((step, n), offset) in steps.into_iter().zip(1..) {
            let member = n.to_string();
            match step {
                0 => drop(join(&mut bench, &member)),
                1 => drop(beat(&mut bench, &member, -1, None)),
                2 => bench.pass(30_000),
                3 => bench.fail_over(),
                4 | 5 => {
                    let loaded = sync(&mut bench, 0, None);
                    if loaded.error_code == 0 {
                        prop_assert!(loaded.state_epoch > newest_epoch);
                        newest_epoch = loaded.state_epoch;
                        holder = Some(newest_epoch);
                    }
                }
                6 => {
                    let is_accepted = write(&mut bench, newest_epoch, offset, window(offset)) == ErrorCode::None;
                    prop_assert_eq!(is_accepted, holder.is_some());
                    start = if is_accepted { Some(offset) } else { start };
                }
                7 if alter(&mut bench, offset) == ErrorCode::None => (holder, start) = (None, Some(offset)),
                8 if delete_offsets(&mut bench) == ErrorCode::None => (holder, start) = (None, None),
                9 if delete_group(&mut bench) == ErrorCode::None => (holder, start) = (None, None),
                10 => drop(bench.ask(9, GroupRequest::CommitOffsets(bench::commit("", -1, "t", 5)))),
                _ => {}
            }
            prop_assert_eq!(offsets(&mut bench).first().map(|offset| offset.0), start);
        }
        // Compaction may remove any subset of the superseded records.
        let mut compacted = GroupShard::new(GroupConfig::default());
        for (at, record) in bench.log.iter().enumerate() {
            let is_superseded = bench.log[at + 1..].iter().any(|later| later.key == record.key);
            if !is_superseded || dropped >> (at % 64) & 1 == 0 {
                compacted.replay(&record.key, record.value.as_deref()).expect("a readable record");
            }
        }
        prop_assert_eq!(compacted.snapshot(), bench.shard.snapshot());
    }
}
