//! Decompresses a small LZ4 or Zstandard batch in one call, into a buffer that its thread reuses.
//!
//! A [stream](super::open) allocates a decoder for each batch and copies the output. For LZ4 it also zeroes a whole block
//! of up to 4 MiB. This module succeeds only where the stream yields the same bytes, and leaves every rejection to it.

use std::cell::Cell;

use twox_hash::XxHash32;
use zstd::zstd_safe::{DCtx, find_frame_compressed_size, get_frame_content_size};

use super::plain::lz4_frame::{CONTENT_CHECKSUM, FLAGS, MAGIC, NOT_COMPRESSED};
use crate::batch::Compression;

/// The largest output of [`with_decompressed`].
pub const ONE_SHOT_BYTES: usize = 128 << 10;

/// Why a batch must be decompressed as a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OneShotError {
    /// It has another codec, or a framing that is unusual or invalid.
    Unsupported,
    /// It decompresses to more than [`ONE_SHOT_BYTES`], or its blocks are corrupt.
    TooLargeOrCorrupt,
}

thread_local! {
    static OUTPUT: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
    /// One-shot decompression allocates no window, so no input makes this grow.
    static ZSTD: Cell<Option<DCtx<'static>>> = const { Cell::new(None) };
}

/// Calls `read` with the decompressed `records`. The calling thread keeps less than 300 KiB until it ends.
pub fn with_decompressed<T>(
    compression: Compression,
    records: &[u8],
    read: impl FnOnce(&[u8]) -> T,
) -> Result<T, OneShotError> {
    let decompress = match compression {
        Compression::Lz4 => decompress_lz4,
        Compression::Zstd => decompress_zstd,
        Compression::None | Compression::Gzip | Compression::Snappy => return Err(OneShotError::Unsupported),
    };
    let mut output = OUTPUT.take();
    output.resize(ONE_SHOT_BYTES, 0);
    let result = decompress(records, &mut output).map(|len| read(&output[..len]));
    OUTPUT.set(output);
    result
}

fn decompress_zstd(frame: &[u8], output: &mut [u8]) -> Result<usize, OneShotError> {
    const SINGLE_SEGMENT: u8 = 0b0010_0000;
    /// A stream accepts every window with up to this exponent.
    const MAX_WINDOW_LOG: u8 = 26;

    let (&[0x28, 0xB5, 0x2F, 0xFD, flags, window, ..], Ok(size)) = (frame, get_frame_content_size(frame))
    else {
        return Err(OneShotError::Unsupported);
    };
    let size = size.unwrap_or(output.len() as u64);
    if size > output.len() as u64 {
        return Err(OneShotError::TooLargeOrCorrupt);
    }
    // Only a stream enforces the window, which makes no difference if the whole content fits in it.
    let window_log = 10 + (window >> 3);
    let fits_window =
        flags & SINGLE_SEGMENT != 0 || (window_log <= MAX_WINDOW_LOG && size <= 1 << window_log);
    if !fits_window || find_frame_compressed_size(frame) != Ok(frame.len()) {
        return Err(OneShotError::Unsupported);
    }
    let mut context = ZSTD
        .take()
        .or_else(DCtx::try_create)
        .ok_or(OneShotError::Unsupported)?;
    let len = context
        .decompress(output, frame)
        .map_err(|_| OneShotError::TooLargeOrCorrupt)?;
    ZSTD.set(Some(context));
    Ok(len)
}

