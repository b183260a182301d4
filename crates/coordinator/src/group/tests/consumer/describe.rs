//! How consumer groups are listed and described.

use kafka_protocol::messages::{
    GroupId, ListGroupsRequest, consumer_group_describe_response::DescribedGroup,
};
use protocol::ErrorCode;

use super::{beats, bench, joins, owns, two_members};
use crate::group::{
    GroupKind, GroupReply, GroupRequest,
    tests::bench::{Bench, commit, error_of, text, topic_id},
};

fn describe(bench: &mut Bench, group: &str) -> DescribedGroup {
    match bench.ask(1, GroupRequest::DescribeConsumer(text(group).into())) {
        GroupReply::DescribeConsumer(group) => group,
        other => panic!("{other:?}"),
    }
}

#[test]
fn groups_that_are_described_together_get_their_own_responses() {
    let mut bench = bench();
    bench.beat(joins("a", &["t"]));
    let groups = ["", "g", "absent"].map(|group| GroupId(text(group)));
    for (kind, version) in [
        (GroupKind::Classic, 6),
        (GroupKind::Consumer, 1),
        (GroupKind::Share, 1),
        (GroupKind::Streams, 0),
    ] {
        let alone = groups
            .clone()
            .map(|group| bench.ask(version, GroupRequest::describe(kind, group)));
        let together = bench.ask(version, GroupRequest::DescribeEach(kind, groups.to_vec()));
        assert_eq!(together, GroupReply::DescribeEach(alone.to_vec()));
    }
}

#[test]
fn describe_shows_members_and_their_assignments() {
    let mut bench = bench();
    bench.beat(joins("a", &["t"]).with_rack_id(Some(text("r"))));
    bench.beat(joins("b", &["t"]).with_instance_id(Some(text("i"))));
    bench.beat(beats("a", 1));
    let group = describe(&mut bench, "g");
    assert_eq!((group.error_code, group.group_id.as_str()), (0, "g"));
    assert_eq!(group.group_state.as_str(), "Reconciling");
    assert_eq!((group.group_epoch, group.assignment_epoch), (2, 2));
    assert_eq!(group.assignor_name.as_str(), "uniform");
    let [a, b] = &group.members[..] else {
        panic!("{group:?}");
    };
    assert_eq!((a.member_id.as_str(), a.member_epoch, a.member_type), ("a", 1, 1));
    assert_eq!(
        (a.rack_id.as_deref(), a.instance_id.as_deref()),
        (Some("r"), None)
    );
    assert_eq!(
        (a.client_id.as_str(), a.client_host.as_str()),
        ("app", "/127.0.0.1")
    );
    assert_eq!(a.subscribed_topic_names, [text("t")]);
    assert_eq!(a.subscribed_topic_regex.as_deref(), Some(""));
    let topic = &a.assignment.topic_partitions[0];
    assert_eq!(
        (topic.topic_id, topic.topic_name.as_str()),
        (topic_id("t").0, "t")
    );
    // A member owns the partitions that it must revoke until it acknowledges the revocation.
    assert_eq!(topic.partitions, [0, 1, 2, 3, 4, 5]);
    assert_eq!(a.target_assignment.topic_partitions[0].partitions.len(), 3);
    assert_eq!((b.member_id.as_str(), b.instance_id.as_deref()), ("b", Some("i")));
    assert_eq!(b.assignment.topic_partitions.len(), 0);
    assert_eq!(b.target_assignment.topic_partitions[0].partitions.len(), 3);
    // Deleted topics are not shown.
    bench.set_topics(&[]);
    let group = describe(&mut bench, "g");
    assert!(
        group
            .members
            .iter()
            .all(|member| member.target_assignment.topic_partitions.is_empty())
    );
}

#[test]
fn other_group_types_are_not_described_as_consumer_groups() {
    let mut bench = bench();
    let group = describe(&mut bench, "g");
    assert_eq!(group.error_code, ErrorCode::GroupIdNotFound.code());
    assert_eq!(group.error_message.as_deref(), Some("Group g not found."));
    bench.ask(9, GroupRequest::CommitOffsets(commit("", -1, "t", 1)));
    let group = describe(&mut bench, "g");
    assert_eq!(group.error_code, ErrorCode::GroupIdNotFound.code());
    assert_eq!(
        group.error_message.as_deref(),
        Some("Group g is not a consumer group.")
    );
    let empty = bench.ask(1, GroupRequest::DescribeConsumer(text("").into()));
    assert_eq!(error_of(&empty), ErrorCode::InvalidGroupId);
    // DescribeGroups cannot describe a consumer group either.
    bench.beat(joins("a", &["t"]));
    let GroupReply::Describe(classic) = bench.ask(6, GroupRequest::Describe(text("g").into())) else {
        panic!("it is one");
    };
    assert_eq!(classic.error_code, ErrorCode::GroupIdNotFound.code());
    assert_eq!(
        classic.error_message.as_deref(),
        Some("Group g is not a classic group.")
    );
    let GroupReply::Describe(classic) = bench.ask(5, GroupRequest::Describe(text("g").into())) else {
        panic!("it is one");
    };
    assert_eq!((classic.error_code, classic.group_state.as_str()), (0, "Dead"));
}

#[test]
fn groups_are_listed_by_type_and_state() {
    let mut bench = bench();
    let (a, _, _) = two_members(&mut bench);
    bench.ask(
        9,
        GroupRequest::CommitOffsets(commit("", -1, "t", 1).with_group_id(text("h").into())),
    );
    let mut list = |types: &[&str], states: &[&str]| {
        let texts = |names: &[&str]| names.iter().map(|name| text(name)).collect();
        let filters = ListGroupsRequest::default()
            .with_types_filter(texts(types))
            .with_states_filter(texts(states));
        match bench.ask(5, GroupRequest::List(filters)) {
            GroupReply::List(Ok(groups)) => groups
                .iter()
                .map(|group| {
                    format!(
                        "{} {} {}",
                        group.group_id.as_str(),
                        group.group_type,
                        group.group_state
                    )
                })
                .collect::<Vec<_>>(),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(list(&[], &[]), ["g consumer Stable", "h classic Empty"]);
    assert_eq!(list(&["Consumer"], &[]), ["g consumer Stable"]);
    assert_eq!(list(&["classic"], &[]), ["h classic Empty"]);
    assert_eq!(list(&["consumer"], &["assigning"]), Vec::<String>::new());
    bench.beat(owns("a", 2, &a));
    let kinds: Vec<_> = bench
        .shard
        .lag_view()
        .groups
        .iter()
        .map(|group| (group.kind, group.members))
        .collect();
    assert_eq!(kinds, [(GroupKind::Consumer, 2), (GroupKind::Classic, 0)]);
}

#[test]
fn assigned_partitions_without_a_commit_are_in_the_lag_view() {
    let mut bench = bench();
    bench.ask(9, GroupRequest::CommitOffsets(commit("", -1, "t", 1)));
    assert!(bench.shard.lag_view().groups[0].uncommitted.is_empty());
    bench.beat(joins("a", &["t"]));
    let group = bench.shard.lag_view().groups.remove(0);
    let uncommitted: Vec<_> = group
        .uncommitted
        .iter()
        .map(|(_, partition)| partition.0)
        .collect();
    assert_eq!((group.offsets.len(), uncommitted), (1, vec![1, 2, 3, 4, 5]));
}
