//! Starts, redirects and cancels partition reassignments (KIP-455). [`PartitionChange`] completes a reassignment as
//! part of the change that meets its last condition.

use std::collections::BTreeSet;

use metadata::{
    AssignmentOrigin, ClusterImage, PartitionRegistration,
    configs::policies::{PolicyCheck, TopicShape, TopicState},
    configs::{cordons, is_drained, is_registry_topic, min_insync_replicas, unclean_leader_election},
};
use protocol::{
    BrokerId, TopicPartition,
    grpc::v1::{
        AlterPartitionReassignmentsRequest, AlterReassignment, FactorOrigin, KafkaError, MetadataRecord,
        MoveReason,
    },
};

use super::{
    ControllerResult, DecisionContext, ReassignmentError, ReplicaPlacer, elections::resolve, kafka_error,
    partition_change::PartitionChange, success,
};

/// Validates and decides the reassignment of each partition in the request separately. The target replicas are pinned
/// to their brokers, so that the balancer does not move them, unless the request only stands for a new replication
/// factor. A repeated request succeeds without a new metadata record.
pub fn alter_reassignments(
    view: DecisionContext<'_>,
    request: &AlterPartitionReassignmentsRequest,
    seed: u64,
) -> ControllerResult<Vec<KafkaError>> {
    let mut placer = ReplicaPlacer::new(view, seed);
    let mut new_records = Vec::new();
    let mut seen = BTreeSet::new();
    let results = request.partitions.iter().map(|requested_change| {
        let tp = requested_change
            .partition
            .as_ref()
            .and_then(|named| resolve(view.image, named));
        let tp = tp.ok_or(ReassignmentError::UnknownPartition);
        let decided = tp.and_then(|tp| {
            if !seen.insert(tp) {
                return Err(ReassignmentError::NamedTwice);
            }
            alter(
                view,
                tp,
                requested_change,
                request.allow_replication_factor_change,
                &mut placer,
            )
        });
        match decided {
            Ok(record) => {
                new_records.extend(record);
                success()
            }
            Err(error) => kafka_error(&error),
        }
    });
    let reply = results.collect();
    ControllerResult {
        records: new_records,
        reply,
    }
}

fn alter(
    view: DecisionContext<'_>,
    tp: TopicPartition,
    requested_change: &AlterReassignment,
    allow_replication_factor_change: bool,
    placer: &mut ReplicaPlacer<'_>,
) -> Result<Option<MetadataRecord>, ReassignmentError> {
    if requested_change.unpin {
        return unpin(view, tp);
    }
    // Who chooses only the replication factor pins no new broker.
    let origin = view.image.assignment_origins.get(&tp);
    let pinned_before = origin.map_or_default(|origin| origin.pinned.clone());
    let (target, pinned) = match &requested_change.target {
        Some(target) => {
            let target: Vec<_> = target.ids.iter().copied().map(BrokerId).collect();
            let partition = view.image.partition(tp);
            let changes_factor =
                partition.is_some_and(|partition| partition.original().len() != target.len());
            if requested_change.may_mean_factor && changes_factor {
                (target, pinned_before)
            } else {
                (target.clone(), target)
            }
        }
        None if requested_change.replication_factor != 0 => (
            resized(view, tp, requested_change.replication_factor, placer)?,
            pinned_before,
        ),
        None => return cancel(view, tp),
    };
    if !allow_replication_factor_change {
        let now = view
            .image
            .partition(tp)
            .map_or(0, |partition| partition.target().len());
        if now != target.len() {
            let wanted = target.len();
            return Err(ReassignmentError::ReplicationFactor { now, wanted });
        }
    }
    let partition = view
        .image
        .partition(tp)
        .ok_or(ReassignmentError::UnknownPartition)?;
    let named = if requested_change.target.is_some() {
        &target[..]
    } else {
        &[]
    };
    if requested_change.target.is_some() {
        check_registered(view, &target)?;
    } else if partition.target() == target && !confirms_factor(view.image, tp) {
        return Ok(None);
    }
    check_policies(view, tp, partition.target().len(), target.len())?;
    let origin = by_operator(view, tp, pinned, named);
    reassign(view, tp, &target, Some(origin), placer)
}

