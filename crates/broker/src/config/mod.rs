//! A broker's typed and validated configuration.
//!
//! The binary builds it from the properties file, the environment and the command line, using the table in
//! `metadata::configs`. This crate does not parse properties.

pub mod advertised_host;
mod catalog;
mod connect;
mod console;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use metadata::Endpoint;
use metadata::configs::{NodeDefaults, ShareBrokerSettings, StreamsBrokerSettings};
use protocol::{BrokerId, ClusterId};
use security::acl::Authorizer;
use security::delegation::DelegationTokenKey;
use security::sasl::SaslSettings;
use security::tls::{ClientAuth, TlsSettings};
use transport::NodeSecurity;

use coordinator::group::{AssignorKind, MigrationPolicy};

pub use catalog::CatalogSettings;
pub use connect::ConnectCluster;
pub use console::{ConsoleAccess, ConsoleSettings};
pub use security::SecurityProtocol;
pub use server::listener::ConnectionLimits;
pub use transport::HostPort;

/// The configuration of one client listener: an entry of `listeners`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerConfig {
    /// The listener's name.
    pub name: String,
    /// The bind address.
    pub bind: HostPort,
    /// How its connections are protected.
    pub security_protocol: SecurityProtocol,
    /// The keys and certificates, for SSL and SASL_SSL.
    pub tls: Option<TlsSettings>,
    /// The SASL settings, for SASL_PLAINTEXT and SASL_SSL.
    pub sasl: Option<SaslSettings>,
}

/// An inter-broker listener that also serves clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InterBrokerListenerServingClients {
    /// Which clients this listener admits if its certificate also identifies the node to other brokers. Whether it does
    /// is known only once the key store has been read.
    pub with_node_certificates: InterBrokerListenerClientAccess,
}

/// Which clients may connect to an inter-broker listener whose TLS certificate also identifies the node to other
/// brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InterBrokerListenerClientAccess {
    /// Clients are admitted according to `ssl.client.auth`.
    AsConfigured,
    /// Clients need a certificate from the cluster's CA.
    CertificateRequired,
    /// No client is admitted, and the listener is not advertised.
    Rejected,
}

impl BrokerConfig {
    /// Sets how this node authenticates to other nodes, and restricts client access to the inter-broker listener if
    /// that authentication uses certificates.
    #[must_use]
    pub fn with_node_security(mut self, node_security: NodeSecurity) -> Self {
        let certified = self
            .shared_listener
            .filter(|_| node_security.brokers.has_node_certificate());
        match certified.map(|shared| shared.with_node_certificates) {
            None | Some(InterBrokerListenerClientAccess::AsConfigured) => {}
            Some(InterBrokerListenerClientAccess::CertificateRequired) => {
                if let Some(tls) = self.listeners.last_mut().and_then(|shared| shared.tls.as_mut()) {
                    tls.client_auth = ClientAuth::Required;
                }
            }
            Some(InterBrokerListenerClientAccess::Rejected) => {
                self.shared_listener = None;
                self.listeners.pop();
                self.advertised.pop();
            }
        }
        Self {
            node_security,
            ..self
        }
    }
}

/// One entry of `controller.quorum.voters`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControllerVoter {
    /// The controller's `node.id`.
    pub id: BrokerId,
    /// The address of the controller's listener.
    pub address: HostPort,
}

impl ControllerVoter {
    /// The placeholder id of a voter that is configured only by its address. A controller with any node id is accepted
    /// at that address.
    pub const UNKNOWN: BrokerId = BrokerId(-1);
}

/// Selects the replica that consumers fetch from (`replica.selector.class`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReplicaSelector {
    /// Always the leader.
    #[default]
    Leader,
    /// An in-sync replica in the consumer's rack, if there is one (KIP-392).
    RackAware,
}

/// The group coordinator's settings. All of them are Kafka's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSettings {
    /// `offsets.topic.num.partitions`.
    pub topic_partitions: i32,
    /// `offsets.topic.replication.factor`.
    pub topic_replication_factor: i32,
    /// `offsets.topic.segment.bytes`.
    pub topic_segment_bytes: u32,
    /// `offset.metadata.max.bytes`.
    pub offset_metadata_max_bytes: usize,
    /// `offsets.commit.timeout.ms`: the timeout for committing a coordinator's write.
    pub commit_timeout: Duration,
    /// `offsets.retention.check.interval.ms`.
    pub offsets_retention_check: Duration,
    /// `group.min.session.timeout.ms`.
    pub session_timeout_min: Duration,
    /// `group.max.session.timeout.ms`.
    pub session_timeout_max: Duration,
    /// `group.max.size`.
    pub max_size: usize,
    /// `group.initial.rebalance.delay.ms`.
    pub initial_rebalance_delay: Duration,
    /// The settings for groups that use the KIP-848 consumer protocol.
    pub consumer: ConsumerGroupSettings,
    /// The settings for share groups.
    pub share: ShareBrokerSettings,
    /// The settings for streams groups.
    pub streams: StreamsBrokerSettings,
}

