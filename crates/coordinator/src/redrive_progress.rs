//! The dead letters of one partition that redrives have handled, in the form of a committed offset.
//!
//! Everything below the offset is handled. Its metadata lists the ranges above it: up to 96 as JSON pairs, and more in the
//! packed form. That form has the distances between all the ranges' bounds, beginning at offset 0, as Elias gamma codes with
//! six bits in each character. A filter that selects letters at random needs about one bit for each letter that it has read.

use std::iter::repeat_n;
use std::ops::Range;

/// The number of JSON pairs that fit in the default `offset.metadata.max.bytes`, whatever their offsets.
const MAX_JSON_RANGES: usize = 96;
const PACKED_PREFIX: &str = "packed:";
/// The character for six zero bits. It and the next 63 are printable ASCII.
const PACKED_ZERO: u8 = b'?';

/// A set of offsets in one partition of a dead-letter topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HandledOffsets {
    below: i64,
    /// Half-open, ascending and not adjacent.
    ranges: Vec<(i64, i64)>,
}

impl HandledOffsets {
    /// Reads a committed offset. Other metadata, as after a reset of the group's offsets, lists no ranges.
    pub fn from_commit(offset: i64, metadata: &str) -> Self {
        let ranges = match metadata.strip_prefix(PACKED_PREFIX) {
            Some(packed) => unpack(packed),
            None => serde_json::from_str(metadata).ok(),
        };
        let mut handled = Self {
            below: offset.max(0),
            ranges: ranges.unwrap_or_default(),
        };
        handled.merge_ranges();
        handled
    }

    /// The offset to commit.
    pub fn offset(&self) -> i64 {
        self.below
    }

    /// The metadata to commit.
    pub fn metadata(&self) -> String {
        if self.is_packed() {
            pack(&self.ranges)
        } else {
            serde_json::json!(self.ranges).to_string()
        }
    }

    /// Whether the metadata has the packed form.
    fn is_packed(&self) -> bool {
        self.ranges.len() > MAX_JSON_RANGES
    }

    /// Marks the offsets as handled.
    pub fn insert(&mut self, offsets: Range<i64>) {
        self.ranges.push((offsets.start, offsets.end));
        self.merge_ranges();
    }

    fn merge_ranges(&mut self) {
        let mut ranges = std::mem::take(&mut self.ranges);
        ranges.retain(|(from, until)| from < until);
        ranges.sort_unstable();
        for (from, until) in ranges {
            match self.ranges.last_mut() {
                None if from <= self.below => self.below = self.below.max(until),
                Some(last) if from <= last.1 => last.1 = last.1.max(until),
                _ => self.ranges.push((from, until)),
            }
        }
    }

    /// The first offset that is not handled, beginning with `offset`.
    pub fn next_unhandled(&self, offset: i64) -> i64 {
        let offset = offset.max(self.below);
        let begun = self.ranges.partition_point(|&(from, _)| from <= offset);
        self.ranges[..begun]
            .last()
            .map_or(offset, |&(_, until)| offset.max(until))
    }

    /// How many of the offsets are handled.
    pub fn count_in(&self, offsets: Range<i64>) -> u64 {
        let ranges = self.ranges.iter().copied().chain([(0, self.below)]);
        ranges
            .map(|(from, until)| {
                until
                    .min(offsets.end)
                    .saturating_sub(from.max(offsets.start))
                    .max(0) as u64
            })
            .sum()
    }
}

fn pack(ranges: &[(i64, i64)]) -> String {
    let (mut bits, mut previous) = (Vec::new(), 0);
    for bound in ranges.iter().flat_map(|&range| <[i64; 2]>::from(range)) {
        let distance: i64 = bound - previous;
        bits.extend(repeat_n(0u8, distance.ilog2() as usize));
        bits.extend(
            (0..=distance.ilog2())
                .rev()
                .map(|bit| ((distance >> bit) & 1) as u8),
        );
        previous = bound;
    }
    bits.resize(bits.len().next_multiple_of(6), 0);
    let character =
        |six: &[u8]| char::from(PACKED_ZERO + six.iter().fold(0u8, |value, bit| (value << 1) | bit));
    PACKED_PREFIX
        .chars()
        .chain(bits.chunks(6).map(character))
        .collect()
}

fn unpack(packed: &str) -> Option<Vec<(i64, i64)>> {
    let values = packed
        .bytes()
        .map(|character| character.wrapping_sub(PACKED_ZERO));
    let mut bits = values.flat_map(|value| (0..6u8).rev().map(move |bit| (value >> bit) & 1));
    let (mut ranges, mut from, mut bound) = (Vec::new(), None, 0i64);
    while let Some(zeros) = bits.position(|bit| bit == 1) {
        let mut distance = 1i64;
        for _ in 0..zeros {
            distance = distance.checked_mul(2)? | i64::from(bits.next()?);
        }
        bound = bound.checked_add(distance)?;
        match from.take() {
            Some(from) => ranges.push((from, bound)),
            None => from = Some(bound),
        }
    }
    Some(ranges)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn single_offsets_are_left_out_until_the_committed_offset_reaches_them() {
        let mut handled = HandledOffsets::from_commit(2, "[[7,8],[4,5],[5,6],[9,3]]");
        assert_eq!(handled.metadata(), "[[4,6],[7,8]]");
        assert_eq!(
            [0, 3, 4, 6, 7].map(|offset| handled.next_unhandled(offset)),
            [2, 3, 6, 6, 8]
        );
        assert_eq!(
            [0..9, 1..5, 8..i64::MAX].map(|offsets| handled.count_in(offsets)),
            [5, 2, 0]
        );
        handled.insert(2..4);
        assert_eq!((handled.offset(), handled.metadata().as_str()), (6, "[[7,8]]"));
        for offset in (1..MAX_JSON_RANGES as i64).map(|index| i64::MAX - 2 * index) {
            handled.insert(offset..offset + 1);
        }
        assert!(handled.metadata().len() <= 4096 && !handled.is_packed());
    }

    #[test]
    fn the_packed_form_is_stable_and_holds_any_selection_from_16_000_offsets() {
        assert_eq!(pack(&[(1, 3), (8, 9)]), "packed:gk");
        // Runs of two take the most bits for each offset.
        let ranges: Vec<_> = (0..4000)
            .map(|index| (1 << 60) + 4 * index)
            .map(|from| (from, from + 2))
            .collect();
        assert!(pack(&ranges).len() <= 4096);
    }

    proptest! {
        #[test]
        fn a_commit_restores_the_same_offsets(offsets in prop::collection::btree_set(0..900i64, 0..300)) {
            let mut handled = HandledOffsets::default();
            for &offset in &offsets {
                handled.insert(offset..offset + 1);
            }
            let read = HandledOffsets::from_commit(handled.offset(), &handled.metadata());
            prop_assert!((0..999).filter(|&offset| read.next_unhandled(offset) > offset).eq(offsets));
        }

        #[test]
        fn any_metadata_can_be_read(offset in any::<i64>(), metadata in "packed:[?]{0,12}.{0,400}") {
            let read = HandledOffsets::from_commit(offset, &metadata);
            prop_assert_eq!(HandledOffsets::from_commit(read.offset(), &read.metadata()), read);
        }
    }
}
