//! Looks up partition offsets (earliest, latest or by timestamp) at the partitions' leaders.

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::ClusterImage;
use protocol::grpc::v1::offset_query::At;
use protocol::grpc::v1::{AdminListOffsetsRequest, OffsetAnswer, OffsetQuery};
use protocol::{BrokerId, ErrorCode, Offset, PartitionIndex, TopicPartition};
use replication::{FetchIsolation, PartitionReadError};
use security::acl::Operation;
use tokio::time::Instant;

use crate::context::BrokerContext;
use crate::partitions::first_record::{first_record, first_record_for};
use crate::relay::{code_of, kafka_error};
use crate::service::access::AuthorizationGrant;
use crate::service::{CallerScopedBrokerService, ForwardingPolicy, ServiceError, fan_out};

/// The overall timeout for an offset lookup at the partition leaders, including retries.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for one request to a leader. It is shorter than the overall timeout, because a hung leader may be
/// replaced in the meantime.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);
/// The delay before retrying after a leader change.
const PAUSE: Duration = Duration::from_millis(100);

impl CallerScopedBrokerService {
    /// Authorizes each query and runs it at its partition's leader.
    pub async fn find_offsets(
        &self,
        queries: Vec<OffsetQuery>,
        forwarding: ForwardingPolicy,
    ) -> Vec<OffsetAnswer> {
        let view = self.view();
        let rejected: Vec<Option<(ErrorCode, String)>> = queries
            .iter()
            .map(|query| view.authorize_topic(&query.topic, Operation::Describe).err())
            .map(|code| Some((code?, view.denial())))
            .collect();
        let requested = queries.iter().zip(&rejected);
        let requested = requested.filter(|(_, rejected)| rejected.is_none());
        let requested = requested.map(|(query, _)| query.clone()).collect();
        let found = LeaderOffsetLookup(self.broker(AuthorizationGrant::FREE))
            .find_offsets(requested, forwarding)
            .await;
        let mut found = found.into_iter();
        let answers = queries
            .iter()
            .zip(rejected)
            .filter_map(|(query, rejected)| match rejected {
                Some((code, denial)) => Some(failed(query, code, &denial)),
                None => found.next(),
            });
        answers.collect()
    }
}

/// Sends offset queries to partition leaders.
#[derive(Clone, Copy, Debug)]
pub struct LeaderOffsetLookup<'a>(pub &'a BrokerContext);

