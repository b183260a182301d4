//! The log manager, which loads, creates, deletes, checkpoints, cleans and closes a broker's logs.
//!
//! A partition is identified by its topic id, but its directory is named after the topic, and topic names can be
//! reused. A name therefore becomes free only after its directory has been renamed and its entries have left the
//! checkpoint files.
//!
//! The manager never decides to remove a replica; the reconciler does, based on the metadata. A replica that the
//! metadata does not list is kept as a stray ([`StrayLog`]) until its topic is deleted. A deleted replica's files are
//! removed after a delay.

use std::{
    collections::{HashMap, HashSet},
    fmt,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use metadata::{ClusterImage, configs::CleanerSettings, configs::NodeDefaults};
use parking_lot::{Condvar, Mutex, RwLock};
use protocol::{BrokerEpoch, BrokerId, ClusterId, DirectoryId, TopicName, TopicPartition};

use crate::error::StorageError;
use crate::flush::Flusher;
use crate::format::checkpoint::PartitionName;
use crate::format::clean_shutdown;
use crate::health::LogDirHealthChangeNotifier;
use crate::log::Log;
use crate::log_config::LogConfig;

mod background;
mod checkpointer;
mod cleaner;
mod create;
mod delete;
mod deletion_clock;
mod describe;
mod directory;
mod disk_space;
mod diverged;
mod duplicate_replicas;
mod error;
mod hosted_logs;
mod journals;
mod log_dir_move;
mod missing;
mod names;
mod new_logs;
mod producer_expiry;
mod remover;
mod retry;
mod startup;
mod stray_check;
mod strays;

pub use background::CleanupBounds;
pub use deletion_clock::RetentionClock;
pub use describe::{DirectorySpace, LogDirectory, ReplicaLogDescription};
pub(crate) use directory::{acquire_lock, is_in_use};
pub use error::OpenError;
pub use log_dir_move::LogDirLookup;
pub use new_logs::LogCreationRequest;
pub use startup::StartupReport;
pub(crate) use startup::in_parallel;
pub use stray_check::CheckedStray;
pub use strays::{RemoveStrayError, StrayBatches, StrayLog, StrayReason};

use background::BackgroundThread;
use cleaner::CleanerThreads;
use directory::DataDirectory;
use duplicate_replicas::{ReplicaCopy, offsets_of};

/// The number of logs per directory that are closed concurrently. Closing mostly waits for fsync, and file systems
/// commit concurrent syncs together.
const CLOSING_THREADS: usize = 16;

/// The node-level configuration of a [`LogManager`].
#[derive(Clone, Debug)]
pub struct LogManagerConfig {
    /// `log.dirs`.
    pub log_dirs: Vec<PathBuf>,
    /// `ottla.journal.dir`.
    pub journal_dir: Option<PathBuf>,
    /// The cluster id, if it is known before the quorum is contacted.
    pub cluster_id: Option<ClusterId>,
    /// `node.id`.
    pub node_id: BrokerId,
    /// `num.recovery.threads.per.data.dir`; at least one is used.
    pub recovery_threads_per_dir: usize,
    /// The configuration that a log uses until its topic's configuration is known.
    pub default_log: LogConfig,
    /// `log.flush.offset.checkpoint.interval.ms`: how often recovery points and log starts are written.
    pub checkpoint_interval: Duration,
    /// `log.retention.check.interval.ms`.
    pub retention_interval: Duration,

    /// Threads that fsync, over all directories.
    pub flush_threads: usize,
    /// The delay before removing the files of a deleted partition that was offline, or that was found already deleted.
    /// An open log uses its own `file.delete.delay.ms`.
    pub file_delete_delay: Duration,
    /// The initial compaction settings. [`LogManager::set_cleaner_config`] changes them.
    pub cleaner: CleanerSettings,
    /// The clock for time-based deletion.
    pub deletion_clock: Arc<dyn RetentionClock>,
}

impl LogManagerConfig {
    /// Returns Kafka's defaults, except that checkpoints are written every 4 seconds instead of 60, to keep recovery
    /// short.
    pub fn new(log_dirs: Vec<PathBuf>, node_id: BrokerId) -> Self {
        Self {
            log_dirs,
            journal_dir: None,
            cluster_id: None,
            node_id,
            recovery_threads_per_dir: 2,
            default_log: LogConfig::default(),
            checkpoint_interval: Duration::from_secs(4),
            retention_interval: Duration::from_secs(300),

            flush_threads: 4,
            file_delete_delay: Duration::from_secs(60),
            cleaner: CleanerSettings::resolve(&ClusterImage::default(), &NodeDefaults::default()),
            deletion_clock: Arc::new(deletion_clock::WallClock),
        }
    }
}

/// A log that is open.
#[derive(Clone, Debug)]
struct HostedLog {
    log: Arc<Log>,
    name: PartitionName,
    /// Index into the manager's directories.
    directory: usize,
}

/// A replica that failed to open. It stays offline until a retry succeeds, it is rebuilt, or the broker restarts.
#[derive(Clone, Debug)]
struct OfflineReplica {
    name: PartitionName,
    directory: usize,
    /// The replica's directory.
    dir: PathBuf,
    reason: String,
    /// Whether the failure may be transient. If so, opening is retried when the replica is requested.
    may_open: bool,
}

#[derive(Debug, Default)]
struct ReplicaRegistry {
    hosted: hosted_logs::HostedLogs,
    offline: HashMap<TopicPartition, OfflineReplica>,
    /// The replicas that were found in several log directories, until the metadata says which copy to use. They count
    /// as neither open nor offline.
    contested: HashMap<TopicPartition, Vec<ReplicaCopy>>,
    /// Future logs: the partial copies of replicas that are moving to another log directory.
    futures: HashMap<TopicPartition, HostedLog>,
    closed: bool,
}

/// The logs of a broker. Shared by `Arc`; every method that touches the disk blocks.
pub struct LogManager {
    config: LogManagerConfig,
    directories: Vec<DataDirectory>,
    /// Configured directories that could not be used at the start, and why.
    unusable: Vec<(PathBuf, String)>,
    /// The kernel's boot id.
    boot_id: String,
    /// The epoch of the broker's registration with the controller.
    broker_epoch: Mutex<Option<BrokerEpoch>>,
    notifier: Arc<LogDirHealthChangeNotifier>,
    replicas: RwLock<ReplicaRegistry>,
    names: PartitionNameLocks,
    preferred_dirs: log_dir_move::PreferredLogDirs,
    remover: remover::DirectoryRemover,
    checkpointer: checkpointer::Checkpointer,
    producer_expiry: Mutex<producer_expiry::ProducerExpiry>,
    aside: Mutex<strays::StrayList>,
    retries: retry::LogOpenRetryQueue,
    flusher: Flusher,
    background: BackgroundThread,
    cleaners: CleanerThreads,
}

impl fmt::Debug for LogManager {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let dirs: Vec<_> = self.directories.iter().map(DataDirectory::path).collect();
        f.debug_struct("LogManager")
            .field("directories", &dirs)
            .field("logs", &self.replicas.read().hosted.len())
            .finish_non_exhaustive()
    }
}

