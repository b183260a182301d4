//! Reports the problems from `DescribeHealth`, as the console does: partitions, fenced brokers, full disks, voters,
//! racks.

use protocol::BrokerId;
use protocol::grpc::v1::{HealthLevel, HealthProblem, IsrShortfall};

use super::names::{brokers, listed};
use super::peers::QUORUM;
use crate::admin::doctor::observation::CollectedClusterDiagnostics;
use crate::admin::doctor::report::{CheckKind, DoctorReport, Finding, FindingSeverity};

pub(super) fn validate(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) {
    let health = match &cluster.health {
        Ok(health) => health,
        Err(error) => return report.skip("partitions and disks", error),
    };
    let mut found = report.findings.iter();
    let lacks_majority =
        found.any(|found| (found.check, found.level) == (CheckKind::Quorum, FindingSeverity::Critical));
    for problem in &health.problems {
        match problem.kind.as_str() {
            "no-controller" if lacks_majority => {}
            "no-controller" => report.add(Finding {
                subject: QUORUM.to_owned(),
                next_step: "Check that a majority of the controllers are up and can reach each other; their /readyz gives the reason.".to_owned(),
                ..finding(CheckKind::Quorum, problem)
            }),
            // The check of the quorum reports these, together with what the brokers can reach.
            "silent-controller" | "lagging-controller" => {}
            "silent-broker" => report.skip(format!("the disks of {}", subject(problem)), "the broker does not respond on its internal port"),
            "under-min-isr" => report.add(min_isr(problem)),
            "full-disk" => report.add(full_disk(cluster, problem)),
            "offline-disk" => report.add(finding(CheckKind::Disk, problem)),
            "fenced-broker" => report.add(fenced(cluster, problem)),
            "shared-rack" if is_reported_as_stuck(cluster, problem) => {}
            "shared-rack" => report.add(finding(CheckKind::Rack, problem)),
            "damaged-replica" => report.add(finding(CheckKind::Damage, problem)),
            "voters" => report.add(finding(CheckKind::Quorum, problem)),
            "mirror-link" => report.add(finding(CheckKind::Mirror, problem)),
            "tiered-storage" => report.add(finding(CheckKind::Tier, problem)),
            "iceberg-table" => report.add(finding(CheckKind::Table, problem)),
            "stored-setting" => report.add(finding(CheckKind::Configuration, problem)),
            "under-replicated" => report.add(under_replicated(cluster, problem)),
            "offline-partitions" | "single-replica" => report.add(finding(CheckKind::Partition, problem)),
            _ if problem.topic.is_empty() => report.add(finding(CheckKind::Broker, problem)),
            _ => report.add(finding(CheckKind::Partition, problem)),
        }
    }
    report.notes.extend(health.notes.iter().map(|note| {
        let check = match note.kind.as_str() {
            "damaged-replica" => CheckKind::Damage,
            "truncated-records" => CheckKind::Broker,
            "voters" => CheckKind::Quorum,
            "shared-rack" | "rack-loss" | "controller-racks" | "leader-racks" => CheckKind::Rack,
            "mirror-link" => CheckKind::Mirror,
            "tiered-storage" => CheckKind::Tier,
            "iceberg-table" => CheckKind::Table,
            "internal-topic-replicas" | "single-replica" => CheckKind::Partition,
            _ => CheckKind::Balance,
        };
        Finding {
            level: FindingSeverity::Note,
            ..finding(check, note)
        }
    }));
}

/// Whether `ottla doctor` already reports this topic's rack placement problem as a blocked automatic reassignment. That
/// finding gives the reason, so it is the more useful one.
fn is_reported_as_stuck(cluster: &CollectedClusterDiagnostics, problem: &HealthProblem) -> bool {
    let mut stuck = cluster.stuck.iter().flatten();
    stuck.any(|replica| replica.topic == problem.topic && replica.why.contains("share a rack"))
}

fn subject(problem: &HealthProblem) -> String {
    match problem.broker_id {
        Some(id) => format!("broker {id}"),
        None if !problem.rack.is_empty() => format!("rack {}", problem.rack),
        None if problem.topic.is_empty() => "the cluster".to_owned(),
        None => format!("topic {}", problem.topic),
    }
}

/// Converts a health problem that the broker reported to a doctor finding, keeping the broker's text.
fn finding(check: CheckKind, problem: &HealthProblem) -> Finding {
    Finding {
        level: match problem.level() {
            HealthLevel::Critical => FindingSeverity::Critical,
            HealthLevel::Warning | HealthLevel::Ok => FindingSeverity::Warning,
        },
        check,
        subject: subject(problem),
        problem: problem.sentence.clone(),
        next_step: problem.advice.clone(),
    }
}

fn under_replicated(cluster: &CollectedClusterDiagnostics, problem: &HealthProblem) -> Finding {
    let mut found = finding(CheckKind::Partition, problem);
    let diagnosed = cluster.diagnosed();
    let slow =
        diagnosed.filter(|(_, diagnosis)| diagnosis.disks.iter().any(|disk| disk.slow_sync_ms.is_some()));
    let slow: Vec<i32> = slow.map(|(id, _)| id.get()).collect();
    if !slow.is_empty() {
        found.next_step = format!(
            "{} Replicas also stay out of the ISR while their disk is slow, as on {}.",
            found.next_step,
            brokers(&slow)
        );
    }
    found
}

fn min_isr(problem: &HealthProblem) -> Finding {
    let general = finding(CheckKind::MinIsr, problem);
    let (Some(shortfall), [first, others @ ..]) = (&problem.shortfall, problem.partitions.as_slice()) else {
        return general;
    };
    let IsrShortfall {
        in_sync,
        needed,
        missing,
    } = shortfall;
    let verb = if missing.len() == 1 { "is" } else { "are" };
    let (topic, missing) = (&problem.topic, brokers(missing));
    let more = match others.len() {
        0 => String::new(),
        count => format!(" {} of the topic's partitions are affected.", count + 1),
    };
    Finding {
        problem: format!(
            "{topic}-{first} refuses acks=all: {in_sync} in sync, {needed} needed; {missing} {verb} missing.{more}"
        ),
        ..general
    }
}

fn full_disk(cluster: &CollectedClusterDiagnostics, problem: &HealthProblem) -> Finding {
    let mut found = finding(CheckKind::Disk, problem);
    let own = cluster
        .diagnosed()
        .filter(|(id, _)| problem.broker_id == Some(id.get()));
    let largest = own
        .flat_map(|(_, diagnosis)| &diagnosis.disks)
        .filter_map(|disk| {
            Some(format!(
                "{} in {}",
                super::resources::shrinkable_topic(disk)?,
                disk.path
            ))
        });
    let largest = listed(largest);
    if !largest.is_empty() {
        found.next_step = format!("{} Largest topic: {largest}.", found.next_step);
    }
    found
}

fn fenced(cluster: &CollectedClusterDiagnostics, problem: &HealthProblem) -> Finding {
    let general = finding(CheckKind::Broker, problem);
    match problem.broker_id.map(BrokerId) {
        Some(id) if matches!(cluster.diagnoses.get(&id), Some(Ok(_))) => Finding {
            problem: format!("Broker {id} is running but is fenced, so it serves no clients."),
            next_step: "Check its /readyz and its log for the reason.".to_owned(),
            ..general
        },
        _ => general,
    }
}
