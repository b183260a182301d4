//! Sends dead letters back to the partitions that they came from, or to another topic.
//!
//! Dead letters stay in their topic. A consumer group without members records which of them are handled, after they have been
//! sent. A crash can therefore duplicate the records of one call, and loses none. Calls for one partition take turns, so
//! two redrives do not send the same letter.

mod compacted;
mod dead_letter;
mod letters;

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use broker::redrive_progress::HandledOffsets;
use broker::service::{CallerScopedBrokerService, ForwardingPolicy, RedriveLock};
use metadata::Topic;
use parking_lot::Mutex;
use protocol::grpc::v1::offset_query::At;
use protocol::grpc::v1::{
    AssignedTopic, CommitRequest, CommittedRequest, EarliestOffset, KafkaError, KeyHash, LatestOffset,
    OffsetQuery, OffsetToCommit, RedriveRequest, RedriveResponse, RedriveWithOptionsRequest, RedrivenRecord,
    SearchRange,
};
use protocol::{ErrorCode, PartitionIndex, REDRIVE_GROUP_PREFIX, TopicId, key_hash};
use replication::FetchIsolation;
use security::acl::Operation;
use tokio::time::Instant;
use tonic::{Code, Request, Status};

use self::compacted::{CompactedPartitions, Conflict};
use self::dead_letter::{Content, CurrentTopic, Original};
use self::letters::{FilterResult, Letter};
use super::fetch::{confirmed_view, topic_to_read};
use super::resend::{LogRecord, StoredRecord, read_batches, read_record};
use super::selection::RecordSelection;
use super::write::topic_to_write;
use super::{RecordsService, deadline, destination, status};

/// The time after which a call starts no further dead letter.
const CALL_TIME: Duration = Duration::from_secs(5);
/// The size of a read of dead letters.
const READ_BYTES: usize = 256 << 10;
/// The longest metadata that an offset can have with any `offset.metadata.max.bytes`.
const MAX_METADATA_BYTES: usize = i16::MAX as usize;
const LATEST: At = At::Latest(LatestOffset {});

fn unsent(partition: i32, offset: i64, problem: String) -> RedrivenRecord {
    RedrivenRecord {
        partition,
        offset,
        problem,
        ..RedrivenRecord::default()
    }
}

/// Whether the error concerns only one letter or its topic, so that the other letters can still be sent.
fn is_refusal(error: &Status) -> bool {
    matches!(
        error.code(),
        Code::NotFound | Code::InvalidArgument | Code::PermissionDenied | Code::FailedPrecondition
    )
}

/// One call, which handles a part of one range.
struct Redrive {
    records: RecordsService,
    service: CallerScopedBrokerService,
    request: RedriveRequest,
    filter: String,
    to_topic: Option<String>,
    overwrite: bool,
    /// Whether the letters are only marked as handled.
    discard: bool,
    /// The hash of each destination that this call has sampled.
    key_hashes: Mutex<HashMap<TopicId, KeyHash>>,
}

/// A record that is ready to be sent.
struct Outgoing {
    record: StoredRecord,
    topic: Arc<Topic>,
    partition: i32,
    /// If the record returns to the partition that it came from: its offset there, or 0 if that is unknown.
    original_offset: Option<i64>,
    /// Whether the letter says that the record came from another topic.
    is_from_other_topic: bool,
}

impl RecordsService {
    pub(super) async fn redrive_part(
        &self,
        request: Request<RedriveWithOptionsRequest>,
        discard: bool,
    ) -> Result<RedriveResponse, Status> {
        let service = self.service(&request);
        let options = request.into_inner();
        let redrive = Redrive {
            records: self.clone(),
            service,
            request: options.redrive.unwrap_or_default(),
            filter: options.filter,
            to_topic: Some(options.to_topic).filter(|name| !name.is_empty()),
            overwrite: options.overwrite,
            discard,
            key_hashes: Mutex::default(),
        };
        // The progress is committed even if the client disconnects.
        let outcome = supervision::spawn_contained("redrive", redrive.run()).await;
        outcome.map_err(|panic| Status::internal(panic.to_string()))?
    }
}

