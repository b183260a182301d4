//! The offset ranges that remain to be searched, their order, and how many offsets are scanned at a time.

use protocol::PartitionIndex;
use protocol::grpc::v1::SearchRange;

/// The order in which records are returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ResultOrder {
    NewestFirst,
    OldestFirst,
}

/// A half-open offset range in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct OffsetRange {
    pub(super) partition: PartitionIndex,
    pub(super) from: i64,
    pub(super) until: i64,
}

impl OffsetRange {
    pub(super) fn offsets(self) -> u64 {
        u64::try_from(self.until.saturating_sub(self.from)).unwrap_or(0)
    }

    /// The next subrange to search, at most `offsets` long. It is taken from the start or the end of the range,
    /// depending on `order`.
    pub(super) fn next_part(self, order: ResultOrder, offsets: i64) -> Self {
        match order {
            ResultOrder::NewestFirst => Self {
                from: self.until.saturating_sub(offsets).max(self.from),
                ..self
            },
            ResultOrder::OldestFirst => Self {
                until: self.from.saturating_add(offsets).min(self.until),
                ..self
            },
        }
    }

    /// The range that remains after `part` was searched.
    pub(super) fn after(self, order: ResultOrder, part: Self) -> Self {
        match order {
            ResultOrder::NewestFirst => Self {
                until: part.from,
                ..self
            },
            ResultOrder::OldestFirst => Self {
                from: part.until,
                ..self
            },
        }
    }

    /// The range that remains if the search resumes at `offset`.
    pub(super) fn resuming_at(self, order: ResultOrder, offset: i64) -> Self {
        match order {
            ResultOrder::NewestFirst => Self {
                until: offset + 1,
                ..self
            },
            ResultOrder::OldestFirst => Self { from: offset, ..self },
        }
    }
}

impl From<OffsetRange> for SearchRange {
    fn from(range: OffsetRange) -> Self {
        Self {
            partition: range.partition.get(),
            from_offset: Some(range.from),
            until_offset: Some(range.until),
        }
    }
}

/// The approximate number of bytes that a search reads from each partition before it sends the matches found so far.
/// Smaller parts would cost more to begin than to scan.
const PARTITION_BYTES: usize = 256 << 10;
/// The least and the most of those bytes across all partitions.
const ROUND_BYTES: (usize, usize) = (16 << 20, 128 << 20);
/// The maximum factor by which the number of offsets that a search scans at a time can grow in one step. It is limited
/// because one read predicts the record size of the next poorly.
const GROWTH: i64 = 8;

/// The number of offsets per partition that one pass of a search scans, adapted to the cost of earlier passes.
#[derive(Clone, Copy, Debug)]
pub(super) struct AdaptiveOffsetsPerScan(i64);

impl AdaptiveOffsetsPerScan {
    pub(super) fn new(first: i64) -> Self {
        Self(first.max(1))
    }

    pub(super) fn offsets(self) -> i64 {
        self.0
    }

    pub(super) fn at_most(self, offsets: i64) -> Self {
        Self::new(self.0.min(offsets))
    }

    /// The scan size for the next pass, after a pass that read `bytes` bytes for `offsets` offsets, with `partitions`
    /// partitions remaining.
    pub(super) fn after(self, bytes: u64, offsets: u64, partitions: usize) -> Self {
        let limit = self.0.saturating_mul(GROWTH);
        if bytes == 0 || offsets == 0 {
            return Self(limit);
        }
        let each = bytes as f64 / offsets as f64 * partitions.max(1) as f64;
        let round_bytes = (partitions * PARTITION_BYTES).clamp(ROUND_BYTES.0, ROUND_BYTES.1);
        Self(((round_bytes as f64 / each) as i64).clamp(1, limit))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_subranges_cover_the_whole_range() {
        for order in [ResultOrder::NewestFirst, ResultOrder::OldestFirst] {
            let mut left = OffsetRange {
                partition: PartitionIndex(0),
                from: 3,
                until: 20,
            };
            let mut seen = Vec::new();
            while left.offsets() > 0 {
                let part = left.next_part(order, 5);
                assert!((1..=5).contains(&part.offsets()));
                seen.push((part.from, part.until));
                left = left.after(order, part);
            }
            let expected = match order {
                ResultOrder::NewestFirst => [(15, 20), (10, 15), (5, 10), (3, 5)],
                ResultOrder::OldestFirst => [(3, 8), (8, 13), (13, 18), (18, 20)],
            };
            assert_eq!(seen, expected);
        }
    }

    #[test]
    fn the_scan_size_grows_until_it_reaches_the_byte_target() {
        let mut pace = AdaptiveOffsetsPerScan::new(50);
        let mut rounds = 0;
        // A hundred bytes a record, four partitions.
        while pace.offsets() < 41_000 {
            pace = pace.after(100 * 4 * pace.offsets() as u64, 4 * pace.offsets() as u64, 4);
            rounds += 1;
        }
        assert!(rounds < 6, "{rounds}");
        assert!(pace.offsets() < 42_000, "{pace:?}");
        assert_eq!(pace.after(64 << 20, 2, 1).offsets(), 1, "records of 32 MiB");
        assert_eq!(
            AdaptiveOffsetsPerScan::new(0).after(0, 0, 1).offsets(),
            8,
            "a hole in a compacted log"
        );
    }
}
