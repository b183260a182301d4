//! Backoff after a coordinator fails to append to or load its log.
//!
//! A failed append invalidates the in-memory state of that partition, and the whole log is replayed. While a disk is
//! full, every attempted commit would cause such a reload. After a failure, writes are therefore rejected for a period
//! that grows with each failure. Reads and heartbeats are still served from the committed state.

use std::time::Duration;

use replication::PartitionAppendError;
use tokio::time::Instant;

/// The initial and minimum backoff.
const MIN_BACKOFF: Duration = Duration::from_millis(100);
/// The maximum backoff. Groups can commit again at most this long after the cause is fixed.
const MAX_BACKOFF: Duration = Duration::from_secs(10);

/// An exponential backoff.
#[derive(Debug)]
pub(super) struct Backoff(Duration);

impl Default for Backoff {
    fn default() -> Self {
        Self(MIN_BACKOFF)
    }
}

impl Backoff {
    /// Returns the current delay and doubles the next one.
    pub(super) fn wait(&mut self) -> Duration {
        let longer = self.0.saturating_mul(2).min(MAX_BACKOFF);
        std::mem::replace(&mut self.0, longer)
    }

    /// Resets the delay to the minimum after a success.
    pub(super) fn reset(&mut self) {
        *self = Self::default();
    }
}

/// The backoff during which a coordinator rejects writes after an append to its partition has failed.
#[derive(Debug, Default)]
pub(super) struct AppendFailureBackoff {
    backoff: Backoff,
    active_pause: Option<ActiveAppendBackoff>,
}

#[derive(Clone, Copy, Debug)]
struct ActiveAppendBackoff {
    why: PartitionAppendError,
    length: Duration,
    until: Instant,
}

impl AppendFailureBackoff {
    /// Starts rejecting writes after an append failed at `now`. Returns the length of this backoff, which counts from
    /// when the coordinator has reloaded its state.
    pub(super) fn begin(&mut self, why: PartitionAppendError, now: Instant) -> Duration {
        let length = self.backoff.wait();
        let until = now + length;
        self.active_pause = Some(ActiveAppendBackoff { why, length, until });
        length
    }

    /// Restarts the write backoff once the coordinator has reloaded its state, so that a slow load does not use it up.
    pub(super) fn loaded(&mut self, now: Instant) {
        if let Some(active_pause) = &mut self.active_pause {
            active_pause.until = now + active_pause.length;
        }
    }

    /// Ends the pause and resets the backoff after a successful append.
    pub(super) fn end(&mut self) {
        *self = Self::default();
    }

    /// Returns the last append's error while writes are paused.
    pub(super) fn check(&self, now: Instant) -> Result<(), PartitionAppendError> {
        match self.active_pause {
            Some(active_pause) if now < active_pause.until => Err(active_pause.why),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_grows_up_to_a_limit_and_resets() {
        let mut backoff = Backoff::default();
        let waits: Vec<u128> = (0..9).map(|_| backoff.wait().as_millis()).collect();
        assert_eq!(waits, [100, 200, 400, 800, 1600, 3200, 6400, 10_000, 10_000]);
        backoff.reset();
        assert_eq!(backoff.wait(), MIN_BACKOFF);
    }

    /// A disk stays full for an hour, commits arrive constantly, and each load takes two seconds. The log must not be
    /// reloaded for every commit.
    #[test]
    fn writes_are_paused_between_reloads() {
        let start = Instant::now();
        let mut pause = AppendFailureBackoff::default();
        let (mut now, mut loads) = (start, 0);
        while now < start + Duration::from_secs(3600) {
            now += Duration::from_millis(10);
            if pause.check(now).is_ok() {
                pause.begin(PartitionAppendError::Storage, now);
                now += Duration::from_secs(2);
                pause.loaded(now);
                loads += 1;
                assert_eq!(pause.check(now), Err(PartitionAppendError::Storage));
            }
        }
        assert!(loads < 320, "{loads}");
        // The disk has room again.
        now += MAX_BACKOFF;
        assert_eq!(pause.check(now), Ok(()));
        pause.end();
        pause.begin(PartitionAppendError::Busy, now);
        assert_eq!(pause.check(now + MIN_BACKOFF), Ok(()));
    }
}
