//! Tests for committing, fetching, deleting and expiring a consumer group's offsets.

use kafka_protocol::messages::{
    OffsetDeleteRequest,
    offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic},
};
use protocol::ErrorCode;

use super::{beats, bench, joins, two_members};
use crate::group::{
    GroupReply, GroupRequest,
    tests::bench::{Bench, commit, error_of, fetch, text},
};

fn commits(bench: &mut Bench, version: i16, member: &str, epoch: i32, topic: &str) -> ErrorCode {
    let body = commit(member, epoch, topic, 7);
    error_of(&bench.ask(version, GroupRequest::CommitOffsets(body)))
}

fn fetches(bench: &mut Bench, member: Option<&str>, epoch: i32) -> ErrorCode {
    let GroupRequest::FetchOffsets { group, .. } = fetch(Some("t")) else {
        panic!("it is one");
    };
    let group = group.with_member_id(member.map(text)).with_member_epoch(epoch);
    let request = GroupRequest::FetchOffsets {
        group,
        require_stable: true,
    };
    error_of(&bench.ask(9, request))
}

#[test]
fn members_may_commit_for_partitions_of_other_members() {
    let mut bench = bench();
    let (a, b, epoch) = two_members(&mut bench);
    assert!(
        a["t"].contains(&0) != b["t"].contains(&0),
        "partition 0 is one's own"
    );
    for member in ["a", "b"] {
        assert_eq!(commits(&mut bench, 9, member, epoch, "t"), ErrorCode::None);
        // Members can commit offsets for topics that they do not subscribe to.
        assert_eq!(commits(&mut bench, 9, member, epoch, "u"), ErrorCode::None);
    }
}

#[test]
fn members_commit_and_fetch_in_their_epoch() {
    let mut bench = bench();
    two_members(&mut bench);
    assert_eq!(commits(&mut bench, 9, "a", 2, "t"), ErrorCode::None);
    assert_eq!(bench.committed("t"), 7);
    for stale in [-1, 0, 1, 3] {
        assert_eq!(
            commits(&mut bench, 9, "a", stale, "u"),
            ErrorCode::StaleMemberEpoch
        );
        assert_eq!(fetches(&mut bench, Some("a"), stale), ErrorCode::StaleMemberEpoch);
    }
    for nobody in ["", "c"] {
        assert_eq!(
            commits(&mut bench, 9, nobody, -1, "t"),
            ErrorCode::UnknownMemberId
        );
        assert_eq!(fetches(&mut bench, Some(nobody), 2), ErrorCode::UnknownMemberId);
    }
    // Older versions cannot return STALE_MEMBER_EPOCH.
    assert_eq!(commits(&mut bench, 8, "a", 2, "t"), ErrorCode::UnsupportedVersion);
    assert_eq!(fetches(&mut bench, Some("a"), 2), ErrorCode::None);
    assert_eq!(fetches(&mut bench, None, -1), ErrorCode::None);
    assert_eq!(fetches(&mut bench, None, 2), ErrorCode::UnknownMemberId);
}

#[test]
fn a_partitions_owner_commits_in_any_epoch_since_its_assignment() {
    let mut bench = bench();
    bench.beat(joins("a", &["t"]));
    bench.beat(joins("b", &["u"]));
    assert_eq!(bench.beat(beats("a", 1)).member_epoch, 2);
    for _ in 0..2 {
        let codes = [0, 1, 2, 3].map(|epoch| commits(&mut bench, 9, "a", epoch, "t").is_none());
        assert_eq!(codes, [false, true, true, false]);
        assert_eq!(commits(&mut bench, 9, "b", 1, "u"), ErrorCode::StaleMemberEpoch);
        assert_eq!(commits(&mut bench, 9, "b", 1, "t"), ErrorCode::StaleMemberEpoch);
        bench.fail_over();
    }
}

#[test]
fn any_client_may_commit_to_a_group_without_members() {
    let mut bench = bench();
    bench.beat(joins("a", &["t"]));
    bench.beat(beats("a", -1));
    assert_eq!(commits(&mut bench, 9, "", -1, "t"), ErrorCode::None);
    assert_eq!(commits(&mut bench, 9, "a", 1, "t"), ErrorCode::UnknownMemberId);
    bench.fail_over();
    assert_eq!(bench.committed("t"), 7);
    assert_eq!(bench.state(), "Empty");
}

#[test]
fn an_offsets_only_group_keeps_its_offsets_as_a_consumer_group() {
    let mut bench = bench();
    assert_eq!(commits(&mut bench, 9, "", -1, "t"), ErrorCode::None);
    bench.beat(joins("a", &["t"]));
    assert_eq!(bench.state(), "Stable");
    assert_eq!(bench.committed("t"), 7);
    assert_eq!(commits(&mut bench, 9, "a", 1, "t"), ErrorCode::None);
}

