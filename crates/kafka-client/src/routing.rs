//! Sends each part of a read to the broker that is responsible for it, and retries.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::future::join_all;
use kafka_protocol::{messages::FindCoordinatorRequest, protocol::Request};
use protocol::{Backoff, BrokerId, ErrorCode, TopicName};
use tokio::time::Instant;

use super::pool::{CallOptions, ReceivedResponse};
use super::{BrokerError, ClientError, KafkaClient, MalformedResponse, NamedPartition, wire};

/// The result of a read for each key that was requested. A broker that stayed unreachable shows as NETWORK_EXCEPTION on
/// its keys.
pub type ResultsByKey<K, V> = BTreeMap<K, Result<V, BrokerError>>;

/// The most partitions in one request.
pub(super) const PARTITIONS_PER_REQUEST: usize = 2000;
const COORDINATOR_KEYS_PER_REQUEST: usize = 2000;

/// The `key_type` of FindCoordinator.
#[derive(Clone, Copy, Debug)]
pub(super) enum CoordinatorType {
    Group = 0,
    Transaction = 1,
}

/// Exponential backoff up to a deadline.
#[derive(Debug)]
pub struct RetryBackoff {
    deadline: Instant,
    backoff: Backoff,
}

impl RetryBackoff {
    /// Sets the deadline to the client's retry timeout from now.
    pub fn new(client: &KafkaClient) -> Self {
        Self {
            deadline: Instant::now() + client.settings().retry_timeout,
            backoff: Backoff::new(Duration::from_millis(50), Duration::from_secs(1)),
        }
    }

    /// Waits before the next attempt. Returns false without waiting if the deadline leaves no time for one.
    pub async fn wait(&mut self) -> bool {
        if Instant::now() + self.backoff.delay() >= self.deadline {
            return false;
        }
        tokio::time::sleep(self.backoff.advance()).await;
        true
    }
}

/// Whether a key's error is worth a retry. A deleted topic and a pending transactional commit are for the caller to handle.
fn is_transient(error: &BrokerError) -> bool {
    error.is_retriable()
        && !error.is(ErrorCode::UnknownTopicOrPartition)
        && !error.is(ErrorCode::UnstableOffsetCommit)
}

impl KafkaClient {
    /// Repeats `attempt` after retriable errors. A cluster that was never reached is not retried, so that a wrong address
    /// fails at once.
    pub(super) async fn retrying<T, F>(&self, attempt: impl Fn() -> F) -> Result<T, ClientError>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        let mut backoff = RetryBackoff::new(self);
        loop {
            let error = match attempt().await {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            if !error.is_retriable() || !self.has_connected() || !backoff.wait().await {
                return Err(error);
            }
        }
    }

    /// Sends a request to every live broker, and fails if any of them does.
    pub(super) async fn call_all<R>(
        &self,
        request: &R,
    ) -> Result<Vec<ReceivedResponse<R::Response>>, ClientError>
    where
        R: Request<Response: Send> + Sync,
    {
        let brokers = self.metadata_once(Some(&[])).await?.brokers;
        let mut responses = Vec::new();
        for broker in brokers.into_keys() {
            responses.push(self.call_broker(broker, request, CallOptions::default()).await?);
        }
        Ok(responses)
    }

    /// Reads a value for each key from the broker that `locate` names. Each request has at most `keys_per_request` keys,
    /// in ascending order.
    pub(super) async fn read_routed<K, V, R, L>(
        &self,
        keys: &[K],
        keys_per_request: usize,
        locate: impl Fn(Vec<K>) -> L,
        request: impl Fn(&[K]) -> R,
        parse: impl Fn(R::Response) -> Result<ResultsByKey<K, V>, MalformedResponse>,
    ) -> Result<ResultsByKey<K, V>, ClientError>
    where
        K: Ord + Clone,
        R: Request<Response: Send> + Sync,
        L: Future<Output = Result<ResultsByKey<K, BrokerId>, ClientError>>,
    {
        let mut results = ResultsByKey::new();
        let mut pending = keys.to_vec();
        let mut backoff = RetryBackoff::new(self);
        while !pending.is_empty() {
            let mut by_broker = BTreeMap::<BrokerId, Vec<K>>::new();
            for (key, location) in locate(pending).await? {
                match location {
                    Ok(broker) => by_broker.entry(broker).or_default().push(key),
                    Err(error) => drop(results.insert(key, Err(error))),
                }
            }
            let mut reads = Vec::new();
            for (broker, keys) in by_broker {
                reads.push(self.read_from(broker, keys, keys_per_request, &request, &parse));
            }
            for read in join_all(reads).await {
                results.extend(read?);
            }
            pending = transient_keys(&results);
            if !pending.is_empty() && !backoff.wait().await {
                break;
            }
        }
        Ok(results)
    }

