//! The records API for programs without a Kafka client (`proto/ottla/v1/records.proto`), on the client port of every
//! broker.
//!
//! Any broker can serve a call. It converts between records and batches, and the `CallerScopedBrokerService` forwards appends, reads
//! and commits to the leader or coordinator. The call's state, such as a stream's offsets or a producer's sequence
//! numbers, stays on the serving broker. A call therefore survives leader changes, but ends if that broker stops.

mod batches;
mod deadline;
mod destination;
mod fetch;
mod leaders;
mod partitioner;
mod produce_many;
mod producers;
mod redrive;
mod resend;
mod search;
mod selection;
pub(crate) mod status;
mod tally;
mod write;

use std::sync::Arc;
use std::time::Instant as Began;

use memory_budget::Share;
use prost::{Message, UnknownEnumValue};
use protocol::ErrorCode;
use protocol::batch::Compression;
use protocol::grpc::v1::records_server::{Records, RecordsServer};
use protocol::grpc::v1::{
    Acks as WireAcks, CommitRequest, CommitResponse, CommittedRequest, CommittedResponse,
    Compression as WireCompression, DescribeDestinationRequest, DescribeDestinationResponse, FetchRequest,
    FetchResponse, FindRequest, FindResponse, IsolationLevel, ProduceManyResponse, ProduceRequest,
    ProduceResponse, ProducedRecord, RedriveRequest, RedriveResponse, RedriveWithOptionsRequest,
    ResendRequest, ResendResponse, SearchRequest, SearchResponse,
};
use replication::Acks;
use security::quota::QuotaKey;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Instant, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use crate::audit::Auditor;
use broker::clients::caller::Caller;
use broker::context::BrokerContext;
use broker::metric_names;
use broker::relay;
use broker::service::CallerScopedBrokerService;
use fetch::PrefetchBudget;
use partitioner::Partitioner;
use producers::IdempotentProducerPool;
use search::RecordSearchLimits;
use write::RecordsToProduce;

pub use fetch::{BatchDecodeError, PartiallyReadBatch, RecordChunk, confirmed_view, find as find_offsets};
pub use status::kafka_error_of;
pub use write::{is_caused_by_other_record, topic_to_write};

/// The maximum request size in bytes, which matches gRPC's usual default.
const REQUEST_BYTES: usize = 4 << 20;
/// The maximum number of records in one message, so that it cannot occupy a thread for long. Far larger counts are
/// rejected before decoding, based on the memory that they would need (`protocol::grpc::codec`).
pub const REQUEST_RECORDS: usize = 100_000;
/// The maximum total number of record headers in one message.
const REQUEST_HEADERS: usize = 200_000;
/// The minimum memory overhead of a message, in bytes.
const MESSAGE_OVERHEAD: usize = 256;
/// The memory overhead of a record or header, in bytes.
const ITEM_OVERHEAD: usize = 128;

/// The gRPC `Records` service.
#[derive(Clone, Debug)]
pub struct RecordsService {
    broker: Arc<BrokerContext>,
    /// The name of the listener that it is mounted on.
    listener: Arc<str>,
    producers: IdempotentProducerPool,
    partitioner: Arc<Partitioner>,
    /// The memory budget for produced records that are not acknowledged yet, as one permit per byte.
    unacknowledged: Arc<Semaphore>,
    /// The part of that budget which only small requests use, so that they do not queue behind those that wait for a disk.
    small_unacknowledged: Arc<Semaphore>,
    /// The read-ahead budget of fetch streams.
    ahead: PrefetchBudget,
    searches: RecordSearchLimits,
    /// Whether the broker has become ready since it started. Before that, its metadata is incomplete.
    open: watch::Receiver<bool>,
    /// The token that is cancelled when the broker closes its client listeners.
    stop: CancellationToken,
}

