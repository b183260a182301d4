//! Reads from a partition's leader, retrying when leadership changes.

use std::time::Duration;

use protocol::{ErrorCode, Offset, TopicPartition};
use replication::{FetchIsolation, FetchedRecords};
use tokio::time::{Instant, sleep};

use broker::partitions::read::FetchLimits;
use broker::relay::PartitionReadRequest;
use broker::service::{AuthorizationGrant, CallerScopedBrokerService};

/// How long a read from a partition leader is retried.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The delay between attempts to read from a partition leader.
const PAUSE: Duration = Duration::from_millis(100);

/// The parameters of one read from a partition leader.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReadFromLeaderParams {
    pub(super) tp: TopicPartition,
    pub(super) from: Offset,
    pub(super) isolation: FetchIsolation,
    /// The size limit. The first batch is returned even if it is larger.
    pub(super) max_bytes: usize,
}

/// Reads from an offset without waiting for new records. The result is empty at the end of the log.
pub(super) async fn read(
    service: &CallerScopedBrokerService,
    grant: AuthorizationGrant,
    read: ReadFromLeaderParams,
) -> Result<FetchedRecords, ErrorCode> {
    let limits = FetchLimits {
        isolation: read.isolation,
        min_bytes: 1,
        max_bytes: read.max_bytes,
        wait_until: None,
    };
    let wanted = [PartitionReadRequest {
        tp: read.tp,
        from: read.from,
        last_epoch: None,
    }];
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let image = service.images().borrow().clone();
        let partition = image
            .partition(read.tp)
            .ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let found = match partition.leader {
            Some(leader) => service.read_at(grant, leader, &wanted, limits).await.pop(),
            None => None,
        };
        match found.unwrap_or(Err(ErrorCode::LeaderNotAvailable)) {
            Err(error) if error.is_retriable() && Instant::now() < deadline => sleep(PAUSE).await,
            // This broker knows the partition, so the leader may only lag.
            Err(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId) => {
                return Err(ErrorCode::LeaderNotAvailable);
            }
            found => return found,
        }
    }
}

/// Like [`read`], and also returns the isolation level that was used. Only a read of committed records names the aborted
/// transactions, so the other level is used only beyond the last stable offset.
pub(super) async fn read_with_outcomes(
    service: &CallerScopedBrokerService,
    grant: AuthorizationGrant,
    tp: TopicPartition,
    from: Offset,
    max_bytes: usize,
    includes_uncommitted: bool,
) -> Result<(FetchedRecords, FetchIsolation), ErrorCode> {
    let mut wanted = ReadFromLeaderParams {
        tp,
        from,
        isolation: FetchIsolation::ReadCommitted,
        max_bytes,
    };
    let mut found = read(service, grant, wanted).await?;
    if includes_uncommitted && found.records.is_empty() {
        wanted.isolation = FetchIsolation::ReadUncommitted;
        found = read(service, grant, wanted).await?;
    }
    Ok((found, wanted.isolation))
}
