//! Reports the changed files that a node has rejected. It works with their earlier contents until it restarts.

use super::names::capitalized;
use super::peers::processes;
use crate::admin::doctor::observation::CollectedClusterDiagnostics;
use crate::admin::doctor::report::{CheckKind, DoctorReport, Finding, FindingSeverity};

pub(super) fn check(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) {
    for (node, process) in processes(cluster).filter(|(_, process)| !process.rejected_files.is_empty()) {
        report.add(Finding {
            level: FindingSeverity::Warning,
            check: CheckKind::RejectedFile,
            subject: node.to_string(),
            problem: format!(
                "{} has rejected a changed file, which a restart would read: {}.",
                capitalized(node),
                process.rejected_files.join("; ").trim_end_matches('.')
            ),
            next_step: "Correct the file or restore the earlier one, which needs no restart. If the change is intended, \
                        restart that node."
                .to_owned(),
        });
    }
}
