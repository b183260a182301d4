//! Episodes in which one node has bytes that cannot be read or verified. No other node may stop.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use rand::{RngExt, rngs::StdRng, seq::IteratorRandom};
use tokio::time::{Instant, sleep};

use super::{FAILOVER_TIME, FENCING_TIME, command, shuffled_brokers};
use crate::{
    clients::Probe,
    cluster::{Cluster, Node},
    damage::{self, Damage},
    environment::scaled,
    operator, recovery, report,
};

const METADATA: &str = "__cluster_metadata-0";

/// A sector of a replica's segment cannot be read. Its broker must keep running, and repair the segment from a peer.
pub(super) async fn lose_sector(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let replicas = shuffled_brokers(rng);
    let segment_ms = ["1000", "600000"][rng.random_range(0..2)];
    probe.create(&replicas, &[("segment.ms", segment_ms)]).await;
    for size in [100, 5_000, 100] {
        probe.write(replicas[0], -1, size).await;
        sleep(Duration::from_millis(700)).await;
    }
    let node = cluster.broker(shuffled_brokers(rng)[0]);
    // Moves the records from the journal and the memory to the segments.
    node.shut_down().await;
    probe.expect_records("lost-write").await;
    recovery::expect_healthy(cluster).await;
    probe.elect(cluster, replicas[0]).await;
    let segments = files(node, "probe-0").filter(|path| has_extension(path, "log"));
    let segment = segments.choose(rng).expect("the replica has records");
    damage::damage_file(Damage::BadSector, &segment, rng);
    match rng.random_range(0..4) {
        0 => node.shut_down().await,
        1 => drop(node.kill(rng)),
        // A consumer finds the sector before the scrubber does.
        2 => probe.expect_records("damage-not-repaired").await,
        _ => {}
    }
    let deadline = Instant::now() + scaled(recovery::TIMEOUT);
    while damage::has_bad_sector(&segment) {
        if Instant::now() > deadline {
            report::fail(
                "damage-not-repaired",
                format_args!("{} still has its bad sector", segment.display()),
            );
        }
        sleep(Duration::from_secs(1)).await;
    }
    probe.expect_write(&replicas, scaled(FAILOVER_TIME)).await;
    probe.expect_records("lost-write").await;
    // A replica whose end is unreadable after a crash is rebuilt. The damaged copy stays until the operator removes it.
    for entry in node
        .log_dirs()
        .into_iter()
        .flat_map(fs::read_dir)
        .flatten()
        .flatten()
    {
        let name = entry.file_name().display().to_string();
        if name.ends_with("-stray") {
            command(cluster, "partitions verify").await;
            command(cluster, &format!("brokers remove-stray {} {name}", node.id)).await;
        }
    }
}

/// The snapshots of the active controller are damaged when another controller needs one. Neither may stop.
pub(super) async fn send_damaged_snapshot(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    probe.create(&shuffled_brokers(rng), &[]).await;
    let lagging = cluster.controllers().choose(rng).expect("there are controllers");
    let is_down = lagging.kill(rng);
    for change in 0..cluster.raft.snapshot_every + cluster.raft.keep_entries + 5 {
        let line = format!(
            "configs alter --topic probe --set retention.ms={}",
            3_600_000 + change
        );
        command(cluster, &line).await;
    }
    let active = cluster.controller(probe.active_controller(1).await.0);
    let kind = [Damage::FlippedBit, Damage::BadSector, Damage::Cut][rng.random_range(0..3)];
    let snapshots = files(active, METADATA).filter(|path| has_extension(path, "checkpoint"));
    let newest = snapshots.max().expect("a snapshot was due");
    damage::damage_file(kind, &newest, rng);
    drop(is_down);
    sleep(scaled(FENCING_TIME)).await;
    recovery::expect_healthy(cluster).await;
    // This change needs the controller that has lagged.
    let is_down = active.kill(rng);
    command(cluster, "configs alter --topic probe --delete retention.ms").await;
    drop(is_down);
    recovery::expect_equal_metadata_logs(cluster).await;
}

/// Any file of a controller is damaged. That controller recovers or stops, and one that stops can be replaced.
pub(super) async fn damage_controller(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    use Damage::{BadSector, Cut, FlippedBit, Removed};
    let replicas = shuffled_brokers(rng);
    probe.create(&replicas, &[]).await;
    for round in 0..3 {
        let node = cluster.controllers().choose(rng).expect("there are controllers");
        let (_excuse, hold) = (node.excuse_failures(), node.hold());
        match rng.random_range(0..3) {
            0 => node.shut_down().await,
            1 => drop(node.kill(rng)),
            _ => {}
        }
        let path = files(node, METADATA).choose(rng).expect("a controller has files");
        // A log that is cut cannot be told from an older copy of the disk, which is outside the fault model.
        let kinds = if node.process().is_some() || has_extension(&path, "log") {
            2
        } else {
            4
        };
        damage::damage_file(
            [FlippedBit, BadSector, Cut, Removed][rng.random_range(0..kinds)],
            &path,
            rng,
        );
        let line = format!(
            "configs alter --topic probe --set retention.ms={}",
            3_600_000 + round
        );
        command(cluster, &line).await;
        drop((node.kill(rng), hold));
        node.starts_within(FENCING_TIME).await;
        if node.ends_within(scaled(FENCING_TIME)).await {
            if path.to_string_lossy().contains("quorum-state") {
                let detail = format_args!("{} stops, although it has an intact copy of its vote", node.name);
                report::fail("node-stops", detail);
            }
            probe.expect_write(&replicas, scaled(FAILOVER_TIME)).await;
            operator::replace_controller(cluster, node).await;
            report::count("damaged controllers replaced", 1);
        }
        recovery::expect_healthy(cluster).await;
        recovery::expect_equal_metadata_logs(cluster).await;
    }
    probe.expect_records("lost-write").await;
}

/// The files of a node's replica that are not empty.
fn files(node: &Node, replica: &str) -> impl Iterator<Item = PathBuf> {
    let directories = node
        .log_dirs()
        .into_iter()
        .map(move |directory| format!("{directory}/{replica}"));
    let paths = directories
        .flat_map(fs::read_dir)
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    paths.filter(|path| fs::metadata(path).is_ok_and(|file| file.len() > 0))
}

fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension() == Some(extension.as_ref())
}
