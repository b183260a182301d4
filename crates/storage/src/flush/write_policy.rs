//! Decides whether a journal compresses its entries, and how many logs of a group commit sync their own segments instead.
//!
//! The journal writes every byte twice. Compression saves bytes and costs CPU time, and a direct sync saves bytes and costs
//! several requests. The duration of a sync does not show which of these is scarce, because a cloud volume delays all writes
//! alike when it reaches either limit. So while the disk is busy, the tuner tries one change at a time, and keeps the more
//! expensive policy only if more bytes become durable.

use std::ops::Range;
use std::time::{Duration, Instant};

/// The time over which the throughput is measured. It covers several checkpoints of a busy journal.
const WINDOW: Duration = Duration::from_secs(2);
/// The time before each window, in which the second writes of the previous policy end.
const SETTLING: Duration = Duration::from_millis(500);
/// The fewest direct syncs per MiB above 0. The effect of fewer is within the noise.
const MIN_SYNCS: u64 = 8;
/// The number per MiB at which every log that is large enough gets a direct sync.
const MAX_SYNCS: u64 = 64;
/// The factor by which direct syncs or compression must raise the throughput, because they cost CPU time.
const MIN_GAIN: f64 = 1.05;
/// The higher factor at which compression begins. It costs the most CPU time, so noise must not turn it on.
const MIN_GAIN_TO_COMPRESS: f64 = 1.15;
/// The longest pause between two trials, in windows. Trials then take under 1 % of the time, and do not set the p99.
const MAX_PAUSE: u32 = 128;

/// How group commits spend the disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct WritePolicy {
    pub(super) compresses: bool,
    /// The number of direct syncs for each MiB of a group.
    pub(super) syncs_per_mib: u64,
}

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
    /// The time in group commits.
    busy: Duration,
    is_settling: bool,
}

