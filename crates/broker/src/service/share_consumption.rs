//! ShareFetch and ShareAcknowledge: acquires and acknowledges records in partitions that this broker leads.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::{ErrorCode, TopicId, TopicPartition};
use security::acl::Operation;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::monitoring::rack_traffic::count_consumed;
use crate::partitions::read::MAX_RESPONSE;
use crate::relay::share::open_partition;
use crate::service::access::AuthorizationGrant;
use crate::service::{AuthorizedMetadataView, CallerScopedBrokerService, TopicRef};
use crate::share::{
    self, AcknowledgeType, Acknowledgement, AcknowledgementsByPartition, ConnectionShareSessions, Delivery,
    FINAL_EPOCH, INITIAL_EPOCH, ShareError, ShareFetchLimits, ShareSession,
};

/// The longest group id that the coordinator can store, in bytes.
const MAX_GROUP_ID: usize = i16::MAX as usize;
const MAX_MEMBER_ID: usize = 36;

/// The part that ShareFetch and ShareAcknowledge have in common.
#[derive(Debug)]
pub struct ShareRequest<'a> {
    pub group: &'a str,
    pub member: &'a str,
    pub epoch: i32,
    pub acknowledgements: AcknowledgementsByPartition,
}

/// The rest of a ShareFetch.
#[derive(Debug)]
pub struct ShareFetchParams<'a> {
    pub added: Vec<TopicPartition>,
    pub forgotten: Vec<TopicPartition>,
    pub limits: ShareFetchLimits,
    pub connection: &'a ConnectionShareSessions,
}

/// The result for one partition.
#[derive(Debug, Default)]
pub struct SharePartitionResult {
    pub acknowledge_error: Option<ShareError>,
    pub fetch_error: Option<ErrorCode>,
    pub delivery: Delivery,
}

/// The partitions that have something to report.
#[derive(Debug, Default)]
pub struct ShareResponse {
    pub lock_duration_ms: i32,
    pub partitions: BTreeMap<TopicPartition, SharePartitionResult>,
}

/// Authorizes reads, with one check for each run of partitions of the same topic.
struct TopicReadCheck {
    view: AuthorizedMetadataView,
    last: Option<(TopicId, Result<(), ErrorCode>)>,
}

impl TopicReadCheck {
    fn authorize(&mut self, tp: TopicPartition) -> Result<(), ErrorCode> {
        match self.last {
            Some((id, result)) if id == tp.topic_id => result,
            _ => {
                let result = self
                    .view
                    .topic(&TopicRef::Id(tp.topic_id), Operation::Read)
                    .map(|_| ());
                self.last = Some((tp.topic_id, result));
                result
            }
        }
    }
}

impl CallerScopedBrokerService {
    /// Applies a request's acknowledgements, and then acquires records. A fetch with acknowledgements does not wait for
    /// records, so their confirmation is not delayed.
    pub async fn share_fetch(
        &self,
        request: ShareRequest<'_>,
        params: ShareFetchParams<'_>,
    ) -> Result<ShareResponse, ShareError> {
        let grant = self.admit_share_request(&request)?;
        let (broker, mut limits) = (self.broker(grant), params.limits);
        let has_acknowledgements = !request.acknowledgements.is_empty();
        let session = match request.epoch {
            INITIAL_EPOCH if has_acknowledgements => Err(ShareError::invalid_request(
                "a request that opens a share session cannot carry acknowledgements",
            )),
            INITIAL_EPOCH => broker
                .share
                .open_session(request.group, request.member, params.connection),
            epoch => broker.share.sessions.resume(request.group, request.member, epoch),
        };
        let updated = session.and_then(|session| {
            if request.epoch != FINAL_EPOCH {
                session.update(&params.added, &params.forgotten)?;
            }
            Ok(session)
        });
        if updated
            .as_ref()
            .is_err_and(|error| error.code == ErrorCode::ShareSessionLimitReached)
        {
            // Clients retry at once.
            sleep_until(limits.deadline).await;
        }
        let (session, group, epoch) = (updated?, request.group, request.epoch);
        let mut response = self.acknowledge_in(grant, &session, request).await;
        if epoch == FINAL_EPOCH {
            return Ok(response);
        }
        let mut reads = self.topic_read_check();
        let mut targets = session.targets(|tp| reads.authorize(tp), |tp| open_partition(broker, group, tp));
        drop(reads);
        if has_acknowledgements {
            limits.deadline = Instant::now();
        }
        let bytes = limits
            .budget
            .bytes
            .min(MAX_RESPONSE)
            .min(broker.quotas.max_fetched(self.caller()));
        limits.budget.bytes = broker.memory.largest_response(bytes);
        limits.min_bytes = limits.min_bytes.min(limits.budget.bytes as u64);
        let settings = session.settings.current();
        share::fetch(&session, &mut targets, limits, &settings, &broker.memory).await;
        count_consumed(
            &broker.config,
            None,
            targets.iter().map(|target| target.delivery.size()),
        );
        session.responded(&targets);
        for target in targets {
            if epoch == INITIAL_EPOCH || target.error().is_some() || !target.delivery.acquired.is_empty() {
                let result = response.partitions.entry(target.tp).or_default();
                (result.fetch_error, result.delivery) = (target.error(), target.delivery);
            }
        }
        Ok(response)
    }

