//! Skips one record of a group.
//!
//! A share group's leader decides what is delivered, so its members can stay. The members of other groups keep their positions
//! in memory, and read the committed offsets again only after they have lost their membership.

use coordinator::group::{GroupKind, GroupRequest};
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, LeaveGroupRequest, StreamsGroupHeartbeatRequest,
};
use kafka_protocol::protocol::StrBytes;
use protocol::ErrorCode;
use protocol::grpc::v1::offset_query::At;
use protocol::grpc::v1::{
    DescribeGroupResponse, EarliestOffset, KafkaError, LatestOffset, OffsetQuery, ResetOffset,
    SkipRecordRequest, SkipRecordResponse,
};
use security::acl::Operation;
use tonic::{Response, Status};

use super::administration::{GroupAdminCall, GroupAdminCallIdempotency, GroupAdminResponse as _};
use super::describe::CommittedOffsets;
use super::group_error;
use crate::audit::AuditedOperation;
use crate::peers::admin::PeerAdminClient;
use crate::relay::share::skip_at;
use crate::relay::{code_of, kafka_error};
use crate::service::{AuthorizationGrant, CallerScopedBrokerService, ForwardingPolicy};

/// How often the members are removed, if one of them joins again before the offset is committed.
const ATTEMPTS: usize = 5;
/// The member epoch with which a heartbeat leaves its group.
const LEAVE_EPOCH: i32 = -1;

struct SkipRecordCall(SkipRecordRequest);

impl GroupAdminCall for SkipRecordCall {
    type Response = SkipRecordResponse;

    fn group(&self) -> &str {
        &self.0.group_id
    }

    fn required_permission(&self) -> Operation {
        Operation::Read
    }

    fn effect(&self) -> GroupAdminCallIdempotency {
        if self.0.execute {
            GroupAdminCallIdempotency::Once
        } else {
            GroupAdminCallIdempotency::None
        }
    }

    async fn call_local(&self, service: &CallerScopedBrokerService) -> SkipRecordResponse {
        service
            .skip_here(&self.0)
            .await
            .unwrap_or_else(SkipRecordResponse::failed)
    }

    async fn call_remote(&self, mut coordinator: PeerAdminClient) -> Result<SkipRecordResponse, Status> {
        coordinator
            .skip_record(self.0.clone())
            .await
            .map(Response::into_inner)
    }
}

/// The group's offset in the request's partition.
fn position(
    request: &SkipRecordRequest,
    offsets: Result<CommittedOffsets, ErrorCode>,
) -> Result<Option<i64>, KafkaError> {
    let offsets = offsets.map_err(|code| group_error(code, &request.group_id))?;
    Ok(offsets
        .get(&(request.topic.clone(), request.partition))
        .map(|found| found.offset))
}

/// Checks that committing the offset after `next` skips exactly the record that the operator means.
fn check_next(request: &SkipRecordRequest, named: Option<i64>, next: i64, end: i64) -> Result<i64, String> {
    match named {
        Some(named) if named < next => Err(format!(
            "the group is already past offset {named}; it continues at {next}"
        )),
        _ if next >= end => Err(format!(
            "there is no record to skip; the group is at the end offset {end}"
        )),
        Some(named) if named > next => Err(format!(
            "the group's next record is at offset {next}, so it would also skip the records before offset {named}. To \
             skip them all, stop the consumers and run `ottla groups reset-offsets {} --topic {}:{} --to-offset {} --execute`",
            request.group_id,
            request.topic,
            request.partition,
            named.saturating_add(1)
        )),
        _ => Ok(next),
    }
}

impl CallerScopedBrokerService {
    /// Skips a record, or finds the one that would be skipped.
    pub async fn skip_record(
        &self,
        request: SkipRecordRequest,
        forwarding: ForwardingPolicy,
    ) -> SkipRecordResponse {
        // The coordinator trusts a forwarding broker.
        if let Err(code) = self.view().authorize_topic(&request.topic, Operation::Read) {
            return SkipRecordResponse::failed(kafka_error(code, self.denial()));
        }
        let response = self.administer(SkipRecordCall(request.clone()), forwarding).await;
        if request.execute && response.error.is_none() && forwarding == ForwardingPolicy::Cluster {
            let record = format!(
                "{}-{} offset {}",
                request.topic, request.partition, response.offset
            );
            self.audit_change(
                AuditedOperation::SkipRecord,
                [request.group_id.as_str(), record.as_str()],
            );
        }
        response
    }

