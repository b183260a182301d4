//! Turns the data that `ottla doctor` collected from a cluster into a report. The checks use no network and no clock.

mod addresses;
mod audit;
mod authorizers;
mod balance;
mod client_state;
mod clocks;
mod group_lag;
mod health;
mod identities;
mod identity_provider;
mod names;
mod panics;
mod peers;
mod rejected_files;
mod resources;
mod restart;
mod scrubber;
mod security;
mod share_groups;
mod slow_followers;
#[cfg(test)]
mod tests;
mod versions;

use super::{observation::CollectedDiagnostics, report::DoctorReport};
use names::NodeRole;
pub(super) use peers::SILENT_AFTER;
pub(super) use restart::validate_restart;

pub(super) fn validate(seen: &CollectedDiagnostics) -> DoctorReport {
    let mut report = DoctorReport::default();
    panics::check(seen, &mut report);
    addresses::validate(seen, &mut report);
    match &seen.cluster {
        Some(cluster) => {
            peers::validate(cluster, &mut report);
            resources::validate(cluster, &mut report);
            rejected_files::check(cluster, &mut report);
            identities::check(cluster, &mut report);
            slow_followers::check(cluster, &mut report);
            client_state::check(cluster, &mut report);
            clocks::validate(cluster, &mut report);
            versions::validate(cluster, &mut report);
            security::check(cluster, &mut report);
            authorizers::check(cluster, &mut report);
            identity_provider::check(cluster, &mut report);
            // Runs after the other checks, because it omits problems that they report more precisely.
            health::validate(cluster, &mut report);
            peers::undescribed_quorum(cluster, &mut report);
            balance::check(cluster, &mut report);
            scrubber::check(cluster, &mut report);
            audit::check(cluster, &mut report);
            share_groups::check(cluster, &mut report);
            group_lag::check(cluster, &mut report);
            for (id, diagnosis) in &cluster.diagnoses {
                match diagnosis {
                    Err(_) if cluster.is_down(*id) => {
                        report.skip(NodeRole::Broker(*id), "the broker is fenced and does not respond");
                    }
                    Err(error) => report.skip(NodeRole::Broker(*id), error),
                    Ok(_) => {}
                }
            }
        }
        None => report.skip("the cluster", "no bootstrap server can be used"),
    }
    report
        .findings
        .sort_by_key(|finding| (finding.level, finding.check));
    report
}
