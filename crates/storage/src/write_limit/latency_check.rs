//! Measures a disk's latency while writers or readers wait for it. This module does no I/O.
//!
//! A long queue and slow requests look the same while the bound is full, but only slow requests call for a larger bound. So
//! the directory syncs itself, which transfers no records. Unless that probe confirms the known latency, heavy writers
//! and cold reads are held until a probe has met an empty queue. A saturated disk keeps working off its queue meanwhile.

use std::time::{Duration, Instant};

use crate::disk_model::{NEGLIGIBLE_LATENCY, UNLOADED_BYTES, horizon};

/// The least time with waiting writers or readers between two checks.
const MIN_INTERVAL: Duration = Duration::from_secs(2);
/// The interval is also this many times the duration of the last check.
const INTERVAL_CHECKS: u32 = 10;
/// Writes that are never held, such as a checkpoint's, can keep the queue from emptying.
const MAX_PROBES: u32 = 8;
/// A probe that takes this much longer than the disk's queue ends the hold, and the latency stays as it was.
const MAX_HOLD: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, Default)]
pub(super) struct LatencyCheck {
    /// The time with waiting writers or readers since the last check.
    waited: Duration,
    last_duration: Duration,
    running: Option<RunningCheck>,
}

#[derive(Clone, Copy, Debug)]
struct RunningCheck {
    began: Instant,
    probe_began: Instant,
    /// How long the running probe may hold the others.
    max_hold: Duration,
    shortest: Duration,
    probes: u32,
    /// The probes that began with few unsynced bytes. The first of them may still have waited for reads.
    unloaded_probes: u32,
}

/// What follows a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProbeOutcome {
    ProbeAgain,
    Latency(Duration),
    Unchanged,
}

impl LatencyCheck {
    pub(super) fn on_waited(&mut self, time: Duration) {
        self.waited += time;
    }

    /// Returns whether the caller must begin to probe.
    pub(super) fn begin_if_due(&mut self, now: Instant) -> bool {
        let interval = MIN_INTERVAL.max(self.last_duration * INTERVAL_CHECKS);
        let is_due = self.running.is_none() && self.waited >= interval;
        if is_due {
            self.running = Some(RunningCheck {
                began: now,
                probe_began: now,
                max_hold: Duration::ZERO,
                shortest: Duration::MAX,
                probes: 0,
                unloaded_probes: 0,
            });
        }
        is_due
    }

    /// Whether heavy writers and cold reads must wait.
    pub(super) fn holds(&self, now: Instant) -> bool {
        self.running
            .is_some_and(|check| now < check.probe_began + check.max_hold)
    }

    /// Records the end of a probe, after which the directory has `unsynced` bytes.
    pub(super) fn on_probe(&mut self, known_latency: Duration, unsynced: u64, now: Instant) -> ProbeOutcome {
        let Some(check) = &mut self.running else {
            return ProbeOutcome::Unchanged;
        };
        let took = now.saturating_duration_since(std::mem::replace(&mut check.probe_began, now));
        check.shortest = check.shortest.min(took);
        check.probes += 1;
        // A latency that is too high permits a long queue, and must not prevent its own correction.
        check.max_hold = MAX_HOLD + horizon(known_latency);
        // While the queue drains, a probe takes the known time sooner or later.
        let confirms = (check.probes == 1 || check.unloaded_probes > 0)
            && took.abs_diff(known_latency) <= known_latency / 4;
        let outcome = if took <= NEGLIGIBLE_LATENCY {
            // It may have waited in the queue, so it proves only an upper limit.
            ProbeOutcome::Latency(took.min(known_latency))
        } else if confirms || took >= check.max_hold {
            ProbeOutcome::Unchanged
        } else if check.unloaded_probes >= 2 || check.probes >= MAX_PROBES {
            ProbeOutcome::Latency(check.shortest)
        } else {
            check.unloaded_probes += u32::from(unsynced <= UNLOADED_BYTES);
            return ProbeOutcome::ProbeAgain;
        };
        self.end(now);
        outcome
    }

    /// Ends the running check, if there is one.
    pub(super) fn end(&mut self, now: Instant) {
        if let Some(check) = self.running.take() {
            (self.waited, self.last_duration) = (Duration::ZERO, now.saturating_duration_since(check.began));
        }
    }
}
