//! Builds the response to `Admin.DiagnoseBroker`: the state of this broker and of its connections to the other nodes.

mod growth;
mod peers;
mod super_user_names;

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::Arc;

use futures::future::join_all;
use parking_lot::Mutex;
use protocol::grpc::v1::{
    DiagnoseBrokerResponse, DiskDiagnosis, FollowerWait, ListenerDiagnosis, SigningKeyStatus, StalledMove,
};
use protocol::wall_ms;
use replication::{LogDirectory, ReplicaManager};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use transport::{Certificate, ServerTls};

use crate::config::BrokerConfig;
use crate::config::advertised_host::falls_back_to_localhost;
use crate::control_plane::controller_client::ControllerLocator;
use crate::control_plane::identity::NodeIdentity;
use crate::control_plane::session::MetadataImageStore;
use crate::monitoring::stats::CachedResult;
use growth::DiskGrowthTracker;

/// Collects the facts about this broker that `ottla doctor` checks, such as disk usage, certificates and connections to
/// other nodes.
#[derive(Debug)]
pub struct BrokerDiagnostics {
    config: Arc<BrokerConfig>,
    images: MetadataImageStore,
    replicas: Arc<ReplicaManager>,
    identity: Arc<NodeIdentity>,
    locator: ControllerLocator,
    /// The TLS configuration of each client listener, by listener name.
    client_tls: HashMap<String, Arc<ServerTls>>,
    /// The state of the signing keys of each listener with OAUTHBEARER, by listener name.
    signing_keys: Mutex<HashMap<String, watch::Receiver<SigningKeyStatus>>>,
    /// The size history of each log directory.
    growth: Mutex<HashMap<PathBuf, DiskGrowthTracker>>,
    /// The cached diagnosis, so that concurrent callers do not each open connections to every node.
    last: CachedResult<Result<DiagnoseBrokerResponse, Status>>,
    /// Keeps concurrent diagnoses from occupying every read thread.
    checking_files: tokio::sync::Mutex<()>,
}

impl BrokerDiagnostics {
    pub fn new(
        config: Arc<BrokerConfig>,
        images: MetadataImageStore,
        replicas: Arc<ReplicaManager>,
        identity: Arc<NodeIdentity>,
        locator: ControllerLocator,
        client_tls: HashMap<String, Arc<ServerTls>>,
    ) -> Self {
        Self {
            config,
            images,
            replicas,
            identity,
            locator,
            client_tls,
            signing_keys: Mutex::default(),
            growth: Mutex::default(),
            checking_files: tokio::sync::Mutex::default(),
            last: CachedResult::default(),
        }
    }

    /// Includes the state of a listener's signing keys in later diagnoses.
    pub fn follow_signing_keys(&self, listener: &str, status: watch::Receiver<SigningKeyStatus>) {
        self.signing_keys.lock().insert(listener.to_owned(), status);
    }

    fn listeners(&self, config: &BrokerConfig) -> Vec<ListenerDiagnosis> {
        let signing_keys = self.signing_keys.lock();
        let listeners = config.advertised.iter().map(|endpoint| {
            let tls = self.client_tls.get(&endpoint.listener);
            ListenerDiagnosis {
                name: endpoint.listener.clone(),
                signing_keys: signing_keys
                    .get(&endpoint.listener)
                    .map(|status| status.borrow().clone()),
                claim_that_can_name_a_super_user: super_user_names::risky_claim(config, &endpoint.listener),
                falls_back_to_localhost: falls_back_to_localhost(endpoint, &config.listeners_without_host),
                certificate_seconds_left: tls.map(|tls| seconds_left(&tls.certificate())),
            }
        });
        listeners.collect()
    }

    /// The usage and growth of one log directory, for `ottla doctor`. `None` if the directory is offline.
    fn disk(&self, directory: &LogDirectory) -> Option<DiskDiagnosis> {
        let mut topics = BTreeMap::<&str, u64>::new();
        for log in directory.logs.iter().filter(|log| log.size_bytes > 0) {
            *topics.entry(log.topic.as_str()).or_default() += log.size_bytes;
        }
        // Operators cannot shrink or delete an internal topic, so one is named only if the disk holds nothing else.
        let is_user_topic =
            |topic| !matches!(topic, protocol::CONSUMER_OFFSETS | protocol::TRANSACTION_STATE);
        let largest = topics
            .into_iter()
            .max_by_key(|&(topic, bytes)| (is_user_topic(topic), bytes));
        let slow = self.replicas.slow_disks();
        let slow_sync = slow.directories.get(&(self.config.node_id, directory.id?));
        let loads = self.replicas.volume_loads(directory.id?);
        let stalled = self.replicas.stalled_moves(directory.id?).into_iter();
        let stalled = stalled.map(|moving| StalledMove {
            topic: moving.topic.to_string(),
            partition: moving.partition.get(),
            limit_bytes_per_second: moving.limit_bytes_per_second,
        });
        Some(DiskDiagnosis {
            stalled_moves: stalled.collect(),
            slow_sync_ms: slow_sync.map(|time| time.as_millis() as u64),
            is_broker_slow: slow.brokers.contains(&self.config.node_id),
            long_sync_share: loads.map(|loads| loads.logs.long_sync_share),
            read_share: loads.map(|loads| loads.logs.read_share),
            journal_volume_unused: directory.is_journal_volume_unused,
            journal_long_sync_share: loads.and_then(|loads| Some(loads.journal?.long_sync_share)),
            path: directory.path.display().to_string(),
            usable_bytes: directory.space.as_ref().ok()?.usable_bytes,
            growth_bytes_per_second: self
                .growth
                .lock()
                .get(&directory.path)
                .and_then(DiskGrowthTracker::bytes_per_second),
            largest_topic: largest.map(|(topic, _)| topic.to_owned()),
        })
    }

