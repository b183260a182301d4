//! The members of the quorum and their addresses. A member is identified by its node id *and* the directory that holds
//! its vote.
//!
//! The metadata log records both, and a member's Raft id is derived from its directory ([`raft_id_of`]). A disk that
//! was reformatted under an old node id has lost its vote, so it is not a voter. Commit b4c8e7f bootstrapped quorums
//! with node ids only. In those quorums, each controller pins a voter's directory locally, next to the log, at the
//! first hello from that voter once it has a log.
//!
//! A member's address comes from this node's configuration. If it does not respond there, the address that it reports
//! itself, the one at which it last responded and the one in the log are tried in turn.
//! The responding node's identity is validated on every call.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use parking_lot::Mutex;
use protocol::grpc::v1::InternalHello;
use protocol::{BrokerId, DirectoryId};
use tokio::sync::Notify;

use super::types::{Voter, is_raft_id_of};
use crate::identity::{HandshakeError, NodeIdentity, VerifiedPeer};

/// This controller's knowledge of the quorum members' ids, addresses and directory ids. It is shared by all code that
/// calls other controllers.
pub(crate) struct VoterRegistry {
    own: BrokerId,
    own_directory: DirectoryId,
    /// This controller's Raft id.
    own_raft_id: u64,
    /// The address at which other nodes reach this controller.
    own_address: Mutex<String>,
    /// `controller.quorum.voters` of this node.
    configured: BTreeMap<BrokerId, String>,
    known: Mutex<KnownVoters>,
    predecessor_called: Notify,
    own_member_changed: Notify,
}

#[derive(Default)]
struct KnownVoters {
    /// The node id for each Raft id, from the log.
    names: BTreeMap<u64, BrokerId>,
    /// The members' directory ids, as recorded in the metadata log.
    logged: BTreeMap<BrokerId, DirectoryId>,
    /// The locally stored directory ids of the voters whose directory id the metadata log does not record.
    pinned: BTreeMap<BrokerId, DirectoryId>,
    /// The nodes that respond with a voter's node id but a different directory id, with the directory id that they
    /// report.
    mismatched_directories: BTreeMap<BrokerId, DirectoryId>,
    places: BTreeMap<BrokerId, VoterAddresses>,
    /// The controllers that responded at the bootstrap servers while this controller's metadata log is empty.
    discovered: BTreeSet<BrokerId>,
    /// A controller that sent a Raft message addressed to an earlier quorum member with this controller's node id and a
    /// different disk.
    predecessor_caller: Option<BrokerId>,
    /// The address in the metadata log with which this controller's own was compared last.
    compared_address: String,
    /// Why this controller is no longer in the quorum.
    removed: Option<String>,
}

impl KnownVoters {
    fn directory_of(&self, member: BrokerId) -> Option<DirectoryId> {
        self.logged
            .get(&member)
            .or_else(|| self.pinned.get(&member))
            .copied()
    }
}

/// The candidate addresses of a member.
#[derive(Default)]
struct VoterAddresses {
    /// The address in the metadata log.
    member: String,
    /// The address that the member reports.
    advertised: String,
    /// The address at which the member last responded, in this run or an earlier one.
    last_reached: String,
    /// The address in use; `None` means the first candidate.
    current: Option<String>,
    /// Whether the member has responded at the current address.
    proven: bool,
}

impl VoterAddresses {
    /// The addresses in the order in which they are tried.
    fn candidates(&self, configured: Option<&String>) -> Vec<String> {
        let mut all: Vec<String> = Vec::with_capacity(4);
        for address in configured
            .into_iter()
            .chain([&self.advertised, &self.last_reached, &self.member])
        {
            if !address.is_empty() && !all.contains(address) {
                all.push(address.clone());
            }
        }
        all
    }
}

impl fmt::Debug for VoterRegistry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("VoterRegistry")
            .field("own", &self.own)
            .field("configured", &self.configured)
            .finish_non_exhaustive()
    }
}

impl VoterRegistry {
    /// Creates the registry from the configured voters and the voters' previously stored directory ids. Other nodes
    /// reach this controller at `own_address`.
    pub(crate) fn new(
        identity: &NodeIdentity,
        (own_raft_id, own_address): (u64, &str),
        configured: &[(BrokerId, String)],
        pinned: BTreeMap<BrokerId, DirectoryId>,
    ) -> Self {
        Self {
            own: identity.node_id,
            own_directory: identity.directory_id,
            own_raft_id,
            own_address: Mutex::new(own_address.to_owned()),
            configured: configured.iter().cloned().collect(),
            predecessor_called: Notify::new(),
            own_member_changed: Notify::new(),
            known: Mutex::new(KnownVoters {
                names: BTreeMap::from([(own_raft_id, identity.node_id)]),
                pinned,
                ..KnownVoters::default()
            }),
        }
    }

