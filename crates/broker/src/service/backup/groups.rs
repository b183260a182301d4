//! Backs up the offsets of the groups that this broker coordinates. A coordinator whose log has lost commits first takes them from
//! the backup that it would replace.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use coordinator::group::records::{GroupStateChange, ShareGroupChange};
use metadata::ClusterImage;
use metadata::configs::BrokerTierSettings;
use prost::Message;
use protocol::grpc::v1::{
    GroupBackup, GroupOffsetsBackup, ImportedGroup, ImportedOffset, OffsetBackup, TierFork,
};
use protocol::{CONSUMER_OFFSETS, LeaderEpoch, Offset, PartitionIndex, TopicPartition};
use replication::LeaderLogView;
use storage::{Log, ReadRequest};
use tokio::time::{Instant, sleep};

use super::schemas::decode;
use crate::context::BrokerContext;
use crate::tiered_storage::{snapshot_groups, uploaded_offset};

/// How often the task checks whether a backup is due. The interval between backups can change at any time.
const POLL: Duration = Duration::from_secs(1);
/// The size of a read from the log.
const READ_BYTES: usize = 1 << 20;

/// Writes each `__consumer_offsets` partition's offsets once per task interval and on request, if they have changed.
pub async fn back_up_groups(broker: Arc<BrokerContext>) {
    // Each partition's last backup, and the leader epoch in which its log was compared with the store.
    let (mut written, mut compared) = (HashMap::new(), HashMap::new());
    // The first leader epoch of each partition that still awaits that comparison.
    let mut uncompared = HashMap::new();
    // The high watermark of each backup that has been written only once.
    let mut unconfirmed = HashMap::new();
    // The state of the log and the metadata at which each backup was last found to be current.
    let mut current_at = HashMap::new();
    let (hasher, mut last_round, mut last_rewrite) = (RandomState::new(), Instant::now(), Instant::now());
    loop {
        let settings = BrokerTierSettings::resolve(&broker.images.current(), &broker.config.node_defaults);
        sleep(settings.task_interval.clamp(Duration::from_millis(10), POLL)).await;
        // A partition that is not written leaves the request to the next round.
        let mut request = broker.tiering.requested_group_backup();
        let image = broker.images.current();
        let Some(topic) = image
            .topic(CONSUMER_OFFSETS)
            .filter(|_| !image.tiering.topics.is_empty())
        else {
            broker.tiering.clear_group_backup_failure();
            broker.tiering.finish_group_backup(request);
            continue;
        };
        let is_due = request.is_some() || last_round.elapsed() >= settings.task_interval;
        let (mut restorable, mut has_failed) = (None, false);
        if is_due {
            last_round = Instant::now();
        }
        if last_rewrite.elapsed() >= settings.sweep_interval() {
            // This replaces the backups of idle groups, which the store may have lost or damaged.
            (written, last_rewrite) = (HashMap::new(), Instant::now());
        }
        for &index in topic.partitions.keys() {
            let tp = TopicPartition::new(topic.id, index);
            let Some(view) = broker
                .replicas
                .partition(tp)
                .ok()
                .and_then(|replica| replica.leader_log())
            else {
                uncompared.remove(&index);
                continue;
            };
            let epoch = view.leader_epoch;
            if compared.get(&index) != Some(&epoch) {
                let since = *uncompared.entry(index).or_insert(epoch);
                if let Err(error) = catch_up(&broker, index, &view, since, &mut restorable).await {
                    tracing::debug!(partition = %index, %error, "cannot compare the group offsets with their backup; will retry");
                    request = None;
                    continue;
                }
                compared.insert(index, epoch);
                uncompared.remove(&index);
            }
            let state = (epoch, view.end, view.high_watermark, image.offset);
            let is_current =
                request.is_none() && written.contains_key(&index) && current_at.get(&index) == Some(&state);
            if !is_due || is_current {
                continue;
            }
            let Some(snapshot) = snapshot_groups(&broker.groups, &broker.replicas, &image, tp).await else {
                request = None;
                continue;
            };
            let content_hasher = hasher.clone();
            let copied = tokio::task::spawn_blocking(move || {
                let backup = snapshot.into_backup();
                (content_hasher.hash_one(backup.encode_to_vec()), backup)
            });
            let Ok((content, mut backup)) = copied.await else {
                request = None;
                continue;
            };
            let owner = image.tiering.state.owner.as_ref();
            // A store that has been replaced lacks the earlier backups.
            let version = (
                epoch,
                hasher.hash_one((&image.tiering.store, owner.is_some(), content)),
            );
            // The snapshot may be newer than `view`.
            let after = broker
                .replicas
                .partition(tp)
                .ok()
                .and_then(|replica| replica.leader_log());
            // A later epoch's high watermark would look like lost commits.
            let Some(after) = after.filter(|after| after.leader_epoch == epoch) else {
                request = None;
                continue;
            };
            (backup.leader_epoch, backup.high_watermark) = (epoch.get(), after.high_watermark.get());
            backup.generation = owner.map_or(0, |owner| owner.generation);
            let previous = written.get(&index).copied();
            let is_first = previous.is_none_or(|(previous_epoch, _)| previous_epoch != epoch);
            // A snapshot can include commits above the high watermark, whose loss would go unnoticed without a second write.
            let is_changed = previous != Some(version);
            let has_advanced = unconfirmed
                .get(&index)
                .is_some_and(|&known| known < backup.high_watermark);
            if !is_changed && !has_advanced {
                current_at.insert(index, state);
                continue;
            }
            if broker
                .tiering
                .back_up_groups((index, epoch), &backup, is_first)
                .await
            {
                written.insert(index, version);
                if is_changed {
                    unconfirmed.insert(index, backup.high_watermark);
                } else {
                    unconfirmed.remove(&index);
                }
            } else {
                (request, has_failed) = (None, true);
            }
        }
        if is_due && !has_failed {
            broker.tiering.clear_group_backup_failure();
        }
        broker.tiering.finish_group_backup(request);
    }
}

