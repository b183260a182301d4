//! Tests for automatic reassignments: off brokers that are lost or drained, and to brokers with less load.

use std::collections::BTreeMap;

use controller::decisions::{self, Balancer, MonotonicTime, ReplicaMoveReason};
use metadata::ClusterImage;
use protocol::{
    BrokerId, ErrorCode, TopicPartition,
    grpc::v1::{
        AlterPartitionReassignmentsRequest, AlterReassignment, BrokerIds, ConfigEntry, CreateTopicsRequest,
        Heartbeat, NewTopic, PartitionRef, ReplicaBytes, SizedReplica,
    },
};

use super::cluster::{Cluster, b, code, dir};

pub(crate) const DELAY: u64 = 60_000;

pub(crate) struct World {
    pub(crate) cluster: Cluster,
    pub(crate) balancer: Balancer,
    pub(crate) now: MonotonicTime,
}

impl World {
    pub(crate) fn new(brokers: &[i32], rack: impl Fn(i32) -> &'static str) -> Self {
        let mut cluster = Cluster::with_brokers(brokers, rack);
        cluster.defaults(&[("ottla.replica.recovery.delay.ms", &DELAY.to_string())]);
        Self {
            cluster,
            balancer: Balancer::default(),
            now: MonotonicTime(0),
        }
    }

    /// Disables load balancing, so that only necessary moves happen.
    pub(crate) fn without_evenness(mut self) -> Self {
        let delay = DELAY.to_string();
        let settings = [
            ("ottla.replica.recovery.delay.ms", delay.as_str()),
            ("ottla.balance.enable", "false"),
        ];
        self.cluster.defaults(&settings);
        self
    }

    /// Creates a topic whose replicas the controller places.
    pub(crate) fn create_placed(
        &mut self,
        name: &str,
        count: i32,
        replication_factor: i32,
        configs: &[(&str, &str)],
    ) -> Vec<TopicPartition> {
        let config = |&(key, value): &(&str, &str)| ConfigEntry {
            key: key.to_owned(),
            value: Some(value.to_owned()),
        };
        let request = CreateTopicsRequest {
            topics: vec![NewTopic {
                name: name.to_owned(),
                partitions: count,
                replication_factor,
                assignments: Vec::new(),
                configs: configs.iter().map(config).collect(),
            }],
            ..CreateTopicsRequest::default()
        };
        let created = self.cluster.create_with(&request).remove(0);
        assert_eq!(
            code(created.error.as_ref()),
            ErrorCode::None,
            "{:?}",
            created.error
        );
        let mut all = partitions(&self.cluster.image);
        all.retain(|tp| tp.topic_id == self.cluster.image.topic_ids[name]);
        all
    }

    /// Advances the clock, runs the balancer, and returns the reasons for its moves.
    pub(crate) fn tick(&mut self, millis: u64) -> Vec<ReplicaMoveReason> {
        self.now = self.now.plus(millis);
        let outcome = self.balancer.tick(self.cluster.view(), self.now, 3);
        let moves = self.cluster.commit(outcome);
        moves.iter().map(|moved| moved.reason).collect()
    }

    /// Every live replica catches up.
    pub(crate) fn catch_up(&mut self) {
        for tp in partitions(&self.cluster.image) {
            let partition = self.cluster.partition(tp);
            let live = |id: &&BrokerId| {
                self.cluster
                    .image
                    .brokers
                    .get(*id)
                    .is_some_and(|broker| !broker.fenced)
            };
            let isr: Vec<_> = partition
                .replicas
                .iter()
                .filter(live)
                .map(|id| id.get())
                .collect();
            if partition.leader.is_some() {
                let response = self.cluster.alter(&self.cluster.alter_request(tp, &isr));
                let code = code(response.error.as_ref());
                assert!(
                    matches!(code, ErrorCode::None | ErrorCode::NewLeaderElected),
                    "{code}"
                );
            }
        }
    }

    /// Runs the balancer until it starts no more moves.
    pub(crate) fn settle(&mut self) {
        for _ in 0..1_000 {
            if self.tick(1_000).is_empty() && self.cluster.image.reassigned.is_empty() {
                return;
            }
            self.catch_up();
        }
        panic!(
            "it never ends: {:?}",
            self.balancer.report(self.cluster.view(), self.now)
        );
    }

    pub(crate) fn held(&self) -> BTreeMap<i32, usize> {
        let held = self.cluster.image.partitions_by_broker.iter();
        held.map(|(id, held)| (id.get(), held.len())).collect()
    }
}

