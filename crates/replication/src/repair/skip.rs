//! Lets an operator accept the loss of a range that cannot be repaired.

use std::collections::HashMap;
use std::ops::Range;
use std::time::Duration;

use protocol::{ErrorCode, Offset, ProducerId, batch::TransactionOutcome};
use storage::DamagedRange;

use super::RepairState;
use crate::{Partition, RoleError};

/// How long a skip waits for the followers. One that misses it learns of it in its next repair attempt.
const FOLLOWER_TIMEOUT: Duration = Duration::from_secs(3);

/// Why a damaged range was not skipped.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SkipError {
    /// The replica is not the leader.
    #[error(transparent)]
    Role(#[from] RoleError),
    /// Not every copy could be checked.
    #[error("an intact copy may still exist: {0}; fix that, or use --force to accept the loss anyway")]
    CopyMayExist(String),
    /// The log could not be changed.
    #[error("cannot skip the range: {0}")]
    Storage(String),
}

impl SkipError {
    /// Returns the Kafka error code.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Role(role) => role.code(),
            Self::CopyMayExist(_) => ErrorCode::InvalidRequest,
            Self::Storage(_) => ErrorCode::KafkaStorageError,
        }
    }
}

impl Partition {
    /// Tries to repair the leader's log, and then skips and returns what is still damaged from `start` up to `end`.
    /// Unless `force` is set, nothing is skipped while a copy cannot be checked. `outcomes` decides the transactions
    /// whose outcome is lost.
    pub async fn skip_damaged(
        &self,
        start: Offset,
        end: Offset,
        force: bool,
        outcomes: HashMap<ProducerId, TransactionOutcome>,
    ) -> Result<Vec<DamagedRange>, SkipError> {
        let image = self.shared().image.load_full();
        self.repair_now().await;
        self.leading()?;
        let mut skipped = Vec::new();
        for damage in self.integrity().damaged {
            let (start, end) = (damage.range.start.max(start), damage.range.end.min(end));
            match damage.state {
                _ if start >= end => {}
                RepairState::Skipped => {}
                RepairState::Waiting(reason) if !force => return Err(SkipError::CopyMayExist(reason)),
                RepairState::Repairing if !force => {
                    return Err(SkipError::CopyMayExist("the repair is still running".to_owned()));
                }
                _ => skipped.push(DamagedRange {
                    start,
                    end,
                    skipped: true,
                    ..damage.range
                }),
            }
        }
        for &DamagedRange { start, end, .. } in &skipped {
            let outcomes = outcomes.clone();
            self.change_damaged_ranges(move |log| {
                log.skip_damaged(start, end, &|id| outcomes.get(&id).copied())
            })
            .await
            .map_err(SkipError::Storage)?;
        }
        if let (Ok(peers), Some(first)) = (self.shared().repair.peers(), skipped.first()) {
            // A scrub ends with a repair attempt, in which the follower sees the skipped ranges.
            let followers = self
                .status()
                .replicas
                .into_iter()
                .filter(|&id| id != self.shared().broker);
            let calls =
                followers.map(|id| peers.scrub(&image, id, self.tp(), first.start, Some(first.start)));
            let _ = tokio::time::timeout(FOLLOWER_TIMEOUT, futures::future::join_all(calls)).await;
        }
        Ok(skipped)
    }

    /// Skips a range as another replica has. Both must use the same markers, or a transaction would have two outcomes.
    pub(super) async fn copy_skipped(
        &self,
        Range { start, end }: Range<Offset>,
        batches: bytes::Bytes,
    ) -> bool {
        let copied = self
            .change_damaged_ranges(move |log| log.copy_skipped(start, end, &batches))
            .await;
        let (topic, partition) = (self.topic(), self.tp().partition);
        match &copied {
            Ok(()) => {
                tracing::warn!(%topic, %partition, %start, %end, "skipped a damaged range as the leader has");
            }
            Err(error) => {
                tracing::warn!(%topic, %partition, %start, %end, error, "cannot skip the damaged range; retrying");
            }
        }
        copied.is_ok()
    }
}
