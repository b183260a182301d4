//! Routes a redrive of a share group's given-up records through the group's coordinator to the partition's leader.

use protocol::grpc::v1::{RedriveGivenUpRequest, RedriveGivenUpResponse};
use security::acl::Operation;
use tonic::{Response, Status};

use super::administration::{GroupAdminCall, GroupAdminCallIdempotency, GroupAdminResponse as _};
use crate::peers::admin::PeerAdminClient;
use crate::relay::kafka_error;
use crate::relay::share::redrive_at;
use crate::service::{AuthorizationGrant, CallerScopedBrokerService, ForwardingPolicy};

struct RedriveCall(RedriveGivenUpRequest);

impl GroupAdminCall for RedriveCall {
    type Response = RedriveGivenUpResponse;

    fn group(&self) -> &str {
        &self.0.group_id
    }

    fn required_permission(&self) -> Operation {
        Operation::Read
    }

    /// A retry would be harmless, but would not report what the first attempt has done.
    fn effect(&self) -> GroupAdminCallIdempotency {
        if self.0.execute {
            GroupAdminCallIdempotency::Once
        } else {
            GroupAdminCallIdempotency::None
        }
    }

    async fn call_local(&self, service: &CallerScopedBrokerService) -> RedriveGivenUpResponse {
        let request = &self.0;
        let leader = service.share_partition_leader(&request.group_id, &request.topic, request.partition);
        match leader.await {
            Ok(leader) => redrive_at(service.broker(AuthorizationGrant::FREE), leader, request).await,
            Err(error) => RedriveGivenUpResponse::failed(error),
        }
    }

    async fn call_remote(&self, mut coordinator: PeerAdminClient) -> Result<RedriveGivenUpResponse, Status> {
        coordinator
            .redrive_given_up(self.0.clone())
            .await
            .map(Response::into_inner)
    }
}

impl CallerScopedBrokerService {
    /// Delivers the records that a share group has given up in one partition again, or only counts them.
    pub async fn redrive_given_up(
        &self,
        request: RedriveGivenUpRequest,
        forwarding: ForwardingPolicy,
    ) -> RedriveGivenUpResponse {
        // The coordinator trusts a forwarding broker.
        if let Err(code) = self.view().authorize_topic(&request.topic, Operation::Read) {
            return RedriveGivenUpResponse::failed(kafka_error(code, self.denial()));
        }
        self.administer(RedriveCall(request), forwarding).await
    }
}
