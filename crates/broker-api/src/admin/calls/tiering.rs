//! The calls for tiered storage and restores.

use protocol::grpc::v1::{
    AdoptTieredObjectsRequest, AdoptTieredObjectsResponse, ClaimTierStoreRequest, ClaimTierStoreResponse,
    DescribeTieringRequest, DescribeTieringResponse, ListTierBackupsRequest, ListTierBackupsResponse,
    RestoreAccessRulesRequest, RestoreAccessRulesResponse, RestoreClusterStateRequest,
    RestoreClusterStateResponse, RestoreGroupOffsetsRequest, RestoreGroupOffsetsResponse,
    RestoreTopicRequest, RestoreTopicResponse, UploadTierBackupRequest, UploadTierBackupResponse,
    VerifyTierBackupRequest, VerifyTierBackupResponse,
};
use security::acl::Operation;
use tonic::{Request, Response, Status};

use crate::admin::{AdminService, denied};

pub(super) async fn describe_tiering(
    admin: &AdminService,
    request: Request<DescribeTieringRequest>,
) -> Result<Response<DescribeTieringResponse>, Status> {
    let (service, forwarding) = (admin.service(&request), admin.forwarding(&request));
    let grant = service.authorize_cluster(Operation::Describe).map_err(denied)?;
    service.known_view()?;
    Ok(Response::new(
        service
            .describe_tiering(grant, request.into_inner(), forwarding)
            .await,
    ))
}

pub(super) async fn list_tier_backups(
    admin: &AdminService,
    request: Request<ListTierBackupsRequest>,
) -> Result<Response<ListTierBackupsResponse>, Status> {
    let backups = admin.service(&request).list_tier_backups().await?;
    Ok(Response::new(ListTierBackupsResponse { backups }))
}

pub(super) async fn restore_topic(
    admin: &AdminService,
    request: Request<RestoreTopicRequest>,
) -> Result<Response<RestoreTopicResponse>, Status> {
    Ok(Response::new(
        admin.service(&request).restore_topic(request.get_ref()).await?,
    ))
}

pub(super) async fn restore_access_rules(
    admin: &AdminService,
    request: Request<RestoreAccessRulesRequest>,
) -> Result<Response<RestoreAccessRulesResponse>, Status> {
    Ok(Response::new(
        admin
            .service(&request)
            .restore_access_rules(request.get_ref())
            .await?,
    ))
}

pub(super) async fn restore_group_offsets(
    admin: &AdminService,
    request: Request<RestoreGroupOffsetsRequest>,
) -> Result<Response<RestoreGroupOffsetsResponse>, Status> {
    Ok(Response::new(
        admin
            .service(&request)
            .restore_group_offsets(request.get_ref())
            .await?,
    ))
}

pub(super) async fn restore_cluster_state(
    admin: &AdminService,
    request: Request<RestoreClusterStateRequest>,
) -> Result<Response<RestoreClusterStateResponse>, Status> {
    Ok(Response::new(
        admin
            .service(&request)
            .restore_cluster_state(request.get_ref())
            .await?,
    ))
}

pub(super) async fn verify_tier_backup(
    admin: &AdminService,
    request: Request<VerifyTierBackupRequest>,
) -> Result<Response<VerifyTierBackupResponse>, Status> {
    Ok(Response::new(
        admin
            .service(&request)
            .verify_tier_backup(request.get_ref())
            .await?,
    ))
}

pub(super) async fn claim_tier_store(
    admin: &AdminService,
    request: Request<ClaimTierStoreRequest>,
) -> Result<Response<ClaimTierStoreResponse>, Status> {
    admin
        .service(&request)
        .claim_tier_store(request.get_ref().mode())
        .await?;
    Ok(Response::new(ClaimTierStoreResponse {}))
}

pub(super) async fn adopt_tiered_objects(
    admin: &AdminService,
    request: Request<AdoptTieredObjectsRequest>,
) -> Result<Response<AdoptTieredObjectsResponse>, Status> {
    let wanted = request.get_ref();
    let stopped_restores = admin.service(&request).adopt_tiered_objects(wanted).await?;
    Ok(Response::new(AdoptTieredObjectsResponse {
        stopped_restores,
        more_topics: wanted.more_topics.len() as u32,
    }))
}

pub(super) async fn upload_tier_backup(
    admin: &AdminService,
    request: Request<UploadTierBackupRequest>,
) -> Result<Response<UploadTierBackupResponse>, Status> {
    let (service, forwarding) = (admin.service(&request), admin.forwarding(&request));
    service.known_view()?;
    let response = service
        .upload_tier_backup(request.into_inner(), forwarding)
        .await?;
    Ok(Response::new(response))
}