impl LogManager {
    /// Ids of the log directories that were usable at the start, in the order of `log.dirs`.
    pub fn directories(&self) -> Vec<DirectoryId> {
        self.directories.iter().map(DataDirectory::id).collect()
    }

    /// Ids of the log directories that can be used, in the order of `log.dirs`.
    pub fn online_directories(&self) -> Vec<DirectoryId> {
        let online = self.directories.iter().filter(|home| !home.is_offline());
        online.map(DataDirectory::id).collect()
    }

    /// Ids of the log directories that went offline since the start.
    pub fn offline_directories(&self) -> Vec<DirectoryId> {
        let offline = self.directories.iter().filter(|home| home.is_offline());
        offline.map(DataDirectory::id).collect()
    }

    /// The number of configured directories that were unusable at startup or have gone offline since.
    pub fn unusable_directories(&self) -> usize {
        self.unusable.len() + self.directories.iter().filter(|home| home.is_offline()).count()
    }

    /// Whether all log directories are offline.
    pub fn all_offline(&self) -> bool {
        self.directories.iter().all(DataDirectory::is_offline)
    }

    /// Registers a listener that is called when a log directory goes offline or its disk space level changes. It runs
    /// on the thread that detected the change, so it must be quick and must not block. Only the first listener is kept.
    pub fn on_directory_change(&self, listener: impl Fn() + Send + Sync + 'static) {
        self.notifier.set(Box::new(listener));
    }

    /// The index of the directory with this id, if it is online.
    fn online(&self, id: DirectoryId) -> Option<usize> {
        let usable = |home: &DataDirectory| home.id() == id && !home.is_offline();
        self.directories.iter().position(usable)
    }

