//! The node keys for replication, leader elections and the balancer.

use crate::configs::UpdateMode::{ClusterWide, PerBroker, ReadOnly};
use crate::configs::ValidValues::{AtLeast, DistinctNames};
use crate::configs::key::{NEVER, NoDefault, NodeKey, config_keys};

config_keys! {
    NodeKey, ReadOnly;

    /// Whether the controller moves leadership back to preferred leaders. Read by controllers.
    AUTO_LEADER_REBALANCE_ENABLE: bool = boolean("auto.leader.rebalance.enable").default("true");

    /// The maximum bytes per second that a broker receives for out-of-sync replicas listed in their topic's
    /// `follower.replication.throttled.replicas`. 0 almost stops their replication.
    FOLLOWER_REPLICATION_THROTTLED_RATE: u64 =
        long("follower.replication.throttled.rate").default(NEVER).valid(AtLeast(0)).update(PerBroker);

    /// How often the controller moves leadership back to preferred leaders. Read by controllers.
    LEADER_IMBALANCE_CHECK_INTERVAL_SECONDS: i64 =
        long("leader.imbalance.check.interval.seconds").default("300").valid(AtLeast(1));

    /// The maximum bytes per second that a broker sends to out-of-sync replicas of partitions listed in their topic's
    /// `leader.replication.throttled.replicas`. 0 almost stops their replication.
    LEADER_REPLICATION_THROTTLED_RATE: u64 =
        long("leader.replication.throttled.rate").default(NEVER).valid(AtLeast(0)).update(PerBroker);

    /// Default of the topic key `min.insync.replicas`. It is read from the controllers' configuration files, not the
    /// brokers', and is shown as the cluster-wide default. If it is not set,
    /// the default is 2 for a replication factor of 3 or more, and otherwise 1.
    MIN_INSYNC_REPLICAS: NoDefault = int("min.insync.replicas").valid(AtLeast(1)).update(ClusterWide);

    /// The number of connections over which a follower replicates from each leader. Each can use its own cores.
    /// Values above 16 count as 16.
    NUM_REPLICA_FETCHERS: usize = int("num.replica.fetchers").default("1").valid(AtLeast(1)).update(PerBroker);

    /// Whether the balancer automatically moves replicas and leadership from brokers that have many to brokers that
    /// have few. Read by the active controller.
    OTTLA_BALANCE_ENABLE: bool = boolean("ottla.balance.enable").default("true").update(ClusterWide);

    /// Default of the topic key `ottla.leader.racks`, also for internal topics. It can be set only at runtime.
    OTTLA_LEADER_RACKS: String = list("ottla.leader.racks").default("").valid(DistinctNames).update(ClusterWide);

    /// How long a broker must be down before its replicas are rebuilt on other brokers. -1 disables automatic
    /// rebuilding. Read by the active controller.
    OTTLA_REPLICA_RECOVERY_DELAY_MS: i64 =
        long("ottla.replica.recovery.delay.ms").default("900000").valid(AtLeast(-1)).update(ClusterWide);

    /// The maximum bytes per second that a broker sends to new replicas on other brokers, and the maximum that it
    /// receives for its own new replicas. Unless this key is set, each partition's write rate is allowed on top. It does
    /// not apply to replicas that their topic lists as throttled. 0 almost stops their replication.
    OTTLA_REPLICA_RECOVERY_MAX_BYTES_PER_SECOND: u64 = long("ottla.replica.recovery.max.bytes.per.second")
        .default("52428800")
        .valid(AtLeast(0))
        .update(PerBroker);

    /// Whether replicas give up their leaderships and leave the ISR while their disk's syncs lastingly take over 500 ms,
    /// and four times as long as those of the other brokers. Read by the active controller.
    OTTLA_SLOW_DISK_DEMOTION_ENABLE: bool =
        boolean("ottla.slow.disk.demotion.enable").default("true").update(ClusterWide);

    /// How long a follower may lag before it is removed from the ISR.
    REPLICA_LAG_TIME_MAX_MS: u64 = long("replica.lag.time.max.ms").default("30000").valid(AtLeast(1));

    /// Set to `org.apache.kafka.common.replica.RackAwareReplicaSelector` to let consumers fetch from an in-sync replica
    /// whose `broker.rack` matches their `client.rack`. By default, consumers fetch from the leader.
    REPLICA_SELECTOR_CLASS: NoDefault = string("replica.selector.class");

    /// Default of the topic key `unclean.leader.election.enable`. Read by controllers.
    UNCLEAN_LEADER_ELECTION_ENABLE: bool =
        boolean("unclean.leader.election.enable").default("false").update(ClusterWide);
}
