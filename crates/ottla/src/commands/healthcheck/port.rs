//! Chooses the port for a health check from a node's configuration.

use std::path::Path;

use broker::config::{HostPort, ListenerConfig};
use clap::Parser;
use security::tls::{ClientAuth, TlsSettings};

use crate::commands::server::ServerArgs;
use crate::config::NodeConfig;

/// The node port that a health check connects to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct HealthPort {
    pub(super) address: String,
    /// The listener's settings, if it has TLS.
    pub(super) tls: Option<TlsSettings>,
}

impl HealthPort {
    /// Chooses the node's first client listener that requires no client certificate. If there is none, chooses the
    /// inter-broker or controller listener, which serves health checks without TLS.
    pub(super) fn of(node: &NodeConfig) -> Option<Self> {
        let is_open = |listener: &&ListenerConfig| {
            listener
                .tls
                .as_ref()
                .is_none_or(|tls| tls.client_auth != ClientAuth::Required)
        };
        let (bind, tls) = match &node.broker {
            Some(broker) => match broker.listeners.iter().find(is_open) {
                Some(listener) => (&listener.bind, listener.tls.clone()),
                None => (&broker.internal_listen, None),
            },
            None => (&node.controller.as_ref()?.listen, None),
        };
        let host = match bind.host.as_str() {
            "" | "0.0.0.0" => "127.0.0.1",
            "::" => "::1",
            host => host,
        };
        let address = HostPort::new(host, bind.port).to_string();
        Some(Self { address, tls })
    }

    /// Creates the health check port for `address`. It uses the TLS settings of the node's listener with the same port
    /// number, if there is one.
    pub(super) fn at(address: &str, node: Option<&NodeConfig>) -> Self {
        let port = address.rsplit(':').next().and_then(|port| port.parse().ok());
        let brokers = node.into_iter().filter_map(|node| node.broker.as_ref());
        let listener = brokers
            .flat_map(|broker| &broker.listeners)
            .find(|listener| Some(listener.bind.port) == port);
        Self {
            address: address.to_owned(),
            tls: listener.and_then(|listener| listener.tls.clone()),
        }
    }
}

/// Whether a process's command line is that of a running Ottla node.
pub(super) fn runs_node(cmdline: &str) -> bool {
    let words: Vec<&str> = cmdline.split_terminator('\0').collect();
    let is_node =
        |pair: &[&str]| Path::new(pair[0]).ends_with("ottla") && ["server", "dev"].contains(&pair[1]);
    words.windows(2).any(is_node)
}

/// The arguments of `ottla server` in a process's `cmdline`. An init process such as tini has them after its own.
pub(super) fn server_arguments(cmdline: &str) -> Option<ServerArgs> {
    #[derive(Parser)]
    struct Arguments {
        #[command(flatten)]
        server: ServerArgs,
    }
    let words: Vec<&str> = cmdline.split_terminator('\0').collect();
    let at = words
        .windows(2)
        .position(|pair| Path::new(pair[0]).ends_with("ottla") && pair[1] == "server")?;
    Arguments::try_parse_from(&words[at + 1..])
        .ok()
        .map(|parsed| parsed.server)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn port_of(settings: &str) -> (String, bool) {
        let common = "node.id=1 log.dirs=/data controller.listener.names=CONTROLLER ssl.keystore.location=/k ssl.truststore.location=/t \
            controller.quorum.voters=1@localhost:7";
        let words = common.split_whitespace().chain(settings.split(' '));
        let cmdline: String = words.flat_map(|setting| ["--set\0", setting, "\0"]).collect();
        let server = server_arguments(&format!("tini\0--\0/bin/ottla\0server\0{cmdline}")).expect("a server");
        let port = HealthPort::of(&server.node().unwrap()).unwrap();
        (port.address, port.tls.is_some())
    }

    #[test]
    fn the_port_is_chosen_from_the_listeners() {
        let broker = "process.roles=broker,controller listener.security.protocol.map=INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT \
            inter.broker.listener.name=INTERNAL listeners=SSL://:5,INTERNAL://[::]:6,CONTROLLER://:7";
        assert_eq!(port_of(broker), ("127.0.0.1:5".to_owned(), true));
        assert_eq!(
            port_of(&format!("{broker} ssl.client.auth=required")),
            ("[::1]:6".to_owned(), false)
        );
        assert_eq!(
            port_of("process.roles=controller listeners=CONTROLLER://localhost:7"),
            ("localhost:7".to_owned(), false)
        );
        assert!(server_arguments("/sbin/init\0server\0").is_none());
    }
}
