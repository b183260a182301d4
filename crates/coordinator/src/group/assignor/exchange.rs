//! Swaps assigned partitions between members, so that more partitions have a replica in their consumer's rack.
//!
//! **How units are swapped.** In a cycle of racks, each rack passes one unit to the next, so every rack keeps the same
//! number of units. Members in one rack have the same locality, so it is enough to search for cycles of racks, which
//! are few, instead of cycles of members. A cycle is applied if it improves locality, or if it keeps locality and
//! returns more units to the rack of their previous owner. [`Market`] applies cycles until no such cycle is left. The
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
    Place,
    market::Market,
    racks::{Rack, Racks},
};

/// The racks in which a unit is local, each with the number of local partitions. All units use the same rack order.
pub(super) type Near = Vec<(Rack, u32)>;

/// The smallest unit of assignment: one partition, or co-partitioned partitions of several topics.
#[derive(Clone, Debug)]
pub(super) struct Lot {
    /// The member that the unit is assigned to. [`exchange`] may change it.
    pub(super) owner: Place,
    /// The unit's owner in the previous assignment.
    pub(super) former: Option<Place>,
    /// The racks in which the unit is local.
    pub(super) near: Near,
}

/// Swaps units between their owners to maximize locality. Every member keeps the same number of units.
pub(super) fn exchange(lots: &mut [Lot], racks: &Racks<'_>) {
    if lots.windows(2).all(|pair| pair[0].near == pair[1].near) {
        return;
    }
    let mut market = Market::new(racks.count());
    for lot in lots.iter() {
        let is_kept = lot.former == Some(lot.owner);
        market.add(racks.of_member(lot.owner), &lot.near, is_kept);
    }
    market.settle();
    hand_out(lots, market.racks(), racks);
}

/// Distributes the units that moved into each rack among the rack's members, so that each member receives as many as it
/// gave away. A unit goes to its previous owner if possible, and otherwise to the first member with room.
fn hand_out(lots: &mut [Lot], now_in: impl Iterator<Item = Rack>, racks: &Racks<'_>) {
    let came = lots.iter_mut().zip(now_in);
    let mut came: Vec<(&mut Lot, Rack)> = came
        .filter(|(lot, rack)| racks.of_member(lot.owner) != *rack)
        .collect();
    // For each rack, the number of units that each of its members gave away.
    let mut room: Vec<BTreeMap<Place, usize>> = vec![BTreeMap::new(); racks.count()];
    for (lot, _) in &came {
        *room[racks.of_member(lot.owner)].entry(lot.owner).or_default() += 1;
    }
    came.retain_mut(|(lot, rack)| {
        let former = lot.former.filter(|former| room[*rack].contains_key(former));
        if let Some(former) = former {
            give(lot, former, &mut room[*rack]);
        }
        former.is_none()
    });
    for (lot, rack) in came {
        let first = room[rack].keys().next().copied();
        let first = first.expect("a rack gets as many as it gives");
        give(lot, first, &mut room[rack]);
    }
}

/// Assigns a unit to a member that has room for it.
fn give(lot: &mut Lot, to: Place, room: &mut BTreeMap<Place, usize>) {
    lot.owner = to;
    if let Some(left) = room.get_mut(&to) {
        *left -= 1;
        if *left == 0 {
            room.remove(&to);
        }
    }
}
