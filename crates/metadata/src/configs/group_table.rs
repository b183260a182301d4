//! The group keys that Ottla supports. Names, types and defaults are those of Kafka 4.x.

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

/// Defines a group configuration key of any type.
const fn group(
    name: &'static str,
    kind: ConfigType,
    default: &'static str,
    valid: ValidValues,
    synonyms: &'static [BrokerSynonym],
    doc: &'static str,
) -> ConfigDef {
    ConfigDef {
        kind,
        valid,
        ..millis(name, default, synonyms, doc)
    }
}

/// The group key that names a share group's dead-letter topic.
pub const DEAD_LETTER_TOPIC_KEY: &str = "errors.deadletterqueue.topic.name";
/// The group key that makes dead letters contain the original key and value.
pub const DEAD_LETTER_COPY_KEY: &str = "errors.deadletterqueue.copy.record.enable";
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
    group(
        DEAD_LETTER_COPY_KEY,
        ConfigType::Boolean,
        "false",
        ValidValues::Any,
        &[],
        "Whether a dead letter contains the original record's key and value. Setting it requires Write permission on \
         the group's dead-letter topic.",
    ),
    group(
        DEAD_LETTER_TOPIC_KEY,
        ConfigType::String,
        "",
        ValidValues::DeadLetterTopic,
        &[],
        "The topic to which a share group writes records that were rejected or reached the delivery limit. Empty \
         disables it. Setting it requires Write permission on the topic.",
    ),
    group(
        "share.assignment.interval.ms",
        ConfigType::Int,
        "1000",
        ValidValues::AtLeast(0),
        &[BrokerSynonym::of("group.share.assignment.interval.ms")],
        "The minimum time between two computations of a share group's assignment. It must be between \
         `group.share.min.assignment.interval.ms` and `group.share.max.assignment.interval.ms`.",
    ),
    group(
        "share.auto.offset.reset",
        ConfigType::String,
        "latest",
        ValidValues::OffsetReset,
        &[],
        "Where a share group starts in a partition for which it has no state: at the end, at the beginning, or at the \
         first record that is younger than an ISO 8601 duration, as in `by_duration:PT1H`.",
    ),
    group(
        "share.delivery.count.limit",
        ConfigType::Int,
        "5",
        ValidValues::Between(2, 25),
        &[BrokerSynonym::of("group.share.delivery.count.limit")],
        "How often a share group delivers a record before it archives or dead-letters the record. It must be between \
         `group.share.min.delivery.count.limit` and `group.share.max.delivery.count.limit`.",
    ),
    group(
        "share.heartbeat.interval.ms",
        ConfigType::Int,
        "5000",
        ValidValues::AtLeast(1),
        &[BrokerSynonym::of("group.share.heartbeat.interval.ms")],
        "The heartbeat interval for a share group's members. It must be between \
         `group.share.min.heartbeat.interval.ms` and `group.share.max.heartbeat.interval.ms`.",
    ),
    group(
        "share.isolation.level",
        ConfigType::String,
        "read_uncommitted",
        ValidValues::OneOf(&["read_committed", "read_uncommitted"]),
        &[],
        "Whether a share group receives only committed records of transactions.",
    ),
    group(
        "share.partition.max.record.locks",
        ConfigType::Int,
        "2000",
        ValidValues::Between(100, 10_000),
        &[BrokerSynonym::of("group.share.partition.max.record.locks")],
        "The maximum number of offsets per partition between a share group's first unfinished record and its last \
         delivered record. It must be between `group.share.min.partition.max.record.locks` and \
         `group.share.max.partition.max.record.locks`.",
    ),
    group(
        "share.record.lock.duration.ms",
        ConfigType::Int,
        "30000",
        ValidValues::Between(1000, 3_600_000),
        &[BrokerSynonym::of("group.share.record.lock.duration.ms")],
        "How long a share consumer holds a record before the record can be delivered again. It must be between \
         `group.share.min.record.lock.duration.ms` and `group.share.max.record.lock.duration.ms`.",
    ),
    group(
        "share.renew.acknowledge.enable",
        ConfigType::Boolean,
        "true",
        ValidValues::Any,
        &[],
        "Whether a share group's consumers may renew their record locks.",
    ),
    group(
        "share.session.timeout.ms",
        ConfigType::Int,
        "45000",
        ValidValues::AtLeast(1),
        &[BrokerSynonym::of("group.share.session.timeout.ms")],
        "How long a share group's member may go without a heartbeat before it is removed. It must be between \
         `group.share.min.session.timeout.ms` and `group.share.max.session.timeout.ms`.",
    ),
    group(
        "streams.acceptable.recovery.lag",
        ConfigType::Long,
        "10000",
        ValidValues::AtLeast(0),
        &[BrokerSynonym::of("group.streams.acceptable.recovery.lag")],
        "The changelog lag up to which a streams group's members consider a task's state caught up.",
    ),
    group(
        "streams.assignment.interval.ms",
        ConfigType::Int,
        "1000",
        ValidValues::AtLeast(0),
        &[BrokerSynonym::of("group.streams.assignment.interval.ms")],
        "The minimum time between two computations of a streams group's assignment. It must be between \
         `group.streams.min.assignment.interval.ms` and `group.streams.max.assignment.interval.ms`.",
    ),
    group(
        "streams.assignor.name",
        ConfigType::String,
        "sticky",
        ValidValues::OneOf(&["sticky"]),
        &[],
        "The task assignor of a streams group. There is only one.",
    ),
    group(
        "streams.heartbeat.interval.ms",
        ConfigType::Int,
        "5000",
        ValidValues::AtLeast(1),
        &[BrokerSynonym::of("group.streams.heartbeat.interval.ms")],
        "The heartbeat interval for a streams group's members. It must be between \
         `group.streams.min.heartbeat.interval.ms` and `group.streams.max.heartbeat.interval.ms`.",
    ),
    group(
        "streams.initial.rebalance.delay.ms",
        ConfigType::Int,
        "3000",
        ValidValues::AtLeast(0),
        &[BrokerSynonym::of("group.streams.initial.rebalance.delay.ms")],
        "How long an empty streams group waits for more members before its first assignment.",
    ),
    group(
        "streams.num.standby.replicas",
        ConfigType::Int,
        "0",
        ValidValues::AtLeast(0),
        &[BrokerSynonym::of("group.streams.num.standby.replicas")],
        "The number of standby copies of each stateful task in a streams group. It must be at most \
         `group.streams.max.standby.replicas`.",
    ),
    group(
        "streams.num.warmup.replicas",
        ConfigType::Int,
        "2",
        ValidValues::AtLeast(0),
        &[BrokerSynonym::of("group.streams.num.warmup.replicas")],
        "The maximum number of warm-up tasks in a streams group. With 0, tasks move before their state is restored.",
    ),
    group(
        "streams.rack.aware.assignment.tags",
        ConfigType::List,
        "",
        ValidValues::DistinctNames,
        &[BrokerSynonym::of("group.streams.rack.aware.assignment.tags")],
        "The client tags, such as `zone`, in whose values the copies of a streams group's task should differ.",
    ),
    group(
        "streams.session.timeout.ms",
        ConfigType::Int,
        "45000",
        ValidValues::AtLeast(1),
        &[BrokerSynonym::of("group.streams.session.timeout.ms")],
        "How long a streams group's member may go without a heartbeat before it is removed. It must be between \
         `group.streams.min.session.timeout.ms` and `group.streams.max.session.timeout.ms`.",
    ),
    group(
        "streams.task.offset.interval.ms",
        ConfigType::Int,
        "60000",
        ValidValues::AtLeast(1),
        &[BrokerSynonym::of("group.streams.task.offset.interval.ms")],
        "How often a streams group's members report their tasks' changelog offsets. It must be at least \
         `group.streams.min.task.offset.interval.ms`.",
    ),
];

/// The definition of a group's key.
pub(crate) fn group_def(key: &str) -> Option<&'static ConfigDef> {
    GROUP_CONFIGS.iter().find(|def| def.name == key)
}
