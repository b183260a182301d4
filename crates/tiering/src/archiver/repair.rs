//! Uploads missing and damaged objects again from the local log.
//!
//! The tiered end never decreases, and a lost range may be too large for one commit. The part that is not uploaded again yet is
//! therefore listed as a placeholder: a segment whose object does not exist. It keeps its records from being evicted.

use std::ops::Range;

use protocol::Offset;
use protocol::grpc::v1::{RemoteSegment, TierCommit, TierEpochStart, TierManifest};
use tokio::time::Instant;

use super::publish::ManifestDraft;
use super::{PartitionArchiver, StepContext, start_commit};
use crate::context::TaskError;
use crate::format::{Manifest, ObjectKind};
use crate::leader_log::{LeaderLog, LeaderPosition};
use crate::plan::PlannedUpload;
use crate::store::StoreError;

/// The number of task intervals before the same records are uploaded yet again. A store may damage every upload.
const REPAIR_PAUSE_INTERVALS: u32 = 10;

/// The offsets of a segment or a page that cannot be read.
pub(super) struct LostRange {
    pub(super) offsets: Range<i64>,
    pub(super) max_timestamp: i64,
    pub(super) error: StoreError,
}

fn placeholder(step: &StepContext<'_>, offsets: Range<i64>, max_timestamp: i64) -> RemoteSegment {
    RemoteSegment {
        key: step.new_key(ObjectKind::Segment, step.pointer.sequence() + 1),
        base_offset: offsets.start,
        end_offset: offsets.end,
        // An estimate that is too high would make retention delete too much.
        batch_bytes: 1,
        footer_bytes: 1,
        max_timestamp,
        uploaded_ms: step.tier.clock.cluster_ms(),
        first_timestamp: -1,
    }
}

impl PartitionArchiver {
    /// Returns the commit that replaces a lost manifest, unless that would give up records without the operator's consent.
    pub(super) async fn repair_manifest(
        &mut self,
        step: &StepContext<'_>,
        position: LeaderPosition,
    ) -> Result<Option<TierCommit>, TaskError> {
        let (store, log_start) = (step.tier.verified_store(&step.image)?, step.pointer.log_start);
        let Some(summary) = &step.pointer.manifest else {
            return Ok(None);
        };
        let known = match store.reader.readable_manifest(summary).await {
            Err(error) if !error.concerns_object() => return Err(error.into()),
            read => read.ok().filter(|_| !step.is_store_replaced()),
        };
        let manifest = match known {
            Some(known) => Manifest::clone(&known),
            None if position.start <= log_start => Manifest(TierManifest {
                end_offset: summary.end_offset,
                segments: vec![placeholder(
                    step,
                    log_start.get()..summary.end_offset,
                    summary.newest_timestamp,
                )],
                epochs: vec![TierEpochStart {
                    epoch: summary.end_epoch,
                    start_offset: summary.end_offset - 1,
                }],
                ..TierManifest::default()
            }),
            None if step.is_store_replaced() => {
                tracing::error!(
                    partition = %step.tp, from = %log_start, until = %position.start,
                    "these offsets were only in the store that has been replaced; the log now starts after them"
                );
                return Ok(Some(start_commit(
                    step.tp,
                    step.epoch,
                    &step.topic,
                    position.start,
                )));
            }
            None => return Ok(None),
        };
        (self.audit, self.last_repair) = (None, None);
        let draft = ManifestDraft::new(step, store, manifest, step.pointer.sequence() + 1);
        self.finish_draft(draft, Ok(()), log_start).await.map(Some)
    }

    /// Uploads the first records of `lost` again, and returns the commit. There is none unless all of them are local.
    pub(super) async fn repair_range(
        &mut self,
        step: &StepContext<'_>,
        log: &impl LeaderLog,
        position: LeaderPosition,
        lost: &LostRange,
    ) -> Result<Option<TierCommit>, TaskError> {
        let (base, end) = (
            step.pointer.log_start.max(Offset(lost.offsets.start)),
            Offset(lost.offsets.end),
        );
        let pause = step.settings.task_interval * REPAIR_PAUSE_INTERVALS;
        let is_repeated = self
            .last_repair
            .is_some_and(|(offset, at)| offset == base && at.elapsed() < pause);
        if base < position.start || end > position.stable || is_repeated {
            return Ok(None);
        }
        let mut draft = self.begin_draft(step).await?;
        // A deleted key would return if its tombstone in a later object has been removed.
        let compacted = draft.manifest.0.compacted_offset;
        if log.may_predate_compaction() && base.get() < compacted {
            return Ok(None);
        }
        let upload = PlannedUpload {
            range: base..end,
            max_bytes: step.tier.sizes.segment_bytes,
            stable: end,
        };
        let prepared = async {
            let (segment, epochs) = draft.write_segment(log, upload).await?;
            let rest = segment.end_offset..end.get();
            let mut segments = vec![segment];
            segments.extend((!rest.is_empty()).then(|| placeholder(step, rest, lost.max_timestamp)));
            draft.manifest.merge_epochs(&epochs);
            // The local records are not compacted.
            draft.manifest.0.compacted_offset = draft.manifest.0.compacted_offset.min(base.get());
            draft.replace(lost.offsets.clone(), segments).await
        }
        .await;
        let commit = self.finish_draft(draft, prepared, step.pointer.log_start).await?;
        self.last_repair = Some((base, Instant::now()));
        Ok(Some(commit))
    }
}
