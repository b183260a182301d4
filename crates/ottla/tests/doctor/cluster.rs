//! The doctor's test cluster: controllers, and brokers that each test adds with its own settings.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use super::run::WAIT_TIMEOUT;
use harness::Cluster;
use harness::server_node::{ServerNode, broker_properties, loopback, ottla, properties};

/// Running controllers, to which a test adds brokers that it owns.
pub(crate) struct DoctorCluster {
    pub(crate) controllers: Cluster,
}

impl DoctorCluster {
    pub(crate) fn with_controllers(count: i32) -> Self {
        let ids: Vec<i32> = (101..101 + count).collect();
        let (key, value) = long_session();
        Self {
            controllers: Cluster::new(&ids).with(&[(key, &value)]).started(),
        }
    }

    pub(crate) fn dir(&self) -> &Path {
        self.controllers.dir()
    }

    pub(crate) fn write(&self, name: &str, text: &str) -> PathBuf {
        self.controllers.write(name, text).into()
    }

    /// Starts a broker and waits until it is ready. `settings` are `key=value`.
    pub(crate) fn broker(&self, id: i32, port: u16, settings: &[&str]) -> ServerNode {
        self.broker_by(ottla(&["server"]), id, port, settings)
    }

    /// Like `broker`, but runs a given command that ends in `ottla server`.
    pub(crate) fn broker_by(&self, server: Command, id: i32, port: u16, settings: &[&str]) -> ServerNode {
        let mut node = self.spawn_broker(server, id, port, settings);
        node.expect_ready(loopback(port), WAIT_TIMEOUT);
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
        let mut entries = broker_properties(
            id,
            port,
            self.controllers.voters(),
            &self.dir().join(id.to_string()),
        );
        entries.push(long_session());
        server
            .arg("--config")
            .arg(self.write(&format!("{id}.properties"), &properties(&entries)));
        server.args(settings.iter().flat_map(|setting| ["--set", setting]));
        ServerNode::spawn(server, self.dir().join(format!("{id}.log")))
    }
}

/// A long session timeout, so that a slow broker is not fenced. A dead one is still fenced immediately.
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
    let deadline = Instant::now() + WAIT_TIMEOUT;
    // Retry, because a controller election may interrupt the request.
    loop {
        let output = create.output().unwrap();
        if output.status.success() || format!("{output:?}").contains("TOPIC_ALREADY_EXISTS") {
            return;
        }
        assert!(Instant::now() < deadline, "{output:?}");
    }
}
