//! A log's use of its directory's [journal](crate::journal).
//!
//! A log *joins* the journal by creating an empty token file in its directory, which a direct flush makes durable. Its
//! entries carry the token, and are replayed into whichever directory holds that file. So they follow a rename, and never
//! reach a new log of the same name or a copy on another disk.
//!
//! Before a log changes bytes that an entry may cover, by truncation or compaction, it *leaves*: it syncs its segments and
//! durably removes the token, which invalidates all of its entries. It gets a new token when it joins again.
//!
//! An entry is written only if everything before it is durable, and so are the name of its segment and its leader epoch.
//! Otherwise the log is flushed directly. That happens once after joining, after each roll or leader change, and after an
//! append that was too large to buffer.

use std::{
    path::Path,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use parking_lot::{Mutex, MutexGuard};
use protocol::{LeaderEpoch, Offset};

use super::append::{AppendError, AppendMode};
use super::{Log, LogWriterState, unsynced::AppendedMark};
use crate::error::StorageError;
use crate::fs::disk;
use crate::journal::format::{EntryHeader, GroupBuffer, JournalToken};
use crate::journal::{Journal, MAX_ENTRY_BYTES, owner};
use crate::log_config::LogConfig;
use crate::segment::{Segment, SegmentSyncPoint, WriteBufferBudget};

/// The unflushed bytes of one log from which appends wait for the disk instead of using memory.
const MAX_UNFLUSHED_BYTES: u64 = 1 << 20;

/// A log's link to the journal of its directory.
#[derive(Debug, Default)]
pub(super) struct LogJournalState {
    /// Unset for a log without a manager.
    journal: OnceLock<Arc<Journal>>,
    /// Set and cleared only under the flush lock. This lock is taken last and never held during disk I/O, so a group
    /// commit does not wait for a log that rolls.
    membership: Mutex<Option<JournaledLogProgress>>,
    /// Whether `membership` is set. Appends read this without the lock, because they are correct with either answer.
    has_token: AtomicBool,
    /// Whether the next direct flush joins the journal.
    wants_to_join: AtomicBool,
    /// The bytes that were appended since a flush or a group commit last began.
    unflushed_bytes: AtomicU64,
    /// The part of them that the queue of group commits has counted.
    queued_bytes: AtomicU64,
    /// The log end offset when that queue last counted the log's records.
    queued_end: AtomicU64,
    /// An estimate of the bytes that are durable only in the journal.
    journaled_bytes: AtomicU64,
}

/// The state of a log that has a token.
#[derive(Debug)]
struct JournaledLogProgress {
    token: JournalToken,
    /// The base offset of the first segment that may have entries.
    first_segment: Offset,
    /// The layout at the last direct flush, which also made the token durable.
    ready: Option<LogLayout>,
    /// The base offset of the segment of the last append.
    last_segment: Offset,
    /// The size of that segment after the append.
    last_segment_size: u64,
    /// The log end offset.
    appended: Offset,
    /// The end of the last entry.
    journaled: Offset,
    /// The use of a journal file that the last entry is in.
    activation: Option<u64>,
}

/// The state of a log that only a direct flush makes durable: its segment files and its leader epoch file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LogLayout {
    active_base: Offset,
    /// The latest leader epoch and its start offset.
    latest_epoch: Option<(LeaderEpoch, Offset)>,
}

/// What a log contributes to a group commit.
#[derive(Debug)]
pub(crate) enum AddToGroupCommitResult {
    /// An entry was added to the group.
    Entry(JournaledEntry),
    /// Everything is already durable, or is in this group.
    Nothing,
    /// The journal cannot make the log durable.
    NeedsFlush,
}

/// An entry in a group that is being written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct JournaledEntry {
    token: JournalToken,
    end: Offset,
    pub(crate) mark: AppendedMark,
    /// Whether the log has no earlier entry in this journal file.
    pub(crate) is_first_in_file: bool,
}

/// The end of a log before a sync of its segments.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentCheckpointTarget {
    token: JournalToken,
    /// The next recovery point. `None` if that needs a direct flush, which also syncs indexes and snapshots.
    recovery_point: Option<Offset>,
    position: SegmentSyncPoint,
    journaled_bytes: u64,
}