/// Checks a change of one partition's replication factor against the topic policies.
fn check_policies(
    view: DecisionContext<'_>,
    tp: TopicPartition,
    from: usize,
    to: usize,
) -> Result<(), ReassignmentError> {
    let topic = view.image.topics.get(&tp.topic_id);
    let topic = topic.ok_or(ReassignmentError::UnknownPartition)?;
    let [before, after] = [from, to].map(|factor| TopicState {
        image: view.image,
        shape: Some(TopicShape::uniform(topic.partitions.len(), factor)),
    });
    Ok(PolicyCheck::new(view.defaults).check(&topic.name, &before, &after)?)
}

/// Whether a request for the present replication factor must be recorded, so that the cluster never raises it.
fn confirms_factor(image: &ClusterImage, tp: TopicPartition) -> bool {
    match image.partition_factor_origin(tp) {
        FactorOrigin::Operator => false,
        FactorOrigin::Cluster => true,
        // The health report warns of these until an operator has confirmed them.
        FactorOrigin::Unspecified => {
            let topic = image.topics.get(&tp.topic_id);
            topic.is_some_and(|topic| image.is_internal(topic) || is_registry_topic(image, &topic.name))
                || image
                    .partition(tp)
                    .is_some_and(|partition| partition.target().len() == 1)
        }
    }
}

/// Builds the [`AssignmentOrigin`] for an operator's reassignment that lists the brokers in `named`. Adding a replica
/// to a drained broker overrides the drain; keeping a replica that is already there does not.
fn by_operator(
    view: DecisionContext<'_>,
    tp: TopicPartition,
    pinned: Vec<BrokerId>,
    named: &[BrokerId],
) -> AssignmentOrigin {
    let earlier = view.image.assignment_origins.get(&tp);
    let target = view
        .image
        .partition(tp)
        .map_or_default(|partition| partition.target());
    let overrides_drain = |id: &BrokerId| {
        let is_added = named.contains(id) && !target.contains(id);
        is_drained(view.image, *id)
            && (is_added || earlier.is_some_and(|origin| origin.named_while_drained.contains(id)))
    };
    AssignmentOrigin {
        reason: MoveReason::Operator,
        named_while_drained: pinned.iter().copied().filter(overrides_drain).collect(),
        pinned,
        factor: FactorOrigin::Unspecified,
    }
}

/// Unpins the partition's replicas so that the balancer may move them, even if the metadata does not record who placed
/// them.
fn unpin(view: DecisionContext<'_>, tp: TopicPartition) -> Result<Option<MetadataRecord>, ReassignmentError> {
    let change = PartitionChange::of(view, tp).ok_or(ReassignmentError::UnknownPartition)?;
    let origin = view.image.assignment_origins.get(&tp);
    let unpinned = AssignmentOrigin {
        reason: origin.map_or(MoveReason::Operator, |origin| origin.reason),
        pinned: Vec::new(),
        named_while_drained: Vec::new(),
        factor: view.image.partition_factor_origin(tp),
    };
    Ok(change.with_origin(unpinned).record(|id| view.is_eligible(id)))
}

/// The partition's target replicas for a new replication factor.
fn resized(
    view: DecisionContext<'_>,
    tp: TopicPartition,
    factor: i32,
    placer: &mut ReplicaPlacer<'_>,
) -> Result<Vec<BrokerId>, ReassignmentError> {
    let partition = view
        .image
        .partition(tp)
        .ok_or(ReassignmentError::UnknownPartition)?;
    let is_whole = |id| partition.isr.contains(&id);
    let count = usize::try_from(factor).ok().filter(|&count| count > 0);
    let target = count.and_then(|count| placer.resize(tp, &partition.target(), count, is_whole));
    target.ok_or(ReassignmentError::Unplaceable(factor))
}

