//! Recognizes the inter-broker and controller listener configurations that Ottla 0.1.0 accepted.
//!
//! That release served only cluster nodes on these listeners, and always required certificates with SSL. In Kafka the
//! same file allows more access, so Kafka's meaning applies only to a file that 0.1.0 rejected, or on request.

use broker::config::SecurityProtocol;

use super::inter_broker::wanted_protocol;
use super::listeners::ProtocolMap;
use super::node::controller_listener_names;
use super::reader::ConfigReader;

/// Whether Ottla 0.1.0 would have accepted this configuration of the SSL listener `name` for traffic between nodes.
/// That release read only unencrypted PEM stores, needed a trust store, and gave both listeners of a combined node the
/// same protocol.
pub(super) fn accepted_ssl_listener(reader: &ConfigReader<'_>, protocols: &ProtocolMap, name: &str) -> bool {
    let is_ssl = |name: &str| protocols.of(name, wanted_protocol(reader)) == SecurityProtocol::Ssl;
    let is_controller = reader
        .list("process.roles")
        .iter()
        .any(|role| role == "controller");
    let own = reader.of_listener(name);
    let is_pem = |key| {
        own.text(key)
            .is_some_and(|kind| kind.trim().eq_ignore_ascii_case("PEM"))
    };
    let is_set = |key| own.text(key).is_some();
    is_ssl(name)
        && (!is_controller || controller_listener_names(reader).iter().any(|name| is_ssl(name)))
        && ["ssl.keystore.type", "ssl.truststore.type"]
            .into_iter()
            .all(is_pem)
        && ["ssl.truststore.location", "ssl.truststore.certificates"]
            .into_iter()
            .any(is_set)
        && ![
            "ssl.key.password",
            "ssl.keystore.password",
            "ssl.truststore.password",
        ]
        .into_iter()
        .any(is_set)
}
