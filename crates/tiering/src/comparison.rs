//! Compares a replica's batches with the store's, before the local ones are evicted or discarded.
//!
//! Equal offsets and leader epochs do not show that records are equal. A cluster that starts from a snapshot of its disks uses both
//! again.

use std::ops::Range;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, try_join_all};
use metadata::configs::TopicTierSettings;
use protocol::batch::BatchHeader;
use protocol::grpc::v1::{RemoteSegment, TierManifest};
use protocol::{Offset, TopicPartition};

use crate::context::{RemoteStore, TaskError, TierContext};
use crate::format::Manifest;
use crate::integrity::{BLOCKS_AT_A_TIME, blocks_with, read_block, read_footer};
use crate::store::{Bucket, StoreErrorKind};

/// The number of segments that are looked up at a time.
const SEGMENTS_AT_A_TIME: usize = 256;

type Batch = (BatchHeader, Bytes);

/// Reads the next intact batches that end after an offset. The result is empty at the end of the log.
type ReadLocal<'a> = Box<dyn Fn(Offset) -> BoxFuture<'a, Result<Bytes, TaskError>> + Send + Sync + 'a>;

fn first_batch(batches: &Bytes) -> Option<Batch> {
    let header = BatchHeader::parse(batches).ok()?;
    Some((header, batches.slice(..header.size)))
}

/// Whether the partition's topic is compacted, or its objects were under an earlier `cleanup.policy`.
pub(crate) fn may_be_compacted(tier: &TierContext, tp: TopicPartition, manifest: &TierManifest) -> bool {
    let image = tier.controller.image();
    let settings = image
        .topics
        .get(&tp.topic_id)
        .map(|topic| TopicTierSettings::resolve(&image, &topic.name, &tier.node));
    manifest.compacted_offset > 0 || settings.is_some_and(|settings| settings.compaction.is_some())
}

/// Whether compaction explains why the store has `stored`, or nothing, at the offsets of the `local` batch. Replicas compact
/// separately before a log is tiered, and the store is compacted afterwards.
fn is_compacted(local: &BatchHeader, stored: Option<&BatchHeader>) -> bool {
    let identity = |batch: &BatchHeader| {
        (
            batch.base_offset..batch.next_offset(),
            batch.leader_epoch,
            batch.producer_id,
        )
    };
    let is_rewritten = |batch: &BatchHeader| {
        batch.record_count <= batch.last_offset_delta || batch.delete_horizon().is_some()
    };
    stored.is_none_or(|stored| {
        identity(local) == identity(stored) && (is_rewritten(local) || is_rewritten(stored))
    })
}

/// A comparison in offset order, which holds one read of the log and a few blocks in memory.
pub(crate) struct LogComparison<'a> {
    read: ReadLocal<'a>,
    /// The local batches that have been read and not compared.
    unmatched: Bytes,
    /// The store has all local records between the first offset and this one.
    pub(crate) same_below: Offset,
    /// From this offset on the store has another cluster's uploads, so compaction is no explanation for a difference.
    foreign_from: Offset,
    /// Whether compaction can have run at all.
    pub(crate) may_be_compacted: bool,
}

