//! One log directory: its lock, its identity, its health, and its checkpoint files.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    fs::{self, File},
    io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::Mutex;
use protocol::{BrokerEpoch, BrokerId, ClusterId, DirectoryId, Offset, TopicId};
use rustix::fs::{Access, FlockOperation, access, flock};

use super::{
    OpenError, StrayLog,
    names::{self, DirectorySuffix, LogDirEntry},
};
use crate::error::StorageError;
use crate::format::checked_copy::{CheckpointWriter, discard_if_outdated};
use crate::format::checkpoint::{
    self, CLEANER_OFFSETS, LOG_START_OFFSETS, OffsetsByPartition, PartitionName, RECOVERY_POINTS, TOPIC_IDS,
    TopicIdsByPartition, encode_by_partition, parse_offset, parse_topic_id, read_checked,
};
use crate::format::clean_shutdown::{
    self, CleanShutdown, forget_last_boot, is_copy, keeps_checked_copies, read_last_boot, read_last_epoch,
    same_boot, take_marker, write_last_boot, write_last_epoch,
};
use crate::format::meta_properties::MetaProperties;
use crate::format::{OWN_CHECKPOINT_FILE, REMOVAL_CHECKPOINT_FILE, meta_properties, partition_metadata};
use crate::fs::{disk, syncfs};
use crate::health::{DirectoryHealth, LogDirHealthChangeNotifier};
use crate::journal::{Journal, JournalThreads};

const LOCK_FILE: &str = ".lock";
/// The names that are ignored when checking whether a directory is empty. File systems and interrupted formatting
/// create such entries.
const NOT_COUNTED: [&str; 7] = [
    "lost+found",
    LOCK_FILE,
    "meta.properties.tmp",
    ".gitkeep",
    ".gitignore",
    ".keep",
    ".DS_Store",
];

/// A log directory in use by this process.
#[derive(Debug)]
pub(super) struct DataDirectory {
    path: PathBuf,
    identity: Mutex<MetaProperties>,
    /// Whether the directory was empty at startup.
    new: bool,
    /// Declared before the lock file, so that its threads end before another process can use the directory.
    journal: JournalThreads,
    /// The journal files that the startup could not replay completely.
    pub(super) kept_journal_files: Mutex<Vec<PathBuf>>,
    /// The lock file, held while the directory is in use. The kernel releases the lock when the process ends.
    _lock: File,
    /// An open handle of the directory, used to detect by inode that it was replaced.
    itself: File,
    /// Whether `syncfs` reliably makes writes durable on this directory's file system. See [`syncfs::is_dependable`].
    has_syncfs: bool,
    /// The device id of its file system.
    pub(super) device: Option<u64>,
    health: Arc<DirectoryHealth>,
    checkpoints: Mutex<LogDirCheckpointState>,
    /// The broker epoch in which the directory was last used, as recorded in it.
    epoch: Mutex<Option<BrokerEpoch>>,
}

/// The cached contents of a log directory's checkpoint files (recovery points, log start offsets and so on), and the
/// entries that must be kept or dropped at the next write.
#[derive(Debug, Default)]
struct LogDirCheckpointState {
    /// The entries that were last written to the checkpoint files, or `None` until this process has written them.
    written: Option<Vec<CheckpointEntry>>,
    /// The checkpoint entries of partitions that failed to open. They are kept because the next startup may open them.
    offline: CheckpointedOffsets,
    /// Names of partitions that were removed from this directory since the checkpoint files were written. They cannot
    /// be reused until the next write, because a new partition would inherit the old offsets.
    given_up: BTreeSet<PartitionName>,
    /// The partitions that are listed in the checkpoint files but whose directories have disappeared without this
    /// broker deleting them.
    vanished: BTreeSet<PartitionName>,
    writer: CheckpointWriter,
}

