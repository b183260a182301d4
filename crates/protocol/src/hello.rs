//! The handshake that starts every internal connection, and its validation.

use crate::{
    BrokerId, ClusterId, DirectoryId, HIGHEST_INTERNAL_VERSION, IncarnationId, LOWEST_INTERNAL_VERSION,
    features,
    floor::{self, ReleaseBelowFloor},
    grpc::v1::InternalHello,
};

/// The maximum number of characters of peer-supplied text that are logged.
const MAX_LOGGED_PEER_CHARS: usize = 64;

/// The identity that this process sends to its peers.
#[derive(Clone, Copy, Debug)]
pub struct LocalNodeIdentity<'a> {
    /// The local node's cluster id. A broker that has never reached its quorum has none yet.
    pub cluster_id: Option<&'a ClusterId>,
    /// Its `node.id`.
    pub node_id: BrokerId,
    /// The id of the directory whose `meta.properties` holds this node's identity.
    pub directory_id: DirectoryId,
    /// The incarnation id, which is different each time the process starts.
    pub incarnation: IncarnationId,
}

/// Why a peer's handshake is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HandshakeMismatch {
    /// The nodes have no internal protocol version in common.
    #[error(
        "node {peer} supports versions {lowest} to {highest} of the internal protocol, and this node supports \
         {LOWEST_INTERNAL_VERSION} to {HIGHEST_INTERNAL_VERSION}. Upgrade the older node to an intermediate \
         release first"
    )]
    ProtocolVersion {
        /// The peer.
        peer: BrokerId,
        /// The lowest version that the peer supports.
        lowest: u32,
        /// The highest version that the peer supports.
        highest: u32,
    },
    /// The peer does not support the floor.
    #[error(transparent)]
    Release(#[from] ReleaseBelowFloor),
    /// A node of another cluster.
    #[error("node {peer} belongs to cluster {found}; this node belongs to cluster {own}")]
    Cluster {
        /// The peer.
        peer: BrokerId,
        /// The cluster id that the peer sent, truncated and escaped.
        found: String,
        /// This node's cluster id.
        own: ClusterId,
    },
    /// The peer expected a different node.
    #[error("node {peer} expected to reach node {expected}; this is node {own}")]
    WrongNode {
        /// The peer.
        peer: BrokerId,
        /// The node id that the peer expected.
        expected: BrokerId,
        /// This node's id.
        own: BrokerId,
    },
    /// The peer's quorum has a different directory id for this node.
    #[error(
        "node {peer} knows controller {own} by directory {expected}, and this is directory {found}, which has no \
         vote in the quorum: mount the disk whose meta.properties names {expected}, and start controller {own} on it"
    )]
    WrongDirectory {
        /// The peer.
        peer: BrokerId,
        /// This node's id.
        own: BrokerId,
        /// The directory id that the peer's quorum has recorded for this node.
        expected: DirectoryId,
        /// This node's directory.
        found: DirectoryId,
    },
}

/// Converts to `FAILED_PRECONDITION`, with a message that describes the mismatch (see `common.proto`).
impl From<HandshakeMismatch> for tonic::Status {
    fn from(mismatch: HandshakeMismatch) -> Self {
        Self::failed_precondition(mismatch.to_string())
    }
}

impl LocalNodeIdentity<'_> {
    /// Builds the handshake message. `expected` is the node id that the peer should have.
    pub fn hello(&self, expected: Option<BrokerId>) -> InternalHello {
        InternalHello {
            cluster_id: self
                .cluster_id
                .map_or_else(String::new, |id| id.as_str().to_owned()),
            node_id: self.node_id.get(),
            directory_id: self.directory_id.to_vec().into(),
            incarnation_id: self.incarnation.to_vec().into(),
            protocol_version: LOWEST_INTERNAL_VERSION,
            expected_node_id: expected.map_or(-1, BrokerId::get),
            max_protocol_version: HIGHEST_INTERNAL_VERSION,
            features: features::SUPPORTED
                .iter()
                .map(features::SupportedFeatureRange::to_wire)
                .collect(),
            lineage_id: bytes::Bytes::new(),
            expected_directory_id: bytes::Bytes::new(),
            controller_address: String::new(),
            raft_id: None,
            expected_raft_id: None,
        }
    }

    /// Validates a peer's handshake. If either side does not know its cluster id yet, any cluster id matches.
    pub fn check(&self, hello: &InternalHello) -> Result<(), HandshakeMismatch> {
        let peer = BrokerId(hello.node_id);
        if common_version(hello).is_none() {
            return Err(HandshakeMismatch::ProtocolVersion {
                peer,
                lowest: hello.protocol_version,
                highest: hello.max_protocol_version.max(hello.protocol_version),
            });
        }
        if let Some(own) = self.cluster_id
            && !hello.cluster_id.is_empty()
            && hello.cluster_id != own.as_str()
        {
            return Err(HandshakeMismatch::Cluster {
                peer,
                found: hello
                    .cluster_id
                    .chars()
                    .take(MAX_LOGGED_PEER_CHARS)
                    .flat_map(char::escape_default)
                    .collect(),
                own: own.clone(),
            });
        }
        if hello.expected_node_id >= 0 && hello.expected_node_id != self.node_id.get() {
            return Err(HandshakeMismatch::WrongNode {
                peer,
                expected: BrokerId(hello.expected_node_id),
                own: self.node_id,
            });
        }
        if let Some(expected) = DirectoryId::from_slice(&hello.expected_directory_id)
            && expected != self.directory_id
        {
            return Err(HandshakeMismatch::WrongDirectory {
                peer,
                own: self.node_id,
                expected,
                found: self.directory_id,
            });
        }
        Ok(floor::check_release(hello)?)
    }
}

