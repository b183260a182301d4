//! Tests of the addresses, and of the connections between the nodes.

use super::*;

#[test]
fn an_unauthenticated_inter_broker_port_with_an_authorizer_is_reported() {
    let found = problems(|cluster| diagnosis(cluster, 2).internal_port_bypasses_acls = true);
    let expected = "The internal listener of broker 2 requires no certificate, or the controllers require none or accept a default password. Anyone who can connect can bypass the ACLs.";
    assert_eq!(found, [expected]);
}

#[test]
fn only_the_issuers_of_ottla_init_must_agree() {
    let found = |issuers: [&str; 3]| {
        problems(|cluster| {
            for (id, issuer) in BROKERS.into_iter().zip(issuers) {
                diagnosis(cluster, id).node_certificate_issuer = Some(format!("CN={issuer}"));
            }
        })
    };
    assert_eq!(found(["East", "West", "Ottla CA a"]), [""; 0]);
    assert_eq!(
        found(["Ottla CA a", "Ottla CA a", "Ottla CA b"]),
        [
            "The nodes' certificates have different issuers: CN=Ottla CA a for brokers 1 and 2 and CN=Ottla CA b for broker 3."
        ]
    );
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
