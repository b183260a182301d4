//! Writes a partition's next manifest, and the segment and pages that it adds.

use std::ops::Range;
use std::time::Duration;

use metadata::tiering::is_inside;
use protocol::Offset;
use protocol::grpc::v1::{
    RemoteSegment, TierCommit, TierEpochStart, TierManifest, TierPage, TierPageSummary,
};

use super::{CLOCK_TOLERANCE_MS, PartitionArchiver, PendingDeletions, StepContext};
use crate::compaction::CompactionChange;
use crate::context::{RemoteStore, TaskError};
use crate::format::{self, Expiry, Manifest, ObjectKind, ObjectName, Page, SegmentBuilder};
use crate::housekeeping::confirm_store;
use crate::leader_log::LeaderLog;
use crate::plan::{PartitionPlanner, PlannedUpload};
use crate::store::ObjectWriter;

/// How long a replaced manifest is kept at most. It holds no records, and each is listed until it is deleted.
const MANIFEST_DELETE_DELAY: Duration = Duration::from_secs(300);

/// The objects that are written for one manifest.
pub(super) struct ManifestDraft<'a> {
    step: &'a StepContext<'a>,
    store: &'a RemoteStore,
    pub(super) manifest: Manifest,
    sequence: u64,
    pub(super) store_replacements: u32,
    now_ms: i64,
    /// The keys of the segment and the pages that may have been written.
    written: Vec<String>,
}

impl PartitionArchiver {
    /// Applies retention to the manifest, adds `upload`, and writes the result. Returns the commit that publishes it.
    pub(super) async fn publish(
        &mut self,
        step: &StepContext<'_>,
        log: &impl LeaderLog,
        planner: &PartitionPlanner<'_>,
        upload: Option<PlannedUpload>,
    ) -> Result<TierCommit, TaskError> {
        let mut draft = self.begin_draft(step).await?;
        let mut expiry = planner.remote_expiry(draft.manifest.segment_bytes());
        let prepared = draft.prepare(log, planner, &mut expiry, upload).await;
        self.finish_draft(draft, prepared, expiry.log_start).await
    }

    /// Writes a manifest with the result of a step of compaction. Returns the commit that publishes it.
    pub(super) async fn publish_compaction(
        &mut self,
        step: &StepContext<'_>,
        change: &CompactionChange,
    ) -> Result<TierCommit, TaskError> {
        let mut draft = self.begin_draft(step).await?;
        if let Some((offset, removal_due_ms)) = change.completion {
            (draft.manifest.0.compacted_offset, draft.manifest.0.removal_due_ms) =
                (offset.get(), removal_due_ms);
        }
        let prepared = match &change.replacement {
            Some(segment) => {
                draft.written.push(segment.key.clone());
                draft
                    .replace(segment.base_offset..segment.end_offset, vec![segment.clone()])
                    .await
            }
            None => Ok(()),
        };
        self.finish_draft(draft, prepared, step.pointer.log_start).await
    }

    /// Copies the committed manifest, and releases it.
    pub(super) async fn begin_draft<'a>(
        &mut self,
        step: &'a StepContext<'a>,
    ) -> Result<ManifestDraft<'a>, TaskError> {
        let store = step.tier.verified_store(&step.image)?;
        let mut manifest = match &step.pointer.manifest {
            // The source of a restore may have replaced its manifest already.
            Some(summary)
                if !is_inside(&summary.key, &step.topic.directory) && step.pointer.has_remote_records() =>
            {
                Manifest::clone(&*store.reader.readable_manifest(summary).await?)
            }
            Some(summary) => match store.reader.manifest(summary).await {
                Ok(loaded) => Manifest::clone(&loaded),
                // All of its records are deleted, so uploads can continue. Its objects become orphans.
                Err(error) if error.concerns_object() && !step.pointer.has_remote_records() => {
                    Manifest(TierManifest {
                        end_offset: summary.end_offset,
                        ..TierManifest::default()
                    })
                }
                Err(error) => {
                    store.reader.report(&error);
                    return Err(error.into());
                }
            },
            None => Manifest::default(),
        };
        let mut still_deleted = std::collections::HashSet::new();
        manifest
            .0
            .released
            .retain(|released| match self.deleted.take(&released.key) {
                Some(key) => !still_deleted.insert(key),
                None => true,
            });
        // The commit may fail, and the current manifest then still lists them.
        self.deleted = still_deleted;
        let mut draft = ManifestDraft::new(step, store, manifest, step.pointer.sequence() + 1);
        for released in &mut draft.manifest.0.released {
            if released.released_ms > draft.now_ms.saturating_add(CLOCK_TOLERANCE_MS) {
                released.released_ms = draft.now_ms;
            }
        }
        if store.ownership.doubt(&step.image).is_some() {
            // Otherwise each manifest would list all earlier ones until the claim. A sweep finds these objects as orphans.
            let before_ms = draft
                .now_ms
                .saturating_sub(step.settings.sweep_interval().as_millis() as i64);
            let directory = step.directory();
            draft.manifest.0.released.retain(|released| {
                released.released_ms >= before_ms
                    || released.with_segments
                    || ObjectName::parse_in(&released.key, &directory).is_none()
            });
        }
        if let Some(previous) = &step.pointer.manifest {
            let early = step.settings.delete_delay.saturating_sub(MANIFEST_DELETE_DELAY);
            let released_ms = draft.now_ms.saturating_sub(early.as_millis() as i64);
            draft.manifest.release(previous.key.clone(), released_ms);
        }
        Ok(draft)
    }

    /// Writes the manifest if its objects have been `prepared`, and otherwise deletes them.
    pub(super) async fn finish_draft(
        &mut self,
        draft: ManifestDraft<'_>,
        prepared: Result<(), TaskError>,
        log_start: Offset,
    ) -> Result<TierCommit, TaskError> {
        if let Err(error) = prepared {
            // No manifest names these objects. If this fails too, a sweep removes them.
            if !draft.written.is_empty() {
                let _ = draft.store.bucket.delete(draft.written).await;
            }
            return Err(error);
        }
        let earliest = draft
            .manifest
            .0
            .released
            .iter()
            .map(|released| released.released_ms)
            .min();
        if let Some(earliest) = earliest {
            self.pending_deletions = PendingDeletions::Since(earliest);
        }
        draft.finish(log_start).await
    }
}

