//! Lazily opened connections to other brokers' inter-broker listeners.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use protocol::BrokerId;
use protocol::grpc::v1::InternalHello;
use protocol::grpc::v1::relay_client::RelayClient;
use protocol::grpc::v1::rest_client::RestClient;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;
use transport::{PeerChannel, Traffic};

use crate::control_plane::identity::NodeIdentity;
use crate::control_plane::session::MetadataImageStore;

/// The maximum response size. A read returns at least one whole batch, and `max.message.bytes` may allow a batch as
/// large as a 100 MiB produce request.
const RESPONSE_BYTES: usize = 101 << 20;
/// The most open watches at another broker. Each takes one of the connection's 1,024 streams, which other calls need too.
const MAX_WATCHES: usize = 768;

/// The connections to other brokers. Clones share them.
#[derive(Clone, Debug)]
pub struct PeerConnections {
    pub(crate) identity: Arc<NodeIdentity>,
    pub(crate) images: MetadataImageStore,
    watches: Arc<Mutex<BTreeMap<BrokerId, Arc<Semaphore>>>>,
}

impl PeerConnections {
    pub fn new(identity: Arc<NodeIdentity>, images: MetadataImageStore) -> Self {
        Self {
            identity,
            images,
            watches: Arc::default(),
        }
    }

    /// The right to keep a watch open at broker `id`, unless there are too many.
    pub(crate) fn place_for_watch(&self, id: BrokerId) -> Option<OwnedSemaphorePermit> {
        let mut watches = self.watches.lock();
        let places = watches
            .entry(id)
            .or_insert_with(|| Arc::new(Semaphore::new(MAX_WATCHES)));
        Arc::clone(places).try_acquire_owned().ok()
    }

    /// This node's handshake (hello) message for broker `id`.
    pub fn hello(&self, id: BrokerId) -> InternalHello {
        self.identity.hello(Some(id))
    }

    /// A gRPC client for forwarding requests to broker `id`, at its current address in the metadata.
    pub(crate) fn client(&self, id: BrokerId) -> Result<RelayClient<PeerChannel>, Status> {
        Ok(RelayClient::new(self.channel(id, Traffic::Relay)?).max_decoding_message_size(RESPONSE_BYTES))
    }

    /// Like [`Self::client`], for appends.
    pub(crate) fn append_client(&self, id: BrokerId) -> Result<RelayClient<PeerChannel>, Status> {
        Ok(RelayClient::new(self.channel(id, Traffic::ForwardedRecords)?))
    }

    /// A gRPC client for the REST Proxy API's calls to broker `id`.
    pub fn rest_client(&self, id: BrokerId) -> Result<RestClient<PeerChannel>, Status> {
        Ok(RestClient::new(self.channel(id, Traffic::Relay)?).max_decoding_message_size(RESPONSE_BYTES))
    }

    fn channel(&self, id: BrokerId, traffic: Traffic) -> Result<PeerChannel, Status> {
        let image = self.images.current();
        let broker = image
            .brokers
            .get(&id)
            .ok_or_else(|| Status::unavailable("the broker is not registered with the controller"))?;
        let channel = self.identity.dialer().channel(&broker.internal_address, traffic);
        channel.map_err(|error| Status::unavailable(error.to_string()))
    }
}
