//! Carries out the tiering of one partition in one leader epoch.
//!
//! Objects are written first, then a manifest that names them, and then the controller commits the manifest's name. A
//! failure at any point leaves only objects that nothing names. An object is deleted only after a commit has released
//! it, or has made it impossible to publish (`cleanup`).

mod cleanup;
mod compact;
mod followers;
mod publish;
mod repair;
mod truncate;
mod verify;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use metadata::ClusterImage;
use metadata::configs::{
    BrokerTierSettings, RetentionLimits, SCHEMAS_TOPIC, TopicTierSettings, UploadPolicy,
};
use metadata::tiering::{TierPointer, TieredTopic, is_inside};
use protocol::batch::BatchHeader;
use protocol::grpc::v1::tiering_change::Change;
use protocol::grpc::v1::{ManifestSummary, TierCommit};
use protocol::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionEpoch, TopicPartition};
use storage::SegmentSpan;
use tokio::time::Instant;

pub use self::truncate::RemoteTruncation;
use self::verify::Depth;
use crate::compaction::RemoteCompactor;
use crate::context::{CommitError, TaskError, TaskFailure, TierContext};
use crate::format::{ObjectKind, ObjectName, partition_directory};
use crate::leader_log::LeaderLog;
use crate::plan::{PartitionPlanner, Urgency};

/// The maximum number of steps in one run. Every step makes progress, so this only bounds a task's turn.
const MAX_STEPS: usize = 8;
/// The number of failed runs in a row after which a compaction pass makes way for other partitions.
const MAX_FAILED_RUNS: u32 = 3;
/// How far a release time may be ahead of the cluster time before it counts as the result of a clock jump.
const CLOCK_TOLERANCE_MS: i64 = 10_000;

/// Builds a commit that raises a partition's log start offset.
pub(crate) fn start_commit(
    tp: TopicPartition,
    epoch: LeaderEpoch,
    topic: &TieredTopic,
    start: Offset,
) -> TierCommit {
    TierCommit {
        topic_id: tp.topic_id.to_vec().into(),
        partition: tp.partition.get(),
        leader_epoch: epoch.get(),
        directory: topic.directory.clone(),
        log_start_offset: start.get(),
        ..TierCommit::default()
    }
}

/// The committed metadata on which one step is based. It may be out of date.
struct StepContext<'a> {
    tier: &'a TierContext,
    image: Arc<ClusterImage>,
    settings: BrokerTierSettings,
    tp: TopicPartition,
    epoch: LeaderEpoch,
    topic: Arc<TieredTopic>,
    pointer: TierPointer,
}

impl StepContext<'_> {
    /// Whether the store has been replaced since the partition's remote records were last known to be in it.
    fn is_store_replaced(&self) -> bool {
        let manifest = self
            .pointer
            .manifest
            .as_ref()
            .filter(|_| self.pointer.has_remote_records());
        manifest.is_some_and(|manifest| manifest.store_replacements != self.image.tiering.state.replacements)
    }

    fn directory(&self) -> String {
        partition_directory(&self.topic.directory, self.tp.partition)
    }

    /// A new key for an object of the manifest with the number `sequence`.
    fn new_key(&self, kind: ObjectKind, sequence: u64) -> String {
        format!(
            "{}/{}",
            self.directory(),
            ObjectName::new(kind, sequence, self.epoch)
        )
    }

    fn manifest_commit(&self, manifest: ManifestSummary) -> TierCommit {
        let start = Offset(manifest.log_start_offset);
        TierCommit {
            manifest: Some(manifest),
            previous_sequence: self.pointer.sequence(),
            store_id: self.image.tiering.store.clone().unwrap_or_default(),
            ..start_commit(self.tp, self.epoch, &self.topic, start)
        }
    }
}

/// What a leader knows about its partition's released objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PendingDeletions {
    /// It has not read the manifest.
    Unknown,
    None,
    /// The earliest release time of those that it has not deleted.
    Since(i64),
}

