//! The calls for transactions.

use protocol::grpc::v1::{
    AbortTransactionRequest, AbortTransactionResponse, DescribeTransactionRequest,
    DescribeTransactionResponse, FindHangingTransactionsRequest, FindHangingTransactionsResponse,
    ListTransactionsRequest, ListTransactionsResponse,
};
use tonic::{Request, Response, Status};

use crate::admin::AdminService;
use broker::service::MetadataFreshnessCheckMethod;

pub(super) async fn list_transactions(
    admin: &AdminService,
    request: Request<ListTransactionsRequest>,
) -> Result<Response<ListTransactionsResponse>, Status> {
    let service = admin.service(&request);
    service.known_view()?;
    let forwarding = admin.forwarding(&request);
    let confirmation = MetadataFreshnessCheckMethod::of_request(forwarding, request.metadata());
    let listed = service
        .list_every_transaction(request.into_inner(), forwarding, confirmation)
        .await?;
    Ok(Response::new(listed))
}

pub(super) async fn describe_transaction(
    admin: &AdminService,
    request: Request<DescribeTransactionRequest>,
) -> Result<Response<DescribeTransactionResponse>, Status> {
    let service = admin.service(&request);
    service.known_view()?;
    let forwarding = admin.forwarding(&request);
    let id = request.into_inner().transactional_id;
    Ok(Response::new(service.find_transaction(&id, forwarding).await))
}

pub(super) async fn find_hanging_transactions(
    admin: &AdminService,
    request: Request<FindHangingTransactionsRequest>,
) -> Result<Response<FindHangingTransactionsResponse>, Status> {
    let service = admin.service(&request);
    service.known_view()?;
    let forwarding = admin.forwarding(&request);
    let found = service
        .find_hanging_transactions(request.into_inner(), forwarding)
        .await?;
    Ok(Response::new(found))
}

pub(super) async fn abort_transaction(
    admin: &AdminService,
    request: Request<AbortTransactionRequest>,
) -> Result<Response<AbortTransactionResponse>, Status> {
    let service = admin.service(&request);
    service.known_view()?;
    let forwarding = admin.forwarding(&request);
    let aborted = service.abort_transaction(request.into_inner(), forwarding).await;
    Ok(Response::new(aborted))
}
