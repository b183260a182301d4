//! One segment: its files, its size, its indexes.
//!
//! A log keeps open the files of its active segment, of its unsynced segments and of the two sealed segments read last. The
//! [file cache](crate::fs::file_cache) may close any of them, and the segment then opens it again on demand.

mod aborted;
mod indexes;
mod max_timestamp;
mod replay;
mod restore;
mod scanning;
mod snapshot;
mod stored_end;
mod summary;
mod sync;
mod truncation;
mod unreadable;
mod write_buffer;
mod write_buffer_budget;

use std::{
    fs::File,
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
    },
};

use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::{Mutex, RwLock};
use protocol::Offset;

use self::max_timestamp::CachedMaxTimestamp;
pub(crate) use self::replay::close_compacted_transactions;
pub(crate) use self::scanning::LOOKUP_BYTES;
pub(crate) use self::summary::{SegmentSummary, summary_base};
pub(crate) use self::sync::SegmentSyncPoint;
use self::sync::SyncProgress;
use self::truncation::ZeroCopySendTruncationLock;
pub(crate) use self::write_buffer::FileWrite;
use self::write_buffer::WriteBuffer;
pub(crate) use self::write_buffer_budget::WriteBufferBudget;
use crate::damaged_ranges::DamageRegistry;
use crate::error::{CorruptionKind, StorageError};
use crate::format::{FileKind, meta_properties};
use crate::fs::disk;
use crate::fs::file_cache::{CachedFile, FileCache};
use crate::index::{SegmentIndexes, aborted::AbortedIndex};
use crate::scan::ScanError;
use crate::verify::UNBOUNDED;

/// The maximum number of sealed segments whose files a log keeps open after a read.
const SEALED_FILES_OPEN: usize = 2;

/// The state that a log's segments share: their directory and the open files of sealed segments.
#[derive(Debug)]
pub(crate) struct LogFiles {
    dir: ArcSwap<PathBuf>,
    /// Keeps a segment from being opened during a rename of the directory, when its path may be stale. Another log may
    /// take the old path.
    renaming: RwLock<()>,
    cache: Arc<FileCache>,
    /// Held while any segment's index files are written. A per-segment lock is not enough: after a truncation, a new
    /// segment may reuse the name of one that is still being read.
    index_files: Mutex<()>,
    /// The open files of sealed segments, most recently read first. They are keyed by segment id, because a compacted
    /// segment reuses an older segment's file name.
    sealed: Mutex<Vec<(SegmentId, Arc<CachedFile>)>>,
    next_id: AtomicU64,
    /// The log's segment list, set once the log is open. Rebuilding a segment's transaction index needs the earlier
    /// segments.
    segments: OnceLock<Weak<ArcSwap<Vec<Arc<Segment>>>>>,
    pub(crate) damage: DamageRegistry,
    gaps_below: AtomicI64,
}

/// A process-wide id that distinguishes segments with the same base offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentId(u64);

impl LogFiles {
    pub(crate) fn new(dir: PathBuf) -> Self {
        Self {
            dir: ArcSwap::from_pointee(dir),
            renaming: RwLock::default(),
            cache: FileCache::of_process(),
            sealed: Mutex::default(),
            index_files: Mutex::default(),
            next_id: AtomicU64::new(0),
            segments: OnceLock::new(),
            damage: DamageRegistry::default(),
            gaps_below: AtomicI64::new(UNBOUNDED.0),
        }
    }

    /// Creates the log's shared segment list from `segments`, and keeps a weak reference to it. The log updates the
    /// returned list from then on.
    pub(crate) fn list(&self, segments: Vec<Arc<Segment>>) -> Arc<ArcSwap<Vec<Arc<Segment>>>> {
        let list = Arc::new(ArcSwap::from_pointee(segments));
        let is_first = self.segments.set(Arc::downgrade(&list)).is_ok();
        debug_assert!(is_first, "a log is opened once");
        list
    }

    /// The offset up to which gaps between batches are explained.
    pub(crate) fn gaps_below(&self) -> Offset {
        Offset(self.gaps_below.load(Ordering::Acquire))
    }

    pub(crate) fn set_gaps_below(&self, offset: Offset) {
        self.gaps_below.store(offset.0, Ordering::Release);
    }

    pub(crate) fn dir(&self) -> Arc<PathBuf> {
        self.dir.load_full()
    }

