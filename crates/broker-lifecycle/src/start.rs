//! Broker startup: creates the components in dependency order.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use metadata::InternalTopicFactors;
use metadata::configs::node_keys;
use protocol::floor::ReleaseBelowFloor;
use protocol::{BrokerEpoch, DirectoryId, IncarnationId};
use storage::OpenError;
use storage::format::meta_properties::MetaPropertiesError;
use storage::fs::descriptors;
use supervision::spawn_restarting;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use transport::TlsError;

use super::Broker;
use super::disks::{OpenedLogDirs, known_cluster, record_registration};
use super::floor;
use super::monitors::{measure_lag, sample_activity, sample_disks};
use super::ports::BoundPorts;
use super::readiness::{StartupReplicaCatchUpState, follow_initial_sync};
use super::reconciler::ReplicaReconciler;
use super::recovered::FailedReplicas;
use super::replicas::ReplicationComponents;
use super::serving::ListenerContext;
use super::startup_ports::{OPENING, StartupHealthServer};
use broker::audit::topic::AuditTopicWriter;
use broker::clients::connections::OpenConnections;
use broker::clients::memory::ClientMemoryPool;
use broker::clients::quotas::ClientQuotas;
use broker::clients::telemetry::ClientSeries;
use broker::clients::telemetry::ClientTelemetry;
use broker::config::BrokerConfig;
use broker::context::BrokerContext;
use broker::control_plane::clock::ClusterClock;
use broker::control_plane::controller_client::{ControllerClient, ControllerLocator};
use broker::control_plane::identity::NodeIdentity;
use broker::control_plane::producer_ids::ProducerIdAllocator;
use broker::control_plane::session;
use broker::control_plane::session::{
    BrokerRegistrationInfo, MetadataImageStore, MetadataStore, SessionDependencies, SessionHandle,
    SessionStatus, SessionTimings,
};
use broker::coordinators::schema_writer::SchemaWriter;
use broker::coordinators::{
    GroupCoordinator, GroupCoordinatorDependencies, TransactionCoordinator,
    TransactionCoordinatorDependencies, measure_transactions,
};
use broker::metric_names;
use broker::mirroring::{MirrorDependencies, MirrorManager};
use broker::monitoring::activity::ActivityHistory;
use broker::monitoring::audit_queue::AuditQueue;
use broker::monitoring::diagnosis::BrokerDiagnostics;
use broker::monitoring::group_lag::LagHistory;
use broker::monitoring::kafka_partitions::KafkaPartitionSeries;
use broker::monitoring::recent_commits::RecentCommits;
use broker::monitoring::stats::BrokerStatsCache;
use broker::monitoring::stray_logs;
use broker::monitoring::topic_traffic::TopicTraffic;
use broker::monitoring::user_series::UserSeries;
use broker::node_authorizer::NodeAuthorizer;
use broker::partitions::append::ProduceAppender;
use broker::partitions::fetch_session::FetchSessionCache;
use broker::peers::PeerConnections;
use broker::peers::confirmation::LeaderConfirmation;
use broker::peers::shutdown::BrokerShutdownRequester;
use broker::relay::write_markers;
use broker::schema_cache::SchemaCache;
use broker::service::hanging_monitor;
use broker::service::schemas::follower;
use broker::serving_node::ServingNode;
use broker::share::SharePartitionManager;
use broker::tiered_storage::CommitHold;
use server::http;
use server::http::{MetricsPage, RemovableMetricSeries, SeriesKind};
use server::listener::BindError;

