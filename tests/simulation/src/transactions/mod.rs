//! Transactions from end to end: clients that read, process and write, their coordinators, and the partitions, while
//! leaders die, clients are replaced and stand still, and messages are lost or late. A world of its own: one record of each
//! kind of partition is enough, and disks are taken for granted. In three of five seeds, topics also come and go while the
//! coordinator's metadata lags (`topics`). One partition has compacted replicas that go down (`compaction`).
//!
//! Real: `coordinator::transaction::TransactionShard`, `coordinator::group::GroupShard`, the broker's `PendingMarkers`, and
//! `storage::ProducerState`, by which leaders admit batches and tell the last stable offset. Modelled: the runtime of the
//! shards, what a leader does with a batch before it asks that state, logs (a new leader has what was committed, and some of
//! what was not), consumers, and clients of both protocols.
//!
//! # What must hold
//!
//! | Invariant | Looked at |
//! |---|---|
//! | ReplayEqualsLive: a log says what the coordinator knew that wrote it | whenever a coordinator dies |
//! | LastStableOffsetMonotone | at every read |
//! | CommittedReadsAreFinal: what a reader of committed records was given stays | at every read |
//! | InnocentProducerFenced: who did nothing wrong is never told to give up | at every answer |
//! | EpochsNeverFall | when a producer is told its epoch |
//! | ReplicasAgree: a compacted replica shows committed readers what the whole history does | whenever one has caught up |
//! | TombstonesAreRemoved | once every replica is back |
//! | EventuallyCommits: everybody commits again | within half a minute after faults end |
//! | NoTransactionHangs: what is open or being ended comes to its end | when everybody has stopped |
//! | AllOrNothing, ToldAsItIs: partitions agree on each transaction's end, and with what its client was told | at the end |
//! | CopiedOnce: each input up to the committed position is in the output once, and nothing else | at the end |

mod client;
mod compaction;
mod host;
mod judge;
#[path = "../../../../crates/broker/src/coordinators/known_partitions.rs"]
mod known_partitions;
mod log;
#[allow(dead_code, reason = "the broker counts them in its tests")]
// The broker's state machine itself, without the rest of its crate: that would take minutes to build.
#[path = "../../../../crates/broker/src/coordinators/markers/pending.rs"]
mod pending;
mod serving;
mod topics;
mod world;

use std::fmt;

/// A rule that is taken out, to prove that somebody notices.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Leaders take batches that begin a transaction without asking its coordinator.
    NobodyAsks,
    /// Partitions take every marker, whichever coordinator and whichever epoch it is of.
    MarkersUnfenced,
    /// Readers of committed records are given everything below the high watermark.
    ReadsUndecided,
    /// Clients go on from a position of which it is not decided whether it counts.
    UnstablePositions,
    /// A new coordinator leaves it to the old one to write the markers that are missing.
    MarkersForgotten,
    /// A coordinator accepts partitions that its image lacks, and drops their markers as if they were deleted.
    UnknownMeansDeleted,
    /// A coordinator takes a deleted topic in its image for the re-created one of the same name.
    TopicIdsIgnored,
    /// Compaction removes expired markers and tombstones without waiting for the other replicas.
    RemovalIgnoresReplicas,
}

impl Fault {
    /// Every one.
    pub const ALL: [Self; 8] = [
        Self::NobodyAsks,
        Self::MarkersUnfenced,
        Self::ReadsUndecided,
        Self::UnstablePositions,
        Self::MarkersForgotten,
        Self::UnknownMeansDeleted,
        Self::TopicIdsIgnored,
        Self::RemovalIgnoresReplicas,
    ];

    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::NobodyAsks => "nobody-asks",
            Self::MarkersUnfenced => "markers-unfenced",
            Self::ReadsUndecided => "reads-undecided",
            Self::UnstablePositions => "unstable-positions",
            Self::MarkersForgotten => "markers-forgotten",
            Self::UnknownMeansDeleted => "unknown-means-deleted",
            Self::TopicIdsIgnored => "topic-ids-ignored",
            Self::RemovalIgnoresReplicas => "removal-ignores-replicas",
        }
    }
}

impl std::str::FromStr for Fault {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let known = Self::ALL.into_iter().find(|fault| fault.name() == name);
        known.ok_or_else(|| {
            format!(
                "unknown fault {name:?}; use one of {}",
                Self::ALL.map(Self::name).join(", ")
            )
        })
    }
}

/// What happened in a run, in numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Events handled.
    pub events: u64,
    /// Leaders, coordinators and clients that died or stood still.
    pub faults: u64,
    /// Transactions of which the client was told that they are committed.
    pub committed: u64,
    /// The same of aborted ones.
    pub aborted: u64,
    /// Transactions that their clients had to abort.
    pub forced_aborts: u64,
    /// Instances that were told that another has taken their place.
    pub fenced: u64,
    /// Reads compared with those before.
    pub reads: u64,
    /// Topics created, extended, deleted or re-created.
    pub topic_changes: u64,
    /// Times that the metadata of a coordinator's broker stalled.
    pub metadata_lags: u64,
    /// Times that a replica of the compacted partition went down.
    pub replica_outages: u64,
    /// Markers and tombstones that compaction removed.
    pub removals: u64,
}

impl std::ops::AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        self.events += other.events;
        self.faults += other.faults;
        self.committed += other.committed;
        self.aborted += other.aborted;
        self.forced_aborts += other.forced_aborts;
        self.fenced += other.fenced;
        self.reads += other.reads;
        self.topic_changes += other.topic_changes;
        self.metadata_lags += other.metadata_lags;
        self.replica_outages += other.replica_outages;
        self.removals += other.removals;
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} events, {} faults, {} transactions committed and {} aborted ({} had to be), {} instances fenced, {} reads, \
             {} topic changes, {} metadata lags, {} replica outages, {} markers and tombstones removed",
            self.events,
            self.faults,
            self.committed,
            self.aborted,
            self.forced_aborts,
            self.fenced,
            self.reads,
            self.topic_changes,
            self.metadata_lags,
            self.replica_outages,
            self.removals
        )
    }
}

/// What a run came to. Equal for equal seeds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// In numbers.
    pub counts: Counts,
    /// The invariant that broke, and how, if one did.
    pub violation: Option<(&'static str, String)>,
}

/// Runs one seed: faults for a while, then healing, then rest.
pub fn run(seed: u64, fault: Option<Fault>) -> Report {
    world::run(seed, fault)
}
