//! Tests for members that join, receive and revoke partitions, are fenced, and leave.

use std::sync::Arc;

use protocol::ErrorCode;

use super::{Places, assigned, beats, bench, error, joins, owns, t, told, two_members};
use crate::group::{
    AssignorKind, ConsumerGroupOverrides, GroupConfig, GroupReply, GroupRequest,
    tests::bench::{Bench, error_of, join, text},
};

#[test]
fn the_first_member_gets_all_partitions_at_once() {
    let mut bench = bench();
    let reply = bench.beat(joins("a", &["t"]));
    assert_eq!(told(&bench, &reply), (1, Some(t(&[0, 1, 2, 3, 4, 5]))));
    assert_eq!(reply.member_id.as_deref(), Some("a"));
    assert_eq!(reply.heartbeat_interval_ms, 5_000);
    assert_eq!(bench.state(), "Stable");
    // An unchanged heartbeat writes no records and returns no assignment.
    let written = bench.log.len();
    let reply = bench.beat(beats("a", 1));
    assert_eq!(told(&bench, &reply), (1, None));
    assert_eq!(bench.log.len(), written);
}

#[test]
fn a_partition_is_reassigned_only_after_its_owner_revokes_it() {
    let mut bench = bench();
    bench.beat(joins("a", &["t"]));
    let reply = bench.beat(joins("b", &["t"]));
    assert_eq!(told(&bench, &reply), (2, Some(Places::new())));
    assert_eq!(bench.state(), "Reconciling");
    let reply = bench.beat(beats("a", 1));
    let (epoch, kept) = told(&bench, &reply);
    let kept = kept.expect("it is to give up");
    assert_eq!((epoch, kept["t"].len()), (1, 3));
    // The revocation is not acknowledged, so no member receives the partitions.
    for body in [beats("a", 1), owns("a", 1, &t(&[0, 1, 2, 3, 4, 5]))] {
        let reply = bench.beat(body);
        assert_eq!(told(&bench, &reply), (1, None));
        let reply = bench.beat(beats("b", 2));
        assert_eq!(told(&bench, &reply), (2, None));
    }
    let reply = bench.beat(owns("a", 1, &kept));
    assert_eq!(told(&bench, &reply), (2, None));
    let reply = bench.beat(beats("b", 2));
    let (_, given) = told(&bench, &reply);
    let mut all: Vec<i32> = [&kept, &given.expect("it is free")]
        .into_iter()
        .flat_map(|places| places["t"].clone())
        .collect();
    all.sort_unstable();
    assert_eq!(all, [0, 1, 2, 3, 4, 5]);
    assert_eq!(bench.state(), "Stable");
}

#[test]
fn a_member_that_does_not_revoke_in_time_is_removed() {
    let mut bench = bench();
    bench.beat(joins("a", &["t"]).with_rebalance_timeout_ms(20_000));
    bench.beat(joins("b", &["t"]));
    bench.beat(beats("a", 1));
    for _ in 0..4 {
        bench.pass(4_500);
        assert_eq!(error(&bench.beat(beats("a", 1))), ErrorCode::None);
        bench.beat(beats("b", 2));
    }
    bench.pass(2_500);
    assert_eq!(error(&bench.beat(beats("a", 1))), ErrorCode::UnknownMemberId);
    let reply = bench.beat(beats("b", 2));
    assert_eq!(told(&bench, &reply), (3, Some(t(&[0, 1, 2, 3, 4, 5]))));
}

#[test]
fn an_expired_member_is_removed_and_its_partitions_are_reassigned() {
    let mut bench = bench();
    let (_, _, epoch) = two_members(&mut bench);
    bench.pass(44_000);
    bench.beat(beats("b", epoch));
    bench.pass(2_000);
    assert_eq!(bench.state(), "Assigning");
    let reply = bench.beat(beats("b", epoch));
    assert_eq!(told(&bench, &reply), (3, Some(t(&[0, 1, 2, 3, 4, 5]))));
    assert_eq!(bench.state(), "Stable");
    assert_eq!(error(&bench.beat(beats("a", epoch))), ErrorCode::UnknownMemberId);
    bench.pass(46_000);
    assert_eq!(bench.state(), "Empty");
    // A group without members or offsets is deleted.
    bench.pass(11 * 60_000);
    assert_eq!(bench.state(), "Dead");
}