fn decompress_lz4(frame: &[u8], output: &mut [u8]) -> Result<usize, OneShotError> {
    let Some(
        &[
            flags,
            block_size @ (0x40 | 0x50 | 0x60 | 0x70),
            checksum,
            ref blocks @ ..,
        ],
    ) = frame.strip_prefix(&MAGIC)
    else {
        return Err(OneShotError::Unsupported);
    };
    if flags & !CONTENT_CHECKSUM != FLAGS
        || checksum != (XxHash32::oneshot(0, &[flags, block_size]) >> 8) as u8
    {
        return Err(OneShotError::Unsupported);
    }
    let max_block = 1_usize << (8 + 2 * (block_size >> 4));
    let (mut rest, mut len) = (blocks, 0);
    let trailer = loop {
        let (prefix, after) = rest.split_first_chunk::<4>().ok_or(OneShotError::Unsupported)?;
        let prefix = u32::from_le_bytes(*prefix);
        if prefix == 0 {
            break after;
        }
        let block;
        (block, rest) = after
            .split_at_checked((prefix & !NOT_COMPRESSED) as usize)
            .ok_or(OneShotError::Unsupported)?;
        let end = output.len().min(len + max_block);
        let room = &mut output[len..end];
        let added = if prefix & NOT_COMPRESSED == 0 {
            lz4_flex::block::decompress_into(block, room).map_err(|_| OneShotError::TooLargeOrCorrupt)?
        } else {
            room.get_mut(..block.len())
                .ok_or(OneShotError::TooLargeOrCorrupt)?
                .copy_from_slice(block);
            block.len()
        };
        // A stream ends at an empty block.
        if added == 0 || block.len() > max_block {
            return Err(OneShotError::Unsupported);
        }
        len += added;
    };
    let is_complete = if flags & CONTENT_CHECKSUM == 0 {
        trailer.is_empty()
    } else {
        trailer == XxHash32::oneshot(0, &output[..len]).to_le_bytes()
    };
    is_complete.then_some(len).ok_or(OneShotError::Unsupported)
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};

    use lz4_flex::frame::{BlockSize, FrameEncoder, FrameInfo};

    use super::*;
    use crate::records::{DecompressionLimits, open};

    fn content(len: usize) -> Vec<u8> {
        (0..len).map(|at| (at % 13) as u8).collect()
    }

    fn lz4(content: &[u8], block_size: BlockSize, has_checksum: bool) -> (Compression, Vec<u8>) {
        let info = FrameInfo::new()
            .block_size(block_size)
            .content_checksum(has_checksum);
        let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
        encoder.write_all(content).unwrap();
        (Compression::Lz4, encoder.finish().unwrap())
    }

    /// LZ4 without and with a checksum, and Zstandard without and with the content's size.
    fn frames(content: &[u8], block_size: BlockSize) -> [(Compression, Vec<u8>); 4] {
        [
            lz4(content, BlockSize::Max64KB, false),
            lz4(content, block_size, true),
            (Compression::Zstd, zstd::stream::encode_all(content, 3).unwrap()),
            (Compression::Zstd, zstd::bulk::compress(content, 3).unwrap()),
        ]
    }

    #[test]
    fn usual_frames_are_decompressed_up_to_the_limit() {
        for len in [ONE_SHOT_BYTES, ONE_SHOT_BYTES + 1, 5, 1000] {
            let content = content(len);
            let expected = (len <= ONE_SHOT_BYTES)
                .then_some(true)
                .ok_or(OneShotError::TooLargeOrCorrupt);
            for (codec, frame) in frames(&content, BlockSize::Max4MB) {
                assert_eq!(
                    with_decompressed(codec, &frame, |found| found == content),
                    expected,
                    "{codec:?} {len}"
                );
            }
        }
    }

    #[test]
    fn a_changed_frame_is_accepted_only_if_the_stream_yields_the_same() {
        for (codec, frame) in [5, 40_000]
            .into_iter()
            .flat_map(|len| frames(&content(len), BlockSize::Max64KB))
        {
            let flipped = (0..frame.len() * 8).map(|bit| {
                let mut changed = frame.clone();
                changed[bit / 8] ^= 1 << (bit % 8);
                changed
            });
            let resized = (0..=frame.len() * 2).map(|len| frame.repeat(2)[..len].to_vec());
            for changed in flipped.take(400).chain(resized) {
                let _ = with_decompressed(codec, &changed, |found| {
                    let mut streamed = Vec::new();
                    let mut stream = open(codec, &changed, DecompressionLimits::default()).unwrap();
                    assert!(
                        stream.read_to_end(&mut streamed).is_ok() && streamed == found,
                        "{changed:x?}"
                    );
                });
            }
        }
    }
}
