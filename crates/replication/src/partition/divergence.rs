//! Protects a follower's records from a leader that lacks them, and describes its log to the controller.

use protocol::grpc::v1::{ReplicaLogEpoch, ReplicaLogOutline};
use protocol::{LeaderEpoch, Offset};

use super::Partition;
use crate::{ReplicationError, TruncationDecision};

/// The most leader epochs that are reported for one log.
const REPORTED_EPOCHS: usize = 64;

impl Partition {
    /// Returns once the follower may discard its records from `from` on, which the leader of `leader_epoch` lacks.
    /// Deleted records count too, because that leader would use their offsets again. Runs on the partition's serial
    /// executor.
    pub(super) fn release_diverged(
        &self,
        leader_epoch: LeaderEpoch,
        from: Offset,
    ) -> Result<(), ReplicationError> {
        let (log, image) = (self.log(), self.shared.image.load_full());
        let (last_epoch, end) = (log.last_epoch(), log.log_end_offset());
        let high_watermark = self.core.lock().state.high_watermark();
        let is_committed = from < high_watermark && (last_epoch.is_some() || log.log_start_offset() < end);
        match TruncationDecision::of(&image, self.tp, self.shared.broker, last_epoch, is_committed) {
            TruncationDecision::Truncate => Ok(()),
            TruncationDecision::KeepAsStray => {
                // A truncation that fails is repeated, but its copy is not.
                if self.core.lock().copied.replace((last_epoch, from)) != Some((last_epoch, from)) {
                    self.copy_diverged(from.max(log.log_start_offset()), end);
                }
                Ok(())
            }
            TruncationDecision::Refuse => {
                if self.shared.refusals.lock().insert(self.tp, leader_epoch) != Some(leader_epoch) {
                    tracing::warn!(
                        topic = %self.topic, partition = %self.tp.partition, %from, %end, %high_watermark,
                        "the leader lacks committed records; asking the controller to compare the replicas"
                    );
                    self.shared.failures.send_modify(|count| *count += 1);
                }
                Err(ReplicationError::TruncationRefused { from })
            }
        }
    }

    /// The copy is only a precaution, so the truncation does not depend on it.
    fn copy_diverged(&self, from: Offset, end: Offset) {
        if from >= end {
            return;
        }
        match self.shared.logs.keep_truncated(self.tp, from..end) {
            Ok(stray) => tracing::warn!(
                topic = %self.topic, partition = %self.tp.partition, %from, %end, stray = %stray.display(),
                "the leader lacks committed records; keeping them as a stray replica for seven days"
            ),
            Err(error) => tracing::error!(
                topic = %self.topic, partition = %self.tp.partition, %from, %end, %error,
                "the leader lacks committed records, and they cannot be copied; truncating them"
            ),
        }
    }

    /// Describes the log, or returns `None` if the replica has not taken its role in `leader_epoch`.
    pub(crate) fn outline(&self, leader_epoch: LeaderEpoch) -> Option<ReplicaLogOutline> {
        let (core, log) = (self.core.lock(), self.log());
        // A replica may be elected for its records, so they must be durable.
        let is_flushing = core.offsets.needs_flush() && !core.room.rejects_flushes();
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
        let epochs = std::iter::successors(epoch_before(core.offsets.end().get()), |later| {
            epoch_before(later.start_offset)
        });
        // An epoch that the partition has not reached comes from a damaged batch, and would win every comparison.
        let epochs = epochs.filter(|entry| entry.epoch <= leader_epoch.get());
        Some(ReplicaLogOutline {
            log_end: core.offsets.end().get(),
            high_watermark: core.state.high_watermark().get(),
            epochs: epochs.take(REPORTED_EPOCHS).collect(),
            was_leader: false,
        })
    }
}
