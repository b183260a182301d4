//! Tracks the reads, writes and syncs that this process is waiting for, so that a stalled disk can be reported while it is stalled.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::process_state;

/// The durations of an operation that is slow, but shows that its disk works.
const SLOW_OPERATION: std::ops::Range<Duration> = Duration::from_secs(1)..Duration::from_secs(10);

pub(super) struct PendingWrites {
    /// The start of each unfinished operation, oldest first.
    pending: Mutex<Vec<Instant>>,
    last_slow_end: Mutex<Option<Instant>>,
}

impl PendingWrites {
    pub(super) const fn new() -> Self {
        Self {
            pending: Mutex::new(Vec::new()),
            last_slow_end: Mutex::new(None),
        }
    }

    fn begin(&self) -> PendingWrite<'_> {
        let mut pending = self.pending.lock();
        let start = Instant::now();
        pending.push(start);
        PendingWrite { writes: self, start }
    }

    fn oldest(&self) -> Option<Instant> {
        self.pending.lock().first().copied()
    }
}

/// A write or sync that counts as unfinished until this is dropped.
pub(super) struct PendingWrite<'a> {
    writes: &'a PendingWrites,
    start: Instant,
}

impl PendingWrite<'static> {
    pub(super) fn begin() -> Self {
        process_state::current().pending_writes.begin()
    }
}

impl Drop for PendingWrite<'_> {
    fn drop(&mut self) {
        let took = self.start.elapsed();
        if SLOW_OPERATION.contains(&took) {
            *self.writes.last_slow_end.lock() = Some(self.start + took);
        }
        let mut pending = self.writes.pending.lock();
        if let Some(at) = pending.iter().position(|&other| other == self.start) {
            pending.remove(at);
        }
    }
}

/// Runs an operation that blocks while the disk or its file system does not respond.
pub(crate) fn track<T>(write: impl FnOnce() -> T) -> T {
    let _pending = PendingWrite::begin();
    write()
}

/// How long this process's oldest unfinished read, write or sync has taken so far. Zero if there is none. Not blocking.
pub fn longest_pending_write() -> Duration {
    process_state::current()
        .pending_writes
        .oldest()
        .map_or(Duration::ZERO, |start| start.elapsed())
}

/// The time since an operation finished that had taken several seconds, if one ever has. Not blocking.
pub fn since_slow_write() -> Option<Duration> {
    let ended = *process_state::current().pending_writes.last_slow_end.lock();
    ended.map(|ended| ended.elapsed())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_write_counts_until_it_returns() {
        let writes = PendingWrites::new();
        let (first, second) = (writes.begin(), writes.begin());
        assert_eq!(writes.oldest(), Some(first.start));
        drop(first);
        assert_eq!(writes.oldest(), Some(second.start));
        drop(second);
        assert_eq!(writes.oldest(), None);
    }
}
