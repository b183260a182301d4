//! Separates the risks to a rolling restart from the problems that a restart cannot make worse.
//!
//! Missing information never counts as safe: a skipped check rules out the "healthy" verdict.

use std::collections::BTreeSet;

use protocol::features::{METADATA_FLOOR, METADATA_VERSION};
use protocol::floor::FLOOR_RELEASE;
use protocol::grpc::v1::{HealthLevel, HealthProblem};

use super::validate;
use crate::admin::doctor::observation::{CollectedClusterDiagnostics, CollectedDiagnostics};
use crate::admin::doctor::report::{CheckKind, DoctorReport, Finding, FindingSeverity};

/// The kinds of health problems that describe the past, or a replication factor that no waiting changes. An unknown kind
/// counts as a risk.
const HARMLESS: [&str; 5] = [
    "truncated-records",
    "kept-journal",
    "records-lost",
    "internal-topic-replicas",
    "single-replica",
];
/// The smallest quorum that keeps its majority while one voter restarts.
const MIN_VOTERS: usize = 3;
/// The number of problems at which a broker truncates its health report.
const MAX_HEALTH_PROBLEMS: usize = 100;
/// The kinds of warnings that a broker lists after every risk to a restart.
const LISTED_LAST: [&str; 4] = ["shared-rack", "mirror-link", "tiered-storage", "iceberg-table"];

/// Runs all checks, and turns the findings that do not endanger a restart into notes.
pub(in crate::admin::doctor) fn validate_restart(seen: &CollectedDiagnostics) -> DoctorReport {
    let mut report = validate(&without_harmless_problems(seen));
    report.findings.retain(is_risk);
    for finding in validate(seen).findings {
        if !report.findings.contains(&finding) {
            report.notes.push(Finding {
                level: FindingSeverity::Note,
                ..finding
            });
        }
    }
    if let Some(cluster) = &seen.cluster {
        below_floor(cluster, &mut report);
        stopping_brokers(cluster, &mut report);
        growing_partitions(cluster, &mut report);
        incomplete_health(cluster, &mut report);
    }
    report
}

/// Reports a cluster below the floor. A broker that restarts with this release would wait for a migration, which the running
/// controllers do not perform.
fn below_floor(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) {
    let features = match &cluster.features {
        Ok(features) => features,
        Err(error) => return report.skip("feature levels", error),
    };
    let metadata = features.iter().find(|feature| feature.name == METADATA_VERSION);
    let Some(feature) = metadata.filter(|feature| feature.finalized_level < METADATA_FLOOR.into()) else {
        return;
    };
    let next_step = if feature.max_supported_level >= METADATA_FLOOR.into() {
        "Run `ottla features upgrade` first.".to_owned()
    } else {
        format!(
            "Upgrade one release at a time up to {FLOOR_RELEASE}, and finalize it. Or stop all nodes, and start them all with this \
             release (docs/upgrade.md)."
        )
    };
    report.add(Finding {
        level: FindingSeverity::Critical,
        check: CheckKind::Version,
        subject: METADATA_VERSION.to_owned(),
        problem: format!(
            "The cluster is at {METADATA_VERSION} {}, and a rolling upgrade to this release needs {METADATA_FLOOR}.",
            feature.finalized_level
        ),
        next_step,
    });
}

/// Reports the brokers in controlled shutdown. They respond and may still be in sync, but are about to stop.
fn stopping_brokers(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) {
    let brokers = cluster.brokers.iter().flatten();
    for broker in
        brokers.filter(|broker| broker.in_controlled_shutdown && !broker.fenced && broker.replicas > 0)
    {
        let id = broker.broker_id;
        report.add(Finding {
            level: FindingSeverity::Warning,
            check: CheckKind::Broker,
            subject: format!("broker {id}"),
            problem: format!("Broker {id} is shutting down."),
            next_step: "Wait until it has restarted and is ready.".to_owned(),
        });
    }
}

