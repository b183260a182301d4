//! The group coordinator's interface for request handlers: routes a request to the group's shard (the coordinator state
//! for its `__consumer_offsets` partition) and awaits the response.

mod describe_each;

use std::sync::Arc;
use std::time::Duration;

use coordinator::group::{
    GroupConfig, GroupReply, GroupRequest, GroupShard, PerGroupSettings, RequestingClientInfo,
};
use coordinator::group_runtime::{GroupConfigAndTopicsPublisher, GroupRequestWithCaller};
use coordinator::runtime::{self, ShardRegistry, placement};
use metadata::ClusterImage;
use metadata::configs::{node_keys, topic_keys};
use protocol::{BrokerId, CONSUMER_OFFSETS, ErrorCode, PartitionIndex};
use replication::{EndTransaction, ReplicaManager};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::internal_topic::{InternalTopic, InternalTopicSpec};
use super::leadership::{LeadershipCheck, StaleCoordinatorResponseSeverity};
use crate::config::GroupSettings;
use crate::control_plane::clock::ClusterClock;
use crate::control_plane::controller_client::ControllerClient;
use crate::control_plane::session::MetadataImageStore;
use crate::peers::confirmation::LeaderConfirmation;

/// The dependencies of the group coordinator.
#[derive(Debug)]
pub struct GroupCoordinatorDependencies {
    /// The broker's metadata images.
    pub images: MetadataImageStore,
    /// The broker's replicas.
    pub replicas: Arc<ReplicaManager>,
    /// The client for the active controller.
    pub controller: ControllerClient,
    /// Confirms this broker's leadership while it has no controller.
    pub followers: LeaderConfirmation,
    /// The group coordinator's configuration.
    pub settings: GroupSettings,
    /// The clock that determines when committed offsets expire.
    pub clock: ClusterClock,
    /// When the broker started.
    pub started: Instant,
}

/// Serves the groups that this broker coordinates and locates the others. Clones share the state.
#[derive(Clone, Debug)]
pub struct GroupCoordinator {
    images: MetadataImageStore,
    shards: ShardRegistry<GroupShard>,
    topic: InternalTopic,
    leadership: LeadershipCheck,
}

/// A group's coordinator, or an error code and message for the client.
pub type CoordinatorLookupResult = Result<BrokerId, (ErrorCode, String)>;

impl GroupCoordinator {
    /// Starts the group coordinator, which runs until `stop` is cancelled.
    pub fn start(parts: GroupCoordinatorDependencies, stop: CancellationToken) -> Self {
        let node = parts.replicas.node_defaults().clone();
        let on_runtime = runtime::CoordinatorDeps {
            images: parts.images.subscribe(),
            replicas: parts.replicas,
            context_source: GroupConfigAndTopicsPublisher::new(group_config(&parts.settings), node),
            commit_timeout: parts.settings.commit_timeout,
            wall_clock: Arc::new(parts.clock),
            commands: Arc::new(|_, order| match order {}),
        };
        let shards = runtime::start(on_runtime, stop);
        Self::over(
            shards,
            parts.images,
            parts.controller,
            Some(parts.followers),
            &parts.settings,
            parts.started,
        )
    }

    pub(super) fn over(
        shards: ShardRegistry<GroupShard>,
        images: MetadataImageStore,
        controller: ControllerClient,
        followers: Option<LeaderConfirmation>,
        settings: &GroupSettings,
        started: Instant,
    ) -> Self {
        let leadership = LeadershipCheck {
            topic: CONSUMER_OFFSETS,
            images: images.clone(),
            controller: controller.clone(),
            followers,
        };
        let topic = InternalTopic::new(images.clone(), controller, offsets_topic(settings), started);
        Self {
            images,
            shards,
            topic,
            leadership,
        }
    }

    /// Returns the broker that coordinates `group`. The first call creates the offsets topic.
    pub async fn locate(&self, group: &str) -> CoordinatorLookupResult {
        located_in(&*self.topic.ensure().await?, group)
    }

    /// Whether the offsets topic exists in this broker's metadata image. The first coordinator lookup creates it.
    pub(crate) fn has_topic(&self) -> bool {
        self.topic.exists()
    }

    /// Creates the offsets topic if it does not exist. That may take seconds, so a request about many groups calls this
    /// once, and then [`located_in`] for each group.
    pub(crate) async fn ensure_topic(&self) -> Result<Arc<ClusterImage>, (ErrorCode, String)> {
        self.topic.ensure().await
    }

    /// Sends the request to the local coordinator of the group's `__consumer_offsets` partition, or rejects it if this
    /// broker does not lead that partition.
    pub async fn call(&self, caller: RequestingClientInfo, request: GroupRequest) -> GroupReply {
        let api_version = caller.api_version;
        let rejection = request.copy_for_refusal();
        let responded = match request.group_id().map(str::to_owned) {
            Some(group) => self.ask(&group, GroupRequestWithCaller { caller, request }).await,
            None => Err(ErrorCode::InvalidRequest),
        };
        responded.unwrap_or_else(|error| rejection.refused(api_version, error))
    }

