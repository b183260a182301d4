//! Tracks the markers of each ending transaction until every partition has one.

use protocol::batch::EndMarker;

use super::{
    TransactionCoordinatorResult, TransactionPartitions, TransactionShard, TransactionStatus,
    TransactionalId, WriteTxnMarkersCommand, WriteTxnMarkersCommandId, WriteTxnMarkersProgressReport,
    WriteTxnMarkersResult,
};
use crate::runtime::{DeferredCommand, EventTime, ResponseSendCondition};

/// The markers that an ending transaction still needs before it is complete.
#[derive(Debug)]
pub(super) struct PendingMarkers {
    /// The partitions whose transaction markers are not yet known to be written. It may be empty.
    pub(super) partitions: TransactionPartitions,
    /// The id of the marker write command that is in progress. Reports for an earlier command are ignored, because this
    /// command's markers may still be in flight to the same partitions and would end the next transaction.
    in_progress: Option<WriteTxnMarkersCommandId>,
    /// Whether an earlier coordinator or command may have written some of the markers.
    pub(super) is_resumed: bool,
}

impl PendingMarkers {
    /// Tracks the missing markers for `partitions`, with no marker write in progress yet.
    pub(super) fn new(partitions: TransactionPartitions) -> Self {
        let in_progress = None;
        Self {
            partitions,
            in_progress,
            is_resumed: false,
        }
    }
}

impl TransactionShard {
    /// The partitions of the committing transactions of which an earlier coordinator or command may have written markers.
    pub fn resumed_commits(&self) -> Vec<TransactionPartitions> {
        let resumed = self
            .pending_markers
            .iter()
            .filter(|(_, pending)| pending.is_resumed);
        resumed
            .filter_map(|(id, _)| self.transactions.get(id))
            .filter(|transaction| transaction.status == TransactionStatus::PrepareCommit)
            .map(|transaction| transaction.partitions.clone())
            .collect()
    }

    /// Emits a command to write a prepared transaction's missing markers once its prepare record is committed.
    /// Completes the transaction if no markers are missing.
    pub(super) fn request_markers(
        &mut self,
        now: EventTime,
        id: &TransactionalId,
        outcome: &mut TransactionCoordinatorResult,
    ) {
        let (Some(transaction), Some(pending_markers)) =
            (self.transactions.get(id), self.pending_markers.get_mut(id))
        else {
            return;
        };
        let Some(end) = transaction.status.ending() else {
            return;
        };
        if pending_markers.partitions.is_empty() {
            let completed = transaction.completed(end, now.wall_ms);
            self.pending_markers.remove(id);
            self.write(now, id, completed, outcome);
            return;
        }
        let command_id = WriteTxnMarkersCommandId {
            coordinator_epoch: self.epoch,
            decided_ms: transaction.updated_ms,
            ordered_ms: now.instant_ms,
        };
        pending_markers.in_progress = Some(command_id);
        let command = WriteTxnMarkersCommand {
            transactional_id: id.clone(),
            command_id,
            producer: transaction.producer,
            marker: EndMarker {
                end,
                coordinator_epoch: self.epoch,
            },
            version: transaction.version,
            partitions: pending_markers.partitions.clone(),
        };
        let after = ResponseSendCondition::Committed;
        outcome.commands.push(DeferredCommand { command, after });
    }

    /// Handles a report of written transaction markers, and completes the transaction once all its markers are written.
    pub(super) fn on_marker_report(
        &mut self,
        now: EventTime,
        report: WriteTxnMarkersProgressReport,
        outcome: &mut TransactionCoordinatorResult,
    ) {
        let id = report.transactional_id;
        let Some(pending_markers) = self.pending_markers.get_mut(&id) else {
            return;
        };
        if pending_markers.in_progress != Some(report.command_id) {
            return;
        }
        match report.markers {
            WriteTxnMarkersResult::Finished(settled) => {
                pending_markers.partitions = pending_markers.partitions.without(&settled);
                if pending_markers.partitions.is_empty() {
                    self.request_markers(now, &id, outcome);
                }
            }
            WriteTxnMarkersResult::Fenced => {
                pending_markers.in_progress = None;
                pending_markers.is_resumed = true;
                let again = now
                    .instant_ms
                    .saturating_add(self.config.timeout_check_interval_ms);
                self.marker_retries.insert((again, id));
            }
        }
    }
}
