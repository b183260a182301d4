//! The result of comparing one partition.

use std::{fmt, ops::RangeInclusive};

use protocol::Offset;

/// One of the two clusters that are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterSide {
    /// The cluster that was copied.
    Source,
    /// The Ottla cluster that holds the copy.
    Target,
}

impl fmt::Display for ClusterSide {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Source => "the source",
            Self::Target => "the target",
        })
    }
}

/// A number of offsets, with the first few ranges that they form.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OffsetRanges {
    /// The number of offsets, including those in ranges that are not listed.
    pub count: u64,
    /// The first [`OffsetRanges::MAX_LISTED`] ranges.
    pub listed: Vec<RangeInclusive<i64>>,
}

impl OffsetRanges {
    /// The most ranges that are listed.
    pub const MAX_LISTED: usize = 10;

    /// Adds the offsets from `start` up to but excluding `end`, if there are any.
    pub(super) fn add(&mut self, start: Offset, end: Offset) {
        let Some(count @ 1..) = end.distance_from(start) else {
            return;
        };
        self.count = self.count.saturating_add(count);
        let has_room = self.listed.len() < Self::MAX_LISTED;
        match self.listed.last_mut() {
            Some(last) if *last.end() + 1 == start.0 => *last = *last.start()..=end.0 - 1,
            _ if has_room => self.listed.push(start.0..=end.0 - 1),
            _ => {}
        }
    }
}

/// Formats the ranges as in `0-9, 15 and 3 more`.
impl fmt::Display for OffsetRanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut unlisted = self.count;
        for (index, range) in self.listed.iter().enumerate() {
            write!(f, "{}{}", if index == 0 { "" } else { ", " }, range.start())?;
            if range.end() > range.start() {
                write!(f, "-{}", range.end())?;
            }
            unlisted = unlisted.saturating_sub(range.end().abs_diff(*range.start()) + 1);
        }
        if unlisted > 0 {
            write!(f, " and {unlisted} more")?;
        }
        Ok(())
    }
}

/// The place at which two logs contradict each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The offset of the record, or the base offset of the batch.
    pub offset: Offset,
    /// What differs. It never quotes a record's contents.
    pub reason: String,
}

/// What the comparison of one partition found. The comparison stops at the first difference or error.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionReport {
    /// The records, including transaction markers, that were read from both clusters and are equal.
    pub verified_records: u64,
    /// The first difference.
    pub difference: Option<Difference>,
    /// Whether the target lacks the topic or the partition.
    pub is_absent: bool,
    /// Whether only the target has the partition.
    pub is_extra: bool,
    /// Offsets that the source has and the target lacks, unless compaction can explain it.
    pub missing: OffsetRanges,
    /// Offsets that the source has and a compacted target lacks. Nothing shows whether compaction removed them.
    pub compacted_in_target: OffsetRanges,
    /// Offsets that only the target has: the source has deleted or compacted them, or ends before them.
    pub only_in_target: OffsetRanges,
    /// How far the target's end offset is below the source's.
    pub lag: u64,
    /// Why the partition could not be read to its end.
    pub error: Option<String>,
}

/// The summary of a [`PartitionReport`], ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum VerifyOutcome {
    /// Both logs have the same records at the same offsets.
    Equal,
    /// The records that both logs have are equal. Others cannot be compared, because of retention, compaction or later
    /// writes to the target.
    Partial,
    /// The target's log ends before the source's.
    Lagging,
    /// One of the logs could not be read.
    Unreadable,
    /// The target lacks the partition, or records below its end offset.
    Missing,
    /// A batch differs or is corrupt.
    Different,
}

impl VerifyOutcome {
    /// The outcome's name in a command's output.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Equal => "equal",
            Self::Partial => "partial",
            Self::Lagging => "lagging",
            Self::Unreadable => "unreadable",
            Self::Missing => "missing",
            Self::Different => "different",
        }
    }
}

impl PartitionReport {
    pub(super) fn unreadable(side: ClusterSide, error: impl fmt::Display) -> Self {
        let mut report = Self::default();
        report.fail(side, error);
        report
    }

    pub(super) fn fail(&mut self, side: ClusterSide, error: impl fmt::Display) {
        self.error
            .get_or_insert_with(|| format!("cannot read {side}: {error}"));
    }

    /// The worst thing that the report contains.
    pub fn outcome(&self) -> VerifyOutcome {
        if self.difference.is_some() {
            VerifyOutcome::Different
        } else if self.is_absent || self.missing.count > 0 {
            VerifyOutcome::Missing
        } else if self.error.is_some() {
            VerifyOutcome::Unreadable
        } else if self.lag > 0 {
            VerifyOutcome::Lagging
        } else if self.is_extra || self.compacted_in_target.count > 0 || self.only_in_target.count > 0 {
            VerifyOutcome::Partial
        } else {
            VerifyOutcome::Equal
        }
    }

    /// Everything that keeps the partition from being equal, in words.
    pub fn details(&self) -> Vec<String> {
        let mut details = Vec::new();
        if let Some(Difference { offset, reason }) = &self.difference {
            details.push(format!("offset {offset}: {reason}"));
        }
        if self.is_absent {
            details.push("the target does not have this partition".to_owned());
        }
        if self.is_extra {
            details.push("the source does not have this partition".to_owned());
        }
        details.extend(self.error.clone());
        for (label, ranges) in [
            ("missing in the target", &self.missing),
            (
                "not compared, absent from the compacted target",
                &self.compacted_in_target,
            ),
            ("not compared, absent from the source", &self.only_in_target),
        ] {
            if ranges.count > 0 {
                details.push(format!("{label}: {ranges}"));
            }
        }
        details
    }
}
