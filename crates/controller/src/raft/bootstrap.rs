//! Decides whether a blank controller (one with no vote and no log) bootstraps a quorum, joins one, or waits, and which
//! voters' directory ids are recorded. The functions are pure: they take the voters' responses and return a decision.
//!
//! A quorum is bootstrapped only once. Two blank controllers are a majority of three, and could start an empty log
//! while the third still has the real one. So *every* configured voter must report that it is blank too, and is
//! formatted for the same cluster with the same voter list. The voter with the lowest id then bootstraps the quorum,
//! and the others join it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use protocol::grpc::v1::{ProbeReply, QuorumStanding, QuorumVoter};
use protocol::{BrokerId, DirectoryId};

use super::recovery::ENTRIES_AHEAD;
use crate::identity::VerifiedPeer;

/// The minimum distance, in metadata log offsets, between a voter set written by a quorum recovery and any voter set
/// from before that recovery.
const RECOVERY_OFFSET_GAP: i64 = ENTRIES_AHEAD as i64 / 2;

/// A voter's response to an identity probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum VoterProbeResponse {
    /// The voter did not respond.
    NoResponse,
    /// The voter rejected this node for this reason, or a different node responded at its address.
    Rejected(String),
    /// The voter's directory id and quorum status.
    HelloReceived(DirectoryId, QuorumStatus),
}

impl VoterProbeResponse {
    /// Reads the reply of `peer`, whose handshake was accepted.
    pub(crate) fn of(peer: &VerifiedPeer, reply: &ProbeReply) -> Self {
        match &reply.quorum {
            Some(status) => Self::HelloReceived(peer.directory_id, status.into()),
            None => Self::Rejected(format!("node {} is a broker, not a controller", peer.node_id)),
        }
    }
}

/// The quorum status that a controller reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct QuorumStatus {
    /// Whether the controller has voted or has metadata log entries.
    pub(crate) has_log: bool,
    /// The voters that it knows, with their directory ids if known.
    pub(crate) voters: BTreeMap<BrokerId, Option<DirectoryId>>,
    /// The controllers that are being added to the quorum, with their directory ids if known.
    pub(crate) joining: BTreeMap<BrokerId, Option<DirectoryId>>,
    /// The log offset at which this voter set took effect.
    pub(crate) voters_offset: i64,
    /// Whether the controller has left the quorum, in which case its `voters` and `joining` are out of date.
    pub(crate) removed: bool,
}

impl From<&QuorumStanding> for QuorumStatus {
    fn from(status: &QuorumStanding) -> Self {
        let members = |members: &[QuorumVoter]| {
            let members = members.iter().map(|member| {
                let directory = DirectoryId::from_slice(&member.directory_id);
                (
                    BrokerId(member.node_id),
                    directory.filter(|directory| !directory.is_zero()),
                )
            });
            members.collect()
        };
        Self {
            has_log: status.has_log,
            voters: members(&status.voters),
            joining: members(&status.joining),
            voters_offset: status.voters_offset,
            removed: status.removed,
        }
    }
}

/// The next step of a controller whose metadata log is empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum BootstrapDecision {
    /// Bootstrap the quorum with these voters and directory ids.
    Bootstrap(BTreeMap<BrokerId, DirectoryId>),
    /// Wait, for this reason.
    Wait(BootstrapWaitReason),
}

