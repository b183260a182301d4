//! Snappy as Kafka's clients write it: in the framing of xerial's snappy-java, or as one raw block.
//!
//! ```text
//! 0x82 "SNAPPY" 0x00 | version i32 | lowest compatible version i32
//!   | per block: length i32, raw Snappy block
//! ```
//!
//! As in snappy-java, the header may repeat between blocks, so concatenated streams are read as one. Fewer than four
//! trailing bytes are ignored.

use std::io::{self, Read, Write};

const MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
const HEADER_LEN: usize = 16;
/// The size of a block's length prefix.
const LENGTH_LEN: usize = 4;
const VERSION: i32 = 1;
/// Bytes in a block that we write; the size that snappy-java uses.
const BLOCK: usize = 32 << 10;
/// The maximum compression ratio. A three-byte Snappy element copies at most 64 bytes.
const MAX_RATIO: usize = 22;

fn damaged(what: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

/// Whether `bytes` is one raw block or a single stream of complete blocks. Only the Java client reads anything else.
pub(super) fn is_one_stream(bytes: &[u8]) -> bool {
    if bytes.len() < HEADER_LEN || !bytes.starts_with(&MAGIC) {
        return true;
    }
    let mut rest = &bytes[HEADER_LEN..];
    while let Some((length, blocks)) = rest.split_first_chunk() {
        let length = usize::try_from(i32::from_be_bytes(*length));
        let Some(next) = length.ok().and_then(|length| blocks.get(length..)) else {
            return false;
        };
        rest = next;
    }
    rest.is_empty() && bytes[MAGIC.len()..HEADER_LEN - 4] >= VERSION.to_be_bytes()[..]
}

/// Decompresses Snappy data block by block, in either the raw or the xerial-framed format.
pub(super) struct SnappyReader<B> {
    bytes: B,
    /// The position of the first block that is not decompressed yet.
    rest: usize,
    framed: bool,
    block: Vec<u8>,
    /// Bytes of `block` that have been read.
    at: usize,
}

impl<B: AsRef<[u8]>> SnappyReader<B> {
    pub(super) fn new(bytes: B) -> Self {
        let head = bytes.as_ref();
        let framed = head.len() >= HEADER_LEN && head.starts_with(&MAGIC);
        Self {
            bytes,
            rest: if framed { HEADER_LEN } else { 0 },
            framed,
            block: Vec::new(),
            at: 0,
        }
    }

    /// Decompresses the next block. Its declared size is rejected if it exceeds what the compressed bytes could
    /// produce.
    fn open_block(&mut self) -> io::Result<()> {
        let bytes = self.bytes.as_ref();
        let mut blocks = &bytes[self.rest..];
        while self.framed && blocks.len() >= HEADER_LEN && blocks.starts_with(&MAGIC) {
            blocks = &blocks[HEADER_LEN..];
        }
        if self.framed && blocks.len() < LENGTH_LEN {
            self.rest = bytes.len();
            return Ok(());
        }
        let compressed = if self.framed {
            let (length, rest) = blocks
                .split_first_chunk()
                .ok_or_else(|| damaged("the Snappy data is truncated before a block's length"))?;
            let length =
                usize::try_from(i32::from_be_bytes(*length)).map_err(|_| damaged("negative block length"))?;
            let (block, rest) = rest
                .split_at_checked(length)
                .ok_or_else(|| damaged("the Snappy data is truncated within a block"))?;
            self.rest = bytes.len() - rest.len();
            block
        } else {
            self.rest = bytes.len();
            blocks
        };
        let length = snap::raw::decompress_len(compressed).map_err(io::Error::from)?;
        if length > compressed.len().saturating_mul(MAX_RATIO) {
            return Err(damaged("the Snappy block declares an impossible size"));
        }
        self.block.resize(length, 0);
        self.at = 0;
        let written = snap::raw::Decoder::new()
            .decompress(compressed, &mut self.block)
            .map_err(io::Error::from)?;
        self.block.truncate(written);
        Ok(())
    }
}

impl<B: AsRef<[u8]>> Read for SnappyReader<B> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.at == self.block.len() {
            if self.rest == self.bytes.as_ref().len() {
                return Ok(0);
            }
            self.open_block()?;
        }
        let read = (&self.block[self.at..]).read(out)?;
        self.at += read;
        Ok(read)
    }
}

/// Compresses data into the xerial-framed Snappy format, which every Kafka client reads.
pub(super) struct SnappyWriter<W: Write> {
    inner: W,
    encoder: snap::raw::Encoder,
    pending: Vec<u8>,
    block: Vec<u8>,
}

impl<W: Write> SnappyWriter<W> {
    pub(super) fn new(mut inner: W) -> io::Result<Self> {
        inner.write_all(&MAGIC)?;
        inner.write_all(&VERSION.to_be_bytes())?;
        inner.write_all(&VERSION.to_be_bytes())?;
        Ok(Self {
            inner,
            encoder: snap::raw::Encoder::new(),
            pending: Vec::with_capacity(BLOCK),
            block: vec![0; snap::raw::max_compress_len(BLOCK)],
        })
    }

    fn write_block(&mut self) -> io::Result<()> {
        if self.pending.is_empty() {
            return Ok(());
        }
        let length = self
            .encoder
            .compress(&self.pending, &mut self.block)
            .map_err(io::Error::from)?;
        self.inner.write_all(&(length as i32).to_be_bytes())?;
        self.inner.write_all(&self.block[..length])?;
        self.pending.clear();
        Ok(())
    }

    /// Writes the pending block and returns the inner writer.
    pub(super) fn finish(mut self) -> io::Result<W> {
        self.write_block()?;
        Ok(self.inner)
    }
}

impl<W: Write> Write for SnappyWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(BLOCK - self.pending.len());
        self.pending.extend_from_slice(&bytes[..taken]);
        if self.pending.len() == BLOCK {
            self.write_block()?;
        }
        Ok(taken)
    }

    /// Flushes only the inner writer. A block ends when it is full.
    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bytes that snappy-java's `SnappyOutputStream` writes for "abc": a golden sample of the
    /// framing.
    #[test]
    fn xerial_framing_is_read_and_written_as_snappy_java_does() {
        let golden = b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01\0\0\0\x05\x03\x08abc";
        let mut out = Vec::new();
        SnappyReader::new(golden).read_to_end(&mut out).expect("opens");
        assert_eq!(out, b"abc");
        let mut writer = SnappyWriter::new(Vec::new()).expect("to memory");
        writer.write_all(b"abc").expect("to memory");
        assert_eq!(writer.finish().expect("to memory"), golden);
    }

    #[test]
    fn concatenated_streams_are_read_as_one_like_snappy_java() {
        let one = &b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01\0\0\0\x05\x03\x08abc"[..];
        let open = |bytes: &[u8]| {
            let mut out = Vec::new();
            SnappyReader::new(bytes).read_to_end(&mut out).map(|_| out).ok()
        };
        assert!(is_one_stream(one));
        for odd in [[one, one].concat(), [one, &one[..16], one].concat()] {
            assert_eq!(open(&odd).as_deref(), Some(&b"abcabc"[..]));
            assert!(!is_one_stream(&odd));
        }
        let rest = [one, b"\0\0\0"].concat();
        assert_eq!(open(&rest).as_deref(), Some(&b"abc"[..]));
        assert!(!is_one_stream(&rest));
        assert_eq!(open(&[one, b"\0\0\0\x05\x03"].concat()), None);
    }
}
