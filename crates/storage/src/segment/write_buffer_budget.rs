//! The memory of one log directory's [write buffers](super::write_buffer).
//!
//! | From this share of the budget | |
//! |---|---|
//! | 1/4 | Buffers are written to their files in smaller pieces. |
//! | 3/4 | Each buffer is written after its group commit. |
//! | 7/8 | Appends move to the disk threads. |
//! | 15/16 | They wait there for the next group commit. |
//!
//! An append that is not buffered needs a direct sync, which carries less than the journal. Without the wait, a backlog
//! would therefore keep the buffers full.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::{Duration, Instant};

use memory_budget::Share;
use parking_lot::{Condvar, Mutex};

use crate::journal::MAX_ENTRY_BYTES;

/// The number of bytes from which a buffer is written while few logs are busy. The page cache stores a large write in a
/// few large folios, which halves the cost of writing and syncing it.
const LARGE_WRITE_BYTES: usize = 256 << 10;
/// The number of bytes from which a buffer is written while memory is plentiful.
const WRITE_BYTES: usize = 56 << 10;
/// The time after which appends stop waiting if no memory was freed. The journal's disk may have stalled.
const MAX_WAIT: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(crate) struct WriteBufferBudget {
    limit: usize,
    used: AtomicUsize,
    /// Whether `waiting_since` may be set.
    is_awaited: AtomicBool,
    /// When an append first found no room, if no memory was freed since.
    waiting_since: Mutex<Option<Instant>>,
    freed: Condvar,
}

impl WriteBufferBudget {
    /// A broker's `directories` get equal parts of one share, so that a disk that hangs takes no memory from the others.
    pub(crate) fn of_one_directory_in(directories: usize) -> Self {
        Self {
            limit: (Share::WriteBuffers.bytes() / directories.max(1)).max(2 * MAX_ENTRY_BYTES),
            used: AtomicUsize::new(0),
            is_awaited: AtomicBool::new(false),
            waiting_since: Mutex::default(),
            freed: Condvar::new(),
        }
    }

    pub(crate) fn reserve(&self, bytes: usize) -> bool {
        let add = |used: usize| Some(used + bytes).filter(|&sum| sum <= self.limit);
        self.used.try_update(SeqCst, SeqCst, add).is_ok()
    }

    pub(crate) fn release(&self, bytes: usize) {
        self.used.fetch_sub(bytes, SeqCst);
        if self.is_awaited.load(SeqCst) {
            let mut waiting_since = self.waiting_since.lock();
            self.is_awaited.store(false, SeqCst);
            *waiting_since = None;
            self.freed.notify_all();
        }
    }

    pub(crate) fn used_bytes(&self) -> usize {
        self.used.load(SeqCst)
    }

    #[cfg(test)]
    pub(crate) fn is_awaited(&self) -> bool {
        self.is_awaited.load(SeqCst)
    }

    /// Whether an append of `bytes` may be buffered without [`Self::wait_for_room`]. It leaves room for those that wait.
    pub(crate) fn has_ample_room(&self, bytes: usize) -> bool {
        self.used_bytes() + bytes <= self.limit / 8 * 7
    }

    /// Waits until `bytes` fit, as long as memory is being freed. It leaves room for other threads that end their wait too.
    pub(crate) fn wait_for_room(&self, bytes: usize) {
        let has_room = || self.used_bytes() + bytes <= self.limit / 16 * 15;
        if has_room() {
            return;
        }
        let mut waiting_since = self.waiting_since.lock();
        loop {
            // A release that misses this store has already lowered the count.
            self.is_awaited.store(true, SeqCst);
            if has_room() {
                return;
            }
            let deadline = *waiting_since.get_or_insert_with(Instant::now) + MAX_WAIT;
            if self.freed.wait_until(&mut waiting_since, deadline).timed_out() {
                return;
            }
        }
    }

    /// The number of unwritten bytes from which a buffer should be written. It falls to zero at three quarters of the
    /// budget, so that the rest remains for the appends that wait for a group commit.
    pub(crate) fn write_threshold(&self) -> usize {
        if self.used_bytes() < self.limit / 4 {
            return LARGE_WRITE_BYTES;
        }
        let left = (self.limit / 4 * 3).saturating_sub(self.used_bytes());
        WRITE_BYTES.min(left / (self.limit / 2 / WRITE_BYTES))
    }
}
