//! Merges the hand-offs between threads that one request, replication message or group commit causes.
//!
//! Waking a thread costs more than appending a small batch. Inside [`merge_hand_offs`], flush requests and task wake-ups
//! are therefore collected, and are handed over together when the scope ends. A Produce request with fifty small batches
//! then makes one flush request and wakes each replication stream once.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Wake, Waker};

use smallvec::SmallVec;
use storage::{FlushRequest, RequestFlow};
use tokio::sync::Notify;

use crate::Partition;

thread_local! {
    /// The hand-offs of the scope that this thread is in, if any.
    static PENDING: RefCell<Option<DeferredHandOffs>> = const { RefCell::new(None) };
}

#[derive(Default)]
struct DeferredHandOffs {
    wake_ups: SmallVec<Arc<Notify>, 4>,
    tasks: SmallVec<Waker, 4>,
    flushes: SmallVec<Arc<Partition>, 16>,
    writes: Vec<Arc<Partition>>,
    /// That of the client request whose flushes these are.
    flow: RequestFlow,
}

/// Ends the outermost scope when it is dropped. A panic must not leave a partition's flush unrequested.
struct DeferredWorkScopeGuard;

impl Drop for DeferredWorkScopeGuard {
    fn drop(&mut self) {
        let Some(pending) = PENDING.take() else {
            return;
        };
        for notify in pending.wake_ups {
            notify.notify_one();
        }
        pending.tasks.into_iter().for_each(Waker::wake);
        Partition::request_writes(pending.writes);
        request_flushes(&pending.flushes, pending.flow);
    }
}

/// Runs `work`, and then performs the hand-offs that it requested. `work` must not wait for any of them. A nested call
/// joins the outer scope.
pub fn merge_hand_offs<T>(work: impl FnOnce() -> T) -> T {
    let is_outermost = PENDING.with_borrow_mut(|pending| {
        let is_outermost = pending.is_none();
        pending.get_or_insert_default();
        is_outermost
    });
    let _guard = is_outermost.then(|| DeferredWorkScopeGuard);
    work()
}

/// Runs each poll of a client request's `future` inside [`merge_hand_offs`], so that its hand-offs happen whenever it waits
/// or ends.
pub async fn merge_hand_offs_of<F: Future>(flow: RequestFlow, future: F) -> F::Output {
    let mut future = pin!(future);
    poll_fn(|context| {
        merge_hand_offs(|| {
            PENDING.with_borrow_mut(|pending| pending.as_mut().expect("is in a scope").flow = flow);
            future.as_mut().poll(context)
        })
    })
    .await
}

/// Calls [`Notify::notify_one`], at the end of the current [`merge_hand_offs`] scope if there is one.
pub fn notify_after_hand_offs(notify: &Arc<Notify>) {
    let is_deferred = PENDING.with_borrow_mut(|pending| {
        let Some(DeferredHandOffs { wake_ups, .. }) = pending else {
            return false;
        };
        // A scope wakes few tasks many times. A duplicate that this misses costs only a second notification.
        let mut recent = wake_ups.iter().rev().take(8);
        if !recent.any(|known| Arc::ptr_eq(known, notify)) {
            wake_ups.push(Arc::clone(notify));
        }
        true
    });
    if !is_deferred {
        notify.notify_one();
    }
}

/// Wakes a task at the end of the waking thread's scope.
struct DeferredWaker(Waker);

impl Wake for DeferredWaker {
    fn wake(self: Arc<Self>) {
        // A runtime that shuts down may drop a sender after the thread's locals.
        let is_deferred = PENDING.try_with(|pending| {
            let mut pending = pending.borrow_mut();
            pending.as_mut().map(|pending| pending.tasks.push(self.0.clone()))
        });
        if !matches!(is_deferred, Ok(Some(()))) {
            self.0.wake_by_ref();
        }
    }
}

