//! The offsets of the records that a share group has given up in one partition, which a redrive can deliver again.
//!
//! They are part of every write of the window, so the number of ranges is limited. Beyond the limit, close ranges are merged
//! instead of forgotten. A merged range also covers other records, and says so by its count.

use std::ops::Range;

use protocol::grpc::v1::GivenUpRange;

use crate::wire::{WireError, WireReader, WireWriter};

/// The most ranges in a window. Each takes about four bytes.
pub const MAX_RANGES: usize = 500;
/// The tagged field of a window. Earlier releases skip it.
pub(super) const TAG: u32 = 10_003;

/// The number of offsets in a range.
pub fn offset_count(range: &GivenUpRange) -> i64 {
    range.last_offset - range.first_offset + 1
}

/// Whether the range also covers offsets that were not given up.
pub fn is_merged(range: &GivenUpRange) -> bool {
    range.records < offset_count(range)
}

/// The range in which every offset from `first_offset` to `last_offset` was given up.
pub fn exact(first_offset: i64, last_offset: i64) -> GivenUpRange {
    GivenUpRange {
        first_offset,
        last_offset,
        records: last_offset - first_offset + 1,
    }
}

/// Adds ranges, which may overlap the known ones, and applies the limit.
pub fn add(ranges: &mut Vec<GivenUpRange>, added: impl IntoIterator<Item = GivenUpRange>) {
    ranges.extend(added);
    ranges.sort_by_key(|range| range.first_offset);
    ranges.dedup_by(|later, earlier| {
        let are_exact = !is_merged(earlier) && !is_merged(later);
        let must_join = later.first_offset <= earlier.last_offset + i64::from(are_exact);
        if must_join {
            join(earlier, later, are_exact);
        }
        must_join
    });
    while ranges.len() > MAX_RANGES {
        // The latest ranges stay exact, because an operator is most likely to ask for those.
        let older = 1..=ranges.len() - MAX_RANGES / 2 - 1;
        let closest = older.min_by_key(|&at| ranges[at].first_offset - ranges[at - 1].last_offset);
        let at = closest.unwrap_or(1);
        let later = ranges.remove(at);
        join(&mut ranges[at - 1], &later, false);
    }
}

fn join(earlier: &mut GivenUpRange, later: &GivenUpRange, is_exact: bool) {
    earlier.last_offset = earlier.last_offset.max(later.last_offset);
    let most = offset_count(earlier) - i64::from(!is_exact);
    earlier.records = earlier.records.saturating_add(later.records).min(most).max(1);
}

/// Forgets the offsets outside of `kept`. Returns whether there were any.
pub fn retain(ranges: &mut Vec<GivenUpRange>, kept: Range<i64>) -> bool {
    let has_others = ranges
        .first()
        .is_some_and(|range| range.first_offset < kept.start)
        || ranges.last().is_some_and(|range| range.last_offset >= kept.end);
    if has_others {
        ranges.retain_mut(|range| {
            let was_merged = is_merged(range);
            range.first_offset = range.first_offset.max(kept.start);
            range.last_offset = range.last_offset.min(kept.end - 1);
            // It is unknown where a merged range has its records, so it stays merged.
            range.records = range.records.min(offset_count(range) - i64::from(was_merged));
            range.records = range.records.max(1);
            range.first_offset <= range.last_offset
        });
    }
    has_others
}

/// The number of given-up records.
pub fn count(ranges: &[GivenUpRange]) -> u64 {
    ranges.iter().map(|range| range.records.unsigned_abs()).sum()
}

/// Whether the ranges are ascending and disjoint, with possible counts. Only such ranges can be encoded.
pub(super) fn is_valid(ranges: &[GivenUpRange]) -> bool {
    let mut next = 0;
    ranges.iter().all(|range| {
        let is_ordered = next <= range.first_offset
            && range.first_offset <= range.last_offset
            && range.last_offset < i64::MAX;
        next = range.last_offset.saturating_add(1);
        is_ordered && (1..=offset_count(range)).contains(&range.records)
    })
}

pub(super) fn write(ranges: &[GivenUpRange], writer: &mut WireWriter) {
    writer.varlong(ranges.len() as i64);
    let mut next = 0;
    for range in ranges {
        writer.varlong(range.first_offset - next);
        writer.varlong(range.last_offset - range.first_offset);
        writer.varlong(offset_count(range) - range.records);
        next = range.last_offset + 1;
    }
}

/// An overflow saturates, which makes the ranges invalid.
pub(super) fn read(reader: &mut WireReader<'_>) -> Result<Vec<GivenUpRange>, WireError> {
    let (mut ranges, mut next) = (Vec::new(), 0_i64);
    for _ in 0..reader.varlong()? {
        let first_offset = next.saturating_add(reader.varlong()?);
        let (distance, others) = (reader.varlong()?, reader.varlong()?);
        let last_offset = first_offset.saturating_add(distance);
        next = last_offset.saturating_add(1);
        ranges.push(GivenUpRange {
            first_offset,
            last_offset,
            records: distance.saturating_add(1).saturating_sub(others),
        });
    }
    Ok(ranges)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn neighbours_join_and_deleted_offsets_are_forgotten() {
        let mut ranges = Vec::new();
        add(&mut ranges, [exact(7, 9), exact(0, 1), exact(2, 4), exact(8, 8)]);
        assert_eq!(ranges, [exact(0, 4), exact(7, 9)]);
        assert!(!retain(&mut ranges, 0..10) && retain(&mut ranges, 3..8));
        assert_eq!(ranges, [exact(3, 4), exact(7, 7)]);
        assert!(retain(&mut ranges, 0..0) && ranges.is_empty());
    }

    proptest! {
        #[test]
        fn no_offset_is_forgotten_and_only_merged_ranges_cover_others(
            offsets in prop::collection::vec(0..6000_i64, 0..2000),
        ) {
            let mut ranges = Vec::new();
            for chunk in offsets.chunks(100) {
                add(&mut ranges, chunk.iter().map(|&offset| exact(offset, offset)));
            }
            prop_assert!(is_valid(&ranges) && ranges.len() <= MAX_RANGES);
            let given_up = BTreeSet::from_iter(offsets);
            let mut covered = 0;
            for range in &ranges {
                let inside = given_up.range(range.first_offset..=range.last_offset).count();
                prop_assert!(is_merged(range) || inside as i64 == range.records);
                covered += inside;
            }
            prop_assert_eq!(covered, given_up.len());
        }
    }
}
