//! Kafka requests that find their broker and retry while leaders change.

use std::io::Write;
use std::net::{SocketAddr, TcpStream};

use crate::{Client, Cluster, batch_with, records_of, text, topic_name, wait_until};
use bytes::Bytes;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, ConsumerGroupHeartbeatRequest, DeleteRecordsRequest, EndTxnRequest,
    FetchRequest, FetchResponse, FindCoordinatorRequest, InitProducerIdRequest, ListOffsetsRequest,
    MetadataRequest, OffsetCommitRequest, OffsetFetchRequest, ProduceRequest,
};
use kafka_protocol::protocol::Request;
use protocol::ErrorCode;
use protocol::batch::BatchBuilder;

/// The topic of all requests.
pub const TOPIC: &str = "orders";
const TRANSACTIONAL_ID: &str = "payments";
const TRANSACTIONAL: i16 = 0x10;

/// The broker that a request goes to.
#[derive(Clone, Copy, Debug)]
pub enum Target<'a> {
    /// The leader of this partition.
    Leader(i32),
    /// The coordinator of this group.
    Group(&'a str),
    /// The coordinator of the transactional [`Producer`].
    Transaction,
}

fn connect(address: SocketAddr) -> Option<Client> {
    TcpStream::connect(address).ok()?.flush().ok()?;
    Some(Client::connect(address))
}

fn locate(cluster: &Cluster, target: Target<'_>) -> Option<i32> {
    let servers = cluster.bootstrap_servers();
    let mut client = servers
        .split(',')
        .find_map(|address| connect(address.parse().unwrap()))?;
    let mut coordinator = |key, key_type| {
        let request = FindCoordinatorRequest::default()
            .with_key(text(key))
            .with_key_type(key_type);
        client.call(3, &request).node_id.0
    };
    let id = match target {
        Target::Group(group) => coordinator(group, 0),
        Target::Transaction => coordinator(TRANSACTIONAL_ID, 1),
        Target::Leader(partition) => {
            let topic = MetadataRequestTopic::default().with_name(Some(topic_name(TOPIC)));
            let request = MetadataRequest::default()
                .with_topics(Some(vec![topic]))
                .with_allow_auto_topic_creation(false);
            let response = client.call(12, &request);
            response.topics[0]
                .partitions
                .iter()
                .find(|known| known.partition_index == partition)?
                .leader_id
                .0
        }
    };
    (id >= 0).then_some(id)
}

/// Sends a request until its response has no retriable error.
pub fn call<R: Request>(
    cluster: &Cluster,
    target: Target<'_>,
    version: i16,
    request: &R,
    error: fn(&R::Response) -> i16,
) -> R::Response {
    let mut last = None;
    wait_until("a response has no retriable error", || {
        let client = locate(cluster, target).and_then(|id| connect(cluster.address(id)));
        last = client.map(|mut client| client.call(version, request));
        let code = last
            .as_ref()
            .map(|response| ErrorCode::from_code(error(response)).unwrap());
        code.is_some_and(|code| !code.is_retriable() && code != ErrorCode::ConcurrentTransactions)
    });
    last.unwrap()
}

fn result(code: i16) -> Result<(), ErrorCode> {
    Some(code)
        .filter(|&code| code != 0)
        .map_or(Ok(()), |code| Err(ErrorCode::from_code(code).unwrap()))
}

/// Waits until the partition has a leader, and returns its id.
pub fn leader(cluster: &Cluster, partition: i32) -> i32 {
    locate(cluster, Target::Leader(partition)).unwrap()
}

/// Appends one batch with `acks=all`, and returns its offset.
pub fn produce(cluster: &Cluster, partition: i32, batch: &Bytes) -> Result<i64, ErrorCode> {
    let is_transactional = records_of(batch)[0].0.is_transactional();
    let data = PartitionProduceData::default()
        .with_index(partition)
        .with_records(Some(batch.clone()));
    let topic = TopicProduceData::default()
        .with_name(topic_name(TOPIC))
        .with_partition_data(vec![data]);
    let request = ProduceRequest::default()
        .with_transactional_id(is_transactional.then(|| text(TRANSACTIONAL_ID).into()))
        .with_acks(-1)
        .with_timeout_ms(10_000)
        .with_topic_data(vec![topic]);
    let response = call(cluster, Target::Leader(partition), 9, &request, |response| {
        response.responses[0].partition_responses[0].error_code
    });
    let response = &response.responses[0].partition_responses[0];
    result(response.error_code).map(|()| response.base_offset)
}

/// Fetches with `read_committed`.
pub fn fetch(cluster: &Cluster, partition: i32, offset: i64) -> PartitionData {
    fetch_with(cluster, partition, offset, |response| {
        response.responses[0].partitions[0].error_code
    })
}

/// Like [`fetch`], but also returns a retriable error.
pub fn fetch_once(cluster: &Cluster, partition: i32, offset: i64) -> PartitionData {
    fetch_with(cluster, partition, offset, |_| 0)
}

fn fetch_with(
    cluster: &Cluster,
    partition: i32,
    offset: i64,
    error: fn(&FetchResponse) -> i16,
) -> PartitionData {
    let wanted = FetchPartition::default()
        .with_partition(partition)
        .with_fetch_offset(offset)
        .with_partition_max_bytes(8 << 20);
    let topic = FetchTopic::default()
        .with_topic(topic_name(TOPIC))
        .with_partitions(vec![wanted]);
    let request = FetchRequest::default()
        .with_isolation_level(1)
        .with_max_bytes(8 << 20)
        .with_topics(vec![topic]);
    let mut response = call(cluster, Target::Leader(partition), 12, &request, error);
    response.responses.remove(0).partitions.remove(0)
}

