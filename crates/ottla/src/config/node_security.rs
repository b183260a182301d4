//! The TLS and SASL settings of the inter-broker and controller listeners.
//!
//! A node needs both listeners' settings, because it connects to the one that it does not have.

use anyhow::{Context, bail, ensure};
use broker::config::SecurityProtocol;
use metadata::configs::node_keys;
use protocol::BrokerId;
use security::jaas::LoginModule;
use security::node::{
    InterNodeSaslCredentials, NodeListenerSettings, NodeSaslMechanism, NodeSecuritySettings,
};
use security::tls::PlaintextToTlsMigrationStage;

use super::inter_broker::{
    CLIENTS_KEY, INTERNAL, NAME_KEY, PROTOCOL_KEY, wanted_protocol, wants_kafka_behaviour,
};
use super::listeners::ProtocolMap;
use super::reader::ConfigReader;
use super::released::{accepted_ssl_listener, has_trust_store};
use super::sasl::node_sasl;
use super::security::listener_tls;

const STEP_KEY: &str = node_keys::OTTLA_INTERNAL_TLS.name;
const BROKER_MECHANISM_KEY: &str = node_keys::SASL_MECHANISM_INTER_BROKER_PROTOCOL.name;
const CONTROLLER_MECHANISM_KEY: &str = node_keys::SASL_MECHANISM_CONTROLLER_PROTOCOL.name;

/// The listener names and other properties of a node that determine how it secures connections to and from other nodes.
pub(super) struct NodeListeners<'a> {
    pub(super) node_id: BrokerId,
    /// The hosts that the node advertises to other nodes.
    pub(super) hosts: Vec<String>,
    /// The name of the inter-broker listener, if the node is a broker.
    pub(super) inter_broker: Option<&'a str>,
    /// Whether the node is a broker whose listeners keep the meaning that they had in the PEM-only builds.
    pub(super) is_released_broker: bool,
    /// The name of the controller listener.
    pub(super) controller: &'a str,
    pub(super) is_controller: bool,
    /// Whether the node is both a broker and the cluster's only controller, and so needs no other node.
    pub(super) is_standalone: bool,
}

