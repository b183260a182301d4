//! Tests for the offsets of deleted topics that can be restored. Every topic is named `t`.

use std::{collections::BTreeSet, sync::Arc};

use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::{ErrorCode, ProducerId, TopicId, TopicName, batch::TransactionOutcome};

use super::fixture::{Markers, TransactionalFixture, commit_in_transaction};
use crate::group::{GroupConfig, GroupReply, GroupRequest, TopicView, TopicsView, tests::bench::text};

const PRODUCER: ProducerId = ProducerId(7);

fn show(fixture: &mut TransactionalFixture, existing: Option<u128>, restorable: &[u128]) {
    let id = |id| TopicId(uuid::Uuid::from_u128(id));
    let name = TopicName::new("t").expect("valid");
    let existing = existing.map(|topic| TopicView::new(id(topic), name.clone(), vec![BTreeSet::new()]));
    let mut view = TopicsView::from_iter(existing);
    view.restorable = restorable
        .iter()
        .map(|&topic| (id(topic), name.clone()))
        .collect();
    fixture.shard.topics_changed(Arc::new(view));
}

fn fetch(fixture: &mut TransactionalFixture) -> Result<Option<i64>, i16> {
    let group = OffsetFetchRequestGroup::default()
        .with_group_id(text("g").into())
        .with_topics(None);
    match fixture.ask(
        8,
        GroupRequest::FetchOffsets {
            group,
            require_stable: false,
        },
    ) {
        GroupReply::FetchOffsets(reply) if reply.error_code != 0 => Err(reply.error_code),
        GroupReply::FetchOffsets(reply) => Ok(reply
            .topics
            .first()
            .map(|topic| topic.partitions[0].committed_offset)),
        other => panic!("{other:?}"),
    }
}

fn offset_with(
    fixture: &mut TransactionalFixture,
    existing: Option<u128>,
    restorable: &[u128],
) -> Option<i64> {
    show(fixture, existing, restorable);
    fixture.pass(0);
    fetch(fixture).expect("nothing is unwritten")
}

fn commit(fixture: &mut TransactionalFixture, offset: i64) {
    fixture.commit_as(PRODUCER, commit_in_transaction("g", "t", offset));
    fixture.mark(PRODUCER, TransactionOutcome::Commit);
}

fn at_offset_5() -> TransactionalFixture {
    let mut fixture = TransactionalFixture::with(GroupConfig::default());
    show(&mut fixture, Some(1), &[]);
    commit(&mut fixture, 5);
    fixture
}

#[test]
fn topics_with_one_name_keep_their_own_offsets() {
    let fixture = &mut at_offset_5();
    assert_eq!(offset_with(fixture, Some(2), &[1]), None);
    commit(fixture, 9);
    assert_eq!(offset_with(fixture, Some(1), &[2]), Some(5));
    assert_eq!(offset_with(fixture, Some(2), &[]), Some(9));
    fixture.topic_deleted("t");
    assert_eq!(fetch(fixture), Ok(Some(9)), "the notice concerns topic 1");
    assert_eq!(offset_with(fixture, None, &[2]), None);
    assert_eq!(offset_with(fixture, None, &[]), None);
    assert!(fixture.compacted(fixture.end()).is_empty());
}

#[test]
fn a_new_coordinator_completes_a_deletion_and_a_restoration() {
    let fixture = &mut at_offset_5();
    fixture.fail_over(Markers::Read);
    assert_eq!(offset_with(fixture, None, &[1]), None);
    fixture.log = fixture.compacted(fixture.end());
    fixture.fail_over(Markers::Read);
    show(fixture, Some(1), &[]);
    assert_eq!(fetch(fixture), Err(ErrorCode::CoordinatorLoadInProgress.code()));
    assert_eq!(offset_with(fixture, Some(1), &[]), Some(5));
}

#[test]
fn a_transaction_that_ends_after_the_deletion_decides_the_restored_offset() {
    for (end, expected) in [(TransactionOutcome::Commit, 9), (TransactionOutcome::Abort, 5)] {
        let fixture = &mut at_offset_5();
        fixture.commit_as(PRODUCER, commit_in_transaction("g", "t", 9));
        assert_eq!(offset_with(fixture, None, &[1]), None);
        fixture.fail_over(Markers::Read);
        fixture.mark(PRODUCER, end);
        fixture.mark(PRODUCER, TransactionOutcome::Commit);
        fixture.fail_over(Markers::Read);
        assert_eq!(offset_with(fixture, None, &[1]), None);
        assert_eq!(offset_with(fixture, Some(1), &[]), Some(expected));
    }
}

#[test]
fn a_new_topic_inherits_no_offsets_after_a_deletion_that_no_coordinator_saw() {
    for restorable in [&[][..], &[1]] {
        let fixture = &mut at_offset_5();
        fixture.fail_over(Markers::Read);
        show(fixture, Some(2), restorable);
        assert_ne!(fetch(fixture), Ok(Some(5)));
        assert_eq!(offset_with(fixture, Some(2), restorable), None);
        if !restorable.is_empty() {
            assert_eq!(offset_with(fixture, Some(1), &[2]), Some(5));
        }
    }
}
