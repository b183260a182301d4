//! Runs the doctor until it gives the expected report. A cluster needs time to detect a fault, and a busy machine
//! causes transient ones.

use std::process::Command;
use std::time::{Duration, Instant};

use regex::Regex;
use serde_json::Value;

use harness::server_node::ottla;

/// The timeout for one step, allowing for a busy machine.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) fn doctor(bootstrap: impl ToString) -> Command {
    let mut command = ottla(&["doctor", "--json", "--interval", "1"]);
    command
        .args(["--bootstrap-server", &bootstrap.to_string()])
        .env_remove("OTTLA_COMMAND_CONFIG");
    command
}

/// Waits for a report of exactly these lines: `check: problem`, then `unchecked: subject: reason`. `…` stands for any
/// text. Returns the next steps.
pub(crate) fn expect(doctor: &mut Command, expected: &[&str]) -> String {
    let pattern = regex::escape(&expected.join("\n")).replace('…', ".+");
    let pattern = Regex::new(&format!("^{pattern}$")).unwrap();
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let (lines, next_steps) = run(doctor);
        println!("{lines}\n");
        if pattern.is_match(&lines) {
            return next_steps;
        }
        assert!(
            Instant::now() < deadline,
            "expected {expected:#?}, found:\n{lines}"
        );
    }
}

/// Runs the doctor once. Returns the lines that `expect` compares, and the next steps.
pub(crate) fn run(doctor: &mut Command) -> (String, String) {
    let output = doctor.output().unwrap();
    let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    let [findings, unchecked] = ["findings", "unchecked"].map(|key| report[key].as_array().unwrap());
    let (status, code) = match (findings.len(), unchecked.len()) {
        (0, 0) => ("healthy", 0),
        (0, _) => ("unknown", 2),
        _ => ("unhealthy", 1),
    };
    assert_eq!(
        (text(&report, "status"), output.status.code()),
        (status, Some(code))
    );
    let next_steps: Vec<_> = findings.iter().map(|found| text(found, "next_step")).collect();
    assert!(next_steps.iter().all(|step| step.ends_with('.')), "{report:#}");
    let lines: Vec<String> = findings
        .iter()
        .map(|found| format!("{}: {}", text(found, "check"), text(found, "problem")))
        // The tests cannot control the free disk space of the machine that runs them.
        .filter(|line| !line.ends_with("% free."))
        .chain(unchecked.iter().map(|skipped| {
            format!(
                "unchecked: {}: {}",
                text(skipped, "subject"),
                text(skipped, "reason")
            )
        }))
        .collect();
    (lines.join("\n"), next_steps.join("\n"))
}

fn text<'a>(object: &'a Value, key: &str) -> &'a str {
    object[key].as_str().unwrap()
}
