//! The TLS and SASL settings of the inter-broker and controller listeners.
//!
//! A node needs both listeners' settings, because it connects to the one that it does not have.

use anyhow::{Context, bail, ensure};
use broker::config::SecurityProtocol;
use protocol::BrokerId;
use security::jaas::LoginModule;
use security::node::{
    InterNodeSaslCredentials, NodeListenerSettings, NodeSaslMechanism, NodeSecuritySettings,
};
use security::tls::{ClientAuth, PlaintextToTlsMigrationStage};

use super::inter_broker::{self, INTERNAL, NAME_KEY, PROTOCOL_KEY};
use super::listeners::ProtocolMap;
use super::reader::ConfigReader;
use super::released::accepted_ssl_listener;
use super::sasl::node_sasl;
use super::security::listener_tls;

const STEP_KEY: &str = "ottla.internal.tls";
const BROKER_MECHANISM_KEY: &str = "sasl.mechanism.inter.broker.protocol";
const CONTROLLER_MECHANISM_KEY: &str = "sasl.mechanism.controller.protocol";

/// The listener names and other properties of a node that determine how it secures connections to and from other nodes.
pub(super) struct NodeListeners<'a> {
    pub(super) node_id: BrokerId,
    /// The hosts that the node advertises to other nodes.
    pub(super) hosts: Vec<String>,
    /// The name of the inter-broker listener, if the node is a broker.
    pub(super) inter_broker: Option<&'a str>,
    /// The name of the controller listener.
    pub(super) controller: &'a str,
    pub(super) is_controller: bool,
    /// Whether the node is both a broker and the cluster's only controller, and so needs no other node.
    pub(super) is_standalone: bool,
}

/// Reads the security settings of the inter-broker listener and the controller listener.
pub(super) fn node_security(
    reader: &ConfigReader<'_>,
    protocols: &ProtocolMap,
    node: NodeListeners<'_>,
) -> anyhow::Result<NodeSecuritySettings> {
    let read = |name: &str, protocol, mechanism_key, is_local| {
        let settings = listener(
            reader,
            name,
            protocol,
            mechanism_key,
            (is_local, node.is_standalone),
        );
        settings.with_context(|| format!("listener {name}"))
    };
    let wanted = inter_broker::wanted_protocol(reader);
    let (brokers, controllers) = match node.inter_broker {
        Some(name) => {
            let protocol = inter_broker::protocol(reader, protocols, name)?;
            let brokers = read(name, protocol, BROKER_MECHANISM_KEY, true)?;
            let protocol = protocols.of(
                node.controller,
                if node.is_controller { wanted } else { protocol },
            );
            let controllers = match read(
                node.controller,
                protocol,
                CONTROLLER_MECHANISM_KEY,
                node.is_controller,
            ) {
                // The broker may have only the inter-broker listener's stores.
                Err(_)
                    if !node.is_controller && protocol == SecurityProtocol::Ssl && brokers.tls.is_some() =>
                {
                    with_stores_of(&brokers, node.controller)
                }
                controllers => controllers?,
            };
            (brokers, controllers)
        }
        None => {
            let protocol = protocols.of(node.controller, wanted);
            let mut controllers = read(node.controller, protocol, CONTROLLER_MECHANISM_KEY, true)?;
            if inter_broker::serves_clients(reader)? != Some(true)
                && accepted_ssl_listener(reader, protocols, node.controller)
            {
                keep_requiring_certificates(reader, &mut controllers);
            }
            (
                brokers_of_controller(reader, protocols, &controllers),
                controllers,
            )
        }
    };
    let step = reader.text(STEP_KEY).map(|step| match step.trim() {
        "accept" => PlaintextToTlsMigrationStage::Accept,
        "dial" => PlaintextToTlsMigrationStage::Dial,
        _ => PlaintextToTlsMigrationStage::Require,
    });
    let is_ssl = |listener: &NodeListenerSettings| {
        listener.is_local && listener.tls.is_some() && listener.sasl.is_none()
    };
    ensure!(
        step.is_none() || is_ssl(&brokers) || is_ssl(&controllers),
        "{STEP_KEY} controls the internal listener's migration to TLS: map {} to SSL in listener.security.protocol.map",
        node.inter_broker.unwrap_or(node.controller)
    );
    Ok(NodeSecuritySettings {
        node_id: node.node_id.get(),
        hosts: node.hosts,
        step,
        brokers,
        controllers,
    })
}

