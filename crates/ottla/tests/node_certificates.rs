//! TLS between real nodes: migrating a cluster to it, and replacing its certificates and CA, while a client produces.
//! No acknowledged record may be lost.

mod java_files;
mod shared_listener;

use std::{
    fs,
    io::Write,
    path::{Path, PathBuf},
    process::{Child, ChildStdin, Stdio},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use harness::{
    free_port, http_get,
    server_node::{ServerNode, broker_properties, controller_properties, loopback, ottla},
};
use protocol::grpc::v1::{InternalHello, ProbeRequest, node_client::NodeClient};
use security::tls::{KeyStore, TrustStore};
use tonic::Code;
use transport::{ClientTls, Dialer};

/// The timeout for one step, allowing for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(180);
/// The delay between two produced lines.
const PACE: Duration = Duration::from_millis(2);

const CONTROLLER: i32 = 101;
const NODES: [i32; 3] = [CONTROLLER, 1, 2];

/// One controller and two brokers, whose properties a test may change between restarts.
struct Cluster {
    dir: tempfile::TempDir,
    /// The controller's port and the brokers' client ports, in the order of [`NODES`].
    ports: [u16; 3],
    running: Vec<ServerNode>,
    /// Additional settings for all nodes.
    settings: Vec<(&'static str, String)>,
}

impl Cluster {
    fn start(settings: Vec<(&'static str, String)>, dir: tempfile::TempDir) -> Self {
        let mut cluster = Self {
            dir,
            ports: [free_port(), free_port(), free_port()],
            running: Vec::new(),
            settings,
        };
        run(&[
            "format-quorum",
            &format!("101={}", cluster.path("node-101").display()),
        ]);
        for at in 0..NODES.len() {
            let node = cluster.spawn(at);
            cluster.running.push(node);
        }
        for at in 0..NODES.len() {
            cluster.expect_ready(at);
        }
        let bootstrap = cluster.bootstrap();
        run(&[
            "topics",
            "--bootstrap-server",
            &bootstrap,
            "create",
            "t",
            "--partitions",
            "4",
            "--replication-factor",
            "2",
        ]);
        cluster
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn bootstrap(&self) -> String {
        format!("127.0.0.1:{},127.0.0.1:{}", self.ports[1], self.ports[2])
    }

    /// A node's inter-broker or controller port, which also serves health checks.
    fn internal(&self, at: usize) -> u16 {
        self.ports[at] + if at == 0 { 0 } else { 10_000 }
    }

    fn spawn(&self, at: usize) -> ServerNode {
        let (id, port) = (NODES[at], self.ports[at]);
        let voters = format!("{CONTROLLER}@127.0.0.1:{}", self.ports[0]);
        let data = self.path(&format!("node-{id}"));
        let mut entries = match at {
            0 => controller_properties(id, port, &voters, &data),
            _ => broker_properties(id, port, &voters, &data),
        };
        entries.extend(self.settings.iter().cloned());
        let keys = self.path(&format!("certificates/node-{id}.pem"));
        entries.push(("ssl.keystore.location", keys.display().to_string()));
        ServerNode::start(self.dir.path(), &format!("node-{id}"), &entries)
    }

    fn expect_ready(&mut self, at: usize) {
        let address = loopback(self.internal(at));
        self.running[at].expect_ready(address, TIMEOUT);
    }

    /// Performs a rolling restart with the current settings.
    fn restart_each(&mut self) {
        for at in 0..NODES.len() {
            self.running[at].signal("TERM");
            let (status, output) = self.running[at].wait_for_exit(TIMEOUT, "an orderly end");
            assert!(status.success(), "{output}");
            self.running[at] = self.spawn(at);
            self.expect_ready(at);
            self.expect_in_sync();
        }
    }

    /// Waits until every partition has both replicas in sync.
    fn expect_in_sync(&self) {
        let bootstrap = self.bootstrap();
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let arguments = [
                "topics",
                "--bootstrap-server",
                &bootstrap,
                "--output",
                "json",
                "describe",
                "t",
            ];
            let output = ottla(&arguments).output().unwrap();
            let said = String::from_utf8_lossy(&output.stdout).into_owned();
            if output.status.success() && all_in_sync(&said) {
                return;
            }
            assert!(Instant::now() < deadline, "not in sync: {said}");
        }
    }

    /// Probes a node as another node would. Fails with the gRPC code if it is rejected.
    fn probe(&self, dialer: &Dialer, at: usize, claims: i32) -> Result<(), Code> {
        let endpoint = Dialer::endpoint(&format!("127.0.0.1:{}", self.internal(at))).unwrap();
        let hello = InternalHello {
            node_id: claims,
            ..self.hello_of(at)
        };
        let asking = async {
            let mut node = NodeClient::new(dialer.connect(&endpoint).await.expect("it listens"));
            node.probe(ProbeRequest { hello: Some(hello) }).await
        };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        runtime.block_on(asking).map(drop).map_err(|status| status.code())
    }

    /// A handshake with the cluster id of the given node.
    fn hello_of(&self, at: usize) -> InternalHello {
        let identity = storage::format::meta_properties::load(&self.path(&format!("node-{}", NODES[at])));
        let identity = identity.unwrap().expect("formatted");
        let local = protocol::hello::LocalNodeIdentity {
            cluster_id: identity.cluster_id.as_ref(),
            node_id: protocol::BrokerId(7),
            directory_id: protocol::DirectoryId::random(),
            incarnation: protocol::IncarnationId::random(),
        };
        local.hello(None)
    }

    /// A dialer that presents the certificate in the file `keys`.
    fn dialer_of(&self, keys: &str) -> Dialer {
        let keys = KeyStore::File(self.path("certificates").join(keys));
        let trust = TrustStore::File(self.path("certificates/ca.pem"));
        Dialer::tls(Arc::new(ClientTls::new(Some(keys), trust).unwrap()))
    }

    /// Waits until each node's log contains `what` the given number of times.
    fn expect_each_log(&mut self, what: &str, times: usize) {
        for node in &mut self.running {
            node.expect_log(TIMEOUT, what, |log| log.matches(what).count() >= times);
        }
    }
}

/// Whether each partition in `ottla topics describe --output json` has both replicas in sync.
fn all_in_sync(described: &str) -> bool {
    let partitions: Vec<serde_json::Value> = serde_json::from_str(described).unwrap_or_default();
    let in_sync = |partition: &serde_json::Value| partition["isr"].as_array().map(Vec::len);
    partitions.len() == 4 && partitions.iter().all(|partition| in_sync(partition) == Some(2))
}

/// Runs an `ottla` command that must succeed, and returns its output.
fn run(arguments: &[&str]) -> String {
    let output = ottla(arguments).output().unwrap();
    let error_output = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments:?}: {error_output}");
    String::from_utf8(output.stdout).unwrap()
}

/// A client that produces numbered lines until it is stopped.
struct Load {
    producer: Child,
    stop: Arc<AtomicBool>,
    feeding: JoinHandle<usize>,
    bootstrap: String,
}

impl Load {
    fn begin(bootstrap: String) -> Self {
        let mut producer = ottla(&["produce", "t", "--bootstrap-server", &bootstrap])
            .stdin(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = producer.stdin.take().expect("piped");
        let stop = Arc::new(AtomicBool::new(false));
        let feeding = thread::spawn({
            let stop = Arc::clone(&stop);
            move || feed(lines, &stop)
        });
        Self {
            producer,
            stop,
            feeding,
            bootstrap,
        }
    }

    /// Stops the client, and checks that every line was acknowledged and can be read.
    fn end(mut self) {
        self.stop.store(true, Ordering::Relaxed);
        let written = self.feeding.join().expect("the client reads to the end");
        let status = self.producer.wait().unwrap();
        assert!(status.success(), "something was not acknowledged");
        let arguments = [
            "consume",
            "t",
            "--bootstrap-server",
            &self.bootstrap,
            "--from-beginning",
            "--exit",
        ];
        let read = run(&arguments);
        let mut numbers: Vec<usize> = read.lines().map(|line| line.parse().unwrap()).collect();
        numbers.sort_unstable();
        assert!(written > 0);
        assert_eq!(numbers, (0..written).collect::<Vec<_>>(), "each line, once");
    }
}

fn feed(mut lines: ChildStdin, stop: &AtomicBool) -> usize {
    let mut written = 0;
    while !stop.load(Ordering::Relaxed) {
        writeln!(lines, "{written}").expect("the client reads");
        written += 1;
        thread::sleep(PACE);
    }
    written
}

/// The settings for TLS between nodes.
fn tls_settings(certificates: &Path) -> Vec<(&'static str, String)> {
    let ca = certificates.join("ca.pem").display().to_string();
    vec![
        (
            "listener.security.protocol.map",
            "INTERNAL:SSL,CONTROLLER:SSL".to_owned(),
        ),
        ("ssl.keystore.type", "PEM".to_owned()),
        ("ssl.truststore.type", "PEM".to_owned()),
        ("ssl.truststore.location", ca),
    ]
}

fn issue(authority: &Path, id: i32, out: &Path) {
    run(&[
        "certificates",
        "issue",
        "--authority",
        authority.to_str().unwrap(),
        "--node",
        &id.to_string(),
        "--out",
        out.to_str().unwrap(),
    ]);
}

fn create_authority(dir: &Path) {
    run(&[
        "certificates",
        "create-authority",
        "--authority",
        dir.to_str().unwrap(),
    ]);
}

/// Creates a CA, and a certificate for each node.
fn certify(certificates: &Path) {
    create_authority(certificates);
    for id in NODES {
        issue(certificates, id, &certificates.join(format!("node-{id}.pem")));
    }
}

#[test]
fn a_cluster_migrates_to_tls_in_three_rolling_restarts() {
    let dir = tempfile::tempdir().unwrap();
    let certificates = dir.path().join("certificates");
    certify(&certificates);
    let mut cluster = Cluster::start(Vec::new(), dir);
    let load = Load::begin(cluster.bootstrap());
    let plain = Dialer::plain();
    for step in ["accept", "dial", "require"] {
        cluster.settings = tls_settings(&certificates);
        cluster.settings.push(("ottla.internal.tls", step.to_owned()));
        cluster.restart_each();
        if step == "dial" {
            // The check that the manual recommends before the last step.
            for (at, id) in NODES.into_iter().enumerate() {
                let address = loopback(cluster.internal(at));
                let deadline = Instant::now() + TIMEOUT;
                while plain_connections(&http_get(address, "/metrics").expect("it listens")) != Some(0.0) {
                    assert!(Instant::now() < deadline, "node {id} has plain peers");
                }
            }
            assert_eq!(cluster.probe(&plain, 1, 2), Ok(()));
        }
    }
    load.end();
    for at in 0..NODES.len() {
        assert_eq!(
            cluster.probe(&plain, at, 2),
            Err(Code::Unauthenticated),
            "without TLS"
        );
        let second = cluster.dialer_of("node-2.pem");
        assert_eq!(
            cluster.probe(&second, at, 1),
            Err(Code::Unauthenticated),
            "another's name"
        );
        assert_eq!(cluster.probe(&second, at, 2), Ok(()));
    }
}

#[test]
fn certificates_and_the_ca_are_replaced_under_load() {
    let dir = tempfile::tempdir().unwrap();
    let certificates = dir.path().join("certificates");
    certify(&certificates);
    let mut cluster = Cluster::start(tls_settings(&certificates), dir);
    let load = Load::begin(cluster.bootstrap());
    let renewed = "new connections use the renewed certificate";

    // New certificates from the same CA.
    for id in NODES {
        issue(&certificates, id, &certificates.join(format!("node-{id}.pem")));
    }
    cluster.expect_each_log(renewed, 1);

    // A new CA: first both are trusted, then the new one issues the certificates, and then the old one is removed.
    let new = cluster.path("new-authority");
    create_authority(&new);
    let (old_ca, new_ca) = (certificates.join("ca.pem"), new.join("ca.pem"));
    let both = fs::read_to_string(&old_ca).unwrap() + &fs::read_to_string(&new_ca).unwrap();
    replace(&old_ca, &both);
    cluster.expect_each_log(renewed, 2);
    for id in NODES {
        issue(&new, id, &certificates.join(format!("node-{id}.pem")));
    }
    cluster.expect_each_log(renewed, 3);
    replace(&old_ca, &fs::read_to_string(&new_ca).unwrap());
    cluster.expect_each_log(renewed, 4);

    // A restart forces new connections.
    cluster.restart_each();
    load.end();
}

/// Replaces a file atomically.
fn replace(path: &Path, text: &str) {
    let new = path.with_extension("new");
    fs::write(&new, text).unwrap();
    fs::rename(&new, path).unwrap();
}

fn plain_connections(metrics: &str) -> Option<f64> {
    let gauge = "ottla_internal_plain_connections ";
    // A gauge that was never set is not exported.
    let line = metrics.lines().find_map(|line| line.strip_prefix(gauge));
    line.map_or(Some(0.0), |value| value.parse().ok())
}
