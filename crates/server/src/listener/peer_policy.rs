//! Restricts which peers a port serves.

use std::sync::OnceLock;

use axum::body::Body;
use axum::http::{Response, StatusCode};
use axum::response::IntoResponse;
use tonic::Status;
use transport::{Membership, NodeTls};

use crate::metric_names;

/// The peers that a port serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerPolicy {
    /// Clients. Each request is authorized separately.
    Clients,
    /// Cluster nodes, and anyone else who can reach the port.
    Nodes,
    /// Cluster nodes that present a certificate signed by the cluster's CA.
    Members,
}

impl PeerPolicy {
    /// Returns the policy for a node's internal port.
    pub fn of_nodes(tls: &NodeTls) -> Self {
        if tls.is_required() {
            Self::Members
        } else {
            Self::Nodes
        }
    }
}

/// Applies a port's peer policy to the requests of one connection.
#[derive(Debug)]
pub(super) struct PeerFilter {
    audience: PeerPolicy,
    peer: Membership,
    /// Counts the connection in a metric if a node uses it without TLS.
    plain: OnceLock<PlainConnection>,
}

impl PeerFilter {
    pub(super) fn new(audience: PeerPolicy, peer: Membership) -> Self {
        Self {
            audience,
            peer,
            plain: OnceLock::new(),
        }
    }

    /// Returns the rejection to send if the peer may not request `path`.
    pub(super) fn refuse(&self, path: &str) -> Option<Response<Body>> {
        // Orchestrators must always be able to probe a node's health.
        if self.audience == PeerPolicy::Clients || ["/livez", "/readyz"].contains(&path) {
            return None;
        }
        let is_page = path == "/metrics";
        if self.peer == Membership::Plain && !is_page {
            self.plain.get_or_init(PlainConnection::new);
        }
        match (self.audience, self.peer) {
            (PeerPolicy::Members, Membership::Guest) if is_page => None,
            (PeerPolicy::Members, Membership::Node(_)) | (PeerPolicy::Clients | PeerPolicy::Nodes, _) => None,
            (PeerPolicy::Members, _) if is_page => {
                let answer = "this port shows its metrics to holders of a certificate of the cluster's CA\n";
                Some((StatusCode::UNAUTHORIZED, answer).into_response())
            }
            // Not FAILED_PRECONDITION: a controller that receives that code considers the probed node dead.
            (PeerPolicy::Members, _) => {
                let status = Status::unauthenticated(
                    "this port serves nodes that have shown a certificate of the cluster's CA",
                );
                Some(status.into_http())
            }
        }
    }
}

/// Counts a connection while it lives.
#[derive(Debug)]
struct PlainConnection;

impl PlainConnection {
    fn new() -> Self {
        metrics::gauge!(metric_names::PLAIN_NODE_CONNECTIONS).increment(1);
        Self
    }
}

impl Drop for PlainConnection {
    fn drop(&mut self) {
        metrics::gauge!(metric_names::PLAIN_NODE_CONNECTIONS).decrement(1);
    }
}

#[cfg(test)]
mod tests {
    use protocol::BrokerId;

    use super::*;

    #[test]
    fn members_alone_are_served_where_that_is_asked_for() {
        let node = Membership::Node(BrokerId(1));
        let pages = ["/livez", "/readyz"];
        for (audience, peer, path, served) in [
            (PeerPolicy::Members, node, "/ottla.v1.Raft/Vote", true),
            (PeerPolicy::Members, node, "/metrics", true),
            (PeerPolicy::Members, Membership::Guest, "/metrics", true),
            (
                PeerPolicy::Members,
                Membership::Guest,
                "/ottla.v1.Raft/Vote",
                false,
            ),
            (PeerPolicy::Members, Membership::NoCertificate, "/metrics", false),
            (
                PeerPolicy::Members,
                Membership::Plain,
                "/ottla.v1.Node/Probe",
                false,
            ),
            (PeerPolicy::Nodes, Membership::Plain, "/ottla.v1.Node/Probe", true),
            (
                PeerPolicy::Clients,
                Membership::Plain,
                "/ottla.v1.Admin/ListTopics",
                true,
            ),
        ] {
            let door = PeerFilter::new(audience, peer);
            assert_eq!(
                door.refuse(path).is_none(),
                served,
                "{audience:?} {peer:?} {path}"
            );
            assert!(pages.iter().all(|page| door.refuse(page).is_none()));
        }
    }

    #[test]
    fn a_stranger_is_refused_in_a_way_that_nobody_takes_for_a_dead_node() {
        let door = PeerFilter::new(PeerPolicy::Members, Membership::Plain);
        let answer = door.refuse("/ottla.v1.Node/Probe").expect("refused");
        let code = answer.headers().get("grpc-status").expect("a status");
        assert_eq!(
            code.as_bytes(),
            (tonic::Code::Unauthenticated as i32).to_string().as_bytes()
        );
    }
}
