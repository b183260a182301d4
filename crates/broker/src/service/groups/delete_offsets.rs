//! Deletes the offsets that a group of any type has in one topic.

use coordinator::group::GroupKind;
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::{DeleteShareGroupOffsetsRequest, OffsetDeleteRequest};
use kafka_protocol::protocol::StrBytes;
use protocol::ErrorCode;
use protocol::grpc::v1::{DeleteGroupOffsetsRequest, DeleteGroupOffsetsResponse, KafkaError};
use security::acl::Operation;
use tonic::{Response, Status};

use super::administration::{
    GroupAdminCall, GroupAdminCallIdempotency, GroupAdminResponse as _, unknown_outcome,
    unknown_outcome_reason,
};
use super::{error_code, group_error};
use crate::audit::AuditedOperation;
use crate::peers::admin::PeerAdminClient;
use crate::relay::kafka_error;
use crate::service::{CallerScopedBrokerService, ForwardingPolicy};

struct DeleteOffsetsCall(DeleteGroupOffsetsRequest);

impl GroupAdminCall for DeleteOffsetsCall {
    type Response = DeleteGroupOffsetsResponse;
    const SUCCESS_ON_RETRY: Option<ErrorCode> = Some(ErrorCode::UnknownTopicOrPartition);

    fn group(&self) -> &str {
        &self.0.group_id
    }

    fn required_permission(&self) -> Operation {
        Operation::Delete
    }

    fn effect(&self) -> GroupAdminCallIdempotency {
        GroupAdminCallIdempotency::Repeatable
    }

    async fn call_local(&self, service: &CallerScopedBrokerService) -> Self::Response {
        let deleted = service.delete_offsets_here(self.group(), &self.0.topic).await;
        DeleteGroupOffsetsResponse { error: deleted.err() }
    }

    async fn call_remote(&self, mut coordinator: PeerAdminClient) -> Result<Self::Response, Status> {
        coordinator
            .delete_group_offsets(self.0.clone())
            .await
            .map(Response::into_inner)
    }
}

impl CallerScopedBrokerService {
    /// Deletes a group's offsets in a topic that it no longer reads.
    pub async fn delete_group_offsets(
        &self,
        request: DeleteGroupOffsetsRequest,
        forwarding: ForwardingPolicy,
    ) -> DeleteGroupOffsetsResponse {
        // The coordinator trusts a forwarding broker.
        if let Err(code) = self.view().authorize_topic(&request.topic, Operation::Read) {
            return DeleteGroupOffsetsResponse::failed(kafka_error(code, self.denial()));
        }
        let response = self
            .administer(DeleteOffsetsCall(request.clone()), forwarding)
            .await;
        if response.error.is_none() && forwarding == ForwardingPolicy::Cluster {
            self.audit_change(
                AuditedOperation::DeleteOffsetsInTopic,
                [request.group_id.as_str(), request.topic.as_str()],
            );
        }
        response
    }

    async fn delete_offsets_here(&self, group: &str, topic: &str) -> Result<(), KafkaError> {
        let failed = |code| group_error(code, group);
        let described = self.describe_by_protocol(group).await.map_err(failed)?;
        let code = if described.group_type == GroupKind::Share.name() {
            self.delete_start_offsets(group, topic).await
        } else {
            let committed = self.committed_offsets(group).await.map_err(failed)?;
            let partitions = committed
                .into_keys()
                .filter_map(|(name, index)| (name == topic).then_some(index))
                .collect();
            self.delete_committed_offsets(group, topic, partitions).await
        };
        Err(match code {
            ErrorCode::None => return Ok(()),
            ErrorCode::UnknownTopicOrPartition => {
                kafka_error(code, format!("group {group} has no offset in topic {topic}"))
            }
            ErrorCode::GroupSubscribedToTopic => kafka_error(
                code,
                format!("group {group} subscribes to {topic}: stop those consumers, and try again"),
            ),
            _ => unknown_outcome_reason(code).map_or_else(|| failed(code), |why| unknown_outcome(group, why)),
        })
    }

    async fn delete_start_offsets(&self, group: &str, topic: &str) -> ErrorCode {
        let topic = DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(wire(topic));
        let request = DeleteShareGroupOffsetsRequest::default()
            .with_group_id(wire(group))
            .with_topics(vec![topic]);
        let response = self.delete_share_offsets(request).await;
        error_code(
            response
                .responses
                .first()
                .map_or(response.error_code, |topic| topic.error_code),
        )
    }

    async fn delete_committed_offsets(&self, group: &str, topic: &str, partitions: Vec<i32>) -> ErrorCode {
        if partitions.is_empty() {
            return ErrorCode::UnknownTopicOrPartition;
        }
        let partitions = partitions
            .into_iter()
            .map(|index| OffsetDeleteRequestPartition::default().with_partition_index(index))
            .collect();
        let topic = OffsetDeleteRequestTopic::default()
            .with_name(wire(topic))
            .with_partitions(partitions);
        let request = OffsetDeleteRequest::default()
            .with_group_id(wire(group))
            .with_topics(vec![topic]);
        let response = self.delete_offsets(0, request).await;
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let first_error = partitions
            .map(|partition| partition.error_code)
            .find(|&code| code != 0);
        error_code(first_error.unwrap_or(response.error_code))
    }
}

fn wire<T: From<StrBytes>>(name: &str) -> T {
    StrBytes::from_string(name.to_owned()).into()
}
