//! Copies the records that a replica is about to truncate into a stray replica.

use std::fs::{self, File};
use std::io::IoSlice;
use std::ops::Range;
use std::path::{Path, PathBuf};

use protocol::{Offset, TopicPartition};

use super::LogManager;
use super::directory::PartitionOffsets;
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

impl LogManager {
    /// Copies the batches with records in `range` to a new stray replica beside the partition's log, and returns its
    /// directory. The copy is durable on return, and is never restored as a replica. The log is unchanged. Blocking.
    pub fn save_diverged(
        &self,
        partition: TopicPartition,
        range: Range<Offset>,
    ) -> Result<PathBuf, StorageError> {
        self.save_diverged_with(partition, range, Log::read)
    }

    /// Like [`Self::save_diverged`], with a function that also reads records which are not in the log.
    pub fn save_diverged_with(
        &self,
        partition: TopicPartition,
        range: Range<Offset>,
        read: impl Fn(&Log, ReadRequest) -> Result<ReadOutcome, StorageError>,
    ) -> Result<PathBuf, StorageError> {
        let hosted = self.replicas.read().hosted.get(&partition).cloned();
        let (Some(hosted), Some(name)) = (hosted, self.name_of(partition)) else {
            let path = self.first_dir().to_owned();
            return Err(StorageError::Closed { path });
        };
        let home = &self.directories[hosted.directory];
        // The next startup removes a directory with this suffix, so an incomplete copy is never listed.
        let incomplete = suffixed_dir(home.path(), &name, DirectorySuffix::New);
        let stray = suffixed_dir(home.path(), &name, DirectorySuffix::Stray);
        let offsets = PartitionOffsets {
            log_start: Some(range.start),
            ..PartitionOffsets::default()
        };
        disk::create_dir(&incomplete)?;
        let saved = copy_batches(|request| read(&hosted.log, request), range.clone(), &incomplete)
            .and_then(|()| {
                partition_metadata::store(&incomplete, partition.topic_id)
                    .map_err(StorageError::io("write", &incomplete))
            })
            .and_then(|()| {
                store_reason(
                    &incomplete,
                    &name,
                    StrayReason::Diverged,
                    offsets,
                    Some(range.end),
                )
            })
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

/// Writes the log's intact batches in `range` to synced segment files in `dir`.
fn copy_batches(
    read: impl Fn(ReadRequest) -> Result<ReadOutcome, StorageError>,
    range: Range<Offset>,
    dir: &Path,
) -> Result<(), StorageError> {
    let mut from = range.start;
    let mut segment: Option<(File, PathBuf, u64)> = None;
    while from < range.end {
        let read = read(ReadRequest {
            from,
            upper: range.end,
            max_bytes: CHUNK_BYTES,
            min_one_batch: true,
        });
        let read = match read {
            Err(StorageError::Damaged { end, .. }) if end > from => {
                from = end;
                continue;
            }
            read => read?,
        };
        let Some(first) = read.first else { break };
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
