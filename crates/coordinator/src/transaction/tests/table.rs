//! A table of the response to every request in every transaction state.

use ErrorCode::{
    ConcurrentTransactions, InvalidProducerIdMapping, InvalidTxnState, None as NoError, ProducerFenced,
};
use Status::{CompleteAbort, CompleteCommit, Empty, Ongoing, PrepareAbort, PrepareCommit};
use protocol::ErrorCode;
use protocol::batch::TransactionEnd::{Abort, Commit};
use protocol::batch::TransactionVersion::{self, V1, V2};

use super::bench::{Bench, FRESH, add, end, id, initialize, partitions, producer};
use crate::runtime::Barrier;
use crate::transaction::{Producer, Status, Transaction, TransactionReply, TransactionRequest};

/// The senders, given that the current producer is id 1 in epoch 5.
const CURRENT: (i64, i16) = (1, 5);
const BEFORE: (i64, i16) = (1, 4);
const OLDER: (i64, i16) = (1, 3);
const LATER: (i64, i16) = (1, 6);
const FOREIGN: (i64, i16) = (9, 5);

/// The response: an error, or the producer id and epoch that the client continues with.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Says {
    Code(ErrorCode),
    As((i64, i16)),
}
use Says::{As, Code};

#[derive(Clone, Copy, Debug)]
enum Asks {
    /// InitProducerId by a client that has just started.
    Anew,
    /// InitProducerId with producer id and epoch.
    Again((i64, i16)),
    /// Adds the partition that the transaction already has, if it has any.
    Add((i64, i16)),
    /// Adds a different partition.
    AddMore((i64, i16)),
    Commit(TransactionVersion, (i64, i16)),
    Abort(TransactionVersion, (i64, i16)),
}

impl Asks {
    fn request(self) -> TransactionRequest {
        let who = |(id, epoch)| producer(id, epoch);
        match self {
            Self::Anew => initialize(None),
            Self::Again(by) => initialize(Some(who(by))),
            Self::Add(by) => add(who(by), &[0]),
            Self::AddMore(by) => add(who(by), &[0, 1]),
            Self::Commit(version, by) => end(who(by), Commit, version),
            Self::Abort(version, by) => end(who(by), Abort, version),
        }
    }
}

