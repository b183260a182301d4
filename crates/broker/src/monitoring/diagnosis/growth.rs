//! How fast a log directory grows, from samples of its size.

use std::collections::VecDeque;

use tokio::time::Instant;

/// The number of sample intervals over which the growth rate is computed. By default they span one hour.
const INTERVALS: usize = 12;

/// The latest size samples of a log directory, oldest first.
#[derive(Debug, Default)]
pub(super) struct DiskGrowthTracker(VecDeque<(Instant, u64)>);

impl DiskGrowthTracker {
    pub(super) fn note(&mut self, now: Instant, bytes: u64) {
        if self.0.len() > INTERVALS {
            self.0.pop_front();
        }
        self.0.push_back((now, bytes));
    }

    /// The growth rate in bytes per second. It is the lower of the rates in the older and the newer half of the
    /// samples, so that a single bulk import is not mistaken for a trend.
    pub(super) fn bytes_per_second(&self) -> Option<f64> {
        let middle = INTERVALS / 2;
        Some(self.rate(0, middle)?.min(self.rate(middle, INTERVALS)?))
    }

    fn rate(&self, from: usize, to: usize) -> Option<f64> {
        let (&(start, before), &(end, after)) = (self.0.get(from)?, self.0.get(to)?);
        (after > before && end > start).then(|| (after - before) as f64 / (end - start).as_secs_f64())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn rate(samples: u64, size_at: fn(u64) -> u64) -> Option<f64> {
        let (mut growth, start) = (DiskGrowthTracker::default(), Instant::now());
        for second in 0..samples {
            growth.note(start + Duration::from_secs(second), size_at(second));
        }
        growth.bytes_per_second()
    }

    #[test]
    fn only_sustained_growth_is_a_trend() {
        assert_eq!(rate(13, |second| 100 * second), Some(100.0));
        assert_eq!(rate(12, |second| 100 * second), None, "too few samples");
        assert_eq!(rate(13, |second| second / 10 * 5000), None, "one import");
        assert_eq!(rate(13, |second| second % 4 * 100), None, "retention keeps up");
        assert_eq!(rate(30, |second| second.min(20) * 100), None, "it has stopped");
    }
}
