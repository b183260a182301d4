//! Administrative group operations. Calls to the coordinator are retried while that is safe. If a call gets no
//! response, its outcome is reported as unknown.

use std::future::Future;
use std::time::Duration;

use crate::peers::admin::PeerAdminClient;
use protocol::ErrorCode;
use protocol::grpc::v1::{
    AdminGroupResult, DeleteGroupOffsetsResponse, DescribeGroupLagResponse, DescribeGroupResponse,
    KafkaError, RedriveGivenUpResponse, ResetGroupOffsetsResponse, SkipRecordResponse,
};
use security::acl::Operation;
use tokio::time::Instant;
use tonic::Status;

use super::PAUSE;
use super::coordinator_lookup::{CoordinatorCallOptions, CoordinatorLocation, RetryableCoordinatorCall};
use crate::relay::kafka_error;
use crate::service::{CallerScopedBrokerService, ForwardingPolicy};

/// How long to look for a coordinator and wait for it to load.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for one coordinator request. It exceeds the coordinator's own waits: up to five seconds for offsets from
/// leaders, and `offsets.commit.timeout.ms` (five seconds) for its write. A hung coordinator is detected much earlier,
/// because its connection goes silent.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// A response that can carry a top-level error.
pub(super) trait GroupAdminResponse: Default + Send {
    fn error(&self) -> Option<&KafkaError>;
    fn failed(error: KafkaError) -> Self;
}

macro_rules! group_responses {
    ($($response:ty),*) => {$(
        impl GroupAdminResponse for $response {
            fn error(&self) -> Option<&KafkaError> {
                self.error.as_ref()
            }

            #[allow(clippy::needless_update, reason = "one of the responses has no other field")]
            fn failed(error: KafkaError) -> Self {
                Self { error: Some(error), ..Self::default() }
            }
        }
    )*};
}

group_responses!(
    DeleteGroupOffsetsResponse,
    DescribeGroupResponse,
    DescribeGroupLagResponse,
    RedriveGivenUpResponse,
    ResetGroupOffsetsResponse,
    SkipRecordResponse,
    AdminGroupResult
);

/// A call's effect on its group, which determines whether it can be retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GroupAdminCallIdempotency {
    /// The call is read-only.
    None,
    /// The call is idempotent.
    Repeatable,
    /// The call is not idempotent.
    Once,
}

/// An administrative call for one group.
pub(super) trait GroupAdminCall: Send + Sync {
    /// The response type.
    type Response: GroupAdminResponse;
    /// An error that counts as success on a retry, because an earlier attempt with an unknown outcome may have caused
    /// it. An example is GROUP_ID_NOT_FOUND for a deletion.
    const SUCCESS_ON_RETRY: Option<ErrorCode> = None;

    /// The group id.
    fn group(&self) -> &str;

    /// Whether the call changes the group, and whether it is safe to repeat.
    fn effect(&self) -> GroupAdminCallIdempotency;

    /// The permission that the caller needs on the group.
    fn required_permission(&self) -> Operation;

    /// Runs the call on the local coordinator. `REQUEST_TIMED_OUT` means that the outcome is unknown.
    fn call_local(&self, service: &CallerScopedBrokerService) -> impl Future<Output = Self::Response> + Send;

    /// Forwards the call to the coordinator. An error means that the outcome is unknown.
    fn call_remote(
        &self,
        coordinator: PeerAdminClient,
    ) -> impl Future<Output = Result<Self::Response, Status>> + Send;
}

impl CallerScopedBrokerService {
    /// Runs a call at the group's coordinator.
    pub(super) async fn administer<C: GroupAdminCall>(
        &self,
        call: C,
        forwarding: ForwardingPolicy,
    ) -> C::Response {
        let search = CoordinatorCallOptions {
            forwarding,
            until: Instant::now() + TIMEOUT,
            pause: PAUSE,
        };
        let group = call.group().to_owned();
        // Authorize before forwarding, because the coordinator trusts the forwarding broker.
        if let Err(rejected) = self.authorize_group(call.required_permission(), &group) {
            return C::Response::failed(kafka_error(rejected, self.denial()));
        }
        let administering = RetryableGroupAdminCall {
            service: self,
            retry_state: RetryState::new(call.effect(), C::SUCCESS_ON_RETRY),
            call,
        };
        self.at_coordinator(&group, search, administering).await
    }
}

