//! The nodes of a cluster: their machines, disks and settings, and a service manager that restarts them.

use std::{
    cell::{Cell, RefCell},
    ffi::OsString,
    net::Ipv4Addr,
    process::ExitCode,
    time::Duration,
};

use controller::RaftSettings;
use futures::future::join_all;
use ottla::Embedding;
use rand::{RngExt, rngs::StdRng};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::{
    environment::scaled,
    journal_volume::{self, JournalVolume},
    os::{self, DiskId, MachineId, ProcessId, kernel},
    report,
};

pub(crate) const CLIENT_PORT: u16 = 9092;
pub(crate) const CONTROLLER_PORT: u16 = 9093;
pub(crate) const REPLICATION_PORT: u16 = 9094;
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);
/// Longer than any controlled shutdown and any fault that may delay it.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(120);

/// Lines that would lose data if one node's file could decide.
const HARMFUL_LINES: &[&str] = &[
    "log.retention.ms=1\n",
    "log.retention.bytes=1\n",
    "log.cleanup.policy=compact,delete\n",
    "log.cleaner.delete.retention.ms=0\n",
    "log.flush.interval.messages=1000000\n",
    "offsets.retention.minutes=1\n",
    "producer.id.expiration.ms=1\n",
    "transactional.id.expiration.ms=1\n",
    "transaction.partition.verification.enable=false\n",
];

pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    /// The machine on which the operator runs commands.
    workstation: MachineId,
    id: String,
    pub(crate) raft: RaftSettings,
}

pub(crate) struct Node {
    pub(crate) id: i32,
    pub(crate) name: String,
    pub(crate) machine: MachineId,
    pub(crate) address: Ipv4Addr,
    /// The name or the address by which the other nodes know it.
    pub(crate) host: String,
    pub(crate) is_broker: bool,
    pub(crate) is_controller: bool,
    pub(crate) rack: Option<String>,
    /// The disks of the log directories.
    pub(crate) disks: Vec<Cell<DiskId>>,
    pub(crate) journal_volume: Option<JournalVolume>,
    /// The service manager starts only members. A broker may join late, and may be decommissioned.
    pub(crate) is_member: Cell<bool>,
    /// The node may stop with an error only while this is not zero.
    excuses: Cell<u32>,
    /// The service manager starts the node only while this is zero.
    holds: Cell<u32>,
    process: RefCell<Option<(ProcessId, CancellationToken)>>,
}

/// Counts as one until it is dropped.
pub(crate) struct Counted<'a>(&'a Cell<u32>);

impl<'a> Counted<'a> {
    pub(crate) fn new(count: &'a Cell<u32>) -> Self {
        count.set(count.get() + 1);
        Self(count)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}

/// A sender, a receiver, and a port unless all traffic is meant.
type Link = (Ipv4Addr, Ipv4Addr, Option<u16>);

/// Links that are blocked until this is dropped.
pub(crate) struct Blocked(Vec<Link>);

impl Blocked {
    pub(crate) fn new(links: Vec<Link>) -> Self {
        tracing::warn!(?links, "links are blocked");
        kernel(|kernel| kernel.network.blocked.extend(&links));
        Self(links)
    }

    /// Blocks one port's traffic between these pairs, in both directions.
    pub(crate) fn between(pairs: impl IntoIterator<Item = (Ipv4Addr, Ipv4Addr)>, port: u16) -> Self {
        let links = pairs
            .into_iter()
            .flat_map(|(a, b)| [(a, b, Some(port)), (b, a, Some(port))]);
        Self::new(links.collect())
    }
}

impl Drop for Blocked {
    fn drop(&mut self) {
        // Another fault may block the same link.
        kernel(|kernel| {
            let blocked = &mut kernel.network.blocked;
            for link in &self.0 {
                if let Some(index) = blocked.iter().position(|other| other == link) {
                    blocked.swap_remove(index);
                }
            }
        });
    }
}

/// The shape of a cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Layout {
    pub(crate) brokers: i32,
    /// The first three brokers are the controllers too.
    pub(crate) is_combined: bool,
    /// The nodes know each other by name. Clients always use addresses.
    pub(crate) has_host_names: bool,
    /// The number of racks, which may be zero. Brokers and controllers each take them in turn, so a fourth broker shares one.
    pub(crate) racks: i32,
    /// The last broker's file has some of the [`HARMFUL_LINES`].
    pub(crate) has_harmful_file: bool,
}

impl Layout {
    pub(crate) const SMALLEST: Self = Self {
        brokers: 3,
        is_combined: true,
        has_host_names: false,
        racks: 0,
        has_harmful_file: false,
    };
}

