//! Runs requests at partition leaders and coordinators, on this broker or on another one.
//!
//! `LeaderAndCoordinatorRouter` executes a client's request at the partition leader or group coordinator. Among Kafka requests only
//! OffsetFetch is relayed; for gRPC, all produce, fetch and commit calls are. The request runs locally or on another
//! broker (`proto/ottla/v1/relay.proto`). That broker serves or rejects it but never forwards it, so calls cannot loop.
//!
//! Only group requests are retried here. For appends and reads, the caller decides whether a retry is safe.

mod add_partitions;
pub mod local;
mod markers;
pub mod share;
pub mod transactions;
pub mod watch;
pub mod wire;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use protocol::grpc::v1::{RelayAppendRequest, RelayReadRequest};
use protocol::{BrokerId, ErrorCode, LeaderEpoch, Offset, TopicPartition};
use replication::{Acks, FetchedRecords};
use tokio::time::{Instant, timeout_at};
use tonic::{Code, Status};

use crate::{
    context::BrokerContext,
    partitions::{append::AppendError, read::FetchLimits},
};

pub use add_partitions::{AddOrVerifyPartitions, add_or_verify_locally, join};
pub use markers::{write_markers, write_markers_locally};
pub use wire::{acks, code_of, isolation, kafka_error};

/// The time that this broker waits beyond the timeout that it sends to another broker, so that the other broker's own
/// timeout error arrives first.
const MARGIN: Duration = Duration::from_millis(500);
/// The time allowed for a read's response, in addition to its long-poll wait.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// Routes requests to leaders and coordinators. Clones share the connections.
#[derive(Clone, Debug)]
pub(crate) struct LeaderAndCoordinatorRouter {
    broker: Arc<BrokerContext>,
}

/// A batch that was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendedBatch {
    pub base_offset: Offset,
    /// The leader's timestamp in milliseconds since the Unix epoch, if the topic uses `LogAppendTime`.
    pub log_append_time: Option<i64>,
}

/// One partition to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionReadRequest {
    pub tp: TopicPartition,
    pub from: Offset,
    /// The leader epoch of the last record that the reader has, with which the leader detects log divergence.
    pub last_epoch: Option<LeaderEpoch>,
}

impl LeaderAndCoordinatorRouter {
    pub(crate) fn new(broker: Arc<BrokerContext>) -> Self {
        Self { broker }
    }

    /// Appends one batch on `leader`, waiting until `deadline`. After NETWORK_EXCEPTION or REQUEST_TIMED_OUT, the batch
    /// may have been written.
    pub(crate) async fn append(
        &self,
        leader: BrokerId,
        tp: TopicPartition,
        batch: Bytes,
        acks: Acks,
        deadline: Instant,
    ) -> Result<AppendedBatch, AppendError> {
        if leader == self.broker.config.node_id {
            return local::append(&self.broker, tp, batch, acks, deadline).await;
        }
        let mut peer = self
            .broker
            .peers
            .append_client(leader)
            .map_err(|why| unreachable_error(leader, &why))?;
        let left = deadline.saturating_duration_since(Instant::now());
        let request = RelayAppendRequest {
            hello: Some(self.broker.peers.hello(leader)),
            topic_id: Bytes::copy_from_slice(tp.topic_id.0.as_bytes()),
            partition: tp.partition.get(),
            batch,
            acks: wire::acks_to_wire(acks).into(),
            timeout_ms: left.as_millis() as u32,
            audit_events: false,
        };
        match timeout_at(deadline + MARGIN, peer.append(request)).await {
            Ok(Ok(reply)) => wire::appended(reply.into_inner()),
            Ok(Err(status)) => Err(unreachable_error(leader, &status)),
            Err(_) => Err(AppendError::new(
                ErrorCode::RequestTimedOut,
                format!("the request to broker {leader} timed out"),
            )),
        }
    }

    /// Reads from `leader`. Returns one result per read, in order.
    pub(crate) async fn read(
        &self,
        leader: BrokerId,
        reads: &[PartitionReadRequest],
        limits: FetchLimits,
    ) -> Vec<Result<FetchedRecords, ErrorCode>> {
        if leader == self.broker.config.node_id {
            return local::read(&self.broker, reads, limits).await;
        }
        let failed = |error: ErrorCode| vec![Err(error); reads.len()];
        let Ok(mut peer) = self.broker.peers.client(leader) else {
            return failed(ErrorCode::NetworkException);
        };
        let now = Instant::now();
        let wait = limits
            .wait_until
            .map_or(Duration::ZERO, |until| until.saturating_duration_since(now));
        let request = RelayReadRequest {
            hello: Some(self.broker.peers.hello(leader)),
            partitions: reads.iter().map(wire::read_to_wire).collect(),
            isolation: wire::isolation_to_wire(limits.isolation).into(),
            max_bytes: limits.max_bytes as u32,
            wait_ms: wait.as_millis() as u32,
        };
        let reply = match timeout_at(now + wait + READ_TIMEOUT, peer.read(request)).await {
            Ok(Ok(reply)) => reply.into_inner().partitions,
            Ok(Err(status)) => {
                tracing::debug!(%leader, %status, "a read that was forwarded to another broker failed");
                return failed(ErrorCode::NetworkException);
            }
            Err(_) => return failed(ErrorCode::RequestTimedOut),
        };
        if reply.len() != reads.len() {
            tracing::warn!(%leader, "another broker's response does not match the requested partitions");
            return failed(ErrorCode::UnknownServerError);
        }
        reply.into_iter().map(wire::records).collect()
    }
}

fn unreachable_error(broker: BrokerId, status: &Status) -> AppendError {
    AppendError::new(
        ErrorCode::NetworkException,
        format!("broker {broker}: {}", status.message()),
    )
}

/// Whether a retry would fail in the same way, because the call is unimplemented, invalid, or has an oversized request
/// or response.
pub(crate) fn is_permanent(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::OutOfRange | Code::ResourceExhausted | Code::Unimplemented | Code::InvalidArgument
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permanent_failures_are_not_retried() {
        for code in [
            Code::OutOfRange,
            Code::ResourceExhausted,
            Code::Unimplemented,
            Code::InvalidArgument,
        ] {
            assert!(is_permanent(&Status::new(code, "")), "{code}");
        }
        for code in [
            Code::Unavailable,
            Code::Cancelled,
            Code::Unknown,
            Code::DeadlineExceeded,
        ] {
            assert!(!is_permanent(&Status::new(code, "")), "{code}");
        }
    }
}
