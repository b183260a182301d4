//! Finds out whether a saturated disk that stores little has a long queue or slow syncs. This module does no I/O.
//!
//! Both look the same while the bound is full. So the shortest recent sync is taken for the disk's latency on trial, which
//! raises the limit. That stays if the disk then stores more.

use std::time::{Duration, Instant};

/// The shortest period over which a rate is measured. It also covers [`PERIOD_SYNCS`] syncs.
const PERIOD: Duration = Duration::from_secs(2);
const PERIOD_SYNCS: u32 = 8;
/// A trial lengthens the queue of a disk that is really at its limit, so a faster disk gets none.
const MAX_BYTES_PER_SECOND: f64 = 10e6;
/// Shorter syncs do not keep the limit from growing.
const MIN_LATENCY: Duration = Duration::from_millis(50);
/// The factor by which a trial must raise the rate.
const MIN_GAIN: f64 = 1.3;
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(120);

#[derive(Clone, Debug)]
pub(super) struct LatencyTrial {
    period_start: Instant,
    bytes: u64,
    shortest: Duration,
    /// The syncs at whose end a writer was waiting, minus the others.
    saturated_syncs: i64,
    /// The rate of the previous period, if the disk was saturated in it.
    previous_rate: Option<f64>,
    /// The latency and the rate before the running trial.
    before: Option<(Duration, f64)>,
    not_before: Instant,
}

impl LatencyTrial {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            period_start: now,
            bytes: 0,
            shortest: Duration::MAX,
            saturated_syncs: 0,
            previous_rate: None,
            before: None,
            not_before: now,
        }
    }

    /// Records a sync of `bytes`. Returns the latency that replaces `latency`, if a trial begins or has failed.
    pub(super) fn on_sync(
        &mut self,
        (bytes, took): (u64, Duration),
        has_waiting_writers: bool,
        latency: Duration,
        now: Instant,
    ) -> Option<Duration> {
        self.bytes += bytes;
        self.shortest = self.shortest.min(took);
        self.saturated_syncs += if has_waiting_writers { 1 } else { -1 };
        let elapsed = now.saturating_duration_since(self.period_start);
        if elapsed < PERIOD.max(self.shortest * PERIOD_SYNCS) {
            return None;
        }
        let ended = std::mem::replace(self, Self::new(now));
        self.not_before = ended.not_before;
        let rate = ended.bytes as f64 / elapsed.as_secs_f64();
        if ended.saturated_syncs < 0 {
            return None;
        }
        self.previous_rate = Some(rate);
        // One period may include an idle time or a stall, and any trial would then seem to gain.
        let shown_rate = rate.max(ended.previous_rate?);
        match ended.before {
            Some((earlier, earlier_rate)) if rate < MIN_GAIN * earlier_rate => {
                self.not_before = now + PAUSE_AFTER_FAILURE;
                Some(earlier.min(latency))
            }
            None if shown_rate < MAX_BYTES_PER_SECOND
                && ended.shortest > MIN_LATENCY.max(2 * latency)
                && now >= self.not_before =>
            {
                self.before = Some((latency, shown_rate));
                Some(ended.shortest)
            }
            Some(_) | None => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::limit::{MIN_LIMIT, UnsyncedLimit};
    use super::*;

    /// Saturates a disk whose syncs take 1 ms without a queue, and returns its limit after a minute. The load begins after
    /// `idle`, and one sync after 20 seconds takes `stall` longer.
    fn settled_limit(mb_per_second: u64, idle: Duration, stall: Duration) -> u64 {
        let (created, latency) = (Instant::now(), Duration::from_millis(1));
        let mut limit = UnsyncedLimit::new(created);
        limit.set_latency(latency);
        let (began, mut now, mut stall) = (created + idle, created + idle, Some(stall));
        let (mut syncing, mut waiting) = (MIN_LIMIT, MIN_LIMIT);
        while now - began < Duration::from_secs(60) {
            let delay = stall.take_if(|_| now - began > Duration::from_secs(20));
            let took = latency + Duration::from_micros(syncing / mb_per_second) + delay.unwrap_or_default();
            now += took;
            limit.on_sync((syncing, took), syncing + waiting, true, now);
            (syncing, waiting) = (waiting, limit.at(now).saturating_sub(waiting).max(MIN_LIMIT / 2));
        }
        limit.at(now)
    }

    fn assert_limit_is_unchanged(idle: Duration, stall: Duration) {
        for mb_per_second in [5, 8, 15] {
            let usual = settled_limit(mb_per_second, Duration::ZERO, Duration::ZERO);
            let limit = settled_limit(mb_per_second, idle, stall);
            assert!(
                limit < usual + usual / 10,
                "{limit} instead of {usual} at {mb_per_second} MB/s"
            );
        }
    }

    #[test]
    fn the_start_of_a_load_is_not_taken_for_a_gain() {
        assert_limit_is_unchanged(Duration::from_secs(30), Duration::ZERO);
    }

    #[test]
    fn the_end_of_a_stall_is_not_taken_for_a_gain() {
        assert_limit_is_unchanged(Duration::ZERO, Duration::from_millis(2500));
    }
}
