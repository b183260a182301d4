//! Statistics that are computed on demand and cached for one second.
//!
//! There is no background task. Unless statistics are requested, the only cost is three additions per batch.

mod rates;
mod shared;

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use protocol::TopicName;
use protocol::grpc::v1::{DescribeHealthResponse, TopicFigures};
use replication::{Partition, TrafficCounts};
use tokio::time::Instant;

use rates::TrafficRateTracker;
pub(crate) use shared::CachedResult;

/// The most recently computed topic statistics and cluster health, each cached for one second.
#[derive(Debug, Default)]
pub struct BrokerStatsCache {
    rates: Mutex<TrafficRateTracker<TopicName>>,
    /// Statistics of the partitions that this broker leads.
    pub(crate) here: CachedResult<TopicStatsByName>,
    /// Statistics of the whole cluster.
    pub(crate) everywhere: CachedResult<TopicStatsByName>,
    pub(crate) health: CachedResult<CachedHealth>,
}

/// A health report, and the broker processes that it describes.
#[derive(Debug)]
pub(crate) struct CachedHealth {
    pub(crate) live_brokers: Vec<(protocol::BrokerId, protocol::BrokerEpoch)>,
    pub(crate) report: Result<DescribeHealthResponse, tonic::Status>,
}

/// Topic statistics by topic name.
#[derive(Clone, Debug, Default)]
pub struct TopicStatsByName {
    pub topics: HashMap<String, TopicFigures>,
    /// Brokers that did not report their statistics, with the reason.
    pub unavailable: Vec<String>,
}

impl BrokerStatsCache {
    /// Computes the statistics of the partitions that this broker leads.
    pub(crate) fn measure(&self, led: &[Arc<Partition>]) -> TopicStatsByName {
        let mut sums: HashMap<TopicName, (u64, TrafficCounts)> = HashMap::new();
        for partition in led {
            let (bytes, counts) = sums.entry(partition.topic().clone()).or_default();
            *bytes += partition.log().size_bytes();
            *counts = counts.and(partition.traffic().counts());
        }
        let counts = sums.iter().map(|(topic, (_, counts))| (topic.clone(), *counts));
        let mut rates = self.rates.lock();
        rates.measure(Instant::now(), counts.collect());
        let topics = sums.iter().map(|(topic, (size_bytes, _))| {
            let rate = rates.of(topic);
            let figures = TopicFigures {
                size_bytes: *size_bytes,
                remote_bytes: 0,
                bytes_in_per_second: rate.map(|rate| rate.bytes_in),
                records_in_per_second: rate.map(|rate| rate.records_in),
                bytes_out_per_second: rate.map(|rate| rate.bytes_out),
            };
            (topic.to_string(), figures)
        });
        TopicStatsByName {
            topics: topics.collect(),
            unavailable: Vec::new(),
        }
    }
}

impl TopicStatsByName {
    /// Adds another broker's statistics for `topic`.
    pub(crate) fn add(&mut self, topic: String, more: &TopicFigures) {
        let sum = |one: Option<f64>, other: Option<f64>| match (one, other) {
            (Some(one), Some(other)) => Some(one + other),
            (one, other) => one.or(other),
        };
        let known = self.topics.entry(topic).or_default();
        *known = TopicFigures {
            size_bytes: known.size_bytes + more.size_bytes,
            remote_bytes: known.remote_bytes + more.remote_bytes,
            bytes_in_per_second: sum(known.bytes_in_per_second, more.bytes_in_per_second),
            records_in_per_second: sum(known.records_in_per_second, more.records_in_per_second),
            bytes_out_per_second: sum(known.bytes_out_per_second, more.bytes_out_per_second),
        };
    }

    /// The sum over all topics.
    pub fn total(&self) -> TopicFigures {
        let mut total = Self::default();
        for figures in self.topics.values() {
            total.add(String::new(), figures);
        }
        total.topics.remove("").unwrap_or_default()
    }
}
