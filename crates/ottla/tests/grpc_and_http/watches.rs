//! The watch through which a broker learns which of another broker's partitions have changed.

use kafka_protocol::messages::MetadataRequest;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::LOWEST_INTERNAL_VERSION;
use protocol::features::{SUPPORTED, SupportedFeatureRange};
use protocol::grpc::v1::relay_client::RelayClient;
use protocol::grpc::v1::{InternalHello, NewRecord, RelayWatchRequest, RelayWatchedPartition};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;

use super::cluster::{Cluster, run, to, value};
use harness::topic_name;

#[test]
fn a_watch_reports_only_the_partitions_that_have_changed() {
    let cluster = Cluster::shared();
    run(async {
        cluster.topic("watched", &[&[2], &[2], &[2]], &[]).await;
        let write = async |partition| {
            let record = NewRecord {
                partition: Some(partition),
                ..value("v")
            };
            let written = cluster.records(1).produce(to("watched", vec![record])).await;
            assert_eq!(written.unwrap().into_inner().failed, 0);
        };
        for partition in 0..3 {
            write(partition).await;
        }
        let topic = MetadataRequestTopic::default().with_name(Some(topic_name("watched")));
        let metadata = cluster
            .kafka(2)
            .call(12, &MetadataRequest::default().with_topics(Some(vec![topic])));
        let topic_id = metadata.topics[0].topic_id.as_bytes().to_vec();
        let first = RelayWatchRequest {
            hello: Some(InternalHello {
                node_id: 9,
                protocol_version: LOWEST_INTERNAL_VERSION,
                expected_node_id: -1,
                features: SUPPORTED.iter().map(SupportedFeatureRange::to_wire).collect(),
                ..InternalHello::default()
            }),
            partitions: (0..3)
                .map(|partition| RelayWatchedPartition {
                    topic_id: topic_id.clone().into(),
                    partition,
                })
                .collect(),
            wait_ms: 0,
        };
        let (requests, unsent) = mpsc::unbounded_channel();
        requests.send(first).unwrap();
        let internal_port = cluster.address(2).port() + 10_000;
        let mut relay = RelayClient::connect(format!("http://127.0.0.1:{internal_port}"))
            .await
            .unwrap();
        let mut replies = relay
            .watch(UnboundedReceiverStream::new(unsent))
            .await
            .unwrap()
            .into_inner();
        let mut changed = async || replies.message().await.unwrap().unwrap().changed;
        let ask = |wait_ms| {
            requests
                .send(RelayWatchRequest {
                    wait_ms,
                    ..RelayWatchRequest::default()
                })
                .unwrap();
        };
        assert_eq!(changed().await, [0, 1, 2]);

        // The second request ends the wait of the first. A late notification of the first writes may still come.
        ask(600_000);
        ask(0);
        drop((changed().await, changed().await));
        ask(600_000);
        write(1).await;
        assert_eq!(changed().await, [1]);
    });
}
