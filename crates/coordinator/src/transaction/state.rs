//! The persistent state of a transactional id, and its transitions.

use protocol::batch::{TransactionOutcome, TransactionVersion};
use protocol::{ProducerEpoch, ProducerId};

use super::{ProducerIdAndEpoch, TransactionPartitions};

/// The state of a transaction. The discriminants are the values in Kafka's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(i8)]
pub enum TransactionStatus {
    /// The producer is initialized and has not started a transaction.
    Empty = 0,
    /// Partitions have been added to the transaction.
    Ongoing = 1,
    /// The commit is decided, and markers are being written.
    PrepareCommit = 2,
    /// The abort is decided, and markers are being written.
    PrepareAbort = 3,
    /// The transaction is committed, and all markers are written.
    CompleteCommit = 4,
    /// The transaction is aborted, and all markers are written.
    CompleteAbort = 5,
}

impl TransactionStatus {
    /// All states, ordered by discriminant.
    pub const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    /// Returns the name that Kafka's tools display and filter by.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
        }
    }

    /// Returns the state with this name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|status| status.name() == name)
    }

    /// Returns the transaction's result while its markers are being written, and `None` in all other states.
    pub fn ending(self) -> Option<TransactionOutcome> {
        match self {
            Self::PrepareCommit => Some(TransactionOutcome::Commit),
            Self::PrepareAbort => Some(TransactionOutcome::Abort),
            Self::Empty | Self::Ongoing | Self::CompleteCommit | Self::CompleteAbort => None,
        }
    }
}

/// The full state of a transactional id, as stored in its latest record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionMetadata {
    /// The current producer id and epoch. While markers are being written, this is the markers' epoch.
    pub producer: ProducerIdAndEpoch,
    /// The producer id that the client used in the previous epoch, if the same client instance also received the
    /// current epoch. That instance may retry with the old values if the response was lost. See [`last`](Self::last).
    pub previous_producer_id: Option<ProducerId>,
    /// The producer id that the client uses once all markers are written, if the current id's epochs are exhausted.
    pub next_producer_id: Option<ProducerId>,
    /// The transaction timeout, in milliseconds.
    pub timeout_ms: i32,
    /// The transaction's state.
    pub status: TransactionStatus,
    /// The transaction's partitions. While markers are being written, it still lists all partitions that get one.
    pub partitions: TransactionPartitions,
    /// The time of the last change, in milliseconds since 1970. It increases strictly, so it also identifies the
    /// change.
    pub updated_ms: i64,
    /// When the transaction began, in ms since 1970.
    pub started_ms: Option<i64>,
    /// The transaction's protocol version.
    pub version: TransactionVersion,
}

impl TransactionMetadata {
    /// Creates the state of a new transactional id, with no transaction started.
    pub(super) fn new(producer: ProducerIdAndEpoch, timeout_ms: i32, now_ms: i64) -> Self {
        Self {
            producer,
            previous_producer_id: None,
            next_producer_id: None,
            timeout_ms,
            status: TransactionStatus::Empty,
            partitions: TransactionPartitions::default(),
            updated_ms: now_ms,
            started_ms: None,
            version: TransactionVersion::V1,
        }
    }

    /// Returns the client's producer id and epoch before the last epoch bump. A client that missed the response retries
    /// with them and gets the same response. Returns `None` if another instance has fenced the client since, or if the
    /// client has already used the new epoch.
    ///
    /// Not every version of Kafka's record has a field for the previous epoch, so it is derived from the previous
    /// producer id.
    pub fn last(&self) -> Option<ProducerIdAndEpoch> {
        let id = self.previous_producer_id?;
        let epoch = if id == self.producer.id {
            ProducerEpoch(self.producer.epoch.0.checked_sub(1).filter(|&epoch| epoch >= 0)?)
        } else {
            ProducerIdAndEpoch::LAST_EPOCH
        };
        Some(ProducerIdAndEpoch { id, epoch })
    }

