//! The node keys for a node's identity, the controller quorum and broker sessions.

use crate::configs::UpdateMode::ReadOnly;
use crate::configs::ValidValues::{AtLeast, NonEmpty, OneOf};
use crate::configs::key::{NoDefault, NodeKey, config_keys};

config_keys! {
    NodeKey, ReadOnly;

    /// How often a broker sends a heartbeat to the controller (Kafka's default: 2000).
    BROKER_HEARTBEAT_INTERVAL_MS: u64 = int("broker.heartbeat.interval.ms").default("500").valid(AtLeast(1));

    /// The node's rack, zone or site. The replicas of a partition are spread across racks. On a controller, it tells
    /// `ottla doctor` whether the quorum survives the loss of a rack.
    BROKER_RACK: NoDefault = string("broker.rack");

    /// How long a broker may go without a heartbeat before it is fenced (Kafka's default: 9000). A broker whose process
    /// has died is fenced immediately.
    BROKER_SESSION_TIMEOUT_MS: u64 = int("broker.session.timeout.ms").default("3000").valid(AtLeast(100));

    /// Whether a controller that is not in a quorum automatically joins the quorum that it discovers. It replaces a
    /// voter that has the same `node.id` on a different disk, unless that voter is running.
    CONTROLLER_QUORUM_AUTO_JOIN_ENABLE: bool = boolean("controller.quorum.auto.join.enable").default("false");

    /// The internal ports of some controllers, as `host:port`. A node uses them to discover the other controllers.
    /// Without `controller.quorum.voters`, blank controllers that all list each other here found a quorum.
    CONTROLLER_QUORUM_BOOTSTRAP_SERVERS: String = list("controller.quorum.bootstrap.servers").default("");

    /// The longest time that a controller waits for an election to succeed before it starts another (Kafka's default:
    /// 1000). It doubles after each failed election, and returns to this value once a leader has lasted.
    CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS: u64 =
        int("controller.quorum.election.timeout.ms").default("500").valid(AtLeast(100));

    /// The longest time that a controller goes without hearing from the quorum's leader before it starts an election
    /// (Kafka's default: 2000). Keep it above three round trips between the controllers.
    CONTROLLER_QUORUM_FETCH_TIMEOUT_MS: u64 =
        int("controller.quorum.fetch.timeout.ms").default("1000").valid(AtLeast(700));

    /// The internal ports of all controllers, as `id@host:port`. Required, unless `controller.quorum.bootstrap.servers`
    /// is set.
    CONTROLLER_QUORUM_VOTERS: NoDefault = list("controller.quorum.voters").valid(NonEmpty);

    /// The node's id, which must be unique across brokers and controllers. Required, unless `broker.id` is set.
    NODE_ID: NoDefault = int("node.id").valid(AtLeast(0));

    /// How long a broker delays its controlled shutdown while a partition would fall below `min.insync.replicas`
    /// without it. The broker keeps serving during this time and hands over leadership afterwards. It also waits this long
    /// for a lost controller. With 0, it waits only for replicas on slow disks, for at most 8 s.
    OTTLA_CONTROLLED_SHUTDOWN_MIN_ISR_WAIT_MS: u64 =
        int("ottla.controlled.shutdown.min.isr.wait.ms").default("0").valid(AtLeast(0));

    /// How long a broker in controlled shutdown waits for the leadership of its partitions to move.
    OTTLA_CONTROLLED_SHUTDOWN_TIMEOUT_MS: u64 =
        int("ottla.controlled.shutdown.timeout.ms").default("30000").valid(AtLeast(0));

    /// Confirms that a ZooKeeper-mode configuration describes the only broker of its cluster, although a setting such
    /// as `broker.id=2` suggests others.
    OTTLA_SINGLE_BROKER: bool = boolean("ottla.single.broker").default("false");

    /// The node's roles: `broker`, `controller` or both. Required, except in a ZooKeeper-mode file and in container
    /// mode, where the default is a cluster of one node.
    PROCESS_ROLES: NoDefault = list("process.roles").valid(OneOf(&["broker", "controller"]));
}