impl RecordsService {
    pub fn new(broker: Arc<BrokerContext>, open: watch::Receiver<bool>, stop: CancellationToken) -> Self {
        Self {
            producers: IdempotentProducerPool::new(broker.producer_ids.clone()),
            broker,
            listener: Arc::default(),
            partitioner: Arc::default(),
            unacknowledged: Arc::new(Semaphore::new(large_request_budget())),
            small_unacknowledged: Arc::new(Semaphore::new(
                Share::GrpcProduces.bytes() - large_request_budget(),
            )),
            ahead: PrefetchBudget::new(),
            searches: RecordSearchLimits::new(),
            open,
            stop,
        }
    }

    /// A clone of the service for the named listener.
    pub fn on(&self, listener: &str) -> Self {
        Self {
            listener: Arc::from(listener),
            ..self.clone()
        }
    }

    fn auditor(&self) -> Auditor<'_> {
        Auditor {
            broker: &self.broker,
            listener: &self.listener,
        }
    }

    /// Returns the [`CallerScopedBrokerService`] that runs operations with the permissions of the request's sender.
    fn service<T>(&self, request: &Request<T>) -> CallerScopedBrokerService {
        let caller = Caller::over_grpc(request, &self.listener);
        CallerScopedBrokerService::new(Arc::clone(&self.broker), caller).notifying(request)
    }

    /// Wraps the service in a tonic server with the request size limit.
    pub(crate) fn server(self) -> RecordsServer<Self> {
        RecordsServer::new(self).max_decoding_message_size(REQUEST_BYTES)
    }

    /// Reserves `bytes` of the budget for unacknowledged records, waiting until `deadline`.
    async fn room(&self, bytes: usize, deadline: Instant) -> Result<OwnedSemaphorePermit, Status> {
        let permits = bytes.clamp(1, large_request_budget()) as u32;
        if bytes < broker::clients::memory::PAGE
            && let Ok(room) = Arc::clone(&self.small_unacknowledged).try_acquire_many_owned(permits)
        {
            return Ok(room);
        }
        let room = Arc::clone(&self.unacknowledged).acquire_many_owned(permits);
        match timeout_at(deadline, room).await {
            Ok(Ok(room)) => Ok(room),
            // The semaphore is never closed.
            Ok(Err(_)) | Err(_) => Err(Status::resource_exhausted(
                "this broker's buffer for produced records that await acknowledgement is full; retry later",
            )),
        }
    }

    /// Writes records for the caller of `service`, and returns one result per record. After an error, nothing was written.
    pub async fn produce_for(
        &self,
        service: &CallerScopedBrokerService,
        request: ProduceRequest,
        of_client: Option<Instant>,
    ) -> Result<Vec<ProducedRecord>, Status> {
        let weight = check(&request)?;
        let deadline = deadline::of_attempt(request.timeout_ms, of_client);
        within_quota(service, request.encoded_len(), deadline).await?;
        let _room = self.room(weight, deadline).await?;
        self.write(service, writing(request, deadline)?).await
    }

    async fn produce_once(&self, request: Request<ProduceRequest>) -> Result<ProduceResponse, Status> {
        let of_client = deadline::of_client(request.metadata());
        let service = self.service(&request);
        let records = self
            .produce_for(&service, request.into_inner(), of_client)
            .await?;
        let mut errors = records.iter().filter_map(|record| record.error.as_ref());
        if let Some(first) = errors.next() {
            let failed = 1 + errors.count();
            if failed == records.len() {
                return Err(status::of(first));
            }
            return Ok(ProduceResponse {
                failed: failed as u32,
                records,
            });
        }
        Ok(ProduceResponse { records, failed: 0 })
    }

    async fn commit_once(&self, request: Request<CommitRequest>) -> Result<CommitResponse, Status> {
        let deadline = deadline::of_attempt(None, deadline::of_client(request.metadata()));
        let service = self.service(&request);
        let commit = service.commit(request.into_inner(), deadline);
        let response = within(deadline, commit).await?;
        let mut results = response.offsets.iter().map(|result| result.error.as_ref());
        match results.next().flatten() {
            Some(first) if results.all(|error| error.is_some()) => Err(status::of(first)),
            _ => Ok(response),
        }
    }

    async fn look_up_committed(
        &self,
        request: Request<CommittedRequest>,
    ) -> Result<CommittedResponse, Status> {
        let deadline = deadline::of_attempt(None, deadline::of_client(request.metadata()));
        let service = self.service(&request);
        within(deadline, service.committed(request.into_inner(), deadline)).await
    }

    /// Runs a call and records it in the same request metrics as Kafka requests. For a response stream, the latency is
    /// the time until the stream starts.
    async fn measured<T>(
        &self,
        name: &'static str,
        call: impl Future<Output = Result<T, Status>>,
    ) -> Result<Response<T>, Status> {
        if !*self.open.borrow() {
            return Err(Status::unavailable("the broker is still starting"));
        }
        let began = Began::now();
        let outcome = call.await;
        metrics::counter!(metric_names::REQUESTS, "request" => name).increment(1);
        metrics::histogram!(metric_names::REQUEST_SECONDS, "request" => name)
            .record(began.elapsed().as_secs_f64());
        outcome.map(Response::new)
    }
}

