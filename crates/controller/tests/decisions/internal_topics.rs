//! An internal topic that was created with too few replicas is raised, unless an operator may have chosen them.

use controller::decisions::{Balancer, ReassignmentObstacle, ReplicaMoveReason};
use metadata::configs::{SCHEMAS_TOPIC, audit_topic, min_insync_replicas};
use metadata::{ConfigResource, records};
use protocol::grpc::v1::{FactorOrigin, MoveReason, Register};
use protocol::{CONSUMER_OFFSETS, ErrorCode, TRANSACTION_STATE, TopicPartition};

use super::balancer::{DELAY, World, fill, partitions};
use super::cluster::{b, dir};
use super::rack_spread::BY_TENS;

/// The overrides with which a coordinator creates its topic.
const OWN_SETTINGS: [(&str, &str); 3] = [
    ("compression.type", "producer"),
    ("segment.bytes", "104857600"),
    ("min.insync.replicas", "2"),
];

impl World {
    /// The broker opens a session, and its file has this value for both replication factors.
    fn report_factor(&mut self, id: i32, factor: u32) {
        let register = Register {
            offsets_topic_replication_factor: factor,
            transaction_state_replication_factor: factor,
            ..Register::default()
        };
        self.balancer.on_register(b(id), &register);
    }

    fn start(&mut self, brokers: &[i32]) {
        for &id in brokers {
            self.join(id, BY_TENS(id));
            self.report_factor(id, 3);
        }
    }

    /// The distinct replica counts of all partitions.
    fn factors(&self) -> Vec<usize> {
        let all = partitions(&self.cluster.image).into_iter();
        let mut factors: Vec<_> = all.map(|tp| self.target(tp).len()).collect();
        factors.sort_unstable();
        factors.dedup();
        factors
    }

    fn offsets_origin(&self) -> FactorOrigin {
        let image = &self.cluster.image;
        image.factor_origin(image.topic(CONSUMER_OFFSETS).expect("it exists"))
    }

    /// Leaves the partition's origin as a move by release 0.5.0 does.
    fn move_as_old_release(&mut self, tp: TopicPartition) {
        let origin = self
            .cluster
            .image
            .assignment_origins
            .get_mut(&tp)
            .expect("an origin");
        (origin.reason, origin.factor) = (MoveReason::EvenReplicas, FactorOrigin::Unspecified);
    }
}

/// One broker has started, and a client has made it create the offsets topic.
fn first_broker(partitions: i32) -> (World, Vec<TopicPartition>) {
    let mut world = World::with_racks(&[]);
    world.start(&[10]);
    let all = world.create_placed(CONSUMER_OFFSETS, partitions, 1, &OWN_SETTINGS);
    (world, all)
}

#[test]
fn every_internal_topic_is_raised_once_the_full_factor_can_be_placed() {
    let (mut world, offsets) = first_broker(30);
    world.create_placed(TRANSACTION_STATE, 4, 1, &OWN_SETTINGS);
    let own = [
        ("cleanup.policy", "compact"),
        ("unclean.leader.election.enable", "false"),
    ];
    world.create_placed(
        SCHEMAS_TOPIC,
        1,
        1,
        &[own[0], own[1], ("ottla.schema.registry", "true")],
    );
    let audit = world.create_placed(audit_topic::NAME, 1, 1, &own[1..])[0]
        .topic_id
        .to_string();
    let marker = records::config_record(&ConfigResource::ClusterDefault, audit_topic::ID_KEY, Some(&audit));
    world.cluster.commit_records(vec![marker]);
    assert_eq!((world.tick(1_000), world.stuck()), (vec![], vec![]));

    world.start(&[11]);
    world.settle();
    assert_eq!((world.factors(), world.stuck()), (vec![1], vec![]));
    assert!(world.held()[&11] > 10, "balancing has overwritten many reasons");

    world.start(&[20, 30]);
    assert_eq!(world.tick(1_000), [ReplicaMoveReason::ReplicationFactor; 10]);
    let name = CONSUMER_OFFSETS.parse().expect("a topic's name");
    let min_isr = |world: &World| {
        min_insync_replicas(&world.cluster.image, &name, &world.cluster.partition(offsets[0]))
    };
    assert_eq!(
        min_isr(&world),
        1,
        "writes continue while the replicas are copied"
    );
    world.fail_over();
    world.report_factor(20, 3);
    world.settle();
    assert_eq!(min_isr(&world), 2);
    assert!(
        partitions(&world.cluster.image)
            .into_iter()
            .all(|tp| world.spread(tp) == "abc")
    );
}

#[test]
fn a_topic_whose_only_partition_has_moved_is_still_raised() {
    let (mut world, all) = first_broker(1);
    world.start(&[20]);
    world.drain(10);
    world.settle();
    world.unpin(all[0]);
    world.fail_over();
    world.start(&[21, 30]);
    world.settle();
    assert_eq!(world.spread(all[0]), "bbc");
}

#[test]
fn raising_does_not_wait_for_balancing() {
    let mut world = World::new(&[], BY_TENS).without_evenness();
    world.start(&[10]);
    world.create_placed(CONSUMER_OFFSETS, 3, 1, &OWN_SETTINGS);
    world.start(&[20, 30]);
    world.settle();
    assert_eq!(world.factors(), [3]);
}