/// Starts a reassignment to `target`, or redirects the one in progress. Without an `origin`, it is unknown afterwards who
/// chose the replicas.
pub(super) fn reassign(
    view: DecisionContext<'_>,
    tp: TopicPartition,
    target: &[BrokerId],
    origin: Option<AssignmentOrigin>,
    placer: &mut ReplicaPlacer<'_>,
) -> Result<Option<MetadataRecord>, ReassignmentError> {
    let change = PartitionChange::of(view, tp).ok_or(ReassignmentError::UnknownPartition)?;
    check_target(view, change.old(), target)?;
    let is_barred =
        |id: &&BrokerId| !change.old().replicas.contains(id) && cordons::covers_broker(view.image, **id);
    if let Some(id) = target.iter().find(is_barred) {
        return Err(ReassignmentError::Assignment(format!(
            "all log directories of broker {id} are in cordoned.log.dirs"
        )));
    }
    let change = if change.old().target() == target {
        change
    } else {
        change.reassigned_to(target, |broker| placer.directory(broker, tp))
    };
    let change = match origin {
        Some(origin) => change.with_origin(origin),
        None => change,
    };
    Ok(change.record(|id| view.is_eligible(id)))
}

/// Checks that the target's brokers are registered. As in Kafka, a broker may be down; it copies the replica when it
/// returns.
fn check_registered(view: DecisionContext<'_>, target: &[BrokerId]) -> Result<(), ReassignmentError> {
    match target.iter().find(|id| !view.image.brokers.contains_key(*id)) {
        Some(id) => Err(ReassignmentError::Assignment(format!(
            "broker {id} is not registered"
        ))),
        None => Ok(()),
    }
}

fn check_target(
    view: DecisionContext<'_>,
    partition: &PartitionRegistration,
    target: &[BrokerId],
) -> Result<(), ReassignmentError> {
    let reject = |why: String| Err(ReassignmentError::Assignment(why));
    if target.is_empty() {
        return reject("the replica list is empty".to_owned());
    }
    if target.iter().collect::<BTreeSet<_>>().len() != target.len() {
        return reject("a broker appears twice in the replica list".to_owned());
    }
    let new = target
        .iter()
        .copied()
        .filter(|id| !partition.replicas.contains(id));
    Ok(view.replica_limits.check(view.image, &[new.collect()])?)
}

/// Restores the replicas from before the reassignment. Unless unclean elections are enabled, this is rejected if it
/// would leave acknowledged records on fewer than `min.insync.replicas` replicas, or if none of the original replicas
/// could lead. KIP-455 would leave such a partition without a leader.
fn cancel(
    view: DecisionContext<'_>,
    tp: TopicPartition,
) -> Result<Option<MetadataRecord>, ReassignmentError> {
    let change = PartitionChange::of(view, tp).ok_or(ReassignmentError::UnknownPartition)?;
    let old = change.old();
    if !old.is_reassigned() {
        return Err(ReassignmentError::NotInProgress);
    }
    let original = old.original();
    // The replicas that have every acknowledged record.
    let members = || old.isr.iter().chain(&old.elr).copied();
    let remaining: Vec<_> = members().filter(|id| original.contains(id)).collect();
    let enough = min_insync_replicas(view.image, change.topic(), old);
    let loses_copies = remaining.len() < members().count() && remaining.len() < enough;
    let loses_leader = old.leader.is_some() && !remaining.iter().any(|&id| view.is_eligible(id));
    if (loses_copies || loses_leader) && !unclean_leader_election(view.image, change.topic(), view.defaults) {
        return Err(ReassignmentError::Assignment(format!(
            "of the original replicas [{}], only [{}] are in sync, but {enough} are required; wait until more \
             have caught up, or choose other replicas",
            listed(&original),
            listed(&remaining)
        )));
    }
    Ok(change
        .with_original()
        .with_origin(by_operator(view, tp, original, &[]))
        .record(|id| view.is_eligible(id)))
}

fn listed(ids: &[BrokerId]) -> String {
    let ids: Vec<_> = ids.iter().map(ToString::to_string).collect();
    ids.join(", ")
}
