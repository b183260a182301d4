//! The calls for single brokers.

use protocol::BrokerId;
use protocol::grpc::v1::{
    AdminDrainBrokerRequest, AdminDrainBrokerResponse, AdminUnregisterBrokerRequest,
    AdminUnregisterBrokerResponse, CheckRestartRequest, CheckRestartResponse, DescribeBrokerRequest,
    DescribeBrokerResponse, DescribeListenerRequest, DescribeListenerResponse, DiagnoseBrokerRequest,
    DiagnoseBrokerResponse, DrainBrokerRequest, ListBrokersRequest, ListBrokersResponse,
    RemoveAsideReplicaRequest, RemoveAsideReplicaResponse, ShutdownBrokerRequest, ShutdownBrokerResponse,
    UnregisterBrokerRequest,
};
use security::acl::Operation;
use tonic::Status;

use super::AdminCall;
use crate::admin::{QUERY_TIMEOUT, denied, describe, log_directories, refused, restart, timeout, whole};
use broker::service::ServiceError;

pub(super) async fn check_restart(
    call: &AdminCall<'_>,
    request: CheckRestartRequest,
) -> Result<CheckRestartResponse, Status> {
    let broker_id = request.broker_id;
    let diagnosis = diagnose_broker(call, DiagnoseBrokerRequest { broker_id });
    restart::check(call, request, diagnosis).await
}

pub(super) fn describe_listener(
    call: &AdminCall<'_>,
    _: DescribeListenerRequest,
) -> Result<DescribeListenerResponse, Status> {
    Ok(call.describe_listener()?)
}

pub(super) async fn diagnose_broker(
    call: &AdminCall<'_>,
    request: DiagnoseBrokerRequest,
) -> Result<DiagnoseBrokerResponse, Status> {
    let grant = call.authorize_cluster(Operation::Describe).map_err(denied)?;
    let id = BrokerId(request.broker_id);
    let mut diagnosis = if log_directories::targets_this_broker(call, id, call.forwarding)? {
        call.diagnose(grant).await?
    } else {
        let mut peer = call.peer(id, QUERY_TIMEOUT).await?;
        peer.diagnose_broker(request).await?.into_inner()
    };
    call.hide_share_windows(&mut diagnosis.stalled_share_windows);
    if let Some(state) = &mut diagnosis.client_state {
        state
            .topic_with_most_producers
            .take_if(|topic| !call.view().may_with_topic(topic, Operation::Describe));
    }
    Ok(diagnosis)
}

pub(super) async fn admin_drain_broker(
    call: &AdminCall<'_>,
    request: AdminDrainBrokerRequest,
) -> Result<AdminDrainBrokerResponse, Status> {
    let AdminDrainBrokerRequest { broker_id, resume } = request;
    let (_, deadline) = timeout(None);
    let drain = DrainBrokerRequest { broker_id, resume };
    let error = match call.drain_broker(drain, deadline).await {
        Ok(_) => None,
        Err(ServiceError::Rejected(code, message)) => Some(refused(code, message)),
        Err(error) => return Err(error.into()),
    };
    Ok(AdminDrainBrokerResponse { error })
}

pub(super) fn list_brokers(
    call: &AdminCall<'_>,
    _: ListBrokersRequest,
) -> Result<ListBrokersResponse, Status> {
    call.known_view()?;
    let brokers = describe::brokers(&*whole(call)?);
    Ok(ListBrokersResponse { brokers })
}

pub(super) async fn shutdown_broker(
    call: &AdminCall<'_>,
    request: ShutdownBrokerRequest,
) -> Result<ShutdownBrokerResponse, Status> {
    let id = BrokerId(request.broker_id);
    call.shut_down_broker(id).await?;
    Ok(ShutdownBrokerResponse {})
}

pub(super) async fn admin_unregister_broker(
    call: &AdminCall<'_>,
    request: AdminUnregisterBrokerRequest,
) -> Result<AdminUnregisterBrokerResponse, Status> {
    let unregister = UnregisterBrokerRequest {
        broker_id: request.broker_id,
    };
    let (_, deadline) = timeout(None);
    let error = match call.unregister_broker(unregister, deadline).await {
        Ok(_) => None,
        Err(ServiceError::Rejected(code, message)) => Some(refused(code, message)),
        Err(error) => return Err(error.into()),
    };
    Ok(AdminUnregisterBrokerResponse { error })
}

pub(super) async fn describe_broker(
    call: &AdminCall<'_>,
    request: DescribeBrokerRequest,
) -> Result<DescribeBrokerResponse, Status> {
    log_directories::describe_broker(call, request, call.forwarding).await
}

pub(super) async fn remove_aside_replica(
    call: &AdminCall<'_>,
    request: RemoveAsideReplicaRequest,
) -> Result<RemoveAsideReplicaResponse, Status> {
    log_directories::remove_stray(call, request, call.forwarding).await
}
