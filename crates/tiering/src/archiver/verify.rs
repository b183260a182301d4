//! Reads uploaded records back before their local copies are deleted, and after an object was found missing or damaged.

use std::ops::Range;

use protocol::Offset;
use protocol::grpc::v1::ManifestSummary;
use tokio::time::Instant;

use super::repair::LostRange;
use super::{PartitionArchiver, StepContext, start_commit};
use crate::comparison::{LogComparison, may_be_compacted};
use crate::context::{TaskError, TaskFailure};
use crate::format::ObjectName;
use crate::housekeeping::confirm_store;
use crate::integrity::{BLOCKS_AT_A_TIME, check_segment, read_manifest, read_page};
use crate::leader_log::{LeaderLog, LeaderPosition};
use crate::safeguard::Safeguard;
use crate::store::{StoreError, StoreErrorKind};

/// The number of segments that each sweep reads back, within the size of a full one.
const SCRUBBED_SEGMENTS: usize = 16;

/// How much of each segment is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Depth {
    Footers,
    Records,
}

/// The result of one step of reading back.
enum Finding {
    /// The records below this offset are intact.
    IntactBelow(Offset),
    ManifestLost(StoreError),
    RangeLost(LostRange),
}

/// Checks the first objects of `range`: at most one page of them, and about one full segment's bytes. With a
/// `comparison`, it fails if they have other records than the log.
async fn inspect(
    step: &StepContext<'_>,
    range: Range<Offset>,
    depth: Depth,
    mut comparison: Option<LogComparison<'_>>,
) -> Result<Finding, TaskError> {
    let (store, sizes) = (step.tier.verified_store(&step.image)?, step.tier.sizes);
    let (bucket, from) = (&*store.bucket, range.start.get());
    let Some(summary) = &step.pointer.manifest else {
        return Ok(Finding::IntactBelow(range.start));
    };
    let manifest = match read_manifest(bucket, &summary.key, summary.manifest_bytes).await {
        Err(error) if error.concerns_object() => return Ok(Finding::ManifestLost(error)),
        read => read?.0,
    };
    // The manifest was readable, so a denial concerns one object, such as one in an archive class.
    let lost = |offsets: Range<i64>, max_timestamp: i64, error: StoreError| {
        if error.concerns_object() || error.kind == StoreErrorKind::Denied {
            Ok(Finding::RangeLost(LostRange {
                offsets,
                max_timestamp,
                error,
            }))
        } else {
            Err(TaskError::Store(error))
        }
    };
    let is_compactable = may_be_compacted(step.tier, step.tp, &manifest);
    let page = manifest.pages.iter().find(|page| page.end_offset > from);
    let mut segments = match page {
        Some(page) => match read_page(bucket, page).await {
            Ok(segments) => segments,
            Err(error) => return lost(page.base_offset..page.end_offset, page.max_timestamp, error),
        },
        None => manifest.segments,
    };
    segments.retain(|segment| segment.end_offset > from);
    let (mut intact, mut bytes) = (range.start, 0_u64);
    for segment in &segments {
        if intact >= range.end || bytes >= sizes.segment_bytes {
            break;
        }
        let offsets = match depth {
            Depth::Footers => from..from,
            // An object can be uploaded again only while all of its records are local.
            Depth::Records if from <= segment.base_offset => from..segment.end_offset,
            Depth::Records => from..range.end.get(),
        };
        let buffered = segment
            .batch_bytes
            .min((BLOCKS_AT_A_TIME * sizes.block_bytes) as u64);
        let _memory = store.reserve_upload_memory(sizes, buffered / 2).await;
        if let Some(comparison) = &mut comparison {
            // An earlier leader may have compacted its log before the topic was tiered, under another policy. Nothing records that.
            comparison.may_be_compacted =
                is_compactable || ObjectName::parse(&segment.key).is_none_or(|name| name.epoch < step.epoch);
        }
        let checked = match &mut comparison {
            None => check_segment(bucket, segment, offsets).await,
            Some(comparison) => match comparison.compare_segment(bucket, segment, offsets).await {
                Ok(true) => Ok(()),
                Ok(false) if intact > range.start => break,
                Ok(false) => return Err(TaskError::OtherRecords(comparison.same_below)),
                Err(TaskError::Store(error)) => Err(error),
                Err(error) => return Err(error),
            },
        };
        if let Err(error) = checked {
            // A loss casts doubt on the objects that were read before it, because the bucket may be being emptied.
            if intact > range.start && (depth == Depth::Footers || !error.concerns_object()) {
                break;
            }
            return lost(
                segment.base_offset..segment.end_offset,
                segment.max_timestamp,
                error,
            );
        }
        (intact, bytes) = (
            Offset(segment.end_offset),
            bytes.saturating_add(segment.batch_bytes),
        );
    }
    Ok(Finding::IntactBelow(intact.min(range.end)))
}

impl PartitionArchiver {
    /// Repairs what `finding` shows as lost. Fails with the object's error if the local log cannot replace it.
    async fn repair(
        &mut self,
        step: &StepContext<'_>,
        log: &impl LeaderLog,
        position: LeaderPosition,
        finding: Finding,
    ) -> Result<(), TaskError> {
        let store = step.tier.verified_store(&step.image)?;
        confirm_store(&*store.bucket, &step.image).await?;
        // A newer leader or a purge may have deleted the object on purpose. This commit changes nothing, and fails if so.
        self.commit(
            step.tier,
            start_commit(step.tp, step.epoch, &step.topic, step.pointer.log_start),
        )
        .await?;
        let (commit, error) = match finding {
            Finding::IntactBelow(_) => return Ok(()),
            Finding::ManifestLost(error) => (self.repair_manifest(step, position).await?, error),
            Finding::RangeLost(lost) => (self.repair_range(step, log, position, &lost).await?, lost.error),
        };
        let Some(commit) = commit else {
            store.reader.report(&error);
            return Err(error.into());
        };
        tracing::warn!(partition = %step.tp, %error, "replacing an object from a replica's log");
        self.compactor = crate::compaction::RemoteCompactor::default();
        self.request_audit(Depth::Footers);
        self.commit(step.tier, commit).await?;
        store.reader.forget_damage(&error);
        Ok(())
    }