pub(crate) fn partitions(image: &ClusterImage) -> Vec<TopicPartition> {
    let topics = image.topics.iter();
    topics
        .flat_map(|(&id, topic)| {
            topic
                .partitions
                .keys()
                .map(move |&index| TopicPartition::new(id, index))
        })
        .collect()
}

pub(crate) fn fill(world: &mut World, count: usize, replicas: &[i32]) {
    for index in 0..count {
        let mut replicas = replicas.to_vec();
        let first = index % replicas.len();
        replicas.rotate_left(first);
        world.cluster.create(&format!("t{index}"), &replicas, &[]);
    }
}

#[test]
fn replicas_of_a_broker_that_stays_down_are_rebuilt_elsewhere() {
    let mut world = World::new(&[1, 2, 3, 4], |_| "").without_evenness();
    fill(&mut world, 25, &[1, 2, 3]);
    world.tick(0);
    world.cluster.fence(2);
    assert_eq!(world.tick(1), []);
    assert_eq!(world.tick(DELAY - 1), [], "it may come back");
    let moves = world.tick(1);
    assert_eq!(
        moves,
        vec![ReplicaMoveReason::Recovery; 10],
        "no more than one broker can take at a time"
    );
    assert_eq!(world.tick(1_000), [], "those are under way");
    world.settle();
    assert_eq!(world.held(), BTreeMap::from([(1, 25), (3, 25), (4, 25)]));
}

#[test]
fn no_replica_is_rebuilt_on_a_full_disk() {
    let mut world = World::new(&[1, 2, 3, 4, 5], |_| "").without_evenness();
    fill(&mut world, 6, &[1, 2, 3]);
    world.cluster.disks.full.notify(b(4), vec![dir(4)]);
    world.tick(0);
    world.cluster.fence(2);
    world.tick(1);
    assert_eq!(world.tick(DELAY).len(), 6);
    world.settle();
    assert_eq!(world.held(), BTreeMap::from([(1, 6), (3, 6), (5, 6)]));
}

#[test]
fn a_broker_that_returns_before_the_rebuild_keeps_its_replicas() {
    let mut world = World::new(&[1, 2, 3, 4], |_| "").without_evenness();
    fill(&mut world, 3, &[1, 2, 3]);
    world.tick(0);
    world.cluster.fence(2);
    world.tick(1);
    assert_eq!(world.tick(DELAY).len(), 3);
    world.cluster.unfence(2);
    for tp in partitions(&world.cluster.image) {
        world.cluster.set_isr(tp, &[1, 2, 3]);
    }
    assert_eq!(world.tick(1_000), [ReplicaMoveReason::Returned; 3]);
    assert_eq!(world.held(), BTreeMap::from([(1, 3), (2, 3), (3, 3)]));
}

#[test]
fn one_broker_returns_while_another_stays_down() {
    let mut world = World::new(&[1, 2, 3, 4, 5, 6, 7, 8, 9], |_| "").without_evenness();
    let tp = world.cluster.create("t", &[1, 2, 3], &[]);
    world.tick(0);
    world.cluster.fence(2);
    world.tick(1);
    assert_eq!(world.tick(DELAY), [ReplicaMoveReason::Recovery]);
    world.cluster.fence(3);
    world.tick(1);
    world.tick(DELAY - 1);
    world.cluster.unfence(2);
    world.cluster.set_isr(tp, &[1, 2]);
    // The first reassignment is cancelled, and the second starts in the next balancer pass.
    assert_eq!(world.tick(1), [ReplicaMoveReason::Returned]);
    assert_eq!(world.tick(1), [ReplicaMoveReason::Recovery]);
    world.settle();
    let partition = world.cluster.partition(tp);
    assert!(
        partition.isr.len() == 3 && !partition.replicas.contains(&b(3)),
        "{partition:?}"
    );
}

#[test]
fn a_destination_that_dies_is_replaced() {
    let mut world = World::new(&[1, 2, 3, 4, 5, 6, 7], |_| "").without_evenness();
    let tp = world.cluster.create("t", &[1, 2, 3], &[]);
    world.tick(0);
    world.cluster.fence(2);
    world.tick(1);
    assert_eq!(world.tick(DELAY), [ReplicaMoveReason::Recovery]);
    let first = world.cluster.partition(tp).adding[0];
    world.cluster.fence(first.get());
    world.tick(1);
    assert_eq!(world.tick(DELAY), [ReplicaMoveReason::Recovery]);
    let partition = world.cluster.partition(tp);
    assert!(!partition.replicas.contains(&first), "{partition:?}");
    world.settle();
    assert_eq!(world.cluster.partition(tp).isr.len(), 3);
}

