//! The check of a Kafka cluster before its data moves to Ottla.
//!
//! [`observe_source`] and [`observe_target`] do all the I/O, and only read. [`evaluate`] is a pure function from their
//! observations to a [`CheckReport`]. A read that fails becomes a finding, so the check never passes in silence.

mod access;
mod capacity;
mod clients;
mod configs;
mod observation;
mod observe;
mod report;
#[cfg(test)]
mod tests;
mod topics;

use std::num::NonZeroU64;

pub use capacity::CopyEstimate;
pub use configs::STANDARD_AUTHORIZERS;
pub use observation::{SourceObservation, TargetObservation};
pub use observe::{observe_source, observe_target};
pub use report::{CheckFinding, CheckReport, CheckVerdict, FindingLevel};

use report::FindingCollector;

/// Decides what stands in the way of a move. `copy_rate` is the assumed throughput in bytes per second.
pub fn evaluate(
    source: &SourceObservation,
    target: Option<&TargetObservation>,
    copy_rate: NonZeroU64,
) -> CheckReport {
    let mut findings = FindingCollector::default();
    topics::check(source, target, &mut findings);
    configs::check(source, target, &mut findings);
    clients::check(source, target, &mut findings);
    access::check(source, target, &mut findings);
    let estimate = capacity::check(source, target, copy_rate, &mut findings);
    CheckReport {
        cluster_id: source.metadata.cluster_id.clone(),
        brokers: source.metadata.brokers.len(),
        topics: source.metadata.topics.len(),
        partitions: source.partitions().count(),
        estimate,
        findings: findings.into_sorted(),
    }
}
