//! Runs many seeds, each in a process of its own, on all cores.

use std::{
    collections::BTreeMap,
    process::Command,
    sync::{
        Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread,
    time::Instant,
};

use serde_json::json;

use crate::{
    Arguments, Choices, os,
    report::{Failure, Outcome},
};

/// Returns whether all seeds have passed.
pub(crate) fn run(arguments: &Arguments) -> bool {
    let began = Instant::now();
    let seconds = arguments
        .seconds
        .or_else(|| arguments.seeds.is_none().then_some(60));
    let (started, is_stopped) = (AtomicU64::new(0), AtomicBool::new(false));
    let next_seed = || {
        let index = started.fetch_add(1, Ordering::Relaxed);
        let has_time = seconds.is_none_or(|seconds| began.elapsed().as_secs() < seconds);
        let is_wanted =
            arguments.seeds.is_none_or(|seeds| index < seeds) && !is_stopped.load(Ordering::Relaxed);
        arguments
            .from
            .checked_add(index)
            .filter(|_| has_time && is_wanted)
    };
    let outcomes = Mutex::new(Vec::new());
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let work = |core| {
        os::use_one_core(Some(core));
        while let Some(seed) = next_seed() {
            let outcome = run_checked(seed, arguments);
            if outcome.failure.is_some() {
                eprintln!("{outcome}");
                is_stopped.store(arguments.stop_at_first, Ordering::Relaxed);
            }
            outcomes.lock().expect("no thread panics").push(outcome);
        }
    };
    thread::scope(|scope| {
        for core in 0..cores {
            scope.spawn(move || work(core));
        }
    });
    let outcomes = outcomes.into_inner().expect("no thread panics");
    summarize(&outcomes, began.elapsed().as_secs_f64(), cores, arguments)
}

fn run_checked(seed: u64, arguments: &Arguments) -> Outcome {
    let mut outcome = run_child(seed, &arguments.choices, &["--quiet"]);
    if arguments.twice && outcome.failure.is_none() {
        let (first, second) = (outcome.trace, run_child(seed, &arguments.choices, &[]).trace);
        let detail = format!("one run has the trace {first:016x}, and another {second:016x}");
        outcome.failure = (first != second).then(|| Failure::new("different-traces", detail));
    }
    outcome
}

fn run_child(seed: u64, choices: &Choices, options: &[&str]) -> Outcome {
    let run = || {
        // This path still works after the binary has been rebuilt.
        let mut command = Command::new("/proc/self/exe");
        let output = command
            .args(["--json", "--seed", &seed.to_string()])
            .args(choices.options())
            .args(options)
            .output()?;
        let last_line = output
            .stdout
            .trim_ascii_end()
            .rsplit(|&byte| byte == b'\n')
            .next();
        serde_json::from_slice(last_line.unwrap_or_default())
            .map_err(|_| anyhow::anyhow!("{}: {}", output.status, String::from_utf8_lossy(&output.stderr)))
    };
    run().unwrap_or_else(|error: anyhow::Error| Outcome {
        seed,
        is_short: choices.short,
        options: choices.options(),
        failure: Some(Failure::new("no-result", error)),
        ..Outcome::default()
    })
}

fn summarize(outcomes: &[Outcome], seconds: f64, cores: usize, arguments: &Arguments) -> bool {
    let describe = |outcome: &Outcome| {
        let Failure { check, detail } = outcome.failure.as_ref()?;
        Some(json!({"seed": outcome.seed, "check": check, "detail": detail}))
    };
    let failures: Vec<_> = outcomes.iter().filter_map(describe).collect();
    let mut counts = BTreeMap::<&str, u64>::new();
    for (name, count) in outcomes.iter().flat_map(|outcome| &outcome.counts) {
        *counts.entry(name).or_default() += count;
    }
    let (seeds, runs) = (outcomes.len(), if arguments.twice { 2.0 } else { 1.0 });
    let simulated = runs
        * outcomes
            .iter()
            .map(|outcome| outcome.simulated_seconds)
            .sum::<f64>();
    if arguments.json {
        let result = json!({
            "seeds": seeds, "seconds": seconds, "simulated_seconds": simulated, "counts": counts, "failures": failures,
        });
        println!("{result}");
    } else {
        let counts: Vec<_> = counts
            .iter()
            .map(|(name, count)| format!("{name} {count}"))
            .collect();
        println!("{}", counts.join(", "));
        println!(
            "{seeds} seeds{}, {} failed; {simulated:.0} simulated seconds in {seconds:.0} s, {:.1} per second and core",
            if arguments.twice { " twice" } else { "" },
            failures.len(),
            simulated / seconds / cores as f64,
        );
    }
    failures.is_empty()
}