    /// This controller's Raft id.
    pub(crate) fn own_raft_id(&self) -> u64 {
        self.own_raft_id
    }

    /// `controller.quorum.voters` of this node.
    pub(crate) fn configured(&self) -> &BTreeMap<BrokerId, String> {
        &self.configured
    }

    /// The voters with which this controller would bootstrap a quorum: the configured ones, or else the discovered
    /// ones.
    pub(crate) fn initial(&self) -> BTreeSet<BrokerId> {
        if self.configured.is_empty() {
            self.known.lock().discovered.clone()
        } else {
            self.configured.keys().copied().collect()
        }
    }

    /// Records that `caller` sent a Raft message addressed to an earlier quorum member with this controller's node id
    /// and a different disk.
    pub(crate) fn on_call_for_predecessor(&self, caller: BrokerId) {
        let mut known = self.known.lock();
        if known.predecessor_caller.is_none() {
            known.predecessor_caller = Some(caller);
            self.predecessor_called.notify_one();
        }
    }

    /// Wakes one waiter, once, when a Raft message first arrives that is addressed to an earlier quorum member with
    /// this controller's node id and a different disk.
    pub(crate) async fn first_call_for_predecessor(&self) {
        self.predecessor_called.notified().await;
    }

    /// A controller that has called this one and whose quorum still has a member with this node id and an earlier disk,
    /// if there is one.
    pub(crate) fn predecessor_caller(&self) -> Option<BrokerId> {
        self.known.lock().predecessor_caller
    }

    /// Records the controllers that responded at the bootstrap servers.
    pub(crate) fn discover(&self, voters: &BTreeMap<BrokerId, String>) {
        for (voter, address) in voters {
            self.reached(*voter, address);
        }
        self.known.lock().discovered = voters.keys().copied().collect();
    }

    /// The members' directory ids, as far as they are known.
    pub(crate) fn directories(&self) -> BTreeMap<BrokerId, DirectoryId> {
        let known = self.known.lock();
        let mut all = known.pinned.clone();
        all.extend(&known.logged);
        all.insert(self.own, self.own_directory);
        all
    }

    /// Sets the voters' durably stored directory ids, and the nodes that respond with a voter's node id but a different
    /// directory id.
    pub(crate) fn know(
        &self,
        pinned: BTreeMap<BrokerId, DirectoryId>,
        mismatched_directories: BTreeMap<BrokerId, DirectoryId>,
    ) {
        let mut known = self.known.lock();
        known.pinned = pinned;
        known.mismatched_directories = mismatched_directories;
    }

    /// Why this controller is no longer in the quorum, if other nodes have reported that.
    pub(crate) fn removed(&self) -> Option<String> {
        self.known.lock().removed.clone()
    }

    /// Whether this controller is no longer in the quorum.
    pub(crate) fn is_removed(&self) -> bool {
        self.known.lock().removed.is_some()
    }

    /// Records why this controller is no longer in the quorum, or `None` if it is a member.
    pub(crate) fn set_removed(&self, why: Option<String>) {
        self.known.lock().removed = why;
    }

    /// The directory ids that are stored locally (pinned) for voters whose directory id the metadata log does not
    /// record.
    pub(crate) fn pinned(&self) -> BTreeMap<BrokerId, DirectoryId> {
        self.known.lock().pinned.clone()
    }

    /// Builds the handshake message (hello) for another member. It contains the member's expected directory id and this
    /// controller's address. `raft_id` is the addressee of a Raft message.
    pub(crate) fn hello(
        &self,
        identity: &NodeIdentity,
        target: BrokerId,
        raft_id: Option<u64>,
    ) -> InternalHello {
        let mut hello = identity.hello(Some(target));
        if let Some(directory) = self.known.lock().directory_of(target) {
            hello.expected_directory_id = directory.to_vec().into();
        }
        hello.controller_address.clone_from(&self.own_address.lock());
        hello.raft_id = Some(self.own_raft_id);
        hello.expected_raft_id = raft_id;
        hello
    }