impl Cluster {
    /// Formats the nodes. [`Self::run`] starts them. `prefix` distinguishes the names of a second cluster's nodes.
    pub(crate) async fn format(prefix: &str, layout: Layout, settings: &str, rng: &mut StdRng) -> Self {
        let brokers = (1..=layout.brokers).map(|id| (id, true, layout.is_combined && id <= 3));
        let controllers = (101..=103)
            .filter(|_| !layout.is_combined)
            .map(|id| (id, false, true));
        let node = |(id, is_broker, is_controller): (i32, bool, bool)| {
            let name = format!("{prefix}{}-{id}", if is_broker { "broker" } else { "controller" });
            let machine = kernel(os::Kernel::add_machine);
            let disk = |index| Cell::new(kernel(|kernel| kernel.add_disk(machine, &mount(&name, index))));
            let disks = (0..if is_broker { rng.random_range(1..=2) } else { 1 })
                .map(disk)
                .collect();
            let has_volume = is_broker && (id == journal_volume::BROKER || rng.random_bool(0.25));
            let journal_volume = has_volume.then(|| JournalVolume::new(machine, &name));
            let address = kernel(|kernel| kernel.address(machine));
            Node {
                id,
                name,
                machine,
                address,
                host: if layout.has_host_names {
                    os::Kernel::host_name(machine)
                } else {
                    address.to_string()
                },
                is_broker,
                is_controller,
                rack: (layout.racks > 0).then(|| format!("rack-{}", (id % 100 - 1) % layout.racks + 1)),
                disks,
                journal_volume,
                is_member: Cell::new(true),
                excuses: Cell::new(0),
                holds: Cell::new(0),
                process: RefCell::new(None),
            }
        };
        let cluster = Self {
            nodes: brokers.chain(controllers).map(node).collect(),
            workstation: kernel(os::Kernel::add_machine),
            id: protocol::DirectoryId::random().to_string(),
            raft: RaftSettings {
                snapshot_every: [15, 60, 5_000][rng.random_range(0..3)],
                keep_entries: [0, 20][rng.random_range(0..2)],
                ..RaftSettings::default()
            },
        };
        for node in &cluster.nodes {
            let journal = node.journal_volume.as_ref().map(JournalVolume::setting);
            let mut properties = cluster.properties(node) + &journal.unwrap_or_default() + settings;
            if layout.has_harmful_file && node.id == layout.brokers {
                properties.extend(HARMFUL_LINES.iter().copied().filter(|_| rng.random_bool(0.7)));
                tracing::info!("the file of {}:\n{properties}", node.name);
            }
            std::fs::write(node.config_path(), properties).expect("the root disk never fails");
            cluster.format_node(node, "").await;
        }
        cluster
    }

    fn properties(&self, node: &Node) -> String {
        let Node {
            id, address, host, ..
        } = node;
        let voter = |node: &Node| format!("{}@{}:{CONTROLLER_PORT}", node.id, node.host);
        let voters: Vec<_> = self.controllers().map(voter).collect();
        let (mut roles, mut listeners) = (Vec::new(), Vec::new());
        if node.is_broker {
            roles.push("broker");
            listeners.push(format!(
                "PLAINTEXT://{address}:{CLIENT_PORT},INTERNAL://{host}:{REPLICATION_PORT}"
            ));
        }
        if node.is_controller {
            roles.push("controller");
            listeners.push(format!("CONTROLLER://{host}:{CONTROLLER_PORT}"));
        }
        format!(
            "node.id={id}\nprocess.roles={}\nlisteners={}\ncontroller.quorum.voters={}\nlog.dirs={}\n\
             inter.broker.listener.name=INTERNAL\nbroker.rack={}\n",
            roles.join(","),
            listeners.join(","),
            voters.join(","),
            node.log_dirs().join(","),
            node.rack.as_deref().unwrap_or_default(),
        )
    }

    /// Formats a node's empty disks. It starts again if a fault interrupts it.
    pub(crate) async fn format_node(&self, node: &Node, options: &str) {
        let line = format!(
            "format --ignore-formatted --cluster-id={} --config {} {options}",
            self.id,
            node.config_path()
        );
        for _ in 0..10 {
            if run(node.machine, &node.name, &line, SHUTDOWN_TIMEOUT)
                .await
                .is_ok()
            {
                return;
            }
            sleep(Duration::from_secs(3)).await;
        }
        report::fail("format-fails", format_args!("{} cannot be formatted", node.name));
    }

