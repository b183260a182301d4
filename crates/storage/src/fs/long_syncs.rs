//! The share of the recent time in which a long sync was running, which shows whether a volume is at its limit.
//!
//! The time in all syncs does not show that, because group commits keep a disk busy at almost any load. A sync is long
//! only if it takes longer than on an unloaded volume, and many bytes queue meanwhile.

use std::time::{Duration, Instant};

/// More than an SSD or a cloud volume needs for a sync without a queue.
const MIN_TIME: Duration = Duration::from_millis(8);
/// While fewer bytes arrive during a sync, a disk with slow syncs can still carry more, in larger groups.
const MIN_QUEUED_BYTES: f64 = 512.0 * 1024.0;

/// An exponential moving average of an amount per second, with a time constant of `SECONDS`. Nothing has to sample it.
#[derive(Clone, Copy, Debug, Default)]
struct MovingRate<const SECONDS: u32> {
    last: Option<(Instant, f64)>,
}

impl<const SECONDS: u32> MovingRate<SECONDS> {
    fn add(&mut self, now: Instant, amount: f64) {
        self.last = Some((now, self.at(now) + amount / f64::from(SECONDS)));
    }

    fn at(&self, now: Instant) -> f64 {
        self.last.map_or(0.0, |(then, rate)| {
            rate * (-now.saturating_duration_since(then).as_secs_f64() / f64::from(SECONDS)).exp()
        })
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LongSyncs {
    bytes: MovingRate<5>,
    long_seconds: MovingRate<60>,
}

impl LongSyncs {
    /// Records a finished sync. Time in which several syncs ran counts once.
    pub(super) fn record(&mut self, began: Instant, time: Duration, bytes: u64) {
        let ended = began + time;
        self.bytes.add(ended, bytes as f64);
        if time >= MIN_TIME && self.bytes.at(ended) * time.as_secs_f64() >= MIN_QUEUED_BYTES {
            self.record_long(began, ended);
        }
    }

    /// Counts this time regardless of its length.
    pub(super) fn record_long(&mut self, began: Instant, ended: Instant) {
        let from = self
            .long_seconds
            .last
            .map_or(began, |(counted, _)| counted.max(began));
        if from < ended {
            self.long_seconds.add(ended, (ended - from).as_secs_f64());
        }
    }

    /// The share, from 0 to 1.
    pub(super) fn share(&self, now: Instant) -> f64 {
        self.long_seconds.at(now).min(1.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The percentage after two minutes, if a sync began every `interval_ms` during the first `busy_seconds`.
    fn percent(sync_ms: u64, interval_ms: u64, mb_per_s: u64, busy_seconds: u64) -> u64 {
        let (mut syncs, start) = (LongSyncs::default(), Instant::now());
        let (time, bytes) = (Duration::from_millis(sync_ms), mb_per_s * interval_ms * 1000);
        for ms in (0..busy_seconds * 1000).step_by(interval_ms as usize) {
            syncs.record(start + Duration::from_millis(ms), time, bytes);
        }
        (100.0 * syncs.share(start + Duration::from_secs(120))).round() as u64
    }

    #[test]
    fn only_lasting_long_syncs_give_a_high_share() {
        assert_eq!(percent(10, 10, 125, 120), 86, "at the limit");
        assert_eq!(percent(50, 5, 125, 120), 86, "ten syncs at a time");
        assert_eq!(percent(50, 5, 125, 20), 5, "a burst");
        assert_eq!(percent(2, 1, 1000, 120), 0, "a fast disk that is always busy");
        assert_eq!(percent(25, 25, 5, 120), 0, "small groups on a hard disk");
        assert_eq!(percent(2000, 15_000, 10, 120), 10, "checkpoints");
    }
}
