//! Selects a broker's inter-broker listener, and decides whether it also serves clients.
//!
//! In Kafka the inter-broker listener is a client listener like any other. Earlier releases of Ottla served only nodes
//! there, or on a loopback port if none was named. By default, a configuration that worked then gains no way around the
//! authentication of its client listeners.

use std::net::IpAddr;

use anyhow::{Context, bail, ensure};
use broker::config::{
    CertifiedClients, ControllerVoter, HostPort, ListenerConfig, SecurityProtocol, SharedListener,
};
use protocol::BrokerId;
use security::tls::ClientAuth;

use super::listeners::{Listener, ProtocolMap};
use super::reader::ConfigReader;
use super::security::client_listener;

/// The default name of the inter-broker listener.
pub(super) const INTERNAL: &str = "INTERNAL";
pub(super) const NAME_KEY: &str = "inter.broker.listener.name";
pub(super) const PROTOCOL_KEY: &str = "security.inter.broker.protocol";
const CLIENTS_KEY: &str = "ottla.inter.broker.listener.clients";
/// The offset of a broker's internal port from its client port if no listener serves nodes.
const INTERNAL_PORT_DISTANCE: u16 = 10_000;

/// A broker's listeners, by purpose.
pub(super) struct BrokerListeners {
    /// The listeners that serve clients. A shared one is last.
    pub(super) clients: Vec<ListenerConfig>,
    /// The listener that serves nodes.
    pub(super) inter_broker: Listener,
    /// Set if `inter_broker` is also among `clients`.
    pub(super) shared: Option<SharedListener>,
}

/// The protocol of the inter-broker listener with this name.
pub(super) fn protocol(
    reader: &ConfigReader<'_>,
    protocols: &ProtocolMap,
    name: &str,
) -> anyhow::Result<SecurityProtocol> {
    let wanted = wanted_protocol(reader);
    let protocol = protocols.of(name, wanted);
    ensure!(
        protocol != SecurityProtocol::Plaintext || wanted == SecurityProtocol::Plaintext,
        "{PROTOCOL_KEY}={wanted} would have no effect, because listener.security.protocol.map makes the inter-broker \
         listener {name} PLAINTEXT. Map {name} to {wanted}, or remove the key",
        wanted = wanted.name()
    );
    Ok(protocol)
}

/// `security.inter.broker.protocol`.
pub(super) fn wanted_protocol(reader: &ConfigReader<'_>) -> SecurityProtocol {
    let named = reader.text(PROTOCOL_KEY);
    named
        .and_then(|name| SecurityProtocol::from_name(name.trim()))
        .unwrap_or(SecurityProtocol::Plaintext)
}

