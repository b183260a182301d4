//! The broker's side of `ottla quorum recover`, which rebuilds a lost controller quorum. The broker serves the metadata
//! that it has applied, and agrees to follow at most one rebuilt quorum.

use std::sync::Arc;

use futures::StreamExt;
use futures::stream::{BoxStream, iter};
use metadata::snapshot_chunks;
use protocol::Offset;
use protocol::grpc::v1::applied_metadata_server::{AppliedMetadata, AppliedMetadataServer};
use protocol::grpc::v1::{
    AcceptRecoveryRequest, AcceptRecoveryResponse, AppliedMetadataRequest, InternalHello, SnapshotChunk,
};
use server::listener::NodeCallRights;
use tonic::{Request, Response, Status};

use crate::control_plane::identity::NodeIdentity;
use crate::control_plane::session::MetadataStore;

/// The gRPC service through which `ottla quorum recover` reads the metadata that this broker has applied, in order to
/// rebuild a lost controller quorum.
#[derive(Debug)]
pub struct MetadataImageExportService {
    identity: Arc<NodeIdentity>,
    store: Arc<MetadataStore>,
}

impl MetadataImageExportService {
    pub fn server(identity: Arc<NodeIdentity>, store: Arc<MetadataStore>) -> AppliedMetadataServer<Self> {
        AppliedMetadataServer::new(Self { identity, store })
    }

    fn check(&self, hello: Option<&InternalHello>) -> Result<(), Status> {
        let hello = hello.ok_or_else(|| {
            Status::invalid_argument(
                "the inter-node request has no node handshake (hello) that identifies its sender",
            )
        })?;
        Ok(self.identity.check(hello)?)
    }
}

#[tonic::async_trait]
impl AppliedMetadata for MetadataImageExportService {
    type ReadStream = BoxStream<'static, Result<SnapshotChunk, Status>>;

    async fn read(
        &self,
        request: Request<AppliedMetadataRequest>,
    ) -> Result<Response<Self::ReadStream>, Status> {
        self.check(request.get_ref().hello.as_ref())?;
        let image = self.store.image();
        let image = image.ok_or_else(|| {
            Status::not_found("this broker has no metadata yet: it has not received any from a controller")
        })?;
        let rights = request.extensions().get::<NodeCallRights>();
        if !(image.scram_credentials.is_empty() || rights.is_some_and(|rights| rights.reads_credentials)) {
            return Err(Status::permission_denied(
                "the metadata contains SCRAM keys, and clients can use this listener: call with this broker's own \
                 login, or add the caller's principal to its super.users",
            ));
        }
        Ok(Response::new(iter(snapshot_chunks(&image)).map(Ok).boxed()))
    }

    async fn accept_recovery(
        &self,
        request: Request<AcceptRecoveryRequest>,
    ) -> Result<Response<AcceptRecoveryResponse>, Status> {
        let request = request.into_inner();
        self.check(request.hello.as_ref())?;
        let store = Arc::clone(&self.store);
        let replaces: Vec<Offset> = request.replaces.into_iter().map(Offset).collect();
        let accepted = tokio::task::spawn_blocking(move || {
            store.accept_recovery(Offset(request.recovery), replaces)
        })
        .await
        .unwrap_or_else(|error| Err(error.into()))
        .map_err(|error| {
            Status::unavailable(format!(
                "failed to record on disk that this broker has accepted `ottla quorum recover`: {error}"
            ))
        })?;
        Ok(Response::new(AcceptRecoveryResponse { accepted }))
    }
}
