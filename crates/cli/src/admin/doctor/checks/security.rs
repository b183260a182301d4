//! Reports unauthenticated ports through which the ACLs can be bypassed, and ACLs that have no effect.

use super::names::{NodeRole, listed};
use crate::admin::doctor::observation::CollectedClusterDiagnostics;
use crate::admin::doctor::report::{CheckKind, DoctorReport, Finding, FindingSeverity};

pub(super) fn check(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) {
    check_internal_ports(cluster, report);
    check_group_acls(cluster, report);
}

fn check_group_acls(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) {
    let diagnoses = cluster.diagnoses.values().flatten();
    let Some(count @ 1..) = diagnoses.map(|found| found.ignored_group_acls).max() else {
        return;
    };
    report.notes.push(Finding {
        level: FindingSeverity::Note,
        check: CheckKind::Acl,
        subject: "the cluster".to_owned(),
        problem: format!("ACLs for groups match no client, because ottla.acl.groups.claim is not set. The cluster has {count}. A new DENY for a group is refused, and a mirror link withholds the ALLOWs that one limits unless it can copy its source's claim."),
        next_step: "Name the claim of an OAuth token that lists the groups, with `ottla configs alter --cluster --set \
                    ottla.acl.groups.claim=CLAIM`, or remove these ACLs."
            .to_owned(),
    });
}

fn check_internal_ports(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) {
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
                    to SSL (docs/traffic-between-nodes.md). If they use SASL, replace the password \
                    (\"Bitnami's default controller password\")."
            .to_owned(),
    });
}
