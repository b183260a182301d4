//! Tests that data survives machines with wrong clocks, and that it would not if brokers trusted those clocks.

mod clocks;
mod random;

use clocks::{ClockFault, run};

fn first_violation(fault: Option<ClockFault>) -> Option<String> {
    (0..2_000).find_map(|seed| Some(format!("seed {seed}: {}", run(seed, fault)?)))
}

#[test]
fn retention_deletes_old_records_and_never_deletes_early() {
    assert_eq!(first_violation(None), None);
}

#[test]
fn detects_deletion_by_wrong_clocks() {
    for fault in [ClockFault::DeletesByOwnClock, ClockFault::BelievesLeaps] {
        let found = first_violation(Some(fault)).unwrap_or_else(|| panic!("{fault:?} goes unnoticed"));
        println!("{fault:?}: {found}");
        assert!(found.contains("NothingDeletedEarly"), "{fault:?}: {found}");
    }
}
