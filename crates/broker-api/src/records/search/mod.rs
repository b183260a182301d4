//! The Search call: scans a topic for matching records, and streams the matches and its progress.
//!
//! Each round scans the next range of every partition and sends the matches in timestamp order. A topic's newest
//! records therefore arrive immediately, however large it is, and a client can resume where the last round ended. There
//! is no read-ahead: a round starts when the client has accepted the previous response.

mod bounds;
mod export;
mod find;
mod merge;
mod ranges;
mod scan;
mod scanner;
mod timeline;
mod topics;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::thread::available_parallelism;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use metadata::Topic;
use prost::Message;
use protocol::grpc::v1::{
    FoundRecord, SearchEnd, SearchOrder, SearchProgress, SearchRequest, SearchResponse,
};
use replication::FetchIsolation;
use security::quota::QuotaKey;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Status};

use super::{RecordsService, deadline, fetch, isolation, known};
use crate::records::selection::RecordSelection;
use bounds::{BoundsQuery, PartitionBounds};
use broker::service::CallerScopedBrokerService;
use merge::{PartitionMatches, merge, outranked};
use ranges::{AdaptiveOffsetsPerScan, OffsetRange, ResultOrder};
use scan::{RangeMatches, SearchCriteria, SearchScanCounters};
use scanner::TopicScanner;

/// The default and maximum number of matching records that a search returns.
const RECORDS: (u32, u32) = (50, 1000);
/// The default and maximum number of bytes that a search returns for each key and value.
const MAX_RETURNED_FIELD_BYTES: (u32, u32) = (4096, 1 << 20);
/// The maximum number of bytes that one search call reads, and its maximum duration.
const BUDGET: (u64, Duration) = (1 << 30, Duration::from_secs(60));
/// The number of offsets per partition that a search with a filter scans first. Later scans adapt their size to the
/// record size.
const INITIAL_SCAN_OFFSETS: i64 = 1000;
/// The offsets that are read to find a partition's first record. One of them may be a transaction's marker.
const FIRST_RECORD_OFFSETS: i64 = 2;
/// The maximum number of record searches that may scan logs at the same time on one broker.
const MAX_CONCURRENT_SCANS: usize = 4;
/// The number of partitions that one search scans concurrently.
const MAX_CONCURRENT_PARTITIONS: usize = 4;
/// The maximum bytes of matching records that a search buffers before it sends them. It then resumes scanning where it
/// stopped.
const MAX_BUFFERED_MATCH_BYTES: usize = 32 << 20;
/// The maximum bytes of records in one response, unless a single record is larger.
const RESPONSE_BYTES: usize = 1 << 20;
/// The bounds for the number of open Find calls on one broker. Between them, their matches may take an eighth of its memory.
const OPEN_FINDS: (u64, u64) = (4, 32);
/// How long a Find call waits for another one to end.
const OPEN_FIND_WAIT: Duration = Duration::from_secs(5);

/// The limits shared by all searches on a broker. Clones share them.
#[derive(Clone, Debug)]
pub(super) struct RecordSearchLimits {
    rounds: Arc<Semaphore>,
    /// Limits scanning to half of the CPUs, leaving the rest for producers and consumers.
    scan_permits: Arc<Semaphore>,
    /// A Find call keeps its matches for as long as its client does not read them.
    open_finds: Arc<Semaphore>,
}

impl RecordSearchLimits {
    pub(super) fn new() -> Self {
        let half = available_parallelism().map_or(1, |all| all.get().div_ceil(2));
        Self {
            rounds: Arc::new(Semaphore::new(MAX_CONCURRENT_SCANS)),
            scan_permits: Arc::new(Semaphore::new(half)),
            open_finds: Arc::new(Semaphore::new(max_open_finds())),
        }
    }

    /// Takes the place of an open Find call, which holds it until it ends.
    async fn open_find(&self) -> Result<OwnedSemaphorePermit, Status> {
        match timeout(OPEN_FIND_WAIT, Arc::clone(&self.open_finds).acquire_owned()).await {
            Ok(Ok(place)) => Ok(place),
            // The semaphore is never closed.
            Ok(Err(_)) | Err(_) => Err(Status::resource_exhausted(format!(
                "this broker already runs {} searches, exports or copies; end one of them, use another broker, or retry later",
                max_open_finds()
            ))),
        }
    }
}

fn max_open_finds() -> usize {
    let fitting = memory_budget::limit() / 8 / MAX_BUFFERED_MATCH_BYTES as u64;
    fitting.clamp(OPEN_FINDS.0, OPEN_FINDS.1) as usize
}

/// The state of one search.
struct RecordSearch {
    scanner: TopicScanner,
    left: Vec<OffsetRange>,
    pace: AdaptiveOffsetsPerScan,
    limit: usize,
    progress: SearchProgress,
    began: Instant,
}

