//! What `ottla produce` finds out about its topic, so that no record goes to the wrong partition or expires on arrival.
//!
//! Each question is asked once, when the first record needs the answer.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use protocol::grpc::v1::{DescribeDestinationRequest, DescribeDestinationResponse, KeyHash};
use protocol::key_hash::{KeySample, SAMPLED_OFFSETS, SAMPLED_PARTITIONS};
use rdkafka::client::Client;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::{ClientContext, Message, Offset, TopicPartitionList};

use super::KafkaClientArgs;
use super::printing::{OffsetCommitPolicy, PrintingConsumerContext, RecordFormat};
use crate::admin::{describe_destination, timestamp};

/// librdkafka's default for `message.timeout.ms`.
const DEFAULT_DELIVERY_TIMEOUT: Duration = Duration::from_secs(300);
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const CHOOSE_HASH: &str =
    "choose --partitioner murmur2 like the Java client, crc32 like librdkafka, or fnv1a like Sarama";

/// A topic's partitions. It has none if it does not exist yet, or if the user may not describe it.
struct Partitions {
    count: usize,
    with_leader: BTreeSet<i32>,
}

pub(super) struct Destination<'a> {
    client: &'a KafkaClientArgs,
    topic: &'a str,
    /// What the broker has said about the topic, or the default if it did not tell.
    described: Option<DescribeDestinationResponse>,
}

impl<'a> Destination<'a> {
    pub(super) fn new(client: &'a KafkaClientArgs, topic: &'a str) -> Self {
        Self {
            client,
            topic,
            described: None,
        }
    }

    /// The hash of the topic's keys. Fails if the choice could separate a key from its earlier records.
    pub(super) fn key_hash(&mut self, producer: &Client<impl ClientContext>) -> anyhow::Result<KeyHash> {
        let (partitions, topic) = (self.partitions(producer)?, self.topic);
        if partitions.count == 1 {
            return Ok(KeyHash::Unknown);
        }
        let hash = match self.describe(true) {
            Some(described) => described.key_hash(),
            None if partitions.count == 0 => KeyHash::Unknown,
            None => {
                let sample = self.read_keys(&partitions).with_context(|| {
                    format!("cannot read topic {topic} to see how its keys are hashed; {CHOOSE_HASH}")
                })?;
                sample.hash(partitions.count)
            }
        };
        ensure!(
            hash != KeyHash::Mixed,
            "the producers of topic {topic} hash its keys in two ways, so a key's partition is unknown: {CHOOSE_HASH}"
        );
        Ok(hash)
    }

    /// Fails if the topic's retention would delete a record with this timestamp at its next check.
    pub(super) fn check_timestamp(
        &mut self,
        producer: &Client<impl ClientContext>,
        timestamp_ms: i64,
    ) -> anyhow::Result<()> {
        if self.described.is_none() {
            self.partitions(producer)?;
            self.describe(false);
        }
        let retention_ms = self.described.get_or_insert_default().retention_ms;
        let age_ms = protocol::wall_ms().saturating_sub(timestamp_ms);
        if let Some(retention_ms) = retention_ms.filter(|&retention_ms| age_ms > retention_ms) {
            bail!(
                "topic {} has retention.ms={}, so it would delete a record from {}: raise the retention, remove the \
                 \"timestamp\", or pass --allow-expired",
                self.topic,
                human_units::setting::annotated("retention.ms", &retention_ms.to_string()),
                timestamp::format(timestamp_ms)
            );
        }
        Ok(())
    }

    fn describe(&mut self, include_key_hash: bool) -> Option<DescribeDestinationResponse> {
        let request = DescribeDestinationRequest {
            topic: self.topic.to_owned(),
            include_key_hash,
        };
        let described = describe_destination(&self.client.target(), self.client.grpc_config()?, request)?;
        Some(*self.described.insert(described))
    }

