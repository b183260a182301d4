//! Writes responses to a connection. Large ones are written in steps, interleaved with other clients. Records in files
//! are sent with `sendfile`.

use std::sync::LazyLock;
use std::{
    future::poll_fn,
    io::{self, IoSlice},
    os::fd::AsFd,
};

use bytes::{Buf, Bytes};
use replication::LargeCopyQueue;
use smallvec::SmallVec;
use storage::FileRange;
use tokio::io::{AsyncWrite, AsyncWriteExt, Interest};

use super::EncodedResponse;
use broker::clients::memory::{ClientMemoryPool, PAGE};
use broker::metric_names;
use server::listener::SniffedStream;
use server::listener::stall::StallTimer;

/// The maximum number of bytes sent from a segment file in one write, before other connections get a turn. Sending from
/// memory costs several times more, and has a lower limit.
const FILE_STEP: usize = 1 << 20;
const COPY_STEP: usize = 256 << 10;
/// Linux' `IOV_MAX`. A Fetch response has two slices per partition with records, so 500 of them leave in one write.
const SLICES_MAX: usize = 1024;

static BYTES_OUT: LazyLock<metrics::Counter> = LazyLock::new(|| metrics::counter!(metric_names::BYTES_OUT));

/// Writes responses. Fails with [`io::ErrorKind::TimedOut`] if the client stops reading.
pub(super) struct ResponseWriter<'a> {
    memory: &'a ClientMemoryPool,
    bulk: &'a LargeCopyQueue,
}

impl<'a> ResponseWriter<'a> {
    pub(super) fn new(memory: &'a ClientMemoryPool, bulk: &'a LargeCopyQueue) -> Self {
        Self { memory, bulk }
    }

    /// Writes one response. After an error the connection is unusable, because part of the response may have been sent.
    pub(super) async fn write(
        &self,
        stream: &mut SniffedStream,
        response: EncodedResponse,
    ) -> io::Result<()> {
        let size = response.size();
        // Without corking, each small piece between file ranges becomes its own packet and wakes the client.
        let corked = !response.files.is_empty();
        if let Some(socket) = stream.plain_socket().filter(|_| corked) {
            crate::os::set_cork(socket, true)?;
        }
        let (mut chunks, mut written) = (response.chunks, 0);
        for (before, range) in response.files {
            self.write_chunks(stream, &mut chunks[written..before]).await?;
            written = before;
            self.send_file(stream, range).await?;
        }
        self.write_chunks(stream, &mut chunks[written..]).await?;
        if let Some(socket) = stream.plain_socket().filter(|_| corked) {
            crate::os::set_cork(socket, false)?;
        }
        self.unless_stalled(stream.flush()).await?;
        BYTES_OUT.increment(size as u64);
        Ok(())
    }

    /// Writes chunks, freeing each one as soon as it is sent.
    async fn write_chunks(
        &self,
        stream: &mut (impl AsyncWrite + Unpin),
        mut chunks: &mut [Bytes],
    ) -> io::Result<()> {
        let mut left: usize = chunks.iter().map(Bytes::len).sum();
        while left > 0 {
            self.bulk.turn(left).await;
            let written = self
                .unless_stalled(stream.write_vectored(&next_step(chunks)))
                .await?;
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            chunks = advance(chunks, written);
            left -= written;
        }
        Ok(())
    }

    async fn send_file(&self, stream: &mut SniffedStream, mut range: FileRange) -> io::Result<()> {
        while range.remaining() > 0 {
            let socket = stream
                .plain_socket()
                .expect("only plaintext connections use zero-copy reads");
            self.bulk.turn(range.remaining()).await;
            let sending = socket.async_io(Interest::WRITABLE, || range.send(socket.as_fd(), FILE_STEP));
            if self.unless_stalled(sending).await?.is_none() {
                // This read is too small to need a memory reservation. It reopens the file and brings the following
                // pages into the cache.
                let read;
                (read, range) = tokio::task::spawn_blocking(move || (range.read(PAGE), range)).await?;
                self.write_chunks(stream, &mut [read?]).await?;
            }
        }
        Ok(())
    }

    async fn unless_stalled<T>(&self, step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        let mut stall = StallTimer::default();
        tokio::select! {
            biased;
            done = step => done,
            _ = poll_fn(|cx| stall.poll(cx, || self.memory.timeout())) => Err(io::ErrorKind::TimedOut.into()),
        }
    }
}

fn next_step(chunks: &[Bytes]) -> SmallVec<IoSlice<'_>, 16> {
    let mut room = COPY_STEP;
    let slices = chunks
        .iter()
        .filter(|chunk| !chunk.is_empty())
        .map_while(|chunk| {
            let len = chunk.len().min(room);
            room -= len;
            (len > 0).then(|| IoSlice::new(&chunk[..len]))
        });
    let mut step = SmallVec::with_capacity(chunks.len().min(SLICES_MAX));
    step.extend(slices.take(SLICES_MAX));
    step
}

/// Frees the chunks that are within the first `bytes`, and returns the rest.
fn advance(chunks: &mut [Bytes], mut bytes: usize) -> &mut [Bytes] {
    let mut sent = 0;
    for chunk in &mut *chunks {
        if bytes < chunk.len() {
            chunk.advance(bytes);
            break;
        }
        bytes -= std::mem::take(chunk).len();
        sent += 1;
    }
    &mut chunks[sent..]
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, duplex};

    use super::*;

    async fn write(mut stream: impl AsyncWrite + Unpin, chunks: &[Bytes]) -> io::Result<()> {
        let (memory, bulk) = (ClientMemoryPool::new(1 << 30), LargeCopyQueue::default());
        let writer = ResponseWriter::new(&memory, &bulk);
        writer.write_chunks(&mut stream, &mut chunks.to_vec()).await
    }

    #[tokio::test]
    async fn chunks_survive_partial_writes() {
        let chunks =
            [2, 0, COPY_STEP + 1, 3, 0].map(|len| (0..len).map(|at| (at % 251) as u8).collect::<Bytes>());
        for room in [1000, 2 * COPY_STEP] {
            let ((ours, mut theirs), mut read) = (duplex(room), Vec::new());
            tokio::try_join!(write(ours, &chunks), theirs.read_to_end(&mut read))
                .expect("both ends are open");
            assert!(read == chunks.concat());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_stops_reading_times_out() {
        let (ours, _theirs) = duplex(10);
        let error = write(ours, &[vec![0; 100].into()]).await.expect_err("stalled");
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }
}
