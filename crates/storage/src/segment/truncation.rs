//! Truncates a segment's file without changing bytes that `sendfile` has handed to a socket.
//!
//! `sendfile` hands references to page cache pages to a socket, which keeps them until the peer has read them, even
//! after this process has exited. Truncation leaves the pages that it drops as they are. But it zeroes the rest of the
//! page (or large folio) that the cut falls into, and the next append overwrites it. If a socket may hold that page,
//! the part that stays is therefore copied to a new file, and the old file is never written again.
//!
//! Consumers are only sent committed records, so this takes an unclean election and a slow consumer.

use std::{
    fs::File,
    io::IoSlice,
    ops::Range,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use protocol::Offset;

use super::Segment;
use crate::error::StorageError;
use crate::format::{DAMAGED_EXTENSION, FileKind};
use crate::fs::paced_file::SYNC_STEP;
use crate::fs::{disk, durable_file::temp_path, read};
use crate::log::page_cache;

/// The byte position below which a segment's pages may have been passed to a socket with `sendfile`, behind a lock.
/// Such pages must not be truncated in place. Senders share the lock, and a [`PendingTruncation`] excludes them.
#[derive(Debug)]
pub(super) struct ZeroCopySendTruncationLock(RwLock<AtomicU64>);

impl ZeroCopySendTruncationLock {
    /// Starts with the whole existing file of `size` bytes counted as passed to a socket, because an earlier process
    /// may have sent any of it.
    pub(super) fn new(size: u64) -> Self {
        Self(RwLock::new(AtomicU64::new(size)))
    }
}

/// A prepared truncation. No part of the segment is sent by `sendfile` until it is applied or dropped.
#[derive(Debug)]
pub(crate) struct PendingTruncation<'a> {
    segment: &'a Segment,
    file: Arc<File>,
    len: u64,
    copy: Option<TruncatedSegmentTempFile>,
    _no_senders: RwLockWriteGuard<'a, AtomicU64>,
}

/// A temporary file with the leading bytes of a segment that remain after a truncation.
#[derive(Debug)]
pub(super) struct TruncatedSegmentTempFile {
    pub(super) file: Arc<File>,
    pub(super) path: PathBuf,
}

impl Drop for TruncatedSegmentTempFile {
    fn drop(&mut self) {
        // After the rename there is nothing to remove. After an error, the next start removes it.
        let _ = disk::remove(&self.path);
    }
}

impl Segment {
    /// Returns a guard that must be held while bytes below `end` are handed to a socket, or `None` if the segment is
    /// being truncated. Not blocking.
    pub(crate) fn begin_sending(&self, end: u64) -> Option<RwLockReadGuard<'_, AtomicU64>> {
        let sent = self.sent.0.try_read()?;
        sent.fetch_max(end, Ordering::Relaxed);
        Some(sent)
    }

    /// Prepares to truncate the segment file to `len` bytes. The preparation may fail for lack of disk space, and does
    /// not change the segment.
    pub(crate) fn prepare_truncation(&self, len: u64) -> Result<PendingTruncation<'_>, StorageError> {
        let file = self.hold_for_write()?;
        let sent = self.sent.0.write();
        let may_be_in_socket =
            0 < len && len < sent.load(Ordering::Relaxed) && !page_cache::try_evict(&file, len);
        let copy = may_be_in_socket
            .then(|| self.copy_prefix(&file, len))
            .transpose()?;
        Ok(PendingTruncation {
            segment: self,
            file,
            len,
            copy,
            _no_senders: sent,
        })
    }

    pub(super) fn copy_prefix(
        &self,
        from: &File,
        len: u64,
    ) -> Result<TruncatedSegmentTempFile, StorageError> {
        let path = temp_path(&self.path(FileKind::Log));
        let copy = TruncatedSegmentTempFile {
            file: Arc::new(disk::create(&path)?),
            path,
        };
        self.copy_bytes(from, 0..len, (&copy.file, &copy.path), 0)?;
        Ok(copy)
    }

    /// Copies `bytes` of the segment's file `from` to the position `at` of another file, and syncs them. Unreadable blocks
    /// become invalid bytes, and the segment's file is then [kept](Self::keep_file).
    pub(crate) fn copy_bytes(
        &self,
        from: &File,
        bytes: Range<u64>,
        (to, path): (&File, &Path),
        at: u64,
    ) -> Result<(), StorageError> {
        let mut buffer = vec![0; SYNC_STEP];
        for position in bytes.clone().step_by(SYNC_STEP) {
            let chunk = &mut buffer[..(bytes.end - position).min(SYNC_STEP as u64) as usize];
            if !read::with_filler(from, chunk, position).map_err(|error| self.read_error(error))? {
                self.keep_file()?;
            }
            disk::write_at(to, path, &mut [IoSlice::new(chunk)], at + position - bytes.start)?;
            // In steps, so that other logs' flushes do not queue behind a whole segment.
            disk::sync_data(to, path)?;
        }
        Ok(())
    }

    /// Durably copies invalid bytes that are about to be removed to `OFFSET.damaged`, unless an earlier attempt has.
    pub(crate) fn keep_damaged_bytes(&self, offset: Offset, bytes: Range<u64>) -> Result<(), StorageError> {
        let path = self
            .files
            .path(FileKind::Log, offset)
            .with_extension(DAMAGED_EXTENSION);
        if path.metadata().map_or(0, |kept| kept.len()) >= bytes.end - bytes.start {
            return Ok(());
        }
        self.copy_bytes(&*self.file()?, bytes, (&disk::create(&path)?, &path), 0)?;
        disk::sync_dir(&self.files.dir())
    }
}

impl PendingTruncation<'_> {
    /// Truncates the segment file. The truncation is durable once the file has been synced.
    pub(crate) fn apply(self) -> Result<(), StorageError> {
        let (segment, path) = (self.segment, self.segment.path(FileKind::Log));
        let Some(copy) = &self.copy else {
            return disk::set_len(&self.file, &path, self.len);
        };
        // A reader must not put the old file into the cache after the rename.
        let mut hold = segment.hold.lock();
        if !disk::rename(&copy.path, &path)? {
            return Err(StorageError::io("rename", &copy.path)(
                std::io::ErrorKind::NotFound.into(),
            ));
        }
        segment.keep_for_write(&mut hold, &copy.file);
        drop(hold);
        disk::sync_dir(&segment.files.dir())
    }
}