    /// Creates the directory again if something else has removed it, so that its segments can be restored.
    pub(crate) fn create_dir_if_removed(&self) -> Result<(), StorageError> {
        let _renaming = self.renaming.read();
        let dir = self.dir();
        let Some(parent) = dir.parent().filter(|_| !dir.exists()) else {
            return Ok(());
        };
        if !parent.join(meta_properties::FILE_NAME).exists() {
            let error = std::io::Error::other("the log directory was emptied or unmounted");
            return Err(StorageError::io("use", parent)(error));
        }
        disk::create_dir(&dir)?;
        disk::sync_dir(parent)
    }

    pub(crate) fn rename_dir(&self, to: &Path) -> Result<(), StorageError> {
        let _renaming = self.renaming.write();
        disk::rename_dir(&self.dir(), to)?;
        self.dir.store(Arc::new(to.to_owned()));
        Ok(())
    }

    pub(crate) fn path(&self, kind: FileKind, base: Offset) -> PathBuf {
        kind.path(&self.dir.load(), base)
    }

    pub(crate) fn new_id(&self) -> SegmentId {
        SegmentId(self.next_id.fetch_add(1, Ordering::Relaxed))
    }

    fn open_segment(&self, base: Offset, for_write: bool) -> Result<File, StorageError> {
        let _renaming = self.renaming.read();
        let path = self.path(FileKind::Log, base);
        if for_write {
            disk::open_for_write(&path)
        } else {
            disk::open(&path)
        }
    }

    fn note_sealed_read(&self, id: SegmentId) {
        let mut sealed = self.sealed.lock();
        if let Some(at) = sealed.iter().position(|(other, _)| *other == id) {
            sealed[..=at].rotate_right(1);
        }
    }

    fn keep_sealed(&self, id: SegmentId, file: &Arc<CachedFile>) {
        let mut sealed = self.sealed.lock();
        sealed.retain(|(other, _)| *other != id);
        sealed.insert(0, (id, Arc::clone(file)));
        if sealed.len() > SEALED_FILES_OPEN
            && let Some((_, oldest)) = sealed.pop()
        {
            oldest.close();
        }
    }

    fn forget_sealed(&self, id: SegmentId) {
        self.sealed.lock().retain(|(other, _)| *other != id);
    }
}

/// One segment of a log: a file of consecutive record batches, with its indexes.
#[derive(Debug)]
pub(crate) struct Segment {
    id: SegmentId,
    base: Offset,
    files: Arc<LogFiles>,
    /// The `.log` file, unless it is closed.
    file: Arc<CachedFile>,
    /// Locked while a file is put into `file`.
    hold: Mutex<SegmentWritableState>,
    sync_progress: Mutex<SyncProgress>,
    /// Bytes of whole batches that readers may see.
    size: AtomicU64,
    write_buffer: WriteBuffer,
    /// The offset and time indexes, while the segment is active. Until it is sealed, only the log's writer holds this lock or
    /// the next during disk I/O, so a non-blocking append never waits for the disk.
    indexes: RwLock<Option<SegmentIndexes>>,
    /// `None` until a sealed segment's transaction index has been verified.
    aborted: RwLock<Option<AbortedIndex>>,
    /// The last stable offset when the segment began, once its producer snapshot was read.
    stable_at_base: Mutex<Option<Offset>>,
    /// Held while the indexes are rebuilt.
    rebuilding: Mutex<()>,
    /// Whether the segment's files are removed or about to be. Their names may then belong to another segment.
    gone: AtomicBool,
    /// Whether a write has found the file too short. That write left a hole, which the file's length does not show.
    has_hole: AtomicBool,
    /// The number of times that the segment's batches were rewritten. Indexes that were built before the last rewrite
    /// are stale.
    rewritten: AtomicU64,
    /// Its largest timestamp, cached on first use.
    newest: Mutex<Option<CachedMaxTimestamp>>,
    /// Set when compaction replaces the segment, so that remaining readers can still use its unlinked files.
    pinned: ArcSwapOption<PinnedSegmentResources>,
    sent: ZeroCopySendTruncationLock,
}

/// The open file and the indexes that a segment keeps after compaction has replaced it, so that reads in progress can
/// finish.
#[derive(Debug)]
struct PinnedSegmentResources {
    file: Arc<File>,
    indexes: SegmentIndexes,
}

