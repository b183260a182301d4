//! How fast the scrubber reads, and how long it rests. Pure.

use std::time::Duration;

use metadata::configs::ScrubSettings;

/// The scrubber reads for one part in this many of the time, so that it does not keep a disk busy forever.
const DUTY_CYCLE: u32 = 5;
/// The interval between passes beyond which the scrubber rests less, and finally reads faster.
const LONGEST_INTERVAL: Duration = Duration::from_hours(7 * 24);
/// The default rate grows to at most 1 MiB/s for each GiB of memory.
const MEMORY_PER_RATE: u64 = 1024;
/// Above the configured rate, and on a loaded disk, reads take at most one part in this many of a disk's time.
const DISK_TIME_PARTS: u32 = 10;

/// What the default rate follows.
#[derive(Clone, Copy, Debug)]
pub(super) struct BrokerSize {
    pub(super) stored_bytes: u64,
    pub(super) memory_bytes: u64,
}

impl BrokerSize {
    /// Returns the bytes per second at which to read while the disks have capacity to spare.
    fn rate(self, settings: ScrubSettings) -> u64 {
        if !settings.is_rate_default {
            return settings.bytes_per_second;
        }
        let needed = self.stored_bytes.div_ceil(LONGEST_INTERVAL.as_secs());
        let allowed = self.memory_bytes / MEMORY_PER_RATE;
        needed.min(allowed).max(settings.bytes_per_second)
    }
}

/// A step that has ended.
#[derive(Clone, Copy, Debug)]
pub(super) struct ScrubStep {
    /// The bytes that count against the rate.
    pub(super) cost: u64,
    pub(super) took: Duration,
    /// Whether writes were queueing on a disk that it has read. Linux throttles a disk's writes while its reads are slow.
    pub(super) met_loaded_disk: bool,
}

impl ScrubStep {
    /// Returns the time from the start of this step to the start of the next.
    pub(super) fn interval(self, settings: ScrubSettings, size: BrokerSize) -> Duration {
        let configured = reading_time(self.cost, settings.bytes_per_second);
        if self.met_loaded_disk {
            return configured.max(self.took * DISK_TIME_PARTS);
        }
        reading_time(self.cost, size.rate(settings))
            .max(self.took * DISK_TIME_PARTS)
            .min(configured)
    }
}

/// Returns the size of one step. Large steps need few wake-ups, and small ones delay other disk I/O less.
pub(super) fn step_bytes(settings: ScrubSettings, size: BrokerSize) -> u64 {
    (size.rate(settings) / 4).clamp(4 << 10, 4 << 20)
}

/// Returns the time from the start of a pass that cost `bytes` to the start of the next.
pub(super) fn pass_interval(bytes: u64, settings: ScrubSettings) -> Duration {
    reading_time(bytes, settings.bytes_per_second)
        .saturating_mul(DUTY_CYCLE)
        .min(LONGEST_INTERVAL)
        .max(settings.interval)
}

fn reading_time(bytes: u64, bytes_per_second: u64) -> Duration {
    Duration::from_micros(bytes.saturating_mul(1_000_000) / bytes_per_second.max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TB: u64 = 1_000_000_000_000;
    const DEFAULTS: ScrubSettings = ScrubSettings {
        bytes_per_second: 4 << 20,
        is_rate_default: true,
        interval: Duration::from_secs(30),
    };

    /// The days that a pass takes on a disk that reads `mb_per_second`.
    fn days(settings: ScrubSettings, (tb, gib): (u64, u64), mb_per_second: u64, is_saturated: bool) -> u64 {
        let size = BrokerSize {
            stored_bytes: tb * TB,
            memory_bytes: gib << 30,
        };
        let cost = step_bytes(settings, size);
        let step = ScrubStep {
            cost,
            took: Duration::from_micros(cost / mb_per_second),
            met_loaded_disk: is_saturated,
        };
        let seconds = step.interval(settings, size).as_secs_f64() * (size.stored_bytes / cost) as f64;
        (seconds / 86_400.0).round() as u64
    }

    #[test]
    fn a_large_broker_completes_a_pass_in_a_week() {
        let passes = [1, 10, 40, 80].map(|tb| days(DEFAULTS, (tb, 64), 1000, false));
        assert_eq!(passes, [3, 7, 7, 14]);
    }

    #[test]
    fn a_small_machine_and_a_set_rate_keep_the_configured_rate() {
        assert_eq!(days(DEFAULTS, (10, 4), 1000, false), 28);
        let set = ScrubSettings {
            is_rate_default: false,
            ..DEFAULTS
        };
        assert_eq!(days(set, (10, 64), 1000, false), 28);
        let fast = ScrubSettings {
            bytes_per_second: 100 << 20,
            ..set
        };
        assert_eq!(days(fast, (10, 4), 125, false), 1);
    }

    #[test]
    fn the_rate_grows_to_a_tenth_of_a_volume_and_not_at_all_on_a_saturated_one() {
        assert_eq!(days(DEFAULTS, (10, 64), 125, false), 9);
        assert_eq!(days(DEFAULTS, (10, 64), 15, false), 28);
        assert_eq!(days(DEFAULTS, (10, 64), 1000, true), 28);
        assert_eq!(days(DEFAULTS, (10, 64), 15, true), 77);
    }

    #[test]
    fn the_interval_grows_with_the_size_of_the_pass() {
        assert_eq!(pass_interval(1 << 20, DEFAULTS), DEFAULTS.interval);
        assert_eq!(pass_interval(400 << 20, DEFAULTS), Duration::from_secs(500));
        assert_eq!(pass_interval(u64::MAX, DEFAULTS), LONGEST_INTERVAL);
    }
}
