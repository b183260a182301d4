//! Updates metadata that is older than the store: after a quorum recovery, and when a cluster claims its directory back.

use std::collections::HashMap;

use futures::future::{join_all, try_join_all};
use metadata::ClusterImage;
use metadata::tiering::TieredTopic;
use protocol::grpc::v1::tier_state_change::Kind;
use protocol::grpc::v1::{ClusterBackup, ManifestSummary, TierCatchUp, TierConflict};
use protocol::{ErrorCode, LeaderEpoch, PartitionIndex, TopicPartition};

use super::lost_changes::lost_changes;
use crate::backup::{
    CONCURRENCY, backed_up_epochs, cluster_backup, cluster_directory, find_manifest, metadata_directory,
    missing_objects, read_newest,
};
use crate::context::{CommitError, TaskError, TierContext};
use crate::format::{self, Manifest, ObjectKind, ObjectName, partition_directory};
use crate::safeguard::Safeguard;

pub(super) async fn catch_up_after_recovery(
    tier: &TierContext,
    image: &ClusterImage,
) -> Result<(), TaskError> {
    if let Some(recovery) = image.recoveries.last().filter(|_| Safeguard::CatchUp.is_on()) {
        catch_up_partitions(tier, image, Uploads::Own).await?;
        let lost = recovery.base.next().get()..recovery.start.get();
        catch_up_metadata(tier, image, |backup| lost.contains(&backup.metadata_offset)).await?;
    }
    Ok(tier
        .alter_state(Kind::CaughtUpRecovery(image.last_recovery_start()))
        .await?)
}

/// The number of lost changes that are sent to the controller at a time.
const CHANGES_AT_A_TIME: usize = 1000;

/// Takes ACLs, quotas, users and settings from a newer backup, and cancels the purges of topics that it shows in use.
/// `is_lost` says whether the backup has changes that the metadata lacks.
pub(super) async fn catch_up_metadata(
    tier: &TierContext,
    image: &ClusterImage,
    is_lost: impl FnOnce(&ClusterBackup) -> bool,
) -> Result<(), TaskError> {
    let directory = metadata_directory(&cluster_directory(image));
    let backup = match read_newest::<ClusterBackup>(&*tier.configured_store()?.bucket, &directory).await {
        Ok(Some(backup)) => backup,
        Err(error) if !error.concerns_object() => return Err(error.into()),
        _ => return Ok(()),
    };
    if !is_lost(&backup) {
        return Ok(());
    }
    // The backup of an earlier release has no offset, and lacks kinds of state without saying so.
    let mut changes = lost_changes(&cluster_backup(image, &tier.node), &backup);
    changes.retain(|_| backup.metadata_offset > 0);
    for chunk in changes.chunks(CHANGES_AT_A_TIME) {
        tracing::warn!(
            changes = chunk.len(),
            "taking ACLs, quotas, users and settings from the newer backup in the object store"
        );
        let sent: Vec<_> = chunk
            .iter()
            .map(|change| tier.controller.alter(change.clone()))
            .collect();
        for result in join_all(sent).await {
            match result {
                // Tiered partitions must not stay offline because one setting has become invalid.
                Err(CommitError::Rejected {
                    code: ErrorCode::PolicyViolation,
                    message,
                }) => {
                    tracing::error!(
                        error = message,
                        "cannot take a change from the backup; repeat it by hand"
                    );
                }
                result => result?,
            }
        }
    }
    for topic in backup.topics {
        for directory in topic.directories {
            if !topic.deleted && image.tiering.purges.contains_key(&directory) {
                tier.alter_state(Kind::CancelPurge(directory)).await?;
            }
        }
    }
    Ok(())
}

/// Whose uploads the store has beyond the pointers, and whether they are kept.
#[derive(Clone, Copy)]
pub(super) enum Uploads<'a> {
    /// This cluster's, whose commits a quorum recovery has lost.
    Own,
    /// Another copy's. They replace the local records, except those that the leaders have found to be the same.
    Claimed(&'a [TierConflict]),
    Discarded,
}

/// Raises each partition's leader epoch above its newest manifest. Unless that is discarded, the pointer moves to it.
pub(super) async fn catch_up_partitions(
    tier: &TierContext,
    image: &ClusterImage,
    uploads: Uploads<'_>,
) -> Result<(), TaskError> {
    let (mut partitions, mut conflicts) = (Vec::new(), HashMap::new());
    if let Uploads::Claimed(reported) = uploads {
        for conflict in reported {
            let topic = image.topic(&conflict.topic);
            let tp = topic.map(|topic| TopicPartition::new(topic.id, PartitionIndex(conflict.partition)));
            conflicts.extend(tp.map(|tp| (tp, conflict)));
        }
    }
    for (id, tiered) in &image.tiering.topics {
        let indexes = image
            .topics
            .get(id)
            .into_iter()
            .flat_map(|topic| topic.partitions.keys());
        partitions.extend(indexes.map(|&index| (TopicPartition::new(*id, index), &**tiered)));
    }
    for chunk in partitions.chunks(CONCURRENCY) {
        let work: Vec<_> = chunk
            .iter()
            .map(|&(tp, topic)| catch_up_partition(tier, tp, topic, uploads, conflicts.get(&tp).copied()))
            .collect();
        try_join_all(work).await?;
    }
    // A backup from a higher leader epoch would hide this cluster's.
    for (tp, writer_epoch) in backed_up_epochs(&*tier.configured_store()?.bucket, image).await? {
        if image
            .partition(tp)
            .is_some_and(|partition| partition.leader_epoch.get() <= writer_epoch)
        {
            let change = TierCatchUp {
                topic_id: tp.topic_id.to_vec().into(),
                partition: tp.partition.get(),
                writer_epoch,
                manifest: None,
            };
            tier.alter_state(Kind::CatchUp(change)).await?;
        }
    }
    Ok(())
}

