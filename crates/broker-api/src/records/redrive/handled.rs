//! The dead letters of one partition that have been handled, in the form of a committed offset.
//!
//! Everything below the offset is handled. Its metadata lists the ranges above it, as JSON pairs.

use std::ops::Range;

/// The number of ranges that fit in the default `offset.metadata.max.bytes`, whatever their offsets.
pub(super) const MAX_RANGES: usize = 96;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct HandledOffsets {
    pub(super) below: i64,
    /// Half-open, ascending and not adjacent.
    ranges: Vec<(i64, i64)>,
}

impl HandledOffsets {
    /// Other metadata, as after a reset of the group's offsets, lists no ranges.
    pub(super) fn from_commit(below: i64, metadata: &str) -> Self {
        let mut handled = Self {
            below,
            ranges: Vec::new(),
        };
        for (from, until) in serde_json::from_str::<Vec<(i64, i64)>>(metadata).unwrap_or_default() {
            handled.insert(from..until);
        }
        handled
    }

    pub(super) fn metadata(&self) -> String {
        serde_json::json!(self.ranges).to_string()
    }

    pub(super) fn insert(&mut self, offsets: Range<i64>) {
        let mut ranges = std::mem::take(&mut self.ranges);
        ranges.extend((!offsets.is_empty()).then_some((offsets.start, offsets.end)));
        ranges.sort_unstable();
        for (from, until) in ranges {
            match self.ranges.last_mut() {
                None if from <= self.below => self.below = self.below.max(until),
                Some(last) if from <= last.1 => last.1 = last.1.max(until),
                _ => self.ranges.push((from, until)),
            }
        }
    }

    /// Whether a range that begins at `offset` can be stored.
    pub(super) fn has_room_at(&self, offset: i64) -> bool {
        let mut extended = self.clone();
        extended.insert(offset..offset + 1);
        extended.ranges.len() <= MAX_RANGES
    }

    /// The first consecutive offsets in `offsets` that are not handled.
    pub(super) fn first_gap(&self, offsets: Range<i64>) -> Range<i64> {
        let mut gap = offsets.start.max(self.below)..offsets.end;
        for &(from, until) in &self.ranges {
            if from <= gap.start {
                gap.start = gap.start.max(until);
            } else {
                gap.end = gap.end.min(from);
            }
        }
        gap.start.min(gap.end)..gap.end
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn single_offsets_are_left_out_until_the_committed_offset_reaches_them() {
        let mut handled = HandledOffsets::from_commit(2, "[[7,8],[4,5],[5,6],[9,3]]");
        assert_eq!(handled.metadata(), "[[4,6],[7,8]]");
        assert_eq!(
            [0..9, 4..9, 7..8, 0..1].map(|range| handled.first_gap(range)),
            [2..4, 6..7, 8..8, 1..1]
        );
        handled.insert(2..4);
        assert_eq!((handled.below, handled.metadata().as_str()), (6, "[[7,8]]"));
        for offset in (1..MAX_RANGES as i64).map(|index| i64::MAX - 2 * index) {
            handled.insert(offset..offset + 1);
        }
        assert!(handled.metadata().len() <= 4096 && handled.has_room_at(6) && !handled.has_room_at(20));
    }
}
