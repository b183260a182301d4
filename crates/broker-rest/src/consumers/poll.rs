//! Serves a request for records. It reads in short rounds, so that the instance's timer and other requests get their turn.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker::partitions::read::FetchLimits;
use broker::relay::PartitionReadRequest;
use broker::service::{AuthorizationGrant, CallerScopedBrokerService, ReadSession, SessionRead, TopicRef};
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use protocol::{Backoff, BrokerId, ErrorCode};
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

/// The partitions that have something to report, each with the authorization to read it.
type ReadResults = Vec<(AuthorizationGrant, SessionRead)>;

/// The positions to read from at each leader, and the authorization for them.
type PlannedReads = BTreeMap<BrokerId, (AuthorizationGrant, Vec<PartitionReadRequest>)>;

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
    /// Authorizes the partitions that can be read now, and brings their leaders' sessions up to date.
    fn plan_reads(&mut self) -> RestResult<PlannedReads> {
        let (view, mut planned) = (self.service.view(), PlannedReads::new());
        let mut last_topic = None;
        for (&tp, position) in self.positions.iter().filter(|(tp, _)| !self.revoked.contains(tp)) {
            last_topic.take_if(|(id, _)| *id != tp.topic_id);
            let authorize = || {
                (
                    tp.topic_id,
                    view.topic(&TopicRef::Id(tp.topic_id), Operation::Read),
                )
            };
            let topic = match &last_topic.get_or_insert_with(authorize).1 {
                Ok(topic) => topic,
                // The group is about to revoke the partitions of a deleted topic.
                Err(ErrorCode::UnknownTopicId) if self.subscription.is_some() => continue,
                Err(code) => {
                    return Err(topics::topic_error(
                        *code,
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
                let (_, positions) = planned.entry(leader).or_insert((topic.grant, Vec::new()));
                positions.push(PartitionReadRequest {
                    tp,
                    from: cursor.offset,
                    last_epoch: cursor.epoch,
                });
            }
        }
        self.sessions.retain(|leader, session| {
            planned
                .get(leader)
                .is_some_and(|(_, positions)| session.seek_all(positions))
        });
        for (&leader, (_, positions)) in &planned {
            let open = || ReadSession::new(&self.service, leader, self.settings.isolation, positions);
            self.sessions.entry(leader).or_insert_with(open);
        }
        Ok(planned)
    }

    /// Reads from all leaders at once, until one has records. Every leader first gets to return its existing records, or the
    /// fastest one would always win. While one of them does not respond, the others are asked again. Also returns whether
    /// all of them have responded.
    async fn fetch(
        &mut self,
        planned: &PlannedReads,
        max_bytes: usize,
        deadline: Instant,
    ) -> (ReadResults, bool) {
        let (service, settings) = (&self.service, &self.settings);
        let max_bytes = max_bytes.div_ceil(planned.len().max(1));
        let read = |leader: BrokerId, session, waits: bool| {
            let (session, began): (&mut ReadSession, _) = (session, Instant::now());
            let (grant, _) = &planned[&leader];
            let until = if waits {
                deadline.min(began + FETCH_WAIT)
            } else {
                began
            };
            async move {
                let mut news = ReadResults::new();
                while news.is_empty() && session.wait(until).await {
                    let found = if settings.min_bytes > 1 {
                        // The bytes may come from any partition, so the leader has to wait for all of them.
                        let limits = FetchLimits {
                            isolation: settings.isolation,
                            min_bytes: settings.min_bytes,
                            max_bytes,
                            wait_until: Some(until),
                        };
                        session.read_all(service, *grant, limits).await
                    } else {
                        session.read(service, *grant, max_bytes).await
                    };
                    let has_failed = found.iter().any(|(_, result)| result.is_err());
                    let found = found.into_iter().filter(|(_, result)| has_news(result));
                    news.extend(found.map(|read| (*grant, read)));
                    if has_failed || Instant::now() >= until {
                        break;
                    }
                }
                (leader, session, news, waits.then(|| began.elapsed()))
            }
        };
        let mut silent: BTreeSet<BrokerId> = planned.keys().copied().collect();
        let mut pending: FuturesUnordered<_> = self
            .sessions
            .iter_mut()
            .map(|(&leader, session)| read(leader, session, settings.min_bytes > 1))
            .collect();
        let (mut results, now) = (ReadResults::new(), Instant::now());
        let mut give_up_at = (deadline.max(now) + self.leader_grace.delay()).min(now + LEADER_TIMEOUT);
        while let Ok(Some((leader, session, news, waited))) = timeout_at(give_up_at, pending.next()).await {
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
                pending.push(read(leader, session, true));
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
        let planned = self.plan_reads()?;
        let (mut results, all_responded) = self.fetch(&planned, max_bytes, deadline).await;
        if all_responded {
            self.leader_grace = LEADER_GRACE;
        } else if results.is_empty() {
            // A leader that is merely slow would otherwise be abandoned in every request.
            self.leader_grace.advance();
        }
        let (format, mut partitions) = (self.settings.format, Vec::new());
        results.sort_by_cached_key(|(_, (request, _))| {
            let served_in = self.positions.get(&request.tp).map(|position| position.served_in);
            (served_in, request.tp)
        });
        for (grant, (request, result)) in results {
            let Some(position) = self.positions.get_mut(&request.tp) else {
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
        self.rounds += 1;
        for (tp, cursor) in rendered.cursors {
            if let Some(position) = self.positions.get_mut(&tp)
                && position.returned.replace(cursor) != Some(cursor)
            {
                position.served_in = self.rounds;
            }
        }
        Ok(rendered
            .json
            .map_or(RoundOutcome::Advanced, RoundOutcome::Records))
    }
}
