//! One controller's Raft node. It starts Raft on the log directory, reports the leader, and exposes the committed
//! state.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use metadata::ClusterImage;
use openraft::async_runtime::WatchReceiver;
use openraft::{Config, Instant as _, RaftMetrics, ServerState, SnapshotPolicy};
use protocol::features::METADATA_FLOOR;
use protocol::grpc::v1::MetadataRecord;
use protocol::grpc::v1::raft_server::RaftServer;
use protocol::{BrokerId, LeaderEpoch, Offset};
use security::acl::Authorizer;
use tokio::sync::watch;

use super::committed_log::CommittedLog;
use super::election_timer;
use super::log_store::LogStore;
use super::migration;
use super::network::{MAX_MESSAGE, RaftClientFactory};
use super::opening::{self, OpenedRaftStorage};
use super::service::RaftService;
use super::snapshot::SnapshotDirectory;
use super::start_error::RaftStartError;
use super::startup_users::StartupScramCredentials;
use super::types::{Raft, TypeConfig};
use super::voter_discovery::VoterDiscovery;
use super::voter_leases::VoterLeases;
use super::voters::VoterRegistry;
use crate::identity::NodeIdentity;
use crate::joins_quorum::BootstrapChecks;
use crate::migration_guard::MigrationGuard;

/// The leader lease duration of a sole voter, which in effect never expires.
const FOREVER: Duration = Duration::from_hours(100 * 365 * 24);
/// How long a stopping leader waits for its successor. The transfer needs only that its request has been sent.
const RESIGN_TIMEOUT: Duration = Duration::from_millis(300);
/// Name of the metadata log's directory within the log directory.
pub(super) const LOG_NAME: &str = "__cluster_metadata-0";

/// Raft's timeouts and limits.
#[derive(Clone, Debug)]
pub struct RaftSettings {
    /// The leader's heartbeat interval. Default 150 ms.
    pub heartbeat: Duration,
    /// The maximum time until an election is repeated, before that time grows. Default 500 ms.
    pub election_timeout: Duration,
    /// The maximum time without a heartbeat before a follower starts an election. Default 1000 ms.
    pub fetch_timeout: Duration,
    /// The number of entries between snapshots. Default 5000.
    pub snapshot_every: u64,
    /// Entries that stay in the log although a snapshot contains them, for followers and brokers that
    /// lag a little. With more than `snapshot_every`, the previous snapshot can stand in for a damaged one. Default 6000.
    pub keep_entries: u64,
}

impl RaftSettings {
    /// How long after a heartbeat a follower neither grants a vote nor starts an election.
    pub(super) fn lease(&self) -> Duration {
        self.fetch_timeout * 3 / 4
    }
}

impl Default for RaftSettings {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(150),
            election_timeout: Duration::from_millis(500),
            fetch_timeout: Duration::from_secs(1),
            snapshot_every: 5000,
            keep_entries: 6000,
        }
    }
}

/// The position of an entry in the metadata log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LogPosition {
    pub(crate) offset: Offset,
    pub(crate) epoch: LeaderEpoch,
}

/// This controller's current role in the quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RaftRole {
    /// The Raft term.
    pub(crate) epoch: LeaderEpoch,
    /// Whether this controller leads in that term.
    pub(crate) leading: bool,
    /// The leader and its address, if known.
    pub(crate) leader: Option<(BrokerId, String)>,
    /// The end of the leader's lease. No other controller can be elected before then, because a majority has recently
    /// acknowledged this one. Raft accepts no proposals afterwards. `None` if this controller does not lead, or no
    /// majority has responded yet.
    pub(crate) lease_until: Option<Instant>,
    /// Why Raft has stopped permanently, such as a failed disk or an entry that cannot be applied.
    pub(crate) failed: Option<String>,
}

/// The Raft node of one controller.
#[derive(Clone)]
pub(crate) struct RaftNode {
    pub(super) raft: Raft,
    store: LogStore,
    images: watch::Receiver<Arc<ClusterImage>>,
    service: RaftService,
    quorum_timeout: Duration,
    leases: Arc<VoterLeases>,
    pub(super) voters: Arc<VoterRegistry>,
    voter_discovery: VoterDiscovery,
    migration: MigrationGuard,
}