/// The checkpointed offsets of one directory's partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct CheckpointedOffsets {
    pub(super) recovery_points: OffsetsByPartition,
    pub(super) log_starts: OffsetsByPartition,
    /// The first dirty offset of each compacted log.
    pub(super) first_dirty: OffsetsByPartition,
    /// The topic id of each entry, if known. Earlier versions did not record it.
    pub(super) topic_ids: TopicIdsByPartition,
}

/// The checkpointed offsets of one partition.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PartitionOffsets {
    pub(super) topic_id: Option<TopicId>,
    pub(super) recovery_point: Option<Offset>,
    pub(super) log_start: Option<Offset>,
    pub(super) first_dirty: Option<Offset>,
}

/// A partition and its offsets. If a partition has two entries, the later one wins in each file for which it has a
/// value.
pub(super) type CheckpointEntry = (PartitionName, PartitionOffsets);

impl CheckpointedOffsets {
    /// Every partition with an offset in any of the files.
    pub(super) fn names(&self) -> impl Iterator<Item = &PartitionName> {
        let files = [&self.recovery_points, &self.log_starts, &self.first_dirty];
        files.into_iter().flat_map(OffsetsByPartition::keys)
    }

    /// The offsets of one partition.
    pub(super) fn of(&self, name: &PartitionName) -> PartitionOffsets {
        PartitionOffsets {
            topic_id: self.topic_ids.get(name).copied(),
            recovery_point: self.recovery_points.get(name).copied(),
            log_start: self.log_starts.get(name).copied(),
            first_dirty: self.first_dirty.get(name).copied(),
        }
    }

    /// Sets a partition's entries from `offsets`.
    pub(super) fn insert(&mut self, name: &PartitionName, offsets: PartitionOffsets) {
        for (file, offset) in [
            (&mut self.recovery_points, offsets.recovery_point),
            (&mut self.log_starts, offsets.log_start),
            (&mut self.first_dirty, offsets.first_dirty),
        ] {
            if let Some(offset) = offset {
                file.insert(name.clone(), offset);
            }
        }
        if let Some(topic_id) = offsets.topic_id {
            self.topic_ids.insert(name.clone(), topic_id);
        }
    }

    fn remove(&mut self, name: &PartitionName) {
        for file in [
            &mut self.recovery_points,
            &mut self.log_starts,
            &mut self.first_dirty,
        ] {
            file.remove(name);
        }
        self.topic_ids.remove(name);
    }

    fn entries(&self) -> Vec<CheckpointEntry> {
        let names: BTreeSet<_> = self.names().chain(self.topic_ids.keys()).collect();
        names
            .into_iter()
            .map(|name| (name.clone(), self.of(name)))
            .collect()
    }
}

/// The state of a log directory at startup.
#[derive(Debug)]
pub(super) struct DirectoryStartupState {
    /// Whether the directory was empty and has just been formatted.
    pub(super) new: bool,
    /// The clean-shutdown marker, if the last process wrote one.
    pub(super) clean: Option<CleanShutdown>,
    /// Whether the last registered process had at least begun to shut down.
    pub(super) has_begun_shutdown: bool,
    /// Whether the machine has not rebooted since the directory was last used.
    pub(super) same_boot: bool,
    /// The broker epoch under which it was last in use, where that is known.
    pub(super) epoch: Option<BrokerEpoch>,
    /// Whether its files were copied while it was in use, or after a crash.
    pub(super) is_unclean_copy: bool,
    /// Whether it was last used by a version that keeps neither checksummed copies nor `journal-owner` files up to date.
    pub(super) is_after_older_version: bool,
}

/// The partition directories and other relevant entries that were found in a log directory at startup.
#[derive(Debug, Default)]
pub(super) struct DirectoryListing {
    pub(super) partitions: Vec<PartitionName>,
    pub(super) suffixed: Vec<(DirectorySuffix, PathBuf)>,
}

