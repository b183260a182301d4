//! Alters and lists partition reassignments, whether started by an operator, a drain or the balancer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use metadata::{ClusterImage, PartitionRegistration};
use protocol::grpc::v1::{
    AdminAlterReassignmentsRequest, AlterPartitionReassignmentsRequest, AlterReassignment, AssignedTopic,
    BrokerIds, DescribeBrokerRequest, ListReassignmentsRequest, ListReassignmentsResponse, PartitionRef,
    PartitionTarget, Reassignment, ReplicaSize, StuckReplica,
};
use protocol::{BrokerId, TopicPartition};
use tokio::time::Instant;
use tonic::Status;

use super::copy_obstacles::{CopyTotals, ObservedCopy};
use super::log_directories::describe_broker;
use broker::service::{CallerScopedBrokerService, ForwardingPolicy, fan_out};

/// The timeout for fetching replica sizes from a broker.
const REPLICA_SIZES_TIMEOUT: Duration = Duration::from_secs(3);

/// Converts the request to the controller's format.
pub(super) fn to_controller(request: AdminAlterReassignmentsRequest) -> AlterPartitionReassignmentsRequest {
    let requested_change = |target: PartitionTarget| AlterReassignment {
        partition: Some(PartitionRef {
            name: target.topic,
            partition: target.partition,
            ..PartitionRef::default()
        }),
        target: (!target.replicas.is_empty()).then_some(BrokerIds { ids: target.replicas }),
        // A controller that does not know `unpin` rejects -1; it would take 0 for a cancellation.
        replication_factor: if target.unpin {
            -1
        } else {
            target.replication_factor.unwrap_or(0)
        },
        unpin: target.unpin,
        may_mean_factor: false,
    };
    AlterPartitionReassignmentsRequest {
        partitions: request.partitions.into_iter().map(requested_change).collect(),
        allow_replication_factor_change: request.allow_replication_factor_change,
    }
}

/// Lists ongoing reassignments, with their progress if the brokers report it.
pub(super) async fn list(
    service: &CallerScopedBrokerService,
    image: &ClusterImage,
    request: ListReassignmentsRequest,
) -> ListReassignmentsResponse {
    let is_wanted =
        |name: &str| request.topics.is_empty() || request.topics.iter().any(|topic| topic == name);
    let mut under_way = under_way(image);
    under_way.retain(|(_, name, _)| is_wanted(name));
    let sizes = sizes(service, &under_way).await;
    let ids = |ids: &[BrokerId]| ids.iter().map(|id| id.get()).collect();
    let reassignments = under_way.iter().map(|&(tp, name, partition)| {
        let reported = |id: BrokerId| sizes.get(&(id, name.to_owned(), tp.partition.get()));
        let size = |id: BrokerId| reported(id).map(|reported| reported.size_bytes);
        let lacks_room = |id: &&BrokerId| reported(**id).is_some_and(|reported| reported.lacks_room);
        let waiting = partition
            .adding
            .iter()
            .filter(|id| !partition.isr.contains(id))
            .filter(lacks_room);
        let copies = partition
            .adding
            .iter()
            .filter(|id| !partition.removing.contains(id));
        let observed: Vec<_> = observed_copies(&sizes, (tp, name, partition)).collect();
        let gains = observed.iter().map(|copy| copy.progress.gain_bytes_per_second);
        let times: Option<Vec<_>> = observed.iter().map(ObservedCopy::seconds_left).collect();
        Reassignment {
            gain_bytes_per_second: gains.reduce(|sum, gain| sum + gain),
            seconds_left: times.and_then(|times| times.into_iter().max()),
            topic: name.to_owned(),
            partition: tp.partition.get(),
            target: ids(&partition.target()),
            adding: ids(&partition.adding),
            removing: ids(&partition.removing),
            leader_bytes: partition.leader.and_then(size),
            copied_bytes: copies.map(|&id| size(id)).sum(),
            lack_room: waiting.map(|id| id.get()).collect(),
            grows_to_default_factor: image.is_growing_to_default(tp),
        }
    });
    ListReassignmentsResponse {
        reassignments: reassignments.collect(),
    }
}

