//! An instance's state, and its membership in the group, which follows KIP-848.
//!
//! A request can be cancelled at any `await`. Every heartbeat therefore sends the member's whole state, like a client's after a
//! lost response.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker::service::{CallerScopedBrokerService, ReadSession, TopicRef, mismatch};
use coordinator::group::{GroupEpoch, GroupReply, GroupRequest, REST_MEMBER_PREFIX};
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, GroupId};
use kafka_protocol::protocol::StrBytes;
use protocol::{Backoff, BrokerId, ErrorCode, PartitionIndex, TopicId, TopicPartition};
use security::acl::Operation;
use tokio::time::Instant;
use uuid::Uuid;

use super::delivery::DeliveryId;
use super::poll::LEADER_GRACE;
use super::positions::Position;
use super::settings::ConsumerSettings;
use crate::RestProxy;
use crate::error::{RestError, RestErrorCode, RestResult};

/// The interval of heartbeats and automatic commits. It is shorter than a client's, because a heartbeat stays in this process.
pub(super) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// How long after a response the client may process and commit its records, before a rebalance takes their partitions.
const REVOCATION_GRACE: Duration = Duration::from_secs(5);
const REBALANCE_TIMEOUT_MS: i32 = 60_000;
const HEARTBEAT_VERSION: i16 = 1;

/// Either topics or a pattern. The other one is empty.
#[derive(Debug)]
pub(super) struct Subscription {
    pub(super) topics: Vec<String>,
    pub(super) pattern: String,
}

/// Identifies a response to a request for records.
#[derive(Clone, Copy, Debug)]
pub(super) struct Response {
    pub(super) delivery: DeliveryId,
    /// The client's number for the request. It repeats the number if it did not get the response.
    pub(super) request_id: Option<u64>,
}

#[derive(Debug)]
pub(super) struct Consumer {
    /// The caller of the latest request, for whom the timer acts too.
    pub(super) service: CallerScopedBrokerService,
    pub(super) settings: ConsumerSettings,
    pub(super) group: GroupId,
    pub(super) member_id: StrBytes,
    pub(super) member_epoch: GroupEpoch,
    /// `None` if the client assigns partitions itself.
    pub(super) subscription: Option<Subscription>,
    pub(super) positions: BTreeMap<TopicPartition, Position>,
    /// The partitions in `positions` that the group wants back. They are no longer read.
    pub(super) revoked: BTreeSet<TopicPartition>,
    /// The last response with records, until its outcome is known.
    pub(super) unconfirmed: Option<Response>,
    /// The latest request for records that had a `request_id`. Its client has given up on all earlier ones.
    pub(super) latest_numbered: Option<DeliveryId>,
    highest_request_id: Option<u64>,
    /// How long a leader that does not respond may delay the end of a request for records.
    pub(super) leader_grace: Backoff,
    /// The partitions that are read, by their leader.
    pub(super) sessions: BTreeMap<BrokerId, ReadSession>,
    /// The number of rounds that have found records.
    pub(super) rounds: u64,
    pub(super) last_request: Instant,
    pub(super) last_response: Instant,
    /// Whether the last [`Self::maintain`] failed or was cancelled.
    has_failed: bool,
    pub(super) is_removed: bool,
}

pub(super) fn error_of(code: i16) -> Option<ErrorCode> {
    (code != 0).then(|| ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError))
}

/// Drops an error that a later attempt may not have.
pub(super) fn unless_retriable(result: RestResult<()>) -> RestResult<()> {
    result.or_else(|error| if error.is_retriable() { Ok(()) } else { Err(error) })
}

impl Consumer {
    pub(super) fn new(
        service: CallerScopedBrokerService,
        settings: ConsumerSettings,
        group: &str,
        name: &str,
    ) -> Self {
        Self {
            service,
            settings,
            group: GroupId(group.to_owned().into()),
            member_id: format!("{REST_MEMBER_PREFIX}{name}-{}", Uuid::new_v4()).into(),
            member_epoch: GroupEpoch::JOINING,
            subscription: None,
            positions: BTreeMap::new(),
            revoked: BTreeSet::new(),
            unconfirmed: None,
            latest_numbered: None,
            highest_request_id: None,
            leader_grace: LEADER_GRACE,
            sessions: BTreeMap::new(),
            rounds: 0,
            last_request: Instant::now(),
            last_response: Instant::now(),
            has_failed: false,
            is_removed: false,
        }
    }

    /// Refuses a request that a later one has overtaken, such as in a stalled broker. Nobody would read its records.
    pub(super) fn accept_request_id(&mut self, request_id: u64) -> RestResult<()> {
        if let Some(highest) = self.highest_request_id
            && request_id < highest
        {
            return Err(RestErrorCode::IllegalState.error(format!(
                "request_id={request_id} is out of date, because the instance has seen {highest}. Repeat that number, or send a higher one."
            )));
        }
        self.highest_request_id = Some(request_id);
        Ok(())
    }

