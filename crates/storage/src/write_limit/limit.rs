//! Sizes a log directory's bound from the syncs that it has finished. This module does no I/O.
//!
//! The limit is what the disk has stored in the last [`HORIZON`], plus a minimum. A disk with capacity to spare finishes
//! its syncs sooner than that, so the limit grows with every sync. On a saturated disk, it settles where a byte waits for
//! about that long.

use std::time::{Duration, Instant};

use super::latency_trial::LatencyTrial;

/// The limit of an idle disk. It admits a batch of the default maximum size beside the one that is being synced.
pub(super) const MIN_LIMIT: u64 = 1 << 20;
/// More would not make any disk faster, and would take long to store if the disk slowed down.
const MAX_LIMIT: u64 = 128 << 20;

const HORIZON: Duration = Duration::from_millis(100);
/// A byte waits for the running sync and then for its own. So on a disk whose syncs are slow even without a queue, the
/// limit can grow only if the horizon covers more than two of them.
const HORIZON_SYNCS: u32 = 3;
const MAX_HORIZON: Duration = Duration::from_secs(10);
/// With fewer unsynced bytes in the directory, a sync's duration is the disk's latency rather than the time in its queue.
const UNLOADED_BYTES: u64 = 128 << 10;
/// A smaller sync counts as this many bytes. If the number of syncs is what limits a disk, more bytes per log raise its
/// throughput without making a sync longer.
const MIN_SYNC_BYTES: u64 = 32 << 10;

/// Returns the bytes below which each of `logs` logs that acknowledge from the page cache is left unflushed. Smaller flushes
/// would make a volume's limit on requests cap their throughput. Together they hide up to about two seconds of its work.
pub(super) fn min_deferred_bytes(limit: u64, logs: u64) -> u64 {
    (16 * limit / logs.max(1)).clamp(MIN_SYNC_BYTES, 256 << 10)
}

#[derive(Clone, Debug)]
pub(super) struct UnsyncedLimit {
    /// The stored bytes as of `updated`, weighted by their age.
    recent: f64,
    updated: Instant,
    /// The durations of the last syncs without a queue, oldest first. The shortest one counts.
    latencies: [Duration; 4],
    trial: LatencyTrial,
}

impl UnsyncedLimit {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            recent: 0.0,
            updated: now,
            latencies: Default::default(),
            trial: LatencyTrial::new(now),
        }
    }

    /// Records a sync of `bytes`, before whose end the directory had `unsynced` bytes.
    pub(super) fn on_sync(
        &mut self,
        (bytes, took): (u64, Duration),
        unsynced: u64,
        has_waiting_writers: bool,
        now: Instant,
    ) {
        // The bytes were stored throughout the sync. If they all counted as new, a long sync would raise the limit.
        let horizons = took.div_duration_f64(self.horizon());
        let weight = if horizons > 0.0 {
            -(-horizons).exp_m1() / horizons
        } else {
            1.0
        };
        self.recent = self.recent_at(now) + weight * bytes.max(MIN_SYNC_BYTES) as f64;
        self.updated = now;
        if unsynced <= UNLOADED_BYTES {
            self.latencies.rotate_left(1);
            self.latencies[self.latencies.len() - 1] = took;
        } else if took < self.latency() {
            self.set_latency(took);
        }
        if let Some(latency) = self
            .trial
            .on_sync((bytes, took), has_waiting_writers, self.latency(), now)
        {
            self.set_latency(latency);
        }
    }

    pub(super) fn set_latency(&mut self, latency: Duration) {
        self.latencies.fill(latency);
    }

    pub(super) fn at(&self, now: Instant) -> u64 {
        MIN_LIMIT
            .saturating_add(self.recent_at(now) as u64)
            .min(MAX_LIMIT)
    }

    fn recent_at(&self, now: Instant) -> f64 {
        let age = now.saturating_duration_since(self.updated);
        self.recent * (-age.div_duration_f64(self.horizon())).exp()
    }

    pub(super) fn latency(&self) -> Duration {
        self.latencies.into_iter().min().unwrap_or_default()
    }

    fn horizon(&self) -> Duration {
        (self.latency() * HORIZON_SYNCS).clamp(HORIZON, MAX_HORIZON)
    }
}
