//! Resets a group's committed offsets, or previews the reset.

use std::collections::BTreeMap;

use crate::peers::admin::PeerAdminClient;
use coordinator::group::GroupKind;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{GroupId as WireGroupId, OffsetCommitRequest, TopicName as WireTopicName};
use kafka_protocol::protocol::StrBytes;
use protocol::grpc::v1::offset_query::At;
use protocol::grpc::v1::reset_group_offsets_request::To;
use protocol::grpc::v1::{
    EarliestOffset, KafkaError, LatestOffset, OffsetAnswer, OffsetQuery, ResetGroupOffsetsRequest,
    ResetGroupOffsetsResponse, ResetOffset,
};
use protocol::{ErrorCode, wall_ms};
use security::acl::Operation;
use tonic::{Response, Status};

use super::administration::{
    GroupAdminCall, GroupAdminCallIdempotency, GroupAdminResponse as _, unknown_outcome,
    unknown_outcome_reason,
};
use super::describe::CommittedOffsets;
use super::{error_code, group_error};
use crate::relay::kafka_error;
use crate::service::{AuthorizationGrant, CallerScopedBrokerService, ForwardingPolicy};

/// The admin call that resets a group's committed offsets at its coordinator, or previews the reset.
pub(super) struct ResetOffsetsCall(pub(super) ResetGroupOffsetsRequest);

impl GroupAdminCall for ResetOffsetsCall {
    type Response = ResetGroupOffsetsResponse;

    fn group(&self) -> &str {
        &self.0.group_id
    }

    fn required_permission(&self) -> Operation {
        Operation::Read
    }

    fn effect(&self) -> GroupAdminCallIdempotency {
        match (self.0.execute, self.0.to) {
            (false, _) | (_, None) => GroupAdminCallIdempotency::None,
            // A retry would shift the already shifted offset.
            (true, Some(To::ShiftBy(_))) => GroupAdminCallIdempotency::Once,
            (true, Some(_)) => GroupAdminCallIdempotency::Repeatable,
        }
    }

    async fn call_local(&self, service: &CallerScopedBrokerService) -> ResetGroupOffsetsResponse {
        let reset = service.reset_offsets_here(&self.0).await;
        reset.unwrap_or_else(ResetGroupOffsetsResponse::failed)
    }

    async fn call_remote(
        &self,
        mut coordinator: PeerAdminClient,
    ) -> Result<ResetGroupOffsetsResponse, Status> {
        let request = self.0.clone();
        let reply = coordinator.reset_group_offsets(request).await;
        reply.map(Response::into_inner)
    }
}

/// A commit's error codes, by topic and partition.
pub(super) type CommitErrorCodes = BTreeMap<(String, i32), ErrorCode>;

/// A partition's start and end offsets, and the offset at the requested time.
struct PartitionOffsetBounds {
    earliest: OffsetAnswer,
    latest: OffsetAnswer,
    at_time: Option<OffsetAnswer>,
}

impl CallerScopedBrokerService {
    async fn reset_offsets_here(
        &self,
        request: &ResetGroupOffsetsRequest,
    ) -> Result<ResetGroupOffsetsResponse, KafkaError> {
        let group = request.group_id.as_str();
        let failed = |code| group_error(code, group);
        let Some(to) = request.to else {
            return Err(kafka_error(
                ErrorCode::InvalidRequest,
                "give a reset target: earliest, latest, an offset, a time, a duration or a shift",
            ));
        };
        let group_type = self.check_resettable(group, request.topics.is_empty()).await;
        let is_share_group = group_type.map_err(failed)? == GroupKind::Share.name();
        let committed = if is_share_group {
            self.share_start_offsets(group).await
        } else {
            self.committed_offsets(group).await
        };
        let committed = committed.map_err(failed)?;
        // A lagging image would leave out partitions that were just added.
        if !request.topics.is_empty()
            && self
                .broker(AuthorizationGrant::FREE)
                .controller
                .current_image()
                .await
                .is_err()
        {
            return Err(failed(ErrorCode::CoordinatorLoadInProgress));
        }
        let partitions = self.selected(request, &committed);
        let bounds = self.bounds(&partitions, to, request.read_committed).await;
        let mut offsets: Vec<ResetOffset> = partitions
            .into_iter()
            .zip(bounds)
            .map(|((topic, partition), bounds)| {
                let before = committed
                    .get(&(topic.clone(), partition))
                    .map(|found| found.offset);
                let target = target(to, before, &bounds);
                ResetOffset {
                    topic,
                    partition,
                    before,
                    after: target.as_ref().ok().copied(),
                    error: target.err(),
                }
            })
            .collect();
        let stored = match (request.execute, is_share_group) {
            (false, _) => Ok(()),
            (true, false) => self.commit_reset(group, &mut offsets).await,
            (true, true) => match self.reset_share_offsets(group, &offsets).await {
                Ok(codes) => committed_as(group, &mut offsets, &codes),
                Err(code) => Err(match unknown_outcome_reason(code) {
                    Some(why) => unknown_outcome(group, why),
                    None => group_error(code, group),
                }),
            },
        };
        stored.map(|()| ResetGroupOffsetsResponse { error: None, offsets })
    }

