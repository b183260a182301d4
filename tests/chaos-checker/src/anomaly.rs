//! The anomalies that the checker detects, and their descriptions.

use serde::Serialize;

use crate::history::{Holder, Key, Partition, Process, Value, Version};

/// Something that clients of a correct cluster never see.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, thiserror::Error)]
#[serde(tag = "anomaly", rename_all = "kebab-case")]
pub enum Anomaly {
    /// A value was acknowledged at an offset that readers have passed, but was never read.
    #[error(
        "lost-write: partition {partition}: value {value} was acknowledged at offset {offset}, readers came as far as {read_up_to}, nobody was given it"
    )]
    LostWrite {
        /// The partition.
        partition: Partition,
        /// The value.
        value: Value,
        /// The last offset at which the value was acknowledged.
        offset: i64,
        /// The highest offset that any reader received.
        read_up_to: i64,
    },
    /// A value was acknowledged but never read, not even by the final read.
    #[error("unseen: partition {partition}: value {value} was acknowledged ({}) and is not there at the end", offset_text(*.offset))]
    Unseen {
        /// The partition.
        partition: Partition,
        /// The value.
        value: Value,
        /// The offset at which the value was acknowledged, if the client learned it.
        offset: Option<i64>,
    },
    /// A reader received a value that is missing at the end, so it was exposed before it was committed. Jepsen has no
    /// name for this, because its lost-write check treats any read as proof of presence.
    #[error(
        "vanished: partition {partition}: value {value} was read at offset {offset} and is not there at the end"
    )]
    Vanished {
        /// The partition.
        partition: Partition,
        /// The value.
        value: Value,
        /// The last offset at which the value was read.
        offset: i64,
    },
    /// One offset with two values.
    #[error("inconsistent-offsets: partition {partition}: offset {offset} held values {values:?}")]
    InconsistentOffset {
        /// The partition.
        partition: Partition,
        /// The offset.
        offset: i64,
        /// All values that were seen at the offset.
        values: Vec<Value>,
    },
    /// A transaction is only partly present at the end.
    #[error(
        "torn: value {present} in partition {partition} is there at the end, and {absent} in partition {other}, of the same transaction, is not"
    )]
    Torn {
        /// The partition of the value that is present.
        partition: Partition,
        /// A value of the transaction that is present.
        present: Value,
        /// The partition of the value that is missing.
        other: Partition,
        /// A value of the transaction that is missing.
        absent: Value,
    },
    /// One value at two offsets.
    #[error("duplicate: partition {partition}: value {value} is at offsets {offsets:?}")]
    Duplicate {
        /// The partition.
        partition: Partition,
        /// The value.
        value: Value,
        /// All offsets at which the value was seen.
        offsets: Vec<i64>,
    },
    /// A rejected value was read (Adya's G1a, without a transaction).
    #[error("aborted-read: partition {partition}: value {value} was refused and is at offset {offset}")]
    AbortedRead {
        /// The partition.
        partition: Partition,
        /// The value.
        value: Value,
        /// The offset at which it was read.
        offset: i64,
    },
    /// A value was read that was never sent to this partition.
    #[error("phantom: partition {partition}: value {value} at offset {offset} was never sent there")]
    Phantom {
        /// The partition.
        partition: Partition,
        /// The value.
        value: Value,
        /// The offset at which it was read.
        offset: i64,
    },
    /// A reader skipped records between two that it received consecutively.
    #[error(
        "poll-skip: partition {partition}: process {process} was given offset {to} after {from}, {missed} in between were passed over"
    )]
    PollSkip {
        /// The partition.
        partition: Partition,
        /// The client process.
        process: Process,
        /// The offset that the reader received first.
        from: i64,
        /// The offset that the reader received next.
        to: i64,
        /// The number of known records in between.
        missed: usize,
    },
    /// A reader received an offset that is not greater than the previous one.
    #[error("nonmonotonic-poll: partition {partition}: process {process} was given offset {to} after {from}")]
    NonmonotonicPoll {
        /// The partition.
        partition: Partition,
        /// The client process.
        process: Process,
        /// The offset that the reader received first.
        from: i64,
        /// The offset that the reader received next.
        to: i64,
    },
    /// A process's later send was acknowledged at an earlier offset.
    #[error(
        "nonmonotonic-send: partition {partition}: process {process} sent a value to offset {to} after one to {from}"
    )]
    NonmonotonicSend {
        /// The partition.
        partition: Partition,
        /// The client process.
        process: Process,
        /// The offset of the value that was sent first.
        from: i64,
        /// The offset of the value that was sent next.
        to: i64,
    },
    /// The history has no final read of the partition, so it is inconclusive.
    #[error("no-final-read: partition {partition}: nobody read it to its end")]
    NoFinalRead {
        /// The partition.
        partition: Partition,
    },
    /// A key of the compacted topic was written, but is missing at the end.
    #[error(
        "key-lost: partition {partition}: {holder}: key {key} is not there, and version {version} was written ({}) and never deleted",
        offset_text(*.offset)
    )]
    KeyLost {
        /// The partition.
        partition: Partition,
        /// The replica or client view that lacks the key.
        holder: Holder,
        /// The key.
        key: Key,
        /// The version of the key's last write that is known to have happened.
        version: Version,
        /// The offset of that write, if any client learned it.
        offset: Option<i64>,
    },
    /// A key of the compacted topic has a value from before its last write.
    #[error(
        "key-stale: partition {partition}: {holder}: key {key} has version {found} from offset {found_at}, and version {version} was written after it ({})",
        offset_text(*.offset)
    )]
    KeyStale {
        /// The partition.
        partition: Partition,
        /// The replica or client view that has the stale value.
        holder: Holder,
        /// The key.
        key: Key,
        /// The version that was found.
        found: Version,
        /// The offset of the version that was found.
        found_at: i64,
        /// The version of the key's last write that is known to have happened.
        version: Version,
        /// The offset of that write, if any client learned it.
        offset: Option<i64>,
    },
    /// A key of the compacted topic was deleted, but its tombstone is gone and the deleted value is present.
    #[error(
        "key-resurrected: partition {partition}: {holder}: key {key} has version {found} from offset {found_at}, and version {version} deleted it ({})",
        offset_text(*.offset)
    )]
    KeyResurrected {
        /// The partition.
        partition: Partition,
        /// The replica or client view that has the deleted value.
        holder: Holder,
        /// The key.
        key: Key,
        /// The version that was found.
        found: Version,
        /// The offset of the version that was found.
        found_at: i64,
        /// The tombstone's version.
        version: Version,
        /// The offset of that write, if any client learned it.
        offset: Option<i64>,
    },
    /// A write of a key is followed in the log by an earlier write, or by the same one again.
    #[error(
        "key-went-back: partition {partition}: key {key} has version {from} at offset {from_at} and version {to} behind it, at {to_at}"
    )]
    KeyWentBack {
        /// The partition.
        partition: Partition,
        /// The key.
        key: Key,
        /// The version at the lower offset.
        from: Version,
        /// The lower offset.
        from_at: i64,
        /// The version at the higher offset.
        to: Version,
        /// The higher offset.
        to_at: i64,
    },
    /// A record of the compacted topic was read that was never sent, or that was rejected.
    #[error(
        "key-phantom: partition {partition}: version {version} of key {key} at offset {offset} was never sent so, or refused"
    )]
    KeyPhantom {
        /// The partition.
        partition: Partition,
        /// The key.
        key: Key,
        /// The version, which identifies the write among those of its key.
        version: Version,
        /// The offset at which it was read.
        offset: i64,
    },
    /// One offset of the compacted topic with two writes.
    #[error("key-offsets: partition {partition}: offset {offset} held versions of keys {held:?}")]
    KeyOffset {
        /// The partition.
        partition: Partition,
        /// The offset.
        offset: i64,
        /// The keys and versions that were seen at the offset.
        held: Vec<(Key, Version)>,
    },
    /// A reader of the compacted topic skipped keys' latest values, which compaction cannot have removed.
    #[error(
        "key-skip: partition {partition}: process {process} was given offset {to} after {from}, {missed} last values in between were passed over"
    )]
    KeySkip {
        /// The partition.
        partition: Partition,
        /// The client process.
        process: Process,
        /// The offset that the reader received first.
        from: i64,
        /// The offset that the reader received next.
        to: i64,
        /// The number of keys whose latest value is in between.
        missed: usize,
    },
    /// A reader of the compacted topic received an offset that is not greater than the previous one.
    #[error("key-thrown-back: partition {partition}: process {process} was given offset {to} after {from}")]
    KeyThrownBack {
        /// The partition.
        partition: Partition,
        /// The reader or, if replicas' files were read, the process that read them.
        process: Process,
        /// The offset that the reader received first.
        from: i64,
        /// The offset that the reader received next.
        to: i64,
    },
    /// The replicas and clients of a partition of the compacted topic disagree on a key.
    #[error("key-diverged: partition {partition}: key {key} is {}", versions_text(.versions))]
    KeyDiverged {
        /// The partition.
        partition: Partition,
        /// The key.
        key: Key,
        /// The version that each replica or client view has; `None` if the key is absent or deleted.
        versions: Vec<(Holder, Option<Version>)>,
    },
    /// A replica or client view still has every superseded write. Its log was never compacted, so the run is
    /// inconclusive.
    #[error(
        "not-compacted: partition {partition}: {holder} still has all of {superseded} writes that others overwrote"
    )]
    NotCompacted {
        /// The partition.
        partition: Partition,
        /// The replica or client view that was not compacted.
        holder: Holder,
        /// The number of acknowledged writes that a later write of the same key supersedes.
        superseded: usize,
    },
    /// The history has no final read of the compacted topic, either by clients or from the replicas.
    #[error("key-no-final-read: partition {partition}: nobody read to its end what {missing} have")]
    KeyNoFinalRead {
        /// The partition.
        partition: Partition,
        /// Which final read is missing: `clients` or `replicas`.
        missing: &'static str,
    },
}