/// Why a controller with an empty metadata log waits instead of bootstrapping a quorum, and what the operator can do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum BootstrapWaitReason {
    #[error("joining the quorum of controller {0}")]
    JoiningExistingQuorum(BrokerId),
    #[error(
        "controller {0} was formatted with --no-initial-controllers, and waits to be added to a quorum: `ottla quorum add`"
    )]
    Joins(BrokerId),
    #[error(
        "controller {0} has an empty metadata log and no controller.quorum.voters. For a new cluster, list all \
         controllers, including this one, in that key or in controller.quorum.bootstrap.servers. For an existing \
         cluster, add this controller with `ottla quorum add`"
    )]
    NoList(BrokerId),
    #[error(
        "this controller has an empty metadata log, and bootstraps a quorum only with all of \
         controller.quorum.bootstrap.servers; {address}: {reason}. Start that controller, or correct the list"
    )]
    BootstrapServer { address: String, reason: String },
    #[error(
        "controller {0} has an empty metadata log and reports no voters: it is still probing \
         controller.quorum.bootstrap.servers, is missing from its own list, or was formatted with \
         --no-initial-controllers"
    )]
    NoVotersYet(BrokerId),
    #[error(
        "waiting to see whether an existing quorum contacts this controller, before this controller bootstraps a new \
         single-voter quorum"
    )]
    AwaitingQuorumContact,
    #[error(
        "the quorum of controller {0} has an earlier disk of this controller as a member (same node id, different \
         directory id), so this controller, whose metadata log is empty, has no vote and does not bootstrap a \
         quorum. Mount the earlier disk. If it is permanently lost, run `ottla quorum replace`"
    )]
    HasPredecessor(BrokerId),
    #[error(
        "this controller bootstrapped a second quorum: the quorum of controller {0} has an earlier disk of this \
         controller as a member (same node id, different directory id). This node has no vote there, and serves \
         nothing. Stop it and mount that disk. If the disk is permanently lost, start on an empty one with \
         OTTLA_NO_INITIAL_CONTROLLERS=true, list the other controllers, and run `ottla quorum replace`"
    )]
    SecondQuorum(BrokerId),
    #[error("waiting for controller {0} to bootstrap the quorum")]
    Bootstrapper(BrokerId),
    #[error(
        "controller {voter} knows controller {own} by directory id {expected}, but this is directory {found}, \
         which was formatted later and has no vote. Mount the disk whose meta.properties has the first id. If \
         that disk is permanently lost, run `ottla quorum replace`. The other controllers keep running meanwhile"
    )]
    OtherDirectory {
        voter: BrokerId,
        own: BrokerId,
        expected: DirectoryId,
        found: DirectoryId,
    },
    #[error(
        "controller {voter} belongs to a quorum with the voters {voters}, which do not include this new \
         controller {own}. Changing controller.quorum.voters does not add a voter; run `ottla quorum add`",
        voters = ids(voters)
    )]
    NotAVoter {
        voter: BrokerId,
        own: BrokerId,
        voters: BTreeSet<BrokerId>,
    },
    #[error(
        "controller {voter} has a metadata log but does not know directory {found} of controller {own}, which is \
         empty. If controller {own} has run before, mount its original disk. If this cluster is new and empty, \
         format all of its controllers again"
    )]
    Unknown {
        voter: BrokerId,
        own: BrokerId,
        found: DirectoryId,
    },
    #[error(
        "controller {own} was removed from the quorum, according to controller {voter} (voters: {voters}). Stop \
         it, or add it again with `ottla quorum add`",
        voters = ids(voters)
    )]
    Removed {
        voter: BrokerId,
        own: BrokerId,
        voters: BTreeSet<BrokerId>,
    },
    #[error(
        "the quorum was recovered without controller {own} after a majority was lost, according to controller {voter}. Any \
         newer metadata on this disk is ignored. Format its directory again with --no-initial-controllers, start \
         it, and add it with `ottla quorum add`"
    )]
    Recovered { voter: BrokerId, own: BrokerId },
    #[error("controller {voter} rejects this controller: {reason}")]
    Rejected { voter: BrokerId, reason: String },
    #[error(
        "controller {voter} has the voters {theirs} in controller.quorum.voters, and this one has {own}: make the \
         lists equal",
        theirs = ids(theirs),
        own = ids(own)
    )]
    OtherList {
        voter: BrokerId,
        theirs: BTreeSet<BrokerId>,
        own: BTreeSet<BrokerId>,
    },
    #[error(
        "this controller has an empty metadata log, and a new quorum is bootstrapped only once every voter \
         responds; no response from: {missing}. Start them, or correct controller.quorum.voters",
        missing = ids(.0)
    )]
    NoResponse(BTreeSet<BrokerId>),
}

/// Formats ids as a list, such as `101, 102`.
pub(crate) fn ids<'a, T: Display + 'a>(ids: impl IntoIterator<Item = &'a T>) -> String {
    let ids: Vec<String> = ids.into_iter().map(ToString::to_string).collect();
    ids.join(", ")
}

