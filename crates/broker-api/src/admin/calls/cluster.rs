//! The calls for the health, the quorum and the features of the cluster.

use protocol::grpc::v1::{
    AddControllerRequest, AddControllerResponse, AdminDescribeQuorumRequest, AdminDescribeQuorumResponse,
    AdminUpdateFeaturesRequest, AdminUpdateFeaturesResponse, DescribeClientMetricsRequest,
    DescribeClientMetricsResponse, DescribeClusterRequest, DescribeClusterResponse, DescribeFeaturesRequest,
    DescribeFeaturesResponse, DescribeHealthRequest, DescribeHealthResponse, ListClientsRequest,
    ListClientsResponse, RemoveControllerRequest, RemoveControllerResponse,
};
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use crate::admin::{AdminService, QUERY_TIMEOUT, describe, features, health, quorum, whole};

pub(super) async fn describe_health(
    admin: &AdminService,
    request: Request<DescribeHealthRequest>,
) -> Result<Response<DescribeHealthResponse>, Status> {
    let service = admin.service(&request);
    service.known_view()?;
    health::describe(&service).await.map(Response::new)
}

pub(super) async fn describe_client_metrics(
    admin: &AdminService,
    request: Request<DescribeClientMetricsRequest>,
) -> Result<Response<DescribeClientMetricsResponse>, Status> {
    let (service, forwarding) = (admin.service(&request), admin.forwarding(&request));
    Ok(Response::new(
        service
            .describe_client_metrics(request.into_inner(), forwarding)
            .await?,
    ))
}

pub(super) async fn describe_cluster(
    admin: &AdminService,
    request: Request<DescribeClusterRequest>,
) -> Result<Response<DescribeClusterResponse>, Status> {
    let service = admin.service(&request);
    let quorum = service.describe_quorum(Instant::now() + QUERY_TIMEOUT).await?;
    let image = whole(&service)?;
    Ok(Response::new(describe::cluster(&image, quorum)))
}

pub(super) fn describe_features(
    admin: &AdminService,
    request: Request<DescribeFeaturesRequest>,
) -> Result<Response<DescribeFeaturesResponse>, Status> {
    let service = admin.service(&request);
    service.known_view()?;
    Ok(Response::new(features::describe(&*whole(&service)?)))
}

pub(super) async fn admin_describe_quorum(
    admin: &AdminService,
    request: Request<AdminDescribeQuorumRequest>,
) -> Result<Response<AdminDescribeQuorumResponse>, Status> {
    let quorum = admin
        .service(&request)
        .describe_quorum(Instant::now() + QUERY_TIMEOUT)
        .await?;
    Ok(Response::new(quorum::describe(&quorum)))
}

pub(super) async fn add_controller(
    admin: &AdminService,
    request: Request<AddControllerRequest>,
) -> Result<Response<AddControllerResponse>, Status> {
    let service = admin.service(&request);
    let added = quorum::add(&service, request.into_inner()).await;
    Ok(Response::new(added?))
}

pub(super) async fn remove_controller(
    admin: &AdminService,
    request: Request<RemoveControllerRequest>,
) -> Result<Response<RemoveControllerResponse>, Status> {
    let service = admin.service(&request);
    let removed = quorum::remove(&service, &request.into_inner()).await;
    Ok(Response::new(removed?))
}

pub(super) async fn admin_update_features(
    admin: &AdminService,
    request: Request<AdminUpdateFeaturesRequest>,
) -> Result<Response<AdminUpdateFeaturesResponse>, Status> {
    let service = admin.service(&request);
    features::update(&service, request.into_inner())
        .await
        .map(Response::new)
}

pub(super) async fn list_clients(
    admin: &AdminService,
    request: Request<ListClientsRequest>,
) -> Result<Response<ListClientsResponse>, Status> {
    let service = admin.service(&request);
    service.known_view()?;
    let forwarding = admin.forwarding(&request);
    let clients = service.list_clients(request.into_inner(), forwarding).await?;
    Ok(Response::new(clients))
}
