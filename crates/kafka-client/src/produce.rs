//! Writes record batches that the caller has built for an idempotent producer.

use std::collections::BTreeMap;

use bytes::Bytes;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ApiKey, InitProducerIdRequest, ProduceRequest, ProduceResponse};
use protocol::{Offset, ProducerId};

use super::cluster::topic_name;
use super::routing::PARTITIONS_PER_REQUEST;
use super::{BrokerError, ClientError, KafkaClient, MalformedResponse, NamedPartition, ResultsByKey, wire};

impl KafkaClient {
    /// Gets the id for a new idempotent producer.
    pub async fn new_producer_id(&self) -> Result<ProducerId, ClientError> {
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        self.retrying(|| async {
            let response = self.call_any(&request).await?.body;
            ClientError::check(ApiKey::InitProducerId, response.error_code, None)?;
            Ok(ProducerId(response.producer_id.0))
        })
        .await
    }

    /// Appends one batch to each partition with acks=all, and returns their base offsets. A batch must have a producer id
    /// and a sequence number, because it is sent again after a retriable error.
    pub async fn produce(
        &self,
        batches: &BTreeMap<NamedPartition, Bytes>,
    ) -> Result<ResultsByKey<NamedPartition, Offset>, ClientError> {
        let partitions: Vec<NamedPartition> = batches.keys().cloned().collect();
        // The broker must respond before the request times out here.
        let timeout_ms = i32::try_from(self.settings().request_timeout.as_millis() / 2).unwrap_or(i32::MAX);
        let locate = |partitions| self.leaders(partitions);
        let request = |chunk: &[NamedPartition]| request(chunk, batches).with_timeout_ms(timeout_ms);
        self.read_routed(&partitions, PARTITIONS_PER_REQUEST, locate, request, parse)
            .await
    }
}

fn request(partitions: &[NamedPartition], batches: &BTreeMap<NamedPartition, Bytes>) -> ProduceRequest {
    let partition = |named: &NamedPartition| {
        PartitionProduceData::default()
            .with_index(named.partition.0)
            .with_records(Some(batches[named].clone()))
    };
    let topics = partitions.chunk_by(|a, b| a.topic == b.topic).map(|same| {
        TopicProduceData::default()
            .with_name(wire(same[0].topic.as_str()))
            .with_partition_data(same.iter().map(partition).collect())
    });
    ProduceRequest::default()
        .with_acks(-1)
        .with_topic_data(topics.collect())
}

fn parse(response: ProduceResponse) -> Result<ResultsByKey<NamedPartition, Offset>, MalformedResponse> {
    let mut results = ResultsByKey::new();
    for topic in response.responses {
        let name = topic_name(&topic.name)?;
        for partition in topic.partition_responses {
            let of_record = partition
                .record_errors
                .iter()
                .find_map(|error| error.batch_index_error_message.as_ref());
            let checked = BrokerError::check(
                partition.error_code,
                of_record.or(partition.error_message.as_ref()),
            );
            results.insert(
                NamedPartition::new(&name, partition.index),
                checked.map(|()| Offset(partition.base_offset)),
            );
        }
    }
    Ok(results)
}
