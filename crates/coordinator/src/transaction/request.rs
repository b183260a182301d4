//! The transaction coordinator's requests, responses and commands.
//!
//! These are not Kafka protocol messages, because a request can come from a client, from a partition leader on a
//! client's behalf, or from the component that writes markers.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::batch::{EndMarker, TransactionOutcome, TransactionVersion};
use protocol::{CoordinatorEpoch, ErrorCode, ProducerId};

use super::{
    ImportTransactionalId, ListFilter, ListedTransaction, ProducerIdAndEpoch, TransactionPartitions,
    TransactionView, TransactionalId,
};
use crate::runtime;

/// The records, responses and marker commands that an event produced.
pub type TransactionCoordinatorResult =
    runtime::CoordinatorResult<TransactionReplyResult, WriteTxnMarkersCommand>;

/// A response or an error. The error codes are those of the latest versions of Kafka's APIs.
pub type TransactionReplyResult = Result<TransactionReply, ErrorCode>;

/// A request to a [`TransactionShard`](super::TransactionShard).
#[derive(Clone, Debug)]
pub enum TransactionRequest {
    /// InitProducerId with a transactional id. Returns [`TransactionReply::Producer`].
    Initialize(InitializeProducer),
    /// Adds partitions to a transaction, for AddPartitionsToTxn, AddOffsetsToTxn, or a partition leader that received
    /// the transaction's first batch. Returns [`TransactionReply::Done`].
    Add(AddPartitions),
    /// A partition leader's check that partitions are in the transaction, before it accepts the first batch from a
    /// producer that uses transaction protocol V1. Returns [`TransactionReply::Missing`].
    Verify(VerifyPartitions),
    /// EndTxn. Returns [`TransactionReply::Producer`] with the producer id and epoch that a client of transaction
    /// protocol V2 uses next.
    End(EndTransaction),
    /// An operator's abort, which also fences the producer. It fails with INVALID_TXN_STATE unless the id's ongoing
    /// transaction is still the one that began at `started_ms`. Returns [`TransactionReply::Done`].
    Abort {
        /// The transactional id.
        transactional_id: TransactionalId,
        /// When the transaction began, in ms since 1970.
        started_ms: Option<i64>,
    },
    /// The result of writing transaction markers. Returns [`TransactionReply::Done`].
    Report(WriteTxnMarkersProgressReport),
    /// DescribeTransactions for one id. Returns [`TransactionReply::Described`].
    Describe(TransactionalId),
    /// ListTransactions. Returns [`TransactionReply::Listed`].
    List(ListFilter),
    /// Takes over an id from the source of a mirror link. Returns [`TransactionReply::Done`].
    Import(ImportTransactionalId),
    /// Removes the ids that have these producer ids and no open transaction. Returns [`TransactionReply::Done`].
    Forget(Arc<BTreeSet<ProducerId>>),
}

/// A request for a producer id and epoch (InitProducerId).
#[derive(Clone, Debug)]
pub struct InitializeProducer {
    /// The transactional id.
    pub transactional_id: TransactionalId,
    /// The transaction timeout, in milliseconds.
    pub timeout_ms: i32,
    /// The client's current producer id and epoch (KIP-360). `None` for a new client, which fences all earlier ones.
    pub current: Option<ProducerIdAndEpoch>,
    /// An unused producer id, for a new transactional id or one whose epochs are exhausted. `None` if none could be
    /// allocated. A request that needs one then fails with COORDINATOR_NOT_AVAILABLE, and the client retries.
    pub fresh_producer_id: Option<ProducerId>,
}

/// A request to add partitions to a transaction. The first such request starts the transaction.
#[derive(Clone, Debug)]
pub struct AddPartitions {
    /// The transactional id.
    pub transactional_id: TransactionalId,
    /// The client's producer id and epoch.
    pub producer: ProducerIdAndEpoch,
    /// The partitions to add, all of which exist. A group is represented by its `__consumer_offsets` partition.
    pub partitions: TransactionPartitions,
    /// The version of the transaction protocol that the client uses.
    pub version: TransactionVersion,
}

