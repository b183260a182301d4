//! Starts and connects a broker's tiered storage.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Once};
use std::time::Duration;

use memory_budget::Share;
use metadata::ClusterImage;
use metadata::configs::{NodeDefaults, node_keys};
use parking_lot::Mutex;
use protocol::features::SAFE_DEFAULTS;
use protocol::grpc::v1::GroupOffsetsBackup;
use protocol::grpc::v1::tier_state_change::Kind;
use protocol::grpc::v1::tiering_change::Change;
use protocol::{Backoff, BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicPartition};
use replication::{FetchIsolation, Partition, PartitionReadError, RemoteLogReader, ReplicaManager};
use storage::{LogManager, RetentionClock};
use tokio::runtime::{Handle, Runtime};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::archiver::start_commit;
use crate::backup::Backups;
use crate::context::{
    CommitError, ObjectSizes, RemoteStore, STORE_UNCHECKED, TaskError, TierContext, TierController,
};
use crate::housekeeping::{Purger, StoreCheck, owned_clusters, unknown_directories};
use crate::ownership::{
    FIRST_LISTING_WAIT, Renewal, await_first_listing, housekeeper, identify_disk, report_disk, watch_sources,
};
use crate::scheduler::{Scheduler, TrackedPartition};
use crate::store::{StoreClient, StoreSettings};
use crate::upload_requests::GroupBackupRequests;
use crate::{TableFiles, backup, format};

/// The nice value of the store's threads. Checksums, signatures and TLS for cold data yield to producers.
const NICENESS: i32 = 5;
/// The shortest interval between two checks of the store, and the longest while it fails.
const RECHECK: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(5));

/// After this time, a check that has not found the store yet counts as failed, although it continues.
const CHECK_PATIENCE: Duration = Duration::from_secs(20);

/// How often a broker checks whether it must report its access to the store or renew the ownership.
const OWNERSHIP_POLL: Duration = Duration::from_millis(200);

const GROUP_BACKUP_TASK: &str = "back up group offsets";

/// The components that tiered storage uses.
pub struct TieredStorageDependencies {
    /// This broker's id.
    pub node_id: BrokerId,
    /// The broker's static configuration.
    pub node: NodeDefaults,
    /// The object store, if the broker has one.
    pub store: Option<StoreSettings>,
    /// The broker's replicas.
    pub replicas: Arc<ReplicaManager>,
    /// The broker's logs.
    pub logs: Arc<LogManager>,
    /// The metadata and the controller.
    pub controller: Arc<dyn TierController>,
    /// The clock for deletions.
    pub clock: Arc<dyn RetentionClock>,
}

impl std::fmt::Debug for TieredStorageDependencies {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TieredStorageDependencies")
            .field("node_id", &self.node_id)
            .finish_non_exhaustive()
    }
}

/// Why tiered storage cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The threads cannot be started.
    #[error("cannot start the threads of tiered storage: {0}")]
    Threads(#[from] std::io::Error),
}

/// The store's runtime. Unlike a [`Runtime`], it may be dropped in async code.
struct StoreRuntime(Option<Runtime>);

impl Drop for StoreRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// A broker's tiered storage. Without a store it still applies total retention, and reports that it needs one.
pub struct TieredStorage {
    pub(crate) node_id: BrokerId,
    /// `ottla.tier.url`, or empty.
    pub(crate) url: String,
    /// The same store as query engines name it.
    pub(crate) engine_url: String,
    pub(crate) context: TierContext,
    pub(crate) replicas: Arc<ReplicaManager>,
    pub(crate) logs: Arc<LogManager>,
    /// The broker's main runtime.
    pub(crate) foreground: Handle,
    pub(crate) partitions: Mutex<HashMap<TopicPartition, TrackedPartition>>,
    /// Makes the broker check the store now.
    pub(crate) store_failed: Notify,
    pub(crate) group_backups: watch::Sender<GroupBackupRequests>,
    /// The last error of each task that does not belong to a partition, while it fails.
    pub(crate) task_errors: Mutex<BTreeMap<&'static str, String>>,
    /// A shutdown ends the requests to the controller, so a failure after it deserves no warning.
    pub(crate) stop: CancellationToken,
    pub(crate) unknown_directories: Mutex<Vec<String>>,
    /// The size of the deleted topics that are not purged because the store's owner is in doubt.
    pub(crate) unpurged_bytes: AtomicU64,
    pub(crate) metrics_described: Once,
}

