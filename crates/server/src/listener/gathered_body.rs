//! Sends several chunks of a response as one HTTP/2 frame, with a vectored write. Otherwise a replication stream would
//! need either a system call for each batch, or a copy of it.

use std::collections::VecDeque;
use std::io::IoSlice;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use hyper::body::{Body, Frame, SizeHint};

/// The size at which a frame takes no further chunk.
const FRAME_BYTES: usize = 256 << 10;
/// A chunk of this size ends its frame, because the receiver keeps the whole frame for as long as it needs the chunk.
const LARGE_CHUNK_BYTES: usize = 64 << 10;

/// The chunks of one frame. `first` is empty only if all of them are.
#[derive(Debug, Default)]
pub(super) struct GatheredChunks {
    first: Bytes,
    rest: VecDeque<Bytes>,
    len: usize,
}

impl GatheredChunks {
    /// Adds a chunk, and returns whether the frame has room for another.
    fn push(&mut self, chunk: Bytes) -> bool {
        let is_large = chunk.len() >= LARGE_CHUNK_BYTES;
        self.len += chunk.len();
        if self.first.is_empty() {
            self.first = chunk;
        } else {
            self.rest.push_back(chunk);
        }
        !is_large && self.len < FRAME_BYTES
    }
}

impl Buf for GatheredChunks {
    fn remaining(&self) -> usize {
        self.len
    }

    fn chunk(&self) -> &[u8] {
        &self.first
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let chunks = std::iter::once(&self.first).chain(&self.rest);
        let mut count = 0;
        for (slice, chunk) in slices.iter_mut().zip(chunks.filter(|chunk| !chunk.is_empty())) {
            *slice = IoSlice::new(chunk);
            count += 1;
        }
        count
    }

    fn advance(&mut self, mut count: usize) {
        self.len -= count;
        while count >= self.first.len()
            && let Some(next) = self.rest.pop_front()
        {
            count -= std::mem::replace(&mut self.first, next).len();
        }
        self.first.advance(count);
    }
}

type NextFrame<T> = Poll<Option<Result<Frame<T>, axum::Error>>>;

/// A response's body that joins the chunks that are ready. It never waits for more.
pub(super) struct GatheredBody {
    inner: axum::body::Body,
    gathers: bool,
    /// The trailers, the error or the end that followed the last frame's chunks.
    ending: NextFrame<Bytes>,
}

impl GatheredBody {
    /// Without `gathers`, each chunk stays a frame, and the body is not read ahead.
    pub(super) fn new(inner: axum::body::Body, gathers: bool) -> Self {
        Self {
            inner,
            gathers,
            ending: Poll::Pending,
        }
    }

    fn gather(&mut self, mut chunk: Bytes, cx: &mut Context<'_>) -> GatheredChunks {
        let mut chunks = GatheredChunks::default();
        while chunks.push(chunk) && self.gathers {
            match Pin::new(&mut self.inner).poll_frame(cx) {
                Poll::Ready(Some(Ok(frame))) if frame.is_data() => {
                    chunk = frame.into_data().unwrap_or_default();
                }
                other => {
                    self.ending = other;
                    break;
                }
            }
        }
        chunks
    }
}

impl Body for GatheredBody {
    type Data = GatheredChunks;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> NextFrame<GatheredChunks> {
        let next = match std::mem::replace(&mut self.ending, Poll::Pending) {
            Poll::Ready(ending) => ending,
            Poll::Pending => ready!(Pin::new(&mut self.inner).poll_frame(cx)),
        };
        Poll::Ready(next).map_ok(|frame| frame.map_data(|chunk| self.gather(chunk, cx)))
    }

    fn is_end_stream(&self) -> bool {
        self.ending.is_pending() && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use futures::{StreamExt, stream};

    use super::*;

    /// Returns the sizes of the frames of a body that has these chunks and then waits. `None` is an error.
    fn frames(sizes: &[Option<usize>], gathers: bool) -> Vec<Option<usize>> {
        let chunks =
            stream::iter(sizes.to_vec()).map(|size| size.map(|size| vec![0_u8; size]).ok_or("failed"));
        let mut body = GatheredBody::new(
            axum::body::Body::from_stream(chunks.chain(stream::pending())),
            gathers,
        );
        let mut frames = Vec::new();
        while let Poll::Ready(Some(frame)) =
            Pin::new(&mut body).poll_frame(&mut Context::from_waker(Waker::noop()))
        {
            frames.push(frame.ok().map(|frame| frame.into_data().unwrap().remaining()));
        }
        frames
    }

    #[test]
    fn ready_chunks_share_a_frame_of_limited_size() {
        assert_eq!(frames(&[Some(50_000); 7], true), [Some(300_000), Some(50_000)]);
        assert_eq!(
            frames(&[Some(1), Some(70_000), Some(2)], true),
            [Some(70_001), Some(2)]
        );
        assert_eq!(frames(&[Some(1), Some(2), None], true), [Some(3), None]);
        assert_eq!(frames(&[Some(1), Some(2)], false), [Some(1), Some(2)]);
    }

    #[test]
    fn a_partial_write_continues_at_the_next_byte() {
        for written in 0..=6 {
            let mut chunks = GatheredChunks::default();
            for chunk in ["", "ab", "", "c", "def", ""] {
                chunks.push(chunk.into());
            }
            chunks.advance(written);
            let mut slices = [IoSlice::new(&[]); 4];
            let count = chunks.chunks_vectored(&mut slices);
            let rest: Vec<u8> = slices[..count].iter().flat_map(|slice| slice.to_vec()).collect();
            assert_eq!(rest, b"abcdef"[written..]);
            assert_eq!(chunks.copy_to_bytes(chunks.remaining()), rest);
        }
    }
}
