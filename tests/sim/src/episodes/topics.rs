//! Episodes in which topics are moved, expired or deleted.

use std::time::Duration;

use futures::future::join_all;
use rand::{RngExt, rngs::StdRng, seq::IteratorRandom};
use tokio::time::sleep;

use super::{command, shuffled_brokers};
use crate::{
    clients::Probe,
    cluster::{Blocked, CONTROLLER_PORT, Cluster},
    faults::{self, Fault, random_duration},
    operator,
    os::{DiskOperation, Outage, kernel},
    recovery,
};

/// Sets some or all clocks forward. No broker restarts meanwhile, because it would then accept the majority's time.
pub(super) async fn move_clocks_forward(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let replicas = shuffled_brokers(rng);
    probe.create(&replicas, &[("retention.ms", "3600000")]).await;
    probe.write(replicas[0], -1, 100).await;
    // Every broker must have learnt the cluster time.
    sleep(Duration::from_secs(3)).await;
    let share = [0.4, 1.0][rng.random_range(0..2)];
    for node in cluster.nodes.iter().filter(|_| rng.random_bool(share)) {
        tracing::warn!("the clock of {} jumps forward", node.name);
        kernel(|kernel| kernel.set_clock_error(node.machine, 30 * 86_400_000));
    }
    sleep(Duration::from_secs(6)).await;
    for node in &cluster.nodes {
        kernel(|kernel| kernel.set_clock_error(node.machine, 0));
    }
    probe.expect_records("expired-early").await;
}

/// Deletes and undeletes the topic, with a fault at about the same time.
pub(super) async fn undelete(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    command(
        cluster,
        "configs alter --cluster --set ottla.topic.undelete.ms=3600000",
    )
    .await;
    let replicas = shuffled_brokers(rng);
    probe.create(&replicas, &[]).await;
    probe.write(replicas[0], -1, 100).await;
    // A full disk makes the cluster purge its deleted topics.
    let faults = Fault::ALL.into_iter().filter(|&fault| fault != Fault::FullDisk);
    let (fault, pause) = (
        faults.choose(rng).expect("there are faults"),
        random_duration(rng) / 2,
    );
    probe.delete(replicas[0]).await;
    let restore = async {
        sleep(pause).await;
        let _ = cluster.command("topics undelete probe").await;
    };
    tokio::join!(fault.inject(cluster, rng), restore);
    recovery::expect_healthy(cluster).await;
    // The first attempt may or may not have succeeded.
    let _ = cluster.command("topics undelete probe").await;
    probe.expect_records("lost-write").await;
    command(
        cluster,
        "configs alter --cluster --delete ottla.topic.undelete.ms",
    )
    .await;
}

/// Moves replicas away from brokers, which crash before or while they remove them.
pub(super) async fn crash_during_removal(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let [leader, mut old, mut new] = shuffled_brokers(rng);
    probe
        .create(&[leader, old], &[("file.delete.delay.ms", "0")])
        .await;
    probe.write(leader, -1, 100).await;
    for _ in 0..4 {
        let node = cluster.broker(old);
        if rng.random() {
            node.set_trap(DiskOperation::Rename, rng.random_range(0..2), &node.outage(rng));
        } else {
            node.set_trap(
                DiskOperation::Remove,
                rng.random_range(1..8),
                &Outage::PowerLoss(vec![node.machine]),
            );
        }
        probe.reassign(cluster, &[leader, new]).await;
        node.ends_within(Duration::from_secs(2)).await;
        node.clear_traps();
        probe.expect_records("lost-write").await;
        recovery::expect_healthy(cluster).await;
        recovery::expect_no_strays(cluster).await;
        (old, new) = (new, old);
    }
}

/// Moves a leader's replica between its disks during writes, while its requests to the controller are slow.
pub(super) async fn move_between_disks(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let mut replicas = shuffled_brokers(rng);
    replicas.sort_by_key(|&id| cluster.broker(id).disks.len() == 1);
    let node = cluster.broker(replicas[0]);
    probe.create(&replicas, &[]).await;
    for disk in (0..node.disks.len()).cycle().take(3) {
        node.stall_requests(
            Some(CONTROLLER_PORT),
            Duration::from_millis(rng.random_range(0..800)),
        );
        let _ = operator::move_replicas(node, "probe", 1, disk).await;
        for _ in 0..4 {
            probe.write(node.id, -1, 100).await;
            sleep(Duration::from_millis(100)).await;
        }
    }
    probe.expect_records("lost-write").await;
}

/// Creates and deletes the topic from several clients, while controllers are cut off, paused and stopped.
pub(super) async fn change_during_controller_faults(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let change = async |mut probe: Probe, broker| {
        loop {
            probe.create_and_delete(broker).await;
            sleep(Duration::from_millis(300)).await;
        }
    };
    let changes = join_all([1, 2].map(|broker| change(probe.another(cluster, rng), broker)));
    let faults = async {
        for node in cluster.controllers() {
            let others = cluster.controllers().map(|other| (node.address, other.address));
            let blocked = Blocked::between(others, CONTROLLER_PORT);
            sleep(Duration::from_millis(rng.random_range(500..2_500))).await;
            drop(blocked);
            sleep(Duration::from_secs(1)).await;
        }
        recovery::expect_equal_metadata_logs(cluster).await;
        faults::cascade(cluster, false, rng).await;
    };
    tokio::select! {
        _ = changes => {}
        () = faults => {}
    }
    recovery::expect_healthy(cluster).await;
    // Every broker's requests have timed out by then.
    sleep(Duration::from_secs(2)).await;
    probe.create(&shuffled_brokers(rng), &[]).await;
    recovery::expect_equal_metadata_logs(cluster).await;
}
