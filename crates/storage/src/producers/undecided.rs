//! The transactions that hold back the last stable offset: open ones, and those whose marker is not committed yet.

use std::collections::{BTreeSet, VecDeque};

use protocol::Offset;

/// The transactions that hold back the last stable offset, because they have no marker or their marker is not yet below
/// the high watermark. They are identified by their first offsets.
#[derive(Clone, Debug, Default)]
pub(super) struct UnstableTransactions {
    /// The first offsets of the transactions without a marker.
    open: BTreeSet<Offset>,
    /// The first offsets of the transactions whose marker was not yet below the high watermark when it was last
    /// reported.
    ended: BTreeSet<Offset>,
    /// The ended transactions, ordered by the offsets of their markers.
    markers: VecDeque<EndedTransaction>,
}

#[derive(Clone, Copy, Debug)]
struct EndedTransaction {
    first: Offset,
    marker: Offset,
}

impl UnstableTransactions {
    /// Creates the set from the first offsets of the open transactions.
    pub(super) fn of(starts: impl Iterator<Item = Offset>) -> Self {
        Self {
            open: starts.collect(),
            ..Self::default()
        }
    }

    pub(super) fn begin(&mut self, first: Offset) {
        self.open.insert(first);
    }

    pub(super) fn end(&mut self, first: Offset, marker: Offset) {
        self.open.remove(&first);
        self.ended.insert(first);
        self.markers.push_back(EndedTransaction { first, marker });
    }

    /// Drops the transactions whose markers are below `high_watermark`, because their outcome is now final.
    pub(super) fn settle_below(&mut self, high_watermark: Offset) {
        while let Some(next) = self.markers.front()
            && next.marker < high_watermark
        {
            self.ended.remove(&next.first);
            self.markers.pop_front();
        }
    }

    /// The first offset of the oldest transaction without a marker.
    pub(super) fn first_open(&self) -> Option<Offset> {
        self.open.first().copied()
    }

    /// The first offset of the oldest transaction that is open or whose marker is not yet below the high watermark.
    pub(super) fn first(&self) -> Option<Offset> {
        let ended = self.ended.first().copied();
        self.first_open().into_iter().chain(ended).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_is_unstable_until_its_marker_is_committed() {
        let mut undecided = UnstableTransactions::of([Offset(4)].into_iter());
        undecided.begin(Offset(6));
        undecided.begin(Offset(8));
        undecided.end(Offset(4), Offset(10));
        assert_eq!(
            (undecided.first(), undecided.first_open()),
            (Some(Offset(4)), Some(Offset(6)))
        );
        undecided.end(Offset(6), Offset(11));
        undecided.settle_below(Offset(10));
        assert_eq!(undecided.first(), Some(Offset(4)));
        undecided.settle_below(Offset(11));
        assert_eq!(undecided.first(), Some(Offset(6)));
        undecided.settle_below(Offset(12));
        assert_eq!(undecided.first(), Some(Offset(8)));
        undecided.end(Offset(8), Offset(12));
        undecided.settle_below(Offset(13));
        assert_eq!((undecided.first(), undecided.first_open()), (None, None));
    }
}
