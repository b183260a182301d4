//! Compares two replicas' records where either may have compacted some away. This module does no I/O.
//!
//! Compaction only removes records, and of two equal ones it removes the earlier first. So the replicas disagree if they
//! have different records at one offset, or if each has the same record at an offset that the other lacks.

use std::collections::HashMap;

/// The number of one replica's unmatched records that are remembered.
const UNMATCHED_MAX: usize = 400_000;

/// The reason why two replicas do not count as equal.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Disagreement {
    /// They have different records at this offset.
    Replaced(i64),
    /// They have one record at these offsets, in the order of the replicas.
    Moved([i64; 2]),
    /// Both have records that the other lacks below this offset, and too many to compare them.
    Undecided(i64),
}

#[derive(Debug, Default)]
pub(super) struct RecordComparison {
    /// For each replica, the offsets by hash of the records that only it has, since the last common record. A batch
    /// cannot move past its neighbours unnoticed.
    unmatched: [HashMap<u64, i64>; 2],
}

impl RecordComparison {
    /// Takes the hashes of the replicas' records at an offset. The offsets must ascend.
    pub(super) fn add(&mut self, offset: i64, hashes: [Option<u64>; 2]) -> Option<Disagreement> {
        let (replica, hash) = match hashes {
            [Some(hash), None] => (0, hash),
            [None, Some(hash)] => (1, hash),
            [first, second] => {
                *self = Self::default();
                return (first != second).then_some(Disagreement::Replaced(offset));
            }
        };
        let others = &self.unmatched[1 - replica];
        if let Some(&earlier) = others.get(&hash) {
            let mut offsets = [earlier; 2];
            offsets[replica] = offset;
            return Some(Disagreement::Moved(offsets));
        }
        if others.len() >= UNMATCHED_MAX {
            return Some(Disagreement::Undecided(offset));
        }
        if self.unmatched[replica].len() < UNMATCHED_MAX {
            self.unmatched[replica].insert(hash, offset);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a record, and each dot a gap.
    fn compare(first: &str, second: &str) -> Option<Disagreement> {
        let mut comparison = RecordComparison::default();
        (0..)
            .zip(first.bytes().zip(second.bytes()))
            .filter(|(_, pair)| *pair != (b'.', b'.'))
            .find_map(|(offset, (one, other))| {
                comparison.add(
                    offset,
                    [one, other].map(|letter| (letter != b'.').then_some(u64::from(letter))),
                )
            })
    }

    #[test]
    fn different_progress_of_compaction_is_no_disagreement() {
        assert_eq!(compare("abbbc", "a..bc"), None);
        assert_eq!(compare("ab..e", "a..de"), None);
    }

    #[test]
    fn a_moved_record_is_found_whatever_the_other_replica_has_compacted() {
        assert_eq!(compare("a..be", "ab..e"), Some(Disagreement::Moved([3, 1])));
        assert_eq!(compare("ad..e", "a.cde"), Some(Disagreement::Moved([1, 3])));
        assert_eq!(compare("a..be", "abcde"), Some(Disagreement::Replaced(3)));
    }

    #[test]
    fn a_record_that_may_match_a_forgotten_one_is_undecided() {
        let (mut comparison, end) = (RecordComparison::default(), UNMATCHED_MAX as i64 + 1);
        assert!((0..end).all(|offset| comparison.add(offset, [Some(offset as u64), None]).is_none()));
        assert_eq!(
            comparison.add(end, [None, Some(UNMATCHED_MAX as u64)]),
            Some(Disagreement::Undecided(end))
        );
    }
}
