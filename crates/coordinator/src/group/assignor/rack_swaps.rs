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

/// An assignment unit that could move from one rack to another. Candidates are ordered by their gain in locality.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct RackSwapCandidate {
    /// The unit's value in the receiving rack minus its value in the current rack.
    gain: i64,
    /// Breaks ties in favor of the last unit, which keeps ranges contiguous for longer.
    unit: AssignmentUnitIndex,
}

/// A unit's index, in the order in which the units were added.
type AssignmentUnitIndex = usize;

#[derive(Debug)]
struct ScoredAssignmentUnit {
    /// The rack that currently has the unit.
    rack: RackIndex,
    /// The unit's value by rack. It is positive in the listed racks and zero in all others.
    value: BTreeMap<RackIndex, i64>,
}

impl ScoredAssignmentUnit {
    fn value_in(&self, rack: RackIndex) -> i64 {
        self.value.get(&rack).copied().unwrap_or(0)
    }
}

/// A rack's offers, best first. The heaps may still contain units that have left the rack.
#[derive(Clone, Debug)]
struct RackSwapCandidates {
    /// Every unit, valued as if it were worth nothing in any other rack.
    to_any: BinaryHeap<RackSwapCandidate>,
    /// For each receiving rack, the units that have a positive value there.
    to: Vec<BinaryHeap<RackSwapCandidate>>,
}

/// The state of the search: the racks, their units and their prices.
#[derive(Debug)]
pub(super) struct RackSwapSearch {
    units: Vec<ScoredAssignmentUnit>,
    /// Indexed by rack, like the fields below.
    offers_by_rack: Vec<RackSwapCandidates>,
    prices: Vec<i64>,
    /// The rack whose offer set this rack's price. It is cleared when that rack's offers change.
    raised_by: Vec<Option<RackIndex>>,
    /// Whether the rack may have a paying offer and must be scanned.
    may_pay: Vec<bool>,
    /// The number of offers examined so far.
    examined: u64,
}

impl RackSwapSearch {
    pub(super) fn new(racks: usize) -> Self {
        let rack_offers = RackSwapCandidates {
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

    /// Adds a unit that is currently in `rack`. `near` lists the racks in which it is local, with the number of local
    /// partitions. `is_kept` says that the unit is still with its previous owner, which makes `rack` its home rack.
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
        self.units.push(ScoredAssignmentUnit { rack, value });
        self.put(self.units.len() - 1, rack);
    }

    /// Swaps units between racks until no cycle has a gain.
    ///
    /// Returns the number of offers examined, as a measure of the cost.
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

    /// Returns each unit's rack, in the order in which the units were added.
    pub(super) fn racks(&self) -> impl Iterator<Item = RackIndex> {
        self.units.iter().map(|unit| unit.rack)
    }

    /// Moves a unit into a rack and pushes its offers from there.
    fn put(&mut self, number: AssignmentUnitIndex, rack: RackIndex) {
        let unit = &mut self.units[number];
        unit.rack = rack;
        let here = unit.value_in(rack);
        let offer = |there: i64| RackSwapCandidate {
            gain: there - here,
            unit: number,
        };
        let rack_offers = &mut self.offers_by_rack[rack];
        rack_offers.to_any.push(offer(0));
        for (&to, &there) in &unit.value {
            rack_offers.to[to].push(offer(there));
        }
    }

    /// Returns the best offer from one rack to another, or `None` if the rack has no units.
    fn best(&mut self, from: RackIndex, to: RackIndex) -> Option<RackSwapCandidate> {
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

    /// Raises the price of each rack for which `from` has a paying offer, or applies the first cycle that it finds.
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

    /// Applies a cycle for as long as it has a gain. Each rack passes one unit to the next.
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

    /// Returns the unit that each rack in a cycle should pass on, or `None` if the cycle has no gain.
    fn units_to_swap(&mut self, cycle: &[RackIndex]) -> Option<Vec<AssignmentUnitIndex>> {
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
