//! The parts of a broker that the operations in `service/` use.

use std::sync::Arc;

use protocol::BrokerEpoch;
use replication::{ReplicaManager, streams::DisconnectedLeaders};
use storage::LogManager;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::clients::connections::OpenConnections;
use crate::clients::memory::ClientMemoryPool;
use crate::clients::quotas::ClientQuotas;
use crate::clients::rejected_creations::RejectedCreationLog;
use crate::clients::telemetry::ClientTelemetry;
use crate::config::BrokerConfig;
use crate::control_plane::clock::ClusterClock;
use crate::control_plane::controller_client::ControllerClient;
use crate::control_plane::producer_ids::ProducerIdAllocator;
use crate::control_plane::session::MetadataImageStore;
use crate::coordinators::schema_writer::SchemaWriter;
use crate::coordinators::{GroupCoordinator, TransactionCoordinator};
use crate::mirroring::MirrorManager;
use crate::monitoring::activity::ActivityHistory;
use crate::monitoring::audit_queue::AuditQueue;
use crate::monitoring::diagnosis::BrokerDiagnostics;
use crate::monitoring::group_lag::LagHistory;
use crate::monitoring::recent_commits::RecentCommits;
use crate::monitoring::stats::BrokerStatsCache;
use crate::partitions::append::ProduceAppender;
use crate::partitions::fetch_session::FetchSessionCache;
use crate::peers::PeerConnections;
use crate::peers::shutdown::BrokerShutdownRequester;
use crate::schema_cache::SchemaCache;
use crate::share::SharePartitionManager;
use crate::tiered_storage::CommitHold;

/// The broker components that request handlers use.
#[derive(Debug)]
pub struct BrokerContext {
    /// The static configuration.
    pub config: Arc<BrokerConfig>,
    /// The authorizer's settings that are in effect.
    pub authorizer: Arc<crate::node_authorizer::NodeAuthorizer>,
    /// The broker's current metadata image.
    pub images: MetadataImageStore,
    /// The logs in this broker's directories.
    pub logs: Arc<LogManager>,
    /// The replicas on this broker.
    pub replicas: Arc<ReplicaManager>,
    /// The partition leaders to which this broker's replication streams recently broke.
    pub lost_leaders: DisconnectedLeaders,
    /// Logs why topics were not created automatically.
    pub rejected_creations: RejectedCreationLog,
    /// Validates and appends produced batches.
    pub appender: ProduceAppender,
    /// The client for the active controller.
    pub controller: ControllerClient,
    /// Ids for idempotent producers.
    pub producer_ids: ProducerIdAllocator,
    /// The group coordinator, which also locates groups on other brokers.
    pub groups: GroupCoordinator,
    /// The transaction coordinator, which also locates transactional ids on other brokers.
    pub transactions: TransactionCoordinator,
    /// This broker's copy of the schema registry.
    pub schemas: Arc<SchemaCache>,
    /// Changes the schema registry while this broker leads `_schemas`.
    pub schema_writer: Arc<SchemaWriter>,
    /// The mirror links.
    pub mirrors: Arc<MirrorManager>,
    /// Tiered storage.
    pub tiering: Arc<tiering::TieredStorage>,
    /// The writers of the Iceberg tables that belong to this broker.
    pub tables: Arc<tables::TableWriters>,
    /// Delays commit markers while the backup takes a cut.
    pub commit_hold: CommitHold,
    /// Connections to the inter-broker listeners of other brokers.
    pub peers: PeerConnections,
    /// Shuts down this broker or another one on request.
    pub shutdown: BrokerShutdownRequester,
    /// The broker epoch of the current registration with the controller. `None` before the first registration.
    pub broker_epoch: watch::Receiver<Option<BrokerEpoch>>,
    /// The open Kafka connections.
    pub connections: OpenConnections,
    /// Which redrive works on each partition of dead letters whose progress this broker coordinates.
    pub redrive_leases: crate::coordinators::redrive_leases::RedriveLeases,
    /// Client quotas.
    pub quotas: ClientQuotas,
    /// The metrics that clients push to this broker.
    pub telemetry: ClientTelemetry,
    /// The memory budget for client requests and responses.
    pub memory: ClientMemoryPool,
    /// Consumers' incremental fetch sessions.
    pub fetch_sessions: FetchSessionCache,
    /// Share sessions, and share groups' windows in the partitions that this broker leads.
    pub share: SharePartitionManager,
    /// Cached topic statistics and cluster health.
    pub figures: BrokerStatsCache,
    /// The data that this broker collects about itself for `ottla doctor`.
    pub diagnostics: BrokerDiagnostics,
    /// The lag history of the groups that this broker coordinates.
    pub lag_history: LagHistory,
    /// This broker's share of the cluster's throughput and lag over the last hour.
    pub activity: ActivityHistory,
    /// The events that wait for the audit topic.
    pub audit_queue: AuditQueue,
    /// Tells offset resets from consumers' commits, for the audit trail.
    pub recent_commits: RecentCommits,
    /// The local wall clock, checked against the time that a majority of the cluster's nodes report.
    pub clock: ClusterClock,
    /// When the broker started.
    pub started: Instant,
}
