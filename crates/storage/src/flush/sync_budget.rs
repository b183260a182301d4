//! Decides how many logs of a group commit sync their own segments instead of using the journal.
//!
//! The journal writes every byte twice, and a direct sync costs several requests. The duration of a sync does not show which
//! is scarce, because a cloud volume delays all writes alike when it reaches either limit. So while the disk is busy, the
//! budget tries twice or half as many direct syncs, and keeps the larger number only if more bytes become durable.

use std::ops::Range;
use std::time::{Duration, Instant};

/// The time over which the throughput is measured. It covers several checkpoints of a busy journal.
const WINDOW: Duration = Duration::from_secs(2);
/// The time before each window, in which the second writes of the previous budget end.
const SETTLING: Duration = Duration::from_millis(500);
/// The smallest budget above 0, in syncs per MiB. The effect of a smaller one is within the noise.
const MIN_BUDGET: u64 = 8;
/// The budget at which every log that is large enough gets a direct sync.
const MAX_BUDGET: u64 = 64;
/// The factor by which more direct syncs must raise the throughput, because they cost CPU time.
const MIN_GAIN: f64 = 1.05;
/// The longest pause between two trials, in windows. Trials then take under 1 % of the time, and do not set the p99.
const MAX_PAUSE: u32 = 128;

/// The number of direct syncs that the group commits of one journal may use.
#[derive(Debug, Default)]
pub(super) struct DirectSyncBudget {
    accepted: u64,
    /// Whether the last trial with fewer syncs than the accepted ones carried less than both of its neighbours.
    is_confirmed: bool,
    /// Whether the current or next trial has fewer syncs.
    tries_fewer: bool,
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

impl DirectSyncBudget {
    /// A budget that starts at `syncs_per_mib`.
    #[cfg(test)]
    pub(super) fn starting_at(syncs_per_mib: u64) -> Self {
        Self {
            accepted: syncs_per_mib,
            ..Self::default()
        }
    }

    /// The number of direct syncs for each MiB of the next group.
    pub(super) fn syncs_per_mib(&self) -> u64 {
        match self.phase {
            Phase::Trial { .. } => self.next_value(),
            Phase::Before | Phase::After { .. } => self.accepted,
        }
    }

