//! The Fetch call: validates the request, resolves its start offsets and starts the stream.

mod decode;
mod prefetch;
mod reader;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use memory_budget::Share;
use metadata::Topic;
use protocol::grpc::v1::offset_query::At;
use protocol::grpc::v1::{
    EarliestOffset, FetchPartition, FetchRequest, FetchResponse, KafkaError, LatestOffset, OffsetAnswer,
    OffsetQuery, fetch_partition, fetch_request,
};
use protocol::{ErrorCode, Offset, PartitionIndex};
use replication::FetchIsolation;
use security::acl::Operation;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status};

use super::selection::RecordSelection;
use super::{RecordsService, deadline, invalid, isolation, status};
use broker::relay::code_of;
use broker::service::{AuthorizedMetadataView, AuthorizedTopic, CallerScopedBrokerService, ForwardingPolicy};
pub use decode::{BatchDecodeError, PartiallyReadBatch, RecordChunk};
pub(super) use decode::{BatchRecordIterator, fetched, open_walk, timestamp};
pub(super) use prefetch::PrefetchBudget;
use reader::{FetchStreamOptions, FetchStreamReader};

/// The delay before retrying an offset lookup.
const PAUSE: Duration = Duration::from_millis(100);
/// The default read-ahead of a stream, in bytes.
const DEFAULT_BYTES: u32 = 1 << 20;
/// The maximum read-ahead that a client can request.
const MAX_BYTES: u32 = 8 << 20;

/// A stream's start position in one partition.
#[derive(Clone, Copy)]
enum FetchStartPosition {
    At(Offset),
    Find(At),
}

impl RecordsService {
    /// Starts a gRPC Fetch call, and returns its response stream once every partition's start offset is resolved.
    pub(super) async fn begin_fetch(
        &self,
        request: Request<FetchRequest>,
    ) -> Result<ReceiverStream<Result<FetchResponse, Status>>, Status> {
        let of_client = deadline::of_client(request.metadata());
        let service = self.service(&request);
        let mut request = request.into_inner();
        let last = request.partitions.iter().map(|wanted| wanted.partition).max();
        let view = confirmed_view(&service, &request.topic, last).await?;
        let topic = topic_to_read(&view, &request.topic)?;
        if !request.partition_list.trim().is_empty() {
            let listed = record_filter::parse_partition_list(&request.partition_list, topic.partitions.len());
            let listed = listed.map_err(invalid)?.into_iter();
            request.partitions.extend(listed.map(|partition| FetchPartition {
                partition,
                start: None,
            }));
        }
        let starts = starts(&request, &topic)?;
        let decoder = request
            .decode
            .then(|| service.record_decoder(topic.grant, &request.topic));
        let selection = (request.decode || !request.filter.is_empty())
            .then(|| RecordSelection::new(&request.filter, decoder));
        let selection = selection.transpose()?.map(Arc::new);
        let deadline = deadline::of_attempt(None, of_client);
        let isolation = isolation(request.isolation)?;
        let offsets = resolve(&service, &request.topic, starts, isolation, deadline).await?;
        let max_bytes = request.max_bytes.unwrap_or(DEFAULT_BYTES).clamp(1, MAX_BYTES);
        let reading = FetchStreamOptions {
            topic: topic.id,
            grant: topic.grant,
            name: topic.name.clone(),
            new_partitions: request.partitions.is_empty() && !request.stop_at_end,
            stop_at_end: request.stop_at_end,
            isolation,
            // A slow client keeps this much of the budget for each leader.
            max_bytes: (max_bytes as usize).min(Share::GrpcFetches.bytes() / 64),
            cut_to: request.cut_to_bytes.map(|bytes| bytes as usize),
            selection,
            newest_records: request.newest_records,
            ahead: self.ahead.clone(),
            deadline: of_client,
        };
        // One message is queued while the next is built.
        let (out, stream) = mpsc::channel(1);
        let reader = FetchStreamReader::new(service, reading, offsets, out);
        supervision::spawn_contained("gRPC fetch", reader.run(self.stop.clone()));
        Ok(ReceiverStream::new(stream))
    }
}

/// Returns the caller's view of the metadata, after catching up with the controller if `topic` or the partition with
/// index `last` is unknown. Anything still missing from the view then really does not exist. Fails with UNAVAILABLE if
/// this broker cannot confirm that.
pub async fn confirmed_view(
    service: &CallerScopedBrokerService,
    topic: &str,
    last: Option<i32>,
) -> Result<AuthorizedMetadataView, Status> {
    service.known_view()?;
    let partition = (topic, last.unwrap_or(0).max(0));
    service
        .confirm_partitions(vec![partition])
        .await
        .check_all()
        .map_err(|timeout| status::of(&timeout.into()))?;
    Ok(service.view())
}

/// The topic, if the caller may read it.
pub(super) fn topic_to_read<'a>(
    view: &'a AuthorizedMetadataView,
    name: &str,
) -> Result<AuthorizedTopic<'a>, Status> {
    view.topic_named(name, Operation::Read)
        .map_err(|error| match error {
            ErrorCode::TopicAuthorizationFailed => status::refused(error, view.denial()),
            _ => status::refused(error, format!("topic {name:?} does not exist")),
        })
}

/// Fails if the client names the id of a topic that has been deleted and created again.
pub(super) fn check_topic_id(topic: &Topic, expected: &str) -> Result<(), Status> {
    if expected.is_empty() || expected == topic.id.to_string() {
        return Ok(());
    }
    let why = format!("topic {} was deleted and created again", topic.name);
    Err(status::refused(ErrorCode::UnknownTopicId, why))
}

