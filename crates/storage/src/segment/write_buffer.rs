//! The last bytes of an active segment, in memory.
//!
//! A small append to a [journaled](crate::journal) log goes only to this buffer. The journal and consumers copy from it,
//! and the segment's file receives it later in one larger write.
//!
//! [`Segment::size`] includes the buffered bytes. Code that reads the file must take its limit from
//! [`Segment::stored_size`], which writes them first.

use std::io::IoSlice;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

use super::Segment;
use crate::error::StorageError;
use crate::format::FileKind;
use crate::fs::disk;

/// The limit on the memory of one log directory's buffers.
const BUDGET_BYTES: usize = 32 << 20;
/// The number of bytes from which a buffer is written while memory is plentiful. It then rarely grows beyond 64 KiB.
const WRITE_BYTES: usize = 56 << 10;
/// A buffer that outgrows this capacity is expected to reach [`WRITE_BYTES`].
const BUSY_BYTES: usize = 4 << 10;

/// Tracks the memory of one log directory's write buffers.
#[derive(Debug, Default)]
pub(crate) struct WriteBufferBudget(AtomicUsize);

impl WriteBufferBudget {
    fn reserve(&self, bytes: usize) -> bool {
        let add = |used: usize| Some(used + bytes).filter(|&sum| sum <= BUDGET_BYTES);
        self.0
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, add)
            .is_ok()
    }

    pub(crate) fn used_bytes(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    /// The number of unwritten bytes from which a buffer should be written. It falls to zero at three quarters of the
    /// budget, so that the rest remains for the appends that wait for a group commit.
    pub(crate) fn write_threshold(&self) -> usize {
        let left = (BUDGET_BYTES / 4 * 3).saturating_sub(self.used_bytes());
        WRITE_BYTES.min(left / (BUDGET_BYTES / 2 / WRITE_BYTES))
    }
}

/// A segment's buffered bytes.
#[derive(Debug)]
pub(super) struct WriteBuffer {
    /// Never held during disk I/O.
    state: Mutex<BufferState>,
    /// Held while buffered bytes are written to the file, and taken before `state`.
    writing: Mutex<()>,
}

#[derive(Debug)]
struct BufferState {
    /// The position of `bytes` in the segment, unless they are empty.
    start: u64,
    bytes: Vec<u8>,
    /// How many of the last `bytes` the file lacks.
    unwritten: usize,
    /// The position below which the segment is synced or was given to the journal.
    persisted: u64,
    /// The budget that accounts for the capacity of `bytes`.
    budget: Option<Arc<WriteBufferBudget>>,
}

impl BufferState {
    fn end(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }

    fn written(&self) -> u64 {
        self.end() - self.unwritten as u64
    }

    /// Frees the bytes that neither the file nor the journal still needs.
    fn trim(&mut self) {
        let unneeded = self.written().min(self.persisted).saturating_sub(self.start);
        if unneeded > 0 {
            self.drop_first(unneeded as usize);
        }
    }

    fn drop_first(&mut self, count: usize) {
        let rest = self.bytes[count..].to_vec();
        if let Some(budget) = &self.budget {
            budget
                .0
                .fetch_sub(self.bytes.capacity() - rest.capacity(), Ordering::Relaxed);
        }
        self.start += count as u64;
        self.unwritten = self.unwritten.min(rest.len());
        self.bytes = rest;
    }

    fn clear(&mut self) {
        self.drop_first(self.bytes.len());
    }
}

impl Drop for BufferState {
    fn drop(&mut self) {
        self.clear();
    }
}

impl WriteBuffer {
    /// Creates the empty buffer of a file with `size` bytes.
    pub(super) fn new(size: u64) -> Self {
        let state = BufferState {
            start: size,
            bytes: Vec::new(),
            unwritten: 0,
            persisted: size,
            budget: None,
        };
        Self {
            state: Mutex::new(state),
            writing: Mutex::new(()),
        }
    }

    /// Records that the file is synced below `position`.
    pub(super) fn note_synced(&self, position: u64) {
        let mut state = self.state.lock();
        state.persisted = state.persisted.max(position);
        state.trim();
    }

    /// Drops all buffered bytes of a segment that is removed, or truncated to `size` bytes that are in its file.
    pub(super) fn discard(&self, size: u64) {
        let _writing = self.writing.lock();
        let mut state = self.state.lock();
        state.clear();
        state.persisted = state.persisted.min(size);
    }
}

/// Whether appended bytes are in the segment's file when a step ends, or are written later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileWrite {
    Done,
    Deferred,
}

