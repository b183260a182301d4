//! Reports processes that compete for a broker's id, and machines that have missed the change to a new CA.

use std::collections::BTreeMap;

use protocol::BrokerId;

use super::names::{brokers, listed};
use crate::admin::doctor::observation::CollectedClusterDiagnostics;
use crate::admin::doctor::report::{CheckKind, DoctorReport, Finding, FindingSeverity};

/// How the names of the CAs of `ottla init` begin. A cluster with other CAs may have several issuers on purpose.
const GENERATED_AUTHORITY: &str = "CN=Ottla CA ";

pub(super) fn check(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) {
    check_duplicates(cluster, report);
    check_issuers(cluster, report);
}

fn check_duplicates(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) {
    let Some(quorum) = cluster.active_quorum() else {
        return;
    };
    for duplicate in &quorum.duplicate_brokers {
        let (id, address) = (duplicate.broker_id, &duplicate.address);
        report.add(Finding {
            level: FindingSeverity::Warning,
            check: CheckKind::Broker,
            subject: format!("broker {id} at {address}"),
            problem: format!(
                "A second process at {address} has tried to register as broker {id}. It may take that id when the running broker stops."
            ),
            next_step: "Stop the one that does not belong to the cluster, and erase its machine or disable its units. \
                        `ottla brokers list` shows the running one. This warning ends a minute after the last attempt."
                .to_owned(),
        });
    }
}

fn check_issuers(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) {
    let mut holders = BTreeMap::<&str, Vec<BrokerId>>::new();
    for (id, diagnosis) in cluster.diagnosed() {
        let issuer = diagnosis.node_certificate_issuer();
        if issuer.starts_with(GENERATED_AUTHORITY) {
            holders.entry(issuer).or_default().push(id);
        }
    }
    if holders.len() < 2 {
        return;
    }
    let issuers = holders
        .iter()
        .map(|(issuer, ids)| format!("{issuer} for {}", brokers(ids)));
    report.add(Finding {
        level: FindingSeverity::Warning,
        check: CheckKind::Tls,
        subject: "the cluster".to_owned(),
        problem: format!(
            "The nodes' certificates have different issuers: {}.",
            listed(issuers)
        ),
        next_step: "Install the current bundle on every machine before the next step of replacing the CA."
            .to_owned(),
    });
}
