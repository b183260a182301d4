//! Episodes in which producers offer more than the disks store. [`Overload`] has the checks that they share.

use std::{cell::Cell, path::Path, time::Duration};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::time::{Instant, sleep, timeout};

use super::{command, shuffled_brokers};
use crate::{
    clients::{HeavyLoad, Placement, Probe, Workload},
    cluster::Cluster,
    operator,
    os::kernel,
    overload::{self, Overload},
    recovery, report, scenario,
};

const TOPIC: &str = "heavy";
/// How long the load runs before a script's first step, and after its last.
const LEAD_TIME: Duration = Duration::from_secs(4);
/// Longer than the controller takes to demote a disk, and than a follower may lag.
const STEADY_TIME: Duration = Duration::from_secs(40);
/// The mean time by which readers of old records may delay a light client. Its syncs must not wait behind all of their reads.
const DELAY_BY_READERS: Duration = Duration::from_millis(220);
/// How long a replica may take to catch up. The backlog is at most what the disks store in about twenty seconds.
/// Once some replicas are in sync, the others have a third of the disk and gain with 40 % of that, which takes 150 s.
const COPY_TIME: Duration = Duration::from_secs(180);
/// How long the replicas on a slow disk may take to leave the ISR.
const DEMOTION_TIME: Duration = Duration::from_secs(60);
/// The default of `ottla.replica.recovery.max.bytes.per.second`.
const DEFAULT_COPY_LIMIT: u64 = 50 << 20;
/// The bytes per second of the slowest disks whose syncs the brokers keep short. Faster ones would cost more memory.
const THROUGHPUT: u64 = 5_000_000;
/// The bytes on their way with which a connection can keep a fast disk busy.
const WIDE_WINDOW: usize = 4 << 20;
/// How many times a disk's throughput the producers offer.
const EXCESS: u64 = 3;

/// Makes the disks slow enough that an overload takes few bytes, and chooses a load for them.
fn choose_load(cluster: &Cluster, rng: &mut StdRng) -> HeavyLoad {
    overload::limit_throughput(cluster, THROUGHPUT, rng);
    HeavyLoad {
        is_replayed: rng.random_bool(0.3),
        ..HeavyLoad::choose(TOPIC, EXCESS * THROUGHPUT, rng)
    }
}

/// Consumers want more old records than the disks can read. A moderate producer keeps its rate, and they get the rest.
pub(super) async fn replay_old_records(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let old = HeavyLoad {
        partitions: 24,
        producers: 24,
        acks: -1,
        batch_bytes: 256 << 10,
        ..HeavyLoad::choose("old", 8 * THROUGHPUT, rng)
    };
    old.create_topic(cluster).await;
    let _ = timeout(
        Duration::from_secs(2),
        old.offer(cluster, StdRng::seed_from_u64(rng.random())),
    )
    .await;
    recovery::expect_healthy(cluster).await;
    overload::limit_throughput(cluster, THROUGHPUT, rng);
    let load = HeavyLoad {
        partitions: 6,
        producers: 6,
        batch_bytes: 16 << 10,
        ..HeavyLoad::choose(TOPIC, THROUGHPUT / 8, rng)
    };
    let overload = Overload::new(cluster, shuffled_brokers(rng));
    let script = async |rng: &mut StdRng| {
        sleep(LEAD_TIME).await;
        let (before, read) = (load.accepted.get(), Cell::new(0));
        let usual_gap = LEAD_TIME / overload.served.take().max(1);
        let replay = old.replay(cluster, 1, &read, StdRng::seed_from_u64(rng.random()));
        let _ = timeout(STEADY_TIME, replay).await;
        let [written, read] =
            [load.accepted.get() - before, read.get()].map(|bytes| bytes / STEADY_TIME.as_secs());
        tracing::warn!("the clients wrote {written} and read {read} bytes per second");
        let mean_gap = STEADY_TIME / overload.served.get().max(1);
        tracing::warn!("the light client was served every {mean_gap:?}, and before that every {usual_gap:?}");
        if mean_gap > usual_gap + DELAY_BY_READERS {
            report::fail(
                "light-client-waits",
                format_args!("it was served only every {mean_gap:?}"),
            );
        }
        if written < load.bytes_per_second / 10 * 8 {
            let detail = format_args!(
                "the brokers took {written} of {} bytes per second",
                load.bytes_per_second
            );
            report::fail("heavy-client-starves", detail);
        }
        // Three brokers serve the reads.
        if read < THROUGHPUT / 2 {
            report::fail(
                "reader-starves",
                format_args!("the consumers got {read} bytes per second"),
            );
        }
    };
    overload.run(&load, probe, rng, script).await;
}

