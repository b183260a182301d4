//! Joining, reconciliation, timeouts, static members, endpoints and shutdown.

use kafka_protocol::messages::streams_group_heartbeat_request::Endpoint;

use super::*;

fn as_static(body: StreamsGroupHeartbeatRequest) -> StreamsGroupHeartbeatRequest {
    body.with_instance_id(Some(text("i")))
        .with_process_id(Some(text("p")))
}

#[test]
fn malformed_heartbeats_change_nothing() {
    let mut config = config();
    config.streams.max_size = 1;
    let mut bench = ready(config);
    assert_eq!(bench.streams_error(beat("a", 2)), ErrorCode::GroupIdNotFound);
    bench.streams(join("a"));
    let changes: [fn(&mut StreamsGroupHeartbeatRequest); 10] = [
        |it| it.group_id = text("").into(),
        |it| it.member_id = text(""),
        |it| it.instance_id = Some(text(" ")),
        |it| it.process_id = Some(text(&"p".repeat(256))),
        |it| it.rebalance_timeout_ms = -1,
        |it| it.topology = None,
        |it| it.member_epoch = 2,
        |it| it.active_tasks = owning("a", 0, &[0]).active_tasks,
        |it| *it = beat("a", -2),
        |it| *it = owning("a", 2, &[2]),
    ];
    for (case, change) in changes.into_iter().enumerate() {
        let mut body = join("a");
        change(&mut body);
        assert_eq!(
            bench.streams_error(body),
            ErrorCode::InvalidRequest,
            "case {case}"
        );
    }
    assert_eq!(bench.streams_error(beat("b", 2)), ErrorCode::UnknownMemberId);
    assert_eq!(bench.streams_error(beat("a", 3)), ErrorCode::FencedMemberEpoch);
    assert_eq!(bench.streams_error(join("b")), ErrorCode::GroupMaxSizeReached);
}

#[test]
fn the_first_assignment_waits_for_more_members() {
    let mut config = config();
    config.streams_groups.default.initial_rebalance_delay_ms = 3_000;
    let mut bench = ready(config);
    for member in ["a", "b"] {
        let joined = bench.streams(join(member));
        assert_eq!(
            (joined.member_epoch, statuses(&joined), active(&joined)),
            (1, vec![5], Some(tasks(&[])))
        );
        assert_eq!(bench.state(), "Assigning");
        bench.pass(1_500);
    }
    assert_eq!(active(&bench.streams(beat("a", 1))), Some(tasks(&[0])));
    assert_eq!(active(&bench.streams(beat("b", 1))), Some(tasks(&[1])));
    assert_eq!(bench.state(), "Stable");
}

#[test]
fn a_task_moves_only_after_its_owner_has_released_it() {
    let mut bench = ready(config());
    bench.streams(join("a"));
    assert_eq!(active(&bench.streams(join("b"))), Some(tasks(&[])));
    let revoking = bench.streams(beat("a", 2));
    assert_eq!((revoking.member_epoch, active(&revoking)), (2, Some(tasks(&[0]))));
    bench.fail_over();
    // The response was lost, so the member reports both tasks and gets its assignment again.
    assert_eq!(active(&bench.streams(owning("a", 2, &[0, 1]))), Some(tasks(&[0])));
    assert_eq!(
        (active(&bench.streams(beat("b", 3))), bench.state()),
        (None, "Reconciling")
    );
    assert_eq!(bench.streams(owning("a", 2, &[0])).member_epoch, 3);
    assert_eq!(bench.streams(owning("a", 2, &[0])).member_epoch, 3);
    assert_eq!(
        bench.streams_error(owning("a", 2, &[0, 1])),
        ErrorCode::FencedMemberEpoch
    );
    assert_eq!(
        (active(&bench.streams(beat("b", 3))), bench.state()),
        (Some(tasks(&[1])), "Stable")
    );
    let records = bench.log.len();
    assert_eq!(
        (active(&bench.streams(beat("b", 3))), bench.log.len()),
        (None, records)
    );
}

