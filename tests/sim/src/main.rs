//! Runs real controllers and brokers in one process, where a seed decides every timing and fault.
//!
//! **Owns** a simulated operating system ([`os`]), and what happens on it: a [`cluster`], [`faults`], an [`operator`],
//! [`clients`] and the checks. [`scenario`] puts them together. docs/internals/simulator.md describes the design.
//!
//! **Never** replaces a part of the product. Nodes and commands start from their command lines.

#[cfg(target_os = "linux")]
mod clients;
#[cfg(target_os = "linux")]
mod cluster;
#[cfg(target_os = "linux")]
mod compressed_entries;
#[cfg(target_os = "linux")]
mod damage;
#[cfg(target_os = "linux")]
mod durability;
#[cfg(target_os = "linux")]
mod environment;
#[cfg(target_os = "linux")]
mod episodes;
#[cfg(target_os = "linux")]
mod faults;
#[cfg(target_os = "linux")]
mod journal_volume;
#[cfg(target_os = "linux")]
mod losses;
#[cfg(target_os = "linux")]
mod mirroring;
#[cfg(target_os = "linux")]
mod operator;
#[cfg(target_os = "linux")]
mod os;
#[cfg(target_os = "linux")]
mod overload;
#[cfg(target_os = "linux")]
mod recovery;
#[cfg(target_os = "linux")]
mod report;
#[cfg(target_os = "linux")]
mod runner;
#[cfg(target_os = "linux")]
mod scenario;
#[cfg(target_os = "linux")]
mod tables;
#[cfg(target_os = "linux")]
mod tiering;

use std::process::ExitCode;

#[cfg(target_os = "linux")]
use clap::{Args, Parser, ValueEnum, builder::PossibleValuesParser};

#[cfg(target_os = "linux")]
use crate::{damage::Damage, environment::Environment};

/// Runs Ottla's real code under simulated faults, in virtual time.
#[cfg(target_os = "linux")]
#[derive(Debug, Parser)]
struct Arguments {
    /// Run only this seed, with its log. OTTLA_LOG sets the levels, and does not change the run.
    #[arg(long, conflicts_with_all = ["seconds", "seeds", "from", "twice", "stop_at_first"])]
    seed: Option<u64>,
    /// Leave out the log of --seed.
    #[arg(long, requires = "seed")]
    quiet: bool,
    /// Start new seeds on all cores for this many seconds. The default is 60, unless --seeds is given.
    #[arg(long)]
    seconds: Option<u64>,
    /// Run at most this many seeds.
    #[arg(long)]
    seeds: Option<u64>,
    /// The first seed.
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Run each seed again with its log, and fail unless the traces are equal.
    #[arg(long)]
    twice: bool,
    #[command(flatten)]
    choices: Choices,
    /// Start no further seed after a failure.
    #[arg(long)]
    stop_at_first: bool,
    /// Print the result as one line of JSON.
    #[arg(long)]
    json: bool,
}

// What the command line decides in place of the seed's last digit.
#[cfg(target_os = "linux")]
#[derive(Clone, Debug, Args)]
struct Choices {
    /// Run only eight seconds of random faults, whatever the seed's last digit. This suits an unoptimised build.
    #[arg(long)]
    short: bool,
    /// Run in this environment. Without --short or --episode, every seed then runs like one that ends in 6.
    #[arg(long)]
    environment: Option<Environment>,
    /// Begin a short run with this damage on one broker.
    #[arg(long, requires = "short")]
    damage: Option<Damage>,
    /// Run only this episode.
    #[arg(long, conflicts_with = "short", value_parser = PossibleValuesParser::new(episodes::names()))]
    episode: Option<String>,
    /// Run every seed like one that ends in 5, with more load than the disks store.
    #[arg(long, conflicts_with_all = ["short", "environment", "episode"])]
    overload: bool,
}

#[cfg(target_os = "linux")]
impl Choices {
    /// The options that make the same choices.
    fn options(&self) -> Vec<String> {
        let environment = self.environment.and_then(|it| it.to_possible_value());
        let damage = self.damage.and_then(|it| it.to_possible_value());
        let options = [
            self.short.then(|| "--short".to_owned()),
            environment.map(|it| format!("--environment={}", it.get_name())),
            damage.map(|it| format!("--damage={}", it.get_name())),
            self.episode.as_ref().map(|name| format!("--episode={name}")),
            self.overload.then(|| "--overload".to_owned()),
        ];
        options.into_iter().flatten().collect()
    }
}

#[cfg(target_os = "linux")]
fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let has_passed = match arguments.seed {
        Some(seed) => {
            let outcome = report::run_seed(seed, &arguments.choices, !arguments.quiet);
            if arguments.json {
                println!("{}", serde_json::json!(outcome));
            } else {
                println!("{outcome}");
            }
            outcome.failure.is_none()
        }
        None => runner::run(&arguments),
    };
    ExitCode::from(u8::from(!has_passed))
}

#[cfg(not(target_os = "linux"))]
fn main() -> ExitCode {
    eprintln!("sim: the simulator replaces functions of the GNU C library, so run it on Linux");
    ExitCode::FAILURE
}