#[test]
fn nothing_moves_after_a_start_of_the_cluster_while_a_broker_is_merely_late() {
    for comes_back in [true, false] {
        let mut world = World::new(&[], BY_TENS);
        world.start(&[10]);
        world.create_placed(CONSUMER_OFFSETS, 4, 1, &OWN_SETTINGS);
        world.start(&[11, 20, 21, 30]);
        fill(&mut world, 1, &[10, 11]);
        world.cluster.fence(21);
        world.balancer = Balancer::awaiting(&world.cluster.image);
        for id in [10, 11, 20, 30] {
            world.report_factor(id, 3);
        }
        assert_eq!([world.tick(0), world.tick(DELAY - 1)], [[], []]);
        if comes_back {
            world.report_factor(21, 3);
            world.cluster.unfence(21);
        }
        let moves = world.tick(1);
        for reason in [
            ReplicaMoveReason::ReplicationFactor,
            ReplicaMoveReason::RackSpread,
        ] {
            assert!(moves.contains(&reason), "{moves:?}");
        }
    }
}

#[test]
fn the_highest_factor_in_the_brokers_files_counts_and_not_the_controllers() {
    let (mut world, _) = first_broker(3);
    world
        .cluster
        .defaults(&[("offsets.topic.replication.factor", "3")]);
    world.start(&[20, 30]);
    for (factors, expected) in [([1, 1, 1], 1), ([1, 2, 1], 2)] {
        for (id, factor) in [10, 20, 30].into_iter().zip(factors) {
            world.report_factor(id, factor);
        }
        world.settle();
        assert_eq!(world.factors(), [expected]);
    }
}

#[test]
fn a_topic_that_an_operator_has_changed_is_never_raised() {
    let changes: [fn(&mut World, TopicPartition); 4] = [
        |world, tp| assert_eq!(world.set_factor(tp, 1), ErrorCode::None),
        |world, tp| assert_eq!(world.set_factor(tp, 2), ErrorCode::None),
        |world, tp| world.reassign(tp, &[11]),
        |world, tp| {
            world.reassign(tp, &[11]);
            world.unpin(tp);
        },
    ];
    for change in changes {
        let (mut world, all) = first_broker(2);
        world.start(&[11]);
        change(&mut world, all[0]);
        world.settle();
        let before = world.factors();
        world.start(&[20, 21, 30]);
        // The moves overwrite every partition's reason.
        world.drain(10);
        world.drain(11);
        world.settle();
        assert_eq!(
            (world.factors(), world.offsets_origin()),
            (before, FactorOrigin::Operator)
        );
    }
}

#[test]
fn a_topic_that_a_user_or_another_registry_has_created_is_never_raised() {
    let mut world = World::with_racks(&[]);
    world.start(&[10, 20, 30]);
    world.create_placed(CONSUMER_OFFSETS, 2, 1, &[]);
    world.create_placed(
        SCHEMAS_TOPIC,
        1,
        1,
        &[("unclean.leader.election.enable", "false")],
    );
    world.create_placed(
        audit_topic::NAME,
        1,
        1,
        &[("unclean.leader.election.enable", "false")],
    );
    let schemas = ConfigResource::Topic(SCHEMAS_TOPIC.parse().expect("a topic's name"));
    let adoption = records::config_record(&schemas, "ottla.schema.registry", Some("true"));
    world.cluster.commit_records(vec![adoption]);
    assert_eq!(
        (world.tick(1_000), world.offsets_origin()),
        (vec![], FactorOrigin::Operator)
    );
}

#[test]
fn after_an_old_releases_moves_one_untouched_partition_is_enough() {
    for (moved, expected) in [(2, 3), (3, 1)] {
        let (mut world, all) = first_broker(3);
        for &tp in &all[..moved] {
            world.move_as_old_release(tp);
        }
        world.start(&[20, 30]);
        world.settle();
        assert_eq!(world.factors(), [expected]);
    }
    let (mut world, all) = first_broker(3);
    world.start(&[20]);
    world.set_factor(all[0], 2);
    world.settle();
    world.move_as_old_release(all[0]);
    assert_eq!(
        world.offsets_origin(),
        FactorOrigin::Unspecified,
        "its replica count differs"
    );
}

#[test]
fn a_raise_reports_a_full_broker_and_replaces_a_lost_destination() {
    let (mut world, all) = first_broker(1);
    world.start(&[20, 30]);
    world.cluster.disks.full.notify(b(30), vec![dir(30)]);
    assert_eq!(world.tick(1_000), []);
    assert_eq!(world.stuck(), [(10, ReassignmentObstacle::NoSpace)]);
    world.cluster.disks.full.notify(b(30), Vec::new());
    assert_eq!(world.tick(1_000), [ReplicaMoveReason::ReplicationFactor]);
    world.start(&[31]);
    world.lose(30);
    world.settle();
    let mut replicas = world.target(all[0]);
    replicas.sort_unstable();
    assert_eq!(replicas, [10, 20, 31]);
}
