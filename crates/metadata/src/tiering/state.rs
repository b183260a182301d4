//! The rules for changes that concern the whole store. The controller applies them, and so do tests without a controller.

use protocol::grpc::v1::metadata_record::Record;
use protocol::grpc::v1::tier_state_change::Kind;
use protocol::grpc::v1::{
    ManifestSummary, MetadataRecord, RestoreStepRecord, TierBrokerDisk, TierCatchUp, TierPurgeState,
    TierStateChange, TierStateRecord,
};
use protocol::{BrokerId, LeaderEpoch, Offset};

use super::commit::MAX_KEY_BYTES;
use super::{is_inside, pointer_record, purge_record, store_record};
use crate::records::{record, topic_partition};
use crate::{ClusterImage, access, mirrors};

/// Validates a change from `broker`, and returns its records. There are none if it has been applied already.
pub fn state_records(
    image: &ClusterImage,
    broker: BrokerId,
    change: &TierStateChange,
) -> Result<Vec<MetadataRecord>, String> {
    let (tiering, mut made) = (&image.tiering, Vec::new());
    let mut state = TierStateRecord::clone(&tiering.state);
    match change.kind.as_ref().ok_or("the kind of change is unknown")? {
        Kind::Owner(change) => {
            let [current, next] =
                [&state.owner, &change.owner].map(|owner| owner.as_ref().map_or(0, |owner| owner.generation));
            if change.owner != state.owner && (change.previous_generation != current || next <= current) {
                return Err(
                    "another broker has renewed the store's ownership meanwhile; try again".to_owned(),
                );
            }
            state.owner.clone_from(&change.owner);
        }
        Kind::IsReady(is_ready) => {
            let ready = &mut state.ready_brokers;
            ready.retain(|&id| id != broker.get() && image.brokers.contains_key(&BrokerId(id)));
            if *is_ready {
                ready.push(broker.get());
                ready.sort_unstable();
            }
        }
        Kind::Disk(disk) => {
            let disks = &mut state.disks;
            disks.retain(|known| {
                known.broker_id != broker.get() && image.brokers.contains_key(&BrokerId(known.broker_id))
            });
            disks.push(TierBrokerDisk {
                broker_id: broker.get(),
                ..*disk
            });
            disks.sort_unstable_by_key(|known| known.broker_id);
        }
        Kind::ReplaceStore(change) => {
            let current = tiering.store.as_deref().unwrap_or_default();
            if current != change.id {
                if current != change.previous_id || !(1..=64).contains(&change.id.len()) {
                    return Err("the cluster's object store has been replaced meanwhile".to_owned());
                }
                state.replacements = state.replacements.wrapping_add(1);
                state.superseded_generation = None;
                made.push(store_record(&change.id));
            }
        }
        Kind::CatchUp(change) => made = catch_up_records(image, change)?,
        Kind::CancelPurge(directory) => {
            if tiering.purges.get(directory) == Some(&TierPurgeState::Scheduled) {
                made.push(purge_record(directory, TierPurgeState::Ended));
            }
        }
        Kind::Reboot(reboot) => made = super::reboots::reboot_records(image, reboot)?,
        Kind::DiscardedGeneration(generation) => state.discarded_generation = *generation,
        Kind::SupersededGeneration(generation) => {
            state.superseded_generation = state.superseded_generation.max(Some(*generation));
        }
        Kind::LostAcl(change) => {
            if image
                .acls
                .contains(&access::acl_from_record(change.acl.as_ref())?)
                == change.removed
            {
                made.push(record(Record::Acl(change.clone())));
            }
        }
        Kind::LostQuota(change) => made.push(record(Record::ClientQuota(change.clone()))),
        Kind::LostCredential(change) => made.push(record(Record::ScramCredential(change.clone()))),
        Kind::CaughtUpRecovery(start) => state.caught_up_recovery = *start,
        Kind::RestoreStep(step) => {
            if step.len() > 2 * MAX_KEY_BYTES {
                return Err("the name of a restore's step is too long".to_owned());
            }
            if !tiering.restore_steps.contains(step) {
                made.push(record(Record::RestoreStep(RestoreStepRecord {
                    step: step.clone(),
                })));
            }
        }
    }
    if state != *tiering.state {
        made.push(record(Record::TierState(state)));
    }
    Ok(made)
}

/// Moves a pointer to a newer manifest. The new leader epoch makes the leader compare its log with it.
fn catch_up_records(image: &ClusterImage, change: &TierCatchUp) -> Result<Vec<MetadataRecord>, String> {
    let tp = topic_partition(&change.topic_id, change.partition)?;
    let Some(partition) = image.partition(tp) else {
        return Ok(Vec::new());
    };
    let (pointer, mut made) = (image.tiering.pointer(tp).unwrap_or_default(), Vec::new());
    if let Some(found) = &change.manifest
        && let Some(topic) = image.tiering.topics.get(&tp.topic_id)
        && found.sequence > pointer.sequence()
        && found.end_offset >= pointer.end().get()
    {
        if found.key.len() > MAX_KEY_BYTES || !is_inside(&found.key, &topic.directory) {
            return Err(format!("the manifest of {tp} is not in the topic's directory"));
        }
        let known = pointer.manifest.as_ref();
        let manifest = ManifestSummary {
            rollbacks: pointer.rollbacks().to_vec(),
            store_replacements: known
                .map_or(image.tiering.state.replacements, |known| known.store_replacements),
            lost_below: pointer.lost_below(image.tiering.state.replacements).get(),
            ..found.clone()
        };
        let log_start = pointer.log_start.max(Offset(found.log_start_offset));
        made.push(pointer_record(tp, log_start, Some(&manifest)));
    }
    if !made.is_empty() || change.writer_epoch >= partition.leader_epoch.get() {
        let highest = change.writer_epoch.max(partition.leader_epoch.get());
        if highest > i32::MAX - (1 << 20) {
            return Err(format!(
                "the manifest of {tp} has the invalid leader epoch {highest}"
            ));
        }
        made.push(mirrors::leader_epoch_record(tp, LeaderEpoch(highest + 1)));
    }
    Ok(made)
}
