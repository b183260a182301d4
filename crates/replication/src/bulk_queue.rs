//! A queue for operations that copy many bytes on an async worker.
//!
//! tokio runs tasks in the order in which they become ready, so a small request would wait behind 500 tasks that each
//! copy a megabyte. Large operations therefore wait here, outside the scheduler. They are admitted one at a time, and
//! the sockets are polled in between.
//!
//! Admission only wakes the waiter and holds no permit, so a future that is no longer polled blocks no other.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// The size in bytes from which reading or copying records counts as a large copy, which must wait its turn so that it
/// does not monopolize the async worker threads. Smaller operations never wait.
const BULK_BYTES: usize = 64 << 10;
/// The number of queued large copies that is enough to keep one async worker thread busy for a whole time slice.
const BUSY_WAITERS: usize = 16;

/// A queue that lets large reads and copies of record data run one at a time, so that they do not starve other tasks on
/// the async worker threads. Clones share the same queue.
#[derive(Clone, Debug, Default)]
pub struct LargeCopyQueue(Arc<Mutex<LargeCopyQueueState>>);

#[derive(Debug, Default)]
struct LargeCopyQueueState {
    waiting: VecDeque<oneshot::Sender<()>>,
    /// The number of tasks that are waking queued copies in turn. It is at least one while any copy is queued.
    dispatchers: usize,
}

impl LargeCopyQueue {
    /// Waits until it is the turn of a read or copy of `bytes` bytes. The caller must perform it before it awaits
    /// anything else.
    pub async fn turn(&self, bytes: usize) {
        if bytes < BULK_BYTES {
            return;
        }
        let (give, turn) = oneshot::channel();
        self.join(give);
        // The sender is dropped unused only when the runtime shuts down.
        let _ = turn.await;
    }

    fn join(&self, waiter: oneshot::Sender<()>) {
        let runtime = Handle::current();
        // Leave one worker for all other tasks.
        let limit = (runtime.metrics().num_workers() - 1).max(1);
        let mut state = self.0.lock();
        state.waiting.push_back(waiter);
        if state.dispatchers < limit {
            state.dispatchers += 1;
            drop(state);
            runtime.spawn(self.clone().dispatch());
        }
    }

    async fn dispatch(self) {
        while let Some(waiter) = self.next() {
            if waiter.send(()).is_ok() {
                // The woken task runs next on this worker, then the other ready tasks, then the I/O driver.
                tokio::task::yield_now().await;
            }
            // The kernel's scheduler has the same problem: a woken thread waits until this thread's time slice ends.
            if self.0.lock().waiting.len() > BUSY_WAITERS {
                std::thread::yield_now();
            }
        }
    }

    fn next(&self) -> Option<oneshot::Sender<()>> {
        let mut state = self.0.lock();
        let next = state.waiting.pop_front();
        state.dispatchers -= usize::from(next.is_none());
        next
    }
}

#[cfg(test)]
mod tests {
    use futures::{future::try_join_all, poll};

    use super::*;

    #[tokio::test]
    async fn a_small_copy_overtakes_large_ones_which_stay_in_order() {
        let (queue, taken) = (LargeCopyQueue::default(), Arc::new(Mutex::new(Vec::new())));
        let sizes: Vec<_> = (BULK_BYTES..BULK_BYTES + 500).collect();
        let steps = sizes.iter().chain(&[100]).map(|&bytes| {
            let (queue, taken) = (queue.clone(), Arc::clone(&taken));
            tokio::spawn(async move {
                queue.turn(bytes).await;
                taken.lock().push(bytes);
            })
        });
        try_join_all(steps).await.unwrap();
        assert_eq!(*taken.lock(), [vec![100], sizes].concat());
    }

    #[tokio::test]
    async fn an_unpolled_waiter_blocks_no_other() {
        let queue = LargeCopyQueue::default();
        let mut forgotten = Box::pin(queue.turn(BULK_BYTES));
        assert!(poll!(&mut forgotten).is_pending());
        queue.turn(BULK_BYTES).await;
        assert!(poll!(&mut forgotten).is_ready());
    }
}
