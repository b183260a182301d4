//! Reads from a partition's leader, retrying when leadership changes.

use std::time::Duration;

use protocol::{ErrorCode, Offset, TopicPartition};
use replication::{FetchedRecords, Isolation};
use tokio::time::{Instant, sleep};

use crate::partitions::read::Limits;
use crate::peers::PartitionRead;
use crate::service::{Grant, Service};

/// For how long a leader is looked for.
const PATIENCE: Duration = Duration::from_secs(10);
/// Before it is asked again.
const PAUSE: Duration = Duration::from_millis(100);

/// One read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Read {
    pub(super) tp: TopicPartition,
    pub(super) from: Offset,
    pub(super) isolation: Isolation,
    /// One batch is read however large it is.
    pub(super) max_bytes: usize,
}

/// What is there from an offset on; nothing at the end.
pub(super) async fn read(service: &Service, grant: Grant, read: Read) -> Result<FetchedRecords, ErrorCode> {
    let limits = Limits {
        isolation: read.isolation,
        min_bytes: 1,
        max_bytes: read.max_bytes,
        wait_until: None,
    };
    let wanted = [PartitionRead {
        tp: read.tp,
        from: read.from,
        last_epoch: None,
    }];
    let deadline = Instant::now() + PATIENCE;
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