/// How a segment's file has to be opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct SegmentWritableState {
    /// Whether the segment is active or has unsynced writes. Its file is then opened for writing.
    is_held: bool,
    /// How often a writer has stored the file. A file that a reader opened before may be read-only, or replaced by a
    /// truncation.
    version: u64,
}

impl Segment {
    /// Creates the file of a new, empty segment. A leftover of the same name is replaced.
    pub(crate) fn create(files: &Arc<LogFiles>, base: Offset, interval: u32) -> Result<Self, StorageError> {
        let path = files.path(FileKind::Log, base);
        let file = Arc::new(disk::create(&path)?);
        let mut segment = Self::existing(files, base, 0);
        segment.file.put(&file);
        segment.hold.get_mut().is_held = true;
        *segment.indexes.get_mut() = Some(SegmentIndexes::new(base, interval));
        segment.set_aborted(Vec::new());
        Ok(segment)
    }

    /// A segment whose file exists; nothing is opened yet.
    pub(crate) fn existing(files: &Arc<LogFiles>, base: Offset, size: u64) -> Self {
        Self {
            id: files.new_id(),
            base,
            files: Arc::clone(files),
            file: Arc::new(files.cache.entry()),
            hold: Mutex::default(),
            sync_progress: Mutex::new(SyncProgress::new(size)),
            size: AtomicU64::new(size),
            write_buffer: WriteBuffer::new(size),
            sent: ZeroCopySendTruncationLock::new(size),
            indexes: RwLock::new(None),
            aborted: RwLock::new(None),
            stable_at_base: Mutex::default(),
            rebuilding: Mutex::new(()),
            gone: AtomicBool::new(false),
            has_hole: AtomicBool::new(false),
            rewritten: AtomicU64::new(0),
            newest: Mutex::default(),
            pinned: ArcSwapOption::empty(),
        }
    }

    pub(crate) fn id(&self) -> SegmentId {
        self.id
    }

    pub(crate) fn base(&self) -> Offset {
        self.base
    }

    /// Bytes of whole batches, of which the file may still lack some. See [`Self::stored_size`].
    pub(crate) fn size(&self) -> u64 {
        self.size.load(Ordering::Acquire)
    }

    pub(crate) fn set_size(&self, size: u64) {
        // A sync must see the smaller size and the truncation together.
        let mut progress = (size < self.size()).then(|| self.sync_progress.lock());
        self.size.store(size, Ordering::Release);
        if let Some(progress) = &mut progress {
            progress.truncate(size);
            self.write_buffer.discard(size);
        }
    }

    /// Publishes the synced batches that a repair has added to a sealed segment.
    pub(crate) fn grow_sealed(&self, size: u64) {
        self.rewritten.fetch_add(1, Ordering::AcqRel);
        self.remove_summary();
        self.set_size(size);
        self.note_synced(self.sync_point());
    }

    pub(crate) fn path(&self, kind: FileKind) -> PathBuf {
        self.files.path(kind, self.base)
    }

    /// The `.log` file, if it is open. Not blocking.
    pub(crate) fn file_if_open(&self) -> Option<Arc<File>> {
        let Some(file) = self.file.get() else {
            return Some(Arc::clone(&self.pinned.load_full()?.file));
        };
        self.files.note_sealed_read(self.id);
        Some(file)
    }

    /// The `.log` file, opened if need be. Keep it for one operation only, so that the file cache can close it.
    pub(crate) fn file(&self) -> Result<Arc<File>, StorageError> {
        loop {
            if let Some(file) = self.file_if_open() {
                return Ok(file);
            }
            let before = *self.hold.lock();
            // Open it without the lock, so that a reader on a slow disk delays neither appends nor a deletion.
            let opened = self.files.open_segment(self.base, before.is_held);
            // The file that was opened, or not found, may belong to the segment that replaced this one.
            if let Some(pinned) = self.pinned.load_full() {
                return Ok(Arc::clone(&pinned.file));
            }
            let file = Arc::new(opened?);
            let hold = self.hold.lock();
            if self.has_given_up_names() {
                return Ok(file);
            }
            if *hold == before && self.file.get().is_none() {
                self.file.put(&file);
                if !hold.is_held {
                    self.files.keep_sealed(self.id, &self.file);
                }
                return Ok(file);
            }
        }
    }

