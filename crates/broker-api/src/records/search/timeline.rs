//! Merges the matches of many partitions into one timeline, and decides what is scanned next.
//!
//! The next record is always the earliest of the partitions' next matches, or the latest if the newest come first. So each
//! partition keeps the order of its offsets, and the result does not depend on how much is scanned at a time. A record can
//! be returned only when the next match of every partition is known.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use protocol::grpc::v1::FetchedRecord;

use super::merge::PartitionMatches;
use super::ranges::{AdaptiveOffsetsPerScan, OffsetRange, ResultOrder};
use super::scan::{RangeMatches, SearchScanCounters, size_in_memory};

/// The most bytes of matches that one scan keeps, apart from its last record.
const MAX_SCAN_BYTES: usize = 4 << 20;

/// One partition's progress.
#[derive(Debug)]
struct Lane {
    /// The index of its topic.
    topic: usize,
    /// The offsets that are not scanned yet.
    left: OffsetRange,
    matches: VecDeque<FetchedRecord>,
    pace: AdaptiveOffsetsPerScan,
    /// Whether the next scan reads a match again that was dropped for its size, and whose turn has come.
    is_due: bool,
}

/// A scan that the timeline needs.
#[derive(Debug)]
pub(super) struct NeededScan {
    pub(super) lane: usize,
    pub(super) topic: usize,
    pub(super) left: OffsetRange,
    pub(super) part: RangeMatches,
}

#[derive(Debug)]
pub(super) struct Timeline {
    order: ResultOrder,
    lanes: Vec<Lane>,
    /// The lanes whose next match is unknown.
    unknown: VecDeque<usize>,
    /// The other unfinished lanes, by the position of their next match in the timeline.
    known: BinaryHeap<Reverse<(i64, usize)>>,
    /// The size of the waiting matches, and the size that the lanes share.
    bytes: usize,
    budget: usize,
}

impl Timeline {
    /// `ranges` has the index of each topic, in the order that breaks ties.
    pub(super) fn new(
        order: ResultOrder,
        ranges: Vec<(usize, OffsetRange)>,
        first_scan: i64,
        budget: usize,
    ) -> Self {
        let lane = |(topic, left)| Lane {
            topic,
            left,
            matches: VecDeque::new(),
            pace: AdaptiveOffsetsPerScan::new(first_scan),
            is_due: false,
        };
        Self {
            order,
            unknown: (0..ranges.len()).collect(),
            lanes: ranges.into_iter().map(lane).collect(),
            known: BinaryHeap::new(),
            bytes: 0,
            budget,
        }
    }

    /// The next record and the index of its topic. `None` means that a scan is needed, unless [`Self::is_finished`].
    pub(super) fn pop(&mut self) -> Option<(usize, OffsetRange, FetchedRecord)> {
        if !self.unknown.is_empty() {
            return None;
        }
        let Reverse((_, index)) = self.known.pop()?;
        let lane = &mut self.lanes[index];
        let record = lane.matches.pop_front();
        lane.is_due = record.is_none();
        self.bytes -= record.as_ref().map_or(0, size_in_memory);
        let found = record.map(|record| (lane.topic, lane.left, record));
        self.enqueue(index);
        found
    }

    pub(super) fn is_finished(&self) -> bool {
        self.unknown.is_empty() && self.known.is_empty()
    }

    /// At most `scans` of the scans that are needed, each for at most `records` matches. Each must be [added](Self::add)
    /// before anything else is called.
    pub(super) fn needed_scans(&mut self, scans: usize, records: usize) -> Vec<NeededScan> {
        let room = self.room();
        let needed = self.unknown.drain(..scans.min(self.unknown.len())).map(|index| {
            let lane = &self.lanes[index];
            let (offsets, records) = if lane.is_due {
                (1, 1)
            } else {
                (lane.pace.offsets(), records)
            };
            let part = lane.left.next_part(self.order, offsets);
            NeededScan {
                lane: index,
                topic: lane.topic,
                left: lane.left,
                part: RangeMatches::new(self.order, part, lane.left, records, room),
            }
        });
        needed.collect()
    }

    /// Takes the result of a scan.
    pub(super) fn add(&mut self, index: usize, found: PartitionMatches, cost: SearchScanCounters) {
        let (room, lanes) = (self.room(), self.lanes.len());
        let bytes: usize = found.records.iter().map(size_in_memory).sum();
        let lane = &mut self.lanes[index];
        let offsets_that_fit = found.part.offsets() as f64 * room as f64 / bytes.max(1) as f64;
        lane.pace = lane
            .pace
            .after(cost.bytes, cost.offsets, lanes)
            .at_most(offsets_that_fit as i64);
        // Many partitions cannot each keep a large record. Its time is enough to give it its turn.
        if let Some(first) = found.records.front()
            && !lane.is_due
            && bytes > 2 * room
            && self.bytes + bytes > self.budget
        {
            lane.left = lane.left.resuming_at(self.order, first.offset);
            self.known.push(Reverse((position(self.order, first), index)));
            return;
        }
        (lane.left, lane.matches, lane.is_due) =
            (lane.left.after(self.order, found.part), found.records, false);
        self.bytes += bytes;
        self.enqueue(index);
    }

