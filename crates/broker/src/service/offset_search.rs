//! Looking for offsets of partitions that this broker leads: the first, the last, by time.

use protocol::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicPartition};
use replication::{Isolation, PartitionReadError, TimestampedOffset};
use security::acl::Operation;

use super::{Service, TopicRef};

/// Which offset.
#[derive(Clone, Copy, Debug)]
pub(crate) enum OffsetAt {
    /// The first record that is kept.
    Earliest,
    /// The end, as far as the isolation lets see.
    Latest,
    /// The record with the largest timestamp.
    MaxTimestamp,
    /// The first record at or after this time, ms since 1970.
    Timestamp(i64),
}

/// An offset that was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FoundOffset {
    pub(crate) offset: Offset,
    /// The record's, where one was looked for by time.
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
    /// `None` where no record fits. `current` is the epoch in which the caller takes this broker for the leader.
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
