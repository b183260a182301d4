//! Lazily opened connections to other brokers' inter-broker listeners.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use protocol::BrokerId;
use protocol::grpc::v1::InternalHello;
use protocol::grpc::v1::relay_client::RelayClient;
use protocol::grpc::v1::rest_client::RestClient;
use tonic::Status;
use tonic::transport::Channel;
use transport::Dialer;

use crate::control_plane::identity::NodeIdentity;
use crate::control_plane::session::MetadataImageStore;
use server::listener::Http2Windows;

/// The maximum response size. A read returns at least one whole batch, and `max.message.bytes` may allow a batch as
/// large as a 100 MiB produce request.
const RESPONSE_BYTES: usize = 101 << 20;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(3);

/// The connections to other brokers. Clones share them.
#[derive(Clone, Debug)]
pub struct PeerConnections {
    pub(crate) identity: Arc<NodeIdentity>,
    pub(crate) images: MetadataImageStore,
    /// Each broker's channel, with the address that it was opened for.
    channels: Arc<Mutex<HashMap<BrokerId, (String, Channel)>>>,
}

impl PeerConnections {
    pub fn new(identity: Arc<NodeIdentity>, images: MetadataImageStore) -> Self {
        Self {
            identity,
            images,
            channels: Arc::default(),
        }
    }

    /// This node's handshake (hello) message for broker `id`.
    pub fn hello(&self, id: BrokerId) -> InternalHello {
        self.identity.hello(Some(id))
    }

    /// A gRPC client for forwarding requests to broker `id`, at its current address in the metadata.
    pub(crate) fn client(&self, id: BrokerId) -> Result<RelayClient<Channel>, Status> {
        Ok(RelayClient::new(self.channel(id)?).max_decoding_message_size(RESPONSE_BYTES))
    }

    /// A gRPC client for the REST Proxy API's calls to broker `id`.
    pub fn rest_client(&self, id: BrokerId) -> Result<RestClient<Channel>, Status> {
        Ok(RestClient::new(self.channel(id)?).max_decoding_message_size(RESPONSE_BYTES))
    }

    fn channel(&self, id: BrokerId) -> Result<Channel, Status> {
        let image = self.images.current();
        let broker = image
            .brokers
            .get(&id)
            .ok_or_else(|| Status::unavailable("the broker is not registered with the controller"))?;
        let address = &broker.internal_address;
        let mut channels = self.channels.lock();
        let channel = match channels.get(&id) {
            Some((known, channel)) if known == address => channel.clone(),
            _ => {
                let channel = open(self.identity.dialer(), address).map_err(|error| {
                    Status::unavailable(format!("{address:?} is not a valid address: {error}"))
                })?;
                channels.insert(id, (address.clone(), channel.clone()));
                channel
            }
        };
        Ok(channel)
    }
}

fn open(dialer: &Dialer, address: &str) -> Result<Channel, tonic::transport::Error> {
    let endpoint = Dialer::endpoint(address)?
        .connect_timeout(CONNECT_TIMEOUT)
        .initial_stream_window_size(Http2Windows::NODES.stream)
        .initial_connection_window_size(Http2Windows::NODES.connection)
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT);
    Ok(dialer.connect_lazy(&endpoint))
}
