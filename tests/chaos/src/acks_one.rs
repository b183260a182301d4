//! Writes with `acks=1`, and checks that a leader which never failed has lost none of them.
//!
//! A leader may lose a record if it fails before the record is committed. An occasional write with `acks=all` shows by
//! when that has happened.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use anyhow::Context;
use chaos_checker::Partition;
use harness::{batch_with, records_of, topic_name};
use kafka_protocol::messages::{
    BrokerId, FetchRequest, ProduceRequest,
    fetch_request::{FetchPartition, FetchTopic},
    produce_request::{PartitionProduceData, TopicProduceData},
};
use protocol::batch::BatchBuilder;

use crate::{cluster::Cluster, producer::Target, wire::Brokers};

/// The beginning of the name of the topic that acknowledges records from the page cache.
pub(crate) const UNSYNCED: &str = "unsynced";
const PARTITIONS: i32 = 3;
const PAUSE: Duration = Duration::from_millis(20);
/// One round of writes in this many uses `acks=all`.
const ROUNDS_PER_COMMIT: u64 = 10;

/// An acknowledged write of one record.
#[derive(Clone, Debug)]
pub(crate) struct Write {
    partition: Partition,
    offset: i64,
    /// The record's timestamp, which is unique in its partition and identifies it.
    timestamp: i64,
    leader: BrokerId,
    is_committed: bool,
    /// From the request to its response.
    time: RangeInclusive<Instant>,
}

/// Creates a topic that syncs and one that does not.
pub(crate) fn create(cluster: &Cluster) -> anyhow::Result<Vec<Target>> {
    let create = |(name, flush_messages): (&str, &str)| {
        Ok(Target {
            bootstrap: cluster.bootstrap().to_owned(),
            topic: cluster.create_topic(
                name,
                PARTITIONS,
                &[("flush.messages", flush_messages.to_owned())],
            )?,
            partitions: PARTITIONS,
        })
    };
    [("synced", "1"), (UNSYNCED, "10000")]
        .into_iter()
        .map(create)
        .collect()
}

/// Writes to every partition until stopped, and returns the acknowledged writes in order.
pub(crate) fn run(target: &Target, stop: &AtomicBool) -> anyhow::Result<Vec<Write>> {
    let mut brokers = Brokers::new(&target.bootstrap)?;
    let (mut writes, mut timestamp) = (Vec::new(), protocol::wall_ms());
    for round in (0..).take_while(|_| !stop.load(Ordering::Relaxed)) {
        let is_committed = round % ROUNDS_PER_COMMIT == 0;
        timestamp += 1;
        for (partition, leader) in brokers.leaders(&target.topic).unwrap_or_default() {
            let header = BatchBuilder {
                base_timestamp: timestamp,
                max_timestamp: timestamp,
                ..BatchBuilder::default()
            };
            let data = PartitionProduceData::default()
                .with_index(partition)
                .with_records(Some(batch_with(&header, &[b"value"])));
            let topic = TopicProduceData::default()
                .with_name(topic_name(&target.topic))
                .with_partition_data(vec![data]);
            let request = ProduceRequest::default()
                .with_acks(if is_committed { -1 } else { 1 })
                .with_timeout_ms(200)
                .with_topic_data(vec![topic]);
            let sent = Instant::now();
            let topics = brokers
                .call(leader, 9, &request)
                .map_or_default(|response| response.responses);
            let results = topics.into_iter().flat_map(|topic| topic.partition_responses);
            writes.extend(
                results
                    .filter(|result| result.error_code == 0)
                    .map(|result| Write {
                        partition,
                        offset: result.base_offset,
                        timestamp,
                        leader,
                        is_committed,
                        time: sent..=Instant::now(),
                    }),
            );
        }
        std::thread::sleep(PAUSE);
    }
    Ok(writes)
}

/// The writes that must have survived. `failures` returns the periods in which a broker failed. Writes from before
/// `durable_since` may all be lost.
fn required<'a>(
    writes: &'a [Write],
    failures: impl Fn(BrokerId) -> &'a [RangeInclusive<Instant>],
    durable_since: Option<Instant>,
) -> Vec<&'a Write> {
    let mut next_commit = BTreeMap::new();
    let is_required = |write: &&Write| {
        if write.is_committed {
            next_commit.insert(write.partition, *write.time.end());
        }
        let committed = next_commit.get(&write.partition);
        let overlaps = |failure: &RangeInclusive<Instant>| {
            failure.end() >= write.time.start()
                && committed.is_none_or(|committed| failure.start() <= committed)
        };
        Some(*write.time.start()) > durable_since
            && (write.is_committed || !failures(write.leader).iter().any(overlaps))
    };
    writes.iter().rev().filter(is_required).collect()
}

/// Reads the topic. Returns how many of `writes` must be in it, and how many of those are not.
pub(crate) fn check(
    cluster: &Cluster,
    target: &Target,
    writes: &[Write],
    last_power_failure: Option<Instant>,
) -> anyhow::Result<(usize, usize)> {
    let mut brokers = Brokers::new(&target.bootstrap)?;
    let mut found = BTreeSet::new();
    for (partition, leader) in brokers.leaders(&target.topic)? {
        let mut offset = 0;
        loop {
            let wanted = FetchPartition::default()
                .with_partition(partition)
                .with_fetch_offset(offset)
                .with_partition_max_bytes(1 << 20);
            let topic = FetchTopic::default()
                .with_topic(topic_name(&target.topic))
                .with_partitions(vec![wanted]);
            let response = brokers.call(leader, 12, &FetchRequest::default().with_topics(vec![topic]))?;
            let data = response
                .responses
                .into_iter()
                .flat_map(|topic| topic.partitions)
                .next();
            let batches = records_of(
                &data
                    .context("the fetch response is empty")?
                    .records
                    .unwrap_or_default(),
            );
            let Some((last, _)) = batches.last() else { break };
            offset = last.next_offset().get();
            found.extend(
                batches
                    .iter()
                    .map(|(header, _)| (partition, header.base_offset.get(), header.max_timestamp)),
            );
        }
    }
    let failures = |broker: BrokerId| cluster.brokers()[broker.0 as usize - 1].failures.as_slice();
    let required = required(
        writes,
        failures,
        last_power_failure.filter(|_| target.topic.starts_with(UNSYNCED)),
    );
    let is_lost = |write: &&&Write| !found.contains(&(write.partition, write.offset, write.timestamp));
    Ok((required.len(), required.iter().filter(is_lost).count()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failure_of_its_leader_before_the_commit_excuses_a_record() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let write = |seconds: u64, is_committed| Write {
            partition: 0,
            offset: seconds as i64,
            timestamp: 0,
            leader: BrokerId(1),
            is_committed,
            time: at(seconds)..=at(seconds),
        };
        let writes = [
            write(1, false),
            write(2, true),
            write(3, false),
            write(6, false),
            write(7, true),
        ];
        let failures = [at(4)..=at(5)];
        let offsets = |durable_since| -> Vec<_> {
            required(&writes, |_| &failures, durable_since)
                .iter()
                .map(|write| write.offset)
                .collect()
        };
        assert_eq!(offsets(None), [7, 6, 2, 1]);
        assert_eq!(offsets(Some(at(5))), [7, 6]);
    }
}
