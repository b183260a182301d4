//! Seeds that must hold, the same trace for the same seed, and controls that must fail.
//!
//! Longer runs are the same code: `cargo run --release -p simulation -- --seeds 2000`.

use simulation::{Counts, Mutation, Settings, command, run};

/// The first violation in these seeds: the invariant's name, and a sentence.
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
fn seeds_hold() {
    if let Some((_, what)) = first_violation(0..100, None) {
        panic!("{what}");
    }
}

/// From here on, half of the seeds exchange replicas too.
#[test]
fn seeds_that_reassign_partitions_hold() {
    if let Some((_, what)) = first_violation(100..125, None) {
        panic!("{what}");
    }
}

/// From here on, a third of the seeds have the balancer, a broker that joins, and one that is lost for good.
#[test]
fn seeds_that_heal_by_themselves_hold() {
    let mut counts = Counts::default();
    // In 1210, the move of a replica ends just before the last look.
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
fn seeds_with_operator_commands_hold() {
    let mut counts = Counts::default();
    // In 193, a returning follower has diverged records below the leader's log start.
    for seed in (151..=193).step_by(2) {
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

/// The seed violates `invariant` with the mutation, and holds without it.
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
fn removing_a_copy_that_the_metadata_does_not_know_is_found() {
    is_found_by_seed(213, Mutation::RemovesUnassignedCopies, "RemovalLosesNothing");
}

/// A stale replica is recovered as leader, and a replica that retention has emptied comes back.
#[test]
fn joining_the_isr_without_the_start_of_the_log_is_found() {
    is_found_by_seed(185, Mutation::IgnoresFollowerLogStart, "IsrHoldsWholeLog");
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in (0..4).chain([213]) {
        let settings = Settings { seed, mutation: None };
        assert_eq!(run(settings), run(settings), "{}", command(settings));
    }
}

/// One of a hundred seeds shows it, and the invariant that it violates is one of `by`.
fn is_found(mutation: Mutation, by: &[&str]) {
    let Some((invariant, what)) = first_violation(0..100, Some(mutation)) else {
        panic!("{} goes unnoticed", mutation.name());
    };
    assert!(by.contains(&invariant), "found by another invariant: {what}");
}

#[test]
fn acknowledging_what_is_not_on_disk_is_found() {
    is_found(Mutation::AcksUnsynced, &["LeaderCandidateCompleteness"]);
}

#[test]
fn a_follower_that_does_not_truncate_is_found() {
    is_found(
        Mutation::SkipsTruncation,
        &["LeaderCandidateCompleteness", "LogMatching"],
    );
}

#[test]
fn a_wiped_disk_that_rejoins_as_if_it_had_its_data_is_found() {
    is_found(Mutation::KeepsDirectory, &["LeaderCandidateCompleteness"]);
}

#[test]
fn acknowledging_without_the_in_sync_replicas_is_found() {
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
fn appending_what_a_producer_repeats_is_found() {
    is_found(Mutation::ForgetsSequences, &["Idempotence"]);
}

#[test]
fn appending_while_a_copy_is_being_noted_is_found() {
    is_found(
        Mutation::AppendsWhileAsking,
        &["LeaderCandidateCompleteness", "LeaderCompleteness", "LogMatching"],
    );
}

#[test]
fn sending_what_another_leader_wrote_is_found() {
    is_found(
        Mutation::ReadsAnotherHistory,
        &["LeaderCandidateCompleteness", "LeaderCompleteness", "LogMatching"],
    );
}

#[test]
fn a_smaller_isr_with_the_old_minimum_is_found() {
    is_found(
        Mutation::AdoptsResponses,
        &["LeaderCandidateCompleteness", "ReplicationQuorumSuperset"],
    );
}

#[test]
fn leading_by_an_image_from_before_the_resignation_is_found() {
    is_found(Mutation::LeadsByOldImages, &["LeaderHasLease"]);
}

#[test]
fn deciding_on_what_was_rejected_is_found() {
    is_found(Mutation::Unnumbered, &["NothingRefusedHasEffect"]);
}

/// Kafka's rule for producers that a leader knows nothing of (KIP-360), by which a first batch that was refused
/// and overtaken can never be written (KAFKA-14359, KAFKA-15591). Should this go unnoticed one day because that
/// rule was tightened, simulated producers need their caution no more.
#[test]
fn a_first_batch_that_is_overtaken_is_found() {
    is_found(
        Mutation::EagerProducers,
        &["Idempotence", "EventuallyWriteIsAcceptedOrRejected"],
    );
}
