//! Limits the bytes that are on their way to a follower, once they queue. This module does no I/O.
//!
//! A stream's messages arrive in order. On a slow link, a light partition's record would therefore wait behind a whole window
//! of other partitions' batches. With a small limit, the queue is at the leader instead, which lets light partitions go first.

use crate::MonotonicTime;

/// The milliseconds for which a message may queue. The limit grows while messages need less, and shrinks while they need more.
const TARGET_MS: i64 = 150;
const MIN_BYTES: u64 = 64 << 10;
/// The bytes by which a batch may exceed the limit without being sent in pieces.
const MAX_EXCESS_BYTES: u32 = 32 << 10;
/// The period over which the shortest trip is taken. A route that has become longer counts as a queue for at most two of them.
const PERIOD_MS: u64 = 10_000;

/// One connected stream's limit.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TransitLimit {
    /// `None` while the window alone limits the stream.
    bytes: Option<u64>,
    /// The shortest trips of the previous period and of the current one. They include the difference between the two clocks.
    shortest_ms: [Option<i64>; 2],
    period_start: u64,
    period_bytes: u64,
}

impl TransitLimit {
    /// Records a message with `bytes` of batches, which the leader sent at `sent_ms` by its own clock.
    pub(super) fn on_message(&mut self, sent_ms: u64, bytes: u64, window: u64, now: MonotonicTime) {
        if now.0 >= self.period_start + PERIOD_MS {
            (self.shortest_ms, self.period_start) = ([self.shortest_ms[1], None], now.0);
            // The queue must empty once in each period, or it would become part of the shortest trip.
            let twice_the_queue = std::mem::take(&mut self.period_bytes) * 2 * TARGET_MS as u64 / PERIOD_MS;
            self.bytes = self.bytes.map(|limit| limit.saturating_sub(twice_the_queue));
        }
        self.period_bytes += bytes;
        let trip = now.0.wrapping_sub(sent_ms) as i64;
        let current = self.shortest_ms[1].map_or(trip, |shortest| shortest.min(trip));
        self.shortest_ms[1] = Some(current);
        let queued =
            trip.saturating_sub(self.shortest_ms[0].map_or(current, |previous| previous.min(current)));
        // A change shows only after a round trip, so a stronger one would oscillate on a long route.
        let change = bytes as i64 * (TARGET_MS - queued.min(3 * TARGET_MS)) / (2 * TARGET_MS);
        let limit = self
            .bytes
            .unwrap_or(window)
            .saturating_add_signed(change)
            .max(MIN_BYTES);
        self.bytes = (limit < window).then_some(limit);
    }

    /// The most credit that the leader may have, including the bytes that it has sent and that have not arrived.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes.unwrap_or(u64::MAX)
    }

    /// The bytes by which a batch may exceed the leader's credit, or 0 if any batch may.
    pub(super) fn max_excess_bytes(&self) -> u32 {
        self.bytes.map_or(0, |_| MAX_EXCESS_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const WINDOW: u64 = 8 << 20;

    /// A leader with a backlog sends batches for two minutes. `one_way_ms` has the link's delay before and after the first 30 s.
    /// Returns the last minute's percentage of the link's rate, and its median time from sending a batch to its first byte.
    fn run(bytes_per_ms: u64, batch: u64, one_way_ms: [u64; 2]) -> (u64, u64) {
        let (mut limit, mut now) = (TransitLimit::default(), 0);
        let (mut on_the_way, mut link_free) = (VecDeque::new(), 0);
        let (mut received, mut waits) = (0, Vec::new());
        while now < 120_000_000 {
            let delay = 1000 * one_way_ms[usize::from(now >= 30_000_000)];
            while on_the_way.len() as u64 * batch < limit.bytes().min(WINDOW) {
                let sent = now + delay;
                let start = sent.max(link_free);
                link_free = start + 1000 * batch / bytes_per_ms;
                on_the_way.push_back((sent, start - sent, link_free + delay));
            }
            let (sent, waited, arrived) = on_the_way.pop_front().unwrap();
            // A light partition's record precedes each batch.
            let first_byte = MonotonicTime((arrived - 1000 * batch / bytes_per_ms) / 1000);
            limit.on_message(sent / 1000 + 5_000_000, 100, WINDOW, first_byte);
            now = arrived;
            limit.on_message(sent / 1000 + 5_000_000, batch, WINDOW, MonotonicTime(now / 1000));
            if now >= 60_000_000 {
                received += batch;
                waits.push(waited / 1000);
            }
        }
        waits.sort_unstable();
        (100 * received / (60_000 * bytes_per_ms), waits[waits.len() / 2])
    }

    #[test]
    fn a_slow_link_stays_busy_with_a_short_queue() {
        for (bytes_per_ms, batch, one_way_ms) in
            [(2_000, 16_000, 0), (2_000, 1_000_000, 0), (12_000, 100_000, 50)]
        {
            let (busy, waited) = run(bytes_per_ms, batch, [one_way_ms; 2]);
            assert!(
                busy >= 90 && waited <= 250,
                "{bytes_per_ms} {batch}: {busy} %, {waited} ms"
            );
        }
    }

    #[test]
    fn a_long_route_is_not_taken_for_a_queue() {
        for one_way_ms in [[200, 200], [0, 200]] {
            let (busy, _) = run(8_000, 100_000, one_way_ms);
            assert!(busy >= 90, "{one_way_ms:?}: {busy} %");
        }
    }

    #[test]
    fn a_stream_without_a_queue_has_no_limit() {
        let mut limit = TransitLimit::default();
        for now in 0..30_000 {
            limit.on_message(now - now % 100, 1 << 20, WINDOW, MonotonicTime(now));
            assert_eq!(limit.bytes(), u64::MAX);
        }
    }
}