    /// The offsets whose matches have not been returned, with the index of their topic.
    pub(super) fn remaining(&self) -> impl Iterator<Item = (usize, OffsetRange)> {
        let remaining = self.lanes.iter().map(|lane| match lane.matches.front() {
            Some(next) => (lane.topic, lane.left.resuming_at(self.order, next.offset)),
            None => (lane.topic, lane.left),
        });
        remaining.filter(|(_, range)| range.offsets() > 0)
    }

    pub(super) fn unscanned_offsets(&self) -> u64 {
        self.lanes.iter().map(|lane| lane.left.offsets()).sum()
    }

    pub(super) fn waiting_matches(&self) -> usize {
        self.lanes.iter().map(|lane| lane.matches.len()).sum()
    }

    fn room(&self) -> usize {
        (self.budget / self.lanes.len().max(1)).min(MAX_SCAN_BYTES)
    }

    fn enqueue(&mut self, index: usize) {
        let lane = &mut self.lanes[index];
        match lane.matches.front() {
            Some(next) => self.known.push(Reverse((position(self.order, next), index))),
            None if lane.left.offsets() > 0 => self.unknown.push_back(index),
            None => lane.matches.shrink_to_fit(),
        }
    }
}

fn position(order: ResultOrder, record: &FetchedRecord) -> i64 {
    match order {
        ResultOrder::OldestFirst => record.timestamp_ms,
        ResultOrder::NewestFirst => !record.timestamp_ms,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use protocol::PartitionIndex;

    use super::*;

    /// For each offset: the timestamp and the size of a match, or `None`.
    type Log = Vec<Option<(i64, usize)>>;

    type Ranges = Vec<(usize, OffsetRange)>;

    /// The first `limit` records as (partition, offset), and the remaining ranges.
    fn run(
        logs: &[Log],
        order: ResultOrder,
        ranges: Ranges,
        (first_scan, budget): (i64, usize),
        limit: usize,
    ) -> (Vec<(usize, i64)>, Ranges) {
        let (mut timeline, mut found) = (Timeline::new(order, ranges, first_scan, budget), Vec::new());
        while !timeline.is_finished() && found.len() < limit {
            if let Some((log, _, record)) = timeline.pop() {
                found.push((log, record.offset));
                continue;
            }
            for NeededScan {
                lane,
                topic,
                left,
                mut part,
            } in timeline.needed_scans(2, 5)
            {
                let mut reached = i64::MIN;
                while let Some(offset) = part.next(reached) {
                    if let Some((timestamp_ms, size)) = logs[topic][offset as usize] {
                        let value = Some(vec![0; size].into());
                        part.keep(FetchedRecord {
                            offset,
                            timestamp_ms,
                            value,
                            ..FetchedRecord::default()
                        });
                    }
                    reached = offset + 1;
                }
                let (part, records) = part.into_found();
                timeline.add(
                    lane,
                    PartitionMatches { left, part, records },
                    SearchScanCounters::default(),
                );
                assert!(timeline.bytes <= 3 * budget + 6_000, "{}", timeline.bytes);
            }
        }
        (found, timeline.remaining().collect())
    }

    proptest! {
        #[test]
        fn the_timeline_is_the_same_for_any_scan_size_and_any_interruption(
            logs in prop::collection::vec(
                prop::collection::vec(prop::option::of((0_i64..20, prop_oneof![Just(0), Just(5_000)])), 1..30),
                1..6,
            ),
            newest_first: bool,
            sizes in (1_i64..40, 100_usize..30_000),
            limit in 0_usize..40,
        ) {
            let order = if newest_first { ResultOrder::NewestFirst } else { ResultOrder::OldestFirst };
            let matches = |log: &Log| {
                let mut all: Vec<_> = (0..).zip(log).filter_map(|(offset, found)| Some((offset, (*found)?.0))).collect();
                if !newest_first {
                    all.reverse();
                }
                all
            };
            let (mut stacks, mut expected): (Vec<Vec<(i64, i64)>>, _) = (logs.iter().map(matches).collect(), Vec::new());
            let sign = if newest_first { -1 } else { 1 };
            while let Some((_, log)) = (0..logs.len()).filter_map(|log| Some((sign * stacks[log].last()?.1, log))).min() {
                expected.push((log, stacks[log].pop().unwrap().0));
            }
            let whole = |(index, log): (usize, &Log)| {
                (index, OffsetRange { partition: PartitionIndex(0), from: 0, until: log.len() as i64 })
            };
            let (mut found, rest) = run(&logs, order, logs.iter().enumerate().map(whole).collect(), sizes, limit);
            found.extend(run(&logs, order, rest, sizes, usize::MAX).0);
            prop_assert_eq!(found, expected);
        }
    }
}
