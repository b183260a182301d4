//! The API's errors, and their mapping from Kafka's and the registry's.

use std::fmt::Display;

use axum::http::StatusCode;
use broker::relay::code_of;
use broker::service::ServiceError;
use broker_api::records::kafka_error_of;
use protocol::ErrorCode;
use protocol::grpc::v1::KafkaError;
use schemas::{RegistryError, RegistryErrorCode};
use serde::Serialize;
use tonic::Status;

pub(crate) type RestResult<T> = Result<T, RestError>;

/// The values of `error_code`. The first three digits are the HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RestErrorCode {
    BadRequest = 400,
    Forbidden = 40301,
    UnknownRoute = 404,
    TopicNotFound = 40401,
    PartitionNotFound = 40402,
    InstanceNotFound = 40403,
    MethodNotAllowed = 405,
    NotAcceptable = 406,
    WrongFormat = 40601,
    RequestTimeout = 408,
    InstanceExists = 40902,
    IllegalState = 40903,
    TooLarge = 413,
    UnsupportedMediaType = 415,
    Unprocessable = 422,
    KeySchemaMissing = 42201,
    ValueSchemaMissing = 42202,
    /// A key or a value does not fit its schema, or the consumer's format.
    Conversion = 42203,
    InvalidConsumerConfig = 42204,
    InvalidSchema = 42205,
    TooManyInstances = 429,
    Internal = 500,
    /// A retry may succeed.
    Unavailable = 503,
}

impl RestErrorCode {
    pub(crate) fn error(self, message: impl Display) -> RestError {
        // Messages quote their input, which may be large.
        RestError {
            error_code: self as u32,
            message: format!("{:.1000}", message.to_string()),
        }
    }
}

/// A failed request, in the form of its JSON response.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct RestError {
    error_code: u32,
    pub(crate) message: String,
}

impl RestError {
    pub(crate) fn kafka(code: ErrorCode, detail: impl Display) -> Self {
        let own = match code {
            ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => RestErrorCode::TopicNotFound,
            ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed => RestErrorCode::Forbidden,
            ErrorCode::UnknownMemberId | ErrorCode::GroupIdNotFound | ErrorCode::GroupMaxSizeReached => {
                RestErrorCode::IllegalState
            }
            ErrorCode::RecordListTooLarge => RestErrorCode::TooLarge,
            ErrorCode::CorruptMessage | ErrorCode::UnknownServerError => RestErrorCode::Internal,
            // The broker replaces its producer id or member epoch, so the client only has to retry.
            ErrorCode::OutOfOrderSequenceNumber
            | ErrorCode::UnknownProducerId
            | ErrorCode::InvalidProducerEpoch
            | ErrorCode::StaleMemberEpoch => RestErrorCode::Unavailable,
            _ if code.is_retriable() => RestErrorCode::Unavailable,
            _ => RestErrorCode::Unprocessable,
        };
        own.error(format!("{}: {detail}", code.name()))
    }

    pub(crate) fn status(&self) -> StatusCode {
        let status = if self.error_code > 999 {
            self.error_code / 100
        } else {
            self.error_code
        };
        StatusCode::from_u16(status as u16).expect("each code starts with a status")
    }

    pub(crate) fn is_retriable(&self) -> bool {
        self.error_code == RestErrorCode::Unavailable as u32
    }

    /// Names the part of the request that caused the error.
    pub(crate) fn at(self, place: impl Display) -> Self {
        Self {
            message: format!("{place}: {}", self.message),
            ..self
        }
    }
}

impl From<KafkaError> for RestError {
    fn from(error: KafkaError) -> Self {
        Self::kafka(code_of(&error), error.message)
    }
}

impl From<ServiceError> for RestError {
    fn from(error: ServiceError) -> Self {
        Self::kafka(error.code(), error)
    }
}

impl From<Status> for RestError {
    fn from(status: Status) -> Self {
        kafka_error_of(&status).map_or_else(|| RestErrorCode::Unavailable.error(status.message()), Self::from)
    }
}

impl From<RegistryError> for RestError {
    fn from(error: RegistryError) -> Self {
        if error.is_transient() {
            RestErrorCode::Unavailable.error(error)
        } else if error.is(RegistryErrorCode::Forbidden) {
            RestErrorCode::Forbidden.error(error)
        } else {
            RestErrorCode::InvalidSchema.error(error)
        }
    }
}

pub(crate) fn starting() -> RestError {
    RestErrorCode::Unavailable.error("This broker is still starting. Retry, or use another broker.")
}

pub(crate) fn stopping() -> RestError {
    RestErrorCode::Unavailable.error("This broker is shutting down. Use another broker.")
}

pub(crate) fn unknown_route() -> RestError {
    RestErrorCode::UnknownRoute.error("There is no such route. Ottla serves v2 of the REST Proxy API, and v3's route for producing records.")
}

pub(crate) fn wrong_method(method: &str) -> RestError {
    RestErrorCode::MethodNotAllowed.error(format!("This route does not take the method {method}."))
}
