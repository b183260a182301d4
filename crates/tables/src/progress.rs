//! How far a table has read its topic, and where the two differ. Both are properties of the table, so they are committed
//! together with its rows.

use std::collections::BTreeMap;
use std::ops::Range;

use protocol::batch::BatchHeader;
use protocol::grpc::v1::{TableContents, TableDifference, TableDifferenceKind, TableNotice, TableNoticeKind};
use protocol::{LeaderEpoch, Offset, TopicId};
use serde::{Deserialize, Serialize};

use crate::data::TableSchema;
use crate::latest::KeyHistory;
use crate::publish::ERASED_PROPERTY;

const OFFSETS_PROPERTY: &str = "ottla.offsets";
const PROBLEMS_PROPERTY: &str = "ottla.problems";
/// The number of differences beyond which a partition's older ones of the same kind are merged.
const DIFFERENCES: usize = 20;
/// The number of notices of each kind that are remembered.
const NOTICES: usize = 100;
/// How the description of the last error row begins. The error itself may quote the record, and metadata outlasts rows.
const SEE_ERROR_ROW: &str = "see kafka_error";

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
    #[serde(default, skip_serializing_if = "Option::is_none")]
    keys: Option<KeyHistory>,
    /// For each mirror partition, the time of the last truncation that its position takes into account.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    truncations: BTreeMap<i32, i64>,
    /// Each partition's position at the last erasure. No later record has had its row erased.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    erasure_ends: BTreeMap<i32, i64>,
    /// Once the metadata stores erased positions, what `erasure_ends` was before it did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    unremembered_erasure_ends: Option<BTreeMap<i32, i64>>,
    /// For each partition that is being read a second time, where the first reading ended.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    repeat_ends: BTreeMap<i32, i64>,
    /// For each partition that still has unread records from before the table began, the offset after them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    backlog_ends: BTreeMap<i32, i64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Difference {
    is_truncation: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_compaction: bool,
    partition: i32,
    offsets: Range<i64>,
    found_ms: i64,
}

