//! Transactions across brokers: what gRPC readers see, and how transactions end if topics are deleted or coordinators
//! are deposed.

use std::time::Duration;

use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    EndTxnRequest, FindCoordinatorRequest, InitProducerIdRequest, ProduceRequest, ProducerId, TransactionalId,
};
use protocol::batch::BatchBuilder;
use protocol::features::{SUPPORTED, SupportedFeatureRange};
use protocol::grpc::v1::fetch_request::Start;
use protocol::grpc::v1::relay_client::RelayClient;
use protocol::grpc::v1::reset_group_offsets_request::To;
use protocol::grpc::v1::{
    AssignedTopic, FetchRequest, InternalHello, IsolationLevel, LatestOffset, RelayJoinTransactionRequest,
    ResetGroupOffsetsRequest, SearchRequest, TransactionProtocol,
};
use protocol::{ErrorCode, LOWEST_INTERNAL_VERSION, TopicId};
use tokio::time::sleep;

use super::cluster::{Cluster, next, run};
use harness::{batch_with, text, topic_name};

/// Repeats a request until it has no retriable error; returns its response.
async fn retried<T>(mut attempt: impl FnMut() -> (i16, T)) -> T {
    loop {
        let (code, response) = attempt();
        match ErrorCode::from_code(code).unwrap() {
            ErrorCode::None => return response,
            error => assert!(error.is_retriable(), "{error}"),
        }
        sleep(Duration::from_millis(20)).await;
    }
}

/// The coordinator of a transactional id, according to broker 1.
async fn coordinator(cluster: &Cluster, id: &str) -> usize {
    let find = FindCoordinatorRequest::default()
        .with_key(text(id))
        .with_key_type(1);
    retried(|| {
        let found = cluster.kafka(1).call(1, &find);
        (found.error_code, found.node_id.0 as usize)
    })
    .await
}

/// A producer of transaction protocol 2 that writes to partitions led by broker 1.
struct Producer<'a> {
    cluster: &'a Cluster,
    id: TransactionalId,
    number: ProducerId,
    epoch: i16,
    sequence: i32,
}

impl<'a> Producer<'a> {
    async fn start(cluster: &'a Cluster, name: &str) -> Self {
        let id = TransactionalId(text(name));
        let init = InitProducerIdRequest::default()
            .with_transactional_id(Some(id.clone()))
            .with_transaction_timeout_ms(600_000);
        let broker = coordinator(cluster, name).await;
        let identity = retried(|| {
            let response = cluster.kafka(broker).call(4, &init);
            (response.error_code, response)
        })
        .await;
        Self {
            cluster,
            id,
            number: identity.producer_id,
            epoch: identity.producer_epoch,
            sequence: 0,
        }
    }

    async fn write(&mut self, topic: &str, value: &str) {
        let header = BatchBuilder {
            attributes: 0x10,
            producer_id: self.number.0,
            producer_epoch: self.epoch,
            base_sequence: self.sequence,
            ..BatchBuilder::default()
        };
        let partition =
            PartitionProduceData::default().with_records(Some(batch_with(&header, &[value.as_bytes()])));
        let topic = TopicProduceData::default()
            .with_name(topic_name(topic))
            .with_partition_data(vec![partition]);
        let request = ProduceRequest::default()
            .with_transactional_id(Some(self.id.clone()))
            .with_acks(-1)
            .with_timeout_ms(30_000)
            .with_topic_data(vec![topic]);
        retried(|| {
            let response = self.cluster.kafka(1).call(12, &request);
            (response.responses[0].partition_responses[0].error_code, ())
        })
        .await;
        self.sequence += 1;
    }

    fn commit_request(&self) -> EndTxnRequest {
        EndTxnRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(self.number)
            .with_producer_epoch(self.epoch)
            .with_committed(true)
    }

    async fn commit(&mut self) {
        let broker = coordinator(self.cluster, &self.id).await;
        self.epoch = retried(|| {
            let response = self.cluster.kafka(broker).call(5, &self.commit_request());
            (response.error_code, response.producer_epoch)
        })
        .await;
        self.sequence = 0;
    }
}

