//! `ottla quorum recover` after controllers were lost, restored from a backup, or recovered more than once.

use std::fs;
use std::process::Command;

use harness::server_node::ottla;
use harness::{Cluster, attempt, succeed};

const CONTROLLERS: [i32; 3] = [101, 102, 103];
const SETTINGS: &[(&str, &str)] = &[
    // A busy machine must not get a broker fenced.
    ("broker.session.timeout.ms", "60000"),
    ("offsets.topic.num.partitions", "1"),
    ("group.initial.rebalance.delay.ms", "0"),
    (
        "authorizer.class.name",
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    ),
    ("super.users", "User:ANONYMOUS"),
];

fn start_cluster(brokers: &[i32], controllers: &[i32]) -> Cluster {
    Cluster::new(&[brokers, controllers].concat())
        .with(SETTINGS)
        .started()
}

fn run_with_input(cluster: &Cluster, line: &str, input: &str) {
    succeed(cluster.command(line).stdin(cluster.input(input)));
}

fn create_with_records(cluster: &Cluster, topic: &str) {
    cluster.run(&format!(
        "topics create {topic} --partitions 1 --replication-factor 1"
    ));
    run_with_input(cluster, &format!("produce {topic}"), "a\nb\nc\n");
}

fn assert_records(cluster: &Cluster, topic: &str) {
    assert_eq!(
        cluster.run(&format!("consume {topic} --from-beginning --exit")),
        "a\nb\nc\n"
    );
}

/// Recovers the quorum on a controller, and returns the command's report.
fn recover(cluster: &Cluster, id: i32, more: &[&str]) -> String {
    let (recovered, report) =
        attempt(ottla(&["quorum", "recover", "--yes", "--config", &cluster.config(id)]).args(more));
    assert!(recovered, "{report}");
    report
}

#[test]
fn all_metadata_is_recovered_after_all_controllers_lose_their_disks() {
    let mut cluster = start_cluster(&[1, 2], &CONTROLLERS);
    create_with_records(&cluster, "orders");
    cluster.run("consume orders --group billing --from-beginning --exit");
    run_with_input(&cluster, "users set-password alice", "a long password\n");
    cluster.run("acls add --principal User:alice --operation read --topic orders");
    let state = |cluster: &Cluster| ["topics list", "users list", "acls list"].map(|line| cluster.run(line));
    let before = state(&cluster);
    cluster.kill(&[101, 102, 103, 1, 2]);
    cluster.wipe(&CONTROLLERS);

    // No metadata lists the brokers. The command discovers one, whose metadata lists the other.
    cluster.start(&[1]);
    cluster.wait_for_log(1, "listening for clients");
    let report = recover(&cluster, 102, &[]);
    assert!(report.contains("No response from broker 2"), "{report}");
    cluster.start(&[102, 2]);
    cluster.wait_until_ready(&[1, 2]);

    assert_eq!(state(&cluster), before);
    assert_records(&cluster, "orders");
    run_with_input(&cluster, "produce orders", "d\n");
    assert_eq!(
        cluster.run("consume orders --group billing --from-beginning --exit"),
        "d\n"
    );
}

#[test]
fn broker_metadata_outranks_a_controller_restored_from_backup() {
    let mut cluster = start_cluster(&[1], &[101]);
    let backup = cluster.dir().join("backup");
    cluster.kill(&[101]);
    let mut copy = Command::new("cp");
    copy.arg("-a").args([&cluster.log_dir(101), &backup]);
    succeed(&mut copy);
    cluster.start(&[101]);
    cluster.wait_until_ready(&[101]);
    create_with_records(&cluster, "newer");
    cluster.kill(&[101]);
    cluster.wipe(&[101]);
    fs::rename(backup, cluster.log_dir(101)).unwrap();

    // Each start raises the restored controller's epoch, beyond the broker's.
    for _ in 0..3 {
        cluster.start(&[101]);
        cluster.wait_until_ready(&[101]);
        cluster.wait_for_log(1, "rejects the controller quorum's metadata");
        cluster.kill(&[101]);
    }
    cluster.kill(&[1]);
    let report = recover(
        &cluster,
        101,
        &["--log-dir", cluster.log_dir(1).to_str().unwrap()],
    );
    assert!(report.contains("broker 1 (read from disk)"), "{report}");
    cluster.start(&[101, 1]);
    cluster.wait_until_ready(&[1]);
    assert_records(&cluster, "newer");
}

