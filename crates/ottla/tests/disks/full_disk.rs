//! A broker's disk fills up. Producers to it get a clear error, other clients are unaffected, and deleting a topic
//! restores service.
//!
//! The disk is a tmpfs that only the broker's process sees. If the machine does not allow that,
//! `crates/replication/tests/full_disks.rs` still tests the rules for reserved disk space.

use std::{
    fs::{self, File},
    io::Write,
    path::Path,
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use harness::{
    Client, batch, free_port,
    server_node::{
        ServerNode, broker_properties, client, controller_properties, loopback, ottla, properties,
    },
    text, topic_name,
};
use kafka_protocol::messages::{
    CreateTopicsRequest, ProduceRequest,
    create_topics_request::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig},
    produce_request::{PartitionProduceData, TopicProduceData},
    produce_response::PartitionProduceResponse,
};
use protocol::ErrorCode;
use serde_json::Value;

/// The timeout for one step, allowing for a busy machine.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

const DISK: u64 = 96 << 20;
/// The reserved disk space, which is far more than is written between two checks of the disk.
const RESERVE: u64 = 48 << 20;
const RECORD: usize = 128 << 10;
const VERSION: i16 = 12;

/// Builds a shell command that has a private tmpfs mounted at `$0`.
fn on_small_disk(mount_point: &Path, line: &str) -> Command {
    let mut command = Command::new("unshare");
    let script = format!("mount -t tmpfs -o size={DISK} tmpfs \"$0\" && {line}");
    command
        .args(["--map-root-user", "--mount", "sh", "-c", &script])
        .arg(mount_point);
    command
}

fn run(mut command: Command) -> String {
    let done = command.stdin(Stdio::null()).output().unwrap();
    assert!(done.status.success(), "{done:?}");
    String::from_utf8(done.stdout).unwrap()
}

fn produce(client: &mut Client, topic: &str, partition: i32) -> PartitionProduceResponse {
    let data = PartitionProduceData::default()
        .with_index(partition)
        .with_records(Some(batch(&[&vec![b'x'; RECORD]])));
    let topic = TopicProduceData::default()
        .with_name(topic_name(topic))
        .with_partition_data(vec![data]);
    let request = ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(30_000)
        .with_topic_data(vec![topic]);
    let mut response = client.call(VERSION, &request);
    response.responses.remove(0).partition_responses.remove(0)
}

fn describe(command: impl Fn(&[&str]) -> Command, topic: &str) -> Vec<Value> {
    let printed = run(command(&["topics", "describe", topic, "--output", "json"]));
    serde_json::from_str(&printed).unwrap()
}

/// Creates a topic with one partition on each of brokers 1 and 2, and returns their indexes.
///
/// The assignment is explicit because the controller avoids a broker for as long as it believes its disk to be full.
fn create(client: &mut Client, topic: &str) -> [i32; 2] {
    let assignments = [1, 2].map(|broker| {
        CreatableReplicaAssignment::default()
            .with_partition_index(broker - 1)
            .with_broker_ids(vec![broker.into()])
    });
    let configs = [("segment.bytes", "1048576"), ("file.delete.delay.ms", "0")].map(|(key, value)| {
        CreatableTopicConfig::default()
            .with_name(text(key))
            .with_value(Some(text(value)))
    });
    let topic = CreatableTopic::default()
        .with_name(topic_name(topic))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(assignments.into())
        .with_configs(configs.into());
    let request = CreateTopicsRequest::default()
        .with_timeout_ms(30_000)
        .with_topics(vec![topic]);
    let created = client.call(7, &request).topics.remove(0);
    assert_eq!(created.error_code, 0, "{:?}", created.error_message);
    [0, 1]
}

