//! Tells other nodes all that this broker knows of the cluster. It may be what is left of the metadata when most controllers
//! are lost for good: `ottla quorum recover` asks every broker.

use std::sync::Arc;

use futures::StreamExt;
use futures::stream::{BoxStream, iter};
use metadata::{ClusterImage, snapshot_entries};
use protocol::grpc::v1::applied_metadata_server::{AppliedMetadata, AppliedMetadataServer};
use protocol::grpc::v1::{AppliedMetadataRequest, SnapshotChunk};
use tonic::{Request, Response, Status};

use crate::identity::NodeIdentity;
use crate::session::ImageStore;

/// The AppliedMetadata service of a broker.
#[derive(Debug)]
pub(crate) struct AppliedMetadataService {
    identity: Arc<NodeIdentity>,
    images: ImageStore,
}

impl AppliedMetadataService {
    pub(crate) fn server(identity: Arc<NodeIdentity>, images: ImageStore) -> AppliedMetadataServer<Self> {
        AppliedMetadataServer::new(Self { identity, images })
    }
}

#[tonic::async_trait]
impl AppliedMetadata for AppliedMetadataService {
    type ReadStream = BoxStream<'static, Result<SnapshotChunk, Status>>;

    async fn accept_recovery(
        &self,
        _: Request<protocol::grpc::v1::AcceptRecoveryRequest>,
    ) -> Result<Response<protocol::grpc::v1::AcceptRecoveryResponse>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn read(
        &self,
        request: Request<AppliedMetadataRequest>,
    ) -> Result<Response<Self::ReadStream>, Status> {
        let hello = request.into_inner().hello;
        let hello = hello.ok_or_else(|| Status::invalid_argument("the request has no greeting"))?;
        self.identity.check(&hello)?;
        let image = self.images.current();
        if image.offset.is_none() {
            return Err(Status::unavailable("it has no metadata yet"));
        }
        Ok(Response::new(iter(chunks(&image)).map(Ok).boxed()))
    }
}

/// The image as a snapshot, made as it is sent.
fn chunks(image: &ClusterImage) -> impl Iterator<Item = SnapshotChunk> + use<> {
    let (header, entries) = snapshot_entries(image);
    let first = SnapshotChunk {
        header: Some(header),
        ..SnapshotChunk::default()
    };
    let entries = entries.map(|entry| SnapshotChunk {
        entry: Some(entry),
        ..SnapshotChunk::default()
    });
    let last = SnapshotChunk {
        last: true,
        ..SnapshotChunk::default()
    };
    [first].into_iter().chain(entries).chain([last])
}