impl Segment {
    /// Adds the `len` bytes of `slices` to the buffer, unless that would exceed `budget`. The caller holds the writer
    /// lock, and then publishes the new size. Not blocking.
    pub(crate) fn buffer<'a>(
        &self,
        budget: &Arc<WriteBufferBudget>,
        (len, slices): (usize, impl Iterator<Item = &'a [u8]>),
        write: FileWrite,
    ) -> bool {
        let mut state = self.write_buffer.state.lock();
        if state.end() != self.size() {
            debug_assert_eq!(state.unwritten, 0, "an unbuffered append writes the buffer first");
            state.clear();
            state.start = self.size();
        }
        let (used, capacity) = (state.bytes.len(), state.bytes.capacity());
        if used + len > capacity {
            // While memory is plentiful, a busy buffer skips the steps to its final size, each of which would copy it.
            let is_busy = capacity >= BUSY_BYTES && budget.write_threshold() == WRITE_BYTES;
            let grown = (used + len)
                .max(if is_busy { WRITE_BYTES } else { 0 })
                .next_power_of_two();
            if !state
                .budget
                .get_or_insert_with(|| Arc::clone(budget))
                .reserve(grown - capacity)
            {
                return false;
            }
            state.bytes.reserve_exact(grown - used);
        }
        slices.for_each(|slice| state.bytes.extend_from_slice(slice));
        if write == FileWrite::Deferred {
            state.unwritten += len;
        }
        true
    }

    /// Calls `journal` with the position and the bytes from the last sync or journal entry up to `end`. Returns their
    /// length, or `None` if there are none, more than `max_len`, or some that are not buffered. Not blocking.
    pub(crate) fn take_for_journal(
        &self,
        end: u64,
        max_len: usize,
        journal: impl FnOnce(u32, &[u8]),
    ) -> Option<usize> {
        let mut state = self.write_buffer.state.lock();
        let range =
            state.persisted.checked_sub(state.start)? as usize..end.checked_sub(state.start)? as usize;
        let bytes = state
            .bytes
            .get(range)
            .filter(|bytes| (1..=max_len).contains(&bytes.len()))?;
        let len = bytes.len();
        journal(u32::try_from(state.persisted).ok()?, bytes);
        state.persisted = end;
        state.trim();
        Some(len)
    }

    /// Fills the end of `into`, which is for the bytes from `position` on, as far as they are buffered. Returns the
    /// number of bytes at its start that must be read from the file. Not blocking.
    pub(crate) fn read_buffered(&self, position: u64, into: &mut [u8]) -> usize {
        let state = self.write_buffer.state.lock();
        let (start, end) = (position.max(state.start), position + into.len() as u64);
        if end <= start || state.end() < end {
            return into.len();
        }
        let from_file = (start - position) as usize;
        into[from_file..]
            .copy_from_slice(&state.bytes[(start - state.start) as usize..(end - state.start) as usize]);
        from_file
    }

    /// The number of bytes that the file lacks. Not blocking.
    pub(crate) fn unwritten_bytes(&self) -> usize {
        self.write_buffer.state.lock().unwritten
    }

    /// The bytes of whole batches that the file has now. Not blocking.
    pub(crate) fn written_size(&self) -> u64 {
        let state = self.write_buffer.state.lock();
        if state.unwritten == 0 {
            self.size()
        } else {
            state.written()
        }
    }

    /// Returns [`Self::size`] once the file has that many bytes.
    pub(crate) fn stored_size(&self) -> Result<u64, StorageError> {
        let size = self.size();
        self.write_buffered().map(|()| size)
    }

    /// Writes the buffered bytes to the file, while appends continue. After an error they stay buffered.
    pub(crate) fn write_buffered(&self) -> Result<(), StorageError> {
        if self.unwritten_bytes() == 0 {
            return Ok(());
        }
        let _writing = self.write_buffer.writing.lock();
        let (position, bytes) = {
            let state = self.write_buffer.state.lock();
            (
                state.written(),
                state.bytes[state.bytes.len() - state.unwritten..].to_vec(),
            )
        };
        if bytes.is_empty() {
            return Ok(());
        }
        let file = self.hold_for_write()?;
        self.check_length(&file, position);
        disk::write_at(
            &file,
            &self.path(FileKind::Log),
            &mut [IoSlice::new(&bytes)],
            position,
        )?;
        let mut state = self.write_buffer.state.lock();
        state.unwritten -= bytes.len();
        state.trim();
        Ok(())
    }
}
