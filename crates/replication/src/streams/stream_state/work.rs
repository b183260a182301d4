//! The types that a follower's stream state machine uses besides the leader's updates: the two kinds of stream, log
//! operations and messages to the leader.

use std::time::Duration;

use bytes::Bytes;
use protocol::{LeaderEpoch, Offset, StreamGeneration, TopicPartition};
use storage::TombstoneRemovalBounds;

use crate::exchange::{FollowerSnapshot, LogPosition};
use crate::streams::wire::PartitionFetchInSession;

/// One of a fetcher's two streams to a leader. Replicas that are catching up have their own stream and flow
/// control, so that their backlog does not delay an acknowledgement that a producer waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ReplicationStreamKind {
    /// The stream for replicas that are in the ISR or have reached the high watermark.
    InSync,
    /// The stream for replicas that lag the high watermark.
    CatchingUp,
}

impl ReplicationStreamKind {
    /// Returns the catch-up replication stream for the in-sync one, and vice versa.
    pub const fn other(self) -> Self {
        match self {
            Self::InSync => Self::CatchingUp,
            Self::CatchingUp => Self::InSync,
        }
    }

    /// Returns the name of this kind of replication stream (in-sync or catch-up), for logs and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::InSync => "in-sync",
            Self::CatchingUp => "catching-up",
        }
    }
}

/// The partitions that this broker follows, as a stream sees them.
pub trait FollowerPartitionLookup {
    /// Announces the next work and its partitions, at most [`storage::PREFETCH_GROUP`].
    fn prefetch(&self, _work: storage::NextWork, _partitions: &mut dyn Iterator<Item = TopicPartition>) {}

    /// Returns the replica's current leader and log position, or `None` if it follows no leader.
    fn following(&self, partition: TopicPartition) -> Option<FollowerSnapshot>;

    /// Returns how long a replica that is catching up must pause, because it is throttled or its disk is full. Zero
    /// means no pause.
    fn paused_for(&self, _partition: TopicPartition) -> Duration {
        Duration::ZERO
    }
}

/// An operation on a follower's log. Operations on one partition must be started in the order in which they are
/// returned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogOperation {
    /// Append batches. Pass the result to [`FollowerStream::on_appended`](super::FollowerStream::on_appended).
    Append(FollowerAppendJob),
    /// Make the log consistent with the leader's. Pass the result to
    /// [`FollowerStream::on_repaired`](super::FollowerStream::on_repaired).
    Repair(FollowerTruncationJob),
}

/// A request to truncate or reset a follower's log, because the leader's batches cannot be appended to it as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerTruncationJob {
    /// The partition.
    pub partition: TopicPartition,
    /// The leader epoch of the batches. They are appended only if the replica still follows the leader of that epoch.
    pub leader_epoch: LeaderEpoch,
    /// The follower's log position that the leader compared with its own log. The log is truncated only if it still
    /// ends there, because the other stream to this leader may have truncated it since and appended records that are
    /// now committed.
    pub validated: LogPosition,
    /// How the log is to be truncated or reset.
    pub repair: FollowerTruncation,
}

/// The way in which a follower's log is made consistent with the leader's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowerTruncation {
    /// Truncate the log to the highest offset at which both logs can still match.
    Truncate {
        /// The largest leader epoch in the leader's log that is not above the follower's last epoch, as in
        /// [`PartitionUpdateBody::Diverged`](crate::streams::wire::PartitionUpdateBody::Diverged).
        epoch: Option<LeaderEpoch>,
        /// The offset at which `epoch` ends in the leader's log.
        end_offset: Offset,
    },
    /// Empty the log and restart it at the leader's log start offset, provided that it still ends below that offset.
    Restart {
        /// The leader's log start.
        log_start: Offset,
    },
    /// Empty the log and restart it after the records that are in tiered storage, provided that it still ends below them.
    SkipTiered,
    /// Continue the log after a damaged range that the leader could not repair.
    StepOverDamage,
}

/// A request to append batches to a follower's log. Without batches, it only applies the leader's offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FollowerAppendJob {
    /// The partition.
    pub partition: TopicPartition,
    /// The follower's count of how often it has restarted replication of the partition, as of when these batches were
    /// received.
    pub generation: StreamGeneration,
    /// The leader epoch of the batches. They are appended only if the replica still follows the leader of that epoch.
    pub leader_epoch: LeaderEpoch,
    /// The offset at which the log must end before the append.
    pub previous: Offset,
    /// Whole batches; may be empty.
    pub batches: Bytes,
    /// The leader's high watermark.
    pub high_watermark: Offset,
    /// The leader's log start.
    pub log_start: Offset,
    /// The leader's offset limits for removing tombstones, if they have changed. They are applied before the batches are appended.
    pub removal: Option<TombstoneRemovalBounds>,
    /// The leader's encoded append times, if it has sent them. They are also applied first.
    pub append_times: Option<Bytes>,
}

/// A message from a follower to its leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamMessage {
    /// The per-partition fetches. Each also acknowledges the records that the follower has.
    pub fetches: Vec<PartitionFetchInSession>,
    /// Additional flow-control credit: the number of further bytes of batches that the leader may send.
    pub credit: u64,
    /// Partitions not followed over this stream any more.
    pub stop: Vec<TopicPartition>,
    /// Whether this is a heartbeat, which tells the leader that every partition's last fetch position is unchanged.
    pub heartbeat: bool,
    /// For how long a throttle has paused partitions since the last message.
    pub throttled: Duration,
    /// Unless it is 0, the leader sends a batch in pieces if it exceeds the credit by more than this.
    pub max_excess_bytes: u32,
}
