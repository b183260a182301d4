//! The group keys that Ottla supports. Names, types and defaults are those of Kafka 4.x.

use crate::configs::UpdateMode::ClusterWide;
use crate::configs::ValidValues::{Between, DeadLetterTopic, DistinctNames, OffsetReset, OneOf, Only};
use crate::configs::key::{GroupKey, config_keys};
use crate::configs::node_keys;

config_keys! {
    GroupKey, ClusterWide;

    /// The minimum time between two assignments of a consumer group. Ottla computes each one at once (Kafka's default:
    /// 1000).
    CONSUMER_ASSIGNMENT_INTERVAL_MS: i32 = int("consumer.assignment.interval.ms")
        .default("0")
        .valid(Only(&["0"], "Ottla does not delay the assignments of consumer groups"));

    /// The heartbeat interval for members of this KIP-848 consumer group. It must be between
    /// `group.consumer.min.heartbeat.interval.ms` and `group.consumer.max.heartbeat.interval.ms`, and less than the
    /// session timeout.
    CONSUMER_HEARTBEAT_INTERVAL_MS: i32 =
        inherited("consumer.heartbeat.interval.ms", node_keys::GROUP_CONSUMER_HEARTBEAT_INTERVAL_MS);

    /// How long a member of this KIP-848 consumer group may go without a heartbeat before it is removed. It must be
    /// between `group.consumer.min.session.timeout.ms` and `group.consumer.max.session.timeout.ms`.
    CONSUMER_SESSION_TIMEOUT_MS: i32 =
        inherited("consumer.session.timeout.ms", node_keys::GROUP_CONSUMER_SESSION_TIMEOUT_MS);

    /// Whether a dead letter contains the original record's key and value. Setting it requires Write permission on the
    /// group's dead-letter topic.
    ERRORS_DEADLETTERQUEUE_COPY_RECORD_ENABLE: bool =
        boolean("errors.deadletterqueue.copy.record.enable").default("false");

    /// The topic to which a share group writes records that were rejected or reached the delivery limit. Empty disables
    /// it. Setting it requires Write permission on the topic.
    ERRORS_DEADLETTERQUEUE_TOPIC_NAME: String =
        string("errors.deadletterqueue.topic.name").default("").valid(DeadLetterTopic);

    /// The topics whose partitions the group's members do not get, or `*` for all. `ottla groups pause` and
    /// `ottla groups resume` change it.
    OTTLA_PAUSED_TOPICS: String = list(super::PAUSED_TOPICS_KEY).default("").valid(DistinctNames);

    /// The wait at which `ottla.share.retry.backoff.ms` stops doubling. A value below that key keeps the wait constant.
    OTTLA_SHARE_RETRY_BACKOFF_MAX_MS: i32 =
        int("ottla.share.retry.backoff.max.ms").default("3600000").valid(Between(0, 604_800_000));

    /// How long a share group waits before it delivers a released record again. The wait doubles with each further
    /// delivery. With 0, the record is available at once, as in Kafka.
    OTTLA_SHARE_RETRY_BACKOFF_MS: i32 =
        int("ottla.share.retry.backoff.ms").default("0").valid(Between(0, 604_800_000));

    /// The minimum time between two computations of a share group's assignment. It must be between
    /// `group.share.min.assignment.interval.ms` and `group.share.max.assignment.interval.ms`.
    SHARE_ASSIGNMENT_INTERVAL_MS: i32 =
        inherited("share.assignment.interval.ms", node_keys::GROUP_SHARE_ASSIGNMENT_INTERVAL_MS);

    /// Where a share group starts in a partition for which it has no state: at the end, at the beginning, or at the
    /// first record that is younger than an ISO 8601 duration, as in `by_duration:PT1H`.
    SHARE_AUTO_OFFSET_RESET: super::ShareOffsetReset = string("share.auto.offset.reset").default("latest").valid(OffsetReset);

    /// How often a share group delivers a record before it archives or dead-letters the record. It must be between
    /// `group.share.min.delivery.count.limit` and `group.share.max.delivery.count.limit`.
    SHARE_DELIVERY_COUNT_LIMIT: i32 =
        inherited("share.delivery.count.limit", node_keys::GROUP_SHARE_DELIVERY_COUNT_LIMIT)
            .valid(Between(2, 25));

    /// The heartbeat interval for a share group's members. It must be between `group.share.min.heartbeat.interval.ms`
    /// and `group.share.max.heartbeat.interval.ms`.
    SHARE_HEARTBEAT_INTERVAL_MS: i32 =
        inherited("share.heartbeat.interval.ms", node_keys::GROUP_SHARE_HEARTBEAT_INTERVAL_MS);

    /// Whether a share group receives only committed records of transactions.
    SHARE_ISOLATION_LEVEL: String = string("share.isolation.level")
        .default("read_uncommitted")
        .valid(OneOf(&["read_committed", "read_uncommitted"]));

    /// The maximum number of offsets per partition between a share group's first unfinished record and its last
    /// delivered record. It must be between `group.share.min.partition.max.record.locks` and
    /// `group.share.max.partition.max.record.locks`.
    SHARE_PARTITION_MAX_RECORD_LOCKS: i32 =
        inherited("share.partition.max.record.locks", node_keys::GROUP_SHARE_PARTITION_MAX_RECORD_LOCKS);

    /// How long a share consumer holds a record before the record can be delivered again. It must be between
    /// `group.share.min.record.lock.duration.ms` and `group.share.max.record.lock.duration.ms`.
    SHARE_RECORD_LOCK_DURATION_MS: i32 =
        inherited("share.record.lock.duration.ms", node_keys::GROUP_SHARE_RECORD_LOCK_DURATION_MS);

    /// Whether a share group's consumers may renew their record locks.
    SHARE_RENEW_ACKNOWLEDGE_ENABLE: bool = boolean("share.renew.acknowledge.enable").default("true");

    /// How long a share group's member may go without a heartbeat before it is removed. It must be between
    /// `group.share.min.session.timeout.ms` and `group.share.max.session.timeout.ms`.
    SHARE_SESSION_TIMEOUT_MS: i32 =
        inherited("share.session.timeout.ms", node_keys::GROUP_SHARE_SESSION_TIMEOUT_MS);

    /// The changelog lag up to which a streams group's members consider a task's state caught up.
    STREAMS_ACCEPTABLE_RECOVERY_LAG: i64 =
        inherited("streams.acceptable.recovery.lag", node_keys::GROUP_STREAMS_ACCEPTABLE_RECOVERY_LAG);

    /// The minimum time between two computations of a streams group's assignment. It must be between
    /// `group.streams.min.assignment.interval.ms` and `group.streams.max.assignment.interval.ms`.
    STREAMS_ASSIGNMENT_INTERVAL_MS: i32 =
        inherited("streams.assignment.interval.ms", node_keys::GROUP_STREAMS_ASSIGNMENT_INTERVAL_MS);

    /// The task assignor of a streams group. There is only one.
    STREAMS_ASSIGNOR_NAME: String =
        string("streams.assignor.name").default("sticky").valid(OneOf(&["sticky"]));

    /// The heartbeat interval for a streams group's members. It must be between
    /// `group.streams.min.heartbeat.interval.ms` and `group.streams.max.heartbeat.interval.ms`.
    STREAMS_HEARTBEAT_INTERVAL_MS: i32 =
        inherited("streams.heartbeat.interval.ms", node_keys::GROUP_STREAMS_HEARTBEAT_INTERVAL_MS);

    /// How long an empty streams group waits for more members before its first assignment.
    STREAMS_INITIAL_REBALANCE_DELAY_MS: i32 =
        inherited("streams.initial.rebalance.delay.ms", node_keys::GROUP_STREAMS_INITIAL_REBALANCE_DELAY_MS);

    /// The number of standby copies of each stateful task in a streams group. It must be at most
    /// `group.streams.max.standby.replicas`.
    STREAMS_NUM_STANDBY_REPLICAS: i32 =
        inherited("streams.num.standby.replicas", node_keys::GROUP_STREAMS_NUM_STANDBY_REPLICAS);

    /// The maximum number of warm-up tasks in a streams group. With 0, tasks move before their state is restored.
    STREAMS_NUM_WARMUP_REPLICAS: usize =
        inherited("streams.num.warmup.replicas", node_keys::GROUP_STREAMS_NUM_WARMUP_REPLICAS);

    /// The client tags, such as `zone`, in whose values the copies of a streams group's task should differ.
    STREAMS_RACK_AWARE_ASSIGNMENT_TAGS: String =
        inherited("streams.rack.aware.assignment.tags", node_keys::GROUP_STREAMS_RACK_AWARE_ASSIGNMENT_TAGS)
            .valid(DistinctNames);

    /// How long a streams group's member may go without a heartbeat before it is removed. It must be between
    /// `group.streams.min.session.timeout.ms` and `group.streams.max.session.timeout.ms`.
    STREAMS_SESSION_TIMEOUT_MS: i32 =
        inherited("streams.session.timeout.ms", node_keys::GROUP_STREAMS_SESSION_TIMEOUT_MS);

    /// How often a streams group's members report their tasks' changelog offsets. It must be at least
    /// `group.streams.min.task.offset.interval.ms`.
    STREAMS_TASK_OFFSET_INTERVAL_MS: i32 =
        inherited("streams.task.offset.interval.ms", node_keys::GROUP_STREAMS_TASK_OFFSET_INTERVAL_MS);
}

/// The definitions of all group configuration keys, sorted by name.
pub static GROUP_CONFIGS: &[super::ConfigDef] = DEFS;