#[test]
fn offsets_of_topics_that_are_subscribed_are_not_deleted() {
    let mut bench = bench();
    bench.beat(joins("a", &["t"]));
    for topic in ["t", "u"] {
        assert_eq!(commits(&mut bench, 9, "a", 1, topic), ErrorCode::None);
    }
    let mut delete = |topic: &str| {
        let partition = OffsetDeleteRequestPartition::default().with_partition_index(0);
        let topic = OffsetDeleteRequestTopic::default()
            .with_name(text(topic).into())
            .with_partitions(vec![partition]);
        let body = OffsetDeleteRequest::default()
            .with_group_id(text("g").into())
            .with_topics(vec![topic]);
        error_of(&bench.ask(0, GroupRequest::DeleteOffsets(body)))
    };
    assert_eq!(delete("t"), ErrorCode::GroupSubscribedToTopic);
    assert_eq!(delete("u"), ErrorCode::None);
    assert_eq!((bench.committed("t"), bench.committed("u")), (7, -1));
}

#[test]
fn unsubscribed_offsets_expire_and_the_group_is_deleted_with_the_last() {
    const WEEK_MS: u64 = 7 * 24 * 60 * 60 * 1_000;
    let mut bench = bench();
    bench.replays_every_outcome = false;
    bench.beat(joins("a", &["t"]));
    for topic in ["t", "u"] {
        commits(&mut bench, 9, "a", 1, topic);
    }
    let mut left = WEEK_MS + 20 * 60_000;
    while left > 0 {
        let some = left.min(40_000);
        bench.pass(some);
        bench.beat(beats("a", 1));
        left -= some;
    }
    assert_eq!((bench.committed("t"), bench.committed("u")), (7, -1));
    bench.beat(beats("a", -1));
    bench.pass(11 * 60_000);
    bench.fail_over();
    bench.pass(WEEK_MS - 12 * 60_000);
    assert_eq!((bench.state(), bench.committed("t")), ("Empty", 7));
    bench.pass(11 * 60_000);
    assert_eq!(bench.state(), "Dead");
    assert_eq!(bench.committed("t"), -1);
    bench.replays_every_outcome = true;
    bench.fail_over();
    assert!(bench.shard.snapshot().0.is_empty());
}

#[test]
fn an_idle_offset_outlasts_the_crash_of_its_topics_only_subscriber() {
    let mut bench = Bench::with(crate::group::GroupConfig {
        offsets_retention_ms: 600_000,
        offsets_retention_check_interval_ms: 10_000,
        ..crate::group::GroupConfig::default()
    });
    bench.set_topics(&[("t", 6), ("u", 3)]);
    bench.beat(joins("a", &["t"]));
    assert_eq!(commits(&mut bench, 9, "a", 1, "t"), ErrorCode::None);
    let mut members = vec![("a", 1), ("b", bench.beat(joins("b", &["u"])).member_epoch)];
    let pass_seconds = |bench: &mut Bench, members: &mut [(&str, i32)], seconds: u64| {
        for _ in 0..seconds / 20 {
            bench.pass(20_000);
            for (member, epoch) in &mut *members {
                *epoch = bench.beat(beats(member, *epoch)).member_epoch;
            }
        }
    };
    pass_seconds(&mut bench, &mut members, 700);
    bench.fail_over();
    // The session of `a` expires after 45 seconds, and the group never becomes empty.
    members.remove(0);
    pass_seconds(&mut bench, &mut members, 600);
    assert_eq!(bench.committed("t"), 7);
    pass_seconds(&mut bench, &mut members, 80);
    assert_eq!((bench.state(), bench.committed("t")), ("Stable", -1));
}

#[test]
fn deleting_an_empty_group_removes_all_its_records() {
    let mut bench = bench();
    let delete = |bench: &mut Bench| error_of(&bench.ask(2, GroupRequest::Delete(text("g").into())));
    bench.beat(joins("a", &["t"]));
    commits(&mut bench, 9, "a", 1, "t");
    assert_eq!(delete(&mut bench), ErrorCode::NonEmptyGroup);
    bench.beat(beats("a", -1));
    assert_eq!(delete(&mut bench), ErrorCode::None);
    assert!(bench.shard.snapshot().0.is_empty());
    assert_eq!(delete(&mut bench), ErrorCode::GroupIdNotFound);
    assert_eq!(bench.committed("t"), -1);
    let outcome = bench.ask(9, GroupRequest::CommitOffsets(commit("a", 1, "t", 8)));
    assert!(matches!(outcome, GroupReply::CommitOffsets(_)));
    assert_eq!(error_of(&outcome), ErrorCode::GroupIdNotFound);
}
