//! Runs admin commands of the binary under test during a chaos run.

use std::{
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};

const LOOK: Duration = Duration::from_millis(20);
/// The timeout for a retried command to succeed, even if nodes are killed and restarted meanwhile.
const TIMEOUT: Duration = Duration::from_secs(180);
const AGAIN: Duration = Duration::from_millis(200);

/// The admin CLI for one cluster.
#[derive(Debug)]
pub(crate) struct Tool {
    pub(crate) binary: PathBuf,
    pub(crate) bootstrap: String,
}

impl Tool {
    /// Retries a command until it succeeds.
    pub(crate) fn insist(&self, command: &[&str]) -> anyhow::Result<()> {
        self.insist_on_any(&[command])
    }

    /// Tries the commands in turn until one succeeds.
    pub(crate) fn insist_on_any(&self, commands: &[&[&str]]) -> anyhow::Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        let is_late = || Instant::now() > deadline;
        for command in commands.iter().cycle() {
            if run_until(&self.binary, &self.bootstrap, command, is_late)? {
                break;
            }
            ensure!(!is_late(), "`ottla {}` never succeeded", commands[0].join(" "));
            std::thread::sleep(AGAIN);
        }
        Ok(())
    }
}

/// Runs a command until it exits or `stop` is set. Returns whether it succeeded; some fail during controller elections.
pub(crate) fn run(
    binary: &Path,
    bootstrap: &str,
    arguments: &[&str],
    stop: &AtomicBool,
) -> anyhow::Result<bool> {
    run_until(binary, bootstrap, arguments, || stop.load(Ordering::Relaxed))
}

fn run_until(
    binary: &Path,
    bootstrap: &str,
    arguments: &[&str],
    is_over: impl Fn() -> bool,
) -> anyhow::Result<bool> {
    let mut command = Command::new(binary)
        .args(arguments)
        .args(["--bootstrap-server", bootstrap])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .with_context(|| format!("cannot run {}", binary.display()))?;
    loop {
        if let Some(status) = command.try_wait()? {
            return Ok(status.success());
        }
        if is_over() {
            command.kill()?;
            command.wait()?;
            return Ok(false);
        }
        std::thread::sleep(LOOK);
    }
}
