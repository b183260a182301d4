//! Idempotent coordinator calls, which are retried as long as another attempt may find the coordinator.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::BoxFuture;
use protocol::grpc::v1::KafkaError;
use protocol::{BrokerId, ErrorCode};
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use super::search::{Attempts, Coordinator, Search};
use crate::relay::{code_of, kafka_error, lasts};
use crate::service::{ForwardingPolicy, Service};

/// The delay between retries.
const PAUSE: Duration = Duration::from_millis(50);
/// The maximum number of brokers on which one call may fail with a transport error. The call itself may be crashing
/// them.
const MOST_BROKEN: usize = 2;

/// A pending coordinator response. The outer `Status` is a failure of the gRPC call itself.
pub(super) type Answering<'a, T> = BoxFuture<'a, Result<Result<T, KafkaError>, Status>>;

impl Service {
    /// Calls the group's coordinator through `ask`, and retries until `deadline` while `asks_again` considers the
    /// result retriable.
    pub(super) async fn ask_repeatedly<'a, T: Send>(
        &self,
        group: &str,
        deadline: Instant,
        ask: impl Fn(Coordinator) -> Answering<'a, T> + Send + 'a,
        asks_again: fn(&Result<T, KafkaError>) -> bool,
    ) -> Result<T, KafkaError> {
        let search = Search {
            reach: ForwardingPolicy::Cluster,
            until: deadline,
            pause: PAUSE,
        };
        let repeated = Repeated {
            deadline,
            ask: Box::new(ask),
            asks_again,
            broken: BTreeSet::new(),
            is_over: false,
        };
        self.at_coordinator(group, search, repeated).await
    }
}

struct Repeated<'a, T> {
    deadline: Instant,
    ask: Box<dyn Fn(Coordinator) -> Answering<'a, T> + Send + 'a>,
    asks_again: fn(&Result<T, KafkaError>) -> bool,
    broken: BTreeSet<BrokerId>,
    /// Whether the failure is permanent, so that a retry would be pointless.
    is_over: bool,
}

impl<T: Send> Attempts for Repeated<'_, T> {
    type Answer = Result<T, KafkaError>;

    async fn ask(&mut self, coordinator: Coordinator) -> Self::Answer {
        let answer = (self.ask)(coordinator);
        match timeout_at(self.deadline, answer).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(status)) => {
                self.is_over = lasts(&status);
                if let Coordinator::There(id) = coordinator {
                    self.broken.insert(id);
                }
                Err(unavailable(&status))
            }
            Err(_) => Err(kafka_error(
                ErrorCode::RequestTimedOut,
                "the coordinator did not answer in time",
            )),
        }
    }

    fn not_found(error: KafkaError) -> Self::Answer {
        Err(error)
    }

    fn judge(&mut self, answer: Self::Answer, last: bool) -> Option<Self::Answer> {
        let is_over = last || self.is_over || self.broken.len() >= MOST_BROKEN;
        (is_over || !(self.asks_again)(&answer)).then_some(answer)
    }
}

/// Whether a retry may find the coordinator. All calls in this module are idempotent.
pub(super) fn may_find_it(error: &KafkaError) -> bool {
    matches!(
        code_of(error),
        ErrorCode::CoordinatorLoadInProgress | ErrorCode::CoordinatorNotAvailable | ErrorCode::NotCoordinator
    )
}

pub(super) fn unavailable(status: &Status) -> KafkaError {
    kafka_error(ErrorCode::CoordinatorNotAvailable, status.message())
}
