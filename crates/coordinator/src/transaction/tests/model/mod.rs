//! A randomized model of clients, coordinators and partitions. Responses are lost, requests and markers arrive late or
//! twice, and failovers lose uncommitted records. [`Violation`] lists the invariants, and [`DisabledRule`] disables a rule to
//! show that the model detects its absence.
//!
//! A seed determines each run. If a run fails, add its seed to [`random_histories_keep_all_guarantees`] with a note on
//! what it found.

mod client;
mod partition;
mod world;

use world::World;

use crate::random;

/// A violated invariant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Violation {
    /// Replaying the log gives a different state than the writer has.
    ReplayDiffers,
    /// A transaction is hanging in a partition.
    Hangs,
    /// A marker ended the wrong transaction, or two transactions were merged into one.
    EndsAnother,
    /// A producer id was issued with an epoch that was already used or is reserved.
    EpochFell,
    /// A client was fenced without cause.
    InnocentFenced,
    /// The result that a client received differs from the result in its partitions.
    ToldOtherwise,
}

/// A rule to disable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DisabledRule {
    /// The record names the next producer id.
    NextProducerInRecord,
    /// A new coordinator requests the markers again.
    MarkersAfterFailover,
    /// Partitions reject markers from an earlier coordinator.
    CoordinatorEpochs,
    /// Producer ids are fresh.
    FreshProducerIds,
    /// Responses wait until the records that they depend on are committed.
    CommittedResponses,
    /// Protocol V2 gives each transaction its own epoch. Without this rule, V1 requests also arrive late.
    EpochPerTransaction,
}

#[test]
fn random_histories_keep_all_guarantees() {
    for seed in 0..1_000 {
        assert_eq!(World::live(seed, None), Ok(()), "seed {seed}");
    }
}

/// `--nocapture` prints the seeds that detect each missing rule. They change whenever the model changes.
#[test]
fn the_model_detects_each_disabled_rule() {
    for (without, broken) in [
        (DisabledRule::NextProducerInRecord, Violation::ReplayDiffers),
        (DisabledRule::MarkersAfterFailover, Violation::Hangs),
        (DisabledRule::CoordinatorEpochs, Violation::EndsAnother),
        (DisabledRule::FreshProducerIds, Violation::EpochFell),
        (DisabledRule::CommittedResponses, Violation::InnocentFenced),
        (DisabledRule::EpochPerTransaction, Violation::ToldOtherwise),
    ] {
        let notices = |seed: &u64| World::live(*seed, Some(without)) == Err(broken);
        let seed = (0..2_000).find(notices);
        println!("{without:?}: {broken:?} with seed {seed:?}");
        assert!(
            seed.is_some(),
            "without {without:?} nobody notices that {broken:?}"
        );
    }
}
