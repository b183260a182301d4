//! Asks every broker and controller which feature levels it supports.

use std::time::Duration;

use futures::future::join_all;
use metadata::ClusterImage;
use protocol::grpc::v1::ProbeRequest;
use protocol::grpc::v1::node_client::NodeClient;
use protocol::{BrokerId, IncarnationId};
use tokio::time::timeout;
use transport::Dialer;

use crate::decisions::{FeatureSupportByNode, SupportedFeatureLevels};
use crate::identity::NodeIdentity;
use crate::raft::QuorumView;

/// The timeout for asking a node which feature levels it supports. A node that takes longer counts as down.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Asks the nodes for their supported feature levels. Returns every node's response, including this node's.
pub(crate) async fn query_all_brokers(
    identity: &NodeIdentity,
    image: &ClusterImage,
    quorum: &QuorumView,
) -> FeatureSupportByNode {
    let brokers = image
        .brokers
        .values()
        .map(|broker| (broker.id, &broker.internal_address, identity.dialer.to_brokers()));
    let controllers = quorum
        .members
        .iter()
        .map(|member| (member.node_id, &member.address, identity.dialer.to_controllers()));
    let responses = controllers.chain(brokers).map(async |(node, address, dialer)| {
        let requested = timeout(TIMEOUT, query_node(identity, &dialer, node, address)).await;
        (node, requested.ok().flatten())
    });
    join_all(responses).await.into_iter().collect()
}

async fn query_node(
    identity: &NodeIdentity,
    dialer: &Dialer,
    node: BrokerId,
    address: &str,
) -> Option<SupportedFeatureLevels> {
    let channel = crate::prober::connect(dialer, address).await.ok()?;
    let request = ProbeRequest {
        hello: Some(identity.hello(Some(node))),
    };
    let hello = NodeClient::new(channel)
        .probe(request)
        .await
        .ok()?
        .into_inner()
        .hello?;
    Some(SupportedFeatureLevels {
        incarnation: IncarnationId::from_slice(&hello.incarnation_id)?,
        features: hello.features,
    })
}
