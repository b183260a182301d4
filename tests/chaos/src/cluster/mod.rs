//! A cluster of real processes in a directory of its own.

mod clock;
mod forwarder;
mod node;
mod slow_disk;

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};
use harness::{
    free_port,
    server_node::{broker_properties, controller_properties},
};
use uuid::Uuid;

use crate::tool::Tool;

use self::{forwarder::Forwarder, node::Blueprint};

pub(crate) use self::{node::Node, slow_disk::LateCalls};

/// The timeout for all nodes to become ready, after any fault.
const READY: Duration = Duration::from_secs(180);
const LOOK: Duration = Duration::from_millis(100);

/// The `node.id` of the first controller.
const FIRST_CONTROLLER: u32 = 101;
const VOTERS: &str = "controller.quorum.voters";

/// The parameters of a cluster.
#[derive(Clone, Debug)]
pub(crate) struct ClusterConfig {
    /// The program under test.
    pub(crate) binary: PathBuf,
    /// An empty directory.
    pub(crate) dir: PathBuf,
    pub(crate) brokers: u32,
    pub(crate) controllers: u32,
    /// The replication factor of new topics.
    pub(crate) replicas: u32,
    /// The number of log directories per broker.
    pub(crate) disks: usize,
    /// Whether clocks can be set and connections can be silenced.
    pub(crate) hinderable: bool,
    /// Configuration for every node.
    pub(crate) settings: Vec<(&'static str, String)>,
}

/// A running cluster. Dropping it kills its nodes.
#[derive(Debug)]
pub(crate) struct Cluster {
    binary: PathBuf,
    id: String,
    replicas: u32,
    brokers: Vec<Node>,
    controllers: Vec<Node>,
    /// Every controller's `node.id` and port.
    voters: Vec<(u32, u16)>,
    /// The alternate ports that the controllers move to and from.
    other_ports: Vec<u16>,
    /// A port on which nothing listens.
    free_port: u16,
    bootstrap: String,
    forwarder: Option<Forwarder>,
}

impl Cluster {
    /// Formats the controllers, starts all nodes and waits until they are ready.
    pub(crate) fn start(config: &ClusterConfig) -> anyhow::Result<Self> {
        let ports = |count| (0..count).map(|_| free_port()).collect::<Vec<_>>();
        let (clients, internals) = (ports(config.brokers), ports(config.brokers));
        let voters: Vec<_> = (FIRST_CONTROLLER..).zip(ports(config.controllers)).collect();
        // The ports through which brokers reach each other and the controllers.
        let (seen_internals, seen_voters) = if config.hinderable {
            let quorum = ports(config.controllers);
            (ports(config.brokers), (FIRST_CONTROLLER..).zip(quorum).collect())
        } else {
            (internals.clone(), voters.clone())
        };
        let node = |id, name: &str, port, own: Vec<_>, disks| {
            Node::new(Blueprint {
                binary: &config.binary,
                dir: &config.dir,
                id,
                name,
                port,
                properties: config.settings.iter().cloned().chain(own).collect(),
                disks,
                has_clock: config.hinderable,
            })
        };
        let controllers = voters
            .iter()
            .map(|&(id, port)| {
                let properties = controller_properties(id as i32, port, &voters_text(&voters), &config.dir);
                node(id, &format!("controller-{id}"), port, properties, 1)
            })
            .collect::<anyhow::Result<Vec<_>>>()?;
        let brokers = (1..)
            .zip(&clients)
            .zip(internals.iter().zip(&seen_internals))
            .map(|((id, &client), (internal, seen))| {
                let listeners =
                    |internal| format!("PLAINTEXT://127.0.0.1:{client},INTERNAL://127.0.0.1:{internal}");
                let mut properties =
                    broker_properties(id as i32, client, &voters_text(&seen_voters), &config.dir);
                properties.push(("listeners", listeners(internal)));
                properties.push(("advertised.listeners", listeners(seen)));
                node(id, &format!("broker-{id}"), client, properties, config.disks)
            })
            .collect::<anyhow::Result<Vec<_>>>()?;
        let forwarder = if config.hinderable {
            let parties: Vec<_> = brokers.iter().chain(&controllers).map(Node::party).collect();
            let to_brokers = (1..).zip(internals).zip(seen_internals);
            let to_controllers = voters
                .iter()
                .copied()
                .zip(seen_voters.iter().map(|&(_, port)| port));
            let routes = to_brokers.chain(to_controllers);
            let routes: Vec<_> = routes.map(|((id, port), seen)| (seen, id, port)).collect();
            Some(Forwarder::start(&parties, &routes)?)
        } else {
            None
        };
        let bootstrap: Vec<_> = clients.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        let mut cluster = Self {
            binary: config.binary.clone(),
            id: ottla(&config.binary, &["random-cluster-id"])?.trim().to_owned(),
            replicas: config.replicas,
            brokers,
            controllers,
            voters,
            other_ports: ports(config.controllers),
            free_port: free_port(),
            bootstrap: bootstrap.join(","),
            forwarder,
        };
        for controller in &cluster.controllers {
            cluster.format(controller)?;
        }
        cluster.start_all()?;
        cluster.wait_ready()?;
        if let Ok(workers) = std::env::var("TOKIO_WORKER_THREADS") {
            let workers = workers.parse().context("TOKIO_WORKER_THREADS is not a number")?;
            for node in cluster.nodes() {
                node.check_workers(workers)?;
            }
        }
        Ok(cluster)
    }

