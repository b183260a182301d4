//! The parts of a broker that the operations in `service/` use.

use std::sync::Arc;

use protocol::BrokerEpoch;
use replication::{ReplicaManager, streams::LostLeaders};
use storage::LogManager;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::client_memory::ClientMemory;
use crate::client_quotas::ClientQuotas;
use crate::clock::ClusterClock;
use crate::config::BrokerConfig;
use crate::controller_client::ControllerClient;
use crate::coordinators::{GroupCoordinator, TransactionCoordinator};
use crate::diagnosis::Diagnostics;
use crate::figures::Figures;
use crate::group_lag::LagHistory;
use crate::partitions::settings_cache::SettingsCache;
use crate::peers::Peers;
use crate::producer_ids::ProducerIds;
use crate::records::Validator;
use crate::session::ImageStore;
use crate::shutdown::NodeShutdown;

/// The parts of a broker that requests are answered with.
#[derive(Debug)]
pub struct BrokerContext {
    /// The static configuration.
    pub config: Arc<BrokerConfig>,
    /// The broker's image of the cluster.
    pub images: ImageStore,
    /// The logs in this broker's directories.
    pub logs: Arc<LogManager>,
    /// The replicas on this broker.
    pub replicas: Arc<ReplicaManager>,
    /// Leaders that this broker follows, or followed, and whose streams broke a moment ago.
    pub lost_leaders: LostLeaders,
    /// Judges the records that clients produce.
    pub validator: Validator,
    /// By what they are judged.
    pub(crate) topic_settings: SettingsCache,
    /// The active controller, wherever it is.
    pub controller: ControllerClient,
    /// Ids for idempotent producers.
    pub producer_ids: ProducerIds,
    /// Consumer groups: those of this broker, and the way to the others.
    pub groups: GroupCoordinator,
    /// Transactions: those that this broker coordinates, and the way to the others.
    pub transactions: TransactionCoordinator,
    /// The way to the internal ports of other brokers.
    pub(crate) peers: Peers,
    /// Ends brokers, this one and others.
    pub(crate) shutdown: NodeShutdown,
    /// The epoch of the current registration; `None` before the first.
    pub broker_epoch: watch::Receiver<Option<BrokerEpoch>>,
    /// How much clients may use of this broker.
    pub quotas: ClientQuotas,
    /// What the broker holds for clients.
    pub(crate) memory: ClientMemory,
    /// What those who look at the cluster are shown.
    pub(crate) figures: Figures,
    /// What `ottla doctor` is told.
    pub(crate) diagnostics: Diagnostics,
    /// How the groups of this broker have lagged.
    pub(crate) lag_history: LagHistory,
    /// This machine's clock beside the cluster's.
    pub clock: ClusterClock,
    /// When the broker started.
    pub started: Instant,
}
