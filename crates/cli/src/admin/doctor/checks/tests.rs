//! Tests of the doctor's checks. Each changes one thing in the data of a healthy cluster.

use protocol::BrokerId;
use protocol::grpc::v1::{
    AdminDescribeQuorumResponse, BrokerNode, DescribeHealthResponse, DescribeListenerResponse,
    DiagnoseBrokerResponse, DiskDiagnosis, GroupLagSummary, HealthProblem, IsrShortfall, LagCause,
    LagDiagnosis, ListenerDiagnosis, NodeProcess, PeerDiagnosis, PeerFailure, PeerStep, QuorumReplica,
    StuckReplica,
};
use transport::ConnectFailure;

use super::{validate, validate_restart};
use crate::admin::bootstrap::CallError;
use crate::admin::client_config::ClientSecurity;
use crate::admin::doctor::observation::{
    ClockOffset, CollectedClusterDiagnostics, CollectedDiagnostics, ProbeOutcome, ProbedAddress,
};
use crate::admin::doctor::report::{CheckKind, DoctorReport, FindingSeverity, HealthVerdict};

const BROKERS: [i32; 3] = [1, 2, 3];

fn contact(id: i32) -> ProbedAddress {
    let listener = DescribeListenerResponse {
        broker_id: id,
        cluster_id: "ours".to_owned(),
        listener: "CLIENTS".to_owned(),
        security_protocol: "PLAINTEXT".to_owned(),
        ..Default::default()
    };
    ProbedAddress {
        address: format!("b{id}:9092"),
        outcome: ProbeOutcome::Responded(listener, ClockOffset::default()),
    }
}

fn healthy() -> CollectedClusterDiagnostics {
    let process = NodeProcess {
        version: "0.2".to_owned(),
        clock_ms: 0,
        open_files: Some(819),
        max_open_files: Some(1024),
        disk_problem: None,
    };
    let peer = |node_id| PeerDiagnosis {
        node_id,
        address: format!("n{node_id}:19092"),
        process: Some(process.clone()),
        ..Default::default()
    };
    let diagnosis = |id| DiagnoseBrokerResponse {
        process: Some(process.clone()),
        listeners: vec![ListenerDiagnosis {
            name: "CLIENTS".to_owned(),
            ..Default::default()
        }],
        brokers: BROKERS
            .into_iter()
            .filter(|other| *other != id)
            .map(peer)
            .collect(),
        controllers: [101, 102, 103].map(peer).into(),
        ..Default::default()
    };
    let registered = |broker_id| BrokerNode {
        broker_id,
        version: "0.2+dir-epochs".to_owned(),
        ..Default::default()
    };
    let voter = |node_id| QuorumReplica {
        node_id,
        address: format!("n{node_id}:19092"),
        log_end_offset: 50,
        last_seen_ago_ms: Some(100),
        ..Default::default()
    };
    CollectedClusterDiagnostics {
        entry: contact(1),
        advertised: BROKERS.map(|id| (BrokerId(id), Some(contact(id)))).into(),
        brokers: Ok(BROKERS.map(registered).into()),
        quorum: Ok(AdminDescribeQuorumResponse {
            leader_id: 101,
            high_watermark: 50,
            voters: [101, 102, 103].map(voter).into(),
            ..Default::default()
        }),
        earlier_log_end: None,
        health: Ok(DescribeHealthResponse::default()),
        stuck: Ok(Vec::new()),
        reassignments: Ok(Vec::new()),
        group_lags: Vec::new(),
        diagnoses: BROKERS.map(|id| (BrokerId(id), Ok(diagnosis(id)))).into(),
    }
}

fn collected(change: impl FnOnce(&mut CollectedClusterDiagnostics)) -> CollectedDiagnostics {
    let mut cluster = healthy();
    change(&mut cluster);
    CollectedDiagnostics {
        security: ClientSecurity::default(),
        bootstrap: vec![contact(1)],
        cluster: Some(cluster),
    }
}

fn report(change: impl FnOnce(&mut CollectedClusterDiagnostics)) -> DoctorReport {
    validate(&collected(change))
}

fn restart_verdict(change: impl FnOnce(&mut CollectedClusterDiagnostics)) -> HealthVerdict {
    validate_restart(&collected(change)).verdict()
}

