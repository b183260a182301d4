//! A table of the response to every request in every transaction state.

use ErrorCode::{
    ConcurrentTransactions, InvalidProducerIdMapping, InvalidTxnState, None as NoError, ProducerFenced,
};
use TransactionStatus::{CompleteAbort, CompleteCommit, Empty, Ongoing, PrepareAbort, PrepareCommit};
use protocol::ErrorCode;
use protocol::batch::TransactionOutcome::{Abort, Commit};
use protocol::batch::TransactionVersion::{self, V1, V2};

use super::bench::{Bench, FRESH, add, end, id, initialize, partitions, producer};
use crate::runtime::ResponseSendCondition;
use crate::transaction::{
    ProducerIdAndEpoch, TransactionMetadata, TransactionReply, TransactionRequest, TransactionStatus,
};

/// The senders, given that the current producer is id 1 in epoch 5.
const CURRENT: (i64, i16) = (1, 5);
const BEFORE: (i64, i16) = (1, 4);
const OLDER: (i64, i16) = (1, 3);
const LATER: (i64, i16) = (1, 6);
const FOREIGN: (i64, i16) = (9, 5);

/// The response: an error, or the producer id and epoch that the client continues with.
#[derive(Clone, Copy, Debug, PartialEq)]
enum ExpectedResponse {
    Code(ErrorCode),
    As((i64, i16)),
}
use ExpectedResponse::{As, Code};