fn large_request_budget() -> usize {
    Share::GrpcProduces.bytes() / 8 * 7
}

/// Waits until the caller is within its produce quota, then charges these bytes.
async fn within_quota(
    service: &CallerScopedBrokerService,
    bytes: usize,
    deadline: Instant,
) -> Result<(), Status> {
    let key = QuotaKey::ProducerByteRate;
    if timeout_at(deadline, service.wait_for_quota(key)).await.is_err() {
        let why = "the client exceeded its producer_byte_rate quota; retry later or use a longer timeout";
        return Err(status::refused(ErrorCode::ThrottlingQuotaExceeded, why));
    }
    service.charge_quota(key, bytes);
    Ok(())
}

/// Awaits a coordinator call until `deadline`, and maps its error to a status.
async fn within<T>(
    deadline: Instant,
    call: impl Future<Output = Result<T, protocol::grpc::v1::KafkaError>>,
) -> Result<T, Status> {
    match timeout_at(deadline, call).await {
        Ok(outcome) => outcome.map_err(|error| status::of(&error)),
        Err(_) => {
            let why = "the request to the group coordinator timed out";
            Err(status::refused(ErrorCode::RequestTimedOut, why))
        }
    }
}

/// Rejects a request with too many records or headers. Otherwise returns its approximate size in memory.
fn check(request: &ProduceRequest) -> Result<usize, Status> {
    let records = request.records.len();
    let headers: usize = request.records.iter().map(|record| record.headers.len()).sum();
    if records > REQUEST_RECORDS || headers > REQUEST_HEADERS {
        let why = format!(
            "a request must not have more than {REQUEST_RECORDS} records or {REQUEST_HEADERS} headers"
        );
        return Err(status::refused(ErrorCode::RecordListTooLarge, why));
    }
    Ok(MESSAGE_OVERHEAD + request.encoded_len() + ITEM_OVERHEAD * (records + headers))
}

/// Encodes the request for its audit event.
fn without_records(request: &ProduceRequest) -> Vec<u8> {
    let described = ProduceRequest {
        topic: request.topic.clone(),
        records: Vec::new(),
        ..*request
    };
    described.encode_to_vec()
}

fn writing(request: ProduceRequest, deadline: Instant) -> Result<RecordsToProduce, Status> {
    Ok(RecordsToProduce {
        acks: acks(request.acks)?,
        compression: compression(request.compression)?,
        topic: request.topic,
        records: request.records,
        deadline,
    })
}

fn acks(value: i32) -> Result<Acks, Status> {
    known(WireAcks::try_from(value), "acks").map(relay::acks)
}

fn isolation(value: i32) -> Result<replication::FetchIsolation, Status> {
    known(IsolationLevel::try_from(value), "isolation").map(relay::isolation)
}

