//! Merges the matching records that one scan pass of a search found in several partitions into one list.

use std::collections::{BTreeSet, VecDeque};

use protocol::PartitionIndex;
use protocol::grpc::v1::FetchedRecord;

use super::ranges::{OffsetRange, ResultOrder};

/// The records in one partition that matched a search's filter in one scan pass.
#[derive(Debug)]
pub(super) struct PartitionMatches {
    /// The partition's unsearched offset range before the current scan pass.
    pub(super) left: OffsetRange,
    /// The offset range that the current scan pass searched.
    pub(super) part: OffsetRange,
    /// The matches, in the requested order.
    pub(super) records: VecDeque<FetchedRecord>,
}

/// Merges up to `wanted` records by timestamp, keeping each partition's records in offset order. Also returns each
/// partition's remaining range.
pub(super) fn merge(
    order: ResultOrder,
    mut found: Vec<PartitionMatches>,
    wanted: usize,
) -> (Vec<(OffsetRange, FetchedRecord)>, Vec<OffsetRange>) {
    let mut merged = Vec::new();
    while merged.len() < wanted {
        let next = found.iter_mut().filter(|found| !found.records.is_empty());
        let time =
            |found: &&mut PartitionMatches| found.records.front().map_or(0, |record| record.timestamp_ms);
        let next = match order {
            // In both orders, the first partition wins a tie.
            ResultOrder::NewestFirst => next.min_by_key(|found| std::cmp::Reverse(time(found))),
            ResultOrder::OldestFirst => next.min_by_key(time),
        };
        let Some(next) = next else { break };
        merged.extend(next.records.pop_front().map(|record| (next.part, record)));
    }
    let left = found.into_iter().map(|found| match found.records.front() {
        Some(next) => found.left.resuming_at(order, next.offset),
        None => found.left.after(order, found.part),
    });
    let left = left.filter(|left| left.offsets() > 0).collect();
    (merged, left)
}

/// The partitions from which [`merge`] would take no record, because the first records of `wanted` others precede theirs.
/// Each of `firsts` has at most its partition's first record in the requested order.
pub(super) fn outranked(
    order: ResultOrder,
    firsts: Vec<PartitionMatches>,
    wanted: usize,
) -> BTreeSet<PartitionIndex> {
    let known = firsts.iter().filter(|first| !first.records.is_empty());
    let mut outranked: BTreeSet<_> = known.map(|first| first.part.partition).collect();
    for (part, _) in merge(order, firsts, wanted).0 {
        outranked.remove(&part.partition);
    }
    outranked
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(partition: i32, from: i64, until: i64) -> OffsetRange {
        OffsetRange {
            partition: PartitionIndex(partition),
            from,
            until,
        }
    }

    fn found(partition: i32, left: (i64, i64), part: (i64, i64), records: &[(i64, i64)]) -> PartitionMatches {
        let record = |&(offset, timestamp_ms): &(i64, i64)| FetchedRecord {
            offset,
            timestamp_ms,
            ..FetchedRecord::default()
        };
        PartitionMatches {
            left: range(partition, left.0, left.1),
            part: range(partition, part.0, part.1),
            records: records.iter().map(record).collect(),
        }
    }

    #[test]
    fn newest_first_merge_returns_the_remaining_ranges() {
        let round = || {
            vec![
                found(0, (0, 100), (90, 100), &[(99, 50), (95, 10)]),
                found(1, (0, 10), (0, 10), &[(9, 40), (8, 45), (2, 5)]),
                found(2, (0, 30), (20, 30), &[]),
            ]
        };
        let offsets = |merged: &[(OffsetRange, FetchedRecord)]| -> Vec<(i32, i64)> {
            merged
                .iter()
                .map(|(part, record)| (part.partition.get(), record.offset))
                .collect()
        };
        let (merged, left) = merge(ResultOrder::NewestFirst, round(), 3);
        assert_eq!(offsets(&merged), [(0, 99), (1, 9), (1, 8)]);
        assert_eq!(left, [range(0, 0, 96), range(1, 0, 3), range(2, 0, 20)]);
        let (merged, left) = merge(ResultOrder::NewestFirst, round(), 100);
        assert_eq!(merged.len(), 5);
        assert_eq!(left, [range(0, 0, 90), range(2, 0, 20)]);
    }

    #[test]
    fn only_a_partition_whose_first_record_is_known_can_be_outranked() {
        let firsts = || {
            let records: [&[_]; 5] = [&[(9, 10)], &[(9, 30)], &[], &[(9, 20)], &[(9, 20)]];
            (0..)
                .zip(records)
                .map(|(partition, first)| found(partition, (0, 10), (8, 10), first))
                .collect()
        };
        for (order, expected) in [
            (ResultOrder::NewestFirst, [0, 4]),
            (ResultOrder::OldestFirst, [1, 4]),
        ] {
            assert_eq!(outranked(order, firsts(), 2), expected.map(PartitionIndex).into());
        }
    }

    #[test]
    fn oldest_first_merge_orders_by_timestamp() {
        let round = vec![
            found(0, (0, 100), (0, 10), &[(1, 5), (2, 7)]),
            found(1, (4, 9), (4, 9), &[(4, 5), (8, 6)]),
        ];
        let (merged, left) = merge(ResultOrder::OldestFirst, round, 3);
        let offsets: Vec<i64> = merged.iter().map(|(_, record)| record.offset).collect();
        assert_eq!(offsets, [1, 4, 8]);
        assert_eq!(left, [range(0, 2, 100)]);
    }
}
