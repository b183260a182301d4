//! Tests for groups that a mirror link imports.

use protocol::{ErrorCode, Offset, PartitionIndex};

use super::bench::{Bench, error_of};
use super::consumer::joins;
use crate::group::{GroupRequest, ImportGroup, ImportOffset};

fn import(bench: &mut Bench, consumer_protocol: bool, offset: i64, rewind_before_ms: i64) -> ErrorCode {
    let offset = ImportOffset {
        topic: "t".into(),
        partition: PartitionIndex(0),
        offset: Offset(offset),
        leader_epoch: None,
        metadata: String::new(),
        rewind_before_ms,
    };
    let group = ImportGroup {
        group_id: "g".to_owned(),
        consumer_protocol,
        share_group: false,
        offsets: vec![offset],
    };
    error_of(&bench.ask(0, GroupRequest::Import(group)))
}

#[test]
fn an_import_moves_an_offset_back_only_if_it_is_outdated() {
    let mut bench = Bench::new();
    assert_eq!(import(&mut bench, false, 50, 0), ErrorCode::None);
    let written = bench.log.len();
    for offset in [50, 40] {
        import(&mut bench, false, offset, 0);
    }
    assert_eq!((bench.committed("t"), bench.log.len()), (50, written));
    bench.pass(10);
    let truncated_ms = bench.now.wall_ms;
    import(&mut bench, false, 40, truncated_ms);
    assert_eq!(bench.committed("t"), 40);
    import(&mut bench, false, 30, truncated_ms);
    assert_eq!(bench.committed("t"), 40, "a delayed import");
}

#[test]
fn a_group_with_members_keeps_its_offsets() {
    let mut bench = Bench::new();
    bench.stable(1);
    assert_eq!(import(&mut bench, true, 50, 0), ErrorCode::NonEmptyGroup);
    assert_eq!((bench.committed("t"), bench.state()), (-1, "Stable"));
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