fn quorum(cluster: &mut CollectedClusterDiagnostics) -> &mut AdminDescribeQuorumResponse {
    cluster.quorum.as_mut().unwrap()
}

fn problems(change: impl FnOnce(&mut CollectedClusterDiagnostics)) -> Vec<String> {
    report(change)
        .findings
        .into_iter()
        .map(|finding| finding.problem)
        .collect()
}

fn diagnosis(cluster: &mut CollectedClusterDiagnostics, id: i32) -> &mut DiagnoseBrokerResponse {
    cluster
        .diagnoses
        .get_mut(&BrokerId(id))
        .unwrap()
        .as_mut()
        .unwrap()
}

fn advertised(cluster: &mut CollectedClusterDiagnostics, id: i32) -> &mut ProbedAddress {
    cluster
        .advertised
        .get_mut(&BrokerId(id))
        .unwrap()
        .as_mut()
        .unwrap()
}

#[test]
fn an_unauthenticated_inter_broker_port_with_an_authorizer_is_reported() {
    let found = problems(|cluster| diagnosis(cluster, 2).internal_port_bypasses_acls = true);
    let expected = "The internal listener of broker 2 requires no certificate, or the controllers require none or accept a default password. Anyone who can connect can bypass the ACLs.";
    assert_eq!(found, [expected]);
}

#[test]
fn only_risks_block_a_restart() {
    for (kind, replicas, expected) in [
        ("truncated-records", None, HealthVerdict::Healthy),
        ("tiered-storage", None, HealthVerdict::Healthy),
        ("fenced-broker", Some(0), HealthVerdict::Healthy),
        ("fenced-broker", Some(1), HealthVerdict::Unhealthy),
        ("under-replicated", None, HealthVerdict::Unhealthy),
        ("of-a-later-release", None, HealthVerdict::Unhealthy),
    ] {
        let mut cluster = healthy();
        diagnosis(&mut cluster, 2).internal_port_bypasses_acls = true;
        cluster.health.as_mut().unwrap().problems.push(HealthProblem {
            kind: kind.to_owned(),
            broker_id: Some(3),
            ..Default::default()
        });
        if let Some(replicas) = replicas {
            let broker = &mut cluster.brokers.as_mut().unwrap()[2];
            (broker.fenced, broker.replicas) = (true, replicas);
            cluster.diagnoses.insert(BrokerId(3), Err(CallError::TimedOut));
        }
        let report = validate_restart(&CollectedDiagnostics {
            security: ClientSecurity::default(),
            bootstrap: vec![contact(1)],
            cluster: Some(cluster),
        });
        assert_eq!(report.verdict(), expected, "{kind}: {report}");
        assert_eq!(report.findings.len() + report.notes.len(), 2, "{kind}: {report}");
    }
}

#[test]
fn a_disk_problem_is_one_finding_and_blocks_a_restart() {
    const STALLED: &str = "has waited 3 s for a write to its disk";
    let own = |cluster: &mut CollectedClusterDiagnostics| {
        diagnosis(cluster, 2).process.as_mut().unwrap().disk_problem = Some(STALLED.to_owned());
    };
    assert_eq!(restart_verdict(own), HealthVerdict::Unhealthy);
    let found = problems(own);
    assert!(
        found.len() == 1 && found[0].starts_with("Broker 2 has waited 3 s"),
        "{found:?}"
    );
    for observers in [&BROKERS[..1], &BROKERS[..]] {
        let relayed = |cluster: &mut CollectedClusterDiagnostics| {
            for &id in observers {
                let controller = &mut diagnosis(cluster, id).controllers[0];
                controller.process = None;
                controller.failure = Some(PeerFailure {
                    reason: format!("{}{STALLED}", protocol::grpc::DISK_PROBLEM_PREFIX),
                    ..Default::default()
                });
            }
        };
        assert_eq!(restart_verdict(relayed), HealthVerdict::Unhealthy);
        let found = problems(relayed);
        assert!(
            found.len() == 1 && found[0].starts_with("Controller 101 has waited 3 s"),
            "{found:?}"
        );
    }
}

