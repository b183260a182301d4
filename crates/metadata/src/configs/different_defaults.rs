//! The configuration keys whose defaults make a node behave differently from a Kafka broker.

use super::node_keys;

/// A configuration key whose default differs between Kafka and Ottla.
#[derive(Clone, Copy, Debug)]
pub struct KafkaDefaultDifference {
    /// The name of the configuration key.
    pub key: &'static str,
    /// Kafka's default.
    pub kafka: &'static str,
    /// Ottla's default, followed by its effect.
    pub ottla: &'static str,
}

/// The defaults that differ, sorted by key.
pub static DIFFERENT_DEFAULTS: &[KafkaDefaultDifference] = &[
    KafkaDefaultDifference {
        key: node_keys::BROKER_HEARTBEAT_INTERVAL_MS.name,
        kafka: "2000",
        ottla: "500, to match the shorter session timeout",
    },
    KafkaDefaultDifference {
        key: node_keys::BROKER_SESSION_TIMEOUT_MS.name,
        kafka: "9000",
        ottla: "3000, so an unresponsive broker is fenced sooner",
    },
    KafkaDefaultDifference {
        key: node_keys::CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS.name,
        kafka: "1000",
        ottla: "500, which doubles after each failed election",
    },
    KafkaDefaultDifference {
        key: node_keys::CONTROLLER_QUORUM_FETCH_TIMEOUT_MS.name,
        kafka: "2000",
        ottla: "1000, so a failed controller is replaced sooner",
    },
    KafkaDefaultDifference {
        key: node_keys::DEFAULT_REPLICATION_FACTOR.name,
        kafka: "1",
        ottla: "3, or one replica per broker until there are three",
    },
    KafkaDefaultDifference {
        key: node_keys::LOG_FLUSH_INTERVAL_MESSAGES.name,
        kafka: "9223372036854775807",
        ottla: "1, so records are on disk before they are acknowledged",
    },
    KafkaDefaultDifference {
        key: node_keys::MIN_INSYNC_REPLICAS.name,
        kafka: "1",
        ottla: "2 for topics with three or more replicas, otherwise 1",
    },
];