    async fn ask(&self, group: &str, call: GroupRequestWithCaller) -> Result<GroupReply, ErrorCode> {
        let image = self.images.current();
        let uses_share_offsets = matches!(
            call.request,
            GroupRequest::ShareHeartbeat(_)
                | GroupRequest::SyncShareWindows { .. }
                | GroupRequest::DescribeShareOffsets(_)
                | GroupRequest::AlterShareOffsets(_)
                | GroupRequest::DeleteShareOffsets(_)
        );
        if uses_share_offsets && !coordinator::kafka_share_state::pending_partitions(&image).is_empty() {
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        let reply = self.shards.ask(&image, group, call).await?;
        let kind = match &reply {
            reply if reply.has_final_error() => StaleCoordinatorResponseSeverity::FinalError,
            // The in-sync replicas have acknowledged the commit in this leader epoch.
            GroupReply::CommitOffsets(_) | GroupReply::CommitInTransaction(_) => return Ok(reply),
            _ => StaleCoordinatorResponseSeverity::Ordinary,
        };
        self.leadership.confirm(&image, group, kind).await?;
        Ok(reply)
    }

    /// Sends a request about all groups to the coordinator of each `__consumer_offsets` partition that this broker
    /// leads. A coordinator that is loading or has not started contributes an error reply.
    pub async fn call_all(&self, caller: &RequestingClientInfo, request: &GroupRequest) -> Vec<GroupReply> {
        let call = GroupRequestWithCaller {
            caller: caller.clone(),
            request: request.clone(),
        };
        let responses = self.shards.call_all_shards(&self.images.current(), &call).await;
        let replies = responses
            .into_iter()
            .map(|response| response.unwrap_or_else(|error| request.refused(caller.api_version, error)));
        replies.collect()
    }

    /// Ends a producer's transaction in a partition of `__consumer_offsets` that this broker leads. Returns once the
    /// marker is committed and the transaction's committed offsets are visible.
    ///
    /// The errors are the same as for a marker in any other partition. TRANSACTION_COORDINATOR_FENCED and
    /// INVALID_PRODUCER_EPOCH mean that the calling coordinator no longer owns the transaction. After any other error
    /// it must retry at the current leader.
    pub async fn end_transaction(
        &self,
        partition: PartitionIndex,
        end: EndTransaction,
        deadline: Instant,
    ) -> Result<(), ErrorCode> {
        self.shards.end_transaction(partition, end, deadline).await
    }

    /// Returns the positions of the groups in one `__consumer_offsets` partition, if it is loaded on this broker.
    pub(crate) async fn positions(
        &self,
        partition: PartitionIndex,
    ) -> Option<Vec<coordinator::group::GroupPositions>> {
        self.shards.inspect(partition, GroupShard::positions).await
    }

    /// Runs `look` on the group state of each `__consumer_offsets` partition that this broker leads, between the
    /// requests that the partition's coordinator handles.
    pub(crate) async fn inspect_all<T: Send + 'static>(
        &self,
        look: impl Fn(&GroupShard) -> T + Clone + Send + 'static,
    ) -> Vec<T> {
        self.shards.inspect_all(look).await
    }
}

/// The live broker that coordinates a group, according to the metadata image.
pub(crate) fn coordinator_of(image: &ClusterImage, group: &str) -> Option<BrokerId> {
    placement::coordinator_of(image, CONSUMER_OFFSETS, group)
}

/// Finds a group's coordinator in the metadata image.
pub(crate) fn located_in(image: &ClusterImage, group: &str) -> CoordinatorLookupResult {
    coordinator_of(image, group).ok_or_else(|| {
        let why = format!("the __consumer_offsets partition of group {group} has no leader");
        (ErrorCode::CoordinatorNotAvailable, why)
    })
}

fn offsets_topic(settings: &GroupSettings) -> InternalTopicSpec {
    InternalTopicSpec {
        name: CONSUMER_OFFSETS,
        partitions: settings.topic_partitions,
        replication_factor: settings.topic_replication_factor,
        replication_factor_key: node_keys::OFFSETS_TOPIC_REPLICATION_FACTOR.name,
        configs: vec![
            (topic_keys::CLEANUP_POLICY.name, "compact".to_owned()),
            (topic_keys::COMPRESSION_TYPE.name, "producer".to_owned()),
            (
                topic_keys::SEGMENT_BYTES.name,
                settings.topic_segment_bytes.to_string(),
            ),
        ],
    }
}

fn group_config(settings: &GroupSettings) -> GroupConfig {
    let millis = |time: Duration| i32::try_from(time.as_millis()).unwrap_or(i32::MAX);
    GroupConfig {
        group_min_session_timeout_ms: millis(settings.session_timeout_min),
        group_max_session_timeout_ms: millis(settings.session_timeout_max),
        group_initial_rebalance_delay_ms: millis(settings.initial_rebalance_delay),
        group_max_size: settings.max_size,
        consumer_session_timeout_ms: millis(settings.consumer.session_timeout),
        consumer_heartbeat_interval_ms: millis(settings.consumer.heartbeat_interval),
        consumer_group_max_size: settings.consumer.max_size,
        consumer_assignors: settings.consumer.assignors.clone(),
        consumer_migration_policy: settings.consumer.migration,
        share: settings.share.clone(),
        share_groups: PerGroupSettings::all(settings.share.defaults.clone()),
        streams: settings.streams.clone(),
        streams_groups: PerGroupSettings::all(settings.streams.defaults.clone()),
        offset_metadata_max_bytes: settings.offset_metadata_max_bytes,
        offsets_retention_check_interval_ms: u64::try_from(settings.offsets_retention_check.as_millis())
            .unwrap_or(u64::MAX),
        ..GroupConfig::default()
    }
}

#[cfg(test)]
mod config_tests {
    use super::*;

    #[test]
    fn default_group_settings_match_kafka() {
        assert_eq!(group_config(&GroupSettings::default()), GroupConfig::default());
    }
}
