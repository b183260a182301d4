//! Decides whether a journal compresses its entries, and how many logs of a group commit sync their own segments instead.
//!
//! The journal writes every byte twice. Compression saves bytes and costs CPU time, and a direct sync saves bytes and costs
//! several requests. The duration of a sync does not show which of these is scarce, because a cloud volume delays all writes
//! alike when it reaches either limit. So the tuner tries one change at a time, and keeps the more expensive policy only if more
//! bytes become durable.
//!
//! Any steady load keeps the commit thread busy if syncs take milliseconds. A more expensive policy is therefore tried only while
//! the disk *delays* groups, which means that they take much longer than on the idle disk. Unless it does so most of the time, the
//! broker keeps up with its load, and a trial ends as soon as it falls behind.

use std::ops::Range;
use std::time::{Duration, Instant};

use crate::journal::WritePolicy;

/// The time over which the throughput is measured. It covers several checkpoints of a busy journal.
const WINDOW: Duration = Duration::from_secs(2);
/// The time before each window, in which the second writes of the previous policy end.
const SETTLING: Duration = Duration::from_millis(500);
/// The fewest direct syncs per MiB above 0. The effect of fewer is within the noise.
const MIN_SYNCS: u8 = 8;
/// The number per MiB at which every log that is large enough gets a direct sync.
const MAX_SYNCS: u8 = 64;
/// The factor by which direct syncs or compression must raise the throughput, because they cost CPU time.
const MIN_GAIN: f64 = 1.05;
/// The higher factor at which compression begins. It costs the most CPU time, so noise must not turn it on.
const MIN_GAIN_TO_COMPRESS: f64 = 1.15;
/// The longest pause between two trials, in windows. Trials then take under 1 % of the time, and do not set the p99.
const MAX_PAUSE: u32 = 128;
/// A group is delayed if it takes longer than two syncs of the idle disk, plus its bytes at this rate. LZ4 is slower than that.
const UNDELAYED_BYTES_PER_SECOND: f64 = 500e6;
/// The seconds of load by which a trial may put a broker behind that kept up before.
const MAX_BACKLOG_SECONDS: f64 = 0.02;

/// The subject of a trial.
#[derive(Clone, Copy, Debug, Default)]
enum Change {
    #[default]
    ToggleCompression,
    MoreSyncs,
    FewerSyncs,
}

impl Change {
    fn next(self) -> Self {
        match self {
            Self::ToggleCompression => Self::MoreSyncs,
            Self::MoreSyncs => Self::FewerSyncs,
            Self::FewerSyncs => Self::ToggleCompression,
        }
    }
}

impl WritePolicy {
    /// Returns the same policy if the change would pass a limit.
    fn with(mut self, change: Change) -> Self {
        match change {
            Change::ToggleCompression => self.compresses = !self.compresses,
            Change::MoreSyncs => self.syncs_per_mib = (self.syncs_per_mib * 2).clamp(MIN_SYNCS, MAX_SYNCS),
            Change::FewerSyncs if self.syncs_per_mib <= MIN_SYNCS => self.syncs_per_mib = 0,
            Change::FewerSyncs => self.syncs_per_mib /= 2,
        }
        self
    }
}

/// Finds the policy with which the group commits of one journal carry the most.
#[derive(Debug, Default)]
pub(super) struct WritePolicyTuner {
    accepted: WritePolicy,
    /// The throughput of the last trial without compression, if it was below that of both neighbouring windows.
    limit_without_compression: Option<f64>,
    /// The same for the last trial with fewer syncs.
    limit_with_fewer_syncs: Option<f64>,
    /// The throughput of the last window.
    throughput: f64,
    /// Whether the disk delayed groups in the last window.
    was_delaying: bool,
    /// The subject of the current or next trial.
    change: Change,
    /// The length of the last pause. It grows with each trial that changes nothing.
    backoff: u32,
    /// The windows until the next trial.
    pause: u32,
    phase: Phase,
    window: Option<Window>,
}