/// Why a broker could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The TLS stores that were set at runtime cannot be used.
    #[error(transparent)]
    Stores(#[from] transport::StoreChangeError),
    /// A port could not be bound.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// A listener's keys or certificates cannot be used.
    #[error("listener {listener}: {source}")]
    Tls {
        /// The listener's name.
        listener: String,
        /// The TLS error.
        #[source]
        source: TlsError,
    },
    /// A SASL listener cannot verify logins, for example because it has no keys for OAuth tokens.
    #[error("listener {listener}: {why}")]
    Login {
        /// The listener's name.
        listener: String,
        /// The reason why the listener cannot verify logins.
        why: String,
    },
    /// The log directories could not be opened, or are not this broker's.
    #[error(transparent)]
    Logs(#[from] OpenError),
    /// A log directory's identity could not be read.
    #[error(transparent)]
    Identity(#[from] MetaPropertiesError),
    /// The object store's configuration is invalid.
    #[error(transparent)]
    Tiering(#[from] tiering::StartError),
    /// A thread could not be spawned, or a socket's address could not be read.
    #[error("operating system error: {0}")]
    System(#[from] std::io::Error),
    /// The log directories are from below the floor, and a controller still runs an old release.
    #[error("{0}. This broker has changed nothing, so its earlier release can still start")]
    OldRelease(ReleaseBelowFloor),
    /// The node was asked to stop while it waited for the migration.
    #[error("the broker was stopped before it had opened its log directories")]
    Stopped,
    /// Opening the logs ended in a panic.
    #[error("opening the log directories failed: {0}")]
    Panicked(#[from] tokio::task::JoinError),
}

/// The components that the rest of the broker depends on.
pub(super) struct CoreBrokerComponents {
    pub(super) config: Arc<BrokerConfig>,
    pub(super) identity: Arc<NodeIdentity>,
    pub(super) locator: ControllerLocator,
    pub(super) images: MetadataImageStore,
    pub(super) metadata: Arc<MetadataStore>,
    pub(super) controller: ControllerClient,
    pub(super) broker_epoch: watch::Receiver<Option<BrokerEpoch>>,
    pub(super) clock: ClusterClock,
    pub(super) started: Instant,
    /// The token that stops the background tasks which must keep running until the logs are closed.
    pub(super) stop: CancellationToken,
}

impl Broker {
    /// Starts a broker. Returns once its ports are bound, its logs are open and it has begun to connect to the
    /// controller. `incarnation` identifies the process, and is shared with any controller in it. `metrics` renders the
    /// process's metrics. Log directories from below the floor first wait for the migration, or for `stop`.
    pub async fn start(
        config: BrokerConfig,
        incarnation: IncarnationId,
        metrics: MetricsPage,
        stop: &CancellationToken,
    ) -> Result<Self, StartError> {
        let started = Instant::now();
        metric_names::describe();
        let config = Arc::new(config);
        let ports = BoundPorts::bind(&config).await?;
        let cluster_id = known_cluster(&config).await?;
        let identity_with = |directory| {
            NodeIdentity::new(config.node_id, directory, incarnation, cluster_id.clone())
                .dialing(config.node_security.dialer())
        };
        let early = StartupHealthServer::new(metrics.clone(), identity_with(DirectoryId::ZERO));
        ports.serve_early(&early, &config)?;
        let directories = config.log_dirs.clone();
        if tokio::task::spawn_blocking(move || floor::are_below_floor(&directories)).await? {
            early.report(floor::WAITING);
            let waited = stop
                .run_until_cancelled(floor::wait(&config, early.identity()))
                .await;
            waited.ok_or(StartError::Stopped)??;
            early.report(OPENING);
        }

        let clock = ClusterClock::new();
        let disks = OpenedLogDirs::open(&config, cluster_id.clone(), clock.clone(), incarnation).await?;
        let identity = Arc::new(identity_with(disks.first_directory()));
        let (epoch, broker_epoch) = watch::channel(None);
        let base = CoreBrokerComponents::new(config, identity, (broker_epoch, &disks), clock, started);
        let replicas = ReplicationComponents::open(&base, &disks.logs).await?;
        let shutdown_requested = CancellationToken::new();
        let session = base.join_cluster(&disks, &replicas, &ports, epoch, &shutdown_requested);
        let context = base.coordinate(&disks, &replicas, &ports, &shutdown_requested);

        // The real servers take over the ports from here.
        drop(early);
        let open = watch::Sender::new(false);
        let serving = ListenerContext {
            metrics: base.measure(&context, metrics),
            status: session.status(),
            open: open.subscribe(),
            initial_sync: base.watch_initial_sync(&context, open.subscribe()),
            context: Arc::clone(&context),
        };
        base.run_maintenance(&disks);
        supervision::spawn_essential(
            "broker status",
            follow_status(
                open,
                session.status(),
                Arc::clone(&context),
                base.stop.child_token(),
            ),
        );
        let ports = serving.start(ports, &base, replicas.leaders, replicas.repairs)?;
        // A weak reference avoids a cycle, because the replicas own the logs.
        let bounds = Arc::downgrade(&replicas.manager);
        disks
            .logs
            .background(move |tp| bounds.upgrade()?.cleanup_bounds(tp))?;
        let node = ServingNode::Broker(Arc::clone(&context));
        Ok(Self {
            audit: AuditTopicWriter::start(node, context.peers.clone(), &context.config.log_dirs),
            context,
            session,
            logs: disks.logs,
            replicas: replicas.manager,
            fetchers: replicas.fetchers,
            ports,
            shutdown_requested,
            stop: base.stop.drop_guard(),
        })
    }
}

impl CoreBrokerComponents {
    fn new(
        config: Arc<BrokerConfig>,
        identity: Arc<NodeIdentity>,
        (broker_epoch, disks): (watch::Receiver<Option<BrokerEpoch>>, &OpenedLogDirs),
        clock: ClusterClock,
        started: Instant,
    ) -> Self {
        let voters = Arc::clone(disks.memory.voters());
        let locator =
            ControllerLocator::with_voter_cache(Arc::clone(&identity), config.controllers.clone(), voters);
        let images = MetadataImageStore::new().with_access_grace(config.stale_metadata_grace);
        Self {
            controller: ControllerClient::new(locator.clone(), images.clone()),
            config,
            identity,
            locator,
            images,
            metadata: Arc::clone(disks.memory.metadata()),
            broker_epoch,
            clock,
            started,
            stop: CancellationToken::new(),
        }
    }

    /// Starts the session with the active controller. `epoch` receives the broker epoch of each registration.
    fn join_cluster(
        &self,
        disks: &OpenedLogDirs,
        replicas: &ReplicationComponents,
        ports: &BoundPorts,
        epoch: watch::Sender<Option<BrokerEpoch>>,
        shutdown_requested: &CancellationToken,
    ) -> SessionHandle {
        let mut logins = self.config.listeners.iter().map(|listener| &listener.sasl);
        let is_guarded = self.config.authorizer.is_some()
            || logins.all(|sasl| matches!(sasl, Some(sasl) if sasl.uses_cluster_users()));
        let reconciler = ReplicaReconciler {
            followers: self.followers(replicas),
            guarded_by: is_guarded.then(|| self.images.clone()),
            shutdown_requested: shutdown_requested.clone(),
            next_probe: self.started.into(),
            identity: Arc::clone(&self.identity),
            logs: Arc::clone(&disks.logs),
            replicas: Arc::clone(&replicas.manager),
            clock: self.clock.clone(),
            failed_once: FailedReplicas::default(),
            directories_named: AtomicBool::new(false),
            memory: Arc::clone(&disks.memory),
        };
        let parts = SessionDependencies {
            identity: Arc::clone(&self.identity),
            registration_info: self.registration_info(disks, ports),
            timings: reconciler.followers.timings,
            locator: self.locator.clone(),
            images: self.images.clone(),
            consumer: Arc::new(reconciler),
            broker_epoch: epoch,
            store: Arc::clone(&self.metadata),
        };
        session::start(parts, self.stop.child_token())
    }

    fn followers(&self, replicas: &ReplicationComponents) -> LeaderConfirmation {
        LeaderConfirmation {
            peers: PeerConnections::new(Arc::clone(&self.identity), self.images.clone()),
            replicas: Arc::clone(&replicas.manager),
            timings: SessionTimings {
                heartbeat: self.config.heartbeat_interval,
                timeout: self.config.session_timeout,
            },
        }
    }

    /// The details that the broker sends when it registers.
    fn registration_info(&self, disks: &OpenedLogDirs, ports: &BoundPorts) -> BrokerRegistrationInfo {
        let (config, report) = (&self.config, &disks.report);
        let log_dirs = disks.logs.online_directories();
        BrokerRegistrationInfo {
            listeners: ports.advertised(&config.advertised),
            internal_address: ports.internal_address(&config.internal_advertised),
            rack: config.rack.clone(),
            log_dir_epochs: disks.memory.epochs_of(&log_dirs),
            log_dir_runs: disks.memory.runs_of(&log_dirs),
            may_not_record_epoch: disks.memory.may_not_record_epoch(),
            log_dirs,
            unusable_log_dirs: disks.logs.unusable_directories(),
            max_replicas: descriptors::raise_limit()
                .map(|limit| u32::try_from(descriptors::room_for_replicas(limit)).unwrap_or(u32::MAX)),
            may_have_lost_data: !report.clean && !report.same_boot,
            is_unclean_start: report.previous_broker_epoch.is_none() && !report.has_begun_shutdown,
            has_copied_log_dir: report.has_unclean_copy,
            static_flush_messages: config
                .node_defaults
                .value(node_keys::LOG_FLUSH_INTERVAL_MESSAGES.name)
                .and_then(|value| value.trim().parse().ok()),
            file_settings: metadata::configs::stored::file_settings(&config.node_defaults),
            internal_topic_factors: InternalTopicFactors::of_broker(&config.node_defaults),
            damaged: report.damaged.clone(),
        }
    }

    /// Starts the coordinators and assembles the context that request handlers use.
    fn coordinate(
        &self,
        disks: &OpenedLogDirs,
        replicas: &ReplicationComponents,
        ports: &BoundPorts,
        shutdown_requested: &CancellationToken,
    ) -> Arc<BrokerContext> {
        let groups = GroupCoordinatorDependencies {
            images: self.images.clone(),
            replicas: Arc::clone(&replicas.manager),
            controller: self.controller.clone(),
            followers: self.followers(replicas),
            settings: self.config.groups.clone(),
            clock: self.clock.clone(),
            started: self.started,
        };
        let schemas = Arc::new(SchemaCache::new());
        let schema_writer = Arc::new(SchemaWriter::new(Arc::clone(&schemas), &groups));
        let transactions = TransactionCoordinatorDependencies {
            images: self.images.clone(),
            replicas: Arc::clone(&replicas.manager),
            controller: self.controller.clone(),
            followers: groups.followers.clone(),
            settings: self.config.transactions.clone(),
            clock: self.clock.clone(),
            started: self.started,
        };
        let (transactions, marker_orders) =
            TransactionCoordinator::start(transactions, self.stop.child_token());
        let (me, peers) = (
            self.config.node_id,
            PeerConnections::new(Arc::clone(&self.identity), self.images.clone()),
        );
        let client_memory = self.config.client_memory_bytes.unwrap_or_else(|| {
            memory_budget::client_bytes(memory_budget::limit(), self.config.object_store.is_some())
        });
        let memory = ClientMemoryPool::new(client_memory);
        let groups = GroupCoordinator::start(groups, self.stop.child_token());
        let authorizer = NodeAuthorizer::of_broker(me, self.config.authorizer.clone());
        let mirrors = MirrorDependencies {
            config: Arc::clone(&self.config),
            authorizer: Arc::clone(&authorizer),
            schemas: Arc::clone(&schemas),
            node_id: me,
            images: self.images.clone(),
            replicas: Arc::clone(&replicas.manager),
            tiering: Arc::clone(&replicas.tiering),
            controller: self.controller.clone(),
            peers: peers.clone(),
            groups: groups.clone(),
            transactions: transactions.clone(),
            node_defaults: self.config.node_defaults.clone(),
        };
        let tiering = Arc::clone(&replicas.tiering);
        let context = Arc::new(BrokerContext {
            authorizer,
            rejected_creations: broker::clients::rejected_creations::RejectedCreationLog::default(),
            tiering,
            tables: Arc::default(),
            commit_hold: CommitHold::default(),
            shutdown: BrokerShutdownRequester::new(me, peers.clone(), shutdown_requested.clone()),
            mirrors: MirrorManager::start(mirrors, self.stop.child_token()),
            groups,
            transactions,
            peers,
            producer_ids: ProducerIdAllocator::start(me, self.broker_epoch.clone(), self.controller.clone()),
            config: Arc::clone(&self.config),
            quotas: ClientQuotas::new(self.images.clone()),
            telemetry: ClientTelemetry::new(self.images.clone(), self.config.telemetry_max_bytes),
            memory: memory.clone(),
            fetch_sessions: FetchSessionCache::new(
                self.config.fetch_session_slots,
                memory_budget::fetch_session_bytes(client_memory),
            ),
            share: SharePartitionManager::new(
                Arc::clone(&self.config),
                self.images.clone(),
                self.stop.child_token(),
            ),
            figures: BrokerStatsCache::default(),
            diagnostics: BrokerDiagnostics::new(
                Arc::clone(&self.config),
                self.images.clone(),
                Arc::clone(&replicas.manager),
                Arc::clone(&self.identity),
                self.locator.clone(),
                ports.client_tls(),
            ),
            connections: OpenConnections::default(),
            redrive_leases: broker::coordinators::redrive_leases::RedriveLeases::default(),
            lag_history: LagHistory::default(),
            activity: ActivityHistory::default(),
            audit_queue: AuditQueue::default(),
            recent_commits: RecentCommits::default(),
            schemas: Arc::clone(&schemas),
            schema_writer,
            images: self.images.clone(),
            logs: Arc::clone(&disks.logs),
            replicas: Arc::clone(&replicas.manager),
            lost_leaders: replicas.fetchers.lost_leaders(),
            appender: ProduceAppender::new(
                Arc::clone(&self.config),
                Arc::clone(&replicas.manager),
                self.clock.clone(),
                schemas,
                memory,
            ),
            controller: self.controller.clone(),
            broker_epoch: self.broker_epoch.clone(),
            clock: self.clock.clone(),
            started: self.started,
        });
        let markers = write_markers(Arc::clone(&context), marker_orders, self.stop.child_token());
        supervision::spawn_essential("transaction markers", markers);
        let (broker, stop) = (|| Arc::clone(&context), || self.stop.child_token());
        if context.tiering.has_store() {
            spawn_restarting(
                "backup of groups",
                stop(),
                broker(),
                broker::service::backup::back_up_groups,
            );
            spawn_restarting("backup", stop(), broker(), broker::service::backup::back_up);
        }
        spawn_restarting("tables", stop(), broker(), broker::service::tables::write);
        spawn_restarting("cordons", stop(), broker(), broker::cordons::follow);
        spawn_restarting("schema follower", stop(), broker(), follower::follow);
        context
    }

    /// Starts the tasks that periodically sample metrics, and returns the `/metrics` page.
    fn measure(&self, context: &Arc<BrokerContext>, mut metrics: MetricsPage) -> MetricsPage {
        let (lags, stray_series) = (RemovableMetricSeries::default(), RemovableMetricSeries::default());
        let (broker, stop) = (|| Arc::clone(context), || self.stop.child_token());
        spawn_restarting(
            "metrics upkeep",
            stop(),
            (metrics.clone(), stop()),
            |(metrics, stop)| http::run_maintenance(metrics, stop),
        );
        let input = || (broker(), stop());
        spawn_restarting("client memory metrics", stop(), input(), |(broker, stop)| {
            broker.memory.clone().measure(stop)
        });
        spawn_restarting("fetch sessions", stop(), input(), |(broker, stop)| {
            broker.fetch_sessions.clone().maintain(stop)
        });
        spawn_restarting("transaction metrics", stop(), input(), |(broker, stop)| {
            measure_transactions(broker.transactions.clone(), broker.clock.clone(), stop)
        });
        spawn_restarting("hanging transactions", stop(), input(), |(broker, stop)| {
            hanging_monitor::watch(broker, stop)
        });
        let (series, page) = (lags.clone(), metrics.clone());
        spawn_restarting("consumer lag", stop(), input(), move |(broker, stop)| {
            let budget = page.budget(SeriesKind::Groups);
            measure_lag(broker, series.clone(), budget, page.has_kafka_names(), stop)
        });
        spawn_restarting("disk growth", stop(), input(), |(broker, stop)| {
            sample_disks(broker, stop)
        });
        spawn_restarting("activity history", stop(), broker(), sample_activity);
        let (series, page) = (stray_series.clone(), metrics.clone());
        spawn_restarting("stray metrics", stop(), input(), move |(broker, stop)| {
            let budget = page.budget(SeriesKind::Strays);
            stray_logs::show(Arc::clone(&broker.replicas), series.clone(), budget, stop)
        });
        let traffic = TopicTraffic::new(Arc::clone(&context.replicas));
        if metrics.has_kafka_names() {
            let budget = metrics.budget(SeriesKind::Partitions);
            metrics = metrics.with(KafkaPartitionSeries(Arc::clone(&context.replicas), budget));
        }
        let clients = ClientSeries(context.telemetry.clone(), metrics.budget(SeriesKind::Clients));
        let tables = broker::service::tables::TableSeries(broker(), metrics.budget(SeriesKind::Tables));
        let users = UserSeries(
            Arc::clone(&context.quotas.users),
            metrics.budget(SeriesKind::Users),
        );
        metrics
            .with(lags)
            .with(stray_series)
            .with(traffic)
            .with(clients)
            .with(tables)
            .with(users)
    }

    /// Starts tracking whether this broker's replicas have rejoined the ISR since startup, and subscribes to the
    /// result.
    fn watch_initial_sync(
        &self,
        context: &Arc<BrokerContext>,
        open: watch::Receiver<bool>,
    ) -> watch::Receiver<StartupReplicaCatchUpState> {
        let (sync, watched) = watch::channel(StartupReplicaCatchUpState::NotStarted);
        let following = follow_initial_sync(Arc::clone(context), open, sync);
        supervision::spawn_essential(
            "readiness",
            self.stop.child_token().run_until_cancelled_owned(following),
        );
        watched
    }

    /// Starts the background tasks that keep the metadata and registration state in the log directories up to date.
    fn run_maintenance(&self, disks: &OpenedLogDirs) {
        let registered = self.broker_epoch.clone();
        let stored = record_registration(Arc::clone(&disks.logs), registered, self.stop.child_token());
        supervision::spawn_essential("registration record", stored);
        let memory = Arc::clone(&disks.memory);
        supervision::spawn_essential(
            "log directory state",
            memory.run_maintenance(self.stop.child_token()),
        );
    }
}

/// Follows the status of the controller session: lets clients connect when the broker first becomes ready, and updates
/// the broker's status gauges.
async fn follow_status(
    open: watch::Sender<bool>,
    mut status: watch::Receiver<SessionStatus>,
    context: Arc<BrokerContext>,
    stop: CancellationToken,
) {
    let mut images = context.images.subscribe();
    loop {
        let image = Arc::clone(&images.borrow_and_update());
        // A heartbeat response can overtake the entry that unfences the broker. The first clients would then not find it in Metadata.
        let is_listed = image
            .brokers
            .get(&context.config.node_id)
            .is_some_and(|broker| !broker.fenced);
        let ready = status.borrow_and_update().is_ready() && (is_listed || *open.borrow());
        if ready
            && !*open.borrow()
            && stop
                .run_until_cancelled(context.tiering.admit_writes())
                .await
                .is_none()
        {
            return;
        }
        metrics::gauge!(metric_names::BROKER_READY).set(f64::from(u8::from(ready)));
        metrics::gauge!(metric_names::METADATA_APPLIED_OFFSET)
            .set(image.offset.map_or(-1.0, |offset| offset.get() as f64));
        if ready && !open.send_replace(true) {
            tracing::info!(
                after_ms = context.started.elapsed().as_millis() as u64,
                "broker is ready"
            );
        }
        tokio::select! {
            () = stop.cancelled() => return,
            changed = status.changed() => if changed.is_err() { return },
            changed = images.changed() => if changed.is_err() { return },
        }
    }
}
