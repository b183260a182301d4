//! ShareAcknowledge (key 79), versions 1–2: a share consumer acknowledges records, or closes its session (KIP-932).

use std::collections::BTreeMap;

use kafka_protocol::messages::{ApiKey, ShareAcknowledgeRequest};
use protocol::{PartitionIndex, TopicId, TopicPartition};

use crate::api::KafkaApi;
use crate::dispatch::{decode, started};
use crate::share_responses::{ShareApi, respond};
use crate::{EncodedResponse, RequestContext};
use broker::service::ShareRequest;
use broker::share::parse_acknowledgements;

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::ShareAcknowledge, 1, 2, |request, body| {
    let message = decode(&request, body)?;
    Ok(started(async move { Ok(Some(handle(&request, message).await)) }))
});

async fn handle(request: &RequestContext, message: ShareAcknowledgeRequest) -> EncodedResponse {
    let mut batches = BTreeMap::<_, Vec<_>>::new();
    for topic in &message.topics {
        for partition in &topic.partitions {
            let tp = TopicPartition::new(TopicId(topic.topic_id), PartitionIndex(partition.partition_index));
            let listed = partition.acknowledgement_batches.iter();
            let listed = listed.map(|batch| {
                (
                    batch.first_offset,
                    batch.last_offset,
                    &batch.acknowledge_types[..],
                )
            });
            batches.entry(tp).or_default().extend(listed);
        }
    }
    let share = ShareRequest {
        group: message.group_id.as_ref().map_or("", |id| id.as_str()),
        member: message.member_id.as_deref().unwrap_or_default(),
        epoch: message.share_session_epoch,
        acknowledgements: parse_acknowledgements(batches, message.is_renew_ack),
    };
    respond(
        request,
        ShareApi::Acknowledge,
        request.service.share_acknowledge(share).await,
    )
}
