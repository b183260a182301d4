//! Checks disk space, slow, saturated and stalled disks, open files and certificate expiry.

use std::collections::BTreeMap;

use protocol::grpc::DISK_PROBLEM_PREFIX;
use protocol::grpc::v1::{DiskDiagnosis, NodeProcess, PeerFailure};
use protocol::{BrokerId, CONSUMER_OFFSETS, TRANSACTION_STATE};

use super::names::{NodeRole, capitalized};
use super::peers::voters;
use crate::admin::doctor::observation::CollectedClusterDiagnostics;
use crate::admin::doctor::report::{CheckKind, DoctorReport, Finding, FindingSeverity};
use crate::admin::units;

const DAY_SECONDS: i64 = 24 * 3600;
const FULL_WITHIN_SECONDS: f64 = DAY_SECONDS as f64;
const EXPIRES_WITHIN_SECONDS: i64 = 14 * DAY_SECONDS;
const OPEN_FILES_SHARE: f64 = 0.8;
/// A volume that is saturated without a pause reaches this after about 40 s.
const LONG_SYNC_SHARE: f64 = 0.5;
/// The share of a volume's traffic from which reads are named as a cause of that.
const NOTABLE_READ_SHARE: f64 = 0.25;

pub(super) fn validate(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) {
    disk_problems(cluster, report);
    for (id, diagnosis) in cluster.diagnosed() {
        let node = NodeRole::Broker(id);
        open_files(node, diagnosis.process.as_ref(), report);
        report.findings.extend(
            diagnosis
                .disks
                .iter()
                .flat_map(|disk| [slow_disk_finding(node, disk), disk_filling_finding(node, disk)])
                .flatten(),
        );
        for disk in &diagnosis.disks {
            for moving in &disk.stalled_moves {
                report.add(stalled_move_finding(node, disk, moving));
            }
            report.notes.extend(unused_volume_note(node, disk));
            report.notes.extend(volume_limit_note(node, disk));
        }
        report
            .findings
            .extend(expiring(node, diagnosis.node_certificate_seconds_left));
        for listener in &diagnosis.listeners {
            let holder = format!("listener {} of {node}", listener.name);
            report
                .findings
                .extend(expiring(holder, listener.certificate_seconds_left));
        }
    }
    for (id, voter) in voters(cluster) {
        if let node @ NodeRole::Controller(_) = NodeRole::of(cluster, id) {
            open_files(node, voter.process.as_ref(), report);
            report
                .findings
                .extend(expiring(node, voter.certificate_seconds_left));
        }
    }
}

/// The disk problem with which a node responded to a broker's check.
pub(super) fn disk_problem(failure: &PeerFailure) -> Option<&str> {
    failure.reason.strip_prefix(DISK_PROBLEM_PREFIX)
}

/// Reports stalled and failed disks. Such a node stays in the ISR or the quorum for a while, but acknowledges nothing.
fn disk_problems(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) {
    let mut problems = BTreeMap::new();
    for (id, diagnosis) in cluster.diagnosed() {
        let own = diagnosis
            .process
            .as_ref()
            .and_then(|process| process.disk_problem.as_deref());
        problems.extend(own.map(|problem| (id, problem)));
        let peers = diagnosis.brokers.iter().chain(&diagnosis.controllers);
        problems.extend(
            peers.filter_map(|peer| Some((BrokerId(peer.node_id), disk_problem(peer.failure.as_ref()?)?))),
        );
    }
    for (id, problem) in problems {
        let node = NodeRole::of(cluster, id);
        report.add(Finding {
            level: FindingSeverity::Critical,
            check: CheckKind::Disk,
            subject: node.to_string(),
            problem: format!("{} {problem}.", capitalized(node)),
            next_step: "Check the kernel log and the disk load of its machine, or restart it if a file was removed. Stop no \
                        other node until then."
                .to_owned(),
        });
    }
}

