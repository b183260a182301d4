//! The checks of a StreamsGroupHeartbeat request that do not depend on the group.

use kafka_protocol::messages::streams_group_heartbeat_request::StreamsGroupHeartbeatRequest;

use super::{
    error::StreamsGroupError,
    limits::{MAX_CLIENT_TAGS, MAX_NAME_BYTES, MAX_TASKS},
};
use crate::group::ids::GroupEpoch;

fn require(holds: bool, why: impl FnOnce() -> String) -> Result<(), StreamsGroupError> {
    if holds {
        Ok(())
    } else {
        Err(StreamsGroupError::invalid_request(why()))
    }
}

pub(super) fn validate(body: &StreamsGroupHeartbeatRequest) -> Result<(), StreamsGroupError> {
    check_strings(body)?;
    let (epoch, timeout_ms) = (GroupEpoch(body.member_epoch), body.rebalance_timeout_ms);
    require(epoch >= GroupEpoch::STATIC_LEAVING, || {
        format!("MemberEpoch is {epoch}, but must be at least -2.")
    })?;
    require(
        epoch != GroupEpoch::STATIC_LEAVING || body.instance_id.is_some(),
        || "InstanceId must be set if MemberEpoch is -2.".into(),
    )?;
    let is_joining = epoch == GroupEpoch::JOINING;
    require(timeout_ms >= 0 || timeout_ms == -1 && !is_joining, || {
        format!(
            "RebalanceTimeoutMs is {timeout_ms}, but must be at least 0. Only a member that has joined may send -1."
        )
    })?;
    require(body.topology.is_some() == is_joining, || {
        "Topology must be set when joining, and only then.".into()
    })?;
    let lists = [&body.active_tasks, &body.standby_tasks, &body.warmup_tasks];
    require(
        !is_joining || lists.iter().all(|list| list.as_ref().is_some_and(Vec::is_empty)),
        || "ActiveTasks, StandbyTasks and WarmupTasks must be empty lists when joining.".into(),
    )?;
    require(
        lists
            .iter()
            .all(|list| list.is_some() == body.active_tasks.is_some()),
        || "ActiveTasks, StandbyTasks and WarmupTasks must all be set, or all be null.".into(),
    )?;
    let mut owned = lists.into_iter().flatten().flatten();
    let count: usize = owned.clone().map(|tasks| tasks.partitions.len().max(1)).sum();
    require(count <= 2 * MAX_TASKS, || {
        format!("The member reports {count} tasks, but a group has at most {MAX_TASKS}.")
    })?;
    owned.try_for_each(|tasks| check_length("SubtopologyId", &tasks.subtopology_id))
}

fn check_length(field: &str, text: &str) -> Result<(), StreamsGroupError> {
    require(text.len() <= MAX_NAME_BYTES, || {
        format!(
            "{field} has {} bytes, but may have at most {MAX_NAME_BYTES}.",
            text.len()
        )
    })
}

fn check_strings(body: &StreamsGroupHeartbeatRequest) -> Result<(), StreamsGroupError> {
    require(!body.group_id.trim().is_empty(), || {
        "GroupId must not be empty.".into()
    })?;
    let ids = [
        ("MemberId", Some(&body.member_id)),
        ("InstanceId", body.instance_id.as_ref()),
        ("RackId", body.rack_id.as_ref()),
    ];
    for (field, id) in ids {
        if let Some(id) = id {
            require(!id.trim().is_empty(), || format!("{field} must not be empty."))?;
            check_length(field, id)?;
        }
    }
    check_length("ProcessId", body.process_id.as_deref().unwrap_or_default())?;
    if let Some(endpoint) = &body.user_endpoint {
        check_length("The host of UserEndpoint", &endpoint.host)?;
    }
    let tags = body.client_tags.as_deref().unwrap_or_default();
    require(tags.len() <= MAX_CLIENT_TAGS, || {
        format!(
            "The member has {} client tags, but may have at most {MAX_CLIENT_TAGS}.",
            tags.len()
        )
    })?;
    let mut texts = tags.iter().flat_map(|tag| [&tag.key, &tag.value]);
    texts.try_for_each(|text| check_length("A client tag", text))
}
