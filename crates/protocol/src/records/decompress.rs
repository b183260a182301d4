//! Streaming decompression of batches, with size limits.

use std::io::{self, BufReader, Cursor, Read};

use crate::batch::Compression;

use super::snappy;

/// Limits on the decompressed size of a batch.
///
/// A ratio limit alone would reject valid batches of repetitive records (Zstandard compresses a megabyte of one byte to
/// a few hundred bytes), so it applies only above a floor. A byte limit alone would let every batch cost that much.
/// Decompressed data is not retained, so the limits bound CPU time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DecompressionLimits {
    /// The decompressed size in bytes up to which a batch is always allowed, whatever its compression ratio.
    pub floor: u64,
    /// The maximum compression ratio of a batch whose decompressed size exceeds `floor`.
    pub ratio: u64,
    /// The absolute maximum decompressed size.
    pub ceiling: u64,
}

impl Default for DecompressionLimits {
    fn default() -> Self {
        Self {
            floor: 16 << 20,
            ratio: 256,
            ceiling: 256 << 20,
        }
    }
}

impl DecompressionLimits {
    /// The limits for batches that are already in the log. There is no ratio limit, because they were accepted once and
    /// may since have been recompressed to a smaller size.
    pub const STORED: Self = Self {
        floor: 256 << 20,
        ratio: 0,
        ceiling: 256 << 20,
    };

    /// The maximum decompressed size for `compressed` bytes of input.
    pub(super) fn limit(self, compressed: usize) -> u64 {
        (compressed as u64)
            .saturating_mul(self.ratio)
            .clamp(self.floor, self.ceiling.max(self.floor))
    }
}

/// The payload of the [`io::Error`] that reports that the size limit was exceeded.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the batch decompresses to more than {limit} bytes")]
pub(super) struct DecompressionLimitExceeded {
    pub(super) limit: u64,
}

/// A reader that yields at most a given number of bytes.
struct LimitedReader<R> {
    inner: R,
    left: u64,
    limit: u64,
}

impl<R: Read> Read for LimitedReader<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let read = self.inner.read(out)?;
        match self.left.checked_sub(read as u64) {
            Some(left) => {
                self.left = left;
                Ok(read)
            }
            None => Err(io::Error::other(DecompressionLimitExceeded { limit: self.limit })),
        }
    }
}

/// Bytes decompressed at a time.
pub(super) const CHUNK: usize = 32 << 10;

/// Decompresses `records` as a stream that is limited by `bounds`.
///
/// Uncompressed records are yielded unchanged, and `bounds` does not apply. If `records` is owned, the stream can be
/// stored and resumed on another thread.
pub fn open<'a>(
    compression: Compression,
    records: impl AsRef<[u8]> + Send + 'a,
    bounds: DecompressionLimits,
) -> io::Result<BufReader<Box<dyn Read + Send + 'a>>> {
    let limit = bounds.limit(records.as_ref().len());
    let stored = Cursor::new(records);
    let bounded: Box<dyn Read + Send + 'a> = match compression {
        Compression::None => Box::new(stored),
        Compression::Gzip => bound(flate2::bufread::MultiGzDecoder::new(stored), limit),
        Compression::Snappy => bound(snappy::SnappyReader::new(stored.into_inner()), limit),
        Compression::Lz4 => bound(lz4_flex::frame::FrameDecoder::new(stored), limit),
        Compression::Zstd => bound(zstd::stream::read::Decoder::with_buffer(stored)?, limit),
    };
    Ok(BufReader::with_capacity(CHUNK, bounded))
}

/// Wraps `inner` so that it fails after `limit` bytes.
pub(super) fn bound<'a>(inner: impl Read + Send + 'a, limit: u64) -> Box<dyn Read + Send + 'a> {
    Box::new(LimitedReader {
        inner,
        left: limit,
        limit,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_grow_with_the_compressed_size() {
        let bounds = DecompressionLimits::default();
        assert_eq!(bounds.limit(0), 16 << 20);
        assert_eq!(bounds.limit(100_000), 25_600_000);
        assert_eq!(bounds.limit(usize::MAX), 256 << 20);
    }
}