/// Decides whether controller `own`, whose metadata log is empty and whose directory id is `directory`, bootstraps a
/// quorum or waits. It uses the responses of the other voters in `list`, its configured voter list.
pub(crate) fn decide(
    own: BrokerId,
    directory: DirectoryId,
    list: &BTreeSet<BrokerId>,
    responses: &BTreeMap<BrokerId, VoterProbeResponse>,
) -> BootstrapDecision {
    // Evidence of an existing quorum takes precedence.
    if let Some(waits) = existing_quorum(own, directory, responses) {
        return BootstrapDecision::Wait(waits);
    }
    let mut directories = BTreeMap::from([(own, directory)]);
    let mut silent = BTreeSet::new();
    for &voter in list.iter().filter(|voter| **voter != own) {
        match responses.get(&voter).unwrap_or(&VoterProbeResponse::NoResponse) {
            VoterProbeResponse::NoResponse => {
                silent.insert(voter);
            }
            VoterProbeResponse::Rejected(reason) => {
                let reason = reason.clone();
                return BootstrapDecision::Wait(BootstrapWaitReason::Rejected { voter, reason });
            }
            VoterProbeResponse::HelloReceived(theirs, status) => {
                let voters: BTreeSet<BrokerId> = status.voters.keys().copied().collect();
                if voters.is_empty() {
                    return BootstrapDecision::Wait(BootstrapWaitReason::NoVotersYet(voter));
                }
                if voters != *list {
                    return BootstrapDecision::Wait(BootstrapWaitReason::OtherList {
                        voter,
                        theirs: voters,
                        own: list.clone(),
                    });
                }
                directories.insert(voter, *theirs);
            }
        }
    }
    if !silent.is_empty() {
        return BootstrapDecision::Wait(BootstrapWaitReason::NoResponse(silent));
    }
    match list.first() {
        Some(&first) if first != own => BootstrapDecision::Wait(BootstrapWaitReason::Bootstrapper(first)),
        Some(_) => BootstrapDecision::Bootstrap(directories),
        None => BootstrapDecision::Wait(BootstrapWaitReason::NoList(own)),
    }
}

/// The reason for this controller to wait, if any voter already has a log. No quorum is bootstrapped in that case.
pub(super) fn existing_quorum(
    own: BrokerId,
    directory: DirectoryId,
    responses: &BTreeMap<BrokerId, VoterProbeResponse>,
) -> Option<BootstrapWaitReason> {
    let mut waits = None;
    for (&voter, response) in responses {
        let VoterProbeResponse::HelloReceived(_, status) = response else {
            continue;
        };
        if !status.has_log {
            continue;
        }
        let found = match status.voters.get(&own) {
            Some(Some(expected)) if *expected == directory => {
                return Some(BootstrapWaitReason::JoiningExistingQuorum(voter));
            }
            Some(&Some(expected)) => BootstrapWaitReason::OtherDirectory {
                voter,
                own,
                expected,
                found: directory,
            },
            Some(None) => BootstrapWaitReason::Unknown {
                voter,
                own,
                found: directory,
            },
            None => BootstrapWaitReason::NotAVoter {
                voter,
                own,
                voters: status.voters.keys().copied().collect(),
            },
        };
        // Prefer a definite reason to the report of a voter that does not know this controller's directory.
        if !matches!(found, BootstrapWaitReason::Unknown { .. }) || waits.is_none() {
            waits = Some(found);
        }
    }
    waits
}

/// The local state of a controller that has a log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalQuorumStatus {
    pub(crate) id: BrokerId,
    pub(crate) directory: DirectoryId,
    /// Whether the controller is a member of the latest membership in its own log, which is at `voters_offset`.
    pub(crate) is_member: bool,
    pub(crate) voters_offset: i64,
    /// The offset of the last entry in the controller's metadata log.
    pub(crate) last: i64,
    pub(crate) leads: bool,
}

/// Whether a controller that has a log is still a member, according to the other voters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum QuorumMembershipStatus {
    /// The controller is in the quorum, or is being added.
    Member,
    /// The controller has been removed: another voter reports a membership without it that is at least as new as its
    /// own.
    Removed(BootstrapWaitReason),
    /// No responding voter has newer information than this controller.
    NoResponse,
}

