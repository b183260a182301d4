//! The transaction coordinator's interface for request handlers and partition leaders: routes a request to the
//! transactional id's shard (the coordinator state for its `__transaction_state` partition) and awaits the response.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use coordinator::runtime::{self, ShardRegistry, placement};
use coordinator::transaction::{
    TransactionConfig, TransactionReply, TransactionRequest, TransactionShard, TransactionStats,
    WriteTxnMarkersCommand,
};
use coordinator::transaction_runtime::TransactionConfigPublisher;
use metadata::ClusterImage;
use metadata::configs::{node_keys, topic_keys};
use protocol::{BrokerId, ErrorCode, TRANSACTION_STATE};
use replication::ReplicaManager;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use super::groups::CoordinatorLookupResult;
use super::internal_topic::{InternalTopic, InternalTopicSpec};
use super::leadership::{LeadershipCheck, StaleCoordinatorResponseSeverity};
use crate::config::TransactionSettings;
use crate::control_plane::clock::ClusterClock;
use crate::control_plane::controller_client::ControllerClient;
use crate::control_plane::session::MetadataImageStore;
use crate::peers::confirmation::LeaderConfirmation;

/// The timeout for committing a transaction state change. The client then gets a retriable error.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of signals over which the transactional ids are spread. Ids that share one only cause each other a retry.
const MARKER_SIGNALS: usize = 1024;

/// The dependencies of the transaction coordinator.
#[derive(Debug)]
pub struct TransactionCoordinatorDependencies {
    /// The broker's metadata images.
    pub images: MetadataImageStore,
    /// The broker's replicas.
    pub replicas: Arc<ReplicaManager>,
    /// The client for the active controller.
    pub controller: ControllerClient,
    /// Confirms this broker's leadership while it has no controller.
    pub followers: LeaderConfirmation,
    /// The transaction coordinator's configuration.
    pub settings: TransactionSettings,
    /// The clock that determines when transactional ids expire.
    pub clock: ClusterClock,
    /// When the broker started.
    pub started: Instant,
}

/// The queue of commands to write transaction markers, in the order in which this broker's transaction coordinators
/// issued them.
pub(crate) type WriteTxnMarkersCommandQueue = mpsc::UnboundedReceiver<WriteTxnMarkersCommand>;

/// Serves the transactional ids that this broker coordinates and locates the others. Clones share the state.
#[derive(Clone, Debug)]
pub struct TransactionCoordinator {
    images: MetadataImageStore,
    shards: ShardRegistry<TransactionShard>,
    topic: InternalTopic,
    leadership: LeadershipCheck,
    /// Notified when the coordinator has learned of written markers.
    marker_signals: Arc<[Notify]>,
    /// How long a request waits for the markers of its id's previous transaction.
    marker_wait: Duration,
}

impl TransactionCoordinator {
    /// Starts the transaction coordinator, which runs until `stop` is cancelled. The caller must write the transaction
    /// markers that the returned queue requests, or transactions never complete.
    pub fn start(
        parts: TransactionCoordinatorDependencies,
        stop: CancellationToken,
    ) -> (Self, WriteTxnMarkersCommandQueue) {
        // The queue is bounded by the transactions being ended: each id has at most one valid command.
        let (ordered, orders) = mpsc::unbounded_channel();
        let node = parts.replicas.node_defaults().clone();
        let on_runtime = runtime::CoordinatorDeps {
            images: parts.images.subscribe(),
            replicas: parts.replicas,
            context_source: TransactionConfigPublisher::new(transaction_config(&parts.settings), node),
            commit_timeout: COMMIT_TIMEOUT,
            wall_clock: Arc::new(parts.clock),
            commands: Arc::new(move |_, order| {
                // A stopping broker executes no commands. The next leader issues them again.
                let _ = ordered.send(order);
            }),
        };
        let shards = runtime::start(on_runtime, stop);
        let plan = state_topic(&parts.settings);
        let leadership = LeadershipCheck {
            topic: TRANSACTION_STATE,
            images: parts.images.clone(),
            controller: parts.controller.clone(),
            followers: Some(parts.followers),
        };
        let topic = InternalTopic::new(parts.images.clone(), parts.controller, plan, parts.started);
        let coordinator = Self {
            images: parts.images,
            shards,
            topic,
            leadership,
            marker_signals: (0..MARKER_SIGNALS).map(|_| Notify::new()).collect(),
            marker_wait: parts.settings.join_backoff.limit,
        };
        (coordinator, orders)
    }

    /// Creates `__transaction_state` if it does not exist. That may take seconds, so a request about many ids calls
    /// this once, and then [`located_in`] for each id.
    pub(crate) async fn ensure_topic(&self) -> Result<Arc<ClusterImage>, (ErrorCode, String)> {
        self.topic.ensure().await
    }

