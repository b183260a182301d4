//! The last bytes of an active segment, in memory.
//!
//! A small append to a [journaled](crate::journal) log goes only to this buffer. The journal copies from it, followers
//! and consumers share or copy its bytes, and the segment's file receives them later in one larger write.
//!
//! [`Segment::size`] includes the buffered bytes. Code that reads the file must take its limit from
//! [`Segment::stored_size`], which writes them first.

use std::collections::VecDeque;
use std::io::IoSlice;
use std::ops::Range;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use parking_lot::Mutex;

use super::{Segment, WriteBufferBudget};
use crate::error::StorageError;
use crate::format::FileKind;
use crate::fs::disk;
use crate::prefetch::{NextWork, prefetch_bytes};

/// The largest allocation that several appends share.
const SHARED_CHUNK_BYTES: usize = 16 << 10;
/// The size below which readers copy buffered bytes. Sharing closes a chunk, which costs more than such a copy.
const MIN_SHARED_BYTES: usize = 512;
/// How many of the last chunks are searched one by one.
const RECENT_CHUNKS: usize = 16;
/// How many bytes are prefetched. The CPU recognizes a longer copy by itself.
const PREFETCHED_BYTES: usize = 1 << 10;

/// A segment's buffered bytes.
#[derive(Debug)]
pub(super) struct WriteBuffer {
    /// Never held during disk I/O.
    state: Mutex<BufferState>,
    /// Held while buffered bytes are written to the file, and taken before `state`.
    writing: Mutex<()>,
}

/// Buffered bytes that take no more appends. Consecutive chunks can be parts of one allocation.
#[derive(Clone, Debug)]
struct ClosedChunk {
    /// The position in the segment.
    position: u64,
    bytes: Bytes,
    /// The size of the allocation, if this is its last chunk. Otherwise 0.
    charged: usize,
}

/// The bytes are in chunks that never move, so an append is copied once, and a write to the file needs no lock or copy.
#[derive(Debug, Default)]
struct BufferState {
    closed: VecDeque<ClosedChunk>,
    /// The last chunk, with the unused rest of its allocation.
    open: BytesMut,
    /// The size of that allocation.
    open_charged: usize,
    /// The position of the first chunk.
    start: u64,
    /// The position after the last chunk.
    end: u64,
    /// How many of the last bytes the file lacks.
    unwritten: usize,
    /// The position below which the segment is synced or was given to the journal.
    persisted: u64,
    /// The budget that accounts for the capacity of the chunks.
    budget: Option<Arc<WriteBufferBudget>>,
}

/// The part of the chunk at `position` that is in `range`.
fn overlap<'a>(position: u64, chunk: &'a [u8], range: &Range<u64>) -> &'a [u8] {
    let index = |at: u64| at.saturating_sub(position).min(chunk.len() as u64) as usize;
    &chunk[index(range.start)..index(range.end)]
}

impl BufferState {
    fn open_start(&self) -> u64 {
        self.end - self.open.len() as u64
    }

    fn written(&self) -> u64 {
        self.end - self.unwritten as u64
    }

    /// The closed chunks from the one that holds `position` on.
    fn closed_from(&self, position: u64) -> impl Iterator<Item = &ClosedChunk> {
        let first = if position >= self.open_start() {
            self.closed.len()
        } else {
            // Most readers want one of the last chunks. A binary search would miss the CPU's cache at every step.
            let is_at_or_before = |chunk: &ClosedChunk| chunk.position <= position;
            let mut recent = self.closed.iter().enumerate().rev().take(RECENT_CHUNKS);
            match recent.find(|(_, chunk)| is_at_or_before(chunk)) {
                Some((index, _)) => index,
                None => self.closed.partition_point(is_at_or_before).saturating_sub(1),
            }
        };
        self.closed.range(first..)
    }

    /// The buffered bytes in `range`, in order.
    fn slices(&self, range: Range<u64>) -> impl Iterator<Item = &[u8]> {
        let closed = self
            .closed_from(range.start)
            .take_while(move |chunk| chunk.position < range.end)
            .map(|chunk| (chunk.position, &chunk.bytes[..]));
        closed
            .chain([(self.open_start(), &self.open[..])])
            .map(move |(at, chunk)| overlap(at, chunk, &range))
    }

    fn close_chunk(&mut self) {
        if !self.open.is_empty() {
            self.closed.push_back(ClosedChunk {
                position: self.open_start(),
                bytes: self.open.split().freeze(),
                charged: 0,
            });
        }
    }

    /// Continues in a new allocation, which the caller has charged to the budget.
    fn open_allocation(&mut self, capacity: usize) {
        self.close_chunk();
        self.open = BytesMut::with_capacity(capacity);
        let previous = std::mem::replace(&mut self.open_charged, capacity);
        match self.closed.back_mut() {
            Some(last) => last.charged += previous,
            None => debug_assert_eq!(previous, 0, "an empty buffer keeps no allocation"),
        }
    }

    /// Frees the chunks that neither the file nor the journal still needs.
    fn trim(&mut self) {
        self.drop_below(self.written().min(self.persisted));
    }

