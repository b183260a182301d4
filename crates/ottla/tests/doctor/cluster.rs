//! Controllers, and brokers that a test adds with the settings that it wants.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use tempfile::TempDir;

use crate::run::A_WHILE;
use crate::support::free_port;
use crate::support::server_node::{
    ServerNode, broker_properties, controller_properties, loopback, ottla, properties,
};

pub(crate) struct Cluster {
    /// Nodes 101 and up.
    pub(crate) controllers: Vec<ServerNode>,
    voters: String,
    dir: TempDir,
}

impl Cluster {
    pub(crate) fn with_controllers(count: i32) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let seats = (101..101 + count).map(|id| (id, free_port(), dir.path().join(id.to_string())));
        let seats: Vec<_> = seats.collect();
        let mut format = ottla(&["format-quorum"]);
        let mut voters = Vec::new();
        for (id, port, data) in &seats {
            fs::create_dir(data).unwrap();
            format.arg(format!("{id}={}", data.display()));
            voters.push(format!("{id}@127.0.0.1:{port}"));
        }
        let formatted = format.output().unwrap();
        assert!(formatted.status.success(), "{formatted:?}");
        let voters = voters.join(",");
        let controllers = seats.iter().map(|(id, port, data)| {
            let mut entries = controller_properties(*id, *port, &voters, data);
            entries.push(long_session());
            ServerNode::start(dir.path(), &id.to_string(), &entries)
        });
        Self {
            controllers: controllers.collect(),
            voters,
            dir,
        }
    }

    pub(crate) fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub(crate) fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.dir().join(name);
        fs::write(&path, text).unwrap();
        path
    }

    /// Starts a broker and waits until it is ready. `settings` are `key=value`.
    pub(crate) fn broker(&self, id: i32, port: u16, settings: &[&str]) -> ServerNode {
        self.broker_by(ottla(&["server"]), id, port, settings)
    }

    /// The same, by a command that ends in `ottla server`.
    pub(crate) fn broker_by(&self, server: Command, id: i32, port: u16, settings: &[&str]) -> ServerNode {
        let mut node = self.spawn_broker(server, id, port, settings);
        node.expect_ready(loopback(port), A_WHILE);
        node
    }

    /// Starts a broker without waiting for it.
    pub(crate) fn spawn_broker(
        &self,
        mut server: Command,
        id: i32,
        port: u16,
        settings: &[&str],
    ) -> ServerNode {
        let mut entries = broker_properties(id, port, &self.voters, &self.dir().join(id.to_string()));
        entries.push(long_session());
        server
            .arg("--config")
            .arg(self.write(&format!("{id}.properties"), &properties(&entries)));
        server.args(settings.iter().flat_map(|setting| ["--set", setting]));
        ServerNode::spawn(server, self.dir().join(format!("{id}.log")))
    }
}

/// A slow broker is not to be fenced; a dead one is at once.
fn long_session() -> (&'static str, String) {
    ("broker.session.timeout.ms", "20000".to_owned())
}

/// Creates a topic of one partition whose replicas must all be in sync.
pub(crate) fn create_topic(port: u16, name: &str, replicas: u8) {
    let mut create = ottla(&["topics", "create", name, "--partitions=1"]);
    create.args([
        format!("--replication-factor={replicas}"),
        format!("--config=min.insync.replicas={replicas}"),
        format!("--bootstrap-server={}", loopback(port)),
    ]);
    let deadline = Instant::now() + A_WHILE;
    // An election of controllers may come in between.
    loop {
        let output = create.output().unwrap();
        if output.status.success() || format!("{output:?}").contains("TOPIC_ALREADY_EXISTS") {
            return;
        }
        assert!(Instant::now() < deadline, "{output:?}");
    }
}
