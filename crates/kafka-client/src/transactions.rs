//! Reads transactional ids from their coordinators, and producer state from partition leaders.

use std::collections::BTreeMap;

use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::{
    ApiKey, DescribeProducersRequest, DescribeProducersResponse, DescribeTransactionsRequest,
    DescribeTransactionsResponse, ListTransactionsRequest,
};
use protocol::{CoordinatorEpoch, Offset, ProducerEpoch, ProducerId};

use super::cluster::{by_topic, topic_name};
use super::routing::CoordinatorType;
use super::{BrokerError, ClientError, KafkaClient, MalformedResponse, NamedPartition, ResultsByKey, wire};

/// The most transactional ids or partitions in one request. Each can have thousands of partitions or producers.
const KEYS_PER_REQUEST: usize = 200;

/// A transactional id in a cluster's list of transactional ids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionListing {
    /// The transactional id.
    pub transactional_id: String,
    /// Its current producer id.
    pub producer_id: ProducerId,
    /// Kafka's name of the state, such as `Ongoing` or `CompleteCommit`.
    pub state: String,
}

/// The coordinator's state for a transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionDescription {
    /// Kafka's name of the state.
    pub state: String,
    /// The current producer id.
    pub producer_id: ProducerId,
    /// The current producer epoch.
    pub producer_epoch: ProducerEpoch,
    /// The producer's `transaction.timeout.ms`.
    pub timeout_ms: i32,
    /// When the current transaction began, in milliseconds since 1970.
    pub start_time_ms: Option<i64>,
    /// The partitions of the current transaction that the principal may describe.
    pub partitions: Vec<NamedPartition>,
}

/// A partition leader's state for one producer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActiveProducer {
    /// The producer id.
    pub producer_id: ProducerId,
    /// The producer epoch.
    pub producer_epoch: ProducerEpoch,
    /// The timestamp of the producer's last batch, in milliseconds since 1970.
    pub last_timestamp_ms: i64,
    /// The coordinator epoch of the producer's last marker.
    pub coordinator_epoch: Option<CoordinatorEpoch>,
    /// The first offset of the producer's open transaction, if it has one.
    pub transaction_start: Option<Offset>,
}

fn is_open(state: &str) -> bool {
    state == "Ongoing" || state.starts_with("Prepare")
}

impl TransactionListing {
    /// Whether a transaction has begun and not all of its markers are written.
    pub fn is_open(&self) -> bool {
        is_open(&self.state)
    }
}

impl TransactionDescription {
    /// Whether a transaction has begun and not all of its markers are written.
    pub fn is_open(&self) -> bool {
        is_open(&self.state)
    }
}

impl KafkaClient {
    /// Lists the transactional ids of all live brokers, sorted, and fails if any broker fails. Kafka silently omits ids
    /// that the principal may not describe, and those whose coordinator partition is offline.
    pub async fn list_transactions(&self) -> Result<Vec<TransactionListing>, ClientError> {
        self.retrying(|| self.list_transactions_once()).await
    }

    async fn list_transactions_once(&self) -> Result<Vec<TransactionListing>, ClientError> {
        let mut transactions = BTreeMap::new();
        for response in self.call_all(&ListTransactionsRequest::default()).await? {
            ClientError::check(ApiKey::ListTransactions, response.body.error_code, None)?;
            for transaction in response.body.transaction_states {
                let listing = TransactionListing {
                    transactional_id: transaction.transactional_id.to_string(),
                    producer_id: ProducerId(transaction.producer_id.0),
                    state: transaction.transaction_state.to_string(),
                };
                transactions.insert(listing.transactional_id.clone(), listing);
            }
        }
        Ok(transactions.into_values().collect())
    }

    /// Reads the state of each transactional id from its coordinator.
    pub async fn describe_transactions(
        &self,
        ids: &[String],
    ) -> Result<ResultsByKey<String, TransactionDescription>, ClientError> {
        let locate = |ids| self.coordinators(CoordinatorType::Transaction, ids);
        let request = |chunk: &[String]| {
            DescribeTransactionsRequest::default()
                .with_transactional_ids(chunk.iter().map(|id| wire(id)).collect())
        };
        self.read_routed(ids, KEYS_PER_REQUEST, locate, request, transactions)
            .await
    }

    /// Reads the producer state of each partition from its leader, which shows the open transactions.
    pub async fn producers(
        &self,
        partitions: &[NamedPartition],
    ) -> Result<ResultsByKey<NamedPartition, Vec<ActiveProducer>>, ClientError> {
        let locate = |partitions| self.leaders(partitions);
        self.read_routed(partitions, KEYS_PER_REQUEST, locate, producers_request, producers)
            .await
    }
}

fn transactions(
    response: DescribeTransactionsResponse,
) -> Result<ResultsByKey<String, TransactionDescription>, MalformedResponse> {
    let mut results = ResultsByKey::new();
    // These arrays of integers are not counted by the guard, but each element grows sixfold here.
    let mut budget = super::MAX_RESPONSE_ELEMENTS;
    for transaction in response.transaction_states {
        let mut partitions = Vec::new();
        for topic in &transaction.topics {
            budget = budget
                .checked_sub(topic.partitions.len())
                .ok_or(MalformedResponse::TooManyElements)?;
            let name = topic_name(&topic.topic)?;
            partitions.extend(
                topic
                    .partitions
                    .iter()
                    .map(|&index| NamedPartition::new(&name, index)),
            );
        }
        let description = BrokerError::check(transaction.error_code, None).map(|()| TransactionDescription {
            state: transaction.transaction_state.to_string(),
            producer_id: ProducerId(transaction.producer_id.0),
            producer_epoch: ProducerEpoch(transaction.producer_epoch),
            timeout_ms: transaction.transaction_timeout_ms,
            start_time_ms: Some(transaction.transaction_start_time_ms).filter(|&time| time >= 0),
            partitions,
        });
        results.insert(transaction.transactional_id.to_string(), description);
    }
    Ok(results)
}

fn producers_request(partitions: &[NamedPartition]) -> DescribeProducersRequest {
    let topics = by_topic(partitions).map(|(name, indexes)| {
        TopicRequest::default()
            .with_name(name)
            .with_partition_indexes(indexes.collect())
    });
    DescribeProducersRequest::default().with_topics(topics.collect())
}

fn producers(
    response: DescribeProducersResponse,
) -> Result<ResultsByKey<NamedPartition, Vec<ActiveProducer>>, MalformedResponse> {
    let mut results = ResultsByKey::new();
    for topic in response.topics {
        let name = topic_name(&topic.name)?;
        for partition in topic.partitions {
            let mut producers = Vec::new();
            for producer in &partition.active_producers {
                let epoch = i16::try_from(producer.producer_epoch)
                    .map_err(|_| MalformedResponse::content("a producer epoch exceeds 16 bits"))?;
                producers.push(ActiveProducer {
                    producer_id: ProducerId(producer.producer_id.0),
                    producer_epoch: ProducerEpoch(epoch),
                    last_timestamp_ms: producer.last_timestamp,
                    coordinator_epoch: Some(CoordinatorEpoch(producer.coordinator_epoch))
                        .filter(|epoch| epoch.0 >= 0),
                    transaction_start: Some(Offset(producer.current_txn_start_offset))
                        .filter(|offset| offset.0 >= 0),
                });
            }
            let result = BrokerError::check(partition.error_code, partition.error_message.as_ref());
            results.insert(
                NamedPartition::new(&name, partition.partition_index),
                result.map(|()| producers),
            );
        }
    }
    Ok(results)
}
