//! Topology validation, partition counts and readiness.

use std::sync::Arc;

use kafka_protocol::messages::streams_group_heartbeat_request::{CopartitionGroup, KeyValue};

use super::*;
use crate::group::{AuthorizedTopicsFilter, RequestCorrelationToken, RequestingClientInfo};

/// Joins a new group. Returns its statuses and the internal topics to create.
fn configure(topics: &[(&str, usize)], subtopologies: Vec<Subtopology>) -> (Vec<i8>, String) {
    let mut bench = Bench::with(config());
    bench.set_topics(topics);
    let reply = bench.streams_reply(join_with("a", subtopologies));
    assert_eq!(reply.response.error_code, 0, "{reply:?}");
    let missing = reply.missing_topics.iter();
    let missing: Vec<_> = missing
        .map(|topic| format!("{}:{}", topic.name, topic.partitions))
        .collect();
    (statuses(&reply.response), missing.join(" "))
}

fn copartitioned(mut subtopology: Subtopology) -> Subtopology {
    subtopology.copartition_groups = vec![
        CopartitionGroup::default()
            .with_source_topics((0..subtopology.source_topics.len() as i16).collect())
            .with_repartition_source_topics((0..subtopology.repartition_source_topics.len() as i16).collect())
            .with_source_topic_regex(Vec::new()),
    ];
    subtopology
}

#[test]
fn a_group_assigns_only_while_all_its_topics_exist() {
    let mut bench = Bench::with(config());
    let mut topology = stateful();
    topology.state_changelog_topics[0].topic_configs = vec![
        KeyValue::default()
            .with_key(text("cleanup.policy"))
            .with_value(text("compact")),
    ];
    let joined = bench.streams(join_with("a", vec![topology]));
    assert_eq!((statuses(&joined), active(&joined)), (vec![1], Some(tasks(&[]))));
    assert_eq!(bench.state(), "NotReady");

    bench.set_topics(&[("t", 2)]);
    let reply = bench.streams_reply(beat("a", joined.member_epoch));
    assert_eq!(
        (statuses(&reply.response), active(&reply.response)),
        (vec![3], None)
    );
    let log = &reply.missing_topics[0];
    assert_eq!(
        (&*log.name, log.partitions, log.replication_factor),
        ("log", 2, -1)
    );
    assert_eq!(log.configs[0].value.as_deref(), Some("compact"));

    bench.set_topics(&[("t", 2), ("log", 2)]);
    let running = bench.streams(beat("a", reply.response.member_epoch));
    assert_eq!(
        (statuses(&running), active(&running)),
        (vec![], Some(tasks(&[0, 1])))
    );
    bench.fail_over();
    let described = bench.described_streams();
    assert_eq!(described.group_state.as_str(), "Stable");
    assert_eq!(
        described.topology.unwrap().subtopologies.unwrap()[0].state_changelog_topics[0].partitions,
        2
    );
    assert_eq!(described.members[0].assignment.active_tasks[0].partitions, [0, 1]);

    bench.set_topics(&[("t", 3), ("log", 2)]);
    let grown = bench.streams(beat("a", running.member_epoch));
    assert_eq!((statuses(&grown), active(&grown)), (vec![2], Some(tasks(&[]))));
}

#[test]
fn repartition_topics_take_the_largest_count_upstream() {
    let mut last = subtopology("0", &[], &["r2"], &[]);
    last.state_changelog_topics = vec![internal("log", 0)];
    let mut topology = vec![
        last,
        subtopology("1", &["a"], &["r1"], &["r2"]),
        subtopology("2", &["b"], &[], &["r1"]),
        subtopology("3", &["c"], &[], &["r1"]),
    ];
    let topics = [("a", 2), ("b", 3), ("c", 5)];
    assert_eq!(configure(&topics, topology.clone()).1, "log:5 r1:5 r2:5");
    topology[1].repartition_source_topics[0].partitions = 4;
    assert_eq!(configure(&topics, topology).1, "log:4 r1:4 r2:4");
    // A loop is valid if a source feeds it.
    assert_eq!(
        configure(&topics, vec![subtopology("0", &["b"], &["r"], &["r"])]).1,
        "r:3"
    );
}

#[test]
fn a_topic_after_a_foreign_key_join_keeps_the_count_that_kafka_gave_it() {
    let mut last = subtopology("2", &[], &["grouped"], &[]);
    last.state_changelog_topics = vec![internal("log", 0)];
    let topology = vec![
        copartitioned(subtopology("0", &["a"], &["response"], &["request", "grouped"])),
        copartitioned(subtopology("1", &["b"], &["request"], &["response"])),
        last,
    ];
    let with = |grouped: usize| configure(&[("a", 2), ("b", 4), ("grouped", grouped)], topology.clone());
    assert_eq!(with(2).1, "log:2 request:4 response:2");
    assert_eq!(with(4).1, "log:4 request:4 response:2");
    assert_eq!(with(3), (vec![2], String::new()));
}

