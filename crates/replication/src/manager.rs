//! The replica manager, which looks up this broker's replicas, reconciles them with the metadata and runs their
//! periodic work.

mod confirmation;
mod copies;
mod directories;
mod integrity;
mod log_reports;
mod maintenance;
mod moves;
mod reassigned;
mod reconcile;
mod stray_tracker;
mod unassigned;

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Weak};
use std::time::Duration;

use metadata::{ClusterImage, SlowDisks, configs::NodeDefaults};
use parking_lot::{Mutex, RwLock};
use protocol::{BrokerEpoch, BrokerId, ErrorCode, TopicPartition};
use smallvec::SmallVec;
use storage::{LogManager, hints::PersistentHighWatermarkCache};
use storage::{NextWork, PREFETCH_GROUP, prefetch_all};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

use crate::{
    IsrChannel, LeadershipLease, Partition, ReplicaFetcher, disk::DiskThreadPool,
    shared::SharedReplicaContext,
};
pub use copies::CopyReport;
pub use moves::StalledMove;

/// The maximum number of reads and one-off jobs that may wait for a disk thread.
const WAITING_READS_MAX: usize = 16 * 1024;

/// The broker settings that a [`ReplicaManager`] needs.
#[derive(Debug)]
pub struct ReplicaManagerConfig {
    /// `node.id`.
    pub broker_id: BrokerId,
    /// `replica.lag.time.max.ms`: a follower that has not caught up for this long is removed from the ISR.
    pub lag_max: Duration,
    /// The number of append threads of each log directory. At least one is started.
    pub append_threads: usize,
    /// The number of read threads. At least one is started.
    pub read_threads: usize,
    /// The broker's static configuration, which topic configurations override.
    pub node_defaults: NodeDefaults,
    /// The on-disk cache of the partitions' high watermarks, which restores them after a restart; `None` if it could
    /// not be opened.
    pub hints: Option<PersistentHighWatermarkCache>,
}

/// The state of a replica that this broker hosts.
#[derive(Clone, Debug)]
enum HostedReplica {
    Online(Arc<Partition>),
    /// The log cannot be opened. Requests get `KAFKA_STORAGE_ERROR` until the replica can be rebuilt.
    Offline,
}

/// The set of replicas on one broker.
pub struct ReplicaManager {
    me: Weak<Self>,
    shared: Arc<SharedReplicaContext>,
    lag_max: Duration,
    node_defaults: NodeDefaults,
    hints: Option<Arc<PersistentHighWatermarkCache>>,
    partitions: RwLock<HashMap<TopicPartition, HostedReplica, crate::hasher::FastHasher>>,
    /// Held while a metadata image is applied, so that images are applied one at a time.
    applying: tokio::sync::Mutex<reconcile::LastAppliedImage>,
    /// Whether high watermarks are currently being saved to their on-disk store.
    saving_hints: AtomicBool,
    /// Where the next heartbeat continues, if it cannot hold all log reports.
    next_log_report: AtomicUsize,
    /// Replicas whose log directory is being reported to the controller.
    reporting_directory: Mutex<HashSet<TopicPartition>>,
    stray_tracker: Mutex<stray_tracker::StrayTracker>,
    copy_trends: Mutex<copies::CopyTrends>,
    moves: moves::LogDirMoves,
    stop: CancellationToken,
    /// The sorted names of the reassigned strays that are removed once the remaining replicas are verified.
    reassigned: watch::Sender<Vec<String>>,
    verification: reassigned::VerificationPace,
    tasks: Mutex<Vec<tokio::task::JoinHandle<()>>>,
}

impl std::fmt::Debug for ReplicaManager {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReplicaManager")
            .field("broker", &self.shared.broker)
            .field("partitions", &self.partitions.read().len())
            .finish_non_exhaustive()
    }
}

impl ReplicaManager {
    /// The node's static configuration, from which the topics' settings are resolved.
    pub fn node_defaults(&self) -> &NodeDefaults {
        &self.node_defaults
    }

