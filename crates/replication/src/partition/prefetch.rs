//! The parts of a replica that each batch uses, and that are loaded into the CPU's cache together.

use std::sync::Arc;

use storage::{NextWork, Prefetch, prefetch_shared};

use super::Partition;

impl Prefetch for Partition {
    fn prefetch(&self, work: NextWork, depth: usize) {
        match depth {
            0 => prefetch_shared(self),
            1 => {
                prefetch_shared(Arc::as_ptr(&self.listeners));
                if work == NextWork::Append {
                    self.strand.prefetch();
                }
                // If another thread holds the lock, that thread's core has the state.
                if let Some(core) = self.core.try_lock() {
                    core.offsets.log().prefetch(work, 0);
                    core.pending.prefetch();
                    core.tail.prefetch();
                }
            }
            _ => self.log.load().prefetch(work, depth - 1),
        }
    }
}