    /// Whether `producer` is the current producer. The epoch that is reserved for fencing never matches.
    pub fn is_written_by(&self, producer: ProducerIdAndEpoch) -> bool {
        producer == self.producer && producer.epoch <= ProducerIdAndEpoch::LAST_EPOCH
    }

    /// Returns the `Empty` state for a new producer instance, or for a new epoch of the same instance.
    pub(super) fn initialized(&self, producer: ProducerIdAndEpoch, timeout_ms: i32, now_ms: i64) -> Self {
        Self {
            previous_producer_id: self.previous_producer_id,
            ..Self::new(producer, timeout_ms, self.later(now_ms))
        }
    }

    /// Returns the state with more partitions added, starting the transaction if necessary. The client has now used its
    /// epoch, so the previous producer id is cleared.
    pub(super) fn joined(
        &self,
        more: TransactionPartitions,
        version: TransactionVersion,
        now_ms: i64,
    ) -> Self {
        let mut joined = self.changed(TransactionStatus::Ongoing, now_ms);
        if self.status != TransactionStatus::Ongoing {
            joined.started_ms = Some(joined.updated_ms);
        }
        joined.previous_producer_id = None;
        joined.partitions.add(more);
        joined.version = version;
        joined
    }

    /// Returns the `PrepareCommit` or `PrepareAbort` state. The caller sets the next producer id and epoch.
    pub(super) fn prepared(&self, end: TransactionOutcome, version: TransactionVersion, now_ms: i64) -> Self {
        let status = match end {
            TransactionOutcome::Commit => TransactionStatus::PrepareCommit,
            TransactionOutcome::Abort => TransactionStatus::PrepareAbort,
        };
        let mut prepared = self.changed(status, now_ms);
        if self.status != TransactionStatus::Ongoing {
            // No partition was added, so the transaction also starts now.
            prepared.started_ms = Some(prepared.updated_ms);
        }
        prepared.version = version;
        prepared
    }

    /// Returns the `CompleteCommit` or `CompleteAbort` state, for when all markers are written.
    pub(super) fn completed(&self, end: TransactionOutcome, now_ms: i64) -> Self {
        let status = match end {
            TransactionOutcome::Commit => TransactionStatus::CompleteCommit,
            TransactionOutcome::Abort => TransactionStatus::CompleteAbort,
        };
        let mut completed = self.changed(status, now_ms);
        completed.partitions = TransactionPartitions::default();
        if let Some(next) = completed.next_producer_id.take() {
            completed.producer = ProducerIdAndEpoch::first(next);
        }
        completed
    }

    fn changed(&self, status: TransactionStatus, now_ms: i64) -> Self {
        Self {
            status,
            updated_ms: self.later(now_ms),
            ..self.clone()
        }
    }

    fn later(&self, now_ms: i64) -> i64 {
        now_ms.max(self.updated_ms.saturating_add(1))
    }

    /// Asserts the invariants between two consecutive records of one transactional id.
    pub(super) fn assert_follows(&self, earlier: &Self) {
        let (now, before) = (self.producer, earlier.producer);
        assert!(
            if now.id == before.id {
                now.epoch >= before.epoch
            } else {
                now == ProducerIdAndEpoch::first(now.id)
            },
            "the producer epoch must not decrease: {now} after {before}"
        );
        assert!(
            self.updated_ms > earlier.updated_ms,
            "each change must have a later timestamp than the previous one"
        );
        let may_follow = match self.status {
            TransactionStatus::Empty | TransactionStatus::Ongoing => earlier.status.ending().is_none(),
            TransactionStatus::PrepareCommit => earlier.status == TransactionStatus::Ongoing,
            TransactionStatus::PrepareAbort => earlier.status.ending().is_none(),
            TransactionStatus::CompleteCommit => {
                matches!(
                    earlier.status,
                    TransactionStatus::PrepareCommit | TransactionStatus::CompleteCommit
                )
            }
            TransactionStatus::CompleteAbort => {
                matches!(
                    earlier.status,
                    TransactionStatus::PrepareAbort | TransactionStatus::CompleteAbort
                )
            }
        };
        assert!(may_follow, "{:?} after {:?}", self.status, earlier.status);
    }
}
