//! The Find call: searches several topics, and streams one timeline, an export, or counts.
//!
//! It scans as the Search call does, and shares its limits. It has no budget, because it takes its turn for each round, and
//! stops when the client does.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use protocol::grpc::v1::{
    ExportFormat, FindProgress, FindRequest, FindResponse, FoundRecord, OffsetAnswer, SearchEnd, TopicRanges,
};
use record_filter::export::CSV_HEADING;
use schemas::JsonStyle;
use security::quota::QuotaKey;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::{Instant, sleep};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Status};

use super::super::selection::{RecordSelection, SelectionOutput};
use super::super::tally::RecordCounter;
use super::super::{RecordsService, invalid, known, status};
use super::bounds::{BoundsQuery, PartitionBounds};
use super::ranges::{OffsetRange, ResultOrder};
use super::scan::{SearchCriteria, size_in_memory};
use super::scanner::TopicScanner;
use super::timeline::Timeline;
use super::topics::{self, ChosenTopic};
use super::{
    INITIAL_SCAN_OFFSETS, MAX_BUFFERED_MATCH_BYTES, MAX_CONCURRENT_PARTITIONS, RESPONSE_BYTES,
    RecordSearchLimits, export, stream_until_stopped,
};
use broker::relay::code_of;
use broker::service::{CallerScopedBrokerService, ForwardingPolicy};

/// The default and maximum number of rows of a count.
const COUNT_ROWS: (u64, u64) = (20, 10_000);
/// The number of partitions that are scanned in one turn.
const SCANS_PER_ROUND: usize = 32;
/// The longest that matches and progress wait for a response to fill.
const RESPONSE_INTERVAL: Duration = Duration::from_millis(200);
/// How long a partition without a leader is waited for at the start, and how often it is asked.
const LEADER_WAIT: (Duration, Duration) = (Duration::from_secs(10), Duration::from_millis(100));
/// The number of partitions whose offsets are looked up at a time.
const PARTITIONS_PER_LOOKUP: usize = 2000;
const MAX_LISTED_OMISSIONS: usize = 20;

type Responses = mpsc::Sender<Result<FindResponse, Status>>;

/// The state of one Find call.
struct RecordFinder {
    service: CallerScopedBrokerService,
    limits: RecordSearchLimits,
    scanners: Vec<TopicScanner>,
    timeline: Timeline,
    /// The counts, and the number of their rows to return.
    counter: Option<(Arc<RecordCounter>, usize)>,
    format: ExportFormat,
    limit: u64,
    progress: FindProgress,
    /// The numbers of deleted offsets and of unreadable batches, by topic and partition.
    losses: BTreeMap<(usize, i32), (u64, u64)>,
    _place: OwnedSemaphorePermit,
}