impl Log {
    /// Links the log to the journal of its directory. Call it only once.
    pub(crate) fn use_journal(&self, journal: Arc<Journal>) {
        let first = self.journal.journal.set(journal).is_ok();
        debug_assert!(first, "a log's parent directory never changes");
    }

    /// The journal, if it is enabled and the log syncs before it acknowledges. Not blocking.
    pub(crate) fn enabled_journal(&self) -> Option<&Arc<Journal>> {
        let journal = self.journal.journal.get()?;
        (journal.is_enabled() && self.config.load().syncs_before_ack()).then_some(journal)
    }

    /// The bytes that were appended since a flush or a group commit last began. Not blocking.
    pub(crate) fn unflushed_bytes(&self) -> u64 {
        self.journal.unflushed_bytes.load(Ordering::Relaxed)
    }

    /// Returns the unflushed bytes that no earlier call has returned. It is an estimate. Not blocking.
    pub(crate) fn take_unqueued_bytes(&self) -> u64 {
        let bytes = self.unflushed_bytes();
        bytes.saturating_sub(self.journal.queued_bytes.swap(bytes, Ordering::Relaxed))
    }

    /// Returns the number of records that were appended since the last call. Not blocking.
    pub(crate) fn take_unqueued_records(&self) -> u64 {
        let end = self.log_end_offset().get() as u64;
        end.saturating_sub(self.journal.queued_end.swap(end, Ordering::Relaxed))
    }

    fn reset_unflushed_bytes(&self) {
        self.journal.queued_bytes.store(0, Ordering::Relaxed);
        let bytes = self.journal.unflushed_bytes.swap(0, Ordering::Relaxed);
        if let Some(journal) = self.journal.journal.get() {
            journal.flushed_bytes.fetch_add(bytes, Ordering::Relaxed);
        }
    }

    /// Whether the log has too many unflushed bytes for the journal. Not blocking.
    pub(crate) fn bypasses_journal(&self) -> bool {
        self.unflushed_bytes() > MAX_ENTRY_BYTES as u64
    }

    /// An estimate of the bytes that are durable only in the journal. Not blocking.
    pub(crate) fn journaled_bytes(&self) -> u64 {
        self.journal.journaled_bytes.load(Ordering::Relaxed)
    }

    /// Whether the log has about `average` journaled bytes. The caller must then request a flush in the background.
    pub(crate) fn claim_write_behind(&self, average: u64) -> bool {
        let bytes = self.journaled_bytes();
        // A hash of the token spreads out the flushes of logs that grow at the same rate.
        let limit = |token: JournalToken| average * (128 + token.0.wrapping_mul(0x9e37_79b9) % 256) / 256;
        let is_due = bytes >= average / 2 && self.token().is_some_and(|token| bytes >= limit(token));
        if is_due {
            self.journal.journaled_bytes.store(0, Ordering::Relaxed);
        }
        is_due
    }

    /// Whether acknowledged records may be in the journal alone. That needs the log's entry in the directory's checkpoint,
    /// without which a startup would take a missing log for a deleted one, and discard its entries. Not blocking.
    pub(crate) fn may_defer_writes(&self) -> bool {
        self.own_checkpoint.is_listed()
    }

    /// Whether the log has a token. Not blocking.
    pub(super) fn is_journaled(&self) -> bool {
        self.journal.has_token.load(Ordering::Relaxed)
    }

    /// Whether a non-blocking append of `len` bytes is worth trying. Not blocking.
    pub fn may_buffer(&self, len: usize) -> bool {
        self.may_journal(len) || self.budget_to_stage(&self.config.load(), len).is_some()
    }

    /// The memory budget of the directory's write buffers. Not blocking.
    pub(super) fn write_buffers(&self) -> Option<&Arc<WriteBufferBudget>> {
        Some(self.journal.journal.get()?.write_buffers())
    }

    fn may_journal(&self, len: usize) -> bool {
        self.is_journaled() && len <= MAX_ENTRY_BYTES && self.unflushed_bytes() < MAX_UNFLUSHED_BYTES
    }

    /// The memory budget for an append of `len` bytes, if it may be buffered for the journal. Not blocking.
    pub(super) fn budget_to_buffer(&self, config: &LogConfig, len: u64) -> Option<&Arc<WriteBufferBudget>> {
        let journal = self.journal.journal.get()?;
        (self.may_journal(len as usize) && journal.is_enabled() && config.syncs_before_ack())
            .then(|| journal.write_buffers())
    }

