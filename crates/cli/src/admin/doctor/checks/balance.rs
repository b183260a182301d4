//! Reports replicas that should move and cannot.

use std::collections::BTreeSet;

use super::peers::QUORUM;
use crate::admin::balance::by_reason;
use crate::admin::doctor::observation::CollectedClusterDiagnostics;
use crate::admin::doctor::report::{CheckKind, DoctorReport, Finding, FindingSeverity};

pub(super) fn check(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) {
    let stuck = match &cluster.stuck {
        Ok(stuck) => stuck,
        Err(error) => {
            // Missing rights or a missing controller are reported once, by the other checks.
            let lacks_controller = report.findings.iter().any(|found| found.subject == QUORUM);
            if cluster.health.is_ok() && !lacks_controller {
                report.skip("replica moves", error);
            }
            return;
        }
    };
    let brokers: BTreeSet<i32> = stuck.iter().map(|replica| replica.broker_id).collect();
    for broker in brokers {
        for (replica, names) in by_reason(stuck.iter().filter(|replica| replica.broker_id == broker)) {
            report.add(Finding {
                level: FindingSeverity::Warning,
                check: CheckKind::Balance,
                subject: format!("broker {broker}"),
                problem: format!("{names} on broker {broker} cannot move: {}.", replica.why),
                next_step: format!(
                    "{} `ottla balance status` lists the partitions.",
                    replica.next_step
                )
                .trim_start()
                .to_owned(),
            });
        }
    }
}
