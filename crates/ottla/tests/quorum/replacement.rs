//! Replacing controllers while a producer writes, and recovering the quorum after most controllers are lost.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

use harness::server_node::{client, ottla};
use harness::{Cluster, attempt, batch, free_port, topic_name, wait_until};
use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};

const VERSION: i16 = 12;
const TOPIC: &str = "kept";
const VOTERS: &str = "controller.quorum.voters";

/// Broker 1 and controllers 101 to 103, with the topic. A busy machine must not get the broker fenced.
fn start_cluster() -> Cluster {
    let cluster = Cluster::new(&[1, 101, 102, 103])
        .with(&[("broker.session.timeout.ms", "60000")])
        .started();
    cluster.run(&format!("topics create {TOPIC} --partitions 1"));
    cluster
}

fn voters(cluster: &Cluster) -> Vec<i64> {
    let rows = cluster.rows("quorum status");
    let voters = rows.iter().filter(|row| row["role"] != "observer");
    voters.map(|row| row["node"].as_i64().unwrap()).collect()
}

/// Formats and starts a controller, and makes it a voter in place of `old`.
fn replace(cluster: &mut Cluster, old: i32, new: i32) {
    cluster.format(new, &[]);
    cluster.start(&[new]);
    cluster.wait_for_log(new, "controller listening");
    cluster.run(&format!("quorum replace {old} {}", cluster.address(new)));
}

/// Produces consecutive numbers with acks=all until `stop`. Every request must succeed.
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
        let response = client.call(VERSION, &request);
        let partition = &response.responses[0].partition_responses[0];
        assert_eq!(partition.error_code, 0, "record {number}: {partition:?}");
        sent.fetch_add(1, Ordering::Relaxed);
    }
}

fn wait_for_more(sent: &AtomicU64) {
    let before = sent.load(Ordering::Relaxed);
    wait_until("more records are acknowledged", || {
        sent.load(Ordering::Relaxed) >= before + 10
    });
}

fn assert_all_readable(cluster: &Cluster, sent: &AtomicU64) {
    let read = cluster.run(&format!("consume {TOPIC} --from-beginning --exit"));
    let expected: Vec<String> = (0..sent.load(Ordering::Relaxed)).map(|n| n.to_string()).collect();
    assert_eq!(read.lines().collect::<Vec<_>>(), expected);
}

#[test]
fn three_controllers_are_replaced_under_load() {
    let mut cluster = start_cluster();
    let (port, sent, stop) = (cluster.port(1), AtomicU64::new(0), AtomicBool::new(false));
    thread::scope(|scope| {
        let producer = scope.spawn(|| produce(port, &sent, &stop));
        for (old, new) in (101..104).zip(104..) {
            wait_for_more(&sent);
            cluster.assign_port(new, free_port());
            replace(&mut cluster, old, new);
            cluster.kill(&[old]);
        }
        wait_for_more(&sent);
        stop.store(true, Ordering::Relaxed);
        producer.join().unwrap();
    });
    assert_eq!(voters(&cluster), [104, 105, 106]);

    // The broker restarts with a file that names only the old controllers.
    cluster.start(&[1]);
    cluster.wait_until_ready(&[1]);
    assert_all_readable(&cluster, &sent);

    // A controller with a new disk votes again once it has replaced itself.
    cluster.kill(&[105]);
    cluster.wipe(&[105]);
    replace(&mut cluster, 105, 105);
    cluster.wait_until_ready(&[105]);
    cluster.kill(&[104]);
    cluster.run("topics create later");
    assert_eq!(voters(&cluster), [104, 105, 106]);
}

#[test]
fn the_quorum_is_recovered_from_one_surviving_controller() {
    let mut cluster = start_cluster();
    let config = cluster.config(103);
    let recover = |more: &[&str]| attempt(ottla(&["quorum", "recover", "--config", &config]).args(more));

    let (port, sent, stop) = (cluster.port(1), AtomicU64::new(0), AtomicBool::new(false));
    thread::scope(|scope| {
        let producer = scope.spawn(|| produce(port, &sent, &stop));
        wait_for_more(&sent);
        let (recovered, output) = recover(&[]);
        assert!(
            !recovered && output.contains("in use by another process"),
            "{output}"
        );
        cluster.kill(&[103]);
        let (recovered, output) = recover(&["--yes"]);
        assert!(
            !recovered && output.contains("controller 101 responds"),
            "{output}"
        );

        // Controller 103 misses this topic, so the recovery has to take it from the broker.
        cluster.run("topics create later");
        cluster.kill(&[101, 102]);
        let (recovered, output) = recover(&[]);
        assert!(!recovered && output.contains("--yes"), "{output}");
        let (recovered, output) = recover(&["--yes"]);
        assert!(recovered && output.contains("single-voter quorum"), "{output}");
        cluster.start(&[103]);
        cluster.wait_until_ready(&[103]);
        cluster.run("topics create after --partitions 1");
        wait_for_more(&sent);
        stop.store(true, Ordering::Relaxed);
        producer.join().unwrap();
    });
    assert_eq!(voters(&cluster), [103]);
    let topics = cluster.run("topics list");
    assert!(
        ["later", "after"].iter().all(|topic| topics.contains(topic)),
        "{topics}"
    );
    assert_all_readable(&cluster, &sent);

    // A majority of the old quorum returns. It elects no leader, even after a restart while the survivor is down.
    cluster.start(&[101, 102]);
    for id in [101, 102] {
        cluster.wait_for_log(id, "the quorum was recovered");
    }
    cluster.kill(&[103, 101, 102]);
    cluster.start(&[101, 102]);
    for id in [101, 102] {
        cluster.wait_for_log(id, "the quorum was recovered");
        let log = cluster.node(id).log();
        assert!(!log.contains("elected as leader"), "{log}");
    }
    cluster.start(&[103]);
    cluster.run(&format!("quorum add {}", cluster.address(101)));
    assert_eq!(voters(&cluster), [101, 103]);

    // A controller that knows only one address joins by itself.
    cluster.assign_port(104, free_port());
    let survivor = cluster.address(103).to_string();
    cluster.set_on(104, VOTERS, None);
    cluster.set_on(104, "controller.quorum.bootstrap.servers", Some(&survivor));
    cluster.set_on(104, "controller.quorum.auto.join.enable", Some("true"));
    cluster.format(104, &["--no-initial-controllers"]);
    cluster.start(&[104]);
    cluster.wait_for_log(104, "has joined the quorum");
    assert_eq!(voters(&cluster), [101, 103, 104]);
}

#[test]
fn a_replaced_controller_that_returns_does_not_hide_its_successor() {
    let mut cluster = start_cluster();
    cluster.kill(&[103]);

    // The successor has the same id, another disk and another port. The other nodes' files still name the old port.
    let mut successor = Cluster::new(&[103]);
    successor.set(
        VOTERS,
        &format!("{},{}", cluster.voter_list(&[101, 102]), successor.voters()),
    );
    successor.format(103, &[]);
    successor.start(&[103]);
    successor.wait_for_log(103, "controller listening");
    cluster.wait_until_ready(&[101]);
    cluster.run("topics create before --partitions 1");
    cluster.run(&format!("quorum replace 103 {}", successor.address(103)));

    // Controller 102 forgets the successor's address when it restarts, and has no majority without it.
    cluster.start(&[103]);
    cluster.wait_for_log(103, "controller listening");
    cluster.kill(&[101, 102]);
    cluster.start(&[102]);
    cluster.wait_until_ready(&[102]);
    cluster.run("topics create after --partitions 1");
    assert_eq!(voters(&cluster), [101, 102, 103]);
}
