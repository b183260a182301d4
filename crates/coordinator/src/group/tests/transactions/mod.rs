//! Tests for transactional offset commits.
//!
//! [`lives`] runs random commits and compares the offsets with the log. [`pipeline`] runs consume-transform-produce
//! workers and kills them at random. [`Violation`] lists the invariants, and [`DisabledRule`] disables a rule to show that the
//! tests detect its absence. A seed determines each run. If a run fails, add its seed with a note on what it found.

mod deleted_topics;
mod fixture;
mod lives;
mod pipeline;
mod rules;

/// A violated invariant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Violation {
    /// Replaying the log, compacted or not, gives a different state than the writer has.
    ReplayDiffers,
    /// A fetched offset is not the one in the last effective record.
    WrongOffset,
    /// A partition is reported as unstable after its transactions ended, or as stable before.
    WronglyUndecided,
    /// An offset expired while another one was pending.
    ExpiredTooEarly,
    /// A record was consumed once but produced twice.
    Twice,
    /// A record was consumed but never produced.
    Lost,
}

/// A rule to disable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DisabledRule {
    /// A load reads markers.
    MarkersInLoad,
    /// A marker also applies to the offsets of groups without members.
    MarkersForEmptyGroups,
    /// Consumers ask for stable offsets.
    StableOffsets,
    /// Producers send the member id and generation with their commits (KIP-447).
    Members,
}

#[test]
fn offsets_match_the_log() {
    let seeds = std::env::var("PROPTEST_CASES").map_or(300, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        assert_eq!(lives::live(seed, None), Ok(()), "seed {seed}");
    }
}

#[test]
fn consumed_records_are_produced_exactly_once() {
    for seed in 0..400 {
        assert_eq!(pipeline::run(seed, None), Ok(()), "seed {seed}");
    }
}

/// `--nocapture` prints the seeds that detect each missing rule. They change whenever the models change.
#[test]
fn the_model_detects_each_disabled_rule() {
    type ModelRun = fn(u64, Option<DisabledRule>) -> Result<(), Violation>;
    let rules: [(ModelRun, DisabledRule, Violation); 4] = [
        (lives::live, DisabledRule::MarkersInLoad, Violation::ReplayDiffers),
        (
            lives::live,
            DisabledRule::MarkersForEmptyGroups,
            Violation::WronglyUndecided,
        ),
        (pipeline::run, DisabledRule::StableOffsets, Violation::Twice),
        (pipeline::run, DisabledRule::Members, Violation::Twice),
    ];
    for (life, without, broken) in rules {
        let notices = |seed: &u64| life(*seed, Some(without)) == Err(broken);
        let seed = (0..2_000).find(notices);
        println!("{without:?}: {broken:?} with seed {seed:?}");
        assert!(
            seed.is_some(),
            "without {without:?} nobody notices that {broken:?}"
        );
    }
}
