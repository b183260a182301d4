//! A client for one partition, which a script drives step by step. Its records are not in the ledger, so they may be lost.

mod delayed;
mod placement;
mod service;

use std::collections::{BTreeMap, BTreeSet};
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
use protocol::ErrorCode;
use protocol::batch::{self, BatchBuilder, BatchIterator};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;

pub(crate) use self::placement::Placement;
use super::client::{Client, Coordinator, Shared, check};
use super::records::{Batch, TRANSACTIONAL};
use super::{Topic, TopicKind, consumer::Isolation, offsets, producer, progress_timeout, transactions};
use crate::cluster::{CLIENT_PORT, Cluster};
use crate::episodes::command;
use crate::report::fail;

pub(super) const TOPIC: &str = "probe";
/// A change of a topic otherwise waits for brokers whose metadata lags.
const CHANGE_TIMEOUT_MS: i32 = 50;
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The encoded records at each offset.
pub(crate) type Records = BTreeMap<i64, Bytes>;

/// A request, and its encoded record.
type Write = (ProduceRequest, Bytes);

fn first_batch((producer_id, producer_epoch): (i64, i16), attributes: i16) -> BatchBuilder {
    BatchBuilder {
        attributes,
        producer_id,
        producer_epoch,
        base_sequence: 0,
        ..BatchBuilder::default()
    }
}

fn fetch_request(offset: i64) -> FetchRequest {
    let partition = FetchPartition::default()
        .with_fetch_offset(offset)
        .with_partition_max_bytes(i32::MAX);
    let topic = FetchTopic::default()
        .with_topic(wire(TOPIC))
        .with_partitions(vec![partition]);
    FetchRequest::default().with_topics(vec![topic])
}

fn end_request((id, epoch): (i64, i16), commit: bool) -> EndTxnRequest {
    EndTxnRequest::default()
        .with_transactional_id(wire(TOPIC))
        .with_producer_id(id.into())
        .with_producer_epoch(epoch)
        .with_committed(commit)
}

fn reassignment((topic, partition): (&str, i32), replicas: &[i32]) -> String {
    let ids: Vec<_> = replicas.iter().map(i32::to_string).collect();
    format!(
        "partitions reassign --topic {topic} --partition {partition} --to {}",
        ids.join(",")
    )
}