/// Nothing else happens. The producers get no error, and a good part of what the disks can store.
pub(super) async fn outrun_disks(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let load = choose_load(cluster, rng);
    let script = async |_: &mut StdRng| {
        sleep(STEADY_TIME).await;
        if let Some(error) = load.last_error.take() {
            report::fail("heavy-client-fails", error);
        }
        // The journal may write each byte twice, and its new files take a share too.
        let least = THROUGHPUT * STEADY_TIME.as_secs() / 4;
        let accepted = load.accepted.get();
        if accepted < least {
            let detail =
                format_args!("the brokers took {accepted} bytes in {STEADY_TIME:?}, and not {least}");
            report::fail("heavy-client-starves", detail);
        }
    };
    let overload = Overload::new(cluster, shuffled_brokers(rng));
    overload.run(&load, probe, rng, script).await;
}

/// A broker, which leads some of the partitions, shuts down or crashes. It returns, catches up and leads again.
pub(super) async fn return_with_backlog(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let load = choose_load(cluster, rng);
    let overload = Overload::new(cluster, shuffled_brokers(rng));
    let script = async |rng: &mut StdRng| {
        sleep(LEAD_TIME).await;
        let is_down = overload.stop_victim(rng).await;
        sleep(Duration::from_secs([0, 5, 15][rng.random_range(0..3)])).await;
        drop(is_down);
        overload
            .expect("copy-never-ends", COPY_TIME, Placement::is_in_sync)
            .await;
        command(cluster, "leaders elect").await;
        sleep(LEAD_TIME).await;
    };
    overload.run(&load, probe, rng, script).await;
}

/// A new broker takes all replicas of one that is drained, or that is lost and unregistered.
pub(super) async fn replace_busy_broker(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let load = choose_load(cluster, rng);
    let overload = Overload::new(cluster, shuffled_brokers(rng));
    let victim = overload.victim;
    let script = async |rng: &mut StdRng| {
        sleep(LEAD_TIME).await;
        overload.add_broker().await;
        // The doctor would report a combined node's controller as missing.
        if victim.is_controller || rng.random() {
            command(cluster, &format!("brokers drain {}", victim.id)).await;
        } else {
            let _is_down = overload.stop_victim(rng).await;
            victim.is_member.set(false);
            command(cluster, &format!("brokers unregister {}", victim.id)).await;
        }
        let is_replaced = |it: &Placement| {
            it.is_in_sync() && it.partitions.values().all(|it| !it.assigned.contains(&victim.id))
        };
        overload.expect("copy-never-ends", COPY_TIME, is_replaced).await;
        sleep(LEAD_TIME).await;
    };
    overload.run(&load, probe, rng, script).await;
}

/// Some partitions move from a busy broker to a new one.
pub(super) async fn reassign_busy_partitions(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let load = choose_load(cluster, rng);
    let brokers @ [victim, second, third] = shuffled_brokers(rng);
    let overload = Overload::new(cluster, brokers);
    let script = async |rng: &mut StdRng| {
        sleep(LEAD_TIME).await;
        let mut replicas = [overload.add_broker().await.id, second, third];
        let count = rng.random_range(1..=3);
        for partition in 0..count {
            replicas.rotate_left(rng.random_range(0..3));
            overload.reassign(TOPIC, partition, &replicas).await;
        }
        let have_moved = |it: &Placement| {
            let mut moved = it.of_topic(TOPIC).take(count as usize);
            moved.all(|it| it.isr.len() == 3 && !it.assigned.contains(&victim))
        };
        overload.expect("copy-never-ends", COPY_TIME, have_moved).await;
        sleep(LEAD_TIME).await;
    };
    overload.run(&load, probe, rng, script).await;
}

/// A partition gets more than the default limit on copies, on disks that can store it, and moves to another broker.
pub(super) async fn copy_above_default_limit(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    // Each second costs hundreds of megabytes of memory, so there is one replica, and a backlog of a second.
    let load = HeavyLoad {
        partitions: 1,
        replication_factor: 1,
        producers: 2,
        batch_bytes: 512 << 10,
        segment_bytes: 1 << 30,
        ..HeavyLoad::choose(TOPIC, DEFAULT_COPY_LIMIT / 4 * 5, rng)
    };
    kernel(|kernel| kernel.network.widen_window(WIDE_WINDOW));
    let overload = Overload::new(cluster, shuffled_brokers(rng));
    let script = async |_: &mut StdRng| {
        sleep(Duration::from_secs(1)).await;
        let source = overload.placement().of_topic(TOPIC).map(|it| it.leader).next();
        let target = [source.expect("the topic exists") % 3 + 1];
        overload.reassign(TOPIC, 0, &target).await;
        let has_moved = |it: &Placement| it.of_topic(TOPIC).all(|it| it.assigned == target);
        overload
            .expect("copy-never-ends", Duration::from_secs(8), has_moved)
            .await;
    };
    overload.run(&load, probe, rng, script).await;
}