#[derive(Clone, Copy, Debug)]
struct Window {
    start: Instant,
    last_group: Instant,
    flushed_bytes: u64,
    /// The total of flushed bytes after the last group.
    last_flushed_bytes: u64,
    /// The time in group commits.
    busy: Duration,
    /// The part of it in delayed groups.
    delayed: Duration,
    is_settling: bool,
}

/// How a window found the disk, from idle to saturated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum DiskLoad {
    /// Group commits took at most half of the time.
    Idle,
    Busy,
    /// Delayed groups took over a quarter of the time.
    Delaying,
    /// They took over half of it.
    Saturated,
}

impl Window {
    fn load(&self, time: Duration) -> DiskLoad {
        match (
            self.busy * 2 > time,
            self.delayed * 4 > time,
            self.delayed * 2 > time,
        ) {
            (false, ..) => DiskLoad::Idle,
            (true, false, _) => DiskLoad::Busy,
            (true, true, false) => DiskLoad::Delaying,
            (true, true, true) => DiskLoad::Saturated,
        }
    }
}

/// The purpose of the current window. The fields are throughputs of earlier windows.
#[derive(Clone, Copy, Debug, Default)]
enum Phase {
    #[default]
    Before,
    Trial {
        before: f64,
        kept_up: bool,
    },
    After {
        before: f64,
        trial: f64,
    },
}

impl WritePolicyTuner {
    #[cfg(test)]
    pub(super) fn starting_at(accepted: WritePolicy) -> Self {
        Self {
            accepted,
            ..Self::default()
        }
    }

    /// The policy for the next group.
    pub(super) fn policy(&self) -> WritePolicy {
        match self.phase {
            Phase::Trial { .. } => self.accepted.with(self.change),
            Phase::Before | Phase::After { .. } => self.accepted,
        }
    }

    /// Whether the load exceeds what the journal's volume has carried with a cheaper policy. The trial that accepted the
    /// current policy does not count, because one trial can succeed by chance.
    pub(super) fn is_volume_the_limit(&self) -> bool {
        let limits = [self.limit_without_compression, self.limit_with_fewer_syncs];
        limits
            .into_iter()
            .flatten()
            .any(|limit| self.throughput > limit * MIN_GAIN)
    }

    /// Records a group commit, the directory's total of flushed bytes after it, and the duration of a sync on the idle disk. That is
    /// `None` while the disk's syncs are short, because a long group has then waited for the CPU.
    pub(super) fn on_group(
        &mut self,
        Range { start, end }: Range<Instant>,
        flushed_bytes: u64,
        latency: Option<Duration>,
    ) {
        let new = |is_settling| {
            Some(Window {
                start: end,
                last_group: end,
                flushed_bytes,
                last_flushed_bytes: flushed_bytes,
                busy: Duration::ZERO,
                delayed: Duration::ZERO,
                is_settling,
            })
        };
        let Some(window) = &mut self.window else {
            self.window = new(true);
            return;
        };
        let last_end = std::mem::replace(&mut window.last_group, end);
        // A group that was prepared during the last one waited for it.
        let took = end - start.max(last_end);
        if start > last_end + SETTLING || took > WINDOW / 2 {
            // The load has paused or the broker has stalled, so the next window is not comparable with the last.
            self.was_delaying = false;
            (self.window, self.phase, self.throughput) = (new(true), Phase::Before, 0.0);
            return;
        }
        let bytes = flushed_bytes - std::mem::replace(&mut window.last_flushed_bytes, flushed_bytes);
        let transfer = Duration::from_secs_f64(bytes as f64 / UNDELAYED_BYTES_PER_SECOND);
        let is_delayed = latency.is_some_and(|latency| took > 2 * latency + transfer);
        window.busy += took;
        window.delayed += if is_delayed { took } else { Duration::ZERO };
        let (window, time) = (*window, end - window.start);
        let throughput = (flushed_bytes - window.flushed_bytes) as f64 / time.as_secs_f64();
        if let Phase::Trial {
            before,
            kept_up: true,
        } = self.phase
            && is_delayed
            && (before - throughput) * time.as_secs_f64() > before * MAX_BACKLOG_SECONDS
        {
            self.window = new(true);
            return self.conclude_trial(false);
        }
        if time < if window.is_settling { SETTLING } else { WINDOW } {
            return;
        }
        self.window = new(!window.is_settling);
        if !window.is_settling {
            self.on_window(throughput, window.load(time));
        }
    }