#[test]
fn read_committed_readers_end_at_the_last_stable_offset() {
    run(async {
        let cluster = Cluster::shared();
        let topic = "open-transaction";
        cluster.topic(topic, &[&[1]], &[]).await;
        let mut producer = Producer::start(&cluster, topic).await;
        producer.write(topic, "debit").await;

        // Broker 2 has to ask the leader.
        let isolation = IsolationLevel::ReadCommitted.into();
        let mut streams = Vec::new();
        for start in [Start::Latest(LatestOffset {}), Start::TimestampMs(i64::MAX)] {
            let request = FetchRequest {
                topic: topic.to_owned(),
                start: Some(start),
                isolation,
                ..FetchRequest::default()
            };
            streams.push(cluster.records(2).fetch(request).await.unwrap().into_inner());
        }
        let search = SearchRequest {
            topic: topic.to_owned(),
            isolation,
            ..SearchRequest::default()
        };
        let mut searched = cluster.records(2).search(search).await.unwrap().into_inner();
        assert_eq!(
            searched.message().await.unwrap().unwrap().progress.unwrap().total,
            0
        );
        for (read_committed, end) in [(true, 0), (false, 1)] {
            let reset = ResetGroupOffsetsRequest {
                group_id: topic.to_owned(),
                topics: vec![AssignedTopic {
                    topic: topic.to_owned(),
                    partitions: vec![0],
                }],
                to: Some(To::Latest(LatestOffset {})),
                execute: false,
                read_committed,
                remove_members: false,
            };
            let reset = cluster
                .admin(2)
                .reset_group_offsets(reset)
                .await
                .unwrap()
                .into_inner();
            assert_eq!(
                reset.offsets.first().and_then(|offset| offset.after),
                Some(end),
                "{reset:?}"
            );
        }

        producer.write(topic, "credit").await;
        producer.commit().await;
        for mut stream in streams {
            let mut values = Vec::new();
            while values.last().is_none_or(|last| last != "credit") {
                let records = next(&mut stream).await.unwrap().unwrap().records;
                values.extend(records.into_iter().filter_map(|record| record.value));
            }
            assert_eq!(values, ["debit", "credit"]);
        }
    });
}

/// The test plays a leader whose metadata is ahead of the coordinator's.
#[test]
fn a_coordinator_adds_no_partition_that_its_metadata_lacks() {
    run(async {
        let cluster = Cluster::shared();
        let known = "known-to-the-coordinator";
        cluster.topic(known, &[&[1]], &[]).await;
        let mut producer = Producer::start(&cluster, known).await;
        producer.write(known, "begins the transaction").await;
        let internal_port = cluster.address(coordinator(&cluster, known).await).port() + 10_000;
        let mut relay = RelayClient::connect(format!("http://127.0.0.1:{internal_port}"))
            .await
            .unwrap();
        let unknown = Some(ErrorCode::UnknownTopicOrPartition.code().into());
        for (topic, partition, topic_id, expected) in [
            ("created-a-moment-ago", 0, None, unknown),
            (known, 1, None, unknown),
            (known, 0, Some(TopicId::random()), unknown),
            (known, 0, None, None),
        ] {
            let request = RelayJoinTransactionRequest {
                hello: Some(InternalHello {
                    node_id: 9,
                    protocol_version: LOWEST_INTERNAL_VERSION,
                    expected_node_id: -1,
                    features: SUPPORTED.iter().map(SupportedFeatureRange::to_wire).collect(),
                    ..InternalHello::default()
                }),
                transactional_id: known.to_owned(),
                producer_id: producer.number.0,
                producer_epoch: producer.epoch.into(),
                partitions: vec![AssignedTopic {
                    topic: topic.to_owned(),
                    partitions: vec![partition],
                }],
                protocol: TransactionProtocol::V2.into(),
                topic_ids: topic_id.iter().map(|id| id.to_vec().into()).collect(),
            };
            let response = relay.join_transaction(request).await.unwrap().into_inner();
            assert_eq!(
                response.error.map(|error| error.code),
                expected,
                "{topic}-{partition}, {topic_id:?}"
            );
        }
    });
}

#[test]
fn a_transaction_completes_although_its_topic_was_deleted() {
    run(async {
        let cluster = Cluster::shared();
        for topic in ["deleted-in-transaction", "next-transaction"] {
            cluster.topic(topic, &[&[1]], &[]).await;
        }
        let mut producer = Producer::start(&cluster, "outlives-its-topic").await;
        producer.write("deleted-in-transaction", "gone").await;
        cluster.delete("deleted-in-transaction").await;
        producer.commit().await;
        // CONCURRENT_TRANSACTIONS until the first transaction is complete.
        producer.write("next-transaction", "written").await;
        producer.commit().await;
    });
}

#[test]
fn a_deposed_coordinator_returns_only_retriable_errors() {
    run(async {
        let cluster = Cluster::start();
        cluster.topic("orders", &[&[1]], &[]).await;
        // Broker 1 is the controller too, and has to keep running.
        let (mut name, mut old) = (String::new(), 1);
        while old == 1 {
            name.push('x');
            old = coordinator(&cluster, &name).await;
        }
        let mut producer = Producer::start(&cluster, &name).await;
        let mut connections: Vec<_> = (0..16).map(|_| cluster.kafka(old)).collect();
        for connection in &mut connections {
            let response = connection.call(5, &producer.commit_request());
            assert_eq!(
                response.error_code,
                ErrorCode::InvalidTxnState.code(),
                "nothing is open yet"
            );
        }

        cluster.signal(old, "STOP");
        while coordinator(&cluster, &name).await == old {
            sleep(Duration::from_millis(20)).await;
        }
        producer
            .write("orders", "known to the new coordinator only")
            .await;
        let request = producer.commit_request();
        let sent: Vec<i32> = connections
            .iter_mut()
            .map(|connection| connection.send(5, &request))
            .collect();
        cluster.signal(old, "CONT");
        for (connection, id) in connections.iter_mut().zip(sent) {
            let code = connection.receive::<EndTxnRequest>(5, id).error_code;
            assert!(ErrorCode::from_code(code).unwrap().is_retriable(), "error {code}");
        }
    });
}
