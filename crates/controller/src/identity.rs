//! This controller's identity, which it sends in the handshake message (hello) of every call to another node, and the
//! validation of a peer's handshake.

use protocol::grpc::v1::InternalHello;
use protocol::hello::{HandshakeMismatch, LocalNodeIdentity};
use protocol::{BrokerId, ClusterId, DirectoryId, IncarnationId};
use transport::{Dialer, NodeIdMismatch, check_caller};

use crate::migration_guard::MigrationGuard;

/// The identity that a controller process presents to other nodes: its cluster, node, directory and incarnation ids.
#[derive(Clone, Debug)]
pub struct NodeIdentity {
    /// The cluster that the controller's directory was formatted for.
    pub cluster_id: ClusterId,
    /// The controller's `node.id`.
    pub node_id: BrokerId,
    /// The id of the directory that stores this controller's Raft vote and metadata log.
    pub directory_id: DirectoryId,
    /// The id of this run of the process.
    pub incarnation: IncarnationId,
    /// Opens connections to other nodes.
    pub dialer: Dialer,
    /// Learns of every peer that is rejected for its old release.
    pub(crate) migration: MigrationGuard,
}

/// Why a peer's handshake message (hello) is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HandshakeError {
    /// The request has no handshake message (hello).
    #[error("the first message from a node must have a handshake (hello)")]
    Missing,
    /// The peer's handshake message is incompatible with this node, for example because it names another cluster.
    #[error(transparent)]
    Mismatch(#[from] HandshakeMismatch),
    /// The peer's handshake message and its TLS certificate name different node ids.
    #[error(transparent)]
    NodeIdMismatch(#[from] NodeIdMismatch),
    /// Another node presents this controller's own node id.
    #[error(
        "node {0} uses this controller's own node.id; node.id must be unique among all brokers and controllers"
    )]
    OwnId(BrokerId),
    /// An id in the peer's handshake message is not 16 bytes long.
    #[error("node {0} sent a UUID in its handshake that is not 16 bytes long")]
    MalformedId(BrokerId),
    /// The calling controller's directory id differs from the one that the quorum has recorded for that voter.
    #[error(
        "controller {caller} has directory id {found}, but the quorum knows it by directory id {expected}. Mount \
         the disk whose meta.properties has that id, and start controller {caller} on it"
    )]
    OtherDirectory {
        /// The calling controller.
        caller: BrokerId,
        /// The directory id that the caller reported.
        found: DirectoryId,
        /// The directory id that the quorum has recorded for the caller.
        expected: DirectoryId,
    },
    /// The message is addressed to an earlier quorum member that had this controller's id and a different disk.
    #[error(
        "controller {caller} has another directory id on record for controller {own}, so this disk, with directory \
         id {directory}, is not a voter in that controller's quorum"
    )]
    OtherMember {
        /// The calling controller.
        caller: BrokerId,
        /// This controller's id.
        own: BrokerId,
        /// This controller's directory.
        directory: DirectoryId,
    },
    /// This controller has no stored vote or metadata log, and the caller does not know its directory id. It may
    /// therefore have lost a disk with an earlier vote.
    #[error(
        "controller {own} has an empty metadata log, and controller {caller} does not know its directory id \
         {directory}. If controller {own} has run before, mount its original disk"
    )]
    Blank {
        /// The calling controller.
        caller: BrokerId,
        /// This controller's id.
        own: BrokerId,
        /// This controller's directory.
        directory: DirectoryId,
    },
    /// The caller does not support a finalized feature level, so it would misread the metadata log and could lead with
    /// wrong metadata.
    #[error("controller {caller} cannot join the quorum: {why}")]
    FeatureLevel {
        /// The calling controller.
        caller: BrokerId,
        /// A message that names the feature level that the caller does not support, and the remedy.
        why: String,
    },
}

impl From<HandshakeError> for tonic::Status {
    fn from(rejected: HandshakeError) -> Self {
        match rejected {
            HandshakeError::NodeIdMismatch(mismatch) => mismatch.into(),
            rejected => Self::failed_precondition(rejected.to_string()),
        }
    }
}