impl std::fmt::Debug for TieredStorage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TieredStorage")
            .field("url", &self.url)
            .finish_non_exhaustive()
    }
}

fn start_runtime() -> std::io::Result<Runtime> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads((cores / 2).clamp(1, 8))
        .max_blocking_threads(32)
        .thread_name("ottla-tier")
        .on_thread_start(|| storage::os::raise_thread_niceness_to(NICENESS))
        .enable_all()
        .build()
}

impl TieredStorage {
    /// Starts the background tasks, which run until `stop` is cancelled. It sends no request, so an unavailable store
    /// does not delay a broker's startup.
    pub fn start(parts: TieredStorageDependencies, stop: CancellationToken) -> Result<Arc<Self>, StartError> {
        let (foreground, settings) = (Handle::current(), parts.store);
        let url = settings.as_ref().map_or_default(|settings| settings.url.clone());
        let engine_url = settings.as_ref().map_or_default(StoreSettings::engine_url);
        let (mut background, mut store) = (foreground.clone(), None);
        if let Some(settings) = settings {
            let runtime = start_runtime()?;
            background = runtime.handle().clone();
            let (runtime, stop) = (StoreRuntime(Some(runtime)), stop.clone());
            supervision::spawn_contained("object store shutdown", async move {
                stop.cancelled().await;
                drop(runtime);
            });
            let directories = parts.logs.directories().into_iter();
            let log_devices = directories.filter_map(|id| parts.logs.device_of(id)).collect();
            let client = StoreClient::new(&settings, log_devices, background.clone());
            let cache_bytes = parts.node.value(node_keys::OTTLA_TIER_CACHE_BYTES.name);
            let cache_bytes = cache_bytes
                .and_then(|bytes| bytes.trim().parse().ok())
                .unwrap_or_else(|| Share::TierCache.bytes());
            store = Some(RemoteStore::new(
                Arc::new(client),
                cache_bytes,
                background.clone(),
            ));
        }
        let storage = Arc::new(Self {
            node_id: parts.node_id,
            url,
            engine_url,
            context: TierContext {
                controller: parts.controller,
                clock: parts.clock,
                node: parts.node,
                store,
                sizes: ObjectSizes::default(),
            },
            replicas: parts.replicas,
            logs: parts.logs,
            foreground,
            partitions: Mutex::default(),
            store_failed: Notify::new(),
            group_backups: watch::Sender::default(),
            task_errors: Mutex::default(),
            stop: stop.clone(),
            unknown_directories: Mutex::default(),
            unpurged_bytes: AtomicU64::new(0),
            metrics_described: Once::new(),
        });
        let this = || Arc::clone(&storage);
        supervision::spawn_restarting_on(
            &background,
            "tiering scheduler",
            stop.clone(),
            this(),
            Scheduler::run,
        );
        supervision::spawn_restarting_on(
            &background,
            "object store ownership",
            stop.clone(),
            this(),
            Self::keep_ownership,
        );
        if let Some(store) = &storage.context.store {
            store.reader.conflicts.set_starting(true);
            supervision::spawn_restarting_on(
                &background,
                "object store check",
                stop.clone(),
                this(),
                Self::watch_store,
            );
            supervision::spawn_restarting_on(
                &background,
                "metadata backup",
                stop.clone(),
                this(),
                Self::back_up_metadata,
            );
            supervision::spawn_restarting_on(&background, "object store purge", stop, this(), Self::purge);
        }
        Ok(storage)
    }

    /// The reader for this broker's replicas, if it has a store.
    pub fn reader(&self) -> Option<Arc<dyn RemoteLogReader>> {
        Some(Arc::new(self.context.store.as_ref()?.reader.clone()))
    }

    /// Whether the broker has an `ottla.tier.url`.
    pub fn has_store(&self) -> bool {
        self.context.store.is_some()
    }

    /// Sends a change to the controller, and waits until this broker's replicas see it.
    pub async fn alter(&self, change: Change) -> Result<(), CommitError> {
        self.context.controller.alter(change).await
    }

