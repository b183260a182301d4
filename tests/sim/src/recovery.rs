//! Checks that a cluster whose faults have ended becomes whole without a command.

use std::{collections::BTreeMap, fs, os::unix::fs::MetadataExt, time::Duration};

use protocol::{
    Offset,
    batch::{self, BatchIterator},
};
use tokio::time::{Instant, sleep};

use crate::{
    cluster::{Cluster, Node},
    damage,
    environment::scaled,
    os::kernel,
    report,
};

/// How long a cluster may take to become whole.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

/// Runs `ottla doctor`. It warns for a day of a table's differences from its topic, which [`crate::tables`] checks instead.
/// It also warns of a broker's harmful file, which nobody corrects.
pub(crate) async fn doctor(cluster: &Cluster) -> Result<(), String> {
    let Err(output) = cluster.command("doctor").await else {
        return Ok(());
    };
    let texts = [
        " lacks records that were deleted before ",
        " lacks records that compaction removed before ",
        " has rows that the topic has lost ",
        " compaction may have removed tombstones ",
        "The cluster applies ",
    ];
    let (differences, rest): (Vec<_>, Vec<_>) = output
        .lines()
        .partition(|line| texts.iter().any(|text| line.contains(text)));
    let is_problem = |line: &&str| {
        ["warning", "critical", "Could not"]
            .iter()
            .any(|start| line.starts_with(start))
    };
    if differences.is_empty() || rest.iter().any(is_problem) {
        return Err(rest.join("\n"));
    }
    Ok(())
}

/// Waits until `ottla doctor` finds no problem.
pub(crate) async fn expect_healthy(cluster: &Cluster) {
    let timeout = scaled(TIMEOUT);
    let deadline = Instant::now() + timeout;
    while let Err(output) = doctor(cluster).await {
        if Instant::now() > deadline {
            report::fail(
                "not-whole",
                format_args!("`ottla doctor` still fails after {timeout:?}:\n{output}"),
            );
        }
        for node in cluster.brokers().filter(|node| needs_restart(&output, node.id)) {
            node.shut_down().await;
        }
        sleep(Duration::from_secs(2)).await;
    }
}

/// Whether the doctor reports only past events that the guarantees allow, and that this broker remembers for longer than a run:
/// the lost end of a topic that is not synced, or a damaged object that another broker may have replaced.
fn needs_restart(report: &str, broker: i32) -> bool {
    let starts = [
        " of page-cache may have been lost on ",
        "Tiered records are unreadable on ",
    ];
    let mut problems = report
        .lines()
        .filter(|line| line.starts_with("warning") || line.starts_with("critical"));
    if !problems.all(|line| starts.iter().any(|start| line.contains(start))) {
        return false;
    }
    let rests = starts.iter().flat_map(|start| report.split(start).skip(1));
    rests
        .filter_map(|rest| rest.split(", and no").next()?.split(':').next())
        .any(|brokers| brokers.contains(&broker.to_string()))
}

/// Waits until no broker keeps a stray replica. A topic that is not synced may lose records, which a stray then keeps.
pub(crate) async fn expect_no_strays(cluster: &Cluster) {
    let timeout = scaled(TIMEOUT);
    let deadline = Instant::now() + timeout;
    let is_unexpected = |path: &String| {
        path.ends_with("-stray") && !path.contains("/page-cache-") && !is_failed_replica(cluster, path)
    };
    while let Some(stray) = entries(cluster).find(is_unexpected) {
        if Instant::now() > deadline {
            report::fail("stray", format_args!("{stray} is still there after {timeout:?}"));
        }
        sleep(Duration::from_secs(1)).await;
    }
}

/// Whether a stray is a replica that was rebuilt after a disk error in its own directory. The broker leaves its removal to the
/// operator.
fn is_failed_replica(cluster: &Cluster, stray: &str) -> bool {
    let Ok(directory) = fs::metadata(stray) else {
        return false;
    };
    let has_failed = cluster
        .brokers()
        .flat_map(|node| node.log_dirs().into_iter().zip(&node.disks))
        .any(|(dir, disk)| {
            stray.starts_with(&dir) && kernel(|kernel| kernel.disk(disk.get()).has_failed_in(directory.ino()))
        });
    has_failed
        && fs::read_to_string(format!("{stray}/aside.properties"))
            .is_ok_and(|note| note.lines().any(|line| line == "reason=damaged"))
}

/// Checks that recovery has taken nothing in a replica for damage.
pub(crate) fn expect_no_damaged_bytes(node: &Node, replica: &str) {
    for directory in node.log_dirs() {
        for file in fs::read_dir(format!("{directory}/{replica}"))
            .into_iter()
            .flatten()
            .flatten()
        {
            if file.file_name().to_string_lossy().contains("damaged") {
                report::fail(
                    "false-damage",
                    format_args!("recovery has left {}", file.path().display()),
                );
            }
        }
    }
}

/// Waits until the controllers have the same entry at each offset of their metadata logs. A purge can hide a difference, so
/// this waits only until a controller must have caught up.
pub(crate) async fn expect_equal_metadata_logs(cluster: &Cluster) {
    let deadline = Instant::now() + scaled(Duration::from_secs(10));
    while let Some(offset) = first_difference(cluster) {
        if Instant::now() > deadline {
            report::fail(
                "controllers-differ",
                format_args!("the metadata logs differ at offset {offset}"),
            );
        }
        sleep(Duration::from_millis(500)).await;
    }
}

fn first_difference(cluster: &Cluster) -> Option<Offset> {
    let mut known = BTreeMap::new();
    let directories = cluster
        .controllers()
        .map(|node| format!("{}/__cluster_metadata-0", node.log_dirs()[0]));
    let files = directories.flat_map(fs::read_dir).flatten().flatten();
    let segments = files
        .map(|file| file.path())
        .filter(|path| path.extension() == Some("log".as_ref()));
    let batches = segments.flat_map(|path| {
        // A damaged entry that a snapshot covers stays in its segment.
        let (mut position, intact_from) = (0, damage::end_of_damage(&path));
        BatchIterator::new(fs::read(path).unwrap_or_default().into())
            .map_while(Result::ok)
            .skip_while(move |(_, bytes)| {
                let start = position;
                position += bytes.len();
                start < intact_from
            })
    });
    for (header, bytes) in batches {
        let entry = (header.leader_epoch, bytes.slice(batch::HEADER_LEN..));
        if *known.entry(header.base_offset).or_insert_with(|| entry.clone()) != entry {
            return Some(header.base_offset);
        }
    }
    None
}

/// The paths in all brokers' log directories.
pub(crate) fn entries(cluster: &Cluster) -> impl Iterator<Item = String> {
    let directories = cluster
        .brokers()
        .filter(|node| node.is_member.get())
        .flat_map(Node::log_dirs);
    directories
        .flat_map(fs::read_dir)
        .flatten()
        .flatten()
        .map(|entry| entry.path().display().to_string())
}
