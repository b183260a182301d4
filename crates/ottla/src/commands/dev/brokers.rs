//! The brokers that `ottla dev` runs in processes of their own, and the commands that kill and restart them.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, BufRead, Write},
    path::PathBuf,
    process::{Child, Stdio},
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Instant,
};

use anyhow::{Context, bail, ensure};
use rustix::{
    io::ioctl_fionread,
    process::{Pid, Signal, kill_process},
};
use serde_json::json;

use super::{READY_INTERVAL, START_TIMEOUT, child, layout::Layout};
use crate::commands::healthcheck::ReadinessCheck;

#[derive(Debug)]
struct Broker {
    config: PathBuf,
    log: PathBuf,
    readiness: ReadinessCheck,
    process: Mutex<Option<Child>>,
}

/// The brokers by id. There are none if the cluster's only broker runs in this process.
#[derive(Debug)]
pub(super) struct Brokers {
    by_id: BTreeMap<u16, Broker>,
    settings: Vec<String>,
    uses_environment: bool,
    /// Once it is set, no broker starts.
    is_ending: AtomicBool,
}

impl Brokers {
    /// Writes the brokers' properties files.
    pub(super) fn new(layout: &Layout) -> anyhow::Result<Self> {
        let mut by_id = BTreeMap::new();
        for id in layout.separate_brokers() {
            let (config, node) = layout.write_broker(id)?;
            let broker = Broker {
                log: config.with_extension("log"),
                config,
                readiness: ReadinessCheck::of(&node).context("the broker has no listener")?,
                process: Mutex::new(None),
            };
            by_id.insert(id, broker);
        }
        Ok(Self {
            by_id,
            settings: layout.settings.clone(),
            uses_environment: layout.uses_environment,
            is_ending: AtomicBool::new(false),
        })
    }

    /// Starts the processes without waiting for them.
    pub(super) fn spawn_all(&self) -> anyhow::Result<()> {
        self.by_id.values().try_for_each(|broker| self.spawn(broker))
    }

    /// Whether [`Self::end_all`] has been called.
    pub(super) fn is_ending(&self) -> bool {
        self.is_ending.load(Ordering::SeqCst)
    }

    /// The client addresses, in the order of the ids.
    pub(super) fn addresses(&self) -> Vec<String> {
        self.by_id
            .values()
            .map(|broker| broker.readiness.address().to_owned())
            .collect()
    }

    pub(super) fn wait_until_ready(&self) -> anyhow::Result<()> {
        self.by_id
            .iter()
            .try_for_each(|(&id, broker)| broker.wait_until_ready(id))
    }

    /// Signals all brokers, and waits until they have exited.
    pub(super) fn end_all(&self, signal: Signal) {
        self.is_ending.store(true, Ordering::SeqCst);
        thread::scope(|scope| {
            for broker in self.by_id.values() {
                scope.spawn(move || broker.end(signal));
            }
        });
    }

    /// Executes the commands on standard input until it ends.
    pub(super) fn serve_commands(&self) -> io::Result<()> {
        for line in io::stdin().lock().split(b'\n') {
            let response = match self.execute(&String::from_utf8_lossy(&line?)) {
                Ok(()) => json!({ "ok": true }),
                Err(error) => json!({ "ok": false, "error": format!("{error:#}") }),
            };
            writeln!(io::stdout(), "{response}")?;
        }
        Ok(())
    }

    fn execute(&self, line: &str) -> anyhow::Result<()> {
        let words: Vec<_> = line.split_whitespace().collect();
        let [command @ ("kill" | "stop" | "start"), id] = words[..] else {
            bail!(
                "unknown command {:?}: use kill ID, stop ID or start ID",
                line.trim()
            );
        };
        ensure!(
            !self.by_id.is_empty(),
            "the only broker shares its process with the controller: use --brokers 3"
        );
        let found = id.parse().ok().and_then(|id| self.by_id.get_key_value(&id));
        let (&id, broker) = found
            .with_context(|| format!("there is no broker {id}: the ids are 1 to {}", self.by_id.len()))?;
        match command {
            "kill" => broker.end(Signal::KILL),
            "stop" => broker.end(Signal::TERM),
            _ => {
                self.spawn(broker)?;
                broker.wait_until_ready(id)?;
            }
        }
        Ok(())
    }

    /// Starts a broker's process unless it is running.
    fn spawn(&self, broker: &Broker) -> anyhow::Result<()> {
        if broker.is_running() {
            return Ok(());
        }
        // With the lock held, `end_all` either has set its flag or will find the process.
        let mut process = broker.process();
        ensure!(!self.is_ending(), "the cluster is stopping");
        let log = File::options().create(true).append(true).open(&broker.log);
        let mut command = child::command(["server", "--print-listening", "--config"])?;
        command
            .arg(&broker.config)
            .args(self.settings.iter().flat_map(|setting| ["--set", setting]))
            .stdout(Stdio::piped())
            .stderr(log.with_context(|| format!("cannot open {}", broker.log.display()))?);
        for (name, _) in std::env::vars_os().filter(|_| !self.uses_environment) {
            if name.as_encoded_bytes().starts_with(b"OTTLA_") && name != "OTTLA_LOG" {
                command.env_remove(name);
            }
        }
        *process = Some(command.spawn().context("cannot start a broker")?);
        Ok(())
    }
}

impl Broker {
    fn process(&self) -> MutexGuard<'_, Option<Child>> {
        self.process.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_running(&self) -> bool {
        self.process()
            .as_mut()
            .is_some_and(|process| matches!(process.try_wait(), Ok(None)))
    }

    /// Whether the process has printed the line of `--print-listening`. Before that, another program may respond on its port.
    fn has_bound_ports(&self) -> bool {
        let process = self.process();
        let output = process.as_ref().and_then(|process| process.stdout.as_ref());
        output.is_some_and(|output| ioctl_fionread(output).is_ok_and(|unread| unread > 0))
    }

    fn wait_until_ready(&self, id: u16) -> anyhow::Result<()> {
        let deadline = Instant::now() + START_TIMEOUT;
        while !(self.has_bound_ports() && self.readiness.passes() && self.is_running()) {
            if !self.is_running() || Instant::now() > deadline {
                let log = fs::read(&self.log).unwrap_or_default();
                let log = String::from_utf8_lossy(&log);
                bail!(
                    "broker {id} did not start: {}",
                    log.lines().last().unwrap_or("it printed nothing")
                );
            }
            thread::sleep(READY_INTERVAL);
        }
        Ok(())
    }

    fn end(&self, signal: Signal) {
        // The id of a process that has been waited for may belong to another one.
        if self.is_running()
            && let Some(mut process) = self.process().take()
        {
            // Both calls fail only if the process is gone.
            let _ = kill_process(Pid::from_child(&process), signal);
            let _ = process.wait();
        }
    }
}
