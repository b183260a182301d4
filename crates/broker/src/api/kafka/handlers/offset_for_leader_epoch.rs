//! OffsetForLeaderEpoch (key 23), versions 2–4: returns an epoch's end offset in the leader's log (KIP-101, KIP-279,
//! KIP-320). Consumers use it after a failover to detect log truncation.

use kafka_protocol::messages::{
    ApiKey, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
    offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult},
};
use protocol::{LeaderEpoch, PartitionIndex};

use crate::api::kafka::Request;
use crate::api::kafka::api::Api;
use crate::api::kafka::dispatch::run;
use crate::service::TopicRef;

pub(crate) const API: Api = Api::new(ApiKey::OffsetForLeaderEpoch, 2, 4, |request, body| {
    run(request, body, handle)
});

async fn handle(request: Request, message: OffsetForLeaderEpochRequest) -> OffsetForLeaderEpochResponse {
    let mut topics = Vec::with_capacity(message.topics.len());
    for topic in message.topics {
        let reference = TopicRef::Name(topic.topic.to_string());
        let partitions = topic
            .partitions
            .iter()
            .map(|asked| {
                let end = request.service.end_of_epoch(
                    &reference,
                    PartitionIndex(asked.partition),
                    LeaderEpoch(asked.leader_epoch),
                    LeaderEpoch::from_wire(asked.current_leader_epoch),
                );
                let answer = EpochEndOffset::default().with_partition(asked.partition);
                match end {
                    // A negative epoch has no end offset, although the log would treat it as preceding all epochs.
                    Ok(Some(end)) if asked.leader_epoch >= 0 => answer
                        .with_leader_epoch(end.epoch.get())
                        .with_end_offset(end.end_offset.get()),
                    Ok(_) => answer.with_leader_epoch(-1).with_end_offset(-1),
                    Err(error) => answer
                        .with_error_code(error.code())
                        .with_leader_epoch(-1)
                        .with_end_offset(-1),
                }
            })
            .collect();
        topics.push(
            OffsetForLeaderTopicResult::default()
                .with_topic(topic.topic)
                .with_partitions(partitions),
        );
    }
    OffsetForLeaderEpochResponse::default().with_topics(topics)
}
