//! What the journal does when the disk is the limit: direct syncs within a group, and large groups.

use super::*;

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
        fixture.manager.flusher().set_direct_sync_budget(budget);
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
    fixture
        .journal()
        .has_direct_syncs
        .store(true, std::sync::atomic::Ordering::Relaxed);
    fixture.write("journaled");
    fixture.logs[0].flush().expect("flushes");
    append(&fixture.logs[0], "in no entry");
    fixture.journal().checkpoint(Duration::ZERO).expect("checkpoint");
    assert_eq!(synced(&fixture), [false, true]);
    assert_eq!(fixture.journal().size_and_used_bytes().1, 0);
}

#[test]
fn a_group_exceeds_512_kib_only_at_the_level_that_can_read_it() {
    let level = protocol::features::JOURNAL_VOLUME;
    for (level, groups) in [(level - 1, 2), (level, 1)] {
        let fixture = Fixture::new(8);
        fixture.manager.set_journal_level(level);
        let done = operations(|| assert_eq!(fixture.write(&"x".repeat(100_000)), 0));
        assert_eq!(done.iter().filter(|done| *done == "sync journal").count(), groups);
    }
}
