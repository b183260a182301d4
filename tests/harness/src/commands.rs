//! Runs commands and waits for conditions.

use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{env, thread};

/// The timeout for one step of a test. It is generous, because the machine may be busy.
pub const TIMEOUT: Duration = Duration::from_secs(180);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The binary that Cargo built for the running test. Older versions of Cargo set no variable at run time.
pub(crate) fn binary() -> PathBuf {
    let beside_tests = || {
        env::current_exe()
            .unwrap()
            .parent()
            .unwrap()
            .with_file_name("ottla")
    };
    env::var_os("CARGO_BIN_EXE_ottla").map_or_else(beside_tests, PathBuf::from)
}

/// Runs a command that must succeed, and returns its standard output.
pub fn succeed(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {stderr}");
    String::from_utf8(output.stdout).unwrap()
}

/// Runs a command, and returns whether it succeeded and its standard output followed by its standard error.
pub fn attempt(command: &mut Command) -> (bool, String) {
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat());
    (output.status.success(), text.unwrap())
}

/// Polls `condition` until it holds, for at most [`TIMEOUT`].
pub fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        thread::sleep(POLL_INTERVAL);
    }
}
