//! Registration, fencing, controlled shutdown and failed replicas.

use std::collections::BTreeMap;

use metadata::{
    BrokerRegistration, ClusterImage, PartitionRegistration,
    configs::{NodeDefaults, flush_messages, node_keys, stored},
    records,
};
use protocol::{
    BrokerEpoch, BrokerId, DirectoryId, IncarnationId, PartitionIndex, TopicId, TopicPartition,
    grpc::v1::{
        BrokerChangeRecord, DamagedPartition, MetadataRecord, Register, RegisterBrokerRecord,
        UnregisterBrokerRecord, metadata_record::Record,
    },
};

use super::{
    BrokerError, ControllerResult, DecisionContext, RegisterError,
    absent::{is_absent, is_to_be_replaced},
    directories::{DirectoryReplicaCounts, moved_to},
    drain::{marker_after_registration, marker_after_unregistration},
    features::check_levels,
    found_directories::{BrokerReportedLogDirs, ReplicaLogDirLocation, placeholder_for, version_of},
    log_comparison::needs_comparison_first,
    partition_change::{PartitionChange, partitions_of},
    replaced_machines::check_not_replaced,
};

/// The result of registering a broker: a new registration, or the existing one of the same process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RegistrationResult {
    /// The broker's id.
    pub broker: BrokerId,
    /// The broker epoch that the registered process uses from now on.
    pub epoch: BrokerEpoch,
    /// Whether this broker process registered for the first time. It is false if an already registered process only
    /// opened a new session.
    pub new_incarnation: bool,
}

