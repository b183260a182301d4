//! A queue for steps that move many bytes on an async worker.
//!
//! tokio runs tasks in the order in which they become ready: behind 500 that each copy a megabyte, a small request waits for all of
//! them. Here they wait outside the scheduler and are let in one by one, with a look at the sockets in between.
//!
//! A turn is only a moment to go on, not a permit: a future that nobody polls any more holds up no other.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// Smaller steps never wait.
const BULK_BYTES: usize = 64 << 10;
/// So many waiters keep a worker busy for a whole time slice.
const CROWD: usize = 16;

/// A clone is the same queue.
#[derive(Clone, Debug, Default)]
pub struct BulkQueue(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    waiting: VecDeque<oneshot::Sender<()>>,
    /// Tasks that give turns; at least one while anybody waits.
    dispatchers: usize,
}

impl BulkQueue {
    /// Waits until a step over so many bytes may be taken; the caller takes it before it awaits anything else.
    pub async fn turn(&self, bytes: usize) {
        if bytes < BULK_BYTES {
            return;
        }
        let (give, turn) = oneshot::channel();
        self.join(give);
        // A sender goes unused only with the runtime.
        let _ = turn.await;
    }

    fn join(&self, waiter: oneshot::Sender<()>) {
        let runtime = Handle::current();
        // One worker is left to everybody else.
        let most = (runtime.metrics().num_workers() - 1).max(1);
        let mut state = self.0.lock();
        state.waiting.push_back(waiter);
        if state.dispatchers < most {
            state.dispatchers += 1;
            drop(state);
            runtime.spawn(self.clone().dispatch());
        }
    }

    async fn dispatch(self) {
        while let Some(waiter) = self.next() {
            if waiter.send(()).is_ok() {
                // The task that was woken runs next on this worker, then what else is ready, then the I/O driver.
                tokio::task::yield_now().await;
            }
            // The kernel's scheduler has the same flaw: a thread that was woken waits until this one's time slice is over.
            if self.0.lock().waiting.len() > CROWD {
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
    async fn a_small_step_overtakes_hundreds_of_large_ones_which_keep_their_order() {
        let (queue, taken) = (BulkQueue::default(), Arc::new(Mutex::new(Vec::new())));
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
    async fn a_waiter_that_is_not_polled_holds_up_nobody() {
        let queue = BulkQueue::default();
        let mut forgotten = Box::pin(queue.turn(BULK_BYTES));
        assert!(poll!(&mut forgotten).is_pending());
        queue.turn(BULK_BYTES).await;
        assert!(poll!(&mut forgotten).is_ready());
    }
}
