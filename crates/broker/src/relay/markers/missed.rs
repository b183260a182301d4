//! Stores the markers that deleted topics miss in the metadata, so that their transactions end correctly if they are restored.

use std::collections::BTreeSet;
use std::time::Duration;

use coordinator::transaction::{WriteTxnMarkersCommand, WriteTxnMarkersResult};
use metadata::ClusterImage;
use protocol::ErrorCode;
use protocol::batch::TransactionOutcome;
use protocol::grpc::v1::alter_deleted_topic_request::Change;
use protocol::grpc::v1::{AlterDeletedTopicRequest, MissedMarkerRecord};
use tokio::time::{Instant, sleep};

use crate::control_plane::controller_client::{ControllerClient, ControllerError};

const TIMEOUT: Duration = Duration::from_secs(10);
const BACKOFF: Duration = Duration::from_millis(200);

/// The markers to store before `result` is reported. A transaction names its topics only by name, so this includes every
/// restorable topic that had one of those names.
pub(super) fn find(
    image: &ClusterImage,
    command: &WriteTxnMarkersCommand,
    result: &WriteTxnMarkersResult,
) -> Vec<MissedMarkerRecord> {
    let (WriteTxnMarkersResult::Finished(partitions), false) = (result, image.undelete.topics.is_empty())
    else {
        return Vec::new();
    };
    let names: BTreeSet<_> = partitions.iter().map(|(name, _)| name.as_str()).collect();
    let deleted = names.into_iter().flat_map(|name| image.undelete.named(name));
    deleted
        .map(|deleted| (deleted.topic.id, deleted.next_leader_epoch()))
        .filter(|&(id, epoch)| !image.undelete.has_marker(id, command.producer.id, epoch))
        .map(|(id, epoch)| MissedMarkerRecord {
            topic_id: id.to_vec().into(),
            before_leader_epoch: epoch.get(),
            producer_id: command.producer.id.get(),
            producer_epoch: command.producer.epoch.get().into(),
            coordinator_epoch: command.marker.coordinator_epoch.get(),
            committed: command.marker.end == TransactionOutcome::Commit,
        })
        .collect()
}

/// Stores the markers, however long the controller is unavailable. Returns false if a topic has been restored meanwhile.
pub(super) async fn store(controller: &ControllerClient, markers: Vec<MissedMarkerRecord>) -> bool {
    for marker in markers {
        let request = AlterDeletedTopicRequest {
            topic_id: marker.topic_id.clone(),
            change: Some(Change::StoreMarker(marker)),
            timeout_ms: 0,
        };
        while let Err(error) = controller
            .alter_deleted_topic(request.clone(), Instant::now() + TIMEOUT)
            .await
        {
            if matches!(
                error,
                ControllerError::Rejected {
                    code: ErrorCode::TopicAlreadyExists,
                    ..
                }
            ) {
                return false;
            }
            tracing::debug!(%error, "cannot store the transaction marker of a deleted topic; retrying");
            sleep(BACKOFF).await;
        }
    }
    true
}