pub(crate) struct Probe {
    client: Client,
    id: Uuid,
    replicas: Vec<i32>,
    /// The acknowledged records that must stay. A script removes those that may be lost.
    pub(crate) expected: Records,
    /// The offsets of the records that compaction must remove.
    pub(crate) removed: Vec<i64>,
    /// The offsets of the records that were aborted.
    aborted: Vec<i64>,
    /// The offset of the last acknowledged DeleteRecords.
    trimmed_to: i64,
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
        Self::with_client(client)
    }

    fn with_client(client: Client) -> Self {
        Self {
            client,
            id: Uuid::nil(),
            replicas: Vec::new(),
            expected: Records::new(),
            removed: Vec::new(),
            aborted: Vec::new(),
            trimmed_to: 0,
        }
    }

    /// A second client for the same topic, with no expected records.
    pub(crate) fn another(&self, cluster: &Cluster, rng: &mut StdRng) -> Self {
        Self {
            id: self.id,
            replicas: self.replicas.clone(),
            ..Self::new(cluster, rng)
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
        let deadline = Instant::now() + progress_timeout();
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
        self.create_through(replicas[0], replicas, configs).await;
    }

    /// Creates the topic, and waits until `broker` knows it.
    pub(crate) async fn create_through(&mut self, broker: i32, replicas: &[i32], configs: &[(&str, &str)]) {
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
            .change(broker, 7, &request, |id| id.is_some_and(|id| id != old))
            .await
            .unwrap_or(old);
        (self.replicas, self.expected) = (replicas.to_vec(), Records::new());
    }

    /// Starts a reassignment.
    pub(crate) async fn reassign(&mut self, cluster: &Cluster, replicas: &[i32]) {
        command(cluster, &reassignment((TOPIC, 0), replicas)).await;
        self.replicas = replicas.to_vec();
    }

    /// Makes a replica the preferred leader, and tries once to elect it. That broker serves the commands.
    pub(crate) async fn try_elect(&mut self, cluster: &Cluster, leader: i32) -> bool {
        self.replicas.sort_by_key(|&id| id != leader);
        let node = cluster.broker(leader);
        cluster
            .command_at(node, &reassignment((TOPIC, 0), &self.replicas))
            .await
            .is_ok()
            && cluster
                .command_at(node, &format!("leaders elect --topic {TOPIC}"))
                .await
                .is_ok()
    }

    pub(crate) async fn elect(&mut self, cluster: &Cluster, leader: i32) {
        let deadline = Instant::now() + progress_timeout();
        while !self.try_elect(cluster, leader).await {
            if Instant::now() > deadline {
                fail(
                    "no-progress",
                    format_args!("broker {leader} cannot be elected for {TOPIC}"),
                );
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Tries to create the topic, and then to delete it.
    pub(crate) async fn create_and_delete(&mut self, broker: i32) {
        let topic = CreatableTopic::default()
            .with_name(wire(TOPIC))
            .with_num_partitions(1)
            .with_replication_factor(1);
        let create = CreateTopicsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(CHANGE_TIMEOUT_MS);
        let delete = DeleteTopicsRequest::default()
            .with_topic_names(vec![wire(TOPIC)])
            .with_timeout_ms(CHANGE_TIMEOUT_MS);
        let _ = self.client.call(broker, 7, &create).await;
        let _ = self.client.call(broker, 5, &delete).await;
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
        let deadline = Instant::now() + progress_timeout();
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
            self.write_one(leader, acks, size).await;
        }
    }

    pub(crate) async fn write_one(&mut self, leader: i32, acks: i16, size: usize) {
        let write = self.produce_request(acks, size, BatchBuilder::default());
        self.produce(leader, 11, &write).await;
    }

    /// Prepares the first batch of an idempotent producer.
    pub(crate) fn first_batch_of(&mut self, producer: (i64, i16)) -> Write {
        self.produce_request(-1, 100, first_batch(producer, 0))
    }

    /// The ISR in a broker's metadata.
    pub(crate) async fn isr(&mut self, broker: i32) -> Vec<i32> {
        let metadata = self
            .insist(broker, 12, &MetadataRequest::default().with_topics(None), |_| 0)
            .await;
        let topics = metadata.topics.iter().filter(|topic| topic.topic_id == self.id);
        topics
            .flat_map(|topic| &topic.partitions)
            .flat_map(|it| &it.isr_nodes)
            .map(|id| id.0)
            .collect()
    }

    /// Sends one record once, and returns whether it was acknowledged.
    pub(crate) async fn try_write(&mut self, leader: i32, acks: i16) -> bool {
        self.write_once(leader, acks).await.is_ok()
    }

    /// Sends one record once, and returns its offset.
    async fn write_once(&mut self, leader: i32, acks: i16) -> Result<i64, ErrorCode> {
        let (request, record) = self.produce_request(acks, 100, BatchBuilder::default());
        let response = self.client.call(leader, 11, &request).await?;
        let result = &response.responses[0].partition_responses[0];
        check(result.error_code)?;
        // A record that was acknowledged at this offset before must still be there.
        self.expected.entry(result.base_offset).or_insert(record);
        Ok(result.base_offset)
    }

    /// Writes a record or a tombstone, and returns its offset. It is not expected to stay.
    pub(crate) async fn write_keyed(&mut self, leader: i32, key: &str, value: Option<&str>) -> i64 {
        let contents = (Some(key.as_bytes()), value.map(str::as_bytes));
        let write = self.request_with(-1, contents, BatchBuilder::default());
        self.produce(leader, 11, &write).await;
        self.expected.pop_last().expect("it was acknowledged").0
    }

    fn produce_request(&mut self, acks: i16, size: usize, builder: BatchBuilder) -> Write {
        // A sector of zeroes would look like a write that a power loss has interrupted.
        let mut value = vec![1; size];
        self.client.rng.fill(&mut value[..16]);
        self.request_with(acks, (None, Some(&value)), builder)
    }

    fn request_with(
        &self,
        acks: i16,
        contents: (Option<&[u8]>, Option<&[u8]>),
        mut builder: BatchBuilder,
    ) -> Write {
        let mut record = Vec::new();
        batch::put_record(&mut record, 0, 0, contents, []);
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

    /// Repeats a write until it is acknowledged.
    pub(crate) async fn produce(&mut self, leader: i32, version: i16, (request, record): &Write) {
        let response = self
            .insist(leader, version, request, |r| {
                r.responses[0].partition_responses[0].error_code
            })
            .await;
        self.expected.insert(
            response.responses[0].partition_responses[0].base_offset,
            record.clone(),
        );
    }

    /// The broker that coordinates the transactions. The balancer or a preferred election may replace it at any time.
    pub(crate) async fn coordinator(&mut self) -> i32 {
        self.client
            .coordinator(&Coordinator::Transaction(TOPIC.to_owned()))
            .await
    }

    async fn call_coordinator<R: Request<Response: Send> + Sync>(
        &mut self,
        kind: fn(String) -> Coordinator,
        version: i16,
        request: &R,
        code: fn(&R::Response) -> i16,
    ) -> R::Response {
        let coordinator = kind(TOPIC.to_owned());
        match timeout(
            progress_timeout(),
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
        self.start_producer_with_timeout(60_000).await
    }

    pub(crate) async fn start_producer_with_timeout(&mut self, timeout_ms: i32) -> (i64, i16) {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(wire(TOPIC)))
            .with_transaction_timeout_ms(timeout_ms);
        let response = self
            .call_coordinator(Coordinator::Transaction, 4, &request, |r| r.error_code)
            .await;
        (response.producer_id.0, response.producer_epoch)
    }

    /// Begins a transaction of protocol V2 with one record.
    pub(crate) async fn write_in_transaction(&mut self, leader: i32, producer: (i64, i16)) {
        let (request, record) = self.produce_request(-1, 100, first_batch(producer, TRANSACTIONAL));
        let request = request.with_transactional_id(Some(wire(TOPIC)));
        self.produce(leader, 12, &(request, record)).await;
    }

    /// Adds a group's offset to the transaction, which then has a second partition.
    pub(crate) async fn commit_offset_in_transaction(&mut self, producer: (i64, i16)) {
        let request = transactions::offset_request(TOPIC, TOPIC, producer, 0, "");
        self.call_coordinator(Coordinator::Group, 5, &request, |r| {
            r.topics[0].partitions[0].error_code
        })
        .await;
    }

    /// Ends the transaction, which gives the producer a new epoch.
    pub(crate) async fn end_transaction(&mut self, producer: &mut (i64, i16), commit: bool) {
        let request = end_request(*producer, commit);
        let response = self
            .call_coordinator(Coordinator::Transaction, 5, &request, |r| r.error_code)
            .await;
        *producer = (response.producer_id.0, response.producer_epoch);
    }

    /// Aborts a transaction whose commit got no response. Returns false if the coordinator rejects that.
    pub(crate) async fn try_abort(&mut self, producer: (i64, i16)) -> bool {
        let request = end_request(producer, false);
        let response = self
            .call_coordinator(Coordinator::Transaction, 5, &request, |r| {
                match check(r.error_code) {
                    Err(ErrorCode::InvalidTxnState) => 0,
                    _ => r.error_code,
                }
            })
            .await;
        response.error_code == 0
    }

    /// Notes that the records which were acknowledged after `committed` belong to aborted transactions.
    pub(crate) fn expect_aborted_except(&mut self, committed: Records) {
        let later = self
            .expected
            .keys()
            .filter(|offset| !committed.contains_key(offset));
        self.aborted = later.copied().collect();
        self.expected = committed;
    }

    /// Calls DeleteRecords for the records below `lowest`, and for some or all of the other expected ones.
    pub(crate) async fn trim(&mut self, leader: i32, lowest: i64) {
        let last = self.expected.last_key_value().map_or(0, |(&offset, _)| offset);
        let offset = self.client.rng.random_range(lowest..=last + 1);
        let request = offsets::delete_request(TOPIC, 0, offset);
        self.insist(leader, 2, &request, |r| r.topics[0].partitions[0].error_code)
            .await;
        self.expected.retain(|&other, _| other >= offset);
        self.trimmed_to = offset;
    }

    /// Waits until the broker leads, and checks that it has applied the last DeleteRecords.
    pub(crate) async fn expect_trimmed(&mut self, leader: i32) {
        let request = offsets::list_request(TOPIC, 0, -1, offsets::EARLIEST, Isolation::Uncommitted);
        let response = self
            .insist(leader, 7, &request, |r| r.topics[0].partitions[0].error_code)
            .await;
        let (start, deleted) = (response.topics[0].partitions[0].offset, self.trimmed_to);
        if start < deleted {
            let detail =
                format_args!("{TOPIC} starts at offset {start}, after DeleteRecords up to {deleted}");
            fail("deletion-undone", detail);
        }
    }

    /// Waits until all replicas have the same log start offset and committed records, which include the expected ones.
    pub(crate) async fn expect_records(&mut self, check: &str) {
        let deadline = Instant::now() + progress_timeout();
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
            let mut request = fetch_request(start).with_isolation_level(Isolation::Committed as i8);
            let (mut records, mut aborted) = (Records::new(), BTreeSet::new());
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
                aborted.extend(
                    data.aborted_transactions
                        .iter()
                        .flatten()
                        .map(|it| it.first_offset),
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
            // Each replica's compaction leaves its own empty batches.
            records.retain(|_, record| !record.is_empty());
            for offset in &self.removed {
                ensure!(
                    !records.contains_key(offset),
                    "broker {broker} still has the record at offset {offset}"
                );
            }
            ensure!(
                aborted.iter().eq(&self.aborted),
                "broker {broker} has aborted transactions at the offsets {aborted:?}, and not at {:?}",
                self.aborted
            );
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
