//! Earlier end offsets of each partition, which show when a record was appended.
//!
//! A record's age comes from its timestamp, but producers may set any timestamp. These samples limit the age to what is
//! possible, so that a consumer of replayed events does not appear years behind. They also give an estimate for a record
//! whose timestamp is unknown.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use super::ConsumerLag;

/// The maximum number of end offset samples per partition. They cover the time since the partition was first seen, and
/// older samples are further apart.
const SAMPLES: usize = 60;

/// Timestamped samples of one partition's end offset.
#[derive(Clone, Debug, Default)]
pub(super) struct EndOffsetSamples(VecDeque<(Instant, i64)>);

impl EndOffsetSamples {
    /// Adds a sample, which must not be below the previous one.
    pub(super) fn take(&mut self, now: Instant, end: i64) {
        let samples = &mut self.0;
        // Only the first and the last sample of an unchanged end offset say anything.
        if samples
            .iter()
            .nth_back(1)
            .is_some_and(|&(_, earlier)| earlier == end)
        {
            samples.pop_back();
        }
        if samples.len() == SAMPLES {
            evict_one_sample(samples, now);
        }
        samples.push_back((now, end));
    }

    pub(super) fn latest(&self) -> Option<i64> {
        self.0.back().map(|&(_, end)| end)
    }

    /// The number of records from `committed` to the end, and the estimated age of the first one. The age never exceeds
    /// that of the oldest sample. Returns `None` if the end offset is unknown.
    pub(super) fn lag(&self, committed: i64, now: Instant) -> Option<ConsumerLag> {
        let samples = &self.0;
        let &(_, end) = samples.back()?;
        let records = end.saturating_sub(committed).max(0);
        if records == 0 {
            return Some(ConsumerLag {
                end,
                ..ConsumerLag::default()
            });
        }
        let passed = samples.partition_point(|&(_, end)| end <= committed);
        let &(after, later_end) = samples.get(passed)?;
        let wrote = match passed.checked_sub(1).and_then(|at| samples.get(at)) {
            // Assumes a constant append rate between two samples.
            Some(&(before, end)) => {
                let share = (committed - end) as f64 / (later_end - end) as f64;
                before + (after - before).mul_f64(share)
            }
            None => after,
        };
        Some(ConsumerLag {
            records,
            unread: records,
            behind: now.saturating_duration_since(wrote),
            end,
            ..ConsumerLag::default()
        })
    }

    /// The least and the greatest time that can have passed since the record at `offset` was appended.
    pub(super) fn age_bounds(&self, offset: i64, now: Instant) -> Option<(Duration, Duration)> {
        let samples = &self.0;
        let passed = samples.partition_point(|&(_, end)| end <= offset);
        let greatest = passed
            .checked_sub(1)
            .map_or(Duration::MAX, |at| now - samples[at].0);
        Some((now - samples.get(passed)?.0, greatest))
    }
}

/// Drops the least useful sample: the one whose neighbours are closest together relative to its age. The oldest and
/// newest samples are always kept.
fn evict_one_sample(samples: &mut VecDeque<(Instant, i64)>, now: Instant) {
    let missed = |at: usize| {
        let gap = samples[at + 1].0 - samples[at - 1].0;
        gap.as_secs_f64() / (now - samples[at].0).as_secs_f64()
    };
    let inner = 1..samples.len().saturating_sub(1);
    if let Some(least) = inner.min_by(|&a, &b| missed(a).total_cmp(&missed(b))) {
        samples.remove(least);
    }
}

#[cfg(test)]
mod tests {
    use super::super::INTERVAL;
    use super::*;

    fn sampled(ends: &[i64]) -> (EndOffsetSamples, Instant) {
        let (mut all, start) = (EndOffsetSamples::default(), Instant::now());
        for (at, &end) in (0..).zip(ends) {
            all.take(start + INTERVAL * at, end);
        }
        (all, start + INTERVAL * (ends.len() as u32 - 1))
    }

    #[test]
    fn lag_is_measured_in_records_and_seconds() {
        let (ends, now) = sampled(&[100, 200, 300]);
        let lag = |committed| {
            let lag = ends.lag(committed, now).expect("known");
            (lag.records, lag.behind.as_secs_f64())
        };
        assert_eq!(lag(300), (0, 0.0));
        assert_eq!(lag(999), (0, 0.0), "an end that is older than the commit");
        assert_eq!(lag(250), (50, 5.0));
        assert_eq!(lag(200), (100, 10.0));
        assert_eq!(lag(0), (300, 20.0), "as far as the samples reach back");
    }

    #[test]
    fn an_idle_partition_needs_two_samples() {
        let (ends, now) = sampled(&[5, 5, 5, 5, 6]);
        assert_eq!(ends.0.len(), 3);
        assert_eq!(ends.age_bounds(4, now), Some((INTERVAL * 4, Duration::MAX)));
        assert_eq!(ends.age_bounds(5, now), Some((Duration::ZERO, INTERVAL)));
    }

    #[test]
    fn a_long_lag_is_estimated_accurately_from_few_samples() {
        /// One day of measurements.
        const ROUNDS: i64 = 24 * 360;
        let (mut ends, start) = sampled(&[0]);
        let mut now = start;
        for round in 1..=ROUNDS {
            now += INTERVAL;
            ends.take(now, round);
            assert!(ends.0.len() <= SAMPLES);
        }
        for rounds in [1, 10, 100, 1000, ROUNDS - 1] {
            let lag = ends.lag(ROUNDS - rounds, now).expect("known");
            let expected = INTERVAL.as_secs_f64() * rounds as f64;
            let error = (lag.behind.as_secs_f64() - expected).abs();
            // Each round appended one record, so the interpolation is exact.
            assert!(error < 0.001, "{rounds} rounds: {error} s");
        }
        let samples = ends.0.make_contiguous();
        assert_eq!(samples[0].0, start);
        for pair in samples.windows(2) {
            let (gap, age) = (pair[1].0 - pair[0].0, now - pair[0].0);
            assert!(gap <= INTERVAL || gap * 2 <= age, "{gap:?} apart, {age:?} ago");
        }
    }
}
