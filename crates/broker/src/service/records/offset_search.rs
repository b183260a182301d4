//! Looks up the earliest offset, the latest offset or an offset by timestamp in partitions that this broker leads.

use std::time::Duration;

use metadata::configs::BrokerTierSettings;
use metadata::tiering::TierPointer;
use protocol::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicPartition};
use replication::{FetchIsolation, PartitionReadError, TimestampedOffset};
use security::acl::Operation;
use tokio::time::{Instant, timeout_at};

use super::fetch::MIRROR_CLIENT_ID;
use crate::service::{CallerScopedBrokerService, TopicRef};

/// For the client ids that begin with one of these, the latest offset includes the records that wait for a delivery delay.
/// ListOffsets has no other field that tells a consumer from a tool.
const TRUE_END_CLIENT_IDS: [&str; 2] = [MIRROR_CLIENT_ID, "ottla-monitor"];

/// The offset to look up.
#[derive(Clone, Copy, Debug)]
pub enum OffsetSpec {
    /// The log start offset.
    Earliest,
    /// The first offset in the leader's local log.
    EarliestLocal,
    /// The last offset in tiered storage.
    LatestTiered,
    /// The first offset of a tiered partition that has not been uploaded yet.
    EarliestPendingUpload,
    /// The high watermark or last stable offset, depending on the isolation level. For a consumer, it is at most the first
    /// record that waits for a delivery delay.
    Latest,
    /// The log start offset of this replica, which may be a follower.
    LogStart,
    /// The log end offset of this replica, which may be a follower. It includes records that are not committed yet.
    LogEnd,
    /// The record with the largest timestamp.
    MaxTimestamp,
    /// The first record at or after this time, in milliseconds since the Unix epoch.
    Timestamp(i64),
}

/// The result of an offset lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundOffset {
    pub offset: Offset,
    /// The record's timestamp, for lookups by time.
    pub timestamp: Option<i64>,
    pub epoch: Option<LeaderEpoch>,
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
    /// is current. A search of a tiered partition by timestamp ends `timeout` after `began`, or else after
    /// `remote.list.offsets.request.timeout.ms`.
    pub async fn find_offset(
        &self,
        topic: &TopicRef,
        partition: PartitionIndex,
        at: OffsetSpec,
        isolation: FetchIsolation,
        current: Option<LeaderEpoch>,
        (began, timeout): (Instant, Option<Duration>),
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
        let is_consumer = !TRUE_END_CLIENT_IDS
            .iter()
            .any(|id| self.caller().client_id.starts_with(id));
        let lookup = async {
            match at {
                OffsetSpec::EarliestLocal => replica.earliest(current).map(|(start, _)| {
                    let log = replica.log();
                    let start = start.max(log.log_start_offset());
                    position((start, log.epoch_at(start)))
                }),
                OffsetSpec::LatestTiered => replica.earliest(current).map(|_| {
                    let pointer = replica.tier_pointer().filter(TierPointer::has_remote_records)?;
                    let manifest = pointer.manifest?;
                    position((
                        Offset(manifest.end_offset - 1),
                        LeaderEpoch::from_wire(manifest.end_epoch),
                    ))
                }),
                OffsetSpec::EarliestPendingUpload => replica.earliest(current).map(|(start, _)| {
                    let pending = start.max(replica.tier_pointer()?.end());
                    position((pending, replica.log().epoch_at(pending)))
                }),
                OffsetSpec::Earliest => replica.earliest(current).map(position),
                OffsetSpec::Latest if is_consumer => {
                    replica.deliverable_end(current, isolation).await.map(position)
                }
                OffsetSpec::Latest => replica
                    .latest(current, isolation)
                    .map(|(offset, epoch)| position((offset, Some(epoch)))),
                OffsetSpec::LogStart => replica
                    .earliest(current)
                    .or_else(|_| replica.local_range(current).map(|log| (log.start, None)))
                    .map(position),
                OffsetSpec::LogEnd => match replica.latest(current, isolation) {
                    Err(error @ PartitionReadError::NotAvailable) => Err(error),
                    _ => replica.local_range(current).map(|log| position((log.end, None))),
                },
                OffsetSpec::MaxTimestamp => replica
                    .max_timestamp(current, isolation)
                    .await
                    .map(|found| found.map(Into::into)),
                OffsetSpec::Timestamp(time) => replica
                    .offset_for_timestamp(time, current, isolation)
                    .await
                    .map(|found| found.map(Into::into)),
            }
        };
        let found = if matches!(
            at,
            OffsetSpec::Latest | OffsetSpec::MaxTimestamp | OffsetSpec::Timestamp(_)
        ) && replica.tier_pointer().is_some()
        {
            let node = &self.broker(topic.grant).config.node_defaults;
            let timeout = timeout
                .unwrap_or_else(|| BrokerTierSettings::resolve(view.whole(topic.grant), node).search_timeout);
            timeout_at(began + timeout, lookup)
                .await
                .map_err(|_| ErrorCode::RequestTimedOut)?
        } else {
            lookup.await
        };
        found.map_err(PartitionReadError::code)
    }
}
