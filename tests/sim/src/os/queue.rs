//! The queue of a device or a link, which transfers bytes in the order of their arrival.

use std::time::Duration;

/// The bytes per second of every disk and link, unless a run chooses fewer. No ordinary client comes near it.
pub(crate) const GENEROUS_THROUGHPUT: u64 = 1_000_000_000;

#[derive(Default)]
pub(super) struct Queue {
    busy_until: Duration,
}

impl Queue {
    /// Adds a transfer, and returns the time until it ends. One without bytes waits for the earlier ones too.
    pub(super) fn submit(&mut self, bytes: usize, bytes_per_second: u64, now: Duration) -> Duration {
        let own = Duration::from_nanos((bytes as u64).saturating_mul(1_000_000_000) / bytes_per_second);
        let wait = self.busy_until.saturating_sub(now) + own;
        self.busy_until = now + wait;
        wait
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transfer_waits_for_the_earlier_ones_and_idle_time_is_lost() {
        let mut queue = Queue::default();
        let waits = [(2_000, 0), (0, 500), (1_000, 500), (100, 60_000)]
            .map(|(bytes, now_ms)| queue.submit(bytes, 1_000, Duration::from_millis(now_ms)));
        assert_eq!(waits.map(|wait| wait.as_millis()), [2_000, 1_500, 2_500, 100]);
    }
}
