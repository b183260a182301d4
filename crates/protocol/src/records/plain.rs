//! Detects and reads compressed records that only some Kafka clients can decompress.
//!
//! The compression formats allow more than Kafka's clients write. The Java consumer fails on every poll for LZ4 frames
//! with linked blocks (the C library's default), legacy frames, and frames without an end mark. It tolerates a wrong
//! content checksum, bytes after a gzip member, and headers between Snappy blocks, on which other clients fail. A batch
//! that is not [plain](is_plain) is therefore recompressed before it is stored.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use crate::batch::Compression;

use super::decompress::{CHUNK, DecompressionLimits, bound};
use super::{decompress, snappy};

/// Constants of the LZ4 frame format.
pub(super) mod lz4_frame {
    pub(crate) const MAGIC: [u8; 4] = 0x184D_2204_u32.to_le_bytes();
    /// The expected LZ4 frame descriptor flags: version 1, independent blocks, no dictionary and no reserved bit.
    pub(crate) const FLAGS: u8 = 0b0110_0000;
    pub(crate) const FLAGS_MASK: u8 = 0b1110_0011;
    pub(crate) const BLOCK_CHECKSUM: u8 = 0b0001_0000;
    pub(crate) const CONTENT_SIZE: u8 = 0b0000_1000;
    pub(crate) const CONTENT_CHECKSUM: u8 = 0b0000_0100;
    pub(crate) const NOT_COMPRESSED: u32 = 1 << 31;
}

/// Whether every standard client can read the framing of `records`, as far as can be checked without decompressing. For
/// gzip and Zstandard, only decompression finds such problems.
pub fn is_plain(compression: Compression, records: &[u8]) -> bool {
    match compression {
        Compression::None | Compression::Gzip | Compression::Zstd => true,
        Compression::Snappy => snappy::is_one_stream(records),
        Compression::Lz4 => is_plain_lz4(records).unwrap_or(false),
    }
}

/// Whether `frame` is a single frame with independent blocks, an end mark and no trailing bytes. `None` if it is
/// truncated.
fn is_plain_lz4(frame: &[u8]) -> Option<bool> {
    use lz4_frame::{
        BLOCK_CHECKSUM, CONTENT_CHECKSUM, CONTENT_SIZE, FLAGS, FLAGS_MASK, MAGIC, NOT_COMPRESSED,
    };

    let (magic, rest) = frame.split_first_chunk::<4>()?;
    let &[flags, _, ..] = rest else { return None };
    if *magic != MAGIC || flags & FLAGS_MASK != FLAGS {
        return Some(false);
    }
    let with = |flag: u8, bytes: usize| if flags & flag == 0 { 0 } else { bytes };
    // Skip the flags, the block size, the optional content size and the header checksum.
    let mut rest = rest.get(3 + with(CONTENT_SIZE, 8)..)?;
    loop {
        let (length, blocks) = rest.split_first_chunk::<4>()?;
        let length = u32::from_le_bytes(*length) & !NOT_COMPRESSED;
        if length == 0 {
            return Some(blocks.len() == with(CONTENT_CHECKSUM, 4));
        }
        rest = blocks.get(length as usize + with(BLOCK_CHECKSUM, 4)..)?;
    }
}

/// Decompresses records whose compression framing only some Kafka clients can read. It accepts whatever the most
/// lenient standard client accepts.
pub fn decompress_leniently<'a>(
    compression: Compression,
    records: &'a [u8],
    bounds: DecompressionLimits,
) -> io::Result<BufReader<Box<dyn Read + Send + 'a>>> {
    let limit = bounds.limit(records.len());
    let odd = match compression {
        Compression::Gzip => bound(MultiMemberGzipReader::new(records), limit),
        Compression::Lz4 => bound(
            Lz4FrameReader(Some(lz4_flex::frame::FrameDecoder::new(Cursor::new(records)))),
            limit,
        ),
        Compression::None | Compression::Snappy | Compression::Zstd => {
            return decompress::open(compression, records, bounds);
        }
    };
    Ok(BufReader::with_capacity(CHUNK, odd))
}

/// Reads the members of a gzip stream, and stops at the first bytes that do not start a member.
struct MultiMemberGzipReader<'a>(flate2::bufread::GzDecoder<&'a [u8]>);

