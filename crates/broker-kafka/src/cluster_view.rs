//! The broker and leader metadata advertised to one listener's clients.

use kafka_protocol::messages::BrokerId as WireBrokerId;
use metadata::{BrokerRegistration, Endpoint, PartitionRegistration};
use protocol::{BrokerId, ErrorCode, LeaderEpoch};

use broker::service::ClusterNodesView;

/// A broker's advertised address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NodeAddress {
    pub(crate) id: BrokerId,
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) rack: Option<String>,
}

fn endpoint<'a>(broker: &'a BrokerRegistration, listener: &str) -> Option<&'a Endpoint> {
    broker
        .endpoints
        .iter()
        .find(|endpoint| endpoint.listener == listener)
}

/// The broker's address on `listener`, if it has one.
pub(crate) fn address(broker: &BrokerRegistration, listener: &str) -> Option<NodeAddress> {
    let endpoint = endpoint(broker, listener)?;
    Some(NodeAddress {
        id: broker.id,
        host: endpoint.host.clone(),
        port: endpoint.port,
        rack: broker.rack.clone(),
    })
}

/// Every live broker that clients of `listener` can reach.
pub(crate) fn live_nodes(nodes: ClusterNodesView<'_>, listener: &str) -> Vec<NodeAddress> {
    nodes
        .live()
        .filter_map(|broker| address(broker, listener))
        .collect()
}

/// A partition as advertised to one listener's clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PartitionView {
    /// The leader, or an error if it is down or has no address on the listener.
    pub(crate) leader: Result<BrokerId, ErrorCode>,
    /// The offline replicas.
    pub(crate) offline_replicas: Vec<BrokerId>,
}

impl PartitionView {
    /// The leader id for a response, or −1 if there is no leader.
    pub(crate) fn wire_leader(&self) -> WireBrokerId {
        WireBrokerId(self.leader.map_or(-1, BrokerId::get))
    }
}

/// Builds the description of a partition that is reported to clients of `listener`.
pub(crate) fn partition(
    nodes: ClusterNodesView<'_>,
    listener: &str,
    partition: &PartitionRegistration,
) -> PartitionView {
    let live = |id: BrokerId| nodes.get(id).filter(|broker| !broker.fenced);
    let leader = match partition.leader.and_then(live) {
        None => Err(ErrorCode::LeaderNotAvailable),
        Some(broker) if endpoint(broker, listener).is_none() => Err(ErrorCode::ListenerNotFound),
        Some(broker) => Ok(broker.id),
    };
    let offline_replicas = partition
        .replicas
        .iter()
        .copied()
        .filter(|&id| nodes.is_replica_offline(partition, id))
        .collect();
    PartitionView {
        leader,
        offline_replicas,
    }
}

/// Converts broker ids to the codec's type.
pub(crate) fn wire_ids(ids: &[BrokerId]) -> Vec<WireBrokerId> {
    ids.iter().map(|id| WireBrokerId(id.get())).collect()
}

/// Splits a controller's `host:port`. An IPv6 address loses its brackets.
pub(crate) fn split_address(address: &str) -> Option<(String, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']).to_owned(), port.parse().ok()?))
}

/// The current leader and leader epoch to report to a client that sent its request to the wrong broker (KIP-951).
/// Nothing is reported for a leaderless partition, because librdkafka would count the entry and then read uninitialized
/// memory.
pub(crate) fn leader_hint(partition: &PartitionRegistration) -> Option<(BrokerId, LeaderEpoch)> {
    Some((partition.leader?, partition.leader_epoch))
}

/// The addresses of the brokers in `ids`, without duplicates.
pub(crate) fn addresses_of(
    nodes: ClusterNodesView<'_>,
    listener: &str,
    ids: impl IntoIterator<Item = BrokerId>,
) -> Vec<NodeAddress> {
    let mut ids: Vec<BrokerId> = ids.into_iter().collect();
    ids.sort_unstable();
    ids.dedup();
    ids.into_iter()
        .filter_map(|id| address(nodes.get(id)?, listener))
        .collect()
}

/// The controller id reported to clients: this broker if it is live, otherwise any live broker. Every broker forwards
/// admin requests to the real controller.
pub(crate) fn advertised_controller_id(
    nodes: ClusterNodesView<'_>,
    listener: &str,
    me: BrokerId,
) -> Option<BrokerId> {
    let nodes = live_nodes(nodes, listener);
    nodes
        .iter()
        .find(|node| node.id == me)
        .or_else(|| nodes.first())
        .map(|node| node.id)
}

#[cfg(test)]
mod tests {
    use protocol::PartitionEpoch;

    use super::*;

    #[test]
    fn a_leaderless_partition_has_no_leader_hint() {
        let mut partition = PartitionRegistration {
            replicas: vec![BrokerId(1), BrokerId(2)],
            directories: Vec::new(),
            isr: vec![BrokerId(2)],
            elr: Vec::new(),
            leader: Some(BrokerId(2)),
            leader_epoch: LeaderEpoch(4),
            partition_epoch: PartitionEpoch(9),
            adding: Vec::new(),
            removing: Vec::new(),
        };
        assert_eq!(leader_hint(&partition), Some((BrokerId(2), LeaderEpoch(4))));
        partition.leader = None;
        assert_eq!(leader_hint(&partition), None);
    }
}
