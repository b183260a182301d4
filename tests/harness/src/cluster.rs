//! A cluster of `ottla server` processes on loopback.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use crate::server_node::{ServerNode, broker_properties, controller_properties, loopback, ottla, properties};
use crate::{TIMEOUT, free_port, succeed};

/// Nodes with this id or a higher one are controllers. The others are brokers.
const FIRST_CONTROLLER: i32 = 101;

/// Brokers from id 1 on and controllers from id 101 on. Each node has its own port, directory and properties file.
#[derive(Debug)]
pub struct Cluster {
    /// Dropped in the order of their ids, so brokers stop first.
    running: BTreeMap<i32, ServerNode>,
    ports: BTreeMap<i32, u16>,
    voters: String,
    id: String,
    settings: BTreeMap<String, String>,
    /// A value of `None` removes the key.
    node_settings: BTreeMap<(i32, String), Option<String>>,
    dir: TempDir,
}

impl Cluster {
    /// Reserves ports for these nodes. The controllers among them are the voters. Nothing is formatted or started.
    pub fn new(ids: &[i32]) -> Self {
        let mut cluster = Self {
            running: BTreeMap::new(),
            ports: ids.iter().map(|&id| (id, free_port())).collect(),
            voters: String::new(),
            id: "ours".to_owned(),
            settings: BTreeMap::new(),
            node_settings: BTreeMap::new(),
            dir: tempfile::tempdir().unwrap(),
        };
        cluster.voters = cluster.voter_list(&cluster.controllers());
        // Kafka's default. With Ottla's, a busy machine can fence a debug build that no test has disturbed.
        cluster.set("broker.session.timeout.ms", "9000");
        cluster
    }

    /// Adds settings for all nodes. They apply from each node's next start.
    pub fn with(mut self, settings: &[(&str, &str)]) -> Self {
        for (key, value) in settings {
            self.set(key, value);
        }
        self
    }

    /// Formats the controllers, starts all nodes and waits until they are ready.
    pub fn started(mut self) -> Self {
        for id in self.controllers() {
            self.format(id, &[]);
        }
        let ids: Vec<i32> = self.ports.keys().rev().copied().collect();
        self.start(&ids);
        self.wait_until_ready(&ids);
        self
    }

    /// Sets a key on all nodes.
    pub fn set(&mut self, key: &str, value: &str) {
        self.settings.insert(key.to_owned(), value.to_owned());
    }

    /// Overrides a key on one node, or removes it if `value` is `None`.
    pub fn set_on(&mut self, id: i32, key: &str, value: Option<&str>) {
        self.node_settings
            .insert((id, key.to_owned()), value.map(str::to_owned));
    }

    /// Sets the cluster id that [`Self::format`] uses.
    pub fn set_cluster_id(&mut self, id: &str) {
        id.clone_into(&mut self.id);
    }

    /// Adds a node, or moves one to another port. `controller.quorum.voters` does not change.
    pub fn assign_port(&mut self, id: i32, port: u16) {
        self.ports.insert(id, port);
    }

    fn controllers(&self) -> Vec<i32> {
        self.ports.range(FIRST_CONTROLLER..).map(|(&id, _)| id).collect()
    }

    /// The initial value of `controller.quorum.voters`.
    pub fn voters(&self) -> &str {
        &self.voters
    }

    /// A value of `controller.quorum.voters` with these controllers.
    pub fn voter_list(&self, ids: &[i32]) -> String {
        let voters: Vec<String> = ids
            .iter()
            .map(|&id| format!("{id}@{}", self.address(id)))
            .collect();
        voters.join(",")
    }

    /// A broker's client port, or a controller's port.
    pub fn port(&self, id: i32) -> u16 {
        self.ports[&id]
    }

    /// The loopback address of [`Self::port`].
    pub fn address(&self, id: i32) -> SocketAddr {
        loopback(self.port(id))
    }

    /// The client addresses of all brokers.
    pub fn bootstrap_servers(&self) -> String {
        let brokers = self.ports.range(..FIRST_CONTROLLER);
        let addresses: Vec<String> = brokers.map(|(_, &port)| loopback(port).to_string()).collect();
        addresses.join(",")
    }

    /// The temporary directory that holds all of the cluster's files.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// A node's log directory.
    pub fn log_dir(&self, id: i32) -> PathBuf {
        let role = if id < FIRST_CONTROLLER {
            "broker"
        } else {
            "controller"
        };
        self.dir().join(format!("{role}-{id}"))
    }

