//! Slows a partition's writers for a copy that would otherwise never gain.
//!
//! An overloaded partition grows as fast as its disks store records, so a copy to an equal disk stays behind for ever. Its
//! writers then get only a part of the rate of the copy. They are left alone if a throttle holds the copy back, or if it is so
//! slow that they would lose most of their rate.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use protocol::{BrokerId, TopicPartition};
use storage::WriteLimiter;

/// How often the decision is made.
const PERIOD: Duration = Duration::from_secs(2);
/// The weight of the last period in the rates. Copies and writes come in bursts, so one period alone says little.
const PERIOD_WEIGHT: f64 = 0.25;
/// The number of successive periods without a gain after which the writers are slowed.
const PERIODS_WITHOUT_GAIN: u32 = 3;
/// A copy hardly gains while the writes are more than this part of its rate.
const NO_GAIN_SHARE: f64 = 0.8;
/// The writers' part of the copy's rate while they are slowed.
const WRITER_SHARE: f64 = 0.6;
/// They no longer need to be slowed if they use less than this part.
const UNUSED_SHARE: f64 = 0.4;
/// A copy that is slower than the writes by more than this factor has a slow disk or link, for which no writer waits.
/// That does not apply if it mostly waits for the source disk, where the writers go first.
const MAX_SLOWDOWN: f64 = 8.0;
/// The source disk holds a copy back if its reads wait for this share of the time.
const QUEUED_SHARE: f64 = 0.4;
/// A shorter time is no wait, and must not hide the longer waits of other reads beside it.
const MIN_QUEUED: Duration = Duration::from_millis(1);
/// A copy has stopped if nothing was copied for this long, and for as long as these bytes usually take.
const STOPPED_AFTER: (Duration, f64) = (Duration::from_millis(700), 4e6);

/// The copies that share a pace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PacedCopy {
    /// Those of all partitions in which this follower is behind. It decides for itself which of them it copies first.
    Follower(BrokerId),
    /// A replica's move between disks.
    Move(TopicPartition),
}

/// Decides whether a copy sets the pace of its writers. It does no I/O.
#[derive(Clone, Copy, Debug)]
struct PaceDecision {
    period_start: Instant,
    copied: u64,
    copied_at: Instant,
    /// The last time that a read had bytes that were not sent before.
    advanced_at: Instant,
    written: u64,
    /// The time for which a throttle has delayed the copy in this period, and the end of its last delay.
    throttled: (Duration, Instant),
    /// The time for which its reads have waited for the source disk in this period, and the end of the last such wait.
    queued: (Duration, Instant),
    /// The average bytes per second that were copied and written, and the average share of that waiting.
    rates: Option<[f64; 3]>,
    /// Whether a throttle held the copy back in the last period.
    was_throttled: bool,
    periods_without_gain: u32,
    /// The writers' bytes per second before they were first slowed, for as long as they need to be.
    unpaced_rate: Option<f64>,
}

impl PaceDecision {
    fn new(now: Instant) -> Self {
        Self {
            period_start: now,
            copied: 0,
            copied_at: now,
            advanced_at: now,
            written: 0,
            throttled: (Duration::ZERO, now),
            queued: (Duration::ZERO, now),
            rates: None,
            was_throttled: false,
            periods_without_gain: 0,
            unpaced_rate: None,
        }
    }

    fn on_copied(&mut self, new_bytes: u64, now: Instant) {
        self.copied += new_bytes;
        self.copied_at = now;
        if new_bytes > 0 {
            self.advanced_at = now;
        }
    }

    /// Delays that overlap count once.
    fn on_throttled(&mut self, delay: Duration, now: Instant) {
        let (total, until) = self.throttled;
        let more = (now + delay).saturating_duration_since(until.max(now));
        self.throttled = (total + more, until.max(now + delay));
    }

    /// Records a wait that has just ended. Waits that overlap count once.
    fn on_queued(&mut self, waited: Duration, now: Instant) {
        if waited < MIN_QUEUED {
            return;
        }
        let (total, until) = self.queued;
        self.queued = (total + waited.min(now.saturating_duration_since(until)), now);
    }