fn compression(value: i32) -> Result<Compression, Status> {
    Ok(match known(WireCompression::try_from(value), "compression")? {
        WireCompression::None => Compression::None,
        WireCompression::Gzip => Compression::Gzip,
        WireCompression::Snappy => Compression::Snappy,
        WireCompression::Lz4 => Compression::Lz4,
        WireCompression::Zstd => Compression::Zstd,
    })
}

/// Rejects unknown enum values, which a newer client may send.
fn known<E>(value: Result<E, UnknownEnumValue>, what: &str) -> Result<E, Status> {
    value.map_err(|unknown| invalid(format!("unknown {what} {}", unknown.0)))
}

fn invalid(why: impl Into<String>) -> Status {
    status::refused(ErrorCode::InvalidRequest, why)
}

type FetchStream = ReceiverStream<Result<FetchResponse, Status>>;
type SearchStream = ReceiverStream<Result<SearchResponse, Status>>;
type FindStream = ReceiverStream<Result<FindResponse, Status>>;

protocol::grpc::implement_service! {
    impl Records for RecordsService {
        type FetchStream = FetchStream;
        type SearchStream = SearchStream;
        type FindStream = FindStream;

        fn produce(ProduceRequest) -> ProduceResponse;
        fn produce_many(Streaming<ProduceRequest>) -> ProduceManyResponse;
        fn fetch(FetchRequest) -> FetchStream;
        fn search(SearchRequest) -> SearchStream;
        fn find(FindRequest) -> FindStream;
        fn resend(ResendRequest) -> ResendResponse;
        fn describe_destination(DescribeDestinationRequest) -> DescribeDestinationResponse;
        fn redrive(RedriveRequest) -> RedriveResponse;
        fn redrive_with_options(RedriveWithOptionsRequest) -> RedriveResponse;
        fn discard_dead_letters(RedriveWithOptionsRequest) -> RedriveResponse;
        fn commit(CommitRequest) -> CommitResponse;
        fn committed(CommittedRequest) -> CommittedResponse;
    }
}

impl RecordsService {
    async fn produce(
        &self,
        mut request: Request<ProduceRequest>,
    ) -> Result<Response<ProduceResponse>, Status> {
        let audit = self
            .auditor()
            .begin_with("Produce", &mut request, without_records);
        let result = self.measured("Records.Produce", self.produce_once(request)).await;
        audit.finish(&result);
        result
    }

    async fn produce_many(
        &self,
        mut request: Request<Streaming<ProduceRequest>>,
    ) -> Result<Response<ProduceManyResponse>, Status> {
        let audit = self
            .auditor()
            .begin_with("ProduceMany", &mut request, |_| Vec::new());
        let result = self
            .measured("Records.ProduceMany", self.produce_stream(request))
            .await;
        audit.finish(&result);
        result
    }

    async fn fetch(&self, mut request: Request<FetchRequest>) -> Result<Response<FetchStream>, Status> {
        let audit = self.auditor().begin("Fetch", &mut request);
        let result = self.measured("Records.Fetch", self.begin_fetch(request)).await;
        audit.finish_stream(result.as_ref().err());
        result
    }

    async fn search(&self, mut request: Request<SearchRequest>) -> Result<Response<SearchStream>, Status> {
        let audit = self.auditor().begin("Search", &mut request);
        let result = self.measured("Records.Search", self.begin_search(request)).await;
        audit.finish_stream(result.as_ref().err());
        result
    }

    async fn find(&self, mut request: Request<FindRequest>) -> Result<Response<FindStream>, Status> {
        let audit = self.auditor().begin("Find", &mut request);
        let result = self.measured("Records.Find", self.begin_find(request)).await;
        audit.finish_stream(result.as_ref().err());
        result
    }

    async fn resend(&self, mut request: Request<ResendRequest>) -> Result<Response<ResendResponse>, Status> {
        let audit = self.auditor().begin("Resend", &mut request);
        let result = self.measured("Records.Resend", self.copy_record(request)).await;
        audit.finish(&result);
        result
    }