impl LeaderOffsetLookup<'_> {
    /// Runs each query at its partition's leader, with retries.
    pub async fn find_offsets(
        self,
        queries: Vec<OffsetQuery>,
        forwarding: ForwardingPolicy,
    ) -> Vec<OffsetAnswer> {
        self.find_offsets_within(queries, forwarding, TIMEOUT).await
    }

    /// Like [`Self::find_offsets`]. A query whose leader has not answered after `limit` gets an error.
    pub(crate) async fn find_offsets_within(
        self,
        queries: Vec<OffsetQuery>,
        forwarding: ForwardingPolicy,
        limit: Duration,
    ) -> Vec<OffsetAnswer> {
        let deadline = Instant::now() + limit;
        let mut answers = vec![None; queries.len()];
        loop {
            self.query_leaders(&queries, &mut answers, forwarding, deadline)
                .await;
            let unsettled = |response: &Option<OffsetAnswer>| response.as_ref().is_none_or(should_retry);
            if forwarding == ForwardingPolicy::LocalOnly
                || Instant::now() >= deadline
                || !answers.iter().any(unsettled)
            {
                break;
            }
            tokio::time::sleep(PAUSE).await;
        }
        answers
            .into_iter()
            .zip(&queries)
            .map(|(response, query)| {
                response.unwrap_or_else(|| failed(query, ErrorCode::LeaderNotAvailable, "nobody answered"))
            })
            .collect()
    }

    /// Makes one attempt at each query that has no final result yet.
    async fn query_leaders(
        &self,
        queries: &[OffsetQuery],
        answers: &mut [Option<OffsetAnswer>],
        forwarding: ForwardingPolicy,
        deadline: Instant,
    ) {
        let image = self.0.images.current();
        let me = self.0.config.node_id;
        let mut elsewhere: BTreeMap<BrokerId, Vec<usize>> = BTreeMap::new();
        for (at, query) in queries.iter().enumerate() {
            if answers[at]
                .as_ref()
                .is_some_and(|response| !should_retry(response))
            {
                continue;
            }
            // Local queries rarely wait, so a long list would keep the worker from its other tasks.
            let reads_log =
                query.first_record_from.is_some() || matches!(query.at, Some(At::FirstUncommittedFrom(_)));
            let step = if reads_log { 8 } else { 512 };
            if at % step == step - 1 {
                tokio::task::yield_now().await;
            }
            answers[at] = Some(match leader(&image, query) {
                Ok((tp, leader)) if leader == me => self.find_here(tp, query).await,
                Ok(_) if forwarding == ForwardingPolicy::LocalOnly => failed(
                    query,
                    ErrorCode::NotLeaderOrFollower,
                    "this broker is not the partition's leader",
                ),
                Ok((_, leader)) => {
                    elsewhere.entry(leader).or_default().push(at);
                    continue;
                }
                Err((code, why)) => failed(query, code, why),
            });
        }
        let until = deadline.min(Instant::now() + ATTEMPT_TIMEOUT);
        let elsewhere = &elsewhere;
        let replies = fan_out(elsewhere.keys().copied(), Some(until), |leader| async move {
            let queries = elsewhere[&leader].iter().map(|&at| queries[at].clone()).collect();
            let request = AdminListOffsetsRequest { queries };
            let mut peer = self.0.peers.admin(leader, ATTEMPT_TIMEOUT).await?;
            Ok(peer.admin_list_offsets(request).await?.into_inner().answers)
        });
        for (leader, reply) in replies.await {
            let positions = &elsewhere[&leader];
            let why = match reply {
                Ok(found) if found.len() == positions.len() => {
                    for (&at, answer) in positions.iter().zip(found) {
                        answers[at] = Some(retriable_if_unknown(answer, &queries[at]));
                    }
                    continue;
                }
                Ok(_) => "the leader returned an unexpected response".to_owned(),
                Err(ServiceError::NoResponse) => {
                    format!("the partition's leader, broker {leader}, does not respond")
                }
                Err(error) => error.to_string(),
            };
            for &at in positions {
                answers[at] = Some(failed(&queries[at], ErrorCode::LeaderNotAvailable, &why));
            }
        }
    }

    async fn find_here(&self, tp: TopicPartition, query: &OffsetQuery) -> OffsetAnswer {
        match self.position(tp, query).await {
            Ok((offset, timestamp_ms)) => OffsetAnswer {
                topic: query.topic.clone(),
                partition: query.partition,
                offset,
                error: None,
                timestamp_ms,
            },
            Err(code) => failed(
                query,
                code,
                "the requested offset is not available from the partition's leader yet",
            ),
        }
    }

    /// The offset that the query asks for, and the timestamp that goes with `first_record_from`.
    async fn position(
        &self,
        tp: TopicPartition,
        query: &OffsetQuery,
    ) -> Result<(Option<i64>, Option<i64>), ErrorCode> {
        let replica = self.0.replicas.partition(tp)?;
        let isolation = if query.read_committed {
            FetchIsolation::ReadCommitted
        } else {
            FetchIsolation::ReadUncommitted
        };
        let offset = match query.at {
            Some(At::Earliest(_)) => match query.first_record_from {
                Some(from) => {
                    let found = first_record(&replica, Offset(from)).await;
                    let (offset, timestamp) = found.map_err(PartitionReadError::code)?;
                    return Ok((Some(offset.get()), timestamp));
                }
                None => replica.earliest(None).map(|(offset, _)| Some(offset)),
            },
            Some(At::FirstUncommittedFrom(from)) => {
                let found = first_record_for(&replica, Offset(from), FetchIsolation::ReadUncommitted).await;
                found.map(|(offset, _)| Some(offset))
            }
            Some(At::Latest(_)) | None => replica.latest(None, isolation).map(|(offset, _)| Some(offset)),
            Some(At::DeliverableEnd(_)) => replica
                .deliverable_end(None, isolation)
                .await
                .map(|(offset, _)| Some(offset)),
            Some(At::TimestampMs(time)) => replica
                .offset_for_timestamp(time, None, isolation)
                .await
                .map(|found| found.map(|found| found.offset)),
        };
        Ok((offset.map_err(PartitionReadError::code)?.map(Offset::get), None))
    }
}

/// Resolves an offset query to its partition and that partition's current leader.
fn leader(
    image: &ClusterImage,
    query: &OffsetQuery,
) -> Result<(TopicPartition, BrokerId), (ErrorCode, &'static str)> {
    let topic = image
        .topic(&query.topic)
        .ok_or((ErrorCode::UnknownTopicOrPartition, "the topic does not exist"))?;
    let index = PartitionIndex(query.partition);
    let partition = topic.partitions.get(&index).ok_or((
        ErrorCode::UnknownTopicOrPartition,
        "the topic has no such partition",
    ))?;
    let leader = partition
        .leader
        .ok_or((ErrorCode::LeaderNotAvailable, "the partition has no leader"))?;
    Ok((TopicPartition::new(topic.id, index), leader))
}

/// Converts a leader's unknown topic or partition error to a retriable one. This broker knows the partition, so the
/// leader's metadata may only be lagging. If the topic was deleted, this broker's own metadata will show that.
fn retriable_if_unknown(response: OffsetAnswer, query: &OffsetQuery) -> OffsetAnswer {
    match response.error.as_ref().map(code_of) {
        Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId) => failed(
            query,
            ErrorCode::LeaderNotAvailable,
            "the leader does not know the partition yet",
        ),
        _ => response,
    }
}

/// Whether the result is a retriable error.
fn should_retry(response: &OffsetAnswer) -> bool {
    let code = response.error.as_ref().map_or(0, |error| error.code);
    [
        ErrorCode::LeaderNotAvailable,
        ErrorCode::NotLeaderOrFollower,
        ErrorCode::OffsetNotAvailable,
    ]
    .iter()
    .any(|again| i32::from(again.code()) == code)
}

fn failed(query: &OffsetQuery, code: ErrorCode, why: &str) -> OffsetAnswer {
    OffsetAnswer {
        topic: query.topic.clone(),
        partition: query.partition,
        offset: None,
        timestamp_ms: None,
        error: Some(kafka_error(code, why)),
    }
}