/// Moves the groups of a partition forward to where a restore would put them, if its log is older than its backup. `restorable`
/// keeps those offsets for the other partitions. This broker has led without the backup from epoch `since` on.
async fn catch_up(
    broker: &BrokerContext,
    index: PartitionIndex,
    view: &LeaderLogView,
    since: LeaderEpoch,
    restorable: &mut Option<Vec<GroupBackup>>,
) -> anyhow::Result<()> {
    let backups = broker.tiering.backups();
    let stored = backups.own_groups(index).await?;
    ensure!(
        stored.leader_epoch <= view.leader_epoch.get(),
        "a later leader has written the backup"
    );
    let image = broker.images.current();
    let fork = image
        .tiering
        .state
        .owner
        .as_ref()
        .and_then(|owner| owner.fork.as_ref());
    let common_epoch = last_common_epoch(&stored, index, fork).min(since.get() - 1);
    let known = view.log.end_offset_for_epoch(LeaderEpoch(common_epoch));
    let common_end = known.map_or(view.end, |(_, end)| end);
    if stored.groups.is_empty() || common_end.get() >= stored.high_watermark {
        return Ok(());
    }
    if restorable.is_none() {
        *restorable = Some(
            backups
                .own_restorable_groups()
                .await
                .context("cannot read the backup")?,
        );
    }
    let latest: HashMap<_, _> = stored
        .groups
        .iter()
        .map(|group| (&group.group_id, group))
        .collect();
    let mut imports: Vec<_> = restorable
        .iter()
        .flatten()
        .filter_map(|group| import_of(&image, &limited_to(group, latest.get(&group.group_id)?)))
        .collect();
    let log = Arc::clone(&view.log);
    let changed = tokio::task::spawn_blocking(move || changed_offsets(&image, &log, common_end)).await??;
    imports.retain_mut(|group| {
        group.offsets.retain(|offset| {
            !changed.contains(&(group.group_id.clone(), offset.topic.clone(), offset.partition))
        });
        !group.offsets.is_empty()
    });
    let groups = imports.len();
    for (group, error) in broker.mirrors.import_groups(imports).await {
        ensure!(!error.is_retriable(), "group {group}: {error}");
        tracing::warn!(group, %error, "cannot give a group its newer offsets from the backup; it will read records again");
    }
    tracing::warn!(partition = %index, groups, "{CONSUMER_OFFSETS} has lost commits; took them from the backup in the object store");
    Ok(())
}