    /// Creates a manager without replicas, and starts its disk threads and its maintenance task. It must be called
    /// inside a tokio runtime. Fails if the threads cannot be started.
    pub fn new(
        config: ReplicaManagerConfig,
        logs: Arc<LogManager>,
        isr_channel: Arc<dyn IsrChannel>,
    ) -> std::io::Result<Arc<Self>> {
        crate::metric_names::describe();
        let pools = (
            DiskThreadPool::new("ottla-append", config.append_threads, WAITING_READS_MAX)?,
            DiskThreadPool::new("ottla-read", config.read_threads, WAITING_READS_MAX)?,
        );
        logs.flusher()
            .set_group_scope(|notify_listeners| crate::merge_hand_offs(notify_listeners));
        let runtime = tokio::runtime::Handle::current();
        let directories = logs.directories().len();
        let manager = Arc::new_cyclic(|me| Self {
            me: Weak::clone(me),
            shared: Arc::new(SharedReplicaContext::new(
                config.broker_id,
                logs,
                pools,
                isr_channel,
                runtime,
            )),
            lag_max: config.lag_max,
            node_defaults: config.node_defaults,
            hints: config.hints.map(Arc::new),
            partitions: RwLock::default(),
            applying: tokio::sync::Mutex::default(),
            saving_hints: AtomicBool::new(false),
            next_log_report: AtomicUsize::new(0),
            reporting_directory: Mutex::default(),
            stray_tracker: Mutex::default(),
            copy_trends: Mutex::default(),
            moves: moves::LogDirMoves::new(directories),
            stop: CancellationToken::new(),
            reassigned: watch::Sender::default(),
            verification: reassigned::VerificationPace::default(),
            tasks: Mutex::default(),
        });
        let directory_changed = Arc::new(Notify::new());
        let notifier = Arc::clone(&directory_changed);
        manager
            .shared
            .logs
            .on_directory_change(move || notifier.notify_one());
        let ticking = supervision::spawn_essential(
            "replica maintenance",
            maintenance::run_maintenance(Arc::downgrade(&manager), directory_changed, manager.stop.clone()),
        );
        manager.tasks.lock().push(ticking);
        Ok(manager)
    }

    /// Sets the fetcher for follower replicas. Call it once, before the first image is applied. The manager keeps only
    /// a weak reference, so the caller must keep the fetcher alive.
    pub fn set_fetcher(&self, followers: &Arc<dyn ReplicaFetcher>) {
        let first = self.shared.fetcher.set(Arc::downgrade(followers)).is_ok();
        debug_assert!(first, "the fetcher is set only once");
    }

    /// Connects the tiered partitions to their other replicas and, if this broker has one, to the object store. Only the first
    /// call has an effect.
    pub fn set_tiered_storage(
        &self,
        peers: Arc<dyn crate::TierPeers>,
        reader: Option<Arc<dyn crate::RemoteLogReader>>,
    ) {
        self.shared.tier.peers.get_or_init(|| peers);
        if let Some(reader) = reader {
            self.shared.tier.reader.get_or_init(|| reader);
        }
    }

    /// Returns the queue that lets large reads run one at a time, so that they do not starve the async worker threads.
    /// Other code on this broker that copies many bytes uses the same queue.
    pub fn bulk_queue(&self) -> &crate::LargeCopyQueue {
        &self.shared.bulk
    }

    /// The broker's id.
    pub fn broker_id(&self) -> BrokerId {
        self.shared.broker
    }

    /// Returns this broker's epoch as of the last applied image, or −1 before the first image.
    pub fn broker_epoch(&self) -> BrokerEpoch {
        self.shared.my_epoch()
    }

    /// Returns the metadata image that was applied last or is being applied.
    pub fn image(&self) -> Arc<ClusterImage> {
        self.shared.image.load_full()
    }

    /// Returns the replica of a partition. A topic that is deleted and recreated gets a new id, so a lookup never
    /// returns the records of another topic with the same name.
    pub fn partition(&self, tp: TopicPartition) -> Result<Arc<Partition>, ErrorCode> {
        match self.partitions.read().get(&tp) {
            Some(HostedReplica::Online(partition)) => return Ok(Arc::clone(partition)),
            Some(HostedReplica::Offline) => return Err(ErrorCode::KafkaStorageError),
            None => {}
        }
        let image = self.shared.image.load();
        match image.topics.get(&tp.topic_id) {
            None => Err(ErrorCode::UnknownTopicId),
            Some(topic) if topic.partitions.contains_key(&tp.partition) => {
                Err(ErrorCode::NotLeaderOrFollower)
            }
            Some(_) => Err(ErrorCode::UnknownTopicOrPartition),
        }
    }

    /// Loads the replicas' state into the CPU's cache, for at most [`PREFETCH_GROUP`] appends that follow at once.
    pub fn prefetch(&self, partitions: impl ExactSizeIterator<Item = TopicPartition>) {
        if partitions.len() < 2 {
            return;
        }
        let hosted = self.partitions.read();
        let online = partitions.filter_map(|tp| match hosted.get(&tp)? {
            HostedReplica::Online(partition) => Some(&**partition),
            HostedReplica::Offline => None,
        });
        let replicas: SmallVec<_, PREFETCH_GROUP> = online.collect();
        prefetch_all(NextWork::Append, replicas.iter().copied());
    }

