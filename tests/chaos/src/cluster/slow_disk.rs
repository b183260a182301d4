//! Simulates a slow disk by attaching strace to a process and delaying individual system calls.

use std::{
    fs,
    path::PathBuf,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::Context;
use rustix::process::{Pid, Signal, kill_process};

/// The timeout for strace to attach to all threads. If a busy machine takes longer, it is too late for this fault.
const TAKES_HOLD: Duration = Duration::from_secs(5);
/// The timeout for strace to detach and exit, after which it is killed.
const LETS_GO: Duration = Duration::from_secs(10);
const LOOK: Duration = Duration::from_millis(10);

/// Which system calls are delayed, and by how much.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LateCalls {
    /// Comma-separated names of system calls.
    pub(crate) names: &'static str,
    pub(crate) by: Duration,
    /// The number of the first delayed call. After it, every `step`th call is delayed.
    pub(crate) first: u64,
    pub(crate) step: u64,
}

/// An strace process that delays another process's calls.
#[derive(Debug)]
pub(crate) struct SlowDisk {
    strace: Child,
    /// strace's output, with one line per call.
    log: PathBuf,
}

impl SlowDisk {
    /// Attaches to a process; `log` is a new file.
    pub(crate) fn attach(pid: u32, calls: LateCalls, log: PathBuf) -> anyhow::Result<Self> {
        let LateCalls {
            names,
            by,
            first,
            step,
        } = calls;
        let mut strace = Command::new("strace")
            .args(["-f", "-qq", "-p", &pid.to_string(), "-o"])
            .arg(&log)
            .args(["-e", "signal=none", "-e", &format!("trace={names}")])
            .arg("-e")
            .arg(format!(
                "inject={names}:delay_exit={}:when={first}+{step}",
                by.as_micros()
            ))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .context("cannot start strace (Debian: apt-get install strace)")?;
        // If strace is stopped before it has attached, it leaks the child process with which it tests kernel features.
        let deadline = Instant::now() + TAKES_HOLD;
        while !is_traced(pid) && strace.try_wait()?.is_none() && Instant::now() < deadline {
            std::thread::sleep(LOOK);
        }
        Ok(Self { strace, log })
    }

    /// Detaches, which also releases a call that is being delayed. Returns the number of delayed calls that strace has
    /// logged.
    pub(crate) fn detach(mut self) -> anyhow::Result<usize> {
        let deadline = Instant::now() + LETS_GO;
        // If the process has died, strace has already exited.
        if self.strace.try_wait()?.is_none() {
            kill_process(Pid::from_child(&self.strace), Signal::TERM).context("cannot end strace")?;
        }
        while self.strace.try_wait()?.is_none() {
            // strace has been seen to hang if the process died meanwhile. Killing it makes the kernel detach.
            if Instant::now() > deadline {
                self.strace.kill().context("cannot kill strace")?;
                self.strace.wait().context("cannot wait for strace")?;
                break;
            }
            std::thread::sleep(LOOK);
        }
        let log = fs::read(&self.log).with_context(|| format!("cannot read {}", self.log.display()))?;
        let late = String::from_utf8_lossy(&log).matches("(DELAYED)").count();
        fs::remove_file(&self.log)?;
        Ok(late)
    }
}

/// Whether every thread of the process is traced. Also true if the process is gone.
fn is_traced(pid: u32) -> bool {
    let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else {
        return true;
    };
    threads.filter_map(Result::ok).all(|thread| {
        let status = fs::read_to_string(thread.path().join("status"));
        status.is_ok_and(|status| !status.contains("TracerPid:\t0\n")) || !thread.path().exists()
    })
}

impl Drop for SlowDisk {
    /// Kills strace, unless it has already detached.
    fn drop(&mut self) {
        let _ = self.strace.kill();
        let _ = self.strace.wait();
    }
}