    /// Applies acknowledgements, and returns once the group's coordinator has committed them.
    pub async fn share_acknowledge(&self, request: ShareRequest<'_>) -> Result<ShareResponse, ShareError> {
        let grant = self.admit_share_request(&request)?;
        if request.epoch == INITIAL_EPOCH {
            return Err(ShareError::new(
                ErrorCode::InvalidShareSessionEpoch,
                "only ShareFetch can open a share session",
            ));
        }
        let sessions = &self.broker(grant).share.sessions;
        let session = sessions.resume(request.group, request.member, request.epoch)?;
        Ok(self.acknowledge_in(grant, &session, request).await)
    }

    fn admit_share_request(&self, request: &ShareRequest<'_>) -> Result<AuthorizationGrant, ShareError> {
        let length = request.group.len();
        if !(1..=MAX_GROUP_ID).contains(&length) {
            return Err(ShareError::invalid_request(format!(
                "the group id has {length} bytes; it must have 1 to {MAX_GROUP_ID}"
            )));
        }
        let grant = self.authorize_group(Operation::Read, request.group)?;
        let length = request.member.chars().count();
        if !(1..=MAX_MEMBER_ID).contains(&length) {
            return Err(ShareError::invalid_request(format!(
                "the member id has {length} characters; it must have 1 to {MAX_MEMBER_ID}"
            )));
        }
        Ok(grant)
    }

    fn topic_read_check(&self) -> TopicReadCheck {
        TopicReadCheck {
            view: self.view(),
            last: None,
        }
    }

    /// Applies the acknowledgements, closes the session if the request says so, and waits for the commits.
    async fn acknowledge_in(
        &self,
        grant: AuthorizationGrant,
        session: &Arc<ShareSession>,
        request: ShareRequest<'_>,
    ) -> ShareResponse {
        let (broker, settings) = (self.broker(grant), session.settings.current());
        let mut reads = self.topic_read_check();
        let mut apply = |tp, ranges: Result<Vec<Acknowledgement>, ShareError>| {
            reads.authorize(tp)?;
            let (ranges, replica) = (ranges?, broker.replicas.partition(tp)?);
            if ranges.is_empty() {
                return Ok(None);
            }
            let renews = ranges.iter().any(|range| range.kind == AcknowledgeType::Renew);
            if renews && !settings.configured.renew_acknowledge_enable {
                return Err(ShareError::new(
                    ErrorCode::InvalidRecordState,
                    "the group does not allow locks to be renewed (share.renew.acknowledge.enable=false)",
                ));
            }
            let partition = broker.share.locks_in(request.group, &replica)?;
            let version = partition.acknowledge(request.member, &ranges)?;
            Ok(Some((partition, version)))
        };
        let applied: Vec<_> = request
            .acknowledgements
            .into_iter()
            .map(|(tp, ranges)| (tp, apply(tp, ranges)))
            .collect();
        // Renewals have version 0, because they are not stored.
        let waiting = applied.iter().find_map(|(_, applied)| match applied {
            Ok(Some((partition, 1..))) => Some(partition),
            _ => None,
        });
        if let Some(partition) = waiting {
            partition.group.add_waiting_request();
        }
        if request.epoch == FINAL_EPOCH {
            session.close();
        }
        let mut response = ShareResponse {
            lock_duration_ms: settings.configured.record_lock_duration_ms,
            partitions: BTreeMap::new(),
        };
        // franz-go stops waiting for a response soon after the default of this timeout.
        let deadline = Instant::now() + broker.config.groups.share.write_timeout;
        for (tp, applied) in applied {
            let acknowledge_error = match applied {
                Ok(None) => None,
                Ok(Some((partition, version))) => {
                    match timeout_at(deadline, partition.until_committed(version)).await {
                        Ok(committed) => committed.err().map(ShareError::from),
                        Err(_) => Some(ShareError::new(
                            ErrorCode::RequestTimedOut,
                            "the group's coordinator has not stored the acknowledgement yet; the records may be delivered again",
                        )),
                    }
                }
                Err(error) => Some(error),
            };
            response.partitions.entry(tp).or_default().acknowledge_error = acknowledge_error;
        }
        response
    }
}
