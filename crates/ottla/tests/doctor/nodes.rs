//! Nodes that are down, or whose machines have a problem.

use std::{fs, net::TcpStream, path::PathBuf, process::Command, thread, time::Instant};

use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};

use super::cluster::{DoctorCluster, create_topic};
use super::run::{WAIT_TIMEOUT, doctor, expect};
use harness::server_node::{Descriptors, client, loopback, ottla};
use harness::{batch, free_port, topic_name};

#[test]
fn a_partition_below_min_isr_is_reported() {
    let (cluster, port) = (DoctorCluster::with_controllers(1), free_port());
    let mut brokers = [cluster.broker(1, port, &[]), cluster.broker(2, free_port(), &[])];
    create_topic(port, "orders", 2);
    expect(&mut doctor(loopback(port)), &[]);

    brokers[1].kill();
    expect(
        &mut doctor(loopback(port)),
        &[
            "min-isr: orders-0 refuses acks=all: 1 in sync, 2 needed; broker 2 is missing.",
            "broker: Broker 2 is down.",
            "unchecked: broker 2: the broker is fenced and does not respond",
        ],
    );
}

/// Runs the first command that `advice` recommends.
fn follow(advice: &str, port: u16, more: &[&str]) {
    let command = advice
        .split('`')
        .find_map(|part| part.strip_prefix("ottla "))
        .unwrap();
    run_until_it_succeeds(port, &[command.split(' ').collect(), more.to_vec()].concat());
}

fn run_until_it_succeeds(port: u16, arguments: &[&str]) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let mut command = ottla(arguments);
        let output = command
            .env("OTTLA_BOOTSTRAP_SERVER", loopback(port).to_string())
            .output()
            .unwrap();
        if output.status.success() {
            return;
        }
        assert!(Instant::now() < deadline, "{arguments:?}: {output:?}");
    }
}

#[test]
fn the_recommended_command_recovers_a_partition_whose_only_broker_is_gone() {
    let (cluster, first, port) = (DoctorCluster::with_controllers(1), free_port(), free_port());
    let mut gone = cluster.broker(1, first, &[]);
    create_topic(first, "orders", 1);
    let _other = cluster.broker(2, port, &[]);
    gone.kill();
    let down = ["broker: Broker 1 is down.", "unchecked: broker 1: …"];
    let offline = "partition: Topic orders has no leader for partition 0: …";
    let advice = expect(&mut doctor(loopback(port)), &[offline, down[0], down[1]]);
    assert!(advice.starts_with("Start broker 1, which is down."), "{advice}");
    assert!(advice.contains("first run `ottla brokers unregister"), "{advice}");
    run_until_it_succeeds(port, &["brokers", "unregister", "1"]);
    follow(&advice, port, &["--yes"]);
    expect(&mut doctor(loopback(port)), &[]);
}

#[test]
fn the_recommended_command_removes_a_throttle_that_holds_a_replica_back() {
    let (cluster, port) = (DoctorCluster::with_controllers(1), free_port());
    let _leader = cluster.broker(1, port, &[]);
    let mut follower = cluster.broker(2, free_port(), &[]);
    create_topic(port, "orders", 2);
    for change in [
        "--topic orders --set min.insync.replicas=1 --set follower.replication.throttled.replicas=*",
        "--broker 2 --set follower.replication.throttled.rate=0",
    ] {
        run_until_it_succeeds(
            port,
            &format!("configs alter {change}").split(' ').collect::<Vec<_>>(),
        );
    }
    follower.kill();
    let behind = "partition: Not all replicas of partition 0 of orders are in sync.";
    expect(
        &mut doctor(loopback(port)),
        &["broker: Broker 2 is down.", behind, "unchecked: broker 2: …"],
    );
    // More than the follower fetches before the throttle applies.
    let (mut producer, request) = (client(port), produce_request("orders", &vec![0; 900_000]));
    let (mut appended, deadline) = (0, Instant::now() + WAIT_TIMEOUT);
    while appended < 40 {
        let response = producer.call(12, &request);
        appended += i32::from(response.responses[0].partition_responses[0].error_code == 0);
        assert!(Instant::now() < deadline, "{response:?}");
    }
    let _follower = cluster.spawn_broker(ottla(&["server"]), 2, free_port(), &[]);
    let advice = expect(&mut doctor(loopback(port)), &[behind]);
    assert!(
        advice.contains("follower.replication.throttled.rate=0"),
        "{advice}"
    );
    follow(&advice, port, &[]);
    expect(&mut doctor(loopback(port)), &[]);
}

