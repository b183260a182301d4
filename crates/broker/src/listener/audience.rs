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
pub enum Audience {
    /// Clients. Each request is authorized separately.
    Clients,
    /// Cluster nodes, and anyone else who can reach the port.
    Nodes,
    /// Cluster nodes that present a certificate signed by the cluster's CA.
    Members,
}

impl Audience {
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
pub(super) struct Doorkeeper {
    audience: Audience,
    peer: Membership,
    /// Counts the connection in a metric if a node uses it without TLS.
    plain: OnceLock<PlainConnection>,
}

impl Doorkeeper {
    pub(super) fn new(audience: Audience, peer: Membership) -> Self {
        Self {
            audience,
            peer,
            plain: OnceLock::new(),
        }
    }

    /// Returns the rejection to send if the peer may not request `path`.
    pub(super) fn refuse(&self, path: &str) -> Option<Response<Body>> {
        // Orchestrators must always be able to probe a node's health.
        if self.audience == Audience::Clients || ["/livez", "/readyz"].contains(&path) {
            return None;
        }
        let is_page = path == "/metrics";
        if self.peer == Membership::Plain && !is_page {
            self.plain.get_or_init(PlainConnection::new);
        }
        match (self.audience, self.peer) {
            (Audience::Members, Membership::Guest) if is_page => None,
            (Audience::Members, Membership::Node(_)) | (Audience::Clients | Audience::Nodes, _) => None,
            (Audience::Members, _) if is_page => {
                let answer = "this port shows its metrics to holders of a certificate of the cluster's CA\n";
                Some((StatusCode::UNAUTHORIZED, answer).into_response())
            }
            // Not FAILED_PRECONDITION: a controller that receives that code considers the probed node dead.
            (Audience::Members, _) => {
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
            (Audience::Members, node, "/ottla.v1.Raft/Vote", true),
            (Audience::Members, node, "/metrics", true),
            (Audience::Members, Membership::Guest, "/metrics", true),
            (Audience::Members, Membership::Guest, "/ottla.v1.Raft/Vote", false),
            (Audience::Members, Membership::NoCertificate, "/metrics", false),
            (
                Audience::Members,
                Membership::Plain,
                "/ottla.v1.Node/Probe",
                false,
            ),
            (Audience::Nodes, Membership::Plain, "/ottla.v1.Node/Probe", true),
            (
                Audience::Clients,
                Membership::Plain,
                "/ottla.v1.Admin/ListTopics",
                true,
            ),
        ] {
            let door = Doorkeeper::new(audience, peer);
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
        let door = Doorkeeper::new(Audience::Members, Membership::Plain);
        let answer = door.refuse("/ottla.v1.Node/Probe").expect("refused");
        let code = answer.headers().get("grpc-status").expect("a status");
        assert_eq!(
            code.as_bytes(),
            (tonic::Code::Unauthenticated as i32).to_string().as_bytes()
        );
    }
}
