//! The calls for Iceberg tables.

use protocol::grpc::v1::{
    CountTableLossRequest, CountTableLossResponse, DeleteTableRequest, DeleteTableResponse,
    DescribeTablesRequest, DescribeTablesResponse, EraseTableRowsRequest, EraseTableRowsResponse,
};
use tonic::{Request, Response, Status};

use crate::admin::AdminService;

pub(super) async fn describe_tables(
    admin: &AdminService,
    request: Request<DescribeTablesRequest>,
) -> Result<Response<DescribeTablesResponse>, Status> {
    let (service, forwarding) = (admin.service(&request), admin.forwarding(&request));
    service.known_view()?;
    let response = service.describe_tables(request.into_inner(), forwarding).await?;
    Ok(Response::new(response))
}

pub(super) async fn delete_table(
    admin: &AdminService,
    request: Request<DeleteTableRequest>,
) -> Result<Response<DeleteTableResponse>, Status> {
    let service = admin.service(&request);
    Ok(Response::new(service.delete_table(request.into_inner()).await?))
}

pub(super) async fn count_table_loss(
    admin: &AdminService,
    request: Request<CountTableLossRequest>,
) -> Result<Response<CountTableLossResponse>, Status> {
    let service = admin.service(&request);
    service.known_view()?;
    Ok(Response::new(
        service.count_table_loss(&request.get_ref().topic).await?,
    ))
}

pub(super) async fn erase_table_rows(
    admin: &AdminService,
    request: Request<EraseTableRowsRequest>,
) -> Result<Response<EraseTableRowsResponse>, Status> {
    let (service, forwarding) = (admin.service(&request), admin.forwarding(&request));
    service.known_view()?;
    let response = service.erase_table_rows(request.into_inner(), forwarding).await?;
    Ok(Response::new(response))
}