/// The columns are the state, request, response, next state and number of records. An end without partitions writes
/// both of its records at once.
const TABLE: &[(Status, Asks, Says, Status, usize)] = &[
    (Empty, Asks::Anew, As(LATER), Empty, 1),
    (Empty, Asks::Again(CURRENT), As(LATER), Empty, 1),
    (Empty, Asks::Again(BEFORE), As(CURRENT), Empty, 0),
    (Empty, Asks::Again(OLDER), Code(ProducerFenced), Empty, 0),
    (Empty, Asks::Again(FOREIGN), Code(ProducerFenced), Empty, 0),
    (Empty, Asks::Add(CURRENT), Code(NoError), Ongoing, 1),
    (Empty, Asks::Add(BEFORE), Code(ProducerFenced), Empty, 0),
    (Empty, Asks::Add(LATER), Code(ProducerFenced), Empty, 0),
    (
        Empty,
        Asks::Add(FOREIGN),
        Code(InvalidProducerIdMapping),
        Empty,
        0,
    ),
    (Empty, Asks::Commit(V1, CURRENT), Code(InvalidTxnState), Empty, 0),
    (Empty, Asks::Abort(V1, CURRENT), Code(InvalidTxnState), Empty, 0),
    (Empty, Asks::Commit(V2, CURRENT), Code(InvalidTxnState), Empty, 0),
    (Empty, Asks::Abort(V2, CURRENT), As(LATER), CompleteAbort, 2),
    (Empty, Asks::Abort(V2, BEFORE), Code(ProducerFenced), Empty, 0),
    (Ongoing, Asks::Anew, Code(ConcurrentTransactions), PrepareAbort, 1),
    (
        Ongoing,
        Asks::Again(CURRENT),
        Code(ConcurrentTransactions),
        PrepareAbort,
        1,
    ),
    (Ongoing, Asks::Again(BEFORE), Code(ProducerFenced), Ongoing, 0),
    (Ongoing, Asks::Add(CURRENT), Code(NoError), Ongoing, 0),
    (Ongoing, Asks::AddMore(CURRENT), Code(NoError), Ongoing, 1),
    (Ongoing, Asks::AddMore(BEFORE), Code(ProducerFenced), Ongoing, 0),
    (Ongoing, Asks::Commit(V1, CURRENT), As(CURRENT), PrepareCommit, 1),
    (Ongoing, Asks::Abort(V1, CURRENT), As(CURRENT), PrepareAbort, 1),
    (
        Ongoing,
        Asks::Commit(V1, BEFORE),
        Code(ProducerFenced),
        Ongoing,
        0,
    ),
    (
        Ongoing,
        Asks::Commit(V1, FOREIGN),
        Code(InvalidProducerIdMapping),
        Ongoing,
        0,
    ),
    (Ongoing, Asks::Commit(V2, CURRENT), As(LATER), PrepareCommit, 1),
    (Ongoing, Asks::Abort(V2, CURRENT), As(LATER), PrepareAbort, 1),
    // A late request does not end the next transaction.
    (
        Ongoing,
        Asks::Commit(V2, BEFORE),
        Code(ProducerFenced),
        Ongoing,
        0,
    ),
    (
        Ongoing,
        Asks::Commit(V2, FOREIGN),
        Code(InvalidProducerIdMapping),
        Ongoing,
        0,
    ),
    (
        PrepareCommit,
        Asks::Anew,
        Code(ConcurrentTransactions),
        PrepareCommit,
        0,
    ),
    (
        PrepareCommit,
        Asks::Again(OLDER),
        Code(ConcurrentTransactions),
        PrepareCommit,
        0,
    ),
    (
        PrepareCommit,
        Asks::Add(LATER),
        Code(ConcurrentTransactions),
        PrepareCommit,
        0,
    ),
    (
        PrepareCommit,
        Asks::Commit(V1, CURRENT),
        Code(ConcurrentTransactions),
        PrepareCommit,
        0,
    ),
    (
        PrepareCommit,
        Asks::Commit(V1, BEFORE),
        Code(ProducerFenced),
        PrepareCommit,
        0,
    ),
    (
        PrepareCommit,
        Asks::Commit(V2, BEFORE),
        Code(ConcurrentTransactions),
        PrepareCommit,
        0,
    ),
    (
        PrepareAbort,
        Asks::Anew,
        Code(ConcurrentTransactions),
        PrepareAbort,
        0,
    ),
    (
        PrepareAbort,
        Asks::Add(FOREIGN),
        Code(ConcurrentTransactions),
        PrepareAbort,
        0,
    ),
    (
        PrepareAbort,
        Asks::Abort(V1, CURRENT),
        Code(ConcurrentTransactions),
        PrepareAbort,
        0,
    ),
    (
        PrepareAbort,
        Asks::Abort(V2, OLDER),
        Code(ConcurrentTransactions),
        PrepareAbort,
        0,
    ),
    (CompleteCommit, Asks::Anew, As(LATER), Empty, 1),
    (CompleteCommit, Asks::Again(CURRENT), As(LATER), Empty, 1),
    (CompleteCommit, Asks::Again(BEFORE), As(CURRENT), Empty, 1),
    (CompleteCommit, Asks::Add(CURRENT), Code(NoError), Ongoing, 1),
    (
        CompleteCommit,
        Asks::Commit(V1, CURRENT),
        As(CURRENT),
        CompleteCommit,
        0,
    ),
    (
        CompleteCommit,
        Asks::Abort(V1, CURRENT),
        Code(InvalidTxnState),
        CompleteCommit,
        0,
    ),
    (
        CompleteCommit,
        Asks::Commit(V2, BEFORE),
        As(CURRENT),
        CompleteCommit,
        0,
    ),
    (
        CompleteCommit,
        Asks::Commit(V2, CURRENT),
        Code(InvalidTxnState),
        CompleteCommit,
        0,
    ),
    (
        CompleteCommit,
        Asks::Abort(V2, BEFORE),
        Code(InvalidTxnState),
        CompleteCommit,
        0,
    ),
    (
        CompleteCommit,
        Asks::Abort(V2, CURRENT),
        As(LATER),
        CompleteAbort,
        2,
    ),
    (
        CompleteCommit,
        Asks::Commit(V2, OLDER),
        Code(ProducerFenced),
        CompleteCommit,
        0,
    ),
    (CompleteAbort, Asks::Anew, As(LATER), Empty, 1),
    (CompleteAbort, Asks::Add(CURRENT), Code(NoError), Ongoing, 1),
    (
        CompleteAbort,
        Asks::Commit(V1, CURRENT),
        Code(InvalidTxnState),
        CompleteAbort,
        0,
    ),
    (
        CompleteAbort,
        Asks::Abort(V1, CURRENT),
        As(CURRENT),
        CompleteAbort,
        0,
    ),
    (
        CompleteAbort,
        Asks::Commit(V2, BEFORE),
        Code(ProducerFenced),
        CompleteAbort,
        0,
    ),
    (
        CompleteAbort,
        Asks::Commit(V2, CURRENT),
        Code(InvalidTxnState),
        CompleteAbort,
        0,
    ),
    (
        CompleteAbort,
        Asks::Abort(V2, BEFORE),
        As(CURRENT),
        CompleteAbort,
        0,
    ),
    (
        CompleteAbort,
        Asks::Abort(V2, CURRENT),
        As(LATER),
        CompleteAbort,
        2,
    ),
];

