//! Counts the records that a group has moved past without processing them.
//!
//! While a position is below the log start offset, the difference is the count. The commit that moves past those records
//! stores it, so that it outlasts the consumer's reset and a change of coordinator.

use std::collections::BTreeMap;

use protocol::grpc::v1::RecordLoss;
use protocol::{Offset, TopicPartition};

use super::offsets::GroupOffsets;
use super::records::GroupStateChange;
use crate::wire::{WireError, WireReader, WireWriter};

/// How long the counts are kept after they last rose. It covers a weekend.
const KEPT_MS: i64 = 3 * 24 * 3_600_000;
/// The tagged field of a committed offset or a window. Kafka and earlier releases skip it.
pub(super) const TAG: u32 = 10_002;

/// The log start offsets above zero of the partitions that groups read.
pub type LogStartOffsets = BTreeMap<TopicPartition, LogStart>;

/// What the lag monitor knows about the deleted part of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogStart {
    /// The log start offset.
    pub offset: Offset,
    /// For a position that was followed by markers, aborted records or compacted offsets: the offset after those.
    pub gaps: BTreeMap<i64, i64>,
}

/// The number of deleted records at and after a position. A single offset does not count, because a consumer that has read
/// everything often stays before a transaction marker.
pub fn expired_from(position: i64, log_start: i64) -> i64 {
    match log_start.saturating_sub(position) {
        deleted @ 2.. if position >= 0 => deleted,
        _ => 0,
    }
}

/// Adds to the counts, after dropping those that are too old. Returns `None` if nothing is left.
pub fn add(stored: Option<RecordLoss>, expired: i64, given_up: i64, now_ms: i64) -> Option<RecordLoss> {
    let recent = stored.filter(|loss| now_ms.saturating_sub(loss.last_ms) < KEPT_MS);
    if expired == 0 && given_up == 0 {
        return recent;
    }
    let before = recent.unwrap_or_default();
    Some(RecordLoss {
        expired: before.expired.saturating_add(expired),
        given_up: before.given_up.saturating_add(given_up),
        last_ms: now_ms,
    })
}

/// Gives new commits the counts of the offsets that they replace, and adds the deleted records that they move past.
pub(super) fn count_in_commits(
    commits: &mut [GroupStateChange],
    offsets: &GroupOffsets,
    starts: &LogStartOffsets,
) {
    for commit in commits {
        // The record version without a topic id has no tagged fields.
        if let GroupStateChange::Offset(key, Some(new)) = commit
            && let Some(topic) = new.topic_id
            && let Some(old) = offsets.get(&key.topic, key.partition)
        {
            // A consumer that commits below the log start offset had fetched those records in time.
            let passed = starts
                .get(&TopicPartition::new(topic, key.partition))
                .filter(|start| start.offset <= new.offset);
            let expired = passed.map_or(0, |start| {
                let position = old.offset.get();
                expired_from(
                    start.gaps.get(&position).copied().unwrap_or(position),
                    start.offset.get(),
                )
            });
            new.loss = add(old.loss.as_deref().copied(), expired, 0, new.commit_timestamp_ms).map(Box::new);
        }
    }
}

pub(super) fn read(reader: &mut WireReader<'_>) -> Result<RecordLoss, WireError> {
    Ok(RecordLoss {
        expired: reader.i64()?,
        given_up: reader.i64()?,
        last_ms: reader.i64()?,
    })
}

pub(super) fn write(loss: &RecordLoss, writer: &mut WireWriter) {
    writer.i64(loss.expired);
    writer.i64(loss.given_up);
    writer.i64(loss.last_ms);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_add_up_until_they_are_old() {
        let loss = add(add(None, 5, 0, 0), 2, 1, 10);
        assert_eq!(loss.map(|loss| (loss.expired, loss.given_up)), Some((7, 1)));
        assert_eq!([9, 10].map(|ms| add(loss, 0, 0, KEPT_MS + ms)), [loss, None]);
        assert_eq!(
            [-1, 0, 8, 9, 20].map(|position| expired_from(position, 10)),
            [0, 10, 2, 0, 0]
        );
    }
}
