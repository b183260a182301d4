//! Tests for automatic replica rebuilding under faults: unregistered brokers, full disks, missing racks, operator
//! reassignments and controller failovers.

use std::collections::BTreeSet;

use controller::decisions::{
    self, Balancer, DiskUsage, ReassignmentObstacle, ReplicaMoveReason, ReplicaPlacer,
};
use proptest::prelude::*;
use protocol::grpc::v1::{
    AlterPartitionReassignmentsRequest, AlterReassignment, DirectorySpace, Heartbeat, ReplicaBytes,
    SizedReplica,
};
use protocol::{ErrorCode, TopicPartition};

use super::balancer::{DELAY, World, fill, partitions, to_first};
use super::cluster::{b, code, dir};

const GIB: u64 = 1 << 30;
const NO_RACK: fn(i32) -> &'static str = |_| "";
/// Brokers 1 and 4 are in one rack, 2 and 5 in another, 3 and 6 in a third.
const THREE_RACKS: fn(i32) -> &'static str = |id| ["c", "a", "b"][id as usize % 3];

impl World {
    /// The broker goes down and stays down for the recovery delay.
    pub(crate) fn lose(&mut self, id: i32) -> Vec<ReplicaMoveReason> {
        self.tick(0);
        self.cluster.fence(id);
        self.tick(1);
        self.tick(DELAY)
    }

    pub(crate) fn unregister(&mut self, id: i32) {
        self.cluster.fence(id);
        let outcome = decisions::unregister(self.cluster.view(), b(id)).expect("it is registered");
        self.cluster.commit(outcome);
    }

    /// The broker restarts in its rack.
    fn rejoin(&mut self, id: i32) {
        self.join(id, THREE_RACKS(id));
    }

    pub(crate) fn join(&mut self, id: i32, rack: &str) {
        let mut request = self.cluster.registration(id);
        rack.clone_into(&mut request.rack);
        self.cluster.register(&request);
        self.cluster.unfence(id);
    }

    pub(crate) fn is_up(&self, id: i32) -> bool {
        self.cluster.image.live_brokers().any(|broker| broker.id == b(id))
    }

    pub(crate) fn set_factor(&mut self, tp: TopicPartition, replication_factor: i32) -> ErrorCode {
        self.request(AlterReassignment {
            target: None,
            replication_factor,
            ..to_first(tp, &[])
        })
    }

    pub(crate) fn drain(&mut self, id: i32) {
        let outcome = decisions::drain(self.cluster.view(), b(id)).expect("enough brokers are left");
        self.cluster.commit(outcome);
    }

    /// A new active controller knows only what a snapshot holds.
    pub(crate) fn fail_over(&mut self) {
        let (header, entries) = metadata::snapshot_entries(&self.cluster.image);
        let mut reader = metadata::SnapshotReader::new(&header).expect("a valid header");
        for entry in entries {
            reader.entry(&entry).expect("a valid entry");
        }
        self.cluster.image = reader.finish();
        self.balancer = Balancer::default();
    }

    fn request(&mut self, requested_change: AlterReassignment) -> ErrorCode {
        let request = AlterPartitionReassignmentsRequest {
            partitions: vec![requested_change],
            allow_replication_factor_change: true,
        };
        let outcome = decisions::alter_reassignments(self.cluster.view(), &request, 1);
        code(self.cluster.commit(outcome).first())
    }

    pub(crate) fn reassign(&mut self, tp: TopicPartition, target: &[i32]) {
        assert_eq!(self.request(to_first(tp, target)), ErrorCode::None);
    }

    pub(crate) fn unpin(&mut self, tp: TopicPartition) {
        let unpin = AlterReassignment {
            target: None,
            unpin: true,
            ..to_first(tp, &[])
        };
        assert_eq!(self.request(unpin), ErrorCode::None);
    }

    /// A heartbeat without replica sizes.
    fn report_space(&mut self, id: i32, log_dir_space: Vec<DirectorySpace>) {
        let heartbeat = Heartbeat {
            log_dir_space,
            ..Heartbeat::default()
        };
        self.cluster.disks.on_heartbeat(b(id), &heartbeat, self.now);
    }

