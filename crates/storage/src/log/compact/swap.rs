//! Replaces a group of segments with the segment that compaction wrote from them.
//!
//! ```text
//!   1  X.*.cleaned     written and synced
//!   2  X.*.swap        the `.compacted` file is written and the indexes are renamed, then
//!      X.log.swap      the batches: from here on, the new segment is what counts
//!   3                  the other old segments are removed
//!   4  X.*             the new indexes and `.compacted` file take the old ones' names, then
//!      X.log           the batches
//! ```
//! Each step is in the directory, durably, before the next begins. A crash before `X.log.swap` is there
//! leaves the old segments; from then on, [`complete`] finishes what was begun. Which segments are old
//! is known from the new one: it reaches exactly as far as they did, because the last batch of a
//! group is always kept.

use std::{
    collections::BTreeMap,
    ffi::OsString,
    fs::DirEntry,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use protocol::Offset;

use crate::error::StorageError;
use crate::format::{CLEANED_SUFFIX, COMPACTED_EXTENSION, FileKind, SWAP_SUFFIX};
use crate::fs::disk;
use crate::log::{Log, SegmentList};
use crate::segment::{Segment, summary_base};
use crate::verify::{ScanItem, SegmentExpectations, VerifyingScanner};

/// The index files of a segment.
pub(super) const INDEXES: [FileKind; 3] = [
    FileKind::OffsetIndex,
    FileKind::TimeIndex,
    FileKind::TransactionIndex,
];

/// The path of a segment file with a temporary suffix.
pub(super) fn suffixed(dir: &Path, kind: FileKind, base: Offset, suffix: &str) -> PathBuf {
    let mut path: OsString = kind.path(dir, base).into();
    path.push(suffix);
    path.into()
}

/// The path of a segment's `.compacted` file, with a suffix that may be empty.
fn layout_path(dir: &Path, base: Offset, suffix: &str) -> PathBuf {
    FileKind::Log
        .path(dir, base)
        .with_extension(format!("{COMPACTED_EXTENSION}{suffix}"))
}

/// Puts the new segment's `.compacted` file in place, and returns whether there was one.
fn swap_in_layout(dir: &Path, base: Offset) -> Result<bool, StorageError> {
    disk::rename(&layout_path(dir, base, SWAP_SUFFIX), &layout_path(dir, base, ""))
}

impl Log {
    /// Replaces the adjacent segments `old` with the segment in the synced `.cleaned` files. Returns
    /// `false` and changes nothing if any of them was deleted, or the log was truncated since `generation`. Appends and
    /// reads continue meanwhile.
    pub(super) fn swap_in(
        &self,
        old: &[Arc<Segment>],
        cleaned: &super::output::CleanedSegment,
        generation: u64,
    ) -> Result<bool, StorageError> {
        let _structure = self.structure.lock();
        self.check_usable(&self.writer.lock())?;
        let listed = |list: &SegmentList| {
            let at = list.iter().position(|segment| Arc::ptr_eq(segment, &old[0]))?;
            let same = |(a, b): (&Arc<Segment>, &Arc<Segment>)| Arc::ptr_eq(a, b);
            (list.len() > at + old.len() && list[at..].iter().zip(old).all(same)).then_some(at)
        };
        let segments = self.segments.load_full();
        let Some(at) = listed(&segments).filter(|_| self.rewrite_count() == generation) else {
            return Ok(false);
        };
        let end = segments[at + old.len()].base();
        let dir = self.files.dir();
        let base = old[0].base();
        // Do the steps whose failure is harmless first.
        let directory = disk::open(&dir)?;
        self.leave_journal_below(end)?;
        self.allow_gaps_below(end)?;
        // Producer state comes from the snapshots above. With an older checkpoint, recovery would drop them and replay
        // batches that no longer exist.
        if !self.own_checkpoint.covers(end) {
            let bounds = self.bounds();
            self.own_checkpoint.notify(&dir, bounds, bounds)?;
        }
        disk::replace_durably(&layout_path(&dir, base, SWAP_SUFFIX), &cleaned.layout)?;
        let renamed =
            |kind, from, to| disk::rename(&suffixed(&dir, kind, base, from), &suffixed(&dir, kind, base, to));
        // Only the transaction index may be missing, because few logs have one.
        let must_rename = |kind, from, to| -> Result<(), StorageError> {
            if renamed(kind, from, to)? || kind == FileKind::TransactionIndex {
                return Ok(());
            }
            let path = suffixed(&dir, kind, base, from);
            Err(StorageError::io("rename", &path)(io::ErrorKind::NotFound.into()))
        };
        let begin = || {
            old.iter().try_for_each(|segment| segment.pin())?;
            for kind in INDEXES {
                must_rename(kind, CLEANED_SUFFIX, SWAP_SUFFIX)?;
            }
            disk::sync_open_dir(&directory, &dir)?;
            must_rename(FileKind::Log, CLEANED_SUFFIX, SWAP_SUFFIX)
        };
        if let Err(error) = begin() {
            for segment in old {
                segment.unpin();
            }
            return Err(error);
        }

        let finish = || {
            disk::sync_open_dir(&directory, &dir)?;
            for segment in old[1..].iter().rev() {
                remove(&dir, segment.base())?;
            }
            for kind in INDEXES {
                must_rename(kind, SWAP_SUFFIX, "")?;
            }
            if !swap_in_layout(&dir, base)? {
                disk::remove(&layout_path(&dir, base, ""))?;
            }
            disk::sync_open_dir(&directory, &dir)?;
            must_rename(FileKind::Log, SWAP_SUFFIX, "")?;
            disk::sync_open_dir(&directory, &dir)
        };
        // After a partial swap, only recovery can make the files consistent.
        finish().map_err(|error: StorageError| self.fail(&error))?;

        let new = Arc::new(Segment::existing(&self.files, base, cleaned.size));
        new.summarize_compacted();
        let mut writer = self.writer.lock();
        let mut list = self.segments.load().as_ref().clone();
        let at = listed(&list).expect("only appends change the list while the structure lock is held");
        list.splice(at..at + old.len(), [new]);
        self.segments.store(Arc::new(list));
        writer
            .unsynced
            .retain(|segment| !old.iter().any(|gone| Arc::ptr_eq(gone, segment)));
        Ok(true)
    }

    /// Removes a compaction's output that was not swapped in.
    pub(super) fn remove_cleaned(&self, base: Offset) {
        let dir = self.files.dir();
        for kind in [FileKind::Log].into_iter().chain(INDEXES) {
            for suffix in [CLEANED_SUFFIX, SWAP_SUFFIX] {
                // Whatever stays behind is removed at the next start.
                let _ = disk::remove(&suffixed(&dir, kind, base, suffix));
            }
        }
        let _ = disk::remove(&layout_path(&dir, base, SWAP_SUFFIX));
    }
}

impl Log {
    /// Removes the output of an interrupted compaction. Call it only while the log is not being cleaned. A swap in
    /// progress is left to the next startup.
    pub(crate) fn remove_unfinished(&self) {
        let dir = self.files.dir();
        let Ok(entries) = disk::list(&dir) else {
            return;
        };
        for name in entries.iter().map(DirEntry::file_name) {
            let kind = name.to_str().and_then(|name| name.strip_suffix(CLEANED_SUFFIX));
            if kind.is_some_and(|name| FileKind::parse(name).is_some()) {
                // Whatever stays behind is removed at the next start.
                let _ = disk::remove(&dir.join(name));
            }
        }
    }
}

/// Removes a replaced segment; the `.log` goes last.
fn remove(dir: &Path, base: Offset) -> Result<(), StorageError> {
    disk::remove(&layout_path(dir, base, ""))?;
    for kind in INDEXES
        .into_iter()
        .chain([FileKind::ProducerSnapshot, FileKind::Log])
    {
        disk::remove(&kind.path(dir, base))?;
    }
    Ok(())
}

/// Completes swaps that a crash interrupted and removes unfinished output, then returns the directory's entries. It
/// runs before anything else reads the directory. If it crashes, the next call finishes the work.
pub(in crate::log) fn complete(dir: &Path) -> Result<Vec<DirEntry>, StorageError> {
    let entries = disk::list(dir)?;
    let names: Vec<OsString> = entries.iter().map(DirEntry::file_name).collect();
    let is_left_over = |name: &str| name.ends_with(CLEANED_SUFFIX) || name.ends_with(SWAP_SUFFIX);
    if !names.iter().filter_map(|name| name.to_str()).any(is_left_over) {
        return Ok(entries);
    }
    let mut swaps: BTreeMap<Offset, Vec<FileKind>> = BTreeMap::new();
    let mut logs = Vec::new();
    for name in names.iter().filter_map(|name| name.to_str()) {
        if let Some((base, FileKind::Log)) = FileKind::parse(name) {
            logs.push(base);
        } else if name
            .strip_suffix(CLEANED_SUFFIX)
            .is_some_and(|name| FileKind::parse(name).is_some())
        {
            disk::remove(&dir.join(name))?;
        } else if let Some((base, kind)) = name.strip_suffix(SWAP_SUFFIX).and_then(FileKind::parse) {
            swaps.entry(base).or_default().push(kind);
        } else if let Some(base) = name.strip_suffix(SWAP_SUFFIX).and_then(summary_base) {
            swaps.entry(base).or_default();
        }
    }
    for (base, kinds) in swaps {
        let swap = |kind| suffixed(dir, kind, base, SWAP_SUFFIX);
        if !kinds.contains(&FileKind::Log) {
            for kind in kinds {
                disk::remove(&swap(kind))?;
            }
            disk::remove(&layout_path(dir, base, SWAP_SUFFIX))?;
            continue;
        }
        let end = end_of(&swap(FileKind::Log), base)?;
        for &old in logs.iter().filter(|&&old| old > base && old < end) {
            remove(dir, old)?;
        }
        for kind in kinds.into_iter().filter(|&kind| kind != FileKind::Log) {
            disk::rename(&swap(kind), &kind.path(dir, base))?;
        }
        swap_in_layout(dir, base)?;
        disk::sync_dir(dir)?;
        disk::rename(&swap(FileKind::Log), &FileKind::Log.path(dir, base))?;
        disk::sync_dir(dir)?;
        tracing::info!(dir = %dir.display(), %base, %end, "completing an interrupted compaction");
    }
    disk::list(dir)
}

/// The offset after the last batch of a file of batches.
fn end_of(path: &Path, base: Offset) -> Result<Offset, StorageError> {
    let file = disk::open(path)?;
    let size = file.metadata().map_err(StorageError::io("stat", path))?.len();
    let mut scanner = VerifyingScanner::new(&file, size, SegmentExpectations::ordered(base));
    let mut end = base;
    while let Some(item) = scanner.next_item().map_err(StorageError::io("read", path))? {
        match item {
            ScanItem::Batch(header, _) => end = header.next_offset(),
            ScanItem::Damage(damage) => {
                let (path, position) = (path.to_owned(), damage.bytes.start);
                return Err(StorageError::Corrupt {
                    path,
                    position,
                    damage: damage.cause,
                });
            }
        }
    }
    Ok(end)
}
