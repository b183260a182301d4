//! Copies of partitions that the metadata does not assign to this broker. [`decide_copy`] says which of them are removed.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use metadata::ClusterImage;
use protocol::{DirectoryId, TopicId, TopicPartition};
use storage::{LogManager, StorageError, StrayLog, StrayReason, hints::SavedHighWatermark};

use super::{
    HostedReplica, ReplicaManager,
    maintenance::{remove_hint, write_hints},
};
use crate::{
    disk::DiskQueueFull,
    replica_removal::{LocalReplicaCopy, ReplicaRemovalDecision, decide_copy, is_superseded},
};

/// Renames a partition's old log and keeps it on disk as an unassigned (stray) replica, after an operator has forced
/// the partition to restart with an empty log (`ottla partitions recover`). Blocking.
pub(super) fn keep_superseded(logs: &LogManager, tp: TopicPartition) -> Result<(), StorageError> {
    tracing::warn!(%tp, "the partition was recovered with an empty log by `ottla partitions recover`; keeping the \
     old log on disk as a stray replica");
    logs.mark_stray(tp, StrayReason::Superseded)
}

fn log_failed_rename(tp: TopicPartition, outcome: Result<Result<(), StorageError>, DiskQueueFull>) {
    let error = match outcome {
        Ok(Ok(())) => return,
        Ok(Err(error)) => error.to_string(),
        Err(busy) => busy.to_string(),
    };
    tracing::error!(%tp, error, "cannot rename the directory of a replica that is no longer assigned to this broker");
}

/// The log directory and the partition of a stray, if they are known.
fn copy_of(stray: &StrayLog) -> Option<(DirectoryId, TopicPartition)> {
    Some((
        stray.directory,
        TopicPartition::new(stray.topic_id?, stray.partition?),
    ))
}

impl ReplicaManager {
    /// Sets the replicas, each with its log directory, that were assigned to this broker at any time before it restarted.
    /// Call it before the first metadata image is applied. If they are no longer assigned, their logs may be deleted;
    /// other unassigned logs found at startup are kept as strays.
    pub fn set_earlier_assignment(&self, replicas: HashSet<(DirectoryId, TopicPartition)>) {
        self.stray_tracker.lock().earlier_assignment = replicas;
    }

    /// Whether the broker's open log of the partition is obsolete, because an operator has since forced the partition
    /// to restart with an empty log (`ottla partitions recover`).
    pub(super) fn has_superseded_log(&self, tp: TopicPartition, image: &ClusterImage) -> bool {
        let reset = image.log_resets.get(&tp).copied();
        reset.is_some() && is_superseded(reset, self.shared.logs.get(tp).and_then(|log| log.latest_epoch()))
    }

    /// Stops a replica that an earlier metadata image assigned to this broker process, if `image` no longer assigns it
    /// or has reset the partition to an empty log.
    pub(super) async fn stop_replica(&self, tp: TopicPartition, image: &ClusterImage) {
        let Some(hosted) = self.set_hosted(tp, None) else {
            return;
        };
        let (was_serving, hint) = match &hosted {
            HostedReplica::Online(partition) if !partition.is_failed() => (true, partition.take_hint()),
            _ => (false, None),
        };
        if let HostedReplica::Online(partition) = &hosted {
            // Retired first, so that a move which ends meanwhile has no effect.
            let (retired, ()) = tokio::join!(biased; partition.retire(), self.abandon_move(tp));
            if retired.is_err() {
                return;
            }
        } else {
            self.abandon_move(tp).await;
        }
        let home = self.shared.logs.directory_of(tp);
        self.stray_tracker
            .lock()
            .earlier_assignment
            .extend(home.map(|directory| (directory, tp)));
        if image.undelete.topics.contains_key(&tp.topic_id) {
            return self.keep_deleted_log(tp, was_serving, hint).await;
        }
        self.release_log(tp, image, true).await;
    }

    /// Deletes, or keeps as strays, the logs that were found at startup and that the first metadata image does not
    /// assign to this broker.
    pub(super) async fn release_unassigned_logs(&self, image: &ClusterImage) {
        let found = self.shared.logs.names().into_iter().map(|(tp, _)| tp);
        let (deleted, unassigned) = found
            .filter(|&tp| self.wanted(image, tp).is_none())
            .partition(|tp| image.undelete.topics.contains_key(&tp.topic_id));
        self.for_each(deleted, |tp| self.keep_deleted_log(tp, false, None))
            .await;
        self.for_each(unassigned, |tp| {
            let directory = self.shared.logs.directory_of(tp);
            let was_assigned = directory.is_some_and(|directory| {
                self.stray_tracker
                    .lock()
                    .earlier_assignment
                    .contains(&(directory, tp))
            });
            self.release_log(tp, image, was_assigned)
        })
        .await;
    }

    /// Keeps the log of a deleted topic as a stray, until the topic is restored or purged. The saved high watermark stays
    /// too, because a restored partition cannot advance it while it is below `min.insync.replicas`.
    async fn keep_deleted_log(
        &self,
        tp: TopicPartition,
        was_serving: bool,
        hint: Option<SavedHighWatermark>,
    ) {
        let (logs, hints) = (Arc::clone(&self.shared.logs), self.hints.clone());
        let kept = self.shared.run_for_metadata(move || {
            write_hints(
                hints.as_deref(),
                Vec::from_iter(hint.map(|hint| (tp, hint))),
                false,
            );
            let reason = if was_serving {
                StrayReason::TopicDeleted
            } else {
                StrayReason::UnknownToMetadata
            };
            logs.mark_stray(tp, reason)
        });
        log_failed_rename(tp, kept.await);
    }

