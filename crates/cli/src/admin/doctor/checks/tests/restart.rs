//! Tests of the verdict before a restart.

use super::*;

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
fn a_cluster_below_the_floor_blocks_a_restart() {
    for (finalized_level, max_supported_level, advice) in [
        (17, 17, ""),
        (16, 17, "ottla features upgrade"),
        (16, 16, "stop all nodes"),
    ] {
        let mut cluster = healthy();
        cluster.features = Ok(vec![protocol::grpc::v1::FeatureLevel {
            name: "metadata.version".to_owned(),
            finalized_level,
            max_supported_level,
            ..Default::default()
        }]);
        let report = validate_restart(&CollectedDiagnostics {
            security: ClientSecurity::default(),
            bootstrap: vec![contact(1)],
            cluster: Some(cluster),
        });
        assert_eq!(
            report.verdict() == HealthVerdict::Healthy,
            advice.is_empty(),
            "{report}"
        );
        assert!(
            report
                .findings
                .iter()
                .all(|found| found.next_step.contains(advice)),
            "{report}"
        );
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
fn an_internal_topic_that_is_not_raised_does_not_block_a_restart() {
    let verdict = restart_verdict(|cluster| {
        let problem = health_problem(cluster, "internal-topic-replicas");
        problem.topic.push_str("__consumer_offsets");
    });
    assert_eq!(verdict, HealthVerdict::Healthy);
}

#[test]
fn neither_a_single_replica_nor_its_growth_blocks_a_restart() {
    let verdict = restart_verdict(|cluster| {
        health_problem(cluster, "single-replica");
        cluster.reassignments = Ok(vec![protocol::grpc::v1::Reassignment {
            adding: vec![2, 3],
            grows_to_default_factor: true,
            ..Default::default()
        }]);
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
fn a_rejected_file_of_any_node_is_a_risk() {
    let reject = |process: &mut Option<NodeProcess>| {
        process.as_mut().unwrap().rejected_files = vec!["node.pem lacks kafka.example".to_owned()];
    };
    let of_broker = |cluster: &mut CollectedClusterDiagnostics| reject(&mut diagnosis(cluster, 2).process);
    let of_controller = |cluster: &mut CollectedClusterDiagnostics| {
        for id in BROKERS {
            reject(&mut diagnosis(cluster, id).controllers[0].process);
        }
    };
    assert_eq!(restart_verdict(of_broker), HealthVerdict::Unhealthy);
    assert_eq!(
        problems(of_controller),
        [
            "Controller 101 has rejected a changed file, which a restart would read: node.pem lacks kafka.example."
        ]
    );
}
