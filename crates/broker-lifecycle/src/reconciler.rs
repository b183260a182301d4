//! Connects the replicas to the rest of the broker: it supplies metadata images from the session, and this node's
//! identity for the replication streams.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use metadata::{ClusterImage, SlowDisks};
use protocol::grpc::v1::{DirectorySpace, DirectorySyncs, InternalHello, SizedReplica};
use protocol::{BrokerEpoch, BrokerId, DirectoryId, TopicPartition, wall_ms};
use replication::ReplicaManager;
use replication::streams::LocalBroker;
use storage::LogManager;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tracing::error;
use transport::Dialer;

use super::directory_state::LogDirBrokerEpochStates;
use super::disk_load;
use super::recovered::FailedReplicas;
use broker::control_plane::clock::ClusterClock;
use broker::control_plane::identity::NodeIdentity;
use broker::control_plane::session::{MetadataImageListener, MetadataImageStore};
use broker::peers::confirmation::LeaderConfirmation;

/// The maximum number of stray replicas that a heartbeat reports per log directory. The controller counts the others as
/// used space.
const REPORTED_STRAYS: usize = 100;
/// How often a broker with a slow disk syncs on its own, so that it notices the recovery without any traffic.
const SLOW_DISK_PROBE_INTERVAL: Duration = Duration::from_secs(5);

/// Applies metadata images to this broker's replicas.
pub(super) struct ReplicaReconciler {
    pub(super) identity: Arc<NodeIdentity>,
    pub(super) logs: Arc<LogManager>,
    pub(super) replicas: Arc<ReplicaManager>,
    pub(super) followers: LeaderConfirmation,
    /// The broker's metadata, if every client listener rejects requests once its ACLs or users are too old.
    pub(super) guarded_by: Option<MetadataImageStore>,
    pub(super) shutdown_requested: CancellationToken,
    pub(super) next_probe: parking_lot::Mutex<Instant>,
    pub(super) clock: ClusterClock,
    pub(super) failed_once: FailedReplicas,
    /// Whether the cluster id has been written to the log directories.
    pub(super) directories_named: AtomicBool,
    /// The registration state stored in the log directories: the last broker epoch, the applied metadata and the
    /// quorum's voters.
    pub(super) memory: Arc<LogDirBrokerEpochStates>,
}

impl ReplicaReconciler {
    /// Writes the cluster id to directories that this broker formatted before it first reached the quorum.
    async fn write_cluster_id(&self) {
        let Some(cluster_id) = self.identity.cluster_id().cloned() else {
            return;
        };
        let logs = Arc::clone(&self.logs);
        let named = tokio::task::spawn_blocking(move || logs.set_cluster_id(&cluster_id)).await;
        match named {
            Ok(Ok(())) => self.directories_named.store(true, Ordering::Relaxed),
            // The next image triggers a retry. Until then, the next start could mistake the directory for another
            // cluster's, and would reject it.
            Ok(Err(error)) => error!(%error, "the cluster id could not be written to the log directories"),
            Err(error) => error!(%error, "the cluster id could not be written to the log directories"),
        }
    }
}

