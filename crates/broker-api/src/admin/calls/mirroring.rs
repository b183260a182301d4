//! The calls for mirror links.

use protocol::grpc::v1::{
    AlterMirrorLinkRequest, AlterMirrorLinkResponse, CreateMirrorLinkRequest, CreateMirrorLinkResponse,
    DeleteMirrorLinkRequest, DeleteMirrorLinkResponse, DemoteTopicsRequest, DemoteTopicsResponse,
    DescribeMirrorLinksRequest, DescribeMirrorLinksResponse, PromoteMirrorRequest, PromoteMirrorResponse,
    ResyncMirrorRequest, ResyncMirrorResponse, SetTopicsReadOnlyRequest, SetTopicsReadOnlyResponse,
};
use tonic::{Request, Response, Status};

use crate::admin::{AdminService, mirrors};

pub(super) async fn create_mirror_link(
    admin: &AdminService,
    request: Request<CreateMirrorLinkRequest>,
) -> Result<Response<CreateMirrorLinkResponse>, Status> {
    let service = admin.service(&request);
    mirrors::create(&service, request.into_inner())
        .await
        .map(Response::new)
}

pub(super) async fn describe_mirror_links(
    admin: &AdminService,
    request: Request<DescribeMirrorLinksRequest>,
) -> Result<Response<DescribeMirrorLinksResponse>, Status> {
    let service = admin.service(&request);
    mirrors::describe(&service, request.into_inner())
        .await
        .map(Response::new)
}

pub(super) async fn alter_mirror_link(
    admin: &AdminService,
    request: Request<AlterMirrorLinkRequest>,
) -> Result<Response<AlterMirrorLinkResponse>, Status> {
    let service = admin.service(&request);
    mirrors::alter(&service, request.into_inner())
        .await
        .map(Response::new)
}

pub(super) async fn delete_mirror_link(
    admin: &AdminService,
    request: Request<DeleteMirrorLinkRequest>,
) -> Result<Response<DeleteMirrorLinkResponse>, Status> {
    let service = admin.service(&request);
    mirrors::delete(&service, request.into_inner())
        .await
        .map(Response::new)
}

pub(super) async fn resync_mirror(
    admin: &AdminService,
    request: Request<ResyncMirrorRequest>,
) -> Result<Response<ResyncMirrorResponse>, Status> {
    let service = admin.service(&request);
    mirrors::resync(&service, request.into_inner())
        .await
        .map(Response::new)
}

pub(super) async fn promote_mirror(
    admin: &AdminService,
    request: Request<PromoteMirrorRequest>,
) -> Result<Response<PromoteMirrorResponse>, Status> {
    let service = admin.service(&request);
    mirrors::promote(&service, request.into_inner())
        .await
        .map(Response::new)
}

pub(super) async fn demote_topics(
    admin: &AdminService,
    request: Request<DemoteTopicsRequest>,
) -> Result<Response<DemoteTopicsResponse>, Status> {
    let service = admin.service(&request);
    mirrors::demote(&service, request.into_inner())
        .await
        .map(Response::new)
}

pub(super) async fn set_topics_read_only(
    admin: &AdminService,
    request: Request<SetTopicsReadOnlyRequest>,
) -> Result<Response<SetTopicsReadOnlyResponse>, Status> {
    let service = admin.service(&request);
    mirrors::set_read_only(&service, request.into_inner())
        .await
        .map(Response::new)
}
