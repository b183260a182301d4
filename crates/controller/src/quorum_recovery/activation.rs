//! Decides whether the quorum that `ottla quorum recover` created may become the cluster's quorum. This module does no
//! I/O.
//!
//! Between the command and the controller's start, the old quorum may return, or the command may be run on another
//! controller. So the brokers are asked again at startup. Two recoveries cannot both be accepted if the sets of brokers
//! that they need overlap, or if either can reach a node that has accepted the other.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{ClusterImage, MetadataLogPosition};
use protocol::BrokerId;
use serde::{Deserialize, Serialize};

use super::MetadataFoundOnNodes;

/// A quorum recovery that the brokers have not accepted yet. `ottla quorum recover` stores it on disk, and the
/// recovered controller completes it when it starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingQuorumRecovery {
    /// The cluster's brokers and their inter-broker addresses.
    pub brokers: BTreeMap<BrokerId, String>,
    /// The brokers that responded to `ottla quorum recover`. All of them must accept the recovery before it becomes
    /// active. If the set is empty, a majority of `brokers` must accept it.
    pub required: BTreeSet<BrokerId>,
    /// Brokers whose newer or diverged metadata the operator chose to discard.
    pub excluded: BTreeSet<BrokerId>,
    /// The other controllers that were known when `ottla quorum recover` ran.
    pub controllers: BTreeSet<(BrokerId, String)>,
    /// The metadata log offsets at which all earlier quorum recoveries known to `ottla quorum recover` started.
    pub replaces: BTreeSet<i64>,
}

/// A node's state, according to a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProbedNodeState {
    /// No node of this cluster listens at the address.
    Down,
    /// The node is running but does not respond, because it is paused or still starting.
    Unresponsive,
    /// The node responded.
    Up {
        /// The position of the last metadata entry that the node has applied.
        position: Option<MetadataLogPosition>,
        /// The start offset of the quorum recovery that the node has accepted (if it is a broker) or is part of (if it
        /// is a controller).
        recovery: Option<i64>,
    },
}

/// Why a controller that was rebuilt by `ottla quorum recover` cannot become active yet.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecoveryActivationBlocked {
    /// These brokers have not responded.
    #[error(
        "the quorum recovery waits for brokers to accept it; no response from {}. Start them. If they are lost for \
         good, stop this controller and run `ottla quorum recover` again while the remaining brokers run",
        list("broker", .0)
    )]
    WaitingForBrokers(Vec<BrokerId>),
    /// A broker responds to probes, but the request to accept the recovery failed.
    #[error(
        "broker {0} could not accept the quorum recovery ({1}); retrying. Repair that broker, or stop both it and \
         this controller and run `ottla quorum recover` again"
    )]
    AcceptFailed(BrokerId, String),
    /// This node is running but does not respond, and the brokers that do respond are not a majority.
    #[error(
        "the quorum recovery waits for node {0}, which accepts connections but does not respond. Resume or stop that \
         node"
    )]
    Unresponsive(BrokerId),
    /// This broker has applied metadata entries that the recovery lacks and would lose.
    #[error(
        "broker {0} has applied metadata that this recovery lacks, so this controller stays inactive. If the cluster works, \
         format this controller with --no-initial-controllers and add it with `ottla quorum add`. Otherwise stop all \
         controllers and run `ottla quorum recover` again"
    )]
    NewerMetadata(BrokerId),
    /// This node belongs to a different recovery, because `ottla quorum recover` was also run on another controller.
    #[error(
        "node {0} belongs to another recovery (a different run of `ottla quorum recover`), so this controller stays \
         inactive. If the cluster works, format this controller with --no-initial-controllers and add it with `ottla \
         quorum add`. Otherwise stop all controllers and run `ottla quorum recover` again, on one of them"
    )]
    OtherRecovery(BrokerId),
}