#[test]
fn a_recovery_stays_inactive_if_the_old_quorum_has_returned() {
    let mut cluster = start_cluster(&[1], &CONTROLLERS);
    cluster.kill(&CONTROLLERS);
    recover(&cluster, 103, &[]);
    cluster.start(&[101, 102]);
    cluster.wait_until_ready(&[101, 102]);
    create_with_records(&cluster, "newer");

    cluster.start(&[103]);
    cluster.wait_for_log(103, "broker 1 has applied metadata that this recovery lacks");
    assert_records(&cluster, "newer");
    create_with_records(&cluster, "the-old-quorum-still-works");
}

#[test]
fn of_two_recoveries_one_becomes_active_and_a_later_one_replaces_it() {
    let mut cluster = start_cluster(&[1, 2], &CONTROLLERS);
    create_with_records(&cluster, "first");
    cluster.kill(&[101, 102, 103, 1, 2]);
    // A follower may have been killed before it stored the last record that a broker applied.
    let [first, second] = [1, 2].map(|id| cluster.log_dir(id).display().to_string());
    for controller in [102, 103] {
        recover(&cluster, controller, &["--log-dir", &first, "--log-dir", &second]);
    }

    // Each controller reaches a different half of the brokers.
    for (controller, broker, missing) in [(102, 1, "broker 2"), (103, 2, "broker 1")] {
        cluster.start(&[controller, broker]);
        cluster.wait_for_log(controller, &format!("no response from {missing}."));
        cluster.kill(&[controller, broker]);
    }
    cluster.start(&[102, 1, 2]);
    cluster.wait_until_ready(&[1, 2]);
    create_with_records(&cluster, "second");
    cluster.kill(&[102]);
    cluster.start(&[103]);
    cluster.wait_for_log(103, "so this controller stays inactive");

    cluster.kill(&[103]);
    recover(&cluster, 103, &[]);
    cluster.start(&[103]);
    cluster.wait_for_log(103, "the brokers have accepted the recovery");
    cluster.wait_until_ready(&[103]);
    create_with_records(&cluster, "third");
    // Only the brokers can tell the first recovered controller that it was replaced.
    cluster.kill(&[103]);
    cluster.start(&[102]);
    cluster.wait_for_log(102, "no longer votes");
    cluster.start(&[103]);
    cluster.wait_until_ready(&[103, 1, 2]);
    for topic in ["first", "second", "third"] {
        assert_records(&cluster, topic);
    }
}

#[test]
fn recovery_reads_the_metadata_of_a_running_minority() {
    let mut cluster = start_cluster(&[1], &CONTROLLERS);
    create_with_records(&cluster, "orders");
    // A follower is left, which keeps naming the lost leader.
    let status = cluster.run("quorum status");
    let follower = status.lines().find(|line| line.contains("follower")).unwrap();
    let follower: i32 = follower.split_whitespace().next().unwrap().parse().unwrap();
    let lost: Vec<i32> = CONTROLLERS.into_iter().filter(|&id| id != follower).collect();
    cluster.kill(&lost);
    cluster.wipe(&lost);

    let report = recover(&cluster, lost[0], &[]);
    assert!(
        report.contains(&format!("controller {follower}: metadata up to")),
        "{report}"
    );
    cluster.start(&lost[..1]);
    cluster.wait_for_log(follower, "the quorum was recovered");
    create_with_records(&cluster, "later");
    assert_records(&cluster, "orders");
}