impl RecordsService {
    /// Starts a Find call, and returns its response stream once the offset ranges are resolved.
    pub(in crate::records) async fn begin_find(
        &self,
        request: Request<FindRequest>,
    ) -> Result<ReceiverStream<Result<FindResponse, Status>>, Status> {
        let service = self.service(&request);
        let request = request.into_inner();
        let format = known(ExportFormat::try_from(request.export_format), "export format")?;
        let counter = (!request.count_by.is_empty()).then(|| RecordCounter::new(&request.count_by));
        let counter = counter.transpose().map_err(invalid)?.map(Arc::new);
        if format != ExportFormat::None && (counter.is_some() || request.cut_to_bytes.is_some()) {
            return Err(invalid(
                "an export has whole records: remove count_by and cut_to_bytes",
            ));
        }
        let selection = RecordSelection::new(&request.filter, None)?;
        let mut progress = FindProgress {
            notes: selection.hints().to_vec(),
            ..FindProgress::default()
        };
        let topics = topics::choose(&service, &request, &mut progress.omissions).await?;
        let place = self.searches.open_find().await?;
        let ranges = look_up_ranges(&service, &request, &topics, &mut progress).await?;
        let order = if request.newest_first {
            ResultOrder::NewestFirst
        } else {
            ResultOrder::OldestFirst
        };
        let scanner = |(index, ChosenTopic { topic, grant, .. }): (u32, ChosenTopic)| {
            let decoder = || service.record_decoder(grant, topic.name.as_str());
            let output = match (&counter, format) {
                (Some(counter), _) => SelectionOutput::Count(Arc::clone(counter), index),
                _ if request.raw => SelectionOutput::Stored,
                (_, ExportFormat::None) => SelectionOutput::Shown,
                _ => SelectionOutput::Exported(Box::new(decoder().with_style(JsonStyle::Lossless))),
            };
            TopicScanner {
                service: service.clone(),
                limits: self.searches.clone(),
                topic: topic.id,
                name: topic.name.clone(),
                wanted: Arc::new(SearchCriteria {
                    selection: selection.for_topic(decoder(), output),
                    order,
                    from_ms: request.from_timestamp_ms.unwrap_or(i64::MIN),
                    until_ms: request.until_timestamp_ms.unwrap_or(i64::MAX),
                    cut_to: request.cut_to_bytes.map_or(usize::MAX, |bytes| bytes as usize),
                    includes_uncommitted: request.include_uncommitted,
                }),
            }
        };
        let scanners: Vec<_> = (0..).zip(topics).map(scanner).collect();
        // All topics share one registry.
        if let Some(first) = scanners.first() {
            first.wanted.selection.refresh().await;
        }
        let limit = request.limit.filter(|_| counter.is_none()).unwrap_or(u64::MAX);
        let first_scan = if selection.is_unfiltered() {
            (limit / ranges.len().max(1) as u64).clamp(1, INITIAL_SCAN_OFFSETS as u64) as i64 + 1
        } else {
            INITIAL_SCAN_OFFSETS
        };
        progress.topics = scanners.len() as u32;
        progress.total = ranges.iter().map(|(_, range)| range.offsets()).sum();
        let rows = request.limit.unwrap_or(COUNT_ROWS.0).min(COUNT_ROWS.1) as usize;
        let finder = RecordFinder {
            service,
            limits: self.searches.clone(),
            scanners,
            timeline: Timeline::new(order, ranges, first_scan, MAX_BUFFERED_MATCH_BYTES),
            counter: counter.map(|counter| (counter, rows)),
            format,
            limit,
            progress,
            losses: BTreeMap::new(),
            _place: place,
        };
        let has_heading = format == ExportFormat::Csv && request.ranges.is_empty();
        let (out, stream) = mpsc::channel(1);
        supervision::spawn_contained("search", finder.run(out, has_heading, self.stop.clone()));
        Ok(ReceiverStream::new(stream))
    }
}

impl RecordFinder {
    async fn run(mut self, out: Responses, has_heading: bool, stop: CancellationToken) {
        let selections = self.scanners.iter().map(|scanner| &scanner.wanted.selection);
        let _decoding: Vec<_> = selections.map(RecordSelection::cancel_on_drop).collect();
        stream_until_stopped(&out, &stop, self.find(&out, has_heading)).await;
    }

    async fn find(&mut self, out: &Responses, has_heading: bool) -> Result<(), Status> {
        let mut first = self.response(Vec::new()).await?;
        if has_heading {
            CSV_HEADING.clone_into(&mut first.text);
        }
        let mut response = first;
        while out.send(Ok(response)).await.is_ok() && self.end() == SearchEnd::Searching {
            let records = self.next_records().await?;
            response = self.response(records).await?;
        }
        Ok(())
    }

    fn end(&self) -> SearchEnd {
        if self.timeline.is_finished() {
            SearchEnd::AllSearched
        } else if self.progress.found >= self.limit {
            SearchEnd::LimitReached
        } else {
            SearchEnd::Searching
        }
    }

