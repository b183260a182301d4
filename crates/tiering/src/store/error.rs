//! The errors of the object store, each with its remedy.

use std::fmt::Display;

/// The maximum length of a cause in an error message, in characters. A server's response may be a whole web page.
const MAX_CAUSE: usize = 400;

/// The class of a [`StoreError`], which determines the remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoreErrorKind {
    /// The store is unreachable or failed.
    Unavailable,
    /// A folder, file or setting that the client needs is not usable on this broker.
    Unopened,
    /// The store has asked for fewer requests for as long as the operation could wait.
    RateLimited,
    /// The store accepts no request of this broker, because of its credentials or its clock.
    Unauthenticated,
    /// The store denies this request, and may accept one for another object.
    Denied,
    NoBucket,
    /// The TLS handshake fails. The cause ends with its remedy.
    Untrusted,
    /// The object does not exist.
    Missing,
    /// The object's contents are invalid.
    Damaged,
}

/// A failed operation on the object store. Its message names the object and the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot {operation} {object}: {cause}{}", self.remedy().map_or_default(|remedy| format!(". {remedy}")))]
pub struct StoreError {
    pub(crate) kind: StoreErrorKind,
    operation: &'static str,
    object: String,
    cause: String,
}

impl StoreError {
    pub(crate) fn new(
        kind: StoreErrorKind,
        operation: &'static str,
        object: &str,
        cause: impl Display,
    ) -> Self {
        let cause = cause.to_string();
        let cause = cause.split_whitespace().collect::<Vec<_>>().join(" ");
        Self {
            kind,
            operation,
            object: object.to_owned(),
            cause: cause
                .trim_end_matches('.')
                .chars()
                .filter(|c| !c.is_control())
                .take(MAX_CAUSE)
                .collect(),
        }
    }

    /// The error for an object whose contents are invalid.
    pub(crate) fn damaged(key: &str, cause: impl Display) -> Self {
        Self::new(
            StoreErrorKind::Damaged,
            "read",
            key,
            format_args!("the object is damaged: {cause}"),
        )
    }

    /// The error for an object that a listing lacks.
    pub(crate) fn missing(key: &str) -> Self {
        Self::new(StoreErrorKind::Missing, "find", key, "the object does not exist")
    }

    /// The last part of the object's key.
    pub(crate) fn object_name(&self) -> &str {
        self.object.rsplit('/').next().unwrap_or_default()
    }

    /// Whether the store works, and the object is missing or damaged.
    pub(crate) fn concerns_object(&self) -> bool {
        matches!(self.kind, StoreErrorKind::Missing | StoreErrorKind::Damaged)
    }

    fn remedy(&self) -> Option<&'static str> {
        if let Some(remedy) = super::causes::remedy_for(&self.cause) {
            return Some(remedy);
        }
        Some(match self.kind {
            StoreErrorKind::Unavailable => {
                "Check that the store is running, and that ottla.tier.url and ottla.tier.endpoint are correct"
            }
            StoreErrorKind::Unopened => {
                "Make that file or folder available on this broker, or correct the setting"
            }
            StoreErrorKind::RateLimited => {
                "The store limits the rate of requests: try again later, or ask its provider for a higher limit"
            }
            StoreErrorKind::Denied | StoreErrorKind::Unauthenticated => {
                "Check the credentials in the ottla.tier keys: they must allow reading, writing, listing and deleting"
            }
            StoreErrorKind::Untrusted => return None,
            StoreErrorKind::NoBucket => "Create the bucket, or correct ottla.tier.url",
            StoreErrorKind::Missing | StoreErrorKind::Damaged => {
                "Restore the object from an earlier version or a copy, or delete its records with DeleteRecords. \
                 Before you delete them, save any stray replica of the partition (`ottla brokers describe`), which may hold them"
            }
        })
    }
}
