//! Computes membership changes, one controller at a time (KIP-853). The functions are pure: each maps a membership to
//! the next.
//!
//! A new controller first joins as a learner, and the leader promotes it to voter once it has caught up. If the leader
//! fails in between, the next leader completes the addition. Consecutive memberships differ by at most one voter, so
//! any two of their majorities overlap.

use std::collections::{BTreeMap, BTreeSet};

use protocol::{BrokerId, DirectoryId};

pub use super::types::{Membership, Voter};

/// Why a membership change is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VoterChangeError {
    /// The node id is already in the quorum with a different directory.
    #[error(
        "controller {node_id} is already a voter with directory id {directory}; if that disk is permanently lost, \
         remove the voter first"
    )]
    Duplicate {
        /// The new controller's id.
        node_id: BrokerId,
        /// The directory id of the existing member.
        directory: String,
    },
    /// The controller to remove is not a member.
    #[error("controller {node_id}{of} is not in the quorum: {members}", of = of_directory(*.directory))]
    NotFound {
        /// The requested node id.
        node_id: BrokerId,
        /// The requested directory.
        directory: Option<DirectoryId>,
        /// The current members, formatted for the message.
        members: String,
    },
    /// The last voter cannot be removed.
    #[error("controller {0} is the only voter; add another one first")]
    Last(BrokerId),
}

fn of_directory(directory: Option<DirectoryId>) -> String {
    directory.map_or_else(String::new, |id| format!(" with directory {id}"))
}

/// The Raft ids of the voters. A membership written by an earlier version may be a joint configuration.
pub fn voter_ids(members: &Membership) -> BTreeSet<u64> {
    members.voter_ids().collect()
}

/// Adds `voter` as a learner. Returns `None` if it is already a member. `directories` supplies the directories that the
/// log does not record.
pub fn join(
    members: &Membership,
    directories: &BTreeMap<BrokerId, DirectoryId>,
    raft_id: u64,
    voter: Voter,
) -> Result<Option<Membership>, VoterChangeError> {
    let node_id = voter.node_id(raft_id);
    let same = members.nodes().find(|(id, known)| known.node_id(**id) == node_id);
    match same {
        Some((id, _)) if *id == raft_id => return Ok(None),
        Some((_, known)) => {
            let directory = directory_of(node_id, known, directories);
            return Err(VoterChangeError::Duplicate {
                node_id,
                directory: directory.map_or_else(|| "(not known)".to_owned(), |id| id.to_string()),
            });
        }
        None => {}
    }
    let mut nodes = nodes(members);
    nodes.insert(raft_id, voter);
    Ok(Some(next(voter_ids(members), nodes)))
}

/// Promotes a learner to voter. Returns `None` if `raft_id` is not a learner.
pub fn promote(members: &Membership, raft_id: u64) -> Option<Membership> {
    let mut voters = voter_ids(members);
    let follows = members.get_node(&raft_id).is_some();
    (follows && voters.insert(raft_id)).then(|| next(voters, nodes(members)))
}

/// Removes the controller `node_id`. If a directory is given, it must match the member's known directory.
pub fn leave(
    members: &Membership,
    directories: &BTreeMap<BrokerId, DirectoryId>,
    (node_id, directory): (BrokerId, Option<DirectoryId>),
) -> Result<Membership, VoterChangeError> {
    let is_meant = |(id, known): &(&u64, &Voter)| {
        let runs_on = directory_of(node_id, known, directories);
        let fits = directory.is_none_or(|wanted| runs_on.is_none_or(|found| found == wanted));
        known.node_id(**id) == node_id && fits
    };
    let Some((&raft_id, _)) = members.nodes().find(is_meant) else {
        return Err(VoterChangeError::NotFound {
            node_id,
            directory,
            members: describe(members, directories),
        });
    };
    let (mut voters, mut nodes) = (voter_ids(members), nodes(members));
    voters.remove(&raft_id);
    nodes.remove(&raft_id);
    if voters.is_empty() {
        return Err(VoterChangeError::Last(node_id));
    }
    Ok(next(voters, nodes))
}

/// The voters that do not respond, if the `responding` ones are not a majority; otherwise an empty list.
pub fn missing_majority(members: &Membership, responding: &BTreeSet<u64>) -> Vec<BrokerId> {
    let voters = voter_ids(members);
    if voters.intersection(responding).count() > voters.len() / 2 {
        return Vec::new();
    }
    let silent = members
        .nodes()
        .filter(|(id, _)| voters.contains(id) && !responding.contains(id));
    silent.map(|(id, voter)| voter.node_id(*id)).collect()
}

fn directory_of(
    node_id: BrokerId,
    known: &Voter,
    directories: &BTreeMap<BrokerId, DirectoryId>,
) -> Option<DirectoryId> {
    let logged = Some(known.directory_id).filter(|id| !id.is_zero());
    logged.or_else(|| directories.get(&node_id).copied())
}

fn describe(members: &Membership, directories: &BTreeMap<BrokerId, DirectoryId>) -> String {
    let members = members.nodes().map(|(id, voter)| {
        let node_id = voter.node_id(*id);
        let directory = directory_of(node_id, voter, directories);
        format!("{node_id}{}", of_directory(directory))
    });
    members.collect::<Vec<_>>().join(", ")
}

