//! Carries out the tiering of one partition in one leader epoch.
//!
//! Objects are written first, then a manifest that names them, and then the controller commits the manifest's name. A
//! failure at any point leaves only objects that nothing names. An object is deleted only after a commit has released
//! it, or has made it impossible to publish (`cleanup`).

mod cleanup;
mod compact;
mod publish;

use std::collections::HashSet;
use std::sync::Arc;

use metadata::ClusterImage;
use metadata::configs::{BrokerTierSettings, TopicTierSettings};
use metadata::tiering::{TierPointer, TieredTopic, is_inside};
use protocol::grpc::v1::tiering_change::Change;
use protocol::grpc::v1::{ManifestSummary, TierCommit};
use protocol::{LeaderEpoch, Offset, TopicPartition};
use tokio::time::Instant;

use crate::compaction::RemoteCompactor;
use crate::context::{CommitError, TaskError, TaskFailure, TierContext};
use crate::format::{ObjectKind, ObjectName, partition_directory};
use crate::leader_log::LeaderLog;
use crate::plan::{PartitionPlanner, Urgency};

/// The maximum number of steps in one run. Every step makes progress, so this only bounds a task's turn.
const MAX_STEPS: usize = 8;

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
    pub(crate) cleanup_failure: Option<TaskFailure>,
    /// The sequence number of the last manifest for which the store was searched for a newer one.
    searched: Option<u64>,
    /// Whether a manifest has been read since the task began.
    has_read_manifest: bool,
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
            cleanup_failure: None,
            searched: None,
            has_read_manifest: false,
            compactor: RemoteCompactor::default(),
            unknown_objects: Vec::new(),
        }
    }

    /// Does the work that is due, with at most one upload and one step of compaction. Returns whether more is due.
    pub(crate) async fn run(
        &mut self,
        tier: &TierContext,
        log: &impl LeaderLog,
        mut urgency: Urgency,
    ) -> Result<bool, TaskError> {
        if let Some(commit) = self.unconfirmed.take() {
            self.commit(tier, commit).await?;
        }
        let mut has_published = false;
        for _ in 0..MAX_STEPS {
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
            {
                return Ok(false);
            }
            let settings = TopicTierSettings::resolve(&image, &known.name, &tier.node);
            let step = StepContext {
                tier,
                settings: tier.settings(&image),
                tp: self.tp,
                epoch: position.epoch,
                pointer: topic.pointer(self.tp.partition),
                topic: Arc::clone(topic),
                image: Arc::clone(&image),
            };
            let segments = log.segments().await?;
            let mut planner = PartitionPlanner {
                pointer: &step.pointer,
                position,
                segments: &segments,
                settings,
                now_ms: tier.clock.now_ms(),
                urgency,
            };
            if self.may_have_lost_commits(&step, planner.has_gap()).await {
                let commit = publish::recover_lost_commits(&step, log, position).await?;
                self.searched = Some(step.pointer.sequence());
                if let Some(commit) = commit {
                    self.commit(tier, commit).await?;
                }
                continue;
            }
            if let Some(offset) = planner.eviction() {
                log.evict_below(offset).await?;
                urgency.low_space = false;
                continue;
            }
            if let Some(start) = planner.expired_start() {
                self.commit(tier, start_commit(self.tp, step.epoch, &step.topic, start))
                    .await?;
                continue;
            }
            // A full disk must not turn every new batch into an object. The next tick starts another run.
            planner.position.lacks_room &= !has_published;
            let upload = planner.upload(tier.sizes.segment_bytes);
            // The source of a restore may delete its manifest at any time.
            let is_inherited = step
                .pointer
                .manifest
                .as_ref()
                .is_some_and(|known| !is_inside(&known.key, &step.topic.directory));
            let is_due = upload.is_some() || is_inherited || !has_published && planner.manifest_is_outdated();
            if has_published || !is_due {
                // Deletions and compaction get their turn even while uploads never catch up.
                self.clean_up(&step).await;
                return Ok(self.compact(&step, log, (position, settings)).await? || is_due);
            }
            let commit = self.publish(&step, log, &planner, upload).await?;
            self.commit(tier, commit).await?;
            has_published = true;
            urgency.flush = false;
        }
        Ok(true)
    }

    /// Whether the metadata may be older than the store, as after a quorum recovery. Then either the local log begins
    /// after the tiered end (`has_gap`), or the committed manifest has been replaced and deleted.
    async fn may_have_lost_commits(&mut self, step: &StepContext<'_>, has_gap: bool) -> bool {
        let was_recovered = !step.image.recoveries.is_empty();
        if self.searched == Some(step.pointer.sequence()) {
            return false;
        }
        if has_gap && was_recovered {
            return true;
        }
        let (Some(summary), Ok(store)) = (&step.pointer.manifest, step.tier.verified_store(&step.image))
        else {
            return false;
        };
        let is_suspect = was_recovered && !self.has_read_manifest || store.reader.recent_damage().is_some();
        if !is_suspect {
            return false;
        }
        let read = store.reader.manifest(summary).await;
        self.has_read_manifest |= read.is_ok();
        read.is_err_and(|error| error.concerns_object())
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
