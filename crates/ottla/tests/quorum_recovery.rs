//! `ottla quorum recover` after controllers were lost, restored from a backup, or recovered more than once.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

#[path = "support/mod.rs"]
mod support;

use std::{
    collections::BTreeMap,
    fs::{self, File},
    path::PathBuf,
    process::Command,
    time::Duration,
};

use support::{
    free_port,
    server_node::{ServerNode, broker_properties, controller_properties, loopback, ottla, properties},
};

const TIMEOUT: Duration = Duration::from_secs(60);
const CONTROLLERS: [i32; 3] = [101, 102, 103];

/// Brokers from 1 on and controllers from 101 on, each with its own directory.
struct Cluster {
    nodes: BTreeMap<i32, ServerNode>,
    ports: BTreeMap<i32, u16>,
    dir: tempfile::TempDir,
}

impl Cluster {
    /// Starts these nodes, and waits until they are ready.
    fn new(brokers: &[i32], controllers: &[i32]) -> Self {
        let all = [controllers, brokers].concat();
        let mut cluster = Self {
            nodes: BTreeMap::new(),
            ports: all.iter().map(|&id| (id, free_port())).collect(),
            dir: tempfile::tempdir().unwrap(),
        };
        for id in controllers {
            cluster.format(*id);
        }
        cluster.start(&all);
        cluster.wait_until_ready(&all);
        cluster
    }

    fn disk(&self, id: i32) -> PathBuf {
        self.dir.path().join(format!("disk-{id}"))
    }