fn open_files(node: NodeRole, process: Option<&NodeProcess>, report: &mut DoctorReport) {
    match process.map(|process| (process.open_files, process.max_open_files)) {
        Some((None, Some(_))) => report.skip(
            format!("the open files of {node}"),
            "the node cannot read /dev/fd",
        ),
        Some((Some(open), Some(limit))) if open as f64 >= limit as f64 * OPEN_FILES_SHARE => {
            report.add(Finding {
                level: FindingSeverity::Warning,
                check: CheckKind::FileLimit,
                subject: node.to_string(),
                problem: format!(
                    "{} has {} of {} files open.",
                    capitalized(node),
                    units::count(open),
                    units::count(limit)
                ),
                next_step: "Raise LimitNOFILE (systemd) or the hard limit of ulimit -n, and restart it."
                    .to_owned(),
            });
        }
        _ => {}
    }
}

/// The disk's largest topic, unless it is an internal one, which operators cannot shrink or delete.
pub(super) fn shrinkable_topic(disk: &DiskDiagnosis) -> Option<&str> {
    let largest = disk.largest_topic.as_deref();
    largest.filter(|&topic| !matches!(topic, CONSUMER_OFFSETS | TRANSACTION_STATE))
}

fn slow_disk_finding(node: NodeRole, disk: &DiskDiagnosis) -> Option<Finding> {
    let (path, sync_ms) = (&disk.path, units::count(disk.slow_sync_ms?));
    if disk.is_broker_slow {
        return Some(Finding {
            level: FindingSeverity::Warning,
            check: CheckKind::Broker,
            subject: format!("the speed of {path} of {node}"),
            problem: format!(
                "{} replicates far less than the other brokers have, and several leaders wait for it. The disk under {path} is not the limit.",
                capitalized(node.to_string())
            ),
            next_step: "Check its network and its CPU. Replicas that have left the ISR for this reason rejoin when the broker is \
                        fast again."
                .to_owned(),
        });
    }
    Some(Finding {
        level: FindingSeverity::Warning,
        check: CheckKind::Disk,
        subject: format!("the speed of {path} of {node}"),
        // The controller demotes a disk with shorter syncs only for its throughput.
        problem: if disk.slow_sync_ms? > 500 {
            format!("The disk under {path} of {node} takes {sync_ms} ms for a sync, many times longer than the other brokers' disks.")
        } else {
            format!("The disk under {path} of {node} stores far less than the other brokers' disks have, and takes {sync_ms} ms for a sync.")
        },
        next_step: "Check the kernel log, the disk's load and the volume's limits. Replicas that have left the ISR for this \
                    reason rejoin when the disk is fast again."
            .to_owned(),
    })
}

fn stalled_move_finding(
    node: NodeRole,
    disk: &DiskDiagnosis,
    moving: &protocol::grpc::v1::StalledMove,
) -> Finding {
    const KEY: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
    let subject = format!(
        "the move of {}-{} to {} of {node}",
        moving.topic, moving.partition, disk.path
    );
    let (cause, next_step) = match moving.limit_bytes_per_second {
        Some(rate) => (
            format!("{KEY}={rate} holds it back"),
            format!(
                "Raise that broker's limit with `ottla configs alter --broker ID --set {KEY}=BYTES_PER_SECOND`."
            ),
        ),
        None => (
            "its disks do not carry more than is written".to_owned(),
            "Check both disks, reduce their load, or move the replica to another disk.".to_owned(),
        ),
    };
    Finding {
        level: FindingSeverity::Warning,
        check: CheckKind::Disk,
        problem: format!("{} is not gaining, because {cause}.", capitalized(&subject)),
        subject,
        next_step,
    }
}