impl<'a> MultiMemberGzipReader<'a> {
    fn new(records: &'a [u8]) -> Self {
        Self(flate2::bufread::GzDecoder::new(records))
    }
}

impl Read for MultiMemberGzipReader<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        const MEMBER: [u8; 3] = [0x1f, 0x8b, 8];
        loop {
            let read = self.0.read(out)?;
            if read > 0 || out.is_empty() || !self.0.get_ref().starts_with(&MEMBER) {
                return Ok(read);
            }
            *self = Self::new(self.0.get_ref());
        }
    }
}

/// Reads the first LZ4 frame, ignoring a wrong content size or content checksum. Holds `None` after the frame ends.
struct Lz4FrameReader<R: Read>(Option<lz4_flex::frame::FrameDecoder<R>>);

impl<R: BufRead> Read for Lz4FrameReader<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        use lz4_flex::frame::Error;
        let Some(frame) = &mut self.0 else { return Ok(0) };
        let read = match frame.read(out) {
            Err(error) => {
                let of_content = error
                    .get_ref()
                    .and_then(|inner| inner.downcast_ref())
                    .is_some_and(|why| {
                        matches!(
                            why,
                            Error::ContentChecksumError | Error::ContentLengthError { .. }
                        )
                    });
                if !of_content {
                    return Err(error);
                }
                0
            }
            Ok(read) => read,
        };
        if read == 0 && !out.is_empty() {
            self.0 = None;
        }
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use lz4_flex::frame::{BlockMode, FrameEncoder, FrameInfo};

    use super::*;

    fn sevens() -> Vec<u8> {
        vec![7; 200_000]
    }

    fn lz4(info: FrameInfo) -> Vec<u8> {
        let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
        encoder.write_all(&sevens()).expect("to memory");
        encoder.finish().expect("to memory")
    }

    fn odd(compression: Compression, records: &[u8]) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        let mut opened = decompress_leniently(compression, records, DecompressionLimits::default()).ok()?;
        opened.read_to_end(&mut out).ok().map(|_| out)
    }

    #[test]
    fn only_whole_frames_of_independent_blocks_are_plain() {
        let plain = |frame: &[u8]| is_plain(Compression::Lz4, frame);
        let simple = lz4(FrameInfo::new());
        assert!(plain(&simple));
        let full = FrameInfo::new().content_checksum(true).block_checksums(true);
        assert!(plain(&lz4(full.content_size(Some(200_000)))));
        let linked = lz4(FrameInfo::new().block_mode(BlockMode::Linked));
        let block = lz4_flex::block::compress(&sevens());
        let length = u32::try_from(block.len()).expect("small");
        let legacy = [&0x184C_2102_u32.to_le_bytes(), &length.to_le_bytes(), &block[..]].concat();
        let cut = &simple[..simple.len() - 4];
        let two = [&simple[..], &simple].concat();
        for frame in [&linked[..], &legacy, cut, &two, b"", b"\x04\x22\x4d\x18"] {
            assert!(!plain(frame));
        }
        for frame in [&linked[..], &legacy, cut, &two] {
            assert_eq!(odd(Compression::Lz4, frame).as_deref(), Some(&sevens()[..]));
        }
    }

    #[test]
    fn a_wrong_content_checksum_is_ignored_but_a_wrong_block_checksum_is_not() {
        let mut frame = lz4(FrameInfo::new().content_checksum(true));
        *frame.last_mut().expect("a checksum") ^= 1;
        assert_eq!(odd(Compression::Lz4, &frame).as_deref(), Some(&sevens()[..]));
        let mut frame = lz4(FrameInfo::new().block_checksums(true));
        frame[20] ^= 1;
        assert_eq!(odd(Compression::Lz4, &frame), None);
    }

    #[test]
    fn gzip_stops_at_bytes_that_start_no_member() {
        let member = |bytes: &[u8]| {
            let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
            encoder.write_all(bytes).expect("to memory");
            encoder.finish().expect("to memory")
        };
        let two = [member(b"ab"), member(b"cd")].concat();
        assert_eq!(odd(Compression::Gzip, &two).as_deref(), Some(&b"abcd"[..]));
        let rest = [&two[..], b"\0\0what follows"].concat();
        assert_eq!(odd(Compression::Gzip, &rest).as_deref(), Some(&b"abcd"[..]));
        assert_eq!(odd(Compression::Gzip, &two[..two.len() - 3]), None);
    }
}
