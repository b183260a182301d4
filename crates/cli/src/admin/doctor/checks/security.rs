//! Reports unauthenticated ports through which the ACLs can be bypassed.

use super::names::{NodeRole, listed};
use crate::admin::doctor::observation::CollectedClusterDiagnostics;
use crate::admin::doctor::report::{CheckKind, DoctorReport, Finding, FindingSeverity};

pub(super) fn check(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) {
    let open = cluster.diagnoses.iter().filter(|(_, diagnosis)| {
        diagnosis
            .as_ref()
            .is_ok_and(|found| found.internal_port_bypasses_acls)
    });
    let open: Vec<NodeRole> = open.map(|(id, _)| NodeRole::Broker(*id)).collect();
    if open.is_empty() {
        return;
    }
    report.add(Finding {
        level: FindingSeverity::Warning,
        check: CheckKind::InternalPort,
        subject: "the cluster".to_owned(),
        problem: format!(
            "The internal listener of {} requires no certificate, or the controllers require none or accept a default password. Anyone who can connect can bypass the ACLs.",
            listed(&open)
        ),
        next_step: "Give brokers and controllers certificates (`ottla certificates --help`), and set their internal listeners \
                    to SSL (docs/security.md, \"Between nodes\"). If they use SASL, replace the password \
                    (\"Bitnami's default controller password\")."
            .to_owned(),
    });
}
