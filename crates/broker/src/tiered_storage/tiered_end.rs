//! Asks a partition's leader for the state with which a follower skips the uploaded records.

use std::time::Duration;

use futures::future::BoxFuture;
use protocol::grpc::v1::RelayTieredEndRequest;
use protocol::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use replication::{TieredEnd, TieredEndSource};
use storage::ProducerState;

use crate::peers::PeerConnections;

/// The timeout for the leader's response. It may have to read the batch headers of one segment.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The broker's [`TieredEndSource`].
#[derive(Debug)]
pub struct LeaderTieredEnds(pub PeerConnections);

impl TieredEndSource for LeaderTieredEnds {
    fn tiered_end(
        &self,
        leader: BrokerId,
        partition: TopicPartition,
        epoch: LeaderEpoch,
    ) -> BoxFuture<'static, Result<TieredEnd, String>> {
        let peer = self.0.client(leader);
        let request = RelayTieredEndRequest {
            hello: Some(self.0.hello(leader)),
            topic_id: partition.topic_id.to_vec().into(),
            partition: partition.partition.get(),
            leader_epoch: epoch.get(),
        };
        Box::pin(async move {
            let call = async { peer?.describe_tiered_end(request).await };
            let reply = tokio::time::timeout(TIMEOUT, call)
                .await
                .map_err(|_| "the request timed out".to_owned())?;
            let reply = reply.map_err(|status| status.message().to_owned())?.into_inner();
            Ok(TieredEnd {
                offset: Offset(reply.offset),
                producers: ProducerState::from_snapshot(&reply.producer_snapshot)
                    .map_err(|error| error.to_string())?,
            })
        })
    }
}