#[test]
fn groups_can_override_timeouts() {
    let mut bench = bench();
    let own = ConsumerGroupOverrides {
        session_timeout_ms: Some(60_000),
        heartbeat_interval_ms: Some(7_000),
    };
    bench.shard.configure(GroupConfig {
        consumer_overrides: Arc::new([("g".into(), own)].into()),
        ..GroupConfig::default()
    });
    let reply = bench.beat(joins("a", &["t"]));
    assert_eq!(reply.heartbeat_interval_ms, 7_000);
    bench.pass(59_000);
    assert_eq!(bench.state(), "Stable");
    bench.pass(2_000);
    assert_eq!(bench.state(), "Empty");
}

#[test]
fn a_leaving_member_is_removed_immediately() {
    let mut bench = bench();
    let (_, _, epoch) = two_members(&mut bench);
    let reply = bench.beat(beats("a", -1));
    assert_eq!((error(&reply), reply.member_epoch), (ErrorCode::None, -1));
    let reply = bench.beat(beats("b", epoch));
    assert_eq!(told(&bench, &reply), (3, Some(t(&[0, 1, 2, 3, 4, 5]))));
    assert_eq!(error(&bench.beat(beats("a", -1))), ErrorCode::UnknownMemberId);
    let reply = bench.beat(beats("b", -1));
    assert_eq!(error(&reply), ErrorCode::None);
    assert_eq!(bench.state(), "Empty");
    // A member that joins an empty group continues its epochs.
    let reply = bench.beat(joins("c", &["t"]));
    assert_eq!(told(&bench, &reply), (5, Some(t(&[0, 1, 2, 3, 4, 5]))));
}

#[test]
fn a_wrong_member_epoch_is_fenced() {
    let mut bench = bench();
    let (a, _, epoch) = two_members(&mut bench);
    for wrong in [epoch + 1, epoch - 1] {
        let reply = bench.beat(beats("a", wrong));
        assert_eq!(error(&reply), ErrorCode::FencedMemberEpoch, "{wrong}");
    }
    // The response with the new epoch may have been lost.
    let reply = bench.beat(owns("a", epoch - 1, &a));
    assert_eq!(told(&bench, &reply), (epoch, None));
    let all = t(&[0, 1, 2, 3, 4, 5]);
    assert_eq!(
        error(&bench.beat(owns("a", epoch - 1, &all))),
        ErrorCode::FencedMemberEpoch
    );
    // A fenced member has abandoned its partitions and can rejoin immediately.
    let reply = bench.beat(joins("a", &["t"]));
    assert_eq!(told(&bench, &reply), (epoch, Some(a)));
    // A member that lost the response to its first heartbeat repeats the request.
    bench.beat(joins("c", &["t"]));
    let reply = bench.beat(joins("c", &["t"]));
    assert_eq!(told(&bench, &reply), (3, Some(Places::new())));
}

#[test]
fn a_full_heartbeat_gets_a_full_response() {
    let mut bench = bench();
    let (a, _, epoch) = two_members(&mut bench);
    let full = owns("a", epoch, &a)
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![text("t").into()]));
    let reply = bench.beat(full);
    assert_eq!(told(&bench, &reply), (epoch, Some(a)));
}

#[test]
fn a_subscription_change_updates_the_assignment() {
    let mut bench = bench();
    bench.beat(joins("a", &["t"]));
    let more = beats("a", 1).with_subscribed_topic_names(Some(vec![text("t").into(), text("u").into()]));
    let reply = bench.beat(more);
    let (epoch, share) = told(&bench, &reply);
    let share = share.expect("more");
    assert_eq!((epoch, share["t"].len(), share["u"].len()), (2, 6, 3));
    let less = beats("a", 2).with_subscribed_topic_names(Some(vec![text("u").into()]));
    let reply = bench.beat(less);
    let (epoch, share) = told(&bench, &reply);
    let share = share.expect("less");
    assert_eq!((epoch, share.len(), share["u"].len()), (2, 1, 3));
    let reply = bench.beat(owns("a", 2, &share));
    assert_eq!(told(&bench, &reply), (3, None));
    // Subscribe to nothing, and then subscribe again.
    let reply = bench.beat(beats("a", 3).with_subscribed_topic_names(Some(Vec::new())));
    assert_eq!(told(&bench, &reply), (3, Some(Places::new())));
    let reply = bench.beat(owns("a", 3, &Places::new()));
    assert_eq!(told(&bench, &reply), (4, None));
    assert_eq!(bench.state(), "Stable");
}

