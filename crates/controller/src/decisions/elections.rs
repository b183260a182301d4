//! Requested leader elections and automatic preferred leader rebalancing.

use metadata::{AssignmentOrigin, ClusterImage, configs::is_drained};
use protocol::{
    BrokerId, PartitionEpoch, PartitionIndex, TopicId, TopicPartition,
    grpc::v1::{
        ElectLeadersRequest, KafkaError, MetadataRecord, MoveReason, PartitionRecovery, PartitionRef,
        PartitionResult, RecoverPartitionsRequest,
    },
};

use super::{
    ControllerResult, DecisionContext, ElectionError, ReassignmentError, kafka_error,
    partition_change::{ElectionMode, PartitionChange},
    success,
};

/// Elects preferred leaders or, with `unclean`, any live replica of a leaderless partition. An unclean election is an
/// operator's last resort and may lose data.
///
/// A request that names no partition applies to all, and the response lists only those that needed an election.
pub fn elect_leaders(
    view: DecisionContext<'_>,
    request: &ElectLeadersRequest,
) -> ControllerResult<Vec<PartitionResult>> {
    let election = if request.unclean {
        ElectionMode::Unclean
    } else {
        ElectionMode::Preferred
    };
    let mut new_records = Vec::new();
    let mut results = Vec::new();
    if request.partitions.is_empty() {
        for tp in all_partitions(view.image) {
            let result = elect(view, tp, election);
            if result != Err(ElectionError::NotNeeded) {
                response(&mut new_records, &mut results, reference(view.image, tp), result);
            }
        }
    } else {
        let mut seen = std::collections::BTreeSet::new();
        for named in &request.partitions {
            let found = resolve(view.image, named);
            let result = match found {
                // The partition is named twice, and its election has already run.
                Some(tp) if !seen.insert(tp) => Err(ElectionError::NotNeeded),
                Some(tp) => elect(view, tp, election),
                None => Err(ElectionError::UnknownPartition),
            };
            response(&mut new_records, &mut results, named.clone(), result);
        }
    }
    ControllerResult {
        records: new_records,
        reply: results,
    }
}

/// Moves the leadership of at most `max` partitions to their preferred leaders. The reply is the number moved.
pub fn rebalance_leaders(view: DecisionContext<'_>, max: usize) -> ControllerResult<usize> {
    let not_preferred = view.image.topics.values().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions
            .filter(|(_, partition)| partition.leader != partition.preferred_leader())
            .map(|(&index, _)| TopicPartition::new(topic.id, index))
    });
    let new_records: Vec<_> = not_preferred
        // The count is usually zero, which skips the scan.
        .take(view.image.leader_counts.not_preferred)
        .filter_map(|tp| elect(view, tp, ElectionMode::Preferred).ok())
        .take(max)
        .collect();
    ControllerResult {
        reply: new_records.len(),
        records: new_records,
    }
}

