//! The broker's Node service, which reports its identity and the active controller that it knows to other nodes.

use std::sync::Arc;

use protocol::grpc::v1::node_server::{Node, NodeServer};
use protocol::grpc::v1::{ControllerAddress, MetadataStatus, NodeProcess, ProbeReply, ProbeRequest};
use tonic::{Request, Response, Status};

use crate::control_plane::controller_client::ControllerLocator;
use crate::control_plane::identity::NodeIdentity;
use crate::control_plane::session::MetadataStore;

/// The broker's implementation of the `Node` gRPC service, which responds to probes from other nodes.
#[derive(Clone, Debug)]
pub struct NodeProbeService {
    identity: Arc<NodeIdentity>,
    locator: ControllerLocator,
    /// The store of the metadata that this broker has applied. `None` while the log directories are being opened.
    metadata: Option<Arc<MetadataStore>>,
}

impl NodeProbeService {
    /// Creates a server that reports `identity` and the active controller that `locator` last saw.
    pub fn server(
        identity: Arc<NodeIdentity>,
        locator: ControllerLocator,
        metadata: Option<Arc<MetadataStore>>,
    ) -> NodeServer {
        NodeServer::new(Self {
            identity,
            locator,
            metadata,
        })
    }
}

#[tonic::async_trait]
impl Node for NodeProbeService {
    /// Handles the controller's probe. A response proves that this incarnation is alive.
    async fn probe(&self, request: Request<ProbeRequest>) -> Result<Response<ProbeReply>, Status> {
        if let Some(hello) = &request.get_ref().hello {
            self.identity.check(hello)?;
        }
        let active_controller = self.locator.known_active().map(|active| ControllerAddress {
            node_id: active.id.get(),
            address: active.address,
            epoch: active.epoch.get(),
        });
        let starting = MetadataStatus {
            starting: true,
            ..MetadataStatus::default()
        };
        Ok(Response::new(ProbeReply {
            metadata: Some(self.metadata.as_ref().map_or(starting, |store| store.status())),
            hello: Some(self.identity.hello(None)),
            active_controller,
            quorum: None,
            rack: String::new(),
            file_settings: None,
        }))
    }

    async fn describe_process(
        &self,
        request: Request<ProbeRequest>,
    ) -> Result<Response<NodeProcess>, Status> {
        let hello = request.into_inner().hello;
        let hello = hello.ok_or_else(|| {
            Status::invalid_argument(
                "the inter-node request has no node handshake (hello) that identifies its sender",
            )
        })?;
        self.identity.check(&hello)?;
        transport::describe_process(storage::probe_disks()).await
    }
}
