//! Timer-driven maintenance: aborting timed-out transactions, expiring unused ids and retrying markers.

use super::initialize::InitProducerIdCallerKind;
use super::markers::PendingMarkers;
use super::{TransactionCoordinatorResult, TransactionShard, TransactionStatus, TransactionalId, record};
use crate::runtime::EventTime;

/// The maximum number of ids that expire in one tick. The rest expire in the following ticks.
const MAX_EXPIRED_PER_TICK: usize = 10_000;

impl TransactionShard {
    /// Starts the timers after `__transaction_state` has been replayed, and schedules the markers of committing or
    /// aborting transactions again.
    ///
    /// An open transaction's timeout counts from the transaction's start. Clock skew between coordinators never aborts
    /// it early: if the time that a majority of the cluster's clocks have reached is unknown, the transaction gets its
    /// full timeout again.
    pub fn loaded(&mut self, now: EventTime) {
        for (id, transaction) in &self.transactions {
            if transaction.status == TransactionStatus::Ongoing {
                // A damaged record can hold a negative timeout.
                let timeout_ms = i64::from(transaction.timeout_ms).max(0);
                let begun = now.deletion_ms.zip(transaction.started_ms);
                let passed = begun.map_or(0, |(now_ms, started_ms)| now_ms.saturating_sub(started_ms));
                let left = timeout_ms - passed.clamp(0, timeout_ms);
                self.open.insert(id.clone(), now.instant_ms + left.unsigned_abs());
            }
            if transaction.status.ending().is_some() {
                let mut pending_markers = PendingMarkers::new(transaction.partitions.clone());
                pending_markers.is_resumed = true;
                self.pending_markers.insert(id.clone(), pending_markers);
                self.marker_retries.insert((now.instant_ms, id.clone()));
            }
        }
        self.next_timeout_check = Some(now.instant_ms + self.config.timeout_check_interval_ms);
        self.next_expiration_check = Some(now.instant_ms + self.config.expiration_check_interval_ms);
    }

    /// Returns when [`tick`](Self::tick) must next be called, on the clock of [`EventTime::instant_ms`].
    pub fn next_deadline(&self) -> Option<u64> {
        let marker_retries = self.marker_retries.first().map(|(due, _)| *due);
        let checks = [self.next_timeout_check, self.next_expiration_check];
        checks.into_iter().flatten().chain(marker_retries).min()
    }

    /// Fires all timers that are due.
    pub fn tick(&mut self, now: EventTime) -> TransactionCoordinatorResult {
        let mut outcome = TransactionCoordinatorResult::default();
        while self
            .marker_retries
            .first()
            .is_some_and(|(due, _)| *due <= now.instant_ms)
            && let Some((_, id)) = self.marker_retries.pop_first()
        {
            outcome.begin_event();
            self.request_markers(now, &id, &mut outcome);
        }
        if self.next_timeout_check.is_some_and(|due| due <= now.instant_ms) {
            self.next_timeout_check = Some(now.instant_ms + self.config.timeout_check_interval_ms.max(1));
            self.abort_timed_out(now, &mut outcome);
        }
        if self
            .next_expiration_check
            .is_some_and(|due| due <= now.instant_ms)
        {
            let more = self.expire(now, &mut outcome);
            let pause_ms = if more {
                1
            } else {
                self.config.expiration_check_interval_ms.max(1)
            };
            self.next_expiration_check = Some(now.instant_ms + pause_ms);
        }
        outcome
    }

    fn abort_timed_out(&mut self, now: EventTime, outcome: &mut TransactionCoordinatorResult) {
        let is_late = |(_, time_is_up): &(_, &u64)| **time_is_up < now.instant_ms;
        let late: Vec<TransactionalId> = self
            .open
            .iter()
            .filter(is_late)
            .map(|(id, _)| id.clone())
            .collect();
        for id in late {
            let Some(known) = self.transactions.get(&id) else {
                continue;
            };
            tracing::info!(transactional_id = %id, producer = %known.producer, "aborting a transaction that took too long and exceeded its timeout");
            outcome.begin_event();
            // The client may continue, because no other instance has fenced it.
            let aborted = self.abort_by_coordinator(known, InitProducerIdCallerKind::Current, now);
            self.write(now, &id, aborted, outcome);
        }
    }

    /// Deletes expired transactional ids, and returns whether more may remain. No id expires while [`EventTime::deletion_ms`]
    /// is unknown.
    fn expire(&mut self, now: EventTime, outcome: &mut TransactionCoordinatorResult) -> bool {
        let Some(now_ms) = now.deletion_ms else {
            return false;
        };
        let kept_since = now_ms.saturating_sub(self.config.id_expiration_ms);
        let unused = self.transactions.iter().filter(|(_, transaction)| {
            let is_idle =
                transaction.status != TransactionStatus::Ongoing && transaction.status.ending().is_none();
            is_idle && transaction.updated_ms <= kept_since
        });
        let expired: Vec<TransactionalId> = unused
            .take(MAX_EXPIRED_PER_TICK)
            .map(|(id, _)| id.clone())
            .collect();
        for id in &expired {
            outcome.begin_event();
            outcome.records.push(record::encode(id, None, self.config.level));
            self.store(id, None);
        }
        expired.len() == MAX_EXPIRED_PER_TICK
    }
}