/// Registers the sender of `request`.
///
/// A new incarnation gets an epoch (at least `next_epoch`, the offset of its entry) and starts fenced. The same records
/// fence the old incarnation: every partition it led gets another leader or none, with a new leader epoch, even at
/// replication factor 1.
///
/// A replica whose directory is missing or is a stale copy (`found_directories`) leaves the ISR and ELR, and is rebuilt
/// if another replica can lead. If none can, it keeps its assignment, and the partition stays offline until the
/// directory returns or an operator runs an unclean election. Electing an empty disk or a backup would permanently lose
/// the records in the real directory and truncate other replicas to the copy. While the broker has an unusable
/// directory, a missing one may be on that disk, so its replicas keep their assignments and are not elected, whether or
/// not the partition has a leader (KIP-858).
///
/// A replica that reports a loss leaves the ISR and ELR: its acknowledged records were in a lost page cache, it is
/// damaged, or it may have been restored from a snapshot of the broker's last run. If it is the last member, the
/// replicas' logs are compared.
///
/// A broker whose binary does not support a finalized feature level is rejected, because it would misread the metadata
/// log. So is a broker that would not enforce the cluster's ACLs, and one on a machine that has been replaced.
///
/// A broker process (incarnation) that is already registered keeps its broker epoch and its leaderships.
pub fn register(
    view: DecisionContext<'_>,
    request: &Register,
    next_epoch: BrokerEpoch,
) -> Result<ControllerResult<RegistrationResult>, RegisterError> {
    let mut registration = registration(request, next_epoch)?;
    let id = registration.id;
    let levels = request.hello.as_ref().map_or(&[][..], |hello| &hello.features);
    check_levels(view.image, levels).map_err(|why| RegisterError::FeatureLevel { broker: id, why })?;
    if let Some(file) = &request.file_settings {
        stored::check_authorizer(view.image, stored::ReadBy::Brokers, id, file)?;
    }
    let known = view.image.brokers.get(&id);
    let file_records = |epoch| {
        let file = request.file_settings.as_ref();
        file.map_or_else(Vec::new, |file| {
            stored::records_for_broker_file(view.image, id, epoch, file)
        })
    };
    if let Some(known) = known {
        if known.incarnation == registration.incarnation {
            return Ok(ControllerResult {
                // There are none, unless a controller of 0.6.0 has registered this process.
                records: file_records(known.epoch),
                reply: RegistrationResult {
                    broker: id,
                    epoch: known.epoch,
                    new_incarnation: false,
                },
            });
        }
        registration.epoch = registration.epoch.max(BrokerEpoch(known.epoch.get() + 1));
    }
    check_not_replaced(view, request, &registration)?;
    let damaged = topic_partitions(&request.damaged).map_err(RegisterError::Malformed)?;
    let flush_defaults = NodeDefaults::of_broker(id, static_flush(request));
    let directories = BrokerReportedLogDirs::of(request, &registration, known.map(|known| &**known));
    // A broker records a shutdown in its log directories before it requests one, so these are an earlier snapshot.
    let may_be_restored = request.has_copied_log_dir
        || request.is_unclean_start && known.is_some_and(|known| known.in_controlled_shutdown);
    let mut filling = DirectoryReplicaCounts::of(view, &registration);
    let mut new_records = vec![records::register_broker_record(&registration)];
    new_records.extend(marker_after_registration(view.image, &registration));
    new_records.extend(file_records(registration.epoch));
    for tp in partitions_of(view, id) {
        let Some(change) = PartitionChange::of(view, tp) else {
            continue;
        };
        let partition = change.old();
        let place = directories.place(partition.directory_of(id).unwrap_or(DirectoryId::ZERO));
        let (directory, begins_again) = match place {
            ReplicaLogDirLocation::Known(directory) => (directory, false),
            ReplicaLogDirLocation::Unusable(kept_as) => (kept_as, false),
            ReplicaLogDirLocation::Unassigned => (filling.take_emptiest(), false),
            ReplicaLogDirLocation::Absent { kept_as, .. } if !change.has_other_leader_candidate(id) => {
                (kept_as, false)
            }
            ReplicaLogDirLocation::Absent { instead, .. } => {
                (instead.unwrap_or_else(|| filling.take_emptiest()), true)
            }
        };
        let cache_gone =
            request.may_have_lost_data && flush_messages(view.image, change.topic(), &flush_defaults) != 1;
        let is_suspect = may_be_restored && matches!(place, ReplicaLogDirLocation::Known(_));
        let is_damaged = damaged.contains(&tp);
        let is_member = partition.isr.contains(&id) || partition.elr.contains(&id);
        let has_other_copy = partition
            .replicas
            .iter()
            .any(|other| *other != id && view.image.brokers.contains_key(other));
        let change = change.with_state(|state| {
            // Its log may have changed while it was down.
            state.compared.retain(|&other| other != id);
            if !state.is_comparing {
                state.incomplete.retain(|&other| other != id);
            }
        });
        let is_replaceable = has_other_member(view, partition, id);
        let change = if begins_again || is_replaceable && (cache_gone || is_suspect || is_damaged) {
            change.without_lost(id)
        } else if !is_member || is_absent(directory) {
            change.without(id)
        } else {
            let has_loss = cache_gone || is_damaged || is_suspect && request.has_copied_log_dir;
            let change = if has_loss && has_other_copy {
                change.without_lost(id)
            } else {
                change.without(id)
            };
            // Only damage is reported. The topic's settings have accepted the loss of a page cache.
            if is_damaged {
                change.with_incomplete(id)
            } else {
                change
            }
        };
        new_records.extend(
            change
                .with_directories(moved_to(partition, id, directory))
                .record(|other| other != id && view.is_eligible(other)),
        );
    }
    Ok(ControllerResult {
        records: new_records,
        reply: RegistrationResult {
            broker: id,
            epoch: registration.epoch,
            new_incarnation: true,
        },
    })
}

fn registration(request: &Register, epoch: BrokerEpoch) -> Result<BrokerRegistration, RegisterError> {
    let malformed = |what: &str| RegisterError::Malformed(what.to_owned());
    let hello = request
        .hello
        .as_ref()
        .ok_or_else(|| malformed("the node handshake (hello) is missing"))?;
    IncarnationId::from_slice(&hello.incarnation_id)
        .filter(|id| !id.is_zero())
        .ok_or_else(|| malformed("the incarnation id is missing"))?;
    if request.internal_address.is_empty() {
        return Err(malformed("the internal address is missing"));
    }
    records::broker_from_record(&RegisterBrokerRecord {
        broker_id: hello.node_id,
        incarnation_id: hello.incarnation_id.clone(),
        broker_epoch: epoch.get(),
        listeners: request.listeners.clone(),
        internal_address: request.internal_address.clone(),
        rack: request.rack.clone(),
        log_dirs: request.log_dirs.clone(),
        version: version_of(request),
    })
    .map_err(RegisterError::Malformed)
}

