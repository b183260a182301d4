//! Tests of the nodes' clocks and versions.

use super::*;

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