#[test]
#[ignore = "needs user namespaces; the suite `rust-tmpfs` runs it"]
fn a_full_disk_rejects_produce_requests_until_a_topic_is_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let disk = dir.path().join("broker-1");
    fs::create_dir(&disk).unwrap();
    let (quorum, ports) = (free_port(), [free_port(), free_port()]);
    let voters = format!("101@127.0.0.1:{quorum}");
    let controller = controller_properties(101, quorum, &voters, &dir.path().join("controller"));
    let config = dir.path().join("format.properties");
    fs::write(&config, properties(&controller)).unwrap();
    let mut format = ottla(&["format", "--cluster-id", "ours", "--config"]);
    format.arg(config);
    run(format);
    let _controller = ServerNode::start(dir.path(), "101", &controller);

    let mut entries = broker_properties(1, ports[0], &voters, &disk.join("logs"));
    entries.push(("ottla.disk.reserve.bytes", RESERVE.to_string()));
    let config = dir.path().join("1.properties");
    fs::write(&config, properties(&entries)).unwrap();
    let mut server = on_small_disk(&disk, "exec \"$1\" server --config \"$2\"");
    server.arg(env!("CARGO_BIN_EXE_ottla")).arg(config);
    let mut small = ServerNode::spawn(server, dir.path().join("1.log"));
    let entries = broker_properties(2, ports[1], &voters, &dir.path().join("broker-2"));
    let mut large = ServerNode::start(dir.path(), "2", &entries);
    small.expect_ready(loopback(ports[0]), WAIT_TIMEOUT);
    large.expect_ready(loopback(ports[1]), WAIT_TIMEOUT);

    let command = |arguments: &[&str]| {
        let mut command = ottla(arguments);
        command.env("OTTLA_BOOTSTRAP_SERVER", loopback(ports[1]).to_string());
        command
    };
    let [mut at_small, mut at_large] = ports.map(client);
    let [on_small, on_large] = create(&mut at_large, "clicks");
    let deadline = Instant::now() + WAIT_TIMEOUT;
    for (client, partition) in [(&mut at_small, on_small), (&mut at_large, on_large)] {
        while produce(client, "clicks", partition).error_code != 0 {
            assert!(Instant::now() < deadline, "partition {partition} has no leader");
            thread::sleep(POLL_INTERVAL);
        }
    }
    let refused = loop {
        assert_eq!(
            produce(&mut at_large, "clicks", on_large).error_code,
            0,
            "its disk has room"
        );
        let response = produce(&mut at_small, "clicks", on_small);
        if response.error_code != 0 {
            break response;
        }
        assert!(Instant::now() < deadline, "the disk takes more than it has");
    };
    assert_eq!(refused.error_code, ErrorCode::KafkaStorageError.code());
    let why = refused.error_message.expect("a reason");
    assert!(
        why.contains(&*disk.to_string_lossy()) && why.contains(&RESERVE.to_string()),
        "{why}"
    );
    assert_eq!(produce(&mut at_large, "clicks", on_large).error_code, 0);

    let mut waiting = command(&["produce", "clicks", "--partition", &on_small.to_string()]);
    let error_output = File::create(dir.path().join("complaints")).unwrap();
    let waiting = waiting.stdin(Stdio::piped()).stderr(error_output);
    let mut waiting = waiting.spawn().unwrap();
    writeln!(waiting.stdin.as_mut().unwrap(), "a line").unwrap();
    let logged = || fs::read_to_string(dir.path().join("complaints")).unwrap();
    while !logged().contains(&*disk.to_string_lossy()) {
        assert!(Instant::now() < deadline, "it waits without a word: {}", logged());
        thread::sleep(POLL_INTERVAL);
    }
    println!("a producer and a full disk | {}", logged().trim_end());
    waiting.kill().unwrap();
    waiting.wait().unwrap();

    // Metadata changes and deletions still work, and the freed space is used again.
    run(command(&["topics", "delete", "clicks"]));
    let [on_small, _] = create(&mut at_large, "orders");
    while produce(&mut at_small, "orders", on_small).error_code != 0 {
        assert!(
            Instant::now() < deadline,
            "it never takes records again:\n{}",
            small.log()
        );
        thread::sleep(POLL_INTERVAL);
    }

    // If another broker has a replica, it takes over the leadership, and no produce request is rejected.
    run(command(&[
        "topics",
        "create",
        "safe",
        "--partitions",
        "2",
        "--replication-factor",
        "2",
    ]));
    let keep_free = |bytes: u64| {
        let reserve = format!("ottla.disk.reserve.bytes={bytes}");
        run(command(&["configs", "alter", "--broker", "1", "--set", &reserve]));
    };
    let wait_for = |what: &str, holds: &dyn Fn(&Value) -> bool| {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while !describe(command, "safe").iter().all(holds) {
            assert!(Instant::now() < deadline, "{what}: not in time");
            thread::sleep(POLL_INTERVAL);
        }
    };
    let in_sync = |row: &Value| row["isr"].as_array().unwrap().len();
    wait_for("both in sync", &|row| in_sync(row) == 2);
    keep_free(2 * DISK);
    wait_for("broker 2 alone", &|row| row["leader"] == 2 && in_sync(row) == 1);
    assert_eq!(produce(&mut at_large, "safe", 0).error_code, 0);
    keep_free(0);
    wait_for("broker 1 is back", &|row| in_sync(row) == 2);
}