/// The flush settings from the broker's configuration file, as sent in its registration request. They apply if its last
/// process did not use the stored ones.
fn static_flush(request: &Register) -> BTreeMap<String, String> {
    let set = (request.static_flush_messages != 0).then(|| request.static_flush_messages.to_string());
    set.map(|value| (node_keys::LOG_FLUSH_INTERVAL_MESSAGES.name.to_owned(), value))
        .into_iter()
        .collect()
}

/// Whether another registered broker, fenced or not, is in the partition's ISR or ELR and so has every acknowledged
/// record.
fn has_other_member(view: DecisionContext<'_>, partition: &PartitionRegistration, broker: BrokerId) -> bool {
    partition
        .isr
        .iter()
        .chain(&partition.elr)
        .any(|id| *id != broker && view.image.brokers.contains_key(id))
}

fn topic_partitions(partitions: &[DamagedPartition]) -> Result<Vec<TopicPartition>, String> {
    partitions
        .iter()
        .map(|named| {
            let topic_id = TopicId::from_slice(&named.topic_id)
                .ok_or_else(|| format!("topic id has {} bytes, not 16", named.topic_id.len()))?;
            Ok(TopicPartition::new(topic_id, PartitionIndex(named.partition)))
        })
        .collect()
}

/// Fences a broker, which removes it from leadership and from every ISR until it is unfenced. A broker that is already
/// fenced or unknown is unchanged.
pub fn fence(view: DecisionContext<'_>, broker: BrokerId) -> ControllerResult<()> {
    let Some(registration) = view.image.brokers.get(&broker).filter(|broker| !broker.fenced) else {
        return ControllerResult::unchanged(());
    };
    let mut new_records = vec![change_record(registration, Some(true), None)];
    new_records.extend(leave_in_sync_sets(view, broker));
    ControllerResult {
        records: new_records,
        reply: (),
    }
}

/// Unfences a broker that has caught up, and elects it for leaderless partitions that it can lead. A broker in
/// controlled shutdown stays fenced.
pub fn unfence(
    view: DecisionContext<'_>,
    broker: BrokerId,
    epoch: BrokerEpoch,
) -> Result<ControllerResult<()>, BrokerError> {
    let registration = view.incarnation(broker, epoch)?;
    if !registration.fenced || registration.in_controlled_shutdown {
        return Ok(ControllerResult::unchanged(()));
    }
    let mut new_records = vec![change_record(registration, Some(false), None)];
    // This broker is the only new candidate. Any other would already be the leader.
    new_records.extend(partitions_of(view, broker).filter_map(|tp| {
        let change = PartitionChange::of(view, tp)?;
        let partition = change.old();
        let (leader, directory) = (partition.leader, partition.directory_of(broker));
        // If the partition has a leader, only a replica with a missing directory changes: it is rebuilt.
        if leader.is_some() && !directory.is_some_and(is_to_be_replaced) {
            return None;
        }
        let change = if needs_comparison_first(view, &change, broker) {
            change.comparing()
        } else {
            change
        };
        change.record(|id| id == broker || leader == Some(id))
    }));
    Ok(ControllerResult {
        records: new_records,
        reply: (),
    })
}

/// Moves all leaderships off the broker and removes it from every ISR (KIP-841), so that it can stop without
/// disruption.
pub fn begin_controlled_shutdown(
    view: DecisionContext<'_>,
    broker: BrokerId,
    epoch: BrokerEpoch,
) -> Result<ControllerResult<()>, BrokerError> {
    let registration = view.incarnation(broker, epoch)?;
    if registration.in_controlled_shutdown {
        return Ok(ControllerResult::unchanged(()));
    }
    let mut new_records = vec![change_record(registration, None, Some(true))];
    new_records.extend(leave_in_sync_sets(view, broker));
    Ok(ControllerResult {
        records: new_records,
        reply: (),
    })
}

