//! The node keys for consumer groups and committed offsets.

use crate::configs::UpdateMode::ReadOnly;
use crate::configs::ValidValues::{AtLeast, OneOf, OneOfAnyCase};
use crate::configs::key::{NodeKey, config_keys};

config_keys! {
    NodeKey, ReadOnly;

    /// The assignors that KIP-848 consumer groups may request. The first is the default.
    GROUP_CONSUMER_ASSIGNORS: String =
        list("group.consumer.assignors").default("uniform,range").valid(OneOf(&["uniform", "range"]));

    /// The heartbeat interval for members of KIP-848 consumer groups. Default of the group key
    /// `consumer.heartbeat.interval.ms`.
    GROUP_CONSUMER_HEARTBEAT_INTERVAL_MS: u64 =
        int("group.consumer.heartbeat.interval.ms").default("5000").valid(AtLeast(1));

    /// The maximum heartbeat interval for KIP-848 consumer groups. Also read by controllers.
    GROUP_CONSUMER_MAX_HEARTBEAT_INTERVAL_MS: u64 =
        int("group.consumer.max.heartbeat.interval.ms").default("15000").valid(AtLeast(1));

    /// The maximum session timeout for KIP-848 consumer groups. Also read by controllers.
    GROUP_CONSUMER_MAX_SESSION_TIMEOUT_MS: u64 =
        int("group.consumer.max.session.timeout.ms").default("60000").valid(AtLeast(1));

    /// The maximum number of members in a KIP-848 consumer group.
    GROUP_CONSUMER_MAX_SIZE: usize = int("group.consumer.max.size").default("2147483647").valid(AtLeast(1));

    /// Whether a non-empty group may migrate from the classic protocol to the KIP-848 protocol (`upgrade`), back
    /// (`downgrade`), in both directions or in neither.
    GROUP_CONSUMER_MIGRATION_POLICY: String = string("group.consumer.migration.policy")
        .default("bidirectional")
        .valid(OneOfAnyCase(&["disabled", "upgrade", "downgrade", "bidirectional"]));

    /// The minimum heartbeat interval for KIP-848 consumer groups. Also read by controllers.
    GROUP_CONSUMER_MIN_HEARTBEAT_INTERVAL_MS: u64 =
        int("group.consumer.min.heartbeat.interval.ms").default("5000").valid(AtLeast(1));

    /// The minimum session timeout for KIP-848 consumer groups. Also read by controllers.
    GROUP_CONSUMER_MIN_SESSION_TIMEOUT_MS: u64 =
        int("group.consumer.min.session.timeout.ms").default("45000").valid(AtLeast(1));

    /// How long a member of a KIP-848 consumer group may go without a heartbeat before it is removed. Default of the
    /// group key `consumer.session.timeout.ms`.
    GROUP_CONSUMER_SESSION_TIMEOUT_MS: u64 =
        int("group.consumer.session.timeout.ms").default("45000").valid(AtLeast(1));

    /// How long the first rebalance of an empty classic group waits for more members.
    GROUP_INITIAL_REBALANCE_DELAY_MS: u64 =
        int("group.initial.rebalance.delay.ms").default("3000").valid(AtLeast(0));

    /// The maximum session timeout that a member of a classic group may request.
    GROUP_MAX_SESSION_TIMEOUT_MS: u64 =
        int("group.max.session.timeout.ms").default("1800000").valid(AtLeast(1));

    /// The maximum number of members in a classic group.
    GROUP_MAX_SIZE: usize = int("group.max.size").default("2147483647").valid(AtLeast(1));

    /// The minimum session timeout that a member of a classic group may request.
    GROUP_MIN_SESSION_TIMEOUT_MS: u64 = int("group.min.session.timeout.ms").default("6000").valid(AtLeast(0));

    /// The maximum size of the metadata in an offset commit.
    OFFSET_METADATA_MAX_BYTES: usize = int("offset.metadata.max.bytes").default("4096").valid(AtLeast(0));

    /// How long an offset commit, or any other write by a group coordinator, waits for the in-sync replicas.
    OFFSETS_COMMIT_TIMEOUT_MS: u64 = int("offsets.commit.timeout.ms").default("5000").valid(AtLeast(1));

    /// How often a group coordinator checks for expired offsets.
    OFFSETS_RETENTION_CHECK_INTERVAL_MS: u64 =
        long("offsets.retention.check.interval.ms").default("600000").valid(AtLeast(1));

    /// How long unused committed offsets are retained. The time starts when the group stops consuming the topic, or at the
    /// commit if that is later.
    OFFSETS_RETENTION_MINUTES: u64 = int("offsets.retention.minutes").default("10080").valid(AtLeast(1));

    /// The number of partitions that `__consumer_offsets` is created with. It must not change afterwards.
    OFFSETS_TOPIC_NUM_PARTITIONS: i32 = int("offsets.topic.num.partitions").default("50").valid(AtLeast(1));

    /// The replication factor of `__consumer_offsets` and `_schemas`. With fewer brokers, they start with one replica on
    /// each, and are raised once there are enough.
    OFFSETS_TOPIC_REPLICATION_FACTOR: i32 =
        int("offsets.topic.replication.factor").default("3").valid(AtLeast(1));

    /// The segment size that `__consumer_offsets` is created with.
    OFFSETS_TOPIC_SEGMENT_BYTES: u32 =
        int("offsets.topic.segment.bytes").default("104857600").valid(AtLeast(1_048_576));
}
