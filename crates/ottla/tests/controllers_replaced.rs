//! All controllers of a working cluster are replaced, one after the other: producers notice nothing, brokers find the new
//! ones although their files name the old ones, and a disk that was formatted anew gets its vote back when it is given one.
//! And most of them are lost for good: one goes on, and the others count for nothing when they come back.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

#[path = "support/mod.rs"]
mod support;

use std::{
    fs,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    thread,
    time::{Duration, Instant},
};

use kafka_protocol::messages::{
    ProduceRequest,
    produce_request::{PartitionProduceData, TopicProduceData},
};
use serde_json::Value;
use support::{
    batch, free_port,
    server_node::{
        ServerNode, broker_properties, client, controller_properties, loopback, ottla, properties,
    },
    topic_name,
};

/// However busy the machine is.
const A_WHILE: Duration = Duration::from_secs(60);
const LOOK_AGAIN: Duration = Duration::from_millis(20);
const VERSION: i16 = 12;
const TOPIC: &str = "kept";

/// The nodes' files and ports.
struct Cluster {
    dir: PathBuf,
    /// `controller.quorum.voters` of every node: the first three.
    voters: String,
    broker_port: u16,
}

impl Cluster {
    fn settings(&self, id: i32, port: u16) -> Vec<(&'static str, String)> {
        let disk = self.dir.join(format!("disk-{id}"));
        let mut settings = if id < 100 {
            broker_properties(id, port, &self.voters, &disk)
        } else {
            controller_properties(id, port, &self.voters, &disk)
        };
        // A busy machine is no reason to fence a broker.
        settings.push(("broker.session.timeout.ms", "60000".to_owned()));
        settings
    }

    fn format(&self, id: i32, port: u16) {
        let config = self.dir.join("format.properties");
        fs::write(&config, properties(&self.settings(id, port))).unwrap();
        let config = config.display().to_string();
        self.run(&["format", "--cluster-id", "replaced", "--config", &config]);
    }

    fn start(&self, id: i32, port: u16) -> ServerNode {
        ServerNode::start(&self.dir, &id.to_string(), &self.settings(id, port))
    }

    fn start_broker(&self) -> ServerNode {
        let mut broker = self.start(1, self.broker_port);
        broker.expect_ready(loopback(self.broker_port), A_WHILE);
        broker
    }

    /// What a command prints; it must succeed.
    fn run(&self, arguments: &[&str]) -> String {
        let server = loopback(self.broker_port).to_string();
        let done = ottla(arguments)
            .env("OTTLA_BOOTSTRAP_SERVER", server)
            .output()
            .unwrap();
        let complaint = String::from_utf8_lossy(&done.stderr);
        assert!(done.status.success(), "{arguments:?}: {complaint}");
        String::from_utf8(done.stdout).unwrap()
    }

    /// Who votes, and whether somebody leads.
    fn voters(&self) -> Vec<i64> {
        let printed = self.run(&["quorum", "status", "--output", "json"]);
        let rows: Vec<Value> = serde_json::from_str(&printed).unwrap();
        let votes = rows.iter().filter(|row| row["role"] != "observer");
        votes.map(|row| row["node"].as_i64().unwrap()).collect()
    }
}

/// Sends numbers until told to stop, each acknowledged by all replicas before the next. Every one must succeed.
fn produce(port: u16, sent: &AtomicU64, stop: &AtomicBool) {
    let mut client = client(port);
    while !stop.load(Ordering::Relaxed) {
        let number = sent.load(Ordering::Relaxed).to_string();
        let data = PartitionProduceData::default().with_records(Some(batch(&[number.as_bytes()])));
        let topic = TopicProduceData::default()
            .with_name(topic_name(TOPIC))
            .with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(30_000)
            .with_topic_data(vec![topic]);
        let answer = client.call(VERSION, &request);
        let partition = &answer.responses[0].partition_responses[0];
        assert_eq!(partition.error_code, 0, "record {number}: {partition:?}");
        sent.fetch_add(1, Ordering::Relaxed);
    }
}

fn expect_more(sent: &AtomicU64) {
    let (before, deadline) = (sent.load(Ordering::Relaxed), Instant::now() + A_WHILE);
    while sent.load(Ordering::Relaxed) < before + 10 {
        assert!(Instant::now() < deadline, "the producer stands still");
        thread::sleep(LOOK_AGAIN);
    }
}

fn wipe(disk: &Path) {
    fs::remove_dir_all(disk).unwrap();
}

