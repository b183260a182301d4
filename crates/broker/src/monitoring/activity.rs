//! This broker's client traffic and its groups' lag over the last hour, by topic, for the console's charts.
//!
//! All brokers sample at the same multiples of the interval on the wall clock, so their samples can be added up.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use protocol::TopicPartition;
use protocol::grpc::v1::ActivitySample;
use replication::{ReplicaManager, TrafficCounts};
use tokio::time::{Instant, sleep};

use super::group_lag::LagHistory;
use crate::control_plane::clock::ClusterClock;

const INTERVAL_MS: i64 = 30_000;
/// The number of intervals that are kept, which cover one hour.
const INTERVALS: usize = 120;
/// The most topics that are kept for one interval. The total covers all of them.
const TOPICS: usize = 2000;

/// The activity of one interval. Idle topics are left out.
#[derive(Debug)]
struct IntervalActivity {
    total: ActivitySample,
    /// Sorted by name.
    topics: Vec<(Arc<str>, ActivitySample)>,
    /// Whether active topics were left out too.
    is_partial: bool,
}

/// The activity of the last hour.
#[derive(Debug, Default)]
pub struct ActivityHistory(Mutex<VecDeque<IntervalActivity>>);

/// Adds the figures of `more` to `sum`.
pub(crate) fn add_sample(sum: &mut ActivitySample, more: &ActivitySample) {
    sum.records_in_per_second += more.records_in_per_second;
    sum.bytes_in_per_second += more.bytes_in_per_second;
    sum.bytes_out_per_second += more.bytes_out_per_second;
    sum.lag_records += more.lag_records;
}

impl ActivityHistory {
    /// Takes a sample at the end of each interval, forever.
    pub async fn sample(&self, replicas: &ReplicaManager, lags: &LagHistory, clock: &ClusterClock) {
        let (mut before, mut since) = (HashMap::<TopicPartition, TrafficCounts>::new(), Instant::now());
        loop {
            // The extra second skips a boundary that a timer has woken just short of.
            let now_ms = clock.stamp_ms();
            let end_ms = ((now_ms + 1000) / INTERVAL_MS + 1) * INTERVAL_MS;
            sleep(Duration::from_millis((end_ms - now_ms).unsigned_abs())).await;
            let seconds = std::mem::replace(&mut since, Instant::now())
                .elapsed()
                .as_secs_f64();
            let mut topics: HashMap<Arc<str>, ActivitySample> = HashMap::new();
            let mut counts = HashMap::new();
            for replica in replicas.partitions() {
                let (new, old) = (
                    replica.traffic().counts(),
                    before.get(&replica.tp()).copied().unwrap_or_default(),
                );
                if new != TrafficCounts::default() {
                    counts.insert(replica.tp(), new);
                }
                if new != old {
                    let rate = |new: u64, old: u64| new.saturating_sub(old) as f64 / seconds;
                    let sample = topics.entry(replica.topic().as_str().into()).or_default();
                    sample.records_in_per_second += rate(new.records_in, old.records_in);
                    sample.bytes_in_per_second += rate(new.bytes_in, old.bytes_in);
                    sample.bytes_out_per_second += rate(new.bytes_out, old.bytes_out);
                }
            }
            before = counts;
            for (topic, records) in lags.by_topic().await {
                topics.entry(topic).or_default().lag_records = records;
            }
            self.record(end_ms, topics.into_iter().collect());
        }
    }

    fn record(&self, timestamp_ms: i64, mut topics: Vec<(Arc<str>, ActivitySample)>) {
        let mut total = ActivitySample {
            timestamp_ms,
            ..ActivitySample::default()
        };
        for (_, sample) in &topics {
            add_sample(&mut total, sample);
        }
        let is_partial = topics.len() > TOPICS;
        let weight = |sample: &ActivitySample| {
            sample.bytes_in_per_second + sample.bytes_out_per_second + sample.lag_records as f64
        };
        topics.sort_by(|(_, one), (_, other)| weight(other).total_cmp(&weight(one)));
        topics.truncate(TOPICS);
        topics.shrink_to_fit();
        topics.sort_by(|(one, _), (other, _)| one.cmp(other));
        let mut intervals = self.0.lock();
        // The wall clock may have jumped in either direction.
        let hour = timestamp_ms - (INTERVALS as i64 - 1) * INTERVAL_MS..timestamp_ms;
        intervals.retain(|interval| hour.contains(&interval.total.timestamp_ms));
        intervals.push_back(IntervalActivity {
            total,
            topics,
            is_partial,
        });
    }

    /// The samples of a topic, or of all topics if the name is empty. An interval in which the topic may have been left
    /// out has no sample.
    pub(crate) fn of(&self, topic: &str) -> Vec<ActivitySample> {
        let sample = |interval: &IntervalActivity| {
            let sample = match interval.topics.binary_search_by(|(name, _)| (**name).cmp(topic)) {
                _ if topic.is_empty() => interval.total,
                Ok(position) => interval.topics[position].1,
                Err(_) if interval.is_partial => return None,
                Err(_) => ActivitySample::default(),
            };
            Some(ActivitySample {
                timestamp_ms: interval.total.timestamp_ms,
                ..sample
            })
        };
        self.0.lock().iter().filter_map(sample).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lagging(topic: &str, lag_records: u64) -> (Arc<str>, ActivitySample) {
        (
            topic.into(),
            ActivitySample {
                lag_records,
                ..ActivitySample::default()
            },
        )
    }

    #[test]
    fn an_hour_of_the_busiest_topics_is_kept() {
        let history = ActivityHistory::default();
        for interval in 0..200 {
            history.record(interval * INTERVAL_MS, vec![lagging("a", 2), lagging("b", 3)]);
        }
        history.record(
            200 * INTERVAL_MS,
            (0..=TOPICS as u64)
                .map(|lag| lagging(&format!("t{lag}"), lag))
                .collect(),
        );
        let lags = |topic| {
            history
                .of(topic)
                .iter()
                .map(|sample| sample.lag_records)
                .collect::<Vec<_>>()
        };
        assert_eq!(lags("b"), [3; INTERVALS - 1]);
        assert_eq!(
            lags("t0"),
            [0; INTERVALS - 1],
            "it was left out of the last interval"
        );
        assert_eq!(lags("t7")[INTERVALS - 2..], [0, 7]);
        assert_eq!(lags("")[INTERVALS - 2..], [5, 2_001_000]);
        history.record(0, Vec::new());
        assert_eq!(lags(""), [0], "the clock was set back");
    }
}
