//! Replicas leave a broker that is gone for good, and one that is decommissioned, while a producer writes: none of its
//! records is refused, and none is lost.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

#[path = "support/mod.rs"]
mod support;

use std::{
    collections::BTreeSet,
    fs,
    io::{BufRead, BufReader, Write},
    path::Path,
    process::{Child, ChildStdin, Command, Stdio},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use serde_json::{Value, json};
use support::{
    free_port,
    server_node::{ServerNode, broker_properties, controller_properties, loopback, ottla, properties},
};

/// However busy the machine is.
const A_WHILE: Duration = Duration::from_secs(90);
const LOOK_AGAIN: Duration = Duration::from_millis(50);
const BROKERS: usize = 5;
const TOPIC: &str = "orders";

struct Cluster {
    _controller: ServerNode,
    brokers: Vec<ServerNode>,
    ports: Vec<u16>,
    voters: String,
}

fn start_broker(dir: &Path, id: i32, port: u16, voters: &str) -> ServerNode {
    let name = format!("broker-{id}");
    let entries = broker_properties(id, port, voters, &dir.join(&name));
    ServerNode::start(dir, &name, &entries)
}

/// A directory of the topic's that is in a broker's log directory.
fn directory_of(broker: &Path, topic: &str) -> Option<String> {
    let names = fs::read_dir(broker)
        .unwrap()
        .map(|entry| entry.unwrap().file_name());
    let names = names.map(|name| name.into_string().unwrap());
    names.into_iter().find(|name| name.starts_with(topic))
}

impl Cluster {
    fn start(dir: &Path) -> Self {
        let quorum = free_port();
        let voters = format!("101@127.0.0.1:{quorum}");
        let mut controller = controller_properties(101, quorum, &voters, &dir.join("controller"));
        controller.push(("ottla.replica.recovery.delay.ms", "1000".to_owned()));
        let config = dir.join("format.properties");
        fs::write(&config, properties(&controller)).unwrap();
        let mut format = ottla(&["format", "--cluster-id", "ours", "--config"]);
        assert!(format.arg(config).output().unwrap().status.success());
        let controller = ServerNode::start(dir, "101", &controller);
        let ports: Vec<_> = (0..BROKERS).map(|_| free_port()).collect();
        let start = |(id, &port)| start_broker(dir, id, port, &voters);
        let mut brokers: Vec<_> = (1..).zip(&ports).map(start).collect();
        for (broker, &port) in brokers.iter_mut().zip(&ports) {
            broker.expect_ready(loopback(port), A_WHILE);
        }
        Self {
            _controller: controller,
            brokers,
            ports,
            voters,
        }
    }

    fn start_again(&mut self, dir: &Path, id: usize) {
        let port = self.ports[id - 1];
        self.brokers[id - 1] = start_broker(dir, id as i32, port, &self.voters);
        self.brokers[id - 1].expect_ready(loopback(port), A_WHILE);
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let servers: Vec<_> = self
            .ports
            .iter()
            .map(|&port| loopback(port).to_string())
            .collect();
        let mut command = ottla(arguments);
        command.env("OTTLA_BOOTSTRAP_SERVER", servers.join(","));
        command
    }

    fn run(&self, arguments: &[&str]) -> String {
        let done = self.command(arguments).output().unwrap();
        assert!(done.status.success(), "{done:?}");
        String::from_utf8(done.stdout).unwrap()
    }

    /// Waits until every partition has three replicas in sync, and none at this broker.
    fn wait_until_whole_without(&self, broker: usize) {
        let deadline = Instant::now() + A_WHILE;
        loop {
            let printed = self.run(&["topics", "describe", TOPIC, "--output", "json"]);
            let rows: Vec<Value> = serde_json::from_str(&printed).unwrap();
            let is_whole = |row: &Value| {
                let in_sync = row["isr"].as_array().unwrap();
                in_sync.len() == 3
                    && row["replicas"].as_array().unwrap().len() == 3
                    && !in_sync.contains(&broker.into())
            };
            if rows.iter().all(is_whole) {
                return;
            }
            assert!(Instant::now() < deadline, "not whole without {broker}: {printed}");
            thread::sleep(LOOK_AGAIN);
        }
    }
}

/// Writes numbers, one a line, until it is told to stop; says how many.
struct Writer {
    producer: Child,
    writes: JoinHandle<(u64, ChildStdin)>,
    stop: Arc<AtomicBool>,
}

impl Writer {
    fn start(cluster: &Cluster) -> Self {
        let mut producer = cluster.command(&["produce", TOPIC]);
        let mut producer = producer
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        let mut lines = producer.stdin.take().unwrap();
        let stop = Arc::new(AtomicBool::new(false));
        let told = Arc::clone(&stop);
        let writes = thread::spawn(move || {
            let mut count = 0;
            while !told.load(Ordering::Relaxed) {
                writeln!(lines, "{count}").unwrap();
                count += 1;
                thread::sleep(Duration::from_millis(2));
            }
            (count, lines)
        });
        Self {
            producer,
            writes,
            stop,
        }
    }

    /// Ends it; every line must have been acknowledged.
    fn end(mut self) -> u64 {
        self.stop.store(true, Ordering::Relaxed);
        let (count, lines) = self.writes.join().unwrap();
        drop(lines);
        assert!(self.producer.wait().unwrap().success(), "a record was refused");
        count
    }
}

/// Which of the numbers below `count` cannot be read.
fn missing(cluster: &Cluster, count: u64) -> Vec<u64> {
    let read = cluster.run(&["consume", TOPIC, "--from-beginning", "--exit"]);
    let read: BTreeSet<u64> = read.lines().map(|line| line.parse().unwrap()).collect();
    (0..count).filter(|number| !read.contains(number)).collect()
}

#[test]
fn replicas_leave_a_lost_broker_and_a_decommissioned_one() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(dir.path());
    cluster.run(&[
        "topics",
        "create",
        TOPIC,
        "--partitions",
        "4",
        "--replication-factor",
        "3",
    ]);
    let writer = Writer::start(&cluster);

    cluster.brokers[4].kill();
    cluster.wait_until_whole_without(5);
    let said = cluster.run(&["brokers", "decommission", "4"]);
    assert!(said.contains("broker 4 is unregistered"), "{said}");
    cluster.wait_until_whole_without(4);
    let refused = cluster.command(&["brokers", "drain", "3"]).output().unwrap();
    let refused = String::from_utf8(refused.stderr).unwrap();
    assert!(
        refused.contains(TOPIC),
        "there are no others for its replicas: {refused}"
    );

    // The lost one comes back: what it has of the partitions is needed no more.
    cluster.start_again(dir.path(), 5);
    let deadline = Instant::now() + A_WHILE;
    while let Some(left) = directory_of(&dir.path().join("broker-5"), TOPIC) {
        assert!(Instant::now() < deadline, "{left} stays");
        thread::sleep(LOOK_AGAIN);
    }

    let count = writer.end();
    assert_eq!(missing(&cluster, count), Vec::<u64>::new(), "of {count}");

    commands_say_why_a_replica_cannot_move(&mut cluster);
}

