//! Reconciles the replicas with a metadata image: creates and deletes them, and applies their roles and configuration.
//!
//! Only images that contain this process's registration are applied. An older image may name this broker as the leader
//! of an epoch that another process started, and may lack topics whose logs are on disk. Replicas that an image does
//! not assign to this broker are handled in `unassigned`.

mod batch_create;
mod recovered;
mod waiting;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::StreamExt as _;
use metadata::{
    ClusterImage, ConfigResource, PartitionRegistration, Topic,
    configs::{
        CleanerSettings, ReplicationThrottleRates, ScrubSettings, ThrottleSide, TopicSettings, disk_reserve,
        follower_cache_bytes, followers_skip_tiered_records, is_throttled, journal_bytes,
        min_insync_replicas, move_bytes_per_second, node_keys, remote_fetch_wait_ms,
        stored::{awaits_preferred_leader, has_unknown_file},
    },
    delta::ImageDelta,
};
use protocol::{BrokerEpoch, BrokerId, DirectoryId, TopicPartition};
use storage::{Log, LogConfig, StorageError, StrayReason};

use super::{HostedReplica, ReplicaManager, maintenance::remove_hint, unassigned::keep_superseded};
use crate::{
    LeadershipLease, Partition,
    partition::{RoleAssignment, ThrottleConfig},
    replica_removal::is_superseded,
};

/// The number of partitions that are reconciled concurrently.
const CONCURRENCY: usize = 64;

/// The broker epoch and the leadership lease (a token that becomes invalid when the broker resigns its leaderships)
/// under which the last metadata image was applied.
#[derive(Debug, Default)]
pub(super) struct LastAppliedImage {
    /// The broker epoch under which the last image was applied.
    epoch: Option<BrokerEpoch>,
    /// The leadership lease under which the last metadata image was applied. The lease becomes invalid when the broker
    /// resigns its leaderships. If that happened midway, some replicas did not take their assigned role.
    lease: Option<LeadershipLease>,
}

impl ReplicaManager {
    /// Reconciles the replicas from image `older` to image `newer`, in which this broker is registered with `my_epoch`.
    /// An image without that registration is only stored. Returns when every replica has its role and configuration, or
    /// has them queued because a log directory move has paused it. A slow disk makes this slow.
    ///
    /// The broker may resign its leaderships before this returns ([`ReplicaManager::resign_all`]). After that, applying
    /// this metadata image no longer makes any replica a leader.
    pub async fn apply_image(&self, older: &ClusterImage, newer: Arc<ClusterImage>, my_epoch: BrokerEpoch) {
        self.apply_image_under(self.lease(), older, newer, my_epoch).await;
    }

