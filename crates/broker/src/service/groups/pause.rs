//! Pauses and resumes a group. The pause is a setting of the group, which its coordinator follows.

use std::time::Duration;

use coordinator::group::{
    COPY_GROUP_PREFIX, GroupKind, GroupReply, GroupRequest, MemberActivity, SpecialMembers,
};
use metadata::configs::{PAUSED_TOPICS_KEY, PausedTopics};
use protocol::grpc::v1::reset_group_offsets_request::To;
use protocol::grpc::v1::{
    AlterConfig, AlterConfigsRequest, AlterConfigsResource, ConfigOp, ConfigResourceType,
    DescribeGroupRequest, DescribeGroupResponse, GroupPause, KafkaError, PauseGroupRequest,
    PauseGroupResponse, ResetGroupOffsetsRequest, ResetOffset, ResetPlan,
};
use protocol::{ErrorCode, REDRIVE_GROUP_PREFIX};
use security::acl::Operation;
use tokio::time::Instant;

use super::{assignment, group_error, mismatch};
use crate::relay::{code_of, kafka_error};
use crate::service::{AuthorizationGrant, CallerScopedBrokerService, ForwardingPolicy};

/// How long the controller may take to store the setting.
const TIMEOUT: Duration = Duration::from_secs(30);

fn invalid(why: String) -> KafkaError {
    kafka_error(ErrorCode::InvalidRequest, why)
}

pub(super) fn to_wire(pause: &PausedTopics, reading_members: usize) -> GroupPause {
    GroupPause {
        all_topics: *pause == PausedTopics::All,
        topics: match pause {
            PausedTopics::All => Vec::new(),
            PausedTopics::Named(topics) => topics.iter().cloned().collect(),
        },
        reading_members: reading_members as u32,
    }
}

/// Why a group whose members are no consumers can be neither paused nor reset.
pub(super) fn about_workers(group: &str, protocol_type: &str) -> String {
    if protocol_type == "connect" {
        format!(
            "group {group} coordinates the workers of Kafka Connect, and reads no topic. Pause a connector or change its offsets \
             through Connect, or use a sink's own group, connect-NAME"
        )
    } else {
        format!("the members of group {group} are no consumers: their protocol type is {protocol_type:.100}")
    }
}

fn refusal(group: &str, activity: &MemberActivity) -> String {
    match &activity.special {
        Some(SpecialMembers::Streams) => format!(
            "group {group} is a running Kafka Streams application, whose tasks cannot give up single inputs and keep their \
             state. Call KafkaStreams.pause(), or stop the application"
        ),
        Some(SpecialMembers::Workers(protocol_type)) => about_workers(group, protocol_type),
        None if group.starts_with(REDRIVE_GROUP_PREFIX) => {
            format!("group {group} only stores the progress of redrives, and has no consumers")
        }
        None if activity.rebalances_without_offsets => format!(
            "group {group} is rebalancing and has no committed offset in some partitions, so its consumers might skip what is \
             written to them during a pause. Try again when the rebalance has ended"
        ),
        None => String::new(),
    }
}

/// The change of the setting, and the pause after it. Adding and removing items keeps a concurrent change of another topic.
fn plan(
    before: Option<&PausedTopics>,
    request: &PauseGroupRequest,
) -> Result<(AlterConfig, Option<PausedTopics>), String> {
    let (group, named) = (&request.group_id, request.topics.iter().map(String::as_str));
    let paused: Vec<&str> = match before {
        None => Vec::new(),
        Some(PausedTopics::All) => vec![PausedTopics::WILDCARD],
        Some(PausedTopics::Named(topics)) => topics.iter().map(String::as_str).collect(),
    };
    let change = |op: ConfigOp, value: Option<String>| AlterConfig {
        key: PAUSED_TOPICS_KEY.to_owned(),
        op: op.into(),
        value,
    };
    let listed = Some(request.topics.join(","));
    Ok(match (request.resume, request.topics.is_empty()) {
        (false, true) => (
            change(ConfigOp::Set, Some(PausedTopics::WILDCARD.to_owned())),
            Some(PausedTopics::All),
        ),
        (false, false) => (
            change(ConfigOp::Append, listed),
            PausedTopics::from_items(paused.into_iter().chain(named)),
        ),
        (true, true) => (change(ConfigOp::Delete, None), None),
        (true, false) if before == Some(&PausedTopics::All) => {
            return Err(format!(
                "all topics of group {group} are paused together, so resume it without naming a topic"
            ));
        }
        (true, false) => {
            let rest = paused
                .into_iter()
                .filter(|topic| !request.topics.iter().any(|named| named == topic));
            match PausedTopics::from_items(rest) {
                None => (change(ConfigOp::Delete, None), None),
                rest => (change(ConfigOp::Subtract, listed), rest),
            }
        }
    })
}

