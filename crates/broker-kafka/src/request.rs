//! The request context passed to handlers, and the encoded response.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::protocol::{Encodable, HeaderVersion};
use parking_lot::Mutex;
use protocol::ApiKey;
use smallvec::SmallVec;
use storage::{FileRange, TransferMode};

use super::rejected_batches::RejectedProduceBatches;
use broker::clients::topic_use::{Direction, TopicLedger};
use broker::partitions::fetch_session::FetchSessionReceipt;
use broker::service::{CallerScopedBrokerService, TopicRef};
use broker::share::ConnectionShareSessions;

/// The context that a handler receives with the decoded request.
#[derive(Clone, Debug)]
pub(crate) struct RequestContext {
    /// The broker's operations, authorized for the client that sent the request.
    pub(crate) service: CallerScopedBrokerService,
    /// The API.
    pub(crate) key: ApiKey,
    /// The API version that the client chose.
    pub(crate) version: i16,
    /// The request's correlation id, which the response echoes.
    pub(crate) correlation_id: i32,
    /// Whether fetched records are copied through memory or sent from segment files with `sendfile` on this connection.
    pub(crate) transfer: TransferMode,
    pub(crate) connection: Arc<ConnectionState>,
}

/// The state that the requests of one connection share. It is dropped when the connection closes.
#[derive(Debug, Default)]
pub(crate) struct ConnectionState {
    /// The batches that failed with a retriable error.
    pub(crate) rejected_batches: Mutex<RejectedProduceBatches>,
    pub(crate) share_sessions: ConnectionShareSessions,
    /// The topics that the client has used, once its connection is listed.
    pub(crate) topics: std::sync::OnceLock<Arc<TopicLedger>>,
    /// Whether a batch of the request that is starting has waited long for overloaded disks.
    pub(crate) has_waited: std::sync::atomic::AtomicBool,
    /// Whether the request that is starting follows others that have no response yet.
    pub(crate) is_pipelined: std::sync::atomic::AtomicBool,
    /// Whether the client has introduced itself as a mirror link.
    pub(crate) is_mirror_link: std::sync::atomic::AtomicBool,
    /// Whether the request that is starting must be answered with the new primary's brokers.
    pub(crate) is_redirected: std::sync::atomic::AtomicBool,
    /// Whether the client has named the cluster that it expects (KIP-1242).
    pub(crate) checks_cluster_id: std::sync::atomic::AtomicBool,
    /// Whether an earlier request was answered with the new primary's brokers.
    pub(crate) was_redirected: std::sync::atomic::AtomicBool,
    /// Whether a former primary has refused to name a coordinator.
    pub(crate) was_refused_coordinator: std::sync::atomic::AtomicBool,
}

/// An encoded response, including its length prefix. Record batches are separate chunks, so that they are written
/// without another copy.
#[derive(Debug, Default)]
pub(crate) struct EncodedResponse {
    /// The in-memory chunks, in order.
    pub(crate) chunks: SmallVec<Bytes, 1>,
    /// The record ranges that are sent directly from segment files, in order. Each has the index of the in-memory chunk
    /// that it precedes.
    pub(crate) files: Vec<(usize, FileRange)>,
    /// Whether to close the connection after writing the response.
    pub(crate) close: bool,
    /// The session of a Fetch response, which must be told if a quota withholds the response.
    pub(crate) fetch_session: Option<FetchSessionReceipt>,
}

impl EncodedResponse {
    /// The total size in bytes.
    pub(crate) fn size(&self) -> usize {
        let in_files = self.files.iter().map(|(_, range)| range.remaining());
        self.chunks.iter().map(Bytes::len).chain(in_files).sum()
    }

    /// Adds the next response, so that both are written together.
    pub(crate) fn append(&mut self, next: Self) {
        let before = self.chunks.len();
        let files = next.files.into_iter();
        self.files
            .extend(files.map(|(index, range)| (before + index, range)));
        self.chunks.extend(next.chunks);
        self.close = next.close;
    }
}

/// A response could not be encoded in the request's version. This is a bug in the handler.
#[derive(Debug, thiserror::Error)]
#[error("the response cannot be encoded in version {version}: {reason}")]
pub(crate) struct EncodeError {
    /// The request's version.
    pub(crate) version: i16,
    /// The codec's error message.
    pub(crate) reason: String,
}

impl RequestContext {
    /// Whether the client belongs to the cluster that has replaced this one as the primary.
    pub(crate) fn is_redirected(&self) -> bool {
        self.connection
            .is_redirected
            .load(std::sync::atomic::Ordering::Relaxed)
    }

    /// Counts the bytes that this request has written to or read from a topic, for `ottla clients`.
    pub(crate) fn count_topic(
        &self,
        topic: &TopicRef,
        direction: Direction,
        bytes: usize,
        now: tokio::time::Instant,
    ) {
        if let Some(topics) = self.connection.topics.get() {
            topics.count(topic, direction, bytes, self.correlation_id, now);
        }
    }

    /// Encodes `message` as the response, in the request's version.
    pub(crate) fn response<M: Encodable + HeaderVersion>(
        &self,
        message: &M,
    ) -> Result<EncodedResponse, EncodeError> {
        encode(
            self.correlation_id,
            self.version,
            M::header_version(self.version),
            message,
        )
    }
}

/// Frames `message` as length, correlation id, empty tagged fields (in flexible header versions) and body.
pub(crate) fn encode<M: Encodable>(
    correlation_id: i32,
    version: i16,
    header_version: i16,
    message: &M,
) -> Result<EncodedResponse, EncodeError> {
    let failed = |reason| EncodeError { version, reason };
    let has_tags = header_version >= 1;
    let body = message.compute_size(version).unwrap_or_default();
    // A buffer of the exact size is allocated once, and becomes `Bytes` without another allocation.
    let mut bytes = BytesMut::with_capacity(8 + usize::from(has_tags) + body);
    bytes.put_i32(0);
    bytes.put_i32(correlation_id);
    if has_tags {
        bytes.put_u8(0);
    }
    message
        .encode(&mut bytes, version)
        .map_err(|error| failed(error.to_string()))?;
    let length = i32::try_from(bytes.len() - 4)
        .map_err(|_| failed(format!("a response of {} bytes is too large", bytes.len())))?;
    bytes[..4].copy_from_slice(&length.to_be_bytes());
    Ok(EncodedResponse {
        chunks: [bytes.freeze()].into(),
        ..EncodedResponse::default()
    })
}
