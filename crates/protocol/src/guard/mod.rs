//! Validates a client's request before it reaches the `kafka-protocol` decoder.
//!
//! The decoder bounds an array's count only by the bytes left in the frame, and reserves memory for that many elements,
//! each of which can take hundreds of bytes. Its header decoder panics on a short frame. The guard therefore walks each
//! request first, using a schema for every API version that the broker may serve. It checks each length, count and
//! tagged field against the available bytes, without allocating. For every request that it accepts:
//!
//! - decoding succeeds, and consumes the same bytes as the guard;
//! - every count matches elements that are present, and at most [`MAX_ELEMENTS`] of them are larger decoded than on the
//!   wire.
//!
//! The broker decides which versions are advertised. The guard only rejects versions that have no schema.
//!
//! The schemas follow Kafka's message definitions (`clients/src/main/resources/common/message`) for the versions that
//! `kafka-protocol` supports. The tests compare them with its decoder byte by byte.

mod cursor;
mod error;
mod header;
pub mod schema;
mod tables;
#[cfg(test)]
mod tests;

pub use cursor::MAX_ELEMENTS;
pub use error::RequestValidationError;
pub use header::{RequestHeader, parse_header};

use crate::ApiKey;

/// Checks that `body` holds one whole request of `api` in `version`, so that it can be decoded.
/// Bytes after it are ignored, as Kafka ignores them.
pub fn check_body(api: ApiKey, version: i16, body: &[u8]) -> Result<(), RequestValidationError> {
    let schema = tables::find(api).filter(|schema| schema.has(version)).ok_or(
        RequestValidationError::UnsupportedVersion {
            api_key: api as i16,
            version,
        },
    )?;
    cursor::check(schema, version, body).map(|_| ())
}

/// Checks that `bytes` starts with a struct of these fields, and returns its size. It serves messages other than requests,
/// whose schemas and element limit the caller supplies.
pub fn check_fields(
    fields: &[schema::SchemaField],
    version: i16,
    flexible: bool,
    bytes: &[u8],
    max_elements: usize,
) -> Result<usize, RequestValidationError> {
    cursor::check_fields(fields, version, flexible, bytes, max_elements)
}