/// This is only a note, because a bulk load or a rebuild is meant to use all of a volume. A disk that is much slower than
/// the others has its own warning.
fn volume_limit_note(node: NodeRole, disk: &DiskDiagnosis) -> Option<Finding> {
    let (path, of_logs) = (&disk.path, disk.long_sync_share?);
    let (volume, share, alternative) = match disk.journal_long_sync_share {
        Some(of_journal) if of_journal > of_logs => ("journal's volume for", of_journal, "add brokers"),
        Some(_) => ("volume under", of_logs, "add disks or brokers"),
        None => (
            "volume under",
            of_logs,
            "give the journal its own volume with ottla.journal.dir",
        ),
    };
    let is_of_logs = disk
        .journal_long_sync_share
        .is_none_or(|of_journal| of_journal <= of_logs);
    let (reads, advice) = match disk
        .read_share
        .filter(|&reads| is_of_logs && reads >= NOTABLE_READ_SHARE)
    {
        Some(reads) => (
            format!(" Reads of old records are {:.0} % of its traffic.", reads * 100.0),
            "The readers get what the writers leave, so this ends when they have caught up. More memory keeps more \
             records in the page cache.",
        ),
        None => (
            String::new(),
            "Producers need less of it with compression.type, and with a larger batch.size and linger.ms.",
        ),
    };
    (share >= LONG_SYNC_SHARE && disk.slow_sync_ms.is_none()).then(|| Finding {
        level: FindingSeverity::Note,
        check: CheckKind::Disk,
        subject: format!("the load on {path} of {node}"),
        problem: format!(
            "The {volume} {path} of {node} is at its limit: writes have recently queued for it {:.0} % of the time.{reads}",
            share * 100.0
        ),
        next_step: format!(
            "Raise its throughput or its requests per second (`iostat -x` shows both), or {alternative}. {advice}"
        ),
    })
}

/// This is only a note, because the records are as safe as before.
fn unused_volume_note(node: NodeRole, disk: &DiskDiagnosis) -> Option<Finding> {
    let path = &disk.path;
    disk.journal_volume_unused.then(|| Finding {
        level: FindingSeverity::Note,
        check: CheckKind::Disk,
        subject: format!("the journal of {path} of {node}"),
        problem: format!(
            "Log directory {path} of {node} does not use ottla.journal.dir, so it may write more slowly."
        ),
        next_step: "The broker's log says why. Repair the volume, then restart the broker.".to_owned(),
    })
}

fn disk_filling_finding(node: NodeRole, disk: &DiskDiagnosis) -> Option<Finding> {
    let seconds = disk.usable_bytes as f64 / disk.growth_bytes_per_second?;
    let path = &disk.path;
    let (largest, next_step) = match shrinkable_topic(disk) {
        Some(topic) => (
            format!("; largest topic: {topic}"),
            format!("Shorten retention.ms or retention.bytes of {topic}, or add disks or brokers."),
        ),
        None => (
            String::new(),
            "Free space on it, or add disks or brokers.".to_owned(),
        ),
    };
    (disk.largest_topic.is_some() && seconds < FULL_WITHIN_SECONDS).then(|| Finding {
        level: FindingSeverity::Warning,
        check: CheckKind::Disk,
        subject: format!("{path} of {node}"),
        problem: format!(
            "The disk under {path} of {node} is full in {}{largest}.",
            units::duration(seconds)
        ),
        next_step,
    })
}

fn expiring(holder: impl std::fmt::Display, seconds_left: Option<i64>) -> Option<Finding> {
    let seconds_left = seconds_left.filter(|left| *left < EXPIRES_WITHIN_SECONDS)?;
    let time = units::duration(seconds_left.unsigned_abs() as f64);
    let (level, when) = if seconds_left < 0 {
        (FindingSeverity::Critical, format!("expired {time} ago"))
    } else {
        (FindingSeverity::Warning, format!("expires in {time}"))
    };
    Some(Finding {
        level,
        check: CheckKind::Tls,
        subject: holder.to_string(),
        problem: format!("The certificate of {holder} {when}."),
        next_step: "Renew the certificate in ssl.keystore.location; no restart is needed.".to_owned(),
    })
}
