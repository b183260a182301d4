//! Episodes in which a leader is replaced at a bad moment.

use std::{path::Path, time::Duration};

use rand::{RngExt, rngs::StdRng};
use tokio::time::{Instant, sleep, timeout};

use super::{FENCING_TIME, expect_resigned, expire_records, shuffled_brokers};
use crate::{
    clients::Probe,
    cluster::{Blocked, CONTROLLER_PORT, Cluster, REPLICATION_PORT},
    faults::random_duration,
    operator,
    os::{DiskOperation, kernel},
    recovery, report,
};

/// A leader returns with records that it never replicated. Its successor has not failed, so it keeps its `acks=1` writes,
/// although they are above the high watermark.
pub(super) async fn bring_back_former_leader(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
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
}

/// A former leader returns with records that it never replicated. Its successor crashes as it truncates them, so it is
/// elected with what the truncation has left.
pub(super) async fn crash_during_truncation(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let replicas @ [former, successor, third] = shuffled_brokers(rng);
    probe.create(&replicas, &[]).await;
    let third_is_down = cluster.broker(third).kill(rng);
    probe.write(former, -1, 100).await;
    let committed = probe.expected.clone();
    let blocked = cluster.isolate(&[cluster.broker(former)], REPLICATION_PORT);
    probe.write(former, 1, 100).await;
    let former_is_down = cluster.broker(former).kill(rng);
    cluster.broker(former).reset_connections(rng);
    probe.write(successor, 1, 100).await;
    probe.expected = committed;
    drop(former_is_down);
    sleep(Duration::from_secs(1)).await;
    let (truncations, deadline) = (
        cluster.broker(former).truncations(),
        Instant::now() + FENCING_TIME,
    );
    drop(blocked);
    while cluster.broker(former).truncations() == truncations && Instant::now() < deadline {
        sleep(Duration::from_millis(1)).await;
    }
    let successor_is_down = cluster.broker(successor).kill(rng);
    cluster.broker(successor).reset_connections(rng);
    drop(third_is_down);
    // If the former leader has lost records, the third broker and it now commit others at their offsets.
    sleep(FENCING_TIME).await;
    probe.try_write(former, -1).await;
    drop(successor_is_down);
    probe.expect_records("lost-write").await;
}

/// A broker loses its session, sometimes while a hung disk delays the metadata that makes it a leader. It must not lead.
pub(super) async fn cut_off_leader(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let replicas @ [leader, other, _] = shuffled_brokers(rng);
    let node = cluster.broker(leader);
    let hangs = rng.random_bool(0.7);
    node.change_disks(|faults, now| faults.hung_until = now + u32::from(hangs) * FENCING_TIME);
    probe.create_through(other, &replicas, &[]).await;
    let blocked = cluster.isolate(&[node], CONTROLLER_PORT);
    sleep(FENCING_TIME + Duration::from_secs(1)).await;
    expect_resigned(probe, leader).await;
    drop(blocked);
    probe.expect_records("lost-write").await;
}

/// A leader is replaced during a slow read for a follower, which does not learn of the election. By the end of the read,
/// the former leader has other records at those offsets.
pub(super) async fn elect_during_read(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let replicas @ [former, successor, third] = shuffled_brokers(rng);
    probe.create(&replicas, &[]).await;
    probe.write(former, -1, 100).await;
    let committed = probe.expected.clone();
    let (node, follower) = (cluster.broker(former), cluster.broker(third));
    let blocked = Blocked::between(
        [(node.address, cluster.broker(successor).address)],
        REPLICATION_PORT,
    );
    probe.write(former, 1, 100).await;
    sleep(Duration::from_millis(50)).await;
    let lags = Blocked::between([(node.address, follower.address)], REPLICATION_PORT);
    probe.write(former, 1, 100).await;
    // These push the earlier records out of the leader's memory.
    for _ in 0..5 {
        probe.write_one(former, 1, 900_000).await;
    }
    probe.expected = committed;
    let stall = Duration::from_millis(1_500);
    node.change_disks(|faults, _| faults.stalled = Some((DiskOperation::Read, 0, stall)));
    follower.reset_connections(rng);
    drop(lags);
    let deadline = Instant::now() + Duration::from_millis(1_500);
    while node.awaits_stall() && Instant::now() < deadline {
        sleep(Duration::from_millis(20)).await;
    }
    node.change_disks(|faults, _| faults.stalled = None);
    // The follower's next fetch would tell it of the election too.
    follower.stall_requests(Some(REPLICATION_PORT), stall + Duration::from_millis(300));
    let is_cut_off = cluster.isolate(&[follower], CONTROLLER_PORT);
    probe.try_elect(cluster, successor).await;
    drop(blocked);
    probe.elect(cluster, successor).await;
    // The log must reach the end of the read.
    for size in [100; 14].into_iter().chain([900_000; 5]) {
        probe.write_one(successor, 1, size).await;
    }
    sleep(stall).await;
    drop(is_cut_off);
    probe.expect_records("replicas-differ").await;
}

