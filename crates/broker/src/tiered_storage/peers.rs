//! The calls between the replicas of a tiered partition.

use std::time::Duration;

use futures::future::BoxFuture;
use protocol::grpc::v1::{RelayTieredEndRequest, RelayTieredFollowerReply, RelayTieredFollowerRequest};
use protocol::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use replication::{TierPeers, TieredEnd};
use storage::ProducerState;

use crate::peers::PeerConnections;

/// The timeout for a response. It may have to read the batch headers of one segment.
const TIMEOUT: Duration = Duration::from_secs(30);

async fn within_timeout<T>(
    call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
) -> Result<T, String> {
    let reply = tokio::time::timeout(TIMEOUT, call)
        .await
        .map_err(|_| "the request timed out".to_owned())?;
    Ok(reply.map_err(|status| status.message().to_owned())?.into_inner())
}

/// The broker's [`TierPeers`].
#[derive(Debug)]
pub struct RelayTierPeers(pub PeerConnections);

impl TierPeers for RelayTierPeers {
    fn use_follower(
        &self,
        follower: BrokerId,
        mut request: RelayTieredFollowerRequest,
    ) -> BoxFuture<'static, Result<RelayTieredFollowerReply, String>> {
        let peer = self.0.client(follower);
        request.hello = Some(self.0.hello(follower));
        Box::pin(within_timeout(
            async move { peer?.use_tiered_follower(request).await },
        ))
    }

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
            let reply = within_timeout(async { peer?.describe_tiered_end(request).await }).await?;
            Ok(TieredEnd {
                offset: Offset(reply.offset),
                producers: ProducerState::from_snapshot(&reply.producer_snapshot)
                    .map_err(|error| error.to_string())?,
            })
        })
    }
}