/// Elects replicas that may lack records, for leaderless partitions that have not changed since an operator compared
/// their replicas' logs. If every replica's broker is unregistered, another broker may lead with an empty log.
pub fn recover_partitions(
    view: DecisionContext<'_>,
    request: &RecoverPartitionsRequest,
) -> ControllerResult<Vec<KafkaError>> {
    let mut new_records = Vec::new();
    let mut seen = std::collections::BTreeSet::new();
    let results = request.partitions.iter().map(|requested_change| {
        let named = PartitionRef {
            name: requested_change.topic.clone(),
            partition: requested_change.partition,
            ..PartitionRef::default()
        };
        let elected = match resolve(view.image, &named).filter(|_| !requested_change.topic.is_empty()) {
            Some(tp) if !seen.insert(tp) => Err(ElectionError::NotNeeded),
            Some(tp) => recover(view, tp, requested_change),
            None => Err(ElectionError::UnknownPartition),
        };
        match elected {
            Ok(record) => {
                new_records.push(record);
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

fn recover(
    view: DecisionContext<'_>,
    tp: TopicPartition,
    requested_change: &PartitionRecovery,
) -> Result<MetadataRecord, ElectionError> {
    let change = PartitionChange::of(view, tp).ok_or(ElectionError::UnknownPartition)?;
    let (partition, leader) = (change.old(), BrokerId(requested_change.leader));
    let (shown, current) = (
        PartitionEpoch(requested_change.partition_epoch),
        partition.partition_epoch,
    );
    if current != shown {
        return Err(ElectionError::ChangedSince { shown, current });
    }
    if partition.leader.is_none() && partition.elr == [leader] && view.is_eligible(leader) {
        // The last member would lead if its replica were usable. The accepted loss lets it replace a missing log.
        return change
            .with_state(|state| {
                state.unclean_epoch = Some(partition.leader_epoch.next());
                state.compared = vec![leader];
            })
            .electing(ElectionMode::Chosen(leader))
            .record(|id| view.is_eligible(id))
            .ok_or(ElectionError::NoneAvailable);
    }
    if partition.leader.is_some() || partition.replicas.contains(&leader) || !view.is_eligible(leader) {
        return elect(view, tp, ElectionMode::Chosen(leader));
    }
    // A fenced broker may only be stopped. Unregistering it is the operator's statement that it is gone for good.
    let is_registered = |id: &&BrokerId| view.image.brokers.contains_key(*id);
    if let Some(&registered) = partition.replicas.iter().find(is_registered) {
        return Err(ElectionError::ReplicaRegistered(registered));
    }
    if view.image.mirrors.unpromoted(tp.topic_id).is_some() {
        return Err(ElectionError::MirrorLogReset);
    }
    let room = view.replica_limits.check(view.image, &[vec![leader]]);
    room.map_err(ReassignmentError::from)?;
    let origin = AssignmentOrigin {
        reason: MoveReason::Operator,
        pinned: Vec::new(),
        named_while_drained: Vec::new(),
        factor: view.image.partition_factor_origin(tp),
    };
    let replicas = substitutes(view, leader, partition.target().len());
    change
        .replacing_all_with(replicas)
        .with_origin(origin)
        .electing(ElectionMode::Chosen(leader))
        .record(|id| view.is_eligible(id))
        .ok_or(ElectionError::NoneAvailable)
}

/// Chooses up to `count` brokers for a partition that is recovered with an empty log: `leader`, then the brokers after
/// it in id order that can take a replica. Followers are therefore spread as evenly as the leaders are.
fn substitutes(view: DecisionContext<'_>, leader: BrokerId, count: usize) -> Vec<BrokerId> {
    let ids = || view.image.brokers.keys().copied();
    let others = ids()
        .filter(|&id| id > leader)
        .chain(ids().filter(|&id| id < leader));
    let followers = others.filter(|&id| {
        view.is_eligible(id)
            && !is_drained(view.image, id)
            && view.replica_limits.check(view.image, &[vec![id]]).is_ok()
    });
    std::iter::once(leader).chain(followers).take(count).collect()
}

fn elect(
    view: DecisionContext<'_>,
    tp: TopicPartition,
    election: ElectionMode,
) -> Result<MetadataRecord, ElectionError> {
    let change = PartitionChange::of(view, tp).ok_or(ElectionError::UnknownPartition)?;
    let partition = change.old();
    match election {
        ElectionMode::Preferred => {
            if partition.leader.is_some() && partition.leader == partition.preferred_leader() {
                return Err(ElectionError::NotNeeded);
            }
            let available = partition.preferred_leader().is_some_and(|id| {
                partition.isr.contains(&id)
                    && view.is_eligible(id)
                    && !view.disks.speeds.slow().is_demoted(partition, id)
            });
            if !available {
                return Err(ElectionError::PreferredNotAvailable);
            }
        }
        ElectionMode::Unclean
        | ElectionMode::Chosen(_)
        | ElectionMode::Compared { .. }
        | ElectionMode::AsConfigured => {
            if partition.leader.is_some() {
                return Err(ElectionError::NotNeeded);
            }
        }
    }
    change
        .electing(election)
        .record(|id| view.is_eligible(id))
        .ok_or(ElectionError::NoneAvailable)
}

fn response(
    new_records: &mut Vec<MetadataRecord>,
    results: &mut Vec<PartitionResult>,
    partition: PartitionRef,
    result: Result<MetadataRecord, ElectionError>,
) {
    let error = match result {
        Ok(record) => {
            new_records.push(record);
            success()
        }
        Err(error) => kafka_error(&error),
    };
    results.push(PartitionResult {
        partition: Some(partition),
        error: Some(error),
    });
}

pub(super) fn all_partitions(image: &ClusterImage) -> impl Iterator<Item = TopicPartition> {
    image.topics.iter().flat_map(|(&id, topic)| {
        topic
            .partitions
            .keys()
            .map(move |&partition| TopicPartition::new(id, partition))
    })
}

fn reference(image: &ClusterImage, tp: TopicPartition) -> PartitionRef {
    PartitionRef {
        name: image
            .topics
            .get(&tp.topic_id)
            .map_or_default(|topic| topic.name.to_string()),
        topic_id: tp.topic_id.to_vec().into(),
        partition: tp.partition.get(),
    }
}

/// Looks up the partition that a request names, by topic name or topic id.
pub(super) fn resolve(image: &ClusterImage, named: &PartitionRef) -> Option<TopicPartition> {
    let topic_id = if named.name.is_empty() {
        TopicId::from_slice(&named.topic_id)?
    } else {
        *image.topic_ids.get(named.name.as_str())?
    };
    let tp = TopicPartition::new(topic_id, PartitionIndex(named.partition));
    image.partition(tp).map(|_| tp)
}
