//! Assigns an HTTP connection to the client services or the node services of its port.
//!
//! A connection starts as a client's. Its first authorized call to a node service makes it a node's for good: it then
//! reaches only the node services, counts against no client limit, and stays open while the broker disconnects clients.
//! Nodes need no marker for this.

use std::convert::Infallible;
use std::sync::{Arc, OnceLock};

use axum::Router;
use axum::body::Body;
use axum::extract::ConnectInfo;
use axum::http::{Request, Response, StatusCode, Version, header};
use axum::response::IntoResponse;
use futures::future::Either;
use hyper::body::{Body as _, Incoming};
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use protocol::IncarnationId;
use security::Principal;
use tonic::Status;
use tracing::warn;
use transport::{PeerCertificateIdentity, ProcessSecret};

use super::admission::{ClientAdmissionError, ConnectionAdmission};
use super::peer_policy::InterNodeAccessError;
use super::{Http2Windows, InterNodeServices, ListenerState, Peer, oversized};
use crate::metric_names;

/// The gRPC metadata key with which a broker identifies itself in a call to the admin service.
pub const HELLO_HEADER: &str = "ottla-hello-bin";
/// The gRPC services that clients may call. All of Ottla's other gRPC services are only for cluster nodes.
const PUBLIC_SERVICES: [&str; 3] = ["Admin/", "Login/", "Records/"];

/// The credentials and the method of an authorized call to a node service.
struct NodeCall {
    login: Option<Principal>,
    process: Option<IncarnationId>,
    path: String,
}

/// Routes the HTTP requests of one connection to either the client services or the inter-node services of its listener.
pub(super) struct ConnectionRouter {
    port: Arc<ListenerState>,
    peer: Peer,
    /// The principal from the SASL login that a cluster node performs before HTTP/2 begins, if this connection had one.
    login: Option<Principal>,
    pub(super) admission: Arc<ConnectionAdmission>,
    /// The call that made this a node's connection.
    first_node_call: OnceLock<NodeCall>,
    /// Counts the connection in a metric if a node uses it without TLS.
    plain: OnceLock<PlaintextConnectionGaugeGuard>,
}

impl ConnectionRouter {
    pub(super) fn new(
        port: Arc<ListenerState>,
        peer: Peer,
        login: Option<Principal>,
        admission: Arc<ConnectionAdmission>,
    ) -> Self {
        Self {
            port,
            peer,
            login,
            admission,
            first_node_call: OnceLock::new(),
            plain: OnceLock::new(),
        }
    }

    /// Returns the connection's HTTP/2 flow-control windows. They are fixed before the first request, so every peer
    /// that may be a cluster node gets the larger windows meant for replication.
    pub(super) fn windows(&self) -> Http2Windows {
        let nodes = self.port.services.nodes.as_ref();
        if nodes.is_some_and(|nodes| nodes.policy.check_node(&self.peer, self.login.as_ref()).is_ok()) {
            Http2Windows::NODES
        } else {
            Http2Windows::CLIENTS
        }
    }

    /// Whether this is a cluster node's connection whose caller has since lost its rights.
    pub(super) fn is_revoked(&self) -> bool {
        let both = self.port.services.nodes.as_ref().zip(self.first_node_call.get());
        both.is_some_and(|(nodes, call)| {
            let (policy, login) = (&nodes.policy, call.login.as_ref());
            policy.check_user_exists(login, call.process, &call.path).is_err()
                || policy
                    .check_call(&self.peer, login, call.process, &call.path)
                    .is_err()
        })
    }

    /// Starts one request. Dropping the result cancels it, unless it is a client's change.
    pub(super) fn start(self: Arc<Self>, request: Request<Incoming>) -> impl Future<Output = Response<Body>> {
        let (port, request) = (Arc::clone(&self.port), request.map(Body::new));
        let clients = port
            .services
            .clients
            .as_ref()
            .filter(|_| !self.admission.is_node());
        let is_change =
            clients.is_some_and(|clients| (clients.is_change)(request.method(), request.uri().path()));
        let handle = move |request| async move { self.handle(request).await };
        if is_change {
            Either::Left(
                port.abandoned
                    .protect(request, |request| Box::pin(handle(request))),
            )
        } else {
            Either::Right(handle(request))
        }
    }

    /// Routes one request. Handlers find the peer's address ([`ConnectInfo`]) and [`Principal`] in the request's
    /// extensions.
    async fn handle(&self, mut request: Request<Body>) -> Response<Body> {
        request.extensions_mut().insert(ConnectInfo(self.peer.address));
        request.extensions_mut().insert(self.peer.principal.clone());
        if let Some(mechanism) = security::LoginMechanism::of_connection(&self.peer.principal) {
            request.extensions_mut().insert(mechanism);
        }
        let services = &self.port.services;
        let is_for_nodes = services.nodes.is_some()
            && (self.admission.is_node() || self.login.is_some() || is_node_request(&request));
        let client = self.admission.client(services, &self.peer);
        match (client, &services.nodes) {
            (Ok(clients), _) if !is_for_nodes => {
                self.admission.pace(services).await;
                let (uri, bytes) = (request.uri().clone(), request.body().size_hint().exact());
                let response = self.call(&clients.web, request).await;
                if let Some(reason) = oversized::reason(&response, bytes)
                    && let Some(turn) = self.port.oversized.may_log()
                {
                    let path = format!("{:.300}", uri.path());
                    warn!(peer = %self.peer.address, path, reason, "rejected a request that is too large{turn}");
                }
                response
            }
            (Err(reason), _) if !is_for_nodes && services.clients.is_some() && !is_page(&request) => {
                self.port.log_rejected_client(self.peer.address, &reason);
                rejection(reason, is_grpc(&request))
            }
            (_, Some(nodes)) => self.handle_node_request(nodes, request).await,
            (_, None) => StatusCode::NOT_FOUND.into_response(),
        }
    }

