//! Kafka's listener lists: `NAME://host:port,NAME://host:port`.

use std::collections::BTreeMap;

use anyhow::{Context, bail};
use broker::config::{HostPort, SecurityProtocol};
use metadata::configs::node_keys;
use properties::address::parse_address;

/// One entry of `listeners` or `advertised.listeners`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Listener {
    pub(crate) name: String,
    pub(crate) address: HostPort,
}

/// Parses a listener list such as `listeners`. Fails if a listener name repeats.
pub(crate) fn parse_list(key: &str, text: &str) -> anyhow::Result<Vec<Listener>> {
    let mut listeners: Vec<Listener> = Vec::new();
    for entry in text.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
        let Some((name, address)) = entry.split_once("://") else {
            bail!("{key}: {entry:?} is not of the form NAME://host:port");
        };
        let address = parse_address(address).with_context(|| format!("{key}: {entry:?}"))?;
        let name = name.to_ascii_uppercase();
        if listeners.iter().any(|listener| listener.name == name) {
            bail!("{key}: the listener {name} is named twice");
        }
        listeners.push(Listener { name, address });
    }
    Ok(listeners)
}

/// The security protocol of each listener (`listener.security.protocol.map`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ProtocolMap(BTreeMap<String, SecurityProtocol>);

impl ProtocolMap {
    /// Parses `listener.security.protocol.map`. Entries for listeners that do not exist are ignored, because Kafka's
    /// default map has such entries too.
    pub(crate) fn parse(text: &str) -> anyhow::Result<Self> {
        const KEY: &str = node_keys::LISTENER_SECURITY_PROTOCOL_MAP.name;
        let entries = text.split(',').map(str::trim).filter(|entry| !entry.is_empty());
        let read = entries.map(|entry| {
            let Some((name, protocol)) = entry.split_once(':') else {
                bail!("{KEY}: {entry:?} is not of the form NAME:PROTOCOL");
            };
            let protocol = protocol.trim();
            let known = SecurityProtocol::from_name(protocol).with_context(|| {
                let all = SecurityProtocol::ALL.map(SecurityProtocol::name).join(", ");
                format!("{KEY}: {protocol:?} is not one of {all}")
            })?;
            Ok((name.trim().to_ascii_uppercase(), known))
        });
        let mut protocols = BTreeMap::new();
        for entry in read {
            let (name, protocol) = entry?;
            let earlier = protocols.insert(name.clone(), protocol);
            if earlier.is_some_and(|earlier| earlier != protocol) {
                bail!("{KEY} gives listener {name} two different protocols; remove one of the entries");
            }
        }
        Ok(Self(protocols))
    }

    /// The protocol of the listener with this upper-case name. A listener that is not in the map uses its name as the
    /// protocol, such as SSL, or else `otherwise`.
    pub(crate) fn of(&self, name: &str, otherwise: SecurityProtocol) -> SecurityProtocol {
        self.get(name).unwrap_or(otherwise)
    }

    /// The protocol that the map or the listener's name gives it.
    pub(crate) fn get(&self, name: &str) -> Option<SecurityProtocol> {
        self.0
            .get(name)
            .copied()
            .or_else(|| SecurityProtocol::from_name(name))
    }

    /// The protocol of a client listener.
    pub(crate) fn of_clients(&self, name: &str) -> SecurityProtocol {
        self.of(name, SecurityProtocol::Plaintext)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listener_lists_are_parsed_in_kafka_syntax() {
        let list = parse_list("listeners", "PLAINTEXT://:9092, internal://[::1]:19092").expect("well formed");
        assert_eq!(
            list[0],
            Listener {
                name: "PLAINTEXT".to_owned(),
                address: HostPort::new("", 9092)
            }
        );
        assert_eq!(
            list[1],
            Listener {
                name: "INTERNAL".to_owned(),
                address: HostPort::new("::1", 19092)
            }
        );
    }

    #[test]
    fn a_second_map_entry_cannot_replace_a_protocol() {
        assert!(ProtocolMap::parse("C:SSL,c:SSL").is_ok());
        let error = ProtocolMap::parse("C:SASL_SSL,INTERNAL:SSL,c:PLAINTEXT").unwrap_err();
        assert!(error.to_string().contains("listener C two different"), "{error}");
    }

    #[test]
    fn invalid_listener_lists_are_reported() {
        for bad in ["9092", "A://b", "A://b:x", "A://b:1,A://c:2", "A://b:70000"] {
            let error = parse_list("listeners", bad).expect_err(bad);
            assert!(format!("{error:#}").contains("listeners"), "{error:#}");
        }
    }

    #[test]
    fn the_protocol_comes_from_the_map_or_the_listener_name() {
        let map = ProtocolMap::parse("external:sasl_ssl, SSL:PLAINTEXT,").expect("well formed");
        for (name, protocol) in [
            ("EXTERNAL", SecurityProtocol::SaslSsl),
            ("SSL", SecurityProtocol::Plaintext),
            ("SASL_PLAINTEXT", SecurityProtocol::SaslPlaintext),
            ("OTHER", SecurityProtocol::Plaintext),
        ] {
            assert_eq!(map.of_clients(name), protocol, "{name}");
        }
        assert!(
            ProtocolMap::parse("OTHER:TLS").is_err(),
            "there is no such protocol"
        );
        assert!(ProtocolMap::parse("OTHER").is_err());
    }
}
