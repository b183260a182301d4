//! What the journal does when the disk is the limit: direct syncs within a group, large groups and compression.

use super::*;
use crate::journal::WritePolicy;

fn synced(fixture: &Fixture) -> Vec<bool> {
    let logs = fixture.logs.iter();
    logs.map(|log| log.recovery_point() == log.log_end_offset())
        .collect()
}

#[test]
fn the_budget_goes_to_the_largest_logs_and_a_crash_keeps_all_records() {
    for (budget, expected) in [
        (0, [false, false, false, false, false]),
        (8, [false, true, false, true, false]),
        (64, [true, true, false, true, true]),
    ] {
        let fixture = Fixture::new(5);
        // The first request counts as one for a lone log.
        flush_all(&fixture.manager, &fixture.logs);
        fixture.manager.flusher().set_write_policy(false, budget);
        for (log, kib) in fixture.logs.iter().zip([30, 100, 10, 90, 60]) {
            append(log, &"x".repeat(kib << 10));
        }
        flush_all(&fixture.manager, &fixture.logs);
        assert_eq!(synced(&fixture), expected, "{budget}");
        assert_eq!(fixture.write("last"), 0);
        let ids = fixture.ids.clone();
        fixture.manager.flusher().shutdown();
        let (_dir, manager, _) = fixture.crash();
        for id in ids {
            assert_eq!(manager.get(id).expect("is open").log_end_offset(), Offset(3));
        }
    }
}

#[test]
fn a_checkpoint_syncs_the_logs_that_got_no_direct_sync() {
    let fixture = Fixture::new(2);
    fixture.journal().set_policy(WritePolicy {
        compresses: false,
        syncs_per_mib: 8,
    });
    fixture.write("journaled");
    fixture.logs[0].flush().expect("flushes");
    append(&fixture.logs[0], "in no entry");
    fixture.journal().checkpoint(Duration::ZERO).expect("checkpoint");
    assert_eq!(synced(&fixture), [false, true]);
    assert_eq!(fixture.journal().size_and_used_bytes().1, 0);
}

#[test]
fn eight_large_entries_share_one_sync() {
    let fixture = Fixture::new(8);
    let done = operations(|| assert_eq!(fixture.write(&"x".repeat(100_000)), 0));
    assert_eq!(done.iter().filter(|done| *done == "sync journal").count(), 1);
}

#[test]
fn an_old_group_in_the_gap_after_a_compressed_one_is_not_replayed() {
    let fixture = Fixture::new(2);
    // Both files get small groups in their first blocks.
    for _ in 0..2 {
        (0..8).for_each(|_| assert_eq!(fixture.write("old"), 0));
        fixture.journal().checkpoint(Duration::ZERO).expect("checkpoint");
    }
    let segment = fixture.segment(0);
    let synced_len = fs::metadata(&segment).expect("exists").len();
    fixture.journal().set_policy(WritePolicy {
        compresses: true,
        syncs_per_mib: 0,
    });
    assert_eq!(fixture.write(&"x".repeat(50_000)), 0);
    assert_eq!(fixture.write("after the gap"), 0);
    let (path, gap_end) = fixture.find_in_journal("after the gap");
    let gap = &fs::read(path).expect("reads")[2 * BLOCK..gap_end];
    assert!(gap.windows(3).any(|window| window == b"old"));
    set_len(&segment, synced_len);
    let ids = fixture.ids.clone();
    let (_dir, manager, report) = fixture.crash();
    assert!(report.damaged.is_empty() && manager.kept_journal_files().is_empty());
    assert!((100_000..101_000).contains(&report.replayed_bytes));
    for id in ids {
        assert_eq!(manager.get(id).expect("is open").log_end_offset(), Offset(19));
    }
}

#[test]
fn a_crash_keeps_compressed_entries() {
    let fixture = Fixture::new(3);
    flush_all(&fixture.manager, &fixture.logs);
    fixture.manager.flusher().set_write_policy(true, 0);
    let segments = [0, 1, 2].map(|log| fixture.segment(log));
    let synced_len = fs::metadata(&segments[0]).expect("exists").len();
    for log in &fixture.logs {
        append(log, &"text ".repeat(10_000));
    }
    flush_all(&fixture.manager, &fixture.logs);
    let has_plain_copy = |name: &String| {
        let bytes = fs::read(fixture.dir.path().join(name)).expect("reads");
        bytes.windows(20).any(|window| window == b"text text text text ")
    };
    let names = names_in(fixture.dir.path());
    let mut journal_files = names.iter().filter(|name| name.ends_with(JOURNAL));
    assert!(!journal_files.any(has_plain_copy));
    // Checkpoints and the capacity count the bytes that a replay writes.
    assert!(fixture.journal().size_and_used_bytes().1 > 150_000);
    let expected: Vec<_> = fixture
        .logs
        .iter()
        .map(|log| crate::test_support::read(log, 1).bytes)
        .collect();
    let ids = fixture.ids.clone();
    fixture.manager.flusher().shutdown();
    for segment in &segments {
        set_len(segment, synced_len);
    }
    let (_dir, manager, _) = fixture.crash();
    for ((id, segment), expected) in ids.into_iter().zip(segments).zip(expected) {
        assert_eq!(manager.get(id).expect("is open").log_end_offset(), Offset(2));
        assert!(fs::read(segment).expect("reads").ends_with(&expected));
    }
}
