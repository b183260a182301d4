//! Stray replicas: partition directories that are no longer in use but are kept until their topic's deletion is
//! committed.
//!
//! Metadata that omits a replica may itself be wrong, for example if the quorum is empty or was restored from a backup.
//! So the directory is only renamed to `topic-N.<id>-stray`, and a small file in it records the reason. If the metadata
//! assigns the replica again, the directory is renamed back. Otherwise [`LogManager::aside`] lists it until
//! [`LogManager::topic_deleted`] or [`LogManager::remove_stray`] removes it.

mod list;
mod read;

pub(super) use list::StrayList;
pub use read::StrayBatches;

use std::time::Instant;
use std::{
    fmt, fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use protocol::{
    DirectoryId, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName, TopicPartition, wall_ms,
};

use super::{
    LogManager, OfflineReplica,
    directory::PartitionOffsets,
    names::{self, DirectorySuffix},
    remover,
};
use crate::error::StorageError;
use crate::format::checkpoint::PartitionName;
use crate::format::epochs::EpochCache;
use crate::format::{EPOCH_CHECKPOINT_FILE, partition_metadata, properties};
use crate::fs::disk;
use crate::fs::durable_file::{read_if_present, remove_durably};
use crate::log::Log;
use crate::log_config::LogConfig;

/// The name of the file in a stray (unassigned) replica's directory that records why and when it became stray, and
/// which partition it held.
const NOTE: &str = "aside.properties";

/// Why a replica became stray, which means that its directory was renamed and is kept on disk but not served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StrayReason {
    /// The metadata did not assign the replica to this broker. It is restored if it is assigned again.
    UnknownToMetadata,
    /// The replica was reassigned away from this broker, and the partition is not yet fully replicated elsewhere. It is
    /// restored if it is assigned again.
    Reassigned,
    /// The topic was deleted while the broker served this replica. It is restored if the topic is.
    TopicDeleted,
    /// The directory has no topic id. It is restored at the next startup if it has one by then.
    Unidentified,
    /// A replica of another topic needed the directory name. It is restored if it is assigned again.
    NameTaken,
    /// The metadata named another log directory, or did not select one of several copies. It is restored if the
    /// metadata names this directory.
    InOtherDirectory,
    /// The replica was damaged, lost or failed, and was rebuilt once nothing depended on it. It is never restored.
    Damaged,
    /// The replica was moved to another log directory. This old copy is kept until the new one is known to be intact.
    MovedAway,
    /// An operator forced the partition to restart with an empty log (`ottla partitions recover`), so no current
    /// replica has these records. The replica is never restored.
    Superseded,
    /// A replica was truncated to match its leader, or a mirror to match its source. This is a copy of the removed
    /// records. It is never restored.
    Diverged,
    /// An outdated follower discarded its log while the object store could not confirm that it has these records. This
    /// copy is kept until it does, and is never restored.
    Uploaded,
}

impl StrayReason {
    const ALL: [Self; 8] = [
        Self::TopicDeleted,
        Self::UnknownToMetadata,
        Self::Unidentified,
        Self::NameTaken,
        Self::InOtherDirectory,
        Self::Damaged,
        Self::MovedAway,
        Self::Diverged,
    ];

    /// The reasons that are stored as an older one with a further key. Older versions would restore a stray whose reason
    /// they do not know.
    const REFINED: [(Self, Self, &str); 3] = [
        (Self::Reassigned, Self::UnknownToMetadata, "reassigned"),
        (Self::Superseded, Self::Damaged, "superseded"),
        (Self::Uploaded, Self::Diverged, "uploaded"),
    ];

    /// The reason's identifier in files and tables.
    pub const fn code(self) -> &'static str {
        match self {
            // Older versions and scripts know one code for both; the note has a second key.
            Self::UnknownToMetadata | Self::Reassigned => "unknown-to-metadata",
            Self::TopicDeleted => "topic-deleted",
            Self::Unidentified => "unidentified",
            Self::NameTaken => "name-taken",
            Self::InOtherDirectory => "lies-elsewhere",
            Self::Damaged => "damaged",
            Self::MovedAway => "moved-away",
            Self::Superseded => "superseded",
            Self::Diverged | Self::Uploaded => "diverged",
        }
    }

    fn parse(code: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|reason| reason.code() == code)
    }
}