#[test]
fn a_rising_replication_factor_blocks_a_restart_and_a_move_does_not() {
    for (removing, expected) in [
        (vec![], HealthVerdict::Unhealthy),
        (vec![1], HealthVerdict::Healthy),
    ] {
        let verdict = restart_verdict(|cluster| {
            cluster.reassignments = Ok(vec![protocol::grpc::v1::Reassignment {
                adding: vec![3],
                removing,
                ..Default::default()
            }]);
        });
        assert_eq!(verdict, expected);
    }
    let unknown = restart_verdict(|cluster| cluster.reassignments = Err(CallError::TimedOut));
    assert_eq!(unknown, HealthVerdict::Unknown);
}

#[test]
fn a_hundred_topics_that_share_a_rack_do_not_block_a_restart() {
    let verdict = restart_verdict(|cluster| {
        for _ in 0..100 {
            health_problem(cluster, "shared-rack");
        }
    });
    assert_eq!(verdict, HealthVerdict::Healthy);
}

#[test]
fn a_quorum_without_a_spare_voter_blocks_a_restart() {
    for (count, expected) in [
        (1, HealthVerdict::Unhealthy),
        (2, HealthVerdict::Unhealthy),
        (4, HealthVerdict::Healthy),
    ] {
        let verdict = restart_verdict(|cluster| {
            let voters = &mut quorum(cluster).voters;
            voters.push(QuorumReplica {
                node_id: 104,
                ..voters[2].clone()
            });
            voters.truncate(count);
            health_problem(cluster, "voters");
        });
        assert_eq!(verdict, expected, "{count} voters");
    }
}

#[test]
fn a_quorum_that_has_always_had_one_voter_can_restart() {
    let verdict = restart_verdict(|cluster| {
        quorum(cluster).voters.truncate(1);
        health_problem(cluster, "voters");
        let health = cluster.health.as_mut().unwrap();
        health.notes = std::mem::take(&mut health.problems);
    });
    assert_eq!(verdict, HealthVerdict::Healthy);
}

#[test]
fn a_voter_lags_if_it_lacks_entries_that_existed_at_the_first_check() {
    let pass = |leader_end: i64, log_end_offset| {
        collected(|cluster| {
            let quorum = quorum(cluster);
            quorum.high_watermark = leader_end;
            for (voter, end) in quorum
                .voters
                .iter_mut()
                .zip([leader_end, leader_end, log_end_offset])
            {
                (voter.log_end_offset, voter.lag) = (end, leader_end - end);
            }
        })
    };
    let first = pass(50, 40);
    for (log_end_offset, expected) in [
        (40, HealthVerdict::Unhealthy),
        (49, HealthVerdict::Unhealthy),
        (50, HealthVerdict::Healthy),
    ] {
        let second = pass(60, log_end_offset).after(&first);
        let report = validate_restart(&second).confirmed_by(&validate_restart(&first));
        assert_eq!(report.verdict(), expected, "{report}");
    }
    let truncated = pass(48, 48).after(&first);
    assert_eq!(validate_restart(&truncated).verdict(), HealthVerdict::Healthy);
    let election = collected(|cluster| cluster.quorum = Err(CallError::TimedOut));
    assert_eq!(
        validate_restart(&pass(60, 59).after(&election)).findings[0].problem,
        "Controller 103 lags behind the active controller: its metadata log ends at offset 59, with a lag of 1."
    );
}

#[test]
fn a_silent_voter_blocks_a_restart_even_if_no_broker_probes_it() {
    for (last_seen_ago_ms, expected) in [
        (Some(2_999), HealthVerdict::Healthy),
        (Some(3_000), HealthVerdict::Unhealthy),
        (Some(-1), HealthVerdict::Unhealthy),
        (None, HealthVerdict::Unhealthy),
    ] {
        for node_id in [103, 104] {
            let verdict = restart_verdict(|cluster| {
                let voter = &mut quorum(cluster).voters[2];
                (voter.node_id, voter.last_seen_ago_ms) = (node_id, last_seen_ago_ms);
            });
            assert_eq!(verdict, expected, "{node_id}: {last_seen_ago_ms:?}");
        }
    }
}

#[test]
fn a_broker_that_is_shutting_down_blocks_a_restart() {
    let verdict = restart_verdict(|cluster| {
        let broker = &mut cluster.brokers.as_mut().unwrap()[2];
        (broker.in_controlled_shutdown, broker.replicas) = (true, 1);
    });
    assert_eq!(verdict, HealthVerdict::Unhealthy);
}

