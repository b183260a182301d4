//! Advancing the log start offset, for retention, DeleteRecords and purging.
//!
//! Appends do not wait for this module's disk I/O. The work has three steps:
//!
//! 1. Under the writer lock, in memory, [`Log::lift_start`] sets the new start and drops the epochs and segments below
//!    it, which are no longer synced. Appends, flushes and readers see this as one step.
//! 2. Under the structure lock only, the files are renamed. Unlisted segments get no new lookups, and a reader with an
//!    older list retries if the files are gone.
//! 3. Without a lock, [`Log::remove_deleted`] unlinks them later. That is slow for large files, and the thread that
//!    advances the start may be the one that appends.
//!
//! Only the start offset is synced, before any file is renamed (see
//! [`LogOffsetsCheckpoint`](super::checkpoint_override::LogOffsetsCheckpoint)). The oldest segments go first, so a crash leaves all or the
//! newest of the deleted segments. They reappear below the checkpointed start or, if it was not yet written, as records
//! that are deleted again. A segment's `.log` is removed before its other files, because without its transaction index,
//! aborted records would reappear as committed.

use std::{
    collections::VecDeque,
    ffi::OsString,
    ops::Range,
    path::Path,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use parking_lot::{Mutex, MutexGuard};
use protocol::{Offset, batch::TimestampType};

use super::{Log, LogWriterState, SegmentList};
use crate::error::StorageError;
use crate::format::{DELETED_SUFFIX, FileKind};
use crate::fs::disk;
use crate::gradual_removal;
use crate::log_config::LogConfig;
use crate::scan::{BatchScanner, ScanError};
use crate::segment::Segment;

/// The segments that are deleted, but whose files still exist.
#[derive(Debug, Default)]
pub(super) struct DeletedSegments {
    /// The segments whose files have not been renamed yet. Changed under the structure lock.
    pub(super) unlisted: Mutex<VecDeque<Arc<Segment>>>,
    renamed: Mutex<Vec<PendingFileDeletion>>,
}

impl DeletedSegments {
    pub(super) fn is_empty(&self) -> bool {
        let unlisted = self.unlisted.lock();
        unlisted.is_empty() && self.renamed.lock().is_empty()
    }
}

/// A renamed file that waits for its removal.
#[derive(Debug)]
struct PendingFileDeletion {
    /// The file's name in the log's directory, which may be renamed meanwhile.
    name: OsString,
    since: Instant,
    /// The segment, whose remaining holders may still be reading the file.
    segment: Weak<Segment>,
}

impl PendingFileDeletion {
    /// Removes the file; returns whether it is gone.
    fn remove_from(&self, dir: &Path) -> bool {
        let path = dir.join(&self.name);
        let removed = match self.segment.strong_count() {
            0 => gradual_removal::remove(dir, &path),
            _ => disk::remove(&path),
        };
        if let Err(error) = &removed {
            tracing::warn!(path = %path.display(), %error, "the files of a deleted segment could not be removed from disk");
        }
        removed.is_ok()
    }
}

impl Log {
    /// Moves the log's start to `offset`, at most the log's end, and deletes the segments that lie
    /// wholly below it. Their files are renamed `.deleted`, and wait for [`Log::remove_deleted`].
    pub fn advance_log_start(&self, offset: Offset) -> Result<(), StorageError> {
        let structure = self.structure.lock();
        self.sync_below(offset)?;
        let gone = {
            let mut writer = self.writer.lock();
            self.check_usable(&writer)?;
            if offset > self.log_end_offset() {
                return Err(self.out_of_range(offset));
            }
            self.lift_start(&mut writer, offset)?
        };
        self.discard(&structure, gone)
    }

    /// Whether the log start offset would survive a crash. On a full disk, a deletion goes ahead without that.
    pub fn is_log_start_stored(&self) -> bool {
        !self.own_checkpoint.lacks_start(self.log_start_offset())
    }

    /// Deletes the oldest segments that exceed `retention.ms` or `retention.bytes`, and returns how many. A segment
    /// that extends beyond `upper` (the high watermark) is kept. Does nothing unless `cleanup.policy` contains
    /// `delete`, and skips time-based retention if `now_ms` is unknown. If the log start offset has reached the log end
    /// offset, the active segment is deleted regardless of the limits.
    pub fn delete_expired(&self, now_ms: Option<i64>, upper: Offset) -> Result<usize, StorageError> {
        self.check_open()?;
        let config = self.retention_config();
        if !config.delete {
            return Ok(0);
        }
        // This search takes the structure lock if it meets damage.
        let (size, size_limit) = (self.size_bytes(), self.size_limit(&config, now_ms)?);
        let structure = self.structure.lock();
        self.check_usable(&self.writer.lock())?;
        // Appends continue while index files are read, because they only add to the end of the list.
        let (segments, active_size, expired_by_time) = self.locating_damage(&structure, || {
            let segments = self.segments.load_full();
            let active_size = segments.last().map_or(0, |active| active.size());
            let expired = self.count_expired(&segments, config.retention_ms(now_ms), now_ms, upper)?;
            Ok((segments, active_size, expired))
        })?;
        let surplus = size_limit.map_or(0, |limit| self.size_bytes().min(size).saturating_sub(limit));
        let mut expired =
            expired_by_time.max(count_surplus(&segments, surplus, self.log_end_offset(), upper));
        // A segment may have been rolled after the log start offset had reached its end.
        let deleted_below = self.log_start_offset().min(upper);
        expired = expired.max(segments[1..].partition_point(|next| next.base() <= deleted_below));
        if active_size > 0 && self.log_start_offset().min(upper) == self.log_end_offset() {
            expired = segments.len();
        }
        if expired > 0 {
            let kept = segments.get(expired).map(|segment| segment.base());
            self.sync_below(kept.unwrap_or_else(|| self.log_end_offset()))?;
        }
        let mut writer = self.writer.lock();
        self.check_usable(&writer)?;
        writer.now_ms = now_ms.map_or(writer.now_ms, |now_ms| writer.now_ms.max(now_ms));
        if expired == segments.len() && segments[expired - 1].size() != active_size {
            // Records that were appended meanwhile have not expired.
            expired -= 1;
        }
        if expired == 0 {
            return Ok(0);
        }
        if expired == self.segment_count() {
            self.roll_locked(&mut writer)?;
        }
        let start = self.segments.load()[expired].base();
        let gone = self.lift_start(&mut writer, start)?;
        drop((writer, segments));
        let count = gone.len();
        self.discard(&structure, gone)?;
        Ok(count)
    }

    /// Advances the log start offset to `offset`, even inside a segment, if retention has expired all records below it.
    /// `offset` must not exceed the high watermark.
    pub(crate) fn delete_if_expired(&self, now_ms: Option<i64>, offset: Offset) -> Result<(), StorageError> {
        if offset > self.log_start_offset() && self.expired_below(now_ms, offset)? == offset {
            self.advance_log_start(offset)?;
        }
        Ok(())
    }

    /// Moves the log's start as far as retention allows, even inside a segment, but not beyond `upper`.
    pub(crate) fn delete_expired_records(
        &self,
        now_ms: Option<i64>,
        upper: Offset,
    ) -> Result<(), StorageError> {
        let offset = self.expired_below(now_ms, upper)?;
        if offset > self.log_start_offset() {
            self.advance_log_start(offset)?;
        }
        Ok(())
    }

    /// The offset below which retention has expired all records, if it would delete a segment with records from `kept_from`
    /// on. The offset may be inside a segment, because other replicas have rolled elsewhere.
    pub(crate) fn expired_end(
        &self,
        now_ms: Option<i64>,
        kept_from: Offset,
        upper: Offset,
    ) -> Result<Option<Offset>, StorageError> {
        let config = self.retention_config();
        if !config.delete {
            return Ok(None);
        }
        let (segments, log_end) = (self.segments.load_full(), self.log_end_offset());
        let limit = self.size_limit(&config, now_ms)?;
        let surplus = limit.map_or(0, |limit| self.size_bytes().saturating_sub(limit));
        let expired = self
            .count_expired(&segments, config.retention_ms(now_ms), now_ms, upper)?
            .max(count_surplus(&segments, surplus, log_end, upper));
        let end = segments.get(expired).map_or(log_end, |kept| kept.base());
        if end <= kept_from {
            return Ok(None);
        }
        // The search fails at a damaged range, whose segment expires nevertheless.
        Ok(Some(
            self.expired_below(now_ms, upper)
                .map_or(end, |exact| exact.max(end)),
        ))
    }

    /// The settings, without a previous delivery delay under which none of the log's records was appended. The caller must not
    /// hold the structure lock.
    pub(super) fn retention_config(&self) -> Arc<LogConfig> {
        let mut config = self.config.load_full();
        if config.previous_delay.delay_ms > 0
            && let Ok(Some(oldest)) = self.offset_for_timestamp(0)
            && oldest.timestamp > config.previous_delay.until_ms
        {
            Arc::make_mut(&mut config).previous_delay.delay_ms = 0;
        }
        config
    }

    /// The size down to which the log may be deleted: `retention.bytes`, plus the records that are not deliverable yet.
    fn size_limit(&self, config: &LogConfig, now_ms: Option<i64>) -> Result<Option<u64>, StorageError> {
        let delay_ms = config.after_delay_ms(Duration::ZERO, now_ms);
        if delay_ms == 0 {
            return Ok(config.retention_bytes);
        }
        let Some((limit, now_ms)) = config.retention_bytes.zip(now_ms) else {
            return Ok(None);
        };
        let cutoff_ms = now_ms.saturating_sub(delay_ms);
        let delayed = match self.offset_for_timestamp(cutoff_ms.max(0)) {
            Ok(Some(first)) => bytes_from(&self.segments.load_full(), first.offset)?,
            Ok(None) => 0,
            // The damaged records may still wait. `retention.ms` removes them in the end.
            Err(StorageError::Damaged { .. }) => return Ok(None),
            Err(error) => return Err(error),
        };
        Ok(Some(limit.saturating_add(delayed)))
    }

    /// The highest offset, at most `upper`, below which retention has expired all records.
    fn expired_below(&self, now_ms: Option<i64>, upper: Offset) -> Result<Offset, StorageError> {
        let config = self.retention_config();
        let mut expired = self.log_start_offset().min(upper);
        if !config.delete {
            return Ok(expired);
        }
        let segments = self.segments.load_full();
        if let Some((retention_ms, now_ms)) = config.retention_ms(now_ms).zip(now_ms) {
            let cutoff_ms = now_ms.saturating_sub(retention_ms).max(0);
            let first_kept = self.offset_for_timestamp(cutoff_ms)?;
            let mut end = first_kept.map_or(upper, |found| found.offset.min(upper));
            for segment in segments.iter() {
                // The search skips records without a timestamp. Unless their whole segment has expired, its file's time counts.
                if segment.base() < end
                    && segment.newest()?.is_none_or(|(newest, _)| newest >= cutoff_ms)
                    && segment.modified_ms()? >= cutoff_ms
                {
                    end = first_batch_of_unknown_age(segment, expired..end)?.unwrap_or(end);
                }
            }
            expired = expired.max(end);
        }
        if let Some(limit) = self.size_limit(&config, now_ms)? {
            // Binary search for the last offset from which the log still has `limit` bytes.
            let mut most = upper;
            while expired < most {
                let middle = Offset(most.0 - (most.0 - expired.0) / 2);
                if bytes_from(&segments, middle)? >= limit {
                    expired = middle;
                } else {
                    most = Offset(middle.0 - 1);
                }
            }
        }
        Ok(expired)
    }

    /// Removes the files of segments that were deleted at least `file.delete.delay.ms` ago, or all of them if the disk
    /// is full, and returns the number of files. A [`LogManager`](crate::LogManager) calls this for its logs. The owner
    /// of any other log must call it itself.
    pub fn remove_deleted(&self) -> usize {
        self.remove_deleted_after(match self.full_disk() {
            Some(_) => Duration::ZERO,
            None => self.config.load().file_delete_delay,
        })
    }

    /// Like [`Log::remove_deleted`], for the segments that were deleted at least `delay` ago.
    pub fn remove_deleted_after(&self, delay: Duration) -> usize {
        let some_left = !self.deleted.unlisted.lock().is_empty() && self.check_open().is_ok();
        if some_left && let Err(error) = self.discard(&self.structure.lock(), Vec::new()) {
            tracing::warn!(log = %self.files.dir().display(), %error, "cannot rename the files of deleted segments for removal; \
             will retry");
        }
        // Take the files out of the list, so that other deletions do not wait for the unlinks.
        let due: Vec<_> = self
            .deleted
            .renamed
            .lock()
            .extract_if(.., |file| file.since.elapsed() >= delay)
            .collect();
        if due.is_empty() {
            return 0;
        }
        let stay = loop {
            let dir = self.files.dir();
            let stay: Vec<bool> = due.iter().map(|file| !file.remove_from(&dir)).collect();
            // A directory that got another name meanwhile has taken its files along.
            let _no_renaming = self.structure.lock();
            if self.files.dir() == dir {
                break stay;
            }
        };
        let removed = stay.iter().filter(|&&stays| !stays).count();
        let stay = due.into_iter().zip(stay).filter(|(_, stays)| *stays);
        self.deleted.renamed.lock().extend(stay.map(|(file, _)| file));
        // The disk may have been too full for the log start offset until now.
        if self.own_checkpoint.lacks_start(self.log_start_offset())
            && self.check_open().is_ok()
            && let Err(error) = self.checkpoint_log_start()
        {
            tracing::warn!(log = %self.files.dir().display(), %error, "cannot persist the log start offset");
        }
        self.note_pending_work();
        removed
    }

    /// How many of the oldest segments are older than `retention_ms`.
    fn count_expired(
        &self,
        segments: &SegmentList,
        retention_ms: Option<i64>,
        now_ms: Option<i64>,
        upper: Offset,
    ) -> Result<usize, StorageError> {
        let Some((retention_ms, now_ms)) = retention_ms.zip(now_ms) else {
            return Ok(0);
        };
        let (mut expired, mut follows_damage) = (0, false);
        for (i, segment) in segments.iter().enumerate() {
            let end = segments
                .get(i + 1)
                .map_or_else(|| self.log_end_offset(), |next| next.base());
            if segment.base() == end || end > upper {
                break;
            }
            // A power loss can bring back a deleted segment without its other files or the next segment.
            if end <= self.log_start_offset() {
                expired = i + 1;
                continue;
            }
            // The timestamps of a damaged range are unknown, but it was written before the next segment's file.
            if self.files.damage.first_in(segment.base()..end).is_some() {
                let known = segment.newest().ok().flatten();
                if known.is_some_and(|(newest, _)| now_ms.saturating_sub(newest) <= retention_ms) {
                    break;
                }
                follows_damage = true;
                continue;
            }
            let newest = match segment.newest()? {
                Some((timestamp, _)) if follows_damage => timestamp.max(segment.modified_ms()?),
                Some((timestamp, _)) => timestamp,
                None => segment.modified_ms()?,
            };
            if now_ms.saturating_sub(newest) <= retention_ms {
                break;
            }
            (expired, follows_damage) = (i + 1, false);
        }
        Ok(expired)
    }

    /// Advances the log start offset to `offset` if that is higher, and removes the segments entirely below it from the
    /// segment list. The caller must pass them to [`Self::discard`]. Changes only in-memory state. The caller holds the
    /// writer and structure locks.
    fn lift_start(&self, writer: &mut LogWriterState, offset: Offset) -> Result<SegmentList, StorageError> {
        // A segment may have been rolled after the start had reached its end, as on followers.
        if offset < self.log_start_offset() {
            return Ok(Vec::new());
        }
        let segments = self.segments.load_full();
        let gone = segments
            .windows(2)
            .take_while(|pair| pair[1].base() <= offset)
            .count();
        self.offsets.advance_start(offset);
        self.check_offsets()?;
        writer.epochs_dirty |= self
            .epochs
            .write()
            .follow_log_start(offset, self.log_end_offset());
        let (gone, kept) = segments.split_at(gone);
        if !gone.is_empty() {
            self.segments.store(Arc::new(SegmentList::from(kept)));
            writer.unsynced.retain(|segment| segment.base() >= kept[0].base());
        }
        Ok(gone.to_vec())
    }

    /// Queues the files of segments that were removed from the segment list, oldest first, for [`Log::remove_deleted`].
    /// After an error, the next call handles the rest.
    fn discard(&self, _structure: &MutexGuard<'_, ()>, gone: SegmentList) -> Result<(), StorageError> {
        let mut unlisted = self.deleted.unlisted.lock();
        unlisted.extend(gone);
        if !unlisted.is_empty() {
            self.note_pending_work();
        }
        if unlisted.is_empty() && !self.own_checkpoint.lacks_start(self.log_start_offset()) {
            return Ok(());
        }
        let (dir, first) = (self.files.dir(), self.segments.load()[0].base());
        if self.recovery_point() <= first || self.writer.lock().unsynced_snapshots.contains(&first) {
            // No flush has reached this offset, so the producer state from here on is not on disk yet.
            disk::sync_if_present(&self.files.path(FileKind::ProducerSnapshot, first))?;
            disk::sync_dir(&dir)?;
        }
        if !self.own_checkpoint.covers(first) || self.own_checkpoint.lacks_start(self.log_start_offset()) {
            let bounds = self.bounds();
            match self.own_checkpoint.notify(&dir, bounds, bounds) {
                Err(error) if error.is_exhaustion() => {
                    // Continue, because deleting is what frees space on a full disk.
                    tracing::warn!(log = %dir.display(), %error, "cannot persist the log start offset; deleting segments anyway");
                }
                told => told?,
            }
        }
        while let Some(segment) = unlisted.front() {
            self.delete_files(segment)?;
            disk::remove(&segment.path(FileKind::ProducerSnapshot))?;
            unlisted.pop_front();
        }
        Ok(())
    }

    fn delete_files(&self, segment: &Arc<Segment>) -> Result<(), StorageError> {
        segment.close();
        for kind in FileKind::OF_SEGMENT {
            let path = segment.path(kind);
            let mut name = path.file_name().unwrap_or_default().to_owned();
            name.push(DELETED_SUFFIX);
            if disk::rename(&path, &path.with_file_name(&name))? {
                self.deleted.renamed.lock().push(PendingFileDeletion {
                    name,
                    since: Instant::now(),
                    segment: Arc::downgrade(segment),
                });
            }
        }
        Ok(())
    }
}

/// The number of oldest segments that fit into `surplus` bytes. The active segment is included only if nothing is to be
/// retained.
fn count_surplus(segments: &SegmentList, mut surplus: u64, log_end: Offset, upper: Offset) -> usize {
    let mut count = 0;
    for (i, segment) in segments.iter().enumerate() {
        let end = segments.get(i + 1).map_or(log_end, |next| next.base());
        let size = segment.size();
        if segment.base() == end || size.max(1) > surplus || end > upper {
            break;
        }
        surplus -= size;
        count += 1;
    }
    count
}

/// Where the first batch of `segment` within `offsets` begins that may hide a new record without a timestamp.
fn first_batch_of_unknown_age(
    segment: &Segment,
    offsets: Range<Offset>,
) -> Result<Option<Offset>, StorageError> {
    let (file, size) = (segment.file()?, segment.stored_size()?);
    let mut next = offsets.start.max(segment.base());
    let indexed = segment.scanner_at(&file, next)?.position();
    let mut scanner = BatchScanner::new(&file, indexed.min(size), size);
    while next < offsets.end {
        let header = match scanner.next_header() {
            Ok(Some((header, _))) if header.last_offset() < next => continue,
            Ok(Some((header, _))) => header,
            Ok(None) => break,
            Err(ScanError::Damage(_)) => return Ok(Some(next)),
            Err(error) => return Err(segment.scan_error(error, scanner.position())),
        };
        let first_timestamp = match header.timestamp_type() {
            TimestampType::CreateTime => header.base_timestamp.min(header.max_timestamp),
            TimestampType::LogAppendTime => header.max_timestamp,
        };
        // A batch that extends beyond the offsets has a new record, and its header does not describe the others.
        if (first_timestamp < 0 && header.record_count > 0) || header.next_offset() > offsets.end {
            return Ok(Some(header.base_offset.min(offsets.end)));
        }
        next = header.next_offset();
    }
    Ok(None)
}

/// The size of the batches that begin at or after `offset`.
fn bytes_from(segments: &SegmentList, offset: Offset) -> Result<u64, StorageError> {
    let at = segments
        .partition_point(|segment| segment.base() <= offset)
        .saturating_sub(1);
    let holder = &segments[at];
    let later: u64 = segments[at + 1..].iter().map(|segment| segment.size()).sum();
    let (file, size) = (holder.file()?, holder.stored_size()?);
    let indexed = holder.scanner_at(&file, offset)?.position();
    let mut scanner = BatchScanner::new(&file, indexed.min(size), size);
    loop {
        match scanner.next_header() {
            Ok(Some((header, position))) if header.base_offset >= offset => {
                return Ok(later + size - position);
            }
            Ok(Some(_)) => {}
            Ok(None) => return Ok(later),
            Err(error) => return Err(holder.scan_error(error, scanner.position())),
        }
    }
}
