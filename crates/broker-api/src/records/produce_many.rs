//! The streaming ProduceMany call. Incoming requests are coalesced while the previous ones are being written.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::time::Duration;

use futures::TryFutureExt;
use memory_budget::Share;
use prost::Message;
use protocol::grpc::v1::{
    ProduceManyResponse, ProduceProgress, ProduceRequest, ProducedPartition, ProducedRecord,
};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep_until};
use tonic::{Request, Status, Streaming};

use super::{RecordsService, check, deadline, status, within_quota, writing};
use broker::service::CallerScopedBrokerService;

/// The number of bytes of produce requests that a stream buffers before it applies backpressure to the client.
/// It is a small part of the budget, so that a stream whose partition has no leader does not stop the others.
fn round_bytes() -> usize {
    Share::GrpcProduces.bytes() / 32
}

/// How long a broker that is shutting down waits for the acknowledgement of a produce stream's write in progress.
const SHUTDOWN_ACK_TIMEOUT: Duration = Duration::from_secs(2);

/// Consecutive requests of a produce stream that have the same topic and options, and are written together.
#[derive(Debug)]
struct CoalescedProduceRequests {
    request: ProduceRequest,
    messages: u64,
    /// The approximate size of the messages in memory.
    bytes: usize,
    /// The memory reservation for those bytes.
    room: OwnedSemaphorePermit,
}

/// A request received on a produce stream, its size in memory, and its memory reservation or the error from waiting for
/// it.
type ReceivedProduceMessage = (ProduceRequest, usize, Result<OwnedSemaphorePermit, Status>);

/// The outcome of writing a set of coalesced produce requests.
type CoalescedProduceResult = (u64, String, Result<Vec<ProducedRecord>, Status>);

/// The results of the writes that a ProduceMany stream has completed so far.
#[derive(Debug, Default)]
struct ProduceStreamProgress {
    progress: ProduceProgress,
    partitions: BTreeMap<String, BTreeMap<i32, ProducedPartition>>,
}

