//! Streams remote segments through compaction's filters. It bypasses the block cache, which belongs to the consumers.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use protocol::batch::BatchHeader;
use protocol::grpc::v1::{RemoteSegment, TierRollback};
use protocol::{Offset, ProducerId};
use storage::{BatchCircumstances, BatchCompactor, DirtyKeyScanner, FilterError, NewestOffsets};
use tokio::runtime::{Handle, RuntimeFlavor};

use super::CompactionInputs;
use crate::context::RemoteStore;
use crate::format::{Block, Footer, SegmentBuilder, retention_timestamp};
use crate::rollback::rolled_back_producer;
use crate::store::{ObjectWriter, StoreError};

/// The number of blocks that are downloaded at a time.
const DOWNLOADS: usize = 4;

/// Runs `work`, which may decompress batches for a long time, while the runtime's other tasks continue.
fn compute<T>(work: impl FnOnce() -> T) -> T {
    match Handle::current().runtime_flavor() {
        RuntimeFlavor::CurrentThread => work(),
        _ => tokio::task::block_in_place(work),
    }
}

/// A segment whose footer has been read.
struct OpenSegment<'a> {
    listed: &'a RemoteSegment,
    footer: Arc<Footer>,
    /// The offsets of each producer's aborted transactions, in order and without their markers.
    aborted: HashMap<ProducerId, Vec<Range<i64>>>,
}

impl<'a> OpenSegment<'a> {
    async fn open(store: &RemoteStore, listed: &'a RemoteSegment) -> Result<Self, StoreError> {
        let (footer, mut aborted) = (store.reader.footer(listed).await?, HashMap::<_, Vec<_>>::new());
        for transaction in &footer.0.aborted {
            let ranges = aborted.entry(ProducerId(transaction.producer_id)).or_default();
            ranges.push(transaction.first_offset..transaction.marker_offset);
        }
        Ok(Self {
            listed,
            footer,
            aborted,
        })
    }

    /// Downloads the blocks that end after `from`.
    fn blocks<'s>(
        &'s self,
        store: &'s RemoteStore,
        from: Offset,
    ) -> BoxStream<'s, Result<Arc<Block>, StoreError>> {
        let blocks = &self.footer.0.blocks;
        let download = move |at: usize| async move {
            store.compaction_rate.acquire(blocks[at].bytes as usize).await;
            store.reader.download_block(self.listed, &blocks[at]).await
        };
        futures::stream::iter(self.footer.block_with(from)..blocks.len())
            .map(download)
            .buffered(DOWNLOADS)
            .boxed()
    }

    fn is_aborted(&self, header: &BatchHeader, rollbacks: &[TierRollback]) -> bool {
        if !header.is_control() && rolled_back_producer(rollbacks, header).is_some() {
            return true;
        }
        let offset = header.base_offset.get();
        let producer = header
            .producer_id
            .filter(|_| header.is_transactional() && !header.is_control());
        producer
            .and_then(|id| self.aborted.get(&id))
            .is_some_and(|ranges| {
                let later = ranges.partition_point(|range| range.end <= offset);
                ranges.get(later).is_some_and(|range| range.contains(&offset))
            })
    }

    fn unreadable(&self, header: &BatchHeader, error: &FilterError) -> StoreError {
        let offset = header.base_offset;
        StoreError::damaged(
            &self.listed.key,
            format_args!("the batch at offset {offset}: {error}"),
        )
    }
}