    /// A heartbeat of a broker with a disk of 100 GiB; sizes are in GiB.
    pub(crate) fn heartbeat(&mut self, id: i32, usable: u64, replicas: &[(TopicPartition, u64)]) {
        let sized = replicas.iter().map(|(tp, size)| SizedReplica {
            topic_id: tp.topic_id.to_vec().into(),
            partition: tp.partition.get(),
            bytes: size * GIB,
        });
        let heartbeat = Heartbeat {
            replica_bytes: Some(ReplicaBytes {
                total: replicas.iter().map(|(_, size)| size * GIB).sum(),
                changed: sized.collect(),
                anew: true,
            }),
            log_dir_space: vec![DirectorySpace {
                directory_id: dir(id as u128).to_vec().into(),
                total_bytes: 100 * GIB,
                usable_bytes: usable * GIB,
                ..DirectorySpace::default()
            }],
            ..Heartbeat::default()
        };
        self.cluster.disks.on_heartbeat(b(id), &heartbeat, self.now);
    }

    pub(crate) fn target(&self, tp: TopicPartition) -> Vec<i32> {
        self.cluster
            .partition(tp)
            .target()
            .iter()
            .map(|id| id.get())
            .collect()
    }

    fn racks(&self, tp: TopicPartition) -> usize {
        let racks: BTreeSet<_> = self.target(tp).into_iter().map(THREE_RACKS).collect();
        racks.len()
    }

    /// What `ottla balance status` lists as stuck.
    pub(crate) fn stuck(&self) -> Vec<(i32, ReassignmentObstacle)> {
        let mut balance = self.balancer.report(self.cluster.view(), self.now);
        balance.add_stalled(decisions::stalled_reassignments(self.cluster.view()));
        balance
            .stuck
            .iter()
            .map(|stuck| (stuck.broker.get(), stuck.why))
            .collect()
    }
}

#[test]
fn an_unregistered_broker_is_replaced_at_once_even_by_a_new_controller() {
    let mut world = World::new(&[1, 2, 3, 4], NO_RACK).without_evenness();
    fill(&mut world, 25, &[1, 2, 3]);
    world.unregister(3);
    assert_eq!(world.tick(1), [ReplicaMoveReason::Recovery; 10]);
    world.fail_over();
    world.settle();
    assert_eq!(world.held(), [(1, 25), (2, 25), (4, 25)].into());
}

#[test]
fn an_unregistered_broker_that_is_not_replaced_does_not_block_a_drain() {
    let mut world = World::new(&[1, 2, 3, 4, 5], NO_RACK);
    world
        .cluster
        .defaults(&[("ottla.replica.recovery.delay.ms", "-1")]);
    let tp = world.cluster.create("t", &[1, 2, 3], &[]);
    world.unregister(3);
    world.drain(2);
    world.settle();
    assert!(!world.target(tp).contains(&2));
    assert_eq!(world.stuck(), [(3, ReassignmentObstacle::RecoveryOff)]);
}

#[test]
fn one_spare_broker_replaces_one_of_two_lost_replicas() {
    let mut world = World::new(&[1, 2, 3, 4], NO_RACK);
    let tp = world.cluster.create("t", &[1, 2, 3], &[]);
    world.unregister(2);
    world.unregister(3);
    world.settle();
    assert_eq!(world.cluster.state(tp).1, [1, 4]);
    assert_eq!(world.stuck(), [(3, ReassignmentObstacle::NoBroker)]);
}

#[test]
fn a_new_controller_continues_rebuilding_without_another_delay() {
    let mut world = World::new(&[1, 2, 3, 4], NO_RACK).without_evenness();
    fill(&mut world, 25, &[1, 2, 3]);
    world.lose(3);
    world.fail_over();
    world.tick(1);
    let report = world.balancer.report(world.cluster.view(), world.now);
    assert_eq!(report.moves.len(), 10, "it knows which moves are the balancer's");
    world.settle();
    assert_eq!(world.held().get(&3), None);
}

#[test]
fn a_dead_destination_does_not_count_as_an_outage() {
    let mut world = World::new(&[1, 2, 3, 4, 5], NO_RACK).without_evenness();
    fill(&mut world, 40, &[1, 2, 3]);
    world.lose(3);
    world.lose(4);
    world.settle();
    assert_eq!(world.held(), [(1, 40), (2, 40), (5, 40)].into());
}

