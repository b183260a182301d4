//! Tests of client quotas: a client over its quota gets the throttle time at once, and its connection is then muted.

use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{MetadataRequest, ProduceRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use metadata::access;
use security::quota::{QuotaEntity, QuotaEntityName, QuotaKey};

use super::client::Client;
use super::cluster::{Cluster, settings};

/// A cluster in which alice has a quota.
async fn cluster(key: QuotaKey, rate: f64) -> Cluster {
    let alice = QuotaEntity {
        user: Some(QuotaEntityName::Exactly("alice".to_owned())),
        ..QuotaEntity::default()
    };
    Cluster::start(settings(), vec![access::quota_record(&alice, key, Some(rate))]).await
}

/// Produces to a topic that does not exist, which still counts against the quota. Returns the throttle time.
async fn produce(client: &mut Client, bytes: usize) -> Duration {
    let partition = PartitionProduceData::default().with_records(Some(Bytes::from(vec![0; bytes])));
    let topic = TopicProduceData::default()
        .with_name(TopicName(StrBytes::from_static_str("nowhere")))
        .with_partition_data(vec![partition]);
    let request = ProduceRequest::default()
        .with_acks(1)
        .with_timeout_ms(1000)
        .with_topic_data(vec![topic]);
    let response = client.ask(9, request).await.expect("answered");
    assert_eq!(response.responses.len(), 1);
    Duration::from_millis(response.throttle_time_ms as u64)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_produce_quota_throttles_only_the_client_that_exceeds_it() {
    let cluster = cluster(QuotaKey::ProducerByteRate, 10_000.0).await;
    let mut alice = cluster.client().await;
    assert_eq!(alice.log_in("alice", "secret of alice").await, 0);
    let started = Instant::now();
    assert_eq!(
        produce(&mut alice, 50_000).await,
        Duration::ZERO,
        "she has had nothing for ten seconds"
    );
    let wait = produce(&mut alice, 54_000).await;
    // 4,000 bytes above what ten seconds allow, less what the quota has regained since the first request.
    let least = Duration::from_millis(400).saturating_sub(started.elapsed());
    assert!((least..Duration::from_millis(500)).contains(&wait), "{wait:?}");
    let told = Instant::now();
    assert!(alice.is_served().await);
    assert!(told.elapsed() >= wait.mul_f64(0.9), "{:?}", told.elapsed());

    let mut bob = cluster.client().await;
    assert_eq!(bob.log_in("bob", "secret of bob").await, 0);
    assert_eq!(produce(&mut bob, 500_000).await, Duration::ZERO);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_request_time_quota_throttles_clients() {
    let cluster = cluster(QuotaKey::RequestPercentage, 1e-9).await;
    let mut alice = cluster.client().await;
    assert_eq!(alice.log_in("alice", "secret of alice").await, 0);
    let request = MetadataRequest::default().with_topics(Some(Vec::new()));
    let response = alice.ask(12, request).await;
    // The throttle time for request time is capped at one quota window.
    assert_eq!(response.expect("answered").throttle_time_ms, 1000);
}
