//! Startup: validates the log directories, determines how they were shut down, and opens their logs.
//!
//! Logs open in parallel, a bounded number per directory. A log that fails to open does not stop the broker. It is
//! reported, left in place and treated as offline.

mod damage;

use std::time::Instant;
use std::{
    fs,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use damage::{
    has_records, log_loss, remove_segment_list, rename_to_stray, restore_identity, return_identified,
};
use parking_lot::RwLock;
use protocol::{BrokerEpoch, Offset, TopicPartition};

use super::cleaner::CleanerThreads;
use super::directory::{CheckpointedOffsets, DataDirectory, DirectoryStartupState, PartitionOffsets};
use super::duplicate_replicas::ReplicaCopy;
use super::names::DirectorySuffix;
use super::retry::LogOpenRetryQueue;
use super::strays::StrayReason;
use super::{
    BackgroundThread, HostedLog, LogManager, LogManagerConfig, OfflineReplica, OpenError, PartitionNameLocks,
    ReplicaRegistry, create, log_dir_move, names,
};
use crate::error::StorageError;
use crate::flush::Flusher;
use crate::format::checkpoint::PartitionName;
use crate::format::partition_metadata;
use crate::format::partition_metadata::PartitionMetadataError;
use crate::fs::descriptors;
use crate::health::LogDirHealthChangeNotifier;
use crate::journal::waiting::check_not_waiting;
use crate::log::{Log, OpenOptions};
use crate::recovery::RecoveryReport;

/// The shutdown state of the log directories and the result of opening their logs.
#[derive(Debug)]
pub struct StartupReport {
    /// Replicas that may have lost durable records. They leave the ISR if another member of the ISR or ELR is alive.
    pub damaged: Vec<TopicPartition>,
    /// Replicas that failed to open. They stay offline until they are deleted or marked stray and then recreated. If
    /// only disk space or file descriptors ran out, creating them again is enough.
    pub failed: Vec<(TopicPartition, StorageError)>,
    /// The partition directories that have no topic id file. They were renamed and are kept as stray replicas.
    pub unidentified: Vec<PathBuf>,
    /// Directories on failing disks: their replicas are offline, the broker runs on the others.
    pub offline_directories: Vec<(PathBuf, OpenError)>,
    /// Every directory was closed cleanly, or is new.
    pub clean: bool,
    /// The broker epoch of the last clean shutdown, if all directories were closed in the same epoch.
    pub previous_broker_epoch: Option<BrokerEpoch>,
    /// Whether every directory shows that the last registered process had begun to shut down, even if it did not finish.
    pub has_begun_shutdown: bool,
    /// The broker epoch in which each directory was last used, if known, in the order of [`LogManager::directories`].
    /// An epoch older than the broker's registration means that the directory is an outdated copy, such as a restored
    /// backup.
    pub log_dir_epochs: Vec<Option<BrokerEpoch>>,
    /// Whether the page cache has survived since the broker last ran: the machine has not rebooted since
    /// [`LogManager::losses_are_known`] recorded its boot id, or the directories are new.
    pub same_boot: bool,
    /// Whether a directory's files were copied while it was in use, or after a crash.
    pub has_unclean_copy: bool,
    /// Bytes that recovery read.
    pub scanned_bytes: u64,
    /// The bytes that recovery wrote again and synced, because they might have been only in the page cache.
    pub rewritten_bytes: u64,
    /// Bytes that were written from the journals to segments.
    pub replayed_bytes: u64,
    /// The number of bytes of incomplete writes that crash recovery truncated from the ends of logs.
    pub bytes_cut: u64,
}

/// The result of loading a partition directory.
enum PartitionLoadResult {
    Open(TopicPartition, Arc<Log>, RecoveryReport),
    Failed(TopicPartition, StorageError),
    Unidentified(PathBuf),
    /// The directory was empty and has been removed.
    Empty,
    /// A future log of a replica that is moving to this directory.
    Future(
        TopicPartition,
        Result<(Arc<Log>, RecoveryReport), StorageError>,
        PathBuf,
    ),
}

impl LogManager {
    /// Records that the controller has been notified of the data loss in the [`StartupReport`], so that the next
    /// startup does not report it again. Blocking.
    pub fn losses_are_known(&self) -> Result<(), StorageError> {
        let open: Vec<Arc<Log>> = {
            let replicas = self.replicas.read();
            let logs = replicas.open_logs().map(|(_, hosted)| &hosted.log);
            // A failed log keeps its marker, and the next startup reports it.
            logs.filter(|log| !log.has_failed()).cloned().collect()
        };
        open.iter().try_for_each(|log| log.forget_loss())?;
        self.directories
            .iter()
            .filter(|directory| !directory.is_offline())
            .try_for_each(|directory| directory.note_boot(&self.boot_id))
    }

    /// Records the broker's registration epoch in every directory, so that an old copy of a directory can be detected.
    /// Call it before any replica becomes a leader or follower. Blocking.
    pub fn note_broker_epoch(&self, epoch: BrokerEpoch) -> Result<(), StorageError> {
        *self.broker_epoch.lock() = Some(epoch);
        self.note_epoch_where_it_lacks()
    }

    /// Retries writing the broker epoch to directories that were full.
    pub(super) fn note_epoch_where_it_lacks(&self) -> Result<(), StorageError> {
        let Some(epoch) = *self.broker_epoch.lock() else {
            return Ok(());
        };
        let mut noted = Ok(());
        for home in self.directories.iter().filter(|home| !home.is_offline()) {
            if let Err(error) = home.note_epoch(epoch) {
                home.health().note(&error);
                noted = Err(error);
            }
        }
        noted
    }

    /// Opens a broker's log directories and their logs, formatting empty directories. Fails before changing anything if
    /// a directory belongs to another node or cluster, is in use by another process, is non-empty without a
    /// `meta.properties`, or has the same id as another.
    pub fn open(config: LogManagerConfig, boot_id: &str) -> Result<(Arc<Self>, StartupReport), OpenError> {
        crate::metric_names::describe();
        let limit = descriptors::raise_limit();
        let notifier = Arc::new(LogDirHealthChangeNotifier::default());
        let (opened, mut offline_directories) = open_directories(&config, &notifier)?;
        let (mut directories, mut found) = (Vec::new(), Vec::new());
        for directory in opened {
            let located = directory.locate_journal(config.journal_dir.as_deref());
            match located.and_then(|()| directory.take_over(config.cluster_id.as_ref(), boot_id)) {
                Ok(how) => {
                    found.push(how);
                    directories.push(directory);
                }
                Err(error) => leave_out(&mut offline_directories, directory.path(), error)?,
            }
        }
        if directories.is_empty() {
            return Err(none_usable(offline_directories));
        }
        let unusable = offline_directories
            .iter()
            .map(|(path, error)| (path.clone(), error.to_string()))
            .collect();
        let mut report = StartupReport::new(&found, offline_directories);
        let cleaners = CleanerThreads::new(config.cleaner.clone());
        let journals = directories.iter().map(|home| Arc::clone(home.journal()));
        let manager = Self {
            flusher: Flusher::with_journals(config.flush_threads, journals).map_err(OpenError::Threads)?,
            config,
            directories,
            unusable,
            boot_id: boot_id.to_owned(),
            broker_epoch: parking_lot::Mutex::default(),
            notifier,
            replicas: RwLock::new(ReplicaRegistry::default()),
            names: PartitionNameLocks::default(),
            preferred_dirs: log_dir_move::PreferredLogDirs::default(),
            remover: super::remover::DirectoryRemover::default(),
            checkpointer: super::checkpointer::Checkpointer::default(),
            producer_expiry: parking_lot::Mutex::default(),
            aside: parking_lot::Mutex::default(),
            retries: LogOpenRetryQueue::default(),
            background: BackgroundThread::default(),
            cleaners,
        };
        manager.load_all(&found, &mut report)?;
        if !report.damaged.is_empty() {
            // The next startup must report the loss too, unless the controller has received it by then. The checkpoints
            // of the shortened logs will no longer show it.
            for directory in &manager.directories {
                match directory.forget_boot() {
                    Err(error) if error.is_exhaustion() || error.is_failing_disk() => {
                        tracing::warn!(%error, "cannot write the marker which records that this broker's logs have \
                            lost records; after another restart the loss would not be reported to the controller");
                    }
                    other => other?,
                }
            }
        }
        for directory in 0..manager.directories.len() {
            match manager.checkpoint_directory(directory) {
                Err(error) if error.is_exhaustion() => tracing::warn!(%error, "postponed the checkpoint"),
                // Only this directory and its replicas are offline.
                Err(error) if error.is_failing_disk() => {}
                other => other?,
            }
        }
        if let Some(first) = manager.directories[0].health().failure()
            && manager.all_offline()
        {
            return Err(OpenError::AllOffline(first.to_owned()));
        }
        let replicas = manager.replicas.read().hosted.len();
        if let Some(warning) = descriptors::low_limit_warning(limit, replicas) {
            tracing::warn!("{warning}");
        }
        tracing::info!(
            replicas,
            failed = report.failed.len(),
            clean = report.clean,
            scanned_bytes = report.scanned_bytes,
            rewritten_bytes = report.rewritten_bytes,
            replayed_bytes = report.replayed_bytes,
            bytes_cut = report.bytes_cut,
            "log directories opened"
        );
        Ok((Arc::new(manager), report))
    }

    fn load_all(&self, found: &[DirectoryStartupState], report: &mut StartupReport) -> Result<(), OpenError> {
        let mut futures = Vec::new();
        std::thread::scope(|scope| {
            let loads: Vec<_> = found
                .iter()
                .enumerate()
                .map(|(directory, found)| scope.spawn(move || self.load_directory(directory, found)))
                .collect();
            for (directory, load) in loads.into_iter().enumerate() {
                let loaded = match load.join().expect("loading returns errors and does not panic") {
                    Ok((loaded, replayed_bytes)) => {
                        report.replayed_bytes += replayed_bytes;
                        loaded
                    }
                    Err(error) if error.is_failing_disk() => {
                        self.directories[directory].health().fail(&error);
                        continue;
                    }
                    Err(error) => return Err(error),
                };
                for (name, loaded) in loaded {
                    if let PartitionLoadResult::Future(partition, opened, dir) = loaded {
                        futures.push((directory, name, partition, opened, dir));
                    } else {
                        self.register(directory, name, loaded, report);
                    }
                }
            }
            self.discard_moved_away_copies();
            // Future logs are registered last, once it is known which have a current log.
            for (directory, name, partition, opened, dir) in futures {
                self.register_future((partition, name, directory), opened, dir, report);
            }
            self.compare_missing_with_others();
            self.report_missing();
            self.report_contested();
            Ok(())
        })
    }

    /// Replays the directory's journal and opens its logs. Also returns the number of replayed bytes.
    fn load_directory(
        &self,
        directory: usize,
        found: &DirectoryStartupState,
    ) -> Result<(Vec<(PartitionName, PartitionLoadResult)>, u64), OpenError> {
        let home = &self.directories[directory];
        let mut listing = home.list()?;
        return_identified(home, &mut listing);
        let mut checkpoints = home.read_checkpoints();
        if found.clean.is_some() || found.is_after_older_version {
            home.remove_journal_leftovers(&listing);
        }
        let last_run = super::journals::LastRun {
            is_clean: found.clean.is_some(),
            has_page_cache: found.same_boot,
        };
        let replayed_bytes = match home.replay_journal(&listing, &mut checkpoints, last_run) {
            Ok(bytes) => bytes,
            Err(error) => {
                // Without the replay, any log may lack acknowledged records. The journal stays for the next startup.
                home.health()
                    .fail(&format_args!("cannot replay the journal: {error}. Free space or repair the disk, and restart the broker. Do not \
                     delete the .journal files, because they hold acknowledged records"));
                return Ok((Vec::new(), 0));
            }
        };
        home.miss_what_vanished(&listing, &checkpoints);
        remove_segment_list(home.path());
        let mut futures = Vec::new();
        for (suffix, path) in listing.suffixed {
            match suffix {
                DirectorySuffix::New => {
                    fs::remove_dir_all(&path).map_err(StorageError::io("remove", &path))?;
                }
                DirectorySuffix::Delete => self.schedule_removal(path, Instant::now()),
                DirectorySuffix::Stray => self.record_stray(&path, directory),
                DirectorySuffix::Future => {
                    futures.extend(self.load_future(home, &path, found.clean.is_some()));
                }
            }
        }
        let loaded = in_parallel(
            self.config.recovery_threads_per_dir,
            &listing.partitions,
            |name| self.load_partition(home, name, &checkpoints, last_run),
        );
        for (name, loaded) in listing.partitions.iter().zip(&loaded) {
            match loaded {
                PartitionLoadResult::Failed(..) => home.keep_offline(name, checkpoints.of(name)),
                // Nothing can be served from it, so it counts as missing.
                PartitionLoadResult::Empty | PartitionLoadResult::Unidentified(_)
                    if checkpoints.recovery_points.contains_key(name) =>
                {
                    home.miss(name, checkpoints.of(name));
                }
                // It could not be renamed, and may belong to any topic.
                PartitionLoadResult::Unidentified(path) if *path == home.partition_dir(name) => {
                    home.miss(name, checkpoints.of(name));
                }
                // No checkpoint lists it yet. With a recovery point, it is still missing after the next restart.
                PartitionLoadResult::Unidentified(path) if has_records(path) => {
                    let offsets = PartitionOffsets {
                        recovery_point: Some(Offset::ZERO),
                        ..checkpoints.of(name)
                    };
                    home.miss(name, offsets);
                }
                PartitionLoadResult::Empty
                | PartitionLoadResult::Unidentified(_)
                | PartitionLoadResult::Open(..)
                | PartitionLoadResult::Future(..) => {}
            }
        }
        let loaded = listing.partitions.into_iter().zip(loaded).chain(futures);
        Ok((loaded.collect(), replayed_bytes))
    }

    /// Opens a future log. One without a topic id never received data and is removed.
    fn load_future(
        &self,
        home: &DataDirectory,
        dir: &Path,
        clean_shutdown: bool,
    ) -> Option<(PartitionName, PartitionLoadResult)> {
        let name = dir
            .file_name()
            .and_then(|name| name.to_str())
            .and_then(names::parse_future);
        let (Some(name), Ok(Some(topic_id))) = (name, partition_metadata::load(dir)) else {
            self.schedule_removal(dir.to_owned(), Instant::now());
            return None;
        };
        let partition = TopicPartition::new(topic_id, name.1);
        // It is only a copy, so none of its records are assumed to be durable.
        let options = OpenOptions {
            clean_shutdown,
            ..create::options(None, None)
        };
        let opened = Log::open(dir, self.config.default_log.clone(), options);
        let opened = opened.map(|(log, report)| {
            home.adopt(&log, topic_id);
            (Arc::new(log), report)
        });
        if let Err(error) = &opened {
            home.health().note(error);
        }
        Some((
            name,
            PartitionLoadResult::Future(partition, opened, dir.to_owned()),
        ))
    }

    fn load_partition(
        &self,
        home: &DataDirectory,
        name: &PartitionName,
        checkpoints: &CheckpointedOffsets,
        last_run: super::journals::LastRun,
    ) -> PartitionLoadResult {
        let dir = home.partition_dir(name);
        let known = checkpoints.topic_ids.get(name).copied();
        let (topic_id, restored) = match partition_metadata::load(&dir) {
            Ok(Some(found)) => match known.filter(|&known| known != found) {
                Some(known) if partition_metadata::is_same_topic(known, found) => {
                    restore_identity(
                        &dir,
                        known,
                        "its partition.metadata differs from the checkpoint in one character",
                    );
                    (known, false)
                }
                _ => (found, false),
            },
            Ok(None) if fs::remove_dir(&dir).is_ok() => return PartitionLoadResult::Empty,
            unidentified @ (Ok(None) | Err(PartitionMetadataError::Malformed { .. })) => {
                let reason = unidentified.map_or_else(
                    |error| error.to_string(),
                    |_| String::from("it has no partition.metadata"),
                );
                match known.filter(|&known| restore_identity(&dir, known, &reason)) {
                    Some(topic_id) => (topic_id, true),
                    None => return rename_to_stray(home, name, &dir, StrayReason::Unidentified, &reason),
                }
            }
            Err(PartitionMetadataError::Io { path, source }) => {
                let error = StorageError::io("read", &path)(source);
                tracing::error!(%error, "cannot read the partition's topic id; the replica stays offline");
                return match known {
                    Some(known) if error.is_exhaustion() => {
                        PartitionLoadResult::Failed(TopicPartition::new(known, name.1), error)
                    }
                    _ => PartitionLoadResult::Unidentified(dir),
                };
            }
        };
        let partition = TopicPartition::new(topic_id, name.1);
        // The directory may have been replaced by one of another topic with the same name.
        let offsets = if known.is_none_or(|known| known == topic_id) {
            checkpoints.of(name)
        } else {
            PartitionOffsets::default()
        };
        let options = OpenOptions {
            clean_shutdown: last_run.is_clean,
            has_page_cache: last_run.has_page_cache,
            ..create::options(offsets.recovery_point, offsets.log_start)
        };
        let opened =
            check_not_waiting(&dir).and_then(|()| Log::open(&dir, self.config.default_log.clone(), options));
        match opened {
            Ok((log, report)) if restored && report.lost => {
                // It lost records as well as its topic id, so it counts as missing.
                create::abandon(&log);
                rename_to_stray(
                    home,
                    name,
                    &dir,
                    StrayReason::Damaged,
                    "the partition lost records as well as its topic id",
                )
            }
            Ok((log, report)) => {
                if report.lost {
                    log_loss(name, &log, offsets.recovery_point);
                }
                if let Some(offset) = offsets.first_dirty {
                    log.restore_first_dirty_offset(offset);
                }
                home.adopt(&log, topic_id);
                PartitionLoadResult::Open(partition, Arc::new(log), report)
            }
            Err(error) => {
                tracing::error!(dir = %dir.display(), %error, "replica is offline");
                home.health().note(&error);
                PartitionLoadResult::Failed(partition, error)
            }
        }
    }

    fn register(
        &self,
        directory: usize,
        name: PartitionName,
        loaded: PartitionLoadResult,
        report: &mut StartupReport,
    ) {
        let mut replicas = self.replicas.write();
        match loaded {
            PartitionLoadResult::Open(partition, log, recovery) => {
                report.scanned_bytes += recovery.scanned_bytes;
                report.rewritten_bytes += recovery.rewritten_bytes;
                report.bytes_cut += recovery.bytes_cut;
                // This applies even if another directory has an intact copy, because it is not yet known which is the
                // replica.
                if recovery.lost && !report.damaged.contains(&partition) {
                    report.damaged.push(partition);
                }
                replicas.claim(partition, ReplicaCopy::Open(HostedLog { log, name, directory }));
            }
            PartitionLoadResult::Failed(partition, error) => {
                let offline = OfflineReplica {
                    dir: self.directories[directory].partition_dir(&name),
                    name,
                    directory,
                    reason: error.to_string(),
                    may_open: error.is_exhaustion(),
                };
                report.failed.push((partition, error));
                replicas.claim(partition, ReplicaCopy::Closed(offline));
            }
            PartitionLoadResult::Unidentified(path) => {
                if path != self.directories[directory].partition_dir(&name) {
                    self.record_stray(&path, directory);
                }
                report.unidentified.push(path);
            }
            PartitionLoadResult::Empty | PartitionLoadResult::Future(..) => {}
        }
    }

    /// Registers a future log (the copy made by a log directory move). If the partition has a current log, the future
    /// log is only a copy. Otherwise the process may have stopped while swapping the two, so the future log may be the
    /// replica itself, and any data that it lost is reported.
    fn register_future(
        &self,
        (partition, name, directory): (TopicPartition, PartitionName, usize),
        opened: Result<(Arc<Log>, RecoveryReport), StorageError>,
        dir: PathBuf,
        report: &mut StartupReport,
    ) {
        let mut replicas = self.replicas.write();
        let is_copy = replicas.has_current(partition) || replicas.futures.contains_key(&partition);
        match opened {
            Ok((log, recovery)) => {
                if recovery.lost && !is_copy {
                    report.damaged.push(partition);
                }
                let compacted = self.compacted_to(&replicas, partition);
                let stale = compacted.is_some_and(|offset| offset > log.log_end_offset());
                if stale {
                    tracing::warn!(dir = %dir.display(), "the current log was compacted past the end of its future \
                     log; restarting the log directory move");
                }
                if stale || replicas.futures.contains_key(&partition) {
                    create::abandon(&log);
                    self.schedule_removal(dir, Instant::now());
                    return;
                }
                replicas
                    .futures
                    .insert(partition, HostedLog { log, name, directory });
            }
            Err(error) if is_copy => {
                tracing::warn!(dir = %dir.display(), %error, "cannot open a future log; cancelling the log directory move");
                self.schedule_removal(dir, Instant::now());
            }
            Err(error) => {
                let offline = OfflineReplica {
                    name,
                    directory,
                    dir,
                    reason: error.to_string(),
                    may_open: error.is_exhaustion(),
                };
                report.failed.push((partition, error));
                replicas.offline.insert(partition, offline);
            }
        }
    }
}

impl LogManager {
    /// The offset up to which the partition's current log is compacted, or the highest such offset if several log
    /// directories have a copy. Tombstones below it may be gone, so a future log that ends earlier would keep deleted
    /// keys.
    fn compacted_to(&self, replicas: &ReplicaRegistry, partition: TopicPartition) -> Option<Offset> {
        if let Some(hosted) = replicas.hosted.get(&partition) {
            return hosted.log.first_dirty_offset();
        }
        let of_offline = |offline: &OfflineReplica| {
            let home = &self.directories[offline.directory];
            home.offline_offsets(&offline.name).first_dirty
        };
        if let Some(offline) = replicas.offline.get(&partition) {
            return of_offline(offline);
        }
        let of_claim = |claim: &ReplicaCopy| match claim {
            ReplicaCopy::Open(hosted) => hosted.log.first_dirty_offset(),
            ReplicaCopy::Closed(offline) => of_offline(offline),
        };
        replicas
            .contested
            .get(&partition)?
            .iter()
            .filter_map(of_claim)
            .max()
    }
}

impl StartupReport {
    fn new(found: &[DirectoryStartupState], offline_directories: Vec<(PathBuf, OpenError)>) -> Self {
        let used: Vec<&DirectoryStartupState> = found.iter().filter(|found| !found.new).collect();
        let epoch = |found: &DirectoryStartupState| found.clean.as_ref().and_then(|clean| clean.broker_epoch);
        let first_epoch = used.first().and_then(|found| epoch(found));
        Self {
            damaged: Vec::new(),
            failed: Vec::new(),
            unidentified: Vec::new(),
            offline_directories,
            clean: used.iter().all(|found| found.clean.is_some()),
            previous_broker_epoch: first_epoch
                .filter(|_| used.iter().all(|found| epoch(found) == first_epoch)),
            has_begun_shutdown: used.iter().all(|found| found.has_begun_shutdown),
            log_dir_epochs: found.iter().map(|found| found.epoch).collect(),
            same_boot: used.iter().all(|found| found.same_boot),
            has_unclean_copy: used.iter().any(|found| found.is_unclean_copy),
            scanned_bytes: 0,
            rewritten_bytes: 0,
            replayed_bytes: 0,
            bytes_cut: 0,
        }
    }
}

type FailedDirectories = Vec<(PathBuf, OpenError)>;

/// Validates the identity of all directories before changing any. A directory on a failed disk is skipped if another is
/// usable.
fn open_directories(
    config: &LogManagerConfig,
    notifier: &Arc<LogDirHealthChangeNotifier>,
) -> Result<(Vec<DataDirectory>, FailedDirectories), OpenError> {
    let (mut opened, mut failing) = (Vec::new(), FailedDirectories::new());
    for path in &config.log_dirs {
        match DataDirectory::open(
            path,
            config.cluster_id.as_ref(),
            config.node_id,
            config.log_dirs.len(),
            notifier,
        ) {
            Ok(directory) => opened.push(directory),
            Err(error) => leave_out(&mut failing, path, error)?,
        }
    }
    if opened.is_empty() {
        return Err(none_usable(failing));
    }
    reject_copies(&opened)?;
    Ok((opened, failing))
}

/// Rejects two directories with the same id, which the metadata could not tell apart.
fn reject_copies(directories: &[DataDirectory]) -> Result<(), OpenError> {
    for (at, second) in directories.iter().enumerate() {
        if let Some(first) = directories[..at].iter().find(|first| first.id() == second.id()) {
            return Err(OpenError::SameId {
                first: first.path().to_owned(),
                second: second.path().to_owned(),
                id: second.id(),
            });
        }
    }
    Ok(())
}

/// Records a log directory as offline if its error indicates a failed disk. Any other error aborts startup.
fn leave_out(failing: &mut FailedDirectories, path: &Path, error: OpenError) -> Result<(), OpenError> {
    if !error.is_failing_disk() {
        return Err(error);
    }
    tracing::error!(dir = %path.display(), %error, "log directory is offline");
    failing.push((path.to_owned(), error));
    Ok(())
}

fn none_usable(failing: FailedDirectories) -> OpenError {
    let first = failing.into_iter().next().map(|(_, error)| error);
    first.unwrap_or(OpenError::NoDirectory)
}

/// Applies `work` to every item on up to `threads` threads; results are in the items' order.
pub(crate) fn in_parallel<T: Sync, R: Send>(
    threads: usize,
    items: &[T],
    work: impl Fn(&T) -> R + Sync,
) -> Vec<R> {
    let next = AtomicUsize::new(0);
    let take = || {
        let mut done = Vec::new();
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            let Some(item) = items.get(index) else { return done };
            done.push((index, work(item)));
        }
    };
    let threads = threads.clamp(1, items.len().max(1));
    let mut results: Vec<(usize, R)> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(take)).collect();
        let join = |worker: std::thread::ScopedJoinHandle<'_, Vec<(usize, R)>>| {
            worker.join().expect("work returns errors and does not panic")
        };
        workers.into_iter().flat_map(join).collect()
    });
    results.sort_unstable_by_key(|&(index, _)| index);
    results.into_iter().map(|(_, result)| result).collect()
}