/// The offsets that a pause must store first. In a partition without one, a consumer with `auto.offset.reset=latest` would
/// skip what is written during the pause. The broker knows that consumer's position only if the partition is empty.
fn missing_offsets(
    request: &PauseGroupRequest,
    group: &DescribeGroupResponse,
) -> Result<Vec<ResetOffset>, String> {
    let at_risk = group.offsets.iter().filter(|offset| {
        group.group_type != GroupKind::Share.name()
            && offset.committed_offset.is_none()
            && (request.topics.is_empty() || request.topics.contains(&offset.topic))
    });
    let (empty, others): (Vec<_>, Vec<_>) = at_risk.partition(|offset| offset.lag == Some(0));
    if !others.is_empty() {
        let options = others
            .chunk_by(|one, next| one.topic == next.topic)
            .map(|offsets| {
                let partitions = Vec::from_iter(offsets.iter().map(|offset| offset.partition.to_string()));
                format!("--topic {}:{}", offsets[0].topic, partitions.join(","))
            });
        return Err(format!(
            "group {id} has no committed offset in some partitions, so its consumers might skip what is written to them during \
             the pause. Wait for their first commit, or set the offsets with `ottla groups reset-offsets {id} {} --to-latest \
             --remove-members --execute`. Use --to-earliest instead if they still have to read the records that are there",
            Vec::from_iter(options).join(" "),
            id = request.group_id
        ));
    }
    let offsets = empty.into_iter().map(|offset| ResetOffset {
        topic: offset.topic.clone(),
        partition: offset.partition,
        after: offset.end_offset,
        ..ResetOffset::default()
    });
    Ok(offsets.collect())
}

fn warnings(
    request: &PauseGroupRequest,
    before: Option<&PausedTopics>,
    group: &DescribeGroupResponse,
) -> Vec<String> {
    let (id, mut warnings) = (&request.group_id, Vec::new());
    if request.resume {
        let Some(before) = before else {
            return vec![format!("group {id} is not paused")];
        };
        let others = request.topics.iter().filter(|topic| !before.contains(topic));
        return others
            .map(|topic| format!("topic {topic} is not paused in group {id}"))
            .collect();
    }
    if group.members.is_empty() {
        warnings.push(format!(
            "group {id} has no members. The pause applies to those that join, but not to consumers that assign partitions \
             themselves, as Flink and Spark do"
        ));
    }
    for topic in &request.topics {
        if !group.offsets.iter().any(|offset| offset.topic == *topic)
            && before.is_none_or(|before| !before.contains(topic))
        {
            warnings.push(format!(
                "group {id} has no offset and no assignment in topic {topic}"
            ));
        }
    }
    warnings.push("retention continues during a pause, and deletes unread records too".to_owned());
    warnings
}

impl CallerScopedBrokerService {
    /// Pauses or resumes a group, or checks that it can be done. The members follow with their next heartbeats.
    pub async fn pause_group(&self, request: &PauseGroupRequest) -> PauseGroupResponse {
        let changed = self.change_pause(request).await;
        changed.unwrap_or_else(|error| PauseGroupResponse {
            error: Some(error),
            ..PauseGroupResponse::default()
        })
    }

