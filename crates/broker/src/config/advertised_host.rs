//! Reports the host that a listener advertises when the configuration names none.

use metadata::Endpoint;
use tracing::{info, warn};

use crate::config::BrokerConfig;

/// Whether the listener advertises localhost only because no host was configured.
pub(crate) fn falls_back_to_localhost(endpoint: &Endpoint, without_host: &[String]) -> bool {
    without_host.contains(&endpoint.listener) && endpoint.host.split('.').next() == Some("localhost")
}

/// Logs the advertised host of each listener for which the configuration names none.
pub fn log_defaults(config: &BrokerConfig) {
    for endpoint in &config.advertised {
        let Endpoint {
            listener, host, port, ..
        } = endpoint;
        if falls_back_to_localhost(endpoint, &config.listeners_without_host) {
            warn!(
                listener,
                "the advertised host is localhost, because this machine has no other resolvable host name. Remote \
                 clients will fail after bootstrapping. Set advertised.listeners={listener}://HOST:{port}"
            );
        } else if config.listeners_without_host.contains(listener) {
            info!(
                listener,
                host,
                "the advertised host is this machine's host name; if clients cannot resolve it, set \
                 advertised.listeners={listener}://HOST:{port}"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn localhost_is_reported_unless_it_was_configured() {
        for (listener, host, expected) in [
            ("DEFAULT", "localhost", true),
            ("DEFAULT", "localhost.localdomain", true),
            ("DEFAULT", "b1", false),
            ("CONFIGURED", "localhost", false),
        ] {
            let endpoint = Endpoint {
                listener: listener.to_owned(),
                host: host.to_owned(),
                port: 9092,
                security_protocol: "PLAINTEXT".to_owned(),
            };
            let found = falls_back_to_localhost(&endpoint, &["DEFAULT".to_owned()]);
            assert_eq!(found, expected, "{listener} {host}");
        }
    }
}