/// Reports the topics whose replication factor is being raised. They are not under-replicated, but they lack the replicas
/// that the operator counts on. Nobody counts on those that the cluster adds to reach the default factor.
fn growing_partitions(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) {
    let reassignments = match &cluster.reassignments {
        Ok(reassignments) => reassignments,
        Err(error) => return report.skip("reassignments", error),
    };
    let growing = reassignments
        .iter()
        .filter(|found| found.adding.len() > found.removing.len() && !found.grows_to_default_factor);
    let topics: BTreeSet<&str> = growing.map(|found| found.topic.as_str()).collect();
    if let Some(first) = topics.first() {
        let others = match topics.len() - 1 {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        report.add(Finding {
            level: FindingSeverity::Warning,
            check: CheckKind::Partition,
            subject: "reassignments".to_owned(),
            problem: format!("The replication factor of topic {first}{others} is still being raised."),
            next_step: "Wait until `ottla partitions status` shows no such reassignment.".to_owned(),
        });
    }
}

/// Whether a broker may have cut a risk to a restart from this list.
fn may_omit_risk(problems: &[HealthProblem]) -> bool {
    problems.get(MAX_HEALTH_PROBLEMS - 1).is_some_and(|last| {
        last.level() == HealthLevel::Critical || !LISTED_LAST.contains(&last.kind.as_str())
    })
}

/// Lists the health report as unchecked if it may omit a risk.
fn incomplete_health(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) {
    if let Some(listener) = cluster
        .entry
        .listener()
        .filter(|listener| listener.stale_metadata)
    {
        report.skip(
            "partitions and brokers",
            format!(
                "broker {} has stale metadata; if the controllers work, use another bootstrap server",
                listener.broker_id
            ),
        );
    }
    if cluster
        .health
        .as_ref()
        .is_ok_and(|health| may_omit_risk(&health.problems))
    {
        report.skip(
            "further problems",
            format!("a broker lists only the worst {MAX_HEALTH_PROBLEMS}, so resolve some of them first"),
        );
    }
}

fn without_harmless_problems(seen: &CollectedDiagnostics) -> CollectedDiagnostics {
    let mut seen = seen.clone();
    if let Some(cluster) = &mut seen.cluster {
        // No partition depends on a stopped broker without replicas.
        let brokers = cluster.brokers.iter().flatten();
        let retired = brokers.filter(|broker| broker.fenced && broker.replicas == 0);
        let retired: Vec<i32> = retired.map(|broker| broker.broker_id).collect();
        cluster.diagnoses.retain(|id, _| !retired.contains(&id.get()));
        for diagnosis in cluster.diagnoses.values_mut().flatten() {
            diagnosis.brokers.retain(|peer| !retired.contains(&peer.node_id));
        }
        omit_keys_that_no_broker_has(cluster);
        // Brokers report two voters, or one that is left of several, as a problem. A quorum that has always had one
        // voter, or that cannot change yet, is only a note, so it stays restartable.
        let has_spare_voter = cluster
            .active_quorum()
            .is_some_and(|quorum| quorum.voters.len() >= MIN_VOTERS);
        let is_harmless = |kind: &str| HARMLESS.contains(&kind) || (kind == "voters" && has_spare_voter);
        if let Ok(health) = &mut cluster.health {
            health.problems.retain(|problem| {
                !is_harmless(&problem.kind) && problem.broker_id.is_none_or(|id| !retired.contains(&id))
            });
        }
    }
    seen
}

/// A restart loses the signing keys in a broker's memory. If no broker has keys from a URL, there is nothing to lose, and
/// correcting the URL needs a restart.
fn omit_keys_that_no_broker_has(cluster: &mut CollectedClusterDiagnostics) {
    let diagnoses = cluster.diagnoses.values_mut().flatten();
    let statuses: Vec<_> = diagnoses
        .flat_map(|diagnosis| &mut diagnosis.listeners)
        .filter_map(|listener| listener.signing_keys.as_mut())
        .collect();
    let with_keys = statuses.iter().filter(|status| status.keys > 0);
    let loaded: BTreeSet<String> = with_keys.map(|status| status.url.clone()).collect();
    for status in statuses {
        if !loaded.contains(&status.url) {
            status.problem = None;
        }
    }
}

fn is_risk(finding: &Finding) -> bool {
    match finding.check {
        CheckKind::Quorum
        | CheckKind::IdentityProvider
        | CheckKind::RejectedFile
        | CheckKind::Broker
        | CheckKind::MinIsr
        | CheckKind::Partition
        | CheckKind::Damage => true,
        CheckKind::Mirror | CheckKind::Tier | CheckKind::Table | CheckKind::ShareGroup => false,
        _ => finding.level == FindingSeverity::Critical,
    }
}
