//! Selects a broker's inter-broker listener, and decides whether it also serves clients.
//!
//! In Kafka the inter-broker listener is a client listener like any other. The PEM-only builds served only nodes there,
//! or on a loopback port if none was named. By default, a configuration that they accepted keeps its port for nodes, and
//! that port gains only clients that had as much access before.

use std::net::IpAddr;

use anyhow::{Context, bail, ensure};
use broker::config::{
    HostPort, InterBrokerListenerClientAccess, InterBrokerListenerServingClients, ListenerConfig,
    SecurityProtocol,
};
use metadata::configs::node_keys;
use security::tls::ClientAuth;

use super::listeners::{Listener, ProtocolMap, parse_list};
use super::reader::ConfigReader;
use super::released::accepted_ssl_listener;
use super::security::client_listener;

/// The default name of the inter-broker listener.
pub(super) const INTERNAL: &str = "INTERNAL";
pub(super) const NAME_KEY: &str = node_keys::INTER_BROKER_LISTENER_NAME.name;
pub(super) const PROTOCOL_KEY: &str = node_keys::SECURITY_INTER_BROKER_PROTOCOL.name;
pub(super) const CLIENTS_KEY: &str = node_keys::OTTLA_INTER_BROKER_LISTENER_CLIENTS.name;
/// The distance from a broker's client port to its internal port, if no configured listener serves inter-node traffic.
const INTERNAL_PORT_DISTANCE: u16 = 10_000;

/// A broker's listeners, by purpose.
pub(super) struct BrokerListeners {
    /// The listeners that serve clients. A listener that also serves other nodes comes last.
    pub(super) clients: Vec<ListenerConfig>,
    /// The listener that serves connections from other nodes.
    pub(super) inter_broker: Listener,
    /// The client access settings of the inter-broker listener, if it also serves clients and is therefore listed in
    /// `clients`.
    pub(super) shared: Option<InterBrokerListenerServingClients>,
}

/// `security.inter.broker.protocol`.
pub(super) fn wanted_protocol(reader: &ConfigReader<'_>) -> SecurityProtocol {
    let named = reader.text(PROTOCOL_KEY);
    named
        .and_then(|name| SecurityProtocol::from_name(name.trim()))
        .unwrap_or(SecurityProtocol::Plaintext)
}

/// `ottla.inter.broker.listener.clients`, or `None` for `auto`.
fn serves_clients(reader: &ConfigReader<'_>) -> Option<bool> {
    let value = reader.text(CLIENTS_KEY)?.trim();
    (!value.eq_ignore_ascii_case("auto")).then(|| value.eq_ignore_ascii_case("true"))
}

/// Whether Kafka's meaning applies even to a configuration that the PEM-only builds accepted.
pub(super) fn wants_kafka_behaviour(reader: &ConfigReader<'_>) -> bool {
    serves_clients(reader) == Some(true)
}

