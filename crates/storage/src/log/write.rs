//! Stores validated batches at the end of the active segment, in its write buffer or in its file.

use std::io::IoSlice;
use std::sync::{Arc, atomic::Ordering};

use super::append::{AppendError, AppendInfo, AppendMode, PendingBatch};
use super::{Log, LogWriterState};
use crate::error::StorageError;
use crate::format::FileKind;
use crate::fs::disk;
use crate::segment::{FileWrite, Segment};

/// A log that acknowledges from the page cache is flushed after this many bytes, if its directory's bound has not caused that
/// sooner. One large sync would delay the others, and only flushed pages can be evicted.
const WRITE_BEHIND_BYTES: u64 = 16 << 20;

impl Log {
    /// Writes the active segment's buffered bytes to its file, and returns whether that succeeded. Otherwise the next
    /// flush or checkpoint tries again, and fails the log if it cannot write them either.
    pub(crate) fn write_buffered(&self) -> bool {
        !self.has_failed()
            && self
                .active()
                .write_buffered()
                .inspect_err(|error| self.note_error(error))
                .is_ok()
    }

    /// Starts to write the active segment to the disk. If several logs do that before any of them is flushed, their syncs
    /// share one commit of the file system's journal. The flush reports any error.
    pub(crate) fn start_writeback(&self) {
        if self.write_buffered()
            && let Ok(file) = self.active().file()
        {
            crate::fs::pending_writes::track(|| crate::os::start_writeback(&file));
        }
    }

    /// The number of appended bytes that are not in the segment's file yet. Not blocking.
    pub(crate) fn unwritten_bytes(&self) -> usize {
        self.segments.active().unwritten_bytes()
    }

    /// Writes the batches to the file, after the buffered bytes.
    fn write_through(
        &self,
        writer: &mut LogWriterState,
        active: &Arc<Segment>,
        mut slices: Vec<IoSlice<'_>>,
        len: u64,
    ) -> Result<(), StorageError> {
        let file = self.open_for_write(active)?;
        let position = active.stored_size().inspect_err(|error| self.note_error(error))?;
        active.check_length(&file, position);
        self.reserve(writer, &file, position + len);
        let path = active.path(FileKind::Log);
        if let Err(error) = disk::write_at(&file, &path, &mut slices, position) {
            // Readers and recovery must not see the partial write.
            disk::set_len(&file, &path, position).map_err(|error| self.fail(&error))?;
            writer.reserved = position;
            self.note_error(&error);
            return Err(error);
        }
        Ok(())
    }

    /// Atomically adds validated batches to the end of the log and makes them visible.
    pub(super) fn write(
        &self,
        writer: &mut LogWriterState,
        bytes: &[u8],
        batches: &[PendingBatch],
        mode: AppendMode,
    ) -> Result<AppendInfo, AppendError> {
        let mut write = || self.write_batches(writer, bytes, batches, mode);
        match mode {
            // Any of its steps can wait for a stalled disk, including a roll and a preallocation.
            AppendMode::Blocking => crate::fs::pending_writes::track(write),
            AppendMode::NonBlocking => write(),
        }
    }

    fn write_batches(
        &self,
        writer: &mut LogWriterState,
        bytes: &[u8],
        batches: &[PendingBatch],
        mode: AppendMode,
    ) -> Result<AppendInfo, AppendError> {
        let (first, last) = (&batches[0], &batches[batches.len() - 1]);
        let len = (last.range.end - first.range.start) as u64;
        let (mut active, config) = (self.active(), self.config.load());
        if self.must_roll_before(
            writer,
            (&active, &config),
            len,
            batches.iter().map(|batch| &batch.header),
        )? {
            mode.check_may_block()?;
            self.roll_locked(writer)?;
            active = self.active();
        }

        let (active, position) = (&active, active.size());
        let slices = || batches.iter().flat_map(|batch| batch.slices(bytes));
        let flush_messages = config.flush_messages;
        // The coordinator never writes an acknowledged marker again, so its loss would leave the transaction open.
        let has_marker = batches.iter().any(|batch| batch.marker.is_some());
        let awaits_sync = flush_messages <= 1 || has_marker || self.durable_offset() < writer.marker_end;
        let is_staged = !awaits_sync && mode == AppendMode::NonBlocking;
        let budget = if is_staged {
            self.budget_to_stage(&config, len as usize)
        } else {
            self.budget_to_buffer(&config, len)
        };
        let buffer =
            |write| budget.is_some_and(|budget| active.buffer(budget, (len as usize, slices()), write));
        // A full disk must reject a record before it is acknowledged.
        let is_reserved = writer.is_preallocated && position + len <= writer.reserved;
        if !(is_reserved && buffer(FileWrite::Deferred)) {
            mode.check_may_block()?;
            self.write_through(writer, active, slices().map(IoSlice::new).collect(), len)?;
            buffer(FileWrite::Done);
        }

        let mut at = position;
        let mut records = 0;
        for PendingBatch { header, marker, .. } in batches {
            active.add_to_indexes(header, at);
            at += header.size as u64;
            records += u64::from(header.last_offset_delta.unsigned_abs()) + 1;
            if let Some(aborted) = self.producers.lock().apply_batch(header, *marker) {
                active.add_aborted(aborted);
            }
            if self
                .latest_epoch()
                .is_none_or(|latest| latest < header.leader_epoch)
            {
                writer.epochs_dirty |= self
                    .epochs
                    .write()
                    .assign(header.leader_epoch, header.base_offset);
            }
        }
        if position == 0 {
            self.active_placed_bytes.store(0, Ordering::Release);
            writer.first_timestamp = Some(first.header.max_timestamp).filter(|&t| t >= 0);
        }
        writer.active_dirty = true;
        writer.unflushed_records += records;
        writer.unflushed_since_ms.get_or_insert(writer.now_ms);
        self.note_pending_work();

        let next_offset = last.header.next_offset();
        self.note_verified_append(active, self.generation(), position..position + len);
        active.set_size(position + len);
        self.offsets.advance_end(next_offset);
        self.check_offsets()?;
        if has_marker {
            writer.marker_end = next_offset;
        }
        let needs_flush = awaits_sync
            || writer.unflushed_records >= flush_messages
            || position % WRITE_BEHIND_BYTES + len >= WRITE_BEHIND_BYTES;
        // The bytes are counted before a group commit can take them.
        let flush_due = self.count_appended(len, needs_flush);
        self.note_appended(active, len);
        if is_staged {
            self.note_staged(next_offset);
        } else if !awaits_sync {
            self.offsets.mark_durable(next_offset);
        }
        Ok(AppendInfo {
            first_offset: first.header.base_offset,
            last_offset: last.header.last_offset(),
            log_append_time: None,
            log_start_offset: self.log_start_offset(),
            next_offset,
            bytes: len,
            flush_due,
            is_staged,
        })
    }
}
