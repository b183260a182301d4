//! How a cold read waits in its directory's queue.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use super::WriteLimiter;
use super::read_queue::{ReadKey, ReaderKind};

/// A cold read's place in the queue. Drop it when the read has ended, or to leave the queue.
#[derive(Debug)]
pub struct ReadTicket {
    limiter: Arc<WriteLimiter>,
    key: ReadKey,
}

impl WriteLimiter {
    pub(crate) fn queue_read(self: &Arc<Self>, kind: ReaderKind, log: usize, bytes: u64) -> ReadTicket {
        let key = self.update(|state, _| state.schedule.reads.push(kind, log, bytes));
        ReadTicket {
            limiter: Arc::clone(self),
            key,
        }
    }

    /// Records bytes that were read from the disk, and those that a compaction has written. Later reads wait for both.
    pub(crate) fn on_paced_io(&self, read: u64, written: u64) {
        self.logs.model.lock().on_paced_io(read, written, Instant::now());
        self.update(|state, _| state.schedule.reads.charge(read + written));
    }
}

impl ReadTicket {
    /// Returns how long to wait before asking again, or `None` if the read may begin. Not blocking.
    pub fn retry_in(&self) -> Option<Duration> {
        self.limiter.update(|_, _| ());
        self.limiter.check_latency_if_due();
        self.limiter.state.lock().schedule.reads.retry_in(self.key)
    }

    /// Ready once the end of another read has granted this one. Time alone wakes nobody, so also use [`Self::retry_in`].
    pub fn poll_granted(&self, cx: &Context<'_>) -> Poll<()> {
        let mut state = self.limiter.state.lock();
        state.schedule.reads.poll_granted(self.key, cx.waker())
    }
}

impl Drop for ReadTicket {
    fn drop(&mut self) {
        self.limiter
            .update(|state, _| state.schedule.reads.remove(self.key));
    }
}