#[test]
fn an_outage_is_reported_and_unregistering_ends_it() {
    let mut world = World::new(&[1, 2, 3, 4, 5], NO_RACK);
    let tp = world.cluster.create("t", &[1, 2, 3], &[]);
    world.cluster.fence(2);
    assert_eq!(world.lose(3), []);
    assert_eq!(
        world.stuck(),
        [
            (2, ReassignmentObstacle::Outage),
            (3, ReassignmentObstacle::Outage)
        ]
    );
    world.unregister(2);
    world.settle();
    assert_eq!(world.cluster.partition(tp).isr.len(), 3);
}

#[test]
fn copies_in_progress_count_against_free_space() {
    let mut world = World::new(&[1, 2, 3], NO_RACK).without_evenness();
    fill(&mut world, 3, &[1, 2]);
    let sizes: Vec<_> = partitions(&world.cluster.image)
        .into_iter()
        .map(|tp| (tp, 10))
        .collect();
    world.heartbeat(1, 50, &sizes);
    world.heartbeat(3, 25, &[]);
    assert_eq!(
        world.lose(2),
        [ReplicaMoveReason::Recovery; 2],
        "two of 10 GiB fit into 25"
    );
    assert_eq!(world.tick(1_000), [], "nor does the third fit in a later round");
    assert_eq!(world.stuck(), [(2, ReassignmentObstacle::NoSpace)]);
    world.heartbeat(3, 40, &[]);
    assert_eq!(world.tick(1_000), [ReplicaMoveReason::Recovery]);
}

#[test]
fn a_new_controller_places_nothing_before_the_brokers_have_reported() {
    let mut world = World::new(&[1, 2, 3, 4], NO_RACK);
    let tp = world.cluster.create("t", &[1, 2], &[]);
    world.cluster.create("other", &[4], &[]);
    world.unregister(2);
    world.cluster.disks = DiskUsage::awaiting(&world.cluster.image);
    world.heartbeat(3, 20, &[]);
    world.heartbeat(4, 90, &[]);
    assert_eq!(world.tick(1_000), [], "the partition's size is unknown");
    world.heartbeat(1, 50, &[(tp, 30)]);
    world.tick(1_000);
    assert_eq!(
        world.target(tp),
        [1, 4],
        "broker 3 has fewer replicas, but too little space"
    );
}

#[test]
fn a_copy_is_redirected_or_cancelled_before_it_fills_its_destination() {
    let mut world = World::new(&[1, 2, 3, 4], NO_RACK).without_evenness();
    let tp = world.cluster.create("t", &[1, 2], &[]);
    world.cluster.create("other", &[4], &[]);
    world.heartbeat(1, 50, &[(tp, 30)]);
    world.lose(2);
    assert_eq!(world.target(tp), [1, 3]);
    world.fail_over();
    world.heartbeat(3, 25, &[(tp, 10)]);
    assert_eq!(world.tick(1_000), [], "the remaining 20 GiB fit");
    world.heartbeat(3, 15, &[(tp, 10)]);
    assert_eq!(world.tick(1_000), [ReplicaMoveReason::Recovery]);
    assert_eq!(world.target(tp), [1, 4]);
    world.heartbeat(4, 15, &[]);
    assert_eq!(world.tick(1_000), [ReplicaMoveReason::Withdrawn]);
    assert_eq!(world.tick(1_000), []);
    assert_eq!(
        (world.target(tp), world.stuck()),
        (vec![1, 2], vec![(2, ReassignmentObstacle::NoSpace)])
    );
}

#[test]
fn an_operators_copy_is_held_while_it_does_not_fit_and_holds_up_no_other() {
    let mut world = World::new(&[1, 2, 3], NO_RACK).without_evenness();
    let large = world.cluster.create("large", &[1], &[]);
    let small = world.cluster.create("small", &[3], &[]);
    world.heartbeat(1, 20, &[(large, 60)]);
    world.heartbeat(2, 60, &[]);
    world.heartbeat(3, 1, &[(small, 10)]);
    world.reassign(large, &[1, 2]);
    let is_held = |world: &World, tp| decisions::HeldCopies::find(world.cluster.view()).contains(b(2), tp);
    assert!(is_held(&world, large), "it would end at the reserve");
    world.heartbeat(1, 1, &[(large, 60)]);
    world.drain(3);
    assert_eq!(world.tick(1_000), [ReplicaMoveReason::Drain]);
    assert_eq!(world.target(small), [2]);
    assert!(is_held(&world, large) && !is_held(&world, small));
    assert_eq!(world.stuck(), [(2, ReassignmentObstacle::DestinationFull(b(2)))]);
    world.heartbeat(2, 80, &[]);
    assert!(!is_held(&world, large) && !is_held(&world, small));
}

