//! Sends a share group's dead letters back to the partitions that they came from.
//!
//! Dead letters stay in their topic. A consumer group without members records which of them are handled, after they have been
//! sent. A crash can therefore duplicate the records of one call, and loses none.

mod dead_letter;
mod handled;

use std::ops::Range;
use std::time::Duration;

use broker::service::{CallerScopedBrokerService, ForwardingPolicy};
use protocol::grpc::v1::offset_query::At;
use protocol::grpc::v1::{
    AssignedTopic, CommitRequest, CommittedRequest, EarliestOffset, KafkaError, LatestOffset, OffsetQuery,
    OffsetToCommit, RedriveRequest, RedriveResponse, RedrivenRecord, SearchRange,
};
use protocol::{ErrorCode, REDRIVE_GROUP_PREFIX};
use tokio::time::Instant;
use tonic::{Code, Request, Status};

use self::handled::{HandledOffsets, MAX_RANGES};
use super::fetch::{confirmed_view, topic_to_read};
use super::resend::{LogRecord, read_records};
use super::write::topic_to_write;
use super::{RecordsService, deadline, status};

/// The time after which a call starts no further dead letter.
const CALL_TIME: Duration = Duration::from_secs(5);
/// The size of a read of dead letters.
const READ_BYTES: usize = 256 << 10;

/// One call, which handles a part of one range.
struct Redrive {
    records: RecordsService,
    service: CallerScopedBrokerService,
    request: RedriveRequest,
}

impl RecordsService {
    pub(super) async fn redrive_part(
        &self,
        request: Request<RedriveRequest>,
    ) -> Result<RedriveResponse, Status> {
        let redrive = Redrive {
            records: self.clone(),
            service: self.service(&request),
            request: request.into_inner(),
        };
        // The progress is committed even if the client disconnects.
        let outcome = tokio::spawn(redrive.run()).await;
        outcome.map_err(|panic| Status::internal(panic.to_string()))?
    }
}

impl Redrive {
    async fn run(self) -> Result<RedriveResponse, Status> {
        let mut response = RedriveResponse {
            remaining: self.ranges().await?,
            ..RedriveResponse::default()
        };
        let Some(&range) = response.remaining.first() else {
            return Ok(response);
        };
        let partition = range.partition;
        let start = self.offset(partition, At::Earliest(EarliestOffset {})).await?;
        let end = self.offset(partition, At::Latest(LatestOffset {})).await?;
        let until = range.until_offset.unwrap_or(end).clamp(0, end);
        let from = range.from_offset.unwrap_or(0).max(start).min(until);
        let mut handled = self.load(partition).await?;
        handled.insert(0..start);
        let offsets = if self.request.again {
            from..until
        } else {
            handled.first_gap(from..until)
        };
        response.handled_before = offsets.start.abs_diff(from);
        let next = if offsets.is_empty() {
            until
        } else {
            self.handle(partition, offsets, handled, &mut response).await?
        };
        response.remaining[0] = SearchRange {
            partition,
            from_offset: Some(next),
            until_offset: Some(until),
        };
        if next >= until {
            response.remaining.remove(0);
        }
        Ok(response)
    }

    /// The requested ranges. They end at the current end offsets, so a record that fails again is not sent a second time.
    async fn ranges(&self) -> Result<Vec<SearchRange>, Status> {
        let view = confirmed_view(&self.service, &self.request.topic, None).await?;
        let partitions = topic_to_read(&view, &self.request.topic)?.partitions.len() as i32;
        let mut ranges = self.request.ranges.clone();
        if ranges.is_empty() {
            for partition in 0..partitions {
                let end = self.offset(partition, At::Latest(LatestOffset {})).await?;
                ranges.push(SearchRange {
                    partition,
                    from_offset: None,
                    until_offset: Some(end),
                });
            }
        }
        Ok(ranges)
    }

    async fn offset(&self, partition: i32, at: At) -> Result<i64, Status> {
        let topic = self.request.topic.clone();
        let query = OffsetQuery {
            topic,
            partition,
            at: Some(at),
            ..OffsetQuery::default()
        };
        let mut answers = self
            .service
            .find_offsets(vec![query], ForwardingPolicy::Cluster)
            .await;
        let answer = answers.pop().unwrap_or_default();
        answer
            .offset
            .ok_or_else(|| status::of(&answer.error.unwrap_or_default()))
    }