    /// Moves every controller to another port, and updates every node's configuration. All nodes must be stopped.
    pub(crate) fn move_controllers(&mut self) -> anyhow::Result<()> {
        for ((_, port), other) in self.voters.iter_mut().zip(&mut self.other_ports) {
            std::mem::swap(port, other);
        }
        for (controller, &(_, port)) in self.controllers.iter_mut().zip(&self.voters) {
            controller.address.set_port(port);
            controller.reconfigure("listeners", format!("CONTROLLER://127.0.0.1:{port}"))?;
        }
        let voters = voters_text(&self.voters);
        for node in self.nodes() {
            assert!(!node.is_running(), "{} runs with the old addresses", node.name);
            node.reconfigure(VOTERS, voters.clone())?;
        }
        Ok(())
    }

    /// Formats a controller's disk, which must be blank.
    pub(crate) fn format(&self, controller: &Node) -> anyhow::Result<()> {
        self.format_with(controller, &[])
    }

    /// Formats a controller that will join the existing quorum.
    pub(crate) fn format_newcomer(&self, controller: &Node) -> anyhow::Result<()> {
        self.format_with(controller, &["--no-initial-controllers"])
    }

    fn format_with(&self, controller: &Node, options: &[&str]) -> anyhow::Result<()> {
        let config = path_text(&controller.config)?;
        let format = ["format", "--cluster-id", &self.id, "--config", config];
        ottla(&self.binary, &[&format, options].concat())?;
        Ok(())
    }

    /// The binary under test, as an admin client for this cluster.
    pub(crate) fn tool(&self) -> Tool {
        Tool {
            binary: self.binary.clone(),
            bootstrap: self.bootstrap.clone(),
        }
    }

    /// Runs an admin command, and returns the rows of its JSON output.
    pub(crate) fn rows(&self, command: &[&str]) -> anyhow::Result<Vec<serde_json::Value>> {
        let options = ["--output", "json", "--bootstrap-server", &self.bootstrap];
        Ok(serde_json::from_str(&ottla(
            &self.binary,
            &[command, &options].concat(),
        )?)?)
    }

    /// Fails with the report if `ottla doctor` finds a problem, or cannot run a check.
    pub(crate) fn doctor(&self) -> anyhow::Result<()> {
        let output = Command::new(&self.binary)
            .args(["doctor", "--json", "--bootstrap-server", &self.bootstrap])
            .output()?;
        let report: serde_json::Value = serde_json::from_slice(&output.stdout)
            .with_context(|| format!("ottla doctor printed no report: {output:?}"))?;
        ensure!(is_healthy(&report), "ottla doctor reports {report:#}");
        Ok(())
    }

    /// Retries a command that creates a topic until it succeeds. On a busy machine a broker may be fenced for a while,
    /// and during a controller election the outcome of a request is unknown.
    fn ottla_in_time(&self, arguments: &[&str]) -> anyhow::Result<()> {
        let deadline = Instant::now() + READY;
        loop {
            match ottla(&self.binary, arguments) {
                Ok(_) => return Ok(()),
                // Names are unique, so an earlier attempt succeeded.
                Err(error) if error.to_string().contains("TOPIC_ALREADY_EXISTS") => return Ok(()),
                Err(error) if Instant::now() > deadline => return Err(error),
                Err(_) => std::thread::sleep(LOOK),
            }
        }
    }

    /// Creates a topic whose name begins with `name`, and returns the full name. `configs` are keys and values.
    pub(crate) fn create_topic(
        &self,
        name: &str,
        partitions: i32,
        configs: &[(&str, String)],
    ) -> anyhow::Result<String> {
        let topic = format!("{name}-{}", Uuid::new_v4().simple());
        let (partitions, factor) = (partitions.to_string(), self.replicas.to_string());
        let mut arguments = vec![
            "topics",
            "create",
            &topic,
            "--partitions",
            &partitions,
            "--replication-factor",
            &factor,
            "--bootstrap-server",
            &self.bootstrap,
        ];
        let configs: Vec<_> = configs
            .iter()
            .map(|(key, value)| format!("{key}={value}"))
            .collect();
        for config in &configs {
            arguments.extend(["--config", config]);
        }
        self.ottla_in_time(&arguments)?;
        Ok(topic)
    }