/// Keeps the behaviour of Ottla 0.1.0 for a dedicated controller whose own certificate has no node URI: it still asks
/// peers for a certificate, and accepts those that contain a node id.
fn keep_requiring_certificates(reader: &ConfigReader<'_>, listener: &mut NodeListenerSettings) {
    listener.accepts_node_certificates = true;
    let is_unset = reader
        .of_listener(&listener.name)
        .text("ssl.client.auth")
        .is_none();
    if let Some(tls) = listener.tls.as_mut().filter(|_| is_unset) {
        // Health checks need no certificate. The node services reject callers without one.
        tls.client_auth = ClientAuth::Requested;
    }
}

/// The settings with which a dedicated controller connects to brokers. Kafka's controllers never connect to brokers, so
/// any of these settings may be missing. The controller listener's settings are then used instead.
fn brokers_of_controller(
    reader: &ConfigReader<'_>,
    protocols: &ProtocolMap,
    own: &NodeListenerSettings,
) -> NodeListenerSettings {
    let named = reader.text(NAME_KEY).or_else(|| reader.text(PROTOCOL_KEY));
    let name = named.map_or_else(|| INTERNAL.to_owned(), |name| name.trim().to_ascii_uppercase());
    let mut brokers = with_stores_of(own, &name);
    let Some(protocol) = protocols.get(&name) else {
        return brokers;
    };
    let reader = reader.of_listener(&name);
    brokers.tls = listener_tls(&reader, protocol).unwrap_or(brokers.tls);
    // Without stores, the password of a SASL_SSL listener would be sent unencrypted.
    if protocol.has_sasl() && (brokers.tls.is_some() || !protocol.has_tls()) {
        brokers.login = login(&reader, &name, BROKER_MECHANISM_KEY, false).ok();
    }
    brokers
}

/// Builds the settings for outgoing connections to the listener `name`, using the key store and trust store of this
/// node's listener `own`.
fn with_stores_of(own: &NodeListenerSettings, name: &str) -> NodeListenerSettings {
    NodeListenerSettings {
        name: name.to_owned(),
        tls: own.tls.clone(),
        ..NodeListenerSettings::default()
    }
}

fn listener(
    reader: &ConfigReader<'_>,
    name: &str,
    protocol: SecurityProtocol,
    mechanism_key: &str,
    (is_local, is_standalone): (bool, bool),
) -> anyhow::Result<NodeListenerSettings> {
    let reader = reader.of_listener(name);
    let has_sasl = protocol.has_sasl();
    Ok(NodeListenerSettings {
        name: name.to_owned(),
        is_local,
        tls: listener_tls(&reader, protocol)?,
        login: has_sasl
            .then(|| login(&reader, name, mechanism_key, is_standalone))
            .transpose()?,
        sasl: (has_sasl && is_local).then(|| node_sasl(&reader)).transpose()?,
        accepts_node_certificates: false,
    })
}

