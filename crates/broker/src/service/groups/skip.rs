//! Skips one record of a group.
//!
//! A share group's leader decides what is delivered, so its members can stay. The members of other groups keep their positions
//! in memory, and read the committed offsets again only after they have lost their membership.

use coordinator::group::{GroupKind, SpecialMembers};
use protocol::ErrorCode;
use protocol::grpc::v1::offset_query::At;
use protocol::grpc::v1::{
    EarliestOffset, KafkaError, LatestOffset, OffsetQuery, ResetOffset, SkipRecordRequest, SkipRecordResponse,
};
use security::acl::Operation;
use tonic::{Response, Status};

use super::administration::{GroupAdminCall, GroupAdminCallIdempotency, GroupAdminResponse as _};
use super::group_error;
use super::pause::about_workers;
use super::reset::position;
use super::reset_commit::ResetOptions;
use crate::audit::AuditedOperation;
use crate::peers::admin::PeerAdminClient;
use crate::relay::kafka_error;
use crate::relay::share::skip_at;
use crate::service::{AuthorizationGrant, CallerScopedBrokerService, ForwardingPolicy};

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

/// Where a group continues in a partition. The coordinator does not know its consumers' isolation level.
#[derive(Clone, Copy, Debug)]
struct NextRecords {
    /// The first record that a `read_uncommitted` consumer gets.
    uncommitted: i64,
    /// The first record that a `read_committed` consumer gets. It is later if the records before it are aborted.
    committed: i64,
    end: i64,
}

