//! Tests the result and the cost of the search for rack swaps.

use std::collections::BTreeMap;

use proptest::prelude::*;

use crate::group::assignor::{rack_swaps::RackLocalitySwapSearch, racks::RackIndex};

/// A unit before any swap.
#[derive(Clone, Debug)]
struct TestUnit {
    rack: RackIndex,
    near: Vec<(RackIndex, u32)>,
    is_kept: bool,
}

/// The search's objective: first the number of local partitions, then the number of kept units in their home rack.
fn value(units: &[TestUnit], racks: &[RackIndex]) -> (u32, usize) {
    let pairs = || units.iter().zip(racks);
    let near = pairs().flat_map(|(unit, rack)| unit.near.iter().filter(move |(at, _)| at == rack));
    let home = pairs().filter(|(unit, rack)| unit.is_kept && unit.rack == **rack);
    (near.map(|(_, partitions)| partitions).sum(), home.count())
}

/// Returns the best value over all permutations of `racks` from index `fixed` on.
fn best_value(units: &[TestUnit], racks: &mut [RackIndex], fixed: usize) -> (u32, usize) {
    if fixed == racks.len() {
        return value(units, racks);
    }
    let mut best = (0, 0);
    for next in fixed..racks.len() {
        racks.swap(fixed, next);
        best = best.max(best_value(units, racks, fixed + 1));
        racks.swap(fixed, next);
    }
    best
}

/// Returns each unit's final rack, and the number of offers examined.
fn settle(count: usize, units: &[TestUnit]) -> (Vec<RackIndex>, u64) {
    let mut rack_swaps = RackLocalitySwapSearch::new(count);
    for unit in units {
        rack_swaps.add(unit.rack, &unit.near, unit.is_kept);
    }
    let looks = rack_swaps.settle();
    (rack_swaps.racks().collect(), looks)
}

/// An arbitrary unit of up to three co-partitioned partitions, in one of `racks` racks.
fn any_unit(racks: usize) -> impl Strategy<Value = TestUnit> {
    let near = prop::collection::btree_map(0..racks, 1_u32..=3, 0..=racks);
    (0..racks, near, any::<bool>()).prop_map(|(rack, near, is_kept)| TestUnit {
        rack,
        near: near.into_iter().collect(),
        is_kept,
    })
}

proptest! {
    #[test]
    fn rack_swaps_reach_optimal_locality(units in prop::collection::vec(any_unit(4), 0..=6)) {
        let (after, _) = settle(4, &units);
        let mut before: Vec<RackIndex> = units.iter().map(|unit| unit.rack).collect();
        let (value_before, value_after) = (value(&units, &before), value(&units, &after));
        prop_assert_eq!(value_after, best_value(&units, &mut before, 0));
        if value_after.0 == value_before.0 {
            prop_assert_eq!(&after, &before, "nothing moves where nothing comes nearer");
        }
        let mut sorted = after;
        sorted.sort_unstable();
        before.sort_unstable();
        prop_assert_eq!(sorted, before, "every rack has as many as it had");
    }
}

/// A deterministic pseudo-random sequence.
fn numbers() -> impl Iterator<Item = usize> {
    let mut state = 1_u64;
    std::iter::repeat_with(move || {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) as usize
    })
}

/// Generates units with placements as varied as possible. Each is local in three racks, or in two if there are only
/// three.
fn scattered(count: usize, racks: usize, namesakes: usize) -> Vec<TestUnit> {
    let mut numbers = numbers();
    let units = (0..count).map(|number| {
        let mut near: BTreeMap<RackIndex, u32> = BTreeMap::new();
        for _ in 0..namesakes * 3.min(racks - 1) {
            let rack = numbers.next().unwrap_or_default() % racks;
            *near.entry(rack).or_default() += 1;
        }
        TestUnit {
            rack: number % racks,
            near: near.into_iter().collect(),
            is_kept: number % 2 == 0,
        }
    });
    units.collect()
}

#[test]
fn many_racks_and_distinct_replica_sets_need_little_work() {
    for (racks, namesakes) in [(3, 1), (3, 5), (60, 1), (60, 5)] {
        let looks = [500, 4_000].map(|count| {
            let units = scattered(count, racks, namesakes);
            let (after, looks) = settle(racks, &units);
            let before: Vec<RackIndex> = units.iter().map(|unit| unit.rack).collect();
            assert!(value(&units, &after) > value(&units, &before), "there is work");
            looks
        });
        let (few, many) = (looks[0], looks[1]);
        // Scanning every rack once per unit would examine one offer per unit for each pair of racks.
        assert!(few <= 500 * 8 * racks as u64, "{few} looks with {racks} racks");
        assert!(
            many <= 10 * few,
            "{many} looks for eight times as many, {few} for them"
        );
    }
}
