//! Decides when the authorizer applies to the node services of a controller listener that authenticates nobody.
//!
//! As in Kafka, ACLs can limit anonymous ClusterAction to the nodes' addresses. A cluster without such an ACL relies on
//! a private port, as do those with a separate internal port.
//!
//! No ACL may prevent an election, because only a quorum can correct the ACL. The voters cannot be recognized by their
//! addresses: they move, and behind NAT they connect from other addresses than they advertise. So the ACLs apply to Raft
//! only during a leader's lease, when the quorum works without the caller.

use std::fmt;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use metadata::ClusterImage;
use metadata::access::has_node_address_acls;
use protocol::IncarnationId;
use protocol::grpc::v1::QuorumVoter;
use tokio::sync::watch;

use super::Peer;

const RAFT: &str = "/ottla.v1.Raft/";
pub(super) const APPEND_ENTRIES: &str = "/ottla.v1.Raft/AppendEntries";
const PROBE: &str = "/ottla.v1.Node/Probe";
/// How long a follower relies on a leader's last call. Raft grants no vote for that long either.
const FOLLOWER_LEASE: Duration = Duration::from_millis(500);

/// What the policy of a controller listener knows about its controller.
pub struct ControllerListenerAccess {
    /// No ACL locks out the controller's own admin service, through which the ACL can be corrected.
    own_process: IncarnationId,
    /// The addresses of the controller's machine.
    own_addresses: Vec<IpAddr>,
    /// Whether a broker is known to connect from those addresses. Kafka would need an ACL that admits them too.
    has_local_broker: bool,
    voters: watch::Receiver<Vec<QuorumVoter>>,
    holds_lease: Box<dyn Fn() -> bool + Send + Sync>,
    /// When a leader that the ACLs allow called last.
    leader_seen: Mutex<Option<Instant>>,
}

impl fmt::Debug for ControllerListenerAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ControllerListenerAccess").finish_non_exhaustive()
    }
}

impl ControllerListenerAccess {
    /// `holds_lease` tells whether this controller holds Raft's leader lease.
    pub fn new(
        own_process: IncarnationId,
        own_addresses: Vec<IpAddr>,
        has_local_broker: bool,
        voters: watch::Receiver<Vec<QuorumVoter>>,
        holds_lease: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Self {
        Self {
            own_process,
            own_addresses,
            has_local_broker,
            voters,
            holds_lease: Box::new(holds_lease),
            leader_seen: Mutex::new(None),
        }
    }

    /// Records a call from a leader that the ACLs allow.
    pub(super) fn note_leader(&self) {
        *self.leader_seen.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    /// Whether the quorum may depend on a call of `path` now, so that no ACL applies to it.
    pub(super) fn is_exempt(&self, path: &str) -> bool {
        match path {
            // Voters identify each other with probes, which change nothing.
            PROBE => !self.leads_alone(),
            _ => path.starts_with(RAFT) && !self.has_leader(),
        }
    }

    pub(super) fn is_own_process(&self, process: Option<IncarnationId>) -> bool {
        process == Some(self.own_process)
    }

    fn leads_alone(&self) -> bool {
        let voters = self.voters.borrow().len();
        voters <= 1 && (self.holds_lease)()
    }

    fn has_leader(&self) -> bool {
        let seen = *self.leader_seen.lock().unwrap_or_else(PoisonError::into_inner);
        seen.is_some_and(|seen| seen.elapsed() < FOLLOWER_LEASE) || (self.holds_lease)()
    }

    /// Whether the unauthenticated `peer` needs ClusterAction.
    pub(super) fn needs_acl(&self, peer: &Peer, image: &ClusterImage) -> bool {
        let may_be_local_node = self.own_addresses.contains(&peer.address.ip().to_canonical())
            && (self.has_local_broker || !self.leads_alone());
        !may_be_local_node && has_node_address_acls(image, &peer.principal)
    }
}