    /// Waits until an append of `len` bytes fits in the directory's write buffers, if it may be buffered. The caller holds no
    /// lock of the log.
    pub(super) fn wait_for_buffer(&self, len: usize, mode: AppendMode) -> Result<(), AppendError> {
        if let Some(budget) = self.budget_to_buffer(&self.config.load(), len as u64)
            && !budget.has_ample_room(len)
        {
            mode.check_may_block()?;
            budget.wait_for_room(len);
        }
        Ok(())
    }

    /// Offers an append of `len` bytes to the next group commit. The caller holds the writer lock, and has published
    /// the size of `active` and the log end offset.
    pub(super) fn note_appended(&self, active: &Segment, len: u64) {
        let mut membership = self.journal.membership.lock();
        self.journal.unflushed_bytes.fetch_add(len, Ordering::Relaxed);
        if let Some(member) = &mut *membership {
            member.appended = self.log_end_offset();
            (member.last_segment, member.last_segment_size) = (active.base(), active.size());
        }
    }

    /// Adds the log's new bytes to `group`, which has room for them and goes to the file use `activation`. Not blocking.
    pub(crate) fn offer_to_journal(
        &self,
        group: &mut GroupBuffer,
        activation: u64,
    ) -> AddToGroupCommitResult {
        let mut membership = self.journal.membership.lock();
        let Some(member) = &mut *membership else {
            self.journal.wants_to_join.store(true, Ordering::Relaxed);
            return AddToGroupCommitResult::NeedsFlush;
        };
        if self.is_closed() || self.has_failed() || member.ready != Some(self.layout()) {
            return AddToGroupCommitResult::NeedsFlush;
        }
        // The durable offset cannot be used here: with `flush.messages` above 1 it also counts the page cache.
        let persisted = member.journaled.max(self.recovery_point());
        let mark = self.appended_mark();
        if persisted >= member.appended {
            // Bytes in a group that is still syncing count until it ends.
            let is_stored = self.durable_offset() >= member.appended;
            drop(membership);
            if is_stored {
                self.forget_unsynced_below(mark);
            }
            return AddToGroupCommitResult::Nothing;
        }
        let push = |position, batches: &mut dyn Iterator<Item = &[u8]>| {
            let header = EntryHeader {
                token: member.token,
                segment: member.last_segment,
                position,
                end: member.appended,
            };
            group.push(header, batches);
        };
        let active = Some(self.active()).filter(|active| active.base() == member.last_segment);
        let Some(len) = active
            .and_then(|active| active.take_for_journal(member.last_segment_size, MAX_ENTRY_BYTES, push))
        else {
            return AddToGroupCommitResult::NeedsFlush;
        };
        member.journaled = member.appended;
        self.reset_unflushed_bytes();
        self.journal
            .journaled_bytes
            .fetch_add(len as u64, Ordering::Relaxed);
        AddToGroupCommitResult::Entry(JournaledEntry {
            token: member.token,
            end: member.appended,
            mark,
            is_first_in_file: member.activation.replace(activation) != Some(activation),
        })
    }

    /// Advances the durable offset over an entry that is synced. Returns `false` if the log has left the journal since,
    /// and so may have been truncated. Not blocking.
    pub(crate) fn publish_journaled(&self, entry: JournaledEntry) -> bool {
        let membership = self.journal.membership.lock();
        let is_member = membership
            .as_ref()
            .is_some_and(|member| member.token == entry.token);
        if is_member {
            self.offsets.mark_durable(entry.end);
        }
        is_member
    }

    /// Whether the last records are durable in the journal, so that no flush is due for them.
    pub(super) fn is_journaled_to_end(&self) -> bool {
        let membership = self.journal.membership.lock();
        let end = membership.as_ref().map(|member| member.journaled);
        end.is_some_and(|end| end.min(self.durable_offset()) >= self.log_end_offset())
    }

