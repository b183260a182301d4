//! One client's connections, and its view of leaders and coordinators.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{fmt, io, time::Duration};

use bytes::Bytes;
use kafka_client::wire;
use kafka_protocol::messages::{FindCoordinatorRequest, MetadataRequest, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request};
use protocol::ErrorCode;
use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use super::{Ledger, Topic, TopicKind, probe};
use crate::environment::scaled;
use crate::report::fail;

const METADATA_MAX_AGE: Duration = Duration::from_secs(5);
/// The timeout for connecting, and for requests that any broker can serve.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// A partition of one of the workload's topics.
#[derive(Clone, Copy, Debug)]
pub(super) struct Partition<'a> {
    pub(super) topic: &'a str,
    pub(super) index: i32,
    pub(super) kind: TopicKind,
}

impl fmt::Display for Partition<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

/// A partition's position among the partitions of all topics.
pub(super) type PartitionId = usize;

/// What all clients share.
pub(super) struct Shared {
    pub(super) bootstrap: Vec<String>,
    partitions: Vec<(String, i32, TopicKind)>,
    ledger: Mutex<Ledger>,
}

impl Shared {
    pub(super) fn new(bootstrap: &[String], topics: &[Topic]) -> Self {
        let partitions = topics
            .iter()
            .flat_map(|t| (0..t.partitions).map(|index| (t.name.clone(), index, t.kind)));
        let shared = Self {
            bootstrap: bootstrap.to_vec(),
            partitions: partitions.collect(),
            ledger: Mutex::default(),
        };
        for id in shared.all() {
            shared.ledger().add_log(shared.partition(id));
        }
        shared
    }

    pub(super) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn all(&self) -> Range<PartitionId> {
        0..self.partitions.len()
    }

    pub(super) fn of_topic(&self, topic: &str) -> Vec<PartitionId> {
        self.all().filter(|&id| self.partitions[id].0 == topic).collect()
    }

    pub(super) fn partition(&self, id: PartitionId) -> Partition<'_> {
        let (topic, index, kind) = &self.partitions[id];
        Partition {
            topic,
            index: *index,
            kind: *kind,
        }
    }

    pub(super) fn find(&self, topic: &str, index: i32) -> Option<PartitionId> {
        self.partitions
            .iter()
            .position(|partition| partition.0 == topic && partition.1 == index)
    }
}

/// The error for a response's code. After a missing response, which is NETWORK_EXCEPTION, the broker may still execute the
/// request at any time.
pub(super) fn check(code: i16) -> Result<(), ErrorCode> {
    match ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(()),
        error => Err(error),
    }
}

/// A partition's metadata. Its leader epoch never decreases.
#[derive(Clone, Debug)]
pub(super) struct Route {
    pub(super) leader: i32,
    pub(super) epoch: i32,
    pub(super) replicas: Vec<i32>,
}

/// A group or a transactional id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Coordinator {
    Group(String),
    Transaction(String),
}

pub(super) struct Client {
    pub(super) name: String,
    pub(super) shared: Arc<Shared>,
    pub(super) rng: StdRng,
    pub(super) routes: Vec<Route>,
    pub(super) request_timeout: Duration,
    /// The number of failed requests so far.
    pub(super) failures: u64,
    pub(super) addresses: BTreeMap<i32, String>,
    connections: BTreeMap<String, TcpStream>,
    coordinators: BTreeMap<Coordinator, i32>,
    refresh_at: Instant,
}

impl Client {
    pub(super) fn new(name: &str, shared: &Arc<Shared>, mut rng: StdRng) -> Self {
        Self {
            name: name.to_owned(),
            shared: Arc::clone(shared),
            routes: vec![
                Route {
                    leader: -1,
                    epoch: -1,
                    replicas: Vec::new()
                };
                shared.all().len()
            ],
            request_timeout: scaled(Duration::from_millis(rng.random_range(1500..5000))),
            rng,
            failures: 0,
            addresses: BTreeMap::new(),
            connections: BTreeMap::new(),
            coordinators: BTreeMap::new(),
            refresh_at: Instant::now(),
        }
    }

