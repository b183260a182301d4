//! Child processes of `ottla dev`, which end with it even if it is killed.

use std::{
    os::unix::process::CommandExt,
    process::{Command, ExitCode, Stdio},
};

use anyhow::{Context, ensure};
use rustix::process::{Signal, getppid, set_parent_process_death_signal};

/// A command of this binary. The kernel kills it when the thread that has spawned it ends. It is in a process group of
/// its own, so that Ctrl-C reaches only its parent.
pub(super) fn command<'a>(arguments: impl IntoIterator<Item = &'a str>) -> anyhow::Result<Command> {
    let mut command = Command::new(std::env::current_exe().context("cannot find this program's file")?);
    command
        .args(["dev", "--child-of", &std::process::id().to_string()])
        .args(arguments)
        // They may name another cluster.
        .env_remove("OTTLA_PROFILE")
        .env_remove("OTTLA_COMMAND_CONFIG")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .process_group(0);
    Ok(command)
}

/// The child's side of [`command`]. It returns only with an error.
pub(super) fn execute(parent: &str, arguments: &[String]) -> anyhow::Result<ExitCode> {
    set_parent_process_death_signal(Some(Signal::KILL))?;
    let is_alive = getppid().is_some_and(|pid| pid.as_raw_nonzero().to_string() == parent);
    ensure!(is_alive, "process {parent} has exited");
    Err(Command::new(std::env::current_exe()?)
        .args(arguments)
        .exec()
        .into())
}