#[test]
fn a_member_that_does_not_revoke_or_falls_silent_is_removed() {
    let mut bench = ready(config());
    bench.streams(join("a"));
    bench.streams(join("b"));
    bench.streams(beat("a", 2));
    bench.fail_over();
    bench.pass(REBALANCE_MS as u64 - 1);
    bench.streams(beat("a", 2));
    bench.pass(1);
    assert_eq!(bench.streams_error(beat("a", 2)), ErrorCode::UnknownMemberId);
    assert_eq!(active(&bench.streams(beat("b", 3))), Some(tasks(&[0, 1])));
    bench.pass(45_000);
    assert_eq!(bench.state(), "Empty");
}

#[test]
fn a_static_member_gets_its_tasks_back_without_a_new_epoch() {
    let mut bench = ready(config());
    bench.streams(as_static(join("a")));
    assert_eq!(
        bench.streams_error(as_static(join("b"))),
        ErrorCode::UnreleasedInstanceId
    );
    assert_eq!(bench.streams(as_static(beat("a", -2))).member_epoch, -2);
    assert_eq!(
        bench.streams_error(as_static(owning("a", 2, &[]))),
        ErrorCode::FencedMemberEpoch
    );
    bench.fail_over();
    let back = bench.streams(as_static(join("b")));
    assert_eq!((back.member_epoch, active(&back)), (2, Some(tasks(&[0, 1]))));
    assert_eq!(
        bench.streams_error(as_static(beat("a", 2))),
        ErrorCode::FencedInstanceId
    );
    bench.streams(as_static(beat("b", -2)));
    bench.pass(45_000);
    assert_eq!(bench.state(), "Empty");
}

#[test]
fn endpoints_are_sent_when_they_change_and_merge_the_threads_of_an_instance() {
    let serving = |member| {
        join(member).with_user_endpoint(Some(Endpoint::default().with_host(text("h")).with_port(50_000)))
    };
    let mut bench = ready(config());
    let known = bench.streams(serving("a")).endpoint_information_epoch;
    let knowing = |body: StreamsGroupHeartbeatRequest| body.with_endpoint_information_epoch(known);
    bench.fail_over();
    assert_eq!(
        bench.streams(knowing(beat("a", 2))).partitions_by_user_endpoint,
        None
    );
    bench.streams(serving("b"));
    let revoking = bench
        .streams(knowing(beat("a", 2)))
        .partitions_by_user_endpoint
        .unwrap();
    assert_eq!(revoking[0].active_partitions[0].partitions, [0]);
    bench.streams(owning("a", 2, &[0]));
    let endpoints = bench.streams(beat("b", 3)).partitions_by_user_endpoint.unwrap();
    assert_eq!((endpoints.len(), endpoints[0].user_endpoint.port), (1, 50_000));
    let served = &endpoints[0].active_partitions[0];
    assert_eq!(
        (served.topic.as_str(), &served.partitions[..]),
        ("t", &[0, 1][..])
    );
}

#[test]
fn a_shutdown_request_reaches_all_members_and_ends_with_the_last_one() {
    let mut bench = ready(config());
    bench.streams(join("a"));
    bench.streams(join("b"));
    bench.streams(beat("a", -1).with_shutdown_application(true));
    bench.fail_over();
    assert_eq!(statuses(&bench.streams(beat("b", 3))), [4]);
    bench.streams(beat("b", -1));
    assert!(statuses(&bench.streams(join("c"))).is_empty());
}

#[test]
fn a_static_member_returns_to_a_full_group() {
    let mut config = config();
    config.streams.max_size = 1;
    let mut bench = ready(config);
    let as_instance = |mut body: StreamsGroupHeartbeatRequest| {
        body.instance_id = Some(text("i"));
        body
    };
    for body in [join("a"), beat("a", -2), join("a2")] {
        assert_eq!(bench.streams(as_instance(body)).error_code, 0);
    }
    assert_eq!(bench.streams_error(join("b")), ErrorCode::GroupMaxSizeReached);
    bench.assert_reported(ErrorCode::GroupMaxSizeReached, "group.streams.max.size");
}

#[test]
fn a_topology_with_too_many_tasks_is_reported() {
    let mut bench = ready(config());
    bench.set_topics(&[("t", 20_001), ("log", 20_001)]);
    bench.streams(join("a"));
    bench.assert_reported(ErrorCode::StreamsInvalidTopology, "20001 tasks");
}