    pub(super) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.shared.ledger()
    }

    /// Whether the faults have ended. A client then makes progress once more, and returns.
    pub(super) fn is_stopping(&self) -> bool {
        self.ledger().stopping
    }

    pub(super) fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        *items.choose(&mut self.rng).expect("there is an item to pick")
    }

    /// Sleeps for up to `max_ms`, and often not at all, so that requests come in bursts.
    pub(super) async fn pause(&mut self, max_ms: u64) {
        if self.rng.random_ratio(4, 5) {
            sleep(Duration::from_millis(self.rng.random_range(0..max_ms))).await;
        }
    }

    /// Logs a failure. The next [`Self::refresh`] backs off, and looks up leaders and coordinators again.
    pub(super) fn failed(&mut self, what: impl fmt::Display) {
        tracing::info!("{}: {what}", self.name);
        self.ledger()
            .last_errors
            .insert(self.name.clone(), what.to_string());
        self.failures += 1;
        self.coordinators.clear();
        self.refresh_at = Instant::now();
    }

    /// Updates the metadata if it is old, or if a request has failed.
    pub(super) async fn refresh(&mut self) {
        while self.refresh_at <= Instant::now() {
            sleep(Duration::from_millis(self.rng.random_range(20..300))).await;
            let Ok(response) = self
                .call_any(12, &MetadataRequest::default().with_topics(None))
                .await
            else {
                continue;
            };
            self.refresh_at = Instant::now() + METADATA_MAX_AGE;
            for broker in response.brokers {
                self.addresses
                    .insert(broker.node_id.0, format!("{}:{}", broker.host, broker.port));
            }
            for topic in response.topics {
                let name = topic.name.unwrap_or_default();
                // That name is reused, so its leader epochs cannot be compared.
                if name.as_str() == probe::TOPIC {
                    continue;
                }
                for partition in topic.partitions {
                    if let Some(id) = self.shared.find(&name, partition.partition_index)
                        && partition.leader_epoch >= self.routes[id].epoch
                    {
                        let (leader, epoch) = (partition.leader_id.0, partition.leader_epoch);
                        self.ledger().logs[id].saw_leader(epoch, leader);
                        let replicas = partition.replica_nodes.iter().map(|broker| broker.0).collect();
                        self.routes[id] = Route {
                            leader,
                            epoch,
                            replicas,
                        };
                    }
                }
            }
        }
    }

    /// Sends requests to a broker without waiting in between. `on_response` gets each response as it arrives, with the
    /// request's index. Without `on_response`, as for `acks=0`, no response is awaited.
    pub(super) async fn pipeline<R: Request + Sync>(
        &mut self,
        broker: i32,
        version: i16,
        requests: &[R],
        on_response: Option<&mut (dyn FnMut(usize, R::Response) + Send)>,
    ) -> Result<(), ErrorCode> {
        let address = self
            .addresses
            .get(&broker)
            .cloned()
            .ok_or(ErrorCode::LeaderNotAvailable)?;
        self.exchange(address, self.request_timeout, version, requests, on_response)
            .await
    }

    pub(super) async fn call<R: Request<Response: Send> + Sync>(
        &mut self,
        broker: i32,
        version: i16,
        request: &R,
    ) -> Result<R::Response, ErrorCode> {
        let address = self
            .addresses
            .get(&broker)
            .cloned()
            .ok_or(ErrorCode::LeaderNotAvailable)?;
        self.call_at(address, self.request_timeout, version, request)
            .await
    }

    async fn call_any<R: Request<Response: Send> + Sync>(
        &mut self,
        version: i16,
        request: &R,
    ) -> Result<R::Response, ErrorCode> {
        let address = self
            .shared
            .bootstrap
            .choose(&mut self.rng)
            .expect("there is a broker")
            .clone();
        self.call_at(address, scaled(LOOKUP_TIMEOUT), version, request)
            .await
    }

    async fn call_at<R: Request<Response: Send> + Sync>(
        &mut self,
        address: String,
        limit: Duration,
        version: i16,
        request: &R,
    ) -> Result<R::Response, ErrorCode> {
        let mut result = Err(ErrorCode::NetworkException);
        let mut keep = |_, response| result = Ok(response);
        self.exchange(
            address,
            limit,
            version,
            std::slice::from_ref(request),
            Some(&mut keep),
        )
        .await?;
        result
    }

    async fn exchange<R: Request + Sync>(
        &mut self,
        address: String,
        limit: Duration,
        version: i16,
        requests: &[R],
        on_response: Option<&mut (dyn FnMut(usize, R::Response) + Send)>,
    ) -> Result<(), ErrorCode> {
        let api = std::any::type_name::<R>().rsplit(':').next().unwrap_or_default();
        tracing::debug!("{}: sends {} {api} to {address}", self.name, requests.len());
        let mut frames = Vec::new();
        for (id, request) in (0..).zip(requests) {
            let header = RequestHeader::default()
                .with_request_api_key(R::KEY)
                .with_request_api_version(version)
                .with_correlation_id(id)
                .with_client_id(Some(wire(&self.name)));
            let mut frame = Vec::new();
            header
                .encode(&mut frame, R::header_version(version))
                .expect("the header is valid");
            request
                .encode(&mut frame, version)
                .expect("the request has only fields of its version");
            frames.extend((frame.len() as u32).to_be_bytes());
            frames.append(&mut frame);
        }
        let open = self.connections.remove(&address);
        let exchange = async {
            let mut stream = match open {
                Some(stream) => stream,
                None => timeout(LOOKUP_TIMEOUT, TcpStream::connect(&address)).await??,
            };
            stream.set_nodelay(true)?;
            stream.write_all(&frames).await?;
            let Some(on_response) = on_response else {
                return Ok(stream);
            };
            for id in 0..requests.len() {
                let mut frame = vec![0; stream.read_u32().await? as usize];
                stream.read_exact(&mut frame).await?;
                let mut frame = Bytes::from(frame);
                let header = ResponseHeader::decode(&mut frame, R::Response::header_version(version));
                match header.and_then(|header| Ok((header, R::Response::decode(&mut frame, version)?))) {
                    Ok((header, response)) if header.correlation_id == id as i32 => on_response(id, response),
                    other => fail(
                        "malformed-response",
                        format!("{api} {id} to {address}: {:?}", other.map(|ok| ok.0)),
                    ),
                }
            }
            io::Result::Ok(stream)
        };
        match timeout(limit, exchange)
            .await
            .unwrap_or_else(|elapsed| Err(elapsed.into()))
        {
            Ok(stream) => {
                self.connections.insert(address, stream);
                Ok(())
            }
            Err(error) => {
                self.failed(format!("{api} to {address}: {error}"));
                Err(ErrorCode::NetworkException)
            }
        }
    }

    /// Finds a coordinator's broker, and retries until there is one.
    pub(super) async fn coordinator(&mut self, coordinator: &Coordinator) -> i32 {
        let (key_type, key) = match coordinator {
            Coordinator::Group(key) => (0, key),
            Coordinator::Transaction(key) => (1, key),
        };
        let request = FindCoordinatorRequest::default()
            .with_key_type(key_type)
            .with_key(wire(key));
        loop {
            if let Some(&broker) = self.coordinators.get(coordinator) {
                return broker;
            }
            self.refresh().await;
            let Ok(found) = self.call_any(3, &request).await else {
                continue;
            };
            match check(found.error_code) {
                Ok(()) => {
                    self.addresses
                        .insert(found.node_id.0, format!("{}:{}", found.host, found.port));
                    self.coordinators.insert(coordinator.clone(), found.node_id.0);
                }
                Err(error) => self.failed(format!("FindCoordinator for {key}: {error}")),
            }
        }
    }

    /// Sends a request to a coordinator, until `code` finds no retriable error in the response.
    pub(super) async fn call_coordinator<R: Request<Response: Send> + Sync>(
        &mut self,
        coordinator: &Coordinator,
        version: i16,
        request: &R,
        code: fn(&R::Response) -> i16,
    ) -> Result<R::Response, ErrorCode> {
        loop {
            let broker = self.coordinator(coordinator).await;
            let Ok(response) = self.call(broker, version, request).await else {
                continue;
            };
            match check(code(&response)) {
                Ok(()) => return Ok(response),
                // The previous transaction's markers are still being written, which is no fault.
                Err(ErrorCode::ConcurrentTransactions) => {
                    let waits = format!("{coordinator:?} at broker {broker}: CONCURRENT_TRANSACTIONS");
                    self.ledger().last_errors.insert(self.name.clone(), waits);
                    sleep(Duration::from_millis(self.rng.random_range(10..200))).await;
                    // A coordinator that has been replaced never completes the transaction.
                    self.coordinators.clear();
                }
                Err(error) => {
                    self.failed(format!(
                        "API {} for {coordinator:?} at broker {broker}: {error}",
                        R::KEY
                    ));
                    if !error.is_retriable() {
                        return Err(error);
                    }
                }
            }
        }
    }
}