#[test]
fn missing_information_blocks_a_restart() {
    let gaps: [fn(&mut CollectedClusterDiagnostics); 9] = [
        |cluster| cluster.quorum = Err(CallError::TimedOut),
        |cluster| quorum(cluster).leader_id = -1,
        |cluster| quorum(cluster).voters.clear(),
        |cluster| cluster.brokers = Err(CallError::TimedOut),
        |cluster| cluster.health = Err(CallError::TimedOut),
        |cluster| cluster.stuck = Err(CallError::TimedOut),
        |cluster| {
            cluster.diagnoses.insert(BrokerId(3), Err(CallError::TimedOut));
        },
        |cluster| {
            if let ProbeOutcome::Responded(listener, _) = &mut cluster.entry.outcome {
                listener.stale_metadata = true;
            }
        },
        |cluster| {
            for _ in 0..100 {
                health_problem(cluster, "records-lost");
            }
        },
    ];
    assert_eq!(restart_verdict(|_| {}), HealthVerdict::Healthy);
    for (index, gap) in gaps.into_iter().enumerate() {
        assert_eq!(restart_verdict(gap), HealthVerdict::Unknown, "gap {index}");
    }
}

#[test]
fn stalled_share_groups_are_reported_once_per_reason() {
    use protocol::grpc::v1::{ShareDelivery, StalledShareWindow};

    let window = |partition, error: &str| StalledShareWindow {
        group_id: "jobs".to_owned(),
        topic: "orders".to_owned(),
        partition,
        delivery: Some(ShareDelivery {
            full: error.is_empty(),
            oldest_offset: 7,
            oldest_delivery_count: 3,
            oldest_member_id: "m".to_owned(),
            dead_letter_error: error.to_owned(),
            ..ShareDelivery::default()
        }),
    };
    let report = report(|cluster| {
        diagnosis(cluster, 1).stalled_share_windows = vec![window(2, "no leader"), window(1, "")];
        diagnosis(cluster, 2).stalled_share_windows = vec![window(0, "no leader")];
    });
    let found = report.findings.iter().chain(&report.notes);
    let found: Vec<_> = found
        .filter(|finding| finding.subject == "share group jobs")
        .map(|finding| &*finding.problem)
        .collect();
    let expected = [
        "Share group jobs cannot write records of orders-0 to its dead-letter topic: no leader. In all, 2 partitions are affected.",
        "Offset 7 of orders-1 holds up share group jobs. It is locked by member m, and its delivery count is 3.",
    ];
    assert_eq!(found, expected);
}

/// Changes the result of the connection checks from the brokers `from` to the node `to`.
fn seen(
    cluster: &mut CollectedClusterDiagnostics,
    from: &[i32],
    to: i32,
    change: impl Fn(&mut PeerDiagnosis),
) {
    for id in from {
        let diagnosis = diagnosis(cluster, *id);
        let peers = diagnosis.brokers.iter_mut().chain(&mut diagnosis.controllers);
        peers.filter(|peer| peer.node_id == to).for_each(&change);
    }
}

fn fails_at(step: PeerStep) -> impl Fn(&mut PeerDiagnosis) {
    move |peer| {
        peer.process = None;
        peer.failure = Some(PeerFailure {
            step: step.into(),
            reason: "no".to_owned(),
        });
    }
}

fn health_problem<'a>(cluster: &'a mut CollectedClusterDiagnostics, kind: &str) -> &'a mut HealthProblem {
    let problems = &mut cluster.health.as_mut().unwrap().problems;
    problems.push(HealthProblem {
        kind: kind.to_owned(),
        sentence: kind.to_owned(),
        ..Default::default()
    });
    problems.last_mut().unwrap()
}

#[test]
fn a_healthy_cluster_has_an_empty_report() {
    assert_eq!(report(|_| {}), DoctorReport::default());
}

#[test]
fn advertised_addresses_must_reach_their_brokers() {
    let found = problems(|cluster| {
        diagnosis(cluster, 1).listeners[0].falls_back_to_localhost = true;
        if let ProbeOutcome::Responded(listener, clock) = &mut advertised(cluster, 2).outcome {
            "theirs".clone_into(&mut listener.cluster_id);
            clock.ahead_ms = 95_000;
        }
        cluster.advertised.insert(BrokerId(3), None);
    });
    assert_eq!(
        found,
        [
            "Broker 2 advertises b2:9092: the address belongs to cluster theirs, not ours.",
            "Broker 3 has no listener CLIENTS: clients of that listener cannot reach its partitions.",
            "Broker 1 listens on every interface but advertises localhost for listener CLIENTS.",
        ]
    );
}