    /// Moves the positions back if the last response did not reach the client. `request_id` is that of the current request.
    pub(super) async fn settle_delivery(&mut self, proxy: &RestProxy, request_id: Option<u64>) {
        let is_delivered = match self.unconfirmed {
            // The broker is asked in any case, so that it forgets the response.
            Some(last) => {
                last.delivery.is_confirmed(proxy).await
                    && (request_id.is_none() || request_id != last.request_id)
            }
            None => true,
        };
        self.unconfirmed = None;
        for position in self.positions.values_mut() {
            position.settle(is_delivered);
        }
    }

    pub(super) fn mark_processed(&mut self) {
        self.positions.values_mut().for_each(Position::mark_processed);
    }

    /// Whether a request for records should not wait for the timer to call [`Self::maintain`].
    pub(super) fn needs_maintenance(&self) -> bool {
        self.has_failed
            || self.positions.is_empty()
            || !self.revoked.is_empty()
            || self
                .positions
                .values()
                .any(|position| position.returned.is_none())
    }

    /// Follows the group's assignment, finds the start of new partitions, and commits processed records.
    pub(super) async fn maintain(&mut self) -> RestResult<()> {
        self.has_failed = true;
        self.heartbeat().await?;
        let started = self.find_starts().await;
        let committed = self.auto_commit().await;
        let is_in_use = self
            .positions
            .iter()
            .any(|(tp, position)| self.revoked.contains(tp) && position.is_in_use());
        if !self.revoked.is_empty() && (!is_in_use || self.last_response.elapsed() >= REVOCATION_GRACE) {
            self.positions.retain(|tp, _| !self.revoked.contains(tp));
            self.heartbeat().await?;
        }
        started.and(committed)?;
        self.has_failed = false;
        Ok(())
    }

    pub(super) async fn heartbeat(&mut self) -> RestResult<()> {
        let Some(subscription) = &self.subscription else {
            return Ok(());
        };
        let held: Vec<_> = self.positions.keys().copied().collect();
        let owned = held
            .chunk_by(|a, b| a.topic_id == b.topic_id)
            .map(|topic| {
                TopicPartitions::default()
                    .with_topic_id(topic[0].topic_id.0)
                    .with_partitions(topic.iter().map(|tp| tp.partition.get()).collect())
            })
            .collect();
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_member_epoch(self.member_epoch.0)
            .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
            .with_subscribed_topic_names(Some(
                subscription
                    .topics
                    .iter()
                    .map(|name| StrBytes::from(name.clone()).into())
                    .collect(),
            ))
            .with_subscribed_topic_regex(Some(subscription.pattern.clone().into()))
            .with_topic_partitions(Some(owned));
        let response = self.send_heartbeat(request).await;
        match error_of(response.error_code) {
            None => self.apply_assignment(response),
            // The next heartbeat joins again.
            Some(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch | ErrorCode::GroupIdNotFound)
                if self.member_epoch != GroupEpoch::JOINING =>
            {
                self.forget_assignment();
            }
            Some(code) => {
                return Err(RestError::kafka(
                    code,
                    response
                        .error_message
                        .as_deref()
                        .unwrap_or("the group did not accept the subscription"),
                ));
            }
        }
        Ok(())
    }

    fn apply_assignment(&mut self, response: ConsumerGroupHeartbeatResponse) {
        self.member_epoch = GroupEpoch(response.member_epoch);
        let Some(assignment) = response.assignment else {
            return;
        };
        let view = self.service.view();
        self.revoked = self.positions.keys().copied().collect();
        for assigned in assignment.topic_partitions {
            let Ok(topic) = view.topic(&TopicRef::Id(TopicId(assigned.topic_id)), Operation::Describe) else {
                continue;
            };
            for partition in assigned.partitions {
                let tp = TopicPartition::new(topic.id, PartitionIndex(partition));
                self.revoked.remove(&tp);
                self.positions
                    .entry(tp)
                    .or_insert_with(|| Position::new(topic.name.clone()));
            }
        }
    }

    fn forget_assignment(&mut self) {
        self.member_epoch = GroupEpoch::JOINING;
        self.positions.clear();
        self.sessions.clear();
        self.revoked.clear();
    }

    /// Gives up all partitions, and leaves the group. If that fails, the member's session expires.
    pub(super) async fn leave(&mut self) {
        self.forget_assignment();
        if self.subscription.take().is_some() {
            self.send_heartbeat(
                ConsumerGroupHeartbeatRequest::default().with_member_epoch(GroupEpoch::LEAVING.0),
            )
            .await;
        }
    }

    async fn send_heartbeat(&self, request: ConsumerGroupHeartbeatRequest) -> ConsumerGroupHeartbeatResponse {
        let body = request
            .with_group_id(self.group.clone())
            .with_member_id(self.member_id.clone());
        let request = GroupRequest::ConsumerHeartbeat {
            body,
            fresh_member_id: Uuid::nil(),
        };
        match Box::pin(self.service.call_group_coordinator(HEARTBEAT_VERSION, request)).await {
            GroupReply::ConsumerHeartbeat(response) => response,
            other => ConsumerGroupHeartbeatResponse::default().with_error_code(mismatch(&other).code()),
        }
    }
}
