//! When the metadata log grew, from which DescribeQuorum derives when a lagging node was last caught up.

use protocol::Offset;

/// The number of entries at which every second one is dropped. Old times become coarser, and err on the early side.
const MAX_ENTRIES: usize = 4096;

/// Committed end offsets in ascending order, each with the last wall clock time at which it was the end.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CommitTimes(Vec<(Offset, i64)>);

impl CommitTimes {
    pub(super) fn note(&mut self, end: Offset, now_ms: i64) {
        self.0.pop_if(|last| last.0 == end);
        if self.0.len() >= MAX_ENTRIES {
            self.0 = self.0.iter().copied().step_by(2).collect();
        }
        self.0.push((end, now_ms));
    }

    /// The last known time at which a log that ends at `end` had every committed record.
    pub(crate) fn last_complete_ms(&self, end: Offset) -> Option<i64> {
        let covered = self.0.partition_point(|entry| entry.0 <= end);
        self.0[..covered].last().map(|entry| entry.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lagging_log_was_complete_until_the_next_commit() {
        let mut times = CommitTimes::default();
        for (end, now_ms) in [(5, 100), (5, 200), (9, 300)] {
            times.note(Offset(end), now_ms);
        }
        assert_eq!(
            [4, 8, 9].map(|end| times.last_complete_ms(Offset(end))),
            [None, Some(200), Some(300)]
        );
        for end in 10..20_000 {
            times.note(Offset(end), end * 100);
        }
        assert!(times.0.len() <= MAX_ENTRIES);
        assert_eq!(times.last_complete_ms(Offset(5)), Some(200));
    }
}
