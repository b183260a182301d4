//! Decides which of a broker's node services an authenticated caller may use.
//!
//! In Kafka, ClusterAction on a broker's listener allows replication. It does not allow writing records, acting for
//! another client or reading credentials. The services that do so need more on a listener that also serves clients.

use metadata::ClusterImage;
use protocol::IncarnationId;

/// The methods that any node may forward to a port without clients. They change nothing, and are needed during an
/// outage of the controllers, when a broker may not know its peers' registrations.
pub(super) const DIAGNOSIS: [&str; 2] = ["/ottla.v1.Admin/DescribeBroker", "/ottla.v1.Admin/DiagnoseBroker"];

/// A request extension with the rights of a caller that was admitted to a node service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeCallRights {
    /// Whether the caller is a node that has authorized the client for which it calls. Any other caller's admin
    /// requests are authorized as its own principal.
    pub forwards_for_clients: bool,
    /// Whether the caller may read SCRAM keys.
    pub reads_credentials: bool,
}

/// What a caller has proved, from the most to the least trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallerKind {
    /// The process of a registered broker or of the active controller.
    Member,
    /// A super user, or the holder of a node certificate.
    Trusted,
    /// A caller with ClusterAction and this node's own login or certificate name, such as `ottla quorum recover`.
    NodePrincipal,
    /// A caller with ClusterAction and Alter on a listener without logins.
    Administrator,
    /// A caller with ClusterAction.
    Replicator,
    /// Any other caller.
    Client,
}

impl CallerKind {
    /// Whether the caller may use the gRPC method at `path` on a listener that also serves clients.
    pub(super) fn may_call(self, path: &str, has_authorizer: bool) -> bool {
        let service = path
            .strip_prefix("/ottla.v1.")
            .and_then(|rest| rest.split('/').next());
        let replicates = matches!(service, Some("Node" | "Replication"));
        match self {
            Self::Member | Self::Trusted => true,
            Self::NodePrincipal | Self::Administrator => {
                replicates || service == Some("AppliedMetadata") || !has_authorizer
            }
            Self::Replicator => replicates,
            Self::Client => false,
        }
    }

    /// `is_private` says that no client's credentials open the listener.
    pub(super) fn rights(self, is_private: bool) -> NodeCallRights {
        NodeCallRights {
            forwards_for_clients: self == Self::Member,
            reads_credentials: is_private
                || matches!(self, Self::Member | Self::Trusted | Self::NodePrincipal),
        }
    }
}

/// Whether a caller that proved the incarnation `process` is a broker of the cluster.
pub(super) fn is_broker(image: &ClusterImage, process: Option<IncarnationId>) -> bool {
    let mut brokers = image.brokers.values();
    brokers.any(|broker| Some(broker.incarnation) == process)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_action_allows_neither_writes_nor_admin_requests() {
        for kind in [
            CallerKind::NodePrincipal,
            CallerKind::Administrator,
            CallerKind::Replicator,
        ] {
            assert!(kind.may_call("/ottla.v1.Replication/Replicate", true));
            for path in [
                "/ottla.v1.Relay/Append",
                "/ottla.v1.Admin/AddAcls",
                "/ottla.v1.Future/Call",
            ] {
                assert!(!kind.may_call(path, true), "{kind:?} {path}");
            }
            assert!(!kind.rights(true).forwards_for_clients);
        }
    }

    #[test]
    fn an_application_reads_no_credentials_even_without_an_authorizer() {
        assert!(!CallerKind::Replicator.may_call("/ottla.v1.AppliedMetadata/Read", false));
        assert!(!CallerKind::Administrator.rights(false).reads_credentials);
    }
}
