//! Tests that seeds keep the transaction invariants, and that removing a safeguard is detected.
//!
//! Longer runs use the same code: `cargo run --release -p simulation -- --transactions --seeds 10000`.

use simulation::transactions::{Fault, run};

/// The first violation in these seeds: the invariant's name and a description.
fn first_violation(seeds: std::ops::Range<u64>, fault: Option<Fault>) -> Option<(&'static str, String)> {
    seeds.into_iter().find_map(|seed| {
        let (invariant, what) = run(seed, fault).violation?;
        Some((invariant, format!("seed {seed}: {invariant}: {what}")))
    })
}

#[test]
fn default_seeds_keep_all_invariants() {
    if let Some((_, what)) = first_violation(0..30, None) {
        panic!("{what}");
    }
}

/// Seeds that once found a bug.
#[test]
fn regression_seeds_keep_all_invariants() {
    // An offset commit was verified against its transaction, was delayed, and joined the next transaction, which had
    // the same epoch.
    assert_eq!(run(726, None).violation, None);
    // The same bug, but another broker led the partition in between.
    assert_eq!(run(9887, None).violation, None);
}

#[test]
fn the_same_seed_gives_the_same_run() {
    for seed in 0..3 {
        assert_eq!(run(seed, None), run(seed, None), "seed {seed}");
    }
}

/// Asserts that one of two hundred seeds detects the fault, through one of the invariants in `by`.
fn is_found(fault: Fault, by: &[&str]) {
    let Some((invariant, what)) = first_violation(0..200, Some(fault)) else {
        panic!("{fault:?} goes unnoticed");
    };
    println!("{fault:?}: {what}");
    assert!(by.contains(&invariant), "found by another invariant: {what}");
}

#[test]
fn detects_starting_a_transaction_without_verification() {
    is_found(
        Fault::NobodyAsks,
        &[
            "NoTransactionHangs",
            "AllOrNothing",
            "ToldAsItIs",
            "InnocentProducerFenced",
        ],
    );
}

#[test]
fn detects_unfenced_markers() {
    is_found(
        Fault::MarkersUnfenced,
        &[
            "AllOrNothing",
            "ToldAsItIs",
            "InnocentProducerFenced",
            "NoTransactionHangs",
        ],
    );
}

#[test]
fn detects_reading_undecided_transactions() {
    is_found(Fault::ReadsUndecided, &["CommittedReadsAreFinal"]);
}

#[test]
fn detects_resuming_from_a_pending_offset() {
    is_found(Fault::UnstablePositions, &["CopiedOnce"]);
}

#[test]
fn detects_markers_that_a_new_coordinator_forgets() {
    is_found(
        Fault::MarkersForgotten,
        &["EventuallyCommits", "NoTransactionHangs"],
    );
}

/// Asserts that the seed violates `invariant` with the safeguard removed, and no invariant with it.
fn fails_only_without_the_rule(seed: u64, fault: Fault, invariant: &str) {
    let violation = run(seed, Some(fault)).violation;
    assert_eq!(
        violation.as_ref().map(|(broken, _)| *broken),
        Some(invariant),
        "{violation:?}"
    );
    assert_eq!(run(seed, None).violation, None);
}

#[test]
fn detects_a_marker_that_a_lagging_coordinator_drops() {
    fails_only_without_the_rule(4, Fault::UnknownMeansDeleted, "AllOrNothing");
}

#[test]
fn detects_a_marker_sent_to_the_predecessor_of_a_recreated_topic() {
    fails_only_without_the_rule(5, Fault::TopicIdsIgnored, "NoTransactionHangs");
}

#[test]
fn detects_a_marker_compacted_away_while_a_replica_is_down() {
    fails_only_without_the_rule(0, Fault::RemovalIgnoresReplicas, "ReplicasAgree");
}