    /// Waits for the cluster and for a leader as long as a record would. The request creates a missing topic, as a record would.
    fn partitions(&self, producer: &Client<impl ClientContext>) -> anyhow::Result<Partitions> {
        let config = self.client.config()?;
        let configured = config
            .get("message.timeout.ms")
            .or_else(|| config.get("delivery.timeout.ms"));
        let timeout = match configured.and_then(|text| text.parse().ok()) {
            Some(ms @ 1..) => Duration::from_millis(ms),
            _ => DEFAULT_DELIVERY_TIMEOUT,
        };
        let deadline = Instant::now() + timeout;
        loop {
            let remaining = deadline.saturating_duration_since(Instant::now());
            if let Ok(metadata) = producer.fetch_metadata(Some(self.topic), remaining) {
                let all = metadata
                    .topics()
                    .first()
                    .map_or(&[][..], |topic| topic.partitions());
                let led = all.iter().filter(|partition| partition.leader() >= 0);
                let partitions = Partitions {
                    count: all.len(),
                    with_leader: led.map(rdkafka::metadata::MetadataPartition::id).collect(),
                };
                if partitions.count <= 1 || !partitions.with_leader.is_empty() {
                    return Ok(partitions);
                }
            }
            ensure!(
                Instant::now() < deadline,
                "no leader of topic {} was found within {timeout:?}; check the cluster with `ottla doctor`",
                self.topic
            );
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Reads the latest records with the Kafka protocol, which any broker has, but which needs Read on the topic.
    fn read_keys(&self, partitions: &Partitions) -> anyhow::Result<KeySample> {
        let context = PrintingConsumerContext::new(RecordFormat::Json, OffsetCommitPolicy::None);
        // No group is joined, but librdkafka requires a group id.
        let consumer: BaseConsumer<_> = self
            .client
            .config()?
            .set("group.id", "ottla-consume")
            .set("enable.auto.commit", "false")
            .set("enable.partition.eof", "true")
            .set("auto.offset.reset", "earliest")
            .set("isolation.level", "read_uncommitted")
            .set("fetch.wait.max.ms", "10")
            .create_with_context(context)?;
        // The library asks for its first token by an event.
        drop(consumer.poll(Duration::ZERO));
        let (mut ends, mut assignment) = (TopicPartitionList::new(), TopicPartitionList::new());
        for &partition in &partitions.with_leader {
            ends.add_partition_offset(self.topic, partition, Offset::End)?;
        }
        // Empty partitions are not fetched, so a new topic needs no Read.
        let mut unread = BTreeSet::new();
        for end in consumer.offsets_for_times(ends, SAMPLE_TIMEOUT)?.elements() {
            end.error()?;
            if let Offset::Offset(offset @ 1..) = end.offset()
                && unread.len() < SAMPLED_PARTITIONS
            {
                let from = Offset::Offset((offset - SAMPLED_OFFSETS).max(0));
                assignment.add_partition_offset(self.topic, end.partition(), from)?;
                unread.insert(end.partition());
            }
        }
        consumer.assign(&assignment)?;
        let (mut sample, deadline) = (KeySample::default(), Instant::now() + SAMPLE_TIMEOUT);
        // A busy topic may never report an end.
        let mut wanted = SAMPLED_OFFSETS * SAMPLED_PARTITIONS as i64;
        while !unread.is_empty() && wanted > 0 && Instant::now() < deadline {
            match consumer.poll(POLL_INTERVAL) {
                Some(Ok(record)) => {
                    sample.add(record.partition(), record.key());
                    wanted -= 1;
                }
                Some(Err(KafkaError::PartitionEOF(partition))) => {
                    unread.remove(&partition);
                }
                Some(Err(
                    error @ KafkaError::MessageConsumption(RDKafkaErrorCode::TopicAuthorizationFailed),
                )) => {
                    return Err(error.into());
                }
                Some(Err(_)) | None => {}
            }
        }
        super::printing::close(consumer);
        ensure!(
            unread.is_empty() || wanted == 0 || !sample.is_empty(),
            "no record arrived within {SAMPLE_TIMEOUT:?}"
        );
        Ok(sample)
    }
}
