//! All transactional ids of one `__transaction_state` partition.

use std::collections::{BTreeMap, BTreeSet};

use protocol::batch::TransactionVersion;
use protocol::{CoordinatorEpoch, ErrorCode, TRANSACTION_STATE};

use super::markers::PendingMarkers;
use super::record::{self, RecordError};
use super::{
    AddPartitions, ProducerIdAndEpoch, TransactionConfig, TransactionCoordinatorResult, TransactionMetadata,
    TransactionPartitions, TransactionReply, TransactionReplyResult, TransactionRequest, TransactionStatus,
    TransactionalId, VerifyPartitions,
};
use crate::runtime::{
    DeferredResponse, EventTime, RequestCorrelationToken, ResponseSendCondition, record_limit,
};

/// The effect of an accepted request.
#[derive(Debug)]
pub(super) enum RespondOrWriteTransactionState {
    /// Respond without changing any state.
    Response(TransactionReply),
    /// Write this new state, and then respond.
    Write(TransactionMetadata, TransactionReplyResult),
}

/// The state of all transactional ids in one `__transaction_state` partition.
///
/// Call [`replay`](Self::replay) for each record, and then [`lead`](Self::lead) and [`loaded`](Self::loaded). After
/// that, call [`handle`](Self::handle) and [`tick`](Self::tick) until leadership of the partition ends or an append
/// fails.
#[derive(Debug)]
pub struct TransactionShard {
    pub(super) config: TransactionConfig,
    pub(super) epoch: CoordinatorEpoch,
    /// The persistent state of each transactional id. All other per-transaction fields are derived from it and from
    /// reports of written markers.
    pub(super) transactions: BTreeMap<TransactionalId, TransactionMetadata>,
    /// The number of `transactions` in each state that has any.
    pub(super) ids_by_status: BTreeMap<TransactionStatus, usize>,
    /// The deadline of each open transaction, on the clock of [`EventTime::instant_ms`].
    pub(super) open: BTreeMap<TransactionalId, u64>,
    /// The missing markers of each ending transaction.
    pub(super) pending_markers: BTreeMap<TransactionalId, PendingMarkers>,
    /// The committing or aborting transactions that have no marker write in progress, ordered by the time at which to
    /// retry their markers.
    pub(super) marker_retries: BTreeSet<(u64, TransactionalId)>,
    /// The time of the next check for timed-out transactions. `None` until the shard is loaded.
    pub(super) next_timeout_check: Option<u64>,
    /// The time of the next check for expired transactional ids.
    pub(super) next_expiration_check: Option<u64>,
}

impl TransactionShard {
    /// Creates an empty shard.
    pub fn new(config: TransactionConfig) -> Self {
        Self {
            config,
            epoch: CoordinatorEpoch(0),
            transactions: BTreeMap::new(),
            ids_by_status: BTreeMap::new(),
            open: BTreeMap::new(),
            pending_markers: BTreeMap::new(),
            marker_retries: BTreeSet::new(),
            next_timeout_check: None,
            next_expiration_check: None,
        }
    }

    /// Applies a configuration change.
    pub fn configure(&mut self, config: TransactionConfig) {
        self.config = config;
    }

    /// Sets the coordinator epoch, which is the partition's leader epoch. Markers carry it, so that partitions can
    /// reject markers from earlier coordinators.
    pub fn lead(&mut self, epoch: CoordinatorEpoch) {
        self.epoch = epoch;
    }

