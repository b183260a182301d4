//! Decides whether a follower may discard the records that its leader lacks.

use metadata::ClusterImage;
use protocol::features::REPLICA_REPAIR;
use protocol::{BrokerId, LeaderEpoch, TopicPartition};

/// What a follower does with records that its leader lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TruncationDecision {
    /// The records were never committed.
    Truncate,
    /// The records may have been committed, but their loss is decided. They are copied to a stray replica first.
    KeepAsStray,
    /// The records may have been committed. The follower keeps them, and asks the controller to compare the logs.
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
        // A mirror's batches have its source's epochs, and its leader copies missing records again.
        if image.metadata_version() < REPLICA_REPAIR || image.mirrors.unpromoted(tp.topic_id).is_some() {
            return if is_committed {
                Self::KeepAsStray
            } else {
                Self::Truncate
            };
        }
        let election = image.election(tp);
        // The high watermark lags, and may be lost in a crash. It is enough only for a leader that stayed in the ISR.
        let is_unverified = last_epoch < election.unverified_epoch;
        if last_epoch < election.unclean_epoch || is_unverified && election.compared.contains(&broker) {
            Self::KeepAsStray
        } else if is_committed || is_unverified {
            Self::Refuse
        } else {
            Self::Truncate
        }
    }
}
