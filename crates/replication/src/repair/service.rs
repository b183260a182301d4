//! The server side of the `Repair` service, on the inter-broker listener.

use std::sync::Arc;

use protocol::grpc::v1::repair_server::{Repair, RepairServer};
use protocol::grpc::v1::{
    InternalHello, RepairGapReply, RepairGapRequest, RepairReadReply, RepairReadRequest, RepairScrubReply,
    RepairScrubRequest, StreamPartition,
};
use protocol::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use tonic::{Request, Response, Status};

use super::source::read_strays;
use crate::ReplicaManager;
use crate::streams::{LocalBroker, wire::partition_from_wire};

/// The number of bytes that one `Scrub` call verifies.
const SCRUB_BYTES: u64 = 8 << 20;

/// The gRPC service through which other brokers read and verify this broker's replicas.
#[derive(Clone)]
pub struct RepairService {
    pub(crate) local: Arc<dyn LocalBroker>,
    pub(crate) replicas: Arc<ReplicaManager>,
}

impl std::fmt::Debug for RepairService {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RepairService").finish_non_exhaustive()
    }
}

impl RepairService {
    /// Wraps the service for the inter-broker listener.
    pub fn into_server(self) -> RepairServer {
        RepairServer::new(self)
    }

    /// Validates the common fields of a request, and returns the caller and the partition.
    fn accept(
        &self,
        hello: Option<InternalHello>,
        partition: Option<StreamPartition>,
    ) -> Result<(BrokerId, TopicPartition), Status> {
        let (Some(hello), Some(partition)) = (hello, partition) else {
            return Err(Status::invalid_argument(
                "the request must name its sender and a partition",
            ));
        };
        self.local.check(&hello)?;
        let tp =
            partition_from_wire(&partition).map_err(|error| Status::invalid_argument(error.to_string()))?;
        Ok((BrokerId(hello.node_id), tp))
    }
}

fn unavailable(error: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("its replica is not available: {error}"))
}

#[tonic::async_trait]
impl Repair for RepairService {
    async fn read_range(
        &self,
        request: Request<RepairReadRequest>,
    ) -> Result<Response<RepairReadReply>, Status> {
        let request = request.into_inner();
        let (_, tp) = self.accept(request.hello, request.partition)?;
        let range = Offset(request.start_offset)..Offset(request.end_offset);
        // An empty range asks only for the epoch at its end.
        if range.start < Offset::ZERO || range.end < range.start {
            return Err(Status::invalid_argument(format!(
                "invalid offset range {} to {}",
                range.start, range.end
            )));
        }
        let mut copies = Vec::new();
        if let Ok(replica) = self.replicas.partition(tp) {
            copies.push(
                replica
                    .read_for_repair(range.clone())
                    .await
                    .map_err(unavailable)?,
            );
        }
        if !copies.iter().any(|copy| copy.is_intact) {
            copies.extend(
                read_strays(self.replicas.shared(), tp, range)
                    .await
                    .map_err(unavailable)?,
            );
        }
        Ok(Response::new(RepairReadReply { copies }))
    }

    async fn describe_gap(
        &self,
        request: Request<RepairGapRequest>,
    ) -> Result<Response<RepairGapReply>, Status> {
        let request = request.into_inner();
        let (follower, tp) = self.accept(request.hello, request.partition)?;
        let replica = self.replicas.partition(tp).map_err(unavailable)?;
        let gap = replica.describe_gap(
            follower,
            LeaderEpoch(request.leader_epoch),
            Offset(request.start_offset),
        );
        gap.await.map(Response::new).map_err(unavailable)
    }

    async fn scrub(
        &self,
        request: Request<RepairScrubRequest>,
    ) -> Result<Response<RepairScrubReply>, Status> {
        let request = request.into_inner();
        let (_, tp) = self.accept(request.hello, request.partition)?;
        let replica = self.replicas.partition(tp).map_err(unavailable)?;
        let end = request
            .end_offset
            .map_or_else(|| replica.offsets().log_end, Offset);
        let verified = replica
            .scrub(Offset(request.start_offset), end, SCRUB_BYTES)
            .await
            .map_err(unavailable)?;
        self.replicas.pace_verification(verified.bytes).await;
        if verified.next.is_none() {
            replica.repair_now().await;
        }
        Ok(Response::new(RepairScrubReply {
            next_offset: verified.next.map(Offset::get),
            end_offset: end.get(),
            is_damaged: replica.needs_repair() || !replica.log().unexplained_gaps().is_empty(),
        }))
    }
}
