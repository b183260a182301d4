//! The calls for groups and offsets.

use protocol::grpc::v1::{
    AdminDeleteGroupsRequest, AdminDeleteGroupsResponse, AdminListOffsetsRequest, AdminListOffsetsResponse,
    DeleteGroupOffsetsRequest, DeleteGroupOffsetsResponse, DescribeGroupLagRequest, DescribeGroupLagResponse,
    DescribeGroupRequest, DescribeGroupResponse, DescribeManyGroupsRequest, DescribeManyGroupsResponse,
    ListGroupLagRequest, ListGroupLagResponse, ListGroupsRequest, ListGroupsResponse, PauseGroupRequest,
    PauseGroupResponse, RedriveGivenUpRequest, RedriveGivenUpResponse, ResetGroupOffsetsRequest,
    ResetGroupOffsetsResponse, SkipRecordRequest, SkipRecordResponse,
};
use tonic::Status;

use super::AdminCall;
use broker::service::ForwardingPolicy;

pub(super) async fn list_groups(
    call: &AdminCall<'_>,
    request: ListGroupsRequest,
) -> Result<ListGroupsResponse, Status> {
    call.known_view()?;
    Ok(call.list_groups(request, call.forwarding).await?)
}

pub(super) async fn describe_group(
    call: &AdminCall<'_>,
    request: DescribeGroupRequest,
) -> Result<DescribeGroupResponse, Status> {
    call.known_view()?;
    Ok(call.describe_group(request, call.forwarding).await)
}

pub(super) async fn describe_group_lag(
    call: &AdminCall<'_>,
    request: DescribeGroupLagRequest,
) -> Result<DescribeGroupLagResponse, Status> {
    call.known_view()?;
    Ok(call.describe_group_lag(request, call.forwarding).await)
}

pub(super) async fn describe_many_groups(
    call: &AdminCall<'_>,
    request: DescribeManyGroupsRequest,
) -> Result<DescribeManyGroupsResponse, Status> {
    call.known_view()?;
    call.describe_many_groups(request, call.forwarding).await
}

pub(super) async fn admin_delete_groups(
    call: &AdminCall<'_>,
    request: AdminDeleteGroupsRequest,
) -> Result<AdminDeleteGroupsResponse, Status> {
    call.known_view()?;
    Ok(call.delete_groups(request, call.forwarding).await)
}

pub(super) async fn pause_group(
    call: &AdminCall<'_>,
    request: PauseGroupRequest,
) -> Result<PauseGroupResponse, Status> {
    call.known_view()?;
    Ok(call.pause_group(&request).await)
}

pub(super) async fn reset_group_offsets(
    call: &AdminCall<'_>,
    request: ResetGroupOffsetsRequest,
) -> Result<ResetGroupOffsetsResponse, Status> {
    call.known_view()?;
    Ok(call.reset_group_offsets(request, call.forwarding).await)
}

pub(super) async fn admin_list_offsets(
    call: &AdminCall<'_>,
    request: AdminListOffsetsRequest,
) -> Result<AdminListOffsetsResponse, Status> {
    call.known_view()?;
    let queries = request.queries;
    // A forwarding broker has already confirmed the partition, and retries if this broker does not know it yet.
    let named = queries
        .iter()
        .filter(|_| call.forwarding == ForwardingPolicy::Cluster);
    let named = named.map(|query| (query.topic.as_str(), query.partition));
    let unconfirmed = call.confirm_partitions(named.collect()).await;
    let mut answers = call.find_offsets(queries, call.forwarding).await;
    for response in &mut answers {
        unconfirmed.make_retriable(&response.topic, response.partition, &mut response.error);
    }
    Ok(AdminListOffsetsResponse { answers })
}

pub(super) async fn list_group_lag(
    call: &AdminCall<'_>,
    _: ListGroupLagRequest,
) -> Result<ListGroupLagResponse, Status> {
    call.known_view()?;
    Ok(call.list_group_lag(call.forwarding).await)
}

pub(super) async fn skip_record(
    call: &AdminCall<'_>,
    request: SkipRecordRequest,
) -> Result<SkipRecordResponse, Status> {
    call.known_view()?;
    Ok(call.skip_record(request, call.forwarding).await)
}

pub(super) async fn redrive_given_up(
    call: &AdminCall<'_>,
    request: RedriveGivenUpRequest,
) -> Result<RedriveGivenUpResponse, Status> {
    call.known_view()?;
    Ok(call.redrive_given_up(request, call.forwarding).await)
}

pub(super) async fn delete_group_offsets(
    call: &AdminCall<'_>,
    request: DeleteGroupOffsetsRequest,
) -> Result<DeleteGroupOffsetsResponse, Status> {
    call.known_view()?;
    Ok(call.delete_group_offsets(request, call.forwarding).await)
}
