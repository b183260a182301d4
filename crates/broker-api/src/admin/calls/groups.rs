//! The calls for groups and offsets.

use protocol::grpc::v1::{
    AdminDeleteGroupsRequest, AdminDeleteGroupsResponse, AdminListOffsetsRequest, AdminListOffsetsResponse,
    DeleteGroupOffsetsRequest, DeleteGroupOffsetsResponse, DescribeGroupLagRequest, DescribeGroupLagResponse,
    DescribeGroupRequest, DescribeGroupResponse, ListGroupLagRequest, ListGroupLagResponse,
    ListGroupsRequest, ListGroupsResponse, ResetGroupOffsetsRequest, ResetGroupOffsetsResponse,
    SkipRecordRequest, SkipRecordResponse,
};
use tonic::{Request, Response, Status};

use crate::admin::AdminService;
use broker::service::ForwardingPolicy;

pub(super) async fn list_groups(
    admin: &AdminService,
    request: Request<ListGroupsRequest>,
) -> Result<Response<ListGroupsResponse>, Status> {
    let service = admin.service(&request);
    service.known_view()?;
    let forwarding = admin.forwarding(&request);
    let groups = service.list_groups(request.into_inner(), forwarding).await?;
    Ok(Response::new(groups))
}

pub(super) async fn describe_group(
    admin: &AdminService,
    request: Request<DescribeGroupRequest>,
) -> Result<Response<DescribeGroupResponse>, Status> {
    let service = admin.service(&request);
    service.known_view()?;
    let forwarding = admin.forwarding(&request);
    let group = service.describe_group(request.into_inner(), forwarding).await;
    Ok(Response::new(group))
}

pub(super) async fn describe_group_lag(
    admin: &AdminService,
    request: Request<DescribeGroupLagRequest>,
) -> Result<Response<DescribeGroupLagResponse>, Status> {
    let service = admin.service(&request);
    service.known_view()?;
    let forwarding = admin.forwarding(&request);
    let lag = service.describe_group_lag(request.into_inner(), forwarding).await;
    Ok(Response::new(lag))
}

pub(super) async fn admin_delete_groups(
    admin: &AdminService,
    request: Request<AdminDeleteGroupsRequest>,
) -> Result<Response<AdminDeleteGroupsResponse>, Status> {
    let service = admin.service(&request);
    service.known_view()?;
    let forwarding = admin.forwarding(&request);
    let deleted = service.delete_groups(request.into_inner(), forwarding).await;
    Ok(Response::new(deleted))
}

pub(super) async fn reset_group_offsets(
    admin: &AdminService,
    request: Request<ResetGroupOffsetsRequest>,
) -> Result<Response<ResetGroupOffsetsResponse>, Status> {
    let service = admin.service(&request);
    service.known_view()?;
    let forwarding = admin.forwarding(&request);
    let reset = service
        .reset_group_offsets(request.into_inner(), forwarding)
        .await;
    Ok(Response::new(reset))
}

pub(super) async fn admin_list_offsets(
    admin: &AdminService,
    request: Request<AdminListOffsetsRequest>,
) -> Result<Response<AdminListOffsetsResponse>, Status> {
    let service = admin.service(&request);
    service.known_view()?;
    let forwarding = admin.forwarding(&request);
    let queries = request.into_inner().queries;
    // A forwarding broker has already confirmed the partition, and retries if this broker does not know it yet.
    let named = queries.iter().filter(|_| forwarding == ForwardingPolicy::Cluster);
    let named = named.map(|query| (query.topic.as_str(), query.partition));
    let unconfirmed = service.confirm_partitions(named.collect()).await;
    let mut answers = service.find_offsets(queries, forwarding).await;
    for response in &mut answers {
        unconfirmed.make_retriable(&response.topic, response.partition, &mut response.error);
    }
    Ok(Response::new(AdminListOffsetsResponse { answers }))
}

pub(super) async fn list_group_lag(
    admin: &AdminService,
    request: Request<ListGroupLagRequest>,
) -> Result<Response<ListGroupLagResponse>, Status> {
    let service = admin.service(&request);
    service.known_view()?;
    let forwarding = admin.forwarding(&request);
    Ok(Response::new(service.list_group_lag(forwarding).await))
}

pub(super) async fn skip_record(
    admin: &AdminService,
    request: Request<SkipRecordRequest>,
) -> Result<Response<SkipRecordResponse>, Status> {
    let (service, forwarding) = (admin.service(&request), admin.forwarding(&request));
    service.known_view()?;
    let response = service.skip_record(request.into_inner(), forwarding).await;
    Ok(Response::new(response))
}

pub(super) async fn delete_group_offsets(
    admin: &AdminService,
    request: Request<DeleteGroupOffsetsRequest>,
) -> Result<Response<DeleteGroupOffsetsResponse>, Status> {
    let (service, forwarding) = (admin.service(&request), admin.forwarding(&request));
    service.known_view()?;
    let response = service
        .delete_group_offsets(request.into_inner(), forwarding)
        .await;
    Ok(Response::new(response))
}
