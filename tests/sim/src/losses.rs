//! The recovery commands, which may lose records. They must lose no more than the manual says, and leave a whole cluster.

use std::{fs, path::PathBuf, time::Duration};

use rand::{RngExt, rngs::StdRng, seq::IteratorRandom};
use tokio::time::sleep;

use crate::{
    clients::Probe,
    cluster::{self, Blocked, CONTROLLER_PORT, Cluster, REPLICATION_PORT},
    episodes::{command, expire_records, shuffled_brokers},
    faults::random_duration,
    os::{self, kernel},
    recovery, report,
};

pub(crate) async fn exercise(cluster: &Cluster, rng: &mut StdRng) {
    recovery::expect_healthy(cluster).await;
    let probe = &mut Probe::new(cluster, rng);
    for _ in 0..4 {
        elect_stale_replica(cluster, probe, rng).await;
    }
    if rng.random() {
        let replicas = shuffled_brokers(rng);
        probe.create(&replicas, &[]).await;
        probe.write(replicas[0], -1, 100).await;
        recover_quorum(cluster, None, rng).await;
        probe.expect_records("lost-write").await;
        command(cluster, "topics delete probe --purge").await;
    } else {
        forget_topic(cluster, probe, rng).await;
    }
    recovery::expect_healthy(cluster).await;
}

/// Elects a replica that has missed records, while the others are down. They return, and must become equal to it.
async fn elect_stale_replica(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let replicas @ [former, follower, stale] = shuffled_brokers(rng);
    let (is_unclean, lacks_room) = (rng.random_bool(0.3), rng.random_bool(0.4));
    probe
        .create(
            &replicas,
            &[("unclean.leader.election.enable", &is_unclean.to_string())],
        )
        .await;
    probe.write(former, -1, 100).await;
    let (shared, stale_is_down) = (probe.expected.clone(), cluster.broker(stale).kill(rng));
    probe
        .write(former, -1, if lacks_room { 400_000 } else { 100 })
        .await;
    match rng.random_range(0..4) {
        _ if lacks_room => {}
        0 => {}
        1 => probe.trim(former, 1).await,
        // Unlike DeleteRecords, retention leaves nothing in the metadata, so the stale replica keeps its log start offset.
        _ => expire_records(cluster).await,
    }
    probe.expected.retain(|offset, _| shared.contains_key(offset));
    let [former, follower] = [former, follower].map(|id| cluster.broker(id));
    if lacks_room {
        command(
            cluster,
            "configs alter --cluster --set ottla.disk.reserve.bytes=65536 --set ottla.journal.bytes=0",
        )
        .await;
        // Moves the records from the journal to the segments.
        former.shut_down().await;
    }
    let others_are_down = [former.kill(rng), follower.kill(rng)];
    sleep(Duration::from_secs(4)).await;
    drop(stale_is_down);
    if !is_unclean {
        command(cluster, "partitions recover probe --yes").await;
    }
    probe.write(stale, 1, 100).await;
    // There is room for the new leader's records, but not for a copy of the truncated ones.
    let fill = |free| {
        former
            .disks
            .iter()
            .for_each(|disk| kernel(|kernel| kernel.disk(disk.get()).fill(free)));
    };
    fill(lacks_room.then_some(1_000_000));
    drop(others_are_down);
    probe.expect_records("replicas-differ").await;
    fill(None);
    if lacks_room {
        command(
            cluster,
            "configs alter --cluster --delete ottla.disk.reserve.bytes --delete ottla.journal.bytes",
        )
        .await;
    }
    recovery::expect_healthy(cluster).await;
    command(cluster, "topics delete probe --purge").await;
    report::count("stale replicas elected", 1);
}

/// Recovers the quorum without the only broker that knows a new topic. That broker must keep the records as a stray.
async fn forget_topic(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let holder = cluster.broker(shuffled_brokers(rng)[0]);
    let others = cluster
        .brokers()
        .filter(|node| node.id != holder.id)
        .collect::<Vec<_>>();
    let blocked = cluster.isolate(&others, CONTROLLER_PORT);
    probe.create(&[holder.id], &[]).await;
    probe.write(holder.id, -1, 100).await;
    let is_down = holder.kill(rng);
    recover_quorum(cluster, Some(blocked), rng).await;
    // The broker would reject the new quorum, and its log would name these files.
    for directory in holder.log_dirs() {
        for name in ["applied-metadata", "last-metadata"] {
            let _ = fs::remove_file(format!("{directory}/{name}"));
        }
    }
    drop(is_down);
    sleep(Duration::from_secs(15)).await;
    let strays = holder
        .log_dirs()
        .iter()
        .flat_map(|directory| entries(directory.into()))
        .filter(|path| path.to_string_lossy().ends_with("-stray"))
        .collect::<Vec<_>>();
    let files = strays.iter().cloned().flat_map(entries);
    let bytes = files.flat_map(fs::read).flatten().collect::<Vec<_>>();
    for (offset, record) in &probe.expected {
        if os::find_all(&bytes, record).next().is_none() {
            report::fail(
                "last-copy-deleted",
                format_args!("{} has no stray with offset {offset} of probe", holder.name),
            );
        }
    }
    for name in strays.iter().filter_map(|path| path.file_name()) {
        command(
            cluster,
            &format!("brokers remove-stray {} {}", holder.id, name.display()),
        )
        .await;
    }
    report::count("topics forgotten", 1);
}

fn entries(directory: PathBuf) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(directory)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
}

/// Loses the controllers, forms a new quorum from one, and adds the others to it. `blocked` lasts until they are lost.
/// Without it, that controller sometimes keeps its disk.
async fn recover_quorum(cluster: &Cluster, blocked: Option<Blocked>, rng: &mut StdRng) {
    let first = cluster.controllers().choose(rng).expect("there are controllers");
    let first_is_down = first.kill(rng);
    let others: Vec<_> = cluster
        .controllers()
        .filter(|node| node.id != first.id)
        .map(|node| (node, node.kill(rng)))
        .collect();
    if blocked.is_some() || rng.random() {
        first.replace_disk(0);
    }
    // Connections to the lost controllers may still hold metadata that was not delivered.
    for node in cluster.controllers() {
        node.reset_connections(rng);
    }
    drop(blocked);
    sleep(random_duration(rng) / 2).await;
    let broker = cluster
        .brokers()
        .find(|node| node.process().is_some())
        .expect("a broker runs");
    let line = format!(
        "quorum recover --yes --config {} --broker {}:{REPLICATION_PORT}",
        first.config_path(),
        broker.address
    );
    if let Err(output) = cluster::run(first.machine, &first.name, &line, recovery::TIMEOUT).await {
        report::fail("command-fails", format_args!("`ottla {line}`:\n{output}"));
    }
    drop(first_is_down);
    for (node, is_down) in others {
        node.replace_disk(0);
        cluster.format_node(node, "--no-initial-controllers").await;
        drop(is_down);
        command(cluster, &format!("quorum add {}:{CONTROLLER_PORT}", node.host)).await;
    }
    report::count("quorums recovered", 1);
}
