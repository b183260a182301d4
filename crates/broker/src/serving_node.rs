//! The node that serves a client: a broker, or a controller that serves admin clients on its listener (KIP-919).
//!
//! A controller uses the broker's handlers and authorization. Like a broker, it sends each change to the active
//! controller, which may be itself.

use std::sync::Arc;
use std::time::Duration;

use metadata::configs::NodeDefaults;
use protocol::BrokerId;
use replication::LargeCopyQueue;
use security::acl::Authorizer;
use security::delegation::DelegationTokenKey;
use tokio::sync::watch;
use tokio::time::Instant;
use transport::ListenerStores;

use crate::clients::memory::ClientMemoryPool;
use crate::clients::quotas::ClientQuotas;
use crate::config::ListenerConfig;
use crate::context::BrokerContext;
use crate::control_plane::controller_client::ControllerClient;
use crate::control_plane::session::MetadataImageStore;
use crate::monitoring::audit_queue::AuditQueue;
use crate::node_authorizer::NodeAuthorizer;

/// How long a controller relies on its ACLs and users after the active controller has confirmed them.
const CONFIRMED_FOR: Duration = Duration::from_secs(3);

/// The settings with which a controller serves admin clients.
#[derive(Clone, Debug)]
pub struct ControllerAdminConfig {
    /// `node.id`.
    pub node_id: BrokerId,
    /// The controller listener.
    pub listener: ListenerConfig,
    /// The stores of the node's TLS listeners.
    pub stores: Arc<ListenerStores>,
    /// The authorizer. Without one, every operation is allowed.
    pub authorizer: Option<Arc<Authorizer>>,
    /// `delegation.token.secret.key`.
    pub delegation_token_key: Option<DelegationTokenKey>,
    /// The node's static configuration.
    pub node_defaults: NodeDefaults,
    /// `connections.max.idle.ms`.
    pub idle: Duration,
    /// `socket.request.max.bytes`.
    pub socket_request_max_bytes: usize,
}

/// The quorum as one controller knows it, even without a majority.
#[derive(Clone, Debug, Default)]
pub struct KnownQuorum {
    /// The active controller.
    pub active: Option<BrokerId>,
    /// Each voter with the `host:port` of its listener.
    pub voters: Vec<(BrokerId, String)>,
}

/// The components with which a controller serves admin clients.
#[derive(Debug)]
pub struct ControllerContext {
    /// The static configuration.
    pub config: ControllerAdminConfig,
    /// The authorizer's settings that are in effect.
    pub authorizer: Arc<NodeAuthorizer>,
    /// The committed metadata.
    pub images: MetadataImageStore,
    /// The client for the active controller.
    pub controller: ControllerClient,
    /// Client quotas.
    pub quotas: ClientQuotas,
    /// The memory budget for requests.
    pub memory: ClientMemoryPool,
    /// The voters and the active controller.
    pub quorum: watch::Receiver<KnownQuorum>,
    /// The events that wait for the audit topic.
    pub audit_queue: AuditQueue,
}

/// The node that serves a client.
#[derive(Clone, Debug)]
pub enum ServingNode {
    /// A broker, which serves every API.
    Broker(Arc<BrokerContext>),
    /// A controller, which serves only the APIs that need no replica and no coordinator.
    Controller(Arc<ControllerContext>),
}

/// Evaluates an expression over the fields that both contexts have.
macro_rules! either {
    ($self:ident, |$node:ident| $value:expr) => {
        match $self {
            Self::Broker($node) => $value,
            Self::Controller($node) => $value,
        }
    };
}

impl ServingNode {
    pub(crate) fn id(&self) -> BrokerId {
        either!(self, |node| node.config.node_id)
    }

    /// The node's metadata.
    pub fn images(&self) -> &MetadataImageStore {
        either!(self, |node| &node.images)
    }

    /// The authorizer's settings that are in effect now, if there is one.
    pub fn authorizer(&self) -> Option<Arc<Authorizer>> {
        self.node_authorizer().at(&self.images().current())
    }

    /// The authorizer, for a caller that needs its settings again after the metadata has changed.
    pub fn node_authorizer(&self) -> &Arc<NodeAuthorizer> {
        either!(self, |node| &node.authorizer)
    }

    /// The metadata with everything that is committed, if the active controller confirms that in time.
    pub async fn committed_image(&self) -> Option<Arc<metadata::ClusterImage>> {
        self.controller().current_image().await.ok()
    }

    /// Client quotas.
    pub fn quotas(&self) -> &ClientQuotas {
        either!(self, |node| &node.quotas)
    }

    /// The memory budget for requests and responses.
    pub fn memory(&self) -> &ClientMemoryPool {
        either!(self, |node| &node.memory)
    }

    /// `socket.request.max.bytes`.
    pub fn max_request_bytes(&self) -> usize {
        either!(self, |node| node.config.socket_request_max_bytes)
    }

    pub(crate) fn controller(&self) -> &ControllerClient {
        either!(self, |node| &node.controller)
    }

    pub(crate) fn defaults(&self) -> &NodeDefaults {
        either!(self, |node| &node.config.node_defaults)
    }

    pub(crate) fn delegation_token_key(&self) -> Option<&DelegationTokenKey> {
        either!(self, |node| node.config.delegation_token_key.as_ref())
    }

    pub(crate) fn stores(&self) -> &Arc<ListenerStores> {
        match self {
            Self::Broker(node) => &node.config.node_security.stores,
            Self::Controller(node) => &node.config.stores,
        }
    }

    pub(crate) fn listeners(&self) -> &[ListenerConfig] {
        match self {
            Self::Broker(node) => &node.config.listeners,
            Self::Controller(node) => std::slice::from_ref(&node.config.listener),
        }
    }

    /// `connections.max.idle.ms`.
    pub fn idle_timeout(&self) -> Duration {
        match self {
            Self::Broker(node) => node.config.connections.idle,
            Self::Controller(node) => node.config.idle,
        }
    }

    /// The queue in which a connection's large reads and writes take turns.
    pub fn bulk_queue(&self) -> LargeCopyQueue {
        match self {
            Self::Broker(node) => node.replicas.bulk_queue().clone(),
            Self::Controller(_) => LargeCopyQueue::default(),
        }
    }

    /// Lets a controller catch up with the active one, so that it does not authorize with revoked ACLs or users. If that
    /// fails, its metadata becomes stale. A broker's heartbeats do this in the background.
    pub async fn confirm_metadata(&self) {
        let Self::Controller(node) = self else { return };
        let has_active = node.quorum.borrow().active.is_some();
        let until = Instant::now() + CONFIRMED_FOR;
        // The box keeps the call out of the state of every broker connection.
        if has_active
            && let Ok(image) = Box::pin(node.controller.current_image()).await
            && let Some(offset) = image.offset
        {
            node.images.confirm(offset, until);
        }
    }
}