impl<'a> ManifestDraft<'a> {
    pub(super) fn new(
        step: &'a StepContext<'a>,
        store: &'a RemoteStore,
        manifest: Manifest,
        sequence: u64,
    ) -> Self {
        let known = step
            .pointer
            .manifest
            .as_ref()
            .filter(|_| step.pointer.has_remote_records());
        Self {
            step,
            store,
            manifest,
            sequence,
            store_replacements: known.map_or(step.image.tiering.state.replacements, |known| {
                known.store_replacements
            }),
            now_ms: step.tier.clock.cluster_ms(),
            written: Vec::new(),
        }
    }

    fn new_key(&mut self, kind: ObjectKind) -> String {
        let key = self.step.new_key(kind, self.sequence);
        self.written.push(key.clone());
        key
    }

    /// Writes everything but the manifest itself.
    async fn prepare(
        &mut self,
        log: &impl LeaderLog,
        planner: &PartitionPlanner<'_>,
        expiry: &mut Expiry,
        upload: Option<PlannedUpload>,
    ) -> Result<(), TaskError> {
        self.expire(expiry).await?;
        if let Some(upload) = upload {
            self.upload(log, upload).await?;
            // The upload may have taken the partition beyond its size, which would otherwise cost another manifest.
            *expiry = Expiry::new(
                expiry.log_start,
                None,
                planner.settings.total.bytes,
                self.manifest.segment_bytes(),
            )
            .keeping_from(planner.kept_from_ms())
            .holding_from(planner.position.held_from);
            self.expire(expiry).await?;
        }
        self.fill_pages().await
    }

    /// Puts `new` in the place of the segments with `offsets`, and releases those.
    pub(super) async fn replace(
        &mut self,
        offsets: Range<i64>,
        new: Vec<RemoteSegment>,
    ) -> Result<(), TaskError> {
        let (base, end, pages) = (offsets.start, offsets.end, &self.manifest.0.pages);
        let affected = pages.partition_point(|page| page.end_offset <= base)
            ..pages.partition_point(|page| page.base_offset < end);
        let (at, reaches_root) = (affected.start, affected.end == pages.len());
        let mut segments = Vec::new();
        for page in self.manifest.0.pages.drain(affected).collect::<Vec<_>>() {
            match self.store.reader.page(&page).await {
                // All of its segments are replaced, and become orphans.
                Err(error)
                    if error.concerns_object() && base <= page.base_offset && page.end_offset <= end => {}
                read => segments.extend_from_slice(&read?.0.segments),
            }
            self.manifest.release(page.key, self.now_ms);
        }
        if reaches_root {
            segments.append(&mut self.manifest.0.segments);
        }
        let replaced = segments.partition_point(|old| old.end_offset <= base)
            ..segments.partition_point(|old| old.base_offset < end);
        for old in segments.splice(replaced, new) {
            self.manifest.release(old.key, self.now_ms);
        }
        if reaches_root {
            self.manifest.0.segments = segments;
            return self.fill_pages().await;
        }
        for (index, chunk) in segments.chunks(self.step.tier.sizes.page_segments).enumerate() {
            let page = self.write_page(chunk.to_vec()).await?;
            self.manifest.0.pages.insert(at + index, page);
        }
        Ok(())
    }

    /// Moves the oldest segments of a long manifest to pages.
    async fn fill_pages(&mut self) -> Result<(), TaskError> {
        let page_segments = self.step.tier.sizes.page_segments;
        while self.manifest.0.segments.len() > page_segments {
            let segments = self.manifest.0.segments.drain(..page_segments).collect();
            let page = self.write_page(segments).await?;
            self.manifest.0.pages.push(page);
        }
        Ok(())
    }