    async fn describe_destination(
        &self,
        request: Request<DescribeDestinationRequest>,
    ) -> Result<Response<DescribeDestinationResponse>, Status> {
        self.measured("Records.DescribeDestination", self.inspect_destination(request))
            .await
    }

    async fn redrive(&self, request: Request<RedriveRequest>) -> Result<Response<RedriveResponse>, Status> {
        let request = request.map(|redrive| RedriveWithOptionsRequest {
            redrive: Some(redrive),
            ..RedriveWithOptionsRequest::default()
        });
        self.redrive_with_options(request).await
    }

    async fn redrive_with_options(
        &self,
        mut request: Request<RedriveWithOptionsRequest>,
    ) -> Result<Response<RedriveResponse>, Status> {
        let audit = self.auditor().begin("RedriveWithOptions", &mut request);
        let result = self
            .measured("Records.Redrive", self.redrive_part(request, false))
            .await;
        audit.finish(&result);
        result
    }

    async fn discard_dead_letters(
        &self,
        mut request: Request<RedriveWithOptionsRequest>,
    ) -> Result<Response<RedriveResponse>, Status> {
        let audit = self.auditor().begin("DiscardDeadLetters", &mut request);
        let result = self
            .measured("Records.Redrive", self.redrive_part(request, true))
            .await;
        audit.finish(&result);
        result
    }

    async fn commit(&self, mut request: Request<CommitRequest>) -> Result<Response<CommitResponse>, Status> {
        let audit = self.auditor().begin_commit(&mut request);
        let result = self.measured("Records.Commit", self.commit_once(request)).await;
        audit.finish(&result);
        result
    }

    async fn committed(
        &self,
        request: Request<CommittedRequest>,
    ) -> Result<Response<CommittedResponse>, Status> {
        self.measured("Records.Committed", self.look_up_committed(request))
            .await
    }
}

#[cfg(test)]
mod tests {
    use protocol::grpc::codec::RECORDS_MEMORY;
    use protocol::grpc::footprint::{DecodedSizeEstimate, exceeds};
    use protocol::grpc::v1::{NewRecord, RecordHeader};

    use super::*;

    /// A request with `records` records of `headers` headers each.
    fn request(records: usize, headers: usize) -> ProduceRequest {
        let record = NewRecord {
            headers: vec![RecordHeader::default(); headers],
            ..NewRecord::default()
        };
        ProduceRequest {
            records: vec![record; records],
            ..ProduceRequest::default()
        }
    }

    #[test]
    fn request_size_counts_the_memory_overhead_of_records_and_headers() {
        assert_eq!(
            check(&ProduceRequest::default()).expect("empty"),
            MESSAGE_OVERHEAD
        );
        let weight = check(&request(10, 100)).expect("few");
        assert!(weight > 1000 * size_of::<RecordHeader>() + 10 * size_of::<NewRecord>());
        assert!(check(&request(1, REQUEST_HEADERS)).is_ok());
        assert!(check(&request(1, REQUEST_HEADERS + 1)).is_err());
        assert!(check(&request(REQUEST_RECORDS + 1, 0)).is_err());
    }

    /// Valid requests must pass the decoder's limit, whose error is less precise.
    #[test]
    fn the_largest_valid_request_passes_the_decoder_limit() {
        let fits = |request: &ProduceRequest| {
            check(request).expect("it is allowed");
            !exceeds(&request.encode_to_vec(), ProduceRequest::PARTS, RECORDS_MEMORY)
        };
        for headers in 0..=8 {
            let records = (REQUEST_HEADERS / headers.max(1)).min(REQUEST_RECORDS);
            assert!(
                fits(&request(records, headers)),
                "{records} records, {headers} headers each"
            );
        }
        // The worst case is vectors that have just grown their capacity.
        let mut worst = request(REQUEST_RECORDS, 1);
        for record in worst
            .records
            .iter_mut()
            .take((REQUEST_HEADERS - REQUEST_RECORDS) / 32)
        {
            record.headers.resize(33, RecordHeader::default());
        }
        assert!(fits(&worst));
    }
}