    /// Handles the first dead letters in `offsets`, and returns the offset at which to continue.
    async fn handle(
        &self,
        partition: i32,
        offsets: Range<i64>,
        mut handled: HandledOffsets,
        response: &mut RedriveResponse,
    ) -> Result<i64, Status> {
        let (first, began) = (offsets.start, Instant::now());
        if !handled.has_room_at(first) {
            return Err(Status::failed_precondition(format!(
                "at most {MAX_RANGES} dead letters of a partition can be sent back out of order. Send the earlier ones \
                 back, or delete them with `ottla topics delete-records`"
            )));
        }
        // Nothing is sent unless the progress can be stored.
        self.store(partition, &handled).await?;
        let (letters, mut next) =
            read_records(&self.service, &self.request.topic, partition, offsets, READ_BYTES).await?;
        let mut is_next_refused = false;
        for letter in letters {
            let offset = letter.offset;
            if began.elapsed() > CALL_TIME && offset > first {
                next = offset;
                break;
            }
            let mut result = RedrivenRecord {
                partition,
                offset,
                ..RedrivenRecord::default()
            };
            if let Err(error) = self.send_back(letter, &mut result).await {
                // A refused record stays unhandled until its topic is corrected, and does not block the others.
                is_next_refused = matches!(error.code(), Code::NotFound | Code::InvalidArgument);
                let (topic, why) = (&result.to_topic, error.message());
                if is_next_refused {
                    result.problem = format!("{why}. The next redrive tries it again");
                    response.records.push(result);
                } else {
                    response.error = format!(
                        "cannot send offset {offset} of partition {partition} back to {topic}: {why}"
                    );
                }
                next = offset;
                break;
            }
            response.records.push(result);
        }
        handled.insert(first..next);
        if let Err(error) = self.store(partition, &handled).await {
            response.error = format!("{}. The last records may be sent a second time", error.message());
        }
        Ok(next + i64::from(is_next_refused))
    }

    /// Sends one record. If no later attempt could do so either, it succeeds with a `problem` in the result.
    async fn send_back(&self, letter: LogRecord, result: &mut RedrivenRecord) -> Result<(), Status> {
        let Some(origin) = dead_letter::origin(&letter.record) else {
            "the record lacks the headers __dlq.errors.topic, partition and offset"
                .clone_into(&mut result.problem);
            return Ok(());
        };
        let (service, topic, partition) = (&self.service, origin.topic.as_str(), origin.partition);
        (result.to_topic, result.to_partition) = (topic.to_owned(), partition);
        // The read fails for a topic that does not exist, which the write would create.
        let found = match read_records(service, topic, partition, origin.offset..origin.offset + 1, 1).await {
            Err(error) if error.code() == Code::OutOfRange => None,
            read => read?.0.pop(),
        };
        let (record, from_copy) = match dead_letter::record_to_send(letter, found) {
            Ok(chosen) => chosen,
            Err(why) => {
                why.clone_into(&mut result.problem);
                return Ok(());
            }
        };
        result.from_copy = from_copy;
        if self.request.execute {
            let deadline = deadline::of_attempt(None, None);
            let sent = self
                .records
                .append_copy(service, &record, topic, Some(partition), deadline);
            result.to_offset = Some(sent.await?.offset);
        } else {
            topic_to_write(service, topic, Some(partition)).await?;
        }
        Ok(())
    }

    fn group(&self) -> String {
        format!("{REDRIVE_GROUP_PREFIX}{}", self.request.topic)
    }

    fn group_error(&self, error: &KafkaError) -> Status {
        let code = ErrorCode::from_code(error.code as i16).unwrap_or(ErrorCode::UnknownServerError);
        status::refused(
            code,
            format!(
                "cannot keep the progress in group {}: {}",
                self.group(),
                error.message
            ),
        )
    }

    async fn load(&self, partition: i32) -> Result<HandledOffsets, Status> {
        let request = CommittedRequest {
            group_id: self.group(),
            topics: vec![AssignedTopic {
                topic: self.request.topic.clone(),
                partitions: vec![partition],
            }],
        };
        let found = self
            .service
            .committed(request, deadline::of_attempt(None, None))
            .await;
        let found = found
            .map_err(|error| self.group_error(&error))?
            .offsets
            .pop()
            .unwrap_or_default();
        Ok(HandledOffsets::from_commit(
            found.offset.unwrap_or(0),
            &found.metadata,
        ))
    }

    async fn store(&self, partition: i32, handled: &HandledOffsets) -> Result<(), Status> {
        if !self.request.execute {
            return Ok(());
        }
        let offset = OffsetToCommit {
            topic: self.request.topic.clone(),
            partition,
            offset: handled.below,
            leader_epoch: None,
            metadata: handled.metadata(),
        };
        let request = CommitRequest {
            group_id: self.group(),
            offsets: vec![offset],
        };
        let error = match self
            .service
            .commit(request, deadline::of_attempt(None, None))
            .await
        {
            Ok(response) => response.offsets.into_iter().find_map(|result| result.error),
            Err(error) => Some(error),
        };
        error.map_or(Ok(()), |error| Err(self.group_error(&error)))
    }
}