/// A request to verify that partitions are part of a transaction.
#[derive(Clone, Debug)]
pub struct VerifyPartitions {
    /// The transactional id.
    pub transactional_id: TransactionalId,
    /// The client's producer id and epoch.
    pub producer: ProducerIdAndEpoch,
    /// The partitions to verify.
    pub partitions: TransactionPartitions,
}

/// A request to commit or abort a transaction (EndTxn).
#[derive(Clone, Debug)]
pub struct EndTransaction {
    /// The transactional id.
    pub transactional_id: TransactionalId,
    /// The client's producer id and epoch.
    pub producer: ProducerIdAndEpoch,
    /// Whether to commit or abort.
    pub end: TransactionOutcome,
    /// The version of the transaction protocol that the client uses.
    pub version: TransactionVersion,
    /// An unused producer id. It is only used if the version is V2 and [`ProducerIdAndEpoch::has_exhausted_epochs`] is true for `producer`.
    /// `None` if none could be allocated, as in [`InitializeProducer`].
    pub fresh_producer_id: Option<ProducerId>,
}

/// Identifies a command to write transaction markers, by its coordinator epoch, the prepare record's timestamp and the
/// time at which it was issued. Progress reports carry this id, because a report for an earlier command says nothing
/// about the markers now in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WriteTxnMarkersCommandId {
    pub(super) coordinator_epoch: CoordinatorEpoch,
    pub(super) decided_ms: i64,
    /// When the command was issued, on the coordinator task's monotonic clock, which keeps running when the coordinator
    /// reloads its state.
    pub(super) ordered_ms: u64,
}

/// A command to write transaction markers.
///
/// The executor sends a marker to each partition's current leader, and retries until it is committed. It
/// [reports](WriteTxnMarkersProgressReport) the finished partitions, all at once or incrementally. If a report fails with
/// NOT_COORDINATOR, the command ends. After any other error, the report is retried.
///
/// A command replaces the previous one for the same id, and starts only when none of the previous command's markers are
/// in flight. Under protocol V1 the next transaction has the same epoch, so a marker that is still in flight after this
/// transaction completes would end the next one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteTxnMarkersCommand {
    /// The transactional id.
    pub transactional_id: TransactionalId,
    /// The command's id, which its reports must carry.
    pub command_id: WriteTxnMarkersCommandId,
    /// The producer id and epoch for the markers.
    pub producer: ProducerIdAndEpoch,
    /// The transaction's result and this coordinator's epoch.
    pub marker: EndMarker,
    /// The protocol by which the partition validates the producer epoch.
    pub version: TransactionVersion,
    /// The partitions that need a marker.
    pub partitions: TransactionPartitions,
}

/// A report of the progress in writing a transaction's markers.
#[derive(Clone, Debug)]
pub struct WriteTxnMarkersProgressReport {
    /// The command's transactional id.
    pub transactional_id: TransactionalId,
    /// The command's id.
    pub command_id: WriteTxnMarkersCommandId,
    /// The partitions whose markers are written, or the failure.
    pub markers: WriteTxnMarkersResult,
}

/// The result of writing markers.
#[derive(Clone, Debug)]
pub enum WriteTxnMarkersResult {
    /// The transaction markers are committed in these partitions, or the partitions are deleted. A partition counts as
    /// deleted if it is missing from a metadata image that is at least as new as the one that made this broker the
    /// coordinator.
    Finished(TransactionPartitions),
    /// A partition returned TRANSACTION_COORDINATOR_FENCED or INVALID_PRODUCER_EPOCH, so a newer coordinator exists.
    /// The whole command is abandoned, and none of its markers are in flight. If this coordinator remains the leader,
    /// it retries the missing markers after a delay.
    Fenced,
}

/// A successful response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransactionReply {
    /// The producer id and epoch that the client must use from now on.
    Producer(ProducerIdAndEpoch),
    /// The request succeeded.
    Done,
    /// The partitions that are not in the transaction. They get TRANSACTION_ABORTABLE.
    Missing(TransactionPartitions),
    /// The description of one transactional id.
    Described(TransactionView),
    /// The transactional ids that match the filter.
    Listed(Vec<ListedTransaction>),
}
