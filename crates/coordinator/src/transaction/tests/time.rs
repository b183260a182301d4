//! Tests for transaction timeouts and the expiry of transactional ids.

use protocol::ErrorCode;
use protocol::batch::TransactionOutcome::{Abort, Commit};
use protocol::batch::TransactionVersion::{V1, V2};

use super::bench::{Bench, FRESH, TIMEOUT_MS, add, end, initialize, producer};
use crate::transaction::{
    ProducerIdAndEpoch, TransactionConfig, TransactionFeatureLevel, TransactionRequest, TransactionStatus,
};

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

fn open(level: TransactionFeatureLevel) -> (Bench, ProducerIdAndEpoch) {
    let mut bench = Bench::with(TransactionConfig {
        level,
        ..TransactionConfig::default()
    });
    let mine = bench.producer(initialize(None)).expect("begins");
    bench.ask(add(mine, &[0, 1])).expect("joins");
    (bench, mine)
}

#[test]
fn timed_out_transactions_abort_with_the_finalized_protocol() {
    for level in [
        TransactionFeatureLevel::Tagged,
        TransactionFeatureLevel::EpochPerTransaction,
    ] {
        let (mut bench, mine) = open(level);
        bench.pass(TIMEOUT_MS as u64);
        assert_eq!(bench.status(), TransactionStatus::Ongoing);
        assert_eq!(bench.shard.counts().oldest_open_ms, bench.describe().started_ms);
        bench.pass(10_000);
        assert_eq!(bench.status(), TransactionStatus::PrepareAbort);
        let command = &bench.commands[0];
        assert_eq!((command.producer, command.marker.end), (producer(77, 1), Abort));
        assert_eq!(command.version, level.version());
        bench.settle();
        assert_eq!(
            (bench.status(), bench.shard.counts().oldest_open_ms),
            (TransactionStatus::CompleteAbort, None)
        );
        // The transaction was aborted. A client that aborts it too can continue.
        assert_eq!(
            bench.producer(end(mine, Commit, V2)),
            Err(ErrorCode::ProducerFenced)
        );
        assert_eq!(
            bench.producer(end(mine, Commit, V1)),
            Err(ErrorCode::ProducerFenced)
        );
        assert_eq!(bench.producer(end(mine, Abort, V2)), Ok(producer(77, 1)));
        assert_eq!(bench.producer(initialize(Some(mine))), Ok(producer(77, 1)));
    }
}

#[test]
fn the_timeout_counts_from_the_start_across_failovers() {
    let (mut bench, _) = open(TransactionFeatureLevel::Plain);
    bench.pass(50_000);
    bench.fail_over();
    bench.pass(9_999);
    assert_eq!(bench.status(), TransactionStatus::Ongoing);
    bench.pass(10_001);
    assert_eq!(bench.status(), TransactionStatus::PrepareAbort);
}

#[test]
fn the_timeout_restarts_if_cluster_time_is_unknown() {
    let (mut bench, _) = open(TransactionFeatureLevel::Plain);
    bench.pass(50_000);
    bench.now.deletion_ms = None;
    bench.now.wall_ms += DAY_MS as i64;
    bench.fail_over();
    bench.pass(TIMEOUT_MS as u64);
    assert_eq!(bench.status(), TransactionStatus::Ongoing);
    bench.pass(10_000);
    assert_eq!(bench.status(), TransactionStatus::PrepareAbort);
}

#[test]
fn unused_ids_expire_but_open_transactions_do_not() {
    let (mut bench, mine) = open(TransactionFeatureLevel::Plain);
    bench.now.deletion_ms = None;
    bench.ask(end(mine, Commit, V1)).expect("ends");
    bench.pass(8 * DAY_MS);
    assert_eq!(
        bench.status(),
        TransactionStatus::PrepareCommit,
        "not while markers are missing"
    );
    bench.settle();
    bench.pass(8 * DAY_MS);
    assert_eq!(
        bench.status(),
        TransactionStatus::CompleteCommit,
        "not without a date"
    );
    bench.now.deletion_ms = Some(bench.now.wall_ms);
    bench.pass(3_600_000);
    let gone = Err(ErrorCode::TransactionalIdNotFound);
    assert_eq!(bench.ask(TransactionRequest::Describe(super::bench::id())), gone);
    assert_eq!(bench.log.last().map(|record| record.value.is_some()), Some(false));
    bench.fail_over();
    assert_eq!(bench.shard.transactions.len(), 0);
    assert_eq!(
        bench.producer(initialize(Some(mine))),
        Ok(ProducerIdAndEpoch::first(FRESH))
    );
}

#[test]
fn an_operators_abort_spares_a_later_transaction() {
    let abort = |started_ms| TransactionRequest::Abort {
        transactional_id: super::bench::id(),
        started_ms,
    };
    let (mut bench, mine) = open(TransactionFeatureLevel::EpochPerTransaction);
    let first = bench.describe().started_ms;
    let next = bench.producer(end(mine, Commit, V2)).expect("commits");
    bench.settle();
    assert_eq!(bench.ask(abort(first)), Err(ErrorCode::InvalidTxnState));

    bench.pass(1_000);
    bench.ask(add(next, &[0])).expect("joins");
    assert_eq!(bench.ask(abort(first)), Err(ErrorCode::InvalidTxnState));
    assert_eq!(bench.status(), TransactionStatus::Ongoing);

    let second = bench.describe().started_ms;
    bench.ask(abort(second)).expect("aborts");
    assert_eq!(bench.status(), TransactionStatus::PrepareAbort);
}
