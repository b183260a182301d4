//! Starts a connection's requests, and accounts for each one's memory, metrics and quotas until its response is ready.

use std::future::{poll_fn, ready};
use std::sync::{Arc, atomic::Ordering};
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::BoxFuture;
use kafka_protocol::protocol::StrBytes;
use protocol::ApiKey;
use security::quota::{QuotaKey, ThrottleDecision};
use storage::TransferMode;

use super::api::KafkaApi;
use super::dispatch::{FatalRequestError, ResponseFuture, ValidatedRequestFrame};
use super::request::ConnectionState;
use super::throttle::ThrottledRequest;
use super::{EncodedResponse, RequestContext, dispatch, throttle};
use broker::clients::caller::{Caller, ClientConnection, QuotaViolationPolicy};
use broker::clients::memory::MemoryReservation;
use broker::clients::quotas::{ClientQuotas, RequestQuotaUsage};
use broker::clients::topic_use::TopicLedger;
use broker::clients::usage::UserUsage;
use broker::service::CallerScopedBrokerService;
use broker::serving_node::ServingNode;

/// The result of handling a request: the response to send, if any, and the throttle time.
#[derive(Default)]
pub(super) struct RequestOutcome {
    pub(super) response: Option<EncodedResponse>,
    /// The throttle time for exceeding a quota.
    pub(super) throttle_time: Duration,
}

/// A request whose response is pending. Dropping it releases the request's memory.
pub(super) struct InFlightRequest {
    /// The size of the request's body.
    pub(super) bytes: usize,
    pending: PendingOutcome,
    /// The API and the start time, if the request counts in the metrics.
    started: Option<(&'static KafkaApi, Instant)>,
    /// The totals of the request's user, if it counts in them.
    user: Option<Arc<UserUsage>>,
    /// The thread time that the request has taken so far.
    busy: Duration,
    _memory: MemoryReservation,
}

enum PendingOutcome {
    WithoutQuotas(ResponseFuture),
    WithQuotas(BoxFuture<'static, Result<RequestOutcome, FatalRequestError>>),
}

impl InFlightRequest {
    /// A request that has no handler, and whose response is already known.
    pub(super) fn ready(response: EncodedResponse) -> Self {
        Self {
            bytes: 0,
            pending: PendingOutcome::WithoutQuotas(Box::pin(ready(Ok(Some(response))))),
            started: None,
            user: None,
            busy: Duration::ZERO,
            _memory: MemoryReservation::default(),
        }
    }

    /// Waits for the response, and records the request's metrics. It is cancel-safe, and may complete only once.
    pub(super) async fn outcome(&mut self) -> Result<RequestOutcome, FatalRequestError> {
        let outcome = poll_fn(|context| {
            timed(&mut self.busy, || match &mut self.pending {
                PendingOutcome::WithoutQuotas(response) => {
                    response.as_mut().poll(context).map_ok(|response| RequestOutcome {
                        response,
                        throttle_time: Duration::ZERO,
                    })
                }
                PendingOutcome::WithQuotas(outcome) => outcome.as_mut().poll(context),
            })
        })
        .await;
        if let Some((api, began)) = self.started {
            api.record_request(began.elapsed());
            let response = outcome
                .as_ref()
                .ok()
                .and_then(|outcome| outcome.response.as_ref());
            self.count_usage(api.key, response);
        }
        outcome
    }

    fn count_usage(&self, api: ApiKey, response: Option<&EncodedResponse>) {
        let Some(user) = &self.user else { return };
        user.add_request(self.busy);
        match (api, response) {
            (ApiKey::Produce, _) => user.add(QuotaKey::ProducerByteRate, self.bytes),
            (ApiKey::Fetch | ApiKey::ShareFetch, Some(response)) => {
                user.add(QuotaKey::ConsumerByteRate, response.size());
            }
            _ => {}
        }
    }
}

/// Starts the requests of one connection.
pub(super) struct RequestStarter {
    transfer: TransferMode,
    connection: Arc<ConnectionState>,
    /// The previous request's client id. Clients rarely change it, so their requests share one copy.
    client_id: StrBytes,
    /// The totals of the connection's user, who cannot change after the login.
    user: Option<Arc<UserUsage>>,
}

impl RequestStarter {
    pub(super) fn new(transfer: TransferMode) -> Self {
        Self {
            transfer,
            connection: Arc::default(),
            client_id: StrBytes::default(),
            user: None,
        }
    }

    /// Notes whether the client has introduced itself as a mirror link.
    pub(super) fn set_mirror_link(&self, is_mirror_link: bool) {
        self.connection
            .is_mirror_link
            .store(is_mirror_link, Ordering::Relaxed);
    }

    /// Makes the connection's requests count their topics in this ledger.
    pub(super) fn count_topics_in(&self, topics: Arc<TopicLedger>) {
        self.connection.topics.get_or_init(|| topics);
    }

    /// Notes whether the next request follows others that have no response yet.
    pub(super) fn set_pipelined(&self, is_pipelined: bool) {
        self.connection
            .is_pipelined
            .store(is_pipelined, Ordering::Relaxed);
    }

