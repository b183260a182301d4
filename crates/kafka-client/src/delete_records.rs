//! Advances the log start offsets of partitions.

use std::collections::BTreeMap;

use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use protocol::Offset;

use super::cluster::topic_name;
use super::routing::PARTITIONS_PER_REQUEST;
use super::{BrokerError, ClientError, KafkaClient, MalformedResponse, NamedPartition, ResultsByKey, wire};

impl KafkaClient {
    /// Deletes the records below each partition's offset, and returns the new log start offsets. A retry deletes nothing
    /// more, because the offsets are fixed.
    pub async fn delete_records(
        &self,
        offsets: &BTreeMap<NamedPartition, Offset>,
    ) -> Result<ResultsByKey<NamedPartition, Offset>, ClientError> {
        let partitions: Vec<NamedPartition> = offsets.keys().cloned().collect();
        // The broker must respond before the request times out here.
        let timeout_ms = i32::try_from(self.settings().request_timeout.as_millis() / 2).unwrap_or(i32::MAX);
        let locate = |partitions| self.leaders(partitions);
        let request = |chunk: &[NamedPartition]| request(chunk, offsets).with_timeout_ms(timeout_ms);
        self.read_routed(&partitions, PARTITIONS_PER_REQUEST, locate, request, parse)
            .await
    }
}

fn request(
    partitions: &[NamedPartition],
    offsets: &BTreeMap<NamedPartition, Offset>,
) -> DeleteRecordsRequest {
    let partition = |named: &NamedPartition| {
        DeleteRecordsPartition::default()
            .with_partition_index(named.partition.0)
            .with_offset(offsets[named].0)
    };
    let topics = partitions.chunk_by(|a, b| a.topic == b.topic).map(|same| {
        DeleteRecordsTopic::default()
            .with_name(wire(same[0].topic.as_str()))
            .with_partitions(same.iter().map(partition).collect())
    });
    DeleteRecordsRequest::default().with_topics(topics.collect())
}

fn parse(response: DeleteRecordsResponse) -> Result<ResultsByKey<NamedPartition, Offset>, MalformedResponse> {
    let mut results = ResultsByKey::new();
    for topic in response.topics {
        let name = topic_name(&topic.name)?;
        for partition in topic.partitions {
            let start =
                BrokerError::check(partition.error_code, None).map(|()| Offset(partition.low_watermark));
            results.insert(NamedPartition::new(&name, partition.partition_index), start);
        }
    }
    Ok(results)
}