    /// Sends a request to the coordinator of the transactional id's `__transaction_state` partition, if this broker
    /// leads it. Error codes are those of the latest Kafka API versions.
    pub(crate) async fn ask(
        &self,
        transactional_id: &str,
        request: TransactionRequest,
    ) -> Result<TransactionReply, ErrorCode> {
        let image = self.images.current();
        let is_report = matches!(request, TransactionRequest::Report(_));
        let reply = self.shards.ask(&image, transactional_id, request).await?;
        let kind = match &reply {
            // The marker writer is on this broker, and partitions fence the markers of a deposed coordinator.
            _ if is_report => {
                self.marker_signal(transactional_id).notify_waiters();
                return reply;
            }
            Err(error) if error.is_retriable() => return reply,
            Err(_) => StaleCoordinatorResponseSeverity::FinalError,
            Ok(TransactionReply::Missing(missing)) if !missing.is_empty() => {
                StaleCoordinatorResponseSeverity::FinalError
            }
            Ok(_) => StaleCoordinatorResponseSeverity::Ordinary,
        };
        self.leadership.confirm(&image, transactional_id, kind).await?;
        reply
    }

    /// Like [`Self::ask`], for a producer's request. One that would begin a transaction or an epoch while the previous
    /// transaction is ending proceeds as soon as the markers are written, instead of after the client's backoff.
    ///
    /// EndTxn is never held. Under transaction protocol V1, a late one would end the next transaction.
    pub(crate) async fn ask_after_markers(
        &self,
        transactional_id: &str,
        request: TransactionRequest,
    ) -> Result<TransactionReply, ErrorCode> {
        if !matches!(
            request,
            TransactionRequest::Add(_) | TransactionRequest::Initialize(_)
        ) {
            return self.ask(transactional_id, request).await;
        }
        let give_up = Instant::now() + self.marker_wait;
        loop {
            // Created before the request, so that no report is missed.
            let reported = self.marker_signal(transactional_id).notified();
            let reply = self.ask(transactional_id, request.clone()).await;
            if reply != Err(ErrorCode::ConcurrentTransactions)
                || Instant::now() >= give_up
                || timeout_at(give_up, reported).await.is_err()
            {
                return reply;
            }
        }
    }

    fn marker_signal(&self, transactional_id: &str) -> &Notify {
        let mut hasher = DefaultHasher::new();
        transactional_id.hash(&mut hasher);
        &self.marker_signals[hasher.finish() as usize % MARKER_SIGNALS]
    }

    /// Sends a request about all transactional ids to the coordinator of each `__transaction_state` partition that this
    /// broker leads. A coordinator that is loading, for example, contributes an error.
    pub(crate) async fn call_all_shards(
        &self,
        request: &TransactionRequest,
    ) -> Vec<Result<TransactionReply, ErrorCode>> {
        let responses = self.shards.call_all_shards(&self.images.current(), request).await;
        responses.into_iter().map(|response| response?).collect()
    }

    /// See [`TransactionShard::resumed_commits`]. Returns `None` unless the partition's coordinator is loaded here.
    pub(crate) async fn resumed_commits(
        &self,
        partition: protocol::PartitionIndex,
    ) -> Option<Vec<coordinator::transaction::TransactionPartitions>> {
        self.shards
            .inspect(partition, TransactionShard::resumed_commits)
            .await
    }

    /// The transaction statistics of each `__transaction_state` partition that this broker leads, for metrics.
    pub(crate) async fn counts(&self) -> Vec<TransactionStats> {
        self.shards.inspect_all(TransactionShard::counts).await
    }
}

/// The live broker that coordinates a transactional id, according to the metadata image.
pub(crate) fn coordinator_of(image: &ClusterImage, transactional_id: &str) -> Option<BrokerId> {
    placement::coordinator_of(image, TRANSACTION_STATE, transactional_id)
}

/// Finds a transactional id's coordinator in the metadata image.
pub(crate) fn located_in(image: &ClusterImage, transactional_id: &str) -> CoordinatorLookupResult {
    coordinator_of(image, transactional_id).ok_or_else(|| {
        let why =
            format!("the __transaction_state partition of transactional id {transactional_id} has no leader");
        (ErrorCode::CoordinatorNotAvailable, why)
    })
}

fn state_topic(settings: &TransactionSettings) -> InternalTopicSpec {
    InternalTopicSpec {
        name: TRANSACTION_STATE,
        partitions: settings.topic_partitions,
        replication_factor: settings.topic_replication_factor,
        replication_factor_key: node_keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR.name,
        configs: vec![
            (topic_keys::CLEANUP_POLICY.name, "compact".to_owned()),
            (topic_keys::COMPRESSION_TYPE.name, "uncompressed".to_owned()),
            (
                topic_keys::MIN_INSYNC_REPLICAS.name,
                settings.topic_min_isr.to_string(),
            ),
            (
                topic_keys::SEGMENT_BYTES.name,
                settings.topic_segment_bytes.to_string(),
            ),
            // If its outcome were lost, a transaction could be both committed and aborted.
            (
                topic_keys::UNCLEAN_LEADER_ELECTION_ENABLE.name,
                "false".to_owned(),
            ),
        ],
    }
}

fn transaction_config(settings: &TransactionSettings) -> TransactionConfig {
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    TransactionConfig {
        max_timeout_ms: i32::try_from(millis(settings.max_timeout)).unwrap_or(i32::MAX),
        timeout_check_interval_ms: millis(settings.timeout_check),
        expiration_check_interval_ms: millis(settings.expiration_check),
        ..TransactionConfig::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_transaction_settings_match_kafka() {
        assert_eq!(
            transaction_config(&TransactionSettings::default()),
            TransactionConfig::default()
        );
    }
}