impl DirectoryListing {
    /// Whether this broker deleted the partition, or kept it as a stray, after the checkpoint that listed `offsets`.
    /// A stray that would not be restored is no evidence, because the replica may have been recreated and lost since.
    pub(super) fn was_released(&self, name: &PartitionName, offsets: PartitionOffsets) -> bool {
        let is_meant = |found: TopicId| offsets.topic_id.is_none_or(|topic_id| topic_id == found);
        let mut renamed = self.suffixed.iter().filter(|(_, path)| {
            let entry = path.file_name().and_then(|entry| entry.to_str());
            entry.is_some_and(|entry| names::is_suffixed_of(entry, name))
        });
        renamed.any(|(suffix, path)| match suffix {
            DirectorySuffix::Delete => {
                partition_metadata::load(path).is_ok_and(|deleted| deleted.is_some_and(is_meant))
            }
            DirectorySuffix::Stray => {
                let stray = StrayLog::load(path, DirectoryId::ZERO);
                stray.was_the_replica()
                    && stray.topic_id.is_some_and(is_meant)
                    && stray.log_end >= offsets.recovery_point
            }
            DirectorySuffix::New | DirectorySuffix::Future => false,
        })
    }
}

impl DataDirectory {
    /// Creates the directory if necessary, locks it and validates its identity. Only the lock file is written, because
    /// another directory may still be rejected.
    pub(super) fn open(
        path: &Path,
        cluster_id: Option<&ClusterId>,
        node_id: BrokerId,
        directories: usize,
        notifier: &Arc<LogDirHealthChangeNotifier>,
    ) -> Result<Self, OpenError> {
        crate::format::kafka_directory::check(path).map_err(meta_properties::MetaPropertiesError::from)?;
        if !path.is_dir() {
            crate::create_dir_durably(path).map_err(StorageError::io("create", path))?;
        }
        let lock = acquire_lock(path)?;
        let identity = meta_properties::load(path)?;
        match &identity {
            Some(identity) => identity.verify(path, cluster_id, node_id)?,
            None => reject_unless_empty(path)?,
        }
        crate::close_to_others(path);
        let new = identity.is_none();
        let identity = identity.unwrap_or_else(|| MetaProperties {
            cluster_id: None,
            node_id,
            directory_id: DirectoryId::random(),
        });
        let itself = File::open(path).map_err(StorageError::io("open", path))?;
        let health = Arc::new(DirectoryHealth::new(path, Arc::clone(notifier)));
        Ok(Self {
            path: path.to_owned(),
            kept_journal_files: Mutex::default(),
            journal: JournalThreads::new(Journal::new(path, directories, Arc::clone(&health))?),
            identity: Mutex::new(identity),
            new,
            _lock: lock,
            has_syncfs: syncfs::is_dependable(&itself),
            device: itself.metadata().ok().map(|found| found.dev()),
            itself,
            health,
            checkpoints: Mutex::default(),
            epoch: Mutex::default(),
        })
    }

