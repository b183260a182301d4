//! Takes over transactional ids from the source of a mirror link, or forgets them after a failover.

use std::collections::BTreeSet;

use protocol::{ErrorCode, ProducerId};

use super::{
    ProducerIdAndEpoch, TransactionCoordinatorResult, TransactionMetadata, TransactionShard,
    TransactionStatus, TransactionalId, record,
};
use crate::runtime::EventTime;

/// The state of a transactional id in another cluster. It has no open transaction there.
#[derive(Clone, Debug)]
pub struct ImportTransactionalId {
    /// The transactional id.
    pub transactional_id: TransactionalId,
    /// The producer id and epoch that its client uses.
    pub producer: ProducerIdAndEpoch,
    /// The transaction timeout, in milliseconds.
    pub timeout_ms: i32,
    /// The result of its last transaction, so that a retried EndTxn gets the same response.
    pub status: TransactionStatus,
    /// Whether to replace an entry that has another producer id, which fences that entry's producer.
    pub replace: bool,
}

fn is_open(status: TransactionStatus) -> bool {
    status == TransactionStatus::Ongoing || status.ending().is_some()
}

impl TransactionShard {
    /// Stores an imported id. An epoch never goes back, so repeating an import cannot disturb a producer that has
    /// moved here.
    pub(super) fn import(
        &mut self,
        now: EventTime,
        request: &ImportTransactionalId,
        outcome: &mut TransactionCoordinatorResult,
    ) -> Result<(), ErrorCode> {
        let (id, producer) = (&request.transactional_id, request.producer);
        if is_open(request.status) || producer.id.get() < 0 || producer.epoch.0 < 0 || request.timeout_ms < 1
        {
            return Err(ErrorCode::InvalidRequest);
        }
        let mut imported = TransactionMetadata::new(producer, request.timeout_ms, now.wall_ms);
        imported.status = request.status;
        if let Some(known) = self.transactions.get(id) {
            let replaces = if known.producer.id == producer.id {
                known.producer.epoch < producer.epoch
            } else {
                request.replace
            };
            if !replaces {
                return Ok(());
            }
            if is_open(known.status) {
                return Err(ErrorCode::ConcurrentTransactions);
            }
            imported.updated_ms = imported.updated_ms.max(known.updated_ms.saturating_add(1));
        }
        // The new state does not follow from the old one, so the rules for transitions do not apply.
        self.store(id, None);
        self.write(now, id, imported, outcome);
        Ok(())
    }

    /// Removes the ids that have one of these producer ids and no open transaction. Their epochs are outdated, because
    /// the producers went on in another cluster. Their clients get new producer ids when they initialize again.
    pub(super) fn forget(
        &mut self,
        producer_ids: &BTreeSet<ProducerId>,
        outcome: &mut TransactionCoordinatorResult,
    ) {
        let known = self.transactions.iter();
        let forgotten =
            known.filter(|(_, known)| !is_open(known.status) && producer_ids.contains(&known.producer.id));
        let forgotten: Vec<_> = forgotten.map(|(id, _)| id.clone()).collect();
        for id in &forgotten {
            outcome.begin_event();
            outcome.records.push(record::encode(id, None, self.config.level));
            self.store(id, None);
        }
    }
}
