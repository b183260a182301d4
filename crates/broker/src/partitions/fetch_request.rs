//! The topics and partitions that a fetch request lists.

use protocol::{LeaderEpoch, Offset, PartitionIndex};

pub use crate::clients::topic_ref::TopicRef;

/// The partitions to fetch from one topic.
#[derive(Debug)]
pub struct FetchTopic {
    pub topic: TopicRef,
    pub partitions: Vec<FetchPartition>,
}

/// The fetch parameters for one partition.
#[derive(Clone, Copy, Debug)]
pub struct FetchPartition {
    pub partition: PartitionIndex,
    pub from: Offset,
    pub max_bytes: usize,
    /// The leader epoch that the client believes is current (KIP-320).
    pub current_leader_epoch: Option<LeaderEpoch>,
    /// The epoch of the last record that the client has.
    pub last_fetched_epoch: Option<LeaderEpoch>,
}
