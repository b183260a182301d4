//! Read-process-write clients, called copiers. Each copies its own input record by record, and commits its input
//! position in the same transaction as its output. They behave like the Java producer.

use std::collections::{BTreeMap, BTreeSet};

use coordinator::transaction::{
    AddPartitions, EndTransaction, InitializeProducer, ProducerIdAndEpoch, TransactionPartitions,
    TransactionRequest, TransactionalId,
};
use protocol::batch::{TransactionOutcome, TransactionVersion};
use protocol::{CONSUMER_OFFSETS, ErrorCode, PartitionIndex, ProducerId, TRANSACTION_STATE, TopicName};

use super::topics::Transient;
use crate::random::Random;

/// The number of output partitions.
pub(super) const PARTITIONS: usize = 3;
/// The transaction timeout.
pub(super) const TIMEOUT_MS: i32 = 4_000;
/// The maximum number of records per transaction.
const LIMIT: u64 = 4;

/// A partition of the output topic, the offsets topic, the transaction state topic or a transient topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Place {
    Output(usize),
    Offsets,
    State,
    /// A partition of a topic that is created and deleted during the run.
    Transient(Transient),
}

impl Place {
    pub(super) fn name(self) -> (TopicName, PartitionIndex) {
        let (topic, partition) = match self {
            Self::Output(partition) => ("output", partition as i32),
            Self::Offsets => (CONSUMER_OFFSETS, 0),
            Self::State => (TRANSACTION_STATE, 0),
            Self::Transient(transient) => return (transient.topic(), transient.tp().partition),
        };
        (
            TopicName::new(topic).expect("a topic's name"),
            PartitionIndex(partition),
        )
    }

    pub(super) fn is_transient(topic: &TopicName) -> bool {
        topic.as_str().starts_with("transient")
    }

    /// Looks up a partition that is not transient.
    pub(super) fn of(topic: &TopicName, partition: PartitionIndex) -> Self {
        if topic.as_str() == CONSUMER_OFFSETS {
            Self::Offsets
        } else {
            Self::Output(partition.0 as usize)
        }
    }

    pub(super) fn partitions(self) -> TransactionPartitions {
        [self.name()].into_iter().collect()
    }
}

/// A client's next operation, which it retries until it succeeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wish {
    /// Requests a producer id and epoch, passing the current ones if it has any.
    Initialize(Option<ProducerIdAndEpoch>),
    /// Fetches the committed input position.
    Position,
    /// Adds a partition to the transaction. Only transaction protocol V1 does this.
    Add(Place),
    /// Writes the next record.
    Write,
    CommitPosition,
    End(TransactionOutcome),
}

/// A transaction as its client sees it.
#[derive(Clone, Debug)]
pub(super) struct Open {
    /// The transaction's index in the whole run.
    pub(super) number: usize,
    pub(super) began_ms: u64,
    /// Partition and value of each record.
    pub(super) records: Vec<(usize, u64)>,
    pub(super) written: usize,
    /// A partition that gets one extra record before the others, unless it turns out to be deleted.
    pub(super) transient: Option<Transient>,
    pub(super) added: BTreeSet<Place>,
    position_committed: bool,
    end: TransactionOutcome,
    /// The transaction can only be aborted.
    failed: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Client {
    /// Selects the transactional id, the group and the input. Several instances may share a name.
    pub(super) name: usize,
    pub(super) version: TransactionVersion,
    pub(super) me: Option<ProducerIdAndEpoch>,
    pub(super) sequences: [i32; PARTITIONS],
    pub(super) transient_sequences: BTreeMap<Transient, i32>,
    pub(super) requested_change: Wish,
    /// The number of the current request. Responses to earlier requests are ignored.
    pub(super) attempt: u64,
    /// The offset of the next input record.
    pub(super) position: u64,
    pub(super) open: Option<Open>,
    /// The client was replaced or was paused for too long, so fencing it is legitimate.
    pub(super) excused: bool,
    /// Another instance has taken over its name.
    pub(super) replaced: bool,
    pub(super) gone: bool,
}

/// A response to a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Response {
    Producer(ProducerIdAndEpoch),
    Position(u64),
    Done,
    Refused(ErrorCode),
}

/// How a client reacts to a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Heard {
    /// It continues.
    Next,
    /// It must abort its transaction.
    MustAbort,
    /// It retries the request.
    Again,
    /// Its transaction has ended with this result.
    Ended(TransactionOutcome),
    /// It must restart as a new process.
    Fatal(ErrorCode),
}

impl Client {
    pub(super) fn new(name: usize, version: TransactionVersion) -> Self {
        Self {
            name,
            version,
            me: None,
            sequences: [0; PARTITIONS],
            transient_sequences: BTreeMap::new(),
            requested_change: Wish::Initialize(None),
            attempt: 0,
            position: 0,
            open: None,
            excused: false,
            replaced: false,
            gone: false,
        }
    }

    pub(super) fn id(&self) -> TransactionalId {
        TransactionalId::from(format!("copier-{}", self.name).as_str())
    }

