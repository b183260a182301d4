//! The inputs and outputs of a follower's stream other than the leader's updates: lanes, log operations and messages.

use std::time::Duration;

use bytes::Bytes;
use protocol::{LeaderEpoch, Offset, StreamGeneration, TopicPartition};
use storage::TombstoneRemovalBounds;

use crate::exchange::{FollowerSnapshot, LogPosition};
use crate::streams::wire::SessionFetch;

/// One of the two streams from a follower to a leader. Replicas that are catching up have their own stream and credit,
/// so that their backlog does not delay an acknowledgement that a producer waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ReplicationLane {
    /// Replicas in the ISR, or at the high watermark.
    InSync,
    /// Replicas that lag the high watermark.
    CatchingUp,
}

impl ReplicationLane {
    /// Returns the other lane.
    pub const fn other(self) -> Self {
        match self {
            Self::InSync => Self::CatchingUp,
            Self::CatchingUp => Self::InSync,
        }
    }

    /// Returns the lane's name for logs and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::InSync => "in-sync",
            Self::CatchingUp => "catching-up",
        }
    }
}

/// The partitions that this broker follows, as a stream sees them.
pub trait FollowerPartitionLookup {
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
    Repair(LogRepairJob),
}

/// A request to repair a follower's log that cannot simply be appended to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogRepairJob {
    /// The partition.
    pub partition: TopicPartition,
    /// The epoch that must still be followed.
    pub leader_epoch: LeaderEpoch,
    /// The log position that the leader validated. A log is truncated only if it still ends there, because the other
    /// lane may have repaired it since and appended records that are now committed.
    pub validated: LogPosition,
    /// The repair to perform.
    pub repair: LogRepair,
}

/// The way in which a follower's log is made consistent with the leader's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogRepair {
    /// Truncate the log to the highest offset at which both logs can still match.
    Truncate {
        /// The leader's epoch, as in [`UpdateBody::Diverged`](crate::streams::wire::UpdateBody::Diverged).
        epoch: Option<LeaderEpoch>,
        /// That epoch's end offset on the leader.
        end_offset: Offset,
    },
    /// Empty the log and restart it at the leader's log start offset, provided that it still ends below that offset.
    Restart {
        /// The leader's log start.
        log_start: Offset,
    },
    /// The log lacks the start of the leader's log. It stays untouched until the replica has left the ELR.
    LeaveElr,
}

/// A request to append batches to a follower's log. Without batches, it only applies the leader's offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FollowerAppendJob {
    /// The partition.
    pub partition: TopicPartition,
    /// The generation of the session that the batches belong to.
    pub generation: StreamGeneration,
    /// The epoch that must still be followed.
    pub leader_epoch: LeaderEpoch,
    /// The offset at which the log must end before the append.
    pub previous: Offset,
    /// Whole batches; may be empty.
    pub batches: Bytes,
    /// The leader's high watermark.
    pub high_watermark: Offset,
    /// The leader's log start.
    pub log_start: Offset,
    /// The leader's removal bounds, if they have changed. They apply before the batches.
    pub removal: Option<TombstoneRemovalBounds>,
}

/// A message from a follower to its leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamMessage {
    /// Fetches and acknowledgements.
    pub fetches: Vec<SessionFetch>,
    /// Additional credit for the leader, in bytes.
    pub credit: u64,
    /// Partitions not followed over this stream any more.
    pub stop: Vec<TopicPartition>,
    /// Whether this is a heartbeat, which confirms the last fetch of every open session.
    pub heartbeat: bool,
}