/// A leader is replaced while a write waits for its followers, and then replicates other records at that offset.
pub(super) async fn elect_during_write(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let replicas @ [former, successor, _] = shuffled_brokers(rng);
    probe.create(&replicas, &[]).await;
    probe.write(former, -1, 100).await;
    let blocked = cluster.isolate(&[cluster.broker(former)], REPLICATION_PORT);
    let mut waiting = probe.another(cluster, rng);
    let elect = async {
        probe.try_elect(cluster, successor).await;
        drop(blocked);
        probe.elect(cluster, successor).await;
        probe.write(successor, -1, 100).await;
    };
    tokio::join!(waiting.try_write(former, -1), elect);
    probe.expected.append(&mut waiting.expected);
    probe.expect_records("lost-write").await;
}

/// A replica is down during DeleteRecords, and is then elected without having followed again.
pub(super) async fn elect_replica_that_missed_deletion(
    cluster: &Cluster,
    probe: &mut Probe,
    rng: &mut StdRng,
) {
    let replicas @ [former, successor, third] = shuffled_brokers(rng);
    probe.create(&replicas, &[]).await;
    let third_is_down = cluster.broker(third).kill(rng);
    probe.write(former, -1, 100).await;
    let successor_is_down = cluster.broker(successor).kill(rng);
    probe.trim(former, 1).await;
    let former_is_down = cluster.broker(former).kill(rng);
    // It has no records, so it must not be elected.
    drop(third_is_down);
    sleep(random_duration(rng) / 2).await;
    drop(successor_is_down);
    probe.expect_trimmed(successor).await;
    drop(former_is_down);
    probe.expect_records("lost-write").await;
}

/// The last in-sync replica returns first, with empty disks.
pub(super) async fn wipe_electable_replica(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let replicas @ [leader, second, third] = shuffled_brokers(rng);
    probe.create(&replicas, &[]).await;
    probe.write(leader, -1, 100).await;
    let others_are_down = [cluster.broker(second).kill(rng), cluster.broker(third).kill(rng)];
    sleep(random_duration(rng) / 3).await;
    operator::replace_disks(cluster, cluster.broker(leader), None, random_duration(rng) / 3).await;
    sleep(FENCING_TIME).await;
    drop(others_are_down);
    probe.expect_records("lost-write").await;
}

/// A former leader truncates an idempotent producer's batch, leads again, and gets the retry. Meanwhile its successor may
/// have deleted every record of the epoch that they shared.
pub(super) async fn retry_truncated_batch(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let producer = probe.start_producer().await;
    let replicas @ [former, successor, _] = shuffled_brokers(rng);
    probe.create(&replicas, &[]).await;
    probe.write(former, -1, 100).await;
    let (committed, batch) = (probe.expected.clone(), probe.first_batch_of(producer));
    let blocked = cluster.isolate(&[cluster.broker(former)], REPLICATION_PORT);
    // The second attempt is a duplicate, which must wait for the followers too.
    for _ in 0..2 {
        let mut client = probe.another(cluster, rng);
        if timeout(Duration::from_millis(200), client.produce(former, 11, &batch))
            .await
            .is_ok()
        {
            report::fail(
                "acknowledged-before-durable",
                "probe acknowledges a batch that no follower has",
            );
        }
    }
    for _ in 0..3 {
        probe.write(former, 1, 100).await;
    }
    // A broker that is only cut off remembers its high watermark.
    let is_down = rng.random_bool(0.4).then(|| cluster.broker(former).kill(rng));
    let is_cut_off = cluster.isolate(&[cluster.broker(former)], CONTROLLER_PORT);
    cluster.broker(former).reset_connections(rng);
    let first_offset = committed.len() as i64;
    probe.expected = committed;
    probe.write(successor, -1, 100).await;
    if rng.random_bool(0.7) {
        // Unlike DeleteRecords, retention leaves nothing in the metadata.
        if rng.random() {
            probe.trim(successor, first_offset + 1).await;
        } else {
            expire_records(cluster).await;
            probe.expected.clear();
        }
    }
    drop((is_down, is_cut_off, blocked));
    probe.expect_records("lost-write").await;
    probe.elect(cluster, former).await;
    probe.produce(former, 11, &batch).await;
    probe.expect_records("lost-write").await;
}

