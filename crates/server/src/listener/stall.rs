//! Closes a connection whose peer has stopped reading.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep_until};

/// How often the stall timeout is recomputed while a peer is not reading, because the timeout may shrink when memory
/// runs low.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Measures how long an I/O operation has made no progress.
#[derive(Debug, Default)]
pub struct StallTimer {
    began: Option<Instant>,
    look: Option<Pin<Box<Sleep>>>,
}

impl StallTimer {
    /// Resets the stall after progress.
    pub fn end(&mut self) {
        *self = Self::default();
    }

    /// Completes once the stall has lasted as long as the current value of `timeout`.
    pub fn poll(&mut self, cx: &mut Context<'_>, timeout: impl Fn() -> Duration) -> Poll<Duration> {
        let began = *self.began.get_or_insert_with(Instant::now);
        loop {
            let timeout = timeout();
            let left = timeout.saturating_sub(began.elapsed());
            if left.is_zero() {
                return Poll::Ready(timeout);
            }
            let look = || Box::pin(sleep_until(Instant::now() + left.min(RECHECK_INTERVAL)));
            ready!(self.look.get_or_insert_with(look).as_mut().poll(cx));
            self.look = None;
        }
    }
}

/// A stream whose writes time out when they make no progress. Otherwise a peer could pin the buffered data in memory
/// indefinitely.
#[derive(Debug)]
pub struct WriteTimeoutStream<S, P> {
    inner: S,
    /// How long a write may stall.
    timeout: P,
    stall: StallTimer,
}

impl<S, P: Fn() -> Duration> WriteTimeoutStream<S, P> {
    /// Wraps `inner`. `timeout` returns the current stall timeout.
    pub fn new(inner: S, timeout: P) -> Self {
        Self {
            inner,
            timeout,
            stall: StallTimer::default(),
        }
    }

    fn bounded<T>(&mut self, cx: &mut Context<'_>, polled: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if polled.is_ready() {
            self.stall.end();
            return polled;
        }
        let stalled = self.stall.poll(cx, &self.timeout);
        stalled.map(|_| Err(io::ErrorKind::TimedOut.into()))
    }
}

impl<S: AsyncRead + Unpin, P: Unpin> AsyncRead for WriteTimeoutStream<S, P> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_read(cx, buf)
    }
}

impl<S: AsyncWrite + Unpin, P: Fn() -> Duration + Unpin> AsyncWrite for WriteTimeoutStream<S, P> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.inner).poll_write(cx, buf);
        self.bounded(cx, polled)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.inner).poll_write_vectored(cx, bufs);
        self.bounded(cx, polled)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.inner).poll_flush(cx);
        self.bounded(cx, polled)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.inner).poll_shutdown(cx);
        self.bounded(cx, polled)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
    use tokio::time::sleep;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(5);

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_stops_reading_times_out() {
        let (ours, _theirs) = duplex(10);
        let mut stream = WriteTimeoutStream::new(ours, || LIMIT);
        let began = Instant::now();
        let error = stream.write_all(&[0; 100]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        assert_eq!(began.elapsed().as_secs(), LIMIT.as_secs());
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_reader_does_not_time_out() {
        let (ours, mut theirs) = duplex(10);
        let mut stream = WriteTimeoutStream::new(ours, || LIMIT);
        let reader = tokio::spawn(async move {
            let mut read = 0;
            while read < 100 {
                sleep(LIMIT / 2).await;
                read += theirs.read(&mut [0; 10]).await.unwrap();
            }
        });
        let began = Instant::now();
        stream.write_all(&[0; 100]).await.unwrap();
        assert!(began.elapsed() > 2 * LIMIT, "longer in all, with progress");
        reader.await.unwrap();
    }
}
