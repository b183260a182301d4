//! A separate end-to-end simulation of transactions, with read-process-write clients, their coordinators and the
//! partitions. Leaders crash, clients are replaced or paused, and messages are lost or delayed. Each coordinator has a
//! single partition, and disks never fail. In three of five seeds, topics are also created and deleted while the
//! coordinator's metadata lags (`topics`). One partition has compacted replicas that go down (`compaction`).
//!
//! Real: `coordinator::transaction::TransactionShard`, `coordinator::group::GroupShard`, the broker's `PendingMarkers`,
//! and `storage::ProducerState`, with which leaders validate batches and compute the last stable offset. Modelled: the
//! shards' runtime, a leader's handling of a batch before that validation, logs (a new leader has every committed batch
//! and some uncommitted ones), consumers, and clients of both transaction protocols.
//!
//! # Invariants
//!
//! | Invariant | Checked |
//! |---|---|
//! | ReplayEqualsLive: replaying a log gives the state of the coordinator that wrote it | whenever a coordinator crashes |
//! | LastStableOffsetMonotone | at every read |
//! | CommittedReadsAreFinal: records returned to a `read_committed` consumer never change | at every read |
//! | InnocentProducerFenced: only a replaced or timed-out producer is fenced | at every response |
//! | EpochsNeverFall | when a producer receives its epoch |
//! | ReplicasAgree: a compacted replica gives committed readers the same table as the full log | whenever one has caught up |
//! | TombstonesAreRemoved | once every replica is back |
//! | EventuallyCommits: every client commits again | within half a minute after faults end |
//! | NoTransactionHangs: every open or ending transaction completes | when all clients have stopped |
//! | AllOrNothing, ToldAsItIs: all partitions and the client agree on each transaction's result | at the end |
//! | CopiedOnce: the output has each input below the committed position once, and nothing else | at the end |

mod client;
mod compaction;
mod host;
mod judge;
#[path = "../../../../crates/broker/src/coordinators/known_partitions.rs"]
mod known_partitions;
mod log;
#[allow(dead_code, reason = "the broker counts them in its tests")]
// Includes only the broker's state machine, because building the rest of its crate would take minutes.
#[path = "../../../../crates/broker/src/relay/markers/pending.rs"]
mod pending;
mod serving;
mod topics;
mod world;

use std::fmt;

/// A safeguard to remove, to prove that the invariants detect its absence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Leaders accept the first batch of a transaction without verifying it with the coordinator.
    NobodyAsks,
    /// Partitions accept every marker, regardless of its coordinator epoch and producer epoch.
    MarkersUnfenced,
    /// `read_committed` consumers get everything below the high watermark.
    ReadsUndecided,
    /// Clients fetch their position without waiting for pending transactional offset commits.
    UnstablePositions,
    /// A new coordinator does not resend the markers that its predecessor left unwritten.
    MarkersForgotten,
    /// A coordinator accepts partitions that its image lacks, and drops their markers as if they were deleted.
    UnknownMeansDeleted,
    /// A coordinator mistakes a deleted topic in its image for the re-created one of the same name.
    TopicIdsIgnored,
    /// Compaction removes expired markers and tombstones without waiting for the other replicas.
    RemovalIgnoresReplicas,
}

impl Fault {
    /// All faults.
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

/// Statistics of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Events handled.
    pub events: u64,
    /// Leaders, coordinators and clients that crashed or paused.
    pub faults: u64,
    /// Transactions reported to their client as committed.
    pub committed: u64,
    /// Transactions reported to their client as aborted.
    pub aborted: u64,
    /// Transactions that their clients had to abort.
    pub forced_aborts: u64,
    /// Client instances that were fenced.
    pub fenced: u64,
    /// Reads compared with earlier reads.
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

/// The result of a run. Equal seeds give equal reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The run's statistics.
    pub counts: Counts,
    /// The violated invariant and a description, if any.
    pub violation: Option<(&'static str, String)>,
}

/// Runs one seed: a period of faults, then healing, then a period without clients.
pub fn run(seed: u64, fault: Option<Fault>) -> Report {
    world::run(seed, fault)
}