/// The last leader epoch that a partition's log is known to share with the writer of `stored`, or -1. Two copies of a cluster
/// use the same epochs for different records.
fn last_common_epoch(stored: &GroupOffsetsBackup, index: PartitionIndex, fork: Option<&TierFork>) -> i32 {
    match fork.filter(|fork| stored.generation <= fork.generation) {
        Some(fork) => fork
            .offsets_epochs
            .get(index.get() as usize)
            .map_or(-1, |&epoch| epoch.min(stored.leader_epoch)),
        None => stored.leader_epoch,
    }
}

/// The group, topic and partition of each offset that the log commits, resets or deletes from `from` on. Blocks on the disk.
fn changed_offsets(
    image: &ClusterImage,
    log: &Log,
    from: Offset,
) -> anyhow::Result<HashSet<(String, String, i32)>> {
    let (mut changed, mut from) = (HashSet::new(), from.max(log.log_start_offset()));
    while from < log.log_end_offset() {
        let read = log.read(ReadRequest {
            from,
            upper: log.log_end_offset(),
            max_bytes: READ_BYTES,
            min_one_batch: true,
        })?;
        let (records, next) = decode(read.bytes, from, i32::MAX as usize)?;
        for logged in records {
            changed.extend(match GroupStateChange::decode(&logged.record.key, None) {
                Ok(GroupStateChange::Offset(key, _)) => Some((
                    key.group.as_str().to_owned(),
                    key.topic.to_string(),
                    key.partition.get(),
                )),
                Ok(GroupStateChange::Share(group, ShareGroupChange::Window(tp, _))) => {
                    image.topics.get(&tp.topic_id).map(|topic| {
                        (
                            group.as_str().to_owned(),
                            topic.name.to_string(),
                            tp.partition.get(),
                        )
                    })
                }
                _ => None,
            });
        }
        if next == from {
            break;
        }
        from = next;
    }
    Ok(changed)
}

/// Applies the resets and deletions in `latest` to offsets that may come from an earlier cut.
fn limited_to(group: &GroupBackup, latest: &GroupBackup) -> GroupBackup {
    let limits: HashMap<_, _> = latest
        .offsets
        .iter()
        .map(|known| ((&known.topic, known.partition), known.offset))
        .collect();
    let offsets = group.offsets.iter().filter_map(|stored| {
        let limit = *limits.get(&(&stored.topic, stored.partition))?;
        Some(OffsetBackup {
            uploaded_offset: stored.uploaded_offset.min(limit),
            ..stored.clone()
        })
    });
    GroupBackup {
        offsets: offsets.collect(),
        ..group.clone()
    }
}

fn import_of(image: &ClusterImage, group: &GroupBackup) -> Option<ImportedGroup> {
    let offsets = group
        .offsets
        .iter()
        .chain(&group.share_offsets)
        .map(|stored| ImportedOffset {
            topic: stored.topic.clone(),
            partition: stored.partition,
            offset: uploaded_offset(
                image,
                &stored.topic,
                PartitionIndex(stored.partition),
                stored.uploaded_offset,
            ),
            leader_epoch: -1,
            metadata: stored.metadata.clone(),
            ..ImportedOffset::default()
        });
    let offsets: Vec<_> = offsets
        .filter(|offset| image.topic(&offset.topic).is_some())
        .collect();
    (!offsets.is_empty()).then(|| ImportedGroup {
        group_id: group.group_id.clone(),
        consumer_protocol: group.consumer_protocol,
        share_group: !group.share_offsets.is_empty(),
        offsets,
        deleted_offsets: Vec::new(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(offsets: &[i64]) -> GroupBackup {
        let offsets = offsets.iter().zip(0..).map(|(&offset, partition)| OffsetBackup {
            partition,
            offset,
            uploaded_offset: offset,
            ..OffsetBackup::default()
        });
        GroupBackup {
            offsets: offsets.collect(),
            ..GroupBackup::default()
        }
    }

    #[test]
    fn a_cut_does_not_undo_a_later_reset_or_deletion() {
        let limited = limited_to(&group(&[5, 5, 5]), &group(&[9, 2]));
        let offsets: Vec<_> = limited
            .offsets
            .iter()
            .map(|known| known.uploaded_offset)
            .collect();
        assert_eq!(offsets, [5, 2]);
    }
}
