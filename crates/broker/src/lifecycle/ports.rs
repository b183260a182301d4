//! The ports that a broker binds first at startup, and the addresses that it advertises for them.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;

use metadata::Endpoint;
use protocol::grpc::v1::Listener;
use tokio::net::TcpListener;
use tracing::warn;
use transport::ServerTls;

use super::StartError;
use super::consoles::{self, Consoles};
use super::startup_ports::EarlyPorts;
use crate::config::advertised_host;
use crate::config::{BrokerConfig, HostPort, ListenerConfig};
use server::listener;
use server::listener::{PeerPolicy, Tls};

/// A port that is bound and not served yet.
pub(super) struct BoundPort {
    pub(super) socket: TcpListener,
    pub(super) address: SocketAddr,
    pub(super) tls: Tls,
}

/// All ports of a broker.
pub(super) struct BoundPorts {
    pub(super) internal: BoundPort,
    /// The peers that the internal port accepts.
    pub(super) audience: PeerPolicy,
    /// The client ports, with their listener names.
    pub(super) clients: Vec<(String, BoundPort)>,
}

impl BoundPort {
    async fn bind(address: &HostPort, tls: Tls) -> Result<Self, StartError> {
        let socket = listener::bind(address).await?;
        let address = socket.local_addr()?;
        Ok(Self { socket, address, tls })
    }
}

impl BoundPorts {
    pub(super) async fn bind(config: &BrokerConfig) -> Result<Self, StartError> {
        let internal = BoundPort::bind(&config.internal_listen, Tls::of_nodes(&config.node_tls)).await?;
        let audience = PeerPolicy::of_nodes(&config.node_tls);
        if audience != PeerPolicy::Members {
            warn_of_exposure(&internal.address);
        }
        let mut clients = Vec::new();
        for listener in &config.listeners {
            let port = BoundPort::bind(&listener.bind, tls(listener)?).await?;
            clients.push((listener.name.clone(), port));
        }
        advertised_host::log_defaults(config);
        Ok(Self {
            internal,
            audience,
            clients,
        })
    }

    /// Serves the ports through `early` until it is dropped.
    pub(super) fn serve_early(
        mut self,
        early: &EarlyPorts,
        config: &BrokerConfig,
    ) -> Result<Self, StartError> {
        let consoles = Consoles::new(config, early.identity());
        let tls = self.internal.tls.clone();
        self.internal.socket = early.serve_internal(self.internal.socket, tls, self.audience)?;
        let mut clients = Vec::new();
        for ((name, port), listener) in self.clients.into_iter().zip(&config.listeners) {
            debug_assert_eq!(
                name, listener.name,
                "ports are bound in the order of the listeners"
            );
            let console = consoles.router(listener, consoles::not_yet());
            let socket =
                early.serve_client(port.socket, port.tls.clone(), console, listener.sasl.is_some())?;
            clients.push((name, BoundPort { socket, ..port }));
        }
        Ok(Self { clients, ..self })
    }

    /// The advertised listeners, with port 0 replaced by the bound port.
    pub(super) fn advertised(&self, endpoints: &[Endpoint]) -> Vec<Listener> {
        let port_of = |name: &str| {
            let port = self.clients.iter().find(|(listener, _)| listener == name);
            port.map_or(0, |(_, port)| port.address.port())
        };
        let listener = |endpoint: &Endpoint| {
            let address = with_port(
                &HostPort::new(endpoint.host.as_str(), endpoint.port),
                port_of(&endpoint.listener),
            );
            Listener {
                name: endpoint.listener.clone(),
                host: address.host,
                port: u32::from(address.port),
                security_protocol: endpoint.security_protocol.clone(),
            }
        };
        endpoints.iter().map(listener).collect()
    }

    /// The client listeners that have TLS, by name.
    pub(super) fn client_tls(&self) -> HashMap<String, Arc<ServerTls>> {
        let with_tls = self.clients.iter().filter_map(|(name, port)| match &port.tls {
            Tls::Always(tls) | Tls::Either(tls) => Some((name.clone(), Arc::clone(tls))),
            Tls::Never => None,
        });
        with_tls.collect()
    }

    /// The advertised address of the internal port.
    pub(super) fn internal_address(&self, advertised: &HostPort) -> String {
        with_port(advertised, self.internal.address.port()).to_string()
    }
}

/// Loads a client listener's TLS keys and certificates.
fn tls(listener: &ListenerConfig) -> Result<Tls, StartError> {
    let Some(settings) = &listener.tls else {
        return Ok(Tls::Never);
    };
    let tls = ServerTls::new(settings.clone()).map_err(|source| StartError::Tls {
        listener: listener.name.clone(),
        source,
    })?;
    Ok(Tls::Always(Arc::new(tls)))
}

fn with_port(address: &HostPort, bound: u16) -> HostPort {
    let port = if address.port == 0 { bound } else { address.port };
    HostPort::new(address.host.as_str(), port)
}

/// Warns if the unauthenticated internal port is reachable from other machines.
fn warn_of_exposure(address: &SocketAddr) {
    if !address.ip().is_loopback() {
        warn!(
            %address,
            "the internal port is unauthenticated and reachable from other machines: keep it behind a firewall, or give the nodes certificates (docs/security.md)"
        );
    }
}
