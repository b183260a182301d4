//! DescribeProducers (key 61), version 0: describes the producer state of this broker's replicas.
//! `kafka-transactions.sh` uses it to find hanging transactions.

use kafka_protocol::messages::{
    ApiKey, DescribeProducersRequest, DescribeProducersResponse,
    describe_producers_response::{PartitionResponse, ProducerState, TopicResponse},
};
use protocol::{CoordinatorEpoch, Offset, PartitionIndex, ProducerId};
use replication::ProducerEntry;

use crate::RequestContext;
use crate::api::KafkaApi;
use crate::dispatch::run;

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::DescribeProducers, 0, 0, |request, body| {
    run(request, body, handle)
});

async fn handle(request: RequestContext, message: DescribeProducersRequest) -> DescribeProducersResponse {
    let topics = message.topics.into_iter().map(|topic| {
        let partitions = topic.partition_indexes.iter().map(|&index| {
            let response = PartitionResponse::default().with_partition_index(index);
            match request.service.producers(&topic.name, PartitionIndex(index)) {
                Ok(producers) => {
                    response.with_active_producers(producers.into_iter().map(producer_state).collect())
                }
                Err(error) => response.with_error_code(error.code()),
            }
        });
        TopicResponse::default()
            .with_partitions(partitions.collect())
            .with_name(topic.name)
    });
    DescribeProducersResponse::default().with_topics(topics.collect())
}

/// Converts one producer's state. Unknown values become −1.
fn producer_state((id, entry): (ProducerId, ProducerEntry)) -> ProducerState {
    ProducerState::default()
        .with_producer_id(id.get().into())
        .with_producer_epoch(entry.epoch().0.into())
        .with_last_sequence(entry.last_sequence().unwrap_or(-1))
        .with_last_timestamp(entry.last_timestamp())
        .with_coordinator_epoch(
            entry
                .coordinator_epoch()
                .map_or(-1, |CoordinatorEpoch(epoch)| epoch),
        )
        .with_current_txn_start_offset(entry.transaction_start().map_or(-1, Offset::get))
}
