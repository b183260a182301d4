//! Tests of the replicas and their placement.

use super::*;

#[test]
fn partitions_below_min_isr_are_grouped_by_topic() {
    let found = problems(|cluster| {
        let problem = health_problem(cluster, "under-min-isr");
        problem.topic.push_str("orders");
        problem.partitions = vec![3, 5];
        problem.shortfall = Some(IsrShortfall {
            in_sync: 1,
            needed: 2,
            missing: vec![2, 3],
        });
    });
    assert_eq!(
        found,
        [
            "orders-3 refuses acks=all: 1 in sync, 2 needed; brokers 2 and 3 are missing. 2 of the topic's \
        partitions are affected."
        ]
    );
}

#[test]
fn replicas_that_cannot_move_are_reported_with_the_reason() {
    let stuck = |partition| StuckReplica {
        topic: "orders".to_owned(),
        partition,
        broker_id: 2,
        why: "no broker has space".to_owned(),
        next_step: "Add a disk.".to_owned(),
    };
    let report = report(|cluster| cluster.stuck = Ok(vec![stuck(0), stuck(3)]));
    let [finding] = &report.findings[..] else {
        panic!("one finding for both partitions: {report:?}");
    };
    assert_eq!(finding.check, CheckKind::Balance);
    assert_eq!(
        finding.problem,
        "orders-0, orders-3 on broker 2 cannot move: no broker has space."
    );
    assert!(finding.next_step.starts_with("Add a disk."));
}

#[test]
fn a_note_is_shown_and_leaves_the_cluster_healthy() {
    let report = report(|cluster| {
        health_problem(cluster, "voters");
        let health = cluster.health.as_mut().unwrap();
        health.notes = std::mem::take(&mut health.problems);
    });
    assert_eq!(report.verdict(), HealthVerdict::Healthy);
    assert!(report.to_string().starts_with("note [quorum] voters"), "{report}");
    assert_eq!(report.json()["notes"][0]["level"], "note");
}

#[test]
fn a_shared_rack_is_reported_once() {
    let checks = |stuck: Vec<StuckReplica>| {
        let report = report(|cluster| {
            health_problem(cluster, "shared-rack").topic.push_str("orders");
            cluster.stuck = Ok(stuck);
        });
        report
            .findings
            .iter()
            .map(|found| found.check)
            .collect::<Vec<_>>()
    };
    let stuck = StuckReplica {
        topic: "orders".to_owned(),
        why: "two replicas share a rack, and balancing is off".to_owned(),
        ..Default::default()
    };
    assert_eq!(checks(Vec::new()), [CheckKind::Rack]);
    assert_eq!(checks(vec![stuck]), [CheckKind::Balance]);
}
