//! The configuration keys whose defaults make a node behave differently from a Kafka broker.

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
        key: "broker.heartbeat.interval.ms",
        kafka: "2000",
        ottla: "500, to match the shorter session timeout",
    },
    KafkaDefaultDifference {
        key: "broker.session.timeout.ms",
        kafka: "9000",
        ottla: "3000, so an unresponsive broker is fenced sooner",
    },
    KafkaDefaultDifference {
        key: "log.flush.interval.messages",
        kafka: "9223372036854775807",
        ottla: "1, so records are on disk before they are acknowledged",
    },
    KafkaDefaultDifference {
        key: "min.insync.replicas",
        kafka: "1",
        ottla: "2 for topics with three or more replicas, otherwise 1",
    },
];