    /// Prepares a direct flush, and creates a token if a group commit asked for one. The caller holds the flush lock.
    pub(super) fn before_direct_flush(&self, writer: &mut LogWriterState) {
        self.reset_unflushed_bytes();
        if !self.journal.wants_to_join.swap(false, Ordering::Relaxed) || self.token().is_some() {
            return;
        }
        let journal = self.journal.journal.get();
        let Some(token) = journal.and_then(|journal| journal.new_token(&self.files.dir())) else {
            return;
        };
        if let Err(error) = disk::create(&self.files.dir().join(token.file_name())) {
            // The log works without the journal, and the next group commit asks again.
            self.note_error(&error);
            return;
        }
        if let Err(error) = owner::store(&self.files.dir(), token) {
            self.note_error(&error);
        }
        writer.directory_dirty = true;
        let active = self.active().base();
        *self.journal.membership.lock() = Some(JournaledLogProgress {
            token,
            first_segment: active,
            ready: None,
            last_segment: active,
            last_segment_size: self.active().size(),
            appended: self.log_end_offset(),
            journaled: Offset::ZERO,
            activation: None,
        });
        self.journal.has_token.store(true, Ordering::Relaxed);
    }

    /// The log's current layout. Not blocking.
    pub(super) fn layout(&self) -> LogLayout {
        let epochs = self.epochs.read();
        LogLayout {
            active_base: self.segments.active().base(),
            latest_epoch: epochs.latest_start(),
        }
    }

    /// Records that a direct flush, which began with `layout`, has advanced the recovery point. The caller holds the flush
    /// lock.
    pub(super) fn after_direct_flush(&self, layout: LogLayout) {
        if let Some(member) = &mut *self.journal.membership.lock() {
            member.ready = Some(layout);
            self.journal.journaled_bytes.store(0, Ordering::Relaxed);
        }
    }

    fn token(&self) -> Option<JournalToken> {
        Some(self.journal.membership.lock().as_ref()?.token)
    }

    /// The log's end, for [`Log::publish_checkpointed`]. `None` if it has no token or is synced. Not blocking.
    pub(crate) fn sync_target(&self) -> Option<SegmentCheckpointTarget> {
        let membership = self.journal.membership.lock();
        let member = membership.as_ref()?;
        let is_ready = member.ready == Some(self.layout());
        (member.appended > self.recovery_point()).then(|| SegmentCheckpointTarget {
            token: member.token,
            recovery_point: is_ready.then_some(member.appended),
            position: self.active().sync_point(),
            journaled_bytes: self.journaled_bytes(),
        })
    }

    /// The token and the end offset of the log's last entry. Not blocking.
    pub(crate) fn last_entry(&self) -> Option<(JournalToken, Offset)> {
        let membership = self.journal.membership.lock();
        membership.as_ref().map(|member| (member.token, member.journaled))
    }

    /// Whether the segments are synced up to an earlier result of [`Log::last_entry`]. Not blocking.
    pub(crate) fn has_synced(&self, (token, end): (JournalToken, Offset)) -> bool {
        self.recovery_point() >= end && self.token() == Some(token)
    }

    /// Advances the recovery point after the segments were synced up to `target`. Not blocking.
    pub(crate) fn publish_checkpointed(&self, target: SegmentCheckpointTarget) {
        let membership = self.journal.membership.lock();
        if self.has_failed()
            || membership
                .as_ref()
                .is_none_or(|member| member.token != target.token)
        {
            return;
        }
        let left = self.journaled_bytes().saturating_sub(target.journaled_bytes);
        self.journal.journaled_bytes.store(left, Ordering::Relaxed);
        if let Some(end) = target.recovery_point {
            self.active().note_synced(target.position);
            self.offsets.mark_synced(end);
        }
    }

    /// Syncs the segments that may have entries in the journal, so that the entries are no longer needed. Unlike
    /// [`Log::flush`] it needs no disk space.
    pub(crate) fn sync_journaled(&self) -> Result<(), StorageError> {
        if self.token().is_none() {
            return Ok(());
        }
        self.sync_journaled_locked(&self.flushing.lock())
    }

    /// Syncs the records below `offset`, before they are deleted. A power loss can undo the deletion, and recovery would
    /// truncate the log at a segment that lacks its end. It would also take a log that ends below its start for damaged.
    pub(super) fn sync_below(&self, offset: Offset) -> Result<(), StorageError> {
        if self.recovery_point() < offset {
            self.sync_journaled()?;
        }
        if self.recovery_point() < offset.min(self.log_end_offset()) {
            match self.flush() {
                // Deleting is what frees space on a full disk.
                Err(error) if !error.is_exhaustion() => return Err(error),
                Ok(_) | Err(_) => {}
            }
        }
        Ok(())
    }