#[test]
fn a_dead_bootstrap_server_is_critical_only_if_no_other_works() {
    for (cluster, level) in [
        (Some(healthy()), FindingSeverity::Warning),
        (None, FindingSeverity::Critical),
    ] {
        let dead = ProbedAddress {
            outcome: ProbeOutcome::Unreachable(ConnectFailure::Refused),
            ..contact(9)
        };
        let report = validate(&CollectedDiagnostics {
            security: ClientSecurity::default(),
            bootstrap: vec![dead],
            cluster,
        });
        assert_eq!(report.findings[0].level, level);
    }
}

#[test]
fn a_closed_connection_gets_advice_on_dynamic_connection_limits() {
    let report = validate(&CollectedDiagnostics {
        security: ClientSecurity::default(),
        bootstrap: vec![ProbedAddress {
            outcome: ProbeOutcome::Unreachable(ConnectFailure::Closed),
            ..contact(1)
        }],
        cluster: None,
    });
    let advice = &report.findings[0].next_step;
    assert!(
        advice.contains("ottla.dynamic.connection.limits.enable=false"),
        "{advice}"
    );
}

#[test]
fn a_controller_that_some_broker_reaches_counts_for_the_quorum() {
    let found = report(|cluster| seen(cluster, &[1, 3], 102, fails_at(PeerStep::Dns))).findings;
    let found: Vec<_> = found.iter().map(|found| (found.check, &*found.problem)).collect();
    assert_eq!(
        found,
        [(
            CheckKind::Dns,
            "Brokers 1 and 3 cannot reach controller 102 at n102:19092: no."
        )]
    );
}

#[test]
fn no_active_controller_is_reported_unless_a_lost_majority_explains_it() {
    let without = |ids: &[i32]| {
        problems(|cluster| {
            health_problem(cluster, "no-controller");
            for id in ids {
                seen(cluster, &BROKERS, *id, fails_at(PeerStep::Connect));
            }
        })
    };
    assert_eq!(
        without(&[103]),
        ["2 of 3 controllers answer, 2 needed.", "no-controller"]
    );
    assert_eq!(without(&[102, 103]), ["1 of 3 controllers answers, 2 needed."]);
}

#[test]
fn a_running_controller_that_does_not_follow_the_active_one_is_a_problem() {
    let found = report(|cluster| quorum(cluster).voters[2].last_seen_ago_ms = None).findings;
    assert_eq!(found.len(), 1);
    assert_eq!(found[0].check, CheckKind::Quorum);
    let advice = &found[0].next_step;
    assert!(advice.contains("`ottla quorum replace 103 n103:19092`"));

    let stopped = problems(|cluster| {
        quorum(cluster).voters[2].last_seen_ago_ms = None;
        seen(cluster, &BROKERS, 103, fails_at(PeerStep::Connect));
    });
    assert_eq!(stopped, ["2 of 3 controllers answer, 2 needed."]);

    let without_a_leader = problems(|cluster| {
        health_problem(cluster, "no-controller");
        cluster.quorum = Err(CallError::TimedOut);
    });
    assert_eq!(without_a_leader, ["no-controller"]);
}