impl Redrive {
    async fn run(self) -> Result<RedriveResponse, Status> {
        let ranges = self.ranges().await?;
        let selection = self.selection().await?;
        let hints = selection.as_ref().map_or(&[][..], RecordSelection::hints);
        // Unlike a search, a redrive cannot be undone.
        if self.request.execute && !hints.is_empty() {
            let why = format!(
                "nothing was changed, because the filter is ambiguous: {}. Put literal text in double quotes",
                hints.join("; ")
            );
            return Err(status::refused(ErrorCode::InvalidRequest, why));
        }
        let response = RedriveResponse {
            remaining: ranges.clone(),
            warnings: hints.iter().cloned().chain(self.warnings()).collect(),
            ranges,
            ..RedriveResponse::default()
        };
        if let Some(name) = &self.to_topic {
            self.destination(name, None).await?;
        }
        let Some(&range) = response.remaining.first() else {
            return Ok(response);
        };
        if !self.request.execute {
            return self.run_range(range, selection, None, response).await;
        }
        let lock = RedriveLock::acquire(&self.service, &self.request.topic, range.partition).await;
        let lock = lock.map_err(|error| self.group_error(&error))?;
        let outcome = tokio::select! {
            outcome = self.run_range(range, selection, Some(&lock), response) => outcome,
            never = lock.keep() => match never {},
        };
        lock.release().await;
        outcome
    }

    /// What an operator should know before confirming the dry run.
    fn warnings(&self) -> impl Iterator<Item = String> {
        let warnings = [
            (
                self.discard,
                "discarded letters stay in their topic, but later redrives leave them out",
            ),
            (
                !self.discard,
                "every group that reads these topics gets the records again",
            ),
            (
                self.overwrite,
                "in a compacted topic, they replace newer values of their keys",
            ),
        ];
        warnings
            .into_iter()
            .filter(|&(applies, _)| applies && !self.request.execute)
            .map(|(_, text)| text.to_owned())
    }

    /// Handles the first part of `range`, which is the first of the response's remaining ranges. A dry run has no `lock`.
    async fn run_range(
        &self,
        range: SearchRange,
        selection: Option<RecordSelection>,
        lock: Option<&RedriveLock>,
        mut response: RedriveResponse,
    ) -> Result<RedriveResponse, Status> {
        let (topic, partition) = (&self.request.topic, range.partition);
        let start = self
            .offset(topic, partition, At::Earliest(EarliestOffset {}), false)
            .await?;
        let end = self.offset(topic, partition, LATEST, false).await?;
        let readable_end = self
            .offset(topic, partition, At::DeliverableEnd(LatestOffset {}), true)
            .await?;
        let until = range.until_offset.unwrap_or(end).clamp(0, end);
        let from = range.from_offset.unwrap_or(0).max(start).min(until);
        let mut handled = self.load(partition).await?;
        handled.insert(0..start);
        let offsets = if self.request.again {
            from..until
        } else {
            handled.next_unhandled(from).min(until)..until
        };
        response.handled_before = offsets.start.abs_diff(from);
        let next = if offsets.is_empty() {
            until
        } else if offsets.start >= readable_end {
            let problem = "it and the later letters wait for an open transaction or a delivery delay. \
                           The next redrive tries them again";
            response
                .records
                .push(unsent(partition, offsets.start, problem.to_owned()));
            until
        } else {
            self.handle(
                partition,
                offsets.start..until.min(readable_end),
                selection,
                handled,
                lock,
                &mut response,
            )
            .await?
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
            ranges.extend((0..partitions).map(|partition| SearchRange {
                partition,
                from_offset: None,
                until_offset: None,
            }));
        }
        let mut ends = HashMap::new();
        for range in ranges.iter_mut().filter(|range| range.until_offset.is_none()) {
            if let Entry::Vacant(end) = ends.entry(range.partition) {
                end.insert(
                    self.offset(&self.request.topic, range.partition, LATEST, false)
                        .await?,
                );
            }
            range.until_offset = ends.get(&range.partition).copied();
        }
        Ok(ranges)
    }

