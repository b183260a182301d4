//! The console of each client listener.

use std::sync::Arc;

use axum::Router;
use security::sasl::Mechanism;
use tonic::Status;
use tonic::service::Routes;

use crate::api::console::{About, AuthorizationMode, Console, ConsoleRights, JsonCalls, Login};
use crate::config::{BrokerConfig, ListenerConfig, SecurityProtocol};
use crate::control_plane::identity::NodeIdentity;
use server::http::origin::KnownHosts;

/// The state shared by the consoles of all listeners.
#[derive(Debug)]
pub(super) struct Consoles {
    rights: ConsoleRights,
    names: KnownHosts,
    identity: Arc<NodeIdentity>,
    calls: JsonCalls,
}

impl Consoles {
    pub(super) fn new(config: &BrokerConfig, identity: Arc<NodeIdentity>) -> Self {
        Self {
            rights: ConsoleRights {
                access: config.console.access,
                judged: if config.authorizer.is_some() {
                    AuthorizationMode::ByAcls
                } else {
                    AuthorizationMode::ByNobody
                },
            },
            names: host_names(config),
            identity,
            calls: JsonCalls::new(),
        }
    }

    /// The console of one listener, backed by the services in `grpc`.
    pub(super) fn router(&self, listener: &ListenerConfig, grpc: Routes) -> Router {
        let console = Console {
            grpc,
            rights: self.rights,
            names: self.names.clone(),
            about: About {
                identity: Arc::clone(&self.identity),
                login: login(listener),
            },
            calls: self.calls.clone(),
        };
        console.router()
    }
}

/// The names by which a browser may reach this broker.
pub(super) fn host_names(config: &BrokerConfig) -> KnownHosts {
    let advertised = config.advertised.iter().map(|endpoint| endpoint.host.clone());
    let bound = config.listeners.iter().map(|listener| listener.bind.host.clone());
    KnownHosts::new(
        advertised
            .chain(bound)
            .chain(config.console.hosts.iter().cloned()),
    )
}

/// Routes that return UNAVAILABLE while the log directories are being opened.
pub(super) fn not_yet() -> Routes {
    let opening = || async {
        let why = "this broker is still opening its log directories";
        Status::unavailable(why).into_http::<axum::body::Body>()
    };
    Router::new().fallback(opening).into()
}

fn login(listener: &ListenerConfig) -> Login {
    let passwords = |mechanism: &Mechanism| *mechanism != Mechanism::OAuthBearer;
    match &listener.sasl {
        Some(sasl) if sasl.mechanisms.iter().any(passwords) => Login::Password,
        Some(_) => Login::Token,
        None if listener.security_protocol == SecurityProtocol::Ssl => Login::Certificate,
        None => Login::None,
    }
}