impl RaftNode {
    /// Starts Raft on `log_dir`. `voters` is the configured list, which is used to bootstrap a quorum and to locate its
    /// members. `address` is where others reach this controller. A sole voter bootstraps or leads its quorum
    /// immediately. Several voters find each other through their [`VoterDiscovery`]s, which the caller must run.
    pub(crate) async fn start(
        identity: Arc<NodeIdentity>,
        log_dir: &Path,
        (voters, address): (&[(BrokerId, String)], &str),
        checks: BootstrapChecks,
        settings: &RaftSettings,
        anonymous_authorizer: Option<&Authorizer>,
    ) -> Result<Self, RaftStartError> {
        let config = config(settings)?;
        let directory = log_dir.join(LOG_NAME);
        let opened = opening::open(&identity, &directory, (voters, address)).await?;
        if let Err(refused) = migration::check(&identity, &opened, anonymous_authorizer).await {
            let _ = opened.store.close().await;
            return Err(refused);
        }
        let OpenedRaftStorage {
            store,
            machine,
            voters,
            bootstrap_mode,
            activator,
            supersession,
            ..
        } = opened;
        let is_blank = store.is_blank() && machine.last_applied().is_none();
        let known = Arc::new(voters);
        let images = machine.watch();
        let leases = Arc::new(VoterLeases::new(settings.lease()));
        let network = RaftClientFactory::new(Arc::clone(&identity), Arc::clone(&known), Arc::clone(&leases));
        let own = known.own_raft_id();
        let raft = Raft::new(own, Arc::new(config), network, store.clone(), machine)
            .await
            .map_err(|error| RaftStartError::Raft(error.to_string()))?;
        let service = RaftService::new(
            Arc::clone(&identity),
            Arc::clone(&known),
            store.clone(),
            raft.clone(),
            images.clone(),
            SnapshotDirectory::new(directory),
        );
        let migration = identity.migration.clone();
        let voter_discovery = VoterDiscovery::new(
            (identity, bootstrap_mode, log_dir),
            checks,
            raft.clone(),
            store.clone(),
            Arc::clone(&known),
            images.clone(),
            (activator, supersession),
        );
        voter_discovery.start_if_sole_voter().await?;
        voter_discovery.may_campaign.send_replace(is_blank);
        supervision::spawn_essential(
            "election timer",
            election_timer::run(
                raft.clone(),
                settings.clone(),
                store.vote_writes(),
                voter_discovery.may_campaign.subscribe(),
            ),
        );
        Ok(Self {
            raft,
            store,
            images,
            service,
            quorum_timeout: settings.fetch_timeout * 2,
            leases,
            voters: known,
            voter_discovery,
            migration,
        })
    }

    /// Whether the migration is still ahead, and the whole log is applied already.
    pub(crate) fn awaits_only_migration(&self) -> bool {
        let applied = self.images.borrow().offset.map(|offset| offset.get() as u64);
        self.migration.is_pending() && applied == self.store.pointers().0.map(|last| last.index)
    }

    /// Stops Raft if a handshake shows a node of an old release before the migration. A leader migrates the cluster at once.
    pub(crate) async fn stop_at_old_release(self) {
        let (mut images, mut changes) = (self.images(), self.role_changes());
        let migrated = images.wait_for(|image| image.metadata_version() >= METADATA_FLOOR);
        let elected = async { while !self.role().leading && changes.changed().await {} };
        tokio::select! {
            biased;
            () = elected => return self.migration.end(),
            _ = migrated => return self.migration.end(),
            () = self.migration.refused() => {}
        }
        if let Err(error) = self.raft.try_shutdown().await {
            tracing::warn!(?error, "Raft did not stop cleanly");
        }
    }

    /// Returns the SCRAM users according to the whole metadata log, including entries that are not applied yet. `first`
    /// holds the initial credentials, which are used if the cluster has no metadata yet.
    pub(crate) async fn startup_users(&self, first: &[MetadataRecord]) -> StartupScramCredentials {
        let image = Arc::clone(&self.images.borrow());
        StartupScramCredentials::read(&self.store, &image, first).await
    }

    /// The component that probes the other voters.
    pub(crate) fn voter_discovery(&self) -> &VoterDiscovery {
        &self.voter_discovery
    }

    /// Watches the committed image.
    pub(crate) fn images(&self) -> watch::Receiver<Arc<ClusterImage>> {
        self.images.clone()
    }

    /// This controller's current role in the quorum.
    pub(crate) fn role(&self) -> RaftRole {
        let metrics = self.raft.metrics().borrow_watched().clone();
        // A controller that a quorum recovery left out does not count as a leader.
        let leading = metrics.state == ServerState::Leader && !self.voters.is_removed();
        // A controller that is not participating in the quorum only remembers a stale leader.
        let leader = metrics
            .current_leader
            .filter(|_| leading || self.voter_discovery.is_participating())
            .and_then(|id| self.name(&metrics, id))
            .map(|id| (id, self.voters.address(id)));
        let own = self.voters.own_raft_id();
        let mut voters = metrics.membership_config.membership().voter_ids();
        let is_sole_voter = voters.all(|voter| voter == own);
        let lease = self
            .leases
            .shortest(metrics.membership_config.membership().voter_ids());
        let acked = metrics.last_quorum_acked.as_ref();
        let lease_until = if !leading {
            None
        } else if is_sole_voter {
            Some(Instant::now() + FOREVER)
        } else {
            acked.and_then(|acked| (Instant::now() + lease).checked_sub(acked.elapsed()))
        };
        RaftRole {
            epoch: LeaderEpoch(i32::try_from(metrics.current_term).unwrap_or(i32::MAX)),
            leading,
            leader,
            lease_until,
            failed: metrics.running_state.err().map(|error| {
                let refusal = self.migration.refusal();
                refusal.map_or_else(
                    || error.to_string(),
                    |old| format!("{old}. This controller has not migrated the cluster"),
                )
            }),
        }
    }