/// A broker moves all its busy replicas to one of its two disks. If no broker has two, only the load is checked.
pub(super) async fn move_busy_replicas_between_disks(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let load = choose_load(cluster, rng);
    let mut brokers = shuffled_brokers(rng);
    brokers.sort_by_key(|&id| cluster.broker(id).disks.len() == 1);
    let overload = Overload::new(cluster, brokers);
    let script = async |rng: &mut StdRng| {
        sleep(LEAD_TIME).await;
        let (node, disk) = (overload.victim, rng.random_range(0..overload.victim.disks.len()));
        if let Err(error) = operator::move_replicas(node, TOPIC, load.partitions, disk).await {
            report::fail("command-fails", format_args!("AlterReplicaLogDirs: {error}"));
        }
        let directory = &node.log_dirs()[disk];
        let has_moved = |index| Path::new(&format!("{directory}/{TOPIC}-{index}")).exists();
        let have_moved = |_: &Placement| (0..load.partitions).all(has_moved);
        overload.expect("copy-never-ends", COPY_TIME, have_moved).await;
        sleep(LEAD_TIME).await;
    };
    overload.run(&load, probe, rng, script).await;
}

/// One of two busy topics is deleted while its producers go on. Its files must go, and the other topic's producers get no error.
pub(super) async fn delete_busy_topic(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    let mut load = choose_load(cluster, rng);
    load.bytes_per_second /= 2;
    let doomed = HeavyLoad::choose("doomed", load.bytes_per_second, rng);
    doomed.create_topic(cluster).await;
    let script = async |rng: &mut StdRng| {
        let delete = async {
            sleep(LEAD_TIME).await;
            command(cluster, "topics delete doomed --purge").await;
            let deadline = Instant::now() + recovery::TIMEOUT;
            while let Some(path) = recovery::entries(cluster).find(|path| path.contains("/doomed-")) {
                if Instant::now() > deadline {
                    report::fail("stray", format_args!("{path} is still there"));
                }
                sleep(Duration::from_secs(1)).await;
            }
            sleep(LEAD_TIME).await;
        };
        tokio::select! {
            () = doomed.offer(cluster, StdRng::seed_from_u64(rng.random())) => {}
            () = delete => {}
        }
        if let Some(error) = load.last_error.take() {
            report::fail("heavy-client-fails", error);
        }
    };
    let overload = Overload::new(cluster, shuffled_brokers(rng));
    overload.run(&load, probe, rng, script).await;
}

/// One broker's saturated disks begin to store a tenth of what the others can. Only its replicas must leave the ISR.
pub(super) async fn demote_saturated_disk(cluster: &Cluster, probe: &mut Probe, rng: &mut StdRng) {
    const FAST: u64 = 30_000_000;
    overload::limit_throughput(cluster, FAST, rng);
    kernel(|kernel| kernel.network.widen_window(WIDE_WINDOW));
    // These producers wait for the slow disk, which keeps the run small.
    let load = HeavyLoad {
        acks: -1,
        skips_syncs: false,
        partitions: 6,
        producers: 12,
        batch_bytes: 64 << 10,
        ..HeavyLoad::choose(TOPIC, FAST / 3 * 4, rng)
    };
    let overload = Overload::new(cluster, shuffled_brokers(rng));
    let victim = overload.victim;
    let script = async |_: &mut StdRng| {
        sleep(2 * LEAD_TIME).await;
        tracing::warn!("the disks of {} store a tenth", victim.name);
        overload.begin_fault(DEMOTION_TIME);
        kernel(|kernel| kernel.set_disk_throughput(victim.machine, FAST / 10));
        // Another of its disks may have too few replicas to be saturated.
        let has_left = |it: &Placement| it.of_topic(TOPIC).any(|it| !it.isr.contains(&victim.id));
        overload
            .expect("slow-replica-stays", DEMOTION_TIME, has_left)
            .await;
        // The doctor reports only what it has seen twice.
        let deadline = Instant::now() + 3 * LEAD_TIME;
        while overload::slow_disk_report(cluster).await.is_none() {
            if Instant::now() > deadline {
                report::fail(
                    "slow-disk-not-reported",
                    format_args!("the doctor does not name {}", victim.name),
                );
            }
        }
        kernel(|kernel| kernel.set_disk_throughput(victim.machine, FAST));
    };
    overload.run(&load, probe, rng, script).await;
}

/// The ordinary clients, faults and operations meet full queues. Only the ordinary checks apply.
pub(super) async fn overload_during_random_faults(cluster: &Cluster, _: &mut Probe, rng: &mut StdRng) {
    // After a power loss, the doctor would report the records that this topic may have lost.
    let load = HeavyLoad {
        skips_syncs: false,
        ..choose_load(cluster, rng)
    };
    load.create_topic(cluster).await;
    cluster.broker(4).is_member.set(rng.random());
    let load_rng = StdRng::seed_from_u64(rng.random());
    let alongside = async |period| {
        let _ = timeout(period, load.offer(cluster, load_rng)).await;
        report::count("heavy megabytes", load.accepted.get() / 1_000_000);
    };
    scenario::exercise(cluster, Workload::choose(rng), 1, rng, alongside).await;
}
