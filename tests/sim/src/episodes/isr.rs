//! Episodes in which the ISR changes at a bad moment.

use std::time::Duration;

use rand::{RngExt, rngs::StdRng};
use tokio::time::{Instant, sleep};

use super::{FENCING_TIME, command, shuffled_brokers};
use crate::{
    clients::Probe,
    cluster::{CONTROLLER_PORT, Cluster, REPLICATION_PORT},
    faults::random_duration,
    os::DiskOperation,
    report,
};

/// A follower returns, and its disk hangs before it has caught up. When it has, the leader's request to add it is lost.
pub(super) async fn rejoin_slowly(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let replicas @ [leader, _, follower] = shuffled_brokers(rng);
    probe.create(&replicas, &[]).await;
    let (node, is_down) = (cluster.broker(follower), cluster.broker(follower).kill(rng));
    probe.write(leader, -1, 100).await;
    let blocked = cluster.isolate(&[node], REPLICATION_PORT);
    drop(is_down);
    sleep(Duration::from_secs(1)).await;
    node.change_disks(|faults, now| faults.hung_until = now + FENCING_TIME);
    drop(blocked);
    sleep(Duration::from_millis(4_900)).await;
    if probe.isr(leader).await.contains(&follower) {
        let detail = format_args!("{} is in the ISR of probe, although its disk hangs", node.name);
        report::fail("isr-lacks-record", detail);
    }
    cluster
        .broker(leader)
        .stall_requests(Some(CONTROLLER_PORT), Duration::from_secs(1));
    sleep(Duration::from_millis(600)).await;
    cluster.broker(leader).reset_connections(rng);
    if rng.random() {
        let _are_down: Vec<_> = cluster.controllers().map(|node| node.kill(rng)).collect();
        sleep(random_duration(rng)).await;
    }
    probe.expect_records("lost-write").await;
}

/// `min.insync.replicas` is raised to 3, and a follower leaves the ISR before the leader has stored that metadata. The
/// follower stays electable, so nothing may be acknowledged without it.
pub(super) async fn shrink_with_old_settings(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let replicas @ [leader, _, follower] = shuffled_brokers(rng);
    probe.create(&replicas, &[]).await;
    probe.write(leader, -1, 100).await;
    let stall = Duration::from_secs(7);
    cluster
        .broker(leader)
        .change_disks(|faults, _| faults.stalled = Some((DiskOperation::Sync, 0, stall)));
    let write = async {
        let deadline = Instant::now() + stall;
        sleep(Duration::from_millis(300)).await;
        cluster
            .broker(leader)
            .change_disks(|faults, _| faults.stalled = None);
        let _blocked = cluster.isolate(&[cluster.broker(follower)], REPLICATION_PORT);
        while Instant::now() < deadline {
            if probe.try_write(leader, -1).await {
                report::fail(
                    "isr-lacks-record",
                    "probe acknowledges a write with two replicas, and needs three",
                );
            }
            sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::join!(
        command(cluster, "configs alter --topic probe --set min.insync.replicas=3"),
        write
    );
    probe.expect_records("lost-write").await;
}
