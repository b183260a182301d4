//! The error that rejects a request to a consumer group.

use protocol::ErrorCode;

/// An error code, with a message for the client's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in super::super) struct ConsumerGroupError {
    pub(in super::super) error: ErrorCode,
    pub(in super::super) why: String,
}

impl ConsumerGroupError {
    pub(in super::super) fn new(error: ErrorCode, why: impl Into<String>) -> Self {
        Self {
            error,
            why: why.into(),
        }
    }

    pub(in super::super) fn unknown_member(member: &str) -> Self {
        Self::new(
            ErrorCode::UnknownMemberId,
            format!("Member {member} is not a member of the group."),
        )
    }

    pub(super) fn fenced_instance(instance: &str) -> Self {
        Self::new(
            ErrorCode::FencedInstanceId,
            format!("The static member with instance id {instance} was fenced by another member."),
        )
    }

    pub(super) fn full(max_size: usize) -> Self {
        Self::new(
            ErrorCode::GroupMaxSizeReached,
            format!("The consumer group has reached its maximum capacity of {max_size} members."),
        )
    }

    pub(super) fn too_large(what: &str) -> Self {
        Self::new(
            ErrorCode::UnknownServerError,
            format!("{what} would exceed the maximum record size of __consumer_offsets."),
        )
    }
}
