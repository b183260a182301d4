//! The doctor's findings, as text, as JSON and as an exit code.

use std::{fmt, process::ExitCode};

use serde::{Serialize, Serializer};
use serde_json::{Value, json};

use crate::printable::printable;

/// The kinds of checks that `ottla doctor` reports on, ordered so that likely causes are listed before their effects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum CheckKind {
    Panic,
    Bootstrap,
    Dns,
    Protocol,
    Tls,
    RejectedFile,
    Login,
    IdentityProvider,
    AdvertisedAddress,
    Quorum,
    InternalPort,
    Acl,
    Broker,
    Disk,
    FileLimit,
    ClientState,
    Clock,
    Version,
    Configuration,
    MinIsr,
    Partition,
    Damage,
    Scrubber,
    Audit,
    Rack,
    Balance,
    Mirror,
    Tier,
    Table,
    ShareGroup,
    GroupLag,
    IdleGroup,
    PausedGroup,
    UnprocessedRecords,
}

impl CheckKind {
    const fn name(self) -> &'static str {
        match self {
            Self::Panic => "panic",
            Self::Bootstrap => "bootstrap",
            Self::Dns => "dns",
            Self::Protocol => "protocol",
            Self::Tls => "tls",
            Self::RejectedFile => "rejected-file",
            Self::Login => "login",
            Self::IdentityProvider => "identity-provider",
            Self::AdvertisedAddress => "advertised-address",
            Self::Quorum => "quorum",
            Self::InternalPort => "internal-port",
            Self::Acl => "acl",
            Self::Broker => "broker",
            Self::Disk => "disk",
            Self::FileLimit => "file-limit",
            Self::ClientState => "client-state",
            Self::Clock => "clock",
            Self::Configuration => "configuration",
            Self::Version => "version",
            Self::MinIsr => "min-isr",
            Self::Partition => "partition",
            Self::Damage => "damage",
            Self::Scrubber => "scrubber",
            Self::Audit => "audit",
            Self::Rack => "rack",
            Self::Mirror => "mirror",
            Self::Tier => "tier",
            Self::Table => "table",
            Self::ShareGroup => "share-group",
            Self::GroupLag => "group-lag",
            Self::IdleGroup => "idle-group",
            Self::PausedGroup => "paused-group",
            Self::UnprocessedRecords => "unprocessed-records",
            Self::Balance => "balance",
        }
    }
}

impl Serialize for CheckKind {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum FindingSeverity {
    /// Client requests are failing.
    Critical,
    /// Client requests are not failing yet.
    Warning,
    /// A risk that an operator may have accepted deliberately. The cluster can still be reported as healthy.
    Note,
}

/// One problem that `ottla doctor` found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Finding {
    pub(super) level: FindingSeverity,
    pub(super) check: CheckKind,
    /// The affected resource, such as a broker or topic. Together with `check`, it identifies the same problem in two
    /// successive runs of the checks, even if the numbers in its description change.
    pub(super) subject: String,
    pub(super) problem: String,
    pub(super) next_step: String,
}

/// A check that `ottla doctor` could not complete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct SkippedCheck {
    pub(super) subject: String,
    pub(super) reason: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum HealthVerdict {
    Healthy = 0,
    Unhealthy = 1,
    Unknown = 2,
}