impl RecordsService {
    /// Starts a record search, and returns its response stream once the offset ranges to search are resolved.
    pub(super) async fn begin_search(
        &self,
        request: Request<SearchRequest>,
    ) -> Result<ReceiverStream<Result<SearchResponse, Status>>, Status> {
        let deadline = deadline::of_attempt(None, deadline::of_client(request.metadata()));
        let service = self.service(&request);
        let request = request.into_inner();
        let last = request.ranges.iter().map(|range| range.partition).max();
        let view = fetch::confirmed_view(&service, &request.topic, last).await?;
        let topic = fetch::topic_to_read(&view, &request.topic)?;
        let decoder = request
            .decode
            .then(|| service.record_decoder(topic.grant, &request.topic));
        let selection = RecordSelection::new(&request.filter, decoder)?;
        let order = match known(SearchOrder::try_from(request.order), "order")? {
            SearchOrder::NewestFirst => ResultOrder::NewestFirst,
            SearchOrder::OldestFirst => ResultOrder::OldestFirst,
        };
        let left = find_ranges(&service, &request, &topic, deadline).await?;
        selection.refresh().await;
        let limit = request.limit.unwrap_or(RECORDS.0).clamp(1, RECORDS.1) as usize;
        let first = if selection.is_unfiltered() {
            limit as i64
        } else {
            INITIAL_SCAN_OFFSETS
        };
        let cut_to = request
            .cut_to_bytes
            .unwrap_or(MAX_RETURNED_FIELD_BYTES.0)
            .min(MAX_RETURNED_FIELD_BYTES.1) as usize;
        let wanted = SearchCriteria {
            selection,
            order,
            from_ms: request.from_timestamp_ms.unwrap_or(i64::MIN),
            until_ms: request.until_timestamp_ms.unwrap_or(i64::MAX),
            // Each partition buffers at least one record, so this bounds the total.
            cut_to: cut_to.min(MAX_BUFFERED_MATCH_BYTES / left.len().max(1)),
            includes_uncommitted: isolation(request.isolation)? == FetchIsolation::ReadUncommitted,
        };
        let search = RecordSearch {
            scanner: TopicScanner {
                service,
                limits: self.searches.clone(),
                topic: topic.id,
                name: topic.name.clone(),
                wanted: Arc::new(wanted),
            },
            progress: SearchProgress {
                total: left.iter().map(|range| range.offsets()).sum(),
                ..SearchProgress::default()
            },
            left,
            pace: AdaptiveOffsetsPerScan::new(first),
            limit,
            began: Instant::now(),
        };
        let (out, stream) = mpsc::channel(1);
        supervision::spawn_contained("search", search.run(out, self.stop.clone()));
        Ok(ReceiverStream::new(stream))
    }
}

/// Runs a search until it ends, the client disconnects or the broker stops, and sends its error if it has one.
async fn stream_until_stopped<T>(
    out: &mpsc::Sender<Result<T, Status>>,
    stop: &CancellationToken,
    search: impl Future<Output = Result<(), Status>>,
) {
    let failure = tokio::select! {
        () = out.closed() => return,
        () = stop.cancelled() => Status::unavailable("this broker is shutting down; continue the search on another \
         broker, with the offset ranges in the last response's \
         `remaining` field"),
        outcome = search => match outcome {
            Ok(()) => return,
            Err(failure) => failure,
        },
    };
    // The client may already have disconnected.
    let _ = out.send(Err(failure)).await;
}

impl RecordSearch {
    async fn run(mut self, out: mpsc::Sender<Result<SearchResponse, Status>>, stop: CancellationToken) {
        let _decoding = self.scanner.wanted.selection.cancel_on_drop();
        stream_until_stopped(&out, &stop, self.search(&out)).await;
    }

    async fn search(&mut self, out: &mpsc::Sender<Result<SearchResponse, Status>>) -> Result<(), Status> {
        loop {
            let (records, end) = self.round().await?;
            let mut responses = responses(records);
            self.progress.end = end.into();
            let last = responses
                .last_mut()
                .expect("a response always exists, at least to report progress");
            last.progress = Some(self.progress.clone());
            last.filter_hints = self.scanner.wanted.selection.hints().to_vec();
            for mut response in responses {
                response.topic_id = self.scanner.topic.to_string();
                if out.send(Ok(response)).await.is_err() {
                    return Ok(());
                }
            }
            if end != SearchEnd::Searching {
                return Ok(());
            }
        }
    }