    fn drop_below(&mut self, position: u64) {
        let mut freed = 0;
        while self.start < position
            && let Some(chunk) = self.closed.front()
            && chunk.position + chunk.bytes.len() as u64 <= position
        {
            self.start += chunk.bytes.len() as u64;
            freed += chunk.charged;
            self.closed.pop_front();
        }
        if self.end <= position {
            (self.open, self.start) = (BytesMut::new(), self.end);
            freed += std::mem::take(&mut self.open_charged);
            self.closed.shrink_to(8);
        }
        if freed > 0
            && let Some(budget) = &self.budget
        {
            budget.release(freed);
        }
    }

    fn clear(&mut self) {
        self.drop_below(self.end);
        self.unwritten = 0;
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
        let mut state = BufferState::default();
        (state.start, state.end, state.persisted) = (size, size, size);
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
        if state.end != self.size() {
            debug_assert_eq!(state.unwritten, 0, "an unbuffered append writes the buffer first");
            state.clear();
            (state.start, state.end) = (self.size(), self.size());
        }
        if len > state.open.capacity() - state.open.len() {
            // At most doubling the memory keeps the buffers of thousands of slow logs small.
            let capacity = len.max(SHARED_CHUNK_BYTES.min((state.end - state.start) as usize));
            let budget = state.budget.get_or_insert_with(|| Arc::clone(budget));
            if !budget.reserve(capacity) {
                return false;
            }
            state.open_allocation(capacity);
        }
        slices.for_each(|slice| state.open.extend_from_slice(slice));
        state.end += len as u64;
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
        journal: impl FnOnce(u32, &mut dyn Iterator<Item = &[u8]>),
    ) -> Option<usize> {
        let mut state = self.write_buffer.state.lock();
        let len = end.checked_sub(state.persisted)? as usize;
        if state.persisted < state.start || state.end < end || !(1..=max_len).contains(&len) {
            return None;
        }
        let position = u32::try_from(state.persisted).ok()?;
        journal(position, &mut state.slices(state.persisted..end));
        state.persisted = end;
        state.trim();
        Some(len)
    }

    /// Fills the end of `into`, which is for the bytes from `position` on, as far as they are buffered. Returns the
    /// number of bytes at its start that must be read from the file. Not blocking.
    pub(crate) fn read_buffered(&self, position: u64, into: &mut [u8]) -> usize {
        let state = self.write_buffer.state.lock();
        let (start, end) = (position.max(state.start), position + into.len() as u64);
        if end <= start || state.end < end {
            return into.len();
        }
        let from_file = (start - position) as usize;
        let mut rest = &mut into[from_file..];
        state.slices(start..end).for_each(|slice| rest.put_slice(slice));
        from_file
    }

    /// Returns a copy of the bytes in `range`, if all of them are buffered. Not blocking.
    pub(crate) fn copy_buffered(&self, range: Range<u64>) -> Option<Vec<u8>> {
        let state = self.write_buffer.state.lock();
        (state.start <= range.start && range.end <= state.end).then(|| {
            let mut copy = Vec::with_capacity((range.end - range.start) as usize);
            state
                .slices(range)
                .for_each(|slice| copy.extend_from_slice(slice));
            copy
        })
    }

    /// Returns the buffered bytes from `position` to the end of their chunk without a copy, unless they are few. They keep
    /// an allocation alive that is no larger than 16 KiB or their append. Not blocking.
    pub(crate) fn share_buffered(&self, position: u64) -> Option<Bytes> {
        let mut state = self.write_buffer.state.lock();
        if position < state.start || position + MIN_SHARED_BYTES as u64 > state.end {
            return None;
        }
        if position >= state.open_start() {
            state.close_chunk();
        }
        let chunk = state.closed_from(position).next()?;
        Some(chunk.bytes.slice((position - chunk.position) as usize..))
    }

    /// Starts to load the place of the next append, or the bytes that the journal lacks. Not blocking.
    pub(crate) fn prefetch_buffer(&self, work: NextWork) {
        let Some(mut state) = self.write_buffer.state.try_lock() else {
            return;
        };
        if work == NextWork::Journal {
            if let Some(new) = state.slices(state.persisted.min(state.end)..state.end).next() {
                prefetch_bytes(&new[..new.len().min(PREFETCHED_BYTES)]);
            }
        } else {
            state.closed.back().into_iter().for_each(prefetch_bytes);
            let unused = state.open.spare_capacity_mut();
            prefetch_bytes(&unused[..unused.len().min(PREFETCHED_BYTES)]);
        }
    }

    /// Frees the bytes that the file has, although no sync or journal entry covers them. Not blocking.
    pub(crate) fn forget_written(&self) {
        let mut state = self.write_buffer.state.lock();
        let written = state.written();
        state.drop_below(written);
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
        let (range, chunks): (_, Vec<_>) = {
            let mut state = self.write_buffer.state.lock();
            state.close_chunk();
            let range = state.written()..state.end;
            (range.clone(), state.closed_from(range.start).cloned().collect())
        };
        if range.is_empty() {
            return Ok(());
        }
        let file = self.hold_for_write()?;
        self.check_length(&file, range.start);
        let slices = chunks
            .iter()
            .map(|chunk| overlap(chunk.position, &chunk.bytes, &range));
        let mut slices: Vec<_> = slices.map(IoSlice::new).collect();
        disk::write_at(&file, &self.path(FileKind::Log), &mut slices, range.start)?;
        let mut state = self.write_buffer.state.lock();
        state.unwritten -= (range.end - range.start) as usize;
        state.trim();
        Ok(())
    }
}