impl Difference {
    fn kind(&self) -> TableDifferenceKind {
        if self.is_truncation {
            TableDifferenceKind::Truncated
        } else if self.is_compaction {
            TableDifferenceKind::Compacted
        } else {
            TableDifferenceKind::Missed
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Notice {
    /// The number of a [`TableNoticeKind`].
    kind: i32,
    column: String,
    reason: String,
    found_ms: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct StoredProblems {
    /// The one that was found last is at the end.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    notices: Vec<Notice>,
    differences: Vec<Difference>,
    error_rows: u64,
    last_row_error: String,
    last_row_error_ms: i64,
}

impl StoredProblems {
    /// Also returns whether it has left out an error's text, which Ottla 0.4.0 stored.
    fn parse(properties: &BTreeMap<String, String>) -> Option<(Self, bool)> {
        let mut problems: Self = serde_json::from_str(properties.get(PROBLEMS_PROPERTY)?).ok()?;
        let error = &mut problems.last_row_error;
        let has_text = !error.is_empty() && !error.starts_with(SEE_ERROR_ROW);
        if has_text {
            SEE_ERROR_ROW.clone_into(error);
        }
        Some((problems, has_text))
    }
}

/// Whether a table's properties may quote a record. Any commit removes the quote.
pub(crate) fn may_quote_a_record(properties: &BTreeMap<String, String>) -> bool {
    StoredProblems::parse(properties).is_some_and(|(_, has_text)| has_text)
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
        let mut progress = Self {
            offsets: serde_json::from_str(properties.get(OFFSETS_PROPERTY)?).ok()?,
            problems: StoredProblems::parse(properties)?.0,
        };
        // A commit of Ottla 0.5.0 keeps only the fact of an erasure, which may then concern any record so far.
        if properties.contains_key(ERASED_PROPERTY) && progress.offsets.erasure_ends.is_empty() {
            progress.see_erasure();
        }
        Some(progress)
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

    /// For each partition in order, the first offset that the table has not read.
    pub(crate) fn next_offsets(&self) -> Vec<i64> {
        let last = self.offsets.partitions.keys().last().copied().unwrap_or(-1);
        (0..=last)
            .map(|partition| self.position(partition, 0).next)
            .collect()
    }

    /// Whether the partition has a position.
    pub(crate) fn has_seen(&self, partition: i32) -> bool {
        self.offsets.partitions.contains_key(&partition)
    }

    /// Whether the table has read up to this record, possibly before the log was truncated, and is not about to read it again.
    pub(crate) fn has_reached(&self, partition: i32, offset: i64) -> bool {
        let mut differences = self.problems.differences.iter();
        offset < self.position(partition, 0).next
            || (offset >= self.repeat_end(partition)
                && differences.any(|found| found.partition == partition && found.offsets.contains(&offset)))
    }

    pub(crate) fn has_same_differences(&self, other: &Self) -> bool {
        self.problems.differences == other.problems.differences
    }

    pub(crate) fn key_history(&mut self) -> &mut KeyHistory {
        self.offsets.keys.get_or_insert_default()
    }

    pub(crate) fn advance(&mut self, partition: i32, position: Position) {
        self.offsets.partitions.insert(partition, position);
        if let Some(end) = self.offsets.erasure_ends.get_mut(&partition) {
            // After a truncation, other records get these offsets.
            *end = position.next.min(*end);
        }
        if position.next >= self.repeat_end(partition) {
            self.offsets.repeat_ends.remove(&partition);
        }
        if position.next >= self.backlog_end(partition) {
            self.offsets.backlog_ends.remove(&partition);
        }
    }

    /// Notes that the partition had the offsets below `end` before the table began to read it.
    pub(crate) fn see_backlog(&mut self, partition: i32, end: i64) {
        self.offsets.backlog_ends.insert(partition, end);
    }

    /// The offset after the unread records from before the table began, or 0 if there are none.
    pub(crate) fn backlog_end(&self, partition: i32) -> i64 {
        self.offsets.backlog_ends.get(&partition).copied().unwrap_or(0)
    }

    /// Notes that any record so far may have had its row erased.
    pub(crate) fn see_erasure(&mut self) {
        let positions = self.offsets.partitions.iter();
        self.offsets.erasure_ends = positions
            .map(|(partition, position)| (*partition, position.next))
            .collect();
    }

    /// The progress for the commit of an erasure whose positions are in the metadata.
    pub(crate) fn before_remembered_erasure(&self) -> Self {
        let mut next = self.clone();
        next.offsets.unremembered_erasure_ends = Some(self.unremembered_erasure_ends().collect());
        next
    }

    /// For each partition, the offset below which rows may have been erased.
    pub(crate) fn erasure_ends(&self) -> impl Iterator<Item = (i32, i64)> {
        self.offsets.erasure_ends.clone().into_iter()
    }

    /// For each partition, the offset below which rows may have been erased without the metadata's knowledge.
    pub(crate) fn unremembered_erasure_ends(&self) -> impl Iterator<Item = (i32, i64)> {
        let ends = self.offsets.unremembered_erasure_ends.as_ref();
        ends.unwrap_or(&self.offsets.erasure_ends).clone().into_iter()
    }

    /// Goes back to where the partition was at the last erasure, or else to its start. Only a table of the latest rows may do
    /// this, because there each record replaces its own row.
    pub(crate) fn repeat_since_erasure(&mut self, partition: i32) {
        let end = self.position(partition, 0).next.max(self.repeat_end(partition));
        let next = self.offsets.erasure_ends.get(&partition).copied().unwrap_or(0);
        self.offsets.repeat_ends.insert(partition, end);
        self.advance(partition, Position { next, epoch: None });
    }

    fn repeat_end(&self, partition: i32) -> i64 {
        self.offsets.repeat_ends.get(&partition).copied().unwrap_or(0)
    }

    /// Continues at `to` instead of `from`, and records that the table differs from the topic between the two.
    pub(crate) fn jump(&mut self, partition: i32, from: i64, to: i64, now_ms: i64) {
        // A second reading misses nothing that the first has had.
        let from = if from < to {
            self.repeat_end(partition).clamp(from, to)
        } else {
            from
        };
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

    /// Whether a mirror partition's position takes the truncation at this time into account. The time is 0 without one.
    pub(crate) fn has_followed(&self, partition: i32, truncated_ms: i64) -> bool {
        truncated_ms == 0 || self.offsets.truncations.get(&partition) == Some(&truncated_ms)
    }

    /// Notes the time of a mirror partition's last truncation. Returns whether that is a new one.
    pub(crate) fn see_truncation(&mut self, partition: i32, truncated_ms: i64) -> bool {
        let is_new = !self.has_followed(partition, truncated_ms);
        self.offsets
            .truncations
            .extend(is_new.then_some((partition, truncated_ms)));
        is_new
    }

    /// Continues at `to` if the table has read further, and records that it keeps the rows from there on. Returns whether it has.
    pub(crate) fn rewind(&mut self, partition: i32, to: i64, now_ms: i64) -> bool {
        let from = self.position(partition, to);
        if from.next > to {
            // The epoch still reveals a further truncation, if the record before `to` is known to have it.
            let epoch = from.epoch.filter(|(_, start)| *start < to);
            self.advance(partition, Position { next: to, epoch });
            self.add_difference(partition, from.next, to, now_ms);
        }
        from.next > to
    }

    /// Records that the offsets from `from` to `to` were skipped, or are read again if `to` is the lower one.
    pub(crate) fn add_difference(&mut self, partition: i32, from: i64, to: i64, now_ms: i64) {
        self.remember(Difference {
            is_truncation: to < from,
            is_compaction: false,
            partition,
            offsets: from.min(to)..from.max(to),
            found_ms: now_ms,
        });
    }

    /// Records that compaction has removed some of `offsets` before they were read.
    pub(crate) fn add_compacted(&mut self, partition: i32, offsets: Range<i64>, now_ms: i64) {
        self.remember(Difference {
            is_truncation: false,
            is_compaction: true,
            partition,
            offsets,
            found_ms: now_ms,
        });
    }

    /// No difference is ever forgotten. To bound their number, two old ones become one range that covers both.
    fn remember(&mut self, found: Difference) {
        let (alike, differences) = ((found.partition, found.kind()), &mut self.problems.differences);
        differences.push(found);
        let mut oldest = (0..differences.len())
            .filter(|&index| (differences[index].partition, differences[index].kind()) == alike);
        if let (true, Some(first), Some(second)) =
            (differences.len() > DIFFERENCES, oldest.next(), oldest.next())
        {
            let merged = differences.remove(first).offsets;
            let kept = &mut differences[second - 1].offsets;
            *kept = merged.start.min(kept.start)..merged.end.max(kept.end);
        }
    }

    /// Counts error rows, and remembers the position of the last.
    pub(crate) fn add_error_rows(&mut self, rows: u64, (partition, offset): (i32, i64), now_ms: i64) {
        self.problems.error_rows += rows;
        self.problems.last_row_error = format!("{SEE_ERROR_ROW} at partition {partition}, offset {offset}");
        self.problems.last_row_error_ms = now_ms;
    }

    /// Records a notice, whose `reason` must not quote a record. One without a column replaces that of its kind.
    pub(crate) fn add_notice(&mut self, kind: TableNoticeKind, column: &str, reason: &str, now_ms: i64) {
        let (kind, column, reason) = (
            i32::from(kind),
            format!("{column:.500}"),
            format!("{reason:.500}"),
        );
        let notices = &mut self.problems.notices;
        notices.retain(|old| {
            !(old.kind == kind && old.column == column && (column.is_empty() || old.reason == reason))
        });
        let mut of_kind = (0..notices.len()).filter(|&index| notices[index].kind == kind);
        if let Some(oldest) = of_kind.nth_back(NOTICES - 1) {
            notices.remove(oldest);
        }
        notices.push(Notice {
            kind,
            column,
            reason,
            found_ms: now_ms,
        });
    }

    pub(crate) fn remove_notices(&mut self, kind: TableNoticeKind) {
        self.problems
            .notices
            .retain(|notice| notice.kind != i32::from(kind));
    }

    /// The problems as users see them.
    pub(crate) fn describe(&self, schema: &TableSchema) -> TableContents {
        let mut all = Self {
            problems: self.problems.clone(),
            ..Self::default()
        };
        for notice in schema.notices() {
            all.add_notice(notice.kind, &notice.column, &notice.reason, 0);
        }
        let notices = all.problems.notices.into_iter().map(|notice| TableNotice {
            kind: notice.kind,
            column: notice.column,
            reason: notice.reason,
            found_ms: notice.found_ms,
        });
        let describe = |difference: &Difference| TableDifference {
            kind: difference.kind().into(),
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
            notices: notices.collect(),
            ..TableContents::default()
        }
    }
}
