//! Runs a script while producers offer more than the disks store, and checks that the load never looks like a fault.
//!
//! A script may disturb one broker. The metadata of two others is watched, and a light client must be served throughout.

use std::{
    cell::{Cell, RefCell},
    time::Duration,
};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::time::{Instant, sleep};

use crate::{
    clients::{HeavyLoad, Placement, Probe},
    cluster::{Cluster, Counted, Node},
    episodes::{FAILOVER_TIME, command, shuffled_brokers},
    os::{GENEROUS_THROUGHPUT, kernel},
    recovery, report,
};

/// The longest that the light client may wait for a write or a commit, with its read. The goal is 1 s on volumes of 15 MB/s,
/// and these store a third of that.
const LIGHT_GAP: Duration = Duration::from_secs(3);
/// The same once leaders may change, for which the goal is 2 s. A coordinator then loads its state, and the client tries again.
const LIGHT_GAP_WITH_ELECTIONS: Duration = Duration::from_secs(6);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const DOCTOR_INTERVAL: Duration = Duration::from_secs(5);
/// A part of the doctor's advice for a disk whose replicas are demoted.
const SLOW_DISK_ADVICE: &str = "rejoin when the disk is fast again";

/// Gives every broker's disks this throughput, and the links a few times as much.
pub(crate) fn limit_throughput(cluster: &Cluster, bytes_per_second: u64, rng: &mut StdRng) {
    let of_links = bytes_per_second * [8, 50][rng.random_range(0..2)];
    tracing::warn!("the disks store {bytes_per_second} bytes per second, and the links carry {of_links}");
    kernel(|kernel| {
        kernel.network.throughput = of_links;
        for node in cluster.brokers() {
            kernel.set_disk_throughput(node.machine, bytes_per_second);
        }
    });
}

/// The doctor's output, if it reports a disk as much slower than the others.
pub(crate) async fn slow_disk_report(cluster: &Cluster) -> Option<String> {
    let output = cluster.command("doctor").await.err();
    output.filter(|output| output.contains(SLOW_DISK_ADVICE))
}

/// What a script sees of the running checks.
pub(crate) struct Overload<'a> {
    cluster: &'a Cluster,
    /// The only broker that the script may disturb.
    pub(crate) victim: &'a Node,
    is_victim_faulty: Cell<bool>,
    /// How often the light client has been served.
    pub(crate) served: Cell<u32>,
    /// Two other brokers, and their last metadata.
    observers: [(i32, RefCell<Placement>); 2],
    served_at: Cell<Instant>,
    gap_limit: Cell<Duration>,
    /// The light client need not be served before this time.
    excused_until: Cell<Instant>,
    longest_gap: Cell<Duration>,
}

impl<'a> Overload<'a> {
    /// Takes the first three brokers, beginning with the victim.
    pub(crate) fn new(cluster: &'a Cluster, [victim, observers @ ..]: [i32; 3]) -> Self {
        Self {
            cluster,
            victim: cluster.broker(victim),
            is_victim_faulty: Cell::new(false),
            served: Cell::new(0),
            observers: observers.map(|id| (id, RefCell::default())),
            served_at: Cell::new(Instant::now()),
            gap_limit: Cell::new(LIGHT_GAP),
            excused_until: Cell::new(Instant::now()),
            longest_gap: Cell::new(Duration::ZERO),
        }
    }

    /// Creates the topics, and runs `script` under the load. The cluster must then become whole, and keep the probe's records.
    pub(crate) async fn run(
        &self,
        load: &HeavyLoad,
        probe: &mut Probe,
        rng: &mut StdRng,
        script: impl AsyncFnOnce(&mut StdRng),
    ) {
        let cluster = self.cluster;
        probe
            .create_with_group(cluster, &shuffled_brokers(rng), &[])
            .await;
        load.create_topic(cluster).await;
        recovery::expect_healthy(cluster).await;
        let (watcher, load_rng) = (probe.another(cluster, rng), StdRng::seed_from_u64(rng.random()));
        let began = Instant::now();
        self.served_at.set(began);
        tracing::warn!("the load begins");
        tokio::select! {
            () = load.offer(cluster, load_rng) => {}
            () = probe.serve_lightly(|| self.on_served()) => {}
            () = self.watch_light_client() => {}
            () = self.watch_metadata(watcher) => {}
            () = self.watch_doctor() => {}
            () = Box::pin(script(rng)) => {}
        }
        let (accepted, longest_gap) = (load.accepted.get(), self.longest_gap.get());
        tracing::warn!(
            accepted,
            ?longest_gap,
            "the load ends after {:?}",
            began.elapsed()
        );
        report::count("heavy megabytes", accepted / 1_000_000);
        recovery::expect_healthy(cluster).await;
        probe.follow(&self.placement());
        probe.expect_records("lost-write").await;
        // The slow disks would need minutes to read a long load again.
        for node in cluster.brokers() {
            kernel(|kernel| kernel.set_disk_throughput(node.machine, GENEROUS_THROUGHPUT));
        }
        cluster
            .insist("replicas-differ", "partitions verify", recovery::TIMEOUT)
            .await;
        recovery::expect_no_strays(cluster).await;
    }

