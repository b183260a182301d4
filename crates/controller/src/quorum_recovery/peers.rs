//! The requests that a quorum recovery sends to other nodes.

use std::sync::Arc;
use std::time::Duration;

use futures::future::select_ok;
use metadata::{ClusterImage, SnapshotReader};
use protocol::grpc::v1::applied_metadata_client::AppliedMetadataClient;
use protocol::grpc::v1::node_client::NodeClient;
use protocol::grpc::v1::{
    AcceptRecoveryRequest, AppliedMetadataRequest, InternalHello, ProbeReply, ProbeRequest,
};
use protocol::{BrokerId, Offset};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::Status;
use transport::{Dialer, ROUND_TRIP_TIMEOUT};

use crate::prober::connect;

/// The timeout of a call that transfers a whole image, or waits for a disk.
const SLOW_CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum size of a message that carries a chunk of a metadata snapshot, in bytes.
const MAX_MESSAGE: usize = 16 << 20;
/// How many nodes are called at the same time.
pub(super) const CONCURRENT_CALLS: usize = 32;

/// A client with which a recovering controller calls other nodes. It calls controllers, unless it was created by
/// [`RecoveryPeerClient::brokers`].
#[derive(Debug)]
pub(super) struct RecoveryPeerClient {
    dialer: Dialer,
    hello: InternalHello,
}

impl RecoveryPeerClient {
    pub(super) fn new(dialer: Dialer, hello: InternalHello) -> Self {
        Self { dialer, hello }
    }

    /// Returns a copy of this client that calls brokers instead of controllers.
    pub(super) fn brokers(&self) -> Self {
        Self::new(self.dialer.to_brokers(), self.hello.clone())
    }

    fn hello(&self, expected: Option<BrokerId>) -> InternalHello {
        InternalHello {
            expected_node_id: expected.map_or(-1, BrokerId::get),
            ..self.hello.clone()
        }
    }

    /// Probes the node at `address`. The limit excludes the lookup, so that a slow name server cannot make a running
    /// node count as lost.
    pub(super) async fn probe(
        &self,
        expected: Option<BrokerId>,
        address: &str,
        limit: Duration,
    ) -> Result<ProbeReply, Status> {
        // If the lookup fails, the probe reports why.
        let _ = self.dialer.look_up(address).await;
        self.probe_within(expected, address, limit).await
    }

    /// Like [`Self::probe`], but the limit includes the lookup.
    pub(super) async fn probe_within(
        &self,
        expected: Option<BrokerId>,
        address: &str,
        limit: Duration,
    ) -> Result<ProbeReply, Status> {
        bounded(limit, async {
            let request = ProbeRequest {
                hello: Some(self.hello(expected)),
            };
            let mut client = NodeClient::new(connect(&self.dialer, address).await?);
            Ok(client.probe(request).await?.into_inner())
        })
        .await
    }

    /// Whether the port accepts connections. If it does and a probe times out, the process is paused or overloaded.
    pub(super) async fn is_listening(&self, address: &str) -> bool {
        let Ok(addresses) = self.dialer.look_up(address).await else {
            return false;
        };
        let attempts = select_ok(addresses.into_iter().map(|to| Box::pin(TcpStream::connect(to))));
        matches!(timeout(ROUND_TRIP_TIMEOUT, attempts).await, Ok(Ok(_)))
    }

    /// Reads the metadata that a node has applied.
    pub(super) async fn read_image(
        &self,
        node: BrokerId,
        address: &str,
    ) -> Result<Arc<ClusterImage>, Status> {
        bounded(SLOW_CALL_TIMEOUT, async {
            let request = AppliedMetadataRequest {
                hello: Some(self.hello(Some(node))),
            };
            let client = AppliedMetadataClient::new(connect(&self.dialer, address).await?);
            let mut chunks = client
                .max_decoding_message_size(MAX_MESSAGE)
                .read(request)
                .await?
                .into_inner();
            let damaged = |error: metadata::SnapshotError| Status::data_loss(error.to_string());
            let mut reader: Option<SnapshotReader> = None;
            while let Some(chunk) = chunks.message().await? {
                if let Some(header) = &chunk.header {
                    reader = Some(SnapshotReader::new(header).map_err(damaged)?);
                }
                if let (Some(reader), Some(entry)) = (&mut reader, &chunk.entry) {
                    reader.entry(entry).map_err(damaged)?;
                }
                if let Some(reader) = reader.take_if(|_| chunk.last) {
                    return Ok(Arc::new(reader.finish()));
                }
            }
            Err(Status::data_loss("the node's metadata snapshot is incomplete"))
        })
        .await
    }

    /// Asks a broker to accept the recovered controller quorum. Returns false if it has already accepted a different
    /// quorum recovery.
    pub(super) async fn accept_recovery(
        &self,
        broker: BrokerId,
        address: &str,
        recovery: Offset,
        replaces: impl Iterator<Item = i64>,
    ) -> Result<bool, Status> {
        let request = AcceptRecoveryRequest {
            hello: Some(self.hello(Some(broker))),
            recovery: recovery.get(),
            replaces: replaces.collect(),
        };
        bounded(SLOW_CALL_TIMEOUT, async {
            let mut client = AppliedMetadataClient::new(connect(&self.dialer, address).await?);
            Ok(client.accept_recovery(request).await?.into_inner().accepted)
        })
        .await
    }
}

async fn bounded<T>(limit: Duration, call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    let timed_out = |_| Err(Status::deadline_exceeded("the request to the node timed out"));
    timeout(limit, call).await.unwrap_or_else(timed_out)
}
