//! The set of futures that a stream's task awaits concurrently.

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;

/// A [`FuturesUnordered`] that avoids needless yields. The plain type yields to the runtime whenever it has polled all
/// of its futures, and tokio then wakes a second worker. With one append at a time, that happens for every append. To
/// prevent it, this set always contains one extra pending future that is never polled again.
pub(super) struct InFlightFutures<T>(FuturesUnordered<BoxFuture<'static, T>>);

impl<T: Send + 'static> InFlightFutures<T> {
    pub(super) fn new() -> Self {
        let set = Self(FuturesUnordered::new());
        set.push(Box::pin(std::future::pending()));
        set
    }

    pub(super) fn push(&self, future: BoxFuture<'static, T>) {
        self.0.push(future);
    }

    pub(super) fn len(&self) -> usize {
        self.0.len() - 1
    }

    /// Returns the output of the next future that completes. It is cancel-safe.
    pub(super) async fn next(&mut self) -> T {
        self.0.next().await.expect("one member never ends")
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Context, Poll, Wake, Waker};

    use tokio::sync::oneshot;

    use super::*;

    #[derive(Default)]
    struct Wakes(AtomicUsize);

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn a_waiting_task_is_not_woken_early() {
        let wakes = Arc::new(Wakes::default());
        let waker = Waker::from(Arc::clone(&wakes));
        let poll = |set: &mut InFlightFutures<_>| pin!(set.next()).poll(&mut Context::from_waker(&waker));
        let mut set = InFlightFutures::new();
        assert_eq!((poll(&mut set), set.len()), (Poll::Pending, 0));

        let (done, result) = oneshot::channel();
        set.push(Box::pin(result));
        wakes.0.store(0, Ordering::Relaxed);
        assert_eq!((poll(&mut set), set.len()), (Poll::Pending, 1));
        assert_eq!(wakes.0.load(Ordering::Relaxed), 0);

        done.send(7).expect("it is waited for");
        assert_eq!(wakes.0.load(Ordering::Relaxed), 1);
        assert_eq!((poll(&mut set), set.len()), (Poll::Ready(Ok(7)), 0));
    }
}
