//! I/O on journal files.

use std::{
    fs::File,
    io::{self, IoSlice},
    path::{Path, PathBuf},
};

use super::format::{BLOCK, GroupBuffer, GroupHeader, JournalFileId, JournalId};
use super::space::{JournalFileWithSize, MAX_FILE_BYTES};
use crate::error::StorageError;
use crate::format::TEMP_SUFFIX;
use crate::fs::{
    disk,
    read::{FileContents, read_verifiable},
};
use crate::os;

/// The size of the writes that fill a new file. A group commit may have to wait for one of them.
const FILL_STEP: usize = 128 << 10;
/// The same if groups will soon need the file. On a saturated disk, each write waits behind all others.
const URGENT_FILL_STEP: usize = 1 << 20;

/// A journal file that a listing has found.
#[derive(Clone, Debug)]
pub(crate) struct FoundFile {
    pub(crate) id: JournalFileId,
    pub(crate) path: PathBuf,
}

/// An open journal file.
#[derive(Debug)]
pub(super) struct JournalFile {
    file: File,
    path: PathBuf,
    id: JournalFileId,
}

impl JournalFile {
    /// Durably creates a file of `size` zero bytes. Overwriting blocks that were written before changes no metadata, so
    /// a later fdatasync needs no commit of the file system's own journal, and no free space. `pause` is called before
    /// each write, with the number of bytes that remain, and returns whether there was time to pause.
    pub(super) fn allocate(
        dir: &Path,
        JournalFileWithSize { id, size }: JournalFileWithSize,
        pause: impl Fn(u64) -> bool,
    ) -> Result<(), StorageError> {
        let path = dir.join(id.file_name());
        let new = Self::with_direct_io(disk::create(&path)?, path, id);
        // This only reduces fragmentation. The writes report a full disk.
        crate::fs::pending_writes::track(|| os::allocate(&new.file, size));
        let filled = new
            .fill(size, pause)
            .and_then(|()| disk::sync_data(&new.file, &new.path))
            .and_then(|()| disk::sync_dir(dir));
        if filled.is_err() {
            // If this fails too, the next startup removes the file.
            let _ = disk::remove(&new.path);
        }
        filled
    }

    fn fill(&self, size: u64, pause: impl Fn(u64) -> bool) -> Result<(), StorageError> {
        let (buffer, mut at) = (GroupBuffer::new(URGENT_FILL_STEP), 0);
        while at < size {
            let step = if pause(size - at) {
                FILL_STEP
            } else {
                URGENT_FILL_STEP
            };
            let len = step.min((size - at) as usize);
            self.write(IoSlice::new(&buffer.zeroes()[..len]), at)?;
            at += len as u64;
        }
        Ok(())
    }

    pub(super) fn open(dir: &Path, id: JournalFileId) -> Result<Self, StorageError> {
        let path = dir.join(id.file_name());
        Ok(Self::with_direct_io(disk::open_for_write(&path)?, path, id))
    }

    /// Bypasses the page cache if the file system allows it, because only recovery reads the journal.
    fn with_direct_io(file: File, path: PathBuf, id: JournalFileId) -> Self {
        os::set_direct_io(&file, true);
        Self { file, path, id }
    }

    pub(super) fn id(&self) -> JournalFileId {
        self.id
    }

    fn write(&self, blocks: IoSlice<'_>, position: u64) -> Result<(), StorageError> {
        match disk::write_at(&self.file, &self.path, &mut [blocks], position) {
            Err(StorageError::Io { source, .. }) if source.kind() == io::ErrorKind::InvalidInput => {
                // The device needs a larger alignment for direct I/O.
                os::set_direct_io(&self.file, false);
                disk::write_at(&self.file, &self.path, &mut [blocks], position)
            }
            written => written,
        }
    }

    /// Writes and syncs a finished group, and returns its size with the padding.
    pub(super) fn write_group(&self, group: &GroupBuffer, position: u64) -> Result<u64, StorageError> {
        let blocks = group.blocks();
        // A direct write waits for the device, so it is part of the sync's time.
        crate::fs::volume::measure_sync(&self.path, blocks.len() as u64, || {
            self.write(blocks, position)?;
            disk::sync_data(&self.file, &self.path)
        })?;
        Ok(blocks.len() as u64)
    }

