//! The balancer's status report.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use protocol::{BrokerId, TopicPartition, grpc::v1::MoveReason};

/// The maximum number of stuck replicas reported per broker, which is enough to diagnose the problem.
const STUCK_PER_BROKER: usize = 100;

/// The reason why the balancer reassigns a partition's replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaMoveReason {
    /// The replicas' broker is unregistered, or has been down for longer than the configured delay, so they are rebuilt
    /// elsewhere.
    Recovery,
    /// The replicas' broker is being drained.
    Drain,
    /// The broker that was being replaced came back before its replicas were rebuilt elsewhere, so the reassignment is
    /// reverted.
    Returned,
    /// The move evens out replica counts, because another broker holds far fewer replicas.
    EvenReplicas,
    /// The move evens out leader counts, because another broker leads far fewer partitions.
    EvenLeaders,
    /// The move evens out disk usage, because another broker holds far fewer bytes.
    EvenBytes,
    /// One rack has at least two more of the partition's replicas than another.
    RackSpread,
    /// A topic has fewer replicas than configured, or than the default.
    ReplicationFactor,
    /// The replicas stay, and are sorted by `ottla.leader.racks`.
    LeaderRacks,
    /// The reassignment is reverted because its destination broker is down or out of space, so the replicas stay where
    /// they were.
    Withdrawn,
}

impl ReplicaMoveReason {
    /// Whether the move can be abandoned without leaving a replica on a broker that is gone or drained, or too few replicas.
    pub(super) fn is_optional(self) -> bool {
        !matches!(self, Self::Recovery | Self::Drain | Self::ReplicationFactor)
    }

    /// The reason to store. Sorting has none, because who chose the brokers stays the same.
    pub(super) fn to_record(self) -> Option<MoveReason> {
        Some(match self {
            Self::LeaderRacks => return None,
            Self::Recovery => MoveReason::Recovery,
            Self::Drain => MoveReason::Drain,
            Self::Returned => MoveReason::Returned,
            Self::EvenReplicas => MoveReason::EvenReplicas,
            Self::EvenLeaders => MoveReason::EvenLeaders,
            Self::EvenBytes => MoveReason::EvenBytes,
            Self::RackSpread => MoveReason::RackSpread,
            Self::ReplicationFactor => MoveReason::ReplicationFactor,
            Self::Withdrawn => MoveReason::Withdrawn,
        })
    }

    /// Converts the reason in a metadata record. Returns `None` unless the balancer made the reassignment.
    pub(super) fn from_record(reason: MoveReason) -> Option<Self> {
        Some(match reason {
            MoveReason::Operator | MoveReason::Created => return None,
            MoveReason::Recovery => Self::Recovery,
            MoveReason::Drain => Self::Drain,
            MoveReason::Returned => Self::Returned,
            MoveReason::EvenReplicas => Self::EvenReplicas,
            MoveReason::EvenLeaders => Self::EvenLeaders,
            MoveReason::EvenBytes => Self::EvenBytes,
            MoveReason::RackSpread => Self::RackSpread,
            MoveReason::ReplicationFactor => Self::ReplicationFactor,
            MoveReason::Withdrawn => Self::Withdrawn,
        })
    }
}

impl fmt::Display for ReplicaMoveReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Recovery => "its broker is gone",
            Self::Drain => "its broker is drained",
            Self::Returned => "its broker is back",
            Self::EvenReplicas => "another broker holds fewer replicas",
            Self::EvenLeaders => "another broker leads fewer partitions",
            Self::EvenBytes => "another broker's disks hold fewer bytes",
            Self::RackSpread => "too many replicas share a rack",
            Self::ReplicationFactor => "the topic has fewer replicas than configured",
            Self::LeaderRacks => "another rack should lead",
            Self::Withdrawn => "its destination is down or out of space",
        })
    }
}

/// A change of one partition's target replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaMove {
    /// The partition.
    pub partition: TopicPartition,
    /// The target replicas before the move.
    pub from: Vec<BrokerId>,
    /// The new target replicas.
    pub to: Vec<BrokerId>,
    /// The reason for the move.
    pub reason: ReplicaMoveReason,
}

