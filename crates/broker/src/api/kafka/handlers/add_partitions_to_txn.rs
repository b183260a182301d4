//! AddPartitionsToTxn (key 24), versions 0–3: adds partitions to a producer's transaction.
//!
//! Later versions are used only between Kafka's brokers. Producers that use transaction protocol V2 (KIP-890) do not
//! send it. Their first batch adds the partition.

use coordinator::transaction::{ProducerIdAndEpoch, TransactionPartitions};
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, ApiKey, TopicName,
    add_partitions_to_txn_response::{AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult},
};
use protocol::{ErrorCode, PartitionIndex, ProducerEpoch, ProducerId};
use security::acl::Operation;

use crate::api::kafka::api::KafkaApi;
use crate::api::kafka::dispatch::run;
use crate::api::kafka::{RequestContext, known_codes};
use crate::service::AuthorizedMetadataView;

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::AddPartitionsToTxn, 0, 3, |request, body| {
    run(request, body, handle)
});

async fn handle(request: RequestContext, message: AddPartitionsToTxnRequest) -> AddPartitionsToTxnResponse {
    let topics = message.v3_and_below_topics;
    let view = request.service.view();
    let all = || {
        topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|&partition| (&topic.name, partition)))
    };
    let id = &message.v3_and_below_transactional_id;
    let allowed = request.service.authorize_transactional_id(Operation::Write, id);
    let find = |topic: &TopicName, partition| allowed.and_then(|_| find(&view, topic, partition));
    let found: Result<TransactionPartitions, ErrorCode> =
        all().map(|(topic, partition)| find(topic, partition)).collect();
    // One unknown or unauthorized partition fails all the others.
    let added = match found {
        Ok(partitions) => {
            let producer = ProducerIdAndEpoch {
                id: ProducerId(message.v3_and_below_producer_id.0),
                epoch: ProducerEpoch(message.v3_and_below_producer_epoch),
            };
            let id = message.v3_and_below_transactional_id.as_str().into();
            request.service.add_to_transaction(id, producer, partitions).await
        }
        Err(_) => Err(ErrorCode::OperationNotAttempted),
    };
    let code = |topic: &TopicName, partition: i32| match added {
        Ok(()) => ErrorCode::None,
        Err(ErrorCode::OperationNotAttempted) => {
            let own = find(topic, partition).err();
            own.unwrap_or(ErrorCode::OperationNotAttempted)
        }
        Err(error) => known_codes::for_version(request.key, request.version, error),
    };
    let results = topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|&partition| {
            AddPartitionsToTxnPartitionResult::default()
                .with_partition_index(partition)
                .with_partition_error_code(code(&topic.name, partition).code())
        });
        AddPartitionsToTxnTopicResult::default()
            .with_name(topic.name.clone())
            .with_results_by_partition(partitions.collect())
    });
    AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(results.collect())
}

/// Resolves a partition, if it exists and the producer may write to it.
fn find(
    view: &AuthorizedMetadataView,
    topic: &TopicName,
    partition: i32,
) -> Result<(protocol::TopicName, PartitionIndex), ErrorCode> {
    let topic = view.topic_named(topic, Operation::Write)?;
    let partition = PartitionIndex(partition);
    topic
        .partitions
        .contains_key(&partition)
        .then(|| (topic.name.clone(), partition))
        .ok_or(ErrorCode::UnknownTopicOrPartition)
}
