//! When lag is measured: at an interval, and earlier for a caller who has just changed something and looks at once.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::INTERVAL;

/// The shortest pause before a requested measurement.
const MIN_PAUSE: Duration = Duration::from_millis(500);
/// After a requested measurement, the pause is also this many times as long as that took, which limits the work that callers can cause.
const PAUSE_FACTOR: u32 = 10;
/// How long a caller waits for a requested measurement.
const MAX_WAIT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct MeasurementSchedule {
    requested: Notify,
    /// When the last measurement began and ended.
    last: watch::Sender<Option<Range<Instant>>>,
    /// Whether a caller has caused the last measurement.
    was_requested: AtomicBool,
    /// When an operator last changed offsets.
    invalidated_at: Mutex<Option<Instant>>,
}

impl MeasurementSchedule {
    /// Waits until the next measurement should begin.
    pub(super) async fn due(&self, interval: Duration) {
        let Some(last) = self.last.borrow().clone() else {
            return;
        };
        let mut pause = MIN_PAUSE;
        if self.was_requested.load(Ordering::Relaxed) {
            pause = pause.max((last.end - last.start) * PAUSE_FACTOR);
        }
        let early = async {
            sleep_until(last.end + pause).await;
            self.requested.notified().await;
        };
        // The timeout is the regular measurement. A pause follows even a slow one.
        let requested = timeout_at((last.start + interval).max(last.end + INTERVAL / 2), early).await;
        self.was_requested.store(requested.is_ok(), Ordering::Relaxed);
        // The measurement that begins now serves every request so far.
        self.requested.notified().now_or_never();
    }

    pub(super) fn finished(&self, began: Instant) {
        self.last.send_replace(Some(began..Instant::now()));
    }

    /// Requests a measurement and waits for it. If that takes too long, the caller uses the previous one.
    pub(super) async fn refresh(&self) {
        let asked = Instant::now();
        self.requested.notify_one();
        self.until_measured(asked).await;
    }

    /// Requests a measurement, because an operator has changed offsets.
    pub(super) fn invalidate(&self) {
        *self.invalidated_at.lock() = Some(Instant::now());
        self.requested.notify_one();
    }

    /// Waits for the measurement that the last [`Self::invalidate`] has requested, unless that takes too long.
    pub(super) async fn until_valid(&self) {
        let invalidated_at = *self.invalidated_at.lock();
        if let Some(at) = invalidated_at {
            self.until_measured(at).await;
        }
    }

    async fn until_measured(&self, asked: Instant) {
        let mut last = self.last.subscribe();
        let measured = last.wait_for(|last| last.as_ref().is_some_and(|last| last.start >= asked));
        let _ = timeout_at(asked + MAX_WAIT, measured).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_requested_measurement_is_followed_by_a_long_pause() {
        let (schedule, took) = (MeasurementSchedule::default(), Duration::from_millis(300));
        let pause_after_measuring = async |is_requested: bool| {
            let began = Instant::now();
            tokio::time::advance(took).await;
            schedule.finished(began);
            if is_requested {
                schedule.requested.notify_one();
            }
            schedule.due(INTERVAL).await;
            began.elapsed().saturating_sub(took)
        };
        assert_eq!(pause_after_measuring(true).await, MIN_PAUSE);
        assert_eq!(pause_after_measuring(true).await, took * PAUSE_FACTOR);
        assert_eq!(pause_after_measuring(false).await + took, INTERVAL);
        assert_eq!(pause_after_measuring(true).await, MIN_PAUSE);
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_the_regular_measurement_has_served_causes_no_other() {
        let (schedule, began) = (MeasurementSchedule::default(), Instant::now());
        schedule.was_requested.store(true, Ordering::Relaxed);
        tokio::time::advance(INTERVAL / 5).await;
        schedule.finished(began);
        schedule.invalidate();
        for round in 1..=2 {
            schedule.due(INTERVAL).await;
            assert_eq!(began.elapsed(), INTERVAL * round);
            schedule.finished(Instant::now());
        }
    }
}
