//! A client for one partition, which a script drives step by step. Its records are not in the ledger, so they may be lost.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use bytes::Bytes;
use kafka_client::wire;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{
    CreateTopicsRequest, DeleteTopicsRequest, EndTxnRequest, FetchRequest, InitProducerIdRequest,
    MetadataRequest, ProduceRequest,
};
use kafka_protocol::protocol::Request;
use protocol::batch::{self, BatchBuilder, BatchIterator};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;

use super::client::{Client, Coordinator, Shared, check};
use super::records::{Batch, TRANSACTIONAL};
use super::{PROGRESS_TIMEOUT, Topic, TopicKind, consumer::Isolation, offsets, producer};
use crate::cluster::{CLIENT_PORT, Cluster};
use crate::report::fail;

pub(super) const TOPIC: &str = "probe";
/// A change of a topic otherwise waits for brokers whose metadata lags.
const CHANGE_TIMEOUT_MS: i32 = 50;
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The encoded records at each offset.
pub(crate) type Records = BTreeMap<i64, Bytes>;

pub(crate) struct Probe {
    client: Client,
    id: Uuid,
    replicas: Vec<i32>,
    /// The acknowledged records that must stay. A script removes those that may be lost.
    pub(crate) expected: Records,
}

impl Probe {
    pub(crate) fn new(cluster: &Cluster, rng: &mut StdRng) -> Self {
        let topic = Topic {
            name: TOPIC.to_owned(),
            partitions: 1,
            configs: Vec::new(),
            kind: TopicKind::Plain,
        };
        let shared = Arc::new(Shared::new(&cluster.bootstrap_servers(), &[topic]));
        let mut client = Client::new(TOPIC, &shared, StdRng::seed_from_u64(rng.random()));
        for node in cluster.brokers() {
            client
                .addresses
                .insert(node.id, format!("{}:{CLIENT_PORT}", node.address));
        }
        Self {
            client,
            id: Uuid::nil(),
            replicas: Vec::new(),
            expected: Records::new(),
        }
    }

