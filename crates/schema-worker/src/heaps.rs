//! Divides the workers' share of the memory.
//!
//! Usual schemas need a few megabytes. So if the share cannot give every worker the full heap, each starts with a small
//! one, and work that does not fit is repeated in one of a few workers with the full heap. Only such work ever waits
//! for another queue.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

use crate::MEMORY_BYTES;

/// The memory that one worker may use.
#[derive(Debug)]
pub(crate) struct Heap {
    pub(crate) bytes: u64,
    permit: Option<OwnedSemaphorePermit>,
}

impl Heap {
    pub(crate) fn is_small(&self) -> bool {
        self.bytes < MEMORY_BYTES
    }

    /// Whether it is one of the few full heaps.
    pub(crate) fn is_scarce(&self) -> bool {
        self.permit.is_some()
    }
}

#[derive(Debug)]
pub(crate) struct Heaps {
    initial_bytes: u64,
    /// The number of full heaps beside the initial ones, or 0 if those are full.
    full_count: u32,
    free: Arc<Semaphore>,
    waiting: AtomicUsize,
}

impl Heaps {
    /// `share` must exceed one full heap.
    pub(crate) fn new(share: u64, workers: u64) -> Self {
        let full_count = if share >= workers * MEMORY_BYTES {
            0
        } else {
            (share / 2 / MEMORY_BYTES).max(1)
        };
        Self {
            initial_bytes: ((share - full_count * MEMORY_BYTES) / workers).min(MEMORY_BYTES),
            full_count: full_count as u32,
            free: Arc::new(Semaphore::new(full_count as usize)),
            waiting: AtomicUsize::new(0),
        }
    }

    pub(crate) fn initial(&self) -> Heap {
        Heap {
            bytes: self.initial_bytes,
            permit: None,
        }
    }

    /// Blocks until `factor` full heaps are free, or all if there are fewer. Returns `None` after a cancellation.
    /// `end_idle` must end the idle workers that have a scarce heap.
    pub(crate) fn full(&self, factor: u32, cancel: &CancellationToken, end_idle: &dyn Fn()) -> Option<Heap> {
        let (bytes, count) = (MEMORY_BYTES * u64::from(factor), factor.min(self.full_count));
        if count == 0 {
            return Some(Heap { bytes, permit: None });
        }
        let permit = Arc::clone(&self.free)
            .try_acquire_many_owned(count)
            .ok()
            .or_else(|| {
                self.waiting.fetch_add(1, Ordering::SeqCst);
                end_idle();
                let permit = cancel.run_until_cancelled(Arc::clone(&self.free).acquire_many_owned(count));
                let permit = Handle::current().block_on(permit);
                self.waiting.fetch_sub(1, Ordering::SeqCst);
                permit?.ok()
            })?;
        Some(Heap {
            bytes,
            permit: Some(permit),
        })
    }

    /// Whether a request waits for a full heap. A worker that has one must then end instead of staying idle.
    pub(crate) fn are_awaited(&self) -> bool {
        self.waiting.load(Ordering::SeqCst) > 0
    }
}