    /// Like [`ReplicaManager::apply_image`], for a metadata image that was received while `lease` was current. If the
    /// broker has resigned its leaderships since then, the image makes no replica a leader.
    pub async fn apply_image_under(
        &self,
        lease: LeadershipLease,
        older: &ClusterImage,
        newer: Arc<ClusterImage>,
        my_epoch: BrokerEpoch,
    ) {
        let mut applied = self.applying.lock().await;
        if self.stop.is_cancelled() {
            return;
        }
        self.shared.image.store(Arc::clone(&newer));
        let me = self.shared.broker;
        if newer
            .brokers
            .get(&me)
            .is_none_or(|registration| registration.epoch != my_epoch)
        {
            return;
        }
        self.shared.set_my_epoch(my_epoch);
        let cleaner = CleanerSettings::resolve(&newer, &self.node_defaults);
        if let Err(error) = self.shared.logs.set_cleaner_config(cleaner) {
            tracing::error!(%error, "log cleaner threads could not be started");
        }
        let [after, check_interval] = [
            node_keys::PRODUCER_ID_EXPIRATION_MS,
            node_keys::PRODUCER_ID_EXPIRATION_CHECK_INTERVAL_MS,
        ]
        .map(|key| metadata::configs::node_setting(&newer, &self.node_defaults, key))
        .map(std::time::Duration::from_millis);
        self.shared.logs.set_producer_expiry(after, check_interval);
        self.moves
            .set_rate(move_bytes_per_second(&newer, &self.node_defaults));
        self.shared
            .logs
            .set_disk_reserve(disk_reserve(&newer, &self.node_defaults));
        let journal = journal_bytes(&newer, &self.node_defaults);
        if let Err(error) = self.shared.logs.set_journal_bytes(&journal) {
            tracing::error!(%error, "cannot start the journal's threads; each log is synced separately");
        }
        if let Some(fetchers) = self.shared.followers() {
            let key = node_keys::NUM_REPLICA_FETCHERS;
            fetchers.set_fetchers_per_leader(metadata::configs::node_setting(
                &newer,
                &self.node_defaults,
                key,
            ));
        }
        let cached = follower_cache_bytes(&newer, &self.node_defaults);
        self.shared.follower_cache_bytes.store(cached, Ordering::Relaxed);
        let skip = followers_skip_tiered_records(&newer, &self.node_defaults);
        self.shared.tier.followers_skip.store(skip, Ordering::Relaxed);
        let wait_ms = remote_fetch_wait_ms(&newer, &self.node_defaults);
        self.shared.tier.fetch_wait_ms.store(wait_ms, Ordering::Relaxed);
        let rates = ReplicationThrottleRates::resolve(&newer, &self.node_defaults);
        self.shared.throttles.set(rates, &newer);
        let first = applied.epoch.is_none();
        let affected = if (applied.epoch, applied.lease) == (Some(my_epoch), Some(lease)) {
            self.affected(older, &newer)
        } else {
            // The registration or the lease is new, so reconcile every partition.
            let wanted = newer.partitions_by_broker.get(&me);
            let hosted: Vec<TopicPartition> = self.partitions.read().keys().copied().collect();
            wanted.into_iter().flatten().copied().chain(hosted).collect()
        };
        applied.epoch = Some(my_epoch);
        applied.lease = Some(lease);

        let (wanted, unwanted): (Vec<_>, Vec<_>) = affected
            .into_iter()
            .partition(|&tp| self.wanted(&newer, tp).is_some());
        // Delete first, because a recreated topic reuses the directory names of its predecessor.
        self.for_each(unwanted, |tp| self.stop_replica(tp, &newer)).await;
        // The broker may have missed the images between a recovery and a reassignment back to it.
        let superseded = wanted
            .iter()
            .copied()
            .filter(|&tp| self.has_superseded_log(tp, &newer));
        self.for_each(superseded.collect(), |tp| self.stop_replica(tp, &newer))
            .await;
        if first {
            self.release_unassigned_logs(&newer).await;
        }
        self.remove_obsolete_strays(&newer).await;
        self.reconcile_replicas(&wanted, &newer, my_epoch, lease).await;
        self.shared
            .scrub
            .configure(ScrubSettings::resolve(&newer, &self.node_defaults));
    }

    /// Calls [`ReplicaManager::reconcile_replica`] for each partition, and resolves each topic's configuration only once.
    async fn reconcile_replicas(
        &self,
        partitions: &[TopicPartition],
        image: &ClusterImage,
        my_epoch: BrokerEpoch,
        lease: LeadershipLease,
    ) {
        let mut configs = HashMap::new();
        let mut wanted = Vec::with_capacity(partitions.len());
        for &tp in partitions {
            if let Some((topic, _)) = self.wanted(image, tp) {
                let resolve = || {
                    let mut settings = TopicSettings::resolve(image, &topic.name, &self.node_defaults);
                    if image.mirrors.follows_source_retention(topic.id) {
                        (settings.retention, settings.retention_bytes) = (None, None);
                    }
                    let mut config = log_config(&settings);
                    if image.tiering.topics.contains_key(&topic.id) {
                        config.segment_bytes = config.segment_bytes.min(crate::TIERED_SEGMENT_BYTES);
                        // The retention check also frees an active segment whose records are all evicted.
                        if !std::mem::replace(&mut config.delete, true) {
                            (config.retention_ms, config.retention_bytes) = (None, None);
                        }
                        // Only the remote records are compacted. Their local copies go with whole segments.
                        if std::mem::take(&mut config.compact)
                            && let Some(lag) = config.max_compaction_lag
                        {
                            config.segment_ms = config.segment_ms.min(lag);
                        }
                    }
                    config
                };
                configs.entry(tp.topic_id).or_insert_with(resolve);
                wanted.push(tp);
            }
        }
        let reconcile_replica =
            |tp: TopicPartition| self.reconcile_replica(tp, image, &configs[&tp.topic_id], my_epoch, lease);
        let (new, known): (Vec<_>, Vec<_>) = wanted.into_iter().partition(|&tp| self.is_new(tp));
        let create = async {
            for batch in new.chunks(batch_create::BATCH) {
                self.create_ahead(batch, image, &configs).await;
                self.for_each(batch.to_vec(), reconcile_replica).await;
            }
        };
        // Existing replicas do not wait for this image's new directories, but the next image does.
        tokio::join!(self.for_each(known, reconcile_replica), create);
    }

