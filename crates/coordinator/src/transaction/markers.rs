//! Tracks the markers of each ending transaction until every partition has one.

use protocol::batch::EndMarker;

use super::{
    Decision, MarkerOrder, MarkerReport, MarkersAre, Outcome, Partitions, TransactionShard, TransactionalId,
};
use crate::runtime::{Barrier, Now, Order};

/// The markers that an ending transaction still needs before it is complete.
#[derive(Debug)]
pub(super) struct Unmarked {
    /// The partitions whose markers have not been confirmed. It may be empty.
    pub(super) partitions: Partitions,
    /// The command in progress. Reports for an earlier command are ignored, because this command's markers may still be
    /// in flight to the same partitions and would end the next transaction.
    ordered: Option<Decision>,
}

impl Unmarked {
    /// Creates the entry with no command in progress.
    pub(super) fn new(partitions: Partitions) -> Self {
        let ordered = None;
        Self { partitions, ordered }
    }
}

impl TransactionShard {
    /// Emits a command to write a prepared transaction's missing markers once its prepare record is committed.
    /// Completes the transaction if no markers are missing.
    pub(super) fn order_markers(&mut self, now: Now, id: &TransactionalId, outcome: &mut Outcome) {
        let (Some(transaction), Some(unmarked)) = (self.transactions.get(id), self.unmarked.get_mut(id))
        else {
            return;
        };
        let Some(end) = transaction.status.ending() else {
            return;
        };
        if unmarked.partitions.is_empty() {
            let completed = transaction.completed(end, now.wall_ms);
            self.unmarked.remove(id);
            self.write(now, id, completed, outcome);
            return;
        }
        let decision = Decision {
            coordinator_epoch: self.epoch,
            decided_ms: transaction.updated_ms,
            ordered_ms: now.instant_ms,
        };
        unmarked.ordered = Some(decision);
        let order = MarkerOrder {
            transactional_id: id.clone(),
            decision,
            producer: transaction.producer,
            marker: EndMarker {
                end,
                coordinator_epoch: self.epoch,
            },
            version: transaction.version,
            partitions: unmarked.partitions.clone(),
        };
        let after = Barrier::Committed;
        outcome.orders.push(Order { order, after });
    }

    /// Handles a report about markers, and completes the transaction when the last one is confirmed.
    pub(super) fn take_report(&mut self, now: Now, report: MarkerReport, outcome: &mut Outcome) {
        let id = report.transactional_id;
        let Some(unmarked) = self.unmarked.get_mut(&id) else {
            return;
        };
        if unmarked.ordered != Some(report.decision) {
            return;
        }
        match report.markers {
            MarkersAre::Settled(settled) => {
                unmarked.partitions = unmarked.partitions.without(&settled);
                if unmarked.partitions.is_empty() {
                    self.order_markers(now, &id, outcome);
                }
            }
            MarkersAre::Refused => {
                unmarked.ordered = None;
                let again = now
                    .instant_ms
                    .saturating_add(self.config.timeout_check_interval_ms);
                self.unordered.insert((again, id));
            }
        }
    }
}
