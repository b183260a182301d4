//! A partition's replica counts in two racks differ by at most one, whatever placed or moved them.

use std::collections::BTreeMap;

use controller::decisions::{self, ReassignmentObstacle, ReplicaMoveReason};
use metadata::ConfigResource;
use proptest::prelude::*;
use protocol::grpc::v1::{CreatePartitionsRequest, NewPartitions};
use protocol::{ErrorCode, TopicPartition};

use super::balancer::{DELAY, World, fill, partitions};
use super::cluster::{b, code, dir};

/// Brokers 10 to 19 are in rack `a`, 20 to 29 in `b`, and so on.
pub(crate) const BY_TENS: fn(i32) -> &'static str = |id| ["", "a", "b", "c", "d"][id as usize / 10];
const TWO_SITES: [i32; 6] = [10, 11, 12, 20, 21, 22];

impl World {
    /// A cluster with the racks of [`BY_TENS`].
    pub(crate) fn with_racks(brokers: &[i32]) -> Self {
        Self::new(brokers, BY_TENS)
    }

    /// The racks of the partition's target replicas, sorted, such as `aabb`.
    pub(crate) fn spread(&self, tp: TopicPartition) -> String {
        let mut racks: Vec<_> = self.target(tp).into_iter().map(BY_TENS).collect();
        racks.sort_unstable();
        racks.concat()
    }

    /// Asserts that nothing moves, also after the cooldowns have ended and with a new active controller.
    pub(crate) fn assert_at_rest(&mut self) {
        for _ in 0..2 {
            assert_eq!(self.tick(3_600_000), []);
        }
        self.fail_over();
        assert_eq!(self.tick(1_000), []);
    }

    fn add_partitions(&mut self, topic: &str, count: i32) -> ErrorCode {
        let request = CreatePartitionsRequest {
            topics: vec![NewPartitions {
                name: topic.to_owned(),
                count,
                assignments: Vec::new(),
            }],
            ..CreatePartitionsRequest::default()
        };
        let outcome = decisions::create_partitions(self.cluster.view(), &request, 5);
        code(self.cluster.commit(outcome)[0].error.as_ref())
    }
}

#[test]
fn new_and_added_partitions_have_two_replicas_in_each_site_at_any_level() {
    let mut world = World::new(&TWO_SITES, BY_TENS);
    for (name, count) in [("large", 12), ("small", 3), ("single", 1)] {
        world.create_placed(name, count, 4, &[]);
    }
    assert_eq!(world.add_partitions("single", 8), ErrorCode::None);
    for tp in partitions(&world.cluster.image) {
        assert_eq!(world.spread(tp), "aabb");
    }
}

#[test]
fn a_new_replication_factor_keeps_the_racks_even() {
    let mut world = World::with_racks(&TWO_SITES);
    // Rack b is the busier one.
    fill(&mut world, 5, &[20, 21, 22]);
    let tp = world.cluster.create("t", &[10, 11, 20], &[]);
    for (factor, expected) in [(4, "aabb"), (6, "aaabbb"), (4, "aabb"), (2, "ab")] {
        assert_eq!(world.set_factor(tp, factor), ErrorCode::None);
        world.catch_up();
        assert_eq!(world.spread(tp), expected);
    }
}

#[test]
fn the_first_brokers_to_get_a_rack_do_not_get_half_of_all_replicas() {
    let mut world = World::with_racks(&[1, 2, 3, 4, 5, 10, 11]);
    for tp in world.create_placed("t", 14, 4, &[]) {
        let replicas = world.cluster.partition(tp).replicas;
        assert!(!world.cluster.image.is_unevenly_spread(&replicas));
    }
    assert!(
        world.held()[&10] < 14 && world.held()[&11] < 14,
        "{:?}",
        world.held()
    );
}

#[test]
fn only_a_usable_broker_makes_a_spread_uneven() {
    let mut world = World::with_racks(&[10, 11, 12, 20, 21]);
    let is_uneven = |world: &World, ids: &[i32]| {
        let replicas: Vec<_> = ids.iter().copied().map(b).collect();
        world.cluster.image.is_unevenly_spread(&replicas)
    };
    assert!(is_uneven(&world, &[10, 11]) && is_uneven(&world, &[10, 11, 12, 20]));
    assert!(!is_uneven(&world, &[10, 11, 20]) && !is_uneven(&world, &[10, 11, 12, 20, 21]));
    world.drain(21);
    assert!(is_uneven(&world, &[10, 11]) && !is_uneven(&world, &[10, 11, 12, 20]));
}

