//! Backoff after a coordinator fails to append to or load its log.
//!
//! A failed append invalidates the in-memory state of that partition, and the whole log is replayed. While a disk is
//! full, every attempted commit would cause such a reload. After a failure, writes are therefore rejected for a period
//! that grows with each failure. Reads and heartbeats are still served from the committed state.

use std::time::Duration;

use protocol::Backoff;
use replication::PartitionAppendError;
use tokio::time::Instant;

/// The initial and minimum backoff.
const MIN_BACKOFF: Duration = Duration::from_millis(100);
/// The maximum backoff. Groups can commit again at most this long after the cause is fixed.
const MAX_BACKOFF: Duration = Duration::from_secs(10);
pub(super) const BACKOFF: Backoff = Backoff::new(MIN_BACKOFF, MAX_BACKOFF);

/// The backoff during which a coordinator rejects writes after an append to its partition has failed.
#[derive(Debug, Default)]
pub(super) struct AppendFailureBackoff {
    failures: u32,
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
        let length = BACKOFF.delay_after(self.failures);
        self.failures = self.failures.saturating_add(1);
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