    /// Validates the sender and the addressee of a Raft message. A calling voter must have its recorded directory id. A
    /// controller with an empty metadata log participates only if the caller knows its directory id, because a
    /// controller that has lost its stored vote must not vote again.
    pub(crate) fn check(
        &self,
        caller: &VerifiedPeer,
        hello: &InternalHello,
        blank: bool,
    ) -> Result<(), HandshakeError> {
        // Commit b4c8e7f knows members by their node ids alone.
        let meant = hello.expected_raft_id.unwrap_or_else(|| self.own.get() as u64);
        if meant != self.own_raft_id {
            self.on_call_for_predecessor(caller.node_id);
            return Err(HandshakeError::OtherMember {
                caller: caller.node_id,
                own: self.own,
                directory: self.own_directory,
            });
        }
        if blank && hello.expected_directory_id.is_empty() {
            return Err(HandshakeError::Blank {
                caller: caller.node_id,
                own: self.own,
                directory: self.own_directory,
            });
        }
        // A caller whose Raft id is derived from its directory cannot be mistaken for the voter on another disk. This
        // controller may not know yet that the caller has replaced that voter.
        let is_known_by_directory = hello
            .raft_id
            .is_some_and(|id| is_raft_id_of(id, caller.directory_id));
        let mut known = self.known.lock();
        match known.directory_of(caller.node_id) {
            Some(expected) if expected != caller.directory_id => {
                if is_known_by_directory {
                    return Ok(());
                }
                Err(HandshakeError::OtherDirectory {
                    caller: caller.node_id,
                    found: caller.directory_id,
                    expected,
                })
            }
            Some(_) => {
                let place = known.places.entry(caller.node_id).or_default();
                if place.advertised != hello.controller_address {
                    place.advertised.clone_from(&hello.controller_address);
                }
                Ok(())
            }
            None => Ok(()),
        }
    }

    /// The directory id of a different node that responds with the node id of `voter`, if there is one. This matters
    /// only for a voter whose Raft id is its node id. If the Raft id is derived from the directory id, a node with any
    /// other disk rejects the messages, so the voter's other addresses are still tried.
    pub(crate) fn mismatched_directory(&self, voter: BrokerId) -> Option<DirectoryId> {
        let known = self.known.lock();
        let found = known.mismatched_directories.get(&voter).copied();
        found.filter(|found| !known.logged.contains_key(&voter) && known.directory_of(voter) != Some(*found))
    }

    /// Records a member from the metadata log, and returns its node id.
    pub(crate) fn member(&self, raft_id: u64, member: &Voter) -> BrokerId {
        let node_id = member.node_id(raft_id);
        let mut known = self.known.lock();
        known.names.insert(raft_id, node_id);
        let directory = member.directory_id;
        if !directory.is_zero() && known.logged.insert(node_id, directory) != Some(directory) {
            // A replacement disk may run at a different address.
            known.places.remove(&node_id);
        }
        let place = known.places.entry(node_id).or_default();
        if place.member != member.address {
            place.member.clone_from(&member.address);
            if node_id == self.own {
                self.own_member_changed.notify_one();
            }
        }
        node_id
    }

    /// The node id for a Raft id; `None` if the log has not recorded it yet.
    pub(crate) fn name(&self, raft_id: u64) -> Option<BrokerId> {
        self.known.lock().names.get(&raft_id).copied()
    }

    /// The current address of `voter`; empty if none is known.
    pub(crate) fn address(&self, voter: BrokerId) -> String {
        if voter == self.own {
            return self.own_address.lock().clone();
        }
        let configured = self.configured.get(&voter);
        let known = self.known.lock();
        let Some(place) = known.places.get(&voter) else {
            return configured.cloned().unwrap_or_default();
        };
        if let Some(current) = &place.current {
            return current.clone();
        }
        place
            .candidates(configured)
            .into_iter()
            .next()
            .unwrap_or_default()
    }

    /// Wakes one waiter when the metadata log has a new address for this controller's id.
    pub(crate) async fn own_member_changed(&self) {
        self.own_member_changed.notified().await;
    }