    /// Starts using the directory: formats a new one, or consumes the clean-shutdown marker of an existing one.
    pub(super) fn take_over(
        &self,
        cluster_id: Option<&ClusterId>,
        boot_id: &str,
    ) -> Result<DirectoryStartupState, OpenError> {
        let path = &self.path;
        if self.new {
            let mut identity = self.identity.lock();
            identity.cluster_id = cluster_id.cloned();
            identity.store(path)?;
            tracing::info!(dir = %path.display(), directory_id = %identity.directory_id, "formatted an empty log directory");
        } else {
            self.learn_cluster_id(cluster_id)?;
        }
        let io = |source| StorageError::io("read the shutdown marker of", path)(source);
        let last_boot = read_last_boot(path).map_err(io)?;
        let noted = read_last_epoch(path).map_err(io)?;
        // The marker of an earlier run can come back with a copy of the directory.
        let clean = take_marker(path)
            .map_err(io)?
            .filter(|clean| clean.broker_epoch.is_none() || clean.broker_epoch >= noted);
        // Earlier versions recorded the epoch only on a clean shutdown.
        let epoch = noted.max(clean.as_ref().and_then(|clean| clean.broker_epoch));
        let is_after_older_version =
            noted.is_some() && (epoch > noted || !keeps_checked_copies(path).map_err(io)?);
        if is_after_older_version {
            self.discard_outdated_copies()?;
        }
        *self.epoch.lock() = noted;
        if let Some(epoch) = epoch {
            self.note_epoch(epoch)?;
        }
        if clean.as_ref().is_some_and(|clean| clean.broker_epoch.is_some()) {
            // The marker is gone, and this process may crash before it registers.
            self.note_shutdown();
        }
        let began = std::time::Instant::now();
        // A disk that fails this fails the next write too.
        if crate::fs::disk_probe::touch(path).is_ok() {
            let volume = self.health.write_limiter.logs_volume();
            volume.model.lock().set_latency(began.elapsed());
        }
        let found = DirectoryStartupState {
            new: self.new,
            has_begun_shutdown: clean_shutdown::has_begun_shutdown(path),
            is_unclean_copy: clean.as_ref().is_none_or(|clean| clean.broker_epoch.is_none())
                && is_copy(path).map_err(io)?,
            is_after_older_version,
            clean,
            same_boot: self.new || last_boot.is_some_and(|last| same_boot(&last, boot_id)),
            epoch,
        };
        if found.new || found.clean.is_some() {
            self.note_boot(boot_id)?;
        }
        Ok(found)
    }

    /// Records that a shutdown has begun. Without that, a crash before the next registration looks like a restored copy.
    pub(super) fn note_shutdown(&self) {
        if let Err(error) = clean_shutdown::note_shutdown(&self.path) {
            tracing::warn!(dir = %self.path.display(), %error, "cannot record the shutdown in the log directory");
        }
    }

    /// Records the kernel's boot id in the directory. Call it only once all data loss has been reported to the
    /// controller: until then, a startup after an unclean shutdown must find a different id or none, and so assume a
    /// reboot.
    pub(super) fn note_boot(&self, boot_id: &str) -> Result<(), StorageError> {
        let path = &self.path;
        let last_boot = read_last_boot(path).map_err(StorageError::io("read", path))?;
        if last_boot.is_some_and(|last| same_boot(&last, boot_id)) {
            return Ok(());
        }
        // On a full disk the old boot id remains. That is safe, because no later boot has it.
        match write_last_boot(path, boot_id).map_err(StorageError::io("write", path)) {
            Err(error) if error.is_exhaustion() => {
                tracing::warn!(%error, "cannot write the operating system's boot id to the log directory");
                Ok(())
            }
            noted => noted,
        }
    }

    /// Durably records the broker epoch in the directory. On a full disk the old epoch remains, which is safe: the
    /// directory is then treated as an outdated copy.
    pub(super) fn note_epoch(&self, epoch: BrokerEpoch) -> Result<(), StorageError> {
        let mut noted = self.epoch.lock();
        if *noted == Some(epoch) {
            return Ok(());
        }
        let written =
            clean_shutdown::forget_shutdown(&self.path).and_then(|()| write_last_epoch(&self.path, epoch));
        match written.map_err(StorageError::io("write", &self.path)) {
            Err(error) if error.is_exhaustion() => {
                tracing::warn!(%error, %epoch, "cannot write the broker epoch to the log directory; will retry");
                Ok(())
            }
            Err(error) => Err(error),
            Ok(()) => {
                *noted = Some(epoch);
                Ok(())
            }
        }
    }