    /// The records of the next response.
    async fn next_records(&mut self) -> Result<Vec<FoundRecord>, Status> {
        let (mut records, mut bytes, began) = (Vec::new(), 0, Instant::now());
        while bytes < RESPONSE_BYTES && self.end() == SearchEnd::Searching {
            if let Some((topic, range, record)) = self.timeline.pop() {
                let topic = self.scanners[topic].name.to_string();
                bytes += size_in_memory(&record) + topic.len();
                self.progress.found += 1;
                records.push(FoundRecord {
                    topic,
                    partition: range.partition.get(),
                    record: Some(record),
                });
            } else if began.elapsed() < RESPONSE_INTERVAL {
                self.round().await?;
            } else {
                break;
            }
        }
        Ok(records)
    }

    /// Runs some of the scans that the timeline needs.
    async fn round(&mut self) -> Result<(), Status> {
        self.service.wait_for_quota(QuotaKey::ConsumerByteRate).await;
        // The semaphore is never closed.
        let _turn = self.limits.rounds.acquire().await;
        let missing = usize::try_from(self.limit - self.progress.found).unwrap_or(usize::MAX);
        let (needed, scanners) = (
            self.timeline.needed_scans(SCANS_PER_ROUND, missing),
            &self.scanners,
        );
        let scans = stream::iter(needed).map(|scan| async move {
            (
                scan.lane,
                scan.topic,
                scanners[scan.topic].scan(scan.left, scan.part).await,
            )
        });
        let mut scans = scans.buffer_unordered(MAX_CONCURRENT_PARTITIONS);
        while let Some((lane, topic, result)) = scans.next().await {
            let (found, cost) = result?;
            self.progress.scanned_bytes += cost.bytes;
            if cost.deleted + cost.unreadable > 0 {
                let losses = self
                    .losses
                    .entry((topic, found.left.partition.get()))
                    .or_default();
                *losses = (losses.0 + cost.deleted, losses.1 + cost.unreadable);
            }
            self.timeline.add(lane, found, cost);
        }
        Ok(())
    }

    async fn response(&self, records: Vec<FoundRecord>) -> Result<FindResponse, Status> {
        let mut response = FindResponse {
            progress: Some(self.current_progress()),
            ..FindResponse::default()
        };
        let failed = |panic: tokio::task::JoinError| Status::internal(panic.to_string());
        match (self.counter.clone(), self.format) {
            (Some((counter, rows)), _) if self.timeline.is_finished() => {
                let names: Vec<_> = self.scanners.iter().map(|scanner| scanner.name.clone()).collect();
                let counts = move || counter.counts(rows, &names);
                response.counts = Some(tokio::task::spawn_blocking(counts).await.map_err(failed)?);
            }
            (_, ExportFormat::None) => response.records = records,
            (_, format) => {
                let lines = move || export::lines(format, &records);
                response.text = tokio::task::spawn_blocking(lines).await.map_err(failed)?;
            }
        }
        Ok(response)
    }

    fn current_progress(&self) -> FindProgress {
        let mut progress = FindProgress {
            scanned: self.progress.total - self.timeline.unscanned_offsets(),
            waiting: self.timeline.waiting_matches() as u64,
            end: self.end().into(),
            ..self.progress.clone()
        };
        if let Some((counter, _)) = &self.counter {
            progress.found = counter.records();
        }
        let remaining: Vec<_> = self.timeline.remaining().collect();
        let topics = remaining.chunk_by(|one, other| one.0 == other.0).map(|ranges| {
            let scanner = &self.scanners[ranges[0].0];
            TopicRanges {
                topic: scanner.name.to_string(),
                topic_id: scanner.topic.to_string(),
                ranges: ranges.iter().map(|&(_, range)| range.into()).collect(),
            }
        });
        progress.remaining = topics.collect();
        for (&(topic, partition), &(deleted, unreadable)) in &self.losses {
            let topic = self.scanners[topic].name.as_str();
            progress
                .omissions
                .extend((deleted > 0).then(|| deletion(topic, partition, deleted)));
            progress.omissions.extend((unreadable > 0).then(|| {
                format!(
                    "{topic}-{partition} has batches that are corrupt or have a record of more than 64 MiB"
                )
            }));
        }
        if let Some(more @ 2..) = progress.omissions.len().checked_sub(MAX_LISTED_OMISSIONS) {
            progress.omissions.truncate(MAX_LISTED_OMISSIONS);
            progress.omissions.push(format!(
                "{more} more topics or partitions were not searched completely"
            ));
        }
        progress
    }
}

