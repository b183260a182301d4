//! Helpers shared by admin request handlers: deadlines, error codes and error messages.

use std::time::Duration;

use broker::service::ServiceError;
use kafka_protocol::protocol::StrBytes;
use protocol::{ErrorCode, grpc::v1::KafkaError};
use tokio::time::Instant;

/// The maximum timeout of a controller call, whatever the client requests.
const MAX_TIMEOUT: Duration = Duration::from_secs(300);

/// The timeout for requests that have no timeout field. It is below the clients' default `request.timeout.ms` of 30
/// seconds.
pub(crate) const DEFAULT_REQUEST_TIMEOUT_MS: i32 = 20_000;

/// The time that this broker waits beyond the timeout that it sends to the controller, so that the controller's own
/// timeout error arrives first.
const MARGIN: Duration = Duration::from_millis(500);

/// Returns the timeout in milliseconds to send to the controller, and the local deadline.
pub(crate) fn deadline(timeout_ms: i32) -> (u32, Instant) {
    let timeout = Duration::from_millis(timeout_ms.max(0) as u64).min(MAX_TIMEOUT);
    (timeout.as_millis() as u32, Instant::now() + timeout + MARGIN)
}

/// The error code and message for a response. There is no message on success.
pub(crate) fn outcome(error: Option<KafkaError>) -> (i16, Option<StrBytes>) {
    let error = error.unwrap_or_default();
    let message =
        (error.code != 0 && !error.message.is_empty()).then(|| StrBytes::from_string(error.message));
    (
        i16::try_from(error.code).unwrap_or(ErrorCode::UnknownServerError.code()),
        message,
    )
}

/// The error code and message for a failed operation.
pub(crate) fn failure(error: &ServiceError) -> (i16, Option<StrBytes>) {
    rejection(error.code(), error.to_string())
}

/// The error code and message for an error that this broker raises itself.
pub(crate) fn rejection(code: ErrorCode, message: impl Into<String>) -> (i16, Option<StrBytes>) {
    (code.code(), Some(StrBytes::from_string(message.into())))
}