/// The highest version of the internal protocol that both this node and the sender of `hello` support, if any.
pub fn common_version(hello: &InternalHello) -> Option<u32> {
    // A node that sends no highest version supports exactly one.
    let theirs = hello.protocol_version..=hello.max_protocol_version.max(hello.protocol_version);
    (LOWEST_INTERNAL_VERSION..=HIGHEST_INTERNAL_VERSION)
        .rev()
        .find(|version| theirs.contains(version))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: i32, cluster: Option<&ClusterId>) -> LocalNodeIdentity<'_> {
        LocalNodeIdentity {
            cluster_id: cluster,
            node_id: BrokerId(id),
            directory_id: DirectoryId::random(),
            incarnation: IncarnationId::random(),
        }
    }

    fn cluster(id: &str) -> ClusterId {
        ClusterId::new(id).expect("a cluster id")
    }

    #[test]
    fn a_peer_of_the_same_cluster_is_accepted() {
        let ours = cluster("ours");
        let me = node(1, Some(&ours));
        let peer = node(2, Some(&ours));
        assert_eq!(me.check(&peer.hello(Some(BrokerId(1)))), Ok(()));
        assert_eq!(
            me.check(&peer.hello(None)),
            Ok(()),
            "it does not know whom it reaches"
        );
    }

    #[test]
    fn a_node_without_a_cluster_id_matches_any_cluster() {
        let ours = cluster("ours");
        assert_eq!(node(1, Some(&ours)).check(&node(2, None).hello(None)), Ok(()));
        assert_eq!(node(1, None).check(&node(2, Some(&ours)).hello(None)), Ok(()));
    }

    #[test]
    fn a_peer_without_the_floor_is_rejected_with_both_ways_forward() {
        let mut hello = node(2, None).hello(None);
        hello.features[0].max_level = features::METADATA_FLOOR.into();
        assert_eq!(node(1, None).check(&hello), Ok(()));
        hello.features[0].max_level -= 1;
        let message = node(1, None).check(&hello).expect_err("too old").to_string();
        for words in [
            "node 2 runs a release before 0.6.0",
            "stop all nodes",
            "one release at a time",
        ] {
            assert!(message.contains(words), "{message}");
        }
    }

    #[test]
    fn a_peer_of_another_cluster_is_rejected() {
        let (ours, theirs) = (cluster("ours"), cluster("theirs"));
        let rejected = node(1, Some(&ours)).check(&node(2, Some(&theirs)).hello(None));
        assert_eq!(
            rejected.expect_err("another cluster").to_string(),
            "node 2 belongs to cluster theirs; this node belongs to cluster ours"
        );
    }

    #[test]
    fn a_wrong_node_id_is_reported_with_the_actual_id() {
        let ours = cluster("ours");
        let rejected = node(1, Some(&ours)).check(&node(2, Some(&ours)).hello(Some(BrokerId(7))));
        assert_eq!(
            rejected.expect_err("another node").to_string(),
            "node 2 expected to reach node 7; this is node 1"
        );
    }

    #[test]
    fn a_wrong_directory_id_is_reported() {
        let ours = cluster("ours");
        let me = node(102, Some(&ours));
        let mut hello = node(101, Some(&ours)).hello(Some(BrokerId(102)));
        hello.expected_directory_id = me.directory_id.to_vec().into();
        assert_eq!(me.check(&hello), Ok(()));
        let other = DirectoryId::random();
        hello.expected_directory_id = other.to_vec().into();
        let rejected = me.check(&hello).expect_err("another directory").to_string();
        assert!(rejected.contains(&other.to_string()), "{rejected}");
        assert!(rejected.contains(&me.directory_id.to_string()), "{rejected}");
    }

    #[test]
    fn a_version_mismatch_is_rejected_first() {
        let (ours, theirs) = (cluster("ours"), cluster("theirs"));
        let mut hello = node(2, Some(&theirs)).hello(None);
        hello.protocol_version = HIGHEST_INTERNAL_VERSION + 1;
        hello.max_protocol_version = HIGHEST_INTERNAL_VERSION + 3;
        let rejected = node(1, Some(&ours)).check(&hello);
        assert_eq!(
            rejected,
            Err(HandshakeMismatch::ProtocolVersion {
                peer: BrokerId(2),
                lowest: HIGHEST_INTERNAL_VERSION + 1,
                highest: HIGHEST_INTERNAL_VERSION + 3,
            })
        );
    }

    #[test]
    fn peers_use_the_highest_common_version() {
        let mut hello = node(2, None).hello(None);
        assert_eq!(common_version(&hello), Some(HIGHEST_INTERNAL_VERSION));
        hello.max_protocol_version = HIGHEST_INTERNAL_VERSION + 7;
        assert_eq!(
            common_version(&hello),
            Some(HIGHEST_INTERNAL_VERSION),
            "a newer peer"
        );
    }

    #[test]
    fn peer_text_is_truncated_and_escaped() {
        let ours = cluster("ours");
        let mut hello = node(2, None).hello(None);
        hello.cluster_id = format!("\u{1b}[2J{}", "x".repeat(10_000));
        let Err(HandshakeMismatch::Cluster { found, .. }) = node(1, Some(&ours)).check(&hello) else {
            panic!("another cluster");
        };
        assert!(found.starts_with("\\u{1b}[2J") && found.len() < 100, "{found}");
    }
}