impl RecordsService {
    /// Writes the stream's messages until the client finishes or a write fails. The result always includes the outcome
    /// of the messages that were still being written.
    pub(super) async fn produce_stream(
        &self,
        request: Request<Streaming<ProduceRequest>>,
    ) -> Result<ProduceManyResponse, Status> {
        let of_client = deadline::of_client(request.metadata());
        let service = self.service(&request);
        let mut messages = request.into_inner();
        let mut gathered: VecDeque<CoalescedProduceRequests> = VecDeque::new();
        let mut in_flight: Option<Pin<Box<dyn Future<Output = CoalescedProduceResult> + Send + '_>>> = None;
        let mut pending_batch: Option<Pin<Box<dyn Future<Output = ReceivedProduceMessage> + Send + '_>>> =
            None;
        let mut summary = ProduceStreamProgress::default();
        let mut more = true;
        // The accumulated bytes that are not in flight yet.
        let mut waiting = 0;
        let mut ending: Option<Status> = None;
        let mut timeout: Option<Instant> = None;
        loop {
            if let Some(status) = &ending {
                // Drop the rounds that have not started. The progress count tells the client where to resume.
                gathered.clear();
                pending_batch = None;
                let is_over = timeout.is_some_and(|end| end <= Instant::now());
                if in_flight.is_none() || is_over {
                    return Err(summary.ends(status));
                }
            }
            if in_flight.is_none() {
                match gathered.pop_front() {
                    Some(round) => {
                        waiting -= round.bytes;
                        let round = self.write_round(&service, round, of_client);
                        in_flight = Some(Box::pin(round));
                    }
                    None if !more && pending_batch.is_none() => break,
                    None => {}
                }
            }
            let takes = more && pending_batch.is_none() && ending.is_none() && waiting < round_bytes();
            let written = async {
                match &mut in_flight {
                    Some(round) => round.await,
                    None => std::future::pending().await,
                }
            };
            let entered = async {
                match &mut pending_batch {
                    Some(message) => message.await,
                    None => std::future::pending().await,
                }
            };
            let over = async {
                match timeout {
                    Some(end) => sleep_until(end).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                (count, topic, outcome) = written => {
                    in_flight = None;
                    summary.take(count, &topic, outcome)?;
                }
                (request, bytes, room) = entered => {
                    pending_batch = None;
                    match room {
                        Ok(room) => {
                            waiting += bytes;
                            gather(&mut gathered, request, bytes, room);
                        }
                        Err(status) => ending = Some(status),
                    }
                }
                message = messages.message(), if takes => {
                    match message.and_then(|message| message.map(validate_and_measure).transpose()) {
                        Ok(Some((request, bytes))) => {
                            let deadline = deadline::of_attempt(request.timeout_ms, of_client);
                            let admitted = within_quota(&service, request.encoded_len(), deadline);
                            pending_batch = Some(Box::pin(async move {
                                let room = admitted.and_then(|()| self.room(bytes, deadline)).await;
                                (request, bytes, room)
                            }));
                        }
                        Ok(None) => more = false,
                        Err(status) => ending = Some(status),
                    }
                }
                () = self.stop.cancelled(), if ending.is_none() => {
                    ending = Some(Status::unavailable("the broker is shutting down"));
                    timeout = Some(Instant::now() + SHUTDOWN_ACK_TIMEOUT);
                }
                () = over => {}
            }
        }
        Ok(ProduceManyResponse {
            records: summary.progress.records,
            partitions: summary
                .partitions
                .into_values()
                .flat_map(BTreeMap::into_values)
                .collect(),
        })
    }

    async fn write_round(
        &self,
        service: &CallerScopedBrokerService,
        round: CoalescedProduceRequests,
        of_client: Option<Instant>,
    ) -> CoalescedProduceResult {
        let deadline = deadline::of_attempt(round.request.timeout_ms, of_client);
        let topic = round.request.topic.clone();
        let outcome = async {
            let writing = writing(round.request, deadline)?;
            self.write(service, writing).await
        };
        let outcome = outcome.await;
        drop(round.room);
        (round.messages, topic, outcome)
    }
}

/// Checks a message's limits and returns it with its size in memory.
fn validate_and_measure(request: ProduceRequest) -> Result<(ProduceRequest, usize), Status> {
    let bytes = check(&request)?;
    Ok((request, bytes))
}

/// Coalesces a produce request with the preceding ones if it has the same topic and options and fits. Otherwise it
/// starts a new set of requests.
fn gather(
    rounds: &mut VecDeque<CoalescedProduceRequests>,
    mut request: ProduceRequest,
    bytes: usize,
    room: OwnedSemaphorePermit,
) {
    let same = |round: &&mut CoalescedProduceRequests| {
        let last = &round.request;
        (&last.topic, last.acks, last.compression, last.timeout_ms)
            == (
                &request.topic,
                request.acks,
                request.compression,
                request.timeout_ms,
            )
            && round.bytes + bytes <= round_bytes()
            && last.records.len() + request.records.len() <= super::REQUEST_RECORDS
    };
    match rounds.back_mut().filter(same) {
        Some(round) => {
            round.request.records.append(&mut request.records);
            round.messages += 1;
            round.bytes += bytes;
            round.room.merge(room);
        }
        None => rounds.push_back(CoalescedProduceRequests {
            request,
            messages: 1,
            bytes,
            room,
        }),
    }
}

impl ProduceStreamProgress {
    /// Records the result of writing a set of coalesced produce requests. A returned error ends the stream with that
    /// status.
    fn take(
        &mut self,
        messages: u64,
        topic: &str,
        outcome: Result<Vec<ProducedRecord>, Status>,
    ) -> Result<(), Status> {
        let records = outcome.map_err(|rejected| self.ends(&rejected))?;
        let of_topic = self.partitions.entry(topic.to_owned()).or_default();
        let mut failure = None;
        for record in records {
            if let Some(error) = record.error {
                failure.get_or_insert(error);
                continue;
            }
            self.progress.records += 1;
            let partition = of_topic
                .entry(record.partition)
                .or_insert_with(|| ProducedPartition {
                    topic: topic.to_owned(),
                    partition: record.partition,
                    records: 0,
                    first_offset: record.offset,
                    last_offset: record.offset,
                });
            partition.records += 1;
            partition.last_offset = partition.last_offset.max(record.offset);
        }
        match failure {
            Some(error) => Err(self.ends(&status::of(&error))),
            None => {
                self.progress.messages += messages;
                Ok(())
            }
        }
    }

    /// Builds the final status of a failed produce stream: the error, with details of what was written before it.
    fn ends(&self, rejected: &Status) -> Status {
        status::and(rejected, "ProduceProgress", &self.progress)
    }
}
