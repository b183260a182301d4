//! How long a partition's records usually wait before a group catches up.
//!
//! With batch jobs, rare commits and long transactions, the age of the oldest unread record rises and falls in cycles.
//! The usual wait is the second longest of the recent cycles, so that one outage does not excuse the next.

use std::time::Duration;

/// The age up to which any group keeps up. Clients commit every five seconds by default, and the age is an estimate.
pub(crate) const MIN_ALLOWED_WAIT: Duration = Duration::from_secs(15);
/// The number of cycles that are remembered.
const CYCLES: usize = 6;
/// A cycle is forgotten once the group has read without waiting for this many times its length.
const MEMORY_FACTOR: f32 = 4.0;

/// All times are in seconds.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct UsualWait {
    /// The greatest age of each recent cycle, newest first.
    cycles: [f32; CYCLES],
    /// The age at which the current cycle began, and its greatest since.
    least: f32,
    greatest: f32,
    /// How long the group has read without waiting since the last cycle.
    kept_up_for: f32,
}

impl UsualWait {
    /// Takes the age at a measurement.
    pub(super) fn take(&mut self, age: Duration, has_advanced: bool) {
        let (age, short) = (age.as_secs_f32(), MIN_ALLOWED_WAIT.as_secs_f32());
        let caught_up = short.max(self.greatest / 2.0);
        let ends_cycle = self.least <= caught_up && self.greatest > caught_up && age <= caught_up;
        // Retention also lowers the age.
        if ends_cycle && has_advanced {
            self.cycles.rotate_right(1);
            (self.cycles[0], self.kept_up_for) = (self.greatest, 0.0);
        }
        if ends_cycle || age < self.least {
            (self.least, self.greatest) = (age, age);
        }
        self.greatest = self.greatest.max(age);
    }

    /// Notes that the whole group has read for this long without waiting.
    pub(super) fn keep_up(&mut self, time: Duration) {
        self.kept_up_for += time.as_secs_f32();
        for cycle in &mut self.cycles {
            if *cycle * MEMORY_FACTOR < self.kept_up_for {
                *cycle = 0.0;
            }
        }
    }

    /// Zero until two cycles have ended.
    pub(super) fn get(&self) -> Duration {
        let mut cycles = self.cycles;
        cycles.sort_by(f32::total_cmp);
        Duration::from_secs(cycles[CYCLES - 2] as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usual(ages: impl IntoIterator<Item = u64>) -> u64 {
        let mut wait = UsualWait::default();
        for age in ages {
            wait.take(Duration::from_secs(age), true);
            if age == 0 {
                wait.keep_up(Duration::from_secs(10));
            }
        }
        wait.get().as_secs()
    }

    #[test]
    fn only_repeated_and_recent_waits_are_usual() {
        assert_eq!(usual([0, 600, 0]), 0, "one outage");
        assert_eq!(usual((0..3600).rev()), 0, "one backlog");
        assert_eq!(usual([9000, 0, 60, 0]), 60);
        assert_eq!(
            usual([3600, 600, 3500, 700]),
            3500,
            "a job that takes ten minutes"
        );
        assert_eq!(
            usual([60, 0, 60].into_iter().chain([0; 30])),
            0,
            "it now reads continuously"
        );
    }
}