#[test]
fn an_older_broker_that_a_copy_has_filled_is_not_chosen_again_at_once() {
    let mut world = World::new(&[1, 2, 3], NO_RACK);
    world.cluster.create("t", &[1, 2], &[]);
    world.lose(2);
    world.cluster.disks.full.notify(b(3), vec![dir(3)]);
    assert_eq!(world.tick(1_000), [ReplicaMoveReason::Withdrawn]);
    world.cluster.disks.full.notify(b(3), Vec::new());
    assert_eq!(world.tick(1_000), []);
    assert_eq!(world.tick(3_600_000), [ReplicaMoveReason::Recovery]);
}

#[test]
fn a_broker_at_its_file_limit_is_skipped() {
    let mut world = World::new(&[1, 2, 3, 4], NO_RACK).without_evenness();
    let tp = world.cluster.create("t", &[1, 2], &[]);
    world.cluster.create("a", &[3], &[]);
    world.cluster.create("b", &[4], &[]);
    world.cluster.create("c", &[4], &[]);
    world.cluster.replica_limits.note(b(3), 1);
    world.lose(2);
    assert_eq!(world.target(tp), [1, 4]);
}

#[test]
fn balancing_does_not_fill_a_small_disk() {
    let mut world = World::new(&[1, 2], NO_RACK);
    fill(&mut world, 40, &[1]);
    let sizes: Vec<_> = partitions(&world.cluster.image)
        .into_iter()
        .map(|tp| (tp, 1))
        .collect();
    world.heartbeat(1, 55, &sizes);
    world.heartbeat(2, 26, &[]);
    assert_eq!(
        world.tick(1_000),
        [ReplicaMoveReason::EvenReplicas; 5],
        "a fifth of the disk stays free"
    );
    world.cluster.disks.full.notify(b(2), vec![dir(2)]);
    assert_eq!(world.tick(1_000), [ReplicaMoveReason::Withdrawn; 5]);
}

#[test]
fn new_partitions_and_more_replicas_avoid_full_disks() {
    let mut world = World::new(&[1, 2, 3], NO_RACK);
    let tp = world.cluster.create("t", &[1], &[]);
    world.cluster.create("other", &[3], &[]);
    world.heartbeat(2, 0, &[]);
    let placed = ReplicaPlacer::new(world.cluster.view(), 0)
        .place(&[], 6, 2, &[])
        .expect("enough brokers");
    assert!(
        placed.iter().all(|replicas| !replicas.contains(&b(2))),
        "{placed:?}"
    );
    world.heartbeat(1, 50, &[(tp, 30)]);
    world.heartbeat(2, 20, &[]);
    assert_eq!(world.set_factor(tp, 2), ErrorCode::None);
    assert_eq!(world.target(tp), [1, 3]);
}

#[test]
fn a_drain_waits_for_a_rack_that_is_restarting() {
    let mut world = World::new(&[1, 2, 3, 4, 5, 6], THREE_RACKS).without_evenness();
    let tp = world.cluster.create("t", &[1, 2, 3], &[]);
    world.cluster.fence(6);
    world.drain(3);
    assert_eq!(world.tick(1_000), []);
    assert_eq!(world.stuck(), [(3, ReassignmentObstacle::RackUnavailable(b(6)))]);
    world.rejoin(6);
    world.settle();
    assert_eq!(world.target(tp), [1, 2, 6]);
}

#[test]
fn rebuilding_skips_a_lost_rack_and_returns_to_it_later() {
    let mut world = World::new(&[1, 2, 3, 4, 5], THREE_RACKS).without_evenness();
    let tp = world.cluster.create("t", &[1, 2, 3], &[]);
    world.lose(3);
    world.settle();
    assert_eq!((world.racks(tp), world.stuck()), (2, vec![]));
    world.fail_over();
    world.rejoin(3);
    assert_eq!(world.tick(1_000), [ReplicaMoveReason::RackSpread]);
    world.settle();
    assert_eq!(world.racks(tp), 3);
}

