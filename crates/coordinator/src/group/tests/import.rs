//! Tests for groups that a mirror link imports.

use std::sync::Arc;

use protocol::ErrorCode;
use protocol::grpc::v1::{
    GroupPositionScan, GroupPositionState, ImportedGroup, ImportedOffset, PositionLimit, SourceOffset,
    TopicPositionLimits,
};

use super::bench::{Bench, error_of};
use super::consumer::joins;
use crate::group::{GroupConfig, GroupReply, GroupRequest};

/// An import for partition 0 of `t`, which a link has read at `read_ms`. Without a time, it comes from a backup.
pub(super) fn group_at(offset: i64, read_ms: Option<i64>) -> ImportedGroup {
    let offset = ImportedOffset {
        topic: "t".to_owned(),
        offset,
        leader_epoch: -1,
        source: read_ms.map(|read_ms| SourceOffset {
            offset,
            read_ms,
            ..SourceOffset::default()
        }),
        ..ImportedOffset::default()
    };
    ImportedGroup {
        group_id: "g".to_owned(),
        offsets: vec![offset],
        ..ImportedGroup::default()
    }
}

pub(super) fn truncation(end_offset: i64) -> GroupRequest {
    let partitions = [(
        0,
        PositionLimit {
            end_offset,
            demoted: false,
        },
    )]
    .into();
    GroupRequest::ScanPositions(Arc::new(GroupPositionScan {
        topics: [("t".to_owned(), TopicPositionLimits { partitions })].into(),
        validate_only: false,
    }))
}

fn import(bench: &mut Bench, consumer_protocol: bool, offset: i64, read_ms: i64) -> ErrorCode {
    let group = ImportedGroup {
        consumer_protocol,
        ..group_at(offset, Some(read_ms))
    };
    error_of(&bench.ask(0, GroupRequest::Import(group)))
}

fn delete(bench: &mut Bench, read_ms: i64) {
    let mut group = group_at(-1, Some(read_ms));
    group.deleted_offsets = std::mem::take(&mut group.offsets);
    bench.ask(0, GroupRequest::Import(group));
}

#[test]
fn a_copied_offset_follows_the_latest_read_of_the_source() {
    let mut bench = Bench::new();
    assert_eq!(import(&mut bench, false, 50, 10), ErrorCode::None);
    let written = bench.log.len();
    import(&mut bench, false, 50, 20);
    assert_eq!(bench.log.len(), written);
    bench.fail_over();
    import(&mut bench, false, 40, 30);
    assert!(import(&mut bench, false, 50, 25).is_retriable());
    delete(&mut bench, 25);
    assert_eq!(bench.committed("t"), 40);
    delete(&mut bench, 40);
    assert_eq!(bench.committed("t"), -1);
}

#[test]
fn another_offset_stays_until_the_source_changes() {
    let mut bench = Bench::new();
    for offset in [10, 5] {
        bench.ask(0, GroupRequest::Import(group_at(offset, None)));
    }
    for read_ms in [1, 2] {
        import(&mut bench, false, 50, read_ms);
        delete(&mut bench, read_ms);
        bench.fail_over();
        assert_eq!(bench.committed("t"), 10);
    }
    import(&mut bench, false, 51, 3);
    assert_eq!(bench.committed("t"), 51);
}

#[test]
fn members_block_imports_only_for_their_topics_and_never_a_truncation() {
    let mut bench = Bench::new();
    bench.set_topics(&[("t", 1), ("other", 1)]);
    bench.beat(joins("a", &["other"]));
    import(&mut bench, true, 50, 1);
    bench.beat(joins("b", &["t"]));
    let reply = bench.ask(0, GroupRequest::Import(group_at(60, Some(2))));
    assert!(matches!(reply, GroupReply::Import(Ok(kept)) if kept[0].state() == GroupPositionState::InUse));
    let restored = bench.ask(0, GroupRequest::Import(group_at(60, None)));
    assert_eq!(
        (error_of(&restored), bench.committed("t")),
        (ErrorCode::NonEmptyGroup, 50)
    );
    bench.ask(0, truncation(30));
    assert_eq!(bench.committed("t"), 30);
}

#[test]
fn members_that_were_turned_away_do_not_block_imports() {
    let mut bench = Bench::new();
    bench.set_topics(&[("t", 1)]);
    import(&mut bench, true, 50, 1);
    bench.beat(joins("a", &["t"]));
    bench.shard.configure(GroupConfig {
        have_clients_moved: true,
        ..GroupConfig::default()
    });
    import(&mut bench, true, 60, 2);
    assert_eq!(bench.committed("t"), 60);
}

#[test]
fn a_copy_that_a_member_has_used_outlasts_the_sources_offset() {
    let mut bench = Bench::new();
    bench.set_topics(&[("t", 1)]);
    import(&mut bench, true, 50, 1);
    bench.beat(joins("a", &["t"]));
    import(&mut bench, true, 50, 2);
    bench.beat(joins("a", &["t"]).with_member_epoch(-1));
    assert_eq!(bench.state(), "Empty");
    delete(&mut bench, 3);
    assert_eq!(bench.committed("t"), 50);
}

#[test]
fn a_member_from_the_source_is_told_to_rejoin_its_consumer_group() {
    let mut bench = Bench::new();
    bench.set_topics(&[("t", 1)]);
    let running = || joins("m", &["t"]).with_member_epoch(7);
    assert_eq!(
        bench.beat(running()).error_code,
        ErrorCode::GroupIdNotFound.code()
    );
    assert_eq!(import(&mut bench, true, 50, 0), ErrorCode::None);
    bench.fail_over();
    assert_eq!(
        bench.beat(running()).error_code,
        ErrorCode::UnknownMemberId.code()
    );
    let joined = bench.beat(joins("m", &["t"]));
    assert!(joined.error_code == 0 && joined.member_epoch > 0, "{joined:?}");
    assert_eq!(bench.committed("t"), 50);
}
