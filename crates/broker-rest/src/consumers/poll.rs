//! Serves a request for records. It reads in short rounds, so that the instance's timer and other requests get their turn.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker::partitions::read::FetchLimits;
use broker::relay::PartitionReadRequest;
use broker::service::{AuthorizationGrant, CallerScopedBrokerService, TopicRef};
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use protocol::{Backoff, BrokerId, ErrorCode, TopicPartition};
use replication::FetchedRecords;
use schemas::JsonStyle;
use security::acl::Operation;
use security::quota::QuotaKey;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::consumer::{Consumer, Response, unless_retriable};
use super::positions::Cursor;
use super::registry::Instance;
use super::render::{FetchedPartition, RecordRenderer};
use crate::error::{RestError, RestResult};
use crate::{RestProxy, topics};

/// How long a leader waits for records, like a Kafka consumer's `fetch.max.wait.ms`.
const FETCH_WAIT: Duration = Duration::from_millis(500);
/// How long a leader that does not respond may delay the records of others, or at first the end of a request.
pub(super) const LEADER_GRACE: Backoff = Backoff::new(Duration::from_millis(500), LEADER_TIMEOUT);
/// How long a round waits for such a leader otherwise.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// The shortest round that makes no progress.
const RETRY_DELAY: Duration = Duration::from_millis(100);

type ReadResults = BTreeMap<TopicPartition, Result<FetchedRecords, ErrorCode>>;

struct PlannedRead {
    grant: AuthorizationGrant,
    leader: BrokerId,
    request: PartitionReadRequest,
}

enum RoundOutcome {
    Records(Bytes),
    /// The positions have passed only transaction markers, aborted records or gaps.
    Advanced,
    Nothing,
}

/// Returns the next records as a JSON array, or `None` if there are none before `deadline`.
pub(super) async fn poll(
    proxy: &RestProxy,
    service: &CallerScopedBrokerService,
    instance: &Instance,
    response: Response,
    deadline: Instant,
    max_bytes: usize,
) -> RestResult<Option<Bytes>> {
    while timeout_at(deadline, service.wait_for_quota(QuotaKey::ConsumerByteRate))
        .await
        .is_ok()
    {
        let retry_at = deadline.min(Instant::now() + RETRY_DELAY);
        let mut consumer = instance.lock().await?;
        // Nobody would read this response, so it must not take records.
        if response.request_id.is_some() && consumer.latest_numbered != Some(response.delivery) {
            break;
        }
        // A concurrent request may have returned records since the last round.
        consumer.settle_delivery(proxy, response.request_id).await;
        if consumer.needs_maintenance() {
            unless_retriable(consumer.maintain().await)?;
        }
        match consumer.read_round(proxy, deadline, max_bytes).await? {
            RoundOutcome::Records(json) => {
                (consumer.unconfirmed, consumer.last_response) = (Some(response), Instant::now());
                return Ok(Some(json));
            }
            RoundOutcome::Advanced => {}
            RoundOutcome::Nothing => {
                drop(consumer);
                sleep_until(retry_at).await;
            }
        }
        if Instant::now() >= deadline {
            break;
        }
    }
    Ok(None)
}

fn has_news(result: &Result<FetchedRecords, ErrorCode>) -> bool {
    match result {
        Ok(found) => !found.records.is_empty() || found.diverging_epoch.is_some(),
        Err(code) => !code.is_retriable() || *code == ErrorCode::CorruptMessage,
    }
}

impl Consumer {
    /// Authorizes the partitions that can be read now. Another one goes first each time, so that none starves.
    fn plan_reads(&mut self) -> RestResult<Vec<PlannedRead>> {
        let (view, mut reads) = (self.service.view(), Vec::new());
        for (&tp, position) in self.positions.iter().filter(|(tp, _)| !self.revoked.contains(tp)) {
            let topic = match view.topic(&TopicRef::Id(tp.topic_id), Operation::Read) {
                Ok(topic) => topic,
                // The group is about to revoke the partitions of a deleted topic.
                Err(ErrorCode::UnknownTopicId) if self.subscription.is_some() => continue,
                Err(code) => {
                    return Err(topics::topic_error(
                        code,
                        position.topic.as_str(),
                        Operation::Read,
                    ));
                }
            };
            let leader = topic
                .partitions
                .get(&tp.partition)
                .and_then(|partition| partition.leader);
            if let Some((leader, cursor)) = leader.zip(position.returned) {
                let request = PartitionReadRequest {
                    tp,
                    from: cursor.offset,
                    last_epoch: cursor.epoch,
                };
                reads.push(PlannedRead {
                    grant: topic.grant,
                    leader,
                    request,
                });
            }
        }
        let first = self.reads % reads.len().max(1);
        reads.rotate_left(first);
        self.reads = self.reads.wrapping_add(1);
        Ok(reads)
    }

