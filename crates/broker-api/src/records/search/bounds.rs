//! Turns the partitions, offsets and times of a request into the offset ranges to scan.

use std::collections::BTreeSet;

use metadata::Topic;
use protocol::grpc::v1::offset_query::At;
use protocol::grpc::v1::{EarliestOffset, LatestOffset, OffsetAnswer, OffsetQuery, SearchRange};
use protocol::{ErrorCode, PartitionIndex};
use tonic::Status;

use super::super::{invalid, status};
use super::ranges::OffsetRange;

/// The ranges that a user has typed, for a topic with this many partitions.
pub(super) fn typed_ranges(
    list: &str,
    from_offset: &str,
    partitions: usize,
) -> Result<Vec<SearchRange>, Status> {
    let from_offset = match from_offset.trim() {
        "" => None,
        text => Some(
            text.parse()
                .ok()
                .filter(|&offset: &i64| offset >= 0)
                .ok_or_else(|| {
                    invalid(format!(
                        "{text:.40?} is not an offset: expected a whole number from 0 to {}",
                        i64::MAX
                    ))
                })?,
        ),
    };
    let partitions = record_filter::parse_partition_list(list, partitions).map_err(invalid)?;
    let range = |partition| SearchRange {
        partition,
        from_offset,
        until_offset: None,
    };
    Ok(partitions.into_iter().map(range).collect())
}

/// Rejects unknown and repeated partitions.
pub(super) fn check(topic: &Topic, ranges: &[SearchRange]) -> Result<(), Status> {
    let mut seen = BTreeSet::new();
    for &SearchRange { partition, .. } in ranges {
        if !topic.partitions.contains_key(&PartitionIndex(partition)) {
            let why = format!("topic {} has no partition {partition}", topic.name);
            return Err(status::refused(ErrorCode::UnknownTopicOrPartition, why));
        }
        if !seen.insert(partition) {
            return Err(invalid(format!("partition {partition} is requested twice")));
        }
    }
    Ok(())
}

/// The offsets that are looked up in each partition.
pub(super) struct BoundsQuery(Vec<(At, bool)>);

/// What a partition has of a requested range.
pub(super) struct PartitionBounds {
    /// The offsets that can be read now.
    pub(super) range: OffsetRange,
    /// The number of requested offsets below the start of the log.
    pub(super) deleted: u64,
    /// The number of requested offsets that an open transaction or a delivery delay holds back.
    pub(super) held_back: u64,
    /// Whether the requested range has an end, and that cannot be read.
    pub(super) is_cut_short: bool,
}

impl BoundsQuery {
    /// No record precedes the first one at or after a time. But older ones can follow it, so an end time sets no end offset.
    pub(super) fn new(from_ms: Option<i64>, read_committed: bool) -> Self {
        let mut positions = vec![
            (At::Earliest(EarliestOffset {}), read_committed),
            (At::DeliverableEnd(LatestOffset {}), read_committed),
            (At::Latest(LatestOffset {}), false),
        ];
        positions.extend(from_ms.map(|time| (At::TimestampMs(time), read_committed)));
        Self(positions)
    }

    pub(super) fn answers_per_partition(&self) -> usize {
        self.0.len()
    }

    pub(super) fn queries(&self, topic: &str, partition: i32) -> impl Iterator<Item = OffsetQuery> {
        self.0.iter().map(move |&(at, read_committed)| OffsetQuery {
            topic: topic.to_owned(),
            partition,
            at: Some(at),
            read_committed,
            first_record_from: None,
        })
    }
}

impl PartitionBounds {
    /// Interprets the answers to [`BoundsQuery::queries`].
    pub(super) fn of(requested: SearchRange, answers: &[OffsetAnswer]) -> Self {
        let offset = |index: usize| answers.get(index).and_then(|answer| answer.offset).unwrap_or(0);
        let (first, end, high_watermark) = (offset(0), offset(1), offset(2));
        // If no record is at or after the timestamp, nothing is left to read.
        let earliest = answers.get(3).map_or(first, |found| found.offset.unwrap_or(end));
        let (from, until) = (
            requested.from_offset.unwrap_or(first),
            requested.until_offset.unwrap_or(i64::MAX),
        );
        let between = |from: i64, until: i64| u64::try_from(until.saturating_sub(from)).unwrap_or(0);
        Self {
            range: OffsetRange {
                partition: PartitionIndex(requested.partition),
                from: from.max(first).max(earliest),
                until: until.min(end),
            },
            deleted: between(from.max(0), first.min(until)),
            is_cut_short: requested.until_offset.is_some_and(|until| until > end.max(from)),
            held_back: between(from.max(end), high_watermark.min(until)),
        }
    }
}
