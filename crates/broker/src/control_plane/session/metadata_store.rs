//! The metadata that a broker has applied, in memory and in each of its log directories.
//!
//! An image is stored before the replicas act on it. The metadata behind every acknowledgement therefore survives the
//! loss of all controllers, and a restarted broker recognises a quorum that lacks it.
//!
//! A directory's stored image is used only while its `last-metadata` file exists. An operator removes that file to make
//! the broker follow another quorum.

use std::collections::{HashSet, VecDeque};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use metadata::{ClusterImage, MetadataPosition};
use parking_lot::Mutex;
use protocol::grpc::v1::{CommittedEntry, MetadataStatus};
use protocol::{BrokerId, DirectoryId, Offset, TopicPartition};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tracing::warn;

use super::accepted_recovery::AcceptedQuorumRecovery;
use super::foreign_metadata::{ForeignMetadataLogError, ReplacedQuorumError};
use super::last_metadata::MetadataPositionFile;
use super::metadata_journal::{MetadataJournal, read_stored_metadata};

/// Entries that wait to be stored may take this much memory. Beyond it, a snapshot is written instead.
const MAX_PENDING_BYTES: usize = 16 << 20;
/// How long to wait for the other directories once one has stored the image. A disk that hangs must not stall the
/// partitions on other disks.
const SLOW_DIRECTORY_TIMEOUT: Duration = Duration::from_millis(200);

/// The applied metadata of all usable log directories.
#[derive(Debug, Default)]
pub struct MetadataStore {
    /// Only writes in progress hold a clone, so the reference count shows whether a directory is busy.
    directories: Vec<Arc<MetadataStoreDirectory>>,
    accepted: AcceptedQuorumRecovery,
    /// Never held during I/O.
    state: Mutex<MetadataStoreState>,
}

#[derive(Debug, Default)]
struct MetadataStoreState {
    /// The newest applied image.
    image: Option<Arc<ClusterImage>>,
    /// The positions that a quorum's log must contain. They come from the directories at startup, and from this run's
    /// image afterwards.
    positions: Vec<MetadataPosition>,
    /// The images of the last run, by directory, until the first image of this run is stored.
    earlier: Vec<(DirectoryId, Arc<ClusterImage>)>,
    /// Whether `image` was applied in this run.
    has_applied: bool,
    pending: VecDeque<CommittedEntry>,
    pending_bytes: usize,
}

#[derive(Debug)]
struct MetadataStoreDirectory {
    path: PathBuf,
    files: Mutex<DirectoryFiles>,
}

#[derive(Debug)]
struct DirectoryFiles {
    journal: MetadataJournal,
    position: MetadataPositionFile,
    /// A stored image that the operator gave up. It is kept under another name if the new quorum lacks it.
    abandoned: Option<ClusterImage>,
    /// The last write failed, and a warning was logged.
    is_failing: bool,
}

impl MetadataStore {
    /// Reads what the directories have stored. A file that cannot be read counts as absent. Blocking.
    pub fn open(directories: &[(PathBuf, DirectoryId)]) -> Self {
        let mut state = MetadataStoreState::default();
        let mut opened = Vec::new();
        for (path, id) in directories {
            let position = MetadataPositionFile::open(path);
            let mut stored = read_stored_metadata(path)
                .inspect_err(|error| warn!(%error, "the stored metadata cannot be read; it will be replaced"))
                .unwrap_or_default();
            if let Some(noted) = position.get() {
                state.positions.push(noted);
                // An older version does not update the stored image, and may have followed another quorum since.
                let same_log = |image: &mut ClusterImage| {
                    noted.lineage.is_none() || image.lineage.is_none() || image.lineage_id() == noted.lineage
                };
                if let Some(image) = stored.take_if(same_log) {
                    state
                        .positions
                        .extend(MetadataPosition::of(&image).filter(|at| at.offset > noted.offset));
                    state.earlier.push((*id, Arc::new(image)));
                }
            }
            let files = DirectoryFiles {
                journal: MetadataJournal::new(path.clone()),
                position,
                abandoned: stored,
                is_failing: false,
            };
            opened.push(Arc::new(MetadataStoreDirectory {
                path: path.clone(),
                files: Mutex::new(files),
            }));
        }
        let images = state.earlier.iter().map(|(_, image)| image);
        state.image = images.max_by_key(|image| image.offset).cloned();
        let paths: Vec<PathBuf> = directories.iter().map(|(path, _)| path.clone()).collect();
        Self {
            directories: opened,
            accepted: AcceptedQuorumRecovery::read(&paths),
            state: Mutex::new(state),
        }
    }

    /// The newest image that this broker has applied, in this run or the last one.
    pub fn image(&self) -> Option<Arc<ClusterImage>> {
        self.state.lock().image.clone()
    }

