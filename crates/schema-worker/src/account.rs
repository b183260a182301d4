//! The CPU time that one request has used, over all of its turns at a worker.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

/// A request's use of workers. Its clones count towards the same limit.
#[derive(Clone, Debug, Default)]
pub struct CpuAccount {
    used: Arc<Mutex<Duration>>,
    has_indexed: Arc<AtomicBool>,
}

impl CpuAccount {
    pub(crate) fn used(&self) -> Duration {
        *self.used.lock()
    }

    pub(crate) fn charge(&self, time: Duration) {
        *self.used.lock() += time;
    }

    /// Whether some of the time went into results that a retry will find.
    pub(crate) fn has_indexed(&self) -> bool {
        self.has_indexed.load(Ordering::Relaxed)
    }

    pub(crate) fn set_indexed(&self) {
        self.has_indexed.store(true, Ordering::Relaxed);
    }
}