#[test]
fn replicas_in_one_rack_move_apart_unless_an_operator_put_them_there() {
    let mut world = World::new(&[1, 2, 3, 4], THREE_RACKS).without_evenness();
    let created = world.cluster.create("created", &[1, 4], &[]);
    let chosen = world.cluster.create("chosen", &[1, 2], &[]);
    world.reassign(chosen, &[1, 4]);
    world.settle();
    assert_eq!(world.stuck(), [(4, ReassignmentObstacle::SharedRackBalancingOff)]);
    world.cluster.defaults(&[]);
    world.settle();
    assert_eq!((world.racks(created), world.target(chosen)), (2, vec![1, 4]));
}

#[test]
fn an_operators_target_survives_the_return_of_the_broker_being_replaced() {
    for target in [&[1, 2, 3, 4][..], &[1, 2, 5], &[1, 2, 4]] {
        for fail_over in [false, true] {
            let mut world = World::new(&[1, 2, 3, 4, 5], NO_RACK);
            let tp = world.cluster.create("t", &[1, 2, 3], &[]);
            world.cluster.create("other", &[5], &[]);
            world.lose(3);
            world.reassign(tp, target);
            if fail_over {
                world.fail_over();
            }
            world.tick(1);
            assert_eq!(world.tick(2 * DELAY), [], "{target:?}");
            world.cluster.restart(3);
            world.cluster.set_isr(tp, &[1, 2, 3]);
            assert_eq!(world.tick(1_000), [], "{target:?}");
            world.settle();
            assert_eq!(world.target(tp), target);
        }
    }
}

#[test]
fn a_cancelled_rebuild_restarts_only_after_another_delay() {
    let mut world = World::new(&[1, 2, 3, 4], NO_RACK);
    let tp = world.cluster.create("t", &[1, 2, 3], &[]);
    world.lose(3);
    let cancel = AlterReassignment {
        target: None,
        ..to_first(tp, &[])
    };
    assert_eq!(world.request(cancel), ErrorCode::None);
    assert_eq!(world.tick(1), []);
    assert_eq!(world.tick(DELAY - 1), []);
    assert_eq!(world.tick(1), [ReplicaMoveReason::Recovery]);
}

#[test]
fn an_operators_failed_destination_is_reported_and_replaced_only_to_rebuild() {
    let mut world = World::new(&[1, 2, 3, 4, 5, 6], NO_RACK);
    let tp = world.cluster.create("t", &[1, 2, 3], &[]);
    world.reassign(tp, &[1, 2, 4]);
    world.cluster.disks.full.notify(b(4), vec![dir(4)]);
    assert_eq!(world.tick(1_000), []);
    assert_eq!(world.stuck(), [(3, ReassignmentObstacle::DestinationFull(b(4)))]);
    assert_eq!(world.lose(4), []);
    assert_eq!(world.stuck(), [(3, ReassignmentObstacle::DestinationGone(b(4)))]);
    assert_eq!(world.lose(2), [ReplicaMoveReason::Recovery]);
    world.cluster.restart(2);
    world.cluster.set_isr(tp, &[1, 2, 3]);
    world.settle();
    assert!(
        !world.target(tp).contains(&3),
        "the replica that the operator removed stays removed"
    );
}

#[test]
fn a_replica_being_removed_stays_if_nothing_else_can_replace_a_lost_one() {
    let mut world = World::new(&[1, 2, 3], NO_RACK);
    let tp = world.cluster.create("t", &[1, 2, 3], &[]);
    world.cluster.set_isr(tp, &[1, 3]);
    world.reassign(tp, &[1, 2]);
    assert_eq!(world.lose(2), [ReplicaMoveReason::Recovery]);
    let partition = world.cluster.partition(tp);
    assert_eq!((partition.replicas, partition.isr.len()), (vec![b(1), b(3)], 2));
}

#[test]
fn a_new_replication_factor_falls_back_on_a_replica_that_was_being_moved_away() {
    let mut world = World::new(&[1, 2, 3, 4], NO_RACK);
    let tp = world.cluster.create("t", &[1, 2], &[]);
    world.drain(2);
    world.tick(1_000);
    assert_eq!(world.set_factor(tp, 3), ErrorCode::None);
    let resumed = decisions::resume(world.cluster.view(), b(2));
    world.cluster.commit(resumed);
    world.unregister(4);
    world.settle();
    assert_eq!(world.held(), [(1, 1), (2, 1), (3, 1)].into());
}