/// The offset of partition 0 for a timestamp, or for one of the negative values with a special meaning.
pub fn list_offset(cluster: &Cluster, timestamp: i64) -> i64 {
    let request = ListOffsetsRequest::default()
        .with_replica_id((-1).into())
        .with_topics(vec![
            ListOffsetsTopic::default()
                .with_name(text(TOPIC).into())
                .with_partitions(vec![ListOffsetsPartition::default().with_timestamp(timestamp)]),
        ]);
    let response = call(cluster, Target::Leader(0), 11, &request, |response| {
        response.topics[0].partitions[0].error_code
    });
    result(response.topics[0].partitions[0].error_code).unwrap();
    response.topics[0].partitions[0].offset
}

/// Raises the log start offset.
pub fn delete_records(cluster: &Cluster, partition: i32, offset: i64) -> Result<(), ErrorCode> {
    let deleted = DeleteRecordsPartition::default()
        .with_partition_index(partition)
        .with_offset(offset);
    let topic = DeleteRecordsTopic::default()
        .with_name(topic_name(TOPIC))
        .with_partitions(vec![deleted]);
    let request = DeleteRecordsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(10_000);
    let response = call(cluster, Target::Leader(partition), 2, &request, |response| {
        response.topics[0].partitions[0].error_code
    });
    result(response.topics[0].partitions[0].error_code)
}

/// Commits an offset of partition 0 from outside the group.
pub fn commit(cluster: &Cluster, group: &str, offset: i64) {
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name(TOPIC))
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(text(group).into())
        .with_topics(vec![topic]);
    let response = call(cluster, Target::Group(group), 8, &request, |response| {
        response.topics[0].partitions[0].error_code
    });
    result(response.topics[0].partitions[0].error_code).unwrap();
}

/// The group's first committed offset.
pub fn committed(cluster: &Cluster, group: &str) -> Option<i64> {
    let request = OffsetFetchRequest::default()
        .with_group_id(text(group).into())
        .with_topics(None);
    let response = call(cluster, Target::Group(group), 7, &request, |response| {
        response.error_code
    });
    Some(response.topics.first()?.partitions[0].committed_offset)
}

/// Sends a KIP-848 heartbeat in `epoch`, and returns the member's epoch.
pub fn heartbeat(cluster: &Cluster, group: &str, epoch: i32) -> Result<i32, ErrorCode> {
    let request = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(text(group).into())
        .with_member_id(text("member"))
        .with_member_epoch(epoch)
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![topic_name(TOPIC)]))
        .with_topic_partitions(Some(Vec::new()));
    let response = call(cluster, Target::Group(group), 1, &request, |response| {
        response.error_code
    });
    result(response.error_code).map(|()| response.member_epoch)
}

/// An idempotent or transactional producer that writes to partition 0.
#[derive(Debug)]
pub struct Producer(pub BatchBuilder);

impl Producer {
    /// Gets a producer id from the cluster.
    pub fn new(cluster: &Cluster, is_transactional: bool) -> Self {
        let id = is_transactional.then(|| text(TRANSACTIONAL_ID).into());
        let request = InitProducerIdRequest::default()
            .with_transactional_id(id)
            .with_transaction_timeout_ms(600_000);
        let target = if is_transactional {
            Target::Transaction
        } else {
            Target::Leader(0)
        };
        let response = call(cluster, target, 4, &request, |response| response.error_code);
        result(response.error_code).unwrap();
        Self(BatchBuilder {
            attributes: if is_transactional { TRANSACTIONAL } else { 0 },
            producer_id: response.producer_id.0,
            producer_epoch: response.producer_epoch,
            base_sequence: 0,
            ..BatchBuilder::default()
        })
    }

    /// The producer's next batch, of one record.
    pub fn next_batch(&mut self, value: &[u8]) -> Bytes {
        let batch = batch_with(&self.0, &[value]);
        self.0.base_sequence += 1;
        batch
    }

    /// Adds the partition to the transaction, and appends a record.
    pub fn send_in_transaction(&mut self, cluster: &Cluster, value: &[u8]) -> Result<i64, ErrorCode> {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(topic_name(TOPIC))
            .with_partitions(vec![0]);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(text(TRANSACTIONAL_ID).into())
            .with_v3_and_below_producer_id(self.0.producer_id.into())
            .with_v3_and_below_producer_epoch(self.0.producer_epoch)
            .with_v3_and_below_topics(vec![topic]);
        let response = call(cluster, Target::Transaction, 3, &request, |response| {
            response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        });
        result(response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code)?;
        produce(cluster, 0, &self.next_batch(value))
    }

    /// Ends the transaction, and waits until the partition has its marker.
    pub fn end_transaction(&self, cluster: &Cluster, commits: bool) {
        let request = EndTxnRequest::default()
            .with_transactional_id(text(TRANSACTIONAL_ID).into())
            .with_producer_id(self.0.producer_id.into())
            .with_producer_epoch(self.0.producer_epoch)
            .with_committed(commits);
        result(
            call(cluster, Target::Transaction, 3, &request, |response| {
                response.error_code
            })
            .error_code,
        )
        .unwrap();
        wait_until("the marker is written", || {
            let fetched = fetch(cluster, 0, 0);
            fetched.last_stable_offset == fetched.high_watermark
        });
    }
}
