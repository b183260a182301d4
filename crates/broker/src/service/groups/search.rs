//! Finds a group's coordinator and calls it, retrying if the coordinator moves.

use std::time::Duration;

use protocol::grpc::v1::KafkaError;
use protocol::{BrokerId, ErrorCode};
use tokio::time::{Instant, sleep};

use crate::relay::kafka_error;
use crate::service::access::Grant;
use crate::service::{ForwardingPolicy, Service};

/// The location of a group's coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Coordinator {
    Here,
    There(BrokerId),
}

/// The forwarding and retry settings for a coordinator call.
#[derive(Clone, Copy, Debug)]
pub(super) struct Search {
    pub(super) reach: ForwardingPolicy,
    /// The deadline for starting an attempt.
    pub(super) until: Instant,
    /// The delay between attempts.
    pub(super) pause: Duration,
}

/// A coordinator call and its retry policy.
pub(super) trait Attempts {
    /// The result of an attempt.
    type Answer;

    /// Makes one attempt.
    fn ask(&mut self, coordinator: Coordinator) -> impl Future<Output = Self::Answer> + Send;

    /// The result of an attempt that found no coordinator.
    fn not_found(error: KafkaError) -> Self::Answer;

    /// Returns the final result, or `None` to retry. Must not return `None` for the `last` attempt.
    fn judge(&mut self, answer: Self::Answer, last: bool) -> Option<Self::Answer>;
}

impl Service {
    /// Calls the group's coordinator, with retries.
    pub(super) async fn at_coordinator<A: Attempts>(
        &self,
        group: &str,
        search: Search,
        mut attempts: A,
    ) -> A::Answer {
        loop {
            let answer = match self.coordinator(group, search.reach).await {
                Ok(coordinator) => attempts.ask(coordinator).await,
                Err(error) => A::not_found(error),
            };
            let last =
                search.reach == ForwardingPolicy::Here || Instant::now() + search.pause >= search.until;
            let judged = attempts.judge(answer, last);
            debug_assert!(judged.is_some() || !last, "the last attempt is answered");
            if let Some(answer) = judged {
                return answer;
            }
            sleep(search.pause).await;
        }
    }

    async fn coordinator(&self, group: &str, reach: ForwardingPolicy) -> Result<Coordinator, KafkaError> {
        match self.broker(Grant::FREE).groups.locate(group).await {
            Ok(id) if id == self.broker_id() => Ok(Coordinator::Here),
            Ok(_) if reach == ForwardingPolicy::Here => {
                let why = "this broker does not coordinate the group";
                Err(kafka_error(ErrorCode::NotCoordinator, why))
            }
            Ok(id) => Ok(Coordinator::There(id)),
            Err((code, why)) => Err(kafka_error(code, why)),
        }
    }
}
