//! Adapts values that Kafka accepts, and that Ottla's bounds or changed defaults would not.

use metadata::configs::{NODE_CONFIGS, ValidValues, node_keys};
use security::jaas::system_properties;

use super::{draft::UnvalidatedNodeConfig, sasl::ALLOWED_URLS_KEY};

/// Keys with a minimum that Kafka does not have. The minimum has the same meaning as a smaller value, or is as safe.
const RAISED_TO_MINIMUM: [&str; 21] = [
    node_keys::BROKER_HEARTBEAT_INTERVAL_MS.name,
    node_keys::BROKER_SESSION_TIMEOUT_MS.name,
    node_keys::CONNECTIONS_MAX_IDLE_MS.name,
    node_keys::CONNECTIONS_MAX_REAUTH_MS.name,
    node_keys::CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS.name,
    node_keys::CONTROLLER_QUORUM_FETCH_TIMEOUT_MS.name,
    node_keys::GROUP_INITIAL_REBALANCE_DELAY_MS.name,
    node_keys::GROUP_MAX_SESSION_TIMEOUT_MS.name,
    node_keys::GROUP_MIN_SESSION_TIMEOUT_MS.name,
    node_keys::LOG_FLUSH_INTERVAL_MS.name,
    node_keys::LOG_RETENTION_BYTES.name,
    node_keys::LOG_RETENTION_HOURS.name,
    node_keys::LOG_RETENTION_MINUTES.name,
    node_keys::LOG_RETENTION_MS.name,
    node_keys::LOG_ROLL_MS.name,
    node_keys::OFFSET_METADATA_MAX_BYTES.name,
    node_keys::OFFSETS_TOPIC_SEGMENT_BYTES.name,
    node_keys::REPLICA_LAG_TIME_MAX_MS.name,
    node_keys::SASL_OAUTHBEARER_CLOCK_SKEW_SECONDS.name,
    node_keys::SASL_SERVER_MAX_RECEIVE_SIZE.name,
    node_keys::TRANSACTION_STATE_LOG_SEGMENT_BYTES.name,
];

/// The longest heartbeat interval that is safe with Ottla's default session timeout.
const MAX_HEARTBEAT_MS: i64 = 1000;

pub(super) fn adapt(draft: &mut UnvalidatedNodeConfig, jvm_options: &str) {
    for def in NODE_CONFIGS
        .iter()
        .filter(|def| RAISED_TO_MINIMUM.contains(&def.name))
    {
        if let ValidValues::AtLeast(least) = def.valid
            && number(draft, def.name).is_some_and(|value| value < least)
        {
            replace(draft, def.name, least, "that is the smallest value in Ottla");
        }
    }
    // The controllers' session timeout applies, which the file of a dedicated broker does not show.
    let knows_timeout = draft.has(node_keys::BROKER_SESSION_TIMEOUT_MS.name)
        && draft.list(node_keys::PROCESS_ROLES.name).contains(&"controller");
    let heartbeat = node_keys::BROKER_HEARTBEAT_INTERVAL_MS.name;
    if !knows_timeout && number(draft, heartbeat).is_some_and(|value| value > MAX_HEARTBEAT_MS) {
        replace(
            draft,
            heartbeat,
            MAX_HEARTBEAT_MS,
            "the default broker.session.timeout.ms is shorter than Kafka's",
        );
    }
    if let Some(assignors) = draft.values.get_mut(node_keys::GROUP_CONSUMER_ASSIGNORS.name) {
        for (class, name) in [("UniformAssignor", "uniform"), ("RangeAssignor", "range")] {
            *assignors = assignors.replace(
                &format!("org.apache.kafka.coordinator.group.assignor.{class}"),
                name,
            );
        }
    }
    let two_phase = node_keys::TRANSACTION_TWO_PHASE_COMMIT_ENABLE.name;
    if draft
        .get(two_phase)
        .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    {
        replace(draft, two_phase, false, "Ottla has no two-phase commit");
    }
    if !draft.has(node_keys::SSL_ENABLED_PROTOCOLS.name) {
        draft.values.remove(node_keys::SSL_ENABLED_PROTOCOLS.name);
    }
    if let Some(urls) = system_properties(jvm_options).get("org.apache.kafka.sasl.oauthbearer.allowed.urls") {
        draft.set_default(ALLOWED_URLS_KEY, urls, "JVM option");
    }
}

fn number(draft: &UnvalidatedNodeConfig, key: &str) -> Option<i64> {
    draft.get(key)?.parse().ok()
}

fn replace(draft: &mut UnvalidatedNodeConfig, key: &str, value: impl std::fmt::Display, reason: &str) {
    draft.values.insert(key.to_owned(), value.to_string());
    draft
        .notices
        .push(format!("{key} is changed to {value}, because {reason}"));
}

#[cfg(test)]
mod tests {
    use crate::config::ConfigLayers;

    #[test]
    fn values_that_kafka_accepts_start_a_node() {
        for (key, value, applied) in [
            ("group.min.session.timeout.ms", "0", "0"),
            ("log.retention.hours", "-2", "-1"),
            ("controller.quorum.fetch.timeout.ms", "0", "700"),
            ("controller.quorum.fetch.timeout.ms", "2000", "2000"),
            ("offsets.topic.segment.bytes", "100", "1048576"),
            ("broker.heartbeat.interval.ms", "4000", "1000"),
            (
                "group.consumer.assignors",
                "org.apache.kafka.coordinator.group.assignor.RangeAssignor",
                "range",
            ),
        ] {
            let layers = ConfigLayers::default().with_values([(key, value.to_owned())]);
            assert_eq!(layers.resolve().expect(key).values[key], applied);
        }
    }
}
