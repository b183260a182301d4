//! Tests that seeds keep all invariants, that a seed always gives the same trace, and that injected bugs are detected.
//!
//! Longer runs use the same code: `cargo run --release -p simulation -- --seeds 2000`.

use simulation::{Counts, Mutation, Settings, command, run};

/// The first violation in these seeds: the invariant's name and a description.
fn first_violation(
    seeds: std::ops::Range<u64>,
    mutation: Option<Mutation>,
) -> Option<(&'static str, String)> {
    seeds.into_iter().find_map(|seed| {
        let settings = Settings { seed, mutation };
        match std::panic::catch_unwind(|| run(settings)) {
            Ok(report) => report.violation.map(|violation| {
                let what = format!("seed {seed}: {violation}\nagain: {}", command(settings));
                (violation.invariant, what)
            }),
            Err(_) => Some(("panic", format!("panicked\nagain: {}", command(settings)))),
        }
    })
}

/// With the ISR check disabled the same seeds must show a loss.
#[test]
#[cfg_attr(feature = "unsafe-no-isr-check", should_panic(expected = "again:"))]
fn default_seeds_keep_all_invariants() {
    if let Some((_, what)) = first_violation(0..100, None) {
        panic!("{what}");
    }
}

/// In this range, half of the seeds also reassign partitions.
#[test]
fn seeds_with_reassignments_keep_all_invariants() {
    if let Some((_, what)) = first_violation(100..125, None) {
        panic!("{what}");
    }
}

/// In this range, a third of the seeds have the balancer, a broker that joins, and one that is lost permanently.
#[test]
fn seeds_with_automatic_rebuilding_keep_all_invariants() {
    let mut counts = Counts::default();
    // In seed 1210, a replica move ends just before the final check.
    for seed in (125..150).chain([1210]) {
        let settings = Settings { seed, mutation: None };
        let report = run(settings);
        assert_eq!(report.violation, None, "again: {}", command(settings));
        counts += report.counts;
    }
    assert!(
        counts.lost_brokers > 0 && counts.balancer_moves > counts.lost_brokers,
        "{counts}"
    );
}

/// From 150 on, odd seeds add retention, lagging metadata, unregistering, voter changes and both recovery commands.
#[test]
fn seeds_with_operator_commands_keep_all_invariants() {
    let mut counts = Counts::default();
    // In 193, a returning follower has diverged records below the leader's log start.
    // In 2567, a former leader returns with a log that an accepted loss has abandoned.
    for seed in (151..=193).step_by(2).chain([2567]) {
        let settings = Settings { seed, mutation: None };
        let report = run(settings);
        assert_eq!(report.violation, None, "again: {}", command(settings));
        counts += report.counts;
    }
    let covered = [
        counts.emptied_logs,
        counts.metadata_lags,
        counts.unregistrations,
        counts.voter_changes,
        counts.quorum_recoveries,
        counts.rejected_quorums,
        counts.partition_recoveries,
        counts.strays,
        counts.removed_copies,
    ];
    assert!(!covered.contains(&0), "{counts}");
}

/// From 10,000 on, followers may refuse to truncate. No disk is restored, so none has a reason to.
#[test]
fn seeds_with_log_comparisons_keep_all_invariants_and_depose_no_leader() {
    let mut counts = Counts::default();
    for seed in 10_000..10_025 {
        let settings = Settings { seed, mutation: None };
        let report = run(settings);
        assert_eq!(report.violation, None, "again: {}", command(settings));
        counts += report.counts;
    }
    assert!(counts.refusals == 0 && counts.truncations > 0, "{counts}");
}

/// Asserts that the seed violates `invariant` with the mutation, and no invariant without it.
fn is_found_by_seed(seed: u64, mutation: Mutation, invariant: &str) {
    let violated = |mutation| first_violation(seed..seed + 1, mutation);
    assert_eq!(violated(None), None);
    assert_eq!(
        violated(Some(mutation)).map(|(name, _)| name),
        Some(invariant),
        "if the schedule has changed, find another seed: cargo run -p simulation -- --from 150 --mutation {}",
        mutation.name()
    );
}

/// The quorum is recovered without the brokers that know of a new topic.
#[test]
fn detects_removal_of_a_replica_unknown_to_the_metadata() {
    is_found_by_seed(213, Mutation::RemovesUnassignedCopies, "RemovalLosesNothing");
}

/// A stale replica is recovered as leader, and a replica that retention has emptied comes back.
#[test]
fn detects_joining_the_isr_without_the_log_start() {
    is_found_by_seed(185, Mutation::IgnoresFollowerLogStart, "IsrHoldsWholeLog");
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in (0..4).chain([213]) {
        let settings = Settings { seed, mutation: None };
        assert_eq!(run(settings), run(settings), "{}", command(settings));
    }
}

/// Asserts that one of a hundred seeds detects the mutation, through one of the invariants in `by`.
fn is_found(mutation: Mutation, by: &[&str]) {
    let Some((invariant, what)) = first_violation(0..100, Some(mutation)) else {
        panic!("{} goes unnoticed", mutation.name());
    };
    assert!(by.contains(&invariant), "found by another invariant: {what}");
}

#[test]
fn detects_acknowledging_unflushed_records() {
    is_found(Mutation::AcksUnsynced, &["LeaderCandidateCompleteness"]);
}

#[test]
fn detects_a_follower_that_does_not_truncate() {
    is_found(
        Mutation::SkipsTruncation,
        &["LeaderCandidateCompleteness", "LogMatching"],
    );
}

#[test]
fn detects_a_wiped_disk_rejoining_as_in_sync() {
    is_found(Mutation::KeepsDirectory, &["LeaderCandidateCompleteness"]);
}

#[test]
fn detects_acknowledging_without_the_isr() {
    is_found(
        Mutation::AcksAlone,
        &[
            "LeaderCompleteness",
            "AcknowledgedRecordLost",
            "InconsistentOffsets",
        ],
    );
}

#[test]
fn detects_appending_producer_duplicates() {
    is_found(Mutation::ForgetsSequences, &["Idempotence"]);
}

#[test]
fn detects_appending_during_a_log_dir_swap() {
    is_found(
        Mutation::AppendsWhileAsking,
        &["LeaderCandidateCompleteness", "LeaderCompleteness", "LogMatching"],
    );
}

#[test]
fn detects_sending_another_leaders_records() {
    is_found(
        Mutation::ReadsAnotherHistory,
        &["LeaderCandidateCompleteness", "LeaderCompleteness", "LogMatching"],
    );
}

#[test]
fn detects_a_shrunk_isr_with_the_old_min_isr() {
    is_found(
        Mutation::AdoptsResponses,
        &["LeaderCandidateCompleteness", "ReplicationQuorumSuperset"],
    );
}

#[test]
fn detects_leading_from_an_image_older_than_the_resignation() {
    is_found(Mutation::LeadsByOldImages, &["LeaderHasLease"]);
}

#[test]
fn detects_building_on_a_rejected_proposal() {
    is_found(Mutation::Unnumbered, &["NothingRefusedHasEffect"]);
}

/// Under Kafka's rule for producers that a leader does not know (KIP-360), a first batch that was rejected and
/// overtaken can never be written (KAFKA-14359, KAFKA-15591). If this test ever fails because that rule was tightened,
/// the simulated producers no longer need to send their first batch alone.
#[test]
fn detects_a_reordered_first_batch() {
    is_found(
        Mutation::EagerProducers,
        &["Idempotence", "EventuallyWriteIsAcceptedOrRejected"],
    );
}
