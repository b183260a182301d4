//! The leader epoch cache (KIP-101, KIP-279) and its checkpoint format, which is Kafka's. This module does no I/O.

use std::path::Path;

use protocol::{LeaderEpoch, Offset};

use super::{
    EPOCH_CHECKPOINT_FILE,
    checkpoint::{decode_lines, encode_lines},
};

/// The start offset of each leader epoch of a log: epochs strictly increase, so do start offsets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EpochCache {
    entries: Vec<(LeaderEpoch, Offset)>,
    /// A copy of the last entry. Appends and acknowledgements need no other, and so do not follow the pointer.
    latest: Option<(LeaderEpoch, Offset)>,
}

impl EpochCache {
    fn of(entries: Vec<(LeaderEpoch, Offset)>) -> Self {
        let latest = entries.last().copied();
        Self { entries, latest }
    }

    /// The newest epoch known.
    pub fn latest(&self) -> Option<LeaderEpoch> {
        self.latest.map(|(epoch, _)| epoch)
    }

    /// The newest epoch known, and its start offset.
    pub(crate) fn latest_start(&self) -> Option<(LeaderEpoch, Offset)> {
        self.latest
    }

    /// The start offset of `epoch`.
    pub fn start_of(&self, epoch: LeaderEpoch) -> Option<Offset> {
        let at = self
            .entries
            .binary_search_by_key(&epoch, |&(epoch, _)| epoch)
            .ok()?;
        Some(self.entries[at].1)
    }

