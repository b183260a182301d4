//! The error response of a JSON call.

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use protocol::grpc::v1::KafkaError;
use serde::Serialize;
use tonic::{Code, Status};

use crate::records::status::kafka_error_of;
use broker::service::MissingPermission;

/// The error response of the console's JSON API, serialized as `{"error":{…}}`.
#[derive(Debug, Serialize)]
pub(crate) struct ConsoleApiError {
    #[serde(skip)]
    code: Code,
    /// The name of the gRPC status code, as in `google.rpc.Code`.
    status: &'static str,
    message: String,
    #[serde(rename = "kafkaError", skip_serializing_if = "Option::is_none")]
    kafka_error: Option<KafkaErrorJson>,
}

#[derive(Debug, Serialize)]
struct KafkaErrorJson {
    code: i32,
    message: String,
}

#[derive(Serialize)]
struct ErrorBody<'a> {
    error: &'a ConsoleApiError,
}

impl ConsoleApiError {
    pub(super) fn new(code: Code, message: impl Into<String>) -> Self {
        Self::of(&Status::new(code, message))
    }

    pub(super) fn forbidden(message: impl Into<String>) -> Self {
        Self::new(Code::PermissionDenied, message)
    }

    /// Converts a service's error status.
    pub(crate) fn of(status: &Status) -> Self {
        let kafka_error = kafka_error_of(status);
        Self {
            code: status.code(),
            status: name(status.code()),
            message: status.message().to_owned(),
            kafka_error: kafka_error.map(|KafkaError { code, message }| KafkaErrorJson { code, message }),
        }
    }

    /// Adds the missing permission to a `PERMISSION_DENIED` message.
    pub(super) fn lacking(mut self, permission: &MissingPermission) -> Self {
        if self.code == Code::PermissionDenied {
            self.message = permission.explain(&self.message);
        }
        self
    }

    /// Serializes the error as one line of JSON, without the newline.
    pub(crate) fn line(&self) -> Vec<u8> {
        serde_json::to_vec(&ErrorBody { error: self }).expect("all JSON keys are strings")
    }
}

impl IntoResponse for ConsoleApiError {
    fn into_response(self) -> Response {
        let mut body = self.line();
        body.push(b'\n');
        let json = HeaderValue::from_static("application/json");
        (http_status(self.code), [(header::CONTENT_TYPE, json)], body).into_response()
    }
}

/// The HTTP status that `google.rpc.Code` specifies for a code.
fn http_status(code: Code) -> StatusCode {
    let status = match code {
        Code::Ok => 200,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => 400,
        Code::Unauthenticated => 401,
        Code::PermissionDenied => 403,
        Code::NotFound => 404,
        Code::Aborted | Code::AlreadyExists => 409,
        Code::ResourceExhausted => 429,
        Code::Cancelled => 499,
        Code::Unknown | Code::Internal | Code::DataLoss => 500,
        Code::Unimplemented => 501,
        Code::Unavailable => 503,
        Code::DeadlineExceeded => 504,
    };
    StatusCode::from_u16(status).expect("three digits")
}

const fn name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "CANCELLED",
        Code::Unknown => "UNKNOWN",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Aborted => "ABORTED",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Internal => "INTERNAL",
        Code::Unavailable => "UNAVAILABLE",
        Code::DataLoss => "DATA_LOSS",
        Code::Unauthenticated => "UNAUTHENTICATED",
    }
}