    /// Checks that the group has no members, because they would overwrite the reset offsets with their next commit.
    /// Unless `must_exist` is set, the group need not exist. Returns the group's type.
    async fn check_resettable(&self, group: &str, must_exist: bool) -> Result<String, ErrorCode> {
        match self.describe_by_protocol(group).await {
            Ok(described) if described.members.is_empty() => Ok(described.group_type),
            Ok(_) => Err(ErrorCode::NonEmptyGroup),
            Err(ErrorCode::GroupIdNotFound) if !must_exist => Ok(GroupKind::Classic.name().to_owned()),
            Err(code) => Err(code),
        }
    }

    /// The partitions whose offsets the reset request selects.
    fn selected(
        &self,
        request: &ResetGroupOffsetsRequest,
        committed: &CommittedOffsets,
    ) -> Vec<(String, i32)> {
        if request.topics.is_empty() {
            return committed.keys().cloned().collect();
        }
        let view = self.view();
        let mut selected = std::collections::BTreeSet::new();
        for topic in &request.topics {
            if topic.partitions.is_empty() {
                let known = view.topic_named(&topic.topic, Operation::Read);
                let count = known.map_or(0, |known| known.partitions.len()) as i32;
                // An unknown topic is reported as an error for partition 0.
                selected.extend((0..count.max(1)).map(|partition| (topic.topic.clone(), partition)));
            } else {
                let named = topic.partitions.iter();
                selected.extend(named.map(|&partition| (topic.topic.clone(), partition)));
            }
        }
        selected.into_iter().collect()
    }

    async fn bounds(
        &self,
        partitions: &[(String, i32)],
        to: To,
        read_committed: bool,
    ) -> Vec<PartitionOffsetBounds> {
        let time = match to {
            To::TimestampMs(time) => Some(time),
            To::DurationMs(duration) => Some(wall_ms().saturating_sub(duration)),
            _ => None,
        };
        let queries = |at: At| -> Vec<OffsetQuery> {
            partitions
                .iter()
                .map(|(topic, partition)| OffsetQuery {
                    topic: topic.clone(),
                    partition: *partition,
                    at: Some(at),
                    read_committed,
                    first_record_from: None,
                })
                .collect()
        };
        let (earliest, latest, at_time) = tokio::join!(
            self.find_offsets(
                queries(At::Earliest(EarliestOffset {})),
                ForwardingPolicy::Cluster
            ),
            self.find_offsets(queries(At::Latest(LatestOffset {})), ForwardingPolicy::Cluster),
            async {
                match time {
                    Some(time) => {
                        self.find_offsets(queries(At::TimestampMs(time)), ForwardingPolicy::Cluster)
                            .await
                    }
                    None => Vec::new(),
                }
            }
        );
        let mut at_time = at_time.into_iter();
        earliest
            .into_iter()
            .zip(latest)
            .map(|(earliest, latest)| PartitionOffsetBounds {
                earliest,
                latest,
                at_time: at_time.next(),
            })
            .collect()
    }

