//! Offsets of streams groups, and conversion from and to the classic protocol.

use kafka_protocol::messages::{
    OffsetDeleteRequest, TxnOffsetCommitRequest,
    offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic},
    txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic},
};
use protocol::{ProducerEpoch, ProducerId};
use replication::TransactionVerificationStatus;

use super::super::import::{group_at, truncation};
use super::{super::bench, *};
use crate::{
    group::{AuthorizedTopicsFilter, RequestCorrelationToken, RequestingClientInfo},
    runtime::TransactionalProducerContext,
};

fn commit(bench: &mut Bench, member: &str, epoch: i32, topic: &str, partition: i32) -> ErrorCode {
    let mut body = bench::commit(member, epoch, topic, 7);
    body.topics[0].partitions[0].partition_index = partition;
    error_of(&bench.ask(9, GroupRequest::CommitOffsets(body)))
}

/// Validates a transactional commit. Its records are dropped, as if the log had rejected them.
fn commit_in_transaction(bench: &mut Bench, member: &str, epoch: i32, partition: i32) -> ErrorCode {
    let partition = TxnOffsetCommitRequestPartition::default().with_partition_index(partition);
    let topic = TxnOffsetCommitRequestTopic::default().with_name(text("t").into());
    let body = TxnOffsetCommitRequest::default()
        .with_group_id(text("g").into())
        .with_member_id(text(member))
        .with_generation_id_or_member_epoch(epoch)
        .with_topics(vec![topic.with_partitions(vec![partition])]);
    let writer = TransactionalProducerContext {
        producer_id: ProducerId(1),
        epoch: ProducerEpoch(0),
        permit: TransactionVerificationStatus::Unverified,
    };
    let caller = RequestingClientInfo {
        client_id: text("app"),
        client_host: text("/127.0.0.1"),
        api_version: 5,
        topics: AuthorizedTopicsFilter::All,
    };
    let request = GroupRequest::CommitInTransaction { body, writer };
    error_of(
        &bench
            .shard
            .handle(bench.now, &caller, RequestCorrelationToken(0), request)
            .replies[0]
            .reply,
    )
}

#[test]
fn an_older_epoch_commits_only_for_tasks_held_since_then() {
    let mut bench = ready(config());
    bench.streams(join("a"));
    bench.streams(join("b"));
    bench.streams(beat("a", 2));
    bench.streams(owning("a", 2, &[0]));
    assert_eq!(commit(&mut bench, "a", 2, "t", 1), ErrorCode::StaleMemberEpoch);
    bench.streams(beat("b", -1));
    assert_eq!(active(&bench.streams(beat("a", 3))), Some(tasks(&[0, 1])));
    bench.fail_over();
    for (epoch, partition, is_valid) in [
        (4, 1, true),
        (2, 0, true),
        (3, 1, false),
        (1, 0, false),
        (5, 0, false),
    ] {
        let expected = |error| if is_valid { ErrorCode::None } else { error };
        assert_eq!(
            commit(&mut bench, "a", epoch, "t", partition),
            expected(ErrorCode::StaleMemberEpoch)
        );
        assert_eq!(
            commit_in_transaction(&mut bench, "a", epoch, partition),
            expected(ErrorCode::IllegalGeneration)
        );
    }
    assert_eq!(commit(&mut bench, "a", 3, "log", 0), ErrorCode::StaleMemberEpoch);
    assert_eq!(commit(&mut bench, "", -1, "t", 0), ErrorCode::UnknownMemberId);
    assert_eq!(
        commit_in_transaction(&mut bench, "b", 3, 1),
        ErrorCode::UnknownMemberId
    );
}

