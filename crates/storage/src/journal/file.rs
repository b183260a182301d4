//! I/O on journal files.

use std::{
    fs::File,
    io::{self, IoSlice, Read},
    path::{Path, PathBuf},
};

use rustix::fs::{FallocateFlags, OFlags, fallocate, fcntl_getfl, fcntl_setfl};

use super::format::{BLOCK, GroupBuffer, GroupHeader, JournalFileId};
use super::space::MAX_FILE_BYTES;
use crate::error::StorageError;
use crate::fs::disk;

/// The size of the writes that fill a new file. A group commit may have to wait for one of them.
const FILL_STEP: usize = 256 << 10;

/// An open journal file.
#[derive(Debug)]
pub(super) struct JournalFile {
    file: File,
    path: PathBuf,
    id: JournalFileId,
}

impl JournalFile {
    /// Durably creates a file of `size` zero bytes. Overwriting blocks that were written before changes no metadata, so
    /// a later fdatasync needs no commit of the file system's own journal, and no free space.
    pub(super) fn allocate(dir: &Path, size: u64) -> Result<JournalFileId, StorageError> {
        let id = JournalFileId::random();
        let path = dir.join(id.file_name());
        let new = Self::with_direct_io(disk::create(&path)?, path, id);
        // This only reduces fragmentation. The writes report a full disk.
        let _ = fallocate(&new.file, FallocateFlags::empty(), 0, size);
        let buffer = GroupBuffer::new(FILL_STEP);
        let filled = (0..size)
            .step_by(FILL_STEP)
            .try_for_each(|at| {
                let len = FILL_STEP.min((size - at) as usize);
                new.write(IoSlice::new(&buffer.zeroes()[..len]), at)
            })
            .and_then(|()| disk::sync_data(&new.file, &new.path))
            .and_then(|()| disk::sync_dir(dir));
        if filled.is_err() {
            // If this fails too, the next startup removes the file.
            let _ = disk::remove(&new.path);
        }
        filled.map(|()| id)
    }

    pub(super) fn open(dir: &Path, id: JournalFileId) -> Result<Self, StorageError> {
        let path = dir.join(id.file_name());
        Ok(Self::with_direct_io(disk::open_for_write(&path)?, path, id))
    }

    /// Bypasses the page cache if the file system allows it, because only recovery reads the journal.
    fn with_direct_io(file: File, path: PathBuf, id: JournalFileId) -> Self {
        let _ = fcntl_getfl(&file).and_then(|flags| fcntl_setfl(&file, flags | OFlags::DIRECT));
        Self { file, path, id }
    }

    pub(super) fn id(&self) -> JournalFileId {
        self.id
    }

    fn write(&self, blocks: IoSlice<'_>, position: u64) -> Result<(), StorageError> {
        match disk::write_at(&self.file, &self.path, &mut [blocks], position) {
            Err(StorageError::Io { source, .. }) if source.kind() == io::ErrorKind::InvalidInput => {
                // The device needs a larger alignment for direct I/O.
                let _ =
                    fcntl_getfl(&self.file).and_then(|flags| fcntl_setfl(&self.file, flags - OFlags::DIRECT));
                disk::write_at(&self.file, &self.path, &mut [blocks], position)
            }
            written => written,
        }
    }

    /// Writes and syncs a group, and returns its size with the padding.
    pub(super) fn write_group(
        &self,
        group: &mut GroupBuffer,
        header: GroupHeader,
        position: u64,
    ) -> Result<u64, StorageError> {
        let blocks = group.finish(self.id, header);
        self.write(blocks, position)?;
        disk::sync_data(&self.file, &self.path)?;
        Ok(blocks.len() as u64)
    }

    /// Durably records in the file's first block that no group below `replay_from` is needed. Until then, recovery would
    /// report the overwriting or removal of such a group as damage.
    pub(super) fn write_marker(&self, replay_from: u64) -> Result<(), StorageError> {
        let header = GroupHeader {
            sequence: 0,
            replay_from,
        };
        self.write_group(&mut GroupBuffer::new(BLOCK), header, 0)
            .map(drop)
    }
}

/// Reads a journal file. Bytes beyond the largest size that a journal file can have are ignored.
pub(crate) fn read(path: &Path) -> Result<Vec<u8>, StorageError> {
    let file = disk::open(path)?;
    let len = file.metadata().map_err(StorageError::io("stat", path))?.len();
    let mut bytes = Vec::with_capacity(len.min(MAX_FILE_BYTES) as usize);
    file.take(MAX_FILE_BYTES)
        .read_to_end(&mut bytes)
        .map_err(StorageError::io("read", path))?;
    Ok(bytes)
}

/// Durably removes the files of a journal whose groups are all below `replay_from` and no longer needed.
pub(super) fn remove_all(dir: &Path, files: &[JournalFileId], replay_from: u64) -> Result<(), StorageError> {
    // A crash may leave any subset of the files, so each gets a marker.
    for &id in files {
        JournalFile::open(dir, id)?.write_marker(replay_from)?;
    }
    for id in files {
        disk::remove(&dir.join(id.file_name()))?;
    }
    disk::sync_dir(dir)
}