    fn on_served(&self) {
        self.served.update(|served| served + 1);
        let gap = self.served_at.replace(Instant::now()).elapsed();
        self.longest_gap.update(|longest| longest.max(gap));
    }

    async fn watch_light_client(&self) {
        let due = || self.served_at.get() + self.gap_limit.get();
        while Instant::now() < self.excused_until.get().max(due()) {
            sleep(POLL_INTERVAL).await;
        }
        let gap = self.served_at.get().elapsed();
        report::fail(
            "light-client-waits",
            format_args!("it has not been served for {gap:?}"),
        );
    }

    async fn watch_metadata(&self, mut watcher: Probe) {
        for (broker, last) in self.observers.iter().cycle() {
            if let Some(placement) = watcher.placement(*broker).await {
                let faulty = self.is_victim_faulty.get().then_some(self.victim.id);
                if let Some((check, change)) = last.borrow().blames_healthy_broker(&placement, faulty) {
                    report::fail(
                        check,
                        format_args!("in the metadata of broker {broker}, {change}"),
                    );
                }
                last.replace(placement);
            }
            sleep(POLL_INTERVAL / 2).await;
        }
    }

    /// A replica that is catching up is in no ISR, so only the doctor shows that its disk was demoted.
    async fn watch_doctor(&self) {
        loop {
            sleep(DOCTOR_INTERVAL).await;
            if let Some(output) = slow_disk_report(self.cluster).await
                && !self.is_victim_faulty.get()
            {
                report::fail("healthy-disk-demoted", output);
            }
        }
    }

    /// The last metadata of one of the observers.
    pub(crate) fn placement(&self) -> Placement {
        self.observers[0].1.borrow().clone()
    }

    /// Waits until `holds` in the metadata of both observers, and fails `check` after `limit`.
    pub(crate) async fn expect(&self, check: &str, limit: Duration, holds: impl Fn(&Placement) -> bool) {
        let began = Instant::now();
        while let Some((broker, last)) = self.observers.iter().find(|it| !holds(&it.1.borrow())) {
            if began.elapsed() > limit {
                report::fail(
                    check,
                    format_args!("after {limit:?}, broker {broker} has {:?}", last.borrow()),
                );
            }
            sleep(POLL_INTERVAL).await;
        }
        tracing::warn!("{check} has passed after {:?}", began.elapsed());
    }

    /// Lets the cluster treat the victim as broken, and lets the light client wait for `outage`.
    pub(crate) fn begin_fault(&self, outage: Duration) {
        self.is_victim_faulty.set(true);
        self.gap_limit.set(LIGHT_GAP_WITH_ELECTIONS);
        self.excused_until.set(Instant::now() + outage);
    }

    /// Stops the victim, by a controlled shutdown or an outage, and waits until it has been replaced. It starts again when
    /// the result is dropped, and counts as healthy from its start.
    pub(crate) async fn stop_victim(&self, rng: &mut StdRng) -> Counted<'a> {
        let (node, is_controlled) = (self.victim, rng.random_bool(0.5));
        let is_down = if is_controlled {
            tracing::warn!("{} shuts down", node.name);
            self.begin_fault(Duration::ZERO);
            let hold = node.hold();
            node.shut_down().await;
            hold
        } else {
            self.begin_fault(FAILOVER_TIME);
            node.kill(rng)
        };
        let is_gone = |it: &Placement| {
            !it.brokers.contains(&node.id) && it.partitions.values().all(|it| !it.isr.contains(&node.id))
        };
        self.expect("no-failover", FAILOVER_TIME, is_gone).await;
        self.is_victim_faulty.set(false);
        is_down
    }

    /// Starts the fourth broker, and waits until it has joined.
    pub(crate) async fn add_broker(&self) -> &'a Node {
        let node = self.cluster.broker(4);
        node.is_member.set(true);
        self.gap_limit.set(LIGHT_GAP_WITH_ELECTIONS);
        self.expect("no-start", FAILOVER_TIME, |it| it.brokers.contains(&node.id))
            .await;
        node
    }

    /// Starts a reassignment.
    pub(crate) async fn reassign(&self, topic: &str, partition: i32, replicas: &[i32]) {
        let ids: Vec<_> = replicas.iter().map(i32::to_string).collect();
        let line = format!(
            "partitions reassign --topic {topic} --partition {partition} --to {}",
            ids.join(",")
        );
        command(self.cluster, &line).await;
    }
}