#[test]
fn a_fenced_broker_is_one_problem() {
    let fence = |cluster: &mut CollectedClusterDiagnostics| {
        cluster.brokers.as_mut().unwrap()[2].fenced = true;
        health_problem(cluster, "fenced-broker").broker_id = Some(3);
    };
    assert_eq!(
        problems(fence),
        ["Broker 3 is running but is fenced, so it serves no clients."]
    );
    let down = problems(|cluster| {
        fence(cluster);
        seen(cluster, &[1, 2], 3, fails_at(PeerStep::Connect));
        cluster.diagnoses.insert(BrokerId(3), Err(CallError::TimedOut));
    });
    assert_eq!(down, ["fenced-broker"]);
}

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
fn low_resources_are_reported_at_their_thresholds() {
    let disk = |hours: u64| DiskDiagnosis {
        path: "/data".to_owned(),
        usable_bytes: hours * 3600,
        growth_bytes_per_second: Some(1.0),
        slow_sync_ms: None,
        long_sync_share: None,
        journal_long_sync_share: None,
        journal_volume_unused: false,
        stalled_moves: Vec::new(),
        largest_topic: Some("logs".to_owned()),
    };
    let found = problems(|cluster| {
        diagnosis(cluster, 1).disks = vec![disk(5), disk(24)];
        diagnosis(cluster, 2).node_certificate_seconds_left = Some(-7200);
        diagnosis(cluster, 3).node_certificate_seconds_left = Some(14 * 86_400);
        seen(cluster, &BROKERS, 101, |peer| {
            peer.certificate_seconds_left = Some(13 * 86_400);
            peer.process.as_mut().unwrap().open_files = Some(820);
        });
    });
    assert_eq!(
        found,
        [
            "The certificate of broker 2 expired 2 h ago.",
            "The certificate of controller 101 expires in 13 days.",
            "The disk under /data of broker 1 is full in 5 h; largest topic: logs.",
            "Controller 101 has 820 of 1,024 files open.",
        ]
    );
}

#[test]
fn an_internal_topic_is_not_offered_for_shrinking() {
    let found = problems(|cluster| {
        diagnosis(cluster, 1).disks = vec![DiskDiagnosis {
            path: "/data".to_owned(),
            usable_bytes: 5 * 3600,
            growth_bytes_per_second: Some(1.0),
            slow_sync_ms: None,
            long_sync_share: None,
            journal_long_sync_share: None,
            journal_volume_unused: false,
            stalled_moves: Vec::new(),
            largest_topic: Some(protocol::CONSUMER_OFFSETS.to_owned()),
        }];
    });
    assert_eq!(found, ["The disk under /data of broker 1 is full in 5 h."]);
}

#[test]
fn a_slow_disk_is_named() {
    let found = problems(|cluster| {
        diagnosis(cluster, 3).disks = vec![DiskDiagnosis {
            path: "/data".to_owned(),
            slow_sync_ms: Some(2000),
            ..DiskDiagnosis::default()
        }];
    });
    assert_eq!(
        found,
        [
            "The disk under /data of broker 3 takes 2,000 ms for a sync, many times longer than the other brokers' disks."
        ]
    );
}

#[test]
fn a_move_between_disks_that_does_not_gain_is_named_with_its_obstacle() {
    let found = problems(|cluster| {
        let stalled = |(partition, limit_bytes_per_second)| protocol::grpc::v1::StalledMove {
            topic: "logs".to_owned(),
            partition,
            limit_bytes_per_second,
        };
        diagnosis(cluster, 3).disks = vec![DiskDiagnosis {
            path: "/data".to_owned(),
            stalled_moves: [(0, Some(1000)), (1, None)].map(stalled).into(),
            ..DiskDiagnosis::default()
        }];
    });
    assert_eq!(
        found,
        [
            "The move of logs-0 to /data of broker 3 is not gaining, because replica.alter.log.dirs.io.max.bytes.per.second=1000 holds it back.",
            "The move of logs-1 to /data of broker 3 is not gaining, because its disks do not carry more than is written.",
        ]
    );
}

#[test]
fn a_volume_at_its_limit_is_a_note() {
    let report = report(|cluster| {
        for (id, of_logs, of_journal) in [(1, 0.4, None), (2, 0.1, Some(0.7)), (3, 0.86, None)] {
            diagnosis(cluster, id).disks = vec![DiskDiagnosis {
                path: "/data".to_owned(),
                long_sync_share: Some(of_logs),
                journal_long_sync_share: of_journal,
                ..DiskDiagnosis::default()
            }];
        }
    });
    assert_eq!(report.verdict(), HealthVerdict::Healthy);
    let notes: Vec<_> = report.notes.iter().map(|note| &*note.problem).collect();
    assert_eq!(
        notes,
        [
            "The journal's volume for /data of broker 2 is at its limit: writes have recently queued for it 70 % of the time.",
            "The volume under /data of broker 3 is at its limit: writes have recently queued for it 86 % of the time.",
        ]
    );
}