impl From<HealthVerdict> for ExitCode {
    fn from(verdict: HealthVerdict) -> Self {
        Self::from(verdict as u8)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DoctorReport {
    pub(super) findings: Vec<Finding>,
    pub(super) unchecked: Vec<SkippedCheck>,
    pub(super) notes: Vec<Finding>,
    /// Notes that every healthy cluster has. Only the JSON report lists them.
    pub(super) routine_notes: Vec<Finding>,
}

impl DoctorReport {
    pub(super) fn add(&mut self, finding: Finding) {
        self.findings.push(finding);
    }

    pub(super) fn skip(&mut self, subject: impl ToString, reason: impl ToString) {
        self.unchecked.push(SkippedCheck {
            subject: subject.to_string(),
            reason: reason.to_string(),
        });
    }

    /// Keeps only the findings that the `earlier` report also has. A new finding may be transient, so it is listed as a
    /// skipped check, which still rules out a "healthy" verdict.
    pub(super) fn confirmed_by(mut self, earlier: &Self) -> Self {
        for finding in std::mem::take(&mut self.findings) {
            let mut seen = earlier.findings.iter();
            if seen.any(|seen| seen.check == finding.check && seen.subject == finding.subject) {
                self.add(finding);
            } else {
                let problem = finding.problem.trim_end_matches('.');
                self.skip(
                    &finding.subject,
                    format!(
                        "this problem was seen only once and may be transient, so run `ottla doctor` again: \
                        {problem}"
                    ),
                );
            }
        }
        self
    }

    pub(super) fn verdict(&self) -> HealthVerdict {
        if !self.findings.is_empty() {
            HealthVerdict::Unhealthy
        } else if self.unchecked.is_empty() {
            HealthVerdict::Healthy
        } else {
            HealthVerdict::Unknown
        }
    }

    pub(super) fn json(&self) -> Value {
        let notes: Vec<_> = self.notes.iter().chain(&self.routine_notes).collect();
        json!({ "status": self.verdict(), "findings": self.findings, "unchecked": self.unchecked, "notes": notes })
    }
}

impl fmt::Display for DoctorReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for finding in self.findings.iter().chain(&self.notes) {
            let level = match finding.level {
                FindingSeverity::Critical => "critical",
                FindingSeverity::Warning => "warning",
                FindingSeverity::Note => "note",
            };
            writeln!(
                f,
                "{level} [{}] {}",
                finding.check.name(),
                printable(&finding.problem)
            )?;
            writeln!(f, "  {}\n", printable(&finding.next_step))?;
        }
        for SkippedCheck { subject, reason } in &self.unchecked {
            writeln!(
                f,
                "Could not be checked: {}: {}.",
                printable(subject),
                printable(reason)
            )?;
        }
        match (self.verdict(), self.findings.len()) {
            (HealthVerdict::Healthy, _)
                if self.notes.iter().any(|note| note.check == CheckKind::GroupLag) =>
            {
                write!(f, "The cluster is healthy, but consumers are behind.")
            }
            (HealthVerdict::Healthy, _)
                if self
                    .notes
                    .iter()
                    .any(|note| note.check == CheckKind::UnprocessedRecords) =>
            {
                write!(f, "The cluster is healthy, but groups have unprocessed records.")
            }
            (HealthVerdict::Healthy, _) => write!(f, "No problems found."),
            (HealthVerdict::Unknown, _) => write!(f, "No problems found in what could be checked."),
            (HealthVerdict::Unhealthy, 1) => write!(f, "1 problem found."),
            (HealthVerdict::Unhealthy, count) => write!(f, "{count} problems found."),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(subject: &str, problem: &str) -> DoctorReport {
        let mut report = DoctorReport::default();
        report.add(Finding {
            level: FindingSeverity::Warning,
            check: CheckKind::Clock,
            subject: subject.to_owned(),
            problem: problem.to_owned(),
            next_step: "Set it.".to_owned(),
        });
        report
    }

    #[test]
    fn a_problem_is_reported_only_if_seen_twice() {
        let first = report("broker 1", "95 s ahead.");
        let again = report("broker 1", "96 s ahead.");
        assert_eq!(again.clone().confirmed_by(&first), again);
        assert_eq!(
            DoctorReport::default().confirmed_by(&first).verdict(),
            HealthVerdict::Healthy
        );
        let another = report("broker 2", "95 s ahead.").confirmed_by(&first);
        assert_eq!(another.verdict(), HealthVerdict::Unknown);
        assert!(another.unchecked[0].reason.ends_with("95 s ahead"));
    }

    #[test]
    fn text_from_nodes_is_escaped() {
        let mut report = report("broker 1", "\x1b[2J.");
        report.skip("broker 2", "a\nb");
        assert_eq!(
            report.to_string(),
            "warning [clock] \\u{1b}[2J.\n  Set it.\n\nCould not be checked: broker 2: a\\nb.\n1 problem found."
        );
    }
}