    pub(crate) fn bootstrap(&self) -> &str {
        &self.bootstrap
    }

    pub(crate) fn brokers(&self) -> &[Node] {
        &self.brokers
    }

    pub(crate) fn controllers(&self) -> &[Node] {
        &self.controllers
    }

    /// Every controller's `node.id` and port.
    pub(crate) fn voters(&self) -> &[(u32, u16)] {
        &self.voters
    }

    /// A port on which nothing listens.
    pub(crate) const fn free_port(&self) -> u16 {
        self.free_port
    }

    /// The proxy between the nodes. Fails unless the cluster is `hinderable`.
    pub(crate) fn forwarder(&self) -> anyhow::Result<&Forwarder> {
        let forwarder = self.forwarder.as_ref();
        forwarder.context("nodes of this cluster are connected directly")
    }

    /// A broker by its number, from 1.
    pub(crate) fn broker(&mut self, number: u32) -> &mut Node {
        &mut self.brokers[number as usize - 1]
    }

    /// A controller by its number, from 1.
    pub(crate) fn controller(&mut self, number: u32) -> &mut Node {
        &mut self.controllers[number as usize - 1]
    }

    fn nodes(&mut self) -> impl Iterator<Item = &mut Node> {
        self.controllers.iter_mut().chain(&mut self.brokers)
    }

    /// The number of delayed system calls on all nodes.
    pub(crate) fn late_calls(&self) -> usize {
        let nodes = self.controllers.iter().chain(&self.brokers);
        nodes.map(|node| node.late_calls).sum()
    }

    /// Resumes paused nodes and starts stopped ones.
    pub(crate) fn start_all(&mut self) -> anyhow::Result<()> {
        for node in self.nodes() {
            if node.is_paused() {
                node.resume();
            }
            node.start()?;
        }
        Ok(())
    }

    /// Shuts down all controllers cleanly and restarts them from their disks.
    pub(crate) fn restart_controllers(&mut self) -> anyhow::Result<()> {
        for controller in &mut self.controllers {
            controller.stop()?;
        }
        self.start_all()?;
        self.wait_ready()
    }

    /// Describes the nodes that exited unexpectedly. [`Self::start_all`] restarts them.
    pub(crate) fn fallen(&mut self) -> Vec<String> {
        let mut fallen = Vec::new();
        for node in self.nodes() {
            if let Some(status) = node.ended() {
                fallen.push(format!(
                    "{} ended by itself: {status}\n{}",
                    node.name,
                    node.last_words()
                ));
            }
        }
        fallen
    }

    /// Waits until every running node is ready.
    pub(crate) fn wait_ready(&mut self) -> anyhow::Result<()> {
        let deadline = Instant::now() + READY;
        for node in self.nodes() {
            while node.is_running() && !node.is_ready() {
                if let Some(status) = node.ended() {
                    anyhow::bail!("{} ended: {status}\n{}", node.name, node.last_words());
                }
                ensure!(
                    Instant::now() < deadline,
                    "{} is not ready after {} s\n{}",
                    node.name,
                    READY.as_secs(),
                    node.last_words()
                );
                std::thread::sleep(LOOK);
            }
        }
        Ok(())
    }
}

/// Runs a command of the binary to completion, and returns its standard output.
fn ottla(binary: &Path, arguments: &[&str]) -> anyhow::Result<String> {
    let output = Command::new(binary)
        .args(arguments)
        .output()
        .with_context(|| format!("cannot run {}", binary.display()))?;
    ensure!(
        output.status.success(),
        "ottla {} failed: {}{}",
        arguments.join(" "),
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr).trim()
    );
    String::from_utf8(output.stdout).context("ottla printed something that is no text")
}

/// Ignores low free space, which depends on the machine that runs the test. A disk that rejects writes still counts.
fn is_healthy(report: &serde_json::Value) -> bool {
    let is_low_space = |found: &serde_json::Value| {
        found["problem"]
            .as_str()
            .is_some_and(|problem| problem.ends_with("% free."))
    };
    report["unchecked"].as_array().is_some_and(Vec::is_empty)
        && report["findings"]
            .as_array()
            .is_some_and(|findings| findings.iter().all(is_low_space))
}

/// Formats voters for `controller.quorum.voters`.
pub(crate) fn voters_text(voters: &[(u32, u16)]) -> String {
    let voters: Vec<_> = voters
        .iter()
        .map(|(id, port)| format!("{id}@127.0.0.1:{port}"))
        .collect();
    voters.join(",")
}

fn path_text(path: &Path) -> anyhow::Result<&str> {
    path.to_str()
        .with_context(|| format!("{} is no UTF-8", path.display()))
}
