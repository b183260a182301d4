//! Checks that all nodes run the same version.

use std::collections::{BTreeMap, BTreeSet};

use protocol::BrokerId;

use super::names::{NodeRole, capitalized, listed};
use super::peers::voters;
use crate::admin::doctor::observation::CollectedClusterDiagnostics;
use crate::admin::doctor::report::{CheckKind, DoctorReport, Finding, FindingSeverity};

pub(super) fn validate(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) {
    let brokers = match &cluster.brokers {
        Ok(brokers) => brokers,
        Err(error) => return report.skip("versions", error),
    };
    let mut versions = BTreeMap::<&str, BTreeSet<NodeRole>>::new();
    // A fenced broker's registration says what it ran, not what it will run.
    for broker in brokers.iter().filter(|broker| !broker.fenced) {
        versions
            .entry(release(&broker.version))
            .or_default()
            .insert(NodeRole::Broker(BrokerId(broker.broker_id)));
    }
    for (id, voter) in voters(cluster) {
        if let Some(process) = &voter.process {
            versions
                .entry(release(&process.version))
                .or_default()
                .insert(NodeRole::of(cluster, id));
        }
    }
    let mut versions: Vec<_> = versions.into_iter().collect();
    versions.sort_by_key(|(_, nodes)| nodes.len());
    let [minority @ .., (usual, _)] = versions.as_slice() else {
        return;
    };
    if minority.is_empty() {
        return;
    }
    let minority = minority.iter().map(|(version, nodes)| {
        let verb = if nodes.len() == 1 { "runs" } else { "run" };
        format!("{} {verb} {version}", listed(nodes))
    });
    report.add(Finding {
        level: FindingSeverity::Warning,
        check: CheckKind::Version,
        subject: "the cluster".to_owned(),
        problem: format!(
            "{}, the others {usual}.",
            capitalized(minority.collect::<Vec<_>>().join(", "))
        ),
        next_step: "Finish the upgrade, controllers first; then run `ottla features upgrade`.".to_owned(),
    });
}

/// The release number without its build metadata. A broker's registration lists capabilities in that suffix, as in
/// `0.6.0+dir-epochs`.
fn release(version: &str) -> &str {
    version.split_once('+').map_or(version, |(release, _)| release)
}