#[test]
fn three_controllers_are_replaced_under_load() {
    let dir = tempfile::tempdir().unwrap();
    let old: Vec<(i32, u16)> = (101..104).map(|id| (id, free_port())).collect();
    let new: Vec<(i32, u16)> = (104..107).map(|id| (id, free_port())).collect();
    let named: Vec<String> = old
        .iter()
        .map(|(id, port)| format!("{id}@127.0.0.1:{port}"))
        .collect();
    let cluster = Cluster {
        dir: dir.path().to_owned(),
        voters: named.join(","),
        broker_port: free_port(),
    };
    let start = |&(id, port): &(i32, u16)| {
        cluster.format(id, port);
        cluster.start(id, port)
    };
    let mut old_nodes: Vec<ServerNode> = old.iter().map(start).collect();
    let mut broker = cluster.start_broker();
    cluster.run(&["topics", "create", TOPIC, "--partitions", "1"]);

    let (sent, stop) = (AtomicU64::new(0), AtomicBool::new(false));
    let mut new_nodes = Vec::new();
    thread::scope(|scope| {
        let producer = scope.spawn(|| produce(cluster.broker_port, &sent, &stop));
        for ((gone, _), newcomer) in old.iter().zip(&new) {
            expect_more(&sent);
            let node = start(newcomer);
            new_nodes.push(node);
            let address = loopback(newcomer.1).to_string();
            new_nodes
                .last_mut()
                .unwrap()
                .expect_log(A_WHILE, "its port is open", |log| {
                    log.contains("controller listening")
                });
            let said = cluster.run(&["quorum", "replace", &gone.to_string(), &address]);
            print!("{said}");
            old_nodes.remove(0).kill();
        }
        expect_more(&sent);
        stop.store(true, Ordering::Relaxed);
        producer.join().unwrap();
    });
    assert_eq!(cluster.voters(), [104, 105, 106]);

    // The broker's file names none of those that live.
    broker.kill();
    drop(broker);
    let _broker = cluster.start_broker();
    let read = cluster.run(&["consume", TOPIC, "--from-beginning", "--exit"]);
    let expected: Vec<String> = (0..sent.load(Ordering::Relaxed)).map(|n| n.to_string()).collect();
    assert_eq!(
        read.lines().collect::<Vec<_>>(),
        expected,
        "what was acknowledged is there"
    );

    // A disk is gone: the new one has no vote under the old id before it is given one.
    let (id, port) = new[1];
    new_nodes.remove(1).kill();
    wipe(&dir.path().join(format!("disk-{id}")));
    let mut wiped = start(&new[1]);
    wiped.expect_log(A_WHILE, "its port is open", |log| {
        log.contains("controller listening")
    });
    let address = loopback(port).to_string();
    let said = cluster.run(&["quorum", "replace", &id.to_string(), &address]);
    print!("{said}");
    wiped.expect_ready(loopback(port), A_WHILE);
    // Without another one of the three, its vote is needed.
    new_nodes.remove(0).kill();
    cluster.run(&["topics", "create", "later"]);
    assert_eq!(cluster.voters(), [104, 105, 106]);
}

/// What a command says, whether it succeeds or not.
fn attempt(arguments: &[&str]) -> (bool, String) {
    let done = ottla(arguments).output().unwrap();
    let said = [done.stdout, done.stderr].concat();
    (done.status.success(), String::from_utf8(said).unwrap())
}

#[test]
fn one_controller_goes_on_when_the_others_are_lost() {
    let dir = tempfile::tempdir().unwrap();
    let all: Vec<(i32, u16)> = (101..104).map(|id| (id, free_port())).collect();
    let named: Vec<String> = all
        .iter()
        .map(|(id, port)| format!("{id}@127.0.0.1:{port}"))
        .collect();
    let cluster = Cluster {
        dir: dir.path().to_owned(),
        voters: named.join(","),
        broker_port: free_port(),
    };
    for &(id, port) in &all {
        cluster.format(id, port);
    }
    let start = |&(id, port): &(i32, u16)| cluster.start(id, port);
    let mut nodes: Vec<ServerNode> = all.iter().map(start).collect();
    let _broker = cluster.start_broker();
    cluster.run(&["topics", "create", TOPIC, "--partitions", "1"]);
    let config = dir.path().join("103.properties").display().to_string();
    let recover = ["quorum", "recover", "--config", &config];

    let (sent, stop) = (AtomicU64::new(0), AtomicBool::new(false));
    let mut survivor = thread::scope(|scope| {
        let producer = scope.spawn(|| produce(cluster.broker_port, &sent, &stop));
        expect_more(&sent);
        let mut last = nodes.pop().unwrap();
        let (recovered, said) = attempt(&recover);
        println!("it runs | {said}");
        assert!(!recovered && said.contains("in use by another process"), "{said}");
        last.kill();
        let (recovered, said) = attempt(&[&recover[..], &["--yes"]].concat());
        println!("the others live | {said}");
        assert!(!recovered && said.contains("controller 101 answers"), "{said}");

        // What the last one never heard, the broker has.
        cluster.run(&["topics", "create", "later"]);
        for mut node in nodes.drain(..) {
            node.kill();
        }
        let (recovered, said) = attempt(&recover);
        println!("nobody has accepted the loss | {said}");
        assert!(!recovered && said.contains("--yes"), "{said}");
        let (recovered, said) = attempt(&[&recover[..], &["--yes"]].concat());
        println!("{said}");
        assert!(recovered && said.contains("quorum of its own"), "{said}");
        let mut survivor = start(&all[2]);
        survivor.expect_ready(loopback(all[2].1), A_WHILE);
        cluster.run(&["topics", "create", "after", "--partitions", "1"]);
        expect_more(&sent);
        stop.store(true, Ordering::Relaxed);
        producer.join().unwrap();
        survivor
    });
    assert_eq!(cluster.voters(), [103]);
    let topics = cluster.run(&["topics", "list"]);
    assert!(
        ["later", "after"].iter().all(|topic| topics.contains(topic)),
        "{topics}"
    );
    let read = cluster.run(&["consume", TOPIC, "--from-beginning", "--exit"]);
    assert_eq!(read.lines().count() as u64, sent.load(Ordering::Relaxed));

    // A majority of the old quorum comes back, and is none any more: not even where nobody answers who knows better.
    let mut returned: Vec<ServerNode> = all[..2].iter().map(start).collect();
    for node in &mut returned {
        node.expect_log(A_WHILE, "it hears that it has no vote", |log| {
            log.contains("the quorum was recovered")
        });
    }
    survivor.kill();
    for mut node in returned.drain(..) {
        node.kill();
    }
    returned = all[..2].iter().map(start).collect();
    for node in &mut returned {
        node.expect_log(A_WHILE, "it remembers", |log| {
            log.contains("the quorum was recovered")
        });
        assert!(!node.log().contains("elected; claiming"), "{}", node.log());
    }
    let _survivor = start(&all[2]);
    let address = loopback(all[0].1).to_string();
    print!("{}", cluster.run(&["quorum", "add", &address]));
    assert_eq!(cluster.voters(), [101, 103]);
    let mut newcomer = start_that_joins(&cluster, 104, loopback(all[2].1).to_string());
    newcomer.expect_log(A_WHILE, "it joins by itself", |log| {
        log.contains("has joined the quorum")
    });
    assert_eq!(cluster.voters(), [101, 103, 104]);
}