impl MetadataImageListener for ReplicaReconciler {
    fn apply_image<'a>(
        &'a self,
        older: &'a ClusterImage,
        newer: Arc<ClusterImage>,
        epoch: BrokerEpoch,
    ) -> BoxFuture<'a, ()> {
        // Take the lease before the first await, so that a later resignation stops this image from granting leadership.
        let lease = self.replicas.lease();
        async move {
            if !self.directories_named.load(Ordering::Relaxed) {
                self.write_cluster_id().await;
            }
            let me = self.identity.node_id();
            if let Some(replicas) = self.memory.metadata().earlier_assignment(&newer) {
                self.replicas.set_earlier_assignment(replicas);
            }
            self.memory.note(me, &newer, epoch).await;
            self.replicas.apply_image_under(lease, older, newer, epoch).await;
        }
        .boxed()
    }

    fn resign_all(&self) {
        self.replicas.resign_all();
    }

    fn lead_without_controller<'a>(
        &'a self,
        expiry: Instant,
        on_expired: &'a (dyn Fn(bool) + Sync),
    ) -> BoxFuture<'a, ()> {
        let rejects_clients = || {
            self.guarded_by
                .as_ref()
                .is_some_and(MetadataImageStore::has_access_expired)
        };
        let on_round = move |is_working: bool| on_expired(is_working && !rejects_clients());
        self.followers
            .run(expiry, || self.is_disk_hung(), on_round)
            .boxed()
    }

    fn on_controller_contact(&self) {
        self.replicas.on_controller_contact();
    }

    fn directory_syncs(&self) -> Vec<DirectorySyncs> {
        self.logs
            .sync_totals()
            .into_iter()
            .map(disk_load::report)
            .collect()
    }

    fn slow_followers(&self) -> Vec<BrokerId> {
        self.replicas.slow_followers()
    }

    fn on_slow_disks(&self, slow: SlowDisks) {
        let (me, mut next_probe) = (self.identity.node_id(), self.next_probe.lock());
        if slow.directories.keys().any(|&(broker, _)| broker == me) && *next_probe <= Instant::now() {
            *next_probe = Instant::now() + SLOW_DISK_PROBE_INTERVAL;
            storage::probe_disks();
        }
        self.replicas.set_slow_disks(slow);
    }

    fn on_held_copies(&self, held: Vec<TopicPartition>) {
        self.replicas.set_held_copies(held);
    }

    fn slow_disks(&self) -> Arc<SlowDisks> {
        self.replicas.slow_disks()
    }

    fn plans_shutdown(&self) -> bool {
        self.shutdown_requested.is_cancelled()
    }

    fn failed_replicas(&self) -> Vec<TopicPartition> {
        self.replicas.failed_replicas()
    }

    fn offline_directories(&self) -> Vec<DirectoryId> {
        self.replicas.offline_directories()
    }

    fn full_directories(&self) -> Vec<DirectoryId> {
        self.replicas.full_directories()
    }

    fn is_disk_hung(&self) -> bool {
        let directories = || {
            self.logs
                .sync_totals()
                .into_iter()
                .map(|(_, totals)| totals.writes)
                .collect()
        };
        disk_load::is_hung(
            storage::longest_pending_write(),
            storage::since_slow_write(),
            directories,
        ) && self.replicas.image().brokers.len() > 1
    }

    fn directory_space(&self) -> Vec<DirectorySpace> {
        let sized = |(tp, bytes): (TopicPartition, u64)| SizedReplica {
            topic_id: tp.topic_id.to_vec().into(),
            partition: tp.partition.get(),
            bytes,
        };
        let directories = self.logs.space_above_reserve().into_iter();
        let space = directories.map(|(id, space)| DirectorySpace {
            directory_id: id.to_vec().into(),
            total_bytes: space.total_bytes,
            usable_bytes: space.usable_bytes,
            device: self.logs.device_of(id),
            strays: self
                .logs
                .reusable_strays(id, REPORTED_STRAYS)
                .into_iter()
                .map(sized)
                .collect(),
        });
        space.collect()
    }

    fn replica_sizes(&self) -> Vec<(TopicPartition, u64)> {
        self.logs.log_sizes()
    }

    fn failures(&self) -> watch::Receiver<u64> {
        self.replicas.failures()
    }

    fn recovered_replicas(&self) -> Vec<TopicPartition> {
        let (image, me) = (self.replicas.image(), self.replicas.broker_id());
        let is_leaderless = |tp| {
            let partition = image.partition(tp);
            partition.is_some_and(|known| known.leader.is_none() && known.replicas.contains(&me))
        };
        self.failed_once
            .recovered(&self.replicas.failed_replicas(), is_leaderless)
    }

    fn log_reports(&self) -> Vec<protocol::grpc::v1::ReplicaLogReport> {
        self.replicas.log_reports()
    }

    fn wall_clock_ms(&self) -> i64 {
        wall_ms()
    }

    fn on_cluster_clock(&self, cluster_ms: i64, round_trip: Duration) {
        self.clock.on_message(cluster_ms, round_trip);
    }
}

/// This broker's identity and epoch, for the replication handshake with leaders and followers.
pub(super) struct LocalBrokerIdentity {
    pub(super) identity: Arc<NodeIdentity>,
    pub(super) broker_epoch: watch::Receiver<Option<BrokerEpoch>>,
}

impl LocalBroker for LocalBrokerIdentity {
    fn hello(&self, expected: BrokerId) -> InternalHello {
        self.identity.hello(Some(expected))
    }

    fn check(&self, hello: &InternalHello) -> Result<(), Status> {
        Ok(self.identity.check(hello)?)
    }

    fn epoch(&self) -> Option<BrokerEpoch> {
        *self.broker_epoch.borrow()
    }

    fn dialer(&self) -> Dialer {
        self.identity.dialer().clone()
    }
}