#[test]
fn created_expanded_and_deleted_topics_update_the_assignment() {
    let mut bench = Bench::new();
    let reply = bench.beat(joins("a", &["t"]));
    assert_eq!(told(&bench, &reply), (1, Some(Places::new())));
    bench.set_topics(&[("t", 2)]);
    let reply = bench.beat(beats("a", 1));
    assert_eq!(told(&bench, &reply), (2, Some(t(&[0, 1]))));
    bench.set_topics(&[("t", 3), ("other", 1)]);
    let reply = bench.beat(beats("a", 2));
    assert_eq!(told(&bench, &reply), (3, Some(t(&[0, 1, 2]))));
    // Unrelated topics change nothing.
    bench.set_topics(&[("t", 3), ("other", 2)]);
    let reply = bench.beat(beats("a", 3));
    assert_eq!(told(&bench, &reply), (3, None));
    bench.set_topics(&[]);
    let reply = bench.beat(beats("a", 3));
    assert_eq!(told(&bench, &reply), (3, Some(Places::new())));
    let reply = bench.beat(owns("a", 3, &Places::new()));
    assert_eq!(told(&bench, &reply), (4, None));
    // After a failover, unchanged topics cause no new epoch.
    bench.set_topics(&[("t", 3)]);
    bench.beat(beats("a", 4));
    bench.fail_over();
    let reply = bench.beat(beats("a", 5));
    assert_eq!(told(&bench, &reply), (5, None));
}

#[test]
fn group_size_is_limited() {
    let mut bench = Bench::with(GroupConfig {
        consumer_group_max_size: 1,
        ..GroupConfig::default()
    });
    bench.set_topics(&[("t", 6)]);
    bench.beat(joins("a", &["t"]));
    assert_eq!(
        error(&bench.beat(joins("b", &["t"]))),
        ErrorCode::GroupMaxSizeReached
    );
    assert_eq!(error(&bench.beat(beats("a", 1))), ErrorCode::None);
}

#[test]
fn invalid_heartbeats_are_rejected_without_side_effects() {
    let mut bench = bench();
    let cases = [
        joins("", &["t"]),
        joins(" ", &["t"]),
        beats("", 1),
        beats("", -1),
        joins("a", &["t"]).with_group_id(text("").into()),
        joins("a", &["t"]).with_instance_id(Some(text(""))),
        joins("a", &["t"]).with_rack_id(Some(text(" "))),
        joins("a", &["t"]).with_rebalance_timeout_ms(-1),
        joins("a", &["t"]).with_topic_partitions(None),
        owns("a", 0, &t(&[1])).with_rebalance_timeout_ms(1),
        joins("a", &["t"]).with_subscribed_topic_names(None),
        beats("a", -2),
        beats("a", -3),
        joins("a", &[&"x".repeat(40_000)]),
        joins(&"a".repeat(40_000), &["t"]),
        joins("a", &vec!["x".repeat(1_000).as_str(); 1_000]),
        owns("a", 1, &t(&vec![0; 250_001])),
    ];
    for body in cases {
        let reply = bench.beat(body.clone());
        assert_eq!(error(&reply), ErrorCode::InvalidRequest, "{body:?}");
        assert!(reply.error_message.is_some());
    }
    let reply = bench.beat(joins("a", &["t"]).with_server_assignor(Some(text("sticky"))));
    assert_eq!(error(&reply), ErrorCode::UnsupportedAssignor);
    for epoch in [1, -1] {
        assert_eq!(error(&bench.beat(beats("a", epoch))), ErrorCode::GroupIdNotFound);
    }
    assert!(bench.log.is_empty());
    assert_eq!(bench.state(), "Dead");
    // Version 0 gives a member its id.
    let token = bench.send_beat(0, joins("", &["t"]));
    assert_eq!(bench.error(token), Some(ErrorCode::None));
    assert_eq!(bench.state(), "Stable");
    assert_eq!(error(&bench.beat(beats("b", 1))), ErrorCode::UnknownMemberId);
}

#[test]
fn heartbeats_too_large_for_a_record_are_rejected() {
    let mut bench = Bench::with(GroupConfig {
        max_records_bytes: 200,
        ..GroupConfig::default()
    });
    bench.set_topics(&[("t", 60)]);
    let long = "x".repeat(190);
    let reply = bench.beat(joins("a", &[&long]));
    assert_eq!(error(&reply), ErrorCode::UnknownServerError);
    assert!(bench.log.is_empty());
    // The member's target would be too large. Rejecting it keeps it from blocking the other members' assignments.
    let reply = bench.beat(joins("a", &["t"]));
    assert_eq!(error(&reply), ErrorCode::UnknownServerError);
    assert!(bench.log.is_empty());
    // A share of a topic may fit even if the whole topic does not.
    bench.set_topics(&[("t", 30)]);
    assert_eq!(error(&bench.beat(joins("a", &["t"]))), ErrorCode::None);
    bench.set_topics(&[("t", 60)]);
    let reply = bench.beat(joins("b", &["t"]));
    assert_eq!(told(&bench, &reply).0, 2);
    let written = bench.log.len();
    bench.set_topics(&[("t", 60), ("u", 60)]);
    let reply = bench.beat(beats("a", 1).with_subscribed_topic_names(Some(vec![text("u").into()])));
    assert_eq!(error(&reply), ErrorCode::UnknownServerError);
    assert_eq!(bench.log.len(), written);
}

