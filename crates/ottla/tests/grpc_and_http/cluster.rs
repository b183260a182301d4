//! A test cluster of three brokers, with gRPC clients for each.

use std::{
    collections::BTreeMap,
    future::Future,
    net::SocketAddr,
    sync::{Arc, Mutex, PoisonError, Weak},
    time::Duration,
};

use bytes::Bytes;
use prost::Message;
use protocol::grpc::v1::{
    AdminCreateTopicsRequest, AdminDeleteTopicsRequest, AdminNewTopic, AdminReplicas, EarliestOffset,
    FetchRequest, FetchResponse, KafkaError, NewRecord, ProduceRequest, admin_client::AdminClient,
    fetch_request::Start, records_client::RecordsClient,
};
use tonic::{
    Status, Streaming,
    transport::{Channel, Endpoint},
};

use harness::{Client, DevNode};

/// The timeout for one step, allowing for a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(180);

/// Broker 1, which is also the controller, and brokers 2 and 3.
pub(crate) struct Cluster {
    others: harness::Cluster,
    first: DevNode,
}

impl Cluster {
    /// The cluster shared by the tests that do not disturb it.
    pub(crate) fn shared() -> Arc<Self> {
        static CLUSTER: Mutex<Weak<Cluster>> = Mutex::new(Weak::new());
        let mut cluster = CLUSTER.lock().unwrap_or_else(PoisonError::into_inner);
        cluster.upgrade().unwrap_or_else(|| {
            let started = Arc::new(Self::start());
            *cluster = Arc::downgrade(&started);
            started
        })
    }

    pub(crate) fn start() -> Self {
        // Some tests wait until a paused broker is fenced.
        let first = DevNode::start(&["broker.session.timeout.ms=9000"]);
        let voters = format!("1@127.0.0.1:{}", first.address().port() + 10_100);
        let others = harness::Cluster::new(&[2, 3])
            .with(&[("controller.quorum.voters", &voters)])
            .started();
        Self { others, first }
    }

    /// Kills broker 2 or 3 with SIGKILL.
    pub(crate) fn kill(&mut self, broker: usize) {
        self.others.kill(&[broker as i32]);
    }

    /// Sends broker 2 or 3 a signal by its name.
    pub(crate) fn signal(&self, broker: usize, name: &str) {
        self.others.signal(broker as i32, name);
    }

    pub(crate) fn http_get(&self, path: &str) -> String {
        self.first.http_get(path).expect("an answer")
    }

    /// A broker's client address. Brokers are numbered from 1.
    pub(crate) fn address(&self, broker: usize) -> SocketAddr {
        match broker {
            1 => self.first.address(),
            _ => self.others.address(broker as i32),
        }
    }

    /// A gRPC channel to a broker. Brokers are numbered from 1.
    pub(crate) fn channel(&self, broker: usize) -> Channel {
        Endpoint::from_shared(format!("http://{}", self.address(broker)))
            .unwrap()
            .connect_lazy()
    }

    /// A Kafka protocol connection to a broker.
    pub(crate) fn kafka(&self, broker: usize) -> Client {
        Client::connect(self.address(broker))
    }

    pub(crate) fn records(&self, broker: usize) -> RecordsClient<Channel> {
        RecordsClient::new(self.channel(broker))
    }

    pub(crate) fn admin(&self, broker: usize) -> AdminClient<Channel> {
        AdminClient::new(self.channel(broker))
    }

    /// Creates a topic whose partitions have these replicas, the first of which leads.
    pub(crate) async fn topic(&self, name: &str, partitions: &[&[i32]], configs: &[(&str, &str)]) {
        let assignments = partitions.iter().enumerate().map(|(partition, replicas)| {
            let broker_ids = replicas.to_vec();
            (partition as i32, AdminReplicas { broker_ids })
        });
        let configs = configs
            .iter()
            .map(|&(key, value)| (key.to_owned(), value.to_owned()));
        let topic = AdminNewTopic {
            name: name.to_owned(),
            assignments: assignments.collect(),
            configs: configs.collect(),
            ..AdminNewTopic::default()
        };
        let request = AdminCreateTopicsRequest {
            topics: vec![topic],
            ..AdminCreateTopicsRequest::default()
        };
        let created = self
            .admin(1)
            .admin_create_topics(request)
            .await
            .unwrap()
            .into_inner();
        let error = created.topics[0].error.clone().unwrap_or_default();
        assert_eq!(error.code, 0, "{name}: {}", error.message);
    }

    pub(crate) async fn delete(&self, name: &str) {
        let request = AdminDeleteTopicsRequest {
            names: vec![name.to_owned()],
            ..AdminDeleteTopicsRequest::default()
        };
        let deleted = self
            .admin(1)
            .admin_delete_topics(request)
            .await
            .unwrap()
            .into_inner();
        assert_eq!(deleted.topics[0].error.clone().unwrap_or_default().code, 0);
    }
}

/// Runs an async test with a timeout.
pub(crate) fn run(test: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .unwrap()
        .block_on(async {
            tokio::time::timeout(2 * TIMEOUT, test)
                .await
                .expect("the test comes to an end");
        });
}

pub(crate) fn value(text: &str) -> NewRecord {
    NewRecord {
        value: Some(Bytes::copy_from_slice(text.as_bytes())),
        ..NewRecord::default()
    }
}

pub(crate) fn to(topic: &str, records: Vec<NewRecord>) -> ProduceRequest {
    ProduceRequest {
        topic: topic.to_owned(),
        records,
        ..ProduceRequest::default()
    }
}

/// A request to fetch a topic from the earliest offset.
pub(crate) fn from_earliest(topic: &str) -> FetchRequest {
    FetchRequest {
        topic: topic.to_owned(),
        start: Some(Start::Earliest(EarliestOffset {})),
        ..FetchRequest::default()
    }
}

/// The next message of a stream. Panics on timeout.
pub(crate) async fn next(stream: &mut Streaming<FetchResponse>) -> Result<Option<FetchResponse>, Status> {
    let message = tokio::time::timeout(TIMEOUT, stream.message()).await;
    message.expect("a message, or the stream's end")
}

/// Reads a stream to its end, and returns the records by partition.
pub(crate) async fn read_out(
    mut stream: Streaming<FetchResponse>,
) -> BTreeMap<i32, Vec<protocol::grpc::v1::FetchedRecord>> {
    let mut found: BTreeMap<i32, Vec<_>> = BTreeMap::new();
    while let Some(message) = next(&mut stream).await.unwrap() {
        found
            .entry(message.partition)
            .or_default()
            .extend(message.records);
    }
    found
}

/// The fields of `google.rpc.Status` and `google.protobuf.Any` that the tests use.
#[derive(Clone, PartialEq, Message)]
struct RpcStatus {
    #[prost(message, repeated, tag = "3")]
    details: Vec<Detail>,
}

#[derive(Clone, PartialEq, Message)]
struct Detail {
    #[prost(string, tag = "1")]
    type_url: String,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

/// Extracts the message with this type name from a status's details.
pub(crate) fn detail<M: Message + Default>(status: &Status, name: &str) -> M {
    let told = RpcStatus::decode(status.details()).unwrap();
    let named = format!("type.googleapis.com/ottla.v1.{name}");
    let detail = told.details.iter().find(|detail| detail.type_url == named);
    let detail = detail.unwrap_or_else(|| panic!("{status:?} has no {name}"));
    M::decode(detail.value.clone()).unwrap()
}

/// The Kafka error code in a status.
pub(crate) fn kafka_code(status: &Status) -> i32 {
    detail::<KafkaError>(status, "KafkaError").code
}