    /// Runs one scan pass of the search: reads the next offset range of each partition, and returns the matching
    /// records.
    async fn round(&mut self) -> Result<(Vec<FoundRecord>, SearchEnd), Status> {
        self.scanner
            .service
            .wait_for_quota(QuotaKey::ConsumerByteRate)
            .await;
        // The semaphore is never closed.
        let _turn = self.scanner.limits.rounds.acquire().await;
        let order = self.scanner.wanted.order;
        let missing = self.limit - self.progress.found as usize;
        let room = MAX_BUFFERED_MATCH_BYTES / self.left.len().max(1);
        // The first round of a search without a filter takes exactly the records that it needs.
        let is_exact = self.progress.scanned == 0 && self.scanner.wanted.selection.is_unfiltered();
        let mut skipped = BTreeSet::new();
        if is_exact && self.left.len() > 2 * missing {
            let firsts = self.scan_each(|left| {
                let part = left.next_part(order, FIRST_RECORD_OFFSETS);
                RangeMatches::new(order, part, part, 1, room)
            });
            let (firsts, costs): (_, Vec<_>) = firsts.await?.into_iter().unzip();
            self.progress.scanned_bytes += costs.iter().map(|cost| cost.bytes).sum::<u64>();
            skipped = outranked(order, firsts, missing);
        }
        let scans = self.scan_each(|left| {
            let offsets = if skipped.contains(&left.partition) {
                0
            } else {
                self.pace.offsets()
            };
            let part = left.next_part(order, offsets);
            RangeMatches::new(order, part, if is_exact { part } else { left }, missing, room)
        });
        let scans = scans.await?;
        let mut cost = SearchScanCounters::default();
        let found = scans.into_iter().map(|(found, part)| {
            cost.bytes += part.bytes;
            cost.offsets += part.offsets;
            cost.unreadable += part.unreadable;
            found
        });
        let (records, left) = merge(order, found.collect(), missing);
        self.left = left;
        self.pace = self.pace.after(cost.bytes, cost.offsets, self.left.len());
        self.progress.scanned_bytes += cost.bytes;
        self.progress.unreadable_batches += cost.unreadable;
        self.progress.found += records.len() as u64;
        let remaining: u64 = self.left.iter().map(|range| range.offsets()).sum();
        self.progress.scanned = self.progress.total - remaining;
        self.progress.remaining = self.left.iter().copied().map(Into::into).collect();
        let end = if self.left.is_empty() {
            SearchEnd::AllSearched
        } else if self.progress.found as usize >= self.limit {
            SearchEnd::LimitReached
        } else if self.progress.scanned_bytes >= BUDGET.0 || self.began.elapsed() >= BUDGET.1 {
            SearchEnd::BudgetSpent
        } else {
            SearchEnd::Searching
        };
        let records = records.into_iter().map(|(part, record)| FoundRecord {
            partition: part.partition.get(),
            record: Some(record),
            topic: String::new(),
        });
        Ok((records.collect(), end))
    }

    /// Scans the part that `part_of` chooses from each partition's remaining range.
    async fn scan_each(
        &self,
        part_of: impl Fn(OffsetRange) -> RangeMatches,
    ) -> Result<Vec<(PartitionMatches, SearchScanCounters)>, Status> {
        let parts: Vec<_> = self.left.iter().map(|&left| (left, part_of(left))).collect();
        let scans = stream::iter(parts).map(|(left, part)| self.scanner.scan(left, part));
        scans.buffered(MAX_CONCURRENT_PARTITIONS).try_collect().await
    }
}

/// Resolves the request's ranges and timestamps to offset ranges at the partitions' leaders.
async fn find_ranges(
    service: &CallerScopedBrokerService,
    request: &SearchRequest,
    topic: &Topic,
    deadline: Instant,
) -> Result<Vec<OffsetRange>, Status> {
    bounds::check(topic, &request.ranges)?;
    let requested = match &request.ranges[..] {
        [] => bounds::typed_ranges(
            &request.partition_list,
            &request.from_offset,
            topic.partitions.len(),
        )?,
        ranges => ranges.to_vec(),
    };
    let read_committed = isolation(request.isolation)? == FetchIsolation::ReadCommitted;
    let query = BoundsQuery::new(request.from_timestamp_ms, read_committed);
    let mut queries = Vec::new();
    for range in &requested {
        queries.extend(query.queries(&request.topic, range.partition));
    }
    let answers = fetch::find(service, queries, deadline).await?;
    let ranges = requested
        .into_iter()
        .zip(answers.chunks(query.answers_per_partition()));
    let ranges = ranges.map(|(requested, answers)| PartitionBounds::of(requested, answers).range);
    Ok(ranges.filter(|range| range.offsets() > 0).collect())
}

/// Splits records into size-limited responses. Always returns at least one.
fn responses(records: Vec<FoundRecord>) -> Vec<SearchResponse> {
    let mut responses = vec![SearchResponse::default()];
    let mut bytes = 0;
    for record in records {
        let size = record.encoded_len();
        if bytes > 0 && bytes + size > RESPONSE_BYTES {
            responses.push(SearchResponse::default());
            bytes = 0;
        }
        bytes += size;
        responses
            .last_mut()
            .expect("the collection is not empty")
            .records
            .push(record);
    }
    responses
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_find_call_beyond_the_limit_is_refused_until_another_one_ends() {
        let (limits, mut open) = (RecordSearchLimits::new(), Vec::new());
        for _ in 0..max_open_finds() {
            open.push(limits.open_find().await.expect("a place"));
        }
        let refused = limits.open_find().await.expect_err("no place");
        assert_eq!(refused.code(), tonic::Code::ResourceExhausted);
        open.pop();
        assert!(limits.open_find().await.is_ok());
    }
}