fn deletion(topic: &str, partition: i32, offsets: u64) -> String {
    format!("{offsets} offsets of {topic}-{partition} were deleted before they were read")
}

/// Resolves the ranges at the partitions' leaders. A partition that stays without a leader becomes an omission, so that an
/// outage does not prevent a search of the others.
async fn look_up_ranges(
    service: &CallerScopedBrokerService,
    request: &FindRequest,
    topics: &[ChosenTopic],
    progress: &mut FindProgress,
) -> Result<Vec<(usize, OffsetRange)>, Status> {
    let query = BoundsQuery::new(request.from_timestamp_ms, !request.include_uncommitted);
    let name = |topic: usize| topics[topic].topic.name.as_str();
    let mut pending = Vec::new();
    for (topic, chosen) in topics.iter().enumerate() {
        pending.extend(chosen.ranges.iter().map(|&range| (topic, range)));
    }
    let (mut ranges, mut held_back, began) = (Vec::new(), 0, Instant::now());
    while !pending.is_empty() {
        let is_last_attempt = began.elapsed() >= LEADER_WAIT.0;
        for some in std::mem::take(&mut pending).chunks(PARTITIONS_PER_LOOKUP) {
            let mut queries = Vec::new();
            for &(topic, range) in some {
                queries.extend(query.queries(name(topic), range.partition));
            }
            let answers = service.find_offsets(queries, ForwardingPolicy::Cluster).await;
            for (&(topic, requested), answers) in
                some.iter().zip(answers.chunks(query.answers_per_partition()))
            {
                let failure = |answer: &OffsetAnswer| answer.error.clone().filter(|error| error.code != 0);
                match answers.iter().find_map(failure) {
                    Some(error) if !code_of(&error).is_retriable() => return Err(status::of(&error)),
                    Some(error) if is_last_attempt => progress.omissions.push(format!(
                        "{}-{} was not searched: {}",
                        name(topic),
                        requested.partition,
                        code_of(&error).name()
                    )),
                    Some(_) => pending.push((topic, requested)),
                    None => {
                        let bounds = PartitionBounds::of(requested, answers);
                        // A typed offset below the start of the log means the start.
                        if bounds.deleted > 0 && !request.ranges.is_empty() {
                            progress.omissions.push(deletion(
                                name(topic),
                                requested.partition,
                                bounds.deleted,
                            ));
                        }
                        if bounds.is_cut_short {
                            let (topic, partition, end) =
                                (name(topic), requested.partition, bounds.range.until);
                            progress
                                .omissions
                                .push(format!("{topic}-{partition} can be read only up to offset {end}"));
                        }
                        held_back += bounds.held_back;
                        ranges.extend(Some((topic, bounds.range)).filter(|(_, range)| range.offsets() > 0));
                    }
                }
            }
        }
        if !pending.is_empty() {
            sleep(LEADER_WAIT.1).await;
        }
    }
    if held_back > 0 {
        let cause = if request.include_uncommitted {
            "a delivery delay"
        } else {
            "an open transaction or a delivery delay"
        };
        progress.notes.push(format!(
            "the latest {held_back} offsets were left out, because {cause} holds them back"
        ));
    }
    ranges.sort_unstable_by_key(|&(topic, range)| (topic, range.partition));
    Ok(ranges)
}
