//! Copies the records that a replica is about to truncate into a stray replica.

use std::fs::{self, File};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use protocol::{Offset, TopicPartition};

use super::LogManager;
use super::describe::space_of;
use super::directory::{DataDirectory, PartitionOffsets};
use super::names::{DirectorySuffix, suffixed_dir};
use super::strays::{StrayReason, store_reason};
use crate::error::StorageError;
use crate::format::{FileKind, partition_metadata};
use crate::fs::disk;
use crate::log::{Log, ReadOutcome, ReadRequest};

/// The bytes that are read and written at a time.
const CHUNK_BYTES: usize = 1 << 20;
/// The size at which the copy starts another segment file.
const SEGMENT_BYTES: u64 = 1 << 30;
/// How long the copy of [`LogManager::keep_truncated`] is kept.
const COPY_RETENTION: Duration = Duration::from_hours(7 * 24);
/// The most free space above the disk reserve that takes precedence over such a copy.
const MARGIN_BYTES_MAX: u64 = 2 << 30;

/// The free space above the disk reserve that a copy which expires must leave: 5 % of the disk, up to a limit.
fn margin(home: &DataDirectory) -> u64 {
    MARGIN_BYTES_MAX.min(home.health().total_bytes().unwrap_or(0) / 20)
}

impl LogManager {
    /// Copies the batches with records in `range` to a new stray replica beside the partition's log, and returns its
    /// directory. `read` is [`Log::read`], or also reads records that are not in the log. `reason` must be one whose strays
    /// are never restored. The copy is durable on return, and the log is unchanged. Fails if the copy would use the disk
    /// reserve. Blocking.
    pub fn save_records(
        &self,
        partition: TopicPartition,
        range: Range<Offset>,
        reason: StrayReason,
        read: impl Fn(&Log, ReadRequest) -> Result<ReadOutcome, StorageError>,
    ) -> Result<PathBuf, StorageError> {
        self.create_stray(partition, &range, reason, None, |log, home, dir| {
            copy_batches(|request| read(log, request), range.clone(), dir, home, 0)
        })
    }

    /// Like [`Self::save_records`], as a precaution before the log is truncated to `range.start`. The copy expires, and
    /// gives way when the disk is nearly full. Whole segments are linked, so the work does not grow with the range.
    pub fn keep_truncated(
        &self,
        partition: TopicPartition,
        range: Range<Offset>,
    ) -> Result<PathBuf, StorageError> {
        let now_ms = self.config.deletion_clock.cluster_ms();
        let expires_ms = now_ms.saturating_add(COPY_RETENTION.as_millis() as i64);
        self.create_stray(
            partition,
            &range,
            StrayReason::Diverged,
            Some(expires_ms),
            |log, home, dir| {
                let copy = |range| copy_batches(|request| log.read(request), range, dir, home, margin(home));
                let mut from = range.start;
                // The truncation removes these files without changing them.
                for (offsets, path) in log.sealed_segments_above(range.start) {
                    copy(from..offsets.start)?;
                    let is_linked = fs::hard_link(path, FileKind::Log.path(dir, offsets.start)).is_ok();
                    from = if is_linked { offsets.end } else { offsets.start };
                }
                copy(from..range.end)
            },
        )
    }

    /// Removes the copies of [`Self::keep_truncated`] that have expired at `now_ms`, or whose disk is nearly full.
    pub(super) fn remove_expired_copies(&self, now_ms: Option<i64>) {
        for copy in self.strays_where(|stray| stray.expires_ms.is_some()) {
            let Some(home) = self.online(copy.directory).map(|at| &self.directories[at]) else {
                continue;
            };
            let needs_space = home.health().spare_bytes() < margin(home);
            if now_ms < copy.expires_ms && !needs_space {
                continue;
            }
            match self.remove_stray(&copy.name) {
                Ok(_) => {
                    tracing::warn!(dir = %copy.path.display(), needs_space, "removed the copy of truncated records");
                }
                Err(error) => {
                    tracing::warn!(dir = %copy.path.display(), %error, "cannot remove the copy of truncated records");
                }
            }
        }
    }

    /// Creates a stray for the records in `range`, whose segments `fill` writes to the given directory.
    fn create_stray(
        &self,
        partition: TopicPartition,
        range: &Range<Offset>,
        reason: StrayReason,
        expires_ms: Option<i64>,
        fill: impl FnOnce(&Log, &DataDirectory, &Path) -> Result<(), StorageError>,
    ) -> Result<PathBuf, StorageError> {
        let hosted = self.replicas.read().hosted.get(&partition).cloned();
        let (hosted, name) = hosted
            .zip(self.name_of(partition))
            .ok_or_else(|| self.closed_error())?;
        let home = &self.directories[hosted.directory];
        // The next startup removes a directory with this suffix, so an incomplete copy is never listed.
        let incomplete = suffixed_dir(home.path(), &name, DirectorySuffix::New);
        let stray = suffixed_dir(home.path(), &name, DirectorySuffix::Stray);
        let offsets = PartitionOffsets {
            log_start: Some(range.start),
            ..PartitionOffsets::default()
        };
        disk::create_dir(&incomplete)?;
        let saved = fill(&hosted.log, home, &incomplete)
            .and_then(|()| {
                partition_metadata::store(&incomplete, partition.topic_id)
                    .map_err(StorageError::io("write", &incomplete))
            })
            .and_then(|()| store_reason(&incomplete, &name, reason, offsets, Some(range.end), expires_ms))
            .and_then(|()| disk::sync_dir(&incomplete))
            .and_then(|()| disk::rename_dir(&incomplete, &stray));
        if let Err(error) = saved {
            // If this fails too, the next startup removes the directory.
            let _ = fs::remove_dir_all(&incomplete);
            return Err(error);
        }
        self.record_stray(&stray, hosted.directory);
        disk::sync_dir(home.path())?;
        Ok(stray)
    }
}

/// Writes the log's intact batches in `range` to synced segment files in `dir`. Fails if that would
/// leave less than `margin` bytes above the disk reserve of `home`.
fn copy_batches(
    read: impl Fn(ReadRequest) -> Result<ReadOutcome, StorageError>,
    range: Range<Offset>,
    dir: &Path,
    home: &DataDirectory,
    margin: u64,
) -> Result<(), StorageError> {
    let mut from = range.start;
    let mut segment: Option<(File, PathBuf, u64)> = None;
    while from < range.end {
        let read = read(ReadRequest::new(from..range.end, CHUNK_BYTES));
        let read = match read {
            Err(StorageError::Damaged { end, .. }) if end > from => {
                from = end;
                continue;
            }
            read => read?,
        };
        let Some(first) = read.first else { break };
        // Other logs write to the disk meanwhile.
        if let Ok(found) = space_of(home) {
            home.health().found_space(found);
        }
        if home.health().spare_bytes() < margin + read.bytes.len() as u64 {
            let full = io::Error::new(io::ErrorKind::StorageFull, "the disk has too little free space");
            return Err(StorageError::io("copy the records to", dir)(full));
        }
        let (file, path, size) = match segment.take() {
            Some(open) => open,
            None => {
                let path = FileKind::Log.path(dir, first);
                (disk::create(&path)?, path, 0)
            }
        };
        disk::write_at(&file, &path, &mut [IoSlice::new(&read.bytes)], size)?;
        let size = size + read.bytes.len() as u64;
        if size >= SEGMENT_BYTES {
            disk::sync_data(&file, &path)?;
        } else {
            segment = Some((file, path, size));
        }
        from = read.next_offset;
    }
    segment.map_or(Ok(()), |(file, path, _)| disk::sync_data(&file, &path))
}