    /// Deletes the log of a partition that is no longer assigned to this broker, or renames it and keeps it as a stray
    /// replica if deleting it is not known to be safe.
    async fn release_log(&self, tp: TopicPartition, image: &ClusterImage, was_assigned: bool) {
        let (logs, hints) = (Arc::clone(&self.shared.logs), self.hints.clone());
        let (log, reset) = (logs.get(tp), image.log_resets.get(&tp).copied());
        // A log that did not open has an unknown epoch, so it may predate a recovery.
        let was_assigned = was_assigned && (log.is_some() || reset.is_none());
        let is_empty = log
            .as_ref()
            .is_some_and(|log| log.log_start_offset() == log.log_end_offset());
        let copy = LocalReplicaCopy {
            partition: tp,
            was_assigned,
            last_epoch: log.and_then(|log| log.latest_epoch()),
        };
        let superseded = is_superseded(reset, copy.last_epoch);
        let decision = match decide_copy(image, self.shared.broker, copy) {
            ReplicaRemovalDecision::ReplicatedElsewhere if self.verifies_reassignments() && !is_empty => {
                ReplicaRemovalDecision::KeepAsStray
            }
            decision => decision,
        };
        let is_reassigned = was_assigned && image.partition(tp).is_some();
        let released = self.shared.run_for_metadata(move || {
            remove_hint(hints.as_deref(), tp);
            if decision.removes() {
                tracing::info!(%tp, reason = ?decision, "deleting the replica");
                logs.delete(tp)
            } else if superseded {
                keep_superseded(&logs, tp)
            } else if is_reassigned {
                tracing::info!(%tp, "the replica was reassigned; it is kept until the other replicas are in sync and verified");
                logs.mark_stray(tp, StrayReason::Reassigned)
            } else {
                tracing::warn!(%tp, "the metadata does not assign this replica to the broker; keeping it on disk \
                 as a stray replica");
                logs.mark_stray(tp, StrayReason::UnknownToMetadata)
            }
        });
        log_failed_rename(tp, released.await);
    }

    /// The stray replicas, without those of deleted topics that can still be restored.
    pub fn strays(&self, image: &ClusterImage) -> Vec<StrayLog> {
        self.stray_tracker.lock().strays(&self.shared.logs, image)
    }

    /// Whether a stray was this broker's replica in the history of `image`. Its recorded reason may not say so, because
    /// a full disk lost it, or because the partition moved away during a topic deletion or a log directory move.
    fn was_assigned(&self, stray: &StrayLog, image: &ClusterImage) -> bool {
        let Some(copy) = copy_of(stray) else {
            return false;
        };
        match stray.reason {
            StrayReason::Reassigned => true,
            StrayReason::UnknownToMetadata | StrayReason::TopicDeleted | StrayReason::MovedAway => {
                // A copy with an unknown epoch may predate a recovery.
                (stray.last_epoch.is_some() || !image.log_resets.contains_key(&copy.1))
                    && self.stray_tracker.lock().earlier_assignment.contains(&copy)
            }
            _ => false,
        }
    }

    /// Deletes the stray replicas (unassigned logs that the broker has kept on disk) that are no longer needed
    /// according to the metadata `image`.
    pub(super) async fn remove_obsolete_strays(&self, image: &ClusterImage) {
        let mut deleted_topics = BTreeSet::<TopicId>::new();
        let mut moved = Vec::new();
        let strays = {
            let mut tracker = self.stray_tracker.lock();
            let strays = tracker.strays(&self.shared.logs, image);
            tracker.forget_removed_copies(&strays.iter().filter_map(copy_of).collect());
            strays
        };
        for log in strays {
            let Some(topic) = log.topic_id else { continue };
            let copy = LocalReplicaCopy {
                // Without a partition number, only the deletion of the topic can apply.
                partition: TopicPartition::new(topic, log.partition.unwrap_or_default()),
                was_assigned: self.was_assigned(&log, image),
                last_epoch: log.last_epoch,
            };
            match decide_copy(image, self.shared.broker, copy) {
                ReplicaRemovalDecision::TopicDeleted => drop(deleted_topics.insert(topic)),
                ReplicaRemovalDecision::ReplicatedElsewhere => moved.push(log.name),
                ReplicaRemovalDecision::Assigned | ReplicaRemovalDecision::KeepAsStray => {}
            }
        }
        if self.verifies_reassignments() {
            moved.sort_unstable();
            self.reassigned.send_replace(std::mem::take(&mut moved));
        }
        if deleted_topics.is_empty() && moved.is_empty() {
            return;
        }
        let (logs, hints) = (Arc::clone(&self.shared.logs), self.hints.clone());
        let removed = self.shared.run_for_metadata(move || {
            for topic in deleted_topics {
                for (_, tp) in logs.strays_of([Some(topic)]).iter().filter_map(copy_of) {
                    remove_hint(hints.as_deref(), tp);
                }
                if let Err(error) = logs.topic_deleted(topic) {
                    tracing::error!(%topic, %error, "the stray replicas of a deleted topic could not be removed");
                }
            }
            for name in moved {
                if let Err(error) = logs.remove_stray(&name) {
                    tracing::warn!(name, %error, "the copy of a reassigned replica could not be removed");
                }
            }
        });
        if let Err(busy) = removed.await {
            tracing::warn!(%busy, "obsolete stray replicas were not removed; retrying with the next metadata change");
        }
    }
}
