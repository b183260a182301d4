//! Tests for admin clients that remove members of either protocol with LeaveGroup.

use kafka_protocol::messages::{LeaveGroupRequest, LeaveGroupResponse, leave_group_request::MemberIdentity};
use protocol::ErrorCode;

use super::{Places, beats, bench, error, joins, owns, t, told};
use crate::group::{
    GroupKind, GroupReply, GroupRequest,
    tests::bench::{Bench, error_of, heartbeat, join, leave, subscription, text},
};

/// Removes members by their ids, their instance ids or both.
fn remove(bench: &mut Bench, members: &[(&str, Option<&str>)]) -> LeaveGroupResponse {
    let members = members.iter().map(|(member, instance)| {
        MemberIdentity::default()
            .with_member_id(text(member))
            .with_group_instance_id(instance.map(text))
    });
    let body = LeaveGroupRequest::default()
        .with_group_id(text("g").into())
        .with_members(members.collect());
    match bench.ask(5, GroupRequest::Leave(body)) {
        GroupReply::Leave(reply) => reply,
        other => panic!("{other:?}"),
    }
}

/// Returns a response's error code for each member.
fn errors(reply: &LeaveGroupResponse) -> Vec<ErrorCode> {
    assert_eq!(reply.error_code, 0);
    let members = reply.members.iter();
    let error = |code| ErrorCode::from_code(code).expect("a code that there is");
    members.map(|member| error(member.error_code)).collect()
}

#[test]
fn a_member_of_the_kip_848_protocol_is_removed_by_its_id() {
    let mut bench = bench();
    bench.beat(joins("a", &["t"]));
    bench.beat(joins("b", &["t"]));
    let reply = remove(&mut bench, &[("a", None), ("a", None), ("nobody", None)]);
    assert_eq!(
        errors(&reply),
        [
            ErrorCode::None,
            ErrorCode::UnknownMemberId,
            ErrorCode::UnknownMemberId
        ]
    );
    // The other member gets its partitions immediately, and it is no longer a member.
    let reply = bench.beat(beats("b", 2));
    assert_eq!(told(&bench, &reply), (3, Some(t(&[0, 1, 2, 3, 4, 5]))));
    assert_eq!(error(&bench.beat(beats("a", 1))), ErrorCode::UnknownMemberId);
    bench.fail_over();
    assert_eq!(
        (bench.state(), error(&bench.beat(beats("b", 3)))),
        ("Stable", ErrorCode::None)
    );
}

#[test]
fn a_static_member_that_died_is_removed_by_its_instance_id() {
    let mut bench = bench();
    let instance = |id| Some(text(id));
    bench.beat(joins("a", &["t"]).with_instance_id(instance("i")));
    bench.beat(joins("b", &["t"]).with_instance_id(instance("j")));
    // A mismatched member id or an unknown instance id removes nobody.
    assert_eq!(
        errors(&remove(&mut bench, &[("b", Some("i")), ("", Some("nobody"))])),
        [ErrorCode::FencedInstanceId, ErrorCode::UnknownMemberId]
    );
    let reply = remove(&mut bench, &[("", Some("i"))]);
    assert_eq!(errors(&reply), [ErrorCode::None]);
    assert_eq!(reply.members[0].group_instance_id.as_deref(), Some("i"));
    let reply = bench.beat(beats("b", 2).with_instance_id(instance("j")));
    assert_eq!(told(&bench, &reply), (3, Some(t(&[0, 1, 2, 3, 4, 5]))));
    // Its instance id is free, so there is no UNRELEASED_INSTANCE_ID error.
    let reply = bench.beat(joins("c", &["t"]).with_instance_id(instance("i")));
    assert_eq!(told(&bench, &reply), (4, Some(Places::new())));
    // A member that left temporarily can be removed too.
    bench.beat(beats("c", -2).with_instance_id(instance("i")));
    assert_eq!(errors(&remove(&mut bench, &[("", Some("i"))])), [ErrorCode::None]);
    // None of its timers remain.
    let mut reply = bench.beat(beats("b", 3).with_instance_id(instance("j")));
    if let Some(share) = super::assigned(&bench, &reply) {
        reply = bench.beat(owns("b", reply.member_epoch, &share).with_instance_id(instance("j")));
    }
    let settled = reply.member_epoch;
    for _ in 0..5 {
        bench.pass(20_000);
        let reply = bench.beat(beats("b", settled).with_instance_id(instance("j")));
        assert_eq!(told(&bench, &reply), (settled, None));
    }
    assert_eq!(bench.state(), "Stable");
}

#[test]
fn removing_the_last_kip_848_member_downgrades_the_group() {
    let mut bench = bench();
    bench.beat(joins("c", &["t"]));
    let mut body = join("", &["range"]);
    body.protocols[0].metadata = subscription(&["t"]);
    let token = bench.send_join(3, body);
    let id = bench.joined(token).member_id.to_string();
    assert_eq!(errors(&remove(&mut bench, &[("c", None)])), [ErrorCode::None]);
    assert_eq!(bench.shard.lag_view().groups[0].kind, GroupKind::Classic);
    let beat = GroupRequest::Heartbeat(heartbeat(&id, 2));
    assert_eq!(error_of(&bench.ask(4, beat)), ErrorCode::RebalanceInProgress);
    // Removing both members at once empties the group.
    let mut bench = self::bench();
    bench.beat(joins("a", &["t"]));
    bench.beat(joins("b", &["t"]));
    let reply = remove(&mut bench, &[("a", None), ("b", None)]);
    assert_eq!(errors(&reply), [ErrorCode::None, ErrorCode::None]);
    assert_eq!(bench.state(), "Empty");
    assert_eq!(
        error_of(&bench.ask(2, GroupRequest::Leave(leave("a", None)))),
        ErrorCode::UnknownMemberId
    );
}

#[test]
fn a_new_coordinator_removes_only_rest_members() {
    let mut bench = bench();
    bench.beat(joins("ottla-rest:a", &["t"]));
    bench.beat(joins("b", &["t"]));
    bench.fail_over();
    bench.pass(1);
    let reply = remove(&mut bench, &[("ottla-rest:a", None), ("b", None)]);
    assert_eq!(errors(&reply), [ErrorCode::UnknownMemberId, ErrorCode::None]);
}