    /// The flush lock is needed because only one of two concurrent syncs would see a write-back error.
    fn sync_journaled_locked(&self, _flushing: &MutexGuard<'_, ()>) -> Result<(), StorageError> {
        let Some(target) = self.sync_target() else {
            return Ok(());
        };
        self.check_failure()?;
        let segments = self.segments.load();
        let first = Self::segment_index(&segments, self.recovery_point()).unwrap_or(0);
        for segment in &segments[first..] {
            self.sync_segment(segment).map_err(|error| match error {
                StorageError::TooManyOpenFiles { .. } => error,
                _ => self.fail(&error),
            })?;
        }
        self.publish_checkpointed(target);
        Ok(())
    }

    /// Takes the writer lock once the log has no token, so that no entry can be replayed over what the caller changes.
    /// No staged append remains either, whose end could be published after a truncation. The caller holds the structure lock.
    pub(super) fn lock_writer_outside_journal(&self) -> Result<MutexGuard<'_, LogWriterState>, StorageError> {
        let mut writer = self.writer.lock();
        if self.token().is_some() {
            drop(writer);
            let flushing = self.flushing.lock();
            self.leave_journal(&flushing)?;
            writer = self.writer.lock();
        }
        self.write_staged();
        Ok(writer)
    }

    /// Leaves the journal if it may have entries of a segment below `offset`. The caller holds the structure lock.
    pub(super) fn leave_journal_below(&self, offset: Offset) -> Result<(), StorageError> {
        let first = self
            .journal
            .membership
            .lock()
            .as_ref()
            .map(|member| member.first_segment);
        if first.is_some_and(|first| first < offset) {
            self.leave_journal(&self.flushing.lock())?;
        }
        Ok(())
    }

    /// Syncs the journaled records and durably removes the token.
    fn leave_journal(&self, flushing: &MutexGuard<'_, ()>) -> Result<(), StorageError> {
        let Some(token) = self.token() else { return Ok(()) };
        self.check_failure()?;
        let dir = self.files.dir();
        let directory = disk::open(&dir)?;
        if let Some(member) = &mut *self.journal.membership.lock() {
            // No entry is added from here on, so the sync covers all of them.
            member.ready = None;
        }
        self.sync_journaled_locked(flushing)?;
        self.release(token);
        remove_tokens(&dir, &[token])
            .and_then(|()| owner::remove(&dir))
            .and_then(|()| disk::sync_open_dir(&directory, &dir))
            .map_err(|error| self.fail(&error))?;
        self.journal.journaled_bytes.store(0, Ordering::Relaxed);
        *self.journal.membership.lock() = None;
        self.journal.has_token.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Makes a log that is taken out of service, but whose files are kept, independent of the journal. If that fails, the
    /// journal is kept for the next startup.
    pub(crate) fn leave_or_freeze_journal(&self) {
        if let Err(error) = self.close_journal(true) {
            self.freeze_journal(&error);
        }
    }

    /// Ends a closed log's use of the journal. After an unclean close the token's file remains, so the entries are still
    /// replayed until the next checkpoint discards them.
    pub(super) fn close_journal(&self, clean: bool) -> Result<(), StorageError> {
        let Some(token) = self.token() else { return Ok(()) };
        let flushing = self.flushing.lock();
        if clean {
            return self.leave_journal(&flushing);
        }
        // The log may be about to be deleted, and its token with it.
        self.release(token);
        *self.journal.membership.lock() = None;
        self.journal.has_token.store(false, Ordering::Relaxed);
        Ok(())
    }

    fn release(&self, token: JournalToken) {
        if let Some(journal) = self.journal.journal.get() {
            journal.release(token);
        }
    }

    /// Keeps the journal for the next startup, if this log has a token and can no longer sync its segments.
    pub(super) fn freeze_journal(&self, reason: &StorageError) {
        if let Some(journal) = self.journal.journal.get()
            && self.token().is_some()
        {
            journal.freeze(reason);
        }
    }
}

/// Removes token files from the log in `dir`, without syncing the directory.
pub(super) fn remove_tokens(dir: &Path, tokens: &[JournalToken]) -> Result<(), StorageError> {
    tokens
        .iter()
        .try_for_each(|token| disk::remove(&dir.join(token.file_name())))
}
