//! Manages this broker's replication streams to its leaders, and assigns each followed partition to one of them.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use protocol::{BrokerId, LeaderEpoch, TopicPartition};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::follower_stream::{
    FollowerStreamCommand, FollowerStreamContext, FollowerStreamTask, MovePartitionToOtherStreamRequest,
    PartitionToStreamAssignmentId,
};
use super::link::LeaderConnector;
use super::lost_leaders::DisconnectedLeaders;
use super::ports::{FollowerPartitions, LocalBroker};
use super::stream_state::ReplicationStreamKind;
use crate::exchange::{FollowerSnapshot, ReplicaFetcher};

/// The follower side of replication. It keeps one connection to each leader, with one stream for in-sync replicas and
/// one for replicas that are catching up. Dropping it closes all streams.
pub struct FetcherManager {
    shared: Arc<FetcherManagerInner>,
    _stop: DropGuard,
}

impl std::fmt::Debug for FetcherManager {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FetcherManager").finish_non_exhaustive()
    }
}

struct FetcherManagerInner {
    local: Arc<dyn LocalBroker>,
    partitions: Arc<dyn FollowerPartitions>,
    runtime: Handle,
    stop: CancellationToken,
    places: Mutex<PartitionStreamAssignments>,
    lost: DisconnectedLeaders,
}

#[derive(Default)]
struct PartitionStreamAssignments {
    leaders: HashMap<BrokerId, PerLeaderCommandQueues>,
    partitions: HashMap<TopicPartition, PartitionStreamAssignment>,
    serial: u64,
}

/// The command queues of a follower's two replication streams to one leader: one for in-sync replicas and one for
/// replicas that are catching up. They are unbounded, because only role changes in the metadata fill them, and the
/// tasks that drain them never wait for a disk.
struct PerLeaderCommandQueues {
    in_sync: mpsc::UnboundedSender<FollowerStreamCommand>,
    catching_up: mpsc::UnboundedSender<FollowerStreamCommand>,
}

#[derive(Clone, Copy)]
struct PartitionStreamAssignment {
    leader: BrokerId,
    leader_epoch: LeaderEpoch,
    /// Whether the metadata has the replica in the ISR.
    in_sync: bool,
    lane: ReplicationStreamKind,
    serial: PartitionToStreamAssignmentId,
}

impl PartitionStreamAssignment {
    fn new(following: FollowerSnapshot, old: Option<Self>) -> Self {
        let FollowerSnapshot {
            leader, leader_epoch, ..
        } = following;
        // A replica that has reached the high watermark moves to the in-sync lane before it joins the ISR.
        let ahead = old.is_some_and(|old| {
            old.lane == ReplicationStreamKind::InSync && !old.in_sync && old.leader == leader
        });
        let lane = if following.in_sync || ahead {
            ReplicationStreamKind::InSync
        } else {
            ReplicationStreamKind::CatchingUp
        };
        Self {
            leader,
            leader_epoch,
            in_sync: following.in_sync,
            lane,
            serial: PartitionToStreamAssignmentId(0),
        }
    }

    /// Whether both have the same leader and leader epoch.
    fn same_as(&self, other: &Self) -> bool {
        (self.leader, self.leader_epoch) == (other.leader, other.leader_epoch)
    }
}

impl FetcherManager {
    /// Creates a manager whose tasks run on the current runtime.
    ///
    /// # Panics
    /// Panics outside a tokio runtime.
    pub fn new(local: Arc<dyn LocalBroker>, partitions: Arc<dyn FollowerPartitions>) -> Self {
        let stop = CancellationToken::new();
        let shared = FetcherManagerInner {
            local,
            partitions,
            runtime: Handle::current(),
            stop: stop.clone(),
            places: Mutex::default(),
            lost: DisconnectedLeaders::default(),
        };
        Self {
            shared: Arc::new(shared),
            _stop: stop.drop_guard(),
        }
    }

    /// Returns a shared, continuously updated set of the leaders whose replication streams have just broken.
    pub fn lost_leaders(&self) -> DisconnectedLeaders {
        self.shared.lost.clone()
    }