    /// The epoch of the batch at `offset`.
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        if let Some((epoch, _)) = self.latest.filter(|&(_, start)| start <= offset) {
            return Some(epoch);
        }
        let after = self.entries.partition_point(|&(_, start)| start <= offset);
        Some(self.entries[after.checked_sub(1)?].0)
    }

    /// Records that `epoch` begins at `start`, and returns whether the cache changed. Conflicting entries (at or after
    /// `start`, or with the same or a later epoch) belong to removed batches and are dropped.
    pub fn assign(&mut self, epoch: LeaderEpoch, start: Offset) -> bool {
        if let Some(&(latest, began)) = self.entries.last()
            && latest == epoch
            && began <= start
        {
            return false;
        }
        self.entries.retain(|&(e, s)| e < epoch && s < start);
        self.entries.push((epoch, start));
        self.on_changed();
        true
    }

    /// Records that `epoch` begins at this batch, if it is newer than the latest epoch.
    pub fn assign_if_newer(&mut self, epoch: LeaderEpoch, base_offset: Offset) -> bool {
        self.latest().is_none_or(|latest| latest < epoch) && self.assign(epoch, base_offset)
    }

    /// Records that a batch in the middle of the log has `epoch` and begins at `start`, if the cache gave it an older
    /// one. Returns whether the cache changed.
    pub(crate) fn insert(&mut self, epoch: LeaderEpoch, start: Offset) -> bool {
        if self.epoch_at(start) >= Some(epoch) {
            return false;
        }
        self.entries.retain(|&(e, s)| s < start || e > epoch);
        let at = self.entries.partition_point(|&(_, s)| s < start);
        self.entries.insert(at, (epoch, start));
        self.on_changed();
        true
    }

    /// Returns the largest epoch that is at most `requested`, and its end offset. The latest epoch ends at `log_end`.
    /// An epoch older than all known ones ends where the first known one begins, as in Kafka. Returns `None` if no
    /// epoch is known.
    pub fn end_offset(&self, requested: LeaderEpoch, log_end: Offset) -> Option<(LeaderEpoch, Offset)> {
        if let Some(latest) = self.latest().filter(|&latest| latest <= requested) {
            return Some((latest, log_end));
        }
        let after = self.entries.partition_point(|&(epoch, _)| epoch <= requested);
        let end = self.entries.get(after).map_or(log_end, |&(_, start)| start);
        match after.checked_sub(1) {
            Some(at) => Some((self.entries[at].0, end)),
            None if self.entries.is_empty() => None,
            None => Some((requested, end)),
        }
    }

    /// Forgets the epochs that begin at or after `end`: their batches are gone. Returns whether there were any.
    pub fn truncate_from_end(&mut self, end: Offset) -> bool {
        let before = self.entries.len();
        self.entries.retain(|&(_, start)| start < end);
        self.on_changed();
        self.entries.len() != before
    }

    /// Removes the epochs that ended at or before `log_start`, and moves the start of the epoch that contains
    /// `log_start` up to it. Returns whether anything changed.
    pub fn truncate_from_start(&mut self, log_start: Offset) -> bool {
        let after = self.entries.partition_point(|&(_, start)| start <= log_start);
        let Some(at) = after.checked_sub(1) else {
            return false;
        };
        if at == 0 && self.entries[0].1 == log_start {
            return false;
        }
        self.entries.drain(..at);
        self.entries[0].1 = log_start;
        self.on_changed();
        true
    }

    /// Like [`Self::truncate_from_start`], for a log that ends at `log_end`. A log that has become empty keeps the
    /// epoch of its last record, because nothing else shows whether it is more recent than another replica's log.
    pub fn follow_log_start(&mut self, log_start: Offset, log_end: Offset) -> bool {
        self.truncate_from_start(log_start.min(Offset(log_end.0 - 1)))
    }

    /// Must follow every change of the entries.
    fn on_changed(&mut self) {
        self.latest = self.entries.last().copied();
        debug_assert!(
            self.entries.is_sorted_by(|a, b| a.0 < b.0 && a.1 < b.1),
            "leader epochs and their start offsets must increase: {self:?}"
        );
    }

    /// Forgets everything.
    pub fn clear(&mut self) {
        self.entries.clear();
        self.on_changed();
    }

    /// Every epoch with its start offset, oldest first.
    pub fn entries(&self) -> &[(LeaderEpoch, Offset)] {
        &self.entries
    }

    /// The text of Kafka's `leader-epoch-checkpoint`.
    pub fn to_text(&self) -> String {
        encode_lines(
            self.entries
                .iter()
                .map(|(epoch, start)| format!("{epoch} {start}")),
        )
    }

    /// Reads Kafka's `leader-epoch-checkpoint`. Returns `None` if it is malformed or out of order.
    pub fn from_text(text: &str) -> Option<Self> {
        let entries = decode_lines(Path::new(EPOCH_CHECKPOINT_FILE), text, parse_line).ok()?;
        entries
            .is_sorted_by(|a, b| a.0 < b.0 && a.1 < b.1)
            .then(|| Self::of(entries))
    }
}

