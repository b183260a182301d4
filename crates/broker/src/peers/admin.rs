//! Both sides of admin requests that only a specific broker can serve, forwarded over its internal port.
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
use tonic::metadata::{BinaryMetadataValue, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Status};
use transport::Dialer;

use super::Peers;
use crate::identity::NodeIdentity;

/// The gRPC metadata key of the greeting of the broker that asks.
const HELLO: &str = "ottla-hello-bin";
/// Brokers of the first release have their administration on client ports alone, and mark with this key what they ask
/// of each other. A client can send it too: once the cluster's feature level leaves that release out, nobody heeds it.
const PASSED_ON: &str = "ottla-passed-on";

/// How long it may take to reach another broker.
const CONNECT: Duration = Duration::from_secs(3);
/// How often a broker that works on an answer is looked at: one may take its time, and one that hangs is found
/// out long before that.
const LOOK_AT_PEER: Duration = Duration::from_secs(2);
/// How long it may be silent when it is looked at.
const SILENT_PEER: Duration = Duration::from_secs(3);
/// The largest answer: the groups of a broker that has many.
const LARGEST_ANSWER: usize = 64 << 20;

/// The administration of another broker.
pub(crate) type PeerAdmin = AdminClient<InterceptedService<Channel, Introduction>>;

/// What each call to another broker carries.
#[derive(Clone, Debug)]
pub(crate) enum Introduction {
    Hello(BinaryMetadataValue),
    OfFirstRelease,
}

impl Interceptor for Introduction {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        match self {
            Self::Hello(hello) => drop(request.metadata_mut().insert_bin(HELLO, hello.clone())),
            Self::OfFirstRelease => {
                let marked = MetadataValue::from_static("1");
                drop(request.metadata_mut().insert(PASSED_ON, marked));
            }
        }
        Ok(request)
    }
}

/// Marks a request of another broker.
#[derive(Clone, Copy, Debug)]
struct OfPeer(BrokerId);

/// The broker that has introduced itself with a request.
pub(crate) fn peer_of<T>(request: &Request<T>) -> Option<BrokerId> {
    request.extensions().get::<OfPeer>().map(|&OfPeer(id)| id)
}

/// Whether another broker asks in the name of a client: this one answers by itself or not at all.
pub(crate) fn is_passed_on<T>(request: &Request<T>, image: &ClusterImage) -> bool {
    peer_of(request).is_some() || (has_first_release(image) && request.metadata().contains_key(PASSED_ON))
}

/// Whether there may be brokers that do not serve their administration on the internal port.
fn has_first_release(image: &ClusterImage) -> bool {
    image.metadata_version() < NUMBERED_ENTRIES
}

/// The administration service as the internal port has it: for nodes of this cluster, which say who they are.
pub(crate) fn server<A: Admin>(
    admin: A,
    identity: Arc<NodeIdentity>,
) -> InterceptedService<AdminServer<A>, impl Interceptor + Clone> {
    AdminServer::with_interceptor(admin, move |mut request: Request<()>| {
        let hello = request.metadata().get_bin(HELLO);
        let hello = hello.ok_or_else(|| Status::invalid_argument("the request has no greeting"))?;
        let hello = hello
            .to_bytes()
            .ok()
            .and_then(|hello| InternalHello::decode(hello).ok());
        let hello = hello.ok_or_else(|| Status::invalid_argument("the greeting cannot be read"))?;
        identity.check(&hello)?;
        request.extensions_mut().insert(OfPeer(BrokerId(hello.node_id)));
        Ok(request)
    })
}

impl Peers {
    /// The administration of broker `id`, which has `patience` for each answer. An error: it was not asked anything.
    pub(crate) async fn admin(&self, id: BrokerId, patience: Duration) -> Result<PeerAdmin, Status> {
        let image = self.images.current();
        let broker = image
            .brokers
            .get(&id)
            .ok_or_else(|| Status::not_found(format!("broker {id} is not registered")))?;
        let of_first_release = has_first_release(&image);
        // Brokers of the first release have no TLS, nor has whoever calls them.
        let plain = Dialer::plain();
        let (address, introduction) = if of_first_release {
            (client_address(broker)?, Introduction::OfFirstRelease)
        } else {
            let hello = BinaryMetadataValue::from_bytes(&self.hello(id).encode_to_vec());
            (broker.internal_address.clone(), Introduction::Hello(hello))
        };
        let unreachable = |error: tonic::transport::Error| {
            Status::unavailable(format!("broker {id} does not answer: {error}"))
        };
        let endpoint = Dialer::endpoint(&address)
            .map_err(unreachable)?
            .connect_timeout(CONNECT)
            .timeout(patience)
            .http2_keep_alive_interval(LOOK_AT_PEER)
            .keep_alive_timeout(SILENT_PEER);
        let dialer = if of_first_release {
            &plain
        } else {
            self.identity.dialer()
        };
        let channel = dialer.connect(&endpoint).await.map_err(unreachable)?;
        Ok(AdminClient::with_interceptor(channel, introduction).max_decoding_message_size(LARGEST_ANSWER))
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
    fn what_a_client_claims_counts_only_while_the_first_release_may_be_there() {
        let mut claimed = Request::new(());
        drop(
            claimed
                .metadata_mut()
                .insert(PASSED_ON, MetadataValue::from_static("1")),
        );
        let (old, mut new) = (ClusterImage::default(), ClusterImage::default());
        new.features.insert(METADATA_VERSION.to_owned(), NUMBERED_ENTRIES);
        assert!(is_passed_on(&claimed, &old));
        assert!(!is_passed_on(&claimed, &new));
        claimed.extensions_mut().insert(OfPeer(BrokerId(2)));
        assert!(is_passed_on(&claimed, &new));
    }
}
