//! The client settings that all commands share.

use std::time::Duration;

use rdkafka::ClientConfig;

/// The timeout of one request to a broker.
pub(crate) const ANSWER: Duration = Duration::from_secs(10);

pub(crate) fn config(bootstrap: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", bootstrap)
        .set("client.id", "ottla-bench")
        .set("socket.nagle.disable", "true");
    config
}

/// Configures a client with short reconnect and metadata backoffs. With librdkafka's defaults, those backoffs would
/// dominate the measured startup time of a cluster that starts in milliseconds.
pub(crate) fn eager(bootstrap: &str) -> ClientConfig {
    let mut config = config(bootstrap);
    config
        .set("reconnect.backoff.ms", "2")
        .set("reconnect.backoff.max.ms", "20")
        .set("retry.backoff.ms", "5")
        .set("retry.backoff.max.ms", "20")
        .set("topic.metadata.refresh.fast.interval.ms", "10");
    config
}
