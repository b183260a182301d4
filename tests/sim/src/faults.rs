//! The faults of machines, disks and the network. Each one ends by itself.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use futures::future::join_all;
use rand::{
    RngExt,
    rngs::StdRng,
    seq::{IndexedRandom, IteratorRandom, SliceRandom},
};
use tokio::time::sleep;

use crate::{
    cluster::{Blocked, CONTROLLER_PORT, Cluster, Counted, Node, REPLICATION_PORT},
    damage::Files,
    environment::scaled,
    journal_volume,
    os::{CrashTrap, DiskFaults, DiskOperation, Outage, kernel},
};

static HAS_FILLED_DISK: AtomicBool = AtomicBool::new(false);

/// Whether this run has had a [`Fault::FullDisk`].
pub(crate) fn has_filled_disk() -> bool {
    HAS_FILLED_DISK.load(Ordering::Relaxed)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Crash,
    PowerLoss,
    /// On all machines, or on all with one role.
    WidePowerLoss,
    /// All nodes of a rack lose their power, or their links to the other racks.
    RackLoss,
    /// The brokers stop one after another, and return in another order. Leaders then come from outside the ISR.
    StaggeredOutage,
    /// A node stops, and then others of its role do, as they store the consequences.
    Cascade,
    /// A broker is down for so long that the others compact and expire their logs.
    LongOutage,
    /// A broker cannot replicate to some others, and is then replaced. Its logs diverge, and it often leads again.
    Failover,
    /// A node's requests arrive seconds late, often after it has been paused and replaced.
    DelayedRequests,
    Restart,
    Pause,
    Partition,
    ConnectionResets,
    StalledConnections,
    SlowNetwork,
    SlowDisk,
    HungDisk,
    /// One disk operation takes long, while the others go on.
    StalledDiskOperation,
    FullDisk,
    /// One write or sync fails. The node is restarted afterwards, as its alert says.
    DiskError,
    /// A broker crashes, and starts without its journal volume until the operator mounts it.
    UnmountedJournal,
    WrongClock,
}

impl Fault {
    pub(crate) const ALL: [Self; 22] = [
        Self::Crash,
        Self::PowerLoss,
        Self::WidePowerLoss,
        Self::RackLoss,
        Self::StaggeredOutage,
        Self::Cascade,
        Self::LongOutage,
        Self::Failover,
        Self::DelayedRequests,
        Self::Restart,
        Self::Pause,
        Self::Partition,
        Self::ConnectionResets,
        Self::StalledConnections,
        Self::SlowNetwork,
        Self::SlowDisk,
        Self::HungDisk,
        Self::StalledDiskOperation,
        Self::FullDisk,
        Self::DiskError,
        Self::UnmountedJournal,
        Self::WrongClock,
    ];

