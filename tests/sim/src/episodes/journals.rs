//! Episodes in which a broker's journal volume is missing, is an older copy, or fails.

use std::{fs, path::Path, time::Duration};

use rand::{RngExt, rngs::StdRng};
use tokio::time::sleep;

use super::FENCING_TIME;
use crate::{
    clients::Probe,
    cluster::{self, Cluster, Node},
    damage::{Files, read_files},
    durability,
    journal_volume::{self, BROKER, JournalVolume},
    os::kernel,
    recovery, report,
};

/// The only replica starts with an older volume, one of another run, and an empty one. It must wait unchanged, and have
/// every record afterwards. After a clean shutdown it must not wait.
pub(super) async fn mount_wrong_journal(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let node = cluster.broker(BROKER);
    probe.create(&[BROKER], &[]).await;
    let mut copy = Files::new();
    for round in 0..3 {
        let is_older = round == 0;
        write_to_journal(node, probe).await;
        match round {
            0 => copy = read_files([JournalVolume::of(node).dir()]),
            1 => {}
            _ => copy.clear(),
        }
        let log_dir = write_to_journal(node, probe).await;
        if is_older {
            // After a power loss, only a copy from before the last sync of the sequence is recognised.
            sleep(Duration::from_millis(200)).await;
        }
        let _excuse = node.excuse_failures();
        expect_waiting(node, &log_dir, &copy, rng).await;
        journal_volume::mount_again(node, rng).await;
        probe.expect_records("lost-write").await;
        recovery::expect_healthy(cluster).await;
    }
    write_to_journal(node, probe).await;
    let hold = node.hold();
    node.shut_down().await;
    journal_volume::replace(node);
    durability::watch(cluster);
    drop(hold);
    probe.expect_records("lost-write").await;
}

/// A leader's volume is lost in a crash. Once the operator has given it up, the replica catches up from the others.
pub(super) async fn give_up_journal(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let node = cluster.broker(BROKER);
    probe.create(&[BROKER, 1, 2], &[]).await;
    let log_dir = write_to_journal(node, probe).await;
    let _excuse = node.excuse_failures();
    expect_waiting(node, &log_dir, &Files::new(), rng).await;
    let is_down = node.kill(rng);
    journal_volume::replace(node);
    durability::watch(cluster);
    let line = format!("give-up-journal --yes {}", node.log_dirs().join(" "));
    if let Err(output) = cluster::run(node.machine, &node.name, &line, recovery::TIMEOUT).await {
        report::fail("command-fails", format_args!("`ottla {line}`:\n{output}"));
    }
    drop(is_down);
    probe.expect_records("lost-write").await;
}

/// The volume fails or hangs for good. The only replica restarts without it, and without the operator.
pub(super) async fn fail_journal_volume(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let node = cluster.broker(BROKER);
    probe.create(&[BROKER], &[]).await;
    write_to_journal(node, probe).await;
    let (disk, hold) = (JournalVolume::of(node).disk.get(), node.hold());
    if rng.random_bool(0.3) {
        kernel(|kernel| kernel.disk(disk).faults.hung_until = kernel.now() + Duration::from_secs(600));
        // The next checkpoint finds the stall.
        sleep(Duration::from_secs(45)).await;
    } else {
        kernel(|kernel| kernel.disk(disk).faults.error_rate = 1.0);
        probe.write(BROKER, -1, 100).await;
        if rng.random() {
            node.shut_down().await;
        } else {
            sleep(Duration::from_secs(1)).await;
        }
    }
    drop(node.kill(rng));
    journal_volume::replace(node);
    durability::watch(cluster);
    drop(hold);
    probe.expect_records("lost-write").await;
}

/// Writes until a group commit has taken a record, which for a lone partition needs a sustained load. Returns its log directory.
async fn write_to_journal(node: &Node, probe: &mut Probe) -> String {
    probe.write_one(BROKER, -1, 100).await;
    let has_replica = |dir: &String| Path::new(dir).join("probe-0").exists();
    let log_dir = node
        .log_dirs()
        .into_iter()
        .find(has_replica)
        .expect("the leader has a log");
    let groups = || -> u64 {
        let paths = fs::read_dir(&log_dir)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path());
        let sequences = paths
            .filter(|path| path.extension() == Some("journal-sequence".as_ref()))
            .flat_map(fs::read);
        sequences
            .filter_map(|bytes| bytes.first_chunk().copied())
            .map(u64::from_be_bytes)
            .sum()
    };
    for _ in 0..1_000 {
        let before = groups();
        probe.write(BROKER, -1, 100).await;
        if groups() > before {
            return log_dir;
        }
    }
    report::fail(
        "no-progress",
        format_args!("{} does not use its journal", node.name),
    )
}

/// Kills the broker, lets it start with `files` on its journal volume, and checks that `log_dir` stays as it is.
async fn expect_waiting(node: &Node, log_dir: &str, files: &Files, rng: &mut StdRng) {
    drop(node.kill(rng));
    journal_volume::mount_other(node, files);
    let before = read_files([log_dir.to_owned()]);
    sleep(FENCING_TIME).await;
    if read_files([log_dir.to_owned()]) != before {
        report::fail("used-without-journal", format_args!("{log_dir} has changed"));
    }
}
