//! The progress of a copy.

use std::sync::atomic::{AtomicU64, Ordering};

/// The number of segment bytes that have been processed. Another thread may read it while the copy runs.
#[derive(Debug, Default)]
pub struct CopyProgress(AtomicU64);

impl CopyProgress {
    /// The bytes processed so far.
    pub fn bytes(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn add(&self, bytes: usize) {
        self.0.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}
