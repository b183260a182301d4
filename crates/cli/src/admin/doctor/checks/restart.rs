//! Separates the risks to a rolling restart from the problems that a restart cannot make worse.

use super::validate;
use crate::admin::doctor::observation::CollectedDiagnostics;
use crate::admin::doctor::report::{CheckKind, DoctorReport, Finding, FindingSeverity};

/// The kinds of health problems that describe the past or the cluster's layout. An unknown kind counts as a risk.
const HARMLESS: [&str; 4] = ["truncated-records", "kept-journal", "records-lost", "voters"];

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
    report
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
        if let Ok(health) = &mut cluster.health {
            health.problems.retain(|problem| {
                !HARMLESS.contains(&problem.kind.as_str())
                    && problem.broker_id.is_none_or(|id| !retired.contains(&id))
            });
        }
    }
    seen
}

fn is_risk(finding: &Finding) -> bool {
    match finding.check {
        CheckKind::Quorum
        | CheckKind::Broker
        | CheckKind::MinIsr
        | CheckKind::Partition
        | CheckKind::Damage => true,
        CheckKind::Mirror | CheckKind::Tier | CheckKind::ShareGroup => false,
        _ => finding.level == FindingSeverity::Critical,
    }
}
