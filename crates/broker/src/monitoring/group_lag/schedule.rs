//! When lag is measured: at an interval, and earlier for a caller who has just changed something and looks at once.

use std::ops::Range;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::INTERVAL;

/// The shortest pause before a requested measurement.
const MIN_PAUSE: Duration = Duration::from_millis(500);
/// The pause is also this many times as long as the last measurement, which limits the work that callers can cause.
const PAUSE_FACTOR: u32 = 10;
/// How long a caller waits for a requested measurement.
const MAX_WAIT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct MeasurementSchedule {
    requested: Notify,
    /// When the last measurement began and ended.
    last: watch::Sender<Option<Range<Instant>>>,
    /// When an operator last changed offsets.
    invalidated_at: Mutex<Option<Instant>>,
}

impl MeasurementSchedule {
    /// Waits until the next measurement should begin.
    pub(super) async fn due(&self, interval: Duration) {
        let Some(last) = self.last.borrow().clone() else {
            return;
        };
        let early = async {
            sleep_until(last.end + MIN_PAUSE.max((last.end - last.start) * PAUSE_FACTOR)).await;
            self.requested.notified().await;
        };
        // The timeout is the regular measurement. A pause follows even a slow one.
        let _ = timeout_at((last.start + interval).max(last.end + INTERVAL / 2), early).await;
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