    /// Repeats a request until `code` finds no error in the response.
    async fn insist<R: Request<Response: Send> + Sync>(
        &mut self,
        broker: i32,
        version: i16,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> R::Response {
        let deadline = Instant::now() + PROGRESS_TIMEOUT;
        loop {
            let response = self.client.call(broker, version, request).await;
            match response.and_then(|response| check(code(&response)).map(|()| response)) {
                Ok(response) => return response,
                Err(error) if Instant::now() > deadline => fail(
                    "no-progress",
                    format_args!("API {} for {TOPIC} at broker {broker}: {error}", R::KEY),
                ),
                Err(error) => self
                    .client
                    .failed(format!("API {} at broker {broker}: {error}", R::KEY)),
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Creates the topic, and waits until its leader, the first replica, knows it.
    pub(crate) async fn create(&mut self, replicas: &[i32], configs: &[(&str, &str)]) {
        let assignment = CreatableReplicaAssignment::default()
            .with_broker_ids(replicas.iter().map(|&id| id.into()).collect());
        let configs = configs.iter().map(|(key, value)| {
            CreatableTopicConfig::default()
                .with_name(wire(key))
                .with_value(Some(wire(value)))
        });
        let topic = CreatableTopic::default()
            .with_name(wire(TOPIC))
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_assignments(vec![assignment])
            .with_configs(configs.collect());
        let request = CreateTopicsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(CHANGE_TIMEOUT_MS);
        let old = self.id;
        self.id = self
            .change(replicas[0], 7, &request, |id| id.is_some_and(|id| id != old))
            .await
            .unwrap_or(old);
        (self.replicas, self.expected) = (replicas.to_vec(), Records::new());
    }

    /// Deletes the topic, and waits until `broker` knows that.
    pub(crate) async fn delete(&mut self, broker: i32) {
        let topic = DeleteTopicState::default().with_name(None).with_topic_id(self.id);
        let request = DeleteTopicsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(CHANGE_TIMEOUT_MS);
        self.change(broker, 6, &request, |id| id.is_none()).await;
    }

    /// Repeats a request until `is_done` accepts the topic's id in the broker's metadata, and returns that id.
    async fn change<R: Request<Response: Send> + Sync>(
        &mut self,
        broker: i32,
        version: i16,
        request: &R,
        is_done: impl Fn(Option<Uuid>) -> bool,
    ) -> Option<Uuid> {
        let deadline = Instant::now() + PROGRESS_TIMEOUT;
        while Instant::now() < deadline {
            let _ = self.client.call(broker, version, request).await;
            let metadata = self
                .insist(broker, 12, &MetadataRequest::default().with_topics(None), |_| 0)
                .await;
            let id = metadata
                .topics
                .iter()
                .find(|topic| topic.name == Some(wire(TOPIC)))
                .map(|topic| topic.topic_id);
            if is_done(id) {
                return id;
            }
            sleep(RETRY_INTERVAL).await;
        }
        fail(
            "no-progress",
            format_args!("API {} for {TOPIC} has no effect at broker {broker}", R::KEY),
        )
    }

    /// Writes some batches with one record of `size` bytes each.
    pub(crate) async fn write(&mut self, leader: i32, acks: i16, size: usize) {
        for _ in 0..self.client.rng.random_range(3..8) {
            let (request, record) = self.produce_request(acks, size, BatchBuilder::default());
            self.produce(leader, 11, &request, record).await;
        }
    }

    fn produce_request(
        &mut self,
        acks: i16,
        size: usize,
        mut builder: BatchBuilder,
    ) -> (ProduceRequest, Bytes) {
        let (mut contents, mut record) = (vec![0; size], Vec::new());
        self.client.rng.fill(&mut contents[..16]);
        batch::put_record(&mut record, 0, 0, (None, Some(&contents)), []);
        builder.base_timestamp = protocol::wall_ms();
        builder.max_timestamp = builder.base_timestamp;
        let batch = Batch {
            values: Vec::new(),
            bytes: builder.build(&record, 1).into(),
        };
        (
            producer::request(&self.client, acks, &[(0, &batch)]),
            record.into(),
        )
    }

    async fn produce(&mut self, leader: i32, version: i16, request: &ProduceRequest, record: Bytes) {
        let response = self
            .insist(leader, version, request, |r| {
                r.responses[0].partition_responses[0].error_code
            })
            .await;
        self.expected
            .insert(response.responses[0].partition_responses[0].base_offset, record);
    }

    /// The broker that coordinates the transactions.
    pub(crate) async fn coordinator(&mut self) -> i32 {
        self.client
            .coordinator(&Coordinator::Transaction(TOPIC.to_owned()))
            .await
    }

    async fn call_coordinator<R: Request<Response: Send> + Sync>(
        &mut self,
        version: i16,
        request: &R,
        code: fn(&R::Response) -> i16,
    ) -> R::Response {
        let coordinator = Coordinator::Transaction(TOPIC.to_owned());
        match timeout(
            PROGRESS_TIMEOUT,
            self.client.call_coordinator(&coordinator, version, request, code),
        )
        .await
        {
            Ok(Ok(response)) => response,
            _ => super::fail_without_progress(TOPIC, &self.client.ledger()),
        }
    }

    /// Starts a transactional producer, and returns its id and epoch.
    pub(crate) async fn start_producer(&mut self) -> (i64, i16) {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(wire(TOPIC)))
            .with_transaction_timeout_ms(60_000);
        let response = self.call_coordinator(4, &request, |r| r.error_code).await;
        (response.producer_id.0, response.producer_epoch)
    }

    /// Commits one record with the transaction protocol V2, which gives the producer a new epoch.
    pub(crate) async fn commit(&mut self, producer: &mut (i64, i16)) {
        let builder = BatchBuilder {
            attributes: TRANSACTIONAL,
            producer_id: producer.0,
            producer_epoch: producer.1,
            base_sequence: 0,
            ..BatchBuilder::default()
        };
        let (request, record) = self.produce_request(-1, 100, builder);
        self.produce(
            self.replicas[0],
            12,
            &request.with_transactional_id(Some(wire(TOPIC))),
            record,
        )
        .await;
        let request = EndTxnRequest::default()
            .with_transactional_id(wire(TOPIC))
            .with_producer_id(producer.0.into())
            .with_producer_epoch(producer.1)
            .with_committed(true);
        let response = self.call_coordinator(5, &request, |r| r.error_code).await;
        *producer = (response.producer_id.0, response.producer_epoch);
    }

    /// Calls DeleteRecords for some or all of the expected records.
    pub(crate) async fn trim(&mut self, leader: i32) {
        let last = self.expected.last_key_value().map_or(0, |(&offset, _)| offset);
        let offset = self.client.rng.random_range(1..=last + 1);
        let request = offsets::delete_request(TOPIC, 0, offset);
        self.insist(leader, 2, &request, |r| r.topics[0].partitions[0].error_code)
            .await;
        self.expected.retain(|&other, _| other >= offset);
    }

    /// Waits until all replicas have the same log start offset and committed records, which include the expected ones.
    pub(crate) async fn expect_records(&mut self, check: &str) {
        let deadline = Instant::now() + PROGRESS_TIMEOUT;
        while let Err(error) = self.compare_replicas().await {
            if Instant::now() > deadline {
                fail(check, format_args!("{TOPIC}: {error}"));
            }
            tracing::info!("{TOPIC}: {error}");
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn compare_replicas(&mut self) -> anyhow::Result<()> {
        let mut start = None;
        for &leader in &self.replicas {
            self.client.routes[0].leader = leader;
            start = start.or(
                offsets::list(&mut self.client, 0, offsets::EARLIEST, Isolation::Uncommitted)
                    .await
                    .ok(),
            );
        }
        let (start, mut first) = (start.context("no replica leads")?, None);
        for &broker in &self.replicas {
            let partition = FetchPartition::default()
                .with_fetch_offset(start)
                .with_partition_max_bytes(i32::MAX);
            let topic = FetchTopic::default()
                .with_topic(wire(TOPIC))
                .with_partitions(vec![partition]);
            let mut request = FetchRequest::default()
                .with_isolation_level(Isolation::Committed as i8)
                .with_topics(vec![topic]);
            let mut records = Records::new();
            loop {
                let response = self.client.call(broker, 12, &request).await;
                let data = &response
                    .map_err(|error| anyhow!("broker {broker}: {error}"))?
                    .responses[0]
                    .partitions[0];
                check(data.error_code)
                    .map_err(|error| anyhow!("broker {broker} at offset {start}: {error}"))?;
                let (own_start, stable, end) = (
                    data.log_start_offset,
                    data.last_stable_offset,
                    data.high_watermark,
                );
                ensure!(
                    own_start == start,
                    "broker {broker} starts at offset {own_start}, and the leader at {start}"
                );
                ensure!(
                    stable == end,
                    "broker {broker} has an open transaction at offset {stable}"
                );
                ensure!(
                    data.aborted_transactions.iter().flatten().count() == 0,
                    "broker {broker} has an aborted transaction"
                );
                let Some(bytes) = data.records.clone().filter(|bytes| !bytes.is_empty()) else {
                    break;
                };
                for batch in BatchIterator::new(bytes) {
                    let (header, bytes) = batch?;
                    records.insert(header.base_offset.0, bytes.slice(batch::HEADER_LEN..));
                    request.topics[0].partitions[0].fetch_offset = header.next_offset().0;
                }
            }
            for (offset, record) in &self.expected {
                ensure!(
                    records.get(offset) == Some(record),
                    "broker {broker} lacks the record that was acknowledged at offset {offset}"
                );
            }
            ensure!(
                *first.get_or_insert_with(|| records.clone()) == records,
                "broker {broker} differs from the first replica"
            );
        }
        tracing::info!(
            start,
            expected = self.expected.len(),
            "the replicas of {TOPIC} are equal"
        );
        Ok(())
    }
}
