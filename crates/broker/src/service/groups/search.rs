//! Finds a group's coordinator and calls it, retrying if the coordinator moves.

use std::time::Duration;

use protocol::grpc::v1::KafkaError;
use protocol::{BrokerId, ErrorCode};
use tokio::time::{Instant, sleep};

use crate::peers::kafka_error;
use crate::service::access::Grant;
use crate::service::{ForwardingPolicy, Service};

/// Where a group is coordinated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Coordinator {
    Here,
    There(BrokerId),
}

/// How a coordinator is looked for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Search {
    pub(super) reach: ForwardingPolicy,
    /// No attempt begins later.
    pub(super) until: Instant,
    /// Between two attempts.
    pub(super) pause: Duration,
}

/// The attempts at one call.
pub(super) trait Attempts {
    /// What an attempt brings.
    type Answer;

    /// Asks the coordinator.
    fn ask(&mut self, coordinator: Coordinator) -> impl Future<Output = Self::Answer> + Send;

    /// What comes of an attempt that found no coordinator.
    fn not_found(error: KafkaError) -> Self::Answer;

    /// What the call is answered after an attempt that brought this; `None`: another attempt is made, as long as this
    /// was not to be the `last`.
    fn judge(&mut self, answer: Self::Answer, last: bool) -> Option<Self::Answer>;
}

impl Service {
    /// Has the group's coordinator answer.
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