    pub(crate) fn brokers(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.is_broker)
    }

    pub(crate) fn broker(&self, id: i32) -> &Node {
        self.brokers()
            .find(|node| node.id == id)
            .expect("the broker exists")
    }

    /// Blocks the links between `nodes` and all other nodes on one port, until the result is dropped.
    pub(crate) fn isolate(&self, nodes: &[&Node], port: u16) -> Blocked {
        let pairs = nodes
            .iter()
            .flat_map(|node| self.nodes.iter().map(|other| (node.address, other.address)));
        Blocked::between(pairs, port)
    }

    /// The node and all others in its rack.
    pub(crate) fn rack_of(&self, node: &Node) -> Vec<&Node> {
        let is_beside =
            |other: &&Node| other.id == node.id || (node.rack.is_some() && other.rack == node.rack);
        self.nodes.iter().filter(is_beside).collect()
    }

    /// Blocks all traffic between `nodes` and the other nodes, until the result is dropped. Clients still reach both sides.
    pub(crate) fn cut_off(&self, nodes: &[&Node]) -> Blocked {
        let is_outside = |other: &&Node| nodes.iter().all(|node| node.id != other.id);
        let mut links = Vec::new();
        for other in self.nodes.iter().filter(is_outside) {
            for node in nodes {
                links.extend([
                    (node.address, other.address, None),
                    (other.address, node.address, None),
                ]);
            }
        }
        Blocked::new(links)
    }

    pub(crate) fn controllers(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.is_controller)
    }

    pub(crate) fn controller(&self, id: i32) -> &Node {
        self.controllers()
            .find(|node| node.id == id)
            .expect("the controller exists")
    }

    pub(crate) fn bootstrap_servers(&self) -> Vec<String> {
        self.brokers()
            .take(3)
            .filter(|node| node.is_member.get())
            .map(|node| format!("{}:{CLIENT_PORT}", node.address))
            .collect()
    }

    /// Runs an `ottla` command against the cluster, and returns its output. It is killed after [`COMMAND_TIMEOUT`].
    pub(crate) async fn command(&self, line: &str) -> Result<String, String> {
        let line = format!("{line} --bootstrap-server {}", self.bootstrap_servers().join(","));
        run(self.workstation, "operator", &line, COMMAND_TIMEOUT).await
    }

    /// Like [`Self::command`], with only one bootstrap server.
    pub(crate) async fn command_at(&self, node: &Node, line: &str) -> Result<String, String> {
        let line = format!("{line} --bootstrap-server {}:{CLIENT_PORT}", node.address);
        run(self.workstation, "operator", &line, COMMAND_TIMEOUT).await
    }

    /// Repeats a command until it succeeds, and fails `check` if it has not by the timeout, which is [`scaled`].
    pub(crate) async fn insist(&self, check: &str, line: &str, timeout: Duration) -> String {
        self.insist_unless(check, line, timeout, |_| false).await
    }

    /// Like [`Self::insist`], but also ends at a failure whose output `is_done` accepts.
    pub(crate) async fn insist_unless(
        &self,
        check: &str,
        line: &str,
        timeout: Duration,
        mut is_done: impl FnMut(&str) -> bool,
    ) -> String {
        let timeout = scaled(timeout);
        let deadline = Instant::now() + timeout;
        loop {
            match self.command(line).await {
                Ok(output) => return output,
                Err(output) if is_done(&output) => return output,
                Err(output) if Instant::now() > deadline => report::fail(
                    check,
                    format_args!("`ottla {line}` still fails after {timeout:?}:\n{output}"),
                ),
                Err(_) => sleep(Duration::from_secs(1)).await,
            }
        }
    }

    /// Starts every node that is not running and not held, until `work` is done.
    pub(crate) async fn run(&self, work: impl Future<Output = ()>) {
        tokio::select! {
            _ = join_all(self.nodes.iter().map(|node| node.supervise(&self.raft))) => {}
            () = Box::pin(work) => {}
        }
    }
}

impl Node {
    pub(crate) fn config_path(&self) -> String {
        format!("/{}.properties", self.name)
    }

    pub(crate) fn log_dirs(&self) -> Vec<String> {
        (0..self.disks.len())
            .map(|index| format!("/{}/data", mount(&self.name, index)))
            .collect()
    }

    /// The disks of the log directories and of the journals.
    pub(crate) fn all_disks(&self) -> impl Iterator<Item = DiskId> {
        let journal = self.journal_volume.iter().map(|volume| &volume.disk);
        self.disks.iter().chain(journal).map(Cell::get)
    }

    /// The directories on [`Self::all_disks`].
    pub(crate) fn all_dirs(&self) -> impl Iterator<Item = String> {
        self.log_dirs()
            .into_iter()
            .chain(self.journal_volume.iter().map(JournalVolume::dir))
    }

