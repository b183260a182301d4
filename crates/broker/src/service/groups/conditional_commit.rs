//! A commit that depends on the metadata of an offset, with which several processes agree on who continues some work.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use protocol::ErrorCode;
use protocol::grpc::v1::{AssignedTopic, CommitRequest, CommittedRequest, KafkaError};
use tokio::sync::{Mutex, MutexGuard};

use crate::relay::kafka_error;
use crate::service::CallerScopedBrokerService;

/// Each group's conditional commits take turns. Groups share these, so that no lock has to be created or removed.
static TURNS: [Mutex<()>; 64] = [const { Mutex::const_new(()) }; 64];

impl CallerScopedBrokerService {
    /// Checks the request's `expected_metadata` on the local coordinator. The caller holds the guard until it has committed.
    pub(super) async fn check_expected_metadata(
        &self,
        request: &CommitRequest,
    ) -> Result<Option<MutexGuard<'static, ()>>, KafkaError> {
        let (Some(expected), Some(first)) = (&request.expected_metadata, request.offsets.first()) else {
            return Ok(None);
        };
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(&request.group_id);
        let turn = TURNS[hash as usize % TURNS.len()].lock().await;
        let lookup = CommittedRequest {
            group_id: request.group_id.clone(),
            topics: vec![AssignedTopic {
                topic: first.topic.clone(),
                partitions: vec![first.partition],
            }],
        };
        let committed = self.committed_here(&lookup).await?;
        let current = committed
            .offsets
            .first()
            .map_or("", |offset| offset.metadata.as_str());
        // The new metadata is there if this is the retry of a commit that has succeeded.
        if current == expected || current == first.metadata {
            return Ok(Some(turn));
        }
        let why = "another client has committed since the expected metadata was read";
        Err(kafka_error(ErrorCode::StaleMemberEpoch, why))
    }
}