#[test]
fn two_voters_are_reported() {
    let (cluster, port) = (DoctorCluster::with_controllers(2), free_port());
    let _broker = cluster.broker(1, port, &[]);
    let even =
        "quorum: The controller quorum has an even number of voters (101, 102) and tolerates no failure.";
    expect(&mut doctor(loopback(port)), &[even]);
}

#[test]
fn a_lost_quorum_is_reported() {
    let (mut cluster, port) = (DoctorCluster::with_controllers(3), free_port());
    let _broker = cluster.broker(1, port, &[]);
    cluster.controllers.kill(&[102, 103]);
    let next_steps = expect(
        &mut doctor(loopback(port)),
        &["quorum: 1 of 3 controllers answers, 2 needed."],
    );
    assert!(
        next_steps.starts_with("Start or reconnect controller 102 ("),
        "{next_steps}"
    );
    assert!(next_steps.contains("and controller 103 ("), "{next_steps}");
}

/// Debian's libfaketime, on any architecture.
fn faketime() -> PathBuf {
    let folders = fs::read_dir("/usr/lib").unwrap().flatten();
    folders
        .map(|entry| entry.path().join("faketime/libfaketime.so.1"))
        .find(|library| library.exists())
        .expect("libfaketime is missing (Debian: apt-get install faketime)")
}

#[test]
#[ignore = "needs libfaketime; the suite `rust-tools` runs it"]
fn a_full_disk_many_open_files_and_clock_skew_are_reported() {
    let (cluster, port) = (DoctorCluster::with_controllers(1), free_port());
    let crowded = cluster.broker(1, port, &[]);
    crowded.limit_descriptors(Descriptors::AtMost(600));
    let _connections: Vec<_> = (0..480)
        .map(|_| TcpStream::connect(loopback(port)).unwrap())
        .collect();
    let _full = cluster.broker(
        2,
        free_port(),
        &[&format!("ottla.disk.reserve.bytes={}", 1_u64 << 60)],
    );
    let mut server = ottla(&["server"]);
    server
        .env("LD_PRELOAD", faketime())
        .env("FAKETIME", "+10m")
        .env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
    let _ahead = cluster.broker_by(server, 3, free_port(), &[]);
    expect(
        &mut doctor(loopback(port)),
        &[
            "disk: Broker 2 rejects writes to … is full: … bytes are free, and ottla.disk.reserve.bytes reserves ….",
            "file-limit: Broker 1 has … of 600 files open.",
            "clock: The clock of broker 3 is 10 min ahead of the cluster's.",
        ],
    );
}

#[test]
#[ignore = "needs user namespaces; the suite `rust-tmpfs` runs it"]
fn a_filling_disk_is_reported() {
    let (cluster, port) = (DoctorCluster::with_controllers(1), free_port());
    let disk = cluster.dir().join("1");
    fs::create_dir(&disk).unwrap();
    let on_small_disk = |arguments: &[&str]| {
        let mut command = Command::new("unshare");
        let script = r#"mount -t tmpfs -o size=256m tmpfs "$0" && exec "$@""#;
        command
            .args(["--map-root-user", "--mount", "sh", "-c", script])
            .arg(&disk)
            .args(arguments);
        command
    };
    let server = on_small_disk(&[env!("CARGO_BIN_EXE_ottla"), "server"]);
    let _broker = cluster.broker_by(server, 1, port, &["log.retention.check.interval.ms=150"]);
    create_topic(port, "logs", 1);

    let expected = "disk: The disk under … of broker 1 is full in …; largest topic: logs.";
    let found = thread::spawn(move || expect(&mut doctor(loopback(port)), &[expected]));
    let request = produce_request("logs", &[0; 512]);
    let mut producer = client(port);
    while !found.is_finished() {
        producer.call(12, &request);
    }
    assert!(found.join().unwrap().contains("retention.bytes of logs"));
}

fn produce_request(topic: &str, value: &[u8]) -> ProduceRequest {
    let partition = PartitionProduceData::default().with_records(Some(batch(&[value])));
    let topic = TopicProduceData::default()
        .with_name(topic_name(topic))
        .with_partition_data(vec![partition]);
    ProduceRequest::default()
        .with_acks(1)
        .with_timeout_ms(30_000)
        .with_topic_data(vec![topic])
}
