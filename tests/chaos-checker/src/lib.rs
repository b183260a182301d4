//! The checker for chaos runs. It takes a [`history`] of what clients saw, and returns the [anomalies](crate::anomaly).
//!
//! **Owns** the history's format (JSON lines) and the rules. It uses no clock, file or cluster, so that a recorded
//! history can be checked again after the rules have changed, and so that each rule can be tested on its own.
//!
//! **Never** knows which faults were injected or what the cluster did, only what was sent, acknowledged and read. The
//! rules reimplement those of Jepsen's Kafka workload. Rules that go beyond it say so.
//!
//! A *value* is written at most once, to one partition, which the recorder of a history must guarantee. A history may
//! also cover a second, compacted topic, in which only the last record of each key counts. Its events and anomalies
//! refer to keys.

pub mod anomaly;
mod check;
mod compacted;
pub mod history;
mod key_log;
mod partition_log;

pub use anomaly::Anomaly;
pub use check::{Counts, Report, Rules, TransactionCounts, Verdict, check};
pub use compacted::KeyCounts;
pub use history::{
    ABORTED, Entry, Event, HistoryError, Holder, Key, KeyRecord, Outcome, Partition, Process, Value, Version,
    read_history,
};