    /// Applies one record from the log.
    ///
    /// # Errors
    /// Fails if the record cannot be decoded. The state is then unchanged, and loading can continue with the next
    /// record.
    pub fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), RecordError> {
        let (id, transaction) = record::decode(key, value)?;
        self.store(&id, transaction);
        Ok(())
    }

    /// Sets or removes an id's state. Nothing else changes `transactions`.
    pub(super) fn store(&mut self, id: &TransactionalId, transaction: Option<TransactionMetadata>) {
        let earlier = match transaction {
            Some(transaction) => {
                *self.ids_by_status.entry(transaction.status).or_default() += 1;
                self.transactions.insert(id.clone(), transaction)
            }
            None => self.transactions.remove(id),
        };
        if let Some(earlier) = earlier
            && let Some(count) = self.ids_by_status.get_mut(&earlier.status)
        {
            *count -= 1;
            if *count == 0 {
                self.ids_by_status.remove(&earlier.status);
            }
        }
    }

    /// Handles one request.
    pub fn handle(
        &mut self,
        now: EventTime,
        token: RequestCorrelationToken,
        request: TransactionRequest,
    ) -> TransactionCoordinatorResult {
        let mut outcome = TransactionCoordinatorResult::default();
        let (reply, after) = self.reply(now, request, &mut outcome);
        outcome.replies.push(DeferredResponse { token, reply, after });
        outcome
    }

    /// Whether handling a request may append records.
    pub fn may_write(request: &TransactionRequest) -> bool {
        match request {
            TransactionRequest::Initialize(_)
            | TransactionRequest::Add(_)
            | TransactionRequest::End(_)
            | TransactionRequest::Abort { .. }
            | TransactionRequest::Import(_)
            | TransactionRequest::Forget(_)
            | TransactionRequest::Report(_) => true,
            TransactionRequest::Verify(_) | TransactionRequest::Describe(_) | TransactionRequest::List(_) => {
                false
            }
        }
    }

    fn reply(
        &mut self,
        now: EventTime,
        request: TransactionRequest,
        outcome: &mut TransactionCoordinatorResult,
    ) -> (TransactionReplyResult, ResponseSendCondition) {
        if let Some(rejected) = self.validation_error(&request, outcome) {
            return (Err(rejected), ResponseSendCondition::Now);
        }
        let (id, step) = match request {
            TransactionRequest::Initialize(request) => {
                let step = self.initialize(now, &request);
                (request.transactional_id, step)
            }
            TransactionRequest::Add(request) => self.add(now, request, outcome),
            TransactionRequest::End(request) => {
                let step = self.end(now, &request);
                (request.transactional_id, step)
            }
            TransactionRequest::Abort {
                transactional_id,
                started_ms,
            } => {
                let step = self.abort_by_operator(now, &transactional_id, started_ms);
                (transactional_id, step)
            }
            TransactionRequest::Report(report) => {
                self.on_marker_report(now, report, outcome);
                return (Ok(TransactionReply::Done), ResponseSendCondition::Now);
            }
            TransactionRequest::Verify(request) => {
                let reply = self.verify(&request);
                (
                    request.transactional_id,
                    reply.map(RespondOrWriteTransactionState::Response),
                )
            }
            TransactionRequest::Describe(id) => {
                let reply = self.describe(&id);
                (id, reply.map(RespondOrWriteTransactionState::Response))
            }
            TransactionRequest::Import(request) => {
                let imported = self
                    .import(now, &request, outcome)
                    .map(|()| TransactionReply::Done);
                return (imported, ResponseSendCondition::Committed);
            }
            TransactionRequest::Forget(producer_ids) => {
                self.forget(&producer_ids, outcome);
                return (Ok(TransactionReply::Done), ResponseSendCondition::Committed);
            }
            TransactionRequest::List(filter) => {
                let listed = TransactionReply::Listed(self.list(&filter, now));
                return (Ok(listed), ResponseSendCondition::Committed);
            }
        };
        match step {
            // The client retries, so it does not matter whether the pending records are committed.
            Err(rejected) if rejected.is_retriable() => (Err(rejected), ResponseSendCondition::Now),
            // Clients treat other errors as final, so they must not depend on state that a failover could undo.
            Err(rejected) => (Err(rejected), ResponseSendCondition::Committed),
            Ok(RespondOrWriteTransactionState::Response(reply)) => {
                (Ok(reply), ResponseSendCondition::Committed)
            }
            Ok(RespondOrWriteTransactionState::Write(transaction, reply)) => {
                self.write(now, &id, transaction, outcome);
                (reply, ResponseSendCondition::Committed)
            }
        }
    }

    /// Returns the error for a request that is invalid in any state, or `None` if it is valid.
    fn validation_error(
        &self,
        request: &TransactionRequest,
        outcome: &mut TransactionCoordinatorResult,
    ) -> Option<ErrorCode> {
        let id = match request {
            TransactionRequest::Initialize(request) => &request.transactional_id,
            TransactionRequest::Add(request) => &request.transactional_id,
            TransactionRequest::Verify(request) => &request.transactional_id,
            TransactionRequest::End(request) => &request.transactional_id,
            TransactionRequest::Describe(id)
            | TransactionRequest::Abort {
                transactional_id: id, ..
            } => id,
            TransactionRequest::Import(request) => &request.transactional_id,
            TransactionRequest::Report(_) | TransactionRequest::List(_) | TransactionRequest::Forget(_) => {
                return None;
            }
        };
        if !id.is_valid() {
            return Some(ErrorCode::InvalidRequest);
        }
        match request {
            TransactionRequest::Initialize(request)
                if !(1..=self.config.max_timeout_ms).contains(&request.timeout_ms) =>
            {
                let why = format!(
                    "The producer's transaction.timeout.ms is {}, but it must be between 1 and {}. Change it, or raise the \
                     brokers' transaction.max.timeout.ms.",
                    request.timeout_ms, self.config.max_timeout_ms
                );
                outcome.report_rejection(id.as_str(), ErrorCode::InvalidTransactionTimeout, why);
                Some(ErrorCode::InvalidTransactionTimeout)
            }
            _ => None,
        }
    }

    fn add(
        &self,
        now: EventTime,
        request: AddPartitions,
        outcome: &mut TransactionCoordinatorResult,
    ) -> (TransactionalId, Result<RespondOrWriteTransactionState, ErrorCode>) {
        let id = request.transactional_id;
        let step = self.joined(
            now,
            &id,
            request.producer,
            request.partitions,
            request.version,
            outcome,
        );
        (id, step)
    }

    fn joined(
        &self,
        now: EventTime,
        id: &TransactionalId,
        producer: ProducerIdAndEpoch,
        partitions: TransactionPartitions,
        version: TransactionVersion,
        outcome: &mut TransactionCoordinatorResult,
    ) -> Result<RespondOrWriteTransactionState, ErrorCode> {
        let known = self.transactions.get(id);
        let known = known.ok_or(ErrorCode::InvalidProducerIdMapping)?;
        if known.status.ending().is_some() {
            // Check this before the epoch, because the client may already use the epoch from the pending EndTxn.
            return Err(ErrorCode::ConcurrentTransactions);
        }
        if producer.id != known.producer.id {
            return Err(ErrorCode::InvalidProducerIdMapping);
        }
        if !known.is_written_by(producer) {
            return Err(ErrorCode::ProducerFenced);
        }
        if partitions.without(&known.partitions).is_empty() {
            return Ok(RespondOrWriteTransactionState::Response(TransactionReply::Done));
        }
        if self.config.holds_new_transactions && known.status != TransactionStatus::Ongoing {
            // Every client retries this error, which it also gets while its previous transaction is ending.
            return Err(ErrorCode::ConcurrentTransactions);
        }
        let joined = known.joined(partitions, version, now.wall_ms);
        let (bytes, max_bytes) = (record::largest_size(id, &joined), self.config.max_record_bytes);
        if bytes > max_bytes {
            let why = record_limit::explain(
                "The transaction's partitions",
                bytes,
                max_bytes,
                TRANSACTION_STATE,
            );
            outcome.report_rejection(id.as_str(), ErrorCode::TransactionAbortable, why);
            return Err(ErrorCode::TransactionAbortable);
        }
        Ok(RespondOrWriteTransactionState::Write(
            joined,
            Ok(TransactionReply::Done),
        ))
    }

    fn verify(&self, request: &VerifyPartitions) -> Result<TransactionReply, ErrorCode> {
        let known = self.transactions.get(&request.transactional_id);
        let known = known.ok_or(ErrorCode::InvalidProducerIdMapping)?;
        if request.producer.id != known.producer.id {
            return Err(ErrorCode::InvalidProducerIdMapping);
        }
        if !known.is_written_by(request.producer) {
            return Err(ErrorCode::ProducerFenced);
        }
        if known.status.ending().is_some() {
            return Err(ErrorCode::ConcurrentTransactions);
        }
        let missing = request.partitions.without(&known.partitions);
        Ok(TransactionReply::Missing(missing))
    }

    /// Applies a new state and queues its record. Also updates the timeout, and requests markers if the transaction is
    /// ending.
    pub(super) fn write(
        &mut self,
        now: EventTime,
        id: &TransactionalId,
        transaction: TransactionMetadata,
        outcome: &mut TransactionCoordinatorResult,
    ) {
        if let Some(earlier) = self.transactions.get(id) {
            transaction.assert_follows(earlier);
        }
        let level = self.config.level;
        outcome
            .records
            .push(record::encode(id, Some(&transaction), level));
        if transaction.status == TransactionStatus::Ongoing {
            let time_is_up = now
                .instant_ms
                .saturating_add(transaction.timeout_ms.unsigned_abs().into());
            self.open.entry(id.clone()).or_insert(time_is_up);
        } else {
            self.open.remove(id);
        }
        let is_decided = transaction.status.ending().is_some();
        if is_decided {
            let pending_markers = PendingMarkers::new(transaction.partitions.clone());
            self.pending_markers.insert(id.clone(), pending_markers);
        }
        self.store(id, Some(transaction));
        if is_decided {
            self.request_markers(now, id, outcome);
        }
    }
}