/// A peer whose handshake message has been validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VerifiedPeer {
    /// The peer's `node.id`.
    pub node_id: BrokerId,
    /// The peer's directory id.
    pub directory_id: DirectoryId,
    /// The incarnation id of the peer's current process.
    pub incarnation: IncarnationId,
}

impl NodeIdentity {
    /// Builds the handshake message (hello) for a peer. `expected` is the node that this controller expects to reach.
    pub fn hello(&self, expected: Option<BrokerId>) -> InternalHello {
        self.local().hello(expected)
    }

    /// Validates a peer's handshake message (hello). A broker that has never reached its quorum sends no cluster id,
    /// which is allowed.
    pub fn check(&self, hello: Option<&InternalHello>) -> Result<VerifiedPeer, HandshakeError> {
        let hello = hello.ok_or(HandshakeError::Missing)?;
        check_caller(BrokerId(hello.node_id))?;
        self.verify(hello)
    }

    fn verify(&self, hello: &InternalHello) -> Result<VerifiedPeer, HandshakeError> {
        self.local().check(hello).inspect_err(|mismatch| {
            if let HandshakeMismatch::Release(old) = mismatch {
                self.migration.on_old_release(*old);
            }
        })?;
        let peer = BrokerId(hello.node_id);
        Ok(VerifiedPeer {
            node_id: peer,
            directory_id: DirectoryId::from_slice(&hello.directory_id)
                .ok_or(HandshakeError::MalformedId(peer))?,
            incarnation: IncarnationId::from_slice(&hello.incarnation_id)
                .ok_or(HandshakeError::MalformedId(peer))?,
        })
    }

    /// Like [`NodeIdentity::check`], but also rejects another process that has this controller's node id.
    pub fn check_other(&self, hello: Option<&InternalHello>) -> Result<VerifiedPeer, HandshakeError> {
        self.reject_own_id(self.check(hello)?)
    }

    /// Like [`NodeIdentity::check_other`], for the hello in a response. It is not compared with the certificate of the
    /// node whose request is being handled.
    pub(crate) fn check_responder(
        &self,
        hello: Option<&InternalHello>,
    ) -> Result<VerifiedPeer, HandshakeError> {
        self.reject_own_id(self.verify(hello.ok_or(HandshakeError::Missing)?)?)
    }

    fn reject_own_id(&self, peer: VerifiedPeer) -> Result<VerifiedPeer, HandshakeError> {
        if peer.node_id == self.node_id && peer.incarnation != self.incarnation {
            return Err(HandshakeError::OwnId(peer.node_id));
        }
        Ok(peer)
    }

    fn local(&self) -> LocalNodeIdentity<'_> {
        LocalNodeIdentity {
            cluster_id: Some(&self.cluster_id),
            node_id: self.node_id,
            directory_id: self.directory_id,
            incarnation: self.incarnation,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: i32, cluster: &str) -> NodeIdentity {
        NodeIdentity {
            cluster_id: ClusterId::new(cluster).unwrap(),
            node_id: BrokerId(id),
            directory_id: DirectoryId::random(),
            incarnation: IncarnationId::random(),
            dialer: Dialer::plain(),
            migration: MigrationGuard::default(),
        }
    }

    #[test]
    fn mismatched_handshakes_are_rejected() {
        let me = node(101, "ours");
        let friend = node(102, "ours");
        assert!(me.check_other(Some(&friend.hello(Some(BrokerId(101))))).is_ok());
        assert_eq!(me.check(None), Err(HandshakeError::Missing));
        assert!(matches!(
            me.check(Some(&node(102, "theirs").hello(None))),
            Err(HandshakeError::Mismatch(HandshakeMismatch::Cluster { .. }))
        ));
        assert!(matches!(
            me.check_other(Some(&node(101, "ours").hello(None))),
            Err(HandshakeError::OwnId(_))
        ));
        let mut short = friend.hello(None);
        short.directory_id = vec![1, 2, 3].into();
        assert!(matches!(
            me.check(Some(&short)),
            Err(HandshakeError::MalformedId(_))
        ));
    }

    #[test]
    fn a_broker_without_a_cluster_id_is_accepted() {
        let mut hello = node(1, "any").hello(None);
        hello.cluster_id.clear();
        assert!(node(101, "ours").check(Some(&hello)).is_ok());
    }
}
