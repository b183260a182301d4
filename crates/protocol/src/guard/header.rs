//! Request headers: version 1, and version 2 with tagged fields (KIP-482).

use super::RequestValidationError;
use super::cursor::RequestCursor;
use crate::ApiKey;

/// The header of a Kafka request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestHeader<'a> {
    /// The API that is called.
    pub api_key: ApiKey,
    /// The API version, which is not validated here. [`check_body`](super::check_body) rejects unknown versions, and an
    /// unknown version of `ApiVersions` still needs a response.
    pub api_version: i16,
    /// The id that the response must echo.
    pub correlation_id: i32,
    /// The client id, which may be invalid UTF-8.
    pub client_id: Option<&'a [u8]>,
}

/// Parses the header of a request frame without its length prefix. Returns the header and its size, which is the
/// position of the body.
pub fn parse_header(frame: &[u8]) -> Result<(RequestHeader<'_>, usize), RequestValidationError> {
    let mut walker = RequestCursor::new(frame);
    let key = i16::from_be_bytes(walker.array()?);
    let api_version = i16::from_be_bytes(walker.array()?);
    let correlation_id = i32::from_be_bytes(walker.array()?);
    let api_key = ApiKey::try_from(key).map_err(|()| RequestValidationError::UnknownApi(key))?;
    // The client id keeps its i16 length in both versions, so that a broker can read it before it
    // knows the version.
    let client_id = walker.short_bytes()?;
    if api_key.request_header_version(api_version) >= 2 {
        walker.unknown_tags()?;
    }
    let header = RequestHeader {
        api_key,
        api_version,
        correlation_id,
        client_id,
    };
    Ok((header, walker.at()))
}
