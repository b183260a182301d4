//! Runs many seeds and prints their results.

use std::collections::BTreeMap;

use clap::Parser;
use simulation::{Counts, Mutation, Settings, command, run, transactions};

/// Simulates whole clusters, one for each seed.
#[derive(Parser)]
struct Arguments {
    /// How many seeds to run.
    #[arg(long, default_value_t = 200)]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// A bug to inject, which the invariants must detect: acks-unsynced, skips-truncation, keeps-directory, acks-alone,
    /// forgets-sequences, appends-while-asking, reads-another-history, adopts-answers, leads-by-old-images, unnumbered,
    /// removes-unassigned-copies or ignores-follower-log-start. eager-producers selects a client behaviour instead.
    #[arg(long, value_parser = mutation)]
    mutation: Option<Mutation>,
    /// Run the separate simulation of transactions, with clients, coordinators and partitions.
    #[arg(long, conflicts_with = "mutation")]
    transactions: bool,
    /// With --transactions, a safeguard to remove, which the invariants must detect, such as unknown-means-deleted or
    /// removal-ignores-replicas. An unknown name prints the full list.
    #[arg(long, requires = "transactions")]
    fault: Option<transactions::Fault>,
}

fn mutation(name: &str) -> Result<Mutation, String> {
    let known = Mutation::ALL.into_iter().find(|mutation| mutation.name() == name);
    known.ok_or_else(|| format!("no mutation is called {name:?}"))
}

/// The result of one seed: the violated invariant and a description, if any.
type Broken = Option<(&'static str, String)>;

fn main() -> std::process::ExitCode {
    let Arguments {
        seeds,
        from,
        mutation,
        transactions,
        fault,
    } = Arguments::parse();
    let seeds = from..from + seeds;
    let broken = if transactions {
        let mut counts = transactions::Counts::default();
        run_all(seeds, &mut counts, |seed, counts| {
            let report = transactions::run(seed, fault);
            *counts += report.counts;
            let fault = fault
                .map(|fault| format!(" --fault {}", fault.name()))
                .unwrap_or_default();
            let again = format!("cargo run -p simulation -- --transactions{fault} --seeds 1 --from {seed}");
            let (invariant, what) = report.violation?;
            Some((invariant, format!("{invariant}: {what}\n  {again}")))
        })
    } else {
        let mut counts = Counts::default();
        run_all(seeds, &mut counts, |seed, counts| {
            let settings = Settings { seed, mutation };
            let report = run(settings);
            *counts += report.counts;
            let violation = report.violation?;
            Some((
                violation.invariant,
                format!("{violation}\n  {}", command(settings)),
            ))
        })
    };
    std::process::ExitCode::from(u8::from(broken > 0))
}

/// Runs the seeds in order and prints the results. Returns the number of seeds that failed.
fn run_all<C: std::fmt::Display>(
    seeds: std::ops::Range<u64>,
    counts: &mut C,
    mut run: impl FnMut(u64, &mut C) -> Broken,
) -> u64 {
    let began = std::time::Instant::now();
    // The number of failed runs per invariant.
    let mut broken: BTreeMap<&str, u64> = BTreeMap::new();
    for seed in seeds.clone() {
        let attempt = std::panic::AssertUnwindSafe(|| run(seed, counts));
        let violation = std::panic::catch_unwind(attempt);
        if let Some((invariant, what)) = violation.unwrap_or_else(|_| Some(("panic", "panicked".to_owned())))
        {
            println!("seed {seed}: {what}");
            *broken.entry(invariant).or_default() += 1;
        }
    }
    println!(
        "{} seeds from {}: {counts}, {:.1} s",
        seeds.end - seeds.start,
        seeds.start,
        began.elapsed().as_secs_f64()
    );
    println!("{} violations", broken.values().sum::<u64>());
    for (invariant, times) in &broken {
        println!("  {invariant}: {times}");
    }
    broken.values().sum()
}
