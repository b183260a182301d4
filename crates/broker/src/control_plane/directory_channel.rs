//! Reports the log directory of each replica to the controller (KIP-858).

use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use protocol::grpc::v1::{AssignDirectoriesReply, AssignDirectoriesRequest, DirectoryAssignment};
use protocol::{BrokerEpoch, BrokerId, DirectoryId, ErrorCode, TopicPartition};
use replication::{DirectoryAssignmentError, LogDirAssignmentChannel};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::control_plane::controller_client::{ControllerClient, ControllerError};

/// The timeout for an `AssignDirectories` request to the controller, after which it is retried.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Sends replicas' log directory assignments to the active controller through `AssignDirectories`.
#[derive(Debug)]
pub struct AssignReplicasToDirsSender {
    broker_id: BrokerId,
    broker_epoch: watch::Receiver<Option<BrokerEpoch>>,
    controller: ControllerClient,
}

impl AssignReplicasToDirsSender {
    /// Creates the channel for this broker's replicas.
    pub fn new(
        broker_id: BrokerId,
        broker_epoch: watch::Receiver<Option<BrokerEpoch>>,
        controller: ControllerClient,
    ) -> Self {
        Self {
            broker_id,
            broker_epoch,
            controller,
        }
    }
}

impl LogDirAssignmentChannel for AssignReplicasToDirsSender {
    fn assign(
        &self,
        partition: TopicPartition,
        directory: DirectoryId,
    ) -> BoxFuture<'static, Result<(), DirectoryAssignmentError>> {
        let (epoch, controller) = (*self.broker_epoch.borrow(), self.controller.clone());
        let broker_id = self.broker_id.get();
        async move {
            // The broker is not registered. A retry will use the epoch of its next registration.
            let epoch = epoch.ok_or(DirectoryAssignmentError::Unknown)?;
            let request = AssignDirectoriesRequest {
                broker_id,
                broker_epoch: epoch.get(),
                assignments: vec![DirectoryAssignment {
                    topic_id: partition.topic_id.to_vec().into(),
                    partition: partition.partition.get(),
                    directory: directory.to_vec().into(),
                }],
            };
            assignment_result(
                controller
                    .assign_directories(request, Instant::now() + TIMEOUT)
                    .await,
            )
        }
        .boxed()
    }
}

/// Extracts the result from the reply to an `AssignDirectories` request that had a single assignment.
fn assignment_result(
    reply: Result<AssignDirectoriesReply, ControllerError>,
) -> Result<(), DirectoryAssignmentError> {
    let code = match reply {
        Ok(reply) => {
            let result = reply
                .results
                .into_iter()
                .next()
                .ok_or(DirectoryAssignmentError::Unknown)?;
            i16::try_from(result.code)
                .ok()
                .and_then(ErrorCode::from_code)
                .unwrap_or(ErrorCode::UnknownServerError)
        }
        // The broker will register again, so the request can be retried with the new epoch.
        Err(ControllerError::Rejected {
            code: ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered,
            ..
        }) => return Err(DirectoryAssignmentError::Unknown),
        Err(ControllerError::Rejected { code, .. }) => code,
        Err(
            ControllerError::Unreachable(_)
            | ControllerError::OutcomeUnknown(_)
            | ControllerError::NotYetVisible
            | ControllerError::Malformed(_),
        ) => return Err(DirectoryAssignmentError::Unknown),
    };
    if code.is_none() {
        Ok(())
    } else {
        Err(DirectoryAssignmentError::Refused(code))
    }
}

#[cfg(test)]
mod tests {
    use protocol::grpc::v1::KafkaError;

    use super::*;

    fn reply(codes: &[i32]) -> AssignDirectoriesReply {
        let error = |&code: &i32| KafkaError {
            code,
            message: String::new(),
        };
        AssignDirectoriesReply {
            header: None,
            results: codes.iter().map(error).collect(),
        }
    }

    #[test]
    fn unknown_outcomes_are_retried_and_rejections_are_not() {
        assert_eq!(assignment_result(Ok(reply(&[0]))), Ok(()));
        assert_eq!(
            assignment_result(Ok(reply(&[]))),
            Err(DirectoryAssignmentError::Unknown)
        );
        let rejected = Err(DirectoryAssignmentError::Refused(
            ErrorCode::UnknownTopicOrPartition,
        ));
        assert_eq!(assignment_result(Ok(reply(&[3]))), rejected);
        let stale = ControllerError::Rejected {
            code: ErrorCode::StaleBrokerEpoch,
            message: String::new(),
        };
        assert_eq!(
            assignment_result(Err(stale)),
            Err(DirectoryAssignmentError::Unknown)
        );
        assert_eq!(
            assignment_result(Err(ControllerError::NotYetVisible)),
            Err(DirectoryAssignmentError::Unknown)
        );
    }
}
