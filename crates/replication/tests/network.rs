//! Brokers on a network: each serves its internal port on loopback and fetches from the others'.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use protocol::grpc::v1::InternalHello;
use protocol::{BrokerEpoch, BrokerId, LOWEST_INTERNAL_VERSION, TopicPartition};
use replication::streams::{FetcherManager, LeaderService, LocalBroker, replication_server};
use replication::{ClientReadRequest, Partition, ReplicaFetcher};
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;

use crate::support::{Broker, Cluster, ONE, TWO, eventually, read_from, soon};

pub(crate) const THREE: BrokerId = BrokerId(3);
pub(crate) const ALL: [BrokerId; 3] = [ONE, TWO, THREE];

struct Local {
    id: BrokerId,
    epoch: BrokerEpoch,
}

impl LocalBroker for Local {
    fn hello(&self, expected: BrokerId) -> InternalHello {
        InternalHello {
            node_id: self.id.get(),
            expected_node_id: expected.get(),
            protocol_version: LOWEST_INTERNAL_VERSION,
            ..Default::default()
        }
    }

    fn check(&self, hello: &InternalHello) -> Result<(), Status> {
        if hello.expected_node_id == self.id.get() {
            Ok(())
        } else {
            Err(Status::failed_precondition("another node was expected"))
        }
    }

    fn epoch(&self) -> Option<BrokerEpoch> {
        Some(self.epoch)
    }
}

/// A broker on the network.
pub(crate) struct Node {
    pub(crate) broker: Broker,
    pub(crate) fetchers: Arc<FetcherManager>,
    port: CancellationToken,
    server: JoinHandle<()>,
}

impl Node {
    pub(crate) fn start(cluster: &Cluster, id: BrokerId) -> Self {
        Self::connect(Broker::start(cluster, id))
    }

    /// Opens the broker's internal port and has it fetch from the others'.
    pub(crate) fn connect(broker: Broker) -> Self {
        let local = Arc::new(Local {
            id: broker.id,
            epoch: broker.epoch,
        });
        let incoming = TcpIncoming::bind(SocketAddr::from(([127, 0, 0, 1], 0))).expect("a free port");
        let address = incoming.local_addr().expect("bound");
        broker.cluster.set_address(broker.id, address.to_string());
        let port = CancellationToken::new();
        let leader_side = Arc::clone(&broker.manager);
        let service = LeaderService::new(Arc::clone(&local) as _, leader_side, port.clone());
        let serving = Server::builder()
            .add_service(replication_server(service))
            .serve_with_incoming_shutdown(incoming.with_nodelay(Some(true)), port.clone().cancelled_owned());
        let follower_side = Arc::clone(&broker.manager);
        let fetchers = Arc::new(FetcherManager::new(local, follower_side, 6 << 20));
        let followers: Arc<dyn ReplicaFetcher> = Arc::clone(&fetchers) as _;
        broker.manager.set_fetcher(&followers);
        Self {
            broker,
            fetchers,
            port,
            server: tokio::spawn(async move { serving.await.expect("the port is served") }),
        }
    }

    pub(crate) async fn stop(self) -> (Cluster, BrokerId, Arc<TempDir>) {
        self.fetchers.shutdown();
        self.port.cancel();
        self.server.await.expect("the port closes");
        self.broker.stop().await
    }

    /// Restarts with the next broker epoch, outside the ISR until it has caught up, as after a real registration.
    pub(crate) fn start_again(
        cluster: &Cluster,
        id: BrokerId,
        dir: Arc<TempDir>,
        tp: TopicPartition,
    ) -> Self {
        let epoch = BrokerEpoch(i64::from(id.0) + 100);
        cluster.register(id, epoch);
        cluster.change(tp, |record| record.isr.retain(|&member| member != id));
        Self::connect(Broker::start_in(cluster, id, epoch, dir))
    }
}

pub(crate) async fn start(cluster: &Cluster) -> Vec<Node> {
    let nodes: Vec<_> = ALL.iter().map(|&id| Node::start(cluster, id)).collect();
    catch_up(&nodes).await;
    nodes
}

pub(crate) async fn catch_up(nodes: &[Node]) {
    for node in nodes {
        node.broker.catch_up().await;
    }
}

/// Waits until all replicas are in the ISR and the leader has seen that.
pub(crate) async fn all_in_sync(nodes: &[Node], leader: &Partition) {
    let deadline = soon();
    while leader.status().isr.len() < ALL.len() {
        assert!(tokio::time::Instant::now() < deadline, "somebody does not join");
        tokio::time::sleep(Duration::from_millis(2)).await;
        catch_up(nodes).await;
    }
}

pub(crate) async fn stop(nodes: Vec<Node>) {
    for node in nodes {
        node.stop().await;
    }
}

/// Waits until all replicas have the same offsets, and compares their logs byte for byte.
pub(crate) async fn assert_same(nodes: &[Node], tp: TopicPartition) {
    let offsets = |node: &Node| node.broker.partition(tp).offsets();
    eventually("all replicas at the same offsets", || {
        let first = offsets(&nodes[0]);
        nodes.iter().all(|node| {
            let at = offsets(node);
            (at.log_end, at.high_watermark) == (first.log_end, first.log_end)
        })
    })
    .await;
    let mut logs = Vec::new();
    for node in nodes {
        let read = ClientReadRequest {
            from_follower_ok: true,
            max_bytes: 64 << 20,
            ..read_from(0)
        };
        let partition = node.broker.partition(tp);
        logs.push(partition.read(read).await.expect("read").records);
    }
    assert!(logs.windows(2).all(|pair| pair[0] == pair[1]), "replicas differ");
}
