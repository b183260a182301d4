//! Recognises configurations that the PEM-only builds accepted: those up to commit c0f3848b, which read only unencrypted PEM stores.
//!
//! They served only nodes on the nodes' listeners, and always required node certificates with SSL. The same file means
//! something more open to Kafka, so Kafka's meaning applies only to a file that they rejected, or on request.

use broker::config::{ListenerConfig, SecurityProtocol};
use metadata::configs::node_keys;

use super::inter_broker::{INTERNAL, NAME_KEY, wanted_protocol, wants_kafka_behaviour};
use super::listeners::ProtocolMap;
use super::node::controller_listener_names;
use super::reader::ConfigReader;

/// Whether the PEM-only builds accepted `name` as an SSL listener for nodes. They needed a trust store, and gave both
/// listeners of a combined node the same protocol.
pub(super) fn accepted_ssl_listener(reader: &ConfigReader<'_>, protocols: &ProtocolMap, name: &str) -> bool {
    let is_ssl = |name: &str| protocols.of(name, wanted_protocol(reader)) == SecurityProtocol::Ssl;
    let is_controller = reader
        .list(node_keys::PROCESS_ROLES.name)
        .iter()
        .any(|role| role == "controller");
    let own = reader.of_listener(name);
    is_ssl(name)
        && (!is_controller || controller_listener_names(reader).iter().any(|name| is_ssl(name)))
        && has_trust_store(&own)
        && accepted_stores(&own)
}

/// Whether the broker's listeners keep the meaning that they had in the PEM-only builds. Those needed a client
/// listener besides `inter_broker`, and never chose the latter by its protocol.
pub(super) fn keeps_broker_listeners(
    reader: &ConfigReader<'_>,
    inter_broker: &str,
    listeners: &[ListenerConfig],
) -> bool {
    let accepted = |listener: &ListenerConfig| {
        listener.tls.is_none() || accepted_stores(&reader.of_listener(&listener.name))
    };
    !wants_kafka_behaviour(reader)
        && (inter_broker == INTERNAL || reader.text(NAME_KEY).is_some())
        && listeners.iter().any(|listener| listener.name != inter_broker)
        && listeners.iter().all(accepted)
}

/// Whether the PEM-only builds could read the stores of `reader`'s listener. They read only unencrypted PEM.
pub(super) fn accepted_stores(reader: &ConfigReader<'_>) -> bool {
    let is_plain_pem = |store: &str| {
        let kind = reader.text(&format!("ssl.{store}.type"));
        kind.is_some_and(|kind| kind.trim().eq_ignore_ascii_case("PEM"))
            && reader.text(&format!("ssl.{store}.password")).is_none()
    };
    is_plain_pem("keystore")
        && reader.text(node_keys::SSL_KEY_PASSWORD.name).is_none()
        && (!has_trust_store(reader) || is_plain_pem("truststore"))
}

pub(super) fn has_trust_store(reader: &ConfigReader<'_>) -> bool {
    [
        node_keys::SSL_TRUSTSTORE_LOCATION.name,
        node_keys::SSL_TRUSTSTORE_CERTIFICATES.name,
    ]
    .into_iter()
    .any(|key| reader.text(key).is_some())
}

#[cfg(test)]
mod tests {
    use crate::config::NodeConfig;
    use crate::config::reader::tests::properties;

    const PEM: &str = "ssl.keystore.type=PEM ssl.keystore.location=/k.pem ssl.truststore.type=PEM ssl.truststore.location=/ca.pem";
    const MAP: &str = "listener.security.protocol.map";
    const KAFKA: &str = "ottla.inter.broker.listener.clients=true";
    const CONTROLLER: &str = "process.roles=controller listeners=CONTROLLER://:3";
    const BROKER: &str = "process.roles=broker listeners=PLAINTEXT://:1,INTERNAL://:2";
    const COMBINED: &str =
        "process.roles=broker,controller listeners=PLAINTEXT://:1,INTERNAL://:2,CONTROLLER://:3";

    /// A node with settings that are separated by spaces.
    fn node(settings: &str) -> anyhow::Result<NodeConfig> {
        let all = format!("node.id=1 log.dirs=/data controller.quorum.voters=1@a:3,2@b:3 {settings}");
        let pairs: Vec<_> = all
            .split(' ')
            .filter_map(|setting| setting.split_once('='))
            .collect();
        NodeConfig::from_properties(properties(&pairs))
    }

    /// Whether each of the node's own listeners requires node certificates.
    fn requirements(settings: &str) -> Vec<bool> {
        let security = node(&format!("{PEM} {MAP}=INTERNAL:SSL,CONTROLLER:SSL {settings}"))
            .expect(settings)
            .node_security;
        let own = [security.brokers, security.controllers]
            .into_iter()
            .filter(|listener| listener.is_local);
        own.map(|listener| listener.requires_node_certificates).collect()
    }

