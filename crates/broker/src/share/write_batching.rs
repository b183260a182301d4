//! Decides how many acknowledgement requests a share group's next write waits for.
//!
//! Without this, two busy consumers alternate: one's acknowledgement is written while the other's waits, so each costs a
//! replicated write. A write therefore waits briefly for as many requests as were waiting when the previous one ended.

use std::time::Duration;

/// How long a write waits for further acknowledgements. Timers round this up to the next millisecond.
pub(super) const WRITE_LINGER: Duration = Duration::from_millis(1);

/// Counts the acknowledgement requests of one group on one broker. The counts affect only the time of a write.
#[derive(Debug, Default)]
pub(super) struct WriteBatching {
    pending: usize,
    in_flight: usize,
    expected: usize,
}

impl WriteBatching {
    pub(super) fn add_request(&mut self) {
        self.pending += 1;
    }

    /// Whether the next write has no reason to wait.
    pub(super) fn is_full(&self) -> bool {
        self.pending >= self.expected
    }

    pub(super) fn start_write(&mut self) {
        self.in_flight = std::mem::take(&mut self.pending);
    }

    /// After a write that was faster than the wait, the next one does not wait: slow consumers would only delay fast ones.
    pub(super) fn finish_write(&mut self, duration: Duration) {
        let waiting = std::mem::take(&mut self.in_flight) + self.pending;
        self.expected = if duration < WRITE_LINGER { 0 } else { waiting };
    }
}

#[cfg(test)]
mod tests {
    use super::{WRITE_LINGER, WriteBatching};

    #[test]
    fn fast_writes_do_not_wait() {
        let mut batching = WriteBatching::default();
        batching.add_request();
        batching.start_write();
        batching.add_request();
        batching.finish_write(WRITE_LINGER / 2);
        assert!(batching.is_full());
    }

    #[test]
    fn a_single_consumer_never_waits() {
        let mut batching = WriteBatching::default();
        for _ in 0..3 {
            batching.add_request();
            assert!(batching.is_full());
            batching.start_write();
            batching.finish_write(WRITE_LINGER);
        }
    }

    #[test]
    fn overlapping_consumers_share_writes_until_one_of_them_stops() {
        let mut batching = WriteBatching::default();
        batching.add_request();
        batching.start_write();
        batching.add_request();
        batching.finish_write(WRITE_LINGER);
        for _ in 0..3 {
            assert!(!batching.is_full());
            batching.add_request();
            assert!(batching.is_full());
            batching.start_write();
            batching.finish_write(WRITE_LINGER);
            batching.add_request();
        }
        // The second request does not arrive, and the wait times out.
        assert!(!batching.is_full());
        batching.start_write();
        batching.finish_write(WRITE_LINGER);
        batching.add_request();
        assert!(batching.is_full());
    }
}