/// The settings for KIP-848 consumer groups. All of them are Kafka's. The session timeout and heartbeat interval can
/// also be set per group: see [`metadata::configs::SessionAndHeartbeatOverrides`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerGroupSettings {
    /// `group.consumer.assignors`: the assignors that members may request. The first is the default.
    pub assignors: Vec<AssignorKind>,
    /// `group.consumer.session.timeout.ms`.
    pub session_timeout: Duration,
    /// `group.consumer.heartbeat.interval.ms`.
    pub heartbeat_interval: Duration,
    /// `group.consumer.max.size`.
    pub max_size: usize,
    /// `group.consumer.migration.policy`.
    pub migration: MigrationPolicy,
}

impl Default for ConsumerGroupSettings {
    /// Kafka's defaults.
    fn default() -> Self {
        Self {
            assignors: AssignorKind::ALL.to_vec(),
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_secs(5),
            max_size: i32::MAX as usize,
            migration: MigrationPolicy::default(),
        }
    }
}

impl Default for GroupSettings {
    /// Kafka's defaults.
    fn default() -> Self {
        Self {
            topic_partitions: 50,
            topic_replication_factor: 3,
            topic_segment_bytes: 100 << 20,
            offset_metadata_max_bytes: 4096,
            commit_timeout: Duration::from_secs(5),
            offsets_retention_check: Duration::from_secs(600),
            session_timeout_min: Duration::from_secs(6),
            session_timeout_max: Duration::from_mins(30),
            max_size: i32::MAX as usize,
            initial_rebalance_delay: Duration::from_secs(3),
            consumer: ConsumerGroupSettings::default(),
            share: ShareBrokerSettings::default(),
            streams: StreamsBrokerSettings::default(),
        }
    }
}

/// The settings of the transaction coordinator and its callers. All of them are Kafka's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionSettings {
    /// `transaction.state.log.num.partitions`.
    pub topic_partitions: i32,
    /// `transaction.state.log.replication.factor`.
    pub topic_replication_factor: i32,
    /// `transaction.state.log.min.isr`.
    pub topic_min_isr: i32,
    /// `transaction.state.log.segment.bytes`.
    pub topic_segment_bytes: u32,
    /// `transaction.max.timeout.ms`.
    pub max_timeout: Duration,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`.
    pub timeout_check: Duration,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`.
    pub expiration_check: Duration,
    /// The backoff for partition leaders' retries to the coordinator.
    pub join_backoff: AddPartitionsBackoff,
}

/// The backoff with which a partition leader retries a temporarily unavailable transaction coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AddPartitionsBackoff {
    /// `add.partitions.to.txn.retry.backoff.ms`: the delay between attempts.
    pub pause: Duration,
    /// `add.partitions.to.txn.retry.backoff.max.ms`: the total time for all attempts.
    pub limit: Duration,
}

impl Default for TransactionSettings {
    /// Kafka's defaults.
    fn default() -> Self {
        Self {
            topic_partitions: 50,
            topic_replication_factor: 3,
            topic_min_isr: 2,
            topic_segment_bytes: 100 << 20,
            max_timeout: Duration::from_mins(15),
            timeout_check: Duration::from_secs(10),
            expiration_check: Duration::from_secs(3600),
            join_backoff: AddPartitionsBackoff {
                pause: Duration::from_millis(20),
                limit: Duration::from_millis(100),
            },
        }
    }
}

