//! Cuts the byte stream of a connection into request frames.

use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use tokio_util::codec::Decoder;

use crate::client_memory::PAGE;

/// A frame is read into memory as it arrives: a length prefix alone reserves no more than this, or than
/// the connection's last frame had.
const READ_AHEAD: usize = 64 * 1024;

/// The most of a last frame's size that is reserved: a producer's next request is about as large, and is
/// read in few pieces into memory that need not grow.
const READ_AHEAD_PROVED: usize = 2 << 20;

/// The smallest request: API key, version and correlation id.
const SMALLEST: usize = 8;

/// Which frames are taken.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    /// In bytes.
    smallest: usize,
    /// In bytes.
    largest: usize,
    /// The setting that says so.
    setting: &'static str,
}

impl Bounds {
    /// Requests of clients that may send them.
    pub(crate) const fn requests(largest: usize) -> Self {
        Self {
            smallest: SMALLEST,
            largest,
            setting: "socket.request.max.bytes",
        }
    }

    /// Requests of clients that are logging in.
    pub(crate) const fn logins(largest: usize) -> Self {
        Self {
            setting: "sasl.server.max.receive.size",
            ..Self::requests(largest)
        }
    }

    /// Messages of a SASL mechanism that are no requests.
    pub(crate) const fn tokens(largest: usize) -> Self {
        Self {
            smallest: 0,
            ..Self::logins(largest)
        }
    }
}

/// Why a connection's bytes cannot be cut into frames. The connection is closed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FrameError {
    /// The length prefix is negative, too small for a header, or above what the client may send.
    #[error("request length {length} is not between {} and {}={}", .bounds.smallest, .bounds.setting, .bounds.largest)]
    Length {
        /// As the client sent it.
        length: i32,
        /// What holds for the connection.
        bounds: Bounds,
    },
    /// The client has sent a part of a large request, and no more of it.
    #[error("the rest of a large request did not come within {0:?}")]
    Stalled(Duration),
    /// The connection broke.
    #[error("connection broke: {0}")]
    Io(#[from] std::io::Error),
}

/// What the bytes so far amount to.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Cut {
    /// A frame of so many bytes begins, which are enough to count. Each is told once.
    PartialFrame(usize),
    /// A frame, without its length.
    Whole(Bytes),
}

/// Frames of a four-byte length followed by that many bytes.
#[derive(Debug)]
pub(crate) struct FrameDecoder {
    bounds: Bounds,
    /// Whether the frame that comes was told.
    told: bool,
    /// Reserved without looking at what has arrived.
    read_ahead: usize,
}

impl FrameDecoder {
    /// Refuses frames above `limit` bytes.
    pub(crate) fn new(limit: usize) -> Self {
        Self {
            bounds: Bounds::requests(limit),
            told: false,
            read_ahead: READ_AHEAD,
        }
    }

    /// Goes by these bounds from the next frame on.
    pub(crate) fn expect(&mut self, bounds: Bounds) {
        self.bounds = bounds;
    }
}

impl Decoder for FrameDecoder {
    type Item = Cut;
    type Error = FrameError;

