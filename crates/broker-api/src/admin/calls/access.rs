//! The calls for ACLs, users and quotas.

use protocol::grpc::v1::{
    AddAclsRequest, AddAclsResponse, AlterQuotasRequest, AlterQuotasResponse, DescribePermissionsRequest,
    DescribePermissionsResponse, ExplainAccessRequest, ExplainAccessResponse, ListAclsRequest,
    ListAclsResponse, ListQuotasRequest, ListQuotasResponse, ListUsersRequest, ListUsersResponse,
    RemoveAclsRequest, RemoveAclsResponse, RemoveUserRequest, RemoveUserResponse, SetPasswordRequest,
    SetPasswordResponse,
};
use tonic::{Request, Response, Status};

use crate::admin::{AdminService, acls, quotas, users};

pub(super) fn list_acls(
    admin: &AdminService,
    request: Request<ListAclsRequest>,
) -> Result<Response<ListAclsResponse>, Status> {
    let service = admin.service(&request);
    service.known_view()?;
    acls::list(&service, request.into_inner()).map(Response::new)
}

pub(super) async fn add_acls(
    admin: &AdminService,
    request: Request<AddAclsRequest>,
) -> Result<Response<AddAclsResponse>, Status> {
    let service = admin.service(&request);
    acls::add(&service, request.into_inner()).await.map(Response::new)
}

pub(super) async fn remove_acls(
    admin: &AdminService,
    request: Request<RemoveAclsRequest>,
) -> Result<Response<RemoveAclsResponse>, Status> {
    let service = admin.service(&request);
    acls::remove(&service, request.into_inner())
        .await
        .map(Response::new)
}

pub(super) fn explain_access(
    admin: &AdminService,
    request: Request<ExplainAccessRequest>,
) -> Result<Response<ExplainAccessResponse>, Status> {
    let service = admin.service(&request);
    service.known_view()?;
    acls::explain(&service, &request.into_inner()).map(Response::new)
}

pub(super) fn list_users(
    admin: &AdminService,
    request: Request<ListUsersRequest>,
) -> Result<Response<ListUsersResponse>, Status> {
    let service = admin.service(&request);
    service.known_view()?;
    users::list(&service).map(Response::new)
}

pub(super) async fn set_password(
    admin: &AdminService,
    request: Request<SetPasswordRequest>,
) -> Result<Response<SetPasswordResponse>, Status> {
    let service = admin.service(&request);
    users::set_password(&service, request.into_inner())
        .await
        .map(Response::new)
}

pub(super) async fn remove_user(
    admin: &AdminService,
    request: Request<RemoveUserRequest>,
) -> Result<Response<RemoveUserResponse>, Status> {
    let service = admin.service(&request);
    users::remove(&service, request.into_inner())
        .await
        .map(Response::new)
}

pub(super) fn list_quotas(
    admin: &AdminService,
    request: Request<ListQuotasRequest>,
) -> Result<Response<ListQuotasResponse>, Status> {
    let service = admin.service(&request);
    service.known_view()?;
    quotas::list(&service, request.into_inner()).map(Response::new)
}

pub(super) async fn alter_quotas(
    admin: &AdminService,
    request: Request<AlterQuotasRequest>,
) -> Result<Response<AlterQuotasResponse>, Status> {
    let service = admin.service(&request);
    quotas::alter(&service, request.into_inner())
        .await
        .map(Response::new)
}

pub(super) fn describe_permissions(
    admin: &AdminService,
    request: Request<DescribePermissionsRequest>,
) -> Result<Response<DescribePermissionsResponse>, Status> {
    let service = admin.service(&request);
    service.known_view()?;
    Ok(Response::new(service.describe_permissions(&request.into_inner())))
}
