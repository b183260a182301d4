//! Protects a follower's records from a leader that lacks them, and describes its log to the controller.

use std::ops::Range;

use protocol::grpc::v1::{ReplicaLogEpoch, ReplicaLogOutline};
use protocol::{LeaderEpoch, Offset};

use super::{Partition, PartitionMutableState};
use crate::{ReplicationError, TruncationDecision};

/// The most leader epochs that are reported for one log.
const REPORTED_EPOCHS: usize = 64;

impl Partition {
    /// Returns once the follower may discard `records`, which the leader of `leader_epoch` lacks. Runs on the
    /// partition's serial executor.
    pub(super) fn release_diverged(
        &self,
        leader_epoch: LeaderEpoch,
        records: Range<Offset>,
    ) -> Result<(), ReplicationError> {
        let (last_epoch, high_watermark) = {
            let core = self.core.lock();
            if records.is_empty() || core.released.as_deref() == Some(&(core.last_epoch, records.clone())) {
                return Ok(());
            }
            (core.last_epoch, core.state.high_watermark())
        };
        let (from, end) = (records.start, records.end);
        let image = self.shared.image.load_full();
        match TruncationDecision::of(
            &image,
            self.tp,
            self.shared.broker,
            last_epoch,
            from < high_watermark,
        ) {
            TruncationDecision::Truncate => Ok(()),
            TruncationDecision::KeepAsStray => {
                let saved = self.shared.logs.save_diverged(self.tp, records.clone());
                let stray = saved.map_err(|error| self.replica_error(&error.into()))?;
                tracing::warn!(
                    topic = %self.topic, partition = %self.tp.partition, %from, %end, %high_watermark, stray = %stray.display(),
                    "the leader lacks records that may have been committed; keeping them as a stray replica"
                );
                self.core.lock().released = Some(Box::new((last_epoch, records)));
                Ok(())
            }
            TruncationDecision::Refuse => Err(self.refuse_truncation(leader_epoch, from)),
        }
    }

    /// Checks that a follower whose records are all deleted may go back to the offset `to`. Its fetch has no epoch, so
    /// a leader with an older log would not notice, and would use the offsets again.
    pub(super) fn check_rewind(&self, leader_epoch: LeaderEpoch, to: Offset) -> Result<(), ReplicationError> {
        let (image, last_epoch) = (self.shared.image.load(), self.log().last_epoch());
        match TruncationDecision::of(&image, self.tp, self.shared.broker, last_epoch, false) {
            TruncationDecision::Refuse if last_epoch.is_some() => {
                Err(self.refuse_truncation(leader_epoch, to))
            }
            _ => Ok(()),
        }
    }

    fn refuse_truncation(&self, leader_epoch: LeaderEpoch, from: Offset) -> ReplicationError {
        if self.shared.refusals.lock().insert(self.tp, leader_epoch) != Some(leader_epoch) {
            tracing::warn!(
                topic = %self.topic, partition = %self.tp.partition, %from, end = %self.log().log_end_offset(),
                "the leader lacks records that may have been committed; asking the controller to compare the replicas"
            );
            self.shared.failures.send_modify(|count| *count += 1);
        }
        ReplicationError::TruncationRefused { from }
    }

    /// Records the high watermark that was saved before the log was opened.
    pub(crate) fn set_saved_high_watermark(&self, offset: Offset) {
        self.core.lock().hinted = offset;
    }

    /// The saved high watermark or recovery point, if this replica has lost records below it and no election has followed.
    pub(super) fn lost_high_watermark(&self, core: &PartitionMutableState) -> Option<Offset> {
        let known = self
            .log
            .load()
            .lost_end_offset()
            .map_or(core.hinted, |end| end.max(core.hinted));
        if known <= core.end {
            return None;
        }
        let image = self.shared.image.load();
        let election = image.election(self.tp);
        // A mirror's leader copies missing records again.
        let is_undecided = election.is_comparing
            && election.incomplete.contains(&self.shared.broker)
            && image.mirrors.unpromoted(self.tp.topic_id).is_none();
        is_undecided.then_some(known)
    }

    /// Describes the log, or returns `None` if the replica has not taken its role in `leader_epoch`.
    pub(crate) fn outline(&self, leader_epoch: LeaderEpoch) -> Option<ReplicaLogOutline> {
        let (core, log) = (self.core.lock(), self.log());
        // A replica may be elected for its records, so they must be durable.
        let is_flushing = core.durable < core.end && !core.room.rejects_flushes;
        if core.state.leader_epoch() != Some(leader_epoch) || is_flushing {
            return None;
        }
        let epoch_before = |end: i64| {
            let epoch = log.epoch_at(Offset(end - 1))?;
            Some(ReplicaLogEpoch {
                epoch: epoch.get(),
                start_offset: log.epoch_start(epoch)?.get(),
            })
        };
        let epochs = std::iter::successors(epoch_before(core.end.get()), |later| {
            epoch_before(later.start_offset)
        });
        // An epoch that the partition has not reached comes from a damaged batch, and would win every comparison.
        let epochs = epochs.filter(|entry| entry.epoch <= leader_epoch.get());
        Some(ReplicaLogOutline {
            log_end: core.end.get(),
            high_watermark: self
                .lost_high_watermark(&core)
                .unwrap_or_else(|| core.state.high_watermark())
                .get(),
            epochs: epochs.take(REPORTED_EPOCHS).collect(),
            was_leader: core.led_epoch.is_some_and(|led| led.next() == leader_epoch),
        })
    }
}
