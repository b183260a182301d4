//! Removes the copies that reassignments have left on this broker, once the remaining replicas are verified.
//!
//! Being in sync says nothing about a replica's old segments. So the copy stays as a stray, from which the remaining
//! replicas repair whatever their verification finds.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use metadata::ClusterImage;
use protocol::{BrokerId, Offset, TopicPartition};
use storage::StrayLog;
use tokio::sync::watch;

use super::ReplicaManager;
use crate::repair::PeerError;
use crate::replica_removal::{LocalReplicaCopy, ReplicaRemovalDecision, decide_copy};
use crate::shared::SharedReplicaContext;

/// The delay before a verification that did not succeed is repeated.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// The number of partitions that are verified at a time, so that one large partition does not delay all others.
const CONCURRENCY: usize = 2;

impl ReplicaManager {
    /// Whether reassigned copies are left to [`remove_when_verified`].
    pub(super) fn verifies_reassignments(&self) -> bool {
        self.shared.repair.peers.get().is_some()
    }
}

/// Runs until the broker stops. `obsolete` holds the names of the strays that the metadata no longer needs.
pub(super) async fn remove_when_verified(
    shared: Arc<SharedReplicaContext>,
    mut obsolete: watch::Receiver<Vec<String>>,
) {
    let work = async {
        while obsolete.wait_for(|names| !names.is_empty()).await.is_ok() {
            let names = obsolete.borrow_and_update().clone();
            let mut strays = shared.logs.aside();
            strays.retain(|stray| names.binary_search(&stray.name).is_ok());
            let delay = if strays.is_empty() {
                Duration::MAX
            } else {
                RETRY_DELAY
            };
            futures::stream::iter(strays)
                .for_each_concurrent(CONCURRENCY, |stray| remove_if_verified(&shared, stray))
                .await;
            if let Ok(Err(_closed)) = tokio::time::timeout(delay, obsolete.changed()).await {
                return;
            }
        }
    };
    shared.repair.stop.run_until_cancelled(work).await;
}

async fn remove_if_verified(shared: &SharedReplicaContext, stray: StrayLog) {
    let (Some(topic), Some(index)) = (stray.topic_id, stray.partition) else {
        return;
    };
    let tp = TopicPartition::new(topic, index);
    let copy = LocalReplicaCopy {
        partition: tp,
        was_assigned: true,
        last_epoch: stray.last_epoch,
    };
    let successors = |image: &ClusterImage| {
        let is_obsolete =
            decide_copy(image, shared.broker, copy) == ReplicaRemovalDecision::ReplicatedElsewhere;
        image
            .partition(tp)
            .filter(|_| is_obsolete)
            .map(|record| record.replicas.clone())
    };
    let Some(replicas) = successors(&shared.image.load()) else {
        return;
    };
    // The first round reads nothing. It avoids reading whole logs again while a known problem lasts.
    for end in [Some(Offset::ZERO), None] {
        let outcomes =
            futures::future::join_all(replicas.iter().map(|&id| is_intact(shared, id, tp, end))).await;
        if !allows_removal(&outcomes) {
            tracing::debug!(%tp, ?replicas, ?outcomes, "keeping the reassigned copy until the replicas are verified");
            return;
        }
    }
    if successors(&shared.image.load()).is_none() {
        return;
    }
    tracing::info!(%tp, "the remaining replicas are verified; deleting the reassigned copy");
    let logs = Arc::clone(&shared.logs);
    if let Ok(Err(error)) = shared
        .run_for_metadata(move || logs.remove_stray(&stray.name))
        .await
    {
        tracing::warn!(%tp, %error, "the copy of a reassigned replica could not be removed");
    }
}

/// Has `broker` verify its replica up to `end` and repair it. Returns whether no damage remains.
async fn is_intact(
    shared: &SharedReplicaContext,
    broker: BrokerId,
    tp: TopicPartition,
    mut end: Option<Offset>,
) -> Result<bool, PeerError> {
    let mut start = Offset::ZERO;
    loop {
        let image = shared.image.load_full();
        let reply = shared
            .repair
            .peers()?
            .scrub(&image, broker, tp, start, end)
            .await?;
        match reply.next_offset {
            Some(next) => (start, end) = (Offset(next), Some(Offset(reply.end_offset))),
            None => return Ok(!reply.is_damaged),
        }
    }
}

/// Every replica must be intact. One on an older broker cannot be verified, and is ignored if another one was.
fn allows_removal(outcomes: &[Result<bool, PeerError>]) -> bool {
    outcomes.contains(&Ok(true))
        && outcomes
            .iter()
            .all(|outcome| matches!(outcome, Ok(true) | Err(PeerError::OlderRelease)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_information_does_not_allow_a_removal() {
        assert!(allows_removal(&[Ok(true), Err(PeerError::OlderRelease)]));
        assert!(!allows_removal(&[Err(PeerError::OlderRelease)]));
        assert!(!allows_removal(&[Ok(true), Err(PeerError::NotRunning)]));
        assert!(!allows_removal(&[Ok(true), Ok(false)]));
    }
}