    /// Every open log.
    pub fn logs(&self) -> Vec<(TopicPartition, Arc<Log>)> {
        let replicas = self.replicas.read();
        let pair = |(&partition, hosted): (&TopicPartition, &HostedLog)| (partition, Arc::clone(&hosted.log));
        replicas.hosted.iter().map(pair).collect()
    }

    /// The log of a partition, if it is open here.
    pub fn get(&self, partition: TopicPartition) -> Option<Arc<Log>> {
        let replicas = self.replicas.read();
        replicas
            .hosted
            .get(&partition)
            .map(|hosted| Arc::clone(&hosted.log))
    }

    /// Replicas that did not open, with the reason, and were not deleted or rebuilt since.
    pub fn offline(&self) -> Vec<(TopicPartition, String)> {
        let replicas = self.replicas.read();
        let pair =
            |(&partition, offline): (&TopicPartition, &OfflineReplica)| (partition, offline.reason.clone());
        replicas.offline.iter().map(pair).collect()
    }

    /// The topic names of all partitions with a directory on this broker, whether open, offline or duplicated.
    pub fn names(&self) -> Vec<(TopicPartition, TopicName)> {
        let replicas = self.replicas.read();
        let unpaired = replicas
            .futures
            .iter()
            .filter(|&(&id, _)| !replicas.has_current(id));
        let hosted = replicas
            .hosted
            .iter()
            .chain(unpaired)
            .map(|(&id, hosted)| (id, hosted.name.0.clone()));
        let offline = replicas
            .offline
            .iter()
            .map(|(&id, offline)| (id, offline.name.0.clone()));
        let contested = replicas
            .contested
            .iter()
            .filter_map(|(&id, claims)| Some((id, claims.first()?.name().0.clone())));
        hosted.chain(offline).chain(contested).collect()
    }

    /// The log directory that holds a partition, open or offline. Also returns `None` if several directories hold it
    /// and the metadata has not yet selected one.
    pub fn directory_of(&self, partition: TopicPartition) -> Option<DirectoryId> {
        let replicas = self.replicas.read();
        let hosted = replicas.hosted.get(&partition).map(|hosted| hosted.directory);
        let directory =
            hosted.or_else(|| replicas.offline.get(&partition).map(|offline| offline.directory))?;
        Some(self.directories[directory].id())
    }

    /// The first log directory, which holds the broker's files that belong to no partition.
    pub fn first_dir(&self) -> &Path {
        self.directories[0].path()
    }

    /// Writes the cluster id to the directories that lack one. Fails if a directory has a different id.
    pub fn set_cluster_id(&self, cluster_id: &ClusterId) -> Result<(), OpenError> {
        self.directories
            .iter()
            .filter(|directory| !directory.is_offline())
            .try_for_each(|directory| directory.learn_cluster_id(Some(cluster_id)))
    }

    /// The threads that flush logs.
    pub fn flusher(&self) -> &Flusher {
        &self.flusher
    }

    /// Checkpoints the changed recovery points and log start offsets of every directory. A write failure is only
    /// logged, because the directory's logs detect it when they flush.
    pub fn checkpoint(&self) {
        for directory in 0..self.directories.len() {
            if let Err(error) = self.checkpoint_directory(directory) {
                tracing::error!(%error, "checkpoint failed");
            }
        }
    }

    fn checkpoint_directory(&self, directory: usize) -> Result<(), StorageError> {
        let home = &self.directories[directory];
        if home.is_offline() {
            return Ok(());
        }
        let mut told = Vec::new();
        home.write_checkpoints(|| {
            let mut entries = Vec::new();
            for (partition, hosted) in self.replicas.read().open_logs() {
                if hosted.directory == directory {
                    let generation = hosted.log.generation();
                    let of_log = offsets_of(partition, &hosted.log);
                    entries.push((hosted.name.clone(), of_log));
                    told.extend(
                        of_log
                            .recovery_point
                            .map(|point| (Arc::clone(&hosted.log), point, generation)),
                    );
                }
            }
            entries
        })
        .inspect_err(|error| home.health().note(error))?;
        for (log, recovery_point, generation) in told {
            log.note_checkpoint(recovery_point, generation);
        }
        Ok(())
    }

    /// Records in the online directories that a controlled shutdown begins, so that a crash during it is not taken for a
    /// restored copy. Blocking.
    pub fn begin_shutdown(&self) {
        std::thread::scope(|scope| {
            for home in self.directories.iter().filter(|home| !home.is_offline()) {
                scope.spawn(|| home.note_shutdown());
            }
        });
    }