#[test]
fn a_reassignment_to_a_drained_broker_stands_until_a_later_request_or_failure() {
    let endings: [fn(&mut World, TopicPartition); 3] = [
        World::unpin,
        |world, _| drop(world.lose(3)),
        |world, _| {
            let resumed = decisions::resume(world.cluster.view(), b(3));
            world.cluster.commit(resumed);
            world.drain(3);
        },
    ];
    for end in endings {
        let mut world = World::new(&[1, 2, 3], NO_RACK);
        let tp = world.cluster.create("t", &[1, 2], &[]);
        world.drain(3);
        world.reassign(tp, &[1, 3]);
        world.fail_over();
        world.settle();
        assert_eq!(world.target(tp), [1, 3]);
        assert_eq!(world.stuck(), [(3, ReassignmentObstacle::PinnedToDrained(b(3)))]);
        end(&mut world, tp);
        world.settle();
        assert_eq!(world.target(tp), [1, 2]);
    }
}

#[test]
fn a_higher_replication_factor_that_needs_a_full_broker_is_accepted_and_reported() {
    let mut world = World::new(&[1, 2], NO_RACK);
    let tp = world.cluster.create("t", &[1], &[]);
    world.cluster.disks.full.notify(b(2), vec![dir(2)]);
    assert_eq!(world.set_factor(tp, 2), ErrorCode::None);
    assert_eq!(world.tick(1_000), []);
    assert_eq!(
        (world.target(tp), world.stuck()),
        (vec![1, 2], vec![(2, ReassignmentObstacle::NoSpace)])
    );
}

#[test]
fn rack_spread_leaves_explicit_and_unknown_placements_until_they_are_unpinned() {
    let mut world = World::new(&[1, 2, 3, 4], THREE_RACKS);
    let explicit = world.cluster.create_pinned("explicit", &[1, 4], &[]);
    let old = world.cluster.create("old", &[1, 4], &[]);
    world.cluster.image.assignment_origins.remove(&old);
    world.fail_over();
    assert_eq!(world.tick(1_000), []);
    assert_eq!(
        world.stuck(),
        [(4, ReassignmentObstacle::SharedRackUnknownOrigin)]
    );
    world.unpin(explicit);
    world.unpin(old);
    world.settle();
    assert_eq!((world.racks(explicit), world.racks(old)), (2, 2));
}

#[test]
fn a_broker_with_only_leaderless_partitions_does_not_count_for_an_outage() {
    let mut world = World::new(&[1, 2, 3, 4, 5], NO_RACK);
    world.cluster.create("single", &[5], &[]);
    let tp = world.cluster.create("t", &[1, 3], &[]);
    world.lose(5);
    world.fail_over();
    assert_eq!(world.lose(3), [ReplicaMoveReason::Recovery]);
    assert!(!world.target(tp).contains(&3));
}

/// A directory on a disk of 100 GiB.
fn space(directory: u128, usable_gib: u64) -> DirectorySpace {
    DirectorySpace {
        directory_id: dir(directory).to_vec().into(),
        total_bytes: 100 * GIB,
        usable_bytes: usable_gib * GIB,
        ..DirectorySpace::default()
    }
}

#[test]
fn a_stray_of_the_partition_counts_as_already_copied() {
    let mut world = World::new(&[1, 2, 3], NO_RACK);
    let tp = world.cluster.create("t", &[1, 2], &[]);
    world.heartbeat(1, 40, &[(tp, 60)]);
    world.heartbeat(3, 30, &[]);
    assert_eq!(world.lose(2), []);
    let strays = vec![SizedReplica {
        topic_id: tp.topic_id.to_vec().into(),
        partition: 0,
        bytes: 45 * GIB,
    }];
    world.report_space(
        3,
        vec![DirectorySpace {
            strays,
            ..space(3, 30)
        }],
    );
    assert_eq!(world.tick(1_000), [ReplicaMoveReason::Recovery]);
    world.report_space(3, vec![space(3, 30)]);
    assert_eq!(
        world.tick(1_000),
        [],
        "the stray is a replica again, and its size is not reported yet"
    );
}

