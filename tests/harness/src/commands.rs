//! Runs commands and waits for conditions.

use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{env, thread};

/// The timeout for one step of a test. It is generous, because the machine may be busy.
pub const TIMEOUT: Duration = Duration::from_secs(180);
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(20);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The binary that Cargo built for the running test.
pub(crate) fn binary() -> PathBuf {
    env::var_os("CARGO_BIN_EXE_ottla")
        .expect("Cargo runs the tests")
        .into()
}

/// Runs a command that must succeed, and returns its standard output.
///
/// A listing is repeated while it lacks a broker that responded too late, as one does on a busy machine.
pub fn succeed(command: &mut Command) -> String {
    let started = Instant::now();
    loop {
        let output = command.output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        let lacks_broker =
            stderr.contains("the list is not complete") && stderr.contains("the broker does not respond");
        if output.status.success() || !lacks_broker || started.elapsed() > TIMEOUT {
            assert!(output.status.success(), "{command:?}: {stderr}");
            return String::from_utf8(output.stdout).unwrap();
        }
    }
}

/// Runs a command, and returns whether it succeeded and its standard output followed by its standard error.
pub fn attempt(command: &mut Command) -> (bool, String) {
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat());
    (output.status.success(), text.unwrap())
}

/// Polls `condition` until it holds, for at most [`TIMEOUT`]. The interval grows, because many conditions start a process.
pub fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let started = Instant::now();
    while !condition() {
        assert!(started.elapsed() < TIMEOUT, "timed out waiting until {what}");
        thread::sleep((started.elapsed() / 4).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL));
    }
}