/// Whether a broker in controlled shutdown may stop, because it leads no partition in `image`. The image must be the
/// committed one.
pub fn may_shut_down(image: &ClusterImage, broker: BrokerId) -> bool {
    let leaving = image
        .brokers
        .get(&broker)
        .is_none_or(|broker| broker.in_controlled_shutdown);
    let mut replicas = image.partitions_by_broker.get(&broker).into_iter().flatten();
    leaving
        && replicas.all(|&tp| {
            image
                .partition(tp)
                .is_none_or(|partition| partition.leader != Some(broker))
        })
}

/// Unregisters a broker. Its replicas stay assigned to it. If the broker registers again, its replicas keep their ISR
/// or ELR membership only if their log directories are unchanged.
pub fn unregister(view: DecisionContext<'_>, broker: BrokerId) -> Result<ControllerResult<()>, BrokerError> {
    let registration = view
        .image
        .brokers
        .get(&broker)
        .ok_or(BrokerError::NotRegistered { broker })?;
    let leaves = |tp| {
        let change = PartitionChange::of(view, tp)?;
        let partition = change.old();
        if !partition.isr.contains(&broker) && !partition.elr.contains(&broker) {
            return None;
        }
        let directory = placeholder_for(registration, partition.directory_of(broker)?);
        change
            .without(broker)
            .with_directories(moved_to(partition, broker, directory))
            .record(|id| id != broker && view.is_eligible(id))
    };
    let mut new_records: Vec<_> = partitions_of(view, broker).filter_map(leaves).collect();
    new_records.extend(marker_after_unregistration(view.image, registration));
    new_records.extend(stored::records_for_unregistered_broker(view.image, broker));
    new_records.push(records::record(Record::UnregisterBroker(
        UnregisterBrokerRecord {
            broker_id: broker.get(),
            broker_epoch: registration.epoch.get(),
        },
    )));
    Ok(ControllerResult {
        records: new_records,
        reply: (),
    })
}

/// Removes replicas that failed on a live broker (a disk error) from the ISR and leadership. A replica that no other
/// can replace stays in the ELR, because its data may be readable after a repair. This function never elects a failed
/// replica.
pub fn fail_replicas(
    view: DecisionContext<'_>,
    broker: BrokerId,
    epoch: BrokerEpoch,
    failed: &[TopicPartition],
) -> Result<ControllerResult<()>, BrokerError> {
    view.incarnation(broker, epoch)?;
    let new_records = failed.iter().filter_map(|&tp| {
        let change = PartitionChange::of(view, tp)?;
        let partition = change.old();
        // The last member's replica may have failed too. Each repeated report of another one would elect it again.
        let may_elect = partition.leader.is_some() || partition.elr.contains(&broker);
        let change = if has_other_member(view, partition, broker) {
            change.without_lost(broker)
        } else if partition.isr.contains(&broker) {
            change.without(broker)
        } else {
            return None;
        };
        change.record(|id| may_elect && id != broker && view.is_eligible(id))
    });
    Ok(ControllerResult {
        records: new_records.collect(),
        reply: (),
    })
}

fn leave_in_sync_sets(view: DecisionContext<'_>, broker: BrokerId) -> impl Iterator<Item = MetadataRecord> {
    partitions_of(view, broker).filter_map(move |tp| {
        let change = PartitionChange::of(view, tp)?;
        if !change.old().isr.contains(&broker) {
            return None;
        }
        change
            .without(broker)
            .record(|id| id != broker && view.is_eligible(id))
    })
}

fn change_record(
    broker: &BrokerRegistration,
    fenced: Option<bool>,
    in_controlled_shutdown: Option<bool>,
) -> MetadataRecord {
    records::record(Record::BrokerChange(BrokerChangeRecord {
        broker_id: broker.id.get(),
        broker_epoch: broker.epoch.get(),
        fenced,
        in_controlled_shutdown,
        log_dirs: None,
    }))
}