    fn is_pacing(&mut self, now: Instant) -> bool {
        let elapsed = now.saturating_duration_since(self.period_start);
        if elapsed >= 2 * PERIOD * PERIODS_WITHOUT_GAIN {
            // This is another copy.
            *self = Self::new(now);
        } else if elapsed >= PERIOD {
            self.end_period(elapsed, now);
        }
        let idle = now.saturating_duration_since(self.copied_at);
        let [copied, _, queued] = self.rates.unwrap_or_default();
        // A copy that waits for the source disk comes in bursts, with long pauses between them.
        let has_long_pause = queued < QUEUED_SHARE
            && idle >= STOPPED_AFTER.0
            && copied * idle.as_secs_f64() >= STOPPED_AFTER.1;
        let has_stopped = now >= self.advanced_at + 2 * PERIOD || has_long_pause;
        self.unpaced_rate.is_some() && !self.was_throttled && !has_stopped
    }

    fn end_period(&mut self, elapsed: Duration, now: Instant) {
        let last = [
            self.copied as f64,
            self.written as f64,
            self.queued.0.as_secs_f64(),
        ];
        let last = last.map(|amount| amount / elapsed.as_secs_f64());
        let earlier = self.rates.unwrap_or(last);
        let [copied, written, queued] =
            [0, 1, 2].map(|at| earlier[at] + PERIOD_WEIGHT * (last[at] - earlier[at]));
        let unpaced = self.unpaced_rate.unwrap_or(written);
        let share = self.unpaced_rate.map_or(NO_GAIN_SHARE, |_| UNUSED_SHARE);
        let helps = written > share * copied && (copied >= unpaced / MAX_SLOWDOWN || queued >= QUEUED_SHARE);
        let periods = if helps {
            self.periods_without_gain.saturating_add(1)
        } else {
            0
        };
        *self = Self {
            rates: Some([copied, written, queued]),
            was_throttled: self.throttled.0 >= elapsed / 2,
            queued: (Duration::ZERO, self.queued.1),
            copied_at: self.copied_at,
            advanced_at: self.advanced_at,
            periods_without_gain: periods,
            unpaced_rate: (periods >= PERIODS_WITHOUT_GAIN).then_some(unpaced),
            ..Self::new(now)
        };
    }
}

#[derive(Debug)]
struct Pace {
    decision: PaceDecision,
    /// Counts the writers' bytes until enough has been copied. Set while the decision is to slow them.
    limiter: Option<Arc<WriteLimiter>>,
    /// Whether a writer has waited for it since [`CatchUpPaces::take_awaited`].
    was_awaited: bool,
}

impl Pace {
    /// Lets the writers that still wait in its limiter go on.
    fn end(&mut self) {
        if let Some(limiter) = self.limiter.take() {
            limiter.remove(u64::MAX);
        }
    }
}

/// The paces of a broker's copies.
#[derive(Debug, Default)]
pub(crate) struct CatchUpPaces(Mutex<BTreeMap<PacedCopy, Pace>>);

impl CatchUpPaces {
    fn update(&self, copy: PacedCopy, change: impl FnOnce(&mut PaceDecision)) -> Option<Arc<WriteLimiter>> {
        let (mut paces, now) = (self.0.lock(), Instant::now());
        let pace = paces.entry(copy).or_insert_with(|| Pace {
            decision: PaceDecision::new(now),
            limiter: None,
            was_awaited: false,
        });
        let is_pacing = pace.decision.is_pacing(now);
        if pace.decision.period_start == now {
            tracing::debug!(?copy, is_pacing, rates = ?pace.decision.rates, "compared a copy's rate with its writes");
        }
        if is_pacing {
            pace.limiter.get_or_insert_default();
        } else {
            pace.end();
        }
        change(&mut pace.decision);
        pace.limiter.clone()
    }

    /// Returns the queue for the copy's writers, if it sets their pace.
    pub(crate) fn limiter(&self, copy: PacedCopy) -> Option<Arc<WriteLimiter>> {
        self.update(copy, |_| ())
    }

    /// Records a write that the copy will have to make up.
    pub(crate) fn on_written(&self, copy: PacedCopy, bytes: u64) {
        if let Some(limiter) = self.update(copy, |decision| decision.written += bytes) {
            limiter.add(bytes);
        }
    }

    pub(crate) fn on_copied(&self, copy: PacedCopy, bytes: u64) {
        if let Some(limiter) = self.update(copy, |decision| decision.on_copied(bytes, Instant::now())) {
            limiter.on_paid((bytes as f64 * WRITER_SHARE) as u64);
        }
    }

    /// Records that a throttle delays the copy.
    pub(crate) fn on_throttled(&self, copy: PacedCopy, delay: Duration) {
        self.update(copy, |decision| decision.on_throttled(delay, Instant::now()));
    }

    /// Records that a read of the copy has just waited for its turn on the source disk.
    pub(crate) fn on_queued(&self, copy: PacedCopy, waited: Duration) {
        self.update(copy, |decision| decision.on_queued(waited, Instant::now()));
    }

