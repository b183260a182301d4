//! How the groups of this broker have lagged over the last hour, and in which direction that goes.
//!
//! The direction is told from the course of things alone, as Burrow does it: how large a lag is bad, only the group's owner
//! knows.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use protocol::grpc::v1::{DescribeGroupLagResponse, LagSample, LagTrend, PartitionLag};
use tokio::time::Instant;

use super::{Lag, Place};

/// Between two samples that are kept.
const APART: Duration = Duration::from_secs(30);
/// Samples that are kept: an hour of them.
const SAMPLES: usize = 120;
/// How far back a trend is looked for.
const RECENT: Duration = Duration::from_secs(300);
/// For how long a committed offset stands still until its reader counts as stuck.
const STUCK: Duration = Duration::from_secs(180);
/// What must change of a lag to count: this part of it, and so many records.
const NOTABLE: (f64, f64) = (0.1, 10.0);

/// What was measured of one group.
pub(super) struct Measured {
    pub(super) group: String,
    /// What is committed, and how far that is behind.
    pub(super) places: Vec<(Place, i64, Lag)>,
}

/// The last hour. A clone is a handle to the same.
#[derive(Clone, Debug, Default)]
pub(crate) struct LagHistory(Arc<Mutex<BTreeMap<String, Course>>>);

/// Of one group.
#[derive(Debug, Default)]
struct Course {
    /// The last one is the newest, and replaced until it is [`APART`] from the one before.
    samples: VecDeque<Sample>,
    places: BTreeMap<Place, Standing>,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    at: Instant,
    at_ms: i64,
    records: u64,
    behind: Duration,
}

/// Of one partition that a group reads.
#[derive(Clone, Copy, Debug)]
struct Standing {
    committed: i64,
    /// Since when it is that.
    since: Instant,
    lag: Lag,
}

impl LagHistory {
    /// Takes a measurement of all groups that this broker coordinates. Others are forgotten.
    pub(super) fn take(&self, now: Instant, now_ms: i64, measured: Vec<Measured>) {
        let mut before = std::mem::take(&mut *self.0.lock());
        let courses = measured.into_iter().map(|Measured { group, places }| {
            let mut course = before.remove(&group).unwrap_or_default();
            course.take(now, now_ms, places);
            (group, course)
        });
        // Nobody reads meanwhile what is half done: a question that comes now waits for the next line.
        let courses = courses.collect();
        *self.0.lock() = courses;
    }

    /// What is known of a group; `None`: it was not measured yet.
    pub(crate) fn of(&self, group: &str) -> Option<DescribeGroupLagResponse> {
        let courses = self.0.lock();
        let course = courses.get(group)?;
        let now = Instant::now();
        let samples = course.samples.iter().map(|sample| LagSample {
            timestamp_ms: sample.at_ms,
            records: sample.records,
            seconds: sample.behind.as_secs_f64(),
            caught_up: sample.records == 0,
        });
        let partitions = course
            .places
            .iter()
            .map(|((topic, partition), standing)| PartitionLag {
                topic: topic.to_string(),
                partition: *partition,
                records: standing.lag.records.unsigned_abs(),
                seconds: standing.lag.behind.as_secs_f64(),
                unmoved_seconds: (now - standing.since).as_secs_f64(),
            });
        Some(DescribeGroupLagResponse {
            error: None,
            group_id: group.to_owned(),
            trend: course.trend().into(),
            samples: samples.collect(),
            partitions: partitions.collect(),
        })
    }
}

impl Course {
    fn take(&mut self, now: Instant, now_ms: i64, places: Vec<(Place, i64, Lag)>) {
        let mut before = std::mem::take(&mut self.places);
        for (place, committed, lag) in places {
            let known = before.remove(&place).filter(|known| known.committed == committed);
            let since = known.map_or(now, |known| known.since);
            self.places.insert(
                place,
                Standing {
                    committed,
                    since,
                    lag,
                },
            );
        }
        let sample = Sample {
            at: now,
            at_ms: now_ms,
            records: self
                .places
                .values()
                .map(|place| place.lag.records.unsigned_abs())
                .sum(),
            behind: self
                .places
                .values()
                .map(|place| place.lag.behind)
                .max()
                .unwrap_or_default(),
        };
        let mut newest = self.samples.iter().rev();
        if let (Some(last), Some(settled)) = (newest.next(), newest.next())
            && last.at - settled.at < APART
        {
            self.samples.pop_back();
        }
        self.samples.push_back(sample);
        if self.samples.len() > SAMPLES {
            self.samples.pop_front();
        }
    }

