//! What the first release (commit b4c8e7f) left on its disks opens whole, on another address, before and after
//! the cluster is told to use what newer versions know. `first_release/make.sh` wrote the data.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

#[path = "support/mod.rs"]
mod support;

use std::{
    fs,
    path::Path,
    process::{Command, Output},
    time::Duration,
};

use serde_json::Value;
use support::{
    free_port,
    server_node::{ServerNode, broker_properties, controller_properties, loopback, ottla, properties},
};

const READY_WITHIN: Duration = Duration::from_secs(60);
const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

/// The nodes on the unpacked data. The broker ends first.
struct Cluster {
    broker: ServerNode,
    controller: ServerNode,
    port: u16,
}

impl Cluster {
    fn start(dir: &Path) -> Self {
        let port = free_port();
        let voters = format!("101@127.0.0.1:{}", port + 10_100);
        let controller = controller_properties(101, port + 10_100, &voters, &dir.join("controller-101"));
        let mut broker = broker_properties(1, port, &voters, &dir.join("broker-1"));
        broker.retain(|(key, _)| *key != "log.dirs");
        let disks = ["disk-1", "disk-2"].map(|disk| dir.join("broker-1").join(disk).display().to_string());
        broker.extend([
            ("log.dirs", disks.join(",")),
            ("offsets.topic.num.partitions", "3".to_owned()),
            // The data is older each day, and the groups have no members.
            ("offsets.retention.minutes", i32::MAX.to_string()),
        ]);
        let controller = ServerNode::start(dir, "controller", &controller);
        let mut broker = ServerNode::start(dir, "broker", &broker);
        broker.expect_ready(loopback(port), READY_WITHIN);
        Self {
            broker,
            controller,
            port,
        }
    }

