//! The calls for single brokers.

use protocol::BrokerId;
use protocol::grpc::v1::{
    AdminDrainBrokerRequest, AdminDrainBrokerResponse, AdminUnregisterBrokerRequest,
    AdminUnregisterBrokerResponse, DescribeBrokerRequest, DescribeBrokerResponse, DescribeListenerRequest,
    DescribeListenerResponse, DiagnoseBrokerRequest, DiagnoseBrokerResponse, DrainBrokerRequest,
    ListBrokersRequest, ListBrokersResponse, RemoveAsideReplicaRequest, RemoveAsideReplicaResponse,
    ShutdownBrokerRequest, ShutdownBrokerResponse, UnregisterBrokerRequest,
};
use security::acl::Operation;
use tonic::{Request, Response, Status};

use crate::admin::{AdminService, QUERY_TIMEOUT, denied, describe, log_directories, refused, timeout, whole};
use broker::service::ServiceError;

pub(super) fn describe_listener(
    admin: &AdminService,
    request: Request<DescribeListenerRequest>,
) -> Result<Response<DescribeListenerResponse>, Status> {
    Ok(Response::new(admin.service(&request).describe_listener()?))
}

pub(super) async fn diagnose_broker(
    admin: &AdminService,
    request: Request<DiagnoseBrokerRequest>,
) -> Result<Response<DiagnoseBrokerResponse>, Status> {
    let (service, forwarding) = (admin.service(&request), admin.forwarding(&request));
    let grant = service.authorize_cluster(Operation::Describe).map_err(denied)?;
    let id = BrokerId(request.get_ref().broker_id);
    let mut diagnosis = if log_directories::targets_this_broker(&service, id, forwarding)? {
        service.diagnose(grant).await?
    } else {
        let mut peer = service.peer(id, QUERY_TIMEOUT).await?;
        peer.diagnose_broker(request.into_inner()).await?.into_inner()
    };
    service.hide_share_windows(&mut diagnosis.stalled_share_windows);
    if let Some(state) = &mut diagnosis.client_state {
        state
            .topic_with_most_producers
            .take_if(|topic| !service.view().may_with_topic(topic, Operation::Describe));
    }
    Ok(Response::new(diagnosis))
}

pub(super) async fn admin_drain_broker(
    admin: &AdminService,
    request: Request<AdminDrainBrokerRequest>,
) -> Result<Response<AdminDrainBrokerResponse>, Status> {
    let service = admin.service(&request);
    let AdminDrainBrokerRequest { broker_id, resume } = request.into_inner();
    let (_, deadline) = timeout(None);
    let drain = DrainBrokerRequest { broker_id, resume };
    let error = match service.drain_broker(drain, deadline).await {
        Ok(_) => None,
        Err(ServiceError::Rejected(code, message)) => Some(refused(code, message)),
        Err(error) => return Err(error.into()),
    };
    Ok(Response::new(AdminDrainBrokerResponse { error }))
}

pub(super) fn list_brokers(
    admin: &AdminService,
    request: Request<ListBrokersRequest>,
) -> Result<Response<ListBrokersResponse>, Status> {
    let service = admin.service(&request);
    service.known_view()?;
    let brokers = describe::brokers(&*whole(&service)?);
    Ok(Response::new(ListBrokersResponse { brokers }))
}

pub(super) async fn shutdown_broker(
    admin: &AdminService,
    request: Request<ShutdownBrokerRequest>,
) -> Result<Response<ShutdownBrokerResponse>, Status> {
    let service = admin.service(&request);
    let id = BrokerId(request.into_inner().broker_id);
    service.shut_down_broker(id).await?;
    Ok(Response::new(ShutdownBrokerResponse {}))
}

pub(super) async fn admin_unregister_broker(
    admin: &AdminService,
    request: Request<AdminUnregisterBrokerRequest>,
) -> Result<Response<AdminUnregisterBrokerResponse>, Status> {
    let service = admin.service(&request);
    let unregister = UnregisterBrokerRequest {
        broker_id: request.into_inner().broker_id,
    };
    let (_, deadline) = timeout(None);
    let error = match service.unregister_broker(unregister, deadline).await {
        Ok(_) => None,
        Err(ServiceError::Rejected(code, message)) => Some(refused(code, message)),
        Err(error) => return Err(error.into()),
    };
    Ok(Response::new(AdminUnregisterBrokerResponse { error }))
}

pub(super) async fn describe_broker(
    admin: &AdminService,
    request: Request<DescribeBrokerRequest>,
) -> Result<Response<DescribeBrokerResponse>, Status> {
    let service = admin.service(&request);
    let forwarding = admin.forwarding(&request);
    let described = log_directories::describe_broker(&service, request.into_inner(), forwarding).await?;
    Ok(Response::new(described))
}

pub(super) async fn remove_aside_replica(
    admin: &AdminService,
    request: Request<RemoveAsideReplicaRequest>,
) -> Result<Response<RemoveAsideReplicaResponse>, Status> {
    let service = admin.service(&request);
    let forwarding = admin.forwarding(&request);
    let removed = log_directories::remove_stray(&service, request.into_inner(), forwarding).await?;
    Ok(Response::new(removed))
}
