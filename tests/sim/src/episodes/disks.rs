//! Episodes in which the power fails at a bad moment.

use std::time::Duration;

use rand::rngs::StdRng;
use tokio::time::timeout;

use super::shuffled_brokers;
use crate::{
    clients::Probe,
    cluster::Cluster,
    os::{DiskOperation, Outage},
    recovery,
};

/// The only replica loses its power before it has synced a large write. Whatever is left of it must not count as a loss.
pub(super) async fn interrupt_large_write(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let node = cluster.broker(shuffled_brokers(rng)[0]);
    probe.create(&[node.id], &[]).await;
    for _ in 0..4 {
        probe.write(node.id, -1, 100).await;
        node.set_trap(DiskOperation::Sync, 0, &Outage::PowerLoss(vec![node.machine]));
        let _ = timeout(Duration::from_millis(100), probe.write_one(node.id, -1, 200_000)).await;
        node.clear_traps();
        probe.expect_records("lost-write").await;
        recovery::expect_no_damaged_bytes(node, "probe-0");
    }
}