/// Sorts the `listeners` of broker `node_id`, which exclude the controller's.
pub(super) fn sort_listeners(
    reader: &ConfigReader<'_>,
    (node_id, controllers): (BrokerId, &[ControllerVoter]),
    protocols: &ProtocolMap,
    mut listeners: Vec<Listener>,
) -> anyhow::Result<BrokerListeners> {
    let Some(first) = listeners.first().cloned() else {
        bail!("listeners has no client listener, such as PLAINTEXT://:9092");
    };
    let serves_clients = match reader.or_default(CLIENTS_KEY)?.trim() {
        "auto" => None,
        other => Some(other == "true"),
    };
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
        (None, Some(at), _) if wanted.has_sasl() => (at, true),
        (None, _, Some(at)) => (at, false),
        (None, Some(at), None)
            if serves_clients == Some(true)
                || loopback_port(reader, &first).is_err()
                || replaces_loopback(reader, (node_id, controllers), &build(&listeners)?) =>
        {
            (at, true)
        }
        (None, ..) => {
            return Ok(BrokerListeners {
                clients: build(&listeners)?,
                inter_broker: Listener {
                    name: INTERNAL.to_owned(),
                    address: HostPort::new("127.0.0.1", loopback_port(reader, &first)?),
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
    let protocol = protocol(reader, protocols, &inter_broker.name)?;
    let is_needed = is_client_listener || clients.is_empty();
    let is_wanted = serves_clients == Some(true);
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
        .text("ssl.client.auth")
        .is_some();
    let with_node_certificates = if is_needed || (is_wanted && has_client_auth) {
        CertifiedClients::AsConfigured
    } else if is_wanted
        || !clients.iter().any(authenticates)
        || clients.iter().any(|other| trusts_alike(other, &listener))
    {
        CertifiedClients::CertificateRequired
    } else {
        CertifiedClients::Rejected
    };
    clients.push(listener);
    Ok(BrokerListeners {
        clients,
        inter_broker,
        shared: Some(SharedListener {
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

/// Whether `other` already admits the certificates that `listener` would, as the same principals.
fn trusts_alike(other: &ListenerConfig, listener: &ListenerConfig) -> bool {
    let both = other.tls.as_ref().zip(listener.tls.as_ref());
    other.sasl.is_none()
        && authenticates(other)
        && both.is_some_and(|(other, own)| {
            other.trust == own.trust && other.principal_rules == own.principal_rules
        })
}

/// The port for nodes if no listener serves them.
fn loopback_port(reader: &ConfigReader<'_>, first: &Listener) -> anyhow::Result<u16> {
    let client = first.address.port;
    let is_free = |port: &u16| {
        !reader
            .list("listeners")
            .iter()
            .any(|other| other.ends_with(&format!(":{port}")))
    };
    client.checked_add(INTERNAL_PORT_DISTANCE).filter(is_free).with_context(|| {
        format!("port {client} leaves no room for an internal port {INTERNAL_PORT_DISTANCE} above it: name one with {NAME_KEY}")
    })
}

/// Whether Kafka's default, the listener named after the protocol, is used instead of a loopback port.
fn replaces_loopback(
    reader: &ConfigReader<'_>,
    (node_id, controllers): (BrokerId, &[ControllerVoter]),
    listeners: &[ListenerConfig],
) -> bool {
    let has_keys = |prefix: &str| reader.values().keys().any(|key| key.starts_with(prefix));
    let mut map = reader.list("listener.security.protocol.map").into_iter();
    let configures_loopback = has_keys("listener.name.internal.")
        || reader.text("ottla.internal.tls").is_some()
        || map.any(|entry| entry.to_ascii_uppercase().starts_with("INTERNAL:"));
    if configures_loopback {
        return false;
    }
    if wanted_protocol(reader) == SecurityProtocol::Ssl {
        // With two key stores, the general one is the loopback port's node certificate.
        return !(has_keys("ssl.keystore.location") && has_keys("listener.name.ssl.ssl.keystore."));
    }
    // Other machines cannot reach a loopback port, and an open cluster already lets every client do everything.
    let is_remote = |controller: &ControllerVoter| {
        let host = controller.address.host.as_str();
        let is_loopback = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        controller.id != node_id && !is_loopback
    };
    let is_open = reader.text("authorizer.class.name").is_none() && !listeners.iter().any(authenticates);
    is_open && controllers.iter().any(is_remote)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::listeners::parse_list;
    use crate::config::reader::tests::properties;

    const TLS: &str = "ssl.keystore.type=PEM ssl.keystore.location=/k.pem ssl.truststore.type=PEM ssl.truststore.location=/ca.pem";

    /// The port for nodes and its clients, for settings that are separated by spaces.
    fn sorted(controller: &str, settings: &str) -> anyhow::Result<(u16, Option<CertifiedClients>)> {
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
        let controllers = [ControllerVoter {
            id: BrokerId(101),
            address: HostPort::new(controller, 9093),
        }];
        let listeners = parse_list("listeners", &reader.or_default("listeners")?)?;
        let sorted = sort_listeners(&reader, (BrokerId(1), &controllers), &protocols, listeners)?;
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
    fn sharing_opens_no_way_around_another_listeners_authentication() {
        use CertifiedClients::{AsConfigured, CertificateRequired, Rejected};
        let own_ca = "listener.name.internal.ssl.truststore.location=/nodes.pem";
        for (client, internal, more, expected) in [
            ("PLAINTEXT", "PLAINTEXT", "", Some(CertificateRequired)),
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
            ("PLAINTEXT", "SSL", "", Some(CertificateRequired)),
            (
                "PLAINTEXT",
                "SSL",
                "ssl.client.auth=none",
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
                sorted("localhost", &settings).expect("valid"),
                (1, expected),
                "{client} {internal} {more}"
            );
        }
    }

    #[test]
    fn the_listener_named_after_the_protocol_serves_nodes_unless_that_exposes_them() {
        let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        let ssl = format!("listeners=SSL://:1 security.inter.broker.protocol=SSL {TLS}");
        for (controller, settings, port) in [
            ("localhost", "listeners=PLAINTEXT://:1", 10_001),
            (
                "localhost",
                "listeners=PLAINTEXT://:1 inter.broker.listener.name=PLAINTEXT",
                1,
            ),
            (
                "localhost",
                "listeners=PLAINTEXT://:1 ottla.inter.broker.listener.clients=true",
                1,
            ),
            ("localhost", "listeners=PLAINTEXT://:60000", 60_000),
            ("far", "listeners=PLAINTEXT://:1", 1),
            ("far", &format!("listeners=PLAINTEXT://:1 {authorizer}"), 10_001),
            ("far", "listeners=PLAINTEXT://:1,SASL_PLAINTEXT://:2", 10_001),
            (
                "localhost",
                "listeners=PLAINTEXT://:1,SASL_PLAINTEXT://:2 security.inter.broker.protocol=SASL_PLAINTEXT",
                2,
            ),
            ("localhost", &ssl, 1),
            ("localhost", &format!("{ssl} ottla.internal.tls=require"), 10_001),
        ] {
            let expected = (!(10_000..20_000).contains(&port)).then_some(CertifiedClients::AsConfigured);
            assert_eq!(
                sorted(controller, settings).expect("valid"),
                (port, expected),
                "{settings}"
            );
        }
        let closed = "listeners=INTERNAL://:1 ottla.inter.broker.listener.clients=false";
        assert!(
            sorted("far", closed)
                .unwrap_err()
                .to_string()
                .contains("no client listener")
        );
    }
}
