//! Tracks the syncs that this process is waiting for, so that a stalled disk can be reported while it is stalled.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

static OF_PROCESS: PendingSyncs = PendingSyncs::new();

/// The start of each unfinished sync, oldest first.
struct PendingSyncs(Mutex<Vec<Instant>>);

impl PendingSyncs {
    const fn new() -> Self {
        Self(Mutex::new(Vec::new()))
    }

    fn track<T>(&self, sync: impl FnOnce() -> T) -> T {
        let start = {
            let mut pending = self.0.lock();
            let now = Instant::now();
            pending.push(now);
            now
        };
        let result = sync();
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

/// Runs `sync`, which blocks until the disk responds.
pub(crate) fn track<T>(sync: impl FnOnce() -> T) -> T {
    OF_PROCESS.track(sync)
}

/// How long this process's oldest unfinished sync has taken so far. Zero if there is none. Not blocking.
pub fn longest_pending_sync() -> Duration {
    OF_PROCESS
        .oldest()
        .map_or(Duration::ZERO, |start| start.elapsed())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_sync_counts_until_it_returns() {
        let syncs = PendingSyncs::new();
        syncs.track(|| {
            let first = syncs.oldest().expect("is pending");
            assert_eq!(syncs.track(|| syncs.oldest()), Some(first));
            assert_eq!(syncs.oldest(), Some(first));
        });
        assert_eq!(syncs.oldest(), None);
    }
}
