//! One node over all of its processes: its files, and the faults that are injected into it.

use std::{
    collections::BTreeMap,
    fs::{self, OpenOptions},
    net::SocketAddr,
    ops::RangeInclusive,
    path::{Path, PathBuf},
    process::{Command, ExitStatus, Stdio},
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context, bail, ensure};
use harness::server_node::{ServerNode, loopback, properties};

use super::{
    clock::Clock,
    forwarder::Party,
    slow_disk::{LateCalls, SlowDisk},
};

/// The polling interval.
const LOOK: Duration = Duration::from_millis(50);
/// The timeout for a clean shutdown, whatever the cluster is doing.
const ORDERLY_END: Duration = Duration::from_secs(180);
/// How long a resumed broker may still act as a leader that has been replaced.
const NOTICES_FENCING: Duration = Duration::from_secs(3);

/// The prefix of the error message that a node prints when it cannot start.
const REJECTION: &str = "ottla: ";

/// A node's configuration.
pub(crate) type Properties = BTreeMap<&'static str, String>;

/// The parameters of a node.
#[derive(Debug)]
pub(crate) struct Blueprint<'a> {
    pub(crate) binary: &'a Path,
    /// The cluster's directory, which holds the files of all nodes.
    pub(crate) dir: &'a Path,
    /// Its `node.id`.
    pub(crate) id: u32,
    pub(crate) name: &'a str,
    /// The port for its readiness check.
    pub(crate) port: u16,
    /// Its configuration. `log.dirs` is replaced.
    pub(crate) properties: Properties,
    pub(crate) disks: usize,
    /// Whether its clock can be set.
    pub(crate) has_clock: bool,
}

/// A node of the cluster, running or not.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) id: u32,
    pub(crate) name: String,
    pub(crate) address: SocketAddr,
    pub(crate) config: PathBuf,
    /// Its log directories. Their parent folder contains nothing else.
    pub(crate) disks: Vec<PathBuf>,
    /// The folder that holds all of its data.
    pub(crate) folder: PathBuf,
    pub(crate) clock: Option<Clock>,
    properties: Properties,
    log: PathBuf,
    binary: PathBuf,
    child: Option<ServerNode>,
    /// The child's pid, or 0.
    process: Arc<AtomicU32>,
    paused: bool,
    /// The node is permanently lost, so `start` does nothing.
    is_lost: bool,
    slow_disk: Option<SlowDisk>,
    /// The number of system calls delayed so far.
    pub(crate) late_calls: usize,
    /// The periods in which the node was being killed, stopped or paused.
    pub(crate) failures: Vec<RangeInclusive<Instant>>,
}

impl Node {
    /// Writes the node's configuration without starting it.
    pub(crate) fn new(blueprint: Blueprint<'_>) -> anyhow::Result<Self> {
        let Blueprint { dir, name, .. } = blueprint;
        let folder = dir.join(name);
        let disks = match blueprint.disks {
            1 => vec![folder.clone()],
            several => (0..several)
                .map(|disk| folder.join(format!("disk-{disk}")))
                .collect(),
        };
        let clock = blueprint
            .has_clock
            .then(|| Clock::new(dir.join(format!("{name}.clock"))));
        let mut node = Self {
            id: blueprint.id,
            name: name.to_owned(),
            address: loopback(blueprint.port),
            config: dir.join(format!("{name}.properties")),
            properties: blueprint.properties,
            disks,
            folder,
            clock: clock.transpose()?,
            log: dir.join(format!("{name}.log")),
            binary: blueprint.binary.to_owned(),
            child: None,
            process: Arc::default(),
            paused: false,
            is_lost: false,
            slow_disk: None,
            late_calls: 0,
            failures: Vec::new(),
        };
        node.reconfigure("log.dirs", list(&node.disks))?;
        Ok(node)
    }

    /// Writes the correct configuration file.
    pub(crate) fn configure(&self) -> anyhow::Result<()> {
        self.write_config(self.properties.clone())
    }

    fn write_config(&self, entries: Properties) -> anyhow::Result<()> {
        fs::write(&self.config, properties(&Vec::from_iter(entries)))
            .with_context(|| format!("cannot write {}", self.config.display()))
    }

    /// Changes a value in the configuration file permanently.
    pub(crate) fn reconfigure(&mut self, key: &'static str, value: String) -> anyhow::Result<()> {
        self.properties.insert(key, value);
        self.configure()
    }