    pub(crate) async fn inject(self, cluster: &Cluster, rng: &mut StdRng) {
        let node = match self {
            // The cluster tolerates one wrong clock.
            Self::WrongClock => &cluster.nodes[0],
            Self::UnmountedJournal => cluster.broker(journal_volume::BROKER),
            // Faults of one node often overlap.
            _ if rng.random_bool(0.25) => cluster.broker(2),
            Self::LongOutage | Self::Failover => cluster.brokers().choose(rng).expect("there are brokers"),
            _ if rng.random_bool(0.4) => cluster.brokers().choose(rng).expect("there are brokers"),
            _ => cluster.nodes.choose(rng).expect("there are nodes"),
        };
        let disk = node.all_disks().choose(rng).expect("a node has a disk");
        let duration = random_duration(rng);
        tracing::warn!(?duration, "{self:?} on {}", node.name);
        match self {
            Self::Crash => stop(&[node], Outage::Crash(node.machine), duration, rng).await,
            Self::PowerLoss => stop(&[node], Outage::PowerLoss(vec![node.machine]), duration, rng).await,
            Self::WidePowerLoss => {
                let is_total = rng.random_bool(0.6);
                let is_affected = |other: &&Node| is_total || other.is_broker == node.is_broker;
                let nodes: Vec<_> = cluster.nodes.iter().filter(is_affected).collect();
                let outage = Outage::PowerLoss(nodes.iter().map(|node| node.machine).collect());
                stop(&nodes, outage, duration, rng).await;
            }
            Self::RackLoss => {
                let nodes = cluster.rack_of(node);
                if rng.random() {
                    let outage = Outage::PowerLoss(nodes.iter().map(|node| node.machine).collect());
                    stop(&nodes, outage, duration, rng).await;
                } else {
                    let _is_cut_off = cluster.cut_off(&nodes);
                    sleep(duration).await;
                }
            }
            Self::StaggeredOutage => {
                let (mut nodes, mut holds) = (cluster.brokers().collect::<Vec<_>>(), Vec::new());
                nodes.shuffle(rng);
                for node in nodes {
                    holds.push(node.kill(rng));
                    sleep(Duration::from_millis(rng.random_range(0..3_000))).await;
                }
                holds.shuffle(rng);
                for hold in holds {
                    sleep(Duration::from_millis(rng.random_range(0..3_000))).await;
                    drop(hold);
                }
            }
            Self::Cascade => cascade(cluster, node.is_broker, rng).await,
            Self::LongOutage => {
                let _is_down = node.kill(rng);
                sleep(Duration::from_secs(12) + duration).await;
            }
            Self::Failover => fail_over(cluster, node, duration, rng).await,
            Self::DelayedRequests => {
                let (lead, duration) = (
                    Duration::from_millis(rng.random_range(0..1_500)),
                    duration + Duration::from_secs(4),
                );
                let port = [None, Some(REPLICATION_PORT), Some(CONTROLLER_PORT)][rng.random_range(0..3)];
                node.stall_requests(port, lead + duration);
                sleep(lead).await;
                if rng.random_bool(0.6) {
                    node.pause(duration.mul_f64(rng.random_range(0.8..1.2)));
                }
                sleep(duration.mul_f64(1.2)).await;
            }
            Self::Restart => {
                let _hold = node.hold();
                node.shut_down().await;
                if rng.random_bool(0.3) {
                    kernel(|kernel| kernel.cause(&Outage::PowerLoss(vec![node.machine])));
                }
                sleep(duration).await;
            }
            Self::Pause => {
                node.pause(duration);
                sleep(duration).await;
            }
            Self::Partition => partition(cluster, node, duration, rng).await,
            Self::ConnectionResets => {
                for _ in 0..rng.random_range(1..5) {
                    kernel(|kernel| kernel.network.reset_connections(node.address, 0.5, rng));
                    sleep(duration / 5).await;
                }
            }
            Self::StalledConnections => {
                kernel(|kernel| {
                    let until = kernel.now() + duration;
                    kernel.network.stall_connections(node.address, until, rng);
                });
                sleep(duration).await;
            }
            Self::SlowNetwork => {
                kernel(|kernel| {
                    kernel
                        .network
                        .delays
                        .insert(node.address, random_duration(rng) / 10)
                });
                sleep(duration).await;
                kernel(|kernel| kernel.network.delays.remove(&node.address));
            }
            Self::SlowDisk => {
                kernel(|kernel| kernel.disk(disk).faults.delay = random_duration(rng) / 10);
                sleep(duration).await;
                kernel(|kernel| kernel.disk(disk).faults.delay = Duration::ZERO);
            }
            Self::HungDisk => {
                kernel(|kernel| kernel.disk(disk).faults.hung_until = kernel.now() + duration);
                sleep(duration).await;
            }
            Self::StalledDiskOperation => {
                use DiskOperation::{Create, Read, Rename, Sync, Write};
                let stalled = (
                    [Create, Read, Rename, Sync, Sync, Write][rng.random_range(0..6)],
                    rng.random_range(0..4),
                    duration,
                );
                node.change_disks(|faults, _| faults.stalled = Some(stalled));
                sleep(Duration::from_secs(2)).await;
                node.change_disks(|faults, _| faults.stalled = None);
                sleep(duration).await;
            }
            Self::FullDisk => {
                let free = [0, 20 << 10, 1 << 20, 500 << 20][rng.random_range(0..4)];
                let _excuse = node.excuse_failures();
                HAS_FILLED_DISK.store(true, Ordering::Relaxed);
                kernel(|kernel| kernel.disk(disk).fill(Some(free)));
                sleep(duration).await;
                kernel(|kernel| kernel.disk(disk).fill(None));
                // The node may still be on its way out.
                sleep(scaled(Duration::from_secs(3))).await;
            }
            Self::DiskError => {
                let operation =
                    [DiskOperation::Write, DiskOperation::Sync, DiskOperation::Sync][rng.random_range(0..3)];
                let _excuse = node.excuse_failures();
                kernel(|kernel| kernel.disk(disk).faults.failing = Some(operation));
                sleep(duration).await;
                kernel(|kernel| kernel.disk(disk).faults.failing = None);
                let _hold = node.hold();
                if rng.random_bool(0.5) {
                    node.shut_down().await;
                }
                drop(node.kill(rng));
                // The service manager may not have seen yet that the node has stopped by itself.
                sleep(Duration::from_millis(200)).await;
            }
            Self::UnmountedJournal => {
                let _excuse = node.excuse_failures();
                drop(node.kill(rng));
                journal_volume::mount_other(node, &Files::new());
                sleep(duration).await;
                journal_volume::mount_again(node, rng).await;
            }
            Self::WrongClock => {
                let size = [2_000, 90_000, 30 * 86_400_000][rng.random_range(0..3)];
                let error = if rng.random_bool(0.7) { size } else { -size };
                kernel(|kernel| kernel.set_clock_error(node.machine, error));
                sleep(duration).await;
                kernel(|kernel| kernel.set_clock_error(node.machine, 0));
            }
        }
    }
}

