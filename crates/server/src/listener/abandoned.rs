//! Finishes the HTTP and gRPC changes whose clients have gone away.
//!
//! hyper drops a request's future when its connection closes or its stream is reset. A change then continues in a task of its
//! own. If its body had not arrived in full, reading it fails, and nothing is changed. Clients that wait cause no task.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use axum::body::Body;
use axum::http::{Request, Response};
use bytes::Bytes;
use futures::future::BoxFuture;
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use protocol::log_limiter::LogRateLimiter;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::warn;

use super::{DRAIN, FINISH_TIMEOUT, Http2Windows};

/// The total size of the abandoned changes that one listener finishes at a time. Further ones are cancelled.
const BUDGET_BYTES: usize = 64 << 20;
/// The least that a change counts, which limits their number to 1,024.
const MIN_CHARGE_BYTES: usize = 64 << 10;
/// The most that a change counts. A longer body is a stream, whose handler does not keep what it has written.
const MAX_CHARGE_BYTES: usize = 16 << 20;

type ResponseFuture = BoxFuture<'static, Response<Body>>;

/// The abandoned changes of one listener. Clones share the budget.
#[derive(Clone, Debug)]
pub(super) struct AbandonedChanges {
    budget: Arc<Semaphore>,
    log_limiter: LogRateLimiter,
    stop: CancellationToken,
    tasks: TaskTracker,
}

impl AbandonedChanges {
    /// After `stop`, the changes have as long as the open connections. A shutdown waits for them through `tasks`.
    pub(super) fn new(stop: CancellationToken, tasks: TaskTracker) -> Self {
        Self {
            budget: Arc::new(Semaphore::new(BUDGET_BYTES)),
            log_limiter: LogRateLimiter::new(),
            stop,
            tasks,
        }
    }

    /// Starts a change with `handle`. It is finished even if the result is dropped without having been polled.
    pub(super) fn protect(
        &self,
        request: Request<Body>,
        handle: impl FnOnce(Request<Body>) -> ResponseFuture,
    ) -> ProtectedChange {
        let bytes = Arc::new(AtomicUsize::new(unread_bytes(request.body())));
        let request = request.map(|inner| {
            let bytes = Arc::clone(&bytes);
            Body::new(MeasuredBody {
                inner,
                read: 0,
                bytes,
            })
        });
        ProtectedChange {
            response: Some(handle(request)),
            bytes,
            changes: self.clone(),
        }
    }

    fn finish(&self, response: ResponseFuture, bytes: usize) {
        let charge = bytes.clamp(MIN_CHARGE_BYTES, MAX_CHARGE_BYTES) as u32;
        let Ok(permit) = Arc::clone(&self.budget).try_acquire_many_owned(charge) else {
            return self.log_cancelled("too many such changes are unfinished");
        };
        let changes = self.clone();
        let tracked = self.tasks.token();
        supervision::spawn_contained("abandoned request", async move {
            let _held = (permit, tracked);
            let stopped = async {
                changes.stop.cancelled().await;
                sleep(DRAIN).await;
            };
            tokio::select! {
                () = stopped => changes.log_cancelled("the node is stopping"),
                finished = timeout(FINISH_TIMEOUT, response) => if finished.is_err() {
                    changes.log_cancelled("it took too long");
                },
            }
        });
    }

    fn log_cancelled(&self, why: &str) {
        if let Some(turn) = self.log_limiter.may_log() {
            warn!(
                "cancelled a change whose client had gone away, because {why}; clients should wait for their responses{turn}"
            );
        }
    }
}

/// The response to a change. Dropping it early does not cancel the change.
pub(super) struct ProtectedChange {
    response: Option<ResponseFuture>,
    /// The estimated size of the request's body.
    bytes: Arc<AtomicUsize>,
    changes: AbandonedChanges,
}

impl Future for ProtectedChange {
    type Output = Response<Body>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        // The future is taken out meanwhile, so that one that panics is never polled again.
        let Some(mut response) = self.response.take() else {
            return Poll::Pending;
        };
        let polled = response.as_mut().poll(cx);
        if polled.is_pending() {
            self.response = Some(response);
        }
        polled
    }
}

impl Drop for ProtectedChange {
    fn drop(&mut self) {
        if let Some(response) = self.response.take()
            && tokio::runtime::Handle::try_current().is_ok()
        {
            self.changes.finish(response, self.bytes.load(Ordering::Relaxed));
        }
    }
}

/// The rest of a body's declared length or, without one, what flow control lets a client send ahead.
fn unread_bytes(body: &Body) -> usize {
    match body.size_hint().exact() {
        _ if body.is_end_stream() => 0,
        Some(bytes) => usize::try_from(bytes).unwrap_or(usize::MAX),
        None => Http2Windows::CLIENTS.stream as usize,
    }
}

/// A request's body that keeps the estimate of its size up to date.
struct MeasuredBody {
    inner: Body,
    read: usize,
    bytes: Arc<AtomicUsize>,
}

impl HttpBody for MeasuredBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let frame = ready!(Pin::new(&mut self.inner).poll_frame(cx));
        let mut unread = 0;
        if let Some(Ok(frame)) = &frame {
            self.read = self.read.saturating_add(frame.data_ref().map_or(0, Bytes::len));
            unread = unread_bytes(&self.inner);
        }
        self.bytes
            .store(self.read.saturating_add(unread), Ordering::Relaxed);
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;
    use tokio::time::Instant;

    use super::*;

    /// Abandons a change with a body of `bytes`. It waits for the returned sender, which is closed once the change has ended.
    fn abandon(changes: &AbandonedChanges, bytes: usize) -> oneshot::Sender<()> {
        let (release, released) = oneshot::channel();
        drop(changes.protect(Request::new(Body::from(vec![0; bytes])), |_| {
            Box::pin(async {
                released.await.ok();
                Response::default()
            })
        }));
        release
    }

    #[tokio::test(start_paused = true)]
    async fn abandoned_changes_are_bounded_in_number_size_and_time() {
        let changes = AbandonedChanges::new(CancellationToken::new(), TaskTracker::new());
        for (bytes, count) in [(0, 1024), (MAX_CHARGE_BYTES, 4)] {
            let began = Instant::now();
            let running: Vec<_> = (0..count).map(|_| abandon(&changes, bytes)).collect();
            assert!(running.iter().all(|change| !change.is_closed()));
            assert!(abandon(&changes, 0).is_closed());
            drop(changes.budget.acquire_many(BUDGET_BYTES as u32).await);
            assert!(running.iter().all(oneshot::Sender::is_closed));
            assert_eq!(began.elapsed(), FINISH_TIMEOUT);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_shutdown_waits_a_limited_time_for_an_abandoned_change() {
        let (stop, tasks, began) = (CancellationToken::new(), TaskTracker::new(), Instant::now());
        let change = abandon(&AbandonedChanges::new(stop.clone(), tasks.clone()), 0);
        stop.cancel();
        tasks.close();
        tasks.wait().await;
        assert!(change.is_closed());
        assert_eq!(began.elapsed(), DRAIN);
    }
}