    /// Returns the facts about this broker that `ottla doctor` checks. The result is cached for one second.
    pub(crate) async fn diagnose(&self) -> Result<DiagnoseBrokerResponse, Status> {
        // This is not cached, because the caller may be about to restart the broker, which closes any removed files.
        let checking = self.checking_files.lock().await;
        self.replicas.check_files().await.map_err(|error| {
            Status::unavailable(format!(
                "the broker cannot check its segment files ({error}); read its log"
            ))
        })?;
        drop(checking);
        (*self.last.get(self.collect()).await).clone()
    }

    async fn collect(&self) -> Result<DiagnoseBrokerResponse, Status> {
        let config = &self.config;
        let (image, voters) = (self.images.current(), self.locator.quorum());
        let others = image.brokers.values().filter(|other| other.id != config.node_id);
        let identity = &self.identity;
        let (to_brokers, to_controllers) =
            (identity.dialer().to_brokers(), identity.dialer().to_controllers());
        let (process, directories, brokers, controllers) = tokio::join!(
            transport::own_process(storage::probe_disks()),
            self.replicas.log_directories(),
            join_all(others.map(|other| peers::check(
                identity,
                &to_brokers,
                other.id,
                &other.internal_address
            ))),
            join_all(voters.iter().map(|voter| peers::check(
                identity,
                &to_controllers,
                voter.id,
                &voter.address
            ))),
        );
        let directories = directories.map_err(|error| {
            Status::unavailable(format!("the broker cannot inspect its log directories: {error}"))
        })?;
        let (node, users) = (Arc::clone(config), image.scram_credentials.clone());
        let has_default_password =
            tokio::task::spawn_blocking(move || node.node_security.has_default_controller_password(&users))
                .await
                .map_err(|error| {
                    Status::unavailable(format!("the broker cannot check its login: {error}"))
                })?;
        let node_tls = config.node_security.brokers.tls.as_ref();
        let waits = self.replicas.follower_waits().into_iter();
        let waits = waits.map(|(follower, wait)| FollowerWait {
            broker_id: follower.get(),
            recent_share: wait.recent_share,
            is_copying: wait.is_copying,
        });
        Ok(DiagnoseBrokerResponse {
            // The service adds these.
            stalled_share_windows: Vec::new(),
            client_state: None,
            audit_topic: None,
            ignored_group_acls: 0,
            process: Some(process),
            listeners: self.listeners(config),
            disks: directories
                .iter()
                .filter_map(|directory| self.disk(directory))
                .collect(),
            brokers,
            controllers,
            follower_waits: waits.collect(),
            internal_port_bypasses_acls: has_default_password
                || (config.authorizer.is_some() && !config.node_security.is_authenticated()),
            node_certificate_seconds_left: node_tls.map(|tls| seconds_left(&tls.certificate())),
            node_certificate_issuer: node_tls.map(|tls| tls.certificate().issuer),
        })
    }

    /// Samples the size of each log directory until `stop` is cancelled. It uses the retention check interval, because
    /// logs only grow between retention checks.
    pub async fn sample_disks(&self, stop: CancellationToken) {
        let interval = self.config.retention_check;
        while stop.run_until_cancelled(sleep(interval)).await.is_some() {
            // If the disk threads are too busy, skip this sample.
            let directories = self.replicas.log_directories().await.unwrap_or_default();
            let mut growth = self.growth.lock();
            for directory in directories {
                let bytes = directory.logs.iter().map(|log| log.size_bytes).sum();
                growth
                    .entry(directory.path)
                    .or_default()
                    .note(Instant::now(), bytes);
            }
        }
    }
}

fn seconds_left(certificate: &Certificate) -> i64 {
    certificate.not_after - wall_ms() / 1000
}