    /// Records that a writer has waited for the copy.
    pub(crate) fn on_waited(&self, copy: PacedCopy) {
        if let Some(pace) = self.0.lock().get_mut(&copy) {
            pace.was_awaited = true;
        }
    }

    /// Returns the copies for which writers have waited since the last call.
    pub(crate) fn take_awaited(&self) -> Vec<PacedCopy> {
        let mut paces = self.0.lock();
        let awaited =
            |(&copy, pace): (&PacedCopy, &mut Pace)| std::mem::take(&mut pace.was_awaited).then_some(copy);
        paces.iter_mut().filter_map(awaited).collect()
    }

    pub(crate) fn forget(&self, copy: PacedCopy) {
        if let Some(mut pace) = self.0.lock().remove(&copy) {
            pace.end();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each period has its written and its copied megabytes. Returns the periods after which the writers are slowed.
    fn paced(periods: &[(u64, u64)], throttled_ms: u64) -> Vec<usize> {
        let mut now = Instant::now();
        let mut decision = PaceDecision::new(now);
        let is_paced = |&period: &usize| {
            let (written, copied) = periods[period];
            decision.written = written << 20;
            for _partition in 0..10 {
                decision.on_throttled(Duration::from_millis(throttled_ms), now);
            }
            now += PERIOD;
            if copied > 0 {
                decision.on_copied(copied << 20, now);
            }
            decision.is_pacing(now)
        };
        (0..periods.len()).filter(is_paced).collect()
    }

    #[test]
    fn a_copy_that_does_not_gain_sets_the_pace_for_as_long_as_the_overload_lasts() {
        let periods = [[(30, 30); 3], [(18, 30); 3], [(0, 30); 3]].concat();
        assert_eq!(paced(&periods, 0), [2, 3, 4, 5, 6, 7]);
    }

    #[test]
    fn bursts_and_short_throttle_delays_do_not_hide_that_a_copy_does_not_gain() {
        assert_eq!(paced(&[(45, 20), (15, 40)].repeat(3), 200), [2, 3, 4, 5]);
    }

    #[test]
    fn a_slow_copy_sets_the_pace_only_if_it_waits_for_the_source_disk() {
        let is_paced = |queued_ms| {
            let mut now = Instant::now();
            let mut decision = PaceDecision::new(now);
            let period = |_| {
                now += PERIOD;
                decision.written = 30 << 20;
                decision.on_copied(2 << 20, now);
                for _partition in 0..10 {
                    decision.on_queued(Duration::from_millis(queued_ms), now);
                }
                decision.is_pacing(now)
            };
            (0..4).map(period).collect::<Vec<_>>()
        };
        assert_eq!(is_paced(1800), [false, false, true, true]);
        assert_eq!(is_paced(200), [false; 4]);
    }

    #[test]
    fn a_pause_in_the_source_disks_queue_does_not_end_the_pace() {
        let start = Instant::now();
        let is_paced = |queued, idle_ms| {
            let mut decision = PaceDecision {
                rates: Some([5e6, 3e6, queued]),
                unpaced_rate: Some(9e6),
                ..PaceDecision::new(start)
            };
            decision.is_pacing(start + Duration::from_millis(idle_ms))
        };
        assert!(is_paced(0.8, 1500) && !is_paced(0.0, 1500) && !is_paced(0.8, 4000));
    }

    #[test]
    fn a_copy_that_only_repeats_batches_holds_the_writers_briefly() {
        let start = Instant::now();
        let mut decision = PaceDecision {
            rates: Some([5e6, 3e6, 0.0]),
            unpaced_rate: Some(9e6),
            periods_without_gain: PERIODS_WITHOUT_GAIN,
            ..PaceDecision::new(start)
        };
        let is_paced = [1, 2, 3, 4].map(|seconds| {
            let now = start + Duration::from_secs(seconds);
            decision.on_copied(0, now);
            decision.is_pacing(now)
        });
        assert_eq!(is_paced, [true, true, true, false]);
    }

    #[test]
    fn a_gaining_throttled_slow_or_stopped_copy_does_not_slow_the_writers() {
        assert_eq!(paced(&[(22, 30); 9], 0), [0; 0]);
        assert_eq!(paced(&[(30, 30); 9], 1500), [0; 0]);
        assert_eq!(paced(&[(30, 3); 9], 0), [0; 0]);
        assert_eq!(paced(&[(30, 30), (30, 30), (30, 30), (0, 0)], 0), [2]);
    }
}
