//! Both sides of admin requests that only a specific broker can serve, forwarded over its inter-broker listener.
//!
//! The caller identifies itself in every call, as on every internal connection. The receiving broker never forwards the
//! request again, so calls cannot loop.

use std::sync::Arc;
use std::time::Duration;

use metadata::{BrokerRegistration, ClusterImage};
use prost::Message;
use protocol::BrokerId;
use protocol::features::NUMBERED_ENTRIES;
use protocol::grpc::v1::InternalHello;
use protocol::grpc::v1::admin_client::AdminClient;
use protocol::grpc::v1::admin_server::{Admin, AdminServer};
use server::listener::HELLO_HEADER;
use tonic::metadata::{BinaryMetadataValue, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::{Request, Status};
use transport::{Dialer, PeerChannel, Traffic};

use super::PeerConnections;
use crate::control_plane::identity::NodeIdentity;

/// The gRPC metadata key with which brokers of Ottla's first release mark forwarded requests. Those brokers serve the
/// admin API only on client ports. A client could forge the key, so it is ignored once the cluster's feature level
/// excludes that release.
const FORWARDED_HEADER: &str = "ottla-passed-on";

/// The maximum response size, sized for a broker with many groups.
const LARGEST_RESPONSE: usize = 64 << 20;

/// An admin client for another broker.
pub(crate) type PeerAdminClient = AdminClient<InterceptedService<PeerChannel, BrokerIdentityInterceptor>>;

/// An interceptor that identifies this broker in each call.
#[derive(Clone, Debug)]
pub enum BrokerIdentityInterceptor {
    Hello(BinaryMetadataValue),
    LegacyHeader,
}

impl Interceptor for BrokerIdentityInterceptor {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        match self {
            Self::Hello(hello) => drop(request.metadata_mut().insert_bin(HELLO_HEADER, hello.clone())),
            Self::LegacyHeader => {
                let marked = MetadataValue::from_static("1");
                drop(request.metadata_mut().insert(FORWARDED_HEADER, marked));
            }
        }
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
pub fn is_forwarded<T>(request: &Request<T>, image: &ClusterImage) -> bool {
    peer_of(request).is_some()
        || (has_first_release(image) && request.metadata().contains_key(FORWARDED_HEADER))
}

/// Whether the cluster may still have brokers of Ottla's first release, which serve the admin API only on their client
/// listeners.
fn has_first_release(image: &ClusterImage) -> bool {
    image.metadata_version() < NUMBERED_ENTRIES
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
        let of_first_release = has_first_release(&image);
        // First-release brokers do not support TLS, so calls to them are plaintext.
        let plain = Dialer::plain();
        let (address, introduction) = if of_first_release {
            (client_address(broker)?, BrokerIdentityInterceptor::LegacyHeader)
        } else {
            let hello = BinaryMetadataValue::from_bytes(&self.hello(id).encode_to_vec());
            (
                broker.internal_address.clone(),
                BrokerIdentityInterceptor::Hello(hello),
            )
        };
        let unreachable =
            |error: std::io::Error| Status::unavailable(format!("broker {id} does not respond: {error}"));
        let dialer = if of_first_release {
            &plain
        } else {
            self.identity.dialer()
        };
        let channel = dialer
            .channel(&address, Traffic::Admin)
            .map_err(unreachable)?
            .with_timeout(timeout);
        let connected = tokio::time::timeout(timeout, channel.connect()).await;
        connected
            .unwrap_or_else(|elapsed| Err(elapsed.into()))
            .map_err(unreachable)?;
        Ok(AdminClient::with_interceptor(channel, introduction).max_decoding_message_size(LARGEST_RESPONSE))
    }
}

fn client_address(broker: &BrokerRegistration) -> Result<String, Status> {
    let endpoint = broker.endpoints.first().ok_or_else(|| {
        Status::unavailable(format!(
            "broker {} is registered without a client listener",
            broker.id
        ))
    })?;
    Ok(format!("{}:{}", endpoint.host, endpoint.port))
}

#[cfg(test)]
mod tests {
    use protocol::features::METADATA_VERSION;

    use super::*;

    #[test]
    fn the_forwarded_header_is_trusted_only_while_first_release_brokers_may_exist() {
        let mut claimed = Request::new(());
        drop(
            claimed
                .metadata_mut()
                .insert(FORWARDED_HEADER, MetadataValue::from_static("1")),
        );
        let (old, mut new) = (ClusterImage::default(), ClusterImage::default());
        new.features.insert(METADATA_VERSION.to_owned(), NUMBERED_ENTRIES);
        assert!(is_forwarded(&claimed, &old));
        assert!(!is_forwarded(&claimed, &new));
        claimed.extensions_mut().insert(CallingBroker(BrokerId(2)));
        assert!(is_forwarded(&claimed, &new));
    }
}
