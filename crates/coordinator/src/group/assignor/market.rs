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

use super::racks::Rack;

/// A unit that one rack can pass to another. The greatest offer is the best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Offer {
    /// The unit's value in the receiving rack minus its value in the current rack.
    gain: i64,
    /// Breaks ties in favor of the last unit, which keeps ranges contiguous for longer.
    lot: LotNumber,
}

/// A unit's index, in the order in which the units were added.
type LotNumber = usize;

#[derive(Debug)]
struct Lot {
    /// The rack that currently has the unit.
    rack: Rack,
    /// The unit's value by rack. It is positive in the listed racks and zero in all others.
    worth: BTreeMap<Rack, i64>,
}

impl Lot {
    fn worth_in(&self, rack: Rack) -> i64 {
        self.worth.get(&rack).copied().unwrap_or(0)
    }
}

/// A rack's offers, best first. The heaps may still contain units that have left the rack.
#[derive(Clone, Debug)]
struct Stall {
    /// Every unit, valued as if it were worth nothing in any other rack.
    to_any: BinaryHeap<Offer>,
    /// For each receiving rack, the units that have a positive value there.
    to: Vec<BinaryHeap<Offer>>,
}

/// The state of the search: the racks, their units and their prices.
#[derive(Debug)]
pub(super) struct Market {
    lots: Vec<Lot>,
    /// Indexed by rack, like the fields below.
    stalls: Vec<Stall>,
    prices: Vec<i64>,
    /// The rack whose offer set this rack's price. It is cleared when that rack's offers change.
    raised_by: Vec<Option<Rack>>,
    /// Whether the rack may have a paying offer and must be scanned.
    may_pay: Vec<bool>,
    /// The number of offers examined so far.
    looks: u64,
}

impl Market {
    pub(super) fn new(racks: usize) -> Self {
        let stall = Stall {
            to_any: BinaryHeap::new(),
            to: vec![BinaryHeap::new(); racks],
        };
        Self {
            lots: Vec::new(),
            stalls: vec![stall; racks],
            prices: vec![0; racks],
            raised_by: vec![None; racks],
            may_pay: vec![true; racks],
            looks: 0,
        }
    }

    /// Adds a unit that is currently in `rack`. `near` lists the racks in which it is local, with the number of local
    /// partitions. `is_kept` says that the unit is still with its previous owner, which makes `rack` its home rack.
    pub(super) fn add(&mut self, rack: Rack, near: &[(Rack, u32)], is_kept: bool) {
        // One local partition outweighs all the units that a cycle could return to their home racks.
        let unit = self.stalls.len() as i64 + 1;
        let near = near
            .iter()
            .map(|&(rack, partitions)| (rack, i64::from(partitions) * unit));
        let mut worth: BTreeMap<Rack, i64> = near.collect();
        if is_kept {
            *worth.entry(rack).or_default() += 1;
        }
        self.lots.push(Lot { rack, worth });
        self.put(self.lots.len() - 1, rack);
    }

    /// Swaps units between racks until no cycle has a gain.
    ///
    /// Returns the number of offers examined, as a measure of the cost.
    pub(super) fn settle(&mut self) -> u64 {
        while self.may_pay.contains(&true) {
            for rack in 0..self.may_pay.len() {
                if std::mem::take(&mut self.may_pay[rack]) {
                    self.ask(rack);
                }
            }
        }
        self.looks
    }

    /// Returns each unit's rack, in the order in which the units were added.
    pub(super) fn racks(&self) -> impl Iterator<Item = Rack> {
        self.lots.iter().map(|lot| lot.rack)
    }

    /// Moves a unit into a rack and pushes its offers from there.
    fn put(&mut self, number: LotNumber, rack: Rack) {
        let lot = &mut self.lots[number];
        lot.rack = rack;
        let here = lot.worth_in(rack);
        let offer = |there: i64| Offer {
            gain: there - here,
            lot: number,
        };
        let stall = &mut self.stalls[rack];
        stall.to_any.push(offer(0));
        for (&to, &there) in &lot.worth {
            stall.to[to].push(offer(there));
        }
    }

    /// Returns the best offer from one rack to another, or `None` if the rack has no units.
    fn best(&mut self, from: Rack, to: Rack) -> Option<Offer> {
        self.looks += 1;
        let stall = &mut self.stalls[from];
        let heaps = [&mut stall.to_any, &mut stall.to[to]];
        let [to_any, to_this] = heaps.map(|offers| {
            while let Some(&offer) = offers.peek() {
                if self.lots[offer.lot].rack == from {
                    return Some(offer);
                }
                offers.pop();
            }
            None
        });
        to_any.max(to_this)
    }

    /// Raises the price of each rack for which `from` has a paying offer, or applies the first cycle that it finds.
    fn ask(&mut self, from: Rack) {
        let raised = std::iter::successors(Some(from), |&rack| self.raised_by[rack]);
        let raised: Vec<Rack> = raised.collect();
        for to in 0..self.stalls.len() {
            let Some(offer) = self.best(from, to) else {
                return;
            };
            let price = self.prices[from] + offer.gain;
            if price <= self.prices[to] {
                continue;
            }
            if let Some(end) = raised.iter().position(|&rack| rack == to) {
                return self.turn(raised[..=end].iter().rev().copied().collect());
            }
            self.prices[to] = price;
            self.raised_by[to] = Some(from);
            self.may_pay[to] = true;
        }
    }

    /// Applies a cycle for as long as it has a gain. Each rack passes one unit to the next.
    fn turn(&mut self, ring: Vec<Rack>) {
        while let Some(lots) = self.lots_of(&ring) {
            for (step, lot) in lots.into_iter().enumerate() {
                self.put(lot, ring[(step + 1) % ring.len()]);
            }
        }
        for &rack in &ring {
            self.may_pay[rack] = true;
        }
        for raised_by in &mut self.raised_by {
            raised_by.take_if(|rack| ring.contains(rack));
        }
    }

    /// Returns the unit that each rack in a cycle should pass on, or `None` if the cycle has no gain.
    fn lots_of(&mut self, ring: &[Rack]) -> Option<Vec<LotNumber>> {
        let mut gain = 0;
        let mut lots = Vec::with_capacity(ring.len());
        for (step, &from) in ring.iter().enumerate() {
            let offer = self.best(from, ring[(step + 1) % ring.len()])?;
            gain += offer.gain;
            lots.push(offer.lot);
        }
        (gain > 0).then_some(lots)
    }
}