#[test]
fn three_and_one_is_repaired_unless_it_is_pinned() {
    let mut world = World::new(&TWO_SITES, BY_TENS);
    let pinned = world.cluster.create_pinned("pinned", &[10, 11, 12, 20], &[]);
    fill(&mut world, 4, &[10, 11, 12, 20]);
    assert_eq!(world.tick(1_000), [ReplicaMoveReason::RackSpread; 4]);
    world.settle();
    for tp in partitions(&world.cluster.image) {
        assert_eq!(world.spread(tp), if tp == pinned { "aaab" } else { "aabb" });
    }
    world.assert_at_rest();
}

#[test]
fn a_repair_copies_ten_replicas_to_a_broker_at_a_time() {
    let mut world = World::with_racks(&[10, 11, 12, 20, 21]);
    fill(&mut world, 25, &[10, 11, 12, 20]);
    assert_eq!(world.tick(1_000), [ReplicaMoveReason::RackSpread; 10]);
    assert_eq!(world.tick(1_000), []);
}

#[test]
fn three_and_one_stays_while_balancing_is_off() {
    let mut world = World::with_racks(&[10, 11, 12, 20, 21]).without_evenness();
    let tp = world.cluster.create("t", &[10, 11, 20, 21], &[]);
    world.lose(21);
    world.settle();
    world.join(21, "b");
    world.settle();
    assert_eq!(world.spread(tp), "aaab");
    assert_eq!(world.stuck(), [], "the doctor fails on a stuck replica");
}

#[test]
fn three_and_one_of_unknown_origin_is_not_stuck_and_moves_once_it_is_unpinned() {
    let mut world = World::with_racks(&[10, 11, 12, 20, 21]);
    let tp = world.cluster.create("t", &[10, 11, 12, 20], &[]);
    world.cluster.image.assignment_origins.remove(&tp);
    world.fail_over();
    assert_eq!((world.tick(1_000), world.stuck()), (vec![], vec![]));
    world.unpin(tp);
    world.settle();
    assert_eq!(world.spread(tp), "aabb");
}

/// Redpanda's issue 5571.
#[test]
fn a_move_counts_the_replicas_that_stay() {
    let leavings: [fn(&mut World, i32); 3] =
        [World::drain, World::unregister, |world, id| drop(world.lose(id))];
    for leave in leavings {
        let mut world = World::with_racks(&TWO_SITES).without_evenness();
        let tp = world.cluster.create("t", &[10, 11, 20, 21], &[]);
        // Broker 12 is the emptiest.
        world.cluster.create("load", &[22], &[]);
        leave(&mut world, 21);
        world.settle();
        assert_eq!(world.target(tp), [10, 11, 20, 22]);
    }
}

#[test]
fn a_drain_waits_for_a_restarting_broker_in_the_emptier_rack() {
    let mut world = World::with_racks(&TWO_SITES);
    let tp = world.cluster.create("t", &[10, 11, 20, 21], &[]);
    world.cluster.fence(22);
    world.drain(21);
    assert_eq!(world.tick(1_000), []);
    assert_eq!(
        world.stuck(),
        [(21, ReassignmentObstacle::RackUnavailable(b(22)))]
    );
    assert_eq!(world.tick(DELAY), [ReplicaMoveReason::Drain]);
    assert_eq!(world.spread(tp), "aaab");
}

/// Redpanda's issue 6355.
#[test]
fn the_spread_returns_after_a_lost_rack_is_replaced() {
    let mut world = World::with_racks(&[10, 11, 12, 13, 20, 21]);
    let all = world.create_placed("t", 12, 4, &[]);
    world.unregister(20);
    world.unregister(21);
    world.settle();
    assert!(all.iter().all(|&tp| world.spread(tp) == "aaaa"));
    world.join(30, "c");
    world.join(31, "c");
    world.settle();
    assert!(all.iter().all(|&tp| world.spread(tp) == "aacc"));
    world.assert_at_rest();
}

