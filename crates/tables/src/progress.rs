//! How far a table has read its topic, and where the two differ. Both are properties of the table, so they are committed
//! together with its rows.

use std::collections::BTreeMap;
use std::ops::Range;

use protocol::batch::BatchHeader;
use protocol::grpc::v1::{TableContents, TableDifference, TableDifferenceKind};
use protocol::{LeaderEpoch, Offset, TopicId};
use serde::{Deserialize, Serialize};

const OFFSETS_PROPERTY: &str = "ottla.offsets";
const PROBLEMS_PROPERTY: &str = "ottla.problems";
/// The number of differences that are remembered.
const DIFFERENCES: usize = 20;

/// Where the reading of a partition continues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    pub(crate) next: i64,
    /// The leader epoch of the last batch, and the first offset that was read in that epoch.
    epoch: Option<(i32, i64)>,
}

impl Position {
    pub(crate) fn last_epoch(self) -> Option<LeaderEpoch> {
        self.epoch.map(|(epoch, _)| LeaderEpoch(epoch))
    }

    /// The position after a batch.
    pub(crate) fn after(self, batch: &BatchHeader) -> Self {
        let epoch = batch.leader_epoch.get();
        let start = self.epoch.filter(|(last, _)| *last == epoch);
        Self {
            next: self.next.max(batch.next_offset().get()),
            epoch: (epoch >= 0).then_some((epoch, start.map_or(self.next, |(_, start)| start))),
        }
    }

    /// The first offset whose record may have been replaced, if the log's `epoch` ends at `end`.
    pub(crate) fn divergence(self, epoch: LeaderEpoch, end: Offset) -> i64 {
        let lost_epoch = self.epoch.filter(|(last, _)| *last > epoch.get());
        lost_epoch.map_or(self.next, |(_, start)| start).min(end.get())
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct StoredOffsets {
    topic_id: String,
    partitions: BTreeMap<i32, Position>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Difference {
    is_truncation: bool,
    partition: i32,
    offsets: Range<i64>,
    found_ms: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct StoredProblems {
    differences: Vec<Difference>,
    error_rows: u64,
    last_row_error: String,
    last_row_error_ms: i64,
}

/// The writer's state in a table's properties.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    offsets: StoredOffsets,
    problems: StoredProblems,
}

impl Progress {
    pub(crate) fn new(topic: TopicId) -> Self {
        let mut progress = Self::default();
        progress.offsets.topic_id = topic.to_string();
        progress
    }

    pub(crate) fn from_properties(properties: &BTreeMap<String, String>) -> Option<Self> {
        Some(Self {
            offsets: serde_json::from_str(properties.get(OFFSETS_PROPERTY)?).ok()?,
            problems: serde_json::from_str(properties.get(PROBLEMS_PROPERTY)?).ok()?,
        })
    }

    pub(crate) fn to_properties(&self) -> [(String, String); 2] {
        [
            (OFFSETS_PROPERTY, serde_json::to_string(&self.offsets)),
            (PROBLEMS_PROPERTY, serde_json::to_string(&self.problems)),
        ]
        .map(|(key, json)| (key.to_owned(), json.expect("every key is a string or a number")))
    }

    /// A partition's position. One that has never been read begins at `log_start`.
    pub(crate) fn position(&self, partition: i32, log_start: i64) -> Position {
        let known = self.offsets.partitions.get(&partition).copied();
        known.unwrap_or(Position {
            next: log_start,
            epoch: None,
        })
    }

    /// The partitions that lack some of the offsets in `logs`, each with those offsets.
    pub(crate) fn lacking<'a>(
        &'a self,
        logs: &'a [(i32, Range<i64>)],
    ) -> impl Iterator<Item = (i32, Range<i64>)> + 'a {
        let rest = |(partition, log): &(i32, Range<i64>)| {
            (
                *partition,
                self.position(*partition, log.start).next.max(log.start)..log.end,
            )
        };
        logs.iter().map(rest).filter(|(_, offsets)| !offsets.is_empty())
    }

    /// Whether the partition has a position.
    pub(crate) fn has_seen(&self, partition: i32) -> bool {
        self.offsets.partitions.contains_key(&partition)
    }

    pub(crate) fn advance(&mut self, partition: i32, position: Position) {
        self.offsets.partitions.insert(partition, position);
    }

    /// Continues at `to` instead of `from`, and records that the table differs from the topic between the two.
    pub(crate) fn jump(&mut self, partition: i32, from: i64, to: i64, now_ms: i64) {
        self.advance(
            partition,
            Position {
                next: to,
                epoch: None,
            },
        );
        if from != to {
            self.add_difference(partition, from, to, now_ms);
        }
    }

    /// Records that the offsets from `from` to `to` were skipped, or are read again if `to` is the lower one.
    pub(crate) fn add_difference(&mut self, partition: i32, from: i64, to: i64, now_ms: i64) {
        let differences = &mut self.problems.differences;
        differences.drain(..differences.len().saturating_sub(DIFFERENCES - 1));
        differences.push(Difference {
            is_truncation: to < from,
            partition,
            offsets: from.min(to)..from.max(to),
            found_ms: now_ms,
        });
    }

    pub(crate) fn add_error_rows(&mut self, rows: u64, last_error: &str, now_ms: i64) {
        self.problems.error_rows += rows;
        last_error.clone_into(&mut self.problems.last_row_error);
        self.problems.last_row_error_ms = now_ms;
    }

    /// The problems as users see them.
    pub(crate) fn describe(&self) -> TableContents {
        let describe = |difference: &Difference| TableDifference {
            kind: if difference.is_truncation {
                TableDifferenceKind::Truncated.into()
            } else {
                TableDifferenceKind::Missed.into()
            },
            partition: difference.partition,
            start_offset: difference.offsets.start,
            end_offset: difference.offsets.end,
            found_ms: difference.found_ms,
        };
        TableContents {
            error_rows: self.problems.error_rows,
            last_row_error: self.problems.last_row_error.clone(),
            last_row_error_ms: self.problems.last_row_error_ms,
            differences: self.problems.differences.iter().map(describe).collect(),
            ..TableContents::default()
        }
    }
}