/// Whether the mirror's truncation that led to `shorter` is known to have been committed: uploads have continued, or objects have
/// been deleted. Otherwise its records may not have been saved yet, and it can be repeated.
async fn was_truncated(
    tier: &TierContext,
    committed: &ManifestSummary,
    shorter: &Manifest,
    epoch: LeaderEpoch,
) -> Result<bool, TaskError> {
    if ObjectName::parse(&committed.key).is_some_and(|name| name.epoch >= epoch) {
        return Ok(false);
    }
    let last = shorter
        .0
        .segments
        .last()
        .map(|segment| &segment.key)
        .or_else(|| shorter.0.pages.last().map(|page| &page.key));
    if last
        .and_then(|key| ObjectName::parse(key))
        .is_some_and(|name| name.sequence > committed.sequence)
    {
        return Ok(true);
    }
    let missing = missing_objects(&*tier.configured_store()?.bucket, committed, shorter.0.end_offset).await?;
    Ok(!missing.is_empty())
}

async fn catch_up_partition(
    tier: &TierContext,
    tp: TopicPartition,
    topic: &TieredTopic,
    uploads: Uploads<'_>,
    conflict: Option<&TierConflict>,
) -> Result<(), TaskError> {
    let keeps_uploads = !matches!(uploads, Uploads::Discarded);
    let (store, directory) = (
        tier.configured_store()?,
        partition_directory(&topic.directory, tp.partition),
    );
    let found = match find_manifest(&*store.bucket, &directory).await {
        Err(error) if error.concerns_object() => {
            store.reader.report(&error);
            None
        }
        found => found?,
    };
    let pointer = topic.pointer(tp.partition);
    let committed = pointer.manifest.as_ref();
    let found = found.filter(|found| {
        found.summary.sequence > pointer.sequence()
            || !keeps_uploads && committed.is_some_and(|committed| committed.key != found.summary.key)
    });
    let Some(found) = found else {
        return Ok(());
    };
    tracing::warn!(
        partition = %tp, manifest = found.summary.key, committed_end = %pointer.end(), end = found.summary.end_offset,
        keeps_uploads, "the object store has a newer manifest than the metadata"
    );
    let writer_epoch = ObjectName::parse(&found.summary.key).map_or(0, |name| name.epoch.get());
    if !keeps_uploads {
        // A restore takes the newest manifest, and an idle partition writes none. A copy of the committed one therefore hides
        // the discarded ones.
        let manifest = match committed {
            Some(summary) => store
                .reader
                .readable_manifest(summary)
                .await
                .map(|read| Manifest::clone(&read)),
            None => Ok(Manifest::default()),
        };
        match manifest {
            Ok(manifest) => {
                let sequence = found.summary.sequence.max(pointer.sequence()).saturating_add(1);
                let name = ObjectName::new(ObjectKind::Manifest, sequence, LeaderEpoch(writer_epoch));
                let key = format!("{directory}/{name}");
                store.bucket.put(&key, format::encode(&manifest.0)).await?;
            }
            Err(error) if error.concerns_object() => {
                store.reader.report(&error);
            }
            Err(error) => return Err(error.into()),
        }
    }
    let is_taken = match committed {
        Some(committed) if keeps_uploads && found.summary.end_offset < committed.end_offset => {
            was_truncated(tier, committed, &found.manifest, LeaderEpoch(writer_epoch)).await?
        }
        _ => keeps_uploads,
    };
    let mut summary = found.summary;
    let from = conflict.map_or_else(|| pointer.end().get(), |conflict| conflict.diverging_offset);
    if matches!(uploads, Uploads::Claimed(_)) && from < summary.end_offset {
        (summary.claimed_from, summary.claimed_until) = (from, summary.end_offset);
    } else if let Some(known) = committed {
        summary.claimed_from = known.claimed_from;
        summary.claimed_until = known.claimed_until.min(summary.end_offset);
    }
    let change = TierCatchUp {
        topic_id: tp.topic_id.to_vec().into(),
        partition: tp.partition.get(),
        writer_epoch,
        manifest: is_taken.then_some(summary),
    };
    Ok(tier.alter_state(Kind::CatchUp(change)).await?)
}
