//! Resets a group's committed offsets, or previews the reset.

use std::collections::{BTreeMap, BTreeSet};

use coordinator::group::{GroupKind, MemberActivity, SpecialMembers};
use protocol::grpc::v1::offset_query::At;
use protocol::grpc::v1::reset_group_offsets_request::To;
use protocol::grpc::v1::{
    DescribeGroupResponse, EarliestOffset, KafkaError, LatestOffset, OffsetAnswer, OffsetQuery,
    ResetGroupOffsetsRequest, ResetGroupOffsetsResponse, ResetOffset, ResetPlan,
};
use protocol::{ErrorCode, wall_ms};
use security::acl::Operation;
use tonic::{Response, Status};

use super::administration::{
    GroupAdminCall, GroupAdminCallIdempotency, GroupAdminResponse as _, unknown_outcome,
    unknown_outcome_reason,
};
use super::describe::CommittedOffsets;
use super::group_error;
use super::pause::about_workers;
use super::reset_commit::{ResetOptions, committed_as, plan_is_outdated};
use crate::peers::admin::PeerAdminClient;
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
        match (self.0.execute, &self.0.to) {
            (false, _) | (_, None) => GroupAdminCallIdempotency::None,
            // A retry would shift the already shifted offset, or find that its own first attempt has outdated the plan.
            (true, Some(To::ShiftBy(_) | To::Plan(_))) => GroupAdminCallIdempotency::Once,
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

/// A partition's start and end offsets, and the offset at the requested time.
struct PartitionOffsetBounds {
    earliest: OffsetAnswer,
    latest: OffsetAnswer,
    at_time: Option<OffsetAnswer>,
}

/// Why the members that a reset would remove must be stopped instead.
fn running_refusal(group: &str, is_share_group: bool, members: &MemberActivity) -> Option<String> {
    match &members.special {
        _ if members.removed_by_reset == 0 => None,
        Some(SpecialMembers::Streams) => Some(format!(
            "group {group} has members that run Kafka Streams, whose state would no longer match its offsets. Stop the \
             application first, and reset its state too"
        )),
        Some(SpecialMembers::Workers(protocol_type)) => Some(about_workers(group, protocol_type)),
        None => is_share_group.then(|| {
            format!(
                "share group {group} has members, whose acknowledgements would undo a reset. Stop them first"
            )
        }),
    }
}

fn warnings(group: &str, members: &MemberActivity) -> Vec<String> {
    let removal = (members.removed_by_reset > 0).then(|| {
        "the members lose their partitions and join again. In all the group's topics, they get the records again that they \
         have not committed"
            .to_owned()
    });
    let pause = members
        .pause
        .as_ref()
        .map(|_| format!("group {group} stays paused until it is resumed"));
    removal.into_iter().chain(pause).collect()
}

impl CallerScopedBrokerService {
    async fn reset_offsets_here(
        &self,
        request: &ResetGroupOffsetsRequest,
    ) -> Result<ResetGroupOffsetsResponse, KafkaError> {
        let group = request.group_id.as_str();
        let failed = |code| group_error(code, group);
        let Some(to) = &request.to else {
            return Err(kafka_error(
                ErrorCode::InvalidRequest,
                "give a reset target: earliest, latest, an offset, a time, a duration or a shift",
            ));
        };
        let is_planned = matches!(to, To::Plan(_));
        let described = match self.describe_by_protocol(group).await {
            Err(ErrorCode::GroupIdNotFound) if is_planned || !request.topics.is_empty() => {
                DescribeGroupResponse::default()
            }
            described => described.map_err(failed)?,
        };
        let is_share_group = described.group_type == GroupKind::Share.name();
        let committed = if is_share_group {
            self.share_start_offsets(group).await
        } else {
            self.committed_offsets(group).await
        };
        let committed = committed.map_err(failed)?;
        // A lagging image would leave out partitions that were just added.
        if self
            .broker(AuthorizationGrant::FREE)
            .controller
            .current_image()
            .await
            .is_err()
        {
            return Err(failed(ErrorCode::CoordinatorLoadInProgress));
        }
        let (mut offsets, are_empty) = if let To::Plan(plan) = to {
            self.planned_offsets(plan, to).await?
        } else {
            let selected = self.selected(request, &described, &committed);
            (self.new_offsets(selected, to, request, &committed).await, false)
        };
        // An empty partition has only one position.
        let moves_nobody =
            are_empty && !request.remove_members && offsets.iter().all(|offset| offset.before.is_none());
        let topics = BTreeSet::from_iter(offsets.iter().map(|offset| offset.topic.clone()));
        let members = self
            .members_for_reset(group, topics.iter().cloned().collect())
            .await?;
        let refusal = running_refusal(group, is_share_group, &members);
        if let Some(why) = refusal.clone().filter(|_| request.execute || offsets.is_empty()) {
            return Err(kafka_error(ErrorCode::NonEmptyGroup, why));
        }
        if offsets.is_empty() {
            let why = format!("group {group} has no offset to reset; name a topic");
            return Err(kafka_error(ErrorCode::InvalidRequest, why));
        }
        let mut response = ResetGroupOffsetsResponse {
            members: members.removed_by_reset as u32,
            warnings: if refusal.is_none() {
                warnings(group, &members)
            } else {
                Vec::new()
            },
            ..ResetGroupOffsetsResponse::default()
        };
        if !request.execute {
            let problem = offsets.iter().find_map(|offset| {
                Some(format!(
                    "{}-{} cannot be reset: {}",
                    offset.topic,
                    offset.partition,
                    offset.error.as_ref()?.message
                ))
            });
            response.refusal = refusal.or(problem).unwrap_or_default();
            response.plan = response.refusal.is_empty().then(|| ResetPlan {
                offsets: offsets.clone(),
                topic_ids: topics
                    .into_iter()
                    .map(|topic| (topic.clone(), self.topic_id_text(&topic)))
                    .collect(),
            });
        } else if is_share_group {
            self.reset_share_group(group, &mut offsets, is_planned.then_some(&committed))
                .await?;
        } else {
            let options = ResetOptions {
                is_planned,
                remove_members: request.remove_members,
                moves_nobody,
            };
            self.commit_reset(group, &mut offsets, options).await?;
        }
        if request.execute {
            self.broker(AuthorizationGrant::FREE).lag_history.invalidate();
        }
        Ok(ResetGroupOffsetsResponse { offsets, ..response })
    }

    /// `current` has the start offsets if the reset follows a plan.
    async fn reset_share_group(
        &self,
        group: &str,
        offsets: &mut [ResetOffset],
        current: Option<&CommittedOffsets>,
    ) -> Result<(), KafkaError> {
        if current.is_some_and(|current| {
            offsets
                .iter()
                .any(|offset| offset.before != position(current, &offset.topic, offset.partition))
        }) {
            return Err(plan_is_outdated(&format!(
                "the offsets of group {group} have changed"
            )));
        }
        match self.reset_share_offsets(group, offsets).await {
            Ok(codes) => committed_as(group, offsets, &codes),
            Err(code) => Err(match unknown_outcome_reason(code) {
                Some(why) => unknown_outcome(group, why),
                None => group_error(code, group),
            }),
        }
    }

    /// Empty if the topic does not exist.
    pub(super) fn topic_id_text(&self, topic: &str) -> String {
        self.image()
            .topic(topic)
            .map_or_default(|topic| topic.id.to_string())
    }

    async fn new_offsets(
        &self,
        partitions: Vec<(String, i32)>,
        to: &To,
        request: &ResetGroupOffsetsRequest,
        committed: &CommittedOffsets,
    ) -> Vec<ResetOffset> {
        let bounds = self.bounds(&partitions, to, request.read_committed).await;
        let offsets = partitions
            .into_iter()
            .zip(bounds)
            .map(|((topic, partition), bounds)| {
                let before = position(committed, &topic, partition);
                let target = target(to, before, &bounds);
                ResetOffset {
                    topic,
                    partition,
                    before,
                    after: target.as_ref().ok().copied(),
                    error: target.err(),
                }
            });
        offsets.collect()
    }

    /// The offsets of a plan, if they still exist in the same topics, and whether all its partitions are empty.
    async fn planned_offsets(
        &self,
        plan: &ResetPlan,
        to: &To,
    ) -> Result<(Vec<ResetOffset>, bool), KafkaError> {
        let planned: BTreeMap<_, _> = plan
            .offsets
            .iter()
            .map(|offset| ((offset.topic.clone(), offset.partition), offset))
            .collect();
        let bounds = self
            .bounds(&Vec::from_iter(planned.keys().cloned()), to, false)
            .await;
        let are_empty = bounds
            .iter()
            .all(|bounds| bounds.earliest.offset == bounds.latest.offset);
        let offsets = planned.into_values().zip(bounds).map(|(offset, bounds)| {
            let (topic, name) = (
                &offset.topic,
                format!("{:.255}-{}", offset.topic, offset.partition),
            );
            let Some(after) = offset.after else {
                return Err(kafka_error(
                    ErrorCode::InvalidRequest,
                    format!("the plan has no new offset for {name}"),
                ));
            };
            if plan.topic_ids.get(topic) != Some(&self.topic_id_text(topic)) {
                return Err(plan_is_outdated(&format!(
                    "topic {topic:.255} has been deleted or replaced"
                )));
            }
            match target(&To::Offset(after), None, &bounds) {
                Ok(nearest) if nearest == after => Ok(ResetOffset {
                    error: None,
                    ..offset.clone()
                }),
                Ok(_) => Err(plan_is_outdated(&format!(
                    "offset {after} of {name} has been deleted"
                ))),
                Err(error) => Err(KafkaError {
                    message: format!("nothing was changed, because of {name}: {}", error.message),
                    ..error
                }),
            }
        });
        Ok((offsets.collect::<Result<_, _>>()?, are_empty))
    }

    /// The partitions whose offsets the reset request selects.
    fn selected(
        &self,
        request: &ResetGroupOffsetsRequest,
        group: &DescribeGroupResponse,
        committed: &CommittedOffsets,
    ) -> Vec<(String, i32)> {
        let (image, mut selected) = (self.image(), BTreeSet::new());
        // An unknown topic is reported as an error for partition 0.
        let all_of = |topic: &str| {
            0..image
                .topic(topic)
                .map_or(1, |known| known.partitions.len() as i32)
        };
        let mut add = |topic: &str, partitions: Vec<i32>| {
            selected.extend(partitions.into_iter().map(|index| (topic.to_owned(), index)));
        };
        for topic in &request.topics {
            let named = Some(topic.partitions.clone()).filter(|named| !named.is_empty());
            add(
                &topic.topic,
                named.unwrap_or_else(|| all_of(&topic.topic).collect()),
            );
        }
        if request.topics.is_empty() {
            // A partition without a commit would start wherever `auto.offset.reset` says. It has nothing to shift, though.
            let assigned = group
                .members
                .iter()
                .flat_map(|member| &member.assignment)
                .map(|assigned| &assigned.topic);
            let topics = BTreeSet::from_iter(committed.keys().map(|(topic, _)| topic).chain(assigned));
            for topic in topics
                .into_iter()
                .filter(|_| !matches!(request.to, Some(To::ShiftBy(_))))
            {
                add(topic, all_of(topic).collect());
            }
            selected.extend(committed.keys().cloned());
        }
        selected.into_iter().collect()
    }

    async fn bounds(
        &self,
        partitions: &[(String, i32)],
        to: &To,
        read_committed: bool,
    ) -> Vec<PartitionOffsetBounds> {
        let time = match *to {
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
}

/// The group's offset in a partition.
pub(super) fn position(offsets: &CommittedOffsets, topic: &str, partition: i32) -> Option<i64> {
    offsets
        .get(&(topic.to_owned(), partition))
        .map(|found| found.offset)
}

/// The offset to commit, clamped to the partition's start and end offsets.
fn target(to: &To, before: Option<i64>, bounds: &PartitionOffsetBounds) -> Result<i64, KafkaError> {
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
    let wanted = match *to {
        To::Plan(_) => {
            return Err(kafka_error(
                ErrorCode::InvalidRequest,
                "a plan has an offset for each partition",
            ));
        }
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
            assert_eq!(target(&to, before, &bounds(None)), Ok(expected), "{to:?}");
        }
        assert!(target(&To::ShiftBy(1), None, &bounds(None)).is_err());
    }

    #[test]
    fn a_timestamp_after_the_last_record_resets_to_the_end() {
        assert_eq!(
            target(&To::TimestampMs(1), None, &bounds(Some(response(Some(17))))),
            Ok(17)
        );
        assert_eq!(
            target(&To::DurationMs(1), None, &bounds(Some(response(None)))),
            Ok(20)
        );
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
        let error = target(&To::Latest(LatestOffset {}), None, &bounds).expect_err("no leader");
        assert_eq!(error.message, "gone");
    }
}
