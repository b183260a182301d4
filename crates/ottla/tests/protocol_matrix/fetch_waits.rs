//! Tests when a waiting fetch returns, and how much it reads.

use std::time::{Duration, Instant};

use kafka_protocol::messages::{FetchRequest, FetchResponse};
use protocol::ErrorCode;

use super::{
    configs::set,
    ground::{produce, topic},
    records::fetch_request,
};
use harness::{DevNode, batch, records_of};

const VERSION: i16 = 12;

/// A `max_wait_ms` so long that the test fails if a fetch waits for it.
const LONG_MS: i32 = 300_000;

fn bytes(response: &FetchResponse) -> usize {
    let partition = &response.responses[0].partitions[0];
    assert_eq!(partition.error_code, 0);
    partition.records.as_ref().map_or(0, bytes::Bytes::len)
}

/// Session epochs 0 and −1 request a full fetch with any session id (KIP-227). kafka-go sends the id −1.
#[test]
fn a_full_fetch_succeeds_with_any_session_id() {
    let node = DevNode::shared();
    let topic = topic(&node, "fetch-full");
    let mut client = node.client();
    produce(&mut client, &topic, batch(&[b"a"]));
    for (session, epoch) in [(0, -1), (-1, -1), (12345, -1), (12345, 0)] {
        let request = fetch_request(VERSION, &topic, 0)
            .with_session_id(session)
            .with_session_epoch(epoch);
        let response = client.call(VERSION, &request);
        assert_eq!(
            (response.error_code, response.session_id != 0),
            (0, epoch == 0),
            "{session} {epoch}"
        );
        assert!(bytes(&response) > 0);
    }
    let further = fetch_request(VERSION, &topic, 0).with_session_epoch(1);
    let refused = client.call(VERSION, &further);
    assert_eq!(refused.error_code, ErrorCode::FetchSessionIdNotFound.code());
}

#[test]
fn an_empty_fetch_does_not_wait() {
    let node = DevNode::shared();
    let request = FetchRequest::default()
        .with_min_bytes(1)
        .with_max_bytes(1 << 20)
        .with_max_wait_ms(LONG_MS);
    assert!(node.client().call(VERSION, &request).responses.is_empty());
}

/// Whole batches rarely fill the limit exactly, and waiting would not add more.
#[test]
fn a_partition_with_more_data_than_its_limit_ends_the_wait() {
    let node = DevNode::shared();
    let topic = topic(&node, "fetch-limit");
    let mut client = node.client();
    let value = vec![b'x'; 3000];
    for _ in 0..4 {
        produce(&mut client, &topic, batch(&[&value]));
    }
    let limit = 10_000;
    let mut request = fetch_request(VERSION, &topic, 0)
        .with_min_bytes(limit)
        .with_max_wait_ms(LONG_MS);
    request.topics[0].partitions[0].partition_max_bytes = limit;
    let response = client.call(VERSION, &request);
    assert!(bytes(&response) < limit as usize);
    let records = response.responses[0].partitions[0].records.clone().unwrap();
    assert_eq!(records_of(&records).len(), 3);
    // The same applies to the limit for the whole response.
    request.topics[0].partitions[0].partition_max_bytes = 1 << 20;
    let response = client.call(VERSION, &request.with_max_bytes(limit));
    assert!(bytes(&response) < limit as usize);
}

#[test]
fn a_consumer_that_is_behind_is_not_held_for_its_minimum() {
    let node = DevNode::shared();
    let topic = topic(&node, "fetch-behind");
    let mut client = node.client();
    let value = vec![b'x'; 3000];
    let mut request = fetch_request(VERSION, &topic, 0)
        .with_min_bytes(500_000)
        .with_max_wait_ms(LONG_MS);
    request.topics[0].partitions[0].partition_max_bytes = 10_000;
    let began = Instant::now();
    // The first fetch falls behind while it waits, and the second one is behind from the start.
    let mut consumer = node.client();
    let waiting = consumer.send(VERSION, &request);
    for _ in 0..4 {
        produce(&mut client, &topic, batch(&[&value]));
    }
    for response in [
        consumer.receive::<FetchRequest>(VERSION, waiting),
        client.call(VERSION, &request),
    ] {
        let records = response.responses[0].partitions[0].records.clone().unwrap();
        assert_eq!(records_of(&records).len(), 3);
    }
    assert!(began.elapsed() < Duration::from_secs(50));
}

/// Existing records are not read again on each append, which would take quadratic time.
#[test]
fn a_waiting_fetch_reads_its_bytes_about_twice() {
    const BATCHES: usize = 400;
    let node = DevNode::start(&[]);
    let topic = topic(&node, "fetch-many");
    let mut producer = node.client();
    let value = vec![b'x'; 5000];
    let wanted = (BATCHES * value.len()) as i32;
    let mut request = fetch_request(VERSION, &topic, 0)
        .with_min_bytes(wanted)
        .with_max_bytes(2 * wanted)
        .with_max_wait_ms(LONG_MS);
    request.topics[0].partitions[0].partition_max_bytes = 2 * wanted;
    let mut consumer = node.client();
    let Some(before) = node.bytes_read() else { return };
    let waiting = consumer.send(VERSION, &request);
    for _ in 0..BATCHES {
        produce(&mut producer, &topic, batch(&[&value]));
    }
    let response = consumer.receive::<FetchRequest>(VERSION, waiting);
    assert!(bytes(&response) >= wanted as usize);
    let read = node.bytes_read().unwrap() - before;
    // The bytes are read once from the producer's socket, once from the log for counting, and once for the response.
    assert!(read < 8 * wanted as u64, "{read} bytes were read for {wanted}");
}

/// Clients support Zstandard only from Fetch version 10 (KIP-110).
#[test]
fn old_clients_get_an_error_for_a_zstd_topic() {
    let node = DevNode::shared();
    let topic = topic(&node, "fetch-zstd");
    let mut client = node.client();
    produce(&mut client, &topic, batch(&[b"a"]));
    set(&mut client, &topic.name, "compression.type", "zstd");
    for (version, expected) in [(9, ErrorCode::UnsupportedCompressionType), (10, ErrorCode::None)] {
        let began = Instant::now();
        let response = client.call(version, &fetch_request(version, &topic, 0));
        let partition = &response.responses[0].partitions[0];
        assert_eq!(partition.error_code, expected.code(), "version {version}");
        assert!(began.elapsed() < Duration::from_secs(50));
    }
}