/// Redpanda's issue 6058.
#[test]
fn a_broker_that_joins_one_of_three_racks_gets_half_of_that_racks_replicas() {
    let mut world = World::with_racks(&[10, 20, 30]);
    let all = world.create_placed("t", 60, 3, &[]);
    world.join(11, "a");
    world.settle();
    let held = world.held();
    assert!((27..=33).contains(&held[&11]), "{held:?}");
    assert!(all.iter().all(|&tp| world.spread(tp) == "abc"));
    world.tick(3_600_000);
    world.settle();
    world.assert_at_rest();
}

/// Redpanda's pull request 15270.
#[test]
fn a_nearly_full_disk_and_a_repair_move_no_replica_back_and_forth() {
    let mut world = World::with_racks(&[10, 11, 12, 20, 21]);
    let tp = world.cluster.create("t", &[10, 11, 12, 20], &[]);
    let report = |world: &mut World, free_on_21| {
        for id in [10, 11, 12, 20, 21] {
            let holds = world.cluster.partition(tp).isr.contains(&b(id));
            let free = if id == 21 { free_on_21 } else { 80 };
            world.heartbeat(id, free, &Vec::from_iter(holds.then_some((tp, 15))));
        }
    };
    report(&mut world, 25);
    assert_eq!(world.tick(1_000), [], "the copy would leave a tenth of the disk");
    assert_eq!(world.stuck()[0].1, ReassignmentObstacle::SharedRackNoSpace);
    report(&mut world, 40);
    assert_eq!(world.tick(1_000), [ReplicaMoveReason::RackSpread]);
    world.catch_up();
    for free in [25, 10, 2] {
        report(&mut world, free);
        assert_eq!(world.tick(3_600_000), []);
    }
    assert_eq!(world.spread(tp), "aabb");
}

#[test]
fn a_cluster_with_one_rack_gets_no_move_from_the_new_level() {
    let mut world = World::with_racks(&[10, 11, 12, 13, 14]);
    fill(&mut world, 5, &[10, 11, 12, 13]);
    world.assert_at_rest();
    assert_eq!(world.stuck(), []);
}