    async fn change_pause(&self, request: &PauseGroupRequest) -> Result<PauseGroupResponse, KafkaError> {
        let id = &request.group_id;
        if let Err(code) = self.authorize_group(Operation::AlterConfigs, id) {
            return Err(kafka_error(code, self.denial()));
        }
        // A resume that missed a recent pause would change nothing.
        if self
            .broker(AuthorizationGrant::FREE)
            .controller
            .current_image()
            .await
            .is_err()
        {
            return Err(kafka_error(
                ErrorCode::RequestTimedOut,
                "the controller does not respond, so nothing was changed",
            ));
        }
        let before = PausedTopics::of(&self.image(), id);
        // A resume needs no coordinator, and also ends the pause of a group that has been deleted.
        let mut group = DescribeGroupResponse::default();
        if !request.resume || before.is_none() {
            group = self
                .describe_group(
                    DescribeGroupRequest { group_id: id.clone() },
                    ForwardingPolicy::Cluster,
                )
                .await;
            if let Some(error) = group
                .error
                .take()
                .filter(|error| code_of(error) != ErrorCode::None)
            {
                return Err(error);
            }
        }
        let mut missing = Vec::new();
        if !request.resume {
            if !group.pause_refusal.is_empty() {
                return Err(invalid(group.pause_refusal));
            }
            missing = missing_offsets(request, &group).map_err(invalid)?;
            let view = self.view();
            for topic in &request.topics {
                view.topic_named(topic, Operation::Describe)
                    .map_err(|code| match code {
                        ErrorCode::TopicAuthorizationFailed => kafka_error(code, view.denial()),
                        _ => kafka_error(code, format!("topic {topic:.255} does not exist")),
                    })?;
            }
        }
        let (change, after) = plan(before.as_ref(), request).map_err(invalid)?;
        if request.execute && !missing.is_empty() {
            self.store_pause(id, change.clone(), false).await?;
            self.store_missing_offsets(id, missing).await?;
        }
        self.store_pause(id, change, request.execute).await?;
        let mut pause = after.map(|after| to_wire(&after, group.members.len()));
        self.hide_paused_topics(&mut pause);
        Ok(PauseGroupResponse {
            error: None,
            pause,
            warnings: warnings(request, before.as_ref(), &group),
        })
    }

    async fn store_missing_offsets(&self, group: &str, offsets: Vec<ResetOffset>) -> Result<(), KafkaError> {
        let topic_ids = offsets
            .iter()
            .map(|offset| (offset.topic.clone(), self.topic_id_text(&offset.topic)));
        let topic_ids = topic_ids.collect();
        let request = ResetGroupOffsetsRequest {
            group_id: group.to_owned(),
            to: Some(To::Plan(ResetPlan { offsets, topic_ids })),
            execute: true,
            ..ResetGroupOffsetsRequest::default()
        };
        let response = self.reset_group_offsets(request, ForwardingPolicy::Cluster).await;
        let mut errors = response
            .error
            .into_iter()
            .chain(response.offsets.into_iter().filter_map(|offset| offset.error));
        let Some(error) = errors.find(|error| error.code != 0) else {
            return Ok(());
        };
        let why = match code_of(&error) {
            ErrorCode::NonEmptyGroup => "one of them has just got a record, so try again",
            _ => error.message.as_str(),
        };
        let message = format!(
            "group {group} was not paused, because its offsets in empty partitions could not be stored: {why}"
        );
        Err(KafkaError { message, ..error })
    }

    async fn store_pause(&self, group: &str, change: AlterConfig, execute: bool) -> Result<(), KafkaError> {
        let alter = AlterConfigsRequest {
            resources: vec![AlterConfigsResource {
                resource_type: ConfigResourceType::Group.into(),
                resource_name: group.to_owned(),
                configs: vec![change],
            }],
            validate_only: !execute,
            ..AlterConfigsRequest::default()
        };
        let reply = self.alter_configs(alter, Instant::now() + TIMEOUT).await;
        let reply = reply.map_err(|error| kafka_error(error.code(), error.to_string()))?;
        let mut errors = reply.resources.into_iter().filter_map(|result| result.error);
        errors.find(|error| error.code != 0).map_or(Ok(()), Err)
    }