/// A replica reassignment that cannot start or finish.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StuckReassignment {
    /// The partition.
    pub partition: TopicPartition,
    /// The broker that the replica must leave or, if no replica leaves, the broker that the move waits for.
    pub broker: BrokerId,
    /// The obstacle that blocks the move.
    pub why: ReassignmentObstacle,
}

/// The reason why a replica reassignment cannot start or finish.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReassignmentObstacle {
    /// The partition has no leader to copy from.
    #[error("the partition has no leader to copy from")]
    NoLeader,
    /// No broker is left to take the replica, because every remaining broker already has a replica of the partition.
    #[error("every remaining broker already has a replica of the partition")]
    NoBroker,
    /// Every possible destination would become full.
    #[error("no broker that could take the replica has enough free disk space")]
    NoSpace,
    /// Every possible destination broker has reached its open file limit. The variant holds one of these brokers.
    #[error("broker {0} cannot host another replica: it has reached its open file limit")]
    FileLimit(BrokerId),
    /// The move needs this broker, which is down.
    #[error("the move needs broker {0}, which is down")]
    BrokerDown(BrokerId),
    /// Any other destination would put too many replicas into one rack.
    #[error("waiting for broker {0}, which is down, so that the replicas are spread evenly over the racks")]
    RackUnavailable(BrokerId),
    /// This destination broker has too little disk space to finish copying the replica.
    #[error("broker {0} does not have enough free disk space for its replica")]
    DestinationFull(BrokerId),
    /// An operator's reassignment targets this broker, which is down, drained or unregistered, and the balancer does
    /// not replace it.
    #[error("the reassignment's destination, broker {0}, is down, drained or unregistered")]
    DestinationGone(BrokerId),
    /// The new replica on this broker is in an offline log directory.
    #[error("the replica's log directory on broker {0} is offline")]
    DirectoryOffline(BrokerId),
    /// So many brokers went down together that the balancer assumes an outage and does not rebuild their replicas.
    #[error("replicas are not rebuilt while a third of the brokers, or a whole rack, is down")]
    Outage,
    /// The broker is unregistered, and automatic rebuilding of its replicas on other brokers is disabled.
    #[error(
        "the replica's broker is unregistered, and ottla.replica.recovery.delay.ms=-1 disables rebuilding \
     replicas on other brokers"
    )]
    RecoveryOff,
    /// Replicas share a rack, and balancing is turned off.
    #[error("too many replicas share a rack, and ottla.balance.enable=false keeps them from moving apart")]
    SharedRackBalancingOff,
    /// Replicas share a rack, and the other racks are full.
    #[error("too many replicas share a rack, and no broker in another rack has room for one")]
    SharedRackNoSpace,
    /// Replicas share a rack, and the metadata does not record whether an operator placed them there deliberately.
    #[error(
        "too many replicas share a rack, but are not moved automatically, because an operator may have placed them \
     there before the cluster was upgraded"
    )]
    SharedRackUnknownOrigin,
    /// An operator's reassignment keeps the replica on this broker, which is being drained.
    #[error("an operator reassigned the replica to broker {0} while that broker was drained")]
    PinnedToDrained(BrokerId),
}