/// The numbers select a broker or a partition.
#[derive(Clone, Debug)]
enum Step {
    Fence(usize),
    Unregister(usize),
    Restart(usize),
    Drain(usize),
    Full(usize, bool),
    SetFactor(usize, i32),
    Prefer(&'static str),
    Wait(u64),
    CatchUp,
    FailOver,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let any_of = || 0..1_000usize;
    let step = prop_oneof![
        2 => any_of().prop_map(Step::Fence),
        1 => any_of().prop_map(Step::Unregister),
        2 => any_of().prop_map(Step::Restart),
        1 => any_of().prop_map(Step::Drain),
        2 => (any_of(), any::<bool>()).prop_map(|(broker, full)| Step::Full(broker, full)),
        1 => (any_of(), 2..=6).prop_map(|(partition, factor)| Step::SetFactor(partition, factor)),
        1 => prop::sample::select(vec!["", "a", "b,a", "c,d"]).prop_map(Step::Prefer),
        6 => (0..2 * DELAY).prop_map(Step::Wait),
        3 => Just(Step::CatchUp),
        1 => Just(Step::FailOver),
    ];
    prop::collection::vec(step, 1..40)
}

fn take_step(world: &mut World, brokers: &[i32], step: &Step) {
    let broker = |number: usize| brokers[number % brokers.len()];
    let all = partitions(&world.cluster.image);
    // Every partition keeps a leader.
    let may_fail = |world: &World, id: i32| {
        world.cluster.image.brokers.contains_key(&b(id))
            && all.iter().all(|&tp| world.cluster.partition(tp).isr != [b(id)])
    };
    match *step {
        Step::Fence(number) if may_fail(world, broker(number)) => world.cluster.fence(broker(number)),
        Step::Unregister(number) if may_fail(world, broker(number)) => world.unregister(broker(number)),
        Step::Restart(number) if !world.is_up(broker(number)) => {
            world.join(broker(number), BY_TENS(broker(number)));
        }
        Step::Fence(_) | Step::Unregister(_) | Step::Restart(_) => {}
        Step::Drain(number) => {
            if let Ok(outcome) = decisions::drain(world.cluster.view(), b(broker(number))) {
                world.cluster.commit(outcome);
            }
        }
        Step::Full(number, is_full) => {
            let full = Vec::from_iter(is_full.then(|| dir(broker(number) as u128)));
            world.cluster.disks.full.notify(b(broker(number)), full);
        }
        Step::SetFactor(number, factor) => drop(world.set_factor(all[number % all.len()], factor)),
        Step::Prefer(racks) => assert_eq!(
            world.prefer(&ConfigResource::ClusterDefault, racks),
            ErrorCode::None
        ),
        Step::Wait(millis) => drop(world.tick(millis)),
        Step::CatchUp => world.catch_up(),
        Step::FailOver => world.fail_over(),
    }
}

/// Restarts the brokers that are down, and takes back as many of those that have left as the partitions need. Returns the
/// brokers that can have replicas.
fn end_faults(world: &mut World, brokers: &[i32]) -> Vec<i32> {
    let all = partitions(&world.cluster.image);
    let needed = all.iter().map(|&tp| world.target(tp).len()).max().unwrap_or(0);
    let (mut usable, mut left): (Vec<_>, Vec<_>) = brokers
        .iter()
        .copied()
        .partition(|&id| world.cluster.image.takes_replicas(b(id)));
    left.truncate(needed.saturating_sub(usable.len()));
    usable.extend(left);
    for &id in &usable {
        if !world.is_up(id) {
            world.join(id, BY_TENS(id));
        }
        world.cluster.disks.full.notify(b(id), Vec::new());
        let resumed = decisions::resume(world.cluster.view(), b(id));
        world.cluster.commit(resumed);
    }
    usable
}

/// The rule, stated without the controller's function.
fn is_even(replicas: &[i32], usable: &[i32]) -> bool {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for &id in replicas {
        *counts.entry(BY_TENS(id)).or_default() += 1;
    }
    let fullest = counts.values().copied().max().unwrap_or(0);
    let mut free = usable.iter().filter(|id| !replicas.contains(id));
    free.all(|&id| counts.get(BY_TENS(id)).copied().unwrap_or(0) + 1 >= fullest)
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 128,
        rng_seed: prop::test_runner::RngSeed::Fixed(105),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn every_history_ends_at_rest_with_even_racks(
        rack_sizes in prop::collection::vec(1..=4i32, 2..=4),
        factor in 2..=6usize,
        steps in steps(),
    ) {
        let racks = (1..).zip(rack_sizes);
        let brokers: Vec<i32> = racks.flat_map(|(rack, size)| 10 * rack..10 * rack + size).collect();
        let factor = factor.min(brokers.len());
        let mut world = World::with_racks(&brokers);
        for tp in world.create_placed("placed", 10, factor as i32, &[]) {
            prop_assert!(is_even(&world.target(tp), &brokers), "{:?}", world.target(tp));
        }
        // These are as uneven as possible, and numerous enough to start the balancing of loads.
        fill(&mut world, 14, &brokers[..factor]);
        for step in &steps {
            take_step(&mut world, &brokers, step);
        }
        let usable = end_faults(&mut world, &brokers);
        for _ in 0..3 {
            world.tick(3_600_000);
            world.catch_up();
            world.settle();
        }
        world.assert_at_rest();
        prop_assert_eq!(world.stuck(), []);
        let image = &world.cluster.image;
        let leader_racks = image.leader_racks("placed");
        for tp in partitions(image) {
            let (partition, target) = (world.cluster.partition(tp), world.target(tp));
            prop_assert_eq!(partition.isr.len(), target.len());
            prop_assert!(target.iter().all(|id| usable.contains(id)), "{:?} of {:?}", target, usable);
            prop_assert!(is_even(&target, &usable), "{:?} of {:?}", target, usable);
            prop_assert!(!image.is_unevenly_spread(&partition.replicas));
            let rank = |&id: &i32| leader_racks.iter().position(|rack| *rack == BY_TENS(id)).unwrap_or(9);
            prop_assert!(target.iter().is_sorted_by_key(rank), "{:?} for {:?}", target, leader_racks);
        }
    }
}
