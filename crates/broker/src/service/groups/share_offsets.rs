//! Reads, alters and deletes share groups' start offsets.

use coordinator::group::{GroupReply, GroupRequest, ShareOffset};
use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse,
};
use kafka_protocol::protocol::StrBytes;
use protocol::grpc::v1::offset_query::At;
use protocol::grpc::v1::{KafkaError, LatestOffset, OffsetQuery};
use protocol::{BrokerId, ErrorCode, PartitionIndex};
use security::acl::Operation;

use super::{group_error, mismatch};
use crate::audit::AuditedOperation;
use crate::relay::kafka_error;
use crate::service::{CallerScopedBrokerService, ForwardingPolicy};

impl CallerScopedBrokerService {
    /// Returns the start offsets of a share group that this broker coordinates. They are not filtered by topic ACLs.
    pub async fn share_offsets(&self, group: &str) -> Result<Vec<ShareOffset>, ErrorCode> {
        let request = GroupRequest::DescribeShareOffsets(StrBytes::from_string(group.to_owned()).into());
        match self.call_group_coordinator(0, request).await {
            GroupReply::DescribeShareOffsets(offsets) => offsets,
            other => Err(mismatch(&other)),
        }
    }

    /// Returns the leader of a partition that a share group has read. Asking the leader of any other partition would give the
    /// group a start offset there.
    pub(super) async fn share_partition_leader(
        &self,
        group: &str,
        topic: &str,
        partition: i32,
    ) -> Result<BrokerId, KafkaError> {
        let offsets = self.share_start_offsets(group).await;
        let offsets = offsets.map_err(|code| group_error(code, group))?;
        if !offsets.contains_key(&(topic.to_owned(), partition)) {
            let why = "the group has not read this partition; `ottla groups lag` lists its partitions";
            return Err(kafka_error(ErrorCode::InvalidRequest, why));
        }
        let image = self.image();
        let leader = image
            .topic(topic)
            .and_then(|topic| topic.partitions.get(&PartitionIndex(partition))?.leader);
        leader.ok_or_else(|| kafka_error(ErrorCode::LeaderNotAvailable, "the partition has no leader"))
    }

    /// Returns the end offset of each partition, or `None` if its leader did not respond.
    pub async fn share_end_offsets(&self, offsets: &[ShareOffset]) -> Vec<Option<i64>> {
        let queries = offsets.iter().map(|offset| OffsetQuery {
            topic: offset.topic.to_string(),
            partition: offset.partition.partition.get(),
            at: Some(At::Latest(LatestOffset {})),
            ..OffsetQuery::default()
        });
        let ends = self
            .find_offsets(queries.collect(), ForwardingPolicy::Cluster)
            .await;
        ends.into_iter().map(|end| end.offset).collect()
    }

    /// Sets start offsets in the topics that the caller may read.
    pub async fn alter_share_offsets(
        &self,
        mut request: AlterShareGroupOffsetsRequest,
    ) -> AlterShareGroupOffsetsResponse {
        if let Err(refused) = self.authorize_group(Operation::Read, &request.group_id) {
            return AlterShareGroupOffsetsResponse::default().with_error_code(refused.code());
        }
        let (view, mut denied) = (self.view(), Vec::new());
        request.topics.retain(|topic| {
            let Err(refused) = view.authorize_topic(&topic.topic_name, Operation::Read) else {
                return true;
            };
            let partitions = topic.partitions.iter().map(|partition| {
                AlterShareGroupOffsetsResponsePartition::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(refused.code())
            });
            let result =
                AlterShareGroupOffsetsResponseTopic::default().with_topic_name(topic.topic_name.clone());
            denied.push(result.with_partitions(partitions.collect()));
            false
        });
        self.audit_change(
            AuditedOperation::AlterShareGroupOffsets,
            [request.group_id.as_str()],
        );
        let mut response = match self
            .call_group_coordinator(0, GroupRequest::AlterShareOffsets(request))
            .await
        {
            GroupReply::AlterShareOffsets(response) => response,
            other => AlterShareGroupOffsetsResponse::default().with_error_code(mismatch(&other).code()),
        };
        if response.error_code == 0 {
            response.responses.extend(denied);
        }
        response
    }

    /// Deletes the start offsets in the topics that the caller may read.
    pub async fn delete_share_offsets(
        &self,
        mut request: DeleteShareGroupOffsetsRequest,
    ) -> DeleteShareGroupOffsetsResponse {
        if let Err(refused) = self.authorize_group(Operation::Delete, &request.group_id) {
            return DeleteShareGroupOffsetsResponse::default().with_error_code(refused.code());
        }
        let (view, mut denied) = (self.view(), Vec::new());
        request.topics.retain(|topic| {
            let Err(refused) = view.authorize_topic(&topic.topic_name, Operation::Read) else {
                return true;
            };
            let result =
                DeleteShareGroupOffsetsResponseTopic::default().with_topic_name(topic.topic_name.clone());
            denied.push(result.with_error_code(refused.code()));
            false
        });
        self.audit_change(
            AuditedOperation::DeleteShareGroupOffsets,
            [request.group_id.as_str()],
        );
        let mut response = match self
            .call_group_coordinator(0, GroupRequest::DeleteShareOffsets(request))
            .await
        {
            GroupReply::DeleteShareOffsets(response) => response,
            other => DeleteShareGroupOffsetsResponse::default().with_error_code(mismatch(&other).code()),
        };
        if response.error_code == 0 {
            response.responses.extend(denied);
        }
        response
    }
}