    /// Reads from all leaders at once, until one has records. Every leader first gets to return its existing records, or the
    /// fastest one would always win. While one of them does not respond, the others are asked again. Also returns whether
    /// all of them have responded.
    async fn fetch(&self, reads: &[PlannedRead], max_bytes: usize, deadline: Instant) -> (ReadResults, bool) {
        let mut by_leader = BTreeMap::new();
        for read in reads {
            by_leader
                .entry(read.leader)
                .or_insert_with(|| (read.grant, Vec::new()))
                .1
                .push(read.request);
        }
        let read = |leader: BrokerId, waits: bool| {
            let ((grant, requests), began) = (&by_leader[&leader], Instant::now());
            let limits = FetchLimits {
                isolation: self.settings.isolation,
                min_bytes: self.settings.min_bytes,
                max_bytes: max_bytes.div_ceil(by_leader.len()),
                wait_until: waits.then(|| deadline.min(began + FETCH_WAIT)),
            };
            async move {
                let found = self.service.read_at(*grant, leader, requests, limits).await;
                let results = requests.iter().map(|request| request.tp).zip(found);
                let news: ReadResults = results.filter(|(_, result)| has_news(result)).collect();
                (leader, news, waits.then(|| began.elapsed()))
            }
        };
        let mut silent: BTreeSet<BrokerId> = by_leader.keys().copied().collect();
        let mut pending: FuturesUnordered<_> = silent
            .iter()
            .map(|&leader| read(leader, self.settings.min_bytes > 1))
            .collect();
        let (mut results, now) = (ReadResults::new(), Instant::now());
        let mut give_up_at = (deadline.max(now) + self.leader_grace.delay()).min(now + LEADER_TIMEOUT);
        while let Ok(Some((leader, news, waited))) = timeout_at(give_up_at, pending.next()).await {
            results.extend(news);
            silent.remove(&leader);
            // A read that should wait returns at once if a partition has an error. Repeating it would spin.
            let asks_again = waited.is_none_or(|waited| waited >= RETRY_DELAY && !silent.is_empty());
            if !results.is_empty() {
                if silent.is_empty() {
                    break;
                }
                give_up_at = give_up_at.min(Instant::now() + LEADER_GRACE.delay());
            } else if asks_again && Instant::now() < deadline {
                pending.push(read(leader, true));
            }
        }
        (results, silent.is_empty())
    }

    async fn read_round(
        &mut self,
        proxy: &RestProxy,
        deadline: Instant,
        max_bytes: usize,
    ) -> RestResult<RoundOutcome> {
        let reads = self.plan_reads()?;
        let (mut results, all_responded) = self.fetch(&reads, max_bytes, deadline).await;
        if all_responded {
            self.leader_grace = LEADER_GRACE;
        } else if results.is_empty() {
            // A leader that is merely slow would otherwise be abandoned in every request.
            self.leader_grace.advance();
        }
        let (format, mut partitions) = (self.settings.format, Vec::new());
        for PlannedRead { grant, request, .. } in reads {
            let Some((result, position)) = results
                .remove(&request.tp)
                .zip(self.positions.get_mut(&request.tp))
            else {
                continue;
            };
            match result {
                Err(ErrorCode::OffsetOutOfRange) => position.reset(),
                // An unclean election has truncated the log.
                Ok(FetchedRecords {
                    diverging_epoch: Some(end),
                    ..
                }) => position.truncate(Cursor::at(end.end_offset.min(request.from).get())),
                result => partitions.push(FetchedPartition {
                    tp: request.tp,
                    topic: position.topic.clone(),
                    cursor: Cursor {
                        offset: request.from,
                        epoch: request.last_epoch,
                    },
                    found: result.map_err(|code| RestError::kafka(code, "the log cannot be read")),
                    decoder: format.schema_type().map(|_| {
                        self.service
                            .record_decoder(grant, position.topic.as_str())
                            .with_style(JsonStyle::Standard)
                    }),
                }),
            }
        }
        let Some(first) = partitions.first() else {
            return Ok(RoundOutcome::Nothing);
        };
        let knows_all_schemas = match &first.decoder {
            Some(decoder) => decoder.refresh().await,
            None => true,
        };
        let _cancel_decoding: Vec<_> = partitions
            .iter()
            .filter_map(|partition| Some(partition.decoder.as_ref()?.cancel_on_drop()))
            .collect();
        let memory = proxy.broker.memory.clone();
        let rendered = proxy
            .rendering
            .beside(move || RecordRenderer::render(format, max_bytes, &memory, partitions, knows_all_schemas))
            .await?;
        // The positions have not moved yet, so a later round reads these records again.
        if self.commit_starts(&rendered.with_records).await.is_err() {
            return Ok(RoundOutcome::Nothing);
        }
        for (tp, cursor) in rendered.cursors {
            self.positions
                .entry(tp)
                .and_modify(|position| position.returned = Some(cursor));
        }
        Ok(rendered
            .json
            .map_or(RoundOutcome::Advanced, RoundOutcome::Records))
    }
}
