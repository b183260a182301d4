//! Swaps assigned partitions between members, so that more partitions have a replica in their consumer's rack.
//!
//! **How units are swapped.** In a cycle of racks, each rack passes one unit to the next, so every rack keeps the same
//! number of units. Members in one rack have the same locality, so it is enough to search for cycles of racks, which
//! are few, instead of cycles of members. A cycle is applied if it improves locality, or if it keeps locality and
//! returns more units to the rack of their previous owner. [`RackLocalitySwapSearch`] applies cycles until no such cycle is left. The
//! result has the best locality of all assignments with the same member loads, because any two of them differ only by
//! cycles.
//!
//! **What moves.** A unit leaves its previous owner only in a cycle that improves the locality of at least one unit.
//! Kafka uses the same priorities in 3.7 and in the proposal for later versions (KAFKA-19909): balance, then racks,
//! then stickiness. Preferring stickiness would preserve whatever resulted from members starting one by one or being
//! down, and would ignore brokers that change racks. A move also costs only once, while cross-rack traffic costs with
//! every byte. Nothing is swapped unless locality improves. An assignment that is recomputed from its own result is
//! therefore unchanged: no member loses a partition, and no cycle is left.

use std::collections::BTreeMap;

use super::{
    MemberIndex,
    rack_swaps::RackLocalitySwapSearch,
    racks::{RackIndex, RackTable},
};

/// The racks that hold replicas of an assignment unit (one partition, or co-partitioned partitions), each with the
/// number of the unit's partitions that it holds. All units use the same rack order.
pub(super) type PartitionCountsByRack = Vec<(RackIndex, u32)>;

/// The smallest unit of assignment: one partition, or co-partitioned partitions of several topics.
#[derive(Clone, Debug)]
pub(super) struct CopartitionedPartitions {
    /// The group member that these partitions are assigned to. [`exchange`] may change it.
    pub(super) owner: MemberIndex,
    /// The group member that owned these partitions in the previous assignment.
    pub(super) former: Option<MemberIndex>,
    /// The racks that hold replicas of the unit's partitions.
    pub(super) near: PartitionCountsByRack,
}

/// Swaps assignment units (partitions, or sets of co-partitioned partitions) between members so that as many partitions
/// as possible have a replica in their consumer's rack. Every member keeps the same number of units.
pub(super) fn exchange(units: &mut [CopartitionedPartitions], racks: &RackTable<'_>) {
    if units.windows(2).all(|pair| pair[0].near == pair[1].near) {
        return;
    }
    let mut rack_swaps = RackLocalitySwapSearch::new(racks.count());
    for unit in units.iter() {
        let is_kept = unit.former == Some(unit.owner);
        rack_swaps.add(racks.of_member(unit.owner), &unit.near, is_kept);
    }
    rack_swaps.settle();
    distribute(units, rack_swaps.racks(), racks);
}

/// Distributes the assignment units (partitions, or sets of co-partitioned partitions) that moved into each rack among
/// the rack's members, so that each member receives as many as it gave away. A unit goes to its previous owner if
/// possible, and otherwise to the first member with room.
fn distribute(
    units: &mut [CopartitionedPartitions],
    now_in: impl Iterator<Item = RackIndex>,
    racks: &RackTable<'_>,
) {
    let came = units.iter_mut().zip(now_in);
    let mut came: Vec<(&mut CopartitionedPartitions, RackIndex)> = came
        .filter(|(unit, rack)| racks.of_member(unit.owner) != *rack)
        .collect();
    // For each rack, the number of units that each of its members gave away.
    let mut room: Vec<BTreeMap<MemberIndex, usize>> = vec![BTreeMap::new(); racks.count()];
    for (unit, _) in &came {
        *room[racks.of_member(unit.owner)].entry(unit.owner).or_default() += 1;
    }
    came.retain_mut(|(unit, rack)| {
        let former = unit.former.filter(|former| room[*rack].contains_key(former));
        if let Some(former) = former {
            give(unit, former, &mut room[*rack]);
        }
        former.is_none()
    });
    for (unit, rack) in came {
        let first = room[rack].keys().next().copied();
        let first = first.expect("a rack receives as many units as it gives away");
        give(unit, first, &mut room[rack]);
    }
}

/// Gives an assignment unit (a partition, or a set of co-partitioned partitions) to a member that has room for it.
fn give(unit: &mut CopartitionedPartitions, to: MemberIndex, room: &mut BTreeMap<MemberIndex, usize>) {
    unit.owner = to;
    if let Some(left) = room.get_mut(&to) {
        *left -= 1;
        if *left == 0 {
            room.remove(&to);
        }
    }
}
