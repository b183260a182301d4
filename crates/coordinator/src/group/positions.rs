//! The rules by which imports and truncations change a group's position, which is a committed offset or a share group's
//! start offset.
//!
//! A position that a link wrote follows the source. One that a client wrote is first only marked with the source's offset,
//! and is replaced when that offset changes. The later write therefore wins without comparing the clusters' clocks.

use std::collections::BTreeMap;

use protocol::grpc::v1::{
    GroupPositionReport, GroupPositionState, ImportedOffset, PositionLimit, SourceOffset,
};
use protocol::{Offset, PartitionIndex};

use super::records::{PositionOrigin, PositionWriter};

/// The longest delay of an import. A position that seems to be newer by more than this was written under a wrong clock.
const MAX_DELAY_MS: i64 = 60_000;
/// How often an unchanged copy is written again, so that it does not expire before the source's offset.
const REFRESH_MS: i64 = 3_600_000;

/// A group's position in one partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Position {
    pub(super) offset: Offset,
    pub(super) origin: Option<PositionOrigin>,
}

/// What an import does with one position.
#[derive(Clone, Copy, Debug)]
pub(super) enum ImportAction {
    Skip,
    /// A later read of the source has been stored already.
    Outdated,
    /// The position stays, and gets this origin.
    Mark(PositionOrigin),
    Replace(Option<PositionOrigin>),
}

impl Position {
    pub(super) fn writer(self) -> PositionWriter {
        self.origin.map_or(PositionWriter::Client, |origin| origin.writer)
    }

    fn is_newer_than(self, source: SourceOffset) -> bool {
        self.origin
            .is_some_and(|origin| (1..MAX_DELAY_MS).contains(&origin.read_ms.saturating_sub(source.read_ms)))
    }

    /// Whether the position goes away with the source's offset.
    pub(super) fn follows_deletion(self, deleted: &ImportedOffset) -> bool {
        self.writer() == PositionWriter::Link
            && deleted.source.is_some_and(|source| !self.is_newer_than(source))
    }

    /// The position after a truncation, if it changes. `reach` is the end of the records that the group has touched.
    pub(super) fn limited(self, reach: Offset, limit: PositionLimit) -> Option<Self> {
        let end = Offset(limit.end_offset.max(0));
        let writer = if limit.demoted {
            PositionWriter::FormerPrimary
        } else {
            self.writer()
        };
        (reach > end || writer != self.writer()).then(|| Self {
            offset: self.offset.min(end),
            origin: Some(PositionOrigin {
                writer,
                // The source's offset may have gone back with its log, which is no commit.
                source_offset: None,
                read_ms: self.origin.map_or(0, |origin| origin.read_ms),
                is_lowered: reach > end,
            }),
        })
    }
}

/// Decides an import for a topic that no member consumes here. `has_other_details` compares the leader epoch and metadata.
pub(super) fn decide_import(
    old: Option<Position>,
    new: &ImportedOffset,
    has_other_details: bool,
) -> ImportAction {
    let offset = Offset(new.offset);
    let Some(source) = new.source else {
        let advances =
            old.is_none_or(|old| old.offset < offset || (old.offset == offset && has_other_details));
        return if advances {
            ImportAction::Replace(None)
        } else {
            ImportAction::Skip
        };
    };
    let copy = PositionOrigin {
        writer: PositionWriter::Link,
        source_offset: Some(Offset(source.offset.max(0))),
        read_ms: source.read_ms,
        is_lowered: new.offset < source.offset,
    };
    let Some(old) = old else {
        return if source.update_only {
            ImportAction::Skip
        } else {
            ImportAction::Replace(Some(copy))
        };
    };
    let compared = old.origin.and_then(|origin| origin.source_offset);
    let is_unchanged = compared == copy.source_offset;
    let is_due = !source.promoted
        && old
            .origin
            .is_some_and(|origin| source.read_ms.saturating_sub(origin.read_ms) > REFRESH_MS);
    match old.writer() {
        PositionWriter::Link if is_unchanged && old.offset == offset && !has_other_details && !is_due => {
            ImportAction::Skip
        }
        PositionWriter::Client if is_unchanged => ImportAction::Skip,
        PositionWriter::Client | PositionWriter::FormerPrimary if source.promoted => ImportAction::Skip,
        _ if old.is_newer_than(source) => ImportAction::Outdated,
        PositionWriter::Client if compared.is_none() => ImportAction::Mark(PositionOrigin {
            writer: PositionWriter::Client,
            is_lowered: old.origin.is_some_and(|origin| origin.is_lowered),
            ..copy
        }),
        _ => ImportAction::Replace(Some(copy)),
    }
}

/// Collects the states of one group's positions.
#[derive(Debug, Default)]
pub(super) struct PositionReports(BTreeMap<(String, GroupPositionState), Vec<i32>>);

impl PositionReports {
    fn add(&mut self, topic: &str, partition: i32, state: GroupPositionState) {
        self.0
            .entry((topic.to_owned(), state))
            .or_default()
            .push(partition);
    }

    pub(super) fn in_use(&mut self, new: &ImportedOffset) {
        self.add(&new.topic, new.partition, GroupPositionState::InUse);
    }

    /// Notes a position that an import has not replaced, if it differs from the source's.
    pub(super) fn kept(&mut self, old: Option<Position>, new: &ImportedOffset) {
        let (Some(old), Some(source)) = (old.filter(|old| old.writer() != PositionWriter::Link), new.source)
        else {
            return;
        };
        self.compare(
            &new.topic,
            new.partition,
            old.offset,
            Offset(source.offset.max(new.offset)),
        );
    }

    fn compare(&mut self, topic: &str, partition: i32, kept: Offset, source: Offset) {
        let state = match kept.cmp(&source) {
            std::cmp::Ordering::Less => GroupPositionState::KeptBehind,
            std::cmp::Ordering::Equal => return,
            std::cmp::Ordering::Greater => GroupPositionState::KeptAhead,
        };
        self.add(topic, partition, state);
    }

    pub(super) fn scanned(&mut self, topic: &str, partition: PartitionIndex, position: Position) {
        if position.writer() == PositionWriter::Link {
            self.add(topic, partition.get(), GroupPositionState::Copied);
        } else if let Some(source) = position.origin.and_then(|origin| origin.source_offset) {
            // A failover cannot read the source, so it relies on the offset that was noted last.
            self.compare(topic, partition.get(), position.offset, source);
        }
        if position.origin.is_some_and(|origin| origin.is_lowered) {
            self.add(topic, partition.get(), GroupPositionState::Lowered);
        }
    }

    pub(super) fn finish(self, group_id: &str, share_group: bool) -> Vec<GroupPositionReport> {
        let reports = self
            .0
            .into_iter()
            .map(|((topic, state), partitions)| GroupPositionReport {
                group_id: group_id.to_owned(),
                share_group,
                topic,
                partitions,
                state: state.into(),
            });
        reports.collect()
    }
}
