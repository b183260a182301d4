//! Tests for epoch exhaustion and for retried requests.

use protocol::ErrorCode;
use protocol::batch::TransactionOutcome::{Abort, Commit};
use protocol::batch::TransactionVersion::V2;

use super::bench::{Bench, FRESH, add, end, initialize, partitions, producer};
use crate::transaction::{ProducerIdAndEpoch, TransactionMetadata, TransactionRequest, TransactionStatus};

/// Creates a fixture with producer 1 in this epoch and no transaction.
fn in_epoch(epoch: i16) -> Bench {
    Bench::holding(&TransactionMetadata::new(producer(1, epoch), 60_000, 1_000))
}

#[test]
fn a_commit_in_the_last_epoch_returns_a_new_producer_id() {
    let mut bench = in_epoch(32_766);
    let last = producer(1, 32_766);
    bench.ask(add(last, &[0])).expect("joins");
    assert_eq!(
        bench.producer(end(last, Commit, V2)),
        Ok(ProducerIdAndEpoch::first(FRESH))
    );
    // The marker fences the last epoch.
    assert_eq!(bench.commands[0].producer, producer(1, 32_767));
    assert_eq!(bench.describe().producer, producer(1, 32_767));
    for life in 0..2 {
        bench.settle();
        assert_eq!(
            bench.describe().producer,
            ProducerIdAndEpoch::first(FRESH),
            "life {life}"
        );
        assert_eq!(bench.status(), TransactionStatus::CompleteCommit);
        // The response was lost.
        assert_eq!(
            bench.producer(end(last, Commit, V2)),
            Ok(ProducerIdAndEpoch::first(FRESH))
        );
        assert_eq!(
            bench.producer(initialize(Some(last))),
            Ok(ProducerIdAndEpoch::first(FRESH))
        );
        let anew = TransactionMetadata {
            status: TransactionStatus::CompleteCommit,
            ..bench.shard.transactions[&super::bench::id()].clone()
        };
        bench = Bench::holding(&anew);
    }
}

#[test]
fn the_next_producer_id_survives_a_failover() {
    let mut bench = in_epoch(32_766);
    let last = producer(1, 32_766);
    bench.ask(add(last, &[0])).expect("joins");
    bench.ask(end(last, Commit, V2)).expect("ends");
    bench.fail_over();
    bench.settle();
    assert_eq!(bench.describe().producer, ProducerIdAndEpoch::first(FRESH));
}

#[test]
fn the_client_retries_if_no_producer_id_is_available() {
    let mut bench = in_epoch(32_766);
    let last = producer(1, 32_766);
    bench.ask(add(last, &[0])).expect("joins");
    let TransactionRequest::End(mut request) = end(last, Commit, V2) else {
        unreachable!("it is one");
    };
    request.fresh_producer_id = None;
    let log = bench.log.len();
    let refused = bench.ask(TransactionRequest::End(request));
    assert_eq!(refused, Err(ErrorCode::CoordinatorNotAvailable));
    assert_eq!(
        (bench.status(), bench.log.len()),
        (TransactionStatus::Ongoing, log)
    );
}

#[test]
fn an_abort_in_the_last_epoch_switches_to_a_new_producer_id() {
    let last = producer(1, 32_766);
    let asks = [end(last, Abort, V2), initialize(Some(last)), initialize(None)];
    for ask in asks {
        let mut bench = in_epoch(32_766);
        bench.ask(add(last, &[0])).expect("joins");
        bench.pass(70_001);
        bench.settle();
        // No client ever receives this epoch.
        assert_eq!(bench.describe().producer, producer(1, 32_767));
        let fenced = Err(ErrorCode::ProducerFenced);
        assert_eq!(bench.ask(add(producer(1, 32_767), &[0])), fenced);
        assert_eq!(bench.ask(end(producer(1, 32_767), Abort, V2)), fenced);
        assert_eq!(bench.ask(end(last, Commit, V2)), fenced);
        for _ in 0..2 {
            bench.fail_over();
            if matches!(&ask, TransactionRequest::Initialize(request) if request.current.is_none()) {
                assert_eq!(bench.producer(ask.clone()).map(|given| given.id), Ok(FRESH));
            } else {
                assert_eq!(
                    bench.producer(ask.clone()),
                    Ok(ProducerIdAndEpoch::first(FRESH)),
                    "{ask:?}"
                );
            }
        }
    }
}

#[test]
fn a_retry_gets_the_same_response_from_the_next_coordinator() {
    let mut bench = in_epoch(5);
    let mine = producer(1, 5);
    assert_eq!(bench.producer(initialize(Some(mine))), Ok(producer(1, 6)));
    bench.fail_over();
    assert_eq!(bench.producer(initialize(Some(mine))), Ok(producer(1, 6)));
    // Another instance has initialized, so the old one is fenced, both before and after a failover.
    assert_eq!(bench.producer(initialize(None)), Ok(producer(1, 7)));
    let fenced = Err(ErrorCode::ProducerFenced);
    assert_eq!(bench.producer(initialize(Some(producer(1, 6)))), fenced);
    bench.fail_over();
    assert_eq!(bench.producer(initialize(Some(producer(1, 6)))), fenced);
}

#[test]
fn fencing_an_open_transaction_bumps_the_epoch_twice() {
    let mut bench = in_epoch(5);
    bench.ask(add(producer(1, 5), &[0])).expect("joins");
    let wait = Err(ErrorCode::ConcurrentTransactions);
    assert_eq!(bench.producer(initialize(None)), wait);
    assert_eq!(bench.producer(initialize(None)), wait);
    assert_eq!(bench.commands.len(), 1);
    assert_eq!(bench.commands[0].producer, producer(1, 6));
    bench.settle();
    // The old instance is fenced immediately, not only after the next response.
    assert_eq!(
        bench.producer(end(producer(1, 5), Abort, V2)),
        Err(ErrorCode::ProducerFenced)
    );
    assert_eq!(bench.producer(initialize(None)), Ok(producer(1, 7)));
}

#[test]
fn a_logged_maximum_epoch_is_recovered_from() {
    let mut known = TransactionMetadata::new(producer(1, i16::MAX), 60_000, 1_000);
    known.status = TransactionStatus::Ongoing;
    known.partitions = partitions(&[0]);
    let mut bench = Bench::holding(&known);
    bench.pass(70_001);
    assert_eq!(bench.status(), TransactionStatus::PrepareAbort);
    bench.settle();
    assert_eq!(
        bench.producer(initialize(None)),
        Ok(ProducerIdAndEpoch::first(FRESH))
    );
}