    /// Whether two trials have shown that direct syncs raise the throughput, so that the journal's volume is the limit. One
    /// trial can succeed by chance.
    pub(super) fn is_confirmed(&self) -> bool {
        self.is_confirmed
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
            (self.window, self.phase) = (new(true), Phase::Before);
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

    fn next_value(&self) -> u64 {
        match (self.tries_fewer, self.accepted) {
            (true, ..=MIN_BUDGET) => 0,
            (true, accepted) => accepted / 2,
            (false, accepted) => (accepted * 2).max(MIN_BUDGET),
        }
    }

    fn on_window(&mut self, throughput: f64, is_busy: bool) {
        match self.phase {
            Phase::Before if !is_busy => {
                (self.tries_fewer, self.is_confirmed) = (true, false);
                self.accepted = self.next_value();
                (self.pause, self.backoff) = (self.pause / 2, self.backoff / 2);
            }
            Phase::Before if self.pause > 0 => self.pause -= 1,
            Phase::Before => {
                self.tries_fewer = self.accepted == MAX_BUDGET || (self.tries_fewer && self.accepted > 0);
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
    }

    /// More syncs must beat both neighbouring windows, so that a rising or falling load proves nothing. Fewer syncs are compared
    /// with their mean, so that noise does not keep syncs that gain nothing.
    fn end_trial(&mut self, before: f64, trial: f64, after: f64) {
        let is_better = if self.tries_fewer {
            self.is_confirmed = trial * MIN_GAIN < before.min(after);
            trial * MIN_GAIN >= before.midpoint(after)
        } else {
            trial > before.max(after) * MIN_GAIN
        };
        if is_better {
            (self.accepted, self.backoff) = (self.next_value(), 4);
        } else {
            self.tries_fewer = !self.tries_fewer;
            self.backoff = (self.backoff * 4).clamp(1, MAX_PAUSE);
        }
        (self.pause, self.phase) = (self.backoff - 1, Phase::Before);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: Duration = Duration::from_millis(10);

    struct Run {
        budget: DirectSyncBudget,
        now: Instant,
        bytes: u64,
    }

    impl Run {
        fn new() -> Self {
            Self {
                budget: DirectSyncBudget::default(),
                now: Instant::now(),
                bytes: 0,
            }
        }

        /// Runs groups on a disk that carries `mb_per_s` with a budget of 0, 8, 16, 32 and 64. Returns the mean.
        fn load(&mut self, seconds: u64, busy: Duration, mb_per_s: [u64; 5]) -> u64 {
            let before = self.bytes;
            for _ in 0..seconds * 100 {
                let step = (self.budget.syncs_per_mib() / 4).max(1).ilog2();
                self.bytes += mb_per_s[step as usize] * 10_000;
                self.budget.on_group(self.now..self.now + busy, self.bytes);
                self.now += GROUP;
            }
            (self.bytes - before) / seconds / 1_000_000
        }
    }

    #[test]
    fn the_budget_follows_the_disk_and_its_trials_cost_little() {
        let mut run = Run::new();
        for (disk, mb_per_s, best, mean) in [
            ("cloud volume", [61, 70, 36, 20, 17], 8, 69),
            ("many requests", [61, 70, 80, 90, 100], 64, 99),
            ("slow syncs", [100, 50, 30, 20, 10], 0, 99),
            ("cloud volume again", [61, 70, 36, 20, 17], 8, 69),
            ("limited by the CPU", [200, 203, 203, 203, 203], 0, 200),
        ] {
            run.load(900, GROUP, mb_per_s);
            assert_eq!(run.budget.accepted, best, "{disk}");
            assert_eq!(run.load(1200, GROUP, mb_per_s), mean, "{disk}");
            assert_eq!(run.budget.is_confirmed(), best > 0, "{disk}");
        }
    }

    #[test]
    fn a_disk_that_is_mostly_idle_gets_no_direct_syncs() {
        let (mut run, gain) = (Run::new(), [61, 70, 70, 70, 70]);
        run.load(8, GROUP, gain);
        assert_eq!((run.budget.accepted, run.budget.is_confirmed()), (8, false));
        run.load(5, GROUP / 4, gain);
        assert_eq!(run.load(600, GROUP / 4, gain), 61);
    }

    #[test]
    fn a_rising_or_falling_load_is_not_taken_for_a_gain() {
        let (mut rising, mut falling) = (Run::new(), Run::new());
        for second in 0..30 {
            rising.load(1, GROUP, [10 + 10 * second; 5]);
            falling.load(1, GROUP, [300 - 10 * second; 5]);
            assert_eq!((rising.budget.accepted, falling.budget.accepted), (0, 0));
        }
    }

    #[test]
    fn one_fast_window_does_not_confirm_direct_syncs() {
        for (before, after, expected) in [
            (100.0, 108.0, (0, false)),
            (130.0, 100.0, (8, false)),
            (110.0, 115.0, (8, true)),
        ] {
            let mut budget = DirectSyncBudget {
                tries_fewer: true,
                ..DirectSyncBudget::starting_at(8)
            };
            for throughput in [before, 100.0, after] {
                budget.on_window(throughput, true);
            }
            assert_eq!((budget.accepted, budget.is_confirmed()), expected);
        }
    }

    #[test]
    fn a_pause_in_the_load_cancels_a_trial() {
        let mut run = Run::new();
        run.load(3, GROUP, [61; 5]);
        assert_eq!(run.budget.syncs_per_mib(), 8);
        run.now += WINDOW;
        run.load(1, GROUP, [61; 5]);
        assert_eq!(run.budget.syncs_per_mib(), 0);
    }
}