impl<'a> LogComparison<'a> {
    pub(crate) fn new<F>(from: Offset, read: impl Fn(Offset) -> F + Send + Sync + 'a) -> Self
    where
        F: Future<Output = Result<Bytes, TaskError>> + Send + 'a,
    {
        Self {
            read: Box::new(move |from| read(from).boxed()),
            unmatched: Bytes::new(),
            same_below: from,
            foreign_from: Offset(i64::MAX),
            may_be_compacted: false,
        }
    }

    pub(crate) fn with_foreign_uploads(self, foreign_from: Offset) -> Self {
        Self { foreign_from, ..self }
    }

    async fn next_local(&mut self) -> Result<Option<Batch>, TaskError> {
        if self.unmatched.is_empty() {
            self.unmatched = (self.read)(self.same_below).await?;
        }
        Ok(first_batch(&self.unmatched))
    }

    /// Returns whether the `stored` batches have all remaining local ones that begin below `end`.
    async fn compare_block(&mut self, mut stored: Bytes, end: Offset) -> Result<bool, TaskError> {
        while self.same_below < end
            && let Some((header, bytes)) = self.next_local().await?
            && header.base_offset < end
        {
            while let Some((earlier, _)) = first_batch(&stored)
                && earlier.next_offset() <= header.base_offset
            {
                stored = stored.slice(earlier.size..);
            }
            let found = first_batch(&stored).filter(|(found, _)| found.base_offset < header.next_offset());
            let is_same = found.as_ref().is_some_and(|(_, found)| *found == bytes)
                || self.may_be_compacted
                    && header.next_offset() <= self.foreign_from
                    && is_compacted(&header, found.as_ref().map(|(found, _)| found));
            if !is_same {
                return Ok(false);
            }
            (self.same_below, self.unmatched) = (header.next_offset(), self.unmatched.slice(header.size..));
        }
        Ok(true)
    }

    /// Downloads and verifies the segment's blocks with any of `offsets`, and returns whether they have the local records.
    pub(crate) async fn compare_segment(
        &mut self,
        bucket: &dyn Bucket,
        segment: &RemoteSegment,
        offsets: Range<i64>,
    ) -> Result<bool, TaskError> {
        let footer = read_footer(bucket, segment).await?;
        for chunk in blocks_with(&footer, offsets).chunks(BLOCKS_AT_A_TIME) {
            let reads: Vec<_> = chunk
                .iter()
                .map(|block| read_block(bucket, &segment.key, block))
                .collect();
            for (block, bytes) in chunk.iter().zip(try_join_all(reads).await?) {
                if !self.compare_block(bytes, Offset(block.end_offset)).await? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    async fn compare_segments(&mut self, store: &RemoteStore, manifest: &Manifest) -> Result<(), TaskError> {
        let mut reached = self.same_below;
        loop {
            let listed = store.reader.segments_after(manifest, reached, SEGMENTS_AT_A_TIME);
            let segments = listed.await?;
            let Some(last) = segments.last() else {
                return Ok(());
            };
            reached = Offset(last.end_offset);
            for segment in &segments {
                let offsets = self.same_below.get()..segment.end_offset;
                if self.next_local().await?.is_none()
                    || !self.compare_segment(&*store.bucket, segment, offsets).await?
                {
                    return Ok(());
                }
            }
        }
    }

    /// Returns the offset of the first local record that the manifest's objects lack, if there is one. An object that cannot
    /// be read has no records. The caller has read the manifest, so a denial concerns one object.
    pub(crate) async fn first_unstored(
        mut self,
        store: &RemoteStore,
        manifest: &Manifest,
    ) -> Result<Option<Offset>, TaskError> {
        match self.compare_segments(store, manifest).await {
            Err(TaskError::Store(error))
                if error.concerns_object() || error.kind == StoreErrorKind::Denied => {}
            compared => compared?,
        }
        Ok(self.next_local().await?.map(|_| self.same_below))
    }
}

#[cfg(test)]
mod tests {
    use protocol::LeaderEpoch;
    use protocol::batch::{BatchBuilder, emptied, placed_prefix};

    use super::*;

    fn batch(offset: i64, value: &str) -> Vec<u8> {
        let mut batch = BatchBuilder::default().build_records(&[(None, Some(value.as_bytes()))]);
        let prefix = placed_prefix(&batch, Offset(offset), LeaderEpoch(0));
        batch[..prefix.len()].copy_from_slice(&prefix);
        batch
    }

    /// How far a log with the values a, b and c matches a block that ends at offset 3.
    fn same_below(stored: &[Vec<u8>], foreign_from: i64, may_be_compacted: bool) -> i64 {
        let local = [batch(0, "a"), batch(1, "b"), batch(2, "c")];
        let read = |from: Offset| std::future::ready(Ok(local[from.get() as usize].clone().into()));
        let mut comparison =
            LogComparison::new(Offset::ZERO, read).with_foreign_uploads(Offset(foreign_from));
        comparison.may_be_compacted = may_be_compacted;
        let compared = comparison.compare_block(stored.concat().into(), Offset(3));
        let is_same = compared.now_or_never().unwrap().unwrap();
        assert_eq!(is_same, comparison.same_below == Offset(3));
        comparison.same_below.get()
    }

    #[test]
    fn other_bytes_at_the_same_offset_and_epoch_are_a_difference() {
        assert_eq!(
            same_below(&[batch(0, "a"), batch(1, "b"), batch(2, "c")], 0, true),
            3
        );
        assert_eq!(
            same_below(&[batch(0, "a"), batch(1, "x"), batch(2, "c")], 3, true),
            1
        );
    }

    #[test]
    fn compaction_explains_a_difference_only_in_the_clusters_own_uploads() {
        let compacted = [batch(1, "b"), emptied(&batch(2, "c")).to_vec()];
        let found = [3, 1, 0].map(|foreign_from| same_below(&compacted, foreign_from, true));
        assert_eq!(found, [3, 2, 0]);
    }

    #[test]
    fn a_missing_batch_is_a_difference_where_no_compaction_has_run() {
        let stored = [batch(0, "a"), batch(2, "c")];
        assert_eq!(
            [true, false].map(|may_be_compacted| same_below(&stored, 3, may_be_compacted)),
            [3, 1]
        );
    }
}
