//! The names of the metrics that listeners record.

use metrics::{Unit, describe_gauge};

/// Kafka connections open on the client ports.
pub const CONNECTIONS: &str = "ottla_connections";
/// Seconds until a `listener`'s certificate expires; negative once it has expired.
pub const CERTIFICATE_EXPIRY: &str = "ottla_certificate_expiry_seconds";
/// Whether a `listener` has rejected its changed key store or trust store, which a restart would read: 1 or 0.
pub const CERTIFICATE_REJECTED: &str = "ottla_certificate_rejected";
/// Connections from other nodes without TLS.
pub const PLAIN_NODE_CONNECTIONS: &str = "ottla_internal_plain_connections";
/// Whether this response omits the series that name topics and groups, because the caller may not describe the cluster: 1 or 0.
pub const NAMES_WITHHELD: &str = "ottla_metrics_names_withheld";
/// Series that this response omits because they exceed their share of `ottla.metrics.max.bytes`, by `kind`: `groups`, `clients`, `partitions`, `strays`, `tables` or `users`.
pub const SERIES_OMITTED: &str = "ottla_metrics_series_omitted";

/// Registers the help texts with the recorder.
pub fn describe() {
    describe_gauge!(CONNECTIONS, "Kafka connections open on the client ports");
    describe_gauge!(
        CERTIFICATE_EXPIRY,
        Unit::Seconds,
        "Time until a listener's certificate expires"
    );
    describe_gauge!(
        CERTIFICATE_REJECTED,
        "Whether a listener has rejected its changed key store or trust store"
    );
    describe_gauge!(PLAIN_NODE_CONNECTIONS, "Connections from other nodes without TLS");
}
