//! Runs one seed in this process, writes its log, and ends it at the first failed check.

use std::{
    backtrace::Backtrace,
    collections::BTreeMap,
    fmt::{self, Display},
    io::{self, Write},
    sync::{Mutex, OnceLock, mpsc},
    time::Duration,
};

use serde::{Deserialize, Serialize};
use tracing_subscriber::{EnvFilter, fmt::format::Writer};

use crate::{Choices, os, scenario};

/// The real time after which a run counts as an endless loop.
const TIMEOUT: Duration = Duration::from_mins(15);

/// The result of one seed.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Outcome {
    pub(crate) seed: u64,
    pub(crate) is_short: bool,
    /// The options that repeat the run, besides its seed.
    pub(crate) options: Vec<String>,
    pub(crate) simulated_seconds: f64,
    pub(crate) trace: u64,
    /// How often each fault, command and client operation happened.
    pub(crate) counts: BTreeMap<String, u64>,
    pub(crate) failure: Option<Failure>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Failure {
    pub(crate) check: String,
    pub(crate) detail: String,
}

type End = (Outcome, Option<Backtrace>);

static END: OnceLock<mpsc::Sender<End>> = OnceLock::new();
static COUNTS: Mutex<BTreeMap<String, u64>> = Mutex::new(BTreeMap::new());

/// A process can run only one seed.
pub(crate) fn run_seed(seed: u64, choices: &Choices, with_log: bool) -> Outcome {
    if with_log {
        let filter = std::env::var("OTTLA_LOG").unwrap_or_else(|_| "info,openraft=error".to_owned());
        tracing_subscriber::fmt()
            .with_env_filter(EnvFilter::new(filter))
            .with_timer(write_time_and_process as fn(&mut Writer<'_>) -> fmt::Result)
            .with_writer(|| RealOutput)
            .with_ansi(false)
            .init();
    }
    os::clear_environment();
    let (sender, receiver) = mpsc::channel();
    END.get_or_init(|| sender);
    std::panic::set_hook(Box::new(|panic| {
        // sled panics on damaged files and failed syncs. A node that does not catch that stops, which is checked.
        if panic
            .location()
            .is_none_or(|location| !location.file().contains("/sled-0."))
        {
            fail_with_backtrace("panic", panic);
        }
    }));
    ottla::prepare_embedded();
    let own = choices.clone();
    os::run(seed, move || {
        scenario::run(seed, &own);
        end(None, false);
    });
    let (mut outcome, backtrace) = receiver.recv_timeout(TIMEOUT).unwrap_or_else(|_| {
        let failure = Some(Failure::new(
            "endless-loop",
            format_args!("no result after {TIMEOUT:?}"),
        ));
        (
            Outcome {
                failure,
                ..Outcome::default()
            },
            None,
        )
    });
    if let Some(backtrace) = backtrace.filter(|_| with_log) {
        println!("{backtrace}");
    }
    outcome.seed = seed;
    outcome.is_short = choices.short;
    outcome.options = choices.options();
    outcome
}

/// Adds to one of the run's counts.
pub(crate) fn count(name: impl Into<String>, amount: u64) {
    if let Ok(mut counts) = COUNTS.lock() {
        *counts.entry(name.into()).or_default() += amount;
    }
}

/// Ends the run, because `check` has failed.
pub(crate) fn fail(check: &str, detail: impl Display) -> ! {
    end(Some(Failure::new(check, detail)), false)
}

pub(crate) fn fail_with_backtrace(check: &str, detail: impl Display) -> ! {
    end(Some(Failure::new(check, detail)), true)
}

/// The calling thread keeps its turn for ever, so nothing else happens in the simulation.
fn end(failure: Option<Failure>, with_backtrace: bool) -> ! {
    os::outside(|| {
        let (time, trace) = os::progress().unwrap_or_default();
        let outcome = Outcome {
            simulated_seconds: time.as_secs_f64(),
            trace,
            counts: COUNTS.try_lock().map_or_default(|counts| counts.clone()),
            failure,
            ..Outcome::default()
        };
        if let Some(sender) = END.get() {
            let _ = sender.send((outcome, with_backtrace.then(Backtrace::force_capture)));
        }
    });
    loop {
        os::outside(std::thread::park);
    }
}

fn write_time_and_process(writer: &mut Writer<'_>) -> fmt::Result {
    os::kernel(|kernel| {
        write!(
            writer,
            "{:10.6} {:14}",
            kernel.now().as_secs_f64(),
            kernel.process_name()
        )
    })
}

/// The real standard output, without the lock that the simulated commands share.
struct RealOutput;

impl Write for RealOutput {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        os::write_to_real_output(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Failure {
    pub(crate) fn new(check: &str, detail: impl Display) -> Self {
        Self {
            check: check.to_owned(),
            detail: detail.to_string(),
        }
    }
}

impl Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            seed,
            simulated_seconds,
            trace,
            ..
        } = self;
        let options: String = self.options.iter().flat_map(|option| [" ", option]).collect();
        match &self.failure {
            None => write!(
                f,
                "seed {seed} passed after {simulated_seconds:.0} simulated seconds, with trace {trace:016x}"
            ),
            Some(Failure { check, detail }) => write!(
                f,
                "seed {seed} failed at {simulated_seconds:.3} s: {check}: {detail}\n  repeat it: scripts/simulate.sh --seed {seed}{options}"
            ),
        }
    }
}
