//! ISR changes, which partition leaders request with compare-and-set semantics (KIP-497, KIP-841, KIP-903).

use metadata::{PartitionRegistration, configs::min_insync_replicas};
use protocol::{
    BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionEpoch, PartitionIndex, TopicId, TopicPartition,
    grpc::v1::{
        AlterPartition, AlterPartitionsRequest, AlteredPartition, IsrMember, MetadataRecord,
        PartitionDeletion,
    },
};

use super::{
    AlterPartitionError, BrokerError, ControllerResult, DecisionContext, kafka_error,
    partition_change::PartitionChange, success,
};

/// Decides each partition's ISR change separately. An unchanged ISR succeeds without a metadata record. The whole
/// request is rejected only if the sender is not the broker's registered incarnation.
pub fn alter_partitions(
    view: DecisionContext<'_>,
    request: &AlterPartitionsRequest,
) -> Result<ControllerResult<Vec<AlteredPartition>>, BrokerError> {
    let sender = BrokerId(request.broker_id);
    view.incarnation(sender, BrokerEpoch(request.broker_epoch))?;
    if let Some(deletion) = &request.deletion {
        return Ok(store_deletion(view, sender, deletion));
    }
    let mut new_records = Vec::new();
    let mut seen = std::collections::BTreeSet::new();
    let results = request.partitions.iter().map(|requested_change| {
        let decided = if seen.insert((requested_change.topic_id.clone(), requested_change.partition)) {
            alter(view, sender, requested_change)
        } else {
            Err(AlterPartitionError::Invalid(
                "the partition appears twice in the request",
            ))
        };
        match decided {
            Ok((partition, record)) => {
                new_records.extend(record);
                if partition.leader == Some(sender) {
                    altered(requested_change, &partition)
                } else {
                    // The ISR change completed a reassignment, which moved leadership away from the sender.
                    refused(requested_change, &AlterPartitionError::NewLeaderElected)
                }
            }
            Err(error) => refused(requested_change, &error),
        }
    });
    let results = results.collect();
    Ok(ControllerResult {
        records: new_records,
        reply: results,
    })
}

/// Stores a DeleteRecords request, so that a replica which has missed it deletes the records before it leads.
fn store_deletion(
    view: DecisionContext<'_>,
    sender: BrokerId,
    deletion: &PartitionDeletion,
) -> ControllerResult<Vec<AlteredPartition>> {
    // The partition epoch does not matter, because the ISR stays as it is.
    let named = AlterPartition {
        topic_id: deletion.topic_id.clone(),
        partition: deletion.partition,
        leader_epoch: deletion.leader_epoch,
        ..AlterPartition::default()
    };
    let stored = change_by_leader(view, sender, &named).map(|change| {
        let reply = altered(&named, change.old());
        let new = Some((LeaderEpoch(deletion.leader_epoch), Offset(deletion.offset)));
        let change = change.with_state(|state| state.deletion = state.deletion.max(new));
        (change.record(|id| view.is_eligible(id)), reply)
    });
    let (record, reply) = stored.unwrap_or_else(|error| (None, refused(&named, &error)));
    ControllerResult {
        records: record.into_iter().collect(),
        reply: vec![reply],
    }
}

/// Returns the partition's new state, and the record for the change if there is one.
fn alter(
    view: DecisionContext<'_>,
    sender: BrokerId,
    requested_change: &AlterPartition,
) -> Result<(PartitionRegistration, Option<MetadataRecord>), AlterPartitionError> {
    let change = change_by_leader(view, sender, requested_change)?;
    let old = change.old();
    let partition_epoch = PartitionEpoch(requested_change.partition_epoch);
    if partition_epoch < old.partition_epoch {
        return Err(AlterPartitionError::OldPartitionEpoch {
            presented: partition_epoch,
            current: old.partition_epoch,
        });
    }
    let isr = new_isr(view, old, sender, &requested_change.new_isr)?;
    let min_isr = min_insync_replicas(view.image, change.topic(), old);
    let mut joining = isr.iter().filter(|id| !old.isr.contains(id));
    if let Some(&broker) =
        joining.find(|&&id| view.disks.speeds.slow().excludes(view.image, old, id, min_isr))
    {
        let why = "it is slow, and the ISR does not need it";
        return Err(AlterPartitionError::Ineligible { broker, why });
    }
    Ok(match change.with_isr(isr).decide(|id| view.is_eligible(id)) {
        Some((new, record)) => (new, Some(record)),
        None => (old.clone(), None),
    })
}

