//! What clients did and saw, one event a line.
//!
//! ```text
//! {"at_ms":1200,"process":3,"event":"invoked","partition":0,"value":77}
//! {"at_ms":1204,"process":3,"event":"answered","partition":0,"value":77,"outcome":{"acknowledged":{"offset":41}}}
//! {"at_ms":1290,"process":9,"event":"polled","partition":0,"records":[[40,76],[41,77]]}
//! {"at_ms":1300,"process":5,"event":"key-invoked","partition":1,"key":12,"version":4,"tombstone":false}
//! ```

use std::{fmt, io::BufRead};

use serde::{Deserialize, Serialize};

/// The id of one client instance. A client that is recreated, for example after a crash, is a new process.
pub type Process = u32;
/// A partition of the history's topic or, in events about keys, of its compacted topic.
pub type Partition = i32;
/// A record's value, which is unique within the history.
pub type Value = u64;
/// A key of the compacted topic.
pub type Key = u32;
/// The number of a write among the writes of its key. Each write has a higher version than those that were invoked
/// before it.
pub type Version = u64;

/// One line of a history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The milliseconds since the run began. It is only informational, and no rule uses it.
    pub at_ms: u64,
    /// The process that the event belongs to.
    pub process: Process,
    /// The event. The events of one process are in the order in which they happened.
    #[serde(flatten)]
    pub event: Event,
}

/// What a client did or saw.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub enum Event {
    /// A value is about to be sent. From here on it may be read.
    Invoked {
        /// The partition.
        partition: Partition,
        /// The value.
        value: Value,
    },
    /// The outcome of a send. A send without such an event counts as [`Outcome::Unknown`].
    Answered {
        /// The partition.
        partition: Partition,
        /// The value.
        value: Value,
        /// The outcome of the send.
        outcome: Outcome,
    },
    /// These values, which were sent earlier, belong to one transaction. Either all of them must be present, or none.
    Together {
        /// The values, each with its partition.
        values: Vec<(Partition, Value)>,
    },
    /// The process seeks, so its next poll of this partition need not follow the previous one.
    Assigned {
        /// The partition.
        partition: Partition,
    },
    /// One poll returned these records to the process, in this order.
    Polled {
        /// The partition.
        partition: Partition,
        /// Offset and value of each.
        records: Vec<(i64, Value)>,
    },
    /// The final read of the whole partition, after all faults were healed and all producers had stopped.
    FinalRead {
        /// The partition.
        partition: Partition,
        /// Offset and value of each record.
        records: Vec<(i64, Value)>,
    },
    /// A write of the compacted topic is about to be sent. From here on it may be read.
    KeyInvoked {
        /// The partition. A key always goes to the same one.
        partition: Partition,
        /// The key.
        key: Key,
        /// The version, which identifies the write among those of its key.
        version: Version,
        /// Whether it deletes the key.
        tombstone: bool,
    },
    /// The outcome of a write to the compacted topic, like [`Event::Answered`].
    KeyAnswered {
        /// The partition.
        partition: Partition,
        /// The key.
        key: Key,
        /// The version, which identifies the write among those of its key.
        version: Version,
        /// The outcome of the send.
        outcome: Outcome,
    },
    /// As [`Event::Assigned`], for the compacted topic.
    KeyAssigned {
        /// The partition.
        partition: Partition,
    },
    /// As [`Event::Polled`], for the compacted topic.
    KeysPolled {
        /// The partition.
        partition: Partition,
        /// The records, in the order in which they were received.
        records: Vec<KeyRecord>,
    },
    /// The full contents of one holder of a partition of the compacted topic, after all faults were healed and all
    /// producers had stopped.
    KeysAtTheEnd {
        /// The partition.
        partition: Partition,
        /// The replica or client view that was read.
        holder: Holder,
        /// All records, in offset order.
        records: Vec<KeyRecord>,
    },
    /// A note for people, such as a fault or a client's error. No rule uses it.
    Note {
        /// The note's text.
        text: String,
    },
}

/// A record of the compacted topic, as it was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRecord {
    /// The record's offset.
    pub offset: i64,
    /// The key.
    pub key: Key,
    /// The version, which identifies the write among those of its key.
    pub version: Version,
    /// Whether it deletes the key.
    pub tombstone: bool,
}

/// The source of a final read of the compacted topic: the clients' view, or one replica's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Holder {
    /// The records that a client reads from the leader.
    Clients,
    /// The files of this broker.
    Replica(u32),
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Clients => f.write_str("clients"),
            Self::Replica(broker) => write!(f, "replica {broker}"),
        }
    }
}

/// The error recorded for values whose transaction was aborted, or whose commit was never requested.
pub const ABORTED: &str = "aborted";

/// The outcome of a send.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// The cluster acknowledged the record.
    Acknowledged {
        /// The record's offset. Not every client reports it for every response.
        offset: Option<i64>,
    },
    /// The record definitely is not in the log and never will be. Few errors are that certain: a timeout or
    /// `NOT_ENOUGH_REPLICAS_AFTER_APPEND` is not.
    Refused {
        /// The error in the response.
        error: String,
    },
    /// The record may or may not be in the log, now or later.
    Unknown {
        /// The error in the response, or the client's own error if there was no response.
        error: String,
    },
}

/// A line that cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// The file could not be read.
    #[error("line {line}: {source}")]
    Io {
        /// The line number, starting at 1.
        line: usize,
        /// The I/O error.
        #[source]
        source: std::io::Error,
    },
    /// The line is not a valid entry.
    #[error("line {line}: {source}")]
    Malformed {
        /// The line number, starting at 1.
        line: usize,
        /// The parse error.
        #[source]
        source: serde_json::Error,
    },
}

impl Entry {
    /// The entry as a line of JSON, without the newline.
    pub fn to_line(&self) -> String {
        serde_json::to_string(self).expect("an entry has no map with keys that are no strings")
    }
}

/// Reads a history, skipping empty lines.
pub fn read_history(lines: impl BufRead) -> Result<Vec<Entry>, HistoryError> {
    let mut entries = Vec::new();
    for (index, line) in lines.lines().enumerate() {
        let number = index + 1;
        let text = line.map_err(|source| HistoryError::Io { line: number, source })?;
        if text.trim().is_empty() {
            continue;
        }
        entries.push(
            serde_json::from_str(&text).map_err(|source| HistoryError::Malformed { line: number, source })?,
        );
    }
    Ok(entries)
}
