//! The calls for the health, the quorum and the features of the cluster.

use protocol::grpc::v1::{
    AdminDescribeQuorumRequest, AdminDescribeQuorumResponse, DescribeClientMetricsRequest,
    DescribeClientMetricsResponse, DescribeClusterRequest, DescribeClusterResponse, DescribeFeaturesRequest,
    DescribeFeaturesResponse, DescribeHealthRequest, DescribeHealthResponse, DisconnectClientsRequest,
    DisconnectClientsResponse, ListClientsRequest, ListClientsResponse, ListMovingClientsRequest,
    ListMovingClientsResponse, RemoveControllerRequest, RemoveControllerResponse,
};
use tokio::time::Instant;
use tonic::Status;

use super::AdminCall;
use crate::admin::{QUERY_TIMEOUT, describe, features, health, quorum, whole};

pub(super) use crate::admin::features::update as admin_update_features;
pub(super) use crate::admin::quorum::add as add_controller;

pub(super) async fn describe_health(
    call: &AdminCall<'_>,
    _: DescribeHealthRequest,
) -> Result<DescribeHealthResponse, Status> {
    call.known_view()?;
    health::describe(call).await
}

pub(super) async fn describe_client_metrics(
    call: &AdminCall<'_>,
    request: DescribeClientMetricsRequest,
) -> Result<DescribeClientMetricsResponse, Status> {
    Ok(call.describe_client_metrics(request, call.forwarding).await?)
}

pub(super) async fn describe_cluster(
    call: &AdminCall<'_>,
    _: DescribeClusterRequest,
) -> Result<DescribeClusterResponse, Status> {
    let quorum = call.describe_quorum(Instant::now() + QUERY_TIMEOUT).await?;
    let image = whole(call)?;
    Ok(describe::cluster(&image, &quorum))
}

pub(super) fn describe_features(
    call: &AdminCall<'_>,
    _: DescribeFeaturesRequest,
) -> Result<DescribeFeaturesResponse, Status> {
    call.known_view()?;
    Ok(features::describe(&*whole(call)?))
}

pub(super) async fn admin_describe_quorum(
    call: &AdminCall<'_>,
    _: AdminDescribeQuorumRequest,
) -> Result<AdminDescribeQuorumResponse, Status> {
    let quorum = call.describe_quorum(Instant::now() + QUERY_TIMEOUT).await?;
    Ok(quorum::describe(&quorum))
}

pub(super) async fn remove_controller(
    call: &AdminCall<'_>,
    request: RemoveControllerRequest,
) -> Result<RemoveControllerResponse, Status> {
    quorum::remove(call, &request).await
}

pub(super) fn list_moving_clients(
    call: &AdminCall<'_>,
    _: ListMovingClientsRequest,
) -> Result<ListMovingClientsResponse, Status> {
    let clients = call.moving_clients()?;
    Ok(ListMovingClientsResponse { clients })
}

pub(super) async fn list_clients(
    call: &AdminCall<'_>,
    request: ListClientsRequest,
) -> Result<ListClientsResponse, Status> {
    call.known_view()?;
    call.list_clients(request, call.forwarding).await
}

pub(super) async fn disconnect_clients(
    call: &AdminCall<'_>,
    request: DisconnectClientsRequest,
) -> Result<DisconnectClientsResponse, Status> {
    call.disconnect_clients(request, call.forwarding).await
}
