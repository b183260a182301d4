//! The floor: the lowest feature levels at which this binary runs a cluster.
//!
//! The floor is the highest `metadata.version` of the previous release, so that release can run beside this one, and no older one can.
//! Data from below the floor still opens. The active controller raises such a cluster to the floor before any other decision, which
//! is called the migration, and a broker opens older log directories only afterwards. All other code may therefore assume the floor.
//! `docs/internals/floor.md` says how a release raises it.

use crate::BrokerId;
use crate::features::{METADATA_FLOOR, METADATA_VERSION};
use crate::grpc::v1::{InternalHello, ProbeReply};

/// The oldest release that supports [`METADATA_FLOOR`].
pub const FLOOR_RELEASE: &str = "0.6.0";

/// A node whose release does not support the floor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "node {node} runs a release before {FLOOR_RELEASE}, which supports {METADATA_VERSION} up to {highest}, and this release needs \
     {METADATA_FLOOR}. Either stop all nodes and start them all with this release, which migrates the cluster and cannot be undone, \
     or keep the cluster running and upgrade it one release at a time (docs/upgrade.md)"
)]
pub struct ReleaseBelowFloor {
    /// The node's id.
    pub node: BrokerId,
    /// The highest `metadata.version` that it supports.
    pub highest: i32,
}

/// Checks that the sender of `hello` supports the floor.
pub fn check_release(hello: &InternalHello) -> Result<(), ReleaseBelowFloor> {
    let mut features = hello.features.iter();
    // 0.1.0 lists no features.
    let highest = features
        .find(|feature| feature.name == METADATA_VERSION)
        .map_or(1, |feature| feature.max_level);
    if highest < METADATA_FLOOR.into() {
        let node = BrokerId(hello.node_id);
        return Err(ReleaseBelowFloor { node, highest });
    }
    Ok(())
}

/// The `metadata.version` that the replying controller has applied. It is `None` for a broker, and without applied metadata.
pub fn applied_level(reply: &ProbeReply) -> Option<i32> {
    reply.quorum.as_ref()?.metadata_version.filter(|&level| level > 0)
}

/// Decides from other nodes' `replies` whether the cluster has reached the floor, for a starting node whose own data is below it.
///
/// If it has not, and a node of an old release is running, the starting node must exit. The migration would lock that node out
/// and cannot be undone, while the operator may have meant to upgrade one node at a time.
pub fn is_reached(replies: &[ProbeReply]) -> Result<bool, ReleaseBelowFloor> {
    let mut levels = replies.iter().filter_map(applied_level);
    if levels.any(|level| level >= METADATA_FLOOR.into()) {
        return Ok(true);
    }
    let mut hellos = replies.iter().filter_map(|reply| reply.hello.as_ref());
    hellos.try_for_each(check_release).map(|()| false)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grpc::v1::{QuorumStanding, SupportedFeature};

    fn reply(supported: i32, applied: Option<i32>) -> ProbeReply {
        ProbeReply {
            hello: Some(InternalHello {
                node_id: 7,
                features: vec![SupportedFeature {
                    name: METADATA_VERSION.to_owned(),
                    min_level: 1,
                    max_level: supported,
                }],
                ..InternalHello::default()
            }),
            quorum: applied.map(|level| QuorumStanding {
                metadata_version: Some(level),
                ..QuorumStanding::default()
            }),
            ..ProbeReply::default()
        }
    }

    #[test]
    fn only_a_controller_that_has_applied_the_floor_proves_it() {
        assert_eq!(is_reached(&[]), Ok(false));
        assert_eq!(
            is_reached(&[reply(17, Some(16)), reply(18, Some(0)), reply(18, None)]),
            Ok(false)
        );
        assert_eq!(is_reached(&[reply(18, Some(8)), reply(17, Some(17))]), Ok(true));
    }

    #[test]
    fn an_old_node_stops_a_start_only_before_the_migration() {
        let old = ReleaseBelowFloor {
            node: BrokerId(7),
            highest: 16,
        };
        assert_eq!(is_reached(&[reply(18, Some(16)), reply(16, None)]), Err(old));
        assert_eq!(is_reached(&[reply(16, Some(16)), reply(18, Some(17))]), Ok(true));
        let first_release = check_release(&InternalHello::default());
        assert_eq!(first_release.map_err(|old| old.highest), Err(1));
    }
}
