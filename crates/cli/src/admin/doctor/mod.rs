//! `ottla doctor`: connects like a client, queries every node, and reports problems with suggested fixes.
//!
//! `gather` does all I/O and returns a `CollectedDiagnostics`. `checks` is a pure function from that to a `DoctorReport`.

mod checks;
mod gather;
mod observation;
mod report;

use std::{io::Write, process::ExitCode, time::Duration};

use super::OutputFormat;
use super::bootstrap::{BootstrapOptions, block_on};
use gather::gather;
use report::{DoctorReport, HealthVerdict};

use crate::printable::eprint_line;

/// The arguments of `ottla doctor`.
#[derive(Debug, clap::Args)]
pub struct DoctorArgs {
    #[command(flatten)]
    bootstrap: BootstrapOptions,
    /// The output format. The JSON report is one object.
    #[arg(long, value_enum, default_value_t = OutputFormat::Table)]
    output: OutputFormat,
    /// The same as --output json.
    #[arg(long, conflicts_with = "output")]
    json: bool,
    /// Seconds between the two checks. A problem is reported only if both find it.
    // Brokers cache a diagnosis for one second, so an earlier second check would get the same result.
    #[arg(long, value_name = "SECONDS", default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..=3600))]
    interval: u64,
    /// Fail only on problems that make a rolling restart unsafe, and list the others as notes.
    #[arg(long, env = "OTTLA_DOCTOR_BEFORE_RESTART")]
    before_restart: bool,
}

impl DoctorArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> ExitCode {
        match self.examine() {
            Ok(report) => {
                let text = if self.is_json() {
                    crate::printable::printable_json(&report.json())
                } else {
                    report.to_string()
                };
                // A broken pipe, as with `| head`, is not a failure.
                let _ = writeln!(std::io::stdout(), "{text}");
                report.verdict().into()
            }
            // Other commands fail with exit code 1, but here 1 means that the cluster has a problem.
            Err(error) => {
                eprint_line!("ottla: {}", crate::error_message(&error));
                HealthVerdict::Unknown.into()
            }
        }
    }

    fn is_json(&self) -> bool {
        self.json || self.output == OutputFormat::Json
    }

    fn examine(&self) -> anyhow::Result<DoctorReport> {
        let config = self.bootstrap.client_config()?;
        let addresses = self.bootstrap.addresses(&config)?;
        let validate = if self.before_restart {
            checks::validate_restart
        } else {
            checks::validate
        };
        // Scripts select findings by their subject, so JSON has one for each topic.
        let by_cause = !self.is_json();
        block_on(async {
            let first = validate(&gather(&config, &addresses, by_cause).await);
            if first.verdict() == HealthVerdict::Healthy {
                return first;
            }
            tokio::time::sleep(Duration::from_secs(self.interval)).await;
            validate(&gather(&config, &addresses, by_cause).await).confirmed_by(&first)
        })
    }
}