    fn decode(&mut self, buffer: &mut BytesMut) -> Result<Option<Cut>, FrameError> {
        let Some(prefix) = buffer.first_chunk::<4>() else {
            return Ok(None);
        };
        let length = i32::from_be_bytes(*prefix);
        let bounds = self.bounds;
        let size = usize::try_from(length).ok();
        let size = size.filter(|size| (bounds.smallest..=bounds.largest).contains(size));
        let size = size.ok_or(FrameError::Length { length, bounds })?;
        if size >= PAGE && !self.told {
            self.told = true;
            return Ok(Some(Cut::PartialFrame(size)));
        }
        let missing = (size + 4).saturating_sub(buffer.len());
        if missing > 0 {
            // At least doubling keeps the cost of growing linear in what really arrived.
            buffer.reserve(missing.min(buffer.len().max(self.read_ahead)));
            return Ok(None);
        }
        self.told = false;
        buffer.advance(4);
        let frame = buffer.split_to(size).freeze();
        self.read_ahead = size.clamp(READ_AHEAD, READ_AHEAD_PROVED);
        // What follows a large frame moves out of the memory that they share, or a connection that once
        // sent much would keep it for as long as it is open. At most a quarter of the frame is copied.
        if size > READ_AHEAD && buffer.len() < size / 4 {
            *buffer = BytesMut::from(&buffer[..]);
        }
        Ok(Some(Cut::Whole(frame)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode(bytes: &[u8]) -> Result<Option<Cut>, FrameError> {
        FrameDecoder::new(100).decode(&mut BytesMut::from(bytes))
    }

    fn whole(bytes: &'static [u8]) -> Cut {
        Cut::Whole(Bytes::from_static(bytes))
    }

    /// Decodes a frame that is large enough to be told first.
    fn decode_large(decoder: &mut FrameDecoder, buffer: &mut BytesMut) -> Option<Bytes> {
        let coming = decoder.decode(buffer).expect("a length");
        assert!(matches!(coming, Some(Cut::PartialFrame(_))), "{coming:?}");
        match decoder.decode(buffer).expect("a length") {
            Some(Cut::Whole(frame)) => Some(frame),
            other => {
                assert_eq!(other, None);
                None
            }
        }
    }

    #[test]
    fn frames_are_cut_at_their_length() {
        let mut buffer = BytesMut::from(&b"\0\0\0\x08abcdefgh\0\0"[..]);
        let mut decoder = FrameDecoder::new(100);
        assert_eq!(
            decoder.decode(&mut buffer).expect("whole"),
            Some(whole(b"abcdefgh"))
        );
        assert!(decoder.decode(&mut buffer).expect("partial").is_none());
    }

    #[test]
    fn hostile_lengths_are_refused_before_any_allocation() {
        for prefix in [-1, i32::MIN, 0, 7, 101, i32::MAX] {
            assert!(
                matches!(decode(&prefix.to_be_bytes()), Err(FrameError::Length { .. })),
                "{prefix}"
            );
        }
    }

    #[test]
    fn a_login_s_messages_are_small_and_may_be_empty() {
        let mut decoder = FrameDecoder::new(1000);
        let mut buffer = BytesMut::from(&b"\0\0\0\0\0\0\0\x01a\0\0\0\x65"[..]);
        decoder.expect(Bounds::tokens(100));
        assert_eq!(decoder.decode(&mut buffer).expect("whole"), Some(whole(b"")));
        assert_eq!(decoder.decode(&mut buffer).expect("whole"), Some(whole(b"a")));
        let error = decoder.decode(&mut buffer).expect_err("101 bytes").to_string();
        assert!(error.contains("sasl.server.max.receive.size=100"), "{error}");
    }

    #[test]
    fn a_large_frame_leaves_nothing_behind() {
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
    fn a_promise_of_much_reserves_little() {
        let mut buffer = BytesMut::from(&(90 * 1024 * 1024_i32).to_be_bytes()[..]);
        let mut decoder = FrameDecoder::new(100 * 1024 * 1024);
        assert_eq!(decode_large(&mut decoder, &mut buffer), None);
        assert!(buffer.capacity() <= 2 * READ_AHEAD);
    }

    #[test]
    fn the_size_of_the_last_frame_is_reserved_at_once_within_bounds() {
        let mut decoder = FrameDecoder::new(100 << 20);
        for (size, most) in [(1 << 20, 1 << 20), (10 << 20, READ_AHEAD_PROVED), (8, READ_AHEAD)] {
            let mut buffer = BytesMut::from(&i32::to_be_bytes(size)[..]);
            buffer.resize(4 + size as usize, 0);
            while !matches!(decoder.decode(&mut buffer).expect("whole"), Some(Cut::Whole(_))) {}
            let mut next = BytesMut::from(&(50_i32 << 20).to_be_bytes()[..]);
            assert_eq!(decode_large(&mut decoder, &mut next), None);
            assert!(
                (most..=2 * most).contains(&next.capacity()),
                "{size}: {}",
                next.capacity()
            );
            decoder.told = false;
        }
    }
}
