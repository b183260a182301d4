//! The consumer group keys that Ottla supports. Names, types and defaults are those of Kafka 4.x.

use super::def::{BrokerSynonym, ConfigDef, ConfigType, UpdateMode, ValidValues};

/// Defines a group configuration key whose value is in milliseconds.
const fn millis(
    name: &'static str,
    default: &'static str,
    synonyms: &'static [BrokerSynonym],
    doc: &'static str,
) -> ConfigDef {
    ConfigDef {
        name,
        kind: ConfigType::Int,
        default: Some(default),
        update: UpdateMode::ClusterWide,
        synonyms,
        valid: ValidValues::AtLeast(1),
        doc,
    }
}

/// The name of the group configuration key for a consumer's heartbeat interval.
pub(crate) const HEARTBEAT: &str = "consumer.heartbeat.interval.ms";
/// The name of the group configuration key for a consumer's session timeout.
pub(crate) const SESSION: &str = "consumer.session.timeout.ms";

/// The definitions of all group configuration keys, sorted by name.
pub static GROUP_CONFIGS: &[ConfigDef] = &[
    millis(
        HEARTBEAT,
        "5000",
        &[BrokerSynonym::of("group.consumer.heartbeat.interval.ms")],
        "The heartbeat interval for members of this KIP-848 consumer group. It must be between \
         `group.consumer.min.heartbeat.interval.ms` and `group.consumer.max.heartbeat.interval.ms`, and less than \
         the session timeout.",
    ),
    millis(
        SESSION,
        "45000",
        &[BrokerSynonym::of("group.consumer.session.timeout.ms")],
        "How long a member of this KIP-848 consumer group may go without a heartbeat before it is removed. It must \
         be between `group.consumer.min.session.timeout.ms` and `group.consumer.max.session.timeout.ms`.",
    ),
];

/// The definition of a group's key.
pub(crate) fn group_def(key: &str) -> Option<&'static ConfigDef> {
    GROUP_CONFIGS.iter().find(|def| def.name == key)
}
