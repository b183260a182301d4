//! Starts and stops a controller.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use metadata::ClusterImage;
use metadata::configs::{NodeDefaults, node_keys};
use protocol::grpc::v1::QuorumVoter;
use protocol::grpc::v1::broker_session_server::BrokerSessionServer;
use protocol::grpc::v1::controller_server::ControllerServer;
use protocol::grpc::v1::node_server::NodeServer;
use protocol::{BrokerId, ClusterId, IncarnationId};
use security::acl::Authorizer;
use storage::format::meta_properties;
use storage::format::meta_properties::MetaPropertiesError;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::service::{Routes, RoutesBuilder};
use transport::Dialer;

use crate::broker_lookups;
use crate::controller_service::ControllerService;
use crate::event_loop::{ActiveControllerView, EventLoop, EventLoopSettings};
use crate::first_credentials::{InitialScramCredentials, InitialScramCredentialsError};
use crate::identity::NodeIdentity;
use crate::imported_metadata::ImportedMetadata;
use crate::joins_quorum::{BootstrapChecks, StorageFormattingTrigger};
use crate::metric;
use crate::migration_guard::MigrationGuard;
use crate::node_service::NodeProbeService;
use crate::quorum_recovery::MetadataImageExportService;
use crate::raft::{RaftNode, RaftSettings, RaftStartError, StartupScramCredentials};
use crate::session_service::SessionService;

/// The maximum size of a request from a broker, in bytes.
const MAX_MESSAGE: usize = 16 << 20;

/// The configuration of a controller.
#[derive(Clone, Debug)]
pub struct ControllerConfig {
    /// The controller's `node.id`.
    pub node_id: BrokerId,
    /// The expected cluster id. `None` accepts the id stored in the log directory.
    pub cluster_id: Option<ClusterId>,
    /// The id of this run of the process.
    pub incarnation: IncarnationId,
    /// The formatted directory that holds the vote and the metadata log.
    pub log_dir: PathBuf,
    /// `controller.quorum.voters`: each voter's id and the `host:port` of its controller listener.
    pub voters: Vec<(BrokerId, String)>,
    /// `controller.quorum.bootstrap.servers`, as `host:port`. With manual formatting, they are used only if `voters` is empty.
    pub bootstrap_servers: Vec<String>,
    /// Whether an operator formats an empty `log_dir`, or the node formats it automatically.
    pub formatting: StorageFormattingTrigger,
    /// Problems in the node's configuration that forbid bootstrapping a new quorum. An existing quorum is not affected.
    pub bootstrap_blockers: Vec<String>,
    /// The `host:port` at which other nodes reach this controller.
    pub address: String,
    /// `broker.session.timeout.ms`.
    pub session_timeout: Duration,
    /// `leader.imbalance.check.interval.seconds`; `None` if `auto.leader.rebalance.enable=false`.
    pub rebalance_interval: Option<Duration>,
    /// The node's static configuration, which supplies topic defaults.
    pub defaults: NodeDefaults,
    /// Raft's timeouts and limits.
    pub raft: RaftSettings,
    /// Opens connections to other nodes.
    pub dialer: Dialer,
    /// The node's authorizer, if its controller listener authenticates nobody. The migration checks that it admits the brokers.
    pub anonymous_authorizer: Option<Authorizer>,
}

