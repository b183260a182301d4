//! DeleteRecords (key 21), versions 0–2: advances the log start offset of partitions that this broker leads. Offset −1
//! means the high watermark. Internal topics are rejected, as in Kafka.
//!
//! The response is sent once every live replica has deleted the records, so that a failover cannot bring them back. If
//! that exceeds the request's timeout, the result is REQUEST_TIMED_OUT, but the deletion still takes effect.

use futures::future::join_all;
use kafka_protocol::messages::{
    ApiKey, DeleteRecordsRequest, DeleteRecordsResponse,
    delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult},
};
use protocol::{Offset, PartitionIndex};

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, admin};
use broker::service::TopicRef;

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::DeleteRecords, 0, 2, |request, body| {
    run(request, body, handle)
});

/// The special offset that means the high watermark.
const HIGH_WATERMARK: i64 = -1;

async fn handle(request: RequestContext, message: DeleteRecordsRequest) -> DeleteRecordsResponse {
    let (_, deadline) = admin::deadline(message.timeout_ms);
    let service = &request.service;
    let topics = message.topics.into_iter().map(|topic| async move {
        let reference = &TopicRef::Name(topic.name.to_string());
        let partitions = topic.partitions.iter().map(|requested| async move {
            let index = PartitionIndex(requested.partition_index);
            let up_to = (requested.offset != HIGH_WATERMARK).then_some(Offset(requested.offset));
            let result = DeleteRecordsPartitionResult::default().with_partition_index(index.get());
            match service.delete_records(reference, index, up_to, deadline).await {
                Ok(low_watermark) => result.with_low_watermark(low_watermark.get()),
                Err(error) => result.with_low_watermark(-1).with_error_code(error.code()),
            }
        });
        let partitions = join_all(partitions).await;
        DeleteRecordsTopicResult::default()
            .with_name(topic.name)
            .with_partitions(partitions)
    });
    // Run concurrently, because all topics share the request's timeout.
    let topics = join_all(topics).await;
    DeleteRecordsResponse::default().with_topics(topics)
}