/// Chooses the record to skip. Unless the operator names a later one, no consumer misses more than one.
fn choose(request: &SkipRecordRequest, next: NextRecords) -> Result<SkipRecordResponse, String> {
    let NextRecords {
        uncommitted,
        committed,
        end,
    } = next;
    let offset = request.offset.unwrap_or(uncommitted);
    if offset < uncommitted {
        return Err(format!(
            "the group is already past offset {offset}; it continues at {uncommitted}"
        ));
    }
    if uncommitted >= end || (offset >= end && committed >= end) {
        return Err(format!(
            "there is no record to skip; the group is at the end offset {end}"
        ));
    }
    if offset > committed {
        return Err(format!(
            "the group's next record is at offset {committed}, so it would also skip the records before offset {offset}. To \
             skip them all, reset the offset: `ottla groups reset-offsets {} --topic {}:{} --to-offset {}`",
            request.group_id,
            request.topic,
            request.partition,
            offset.saturating_add(1)
        ));
    }
    let next_committed_offset = (offset < committed && committed < end).then_some(committed);
    let aborted = (offset < committed).then(|| {
        let later = next_committed_offset.map_or_default(|next| format!(". If such a consumer is stuck, skip offset {next} instead"));
        format!("offset {offset} belongs to an aborted transaction, so a read_committed consumer never gets it{later}")
    });
    let passed = (offset > uncommitted).then(|| {
        format!(
            "a read_uncommitted consumer also misses the aborted records from offset {uncommitted} to {}",
            offset - 1
        )
    });
    Ok(SkipRecordResponse {
        offset,
        next_committed_offset,
        warnings: aborted.into_iter().chain(passed).collect(),
        ..SkipRecordResponse::default()
    })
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
        let described = self.describe_by_protocol(&request.group_id).await;
        let described = described.map_err(|code| group_error(code, &request.group_id))?;
        let response = if described.group_type == GroupKind::Share.name() {
            self.skip_share_record(request).await?
        } else {
            self.skip_by_commit(request).await?
        };
        if request.execute {
            self.broker(AuthorizationGrant::FREE).lag_history.invalidate();
        }
        Ok(response)
    }

    async fn skip_by_commit(&self, request: &SkipRecordRequest) -> Result<SkipRecordResponse, KafkaError> {
        let (group, invalid) = (request.group_id.as_str(), |why| {
            kafka_error(ErrorCode::InvalidRequest, why)
        });
        let members = self.members_for_reset(group, vec![request.topic.clone()]).await?;
        if let Some(SpecialMembers::Workers(protocol_type)) = &members.special {
            return Err(invalid(about_workers(group, protocol_type)));
        }
        let offsets = self
            .committed_offsets(group)
            .await
            .map_err(|code| group_error(code, group))?;
        let before = position(&offsets, &request.topic, request.partition);
        let next = self
            .next_records(request, before.or(request.offset).unwrap_or(0))
            .await?;
        let mut response = choose(request, next).map_err(invalid)?;
        response.members = members.removed_by_reset as u32;
        if before.is_none() {
            let why = "the group has no committed offset in this partition, so its position is unknown";
            if request.execute && request.offset.is_none() {
                return Err(invalid(format!(
                    "{why}. Name the record with its offset, and the group starts after it"
                )));
            }
            response.warnings.push(format!(
                "{why}. It starts after offset {}, and reads no earlier record",
                response.offset
            ));
        }
        if !request.execute {
            return Ok(response);
        }
        let mut commit = [ResetOffset {
            topic: request.topic.clone(),
            partition: request.partition,
            before,
            after: Some(response.offset + 1),
            error: None,
        }];
        let options = ResetOptions {
            is_planned: true,
            remove_members: request.remove_members,
            moves_nobody: false,
        };
        self.commit_reset(group, &mut commit, options).await?;
        commit[0].error.take().map_or(Ok(response), Err)
    }

    async fn skip_share_record(&self, request: &SkipRecordRequest) -> Result<SkipRecordResponse, KafkaError> {
        let leader = self
            .share_partition_leader(&request.group_id, &request.topic, request.partition)
            .await?;
        Ok(skip_at(self.broker(AuthorizationGrant::FREE), leader, request).await)
    }

    /// The first records from this offset on. That offset itself may be a transaction marker, or may be deleted.
    async fn next_records(&self, request: &SkipRecordRequest, from: i64) -> Result<NextRecords, KafkaError> {
        let query = |at, first_record_from| OffsetQuery {
            topic: request.topic.clone(),
            partition: request.partition,
            at: Some(at),
            first_record_from,
            ..OffsetQuery::default()
        };
        let queries = vec![
            query(At::FirstUncommittedFrom(from), None),
            query(At::Earliest(EarliestOffset {}), Some(from)),
            query(At::Latest(LatestOffset {}), None),
        ];
        let mut found = [0; 3];
        for (offset, answer) in found
            .iter_mut()
            .zip(self.find_offsets(queries, ForwardingPolicy::Cluster).await)
        {
            *offset = answer.offset.ok_or_else(|| answer.error.unwrap_or_default())?;
        }
        let [uncommitted, committed, end] = found;
        // A leader of the previous release answers the first query with the end offset.
        Ok(NextRecords {
            uncommitted: uncommitted.min(committed),
            committed,
            end,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The skipped offset and the number of warnings.
    fn skipped(offset: Option<i64>, [uncommitted, committed, end]: [i64; 3]) -> Option<(i64, usize)> {
        let request = SkipRecordRequest {
            offset,
            ..SkipRecordRequest::default()
        };
        let chosen = choose(
            &request,
            NextRecords {
                uncommitted,
                committed,
                end,
            },
        )
        .ok()?;
        Some((chosen.offset, chosen.warnings.len()))
    }

    #[test]
    fn only_the_next_record_can_be_skipped() {
        let found = [None, Some(4), Some(5), Some(6)].map(|named| skipped(named, [5, 5, 9]));
        assert_eq!(found, [Some((5, 0)), None, Some((5, 0)), None]);
        assert_eq!(skipped(None, [9, 9, 9]), None);
    }

    #[test]
    fn aborted_records_are_passed_only_for_a_named_offset_and_with_a_warning() {
        let found = [None, Some(6), Some(7)].map(|named| skipped(named, [2, 6, 9]));
        assert_eq!(found, [Some((2, 1)), Some((6, 1)), None]);
        assert_eq!(
            [None, Some(6)].map(|named| skipped(named, [2, 6, 6])),
            [Some((2, 1)), None]
        );
    }
}