    /// What a command of the binary prints; it must succeed.
    fn ask(&self, arguments: &[&str]) -> String {
        let address = format!("127.0.0.1:{}", self.port);
        let output = ottla(arguments)
            .env("OTTLA_BOOTSTRAP_SERVER", address)
            .output()
            .unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{arguments:?}: {said}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn rows(&self, arguments: &[&str]) -> Vec<Value> {
        let printed = self.ask(&[arguments, &["--output", "json"]].concat());
        serde_json::from_str(&printed).unwrap()
    }

    /// Every record of a partition, a line each.
    fn read(&self, topic: &str, partition: usize) -> Vec<String> {
        let partition = partition.to_string();
        let arguments = [
            "consume",
            topic,
            "--partition",
            &partition,
            "--from-beginning",
            "--exit",
            "-K",
            "=",
        ];
        self.ask(&arguments).lines().map(str::to_owned).collect()
    }

    fn stop(mut self) {
        self.broker.signal("TERM");
        let (status, said) = self.broker.expect_end(READY_WITHIN, "the broker ends in order");
        assert!(status.success(), "{said}");
    }
}

fn numbered(range: std::ops::RangeInclusive<i32>, text: &str) -> Vec<String> {
    range.map(|number| format!("{text} {number}")).collect()
}

fn check_records(cluster: &Cluster) {
    for (partition, codec) in CODECS.into_iter().enumerate() {
        let records = cluster.read("codecs", partition);
        let values: Vec<_> = records.iter().map(|line| line.trim_start_matches('=')).collect();
        assert_eq!(values, numbered(1..=200, &format!("{codec} record")));
    }
    let trimmed = |topic| {
        let lines = cluster.read(topic, 0);
        lines
            .iter()
            .map(|line| line.trim_start_matches('=').to_owned())
            .collect::<Vec<_>>()
    };
    assert_eq!(trimmed("settings"), numbered(1..=50, "settings record"));
    assert_eq!(
        trimmed("shortened"),
        numbered(76..=120, "shortened record"),
        "DeleteRecords took the rest"
    );
    let mut latest = cluster.read("compacted", 0);
    latest.sort();
    let mut expected: Vec<_> = (1..=40)
        .map(|key| match key {
            7 | 8 => format!("key {key}="),
            _ => format!("key {key}=round 3 of {key}"),
        })
        .chain(["last=one".to_owned()])
        .collect();
    expected.sort();
    assert_eq!(latest, expected);
}

fn check_settings_and_groups(cluster: &Cluster) {
    let settings = cluster.rows(&["configs", "describe", "--topic", "settings"]);
    for (key, value) in [
        ("compression.type", "zstd"),
        ("message.timestamp.type", "LogAppendTime"),
        ("max.message.bytes", "2000000"),
        ("min.insync.replicas", "1"),
        ("segment.bytes", "1048576"),
        ("flush.messages", "10"),
        ("retention.ms", "-1"),
    ] {
        let row = settings.iter().find(|row| row["key"] == key).unwrap();
        assert_eq!(
            (&row["value"], &row["source"]),
            (&value.into(), &"DYNAMIC_TOPIC_CONFIG".into()),
            "{key}"
        );
    }
    for (group, topic, offset) in [
        ("classic-group", "settings", 30),
        ("new-group", "settings", 25),
        ("billing", "codecs", 100),
    ] {
        let rows = cluster.rows(&["groups", "lag", group]);
        assert!(!rows.is_empty(), "{group}");
        for row in rows {
            assert_eq!(
                (&row["topic"], &row["committed_offset"]),
                (&topic.into(), &offset.into()),
                "{group}"
            );
        }
    }
}

/// Starts a controller that is in no quorum, and has it take the founder's place.
fn replace_founder(cluster: &Cluster, dir: &Path) -> (ServerNode, Output) {
    let port = free_port();
    let voters = format!("101@127.0.0.1:{}", cluster.port + 10_100);
    let newcomer = controller_properties(102, port, &voters, &dir.join("controller-102"));
    let config = dir.join("format.properties");
    fs::write(&config, properties(&newcomer)).unwrap();
    let founder = fs::read_to_string(dir.join("controller-101/meta.properties")).unwrap();
    let cluster_id = founder.lines().find_map(|line| line.strip_prefix("cluster.id="));
    let mut format = ottla(&[
        "format",
        "--ignore-formatted",
        "--cluster-id",
        cluster_id.unwrap(),
    ]);
    let formatted = format.arg("--config").arg(config).status().unwrap();
    assert!(formatted.success());
    let mut newcomer = ServerNode::start(dir, "newcomer", &newcomer);
    newcomer.expect_log(READY_WITHIN, "its port is open", |log| {
        log.contains("controller listening")
    });
    let server = loopback(cluster.port).to_string();
    let address = loopback(port).to_string();
    let replaced = ottla(&[
        "quorum",
        "replace",
        "101",
        &address,
        "--bootstrap-server",
        &server,
    ]);
    (newcomer, { replaced }.output().unwrap())
}

fn finalized(cluster: &Cluster) -> Value {
    cluster.rows(&["features", "describe"])[0]["finalized"].clone()
}

#[test]
fn data_of_the_first_release_opens_whole() {
    let dir = tempfile::tempdir().unwrap();
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/first_release/data.tar.gz");
    let unpacked = Command::new("tar")
        .arg("-xzf")
        .arg(archive)
        .arg("-C")
        .arg(dir.path())
        .status();
    assert!(unpacked.is_ok_and(|status| status.success()));

    let cluster = Cluster::start(dir.path());
    check_records(&cluster);
    check_settings_and_groups(&cluster);
    assert_eq!(
        finalized(&cluster),
        1,
        "an old cluster stays at its level until it is told"
    );
    let (_, replaced) = replace_founder(&cluster, dir.path());
    let said = String::from_utf8_lossy(&replaced.stderr);
    assert!(
        !replaced.status.success() && said.contains("kraft.version"),
        "{said}"
    );
    cluster.ask(&["features", "upgrade"]);
    assert_eq!(finalized(&cluster), 4);
    cluster.stop();

    let mut cluster = Cluster::start(dir.path());
    assert_eq!(finalized(&cluster), 4);
    check_records(&cluster);
    check_settings_and_groups(&cluster);
    let (_newcomer, replaced) = replace_founder(&cluster, dir.path());
    assert!(replaced.status.success(), "{replaced:?}");
    cluster.controller.kill();
    cluster.ask(&["topics", "create", "without-its-founder"]);
    check_settings_and_groups(&cluster);
    cluster.stop();
}