    fn on_window(&mut self, throughput: f64, load: DiskLoad) {
        self.throughput = throughput;
        // One window can be a burst, or the backlog of a stall. Its end would decide the trial.
        let is_delaying = load >= DiskLoad::Delaying;
        let keeps_delaying = std::mem::replace(&mut self.was_delaying, is_delaying) && is_delaying;
        // Compression may be the reason why the disk is not busy, so only a trial ends it.
        let only_compresses = self.accepted.compresses && self.accepted.syncs_per_mib == 0;
        match self.phase {
            Phase::Before if !keeps_delaying && self.accepted == WritePolicy::default() => {
                (self.pause, self.backoff) = (self.pause / 2, self.backoff / 2);
            }
            Phase::Before if load == DiskLoad::Idle && !only_compresses => {
                self.accepted = self.accepted.with(Change::FewerSyncs);
                (self.pause, self.backoff) = (self.pause / 2, self.backoff / 2);
            }
            Phase::Before if self.pause > 0 => self.pause -= 1,
            Phase::Before => {
                let is_worth_trying = |change| {
                    let trial = self.accepted.with(change);
                    let is_cheaper = (self.accepted.compresses && !trial.compresses)
                        || trial.syncs_per_mib < self.accepted.syncs_per_mib;
                    trial != self.accepted && (is_cheaper || keeps_delaying)
                };
                let mut change = self.change;
                while !is_worth_trying(change) {
                    change = change.next();
                }
                self.change = change;
                self.phase = Phase::Trial {
                    before: throughput,
                    kept_up: load < DiskLoad::Saturated,
                };
            }
            Phase::Trial { before, .. } => {
                self.phase = Phase::After {
                    before,
                    trial: throughput,
                }
            }
            Phase::After { before, trial } => self.end_trial(before, trial, throughput),
        }
        if load == DiskLoad::Idle {
            (self.limit_without_compression, self.limit_with_fewer_syncs) = (None, None);
        }
    }

    /// A more expensive policy must beat both neighbouring windows, so that a rising or falling load proves nothing. A cheaper
    /// one is compared with their mean, so that noise does not keep a cost that gains nothing.
    fn end_trial(&mut self, before: f64, trial: f64, after: f64) {
        let limit = (trial * MIN_GAIN < before.min(after)).then_some(trial);
        let is_as_good = trial * MIN_GAIN >= before.midpoint(after);
        let is_accepted = match self.change {
            Change::ToggleCompression if self.accepted.compresses => {
                self.limit_without_compression = limit;
                is_as_good
            }
            Change::FewerSyncs => {
                self.limit_with_fewer_syncs = limit;
                is_as_good
            }
            Change::ToggleCompression => trial > before.max(after) * MIN_GAIN_TO_COMPRESS,
            Change::MoreSyncs => trial > before.max(after) * MIN_GAIN,
        };
        self.conclude_trial(is_accepted);
    }

    fn conclude_trial(&mut self, is_accepted: bool) {
        if is_accepted {
            (self.accepted, self.backoff) = (self.accepted.with(self.change), 4);
        } else {
            self.backoff = (self.backoff * 4).clamp(1, MAX_PAUSE);
        }
        // A successful change of the syncs is repeated.
        if !is_accepted || matches!(self.change, Change::ToggleCompression) {
            self.change = self.change.next();
        }
        (self.pause, self.phase) = (self.backoff - 1, Phase::Before);
    }
}

#[cfg(test)]
mod tests;
