//! Tracks the reads, writes and syncs that this process is waiting for, so that a stalled disk can be reported while it is stalled.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::process_state;

/// The start of each unfinished operation, oldest first.
pub(super) struct PendingWrites(Mutex<Vec<Instant>>);

impl PendingWrites {
    pub(super) const fn new() -> Self {
        Self(Mutex::new(Vec::new()))
    }

    fn begin(&self) -> PendingWrite<'_> {
        let mut pending = self.0.lock();
        let start = Instant::now();
        pending.push(start);
        PendingWrite { writes: self, start }
    }

    fn oldest(&self) -> Option<Instant> {
        self.0.lock().first().copied()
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
        let mut pending = self.writes.0.lock();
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
