//! Idempotent coordinator calls, which are retried as long as another attempt may find the coordinator.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::BoxFuture;
use protocol::grpc::v1::KafkaError;
use protocol::{BrokerId, ErrorCode};
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use super::coordinator_lookup::{CoordinatorCallOptions, CoordinatorLocation, RetryableCoordinatorCall};
use crate::relay::{code_of, is_permanent, kafka_error};
use crate::service::{CallerScopedBrokerService, ForwardingPolicy};

/// The delay between retries of a request to a group coordinator.
const PAUSE: Duration = Duration::from_millis(50);
/// The maximum number of brokers on which one coordinator call may fail with a transport error before it is no longer
/// retried. The call itself may be crashing them.
const MAX_TRANSPORT_FAILURES: usize = 2;

/// A pending coordinator response. The outer `Status` is a failure of the gRPC call itself.
pub(super) type CoordinatorResponseFuture<'a, T> = BoxFuture<'a, Result<Result<T, KafkaError>, Status>>;

impl CallerScopedBrokerService {
    /// Calls the group's coordinator through `attempt_call`, and retries until `deadline` while `should_retry` considers the
    /// result retriable.
    pub(super) async fn call_with_retries<'a, T: Send>(
        &self,
        group: &str,
        deadline: Instant,
        attempt_call: impl Fn(CoordinatorLocation) -> CoordinatorResponseFuture<'a, T> + Send + 'a,
        should_retry: fn(&Result<T, KafkaError>) -> bool,
    ) -> Result<T, KafkaError> {
        let search = CoordinatorCallOptions {
            forwarding: ForwardingPolicy::Cluster,
            until: deadline,
            pause: PAUSE,
        };
        let repeated = RetryingCoordinatorCall {
            deadline,
            attempt_call: Box::new(attempt_call),
            should_retry,
            broken: BTreeSet::new(),
            is_over: false,
        };
        self.at_coordinator(group, search, repeated).await
    }
}

struct RetryingCoordinatorCall<'a, T> {
    deadline: Instant,
    attempt_call: Box<dyn Fn(CoordinatorLocation) -> CoordinatorResponseFuture<'a, T> + Send + 'a>,
    should_retry: fn(&Result<T, KafkaError>) -> bool,
    broken: BTreeSet<BrokerId>,
    /// Whether the failure is permanent, so that a retry would be pointless.
    is_over: bool,
}

impl<T: Send> RetryableCoordinatorCall for RetryingCoordinatorCall<'_, T> {
    type Response = Result<T, KafkaError>;

    async fn attempt_call(&mut self, coordinator: CoordinatorLocation) -> Self::Response {
        let response = (self.attempt_call)(coordinator);
        match timeout_at(self.deadline, response).await {
            Ok(Ok(response)) => response,
            Ok(Err(status)) => {
                self.is_over = is_permanent(&status);
                if let CoordinatorLocation::Remote(id) = coordinator {
                    self.broken.insert(id);
                }
                Err(unavailable(&status))
            }
            Err(_) => Err(kafka_error(
                ErrorCode::RequestTimedOut,
                "the request to the coordinator timed out",
            )),
        }
    }

    fn not_found(error: KafkaError) -> Self::Response {
        Err(error)
    }

    fn final_response(&mut self, response: Self::Response, last: bool) -> Option<Self::Response> {
        let is_over = last || self.is_over || self.broken.len() >= MAX_TRANSPORT_FAILURES;
        (is_over || !(self.should_retry)(&response)).then_some(response)
    }
}

/// Whether this error means that the group's coordinator was unavailable or has moved, so that a retry may succeed.
pub(super) fn is_coordinator_unavailable(error: &KafkaError) -> bool {
    matches!(
        code_of(error),
        ErrorCode::CoordinatorLoadInProgress | ErrorCode::CoordinatorNotAvailable | ErrorCode::NotCoordinator
    )
}

pub(super) fn unavailable(status: &Status) -> KafkaError {
    kafka_error(ErrorCode::CoordinatorNotAvailable, status.message())
}