fn list(role: &str, ids: &[BrokerId]) -> String {
    let names: Vec<String> = ids.iter().map(|id| format!("{role} {id}")).collect();
    names.join(", ")
}

impl PendingQuorumRecovery {
    pub(super) fn new(
        survey: &MetadataFoundOnNodes,
        own: BrokerId,
        base: &ClusterImage,
        excluded: BTreeSet<BrokerId>,
    ) -> Self {
        // The broker of a combined node starts together with this controller.
        let running = survey
            .responded()
            .filter(|(id, applied)| applied.is_running || *id == own);
        let required: BTreeSet<BrokerId> = running
            .map(|(id, _)| id)
            .filter(|id| !excluded.contains(id))
            .collect();
        let brokers = survey
            .brokers
            .iter()
            .filter(|(id, _)| base.brokers.contains_key(*id) || required.contains(id));
        let recoveries = survey
            .images()
            .flat_map(|image| &image.recoveries)
            .map(|recovery| recovery.start);
        let accepted = survey
            .responded()
            .filter_map(|(_, applied)| applied.accepted_recovery);
        Self {
            brokers: brokers
                .map(|(id, report)| (*id, report.address.clone()))
                .collect(),
            required,
            excluded,
            controllers: survey.controllers.clone(),
            replaces: recoveries.chain(accepted).map(protocol::Offset::get).collect(),
        }
    }

    /// The brokers that must be asked to accept the recovered quorum, in an order that is the same for every quorum
    /// recovery. `image` is the recovered metadata image.
    pub fn brokers_to_query(
        &self,
        image: &ClusterImage,
        brokers: &BTreeMap<BrokerId, ProbedNodeState>,
        controllers: &[(BrokerId, ProbedNodeState)],
    ) -> Result<BTreeSet<BrokerId>, RecoveryActivationBlocked> {
        let own = image.recoveries.last().map(|recovery| recovery.start.get());
        let nodes = || {
            brokers
                .iter()
                .map(|(id, state)| (*id, *state))
                .chain(controllers.iter().copied())
        };
        for (id, state) in nodes() {
            if let ProbedNodeState::Up {
                recovery: Some(other),
                ..
            } = state
                && Some(other) != own
                && !self.replaces.contains(&other)
            {
                return Err(RecoveryActivationBlocked::OtherRecovery(id));
            }
        }
        let mut ready = BTreeSet::new();
        for (&id, state) in brokers {
            let ProbedNodeState::Up { position, .. } = state else {
                continue;
            };
            if position.is_none_or(|position| position.is_in_log_of(image)) {
                ready.insert(id);
            } else if !self.excluded.contains(&id) {
                return Err(RecoveryActivationBlocked::NewerMetadata(id));
            }
        }
        self.check_accepted(&ready)?;
        // Without a majority, only the other nodes' absence rules out a second recovery. A paused node is not absent.
        match nodes().find(|(_, state)| *state == ProbedNodeState::Unresponsive) {
            Some((id, _)) if !self.is_majority(&ready) => Err(RecoveryActivationBlocked::Unresponsive(id)),
            _ => Ok(ready),
        }
    }

    /// Checks that enough brokers have accepted the recovery for it to become active.
    pub fn check_accepted(&self, accepted: &BTreeSet<BrokerId>) -> Result<(), RecoveryActivationBlocked> {
        let missing: Vec<BrokerId> = if !self.required.is_empty() {
            self.required.difference(accepted).copied().collect()
        } else if self.is_majority(accepted) {
            Vec::new()
        } else {
            self.brokers
                .keys()
                .filter(|id| !accepted.contains(id))
                .copied()
                .collect()
        };
        if missing.is_empty() {
            Ok(())
        } else {
            Err(RecoveryActivationBlocked::WaitingForBrokers(missing))
        }
    }

    fn is_majority(&self, brokers: &BTreeSet<BrokerId>) -> bool {
        brokers.len() > self.brokers.len() / 2
    }
}

