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
use tonic::{Request, Response, Status};

use crate::admin::{AdminService, convert, denied, describe, mirrors, timeout, topic_id};
use broker::service::ForwardingPolicy;

pub(super) async fn admin_create_topics(
    admin: &AdminService,
    request: Request<AdminCreateTopicsRequest>,
) -> Result<Response<AdminCreateTopicsResponse>, Status> {
    let service = admin.service(&request);
    let request = request.into_inner();
    let (timeout_ms, deadline) = timeout(request.timeout_ms);
    let create = CreateTopicsRequest {
        topics: request.topics.into_iter().map(convert::new_topic).collect(),
        validate_only: request.validate_only,
        timeout_ms,
        auto_create: false,
    };
    let reply = service.create_topics(create, deadline).await?;
    let topics = reply.topics.into_iter().map(convert::created_topic).collect();
    Ok(Response::new(AdminCreateTopicsResponse { topics }))
}

pub(super) async fn empty_topic(
    admin: &AdminService,
    request: Request<EmptyTopicRequest>,
) -> Result<Response<EmptyTopicResponse>, Status> {
    let (service, forwarding) = (admin.service(&request), admin.forwarding(&request));
    service.known_view()?;
    let emptied = service.empty_topic(request.into_inner().topic, forwarding).await;
    emptied.map(Response::new).map_err(|code| match code {
        ErrorCode::TopicAuthorizationFailed => Status::from(denied(code)),
        _ => Status::not_found(format!("{code}: the topic does not exist")),
    })
}

pub(super) async fn describe_activity(
    admin: &AdminService,
    request: Request<DescribeActivityRequest>,
) -> Result<Response<DescribeActivityResponse>, Status> {
    let (service, forwarding) = (admin.service(&request), admin.forwarding(&request));
    service.known_view()?;
    let activity = service
        .describe_activity(request.into_inner().topic, forwarding)
        .await;
    Ok(Response::new(activity.map_err(denied)?))
}

pub(super) async fn list_topics(
    admin: &AdminService,
    request: Request<ListTopicsRequest>,
) -> Result<Response<ListTopicsResponse>, Status> {
    let service = admin.service(&request);
    let forwarding = admin.forwarding(&request);
    let request = request.into_inner();
    let mut listed = describe::topics(&service.known_view()?, request.include_internal);
    if request.include_figures {
        let needs_links = forwarding == ForwardingPolicy::Cluster
            && listed.topics.iter().any(|topic| !topic.mirror_state.is_empty())
            && service.view().may_with_cluster(Operation::Describe);
        let links = async {
            if !needs_links {
                return Ok(Vec::new());
            }
            let request = DescribeMirrorLinksRequest {
                include_topics: true,
                ..DescribeMirrorLinksRequest::default()
            };
            mirrors::describe(&service, request)
                .await
                .map(|described| described.links)
        };
        let (figures, links) = tokio::join!(service.figures(forwarding), links);
        describe::add_mirror_states(&mut listed, &links?);
        describe::add_stats(&mut listed, &figures, forwarding);
    }
    Ok(Response::new(listed))
}

pub(super) async fn describe_topics(
    admin: &AdminService,
    request: Request<DescribeTopicsRequest>,
) -> Result<Response<DescribeTopicsResponse>, Status> {
    let service = admin.service(&request);
    service.known_view()?;
    let names = request.into_inner().names;
    let named = names.iter().map(|name| (name.as_str(), 0));
    let unconfirmed = service.confirm_partitions(named.collect()).await;
    let view = service.view();
    let topics = if names.is_empty() {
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
    Ok(Response::new(DescribeTopicsResponse { topics }))
}

pub(super) async fn admin_delete_topics(
    admin: &AdminService,
    request: Request<AdminDeleteTopicsRequest>,
) -> Result<Response<AdminDeleteTopicsResponse>, Status> {
    let service = admin.service(&request);
    let request = request.into_inner();
    let (timeout_ms, deadline) = timeout(request.timeout_ms);
    let topics = request
        .names
        .into_iter()
        .map(|name| TopicRef {
            name,
            ..TopicRef::default()
        })
        .collect();
    let reply = service
        .delete_topics(DeleteTopicsRequest { topics, timeout_ms }, deadline)
        .await?;
    let topics: Vec<_> = reply.topics.into_iter().map(convert::deleted_topic).collect();
    let ids: Vec<_> = topics
        .iter()
        .filter_map(|topic| topic.topic_id.parse().ok())
        .collect();
    let deleted = service.deleted_topics(Some(&ids));
    let restorable = deleted.topics.into_iter().map(|topic| topic.topic_id);
    Ok(Response::new(AdminDeleteTopicsResponse {
        restorable_topic_ids: restorable.collect(),
        undelete_period_ms: deleted.undelete_period_ms,
        topics,
    }))
}

pub(super) fn list_deleted_topics(
    admin: &AdminService,
    request: Request<ListDeletedTopicsRequest>,
) -> Result<Response<ListDeletedTopicsResponse>, Status> {
    let service = admin.service(&request);
    service.known_view()?;
    Ok(Response::new(service.deleted_topics(None)))
}

pub(super) async fn undelete_topic(
    admin: &AdminService,
    request: Request<UndeleteTopicRequest>,
) -> Result<Response<UndeleteTopicResponse>, Status> {
    let (service, id) = (admin.service(&request), topic_id(&request.get_ref().topic_id)?);
    Ok(Response::new(
        service.undelete_topic(id, request.get_ref()).await?,
    ))
}

pub(super) async fn purge_deleted_topic(
    admin: &AdminService,
    request: Request<PurgeDeletedTopicRequest>,
) -> Result<Response<PurgeDeletedTopicResponse>, Status> {
    let (service, id) = (admin.service(&request), topic_id(&request.get_ref().topic_id)?);
    service.purge_deleted_topic(id).await?;
    Ok(Response::new(PurgeDeletedTopicResponse {}))
}

pub(super) async fn check_deleted_replicas(
    admin: &AdminService,
    request: Request<CheckDeletedReplicasRequest>,
) -> Result<Response<CheckDeletedReplicasResponse>, Status> {
    let (service, id) = (admin.service(&request), topic_id(&request.get_ref().topic_id)?);
    let report = service.check_deleted_replicas(id).await;
    Ok(Response::new(report?))
}

pub(super) async fn add_partitions(
    admin: &AdminService,
    request: Request<AddPartitionsRequest>,
) -> Result<Response<AddPartitionsResponse>, Status> {
    let service = admin.service(&request);
    let request = request.into_inner();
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
    let reply = service.create_partitions(create, deadline).await?;
    let error = reply.topics.into_iter().next().and_then(|topic| topic.error);
    Ok(Response::new(AddPartitionsResponse { error }))
}
