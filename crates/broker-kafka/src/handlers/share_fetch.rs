//! ShareFetch (key 78), versions 1–2: a share consumer acknowledges records and acquires more (KIP-932).
//!
//! Version 2 adds a strict record limit (KIP-1206) and the renewal of locks (KIP-1222).

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::{ApiKey, ShareFetchRequest};
use protocol::{PartitionIndex, TopicId, TopicPartition};
use tokio::time::Instant;

use crate::RequestContext;
use crate::api::KafkaApi;
use crate::dispatch::{decode, started};
use crate::share_responses::{ShareApi, respond};
use broker::clients::topic_use::Direction;
use broker::service::{ShareFetchParams, ShareRequest, ShareResponse, TopicRef};
use broker::share::{FetchBudget, ShareError, ShareFetchLimits, parse_acknowledgements};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::ShareFetch, 1, 2, |request, body| {
    let message = decode(&request, body)?;
    Ok(started(async move {
        let outcome = handle(&request, message).await;
        Ok(Some(respond(&request, ShareApi::Fetch, outcome)))
    }))
});

async fn handle(request: &RequestContext, message: ShareFetchRequest) -> Result<ShareResponse, ShareError> {
    let limits = limits(&message)?;
    let (mut added, mut batches) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
    for topic in &message.topics {
        for partition in &topic.partitions {
            let tp = TopicPartition::new(TopicId(topic.topic_id), PartitionIndex(partition.partition_index));
            added.push(tp);
            for batch in &partition.acknowledgement_batches {
                let batch = (
                    batch.first_offset,
                    batch.last_offset,
                    &batch.acknowledge_types[..],
                );
                batches.entry(tp).or_default().push(batch);
            }
        }
    }
    let forgotten = message.forgotten_topics_data.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|&index| TopicPartition::new(TopicId(topic.topic_id), PartitionIndex(index)))
    });
    let params = ShareFetchParams {
        added,
        forgotten: forgotten.collect(),
        limits,
        connection: &request.connection.share_sessions,
    };
    let share = ShareRequest {
        group: message.group_id.as_ref().map_or("", |id| id.as_str()),
        member: message.member_id.as_deref().unwrap_or_default(),
        epoch: message.share_session_epoch,
        acknowledgements: parse_acknowledgements(batches, message.is_renew_ack),
    };
    let response = request.service.share_fetch(share, params).await?;
    for error in response
        .partitions
        .values()
        .filter_map(|result| result.fetch_error)
    {
        API.count_error(error);
    }
    count_topics(request, &response, message.share_session_epoch == 0);
    Ok(response)
}

fn count_topics(request: &RequestContext, response: &ShareResponse, opens_session: bool) {
    let mut reads = response
        .partitions
        .iter()
        .filter(|(_, result)| result.fetch_error.is_none())
        .peekable();
    while let Some(topic) = reads.peek().map(|(tp, _)| tp.topic_id) {
        let of_topic = std::iter::from_fn(|| reads.next_if(|(tp, _)| tp.topic_id == topic));
        let bytes = of_topic.map(|(_, result)| result.delivery.size()).sum();
        // An acknowledgement gets a result whatever its topic is. The request that opens a session carries none.
        if bytes > 0 || opens_session {
            request.count_topic(&TopicRef::Id(topic), Direction::Read, bytes, Instant::now());
        }
    }
}

fn limits(message: &ShareFetchRequest) -> Result<ShareFetchLimits, ShareError> {
    let amounts = [
        message.max_bytes,
        message.min_bytes,
        message.max_records,
        message.max_wait_ms,
    ];
    if message.is_renew_ack && amounts != [0; 4] {
        return Err(ShareError::invalid_request(
            "a ShareFetch that renews locks must set MaxBytes, MinBytes, MaxRecords and MaxWaitMs to 0",
        ));
    }
    let is_exact = match message.share_acquire_mode {
        0 => false,
        1 => true,
        mode => {
            return Err(ShareError::invalid_request(format!(
                "ShareAcquireMode is {mode}; use 0 (batch_optimized) or 1 (record_limit)"
            )));
        }
    };
    // A fetch that asks for no records only updates its session.
    let wait_ms = if message.max_records > 0 {
        message.max_wait_ms.max(0)
    } else {
        0
    };
    Ok(ShareFetchLimits {
        budget: FetchBudget {
            // As in Kafka, the first batch may exceed any positive size limit.
            records: if message.max_bytes > 0 {
                message.max_records.into()
            } else {
                0
            },
            bytes: usize::try_from(message.max_bytes).unwrap_or(0),
            is_exact,
            range_size: if message.batch_size > 0 {
                message.batch_size.into()
            } else {
                i64::MAX
            },
            has_records: false,
        },
        min_bytes: u64::try_from(message.min_bytes).unwrap_or(0),
        deadline: Instant::now() + Duration::from_millis(wait_ms as u64),
    })
}