/// Checks from the other voters' responses whether a controller that has a log is still in the quorum.
pub(crate) fn check_membership(
    own: &LocalQuorumStatus,
    responses: &BTreeMap<BrokerId, VoterProbeResponse>,
) -> QuorumMembershipStatus {
    let statuses = responses.iter().filter_map(|(voter, response)| match response {
        VoterProbeResponse::HelloReceived(_, status) if status.has_log => Some((*voter, status)),
        _ => None,
    });
    let Some((voter, newest)) = statuses.max_by_key(|(_, status)| status.voters_offset) else {
        return QuorumMembershipStatus::NoResponse;
    };
    let has = |members: &BTreeMap<BrokerId, Option<DirectoryId>>| {
        // If the membership has no directory for it, compare only the node id.
        members
            .get(&own.id)
            .is_some_and(|known| known.is_none_or(|known| known == own.directory))
    };
    if has(&newest.voters) || has(&newest.joining) {
        // Two controllers that were both left out still have each other in their lists.
        return if newest.removed {
            QuorumMembershipStatus::NoResponse
        } else {
            QuorumMembershipStatus::Member
        };
    }
    let id = own.id;
    if newest.voters_offset - own.last > RECOVERY_OFFSET_GAP {
        return QuorumMembershipStatus::Removed(BootstrapWaitReason::Recovered { voter, own: id });
    }
    let is_newer = newest.voters_offset > own.voters_offset
        || (newest.voters_offset == own.voters_offset && !own.is_member);
    // A leader has every committed entry, so a membership that it does not know may never be committed.
    if own.leads || !is_newer {
        return QuorumMembershipStatus::NoResponse;
    }
    QuorumMembershipStatus::Removed(BootstrapWaitReason::Removed {
        voter,
        own: id,
        voters: newest.voters.keys().copied().collect(),
    })
}