impl fmt::Display for StrayReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::UnknownToMetadata => "the metadata did not have the replica on this broker",
            Self::TopicDeleted => "its topic was deleted",
            Self::Reassigned => {
                "the replica was reassigned, and the other replicas are not all in sync and verified yet"
            }
            Self::Unidentified => "its topic id is unknown",
            Self::NameTaken => "another topic's replica took its name",
            Self::InOtherDirectory => "the metadata did not have the replica in this log directory",
            Self::Damaged => "it was damaged, and the replica was rebuilt",
            Self::MovedAway => "the replica moved to another log directory",
            Self::Superseded => "the partition was recovered with an empty log; no replica has these records",
            Self::Uploaded => "its records were uploaded, but are not verified in the object store yet",
            Self::Diverged => {
                "the log was truncated to match its leader or mirror source; no replica has these records"
            }
        })
    }
}

/// A stray replica: a partition directory that the broker has renamed and keeps on disk but does not serve.
#[derive(Clone, Debug)]
pub struct StrayLog {
    /// The directory name, which [`LogManager::remove_stray`] takes.
    pub name: String,
    /// The directory's path.
    pub path: PathBuf,
    /// The log directory that contains it.
    pub directory: DirectoryId,
    /// The topic name when it became stray. `None` if it was too long for the directory name and is not recorded
    /// elsewhere.
    pub topic: Option<TopicName>,
    /// The partition index, if the topic is known.
    pub partition: Option<PartitionIndex>,
    /// The topic id, if the directory records it.
    pub topic_id: Option<TopicId>,
    /// Bytes of its files.
    pub bytes: u64,
    /// When it became stray, in ms since 1970 by this machine's clock.
    pub since_ms: i64,
    /// Why it became stray.
    pub reason: StrayReason,
    /// When it is removed, in ms since 1970 by the cluster time. Only a precautionary copy of truncated records expires.
    pub expires_ms: Option<i64>,
    /// The leader epoch of its last record, as far as its files say.
    pub last_epoch: Option<LeaderEpoch>,
    /// The log end offset, if it was recorded.
    pub log_end: Option<Offset>,
    /// The recovery point, log start offset and first dirty offset that were last checkpointed for the replica before
    /// it became stray.
    pub(super) offsets: PartitionOffsets,
}

impl StrayLog {
    /// Loads the stray at `path` from its properties file, or from its name if an earlier version renamed it.
    pub(super) fn load(path: &Path, directory: DirectoryId) -> Self {
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        let topic_id = partition_metadata::load(path).ok().flatten();
        let note = StrayReplicaProperties::load(path);
        let (topic, partition) = note
            .as_ref()
            .and_then(|note| note.partition.clone())
            .or_else(|| names::parse_suffixed(&name, DirectorySuffix::Stray))
            .unzip();
        let reason = match topic_id {
            Some(_) => StrayReason::UnknownToMetadata,
            None => StrayReason::Unidentified,
        };
        Self {
            path: path.to_owned(),
            directory,
            topic,
            partition,
            topic_id,
            bytes: bytes_in(path),
            since_ms: note
                .as_ref()
                .map_or_else(|| renamed_ms(path), |note| note.since_ms),
            reason: note.as_ref().map_or(reason, |note| note.reason),
            expires_ms: note.as_ref().and_then(|note| note.expires_ms),
            last_epoch: last_epoch(path),
            log_end: note.as_ref().and_then(|note| note.log_end),
            offsets: note.map_or_default(|note| note.offsets),
            name,
        }
    }

    /// Returns the partition name if the replica became stray only because its topic id was missing, and the id has
    /// since been restored.
    pub(super) fn identified_since(self) -> Option<PartitionName> {
        let is_known = self.reason == StrayReason::Unidentified && self.topic_id.is_some();
        self.topic.zip(self.partition).filter(|_| is_known)
    }

    fn is_of(&self, partition: TopicPartition, (topic, _): &PartitionName) -> bool {
        self.partition == Some(partition.partition)
            && self.topic.as_ref() == Some(topic)
            && self.belongs_to(partition.topic_id)
    }

    /// Whether the directory has this topic id, or that id with one damaged character.
    pub(super) fn belongs_to(&self, topic_id: TopicId) -> bool {
        self.topic_id
            .is_some_and(|found| partition_metadata::is_same_topic(found, topic_id))
    }

    /// Whether this directory was the broker's valid copy of the partition when it became stray, rather than a
    /// duplicate, damaged or superseded one. The current assignment does not matter.
    pub(super) fn was_the_replica(&self) -> bool {
        match self.reason {
            StrayReason::UnknownToMetadata
            | StrayReason::Reassigned
            | StrayReason::TopicDeleted
            | StrayReason::Unidentified
            | StrayReason::NameTaken => true,
            StrayReason::InOtherDirectory
            | StrayReason::MovedAway
            | StrayReason::Damaged
            | StrayReason::Superseded
            | StrayReason::Diverged
            | StrayReason::Uploaded => false,
        }
    }
}

