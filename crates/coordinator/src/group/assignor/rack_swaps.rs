//! Finds cyclic swaps of partitions between racks, until no cycle makes more partitions local to their consumers.
//!
//! **Finding cycles.** This is a multi-source Bellman-Ford search. Every rack has a *price*, which is the gain of the
//! best known path to it. An *offer* is a unit that one rack can pass to another. An offer *pays* if its gain exceeds
//! the receiving rack's price minus the giving rack's price. The receiving rack's price then rises until the offer no
//! longer pays. Once no offer pays, no cycle has a gain, because the price differences around a cycle add up to zero.
//! Until then, the predecessor links (`raised_by`) reveal the cycles: a rack closes one when it has a paying offer for
//! one of its own predecessors. Such a cycle has a positive gain. Prices never fall, so each price is at most the
//! predecessor's price plus the offer's gain, and one price is lower than that.
//!
//! A cycle is applied repeatedly for as long as it has a gain. The search then continues with the current prices. Only
//! the racks in the cycle have different offers now, so they are scanned again, as are the racks whose prices rise.
//!
//! **Cost.** Scanning a rack examines its best offer to each other rack. Offers are kept in heaps. A unit's offers are
//! pushed when it enters a rack, and are dropped lazily when they reach the top after the unit has left. A move
//! therefore costs one logarithmic heap operation for each rack in which the unit is local.

use std::collections::{BTreeMap, BinaryHeap};

use super::racks::RackIndex;

/// An assignment unit (a partition, or a set of co-partitioned partitions) that could move from one rack's consumers to
/// another's. Candidates are ordered by their gain in rack locality.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct RackLocalitySwapCandidate {
    /// The change in rack locality if the candidate's partitions move: their locality score in the receiving rack minus
    /// their score in the current rack.
    gain: i64,
    /// The index of the assignment unit (a partition, or a set of co-partitioned partitions). It breaks ties in favor
    /// of the last unit, which keeps partition ranges contiguous for longer.
    unit: CopartitionedPartitionsIndex,
}

/// The index of an assignment unit (a partition, or a set of co-partitioned partitions), in the order in which the
/// units were added.
type CopartitionedPartitionsIndex = usize;

#[derive(Debug)]
struct PartitionsWithLocalityGain {
    /// The rack whose consumers currently have the assignment unit (a partition, or a set of co-partitioned
    /// partitions).
    rack: RackIndex,
    /// The locality score of these partitions in each rack, which grows with the number of them that have a replica
    /// there. It is zero in racks that are not listed.
    value: BTreeMap<RackIndex, i64>,
}

impl PartitionsWithLocalityGain {
    fn value_in(&self, rack: RackIndex) -> i64 {
        self.value.get(&rack).copied().unwrap_or(0)
    }
}

/// The assignment units (partitions, or sets of co-partitioned partitions) that one rack's consumers could pass to
/// other racks, ordered by highest locality gain. The heaps may still contain units that have left the rack.
#[derive(Clone, Debug)]
struct RackLocalitySwapCandidates {
    /// Every assignment unit (a partition, or a set of co-partitioned partitions) in the rack, with the locality gain
    /// of moving it to a rack in which its locality score is zero.
    to_any: BinaryHeap<RackLocalitySwapCandidate>,
    /// For each receiving rack, the assignment units (partitions, or sets of co-partitioned partitions) that have a
    /// positive locality score there.
    to: Vec<BinaryHeap<RackLocalitySwapCandidate>>,
}

/// The state of the Bellman-Ford search for cyclic swaps of partitions between racks that improve locality. For each
/// rack it holds the assignment units (partitions, or sets of co-partitioned partitions) and a price, which is the
/// locality gain of the best known path to that rack.
#[derive(Debug)]
pub(super) struct RackLocalitySwapSearch {
    units: Vec<PartitionsWithLocalityGain>,
    /// The assignment units (partitions, or sets of co-partitioned partitions) that each rack could pass to another
    /// rack. It is indexed by rack, like the fields below.
    offers_by_rack: Vec<RackLocalitySwapCandidates>,
    prices: Vec<i64>,
    /// Each rack's predecessor in the Bellman-Ford search: the rack whose swap candidate last raised this rack's best
    /// known gain. It is cleared when the predecessor's candidates change.
    raised_by: Vec<Option<RackIndex>>,
    /// For each rack, whether it must be scanned because one of its swap candidates may raise another rack's best known
    /// gain.
    may_pay: Vec<bool>,
    /// The number of candidate partition moves between racks that the search has examined so far.
    examined: u64,
}

impl RackLocalitySwapSearch {
    pub(super) fn new(racks: usize) -> Self {
        let rack_offers = RackLocalitySwapCandidates {
            to_any: BinaryHeap::new(),
            to: vec![BinaryHeap::new(); racks],
        };
        Self {
            units: Vec::new(),
            offers_by_rack: vec![rack_offers; racks],
            prices: vec![0; racks],
            raised_by: vec![None; racks],
            may_pay: vec![true; racks],
            examined: 0,
        }
    }