    /// This controller's address and its address in the metadata log, if they differ and the first is from the voter list.
    /// Each such pair is returned once.
    pub(crate) fn take_conflicting_addresses(&self) -> Option<(String, String)> {
        let own = self.address(self.own);
        let mut known = self.known.lock();
        // The log may still have this controller's predecessor.
        let is_own = known.logged.get(&self.own) == Some(&self.own_directory);
        let stored = known.places.get(&self.own).filter(|_| is_own)?.member.clone();
        let is_new = std::mem::replace(&mut known.compared_address, stored.clone()) != stored;
        (is_new && stored != own && self.configured.get(&self.own) == Some(&own)).then_some((own, stored))
    }

    /// Changes the address that this controller reports for itself.
    pub(crate) fn set_own_address(&self, address: String) {
        *self.own_address.lock() = address;
    }

    /// Records that `voter` responded at `address`.
    pub(crate) fn reached(&self, voter: BrokerId, address: &str) {
        let mut known = self.known.lock();
        let place = known.places.entry(voter).or_default();
        if !place.proven || place.current.as_deref() != Some(address) {
            place.current = Some(address.to_owned());
            place.proven = true;
            address.clone_into(&mut place.last_reached);
        }
    }

    /// Adds the address at which `voter` responded in an earlier run.
    pub(crate) fn recall(&self, voter: BrokerId, address: &str) {
        if let Some(place) = self.known.lock().places.get_mut(&voter) {
            address.clone_into(&mut place.last_reached);
        }
    }

    /// The members that last responded at another address than the one in the metadata log.
    pub(crate) fn moved(&self) -> Vec<(BrokerId, String)> {
        let known = self.known.lock();
        let moved = known.places.iter().filter(|(_, place)| {
            !place.member.is_empty() && !place.last_reached.is_empty() && place.last_reached != place.member
        });
        moved
            .map(|(id, place)| (*id, place.last_reached.clone()))
            .collect()
    }

    /// Handles a probe response from a node with the id of `voter`, at `address`. If `directory` is not the voter's,
    /// the node is a controller that was replaced, and the voter may be at the next address.
    pub(crate) fn on_probe_reply(&self, voter: BrokerId, address: &str, directory: DirectoryId) {
        let expected = self.known.lock().directory_of(voter);
        if expected.is_none_or(|expected| expected == directory) {
            self.reached(voter, address);
        } else {
            self.missed(voter, address, false);
        }
    }

    /// Records that `voter` was not reached at `address`, and moves on to the next address. A timeout (`silence`) does
    /// not count against an address at which the voter has responded before.
    pub(crate) fn missed(&self, voter: BrokerId, address: &str, silence: bool) {
        let configured = self.configured.get(&voter);
        let mut known = self.known.lock();
        let place = known.places.entry(voter).or_default();
        let candidates = place.candidates(configured);
        let current = place.current.as_ref().or_else(|| candidates.first());
        if current.is_none_or(|current| current != address) || (silence && place.proven) {
            return;
        }
        let at = candidates.iter().position(|candidate| candidate == address);
        let next = at.map_or(0, |at| (at + 1) % candidates.len());
        place.current = candidates.get(next).cloned();
        place.proven = false;
    }
}

#[cfg(test)]
mod tests {
    use protocol::{ClusterId, IncarnationId};

    use super::super::types::raft_id_of;
    use super::*;

    fn node(id: i32) -> NodeIdentity {
        NodeIdentity {
            cluster_id: ClusterId::new("c").expect("a cluster id"),
            node_id: BrokerId(id),
            directory_id: DirectoryId::random(),
            incarnation: IncarnationId::random(),
            dialer: transport::Dialer::plain(),
            migration: crate::migration_guard::MigrationGuard::default(),
        }
    }

    fn list() -> Vec<(BrokerId, String)> {
        vec![
            (BrokerId(101), "file:1".to_owned()),
            (BrokerId(102), "file:2".to_owned()),
        ]
    }

    #[test]
    fn the_configured_address_is_tried_before_the_others() {
        let (me, other) = (node(101), node(102));
        let voters = VoterRegistry::new(
            &me,
            (101, "me:1"),
            &list(),
            BTreeMap::from([(other.node_id, other.directory_id)]),
        );
        let at = |address: &str| Voter {
            address: address.to_owned(),
            ..Voter::default()
        };
        assert_eq!(voters.member(102, &at("log:2")), other.node_id);
        assert_eq!(voters.address(other.node_id), "file:2");

        voters.missed(other.node_id, "file:2", false);
        assert_eq!(voters.address(other.node_id), "log:2");
        let mut hello = other.hello(Some(me.node_id));
        hello.controller_address = "told:2".to_owned();
        let peer = me.check(Some(&hello)).expect("it fits");
        voters.check(&peer, &hello, false).expect("the voter itself");
        voters.missed(other.node_id, "log:2", false);
        voters.missed(other.node_id, "file:2", false);
        assert_eq!(voters.address(other.node_id), "told:2");

        voters.reached(other.node_id, "told:2");
        voters.missed(other.node_id, "told:2", true);
        assert_eq!(voters.address(other.node_id), "told:2", "it is slow, and there");
        voters.missed(other.node_id, "file:2", false);
        assert_eq!(voters.address(other.node_id), "told:2", "old news");
        voters.missed(other.node_id, "told:2", false);
        assert_ne!(voters.address(other.node_id), "told:2");
    }