    /// The last entry that this broker has applied. It is ahead of [`Self::image`] if that could not be stored.
    pub fn position(&self) -> Option<MetadataPosition> {
        let state = self.state.lock();
        state.positions.iter().copied().max_by_key(|at| at.offset)
    }

    /// The metadata status that this broker reports to a probe.
    pub fn status(&self) -> MetadataStatus {
        let image = self.image();
        let recovery = image.as_ref().and_then(|image| image.recoveries.last());
        let applied = self.position().map(|position| position.to_status(recovery));
        MetadataStatus {
            accepted_recovery: self.accepted.get().map(Offset::get),
            ..applied.unwrap_or_default()
        }
    }

    /// Accepts `recovery` durably, unless one was accepted that it does not replace. Blocking.
    pub fn accept_recovery(&self, recovery: Offset, replaces: Vec<Offset>) -> io::Result<bool> {
        self.accepted.accept(recovery, replaces)
    }

    /// Rejects an image that does not continue what this broker has applied.
    pub(super) fn check(&self, image: &ClusterImage) -> Result<(), ForeignMetadataLogError> {
        let (positions, applied) = {
            let state = self.state.lock();
            (state.positions.clone(), state.image.clone())
        };
        let missing = positions.into_iter().filter(|at| !at.is_in_log_of(image));
        let missing = missing.max_by_key(|at| at.offset).or_else(|| {
            let applied = applied.filter(|applied| !image.continues(applied))?;
            MetadataPosition::of(&applied)
        });
        missing.map_or(Ok(()), |known| {
            Err(self.foreign(ForeignMetadataLogError::describe(image), known))
        })
    }

    /// Rejects an image of a quorum that is replaced by the recovery which this broker has accepted.
    pub(super) fn check_not_replaced(&self, image: &ClusterImage) -> Result<(), ReplacedQuorumError> {
        if !self.accepted.replaces(image) {
            return Ok(());
        }
        Err(ReplacedQuorumError {
            files: self.accepted.files().to_vec(),
        })
    }

    /// The error for a quorum that lacks `known`.
    pub(super) fn foreign(&self, found: String, known: MetadataPosition) -> ForeignMetadataLogError {
        let directories = self.directories.iter();
        ForeignMetadataLogError {
            found,
            known,
            files: directories
                .map(|directory| MetadataPositionFile::path_in(&directory.path))
                .collect(),
        }
    }

    /// Queues an entry that was applied to the next image, so that it can be appended instead of writing a snapshot.
    pub(super) fn push_entry(&self, entry: CommittedEntry) {
        let mut state = self.state.lock();
        state.pending_bytes += size_in_memory(&entry);
        state.pending.push_back(entry);
        if state.pending_bytes > MAX_PENDING_BYTES {
            state.pending.clear();
            state.pending_bytes = 0;
        }
    }

    /// The replicas that the last run's metadata assigned to `broker`, for each directory whose image `first` continues.
    /// `None` once an image of this run is stored.
    pub fn earlier_assignment(
        &self,
        broker: BrokerId,
        first: &ClusterImage,
    ) -> Option<HashSet<(DirectoryId, TopicPartition)>> {
        let earlier = {
            let state = self.state.lock();
            (!state.has_applied).then(|| state.earlier.clone())?
        };
        let continued = earlier.iter().filter(|(_, image)| first.continues(image));
        let replicas = continued.flat_map(|(directory, image)| {
            let assigned = image.partitions_by_broker.get(&broker).into_iter().flatten();
            assigned.map(|&tp| (*directory, tp))
        });
        Some(replicas.collect())
    }

    /// Stores the image that the replicas act on next. A directory that cannot be written is skipped, since a full or failed
    /// disk must not keep the broker from following the metadata.
    pub async fn store(&self, image: &Arc<ClusterImage>) {
        let (entries, is_first) = self.advance(image);
        // A directory that is still busy with an earlier image is left to `checkpoint`, unless there is no other.
        let is_idle = |directory: &&Arc<MetadataStoreDirectory>| Arc::strong_count(directory) == 1;
        let mut directories: Vec<_> = self.directories.iter().filter(is_idle).collect();
        if directories.is_empty() {
            directories.extend(&self.directories);
        }
        let writes = directories.into_iter().map(|directory| {
            let (directory, image, entries) =
                (Arc::clone(directory), Arc::clone(image), Arc::clone(&entries));
            spawn_blocking(move || directory.write(&image, &entries, is_first))
        });
        let mut writes: FuturesUnordered<_> = writes.collect();
        while let Some(written) = writes.next().await {
            if matches!(written, Ok(true)) {
                // A write that is still under way finishes in the background.
                let _ = timeout(SLOW_DIRECTORY_TIMEOUT, writes.count()).await;
                return;
            }
        }
    }