#[test]
fn copartitioned_topics_get_equal_counts_or_a_status() {
    let topics = [("a", 2), ("b", 3), ("c", 5)];
    let writers = [
        subtopology("1", &["b"], &[], &["r1"]),
        subtopology("2", &["c"], &[], &["r2"]),
    ];
    let with = |joining: Subtopology| configure(&topics, [&[copartitioned(joining)][..], &writers].concat());
    assert_eq!(with(subtopology("0", &["a"], &["r1", "r2"], &[])).1, "r1:2 r2:2");
    let mut joining = subtopology("0", &[], &["r1", "r2"], &[]);
    assert_eq!(with(joining.clone()).1, "r1:5 r2:5");
    joining.repartition_source_topics[0].partitions = 4;
    assert_eq!(with(joining.clone()).1, "r1:4 r2:4");
    joining.source_topics.push(text("a").into());
    assert_eq!(with(joining), (vec![2], String::new()));
    assert_eq!(
        configure(
            &topics,
            vec![copartitioned(subtopology("0", &["a", "b"], &[], &[]))]
        )
        .0,
        [2]
    );
}

#[test]
fn too_many_tasks_are_reported_before_any_topic_is_created() {
    let mut huge = subtopology("0", &[], &["r"], &[]);
    huge.repartition_source_topics[0].partitions = i32::MAX;
    assert_eq!(configure(&[], vec![huge]), (vec![2], String::new()));
}

#[test]
fn invalid_topologies_create_no_group() {
    let changed = |change: fn(&mut Subtopology)| {
        let mut subtopology = stateful();
        change(&mut subtopology);
        vec![subtopology]
    };
    let invalid = [
        vec![stateful(), stateful()],
        vec![stateful(), subtopology("1", &["t"], &[], &[])],
        vec![subtopology("0", &[], &[], &[])],
        vec![subtopology(&"x".repeat(256), &["t"], &[], &[])],
        vec![subtopology("0", &["no spaces"], &[], &[])],
        vec![subtopology("0", &["__consumer_offsets"], &[], &[])],
        vec![subtopology("0", &["t"], &["unwritten"], &[])],
        vec![
            subtopology("0", &[], &["x"], &["y"]),
            subtopology("1", &[], &["y"], &["x"]),
        ],
        (0..1_001)
            .map(|n| subtopology(&n.to_string(), &[&format!("t{n}")], &[], &[]))
            .collect(),
        changed(|it| it.state_changelog_topics[0].partitions = 2),
        changed(|it| it.repartition_source_topics = vec![internal("r", -1)]),
        changed(|it| it.source_topics = (0..10_001).map(|n| text(&format!("t{n}")).into()).collect()),
        changed(|it| it.source_topics = (0..5_000).map(|n| text(&format!("{n:0>249}")).into()).collect()),
        changed(|it| {
            it.copartition_groups = vec![CopartitionGroup::default().with_source_topics(vec![0, 1])];
        }),
    ];
    let mut bench = ready(config());
    for (case, topology) in invalid.into_iter().enumerate() {
        let error = bench.streams_error(join_with("a", topology));
        assert_eq!(
            (error, bench.state()),
            (ErrorCode::StreamsInvalidTopology, "Dead"),
            "case {case}"
        );
    }
    let pattern = changed(|it| it.source_topic_regex = vec![text("t.*")]);
    assert_eq!(
        bench.streams_error(join_with("a", pattern)),
        ErrorCode::InvalidRequest
    );
}

#[test]
fn another_topology_is_rejected_unless_its_epoch_is_older() {
    let at = |member: &str, epoch: i32, sources: &[&str]| {
        let mut request = join_with(member, vec![subtopology("0", sources, &[], &[])]);
        request.topology.as_mut().unwrap().epoch = epoch;
        request
    };
    let mut bench = ready(config());
    bench.streams(at("a", 1, &["t", "log"]));
    bench.fail_over();
    assert!(statuses(&bench.streams(at("b", 1, &["log", "t"]))).is_empty());
    assert_eq!(bench.streams_error(at("c", 1, &["t"])), ErrorCode::InvalidRequest);
    assert_eq!(
        bench.streams_error(at("c", 2, &["t", "log"])),
        ErrorCode::InvalidRequest
    );
    assert_eq!(statuses(&bench.streams(at("c", 0, &["t"]))), [0]);

    // An old topology must not reveal the topics of the stored one.
    let caller = RequestingClientInfo {
        client_id: text("app"),
        client_host: text("/127.0.0.1"),
        api_version: 1,
        topics: AuthorizedTopicsFilter::Some(Arc::new(|topic| topic == "t")),
    };
    let request = GroupRequest::StreamsHeartbeat(Box::new(at("d", 0, &["t"])));
    let outcome = bench
        .shard
        .handle(bench.now, &caller, RequestCorrelationToken(0), request);
    assert_eq!(
        error_of(&outcome.replies[0].reply),
        ErrorCode::TopicAuthorizationFailed
    );
    assert!(outcome.records.is_empty());
}