/// Broker 5 dies with the only replica of a partition. This shares the cluster above, which takes long to start.
fn commands_say_why_a_replica_cannot_move(cluster: &mut Cluster) {
    let reassign = |to| {
        [
            "partitions",
            "reassign",
            "--topic",
            "single",
            "--partition",
            "0",
            "--to",
            to,
        ]
    };
    let describe = |cluster: &Cluster| -> Value {
        serde_json::from_str(&cluster.run(&["topics", "describe", "single", "--output", "json"])).unwrap()
    };
    cluster.run(&[
        "topics",
        "create",
        "single",
        "--partitions",
        "1",
        "--replication-factor",
        "1",
    ]);
    cluster.run(&reassign("5"));
    wait_until("the replica is on broker 5", || {
        describe(cluster)[0]["replicas"] == json!([5])
    });
    let is_pinned = |cluster: &Cluster| cluster.run(&["balance", "status"]).contains("pinned");
    wait_until("the partition is pinned", || is_pinned(cluster));
    cluster.run(&["partitions", "unpin", "single"]);
    wait_until("the partition is unpinned", || !is_pinned(cluster));

    cluster.brokers[4].kill();
    let reason = "the partition has no leader to copy from";
    wait_until("the balancer gives the reason", || {
        cluster.run(&["balance", "status"]).contains(reason)
    });
    let mut waiting = cluster.command(&["brokers", "decommission", "5"]);
    let mut waiting = waiting.stdout(Stdio::piped()).spawn().unwrap();
    let lines = BufReader::new(waiting.stdout.take().unwrap()).lines();
    let printed: Vec<String> = lines.take(2).map(Result::unwrap).collect();
    waiting.kill().unwrap();
    waiting.wait().unwrap();
    assert!(
        printed[1].starts_with(&format!("single-0 cannot move: {reason}")),
        "{printed:?}"
    );

    let doctor = cluster.command(&["doctor", "--interval", "1"]).output().unwrap();
    assert!(
        String::from_utf8_lossy(&doctor.stdout).contains(reason),
        "{doctor:?}"
    );
    let accepted = cluster.command(&reassign("1")).output().unwrap();
    assert!(
        String::from_utf8_lossy(&accepted.stderr).contains(reason),
        "{accepted:?}"
    );
}

fn wait_until(what: &str, holds: impl Fn() -> bool) {
    let deadline = Instant::now() + A_WHILE;
    while !holds() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        thread::sleep(LOOK_AGAIN);
    }
}
