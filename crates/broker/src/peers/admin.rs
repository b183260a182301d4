//! Both sides of admin requests that only a specific broker can serve, forwarded over its inter-broker listener.
//!
//! The caller identifies itself in every call, as on every internal connection. The receiving broker never forwards the
//! request again, so calls cannot loop.

use std::sync::Arc;
use std::time::Duration;

use prost::Message;
use protocol::BrokerId;
use protocol::grpc::v1::InternalHello;
use protocol::grpc::v1::admin_client::AdminClient;
use protocol::grpc::v1::admin_server::{Admin, AdminServer};
use server::listener::HELLO_HEADER;
use tonic::metadata::BinaryMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::{Request, Status};
use transport::{PeerChannel, Traffic};

use super::PeerConnections;
use crate::control_plane::identity::NodeIdentity;

/// The maximum response size, sized for a broker with many groups.
const LARGEST_RESPONSE: usize = 64 << 20;

/// An admin client for another broker.
pub(crate) type PeerAdminClient = AdminClient<InterceptedService<PeerChannel, BrokerIdentityInterceptor>>;

/// An interceptor that identifies this broker in each call.
#[derive(Clone, Debug)]
pub struct BrokerIdentityInterceptor(BinaryMetadataValue);

impl Interceptor for BrokerIdentityInterceptor {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        request.metadata_mut().insert_bin(HELLO_HEADER, self.0.clone());
        Ok(request)
    }
}

/// A request extension that identifies the calling broker.
#[derive(Clone, Copy, Debug)]
struct CallingBroker(BrokerId);

/// The broker that sent the request, if it identified itself.
pub(crate) fn peer_of<T>(request: &Request<T>) -> Option<BrokerId> {
    request
        .extensions()
        .get::<CallingBroker>()
        .map(|&CallingBroker(id)| id)
}

/// Whether another broker forwarded the request on behalf of a client. Such a request is never forwarded again.
pub fn is_forwarded<T>(request: &Request<T>) -> bool {
    peer_of(request).is_some()
}

/// The admin service for the inter-broker listener. It accepts only calls that identify a node of this cluster.
pub fn server(
    admin: impl Admin,
    identity: Arc<NodeIdentity>,
) -> InterceptedService<AdminServer, impl Interceptor + Clone> {
    InterceptedService::new(AdminServer::new(admin), move |mut request: Request<()>| {
        let hello = request.metadata().get_bin(HELLO_HEADER);
        let hello = hello.ok_or_else(|| {
            Status::invalid_argument(
                "the inter-node request has no node handshake (hello) that identifies its sender",
            )
        })?;
        let hello = hello
            .to_bytes()
            .ok()
            .and_then(|hello| InternalHello::decode(hello).ok());
        let hello =
            hello.ok_or_else(|| Status::invalid_argument("the node handshake (hello) is malformed"))?;
        identity.check(&hello)?;
        request
            .extensions_mut()
            .insert(CallingBroker(BrokerId(hello.node_id)));
        Ok(request)
    })
}

impl PeerConnections {
    /// Connects an admin client to broker `id`, with `timeout` as its request timeout. An error means that nothing was
    /// sent.
    pub(crate) async fn admin(&self, id: BrokerId, timeout: Duration) -> Result<PeerAdminClient, Status> {
        let image = self.images.current();
        let broker = image
            .brokers
            .get(&id)
            .ok_or_else(|| Status::not_found(format!("broker {id} is not registered")))?;
        let introduction =
            BrokerIdentityInterceptor(BinaryMetadataValue::from_bytes(&self.hello(id).encode_to_vec()));
        let unreachable =
            |error: std::io::Error| Status::unavailable(format!("broker {id} does not respond: {error}"));
        let channel = self
            .identity
            .dialer()
            .channel(&broker.internal_address, Traffic::Admin)
            .map_err(unreachable)?
            .with_timeout(timeout);
        let connected = tokio::time::timeout(timeout, channel.connect()).await;
        connected
            .unwrap_or_else(|elapsed| Err(elapsed.into()))
            .map_err(unreachable)?;
        Ok(AdminClient::with_interceptor(channel, introduction).max_decoding_message_size(LARGEST_RESPONSE))
    }
}