#[test]
fn directories_on_one_file_system_share_their_space() {
    for (second_device, copies) in [(7, 1), (8, 2)] {
        let mut world = World::new(&[1, 2], NO_RACK).without_evenness();
        let mut request = world.cluster.registration(3);
        request.log_dirs = vec![dir(3).to_vec().into(), dir(33).to_vec().into()];
        world.cluster.register(&request);
        world.cluster.unfence(3);
        let sizes = ["p", "q"].map(|name| (world.cluster.create(name, &[1, 2], &[]), 30));
        world.heartbeat(1, 40, &sizes);
        let on_device = |(directory, device)| DirectorySpace {
            device: Some(device),
            ..space(directory, 45)
        };
        world.report_space(3, [(3, 7), (33, second_device)].map(on_device).to_vec());
        assert_eq!(world.lose(2).len(), copies);
        assert_eq!(world.tick(1_000), []);
    }
}

#[test]
fn a_partition_without_a_leader_is_reported() {
    let mut world = World::new(&[1, 2], NO_RACK);
    world.cluster.create("t", &[2], &[]);
    world.cluster.fence(2);
    world.drain(2);
    world.tick(1_000);
    assert_eq!(world.stuck(), [(2, ReassignmentObstacle::NoLeader)]);
}

#[derive(Clone, Debug)]
enum Step {
    Fence(i32),
    Unregister(i32),
    Restart(i32),
    Full(i32, bool),
    Wait(u64),
    CatchUp,
    FailOver,
}

/// Brokers 1 and 2 never fail, so that every partition keeps a leader.
fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        2 => (3..=7).prop_map(Step::Fence),
        1 => (3..=7).prop_map(Step::Unregister),
        2 => (3..=7).prop_map(Step::Restart),
        2 => (3..=7, any::<bool>()).prop_map(|(id, full)| Step::Full(id, full)),
        6 => (0..2 * DELAY).prop_map(Step::Wait),
        2 => Just(Step::CatchUp),
        1 => Just(Step::FailOver),
    ];
    prop::collection::vec(step, 1..40)
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 128,
        rng_seed: prop::test_runner::RngSeed::Fixed(12),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    /// Broker 6 is the only one of its rack that is certain to be usable in the end.
    #[test]
    fn rebuilding_always_ends_in_three_racks(steps in steps()) {
        let mut world = World::new(&[1, 2, 3, 4, 5, 6, 7], THREE_RACKS);
        fill(&mut world, 12, &[1, 2, 3]);
        for tp in partitions(&world.cluster.image) {
            let replicas = world.target(tp);
            world.reassign(tp, &replicas);
        }
        for step in steps {
            match step {
                Step::Fence(id) => world.cluster.fence(id),
                Step::Unregister(id) if world.cluster.image.brokers.contains_key(&b(id)) => world.unregister(id),
                Step::Unregister(_) => {}
                Step::Restart(id) => world.rejoin(id),
                Step::Full(id, full) => {
                    world.cluster.disks.full.notify(b(id), full.then(|| dir(id as u128)).into_iter().collect());
                }
                Step::Wait(millis) => drop(world.tick(millis)),
                Step::CatchUp => world.catch_up(),
                Step::FailOver => world.fail_over(),
            }
        }
        world.rejoin(6);
        world.cluster.disks.full.notify(b(6), Vec::new());
        for id in [3, 4, 5, 7] {
            if world.cluster.image.brokers.get(&b(id)).is_some_and(|broker| broker.fenced) {
                world.unregister(id);
            }
        }
        for _ in 0..2 {
            world.tick(3_600_000);
            world.catch_up();
            world.settle();
        }
        for tp in partitions(&world.cluster.image) {
            let target = world.target(tp);
            prop_assert_eq!(world.cluster.partition(tp).isr.len(), 3, "{:?}", target);
            prop_assert_eq!(world.racks(tp), 3, "{:?}", target);
            prop_assert!(target.contains(&1) && target.contains(&2), "pinned replicas stay: {:?}", target);
        }
        prop_assert_eq!(world.stuck(), []);
    }
}

#[test]
fn a_second_outage_is_reported_with_its_own_duration() {
    let mut world = World::new(&[1, 2, 3, 4], THREE_RACKS).without_evenness();
    world.tick(0);
    world.cluster.fence(3);
    world.tick(1);
    world.tick(DELAY / 8);
    world.rejoin(3);
    world.tick(1);
    world.cluster.fence(3);
    world.tick(1);
    world.tick(5);
    let report = world.balancer.report(world.cluster.view(), world.now);
    assert_eq!(report.absent[0].for_ms, 5);
    assert!(
        report.absent[0].recovery_in_ms < Some(DELAY - DELAY / 8),
        "both outages count for the rebuild"
    );
}
