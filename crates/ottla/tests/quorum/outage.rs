//! Brokers that go on without any controller.

use harness::kafka_requests::{Producer, commit, committed, fetch, heartbeat, leader, produce};
use harness::{Client, Cluster, attempt, batch, http_get, records_of, wait_until};
use kafka_protocol::messages::InitProducerIdRequest;

#[test]
fn records_groups_and_transactions_outlive_the_controller() {
    let settings = [
        ("broker.session.timeout.ms", "5000"),
        ("offsets.topic.num.partitions", "1"),
        ("offsets.topic.replication.factor", "2"),
        ("transaction.state.log.num.partitions", "1"),
        ("transaction.state.log.replication.factor", "2"),
    ];
    let mut cluster = Cluster::new(&[1, 2, 101]).with(&settings).started();
    cluster.run("topics create orders --partitions 1 --replication-factor 2");
    let mut producer = Producer::new(&cluster, true);
    commit(&cluster, "readers", 0);
    assert_eq!(produce(&cluster, 0, &batch(&[b"before"])), Ok(0));

    cluster.kill(&[101]);
    for id in [1, 2] {
        cluster.wait_for_log(id, "no contact with a controller");
    }
    cluster.wait_until_ready(&[1, 2]);
    assert_eq!(producer.send_in_transaction(&cluster, b"during"), Ok(1));
    producer.end_transaction(&cluster, true);
    commit(&cluster, "readers", 2);
    assert_eq!(committed(&cluster, "readers"), Some(2));
    assert!(heartbeat(&cluster, "new", 0).is_ok());
    for id in [1, 2] {
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        assert_eq!(
            Client::connect(cluster.address(id)).call(4, &request).error_code,
            0,
            "broker {id} holds ids"
        );
    }
    let (is_safe, report) = attempt(&mut cluster.command("doctor --before-restart"));
    assert!(!is_safe && report.contains("controller"), "{report}");

    // Without its follower, a leader stops. It needs no controller to resume.
    let leader = leader(&cluster, 0);
    let follower = 3 - leader;
    cluster.signal(follower, "STOP");
    cluster.wait_for_log(leader, "leading=0");
    wait_until("the isolated broker is not ready", || {
        http_get(cluster.address(leader), "/readyz")
            .unwrap()
            .starts_with("HTTP/1.1 503")
    });
    cluster.signal(follower, "CONT");
    assert_eq!(produce(&cluster, 0, &batch(&[b"resumed"])), Ok(3));
    assert_eq!(committed(&cluster, "readers"), Some(2));

    cluster.start(&[101]);
    cluster.wait_until_ready(&[101]);
    cluster.run("topics create later --partitions 1 --replication-factor 2");
    assert_eq!(produce(&cluster, 0, &batch(&[b"after"])), Ok(4));
    assert!(!records_of(&fetch(&cluster, 0, 4).records.unwrap()).is_empty());
    assert!(!cluster.node(101).log().contains("fencing a broker"));
}
