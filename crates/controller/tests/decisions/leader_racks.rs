//! `ottla.leader.racks` orders replica lists, and never costs availability.

use std::collections::BTreeMap;

use controller::decisions::{self, ReplicaMoveReason};
use metadata::configs::{ConfigScope, LEADER_RACKS_KEY, are_leader_racks_usable, validate};
use metadata::{ConfigResource, records};
use protocol::grpc::v1::{AlterConfig, AlterConfigsRequest, AlterConfigsResource, ConfigOp};
use protocol::{ErrorCode, TopicPartition};

use super::balancer::{DELAY, World, fill, partitions};
use super::cluster::{b, code};
use super::rack_spread::BY_TENS;

const CLUSTER: &ConfigResource = &ConfigResource::ClusterDefault;

fn topic(name: &str) -> ConfigResource {
    ConfigResource::Topic(name.parse().expect("a topic's name"))
}

impl World {
    pub(crate) fn prefer(&mut self, resource: &ConfigResource, racks: &str) -> ErrorCode {
        let (resource_type, resource_name) = records::resource_to_record(resource);
        let request = AlterConfigsRequest {
            resources: vec![AlterConfigsResource {
                resource_type: resource_type.into(),
                resource_name,
                configs: vec![AlterConfig {
                    key: LEADER_RACKS_KEY.to_owned(),
                    op: ConfigOp::Set.into(),
                    value: Some(racks.to_owned()),
                }],
            }],
            ..AlterConfigsRequest::default()
        };
        let outcome = decisions::alter_configs(self.cluster.view(), &request);
        code(self.cluster.commit(outcome)[0].error.as_ref())
    }

    /// The racks of the partition's replicas, in their order.
    fn order(&self, tp: TopicPartition) -> String {
        self.target(tp).into_iter().map(BY_TENS).collect()
    }

    /// The number of partitions that each broker leads once the balancer and the preferred elections have finished.
    fn settled_leaders(&mut self) -> BTreeMap<i32, usize> {
        self.settle();
        let outcome = decisions::rebalance_leaders(self.cluster.view(), usize::MAX);
        self.cluster.commit(outcome);
        let mut leaders = BTreeMap::new();
        for tp in partitions(&self.cluster.image) {
            *leaders
                .entry(self.cluster.state(tp).0.expect("a leader"))
                .or_default() += 1;
        }
        leaders
    }
}

#[test]
fn the_key_is_set_only_at_runtime() {
    let mut world = World::new(&[10, 20], BY_TENS);
    world.cluster.create("t", &[10], &[]);
    assert_eq!(world.prefer(CLUSTER, "a"), ErrorCode::None);
    assert_eq!(world.prefer(&topic("t"), "a,a"), ErrorCode::InvalidConfig);
    assert_eq!(
        world.prefer(&ConfigResource::Broker(b(10)), "a"),
        ErrorCode::InvalidConfig
    );
    let in_file = validate(ConfigScope::Node, LEADER_RACKS_KEY, "a").expect_err("controllers could disagree");
    assert!(
        in_file
            .to_string()
            .contains("--cluster --set ottla.leader.racks=a"),
        "{in_file}"
    );
    let usable = ["", "x,b", "x"].map(|value| are_leader_racks_usable(&world.cluster.image, value));
    assert_eq!(usable, [true, true, false]);
}

#[test]
fn new_partitions_are_led_from_the_first_listed_rack_that_is_up() {
    let mut world = World::with_racks(&[10, 11, 20, 21, 30]);
    world.prefer(CLUSTER, "b,a");
    let all = world.create_placed("default", 8, 5, &[]);
    assert!(all.iter().all(|&tp| world.order(tp) == "bbaac"));
    assert_eq!(world.settled_leaders(), [(20, 4), (21, 4)].into());
    let own = world.create_placed("own", 2, 3, &[(LEADER_RACKS_KEY, "c")]);
    assert!(own.iter().all(|&tp| world.target(tp)[0] == 30));
    world.cluster.fence(20);
    world.cluster.fence(21);
    let tp = world.create_placed("later", 1, 3, &[])[0];
    assert_eq!((world.order(tp).as_str(), world.tick(1_000)), ("abc", vec![]));
    world.join(20, "b");
    world.join(21, "b");
    world.catch_up();
    world.settle();
    assert_eq!(world.order(tp), "bac");
}

#[test]
fn a_preferred_rack_that_has_no_room_or_does_not_exist_blocks_no_creation() {
    let mut world = World::with_racks(&[10, 20]);
    world.cluster.replica_limits.note(b(10), 3);
    world.create_placed("limited", 8, 1, &[(LEADER_RACKS_KEY, "a")]);
    assert_eq!(world.held(), [(10, 3), (20, 5)].into());
    let mut world = World::with_racks(&[10, 20]);
    world.create_placed("misspelt", 8, 1, &[(LEADER_RACKS_KEY, "x")]);
    assert_eq!(world.held(), [(10, 4), (20, 4)].into());
}

