//! The members of the quorum, how much of the metadata log each has, and changes of the voters.
//!
//! `controller::voter_change` computes each new membership. Raft's voting rule is modelled: a candidate goes by the last
//! membership in its own log, and gets no vote from a member with a longer log.
//!
//! ControllerCompleteness: whoever wins an election by that rule has every committed entry.

use std::collections::{BTreeMap, BTreeSet};

use controller::voter_change::{self, Membership, Voter};
use metadata::ClusterImage;
use protocol::{BrokerId, DirectoryId};

use crate::message::{CONTROLLERS, Conn, Node};
use crate::world::{Event, World};

/// The fewest voters that an operator leaves on purpose.
const FEWEST: usize = 2;

/// The state on the controllers' disks.
pub(crate) struct Quorum {
    /// Every committed membership, oldest first.
    memberships: Vec<Membership>,
    /// A controller that was removed keeps its disk until it is formatted to join again.
    disks: BTreeMap<Node, ControllerDisk>,
    /// All controllers are gone, and no recovery is active yet.
    pub(crate) is_lost: bool,
    /// Connections of lost controllers. Their in-flight messages never arrive.
    pub(crate) severed: BTreeSet<Conn>,
    /// The image that the last recovery started the log with.
    pub(crate) snapshot: Option<ClusterImage>,
}

#[derive(Clone, Copy)]
struct ControllerDisk {
    raft_id: u64,
    /// How many entries and memberships its log has.
    log: (usize, usize),
}

fn voter(node: Node, raft_id: u64) -> Voter {
    Voter {
        address: format!("controller-{node}:9093"),
        directory_id: DirectoryId(uuid::Uuid::from_u128(raft_id.into())),
        node_id: Some(BrokerId(node)),
    }
}

impl Quorum {
    /// A quorum of these controllers, each with its id in Raft, whose logs have `entries` entries.
    pub(crate) fn of(founders: &[(Node, u64)], entries: usize) -> Self {
        let nodes: BTreeMap<_, _> = founders.iter().map(|&(node, id)| (id, voter(node, id))).collect();
        let members =
            Membership::new(vec![nodes.keys().copied().collect()], nodes).expect("every voter is a node");
        let log = (entries, 1);
        let disks = founders
            .iter()
            .map(|&(node, raft_id)| (node, ControllerDisk { raft_id, log }));
        Self {
            memberships: vec![members],
            disks: disks.collect(),
            is_lost: false,
            severed: BTreeSet::new(),
            snapshot: None,
        }
    }

    fn members(&self) -> &Membership {
        self.memberships.last().expect("a quorum is founded with members")
    }
}

impl World {
    /// The disks of the controllers that `from` can reach, its own included.
    fn reached_by(&self, from: Node) -> impl Iterator<Item = &ControllerDisk> {
        let disks = self.quorum.disks.iter();
        let reached = disks.filter(move |(node, _)| !self.blocked.contains(&(from, **node)));
        reached.map(|(_, disk)| disk)
    }

    fn reaches_majority_of(&self, node: Node, members: &Membership) -> bool {
        let reached = self.reached_by(node).map(|disk| disk.raft_id).collect();
        voter_change::missing_majority(members, &reached).is_empty()
    }

    pub(crate) fn reaches_majority(&self, node: Node) -> bool {
        self.reaches_majority_of(node, self.quorum.members())
    }

    /// Copies the leader's whole log to the members that it can reach.
    pub(crate) fn replicate_from(&mut self, leader: Node) {
        let log = (self.log.len(), self.quorum.memberships.len());
        let members = self.quorum.members().clone();
        for (&node, disk) in &mut self.quorum.disks {
            if members.get_node(&disk.raft_id).is_some() && !self.blocked.contains(&(leader, node)) {
                disk.log = log;
            }
        }
    }

    /// One of the controllers that can win an election now.
    pub(crate) fn choose_leader(&mut self) -> Option<Node> {
        let can_win = |(node, own): &(&Node, &ControllerDisk)| {
            let Some(members) = self.quorum.memberships[..own.log.1].last() else {
                return false;
            };
            let votes = self.reached_by(**node).filter(|disk| disk.log <= own.log);
            let votes = votes.map(|disk| disk.raft_id).collect();
            !self.paused.contains_key(node)
                && voter_change::voter_ids(members).contains(&own.raft_id)
                && voter_change::missing_majority(members, &votes).is_empty()
        };
        let candidates: Vec<_> = self
            .quorum
            .disks
            .iter()
            .filter(can_win)
            .map(|(&node, disk)| (node, disk.log))
            .collect();
        let (node, log) = self.context.random.pick(&candidates)?;
        let committed = (self.log.len(), self.quorum.memberships.len());
        if log != committed {
            let what =
                format!("controller {node} is elected with {log:?} of {committed:?} entries and memberships");
            self.context.checker.fail("ControllerCompleteness", what);
        }
        Some(node)
    }

    /// The leader promotes a learner that has caught up; otherwise an operator adds or removes a controller.
    pub(crate) fn change_voters(&mut self) {
        if self.healing {
            return;
        }
        let next = self.context.random.between(100, 2_500);
        self.after(next, Event::VoterChange);
        let active = self.actives.iter().find(|active| active.term == self.term);
        let Some(leader) = active
            .map(|active| active.node)
            .filter(|&node| self.is_able(node))
        else {
            return;
        };
        let Some(members) = self.next_members(leader) else {
            return;
        };
        // The change is committed by a majority of the new voters.
        if !self.reaches_majority_of(leader, &members) {
            return;
        }
        let ids = voter_change::voter_ids(&members);
        let voters = self
            .quorum
            .disks
            .iter()
            .filter(|(_, disk)| ids.contains(&disk.raft_id));
        let voters: Vec<Node> = voters.map(|(&node, _)| node).collect();
        if !voters.contains(&leader) {
            // A leader does not remove itself. It transfers leadership, and the operator retries.
            return self.elect();
        }
        self.context.checker.counts.voter_changes += u64::from(voters != self.context.voters);
        self.context.voters = voters;
        self.quorum.memberships.push(members);
        self.replicate_from(leader);
    }

    fn next_members(&mut self, leader: Node) -> Option<Membership> {
        let members = self.quorum.members().clone();
        let promoted = self
            .reached_by(leader)
            .filter(|disk| disk.log.0 == self.log.len())
            .find_map(|disk| voter_change::promote(&members, disk.raft_id));
        if promoted.is_some() {
            return promoted;
        }
        let node = self.context.random.pick(&CONTROLLERS)?;
        let raft_id = self.fresh_raft_id();
        match voter_change::join(&members, &BTreeMap::new(), raft_id, voter(node, raft_id)) {
            Ok(joined) => {
                let blank = ControllerDisk { raft_id, log: (0, 0) };
                self.quorum.disks.insert(node, blank);
                joined
            }
            // It is a member already.
            Err(_) if self.context.voters.len() > FEWEST => {
                voter_change::leave(&members, &BTreeMap::new(), (BrokerId(node), None)).ok()
            }
            Err(_) => None,
        }
    }

    /// Returns a new Raft id. It never clashes with the initial voters' ids, which are their node ids.
    pub(crate) fn fresh_raft_id(&mut self) -> u64 {
        self.context.fresh() | 1 << 63
    }
}