    /// Takes a step towards deleting the local records below `offset`, and returns whether it made progress. A failure of the
    /// store is only recorded, because it must not hold back uploads.
    pub(super) async fn evict(
        &mut self,
        step: &StepContext<'_>,
        log: &impl LeaderLog,
        position: LeaderPosition,
        offset: Offset,
    ) -> Result<bool, TaskError> {
        let now = Instant::now();
        if self
            .eviction_failure
            .as_ref()
            .is_some_and(|failure| now < failure.retry_at)
        {
            return Ok(false);
        }
        let since = self.eviction_failure.take().map_or(now, |failure| failure.since);
        let finding = if Safeguard::VerifiedEviction.is_on() {
            let from = position.start.max(step.pointer.log_start);
            // A follower has copied its records from a leader, and has set aside those that a claim has replaced.
            let comparison = (!log.may_predate_compaction())
                .then(|| LogComparison::new(from, |from| log.read_intact(from)));
            inspect(step, from..offset, Depth::Records, comparison).await
        } else {
            Ok(Finding::IntactBelow(offset))
        };
        let repaired = match finding {
            Ok(Finding::IntactBelow(intact)) => {
                log.evict_below(intact).await?;
                // After an election, the high watermark may be below the tiered end for a while.
                return Ok(log.position().is_some_and(|after| after.start > position.start));
            }
            Ok(finding) => self.repair(step, log, position, finding).await,
            Err(error) => Err(error),
        };
        match repaired {
            Ok(()) => Ok(true),
            Err(error @ TaskError::Commit(_)) => Err(error),
            Err(error) => {
                let retry_at = now + ((now - since) / 2).min(step.settings.task_interval);
                self.eviction_failure = Some(TaskFailure {
                    since,
                    retry_at,
                    error,
                });
                Ok(false)
            }
        }
    }

    /// Reads the next few segments back, so that damage is also found in records that are neither evicted nor consumed.
    pub(super) async fn scrub(
        &mut self,
        step: &StepContext<'_>,
        summary: &ManifestSummary,
    ) -> Result<(), TaskError> {
        let (store, sizes) = (step.tier.verified_store(&step.image)?, step.tier.sizes);
        let from = Offset(if self.scrubbed < summary.end_offset {
            self.scrubbed
        } else {
            0
        })
        .max(step.pointer.log_start);
        let (manifest, mut bytes) = (store.reader.manifest(summary).await?, 0_u64);
        for segment in store
            .reader
            .segments_after(&manifest, from, SCRUBBED_SEGMENTS)
            .await?
        {
            let _memory = store
                .reserve_upload_memory(sizes, (BLOCKS_AT_A_TIME * sizes.block_bytes / 2) as u64)
                .await;
            (self.scrubbed, bytes) = (segment.end_offset, bytes.saturating_add(segment.batch_bytes));
            match check_segment(&*store.bucket, &segment, 0..segment.end_offset).await {
                Err(error) if error.concerns_object() => {
                    store.reader.report(&error);
                    self.audit = Some((Offset::ZERO, Depth::Records));
                }
                checked => checked?,
            }
            if bytes >= sizes.segment_bytes {
                break;
            }
        }
        Ok(())
    }

    /// Has all objects checked whose records are still local.
    pub(super) fn request_audit(&mut self, depth: Depth) {
        self.audit.get_or_insert((Offset::ZERO, depth));
    }

    /// Takes the next step of an audit, and returns whether there was one.
    pub(super) async fn continue_audit(
        &mut self,
        step: &StepContext<'_>,
        log: &impl LeaderLog,
        position: LeaderPosition,
    ) -> Result<bool, TaskError> {
        if step.is_store_replaced() {
            self.request_audit(Depth::Footers);
        }
        let end = step.pointer.end();
        let is_possible = step.pointer.has_remote_records() && position.high_watermark >= end;
        let Some((from, depth)) = self.audit.filter(|_| is_possible) else {
            return Ok(false);
        };
        let from = from.max(position.start).max(step.pointer.log_start);
        let finding = inspect(step, from..end, depth, None).await?;
        let next = match &finding {
            Finding::IntactBelow(intact) => *intact,
            Finding::RangeLost(lost) => Offset(lost.offsets.end),
            Finding::ManifestLost(_) => end,
        };
        if !matches!(finding, Finding::IntactBelow(_)) {
            match self.repair(step, log, position, finding).await {
                // It has been reported. Later objects may still be repairable.
                Err(TaskError::Store(error))
                    if error.concerns_object() || error.kind == StoreErrorKind::Denied => {}
                repaired => return repaired.map(|()| true),
            }
        }
        self.audit = (from < next && next < end).then_some((next, depth));
        if self.audit.is_none() && step.is_store_replaced() {
            let mut draft = self.begin_draft(step).await?;
            draft.store_replacements = step.image.tiering.state.replacements;
            let commit = self.finish_draft(draft, Ok(()), step.pointer.log_start).await?;
            self.commit(step.tier, commit).await?;
        }
        Ok(true)
    }
}
