//! Checks the connections between nodes: internal ports and the controller quorum.

use std::collections::{BTreeMap, BTreeSet};

use protocol::BrokerId;
use protocol::grpc::v1::{PeerDiagnosis, PeerStep};

use super::names::{Node, brokers, capitalized, listed};
use crate::admin::doctor::observation::Cluster;
use crate::admin::doctor::report::{Check, Finding, Level, Report};

/// The subject of a finding about the majority of the controllers.
pub(super) const QUORUM: &str = "the quorum";

pub(super) fn judge(cluster: &Cluster, report: &mut Report) {
    let absent = quorum(cluster, report);
    let mut failures = BTreeMap::<_, Vec<BrokerId>>::new();
    for (from, diagnosis) in cluster.diagnosed() {
        let of_brokers = diagnosis
            .brokers
            .iter()
            .map(|peer| (Node::Broker(BrokerId(peer.node_id)), peer));
        let of_controllers = diagnosis
            .controllers
            .iter()
            .map(|peer| (Node::Controller(BrokerId(peer.node_id)), peer));
        for (to, peer) in of_brokers.chain(of_controllers) {
            let Some(failure) = &peer.failure else { continue };
            let is_down = match to {
                Node::Broker(id) => cluster.is_down(id),
                Node::Controller(id) => absent.contains(&id),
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
        let (check, next_step) = remedy(step, to);
        report.add(Finding {
            level: Level::Critical,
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

fn remedy(step: PeerStep, to: Node) -> (Check, String) {
    let setting = match to {
        Node::Broker(_) => format!("the internal listener in listeners and advertised.listeners on {to}"),
        Node::Controller(_) => "controller.quorum.voters or controller.quorum.bootstrap.servers".to_owned(),
    };
    match step {
        PeerStep::Connect => (
            Check::InternalPort,
            format!("Check {setting}, and the firewall between the nodes."),
        ),
        PeerStep::Dns => (
            Check::Dns,
            format!("Add the name to the DNS that the nodes use, or correct {setting}."),
        ),
        PeerStep::Tls => (
            Check::Tls,
            "Give both nodes a valid certificate of the cluster's CA that names their host.".to_owned(),
        ),
    }
}

/// Reports the controllers that no broker reaches, and returns them.
fn quorum(cluster: &Cluster, report: &mut Report) -> BTreeSet<BrokerId> {
    let voters = voters(cluster);
    let mut absent = BTreeMap::new();
    for (&id, voter) in &voters {
        let node = Node::Controller(id);
        if let Some(failure) = &voter.failure {
            absent.insert(id, format!("{node} ({}: {})", voter.address, failure.reason));
        } else if voter.process.is_none() {
            report.skip(node, "the node is of an earlier release");
        }
    }
    if !absent.is_empty() {
        let (all, answering) = (voters.len(), voters.len() - absent.len());
        let needed = all / 2 + 1;
        let verb = if answering == 1 { "answers" } else { "answer" };
        report.add(Finding {
            level: if answering < needed {
                Level::Critical
            } else {
                Level::Warning
            },
            check: Check::Quorum,
            subject: QUORUM.to_owned(),
            problem: format!("{answering} of {all} controllers {verb}, {needed} needed."),
            next_step: format!("Start or reconnect {}.", listed(absent.values())),
        });
    }
    absent.into_keys().collect()
}

/// Each controller's status, preferably from a broker that reached it.
pub(super) fn voters(cluster: &Cluster) -> BTreeMap<BrokerId, &PeerDiagnosis> {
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