    /// Ends every stream; later updates have no effect.
    pub fn shutdown(&self) {
        self.shared.stop.cancel();
    }
}

impl ReplicaFetcher for FetcherManager {
    fn update(&self, partition: TopicPartition, following: Option<FollowerSnapshot>) {
        let shared = &self.shared;
        let mut places = shared.places.lock();
        let old = places.partitions.get(&partition).copied();
        let new = following.map(|following| PartitionStreamAssignment::new(following, old));
        if let (Some(old), Some(new)) = (old, new)
            && old.same_as(&new)
        {
            let in_sync = new.in_sync;
            places
                .partitions
                .insert(partition, PartitionStreamAssignment { in_sync, ..old });
            if let Some(lanes) = places.leaders.get(&old.leader) {
                lanes.send(
                    old.lane,
                    FollowerStreamCommand::SetMoving(partition, new.lane != old.lane),
                );
            }
            return;
        }
        places.partitions.remove(&partition);
        if let Some(old) = old
            && new.is_none_or(|new| (new.leader, new.lane) != (old.leader, old.lane))
            && let Some(lanes) = places.leaders.get(&old.leader)
        {
            lanes.send(old.lane, FollowerStreamCommand::Unassign(partition));
        }
        if let Some(place) = new {
            FetcherManagerInner::assign(shared, &mut places, partition, place);
        }
    }
}

impl FetcherManagerInner {
    fn assign(
        shared: &Arc<Self>,
        places: &mut PartitionStreamAssignments,
        partition: TopicPartition,
        mut place: PartitionStreamAssignment,
    ) {
        places.serial += 1;
        place.serial = PartitionToStreamAssignmentId(places.serial);
        places.partitions.insert(partition, place);
        let lanes = places
            .leaders
            .entry(place.leader)
            .or_insert_with(|| Self::open(shared, place.leader));
        lanes.send(
            place.lane,
            FollowerStreamCommand::Assign {
                partition,
                leader_epoch: place.leader_epoch,
                serial: place.serial,
            },
        );
    }

    fn open(shared: &Arc<Self>, leader: BrokerId) -> PerLeaderCommandQueues {
        let link = Arc::new(LeaderConnector::new(
            leader,
            shared.local.dialer(),
            shared.lost.clone(),
        ));
        let lane = |lane: ReplicationStreamKind| {
            let (commands, queue) = mpsc::unbounded_channel();
            let weak = Arc::downgrade(shared);
            let task = FollowerStreamTask::new(FollowerStreamContext {
                lane,
                link: Arc::clone(&link),
                local: Arc::clone(&shared.local),
                partitions: Arc::clone(&shared.partitions),
                on_move: Box::new(move |moved| Self::on_move(&weak, moved, lane)),
            });
            shared.runtime.spawn(task.run(queue, shared.stop.clone()));
            commands
        };
        PerLeaderCommandQueues {
            in_sync: lane(ReplicationStreamKind::InSync),
            catching_up: lane(ReplicationStreamKind::CatchingUp),
        }
    }

    fn on_move(weak: &Weak<Self>, moved: MovePartitionToOtherStreamRequest, from: ReplicationStreamKind) {
        let Some(shared) = weak.upgrade() else {
            return;
        };
        let mut places = shared.places.lock();
        // Ignore the request if the partition has been assigned again since.
        let place = places.partitions.get(&moved.partition).copied();
        if let Some(place) = place.filter(|place| place.serial == moved.serial) {
            let lane = from.other();
            tracing::debug!(partition = %moved.partition, lane = lane.name(), "moving the replica between the replication streams for in-sync and for catching-up replicas");
            Self::assign(
                &shared,
                &mut places,
                moved.partition,
                PartitionStreamAssignment { lane, ..place },
            );
        }
    }
}

impl PerLeaderCommandQueues {
    fn send(&self, lane: ReplicationStreamKind, command: FollowerStreamCommand) {
        let commands = match lane {
            ReplicationStreamKind::InSync => &self.in_sync,
            ReplicationStreamKind::CatchingUp => &self.catching_up,
        };
        // This fails only after the lanes have been stopped.
        let _ = commands.send(command);
    }
}
