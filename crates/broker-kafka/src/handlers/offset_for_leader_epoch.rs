//! OffsetForLeaderEpoch (key 23), versions 2–4: returns an epoch's end offset in the leader's log (KIP-101, KIP-279,
//! KIP-320). Consumers use it after a failover to detect log truncation.

use futures::StreamExt;
use kafka_protocol::messages::{
    ApiKey, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
    offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult},
};
use protocol::{LeaderEpoch, PartitionIndex};

use crate::RequestContext;
use crate::api::KafkaApi;
use crate::dispatch::run;
use broker::service::TopicRef;

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::OffsetForLeaderEpoch, 2, 4, |request, body| {
    run(request, body, handle)
});

/// The number of partitions that may wait for a manifest from tiered storage at a time.
const CONCURRENCY: usize = 32;

async fn handle(
    request: RequestContext,
    message: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let mut topics = Vec::with_capacity(message.topics.len());
    for topic in message.topics {
        let (reference, service) = (&TopicRef::Name(topic.topic.to_string()), &request.service);
        let partitions = futures::stream::iter(topic.partitions)
            .map(|requested| async move {
                let end = service.end_of_epoch(
                    reference,
                    PartitionIndex(requested.partition),
                    LeaderEpoch(requested.leader_epoch),
                    LeaderEpoch::from_wire(requested.current_leader_epoch),
                );
                let response = EpochEndOffset::default().with_partition(requested.partition);
                match end.await {
                    // A negative epoch has no end offset, although the log would treat it as preceding all epochs.
                    Ok(Some(end)) if requested.leader_epoch >= 0 => response
                        .with_leader_epoch(end.epoch.get())
                        .with_end_offset(end.end_offset.get()),
                    Ok(_) => response.with_leader_epoch(-1).with_end_offset(-1),
                    Err(error) => response
                        .with_error_code(error.code())
                        .with_leader_epoch(-1)
                        .with_end_offset(-1),
                }
            })
            .buffered(CONCURRENCY)
            .collect()
            .await;
        topics.push(
            OffsetForLeaderTopicResult::default()
                .with_topic(topic.topic)
                .with_partitions(partitions),
        );
    }
    OffsetForLeaderEpochResponse::default().with_topics(topics)
}