/// The complete configuration of a broker.
#[derive(Clone, Debug)]
pub struct BrokerConfig {
    /// The object store for tiered topics (`ottla.tier.url` and its credentials).
    pub object_store: Option<tiering::StoreSettings>,
    /// The external catalog to which Iceberg tables are published.
    pub external_catalog: Option<CatalogSettings>,
    /// The Kafka Connect clusters that the console shows.
    pub connect_clusters: Vec<ConnectCluster>,
    /// `node.id`.
    pub node_id: BrokerId,
    /// The cluster that this broker must belong to. If `None`, the id comes from its log directories or the quorum.
    pub cluster_id: Option<ClusterId>,
    /// The listeners that serve clients.
    pub listeners: Vec<ListenerConfig>,
    /// `advertised.listeners`: one endpoint per listener. Port 0 means the port that the listener is bound to.
    pub advertised: Vec<Endpoint>,
    /// The listeners with no configured host. They advertise this machine's name, or `localhost`.
    pub listeners_without_host: Vec<String>,
    /// The bind address of the inter-broker listener.
    pub internal_listen: HostPort,
    /// Set if the inter-broker listener also serves clients. It is then the last entry of `listeners` and of
    /// `advertised`.
    pub shared_listener: Option<InterBrokerListenerServingClients>,
    /// How the cluster's nodes authenticate each other.
    pub node_security: NodeSecurity,
    /// The advertised address of the inter-broker listener. Port 0 means the port that it is bound to.
    pub internal_advertised: HostPort,
    /// `controller.quorum.voters`.
    pub controllers: Vec<ControllerVoter>,
    /// `log.dirs`.
    pub log_dirs: Vec<PathBuf>,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// `broker.heartbeat.interval.ms`.
    pub heartbeat_interval: Duration,
    /// `broker.session.timeout.ms`: after this long without contact with a controller, the broker considers itself
    /// fenced.
    pub session_timeout: Duration,
    /// How long a controlled shutdown waits for its leaderships to move.
    pub controlled_shutdown_timeout: Duration,
    /// How long a controlled shutdown is first delayed if it would leave a partition below `min.insync.replicas`.
    pub shutdown_min_isr_wait: Duration,
    /// `ottla.stale.metadata.grace.ms`.
    pub stale_metadata_grace: Duration,
    /// `replica.lag.time.max.ms`.
    pub replica_lag_time_max: Duration,
    /// `socket.request.max.bytes`: the largest Kafka frame.
    pub socket_request_max_bytes: usize,
    /// `max.incremental.fetch.session.cache.slots`: the maximum number of fetch sessions.
    pub fetch_session_slots: usize,
    /// `fetch.max.bytes`.
    pub fetch_max_bytes: usize,
    /// `ottla.client.memory.bytes`: the memory budget for client requests and responses. `None` selects the default.
    pub client_memory_bytes: Option<usize>,
    /// Limits on client connections.
    pub connections: ConnectionLimits,
    /// `auto.create.topics.enable`.
    pub auto_create_topics: bool,
    /// `replica.selector.class`.
    pub replica_selector: ReplicaSelector,
    /// The authorizer (`authorizer.class.name`). Without one, every operation is allowed.
    pub authorizer: Option<Arc<Authorizer>>,
    /// `delegation.token.secret.key`. Without it, delegation tokens are disabled.
    pub delegation_token_key: Option<DelegationTokenKey>,
    /// `telemetry.max.bytes`.
    pub telemetry_max_bytes: usize,
    /// `ottla.metrics.names.public`: whether metrics whose labels name topics and groups can be scraped without an ACL.
    pub metric_names_public: bool,
    /// `max.request.partition.size.limit`: the maximum number of partitions in a DescribeTopicPartitions response.
    pub max_partitions_described: usize,
    /// `ottla.batch.validation=header`: batches from clients are checked by header and CRC alone.
    pub batch_validation_header_only: bool,
    /// The settings of the web console, which the client listeners serve.
    pub console: ConsoleSettings,
    /// The group coordinator's settings.
    pub groups: GroupSettings,
    /// The transaction settings.
    pub transactions: TransactionSettings,
    /// The number of threads that append to the logs of each log directory.
    pub append_threads: usize,
    /// The number of threads that read logs.
    pub read_threads: usize,
    /// The number of flush threads, which limits concurrent direct flushes and writes of full buffers.
    pub flush_threads: usize,
    /// `log.retention.check.interval.ms`.
    pub retention_check: Duration,
    /// `ottla.journal.dir`.
    pub journal_dir: Option<PathBuf>,
    /// `num.recovery.threads.per.data.dir`.
    pub recovery_threads_per_dir: usize,
    /// This node's statically configured defaults for topic settings. Topic overrides and dynamic cluster-wide settings
    /// take precedence over them.
    pub node_defaults: NodeDefaults,
    /// Every statically configured key with its value as written, for DescribeConfigs.
    pub static_values: BTreeMap<String, String>,
}