fn versions_text(versions: &[(Holder, Option<Version>)]) -> String {
    let texts: Vec<_> = versions
        .iter()
        .map(|(holder, version)| match version {
            Some(version) => format!("version {version} for {holder}"),
            None => format!("absent for {holder}"),
        })
        .collect();
    texts.join(", ")
}

fn offset_text(offset: Option<i64>) -> String {
    offset.map_or_else(
        || "at an offset it was not told".to_owned(),
        |offset| format!("at offset {offset}"),
    )
}

impl Anomaly {
    /// The anomaly's name, with which its description begins.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::LostWrite { .. } => "lost-write",
            Self::Unseen { .. } => "unseen",
            Self::Vanished { .. } => "vanished",
            Self::InconsistentOffset { .. } => "inconsistent-offsets",
            Self::Torn { .. } => "torn",
            Self::Duplicate { .. } => "duplicate",
            Self::AbortedRead { .. } => "aborted-read",
            Self::Phantom { .. } => "phantom",
            Self::PollSkip { .. } => "poll-skip",
            Self::NonmonotonicPoll { .. } => "nonmonotonic-poll",
            Self::NonmonotonicSend { .. } => "nonmonotonic-send",
            Self::NoFinalRead { .. } => "no-final-read",
            Self::KeyLost { .. } => "key-lost",
            Self::KeyStale { .. } => "key-stale",
            Self::KeyResurrected { .. } => "key-resurrected",
            Self::KeyWentBack { .. } => "key-went-back",
            Self::KeyPhantom { .. } => "key-phantom",
            Self::KeyOffset { .. } => "key-offsets",
            Self::KeySkip { .. } => "key-skip",
            Self::KeyThrownBack { .. } => "key-thrown-back",
            Self::KeyDiverged { .. } => "key-diverged",
            Self::NotCompacted { .. } => "not-compacted",
            Self::KeyNoFinalRead { .. } => "key-no-final-read",
        }
    }

    /// Whether a record that was acknowledged, or that a reader received, is gone.
    pub const fn is_loss(&self) -> bool {
        matches!(
            self,
            Self::LostWrite { .. }
                | Self::Unseen { .. }
                | Self::Vanished { .. }
                | Self::KeyLost { .. }
                | Self::KeyStale { .. }
        )
    }
}
