//! `ottla doctor`: connects like a client, queries every node, and reports problems with suggested fixes.
//!
//! `gather` does all I/O and returns a `CollectedDiagnostics`. `checks` is a pure function from that to a `DoctorReport`.

mod checks;
mod gather;
mod observation;
mod report;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use protocol::grpc::DISK_STALL_TIME;

use super::OutputFormat;
use super::bootstrap::{BootstrapOptions, block_on};
use gather::gather;
use report::{DoctorReport, HealthVerdict};

use crate::printable::eprint_line;

/// How long a broker reuses a diagnosis, which another client may have requested.
const DIAGNOSIS_CACHE_TIME: Duration = Duration::from_secs(1);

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
    #[arg(long, value_name = "SECONDS", default_value_t = 2)]
    #[arg(value_parser = |text: &str| crate::unit_options::seconds(text, 1..=3600))]
    interval: u64,
    /// Fail only on problems that make a rolling restart unsafe, and list the others as notes. Always checks twice, at
    /// least 4 seconds apart.
    #[arg(long, env = "OTTLA_DOCTOR_BEFORE_RESTART")]
    before_restart: bool,
    /// Check again until no problem is found, for at most this long, such as 5m. Only the last report is printed.
    #[arg(long, value_name = "DURATION", value_parser = |text: &str| crate::unit_options::seconds(text, 0..=604_800))]
    wait: Option<u64>,
}

impl DoctorArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> ExitCode {
        match self.examine_until_healthy() {
            Ok(report) => {
                let text = if self.is_json() {
                    crate::printable::printable_json(&report.json())
                } else {
                    report.to_string()
                };
                crate::standard_output::print(&text);
                if let Err(error) = crate::standard_output::check() {
                    eprint_line!("ottla: {}", crate::error_message(&error));
                    if report.verdict() == HealthVerdict::Healthy {
                        return HealthVerdict::Unknown.into();
                    }
                }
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

    /// How long to wait for the second check, or `None` if the `first` one is enough.
    fn pause_after(&self, first: HealthVerdict) -> Option<Duration> {
        let interval = Duration::from_secs(self.interval);
        if self.before_restart {
            // A node that has just failed still looks healthy. After this pause, only responses that a node has sent
            // since the first check count, and the writes that the first check started have finished or stalled.
            Some(interval.max(checks::SILENT_AFTER.max(DISK_STALL_TIME) + DIAGNOSIS_CACHE_TIME))
        } else {
            (first != HealthVerdict::Healthy).then_some(interval)
        }
    }

    fn examine_until_healthy(&self) -> anyhow::Result<DoctorReport> {
        let deadline = Instant::now() + Duration::from_secs(self.wait.unwrap_or(0));
        let mut awaited = None;
        loop {
            let report = self.examine()?;
            if report.verdict() == HealthVerdict::Healthy || Instant::now() >= deadline {
                return Ok(report);
            }
            if let Some(first) = report.findings.first()
                && awaited.replace((first.check, first.subject.clone()))
                    != Some((first.check, first.subject.clone()))
            {
                eprint_line!("ottla: waiting: {}", first.problem);
            }
            std::thread::sleep(DIAGNOSIS_CACHE_TIME);
        }
    }

    fn examine(&self) -> anyhow::Result<DoctorReport> {
        let config = self.bootstrap.target().client_config_during_outage()?;
        let addresses = self.bootstrap.addresses(&config)?;
        let validate = if self.before_restart {
            checks::validate_restart
        } else {
            checks::validate
        };
        // Scripts select findings by their subject, so JSON has one for each topic.
        let by_cause = !self.is_json();
        block_on(async {
            if self.before_restart {
                // A cached diagnosis starts no test writes. Wait until any that predates this command has ended and expired.
                gather(&config, &addresses, by_cause, self.before_restart).await;
                tokio::time::sleep(DIAGNOSIS_CACHE_TIME).await;
            }
            let first = gather(&config, &addresses, by_cause, self.before_restart).await;
            let report = validate(&first);
            let Some(pause) = self.pause_after(report.verdict()) else {
                return report;
            };
            tokio::time::sleep(pause).await;
            let second = gather(&config, &addresses, by_cause, self.before_restart)
                .await
                .after(&first);
            validate(&second).confirmed_by(&report)
        })
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        doctor: DoctorArgs,
    }

    #[test]
    fn a_healthy_first_check_is_not_enough_before_a_restart() {
        for (line, first, seconds) in [
            ("doctor", HealthVerdict::Healthy, None),
            ("doctor", HealthVerdict::Unknown, Some(2)),
            ("doctor --before-restart", HealthVerdict::Healthy, Some(4)),
            (
                "doctor --before-restart --interval=1",
                HealthVerdict::Unhealthy,
                Some(4),
            ),
            (
                "doctor --before-restart --interval=9",
                HealthVerdict::Healthy,
                Some(9),
            ),
        ] {
            let doctor = Command::parse_from(line.split(' ')).doctor;
            assert_eq!(
                doctor.pause_after(first),
                seconds.map(Duration::from_secs),
                "{line}"
            );
        }
    }
}
