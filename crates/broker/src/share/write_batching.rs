//! Decides how many acknowledgement requests a share group's next write waits for.
//!
//! Without this, two busy consumers alternate: one's acknowledgement is written while the other's waits, so each costs a
//! replicated write. A write therefore waits briefly for as many requests as were waiting when the previous one ended.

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

    pub(super) fn finish_write(&mut self) {
        self.expected = std::mem::take(&mut self.in_flight) + self.pending;
    }
}

#[cfg(test)]
mod tests {
    use super::WriteBatching;

    #[test]
    fn a_single_consumer_never_waits() {
        let mut batching = WriteBatching::default();
        for _ in 0..3 {
            batching.add_request();
            assert!(batching.is_full());
            batching.start_write();
            batching.finish_write();
        }
    }

    #[test]
    fn overlapping_consumers_share_writes_until_one_of_them_stops() {
        let mut batching = WriteBatching::default();
        batching.add_request();
        batching.start_write();
        batching.add_request();
        batching.finish_write();
        for _ in 0..3 {
            assert!(!batching.is_full());
            batching.add_request();
            assert!(batching.is_full());
            batching.start_write();
            batching.finish_write();
            batching.add_request();
        }
        // The second request does not arrive, and the wait times out.
        assert!(!batching.is_full());
        batching.start_write();
        batching.finish_write();
        batching.add_request();
        assert!(batching.is_full());
    }
}
