//! Finds a group's coordinator and calls it, retrying if the coordinator moves.

use std::time::Duration;

use protocol::grpc::v1::KafkaError;
use protocol::{BrokerId, ErrorCode};
use tokio::time::{Instant, sleep};

use crate::relay::kafka_error;
use crate::service::access::AuthorizationGrant;
use crate::service::{CallerScopedBrokerService, ForwardingPolicy};

/// Whether a group's coordinator is this broker or another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CoordinatorLocation {
    Local,
    Remote(BrokerId),
}

/// Whether a call to a group's coordinator may be forwarded to another broker, and how it is retried.
#[derive(Clone, Copy, Debug)]
pub(super) struct CoordinatorCallOptions {
    pub(super) forwarding: ForwardingPolicy,
    /// The deadline for starting an attempt.
    pub(super) until: Instant,
    /// The delay between attempts.
    pub(super) pause: Duration,
}

/// A coordinator call and its retry policy.
pub(super) trait RetryableCoordinatorCall {
    /// The result of an attempt.
    type Response;

    /// Makes one attempt to call the group's coordinator at this location.
    fn attempt_call(
        &mut self,
        coordinator: CoordinatorLocation,
    ) -> impl Future<Output = Self::Response> + Send;

    /// The result of an attempt that found no coordinator.
    fn not_found(error: KafkaError) -> Self::Response;

    /// Returns the final result, or `None` to retry. Must not return `None` for the `last` attempt.
    fn final_response(&mut self, response: Self::Response, last: bool) -> Option<Self::Response>;
}

impl CallerScopedBrokerService {
    /// Calls the group's coordinator, with retries.
    pub(super) async fn at_coordinator<A: RetryableCoordinatorCall>(
        &self,
        group: &str,
        search: CoordinatorCallOptions,
        mut attempts: A,
    ) -> A::Response {
        loop {
            let response = match self.coordinator(group, search.forwarding).await {
                Ok(coordinator) => attempts.attempt_call(coordinator).await,
                Err(error) => A::not_found(error),
            };
            let last = search.forwarding == ForwardingPolicy::LocalOnly
                || Instant::now() + search.pause >= search.until;
            let response = attempts.final_response(response, last);
            debug_assert!(response.is_some() || !last, "the last attempt always returns");
            if let Some(response) = response {
                return response;
            }
            sleep(search.pause).await;
        }
    }

    async fn coordinator(
        &self,
        group: &str,
        forwarding: ForwardingPolicy,
    ) -> Result<CoordinatorLocation, KafkaError> {
        match self.broker(AuthorizationGrant::FREE).groups.locate(group).await {
            Ok(id) if id == self.broker_id() => Ok(CoordinatorLocation::Local),
            Ok(_) if forwarding == ForwardingPolicy::LocalOnly => {
                let why = "this broker is not the group's coordinator";
                Err(kafka_error(ErrorCode::NotCoordinator, why))
            }
            Ok(id) => Ok(CoordinatorLocation::Remote(id)),
            Err((code, why)) => Err(kafka_error(code, why)),
        }
    }
}
