//! A byte queue that shares large buffers and coalesces small ones.

use std::collections::VecDeque;

use bytes::{Buf, BufMut, Bytes, BytesMut};

/// Buffers smaller than this are copied. That is cheaper, because one write takes only 16 buffers. A peer that sends
/// single bytes then uses no more memory than it has sent.
pub(super) const SHARED_BYTES: usize = 8 << 10;

#[derive(Debug, Default)]
pub(super) struct EncodedChunks {
    /// The completed chunks of encoded bytes, none of which is empty.
    closed: VecDeque<Bytes>,
    closed_bytes: usize,
    /// The chunk that is still being written, which follows the completed ones.
    open: BytesMut,
}

impl EncodedChunks {
    /// Appends a buffer.
    pub(super) fn push(&mut self, piece: Bytes) {
        if piece.len() < SHARED_BYTES {
            self.open.extend_from_slice(&piece);
            return;
        }
        self.closed_bytes += self.open.len() + piece.len();
        if !self.open.is_empty() {
            self.closed.push_back(self.open.split().freeze());
        }
        self.closed.push_back(piece);
    }

    /// Like [`Self::push`], but an empty queue shares even a small buffer, because that is usually a whole message.
    pub(super) fn push_received(&mut self, piece: Bytes) {
        if self.has_remaining() || piece.is_empty() {
            return self.push(piece);
        }
        self.closed_bytes = piece.len();
        self.closed.push_back(piece);
    }

    /// Makes room for `len` bytes that will be copied, so that a growing buffer does not copy them again.
    pub(super) fn reserve(&mut self, len: usize) {
        self.open.reserve(len);
    }

    /// Returns the buffer at the end of the queue, to which new bytes are written.
    pub(super) fn end(&mut self) -> &mut impl BufMut {
        &mut self.open
    }

    /// Takes the first chunk.
    pub(super) fn pop(&mut self) -> Option<Bytes> {
        self.has_remaining()
            .then(|| self.copy_to_bytes(self.chunk().len()))
    }
}

impl Buf for EncodedChunks {
    fn remaining(&self) -> usize {
        self.closed_bytes + self.open.len()
    }

    fn chunk(&self) -> &[u8] {
        self.closed.front().map_or(&self.open, |first| first)
    }

    fn advance(&mut self, mut count: usize) {
        while let Some(first) = self.closed.front_mut() {
            if count < first.len() {
                first.advance(count);
                self.closed_bytes -= count;
                return;
            }
            count -= first.len();
            self.closed_bytes -= first.len();
            self.closed.pop_front();
        }
        self.open.advance(count);
    }

    /// Takes the next bytes from the queue. They are copied only if they span more than one chunk.
    fn copy_to_bytes(&mut self, len: usize) -> Bytes {
        match self.closed.front() {
            None => self.open.split_to(len).freeze(),
            Some(first) if len <= first.len() => {
                let shared = first.slice(..len);
                self.advance(len);
                shared
            }
            Some(_) => {
                let mut gathered = BytesMut::with_capacity(len);
                gathered.put(self.take(len));
                gathered.freeze()
            }
        }
    }
}
