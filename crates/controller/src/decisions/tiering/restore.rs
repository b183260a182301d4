//! Creates topics from the manifests of other topics, and decides who may delete those topics' objects.
//!
//! A directory has at most one owner: the topic that writes to it, a restored topic that has adopted it, or a purge. No
//! other topic of the cluster reads from an owned directory.

use metadata::configs::audit_topic;
use metadata::tiering::{self, TieredTopic, is_inside};
use metadata::{ClusterImage, ConfigResource, mirrors};
use protocol::grpc::v1::{InheritedTierDirectory, RestoreTieredTopic, TierPurgeState};
use protocol::{LeaderEpoch, Offset, PartitionIndex, ProducerId, TopicId, TopicName, TopicPartition};

use super::{ChangeResult, TieringError};
use crate::decisions::producer_ids::shared_ids_end;
use crate::decisions::topics::new_topic_records;
use crate::decisions::{DecisionContext, TopicError};

/// How many producer ids the source cluster may have issued since its backup was written.
const PRODUCER_IDS_AHEAD: i64 = 10_000_000;

/// The maximum number of directories of a topic, which grows by one with every restore.
const MAX_DIRECTORIES: usize = 64;

pub(super) fn restore_topic(
    view: DecisionContext<'_>,
    change: &RestoreTieredTopic,
    id: TopicId,
    seed: u64,
) -> ChangeResult {
    let image = view.image;
    let (Some(topic), 1..MAX_DIRECTORIES) = (&change.topic, change.directories.len()) else {
        let why = format!("a restore needs a topic and fewer than {MAX_DIRECTORIES} directories");
        return Err(TieringError::Invalid(why));
    };
    let existing = image
        .topic_ids
        .get(topic.name.as_str())
        .and_then(|id| image.tiering.topics.get(id));
    if existing.is_some_and(|existing| existing.directories().skip(1).eq(&change.directories)) {
        return Ok(Vec::new());
    }
    let mut records = new_topic_records(view, topic, id, seed)?;
    let created = image.speculate(&records)?;
    let Some(tiered) = created.tiering.topics.get(&id) else {
        return Err(TieringError::Invalid(
            "the restored topic must be tiered".to_owned(),
        ));
    };
    let mut inherited = Vec::new();
    for directory in &change.directories {
        if let Some(owner) = find_topic(image, |topic| {
            topic.owned_directories().any(|own| own == directory)
        }) {
            return Err(TieringError::Conflict(format!(
                "the records belong to topic {owner} of this cluster, whose retention would delete them"
            )));
        }
        // The new topic could delete objects that the deleted one needs.
        let deleted = image.undelete.owner_of(directory);
        if let Some(deleted) = deleted.and_then(|owner| image.undelete.topics.get(&owner)) {
            let (name, owner) = (&deleted.topic.name, deleted.topic.id);
            return Err(TieringError::Conflict(format!(
                "the deleted topic {name} can still be restored with the records that were not uploaded: run \
                 `ottla topics undelete {name} --id {owner}`"
            )));
        }
        let owned = match image.tiering.purges.get(directory) {
            None => false,
            Some(TierPurgeState::Scheduled) => true,
            Some(_) => {
                return Err(TieringError::Conflict(
                    "the topic's objects are being deleted".to_owned(),
                ));
            }
        };
        if owned {
            records.push(tiering::purge_record(directory, TierPurgeState::Ended));
        }
        let directory = directory.clone();
        inherited.push(InheritedTierDirectory { directory, owned });
    }
    records.push(tiering::topic_record(id, &tiered.directory, &inherited));
    let mut manifests: Vec<_> = change.manifests.iter().collect();
    manifests.sort_unstable_by_key(|&(&index, _)| index);
    for (&index, manifest) in manifests {
        let tp = TopicPartition::new(id, PartitionIndex(index));
        let is_inherited = change
            .directories
            .iter()
            .any(|directory| is_inside(&manifest.key, directory));
        let epoch = manifest
            .end_epoch
            .max(0)
            .checked_add(1)
            .filter(|&epoch| epoch < i32::MAX - (1 << 20));
        let (Some(epoch), true, Some(_)) = (epoch, is_inherited, created.partition(tp)) else {
            return Err(TieringError::Invalid(format!(
                "the manifest of partition {index} is invalid"
            )));
        };
        records.push(mirrors::leader_epoch_record(tp, LeaderEpoch(epoch)));
        records.push(tiering::pointer_record(
            tp,
            Offset(manifest.log_start_offset),
            Some(manifest),
        ));
    }
    if change.is_audit_topic && topic.name == audit_topic::NAME {
        // Clients must not be able to add events, and auditing continues in this topic once it is enabled.
        records.push(metadata::records::config_record(
            &ConfigResource::ClusterDefault,
            audit_topic::ID_KEY,
            Some(&id.to_string()),
        ));
    }
    // The source's producers may still be running, so their ids must not be issued again.
    let issued = ProducerId(change.next_producer_id.clamp(0, i64::MAX / 2));
    let is_this_cluster = inherited[0].owned;
    if !is_this_cluster && image.producer_id_range_start <= issued {
        let start = ProducerId(issued.get() + PRODUCER_IDS_AHEAD);
        let shared_end = match image.producer_id_range_start {
            ProducerId(0) => shared_ids_end(image),
            _ => image.shared_producer_ids_end,
        };
        records.push(mirrors::producer_id_range_record(
            start.max(image.next_producer_id),
            shared_end,
        ));
    }
    Ok(records)
}

/// Makes a restored topic the owner of the directories that it inherited.
pub(super) fn adopt_objects(image: &ClusterImage, name: &str) -> ChangeResult {
    let id = image
        .topic_ids
        .get(name)
        .ok_or_else(|| TopicError::UnknownName(name.to_owned()))?;
    let topic = image.tiering.topics.get(id);
    let topic = topic.ok_or_else(|| TieringError::Conflict(format!("topic {name} is not tiered")))?;
    let mut inherited = topic.inherited.clone();
    for InheritedTierDirectory { directory, owned } in &mut inherited {
        let shares = |other: &TieredTopic| {
            other.directory != topic.directory && other.directories().any(|used| used == directory)
        };
        if let Some(other) = find_topic(image, shares) {
            return Err(TieringError::Conflict(format!(
                "topic {other} was restored from the same objects as topic {name}: delete one of the two first"
            )));
        }
        *owned = true;
    }
    let changes = inherited != topic.inherited;
    Ok(Vec::from_iter(changes.then(|| {
        tiering::topic_record(*id, &topic.directory, &inherited)
    })))
}

fn find_topic(image: &ClusterImage, matches: impl Fn(&TieredTopic) -> bool) -> Option<&TopicName> {
    let (id, _) = image.tiering.topics.iter().find(|(_, topic)| matches(topic))?;
    Some(&image.topics.get(id)?.name)
}
