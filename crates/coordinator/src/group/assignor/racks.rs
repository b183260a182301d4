//! Rack awareness: which partitions are local to which members.
//!
//! A partition is local to a member if one of its replicas is in the member's rack, as in KIP-881. All replicas count,
//! whether or not they are in sync or the leader, because groups do not rebalance on ISR or leader changes.
//!
//! Locality ranks below balance. An assignor first ignores racks and then swaps partitions between members
//! ([`exchange`](super::exchange)), which improves locality without changing any member's number of partitions. A group
//! without racks therefore pays nothing for this feature. A group whose partitions are all local to the same members
//! gets the same assignment as it would without racks.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{MemberIndex, MemberSpec};
use crate::group::topics::TopicView;

/// A rack's index in [`RackTable`].
pub(super) type RackIndex = usize;

/// An index of the racks that contain both group members and partition replicas, for rack-aware assignment.
#[derive(Debug)]
pub(super) struct RackTable<'p> {
    numbers: BTreeMap<&'p str, RackIndex>,
    /// Each member's rack, by member index. Members without any local partition share the index after the last rack.
    of_members: Vec<RackIndex>,
}

impl<'p> RackTable<'p> {
    /// Indexes the racks. Returns `None` if no partition of these topics is local to any member.
    pub(super) fn of<'t>(
        members: &[MemberSpec<'p>],
        topics: impl Iterator<Item = &'t TopicView>,
    ) -> Option<Self> {
        let member_racks: BTreeSet<&'p str> = members.iter().filter_map(|member| member.rack).collect();
        if member_racks.is_empty() {
            return None;
        }
        let mut numbers: BTreeMap<&'p str, RackIndex> = BTreeMap::new();
        for rack in topics.flat_map(|topic| &topic.racks).flatten() {
            if numbers.len() == member_racks.len() {
                break;
            }
            if let Some(&rack) = member_racks.get(&**rack) {
                let next = numbers.len();
                numbers.entry(rack).or_insert(next);
            }
        }
        if numbers.is_empty() {
            return None;
        }
        let number = |member: &MemberSpec<'p>| numbers.get(member.rack?).copied();
        let of_members = members
            .iter()
            .map(|member| number(member).unwrap_or(numbers.len()))
            .collect();
        Some(Self { numbers, of_members })
    }

    /// Returns the number of rack indexes, including the one for members without local partitions.
    pub(super) fn count(&self) -> usize {
        self.numbers.len() + 1
    }

    /// Returns a member's rack.
    pub(super) fn of_member(&self, place: MemberIndex) -> RackIndex {
        self.of_members[place]
    }

    /// Returns the index of each known rack among these replica racks, without duplicates.
    pub(super) fn near(&self, replicas: &BTreeSet<Arc<str>>) -> impl Iterator<Item = RackIndex> {
        replicas
            .iter()
            .filter_map(|rack| self.numbers.get(&**rack).copied())
    }
}