    async fn read_from<K: Ord + Clone, V, R: Request<Response: Send> + Sync>(
        &self,
        broker: BrokerId,
        keys: Vec<K>,
        keys_per_request: usize,
        request: &impl Fn(&[K]) -> R,
        parse: &impl Fn(R::Response) -> Result<ResultsByKey<K, V>, MalformedResponse>,
    ) -> Result<ResultsByKey<K, V>, ClientError> {
        let mut results = ResultsByKey::new();
        let mut failure = None;
        for chunk in keys.chunks(keys_per_request) {
            let mut parsed = ResultsByKey::new();
            if failure.is_none() {
                match self
                    .call_broker(broker, &request(chunk), CallOptions::default())
                    .await
                {
                    Ok(response) => parsed = response.parse(parse)?,
                    Err(error) if error.is_retriable() => {
                        failure = Some(BrokerError::new(ErrorCode::NetworkException, error));
                    }
                    Err(error) => return Err(error),
                }
            }
            for key in chunk {
                let absent = || Err(failure.clone().unwrap_or_else(BrokerError::omitted));
                results.insert(key.clone(), parsed.remove(key).unwrap_or_else(absent));
            }
        }
        Ok(results)
    }

    /// Finds the leader of each partition.
    pub(super) async fn leaders(
        &self,
        partitions: Vec<NamedPartition>,
    ) -> Result<ResultsByKey<NamedPartition, BrokerId>, ClientError> {
        let topics: BTreeSet<TopicName> = partitions
            .iter()
            .map(|partition| partition.topic.clone())
            .collect();
        let topics = Vec::from_iter(topics);
        let metadata = self.metadata(Some(&topics)).await?;
        let locate = |partition| {
            let leader = metadata.leader(&partition);
            (partition, leader)
        };
        Ok(partitions.into_iter().map(locate).collect())
    }

    /// Finds the coordinator of each group or transactional id.
    pub(super) async fn coordinators(
        &self,
        key_type: CoordinatorType,
        keys: Vec<String>,
    ) -> Result<ResultsByKey<String, BrokerId>, ClientError> {
        // A coordinator may have a new address.
        self.metadata(Some(&[])).await?;
        let mut results = ResultsByKey::new();
        for chunk in keys.chunks(COORDINATOR_KEYS_PER_REQUEST) {
            let request = FindCoordinatorRequest::default()
                .with_key_type(key_type as i8)
                .with_coordinator_keys(chunk.iter().map(|key| wire(key)).collect());
            let response = self.retrying(|| self.call_any(&request)).await?.body;
            let found: BTreeMap<&str, _> = response
                .coordinators
                .iter()
                .map(|found| (found.key.as_str(), found))
                .collect();
            for key in chunk {
                let coordinator =
                    found
                        .get(key.as_str())
                        .ok_or_else(BrokerError::omitted)
                        .and_then(|found| {
                            BrokerError::check(found.error_code, found.error_message.as_ref())?;
                            Ok(BrokerId(found.node_id.0))
                        });
                results.insert(key.clone(), coordinator);
            }
        }
        Ok(results)
    }
}

fn transient_keys<K: Clone, V>(results: &ResultsByKey<K, V>) -> Vec<K> {
    let failed = results
        .iter()
        .filter(|(_, result)| result.as_ref().is_err_and(is_transient));
    failed.map(|(key, _)| key.clone()).collect()
}
