//! Replicas move off a permanently lost broker and a decommissioned one while a producer writes. No record is rejected
//! or lost.

use std::{
    collections::BTreeSet,
    fs,
    io::{BufRead, BufReader, Write},
    path::Path,
    process::{Child, ChildStdin, Stdio},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use harness::{Cluster, wait_until};
use serde_json::{Value, json};

/// The timeout for one step, allowing for a busy machine.
const WAIT_TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const TOPIC: &str = "orders";

/// Finds one of the topic's partition directories in a broker's log directory.
fn directory_of(broker: &Path, topic: &str) -> Option<String> {
    let names = fs::read_dir(broker)
        .unwrap()
        .map(|entry| entry.unwrap().file_name());
    let names = names.map(|name| name.into_string().unwrap());
    names.into_iter().find(|name| name.starts_with(topic))
}

/// Waits until every partition has three replicas in sync, and none on this broker.
fn wait_until_replicated_without(cluster: &Cluster, broker: i32) {
    let is_replicated = |row: &Value| {
        let in_sync = row["isr"].as_array().unwrap();
        in_sync.len() == 3
            && row["replicas"].as_array().unwrap().len() == 3
            && !in_sync.contains(&broker.into())
    };
    wait_until(&format!("no replica is left on broker {broker}"), || {
        cluster
            .rows(&format!("topics describe {TOPIC}"))
            .iter()
            .all(is_replicated)
    });
}

/// A producer that writes one number per line until it is stopped.
struct Writer {
    producer: Child,
    writes: JoinHandle<(u64, ChildStdin)>,
    stop: Arc<AtomicBool>,
}

impl Writer {
    fn start(cluster: &Cluster) -> Self {
        let mut producer = cluster.command(&format!("produce {TOPIC}"));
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
                thread::sleep(Duration::from_millis(20));
            }
            (count, lines)
        });
        Self {
            producer,
            writes,
            stop,
        }
    }

    /// Stops the producer and returns its line count. Every line must have been acknowledged.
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
    let read = cluster.run(&format!("consume {TOPIC} --from-beginning --exit"));
    let read: BTreeSet<u64> = read.lines().map(|line| line.parse().unwrap()).collect();
    (0..count).filter(|number| !read.contains(number)).collect()
}

#[test]
fn replicas_leave_a_lost_broker_and_a_decommissioned_one() {
    let mut cluster = Cluster::new(&[1, 2, 3, 4, 5, 101])
        .with(&[("ottla.replica.recovery.delay.ms", "1000")])
        .started();
    cluster.run(&format!(
        "topics create {TOPIC} --partitions 4 --replication-factor 3"
    ));
    let writer = Writer::start(&cluster);

    cluster.kill(&[5]);
    wait_until_replicated_without(&cluster, 5);
    let output = cluster.run("brokers decommission 4");
    assert!(output.contains("broker 4 is now unregistered"), "{output}");
    wait_until_replicated_without(&cluster, 4);
    let refused = cluster.command("brokers drain 3").output().unwrap();
    let refused = String::from_utf8(refused.stderr).unwrap();
    assert!(
        refused.contains(TOPIC),
        "there are no others for its replicas: {refused}"
    );

    // The lost broker returns, and its copies of the partitions are no longer needed.
    cluster.start(&[5]);
    cluster.wait_until_ready(&[5]);
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while let Some(left) = directory_of(&cluster.log_dir(5), TOPIC) {
        assert!(Instant::now() < deadline, "{left} stays");
        thread::sleep(POLL_INTERVAL);
    }

    let count = writer.end();
    assert_eq!(missing(&cluster, count), Vec::<u64>::new(), "of {count}");

    commands_say_why_a_replica_cannot_move(&mut cluster);
}

/// Broker 5 dies with the only replica of a partition. This shares the cluster above, which takes long to start.
fn commands_say_why_a_replica_cannot_move(cluster: &mut Cluster) {
    let reassign = |to| format!("partitions reassign --topic single --partition 0 --to {to}");
    let describe = |cluster: &Cluster| -> Value {
        serde_json::from_str(&cluster.run("topics describe single --output json")).unwrap()
    };
    cluster.run("topics create single --partitions 1 --replication-factor 1");
    cluster.run(&reassign("5"));
    wait_until("the replica is on broker 5", || {
        describe(cluster)[0]["replicas"] == json!([5])
    });
    let is_pinned = |cluster: &Cluster| cluster.run("balance status").contains("pinned");
    wait_until("the partition is pinned", || is_pinned(cluster));
    cluster.run("partitions unpin single");
    wait_until("the partition is unpinned", || !is_pinned(cluster));

    cluster.kill(&[5]);
    let reason = "the partition has no leader to copy from";
    wait_until("the balancer gives the reason", || {
        cluster.run("balance status").contains(reason)
    });
    let mut waiting = cluster.command("brokers decommission 5");
    let mut waiting = waiting.stdout(Stdio::piped()).spawn().unwrap();
    let lines = BufReader::new(waiting.stdout.take().unwrap()).lines();
    let printed: Vec<String> = lines.take(2).map(Result::unwrap).collect();
    waiting.kill().unwrap();
    waiting.wait().unwrap();
    assert!(
        printed[1].starts_with(&format!("single-0 cannot move: {reason}")),
        "{printed:?}"
    );

    let doctor = cluster.command("doctor --interval 1").output().unwrap();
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

#[test]
fn a_broker_finishes_the_cleanup_of_moved_replicas_after_crashes() {
    const PARTITIONS: usize = 40;
    let mut cluster = Cluster::new(&[1, 2, 101])
        .with(&[("ottla.balance.enable", "false")])
        .started();
    let move_to = |cluster: &Cluster, replicas: Value| {
        let moved = |index| json!({"topic": TOPIC, "partition": index, "replicas": replicas});
        let plan = json!({"version": 1, "partitions": (0..PARTITIONS).map(moved).collect::<Vec<_>>()});
        cluster.run(&format!(
            "partitions reassign --plan {}",
            cluster.write("plan.json", &plan.to_string())
        ));
        wait_until("the reassignment is complete", || {
            let rows = cluster.rows(&format!("topics describe {TOPIC}"));
            rows.iter().all(|row| row["replicas"] == replicas)
        });
    };
    cluster.run(&format!(
        "topics create {TOPIC} --partitions {PARTITIONS} --replication-factor 2"
    ));
    cluster.stop(2);
    move_to(&cluster, json!([1]));
    let log_dir = cluster.log_dir(2);
    let copies = || {
        let names = fs::read_dir(&log_dir)
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap());
        names
            .filter(|name| name.starts_with(TOPIC) && !name.ends_with("-delete"))
            .count()
    };
    assert_eq!(copies(), PARTITIONS);
    // Undoing the renames stands for a power failure just after the broker stored the new metadata.
    let saved = cluster.dir().join("saved");
    let copy = std::process::Command::new("cp")
        .arg("-a")
        .args([&log_dir, &saved])
        .status();
    assert!(copy.unwrap().success());
    cluster.start(&[2]);
    wait_until("the cleanup has begun", || copies() < PARTITIONS);
    cluster.kill(&[2]);
    for file in ["applied-metadata", "last-metadata"] {
        fs::copy(log_dir.join(file), saved.join(file)).unwrap();
    }
    fs::remove_dir_all(&log_dir).unwrap();
    fs::rename(&saved, &log_dir).unwrap();
    cluster.start(&[2]);
    wait_until("the cleanup has begun again", || copies() < PARTITIONS);
    cluster.kill(&[2]);
    cluster.start(&[2]);
    wait_until("every old copy is deleted", || copies() == 0);
}
