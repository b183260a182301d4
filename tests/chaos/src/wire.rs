//! Routes single requests to a cluster's brokers, for protocol features that librdkafka lacks.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use anyhow::{Context, bail};
use harness::{Client, text};
use kafka_protocol::{
    messages::{
        BrokerId, FindCoordinatorRequest, MetadataRequest, TopicName, metadata_request::MetadataRequestTopic,
    },
    protocol::Request,
};
use protocol::ErrorCode;

/// The timeout for connecting and for a response. A broker may still execute a request that has timed out.
const TIMEOUT: Duration = Duration::from_secs(5);
const TRANSACTIONS: i8 = 1;

/// A cluster's brokers, with one connection to each.
#[derive(Debug)]
pub(crate) struct Brokers {
    bootstrap: Vec<SocketAddr>,
    addresses: BTreeMap<BrokerId, SocketAddr>,
    connections: BTreeMap<SocketAddr, Client>,
}

impl Brokers {
    pub(crate) fn new(bootstrap: &str) -> anyhow::Result<Self> {
        let bootstrap: Result<_, _> = bootstrap.split(',').map(str::parse).collect();
        Ok(Self {
            bootstrap: bootstrap.context("the bootstrap servers are no addresses")?,
            addresses: BTreeMap::new(),
            connections: BTreeMap::new(),
        })
    }

    /// Sends a request to a broker. After an error, it is unknown whether the broker executed it.
    pub(crate) fn call<R: Request>(
        &mut self,
        broker: BrokerId,
        version: i16,
        request: &R,
    ) -> anyhow::Result<R::Response> {
        let address = self.addresses.get(&broker).copied();
        let address = address.with_context(|| format!("nobody knows where broker {} is", broker.0))?;
        self.call_at(address, version, request)
    }

    fn call_at<R: Request>(
        &mut self,
        address: SocketAddr,
        version: i16,
        request: &R,
    ) -> anyhow::Result<R::Response> {
        // A failed connection is not reused, because a late response would be mistaken for the next one.
        let mut connection = match self.connections.remove(&address) {
            Some(connection) => connection,
            None => Client::try_connect(address, TIMEOUT)
                .with_context(|| format!("cannot connect to {address}"))?,
        };
        let response = connection.try_call(version, request)?;
        self.connections.insert(address, connection);
        Ok(response)
    }

    /// Tries the bootstrap servers in order until one responds.
    fn call_any<R: Request>(&mut self, version: i16, request: &R) -> anyhow::Result<R::Response> {
        let mut last = None;
        for address in self.bootstrap.clone() {
            match self.call_at(address, version, request) {
                Ok(response) => return Ok(response),
                Err(error) => last = Some(error),
            }
        }
        Err(last.context("there is no broker to ask")?)
    }

    /// The leader of each partition that has one.
    pub(crate) fn leaders(&mut self, topic: &str) -> anyhow::Result<BTreeMap<i32, BrokerId>> {
        let requested = MetadataRequestTopic::default().with_name(Some(TopicName(text(topic))));
        let request = MetadataRequest::default().with_topics(Some(vec![requested]));
        let response = self.call_any(12, &request)?;
        for broker in response.brokers {
            let address = format!("{}:{}", broker.host, broker.port);
            self.addresses.insert(broker.node_id, address.parse()?);
        }
        let partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
        Ok(partitions
            .filter(|partition| partition.leader_id.0 >= 0)
            .map(|partition| (partition.partition_index, partition.leader_id))
            .collect())
    }

    /// Finds the coordinator of a transactional id.
    pub(crate) fn coordinator(&mut self, transactional_id: &str) -> anyhow::Result<BrokerId> {
        let request = FindCoordinatorRequest::default()
            .with_key_type(TRANSACTIONS)
            .with_coordinator_keys(vec![text(transactional_id)]);
        let response = self.call_any(4, &request)?;
        let found = response.coordinators.first().context("an answer about nobody")?;
        if let Some(error) = error(found.error_code) {
            bail!("there is no coordinator: {error}");
        }
        let address = format!("{}:{}", found.host, found.port);
        self.addresses.insert(found.node_id, address.parse()?);
        Ok(found.node_id)
    }
}

/// The error for a response's code, or `None` for success.
pub(crate) fn error(code: i16) -> Option<ErrorCode> {
    let error = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
    (!error.is_none()).then_some(error)
}