    pub(super) async fn for_each<F: Future<Output = ()>>(
        &self,
        partitions: Vec<TopicPartition>,
        work: impl FnMut(TopicPartition) -> F,
    ) {
        futures::stream::iter(partitions)
            .map(work)
            .buffer_unordered(CONCURRENCY)
            .for_each(|()| std::future::ready(()))
            .await;
    }

    /// Returns the partition's topic and registration if this broker is one of its replicas.
    pub(super) fn wanted<'a>(
        &self,
        image: &'a ClusterImage,
        tp: TopicPartition,
    ) -> Option<(&'a Arc<Topic>, &'a Arc<PartitionRegistration>)> {
        let topic = image.topics.get(&tp.topic_id)?;
        let record = topic.partitions.get(&tp.partition)?;
        record
            .replicas
            .contains(&self.shared.broker)
            .then_some((topic, record))
    }

    /// Returns the partitions on this broker that the change from `older` to `newer` affects.
    fn affected(&self, older: &ClusterImage, newer: &ClusterImage) -> BTreeSet<TopicPartition> {
        let delta = ImageDelta::between(older, newer);
        let me = self.shared.broker;
        let settings_of_all = delta.changed_configs.iter().any(|resource| match resource {
            ConfigResource::ClusterDefault => true,
            // Retention may have been waiting for that broker's file.
            ConfigResource::Broker(id) => *id == me || has_unknown_file(older, *id),
            _ => false,
        });
        let hosted = self.partitions.read();
        let mut affected: BTreeSet<TopicPartition> = hosted
            .iter()
            .filter(|(tp, hosted)| {
                settings_of_all
                    || delta.removed_topics.contains(&tp.topic_id)
                    || newer.topics.get(&tp.topic_id).is_none_or(|topic| {
                        let settings = ConfigResource::Topic(topic.name.clone());
                        delta.changed_configs.contains(&settings)
                    })
                    || matches!(hosted, HostedReplica::Online(partition) if partition.has_resigned())
            })
            .map(|(&tp, _)| tp)
            .collect();
        affected.extend(
            delta
                .changed_partitions()
                .filter(|(tp, record)| record.replicas.contains(&me) || hosted.contains_key(tp))
                .map(|(tp, _)| tp),
        );
        affected
    }

    /// Opens a replica's log if needed, and applies its configuration and role.
    async fn reconcile_replica(
        &self,
        tp: TopicPartition,
        image: &ClusterImage,
        log_config: &LogConfig,
        my_epoch: BrokerEpoch,
        lease: LeadershipLease,
    ) {
        let Some((topic, record)) = self.wanted(image, tp) else {
            return;
        };
        let awaits = awaits_preferred_leader(image, tp, self.shared.broker);
        let without_retention = awaits.then(|| LogConfig {
            retention_ms: None,
            retention_bytes: None,
            ..log_config.clone()
        });
        let log_config = without_retention.as_ref().unwrap_or(log_config);
        let assigned = record
            .directory_of(self.shared.broker)
            .unwrap_or(DirectoryId::ZERO);
        let hosted = self.partitions.read().get(&tp).cloned();
        let partition = match hosted {
            // Do not rebuild the replica while it is still needed, or while its directory may come back with its data.
            Some(HostedReplica::Online(partition))
                if partition.is_failed()
                    && !(is_expendable(record, self.shared.broker) && self.is_directory_online(tp)) =>
            {
                return;
            }
            Some(HostedReplica::Online(partition)) if !partition.is_failed() => partition,
            failed_or_new => match self
                .open(tp, image, topic, record, failed_or_new, log_config.clone())
                .await
            {
                Ok(partition) => {
                    let online = HostedReplica::Online(Arc::clone(&partition));
                    self.set_hosted(tp, Some(online));
                    partition
                }
                Err(error) => {
                    tracing::error!(topic = %topic.name, partition = %tp.partition, %error, "replica is offline");
                    self.set_hosted(tp, Some(HostedReplica::Offline));
                    self.shared.failed.lock().insert(tp);
                    if matches!(error, StorageError::Failed { .. })
                        && is_expendable(record, self.shared.broker)
                    {
                        self.rebuild_once_leader_has_log(tp, Arc::clone(record));
                    }
                    return;
                }
            },
        };
        if let Some(here) = self.shared.logs.directory_of(tp)
            && here != assigned
        {
            self.report_directory(tp);
            if !assigned.is_zero() && partition.is_unassigned() {
                // Take no role until the controller knows the replica's directory. If that directory were lost, the
                // controller would rely on a replica that no longer exists.
                return;
            }
        }
        let is_listed = |end| is_throttled(image, (&topic.name, tp.partition), self.shared.broker, end);
        let role_assignment = RoleAssignment {
            copying: ThrottleConfig {
                adding: record.adding.clone(),
                sending_is_listed: is_listed(ThrottleSide::Leader),
                receiving_is_listed: is_listed(ThrottleSide::Follower),
            },
            registration: Arc::clone(record),
            my_epoch,
            lease,
            min_isr: min_insync_replicas(image, &topic.name, record),
            log_config: log_config.clone(),
            access: image.mirrors.write_access(tp),
            truncation: image.mirrors.truncation(tp),
        };
        self.resume_move(&partition);
        tokio::select! {
            // Poll `apply` first, so that it is queued on the strand. It stays queued if the other branch wins.
            biased;
            taken = partition.apply(role_assignment) => if let Err(busy) = taken {
                tracing::error!(topic = %topic.name, partition = %tp.partition, %busy, "cannot make the replica a leader or follower as the metadata requires");
            },
            () = self.is_held_for_long(tp) => {
                tracing::info!(%tp, "the replica is paused by a log directory move; it becomes leader or follower \
                    when the move ends");
            }
        }
    }

    /// Opens or creates the log. A damaged log is renamed and kept for inspection. It is rebuilt from the leader once
    /// the replica is in neither the ISR nor the ELR.
    async fn open(
        &self,
        tp: TopicPartition,
        image: &ClusterImage,
        topic: &Arc<Topic>,
        record: &PartitionRegistration,
        before: Option<HostedReplica>,
        config: LogConfig,
    ) -> Result<Arc<Partition>, StorageError> {
        let logs = Arc::clone(&self.shared.logs);
        let hints = self.hints.clone();
        let name = topic.name.clone();
        let expendable = is_expendable(record, self.shared.broker);
        let home = record.directory_of(self.shared.broker);
        // Only an operator accepts a loss in an election from the ELR. A configured unclean election may have better
        // replicas to choose from, unless this is the only one.
        let election = image.election(tp);
        let is_loss_accepted = record.leader == Some(self.shared.broker)
            && election.unclean_epoch == Some(record.leader_epoch)
            && (record.replicas.len() == 1 || election.compared == [self.shared.broker]);
        let reset = image.log_resets.get(&tp).copied();
        let gone = |_| StorageError::Closed {
            path: self.shared.logs.first_dir().to_owned(),
        };
        let failed = match before {
            Some(HostedReplica::Online(failed)) => {
                self.abandon_move(tp).await;
                failed.retire().await.map_err(gone)?;
                true
            }
            Some(HostedReplica::Offline) | None => false,
        };
        let opened = self.shared.run_for_metadata(move || {
            if failed {
                logs.mark_stray(tp, StrayReason::Damaged)?;
            }
            if expendable && logs.directory_of(tp).is_none() {
                // If the current log was lost with its disk, the remaining future log may or may not be complete. This
                // replica is not needed and the leader's log is complete, so discard it.
                logs.cancel_move(tp)?;
            }
            let mut log = match logs.create(tp, &name, home, config.clone()) {
                Err(StorageError::Failed { path, .. })
                    if expendable && !logs.awaits_journal(tp)
                        || is_loss_accepted
                            && logs.directory_of(tp).is_some()
                            && matches!(path.try_exists(), Ok(false)) =>
                {
                    logs.mark_stray(tp, StrayReason::Damaged)?;
                    logs.create(tp, &name, home, config.clone())?
                }
                other => other?,
            };
            // Checked after `create`, which may have restored a stray from before the recovery.
            let mut hints = hints;
            while is_superseded(reset, log.latest_epoch()) {
                keep_superseded(&logs, tp)?;
                remove_hint(hints.take().as_deref(), tp);
                log = logs.create(tp, &name, home, config.clone())?;
            }
            let saved = hints.and_then(|hints| match hints.get(tp) {
                Ok(hint) => hint,
                Err(error) => {
                    tracing::debug!(%tp, %error, "cannot read the saved high watermark");
                    None
                }
            });
            Ok::<(Arc<Log>, _), StorageError>((log, saved))
        });
        let (log, saved) = opened.await.map_err(gone)??;
        Ok(Partition::new(
            tp,
            topic.name.clone(),
            log,
            &self.shared,
            self.lag_max,
            saved,
        ))
    }
}