/// Adds the segments' batches to `scanner`, until it is full.
pub(super) async fn scan_keys(
    store: &RemoteStore,
    segments: &[RemoteSegment],
    rollbacks: &[TierRollback],
    scanner: &mut DirtyKeyScanner,
) -> Result<(), StoreError> {
    for listed in segments {
        let segment = OpenSegment::open(store, listed).await?;
        let mut blocks = segment.blocks(store, scanner.next_offset());
        while let Some(block) = blocks.try_next().await? {
            compute(|| {
                block
                    .batches_from(scanner.next_offset())
                    .try_for_each(|(header, batch)| {
                        let added = scanner.add(&header, batch, segment.is_aborted(&header, rollbacks));
                        added.map_err(|error| segment.unreadable(&header, &error))
                    })
            })?;
            if scanner.is_full() {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// The rewriting of adjacent segments as one.
pub(super) struct GroupRewrite<'a> {
    pub(super) inputs: &'a CompactionInputs<'a>,
    pub(super) segments: &'a [RemoteSegment],
    pub(super) newest: &'a NewestOffsets,
}

impl GroupRewrite<'_> {
    /// Writes the new segment, unless it would equal the old one. Also returns the state of `compactor` afterwards.
    pub(super) async fn run(
        &self,
        compactor: &BatchCompactor,
    ) -> Result<(Option<RemoteSegment>, BatchCompactor), StoreError> {
        let CompactionInputs {
            store, sizes, key, ..
        } = self.inputs;
        let (Some(first), Some(last)) = (self.segments.first(), self.segments.last()) else {
            return Ok((None, compactor.clone()));
        };
        if self.segments.len() == 1
            && let Some(compactor) = self.check_unchanged(first, compactor.clone()).await?
        {
            return Ok((None, compactor));
        }
        let mut compactor = compactor.clone();
        let _memory = store.reserve_upload_memory(*sizes, sizes.segment_bytes).await;
        let mut writer = ObjectWriter::new(&*store.bucket, key, sizes.part_bytes);
        let mut builder = SegmentBuilder::new(Offset(first.base_offset), sizes.block_bytes);
        let copy = async {
            for listed in self.segments {
                let segment = OpenSegment::open(store, listed).await?;
                let mut blocks = segment.blocks(store, Offset::ZERO);
                while let Some(block) = blocks.try_next().await? {
                    let (retained, _) = self.filter(&segment, &block, &mut compactor)?;
                    builder
                        .add(&retained)
                        .map_err(|why| StoreError::damaged(&listed.key, why))?;
                    store.compaction_rate.acquire(retained.len()).await;
                    store.upload_rate.acquire(retained.len()).await;
                    writer.write(&retained).await?;
                }
            }
            let footer = builder.footer_replacing(&*store.reader.footer(last).await?);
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
        // A segment without records must not expire later than those that it replaces.
        let uploaded_ms = self.segments.iter().map(retention_timestamp).max().unwrap_or(0);
        Ok((
            Some(builder.describe(key.clone(), footer_bytes, uploaded_ms)),
            compactor,
        ))
    }

    /// Filters a segment up to its first change. Returns the compactor if there is none.
    async fn check_unchanged(
        &self,
        listed: &RemoteSegment,
        mut compactor: BatchCompactor,
    ) -> Result<Option<BatchCompactor>, StoreError> {
        let segment = OpenSegment::open(self.inputs.store, listed).await?;
        let mut blocks = segment.blocks(self.inputs.store, Offset::ZERO);
        while let Some(block) = blocks.try_next().await? {
            if self.filter(&segment, &block, &mut compactor)?.1 {
                return Ok(None);
            }
        }
        Ok(Some(compactor))
    }

    /// Returns the block's retained batches, and whether they differ from the block.
    fn filter(
        &self,
        segment: &OpenSegment<'_>,
        block: &Block,
        compactor: &mut BatchCompactor,
    ) -> Result<(Vec<u8>, bool), StoreError> {
        let (inputs, end) = (self.inputs, self.segments.last().map(|last| last.end_offset));
        let horizon_from = inputs.now_ms.max(inputs.cluster_ms);
        let (mut retained, mut has_changed) = (Vec::new(), false);
        compute(|| {
            block.batches_from(Offset::ZERO).try_for_each(|(header, batch)| {
                let circumstances = BatchCircumstances {
                    is_aborted: segment.is_aborted(&header, &inputs.summary.rollbacks),
                    is_last: Some(header.next_offset().get()) == end,
                    now_ms: inputs.now_ms,
                    horizon_ms: horizon_from.saturating_add(inputs.policy.delete_retention_ms),
                };
                let filtered = compactor.filter(self.newest, (&header, batch), circumstances, &mut retained);
                has_changed |= filtered.map_err(|error| segment.unreadable(&header, &error))?;
                Ok::<_, StoreError>(())
            })
        })?;
        Ok((retained, has_changed))
    }
}