#[test]
fn a_slow_response_is_not_clock_skew() {
    let with_error = |error_ms| {
        problems(|cluster| {
            seen(cluster, &BROKERS, 101, |peer| {
                (peer.clock_ahead_ms, peer.clock_error_ms) = (-7_000, error_ms);
            });
        })
    };
    assert_eq!(
        with_error(10),
        ["The clock of controller 101 is 7 s behind the cluster's."]
    );
    assert!(with_error(2_500).is_empty());
}

#[test]
fn skew_against_all_nodes_is_blamed_on_the_local_clock() {
    let found = problems(|cluster| {
        for contact in cluster
            .advertised
            .values_mut()
            .flatten()
            .chain([&mut cluster.entry])
        {
            if let ProbeOutcome::Responded(_, clock) = &mut contact.outcome {
                clock.ahead_ms = -95_000;
            }
        }
    });
    assert_eq!(
        found,
        ["The clock of this machine is 95 s ahead of the cluster's."]
    );
}

#[test]
fn minority_versions_are_reported() {
    let found = problems(|cluster| {
        "0.1".clone_into(&mut cluster.brokers.as_mut().unwrap()[2].version);
        seen(cluster, &BROKERS, 101, |peer| {
            "0.3".clone_into(&mut peer.process.as_mut().unwrap().version);
        });
    });
    assert_eq!(
        found,
        ["Broker 3 runs 0.1, controller 101 runs 0.3, the others 0.2."]
    );
}

#[test]
fn nodes_of_an_earlier_release_are_reported_as_unchecked() {
    let report = report(|cluster| {
        seen(cluster, &BROKERS, 101, |peer| peer.process = None);
        cluster
            .diagnoses
            .insert(BrokerId(3), Err(CallError::Unimplemented));
    });
    assert_eq!(report.verdict(), HealthVerdict::Unknown);
    let subjects: Vec<_> = report
        .unchecked
        .iter()
        .map(|unchecked| &unchecked.subject)
        .collect();
    assert_eq!(subjects, ["controller 101", "broker 3"]);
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

#[test]
fn a_stuck_group_is_mentioned_without_failing() {
    let group = |(name, cause): (&str, LagCause)| GroupLagSummary {
        group_id: name.to_owned(),
        seconds: 30.0,
        diagnosis: Some(LagDiagnosis {
            cause: cause.into(),
            title: if cause == LagCause::CauseUnknown {
                String::new()
            } else {
                "a cause".to_owned()
            },
            ..Default::default()
        }),
        ..Default::default()
    };
    let groups = [
        ("billing", LagCause::StuckPartition),
        ("restarting", LagCause::NoMember),
        ("new", LagCause::CauseUnknown),
    ];
    let report = report(|cluster| cluster.group_lags = groups.map(group).into());
    assert_eq!(
        (report.verdict(), report.notes.len()),
        (HealthVerdict::Healthy, 1)
    );
    let text = report.to_string();
    assert!(
        text.starts_with("note [group-lag] Group billing is 30 s behind."),
        "{text}"
    );
    assert!(text.ends_with("consumers are behind."), "{text}");
}

#[test]
fn lost_records_and_a_crash_loop_come_before_other_lag() {
    let group = |name: &str, cause: LagCause| GroupLagSummary {
        group_id: name.to_owned(),
        diagnosis: Some(LagDiagnosis {
            cause: cause.into(),
            title: "a cause".to_owned(),
            ..Default::default()
        }),
        ..Default::default()
    };
    let mut groups = vec![group("billing", LagCause::StuckPartition); 6];
    groups.push(group("mailer", LagCause::Rebalances));
    groups[5]
        .unprocessed
        .push(protocol::grpc::v1::UnprocessedRecords {
            reason: "expired".to_owned(),
            topic: "orders".to_owned(),
            records: 500,
            ..Default::default()
        });
    let notes = report(|cluster| cluster.group_lags = groups).notes;
    assert_eq!(
        notes[0].problem,
        "Records expired unread: billing (500 in orders)."
    );
    assert_eq!(notes[1].subject, "group mailer");
}

#[test]
fn group_acls_without_an_effect_are_only_noted() {
    let found = report(|cluster| diagnosis(cluster, 2).ignored_group_acls = 3);
    assert_eq!(found.verdict(), HealthVerdict::Healthy);
    assert!(found.notes.iter().any(|note| note.problem.ends_with("has 3.")));
}
