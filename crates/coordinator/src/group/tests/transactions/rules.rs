//! Tests for validating transactional commits, and for fetching and retaining pending offsets.

use kafka_protocol::messages::TxnOffsetCommitRequest;
use protocol::{ErrorCode, ProducerId, batch::TransactionOutcome};

use super::fixture::{TransactionalFixture, commit_in_transaction};
use crate::group::{
    GroupConfig, GroupReply, GroupRequest,
    tests::{
        bench::{commit, error_of, fetch_of, heartbeat, join, sync, text},
        consumer::joins,
    },
};

const PRODUCER: ProducerId = ProducerId(7);

fn fixture() -> TransactionalFixture {
    TransactionalFixture::with(GroupConfig::default())
}

/// The group's only member, a static one, which has joined its first generation.
fn member(fixture: &mut TransactionalFixture) -> String {
    let request = GroupRequest::Join {
        body: join("", &["range"]).with_group_instance_id(Some(text("i"))),
        fresh_member_id: uuid::Uuid::from_u128(1),
    };
    let token = fixture.send(5, request);
    fixture.pass(3_000);
    match fixture.response(token) {
        Some(GroupReply::Join(joined)) if joined.error_code == 0 => joined.member_id.to_string(),
        other => panic!("{other:?}"),
    }
}

fn body(member: &str, generation: i32, instance_id: Option<&str>) -> TxnOffsetCommitRequest {
    commit_in_transaction("g", "t", 5)
        .with_member_id(text(member))
        .with_generation_id_or_member_epoch(generation)
        .with_group_instance_id(instance_id.map(text))
}

/// KIP-447. A request without member information may always commit.
#[test]
fn a_classic_group_validates_the_committing_member() {
    let mut fixture = fixture();
    let commits = |fixture: &mut TransactionalFixture, body| fixture.commit_as(PRODUCER, body);
    assert_eq!(commits(&mut fixture, body("", -1, None)), ErrorCode::None);
    assert_eq!(
        commits(&mut fixture, body("m", 1, None)),
        ErrorCode::UnknownMemberId
    );
    let id = member(&mut fixture);
    let id = id.as_str();
    let cases = [
        (body("", -1, None), ErrorCode::None),
        (body(id, 1, None), ErrorCode::None),
        (body(id, 1, Some("i")), ErrorCode::None),
        (body(id, 0, None), ErrorCode::IllegalGeneration),
        (body(id, -1, None), ErrorCode::IllegalGeneration),
        (body("m", 1, None), ErrorCode::UnknownMemberId),
        (body("m", 1, Some("i")), ErrorCode::FencedInstanceId),
        (body(id, 1, Some("j")), ErrorCode::UnknownMemberId),
    ];
    // Once in CompletingRebalance and once in Stable.
    for _ in 0..2 {
        for (body, code) in &cases {
            assert_eq!(commits(&mut fixture, body.clone()), *code, "{body:?}");
        }
        fixture.ask(5, GroupRequest::Sync(sync(id, 1, &[(id, "0")])));
        assert_eq!(
            error_of(&fixture.ask(4, GroupRequest::Heartbeat(heartbeat(id, 1)))),
            ErrorCode::None
        );
    }
}

#[test]
fn a_missing_group_rejects_a_commit_with_a_generation() {
    let mut fixture = fixture();
    assert_eq!(
        fixture.commit_as(PRODUCER, body("m", 1, None)),
        ErrorCode::IllegalGeneration
    );
    assert_eq!(fixture.commit_as(PRODUCER, body("m", -1, None)), ErrorCode::None);
    let nameless = commit_in_transaction("", "t", 5);
    assert_eq!(fixture.commit_as(PRODUCER, nameless), ErrorCode::InvalidGroupId);
}

/// KIP-848.
#[test]
fn a_consumer_group_validates_the_member_epoch() {
    let mut fixture = fixture();
    let joins = GroupRequest::ConsumerHeartbeat {
        body: joins("m", &["t"]),
        fresh_member_id: uuid::Uuid::from_u128(1),
    };
    let GroupReply::ConsumerHeartbeat(joined) = fixture.ask(1, joins) else {
        panic!("another reply");
    };
    assert_eq!(joined.error_code, 0, "{joined:?}");
    let epoch = joined.member_epoch;
    for (body, code) in [
        (body("", -1, None), ErrorCode::None),
        (body("m", epoch, None), ErrorCode::None),
        (body("m", epoch - 1, None), ErrorCode::IllegalGeneration),
        (body("m", epoch + 1, None), ErrorCode::IllegalGeneration),
        (body("n", epoch, None), ErrorCode::UnknownMemberId),
    ] {
        assert_eq!(fixture.commit_as(PRODUCER, body.clone()), code, "{body:?}");
    }
}

#[test]
fn partitions_are_validated_separately_and_offsets_wait_for_the_marker() {
    let mut fixture = TransactionalFixture::with(GroupConfig {
        offset_metadata_max_bytes: 3,
        ..GroupConfig::default()
    });
    let mut body = body("", -1, None);
    let mut other = body.topics[0].partitions[0].clone();
    other.partition_index = 1;
    other.committed_metadata = Some(text("long"));
    body.topics[0].partitions.insert(0, other);
    assert_eq!(
        fixture.commit_as(PRODUCER, body),
        ErrorCode::OffsetMetadataTooLarge
    );
    assert_eq!(fixture.log.len(), 1);
    let all = |fixture: &mut TransactionalFixture, stable| match fixture.ask(8, fetch_of("g", None, stable)) {
        GroupReply::FetchOffsets(reply) => reply.topics,
        other => panic!("{other:?}"),
    };
    assert_eq!(all(&mut fixture, true), []);
    fixture.ask(8, GroupRequest::CommitOffsets(commit("", -1, "t", 3)));
    let code_and_offset = |fixture: &mut TransactionalFixture, stable| {
        let partition = &all(fixture, stable)[0].partitions[0];
        (partition.error_code, partition.committed_offset)
    };
    let unstable = ErrorCode::UnstableOffsetCommit.code();
    assert_eq!(code_and_offset(&mut fixture, true), (unstable, -1));
    assert_eq!(code_and_offset(&mut fixture, false), (0, 3));
    fixture.mark(PRODUCER, TransactionOutcome::Commit);
    // The non-transactional record is the later one.
    assert_eq!(code_and_offset(&mut fixture, true), (0, 3));
}

#[test]
fn a_commit_too_large_for_a_batch_is_rejected() {
    let mut fixture = TransactionalFixture::with(GroupConfig {
        max_records_bytes: 60,
        ..GroupConfig::default()
    });
    assert_eq!(
        fixture.commit_as(PRODUCER, body("", -1, None)),
        ErrorCode::InvalidCommitOffsetSize
    );
    assert!(fixture.log.is_empty());
}