    /// Adds an assignment unit (a partition, or a set of co-partitioned partitions) that is currently assigned to a
    /// consumer in `rack`. `near` lists the racks that hold its replicas, with the number of its partitions in each.
    /// `is_kept` says that the unit is still with its previous owner, in which case the search prefers to leave it in
    /// `rack`.
    pub(super) fn add(&mut self, rack: RackIndex, near: &[(RackIndex, u32)], is_kept: bool) {
        // One local partition outweighs all the units that a cycle could return to their home racks.
        let local_weight = self.offers_by_rack.len() as i64 + 1;
        let near = near
            .iter()
            .map(|&(rack, partitions)| (rack, i64::from(partitions) * local_weight));
        let mut value: BTreeMap<RackIndex, i64> = near.collect();
        if is_kept {
            *value.entry(rack).or_default() += 1;
        }
        self.units.push(PartitionsWithLocalityGain { rack, value });
        self.put(self.units.len() - 1, rack);
    }

    /// Swaps assignment units (partitions, or sets of co-partitioned partitions) between racks until no cycle of swaps
    /// improves rack locality.
    ///
    /// Returns the number of swap candidates examined, as a measure of the cost.
    pub(super) fn settle(&mut self) -> u64 {
        while self.may_pay.contains(&true) {
            for rack in 0..self.may_pay.len() {
                if std::mem::take(&mut self.may_pay[rack]) {
                    self.scan_offers(rack);
                }
            }
        }
        self.examined
    }

    /// Returns the rack of each assignment unit (a partition, or a set of co-partitioned partitions), in the order in
    /// which the units were added.
    pub(super) fn racks(&self) -> impl Iterator<Item = RackIndex> {
        self.units.iter().map(|unit| unit.rack)
    }

    /// Moves an assignment unit (a partition, or a set of co-partitioned partitions) into a rack, and adds it to that
    /// rack's swap candidates.
    fn put(&mut self, number: CopartitionedPartitionsIndex, rack: RackIndex) {
        let unit = &mut self.units[number];
        unit.rack = rack;
        let here = unit.value_in(rack);
        let offer = |there: i64| RackLocalitySwapCandidate {
            gain: there - here,
            unit: number,
        };
        let rack_offers = &mut self.offers_by_rack[rack];
        rack_offers.to_any.push(offer(0));
        for (&to, &there) in &unit.value {
            rack_offers.to[to].push(offer(there));
        }
    }

    /// Returns the assignment unit (a partition, or a set of co-partitioned partitions) that gains the most locality by
    /// moving from one rack to another, or `None` if the giving rack has none.
    fn best(&mut self, from: RackIndex, to: RackIndex) -> Option<RackLocalitySwapCandidate> {
        self.examined += 1;
        let rack_offers = &mut self.offers_by_rack[from];
        let heaps = [&mut rack_offers.to_any, &mut rack_offers.to[to]];
        let [to_any, to_this] = heaps.map(|offers| {
            while let Some(&offer) = offers.peek() {
                if self.units[offer.unit].rack == from {
                    return Some(offer);
                }
                offers.pop();
            }
            None
        });
        to_any.max(to_this)
    }

    /// Performs the Bellman-Ford relaxation step for rack `from`: raises the best known gain (price) of each rack that
    /// a candidate from `from` improves. If that closes a cycle, it applies the cycle and returns.
    fn scan_offers(&mut self, from: RackIndex) {
        let raised = std::iter::successors(Some(from), |&rack| self.raised_by[rack]);
        let raised: Vec<RackIndex> = raised.collect();
        for to in 0..self.offers_by_rack.len() {
            let Some(offer) = self.best(from, to) else {
                return;
            };
            let price = self.prices[from] + offer.gain;
            if price <= self.prices[to] {
                continue;
            }
            if let Some(end) = raised.iter().position(|&rack| rack == to) {
                return self.apply_cycle(raised[..=end].iter().rev().copied().collect());
            }
            self.prices[to] = price;
            self.raised_by[to] = Some(from);
            self.may_pay[to] = true;
        }
    }

    /// Repeats a cyclic swap for as long as it improves rack locality. In each swap, every rack in the cycle passes one
    /// assignment unit (a partition, or a set of co-partitioned partitions) to the next rack.
    fn apply_cycle(&mut self, cycle: Vec<RackIndex>) {
        while let Some(units) = self.units_to_swap(&cycle) {
            for (step, unit) in units.into_iter().enumerate() {
                self.put(unit, cycle[(step + 1) % cycle.len()]);
            }
        }
        for &rack in &cycle {
            self.may_pay[rack] = true;
        }
        for raised_by in &mut self.raised_by {
            raised_by.take_if(|rack| cycle.contains(rack));
        }
    }

    /// Returns the assignment unit (a partition, or a set of co-partitioned partitions) that each rack in a cycle
    /// should pass to the next, or `None` if the cycle does not improve rack locality.
    fn units_to_swap(&mut self, cycle: &[RackIndex]) -> Option<Vec<CopartitionedPartitionsIndex>> {
        let mut gain = 0;
        let mut units = Vec::with_capacity(cycle.len());
        for (step, &from) in cycle.iter().enumerate() {
            let offer = self.best(from, cycle[(step + 1) % cycle.len()])?;
            gain += offer.gain;
            units.push(offer.unit);
        }
        (gain > 0).then_some(units)
    }
}
