//! Consecutive batches that stay in the buffers of their appends, so that a leader sends them without joining them first.

use std::borrow::Cow;

use bytes::Bytes;
use smallvec::SmallVec;

/// A sequence of whole batches, in any number of buffers. Two are equal if their bytes are.
#[derive(Clone, Debug, Default)]
pub struct BatchChunks(SmallVec<Bytes, 1>);

impl BatchChunks {
    /// The total size in bytes.
    pub fn len(&self) -> usize {
        self.0.iter().map(Bytes::len).sum()
    }

    /// Whether there are no batches.
    pub fn is_empty(&self) -> bool {
        self.0.iter().all(Bytes::is_empty)
    }

    /// The buffers, in order.
    pub(crate) fn chunks(&self) -> &[Bytes] {
        &self.0
    }

    /// Removes the buffers, in order.
    pub(crate) fn drain(&mut self) -> impl Iterator<Item = Bytes> {
        self.0.drain(..)
    }

    /// Returns all bytes. They are copied only if they are in several buffers.
    pub(crate) fn contiguous(&self) -> Cow<'_, [u8]> {
        match &self.0[..] {
            [sole] => Cow::Borrowed(sole),
            chunks => Cow::Owned(chunks.concat()),
        }
    }

    /// Returns all bytes in one buffer. They are copied only if they are in several.
    pub fn into_bytes(mut self) -> Bytes {
        match self.0.len() {
            0 | 1 => self.0.pop().unwrap_or_default(),
            _ => self.0.concat().into(),
        }
    }
}

impl From<Bytes> for BatchChunks {
    fn from(batches: Bytes) -> Self {
        Self(SmallVec::from([batches]))
    }
}

impl FromIterator<Bytes> for BatchChunks {
    fn from_iter<I: IntoIterator<Item = Bytes>>(chunks: I) -> Self {
        Self(chunks.into_iter().collect())
    }
}

impl PartialEq for BatchChunks {
    fn eq(&self, other: &Self) -> bool {
        self.contiguous() == other.contiguous()
    }
}

impl Eq for BatchChunks {}