    async fn offset(&self, topic: &str, partition: i32, at: At, read_committed: bool) -> Result<i64, Status> {
        let topic = topic.to_owned();
        let query = OffsetQuery {
            topic,
            partition,
            at: Some(at),
            read_committed,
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

    async fn selection(&self) -> Result<Option<RecordSelection>, Status> {
        if self.filter.is_empty() {
            return Ok(None);
        }
        let grant = topic_to_read(&self.service.view(), &self.request.topic)?.grant;
        let decoder = self.service.record_decoder(grant, &self.request.topic);
        let selection = RecordSelection::new(&self.filter, Some(decoder))?.including_undecoded();
        selection.refresh().await;
        Ok(Some(selection))
    }

    /// Handles the first dead letters in `offsets`, and returns the offset at which to continue.
    async fn handle(
        &self,
        partition: i32,
        offsets: Range<i64>,
        selection: Option<RecordSelection>,
        stored: HandledOffsets,
        lock: Option<&RedriveLock>,
        response: &mut RedriveResponse,
    ) -> Result<i64, Status> {
        let (first, until) = (offsets.start, offsets.end);
        // Nothing is sent unless the progress can be stored.
        self.store(partition, &stored).await?;
        let decode =
            move |read| letters::decode(read, PartitionIndex(partition), offsets, selection.as_ref());
        let (letters, mut next) = read_batches(
            &self.service,
            &self.request.topic,
            partition,
            first,
            FetchIsolation::ReadCommitted,
            READ_BYTES,
            decode,
        )
        .await?;
        let mut compacted = self
            .scan_compacted(if self.discard { &[] } else { &letters }, &stored)
            .await;
        // The scan does not count, or a slow one would be repeated for each letter.
        let began = Instant::now();
        let mut handled = stored.clone();
        if letters.is_empty() {
            handled = self.extended(&handled, first..next).unwrap_or(handled);
        }
        for Letter {
            stored: letter,
            filter_result,
            span,
        } in letters
        {
            let offset = letter.offset;
            if !self.request.again && stored.next_unhandled(offset) > offset {
                response.handled_before += 1;
                handled = self.extended(&handled, span).unwrap_or(handled);
                continue;
            }
            response.filtered_without_content += u64::from(
                !self.filter.is_empty() && letter.record.key.is_none() && letter.record.value.is_none(),
            );
            match filter_result {
                FilterResult::Matched => {}
                FilterResult::Unmatched => {
                    response.unmatched += 1;
                    continue;
                }
                FilterResult::Undecoded(why) => {
                    let problem = format!("the filter cannot read its fields: {why}");
                    response.records.push(unsent(partition, offset, problem));
                    continue;
                }
            }
            if !response.records.is_empty() && began.elapsed() > CALL_TIME {
                next = offset;
                break;
            }
            let extended = match self.extended(&handled, span) {
                Ok(extended) => extended,
                Err(problem) => {
                    response.records.push(unsent(partition, offset, problem));
                    next = until;
                    break;
                }
            };
            let mut result = RedrivenRecord {
                partition,
                offset,
                ..RedrivenRecord::default()
            };
            let outcome = if self.discard {
                Ok(())
            } else {
                self.send_back(letter, &mut compacted, lock, &mut result).await
            };
            match outcome {
                Ok(()) => handled = extended,
                Err(error) if is_refusal(&error) => {
                    result.problem = format!("{}. The next redrive tries it again", error.message());
                }
                Err(error) => {
                    let (topic, why) = (&result.to_topic, error.message());
                    response.error = format!(
                        "cannot send offset {offset} of partition {partition} back to {topic}: {why}"
                    );
                    next = offset;
                    break;
                }
            }
            response.records.push(result);
        }
        if handled != stored
            && let Err(error) = self.store(partition, &handled).await
        {
            response.error = format!("{}. The last records may be sent a second time", error.message());
        }
        Ok(next)
    }

    /// Returns the progress with further offsets, or why that cannot be stored.
    fn extended(&self, handled: &HandledOffsets, offsets: Range<i64>) -> Result<HandledOffsets, String> {
        let mut extended = handled.clone();
        extended.insert(offsets);
        let limit = self
            .records
            .broker
            .config
            .groups
            .offset_metadata_max_bytes
            .min(MAX_METADATA_BYTES);
        if extended.metadata().len() <= limit {
            return Ok(extended);
        }
        Err(format!(
            "too many letters have been sent ahead of the one at offset {}, so the rest of this partition was left out. \
             Send the earlier ones first, or raise offset.metadata.max.bytes, at most to {MAX_METADATA_BYTES}",
            handled.offset()
        ))
    }

    /// A topic that the caller may write to. Unlike a producer, a redrive never creates one.
    async fn destination(&self, name: &str, partition: Option<i32>) -> Result<Arc<Topic>, Status> {
        if name == self.request.topic {
            let why = format!("{name} is the dead-letter topic itself; name another one with --to");
            return Err(status::refused(ErrorCode::InvalidRequest, why));
        }
        let view = confirmed_view(&self.service, name, partition).await?;
        if let Err(error @ ErrorCode::UnknownTopicOrPartition) = view.topic_named(name, Operation::Write) {
            return Err(status::refused(error, format!("topic {name:?} does not exist")));
        }
        Ok(topic_to_write(&self.service, name, None).await?.0)
    }

    async fn original(&self, topic: &str, partition: i32, offset: i64) -> Result<Original, Status> {
        match read_record(&self.service, topic, partition, offset).await {
            Ok(Some(found)) => Ok(Original::Found(found)),
            Err(error) if error.code() != Code::OutOfRange => Err(error),
            _ => {
                let end = self.offset(topic, partition, LATEST, false).await?;
                Ok(if offset < end {
                    Original::Deleted
                } else {
                    Original::BeyondEnd
                })
            }
        }
    }

    /// Whether a record must not change the value of its key in this topic.
    fn protects_values(&self, topic: &Topic) -> bool {
        let settings = self.records.topic_settings(&self.service, topic);
        settings.cleanup_policy.compact && !self.overwrite
    }

    /// The partition that the topic's own producers choose for a key. In another one, the key would get a second value.
    async fn partition_of_key(&self, topic: &Topic, key: &[u8]) -> Result<PartitionIndex, Status> {
        let known = self.key_hashes.lock().get(&topic.id).copied();
        let hash = if let Some(hash) = known {
            hash
        } else {
            let (_, grant) = topic_to_write(&self.service, topic.name.as_str(), None).await?;
            let hash = destination::key_hash(&self.service, grant, topic).await?;
            self.key_hashes.lock().insert(topic.id, hash);
            hash
        };
        if hash == KeyHash::Mixed && self.protects_values(topic) {
            return Err(Status::failed_precondition(format!(
                "the producers of the compacted topic {} hash its keys in two ways, so the key's value is unknown; \
                 --overwrite would send it as the Java client does",
                topic.name
            )));
        }
        Ok(key_hash::partition(hash, key, topic.partitions.len()))
    }

    /// Reads each compacted partition once for all letters that go there. Errors recur when a letter is sent.
    async fn scan_compacted(&self, letters: &[Letter], handled: &HandledOffsets) -> CompactedPartitions {
        let image = Arc::clone(&self.service.images().borrow());
        let mut compacted = CompactedPartitions::default();
        for Letter {
            stored,
            filter_result,
            ..
        } in letters
        {
            let origin = dead_letter::origin(&stored.record);
            let named = origin.as_ref().map(|origin| origin.topic.as_str());
            let topic = self
                .to_topic
                .as_deref()
                .or(named)
                .and_then(|name| image.topic(name));
            if matches!(filter_result, FilterResult::Matched)
                && (self.request.again || handled.next_unhandled(stored.offset) == stored.offset)
                && topic.is_some_and(|topic| self.protects_values(topic))
                && let Ok(Some(outgoing)) = self.prepare(stored.clone(), &mut RedrivenRecord::default()).await
            {
                compacted.watch(&outgoing);
            }
        }
        compacted.read_all(self).await;
        compacted
    }

    /// Sends one record. If it no longer exists or is out of date, this succeeds with a `problem` in the result.
    async fn send_back(
        &self,
        letter: LogRecord,
        compacted: &mut CompactedPartitions,
        lock: Option<&RedriveLock>,
        result: &mut RedrivenRecord,
    ) -> Result<(), Status> {
        let Some(outgoing) = self.prepare(letter, result).await? else {
            return Ok(());
        };
        if self.protects_values(&outgoing.topic) {
            match compacted.conflict(self, &outgoing).await? {
                Some(Conflict::Outdated(why)) => {
                    result.problem =
                        format!("{why}. It counts as handled; --again --overwrite would send it");
                    return Ok(());
                }
                Some(Conflict::Undecided(why)) => {
                    return Err(Status::failed_precondition(format!(
                        "{why}; --overwrite would send it"
                    )));
                }
                None => {}
            }
        }
        if let Some(lock) = lock {
            if !lock.is_held() {
                return Err(Status::unavailable(
                    "the group's coordinator has not confirmed that no other redrive is running",
                ));
            }
            let (name, deadline) = (outgoing.topic.name.as_str(), deadline::of_attempt(None, None));
            let sent = self.records.append_copy(
                &self.service,
                &outgoing.record,
                name,
                Some(outgoing.partition),
                deadline,
            );
            let offset = sent.await?.offset;
            compacted.sent(&outgoing, offset);
            result.to_offset = Some(offset);
        }
        Ok(())
    }

    /// Finds a letter's record and its destination. If the record no longer exists anywhere, the result gets a `problem`.
    async fn prepare(
        &self,
        letter: LogRecord,
        result: &mut RedrivenRecord,
    ) -> Result<Option<Outgoing>, Status> {
        let origin = dead_letter::origin(&letter.record);
        let name = match (&self.to_topic, &origin) {
            (Some(name), _) => name.as_str(),
            (None, Some(origin)) => origin.topic.as_str(),
            (None, None) => {
                return Err(Status::invalid_argument(
                    "no header of a share group, Spring Kafka or Kafka Connect names its topic, so it needs --to",
                ));
            }
        };
        // An original goes only to its own partition. Otherwise forged headers could copy any record that the caller may read.
        let own = origin.as_ref().filter(|origin| origin.topic.as_str() == name);
        let partition = own.and_then(|origin| origin.partition);
        (result.to_topic, result.to_partition) = (name.to_owned(), partition.unwrap_or(0));
        let topic = self.destination(name, partition).await?;
        let partition =
            partition.filter(|&partition| topic.partitions.contains_key(&PartitionIndex(partition)));
        let original = match partition.zip(own.and_then(|origin| origin.offset_to_read)) {
            Some((partition, offset)) => self.original(name, partition, offset).await?,
            None => Original::NotRead,
        };
        let image = Arc::clone(&self.service.images().borrow());
        // The controller dates a deletion shortly after it.
        let deletions = image
            .undelete
            .named(name)
            .map(|old| old.deleted_ms.unwrap_or(i64::MAX));
        let current = CurrentTopic {
            id: topic.id,
            is_restored: image
                .tiering
                .topics
                .get(&topic.id)
                .is_some_and(|tiered| tiered.directories().nth(1).is_some()),
            letter_topic_id: topic_to_read(&self.service.view(), &self.request.topic)?.id,
            predecessor_deleted_ms: deletions.max(),
        };
        let content = dead_letter::content(letter, origin.as_ref(), original, current);
        result.from_copy = matches!(content, Content::WithoutHeaders(_));
        let record = match content {
            Content::Complete(record) | Content::WithoutHeaders(record) => record,
            Content::Unavailable(why) => return Err(Status::not_found(why)),
            Content::Lost => {
                "the original is deleted, and the dead letter has no copy (errors.deadletterqueue.copy.record.enable)"
                    .clone_into(&mut result.problem);
                return Ok(None);
            }
        };
        result.to_partition = match (partition, &record.key) {
            (Some(partition), _) => partition,
            (None, Some(key)) => self.partition_of_key(&topic, key).await?.get(),
            (None, None) => self.records.partition_for(&topic, &record).get(),
        };
        Ok(Some(Outgoing {
            record,
            topic,
            partition: result.to_partition,
            original_offset: partition.and(own).map(|origin| origin.offset.unwrap_or(0)),
            is_from_other_topic: origin.is_some() && own.is_none(),
        }))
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
            offset: handled.offset(),
            leader_epoch: None,
            metadata: handled.metadata(),
        };
        let request = CommitRequest {
            group_id: self.group(),
            expected_metadata: None,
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
