//! An episode for a topic with a delivery delay.

use std::time::Duration;

use rand::{RngExt, rngs::StdRng};
use tokio::time::{Instant, sleep, sleep_until};

use super::{command, shuffled_brokers};
use crate::{clients::Probe, cluster::Cluster, os::kernel, report::fail};

const DELAY: Duration = Duration::from_secs(20);
/// It is shorter than the delay, so records would expire while they wait if it counted from their append.
const RETENTION: Duration = Duration::from_secs(8);
/// More than the brokers' estimates of the cluster time differ.
const TOLERANCE: Duration = Duration::from_secs(2);
/// More than a log waits for its next retention check.
const RETENTION_CHECK: Duration = Duration::from_secs(5);

/// A group that has committed nothing rebalances while its records wait. The first leader may have a wrong clock, the leader
/// changes, and the delay may be raised, lowered or removed. The group must get each record, neither early nor late, and
/// retention must delete them in the end.
pub(super) async fn delay_records(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let replicas = shuffled_brokers(rng);
    let [delay, retention] = [DELAY, RETENTION].map(|time| time.as_millis().to_string());
    probe
        .create(
            &replicas,
            &[("ottla.delivery.delay.ms", &delay), ("retention.ms", &retention)],
        )
        .await;
    // Every broker must have learnt the cluster time.
    sleep(Duration::from_secs(3)).await;
    let (machine, error_ms) = (
        cluster.broker(replicas[0]).machine,
        [0, 8, 8, -8][rng.random_range(0..4)] * 3_600_000,
    );
    tracing::warn!("the leader's clock is {error_ms} ms ahead");
    kernel(|kernel| kernel.set_clock_error(machine, error_ms));
    let first_append = Instant::now();
    probe.write(replicas[0], -1, 100).await;
    let leader = replicas[rng.random_range(0..3)];
    probe.elect(cluster, leader).await;
    probe.write(leader, -1, 100).await;
    let last_append = Instant::now();
    let end = probe
        .expected
        .last_key_value()
        .map_or(0, |(offset, _)| offset + 1);

    while first_append.elapsed() < RETENTION + TOLERANCE {
        expect(
            "delayed-skipped",
            "a new member starts",
            probe.latest(leader).await,
            0,
        );
        expect(
            "delayed-skipped",
            "a mirror link stops",
            probe.latest_for_mirror(leader).await,
            end,
        );
        let position = probe.consume(replicas[rng.random_range(0..3)], 0).await;
        expect("delivered-early", "the group is", position, 0);
        sleep(Duration::from_secs(1)).await;
    }
    let delay = [Duration::ZERO, DELAY / 10, DELAY, DELAY + DELAY / 4][rng.random_range(0..4)];
    let change = format!(
        "configs alter --topic probe --set ottla.delivery.delay.ms={}",
        delay.as_millis()
    );
    command(cluster, &change).await;
    let changed = Instant::now();
    sleep_until((changed + RETENTION_CHECK).max(last_append + delay + TOLERANCE)).await;
    let start = probe.log_start(leader).await;
    if first_append.elapsed() + TOLERANCE < DELAY.max(delay) + RETENTION {
        expect("expired-early", "the log starts", start, 0);
        expect(
            "delivered-late",
            "the group is",
            probe.consume(leader, 0).await,
            end,
        );
    }
    expect(
        "delivered-late",
        "a new member starts",
        probe.latest(leader).await,
        end,
    );

    kernel(|kernel| kernel.set_clock_error(machine, 0));
    sleep_until(last_append + DELAY.max(delay) + RETENTION + TOLERANCE + RETENTION_CHECK).await;
    expect(
        "no-progress",
        "after its retention, the log starts",
        probe.log_start(leader).await,
        end,
    );
}

fn expect(check: &str, what: &str, found: i64, expected: i64) {
    if found != expected {
        fail(
            check,
            format_args!("in a delayed topic, {what} at offset {found}, and not at {expected}"),
        );
    }
}
