//! A node is started with a missing, outdated or wrong data directory. Nothing is lost, and a restart with the right
//! directory restores everything. `commands` tests the commands that could do harm.

mod commands;
mod kafka_set_ups;
mod mirror_commands;

use std::{
    fs,
    io::Write,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use harness::{
    free_port, http_get,
    server_node::{ServerNode, broker_properties, controller_properties, loopback, ottla, properties},
};
use serde_json::Value;

const WITHIN: Duration = Duration::from_secs(60);
const TOPIC: &str = "orders";

/// One controller and one broker, each with its own directory and fixed ports.
struct MistakeFixture {
    dir: tempfile::TempDir,
    port: u16,
    cluster_id: String,
}

impl MistakeFixture {
    fn new() -> Self {
        let id = ottla(&["random-cluster-id"]).output().unwrap().stdout;
        let fixture = Self {
            dir: tempfile::tempdir().unwrap(),
            port: free_port(),
            cluster_id: String::from_utf8(id).unwrap().trim().to_owned(),
        };
        fixture.format_controller();
        fixture
    }

    fn folder(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn voters(&self) -> String {
        format!("101@127.0.0.1:{}", self.port + 10_100)
    }

    fn controller_file(&self) -> Vec<(&'static str, String)> {
        controller_properties(
            101,
            self.port + 10_100,
            &self.voters(),
            &self.folder("controller"),
        )
    }

    fn format_controller(&self) {
        let config = self.folder("format.properties");
        fs::write(&config, properties(&self.controller_file())).unwrap();
        let mut format = ottla(&["format", "--cluster-id", &self.cluster_id, "--config"]);
        let done = format.arg(config).output().unwrap();
        assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    }

    fn controller(&self) -> ServerNode {
        ServerNode::start(self.dir.path(), "controller-node", &self.controller_file())
    }

    fn start_broker(&self, folder: &str) -> ServerNode {
        let mut file = broker_properties(1, self.port, &self.voters(), &self.folder(folder));
        file.push(("offsets.topic.num.partitions", "1".to_owned()));
        ServerNode::start(self.dir.path(), "broker-node", &file)
    }

    /// Starts a broker on this directory and waits until it is ready.
    fn broker(&self, folder: &str) -> ServerNode {
        let mut broker = self.start_broker(folder);
        broker.expect_ready(loopback(self.port), WITHIN);
        broker
    }

    /// A broker that has rejected the quorum, and is up but not ready.
    fn rejecting_broker(&self, folder: &str) -> ServerNode {
        let mut broker = self.start_broker(folder);
        broker.expect_log(WITHIN, "it names the way out", |log| {
            log.contains("last-metadata")
        });
        let readiness = http_get(loopback(self.port), "/readyz").unwrap();
        assert!(readiness.starts_with("HTTP/1.1 503"), "{readiness}");
        broker
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = ottla(arguments);
        command.env("OTTLA_BOOTSTRAP_SERVER", format!("127.0.0.1:{}", self.port));
        command
    }

    /// Runs a command that must succeed, and returns its output.
    fn ask(&self, arguments: &[&str]) -> String {
        let output = self.command(arguments).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{arguments:?}: {said}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn create_topic(&self) {
        self.ask(&[
            "topics",
            "create",
            TOPIC,
            "--partitions",
            "1",
            "--replication-factor",
            "1",
        ]);
    }

    fn produce(&self, records: std::ops::Range<i32>) {
        let mut producer = self.command(&["produce", TOPIC]);
        let mut producer = producer
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        let mut lines = producer.stdin.take().unwrap();
        for record in records {
            writeln!(lines, "{record}").unwrap();
        }
        drop(lines);
        assert!(producer.wait().unwrap().success());
    }

    fn records(&self) -> Vec<i32> {
        let printed = self.ask(&["consume", TOPIC, "--from-beginning", "--exit"]);
        printed.lines().map(|line| line.parse().unwrap()).collect()
    }

    fn has_leader(&self) -> bool {
        let printed = self.ask(&["topics", "describe", TOPIC, "--output", "json"]);
        let described: Value = serde_json::from_str(&printed).unwrap();
        let leader = find(&described, "leader").unwrap_or_else(|| panic!("no leader in {printed}"));
        leader.as_i64().is_some_and(|id| id >= 0)
    }
}

/// The first value of this key at any depth of the JSON.
fn find<'a>(value: &'a Value, key: &str) -> Option<&'a Value> {
    match value {
        Value::Object(fields) => fields
            .get(key)
            .or_else(|| fields.values().find_map(|value| find(value, key))),
        Value::Array(items) => items.iter().find_map(|value| find(value, key)),
        _ => None,
    }
}

fn stop(mut node: ServerNode) {
    node.signal("TERM");
    let (status, output) = node.wait_for_exit(WITHIN, "it ends in order");
    assert!(status.success(), "{output}");
}

fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").args([from, to]).status();
    assert!(copied.unwrap().success());
}

