//! Looks up the earliest offset, the latest offset or an offset by timestamp in partitions that this broker leads.

use protocol::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicPartition};
use replication::{FetchIsolation, PartitionReadError, TimestampedOffset};
use security::acl::Operation;

use crate::service::{CallerScopedBrokerService, TopicRef};

/// The offset to look up.
#[derive(Clone, Copy, Debug)]
pub(crate) enum OffsetSpec {
    /// The log start offset.
    Earliest,
    /// The high watermark or last stable offset, depending on the isolation level.
    Latest,
    /// The log end offset, which includes records that are not committed yet.
    LogEnd,
    /// The record with the largest timestamp.
    MaxTimestamp,
    /// The first record at or after this time, in milliseconds since the Unix epoch.
    Timestamp(i64),
}

/// The result of an offset lookup.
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

impl CallerScopedBrokerService {
    /// Looks up an offset. Returns `None` if no record matches. `current` is the leader epoch that the caller believes
    /// is current.
    pub(crate) async fn find_offset(
        &self,
        topic: &TopicRef,
        partition: PartitionIndex,
        at: OffsetSpec,
        isolation: FetchIsolation,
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
            OffsetSpec::Earliest => replica.earliest(current).map(position),
            OffsetSpec::Latest => replica
                .latest(current, isolation)
                .map(|(offset, epoch)| position((offset, Some(epoch)))),
            OffsetSpec::LogEnd => replica
                .latest(current, isolation)
                .map(|_| position((replica.offsets().log_end, None))),
            OffsetSpec::MaxTimestamp => replica
                .max_timestamp(current, isolation)
                .await
                .map(|found| found.map(Into::into)),
            OffsetSpec::Timestamp(time) => replica
                .offset_for_timestamp(time, current, isolation)
                .await
                .map(|found| found.map(Into::into)),
        };
        found.map_err(PartitionReadError::code)
    }
}