    /// Ends the background work, closes every log, and marks the directories whose logs all closed as
    /// cleanly shut down under `broker_epoch`. Calling it again does nothing.
    pub fn close(&self, broker_epoch: Option<BrokerEpoch>) {
        {
            let mut replicas = self.replicas.write();
            if replicas.closed {
                return;
            }
            replicas.closed = true;
        }
        self.cleaners.stop();
        self.background.stop();
        self.checkpointer.thread.stop();
        self.remover.thread.stop();
        self.flusher.shutdown();
        std::thread::scope(|scope| {
            for directory in 0..self.directories.len() {
                scope.spawn(move || self.close_directory(directory, broker_epoch));
            }
        });
    }

    fn close_directory(&self, directory: usize, broker_epoch: Option<BrokerEpoch>) {
        self.directories[directory].journal_threads().stop();
        if self.directories[directory].is_offline() {
            // Without a clean-shutdown marker, the next startup recovers the whole directory.
            return;
        }
        let (logs, offline): (Vec<_>, usize) = {
            let replicas = self.replicas.read();
            let hosted = replicas
                .open_logs()
                .map(|(_, hosted)| hosted)
                .chain(replicas.futures.values())
                .filter(|hosted| hosted.directory == directory);
            let offline = replicas
                .offline
                .values()
                .filter(|offline| offline.directory == directory);
            let contested = replicas
                .contested_claims()
                .filter(|(_, claim)| claim.open().is_none() && claim.directory() == directory);
            (
                hosted.map(|hosted| Arc::clone(&hosted.log)).collect(),
                offline.count() + contested.count(),
            )
        };
        let failures = in_parallel(CLOSING_THREADS, &logs, |log| {
            log.close(true).map_err(|error| {
                tracing::error!(log = %log.dir().display(), %error, "log did not close cleanly");
            })
        })
        .into_iter()
        .filter(Result::is_err)
        .count();
        let path = self.directories[directory].path();
        let journal = self.directories[directory].journal();
        let is_journal_removed = failures == 0 && journal.remove_files().unwrap_or_else(|error| {
            tracing::error!(%error, "cannot remove the journal at shutdown; the next start will replay it");
            false
        });
        if let Err(error) = self.checkpoint_directory(directory) {
            tracing::error!(%error, "cannot write the checkpoint files at shutdown; the next start will run log \
             recovery");
            return;
        }
        if self.directories[directory].is_offline() {
            return;
        }
        if failures + offline > 0 || !is_journal_removed {
            tracing::warn!(dir = %path.display(), failures, offline, "not writing the log directory's clean shutdown marker, \
             because some of its logs are offline or failed to close, or its journal is still needed");
            return;
        }
        let marker = clean_shutdown::CleanShutdown { broker_epoch };
        if let Err(error) = clean_shutdown::write_marker(path, &marker) {
            tracing::error!(dir = %path.display(), %error, "failed to write the clean shutdown marker; the next start \
             will run log recovery");
        }
    }

    fn is_closed(&self) -> bool {
        self.replicas.read().closed
    }

    /// The error for an operation on a manager or a replica that is no longer open.
    fn closed_error(&self) -> StorageError {
        StorageError::Closed {
            path: self.first_dir().to_owned(),
        }
    }

    fn reject_when_closed(&self) -> Result<(), StorageError> {
        if self.is_closed() {
            return Err(self.closed_error());
        }
        Ok(())
    }
}

/// Locks that serialize operations on the same topic name and partition index, and so on the same directory name.
/// Operations on different names run concurrently.
#[derive(Debug, Default)]
struct PartitionNameLocks {
    held: Mutex<HashSet<PartitionName>>,
    released: Condvar,
}

#[derive(Debug)]
struct PartitionNameGuard<'a> {
    locks: &'a PartitionNameLocks,
    name: PartitionName,
}

impl PartitionNameLocks {
    fn lock(&self, name: &PartitionName) -> PartitionNameGuard<'_> {
        let mut held = self.held.lock();
        while !held.insert(name.clone()) {
            self.released.wait(&mut held);
        }
        PartitionNameGuard {
            locks: self,
            name: name.clone(),
        }
    }
}

impl Drop for PartitionNameGuard<'_> {
    fn drop(&mut self) {
        self.locks.held.lock().remove(&self.name);
        self.locks.released.notify_all();
    }
}

#[cfg(test)]
mod tests;