#[cfg(test)]
mod tests {
    use metadata::{QuorumRecoveryHistoryEntry, recovered_image};
    use protocol::{LeaderEpoch, Offset};

    use super::ProbedNodeState::{Down, Unresponsive};
    use super::RecoveryActivationBlocked::{NewerMetadata, OtherRecovery, WaitingForBrokers};
    use super::*;

    const BASE: i64 = 40;

    fn up(offset: i64, recovery: Option<i64>) -> ProbedNodeState {
        let position = Some(MetadataLogPosition {
            lineage: None,
            epoch: LeaderEpoch(1),
            offset: Offset(offset),
        });
        ProbedNodeState::Up { position, recovery }
    }

    fn pending(required: &[i32]) -> PendingQuorumRecovery {
        PendingQuorumRecovery {
            brokers: (1..=3).map(|id| (BrokerId(id), String::new())).collect(),
            required: required.iter().copied().map(BrokerId).collect(),
            replaces: BTreeSet::from([500]),
            ..PendingQuorumRecovery::default()
        }
    }

    fn ask(
        pending: &PendingQuorumRecovery,
        brokers: [ProbedNodeState; 3],
        controller: ProbedNodeState,
    ) -> Result<usize, RecoveryActivationBlocked> {
        let recovery = QuorumRecoveryHistoryEntry {
            base: Offset(BASE),
            base_epoch: LeaderEpoch(1),
            start: Offset(1_000),
            time_ms: 1,
        };
        let image = recovered_image(&ClusterImage::default(), recovery, LeaderEpoch(9)).unwrap();
        let brokers = (1..).map(BrokerId).zip(brokers).collect();
        let requested = pending.brokers_to_query(&image, &brokers, &[(BrokerId(102), controller)]);
        requested.map(|requested| requested.len())
    }

    #[test]
    fn activation_needs_all_surveyed_brokers_or_else_a_majority() {
        let fits = up(BASE, None);
        let waits_for = |ids: &[i32]| Err(WaitingForBrokers(ids.iter().copied().map(BrokerId).collect()));
        assert_eq!(
            ask(&pending(&[1, 2, 3]), [fits, fits, Down], Down),
            waits_for(&[3])
        );
        assert_eq!(ask(&pending(&[]), [fits, Down, Down], Down), waits_for(&[2, 3]));
        assert_eq!(ask(&pending(&[]), [fits, fits, Unresponsive], Down), Ok(2));
        assert_eq!(ask(&pending(&[1]), [fits, Down, Down], Down), Ok(1));
        let paused = Err(RecoveryActivationBlocked::Unresponsive(BrokerId(102)));
        assert_eq!(ask(&pending(&[1]), [fits, Down, Down], Unresponsive), paused);
    }

    #[test]
    fn newer_metadata_blocks_activation_unless_the_operator_excluded_it() {
        let brokers = [up(BASE, None), up(BASE - 5, None), up(BASE + 1, None)];
        let mut pending = pending(&[1, 2]);
        assert_eq!(ask(&pending, brokers, Down), Err(NewerMetadata(BrokerId(3))));
        pending.excluded.insert(BrokerId(3));
        assert_eq!(ask(&pending, brokers, Down), Ok(2));
    }

    #[test]
    fn an_unknown_competing_recovery_blocks_activation() {
        let (pending, fits) = (pending(&[1]), up(BASE, None));
        assert_eq!(
            ask(&pending, [up(BASE, Some(500)), up(BASE, Some(1_000)), fits], Down),
            Ok(3)
        );
        assert_eq!(
            ask(&pending, [fits, up(BASE, Some(700)), fits], Down),
            Err(OtherRecovery(BrokerId(2)))
        );
        assert_eq!(
            ask(&pending, [fits; 3], up(701, Some(700))),
            Err(OtherRecovery(BrokerId(102)))
        );
    }
}
