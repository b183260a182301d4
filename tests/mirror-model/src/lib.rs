//! A model of two clusters, whose events are the operator's commands and the clients' work, in random order.
//!
//! The controller's decisions, the group coordinator and the link's planners are the product's. The logs, and the order in which
//! brokers and commands call those decisions, are modelled. `OTTLA_MODEL_SEEDS=5000 cargo test -p mirror-model` runs more seeds.
#![cfg(test)]

mod checks;
mod commands;
mod groups;
mod link;
mod site;
mod world;

use world::{Safeguard, World};

#[test]
fn no_history_skips_resurrects_or_exposes_anything() {
    let seeds = std::env::var("OTTLA_MODEL_SEEDS").map_or(20, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        let mut world = World::new(seed, None);
        if let Err(violation) = world.run() {
            panic!("seed {seed}: {violation}, after:\n{}", world.history.join("\n"));
        }
    }
}

#[test]
fn the_model_fails_without_each_safeguard() {
    let mut unnoticed = Vec::new();
    for (safeguard, known_seed) in Safeguard::FAILING_SEEDS {
        let failure =
            (known_seed..1_000).find_map(|seed| Some((seed, World::new(seed, Some(safeguard)).run().err()?)));
        let Some((seed, violation)) = failure else {
            unnoticed.push(safeguard);
            continue;
        };
        assert_eq!(World::new(seed, None).run(), Ok(()), "seed {seed}");
        println!("without {safeguard:?}, seed {seed}: {violation}");
    }
    assert_eq!(unnoticed, []);
}
