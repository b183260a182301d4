//! Splits a connection's byte stream into request frames.

use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use metadata::configs::node_keys;
use tokio_util::codec::Decoder;

use broker::clients::memory::PAGE;

/// The maximum number of bytes allocated for a frame on the basis of its length prefix alone, unless the connection's
/// previous frame was larger. The buffer then grows as the frame arrives.
const READ_AHEAD: usize = 64 * 1024;

/// The maximum number of bytes allocated in advance on the basis of the previous frame's size. A producer's requests
/// are similar in size, so the next one is read in few pieces without reallocating.
const READ_AHEAD_PROVED: usize = 2 << 20;

/// The smallest request: API key, version and correlation id.
const SMALLEST: usize = 8;

/// The accepted range of frame sizes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FrameSizeLimits {
    /// The minimum size in bytes.
    smallest: usize,
    /// The maximum size in bytes.
    largest: usize,
    /// The configuration key that sets the maximum.
    setting: &'static str,
}

impl FrameSizeLimits {
    /// The frame size limits for Kafka requests from a client that needs no further authentication.
    pub(crate) const fn requests(largest: usize) -> Self {
        Self {
            smallest: SMALLEST,
            largest,
            setting: node_keys::SOCKET_REQUEST_MAX_BYTES.name,
        }
    }

    /// The frame size limits for Kafka requests during SASL authentication.
    pub(crate) const fn logins(largest: usize) -> Self {
        Self {
            setting: node_keys::SASL_SERVER_MAX_RECEIVE_SIZE.name,
            ..Self::requests(largest)
        }
    }

    /// The frame size limits for raw SASL tokens, which have no request header.
    pub(crate) const fn tokens(largest: usize) -> Self {
        Self {
            smallest: 0,
            ..Self::logins(largest)
        }
    }
}

/// A framing error, which closes the connection.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FrameError {
    /// The length prefix is negative, too small for a header, or above what the client may send.
    #[error("request length {length} is not between {} and {}={}", .bounds.smallest, .bounds.setting, .bounds.largest)]
    Length {
        /// The length that the client sent.
        length: i32,
        /// The frame size limits that applied to the connection.
        bounds: FrameSizeLimits,
    },
    /// The client stopped sending in the middle of a large request.
    #[error("timed out after {0:?} while reading a large request")]
    Stalled(Duration),
    /// The connection broke.
    #[error("connection broke: {0}")]
    Io(#[from] std::io::Error),
}

/// An event from the frame decoder: a large frame has started to arrive, or a frame is complete.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum DecodedFrame {
    /// The start of a frame of this size, which is large enough to need a memory reservation. Reported once per frame.
    PartialFrame(usize),
    /// A complete frame, without its length prefix.
    Whole(Bytes),
}

/// Decodes frames that consist of a four-byte length and that many bytes.
#[derive(Debug)]
pub(crate) struct FrameDecoder {
    bounds: FrameSizeLimits,
    /// Whether the decoder has already announced the current large frame, so that memory is reserved for it only once.
    is_announced: bool,
    /// The number of buffer bytes that may be allocated before the data arrives.
    read_ahead: usize,
    /// The size of the previous frame, or 0 if it was large. A producer's next requests are like it.
    expected: usize,
}

impl FrameDecoder {
    /// Creates a decoder that rejects frames above `limit` bytes.
    pub(crate) fn new(limit: usize) -> Self {
        Self {
            bounds: FrameSizeLimits::requests(limit),
            is_announced: false,
            read_ahead: READ_AHEAD,
            expected: 0,
        }
    }

    /// Applies these frame size limits from the next frame on.
    pub(crate) fn expect(&mut self, bounds: FrameSizeLimits) {
        self.bounds = bounds;
    }

    /// The size of a buffer for up to three frames like the previous one. It ends early in the frame after them, because
    /// that part is copied to the next buffer.
    fn room_for_small_frames(&self) -> usize {
        let frame = self.expected + 4;
        frame * (READ_AHEAD / frame).clamp(1, 3) + frame / 8
    }
}