    pub(super) fn hide_paused_topics(&self, pause: &mut Option<GroupPause>) {
        if let Some(pause) = pause {
            let view = self.view();
            pause
                .topics
                .retain(|topic| view.may_with_topic(topic, Operation::Describe));
        }
    }

    /// Asks the local coordinator about a group's members. `topics` are those of an intended reset.
    pub(super) async fn member_activity(
        &self,
        group: &str,
        topics: Vec<String>,
    ) -> Result<MemberActivity, ErrorCode> {
        let request = GroupRequest::InspectMembers {
            group_id: group.to_owned(),
            topics,
        };
        match self.call_group_coordinator(0, request).await {
            GroupReply::InspectMembers(activity) => activity,
            other => Err(mismatch(&other)),
        }
    }

    /// Adds the pause, and what an operator must know before pausing or deleting a group that this broker coordinates.
    pub(super) async fn describe_pause(&self, group: &mut DescribeGroupResponse) -> Result<(), ErrorCode> {
        let id = &group.group_id;
        let is_paused = PausedTopics::of(&self.image(), id).is_some();
        let is_ordinary =
            group.members.is_empty() && ["", assignment::CONSUMER].contains(&group.protocol_type.as_str());
        let activity = if is_ordinary && !is_paused {
            MemberActivity::default()
        } else {
            Box::pin(self.member_activity(id, Vec::new())).await?
        };
        group.pause_refusal = refusal(id, &activity);
        group.pause = activity
            .pause
            .map(|pause| to_wire(&pause, activity.reading_paused));
        if let Some(topic) = id.strip_prefix(REDRIVE_GROUP_PREFIX) {
            group.deletion_warning = format!(
                "group {id} records which dead letters of {topic} have been sent back. Without it, the next redrive sends all of \
                 them again"
            );
        } else if id.starts_with(COPY_GROUP_PREFIX) {
            group.deletion_warning = format!(
                "group {id} records how far a topic has been copied. Without it, repeating the copy is refused, or with --append \
                 copies everything again"
            );
        } else if is_paused {
            group.deletion_warning = format!(
                "group {id} is paused, and a new group with this id is paused too until it is resumed"
            );
        }
        Ok(())
    }

    /// What a list of groups says about a group besides its state.
    pub(super) fn group_note(&self, group: &str) -> &'static str {
        match PausedTopics::of(&self.image(), group) {
            Some(_) => "paused",
            None if group.starts_with(REDRIVE_GROUP_PREFIX) => "redrive progress",
            None if group.starts_with(COPY_GROUP_PREFIX) => "copy progress",
            None => "",
        }
    }

    /// Like [`Self::member_activity`], with a readable error.
    pub(super) async fn members_for_reset(
        &self,
        group: &str,
        topics: Vec<String>,
    ) -> Result<MemberActivity, KafkaError> {
        self.member_activity(group, topics)
            .await
            .map_err(|code| group_error(code, group))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_are_paused_and_resumed_one_by_one_unless_all_are_paused() {
        let pause = |list: &str| PausedTopics::from_items(list.split_whitespace());
        for (before, resume, topics, after) in [
            ("", false, "a", Some((ConfigOp::Append, "a"))),
            ("a", false, "b", Some((ConfigOp::Append, "a b"))),
            ("a", false, "", Some((ConfigOp::Set, "*"))),
            ("*", false, "a", Some((ConfigOp::Append, "*"))),
            ("a b", true, "a", Some((ConfigOp::Subtract, "b"))),
            ("a", true, "a", Some((ConfigOp::Delete, ""))),
            ("*", true, "", Some((ConfigOp::Delete, ""))),
            ("*", true, "a", None),
        ] {
            let request = PauseGroupRequest {
                resume,
                topics: topics.split_whitespace().map(str::to_owned).collect(),
                ..PauseGroupRequest::default()
            };
            let planned = plan(pause(before).as_ref(), &request).ok();
            assert_eq!(
                planned.map(|(change, after)| (change.op(), after)),
                after.map(|(op, after)| (op, pause(after)))
            );
        }
    }
}