    async fn handle_node_request(
        &self,
        nodes: &InterNodeServices,
        mut request: Request<Body>,
    ) -> Response<Body> {
        // Orchestrators must always be able to probe a node's health.
        if ["/livez", "/readyz"].contains(&request.uri().path()) {
            return self.call(&nodes.web, request).await;
        }
        let (policy, peer) = (&nodes.policy, &self.peer);
        let login = match &self.login {
            Some(login) => Some(login.clone()),
            None => {
                policy
                    .basic_login(peer, request.headers().get(header::AUTHORIZATION))
                    .await
            }
        };
        let process = take_process_secret(&mut request).map(|secret| secret.incarnation());
        let is_metrics = is_page(&request);
        let allowed = if is_metrics {
            policy.authenticate(peer, login.as_ref()).map(drop)
        } else {
            if peer.membership == PeerCertificateIdentity::Plain {
                self.plain.get_or_init(PlaintextConnectionGaugeGuard::new);
            }
            let rights = policy.check_call(peer, login.as_ref(), process, request.uri().path());
            rights.map(|rights| {
                request.extensions_mut().insert(rights);
            })
        };
        let exists = policy.check_user_exists(login.as_ref(), process, request.uri().path());
        if let Err(denial) = allowed.and(exists) {
            if let Some(turn) = self.port.denials.may_log() {
                let path = request.uri().path();
                warn!(peer = %peer.address, path, reason = %denial, "a request to the internal port (inter-broker or controller listener) was denied{turn}");
            }
            return denial.into_response(is_grpc(&request));
        }
        if let Some(login) = &login {
            request.extensions_mut().insert(login.clone());
        }
        if !is_metrics && request.version() == Version::HTTP_2 && is_grpc(&request) {
            let path = request.uri().path();
            policy.note_call(peer, path);
            // An exempt call would keep the connection's later streams from being revoked.
            if !policy.is_exempt(path) {
                self.first_node_call.get_or_init(|| NodeCall {
                    login,
                    process,
                    path: path.to_owned(),
                });
            }
            self.admission.become_node();
        }
        self.call(&nodes.web, request).await
    }

    async fn call(&self, router: &Router, request: Request<Body>) -> Response<Body> {
        let call = TowerToHyperService::new(router.clone()).call(request);
        let response: Result<_, Infallible> = self.peer.membership.scope(call).await;
        response.unwrap_or_else(|never| match never {})
    }
}

/// Removes the caller's secret from the request, because handlers log the `user-agent` as the client id.
fn take_process_secret<B>(request: &mut Request<B>) -> Option<ProcessSecret> {
    let secret = ProcessSecret::from_user_agent(request.headers().get(header::USER_AGENT)?.to_str().ok()?)?;
    request.headers_mut().remove(header::USER_AGENT);
    Some(secret)
}

fn rejection(reason: ClientAdmissionError, is_grpc: bool) -> Response<Body> {
    match reason {
        ClientAdmissionError::Denied(denial) => InterNodeAccessError::into_response(denial, is_grpc),
        reason if is_grpc => Status::unavailable(reason.to_string()).into_http(),
        reason => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")).into_response(),
    }
}

fn is_node_request<B>(request: &Request<B>) -> bool {
    let Some(method) = request.uri().path().strip_prefix("/ottla.v1.") else {
        return false;
    };
    request.headers().contains_key(HELLO_HEADER)
        || !PUBLIC_SERVICES.iter().any(|name| method.starts_with(name))
}

/// Whether the request is for `/livez`, `/readyz` or `/metrics`, which both the client and the node services provide.
fn is_page<B>(request: &Request<B>) -> bool {
    ["/livez", "/readyz", "/metrics"].contains(&request.uri().path())
}

fn is_grpc<B>(request: &Request<B>) -> bool {
    let content_type = request.headers().get(header::CONTENT_TYPE);
    content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
}

/// Counts a node's plaintext connection in a gauge until it is dropped.
#[derive(Debug)]
struct PlaintextConnectionGaugeGuard;

impl PlaintextConnectionGaugeGuard {
    fn new() -> Self {
        metrics::gauge!(metric_names::PLAIN_NODE_CONNECTIONS).increment(1);
        Self
    }
}

impl Drop for PlaintextConnectionGaugeGuard {
    fn drop(&mut self) {
        metrics::gauge!(metric_names::PLAIN_NODE_CONNECTIONS).decrement(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scram_challenge_is_a_client_request() {
        let is_for_nodes = |path| is_node_request(&Request::post(path).body(()).unwrap());
        assert!(!is_for_nodes("/ottla.v1.Login/Challenge"));
        assert!(is_for_nodes("/ottla.v1.Raft/Vote"));
    }
}
