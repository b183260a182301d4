//! Orders of events that random faults rarely produce, or whose promise holds only without other faults. None may lose a
//! record. Each uses the topic of a [`Probe`] in a healthy cluster, and deletes it afterwards.

use std::time::Duration;

use rand::{
    RngExt,
    rngs::StdRng,
    seq::{IndexedRandom, SliceRandom},
};
use tokio::time::sleep;

use crate::{
    clients::Probe,
    cluster::{CONTROLLER_PORT, Cluster, REPLICATION_PORT},
    faults::{Fault, random_duration},
    os::kernel,
    recovery, report,
};

/// Runs one episode or none.
pub(crate) async fn exercise(cluster: &Cluster, rng: &mut StdRng) {
    let episode = rng.random_range(0..8);
    if episode >= 4 {
        return;
    }
    recovery::expect_healthy(cluster).await;
    let probe = &mut Probe::new(cluster, rng);
    match episode {
        0 => commit_while_metadata_lags(cluster, probe, rng).await,
        1 => move_clocks_forward(cluster, probe, rng).await,
        2 => bring_back_former_leader(cluster, probe, rng).await,
        _ => undelete(cluster, probe, rng).await,
    }
    command(cluster, "topics delete probe --purge").await;
    recovery::expect_healthy(cluster).await;
}

pub(crate) async fn command(cluster: &Cluster, line: &str) {
    cluster.insist("command-fails", line, recovery::TIMEOUT).await;
}

/// The brokers that every cluster has, in any order.
pub(crate) fn shuffled_brokers(rng: &mut StdRng) -> [i32; 3] {
    let mut brokers = [1, 2, 3];
    brokers.shuffle(rng);
    brokers
}

/// Creates the topic again and again, and commits a transaction in it at once, often before the coordinator knows it.
async fn commit_while_metadata_lags(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let mut producer = probe.start_producer().await;
    for round in 0..8 {
        let (coordinator, mut replicas) = (probe.coordinator().await, shuffled_brokers(rng).to_vec());
        let lags = round % 2 == 1 || rng.random_bool(0.2);
        // A replica whose metadata lags would delay the write.
        replicas.sort_by_key(|&id| (id == coordinator) == lags);
        replicas.truncate(rng.random_range(1..=2));
        let blocked = lags.then(|| cluster.isolate(&[cluster.broker(coordinator)], CONTROLLER_PORT));
        let lag = Duration::from_millis(rng.random_range(300..1_400));
        let catch_up = async {
            sleep(lag).await;
            drop(blocked);
        };
        let commit = async {
            if round > 0 {
                probe.delete(replicas[0]).await;
            }
            probe.create(&replicas, &[]).await;
            probe.commit(&mut producer).await;
        };
        tokio::join!(catch_up, commit);
        probe.expect_records("commit-incomplete").await;
        report::count("commits in a new topic", 1);
    }
}

/// Sets some or all clocks forward. No broker restarts meanwhile, because it would then accept the majority's time.
async fn move_clocks_forward(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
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
    report::count("clock jumps", 1);
}

/// A leader returns with records that it never replicated. Its successor has not failed, so it keeps its `acks=1` writes,
/// although they are above the high watermark.
async fn bring_back_former_leader(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let replicas @ [former, successor, third] = shuffled_brokers(rng);
    probe.create(&replicas, &[]).await;
    probe.write(former, -1, 100).await;
    let third_is_down = cluster.broker(third).kill(rng);
    probe.write(former, -1, 100).await;
    let (committed, blocked) = (
        probe.expected.clone(),
        cluster.isolate(&[cluster.broker(former)], REPLICATION_PORT),
    );
    probe.write(former, 1, 100).await;
    probe.expected = committed;
    // A broker that is only cut off stays eligible for election.
    let former_is_down = rng.random_bool(0.5).then(|| cluster.broker(former).kill(rng));
    let is_cut_off = cluster.isolate(&[cluster.broker(former)], CONTROLLER_PORT);
    probe.write(successor, 1, 100).await;
    drop((former_is_down, is_cut_off, blocked));
    sleep(Duration::from_secs(2) + random_duration(rng)).await;
    drop(third_is_down);
    probe.expect_records("lost-write").await;
    report::count("former leaders returned", 1);
}

/// Deletes and undeletes the topic, with a fault at about the same time.
async fn undelete(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    command(
        cluster,
        "configs alter --cluster --set ottla.topic.undelete.ms=3600000",
    )
    .await;
    let replicas = shuffled_brokers(rng);
    probe.create(&replicas, &[]).await;
    probe.write(replicas[0], -1, 100).await;
    let (fault, pause) = (
        *Fault::ALL.choose(rng).expect("there are faults"),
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
    report::count("topics undeleted", 1);
}
