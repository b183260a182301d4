//! The properties files that `ottla setup` writes.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use protocol::BrokerId;
use transport::HostPort;

use super::bundle::Bundle;
use super::properties_text::lines;
use super::{ADMINISTRATOR, CLIENT_PORT, CONTROLLER_PORT, INTERNAL_PORT, addresses};
use crate::commands::certificates::AUTHORITY;

pub(super) const BOOTSTRAP_SERVERS: &str = "controller.quorum.bootstrap.servers";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Controller,
    Broker,
}

impl Role {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Controller => "controller",
            Self::Broker => "broker",
        }
    }

    /// The port for other nodes comes last.
    pub(super) fn listeners(self) -> &'static [(&'static str, u16)] {
        match self {
            Self::Controller => &[("CONTROLLER", CONTROLLER_PORT)],
            Self::Broker => &[("CLIENTS", CLIENT_PORT), ("INTERNAL", INTERNAL_PORT)],
        }
    }
}

/// One of a bundle's nodes.
pub(super) struct BundledNode<'a> {
    pub(super) bundle: &'a Bundle,
    pub(super) role: Role,
    pub(super) id: BrokerId,
    pub(super) key_store: &'a str,
}

impl<'a> BundledNode<'a> {
    /// The controller comes first.
    pub(super) fn all_of(bundle: &'a Bundle) -> Vec<Self> {
        let node = |role, id, key_store| Self {
            bundle,
            role,
            id,
            key_store,
        };
        let controller = bundle.controller_key_store.as_deref();
        let controller = controller.map(|keys| node(Role::Controller, bundle.identity.controller_id(), keys));
        let broker = node(
            Role::Broker,
            bundle.identity.broker_id(),
            bundle.broker_key_store.as_str(),
        );
        controller.into_iter().chain([broker]).collect()
    }

    pub(super) fn file(&self, config_dir: &Path, extension: &str) -> PathBuf {
        config_dir.join(self.role.name()).with_extension(extension)
    }

    pub(super) fn controllers(&self) -> (&'static str, String) {
        let addresses = addresses(&self.bundle.controller_hosts, CONTROLLER_PORT);
        (BOOTSTRAP_SERVERS, addresses.join(","))
    }

    /// The keys that say where the machine is.
    pub(super) fn placement(&self) -> Vec<(&'static str, String)> {
        let host = self.bundle.identity.host.as_str();
        let listeners = |host: &str| {
            let listeners = self.role.listeners().iter();
            let listeners = listeners.map(|&(name, port)| format!("{name}://{}", HostPort::new(host, port)));
            listeners.collect::<Vec<_>>().join(",")
        };
        // Debian resolves a machine's own name to a loopback address, so a name listens on all interfaces.
        let bound = if host.parse::<IpAddr>().is_ok() { host } else { "" };
        vec![
            ("broker.rack", self.bundle.rack.clone()),
            ("listeners", listeners(bound)),
            ("advertised.listeners", listeners(host)),
        ]
    }

    pub(super) fn properties(&self, config_dir: &Path, log_dir: &Path) -> String {
        let path = |path: &Path| path.to_string_lossy().into_owned();
        let fixed = |settings: &[(&'static str, &str)]| -> Vec<_> {
            settings
                .iter()
                .map(|&(key, value)| (key, value.to_owned()))
                .collect()
        };
        let mut settings = vec![
            ("process.roles", self.role.name().to_owned()),
            ("node.id", self.id.to_string()),
            ("log.dirs", path(log_dir)),
            self.controllers(),
        ];
        settings.extend(self.placement());
        settings.extend(fixed(&[
            ("controller.listener.names", "CONTROLLER"),
            ("inter.broker.listener.name", "INTERNAL"),
            (
                "listener.security.protocol.map",
                "CLIENTS:SASL_SSL,INTERNAL:SSL,CONTROLLER:SSL",
            ),
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", &path(&self.file(config_dir, "pem"))),
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.location", &path(&config_dir.join(AUTHORITY))),
            (
                "authorizer.class.name",
                "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            ),
            ("super.users", &format!("User:{ADMINISTRATOR}")),
            ("default.replication.factor", "3"),
        ]));
        settings.extend(fixed(match self.role {
            Role::Controller => &[("controller.quorum.auto.join.enable", "true")],
            Role::Broker => &[("sasl.enabled.mechanisms", "SCRAM-SHA-512")],
        }));
        if self.role == Role::Broker && !self.bundle.names.is_empty() {
            settings.push(("ottla.console.hosts", self.bundle.names.join(",")));
        }
        format!(
            "# Written by `ottla setup`. You may edit this file. Later runs update only {BOOTSTRAP_SERVERS},\n\
             # and the rack and the listeners if the machine's address has changed.\n{}",
            lines(&settings)
        )
    }
}
