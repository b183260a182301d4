//! Reads a connection's requests one at a time. A large request is read only after memory is reserved for it.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt};
use futures::{Stream, StreamExt};
use replication::LargeCopyQueue;
use tokio::io::AsyncRead;
use tokio_util::codec::FramedRead;

use super::frame::{DecodedFrame, FrameDecoder, FrameError, FrameSizeLimits};
use broker::clients::memory::{ClientMemoryPool, MemoryReservation};
use server::listener::stall::StallTimer;

/// The initial capacity of the read buffer.
const CAPACITY: usize = 16 * 1024;
/// The size above which a request frame is read in pieces that are interleaved with other connections' large reads and
/// writes. It exceeds a usual Produce request. Such frames fill newly allocated memory, which is slow.
const BULK_FRAME: usize = 2 << 20;

/// A client's stream of frames. It enforces the memory budget and times out a client that stalls while holding memory.
pub(crate) struct FrameReader<R> {
    cut: FramedRead<R, FrameDecoder>,
    memory: ClientMemoryPool,
    bulk: LargeCopyQueue,
    /// The size of the incoming frame, if it is large.
    size: usize,
    /// The wait for this connection's turn to read the next piece of a large frame. Large transfers take turns so that
    /// they do not delay other clients.
    piece: Option<BoxFuture<'static, ()>>,
    /// The pending memory reservation for a large frame. Nothing is read until it is granted.
    turn: Option<BoxFuture<'static, MemoryReservation>>,
    coming: Option<PartialFrame>,
    /// See [`ClientMemoryPool::for_request_of`].
    is_overloading: bool,
}

/// An undecoded request.
#[derive(Debug)]
pub(crate) struct RequestFrame {
    /// The frame without its length prefix.
    pub(crate) bytes: Bytes,
    /// The memory reservation, which must live as long as any data derived from the request.
    pub(crate) held: MemoryReservation,
}

/// A large frame that has its memory reservation and is still arriving.
struct PartialFrame {
    held: MemoryReservation,
    arrived: usize,
    stall: StallTimer,
}

impl<R: AsyncRead> FrameReader<R> {
    /// Creates a stream that rejects frames above `largest` bytes.
    pub(crate) fn new(read: R, largest: usize, memory: ClientMemoryPool, bulk: LargeCopyQueue) -> Self {
        Self {
            cut: FramedRead::with_capacity(read, FrameDecoder::new(largest), CAPACITY),
            memory,
            bulk,
            size: 0,
            piece: None,
            turn: None,
            coming: None,
            is_overloading: false,
        }
    }

    /// The underlying connection, for writing.
    pub(crate) fn stream(&mut self) -> &mut R {
        self.cut.get_mut()
    }

    /// Records whether the client's last request waited for overloaded disks.
    pub(crate) fn set_overloading(&mut self, is_overloading: bool) {
        self.is_overloading = is_overloading;
    }

    /// Applies these frame size limits from the next frame on.
    pub(crate) fn expect(&mut self, bounds: FrameSizeLimits) {
        self.cut.decoder_mut().expect(bounds);
    }

    /// Polls for this connection's turn to read the next piece of a large frame. Large transfers take turns so that
    /// they do not delay other clients.
    fn poll_piece(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.size > BULK_FRAME {
            let (bulk, size) = (self.bulk.clone(), self.size);
            let turn = || async move { bulk.turn(size).await }.boxed();
            ready!(self.piece.get_or_insert_with(turn).as_mut().poll(cx));
            self.piece = None;
        }
        Poll::Ready(())
    }

    /// Ready with an error once the client has stalled in a large frame for too long.
    fn poll_stall(&mut self, cx: &mut Context<'_>) -> Poll<FrameError> {
        let Some(coming) = &mut self.coming else {
            return Poll::Pending;
        };
        let arrived = self.cut.read_buffer().len();
        if arrived != coming.arrived {
            coming.arrived = arrived;
            coming.stall.end();
        }
        let timeout = || self.memory.timeout();
        coming.stall.poll(cx, timeout).map(FrameError::Stalled)
    }
}

impl<R: AsyncRead + Unpin> Stream for FrameReader<R> {
    type Item = Result<RequestFrame, FrameError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        loop {
            if let Some(turn) = &mut this.turn {
                let held = ready!(turn.as_mut().poll(cx));
                this.turn = None;
                this.coming = Some(PartialFrame {
                    held,
                    arrived: 0,
                    stall: StallTimer::default(),
                });
            }
            ready!(this.poll_piece(cx));
            let Poll::Ready(cut) = this.cut.poll_next_unpin(cx) else {
                return this.poll_stall(cx).map(|error| Some(Err(error)));
            };
            match cut.transpose()? {
                None => return Poll::Ready(None),
                Some(DecodedFrame::PartialFrame(size)) => {
                    this.size = size;
                    this.turn = Some(
                        this.memory
                            .clone()
                            .for_request_of(size, this.is_overloading)
                            .boxed(),
                    );
                }
                Some(DecodedFrame::Whole(bytes)) => {
                    this.size = 0;
                    let held = this.coming.take().map(|coming| coming.held);
                    let held = held.unwrap_or_default();
                    return Poll::Ready(Some(Ok(RequestFrame { bytes, held })));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::{AsyncWriteExt, duplex};

    use super::*;

    const MIB: usize = 1 << 20;

    fn frame(size: usize) -> Vec<u8> {
        let mut frame = vec![7; 4 + size];
        frame[..4].copy_from_slice(&(size as i32).to_be_bytes());
        frame
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_request_waits_until_another_releases_its_memory() {
        let memory = ClientMemoryPool::new(4 * MIB);
        let (theirs, ours) = duplex(MIB);
        let (mut client, mut other) = (theirs, duplex(MIB));
        let mut first = FrameReader::new(ours, 100 * MIB, memory.clone(), LargeCopyQueue::default());
        let mut second = FrameReader::new(other.1, 100 * MIB, memory.clone(), LargeCopyQueue::default());
        tokio::spawn(async move { client.write_all(&frame(3 * MIB)).await.map(|()| client) });
        let writing = tokio::spawn(async move {
            other.0.write_all(&frame(100)).await?;
            other.0.write_all(&frame(2 * MIB)).await.map(|()| other.0)
        });
        let large = first.next().await.expect("a frame").expect("whole");
        assert_eq!(memory.held(), 3 * MIB);
        let small = second.next().await.expect("a frame").expect("whole");
        assert_eq!(small.bytes.len(), 100, "small ones do not wait");
        let waited = tokio::time::timeout(Duration::from_secs(60), second.next()).await;
        assert!(waited.is_err(), "there is no memory");
        drop(large);
        let next = second.next().await.expect("a frame").expect("whole");
        assert_eq!((next.bytes.len(), memory.held()), (2 * MIB, 2 * MIB));
        drop(next);
        assert_eq!(memory.held(), 0);
        drop(writing.await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_partial_request_times_out() {
        let memory = ClientMemoryPool::new(64 * MIB);
        let (mut client, ours) = duplex(MIB);
        let mut frames = FrameReader::new(ours, 100 * MIB, memory.clone(), LargeCopyQueue::default());
        client
            .write_all(&frame(30 * MIB)[..MIB])
            .await
            .expect("it is read");
        let began = tokio::time::Instant::now();
        let error = frames.next().await.expect("no end").expect_err("stalled");
        assert!(error.to_string().contains("30s"), "{error}");
        assert_eq!(began.elapsed().as_secs(), 30);
        drop(frames);
        assert_eq!(memory.held(), 0);
    }
}