    fn settings(&self, id: i32) -> Vec<(&'static str, String)> {
        let voters = self
            .ports
            .range(101..)
            .map(|(id, port)| format!("{id}@127.0.0.1:{port}"));
        let voters = voters.collect::<Vec<_>>().join(",");
        let role = if id < 100 {
            broker_properties
        } else {
            controller_properties
        };
        let mut settings = role(id, self.ports[&id], &voters, &self.disk(id));
        let more = [
            // A busy machine is no reason to fence a broker.
            ("broker.session.timeout.ms", "60000"),
            ("offsets.topic.num.partitions", "1"),
            ("group.initial.rebalance.delay.ms", "0"),
            (
                "authorizer.class.name",
                "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            ),
            ("super.users", "User:ANONYMOUS"),
        ];
        settings.extend(more.map(|(key, value)| (key, value.to_owned())));
        settings
    }

    fn config(&self, id: i32) -> String {
        let path = self.dir.path().join(format!("{id}.properties"));
        fs::write(&path, properties(&self.settings(id))).unwrap();
        path.display().to_string()
    }

    fn format(&self, id: i32) {
        succeed(ottla(&[
            "format",
            "--cluster-id",
            "recovered",
            "--config",
            &self.config(id),
        ]));
    }

    fn start(&mut self, ids: &[i32]) {
        for &id in ids {
            let node = ServerNode::start(self.dir.path(), &id.to_string(), &self.settings(id));
            self.nodes.insert(id, node);
        }
    }

    fn kill(&mut self, ids: &[i32]) {
        for id in ids {
            self.nodes.remove(id).unwrap().kill();
        }
    }

    fn wipe(&self, ids: &[i32]) {
        for &id in ids {
            fs::remove_dir_all(self.disk(id)).unwrap();
        }
    }

    fn wait_until_ready(&mut self, ids: &[i32]) {
        for id in ids {
            let address = loopback(self.ports[id]);
            self.nodes.get_mut(id).unwrap().expect_ready(address, TIMEOUT);
        }
    }

    fn wait_for_log(&mut self, id: i32, text: &str) {
        self.nodes
            .get_mut(&id)
            .unwrap()
            .expect_log(TIMEOUT, text, |log| log.contains(text));
    }

    fn command(&self, line: &str) -> Command {
        let mut command = ottla(&line.split(' ').collect::<Vec<_>>());
        command.env("OTTLA_BOOTSTRAP_SERVER", loopback(self.ports[&1]).to_string());
        command
    }

    fn run(&self, line: &str) -> String {
        succeed(self.command(line))
    }

    fn run_with_input(&self, line: &str, input: &str) {
        let path = self.dir.path().join("input");
        fs::write(&path, input).unwrap();
        let mut command = self.command(line);
        command.stdin(File::open(path).unwrap());
        succeed(command);
    }

    fn create_with_records(&self, topic: &str) {
        self.run(&format!(
            "topics create {topic} --partitions 1 --replication-factor 1"
        ));
        self.run_with_input(&format!("produce {topic}"), "a\nb\nc\n");
    }

    fn assert_records(&self, topic: &str) {
        assert_eq!(
            self.run(&format!("consume {topic} --from-beginning --exit")),
            "a\nb\nc\n"
        );
    }

    /// Recovers the quorum on a controller. Returns the command's report.
    fn recover(&self, id: i32, more: &[&str]) -> String {
        let mut command = ottla(&["quorum", "recover", "--yes", "--config", &self.config(id)]);
        let output = command.args(more).output().unwrap();
        let report = String::from_utf8(output.stderr).unwrap();
        println!("{report}");
        assert!(output.status.success(), "{report}");
        report
    }
}

fn succeed(mut command: Command) -> String {
    let output = command.output().unwrap();
    assert!(
        output.status.success(),
        "{command:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn everything_is_back_after_all_controllers_lost_their_disks() {
    let mut cluster = Cluster::new(&[1, 2], &CONTROLLERS);
    cluster.create_with_records("orders");
    cluster.run("consume orders --group billing --from-beginning --exit");
    cluster.run_with_input("users set-password alice", "a long password\n");
    cluster.run("acls add --principal User:alice --operation read --topic orders");
    let state = |cluster: &Cluster| ["topics list", "users list", "acls list"].map(|line| cluster.run(line));
    let before = state(&cluster);
    cluster.kill(&[101, 102, 103, 1, 2]);
    cluster.wipe(&CONTROLLERS);

    // Nothing names the brokers: the command finds one, and that one's metadata names the other.
    cluster.start(&[1]);
    cluster.wait_for_log(1, "listening for clients");
    let report = cluster.recover(102, &[]);
    assert!(report.contains("No response from broker 2"), "{report}");
    cluster.start(&[102, 2]);
    cluster.wait_until_ready(&[1, 2]);

    assert_eq!(state(&cluster), before);
    cluster.assert_records("orders");
    cluster.run_with_input("produce orders", "d\n");
    assert_eq!(
        cluster.run("consume orders --group billing --from-beginning --exit"),
        "d\n"
    );
}

#[test]
fn brokers_outrank_a_controller_that_was_restored_and_ran_again() {
    let mut cluster = Cluster::new(&[1], &[101]);
    let backup = cluster.dir.path().join("backup");
    cluster.kill(&[101]);
    let mut copy = Command::new("cp");
    copy.arg("-a").args([&cluster.disk(101), &backup]);
    succeed(copy);
    cluster.start(&[101]);
    cluster.wait_until_ready(&[101]);
    cluster.create_with_records("newer");
    cluster.kill(&[101]);
    cluster.wipe(&[101]);
    fs::rename(backup, cluster.disk(101)).unwrap();

    // Each start raises the restored controller's epoch, beyond the broker's.
    for _ in 0..3 {
        cluster.start(&[101]);
        cluster.wait_until_ready(&[101]);
        cluster.wait_for_log(1, "does not follow the quorum");
        cluster.kill(&[101]);
    }
    cluster.kill(&[1]);
    let report = cluster.recover(101, &["--log-dir", cluster.disk(1).to_str().unwrap()]);
    assert!(report.contains("broker 1 (read from disk)"), "{report}");
    cluster.start(&[101, 1]);
    cluster.wait_until_ready(&[1]);
    cluster.assert_records("newer");
}

#[test]
fn a_recovery_stays_inactive_if_the_old_quorum_has_returned() {
    let mut cluster = Cluster::new(&[1], &CONTROLLERS);
    cluster.kill(&CONTROLLERS);
    cluster.recover(103, &[]);
    cluster.start(&[101, 102]);
    cluster.wait_until_ready(&[101, 102]);
    cluster.create_with_records("newer");

    cluster.start(&[103]);
    cluster.wait_for_log(103, "broker 1 has applied metadata that this recovery lacks");
    cluster.assert_records("newer");
    cluster.create_with_records("the-old-quorum-still-works");
}

#[test]
fn of_two_recoveries_one_becomes_active_and_a_later_one_replaces_it() {
    let mut cluster = Cluster::new(&[1, 2], &CONTROLLERS);
    cluster.create_with_records("first");
    cluster.kill(&[101, 102, 103, 1, 2]);
    cluster.recover(102, &[]);
    cluster.recover(103, &[]);

    // Each controller meets another half of the brokers.
    for (controller, broker, missing) in [(102, 1, "broker 2"), (103, 2, "broker 1")] {
        cluster.start(&[controller, broker]);
        cluster.wait_for_log(controller, &format!("no response from {missing}."));
        cluster.kill(&[controller, broker]);
    }
    cluster.start(&[102, 1, 2]);
    cluster.wait_until_ready(&[1, 2]);
    cluster.create_with_records("second");
    cluster.kill(&[102]);
    cluster.start(&[103]);
    cluster.wait_for_log(103, "so this controller stays inactive");

    cluster.kill(&[103]);
    cluster.recover(103, &[]);
    cluster.start(&[103]);
    cluster.wait_for_log(103, "the brokers have accepted the recovery");
    cluster.wait_until_ready(&[103]);
    cluster.create_with_records("third");
    // Only the brokers can tell the first recovered controller that it was replaced.
    cluster.kill(&[103]);
    cluster.start(&[102]);
    cluster.wait_for_log(102, "no longer votes");
    cluster.start(&[103]);
    cluster.wait_until_ready(&[103, 1, 2]);
    for topic in ["first", "second", "third"] {
        cluster.assert_records(topic);
    }
}

#[test]
fn a_running_minority_is_no_obstacle_and_its_metadata_is_read() {
    let mut cluster = Cluster::new(&[1], &CONTROLLERS);
    cluster.create_with_records("orders");
    // A follower is left, which keeps naming the lost leader.
    let status = cluster.run("quorum status");
    let follower = status.lines().find(|line| line.contains("follower")).unwrap();
    let follower: i32 = follower.split_whitespace().next().unwrap().parse().unwrap();
    let lost: Vec<i32> = CONTROLLERS.into_iter().filter(|&id| id != follower).collect();
    cluster.kill(&lost);
    cluster.wipe(&lost);

    let report = cluster.recover(lost[0], &[]);
    assert!(
        report.contains(&format!("controller {follower}: metadata up to")),
        "{report}"
    );
    cluster.start(&lost[..1]);
    cluster.wait_for_log(follower, "the quorum was recovered");
    cluster.create_with_records("later");
    cluster.assert_records("orders");
}