/// Splits the `listeners` of a broker, which exclude the controller listener, into client listeners and the
/// inter-broker listener.
pub(super) fn sort_listeners(
    reader: &ConfigReader<'_>,
    protocols: &ProtocolMap,
    mut listeners: Vec<Listener>,
) -> anyhow::Result<BrokerListeners> {
    let Some(first) = listeners.first().cloned() else {
        bail!("listeners has no client listener, such as PLAINTEXT://:9092");
    };
    let serves_clients = serves_clients(reader);
    let is_wanted = serves_clients == Some(true);
    let build = |listeners: &[Listener]| -> anyhow::Result<Vec<ListenerConfig>> {
        let build = |listener: &Listener| {
            client_listener(reader, listener.clone(), protocols.of_clients(&listener.name))
        };
        listeners.iter().map(build).collect()
    };
    let position = |name: &str| listeners.iter().position(|listener| listener.name == name);
    let wanted = wanted_protocol(reader);
    let by_protocol = position(wanted.name()).filter(|_| serves_clients != Some(false));
    let (at, is_client_listener) = match (reader.text(NAME_KEY), by_protocol, position(INTERNAL)) {
        (Some(name), ..) => {
            let name = name.trim().to_ascii_uppercase();
            let at = position(&name).with_context(|| format!("{NAME_KEY}={name} is not among listeners"))?;
            (at, false)
        }
        // If INTERNAL is not mapped, it would become a PLAINTEXT client listener.
        (None, Some(at), Some(_))
            if wanted.has_sasl()
                && protocols
                    .get(INTERNAL)
                    .is_some_and(|own| is_wanted || own.has_sasl()) =>
        {
            (at, true)
        }
        (None, _, Some(at)) => (at, false),
        (None, Some(at), None) if is_wanted || replaces_loopback(reader, protocols, &build(&listeners)?) => {
            (at, true)
        }
        (None, ..) => {
            return Ok(BrokerListeners {
                clients: build(&listeners)?,
                inter_broker: Listener {
                    name: INTERNAL.to_owned(),
                    address: HostPort::new("127.0.0.1", loopback_port(reader, &first.address)?),
                },
                shared: None,
            });
        }
    };
    let inter_broker = listeners.remove(at);
    let mut clients = build(&listeners)?;
    ensure!(
        serves_clients != Some(false) || !clients.is_empty(),
        "listeners has no client listener, such as PLAINTEXT://:9092: add one, or remove {CLIENTS_KEY}=false"
    );
    let protocol = protocols.of(&inter_broker.name, wanted);
    let is_needed = is_client_listener || clients.is_empty();
    let bypasses_logins = protocol == SecurityProtocol::Plaintext && clients.iter().any(authenticates);
    if serves_clients == Some(false) || (bypasses_logins && !is_needed && !is_wanted) {
        return Ok(BrokerListeners {
            clients,
            inter_broker,
            shared: None,
        });
    }
    let listener = client_listener(reader, inter_broker.clone(), protocol)?;
    let has_client_auth = reader
        .of_listener(&listener.name)
        .text(node_keys::SSL_CLIENT_AUTH.name)
        .is_some();
    let with_node_certificates = if is_needed || (is_wanted && has_client_auth) {
        InterBrokerListenerClientAccess::AsConfigured
    } else if is_wanted || clients.iter().any(|other| trusts_alike(other, &listener)) {
        InterBrokerListenerClientAccess::CertificateRequired
    } else {
        InterBrokerListenerClientAccess::Rejected
    };
    clients.push(listener);
    Ok(BrokerListeners {
        clients,
        inter_broker,
        shared: Some(InterBrokerListenerServingClients {
            with_node_certificates,
        }),
    })
}

fn authenticates(listener: &ListenerConfig) -> bool {
    let asks_for_certificates = listener
        .tls
        .as_ref()
        .is_some_and(|tls| tls.client_auth != ClientAuth::None);
    listener.sasl.is_some() || asks_for_certificates
}

/// Whether the client listener `other` already accepts the same client certificates as the inter-broker `listener`, on
/// the same interface and as the same principals. Opening `listener` to clients then grants no new access. A listener
/// without authentication does not count: only the network protects it, and a monitoring system may be allowed to reach
/// `listener` alone.
fn trusts_alike(other: &ListenerConfig, listener: &ListenerConfig) -> bool {
    let both = other.tls.as_ref().zip(listener.tls.as_ref());
    other.sasl.is_none()
        && authenticates(other)
        && (is_wildcard(&other.bind) || other.bind.host == listener.bind.host)
        && both.is_some_and(|(other, own)| {
            other.trust == own.trust && other.principal_rules == own.principal_rules
        })
}

fn is_wildcard(address: &HostPort) -> bool {
    address.host.is_empty() || address.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified())
}

/// The loopback port for inter-node traffic, used if no configured listener serves that traffic. `first` is the address
/// of the first client listener.
fn loopback_port(reader: &ConfigReader<'_>, first: &HostPort) -> anyhow::Result<u16> {
    let (client, listeners) = (
        first.port,
        parse_list(
            node_keys::LISTENERS.name,
            &reader.or_default(node_keys::LISTENERS.name)?,
        )?,
    );
    let is_free = |port: &u16| {
        !listeners.iter().any(|Listener { address, .. }| {
            address.port == *port
                && (is_wildcard(address) || matches!(address.host.as_str(), "127.0.0.1" | "localhost"))
        })
    };
    client.checked_add(INTERNAL_PORT_DISTANCE).filter(is_free).with_context(|| {
        format!(
            "no internal port is available for the default inter-broker listener, which uses 127.0.0.1 and the \
             client port {client} plus {INTERNAL_PORT_DISTANCE}: set {NAME_KEY} to the listener for traffic between \
             nodes"
        )
    })
}