/// Whether this broker's replica may be discarded: another broker leads, and the replica is in neither the ISR nor the
/// ELR. An ELR member can be elected as soon as the leader dies (KIP-966). If it were being rebuilt and still empty,
/// every acknowledged record would be lost. The controller removes a replica that is reported as failed from both sets,
/// and the replica can then be rebuilt.
fn is_expendable(record: &PartitionRegistration, broker: BrokerId) -> bool {
    record.leader.is_some_and(|leader| leader != broker)
        && !record.isr.contains(&broker)
        && !record.elr.contains(&broker)
}

/// Converts a topic's settings into its log configuration.
fn log_config(settings: &TopicSettings) -> LogConfig {
    LogConfig {
        segment_bytes: settings.segment_bytes,
        segment_ms: settings.segment_age,
        segment_jitter: settings.segment_jitter,
        index_interval_bytes: settings.index_interval_bytes,
        segment_index_bytes: settings.segment_index_bytes,
        retention_ms: settings.retention,
        retention_bytes: settings.retention_bytes,
        delivery_delay: settings.delivery_delay,
        previous_delay: settings.previous_delay,
        flush_messages: settings.flush_messages,
        flush_ms: settings.flush_interval,
        delete: settings.cleanup_policy.delete,
        compact: settings.cleanup_policy.compact,
        min_cleanable_dirty_ratio: settings.min_cleanable_dirty_ratio,
        min_compaction_lag: settings.min_compaction_lag,
        max_compaction_lag: settings.max_compaction_lag,
        delete_retention: settings.delete_retention,
        file_delete_delay: settings.file_delete_delay,
        preallocate: settings.preallocate,
    }
}