/// From a moment to 15 seconds, so that some faults end before the timeouts of sessions and of the ISR, and some after.
pub(crate) fn random_duration(rng: &mut StdRng) -> Duration {
    let longest = [300, 3_000, 8_000, 15_000][rng.random_range(0..4)];
    Duration::from_millis(rng.random_range(longest / 4..longest))
}

/// Causes an outage, now or at a disk operation, and sometimes a second one while a node recovers from it.
async fn stop(nodes: &[&Node], outage: Outage, duration: Duration, rng: &mut StdRng) {
    let target = *nodes.choose(rng).expect("an outage has a node");
    let mut most_operations = 8;
    loop {
        let holds: Vec<_> = nodes.iter().map(|node| node.hold()).collect();
        if rng.random_bool(0.7) {
            use DiskOperation::{Create, Remove, Rename, Sync, Truncate};
            let disk = target.all_disks().choose(rng).expect("a node has a disk");
            let trap = CrashTrap {
                from: [Create, Remove, Rename, Sync, Truncate]
                    .get(rng.random_range(0..7))
                    .copied(),
                remaining: rng.random_range(0..most_operations),
                outage: outage.clone(),
            };
            kernel(|kernel| kernel.disk(disk).faults.trap = Some(trap));
            target.ends_within(Duration::from_secs(4)).await;
            kernel(|kernel| kernel.disk(disk).faults.trap = None);
        }
        tracing::warn!(?outage, "outage");
        kernel(|kernel| kernel.cause(&outage));
        let release = |hold| {
            let share = if nodes.len() == 1 { 1.0 } else { rng.random() };
            async move {
                sleep(duration.mul_f64(share)).await;
                drop(hold);
            }
        };
        join_all(holds.into_iter().map(release)).await;
        if most_operations > 8 || rng.random_bool(0.7) || !target.starts_within(Duration::from_secs(1)).await
        {
            return;
        }
        most_operations = 100;
    }
}

/// Blocks the links between a node and some or all others, in one or both directions, for all or some traffic.
async fn partition(cluster: &Cluster, node: &Node, duration: Duration, rng: &mut StdRng) {
    let port = [None, None, Some(REPLICATION_PORT), Some(CONTROLLER_PORT)][rng.random_range(0..4)];
    let (sends, receives) =
        [(true, true), (true, true), (true, false), (false, true)][rng.random_range(0..4)];
    let share = [1.0, 1.0, 0.5][rng.random_range(0..3)];
    let mut links = Vec::new();
    for other in &cluster.nodes {
        if other.id != node.id && rng.random_bool(share) {
            links.extend(sends.then_some((node.address, other.address, port)));
            links.extend(receives.then_some((other.address, node.address, port)));
        }
    }
    let _blocked = Blocked::new(links);
    sleep(duration).await;
}

