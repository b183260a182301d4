//! Reports ways around the ACLs.

use super::names::{Node, listed};
use crate::admin::doctor::observation::Cluster;
use crate::admin::doctor::report::{Check, Finding, Level, Report};

pub(super) fn check(cluster: &Cluster, report: &mut Report) {
    let open = cluster.diagnoses.iter().filter(|(_, diagnosis)| {
        diagnosis
            .as_ref()
            .is_ok_and(|found| found.internal_port_bypasses_acls)
    });
    let open: Vec<Node> = open.map(|(id, _)| Node::Broker(*id)).collect();
    if open.is_empty() {
        return;
    }
    report.add(Finding {
        level: Level::Warning,
        check: Check::InternalPort,
        subject: "the cluster".to_owned(),
        problem: format!(
            "The internal listener of {} requires no certificate. Anyone who can connect to it can bypass the ACLs.",
            listed(&open)
        ),
        next_step: "Give brokers and controllers certificates (`ottla certificates --help`), and set their internal listeners \
                    to SSL (docs/security.md, \"Between nodes\")."
            .to_owned(),
    });
}