fn last_epoch(dir: &Path) -> Option<LeaderEpoch> {
    let text = read_if_present(&dir.join(EPOCH_CHECKPOINT_FILE)).ok().flatten()?;
    EpochCache::from_text(&String::from_utf8_lossy(&text))?.latest()
}

/// The contents of the `aside.properties` file, which records why and when a replica became stray (renamed and no
/// longer served).
#[derive(Clone, Debug)]
struct StrayReplicaProperties {
    partition: Option<PartitionName>,
    since_ms: i64,
    expires_ms: Option<i64>,
    reason: StrayReason,
    log_end: Option<Offset>,
    offsets: PartitionOffsets,
}

impl StrayReplicaProperties {
    fn load(dir: &Path) -> Option<Self> {
        let bytes = read_if_present(&dir.join(NOTE)).ok()??;
        let pairs = properties::parse_checked(&bytes)?;
        let topic = pairs.get("topic").and_then(|topic| TopicName::new(topic).ok());
        let partition = pairs.get("partition").and_then(|index| index.parse().ok());
        let offset = |key| {
            let told: Option<i64> = pairs.get(key).and_then(|told| told.parse().ok());
            told.filter(|&offset| offset >= 0).map(Offset)
        };
        let stored = StrayReason::parse(pairs.get("reason")?)?;
        Some(Self {
            partition: topic.zip(partition.map(PartitionIndex)),
            since_ms: pairs.get("since.ms")?.parse().ok()?,
            expires_ms: pairs.get("expires.ms").and_then(|ms| ms.parse().ok()),
            reason: StrayReason::REFINED
                .into_iter()
                .find(|&(_, other, key)| other == stored && pairs.contains_key(key))
                .map_or(stored, |(reason, ..)| reason),
            log_end: offset("log.end"),
            offsets: PartitionOffsets {
                topic_id: None,
                recovery_point: offset("recovery.point"),
                log_start: offset("log.start"),
                first_dirty: offset("first.dirty"),
            },
        })
    }
}

/// Writes the `aside.properties` file, which records why a replica is about to become stray. If the write fails, only
/// the directory name describes the replica.
pub(super) fn note_reason(
    dir: &Path,
    name: &PartitionName,
    reason: StrayReason,
    offsets: PartitionOffsets,
    log_end: Option<Offset>,
) {
    if let Err(error) = store_reason(dir, name, reason, offsets, log_end, None)
        && dir.is_dir()
    {
        tracing::warn!(dir = %dir.display(), %error, "cannot write the properties file that records why the \
         replica is stray");
    }
}

/// Like [`note_reason`], but returns the error.
pub(super) fn store_reason(
    dir: &Path,
    (topic, partition): &PartitionName,
    reason: StrayReason,
    offsets: PartitionOffsets,
    log_end: Option<Offset>,
    expires_ms: Option<i64>,
) -> Result<(), StorageError> {
    let refined = StrayReason::REFINED
        .into_iter()
        .find(|&(other, ..)| other == reason);
    let stored = refined.map_or(reason, |(_, stored, _)| stored);
    let mut pairs = vec![
        ("reason", stored.code().to_owned()),
        ("since.ms", wall_ms().to_string()),
    ];
    pairs.extend(expires_ms.map(|ms| ("expires.ms", ms.to_string())));
    pairs.extend(refined.map(|(.., key)| (key, true.to_string())));
    pairs.push(("topic", topic.to_string()));
    pairs.push(("partition", partition.to_string()));
    for (key, offset) in [
        ("log.end", log_end),
        ("recovery.point", offsets.recovery_point),
        ("log.start", offsets.log_start),
        ("first.dirty", offsets.first_dirty),
    ] {
        pairs.extend(offset.map(|offset| (key, offset.to_string())));
    }
    let path = dir.join(NOTE);
    properties::store_checked(&path, &pairs).map_err(StorageError::io("write", &path))
}

/// Removes the `aside.properties` file from the directory of a stray replica that has been restored.
pub(super) fn forget_reason(dir: &Path) {
    if let Err(error) = remove_durably(&dir.join(NOTE)) {
        // The file is ignored outside a stray directory.
        tracing::debug!(dir = %dir.display(), %error, "cannot remove aside.properties, the file that records why the restored replica was stray");
    }
}

