//! What a rolling restart relies on: `/readyz` waits for replicas, a shutdown waits for `min.insync.replicas`, and
//! neither waits for something that cannot happen.

use std::process::Command;
use std::time::Duration;

use harness::server_node::ottla;
use harness::{Cluster, TIMEOUT, http_get, succeed, wait_until};
use serde_json::Value;

/// A timeout in milliseconds that does not expire during a test.
const NEVER: &str = "600000";
const MIN_ISR_WAIT: &str = "ottla.controlled.shutdown.min.isr.wait.ms";

/// One controller and three brokers. A slow or paused broker is neither fenced nor removed from an ISR.
fn start_cluster() -> Cluster {
    let timeouts = [
        "broker.session.timeout.ms",
        "replica.lag.time.max.ms",
        MIN_ISR_WAIT,
    ];
    Cluster::new(&[1, 2, 3, 101])
        .with(&timeouts.map(|key| (key, NEVER)))
        .started()
}

fn restart(cluster: &mut Cluster, id: i32, min_isr_wait: &str) {
    cluster.set_on(id, MIN_ISR_WAIT, Some(min_isr_wait));
    cluster.start(&[id]);
}

fn healthcheck(cluster: &Cluster, id: i32, wait: Duration) -> Command {
    let (address, wait) = (cluster.address(id).to_string(), wait.as_millis().to_string());
    ottla(&["healthcheck", "--address", &address, "--wait", &wait])
}

fn expect_ready(cluster: &Cluster, id: i32) {
    assert_eq!(succeed(&mut healthcheck(cluster, id, TIMEOUT)), "ready\n");
}

/// The only partition of `orders`, as this broker sees it.
fn orders(cluster: &Cluster, id: i32) -> Value {
    let printed = succeed(&mut cluster.command_at(id, "topics describe orders --output json"));
    serde_json::from_str::<Value>(&printed).unwrap()[0].take()
}

fn expect_in_sync(cluster: &Cluster, seen_by: i32, count: usize) {
    let in_sync = || orders(cluster, seen_by)["isr"].as_array().unwrap().len();
    wait_until(&format!("{count} replicas are in sync"), || in_sync() == count);
}

#[test]
fn readiness_and_shutdown_wait_for_replicas_that_can_catch_up() {
    let mut cluster = start_cluster();
    cluster.run("topics create orders --partitions 1 --replication-factor 3");
    cluster.run("topics create single --partitions 3 --replication-factor 1");
    (1..=3).for_each(|id| expect_in_sync(&cluster, id, 3));
    let leader = orders(&cluster, 1)["leader"].as_i64().unwrap() as i32;
    let (first, second) = (leader % 3 + 1, (leader + 1) % 3 + 1);

    // The first follower may shut down immediately, although it has a partition's only replica.
    cluster.node(first).signal("TERM");
    assert!(!cluster.wait_for_exit(first).contains("delaying shutdown"));

    // The second follower delays its shutdown, and keeps replicating.
    expect_in_sync(&cluster, second, 2);
    cluster.node(second).signal("TERM");
    cluster
        .node(second)
        .expect_log(TIMEOUT, "it waits", |log| log.contains("delaying shutdown"));
    succeed(
        cluster
            .command_at(second, "produce orders")
            .stdin(cluster.input("one\n")),
    );

    // The first follower is back, but cannot catch up while the leader is paused.
    cluster.node(leader).signal("STOP");
    restart(&mut cluster, first, "100");
    wait_until("it says what it waits for", || {
        let response = http_get(cluster.address(first), "/readyz").unwrap_or_default();
        assert!(!response.starts_with("HTTP/1.1 200"), "ready and not in sync");
        response.ends_with("replicas that are not in sync yet: 1\n")
    });
    let gave_up = healthcheck(&cluster, first, Duration::from_millis(20))
        .output()
        .unwrap();
    assert_eq!(gave_up.status.code(), Some(1), "{gave_up:?}");

    // Once it has caught up, it becomes ready and the second follower shuts down.
    cluster.node(leader).signal("CONT");
    expect_ready(&cluster, first);
    assert!(!cluster.wait_for_exit(second).contains("without further delay"));

    // The wait is bounded.
    expect_in_sync(&cluster, first, 2);
    cluster.node(first).signal("TERM");
    assert!(cluster.wait_for_exit(first).contains("without further delay"));

    // A cold start, one broker at a time, beginning with one that cannot be elected leader.
    cluster.node(leader).kill();
    for id in [second, leader, first] {
        restart(&mut cluster, id, NEVER);
        expect_ready(&cluster, id);
    }
    expect_in_sync(&cluster, first, 3);
}