pub(crate) async fn cascade(cluster: &Cluster, of_brokers: bool, rng: &mut StdRng) {
    let mut nodes: Vec<_> = cluster
        .nodes
        .iter()
        .filter(|node| node.is_broker == of_brokers)
        .collect();
    for _ in 0..3 {
        nodes.shuffle(rng);
        let (_is_down, others) = (nodes[0].kill(rng), &nodes[1..rng.random_range(2..=nodes.len())]);
        for node in others {
            node.set_trap(DiskOperation::Sync, rng.random_range(0..12), &node.outage(rng));
        }
        sleep(Duration::from_millis(rng.random_range(500..4_000))).await;
        for node in others {
            node.clear_traps();
        }
    }
}

async fn fail_over(cluster: &Cluster, node: &Node, duration: Duration, rng: &mut StdRng) {
    let others = cluster.brokers().filter(|other| other.id != node.id);
    let count = rng.random_range(1..=3);
    let pairs = others
        .sample(rng, count)
        .into_iter()
        .map(|other| (node.address, other.address));
    let blocked = Blocked::between(pairs, REPLICATION_PORT);
    sleep(Duration::from_millis(rng.random_range(200..2_000))).await;
    if rng.random_bool(0.7) {
        let _is_down = node.kill(rng);
        // Otherwise the followers would still get what the machine had sent.
        node.reset_connections(rng);
        drop(blocked);
        sleep(duration / 2).await;
    } else {
        let _is_cut_off = cluster.isolate(&[node], CONTROLLER_PORT);
        sleep(Duration::from_secs(3) + duration / 2).await;
        drop(blocked);
        sleep(random_duration(rng) / 4).await;
    }
    if rng.random_bool(0.7) {
        sleep(Duration::from_millis(rng.random_range(500..3_000))).await;
        let _ = cluster.command("leaders elect").await;
    }
}

/// The parts of faults, which the episodes combine in their own ways.
impl Node {
    /// Chooses a crash or a power loss.
    pub(crate) fn outage(&self, rng: &mut StdRng) -> Outage {
        if rng.random() {
            Outage::Crash(self.machine)
        } else {
            Outage::PowerLoss(vec![self.machine])
        }
    }

    /// Ends the node with a crash or a power loss, and holds it.
    pub(crate) fn kill(&self, rng: &mut StdRng) -> Counted<'_> {
        let outage = self.outage(rng);
        tracing::warn!(?outage, "outage of {}", self.name);
        kernel(|kernel| kernel.cause(&outage));
        self.hold()
    }

    pub(crate) fn pause(&self, duration: Duration) {
        if let Some(process) = self.process() {
            kernel(|kernel| kernel.pause(process, duration));
        }
    }

    pub(crate) fn reset_connections(&self, rng: &mut StdRng) {
        kernel(|kernel| kernel.network.reset_connections(self.address, 1.0, rng));
    }

    /// Holds back what the node sends on the connections that it has opened, to one port or to all.
    pub(crate) fn stall_requests(&self, port: Option<u16>, duration: Duration) {
        kernel(|kernel| {
            let until = kernel.now() + duration;
            kernel.network.stall_requests(self.address, port, until);
        });
    }

    /// Changes the faults of all disks. `change` also gets the time.
    pub(crate) fn change_disks(&self, change: impl Fn(&mut DiskFaults, Duration)) {
        for disk in self.all_disks() {
            kernel(|kernel| {
                let now = kernel.now();
                change(&mut kernel.disk(disk).faults, now);
            });
        }
    }

    /// Causes an outage at the node's next disk operation of this kind, or `remaining` operations after it.
    pub(crate) fn set_trap(&self, operation: DiskOperation, remaining: u32, outage: &Outage) {
        let trap = CrashTrap {
            from: Some(operation),
            remaining,
            outage: outage.clone(),
        };
        self.change_disks(|faults, _| faults.trap = Some(trap.clone()));
    }

    /// Whether no disk has reached the operation that is to stall.
    pub(crate) fn awaits_stall(&self) -> bool {
        self.all_disks()
            .all(|disk| kernel(|kernel| kernel.disk(disk).faults.stalled.is_some()))
    }

    /// How often the node has cut a segment.
    pub(crate) fn truncations(&self) -> usize {
        self.disks
            .iter()
            .map(|disk| kernel(|kernel| kernel.disk(disk.get()).truncations))
            .sum()
    }

    pub(crate) fn clear_traps(&self) {
        self.change_disks(|faults, _| faults.trap = None);
    }
}