fn parse_line(line: &str) -> Option<(LeaderEpoch, Offset)> {
    let (epoch, start) = line.split_once(' ')?;
    let (epoch, start) = (epoch.parse().ok()?, start.parse().ok()?);
    (epoch >= 0 && start >= 0).then_some((LeaderEpoch(epoch), Offset(start)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn cache(entries: &[(i32, i64)]) -> EpochCache {
        EpochCache::of(
            entries
                .iter()
                .map(|&(e, s)| (LeaderEpoch(e), Offset(s)))
                .collect(),
        )
    }

    #[test]
    fn the_latest_epoch_follows_every_change() {
        let changes: [fn(&mut EpochCache) -> bool; 5] = [
            |cache| cache.assign(LeaderEpoch(7), Offset(20)),
            |cache| cache.insert(LeaderEpoch(5), Offset(20)),
            |cache| cache.truncate_from_end(Offset(30)),
            |cache| cache.truncate_from_start(Offset(35)),
            |cache| {
                cache.clear();
                true
            },
        ];
        for change in changes {
            let mut cache = cache(&[(2, 10), (5, 30)]);
            assert!(change(&mut cache));
            assert_ne!(cache.latest_start(), Some((LeaderEpoch(5), Offset(30))));
            assert_eq!(cache.latest_start(), cache.entries().last().copied());
        }
    }

    #[test]
    fn an_epoch_ends_where_the_next_begins() {
        let cache = cache(&[(2, 10), (5, 30), (6, 40)]);
        let end = |requested| cache.end_offset(LeaderEpoch(requested), Offset(55));
        assert_eq!(end(6), Some((LeaderEpoch(6), Offset(55))));
        assert_eq!(end(9), Some((LeaderEpoch(6), Offset(55))));
        assert_eq!(end(5), Some((LeaderEpoch(5), Offset(40))));
        assert_eq!(end(4), Some((LeaderEpoch(2), Offset(30))));
        assert_eq!(end(1), Some((LeaderEpoch(1), Offset(10))));
        assert_eq!(EpochCache::default().end_offset(LeaderEpoch(1), Offset(5)), None);
    }

    #[test]
    fn assigning_an_epoch_drops_conflicting_entries() {
        let mut epochs = cache(&[(1, 0), (3, 20), (4, 30)]);
        assert!(!epochs.assign(LeaderEpoch(4), Offset(35)));
        assert!(epochs.assign(LeaderEpoch(6), Offset(20)));
        assert_eq!(epochs, cache(&[(1, 0), (6, 20)]));
        // An epoch without records is dropped once the next one starts at the same offset.
        assert!(epochs.assign(LeaderEpoch(7), Offset(20)));
        assert_eq!(epochs, cache(&[(1, 0), (7, 20)]));
    }

    #[test]
    fn truncation_works_from_both_ends() {
        let mut epochs = cache(&[(1, 0), (3, 20), (4, 30)]);
        assert!(epochs.truncate_from_end(Offset(30)));
        assert_eq!(epochs, cache(&[(1, 0), (3, 20)]));
        assert!(epochs.truncate_from_start(Offset(25)));
        assert_eq!(epochs, cache(&[(3, 25)]));
        assert!(!epochs.truncate_from_start(Offset(10)));
        assert_eq!(epochs.epoch_at(Offset(25)), Some(LeaderEpoch(3)));
        assert_eq!(epochs.epoch_at(Offset(24)), None);
    }

    #[test]
    fn the_text_matches_the_kafka_format() {
        let epochs = cache(&[(0, 0), (7, 1234)]);
        assert_eq!(epochs.to_text(), "0\n2\n0 0\n7 1234\n");
        assert_eq!(EpochCache::from_text("0\n2\n0 0\n7 1234\n"), Some(epochs));
        assert_eq!(EpochCache::from_text("0\n0\n"), Some(EpochCache::default()));
        for bad in [
            "",
            "1\n0\n",
            "0\nx\n",
            "0\n1\n",
            "0\n1\n0 0\n1 1\n",
            "0\n1\n0\n",
            "0\n2\n1 5\n0 6\n",
            "0\n1\n-1 0\n",
        ] {
            assert!(EpochCache::from_text(bad).is_none(), "{bad:?}");
        }
    }

    proptest! {
        #[test]
        fn epochs_stay_ordered_in_any_history(
            steps in proptest::collection::vec((0..4_u8, 0..9_i32, 0..50_i64), 0..40),
        ) {
            let mut epochs = EpochCache::default();
            for (what, epoch, offset) in steps {
                match what {
                    0 | 1 => { epochs.assign(LeaderEpoch(epoch), Offset(offset)); }
                    2 => { epochs.truncate_from_end(Offset(offset)); }
                    _ => { epochs.truncate_from_start(Offset(offset)); }
                }
                prop_assert!(epochs.entries().is_sorted_by(|a, b| a.0 < b.0 && a.1 < b.1));
                prop_assert_eq!(EpochCache::from_text(&epochs.to_text()), Some(epochs.clone()));
            }
        }

        #[test]
        fn arbitrary_text_never_panics(text in "[0-9 \n-]{0,60}") {
            let _ = EpochCache::from_text(&text);
        }
    }
}
