//! The state of one partition on a follower's stream: the phase of its session, and the validation of the leader's
//! updates.

use std::time::Duration;

use protocol::batch::{BatchError, BatchHeader};
use protocol::{Backoff, ErrorCode, LeaderEpoch, Offset, StreamGeneration};
use storage::{CompactionProgress, TombstoneRemovalBounds};

use super::work::FollowerTruncation;
use crate::MonotonicTime;
use crate::exchange::LogPosition;
use crate::streams::wire::{PartitionUpdate, PartitionUpdateBody};

/// The delay after the leader rejects a partition's fetch.
const FETCH_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FollowerFetchSessionPhase {
    /// The follower has not sent its first fetch for the partition yet. Its next message to the leader includes that
    /// fetch, which starts replication.
    Starting,
    /// The follower has sent its first fetch for the partition, and accepts the leader's batches.
    Open,
    /// The follower has stopped accepting the partition's batches, but earlier appends are still in flight. They must
    /// finish first, because they advance the log position from which replication restarts.
    Draining(ActionAfterPendingAppends),
    /// The log is being truncated or restarted.
    Repairing,
    /// Replication of the partition failed. The follower waits until this time before it fetches again.
    BackingOff(MonotonicTime),
}

/// What a follower does next with a partition whose replication was interrupted, once its appends in flight have
/// finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ActionAfterPendingAppends {
    Start,
    Backoff,
    Repair(FollowerTruncation),
    Move,
}

#[derive(Debug)]
pub(super) struct FollowedPartition {
    pub(super) phase: FollowerFetchSessionPhase,
    pub(super) generation: StreamGeneration,
    pub(super) leader_epoch: LeaderEpoch,
    /// The log end offset after the appends in flight have finished.
    pub(super) expected: Offset,
    /// The position that was last reported to the leader.
    pub(super) reported: LogPosition,
    /// The disk status that was last reported to the leader.
    pub(super) lacks_room: bool,
    /// Whether the leader was asked to pause sending records.
    pub(super) paused: bool,
    /// The time at which to check whether the pause is over.
    pub(super) recheck_at: Option<MonotonicTime>,
    /// The compaction progress that was last reported to the leader.
    pub(super) compaction: CompactionProgress,
    /// The latest offsets from the leader below which compaction may remove tombstones and transaction markers.
    removal: TombstoneRemovalBounds,
    /// The leader's offset limits for removing tombstones, as last applied to the replica since replication of the
    /// partition last restarted.
    pub(super) applied_removal: Option<TombstoneRemovalBounds>,
    /// Whether the partition is in the queue of partitions to report to the leader.
    pub(super) queued: bool,
    /// The leader's high watermark and log start offset, held back until the appends in flight have finished.
    pub(super) held: Option<(Offset, Offset)>,
    /// Whether the leader's high watermark is ahead of all records that this follower has received, so that the replica
    /// cannot be in the ISR.
    pub(super) behind: bool,
    /// The log end offset at which the leader last reported that this follower's log diverges. If it diverges there
    /// again, truncation does not help.
    pub(super) diverged_at: Option<Offset>,
    pub(super) backoff: Backoff,
}

impl FollowedPartition {
    /// Creates the follower's state for a partition. Its first fetch is sent once no log operation is in flight for it.
    pub(super) fn new(leader_epoch: LeaderEpoch, generation: StreamGeneration) -> Self {
        Self {
            phase: FollowerFetchSessionPhase::Draining(ActionAfterPendingAppends::Start),
            generation,
            leader_epoch,
            expected: Offset::ZERO,
            reported: LogPosition {
                last_epoch: None,
                log_end: Offset::ZERO,
                durable: Offset::ZERO,
                log_start: Offset::ZERO,
            },
            lacks_room: false,
            paused: false,
            recheck_at: None,
            compaction: CompactionProgress::default(),
            removal: TombstoneRemovalBounds::default(),
            applied_removal: None,
            queued: false,
            held: None,
            behind: true,
            diverged_at: None,
            backoff: FETCH_BACKOFF,
        }
    }

    /// Resets the backoff and forgets the last divergence from the leader's log, after a successful append.
    pub(super) fn reset_backoff(&mut self) {
        self.backoff = FETCH_BACKOFF;
        self.diverged_at = None;
    }

    /// Returns the leader's offset limits for removing tombstones, unless they have already been applied to the replica.
    pub(super) fn take_removal(&mut self) -> Option<TombstoneRemovalBounds> {
        (self.applied_removal.replace(self.removal) != Some(self.removal)).then_some(self.removal)
    }

    /// Whether the follower's log is empty, starts above the leader's log start offset, and is provably out of sync.
    /// The follower must detect this itself, because the leader resets no electable replica: it rejects the fetches until
    /// its log has grown past the follower's offset, and then accepts them.
    fn is_empty_above_leader_start(&self, update: &PartitionUpdate) -> bool {
        let is_out_of_sync = match update.content {
            PartitionUpdateBody::Closed(code) => code == ErrorCode::OffsetOutOfRange,
            PartitionUpdateBody::Batches { .. } | PartitionUpdateBody::Positions => {
                update.high_watermark > self.expected
            }
            PartitionUpdateBody::Diverged { .. } | PartitionUpdateBody::Piece(_) => false,
        };
        is_out_of_sync && self.reported.log_start == self.expected && update.log_start < self.expected
    }

