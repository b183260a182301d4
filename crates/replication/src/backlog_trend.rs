//! Whether a new replica gains on its leader, from samples of its backlog. The replica's own growth does not tell, because
//! the leader's log grows too.

use std::collections::VecDeque;
use std::time::Duration;

use crate::MonotonicTime;

/// The shortest time between two samples.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// The number of samples in one period.
const PERIOD: usize = 5;
/// A copy has stalled if it has gained in none of this many periods, so that a burst of writes does not count.
const PERIODS: usize = 3;

/// How a new replica's copy has progressed in about the last 15 seconds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CopyProgress {
    /// The bytes that the replica still lacks.
    pub backlog_bytes: u64,
    /// How fast the backlog shrinks. It is negative if the backlog grows.
    pub gain_bytes_per_second: f64,
    /// How fast the leader's log is written.
    pub write_bytes_per_second: f64,
    /// Whether the backlog has not shrunk at any time.
    pub has_stalled: bool,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    at: MonotonicTime,
    backlog_bytes: u64,
    /// The bytes written to the leader's log since the previous sample.
    written_bytes: u64,
}

/// The recent samples of one copy.
#[derive(Debug, Default)]
pub(crate) struct BacklogTrend(VecDeque<Sample>);

impl BacklogTrend {
    pub(crate) fn wants_sample(&self, now: MonotonicTime) -> bool {
        self.0
            .back()
            .is_none_or(|last| now.since(last.at) >= SAMPLE_INTERVAL)
    }

    pub(crate) fn record(&mut self, at: MonotonicTime, backlog_bytes: u64, written_bytes: u64) {
        if self.0.len() > PERIOD * PERIODS {
            self.0.pop_front();
        }
        self.0.push_back(Sample {
            at,
            backlog_bytes,
            written_bytes,
        });
    }

    /// Returns `None` until there are two samples.
    pub(crate) fn progress(&self) -> Option<CopyProgress> {
        let (first, last) = (self.0.front()?, self.0.back()?);
        let seconds = Some(last.at.since(first.at).as_secs_f64()).filter(|seconds| *seconds > 0.0)?;
        let written: u64 = self.0.iter().skip(1).map(|sample| sample.written_bytes).sum();
        let period_ends = self.0.iter().step_by(PERIOD).map(|sample| sample.backlog_bytes);
        Some(CopyProgress {
            backlog_bytes: last.backlog_bytes,
            gain_bytes_per_second: (first.backlog_bytes as f64 - last.backlog_bytes as f64) / seconds,
            write_bytes_per_second: written as f64 / seconds,
            has_stalled: self.0.len() > PERIOD * PERIODS
                && first.backlog_bytes > 0
                && period_ends.is_sorted(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The progress after one sample per second, with 100 bytes written between two of them.
    fn progress(seconds: u64, backlog_at: impl Fn(u64) -> u64) -> Option<CopyProgress> {
        let mut trend = BacklogTrend::default();
        for second in 0..=seconds {
            trend.record(MonotonicTime(second * 1000), backlog_at(second), 100);
        }
        trend.progress()
    }

    fn has_stalled(seconds: u64, backlog_at: impl Fn(u64) -> u64) -> bool {
        progress(seconds, backlog_at).is_some_and(|progress| progress.has_stalled)
    }

    #[test]
    fn the_gain_is_the_recent_change_of_the_backlog() {
        assert_eq!(progress(0, |_| 500), None);
        let expected = CopyProgress {
            backlog_bytes: 600,
            gain_bytes_per_second: 10.0,
            write_bytes_per_second: 100.0,
            has_stalled: false,
        };
        assert_eq!(progress(60, |second| 1200 - 10 * second.max(40)), Some(expected));
    }

    #[test]
    fn only_a_backlog_that_lastingly_fails_to_shrink_has_stalled() {
        assert!(has_stalled(15, |second| 500 + second));
        assert!(has_stalled(15, |_| 500));
        assert!(!has_stalled(14, |second| 500 + second), "it has just begun");
        assert!(!has_stalled(60, |_| 0), "there is nothing to copy");
        for burst_at in 45..=60 {
            let backlog_at = |second| 500 - second + if second >= burst_at { 9000 } else { 0 };
            assert!(!has_stalled(60, backlog_at), "a burst at {burst_at} s");
        }
    }
}
