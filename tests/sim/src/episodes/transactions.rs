//! Episodes in which a transaction's coordinator lags or is replaced.

use std::time::Duration;

use rand::{RngExt, rngs::StdRng};
use tokio::time::{sleep, timeout};

use super::{FENCING_TIME, shuffled_brokers};
use crate::{
    clients::Probe,
    cluster::{Blocked, CONTROLLER_PORT, Cluster, REPLICATION_PORT},
    recovery,
};

/// Creates the topic again and again, and commits a transaction in it at once, often before the coordinator knows it.
pub(super) async fn commit_while_metadata_lags(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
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
            probe.write_in_transaction(replicas[0], producer).await;
            probe.end_transaction(&mut producer, true).await;
        };
        tokio::join!(catch_up, commit);
        probe.expect_records("commit-incomplete").await;
    }
}

/// A replaced coordinator's marker arrives during the producer's next transaction, which is then aborted.
pub(super) async fn delay_marker(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let mut producer = probe.start_producer().await;
    let coordinator = cluster.broker(probe.coordinator().await);
    let leader = shuffled_brokers(rng).into_iter().find(|&id| id != coordinator.id);
    let leader = leader.expect("there are other brokers");
    probe.create(&[leader], &[]).await;
    // The first transaction opens the connection that is then held.
    probe.write_in_transaction(leader, producer).await;
    probe.end_transaction(&mut producer, true).await;
    probe.write_in_transaction(leader, producer).await;
    let delay = 2 * FENCING_TIME;
    coordinator.stall_requests(Some(REPLICATION_PORT), delay);
    let arrives = sleep(delay + Duration::from_millis(200));
    probe.end_transaction(&mut producer, true).await;
    sleep(Duration::from_millis(50)).await;
    coordinator.pause(delay + Duration::from_secs(1));
    let committed = probe.expected.clone();
    probe.write_in_transaction(leader, producer).await;
    arrives.await;
    probe.end_transaction(&mut producer, false).await;
    probe.expect_aborted_except(committed);
    probe.expect_records("aborted-read").await;
}

/// A coordinator crashes before its decision to commit is replicated. Its successor aborts the transaction.
///
/// If another broker coordinates by then, the crash only delays the decision, and the transaction must be committed.
pub(super) async fn lose_decision(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let mut producer = probe.start_producer().await;
    let coordinator = cluster.broker(probe.coordinator().await);
    probe.create(&[coordinator.id], &[]).await;
    probe.write(coordinator.id, -1, 100).await;
    let committed = probe.expected.clone();
    probe.write_in_transaction(coordinator.id, producer).await;
    if rng.random_bool(0.2) {
        // A restart moves the coordinator.
        coordinator.shut_down().await;
        probe.elect(cluster, coordinator.id).await;
        recovery::expect_healthy(cluster).await;
    }
    let blocked = cluster.isolate(&[coordinator], REPLICATION_PORT);
    let commit = timeout(
        Duration::from_millis(300),
        probe.end_transaction(&mut producer, true),
    );
    let is_acknowledged = commit.await.is_ok();
    let is_down = coordinator.kill(rng);
    coordinator.reset_connections(rng);
    drop(blocked);
    let abort = async {
        if !is_acknowledged && probe.try_abort(producer).await {
            probe.expect_aborted_except(committed);
        }
    };
    // A coordinator that has the decision responds only once this broker has its marker.
    let restart = async {
        sleep(FENCING_TIME).await;
        drop(is_down);
    };
    tokio::join!(abort, restart);
    probe.expect_records("torn").await;
}

/// A leader crashes before it has replicated a marker.
pub(super) async fn lose_marker(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let mut producer = probe.start_producer().await;
    let (coordinator, mut replicas) = (probe.coordinator().await, shuffled_brokers(rng));
    replicas.sort_by_key(|&id| id == coordinator);
    let [leader, follower, _] = replicas.map(|id| cluster.broker(id));
    probe
        .create(&[leader.id, follower.id], &[("min.insync.replicas", "1")])
        .await;
    probe.write_in_transaction(leader.id, producer).await;
    let blocked = Blocked::between([(leader.address, follower.address)], REPLICATION_PORT);
    probe.end_transaction(&mut producer, true).await;
    sleep(Duration::from_millis(300)).await;
    let is_down = leader.kill(rng);
    leader.reset_connections(rng);
    sleep(FENCING_TIME).await;
    drop((is_down, blocked));
    probe.expect_records("commit-incomplete").await;
}

/// A transaction is committed while one of its leaders is down, and the coordinator crashes before that leader returns.
pub(super) async fn lose_coordinator_before_last_marker(
    cluster: &Cluster,
    probe: &mut Probe,
    rng: &mut StdRng,
) {
    let mut producer = probe.start_producer().await;
    let (coordinator, mut brokers) = (probe.coordinator().await, shuffled_brokers(rng));
    brokers.sort_by_key(|&id| id == coordinator);
    probe.create(&brokers[..1], &[]).await;
    probe.write_in_transaction(brokers[0], producer).await;
    probe.commit_offset_in_transaction(producer).await;
    let leader_is_down = cluster.broker(brokers[0]).kill(rng);
    // A request that is repeated gets no response before the last marker is written.
    let commit = timeout(FENCING_TIME, probe.end_transaction(&mut producer, true));
    let (committed, ()) = tokio::join!(commit, sleep(FENCING_TIME));
    drop((cluster.broker(coordinator).kill(rng), leader_is_down));
    // If the coordinator had moved to that leader, the request may not have arrived.
    if committed.is_err() {
        probe.end_transaction(&mut producer, true).await;
    }
    probe.expect_records("commit-incomplete").await;
}

/// A producer abandons its transaction, and the coordinator crashes before the timeout.
pub(super) async fn abandon_transaction(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let replicas = shuffled_brokers(rng);
    probe.create(&replicas, &[]).await;
    probe.write(replicas[0], -1, 100).await;
    let (committed, producer) = (
        probe.expected.clone(),
        probe.start_producer_with_timeout(3_000).await,
    );
    probe.write_in_transaction(replicas[0], producer).await;
    drop(cluster.broker(probe.coordinator().await).kill(rng));
    probe.expect_aborted_except(committed);
    probe.expect_records("no-progress").await;
}

/// A former leader truncates a segment that holds an aborted transaction. It must still report that transaction.
pub(super) async fn truncate_after_abort(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let mut producer = probe.start_producer().await;
    let replicas @ [former, successor, _] = shuffled_brokers(rng);
    probe.create(&replicas, &[]).await;
    probe.write(former, -1, 100).await;
    let committed = probe.expected.clone();
    probe.write_in_transaction(former, producer).await;
    probe.end_transaction(&mut producer, false).await;
    probe.expect_aborted_except(committed.clone());
    probe.expect_records("aborted-read").await;
    let blocked = cluster.isolate(&[cluster.broker(former)], REPLICATION_PORT);
    probe.write(former, 1, 100).await;
    probe.expected = committed;
    probe.try_elect(cluster, successor).await;
    drop(blocked);
    probe.elect(cluster, successor).await;
    probe.write(successor, -1, 100).await;
    probe.expect_records("aborted-read").await;
}
