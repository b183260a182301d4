//! A topic without a chosen replication factor has three replicas, or follows the number of brokers.

use controller::decisions::{self, ReassignmentObstacle, ReplicaMoveReason};
use metadata::{ConfigResource, records};
use protocol::grpc::v1::{CreatePartitionsRequest, NewPartitions};
use protocol::{ErrorCode, TopicPartition};

use super::balancer::{World, partitions};
use super::cluster::b;

const MIN_ISR: &str = "min.insync.replicas";

fn cluster(brokers: i32) -> World {
    World::new(&(1..=brokers).collect::<Vec<_>>(), |_| "")
}

/// The distinct replica counts of a topic's partitions.
fn factors(world: &World, of: TopicPartition) -> Vec<usize> {
    let all = partitions(&world.cluster.image)
        .into_iter()
        .filter(|tp| tp.topic_id == of.topic_id);
    let mut factors: Vec<_> = all.map(|tp| world.target(tp).len()).collect();
    factors.sort_unstable();
    factors.dedup();
    factors
}

#[test]
fn the_default_never_needs_all_replicas_for_a_write() {
    for (min_isr, expected) in [
        (None, [1, 2, 3, 3]),
        (Some("1"), [1, 2, 3, 3]),
        (Some("2"), [1, 1, 3, 3]),
        (Some("3"), [1, 1, 1, 4]),
    ] {
        let configs: Vec<_> = min_isr.map(|value| (MIN_ISR, value)).into_iter().collect();
        let mut growing = cluster(0);
        growing.join(1, "");
        let first = growing.create_placed("t", 12, -1, &configs)[0];
        for (brokers, expected) in (1..).zip(expected) {
            let mut world = cluster(brokers);
            let tp = world.create_placed("t", 2, -1, &configs)[0];
            assert_eq!(factors(&world, tp), [expected], "{brokers} brokers, {min_isr:?}");
            if brokers > 1 {
                growing.join(brokers, "");
            }
            growing.fail_over();
            growing.settle();
            assert_eq!(
                factors(&growing, first),
                [expected],
                "grown to {brokers}, {min_isr:?}"
            );
        }
    }
}

#[test]
fn a_topic_that_is_created_while_brokers_are_down_accepts_writes() {
    let mut world = cluster(3);
    world.cluster.fence(3);
    let one_down = world.create_placed("a", 1, -1, &[])[0];
    world.cluster.fence(2);
    let two_down = world.create_placed("b", 1, -1, &[])[0];
    assert_eq!([one_down, two_down].map(|tp| world.target(tp).len()), [3, 2]);
    world.join(2, "");
    world.join(3, "");
    world.settle();
    assert_eq!(factors(&world, two_down), [3]);
}

#[test]
fn a_chosen_factor_stays() {
    let mut world = cluster(1);
    let explicit = world.create_placed("explicit", 1, 1, &[])[0];
    let confirmed = world.create_placed("confirmed", 2, -1, &[])[0];
    assert_eq!(world.set_factor(confirmed, 1), ErrorCode::None);
    world.cluster.defaults(&[("default.replication.factor", "1")]);
    let configured = world.create_placed("configured", 1, -1, &[])[0];
    world.cluster.defaults(&[]);
    for id in 2..=4 {
        world.join(id, "");
    }
    world.drain(1);
    world.settle();
    for tp in [explicit, confirmed, configured] {
        assert_eq!(factors(&world, tp), [1]);
    }
}

#[test]
fn the_default_keeps_within_a_policy() {
    let mut world = cluster(3);
    let policy = ConfigResource::TopicPolicy(String::new());
    let bound = records::config_record(&policy, "replication.factor.max", Some("2"));
    world.cluster.commit_records(vec![bound]);
    let tp = world.create_placed("t", 1, -1, &[])[0];
    world.settle();
    assert_eq!(factors(&world, tp), [2]);
}

#[test]
fn added_partitions_grow_with_their_topic() {
    let mut world = cluster(1);
    let tp = world.create_placed("t", 1, -1, &[])[0];
    let request = CreatePartitionsRequest {
        topics: vec![NewPartitions {
            name: "t".to_owned(),
            count: 3,
            ..NewPartitions::default()
        }],
        ..CreatePartitionsRequest::default()
    };
    world
        .cluster
        .commit(decisions::create_partitions(world.cluster.view(), &request, 1));
    world.join(2, "");
    world.join(3, "");
    world.settle();
    assert_eq!(
        (partitions(&world.cluster.image).len(), factors(&world, tp)),
        (3, vec![3])
    );
}

#[test]
fn growth_can_be_paused_and_leaves_capacity_for_other_moves() {
    let mut world = cluster(1).without_evenness();
    world.create_placed("t", 20, -1, &[]);
    world.join(2, "");
    assert_eq!(world.tick(1_000), []);
    world.cluster.defaults(&[]);
    assert_eq!(world.tick(1_000), [ReplicaMoveReason::ReplicationFactor; 5]);
    assert_eq!(world.tick(1_000), []);
}

#[test]
fn growth_takes_only_the_brokers_that_have_room() {
    let mut world = cluster(1);
    let tp = world.create_placed("t", 1, -1, &[])[0];
    world.join(2, "");
    world.join(3, "");
    world.heartbeat(1, 50, &[(tp, 30)]);
    world.heartbeat(2, 60, &[]);
    // The replica would fit here, but would leave less than a fifth of the disk free.
    world.heartbeat(3, 40, &[]);
    world.tick(1_000);
    assert_eq!(
        (world.target(tp), world.stuck()),
        (vec![1, 2], vec![(1, ReassignmentObstacle::NoSpace)])
    );
    world.heartbeat(2, 20, &[]);
    assert_eq!(world.tick(1_000), [ReplicaMoveReason::Withdrawn]);
    assert_eq!((world.tick(1_000), world.target(tp)), (vec![], vec![1]));
}

#[test]
fn a_drain_shrinks_a_topic_during_and_after_its_growth() {
    for (drained, has_grown) in [(1, false), (2, false), (1, true), (2, true)] {
        let mut world = cluster(1);
        let tp = world.create_placed("t", 1, -1, &[])[0];
        world.join(2, "");
        assert_eq!(world.tick(1_000), [ReplicaMoveReason::ReplicationFactor]);
        if has_grown {
            world.settle();
        }
        world.drain(drained);
        world.settle();
        assert_eq!(world.cluster.partition(tp).replicas, [b(3 - drained)]);
        world.join(3, "");
        world.settle();
        assert_eq!(factors(&world, tp), [2]);
    }
}

#[test]
fn a_drain_gives_up_no_complete_replica_on_a_remaining_broker() {
    for has_grown in [false, true] {
        let mut world = cluster(1);
        let tp = world.create_placed("t", 1, -1, &[(MIN_ISR, "2")])[0];
        world.join(2, "");
        world.join(3, "");
        world.tick(1_000);
        if has_grown {
            world.settle();
            assert!(decisions::drain(world.cluster.view(), b(3)).is_err());
        } else {
            world.drain(3);
            world.settle();
            assert_eq!(
                world.target(tp),
                [1],
                "two replicas would both be needed for a write"
            );
        }
    }
}