    #[test]
    fn pem_listeners_require_node_certificates_whatever_ssl_client_auth_says() {
        for roles in [CONTROLLER, BROKER, COMBINED] {
            for (more, expected) in [
                ("", true),
                ("ssl.client.auth=none", true),
                ("ssl.client.auth=required", true),
                ("ottla.inter.broker.listener.clients=false", true),
                (KAFKA, false),
                ("ssl.keystore.type=JKS", false),
                ("ssl.key.password=secret", false),
            ] {
                let found = requirements(&format!("{roles} {more}"));
                assert!(
                    !found.is_empty() && found.iter().all(|one| *one == expected),
                    "{roles} {more}"
                );
            }
        }
    }

    #[test]
    fn pem_listeners_that_the_pem_only_builds_rejected_follow_kafka() {
        assert_eq!(
            requirements(&format!("{BROKER} listeners=INTERNAL://:2")),
            [false]
        );
        let other_key = format!("{COMBINED} listener.name.controller.ssl.keystore.location=/other.pem");
        assert_eq!(requirements(&other_key), [false, false]);
    }

    #[test]
    fn nodes_keep_checking_host_names() {
        let settings =
            format!("{CONTROLLER} {PEM} {MAP}=CONTROLLER:SSL ssl.endpoint.identification.algorithm=");
        for (more, checks) in [("", true), (KAFKA, false)] {
            let node = node(&format!("{settings} {more}")).expect("valid");
            assert_eq!(
                node.node_security.controllers.tls.expect("TLS").verify_host_name,
                checks
            );
            assert_eq!(node.properties.notices.concat().contains(KAFKA), checks);
        }
    }

    #[test]
    fn leftover_protocols_are_warnings_unless_kafka_s_behaviour_is_wanted() {
        let plain = format!("{MAP}=INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT security.inter.broker.protocol");
        for settings in [
            format!("{COMBINED} {plain}=SASL_SSL"),
            format!("{BROKER} {plain}=SSL"),
            format!("{BROKER} listeners=PLAINTEXT://:1 {plain}=SASL_PLAINTEXT"),
            format!("{BROKER} {MAP}=CONTROLLER:SSL"),
            format!("{BROKER} {MAP}=CONTROLLER:SASL_PLAINTEXT"),
        ] {
            let started = node(&settings).expect(&settings);
            for listener in [started.node_security.brokers, started.node_security.controllers] {
                assert_eq!((listener.tls, listener.login), (None, None), "{settings}");
            }
            assert!(
                started.properties.notices.concat().contains("has no effect"),
                "{settings}"
            );
            node(&format!("{settings} {KAFKA}")).expect_err(&settings);
        }
        let controller = node(&format!("{CONTROLLER} {PEM} {plain}=SSL")).expect("valid");
        assert_eq!(controller.node_security.brokers.tls, None);
    }

    #[test]
    fn a_leftover_sasl_entry_does_not_replace_the_node_certificate() {
        for (roles, own, other, mechanism) in [
            (BROKER, "INTERNAL", "controller", "controller"),
            (CONTROLLER, "CONTROLLER", "internal", "inter.broker"),
        ] {
            let login = format!(
                "listener.name.{other}.plain.sasl.jaas.config=a.PlainLoginModule\trequired\tusername=u\tpassword=p;"
            );
            for protocol in ["SASL_PLAINTEXT", "SASL_SSL"] {
                let settings = format!(
                    "{roles} {PEM} {MAP}={own}:SSL,{}:{protocol} sasl.mechanism.{mechanism}.protocol=PLAIN",
                    other.to_ascii_uppercase()
                );
                for settings in [settings.clone(), format!("{settings} {login}")] {
                    let started = node(&settings).expect(&settings);
                    let (brokers, controllers) =
                        (started.node_security.brokers, started.node_security.controllers);
                    assert!(
                        brokers.tls.is_some() && brokers.tls == controllers.tls,
                        "{settings}"
                    );
                    assert_eq!((brokers.login, controllers.login), (None, None), "{settings}");
                    assert!(started.properties.notices.concat().contains("has no effect"));
                }
                let wanted = node(&format!("{settings} {login} {KAFKA}"))
                    .expect(&settings)
                    .node_security;
                assert!(
                    wanted.brokers.login.or(wanted.controllers.login).is_some(),
                    "{settings}"
                );
            }
        }
    }

    #[test]
    fn incomplete_settings_for_the_controller_listener_are_errors() {
        for more in [
            "SSL ssl.truststore.location=/ca.jks",
            "SASL_PLAINTEXT sasl.mechanism.controller.protocol=PLAIN",
        ] {
            node(&format!("{BROKER} {MAP}=CONTROLLER:{more}")).expect_err(more);
        }
    }
}
