//! Tracks the writes and syncs that this process is waiting for, so that a stalled disk can be reported while it is stalled.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

static OF_PROCESS: PendingWrites = PendingWrites::new();

/// The start of each unfinished operation, oldest first.
struct PendingWrites(Mutex<Vec<Instant>>);

impl PendingWrites {
    const fn new() -> Self {
        Self(Mutex::new(Vec::new()))
    }

    fn track<T>(&self, write: impl FnOnce() -> T) -> T {
        let start = {
            let mut pending = self.0.lock();
            let now = Instant::now();
            pending.push(now);
            now
        };
        let result = write();
        let mut pending = self.0.lock();
        if let Some(at) = pending.iter().position(|&other| other == start) {
            pending.remove(at);
        }
        result
    }

    fn oldest(&self) -> Option<Instant> {
        self.0.lock().first().copied()
    }
}

/// Runs `write`, a write or sync that blocks while the disk or its file system does not respond.
pub(crate) fn track<T>(write: impl FnOnce() -> T) -> T {
    OF_PROCESS.track(write)
}

/// How long this process's oldest unfinished write or sync has taken so far. Zero if there is none. Not blocking.
pub fn longest_pending_write() -> Duration {
    OF_PROCESS
        .oldest()
        .map_or(Duration::ZERO, |start| start.elapsed())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_write_counts_until_it_returns() {
        let writes = PendingWrites::new();
        writes.track(|| {
            let first = writes.oldest().expect("is pending");
            assert_eq!(writes.track(|| writes.oldest()), Some(first));
            assert_eq!(writes.oldest(), Some(first));
        });
        assert_eq!(writes.oldest(), None);
    }
}