    /// Changes a value in the configuration file until the node is [configured](Self::configure) again.
    pub(crate) fn misconfigure(&self, key: &'static str, value: String) -> anyhow::Result<()> {
        let mut entries = self.properties.clone();
        entries.insert(key, value);
        self.write_config(entries)
    }

    /// Temporarily configures only these log directories.
    pub(crate) fn forget_disks_but(&self, disks: &[PathBuf]) -> anyhow::Result<()> {
        self.misconfigure("log.dirs", list(disks))
    }

    /// The node's identity for the proxy.
    pub(crate) fn party(&self) -> Party {
        Party {
            id: self.id,
            process: Arc::clone(&self.process),
        }
    }

    pub(crate) const fn is_running(&self) -> bool {
        self.child.is_some()
    }

    pub(crate) const fn is_paused(&self) -> bool {
        self.paused
    }

    /// Starts the process without waiting for it to be ready.
    pub(crate) fn start(&mut self) -> anyhow::Result<()> {
        if self.child.is_some() || self.is_lost {
            return Ok(());
        }
        let log = OpenOptions::new().create(true).append(true).open(&self.log);
        let log = log.with_context(|| format!("cannot open {}", self.log.display()))?;
        let mut command = Command::new(&self.binary);
        command
            .args(["server", "--config"])
            .arg(&self.config)
            .stdin(Stdio::null());
        if let Some(clock) = &self.clock {
            clock.give_to(&mut command);
        }
        let child = ServerNode::spawn_into(command, self.log.clone(), log.try_clone()?, log);
        self.process.store(child.pid(), Ordering::Relaxed);
        self.child = Some(child);
        Ok(())
    }

    /// Fails if the process has fewer than `expected` worker threads. Without `/proc` it checks nothing.
    pub(crate) fn check_workers(&self, expected: usize) -> anyhow::Result<()> {
        let pid = self.process.load(Ordering::Relaxed);
        let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else {
            return Ok(());
        };
        let names = threads.filter_map(|thread| fs::read_to_string(thread.ok()?.path().join("comm")).ok());
        // The runtime's few blocking threads have the same name.
        let workers = names.filter(|name| name.trim_end() == "ottla-worker").count();
        ensure!(
            workers >= expected,
            "{} has {workers} workers instead of {expected}",
            self.name
        );
        Ok(())
    }

    /// Kills the process with `kill -9` and waits until it is gone.
    pub(crate) fn kill(&mut self) -> anyhow::Result<()> {
        self.paused = false;
        let Some(mut child) = self.child.take() else {
            return Ok(());
        };
        self.begin_failure();
        child.signal("KILL");
        // The process dies during a delayed call, but if strace holds it there, only once strace detaches.
        self.disk_is_well()?;
        child.kill();
        self.has_ended(child.pid());
        Ok(())
    }

    /// Starts delaying some of the process's system calls.
    pub(crate) fn slow_down(&mut self, calls: LateCalls) -> anyhow::Result<()> {
        let Some(child) = &self.child else {
            return Ok(());
        };
        ensure!(
            self.slow_disk.is_none(),
            "the disk of {} is slow already",
            self.name
        );
        let slow = SlowDisk::attach(child.pid(), calls, self.log.with_extension("strace"))?;
        self.slow_disk = Some(slow);
        Ok(())
    }

    /// Stops delaying system calls.
    pub(crate) fn disk_is_well(&mut self) -> anyhow::Result<()> {
        if let Some(slow) = self.slow_disk.take() {
            self.late_calls += slow.detach()?;
        }
        Ok(())
    }

    fn begin_failure(&mut self) {
        let now = Instant::now();
        self.failures.push(now..=now);
    }

    fn extend_failure(&mut self, until: Instant) {
        if let Some(last) = self.failures.last_mut() {
            *last = *last.start()..=until;
        }
    }

    fn has_ended(&mut self, pid: u32) {
        self.extend_failure(Instant::now());
        self.process.store(0, Ordering::Relaxed);
        if self.clock.is_some() {
            Clock::clean_up_after(pid);
        }
    }

    /// Sends SIGTERM and waits for a clean shutdown. Fails if the node does not exit, or exits with an error.
    pub(crate) fn stop(&mut self) -> anyhow::Result<()> {
        match self.ask_to_end()? {
            Some(status) if !status.success() => {
                bail!(
                    "{} did not end in order: {status}\n{}",
                    self.name,
                    self.last_words()
                )
            }
            _ => Ok(()),
        }
    }

