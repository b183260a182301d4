//! Turns an observation into a report. Pure: no socket, no clock.

mod addresses;
mod balance;
mod clocks;
mod health;
mod names;
mod peers;
mod resources;
mod security;
#[cfg(test)]
mod tests;
mod versions;

use super::{observation::Observation, report::Report};
use names::Node;

pub(super) fn judge(seen: &Observation) -> Report {
    let mut report = Report::default();
    addresses::judge(seen, &mut report);
    match &seen.cluster {
        Some(cluster) => {
            peers::judge(cluster, &mut report);
            resources::judge(cluster, &mut report);
            clocks::judge(cluster, &mut report);
            versions::judge(cluster, &mut report);
            security::check(cluster, &mut report);
            // Runs after the other checks, because it omits problems that they report more precisely.
            health::judge(cluster, &mut report);
            balance::check(cluster, &mut report);
            for (id, diagnosis) in &cluster.diagnoses {
                match diagnosis {
                    Err(_) if cluster.is_down(*id) => {
                        report.skip(Node::Broker(*id), "it is fenced and does not answer");
                    }
                    Err(error) => report.skip(Node::Broker(*id), error),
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
