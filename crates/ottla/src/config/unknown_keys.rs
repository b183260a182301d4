//! Tells keys of other software, which are ignored with a warning, from misspelt Kafka keys.

use metadata::configs::{IGNORED_CONFIGS, KNOWN_BUT_ABSENT, NODE_CONFIGS, TOPIC_CONFIGS};

/// The prefixes of configuration keys that belong to other vendors and plugins. They resemble Kafka's keys, and must
/// not be reported as misspellings.
const VENDOR_PREFIXES: [&str; 12] = [
    "client.quota.callback.",
    "confluent.",
    "kafka.",
    "log4j.",
    "log4j2.",
    "metric.reporter.",
    "metrics.context.",
    "metrics.jmx.",
    "metrics.reporter.",
    "remote.log.metadata.",
    "remote.log.storage.",
    "strimzi.",
];

/// Keys of clients, images and old Kafka releases that brokers' files often contain. Kafka ignores them too.
const NOT_BROKER_KEYS: [&str; 38] = [
    "acks",
    "advertised.host.name",
    "advertised.port",
    "auto.offset.reset",
    "batch.size",
    "bootstrap.servers",
    "buffer.memory",
    "client.id",
    "cluster.id",
    "controller.message.queue.size",
    "dual.commit.enabled",
    "enable.auto.commit",
    "enable.idempotence",
    "fetch.message.max.bytes",
    "group.id",
    "group.share.enable",
    "host.name",
    "linger.ms",
    "log.cleanup.interval.mins",
    "max.partition.fetch.bytes",
    "max.poll.interval.ms",
    "max.poll.records",
    "max.request.size",
    "metadata.broker.list",
    "offsets.storage",
    "port",
    "quota.consumer.default",
    "quota.producer.default",
    "replica.lag.max.messages",
    "sasl.mechanism",
    "security.protocol",
    "session.timeout.ms",
    "ssl.key.credentials",
    "ssl.keystore.credentials",
    "ssl.keystore.filename",
    "ssl.truststore.credentials",
    "ssl.truststore.filename",
    "unstable.metadata.versions.enable",
];

/// Prefixes of keys that protect the cluster, define its quorum or place its data. Ignoring a misspelt one is dangerous.
const CRITICAL_PREFIXES: [&str; 11] = [
    "allow.everyone.",
    "authorizer.",
    "controller.quorum.",
    "listener.",
    "log.dir",
    "metadata.log.dir",
    "process.roles",
    "sasl.",
    "security.",
    "ssl.",
    "super.users",
];

/// The maximum edit distance at which an unknown configuration key counts as a misspelling of a known one.
const MAX_TYPOS: usize = 2;
/// The maximum length of an unknown configuration key that is checked for being a misspelling.
const MAX_KEY_BYTES: usize = 200;

fn known_keys() -> impl Iterator<Item = &'static str> {
    let defined = NODE_CONFIGS.iter().chain(IGNORED_CONFIGS).map(|def| def.name);
    defined.chain(KNOWN_BUT_ABSENT.iter().copied())
}

/// The known configuration key of which `key` is probably a misspelling.
pub(super) fn misspelling_of(key: &str) -> Option<&'static str> {
    if key.len() > MAX_KEY_BYTES {
        return None;
    }
    let key = key.to_ascii_lowercase().replace(['_', '-'], ".");
    let distances = known_keys().map(|known| (strsim::osa_distance(known, &key), known));
    let nearest = distances.min().filter(|(distance, _)| *distance <= MAX_TYPOS);
    nearest.map(|(_, known)| known)
}

/// Whether ignoring a misspelling of this key could leave the cluster unprotected or split, or its data outside its volume.
pub(super) fn is_critical(key: &str) -> bool {
    CRITICAL_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

/// Whether an unknown key may be a line of a secret, such as a PEM key, whose previous line lacks its backslash.
pub(super) fn may_be_secret(key: &str) -> bool {
    let is_dotted = key.contains('.');
    let fits =
        |c: char| c.is_ascii_lowercase() || ".-_".contains(c) || (is_dotted && c.is_ascii_alphanumeric());
    !key.chars().all(fits) && misspelling_of(key).is_none()
}

/// Why a key that Ottla does not define is ignored. `None` if it looks like a mistake in one of Kafka's keys.
pub(super) fn reason_to_ignore(key: &str) -> Option<&'static str> {
    match key {
        "max.message.bytes" => {
            return Some("a topic configuration key; the broker's equivalent is message.max.bytes");
        }
        "replication.factor" => {
            return Some("a client configuration key; the broker's equivalent is default.replication.factor");
        }
        _ => {}
    }
    if NOT_BROKER_KEYS.contains(&key) {
        return Some("a key of clients, of an image's scripts or of an old Kafka release");
    }
    if misspelling_of(key).is_some() {
        return None;
    }
    let vendor = Some("a key of another vendor or of a plugin");
    if VENDOR_PREFIXES.iter().any(|prefix| key.starts_with(prefix)) {
        return vendor;
    }
    let (namespace, _) = key.split_once('.')?;
    let namespace = namespace.to_ascii_lowercase();
    // A topic key in a node's file is a mistake too: its author expects it to apply.
    let is_kafkas = known_keys()
        .chain(TOPIC_CONFIGS.iter().map(|def| def.name))
        .chain(["zookeeper"])
        .filter_map(|known| known.split('.').next())
        .any(|known| known == namespace || (known.len() > 4 && strsim::osa_distance(known, &namespace) == 1));
    vendor.filter(|_| !is_kafkas)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_other_software_are_ignored() {
        for key in [
            "confluent.license.topic.replication.factor",
            "log4j.logger.kafka",
            "kafka.rest.enable",
            "cruise.control.metrics.topic",
            "acme.audit.enabled",
            "client.quota.callback.static.produce",
            "max.request.size",
            "max.message.bytes",
            "max.poll.records",
            "metadata.broker.list",
            "replication.factor",
            "ssl.keystore.filename",
        ] {
            assert!(reason_to_ignore(key).is_some(), "{key}");
        }
    }

    #[test]
    fn misspelt_kafka_keys_are_not_ignored() {
        for key in [
            "num.partition",
            "advertized.listeners",
            "sls.client.auth",
            "SSL.client.auth",
            "ssl.client.authentication",
            "autorizer.class",
            "log_dirs",
            "retention.ms",
            "ottla.anything",
            "frobnicate",
        ] {
            assert_eq!(reason_to_ignore(key), None, "{key}");
        }
    }
}