#[test]
fn a_sole_replica_stays_offline_while_its_directory_is_missing_or_outdated() {
    let fixture = MistakeFixture::new();
    let _controller = fixture.controller();
    let broker = fixture.broker("data");
    fixture.create_topic();
    fixture.produce(0..20);
    stop(broker);
    copy(&fixture.folder("data"), &fixture.folder("backup"));

    let broker = fixture.broker("data");
    fixture.produce(20..50);
    stop(broker);

    // First a typo in log.dirs, then a backup in place of the directory.
    for folder in ["dataa", "backup"] {
        let broker = fixture.broker(folder);
        assert!(!fixture.has_leader(), "{folder} does not have every record");
        assert!(
            broker.log().contains("ottla partitions recover"),
            "{}",
            broker.log()
        );
        stop(broker);
    }
    let broker = fixture.broker("data");
    assert_eq!(fixture.records(), (0..50).collect::<Vec<_>>());
    stop(broker);

    // The directory is permanently lost, and the operator accepts that.
    let _broker = fixture.broker("backup");
    assert!(!fixture.has_leader());
    let unsure = fixture
        .command(&["partitions", "recover", TOPIC])
        .output()
        .unwrap();
    let output = String::from_utf8(unsure.stderr).unwrap();
    println!("the last copy is gone | {output}");
    assert!(!unsure.status.success() && !fixture.has_leader(), "{output}");
    assert!(
        output.contains("offsets 0 to 19") && output.contains("pass --yes to accept the data loss"),
        "{output}"
    );
    let recovered = fixture.ask(&["partitions", "recover", TOPIC, "--yes"]);
    assert!(recovered.contains("recovered"), "{recovered}");
    assert_eq!(fixture.records(), (0..20).collect::<Vec<_>>());
    fixture.produce(20..22);
}

#[test]
fn a_quorum_formatted_by_mistake_changes_no_broker_data() {
    let fixture = MistakeFixture::new();
    let controller = fixture.controller();
    let broker = fixture.broker("data");
    fixture.create_topic();
    fixture.produce(0..20);
    stop(broker);
    stop(controller);

    fs::rename(fixture.folder("controller"), fixture.folder("right")).unwrap();
    fixture.format_controller();
    let controller = fixture.controller();
    stop(fixture.rejecting_broker("data"));
    stop(controller);

    fs::rename(fixture.folder("controller"), fixture.folder("wrong")).unwrap();
    fs::rename(fixture.folder("right"), fixture.folder("controller")).unwrap();
    let controller = fixture.controller();
    let broker = fixture.broker("data");
    assert_eq!(fixture.records(), (0..20).collect::<Vec<_>>());
    stop(broker);
    stop(controller);

    // The original controller disks are permanently lost, so the operator removes the file that the error names.
    fs::remove_dir_all(fixture.folder("controller")).unwrap();
    fs::rename(fixture.folder("wrong"), fixture.folder("controller")).unwrap();
    fs::remove_file(fixture.folder("data").join("last-metadata")).unwrap();
    let _controller = fixture.controller();
    let _broker = fixture.broker("data");
    fixture.create_topic();
    fixture.produce(0..1);
}

/// A controller restored from a backup has outdated metadata. Logs that it does not know are neither truncated nor
/// marked as stray.
#[test]
fn a_quorum_restored_from_backup_changes_no_broker_data() {
    let fixture = MistakeFixture::new();
    let controller = fixture.controller();
    let broker = fixture.broker("data");
    stop(broker);
    stop(controller);
    copy(&fixture.folder("controller"), &fixture.folder("backup"));

    let controller = fixture.controller();
    let broker = fixture.broker("data");
    fixture.create_topic();
    fixture.produce(0..20);
    stop(broker);
    stop(controller);

    fs::rename(fixture.folder("controller"), fixture.folder("right")).unwrap();
    fs::rename(fixture.folder("backup"), fixture.folder("controller")).unwrap();
    let controller = fixture.controller();
    let mut broker = fixture.rejecting_broker("data");
    stop(controller);

    fs::remove_dir_all(fixture.folder("controller")).unwrap();
    fs::rename(fixture.folder("right"), fixture.folder("controller")).unwrap();
    let _controller = fixture.controller();
    broker.expect_ready(loopback(fixture.port), WITHIN);
    assert_eq!(fixture.records(), (0..20).collect::<Vec<_>>());
}

#[test]
fn a_deleted_segment_is_reported() {
    let fixture = MistakeFixture::new();
    let _controller = fixture.controller();
    let broker = fixture.broker("data");
    fixture.create_topic();
    fixture.produce(0..20);
    stop(broker);

    let replica = fixture.folder("data").join(format!("{TOPIC}-0"));
    fs::remove_file(replica.join("00000000000000000000.log")).unwrap();
    let broker = fixture.broker("data");
    let log = broker.log();
    let told = log.lines().find(|line| line.contains(" ERROR "));
    println!("a removed segment | {}", told.unwrap_or_default());
    assert!(
        told.is_some_and(
            |told| told.contains("records that were on disk are missing") && told.contains(TOPIC)
        ),
        "{log}"
    );
    // This was the only replica, so the partition continues with new records.
    fixture.produce(20..22);
    assert_eq!(fixture.records(), [20, 21]);
}
