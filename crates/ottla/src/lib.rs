//! The `ottla` program: parses arguments, starts roles, prints tables.
//!
//! A library for the build's sake: cargo begins one while `broker` is still being optimised, and a binary only afterwards.

// Output goes through `printable`, which escapes text that a client chose.
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

mod commands;
mod config;
mod logging;
mod printable;
mod roles;

use std::process::ExitCode;

use clap::Parser;

use commands::Command;

/// Ottla: a Kafka-compatible event streaming cluster in one binary.
#[derive(Debug, Parser)]
#[command(name = "ottla", version, arg_required_else_help = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

/// Parses the command line and runs the command.
pub fn run() -> ExitCode {
    let arguments = Arguments::parse();
    match arguments.command.run() {
        Ok(code) => code,
        Err(error) => {
            printable::eprint_report(&format!("ottla: {}", sentence(&error)));
            ExitCode::FAILURE
        }
    }
}

/// Joins an error and its causes into one message, skipping causes that an outer error already includes.
fn sentence(error: &anyhow::Error) -> String {
    let mut sentence = String::new();
    for cause in error.chain().map(ToString::to_string) {
        if sentence.is_empty() {
            sentence = cause;
        } else if !sentence.contains(&cause) {
            sentence.push_str(": ");
            sentence.push_str(&cause);
        }
    }
    sentence
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[test]
    fn a_cause_is_said_once() {
        let told = anyhow!("no space")
            .context("cannot write x: no space")
            .context("cannot start");
        assert_eq!(sentence(&told), "cannot start: cannot write x: no space");
        let untold = anyhow!("no space").context("cannot write x");
        assert_eq!(sentence(&untold), "cannot write x: no space");
    }
}
