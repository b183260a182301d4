//! DeleteRecords. The leader deletes first and then waits for every live replica, because records that only the leader
//! has deleted would reappear after a leader change. The other replicas learn of the deletion from the metadata.

use protocol::Offset;

use super::Partition;
use crate::listeners::ProgressChangeKind;
use crate::{PartitionEffects, PartitionReadError, RoleError};

impl Partition {
    /// Deletes the leader's records below `up_to`, or below the high watermark if it is `None`. Returns the new log
    /// start offset, which is sent to the followers immediately. [`Partition::deleted_by_all`] waits for them.
    pub async fn delete_records(&self, up_to: Option<Offset>) -> Result<Offset, PartitionReadError> {
        let partition = self.this();
        let deleted = self.strand.run(move || partition.delete_now(up_to)).await;
        let log_start = deleted.map_err(|_| PartitionReadError::Busy)??;
        self.listeners.notify(self.tp, ProgressChangeKind::HighWatermark);
        Ok(log_start)
    }

    /// Deletes the records. Runs on the partition's serial executor, so that the role cannot change between reading the
    /// high watermark and deleting.
    fn delete_now(&self, up_to: Option<Offset>) -> Result<Offset, PartitionReadError> {
        let high_watermark = self.core.lock().state.settled_high_watermark(None)?;
        if self.tier_pointer().is_some() {
            // Tiering has just been turned on. The retry commits the new log start offset to the metadata.
            return Err(PartitionReadError::NotAvailable);
        }
        let log = self.log.load();
        let target = up_to.unwrap_or(high_watermark);
        if target > high_watermark {
            return Err(PartitionReadError::OutOfRange {
                from: target,
                log_start: log.log_start_offset(),
                end: high_watermark,
            });
        }
        if target > log.log_start_offset() || !log.is_log_start_stored() {
            log.advance_log_start(target)
                .map_err(|error| self.map_read_error(target, &error))?;
        }
        if !log.is_log_start_stored() {
            // The disk is full. The deleted segments may free enough space for a retry.
            return Err(PartitionReadError::Storage);
        }
        Ok(log.log_start_offset())
    }

    /// Deletes the records that an earlier leader deleted while this replica was down. Runs on the partition's serial
    /// executor, before the replica leads.
    pub(super) fn apply_missed_deletion(&self) {
        let Some((epoch, offset)) = self.shared.image.load().election(self.tp).deletion else {
            return;
        };
        let log = self.log();
        // After an unclean election, later records may have those offsets.
        let end = log
            .end_offset_for_epoch(epoch)
            .map_or_else(|| log.log_end_offset(), |(_, end)| end);
        let target = offset.min(end);
        if target > log.log_start_offset()
            && self.tier_pointer().is_none()
            && let Err(error) = log.advance_log_start(target)
        {
            tracing::error!(topic = %self.topic, partition = %self.tp.partition, %error, %target, "cannot delete the records that an earlier leader has deleted");
            self.storage_failed_if_dead();
        }
    }

    /// Waits until every live replica has deleted the records below `up_to`, so that no later leader serves them. The
    /// caller must apply its own timeout.
    pub async fn deleted_by_all(&self, up_to: Offset) -> Result<(), PartitionReadError> {
        let response = self.update(|core, after| {
            core.state.check_append(None)?;
            let response = core.pending.wait_for_deletion(up_to);
            // The followers may have deleted the records already.
            core.event(self, after, |_, _| PartitionEffects::default());
            Ok::<_, RoleError>(response)
        })?;
        Ok(response.await.unwrap_or(Err(RoleError::NotLeader))?)
    }
}