struct RetryableGroupAdminCall<'a, C> {
    service: &'a CallerScopedBrokerService,
    call: C,
    retry_state: RetryState,
}

impl<C: GroupAdminCall> RetryableCoordinatorCall for RetryableGroupAdminCall<'_, C> {
    type Response = C::Response;

    async fn attempt_call(&mut self, coordinator: CoordinatorLocation) -> C::Response {
        let id = match coordinator {
            CoordinatorLocation::Local => return self.call.call_local(self.service).await,
            CoordinatorLocation::Remote(id) => id,
        };
        let unavailable = |status: &Status| kafka_error(ErrorCode::CoordinatorNotAvailable, status.message());
        let coordinator = match self.service.peer(id, REQUEST_TIMEOUT).await {
            Ok(coordinator) => coordinator,
            Err(status) => return C::Response::failed(unavailable(&status)),
        };
        self.call.call_remote(coordinator).await.unwrap_or_else(|status| {
            C::Response::failed(match self.call.effect() {
                GroupAdminCallIdempotency::None => unavailable(&status),
                GroupAdminCallIdempotency::Repeatable | GroupAdminCallIdempotency::Once => {
                    let silent = format!("broker {id} did not respond ({})", status.message());
                    unknown_outcome(self.call.group(), &silent)
                }
            })
        })
    }

    fn not_found(error: KafkaError) -> C::Response {
        C::Response::failed(error)
    }

    fn final_response(&mut self, response: C::Response, last: bool) -> Option<C::Response> {
        self.retry_state.final_response(response, last)
    }
}

/// The error for a call with an unknown outcome, including the reason.
pub(super) fn unknown_outcome(group: &str, why: &str) -> KafkaError {
    let text = format!("{why}: the request may have been applied; describe group {group} before you retry");
    kafka_error(ErrorCode::RequestTimedOut, text)
}

/// Returns the reason if this coordinator error leaves the outcome of a write unknown. The record may then be in the
/// log, where the next coordinator will find it.
pub(super) fn unknown_outcome_reason(code: ErrorCode) -> Option<&'static str> {
    match code {
        ErrorCode::NotCoordinator => Some("the group's coordinator changed during the request"),
        ErrorCode::CoordinatorNotAvailable => Some("the coordinator's write failed or timed out"),
        _ => None,
    }
}

/// The retry state of one call.
#[derive(Debug)]
struct RetryState {
    effect: GroupAdminCallIdempotency,
    done_before: Option<ErrorCode>,
    /// The error of an earlier attempt with an unknown outcome.
    unknown: Option<KafkaError>,
}

impl RetryState {
    fn new(effect: GroupAdminCallIdempotency, done_before: Option<ErrorCode>) -> Self {
        Self {
            effect,
            done_before,
            unknown: None,
        }
    }