    /// Makes `image` the applied one. Returns the entries up to it, and whether it is this run's first.
    fn advance(&self, image: &Arc<ClusterImage>) -> (Arc<[CommittedEntry]>, bool) {
        let mut state = self.state.lock();
        state.image = Some(Arc::clone(image));
        state.positions = MetadataPosition::of(image).into_iter().collect();
        state.earlier.clear();
        let is_first = !std::mem::replace(&mut state.has_applied, true);
        let is_applied = |entry: &&CommittedEntry| Some(Offset(entry.offset)) <= image.offset;
        let count = state.pending.iter().take_while(is_applied).count();
        let entries: Arc<[CommittedEntry]> = state.pending.drain(..count).collect();
        state.pending_bytes -= entries.iter().map(size_in_memory).sum::<usize>();
        (entries, is_first)
    }

    /// Updates the `last-metadata` files, and retries directories that missed an image. Blocking.
    pub fn checkpoint(&self) {
        self.accepted.reserve_space();
        for directory in &self.directories {
            let image = {
                let state = self.state.lock();
                state.image.clone().filter(|_| state.has_applied)
            };
            // A write that is under way has the entries, which cost less than a snapshot.
            if let Some(image) = image.filter(|_| Arc::strong_count(directory) == 1)
                && directory.write(&image, &[], true)
            {
                self.accepted.clear_if_followed(&image);
            }
        }
    }
}

fn size_in_memory(entry: &CommittedEntry) -> usize {
    size_of::<CommittedEntry>() + entry.entry.as_ref().map_or(0, bytes::Bytes::len)
}

impl MetadataStoreDirectory {
    /// Stores the image, and its position if `with_position`. Returns whether the image is durable. Blocking.
    fn write(&self, image: &ClusterImage, entries: &[CommittedEntry], with_position: bool) -> bool {
        let mut files = self.files.lock();
        if files.abandoned.take().is_some_and(|old| !image.continues(&old))
            && let Err(error) = files.journal.abandon()
        {
            warn!(directory = %self.path.display(), %error, "failed to keep a copy of the metadata that the quorum \
             recovery replaced");
        }
        let stored = files.journal.store(image, entries);
        // The position is overwritten in place, which works on a full disk too.
        let noted = match MetadataPosition::of(image) {
            Some(position) if with_position || stored.is_err() => files.position.write(position),
            _ => Ok(()),
        };
        let is_stored = stored.is_ok();
        let error = stored.and(noted).err();
        if let Some(error) = error.as_ref().filter(|_| !files.is_failing) {
            warn!(
                directory = %self.path.display(), %error,
                "the applied metadata cannot be stored; `ottla quorum recover` could not use it after a restart. Retrying"
            );
        }
        files.is_failing = error.is_some();
        is_stored
    }
}

#[cfg(test)]
mod tests {
    use protocol::LeaderEpoch;

    use super::*;

    fn image(offset: i64) -> Arc<ClusterImage> {
        let image = ClusterImage::default().apply(Offset(offset), LeaderEpoch(1), None);
        Arc::new(image.unwrap())
    }

    #[tokio::test]
    async fn the_last_image_is_offered_and_enforced_after_a_crash_and_a_lost_disk() {
        let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let paths = dirs
            .each_ref()
            .map(|dir| (dir.path().to_owned(), DirectoryId::random()));
        let store = MetadataStore::open(&paths);
        assert_eq!((store.position(), store.check(&image(0))), (None, Ok(())));
        store.store(&image(40)).await;
        store.store(&image(41)).await;
        store.checkpoint();
        std::fs::remove_dir_all(&paths[0].0).unwrap();
        store.store(&image(42)).await;

        let restarted = MetadataStore::open(&paths);
        assert_eq!(restarted.image(), Some(image(42)));
        assert_eq!(restarted.status().offset, Some(42));
        assert_eq!(restarted.check(&image(43)), Ok(()));
        let text = restarted.check(&image(41)).unwrap_err().to_string();
        for part in [
            "offset 41 ",
            "offset 42 ",
            "ottla quorum recover",
            "last-metadata",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }

    #[tokio::test]
    async fn removing_the_position_file_gives_up_the_image_without_destroying_it() {
        let dir = tempfile::tempdir().unwrap();
        let paths = [(dir.path().to_owned(), DirectoryId::random())];
        MetadataStore::open(&paths).store(&image(41)).await;
        let rejected = MetadataStore::open(&paths).check(&image(12)).unwrap_err();
        std::fs::remove_file(&rejected.files[0]).unwrap();

        let store = MetadataStore::open(&paths);
        assert_eq!((store.image(), store.check(&image(12))), (None, Ok(())));
        assert_eq!(
            store.earlier_assignment(BrokerId(1), &image(12)),
            Some(HashSet::new())
        );
        store.store(&image(12)).await;
        assert!(dir.path().join("applied-metadata.abandoned").exists());
        assert_eq!(MetadataStore::open(&paths).image(), Some(image(12)));
    }
}
