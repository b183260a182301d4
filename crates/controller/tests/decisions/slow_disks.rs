//! Brokers whose disks are slow.

use controller::decisions::{self, DiskUsage, MonotonicTime};
use protocol::grpc::v1::{DirectorySyncs, Heartbeat, Register};
use protocol::{ErrorCode, TopicPartition};

use super::cluster::{Cluster, b, code, dir};

/// A cluster whose brokers sync and send a heartbeat once per second.
struct Syncing {
    cluster: Cluster,
    heartbeats: Vec<Heartbeat>,
    is_enabled: bool,
    now: MonotonicTime,
}

impl Syncing {
    /// Also returns a partition on brokers 1, 2 and 3.
    fn new(brokers: i32) -> (Self, TopicPartition) {
        let heartbeat = |id| Heartbeat {
            log_dir_syncs: vec![DirectorySyncs {
                directory_id: dir(id as u128).to_vec().into(),
                ..DirectorySyncs::default()
            }],
            ..Heartbeat::default()
        };
        let mut cluster = Cluster::with_brokers(&(1..=brokers).collect::<Vec<_>>(), |_| "");
        let tp = cluster.create("orders", &[1, 2, 3], &[]);
        let heartbeats = (1..=brokers).map(heartbeat).collect();
        (
            Self {
                cluster,
                heartbeats,
                is_enabled: true,
                now: MonotonicTime(0),
            },
            tp,
        )
    }

    /// `sync_ms` has each broker's sync time. A broker with 0 is idle.
    fn pass(&mut self, seconds: u64, sync_ms: &[u64]) {
        for _ in 0..seconds {
            self.now = self.now.plus(1000);
            for ((heartbeat, &ms), id) in self.heartbeats.iter_mut().zip(sync_ms).zip(1..) {
                heartbeat.log_dir_syncs[0].count += ms.min(1);
                heartbeat.log_dir_syncs[0].total_micros += ms * 1000;
                if self
                    .cluster
                    .disks
                    .speeds
                    .on_heartbeat(b(id), heartbeat, self.is_enabled, self.now)
                {
                    let demoted = decisions::demote_replicas_on_slow_disks(self.cluster.view(), b(id));
                    self.cluster.commit(demoted);
                }
            }
        }
    }

    fn accepts_isr(&mut self, tp: TopicPartition, isr: &[i32]) -> bool {
        let request = self.cluster.alter_request(tp, isr);
        code(self.cluster.alter(&request).error.as_ref()) != ErrorCode::IneligibleReplica
    }

    fn leader_and_isr(&self, tp: TopicPartition) -> (i32, Vec<i32>) {
        let (leader, isr, _) = self.cluster.state(tp);
        (leader.unwrap(), isr)
    }
}

#[test]
fn a_slow_replica_stops_leading_and_leaves_each_isr_that_can_spare_it() {
    let (mut world, tp) = Syncing::new(3);
    let strict = world
        .cluster
        .create("strict", &[1, 2, 3], &[("min.insync.replicas", "3")]);
    let pair = world
        .cluster
        .create("pair", &[1, 2], &[("min.insync.replicas", "1")]);
    let alone = world.cluster.create("alone", &[1], &[]);
    world.pass(40, &[600, 5, 5]);
    assert_eq!(world.leader_and_isr(tp), (2, vec![2, 3]));
    assert_eq!(world.leader_and_isr(strict), (2, vec![1, 2, 3]));
    assert_eq!(world.leader_and_isr(pair), (2, vec![1, 2]));
    assert_eq!(world.leader_and_isr(alone), (1, vec![1]));
    assert_eq!(decisions::rebalance_leaders(world.cluster.view(), 10).reply, 0);
}

#[test]
fn no_replica_leaves_unless_it_is_much_slower_than_the_other_members() {
    let cases: [&[u64]; 6] = [
        &[500, 1, 1],
        &[2000, 2000, 2000],
        &[2000, 600, 600],
        &[2000, 2000, 1],
        &[2000, 0, 0],
        &[600, 450, 450, 1, 1, 1, 1],
    ];
    for sync_ms in cases {
        let (mut world, tp) = Syncing::new(i32::try_from(sync_ms.len()).unwrap());
        world.pass(120, sync_ms);
        assert_eq!(world.leader_and_isr(tp), (1, vec![1, 2, 3]), "{sync_ms:?}");
    }
}

#[test]
fn only_a_lasting_change_of_speed_changes_the_isr() {
    let (mut world, tp) = Syncing::new(3);
    let alternate = |world: &mut Syncing| {
        for ms in [2000, 5].repeat(4) {
            world.pass(15, &[5, 5, ms]);
        }
    };
    alternate(&mut world);
    assert_eq!(world.leader_and_isr(tp).1, [1, 2, 3]);
    world.pass(40, &[5, 5, 2000]);
    alternate(&mut world);
    world.pass(120, &[5, 5, 450]);
    world.pass(120, &[0, 0, 2000]);
    assert!(!world.accepts_isr(tp, &[1, 2, 3]));
    world.pass(40, &[0, 0, 5]);
    assert!(world.accepts_isr(tp, &[1, 2, 3]));
}

#[test]
fn a_slow_replica_rejoins_while_the_isr_needs_it() {
    let (mut world, tp) = Syncing::new(3);
    world.pass(40, &[5, 5, 2000]);
    world.heartbeats[1].plans_shutdown = true;
    world.pass(1, &[5, 5, 2000]);
    assert!(world.accepts_isr(tp, &[1, 2, 3]));
    world.pass(5, &[5, 5, 2000]);
    assert_eq!(world.leader_and_isr(tp).1, [1, 2, 3]);

    world.heartbeats[1].plans_shutdown = false;
    world.pass(1, &[5, 5, 2000]);
    world.cluster.fence(2);
    assert_eq!(world.leader_and_isr(tp).1, [1]);
    assert!(world.accepts_isr(tp, &[1, 3]));
    world.pass(60, &[5, 0, 2000]);
    assert_eq!(world.leader_and_isr(tp).1, [1, 3]);
}

#[test]
fn a_new_controller_learns_the_slow_disks_from_the_brokers() {
    let (mut world, tp) = Syncing::new(3);
    world.pass(40, &[5, 5, 2000]);
    let register = Register {
        slow_log_dirs: world.cluster.disks.speeds.slow().to_wire(),
        ..Register::default()
    };
    world.cluster.disks = DiskUsage::awaiting(&world.cluster.image);
    world.cluster.disks.on_register(b(1), &register);
    assert!(!world.accepts_isr(tp, &[1, 2, 3]));
}

#[test]
fn with_demotion_turned_off_a_slow_disk_is_only_reported() {
    let (mut world, tp) = Syncing::new(3);
    world.is_enabled = false;
    world.pass(60, &[2000, 5, 5]);
    assert_eq!(world.leader_and_isr(tp), (1, vec![1, 2, 3]));
    assert_eq!(world.cluster.disks.speeds.slow().directories.len(), 1);
}