/// Updates the stored (pinned) directory ids of `voters` from their probe responses, on a controller that has a
/// metadata log. Also returns the nodes that responded with a voter's node id but a different directory id.
pub(crate) fn learn(
    mut pinned: BTreeMap<BrokerId, DirectoryId>,
    voters: &BTreeSet<BrokerId>,
    responses: &BTreeMap<BrokerId, VoterProbeResponse>,
) -> (BTreeMap<BrokerId, DirectoryId>, BTreeMap<BrokerId, DirectoryId>) {
    let mut mismatched_directories = BTreeMap::new();
    for (&voter, response) in responses {
        let VoterProbeResponse::HelloReceived(directory, status) = response else {
            continue;
        };
        match pinned.get(&voter) {
            Some(expected) if expected != directory => {
                mismatched_directories.insert(voter, *directory);
            }
            Some(_) => {}
            // Do not pin a blank controller, which may be running on a voter's reformatted disk.
            None if status.has_log && voters.contains(&voter) => {
                pinned.insert(voter, *directory);
            }
            None => {}
        }
    }
    // Also adopt the directories that trusted voters have pinned. They may be the only source for a voter that is still
    // blank.
    for (voter, response) in responses {
        let VoterProbeResponse::HelloReceived(directory, status) = response else {
            continue;
        };
        if !status.has_log || pinned.get(voter) != Some(directory) {
            continue;
        }
        for (&other, directory) in &status.voters {
            if let Some(directory) = directory
                && voters.contains(&other)
            {
                pinned.entry(other).or_insert(*directory);
            }
        }
    }
    (pinned, mismatched_directories)
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDS: [BrokerId; 3] = [BrokerId(101), BrokerId(102), BrokerId(103)];

    fn list() -> BTreeSet<BrokerId> {
        IDS.into_iter().collect()
    }

    fn stands(has_log: bool, voters: &[(BrokerId, Option<DirectoryId>)]) -> VoterProbeResponse {
        let status = QuorumStatus {
            has_log,
            voters: voters.iter().copied().collect(),
            joining: BTreeMap::new(),
            voters_offset: if has_log { 0 } else { -1 },
            removed: false,
        };
        VoterProbeResponse::HelloReceived(DirectoryId::random(), status)
    }

    fn blank() -> VoterProbeResponse {
        stands(false, &IDS.map(|id| (id, None)))
    }

    fn decision(
        own: i32,
        directory: DirectoryId,
        responses: &[(i32, VoterProbeResponse)],
    ) -> BootstrapDecision {
        let responses = responses
            .iter()
            .map(|(id, response)| (BrokerId(*id), response.clone()));
        decide(BrokerId(own), directory, &list(), &responses.collect())
    }

    fn waits(decision: BootstrapDecision) -> BootstrapWaitReason {
        match decision {
            BootstrapDecision::Wait(waits) => waits,
            BootstrapDecision::Bootstrap(_) => panic!("it founds"),
        }
    }

    #[test]
    fn one_voter_bootstraps_once_all_respond_with_empty_logs() {
        let own = DirectoryId::random();
        let (second, third) = (blank(), blank());
        let BootstrapDecision::Bootstrap(directories) =
            decision(101, own, &[(102, second.clone()), (103, third)])
        else {
            panic!("all are blank");
        };
        assert_eq!(directories.keys().copied().collect::<BTreeSet<_>>(), list());
        assert_eq!(directories[&BrokerId(101)], own);
        assert!(
            matches!(&second, VoterProbeResponse::HelloReceived(directory, _) if *directory == directories[&BrokerId(102)])
        );

        let other = waits(decision(102, own, &[(101, blank()), (103, blank())]));
        assert_eq!(other, BootstrapWaitReason::Bootstrapper(BrokerId(101)));
        for responses in [
            &[(102, second.clone())][..],
            &[(102, second), (103, VoterProbeResponse::NoResponse)],
        ] {
            let missing = waits(decision(101, own, responses));
            assert_eq!(missing, BootstrapWaitReason::NoResponse([BrokerId(103)].into()));
        }
    }

    #[test]
    fn empty_voters_do_not_bootstrap_if_another_has_a_log() {
        // An operator tried to grow a quorum of one to three by editing the new controllers' voter lists.
        let alone = stands(true, &[(BrokerId(101), Some(DirectoryId::random()))]);
        for own in [102, 103] {
            let other = if own == 102 { 103 } else { 102 };
            let responses = [(101, alone.clone()), (other, blank())];
            let waits = waits(decision(own, DirectoryId::random(), &responses));
            assert!(matches!(waits, BootstrapWaitReason::NotAVoter { .. }), "{waits}");
            // If the old controller's list was edited too, it does not start and so does not respond.
            let responses = [(101, VoterProbeResponse::NoResponse), (other, blank())];
            let silent = BootstrapDecision::Wait(BootstrapWaitReason::NoResponse([BrokerId(101)].into()));
            assert_eq!(decision(own, DirectoryId::random(), &responses), silent);
        }
    }

    #[test]
    fn an_empty_voter_joins_only_if_its_directory_id_is_known() {
        let (own, earlier) = (DirectoryId::random(), DirectoryId::random());
        let knows = |directory| {
            let voters = IDS.map(|id| (id, directory));
            stands(true, &voters)
        };
        let responses = |directory| [(101, knows(directory)), (102, VoterProbeResponse::NoResponse)];
        assert_eq!(
            waits(decision(103, own, &responses(Some(own)))),
            BootstrapWaitReason::JoiningExistingQuorum(BrokerId(101))
        );
        let output = waits(decision(103, own, &responses(Some(earlier))));
        assert!(output.to_string().contains(&earlier.to_string()), "{output}");
        assert!(matches!(output, BootstrapWaitReason::OtherDirectory { .. }));
        let output = waits(decision(103, own, &responses(None)));
        assert!(matches!(output, BootstrapWaitReason::Unknown { .. }), "{output}");
        // A voter that knows the directory takes precedence over one that does not.
        let both = [(101, knows(Some(earlier))), (102, knows(None))];
        assert!(matches!(
            waits(decision(103, own, &both)),
            BootstrapWaitReason::OtherDirectory { .. }
        ));
    }

    #[test]
    fn bootstrap_mismatches_are_explained() {
        let own = DirectoryId::random();
        let two = stands(false, &[(IDS[0], None), (IDS[1], None)]);
        let output = waits(decision(101, own, &[(102, two), (103, blank())])).to_string();
        assert!(
            output.contains("101, 102 in") && output.contains("101, 102, 103"),
            "{output}"
        );
        let rejected = VoterProbeResponse::Rejected("belongs to cluster x".to_owned());
        let output = waits(decision(101, own, &[(102, blank()), (103, rejected)])).to_string();
        assert!(output.contains("cluster x"), "{output}");
    }

    #[test]
    fn directory_ids_are_stored_once_and_never_by_an_empty_voter() {
        let (first, third) = (DirectoryId::random(), DirectoryId::random());
        let with_log = QuorumStatus {
            has_log: true,
            voters: IDS.map(|id| (id, (id == IDS[2]).then_some(third))).into(),
            joining: BTreeMap::new(),
            voters_offset: 0,
            removed: false,
        };
        let responses = BTreeMap::from([
            (IDS[0], VoterProbeResponse::HelloReceived(first, with_log.clone())),
            (IDS[1], blank()),
        ]);
        let (pinned, mismatched_directories) = learn(BTreeMap::new(), &list(), &responses);
        assert_eq!(pinned, BTreeMap::from([(IDS[0], first), (IDS[2], third)]));
        assert!(mismatched_directories.is_empty());

        let anew = DirectoryId::random();
        let responses = BTreeMap::from([(IDS[0], VoterProbeResponse::HelloReceived(anew, with_log))]);
        let (after, mismatched_directories) = learn(pinned.clone(), &list(), &responses);
        assert_eq!(
            (after, mismatched_directories),
            (pinned, BTreeMap::from([(IDS[0], anew)]))
        );
    }

    #[test]
    fn removal_is_learned_from_voters_with_a_newer_membership() {
        let directory = DirectoryId::random();
        let own = |is_member, voters_offset| LocalQuorumStatus {
            id: IDS[0],
            directory,
            is_member,
            voters_offset,
            last: 20,
            leads: false,
        };
        let told = |voters: &[(BrokerId, Option<DirectoryId>)], joining: &[BrokerId], voters_offset| {
            let status = QuorumStatus {
                has_log: true,
                voters: voters.iter().copied().collect(),
                joining: joining.iter().map(|id| (*id, Some(directory))).collect(),
                voters_offset,
                removed: false,
            };
            BTreeMap::from([
                (
                    IDS[1],
                    VoterProbeResponse::HelloReceived(DirectoryId::random(), status),
                ),
                (IDS[2], VoterProbeResponse::NoResponse),
            ])
        };
        let removed = |verdict| match verdict {
            QuorumMembershipStatus::Removed(waits) => waits.to_string(),
            other => panic!("{other:?}"),
        };
        let without = [(IDS[1], None), (IDS[2], None)];
        let output = removed(check_membership(&own(true, 7), &told(&without, &[], 9)));
        assert!(output.contains("voters: 102, 103"), "{output}");
        removed(check_membership(&own(false, 9), &told(&without, &[], 9)));
        let other_disk = [(IDS[0], Some(DirectoryId::random())), (IDS[1], None)];
        removed(check_membership(&own(true, 7), &told(&other_disk, &[], 9)));

        let old_news = check_membership(&own(true, 7), &told(&without, &[], 5));
        assert_eq!(old_news, QuorumMembershipStatus::NoResponse);
        assert_eq!(
            check_membership(&own(true, 7), &BTreeMap::new()),
            QuorumMembershipStatus::NoResponse
        );
        for members in [told(&without, &[IDS[0]], 9), told(&[(IDS[0], None)], &[], 9)] {
            assert_eq!(
                check_membership(&own(false, 7), &members),
                QuorumMembershipStatus::Member
            );
        }

        let mut also_removed = told(&[(IDS[0], None)], &[], 7);
        if let Some(VoterProbeResponse::HelloReceived(_, status)) = also_removed.get_mut(&IDS[1]) {
            status.removed = true;
        }
        assert_eq!(
            check_membership(&own(true, 7), &also_removed),
            QuorumMembershipStatus::NoResponse
        );

        // Only a recovery can remove a leader.
        let leader = LocalQuorumStatus {
            leads: true,
            ..own(true, 7)
        };
        assert_eq!(
            check_membership(&leader, &told(&without, &[], 9)),
            QuorumMembershipStatus::NoResponse
        );
        let output = removed(check_membership(&leader, &told(&without, &[], 1 << 32)));
        assert!(output.contains("recovered"), "{output}");
    }
}