#[test]
fn a_member_whose_assignment_fails_is_not_left_in_the_group() {
    let mut bench = Bench::with(GroupConfig {
        max_records_bytes: 400,
        ..GroupConfig::default()
    });
    bench.set_topics(&[("t", 6)]);
    bench.beat(joins("a", &["t", "u"]));
    bench.set_topics(&[("t", 6), ("u", 120)]);
    let reply = bench.beat(joins("b", &["t"]));
    assert_eq!(error(&reply), ErrorCode::UnknownServerError);
    let token = bench.send_join(3, join("", &["range"]));
    assert_eq!(bench.error(token), Some(ErrorCode::UnknownServerError));
    bench.pass(100_000);
    assert_eq!(bench.state(), "Empty");
}

#[test]
fn the_most_requested_assignor_is_used() {
    let mut bench = bench();
    let describe = |bench: &mut Bench| {
        let reply = bench.ask(1, GroupRequest::DescribeConsumer(text("g").into()));
        assert_eq!(error_of(&reply), ErrorCode::None);
        match reply {
            GroupReply::DescribeConsumer(group) => group.assignor_name.to_string(),
            other => panic!("{other:?}"),
        }
    };
    bench.beat(joins("a", &["t"]));
    assert_eq!(describe(&mut bench), "uniform");
    bench.beat(joins("b", &["t"]).with_server_assignor(Some(text("range"))));
    assert_eq!(describe(&mut bench), "range");
    bench.beat(joins("c", &["t"]).with_server_assignor(Some(text("uniform"))));
    assert_eq!(describe(&mut bench), "uniform");
    bench.shard.configure(GroupConfig {
        consumer_assignors: vec![AssignorKind::Range],
        ..GroupConfig::default()
    });
    assert_eq!(describe(&mut bench), "range");
}

#[test]
fn a_new_coordinator_resumes_the_group() {
    let mut bench = bench();
    bench.beat(joins("a", &["t"]).with_rebalance_timeout_ms(30_000));
    bench.beat(joins("b", &["t"]));
    let reply = bench.beat(beats("a", 1));
    let kept = assigned(&bench, &reply).expect("it is to give up");
    bench.fail_over();
    let reply = bench.beat(beats("b", 2));
    assert_eq!(told(&bench, &reply), (2, None));
    let reply = bench.beat(owns("a", 1, &kept));
    assert_eq!(told(&bench, &reply), (2, None));
    bench.fail_over();
    let reply = bench.beat(beats("b", 2));
    assert_eq!(assigned(&bench, &reply).expect("it is free")["t"].len(), 3);
    assert_eq!(bench.state(), "Stable");
    // Like sessions, the revocation timer restarts after a failover.
    bench.beat(joins("c", &["t"]));
    bench.beat(beats("a", 2));
    bench.fail_over();
    for _ in 0..7 {
        bench.pass(4_500);
        bench.beat(beats("a", 2));
    }
    assert_eq!(error(&bench.beat(beats("a", 2))), ErrorCode::UnknownMemberId);
}

#[test]
fn concurrent_joins_to_a_large_group_share_one_target_assignment() {
    let mut bench = Bench::new();
    bench.replays_every_outcome = false;
    bench.set_topics(&[("t", 10_000)]);
    for member in 0..50 {
        let joined = bench.beat(joins(&format!("m{member}"), &["t"]));
        assert_eq!((joined.error_code, joined.member_epoch > 0), (0, true));
    }
    assert_eq!(bench.targets, 1, "one for who came first");
    bench.pass(2_000);
    let epoch = bench.beat(beats("m0", 1)).member_epoch;
    assert_eq!(
        (bench.targets, epoch),
        (2, 1),
        "and one for all others, for whom m0 gives up"
    );

    // A small group has no pause between assignments.
    bench.set_topics(&[("t", 10)]);
    let before = bench.targets;
    for member in 50..53 {
        bench.pass(2_000);
        bench.beat(joins(&format!("m{member}"), &["t"]));
        bench.beat(joins(&format!("n{member}"), &["t"]));
    }
    assert_eq!(bench.targets, before + 6);
}
