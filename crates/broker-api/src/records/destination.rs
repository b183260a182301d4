//! The DescribeDestination call: what a producer must know about a topic so that its records are neither misplaced nor deleted.
//!
//! It needs only Write, because many producers may not read their topic. The response reveals no record.

use futures::{StreamExt, stream};
use metadata::Topic;
use metadata::configs::{TableMode, TopicSettings};
use protocol::batch::TimestampType;
use protocol::grpc::v1::offset_query::At;
use protocol::grpc::v1::{
    DescribeDestinationRequest, DescribeDestinationResponse, EarliestOffset, KeyHash, LatestOffset,
    OffsetQuery,
};
use protocol::key_hash::{KeySample, SAMPLED_OFFSETS, SAMPLED_PARTITIONS};
use protocol::{ErrorCode, Offset, PartitionIndex, TopicPartition};
use replication::FetchIsolation;
use security::acl::Operation;
use tonic::{Request, Status};

use super::fetch::confirmed_view;
use super::resend::pick;
use super::{RecordsService, leaders, status};
use broker::service::{AuthorizationGrant, CallerScopedBrokerService, ForwardingPolicy};

/// The size of the read in each sampled partition.
const READ_BYTES: usize = 256 << 10;
/// The number of partitions that are read at the same time.
const CONCURRENT_READS: usize = 4;

impl RecordsService {
    pub(super) async fn inspect_destination(
        &self,
        request: Request<DescribeDestinationRequest>,
    ) -> Result<DescribeDestinationResponse, Status> {
        let service = self.service(&request);
        let request = request.into_inner();
        let view = confirmed_view(&service, &request.topic, None).await?;
        let found = view.topic_named(&request.topic, Operation::Write);
        let found = found.map_err(|error| match error {
            ErrorCode::TopicAuthorizationFailed => status::refused(error, view.denial()),
            _ => status::refused(error, format!("topic {:?} does not exist", request.topic)),
        })?;
        let key_hash = if request.include_key_hash {
            key_hash(&service, found.grant, found.topic()).await?
        } else {
            KeyHash::Unknown
        };
        let settings = self.topic_settings(&service, found.topic());
        let image = service.images().borrow().clone();
        let has_table = TableMode::of(&image, &found.name) != TableMode::Disabled;
        let deletes_by_timestamp = settings.cleanup_policy.delete
            && settings.timestamp_type == TimestampType::CreateTime
            && !has_table;
        let retention = settings.retention.filter(|_| deletes_by_timestamp);
        Ok(DescribeDestinationResponse {
            key_hash: key_hash.into(),
            retention_ms: retention.map(|retention| retention.as_millis().try_into().unwrap_or(i64::MAX)),
        })
    }

    pub(super) fn topic_settings(&self, service: &CallerScopedBrokerService, topic: &Topic) -> TopicSettings {
        let image = service.images().borrow().clone();
        TopicSettings::resolve(&image, &topic.name, &self.broker.config.node_defaults)
    }
}

/// Samples the partitions that have a leader. A failed read matters only if the others have shown no key.
pub(super) async fn key_hash(
    service: &CallerScopedBrokerService,
    grant: AuthorizationGrant,
    topic: &Topic,
) -> Result<KeyHash, Status> {
    if topic.partitions.len() < 2 {
        return Ok(KeyHash::Unknown);
    }
    let mut queries = Vec::new();
    for (index, partition) in &topic.partitions {
        let bounds = [
            At::Earliest(EarliestOffset {}),
            At::DeliverableEnd(LatestOffset {}),
        ];
        if partition.leader.is_some() {
            queries.extend(bounds.map(|at| OffsetQuery {
                topic: topic.name.to_string(),
                partition: index.get(),
                at: Some(at),
                ..OffsetQuery::default()
            }));
        }
    }
    let bounds = service.find_offsets(queries, ForwardingPolicy::Cluster).await;
    let mut is_complete = !bounds.is_empty() && bounds.iter().all(|bound| bound.offset.is_some());
    let mut reads = Vec::new();
    for bounds in bounds.as_chunks::<2>().0 {
        if let (Some(start), Some(end)) = (bounds[0].offset, bounds[1].offset)
            && start < end
            && reads.len() < SAMPLED_PARTITIONS
        {
            let tp = TopicPartition::new(topic.id, PartitionIndex(bounds[0].partition));
            reads.push(read_keys(service, grant, tp, start.max(end - SAMPLED_OFFSETS)));
        }
    }
    let mut reads = stream::iter(reads).buffer_unordered(CONCURRENT_READS);
    let mut sample = KeySample::default();
    while let Some(read) = reads.next().await {
        match read {
            Some(keys) => sample.extend(keys),
            None => is_complete = false,
        }
    }
    if sample.is_empty() && !is_complete {
        let why = format!(
            "the latest keys of topic {} cannot be read; retry later",
            topic.name
        );
        return Err(status::refused(ErrorCode::LeaderNotAvailable, why));
    }
    Ok(sample.hash(topic.partitions.len()))
}

async fn read_keys(
    service: &CallerScopedBrokerService,
    grant: AuthorizationGrant,
    tp: TopicPartition,
    from: i64,
) -> Option<KeySample> {
    let read = leaders::ReadFromLeaderParams {
        tp,
        from: Offset(from),
        isolation: FetchIsolation::ReadUncommitted,
        max_bytes: READ_BYTES,
    };
    let batches = leaders::read(service, grant, read).await.ok()?.records;
    let decode = move || pick(batches, Vec::new(), from..from + SAMPLED_OFFSETS);
    let (records, _) = service.validator().beside(decode).await.ok()?;
    let mut sample = KeySample::default();
    for found in records {
        sample.add(tp.partition.get(), found.record.key.as_deref());
    }
    Some(sample)
}
