//! Notes on repairs, and on how recently the replicas were read. "No problems" says nothing about later damage.

use protocol::grpc::v1::BrokerIntegrity;

use super::names::listed;
use crate::admin::doctor::observation::CollectedClusterDiagnostics;
use crate::admin::doctor::report::{CheckKind, DoctorReport, Finding, FindingSeverity};
use crate::admin::units;

/// The age of the last pass from which it is worth mentioning. The shipped alert uses the same.
const OVERDUE_MS: i64 = 14 * 24 * 3_600_000;

pub(super) fn check(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) {
    let brokers = || cluster.health.iter().flat_map(|health| &health.integrity);
    let mut note = |check, problem: String, next_step: &str| {
        report.notes.push(Finding {
            level: FindingSeverity::Note,
            check,
            subject: "the cluster".to_owned(),
            problem,
            next_step: next_step.to_owned(),
        });
    };
    let repaired = brokers().filter(|broker| broker.repairs > 0);
    let repaired =
        listed(repaired.map(|broker| format!("{} on broker {}", broker.repairs, broker.broker_id)));
    if !repaired.is_empty() {
        note(
            CheckKind::Damage,
            format!("Repairs since the brokers started: {repaired}."),
            "The brokers' logs name the damaged files. Replace a disk on which repairs recur.",
        );
    }
    let disabled = brokers().filter(|broker| !broker.scrubber_enabled);
    let disabled = listed(disabled.map(|broker| format!("broker {}", broker.broker_id)));
    if !disabled.is_empty() {
        note(
            CheckKind::Scrubber,
            format!(
                "The scrubber is disabled on {disabled}, so damage is found only when the records are read."
            ),
            "Set `ottla.scrub.bytes.per.second` above 0.",
        );
    }
    let enabled = brokers().filter(|broker| broker.scrubber_enabled);
    if let Some(oldest) = enabled.max_by_key(|broker| broker.last_pass_age_ms.unwrap_or(i64::MAX)) {
        let notes = if oldest.last_pass_age_ms > Some(OVERDUE_MS) {
            &mut report.notes
        } else {
            &mut report.routine_notes
        };
        notes.push(Finding {
            level: FindingSeverity::Note,
            check: CheckKind::Scrubber,
            subject: "the cluster".to_owned(),
            problem: last_pass(oldest),
            next_step: "`ottla partitions verify` reads all replicas now.".to_owned(),
        });
    }
}

fn last_pass(oldest: &BrokerIntegrity) -> String {
    let id = oldest.broker_id;
    match oldest.last_pass_age_ms {
        Some(age_ms) => format!(
            "The least recent scrubber pass ended {} ago, on broker {id}.",
            units::duration(age_ms as f64 / 1000.0)
        ),
        None => format!("The scrubber of broker {id} has not completed a pass yet."),
    }
}