fn nodes(members: &Membership) -> BTreeMap<u64, Voter> {
    members.nodes().map(|(id, voter)| (*id, voter.clone())).collect()
}

fn next(voters: BTreeSet<u64>, nodes: BTreeMap<u64, Voter>) -> Membership {
    Membership::new(vec![voters], nodes).expect("there are voters, and each is a node")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::types::raft_id_of;
    use super::*;

    fn voter(node_id: i32, directory_id: DirectoryId) -> (u64, Voter) {
        let voter = Voter {
            address: format!("h:{node_id}"),
            directory_id,
            node_id: Some(BrokerId(node_id)),
        };
        (raft_id_of(directory_id), voter)
    }

    fn of(members: &[(u64, Voter)]) -> Membership {
        next(
            members.iter().map(|(id, _)| *id).collect(),
            members.iter().cloned().collect(),
        )
    }

    #[test]
    fn a_new_controller_is_a_learner_before_it_votes() {
        let first = voter(101, DirectoryId::random());
        let (id, newcomer) = voter(102, DirectoryId::random());
        let none = BTreeMap::new();
        let alone = of(&[first]);
        let joining = join(&alone, &none, id, newcomer.clone())
            .expect("free")
            .expect("new");
        assert_eq!(voter_ids(&joining), voter_ids(&alone));
        assert_eq!(
            join(&joining, &none, id, newcomer.clone()),
            Ok(None),
            "asked again"
        );
        let both = promote(&joining, id).expect("it follows");
        assert_eq!(voter_ids(&both).len(), 2);
        assert_eq!(promote(&both, id), None);
        assert_eq!(promote(&alone, id), None, "it was removed meanwhile");
        assert_eq!(join(&both, &none, id, newcomer), Ok(None));
        let (other, same_id) = voter(102, DirectoryId::random());
        let rejected = join(&both, &none, other, same_id).expect_err("the id is taken");
        assert!(
            matches!(rejected, VoterChangeError::Duplicate { .. }),
            "{rejected}"
        );
    }

    #[test]
    fn removal_matches_the_directory_id() {
        let (directory, pinned) = (DirectoryId::random(), DirectoryId::random());
        // The second member is in the format that commit b4c8e7f wrote at bootstrap.
        let of_first_release = Voter {
            address: "h:102".to_owned(),
            ..Voter::default()
        };
        let members = of(&[voter(101, directory), (102, of_first_release)]);
        let pins = BTreeMap::from([(BrokerId(102), pinned)]);
        let without = |id, directory| leave(&members, &pins, (BrokerId(id), directory));
        for (id, directory) in [(101, directory), (102, pinned)] {
            assert_eq!(voter_ids(&without(id, Some(directory)).expect("found")).len(), 1);
            assert_eq!(without(id, None), without(id, Some(directory)));
            let rejected = without(id, Some(DirectoryId::random())).expect_err("another disk");
            assert!(
                rejected.to_string().contains(&directory.to_string()),
                "{rejected}"
            );
        }
        without(7, None).expect_err("nobody");
        let alone = without(102, None).expect("found");
        let last = leave(&alone, &pins, (BrokerId(101), None));
        assert_eq!(last, Err(VoterChangeError::Last(BrokerId(101))));
    }

    #[test]
    fn a_responding_majority_must_remain() {
        let members: Vec<_> = (101..104).map(|id| voter(id, DirectoryId::random())).collect();
        let ids: Vec<u64> = members.iter().map(|(id, _)| *id).collect();
        let missing =
            |responding: &[u64]| missing_majority(&of(&members), &responding.iter().copied().collect());
        assert_eq!(missing(&ids[..2]), []);
        assert_eq!(missing(&ids[..1]).len(), 2);
    }

    proptest! {
        /// For any sequence of changes, any two majorities of consecutive memberships share a voter.
        #[test]
        fn majorities_of_consecutive_memberships_overlap(
            steps in proptest::collection::vec((0..3u8, 0..5usize, 0..3usize), 1..40),
        ) {
            let disks: Vec<Vec<_>> = (0..5)
                .map(|node| (0..3).map(|_| voter(101 + node, DirectoryId::random())).collect())
                .collect();
            let none = BTreeMap::new();
            let mut members = of(&disks[0][..1]);
            for (kind, node, disk) in steps {
                let (id, newcomer) = disks[node][disk].clone();
                let changed = match kind {
                    0 => join(&members, &none, id, newcomer).ok().flatten(),
                    1 => promote(&members, id),
                    _ => leave(&members, &none, (BrokerId(101 + node as i32), None)).ok(),
                };
                let Some(changed) = changed else { continue };
                let (before, after) = (voter_ids(&members), voter_ids(&changed));
                let majority = |voters: &BTreeSet<u64>| voters.len() / 2 + 1;
                let all = before.union(&after).count();
                prop_assert!(majority(&before) + majority(&after) > all, "{before:?} {after:?}");
                let names: BTreeSet<_> = changed.nodes().map(|(id, voter)| voter.node_id(*id)).collect();
                prop_assert_eq!(names.len(), changed.nodes().count(), "one disk a node id");
                members = changed;
            }
        }
    }
}