    /// Commits the new offsets. An error applies to all of them.
    pub(super) async fn commit_reset(
        &self,
        group: &str,
        offsets: &mut [ResetOffset],
    ) -> Result<(), KafkaError> {
        let mut topics: BTreeMap<String, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
        for offset in offsets.iter() {
            if let Some(after) = offset.after {
                let partition = OffsetCommitRequestPartition::default()
                    .with_partition_index(offset.partition)
                    .with_committed_offset(after)
                    .with_committed_leader_epoch(-1)
                    .with_committed_metadata(Some(StrBytes::new()));
                topics.entry(offset.topic.clone()).or_default().push(partition);
            }
        }
        if topics.is_empty() {
            return Ok(());
        }
        let topics = topics.into_iter().map(|(topic, partitions)| {
            OffsetCommitRequestTopic::default()
                .with_name(WireTopicName(StrBytes::from_string(topic)))
                .with_partitions(partitions)
        });
        // Commit as a non-member, which the coordinator accepts only for an empty group.
        let commit = OffsetCommitRequest::default()
            .with_group_id(WireGroupId(StrBytes::from_string(group.to_owned())))
            .with_generation_id_or_member_epoch(-1)
            .with_topics(topics.collect());
        let mut codes = CommitErrorCodes::new();
        for topic in self.commit_offsets(9, commit).await.topics {
            for partition in topic.partitions {
                let place = (topic.name.to_string(), partition.partition_index);
                codes.insert(place, error_code(partition.error_code));
            }
        }
        committed_as(group, offsets, &codes)
    }
}

/// Records the commit result of each offset. A returned error applies to all of them.
fn committed_as(
    group: &str,
    offsets: &mut [ResetOffset],
    codes: &CommitErrorCodes,
) -> Result<(), KafkaError> {
    if let Some(why) = codes.values().copied().find_map(unknown_outcome_reason) {
        return Err(unknown_outcome(group, why));
    }
    if codes.values().any(|&code| code == ErrorCode::UnknownMemberId) {
        // A member joined after the group was found to be empty.
        return Err(group_error(ErrorCode::NonEmptyGroup, group));
    }
    for offset in offsets.iter_mut().filter(|offset| offset.after.is_some()) {
        let code = codes
            .get(&(offset.topic.clone(), offset.partition))
            .copied()
            .unwrap_or(ErrorCode::UnknownServerError);
        if code != ErrorCode::None {
            offset.after = None;
            offset.error = Some(group_error(code, group));
        }
    }
    Ok(())
}