/// Producer 1 in epoch 5, whose previous epoch 4 belonged to the same client.
fn known(status: Status) -> Transaction {
    let mut known = Transaction::new(producer(1, 5), 60_000, 1_000);
    known.status = status;
    known.started_ms = Some(999);
    known.previous_producer_id = (status != Ongoing).then_some(producer(1, 5).id);
    if status == Ongoing || status.ending().is_some() {
        known.partitions = partitions(&[0]);
    }
    known
}

fn says(bench: &mut Bench, asks: Asks) -> Says {
    match bench.ask(asks.request()) {
        Ok(TransactionReply::Producer(Producer { id, epoch })) => As((id.0, epoch.0)),
        Ok(_) => Code(NoError),
        Err(code) => Code(code),
    }
}

#[test]
fn every_cell() {
    for &(before, asks, answer, after, records) in TABLE {
        let mut bench = Bench::holding(&known(before));
        let cell = format!("{before:?}, {asks:?}");
        assert_eq!(says(&mut bench, asks), answer, "{cell}");
        // A final response must not depend on state that a failover could undo.
        let is_retried = answer == Code(ConcurrentTransactions) && records == 0;
        assert_eq!(bench.barrier == Barrier::Now, is_retried, "{cell}");
        assert_eq!(bench.log.len() - 1, records, "{cell}");
        assert_eq!(bench.status(), after, "{cell}");
    }
}

#[test]
fn an_id_that_is_not_known_begins_with_a_fresh_producer() {
    for current in [None, Some(producer(1, 5))] {
        let mut bench = Bench::new();
        assert_eq!(bench.producer(initialize(current)), Ok(Producer::first(FRESH)));
        assert_eq!((bench.status(), bench.log.len()), (Empty, 1));
    }
    for asks in [
        Asks::Add(CURRENT),
        Asks::Commit(V1, CURRENT),
        Asks::Abort(V1, CURRENT),
        Asks::Commit(V2, CURRENT),
        Asks::Abort(V2, CURRENT),
    ] {
        let mut bench = Bench::new();
        assert_eq!(says(&mut bench, asks), Code(InvalidProducerIdMapping), "{asks:?}");
        let described = bench.ask(TransactionRequest::Describe(id()));
        assert_eq!(described, Err(ErrorCode::TransactionalIdNotFound));
    }
}