#[test]
fn an_outage_moves_nothing() {
    let rack = |id| if id > 8 { "small" } else { "large" };
    let all: Vec<i32> = (1..11).collect();
    for (away, moves) in [
        (&[1][..], true),
        (&[1, 2, 9], true),
        // A whole rack.
        (&[9, 10], false),
        // More than a third of all.
        (&[1, 2, 3, 9], false),
    ] {
        let mut world = World::new(&all, rack).without_evenness();
        for &id in &all {
            let other = id % 10 + 1;
            world.cluster.create(&format!("t{id}"), &[id, other], &[]);
        }
        world.tick(0);
        for &id in away {
            world.cluster.fence(id);
        }
        world.tick(1);
        assert_eq!(!world.tick(DELAY).is_empty(), moves, "{away:?}");
    }
}

#[test]
fn a_drained_broker_ends_up_empty_and_stays_empty() {
    let mut world = World::new(&[1, 2, 3, 4], |_| "");
    fill(&mut world, 12, &[1, 2, 3]);
    let outcome = decisions::drain(world.cluster.view(), b(1)).expect("there is room");
    world.cluster.commit(outcome);
    world.settle();
    world.cluster.restart(1);
    world.settle();
    assert_eq!(world.held().get(&1), None);
    let refused =
        decisions::drain(world.cluster.view(), b(2)).expect_err("two brokers would be left for three copies");
    assert!(refused.to_string().contains("t0"), "{refused}");
    let outcome = decisions::resume(world.cluster.view(), b(1));
    world.cluster.commit(outcome);
    world.settle();
    assert!(world.held().get(&1) > Some(&6), "{:?}", world.held());
}

#[test]
fn new_brokers_get_their_share_and_balancing_then_stops() {
    let mut world = World::new(&[1, 2, 3], |_| "");
    fill(&mut world, 60, &[1, 2, 3]);
    world.settle();
    for id in 4..7 {
        let request = world.cluster.registration(id);
        world.cluster.register(&request);
        world.cluster.unfence(id);
    }
    world.settle();
    let held = world.held();
    assert!(held.values().all(|&held| (27..=33).contains(&held)), "{held:?}");
    let preferred: Vec<_> = (1..7)
        .map(|id| world.cluster.image.replica_counts.preferred_leader_of(b(id)))
        .collect();
    assert!(
        preferred.iter().all(|&count| (8..=11).contains(&count)),
        "{preferred:?}"
    );
    let before = world.cluster.image.clone();
    for _ in 0..100 {
        assert_eq!(world.tick(60_000), []);
    }
    assert_eq!(world.cluster.image, before);
}

/// There are more partitions than one step examines, and the leadership of the first ones cannot be moved.
#[test]
fn partitions_that_cannot_move_do_not_hide_those_that_can() {
    let mut world = World::new(&[1, 2], |_| "");
    for (name, count, replicas) in [
        ("one", 1_000, &[1][..]),
        ("two", 670, &[2]),
        ("both", 20, &[1, 2]),
    ] {
        for index in 0..count {
            world.cluster.create(&format!("{name}-{index}"), replicas, &[]);
        }
    }
    assert_eq!(world.tick(1_000), [ReplicaMoveReason::EvenLeaders; 20]);
}

/// Makes each broker report its disk usage. Every replica of the `large` partitions has the given size, and the others
/// are small.
fn tell_sizes(world: &mut World, large: &[TopicPartition], bytes: u64) -> BTreeMap<i32, u64> {
    let image = world.cluster.image.clone();
    let mut totals = BTreeMap::new();
    for (&id, held) in &image.partitions_by_broker {
        let held: Vec<_> = held.iter().filter(|tp| large.contains(tp)).collect();
        let sized = held.iter().map(|tp| SizedReplica {
            topic_id: tp.topic_id.to_vec().into(),
            partition: tp.partition.get(),
            bytes,
        });
        let told = ReplicaBytes {
            total: held.len() as u64 * bytes,
            changed: sized.collect(),
            anew: true,
        };
        totals.insert(id.get(), told.total);
        let heartbeat = Heartbeat {
            replica_bytes: Some(told),
            ..Heartbeat::default()
        };
        world.cluster.disks.on_heartbeat(id, &heartbeat, world.now);
    }
    totals
}

