//! Deletes a partition's released objects and its orphans.
//!
//! Both decisions use only a committed manifest, and stay right however many commits have followed it. So they are safe
//! on a deposed leader too.

use std::collections::HashSet;

use protocol::checksum::crc32c;
use protocol::grpc::v1::{ManifestSummary, ReleasedObject, RemoteSegment};
use tokio::time::Instant;

use super::verify::Depth;
use super::{PartitionArchiver, PendingDeletions, StepContext};
use crate::context::{RemoteStore, TaskError, TaskFailure};
use crate::format::{MAX_MESSAGE_BYTES, ObjectName, Page, partition_directory};
use crate::housekeeping::MAX_COUNTED_OBJECTS;
use crate::ownership::{delete_owned, was_in_use_at_reboot};
use crate::store::StoreError;

/// The number of unknown objects that are reported for one partition.
const MAX_UNKNOWN: usize = 5;

/// The size of the objects that the manifest with the number `sequence` does not need.
#[derive(Clone, Copy, Debug)]
pub(super) struct UndeletedCount {
    bytes: u64,
    sequence: u64,
    at: Instant,
}

/// Returns the keys of a manifest, and of its pages and segments.
async fn needed_keys(store: &RemoteStore, summary: &ManifestSummary) -> Result<HashSet<String>, StoreError> {
    let manifest = store.reader.manifest(summary).await?;
    let key = |segment: &RemoteSegment| segment.key.clone();
    let mut needed: HashSet<String> = manifest.0.segments.iter().map(key).collect();
    needed.insert(summary.key.clone());
    for page in &manifest.0.pages {
        needed.insert(page.key.clone());
        needed.extend(store.reader.page(page).await?.0.segments.iter().map(key));
    }
    Ok(needed)
}