/// The purpose of the current window. The fields are throughputs of earlier windows.
#[derive(Clone, Copy, Debug, Default)]
enum Phase {
    #[default]
    Before,
    Trial {
        before: f64,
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

    /// Records a group commit, and the directory's total of flushed bytes after it.
    pub(super) fn on_group(&mut self, Range { start, end }: Range<Instant>, flushed_bytes: u64) {
        let new = |is_settling| {
            Some(Window {
                start: end,
                last_group: end,
                flushed_bytes,
                busy: Duration::ZERO,
                is_settling,
            })
        };
        let Some(window) = &mut self.window else {
            self.window = new(true);
            return;
        };
        if start > std::mem::replace(&mut window.last_group, end) + SETTLING {
            // The load has paused, so the next window is not comparable with the last.
            (self.window, self.phase, self.throughput) = (new(true), Phase::Before, 0.0);
            return;
        }
        window.busy += end - start;
        let (window, time) = (*window, end - window.start);
        if time < if window.is_settling { SETTLING } else { WINDOW } {
            return;
        }
        self.window = new(!window.is_settling);
        if !window.is_settling {
            let throughput = (flushed_bytes - window.flushed_bytes) as f64 / time.as_secs_f64();
            self.on_window(throughput, window.busy * 2 > time);
        }
    }

    fn on_window(&mut self, throughput: f64, is_busy: bool) {
        self.throughput = throughput;
        // Compression may be the reason why the disk is not busy, so only a trial ends it.
        let only_compresses = self.accepted.compresses && self.accepted.syncs_per_mib == 0;
        match self.phase {
            Phase::Before if !is_busy && !only_compresses => {
                self.accepted = self.accepted.with(Change::FewerSyncs);
                (self.pause, self.backoff) = (self.pause / 2, self.backoff / 2);
            }
            Phase::Before if self.pause > 0 => self.pause -= 1,
            Phase::Before => {
                if !is_busy {
                    self.change = Change::ToggleCompression;
                }
                while self.accepted.with(self.change) == self.accepted {
                    self.change = self.change.next();
                }
                self.phase = Phase::Trial { before: throughput };
            }
            Phase::Trial { before } => {
                self.phase = Phase::After {
                    before,
                    trial: throughput,
                }
            }
            Phase::After { before, trial } => self.end_trial(before, trial, throughput),
        }
        if !is_busy {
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
mod tests {
    use super::*;

    const GROUP: Duration = Duration::from_millis(10);

    /// The MB/s with 0, 8, 16, 32 and 64 syncs per MiB, without and with compression.
    type Disk = [[u64; 5]; 2];

    const INCOMPRESSIBLE: Disk = [[61, 70, 36, 20, 17]; 2];
    const COMPRESSIBLE: Disk = [[61, 70, 36, 20, 17], [90, 85, 36, 20, 17]];

    fn policy(compresses: bool, syncs_per_mib: u64) -> WritePolicy {
        WritePolicy {
            compresses,
            syncs_per_mib,
        }
    }

    struct Run {
        tuner: WritePolicyTuner,
        now: Instant,
        bytes: u64,
    }

    impl Run {
        fn new() -> Self {
            Self {
                tuner: WritePolicyTuner::default(),
                now: Instant::now(),
                bytes: 0,
            }
        }

        /// Runs groups, and returns their mean MB/s.
        fn load(&mut self, seconds: u64, busy: Duration, disk: Disk) -> u64 {
            let before = self.bytes;
            for _ in 0..seconds * 100 {
                let policy = self.tuner.policy();
                let step = (policy.syncs_per_mib / 4).max(1).ilog2();
                self.bytes += disk[usize::from(policy.compresses)][step as usize] * 10_000;
                self.tuner.on_group(self.now..self.now + busy, self.bytes);
                self.now += GROUP;
            }
            (self.bytes - before) / seconds / 1_000_000
        }
    }

    #[test]
    fn the_policy_follows_the_disk_and_its_trials_cost_little() {
        let mut run = Run::new();
        for (name, disk, best, mean) in [
            ("cloud volume", INCOMPRESSIBLE, policy(false, 8), 69),
            ("text on a cloud volume", COMPRESSIBLE, policy(true, 0), 89),
            ("many requests", [[61, 70, 80, 90, 100]; 2], policy(false, 64), 99),
            ("slow syncs", [[100, 50, 30, 20, 10]; 2], policy(false, 0), 99),
            (
                "both help",
                [[61, 70, 60, 20, 17], [90, 100, 60, 20, 17]],
                policy(true, 8),
                99,
            ),
            (
                "limited by the CPU",
                [[200, 203, 203, 203, 203], [170; 5]],
                policy(false, 0),
                199,
            ),
            (
                "a small gain of compression",
                [[200; 5], [220; 5]],
                policy(false, 0),
                200,
            ),
        ] {
            run.load(1200, GROUP, disk);
            assert_eq!(run.tuner.accepted, best, "{name}");
            assert_eq!(run.load(1200, GROUP, disk), mean, "{name}");
            let is_limit = best != WritePolicy::default();
            assert_eq!(run.tuner.is_volume_the_limit(), is_limit, "{name}");
        }
    }

    #[test]
    fn a_disk_that_is_mostly_idle_gets_no_direct_syncs() {
        let mut run = Run::new();
        run.load(16, GROUP, INCOMPRESSIBLE);
        assert_eq!(run.tuner.accepted, policy(false, 8));
        assert!(!run.tuner.is_volume_the_limit());
        run.load(5, GROUP / 4, INCOMPRESSIBLE);
        assert_eq!(run.load(600, GROUP / 4, COMPRESSIBLE), 61);
    }

    #[test]
    fn compression_stays_while_it_keeps_the_disk_idle_and_ends_with_the_load() {
        let mut run = Run::new();
        run.load(8, GROUP, COMPRESSIBLE);
        assert_eq!(run.tuner.accepted, policy(true, 0));
        assert_eq!(run.load(1200, GROUP / 4, [[61; 5], [75; 5]]), 74);
        assert!(!run.tuner.is_volume_the_limit());
        run.load(330, GROUP / 4, [[10; 5]; 2]);
        assert_eq!(run.tuner.accepted, policy(false, 0));
    }

    #[test]
    fn the_volume_stops_being_the_limit_when_a_peak_ends() {
        for (pause, seconds) in [(Duration::ZERO, 5), (WINDOW, 1)] {
            let mut run = Run::new();
            run.load(600, GROUP, COMPRESSIBLE);
            assert!(run.tuner.is_volume_the_limit());
            run.now += pause;
            run.load(seconds, GROUP, [[40; 5]; 2]);
            assert!(!run.tuner.is_volume_the_limit(), "{pause:?}");
        }
    }

    #[test]
    fn a_rising_or_falling_load_is_not_taken_for_a_gain() {
        let (mut rising, mut falling) = (Run::new(), Run::new());
        for second in 0..30 {
            rising.load(1, GROUP, [[10 + 10 * second; 5]; 2]);
            falling.load(1, GROUP, [[300 - 10 * second; 5]; 2]);
            assert_eq!(
                [rising.tuner.accepted, falling.tuner.accepted],
                [policy(false, 0); 2]
            );
        }
    }

    #[test]
    fn one_fast_window_confirms_nothing() {
        for (change, expensive) in [
            (Change::FewerSyncs, policy(false, 8)),
            (Change::ToggleCompression, policy(true, 0)),
        ] {
            for (before, after, expected) in [
                (100.0, 108.0, (policy(false, 0), false)),
                (130.0, 100.0, (expensive, false)),
                (110.0, 115.0, (expensive, true)),
            ] {
                let mut tuner = WritePolicyTuner {
                    change,
                    ..WritePolicyTuner::starting_at(expensive)
                };
                for throughput in [before, 100.0, after] {
                    tuner.on_window(throughput, true);
                }
                assert_eq!((tuner.accepted, tuner.is_volume_the_limit()), expected);
            }
        }
    }

    #[test]
    fn a_pause_in_the_load_cancels_a_trial() {
        let mut run = Run::new();
        run.load(3, GROUP, COMPRESSIBLE);
        assert_eq!(run.tuner.policy(), policy(true, 0));
        run.now += WINDOW;
        run.load(1, GROUP, COMPRESSIBLE);
        assert_eq!(run.tuner.policy(), policy(false, 0));
    }
}