impl ReassignmentObstacle {
    /// The action that an operator can take. The suggested commands name the given partition.
    pub fn next_step(self, topic: &str, partition: i32) -> String {
        let reassign =
            format!("`ottla partitions reassign --topic={topic} --partition {partition} --to BROKERS`");
        // A topic's name may begin with a hyphen.
        let topic = if topic.starts_with('-') {
            format!("-- {topic}")
        } else {
            topic.to_owned()
        };
        match self {
            Self::NoLeader => {
                format!("Start a broker that has its data, or accept the loss with `ottla partitions recover {topic}`. If no replica's broker is running, first run `ottla brokers unregister ID` for each one that is still registered.")
            }
            Self::NoBroker => {
                format!("Add a broker, or lower the replication factor with `ottla topics set-replication-factor {topic} FACTOR`.")
            }
            Self::NoSpace | Self::SharedRackNoSpace => {
                "Add a broker or a disk, or free space by lowering retention; `ottla brokers describe` shows free space. \
                 Directories in cordoned.log.dirs offer none."
                    .to_owned()
            }
            Self::FileLimit(id) => format!("Raise the file limit of broker {id} and restart it, or add a broker."),
            Self::BrokerDown(id) | Self::RackUnavailable(id) => {
                format!("Start broker {id}. If it is gone for good, run `ottla brokers unregister {id}`.")
            }
            Self::DestinationFull(id) => {
                format!("Free space on broker {id}, or choose another broker with {reassign}.")
            }
            Self::DestinationGone(id) => format!(
                "Bring broker {id} back, choose another with {reassign}, or run `ottla partitions cancel --partition {partition} {topic}`."
            ),
            Self::DirectoryOffline(id) => {
                format!("Replace the disk of broker {id}, or choose another broker with {reassign}.")
            }
            Self::Outage => {
                "Start the brokers. Run `ottla brokers unregister ID` for each one that is gone for good.".to_owned()
            }
            Self::RecoveryOff => {
                format!("Set ottla.replica.recovery.delay.ms to 0 or more, or move the replica with {reassign}.")
            }
            Self::SharedRackUnknownOrigin => {
                format!("Run `ottla partitions unpin --partition {partition} {topic}` to let them move, or keep them with {reassign}.")
            }
            Self::PinnedToDrained(id) => format!(
                "Run `ottla partitions unpin --partition {partition} {topic}` to let the drain move it, or end the drain with `ottla brokers resume {id}`."
            ),
            Self::SharedRackBalancingOff => {
                format!("Set ottla.balance.enable=true, or choose the replicas with {reassign}.")
            }
        }
    }
}

/// A list of stuck replica reassignments. It is limited per broker, so that one broker's entries cannot crowd out those
/// of other brokers.
#[derive(Debug, Default)]
pub(super) struct StuckReassignmentList(BTreeMap<BrokerId, Vec<StuckReassignment>>);

impl StuckReassignmentList {
    /// Adds a stuck move unless the broker has reached the limit. Returns whether it was added.
    pub(super) fn push(
        &mut self,
        partition: TopicPartition,
        broker: BrokerId,
        why: ReassignmentObstacle,
    ) -> bool {
        let listed = self.0.entry(broker).or_default();
        let has_room = listed.len() < STUCK_PER_BROKER;
        if has_room {
            listed.push(StuckReassignment {
                partition,
                broker,
                why,
            });
        }
        has_room
    }

    pub(super) fn into_vec(self) -> Vec<StuckReassignment> {
        self.0.into_values().flatten().collect()
    }
}

/// A broker that is down.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DownBroker {
    /// The broker.
    pub broker: BrokerId,
    /// How long it has been down, as far as this controller knows, in milliseconds.
    pub for_ms: u64,
    /// The time until its replicas are rebuilt elsewhere, in milliseconds; `None` if they are not rebuilt
    /// automatically.
    pub recovery_in_ms: Option<u64>,
}

/// The balancer's status report: the brokers that are down, drained or unregistered, and the reassignments that are
/// running or stuck.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BalancerStatus {
    /// Brokers that are down.
    pub absent: Vec<DownBroker>,
    /// Brokers that are unregistered and still have replicas assigned.
    pub unregistered: Vec<BrokerId>,
    /// The reassignments that the balancer started and that are still in progress.
    pub moves: Vec<ReplicaMove>,
    /// The moves that wait for disk space, each with the destination brokers whose disks are full.
    pub lack_room: BTreeMap<TopicPartition, Vec<BrokerId>>,
    /// The moves that cannot start or finish.
    pub stuck: Vec<StuckReassignment>,
}

impl BalancerStatus {
    /// Adds stalled reassignments, except those that the balancer has already reported as stuck.
    pub fn add_stalled(&mut self, stalled: Vec<StuckReassignment>) {
        let key = |stuck: &StuckReassignment| (stuck.partition, stuck.broker);
        let listed: BTreeSet<_> = self.stuck.iter().map(key).collect();
        self.stuck
            .extend(stalled.into_iter().filter(|stuck| !listed.contains(&key(stuck))));
    }
}