    /// The node id for a Raft id; `None` if the log has not recorded it yet.
    pub(super) fn name(&self, metrics: &RaftMetrics<TypeConfig>, raft_id: u64) -> Option<BrokerId> {
        let members = metrics.membership_config.membership();
        let member = members.get_node(&raft_id);
        member
            .map(|member| self.voters.member(raft_id, member))
            .or_else(|| self.voters.name(raft_id))
    }

    /// How long a voter may go without responding before it counts as down: twice the fetch timeout.
    pub(super) fn quorum_timeout(&self) -> Duration {
        self.quorum_timeout
    }

    /// Subscribes to changes of anything that [`RaftNode::role`] reports.
    pub(crate) fn role_changes(&self) -> RaftRoleWatcher {
        RaftRoleWatcher {
            metrics: self.raft.metrics(),
        }
    }

    /// Returns a reader of committed entries, for sending them to brokers.
    pub(crate) fn committed(&self) -> CommittedLog {
        CommittedLog::new(self.store.clone())
    }

    /// The service that other controllers call.
    pub(crate) fn service(&self) -> RaftServer<RaftService> {
        RaftServer::new(self.service.clone())
            .max_decoding_message_size(MAX_MESSAGE)
            .max_encoding_message_size(MAX_MESSAGE)
    }

    /// Transfers the leadership before a shutdown, so that a raised fetch timeout does not lengthen a planned restart.
    /// The controller must no longer be active.
    pub(crate) async fn resign(&self) {
        let is_raised = self.quorum_timeout > RaftSettings::default().fetch_timeout * 2;
        if is_raised
            && self
                .role()
                .lease_until
                .is_some_and(|until| Instant::now() < until)
        {
            let deadline = tokio::time::Instant::now() + RESIGN_TIMEOUT;
            let _ = tokio::time::timeout_at(deadline, self.transfer_leadership(deadline)).await;
        }
    }

    /// Stops Raft and closes its log.
    pub(crate) async fn shutdown(&self) {
        self.service.close();
        self.store.end_timeout();
        if let Err(error) = self.raft.try_shutdown().await {
            tracing::warn!(?error, "Raft did not stop cleanly");
        }
        if let Err(error) = self.store.close().await {
            tracing::warn!(%error, "the metadata log did not close cleanly");
        }
    }
}

/// A subscription to changes of the [`RaftRole`].
pub(crate) struct RaftRoleWatcher {
    metrics: openraft::alias::WatchReceiverOf<TypeConfig, RaftMetrics<TypeConfig>>,
}

impl RaftRoleWatcher {
    /// Waits for a change. Returns false if Raft has stopped. Cancel safe.
    pub(crate) async fn changed(&mut self) -> bool {
        self.metrics.changed().await.is_ok()
    }
}

fn config(settings: &RaftSettings) -> Result<Config, RaftStartError> {
    let lease = settings.lease().as_millis() as u64;
    let config = Config {
        cluster_name: "__cluster_metadata".to_owned(),
        heartbeat_interval: settings.heartbeat.as_millis() as u64,
        // `election_timer` starts the elections. openraft uses this range for leadership transfers, and its upper
        // bound as the lease.
        enable_elect: false,
        election_timeout_min: lease / 2,
        election_timeout_max: lease,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(settings.snapshot_every),
        max_in_snapshot_log_to_keep: settings.keep_entries,
        enable_pre_vote: Some(true),
        // A restarted leader would otherwise campaign at once, without a pre-vote and despite `enable_elect`.
        enable_leader_restore: Some(false),
        // Let a controller whose disk was restored from a backup catch up. Otherwise the leader would stop when it sees
        // the shorter log, and the stale controller would vote for its successor. (Brokers reject a quorum that lacks
        // entries they have applied.)
        allow_log_reversion: Some(true),
        backoff: Some("50ms 100ms 200ms ...500ms".to_owned()),
        ..Config::default()
    };
    Ok(config.validate()?)
}