    /// Returns the final response, or `None` to retry. Never returns `None` for the `last` attempt.
    fn final_response<A: GroupAdminResponse>(&mut self, response: A, last: bool) -> Option<A> {
        let Some(error) = response.error().filter(|error| error.code != 0) else {
            return Some(response);
        };
        let code = i16::try_from(error.code).ok().and_then(ErrorCode::from_code);
        let should_retry = match code {
            Some(
                ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::NotCoordinator,
            ) => true,
            Some(ErrorCode::RequestTimedOut) => {
                self.unknown = Some(error.clone());
                self.effect == GroupAdminCallIdempotency::Repeatable
            }
            _ => false,
        };
        if should_retry && !last {
            return None;
        }
        match self.unknown.take() {
            // The target is gone, removed either by an earlier attempt or by another client.
            Some(_) if code.is_some() && code == self.done_before => Some(A::default()),
            Some(unknown) => Some(A::failed(unknown)),
            None => Some(response),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(code: ErrorCode) -> AdminGroupResult {
        AdminGroupResult::failed(kafka_error(code, code.name()))
    }

    fn code(response: Option<AdminGroupResult>) -> Option<i16> {
        let error = response?.error.unwrap_or_default();
        Some(error.code as i16)
    }

    fn after(effect: GroupAdminCallIdempotency, answers: &[ErrorCode], last: bool) -> Option<i16> {
        let mut retry_state = RetryState::new(effect, Some(ErrorCode::GroupIdNotFound));
        let (end, before) = answers.split_last().expect("an answer");
        for &response in before {
            assert_eq!(
                retry_state.final_response(failed(response), false),
                None,
                "{response:?}"
            );
        }
        code(retry_state.final_response(failed(*end), last))
    }

    const EFFECTS: [GroupAdminCallIdempotency; 3] = [
        GroupAdminCallIdempotency::None,
        GroupAdminCallIdempotency::Repeatable,
        GroupAdminCallIdempotency::Once,
    ];

    #[test]
    fn an_unavailable_coordinator_is_retried() {
        use ErrorCode::{
            CoordinatorLoadInProgress, CoordinatorNotAvailable, GroupIdNotFound, NotCoordinator,
        };
        for effect in EFFECTS {
            for moving in [CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator] {
                assert_eq!(after(effect, &[moving], false), None);
                assert_eq!(after(effect, &[moving], true), Some(moving.code()));
                let answers = [moving, moving, GroupIdNotFound];
                assert_eq!(after(effect, &answers, false), Some(GroupIdNotFound.code()));
            }
        }
    }

    #[test]
    fn an_unconfirmed_write_has_an_unknown_outcome() {
        for unknown in [ErrorCode::NotCoordinator, ErrorCode::CoordinatorNotAvailable] {
            assert!(unknown_outcome_reason(unknown).is_some());
        }
        for known in [
            ErrorCode::None,
            ErrorCode::CoordinatorLoadInProgress,
            ErrorCode::NonEmptyGroup,
        ] {
            assert!(unknown_outcome_reason(known).is_none());
        }
    }

    #[test]
    fn non_idempotent_calls_are_not_retried() {
        let unknown = ErrorCode::RequestTimedOut;
        assert_eq!(
            after(GroupAdminCallIdempotency::Once, &[unknown], false),
            Some(unknown.code())
        );
        assert_eq!(
            after(GroupAdminCallIdempotency::Repeatable, &[unknown], false),
            None
        );
        assert_eq!(
            after(GroupAdminCallIdempotency::Repeatable, &[unknown], true),
            Some(unknown.code())
        );
    }

    #[test]
    fn an_earlier_unknown_outcome_affects_the_final_result() {
        use ErrorCode::{CoordinatorNotAvailable, NonEmptyGroup, RequestTimedOut};
        for end in [CoordinatorNotAvailable, NonEmptyGroup] {
            let answers = [RequestTimedOut, CoordinatorNotAvailable, end];
            let told = after(GroupAdminCallIdempotency::Repeatable, &answers, true);
            assert_eq!(
                told,
                Some(RequestTimedOut.code()),
                "{end:?} alone would say that nothing was done"
            );
        }
        // The group is gone, so the deletion counts as successful.
        let answers = [RequestTimedOut, ErrorCode::GroupIdNotFound];
        assert_eq!(
            after(GroupAdminCallIdempotency::Repeatable, &answers, true),
            Some(0)
        );
        let mut retry_state = RetryState::new(GroupAdminCallIdempotency::Repeatable, None);
        assert_eq!(retry_state.final_response(failed(RequestTimedOut), false), None);
        assert_eq!(
            code(retry_state.final_response(AdminGroupResult::default(), false)),
            Some(0)
        );
    }
}
