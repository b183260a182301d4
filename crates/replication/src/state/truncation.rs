//! Decides whether a follower may discard the records that its leader lacks.

use metadata::ClusterImage;
use protocol::features::REPLICA_REPAIR;
use protocol::{BrokerId, LeaderEpoch, TopicPartition};

/// What a follower does with records that its leader lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TruncationDecision {
    /// The follower does not know them to be committed.
    Truncate,
    /// The records were committed, but their loss is decided. The follower keeps a copy for a while, if it has room.
    KeepAsStray,
    /// The records were committed. The follower keeps them, and asks the controller to compare the logs.
    Refuse,
}

impl TruncationDecision {
    /// Decides for the replica on `broker`, whose last record has `last_epoch`. `is_committed` says that some of the
    /// records are below its high watermark.
    pub fn of(
        image: &ClusterImage,
        tp: TopicPartition,
        broker: BrokerId,
        last_epoch: Option<LeaderEpoch>,
        is_committed: bool,
    ) -> Self {
        let election = image.election(tp);
        if !is_committed {
            Self::Truncate
        } else if last_epoch < election.unclean_epoch
            || election.compared.contains(&broker)
            || image.metadata_version() < REPLICA_REPAIR
            // A mirror's batches have its source's epochs, and its leader copies missing records again.
            || image.mirrors.unpromoted(tp.topic_id).is_some()
        {
            Self::KeepAsStray
        } else {
            Self::Refuse
        }
    }
}
