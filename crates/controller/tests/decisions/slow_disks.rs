//! Brokers whose disks are slow.

use controller::decisions::{self, DiskUsage, MonotonicTime};
use protocol::grpc::v1::{DirectorySyncs, Heartbeat, Register, VolumeSyncs};
use protocol::{ErrorCode, TopicPartition};

use super::cluster::{Cluster, b, code, dir};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Load {
    Light,
    /// The disk has a queue, but no writer waits.
    Busy,
    Saturated,
    CatchingUp,
}

fn add_syncs(syncs: &mut DirectorySyncs, of_journal: bool, count: u64, ms: u64, bytes: u64) {
    let volume = if of_journal {
        &mut syncs.journal
    } else {
        &mut syncs.logs
    };
    let volume: &mut VolumeSyncs = volume.get_or_insert_default();
    let micros = count * ms * 1000;
    volume.count += count;
    volume.total_micros += micros;
    volume.busy_micros += micros.min(1_000_000);
    volume.bytes += bytes;
    syncs.count += count;
    syncs.total_micros += micros;
}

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
        Self::in_racks(brokers, |_| "")
    }

    fn in_racks(brokers: i32, rack: fn(i32) -> &'static str) -> (Self, TopicPartition) {
        let heartbeat = |id| Heartbeat {
            log_dir_syncs: vec![DirectorySyncs {
                directory_id: dir(id as u128).to_vec().into(),
                ..DirectorySyncs::default()
            }],
            ..Heartbeat::default()
        };
        let mut cluster = Cluster::with_brokers(&(1..=brokers).collect::<Vec<_>>(), rack);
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
        self.pass_with(seconds, sync_ms, |syncs, &ms| {
            add_syncs(syncs, false, ms.min(1), ms, 0);
        });
    }

    /// Each broker has the MB that it stores per second, and the load of its disk.
    fn store(&mut self, seconds: u64, brokers: &[(u64, Load)]) {
        self.pass_with(seconds, brokers, |syncs, &(mb, load)| {
            let (bytes, is_light) = (mb * 1_000_000, load == Load::Light);
            add_syncs(syncs, false, 10, if is_light { 1 } else { 100 }, bytes);
            syncs.write_wait_micros +=
                u64::from(matches!(load, Load::Saturated | Load::CatchingUp)) * 1_000_000;
            syncs.replicated_bytes += bytes;
            syncs.copied_bytes += u64::from(load == Load::CatchingUp) * bytes;
        });
    }

    fn pass_with<T>(&mut self, seconds: u64, brokers: &[T], add: impl Fn(&mut DirectorySyncs, &T)) {
        for _ in 0..seconds {
            self.now = self.now.plus(1000);
            for ((heartbeat, work), id) in self.heartbeats.iter_mut().zip(brokers).zip(1..) {
                add(&mut heartbeat.log_dir_syncs[0], work);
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

#[test]
fn fast_syncs_of_the_logs_do_not_hide_a_slow_journal_volume() {
    let (mut world, tp) = Syncing::new(3);
    world.pass_with(40, &[1, 1, 1000], |syncs, &journal_ms| {
        add_syncs(syncs, true, 1, journal_ms, 4096);
        add_syncs(syncs, false, 100, 1, 4096);
    });
    assert_eq!(world.leader_and_isr(tp).1, [1, 2]);
}

#[test]
fn a_saturated_disk_is_demoted_for_storing_far_less_than_its_peers_have() {
    use Load::{Busy, CatchingUp, Light};
    let (mut world, tp) = Syncing::new(3);
    world.store(20, &[(60, Light); 3]);
    world.store(40, &[(12, Light), (12, Light), (12, Busy)]);
    assert_eq!(world.leader_and_isr(tp).1, [1, 2]);
    world.store(120, &[(60, Light), (60, Light), (12, CatchingUp)]);
    assert!(!world.accepts_isr(tp, &[1, 2, 3]));
    world.store(40, &[(60, Light), (60, Light), (125, CatchingUp)]);
    assert!(world.accepts_isr(tp, &[1, 2, 3]));
}

#[test]
fn neither_a_backlog_nor_an_overload_demotes_a_disk() {
    use Load::{Busy, CatchingUp, Light, Saturated};
    let cases = [
        (500, [(1, Light), (1, Light), (25, CatchingUp)]),
        (500, [(15, Saturated); 3]),
        (40, [(5, Busy), (40, Busy), (40, Busy)]),
        (500, [(15, Saturated), (15, Busy), (15, Busy)]),
        (14, [(15, Saturated), (15, Busy), (500, Light)]),
        (14, [(15, Saturated), (14, Light), (14, Light)]),
    ];
    for (earlier, brokers) in cases {
        let (mut world, tp) = Syncing::new(3);
        world.store(20, &[(earlier, Light); 3]);
        world.store(120, &brokers);
        assert_eq!(world.leader_and_isr(tp), (1, vec![1, 2, 3]), "{brokers:?}");
        assert!(world.cluster.disks.speeds.slow().directories.is_empty());
    }
}

#[test]
fn a_disk_that_is_saturated_by_reads_is_not_slow() {
    let isr_after_reading = |read_mb: u64| {
        let (mut world, tp) = Syncing::new(3);
        world.store(10, &[(40, Load::Saturated); 3]);
        world.pass_with(60, &[read_mb, 0, 0], |syncs, &mb| {
            let is_busy = mb > 0;
            add_syncs(syncs, false, 10, if is_busy { 100 } else { 1 }, 3_000_000);
            syncs.logs.get_or_insert_default().read_bytes += mb * 1_000_000;
            syncs.write_wait_micros += u64::from(is_busy) * 1_000_000;
        });
        world.leader_and_isr(tp).1
    };
    assert_eq!(isr_after_reading(37), [1, 2, 3]);
    assert_eq!(isr_after_reading(1), [2, 3]);
}

/// All brokers have stored 40 MB/s. Then each stores `mb`, and the `leaders` find broker 1 slow.
fn wait_for_broker_1(world: &mut Syncing, leaders: &[usize], mb: u64) {
    world.store(20, &[(40, Load::Light); 3]);
    for &leader in leaders {
        world.heartbeats[leader - 1].slow_followers = vec![1];
    }
    world.store(40, &[(mb, Load::Light); 3]);
}

#[test]
fn a_broker_that_is_slow_towards_several_leaders_is_demoted_until_it_is_fast_again() {
    let (mut world, tp) = Syncing::new(3);
    wait_for_broker_1(&mut world, &[2, 3], 2);
    assert_eq!(world.leader_and_isr(tp), (2, vec![2, 3]));
    world.heartbeats[2].slow_followers.clear();
    world.store(60, &[(2, Load::Light), (40, Load::Light), (40, Load::Light)]);
    assert!(!world.accepts_isr(tp, &[1, 2, 3]));
    world.store(40, &[(40, Load::Light); 3]);
    assert!(world.cluster.disks.speeds.slow().brokers.is_empty());
    assert!(world.accepts_isr(tp, &[1, 2, 3]));
}

#[test]
fn a_broker_is_not_demoted_for_one_leaders_route_or_for_its_load() {
    for (leaders, mb) in [(&[2][..], 2), (&[2, 3], 20)] {
        let (mut world, tp) = Syncing::new(3);
        wait_for_broker_1(&mut world, leaders, mb);
        assert_eq!(world.leader_and_isr(tp), (1, vec![1, 2, 3]));
    }
}

#[test]
fn a_slow_broker_stops_leading_but_stays_in_sync_if_it_is_the_last_of_its_rack() {
    let (mut world, tp) = Syncing::in_racks(3, |id| if id == 1 { "far" } else { "near" });
    wait_for_broker_1(&mut world, &[2, 3], 2);
    assert_eq!(world.leader_and_isr(tp), (2, vec![1, 2, 3]));
    let (mut world, tp) = Syncing::in_racks(3, |id| if id == 3 { "far" } else { "near" });
    wait_for_broker_1(&mut world, &[2, 3], 2);
    assert_eq!(world.leader_and_isr(tp), (2, vec![2, 3]));
}

#[test]
fn a_broker_is_not_blamed_if_its_disk_explains_the_wait_or_it_reports_no_rate() {
    for (sync_ms, bytes) in [(300, 10_000), (1, 0)] {
        let (mut world, _) = Syncing::new(3);
        for heartbeat in &mut world.heartbeats[1..] {
            heartbeat.slow_followers = vec![1];
        }
        let brokers = [(sync_ms, bytes), (1, 40_000_000), (1, 40_000_000)];
        world.pass_with(60, &brokers, |syncs, &(sync_ms, bytes)| {
            add_syncs(syncs, false, 1, sync_ms, bytes);
            syncs.replicated_bytes += bytes;
        });
        assert!(world.cluster.disks.speeds.slow().directories.is_empty());
    }
}