    /// Releases the segments that are deleted or have expired.
    async fn expire(&mut self, expiry: &mut Expiry) -> Result<(), TaskError> {
        while self.manifest.expire_whole(expiry, self.now_ms) {
            let first = self.manifest.0.pages[0].clone();
            let mut segments = match self.store.reader.page(&first).await {
                // Uploads must continue. The page is released once all of its segments have expired.
                Err(error) if error.concerns_object() => {
                    self.store.reader.report(&error);
                    break;
                }
                page => page?.0.segments.clone(),
            };
            let expired = expiry.take_segments(&mut segments);
            if expired.is_empty() {
                break;
            }
            for segment in expired {
                self.manifest.release(segment.key, self.now_ms);
            }
            // Only the page's summary changes.
            if !segments.is_empty() {
                self.manifest.0.pages[0] = Page(TierPage { segments }).summary(first.key, first.page_bytes);
                break;
            }
            self.manifest.release(first.key, self.now_ms);
            self.manifest.0.pages.remove(0);
        }
        Ok(())
    }

    async fn write_page(&mut self, segments: Vec<RemoteSegment>) -> Result<TierPageSummary, TaskError> {
        let (page, key) = (Page(TierPage { segments }), self.new_key(ObjectKind::Page));
        let bytes = format::encode(&page.0);
        let length = bytes.len() as u64;
        self.store.bucket.put(&key, bytes).await?;
        Ok(page.summary(key, length))
    }

    /// Writes a segment, and returns it with the first offset of each leader epoch in it.
    pub(super) async fn write_segment(
        &mut self,
        log: &impl LeaderLog,
        upload: PlannedUpload,
    ) -> Result<(RemoteSegment, Vec<TierEpochStart>), TaskError> {
        let (store, sizes, base) = (self.store, self.step.tier.sizes, upload.range.start);
        let _memory = store.reserve_upload_memory(sizes, upload.max_bytes).await;
        let key = self.new_key(ObjectKind::Segment);
        let mut writer = ObjectWriter::new(&*store.bucket, &key, sizes.part_bytes);
        let mut builder = SegmentBuilder::new(base, sizes.block_bytes);
        let copy = async {
            while builder.end < upload.range.end && builder.bytes < sizes.segment_bytes {
                let mut batches = log.read(builder.end..upload.range.end).await?;
                if batches.is_empty() && builder.bytes == 0 {
                    // The log was compacted before it was tiered, and the range is a gap.
                    batches = log.read(builder.end..upload.stable).await?;
                }
                if batches.is_empty() {
                    break;
                }
                builder.add(&batches).map_err(TaskError::Log)?;
                store.upload_rate.acquire(batches.len()).await;
                writer.write(&batches).await?;
            }
            if builder.bytes == 0 {
                return Err(TaskError::Log(format!(
                    "it has no batch from offset {base} to {}",
                    upload.range.end
                )));
            }
            let (aborted, producers) = log.transactions(base..builder.end).await?;
            let footer = builder.footer(&aborted, producers);
            writer.write(&footer).await?;
            Ok(footer.len() as u64)
        };
        let footer_bytes = match copy.await {
            Ok(bytes) => bytes,
            Err(error) => {
                writer.abort().await;
                return Err(error);
            }
        };
        writer.finish().await?;
        self.manifest.0.transactional_end = self
            .manifest
            .0
            .transactional_end
            .max(builder.transactional_end.get());
        Ok((builder.describe(key, footer_bytes, self.now_ms), builder.epochs))
    }

    async fn upload(&mut self, log: &impl LeaderLog, upload: PlannedUpload) -> Result<(), TaskError> {
        let base = upload.range.start;
        let (segment, epochs) = self.write_segment(log, upload).await?;
        let pointer = &self.step.pointer;
        if pointer.has_remote_records() && base > pointer.end() {
            tracing::error!(
                partition = %self.step.tp, from = %pointer.end(), until = %base,
                "neither the leader nor tiered storage has these offsets; consumers will skip them"
            );
        }
        self.manifest.append(segment, &epochs);
        Ok(())
    }

    /// Writes the manifest. After a failure it may exist anyway, and a restore may use it, so nothing is deleted.
    async fn finish(mut self, log_start: Offset) -> Result<TierCommit, TaskError> {
        self.manifest.set_log_start(log_start);
        let (key, bytes) = (
            self.new_key(ObjectKind::Manifest),
            format::encode(&self.manifest.0),
        );
        let mut summary = self.manifest.summary(key, bytes.len() as u64, self.sequence);
        summary.store_replacements = self.store_replacements;
        summary.lost_below = self.step.pointer.lost_below(self.store_replacements).get();
        // A mirror's truncation ends the claimed range, because its offsets get new records.
        if let Some(known) = &self.step.pointer.manifest {
            summary.claimed_from = known.claimed_from;
            summary.claimed_until = known.claimed_until.min(summary.end_offset);
        }
        summary.rollbacks = self.step.pointer.rollbacks().to_vec();
        summary
            .rollbacks
            .retain(|rollback| rollback.end_offset > log_start.get());
        self.store.bucket.put(&summary.key, bytes).await?;
        confirm_store(&*self.store.bucket, &self.step.image).await?;
        self.store.reader.remember(&summary, self.manifest);
        Ok(self.step.manifest_commit(summary))
    }
}
