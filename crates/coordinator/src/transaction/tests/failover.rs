//! Tests for what a new coordinator resumes, and which marker reports it accepts.

use protocol::CoordinatorEpoch;
use protocol::batch::TransactionOutcome::Commit;
use protocol::batch::TransactionVersion::{V1, V2};

use super::bench::{Bench, add, end, initialize, partitions};
use crate::transaction::{
    TransactionReply, TransactionRequest, TransactionStatus, VerifyPartitions, WriteTxnMarkersResult,
};

#[test]
fn the_next_coordinator_resends_all_markers() {
    let mut bench = Bench::new();
    let mine = bench.producer(initialize(None)).expect("begins");
    bench.ask(add(mine, &[0, 1])).expect("joins");
    bench.ask(end(mine, Commit, V2)).expect("ends");
    let first = bench.commands[0].clone();
    assert_eq!(first.partitions, partitions(&[0, 1]));
    bench.report(&first, WriteTxnMarkersResult::Finished(partitions(&[0])));
    assert_eq!(
        bench.describe().partitions,
        partitions(&[1]),
        "who has its marker is not shown"
    );
    bench.fail_over();
    let again = bench.commands[0].clone();
    assert_eq!(again.partitions, partitions(&[0, 1]));
    assert_eq!(again.marker.coordinator_epoch, CoordinatorEpoch(1));
    // A report for the previous coordinator's command says nothing about the markers now in flight.
    bench.report(&first, WriteTxnMarkersResult::Finished(partitions(&[0, 1])));
    assert_eq!(bench.status(), TransactionStatus::PrepareCommit);
    bench.report(&again, WriteTxnMarkersResult::Finished(partitions(&[0, 1])));
    assert_eq!(bench.status(), TransactionStatus::CompleteCommit);
}

#[test]
fn a_late_report_does_not_complete_the_next_transaction() {
    let mut bench = Bench::new();
    let mine = bench.producer(initialize(None)).expect("begins");
    let mut commands = Vec::new();
    for _ in 0..2 {
        bench.ask(add(mine, &[0])).expect("joins");
        bench.ask(end(mine, Commit, V1)).expect("ends");
        commands.push(bench.commands[0].clone());
        if commands.len() == 1 {
            bench.settle();
        }
    }
    assert_eq!(commands[0].producer, commands[1].producer);
    bench.report(&commands[0], WriteTxnMarkersResult::Finished(partitions(&[0])));
    assert_eq!(bench.status(), TransactionStatus::PrepareCommit);
    bench.settle();
    assert_eq!(bench.status(), TransactionStatus::CompleteCommit);
}

#[test]
fn rejected_markers_are_retried_after_a_delay() {
    let mut bench = Bench::new();
    let mine = bench.producer(initialize(None)).expect("begins");
    bench.ask(add(mine, &[0, 1])).expect("joins");
    bench.ask(end(mine, Commit, V2)).expect("ends");
    let command = bench.commands.remove(0);
    bench.report(&command, WriteTxnMarkersResult::Finished(partitions(&[1])));
    bench.report(&command, WriteTxnMarkersResult::Fenced);
    bench.pass(9_999);
    assert_eq!(bench.commands, []);
    bench.pass(1);
    assert_eq!(bench.commands[0].partitions, partitions(&[0]));
    bench.settle();
    assert_eq!(bench.status(), TransactionStatus::CompleteCommit);
}

#[test]
fn verification_reports_partitions_missing_from_the_transaction() {
    let mut bench = Bench::new();
    let mine = bench.producer(initialize(None)).expect("begins");
    let verify = TransactionRequest::Verify(VerifyPartitions {
        transactional_id: super::bench::id(),
        producer: mine,
        partitions: partitions(&[0, 1]),
    });
    let missing = |indexes: &[i32]| Ok(TransactionReply::Missing(partitions(indexes)));
    assert_eq!(bench.ask(verify.clone()), missing(&[0, 1]));
    bench.ask(add(mine, &[0])).expect("joins");
    assert_eq!(bench.ask(verify.clone()), missing(&[1]));
    bench.fail_over();
    assert_eq!(bench.ask(verify), missing(&[1]));
}
