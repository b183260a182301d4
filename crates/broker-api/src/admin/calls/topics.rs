//! The calls for topics.

use std::collections::HashSet;

use protocol::ErrorCode;
use protocol::grpc::v1::{
    AddPartitionsRequest, AddPartitionsResponse, AdminCreateTopicsRequest, AdminCreateTopicsResponse,
    AdminDeleteTopicsRequest, AdminDeleteTopicsResponse, CheckDeletedReplicasRequest,
    CheckDeletedReplicasResponse, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
    DescribeActivityRequest, DescribeActivityResponse, DescribeMirrorLinksRequest, DescribeTopicsRequest,
    DescribeTopicsResponse, EmptyTopicRequest, EmptyTopicResponse, ListDeletedTopicsRequest,
    ListDeletedTopicsResponse, ListTopicsRequest, ListTopicsResponse, NewPartitions,
    PurgeDeletedTopicRequest, PurgeDeletedTopicResponse, TopicRef, UndeleteTopicRequest,
    UndeleteTopicResponse,
};
use security::acl::Operation;
use tonic::{Code, Status};

use super::AdminCall;
use crate::admin::{convert, denied, describe, mirrors, timeout, topic_id};
use broker::service::{ForwardingPolicy, status_with_code};

const REPLACED: &str = "nothing was deleted, because the topic has been deleted or created again meanwhile";

pub(super) async fn admin_create_topics(
    call: &AdminCall<'_>,
    request: AdminCreateTopicsRequest,
) -> Result<AdminCreateTopicsResponse, Status> {
    let (timeout_ms, deadline) = timeout(request.timeout_ms);
    let create = CreateTopicsRequest {
        topics: request.topics.into_iter().map(convert::new_topic).collect(),
        validate_only: request.validate_only,
        timeout_ms,
        auto_create: false,
        is_restore: false,
    };
    let reply = call.create_topics(create, deadline).await?;
    let topics = reply.topics.into_iter().map(convert::created_topic).collect();
    Ok(AdminCreateTopicsResponse { topics })
}

pub(super) async fn empty_topic(
    call: &AdminCall<'_>,
    request: EmptyTopicRequest,
) -> Result<EmptyTopicResponse, Status> {
    call.known_view()?;
    let emptied = call.empty_topic(request, call.forwarding).await;
    emptied.map_err(|code| match code {
        ErrorCode::TopicAuthorizationFailed => Status::from(denied(code)),
        ErrorCode::UnknownTopicId => status_with_code(Code::FailedPrecondition, code, REPLACED),
        _ => status_with_code(Code::NotFound, code, "the topic does not exist"),
    })
}

pub(super) async fn describe_activity(
    call: &AdminCall<'_>,
    request: DescribeActivityRequest,
) -> Result<DescribeActivityResponse, Status> {
    call.known_view()?;
    let activity = call.describe_activity(request.topic, call.forwarding).await;
    Ok(activity.map_err(denied)?)
}

pub(super) async fn list_topics(
    call: &AdminCall<'_>,
    request: ListTopicsRequest,
) -> Result<ListTopicsResponse, Status> {
    let mut listed = describe::topics(&call.known_view()?, request.include_internal);
    if request.include_figures {
        let needs_links = call.forwarding == ForwardingPolicy::Cluster
            && listed.topics.iter().any(|topic| !topic.mirror_state.is_empty())
            && call.view().may_with_cluster(Operation::Describe);
        let links = async {
            if !needs_links {
                return Ok(Vec::new());
            }
            let request = DescribeMirrorLinksRequest {
                include_topics: true,
                ..DescribeMirrorLinksRequest::default()
            };
            mirrors::describe(call, request)
                .await
                .map(|described| described.links)
        };
        let (figures, links) = tokio::join!(call.figures(call.forwarding), links);
        describe::add_mirror_states(&mut listed, &links?);
        describe::add_stats(&mut listed, &figures, call.forwarding);
    }
    Ok(listed)
}

pub(super) async fn describe_topics(
    call: &AdminCall<'_>,
    request: DescribeTopicsRequest,
) -> Result<DescribeTopicsResponse, Status> {
    call.known_view()?;
    let names = request.names;
    let named = names.iter().map(|name| (name.as_str(), 0));
    let unconfirmed = call.confirm_partitions(named.collect()).await;
    let view = call.view();
    let mut topics: Vec<_> = if names.is_empty() {
        view.topics().map(|topic| describe::topic(&view, topic)).collect()
    } else {
        // Deduplicate the names, because a name of a few bytes can produce a megabyte of description.
        let mut seen = HashSet::new();
        names
            .into_iter()
            .filter(|name| seen.insert(name.clone()))
            .map(|name| {
                let mut topic = describe::named_topic(&view, name);
                unconfirmed.make_retriable(&topic.name, 0, &mut topic.error);
                topic
            })
            .collect()
    };
    for described in topics.iter_mut().filter(|described| described.error.is_none()) {
        let topic = view.topic_named(&described.name, Operation::Describe).ok();
        let reason = topic.and_then(|topic| call.reason_not_to_empty(&view, &topic));
        reason.unwrap_or_default().clone_into(&mut described.cannot_empty);
    }
    Ok(DescribeTopicsResponse { topics })
}