/// Returns the keys of the segments that are released together with a page. A page is deleted after its segments, so
/// one that is missing has none left.
async fn released_segments(
    store: &RemoteStore,
    released: &ReleasedObject,
) -> Result<Vec<String>, StoreError> {
    if !released.with_segments {
        return Ok(Vec::new());
    }
    match store.bucket.get(&released.key, 0..MAX_MESSAGE_BYTES / 16).await {
        // The segments of a damaged page become orphans once the page is deleted.
        Ok(bytes) => Ok(Page::decode(&bytes)
            .into_iter()
            .flat_map(|page| page.0.segments)
            .map(|segment| segment.key)
            .collect()),
        Err(error) if error.concerns_object() => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

impl PartitionArchiver {
    /// Runs the deletions and the sweep that are due. Their failure must not hold back uploads, so it is only recorded.
    pub(super) async fn clean_up(&mut self, step: &StepContext<'_>) {
        let now = Instant::now();
        if self
            .cleanup_failure
            .as_ref()
            .is_some_and(|failure| now < failure.retry_at)
        {
            return;
        }
        let since = self.cleanup_failure.take().map(|failure| failure.since);
        let Err(error) = self.try_clean_up(step).await else {
            return;
        };
        match (&error, &step.tier.store) {
            (TaskError::Store(error), Some(store)) if error.concerns_object() => {
                store.reader.report(error);
                if since.is_none() {
                    self.request_audit(Depth::Footers);
                }
            }
            (TaskError::Store(_), _) if since.is_none() => {
                tracing::warn!(partition = %step.tp, %error, "cannot delete objects; will retry");
            }
            _ => {}
        }
        self.cleanup_failure = Some(TaskFailure {
            since: since.unwrap_or(now),
            retry_at: now + step.settings.task_interval,
            error,
        });
    }

    /// The size of the partition's objects that are kept because the store's owner is in doubt.
    pub(crate) fn awaiting_claim_bytes(&self) -> u64 {
        self.undeleted.map_or(0, |count| count.bytes)
    }

    /// Counts the unneeded objects while the store's owner is in doubt. It lists them at most once per upload interval.
    async fn count_undeleted(&mut self, step: &StepContext<'_>) -> Result<(), TaskError> {
        let store = step.tier.store.as_ref();
        let store = store.filter(|store| store.ownership.doubt(&step.image).is_some());
        let (Some(store), Some(summary)) = (store, &step.pointer.manifest) else {
            self.undeleted = None;
            return Ok(());
        };
        if self.undeleted.is_some_and(|count| {
            count.sequence == summary.sequence || count.at.elapsed() < step.settings.upload_interval
        }) {
            return Ok(());
        }
        let (needed, mut bytes) = (needed_keys(store, summary).await?, 0_u64);
        for directory in step.topic.owned_directories() {
            let directory = partition_directory(directory, step.tp.partition);
            for object in store
                .bucket
                .list(&directory, needed.len() + MAX_COUNTED_OBJECTS)
                .await?
            {
                if !needed.contains(&object.key) && ObjectName::parse_in(&object.key, &directory).is_some() {
                    bytes = bytes.saturating_add(object.bytes);
                }
            }
        }
        self.undeleted = Some(UndeletedCount {
            bytes,
            sequence: summary.sequence,
            at: Instant::now(),
        });
        Ok(())
    }

    /// Both the deletions and the sweep need the cluster's time.
    async fn try_clean_up(&mut self, step: &StepContext<'_>) -> Result<(), TaskError> {
        match self.count_undeleted(step).await {
            // A restored topic's manifest may have been replaced by its source. The sweep reports any other loss.
            Err(TaskError::Store(error)) if error.concerns_object() => {}
            counted => counted?,
        }
        let (Some(summary), Some(now_ms)) = (&step.pointer.manifest, step.tier.clock.now_ms()) else {
            return Ok(());
        };
        let released_before = now_ms.saturating_sub(step.settings.delete_delay.as_millis() as i64);
        let is_due = match self.pending_deletions {
            PendingDeletions::Unknown => (1..=released_before).contains(&summary.released_ms),
            PendingDeletions::None => false,
            PendingDeletions::Since(earliest) => earliest <= released_before,
        };
        let (now, interval) = (Instant::now(), step.settings.sweep_interval());
        // The first sweeps are spread over the interval, so that a new leader of many partitions does not list them all at once.
        let spread = || {
            f64::from(crc32c(format!("{}{}", step.directory(), step.epoch).as_bytes())) / f64::from(u32::MAX)
        };
        if self.next_sweep.is_none() {
            // If each leader began at the log start, frequent elections would leave the later segments unchecked.
            let start = step.pointer.log_start.get();
            self.scrubbed = start + ((summary.end_offset - start) as f64 * spread()) as i64;
        }
        let next_sweep = self
            .next_sweep
            .unwrap_or_else(|| now + interval.mul_f64(spread()))
            .min(now + interval);
        self.next_sweep = Some(next_sweep);
        if is_due || next_sweep <= now {
            match self.delete_released(step, summary, released_before).await {
                // The sweep must still find missing objects.
                Err(TaskError::OwnershipInDoubt) => {}
                deleted => deleted?,
            }
        }
        if next_sweep <= now {
            self.sweep(step, summary, now_ms.saturating_sub(interval.as_millis() as i64))
                .await?;
            self.next_sweep = Some(now + interval);
            self.scrub(step, summary).await?;
        }
        Ok(())
    }

    /// Deletes the objects that were released at or before `before_ms`, unless another topic or cluster owns them.
    async fn delete_released(
        &mut self,
        step: &StepContext<'_>,
        summary: &ManifestSummary,
        before_ms: i64,
    ) -> Result<(), TaskError> {
        let store = step.tier.verified_store(&step.image)?;
        let manifest = store.reader.manifest(summary).await?;
        let pending = manifest
            .0
            .released
            .iter()
            .filter(|released| !self.deleted.contains(&released.key));
        let now = (step.settings, step.tier.clock.cluster_ms());
        let (due, later): (Vec<_>, Vec<_>) = pending.partition(|released| {
            released.released_ms <= before_ms
                && !was_in_use_at_reboot(&step.image, step.tp.partition, released, now)
        });
        let delete = |mut keys: Vec<String>| {
            keys.retain(|key| step.topic.owns(key) && ObjectName::parse(key).is_some());
            delete_owned(step.tier, keys)
        };
        for released in &due {
            let segments = released_segments(store, released).await?;
            delete(segments).await?;
        }
        let keys: Vec<_> = due.iter().map(|released| released.key.clone()).collect();
        delete(keys.clone()).await?;
        self.deleted.extend(keys);
        let earliest = later.iter().map(|released| released.released_ms).min();
        self.pending_deletions = earliest.map_or(PendingDeletions::None, PendingDeletions::Since);
        Ok(())
    }

    /// Lists the partition's directory. It deletes the orphans that were written before `before_ms`, and reports
    /// unknown and missing objects.
    async fn sweep(
        &mut self,
        step: &StepContext<'_>,
        summary: &ManifestSummary,
        before_ms: i64,
    ) -> Result<(), TaskError> {
        let (store, directory) = (step.tier.verified_store(&step.image)?, step.directory());
        let manifest = store.reader.manifest(summary).await?;
        let mut needed = needed_keys(store, summary).await?;
        let mut released = HashSet::new();
        for object in manifest
            .0
            .released
            .iter()
            .filter(|object| !self.deleted.contains(&object.key))
        {
            released.extend(released_segments(store, object).await?);
            released.insert(object.key.clone());
        }
        let (mut orphans, mut unknown) = (Vec::new(), Vec::new());
        let listed = store.bucket.list(&directory, usize::MAX).await?;
        for object in &listed {
            if needed.contains(&object.key) || released.contains(&object.key) {
                continue;
            }
            match ObjectName::parse_in(&object.key, &directory) {
                Some(name) if name.sequence <= summary.sequence && object.modified_ms < before_ms => {
                    orphans.push(object.key.clone());
                }
                Some(_) => {}
                None => unknown.push(object.key.clone()),
            }
        }
        unknown.sort_unstable();
        unknown.truncate(MAX_UNKNOWN);
        if !unknown.is_empty() && unknown != self.unknown_objects {
            tracing::warn!(partition = %step.tp, objects = ?unknown, "the object store has objects that Ottla did not write; they are kept");
        }
        self.unknown_objects = unknown;
        for object in &listed {
            needed.remove(&object.key);
        }
        let missing = needed
            .iter()
            .find(|key| ObjectName::parse_in(key, &directory).is_some());
        if let Some(key) = missing {
            // A later commit may have released it. Otherwise an orphan may be all that is left of its records.
            let current = step.tier.controller.image().tiering.pointer(step.tp);
            if current.is_some_and(|current| current.sequence() == summary.sequence) {
                store.reader.report(&StoreError::missing(key));
                self.request_audit(Depth::Footers);
            }
            return Ok(());
        }
        if !orphans.is_empty() {
            tracing::info!(partition = %step.tp, count = orphans.len(), "deleting the objects of failed uploads");
            match delete_owned(step.tier, orphans).await {
                // The next sweep finds them again.
                Err(TaskError::OwnershipInDoubt) => {}
                deleted => deleted?,
            }
        }
        Ok(())
    }
}
