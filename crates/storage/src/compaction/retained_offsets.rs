//! Tracks which offsets in the dirty part of a log may survive compaction, so that other batches need not be read
//! again.

use std::ops::Range;

use protocol::Offset;

const BUCKETS_MAX: u64 = 1 << 20;

/// The offsets that compaction retains, stored in bounded memory. In a long range, neighbouring offsets share a bucket.
/// An offset may then wrongly appear retained, which only causes its batch to be read.
#[derive(Debug)]
pub(crate) struct RetainedOffsetSet {
    known: Range<Offset>,
    offsets_per_bucket: u64,
    buckets: Vec<bool>,
}

impl RetainedOffsetSet {
    /// Creates a set in which, within the range `known`, only `offsets` are retained.
    pub(crate) fn new(known: Range<Offset>, offsets: impl Iterator<Item = Offset>) -> Self {
        let len = known.end.distance_from(known.start).unwrap_or(0);
        let mut survivors = Self {
            known,
            offsets_per_bucket: len.div_ceil(BUCKETS_MAX),
            buckets: vec![false; len.min(BUCKETS_MAX) as usize],
        };
        for offset in offsets {
            if let Some(bucket) = survivors.bucket(offset) {
                survivors.buckets[bucket] = true;
            }
        }
        survivors
    }

    /// Whether it is certain that compaction retains none of these offsets.
    pub(crate) fn none_in(&self, offsets: Range<Offset>) -> bool {
        let ends = self
            .bucket(offsets.start)
            .zip(self.bucket(Offset(offsets.end.0 - 1)));
        ends.is_some_and(|(first, last)| !self.buckets[first..=last].contains(&true))
    }

    /// Whether it is certain that compaction retains this offset.
    pub(crate) fn contains(&self, offset: Offset) -> bool {
        self.offsets_per_bucket == 1 && self.bucket(offset).is_some_and(|bucket| self.buckets[bucket])
    }

    fn bucket(&self, offset: Offset) -> Option<usize> {
        let distance = offset.distance_from(self.known.start)?;
        (offset < self.known.end).then(|| (distance / self.offsets_per_bucket) as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ranges_known_to_retain_nothing_are_skipped() {
        let survivors = RetainedOffsetSet::new(Offset(10)..Offset(20), [Offset(15)].into_iter());
        let none_in = |(start, end)| survivors.none_in(Offset(start)..Offset(end));
        assert_eq!([(10, 15), (16, 20)].map(none_in), [true; 2]);
        assert_eq!([(9, 12), (14, 16), (15, 16), (18, 21)].map(none_in), [false; 4]);
        assert!(
            (0..30)
                .filter(|&offset| survivors.contains(Offset(offset)))
                .eq([15])
        );
    }

    #[test]
    fn a_long_range_loses_no_retained_offset() {
        let offsets = [0, 1 << 40, i64::MAX - 1].map(Offset);
        let survivors = RetainedOffsetSet::new(Offset(0)..Offset(i64::MAX), offsets.into_iter());
        assert!(
            offsets
                .iter()
                .all(|&offset| !survivors.none_in(offset..offset.next()))
        );
        assert!(survivors.none_in(Offset(1 << 50)..Offset(1 << 51)));
        assert!(!survivors.contains(Offset(1)), "it only shares a bucket");
    }
}