/// The error of [`LogManager::remove_stray`].
#[derive(Debug, thiserror::Error)]
pub enum RemoveStrayError {
    /// No stray replica has this name.
    #[error("no stray replica named {0:?} exists in this broker's log directories")]
    Unknown(String),
    /// A disk operation failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl LogManager {
    /// Lists the stray replicas in the online log directories, oldest first. Not blocking.
    pub fn aside(&self) -> Vec<StrayLog> {
        self.strays_where(|_| true)
    }

    /// Returns the sizes of the directory's stray replicas that would be restored if their partition were assigned to
    /// this broker. At most `limit` are returned, the largest first. Not blocking.
    pub fn reusable_strays(&self, directory: DirectoryId, limit: usize) -> Vec<(TopicPartition, u64)> {
        let aside = self.aside.lock();
        aside
            .largest_first()
            .filter(|log| log.directory == directory && log.was_the_replica())
            .filter_map(|log| Some((TopicPartition::new(log.topic_id?, log.partition?), log.bytes)))
            .take(limit)
            .collect()
    }

    /// Lists the stray replicas that match a filter. It avoids building the full list of [`LogManager::aside`], because
    /// there may be as many strays as replicas.
    pub fn strays_where(&self, is_wanted: impl Fn(&StrayLog) -> bool) -> Vec<StrayLog> {
        let wanted = self
            .aside
            .lock()
            .iter()
            .filter(|log| is_wanted(log))
            .cloned()
            .collect();
        self.online_oldest_first(wanted)
    }

    /// Like [`LogManager::aside`], but visits only the strays with these topic ids.
    pub fn strays_of(&self, topics: impl IntoIterator<Item = Option<TopicId>>) -> Vec<StrayLog> {
        let aside = self.aside.lock();
        let wanted = topics
            .into_iter()
            .flat_map(|id| aside.of_topic(id))
            .cloned()
            .collect();
        drop(aside);
        self.online_oldest_first(wanted)
    }

    /// Whether a stray has this topic id, even in an offline log directory.
    pub fn has_strays(&self, topic: Option<TopicId>) -> bool {
        self.aside.lock().of_topic(topic).next().is_some()
    }

    /// The topic ids of the strays that are new since the last call with this `cursor`, which starts at zero.
    pub fn new_stray_topics(&self, cursor: &mut u64) -> Vec<Option<TopicId>> {
        self.aside.lock().topics_added_since(cursor)
    }

    fn online_oldest_first(&self, mut wanted: Vec<StrayLog>) -> Vec<StrayLog> {
        let online = self.online_directories();
        wanted.retain(|log| online.contains(&log.directory));
        wanted.sort_by(|a, b| (a.since_ms, &a.name).cmp(&(b.since_ms, &b.name)));
        wanted
    }

    /// Permanently removes the stray with this name. Its files are deleted in the background.
    pub fn remove_stray(&self, name: &str) -> Result<StrayLog, RemoveStrayError> {
        let Some(log) = self.strays_where(|log| log.name == name).pop() else {
            return Err(RemoveStrayError::Unknown(name.to_owned()));
        };
        // Only the stray explains why the checkpoint files list a partition that has no directory.
        self.forget_given_up();
        self.discard_strays(&log, false)?;
        Ok(log)
    }

    /// Removes the strays of a topic that the metadata has deleted. Blocking.
    pub fn topic_deleted(&self, topic_id: TopicId) -> Result<(), StorageError> {
        let of_topic = self.strays_of([Some(topic_id)]);
        of_topic
            .iter()
            .map(|log| self.discard_strays(log, true))
            .fold(Ok(()), Result::and)
    }

    /// Adds a directory to the list of strays.
    pub(super) fn record_stray(&self, path: &Path, directory: usize) {
        let log = StrayLog::load(path, self.directories[directory].id());
        self.aside.lock().push(log);
    }

    /// Renames a stray directory and schedules its removal. `counts` is true if its topic was deleted. The directory
    /// then keeps its topic id as evidence of the deletion, so that the next startup does not report the replica as
    /// missing.
    fn discard_strays(&self, log: &StrayLog, counts: bool) -> Result<(), StorageError> {
        let Some(home) = self.online(log.directory).map(|at| &self.directories[at]) else {
            return Err(StorageError::Offline {
                directory: log.directory,
            });
        };
        let to = home.path().join(names::as_deleted(&log.name));
        match disk::rename_dir(&log.path, &to) {
            Err(error) if !error.is_not_found() => {
                home.health().note(&error);
                return Err(error);
            }
            // It was removed manually.
            Err(_) => {}
            Ok(()) => {
                if !counts {
                    remover::sync_names(home.path())?;
                    let identity = to.join(partition_metadata::FILE_NAME);
                    remove_durably(&identity).map_err(StorageError::io("remove", &identity))?;
                }
                tracing::info!(dir = %log.path.display(), bytes = log.bytes, "removed a stray replica");
                self.schedule_removal(to, Instant::now());
            }
        }
        self.aside.lock().remove(log);
        Ok(())
    }

