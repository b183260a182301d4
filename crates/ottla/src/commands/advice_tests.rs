//! Every command that the doctor, `top` or the console recommends is accepted by the real argument parser.

use std::fs;
use std::path::{Path, PathBuf};

use clap::Parser;
use clap::error::ErrorKind;
use regex::Regex;

/// The source paths that contain recommended commands, relative to `crates/`.
const SOURCES: [&str; 6] = [
    "broker-api/src/admin/health.rs",
    "broker-api/src/admin/health",
    "../console/src/pages",
    "controller/src/decisions/balancer/report.rs",
    "cli/src/admin/doctor/checks",
    "cli/src/admin/top",
];

fn files(path: PathBuf) -> Vec<PathBuf> {
    match fs::read_dir(&path) {
        Ok(entries) => entries.flat_map(|entry| files(entry.unwrap().path())).collect(),
        Err(_) => vec![path],
    }
}

#[test]
fn every_recommended_command_parses() {
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let command = Regex::new("(?:`|<Command>)(ottla [^`<]+)").unwrap();
    // Format arguments, and values that the operator fills in.
    let placeholder = Regex::new(r"\$?\{[\w.]*\}|\b[A-Z]{2,}\b").unwrap();
    let mut parsed = 0;
    for file in SOURCES.iter().flat_map(|source| files(crates.join(source))) {
        let text = fs::read_to_string(&file).unwrap();
        let code = text.lines().filter(|line| !line.trim_start().starts_with("//"));
        let code = code
            .map(|line| line.trim_end_matches('\\'))
            .collect::<Vec<_>>()
            .join(" ");
        for found in command.captures_iter(&code) {
            let line = placeholder.replace_all(&found[1], "1");
            if let Err(error) = crate::Arguments::try_parse_from(line.split_whitespace()) {
                assert_eq!(
                    error.kind(),
                    ErrorKind::DisplayHelp,
                    "{}: {line}: {error}",
                    file.display()
                );
            }
            parsed += 1;
        }
    }
    assert!(parsed >= 25, "only {parsed} commands were found");
}
