//! Responds to probes with this controller's identity, its rack, its file's settings, its quorum status and the active controller.

use std::sync::Arc;

use protocol::BrokerId;
use protocol::grpc::v1::node_server::Node;
use protocol::grpc::v1::{FileSettings, NodeProcess, ProbeReply, ProbeRequest};
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use crate::event_loop::{ActiveController, ActiveControllerView};
use crate::identity::NodeIdentity;
use crate::raft::VoterDiscovery;

/// Serves `ottla.v1.Node` on a controller.
#[derive(Clone)]
pub(crate) struct NodeProbeService {
    identity: Arc<NodeIdentity>,
    active: watch::Receiver<ActiveControllerView>,
    voter_discovery: VoterDiscovery,
    /// `broker.rack`, or empty.
    rack: String,
    file_settings: FileSettings,
}

impl NodeProbeService {
    pub(crate) fn new(
        identity: Arc<NodeIdentity>,
        active: watch::Receiver<ActiveControllerView>,
        voter_discovery: VoterDiscovery,
        rack: String,
        file_settings: FileSettings,
    ) -> Self {
        Self {
            identity,
            active,
            voter_discovery,
            rack,
            file_settings,
        }
    }
}

#[tonic::async_trait]
impl Node for NodeProbeService {
    async fn probe(&self, request: Request<ProbeRequest>) -> Result<Response<ProbeReply>, Status> {
        let hello = request.into_inner().hello;
        let peer = self.identity.check(hello.as_ref())?;
        if let Some(hello) = hello.filter(|hello| hello.raft_id.is_none()) {
            self.voter_discovery
                .on_broker_address(peer.node_id, &hello.controller_address);
        }
        Ok(Response::new(ProbeReply {
            metadata: Some(self.voter_discovery.metadata_status()),
            hello: Some(self.identity.hello(Some(BrokerId(peer.node_id.get())))),
            active_controller: self
                .active
                .borrow()
                .active
                .as_ref()
                .map(ActiveController::to_wire),
            quorum: Some(self.voter_discovery.status()),
            rack: self.rack.clone(),
            file_settings: Some(self.file_settings.clone()),
        }))
    }

    async fn describe_process(
        &self,
        request: Request<ProbeRequest>,
    ) -> Result<Response<NodeProcess>, Status> {
        self.identity.check(request.into_inner().hello.as_ref())?;
        transport::describe_process(storage::probe_disks()).await
    }
}
