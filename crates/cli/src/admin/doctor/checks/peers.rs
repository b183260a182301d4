//! Checks the connections between nodes: inter-broker listeners and the controller quorum.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::BrokerId;
use protocol::grpc::v1::{NodeProcess, PeerDiagnosis, PeerFailure, PeerStep};

use super::names::{NodeRole, brokers, capitalized, listed};
use super::resources::disk_problem;
use crate::admin::doctor::observation::CollectedClusterDiagnostics;
use crate::admin::doctor::report::{CheckKind, DoctorReport, Finding, FindingSeverity};

/// The name under which `ottla doctor` reports findings about the controller quorum as a whole.
pub(super) const QUORUM: &str = "the quorum";

/// The time without a response after which a voter counts as silent. It gets several heartbeats per second.
pub(in crate::admin::doctor) const SILENT_AFTER: Duration = Duration::from_secs(3);

pub(super) fn validate(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) {
    let absent = quorum(cluster, report);
    voters_out_of_sync(cluster, &absent, report);
    let mut failures = BTreeMap::<_, Vec<BrokerId>>::new();
    for (from, diagnosis) in cluster.diagnosed() {
        let of_brokers = diagnosis
            .brokers
            .iter()
            .map(|peer| (NodeRole::Broker(BrokerId(peer.node_id)), peer));
        let of_controllers = diagnosis
            .controllers
            .iter()
            .map(|peer| (NodeRole::Controller(BrokerId(peer.node_id)), peer));
        for (to, peer) in of_brokers.chain(of_controllers) {
            let Some(failure) = connection_failure(peer) else {
                continue;
            };
            let is_down = match to {
                NodeRole::Broker(id) => cluster.is_down(id),
                NodeRole::Controller(id) => absent.contains(&id),
            };
            // That a node is down is reported elsewhere. A bad name or certificate may be the reason.
            if !is_down || failure.step() != PeerStep::Connect {
                failures
                    .entry((to, &peer.address, failure.step(), &failure.reason))
                    .or_default()
                    .push(from);
            }
        }
    }
    for ((to, address, step, reason), from) in failures {
        let (check, next_step) = advice_for(step, to);
        report.add(Finding {
            level: FindingSeverity::Critical,
            check,
            subject: format!("{to} at {address}"),
            problem: format!(
                "{} cannot reach {to} at {address}: {reason}.",
                capitalized(brokers(&from))
            ),
            next_step,
        });
    }
}

/// A node that responds with a disk problem was reached.
fn connection_failure(peer: &PeerDiagnosis) -> Option<&PeerFailure> {
    peer.failure
        .as_ref()
        .filter(|failure| disk_problem(failure).is_none())
}

fn advice_for(step: PeerStep, to: NodeRole) -> (CheckKind, String) {
    let setting = match to {
        NodeRole::Broker(_) => format!("the internal listener in listeners and advertised.listeners on {to}"),
        NodeRole::Controller(_) => {
            "controller.quorum.voters or controller.quorum.bootstrap.servers".to_owned()
        }
    };
    match step {
        PeerStep::Connect => (
            CheckKind::InternalPort,
            format!("Check {setting}, and the firewall between the nodes."),
        ),
        PeerStep::Dns => (
            CheckKind::Dns,
            format!("Check that the nodes' name servers respond and know the name, or correct {setting}."),
        ),
        PeerStep::Tls => (
            CheckKind::Tls,
            "Give both nodes a valid certificate of the cluster's CA that names their host.".to_owned(),
        ),
    }
}

/// Reports the controllers that no broker reaches, and returns them.
fn quorum(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) -> BTreeSet<BrokerId> {
    let voters = voters(cluster);
    let mut absent = BTreeMap::new();
    for (&id, voter) in &voters {
        let node = NodeRole::Controller(id);
        if let Some(failure) = connection_failure(voter) {
            absent.insert(id, format!("{node} ({}: {})", voter.address, failure.reason));
        }
    }
    if !absent.is_empty() {
        let (all, responding) = (voters.len(), voters.len() - absent.len());
        let needed = all / 2 + 1;
        let verb = if responding == 1 { "answers" } else { "answer" };
        report.add(Finding {
            level: if responding < needed {
                FindingSeverity::Critical
            } else {
                FindingSeverity::Warning
            },
            check: CheckKind::Quorum,
            subject: QUORUM.to_owned(),
            problem: format!("{responding} of {all} controllers {verb}, {needed} needed."),
            next_step: format!(
                "Start or reconnect {}. If a controller's machine is lost, set up a new one with `ottla init FOLDER --replace \
                 old-host=new-host`. If its replacement is already running, run `ottla quorum replace ID ADDRESS`.",
                listed(absent.values())
            ),
        });
    }
    absent.into_keys().collect()
}

