//! Decides when the authorizer applies to the node services of a controller listener that authenticates nobody.
//!
//! Kafka's voters elect a leader before they have ACLs, so several of them need `User:ANONYMOUS` as a super user. Only
//! a sole controller can limit anonymous ClusterAction to the brokers' addresses, and that limit holds here too. A cluster
//! without such an ACL does not work in Kafka. It relies on a private port, as do those with a separate internal port.

use std::net::IpAddr;

use metadata::{BrokerRegistration, ClusterImage};
use protocol::features::ANONYMOUS_NODE_ACLS;
use protocol::grpc::v1::QuorumVoter;
use security::acl::{AclResource, CLUSTER, Operation, ResourceType};
use tokio::sync::watch;
use transport::HostPort;

use super::Peer;

/// What the policy of a controller listener knows about its controller.
#[derive(Debug)]
pub struct ControllerListenerAccess {
    /// The addresses of the controller's machine. No ACL locks out the node's own broker, or the request that corrects
    /// the ACL.
    pub own_addresses: Vec<IpAddr>,
    /// The quorum's voters.
    pub voters: watch::Receiver<Vec<QuorumVoter>>,
}

impl ControllerListenerAccess {
    /// Whether the unauthenticated `peer` needs ClusterAction.
    pub(super) fn needs_acl(&self, peer: &Peer, image: &ClusterImage) -> bool {
        let cluster = AclResource {
            resource_type: ResourceType::Cluster,
            name: CLUSTER,
        };
        self.voters.borrow().len() <= 1
            && !self.own_addresses.contains(&peer.address.ip().to_canonical())
            && image.metadata_version() >= ANONYMOUS_NODE_ACLS
            && image
                .acls
                .allows_from_some_host(&peer.principal, Operation::ClusterAction, cluster)
            && image.brokers.values().any(|broker| has_shared_listener(broker))
    }
}

fn has_shared_listener(broker: &BrokerRegistration) -> bool {
    let mut endpoints = broker.endpoints.iter();
    endpoints.any(|endpoint| {
        HostPort::new(endpoint.host.as_str(), endpoint.port).to_string() == broker.internal_address
    })
}