/// Starts a change to the partition, if the sender leads it in the requested leader epoch.
fn change_by_leader<'a>(
    view: DecisionContext<'a>,
    sender: BrokerId,
    requested_change: &AlterPartition,
) -> Result<PartitionChange<'a>, AlterPartitionError> {
    let topic_id = TopicId::from_slice(&requested_change.topic_id)
        .filter(|id| view.image.topics.contains_key(id))
        .ok_or(AlterPartitionError::UnknownTopic)?;
    let tp = TopicPartition::new(topic_id, PartitionIndex(requested_change.partition));
    let change = PartitionChange::of(view, tp).ok_or(AlterPartitionError::UnknownPartition)?;
    let old = change.old();
    let leader_epoch = LeaderEpoch(requested_change.leader_epoch);
    let partition_epoch = PartitionEpoch(requested_change.partition_epoch);
    if leader_epoch > old.leader_epoch || partition_epoch > old.partition_epoch {
        return Err(AlterPartitionError::ControllerBehind);
    }
    if leader_epoch < old.leader_epoch {
        return Err(AlterPartitionError::FencedLeaderEpoch {
            presented: leader_epoch,
            current: old.leader_epoch,
        });
    }
    if old.leader != Some(sender) {
        return Err(AlterPartitionError::Invalid(
            "the sender is not the partition's leader",
        ));
    }
    Ok(change)
}

/// Validates the requested ISR and returns it in replica order, so that equal sets are equal lists.
fn new_isr(
    view: DecisionContext<'_>,
    old: &PartitionRegistration,
    sender: BrokerId,
    members: &[IsrMember],
) -> Result<Vec<BrokerId>, AlterPartitionError> {
    let named: std::collections::BTreeSet<_> = members.iter().map(|m| BrokerId(m.broker_id)).collect();
    if named.len() != members.len() {
        return Err(AlterPartitionError::Invalid("an ISR member appears twice"));
    }
    if !named.contains(&sender) {
        return Err(AlterPartitionError::Invalid("the leader is not in the ISR"));
    }
    if named.iter().any(|id| !old.replicas.contains(id)) {
        return Err(AlterPartitionError::Invalid("an ISR member is not a replica"));
    }
    for member in members {
        let broker = BrokerId(member.broker_id);
        let ineligible = |why| AlterPartitionError::Ineligible { broker, why };
        let registration = view
            .image
            .brokers
            .get(&broker)
            .ok_or_else(|| ineligible("the broker is not registered"))?;
        if registration.epoch != BrokerEpoch(member.broker_epoch) {
            return Err(ineligible(
                "the broker has registered again, with a new broker epoch, since its replica caught up",
            ));
        }
        if registration.fenced {
            return Err(ineligible("the broker is fenced"));
        }
        if registration.in_controlled_shutdown {
            return Err(ineligible("the broker is shutting down"));
        }
    }
    if named.len() == old.isr.len() && old.isr.iter().all(|id| named.contains(id)) {
        // Keep the old order if the members are unchanged, so that no record is written.
        return Ok(old.isr.clone());
    }
    Ok(old
        .replicas
        .iter()
        .copied()
        .filter(|id| named.contains(id))
        .collect())
}

fn refused(requested_change: &AlterPartition, error: &AlterPartitionError) -> AlteredPartition {
    AlteredPartition {
        topic_id: requested_change.topic_id.clone(),
        partition: requested_change.partition,
        error: Some(kafka_error(error)),
        leader: -1,
        leader_epoch: -1,
        partition_epoch: -1,
        isr: Vec::new(),
    }
}

fn altered(requested_change: &AlterPartition, partition: &PartitionRegistration) -> AlteredPartition {
    AlteredPartition {
        topic_id: requested_change.topic_id.clone(),
        partition: requested_change.partition,
        error: Some(success()),
        leader: metadata::records::leader_to_record(partition.leader),
        leader_epoch: partition.leader_epoch.get(),
        partition_epoch: partition.partition_epoch.get(),
        isr: partition.isr.iter().map(|id| id.get()).collect(),
    }
}
