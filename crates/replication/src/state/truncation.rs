//! Decides where a follower truncates its log, and whether it may discard the records that its leader lacks.

use metadata::ClusterImage;
use protocol::{BrokerId, LeaderEpoch, Offset, TopicPartition};

/// The log of a follower whose leader has reported a divergence.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DivergedLog {
    pub(crate) start: Offset,
    pub(crate) end: Offset,
    pub(crate) high_watermark: Offset,
    /// Where the epoch that the leader has named ends in this log. `None` if the logs share no epoch.
    pub(crate) epoch_end: Option<Offset>,
    pub(crate) first_dirty: Option<Offset>,
    pub(crate) is_compacted: bool,
    pub(crate) has_remote_records: bool,
}

/// How a follower makes its log a prefix of the leader's.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TruncationPlan {
    /// The highest offset up to which the logs can match.
    pub(crate) target: Offset,
    /// The first of the follower's records that the leader has never had, or has lost.
    pub(crate) leader_lacks_from: Offset,
    /// Set if a truncation is not enough. The log is then emptied, and continues at this offset.
    pub(crate) restart_at: Option<Offset>,
}

impl DivergedLog {
    /// Plans for the leader of `leader_epoch`, in whose log `epoch` ends at `leader_end` (KIP-101, KIP-279).
    pub(crate) fn plan(
        self,
        leader_epoch: LeaderEpoch,
        (epoch, leader_end): (Option<LeaderEpoch>, Offset),
    ) -> TruncationPlan {
        let target = self.end.min(leader_end).min(self.epoch_end.unwrap_or(self.start));
        let leader_lacks_from = match epoch {
            // The leader resets a follower only after it has found that log to be a prefix of its own.
            Some(epoch) if epoch == leader_epoch => self.end,
            Some(_) => target,
            // This is the leader's log start offset, so the earlier records were deleted.
            None => leader_end.max(self.start),
        };
        // Compaction has removed records in favour of later ones. If those are cut, the leader has records that
        // this log lacks. The gaps may be an earlier leader's too, anywhere below the high watermark.
        let may_have_gaps =
            Some(target) < self.first_dirty || (self.is_compacted && target < self.high_watermark);
        // Without the producer state at `target`, a tiered log can continue only from the tiered end.
        let restart_at = if self.has_remote_records {
            Offset::ZERO
        } else {
            target.min(self.start)
        };
        TruncationPlan {
            target,
            leader_lacks_from,
            restart_at: (target < self.start || may_have_gaps).then_some(restart_at),
        }
    }
}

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
            // A mirror's batches have its source's epochs, and its leader copies missing records again.
            || image.mirrors.unpromoted(tp.topic_id).is_some()
        {
            Self::KeepAsStray
        } else {
            Self::Refuse
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_restarts_only_if_no_truncation_can_make_it_a_prefix() {
        let mut log = DivergedLog {
            start: Offset(10),
            end: Offset(50),
            high_watermark: Offset(30),
            epoch_end: Some(Offset(40)),
            first_dirty: None,
            is_compacted: false,
            has_remote_records: false,
        };
        let plans = |log: DivergedLog| {
            [45, 20, 5].map(|leader_end| {
                let plan = log.plan(LeaderEpoch(3), (Some(LeaderEpoch(1)), Offset(leader_end)));
                (plan.target.0, plan.restart_at.map(Offset::get))
            })
        };
        assert_eq!(plans(log), [(40, None), (20, None), (5, Some(5))]);
        log.is_compacted = true;
        assert_eq!(plans(log), [(40, None), (20, Some(10)), (5, Some(5))]);
        log.has_remote_records = true;
        assert_eq!(plans(log), [(40, None), (20, Some(0)), (5, Some(0))]);
    }
}
