//! Chaos tests. They run the real binary and real librdkafka clients, and inject faults on a schedule that a seed
//! determines. The [checker](chaos_checker) then searches the recorded history for anomalies.
//!
//! Exit codes: 0 if no anomaly was found, or a control run found the expected one; 1 otherwise; 2 if the run itself
//! failed.

mod acks_one;
mod alarms;
mod cluster;
mod compacted;
mod control;
mod faults;
mod late_batch;
mod moving;
mod payload;
mod producer;
mod random;
mod reader;
mod recorder;
mod replicas;
mod run;
mod schedule;
mod settings;
mod store;
mod tool;
mod topic;
mod transactions;
mod watch;
mod wire;
mod work;

use std::{
    fs::File,
    io::BufReader,
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
    time::Duration,
};

use anyhow::Context;
use chaos_checker::{Report, Rules, TransactionCounts, check, read_history};
use clap::{Parser, Subcommand};

use crate::{
    late_batch::Guard,
    recorder::Recorder,
    run::{Game, Happened},
    schedule::{Deck, Shape},
};

/// The maximum number of anomalies printed per kind.
const TOLD: usize = 10;

#[derive(Debug, Parser)]
#[command(
    name = "chaos",
    about = "Faults against a real Ottla cluster, and a checker that judges what clients saw"
)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Inject faults for a while and check.
    Run {
        #[command(flatten)]
        place: Place,
        /// The seed, which determines the schedule of faults.
        #[arg(long)]
        seed: u64,
        /// The set of fault kinds to inject.
        #[arg(long, value_enum, default_value_t)]
        deck: Deck,
        /// How long faults are injected, in seconds; healing and checking come after.
        #[arg(long)]
        seconds: u64,
    },
    /// Lose records on purpose. Succeeds if the checker detects the loss.
    Control {
        #[command(flatten)]
        place: Place,
        /// `1`, which must lose; or `all`, which loses only in a build without the ISR check.
        #[arg(long, default_value = "1", value_parser = ["1", "all"])]
        acks: String,
    },
    /// Make a batch arrive after its transaction was aborted, at leaders that do not verify transactions. Succeeds if
    /// the checker detects that readers received it.
    ControlTransactions {
        #[command(flatten)]
        place: Place,
        /// Let the leaders verify transactions, as they do by default. The checker must then find nothing.
        #[arg(long)]
        guarded: bool,
    },
    /// Check a recorded history again.
    Check {
        /// The history file that a run has written, as JSON lines.
        history: PathBuf,
    },
}

#[derive(Debug, clap::Args)]
struct Place {
    /// The program under test.
    #[arg(long, env = "OTTLA_BIN")]
    ottla: PathBuf,
    /// Keep data, logs and history here, also after success. Must be empty or absent.
    #[arg(long)]
    dir: Option<PathBuf>,
}

fn main() -> ExitCode {
    let verdict = match Arguments::parse().command {
        Command::Run {
            place,
            seed,
            deck,
            seconds,
        } => {
            // Prints the seed first, so that it is known whatever happens later.
            println!("seed {seed}");
            let shape = Shape {
                brokers: if matches!(deck, Deck::Moving | Deck::Healing) {
                    4
                } else {
                    3
                },
                controllers: 3,
                partitions: 3,
                disks: if deck == Deck::Operator { 2 } else { 1 },
                session_timeout: Duration::from_secs(3),
            };
            let game = Game {
                deck,
                seed,
                shape,
                duration: Duration::from_secs(seconds),
            };
            in_directory(place.dir.as_deref(), |dir| chaos(&place.ottla, dir, game))
        }
        Command::Control { place, acks } => {
            in_directory(place.dir.as_deref(), |dir| control_run(&place.ottla, dir, &acks))
        }
        Command::ControlTransactions { place, guarded } => {
            let guard = if guarded { Guard::On } else { Guard::Off };
            in_directory(place.dir.as_deref(), |dir| {
                transactions_control(&place.ottla, dir, guard)
            })
        }
        Command::Check { history } => judge_file(&history),
    };
    match verdict {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(1),
        Err(error) => {
            eprintln!("chaos: {error:#}");
            ExitCode::from(2)
        }
    }
}

/// Runs in the given directory, or in a temporary one that is kept only after a failure.
fn in_directory(
    given: Option<&Path>,
    run: impl FnOnce(&Path) -> anyhow::Result<bool>,
) -> anyhow::Result<bool> {
    if let Some(dir) = given {
        std::fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
        anyhow::ensure!(
            std::fs::read_dir(dir)?.next().is_none(),
            "{} is not empty",
            dir.display()
        );
        return run(&std::path::absolute(dir)?);
    }
    let mut dir = tempfile::Builder::new().prefix("ottla-chaos-").tempdir()?;
    let verdict = run(dir.path());
    if !matches!(verdict, Ok(true)) {
        dir.disable_cleanup(true);
        println!("data, logs and history are kept in {}", dir.path().display());
    }
    verdict
}

