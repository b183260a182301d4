//! Compares the clocks of the nodes and of this machine with the median of the nodes' clocks.

use std::collections::BTreeMap;

use protocol::BrokerId;

use super::names::NodeRole;
use crate::admin::doctor::observation::{ClockOffset, CollectedClusterDiagnostics, ProbeOutcome};
use crate::admin::doctor::report::{CheckKind, DoctorReport, Finding, FindingSeverity};
use crate::admin::units;

/// The clock skew above which `ottla doctor` reports a finding. A broker logs a warning at the same threshold.
const TOLERANCE_MS: u64 = 5_000;

pub(super) fn validate(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) {
    let clocks = against_this_machine(cluster);
    let Some(median) = median(clocks.values().copied().collect()) else {
        return;
    };
    let nodes = clocks
        .into_iter()
        .map(|(id, clock)| (NodeRole::of(cluster, id).to_string(), clock));
    for (subject, clock) in nodes.chain([("this machine".to_owned(), ClockOffset::default())]) {
        let apart_ms = clock.ahead_ms.abs_diff(median.ahead_ms);
        // Do not mistake a slow response for clock skew.
        let error_ms = clock.error_ms.saturating_add(median.error_ms).unsigned_abs();
        if apart_ms > TOLERANCE_MS + error_ms {
            let direction = if clock.ahead_ms > median.ahead_ms {
                "ahead of"
            } else {
                "behind"
            };
            let skew = units::duration(apart_ms as f64 / 1000.0);
            report.add(Finding {
                level: FindingSeverity::Warning,
                check: CheckKind::Clock,
                problem: format!("The clock of {subject} is {skew} {direction} the cluster's."),
                next_step: "Synchronize the clocks (NTP): record timestamps and certificate validation depend on them."
                    .to_owned(),
                subject,
            });
        }
    }
}

/// Each node's clock offset from this machine. Brokers that this machine reached were measured directly, and the other
/// nodes through those brokers.
fn against_this_machine(cluster: &CollectedClusterDiagnostics) -> BTreeMap<BrokerId, ClockOffset> {
    let mut direct = BTreeMap::new();
    for contact in cluster.advertised.values().flatten().chain([&cluster.entry]) {
        if let ProbeOutcome::Responded(listener, clock) = &contact.outcome
            && contact.cluster_mismatch(&cluster.entry).is_none()
        {
            direct.insert(BrokerId(listener.broker_id), *clock);
        }
    }
    let mut clocks = direct.clone();
    for (id, diagnosis) in cluster.diagnosed() {
        let Some(own) = direct.get(&id) else { continue };
        let peers = diagnosis.brokers.iter().chain(&diagnosis.controllers);
        for peer in peers.filter(|peer| peer.process.is_some()) {
            clocks
                .entry(BrokerId(peer.node_id))
                .or_insert_with(|| ClockOffset {
                    ahead_ms: own.ahead_ms.saturating_add(peer.clock_ahead_ms),
                    error_ms: own.error_ms.saturating_add(peer.clock_error_ms),
                });
        }
    }
    clocks
}

/// The median. With an even count, it is the middle value closer to this machine's clock.
fn median(mut clocks: Vec<ClockOffset>) -> Option<ClockOffset> {
    clocks.sort_by_key(|clock| clock.ahead_ms);
    let middle = &clocks[clocks.len().checked_sub(1)? / 2..=clocks.len() / 2];
    middle
        .iter()
        .copied()
        .min_by_key(|clock| clock.ahead_ms.unsigned_abs())
}