    /// Validates an update from the leader. If it cannot be applied, replication of the partition must restart, and the
    /// error says what to do first.
    pub(super) fn validate(&mut self, update: &PartitionUpdate) -> Result<(), ActionAfterPendingAppends> {
        if update.leader_epoch != self.leader_epoch {
            return Err(ActionAfterPendingAppends::Backoff);
        }
        if self.is_empty_above_leader_start(update) {
            return Err(ActionAfterPendingAppends::Repair(FollowerTruncation::Truncate {
                epoch: None,
                end_offset: update.log_start,
            }));
        }
        match &update.content {
            PartitionUpdateBody::Closed(ErrorCode::OffsetOutOfRange) if update.log_start > self.expected => {
                return Err(ActionAfterPendingAppends::Repair(FollowerTruncation::Restart {
                    log_start: update.log_start,
                }));
            }
            PartitionUpdateBody::Closed(ErrorCode::OffsetMovedToTieredStorage) => {
                return Err(ActionAfterPendingAppends::Repair(FollowerTruncation::SkipTiered));
            }
            PartitionUpdateBody::Closed(ErrorCode::CorruptMessage) => {
                return Err(ActionAfterPendingAppends::Repair(
                    FollowerTruncation::StepOverDamage,
                ));
            }
            PartitionUpdateBody::Closed(_) => return Err(ActionAfterPendingAppends::Backoff),
            &PartitionUpdateBody::Diverged { epoch, end_offset } => {
                // A truncation that changed nothing would get the same response forever.
                if self.diverged_at.replace(self.expected) == Some(self.expected) {
                    return Err(ActionAfterPendingAppends::Backoff);
                }
                return Err(ActionAfterPendingAppends::Repair(FollowerTruncation::Truncate {
                    epoch,
                    end_offset,
                }));
            }
            PartitionUpdateBody::Batches {
                previous,
                base,
                batches,
            } => {
                // The leader's log may start inside a batch; an empty log takes all of that batch.
                let begins_inside = self.reported.log_start == self.expected;
                match batches_end(&batches.contiguous(), *base) {
                    Ok(end)
                        if *previous == self.expected
                            && end > *previous
                            && (base >= previous || begins_inside) =>
                    {
                        self.expected = end;
                    }
                    _ => return Err(ActionAfterPendingAppends::Backoff),
                }
            }
            PartitionUpdateBody::Positions | PartitionUpdateBody::Piece(_) => {}
        }
        self.removal = update.removal;
        self.behind = update.high_watermark > self.expected;
        Ok(())
    }
}

/// Returns the log end offset after appending `batches`, the first of which starts at `base`.
fn batches_end(batches: &[u8], base: Offset) -> Result<Offset, BatchError> {
    let mut rest = batches;
    let mut end = base;
    while !rest.is_empty() {
        let header = BatchHeader::parse(rest)?;
        if header.base_offset < end {
            return Err(BatchError::OffsetDelta(header.last_offset_delta));
        }
        end = header.next_offset();
        rest = &rest[header.size..];
    }
    Ok(end)
}

#[cfg(test)]
mod tests {
    use protocol::{PartitionIndex, TopicId, TopicPartition};

    use super::*;

    /// Returns how a follower whose log is empty at offset 100 handles an update from a leader whose log starts at 0.
    fn empty_follower_receives(
        content: PartitionUpdateBody,
        high_watermark: i64,
    ) -> Result<(), ActionAfterPendingAppends> {
        let mut followed = FollowedPartition::new(LeaderEpoch(1), StreamGeneration(1));
        (followed.expected, followed.reported.log_start) = (Offset(100), Offset(100));
        followed.validate(&PartitionUpdate {
            partition: TopicPartition::new(TopicId::random(), PartitionIndex(0)),
            generation: StreamGeneration(1),
            leader_epoch: LeaderEpoch(1),
            high_watermark: Offset(high_watermark),
            log_start: Offset::ZERO,
            removal: TombstoneRemovalBounds::default(),
            append_times: None,
            content,
        })
    }

    #[test]
    fn an_empty_follower_resets_itself_if_the_leader_does_not() {
        let reset = Err(ActionAfterPendingAppends::Repair(FollowerTruncation::Truncate {
            epoch: None,
            end_offset: Offset::ZERO,
        }));
        assert_eq!(
            empty_follower_receives(PartitionUpdateBody::Closed(ErrorCode::OffsetOutOfRange), 10),
            reset
        );
        assert_eq!(
            empty_follower_receives(PartitionUpdateBody::Positions, 150),
            reset
        );
        assert_eq!(
            empty_follower_receives(PartitionUpdateBody::Positions, 100),
            Ok(()),
            "it may be in the ISR"
        );
        assert_eq!(
            empty_follower_receives(PartitionUpdateBody::Closed(ErrorCode::NotLeaderOrFollower), 0),
            Err(ActionAfterPendingAppends::Backoff)
        );
    }
}