pub(super) async fn admin_delete_topics(
    call: &AdminCall<'_>,
    request: AdminDeleteTopicsRequest,
) -> Result<AdminDeleteTopicsResponse, Status> {
    let (timeout_ms, deadline) = timeout(request.timeout_ms);
    let topics = topics_to_delete(call, request.names, &request.topic_ids)?;
    let reply = call
        .delete_topics(DeleteTopicsRequest { topics, timeout_ms }, deadline)
        .await?;
    let topics: Vec<_> = reply.topics.into_iter().map(convert::deleted_topic).collect();
    let ids: Vec<_> = topics
        .iter()
        .filter_map(|topic| topic.topic_id.parse().ok())
        .collect();
    let deleted = call.deleted_topics(Some(&ids));
    let restorable = deleted.topics.into_iter().map(|topic| topic.topic_id);
    Ok(AdminDeleteTopicsResponse {
        restorable_topic_ids: restorable.collect(),
        undelete_period_ms: deleted.undelete_period_ms,
        topics,
    })
}

/// Refers to the topics by their ids if the request has those, so that the controller cannot delete a successor.
fn topics_to_delete(
    call: &AdminCall<'_>,
    names: Vec<String>,
    ids: &[String],
) -> Result<Vec<TopicRef>, Status> {
    if ids.is_empty() {
        return Ok(names
            .into_iter()
            .map(|name| TopicRef {
                name,
                ..TopicRef::default()
            })
            .collect());
    }
    if ids.len() != names.len() {
        return Err(Status::invalid_argument(
            "topic_ids must have one id for each name",
        ));
    }
    let view = call.known_view()?;
    let by_id = |(name, id): (&String, &String)| {
        let id = topic_id(id)?;
        match view.topic_named(name, Operation::Describe) {
            Ok(topic) if topic.id == id => Ok(TopicRef {
                name: String::new(),
                topic_id: id.to_vec().into(),
            }),
            Err(code @ ErrorCode::TopicAuthorizationFailed) => Err(denied(code).into()),
            _ => Err(status_with_code(
                Code::FailedPrecondition,
                ErrorCode::UnknownTopicId,
                REPLACED,
            )),
        }
    };
    names.iter().zip(ids).map(by_id).collect()
}

pub(super) fn list_deleted_topics(
    call: &AdminCall<'_>,
    _: ListDeletedTopicsRequest,
) -> Result<ListDeletedTopicsResponse, Status> {
    call.known_view()?;
    Ok(call.deleted_topics(None))
}

pub(super) async fn undelete_topic(
    call: &AdminCall<'_>,
    request: UndeleteTopicRequest,
) -> Result<UndeleteTopicResponse, Status> {
    let id = topic_id(&request.topic_id)?;
    Ok(call.undelete_topic(id, &request).await?)
}

pub(super) async fn purge_deleted_topic(
    call: &AdminCall<'_>,
    request: PurgeDeletedTopicRequest,
) -> Result<PurgeDeletedTopicResponse, Status> {
    let id = topic_id(&request.topic_id)?;
    call.purge_deleted_topic(id).await?;
    Ok(PurgeDeletedTopicResponse {})
}

pub(super) async fn check_deleted_replicas(
    call: &AdminCall<'_>,
    request: CheckDeletedReplicasRequest,
) -> Result<CheckDeletedReplicasResponse, Status> {
    let id = topic_id(&request.topic_id)?;
    let report = call.check_deleted_replicas(id).await;
    Ok(report?)
}

pub(super) async fn add_partitions(
    call: &AdminCall<'_>,
    request: AddPartitionsRequest,
) -> Result<AddPartitionsResponse, Status> {
    let (timeout_ms, deadline) = timeout(request.timeout_ms);
    let topics = vec![NewPartitions {
        name: request.topic,
        count: request.total_count,
        assignments: Vec::new(),
    }];
    let create = CreatePartitionsRequest {
        topics,
        validate_only: request.validate_only,
        timeout_ms,
    };
    let reply = call.create_partitions(create, deadline).await?;
    let error = reply.topics.into_iter().next().and_then(|topic| topic.error);
    Ok(AddPartitionsResponse { error })
}
