//! The result of the check.

use std::{collections::BTreeMap, fmt::Display};

use protocol::ClusterId;

use super::CopyEstimate;

/// How much a finding matters, from most to least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FindingLevel {
    /// The move would fail, or would lose data or clients.
    Blocker,
    /// The move needs a decision or a manual step.
    Warning,
    /// Something could not be inspected.
    Unchecked,
    /// A fact that is useful for planning the move.
    Note,
}

impl FindingLevel {
    /// The level's name in a command's output.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Blocker => "blocker",
            Self::Warning => "warning",
            Self::Unchecked => "unchecked",
            Self::Note => "note",
        }
    }
}

/// One problem, with all resources that have it. Its text may come from the source, and must be escaped for display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckFinding {
    /// How much it matters.
    pub level: FindingLevel,
    /// The stable name of the check, such as `topic-config`.
    pub check: &'static str,
    /// The topics, partitions, groups or other resources.
    pub subjects: Vec<String>,
    /// What was found.
    pub problem: String,
    /// What the operator can do.
    pub next_step: &'static str,
}

/// The overall result of the check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckVerdict {
    /// There is no blocker, and every read succeeded.
    Ready,
    /// There is a blocker.
    Blocked,
    /// No blocker was found, but something could not be inspected.
    Incomplete,
}

/// The size of the source, and the findings about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckReport {
    /// The source's cluster id.
    pub cluster_id: ClusterId,
    /// The number of live brokers.
    pub brokers: usize,
    /// The number of selected topics.
    pub topics: usize,
    /// The number of their partitions.
    pub partitions: usize,
    /// Disk space and copy time, unless the size of some partition is unknown.
    pub estimate: Option<CopyEstimate>,
    /// The findings, sorted by level.
    pub findings: Vec<CheckFinding>,
}

impl CheckReport {
    /// The overall result.
    pub fn verdict(&self) -> CheckVerdict {
        let has = |level| self.findings.iter().any(|finding| finding.level == level);
        if has(FindingLevel::Blocker) {
            CheckVerdict::Blocked
        } else if has(FindingLevel::Unchecked) {
            CheckVerdict::Incomplete
        } else {
            CheckVerdict::Ready
        }
    }
}

/// Collects findings, and merges those that differ only in their subjects.
#[derive(Debug, Default)]
pub(super) struct FindingCollector(BTreeMap<(FindingLevel, &'static str, String, &'static str), Vec<String>>);

impl FindingCollector {
    /// Records a problem of these subjects. It does nothing if there are none.
    pub(super) fn add(
        &mut self,
        level: FindingLevel,
        check: &'static str,
        subjects: impl IntoIterator<Item: Display>,
        problem: impl Display,
        next_step: &'static str,
    ) {
        let mut subjects = subjects.into_iter().map(|subject| subject.to_string()).peekable();
        if subjects.peek().is_some() {
            self.0
                .entry((level, check, problem.to_string(), next_step))
                .or_default()
                .extend(subjects);
        }
    }

    /// Returns the value of a read. If the read failed, it records that `subject` could not be inspected.
    pub(super) fn inspected<'a, T>(
        &mut self,
        check: &'static str,
        subject: impl Display,
        result: &'a Result<T, impl Display>,
    ) -> Option<&'a T> {
        if let Err(error) = result {
            let next_step = "Fix the cause, such as a missing ACL, and run the check again.";
            self.add(FindingLevel::Unchecked, check, [subject], error, next_step);
        }
        result.as_ref().ok()
    }

    pub(super) fn into_sorted(self) -> Vec<CheckFinding> {
        let findings = self
            .0
            .into_iter()
            .map(|((level, check, problem, next_step), mut subjects)| {
                subjects.sort_unstable();
                subjects.dedup();
                CheckFinding {
                    level,
                    check,
                    subjects,
                    problem,
                    next_step,
                }
            });
        findings.collect()
    }
}