    /// Pins a sealed segment's file and indexes before a replacement takes its file names. Existing readers continue
    /// undisturbed, and the file is freed when the last one finishes.
    pub(crate) fn pin(&self) -> Result<(), StorageError> {
        let aborted = self.all_aborted()?;
        self.set_aborted(aborted);
        self.pin_file()
    }

    /// Like [`Self::pin`], but a reader that needs the aborted transactions has to retry with the replacement.
    pub(crate) fn pin_file(&self) -> Result<(), StorageError> {
        let (file, indexes) = (self.file()?, self.load_indexes()?);
        self.pinned
            .store(Some(Arc::new(PinnedSegmentResources { file, indexes })));
        self.give_up_names();
        self.files.forget_sealed(self.id);
        Ok(())
    }

    /// Releases the file and indexes that were kept for readers in case the segment was replaced, because it was not
    /// replaced after all.
    pub(crate) fn unpin(&self) {
        self.gone.store(false, Ordering::Release);
        self.pinned.store(None);
    }

    fn has_given_up_names(&self) -> bool {
        self.gone.load(Ordering::Acquire)
    }

    /// Marks the segment as removed, so that readers no longer write its index files, whose names another segment may
    /// reuse.
    fn give_up_names(&self) {
        let _files = self.files.index_files.lock();
        if !self.gone.swap(true, Ordering::AcqRel) {
            self.remove_summary();
        }
    }

    /// The `.log` file, open for writing. It is opened that way until [`Self::release`]. Keep it for one operation only.
    pub(crate) fn hold_for_write(&self) -> Result<Arc<File>, StorageError> {
        let mut hold = self.hold.lock();
        if hold.is_held
            && let Some(file) = self.file.get()
        {
            return Ok(file);
        }
        let file = Arc::new(self.files.open_segment(self.base, true)?);
        if !self.has_given_up_names() {
            self.keep_for_write(&mut hold, &file);
        }
        Ok(file)
    }

    fn keep_for_write(&self, hold: &mut SegmentWritableState, file: &Arc<File>) {
        self.files.forget_sealed(self.id);
        self.file.put(file);
        hold.is_held = true;
        hold.version += 1;
    }

    /// Whether the segment is held for writing. Its file may be closed nevertheless.
    pub(crate) fn is_held(&self) -> bool {
        self.hold.lock().is_held
    }

    /// Ends the hold for writing once the segment is sealed and synced.
    pub(crate) fn release(&self) {
        let mut hold = self.hold.lock();
        if std::mem::take(&mut hold.is_held) {
            self.files.keep_sealed(self.id, &self.file);
        }
    }

    /// When the `.log` file was last written, ms since 1970: the age of batches without timestamps.
    pub(crate) fn modified_ms(&self) -> Result<i64, StorageError> {
        self.write_buffered()?;
        let path = self.path(FileKind::Log);
        let modified = std::fs::metadata(&path)
            .and_then(|metadata| metadata.modified())
            .map_err(StorageError::io("stat", &path))?;
        let since_1970 = modified.duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        Ok(i64::try_from(since_1970.as_millis()).unwrap_or(i64::MAX))
    }

    /// Converts a scan error to a storage error for this segment.
    pub(crate) fn scan_error(&self, error: ScanError, position: u64) -> StorageError {
        match error {
            ScanError::Io(source) => self.read_error(source),
            ScanError::Damage(damage) => self.corrupt(position, damage),
        }
    }

    /// Builds the error for corruption at a position in this segment.
    pub(crate) fn corrupt(&self, position: u64, damage: impl Into<CorruptionKind>) -> StorageError {
        StorageError::Corrupt {
            path: self.path(FileKind::Log),
            position,
            damage: damage.into(),
        }
    }

    /// Forgets open files of a segment that is about to be removed. From here on no reader writes its
    /// index files.
    pub(crate) fn close(&self) {
        if !self.has_given_up_names() {
            self.remove_compacted_layout();
        }
        self.close_file();
    }

    /// Like [`Self::close`], for a segment whose file stays and is listed again.
    pub(crate) fn close_file(&self) {
        self.write_buffer.discard(0);
        self.give_up_names();
        let mut hold = self.hold.lock();
        hold.is_held = false;
        self.file.close();
        self.files.forget_sealed(self.id);
    }
}