/// Resolves start positions to offsets at the partitions' leaders.
async fn resolve(
    service: &CallerScopedBrokerService,
    topic: &str,
    starts: Vec<(PartitionIndex, FetchStartPosition)>,
    isolation: FetchIsolation,
    deadline: Instant,
) -> Result<Vec<(PartitionIndex, Offset)>, Status> {
    let query = |partition: PartitionIndex, at| OffsetQuery {
        topic: topic.to_owned(),
        partition: partition.get(),
        at: Some(at),
        read_committed: isolation == FetchIsolation::ReadCommitted,
        first_record_from: None,
    };
    let (mut known, mut requested, mut queries) = (Vec::with_capacity(starts.len()), Vec::new(), Vec::new());
    for (partition, start) in starts {
        match start {
            FetchStartPosition::At(offset) => known.push((partition, offset)),
            FetchStartPosition::Find(at) => {
                requested.push(partition);
                queries.push(query(partition, at));
            }
        }
    }
    // If no record is at or after a timestamp, the stream starts at the end. Look up the end first. Afterwards it could
    // lie past records that became visible since the search.
    let by_time = queries
        .iter()
        .filter(|query| matches!(query.at, Some(At::TimestampMs(_))));
    let latest = by_time.map(|by_time| query(PartitionIndex(by_time.partition), At::Latest(LatestOffset {})));
    let ends = find(service, latest.collect(), deadline).await?;
    let ends: BTreeMap<i32, Option<i64>> = ends.iter().map(|end| (end.partition, end.offset)).collect();
    let offset_results = find(service, queries, deadline).await?;
    for (partition, response) in requested.into_iter().zip(offset_results) {
        let offset = response.offset.or_else(|| *ends.get(&partition.get())?);
        known.push((partition, Offset(offset.unwrap_or_default())));
    }
    Ok(known)
}

/// Looks up offsets, retrying until every leader has responded or `deadline` passes.
pub async fn find(
    service: &CallerScopedBrokerService,
    queries: Vec<OffsetQuery>,
    deadline: Instant,
) -> Result<Vec<OffsetAnswer>, Status> {
    if queries.is_empty() {
        return Ok(Vec::new());
    }
    loop {
        let offset_results = timeout_at(
            deadline,
            service.find_offsets(queries.clone(), ForwardingPolicy::Cluster),
        );
        let Ok(offset_results) = offset_results.await else {
            let why = "timed out while fetching the partitions' start and end offsets from their leaders";
            return Err(status::refused(ErrorCode::RequestTimedOut, why));
        };
        let failed = |response: &OffsetAnswer| response.error.clone().filter(|error| error.code != 0);
        let Some(error) = offset_results.iter().find_map(failed) else {
            return Ok(offset_results);
        };
        if !is_temporary_error(&error) || Instant::now() >= deadline {
            return Err(status::of(&error));
        }
        sleep(PAUSE).await;
    }
}

/// Whether the error is temporary. An unknown topic or partition is treated as permanent.
fn is_temporary_error(error: &KafkaError) -> bool {
    let code = code_of(error);
    code.is_retriable() && code != ErrorCode::UnknownTopicOrPartition
}

/// The partitions to read and their start positions. Rejects unknown and duplicate partitions.
fn starts(
    request: &FetchRequest,
    topic: &Topic,
) -> Result<Vec<(PartitionIndex, FetchStartPosition)>, Status> {
    use fetch_partition::Start as OfPartition;
    use fetch_request::Start as OfRequest;

    // A stream from the end to the end is empty, and must not wait for a delivery delay.
    let latest = FetchStartPosition::Find(if request.stop_at_end {
        At::Latest(LatestOffset {})
    } else {
        At::DeliverableEnd(LatestOffset {})
    });
    let otherwise = match request.start {
        Some(OfRequest::Earliest(_)) => FetchStartPosition::Find(At::Earliest(EarliestOffset {})),
        Some(OfRequest::Latest(_)) | None => latest,
        Some(OfRequest::Offset(offset)) => at(offset)?,
        Some(OfRequest::TimestampMs(time)) => FetchStartPosition::Find(At::TimestampMs(time)),
    };
    if request.partitions.is_empty() {
        let all = topic.partitions.keys().map(|&partition| (partition, otherwise));
        return Ok(all.collect());
    }
    let mut seen = BTreeSet::new();
    let starts = request.partitions.iter().map(|wanted| {
        let partition = PartitionIndex(wanted.partition);
        if !topic.partitions.contains_key(&partition) {
            let why = format!("topic {} has no partition {partition}", topic.name);
            return Err(status::refused(ErrorCode::UnknownTopicOrPartition, why));
        }
        if !seen.insert(partition) {
            let why = format!("partition {partition} is requested twice");
            return Err(status::refused(ErrorCode::InvalidRequest, why));
        }
        let start = match wanted.start {
            None => otherwise,
            Some(OfPartition::Earliest(_)) => FetchStartPosition::Find(At::Earliest(EarliestOffset {})),
            Some(OfPartition::Latest(_)) => latest,
            Some(OfPartition::Offset(offset)) => at(offset)?,
            Some(OfPartition::TimestampMs(time)) => FetchStartPosition::Find(At::TimestampMs(time)),
        };
        Ok((partition, start))
    });
    starts.collect()
}

fn at(offset: i64) -> Result<FetchStartPosition, Status> {
    if offset >= 0 {
        return Ok(FetchStartPosition::At(Offset(offset)));
    }
    let why = format!("{offset} is not a valid offset");
    Err(status::refused(ErrorCode::InvalidRequest, why))
}