#[test]
fn offsets_of_input_topics_stay_while_the_group_has_members() {
    let mut bench = ready(GroupConfig {
        offsets_retention_ms: 1_000,
        offsets_retention_check_interval_ms: 2_000,
        ..config()
    });
    let delete = |bench: &mut Bench, topic: &str| {
        let topic = OffsetDeleteRequestTopic::default()
            .with_name(text(topic).into())
            .with_partitions(vec![OffsetDeleteRequestPartition::default()]);
        let body = OffsetDeleteRequest::default().with_group_id(text("g").into());
        error_of(&bench.ask(0, GroupRequest::DeleteOffsets(body.with_topics(vec![topic]))))
    };
    bench.streams(join("a"));
    for topic in ["t", "deleted", "expired"] {
        assert_eq!(commit(&mut bench, "a", 2, topic, 0), ErrorCode::None);
    }
    assert_eq!(delete(&mut bench, "t"), ErrorCode::GroupSubscribedToTopic);
    assert_eq!(
        (delete(&mut bench, "deleted"), bench.committed("deleted")),
        (ErrorCode::None, -1)
    );
    bench.pass(2_000);
    assert_eq!((bench.committed("t"), bench.committed("expired")), (7, -1));
    let lag = bench.shard.lag_view();
    assert_eq!(
        lag.groups[0].uncommitted,
        [("t".into(), protocol::PartitionIndex(1))]
    );
    bench.streams(beat("a", -1));
    bench.pass(2_000);
    bench.fail_over();
    assert_eq!(bench.state(), "Dead");
}

#[test]
fn an_idle_offset_outlasts_a_restart() {
    let mut bench = ready(GroupConfig {
        offsets_retention_ms: 10_000,
        offsets_retention_check_interval_ms: 1_000,
        ..config()
    });
    bench.streams(join("a"));
    assert_eq!(commit(&mut bench, "a", 2, "t", 0), ErrorCode::None);
    bench.pass(20_000);
    bench.streams(beat("a", -1));
    bench.fail_over();
    bench.pass(9_000);
    assert_eq!(bench.committed("t"), 7);
    bench.pass(2_000);
    assert_eq!(bench.committed("t"), -1);
}

#[test]
fn only_empty_groups_change_their_protocol_and_they_keep_their_offsets() {
    let mut bench = ready(config());
    for _ in 0..2 {
        let classic = bench.stable(1).remove(0);
        assert_eq!(commit(&mut bench, &classic, 1, "t", 0), ErrorCode::None);
        bench.fail_over();
        assert_eq!(bench.streams_error(join("a")), ErrorCode::GroupIdNotFound);
        bench.ask(5, GroupRequest::Leave(bench::leave(&classic, None)));
        assert_eq!(bench.streams_error(beat("a", 2)), ErrorCode::UnknownMemberId);
        assert_eq!(
            bench.streams_error(join_with("a", vec![stateful(); 2])),
            ErrorCode::StreamsInvalidTopology
        );

        assert_eq!(active(&bench.streams(join("a"))), Some(tasks(&[0, 1])));
        bench.fail_over();
        assert_eq!(
            (bench.described_streams().members.len(), bench.committed("t")),
            (1, 7)
        );
        let refused = bench.send_join(3, bench::join("", &["range"]));
        assert_eq!(bench.error(refused), Some(ErrorCode::InconsistentGroupProtocol));
        bench.streams(beat("a", -1));
    }
    bench.stable(1);
    bench.fail_over();
    assert_eq!(bench.committed("t"), 7);
    assert_eq!(
        bench.described_streams().error_code,
        ErrorCode::GroupIdNotFound.code()
    );
}

#[test]
fn a_member_blocks_a_links_import_but_not_a_truncation() {
    let mut bench = ready(config());
    let import = |bench: &mut Bench, offset, read_ms| {
        bench.ask(0, GroupRequest::Import(group_at(offset, Some(read_ms))));
        bench.committed("t")
    };
    assert_eq!(import(&mut bench, 50, 1), 50);
    bench.streams(join("a"));
    assert_eq!(import(&mut bench, 60, 2), 50);
    bench.streams(beat("a", -1));
    assert_eq!(import(&mut bench, 70, 3), 70);
    bench.streams(join("b"));
    bench.ask(0, truncation(30));
    assert_eq!(bench.committed("t"), 30);
}