    /// Removes the recorded boot id after data loss was detected, so that the next startup assumes a reboot and does
    /// not rely on the page cache having survived.
    pub(super) fn forget_boot(&self) -> Result<(), StorageError> {
        forget_last_boot(&self.path).map_err(StorageError::io("remove the boot id of", &self.path))
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn id(&self) -> DirectoryId {
        self.identity.lock().directory_id
    }

    pub(super) fn health(&self) -> &Arc<DirectoryHealth> {
        &self.health
    }

    pub(super) fn journal(&self) -> &Arc<Journal> {
        self.journal.journal()
    }

    pub(super) fn journal_threads(&self) -> &JournalThreads {
        &self.journal
    }

    pub(super) fn has_syncfs(&self) -> bool {
        self.has_syncfs
    }

    pub(super) fn is_offline(&self) -> bool {
        self.health.failure().is_some()
    }

    pub(super) fn check_online(&self) -> Result<&Self, StorageError> {
        if self.is_offline() {
            return Err(StorageError::Offline { directory: self.id() });
        }
        Ok(self)
    }

    /// Takes the directory offline if its path now points elsewhere or it is no longer writable. Idle logs would not
    /// notice, and open files would keep working in a removed directory.
    pub(super) fn probe(&self) {
        if !self.is_offline()
            && let Err(error) = self.look()
        {
            self.health.fail(&error);
        }
    }

    fn look(&self) -> Result<(), StorageError> {
        let inode = |found: fs::Metadata| (found.dev(), found.ino());
        let opened = self
            .itself
            .metadata()
            .map_err(StorageError::io("stat", &self.path))?;
        let found = fs::metadata(&self.path).map_err(StorageError::io("stat", &self.path))?;
        if inode(opened) != inode(found) {
            let error = io::Error::other("the log directory's path now refers to a different directory");
            return Err(StorageError::io("use", &self.path)(error));
        }
        access(&self.path, Access::WRITE_OK | Access::EXEC_OK)
            .map_err(|errno| StorageError::io("write to", &self.path)(errno.into()))
    }

    /// Adds the cluster id to a directory without one. Fails if it has a different id.
    pub(super) fn learn_cluster_id(&self, cluster_id: Option<&ClusterId>) -> Result<(), OpenError> {
        let Some(cluster_id) = cluster_id else {
            return Ok(());
        };
        let mut identity = self.identity.lock();
        identity.verify(&self.path, Some(cluster_id), identity.node_id)?;
        if identity.cluster_id.is_none() {
            let mut named = identity.clone();
            named.cluster_id = Some(cluster_id.clone());
            named.store(&self.path)?;
            *identity = named;
        }
        Ok(())
    }

    /// Lists the directory's entries.
    pub(super) fn list(&self) -> Result<DirectoryListing, StorageError> {
        let io = |source| StorageError::io("list", &self.path)(source);
        let mut listing = DirectoryListing::default();
        for entry in disk::list(&self.path)? {
            if !entry.file_type().map_err(io)?.is_dir() {
                continue;
            }
            match entry
                .file_name()
                .to_str()
                .map_or(LogDirEntry::Other, LogDirEntry::of)
            {
                LogDirEntry::Partition(name) => listing.partitions.push(name),
                LogDirEntry::Suffixed(suffix) => listing.suffixed.push((suffix, entry.path())),
                LogDirEntry::Other => {}
            }
        }
        listing.partitions.sort_unstable();
        Ok(listing)
    }

    /// The directory of a partition in this log directory.
    pub(super) fn partition_dir(&self, name: &PartitionName) -> PathBuf {
        names::partition_dir(&self.path, name)
    }

    /// Reads the checkpoint files, treating an unreadable one as empty. Recovery then scans more than necessary, log
    /// start offsets fall back to the first segment, compacted logs are dirty from there, and a missing replica's topic
    /// id is unknown.
    pub(super) fn read_checkpoints(&self) -> CheckpointedOffsets {
        // Too high a value in these files would delete records, so the lower one counts.
        let lower = |file| {
            read_checked(&self.path, file, parse_offset, |copy, original| {
                original.min(Some(copy))
            })
        };
        CheckpointedOffsets {
            recovery_points: read_checked(&self.path, RECOVERY_POINTS, parse_offset, |copy, _| Some(copy)),
            log_starts: lower(LOG_START_OFFSETS),
            first_dirty: lower(CLEANER_OFFSETS),
            topic_ids: read_checked(&self.path, TOPIC_IDS, parse_topic_id, |copy, _| Some(copy)),
        }
    }

    /// Removes the checksummed copies of the files that an earlier version has changed.
    fn discard_outdated_copies(&self) -> Result<(), StorageError> {
        let listing = self.list()?;
        let logs = listing.partitions.iter().map(|name| self.partition_dir(name));
        let logs = logs.chain(listing.suffixed.into_iter().map(|(_, path)| path));
        for log in logs {
            discard_if_outdated(&log, OWN_CHECKPOINT_FILE)?;
            discard_if_outdated(&log, REMOVAL_CHECKPOINT_FILE)?;
        }
        checkpoint::ALL
            .iter()
            .try_for_each(|file| discard_if_outdated(&self.path, file))
    }

    /// Retains the checkpointed offsets of a partition that failed to open.
    pub(super) fn keep_offline(&self, name: &PartitionName, offsets: PartitionOffsets) {
        self.checkpoints.lock().offline.insert(name, offsets);
    }

    /// The retained offsets of a partition that failed to open.
    pub(super) fn offline_offsets(&self, name: &PartitionName) -> PartitionOffsets {
        self.checkpoints.lock().offline.of(name)
    }

    /// Drops the retained offsets of a partition that is now open.
    pub(super) fn forget_offline(&self, name: &PartitionName) {
        self.checkpoints.lock().offline.remove(name);
    }

    /// Records that this broker renamed the partition's directory (to delete it, mark it as stray or move it), so that
    /// its absence is not reported as data loss.
    pub(super) fn detach_renamed(&self, name: &PartitionName) {
        let mut checkpoints = self.checkpoints.lock();
        checkpoints.offline.remove(name);
        checkpoints.vanished.remove(name);
        checkpoints.given_up.insert(name.clone());
    }

    /// Records that the partition's directory has disappeared without being deleted. It stays in the checkpoint files,
    /// so that the next startup also detects the loss.
    pub(super) fn miss(&self, name: &PartitionName, offsets: PartitionOffsets) {
        let mut checkpoints = self.checkpoints.lock();
        checkpoints.offline.insert(name, offsets);
        checkpoints.vanished.insert(name.clone());
    }

    /// Whether the directory of a partition with this name has disappeared, and belonged to this topic id or an unknown
    /// one.
    pub(super) fn misses(&self, name: &PartitionName, topic_id: TopicId) -> bool {
        self.vanished_of(name, topic_id) == Some(true)
    }

    /// Whether the directory of a partition with this name has disappeared, and is known to have belonged to another
    /// topic id.
    pub(super) fn misses_another(&self, name: &PartitionName, topic_id: TopicId) -> bool {
        self.vanished_of(name, topic_id) == Some(false)
    }

    /// Whether the partition with this name, whose directory has disappeared, may have belonged to this topic id.
    /// Returns `None` if no such directory has disappeared.
    fn vanished_of(&self, name: &PartitionName, topic_id: TopicId) -> Option<bool> {
        let checkpoints = self.checkpoints.lock();
        let known = checkpoints.offline.topic_ids.get(name);
        let vanished = checkpoints.vanished.contains(name);
        vanished.then(|| known.is_none_or(|&known| known == topic_id))
    }

    /// The partitions that are in the checkpoint files but whose directories have disappeared.
    pub(super) fn missing(&self) -> Vec<PartitionName> {
        self.checkpoints.lock().vanished.iter().cloned().collect()
    }

    /// Whether the checkpoint files still list partitions whose directories this broker has since renamed, to delete
    /// them, move them or keep them as strays.
    pub(super) fn has_given_up(&self) -> bool {
        !self.checkpoints.lock().given_up.is_empty()
    }

    /// Whether the checkpoint files may still contain the offsets of an earlier partition with this name, which a new
    /// partition must not inherit.
    pub(super) fn is_given_up(&self, name: &PartitionName) -> bool {
        self.checkpoints.lock().given_up.contains(name)
    }

    /// Writes the checkpoint files whose contents have changed. `open_logs` is called under the checkpoint lock, so
    /// older offsets never replace newer ones. If it returns the logs in a stable order, an unchanged file is detected
    /// without sorting.
    pub(super) fn write_checkpoints(
        &self,
        open_logs: impl FnOnce() -> Vec<CheckpointEntry>,
    ) -> Result<(), StorageError> {
        let mut checkpoints = self.checkpoints.lock();
        let mut next = checkpoints.offline.entries();
        next.append(&mut open_logs());
        // The files' contents are unknown until all writes have succeeded.
        let written = checkpoints
            .written
            .take()
            .filter(|_| checkpoints.given_up.is_empty());
        let written = written.as_deref();
        // Topic ids are written first, so that an offset is never attributed to another topic.
        let changed = [
            Self::changed_file(TOPIC_IDS, written, &next, |output| output.topic_id),
            Self::changed_file(LOG_START_OFFSETS, written, &next, |output| output.log_start),
            Self::changed_file(CLEANER_OFFSETS, written, &next, |output| output.first_dirty),
            Self::changed_file(RECOVERY_POINTS, written, &next, |output| output.recovery_point),
        ];
        let changed: Vec<_> = changed.into_iter().flatten().collect();
        if !changed.is_empty() {
            checkpoints.writer.write(&self.path, &changed)?;
        }
        checkpoints.written = Some(next);
        checkpoints.given_up.clear();
        Ok(())
    }

    /// The name and the text of the checkpoint file with one `value` per entry, unless it already matches `next`.
    fn changed_file<'a, T: Display + PartialEq>(
        file: &'static str,
        written: Option<&'a [CheckpointEntry]>,
        next: &'a [CheckpointEntry],
        value: fn(&PartitionOffsets) -> Option<T>,
    ) -> Option<(&'static str, String)> {
        let lines = |entries: &'a [CheckpointEntry]| {
            entries
                .iter()
                .filter_map(move |(name, output)| Some((name, value(output)?)))
        };
        if written.is_some_and(|written| lines(written).eq(lines(next))) {
            return None;
        }
        let mut sorted = BTreeMap::new();
        sorted.extend(lines(next).map(|(name, value)| (name.clone(), value)));
        Some((file, encode_by_partition(&sorted)))
    }

    /// Makes renames and creations of partition directories durable.
    pub(super) fn sync(&self) -> Result<(), StorageError> {
        disk::sync_dir(&self.path)
    }
}

