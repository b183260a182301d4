//! Serves a running controller's committed metadata to `ottla quorum recover`.

use std::sync::Arc;

use futures::StreamExt;
use futures::stream::{BoxStream, iter};
use metadata::{ClusterImage, snapshot_chunks};
use protocol::grpc::v1::applied_metadata_server::{AppliedMetadata, AppliedMetadataServer};
use protocol::grpc::v1::{
    AcceptRecoveryRequest, AcceptRecoveryResponse, AppliedMetadataRequest, SnapshotChunk,
};
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use crate::identity::NodeIdentity;

/// The gRPC service through which other nodes read the metadata that this controller has applied, for example during
/// `ottla quorum recover`.
#[derive(Debug)]
pub(crate) struct MetadataImageExportService {
    identity: Arc<NodeIdentity>,
    images: watch::Receiver<Arc<ClusterImage>>,
}

impl MetadataImageExportService {
    pub(crate) fn server(
        identity: Arc<NodeIdentity>,
        images: watch::Receiver<Arc<ClusterImage>>,
    ) -> AppliedMetadataServer<Self> {
        AppliedMetadataServer::new(Self { identity, images })
    }
}

#[tonic::async_trait]
impl AppliedMetadata for MetadataImageExportService {
    type ReadStream = BoxStream<'static, Result<SnapshotChunk, Status>>;

    async fn read(
        &self,
        request: Request<AppliedMetadataRequest>,
    ) -> Result<Response<Self::ReadStream>, Status> {
        self.identity.check(request.get_ref().hello.as_ref())?;
        let image = Arc::clone(&self.images.borrow());
        Ok(Response::new(iter(snapshot_chunks(&image)).map(Ok).boxed()))
    }

    async fn accept_recovery(
        &self,
        _: Request<AcceptRecoveryRequest>,
    ) -> Result<Response<AcceptRecoveryResponse>, Status> {
        Err(Status::failed_precondition(
            "this node is a controller; only brokers can be asked to accept a quorum recovery",
        ))
    }
}