#[test]
fn disk_usage_is_balanced_without_changing_replica_counts() {
    const GIB: u64 = 1 << 30;
    let mut world = World::new(&[1, 2, 3], |_| "");
    let mut large = Vec::new();
    for index in 0..36 {
        let broker = index % 3 + 1;
        let tp = world.cluster.create(&format!("t{index}"), &[broker], &[]);
        if broker == 1 {
            large.push(tp);
        }
    }
    for _ in 0..20 {
        assert_eq!(world.tick(1_000), [], "nobody has said how much there is");
    }
    let mut totals = tell_sizes(&mut world, &large, 5 * GIB);
    assert_eq!(totals[&1], 60 * GIB);
    for _ in 0..100 {
        let moves = world.tick(1_000);
        assert!(
            moves.len() <= 6 && moves.iter().all(|why| *why == ReplicaMoveReason::EvenBytes),
            "{moves:?}"
        );
        world.catch_up();
        world.tick(1_000);
        world.now = world.now.plus(1);
        totals = tell_sizes(&mut world, &large, 5 * GIB);
    }
    assert!(
        totals.values().all(|total| (15 * GIB..=25 * GIB).contains(total)),
        "{totals:?}"
    );
    let held = world.held();
    assert!(held.values().all(|held| (10..=14).contains(held)), "{held:?}");
    let before = world.cluster.image.clone();
    for _ in 0..100 {
        assert_eq!(world.tick(60_000), []);
        tell_sizes(&mut world, &large, 5 * GIB);
    }
    assert_eq!(world.cluster.image, before, "nothing goes back and forth");
}

#[test]
fn a_preferred_leader_set_by_an_operator_is_kept() {
    let mut world = World::new(&[1, 2, 3], |_| "");
    fill(&mut world, 30, &[1, 2, 3]);
    world.settle();
    let mut others = partitions(&world.cluster.image);
    others.retain(|&tp| world.cluster.partition(tp).preferred_leader() != Some(b(1)));
    let request = AlterPartitionReassignmentsRequest {
        partitions: others.iter().map(|tp| to_first(*tp, &[1, 2, 3])).collect(),
        allow_replication_factor_change: false,
    };
    let outcome = decisions::alter_reassignments(world.cluster.view(), &request, 1);
    world.cluster.commit(outcome);
    let stay = |world: &World| {
        let mut leaders = others
            .iter()
            .map(|&tp| world.cluster.partition(tp).preferred_leader());
        leaders.all(|leader| leader == Some(b(1)))
    };
    for minutes in [0, 1, 30, 28] {
        world.tick(minutes * 60_000 + 1);
        assert!(stay(&world), "after {minutes} minutes more");
    }
    world.balancer = Balancer::default();
    world.tick(24 * 3_600_000);
    assert!(stay(&world), "a day and a controller failover later");
    let unpin = |&tp: &TopicPartition| AlterReassignment {
        target: None,
        replication_factor: -1,
        unpin: true,
        ..to_first(tp, &[])
    };
    let request = AlterPartitionReassignmentsRequest {
        partitions: others.iter().map(unpin).collect(),
        allow_replication_factor_change: false,
    };
    let outcome = decisions::alter_reassignments(world.cluster.view(), &request, 1);
    world.cluster.commit(outcome);
    world.tick(1_000);
    assert!(!stay(&world), "until the partitions are unpinned");
}

pub(crate) fn to_first(tp: TopicPartition, replicas: &[i32]) -> AlterReassignment {
    AlterReassignment {
        partition: Some(PartitionRef {
            topic_id: tp.topic_id.to_vec().into(),
            partition: tp.partition.get(),
            ..PartitionRef::default()
        }),
        target: Some(BrokerIds {
            ids: replicas.to_vec(),
        }),
        replication_factor: 0,
        unpin: false,
        may_mean_factor: false,
    }
}

#[test]
fn moves_never_reduce_rack_spread() {
    let rack = |id| ["a", "b", "c"][id as usize % 3];
    let mut world = World::new(&[1, 2, 3, 4, 5, 6], rack);
    fill(&mut world, 30, &[1, 2, 3]);
    world.settle();
    for tp in partitions(&world.cluster.image) {
        let mut racks: Vec<_> = world
            .cluster
            .partition(tp)
            .replicas
            .iter()
            .map(|id| rack(id.get()))
            .collect();
        racks.sort_unstable();
        assert_eq!(racks, ["a", "b", "c"]);
    }
    assert!(
        world.held().values().all(|&held| held <= 17),
        "{:?}",
        world.held()
    );
}

#[test]
fn the_obstacle_of_a_shared_rack_has_the_words_that_the_doctor_matches() {
    let obstacle = decisions::ReassignmentObstacle::SharedRackBalancingOff;
    assert!(obstacle.to_string().contains("share a rack"), "{obstacle}");
}