    /// Sends SIGTERM and returns the exit status, or `None` if no process was running. A process that does not exit in
    /// time is killed, which is an error. First waits until the process has installed its signal handler: on a busy
    /// machine, SIGTERM would otherwise simply terminate a process that has just started.
    pub(crate) fn ask_to_end(&mut self) -> anyhow::Result<Option<ExitStatus>> {
        let deadline = Instant::now() + ORDERLY_END;
        while self.child.as_ref().is_some_and(|child| !handles_sigterm(child)) && Instant::now() < deadline {
            std::thread::sleep(LOOK);
        }
        self.begin_failure();
        self.signal("TERM");
        while self.child.is_some() {
            if let Some(status) = self.ended() {
                return Ok(Some(status));
            }
            if Instant::now() > deadline {
                self.kill()?;
                bail!(
                    "{} did not end within {} s of SIGTERM",
                    self.name,
                    ORDERLY_END.as_secs()
                );
            }
            std::thread::sleep(LOOK);
        }
        Ok(None)
    }

    pub(crate) fn pause(&mut self) {
        self.begin_failure();
        self.signal("STOP");
        self.paused = self.child.is_some();
    }

    pub(crate) fn resume(&mut self) {
        self.paused = false;
        self.extend_failure(Instant::now() + NOTICES_FENCING);
        self.signal("CONT");
    }

    /// Removes all of the node's data. The node must be stopped.
    pub(crate) fn wipe(&self) -> anyhow::Result<()> {
        assert!(self.child.is_none(), "{} runs on the data that goes", self.name);
        fs::remove_dir_all(&self.folder).with_context(|| format!("cannot remove {}", self.folder.display()))
    }

    /// Kills the node and wipes its disks. It stays down until [`Node::replace`].
    pub(crate) fn lose(&mut self) -> anyhow::Result<()> {
        self.kill()?;
        self.is_lost = true;
        self.wipe()
    }

    /// Starts an empty replacement for a lost node.
    pub(crate) fn replace(&mut self) -> anyhow::Result<()> {
        self.is_lost = false;
        self.start()
    }

    /// The exit status, if the process has exited.
    pub(crate) fn ended(&mut self) -> Option<ExitStatus> {
        let child = self.child.as_mut()?;
        let (status, pid) = (child.exit_status()?, child.pid());
        self.child = None;
        self.has_ended(pid);
        Some(status)
    }

    /// The reason that the process printed when it refused to start or continue. Any exit other than code 1 with a
    /// message is an error.
    pub(crate) fn rejection(&self, status: ExitStatus) -> anyhow::Result<String> {
        let words = self.last_words();
        let reason = words.lines().rev().find_map(|line| line.strip_prefix(REJECTION));
        match reason {
            Some(reason) if status.code() == Some(1) => Ok(reason.to_owned()),
            _ => bail!("{} ended without a clear sentence: {status}\n{words}", self.name),
        }
    }

    /// Whether the node reports that it is ready.
    pub(crate) fn is_ready(&self) -> bool {
        Command::new(&self.binary)
            .args(["healthcheck", "--timeout", "1000", "--address"])
            .arg(self.address.to_string())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .status()
            .is_ok_and(|status| status.success())
    }

    /// The last lines of its log, for error reports. Includes a panic's message but not its backtrace.
    pub(crate) fn last_words(&self) -> String {
        let bytes = fs::read(&self.log).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let lines: Vec<_> = text.lines().filter(|line| !line.starts_with(' ')).collect();
        lines[lines.len().saturating_sub(10)..].join("\n")
    }

    /// Signals only a child that has not been reaped, so its pid cannot belong to another process.
    fn signal(&self, name: &str) {
        if let Some(child) = &self.child {
            child.signal(name);
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Err(error) = self.kill() {
            eprintln!("chaos: {error:#}");
        }
    }
}

/// Formats paths as a list for a properties file.
fn list(disks: &[PathBuf]) -> String {
    let disks: Vec<_> = disks.iter().map(|disk| disk.display().to_string()).collect();
    disks.join(",")
}

/// Whether the process has a handler for SIGTERM (bit 14 of the mask in `/proc`). Also true if it has exited.
fn handles_sigterm(child: &ServerNode) -> bool {
    let Ok(status) = fs::read_to_string(format!("/proc/{}/status", child.pid())) else {
        return true;
    };
    let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:"));
    // A process that has exited has no such line, or an empty mask and no memory.
    let ended = !status.contains("VmSize:");
    ended
        || caught
            .is_none_or(|mask| u64::from_str_radix(mask.trim(), 16).is_ok_and(|mask| mask & (1 << 14) != 0))
}
