//! Tests compaction against a model of each key's latest value, under any other log operations, crashes and power
//! losses.
//!
//! The histories are the same in every run. `PROPTEST_CASES` runs that many other histories, and `PROPTEST_RNG_SEED`
//! selects their seed. `OTTLA_CLEANED_SEGMENTS` names a directory to which the first few compacted logs are copied, for
//! Kafka's own tools to read.

mod checks;
mod world;

use proptest::{
    prelude::*,
    test_runner::{RngSeed, TestRunner},
};

use super::*;
use crate::fs::disk::faults;
use world::{Crash, World};

/// The default number of histories.
const CASES: u32 = 40;

fn histories() -> ProptestConfig {
    let number = |name| -> Option<u64> { Some(std::env::var(name).ok()?.parse().expect("a number")) };
    let (cases, seed) = (number("PROPTEST_CASES"), number("PROPTEST_RNG_SEED"));
    ProptestConfig {
        cases: cases.map_or(CASES, |cases| cases as u32),
        rng_seed: match (seed, cases) {
            (Some(seed), _) => RngSeed::Fixed(seed),
            (None, Some(_)) => RngSeed::Random,
            (None, None) => RngSeed::Fixed(3),
        },
        failure_persistence: None,
        ..ProptestConfig::default()
    }
}

/// One operation on the log.
#[derive(Clone, Debug)]
enum Step {
    Append {
        records: Vec<(u8, Option<u8>)>,
        codec: usize,
        /// An idempotent producer.
        producer: Option<i64>,
        /// How many hours the producer's clock is behind.
        late_hours: i64,
        new_epoch: bool,
    },
    /// Records of a transaction, which may have begun long ago.
    Transact {
        producer: i64,
        records: Vec<(u8, Option<u8>)>,
    },
    EndTransaction {
        producer: i64,
        commits: bool,
    },
    Roll,
    Flush,
    /// Compacts what is durable.
    Compact {
        hours: i64,
        map_slots: u64,
    },
    /// Applies `retention.ms`, if the topic has it.
    Retain,
    DeleteRecords {
        at: prop::sample::Index,
    },
    Truncate {
        at: prop::sample::Index,
    },
    /// The process stops, cleanly or not, and restarts.
    Reopen {
        properly: bool,
    },
    /// A sync fails, which fails the log, and the next process opens it.
    FailSync,
}

fn any_records() -> impl Strategy<Value = Vec<(u8, Option<u8>)>> {
    proptest::collection::vec((0..8_u8, proptest::option::weighted(0.7, any::<u8>())), 1..6)
}

fn any_step() -> impl Strategy<Value = Step> {
    let index = any::<prop::sample::Index>;
    prop_oneof![
        16 => (any_records(), 0..5_usize, proptest::option::of(0..3_i64), 0..30_i64, proptest::bool::weighted(0.2))
            .prop_map(|(records, codec, producer, late_hours, new_epoch)| Step::Append {
                records, codec, producer, late_hours, new_epoch,
            }),
        4 => (10..12_i64, any_records()).prop_map(|(producer, records)| Step::Transact { producer, records }),
        3 => (10..12_i64, any::<bool>())
            .prop_map(|(producer, commits)| Step::EndTransaction { producer, commits }),
        3 => Just(Step::Roll),
        4 => Just(Step::Flush),
        7 => (0..40_i64, 16..40_u64).prop_map(|(hours, map_slots)| Step::Compact { hours, map_slots }),
        2 => Just(Step::Retain),
        1 => index().prop_map(|at| Step::DeleteRecords { at }),
        2 => index().prop_map(|at| Step::Truncate { at }),
        2 => any::<bool>().prop_map(|properly| Step::Reopen { properly }),
        2 => Just(Step::FailSync),
    ]
}

fn any_crash() -> impl Strategy<Value = Option<Crash>> {
    let crash = (
        any::<prop::sample::Index>(),
        proptest::bool::weighted(0.8),
        any::<u64>(),
    );
    let crash = crash.prop_map(|(moment, power, seed)| Crash { moment, power, seed });
    proptest::option::weighted(0.25, crash)
}

type History = Vec<(Step, Option<Crash>, bool)>;

fn any_history() -> impl Strategy<Value = (bool, History)> {
    let steps = proptest::collection::vec((any_step(), any_crash(), any::<bool>()), 1..50);
    (any::<bool>(), steps)
}

/// Runs a history, and checks the invariants after each step.
fn live(deletes: bool, history: History) {
    live_with(deletes, history, |_| {});
}

/// Like [`live`], but calls `meddle` on the log's directory after each step.
fn live_with(deletes: bool, history: History, meddle: impl Fn(&Path)) {
    let mut world = World::new(deletes);
    faults::with(world.journal.hook(), || {
        for (step, crash, checkpoints) in history {
            world.take(step, crash, checkpoints);
            meddle(&world.log.dir());
            world.check();
        }
        world.finish();
    });
}

proptest! {
    #![proptest_config(histories())]

    /// Each key keeps its latest value, whatever is written, compacted, deleted or truncated, and despite crashes.
    #[test]
    fn a_compacted_log_is_equivalent_to_the_full_log((deletes, history) in any_history()) {
        live(deletes, history);
    }
}

/// A negative control: without rewriting, the data of a failed sync is lost in a power loss, and the model detects
/// that.
#[test]
fn the_model_detects_an_ignored_sync_failure() {
    let config = ProptestConfig {
        cases: 400,
        max_shrink_iters: 0,
        ..histories()
    };
    let found = faults::without_rewriting(|| {
        TestRunner::new(config).run(&any_history(), |(deletes, history)| {
            live(deletes, history);
            Ok(())
        })
    });
    assert!(found.is_err());
}

/// Removes every transaction index; returns the base offsets of their segments.
fn lose_transaction_indexes(dir: &Path) -> Vec<Offset> {
    let names = fs::read_dir(dir)
        .expect("list")
        .map(|entry| entry.expect("entry").file_name());
    let indexes = names.filter_map(|name| FileKind::parse(name.to_str()?));
    let lost: Vec<Offset> = indexes
        .filter_map(|(base, kind)| (kind == FileKind::TransactionIndex).then_some(base))
        .collect();
    for &base in &lost {
        fs::remove_file(FileKind::TransactionIndex.path(dir, base)).expect("remove");
    }
    lost
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 16, ..histories() })]

    #[test]
    fn lost_transaction_indexes_change_nothing((deletes, history) in any_history()) {
        live_with(deletes, history, |dir| drop(lose_transaction_indexes(dir)));
    }
}

/// A negative control: if the summary claims that a lost index was empty, aborted records become visible, and the model
/// detects that.
#[test]
fn the_model_detects_a_lost_transaction_index() {
    let config = ProptestConfig {
        cases: 400,
        max_shrink_iters: 0,
        ..histories()
    };
    let lose_unnoticed = |dir: &Path| {
        let files = std::sync::Arc::new(crate::segment::LogFiles::new(dir.to_owned()));
        for base in lose_transaction_indexes(dir) {
            let size = fs::metadata(FileKind::Log.path(dir, base)).map_or(0, |file| file.len());
            crate::segment::Segment::existing(&files, base, size).summarize_compacted();
        }
    };
    let found = TestRunner::new(config).run(&any_history(), |(deletes, history)| {
        live_with(deletes, history, lose_unnoticed);
        Ok(())
    });
    let why = found.expect_err("noticed").to_string();
    assert!(why.contains("an aborted record counts"), "{why}");
}
