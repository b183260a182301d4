//! The transaction coordinator as a pure state machine for all transactional ids of one `__transaction_state`
//! partition.
//!
//! **Owns** each transactional id's current producer, its transaction's partitions and result, and the delivery of
//! markers to those partitions. A [`TransactionShard`] takes a request and the current time, and returns an
//! [`TransactionCoordinatorResult`]: records to append, responses, and commands to write markers. Responses and commands each have a
//! [`ResponseSendCondition`](crate::runtime::ResponseSendCondition) that they wait for.
//!
//! **Never** reads a clock, waits or does I/O. Such inputs (the time, a new producer id, the result of a marker write)
//! arrive with the event.
//!
//! ```text
//!            AddPartitions          EndTxn                    every marker is written
//!   Empty ───────────────▶ Ongoing ───────▶ PrepareCommit ───────────────────▶ CompleteCommit
//!     ▲  InitProducerId       │  EndTxn, time is up, another instance                │
//!     │                       └───────────▶ PrepareAbort ────────────────────▶ CompleteAbort
//!     └───────────────────── InitProducerId ──────────────────────────────────────────┘
//! ```
//!
//! Each record holds the full state of its id, so the last record wins during replay. State changes before its record
//! is committed, and the responses and commands that depend on it wait for the commit. CONCURRENT_TRANSACTIONS is
//! therefore only needed while markers are in flight.
//!
//! The request version selects one of two protocols ([`TransactionVersion`](protocol::batch::TransactionVersion)). In
//! V1, a producer keeps its epoch across transactions. In V2 (KIP-890), every transaction end bumps the epoch, so a
//! late request cannot be mistaken for part of the next transaction.

mod config;
mod end;
mod ids;
mod import;
mod initialize;
mod maintenance;
mod markers;
mod partitions;
pub mod record;
mod request;
mod shard;
mod state;
#[cfg(test)]
mod tests;
mod views;

pub use config::{TransactionConfig, TransactionFeatureLevel};
pub use ids::{ProducerIdAndEpoch, TransactionalId};
pub use import::ImportTransactionalId;
pub use partitions::TransactionPartitions;
pub use request::{
    AddPartitions, EndTransaction, InitializeProducer, TransactionCoordinatorResult, TransactionReply,
    TransactionReplyResult, TransactionRequest, VerifyPartitions, WriteTxnMarkersCommand,
    WriteTxnMarkersCommandId, WriteTxnMarkersProgressReport, WriteTxnMarkersResult,
};
pub use shard::TransactionShard;
pub use state::{TransactionMetadata, TransactionStatus};
pub use views::{ListFilter, ListedTransaction, TransactionStats, TransactionView};
