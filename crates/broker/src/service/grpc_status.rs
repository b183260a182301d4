//! Maps the errors of administrative operations to gRPC statuses.

use protocol::ErrorCode;
use tonic::Status;

use super::{NoMetadataYet, RestoreOperationError};
use crate::control_plane::controller_client::ControllerError;
use crate::mirroring::MirrorOperationError;

/// The status for an authorization failure.
pub fn denied(code: ErrorCode) -> Status {
    Status::permission_denied(format!("{code}: not authorized"))
}

/// Maps a failed controller call to a gRPC status.
pub fn status(error: &ControllerError) -> Status {
    let text = error.to_string();
    match error {
        ControllerError::Unreachable(_) => Status::unavailable(text),
        ControllerError::OutcomeUnknown(_) | ControllerError::NotYetVisible => {
            Status::deadline_exceeded(text)
        }
        ControllerError::Rejected {
            code: code @ (ErrorCode::ClusterAuthorizationFailed | ErrorCode::TopicAuthorizationFailed),
            ..
        } => denied(*code),
        ControllerError::Rejected { code, .. } => Status::failed_precondition(format!("{code}: {text}")),
        ControllerError::Malformed(_) => Status::internal(text),
    }
}

impl From<NoMetadataYet> for Status {
    fn from(error: NoMetadataYet) -> Self {
        Self::unavailable(error.to_string())
    }
}

impl From<RestoreOperationError> for Status {
    fn from(error: RestoreOperationError) -> Self {
        let text = error.to_string();
        match error {
            RestoreOperationError::Controller(error) => status(&error),
            RestoreOperationError::Backup(tiering::backup::RestoreError::Store(_)) => Self::unavailable(text),
            RestoreOperationError::Commit(tiering::CommitError::Unknown(_))
            | RestoreOperationError::Backup(tiering::backup::RestoreError::Commit(
                tiering::CommitError::Unknown(_),
            )) => Self::deadline_exceeded(text),
            RestoreOperationError::Backup(_)
            | RestoreOperationError::Commit(_)
            | RestoreOperationError::Rejected(_) => Self::failed_precondition(text),
        }
    }
}

impl From<MirrorOperationError> for Status {
    fn from(error: MirrorOperationError) -> Self {
        let text = error.to_string();
        match error {
            MirrorOperationError::UnknownLink(_) => Self::not_found(text),
            MirrorOperationError::Pattern(_) => Self::invalid_argument(text),
            MirrorOperationError::Rejected(_)
            | MirrorOperationError::Settings(_)
            | MirrorOperationError::Source(_) => Self::failed_precondition(text),
            MirrorOperationError::Controller(error) => status(&error),
        }
    }
}