    /// Replaces or removes a partition's replica, and returns the previous one. Every change of the map goes through here,
    /// because streams remember their replicas.
    fn set_hosted(&self, tp: TopicPartition, new: Option<HostedReplica>) -> Option<HostedReplica> {
        let mut partitions = self.partitions.write();
        let old = match new {
            Some(new) => partitions.insert(tp, new),
            None => partitions.remove(&tp),
        };
        if let Some(HostedReplica::Online(old)) = &old {
            old.end_hosting();
        }
        old
    }

    /// Every replica whose log is open.
    pub fn partitions(&self) -> Vec<Arc<Partition>> {
        let partitions = self.partitions.read();
        let online = partitions.values().filter_map(|hosted| match hosted {
            HostedReplica::Online(partition) => Some(Arc::clone(partition)),
            HostedReplica::Offline => None,
        });
        online.collect()
    }

    /// Returns the replicas whose storage has failed, at startup or since. The controller removes them from the ISR and
    /// from leadership.
    pub fn failed_replicas(&self) -> Vec<TopicPartition> {
        let partitions = self.partitions.read();
        let mut failed = self.shared.failed.lock();
        failed.retain(|tp| match partitions.get(tp) {
            Some(HostedReplica::Online(partition)) => partition.is_failed(),
            Some(HostedReplica::Offline) => true,
            None => false,
        });
        failed.iter().copied().collect()
    }

    /// Returns how many partitions, out of a total of `partitions`, one maintenance tick processes.
    pub(crate) fn share_of_tick(&self, partitions: usize) -> usize {
        crate::sweep::share(partitions, self.lag_max)
    }

    /// Returns the current leadership lease, a token that becomes invalid when the broker resigns its leaderships. Take
    /// it when a metadata image is received, and pass it on with that image.
    pub fn lease(&self) -> LeadershipLease {
        self.shared.lease()
    }

    /// Resigns all leaderships immediately. This is called when the broker is fenced, or must assume so.
    /// The next metadata image assigns the roles again.
    pub fn resign_all(&self) {
        // An image that is still being applied must not make this broker a leader again.
        self.shared.end_lease();
        for partition in self.partitions() {
            partition.resign();
        }
    }

    /// See [`LogManager::volume_loads`].
    pub fn volume_loads(&self, directory: protocol::DirectoryId) -> Option<storage::DirectoryVolumeLoads> {
        self.shared.logs.volume_loads(directory)
    }

    /// The slow disks of the cluster, as the controller last listed them.
    pub fn slow_disks(&self) -> Arc<SlowDisks> {
        self.shared.slow_disks.load_full()
    }

    /// Sets the disks whose replicas the leaders add to an ISR only if it needs them.
    pub fn set_slow_disks(&self, slow: SlowDisks) {
        self.shared.slow_disks.store(Arc::new(slow));
    }

    /// Sets the new replicas that must not be copied now, because they would not fit on their disks.
    pub fn set_held_copies(&self, held: Vec<TopicPartition>) {
        self.shared
            .held_copies
            .store(Arc::new(held.into_iter().collect()));
    }

    /// Stops all leaders and followers, finishes the queued disk work, and saves the high watermarks. The logs stay
    /// open, because the log manager closes them.
    pub async fn shutdown(&self) {
        self.stop.cancel();
        self.shared.repair.stop.cancel();
        let tasks = std::mem::take(&mut *self.tasks.lock());
        for task in tasks {
            if task.await.is_err() {
                tracing::error!("a background task of the replica manager panicked");
            }
        }
        self.end_all_moves().await;
        // Wait for an image that is being applied. No image is applied after this.
        let _turn = self.applying.lock().await;
        let partitions = self.partitions();
        let retiring = partitions.iter().map(|partition| partition.retire());
        for retired in futures::future::join_all(retiring).await {
            if retired.is_err() {
                tracing::debug!("the disk threads have already stopped");
            }
        }
        let hints = self.hint_changes();
        let (shared, store) = (Arc::clone(&self.shared), self.hints.clone());
        let finished = tokio::task::spawn_blocking(move || {
            shared.writes.shutdown();
            shared.reads.shutdown();
            maintenance::write_hints(store.as_deref(), hints, true);
        });
        if finished.await.is_err() {
            tracing::error!("the disk threads did not shut down cleanly");
        }
    }
}
