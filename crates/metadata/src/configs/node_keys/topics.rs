//! The node keys for creating and deleting topics.

use crate::configs::UpdateMode::{ClusterWide, ReadOnly};
use crate::configs::ValidValues::{AtLeast, Between, DefaultOr};
use crate::configs::key::{NodeKey, config_keys};

config_keys! {
    NodeKey, ReadOnly;

    /// Whether a topic is created automatically when a client requests it and it does not exist.
    AUTO_CREATE_TOPICS_ENABLE: bool = boolean("auto.create.topics.enable").default("true");

    /// The replication factor of topics that are created without one. If it is set, a topic cannot be created on fewer
    /// brokers. If it is not, a topic gets at most one replica per broker, and grows when brokers are added.
    /// Controllers read it. The value in the brokers' files applies to the topics that are created automatically, unless
    /// the controllers set a higher one.
    DEFAULT_REPLICATION_FACTOR: i32 =
        int("default.replication.factor").default("3").valid(Between(1, 32_767));

    /// Whether topics can be deleted. Read by controllers.
    DELETE_TOPIC_ENABLE: bool = boolean("delete.topic.enable").default("true");

    /// The partition count of topics that are created without one. Controllers read it. A broker that sets it uses its
    /// own value for the topics that it creates automatically.
    NUM_PARTITIONS: usize = int("num.partitions").default("1").valid(AtLeast(1));

    /// Whether audit events also go to the topic `__ottla_audit`. It can be enabled only at runtime.
    OTTLA_AUDIT_TOPIC_ENABLE: bool = boolean("ottla.audit.topic.enable").default("false").update(ClusterWide);

    /// Whether `__consumer_offsets` and `__transaction_state` may be deleted, which loses all committed offsets or all
    /// transaction state. Read by the active controller.
    OTTLA_INTERNAL_TOPIC_DELETION_ENABLE: bool =
        boolean("ottla.internal.topic.deletion.enable").default("false").update(ClusterWide);

    /// How long `ottla topics undelete` can restore a deleted topic. A change also applies to topics that are already
    /// deleted. 0 makes deletions permanent. -1 means one hour, or 0 in a cluster that was created below
    /// `metadata.version` 9. Read by the active controller.
    OTTLA_TOPIC_UNDELETE_MS: i64 =
        long("ottla.topic.undelete.ms").default("-1").valid(DefaultOr(0, i64::MAX)).update(ClusterWide);
}
