//! The checks before a controller starts on a log from below the [floor](protocol::floor).
//!
//! The active controller raises such a log at once, and that cannot be undone. So a start after which the cluster could not serve is
//! refused here, before Raft runs, and the release that wrote the log can still use it. An old node that the probes miss stops the
//! controller with its first handshake (`crate::migration_guard`).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use futures::future::join_all;
use metadata::ClusterImage;
use metadata::access::has_node_address_acls;
use prost::Message;
use protocol::features::METADATA_FLOOR;
use protocol::grpc::v1::{MetadataEntry, ProbeReply};
use protocol::{BrokerId, floor};
use security::Principal;
use security::acl::{AclResource, AclSubject, Authorizer, CLUSTER, Operation, ResourceType};

use super::opening::OpenedRaftStorage;
use super::start_error::RaftStartError;
use super::state_machine::position;
use super::types::Payload;
use crate::event_loop::is_fresh;
use crate::identity::NodeIdentity;
use crate::prober;

/// The `metadata.version` from which ACLs apply to a controller listener that authenticates nobody. Those of a cluster below it
/// have never had to list every broker.
const ANONYMOUS_NODE_ACLS: i16 = 10;

/// How long a controller below the floor holds no election. A running old broker calls it many times meanwhile, also if that broker
/// rejects this controller's probes.
pub(super) const LISTENING_TIME: Duration = Duration::from_secs(2);

/// Refuses the start if the migration would lock nodes out. `authorizer` is set if it decides which anonymous callers are nodes.
pub(super) async fn check(
    identity: &NodeIdentity,
    opened: &OpenedRaftStorage,
    authorizer: Option<&Authorizer>,
) -> Result<(), RaftStartError> {
    let Some(image) = image_below_floor(opened).await else {
        return Ok(());
    };
    let voters: Vec<_> = opened
        .members
        .iter()
        .map(|&id| (id, opened.voters.address(id)))
        .collect();
    // This controller may only be late, and its ACLs out of date.
    if floor::is_reached(&probe_nodes(identity, &image, &voters).await).map_err(RaftStartError::OldRelease)? {
        return Ok(());
    }
    identity.migration.begin();
    let enables_acls = image.metadata_version() < ANONYMOUS_NODE_ACLS
        && has_node_address_acls(&image, &Principal::anonymous());
    match authorizer {
        Some(authorizer) if enables_acls => check_node_acls(&image, authorizer, &voters).await,
        _ => Ok(()),
    }
}

/// The metadata at the end of the log, if it is below the floor. Any entry may have been committed without this controller's knowledge.
async fn image_below_floor(opened: &OpenedRaftStorage) -> Option<ClusterImage> {
    let mut image = ClusterImage::clone(&opened.machine.watch().borrow());
    let mut next = opened.machine.last_applied().map_or(0, |id| id.index + 1);
    let end = opened.store.pointers().0.map_or(0, |last| last.index + 1);
    while image.metadata_version() < METADATA_FLOOR && next < end {
        // Raft reads the same entries, and reports those that are damaged.
        let entries = opened.store.read(next, end, 1 << 20).await.ok()?;
        next = entries.last()?.log_id.index + 1;
        for entry in entries {
            let decoded = match entry.payload {
                Payload::Normal(command) => Some(MetadataEntry::decode(command.entry).ok()?),
                Payload::Blank | Payload::Membership(_) => None,
            };
            let (offset, epoch) = position(entry.log_id).ok()?;
            image = image.into_folded(offset, epoch, decoded.as_ref()).ok()?.image;
        }
    }
    (image.metadata_version() < METADATA_FLOOR && !is_fresh(&image)).then_some(image)
}

/// The replies of the other voters and the registered brokers. A node that is down does not delay the migration.
async fn probe_nodes(
    identity: &NodeIdentity,
    image: &ClusterImage,
    voters: &[(BrokerId, String)],
) -> Vec<ProbeReply> {
    let voters = voters
        .iter()
        .map(|(id, address)| (*id, address, identity.dialer.to_controllers()));
    let brokers = image.brokers.values();
    let brokers = brokers.map(|broker| (broker.id, &broker.internal_address, identity.dialer.to_brokers()));
    let others = voters.chain(brokers).filter(|(id, ..)| *id != identity.node_id);
    let probes = others.map(async |(id, address, dialer)| {
        prober::identify_node(&dialer, address, identity.hello(Some(id))).await
    });
    join_all(probes).await.into_iter().flatten().collect()
}

/// Whether the voter, which has just answered a request for its vote, may help to elect this controller. An old release grants votes to
/// this one, and only a probe shows its release.
pub(super) async fn accepts_vote(identity: &NodeIdentity, voter: BrokerId, address: &str) -> bool {
    if !identity.migration.is_pending() {
        return true;
    }
    let reply = prober::identify_node(&identity.dialer, address, identity.hello(Some(voter))).await;
    reply.is_ok_and(|reply| identity.check_responder(reply.hello.as_ref()).is_ok())
}

async fn resolve(address: &str) -> Vec<IpAddr> {
    let resolved = tokio::net::lookup_host(address).await;
    resolved.into_iter().flatten().map(|found| found.ip()).collect()
}

/// Checks the addresses that the brokers advertise to nodes. A broker behind NAT may connect from another.
async fn check_node_acls(
    image: &ClusterImage,
    authorizer: &Authorizer,
    voters: &[(BrokerId, String)],
) -> Result<(), RaftStartError> {
    let brokers = image.brokers.values();
    let brokers = brokers.map(async |broker| (broker.id, resolve(&broker.internal_address).await));
    let sole_voter = match voters {
        [(id, address)] => Some((*id, resolve(address).await)),
        _ => None,
    };
    let denied = locked_out(image, authorizer, sole_voter.as_ref(), &join_all(brokers).await);
    if denied.is_empty() {
        return Ok(());
    }
    Err(RaftStartError::BrokersLockedOut(denied.join(", ")))
}

/// Describes the `brokers` that the controller listener would admit from none of their addresses.
fn locked_out(
    image: &ClusterImage,
    authorizer: &Authorizer,
    sole_voter: Option<&(BrokerId, Vec<IpAddr>)>,
    brokers: &[(BrokerId, Vec<IpAddr>)],
) -> Vec<String> {
    // A sole controller admits its own machine without an ACL only if it has a broker there, or is reached through loopback.
    let machine = sole_voter.map(|(id, addresses)| {
        let is_open = image.brokers.contains_key(id) || addresses.iter().any(IpAddr::is_loopback);
        (addresses, is_open)
    });
    let principal = Principal::anonymous();
    let is_admitted = |&address: &IpAddr| {
        let caller = AclSubject {
            principal: &principal,
            groups: &security::Groups::None,
            address,
        };
        let cluster = AclResource {
            resource_type: ResourceType::Cluster,
            name: CLUSTER,
        };
        let decision = authorizer.decide(&image.acls, caller, Operation::ClusterAction, cluster);
        decision.is_allowed()
            || address == Ipv4Addr::LOCALHOST
            || address == Ipv6Addr::LOCALHOST
            || machine.is_some_and(|(own, is_open)| is_open && own.contains(&address))
    };
    let denied = brokers.iter().filter_map(|(id, advertised)| {
        // A broker that advertises a loopback address connects from the address at which it reaches the controller.
        let addresses = match machine {
            Some((own, false)) if advertised.iter().any(IpAddr::is_loopback) => own,
            _ => advertised,
        };
        let first = addresses.first()?;
        (!addresses.iter().any(is_admitted)).then(|| format!("broker {id} at {first}"))
    });
    denied.collect()
}

#[cfg(test)]
mod tests;