/// Awaits `future`. If a [`merge_hand_offs`] scope completes it, the task is woken only when that scope ends. It then finds
/// all the partitions and requests that one group commit has completed, instead of being woken for each.
pub(crate) async fn wake_after_hand_offs<F: Future + Unpin>(mut future: F) -> F::Output {
    let mut known: Option<Arc<DeferredWaker>> = None;
    poll_fn(|context| {
        known.take_if(|known| !known.0.will_wake(context.waker()));
        let deferred = known.get_or_insert_with(|| Arc::new(DeferredWaker(context.waker().clone())));
        Pin::new(&mut future).poll(&mut Context::from_waker(&Waker::from(Arc::clone(deferred))))
    })
    .await
}

/// Requests a flush of the partition's log, together with the scope's other flushes.
pub(crate) fn schedule_flush(partition: Arc<Partition>) {
    let alone = PENDING.with_borrow_mut(|pending| match pending {
        Some(pending) => {
            pending.flushes.push(partition);
            None
        }
        None => Some(partition),
    });
    if let Some(partition) = alone {
        request_flushes(&[partition], RequestFlow::Single);
    }
}

/// Requests a write of the partition's staged appends, together with the scope's other writes.
pub(crate) fn schedule_write(partition: Arc<Partition>) {
    merge_hand_offs(|| {
        PENDING.with_borrow_mut(|pending| {
            pending.as_mut().expect("is in a scope").writes.push(partition);
        });
    });
}

fn request_flushes(flushes: &[Arc<Partition>], flow: RequestFlow) {
    // A thread may serve several brokers if they share a process.
    for of_broker in flushes.chunk_by(|a, b| std::ptr::eq(a.flusher(), b.flusher())) {
        let requests = of_broker.iter().map(|partition| FlushRequest {
            log: partition.log(),
            listener: Arc::clone(partition) as _,
        });
        of_broker[0].flusher().request_many(requests, flow);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn is_notified(notify: &Notify) -> bool {
        notify.notified().now_or_never().is_some()
    }

    #[test]
    fn wake_ups_wait_for_the_outermost_scope() {
        let notify = Arc::default();
        merge_hand_offs(|| {
            merge_hand_offs(|| notify_after_hand_offs(&notify));
            assert!(!is_notified(&notify));
        });
        assert!(is_notified(&notify));
        notify_after_hand_offs(&notify);
        assert!(is_notified(&notify), "there is no scope");
    }

    #[test]
    fn a_task_is_woken_after_the_scope_that_completes_its_future() {
        struct NotifyingWaker(Notify);
        impl Wake for NotifyingWaker {
            fn wake(self: Arc<Self>) {
                self.0.notify_one();
            }
        }
        for is_in_scope in [true, false] {
            let (sender, receiver) = tokio::sync::oneshot::channel();
            let mut waiting = pin!(wake_after_hand_offs(receiver));
            // Only the latest waker counts.
            assert!(waiting.as_mut().now_or_never().is_none());
            let task = Arc::new(NotifyingWaker(Notify::new()));
            let waker = Waker::from(Arc::clone(&task));
            let polled = waiting.as_mut().poll(&mut Context::from_waker(&waker));
            assert!(polled.is_pending());
            if is_in_scope {
                merge_hand_offs(|| {
                    sender.send(7).expect("waiting");
                    assert!(!is_notified(&task.0));
                });
            } else {
                sender.send(7).expect("waiting");
            }
            assert!(is_notified(&task.0));
            assert_eq!(waiting.now_or_never(), Some(Ok(7)));
        }
    }

    #[test]
    fn a_panic_ends_the_scope() {
        let notify = Arc::default();
        let work = std::panic::AssertUnwindSafe(|| {
            merge_hand_offs(|| {
                notify_after_hand_offs(&notify);
                panic!("on purpose");
            });
        });
        assert!(std::panic::catch_unwind(work).is_err());
        assert!(is_notified(&notify));
    }

    #[tokio::test]
    async fn a_future_can_wait_for_its_own_hand_offs() {
        let notify = Arc::default();
        let waited = merge_hand_offs_of(RequestFlow::Single, async {
            notify_after_hand_offs(&notify);
            assert!(!is_notified(&notify));
            notify.notified().await;
            7
        });
        assert_eq!(waited.await, 7);
    }
}
