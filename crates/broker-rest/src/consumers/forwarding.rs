//! Carries a consumer's request, and its caller's identity, to the group's coordinator (`proto/ottla/v1/rest.proto`).

use std::sync::Arc;
use std::time::Duration;

use broker::clients::caller::{Caller, CallerIdentity, ClientConnection, QuotaViolationPolicy};
use broker::control_plane::identity::NodeIdentity;
use broker::service::CallerScopedBrokerService;
use broker::serving_node::ServingNode;
use broker_api::auth::StaleMetadataGuard;
use protocol::BrokerId;
use protocol::grpc::v1::rest_server::{Rest, RestServer};
use protocol::grpc::v1::{
    InternalHello, RestConfirmDeliveryReply, RestConfirmDeliveryRequest, RestForwardReply, RestForwardRequest,
};
use security::acl::Operation;
use security::{GroupSource, LoginMechanism, Principal};
use tokio::time::{Instant, sleep};
use tonic::service::Routes;
use tonic::{Code, Request, Response, Status};

use super::delivery::DeliveryId;
use super::requests;
use crate::error::{RestErrorCode, RestResult};
use crate::{RestProxy, body};

/// How long a request waits for its group to have a coordinator.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Authorizes a request for its group, and serves it at the coordinator.
pub(crate) async fn forward(
    proxy: &Arc<RestProxy>,
    service: &CallerScopedBrokerService,
    request: RestForwardRequest,
) -> RestResult<RestForwardReply> {
    let group = &request.group_id;
    service.authorize_group(Operation::Read, group).map_err(|_| {
        RestErrorCode::Forbidden.error(format!(
            "The request needs the {} permission on the group {group:?}.",
            Operation::Read
        ))
    })?;
    let deadline = Instant::now() + COORDINATOR_TIMEOUT;
    loop {
        let status = match attempt(proxy, request.clone()).await {
            // This broker has counted the records that it rendered.
            Ok((reply, sender)) if reply.has_records && sender == proxy.broker.config.node_id => {
                return Ok(reply);
            }
            Ok((reply, _)) => {
                let body = body::counted(&proxy.broker.memory, reply.body)?;
                return Ok(RestForwardReply { body, ..reply });
            }
            Err(status) => status,
        };
        if status.code() != Code::Aborted || Instant::now() >= deadline {
            let why = status.message();
            return Err(RestErrorCode::Unavailable.error(format!(
                "The group's coordinator is not available: {why}. Retry later."
            )));
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Returns the reply, and the broker that served it.
async fn attempt(
    proxy: &Arc<RestProxy>,
    mut request: RestForwardRequest,
) -> Result<(RestForwardReply, BrokerId), Status> {
    let broker = &proxy.broker;
    let coordinator = broker
        .groups
        .locate(&request.group_id)
        .await
        .map_err(|(_, why)| Status::aborted(why))?;
    if coordinator == broker.config.node_id {
        return Ok((serve_here(proxy, coordinator, request).await?, coordinator));
    }
    request.hello = Some(broker.peers.hello(coordinator));
    let reply = broker.peers.rest_client(coordinator)?.forward(request).await?;
    Ok((reply.into_inner(), coordinator))
}

pub(super) fn is_coordinator(proxy: &RestProxy, group: &str) -> bool {
    let image = proxy.broker.images.current();
    let coordinator =
        coordinator::runtime::placement::coordinator_of(&image, protocol::CONSUMER_OFFSETS, group);
    coordinator == Some(proxy.broker.config.node_id) && !proxy.stop.is_cancelled()
}

async fn serve_here(
    proxy: &Arc<RestProxy>,
    sender: BrokerId,
    request: RestForwardRequest,
) -> Result<RestForwardReply, Status> {
    let (Ok(principal), Ok(address)) = (Principal::parse(&request.principal), request.address.parse()) else {
        return Err(Status::invalid_argument(
            "the client's principal or address is invalid",
        ));
    };
    if !is_coordinator(proxy, &request.group_id) {
        return Err(Status::aborted("the group has moved to another broker"));
    }
    let node = ServingNode::Broker(Arc::clone(&proxy.broker));
    StaleMetadataGuard::new(&node, None).check(&principal)?;
    let claims = request.token_claims.as_deref();
    let caller = Caller {
        connection: Arc::new(ClientConnection {
            listener: request.listener.as_str().into(),
            address,
            identity: CallerIdentity::Client(principal),
            mechanism: LoginMechanism::from_name(&request.mechanism),
            group_source: claims.map_or_default(GroupSource::from_claims),
            software: Arc::default(),
        }),
        client_id: request.client_id.clone().into(),
        quota_policy: QuotaViolationPolicy::Reject,
    };
    let delivery = DeliveryId {
        broker: sender,
        id: request.delivery_id,
    };
    let served = Box::pin(requests::serve(
        proxy,
        CallerScopedBrokerService::on(node, caller),
        &request,
        delivery,
    ))
    .await;
    Ok(served.unwrap_or_else(|error| requests::reply(error.status(), &error)))
}

/// Adds the service that other brokers call to the routes of the inter-broker listener.
pub fn add_forwarding(routes: Routes, proxy: Arc<RestProxy>, identity: Arc<NodeIdentity>) -> Routes {
    routes.add_service(RestServer::new(ForwardingService { proxy, identity }))
}

struct ForwardingService {
    proxy: Arc<RestProxy>,
    identity: Arc<NodeIdentity>,
}

impl ForwardingService {
    fn sender(&self, hello: Option<&InternalHello>) -> Result<BrokerId, Status> {
        let hello =
            hello.ok_or_else(|| Status::invalid_argument("the request has no node handshake (hello)"))?;
        self.identity.check(hello)?;
        Ok(BrokerId(hello.node_id))
    }
}

protocol::grpc::implement_service! {
    impl Rest for ForwardingService {
        fn forward(RestForwardRequest) -> RestForwardReply;
        fn confirm_delivery(RestConfirmDeliveryRequest) -> RestConfirmDeliveryReply;
    }
}

impl ForwardingService {
    async fn forward(
        &self,
        request: Request<RestForwardRequest>,
    ) -> Result<Response<RestForwardReply>, Status> {
        let request = request.into_inner();
        let sender = self.sender(request.hello.as_ref())?;
        serve_here(&self.proxy, sender, request).await.map(Response::new)
    }

    async fn confirm_delivery(
        &self,
        request: Request<RestConfirmDeliveryRequest>,
    ) -> Result<Response<RestConfirmDeliveryReply>, Status> {
        let request = request.into_inner();
        self.sender(request.hello.as_ref())?;
        let is_delivered = self.proxy.deliveries.take(request.delivery_id).await;
        Ok(Response::new(RestConfirmDeliveryReply { is_delivered }))
    }
}