/// Whether a running broker uses the log directory. If none does, this holds its lock for an instant.
pub(crate) fn is_in_use(dir: &Path) -> bool {
    File::open(dir.join(LOCK_FILE)).is_ok_and(|file| {
        flock(&file, FlockOperation::NonBlockingLockShared) == Err(rustix::io::Errno::WOULDBLOCK)
    })
}

/// Locks the log directory against brokers and commands, until the file is closed.
pub(crate) fn acquire_lock(dir: &Path) -> Result<File, OpenError> {
    let path = dir.join(LOCK_FILE);
    let file = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&path)
        .map_err(StorageError::io("open", &path))?;
    match flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(file),
        Err(rustix::io::Errno::WOULDBLOCK) => Err(OpenError::InUse(dir.to_owned())),
        Err(errno) => Err(StorageError::io("lock", &path)(io::Error::from(errno)).into()),
    }
}

fn reject_unless_empty(dir: &Path) -> Result<(), OpenError> {
    for entry in disk::list(dir)? {
        let name = entry.file_name();
        if !NOT_COUNTED.iter().any(|&known| name == *known) {
            return Err(OpenError::NotEmpty {
                dir: dir.to_owned(),
                found: name.to_string_lossy().into_owned(),
            });
        }
    }
    Ok(())
}
