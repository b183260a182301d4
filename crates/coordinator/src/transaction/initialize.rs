//! InitProducerId handling, which assigns a client its producer id and epoch.

use protocol::{ErrorCode, ProducerId};

use super::shard::RespondOrWriteTransactionState;
use super::{
    InitializeProducer, ProducerIdAndEpoch, TransactionMetadata, TransactionReply, TransactionShard,
    TransactionStatus, TransactionalId,
};
use crate::runtime::EventTime;

impl TransactionShard {
    pub(super) fn initialize(
        &self,
        now: EventTime,
        request: &InitializeProducer,
    ) -> Result<RespondOrWriteTransactionState, ErrorCode> {
        let fresh = request.fresh_producer_id;
        let timeout_ms = request.timeout_ms;
        let Some(known) = self.transactions.get(&request.transactional_id) else {
            let producer = ProducerIdAndEpoch::first(fresh.ok_or(ErrorCode::CoordinatorNotAvailable)?);
            return Ok(responded(TransactionMetadata::new(
                producer,
                timeout_ms,
                now.wall_ms,
            )));
        };
        if known.status.ending().is_some() {
            return Err(ErrorCode::ConcurrentTransactions);
        }
        let requester =
            InitProducerIdCallerKind::of(request.current, known).ok_or(ErrorCode::ProducerFenced)?;
        if known.status == TransactionStatus::Ongoing {
            // The client retries, and receives its epoch once all markers are written.
            let aborted = self.abort_by_coordinator(known, requester, now);
            return Ok(RespondOrWriteTransactionState::Write(
                aborted,
                Err(ErrorCode::ConcurrentTransactions),
            ));
        }
        let producer = match requester {
            InitProducerIdCallerKind::Retrying if known.producer.epoch <= ProducerIdAndEpoch::LAST_EPOCH => {
                if known.status == TransactionStatus::Empty {
                    return Ok(RespondOrWriteTransactionState::Response(
                        TransactionReply::Producer(known.producer),
                    ));
                }
                known.producer
            }
            InitProducerIdCallerKind::NewInstance
            | InitProducerIdCallerKind::Current
            | InitProducerIdCallerKind::Retrying => next_instance(known.producer, fresh)?,
        };
        let mut initialized = known.initialized(producer, timeout_ms, now.wall_ms);
        initialized.previous_producer_id = requester.previous(known);
        Ok(responded(initialized))
    }

    /// Aborts the transaction that began at `started_ms`, as the start of a new producer instance would.
    pub(super) fn abort_by_operator(
        &self,
        now: EventTime,
        id: &TransactionalId,
        started_ms: Option<i64>,
    ) -> Result<RespondOrWriteTransactionState, ErrorCode> {
        let known = self.transactions.get(id);
        let meant = known
            .filter(|known| known.status == TransactionStatus::Ongoing && known.started_ms == started_ms);
        let meant = meant.ok_or(ErrorCode::InvalidTxnState)?;
        let aborted = self.abort_by_coordinator(meant, InitProducerIdCallerKind::NewInstance, now);
        Ok(RespondOrWriteTransactionState::Write(
            aborted,
            Ok(TransactionReply::Done),
        ))
    }
}

fn responded(transaction: TransactionMetadata) -> RespondOrWriteTransactionState {
    let reply = TransactionReply::Producer(transaction.producer);
    RespondOrWriteTransactionState::Write(transaction, Ok(reply))
}

/// Returns the producer with the next epoch, or the `fresh` producer id if the epochs are exhausted.
pub(super) fn next_instance(
    producer: ProducerIdAndEpoch,
    fresh: Option<ProducerId>,
) -> Result<ProducerIdAndEpoch, ErrorCode> {
    if producer.has_exhausted_epochs() {
        fresh
            .map(ProducerIdAndEpoch::first)
            .ok_or(ErrorCode::CoordinatorNotAvailable)
    } else {
        Ok(producer.next())
    }
}

/// The kind of producer that requests a new epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InitProducerIdCallerKind {
    /// A client that has just started. It permanently fences all earlier instances.
    NewInstance,
    /// The instance that has the current epoch.
    Current,
    /// The current producer instance, retrying because it missed the response that gave it the current epoch.
    Retrying,
}

impl InitProducerIdCallerKind {
    /// Classifies the request's producer. Returns `None` for a fenced instance.
    fn of(current: Option<ProducerIdAndEpoch>, known: &TransactionMetadata) -> Option<Self> {
        match current {
            None => Some(Self::NewInstance),
            Some(producer) if known.is_written_by(producer) => Some(Self::Current),
            Some(producer) if Some(producer) == known.last() => Some(Self::Retrying),
            Some(_) => None,
        }
    }

    /// Returns the previous producer id to store, so that a retry of this InitProducerId request is recognized.
    pub(super) fn previous(self, known: &TransactionMetadata) -> Option<ProducerId> {
        match self {
            Self::NewInstance => None,
            Self::Current => Some(known.producer.id),
            Self::Retrying => known.previous_producer_id,
        }
    }
}
