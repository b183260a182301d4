//! Recompresses a batch without changing the bytes of its records.

use std::io::{self, Read, Write};

use super::snappy;
use crate::batch::{self, Compression, DELETE_HORIZON_BIT, HEADER_LEN, LENGTH_OVERHEAD};
use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};

/// The codec and level with which to compress a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TargetCodecAndLevel {
    /// The codec.
    pub compression: Compression,
    /// The compression level, as in `compression.gzip.level` and similar keys. `None` uses the codec's default.
    pub level: Option<i32>,
}

impl From<Compression> for TargetCodecAndLevel {
    fn from(compression: Compression) -> Self {
        Self {
            compression,
            level: None,
        }
    }
}

/// Zstandard's own default level, which Kafka's `compression.zstd.level` has too.
const ZSTD_LEVEL: i32 = 3;

/// The position of the attributes' low byte in a batch.
const ATTRIBUTES_LOW_AT: usize = 22;

/// Why a batch could not be recompressed.
#[derive(Debug)]
pub enum RecompressError {
    /// The result would be larger than the limit.
    TooLarge,
    /// The records could not be decompressed.
    Open(io::Error),
}

/// Builds a batch of at most `limit` bytes by compressing the records from `opened` with `target`. It keeps the header
/// of `original`, except for the compression, length and checksum.
///
/// The [delete horizon](batch::BatchHeader::delete_horizon) flag is cleared. Only compaction may set it, and does so
/// afterwards. A flag that a client set is dropped, as in Kafka.
pub fn recompress(
    original: &[u8],
    mut opened: impl Read,
    target: impl Into<TargetCodecAndLevel>,
    limit: usize,
) -> Result<Vec<u8>, RecompressError> {
    let target = target.into();
    let mut out = LimitedVec {
        bytes: original[..HEADER_LEN].to_vec(),
        limit,
        full: false,
    };
    let copied = match target.compression {
        Compression::None => io::copy(&mut opened, &mut out).map(drop),
        Compression::Gzip => {
            let level = target.level.and_then(|level| u32::try_from(level).ok());
            let level = level.map_or_else(flate2::Compression::default, flate2::Compression::new);
            let mut encoder = flate2::write::GzEncoder::new(&mut out, level);
            io::copy(&mut opened, &mut encoder).and_then(|_| encoder.finish().map(drop))
        }
        Compression::Snappy => snappy::SnappyWriter::new(&mut out).and_then(|mut encoder| {
            io::copy(&mut opened, &mut encoder).and_then(|_| encoder.finish().map(drop))
        }),
        Compression::Lz4 if target.level.is_some() => {
            compress_high(&mut opened, &mut out, target.level.unwrap_or_default())
        }
        Compression::Lz4 => {
            // Kafka's own clients write this block size, and some of them can read no other.
            let info = FrameInfo::new()
                .block_size(BlockSize::Max64KB)
                .block_mode(BlockMode::Independent);
            let mut encoder = FrameEncoder::with_frame_info(info, &mut out);
            io::copy(&mut opened, &mut encoder)
                .and_then(|_| encoder.finish().map(drop).map_err(io::Error::from))
        }
        Compression::Zstd => {
            let level = target.level.unwrap_or(ZSTD_LEVEL);
            zstd::stream::write::Encoder::new(&mut out, level).and_then(|mut encoder| {
                io::copy(&mut opened, &mut encoder).and_then(|_| encoder.finish().map(drop))
            })
        }
    };
    if let Err(error) = copied {
        return Err(if out.full {
            RecompressError::TooLarge
        } else {
            RecompressError::Open(error)
        });
    }
    let mut bytes = out.bytes;
    let length = i32::try_from(bytes.len() - LENGTH_OVERHEAD).map_err(|_| RecompressError::TooLarge)?;
    bytes[LENGTH_OVERHEAD - 4..LENGTH_OVERHEAD].copy_from_slice(&length.to_be_bytes());
    bytes[ATTRIBUTES_LOW_AT] =
        bytes[ATTRIBUTES_LOW_AT] & !(0x07 | DELETE_HORIZON_BIT as u8) | code(target.compression);
    batch::renew_crc(&mut bytes);
    Ok(bytes)
}

/// Compresses with LZ4's high-compression mode, in the same frame format as the fast mode.
fn compress_high(opened: &mut impl Read, out: &mut LimitedVec, level: i32) -> io::Result<()> {
    /// The lowest LZ4 level that selects the high-compression mode. Below it the library uses its fast compressor.
    const LOWEST: u32 = 3;
    let mut encoder = lz4::EncoderBuilder::new()
        .block_size(lz4::BlockSize::Max64KB)
        .block_mode(lz4::BlockMode::Independent)
        .checksum(lz4::ContentChecksum::NoChecksum)
        .level(u32::try_from(level).unwrap_or(0).max(LOWEST))
        .build(out)?;
    let copied = io::copy(opened, &mut encoder).map(drop);
    copied.and_then(|()| encoder.finish().1)
}

/// A buffer that rejects writes beyond its limit.
struct LimitedVec {
    bytes: Vec<u8>,
    limit: usize,
    /// Whether a write was rejected.
    full: bool,
}

impl Write for LimitedVec {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if bytes.len() > self.limit.saturating_sub(self.bytes.len()) {
            self.full = true;
            return Err(io::ErrorKind::WriteZero.into());
        }
        self.bytes.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

const fn code(compression: Compression) -> u8 {
    match compression {
        Compression::None => 0,
        Compression::Gzip => 1,
        Compression::Snappy => 2,
        Compression::Lz4 => 3,
        Compression::Zstd => 4,
    }
}
