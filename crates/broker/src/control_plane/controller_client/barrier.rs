//! Linearizable reads of the metadata: an image that contains everything committed before the call.
//!
//! A broker needs a read barrier before it treats something missing from its image as absent, because the image may lag
//! by any amount. The active controller handles an empty request, which it does only under its Raft lease, and returns
//! the committed offset.

use std::sync::Arc;
use std::time::Duration;

use metadata::ClusterImage;
use protocol::Offset;
use protocol::grpc::v1::AlterConfigsRequest;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};

use super::{ControllerClient, RetrySafety, WaitForLocalMetadataPolicy};

/// The combined timeout for the controller's response and for this broker to catch up.
const TIMEOUT: Duration = Duration::from_secs(2);
/// How long metadata read barriers fail immediately after one has failed, so that a request for many groups does not
/// wait for the controller once per group.
const BACKOFF: Duration = Duration::from_millis(100);

/// The broker could not confirm in time that its metadata is current.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this broker cannot confirm that its metadata is current; retry in a moment")]
pub struct MetadataReadBarrierTimeout;

/// Fetches the committed metadata offset from the active controller, so that a read can wait until this broker has
/// caught up. Concurrent callers share one request.
#[derive(Debug, Default)]
pub(super) struct MetadataReadBarrier {
    /// When the last successful request to the controller was sent, and the committed metadata offset that it returned.
    last: Mutex<Option<(Instant, Offset)>>,
    failed_at: parking_lot::Mutex<Option<Instant>>,
}

impl ControllerClient {
    /// Returns a metadata image that this broker has applied and that contains everything committed before this call.
    pub(crate) async fn current_image(&self) -> Result<Arc<ClusterImage>, MetadataReadBarrierTimeout> {
        let deadline = Instant::now() + TIMEOUT;
        let offset = self.committed_offset(deadline).await?;
        let applied = self.images.wait_for_offset(offset, deadline).await;
        applied.map_err(|_| MetadataReadBarrierTimeout)
    }

    /// Like [`Self::current_image`], returns a metadata image that contains everything committed before this call, but
    /// does not wait until this broker's replicas have applied it.
    pub(crate) async fn current_received_image(
        &self,
    ) -> Result<Arc<ClusterImage>, MetadataReadBarrierTimeout> {
        let deadline = Instant::now() + TIMEOUT;
        let offset = self.committed_offset(deadline).await?;
        let received = self.images.wait_until_received(offset, deadline).await;
        received.ok_or_else(|| self.barrier.fail())
    }

    async fn committed_offset(&self, deadline: Instant) -> Result<Offset, MetadataReadBarrierTimeout> {
        let called = Instant::now();
        if self.is_cut_off()
            || self
                .barrier
                .failed_at
                .lock()
                .is_some_and(|at| called < at + BACKOFF)
        {
            return Err(MetadataReadBarrierTimeout);
        }
        let last = timeout_at(deadline, self.barrier.last.lock()).await;
        let mut last = last.map_err(|_| MetadataReadBarrierTimeout)?;
        if let Some((sent, offset)) = *last
            && sent > called
        {
            return Ok(offset);
        }
        let sent = Instant::now();
        // Controllers of every release support this request, and it changes nothing.
        let request = AlterConfigsRequest {
            validate_only: true,
            ..AlterConfigsRequest::default()
        };
        let reply = self.call(
            request,
            deadline,
            RetrySafety::Idempotent,
            WaitForLocalMetadataPolicy::Response,
            async |mut rpc, request| rpc.alter_configs(request).await.map(tonic::Response::into_inner),
        );
        let header = reply.await.ok().and_then(|reply| reply.header);
        let offset = Offset(header.ok_or_else(|| self.barrier.fail())?.committed_offset);
        *last = Some((sent, offset));
        Ok(offset)
    }
}

impl MetadataReadBarrier {
    fn fail(&self) -> MetadataReadBarrierTimeout {
        *self.failed_at.lock() = Some(Instant::now());
        MetadataReadBarrierTimeout
    }
}