    /// Writes a file into [`Self::dir`] and returns its path.
    pub fn write(&self, name: &str, text: &str) -> String {
        let path = self.dir().join(name);
        fs::write(&path, text).unwrap();
        path.display().to_string()
    }

    /// Writes a node's current settings to its properties file and returns the path.
    pub fn config(&self, id: i32) -> String {
        let role = if id < FIRST_CONTROLLER {
            broker_properties
        } else {
            controller_properties
        };
        let mut entries: BTreeMap<&str, String> = role(id, self.port(id), &self.voters, &self.log_dir(id))
            .into_iter()
            .collect();
        entries.extend(
            self.settings
                .iter()
                .map(|(key, value)| (key.as_str(), value.clone())),
        );
        for ((_, key), value) in self.node_settings.iter().filter(|((node, _), _)| *node == id) {
            match value {
                Some(value) => entries.insert(key, value.clone()),
                None => entries.remove(key.as_str()),
            };
        }
        self.write(&format!("{id}.properties"), &properties(&Vec::from_iter(entries)))
    }

    /// Runs `ottla format` for a node, with further arguments.
    pub fn format(&self, id: i32, arguments: &[&str]) {
        succeed(ottla(&["format", "--cluster-id", &self.id, "--config", &self.config(id)]).args(arguments));
    }

    /// Starts nodes without waiting for them.
    pub fn start(&mut self, ids: &[i32]) {
        for &id in ids {
            self.start_with(id, ottla(&["server"]));
        }
    }

    /// Starts a node with a command that ends in `ottla server`. An earlier process of that node is killed first.
    pub fn start_with(&mut self, id: i32, mut server: Command) {
        self.running.remove(&id);
        server.args(["--config", &self.config(id)]);
        let log = self.dir().join(format!("{id}.log"));
        self.running.insert(id, ServerNode::spawn(server, log));
    }

    /// The process of a node that has been started.
    pub fn node(&mut self, id: i32) -> &mut ServerNode {
        self.running.get_mut(&id).expect("the node was started")
    }

    /// Waits until `/readyz` succeeds on these nodes.
    pub fn wait_until_ready(&mut self, ids: &[i32]) {
        for &id in ids {
            let address = self.address(id);
            self.node(id).expect_ready(address, TIMEOUT);
        }
    }

    /// Waits until a node has logged `text` since its last start.
    pub fn wait_for_log(&mut self, id: i32, text: &str) {
        self.node(id).expect_log(TIMEOUT, text, |log| log.contains(text));
    }

    /// Waits for a node's successful exit and returns its log.
    pub fn wait_for_exit(&mut self, id: i32) -> String {
        let (status, log) = self.node(id).wait_for_exit(TIMEOUT, "a clean shutdown");
        assert!(status.success(), "{log}");
        log
    }

    /// Sends a node a signal by name, such as `STOP`.
    pub fn signal(&self, id: i32, name: &str) {
        self.running[&id].signal(name);
    }

    /// Shuts a node down with SIGTERM and returns its log.
    pub fn stop(&mut self, id: i32) -> String {
        self.node(id).signal("TERM");
        self.wait_for_exit(id)
    }

    /// Kills nodes with SIGKILL.
    pub fn kill(&mut self, ids: &[i32]) {
        for id in ids {
            self.running.remove(id).expect("the node was started").kill();
        }
    }

    /// Deletes the log directories of stopped nodes.
    pub fn wipe(&self, ids: &[i32]) {
        for &id in ids {
            fs::remove_dir_all(self.log_dir(id)).unwrap();
        }
    }

    /// An `ottla` command that bootstraps from all brokers. `line` is split at spaces.
    pub fn command(&self, line: &str) -> Command {
        let mut command = ottla(&line.split(' ').collect::<Vec<_>>());
        command.env("OTTLA_BOOTSTRAP_SERVER", self.bootstrap_servers());
        command
    }

    /// Like [`Self::command`], but it bootstraps from one broker.
    pub fn command_at(&self, id: i32, line: &str) -> Command {
        let mut command = self.command(line);
        command.env("OTTLA_BOOTSTRAP_SERVER", self.address(id).to_string());
        command
    }

    /// Runs a command that must succeed, and returns its output.
    pub fn run(&self, line: &str) -> String {
        succeed(&mut self.command(line))
    }

    /// A file with `text`, for a command's standard input.
    pub fn input(&self, text: &str) -> File {
        File::open(self.write("input", text)).unwrap()
    }

    /// Runs a command with `--output json` and returns its rows.
    pub fn rows(&self, line: &str) -> Vec<Value> {
        serde_json::from_str(&self.run(&format!("{line} --output json"))).unwrap()
    }
}