#[cfg(test)]
mod tests {
    use protocol::{LeaderEpoch, PartitionEpoch};

    use super::*;

    const ME: BrokerId = BrokerId(1);
    const OTHER: BrokerId = BrokerId(2);

    fn expendable(leader: Option<BrokerId>, isr: &[BrokerId], elr: &[BrokerId]) -> bool {
        let record = PartitionRegistration {
            replicas: vec![ME, OTHER],
            directories: vec![DirectoryId::ZERO; 2],
            isr: isr.to_vec(),
            elr: elr.to_vec(),
            leader,
            leader_epoch: LeaderEpoch(1),
            partition_epoch: PartitionEpoch(1),
            adding: Vec::new(),
            removing: Vec::new(),
        };
        is_expendable(&record, ME)
    }

    #[test]
    fn an_electable_replica_is_not_discarded() {
        assert!(!expendable(Some(OTHER), &[OTHER, ME], &[]), "in sync");
        assert!(
            !expendable(Some(OTHER), &[OTHER], &[ME]),
            "eligible when the leader dies"
        );
        assert!(!expendable(None, &[], &[ME]), "the last that has everything");
        assert!(!expendable(None, &[], &[OTHER]), "nobody has it to copy from");
        assert!(!expendable(None, &[], &[]), "it may be elected uncleanly");
        assert!(!expendable(Some(ME), &[ME], &[]));
        assert!(expendable(Some(OTHER), &[OTHER], &[]));
    }
}