/// The offset to commit, clamped to the partition's start and end offsets.
fn target(to: To, before: Option<i64>, bounds: &PartitionOffsetBounds) -> Result<i64, KafkaError> {
    let known = |response: &OffsetAnswer| match (&response.error, response.offset) {
        (Some(error), _) if error.code != 0 => Err(error.clone()),
        (_, offset) => Ok(offset),
    };
    let nothing = || {
        kafka_error(
            ErrorCode::OffsetNotAvailable,
            "the partition's leader did not return its start and end offsets",
        )
    };
    let earliest = known(&bounds.earliest)?.ok_or_else(nothing)?;
    let latest = known(&bounds.latest)?.ok_or_else(nothing)?;
    let wanted = match to {
        To::Earliest(_) => earliest,
        To::Latest(_) => latest,
        To::Offset(offset) => offset,
        To::ShiftBy(by) => before
            .ok_or_else(|| {
                kafka_error(
                    ErrorCode::InvalidRequest,
                    "the partition has no committed offset to shift from",
                )
            })?
            .saturating_add(by),
        To::TimestampMs(_) | To::DurationMs(_) => match &bounds.at_time {
            Some(response) => known(response)?.unwrap_or(latest),
            None => latest,
        },
    };
    Ok(wanted.clamp(earliest, latest.max(earliest)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(offset: Option<i64>) -> OffsetAnswer {
        OffsetAnswer {
            offset,
            ..OffsetAnswer::default()
        }
    }

    fn bounds(at_time: Option<OffsetAnswer>) -> PartitionOffsetBounds {
        PartitionOffsetBounds {
            earliest: response(Some(10)),
            latest: response(Some(20)),
            at_time,
        }
    }

    #[test]
    fn target_offsets_are_clamped_to_the_log() {
        for (to, before, expected) in [
            (To::Earliest(EarliestOffset {}), None, 10),
            (To::Latest(LatestOffset {}), None, 20),
            (To::Offset(15), None, 15),
            (To::Offset(3), None, 10),
            (To::Offset(99), None, 20),
            (To::ShiftBy(-3), Some(15), 12),
            (To::ShiftBy(i64::MIN), Some(15), 10),
            (To::ShiftBy(100), Some(15), 20),
        ] {
            assert_eq!(target(to, before, &bounds(None)), Ok(expected), "{to:?}");
        }
        assert!(target(To::ShiftBy(1), None, &bounds(None)).is_err());
    }

    #[test]
    fn a_timestamp_after_the_last_record_resets_to_the_end() {
        assert_eq!(
            target(To::TimestampMs(1), None, &bounds(Some(response(Some(17))))),
            Ok(17)
        );
        assert_eq!(
            target(To::DurationMs(1), None, &bounds(Some(response(None)))),
            Ok(20)
        );
    }

    fn found(partition: i32, after: Option<i64>) -> ResetOffset {
        ResetOffset {
            topic: "t".to_owned(),
            partition,
            after,
            ..ResetOffset::default()
        }
    }

    fn codes(codes: &[(i32, ErrorCode)]) -> CommitErrorCodes {
        let codes = codes.iter();
        codes
            .map(|&(partition, code)| (("t".to_owned(), partition), code))
            .collect()
    }

    #[test]
    fn each_partition_reports_its_commit_result() {
        let mut offsets = [
            found(0, Some(5)),
            found(1, Some(6)),
            found(2, None),
            found(3, Some(7)),
        ];
        let codes = codes(&[(0, ErrorCode::None), (1, ErrorCode::UnknownTopicOrPartition)]);
        assert_eq!(committed_as("g", &mut offsets, &codes), Ok(()));
        let told = offsets.map(|offset| (offset.after, offset.error.map_or(0, |error| error.code)));
        let unknown = ErrorCode::UnknownServerError.code().into();
        assert_eq!(told, [(Some(5), 0), (None, 3), (None, 0), (None, unknown)]);
    }

    #[test]
    fn an_unconfirmed_commit_has_an_unknown_outcome() {
        for (code, told) in [
            (ErrorCode::NotCoordinator, ErrorCode::RequestTimedOut),
            (ErrorCode::CoordinatorNotAvailable, ErrorCode::RequestTimedOut),
            (ErrorCode::UnknownMemberId, ErrorCode::NonEmptyGroup),
        ] {
            let mut offsets = [found(0, Some(5)), found(1, Some(6))];
            let codes = codes(&[(0, ErrorCode::UnknownTopicOrPartition), (1, code)]);
            let error = committed_as("g", &mut offsets, &codes).expect_err("all of it");
            assert_eq!(error.code, i32::from(told.code()), "{code:?}");
            assert!(!error.message.is_empty());
        }
    }

    #[test]
    fn shift_by_is_not_retried() {
        let effect = |to, execute| {
            ResetOffsetsCall(ResetGroupOffsetsRequest {
                to,
                execute,
                ..ResetGroupOffsetsRequest::default()
            })
            .effect()
        };
        assert_eq!(
            effect(Some(To::ShiftBy(-1)), true),
            GroupAdminCallIdempotency::Once
        );
        assert_eq!(
            effect(Some(To::DurationMs(1)), true),
            GroupAdminCallIdempotency::Repeatable
        );
        assert_eq!(
            effect(Some(To::ShiftBy(-1)), false),
            GroupAdminCallIdempotency::None
        );
        assert_eq!(effect(None, true), GroupAdminCallIdempotency::None);
    }

    #[test]
    fn a_partition_whose_leader_is_unknown_is_rejected() {
        let mut bounds = bounds(None);
        bounds.latest.error = Some(kafka_error(ErrorCode::LeaderNotAvailable, "gone"));
        let error = target(To::Latest(LatestOffset {}), None, &bounds).expect_err("no leader");
        assert_eq!(error.message, "gone");
    }
}
