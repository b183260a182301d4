//! The errors of the client.

use std::{fmt, time::Duration};

use kafka_protocol::{messages::ApiKey, protocol::StrBytes};
use protocol::{BrokerId, ClusterId, ErrorCode};
use transport::{HostPort, TlsFailure};

use super::MalformedResponse;

/// The most characters of a broker's text that an error repeats.
const MAX_QUOTED_CHARS: usize = 300;

/// Shortens a broker's text and escapes its invisible characters, so that it is safe in a log or a terminal.
pub(super) fn sanitized(text: &str) -> String {
    let mut safe = String::new();
    for character in text.chars().take(MAX_QUOTED_CHARS) {
        match character {
            '\'' | '"' | '\\' => safe.push(character),
            _ => safe.extend(character.escape_debug()),
        }
    }
    safe
}

/// An error code in a broker's response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerError {
    /// Kafka's numeric error code. It may be one that Ottla does not know.
    pub code: i16,
    /// The broker's explanation, shortened and escaped.
    pub message: Option<String>,
}

impl BrokerError {
    /// Converts the error fields of a response. Code 0 is success.
    pub(super) fn check(code: i16, message: Option<&StrBytes>) -> Result<(), Self> {
        if code == 0 {
            return Ok(());
        }
        let message = message.filter(|text| !text.is_empty());
        Err(Self {
            code,
            message: message.map(|text| sanitized(text)),
        })
    }

    /// An error with a code and a message.
    pub fn new(code: ErrorCode, message: impl fmt::Display) -> Self {
        Self {
            code: code.code(),
            message: Some(message.to_string()),
        }
    }

    /// The error for a key that was in a request but is not in the response.
    pub fn omitted() -> Self {
        Self::new(ErrorCode::UnknownServerError, "the response omits it")
    }

    /// The error code, if Ottla knows it.
    pub fn error_code(&self) -> Option<ErrorCode> {
        ErrorCode::from_code(self.code)
    }

    /// Whether the error has this code.
    pub fn is(&self, code: ErrorCode) -> bool {
        self.code == code.code()
    }

    /// Whether standard Kafka clients retry after this error.
    pub fn is_retriable(&self) -> bool {
        self.error_code().is_some_and(ErrorCode::is_retriable)
    }

    /// Whether the client's principal lacks an ACL.
    pub fn is_authorization_failure(&self) -> bool {
        matches!(
            self.error_code(),
            Some(
                ErrorCode::TopicAuthorizationFailed
                    | ErrorCode::GroupAuthorizationFailed
                    | ErrorCode::ClusterAuthorizationFailed
                    | ErrorCode::TransactionalIdAuthorizationFailed
            )
        )
    }
}

impl fmt::Display for BrokerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.error_code() {
            Some(code) => write!(f, "{code}")?,
            None => write!(f, "error code {}", self.code)?,
        }
        match &self.message {
            Some(message) => write!(f, " ({message})"),
            None => Ok(()),
        }
    }
}

impl std::error::Error for BrokerError {}

/// Why a call of the client failed as a whole.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// No TCP connection could be made.
    #[error("cannot connect to {address}: {reason}; check the address, and that the broker is running")]
    Connect {
        /// The broker's address.
        address: HostPort,
        /// The operating system's message.
        reason: String,
    },
    /// The TLS handshake failed.
    #[error("cannot connect to {address}: {failure}; check security.protocol and the ssl.* settings")]
    Tls {
        /// The broker's address.
        address: HostPort,
        /// The reason.
        failure: TlsFailure,
    },
    /// The SASL login failed.
    #[error(
        "cannot log in to {address}: {reason}; check security.protocol, sasl.mechanism and sasl.jaas.config"
    )]
    Authentication {
        /// The broker's address.
        address: HostPort,
        /// The reason, without secrets.
        reason: String,
    },
    /// The broker closed the connection.
    #[error(
        "{address} closed the connection during {api:?}; if this persists, check that security.protocol matches the port"
    )]
    Disconnected {
        /// The broker's address.
        address: HostPort,
        /// The request that was in flight.
        api: ApiKey,
    },
    /// The broker did not respond in time.
    #[error("{address} did not respond within {timeout:?}; check the broker and the network")]
    Timeout {
        /// The broker's address.
        address: HostPort,
        /// The timeout that expired.
        timeout: Duration,
    },
    /// The response does not follow the Kafka protocol.
    #[error(
        "the {api:?} response of {address} is malformed: {reason}; check that the address is a Kafka listener"
    )]
    Malformed {
        /// The broker's address.
        address: HostPort,
        /// The request.
        api: ApiKey,
        /// What is wrong with the response.
        reason: MalformedResponse,
    },
    /// The broker supports no version of the API that the client does.
    #[error(
        "{address} supports no usable version of {api:?}; the address must be a broker of Kafka 3.0 or later that has this API"
    )]
    UnsupportedApi {
        /// The broker's address.
        address: HostPort,
        /// The API.
        api: ApiKey,
    },
    /// The request cannot be encoded, for example because a name is too long.
    #[error("cannot encode a {api:?} request: {reason}")]
    InvalidRequest {
        /// The API.
        api: ApiKey,
        /// The encoder's message.
        reason: String,
    },
    /// The cluster's metadata has no live broker with this id.
    #[error("broker {0} is not among the cluster's live brokers")]
    UnknownBroker(BrokerId),
    /// The address belongs to a different cluster.
    #[error(
        "{address} belongs to cluster {actual}, not {expected}; check the bootstrap servers and the advertised listeners"
    )]
    WrongCluster {
        /// The broker's address.
        address: HostPort,
        /// The id of the cluster that the client reads.
        expected: ClusterId,
        /// The id that the broker reported.
        actual: ClusterId,
    },
    /// The broker rejected the whole request.
    #[error("{api:?} failed with {error}")]
    Rejected {
        /// The request.
        api: ApiKey,
        /// The broker's error.
        error: BrokerError,
    },
}

impl ClientError {
    /// Converts the top-level error fields of a response. Code 0 is success.
    pub(super) fn check(api: ApiKey, code: i16, message: Option<&StrBytes>) -> Result<(), Self> {
        BrokerError::check(code, message).map_err(|error| Self::Rejected { api, error })
    }

    /// Whether the same call may succeed later without a change to any configuration.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Connect { .. }
            | Self::Disconnected { .. }
            | Self::Timeout { .. }
            | Self::UnknownBroker(_) => true,
            Self::Rejected { error, .. } => error.is_retriable(),
            Self::Tls { .. }
            | Self::Authentication { .. }
            | Self::Malformed { .. }
            | Self::UnsupportedApi { .. }
            | Self::InvalidRequest { .. }
            | Self::WrongCluster { .. } => false,
        }
    }
}