fn chaos(ottla: &Path, dir: &Path, game: Game) -> anyhow::Result<bool> {
    let recorder = Arc::new(Recorder::new(&dir.join("history.jsonl"))?);
    let happened = run::run(ottla, dir, game, &recorder);
    // Completes the history file even if the run failed.
    let history = recorder.finish()?;
    let mut happened = happened?;
    let mut report = check(&history, Rules::IDEMPOTENT);
    if game.deck == Deck::Tiered {
        // The replicas are empty at the end.
        report.anomalies.retain(|anomaly| {
            !matches!(
                anomaly,
                chaos_checker::Anomaly::KeyNoFinalRead {
                    missing: "replicas",
                    ..
                }
            )
        });
    }
    if report.counts.refused == 0 {
        let text = "no record from the future was refused: aborted reads were not looked for";
        happened.failures.push(text.to_owned());
    }
    println!("seed {}", game.seed);
    tell_what_happened(&happened, game.deck);
    notify(&report);
    for failure in &happened.failures {
        println!("FAILURE: {failure}");
    }
    let good = report.anomalies.is_empty() && happened.failures.is_empty();
    println!(
        "{}",
        if good {
            "chaos: nothing was lost"
        } else {
            "chaos: FAILED"
        }
    );
    Ok(good)
}

fn tell_what_happened(happened: &Happened, deck: Deck) {
    println!("faults: {:?}", happened.faults);
    match deck {
        Deck::Usual | Deck::Voters | Deck::Healing => {}
        Deck::Tiered => println!(
            "the store's faults hit {} requests and responses; the final read began with {} remote bytes",
            happened.store_faults, happened.remote_bytes
        ),
        Deck::Outages => println!(
            "acks=1: {} records of leaders that did not fail were checked",
            happened.acks_one_checked
        ),
        Deck::Moving => println!("partitions got other replicas {} times", happened.moves),
        Deck::Slow => println!(
            "{} system calls were late; settings were changed {} times",
            happened.late_calls, happened.settings_changed
        ),
        Deck::Operator => println!(
            "nodes refused to start {} times; the oldest disk that came back was {:.1} s behind",
            happened.done.rejected_starts,
            happened.done.oldest_disk.as_secs_f64()
        ),
    }
    if let Some(alarms) = happened.alarms {
        println!("strays and failures of `ottla doctor` at the end: {alarms}");
    }
    println!("replicas: {} batches compared", happened.batches_compared);
    println!(
        "cleanings by each broker, at least: {:?}; a replica was away for {:.1} s at most",
        happened.watched.cleanings,
        happened.watched.longest_away.as_secs_f64()
    );
}

fn control_run(ottla: &Path, dir: &Path, acks: &str) -> anyhow::Result<bool> {
    let recorder = Arc::new(Recorder::new(&dir.join("history.jsonl"))?);
    let made = control::run(ottla, dir, acks, &recorder);
    let history = recorder.finish()?;
    made?;
    let report = check(&history, Rules::AT_LEAST_ONCE);
    notify(&report);
    let noticed = report.has_loss();
    println!(
        "control: the checker {}",
        if noticed {
            "noticed the loss, as it must"
        } else {
            "noticed NO LOSS"
        }
    );
    Ok(noticed)
}

fn transactions_control(ottla: &Path, dir: &Path, guard: Guard) -> anyhow::Result<bool> {
    let recorder = Arc::new(Recorder::new(&dir.join("history.jsonl"))?);
    let made = late_batch::run(ottla, dir, guard, &recorder);
    let history = recorder.finish()?;
    made?;
    let report = check(&history, Rules::IDEMPOTENT);
    notify(&report);
    let noticed = report.by_kind().contains_key("aborted-read");
    println!(
        "control: the checker noticed {} aborted record that was read",
        if noticed { "an" } else { "NO" }
    );
    Ok(match guard {
        Guard::Off => noticed,
        Guard::On => report.anomalies.is_empty(),
    })
}

fn judge_file(path: &Path) -> anyhow::Result<bool> {
    let file = File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
    let history = read_history(BufReader::new(file))?;
    let report = check(&history, Rules::IDEMPOTENT);
    notify(&report);
    Ok(report.anomalies.is_empty())
}

fn notify(report: &Report) {
    let counts = report.counts;
    println!(
        "sent {}, acknowledged {}, refused {}, unknown {}; read {} while faults went on, {} at the end",
        counts.sent, counts.acknowledged, counts.refused, counts.unknown, counts.polled, counts.at_the_end
    );
    let keys = report.keys;
    if keys.sent > 0 {
        println!(
            "of {} keys: sent {} ({} tombstones), acknowledged {}, unknown {}; read {} while faults went on, {} at \
             the end; {} keys have a value, {} were deleted without a trace",
            keys.keys,
            keys.sent,
            keys.tombstones,
            keys.acknowledged,
            keys.unknown,
            keys.polled,
            keys.at_the_end,
            keys.live,
            keys.tombstones_gone
        );
    }
    let transactions = report.transactions;
    if transactions != TransactionCounts::default() {
        println!(
            "transactions: {} committed, {} aborted, {} unknown",
            transactions.committed, transactions.aborted, transactions.unknown
        );
    }
    if report.anomalies.is_empty() {
        println!("anomalies: none");
    }
    for (kind, count) in report.by_kind() {
        println!("ANOMALY {kind}: {count}");
        let of_kind = report.anomalies.iter().filter(|anomaly| anomaly.kind() == kind);
        for anomaly in of_kind.take(TOLD) {
            println!("  {anomaly}");
        }
    }
    for (kind, count) in report.counted_by_kind() {
        println!("allowed to these producers, and counted: {kind}: {count}");
        let of_kind = report.counted.iter().filter(|anomaly| anomaly.kind() == kind);
        for anomaly in of_kind.take(TOLD) {
            println!("  {anomaly}");
        }
    }
}