    /// The backups in this broker's store.
    pub fn backups(&self) -> Backups<'_> {
        Backups(&self.context)
    }

    /// The files of Iceberg tables in this broker's store.
    pub fn table_files(&self) -> TableFiles<'_> {
        TableFiles(self)
    }

    /// Whether this broker writes the cluster's backup.
    pub fn is_housekeeper(&self, image: &ClusterImage) -> bool {
        housekeeper(image) == Some(self.node_id)
    }

    fn is_registered(&self, image: &ClusterImage) -> bool {
        image
            .brokers
            .get(&self.node_id)
            .is_some_and(|me| me.epoch == self.replicas.broker_epoch())
    }

    /// Deletes a tiered partition's records below `up_to`, or below the high watermark, and returns the log start offset.
    /// The offset is committed to the metadata, so this needs neither the store nor the followers.
    pub async fn delete_records(
        &self,
        partition: &Partition,
        up_to: Option<Offset>,
    ) -> Result<Offset, ErrorCode> {
        let latest = partition.latest(None, FetchIsolation::ReadUncommitted);
        let (high_watermark, epoch) = latest.map_err(PartitionReadError::code)?;
        let (tp, start, image) = (
            partition.tp(),
            up_to.unwrap_or(high_watermark),
            self.context.controller.image(),
        );
        if start > high_watermark {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        let topic = image
            .tiering
            .topics
            .get(&tp.topic_id)
            .ok_or(ErrorCode::NotLeaderOrFollower)?;
        match self
            .alter(Change::Commit(start_commit(tp, epoch, topic, start)))
            .await
        {
            Ok(()) => {}
            Err(CommitError::Rejected { .. }) => return Err(ErrorCode::NotLeaderOrFollower),
            Err(CommitError::Unknown(_)) => return Err(ErrorCode::RequestTimedOut),
        }
        partition.apply_committed_log_start().await;
        Ok(partition.offsets().log_start.max(start))
    }

    /// Deletes a mirror's records below its source's log start offset, whether or not it is tiered. The link repeats it after a failure.
    pub async fn follow_source_start(&self, partition: &Partition, start: Option<Offset>) {
        // This is the mirror's retention, so it waits for a table.
        let start = start.map(|start| start.min(partition.held_for_table_from()));
        if start.is_some_and(|start| start <= partition.offsets().log_start) {
            return;
        }
        if partition.tier_pointer().is_some() {
            // Copying must continue while the controllers are down.
            let _ = timeout(Duration::from_millis(500), self.delete_records(partition, start)).await;
        } else {
            let _ = partition.delete_records(start).await;
        }
    }

    /// Writes the committed offsets of a partition of `__consumer_offsets` that this broker leads in `epoch`. `is_first`
    /// says that it is the first time in that epoch. Returns whether it succeeded.
    pub async fn back_up_groups(
        &self,
        (partition, epoch): (PartitionIndex, LeaderEpoch),
        groups: &GroupOffsetsBackup,
        is_first: bool,
    ) -> bool {
        let image = self.context.controller.image();
        let directory = format!(
            "{}/{partition}",
            backup::groups_directory(&backup::cluster_directory(&image))
        );
        let write = backup::write_version(
            &self.context,
            &directory,
            epoch.get() as u64,
            format::encode(groups),
            is_first,
        );
        match write.await {
            // Another partition's backup may still fail.
            Ok(()) => true,
            failure => self.note_result(GROUP_BACKUP_TASK, failure),
        }
    }

    /// Stops reporting a failure of [`Self::back_up_groups`], after a round in which no write has failed. The partition may
    /// have another leader by now, so that this broker never repeats the write.
    pub fn clear_group_backup_failure(&self) {
        self.note_result(GROUP_BACKUP_TASK, Ok(()));
    }

    /// Records a task's result for [`Self::describe`], logs a new failure, and returns whether it succeeded.
    fn note_result(&self, task: &'static str, result: Result<(), TaskError>) -> bool {
        let mut errors = self.task_errors.lock();
        match &result {
            // The check of the store reports that.
            Ok(()) | Err(TaskError::NoStore(_) | TaskError::OwnershipInDoubt | TaskError::AwaitsOriginal) => {
                errors.remove(task);
            }
            Err(error) => {
                if errors.insert(task, format!("cannot {task}: {error}")).is_none()
                    && !self.stop.is_cancelled()
                {
                    tracing::warn!(%error, "cannot {task}; will retry");
                }
            }
        }
        result.is_ok()
    }

    /// Lets tiered partitions accept writes, as soon as the store has shown its owner or a few seconds have passed. The broker must
    /// be registered. It should admit clients only afterwards, because not every producer retries.
    pub async fn admit_writes(&self) {
        let reported = timeout(FIRST_LISTING_WAIT, self.await_reboot_report());
        let _ = tokio::join!(await_first_listing(&self.context), reported);
    }

    /// Waits until this process has reported its disk, and with it a reboot. An object that it gave up earlier would not count
    /// as one that was in use at the reboot.
    pub async fn await_reboot_report(&self) {
        let is_pending = |image: &ClusterImage| {
            let own = (self.node_id.get(), self.replicas.broker_epoch().get());
            let (state, has_reboots) = (&image.tiering.state, image.metadata_version() >= SAFE_DEFAULTS);
            let mut reported = state.disks.iter().map(|disk| (disk.broker_id, disk.broker_epoch));
            has_reboots && state.owner.is_some() && !reported.any(|reported| reported == own)
        };
        while self.has_store() && is_pending(&self.context.controller.image()) {
            sleep(RECHECK.0).await;
        }
    }

    /// Whether the broker has a store, and no check of it has ended yet.
    pub(crate) fn is_store_unchecked(&self) -> bool {
        let store = self.context.store.as_ref();
        store.is_some_and(|store| matches!(&*store.verified_id.lock(), Err(why) if why == STORE_UNCHECKED))
    }

    /// Waits for the result of the first check of the store, before which every write to it fails.
    pub async fn await_first_check(&self) {
        while self.is_store_unchecked() {
            sleep(RECHECK.0).await;
        }
    }

    /// Checks the store periodically, and at once after a failure or when the metadata names another one.
    async fn watch_store(self: Arc<Self>) {
        let Some(store) = &self.context.store else { return };
        let initial = Backoff::new(RECHECK.0, RECHECK.1);
        let (mut check, mut backoff, mut has_logged) = (StoreCheck::default(), initial, false);
        loop {
            sleep(RECHECK.0).await;
            let image = self.context.controller.image();
            if !self.is_registered(&image) {
                continue;
            }
            let mut checking = Box::pin(async {
                self.note_result(
                    "reload the store's credentials",
                    store.bucket.reload().await.map_err(Into::into),
                );
                // The check below reports a store that fails.
                let _ = timeout(RECHECK.1, watch_sources(&self.context, &image)).await;
                check.run(&self.context, store, (self.node_id, &self.url)).await
            });
            let result = if let Ok(result) = timeout(CHECK_PATIENCE, &mut checking).await {
                result
            } else {
                if self.context.identified_store(&image).err()
                    == Some(TaskError::NoStore(STORE_UNCHECKED.to_owned()))
                {
                    let why = format!(
                        "{} does not respond. Check the store and the network to it",
                        self.url
                    );
                    *store.verified_id.lock() = Err(why);
                }
                (&mut checking).await
            };
            drop(checking);
            match &result {
                Ok(_) if std::mem::take(&mut has_logged) => {
                    tracing::info!(url = self.url, "the object store is available again");
                }
                // The first attempts may lose the race to register the store.
                Err(error)
                    if backoff.delay() > 4 * RECHECK.0 && !std::mem::replace(&mut has_logged, true) =>
                {
                    tracing::error!(error, "the object store is unavailable; uploads are paused");
                }
                _ => {}
            }
            let interval = self.context.settings(&image).task_interval;
            let delay = if result.is_ok() {
                backoff = initial;
                interval
            } else {
                backoff.advance();
                backoff.delay().min(interval)
            };
            let until = Instant::now() + delay;
            let checked = result.as_ref().ok().or(image.tiering.store.as_ref()).cloned();
            *store.verified_id.lock() = result;
            drop(image);
            while Instant::now() < until && self.context.controller.image().tiering.store == checked {
                let pause = until
                    .saturating_duration_since(Instant::now())
                    .min(Duration::from_secs(1));
                if timeout(pause, self.store_failed.notified()).await.is_ok() {
                    break;
                }
            }
        }
    }

    /// Tells the controller whether this broker can use the store. On the housekeeper, it also renews the ownership.
    async fn keep_ownership(self: Arc<Self>) {
        const TASK: &str = "renew the store's ownership";
        let (tier, mut renewal, mut renewed) = (&self.context, Renewal::default(), None::<Instant>);
        let logs = Arc::clone(&self.logs);
        let mut disk = tokio::task::spawn_blocking(move || identify_disk(&logs))
            .await
            .unwrap_or_default();
        loop {
            sleep(if self.has_store() {
                OWNERSHIP_POLL
            } else {
                RECHECK.1
            })
            .await;
            let image = tier.controller.image();
            if !self.is_registered(&image) {
                continue;
            }
            if let Some(store) = &tier.store {
                store.backups.observe(&image, tier.settings(&image));
                (disk.broker_id, disk.broker_epoch) =
                    (self.node_id.get(), self.replicas.broker_epoch().get());
                // The next round repeats it after a failure.
                if !image.tiering.state.disks.contains(&disk)
                    && report_disk(tier, &image, disk).await.is_err()
                {
                    continue;
                }
            }
            let is_ready = tier.identified_store(&image).is_ok();
            if is_ready != image.can_use_store(self.node_id) {
                // The next round repeats it after a failure.
                let _ = tier.alter_state(Kind::IsReady(is_ready)).await;
                continue;
            }
            let Some(store) = tier.store.as_ref().filter(|_| self.is_housekeeper(&image)) else {
                (renewal, renewed) = (Renewal::default(), None);
                self.note_result(TASK, Ok(()));
                continue;
            };
            let interval = tier.settings(&image).renewal_interval();
            let is_first = image.tiering.state.owner.is_none() && image.tiering.has_topics_or_tables();
            let interval = if is_first || image.is_behind_store() {
                interval.min(RECHECK.1)
            } else {
                interval
            };
            if renewed.is_some_and(|renewed| renewed.elapsed() < interval) {
                continue;
            }
            renewed = Some(Instant::now());
            let result = renewal.run(tier).await;
            if let Err(TaskError::Store(_)) = &result {
                // If the check fails too, another broker takes over.
                store.has_write_failed.store(true, Ordering::Relaxed);
                self.store_failed.notify_one();
            }
            self.note_result(TASK, result);
        }
    }

    /// Waits for one task interval. Returns the metadata if this broker then looks after the whole store.
    async fn next_turn(&self) -> Option<Arc<ClusterImage>> {
        let began = Instant::now();
        loop {
            let interval = self
                .context
                .settings(&self.context.controller.image())
                .task_interval;
            match interval
                .checked_sub(began.elapsed())
                .filter(|left| !left.is_zero())
            {
                Some(left) => sleep(left.min(Duration::from_secs(1))).await,
                None => break,
            }
        }
        let image = self.context.controller.image();
        self.is_housekeeper(&image).then_some(image)
    }

    async fn back_up_metadata(self: Arc<Self>) {
        loop {
            let result = match self.next_turn().await {
                Some(_) => backup::back_up_metadata(&self.context).await,
                None => Ok(()),
            };
            self.note_result("back up the metadata", result);
        }
    }

    async fn purge(self: Arc<Self>) {
        let (mut purger, mut audited) = (Purger::default(), None::<Instant>);
        let mut clusters = std::collections::BTreeSet::new();
        loop {
            let Some(settings) = self.next_turn().await.map(|image| self.context.settings(&image)) else {
                audited = None;
                self.unknown_directories.lock().clear();
                self.note_result("purge deleted topics", Ok(()));
                continue;
            };
            let mut result = purger.run(&self.context, settings.delete_delay).await;
            // The check of the store reports a failure.
            if let Ok(bytes) = purger.count_unpurged(&self.context).await {
                self.unpurged_bytes.store(bytes, Ordering::Relaxed);
            }
            // An adoption can leave directories that no cluster will purge.
            if std::mem::replace(&mut clusters, owned_clusters(&self.context.controller.image())) != clusters
            {
                audited = None;
            }
            if result.is_ok() && audited.is_none_or(|audited| audited.elapsed() >= settings.sweep_interval())
            {
                result = unknown_directories(&self.context).await.map(|unknown| {
                    let mut known = self.unknown_directories.lock();
                    if !unknown.is_empty() && unknown != *known {
                        tracing::warn!(directories = ?unknown, "the object store has directories that no topic uses; they are kept");
                    }
                    (*known, audited) = (unknown, Some(Instant::now()));
                });
            }
            self.note_result("purge deleted topics", result);
        }
    }
}
