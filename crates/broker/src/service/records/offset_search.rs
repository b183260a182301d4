//! Looks up the earliest offset, the latest offset or an offset by timestamp in partitions that this broker leads.

use protocol::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicPartition};
use replication::{Isolation, PartitionReadError, TimestampedOffset};
use security::acl::Operation;

use crate::service::{Service, TopicRef};

/// The offset to look up.
#[derive(Clone, Copy, Debug)]
pub(crate) enum OffsetAt {
    /// The log start offset.
    Earliest,
    /// The high watermark or last stable offset, depending on the isolation level.
    Latest,
    /// The record with the largest timestamp.
    MaxTimestamp,
    /// The first record at or after this time, in milliseconds since the Unix epoch.
    Timestamp(i64),
}

/// An offset that was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FoundOffset {
    pub(crate) offset: Offset,
    /// The record's timestamp, for lookups by time.
    pub(crate) timestamp: Option<i64>,
    pub(crate) epoch: Option<LeaderEpoch>,
}

impl From<TimestampedOffset> for FoundOffset {
    fn from(found: TimestampedOffset) -> Self {
        Self {
            offset: found.offset,
            timestamp: Some(found.timestamp),
            epoch: Some(found.leader_epoch),
        }
    }
}

impl Service {
    /// Looks up an offset. Returns `None` if no record matches. `current` is the leader epoch that the caller believes
    /// is current.
    pub(crate) async fn find_offset(
        &self,
        topic: &TopicRef,
        partition: PartitionIndex,
        at: OffsetAt,
        isolation: Isolation,
        current: Option<LeaderEpoch>,
    ) -> Result<Option<FoundOffset>, ErrorCode> {
        let view = self.view();
        let topic = view.topic(topic, Operation::Describe)?;
        let tp = TopicPartition::new(topic.id, partition);
        let replica = self.broker(topic.grant).replicas.partition(tp)?;
        let position = |(offset, epoch)| {
            Some(FoundOffset {
                offset,
                timestamp: None,
                epoch,
            })
        };
        let found = match at {
            OffsetAt::Earliest => replica.earliest(current).map(position),
            OffsetAt::Latest => replica
                .latest(current, isolation)
                .map(|(offset, epoch)| position((offset, Some(epoch)))),
            OffsetAt::MaxTimestamp => replica
                .max_timestamp(current, isolation)
                .await
                .map(|found| found.map(Into::into)),
            OffsetAt::Timestamp(time) => replica
                .offset_for_timestamp(time, current, isolation)
                .await
                .map(|found| found.map(Into::into)),
        };
        found.map_err(PartitionReadError::code)
    }
}