#[derive(Clone, Copy, Debug)]
enum ClientRequest {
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

impl ClientRequest {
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
const TABLE: &[(
    TransactionStatus,
    ClientRequest,
    ExpectedResponse,
    TransactionStatus,
    usize,
)] = &[
    (Empty, ClientRequest::Anew, As(LATER), Empty, 1),
    (Empty, ClientRequest::Again(CURRENT), As(LATER), Empty, 1),
    (Empty, ClientRequest::Again(BEFORE), As(CURRENT), Empty, 0),
    (Empty, ClientRequest::Again(OLDER), Code(ProducerFenced), Empty, 0),
    (
        Empty,
        ClientRequest::Again(FOREIGN),
        Code(ProducerFenced),
        Empty,
        0,
    ),
    (Empty, ClientRequest::Add(CURRENT), Code(NoError), Ongoing, 1),
    (Empty, ClientRequest::Add(BEFORE), Code(ProducerFenced), Empty, 0),
    (Empty, ClientRequest::Add(LATER), Code(ProducerFenced), Empty, 0),
    (
        Empty,
        ClientRequest::Add(FOREIGN),
        Code(InvalidProducerIdMapping),
        Empty,
        0,
    ),
    (
        Empty,
        ClientRequest::Commit(V1, CURRENT),
        Code(InvalidTxnState),
        Empty,
        0,
    ),
    (
        Empty,
        ClientRequest::Abort(V1, CURRENT),
        Code(InvalidTxnState),
        Empty,
        0,
    ),
    (
        Empty,
        ClientRequest::Commit(V2, CURRENT),
        Code(InvalidTxnState),
        Empty,
        0,
    ),
    (
        Empty,
        ClientRequest::Abort(V2, CURRENT),
        As(LATER),
        CompleteAbort,
        2,
    ),
    (
        Empty,
        ClientRequest::Abort(V2, BEFORE),
        Code(ProducerFenced),
        Empty,
        0,
    ),
    (
        Ongoing,
        ClientRequest::Anew,
        Code(ConcurrentTransactions),
        PrepareAbort,
        1,
    ),
    (
        Ongoing,
        ClientRequest::Again(CURRENT),
        Code(ConcurrentTransactions),
        PrepareAbort,
        1,
    ),
    (
        Ongoing,
        ClientRequest::Again(BEFORE),
        Code(ProducerFenced),
        Ongoing,
        0,
    ),
    (Ongoing, ClientRequest::Add(CURRENT), Code(NoError), Ongoing, 0),
    (
        Ongoing,
        ClientRequest::AddMore(CURRENT),
        Code(NoError),
        Ongoing,
        1,
    ),
    (
        Ongoing,
        ClientRequest::AddMore(BEFORE),
        Code(ProducerFenced),
        Ongoing,
        0,
    ),
    (
        Ongoing,
        ClientRequest::Commit(V1, CURRENT),
        As(CURRENT),
        PrepareCommit,
        1,
    ),
    (
        Ongoing,
        ClientRequest::Abort(V1, CURRENT),
        As(CURRENT),
        PrepareAbort,
        1,
    ),
    (
        Ongoing,
        ClientRequest::Commit(V1, BEFORE),
        Code(ProducerFenced),
        Ongoing,
        0,
    ),
    (
        Ongoing,
        ClientRequest::Commit(V1, FOREIGN),
        Code(InvalidProducerIdMapping),
        Ongoing,
        0,
    ),
    (
        Ongoing,
        ClientRequest::Commit(V2, CURRENT),
        As(LATER),
        PrepareCommit,
        1,
    ),
    (
        Ongoing,
        ClientRequest::Abort(V2, CURRENT),
        As(LATER),
        PrepareAbort,
        1,
    ),
    // A late request does not end the next transaction.
    (
        Ongoing,
        ClientRequest::Commit(V2, BEFORE),
        Code(ProducerFenced),
        Ongoing,
        0,
    ),
    (
        Ongoing,
        ClientRequest::Commit(V2, FOREIGN),
        Code(InvalidProducerIdMapping),
        Ongoing,
        0,
    ),
    (
        PrepareCommit,
        ClientRequest::Anew,
        Code(ConcurrentTransactions),
        PrepareCommit,
        0,
    ),
    (
        PrepareCommit,
        ClientRequest::Again(OLDER),
        Code(ConcurrentTransactions),
        PrepareCommit,
        0,
    ),
    (
        PrepareCommit,
        ClientRequest::Add(LATER),
        Code(ConcurrentTransactions),
        PrepareCommit,
        0,
    ),
    (
        PrepareCommit,
        ClientRequest::Commit(V1, CURRENT),
        Code(ConcurrentTransactions),
        PrepareCommit,
        0,
    ),
    (
        PrepareCommit,
        ClientRequest::Commit(V1, BEFORE),
        Code(ProducerFenced),
        PrepareCommit,
        0,
    ),
    (
        PrepareCommit,
        ClientRequest::Commit(V2, BEFORE),
        Code(ConcurrentTransactions),
        PrepareCommit,
        0,
    ),
    (
        PrepareAbort,
        ClientRequest::Anew,
        Code(ConcurrentTransactions),
        PrepareAbort,
        0,
    ),
    (
        PrepareAbort,
        ClientRequest::Add(FOREIGN),
        Code(ConcurrentTransactions),
        PrepareAbort,
        0,
    ),
    (
        PrepareAbort,
        ClientRequest::Abort(V1, CURRENT),
        Code(ConcurrentTransactions),
        PrepareAbort,
        0,
    ),
    (
        PrepareAbort,
        ClientRequest::Abort(V2, OLDER),
        Code(ConcurrentTransactions),
        PrepareAbort,
        0,
    ),
    (CompleteCommit, ClientRequest::Anew, As(LATER), Empty, 1),
    (CompleteCommit, ClientRequest::Again(CURRENT), As(LATER), Empty, 1),
    (
        CompleteCommit,
        ClientRequest::Again(BEFORE),
        As(CURRENT),
        Empty,
        1,
    ),
    (
        CompleteCommit,
        ClientRequest::Add(CURRENT),
        Code(NoError),
        Ongoing,
        1,
    ),
    (
        CompleteCommit,
        ClientRequest::Commit(V1, CURRENT),
        As(CURRENT),
        CompleteCommit,
        0,
    ),
    (
        CompleteCommit,
        ClientRequest::Abort(V1, CURRENT),
        Code(InvalidTxnState),
        CompleteCommit,
        0,
    ),
    (
        CompleteCommit,
        ClientRequest::Commit(V2, BEFORE),
        As(CURRENT),
        CompleteCommit,
        0,
    ),
    (
        CompleteCommit,
        ClientRequest::Commit(V2, CURRENT),
        Code(InvalidTxnState),
        CompleteCommit,
        0,
    ),
    (
        CompleteCommit,
        ClientRequest::Abort(V2, BEFORE),
        Code(InvalidTxnState),
        CompleteCommit,
        0,
    ),
    (
        CompleteCommit,
        ClientRequest::Abort(V2, CURRENT),
        As(LATER),
        CompleteAbort,
        2,
    ),
    (
        CompleteCommit,
        ClientRequest::Commit(V2, OLDER),
        Code(ProducerFenced),
        CompleteCommit,
        0,
    ),
    (CompleteAbort, ClientRequest::Anew, As(LATER), Empty, 1),
    (
        CompleteAbort,
        ClientRequest::Add(CURRENT),
        Code(NoError),
        Ongoing,
        1,
    ),
    (
        CompleteAbort,
        ClientRequest::Commit(V1, CURRENT),
        Code(InvalidTxnState),
        CompleteAbort,
        0,
    ),
    (
        CompleteAbort,
        ClientRequest::Abort(V1, CURRENT),
        As(CURRENT),
        CompleteAbort,
        0,
    ),
    (
        CompleteAbort,
        ClientRequest::Commit(V2, BEFORE),
        Code(ProducerFenced),
        CompleteAbort,
        0,
    ),
    (
        CompleteAbort,
        ClientRequest::Commit(V2, CURRENT),
        Code(InvalidTxnState),
        CompleteAbort,
        0,
    ),
    (
        CompleteAbort,
        ClientRequest::Abort(V2, BEFORE),
        As(CURRENT),
        CompleteAbort,
        0,
    ),
    (
        CompleteAbort,
        ClientRequest::Abort(V2, CURRENT),
        As(LATER),
        CompleteAbort,
        2,
    ),
];

/// Producer 1 in epoch 5, whose previous epoch 4 belonged to the same client.
fn known(status: TransactionStatus) -> TransactionMetadata {
    let mut known = TransactionMetadata::new(producer(1, 5), 60_000, 1_000);
    known.status = status;
    known.started_ms = Some(999);
    known.previous_producer_id = (status != Ongoing).then_some(producer(1, 5).id);
    if status == Ongoing || status.ending().is_some() {
        known.partitions = partitions(&[0]);
    }
    known
}

fn says(bench: &mut Bench, asks: ClientRequest) -> ExpectedResponse {
    match bench.ask(asks.request()) {
        Ok(TransactionReply::Producer(ProducerIdAndEpoch { id, epoch })) => As((id.0, epoch.0)),
        Ok(_) => Code(NoError),
        Err(code) => Code(code),
    }
}

#[test]
fn every_request_in_every_state() {
    for &(before, asks, response, after, records) in TABLE {
        let mut bench = Bench::holding(&known(before));
        let cell = format!("{before:?}, {asks:?}");
        assert_eq!(says(&mut bench, asks), response, "{cell}");
        // A final response must not depend on state that a failover could undo.
        let is_retried = response == Code(ConcurrentTransactions) && records == 0;
        assert_eq!(bench.barrier == ResponseSendCondition::Now, is_retried, "{cell}");
        assert_eq!(bench.log.len() - 1, records, "{cell}");
        assert_eq!(bench.status(), after, "{cell}");
    }
}

#[test]
fn an_unknown_transactional_id_gets_a_new_producer_id() {
    for current in [None, Some(producer(1, 5))] {
        let mut bench = Bench::new();
        assert_eq!(
            bench.producer(initialize(current)),
            Ok(ProducerIdAndEpoch::first(FRESH))
        );
        assert_eq!((bench.status(), bench.log.len()), (Empty, 1));
    }
    for asks in [
        ClientRequest::Add(CURRENT),
        ClientRequest::Commit(V1, CURRENT),
        ClientRequest::Abort(V1, CURRENT),
        ClientRequest::Commit(V2, CURRENT),
        ClientRequest::Abort(V2, CURRENT),
    ] {
        let mut bench = Bench::new();
        assert_eq!(says(&mut bench, asks), Code(InvalidProducerIdMapping), "{asks:?}");
        let described = bench.ask(TransactionRequest::Describe(id()));
        assert_eq!(described, Err(ErrorCode::TransactionalIdNotFound));
    }
}