/// Adds the reassignments whose copies do not gain on their leaders to `stuck`. The controller, which reports the other
/// reasons, does not know the copies' progress.
pub(super) async fn add_stalled_copies(
    service: &CallerScopedBrokerService,
    image: &ClusterImage,
    stuck: &mut Vec<StuckReplica>,
) {
    let under_way = under_way(image);
    let sizes = sizes(service, &under_way).await;
    let (moves, all): (Vec<_>, Vec<_>) = under_way
        .iter()
        .flat_map(|&moved| observed_copies(&sizes, moved).map(move |copy| (moved, copy)))
        .unzip();
    let totals = CopyTotals::of(&all);
    let reported: BTreeSet<_> = stuck
        .iter()
        .map(|known| (known.topic.clone(), known.partition))
        .collect();
    for ((tp, name, partition), copy) in moves.into_iter().zip(&all) {
        let Some(obstacle) = copy.obstacle(&totals) else {
            continue;
        };
        let index = tp.partition.get();
        // A full disk is reported as such.
        let destination = sizes.get(&(copy.to, name.to_owned(), index));
        let is_explained =
            destination.is_some_and(|size| size.lacks_room) || reported.contains(&(name.to_owned(), index));
        if !is_explained {
            let (why, next_step) = copy.explain(obstacle);
            stuck.push(StuckReplica {
                topic: name.to_owned(),
                partition: index,
                broker_id: partition.removing.first().unwrap_or(&copy.to).get(),
                why,
                next_step,
            });
        }
    }
}

/// A partition that is being reassigned, with its topic's name.
type MovingPartition<'a> = (TopicPartition, &'a str, &'a PartitionRegistration);

fn under_way(image: &ClusterImage) -> Vec<MovingPartition<'_>> {
    let moving = image.reassigned.iter().filter_map(|&tp| {
        let name = image.topics.get(&tp.topic_id)?.name.as_str();
        Some((tp, name, &**image.partition(tp)?))
    });
    moving.collect()
}

/// The partition's copies whose progress its leader has reported.
fn observed_copies<'a>(
    sizes: &'a ReplicaSizes,
    (tp, name, partition): MovingPartition<'a>,
) -> impl Iterator<Item = ObservedCopy> + 'a {
    let report = move |from: BrokerId, to: BrokerId| {
        let size = sizes.get(&(from, name.to_owned(), tp.partition.get()))?;
        size.copies.iter().find(|copy| copy.to == to.get()).cloned()
    };
    partition.adding.iter().filter_map(move |&to| {
        let leader = partition.leader?;
        let sender = report(leader, to)?;
        Some(ObservedCopy {
            leader,
            to,
            progress: sender.progress?,
            sender,
            receiver: report(to, to),
        })
    })
}

/// Replica sizes by broker, topic and partition.
type ReplicaSizes = BTreeMap<(BrokerId, String, i32), ReplicaSize>;

/// Fetches the log sizes of the partitions being reassigned, concurrently from their leaders and from the brokers that
/// are gaining a replica. Brokers that do not respond are omitted.
async fn sizes(service: &CallerScopedBrokerService, under_way: &[MovingPartition<'_>]) -> ReplicaSizes {
    let mut requested: BTreeMap<BrokerId, BTreeMap<&str, BTreeSet<i32>>> = BTreeMap::new();
    for &(tp, name, partition) in under_way {
        for &id in partition.leader.iter().chain(&partition.adding) {
            let topics = requested.entry(id).or_default();
            topics.entry(name).or_default().insert(tp.partition.get());
        }
    }
    let deadline = Some(Instant::now() + REPLICA_SIZES_TIMEOUT);
    let responses = fan_out(requested.keys().copied(), deadline, |id| {
        let topics = requested[&id].iter().map(|(&topic, partitions)| AssignedTopic {
            topic: topic.to_owned(),
            partitions: partitions.iter().copied().collect(),
        });
        let request = DescribeBrokerRequest {
            broker_id: id.get(),
            sizes_of: topics.collect(),
        };
        async move { Ok(describe_broker(service, request, ForwardingPolicy::Cluster).await?) }
    });
    let mut sizes = ReplicaSizes::new();
    for (id, described) in responses.await {
        for size in described.unwrap_or_default().sizes {
            sizes.insert((id, size.topic.clone(), size.partition), size);
        }
    }
    sizes
}

/// Rejects the whole reassignment request if a partition has an explicit replica list and also a replication factor or
/// `unpin`, which hands the placement back to automatic balancing.
pub(super) fn check(request: &AdminAlterReassignmentsRequest) -> Result<(), Status> {
    let ambiguous = |target: &&PartitionTarget| {
        !target.replicas.is_empty() && (target.replication_factor.is_some() || target.unpin)
    };
    match request.partitions.iter().find(ambiguous) {
        Some(target) => Err(Status::invalid_argument(format!(
            "partition {} of {} has both a replica list and a replication factor or `unpin`; give only one of them",
            target.partition, target.topic
        ))),
        None => Ok(()),
    }
}
