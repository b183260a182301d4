//! A broker that has more partitions than file descriptors.

use std::{net::TcpStream, process::Command};

use kafka_protocol::messages::{
    FetchRequest, ProduceRequest,
    fetch_request::{FetchPartition, FetchTopic},
    produce_request::{PartitionProduceData, TopicProduceData},
};

use super::ground::{TIMEOUT_MS, wait_for};
use harness::{Client, Cluster, batch, http_get, records_of, server_node::ottla, topic_name};

const DESCRIPTORS: usize = 256;
const PARTITIONS: i32 = 300;
const TOPIC: &str = "wide";

fn start_broker(cluster: &mut Cluster) {
    let mut server = Command::new("sh");
    server.args(["-c", &format!(r#"ulimit -n {DESCRIPTORS} && exec "$0" "$@""#)]);
    server.arg(ottla(&["server"]).get_program()).arg("server");
    cluster.start_with(1, server);
    cluster.wait_until_ready(&[1]);
}

/// The number of batches in each partition, or `None` if a partition has an error.
fn batch_counts(client: &mut Client) -> Option<Vec<usize>> {
    batch_counts_within(client, 1 << 20, 1 << 24)
}

/// Like [`batch_counts`], for a fetch with these limits for each partition and for the response.
fn batch_counts_within(client: &mut Client, partition_bytes: i32, max_bytes: i32) -> Option<Vec<usize>> {
    let partition = |index| {
        FetchPartition::default()
            .with_partition(index)
            .with_partition_max_bytes(partition_bytes)
    };
    let topic = FetchTopic::default()
        .with_topic(topic_name(TOPIC))
        .with_partitions((0..PARTITIONS).map(partition).collect());
    let request = FetchRequest::default()
        .with_max_bytes(max_bytes)
        .with_topics(vec![topic]);
    let partitions = client
        .call(12, &request)
        .responses
        .remove(0)
        .partitions
        .into_iter();
    partitions
        .map(|read| (read.error_code == 0).then(|| records_of(&read.records.unwrap()).len()))
        .collect()
}

fn produce_to_all(client: &mut Client) {
    let partition = |index| {
        PartitionProduceData::default()
            .with_index(index)
            .with_records(Some(batch(&[b"a"])))
    };
    let topic = TopicProduceData::default()
        .with_name(topic_name(TOPIC))
        .with_partition_data((0..PARTITIONS).map(partition).collect());
    let request = ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(TIMEOUT_MS)
        .with_topic_data(vec![topic]);
    for written in &client.call(9, &request).responses[0].partition_responses {
        assert_eq!(written.error_code, 0, "{written:?}");
    }
}

#[test]
fn writes_succeed_with_more_partitions_and_connections_than_descriptors() {
    let mut cluster = Cluster::new(&[1, 101]);
    cluster.format(101, &[]);
    cluster.start(&[101]);
    start_broker(&mut cluster);
    cluster.run(&format!(
        "topics create {TOPIC} --partitions {PARTITIONS} --replication-factor 1"
    ));
    let address = cluster.address(1);
    let expect_batches = |client: &mut Client, count| {
        wait_for("every partition", || {
            batch_counts(client) == Some(vec![count; PARTITIONS as usize])
        });
    };
    let mut client = Client::connect(address);
    expect_batches(&mut client, 0);
    produce_to_all(&mut client);
    let metrics = http_get(address, "/metrics").unwrap();
    let evictions = metrics
        .lines()
        .find_map(|line| line.strip_prefix("ottla_log_file_evictions_total "));
    assert!(
        evictions.unwrap().parse::<i32>().unwrap() >= PARTITIONS,
        "{evictions:?}"
    );

    let connections: Vec<_> = (0..DESCRIPTORS)
        .map(|_| TcpStream::connect(address).unwrap())
        .collect();
    cluster.wait_for_log(1, "the remaining file descriptors are reserved for logs");
    produce_to_all(&mut client);
    expect_batches(&mut client, 2);
    drop(connections);

    // Closed files are read concurrently on the read threads, which must not change what fits in a response.
    let size = batch(&[b"a"]).len() as i32;
    for (partition_bytes, max_bytes, first) in [
        (2 * size, 11 * size, &[2, 2, 2, 2, 2, 1][..]),
        (size, 4 * size, &[1, 1, 1, 1]),
        (1, 1 << 20, &[1]),
    ] {
        expect_batches(&mut client, 2);
        let mut expected = first.to_vec();
        expected.resize(PARTITIONS as usize, 0);
        assert_eq!(
            batch_counts_within(&mut client, partition_bytes, max_bytes),
            Some(expected)
        );
    }

    // This kills the broker, which then recovers every log.
    start_broker(&mut cluster);
    let mut client = Client::connect(address);
    expect_batches(&mut client, 2);
    produce_to_all(&mut client);
    let log = cluster.stop(1);
    assert!(!log.contains("no file descriptor left"), "{log}");
}