    async fn skip_here(&self, request: &SkipRecordRequest) -> Result<SkipRecordResponse, KafkaError> {
        let (group, mut named) = (request.group_id.as_str(), request.offset);
        for _ in 0..ATTEMPTS {
            let described = self.describe_by_protocol(group).await;
            let described = described.map_err(|code| group_error(code, group))?;
            if described.group_type == GroupKind::Share.name() {
                return self.skip_share_record(request).await;
            }
            let offset = self.next_record(request, named).await?;
            named = Some(offset);
            let members = described.members.len() as u32;
            let response = SkipRecordResponse {
                offset,
                members,
                ..SkipRecordResponse::default()
            };
            if !request.execute {
                return Ok(response);
            }
            if members > 0 && !request.remove_members {
                let why = "the group's members would keep their positions. Stop them, or pass --remove-members to make \
                           them join again";
                return Err(kafka_error(ErrorCode::NonEmptyGroup, why));
            }
            self.remove_members(group, &described).await;
            // A member may have committed before it was removed.
            if position(request, self.committed_offsets(group).await)? > Some(offset) {
                continue;
            }
            let mut commit = [ResetOffset {
                topic: request.topic.clone(),
                partition: request.partition,
                after: Some(offset + 1),
                ..ResetOffset::default()
            }];
            match self.commit_reset(group, &mut commit).await {
                Ok(()) => return commit[0].error.take().map_or(Ok(response), Err),
                Err(error) if code_of(&error) == ErrorCode::NonEmptyGroup => {}
                Err(error) => return Err(error),
            }
        }
        Err(group_error(ErrorCode::NonEmptyGroup, group))
    }

    async fn skip_share_record(&self, request: &SkipRecordRequest) -> Result<SkipRecordResponse, KafkaError> {
        let leader = self
            .share_partition_leader(&request.group_id, &request.topic, request.partition)
            .await?;
        Ok(skip_at(self.broker(AuthorizationGrant::FREE), leader, request).await)
    }

    /// The first record from the committed offset on. That offset itself may be a transaction marker, or may be deleted.
    async fn next_record(&self, request: &SkipRecordRequest, named: Option<i64>) -> Result<i64, KafkaError> {
        let invalid = |why: String| kafka_error(ErrorCode::InvalidRequest, why);
        let committed = position(request, self.committed_offsets(&request.group_id).await)?;
        let query = |at, first_record_from| OffsetQuery {
            topic: request.topic.clone(),
            partition: request.partition,
            at: Some(at),
            first_record_from,
            ..OffsetQuery::default()
        };
        let queries = vec![
            query(At::Earliest(EarliestOffset {}), committed.or(named)),
            query(At::Latest(LatestOffset {}), None),
        ];
        let mut found = [0; 2];
        for (offset, answer) in found
            .iter_mut()
            .zip(self.find_offsets(queries, ForwardingPolicy::Cluster).await)
        {
            *offset = answer.offset.ok_or_else(|| answer.error.unwrap_or_default())?;
        }
        if committed.or(named).is_none() {
            return Err(invalid(
                "the group has no committed offset in this partition. Name the record with --offset, and the group starts \
                 after it".to_owned(),
            ));
        }
        let [next, end] = found;
        check_next(request, named, next, end).map_err(invalid)
    }

    /// Sends each member's request to leave. The following commit fails if a member remains.
    async fn remove_members(&self, group: &str, described: &DescribeGroupResponse) {
        let mut calls = Vec::new();
        for member in &described.members {
            let group_id = StrBytes::from_string(group.to_owned());
            let member_id = StrBytes::from_string(member.member_id.clone());
            let (version, request) = if described.group_type == GroupKind::Streams.name() {
                let body = StreamsGroupHeartbeatRequest::default()
                    .with_group_id(group_id.into())
                    .with_member_id(member_id)
                    .with_member_epoch(LEAVE_EPOCH);
                (0, GroupRequest::StreamsHeartbeat(Box::new(body)))
            } else if described.group_type == GroupKind::Consumer.name() {
                let body = ConsumerGroupHeartbeatRequest::default()
                    .with_group_id(group_id.into())
                    .with_member_id(member_id)
                    .with_member_epoch(LEAVE_EPOCH);
                (
                    1,
                    GroupRequest::ConsumerHeartbeat {
                        body,
                        fresh_member_id: uuid::Uuid::nil(),
                    },
                )
            } else {
                let body = LeaveGroupRequest::default()
                    .with_group_id(group_id.into())
                    .with_members(vec![MemberIdentity::default().with_member_id(member_id)]);
                (5, GroupRequest::Leave(body))
            };
            calls.push(self.call_group_coordinator(version, request));
        }
        futures::future::join_all(calls).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_next_record_can_be_skipped() {
        let request = SkipRecordRequest::default();
        let skipped = [None, Some(4), Some(5), Some(6)].map(|named| check_next(&request, named, 5, 9).ok());
        assert_eq!(skipped, [Some(5), None, Some(5), None]);
        assert!(check_next(&request, None, 9, 9).is_err());
    }
}
