//! Adapts values that Kafka accepts, and that Ottla's bounds or changed defaults would not.

use metadata::configs::{NODE_CONFIGS, ValidValues};
use security::jaas::system_properties;

use super::{draft::UnvalidatedNodeConfig, sasl::ALLOWED_URLS_KEY};

/// Keys with a minimum that Kafka does not have. The minimum has the same meaning as a smaller value, or is as safe.
const RAISED_TO_MINIMUM: [&str; 19] = [
    "broker.heartbeat.interval.ms",
    "broker.session.timeout.ms",
    "connections.max.idle.ms",
    "connections.max.reauth.ms",
    "group.initial.rebalance.delay.ms",
    "group.max.session.timeout.ms",
    "group.min.session.timeout.ms",
    "log.flush.interval.ms",
    "log.retention.bytes",
    "log.retention.hours",
    "log.retention.minutes",
    "log.retention.ms",
    "log.roll.ms",
    "offset.metadata.max.bytes",
    "offsets.topic.segment.bytes",
    "replica.lag.time.max.ms",
    "sasl.oauthbearer.clock.skew.seconds",
    "sasl.server.max.receive.size",
    "transaction.state.log.segment.bytes",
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
    let knows_timeout =
        draft.has("broker.session.timeout.ms") && draft.list("process.roles").contains(&"controller");
    let heartbeat = "broker.heartbeat.interval.ms";
    if !knows_timeout && number(draft, heartbeat).is_some_and(|value| value > MAX_HEARTBEAT_MS) {
        replace(
            draft,
            heartbeat,
            MAX_HEARTBEAT_MS,
            "the default broker.session.timeout.ms is shorter than Kafka's",
        );
    }
    if let Some(assignors) = draft.values.get_mut("group.consumer.assignors") {
        for (class, name) in [("UniformAssignor", "uniform"), ("RangeAssignor", "range")] {
            *assignors = assignors.replace(
                &format!("org.apache.kafka.coordinator.group.assignor.{class}"),
                name,
            );
        }
    }
    let two_phase = "transaction.two.phase.commit.enable";
    if draft
        .get(two_phase)
        .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    {
        replace(draft, two_phase, false, "Ottla has no two-phase commit");
    }
    if !draft.has("ssl.enabled.protocols") {
        draft.values.remove("ssl.enabled.protocols");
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
