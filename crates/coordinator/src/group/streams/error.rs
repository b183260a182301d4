//! The error that rejects a request to a streams group.

use protocol::ErrorCode;

/// An error code, with a message for the client's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StreamsGroupError {
    pub(super) error: ErrorCode,
    pub(super) why: String,
}

impl StreamsGroupError {
    pub(super) fn new(error: ErrorCode, why: impl Into<String>) -> Self {
        Self {
            error,
            why: why.into(),
        }
    }

    pub(super) fn invalid_request(why: impl Into<String>) -> Self {
        Self::new(ErrorCode::InvalidRequest, why)
    }

    pub(super) fn invalid_topology(why: impl Into<String>) -> Self {
        Self::new(ErrorCode::StreamsInvalidTopology, why)
    }

    pub(super) fn unknown_member(member: &str) -> Self {
        let why = format!("Member {member} is not a member of the group.");
        Self::new(ErrorCode::UnknownMemberId, why)
    }

    pub(super) fn not_found(group: &str) -> Self {
        Self::new(ErrorCode::GroupIdNotFound, format!("Group {group} not found."))
    }

    pub(super) fn not_a_streams_group(group: &str) -> Self {
        let why = format!("Group {group} is not a streams group.");
        Self::new(ErrorCode::GroupIdNotFound, why)
    }
}