/// Reads the SASL mechanism and credentials with which this node connects to the listener that `reader` is for.
fn login(
    reader: &ConfigReader<'_>,
    listener: &str,
    mechanism_key: &str,
    is_standalone: bool,
) -> anyhow::Result<InterNodeSaslCredentials> {
    let name = reader.or_default(mechanism_key)?;
    let Some(mechanism) = NodeSaslMechanism::from_name(name.trim()) else {
        if is_standalone {
            return Ok(InterNodeSaslCredentials::generate());
        }
        let all = NodeSaslMechanism::ALL.map(NodeSaslMechanism::name).join(", ");
        bail!(
            "{mechanism_key}={name}: nodes cannot log in to each other with this mechanism; set it to one of {all}"
        );
    };
    let key = format!("listener.name.{listener}.{}.sasl.jaas.config", mechanism.name()).to_ascii_lowercase();
    let text = reader.of_mechanism(mechanism.name()).secret("sasl.jaas.config");
    let module = text
        .map(|text| LoginModule::parse(text.expose()))
        .transpose()
        .context(key.clone())?;
    let option = |name| {
        module
            .as_ref()?
            .option(name)
            .filter(|value| !value.expose().is_empty())
    };
    match option("username").zip(option("password")) {
        Some((user, password)) => Ok(InterNodeSaslCredentials {
            mechanism,
            user: user.expose().to_owned(),
            password: password.clone(),
            is_generated: false,
        }),
        None if is_standalone => Ok(InterNodeSaslCredentials::generate()),
        None => bail!(
            "{key} must have the options username and password, with which this node logs in to other nodes \
             ({mechanism_key}={name})"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::reader::tests::properties;

    const MAP: &str = "listener.security.protocol.map";
    const LOGIN: &str = "a.ScramLoginModule required username=\"node\" password=\"MARKER\";";

    fn read(roles: &str, settings: &[(&str, &str)]) -> anyhow::Result<NodeSecuritySettings> {
        let properties = properties(settings);
        let reader = ConfigReader::new(&properties);
        let node = NodeListeners {
            node_id: BrokerId(1),
            hosts: Vec::new(),
            inter_broker: (roles != "controller").then_some(INTERNAL),
            controller: "CONTROLLER",
            is_controller: roles != "broker",
            is_standalone: roles == "standalone",
        };
        node_security(
            &reader,
            &ProtocolMap::parse(reader.text(MAP).map_or("", |map| map))?,
            node,
        )
    }

    #[test]
    fn each_listener_has_its_own_protocol_and_login() {
        let settings = [
            (MAP, "INTERNAL:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT"),
            (CONTROLLER_MECHANISM_KEY, "SCRAM-SHA-512"),
            ("listener.name.controller.scram-sha-512.sasl.jaas.config", LOGIN),
        ];
        for roles in ["broker", "controller", "both"] {
            let NodeSecuritySettings {
                brokers, controllers, ..
            } = read(roles, &settings).expect("valid");
            assert_eq!((brokers.login, brokers.sasl), (None, None), "{roles}");
            assert_eq!(controllers.login.expect("a login").user, "node");
            assert_eq!(controllers.sasl.is_some(), roles != "broker");
        }
    }

    #[test]
    fn a_node_with_one_role_connects_to_the_other_with_its_own_stores() {
        for (roles, own) in [("broker", "internal"), ("controller", "controller")] {
            let keys =
                ["keystore", "truststore"].map(|store| format!("listener.name.{own}.ssl.{store}.location"));
            for map in [format!("{own}:SSL"), "INTERNAL:SSL,CONTROLLER:SSL".to_owned()] {
                let types = [("ssl.keystore.type", "PEM"), ("ssl.truststore.type", "PEM")];
                let settings = [
                    (MAP, &*map),
                    (&keys[0], "/k.pem"),
                    (&keys[1], "/ca.pem"),
                    types[0],
                    types[1],
                ];
                let node = read(roles, &settings).expect("valid");
                assert!(
                    node.brokers.tls.is_some() && node.brokers.tls == node.controllers.tls,
                    "{roles} {map}"
                );
            }
        }
    }

    #[test]
    fn a_missing_login_is_an_error_unless_the_node_is_standalone() {
        let map = (MAP, "INTERNAL:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT");
        let plain = (BROKER_MECHANISM_KEY, "PLAIN");
        let key = "listener.name.internal.plain.sasl.jaas.config";
        for (settings, needle) in [
            (vec![map], "sasl.mechanism.inter.broker.protocol=GSSAPI"),
            (vec![map, plain], key),
            (
                vec![
                    map,
                    plain,
                    (key, "a.PlainLoginModule required password=\"MARKER\";"),
                ],
                "username",
            ),
        ] {
            let error = format!("{:#}", read("both", &settings).expect_err(needle));
            assert!(error.contains(needle) && !error.contains("MARKER"), "{error}");
            let alone = read("standalone", &settings).expect("valid");
            assert!(alone.brokers.login.expect("a login").is_generated);
            assert_eq!(read("controller", &settings).expect("valid").brokers.login, None);
        }
    }

    #[test]
    fn a_controller_with_pem_stores_requests_certificates_by_default() {
        let stores = [
            (MAP, "CONTROLLER:SSL"),
            ("ssl.keystore.type", "PEM"),
            ("ssl.truststore.type", "PEM"),
            ("ssl.keystore.location", "/k.pem"),
            ("ssl.truststore.location", "/ca.pem"),
        ];
        for (more, expected) in [
            (("node.id", "1"), (ClientAuth::Requested, true)),
            (("ssl.client.auth", "required"), (ClientAuth::Required, true)),
            (("ssl.client.auth", "none"), (ClientAuth::None, true)),
            (("ssl.keystore.type", "JKS"), (ClientAuth::None, false)),
            (
                ("ottla.inter.broker.listener.clients", "true"),
                (ClientAuth::None, false),
            ),
        ] {
            let own = read("controller", &[&stores[..], &[more]].concat())
                .expect("valid")
                .controllers;
            assert_eq!(
                (own.tls.expect("TLS").client_auth, own.accepts_node_certificates),
                expected,
                "{more:?}"
            );
        }
    }

    #[test]
    fn a_controller_without_stores_has_no_login_for_a_sasl_ssl_listener() {
        for (map, has_login) in [("INTERNAL:SASL_SSL", false), ("INTERNAL:SASL_PLAINTEXT", true)] {
            let settings = [
                (MAP, map),
                (BROKER_MECHANISM_KEY, "SCRAM-SHA-512"),
                ("listener.name.internal.scram-sha-512.sasl.jaas.config", LOGIN),
            ];
            assert_eq!(
                read("controller", &settings)
                    .expect("valid")
                    .brokers
                    .login
                    .is_some(),
                has_login
            );
        }
    }
}
