//! Starts the replica manager and both sides of the replication streams.

use std::sync::Arc;

use memory_budget::Share;
use replication::streams::{FetcherManager, LeaderService, LocalBroker};
use replication::{RepairService, ReplicaFetcher, ReplicaManager, ReplicaManagerConfig};
use storage::LogManager;
use storage::hints::PersistentHighWatermarkCache;
use tiering::{TieredStorage, TieredStorageDependencies};
use tracing::warn;

use super::reconciler::LocalBrokerIdentity;
use super::start::CoreBrokerComponents;
use super::{StartError, recovered};
use broker::config::ReplicaSelector;
use broker::control_plane::directory_channel::AssignReplicasToDirsSender;
use broker::control_plane::isr_channel::ControllerIsrChannel;
use broker::peers::PeerConnections;
use broker::tiered_storage::{ControllerTierChannel, RelayTierPeers};

/// The name of the store for high watermark checkpoints, in the first log directory.
const HIGH_WATERMARK_CACHE_NAME: &str = "hints";

/// A broker's replication components. Replicas start to lead or follow when a metadata image assigns their roles.
pub(super) struct ReplicationComponents {
    pub(super) manager: Arc<ReplicaManager>,
    pub(super) fetchers: Arc<FetcherManager>,
    pub(super) leaders: LeaderService,
    pub(super) repairs: RepairService,
    pub(super) tiering: Arc<TieredStorage>,
}

impl ReplicationComponents {
    pub(super) async fn open(
        base: &CoreBrokerComponents,
        logs: &Arc<LogManager>,
    ) -> Result<Self, StartError> {
        let manager = open_manager(base, logs).await?;
        recovered::restore_reopened_replicas(logs, &manager);
        manager.set_directory_channel(Arc::new(AssignReplicasToDirsSender::new(
            base.config.node_id,
            base.broker_epoch.clone(),
            base.controller.clone(),
        )));
        let local: Arc<dyn LocalBroker> = Arc::new(LocalBrokerIdentity {
            identity: Arc::clone(&base.identity),
            broker_epoch: base.broker_epoch.clone(),
        });
        let fetchers = Arc::new(FetcherManager::new(
            Arc::clone(&local),
            manager.clone(),
            Share::ReplicaFetchers.bytes(),
        ));
        let followers: Arc<dyn ReplicaFetcher> = fetchers.clone();
        manager.set_fetcher(&followers);
        let repairs = manager.start_repairs(Arc::clone(&local));
        let mut leaders = LeaderService::new(local, manager.clone(), base.stop.child_token());
        if base.config.replica_selector == ReplicaSelector::RackAware {
            leaders = leaders.with_follower_fetching();
        }
        Ok(Self {
            tiering: start_tiering(base, logs, &manager)?,
            manager,
            fetchers,
            leaders,
            repairs,
        })
    }
}

fn start_tiering(
    base: &CoreBrokerComponents,
    logs: &Arc<LogManager>,
    replicas: &Arc<ReplicaManager>,
) -> Result<Arc<TieredStorage>, StartError> {
    let stop = base.stop.child_token();
    let channel = ControllerTierChannel::start(
        Arc::clone(replicas),
        base.broker_epoch.clone(),
        base.controller.clone(),
        stop.clone(),
    );
    let parts = TieredStorageDependencies {
        node_id: base.config.node_id,
        node: base.config.node_defaults.clone(),
        store: base.config.object_store.clone(),
        replicas: Arc::clone(replicas),
        logs: Arc::clone(logs),
        controller: Arc::new(channel),
        clock: Arc::new(base.clock.clone()),
    };
    let tiering = TieredStorage::start(parts, stop)?;
    let peers = PeerConnections::new(Arc::clone(&base.identity), base.images.clone());
    replicas.set_tiered_storage(Arc::new(RelayTierPeers(peers)), tiering.reader());
    Ok(tiering)
}

async fn open_manager(
    base: &CoreBrokerComponents,
    logs: &Arc<LogManager>,
) -> Result<Arc<ReplicaManager>, StartError> {
    let config = &base.config;
    let path = logs.first_dir().join(HIGH_WATERMARK_CACHE_NAME);
    let hints = tokio::task::spawn_blocking(move || PersistentHighWatermarkCache::open(&path)).await?;
    let hints = hints
        .inspect_err(|error| {
            warn!(%error, "high watermark checkpoints are unavailable; consumers will wait slightly \
             longer after a restart");
        })
        .ok();
    let isr_channel =
        ControllerIsrChannel::start(config.node_id, base.broker_epoch.clone(), base.controller.clone());
    Ok(ReplicaManager::new(
        ReplicaManagerConfig {
            broker_id: config.node_id,
            lag_max: config.replica_lag_time_max,
            append_threads: config.append_threads,
            read_threads: config.read_threads,
            node_defaults: config.node_defaults.clone(),
            hints,
        },
        Arc::clone(logs),
        Arc::new(isr_channel),
    )?)
}
