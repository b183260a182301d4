//! The limit on a journal's size, which grows to what its disk can replay in [`REPLAY_TIME`]. This module does no I/O.
//!
//! A byte that has passed a checkpoint was written to the journal and to its segment. A replay reads it from the one and
//! writes it to the other, so the rate of checkpointed bytes is one that a replay can reach too.

use std::time::{Duration, Instant};

const REPLAY_TIME: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct JournalCapacity {
    least: u64,
    most: u64,
    /// The most bytes that checkpoints have covered per [`REPLAY_TIME`].
    shown: u64,
    /// The checkpointed bytes since the last measurement, and when the first of them was written.
    period: Option<(u64, Instant)>,
}

impl JournalCapacity {
    /// Returns whether the range changed.
    pub(super) fn set_range(&mut self, least: u64, most: u64) -> bool {
        let has_changed = (self.least, self.most) != (least, most);
        (self.least, self.most) = (least, most);
        has_changed
    }

    /// The limit on the total size of the files. 0 disables the journal.
    pub(super) fn bytes(&self) -> u64 {
        self.shown.max(self.least).min(self.most)
    }

    /// Records that a checkpoint has covered `bytes`, which were written from `since` on.
    pub(super) fn on_checkpointed(&mut self, bytes: u64, since: Instant) {
        self.period.get_or_insert((0, since)).0 += bytes;
    }

    /// Ends the period if it is long enough. A shorter one could be a burst that the disk does not sustain.
    pub(super) fn measure(&mut self, now: Instant) {
        if let Some((bytes, since)) = self.period.take_if(|(_, since)| *since + REPLAY_TIME <= now) {
            let share = REPLAY_TIME.div_duration_f64(now - since);
            self.shown = self.shown.max((bytes as f64 * share) as u64);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1_000_000;
    const SECOND: Duration = Duration::from_secs(1);

    /// The capacity in MB after a checkpoint at the end of each second, with that second's MB.
    fn capacity_after(most: u64, seconds: &[u64]) -> u64 {
        let (mut capacity, mut now) = (JournalCapacity::default(), Instant::now());
        capacity.set_range(250 * MB, most * MB);
        for megabytes in seconds {
            capacity.on_checkpointed(megabytes * MB, now);
            now += SECOND;
            capacity.measure(now);
        }
        capacity.bytes() / MB
    }

    #[test]
    fn the_capacity_is_five_seconds_of_the_highest_sustained_rate_within_its_range() {
        assert_eq!(capacity_after(2000, &[15; 60]), 250);
        assert_eq!(capacity_after(2000, &[200; 4]), 250);
        assert_eq!(capacity_after(2000, &[200; 5]), 1000);
        assert_eq!(capacity_after(2000, &[[200; 5], [1; 5]].concat()), 1000);
        assert_eq!(capacity_after(2000, &[240, 5, 5, 5, 5]), 260);
        assert_eq!(capacity_after(2000, &[900; 5]), 2000);
        assert_eq!(capacity_after(250, &[900; 5]), 250);
    }
}