    /// The request for the transaction coordinator, or `None` if the next operation goes elsewhere.
    pub(super) fn request(&self, fresh: ProducerId) -> Option<TransactionRequest> {
        let transactional_id = self.id();
        let producer = self.me.unwrap_or_else(|| ProducerIdAndEpoch::first(fresh));
        match self.requested_change {
            Wish::Initialize(current) => Some(TransactionRequest::Initialize(InitializeProducer {
                transactional_id,
                timeout_ms: TIMEOUT_MS,
                current,
                fresh_producer_id: Some(fresh),
            })),
            Wish::Add(place) => Some(TransactionRequest::Add(AddPartitions {
                transactional_id,
                producer,
                partitions: place.partitions(),
                version: self.version,
            })),
            Wish::End(end) => Some(TransactionRequest::End(EndTransaction {
                transactional_id,
                producer,
                end,
                version: self.version,
                fresh_producer_id: producer.has_exhausted_epochs().then_some(fresh),
            })),
            Wish::Position | Wish::Write | Wish::CommitPosition => None,
        }
    }

    /// Begins a transaction that copies the next input records.
    pub(super) fn begin(
        &mut self,
        number: usize,
        now_ms: u64,
        transient: Option<Transient>,
        random: &mut Random,
    ) -> &Open {
        let count = random.between(1, LIMIT);
        let records = (0..count).map(|index| {
            let input = self.position + index;
            (input as usize % PARTITIONS, value(number, self.name, input))
        });
        let open = Open {
            number,
            began_ms: now_ms,
            records: records.collect(),
            written: 0,
            transient,
            added: BTreeSet::new(),
            position_committed: false,
            end: if random.chance(20) {
                TransactionOutcome::Abort
            } else {
                TransactionOutcome::Commit
            },
            failed: false,
        };
        self.requested_change = self.next_wish(&open);
        self.open.insert(open)
    }

    fn next_wish(&self, open: &Open) -> Wish {
        let place = match (open.transient, open.records.get(open.written)) {
            _ if open.failed => return Wish::End(TransactionOutcome::Abort),
            (Some(transient), _) => Place::Transient(transient),
            (None, Some(&(partition, _))) => Place::Output(partition),
            (None, None) if open.position_committed => return Wish::End(open.end),
            (None, None) => Place::Offsets,
        };
        if self.version == TransactionVersion::V1 && !open.added.contains(&place) {
            Wish::Add(place)
        } else if place == Place::Offsets {
            Wish::CommitPosition
        } else {
            Wish::Write
        }
    }

    /// Handles the response to the current operation.
    pub(super) fn on_message(&mut self, response: Response) -> Heard {
        match response {
            Response::Refused(code) => self.refused(code),
            Response::Position(position) => {
                self.position = position;
                Heard::Next
            }
            Response::Producer(producer) => {
                if self.me.replace(producer) != Some(producer) {
                    self.sequences = [0; PARTITIONS];
                    self.transient_sequences.clear();
                }
                let Wish::End(end) = self.requested_change else {
                    self.requested_change = Wish::Position;
                    return Heard::Next;
                };
                let open = self.open.take().expect("only what is open is ended");
                if end == TransactionOutcome::Commit {
                    self.position += open.records.len() as u64;
                }
                self.requested_change = if open.failed && self.version == TransactionVersion::V1 {
                    // Earlier batches may still be in flight. A new epoch keeps them from being mistaken for later
                    // ones.
                    Wish::Initialize(self.me)
                } else {
                    Wish::Position
                };
                Heard::Ended(end)
            }
            Response::Done => {
                let mut open = self.open.take().expect("this is asked within a transaction");
                match self.requested_change {
                    Wish::Add(place) => {
                        open.added.insert(place);
                    }
                    Wish::Write => {
                        if let Some(transient) = open.transient.take() {
                            *self.transient_sequences.entry(transient).or_default() += 1;
                        } else {
                            let (partition, _) = open.records[open.written];
                            self.sequences[partition] += 1;
                            open.written += 1;
                        }
                    }
                    Wish::CommitPosition => open.position_committed = true,
                    Wish::Initialize(_) | Wish::Position | Wish::End(_) => {
                        unreachable!("these are answered otherwise")
                    }
                }
                self.requested_change = self.next_wish(&open);
                self.open = Some(open);
                Heard::Next
            }
        }
    }

    fn refused(&mut self, code: ErrorCode) -> Heard {
        if code == ErrorCode::UnknownTopicOrPartition
            && let Some(mut open) = self.open.take()
        {
            open.transient = None;
            self.requested_change = self.next_wish(&open);
            self.open = Some(open);
            return Heard::Next;
        }
        if code.is_retriable() {
            return Heard::Again;
        }
        let must_abort = match self.requested_change {
            Wish::Write | Wish::CommitPosition => matches!(
                code,
                ErrorCode::TransactionAbortable
                    | ErrorCode::InvalidProducerEpoch
                    | ErrorCode::InvalidTxnState
                    | ErrorCode::OutOfOrderSequenceNumber
            ),
            Wish::Add(_) | Wish::End(TransactionOutcome::Commit) => code == ErrorCode::TransactionAbortable,
            Wish::Initialize(_) | Wish::Position | Wish::End(TransactionOutcome::Abort) => false,
        };
        match &mut self.open {
            Some(open) if must_abort => {
                open.failed = true;
                self.requested_change = Wish::End(TransactionOutcome::Abort);
                Heard::MustAbort
            }
            _ => Heard::Fatal(code),
        }
    }
}

/// Encodes the transaction, the copier and the input offset as a record's value.
fn value(transaction: usize, name: usize, input: u64) -> u64 {
    (transaction as u64) << 32 | (name as u64) << 24 | input
}

/// The copier and the input offset that a value encodes.
pub(super) fn copied(value: u64) -> (usize, u64) {
    ((value >> 24 & 0xFF) as usize, value & 0xFF_FFFF)
}

/// The transaction that wrote a value.
pub(super) fn transaction_of(value: u64) -> usize {
    (value >> 32) as usize
}
