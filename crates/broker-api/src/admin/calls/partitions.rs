//! The calls for the leaders and replicas of partitions.

use protocol::grpc::v1::{
    AdminAlterReassignmentsRequest, AdminAlterReassignmentsResponse, AdminDescribeBalanceRequest,
    AdminDescribeBalanceResponse, AdminElectLeadersRequest, AdminElectLeadersResponse, AdminElection,
    AdminRecoverPartitionsRequest, AdminRecoverPartitionsResponse, ElectLeadersRequest,
    ListReassignmentsRequest, ListReassignmentsResponse, PartitionRef, RecoverPartitionsRequest,
    SkipDamagedRecordsRequest, SkipDamagedRecordsResponse, VerifyReplicaRequest, VerifyReplicaResponse,
};
use protocol::{ErrorCode, PartitionIndex, TopicPartition};
use security::acl::Operation;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use crate::admin::{AdminService, QUERY_TIMEOUT, denied, reassignments, timeout, topic_id, whole};

pub(super) async fn verify_replica(
    admin: &AdminService,
    request: Request<VerifyReplicaRequest>,
) -> Result<Response<VerifyReplicaResponse>, Status> {
    let (service, forwarding) = (admin.service(&request), admin.forwarding(&request));
    let request = request.into_inner();
    let tp = TopicPartition::new(topic_id(&request.topic_id)?, PartitionIndex(request.partition));
    let response = service.verify_replica(tp, request, forwarding).await?;
    Ok(Response::new(response))
}

pub(super) async fn skip_damaged_records(
    admin: &AdminService,
    request: Request<SkipDamagedRecordsRequest>,
) -> Result<Response<SkipDamagedRecordsResponse>, Status> {
    let (service, forwarding) = (admin.service(&request), admin.forwarding(&request));
    let request = request.into_inner();
    let tp = TopicPartition::new(topic_id(&request.topic_id)?, PartitionIndex(request.partition));
    let response = service.skip_damaged_records(tp, request, forwarding).await?;
    Ok(Response::new(response))
}

pub(super) async fn admin_elect_leaders(
    admin: &AdminService,
    request: Request<AdminElectLeadersRequest>,
) -> Result<Response<AdminElectLeadersResponse>, Status> {
    let service = admin.service(&request);
    let request = request.into_inner();
    service.known_view()?;
    let partitions: Vec<i32> = if request.topic.is_empty() {
        Vec::new()
    } else if request.partitions.is_empty() {
        service
            .confirm_partitions(vec![(&request.topic, 0)])
            .await
            .check_all()
            .map_err(|timeout| crate::records::status::of(&timeout.into()))?;
        let view = service.view();
        let topic = view.topic_named(&request.topic, Operation::Describe);
        let topic = topic.map_err(|error| match error {
            ErrorCode::TopicAuthorizationFailed => Status::from(denied(error)),
            _ => Status::not_found(format!("topic {} does not exist", request.topic)),
        })?;
        topic.partitions.keys().map(|partition| partition.get()).collect()
    } else {
        request.partitions
    };
    let partitions = partitions
        .into_iter()
        .map(|partition| PartitionRef {
            name: request.topic.clone(),
            partition,
            ..PartitionRef::default()
        })
        .collect();
    let (_, deadline) = timeout(None);
    let elect = ElectLeadersRequest {
        unclean: request.unclean,
        partitions,
    };
    let reply = service.elect_leaders(elect, deadline).await?;
    let elections = reply.partitions.into_iter().map(|result| {
        let partition = result.partition.unwrap_or_default();
        AdminElection {
            topic: partition.name,
            partition: partition.partition,
            error: result.error,
        }
    });
    Ok(Response::new(AdminElectLeadersResponse {
        elections: elections.collect(),
    }))
}

pub(super) async fn admin_recover_partitions(
    admin: &AdminService,
    request: Request<AdminRecoverPartitionsRequest>,
) -> Result<Response<AdminRecoverPartitionsResponse>, Status> {
    let service = admin.service(&request);
    let AdminRecoverPartitionsRequest { partitions } = request.into_inner();
    let (_, deadline) = timeout(None);
    let reply = service
        .recover_partitions(RecoverPartitionsRequest { partitions }, deadline)
        .await?;
    Ok(Response::new(AdminRecoverPartitionsResponse {
        results: reply.results,
    }))
}

pub(super) async fn admin_alter_reassignments(
    admin: &AdminService,
    request: Request<AdminAlterReassignmentsRequest>,
) -> Result<Response<AdminAlterReassignmentsResponse>, Status> {
    let service = admin.service(&request);
    let request = request.into_inner();
    reassignments::check(&request)?;
    let (_, deadline) = timeout(None);
    let reply = service
        .alter_reassignments(reassignments::to_controller(request), deadline)
        .await?;
    Ok(Response::new(AdminAlterReassignmentsResponse {
        results: reply.results,
    }))
}

pub(super) async fn list_reassignments(
    admin: &AdminService,
    request: Request<ListReassignmentsRequest>,
) -> Result<Response<ListReassignmentsResponse>, Status> {
    let service = admin.service(&request);
    service.known_view()?;
    let image = whole(&service)?;
    let listed = reassignments::list(&service, &image, request.into_inner()).await;
    Ok(Response::new(listed))
}

pub(super) async fn admin_describe_balance(
    admin: &AdminService,
    request: Request<AdminDescribeBalanceRequest>,
) -> Result<Response<AdminDescribeBalanceResponse>, Status> {
    let service = admin.service(&request);
    let deadline = Instant::now() + QUERY_TIMEOUT;
    let mut balance = service.describe_balance(deadline).await?.balance;
    if let (Some(balance), Ok(image)) = (&mut balance, whole(&service)) {
        reassignments::add_stalled_copies(&service, &image, &mut balance.stuck).await;
    }
    Ok(Response::new(AdminDescribeBalanceResponse { balance }))
}