    /// Durably records in the file's first block that no group below `replay_from` is needed. Until then, recovery would
    /// report the overwriting or removal of such a group as damage.
    pub(super) fn write_marker(&self, replay_from: u64) -> Result<(), StorageError> {
        let header = GroupHeader {
            sequence: 0,
            replay_from,
        };
        let mut marker = GroupBuffer::new(BLOCK);
        marker.finish(self.id, header);
        self.write_group(&marker, 0).map(drop)
    }
}

/// Reads a journal file. Bytes beyond the largest size that a journal file can have are ignored.
pub(crate) fn read(path: &Path) -> Result<FileContents, StorageError> {
    FileContents::read(&disk::open(path)?, path, MAX_FILE_BYTES).map_err(StorageError::io("read", path))
}

/// Durably records which files a journal has, so that recovery notices if one is missing.
pub(super) fn write_list(
    dir: &Path,
    journal: JournalId,
    files: &[JournalFileWithSize],
) -> Result<(), StorageError> {
    let lines: Vec<_> = files
        .iter()
        .map(|file| format!("{} {}\n", file.id.file_name(), file.size))
        .collect();
    disk::replace_durably(&dir.join(journal.list_file_name()), lines.concat().as_bytes())
}

/// Whether the journal's list names a file that is not in `files` or has another size. Without a list, nothing is known.
pub(super) fn lacks_listed_file(
    dir: &Path,
    journal: JournalId,
    files: &[FoundFile],
) -> Result<bool, StorageError> {
    let path = dir.join(journal.list_file_name());
    let list = read_verifiable(&path).map_err(StorageError::io("read", &path))?;
    let exists = |line: &str| {
        let (name, size) = line.split_once(' ')?;
        let id = JournalFileId::from_file_name(name)?;
        let found = files.iter().find(|file| file.id == id)?.path.metadata().ok()?;
        (size.parse() == Ok(found.len())).then_some(())
    };
    let list = list.unwrap_or_default();
    Ok(String::from_utf8_lossy(&list)
        .lines()
        .any(|line| exists(line).is_none()))
}

/// Durably removes a journal of the log directory `dir`. No log may have one of its tokens any more, except deleted ones.
pub(super) fn remove_all(dir: &Path, journal: JournalId) -> Result<(), StorageError> {
    super::unsynced_marker::remove(dir, journal)?;
    // Deleted logs were not synced, so their directories must not get their old names back.
    disk::sync_dir(dir)?;
    for file in list_in(dir)?.iter().filter(|file| file.id.journal() == journal) {
        disk::remove(&file.path)?;
    }
    super::location::remove(dir, journal)?;
    // A startup keeps files that have no list.
    disk::sync_dir(dir)?;
    let list = journal.list_file_name();
    for name in [
        format!("{list}{TEMP_SUFFIX}"),
        list,
        format!("{}{TEMP_SUFFIX}", journal.kept_file_name()),
        journal.kept_file_name(),
        format!("{}{TEMP_SUFFIX}", journal.location_file_name()),
        journal.sequence_file_name(),
    ] {
        disk::remove(&dir.join(name))?;
    }
    disk::sync_dir(dir)
}

/// The journals in `dir` that have a marker with this suffix.
pub(super) fn list_marked(dir: &Path, suffix: &str) -> Result<Vec<JournalId>, StorageError> {
    let names = disk::list(dir)?.into_iter().map(|entry| entry.file_name());
    Ok(names
        .filter_map(|name| JournalId::from_file_name(name.to_str()?, suffix))
        .collect())
}

/// The files of all journals in `folder`.
pub(super) fn list_in(folder: &Path) -> Result<Vec<FoundFile>, StorageError> {
    let files = disk::list(folder)?.into_iter().filter_map(|entry| {
        let id = JournalFileId::from_file_name(entry.file_name().to_str()?)?;
        Some(FoundFile {
            id,
            path: entry.path(),
        })
    });
    Ok(files.collect())
}