/// Why a controller did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The directory is not formatted. A controller never formats it automatically, because one that lost its disk must
    /// not come back empty and vote.
    #[error(
        "{log_dir} is not formatted. A controller is formatted once, by hand: run `ottla format --cluster-id \
         <ID>` with this node's configuration, then start again. If the cluster exists already, format with \
         --no-initial-controllers, and after the start run `ottla quorum add`, or `ottla quorum replace` for a lost \
         disk. If this controller has run before and its disk is intact, mount that \
         disk instead: a controller whose directory is formatted again counts as a new node and has no vote in \
         the quorum",
        log_dir = log_dir.display()
    )]
    NotFormatted {
        /// The directory.
        log_dir: PathBuf,
    },
    /// The directory belongs to another node or cluster, or its identity cannot be read.
    #[error(transparent)]
    Identity(#[from] MetaPropertiesError),
    /// The directory's `meta.properties` has no cluster id.
    #[error(
        "{log_dir} is formatted without a cluster id: run `ottla format --cluster-id <ID>`",
        log_dir = log_dir.display()
    )]
    NoClusterId {
        /// The directory.
        log_dir: PathBuf,
    },
    /// The credentials stored by `ottla format --add-scram` cannot be used.
    #[error(transparent)]
    FirstCredentials(#[from] InitialScramCredentialsError),
    /// The metadata stored by `ottla import kafka` cannot be used.
    #[error("cannot read the imported metadata")]
    ImportedMetadata(#[source] std::io::Error),
    /// Raft did not start.
    #[error(transparent)]
    Raft(#[from] RaftStartError),
}

/// The entry point for starting a controller. It has no state; a running controller is a [`ControllerHandle`].
#[derive(Debug)]
pub struct Controller;

impl Controller {
    /// Starts a controller on its formatted directory. The caller must serve [`ControllerHandle::routes`] on the
    /// controller listener immediately. The controller runs until `stop` is cancelled; then await
    /// [`ControllerHandle::stopped`].
    pub fn start(
        config: ControllerConfig,
        stop: CancellationToken,
    ) -> BoxFuture<'static, Result<ControllerHandle, StartError>> {
        // An `async fn` is compiled in the crate that polls it. The box keeps all of Raft out of the binary's crate.
        Box::pin(Self::start_components(config, stop))
    }

    async fn start_components(
        config: ControllerConfig,
        stop: CancellationToken,
    ) -> Result<ControllerHandle, StartError> {
        metric::describe();
        let identity = identify(
            (&config.log_dir, config.node_id, config.cluster_id.as_ref()),
            config.incarnation,
            config.dialer.clone(),
        );
        let identity = Arc::new(identity.await?);
        let log_dir = config.log_dir.clone();
        let first_credentials = tokio::task::spawn_blocking(move || InitialScramCredentials::load(&log_dir))
            .await
            .map_err(|error| RaftStartError::Storage(Box::new(error)))??;
        let log_dir = config.log_dir.clone();
        let imported = tokio::task::spawn_blocking(move || ImportedMetadata::load(&log_dir))
            .await
            .unwrap_or_else(|error| Err(error.into()))
            .map_err(StartError::ImportedMetadata)?;
        let (voters, servers) = if config.voters.is_empty() {
            let log_dir = config.log_dir.clone();
            let initial =
                tokio::task::spawn_blocking(move || crate::initial_controllers::load(&log_dir)).await;
            let initial = initial.unwrap_or_else(|error| Err(error.into()));
            (
                initial.map_err(|error| RaftStartError::Storage(Box::new(error)))?,
                config.bootstrap_servers,
            )
        } else {
            let mut servers = config.bootstrap_servers;
            servers.retain(|server| {
                config.formatting != StorageFormattingTrigger::Manual
                    && config.voters.iter().all(|(_, voter)| voter != server)
            });
            (config.voters, servers)
        };
        let node = RaftNode::start(
            Arc::clone(&identity),
            &config.log_dir,
            (&voters, &config.address),
            BootstrapChecks {
                servers,
                formatting: config.formatting,
                blockers: config.bootstrap_blockers,
            },
            &config.raft,
            config.anonymous_authorizer.as_ref(),
        )
        .await?;
        let startup_users = node.startup_users(first_credentials.records()).await;
        if let Some(imported) = imported.clone() {
            supervision::spawn_optional(
                "removal of imported metadata",
                imported.forget_after_bootstrap(config.log_dir.clone(), node.images()),
            );
        }
        let forgotten = first_credentials.clone();
        supervision::spawn_optional(
            "removal of first credentials",
            forgotten.forget_after_bootstrap(config.log_dir, node.images()),
        );
        let rack = config.defaults.value(node_keys::BROKER_RACK.name);
        let rack = rack.unwrap_or_default().trim().to_owned();
        let file_settings = metadata::configs::stored::file_settings(&config.defaults);
        let settings = EventLoopSettings {
            identity: Arc::clone(&identity),
            defaults: config.defaults,
            session_timeout: config.session_timeout,
            rebalance_interval: config.rebalance_interval,
            quorum_timeout: config.raft.fetch_timeout * 2,
            first_credentials,
            imported,
        };
        let (event_loop, events, watches) = EventLoop::new(node.clone(), settings);
        let mut routes = RoutesBuilder::default();
        let sessions = SessionService::new(
            Arc::clone(&identity),
            events.clone(),
            watches.active.clone(),
            node.images(),
            node.committed(),
            node.voter_discovery().advertised_voters(),
        );
        let requests = ControllerService::new(Arc::clone(&identity), node.clone(), events, &watches);
        routes
            .add_service(node.service())
            .add_service(MetadataImageExportService::server(
                Arc::clone(&identity),
                node.images(),
            ))
            .add_service(BrokerSessionServer::new(sessions).max_decoding_message_size(MAX_MESSAGE))
            .add_service(
                ControllerServer::new(requests)
                    .max_decoding_message_size(MAX_MESSAGE)
                    .max_encoding_message_size(MAX_MESSAGE),
            );
        supervision::spawn_essential(
            "voter discovery",
            node.voter_discovery().clone().run(stop.clone()),
        );
        supervision::spawn_optional(
            "migration guard",
            stop.clone()
                .run_until_cancelled_owned(node.clone().stop_at_old_release()),
        );
        supervision::spawn_essential("quorum membership", node.clone().follow_members(stop.clone()));
        let dialer = identity.dialer.clone();
        let lookups = broker_lookups::run(node.images(), move |address| {
            dialer.look_up_in_background(address);
        });
        supervision::spawn_optional(
            "broker name lookups",
            stop.clone().run_until_cancelled_owned(lookups),
        );
        let running = supervision::spawn_essential("controller event loop", {
            let node = node.clone();
            async move {
                event_loop.run(stop).await;
                node.resign().await;
                node.shutdown().await;
            }
        });
        Ok(ControllerHandle {
            node_service: NodeProbeService::new(
                Arc::clone(&identity),
                watches.active.clone(),
                node.voter_discovery().clone(),
                rack,
                file_settings,
            ),
            awaits_only_migration: node.awaits_only_migration(),
            waits: node.voter_discovery().waits(),
            awaits_brokers: node.voter_discovery().awaits_brokers(),
            voters: node.voter_discovery().advertised_voters(),
            identity,
            active: watches.active,
            images: node.images(),
            startup_users,
            routes: routes.routes(),
            running,
        })
    }
}

/// A running controller.
pub struct ControllerHandle {
    identity: Arc<NodeIdentity>,
    active: watch::Receiver<ActiveControllerView>,
    images: watch::Receiver<Arc<ClusterImage>>,
    startup_users: StartupScramCredentials,
    routes: Routes,
    node_service: NodeProbeService,
    awaits_only_migration: bool,
    waits: watch::Receiver<Option<String>>,
    awaits_brokers: watch::Receiver<bool>,
    voters: watch::Receiver<Vec<QuorumVoter>>,
    running: JoinHandle<()>,
}

impl fmt::Debug for ControllerHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ControllerHandle")
            .field("identity", &self.identity)
            .finish_non_exhaustive()
    }
}

