//! Compacts a partition's remote segments. The local log of a tiered partition is never compacted.
//!
//! A pass scans the dirty segments for the newest offset of each key, and then rewrites all segments, oldest first. Each
//! step handles one object's worth of batches and ends with a commit, so uploads continue during a long pass. Every
//! intermediate manifest is a valid log, and another leader simply begins the pass again.

mod plan;
mod segments;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use memory_budget::Share;
use metadata::ClusterImage;
use metadata::configs::{BrokerTierSettings, CleanerSettings, TopicCompaction, TopicTierSettings};
use protocol::grpc::v1::{ManifestSummary, RemoteSegment};
use protocol::{Offset, TopicPartition};
use storage::{BatchCompactor, DirtyKeyScanner, NewestOffsets};

use self::plan::{Assessment, Restraints};
use self::segments::{GroupRewrite, scan_keys};
use crate::backup::compaction_limit;
use crate::context::{ObjectSizes, RemoteStore, TaskError};
use crate::metric_names;
use crate::store::{StoreError, StoreErrorKind};

/// How long a partition is not compacted after a pass has met a missing or damaged object.
const DAMAGE_PAUSE_MS: i64 = 600_000;
/// The number of task intervals for which a partition leaves its turn to others after any other lasting failure.
const PAUSE_INTERVALS: u32 = 10;

/// The right to run one of a broker's `log.cleaner.threads` passes.
#[derive(Debug)]
struct PassPermit(Arc<AtomicUsize>);

impl PassPermit {
    fn acquire(running: &Arc<AtomicUsize>, limit: usize) -> Option<Self> {
        let has_room = running.fetch_add(1, Ordering::Relaxed) < limit;
        has_room.then_some(Self(Arc::clone(running)))
    }
}

impl Drop for PassPermit {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[derive(Debug)]
enum Phase {
    /// The keys of the dirty records below `until` are being collected.
    Scanning { scanner: DirtyKeyScanner, until: Offset },
    /// The segments that end at or below `next` are compacted.
    Rewriting {
        newest: NewestOffsets,
        compactor: BatchCompactor,
        next: Offset,
    },
}

/// Everything that one step depends on.
pub(crate) struct CompactionInputs<'a> {
    pub(crate) store: &'a RemoteStore,
    pub(crate) sizes: ObjectSizes,
    pub(crate) image: &'a ClusterImage,
    pub(crate) tp: TopicPartition,
    pub(crate) broker: BrokerTierSettings,
    /// The committed manifest.
    pub(crate) summary: &'a ManifestSummary,
    /// The start offset of the leader's local log.
    pub(crate) local_start: Offset,
    pub(crate) topic: TopicTierSettings,
    pub(crate) policy: TopicCompaction,
    pub(crate) cleaner: CleanerSettings,
    /// The time for deletions.
    pub(crate) now_ms: i64,
    /// The time from which `delete.retention.ms` counts.
    pub(crate) cluster_ms: i64,
    /// The key of the segment that the step may write.
    pub(crate) key: String,
}

/// The result of one step.
#[derive(Debug)]
pub(crate) enum CompactionStep {
    /// There is nothing to do now.
    Idle,
    /// The pass has ended at an object that cannot be read.
    Unreadable,
    /// The pass has advanced without changing anything.
    Advanced,
    /// The records below this offset are about to be compacted. Their local copies must be deleted first: a consumer
    /// could otherwise read an old value locally, and then miss its tombstone in the store.
    Evict(Offset),
    /// A manifest with this change must be committed, and then [`RemoteCompactor::committed`] must be called.
    Publish(Box<CompactionChange>),
}

/// A change to the manifest.
#[derive(Debug)]
pub(crate) struct CompactionChange {
    /// A segment that replaces those with its offsets.
    pub(crate) replacement: Option<RemoteSegment>,
    /// At the end of a pass, the new compacted offset and the time of the next removal.
    pub(crate) completion: Option<(Offset, Option<i64>)>,
    compactor: BatchCompactor,
    next: Offset,
}

/// The state of one partition's compaction in one leader epoch. A step that fails can be repeated.
#[derive(Debug, Default)]
pub(crate) struct RemoteCompactor {
    pass: Option<(Phase, PassPermit)>,
    /// The manifest's sequence number and the settings with which no pass is due before the time.
    idle: Option<((u64, TopicCompaction), i64)>,
    /// The error that ended the last pass, and the time of the next attempt.
    failure: Option<(StoreError, i64)>,
    /// The time before which no pass begins.
    paused_until_ms: i64,
}

impl RemoteCompactor {
    /// Why the last pass failed, unless a later one has begun.
    pub(crate) fn failure(&self) -> Option<&StoreError> {
        self.failure.as_ref().map(|(error, _)| error)
    }

    /// Ends the pass, if one is running, so that its permit is free for other partitions.
    pub(crate) fn pause(&mut self, now_ms: i64, settings: BrokerTierSettings) {
        if self.pass.take().is_some() {
            self.paused_until_ms =
                now_ms.saturating_add((settings.task_interval * PAUSE_INTERVALS).as_millis() as i64);
        }
    }

    /// Takes the next step. A missing or damaged object ends the pass, and must not hold back the partition's uploads.
    pub(crate) async fn step(&mut self, inputs: &CompactionInputs<'_>) -> Result<CompactionStep, TaskError> {
        match self.try_step(inputs).await {
            Err(error) if error.concerns_object() => {
                inputs.store.reader.report(&error);
                self.pass = None;
                self.failure = Some((error, inputs.now_ms.saturating_add(DAMAGE_PAUSE_MS)));
                Ok(CompactionStep::Unreadable)
            }
            Err(error) if error.kind == StoreErrorKind::Denied && self.pass.is_some() => {
                self.pause(inputs.now_ms, inputs.broker);
                self.failure = Some((error, self.paused_until_ms));
                Ok(CompactionStep::Idle)
            }
            result => Ok(result?),
        }
    }