    /// Notes whether the next request must be answered with the new primary's brokers.
    pub(super) fn set_redirected(&self, is_redirected: bool) {
        self.connection
            .is_redirected
            .store(is_redirected, Ordering::Relaxed);
    }

    /// Returns whether a request has waited for overloaded disks since the last call.
    pub(super) fn take_has_waited(&self) -> bool {
        self.connection.has_waited.swap(false, Ordering::Relaxed)
    }

    /// Starts a request, which holds `memory` until its response is ready. The returned future does the work that must
    /// finish before the connection's next request starts, such as a Produce request's appends.
    pub(super) fn start(
        &mut self,
        node: &ServingNode,
        client: &Arc<ClientConnection>,
        checked: ValidatedRequestFrame,
        memory: MemoryReservation,
    ) -> Result<impl Future<Output = Result<InFlightRequest, FatalRequestError>> + use<>, FatalRequestError>
    {
        let ValidatedRequestFrame {
            api,
            version,
            correlation_id,
            client_id,
            body,
        } = checked;
        if matches!(node, ServingNode::Controller(_)) && !api.is_on_controllers() {
            return Err(FatalRequestError::BrokersOnly(api.key));
        }
        // Kafka also replaces invalid UTF-8.
        let client_id = String::from_utf8_lossy(&client_id);
        if self.client_id.as_str() != client_id {
            self.client_id = StrBytes::from_string(client_id.into_owned());
        }
        let caller = Caller {
            connection: Arc::clone(client),
            client_id: self.client_id.clone(),
            quota_policy: quota_policy(api.key, version),
        };
        // ApiVersions also precedes the login, where it would count for the anonymous user.
        if self.user.is_none() && api.key != ApiKey::ApiVersions {
            self.user = node.quotas().user_of(&caller);
        }
        let user = self.user.clone().filter(|_| api.key != ApiKey::ApiVersions);
        let charged = node
            .quotas()
            .are_set()
            .then(|| (node.clone(), caller.clone(), Arc::clone(&self.connection)));
        let request = RequestContext {
            service: CallerScopedBrokerService::on(node.clone(), caller),
            key: api.key,
            transfer: self.transfer,
            connection: Arc::clone(&self.connection),
            version,
            correlation_id,
        };
        let responded = ThrottledRequest {
            api: api.key,
            version,
            correlation_id,
        };
        let (bytes, began) = (body.len(), Instant::now());
        let mut starting = dispatch::begin(api, request, body)?;
        // A Produce request does most of its work here: its batches are decompressed, validated and appended.
        let mut busy = began.elapsed();
        Ok(async move {
            let response = poll_fn(|context| timed(&mut busy, || starting.poll_unpin(context))).await?;
            let pending = match charged {
                Some((node, caller, connection)) => PendingOutcome::WithQuotas(Box::pin(async move {
                    within_quotas(node.quotas(), &caller, &connection, responded, bytes, response).await
                })),
                None => PendingOutcome::WithoutQuotas(response),
            };
            Ok(InFlightRequest {
                bytes,
                pending,
                started: Some((api, began)),
                user,
                busy,
                _memory: memory,
            })
        })
    }
}

/// Runs `work`, and adds its duration to `busy`.
fn timed<T>(busy: &mut Duration, work: impl FnOnce() -> T) -> T {
    let began = Instant::now();
    let result = work();
    *busy += began.elapsed();
    result
}

/// Chooses how a request that exceeds the controller mutation quota is handled. Only request versions that support
/// `THROTTLING_QUOTA_EXCEEDED` are rejected with it (KIP-599); older ones are throttled.
fn quota_policy(api: ApiKey, version: i16) -> QuotaViolationPolicy {
    match (api, version) {
        (ApiKey::CreateTopics, ..6) | (ApiKey::DeleteTopics, ..5) | (ApiKey::CreatePartitions, ..3) => {
            QuotaViolationPolicy::Delay
        }
        _ => QuotaViolationPolicy::Reject,
    }
}

/// Awaits the response and charges the request to the client's quotas.
async fn within_quotas(
    quotas: &ClientQuotas,
    caller: &Caller,
    connection: &ConnectionState,
    responded: ThrottledRequest,
    request_bytes: usize,
    mut pending: ResponseFuture,
) -> Result<RequestOutcome, FatalRequestError> {
    let mut busy = Duration::ZERO;
    let mutation_throttle_time = quotas.mutation_throttle_time(caller, responded.api);
    let response = poll_fn(|context| timed(&mut busy, || pending.as_mut().poll(context))).await?;
    let given = quotas.settle(
        caller,
        RequestQuotaUsage {
            api: responded.api,
            request_bytes,
            response_bytes: response.as_ref().map(EncodedResponse::size),
            busy,
            mutation_throttle_time,
        },
    );
    if let (ThrottleDecision::Later(_), Some(topics)) = (given, connection.topics.get()) {
        topics.retract_read(responded.correlation_id);
    }
    let response = response.map(|response| throttle::notify(responded, response, given));
    Ok(RequestOutcome {
        response: response.transpose()?,
        throttle_time: given.wait(),
    })
}