impl ControllerHandle {
    /// This controller's identity.
    pub fn identity(&self) -> &Arc<NodeIdentity> {
        &self.identity
    }

    /// Watches which controller is active, as far as this one knows. `failed` is set when this controller's Raft has
    /// stopped permanently; the process should then exit with an error.
    pub fn active(&self) -> watch::Receiver<ActiveControllerView> {
        self.active.clone()
    }

    /// Watches why this controller has not joined a quorum, and what the operator can do. `None` if it has joined, or
    /// is only waiting for a majority.
    pub fn waits(&self) -> watch::Receiver<Option<String>> {
        self.waits.clone()
    }

    /// Watches whether this controller, rebuilt by `ottla quorum recover`, is only waiting for the brokers to accept
    /// the recovered quorum before it becomes active.
    pub fn awaits_brokers(&self) -> watch::Receiver<bool> {
        self.awaits_brokers.clone()
    }

    /// Whether this controller has started on a log from below the floor, and has applied all of it. It must then listen before it
    /// becomes active, so that brokers of an old release can stop the migration.
    pub fn awaits_only_migration(&self) -> bool {
        self.awaits_only_migration
    }

    /// Watches the voters and their addresses. The list is empty until the metadata log records them.
    pub fn voters(&self) -> watch::Receiver<Vec<QuorumVoter>> {
        self.voters.clone()
    }

    /// The SCRAM users against which other nodes authenticate until this controller's committed metadata image has
    /// caught up with its log.
    pub fn startup_users(&self) -> StartupScramCredentials {
        self.startup_users.clone()
    }

    /// Watches the committed metadata image.
    pub fn images(&self) -> watch::Receiver<Arc<ClusterImage>> {
        self.images.clone()
    }

    /// The gRPC routes that a controller serves on its listener: `Raft`, `BrokerSession`, `Controller` and `Node`.
    pub fn routes(&self) -> Routes {
        self.routes
            .clone()
            .add_service(NodeServer::new(self.node_service.clone()))
    }

    /// Waits until the controller has stopped and closed its log.
    pub async fn stopped(self) {
        if let Err(error) = self.running.await
            && error.is_panic()
        {
            std::panic::resume_unwind(error.into_panic());
        }
    }
}

/// Reads and validates the controller's identity from its formatted directory.
async fn identify(
    (log_dir, node_id, cluster_id): (&Path, BrokerId, Option<&ClusterId>),
    incarnation: IncarnationId,
    dialer: Dialer,
) -> Result<NodeIdentity, StartError> {
    let (dir, cluster_id) = (log_dir.to_owned(), cluster_id.cloned());
    let properties = tokio::task::spawn_blocking(move || {
        let Some(properties) = meta_properties::load(&dir)? else {
            return Err(StartError::NotFormatted { log_dir: dir });
        };
        properties.verify(&dir, cluster_id.as_ref(), node_id)?;
        Ok(properties)
    })
    .await
    .map_err(|error| RaftStartError::Storage(Box::new(error)))??;
    Ok(NodeIdentity {
        cluster_id: properties.cluster_id.ok_or_else(|| StartError::NoClusterId {
            log_dir: log_dir.to_owned(),
        })?,
        node_id,
        directory_id: properties.directory_id,
        incarnation,
        dialer,
        migration: MigrationGuard::default(),
    })
}
