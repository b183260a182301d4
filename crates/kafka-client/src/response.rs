//! Validates and decodes a response frame.

use bytes::{Buf, Bytes};
use kafka_protocol::protocol::{Decodable, HeaderVersion, Request};
use protocol::guard::{self, RequestValidationError, schema};

use super::{error::sanitized, schemas::ResponseSchema};

/// The maximum number of array elements in one response, counted as in [`guard::MAX_ELEMENTS`]. It suffices for the
/// metadata of 500,000 partitions, and limits a decoded response to about 256 MiB in addition to its frame.
pub const MAX_RESPONSE_ELEMENTS: usize = 1 << 20;

/// The way in which a response violates the Kafka protocol.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MalformedResponse {
    /// The frame's length is negative or above the limit.
    #[error("its length is {length} bytes, and the limit is {limit}")]
    FrameLength {
        /// The declared length.
        length: i32,
        /// The largest length that is accepted.
        limit: usize,
    },
    /// The response belongs to another request.
    #[error("its correlation id is {actual}, not {expected}")]
    CorrelationId {
        /// The request's correlation id.
        expected: i32,
        /// The response's correlation id.
        actual: i32,
    },
    /// The response exceeds [`MAX_RESPONSE_ELEMENTS`].
    #[error("it has more than {MAX_RESPONSE_ELEMENTS} array elements")]
    TooManyElements,
    /// A length, count or tagged field does not match the bytes.
    #[error("{0}")]
    Encoding(RequestValidationError),
    /// A field has an impossible value.
    #[error("{0}")]
    Content(String),
}

impl MalformedResponse {
    pub(super) fn content(reason: impl std::fmt::Display) -> Self {
        Self::Content(sanitized(&reason.to_string()))
    }
}

impl From<RequestValidationError> for MalformedResponse {
    fn from(error: RequestValidationError) -> Self {
        match error {
            RequestValidationError::TooManyElements { .. } => Self::TooManyElements,
            other => Self::Encoding(other),
        }
    }
}

/// Decodes the response to a request of type `R` from a frame without its length prefix.
///
/// The decoder of `kafka-protocol` bounds a count only by the frame's size, so the frame is first checked against its
/// schema. No input causes a panic.
pub fn decode_response<R: Request>(
    mut frame: Bytes,
    version: i16,
    correlation_id: i32,
) -> Result<R::Response, MalformedResponse> {
    const HEADER: &[schema::SchemaField] = &[schema::all(schema::I32)];
    let schema = ResponseSchema::find(R::KEY).filter(|schema| schema.versions.contains(&version));
    let schema = schema.ok_or(RequestValidationError::UnsupportedVersion {
        api_key: R::KEY,
        version,
    })?;
    let has_tagged_header = R::Response::header_version(version) > 0;
    let header_size = guard::check_fields(HEADER, 0, has_tagged_header, &frame, MAX_RESPONSE_ELEMENTS)?;
    let actual = frame.split_to(header_size).get_i32();
    if actual != correlation_id {
        return Err(MalformedResponse::CorrelationId {
            expected: correlation_id,
            actual,
        });
    }
    guard::check_fields(
        schema.fields,
        version,
        schema.is_flexible(),
        &frame,
        MAX_RESPONSE_ELEMENTS,
    )?;
    R::Response::decode(&mut frame, version).map_err(MalformedResponse::content)
}