    fn trend(&self) -> LagTrend {
        let Some(last) = self.samples.back() else {
            return LagTrend::TrendUnknown;
        };
        let is_stuck = |place: &Standing| place.lag.records > 0 && last.at - place.since >= STUCK;
        if self.places.values().any(is_stuck) {
            return LagTrend::Stuck;
        }
        let recent = self.samples.iter().filter(|sample| last.at - sample.at <= RECENT);
        let records: Vec<f64> = recent.map(|sample| sample.records as f64).collect();
        if records.len() < 3 {
            return LagTrend::TrendUnknown;
        }
        // Halves, not ends: a consumer that commits now and then makes a saw.
        let mean = |part: &[f64]| part.iter().sum::<f64>() / part.len() as f64;
        let (earlier, later) = records.split_at(records.len() / 2);
        let (earlier, later) = (mean(earlier), mean(later));
        let notable = (earlier.max(later) * NOTABLE.0).max(NOTABLE.1);
        match later - earlier {
            more if more > notable => LagTrend::FallingBehind,
            less if less < -notable => LagTrend::CatchingUp,
            _ => LagTrend::Steady,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUND: Duration = Duration::from_secs(10);

    /// A group whose lag and committed offset are these, one measurement after the other.
    fn course(rounds: impl IntoIterator<Item = (i64, i64)>) -> LagHistory {
        let (history, start) = (LagHistory::default(), Instant::now());
        for (round, (records, committed)) in (0_u32..).zip(rounds) {
            let lag = Lag {
                records,
                behind: Duration::from_secs(records.unsigned_abs()),
            };
            let measured = Measured {
                group: "g".to_owned(),
                places: vec![((Arc::from("orders"), 0), committed, lag)],
            };
            history.take(start + ROUND * round, i64::from(round) * 10_000, vec![measured]);
        }
        history
    }

    fn trend(rounds: impl IntoIterator<Item = (i64, i64)>) -> LagTrend {
        course(rounds).of("g").expect("it was measured").trend()
    }

    #[test]
    fn the_trend_is_told_by_the_course() {
        let moving = |lag: fn(i64) -> i64| (0..40).map(move |round| (lag(round), round));
        assert_eq!(trend(moving(|round| 100 * round)), LagTrend::FallingBehind);
        assert_eq!(trend(moving(|round| 10_000 - 200 * round)), LagTrend::CatchingUp);
        assert_eq!(trend(moving(|_| 0)), LagTrend::Steady);
        assert_eq!(
            trend(moving(|round| 5000 + 400 * (round % 3))),
            LagTrend::Steady,
            "a saw"
        );
        assert_eq!(
            trend(moving(|round| round % 5)),
            LagTrend::Steady,
            "a few records"
        );
        assert_eq!(trend([(7, 1)]), LagTrend::TrendUnknown);
        assert_eq!(trend((0..40).map(|_| (5, 17))), LagTrend::Stuck);
        assert_eq!(
            trend((0..40).map(|_| (0, 17))),
            LagTrend::Steady,
            "nothing to read"
        );
    }

    #[test]
    fn an_hour_is_kept_and_the_newest_is_there() {
        let history = course((0..1000).map(|round| (round, round)));
        let known = history.of("g").expect("it was measured");
        assert_eq!(known.samples.len(), SAMPLES);
        let last = known.samples.last().expect("samples");
        assert_eq!((last.records, last.timestamp_ms), (999, 9_990_000));
        let apart = known
            .samples
            .windows(2)
            .map(|pair| pair[1].timestamp_ms - pair[0].timestamp_ms);
        let apart: Vec<i64> = apart.collect();
        assert!(
            apart[..SAMPLES - 2].iter().all(|apart| *apart == 30_000),
            "{apart:?}"
        );
        history.take(Instant::now(), 0, Vec::new());
        assert!(history.of("g").is_none(), "it is another broker's by now");
    }
}