/// A controller that knows nothing but where another one answers.
fn start_that_joins(cluster: &Cluster, id: i32, other: String) -> ServerNode {
    let mut settings = cluster.settings(id, free_port());
    settings.retain(|(key, _)| *key != "controller.quorum.voters");
    settings.push(("controller.quorum.bootstrap.servers", other));
    settings.push(("controller.quorum.auto.join.enable", "true".to_owned()));
    let config = cluster.dir.join("format.properties");
    fs::write(&config, properties(&settings)).unwrap();
    let config = config.display().to_string();
    let format = ["format", "--cluster-id", "replaced", "--no-initial-controllers"];
    cluster.run(&[&format[..], &["--config", &config]].concat());
    ServerNode::start(&cluster.dir, &id.to_string(), &settings)
}

#[test]
fn a_replaced_controller_that_returns_does_not_hide_its_successor() {
    let dir = tempfile::tempdir().unwrap();
    let all: Vec<(i32, u16)> = (101..104).map(|id| (id, free_port())).collect();
    let named: Vec<String> = all
        .iter()
        .map(|(id, port)| format!("{id}@127.0.0.1:{port}"))
        .collect();
    let cluster = Cluster {
        dir: dir.path().to_owned(),
        voters: named.join(","),
        broker_port: free_port(),
    };
    for &(id, port) in &all {
        cluster.format(id, port);
    }
    let start = |&(id, port): &(i32, u16)| cluster.start(id, port);
    let mut nodes: Vec<ServerNode> = all.iter().map(start).collect();
    let _broker = cluster.start_broker();
    nodes[2].kill();

    // The successor has the same id, another disk and another port. The other nodes' files still name the old port.
    let new_port = free_port();
    let new_machine = tempfile::tempdir().unwrap();
    let successor = Cluster {
        dir: new_machine.path().to_owned(),
        voters: format!("{},{},103@127.0.0.1:{new_port}", named[0], named[1]),
        broker_port: cluster.broker_port,
    };
    successor.format(103, new_port);
    let mut new = successor.start(103, new_port);
    new.expect_log(A_WHILE, "its port is open", |log| {
        log.contains("controller listening")
    });
    nodes[0].expect_ready(loopback(all[0].1), A_WHILE);
    cluster.run(&["topics", "create", "before", "--partitions", "1"]);
    cluster.run(&["quorum", "replace", "103", &loopback(new_port).to_string()]);

    // 102 forgets where it found the successor, and cannot reach a majority without it.
    nodes[2] = start(&all[2]);
    nodes[2].expect_log(A_WHILE, "its port is open", |log| {
        log.contains("controller listening")
    });
    nodes[0].kill();
    nodes[1].kill();
    nodes[1] = start(&all[1]);
    nodes[1].expect_ready(loopback(all[1].1), A_WHILE);
    cluster.run(&["topics", "create", "after", "--partitions", "1"]);
    assert_eq!(cluster.voters(), [101, 102, 103]);
}