#[test]
fn existing_lists_are_sorted_without_a_copy_even_if_they_are_pinned_unless_they_are_exempt() {
    let mut world = World::with_racks(&[10, 20, 30]).without_evenness();
    let plain = world.cluster.create("plain", &[30, 10, 20], &[]);
    let pinned = world.cluster.create_pinned("pinned", &[30, 10, 20], &[]);
    let exempt = world
        .cluster
        .create("exempt", &[30, 10, 20], &[(LEADER_RACKS_KEY, "")]);
    let elsewhere = world.cluster.create("elsewhere", &[30], &[]);
    world.tick(1_000);
    let origins = world.cluster.image.assignment_origins.clone();
    world.prefer(CLUSTER, "b,a");
    assert_eq!(world.tick(1_000), [ReplicaMoveReason::LeaderRacks; 2]);
    let orders = [plain, pinned, exempt, elsewhere].map(|tp| world.order(tp));
    assert_eq!(orders, ["bac", "bac", "cab", "c"]);
    assert!(world.cluster.image.reassigned.is_empty());
    assert_eq!(world.cluster.image.assignment_origins, origins);
    world.prefer(&topic("exempt"), "a");
    assert_eq!(world.settled_leaders(), [(10, 1), (20, 2), (30, 1)].into());
}

#[test]
fn an_unlisted_rack_leads_only_as_a_last_resort() {
    let mut world = World::with_racks(&[10, 20, 30]);
    world.prefer(CLUSTER, "a,b");
    let tp = world.create_placed("t", 1, 3, &[])[0];
    for (lost, leader) in [(10, 20), (20, 30)] {
        world.cluster.fence(lost);
        assert_eq!(world.cluster.state(tp).0, Some(leader));
    }
    world.join(10, "a");
    assert_eq!(
        world.settled_leaders(),
        [(30, 1)].into(),
        "broker 10 is not in sync"
    );
    world.catch_up();
    assert_eq!(world.settled_leaders(), [(10, 1)].into());
}

#[test]
fn leaders_are_balanced_within_the_preferred_rack_only() {
    let mut world = World::with_racks(&[10, 11, 20, 21]);
    for index in 0..40 {
        world.cluster.create(&format!("t{index}"), &[20, 10, 21, 11], &[]);
    }
    world.prefer(CLUSTER, "a");
    let leaders = world.settled_leaders();
    assert_eq!(leaders[&10] + leaders[&11], 40);
    assert!(leaders[&10] <= 22, "{leaders:?}");
    world.assert_at_rest();
}

/// Redpanda's issue 2092.
#[test]
fn a_preferred_rack_that_is_down_does_not_block_balancing_among_the_others() {
    let mut world = World::with_racks(&[10, 11, 20, 21]);
    world.prefer(CLUSTER, "a,b");
    for index in 0..40 {
        let replicas = [10 + index % 2, 11 - index % 2, 20, 21];
        world.cluster.create(&format!("t{index}"), &replicas, &[]);
    }
    world.settle();
    world.cluster.fence(10);
    world.cluster.fence(11);
    assert_eq!(
        world.settled_leaders(),
        [(20, 40)].into(),
        "it may only be restarting"
    );
    world.tick(DELAY);
    let leaders = world.settled_leaders();
    assert!(leaders[&20] <= 22, "{leaders:?}");
    world.assert_at_rest();
    world.join(10, "a");
    world.join(11, "a");
    world.catch_up();
    assert_eq!(world.settled_leaders(), [(10, 20), (11, 20)].into());
}

#[test]
fn balancing_and_drains_leave_a_replica_in_the_preferred_rack() {
    let mut world = World::with_racks(&[10, 11, 20, 30]);
    world.prefer(CLUSTER, "a");
    fill(&mut world, 40, &[10, 20]);
    world.drain(10);
    let leaders = world.settled_leaders();
    assert_eq!(leaders, [(11, 40)].into());
    world.tick(3_600_000);
    assert_eq!(world.settled_leaders(), leaders);
    world.assert_at_rest();
}

#[test]
fn healing_does_not_wait_for_the_preferred_rack() {
    let mut world = World::with_racks(&[10, 11, 20, 30]);
    world.prefer(CLUSTER, "a");
    fill(&mut world, 20, &[10, 20]);
    world.unregister(10);
    assert_eq!(world.tick(1_000), [ReplicaMoveReason::Recovery; 20]);
}