    #[test]
    fn a_raft_message_for_an_earlier_disk_is_remembered() {
        let (me, leader) = (node(101), node(102));
        let voters = VoterRegistry::new(&me, (raft_id_of(me.directory_id), "me:1"), &[], BTreeMap::new());
        let mut hello = leader.hello(Some(me.node_id));
        hello.expected_raft_id = Some(raft_id_of(DirectoryId::random()));
        let peer = me.check(Some(&hello)).expect("same cluster");
        assert_eq!(voters.predecessor_caller(), None);
        voters.check(&peer, &hello, true).expect_err("for another disk");
        assert_eq!(voters.predecessor_caller(), Some(leader.node_id));
    }

    #[test]
    fn a_voter_is_identified_by_node_id_and_directory_id() {
        let (me, other, formatted_again) = (node(101), node(102), node(102));
        let voters = VoterRegistry::new(
            &me,
            (101, "me:1"),
            &list(),
            BTreeMap::from([(other.node_id, other.directory_id)]),
        );
        let send_hello = |from: &NodeIdentity, blank| {
            let mut hello = from.hello(Some(me.node_id));
            hello.controller_address = "elsewhere:1".to_owned();
            let peer = me.check(Some(&hello)).expect("cluster and id fit");
            voters.check(&peer, &hello, blank)
        };
        assert_eq!(send_hello(&other, false), Ok(()));
        let rejected = send_hello(&formatted_again, false).expect_err("another disk");
        assert!(
            rejected.to_string().contains(&other.directory_id.to_string()),
            "{rejected}"
        );
        assert!(matches!(
            send_hello(&other, true),
            Err(HandshakeError::Blank { .. })
        ));

        let hello = voters.hello(&me, other.node_id, Some(102));
        assert_eq!(
            DirectoryId::from_slice(&hello.expected_directory_id),
            Some(other.directory_id)
        );
        assert_eq!(hello.controller_address, "me:1");
    }

    #[test]
    fn a_replacement_voter_is_accepted_before_the_log_records_it() {
        let (me, old, new) = (node(101), node(102), node(102));
        let raft_id = raft_id_of(me.directory_id);
        let voters = VoterRegistry::new(&me, (raft_id, "me:1"), &list(), BTreeMap::new());
        let member = |of: &NodeIdentity, address: &str| Voter {
            address: address.to_owned(),
            directory_id: of.directory_id,
            node_id: Some(of.node_id),
        };
        voters.member(raft_id_of(old.directory_id), &member(&old, "old:2"));
        let send_hello = |expected| {
            let mut hello = new.hello(Some(me.node_id));
            hello.raft_id = Some(raft_id_of(new.directory_id));
            hello.expected_raft_id = expected;
            let peer = me.check(Some(&hello)).expect("cluster and id fit");
            voters.check(&peer, &hello, false)
        };
        assert_eq!(send_hello(Some(raft_id)), Ok(()));
        for other in [None, Some(101)] {
            let rejected = send_hello(other).expect_err("it is meant for the voter of another disk");
            assert!(
                matches!(rejected, HandshakeError::OtherMember { .. }),
                "{rejected}"
            );
        }

        voters.know(BTreeMap::new(), BTreeMap::from([(new.node_id, new.directory_id)]));
        assert_eq!(
            voters.mismatched_directory(new.node_id),
            None,
            "its messages name the directory"
        );
        voters.member(raft_id_of(new.directory_id), &member(&new, "new:2"));
        let configured = voters.address(new.node_id);
        voters.on_probe_reply(new.node_id, &configured, old.directory_id);
        assert_eq!(voters.address(new.node_id), "new:2", "the replaced one answered");
        assert_eq!(voters.directories()[&new.node_id], new.directory_id);
    }
}