/// Whether inter-broker traffic uses Kafka's default, the listener named after `security.inter.broker.protocol`,
/// instead of an extra listener on a loopback port. `listeners` must not be empty.
fn replaces_loopback(
    reader: &ConfigReader<'_>,
    protocols: &ProtocolMap,
    listeners: &[ListenerConfig],
) -> bool {
    let wanted = wanted_protocol(reader);
    match protocols.of(INTERNAL, wanted) {
        SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => return wanted.has_sasl(),
        SecurityProtocol::Ssl => {
            let configures_loopback = protocols.get(INTERNAL).is_some()
                || reader.text(node_keys::OTTLA_INTERNAL_TLS.name).is_some()
                || reader
                    .values()
                    .keys()
                    .any(|key| key.starts_with("listener.name.internal."));
            return !configures_loopback && !accepted_ssl_listener(reader, protocols, INTERNAL);
        }
        SecurityProtocol::Plaintext => {}
    }
    // The one exception is an open cluster without room for the loopback port, where the PEM-only builds did not start.
    let is_open =
        reader.text(node_keys::AUTHORIZER_CLASS_NAME.name).is_none() && !listeners.iter().any(authenticates);
    is_open && loopback_port(reader, &listeners[0].bind).is_err()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::reader::tests::properties;

    const TLS: &str = "ssl.keystore.type=PEM ssl.keystore.location=/k.pem ssl.truststore.type=PEM ssl.truststore.location=/ca.pem";

    /// Describes the inter-broker port and the clients that it admits, for space-separated settings.
    fn sorted(settings: &str) -> anyhow::Result<(u16, Option<InterBrokerListenerClientAccess>)> {
        let settings: Vec<_> = settings
            .split(' ')
            .filter_map(|setting| setting.split_once('='))
            .collect();
        let properties = properties(&[&settings[..], &[("sasl.enabled.mechanisms", "PLAIN")]].concat());
        let reader = ConfigReader::new(&properties);
        let protocols = ProtocolMap::parse(
            reader
                .text("listener.security.protocol.map")
                .map_or("", |map| map),
        )?;
        let listeners = parse_list("listeners", &reader.or_default("listeners")?)?;
        let sorted = sort_listeners(&reader, &protocols, listeners)?;
        let is_last = sorted
            .clients
            .last()
            .is_some_and(|last| last.name == sorted.inter_broker.name);
        assert_eq!(is_last, sorted.shared.is_some());
        Ok((
            sorted.inter_broker.address.port,
            sorted.shared.map(|shared| shared.with_node_certificates),
        ))
    }

    #[test]
    fn sharing_the_listener_does_not_bypass_authentication_on_another() {
        use InterBrokerListenerClientAccess::{AsConfigured, CertificateRequired, Rejected};
        let own_ca = "listener.name.internal.ssl.truststore.location=/nodes.pem";
        for (client, internal, more, expected) in [
            ("PLAINTEXT", "PLAINTEXT", "", Some(Rejected)),
            (
                "PLAINTEXT",
                "PLAINTEXT",
                "ottla.inter.broker.listener.clients=false",
                None,
            ),
            ("SASL_PLAINTEXT", "PLAINTEXT", "", None),
            ("SSL", "PLAINTEXT", "ssl.client.auth=required", None),
            (
                "SASL_SSL",
                "PLAINTEXT",
                "ottla.inter.broker.listener.clients=true",
                Some(CertificateRequired),
            ),
            ("PLAINTEXT", "SSL", "", Some(Rejected)),
            ("PLAINTEXT", "SSL", "ssl.client.auth=none", Some(Rejected)),
            (
                "PLAINTEXT",
                "SSL",
                "ottla.inter.broker.listener.clients=true",
                Some(CertificateRequired),
            ),
            (
                "PLAINTEXT",
                "SSL",
                "ssl.client.auth=none ottla.inter.broker.listener.clients=true",
                Some(AsConfigured),
            ),
            ("SASL_SSL", "SSL", "", Some(Rejected)),
            (
                "SSL",
                "SSL",
                "ssl.client.auth=required",
                Some(CertificateRequired),
            ),
            (
                "SSL",
                "SSL",
                &format!("ssl.client.auth=required {own_ca}"),
                Some(Rejected),
            ),
        ] {
            let settings = format!(
                "listeners=INTERNAL://:1,OUT://:2 listener.security.protocol.map=OUT:{client},INTERNAL:{internal} {TLS} {more}"
            );
            assert_eq!(
                sorted(&settings).expect("valid"),
                (1, expected),
                "{client} {internal} {more}"
            );
        }
    }

    #[test]
    fn the_listener_named_after_the_protocol_serves_nodes_unless_that_exposes_them() {
        let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        let ssl = format!("listeners=SSL://:1 security.inter.broker.protocol=SSL {TLS}");
        for (settings, port) in [
            ("listeners=PLAINTEXT://:1", 10_001),
            ("listeners=PLAINTEXT://:1 inter.broker.listener.name=PLAINTEXT", 1),
            (
                "listeners=PLAINTEXT://:1 ottla.inter.broker.listener.clients=true",
                1,
            ),
            ("listeners=PLAINTEXT://:60000", 60_000),
            (&format!("listeners=PLAINTEXT://:1 {authorizer}"), 10_001),
            ("listeners=PLAINTEXT://:1,SASL_PLAINTEXT://:2", 10_001),
            (
                "listeners=PLAINTEXT://:1,SASL_PLAINTEXT://:2 security.inter.broker.protocol=SASL_PLAINTEXT",
                2,
            ),
            (&format!("{ssl} ottla.inter.broker.listener.clients=true"), 1),
            (&ssl.replace("=PEM", "=JKS"), 1),
            (&format!("{ssl} ssl.key.password=secret"), 1),
            (
                &format!(
                    "{ssl} process.roles=broker,controller listener.security.protocol.map=CONTROLLER:PLAINTEXT"
                ),
                1,
            ),
            (
                "listeners=PLAINTEXT://:1,OTHER://:10001 listener.security.protocol.map=OTHER:PLAINTEXT",
                1,
            ),
            (&format!("{ssl} ottla.internal.tls=require"), 10_001),
        ] {
            let expected =
                (!(10_000..20_000).contains(&port)).then_some(InterBrokerListenerClientAccess::AsConfigured);
            assert_eq!(sorted(settings).expect("valid"), (port, expected), "{settings}");
        }
        let closed = "listeners=INTERNAL://:1 ottla.inter.broker.listener.clients=false";
        assert!(
            sorted(closed)
                .unwrap_err()
                .to_string()
                .contains("no client listener")
        );
    }

    #[test]
    fn a_first_release_configuration_keeps_its_inter_broker_port_closed_to_clients() {
        let map = "listener.security.protocol.map";
        let ssl = format!("listeners=SSL://:1 {PROTOCOL_KEY}=SSL");
        let sasl = format!("{PROTOCOL_KEY}=SASL_PLAINTEXT {map}=INTERNAL:SSL");
        let inline = "ssl.keystore.location= ssl.keystore.key=K ssl.keystore.certificate.chain=C listener.name.ssl.ssl.keystore.key=L";
        for (settings, port) in [
            (
                "listeners=PLAINTEXT://127.0.0.2:1,SASL_PLAINTEXT://127.0.0.2:10001".to_owned(),
                10_001,
            ),
            (format!("listeners=SASL_PLAINTEXT://:1,INTERNAL://:2 {sasl}"), 2),
            (format!("listeners=SASL_PLAINTEXT://:1 {sasl}"), 10_001),
            (ssl.clone(), 10_001),
            (format!("{ssl} {inline}"), 10_001),
            (
                format!("{ssl} listener.name.ssl.ssl.truststore.location=/clients.pem"),
                10_001,
            ),
            (
                format!("listeners=PLAINTEXT://127.0.0.1:1,INTERNAL://:2 {map}=INTERNAL:SSL"),
                2,
            ),
            (
                format!(
                    "listeners=SSL://127.0.0.1:1,INTERNAL://:2 {map}=INTERNAL:SSL ssl.client.auth=required"
                ),
                2,
            ),
        ] {
            let (found, clients) = sorted(&format!("{TLS} {settings}")).expect(&settings);
            assert_eq!(found, port, "{settings}");
            assert!(
                matches!(clients, None | Some(InterBrokerListenerClientAccess::Rejected)),
                "{settings}"
            );
        }
    }

    #[test]
    fn a_protected_broker_fails_instead_of_opening_a_port() {
        for (settings, needle) in [
            (
                "listeners=PLAINTEXT://:1,SASL_PLAINTEXT://:10001",
                "no internal port",
            ),
            (
                "listeners=PLAINTEXT://:1,SASL_PLAINTEXT://127.0.0.1:10001",
                "no internal port",
            ),
            (
                "listeners=PLAINTEXT://:60000 authorizer.class.name=kafka.security.authorizer.AclAuthorizer",
                "no internal port",
            ),
        ] {
            let error = sorted(settings).expect_err(settings).to_string();
            assert!(error.contains(needle) && error.contains(NAME_KEY), "{error}");
        }
    }
}
