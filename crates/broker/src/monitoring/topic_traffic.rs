//! Bytes and records by topic for `/metrics`, summed from the replicas' own counters when the page is asked for.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;
use protocol::{TopicName, TopicPartition};
use replication::{ReplicaManager, TrafficCounts};

use crate::metric_names::{BYTES_IN_BY_TOPIC, BYTES_OUT_BY_TOPIC, RECORDS_IN_BY_TOPIC};
use server::http::{MetricFamily, MetricsCollector, RenderedSeries};

/// The maximum number of topics that get their own traffic metric series. The first topics to have traffic get them.
const TOPICS_MAX: usize = 1000;
/// The `topic` label for the combined traffic of all topics that have no series of their own. No real topic can have
/// this name.
const OTHER: &str = "(other)";

/// Collects the bytes and records produced to and fetched from this broker's replicas, by topic, for `/metrics`.
#[derive(Debug)]
pub struct TopicTraffic {
    replicas: Arc<ReplicaManager>,
    totals: Mutex<TrafficTotals>,
}

impl TopicTraffic {
    pub fn new(replicas: Arc<ReplicaManager>) -> Self {
        Self {
            replicas,
            totals: Mutex::default(),
        }
    }
}

impl MetricsCollector for TopicTraffic {
    fn collect(&self) -> RenderedSeries {
        // Locked first: the readings of two scrapes must be added in the order in which they were taken.
        let mut totals = self.totals.lock();
        let (image, replicas) = (self.replicas.image(), self.replicas.partitions());
        totals.topics.retain(|name, _| image.topic_ids.contains_key(name));
        let readings = replicas
            .iter()
            .map(|replica| (replica.topic(), replica.tp(), replica.traffic().counts()));
        totals.add(readings);
        totals.render().into()
    }
}

/// Traffic totals, accumulated from the increases of the replicas' counters. A plain sum of the counters would fall
/// when a replica is reassigned away, which Prometheus would interpret as a restart.
#[derive(Debug, Default)]
struct TrafficTotals {
    last: HashMap<TopicPartition, TrafficCounts>,
    topics: BTreeMap<TopicName, TrafficCounts>,
    other: Option<TrafficCounts>,
}

impl TrafficTotals {
    fn add<'a>(
        &mut self,
        readings: impl IntoIterator<Item = (&'a TopicName, TopicPartition, TrafficCounts)>,
    ) {
        let last = std::mem::take(&mut self.last);
        for (topic, tp, counts) in readings {
            self.last.insert(tp, counts);
            let more = increase(last.get(&tp).copied().unwrap_or_default(), counts);
            if more == TrafficCounts::default() {
                continue;
            }
            let total = if self.topics.len() < TOPICS_MAX || self.topics.contains_key(topic) {
                self.topics.entry(topic.clone()).or_default()
            } else {
                self.other.get_or_insert_default()
            };
            *total = total.and(more);
        }
    }

    fn render(&self) -> String {
        let mut text = String::new();
        let mut family = |name, help: &str, value: fn(&TrafficCounts) -> u64| {
            let named = self.topics.iter().map(|(topic, counts)| (topic.as_str(), counts));
            let topics = named.chain(self.other.iter().map(|counts| (OTHER, counts)));
            // Topic names have nothing to escape.
            let samples = topics.map(|(topic, counts)| (format!(r#"{{topic="{topic}"}}"#), value(counts)));
            MetricFamily::counter(name, help).write(&mut text, samples);
        };
        family(BYTES_IN_BY_TOPIC, "Bytes accepted from producers", |counts| {
            counts.bytes_in
        });
        family(BYTES_OUT_BY_TOPIC, "Bytes sent to consumers", |counts| {
            counts.bytes_out
        });
        family(RECORDS_IN_BY_TOPIC, "Records accepted from producers", |counts| {
            counts.records_in
        });
        text
    }
}

/// The increase between two readings of a replica's counters. A reopened replica's counters restart from zero, so a
/// lower reading counts in full.
fn increase(before: TrafficCounts, now: TrafficCounts) -> TrafficCounts {
    let since = |before: u64, now: u64| now.checked_sub(before).unwrap_or(now);
    TrafficCounts {
        records_in: since(before.records_in, now.records_in),
        bytes_in: since(before.bytes_in, now.bytes_in),
        bytes_out: since(before.bytes_out, now.bytes_out),
    }
}

#[cfg(test)]
mod tests {
    use protocol::{PartitionIndex, TopicId};

    use super::*;

    fn replica() -> TopicPartition {
        TopicPartition::new(TopicId::random(), PartitionIndex(0))
    }

    fn took(bytes_in: u64) -> TrafficCounts {
        TrafficCounts {
            bytes_in,
            ..TrafficCounts::default()
        }
    }

    #[test]
    fn totals_do_not_drop_when_a_replica_is_removed_or_reopened() {
        let (orders, stays, leaves) = (TopicName::new("orders").unwrap(), replica(), replica());
        let mut totals = TrafficTotals::default();
        totals.add([(&orders, stays, took(10)), (&orders, leaves, took(100))]);
        totals.add([(&orders, stays, took(15))]);
        assert_eq!(totals.topics[&orders], took(115));
        totals.add([(&orders, stays, took(2))]);
        assert_eq!(totals.topics[&orders], took(117));
    }

    #[test]
    fn idle_topics_have_no_series_and_those_beyond_the_limit_share_one() {
        let name = |number| TopicName::new(&format!("t{number}")).unwrap();
        let names: Vec<_> = (0..TOPICS_MAX + 2).map(name).collect();
        let mut totals = TrafficTotals::default();
        totals.add(names.iter().map(|name| (name, replica(), took(0))));
        assert!(totals.topics.is_empty());
        totals.add(names.iter().map(|name| (name, replica(), took(7))));
        assert_eq!(totals.topics.len(), TOPICS_MAX);
        let page = totals.render();
        assert!(page.contains("ottla_topic_bytes_in_total{topic=\"t0\"} 7\n"));
        assert!(page.contains("ottla_topic_bytes_in_total{topic=\"(other)\"} 14\n"));
    }
}