impl Decoder for FrameDecoder {
    type Item = DecodedFrame;
    type Error = FrameError;

    fn decode(&mut self, buffer: &mut BytesMut) -> Result<Option<DecodedFrame>, FrameError> {
        let Some(prefix) = buffer.first_chunk::<4>() else {
            // A frame that reached the buffer's end would need a second read, and a copy of its first part.
            if buffer.capacity() < self.expected + self.expected / 8 {
                buffer.reserve(self.room_for_small_frames());
            }
            return Ok(None);
        };
        let length = i32::from_be_bytes(*prefix);
        let bounds = self.bounds;
        let size = usize::try_from(length).ok();
        let size = size.filter(|size| (bounds.smallest..=bounds.largest).contains(size));
        let size = size.ok_or(FrameError::Length { length, bounds })?;
        if size >= PAGE && !self.is_announced {
            self.is_announced = true;
            return Ok(Some(DecodedFrame::PartialFrame(size)));
        }
        let missing = (size + 4).saturating_sub(buffer.len());
        if missing > 0 {
            if buffer.capacity() < size + 4 {
                // Doubling keeps the reallocation cost linear in the bytes actually received.
                let needed = missing.min(buffer.len().max(self.read_ahead));
                buffer.reserve(needed.max(self.room_for_small_frames().saturating_sub(buffer.len())));
            }
            return Ok(None);
        }
        self.is_announced = false;
        buffer.advance(4);
        let frame = buffer.split_to(size).freeze();
        self.read_ahead = size.clamp(READ_AHEAD, READ_AHEAD_PROVED);
        self.expected = if size < READ_AHEAD { size } else { 0 };
        // Move the bytes after a large frame to a new buffer. Otherwise the connection would keep the large allocation
        // for as long as it is open. At most a quarter of the frame's size is copied.
        if size > READ_AHEAD && buffer.len() < size / 4 {
            *buffer = BytesMut::from(&buffer[..]);
        }
        Ok(Some(DecodedFrame::Whole(frame)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode(bytes: &[u8]) -> Result<Option<DecodedFrame>, FrameError> {
        FrameDecoder::new(100).decode(&mut BytesMut::from(bytes))
    }

    fn whole(bytes: &'static [u8]) -> DecodedFrame {
        DecodedFrame::Whole(Bytes::from_static(bytes))
    }

    /// Decodes a frame that is large enough to be announced by `PartialFrame`.
    fn decode_large(decoder: &mut FrameDecoder, buffer: &mut BytesMut) -> Option<Bytes> {
        let coming = decoder.decode(buffer).expect("a length");
        assert!(
            matches!(coming, Some(DecodedFrame::PartialFrame(_))),
            "{coming:?}"
        );
        match decoder.decode(buffer).expect("a length") {
            Some(DecodedFrame::Whole(frame)) => Some(frame),
            other => {
                assert_eq!(other, None);
                None
            }
        }
    }

    #[test]
    fn frames_are_split_by_their_length_prefix() {
        let mut buffer = BytesMut::from(&b"\0\0\0\x08abcdefgh\0\0"[..]);
        let mut decoder = FrameDecoder::new(100);
        assert_eq!(
            decoder.decode(&mut buffer).expect("whole"),
            Some(whole(b"abcdefgh"))
        );
        assert!(decoder.decode(&mut buffer).expect("partial").is_none());
    }

    #[test]
    fn invalid_lengths_are_rejected_before_allocation() {
        for prefix in [-1, i32::MIN, 0, 7, 101, i32::MAX] {
            assert!(
                matches!(decode(&prefix.to_be_bytes()), Err(FrameError::Length { .. })),
                "{prefix}"
            );
        }
    }

    #[test]
    fn login_frames_are_small_and_may_be_empty() {
        let mut decoder = FrameDecoder::new(1000);
        let mut buffer = BytesMut::from(&b"\0\0\0\0\0\0\0\x01a\0\0\0\x65"[..]);
        decoder.expect(FrameSizeLimits::tokens(100));
        assert_eq!(decoder.decode(&mut buffer).expect("whole"), Some(whole(b"")));
        assert_eq!(decoder.decode(&mut buffer).expect("whole"), Some(whole(b"a")));
        let error = decoder.decode(&mut buffer).expect_err("101 bytes").to_string();
        assert!(error.contains("sasl.server.max.receive.size=100"), "{error}");
    }

    #[test]
    fn the_buffer_is_released_after_a_large_frame() {
        let mut buffer = BytesMut::from(&(1_000_000_i32).to_be_bytes()[..]);
        buffer.resize(4 + 1_000_000, 0);
        buffer.extend_from_slice(b"\0\0");
        let mut decoder = FrameDecoder::new(2_000_000);
        let frame = decode_large(&mut decoder, &mut buffer).expect("whole");
        assert_eq!(frame.len(), 1_000_000);
        assert_eq!(&buffer[..], b"\0\0");
        assert!(buffer.capacity() < 1000, "{}", buffer.capacity());
        assert!(frame.try_into_mut().is_ok(), "nobody else holds its memory");
    }

    #[test]
    fn the_next_batch_of_a_java_producer_fits_in_one_read() {
        const SIZE: usize = (16 << 10) + 100;
        let (mut decoder, mut buffer) = (FrameDecoder::new(1 << 20), BytesMut::new());
        for _ in 0..10 {
            buffer.extend_from_slice(&(SIZE as i32).to_be_bytes());
            buffer.resize(4 + SIZE, 0);
            assert!(decoder.decode(&mut buffer).expect("whole").is_some());
            assert!(decoder.decode(&mut buffer).expect("empty").is_none());
            assert!((4 + SIZE..=2 * READ_AHEAD).contains(&buffer.capacity()));
        }
    }

    #[test]
    fn pipelined_batches_share_reads_and_are_hardly_copied() {
        const SIZE: usize = (16 << 10) + 100;
        let sent = [&(SIZE as i32).to_be_bytes()[..], &vec![0; SIZE]]
            .concat()
            .repeat(90);
        let (mut decoder, mut buffer) = (FrameDecoder::new(1 << 20), BytesMut::with_capacity(16 << 10));
        let (mut rest, mut in_flight, mut reads, mut copied) = (&sent[..], Vec::new(), 0, 0);
        while !rest.is_empty() {
            let len = rest.len().min(buffer.capacity() - buffer.len());
            buffer.extend_from_slice(&rest[..len]);
            rest.advance(len);
            in_flight.extend(std::iter::from_fn(|| decoder.decode(&mut buffer).expect("valid")));
            reads += 1;
            copied += buffer.len();
        }
        assert_eq!(in_flight.len(), 90);
        assert!(
            reads <= 32 && copied < sent.len() / 12,
            "{reads} reads, {copied} bytes"
        );
    }

    #[test]
    fn a_large_length_prefix_allocates_little_memory() {
        let mut buffer = BytesMut::from(&(90 * 1024 * 1024_i32).to_be_bytes()[..]);
        let mut decoder = FrameDecoder::new(100 * 1024 * 1024);
        assert_eq!(decode_large(&mut decoder, &mut buffer), None);
        assert!(buffer.capacity() <= 2 * READ_AHEAD);
    }

    #[test]
    fn preallocation_follows_the_previous_frame_size_up_to_a_limit() {
        let mut decoder = FrameDecoder::new(100 << 20);
        for (size, limit) in [(1 << 20, 1 << 20), (10 << 20, READ_AHEAD_PROVED), (8, READ_AHEAD)] {
            let mut buffer = BytesMut::from(&i32::to_be_bytes(size)[..]);
            buffer.resize(4 + size as usize, 0);
            while !matches!(
                decoder.decode(&mut buffer).expect("whole"),
                Some(DecodedFrame::Whole(_))
            ) {}
            let mut next = BytesMut::from(&(50_i32 << 20).to_be_bytes()[..]);
            assert_eq!(decode_large(&mut decoder, &mut next), None);
            assert!(
                (limit..=2 * limit).contains(&next.capacity()),
                "{size}: {}",
                next.capacity()
            );
            decoder.is_announced = false;
        }
    }
}
