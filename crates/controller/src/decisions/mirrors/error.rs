//! The errors with which the controller rejects a change to a mirror link.

use metadata::{ApplyError, Topic};
use protocol::grpc::v1::KafkaError;
use protocol::{ErrorCode, LeaderEpoch, TopicId};

use crate::decisions::TopicError;
use crate::decisions::errors::ToKafkaErrorCode;

/// Why a change to a mirror link is rejected.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub(super) enum MirrorError {
    #[error("{0}")]
    Invalid(String),
    #[error("mirror link {0:?} does not exist; `ottla mirror list` shows the links")]
    UnknownLink(String),
    #[error("mirror link {0:?} is paused; run `ottla mirror resume {0}` first")]
    Paused(String),
    #[error("no topic has the id {0}")]
    UnknownTopic(TopicId),
    /// The change does not fit the current state of the link or the topic.
    #[error("{0}")]
    Conflict(String),
    #[error("the partition's leader epoch has changed from {presented} to {current}; try again")]
    FencedLeaderEpoch {
        presented: LeaderEpoch,
        current: LeaderEpoch,
    },
    #[error("leader epoch {0} is too high to be raised any further")]
    EpochsExhausted(i32),
    #[error(transparent)]
    Topic(#[from] TopicError),
    /// Another decision, which this one builds on, rejected the change.
    #[error("{}", .0.message)]
    Rejected(KafkaError),
    #[error("internal error: the records for this change conflict with the metadata: {0}")]
    Apply(#[from] ApplyError),
}

impl MirrorError {
    /// A conflict whose message begins with the topic's name.
    pub(super) fn conflict(topic: &Topic, predicate: &str) -> Self {
        Self::Conflict(format!("topic {} {predicate}", topic.name))
    }

    /// Fails with the first error among another decision's results.
    pub(super) fn first_of(results: impl IntoIterator<Item = KafkaError>) -> Result<(), Self> {
        let error = results.into_iter().find(|error| error.code != 0);
        error.map_or(Ok(()), |error| Err(Self::Rejected(error)))
    }
}

impl ToKafkaErrorCode for MirrorError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Invalid(_) | Self::UnknownLink(_) | Self::EpochsExhausted(_) => ErrorCode::InvalidRequest,
            Self::Paused(_) | Self::Conflict(_) => ErrorCode::PolicyViolation,
            Self::UnknownTopic(_) => ErrorCode::UnknownTopicId,
            Self::FencedLeaderEpoch { .. } => ErrorCode::FencedLeaderEpoch,
            Self::Topic(error) => error.code(),
            Self::Rejected(error) => {
                let code = i16::try_from(error.code).ok().and_then(ErrorCode::from_code);
                code.unwrap_or(ErrorCode::UnknownServerError)
            }
            Self::Apply(_) => ErrorCode::UnknownServerError,
        }
    }
}