/// A leader and a controller stop together. Writes and transactions must go on without them.
pub(super) async fn lose_broker_and_controller(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let mut producer = probe.start_producer().await;
    probe.create(&shuffled_brokers(rng), &[]).await;
    // One of them is the active controller.
    for controller in cluster.controllers() {
        let replicas @ [leader, successor, _] = shuffled_brokers(rng);
        probe.reassign(cluster, &replicas).await;
        probe.elect(cluster, leader).await;
        let are_down = [controller.kill(rng), cluster.broker(leader).kill(rng)];
        probe.write_in_transaction(successor, producer).await;
        probe.end_transaction(&mut producer, true).await;
        drop(are_down);
        recovery::expect_healthy(cluster).await;
    }
    probe.expect_records("lost-write").await;
}

/// Elects replicas in quick succession, while links fail. Many epochs have no records, or none that were replicated.
pub(super) async fn elect_at_random(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let replicas @ [mut leader, ..] = shuffled_brokers(rng);
    probe.create(&replicas, &[]).await;
    for _ in 0..4 {
        probe.write_one(leader, -1, 100).await;
        let lagging = cluster.broker(shuffled_brokers(rng)[0]);
        let mut blocked = vec![cluster.isolate(&[lagging], REPLICATION_PORT)];
        for step in 0..12 {
            let [first, second, _] = shuffled_brokers(rng).map(|id| cluster.broker(id));
            // The replicas differ before the first election.
            match if step == 0 { 0 } else { rng.random_range(0..12) } {
                0..2 => {
                    let committed = probe.expected.clone();
                    probe.try_write(leader, 1).await;
                    probe.expected = committed;
                }
                2 => drop(timeout(Duration::from_millis(100), probe.try_write(leader, -1)).await),
                3..8 if probe.try_elect(cluster, first.id).await => leader = first.id,
                8 => blocked.push(Blocked::between(
                    [(first.address, second.address)],
                    REPLICATION_PORT,
                )),
                9 if !blocked.is_empty() => {
                    blocked.swap_remove(rng.random_range(0..blocked.len()));
                    first.reset_connections(rng);
                }
                10 if rng.random_bool(0.3) => drop(first.kill(rng)),
                _ => {}
            }
            sleep(Duration::from_millis(rng.random_range(0..60))).await;
        }
        drop(blocked);
        probe.expect_records("lost-write").await;
        recovery::expect_healthy(cluster).await;
        probe.elect(cluster, leader).await;
    }
}

/// A leader's disk fails. Writes must go on before the broker is restarted.
pub(super) async fn fail_leaders_disk(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let replicas @ [leader, successor, _] = shuffled_brokers(rng);
    probe.create(&replicas, &[]).await;
    probe.write(leader, -1, 100).await;
    let node = cluster.broker(leader);
    let has_replica = |directory: &String| Path::new(directory).join("probe-0").exists();
    let index = node.log_dirs().iter().position(has_replica);
    let disk = node.disks[index.expect("the leader has a log")].get();
    let (_excuse, hold) = (node.excuse_failures(), node.hold());
    kernel(|kernel| kernel.disk(disk).faults.error_rate = 1.0);
    probe.try_write(leader, -1).await;
    probe.write(successor, -1, 100).await;
    kernel(|kernel| kernel.disk(disk).faults.error_rate = 0.0);
    drop((node.kill(rng), hold));
    probe.expect_records("lost-write").await;
}
