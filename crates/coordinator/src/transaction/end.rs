//! EndTxn handling, and aborts that the coordinator starts on its own.

use protocol::ErrorCode;
use protocol::batch::{TransactionOutcome, TransactionVersion};

use super::initialize::{InitProducerIdCallerKind, next_instance};
use super::shard::RespondOrWriteTransactionState;
use super::{
    EndTransaction, ProducerIdAndEpoch, TransactionMetadata, TransactionReply, TransactionShard,
    TransactionStatus,
};
use crate::runtime::EventTime;

impl TransactionShard {
    pub(super) fn end(
        &self,
        now: EventTime,
        request: &EndTransaction,
    ) -> Result<RespondOrWriteTransactionState, ErrorCode> {
        let known = self
            .transactions
            .get(&request.transactional_id)
            .ok_or(ErrorCode::InvalidProducerIdMapping)?;
        match request.version {
            TransactionVersion::V1 => end_keeping_epoch(known, now, request),
            TransactionVersion::V2 => end_raising_epoch(known, now, request),
        }
    }

    /// Aborts the open transaction because another producer instance is initializing or, with [`InitProducerIdCallerKind::Current`], because
    /// it timed out. Both protocols bump the epoch, so that the producer with the old epoch learns that its transaction
    /// is over.
    pub(super) fn abort_by_coordinator(
        &self,
        known: &TransactionMetadata,
        requester: InitProducerIdCallerKind,
        now: EventTime,
    ) -> TransactionMetadata {
        let version = self.config.level.version();
        let mut aborted = known.prepared(TransactionOutcome::Abort, version, now.wall_ms);
        // This may be the maximum epoch, which no client receives. The next request then supplies a new producer id.
        aborted.producer = known.producer.next();
        aborted.previous_producer_id = requester.previous(known);
        aborted
    }
}

/// Ends a transaction under protocol V1. The epoch does not change, so a late or retried request cannot be
/// distinguished from a request for the next transaction.
fn end_keeping_epoch(
    known: &TransactionMetadata,
    now: EventTime,
    request: &EndTransaction,
) -> Result<RespondOrWriteTransactionState, ErrorCode> {
    if request.producer.id != known.producer.id {
        return Err(ErrorCode::InvalidProducerIdMapping);
    }
    if !known.is_written_by(request.producer) {
        return Err(ErrorCode::ProducerFenced);
    }
    match (known.status, request.end) {
        (TransactionStatus::PrepareCommit | TransactionStatus::PrepareAbort, _) => {
            Err(ErrorCode::ConcurrentTransactions)
        }
        (TransactionStatus::Ongoing, end) => {
            let prepared = known.prepared(end, TransactionVersion::V1, now.wall_ms);
            Ok(RespondOrWriteTransactionState::Write(
                prepared,
                Ok(TransactionReply::Producer(known.producer)),
            ))
        }
        (TransactionStatus::CompleteCommit, TransactionOutcome::Commit)
        | (TransactionStatus::CompleteAbort, TransactionOutcome::Abort) => Ok(
            RespondOrWriteTransactionState::Response(TransactionReply::Producer(known.producer)),
        ),
        (
            TransactionStatus::Empty | TransactionStatus::CompleteCommit | TransactionStatus::CompleteAbort,
            _,
        ) => Err(ErrorCode::InvalidTxnState),
    }
}

/// Ends a transaction under protocol V2 (KIP-890). The epoch is bumped, so a request with the previous epoch is a
/// retry.
fn end_raising_epoch(
    known: &TransactionMetadata,
    now: EventTime,
    request: &EndTransaction,
) -> Result<RespondOrWriteTransactionState, ErrorCode> {
    if known.status.ending().is_some() {
        // Check this before the epoch, because the client may already use the epoch from this EndTxn.
        return Err(ErrorCode::ConcurrentTransactions);
    }
    if !known.is_written_by(request.producer) {
        return end_retried(known, now, request);
    }
    match (known.status, request.end) {
        (TransactionStatus::Ongoing, _) | (_, TransactionOutcome::Abort) => {
            let mut prepared = known.prepared(request.end, TransactionVersion::V2, now.wall_ms);
            let next_producer = next_instance(known.producer, request.fresh_producer_id)?;
            // The markers fence the old epoch, even if the client continues with a new producer id.
            prepared.producer = known.producer.next();
            prepared.next_producer_id = (next_producer.id != known.producer.id).then_some(next_producer.id);
            prepared.previous_producer_id = Some(known.producer.id);
            Ok(RespondOrWriteTransactionState::Write(
                prepared,
                Ok(TransactionReply::Producer(next_producer)),
            ))
        }
        // No partition was added, so nothing was written. A successful commit would refer to a different transaction.
        (_, TransactionOutcome::Commit) => Err(ErrorCode::InvalidTxnState),
    }
}

/// Handles an EndTxn request whose producer id or epoch is not the current one, which may be the retry of a request
/// that bumped the epoch.
fn end_retried(
    known: &TransactionMetadata,
    now: EventTime,
    request: &EndTransaction,
) -> Result<RespondOrWriteTransactionState, ErrorCode> {
    if known.last() != Some(request.producer) {
        let foreign = request.producer.id != known.producer.id;
        return Err(if foreign {
            ErrorCode::InvalidProducerIdMapping
        } else {
            ErrorCode::ProducerFenced
        });
    }
    match (known.status, request.end) {
        (TransactionStatus::CompleteCommit, TransactionOutcome::Commit)
        | (TransactionStatus::CompleteAbort, TransactionOutcome::Abort) => {
            if known.producer.epoch <= ProducerIdAndEpoch::LAST_EPOCH {
                return Ok(RespondOrWriteTransactionState::Response(
                    TransactionReply::Producer(known.producer),
                ));
            }
            // The coordinator aborted the transaction with the maximum epoch, and had no new producer id available.
            let mut rotated = known.completed(request.end, now.wall_ms);
            rotated.producer = next_instance(known.producer, request.fresh_producer_id)?;
            let reply = TransactionReply::Producer(rotated.producer);
            Ok(RespondOrWriteTransactionState::Write(rotated, Ok(reply)))
        }
        (TransactionStatus::CompleteCommit, TransactionOutcome::Abort) => Err(ErrorCode::InvalidTxnState),
        // The transaction timed out before the commit.
        _ => Err(ErrorCode::ProducerFenced),
    }
}
