//! Errors of controller requests, and their mapping to Kafka errors.

use protocol::ErrorCode;

use super::LocateControllerError;

/// A failed call to the active controller.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ControllerError {
    /// No active controller was reached before the deadline. The request was not sent.
    #[error("timed out waiting for an active controller: {0}")]
    Unreachable(String),
    /// The request was sent, but the connection failed or the timeout expired before the response arrived. It may have
    /// been applied, or may still be.
    #[error("no response from the controller ({0}): the request may or may not have been applied")]
    OutcomeUnknown(String),
    /// The controller applied the request, but the result did not reach this broker's metadata in time.
    #[error(
        "the request was applied by the controller, but this broker has not seen the result yet in its own \
        metadata"
    )]
    NotYetVisible,
    /// The controller rejected the whole request.
    #[error("{message}")]
    Rejected {
        /// The Kafka error code.
        code: ErrorCode,
        /// The controller's error message.
        message: String,
    },
    /// The response is not valid for a controller of this version.
    #[error("invalid response from the controller: {0}")]
    Malformed(String),
}

impl ControllerError {
    /// Returns the error code for a Kafka client.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Unreachable(_) | Self::OutcomeUnknown(_) | Self::NotYetVisible => {
                ErrorCode::RequestTimedOut
            }
            Self::Rejected { code, .. } => *code,
            Self::Malformed(_) => ErrorCode::UnknownServerError,
        }
    }
}

impl From<LocateControllerError> for ControllerError {
    fn from(error: LocateControllerError) -> Self {
        Self::Unreachable(error.to_string())
    }
}
