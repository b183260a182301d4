//! The registry's errors, with Confluent's codes.

use serde::{Deserialize, Serialize};

/// Confluent's error codes. The first three digits are the HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RegistryErrorCode {
    /// The request is malformed.
    BadRequest = 400,
    /// The caller lacks a permission, or is a page of another site.
    Forbidden = 40301,
    /// There is no such route.
    UnknownRoute = 404,
    /// There is no such subject.
    SubjectNotFound = 40401,
    /// The subject has no such version.
    VersionNotFound = 40402,
    /// There is no such schema.
    SchemaNotFound = 40403,
    /// The subject is already soft-deleted.
    SubjectSoftDeleted = 40404,
    /// The subject must be soft-deleted first.
    SubjectNotSoftDeleted = 40405,
    /// The version is already soft-deleted.
    VersionSoftDeleted = 40406,
    /// The version must be soft-deleted first.
    VersionNotSoftDeleted = 40407,
    /// The subject has no compatibility level of its own.
    NoSubjectConfig = 40408,
    /// The subject has no mode of its own.
    NoSubjectMode = 40409,
    /// The route does not take this method.
    MethodNotAllowed = 405,
    /// The request body did not arrive in time.
    RequestTimeout = 408,
    /// The schema is incompatible with an earlier version.
    Incompatible = 409,
    /// The request body is too large.
    TooLarge = 413,
    /// The request body is not declared as JSON.
    UnsupportedMediaType = 415,
    /// The request body has the wrong fields.
    InvalidBody = 422,
    /// The schema is invalid or exceeds a limit.
    InvalidSchema = 42201,
    /// The version is not a positive number or `latest`.
    InvalidVersion = 42202,
    /// The compatibility level is unknown.
    InvalidCompatibility = 42203,
    /// The mode is unknown.
    InvalidMode = 42204,
    /// The mode, a limit or the state of `_schemas` forbids the change.
    NotPermitted = 42205,
    /// Another schema refers to the version.
    StillReferenced = 42206,
    /// The schema is registered with another id.
    IdMismatch = 42207,
    /// The subject's name is invalid.
    InvalidSubject = 42208,
    /// `_schemas` cannot be read or written.
    StoreFailure = 50001,
    /// A change timed out, and may still take effect.
    Timeout = 50002,
    /// The leader of `_schemas` did not respond. The change may have taken effect.
    ForwardingFailure = 50003,
    /// `_schemas` has no leader. Nothing was changed.
    NoLeader = 50004,
}

impl RegistryErrorCode {
    /// Creates an error with this code.
    pub fn error(self, message: impl Into<String>) -> RegistryError {
        /// Messages quote their input, which may be large.
        const MAX_MESSAGE_CHARS: usize = 8 << 10;
        let mut message = message.into();
        if let Some((end, _)) = message.char_indices().nth(MAX_MESSAGE_CHARS) {
            message.truncate(end);
            message.push('…');
        }
        RegistryError {
            error_code: self as u32,
            message,
        }
    }
}

/// A failed registry request, in the form of its JSON response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct RegistryError {
    /// A [`RegistryErrorCode`].
    pub error_code: u32,
    /// The description for users.
    pub message: String,
}

impl RegistryError {
    /// The HTTP status.
    pub fn status(&self) -> u16 {
        let mut code = self.error_code;
        while code > 999 {
            code /= 10;
        }
        code as u16
    }

    /// Whether the error has this code.
    pub fn is(&self, code: RegistryErrorCode) -> bool {
        self.error_code == code as u32
    }

    /// Whether the same request may succeed later.
    pub fn is_transient(&self) -> bool {
        self.status() >= 500
    }

    /// The error of a compatibility check that cannot parse an earlier version for this reason.
    pub(crate) fn in_earlier_version(self, version: i32) -> Self {
        Self::invalid_schema(format!(
            "version {version} cannot be compared; delete it, or set the level to NONE. {self}"
        ))
    }

    pub(crate) fn invalid_schema(reason: impl std::fmt::Display) -> Self {
        RegistryErrorCode::InvalidSchema.error(format!("Invalid schema: {reason}"))
    }

    pub(crate) fn subject_not_found(subject: &str) -> Self {
        RegistryErrorCode::SubjectNotFound.error(format!("Subject '{subject}' not found."))
    }

    pub(crate) fn version_not_found(version: impl std::fmt::Display) -> Self {
        RegistryErrorCode::VersionNotFound.error(format!("Version {version} not found."))
    }

    pub(crate) fn schema_not_found(id: impl std::fmt::Display) -> Self {
        RegistryErrorCode::SchemaNotFound.error(format!("Schema {id} not found"))
    }
}
