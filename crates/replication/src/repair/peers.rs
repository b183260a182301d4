//! The client side of the `Repair` service.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use metadata::ClusterImage;
use protocol::grpc::v1::repair_client::RepairClient;
use protocol::grpc::v1::{
    RepairCopy, RepairGapReply, RepairGapRequest, RepairReadRequest, RepairScrubReply, RepairScrubRequest,
};
use protocol::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use tonic::{Response, Status};
use transport::{PeerChannel, Traffic};

use crate::streams::{LocalBroker, wire::partition_to_wire};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Why a call to another broker failed. The text follows "broker N".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PeerError {
    #[error("is not running")]
    NotRunning,
    #[error("cannot be used: {0}")]
    Failed(String),
}

/// The connections to other brokers. They are separate from the replication streams, which a repair must not delay.
pub(crate) struct RepairPeers {
    local: Arc<dyn LocalBroker>,
}

impl RepairPeers {
    pub(crate) fn new(local: Arc<dyn LocalBroker>) -> Self {
        Self { local }
    }

    pub(crate) async fn read_range(
        &self,
        image: &ClusterImage,
        broker: BrokerId,
        tp: TopicPartition,
        range: &Range<Offset>,
    ) -> Result<Vec<RepairCopy>, PeerError> {
        let request = RepairReadRequest {
            hello: Some(self.local.hello(broker)),
            partition: Some(partition_to_wire(tp)),
            start_offset: range.start.get(),
            end_offset: range.end.get(),
        };
        Ok(response(self.client(image, broker)?.read_range(request))
            .await?
            .copies)
    }

    pub(crate) async fn describe_gap(
        &self,
        image: &ClusterImage,
        (leader, epoch): (BrokerId, LeaderEpoch),
        tp: TopicPartition,
        start: Offset,
    ) -> Result<RepairGapReply, PeerError> {
        let request = RepairGapRequest {
            hello: Some(self.local.hello(leader)),
            partition: Some(partition_to_wire(tp)),
            leader_epoch: epoch.get(),
            start_offset: start.get(),
        };
        response(self.client(image, leader)?.describe_gap(request)).await
    }

    pub(crate) async fn scrub(
        &self,
        image: &ClusterImage,
        broker: BrokerId,
        tp: TopicPartition,
        start: Offset,
        end: Option<Offset>,
    ) -> Result<RepairScrubReply, PeerError> {
        let request = RepairScrubRequest {
            hello: Some(self.local.hello(broker)),
            partition: Some(partition_to_wire(tp)),
            start_offset: start.get(),
            end_offset: end.map(Offset::get),
        };
        response(self.client(image, broker)?.scrub(request)).await
    }

    fn client(&self, image: &ClusterImage, broker: BrokerId) -> Result<RepairClient<PeerChannel>, PeerError> {
        let registration = image.brokers.get(&broker).filter(|known| !known.fenced);
        let address = &registration.ok_or(PeerError::NotRunning)?.internal_address;
        let channel = self.local.dialer().channel(address, Traffic::Repair);
        let channel = channel.map_err(|error| PeerError::Failed(error.to_string()))?;
        // One batch may be as large as `max.message.bytes` ever was.
        Ok(RepairClient::new(channel).max_decoding_message_size(i32::MAX as usize))
    }
}

async fn response<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, PeerError> {
    match tokio::time::timeout(REQUEST_TIMEOUT, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(PeerError::Failed(status.message().to_owned())),
        Err(_) => Err(PeerError::Failed("the request timed out".to_owned())),
    }
}