/// Reports the voters that are silent or lag, except the `absent` ones, which are reported already.
fn voters_out_of_sync(
    cluster: &CollectedClusterDiagnostics,
    absent: &BTreeSet<BrokerId>,
    report: &mut DoctorReport,
) {
    let Some(quorum) = cluster.active_quorum() else {
        return;
    };
    let probed = voters(cluster);
    for voter in &quorum.voters {
        let (id, address) = (BrokerId(voter.node_id), &voter.address);
        if voter.node_id == quorum.leader_id || absent.contains(&id) {
            continue;
        }
        // While metadata changes, a healthy voter is often behind the current log end, but not an earlier one.
        let lags = voter.lag > 0
            && cluster
                .earlier_log_end
                .is_none_or(|end| voter.log_end_offset < end);
        let silence = voter.last_seen_ago_ms.and_then(|ms| u64::try_from(ms).ok());
        let (problem, next_step) = if silence.is_none_or(|ms| Duration::from_millis(ms) >= SILENT_AFTER) {
            let running = if probed.contains_key(&id) {
                "is running, but "
            } else {
                ""
            };
            (
                format!(
                    "Controller {id} {running}does not follow the active controller, so it does not count towards \
                     the majority."
                ),
                format!(
                    "If it has a new disk, run `ottla quorum replace {id} {address}`. Otherwise read its log, and \
                     check the connections between the controllers."
                ),
            )
        } else if lags {
            (
                format!(
                    "Controller {id} lags behind the active controller: its metadata log ends at offset {}, with a lag \
                     of {}.",
                    voter.log_end_offset, voter.lag
                ),
                "Wait until `ottla quorum status` shows no lag. If the lag stays, check the controller's disk and \
                 its log."
                    .to_owned(),
            )
        } else {
            continue;
        };
        report.add(Finding {
            level: FindingSeverity::Warning,
            check: CheckKind::Quorum,
            subject: NodeRole::Controller(id).to_string(),
            problem,
            next_step,
        });
    }
}

/// Lists the voters as unchecked if no active controller described them.
pub(super) fn undescribed_quorum(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) {
    // The likely cause is then in the report already, and rules out a "healthy" verdict.
    let is_explained = cluster.health.is_err() || report.findings.iter().any(|found| found.subject == QUORUM);
    if cluster.active_quorum().is_none() && !is_explained {
        match &cluster.quorum {
            Ok(_) => report.skip(QUORUM, "no controller is active"),
            Err(error) => report.skip(QUORUM, error),
        }
    }
}

/// The process of each node that responded. A node with both roles counts as a broker.
pub(super) fn processes(
    cluster: &CollectedClusterDiagnostics,
) -> impl Iterator<Item = (NodeRole, &NodeProcess)> {
    let brokers = cluster
        .diagnosed()
        .map(|(id, diagnosis)| (NodeRole::Broker(id), &diagnosis.process));
    let controllers = voters(cluster)
        .into_iter()
        .map(|(id, voter)| (NodeRole::of(cluster, id), &voter.process));
    let controllers = controllers.filter(|(node, _)| matches!(node, NodeRole::Controller(_)));
    brokers
        .chain(controllers)
        .filter_map(|(node, process)| Some((node, process.as_ref()?)))
}

/// Each controller's status, preferably from a broker that reached it.
pub(super) fn voters(cluster: &CollectedClusterDiagnostics) -> BTreeMap<BrokerId, &PeerDiagnosis> {
    let mut voters = BTreeMap::new();
    let tried = cluster
        .diagnosed()
        .flat_map(|(_, diagnosis)| &diagnosis.controllers);
    for voter in tried.filter(|voter| voter.node_id >= 0) {
        let best = voters.entry(BrokerId(voter.node_id)).or_insert(voter);
        if voter.failure.is_none() {
            *best = voter;
        }
    }
    voters
}
