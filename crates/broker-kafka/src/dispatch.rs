//! Routes a frame to its handler, without interpreting the request.

use std::future::{Ready, ready};
use std::pin::Pin;

use bytes::Bytes;
use futures::future::{BoxFuture, Either};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion};
use protocol::{ApiKey, guard};

use super::{
    EncodedResponse, RequestContext,
    api::{self, KafkaApi},
    audit, refusals,
    request::EncodeError,
};

/// An error that closes the connection without a response, as in Kafka.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FatalRequestError {
    /// The request has a length or count that does not fit its frame.
    #[error("malformed request: {0}")]
    Malformed(#[from] guard::RequestValidationError),
    /// The API key is unknown or not served.
    #[error("API key {0} is not supported")]
    UnknownApi(i16),
    /// A controller received a request that only brokers serve.
    #[error("a controller does not serve {0:?}; connect to a broker, or use bootstrap.controllers")]
    BrokersOnly(ApiKey),
    /// The API is served, but not in this version.
    #[error("{key:?} version {version} is not supported")]
    UnsupportedVersion {
        /// The API key.
        key: ApiKey,
        /// The API version in the client's request.
        version: i16,
    },
    /// The request's lengths and counts were valid, but the codec could not decode it.
    #[error("{key:?} version {version} cannot be decoded: {reason}")]
    Undecodable {
        /// The API key.
        key: ApiKey,
        /// The request version.
        version: i16,
        /// The codec's error message.
        reason: String,
    },
    /// The response could not be encoded.
    #[error(transparent)]
    Encode(#[from] EncodeError),
    /// A produce request with acks=0 failed. Closing the connection is the only way to notify the client.
    #[error("produce with acks=0 failed: {0}")]
    Unacknowledged(protocol::ErrorCode),
    /// The client belongs to another cluster, which could not be asked for its brokers.
    #[error("cannot redirect the client: {0}")]
    Redirect(Box<broker::mirroring::RedirectError>),
}

impl From<broker::mirroring::RedirectError> for FatalRequestError {
    fn from(error: broker::mirroring::RedirectError) -> Self {
        Self::Redirect(Box::new(error))
    }
}

/// The part of handling a request that must finish before the connection's next request starts, such as queueing a
/// Produce request's appends. It resolves to the future that produces the response.
pub(crate) type RequestDispatchFuture = Either<Ready<Dispatched>, BoxFuture<'static, Dispatched>>;

type Dispatched = Result<ResponseFuture, FatalRequestError>;

/// A pending response. It resolves to `None` if the request has no response (acks=0).
pub(crate) type ResponseFuture =
    Pin<Box<dyn Future<Output = Result<Option<EncodedResponse>, FatalRequestError>> + Send>>;

/// A request frame whose header has been parsed and whose body has valid lengths and counts.
#[derive(Clone, Debug)]
pub(crate) struct ValidatedRequestFrame {
    pub(crate) api: &'static KafkaApi,
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
    /// A slice of the frame. A null id is empty.
    pub(crate) client_id: Bytes,
    pub(crate) body: Bytes,
}

/// The result of parsing a frame's header: a request to dispatch, or an ApiVersions request in an unsupported version.
#[derive(Debug)]
pub(crate) enum RequestOrUnsupportedApiVersions {
    /// A valid request that is ready to be dispatched to its API's handler.
    Request(ValidatedRequestFrame),
    /// An ApiVersions request in an unsupported version. The broker responds without reading its body.
    UnknownApiVersions {
        /// The request's correlation id, which the response echoes.
        correlation_id: i32,
    },
}

impl RequestOrUnsupportedApiVersions {
    /// Whether it is a request of this API.
    pub(crate) fn is(&self, key: ApiKey) -> bool {
        matches!(self, Self::Request(checked) if checked.api.key == key)
    }
}

/// Parses a frame's request header, and validates the lengths and counts in its body.
pub(crate) fn classify(frame: &Bytes) -> Result<RequestOrUnsupportedApiVersions, FatalRequestError> {
    // The first eight bytes are the same in every header version.
    let Some(&[k0, k1, v0, v1, c0, c1, c2, c3]) = frame.first_chunk::<8>() else {
        return Err(FatalRequestError::UnknownApi(-1));
    };
    let (key, version) = (i16::from_be_bytes([k0, k1]), i16::from_be_bytes([v0, v1]));
    let api = api::find(key).ok_or(FatalRequestError::UnknownApi(key))?;
    if !api.serves(version) {
        if api.key == ApiKey::ApiVersions {
            return Ok(RequestOrUnsupportedApiVersions::UnknownApiVersions {
                correlation_id: i32::from_be_bytes([c0, c1, c2, c3]),
            });
        }
        return Err(FatalRequestError::UnsupportedVersion {
            key: api.key,
            version,
        });
    }
    let (header, header_len) = guard::parse_header(frame)?;
    let body = frame.slice(header_len..);
    guard::check_body(api.key, version, &body)?;
    Ok(RequestOrUnsupportedApiVersions::Request(ValidatedRequestFrame {
        api,
        version,
        correlation_id: header.correlation_id,
        client_id: frame.slice_ref(header.client_id.unwrap_or_default()),
        body,
    }))
}

/// Starts a request's handler. For Produce, the appends are queued by the time the returned future resolves, so they
/// follow request order. All other work happens when the pending response is polled.
pub(crate) fn begin(
    api: &KafkaApi,
    request: RequestContext,
    body: Bytes,
) -> Result<RequestDispatchFuture, FatalRequestError> {
    if request.is_redirected()
        && let Some(refuse) = refusals::of(api.key)
    {
        return Ok(started(ready(refuse(&request, body).map(Some))));
    }
    (api.begin)(request, body)
}

/// Wraps a handler that has no work to do before the connection's next request starts. All its work happens when the
/// response future is polled.
pub(crate) fn started(
    response: impl Future<Output = Result<Option<EncodedResponse>, FatalRequestError>> + Send + 'static,
) -> RequestDispatchFuture {
    let pending: ResponseFuture = Box::pin(response);
    Either::Left(ready(Ok(pending)))
}

pub(crate) fn decode<M: Decodable>(request: &RequestContext, body: Bytes) -> Result<M, FatalRequestError> {
    decode_as(request.key, request.version, body)
}

pub(crate) fn decode_as<M: Decodable>(
    key: ApiKey,
    version: i16,
    mut body: Bytes,
) -> Result<M, FatalRequestError> {
    M::decode(&mut body, version).map_err(|error| FatalRequestError::Undecodable {
        key,
        version,
        reason: error.to_string(),
    })
}

/// Decodes the request, runs `handle` and encodes its response. Administrative APIs must use it, because it audits them.
pub(crate) fn run<M, R, F, Fut>(
    mut request: RequestContext,
    body: Bytes,
    handle: F,
) -> Result<RequestDispatchFuture, FatalRequestError>
where
    M: Decodable + 'static,
    R: Encodable + HeaderVersion + 'static,
    F: FnOnce(RequestContext, M) -> Fut,
    Fut: Future<Output = R> + Send + 'static,
{
    let message: M = decode(&request, body)?;
    let audited = audit::begin(&mut request, &message);
    let reply_to = request.clone();
    let reply = handle(request, message);
    Ok(started(async move {
        let reply = reply.await;
        if let Some(audited) = audited {
            audited.finish(&reply);
        }
        Ok(Some(reply_to.response(&reply)?))
    }))
}