    /// Continues after the change, whose manifest is committed.
    pub(crate) fn committed(&mut self, change: CompactionChange) {
        if change.completion.is_some() {
            metrics::counter!(metric_names::COMPACTIONS).increment(1);
            self.pass = None;
        } else if let Some((Phase::Rewriting { compactor, next, .. }, _)) = &mut self.pass {
            (*compactor, *next) = (change.compactor, change.next);
        }
    }

    async fn try_step(&mut self, inputs: &CompactionInputs<'_>) -> Result<CompactionStep, StoreError> {
        let Some((phase, _)) = &mut self.pass else {
            return self.begin_if_due(inputs).await;
        };
        let (store, sizes) = (inputs.store, inputs.sizes);
        let manifest = store.reader.manifest(inputs.summary).await?;
        let (from, until) = match phase {
            Phase::Scanning { scanner, until } => (scanner.next_offset(), *until),
            Phase::Rewriting { newest, next, .. } => (*next, newest.end()),
        };
        let mut segments = store
            .reader
            .segments_after(&manifest, from, sizes.page_segments)
            .await?;
        segments.retain(|segment| from < until && segment.base_offset < until.get());
        segments.truncate(plan::group_length(
            &segments,
            sizes.segment_bytes,
            inputs.topic.total.ms,
        ));
        match phase {
            Phase::Scanning { scanner, .. } if !segments.is_empty() && !scanner.is_full() => {
                scan_keys(store, &segments, &inputs.summary.rollbacks, scanner).await?;
                Ok(CompactionStep::Advanced)
            }
            Phase::Scanning { .. } => {
                if let Some((Phase::Scanning { scanner, .. }, permit)) = self.pass.take() {
                    let rewriting = Phase::Rewriting {
                        newest: scanner.finish(),
                        compactor: BatchCompactor::default(),
                        next: Offset::ZERO,
                    };
                    self.pass = Some((rewriting, permit));
                }
                Ok(CompactionStep::Advanced)
            }
            Phase::Rewriting {
                newest, compactor, ..
            } => {
                let next = segments.last().map_or(until, |last| Offset(last.end_offset));
                if inputs.local_start < next {
                    return Ok(CompactionStep::Evict(next));
                }
                let rewrite = GroupRewrite {
                    inputs,
                    segments: &segments,
                    newest,
                };
                let (replacement, compactor) = rewrite.run(compactor).await?;
                let change = CompactionChange {
                    replacement,
                    completion: (next >= until).then(|| (until, compactor.removal_due_ms())),
                    compactor,
                    next,
                };
                if change.replacement.is_some() || change.completion.is_some() {
                    return Ok(CompactionStep::Publish(Box::new(change)));
                }
                self.committed(change);
                Ok(CompactionStep::Advanced)
            }
        }
    }

    async fn begin_if_due(&mut self, inputs: &CompactionInputs<'_>) -> Result<CompactionStep, StoreError> {
        let (store, cleaner, now_ms) = (inputs.store, &inputs.cleaner, inputs.now_ms);
        let basis = (inputs.summary.sequence, inputs.policy);
        if self
            .idle
            .is_some_and(|(known, until)| known == basis && now_ms < until)
            || now_ms < self.paused_until_ms
            || self.failure.as_ref().is_some_and(|&(_, until)| now_ms < until)
        {
            return Ok(CompactionStep::Idle);
        }
        self.failure = None;
        let manifest = store.reader.manifest(inputs.summary).await?;
        let first_dirty = Offset(manifest.0.compacted_offset);
        let dirty = store
            .reader
            .segments_after(&manifest, first_dirty, usize::MAX)
            .await?;
        let renewal = inputs.broker.renewal_interval();
        let mut cut = None;
        if manifest.0.transactional_end > first_dirty.get() {
            let limit = compaction_limit(store, inputs.image, inputs.tp, renewal).await?;
            cut = limit.filter(|&limit| limit < manifest.0.transactional_end);
        }
        let held_from = inputs.image.held_for_table_from(inputs.tp).get();
        let held_from = (held_from < inputs.summary.end_offset).then_some(held_from);
        let restraints = Restraints {
            cut,
            held_from,
            cut_wait_ms: (inputs.broker.upload_interval * 2 + renewal * 10).as_millis() as i64,
            upload_interval_ms: inputs.topic.upload_interval(inputs.broker).as_millis() as i64,
        };
        let until = match plan::assess(&manifest, &dirty, inputs.policy, restraints, now_ms) {
            Assessment::Due(until) => until,
            Assessment::NotBefore(time) => {
                // The cut and a table advance without a change to the manifest.
                self.idle = cut.or(held_from).is_none().then_some((basis, time));
                return Ok(CompactionStep::Idle);
            }
        };
        let Some(permit) = PassPermit::acquire(&store.compactions, cleaner.threads) else {
            return Ok(CompactionStep::Idle);
        };
        let map_bytes = cleaner.map_bytes(Share::Cleaner.bytes());
        let retained = dirty
            .first()
            .map_or(until, |first| Offset(first.base_offset).min(until));
        let scanner = DirtyKeyScanner::new(map_bytes, cleaner.load_factor, first_dirty.max(retained)..until);
        self.pass = Some((Phase::Scanning { scanner, until }, permit));
        Ok(CompactionStep::Advanced)
    }
}
