//! One request on its way to a handler, and the answer on its way back.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::{
    messages::ApiKey,
    protocol::{Encodable, HeaderVersion},
};
use parking_lot::Mutex;
use storage::{FileRange, Transfer};

use super::refused_batches::RefusedBatches;
use crate::service::Service;

/// What a handler knows besides the decoded request.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    /// What its sender may ask of the broker.
    pub(crate) service: Service,
    /// The API.
    pub(crate) key: ApiKey,
    /// The API version that the client chose.
    pub(crate) version: i16,
    /// Echoed in the answer.
    pub(crate) correlation_id: i32,
    /// How its connection sends records.
    pub(crate) transfer: Transfer,
    /// What its connection's producer was told to send again.
    pub(crate) refused_batches: Arc<Mutex<RefusedBatches>>,
}

/// A whole answer as it goes to the socket, length prefix included. Record batches are chunks of
/// their own: they are written from where they were read.
#[derive(Debug, Default)]
pub(crate) struct Answer {
    /// Pieces, in order.
    pub(crate) chunks: Vec<Bytes>,
    /// Records that are still in their files, in order, each with the index of the chunk that it goes before.
    pub(crate) files: Vec<(usize, FileRange)>,
    /// Close the connection once the answer is written.
    pub(crate) close: bool,
}

impl Answer {
    /// In bytes.
    pub(crate) fn size(&self) -> usize {
        let in_files = self.files.iter().map(|(_, range)| range.remaining());
        self.chunks.iter().map(Bytes::len).chain(in_files).sum()
    }
}

/// An answer could not be written in the version that the client asked for: a bug in the handler.
#[derive(Debug, thiserror::Error)]
#[error("answer cannot be encoded in version {version}: {reason}")]
pub(crate) struct EncodeError {
    /// The version that was asked for.
    pub(crate) version: i16,
    /// What the codec said.
    pub(crate) reason: String,
}

impl Request {
    /// The answer `message`, in the request's version.
    pub(crate) fn answer<M: Encodable + HeaderVersion>(&self, message: &M) -> Result<Answer, EncodeError> {
        encode(
            self.correlation_id,
            self.version,
            M::header_version(self.version),
            message,
        )
    }
}

/// Frames `message`: length, correlation id, the header's (empty) tagged fields where it has them, body.
pub(crate) fn encode<M: Encodable>(
    correlation_id: i32,
    version: i16,
    header_version: i16,
    message: &M,
) -> Result<Answer, EncodeError> {
    let mut bytes = BytesMut::with_capacity(256);
    bytes.put_i32(0);
    bytes.put_i32(correlation_id);
    if header_version >= 1 {
        bytes.put_u8(0);
    }
    message.encode(&mut bytes, version).map_err(|error| EncodeError {
        version,
        reason: error.to_string(),
    })?;
    let length = i32::try_from(bytes.len() - 4).map_err(|_| EncodeError {
        version,
        reason: format!("{} bytes are too many", bytes.len()),
    })?;
    bytes[..4].copy_from_slice(&length.to_be_bytes());
    Ok(Answer {
        chunks: vec![bytes.freeze()],
        ..Answer::default()
    })
}