/// Reads the security settings of the inter-broker listener and the controller listener. Adds a notice for each setting
/// that is not applied.
pub(super) fn node_security(
    reader: &ConfigReader<'_>,
    protocols: &ProtocolMap,
    node: NodeListeners<'_>,
    notices: &mut Vec<String>,
) -> anyhow::Result<NodeSecuritySettings> {
    let (brokers, controllers) = if let Some(name) = node.inter_broker {
        listeners_of_broker(reader, protocols, &node, name, notices)?
    } else {
        let protocol = protocols.of(node.controller, wanted_protocol(reader));
        let mut controllers = listener(
            reader,
            node.controller,
            protocol,
            CONTROLLER_MECHANISM_KEY,
            (true, false),
        )
        .with_context(|| format!("listener {}", node.controller))?;
        let mut brokers = None;
        if !wants_kafka_behaviour(reader) && accepted_ssl_listener(reader, protocols, node.controller) {
            require_node_certificates(&mut controllers, notices);
            let name = inter_broker_name_of_controller(reader, protocols);
            let sasl = protocols.get(&name).filter(|protocol| protocol.has_sasl());
            brokers = sasl.map(|protocol| ignore_sasl_entry(&controllers, &name, protocol, notices));
        }
        (
            brokers.unwrap_or_else(|| brokers_of_controller(reader, protocols, &controllers)),
            controllers,
        )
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

/// A broker's settings for its inter-broker listener `name`, and for the controller listener.
fn listeners_of_broker(
    reader: &ConfigReader<'_>,
    protocols: &ProtocolMap,
    node: &NodeListeners<'_>,
    name: &str,
    notices: &mut Vec<String>,
) -> anyhow::Result<(NodeListenerSettings, NodeListenerSettings)> {
    let read = |name: &str, protocol, mechanism_key, is_local| {
        listener(
            reader,
            name,
            protocol,
            mechanism_key,
            (is_local, node.is_standalone),
        )
        .with_context(|| format!("listener {name}"))
    };
    let wanted = wanted_protocol(reader);
    let protocol = protocols.of(name, wanted);
    if protocol == SecurityProtocol::Plaintext && wanted != protocol {
        let problem = format!(
            "{PROTOCOL_KEY}={wanted} has no effect, because listener.security.protocol.map makes the inter-broker \
             listener {name} PLAINTEXT. Map {name} to {wanted}, name another listener in {NAME_KEY}, or remove the key",
            wanted = wanted.name()
        );
        ensure!(node.is_released_broker, problem);
        notices.push(problem);
    }
    let mut brokers = read(name, protocol, BROKER_MECHANISM_KEY, true)?;
    let is_released = node.is_released_broker && !protocol.has_sasl();
    let protocol = protocols.of(
        node.controller,
        if node.is_controller { wanted } else { protocol },
    );
    let has_node_certificate = is_released && accepted_ssl_listener(reader, protocols, name);
    if has_node_certificate && !node.is_controller && protocol.has_sasl() {
        require_node_certificates(&mut brokers, notices);
        let controllers = ignore_sasl_entry(&brokers, node.controller, protocol, notices);
        return Ok((brokers, controllers));
    }
    // The PEM-only builds ignored the map's entry for a listener that the node does not have.
    let is_leftover = if protocol.has_sasl() {
        reader.text(CONTROLLER_MECHANISM_KEY).is_none()
    } else {
        !has_trust_store(&reader.of_listener(node.controller))
    };
    let mut controllers = match read(
        node.controller,
        protocol,
        CONTROLLER_MECHANISM_KEY,
        node.is_controller,
    ) {
        // The broker may have only the inter-broker listener's stores.
        Err(_) if !node.is_controller && protocol == SecurityProtocol::Ssl && brokers.tls.is_some() => {
            with_stores_of(&brokers, node.controller)
        }
        Err(error) if !node.is_controller && is_released && is_leftover => {
            notices.push(format!(
                "the entry {}:{} in listener.security.protocol.map has no effect, and this broker connects to controllers \
                 as it does to brokers. Correct the entry, or complete its settings: {error:#}",
                node.controller,
                protocol.name()
            ));
            with_stores_of(&brokers, node.controller)
        }
        controllers => controllers?,
    };
    // In the PEM-only builds, the two listeners of a combined node had the same stores.
    let stores = |listener: &NodeListenerSettings| listener.tls.clone().map(|tls| (tls.keys, tls.trust));
    if has_node_certificate && (!node.is_controller || stores(&brokers) == stores(&controllers)) {
        require_node_certificates(&mut brokers, notices);
        if node.is_controller {
            require_node_certificates(&mut controllers, notices);
        }
    }
    Ok((brokers, controllers))
}

/// Applies the rules of the PEM-only builds to an SSL listener. It served only the holders of node certificates,
/// whatever its own certificate and `ssl.client.auth` were, and always checked the host names of other nodes.
fn require_node_certificates(listener: &mut NodeListenerSettings, notices: &mut Vec<String>) {
    listener.requires_node_certificates = true;
    if let Some(tls) = listener.tls.as_mut().filter(|tls| !tls.verify_host_name) {
        tls.verify_host_name = true;
        notices.push(format!(
            "the empty ssl.endpoint.identification.algorithm has no effect on listener {}, which uses node certificates. \
             Set {CLIENTS_KEY}=true to disable the host check as Kafka does",
            listener.name
        ));
    }
}

/// The settings with which a node that keeps the rules of the PEM-only builds connects to the other role's listener
/// `name`. Those builds used the stores of the node's listener `own` whatever the protocol map said, so a SASL entry may
/// be a leftover. Applying it could replace TLS with an unencrypted login.
fn ignore_sasl_entry(
    own: &NodeListenerSettings,
    name: &str,
    protocol: SecurityProtocol,
    notices: &mut Vec<String>,
) -> NodeListenerSettings {
    notices.push(format!(
        "the protocol {} of listener {name} has no effect, because listener {} uses node certificates: this node \
         connects to all other nodes with that listener's stores. Map {name} to SSL in listener.security.protocol.map, \
         or set {CLIENTS_KEY}=true to use SASL",
        protocol.name(),
        own.name
    ));
    with_stores_of(own, name)
}

/// The name of the brokers' inter-broker listener, according to the configuration of a dedicated controller.
fn inter_broker_name_of_controller(reader: &ConfigReader<'_>, protocols: &ProtocolMap) -> String {
    // As on a broker, INTERNAL takes precedence over the listener that is named after the protocol.
    let keeps_internal = !wants_kafka_behaviour(reader)
        && protocols
            .get(INTERNAL)
            .is_some_and(|protocol| !protocol.has_sasl());
    let by_protocol = reader.text(PROTOCOL_KEY).filter(|_| !keeps_internal);
    let named = reader.text(NAME_KEY).or(by_protocol);
    named.map_or_else(|| INTERNAL.to_owned(), |name| name.trim().to_ascii_uppercase())
}

/// The settings with which a dedicated controller connects to brokers. Kafka's controllers never connect to brokers, so
/// any of these settings may be missing. The controller listener's settings are then used instead.
fn brokers_of_controller(
    reader: &ConfigReader<'_>,
    protocols: &ProtocolMap,
    own: &NodeListenerSettings,
) -> NodeListenerSettings {
    let name = inter_broker_name_of_controller(reader, protocols);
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
        requires_node_certificates: false,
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
    let text = reader
        .of_mechanism(mechanism.name())
        .secret(node_keys::SASL_JAAS_CONFIG.name);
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
            previous_password: option("previous_password").cloned(),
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
            is_released_broker: false,
            controller: "CONTROLLER",
            is_controller: roles != "broker",
            is_standalone: roles == "standalone",
        };
        node_security(
            &reader,
            &ProtocolMap::parse(reader.text(MAP).map_or("", |map| map))?,
            node,
            &mut Vec::new(),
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