/// The state of one partition's tiering in one leader epoch. Losing it costs only repeated work.
#[derive(Debug)]
pub(crate) struct PartitionArchiver {
    tp: TopicPartition,
    /// A commit with an unknown outcome. It is repeated unchanged, so that its objects are not uploaded again.
    unconfirmed: Option<TierCommit>,
    pending_deletions: PendingDeletions,
    /// The released objects that are deleted, and that the next manifest need not list.
    deleted: HashSet<String>,
    next_sweep: Option<Instant>,
    /// The offset at which the next sweep continues to read segments back.
    scrubbed: i64,
    pub(crate) cleanup_failure: Option<TaskFailure>,
    /// While the store's owner is in doubt, the last count of the objects that are kept for that reason.
    undeleted: Option<cleanup::UndeletedCount>,
    /// Why uploaded records cannot be evicted.
    pub(crate) eviction_failure: Option<TaskFailure>,
    /// The offset from which the objects are to be compared with the local log, because one was missing or damaged.
    audit: Option<(Offset, Depth)>,
    /// The first offset of the last segment that was uploaded again, and when.
    last_repair: Option<(Offset, Instant)>,
    /// The tiered end when this leader first had records to upload, and their timestamp if an earlier leader received them.
    inherited_tail: Option<(Offset, Option<i64>)>,
    /// The followers that had no records below the leader's log, and the epochs in which they said so.
    aligned_followers: HashMap<BrokerId, (BrokerEpoch, PartitionEpoch)>,
    failed_runs: u32,
    pub(crate) compactor: RemoteCompactor,
    /// Some of the objects in the partition's directory that the last sweep did not recognise.
    pub(crate) unknown_objects: Vec<String>,
}

impl PartitionArchiver {
    pub(crate) fn new(tp: TopicPartition) -> Self {
        Self {
            tp,
            unconfirmed: None,
            pending_deletions: PendingDeletions::Unknown,
            deleted: HashSet::new(),
            next_sweep: None,
            scrubbed: 0,
            cleanup_failure: None,
            undeleted: None,
            eviction_failure: None,
            audit: None,
            last_repair: None,
            inherited_tail: None,
            aligned_followers: HashMap::new(),
            failed_runs: 0,
            compactor: RemoteCompactor::default(),
            unknown_objects: Vec::new(),
        }
    }

    /// Does the work that is due, with at most one upload and one step of compaction. Returns whether more is due.
    pub(crate) async fn run(
        &mut self,
        tier: &TierContext,
        log: &impl LeaderLog,
        urgency: Urgency,
    ) -> Result<bool, TaskError> {
        let result = self.run_steps(tier, log, urgency).await;
        self.failed_runs = if result.is_ok() {
            0
        } else {
            self.failed_runs.saturating_add(1)
        };
        if self.failed_runs >= MAX_FAILED_RUNS {
            self.compactor.pause(
                tier.clock.now_ms().unwrap_or(0),
                tier.settings(&tier.controller.image()),
            );
        }
        if matches!(&result, Err(TaskError::Store(error)) if error.concerns_object()) {
            self.request_audit(Depth::Footers);
        }
        result
    }

    async fn run_steps(
        &mut self,
        tier: &TierContext,
        log: &impl LeaderLog,
        mut urgency: Urgency,
    ) -> Result<bool, TaskError> {
        if let Some(commit) = self.unconfirmed.take() {
            self.commit(tier, commit).await?;
        }
        let (mut has_published, mut has_evicted_follower, mut follower) = (false, false, None);
        for index in 0..MAX_STEPS {
            // The position is read before the metadata, which then shows every commit that allowed an eviction.
            let (Some(position), image) = (log.position(), tier.controller.image()) else {
                return Ok(false);
            };
            let (Some(topic), Some(known)) = (
                image.tiering.topics.get(&self.tp.topic_id),
                image.topics.get(&self.tp.topic_id),
            ) else {
                return Ok(false);
            };
            if image
                .partition(self.tp)
                .is_none_or(|partition| partition.leader_epoch != position.epoch)
                || image.mirrors.truncation(self.tp).is_some()
            {
                return Ok(false);
            }
            let mut settings = TopicTierSettings::resolve(&image, &known.name, &tier.node)
                .after_delivery_delay(tier.clock.now_ms());
            let leader = image.partition(self.tp).and_then(|partition| partition.leader);
            if image.mirrors.follows_source_retention(known.id)
                || leader
                    .is_some_and(|id| metadata::configs::stored::awaits_preferred_leader(&image, self.tp, id))
            {
                settings.total = RetentionLimits::default();
            }
            let step = StepContext {
                tier,
                settings: tier.settings(&image),
                tp: self.tp,
                epoch: position.epoch,
                pointer: topic.pointer(self.tp.partition),
                topic: Arc::clone(topic),
                image: Arc::clone(&image),
            };
            if index == 0 {
                follower = self.longest_follower(&step, log, position).await;
            }
            let segments = log.segments().await?;
            let mut planner = PartitionPlanner {
                pointer: &step.pointer,
                position,
                segments: &segments,
                settings,
                now_ms: tier.clock.now_ms(),
                urgency,
                upload_interval_ms: settings.upload_interval(step.settings).as_millis() as i64,
            };
            // Total retention and DeleteRecords need no store.
            let deleted_below = step.pointer.log_start.min(position.high_watermark);
            if deleted_below > position.start {
                log.evict_below(deleted_below).await?;
                continue;
            }
            if let Some(start) = planner.expired_start() {
                self.commit(tier, start_commit(self.tp, step.epoch, &step.topic, start))
                    .await?;
                continue;
            }
            if let Some(follower) = &follower {
                let longer = follower.last_position();
                if self.continue_audit(&step, follower, longer).await? {
                    continue;
                }
                // One step per run leaves time for uploads.
                if !has_evicted_follower && self.evict(&step, follower, longer, position.start).await? {
                    has_evicted_follower = true;
                    continue;
                }
            } else if self.continue_audit(&step, log, position).await? {
                continue;
            }
            // The schema registry must not depend on the store. Compaction would evict its records too.
            let stays_local = known.name.as_str() == SCHEMAS_TOPIC;
            let arrivals = by_arrival(log, &segments, planner.now_ms).await;
            let eviction = PartitionPlanner {
                segments: &arrivals,
                ..planner
            }
            .eviction();
            if let Some(offset) = eviction.filter(|_| !stays_local) {
                if self.evict(&step, log, position, offset).await? {
                    urgency.low_space = false;
                    continue;
                }
            } else if settings.compaction.is_none() && follower.is_none() {
                self.eviction_failure = None;
            }
            planner.urgency.flush |= self.is_inherited_tail_due(log, &planner).await;
            // A full disk must not turn every new batch into an object. The next tick starts another run.
            planner.position.lacks_room &= !has_published;
            let upload = PartitionPlanner {
                segments: &arrivals,
                ..planner
            }
            .upload(tier.sizes.segment_bytes);
            // The source of a restore may delete its manifest at any time.
            let is_inherited = step
                .pointer
                .manifest
                .as_ref()
                .is_some_and(|known| !is_inside(&known.key, &step.topic.directory));
            let released_ms = step
                .pointer
                .manifest
                .as_ref()
                .map_or(0, |known| known.released_ms);
            let has_clock_jumped = released_ms > tier.clock.cluster_ms().saturating_add(CLOCK_TOLERANCE_MS);
            let is_due = upload.is_some()
                || is_inherited
                || !has_published && (has_clock_jumped || planner.manifest_is_outdated());
            if has_published || !is_due {
                // Deletions and compaction get their turn even while uploads never catch up.
                self.clean_up(&step).await;
                return Ok(has_evicted_follower
                    || !stays_local && self.compact(&step, log, (position, settings)).await?
                    || is_due);
            }
            let commit = self.publish(&step, log, &planner, upload).await?;
            self.commit(tier, commit).await?;
            has_published = true;
            urgency.flush = false;
        }
        Ok(true)
    }