    /// Restores a stray replica unchanged, when the metadata assigns it and the broker has no other copy. Among several
    /// strays, it picks the latest one in the log directory that the metadata names. The caller holds the name lock.
    pub(super) fn take_back(
        &self,
        partition: TopicPartition,
        name: &PartitionName,
        home: Option<DirectoryId>,
        config: &LogConfig,
    ) -> Result<Option<Arc<Log>>, StorageError> {
        let may_return = |log: &StrayLog| {
            log.is_of(partition, name)
                && !matches!(
                    log.reason,
                    StrayReason::Damaged
                        | StrayReason::Superseded
                        | StrayReason::Diverged
                        | StrayReason::Uploaded
                )
        };
        let candidates = self
            .aside
            .lock()
            .named(name.0.clone())
            .filter(|log| may_return(log))
            .cloned()
            .collect();
        let mut candidates = self.online_oldest_first(candidates);
        let named = candidates.iter().rposition(|log| Some(log.directory) == home);
        let Some(at) = named.or_else(|| candidates.iter().rposition(StrayLog::was_the_replica)) else {
            return Ok(None);
        };
        let log = candidates.swap_remove(at);
        let Some(directory) = self.online(log.directory) else {
            return Ok(None);
        };
        let home = &self.directories[directory];
        self.free_place(directory, name)?;
        if home.is_given_up(name) {
            self.checkpoint_directory(directory)?;
        }
        if log.topic_id != Some(partition.topic_id) && log.path.is_dir() {
            tracing::warn!(%partition, dir = %log.path.display(), "correcting a damaged topic id from the metadata");
            partition_metadata::store(&log.path, partition.topic_id)
                .map_err(StorageError::io("write", &log.path))?;
        }
        let dir = home.partition_dir(name);
        match disk::rename_dir(&log.path, &dir) {
            Err(error) if error.is_not_found() => {
                self.aside.lock().remove(&log);
                return Ok(None);
            }
            renamed => renamed.inspect_err(|error| home.health().note(error))?,
        }
        self.aside.lock().remove(&log);
        forget_reason(&dir);
        tracing::warn!(%partition, dir = %dir.display(), from = %log.path.display(),
            "the metadata assigns the replica again; restoring it from its stray directory");
        let offsets = PartitionOffsets {
            topic_id: Some(partition.topic_id),
            ..log.offsets
        };
        home.keep_offline(name, offsets);
        // From here on it is the replica, whether it opens or not.
        let offline = OfflineReplica {
            name: name.clone(),
            directory,
            dir,
            reason: "it was restored from a stray directory and has not opened yet".to_owned(),
            may_open: true,
        };
        self.replicas.write().offline.insert(partition, offline.clone());
        home.sync()?;
        self.open_again(partition, offline, config.clone()).map(Some)
    }

    /// Removes the old copies of replicas that have moved to another directory and are intact there. They are left over
    /// if the process stopped or a disk operation failed before their removal.
    pub(super) fn discard_moved_away_copies(&self) {
        for aside in self.strays_where(|log| log.reason == StrayReason::MovedAway) {
            let id = aside.topic_id.zip(aside.partition);
            let partition = id.map(|(topic_id, index)| TopicPartition::new(topic_id, index));
            let hosted = partition.and_then(|id| self.replicas.read().hosted.get(&id).cloned());
            let Some(hosted) = hosted else { continue };
            let home = &self.directories[hosted.directory];
            let has_all = aside
                .log_end
                .is_some_and(|end| hosted.log.durable_offset() >= end);
            if home.id() != aside.directory
                && has_all
                && hosted.log.damaged_ranges().iter().all(|range| range.skipped)
                && home.sync().is_ok()
                && let Err(error) = self.discard_strays(&aside, false)
            {
                tracing::warn!(dir = %aside.path.display(), %error, "cannot remove the old copy of a moved log");
            }
        }
    }
}

/// Bytes of the files in a directory.
fn bytes_in(dir: &Path) -> u64 {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let sizes = entries.filter_map(|entry| entry.metadata().ok());
    sizes.map(|metadata| metadata.len()).sum()
}

/// When the directory was renamed or last modified, in ms since 1970.
fn renamed_ms(dir: &Path) -> i64 {
    fs::metadata(dir).map_or(0, |metadata| metadata.ctime().saturating_mul(1000))
}