    /// Puts an empty disk in the place of another. The node must not be running.
    pub(crate) fn replace_disk(&self, index: usize) {
        self.disks[index].set(kernel(|kernel| {
            kernel.add_disk(self.machine, &mount(&self.name, index))
        }));
    }

    /// Keeps the node from being started once it has ended.
    pub(crate) fn hold(&self) -> Counted<'_> {
        Counted::new(&self.holds)
    }

    /// Allows the node to stop with an error.
    pub(crate) fn excuse_failures(&self) -> Counted<'_> {
        Counted::new(&self.excuses)
    }

    /// Waits until the node is running, for at most `timeout`. Returns whether it is.
    pub(crate) async fn starts_within(&self, timeout: Duration) -> bool {
        let deadline = Instant::now() + timeout;
        while self.process().is_none() && Instant::now() < deadline {
            sleep(Duration::from_millis(1)).await;
        }
        self.process().is_some()
    }

    /// The node's process, if it is running.
    pub(crate) fn process(&self) -> Option<ProcessId> {
        let process = self.process.borrow().as_ref()?.0;
        kernel(|kernel| kernel.is_running(process)).then_some(process)
    }

    /// Waits until the node is not running, for at most `timeout`. Returns whether it has ended.
    pub(crate) async fn ends_within(&self, timeout: Duration) -> bool {
        match self.process() {
            Some(process) => ends_within(process, timeout).await,
            None => true,
        }
    }

    /// Stops the node as SIGTERM does.
    pub(crate) async fn shut_down(&self) {
        if let Some((_, stop)) = &*self.process.borrow() {
            stop.cancel();
        }
        let timeout = scaled(SHUTDOWN_TIMEOUT);
        if !self.ends_within(timeout).await {
            report::fail(
                "shutdown-hangs",
                format_args!("{} still runs after {timeout:?}", self.name),
            );
        }
    }

    async fn supervise(&self, raft: &RaftSettings) {
        loop {
            while self.holds.get() > 0 || !self.is_member.get() {
                sleep(POLL_INTERVAL).await;
            }
            let stop = CancellationToken::new();
            let line = format!("server --config {}", self.config_path());
            let process = spawn(self.machine, &self.name, &line, stop.clone(), raft.clone());
            *self.process.borrow_mut() = Some((process, stop.clone()));
            while kernel(|kernel| kernel.is_running(process)) {
                sleep(POLL_INTERVAL).await;
            }
            if let Some((has_succeeded, output)) = kernel(|kernel| kernel.result(process)) {
                tracing::info!(has_succeeded, "{} has stopped: {output}", self.name);
                // Only `ottla brokers decommission` stops a node in this way.
                if has_succeeded && !stop.is_cancelled() && self.id == 4 {
                    self.is_member.set(false);
                } else if !has_succeeded || !stop.is_cancelled() {
                    if self.excuses.get() == 0 {
                        report::fail("node-stops", format_args!("{}: {output}", self.name));
                    }
                    sleep(Duration::from_secs(2)).await;
                }
            }
        }
    }
}

fn mount(node: &str, disk: usize) -> String {
    format!("{node}-disk-{disk}")
}

fn spawn(
    machine: MachineId,
    name: &str,
    line: &str,
    stop: CancellationToken,
    raft: RaftSettings,
) -> ProcessId {
    tracing::info!("{name}: ottla {line}");
    let words: Vec<OsString> = ["ottla"]
        .into_iter()
        .chain(line.split_whitespace())
        .map(Into::into)
        .collect();
    os::spawn_process(machine, name, move || {
        ottla::run_embedded(&words, Embedding { stop, raft }) == ExitCode::SUCCESS
    })
}

/// Runs an `ottla` command on a machine, and returns its output.
pub(crate) async fn run(
    machine: MachineId,
    name: &str,
    line: &str,
    timeout: Duration,
) -> Result<String, String> {
    let process = spawn(
        machine,
        name,
        line,
        CancellationToken::new(),
        RaftSettings::default(),
    );
    ends_within(process, scaled(timeout)).await;
    let result = kernel(|kernel| {
        kernel.kill(process);
        kernel.result(process)
    });
    let (has_succeeded, output) = result.unwrap_or_else(|| (false, "it was killed".to_owned()));
    tracing::info!(has_succeeded, "ottla {line}\n{output}");
    if has_succeeded { Ok(output) } else { Err(output) }
}

async fn ends_within(process: ProcessId, timeout: Duration) -> bool {
    let deadline = Instant::now() + timeout;
    while kernel(|kernel| kernel.is_running(process)) {
        if Instant::now() >= deadline {
            return false;
        }
        sleep(POLL_INTERVAL / 5).await;
    }
    true
}