    /// Whether records from before the election have waited for the upload interval. The scheduler counts only from the
    /// election, so frequent elections would postpone their upload without end.
    async fn is_inherited_tail_due(&mut self, log: &impl LeaderLog, planner: &PartitionPlanner<'_>) -> bool {
        let (position, settings) = (planner.position, planner.settings);
        let from = planner.pointer.evictable_below().max(position.start);
        let wait_ms = match settings.uploads {
            UploadPolicy::Prompt => Some(planner.upload_interval_ms),
            _ => settings.compaction.and_then(|compaction| compaction.max_lag_ms),
        };
        let (Some(now_ms), Some(wait_ms), true) = (planner.now_ms, wait_ms, from < position.stable) else {
            return false;
        };
        if self.inherited_tail.is_none() {
            let batches = log.read(from..position.stable).await.unwrap_or_default();
            let first = BatchHeader::parse(&batches)
                .ok()
                .filter(|first| first.leader_epoch < position.epoch);
            self.inherited_tail = Some((from, first.map(|first| first.max_timestamp)));
        }
        // A timestamp in the future says nothing about the record's arrival.
        matches!(self.inherited_tail, Some((offset, Some(timestamp)))
            if offset == from && !(0..wait_ms).contains(&now_ms.saturating_sub(timestamp)))
    }

    /// Sends a commit. Its objects are never deleted here, because even a rejection may follow an attempt that succeeded.
    async fn commit(&mut self, tier: &TierContext, commit: TierCommit) -> Result<(), TaskError> {
        let result = tier.controller.alter(Change::Commit(commit.clone())).await;
        if let Err(CommitError::Unknown(_)) = &result {
            self.unconfirmed = Some(commit);
        }
        Ok(result?)
    }
}

/// The segments with the times from which local retention and the copy lag count. A timestamp in the future is replaced by the
/// time of the segment's last write.
async fn by_arrival(
    log: &impl LeaderLog,
    segments: &[(SegmentSpan, i64)],
    now_ms: Option<i64>,
) -> Vec<(SegmentSpan, i64)> {
    let mut arrivals = segments.to_vec();
    for (span, timestamp) in &mut arrivals {
        if now_ms.is_some_and(|now_ms| *timestamp > now_ms)
            && let Some(written_ms) = log.written_ms(span.base).await
        {
            *timestamp = written_ms.min(*timestamp);
        }
    }
    arrivals
}
