//! A model of three replicas, a controller and the faults between them, built on the pure core. It runs random
//! histories and checks after each step that no committed record is lost or contradicted, whichever replica leads.

#[path = "model/broker.rs"]
mod broker;
#[path = "model/world.rs"]
mod world;

use metadata::mirrors::WriteAccess;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::{RngAlgorithm, TestRng, TestRunner};
use world::{Fault, Step, World};

fn step() -> impl Strategy<Value = Step> {
    let broker = 0..3_usize;
    prop_oneof![
        6 => broker.clone().prop_map(Step::Append),
        6 => broker.clone().prop_map(Step::Flush),
        12 => broker.clone().prop_map(Step::Fetch),
        12 => broker.clone().prop_map(Step::DeliverFetch),
        8 => broker.clone().prop_map(Step::Read),
        4 => broker.clone().prop_map(Step::LoseFetches),
        6 => broker.clone().prop_map(Step::LearnNext),
        3 => broker.clone().prop_map(Step::LearnAll),
        8 => broker.clone().prop_map(Step::Apply),
        8 => broker.clone().prop_map(Step::Follow),
        3 => broker.clone().prop_map(Step::Elect),
        1 => broker.clone().prop_map(Step::ReplaceWhileReading),
        1 => broker.clone().prop_map(Step::RaiseWhileLagging),
        1 => (1..4_usize).prop_map(Step::SetMinIsr),
        4 => any::<bool>().prop_map(Step::DecideIsr),
        3 => any::<bool>().prop_map(Step::ResponseIsr),
        2 => Just(Step::PassTime),
        1 => broker.clone().prop_map(Step::Fence),
        1 => (broker.clone(), any::<bool>()).prop_map(|(broker, power)| Step::Crash(broker, power)),
        3 => broker.clone().prop_map(Step::Register),
        1 => broker.prop_map(Step::Resign),
    ]
}

/// `min.insync.replicas`, who may append at first, and the steps.
type History = (usize, WriteAccess, Vec<Step>);

fn history() -> impl Strategy<Value = History> {
    (
        1..4_usize,
        Just(WriteAccess::Clients),
        prop::collection::vec(step(), 1..400),
    )
}

/// A history of a mirror partition. About half of them promote it.
fn mirror_history() -> impl Strategy<Value = History> {
    let broker = 0..3_usize;
    let step = prop_oneof![
        270 => step(),
        9 => broker.clone().prop_map(Step::AskSource),
        4 => Just(Step::ElectAtSource),
        18 => broker.clone().prop_map(Step::DeliverNewestFetch),
        6 => broker.prop_map(Step::RefetchAfterElection),
        1 => Just(Step::Promote),
    ];
    (
        1..4_usize,
        Just(WriteAccess::Mirror),
        prop::collection::vec(step, 1..400),
    )
}

fn run((min_isr, access, steps): History, fault: Option<Fault>) -> World {
    let mut world = World::new(min_isr, access, fault);
    for step in steps {
        world.take(step);
    }
    world
}

proptest! {
    // A failing history is shrunk and printed. Set PROPTEST_CASES to run more histories.
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        max_shrink_iters: 20_000,
        ..ProptestConfig::default()
    })]

    /// With the ISR check disabled the same histories must show a loss: a model that passes then
    /// proves nothing.
    #[test]
    #[cfg_attr(feature = "unsafe-no-isr-check", should_panic)]
    fn committed_records_survive_every_history(history in history()) {
        run(history, None).heal();
    }

    /// Several leaders append within one epoch of the source, and none starts an epoch of its own in the log.
    #[test]
    #[cfg_attr(feature = "unsafe-no-isr-check", should_panic)]
    fn mirrored_records_survive_every_history(history in mirror_history()) {
        run(history, None).heal();
    }
}

/// Returns the first seed whose history exposes the fault, and the violation. A seed always gives the same history.
fn first_seed_that_shows(fault: Fault) -> Option<(u64, String)> {
    (0..300).find_map(|seed: u64| {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&seed.to_le_bytes());
        let random = TestRng::from_seed(RngAlgorithm::ChaCha, &bytes);
        let mut runner = TestRunner::new_with_rng(ProptestConfig::default(), random);
        let histories = match fault {
            Fault::TrustsRefetchedRecords => mirror_history().boxed(),
            _ => history().boxed(),
        };
        let tree = histories.new_tree(&mut runner);
        let history = tree.expect("nothing is filtered").current();
        let shown = std::panic::catch_unwind(|| drop(run(history, Some(fault)))).err()?;
        let what = shown.downcast::<String>();
        Some((seed, what.map_or_else(|_| String::new(), |what| *what)))
    })
}

/// Each safeguard is necessary: without it, the same model finds a loss.
#[test]
#[cfg(not(feature = "unsafe-no-isr-check"))]
fn each_injected_fault_is_detected() {
    for (fault, by) in [
        (Fault::ReadsAnotherHistory, "one record, two histories"),
        (Fault::AdoptsResponses, "may be elected without"),
        (Fault::TrustsRefetchedRecords, "may be elected without"),
        (
            Fault::LeadsByOldImages,
            "leads by an image from before it resigned",
        ),
    ] {
        let found = first_seed_that_shows(fault);
        let (seed, what) = found.unwrap_or_else(|| panic!("{fault:?} goes unnoticed"));
        println!("{fault:?}: seed {seed}");
        assert!(
            what.contains(by),
            "{fault:?}, seed {seed}, found by another rule: {what}"
        );
    }
}

/// The model is useful only if its histories make progress.
#[test]
#[cfg_attr(feature = "unsafe-no-isr-check", should_panic)]
fn an_undisturbed_history_commits_and_fills_the_isr() {
    for access in [WriteAccess::Clients, WriteAccess::Mirror] {
        let mut world = World::new(2, access, None);
        world.take(Step::Append(0));
        world.heal();
        assert!(world.committed() >= 1);
        assert_eq!(world.isr_len(), 3);
    }
}
